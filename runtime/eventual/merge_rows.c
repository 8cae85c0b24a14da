#include "eventual/merge_rows.h"

#include "base/codec.h"
#include "base/must.h"

/* RECENT_HEAD: the bytes before the value of an encoded struct eventual_recent (stamp, node, length). */
enum { RECENT_HEAD = 8 + 8 + 1, RECENTS_MAX = EVENTUAL_RECENT_MAX / RECENT_HEAD };

/* The puts of a row that are newer than the last delete. `value`, `merged_to` and `recent` are as in struct
 * eventual_row, with one difference: if the row is a single put, `recent` has this put instead of being empty. */
struct live_puts {
    struct bytes value;  /* a view of `remerged` or of the row */
    struct buf remerged; /* the result of merge_recent() */
    uint64_t merged_to;
    struct eventual_recent recent[RECENTS_MAX]; /* sorted by stamp and node */
    unsigned count;
};

static int compare_recent(const struct eventual_recent *a, const struct eventual_recent *b)
{
    if (a->stamp != b->stamp)
        return a->stamp < b->stamp ? -1 : 1;
    return a->node < b->node ? -1 : a->node > b->node;
}

/* ---- Deletes ------------------------------------------------------------------------------ */

/* Sets `live->value` to the merge of the puts in `live->recent`. */
static err_t merge_recent(struct live_puts *live, const struct eventual_merge *merge, struct err *e)
{
    live->value = live->recent[0].value;
    for (unsigned i = 1; i < live->count; i++) {
        struct buf merged = { 0 };
        if (bytes_equal(live->value, live->recent[i].value))
            continue;
        err_t rc = merge->merge(merge->user, live->value, live->recent[i].value, &merged, e);
        if (rc != ERR_OK) {
            buf_free(&merged);
            return rc;
        }
        buf_free(&live->remerged);
        live->remerged = merged;
        live->value = buf_bytes(&live->remerged);
    }
    return ERR_OK;
}

/* Sets `ret` to the puts of a row that are newer than `deleted_at`. The row must have such a put. Older puts may stay
 * in the value (merge_rows.h). */
static err_t take_live_puts(const struct eventual_row *row, uint64_t deleted_at,
                            const struct eventual_merge *merge, struct live_puts *ret,
                            struct err *e)
{
    struct bytes recent = row->recent;
    struct eventual_recent next;
    unsigned deleted_count = 0;
    ret->value = row->value;
    ret->merged_to = row->merged_to;
    while (ret->count < RECENTS_MAX && eventual_recent_take(&recent, &next)) {
        if (next.stamp > deleted_at)
            ret->recent[ret->count++] = next;
        else
            deleted_count++;
    }
    if (row->recent.len == 0 && row->merged_to == 0) { /* a single put */
        ret->recent[ret->count++] = (struct eventual_recent){ row->stamp, row->node, row->value };
        return ERR_OK;
    }
    if (row->merged_to > deleted_at || ret->count == 0)
        return ERR_OK; /* the value stays: it may have puts newer than the delete that are not in `recent` */
    /* `recent` has all puts after the delete. If the value has older ones too, it is merged again without them. */
    ret->merged_to = 0;
    return deleted_count > 0 || row->merged_to > 0 ? merge_recent(ret, merge, e) : ERR_OK;
}

/* ---- Recent puts -------------------------------------------------------------------------- */

/* Sets `ret` to the recent puts of `a` and `b`, sorted and without duplicates. Returns their number. */
static unsigned unite_recent(const struct live_puts *a, const struct live_puts *b,
                             struct eventual_recent ret[2 * RECENTS_MAX])
{
    unsigned i = 0, j = 0, count = 0;
    while (i < a->count || j < b->count) {
        int order = i == a->count   ? 1
                    : j == b->count ? -1
                                    : compare_recent(&a->recent[i], &b->recent[j]);
        ret[count++] = order <= 0 ? a->recent[i] : b->recent[j];
        i += order <= 0;
        j += order >= 0;
    }
    return count;
}

/* Appends the newest puts to `bytes`, as many as fit into EVENTUAL_RECENT_MAX bytes. The older ones remain only as a
 * part of the merged value, and `row->merged_to` becomes the stamp of the newest of them. */
static void append_recent(struct buf *bytes, struct eventual_row *row,
                          const struct eventual_recent *recent, unsigned count)
{
    unsigned first_kept = count;
    size_t size = 0;
    while (first_kept > 0 && recent[first_kept - 1].stamp > row->merged_to &&
           size + RECENT_HEAD + recent[first_kept - 1].value.len <= EVENTUAL_RECENT_MAX)
        size += RECENT_HEAD + recent[--first_kept].value.len;
    if (first_kept > 0 && recent[first_kept - 1].stamp > row->merged_to)
        row->merged_to = recent[first_kept - 1].stamp;
    /* Puts of different stores can have the same stamp. Skip those with the stamp `merged_to`, because row->recent may
     * have only greater stamps. */
    while (first_kept < count && recent[first_kept].stamp <= row->merged_to)
        first_kept++;
    for (; first_kept < count; first_kept++) {
        /* in all at most EVENTUAL_RECENT_MAX bytes */
        uint8_t *at = must_have(buf_reserve(bytes, RECENT_HEAD + recent[first_kept].value.len));
        put_u64_be(&at, recent[first_kept].stamp);
        put_u64_be(&at, recent[first_kept].node);
        put_u8(&at, (uint8_t)recent[first_kept].value.len);
        put_bytes(&at, recent[first_kept].value);
        bytes->len += RECENT_HEAD + recent[first_kept].value.len;
    }
}

/* ---- Rows --------------------------------------------------------------------------------- */

static bool has_puts(const struct live_puts *live)
{
    return live->count > 0 || live->merged_to > 0;
}

/* Sets the value of `row` to the merge of the values of `a` and `b`, and its recent puts to the newest of both. If only
 * one of `a` and `b` has puts, `row` gets the value of that one unchanged. `row` becomes a view of `bytes`. */
static err_t merge_live_puts(const struct live_puts *a, const struct live_puts *b,
                             const struct eventual_merge *merge, struct buf *bytes,
                             struct eventual_row *row, struct err *e)
{
    struct eventual_recent recent[2 * RECENTS_MAX];
    unsigned count = unite_recent(a, b, recent);
    row->merged_to = a->merged_to > b->merged_to ? a->merged_to : b->merged_to;
    /* a row with a single put has no `recent` (row.h) */
    if (count > 1 || row->merged_to > 0)
        append_recent(bytes, row, recent, count);
    size_t recent_len = bytes->len;
    err_t rc = ERR_OK;
    if (!has_puts(a) || bytes_equal(a->value, b->value))
        rc = buf_append(bytes, b->value);
    else if (!has_puts(b))
        rc = buf_append(bytes, a->value);
    else
        rc = merge->merge(merge->user, a->value, b->value, bytes, e);
    if (rc != ERR_OK)
        return rc;
    row->recent = bytes_from(bytes->data, recent_len);
    row->value = bytes_from(bytes->data + recent_len, bytes->len - recent_len);
    return ERR_OK;
}

static const struct eventual_row *later(const struct eventual_row *a, const struct eventual_row *b)
{
    if (a->stamp != b->stamp)
        return a->stamp > b->stamp ? a : b;
    return a->node >= b->node ? a : b;
}

/* The merged row has the stamp and node of the later row. */
err_t eventual_merge_rows(const struct eventual_row *a, const struct eventual_row *b,
                          const struct eventual_merge *merge, struct buf *bytes,
                          struct eventual_row *ret, struct err *e)
{
    const struct eventual_row *rows[] = { a, b }, *last = later(a, b);
    uint64_t deleted_at = a->deleted_at > b->deleted_at ? a->deleted_at : b->deleted_at;
    struct eventual_row row = { .stamp = last->stamp,
                                .node = last->node,
                                .deleted = last->stamp <= deleted_at,
                                .value = bytes_from("", 0),
                                .merges = true,
                                .deleted_at = deleted_at,
                                .recent = bytes_from("", 0) };
    struct live_puts live[2] = { 0 };
    err_t rc = ERR_OK;
    buf_clear(bytes);
    for (unsigned i = 0; i < 2 && rc == ERR_OK; i++)
        if (!rows[i]->deleted && rows[i]->stamp > deleted_at)
            rc = take_live_puts(rows[i], deleted_at, merge, &live[i], e);
    if (rc == ERR_OK && !row.deleted)
        rc = merge_live_puts(&live[0], &live[1], merge, bytes, &row, e);
    buf_free(&live[0].remerged);
    buf_free(&live[1].remerged);
    if (rc == ERR_OK)
        *ret = row;
    return rc;
}
