#include "pd/survival.h"

#include <stdlib.h>
#include <string.h>

#include "base/map.h"
#include "base/must.h"
#include "pd/machines.h"
#include "region/meta.h"

static const char *const names[PD_LOSS_UNKNOWN] = { "nothing", "store", "host", "zone" };

/* For each loss, a number that the stores share which it takes together. */
struct place {
    uint64_t in[PD_LOSS_UNKNOWN];
};

struct pd_survival {
    struct map running; /* store id -> its item of `places` */
    struct place places[];
};

static const char *label_of(const struct pd_store_view *s, const char *key)
{
    for (size_t i = 0; i < s->label_count; i++)
        if (strcmp(s->labels[i].key, key) == 0)
            return s->labels[i].value;
    return "";
}

/* Returns the id of the first store that has come with this label. */
static uint64_t first_with(struct map *firsts, const char *label, const struct pd_store_view *s)
{
    const struct pd_store_view *first = map_get(firsts, BYTES(label));
    if (first != NULL)
        return first->id;
    must(map_put(firsts, BYTES(label), (void *)(uintptr_t)s, NULL));
    return s->id;
}

enum pd_loss pd_survival_of(const struct pd_survival *survival, const struct pd_region_view *r)
{
    const struct place *live[RAFT_MAX_PEERS];
    size_t voters = 0, count = 0;
    for (size_t i = 0; i < r->peer_count; i++)
        if (!r->peers[i].learner) {
            voters++;
            live[count] = map_get_u64(&survival->running, r->peers[i].store);
            count += live[count] != NULL;
        }
    for (enum pd_loss loss = PD_LOSS_STORE; loss <= PD_LOSS_ZONE; loss++)
        for (size_t i = 0; i < count; i++) {
            size_t left = 0;
            for (size_t k = 0; k < count; k++)
                left += live[k]->in[loss] != live[i]->in[loss];
            if (2 * left <= voters)
                return loss - 1;
        }
    return voters == 0 ? PD_LOSS_UNKNOWN : count == 0 ? PD_LOSS_NOTHING : PD_LOSS_ZONE;
}

struct pd_survival *pd_survival_new(const struct pd_view *view)
{
    struct pd_survival *survival =
        must_calloc(1, sizeof *survival + view->store_count * sizeof(struct place));
    struct place *places = survival->places;
    struct map hosts = { 0 }, unnamed_hosts = { 0 }, zones = { 0 };
    map_init(&survival->running, /* seed */ 0);
    for (size_t i = 0; i < view->store_count; i++) {
        const struct pd_store_view *s = &view->stores[i];
        const char *host = label_of(s, "host"), *zone = label_of(s, "zone");
        places[i].in[PD_LOSS_STORE] = pd_machine_of(s);
        places[i].in[PD_LOSS_HOST] =
            *host != '\0' ? first_with(&hosts, host, s) : first_with(&unnamed_hosts, zone, s);
        places[i].in[PD_LOSS_ZONE] = first_with(&zones, zone, s);
        if (strcmp(s->state, "up") == 0 ||
            (strcmp(s->state, "draining") == 0 && s->heartbeat_age_ms < PD_DOWN_MS))
            must(map_put_u64(&survival->running, s->id, &places[i], NULL));
    }
    map_free(&hosts);
    map_free(&unnamed_hosts);
    map_free(&zones);
    return survival;
}

void pd_survival_free(struct pd_survival *survival)
{
    map_free(&survival->running);
    free(survival);
}

void pd_survival_set(struct value *map, enum pd_loss loss)
{
    if (loss != PD_LOSS_UNKNOWN)
        value_set_text(map, "survives", names[loss]);
}

void pd_survival_by_key(const struct pd_view *view, struct value *ret)
{
    struct pd_survival *survival = pd_survival_new(view);
    enum pd_loss last = PD_LOSS_UNKNOWN;
    value_put_map(ret);
    value_put_list(value_set(ret, "keys"));
    value_put_list(value_set(ret, "losses"));
    for (size_t i = 0; i < view->region_count; i++) {
        enum pd_loss loss = pd_survival_of(survival, &view->regions[i]);
        if (loss != PD_LOSS_UNKNOWN && loss != last) {
            last = loss;
            value_put_bytes(value_add(&ret->items[0]), view->regions[i].start_key);
            value_put_text(value_add(&ret->items[1]), names[last]);
        }
    }
    pd_survival_free(survival);
}
