/* Checks that transactions over several keys are strictly serializable. The caller knows the order of each key's
 * writes, so no search is needed: there is a serial order unless the dependencies form a cycle.
 *
 *   states of a key     0 (absent) --write of A--> 1 --write of B--> 2          R has read state 1
 *
 *   A before B     B has overwritten A's state           R before B     B has overwritten what R has read
 *   A before R     R has read A's state                  X before Y     X had returned when Y was called
 *
 * A read of a range is a read of each key in it, also of the absent ones: so a phantom is a cycle too.
 *
 * If a read tells only whether the key had a value, or which, several states may fit it and its time. Then it
 * depends on the first and the last of them. So a reported violation is certain, and one between them is missed. */
#pragma once

#include "base/buf.h"

#define SERIAL_NEVER   UINT64_MAX     /* as the time of a return */
#define SERIAL_ABSENT  SIZE_MAX       /* as a state: any without a value */
#define SERIAL_PRESENT (SIZE_MAX - 1) /* any with a value */

struct serial;
/* Keys are numbered from 0. All functions abort if there is no memory. */
struct serial *serial_new(unsigned keys);
void serial_free(struct serial *s);

/* Adds a transaction, and returns its number: 0, 1, 2, ... Equal times are concurrent. */
size_t serial_add(struct serial *s, uint64_t called, uint64_t returned);
/* Adds the key's next state, and returns its number: 1, 2, 3, ... A transaction writes a key at most once. `value` 0:
 * it deletes the key. */
size_t serial_write(struct serial *s, size_t txn, unsigned key, uint64_t value);
/* The transaction has seen this state, before its own writes. The state may be added later. */
void serial_read(struct serial *s, size_t txn, unsigned key, size_t state);
/* The same for any state with this value. */
void serial_read_value(struct serial *s, size_t txn, unsigned key, uint64_t value);

/* Call it once, at the end. Returns false, and appends a cycle or an impossible read to `why`, if there is no order. */
bool serial_check(struct serial *s, struct buf *why);
