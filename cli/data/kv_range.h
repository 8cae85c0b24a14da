/* The keys that the options --from, --to and --prefix select. */
#pragma once

#include "text.h"

struct kv_range {
    /* Set by the caller: a --to before --from is no usage error. The scan refuses it; with --prefix it is empty. */
    bool may_be_swapped;
    enum cli_coding coding;
    struct flotilla_range range; /* points into the following fields */
    struct buf from, to, prefix;
    uint8_t prefix_end[FLOTILLA_KEY_MAX];
};

/* Fills `r`, which is otherwise {0}, and connects. The caller frees `r`, whatever the exit code is. */
int kv_range_read(struct cli *cli, struct kv_range *r);
void kv_range_free(struct kv_range *r);
