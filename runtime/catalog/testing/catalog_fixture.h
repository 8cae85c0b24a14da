/* For tests of the catalog: an MVCC store that counts its calls, fails on request and calls hooks, and a function that
 * makes a route in one line. */
#pragma once

#include "base/test.h"

#include "catalog/catalog.h"
#include "catalog/error.h"
#include "catalog/hash.h"
#include "mvcc/history.h"

#pragma GCC diagnostic ignored "-Wunused-function"

/* `catalog` uses the store `front`, which counts the calls and passes them on to `inner`. */
struct catalog_fixture {
    struct mvcc_mem *mem;
    struct mvcc inner, front;
    struct catalog catalog;
    /* numbers of calls of `front`, and of the rows that its scans returned */
    unsigned gets, scans, applies, rows;
    unsigned fail_gets, fail_scans; /* how many of the next calls fail with ERR_IO */
    bool repeat;                    /* scans return every row twice */
    /* hooks: each is called once, with `user`, and may write to `inner` */
    void (*before_apply)(void *user);
    void (*before_scan)(void *user);
    void (*after_now)(void *user); /* after last_commit_ts() */
    void *user;
    size_t last_limit;     /* of the last scan */
    struct buf last_batch; /* the one that was applied last, encoded */
};

/* Calls a hook if it is set. Clears the hook first, so that it runs only once. */
static void catalog_fixture_hook(void (**hook)(void *user), void *user)
{
    void (*run)(void *) = *hook;
    *hook = NULL;
    if (run != NULL)
        run(user);
}

static err_t catalog_fixture_get_at(void *self, struct bytes key, uint64_t ts, struct buf *ret,
                                    struct err *e)
{
    struct catalog_fixture *r = self;
    r->gets++;
    if (r->fail_gets > 0) {
        r->fail_gets--;
        return err_set(e, ERR_IO, "the store is unavailable");
    }
    return r->inner.get_at(r->inner.self, key, ts, ret, e);
}

/* The callback of a scan and its `user`, for catalog_fixture_row(). */
struct catalog_fixture_each {
    struct catalog_fixture *fixture;
    err_t (*each)(void *user, struct bytes key, struct bytes value, struct err *e);
    void *user;
};

/* Called for each row of a scan: counts the row and passes it to the scan's callback, twice if `repeat` is set. */
static err_t catalog_fixture_row(void *user, struct bytes key, struct bytes value, struct err *e)
{
    struct catalog_fixture_each *each = user;
    each->fixture->rows++;
    err_t rc = each->each(each->user, key, value, e);
    return rc == ERR_OK && each->fixture->repeat ? each->each(each->user, key, value, e) : rc;
}

static err_t catalog_fixture_scan_at(void *self, const struct mvcc_range *range,
                                     err_t (*each)(void *user, struct bytes key, struct bytes value,
                                                   struct err *e),
                                     void *user, struct err *e)
{
    struct catalog_fixture *r = self;
    struct catalog_fixture_each callback = { .fixture = r, .each = each, .user = user };
    r->scans++;
    r->last_limit = range->limit;
    catalog_fixture_hook(&r->before_scan, r->user);
    if (r->fail_scans > 0) {
        r->fail_scans--;
        return err_set(e, ERR_IO, "the store is unavailable");
    }
    return r->inner.scan_at(r->inner.self, range, catalog_fixture_row, &callback, e);
}

static err_t catalog_fixture_apply(void *self, const struct mvcc_batch *batch, struct err *e)
{
    struct catalog_fixture *r = self;
    r->applies++;
    catalog_fixture_hook(&r->before_apply, r->user);
    buf_clear(&r->last_batch);
    CHECK_EQ(mvcc_batch_encode(batch, &r->last_batch, e), ERR_OK);
    return r->inner.apply(r->inner.self, batch, e);
}

static uint64_t catalog_fixture_last_commit_ts(void *self)
{
    struct catalog_fixture *r = self;
    uint64_t ts = r->inner.last_commit_ts(r->inner.self);
    catalog_fixture_hook(&r->after_now, r->user);
    return ts;
}

static struct catalog_fixture *catalog_fixture_new(void)
{
    struct catalog_fixture *r = calloc(1, sizeof *r);
    r->mem = mvcc_mem_new();
    r->inner = mvcc_mem_interface(r->mem);
    r->front = (struct mvcc){ .self = r,
                              .get_at = catalog_fixture_get_at,
                              .scan_at = catalog_fixture_scan_at,
                              .apply = catalog_fixture_apply,
                              .last_commit_ts = catalog_fixture_last_commit_ts };
    r->catalog =
        (struct catalog){ .store = &r->front, .first_incarnation = { { 0xc0, 0xff, 0xee } } };
    return r;
}

static void catalog_fixture_free(struct catalog_fixture *r)
{
    mvcc_mem_free(r->mem);
    buf_free(&r->last_batch);
    free(r);
}

/* Writes one row directly to the store, without a save of the catalog. `value` NULL: removes the row. */
static void catalog_fixture_write(struct mvcc_mem *mem, struct bytes key, const struct bytes *value)
{
    struct mvcc_mutation m = { .remove = value == NULL, .key = key };
    if (value != NULL)
        m.value = *value;
    struct mvcc_mem_stats s;
    mvcc_mem_stats(mem, &s);
    struct mvcc_batch b = { .mutations = &m, .count = 1, .start_ts = s.last_commit_ts };
    CHECK_EQ(mvcc_mem_apply(mem, &b, NULL, NULL), ERR_OK);
}

/* Returns the timestamp of the last commit. */
static uint64_t catalog_fixture_now(const struct catalog_fixture *r)
{
    struct mvcc_mem_stats s;
    mvcc_mem_stats(r->mem, &s);
    return s.last_commit_ts;
}

/* Makes a route for the range [start, end). `end` NULL: the range has no end key. */
static struct route catalog_fixture_route(uint64_t id, const char *start, const char *end,
                                          uint64_t group)
{
    return (struct route){ .id = id,
                           .group_id = group,
                           .start = BYTES(start),
                           .end = end != NULL ? BYTES(end) : (struct bytes){ 0 },
                           .end_unbounded = end == NULL };
}

/* Returns true if all fields of two routes are equal. */
static bool catalog_fixture_same(const struct route *a, const struct route *b)
{
    return route_compare(a, b) == 0 && a->group_id == b->group_id && a->parent_id == b->parent_id &&
           a->state == b->state && a->load == b->load;
}

#define COUNT_OF(array) (sizeof(array) / sizeof((array)[0]))
