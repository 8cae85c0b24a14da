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

/* `running`: store id -> struct place. */
static enum pd_loss survival_of(const struct pd_region_view *r, const struct map *running)
{
    const struct place *live[RAFT_MAX_PEERS];
    size_t voters = 0, count = 0;
    for (size_t i = 0; i < r->peer_count; i++)
        if (!r->peers[i].learner) {
            voters++;
            live[count] = map_get_u64(running, r->peers[i].store);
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

uint8_t *pd_survival_of_regions(const struct pd_view *view)
{
    struct place *places = must_calloc(view->store_count, sizeof *places);
    uint8_t *losses = must_calloc(view->region_count, 1);
    struct map running;
    map_init(&running, /* seed */ 0);
    for (size_t i = 0; i < view->store_count; i++) {
        const struct pd_store_view *s = &view->stores[i];
        for (enum pd_loss loss = PD_LOSS_STORE; loss <= PD_LOSS_ZONE; loss++)
            while (!fail_together(s, &view->stores[places[i].in[loss]], loss))
                places[i].in[loss]++;
        if (strcmp(s->state, "up") == 0 ||
            (strcmp(s->state, "draining") == 0 && s->heartbeat_age_ms < PD_DOWN_MS))
            must(map_put_u64(&running, s->id, &places[i], NULL));
    }
    for (size_t i = 0; i < view->region_count; i++)
        losses[i] = (uint8_t)survival_of(&view->regions[i], &running);
    map_free(&running);
    free(places);
    return losses;
}

void pd_survival_set(struct value *map, enum pd_loss loss)
{
    if (loss != PD_LOSS_UNKNOWN)
        value_set_text(map, "survives", names[loss]);
}

void pd_survival_by_key(const struct pd_view *view, struct value *ret)
{
    uint8_t *losses = pd_survival_of_regions(view), last = PD_LOSS_UNKNOWN;
    value_put_map(ret);
    value_put_list(value_set(ret, "keys"));
    value_put_list(value_set(ret, "losses"));
    for (size_t i = 0; i < view->region_count; i++)
        if (losses[i] != PD_LOSS_UNKNOWN && losses[i] != last) {
            last = losses[i];
            value_put_bytes(value_add(&ret->items[0]), view->regions[i].start_key);
            value_put_text(value_add(&ret->items[1]), names[last]);
        }
    free(losses);
}
