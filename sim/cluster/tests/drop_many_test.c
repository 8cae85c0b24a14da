/* A cluster that has created and dropped tens of thousands of namespaces. */
#include "sim_cluster/cluster.h"

#include "backup/row.h"
#include "proto/backuppb.h"
#include "proto/pdpb.h"
#include "storage/namespaces.h"

#include "testing/txn_fixture.inc"

/* Creates and drops namespaces, so that `end` is the next id. */
static void use_ids(uint32_t end)
{
    enum { BATCH = 1000 };
    static struct command commands[BATCH];
    struct node *n = sim_cluster_node(cluster, wait_for_leader(cluster));
    for (uint32_t id = storage_namespace_next(node_storage(n)); id < end;) {
        struct buf encoded[BATCH] = { 0 };
        struct bytes bodies[BATCH];
        struct namespace_write w = { .write = { .commands = commands,
                                                .bodies = bodies,
                                                .deadline = UINT64_MAX,
                                                .done = namespace_written } };
        for (uint32_t i = 0; i < BATCH && id < end; w.write.count = ++i) {
            bool creates = i % 2 == 0;
            if (creates) {
                PB_ENCODE(&encoded[i], PB(Namespace, .id = id, .name = PB_TEXT("brief"),
                                          .mode = PB_TEXT("strong")));
            } else {
                struct command drop = { .kind = COMMAND_DROP,
                                        .namespace_id = id++,
                                        .deleted = true };
                must(command_encode(&drop, &encoded[i]));
            }
            bodies[i] = buf_bytes(&encoded[i]);
            must(command_decode(creates ? COMMAND_NAMESPACE : COMMAND_DROP, bodies[i], &commands[i],
                                NULL));
        }
        for (region_propose(node_regions(n), &w.write); !w.done;)
            sim_cluster_run(cluster, MS);
        CHECK_OK(w.write.rc, w.write.error);
        for (uint32_t i = 0; i < BATCH; i++)
            buf_free(&encoded[i]);
    }
    CHECK_EQ(storage_namespace_next(node_storage(n)), end);
}

static err_t create(const char *name)
{
    return code_of(begin(NET_CREATE_NAMESPACE,
                         PB(CreateNamespaceRequest, .name = PB_TEXT(name), .forward = true)));
}

TEST(namespaces_are_created_beyond_the_early_limit_up_to_the_last_one)
{
    start();
    use_ids(NAMESPACES_EARLY_MAX);
    CHECK_EQ(create("early"), ERR_OK);
    CHECK_EQ(create("late"), ERR_OK);
    use_ids(NAMESPACES_EVER_MAX + 1); /* one id was skipped */
    CHECK_EQ(create("last"), ERR_OK);
    sim_cluster_run(cluster, 5 * SECOND);

    unsigned restarted = (wait_for_leader(cluster) + 1) % STORES;
    must(storage_flush(node_storage(sim_cluster_node(cluster, restarted)), NULL));
    sim_cluster_crash(cluster, restarted, SIM_CRASH_KILL, SECOND);
    sim_cluster_run(cluster, 10 * SECOND);
    CHECK(storage_namespace_exists(node_storage(sim_cluster_node(cluster, restarted)),
                                   NAMESPACES_EVER_MAX + 1));
    CHECK_EQ(create("more"), ERR_RESOURCE_EXHAUSTED);
    CHECK_EQ(code_of(begin(NET_BACKUP_BEGIN, PB(BackupBeginRequest))), ERR_OK);
    end_with("");
}

/* Returns a bit for each namespace that has a row in a backup. */
static uint32_t namespaces_in_backup(void)
{
    uint32_t found = 0;
    struct backup_row row;
    const PbBackupBeginResponse *b =
        PB_DECODE(BackupBeginResponse, wait_for(begin(NET_BACKUP_BEGIN, PB(BackupBeginRequest))),
                  &arena, NULL);
    CHECK_EQ(b->status->code, ERR_OK);
    for (size_t i = 0; i < b->n_parts; i++) {
        PbBackupReadRequest *q = PB(BackupReadRequest, .id = b->id, .store = b->parts[i]->store);
        while (q->region < b->parts[i]->regions) {
            const PbBackupReadResponse *m =
                PB_DECODE(BackupReadResponse, wait_for(begin(NET_BACKUP_READ, q)), &arena, NULL);
            CHECK_EQ(m->status->code, ERR_OK);
            for (struct bytes in = from_pb(m->rows); backup_row_take(&in, &row);)
                found |= 1u << row.ns;
            q->after = m->next;
            q->region += m->next.len == 0;
        }
    }
    return found;
}

TEST(backup_leaves_out_exactly_the_rows_of_dropped_namespaces)
{
    enum { FIRST = NS + 1, END = 16, DROPPED = 0x5638 /* a bit for each id */ };
    struct buf body = { 0 };
    start();
    for (uint32_t id = FIRST; id < END; id++)
        CHECK_EQ(create((char[]){ (char)('a' + id), 0 }), ERR_OK);
    sim_cluster_run(cluster, 3 * SECOND);
    for (uint32_t id = FIRST; id < END; id++)
        CHECK_EQ(
            code_of(begin(NET_RAW_PUT, PB(RawPutRequest, .namespace_id = id, .key = PB_TEXT("k")))),
            ERR_OK);
    for (uint32_t id = END - 1; id >= FIRST; id--) {
        buf_clear(&body);
        must(command_encode(&(struct command){ .kind = COMMAND_DROP, .namespace_id = id }, &body));
        if (DROPPED >> id & 1)
            write_to_region_1(cluster, COMMAND_DROP, buf_bytes(&body));
    }
    buf_free(&body);
    sim_cluster_run(cluster, 100 * MS); /* all stores know, but the rows are still there */
    CHECK_EQ(namespaces_in_backup(), (1u << END) - (1u << FIRST) - DROPPED);
    end_with("");
}

TEST_MAIN()
