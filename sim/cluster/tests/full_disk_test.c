/* A full disk accepts the writes that shrink the data, and no others. */
#include "testing/calls_fixture.inc"

#define LONG "a value that is much longer than any counter which replaces it"

static void set_full(unsigned node, bool is_full)
{
    sim_disk_set_nearly_full(sim_cluster_disk(cluster, node), is_full);
    sim_cluster_run(cluster, 2500 * MS);
    CHECK_EQ(region_stats(node_regions(sim_cluster_node(cluster, node)))->disk_full, is_full);
}

static void fill_all(void)
{
    for (unsigned node = 0; node < STORES; node++)
        set_full(node, true);
}

static void call(const char *procedure, const char *argument, const char *expected)
{
    struct sim_caller caller;
    start_caller(&caller, procedure, argument, /* node */ 0);
    while (caller.done != NULL)
        sim_cluster_run(cluster, 10 * MS);
    const char *result = text_of(caller.call.rc, buf_bytes(&caller.call.result));
    if (strcmp(result, expected) != 0)
        fail_msg("%s %s: %s, not %s", procedure, argument, result, expected);
    sim_call_free(&caller.call);
}

static void start_in_mode(const char *mode)
{
    unsigned first, second;
    arena_init(&arena, PB_ARENA_BYTES_MAX, NULL, 0);
    cluster = start_with_gateway(/* seed */ 1, STORES, mode);
    part_leaders(&first, &second);
}

TEST(transaction_may_only_remove)
{
    start();
    commit(TXN(PUT("a", LONG), PUT("b", "1"), PUT("y", LONG), PUT("z", LONG)), ERR_OK);
    fill_all();
    commit(TXN(WRITE(DELETE, "absent"), PUT("c", "1")), ERR_DISK_FULL);
    commit(TXN(WRITE(DELETE, "a"), PUT("x", LONG)), ERR_DISK_FULL);
    commit(once(TXN(WRITE(DELETE, "a"), WRITE(DELETE, "z"))), ERR_OK);
    commit(TXN(WRITE(EXPIRE, "y", TTL(100))), ERR_OK);
    sim_cluster_run(cluster, 2 * SECOND);
    end_with("b=1 ");
}

TEST(value_that_shrinks_slowly_cannot_fill_a_history)
{
    static const char *const files[][2] = {
        { "procedures/cut.lua",
          "return function(tx, n) tx:put('a', tx:get('a'):sub(1, tonumber(n))) return 'done' end" },
    };
    start_in_mode("txn:30+30");
    push(files, 1);
    commit(TXN(PUT("a", LONG)), ERR_OK);
    fill_all();
    call("cut", "55", "DISK_FULL");
    call("cut", "7", "done");
    end_with("a=a value ");
}

static const char *const queue[][2] = {
    { "tables.lua",
      "return require('flotilla.tables').define { rows = { key = { 'id' },\n"
      "  fields = { id = 'integer', n = 'integer' }, indexes = { by_n = { 'n' } } } }" },
    { "procedures/take.lua",
      "return function(tx, key) tx:add('c', 1) tx:delete(key) return tostring(tx:add('z', 1)) end" },
    { "procedures/act.lua",
      "local jobs, rows, act = require 'flotilla.jobs', require('tables').rows, {}\n"
      "function act.fill(tx)\n"
      "  for i = 1, 40 do rows:insert(tx, { id = i, n = i }) tx:put('k' .. i, '') end\n"
      "  tx:put('c', '0')\n"
      "  tx:schedule('d', '1h', 'act', 'count')\n"
      "end\n"
      "function act.count(tx) tx:add('c', 1) end\n"
      "function act.pop(tx) tx:delete(tx:scan { prefix = 'k', limit = 1 }[1].key) act.count(tx) end\n"
      "function act.cancel(tx) tx:cancel('d') tx:cancel('e') act.count(tx) end\n"
      "function act.every(tx) jobs.every(tx, 'e', '20s', 'act', 'pop') end\n"
      "function act.catch(tx) pcall(jobs.every, tx, 'f', '1h', 'act', act) tx:put('g', '') end\n"
      "function act.job(tx) jobs.start(tx, 'own', { prefix = 'k', each = 'take' }) end\n"
      "function act.delete(tx) rows:delete(tx, 1) end\n"
      "function act.clear(tx) rows:truncate(tx) jobs.delete_range(tx, 'k', { prefix = 'k' }) end\n"
      "function act.smuggle(tx) act.clear(tx) tx:put('g', '') end\n"
      "function act.left(tx)\n"
      "  return ('%s %d %d %s'):format(tx:get('c'), #tx:scan { prefix = 'k' },\n"
      "    #rows:range(tx, { all = true }),\n"
      "    jobs.get(tx, 'k').state)\n"
      "end\n"
      "return function(tx, name) return act[name](tx) or 'done' end" },
};

static void end(void)
{
    sim_cluster_free(cluster);
    arena_free(&arena);
}

TEST(call_over_regions_shrinks_whichever_disk_is_full)
{
    struct region_info info;
    start();
    commit(TXN(PUT("c", "0"), PUT("x", LONG), PUT("y", LONG), PUT("z", "0")), ERR_OK);
    fill_all();
    push(queue + 1, 1);
    for (unsigned node = 0; node < STORES; node++)
        set_full(node, node == leader_at('z', &info));
    call("take", "x", "1");
    call("take", "x", "DISK_FULL");
    fill_all();
    call("take", "y", "2");
    call("take", "y", "DISK_FULL");
    end_with("c=2 z=2 ");
}

TEST(queues_tables_and_timers_can_be_emptied)
{
    start();
    push(queue, 3);
    call("act", "fill", "done");
    fill_all();
    call("act", "count", "DISK_FULL");
    call("act", "catch", "DISK_FULL");
    call("act", "job", "DISK_FULL");
    call("act", "smuggle", "DISK_FULL");
    call("act", "pop", "done");
    call("act", "every", "done");
    sim_cluster_run(cluster, 25 * SECOND); /* the periodic timer pops once */
    call("act", "cancel", "done");
    call("act", "delete", "done");
    call("act", "clear", "done");
    sim_cluster_run(cluster, 10 * SECOND);
    call("act", "left", "3 0 0 done");
    end();
}

TEST(redis_keys_can_be_emptied)
{
    static const char *const files[][2] = {
        { "procedures/run.lua", /* a command with # runs for each of 400 numbers */
          "return function(_, commands)\n"
          "  for command in commands:gmatch '[^;]+' do\n"
          "    for i = 1, command:find '#' and 400 or 1 do\n"
          "      local words = {}\n"
          "      for word in command:gsub('#', i):gmatch '%S+' do words[#words + 1] = word end\n"
          "      redis.call(unpack(words))\n"
          "    end\n"
          "  end\n"
          "  return 'done'\n"
          "end" },
        { "procedures/rows.lua",
          "return function(tx)\n"
          "  for _, row in ipairs(tx:scan { from = 'a' }) do\n"
          "    if not tx:expiry(row.key) then return row.key end\n" /* a cursor expires */ "  end\n"
          "  return 'none'\n"
          "end" },
    };
    static const char *const filling[] = {
        "rpush list #",
        "hset hash # v",
        "sadd set #",
        "zadd zset # m#",
        "xadd log # f v",
        "xgroup create log g 0; hset packed a 1 b 2; set text v; set count 1; hexpire hash 10 fields 1 7",
    };
    static const char *const growing[] = {
        "set text w",
        "rpush list 1",
        "rename list lost",
        "xgroup create log h 0",
        "xgroup createconsumer log g c",
        "lpop absent; set new v",
        "set new v; expire new 1",
        "set new v; del new",
        "lpop list; rpush list 1 2",
    };
    static const char *const shrinking[] = {
        "lpop list",
        "blmpop 1 1 list right",
        "ltrim list 0 99",
        "lrem list 1 50",
        "lpop list; incr count",
        "hscan hash 0",
        "hdel hash 1",
        "hdel packed a",
        "spop set",
        "zpopmin zset; lpop list",
        "zremrangebyrank zset 0 300",
        "xreadgroup group g c count 1 streams log >",
        "xack log g 1",
        "xdel log 1",
        "xtrim log maxlen 1",
        "xgroup destroy log g",
        "expire set 1",
        "expire text 1",
        "del hash",
        "flushdb",
    };
    start_in_mode("redis:30");
    push(files, 2);
    for (size_t i = 0; i < sizeof filling / sizeof *filling; i++)
        call("run", filling[i], "done");
    fill_all();
    for (size_t i = 0; i < sizeof growing / sizeof *growing; i++)
        call("run", growing[i], "DISK_FULL");
    sim_cluster_run(cluster, 5 * SECOND);
    for (size_t i = 0; i < sizeof shrinking / sizeof *shrinking; i++)
        call("run", shrinking[i], "done");
    sim_cluster_run(cluster, 10 * SECOND);
    call("rows", "", "none");
    end();
}

TEST_MAIN()
