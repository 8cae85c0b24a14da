/* The flags of a store: named values that an operator sets while the cluster runs. Policies see them.
 *
 *   leaders       boolean    false: the store leads no region that another store can lead
 *   weight        number     its share of replicas and leaders, relative to the default of 1
 *   maintenance   duration   kept as the time at which it ends, so it also ends under another PD leader
 *   other names   boolean, number or text, for the user's own rules
 *
 * The flags are saved in the row of the store (store_record.c). */
#pragma once

#include "base/value.h"
#include "pd/policy.h"

struct pd;

enum { PD_FLAGS_MAX = 16 }; /* of one store, without `maintenance` */

/* A plain value without pointers: copied by assignment. {0}: no flags. */
struct pd_flags {
    struct pd_flag items[PD_FLAGS_MAX]; /* sorted by name */
    size_t count;
    uint64_t maintenance_end_ms; /* on the hybrid logical clock; 0: none */
};

/* Applies `changes`, a map from names to values, to the flags of a store. An empty text removes a flag. Other flags
 * stay. The change is durable after pd_wait(), and policies see it only then. Sets `ret`, a map, to `flags` and
 * `maintenance_ms` as they will be. After an error nothing has changed. ERR_INVALID_ARGUMENT: a bad name or value, or
 * too many flags; ERR_NOT_FOUND; ERR_FAILED_PRECONDITION: the store is a gateway or was removed;
 * ERR_NOT_LEADER. */
MUST_USE err_t pd_flags_set(struct pd *pd, uint64_t store, const struct value *changes,
                            struct value *ret, struct err *e);

/* Fills the fields of a view that come from flags. The view borrows from `flags`. */
void pd_flags_view(const struct pd *pd, const struct pd_flags *flags, struct pd_store_view *view);
/* Adds the fields `flags` and `maintenance_ms` of a store to the map `ret`. */
void pd_flags_describe(const struct pd_store_view *store, struct value *ret);

/* Appends the flags, without `maintenance`, as a packed map; nothing if there are none. */
void pd_flags_pack(const struct pd_flags *flags, struct buf *out);
/* Adds the flags that pd_flags_pack() has written to `flags`. ERR_CORRUPTION. */
MUST_USE err_t pd_flags_unpack(struct bytes packed, struct pd_flags *flags, struct err *e);
