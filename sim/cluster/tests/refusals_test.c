/* Refusals that no seed reaches. Each leaves the data as it was, and ends with its cause. */
#include "testing/calls_fixture.inc"

enum { MIB = 1 << 20 };

/* Leaves so many bytes free on the disk of each store. */
static void leave_free(uint64_t bytes)
{
    for (unsigned node = 0; node < STORES; node++) {
        uint64_t total, available;
        CHECK_EQ(env_disk_free(sim_world_env(sim_cluster_world(cluster, node)), "/", &available,
                               &total, NULL),
                 ERR_OK);
        sim_disk_set_capacity(sim_cluster_disk(cluster, node), total - available + bytes);
    }
    sim_cluster_run(cluster, 5 * SECOND);
}

static void call(const char *procedure, const char *argument, const char *expected)
{
    struct sim_caller caller;
    start_caller(&caller, procedure, argument, /* node */ 0);
    end_caller(&caller, expected);
}

TEST(call_without_room_for_its_locks_removes_nothing_but_a_smaller_one_passes)
{
    static const char *const files[][2] = {
        { "procedures/clear.lua", "return function(tx, count)\n"
                                  "  for i = 1, tonumber(count) do\n"
                                  "    tx:get('z' .. i) tx:delete('z' .. i)\n"
                                  "  end\n"
                                  "  tx:delete('a')\n"
                                  "  return 'done'\n"
                                  "end" },
        { "procedures/left.lua",
          "return { read_only = true, run = function(tx)\n"
          "  local count = tx:get('a') and 1 or 0\n"
          "  for i = 1, 12 do count = count + (tx:expiry('z' .. i) and 1 or 0) end\n"
          "  return tostring(count)\n"
          "end }" },
    };
    uint8_t *zeros = must_calloc(1, MIB / 2);
    start_with_segments(4 * MIB);
    push(files, 2);
    commit(TXN(PUT("a", "1")), ERR_OK);
    for (unsigned i = 1; i <= 12; i++) {
        char key[8];
        snprintf(key, sizeof key, "z%u", i);
        commit(TXN(WRITE(PUT, key, .value = to_pb(bytes_from(zeros, MIB / 2)), TTL(3600000))),
               ERR_OK);
    }
    free(zeros);
    leave_free(20 * MIB); /* a lock takes four times its value */
    call("clear", "12", "DISK_FULL");
    call("left", "", "13");
    call("clear", "2", "done");
    call("left", "", "10");
    sim_cluster_free(cluster);
    arena_free(&arena);
}

TEST(disk_without_a_free_byte_refuses_even_deletes_and_serves_reads)
{
    start();
    commit(TXN(PUT("a", "1"), PUT("b", "2")), ERR_OK);
    leave_free(0);
    char key[4000] = { 0 };
    memset(key, 'c', sizeof key - 1);
    err_t rc = ERR_OK;
    for (unsigned i = 0; i < 100 && rc == ERR_OK; i++) /* a few bytes always pass */
        rc = code_of(begin(NET_TXN, TXN(WRITE(DELETE, key))));
    CHECK_STR(err_name(rc), "DISK_FULL");
    commit(TXN(WRITE(DELETE, "a"), WRITE(DELETE, key)), ERR_DISK_FULL);
    const char *found = content();
    CHECK_STR(found, "a=1 b=2 ");
    leave_free(1000 * MIB);
    commit(TXN(WRITE(DELETE, "b")), ERR_OK);
    end_with("a=1 ");
}

TEST_MAIN()
