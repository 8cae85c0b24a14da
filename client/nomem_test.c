/* Failed allocations: in round N, the Nth allocation of the client fails. The library must not crash, and must not
 * return OK for something that it has not done. Afterwards the handle must work again. */
#include "testing/fake_server.inc"
#include "flotilla/txn.h"

/* The linker's --wrap redirects malloc() to __wrap_malloc(); __real_malloc() is the original. */
void *__real_malloc(size_t size);
void *__real_calloc(size_t n, size_t size);
void *__real_realloc(void *memory, size_t size);
void *__wrap_malloc(size_t size);
void *__wrap_calloc(size_t n, size_t size);
void *__wrap_realloc(void *memory, size_t size);

/* Which allocation fails: 1 is the next one; 0: none fails. */
static thread_local unsigned long countdown;
static thread_local bool allocation_failed;

/* Counts down the allocations. Returns true for the one that is to fail. */
static bool allocation_fails(void)
{
    if (countdown == 0 || --countdown > 0)
        return false;
    allocation_failed = true;
    return true;
}

void *__wrap_malloc(size_t size)
{
    return allocation_fails() ? NULL : __real_malloc(size);
}

void *__wrap_calloc(size_t n, size_t size)
{
    return allocation_fails() ? NULL : __real_calloc(n, size);
}

void *__wrap_realloc(void *memory, size_t size)
{
    return allocation_fails() ? NULL : __real_realloc(memory, size);
}

/* Answers every request with OK. The arrays are encoded responses: gets and scans find one key. */
static void serve(struct fake *s)
{
    static const uint8_t found[] = { 0x0a, 0, 0x10, 1, 0x1a, 3, 'a', 'b', 'c' };
    static const uint8_t rows[] = { 0x0a, 0, 0x12, 6, 0x0a, 1, 'k', 0x12, 1, 'v' };
    static const uint8_t name[] = { 0x0a, 0, 0x12, 6, 0x08, 9, 0x12, 2, 'n', 's' };
    static const uint8_t batch[] = { 0x0a, 0, 0x12, 2, 0x0a, 0 };
    /* Responses to GetRegion: two regions that meet at the key "l". A batch with the keys "k" and "m" is therefore sent
     * in two parts. */
    static const uint8_t low[] = { 0x0a, 0, 0x12, 9, 8, 1, 0x1a, 5, 0, 0, 0, 1, 'l' };
    static const uint8_t high[] = { 0x0a, 0, 0x12, 11, 8, 2, 0x12, 5, 0, 0, 0, 1, 'l', 0x20, 1 };
    struct net_frame f;
    if (!fake_hello(s))
        return;
    while (fake_request(s, &f)) {
        if (f.method == NET_RAW_GET)
            fake_answer(s, &f, bytes_from(found, sizeof found));
        else if (f.method == NET_RAW_SCAN || f.method == NET_TXN_READ)
            fake_answer(s, &f, bytes_from(rows, sizeof rows));
        else if (f.method == NET_GET_REGION && f.body.data[f.body.len - 1] < 'l')
            fake_answer(s, &f, bytes_from(low, sizeof low));
        else if (f.method == NET_GET_REGION)
            fake_answer(s, &f, bytes_from(high, sizeof high));
        else if (f.method == NET_GET_NAMESPACE)
            fake_answer(s, &f, bytes_from(name, sizeof name));
        else if (f.method == NET_BATCH)
            fake_answer(s, &f, bytes_from(batch, sizeof batch));
        else
            fake_answer(s, &f, OK_RESPONSE);
    }
}

/* The callback of flotilla_scan_submit(): stores the result code in the int at `user`. */
static void page_arrived(void *user, const struct flotilla_result *r)
{
    *(int *)user = r->code;
}

static int use_transaction(struct flotilla *db, struct flotilla_error *e)
{
    struct flotilla_txn *tx = NULL;
    const struct flotilla_item *items;
    size_t count = 0;
    int rc = flotilla_txn_begin(db, 1, &tx, e);
    if (rc == FLOTILLA_OK) {
        flotilla_txn_put(tx, FLOTILLA_TEXT("a"), FLOTILLA_TEXT("v"), NULL, NULL);
        rc = flotilla_txn_scan(tx, NULL, /* reverse */ false, &items, &count, e);
    }
    if (rc == FLOTILLA_OK)
        rc = flotilla_txn_commit(tx, NULL, e);
    CHECK(rc != FLOTILLA_OK || count == 2);
    flotilla_txn_close(tx);
    return rc;
}

/* Calls most functions of the library, one after the other, until one returns an error. Then lets allocations succeed,
 * and checks that the handle works. Returns the error, or FLOTILLA_OK. */
static int use_all_functions(const struct fake *s)
{
    struct flotilla *db = NULL;
    struct flotilla_error e;
    struct flotilla_value v = { 0 };
    struct flotilla_scan *scan = NULL;
    struct flotilla_row row;
    struct flotilla_batch *batch = NULL;
    uint32_t id;
    char *json = NULL;
    struct flotilla_options o = { .size = sizeof o, .endpoint = s->endpoint, .timeout_ms = 10000 };
    int rc = flotilla_open(&o, &db, &e);
    if (rc == FLOTILLA_OK)
        rc = flotilla_raw_put(db, 1, FLOTILLA_TEXT("k"), FLOTILLA_TEXT("v"), &e);
    if (rc == FLOTILLA_OK)
        rc = flotilla_get(db, 1, FLOTILLA_TEXT("k"), &v, &e);
    if (rc == FLOTILLA_OK)
        CHECK_STR(v.data, "abc");
    if (rc == FLOTILLA_OK)
        rc = flotilla_scan(db, 1, NULL, &scan, &e);
    /* the first page is fetched with a callback; if there is a second one, flotilla_scan_next() fetches it */
    if (rc == FLOTILLA_OK)
        rc = flotilla_scan_submit(scan, page_arrived, &rc, &e);
    while (db != NULL && flotilla_pending(db) > 0)
        flotilla_wait(db, -1);
    if (rc == FLOTILLA_OK) {
        unsigned n = 0;
        while (flotilla_scan_next(scan, &row, &e))
            n++;
        rc = e.code;
        /* Each page has one row. If the region before "l" is cached, the first page ends there, and a second one
         * follows. */
        CHECK(rc == FLOTILLA_OK ? n >= 1 && n <= 2 : n <= 1);
    }
    if (rc == FLOTILLA_OK)
        rc = use_transaction(db, &e);
    if (rc == FLOTILLA_OK)
        rc = flotilla_namespace_find(db, "ns", &id, &e);
    if (rc == FLOTILLA_OK)
        rc = flotilla_admin(db, "status", NULL, &json, &e);
    if (rc == FLOTILLA_OK)
        rc = (batch = flotilla_batch_new()) != NULL ? FLOTILLA_OK : FLOTILLA_RESOURCE_EXHAUSTED;
    if (rc == FLOTILLA_OK)
        rc = flotilla_batch_put(batch, 1, FLOTILLA_TEXT("k"), FLOTILLA_TEXT("v"));
    if (rc == FLOTILLA_OK)
        rc = flotilla_batch_put(batch, 1, FLOTILLA_TEXT("m"), FLOTILLA_TEXT("v"));
    if (db != NULL)
        flotilla_set_exactly_once(db, true); /* each write gets a sequence number */
    if (rc == FLOTILLA_OK)
        rc = flotilla_batch_commit(db, batch, &e);
    if (rc == FLOTILLA_OK && flotilla_batch_result(batch, 1, NULL) != FLOTILLA_OK)
        fail_msg("OK, and not done");
    countdown = 0; /* from here on there is memory again, so the handle must work */
    if (rc != FLOTILLA_OK && db != NULL)
        CHECK_EQ(flotilla_raw_put(db, 1, FLOTILLA_TEXT("k"), FLOTILLA_TEXT("v"), &e), FLOTILLA_OK);
    flotilla_batch_free(batch);
    flotilla_free(json);
    flotilla_scan_close(scan);
    flotilla_value_free(&v);
    flotilla_close(db);
    return rc;
}

TEST(flotilla_survives_failure_of_any_allocation)
{
    struct fake s = { .scripts = { serve }, .knows_regions = true };
    fake_start(&s);
    unsigned long n = 0, errors = 0;
    do {
        allocation_failed = false;
        countdown = ++n;
        errors += use_all_functions(&s) != FLOTILLA_OK;
        countdown = 0;
    } while (allocation_failed && n < 1000);
    /* Every allocation has failed once, and none failed in the last round. */
    CHECK(n > 15 && n < 1000);
    /* Not every failed allocation causes an error. Some only cause a namespace id not to be cached, or a read to be
     * sent again. */
    CHECK(errors >= 10);
    fake_stop(&s);
}

/* Serves the rows "a" and "b" in two pages. */
static void serve_two_pages(struct fake *s)
{
    static const uint8_t first[] = { 0x0a, 0, 0x12, 3, 0x0a, 1, 'a', 0x18, 1, 0x22, 1, 'b' };
    static const uint8_t second[] = { 0x0a, 0, 0x12, 3, 0x0a, 1, 'b' };
    struct net_frame f;
    if (!fake_hello(s))
        return;
    while (fake_request(s, &f)) {
        bool starts_at_b = false;
        for (struct pb_field field; pb_next(&f.body, &field);)
            starts_at_b |= field.number == /* start_key */ 3 && field.bytes.len > 0;
        fake_answer(s, &f,
                    starts_at_b ? bytes_from(second, sizeof second)
                                : bytes_from(first, sizeof first));
    }
}

TEST(flotilla_scan_that_goes_on_after_a_failed_allocation_returns_each_row_once)
{
    struct fake s = { .scripts = { serve_two_pages } };
    fake_start(&s);
    struct flotilla *db = fake_connect(&s, 0);
    unsigned long n = 0;
    do {
        struct flotilla_scan *scan;
        struct flotilla_row row;
        struct flotilla_error e;
        char keys[4] = "";
        CHECK_EQ(flotilla_scan(db, 1, NULL, &scan, &e), FLOTILLA_OK);
        allocation_failed = false;
        countdown = ++n;
        for (int attempt = 0; attempt < 2; attempt++) /* the first one may end with an error */
            while (strlen(keys) < 3 && flotilla_scan_next(scan, &row, &e))
                strncat(keys, row.key.data, 1);
        countdown = 0;
        CHECK_STR(keys, "ab");
        flotilla_scan_close(scan);
    } while (allocation_failed);
    flotilla_close(db);
    fake_stop(&s);
}

TEST_MAIN()
