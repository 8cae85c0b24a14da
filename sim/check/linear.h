/* Checks whether a history is linearizable: whether every operation can have taken effect at one moment between its
 * call and its return.
 *
 *   history  ->  one register for each key and key space  ->  is there an order that explains all answers?  ->  verdict
 *
 * Registers are independent, so the history is linearizable if and only if each of them is. */
#pragma once

#include "sim_check/history.h"

enum linear_verdict {
    LINEAR_YES,     /* some order of the operations explains all answers */
    LINEAR_NO,      /* no order does */
    LINEAR_UNKNOWN, /* undecided within the budget: do not treat it as a pass */
};

struct linear_options {
    /* maximum number of search states (memo.h) to visit for each register, in addition to one for each operation;
     * 0: LINEAR_BUDGET */
    uint64_t budget;
    size_t explanations; /* explain at most this many registers that are not linearizable */
};
#define LINEAR_BUDGET 1000000u /* needs 32 MiB of memory */

struct linear_register {
    struct bytes key; /* borrowed from the history */
    bool versioned;
    enum linear_verdict verdict;
    size_t operations;
    uint64_t search_states;
    struct buf why; /* LINEAR_NO: an explanation, if requested; else empty */
};

struct linear_report {
    enum linear_verdict verdict; /* NO if any register has NO, else UNKNOWN if any has */
    /* Number of all operations, and by outcome. If too few are answered, LINEAR_YES proves nothing. */
    size_t operations, answered, undetermined, failed;
    /* `count` registers, ordered by the first occurrence of their key's bytes in the history, as a key or as a value */
    struct linear_register *registers;
    size_t count;
};

/* Checks the history and fills `ret`, which borrows keys from `h`. Free `ret` with linear_report_free(). `options` may
 * be NULL. The budget limits time and memory. Equal histories give equal reports. */
enum linear_verdict linear_check(const struct history *h, const struct linear_options *options,
                                 struct linear_report *ret);
void linear_report_free(struct linear_report *r);

/* Returns a static string: "linearizable", "NOT linearizable" or "undecided". */
const char *linear_verdict_name(enum linear_verdict v);
