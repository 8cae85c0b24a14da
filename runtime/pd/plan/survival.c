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
    size_t in[PD_LOSS_UNKNOWN];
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

static bool fail_together(const struct pd_store_view *a, const struct pd_store_view *b,
                          enum pd_loss loss)
{
    if (loss == PD_LOSS_STORE)
        return pd_machine_of(a) == pd_machine_of(b);
    const char *key = loss == PD_LOSS_HOST && *label_of(a, "host") != '\0' ? "host" : "zone";
    return strcmp(label_of(a, key), label_of(b, key)) == 0 &&
           (loss == PD_LOSS_ZONE || strcmp(label_of(a, "host"), label_of(b, "host")) == 0);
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
    map_init(&survival->running, /* seed */ 0);
    for (size_t i = 0; i < view->store_count; i++) {
        const struct pd_store_view *s = &view->stores[i];
        for (enum pd_loss loss = PD_LOSS_STORE; loss <= PD_LOSS_ZONE; loss++)
            while (!fail_together(s, &view->stores[places[i].in[loss]], loss))
                places[i].in[loss]++;
        if (strcmp(s->state, "up") == 0 ||
            (strcmp(s->state, "draining") == 0 && s->heartbeat_age_ms < PD_DOWN_MS))
            must(map_put_u64(&survival->running, s->id, &places[i], NULL));
    }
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
