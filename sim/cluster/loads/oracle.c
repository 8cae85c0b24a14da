/* Checks all timestamps that clients have got from the timestamp oracle: each is unique, and later calls get greater
 * ones. */
#include <inttypes.h>
#include <stdlib.h>

#include "base/must.h"
#include "workload_int.h"

/* The timestamps that one call got. */
struct allocation {
    uint64_t first, count;
    uint64_t called, returned; /* values of workload->event_count when the call began and ended */
};

/* All calls that clients have made to the timestamp oracle. */
struct oracle {
    struct allocation *all;
    size_t count, cap;
};

struct oracle *oracle_new(void)
{
    struct oracle *o = must_calloc(1, sizeof *o);
    return o;
}

void oracle_free(struct oracle *o)
{
    if (o != NULL)
        free(o->all);
    free(o);
}

void oracle_record(struct oracle *o, uint64_t first, uint64_t count, uint64_t called,
                   uint64_t returned)
{
    must_grow(o->all, o->cap, o->count + 1);
    o->all[o->count++] = (struct allocation){ first, count, called, returned };
}

static int by_called(const void *a, const void *b)
{
    const struct allocation *x = a, *y = b;
    return x->called < y->called ? -1 : x->called > y->called;
}

static int by_first(const void *a, const void *b)
{
    const struct allocation *x = a, *y = b;
    return x->first < y->first ? -1 : x->first > y->first;
}

static int by_returned(const void *a, const void *b)
{
    const struct allocation *x = *(struct allocation *const *)a,
                            *y = *(struct allocation *const *)b;
    return x->returned < y->returned ? -1 : x->returned > y->returned;
}

/* Checks that each call got greater timestamps than all calls that had returned before it was made. o->all must be
 * sorted by `called`. */
static bool check_order(const struct oracle *o, struct buf *why)
{
    /* the same calls, sorted by the time when they returned */
    const struct allocation **returned = must_calloc(o->count + 1, sizeof *returned);
    for (size_t i = 0; i < o->count; i++)
        returned[i] = &o->all[i];
    qsort(returned, o->count, sizeof *returned, by_returned);
    bool ok = true;
    size_t earlier = 0;    /* number of calls that had returned before call i was made */
    uint64_t min_next = 0; /* the lowest timestamp that call i may get */
    for (size_t i = 0; ok && i < o->count; i++) {
        for (; earlier < o->count && returned[earlier]->returned < o->all[i].called; earlier++)
            if (returned[earlier]->first + returned[earlier]->count > min_next)
                min_next = returned[earlier]->first + returned[earlier]->count;
        ok = o->all[i].first >= min_next;
        if (!ok)
            (void)!buf_printf(why, "timestamp %" PRIu64 " was returned after %" PRIu64 "\n",
                              o->all[i].first, min_next - 1);
    }
    free(returned);
    return ok;
}

bool oracle_check(struct oracle *o, struct buf *why)
{
    if (o->count == 0)
        return true;
    qsort(o->all, o->count, sizeof *o->all, by_first);
    for (size_t i = 1; i < o->count; i++)
        if (o->all[i].first < o->all[i - 1].first + o->all[i - 1].count) {
            (void)!buf_printf(why, "timestamp %" PRIu64 " was returned twice\n", o->all[i].first);
            return false;
        }
    qsort(o->all, o->count, sizeof *o->all, by_called);
    return check_order(o, why);
}
