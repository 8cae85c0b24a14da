/* Puts, deletes and reads in an eventual namespace.
 *
 *   always       a read shows a write of its key that was not refused
 *   at the end   all nodes show the same write of each key, and no acknowledged write has a greater stamp
 *
 * A store gives its pending writes new stamps after its clock was ahead. So a stamp that was ahead of the true time is
 * treated as unknown, like that of an undetermined write. Such a write may win or lose. */
#include "side_int.h"

#include <stdlib.h>

#include "base/hlc.h"

enum { KEYS = 32, AHEAD_MAX_MS = 100 };

struct write {
    unsigned key;
    bool deletes, refused;
    uint64_t stamp; /* 0: unknown */
};

struct eventual {
    struct side_load load;
    struct write *writes; /* the value of a put is its index */
    size_t count;
    /* the final reads of a key: how many nodes have answered, all with the put `shown` */
    unsigned answers;
    size_t shown;
};
#define ABSENT SIZE_MAX

static struct eventual *eventual_of(struct side_load *load)
{
    return container_of(load, struct eventual, load);
}

static void send(struct side_load *load, unsigned node, enum sim_client_kind kind, size_t key,
                 size_t item,
                 void (*done)(struct side_load *load, size_t item, err_t rc, struct bytes response))
{
    char text[16];
    uint8_t value[8];
    snprintf(text, sizeof text, "e%02u", (unsigned)key);
    store_u64(value, item);
    struct sim_client_op op = { .kind = kind,
                                .ns = SIDE_NS_EVENTUAL,
                                .key = BYTES(text),
                                .value = bytes_from(value, sizeof value) };
    side_send_op(load, node, &op, NULL, item, done);
}

static void written(struct side_load *load, size_t index, err_t rc, struct bytes response)
{
    struct write *w = &eventual_of(load)->writes[index];
    uint64_t stamp = side_field(response, /* hlc */ 2).value,
             now_ms = env_wall(sim_cluster_client_env(load->cluster, 0)) / MS;
    w->refused = side_is_refusal(rc);
    if (rc == ERR_OK && hlc_physical(stamp) <= now_ms + AHEAD_MAX_MS)
        w->stamp = stamp;
}

/* Returns the put that a RawGetResponse shows (found 2, value 3), or ABSENT. */
static size_t shown_in(struct eventual *v, size_t key, struct bytes response)
{
    struct bytes value = side_field(response, 3).bytes;
    if (side_field(response, 2).value == 0)
        return ABSENT;
    size_t index = value.len == 8 ? (size_t)load_u64(value.data) : ABSENT;
    if (index < v->count && v->writes[index].key == key && !v->writes[index].refused)
        return index;
    side_fail(&v->load, "e%02zu has the value %zu, which no accepted write has put there", key,
              index);
    return ABSENT;
}

static void was_read(struct side_load *load, size_t key, err_t rc, struct bytes response)
{
    if (rc != ERR_OK)
        return;
    (void)shown_in(eventual_of(load), key, response);
    load->checked++;
}

static void act(struct side_load *load)
{
    struct eventual *v = eventual_of(load);
    unsigned key = (unsigned)prng_below(&load->prng, KEYS);
    /* writes of one key to several nodes at once, which may be separated from each other */
    for (uint64_t left = prng_range(&load->prng, 0, 2); left > 0; left--) {
        v->writes = realloc(v->writes, (v->count + 1) * sizeof *v->writes);
        if (v->writes == NULL)
            abort();
        bool deletes = prng_chance(&load->prng, 1, 5);
        v->writes[v->count] = (struct write){ .key = key, .deletes = deletes };
        send(load, side_random_node(load), deletes ? SIM_CLIENT_DELETE : SIM_CLIENT_PUT, key,
             v->count++, written);
    }
    if (load->running == 0)
        send(load, side_random_node(load), SIM_CLIENT_GET, key, key, was_read);
}

/* Returns true if the key may end with the put `shown`, or ABSENT. */
static bool may_win(const struct eventual *v, size_t key, size_t shown)
{
    uint64_t newest = 0;
    for (size_t i = 0; i < v->count; i++)
        if (v->writes[i].key == key && v->writes[i].stamp > newest)
            newest = v->writes[i].stamp;
    for (size_t i = 0; i < v->count; i++) {
        const struct write *w = &v->writes[i];
        if (w->key == key && !w->refused && (w->deletes ? shown == ABSENT : shown == i) &&
            (w->stamp == 0 || w->stamp == newest))
            return true;
    }
    return shown == ABSENT && newest == 0;
}

/* Reads the key from one node after the other. The key is checked when all agree on a write that may win; until then
 * writes may still be pending. */
static void was_read_at_the_end(struct side_load *load, size_t key, err_t rc, struct bytes response)
{
    struct eventual *v = eventual_of(load);
    if (rc != ERR_OK)
        return;
    size_t shown = shown_in(v, key, response);
    if (v->answers++ > 0 && shown != v->shown)
        return;
    v->shown = shown;
    if (v->answers < sim_cluster_config(load->cluster)->nodes)
        send(load, v->answers, SIM_CLIENT_GET, key, key, was_read_at_the_end);
    else
        load->checked += may_win(v, key, shown);
}

static void read_everywhere(struct side_load *load, size_t key)
{
    eventual_of(load)->answers = 0;
    send(load, /* node */ 0, SIM_CLIENT_GET, key, key, was_read_at_the_end);
}

static void finish(struct side_load *load)
{
    for (size_t key = 0; key < KEYS; key++)
        if (!side_insist(load, read_everywhere, key))
            side_fail(
                load,
                "after all faults ended, the nodes do not all show the newest write of e%02zu",
                key);
}

static void free_eventual(struct side_load *load)
{
    free(eventual_of(load)->writes);
}

const struct side_ops side_eventual = { .size = sizeof(struct eventual),
                                        .pause_ns = 4 * SECOND,
                                        .act = act,
                                        .finish = finish,
                                        .free = free_eventual };
