#include "backup/row_sums.h"

#include <assert.h>
#include <stdlib.h>

#include "base/codec.h"
#include "base/crc32c.h"
#include "base/digest.h"
#include "base/must.h"

enum { NAMESPACE_SLOTS = 2048 };

struct backup_sums {
    uint8_t key[BACKUP_SUMS_KEY_BYTES];
    uint64_t rows;
    struct slot {
        uint32_t id; /* 0: the slot is free */
        struct backup_sum sum;
    } namespaces[NAMESPACE_SLOTS]; /* a hash table with linear probing */
    struct backup_sum groups[BACKUP_GROUPS_MAX];
};

/* Returns a hash whose lowest bits are the row's group. The number of groups is always a power of two. */
static uint32_t group_hash(const struct backup_row *row)
{
    uint8_t ns[4];
    store_u32(ns, row->ns);
    return crc32c(crc32c(0, bytes_from(ns, sizeof ns)), row->key);
}

static void add(struct backup_sum *to, const struct backup_sum *more)
{
    to->parts[0] += more->parts[0];
    to->parts[1] += more->parts[1];
}

struct backup_sums *backup_sums_new(struct bytes key)
{
    struct backup_sums *s = must_calloc(1, sizeof *s);
    assert(key.len == sizeof s->key);
    memcpy(s->key, key.data, sizeof s->key);
    return s;
}

void backup_sums_free(struct backup_sums *s)
{
    free(s);
}

static void add_atomically(struct backup_sum *to, const struct backup_sum *more)
{
    __atomic_fetch_add(&to->parts[0], more->parts[0], __ATOMIC_RELAXED);
    __atomic_fetch_add(&to->parts[1], more->parts[1], __ATOMIC_RELAXED);
}

static void add_to_namespace(struct backup_sums *s, uint32_t ns, const struct backup_sum *more)
{
    for (uint32_t i = 0; i < NAMESPACE_SLOTS; i++) {
        struct slot *slot = &s->namespaces[(ns + i) % NAMESPACE_SLOTS];
        uint32_t id = 0;
        if (__atomic_compare_exchange_n(&slot->id, &id, ns, /* weak */ false, __ATOMIC_RELAXED,
                                        __ATOMIC_RELAXED) ||
            id == ns) {
            add_atomically(&slot->sum, more);
            return;
        }
    }
}

struct backup_sum backup_sums_of_namespace(const struct backup_sums *s, uint32_t ns)
{
    for (uint32_t i = 0; i < NAMESPACE_SLOTS; i++)
        if (s->namespaces[(ns + i) % NAMESPACE_SLOTS].id == ns)
            return s->namespaces[(ns + i) % NAMESPACE_SLOTS].sum;
    return (struct backup_sum){ 0 };
}

void backup_sums_add(struct backup_sums *s, struct bytes rows)
{
    struct backup_row row;
    uint64_t count = 0;
    uint32_t ns = 0; /* of the last rows, whose sum is `run` */
    struct backup_sum run = { 0 };
    for (struct bytes before = rows; backup_row_take(&rows, &row); before = rows, count++) {
        uint8_t hash[BACKUP_SUM_SIZE];
        digest_make(hash, sizeof hash, bytes_from(before.data, before.len - rows.len),
                    bytes_from(s->key, sizeof s->key));
        const struct backup_sum sum = { { load_u64(hash), load_u64(hash + 8) } };
        add_atomically(&s->groups[group_hash(&row) & (BACKUP_GROUPS_MAX - 1)], &sum);
        if (count > 0 && row.ns != ns) {
            add_to_namespace(s, ns, &run);
            run = (struct backup_sum){ 0 };
        }
        ns = row.ns;
        add(&run, &sum);
    }
    if (count > 0)
        add_to_namespace(s, ns, &run);
    __atomic_fetch_add(&s->rows, count, __ATOMIC_RELAXED);
}

/* Merges the groups of `s` into `count` groups, a power of two. Returns their sums, which the caller frees. */
static struct backup_sum *merge_groups(const struct backup_sums *s, size_t count)
{
    struct backup_sum *sums = must_calloc(count, sizeof *sums);
    for (size_t i = 0; i < BACKUP_GROUPS_MAX; i++)
        add(&sums[i & (count - 1)], &s->groups[i]);
    return sums;
}

void backup_sums_put(const struct backup_sums *s, struct buf *ret)
{
    size_t count = BACKUP_GROUPS_MIN;
    /* the number of groups: the least power of two that gives about 8 rows per group, or fewer */
    while (count < BACKUP_GROUPS_MAX && count < s->rows / 8)
        count *= 2;
    struct backup_sum *sums = merge_groups(s, count);
    uint8_t *at = must_have(buf_reserve(ret, count * BACKUP_SUM_SIZE));
    for (size_t i = 0; i < count; i++) {
        put_u64(&at, sums[i].parts[0]);
        put_u64(&at, sums[i].parts[1]);
    }
    ret->len += count * BACKUP_SUM_SIZE;
    free(sums);
}

bool backup_sums_are_sound(struct bytes stored)
{
    size_t count = stored.len / BACKUP_SUM_SIZE;
    return stored.len % BACKUP_SUM_SIZE == 0 && count >= BACKUP_GROUPS_MIN &&
           count <= BACKUP_GROUPS_MAX && (count & (count - 1)) == 0;
}

void backup_sums_compare(const struct backup_sums *s, struct bytes stored, struct buf *changed)
{
    assert(backup_sums_are_sound(stored));
    size_t count = stored.len / BACKUP_SUM_SIZE;
    struct backup_sum *sums = merge_groups(s, count);
    uint8_t *bits = must_have(buf_reserve(changed, count / 8));
    memset(bits, 0, count / 8);
    for (size_t i = 0; i < count; i++) {
        const uint8_t *other = stored.data + i * BACKUP_SUM_SIZE;
        bool same = sums[i].parts[0] == load_u64(other) && sums[i].parts[1] == load_u64(other + 8);
        bits[i / 8] |= (uint8_t)(!same << i % 8);
    }
    changed->len += count / 8;
    free(sums);
}

bool backup_sums_changed(struct bytes changed, const struct backup_row *row)
{
    size_t group = group_hash(row) & (changed.len * 8 - 1); /* one bit per group */
    return (changed.data[group / 8] >> group % 8 & 1) != 0;
}
