/* The requests of a transaction's reads. tests/programs/txn_client.c checks their results on a node. */
#include "flotilla/txn.h"

#include "decode/message.h"
#include "proto/txnpb.h"

#include "testing/fake_server.inc"

/* Has no rows, and notes the limit of the last read. */
static void serve(struct fake *s)
{
    struct net_frame f;
    for (bool ok = fake_hello(s); ok && fake_request(s, &f);) {
        struct arena arena = { 0 };
        struct buf body = { 0 };
        const PbTxnReadRequest *q = PB_DECODE_REQUEST(TxnReadRequest, f.body, &arena, NULL);
        atomic_store((atomic_uint *)s->user, q->limit);
        PB_ENCODE(&body, PB(TxnReadResponse, .status = PB(Status), .read_stamp = 1));
        fake_answer(s, &f, buf_bytes(&body));
        buf_free(&body);
        arena_free(&arena);
    }
}

TEST(scan_asks_for_more_rows_only_for_deletes_in_its_range)
{
    atomic_uint limit = 0;
    struct fake server = { .scripts = { serve }, .user = &limit };
    struct flotilla_txn *tx;
    struct flotilla_error e;
    fake_start(&server);
    struct flotilla *db = fake_connect(&server, 10000);
    CHECK_EQ(flotilla_txn_begin(db, /* ns */ 2, &tx, &e), FLOTILLA_OK);
    for (const char *key = "abcdefgh"; *key != '\0'; key += 2) {
        CHECK_EQ(flotilla_txn_delete(tx, flotilla_bytes(key, 1), &e), FLOTILLA_OK);
        CHECK_EQ(flotilla_txn_put(tx, flotilla_bytes(key + 1, 1), FLOTILLA_TEXT("v"), NULL, &e),
                 FLOTILLA_OK);
    }
    for (int reverse = 0; reverse < 2; reverse++) {
        struct flotilla_range range = { .start = FLOTILLA_TEXT("c"),
                                        .end = FLOTILLA_TEXT("g"),
                                        .limit = 1 };
        const struct flotilla_item *items;
        size_t count;
        CHECK_EQ(flotilla_txn_scan(tx, &range, reverse, &items, &count, &e), FLOTILLA_OK);
        CHECK(count == 1 && *(const char *)items[0].key.data == (reverse ? 'f' : 'd'));
        CHECK_EQ(atomic_load(&limit), 1 + 2 /* "c" and "e" */);
    }
    flotilla_txn_close(tx);
    flotilla_close(db);
    fake_stop(&server);
}

TEST_MAIN()
