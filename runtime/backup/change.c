#include "backup/change.h"

#include <stdlib.h>

#include "base/codec.h"
#include "base/digest.h"
#include "base/must.h"

void backup_change_put(struct buf *ret, const struct backup_change *change)
{
    store_u64(must_have(buf_reserve(ret, sizeof change->stamp)), change->stamp);
    ret->len += sizeof change->stamp;
    must(backup_row_put(ret, &change->row));
}

bool backup_change_take(struct bytes *in, struct backup_change *ret)
{
    struct bytes rest = *in;
    if (!take_u64(&rest, &ret->stamp) || !backup_row_take_any(&rest, &ret->row))
        return false;
    *in = rest;
    return true;
}

/* ---- Sets of keys ---- */

/* Never {0}, which marks a free slot. */
static struct backup_key_digest digest_of_key(const struct backup_row *row)
{
    struct backup_key_digest digest;
    uint8_t name[5 + BACKUP_KEY_MAX], *at = name;
    put_u32(&at, row->ns);
    put_u8(&at, backup_row_is_raw(row));
    put_bytes(&at, row->key);
    digest_make((uint8_t *)digest.words, sizeof digest, bytes_from(name, (size_t)(at - name)),
                /* key */ BYTES(""));
    digest.words[1] |= 1;
    return digest;
}

/* Returns the slot that has the digest, or else the free one for it. */
static struct backup_key_digest *find_slot(const struct backup_keys *keys,
                                           struct backup_key_digest digest)
{
    for (size_t i = digest.words[0];; i++) {
        struct backup_key_digest *slot = &keys->slots[i & (keys->cap - 1)];
        if (slot->words[1] == 0 || memcmp(slot, &digest, sizeof digest) == 0)
            return slot;
    }
}

static void grow(struct backup_keys *keys)
{
    struct backup_keys larger = { .count = keys->count, .cap = keys->cap > 0 ? 2 * keys->cap : 64 };
    larger.slots = must_calloc(larger.cap, sizeof *larger.slots);
    for (size_t i = 0; i < keys->cap; i++)
        if (keys->slots[i].words[1] != 0)
            *find_slot(&larger, keys->slots[i]) = keys->slots[i];
    free(keys->slots);
    *keys = larger;
}

/* Returns false if the set has the key already. */
static bool add_key(struct backup_keys *keys, const struct backup_row *row)
{
    if (keys->count >= keys->cap / 4 * 3)
        grow(keys);
    struct backup_key_digest digest = digest_of_key(row), *slot = find_slot(keys, digest);
    if (slot->words[1] != 0)
        return false;
    *slot = digest;
    keys->count++;
    return true;
}

bool backup_keys_has(const struct backup_keys *keys, const struct backup_row *row)
{
    return keys->count > 0 && find_slot(keys, digest_of_key(row))->words[1] != 0;
}

void backup_keys_free(struct backup_keys *keys)
{
    free(keys->slots);
    *keys = (struct backup_keys){ 0 };
}

/* ---- The last change of each key ---- */

static int compare_keys(const void *left, const void *right)
{
    const struct backup_row *a = &((const struct backup_change *)left)->row,
                            *b = &((const struct backup_change *)right)->row;
    if (a->ns != b->ns)
        return a->ns < b->ns ? -1 : 1;
    int by_family = backup_row_is_raw(b) - backup_row_is_raw(a);
    return by_family != 0 ? by_family : bytes_compare(a->key, b->key);
}

bool backup_changes_latest(struct backup_keys *seen, struct bytes changes, uint64_t from,
                           uint64_t to, struct buf *ret)
{
    struct backup_change *all = NULL, change;
    size_t count = 0, cap = 0;
    while (backup_change_take(&changes, &change)) {
        if (change.stamp <= from || change.stamp > to || backup_is_setting(&change.row))
            continue;
        must_grow(all, cap, count + 1);
        all[count++] = change;
    }
    size_t first_kept = count; /* the kept ones gather at the end */
    for (size_t i = count; i-- > 0;)
        if (add_key(seen, &all[i].row))
            all[--first_kept] = all[i];
    if (first_kept < count)
        qsort(all + first_kept, count - first_kept, sizeof *all, compare_keys);
    for (size_t i = first_kept; i < count; i++)
        backup_change_put(ret, &all[i]);
    free(all);
    return changes.len == 0;
}
