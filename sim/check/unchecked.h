/* What a simulator could not judge. A mistake may hide there, so it must stay a small share. */
#pragma once

#include <stdint.h>
#include <stdio.h>

enum unchecked_kind {
    UNCHECKED_EPISODES, /* of Redis: the search for a serial order has given up */
    UNCHECKED_REPEATS, /* of calls that have written: a region may have been right to lose the reply */
    UNCHECKED_KINDS
};
/* A smaller sample says too little. scripts/soak.sh has the same numbers. */
enum { UNCHECKED_PERCENT_MAX = 2, UNCHECKED_SAMPLE_MIN = 500 };

struct unchecked {
    uint64_t count[UNCHECKED_KINDS], of[UNCHECKED_KINDS];
};

void unchecked_note(struct unchecked *u, enum unchecked_kind kind, bool is_checked);
/* Prints a line for each kind that has occurred, which scripts/soak.sh reads. False: a share is too large. */
bool unchecked_report(const struct unchecked *u, FILE *out);
