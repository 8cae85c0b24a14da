/* The ops with which an attempt commits a call. One walk through the table yields them in order. */
#include "draft_int.h"

#include "base/keys.h"
#include "base/must.h"

static void add(struct txn_op_list *list, struct txn_op op)
{
    must_grow(list->ops, list->cap, list->count + 1);
    list->ops[list->count++] = op;
}

/* No ordinary check can end a value that has no expiry of its own. */
static bool deletes_ended(const struct txn_draft *d, const struct txn_entry *entry)
{
    const struct txn_op *ended = entry->ended != 0 ? &d->ended.ops[entry->ended - 1] : NULL;
    return ended != NULL && ended->check == TXN_CHECK_EXPIRY && ended->number == 0;
}

/* A timer can come and go without a trace, so one that was read is checked under a lock. */
static bool needs_lock(const struct txn_draft *d, const struct txn_entry *entry)
{
    return entry->edit != 0 || deletes_ended(d, entry) ||
           (entry->read != 0 && d->reads[entry->read - 1].is_whole);
}

/* Returns the size of the value that the key had before the call, or `unknown`. */
static uint32_t old_bytes_of(const struct txn_draft *d, const struct txn_entry *entry,
                             uint32_t unknown)
{
    const struct txn_edit *edit = txn_draft_edit_of(d, entry);
    if (edit != NULL)
        return edit->was_known ? (uint32_t)edit->before.value.len : unknown;
    return entry->is_known ? (uint32_t)entry->row.value.len : unknown;
}

static void add_ops(const struct txn_draft *d, const struct txn_entry *entry, bool locks,
                    struct txn_op_list *list)
{
    const struct txn_edit *edit = txn_draft_edit_of(d, entry);
    const struct txn_span *read = entry->read != 0 ? &d->reads[entry->read - 1] : NULL;
    const struct txn_op *ended = entry->ended != 0 ? &d->ended.ops[entry->ended - 1] : NULL;
    const struct txn_cell *before = edit != NULL ? &edit->before : &entry->row;
    struct txn_op op = { .key = entry->key, .write = locks ? TXN_WRITE_KEEP : 0 };
    if (edit != NULL)
        op = txn_draft_op_of(edit);
    if (op.write == TXN_WRITE_KEEP && deletes_ended(d, entry))
        op.write = TXN_WRITE_DELETE;
    if (locks)
        op.old_bytes = old_bytes_of(d, entry, /* unknown */ TXN_VALUE_MAX);
    if (ended != NULL && ended->check == TXN_CHECK_ENDED) {
        op.check = ended->check;
        op.number = ended->number;
        op.expected = ended->expected;
    } else if (edit != NULL || read != NULL || ended != NULL) {
        op.check = TXN_CHECK_UNCHANGED;
        op.number = entry->stamp < d->call.now ? entry->stamp : d->call.now;
        op.expected = TXN_SEEN_BY_READ;
    }
    add(list, op);
    if (ended != NULL && ended->check == TXN_CHECK_EXPIRY)
        add(list, *ended);
    if (before->expires != 0 && (edit != NULL || (read != NULL && read->expires != 0)))
        add(list,
            (struct txn_op){ entry->key, .check = TXN_CHECK_EXPIRY, .number = before->expires });
    if (read != NULL && read->is_whole)
        add(list,
            (struct txn_op){ entry->key, .check = TXN_CHECK_TIMER, .number = before->timer->id });
}

static void add_range(struct txn_draft_attempt *a, struct txn_span range)
{
    if (range.start.data == NULL ||
        (range.end.data != NULL && bytes_compare(range.start, range.end) >= 0))
        return;
    must_grow(a->ranges, a->range_cap, a->range_count + 1);
    a->ranges[a->range_count++] = range;
}

/* The check of a range would fail at a value that the attempt itself has ended. Such a key has a check of its own. */
static void add_around_ended(struct txn_draft *d, struct txn_draft_attempt *a, struct txn_span rest)
{
    uint8_t room[KEYS_LEN_MAX];
    const struct txn_op *at = a->ended.ops, *end = at + a->ended.count;
    for (const struct txn_op *above = end, *middle; at < above;)
        if (middle = at + (above - at) / 2, bytes_compare(middle->key, rest.start) < 0)
            at = middle + 1;
        else
            above = middle;
    for (; at < end && txn_span_has(&rest, at->key); at++) {
        struct bytes after = keys_after(at->key, room);
        add_range(a, (struct txn_span){ rest.start, at->key, .stamp = rest.stamp });
        rest.start = after.data != NULL ? txn_draft_copy(d, after) : after;
    }
    add_range(a, rest);
}

void txn_draft_prepare(struct txn_draft *d, struct bytes home, struct txn_draft_attempt *ret)
{
    bool has_locks = d->edit_count > 0;
    for (uint32_t i = 0; i < d->marked_count; i++)
        has_locks = has_locks || needs_lock(d, d->marked[i]);
    d->primary = has_locks ? txn_table_place(&d->table, home, false) : NULL;
    *ret = (struct txn_draft_attempt){ 0 };
    for (const struct txn_entry *at = d->table.head->next[0]; at != NULL; at = at->next[0]) {
        if (at->ended != 0 && d->ended.ops[at->ended - 1].check == TXN_CHECK_ENDED)
            add(&ret->ended, d->ended.ops[at->ended - 1]);
        if (at == d->primary || needs_lock(d, at)) {
            add_ops(d, at, /* locks */ true, &ret->written);
            ret->rewritten_bytes += old_bytes_of(d, at, /* unknown */ 0);
        }
    }
    for (uint32_t i = 0; i < d->read_count; i++)
        if (!d->reads[i].is_key)
            add_around_ended(d, ret, d->reads[i]);
}

void txn_draft_next_checks(const struct txn_draft *d, const struct txn_entry **place,
                           uint32_t count, struct txn_op_list *list)
{
    const struct txn_entry *at = *place != NULL ? *place : d->table.head;
    list->count = 0;
    while (list->count < count && at->next[0] != NULL) {
        at = at->next[0];
        if ((at->read != 0 || at->ended != 0) && at != d->primary && !needs_lock(d, at))
            add_ops(d, at, /* locks */ false, list);
    }
    *place = at;
}
