/* With late slots (model/late_slots.h) an assertion has two possible places. The leader of its slot's region chooses:
 *
 *   the region has the base too     looks into the slot, on this store     writes to the base
 *   another region has the base     asks the leader of that region         writes to the slot
 *
 * The write is applied only in the epoch that the region had before the search. In that epoch nobody writes the
 * assertion to the other place. So it is stored once, however regions are split and merged, and no node has to learn of
 * a new layout. */
#include <stdlib.h>

#include "assertions_int.h"
#include "base/container.h"
#include "base/must.h"
#include "base/pb.h"
#include "fields/assertpb.h"
#include "node_int.h"

struct placing {
    struct assertions_op *op;
    struct fan_out_part *part;
    struct append_item *items;  /* of the whole request */
    struct region_context seen; /* the region before the search */
    struct env_job job;
    err_t rc;          /* of the job */
    uint32_t from, to; /* the part's items about which the base's leader is being asked */
};

static struct append_item *item_at(const struct placing *p, uint32_t i)
{
    return &p->items[p->part->items[i]];
}

static bool goes_to_base(const struct append_item *item)
{
    return item->place <= UINT16_MAX;
}

bool assertions_region_has(const struct region_info *region, const struct fan_out *s, uint32_t slot)
{
    uint8_t room[LATE_SLOTS_KEY_SIZE];
    struct bytes key = late_slots_start(s->ns, s->late_bits, slot, room);
    return bytes_compare(key, region->start) >= 0 &&
           (region->end_unbounded || bytes_compare(key, region->end) < 0);
}

err_t assertions_find_stored(const struct fan_out *s, uint32_t slot, bool cached_only,
                             struct append_item *item)
{
    struct assertion_row_key key;
    struct buf value = { 0 };
    struct bytes record;
    uint64_t version;
    assertion_row_key(late_slots_place(s->late_bits, slot), &item->id, &key);
    err_t rc = storage_read(s->node->store, /* cas */ true, s->ns, bytes_from(key.data, key.len),
                            cached_only, &version, &value, NULL);
    if (rc == ERR_OK && !assertion_row_take_value(buf_bytes(&value), &item->stamp, &record))
        rc = ERR_CORRUPTION;
    item->duplicate = rc == ERR_OK;
    buf_free(&value);
    return rc;
}

/* Settles the duplicates. Writes the other items, or refuses them with `rc`. */
static void finish(struct placing *p, err_t rc)
{
    struct fan_out_part *part = p->part;
    uint32_t kept = 0;
    for (uint32_t i = 0; i < part->count; i++)
        if (item_at(p, i)->duplicate)
            fan_out_settle(part->owner, part->items[i]);
        else
            part->items[kept++] = part->items[i];
    part->count = kept;
    if (rc == ERR_OK && kept > 0) {
        assertions_write(p->op->owner, part, p->items, &p->seen);
    } else {
        fan_out_record(part, rc);
        fan_out_part_end(part);
    }
    free(p);
}

/* ---- A base in another region ------------------------------------------------------------- */

static void search_base(struct placing *p);

static void base_searched(void *user, err_t rc, const struct found_page *page)
{
    struct placing *p = user;
    for (uint32_t k = 0; k < page->count; k++)
        for (uint32_t i = p->from; i < p->to; i++)
            if (memcmp(&page->rows[k].at.id, &item_at(p, i)->id, sizeof(struct assertion_id)) ==
                0) {
                item_at(p, i)->duplicate = true;
                item_at(p, i)->stamp = page->rows[k].at.stamp;
            }
    if (!page->more) /* else it was full before all ids were looked up */
        p->from = p->to;
    if (rc == ERR_OK)
        search_base(p);
    else
        finish(p, rc);
}

/* Asks for the next ids. A region lacks at most one base: that of the bucket in which it begins. */
static void search_base(struct placing *p)
{
    struct buf request = { 0 };
    uint32_t ids = 0, slot = 0;
    for (p->to = p->from; p->to < p->part->count && ids < QUERY_IDS_MAX; p->to++) {
        const struct append_item *item = item_at(p, p->to);
        if (goes_to_base(item) || item->duplicate)
            continue;
        pb_append_bytes(&request, PB_QUERY_ASSERTIONS_REQUEST_IDS,
                        bytes_from(item->id.bytes, sizeof item->id.bytes));
        slot = item->slot;
        ids++;
    }
    if (ids > 0)
        assertions_query_base(p->op, slot, &request, base_searched, p);
    else
        finish(p, ERR_OK);
}

/* ---- Slots in the region of their base ---------------------------------------------------- */

/* They have rows only after a merge or a restore. This store has applied those, because it knows the epoch. */
static err_t search_slots(struct placing *p, bool cached_only)
{
    for (uint32_t i = 0; i < p->part->count; i++) {
        struct append_item *item = item_at(p, i);
        err_t rc = goes_to_base(item)
                       ? assertions_find_stored(p->part->owner, item->slot, cached_only, item)
                       : ERR_NOT_FOUND;
        if (rc != ERR_OK && rc != ERR_NOT_FOUND)
            return rc;
    }
    return ERR_OK;
}

static void search_slots_on_disk(struct env_job *job)
{
    struct placing *p = container_of(job, struct placing, job);
    p->rc = search_slots(p, /* cached_only */ false);
}

static void slots_searched(struct env_job *job)
{
    struct placing *p = container_of(job, struct placing, job);
    if (p->rc == ERR_OK)
        search_base(p);
    else
        finish(p, p->rc);
}

static err_t choose_places(struct placing *p)
{
    const struct fan_out *s = p->part->owner;
    struct region_info region;
    if (p->op->owner->stopped || region_info(s->node->regions, p->part->region, &region) != ERR_OK)
        return ERR_UNAVAILABLE;
    p->seen = (struct region_context){ .version = region.version, .peer_id = region.peer_id };
    for (uint32_t i = 0; i < p->part->count; i++) {
        struct append_item *item = item_at(p, i);
        uint32_t base = late_slots_base(s->late_bits, item->slot);
        if (!assertions_region_has(&region, s, item->slot))
            return ERR_EPOCH_NOT_MATCH;
        item->place = late_slots_place(s->late_bits,
                                       assertions_region_has(&region, s, base) ? base : item->slot);
    }
    return ERR_OK;
}

void assertions_place(struct assertions_op *op, struct fan_out_part *part,
                      struct append_item *items)
{
    struct placing *p = must_malloc(sizeof *p);
    *p = (struct placing){ .op = op,
                           .part = part,
                           .items = items,
                           .job = { .run = search_slots_on_disk, .done = slots_searched } };
    err_t rc = choose_places(p);
    if (rc != ERR_OK)
        finish(p, rc);
    else if (search_slots(p, /* cached_only */ true) == ERR_OK)
        search_base(p);
    else
        cores_work(&op->owner->cores, &p->job);
}
