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
    uint64_t keys;  /* without tombstones; a key that exists both raw and versioned counts twice */
    /* The encoded key at which a split would make two halves of about equal size. It is strictly inside the range,
     * with rows on both sides. Empty: there is none. */
    struct buf middle;
    struct buf cuts; /* packed, in the order of their keys */
    bool is_sampled; /* not all rows were read */
};

/* How entries have changed the size of a range. Steps read the rows that they replace, so their effect is counted. Of
 * other commands only the amount is known. */
struct storage_growth {
    int64_t bytes, keys; /* by steps */
    uint64_t shifted;    /* bytes that steps have added, plus bytes that they have removed */
    uint64_t other_bytes, other_commands;
};

struct storage_cut {
    struct bytes key;     /* encoded */
    uint64_t bytes, keys; /* before it */
};

void storage_size_add_cut(struct storage_size *size, struct storage_cut cut);
/* Moves what is at or after `key` from `size` to `right`, which must be zero. Returns false, and changes nothing,
 * unless `key` is a cut and each half has one near its own middle. */
bool storage_size_split(struct storage_size *size, struct bytes key, struct storage_size *right);
/* Forgets the middle and the cuts. The numbers stay. */
void storage_size_free(struct storage_size *size);
