#include "reindex.h"

#include <stdlib.h>

#include "assertions_int.h"
#include "base/container.h"
#include "base/must.h"
#include "node_int.h"

/* Limits of a page: the assertions that one scan reads. Their index rows go into one log entry, which has about 400 KiB
 * with the longest subjects and predicates. */
enum { PAGE_ASSERTIONS = 256, PAGE_BYTES = 1 << 20 };

struct page {
    struct node_assertions *owner;
    struct node_reindex *request;
    struct region_scan scan;
    struct found_page found;
};

/* Answers the request, and frees the page. */
static void end_page(struct page *p, err_t rc, const struct err *error,
                     const struct region_hint *hint)
{
    struct node_reindex *r = p->request;
    r->rc = rc;
    r->error = *error;
    r->hint = *hint;
    r->assertions = p->found.count;
    r->bytes = p->found.bytes.len;
    r->next = p->scan.more ? buf_bytes(&p->scan.next) : (struct bytes){ 0 };
    r->done(r);
    assertions_found_free(&p->found);
    buf_free(&p->scan.next);
    free(p);
}

/* Adds the assertion in a row to the page. Runs in a READ lane. */
static err_t add_row(void *user, struct bytes key, uint64_t version, struct bytes value)
{
    struct page *p = user;
    struct found_at at;
    struct assertion decoded;
    struct bytes record;
    uint32_t place;
    (void)version;
    if (!assertion_row_take_key(key, &place, &at.id) ||
        !assertion_row_take_value(value, &at.stamp, &record) ||
        assertion_decode(record, &decoded) != ASSERTION_NONE)
        return ERR_CORRUPTION;
    assertions_found_add(&p->found, &at, place, record);
    return ERR_OK;
}

static void index_written(void *user, const struct region_write *w)
{
    end_page(user, w->rc, &w->error, &w->hint);
}

static void scan_done(struct region_scan *s)
{
    struct page *p = container_of(s, struct page, scan);
    if (s->rc == ERR_CORRUPTION)
        err_set(&s->error, s->rc,
                "a stored assertion cannot be read: see whether flotilla region check names "
                "replicas that differ");
    if (s->rc != ERR_OK || p->found.count == 0)
        end_page(p, s->rc, &s->error, &s->hint);
    else
        assertions_write_index(p->owner, s->args.ns, &p->found, s->deadline, index_written, p);
}

/* Returns how many assertions a page may have. Each index row counts against the limit region.uncommitted_max. A page
 * uses at most half of this limit, to leave room for other writes. */
static uint32_t page_limit(const struct node *n)
{
    uint32_t fitting = n->config.region.uncommitted_max / 2 / ASSERTION_INDEXES;
    return fitting == 0 ? 1 : fitting < PAGE_ASSERTIONS ? fitting : PAGE_ASSERTIONS;
}

void node_reindex(struct node_assertions *a, struct node_reindex *r)
{
    struct node *n = a->node;
    struct page *p = must_calloc(1, sizeof *p);
    p->owner = a;
    p->request = r;
    /* With `cas`, the scan reads only versioned rows. In this namespace these are exactly the assertions. */
    p->scan = (struct region_scan){
        .args = { .cas = true,
                  .ns = r->ns,
                  .start = r->from.len > 0 ? r->from : BYTES(""),
                  .limit = page_limit(n),
                  .limit_bytes = PAGE_BYTES },
        .deadline = r->deadline,
        .row = add_row,
        .user = p,
        .done = scan_done,
    };
    region_scan(n->regions, &p->scan);
}
