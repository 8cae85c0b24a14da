/* The keys that the options --from, --to and --prefix select, and a scan of them. */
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

/* Tells whether the namespace keeps versioned keys apart from raw ones, as all modes without transactions do. It reads
 * from `range`, so it does not depend on region 1. Returns a code of libflotilla. */
int kv_has_two_key_spaces(struct cli *cli, struct flotilla_range range, bool *ret,
                          struct flotilla_error *error);

/* A scan of raw keys, versioned keys or both, in key order. Of two keys with one name, the raw one comes first.
 * A key space is read only as far as the other has got, so an empty one costs no requests to later regions. */
struct kv_scan {
    struct kv_scan_side {
        struct flotilla_scan *scan; /* NULL: this key space is not read */
        struct flotilla_row row;
        enum {
            KV_ENDED,
            KV_AT_ROW,
            KV_AT_PAGE
        } state; /* KV_AT_PAGE: `row` has only the page's first key */
    } raw, versioned;
    struct kv_scan_side *returned; /* whose row the caller has got */
    bool reverse;
};

enum kv_kinds { KV_RAW = 1, KV_VERSIONED = 2, KV_BOTH = 3 };

/* Reads the first page of each key space. `snapshot` 0: none. The caller closes `s`, also after an error. */
int kv_scan_open(struct kv_scan *s, struct cli *cli, const struct flotilla_range *range,
                 enum kv_kinds kinds, uint64_t snapshot, bool reverse,
                 struct flotilla_error *error);
/* Returns the next row, which is valid until the next call. NULL: the end, or an error. */
const struct flotilla_row *kv_scan_next(struct kv_scan *s, struct flotilla_error *error);
void kv_scan_close(struct kv_scan *s);
