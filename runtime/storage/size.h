/* The measured size of a range (storage_measure()). Its cuts let the halves of a large range know their sizes and
 * middles without reading their rows again.
 *
 *   rows    a b c d e f g h i j k l m n o p
 *   cuts          d     g   i     l     o      each with the bytes and the number of the rows before it
 *                           ^ the middle */
#pragma once

#include "base/buf.h"

struct storage_size {
    uint64_t bytes; /* of user keys and values, and of the keys and versions of tombstones */
    /* Parts of `bytes`: live keys and values, which quotas count, and deleted keys. The rest is what the modes txn and
     * eventual store with a live key. */
    uint64_t live, tombstones;
    uint64_t keys; /* without tombstones; a key that exists both raw and versioned counts twice */
    /* The encoded key at which a split would make two halves of about equal size. It is strictly inside the range,
     * with rows on both sides. Empty: there is none. */
    struct buf middle;
    struct buf cuts;   /* packed, in the order of their keys */
    bool is_sampled;   /* not all rows were read */
    bool has_unlisted; /* tombstones (txn/row.h) */
    /* The last namespace with versioned rows whose mode was not given, so that they all count as live; 0: none. */
    uint32_t unknown_ns;
};

/* How entries have changed the size of a range. Steps read the rows that they replace, so their effect is counted. Of
 * other commands only the amount is known. */
struct storage_growth {
    int64_t bytes, live, tombstones, keys; /* by steps */
    /* what steps have added plus what they have removed: of `bytes`, or of `live` if that is more */
    uint64_t shifted;
    uint64_t unlisted; /* tombstones of this kind that steps have written */
    uint64_t other_bytes, other_commands;
    uint64_t other_deletes; /* among these commands */
};

struct storage_cut {
    struct bytes key;                       /* encoded */
    uint64_t bytes, live, tombstones, keys; /* before it */
};

/* If so, an error that is small beside `bytes` may be large beside `live`. */
static inline bool storage_size_is_mostly_tombstones(const struct storage_size *size)
{
    return size->tombstones > size->bytes / 2;
}

struct storage_cut storage_size_end(
    const struct storage_size *size); /* after all rows; it has no key */
void storage_size_add_cut(struct storage_size *size, struct storage_cut cut);
/* Moves what is at or after `key` from `size` to `right`, which must be zero. Returns false, and changes nothing,
 * unless `key` is a cut and each half has one near its own middle. */
bool storage_size_split(struct storage_size *size, struct bytes key, struct storage_size *right);
/* Forgets the middle and the cuts. The numbers stay. */
void storage_size_free(struct storage_size *size);
