/* Writes the index rows of stored assertions again, one page of a region at a time.
 *
 *   scan of the assertions from a key on --> one log entry that puts their rows into both indexes
 *
 * An assertion and its stamp never change, so the rows are the same as those that were written with it. A page may
 * therefore be repeated, and may run beside appends and queries. The rows go through the region's log, so they repair
 * every replica. */
#pragma once

#include "region/region.h"

struct node_assertions;

struct node_reindex {
    uint32_t ns;       /* a namespace for assertions */
    struct bytes from; /* empty, or `next` of the page before; borrowed until `done` */
    uint64_t deadline;
    void (*done)(struct node_reindex *r);

    /* Set before `done` is called. */
    err_t rc;
    struct err error;
    struct region_hint hint; /* with NOT_LEADER */
    uint32_t assertions;     /* how many the page has */
    size_t bytes;            /* of their records */
    /* the key at which the next page begins; empty: this page is the last one. Valid only during `done`. */
    struct bytes next;
};
/* Reindexes one page of assertions, if this store leads the region of the key r->from. Calls r->done once, perhaps
 * before it returns. */
void node_reindex(struct node_assertions *a, struct node_reindex *r);
