/* For tests that change regions through the PD leader of fixture.inc: proposals, and waits for their results. */
#include "pd/regions.h"
#include "fixture.inc"

enum { NO_STORE = 0 };
/* The only region of a new fixture. It has replicas on stores 1, 2 and 3, and store 1 leads it. */
enum { FIRST_REGION = 1 };

/* Returns a proposal that names the region's present epoch. */
static inline struct pd_proposal proposal(struct fixture *f, uint64_t region, enum pd_kind kind,
                                   uint64_t from, uint64_t to)
{
    const struct pd_region_view *view = &fixture_region(f, region)->view;
    return (struct pd_proposal){ .kind = kind,
                                 .region_id = region,
                                 .from_store = from,
                                 .to_store = to,
                                 .conf_ver = view->conf_ver,
                                 .version = view->version,
                                 .reason = "test" };
}

static inline void propose_move(struct fixture *f, uint64_t region, uint64_t from, uint64_t to)
{
    struct err e = { 0 };
    struct pd_proposal p = proposal(f, region, PD_MOVE, from, to);
    CHECK_OK(pd_propose(f->pd, &p, "test", &e), e);
}

/* Splits a region, and waits until the split is done. */
static inline void split(struct fixture *f, uint64_t region, const char *key)
{
    struct err e = { 0 };
    struct pd_proposal p = proposal(f, region, PD_SPLIT, NO_STORE, NO_STORE);
    CHECK_EQ(buf_append(&p.split_key, BYTES(key)), ERR_OK);
    size_t before = f->region_count;
    CHECK_OK(pd_propose(f->pd, &p, "test", &e), e);
    buf_free(&p.split_key);
    for (int i = 0; i < 50 && f->region_count == before; i++)
        fixture_run(f, SECOND / 5);
    CHECK_EQ(f->region_count, before + 1);
    fixture_run(f, SECOND);
}

/* Returns true if the region has three voters, on stores a, b and c, and no other replica. */
static inline bool is_on_stores(struct fixture *f, uint64_t region, uint64_t a, uint64_t b, uint64_t c)
{
    const struct pd_region_view *v = &fixture_region(f, region)->view;
    bool good = v->peer_count == 3;
    for (size_t i = 0; i < v->peer_count; i++)
        good = good && !v->peers[i].learner &&
               (v->peers[i].store == a || v->peers[i].store == b || v->peers[i].store == c);
    return good;
}

static inline void wait_until_on_stores(struct fixture *f, uint64_t region, uint64_t a, uint64_t b,
                                 uint64_t c)
{
    for (int i = 0; i < 500 && !is_on_stores(f, region, a, b, c); i++)
        fixture_run(f, SECOND / 5);
    CHECK(is_on_stores(f, region, a, b, c));
}

static inline err_t count_row(void *user, uint64_t id, struct bytes value, struct err *e)
{
    (void)id, (void)value, (void)e;
    *(size_t *)user += 1;
    return ERR_OK;
}

static inline size_t count_rows(struct fixture *f, const char *kind)
{
    size_t n = 0;
    struct err e = { 0 };
    CHECK_OK(pd_rows_each(&f->rows, kind, count_row, &n, &e), e);
    return n;
}
