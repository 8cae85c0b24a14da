/* Compares the sizes that replicas keep with their rows. A size may be an estimate, so two looks are compared:
 *
 *   between them the replica has applied only steps      its size has changed exactly as its rows have
 *   it has led, applied nothing, and measured            its size is exact, unless it has read only a sample
 *
 * A size with the right number of bytes has the right live bytes too, except for steps that a split has divided. */
#include "storm_int.h"

#include "base/codec.h"
#include "base/map.h"
#include "base/must.h"
#include "region/size_record.h"
#include "storage/rows.h"

enum { LOOKS = 8 };                 /* at one replica */
enum { SAMPLE_ERROR_DIVISOR = 16 }; /* a sample may have the right number of bytes by chance */

static const struct storage_namespace namespaces[] = {
    { .id = 1, .mode.kind = MODE_STRONG },
    { .id = STORM_TXN_NS, .mode.kind = MODE_TXN },
};

void storm_sizes_namespaces(void *, void (*each)(void *, const struct storage_namespace *),
                            void *arg)
{
    each(arg, &namespaces[0]);
    each(arg, &namespaces[1]);
}

static err_t measure(struct storm_machine *m, const struct storage_range *range,
                     struct storage_size *ret)
{
    struct map modes;
    struct mode txn = namespaces[1].mode;
    map_init(&modes, /* seed */ 0);
    must(map_put_u64(&modes, STORM_TXN_NS, &txn, NULL));
    err_t rc =
        storage_estimate(m->storage, range, &modes, /* expected */ 0, ret, &(struct err){ 0 });
    map_free(&modes);
    return rc;
}

/* The writes in the side row of a lock are not counted. Only namespace 1 has raw rows of clients. */
static bool find_side_row(void *user, struct bytes key, bool raw, bool versioned)
{
    (void)versioned;
    *(bool *)user |= raw && load_u32_be(key.data) != 1;
    return true;
}

static bool look(struct storm_machine *m, uint64_t region, struct storm_size *ret)
{
    struct region_size_record kept;
    struct region_info info;
    struct storage_size rows;
    uint64_t set_ns;
    if (!storm_machine_is_up(m) || region_info(m->regions, region, &info) != ERR_OK ||
        info.broken || !region_kept_size(m->regions, region, &kept, &set_ns) || !kept.measured)
        return false;
    struct storage_range range = { info.start, info.end, info.end_unbounded, /* region */ 0 };
    if (measure(m, &range, &rows) != ERR_OK)
        return false;
    storage_size_free(&rows);
    *ret = (struct storm_size){ .version = info.version,
                                .applied = info.applied,
                                .led_term = info.leads ? info.term : 0,
                                .set_ns = set_ns,
                                .is_sampled = kept.is_sampled,
                                .other_commands = kept.since.other_commands,
                                .more_bytes = (int64_t)(kept.bytes - rows.bytes) + kept.since.bytes,
                                .more_live = (int64_t)(kept.live - rows.live) + kept.since.live,
                                .more_keys = (int64_t)(kept.keys - rows.keys) + kept.since.keys };
    if (ret->more_bytes == 0 && ret->more_keys == 0 && ret->other_commands == 0 &&
        (uint64_t)llabs(ret->more_live) > kept.since.shifted + rows.bytes / SAMPLE_ERROR_DIVISOR)
        storm_fail(m->storm, "store %u has %lld live bytes too many in region %llu",
                   (unsigned)m->id, (long long)ret->more_live, (unsigned long long)region);
    return storage_each_key(m->storage, &range, find_side_row, &ret->may_have_locks,
                            &(struct err){ 0 }) == ERR_OK;
}

static void choose(struct storm *s)
{
    storm_leaders_find(s);
    s->sizes.machine = &s->machines[storm_random(s, 0, s->draw.stores - 1)];
    s->sizes.region =
        s->leader_count > 0 ? s->leaders[storm_random(s, 0, s->leader_count - 1)].info.id : 0;
    s->sizes.last = (struct storm_size){ 0 };
}

void storm_sizes_check(struct storm *s)
{
    struct storm_size now, *last = &s->sizes.last;
    if (s->draw.bad_block_every_ns != 0 || storm_now(s) < s->sizes.next_ns)
        return;
    s->sizes.next_ns = storm_now(s) + 40 * MS;
    if (s->sizes.looks++ % LOOKS == 0)
        choose(s);
    if (!look(s->sizes.machine, s->sizes.region, &now))
        return;
    bool has_counted = now.set_ns == last->set_ns && now.other_commands == last->other_commands;
    bool has_measured = now.set_ns != last->set_ns && now.applied == last->applied &&
                        now.led_term != 0 && now.led_term == last->led_term && !now.is_sampled;
    long long bytes = now.more_bytes - (has_counted ? last->more_bytes : 0),
              keys = now.more_keys - (has_counted ? last->more_keys : 0);
    if (has_counted && (now.may_have_locks || last->may_have_locks))
        bytes = 0;
    if (now.version == last->version && (has_counted || has_measured) && (bytes != 0 || keys != 0))
        storm_fail(s, "store %u has %s %lld bytes and %lld keys too many in region %llu",
                   (unsigned)s->sizes.machine->id, has_counted ? "counted" : "measured", bytes,
                   keys, (unsigned long long)s->sizes.region);
    long long live = now.more_live - (has_counted ? last->more_live : 0);
    if (now.version == last->version && (has_counted || has_measured) && live != 0)
        storm_fail(s, "store %u has %s %lld live bytes too many in region %llu",
                   (unsigned)s->sizes.machine->id, has_counted ? "counted" : "measured", live,
                   (unsigned long long)s->sizes.region);
    *last = now;
}
