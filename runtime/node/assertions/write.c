/* Writes assertions to a region that this store leads. Each assertion becomes a compare-and-swap that succeeds only if
 * the key is absent, and a put for each index. Stores of every version know these commands.
 *
 * If an assertion is submitted twice at the same time, the log may have the commands of both requests. Then the second
 * compare-and-swap conflicts. The index rows of the second request (orphans) have another stamp than the assertion.
 * They are deleted afterwards, and readers skip them until then (assertion_row.h).
 *
 * The log entry has the commands in this order:
 *
 *   all assertions, by bucket  |  their rows in the index by subject  |  their rows in the index by predicate
 *
 * In this order most keys are next to the key before them. RocksDB inserts such keys much faster than scattered
 * ones. */
#include <assert.h>
#include <stdlib.h>

#include "assertions_int.h"
#include "base/array.h"
#include "base/container.h"
#include "base/must.h"
#include "base/pb.h"
#include "fields/kvrpc.h"
#include "node_int.h"

enum { COMMANDS_PER_ITEM = 1 + ASSERTION_INDEXES }; /* the record, and a row in each index */
enum { COMMAND_ROOM = 64 }; /* bytes of a command besides its key and value */

struct write {
    struct region_write region;
    struct node_assertions *owner;
    struct fan_out_part *part; /* NULL: this write has only index rows */
    struct append_item *items; /* of the whole request */
    uint64_t *stamps;          /* of the part's items, in their order */
    uint64_t began;            /* env_now() */
    struct command *commands;
    struct bytes *bodies; /* the encoded commands; they point into `bytes` */
    struct buf bytes;
    /* the callback of assertions_write_index() */
    void (*index_done)(void *user, const struct region_write *w);
    void *user;
};

/* Makes a write with room for this many commands, whose bodies together have at most `bytes` bytes. */
static struct write *write_new(struct node_assertions *a, uint32_t commands, size_t bytes)
{
    struct write *w = must_calloc(1, sizeof *w);
    must_have(buf_reserve(&w->bytes, bytes));
    w->owner = a;
    w->commands = must_calloc(commands, sizeof *w->commands);
    w->bodies = must_calloc(commands, sizeof *w->bodies);
    w->region.commands = w->commands;
    w->region.bodies = w->bodies;
    return w;
}

static void write_free(struct write *w)
{
    free(w->stamps);
    free(w->commands);
    free(w->bodies);
    buf_free(&w->bytes);
    free(w);
}

/* Decodes the bytes of w->bytes from position `from` on, and adds them as a command to the write. */
static void add_command(struct write *w, enum command_kind kind, size_t from)
{
    uint32_t i = w->region.count++;
    w->bodies[i] = bytes_from(w->bytes.data + from, w->bytes.len - from);
    err_t rc = command_decode(kind, w->bodies[i], &w->commands[i], NULL);
    assert(rc == ERR_OK);
}

/* Adds a command that writes or deletes the row of an assertion in one index. */
static void add_index_command(struct write *w, enum command_kind kind, uint32_t ns,
                              const struct append_item *item, uint64_t stamp,
                              enum assertion_index index)
{
    struct assertion_row_key key;
    size_t from = w->bytes.len;
    assertion_row_index(index, item->place, &item->assertion, stamp, &item->id, &key);
    pb_append_u64(&w->bytes, PB_KEY_REQUEST_NAMESPACE_ID, ns);
    pb_append_bytes(&w->bytes, PB_KEY_REQUEST_KEY, bytes_from(key.data, key.len));
    add_command(w, kind, from);
}

/* Adds a compare-and-swap that writes an assertion's record. It conflicts if the assertion is stored already. */
static void add_record_command(struct write *w, uint32_t ns, const struct append_item *item,
                               uint64_t stamp)
{
    struct assertion_row_key key;
    struct buf *b = &w->bytes;
    size_t from = b->len;
    assertion_row_key(item->place, &item->id, &key);
    pb_append_u64(b, PB_CAS_REQUEST_NAMESPACE_ID, ns);
    pb_append_bytes(b, PB_CAS_REQUEST_KEY, bytes_from(key.data, key.len));
    pb_append_head(b, PB_CAS_REQUEST_VALUE,
                   8 + item->record.len); /* the value: a stamp of 8 bytes, then the record */
    /* cannot happen: write_new() has reserved this memory */
    must(assertion_row_value(stamp, item->record, b));
    /* `want_current`: on a conflict the result has the stored value, which begins with the stamp */
    pb_append_u64(b, PB_CAS_REQUEST_WANT_CURRENT, 1);
    add_command(w, COMMAND_CAS, from);
}

/* ---- Orphans: index rows of duplicates ---------------------------------------------------- */

/* Called when the write that deletes the orphans has ended, with or without an error. */
static void orphan_removal_done(struct region_write *region)
{
    struct write *w = container_of(region, struct write, region);
    write_free(w); /* if the write has failed, the index rows stay, and readers skip them */
}

/* Deletes the index rows with the stamp `stamp`, which were written for a duplicate. */
static void remove_orphans(struct node_assertions *a, uint32_t ns, const struct append_item *item,
                           uint64_t stamp)
{
    struct write *w =
        write_new(a, ASSERTION_INDEXES, ASSERTION_INDEXES * (ASSERTION_ROW_KEY_MAX + COMMAND_ROOM));
    for (int i = 0; i < ASSERTION_INDEXES; i++)
        add_index_command(w, COMMAND_RAW_DELETE, ns, item, stamp, (enum assertion_index)i);
    w->region.deadline = UINT64_MAX;
    w->region.write_class = WRITE_SHRINKS;
    w->region.done = orphan_removal_done;
    region_propose(a->node->regions, &w->region);
}

/* ---- Index rows of stored assertions ------------------------------------------------------ */

static void index_write_done(struct region_write *region)
{
    struct write *w = container_of(region, struct write, region);
    w->index_done(w->user, region);
    write_free(w);
}

void assertions_write_index(struct node_assertions *a, uint32_t ns, const struct found_page *page,
                            uint64_t deadline,
                            void (*done)(void *user, const struct region_write *w), void *user)
{
    uint32_t commands = page->count * ASSERTION_INDEXES;
    struct write *w =
        write_new(a, commands, (size_t)commands * (ASSERTION_ROW_KEY_MAX + COMMAND_ROOM));
    for (const struct found *row = page->rows; row < page->rows + page->count; row++) {
        struct append_item item = { .id = row->at.id, .place = row->slot };
        enum assertion_fault fault =
            assertion_decode(bytes_from(page->bytes.data + row->offset, row->len), &item.assertion);
        assert(fault == ASSERTION_NONE);
        for (int i = 0; i < ASSERTION_INDEXES; i++)
            add_index_command(w, COMMAND_RAW_PUT, ns, &item, row->at.stamp,
                              (enum assertion_index)i);
    }
    w->index_done = done;
    w->user = user;
    w->region.deadline = deadline;
    w->region.done = index_write_done;
    region_propose(a->node->regions, &w->region);
}

/* ---- Writing ------------------------------------------------------------------------------ */

/* Logs how long an assertion took from its proposal to the result, if traces are logged. */
static void log_duration(const struct write *w, const struct fan_out *s,
                         const struct append_item *item)
{
    const struct node *n = w->owner->node;
    char id[ASSERTION_ID_TEXT];
    if (!logger_on(n->log, LOGGER_TRACE))
        return;
    assertion_id_print(&item->id, id);
    logger_trace(n->log, "append_assertion", logger_per_value(logger_text("assertion_id", id)),
                 logger_u64("shard_id", item->slot >> s->slots.bits),
                 logger_u64("namespace", s->ns),
                 logger_u64("duration_us", (env_now(n->env) - w->began) / 1000));
}

/* Handles the region's result for the item at position `i` of the part. */
static void settle_item(struct write *w, uint32_t i)
{
    struct fan_out *s = w->part->owner;
    uint32_t item_index = w->part->items[i];
    struct append_item *item = &w->items[item_index];
    const struct storage_result *r = region_write_result(&w->region, i);
    struct bytes record;
    if (r->rc == ERR_OK) {
        item->stamp = w->stamps[i];
        assertions_count_accepted(w->owner, s, item->slot >> s->slots.bits);
        log_duration(w, s, item);
        fan_out_settle(s, item_index);
        return;
    }
    if (r->rc != ERR_CONFLICT) {
        fan_out_refuse(s, item_index, r->rc);
        return;
    }
    /* a conflict: the assertion was stored before, with another stamp */
    remove_orphans(w->owner, s->ns, item, w->stamps[i]);
    if (r->has_value && assertion_row_take_value(buf_bytes(&r->value), &item->stamp, &record)) {
        item->duplicate = true;
        fan_out_settle(s, item_index);
    } else {
        /* The stored value is missing in the result, because the values of one batch exceed a limit. The duplicate's
         * stamp is in that value, so the item must be repeated. */
        fan_out_refuse(s, item_index, ERR_SERVER_IS_BUSY);
    }
}

static void write_done(struct region_write *region)
{
    struct write *w = container_of(region, struct write, region);
    struct fan_out_part *part = w->part;
    for (uint32_t i = 0; i < part->count; i++)
        if (region->rc == ERR_OK)
            settle_item(w, i);
        else
            fan_out_refuse(part->owner, part->items[i], region->rc);
    write_free(w);
    fan_out_part_end(part);
}

/* Sorts the items of a part by bucket. Items of the same bucket keep the order of the request, so their stamps ascend
 * in this order. */
static void sort_by_bucket(struct fan_out_part *part, const struct append_item *items)
{
    unsigned bits = part->owner->slots.bits;
    uint64_t *order = must_calloc(part->count, sizeof *order);
    for (uint32_t i = 0; i < part->count; i++)
        /* the bucket in the high half, the item's index in the low half */
        order[i] = (uint64_t)(items[part->items[i]].slot >> bits) << 32 | part->items[i];
    qsort(order, part->count, sizeof *order, array_compare_u64);
    for (uint32_t i = 0; i < part->count; i++)
        part->items[i] = (uint32_t)order[i];
    free(order);
}

void assertions_write(struct node_assertions *a, struct fan_out_part *part,
                      struct append_item *items, const struct region_context *seen)
{
    struct fan_out *s = part->owner;
    size_t bytes = 0;
    for (uint32_t i = 0; i < part->count; i++)
        bytes += items[part->items[i]].record.len + /* stamp */ 8 +
                 COMMANDS_PER_ITEM * (ASSERTION_ROW_KEY_MAX + COMMAND_ROOM);
    sort_by_bucket(part, items);
    struct write *w = write_new(a, part->count * COMMANDS_PER_ITEM, bytes);
    const uint8_t *reserved = w->bytes.data;
    w->part = part;
    w->items = items;
    w->began = env_now(a->node->env);
    w->stamps = must_calloc(part->count, sizeof *w->stamps);
    bool stamped = true;
    for (uint32_t i = 0; i < part->count && stamped; i++) {
        stamped = region_hlc_next(a->node->regions, &w->stamps[i]);
        if (stamped)
            add_record_command(w, s->ns, &items[part->items[i]], w->stamps[i]);
    }
    for (int index = 0; index < ASSERTION_INDEXES && stamped; index++)
        for (uint32_t i = part->count; i-- > 0;) /* the newest first, as in the index */
            add_index_command(w, COMMAND_RAW_PUT, s->ns, &items[part->items[i]], w->stamps[i],
                              (enum assertion_index)index);
    assert(w->bytes.data == reserved); /* the buffer has not grown: the commands point into it */
    if (seen != NULL) {
        w->commands[0].region_id = part->region;
        w->commands[0].peer_id = seen->peer_id;
        w->commands[0].epoch_version = seen->version;
    }
    w->region.deadline = s->deadline;
    w->region.done = write_done;
    if (stamped) {
        region_propose(a->node->regions, &w->region);
        return;
    }
    /* no stamp is left until the clock advances, or the clock may be wrong */
    w->region.rc = ERR_SERVER_IS_BUSY;
    write_done(&w->region);
}
