/* The ops with which an attempt commits a call. One walk through the table yields them in order. */
#include "draft_int.h"

#include "base/must.h"

static void add(struct txn_op_list *list, struct txn_op op)
{
    must_grow(list->ops, list->cap, list->count + 1);
    list->ops[list->count++] = op;
}

/* A timer can come and go without a trace, so one that was read is checked under a lock. */
static bool needs_lock(const struct txn_draft *d, const struct txn_entry *entry)
{
    return entry->edit != 0 || (entry->read != 0 && d->reads[entry->read - 1].is_whole);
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
    if (locks)
        op.old_bytes = (edit != NULL ? edit->was_known : entry->is_known)
                           ? (uint32_t)before->value.len
                           : TXN_VALUE_MAX;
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
        if (at == d->primary || needs_lock(d, at))
            add_ops(d, at, /* locks */ true, &ret->written);
    }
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
