/* The key of an index entry (lua/app/tables.lua) has values of its row, which a hard rule may keep from the stores of
 * other keys. So no lock in another region names an entry. These functions make the keys that locks have instead. */
#pragma once

#include "base/keys.h"

bool txn_is_entry(struct bytes key);

/* All locks name the primary. So if the home is an entry, this makes a key of its region that has none of its values.
 * `number` tells calls apart. False: the home needs none. Cluster version 8. */
MUST_USE bool txn_make_stand_in(struct bytes home, struct bytes region_start, uint64_t number,
                                struct buf *ret);

/* Return the first and the last key of a range that has `key`: that itself, or for an entry a bound of its index or of
 * its region. `start` and `end` are the user keys of that region, and empty if they are not known. They may be
 * outdated, and even lack the key. The results point into the arguments. */
struct bytes txn_first_listed(struct bytes key, struct bytes start);
struct bytes txn_last_listed(struct bytes key, struct bytes end, uint8_t room[KEYS_LEN_MAX]);
