/* What the replicas have applied in SIDE_NS_BANK, for the loads that use it as programs do (side_library.c,
 * side_http.c).
 *
 *   a0 ... a5    accounts, whose sum is 0          lock    a lease
 *   r0 ... r31   each transfer writes its number to one of these receipts
 *
 * 1. A transfer is done once if it was acknowledged, never if it was refused, and otherwise at most once.
 * 2. A read shows a state that the account had while the read ran.
 * 3. A watch shows each change once and in order, unless it says that it catches up. Its mark is before all others. */
#pragma once

#include "side_int.h"

enum { BANK_ACCOUNTS = 6, BANK_LOCK = BANK_ACCOUNTS, BANK_KEYS };
extern const char *const bank_keys[BANK_KEYS];

struct bank_transfer {
    size_t number;
    const char *from, *to;
    int amount; /* 0: the procedure refuses it */
    char receipt[8];
};
/* The version of each key at one moment; 0: it was never written. */
struct bank_moment {
    uint64_t versions[BANK_KEYS];
    uint64_t lock_due; /* the stamp at which the newest lock expires */
};
struct bank_watch {
    struct bank_moment seen;  /* all changes up to these were shown, or came before the watch */
    struct bank_moment shown; /* the last events; clear it when they may be repeated */
};

struct bank *bank_new(void);
void bank_free(struct bank *b);
void bank_apply(struct bank *b, const struct txn_change *change);
/* Splits a region now and then, and pushes the procedures transfer(from, to, amount, receipt, number), which returns
 * the number, and await(key, balance), which returns the next other balance. Call it in each `act`. */
void bank_step(struct side_load *load);
struct bank_moment bank_now(const struct side_load *load);
int64_t bank_number(struct bytes decimal);
/* Returns BANK_KEYS for any other key. */
unsigned bank_key_of(struct bytes key);

struct bank_transfer bank_begin(struct side_load *load);
void bank_end(struct side_load *load, const struct bank_transfer *t,
              enum sim_client_outcome outcome);
/* Returns the balance. `version` 0: the account was absent. */
int64_t bank_check_read(struct side_load *load, const struct bank_moment *began, unsigned key,
                        uint64_t version, struct bytes value);
void bank_check_event(struct side_load *load, struct bank_watch *w, struct bytes key,
                      uint64_t version, struct bytes value, bool catches_up);
/* Returns true if the watch has seen all changes so far. */
bool bank_check_mark(struct side_load *load, const struct bank_watch *w, uint64_t mark);
/* Checks that the balances are those of the transfers that were done. It runs the cluster until locks are resolved. */
void bank_finish(struct side_load *load);
