/* Join tokens: a new PD leader knows them, and a refusal gives its reason. */
#include "testing/fixture.inc"

#include "base/digest.h"
#include "pd/tokens.h"

enum { HOUR_MS = 3600 * 1000 };

static struct digest hash(const char *text)
{
    return digest_of(BYTES(text));
}

/* The fingerprint of the authority that signs certificates. */
static const char *authority = "authority";

static void add_token(struct fixture *r, const char *secret)
{
    struct digest d = hash(secret), a = hash(authority);
    uint64_t expires;
    struct err e = { 0 };
    CHECK_OK(pd_token_add(r->pd, &d, &a, /* gateway */ false, HOUR_MS, &expires, &e), e);
    CHECK_EQ(expires / 1000, (hlc_physical(r->stamp) + HOUR_MS) / 1000);
}

/* Uses the token for a new store, and sets `store` to its id. Calls with the same `key` repeat the same request. */
static err_t use_token(struct fixture *r, const char *secret, const char *key, uint64_t *store,
                       struct err *e)
{
    struct digest d = hash(secret), k = hash(key), a = hash(authority);
    *e = (struct err){ 0 };
    return pd_token_use(r->pd, &d, &k, &a, /* gateway */ false, STORAGE_VERSION, store, e);
}

/* Simulates a change of the PD leader: a new PD starts from the stored rows. */
static void change_leader(struct fixture *r)
{
    fixture_run(r, SECOND);
    fixture_stop(r);
    fixture_start(r);
    fixture_run(r, SECOND);
}

TEST(a_token_works_once_whoever_is_the_pd_leader)
{
    struct fixture *r = fixture_new(/* seed */ 3, /* stores */ 3);
    struct err e = { 0 };
    uint64_t first = 0, again = 0;
    fixture_run(r, 2 * SECOND);
    add_token(r, "one");
    add_token(r, "two");
    change_leader(r);
    CHECK_OK(use_token(r, "one", "key", &first, &e), e);
    CHECK(first > 3);                                    /* an id that no store has */
    CHECK_OK(use_token(r, "one", "key", &again, &e), e); /* repeated, as after a lost response */
    CHECK_EQ(again, first);
    change_leader(r);
    CHECK_OK(use_token(r, "one", "key", &again, &e), e);
    CHECK_EQ(again, first);
    CHECK_EQ(use_token(r, "one", "another key", &again, &e), ERR_PERMISSION_DENIED);
    CHECK_CONTAINS(e.msg, "was used, by store");
    CHECK_EQ(use_token(r, "three", "key", &again, &e), ERR_PERMISSION_DENIED);
    CHECK_CONTAINS(e.msg, "does not know");
    CHECK_OK(use_token(r, "two", "another key", &again, &e), e);
    CHECK(again != first);
    /* the use by "another key" is not saved yet, but other requests are refused already */
    CHECK_EQ(use_token(r, "two", "key", &again, &e), ERR_PERMISSION_DENIED);
    fixture_free(r);
}

TEST(an_expired_token_is_remembered_for_a_day)
{
    struct fixture *r = fixture_new(/* seed */ 3, /* stores */ 3);
    struct err e = { 0 };
    uint64_t store;
    fixture_run(r, 2 * SECOND);
    add_token(r, "one");
    fixture_run(r, 2 * SECOND);
    r->stamp += hlc_pack(HOUR_MS, 0); /* an hour passes on the cluster's clock */
    CHECK_EQ(use_token(r, "one", "key", &store, &e), ERR_PERMISSION_DENIED);
    CHECK_CONTAINS(e.msg, "expired");
    CHECK_CONTAINS(e.msg, "s ago");
    /* more than a day after it has expired, the token is removed when another one is added */
    r->stamp += hlc_pack(UINT64_C(25) * HOUR_MS, 0);
    add_token(r, "two");
    change_leader(r);
    CHECK_EQ(use_token(r, "one", "key", &store, &e), ERR_PERMISSION_DENIED);
    CHECK_CONTAINS(e.msg, "does not know");
    CHECK_OK(use_token(r, "two", "key", &store, &e), e);
    fixture_free(r);
}

TEST(a_revoked_token_is_refused_by_the_next_pd_leader_too)
{
    struct fixture *r = fixture_new(/* seed */ 3, /* stores */ 3);
    struct digest secret = hash("one");
    struct pd_token token;
    struct err e = { 0 };
    uint64_t store;
    fixture_run(r, 2 * SECOND);
    add_token(r, "one");
    add_token(r, "two");
    change_leader(r);
    CHECK_OK(pd_token_revoke(r->pd, pd_token_id(&secret), &token, &e), e);
    CHECK_EQ(use_token(r, "one", "key", &store, &e), ERR_PERMISSION_DENIED);
    CHECK_EQ(pd_token_revoke(r->pd, pd_token_id(&secret), &token, &e), ERR_NOT_FOUND);
    change_leader(r);
    CHECK_EQ(pd_get_tokens(r->pd)->count, 1);
    CHECK_EQ(use_token(r, "one", "key", &store, &e), ERR_PERMISSION_DENIED);
    CHECK_OK(use_token(r, "two", "key", &store, &e), e);
    fixture_free(r);
}

TEST(a_token_for_gateways_lets_no_store_in)
{
    struct fixture *r = fixture_new(/* seed */ 3, /* stores */ 3);
    struct digest secret = hash("one"), key = hash("key"), a = hash(authority);
    struct err e = { 0 };
    uint64_t id, expires;
    fixture_run(r, 2 * SECOND);
    CHECK_OK(pd_token_add(r->pd, &secret, &a, /* gateway */ true, HOUR_MS, &expires, &e), e);
    change_leader(r);
    CHECK_EQ(use_token(r, "one", "key", &id, &e), ERR_PERMISSION_DENIED);
    CHECK_CONTAINS(e.msg, "is for a gateway");
    CHECK_OK(pd_token_use(r->pd, &secret, &key, &a, /* gateway */ true, STORAGE_VERSION, &id, &e),
             e);
    fixture_free(r);
}

/* If the authority's key is stolen, the authority is replaced. The thief may have made a token before that, so
 * all tokens that were made under the old authority must be refused, used or not. */
TEST(a_token_ends_when_the_authority_is_replaced)
{
    struct fixture *r = fixture_new(/* seed */ 3, /* stores */ 3);
    struct err e = { 0 };
    uint64_t store;
    fixture_run(r, 2 * SECOND);
    add_token(r, "one");
    add_token(r, "two");
    change_leader(r);
    CHECK_OK(use_token(r, "one", "key", &store, &e), e);
    authority = "next authority";
    CHECK_EQ(use_token(r, "one", "key", &store, &e), ERR_PERMISSION_DENIED);
    CHECK_EQ(use_token(r, "two", "key", &store, &e), ERR_PERMISSION_DENIED);
    CHECK_CONTAINS(e.msg, "authority was replaced");
    authority = "authority";
    CHECK_OK(use_token(r, "two", "key", &store, &e), e);
    fixture_free(r);
}

/* The thief of a store's disk can write rows of the system region, and so can add a token that names no
 * authority (a fingerprint of zeros). Such a token must be refused. */
TEST(a_token_without_an_authority_is_refused)
{
    struct fixture *r = fixture_new(/* seed */ 3, /* stores */ 3);
    struct digest secret = hash("one"), none = { 0 };
    struct err e = { 0 };
    uint64_t store, expires;
    fixture_run(r, 2 * SECOND);
    CHECK_OK(pd_token_add(r->pd, &secret, &none, /* gateway */ false, HOUR_MS, &expires, &e), e);
    change_leader(r);
    CHECK_EQ(use_token(r, "one", "key", &store, &e), ERR_PERMISSION_DENIED);
    fixture_free(r);
}

TEST_MAIN()
