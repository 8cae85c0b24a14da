#include "restore_int.h"

#include "fake_server.inc"
#include "fields/kvrpc.h"

/* The backoff is longer than a request's timeout, so the library gives up at once. */
static void refuse_three_batches(struct fake *s)
{
    struct net_frame f;
    struct buf written = { 0 };
    if (!fake_hello(s))
        return;
    CHECK_EQ(net_status_append(&written, ERR_OK, "", 0), ERR_OK);
    pb_append_item(&written, PB_BATCH_RESPONSE_RESULTS, BYTES(""));
    for (int n = 0; fake_request(s, &f); n++)
        if (n < 3)
            fake_answer_status(s, &f, ERR_SERVER_IS_BUSY, "compacting", 2 * WRITE_MS);
        else
            fake_answer(s, &f, buf_bytes(&written));
    buf_free(&written);
}

TEST(restore_waits_for_a_busy_cluster_and_says_so_once)
{
    static struct restore r;
    struct fake s = { .scripts = { refuse_three_batches } };
    sig_atomic_t interrupted = 0;
    char said[1000] = "";
    fake_start(&s);
    struct cli cli = { .db = fake_connect(&s, 10000), .err = fmemopen(said, sizeof said, "w") };
    r = (struct restore){ .cli = &cli, .interrupted = &interrupted, .filling = r.batches };
    *r.filling = (struct batch){ .restore = &r, .rows = 1 };
    restore_finish_rows(&r);
    fclose(cli.err);
    flotilla_close(cli.db);
    fake_stop(&s);
    CHECK(r.code == CLI_OK && r.rows == 1);
    CHECK_STR(said, "flotilla: waiting for the cluster, which is busy: compacting\n");
}

TEST_MAIN()
