/* The cluster of txn_fixture.inc with an app, and callers of its procedures. */
#include "sim_cluster/caller.h"

#include "base/container.h"
#include "base/msgpack.h"
#include "command.h"
#include "storage/store.h"

#include "txn_fixture.inc"

static const char *const app[][2] = {
    { "procedures/count.lua", "return function(tx, key) return tostring(tx:add(key, 1)) end" },
    { "procedures/drop.lua", "return function(tx, key) tx:delete(key) return 'dropped' end" },
    { "procedures/large.lua", "return function(tx, key) tx:add(key, 1) return (tx:get('k')) end" },
    { "procedures/peek.lua",
      "return function(tx, key)\n"
      "  for i = 10, 29 do tx:scan { from = key .. i, to = 'l', limit = 1 } end\n"
      "  return 'seen'\n"
      "end" },
    { "procedures/user.lua",
      "return function(tx, key) tx:get(key) return tx.user or 'nobody' end" },
    { "procedures/pop.lua", "return function(tx, from)\n"
                            "  local row = tx:scan { from = from, to = 'y', limit = 1 }[1]\n"
                            "  if not row then return tx:wait() end\n"
                            "  tx:delete(row.key)\n"
                            "  return row.value\n"
                            "end" },
    { "procedures/both.lua",
      "return function(tx, key) tx:add(key, 1) return tostring(tx:add('z', 1)) end" },
    { "procedures/lasts.lua", "return function(tx, key)\n"
                              "  tx:add(key, 1)\n"
                              "  return tx:expiry('z') > tx.now + 10000 and 'long' or 'short'\n"
                              "end" },
    { "procedures/ends.lua", "return function(tx, key) return tostring(tx:expiry(key)) end" },
    { "procedures/record.lua", "return function(tx, key)\n"
                               "  local id = tx.now .. ' ' .. tx:unique()\n"
                               "  tx:put('c', id)\n"
                               "  tx:get(key)\n"
                               "  return id\n"
                               "end" },
    { "procedures/own.lua", "return function(tx, key)\n"
                            "  local _, sum = tx:get(key), tx:add('z', 1)\n"
                            "  tx:get('d')\n"
                            "  assert(tx:get('z') == tostring(sum))\n"
                            "  return sum == 1 and 'anew' or nil, 'alive'\n"
                            "end" },
    { "procedures/cancels.lua",
      "return function(tx, key)\n"
      "  tx:get(key)\n"
      "  local z = ('z'):rep(4000) for i = 1, 520 do tx:cancel(z .. i) end\n"
      "end" },
    { "procedures/soon.lua",
      "return function(tx, name) tx:schedule('c', 1, name) return 'set' end" },
    { "procedures/heavy.lua", "return function(tx) for i = 1, 21 do tx:delete('z' .. i) end end" },
    { "procedures/reads.lua", "return function(tx)\n"
                              "  local count = tonumber(tx:get('d'))\n"
                              "  if count == 0 then return tx:put('d', 'again') end\n"
                              "  for i = 2, count do tx:get('d' .. i) end\n"
                              "  return nil, 'no'\n"
                              "end" },
    { "procedures/later.lua",
      "return function(tx, key) tx:schedule(key, '2s', 'ring', key) return 'set' end" },
    { "procedures/brief.lua", "return function(tx, key)\n"
                              "  if tx:get(key) then return 'present' end\n"
                              "  tx:put(key, 'x', { ttl_ms = 500 })\n"
                              "  return 'absent'\n"
                              "end" },
    { "procedures/look.lua",
      "return { read_only = true, run = function(tx, key) return (tx:get(key)) end }" },
    { "procedures/pair.lua", "return { read_only = true, run = function(tx, key)\n"
                             "  return tx:get(key) .. (tx:get('z') or '-') .. (tx:get('d') or '')\n"
                             "end }" },
    { "procedures/ring.lua", "return function(tx, key) tx:add(key, 1) end" },
};
enum { FILES = sizeof app / sizeof *app };

static inline void push_to(const char *namespace, const char *const (*texts)[2], unsigned count)
{
    struct value *arguments = value_new(VALUE_MAP);
    value_set_text(arguments, "namespace", namespace);
    struct value *files = value_set(arguments, "files"), *file;
    value_put_list(files);
    for (unsigned i = 0; i < count; i++) {
        value_put_map(file = value_add(files));
        value_set_text(file, "name", texts[i][0]);
        value_set_text(file, "text", texts[i][1]);
    }
    struct sim_command *command = sim_command_start(cluster, 0, "app.push", arguments);
    while (!sim_command_has_ended(command))
        sim_cluster_run(cluster, 10 * MS);
    CHECK_STR(command->rc == ERR_OK ? "" : command->error, "");
    sim_command_free(command);
    sim_cluster_run(cluster, 500 * MS);
}

static inline void push(const char *const (*texts)[2], unsigned count)
{
    push_to("tested", texts, count);
}

static inline void start_with_app(void)
{
    start();
    push(app, FILES);
}

static inline unsigned leader_at(char key, struct region_info *info)
{
    return leader_of(cluster, bytes_from((uint8_t[]){ 0, 0, 0, NS, key }, 5), info);
}

/* The key is the home, and the only argument. `client` 0: the call has no number. */
static inline PbCallRequest *request(const char *procedure, const char *key, uint64_t client)
{
    struct buf arguments = { 0 };
    struct msgpack_writer w = { .out = &arguments };
    msgpack_put_list(&w, 1);
    msgpack_put_str(&w, BYTES(key));
    uint64_t seq = client != 0 ? region_hlc(node_regions(sim_cluster_node(cluster, 0))) : 0;
    PbContext *context = PB_NEW(&arena, Context, .client_id = client, .seq = seq);
    PbCallRequest *q =
        PB_NEW(&arena, CallRequest, .context = context, .namespace_id = NS, .key = PB_TEXT(key),
               .procedure = PB_TEXT(procedure), .arguments = pb_copy(&arena, buf_bytes(&arguments)),
               .wait_ms = 15000);
    buf_free(&arguments);
    return q;
}

/* Like begin(), but at any node, and no time passes. */
static inline struct bytes *send_to(unsigned node, const PbCallRequest *q)
{
    struct bytes *response = must_have(arena_zalloc(&arena, 1, sizeof *response));
    struct buf body = { 0 };
    pb_encode(&body, &q->base);
    node_ask_assertions(sim_cluster_node(cluster, node), NET_CALL, &body, answered, response);
    return response;
}

/* Returns the one text in a result, or the name of the error. */
static inline const char *text_of(err_t rc, struct bytes result)
{
    struct msgpack_token list, text;
    if (rc != ERR_OK)
        return err_name(rc);
    CHECK(msgpack_next(&result, &list) && msgpack_next(&result, &text) && text.kind == MSGPACK_STR);
    return memcpy(must_have(arena_zalloc(&arena, 1, text.bytes.len + 1)), text.bytes.data,
                  text.bytes.len);
}

static inline const char *result_of(const struct bytes *response)
{
    const PbCallResponse *m = PB_DECODE(CallResponse, wait_for(response), &arena, NULL);
    return text_of((err_t)m->status->code, from_pb(m->result));
}

#define CHECK_RESULT(response, expected)                                                           \
    do {                                                                                           \
        const char *result = result_of(response);                                                  \
        CHECK_STR(result, expected);                                                               \
    } while (0)

static inline void caller_done(struct sim_caller *caller)
{
    caller->done = NULL;
}

static inline void start_caller(struct sim_caller *caller, const char *procedure, const char *key,
                                unsigned node)
{
    *caller = (struct sim_caller){ .call = { .ns = NS,
                                             .procedure = BYTES(procedure),
                                             .arguments = from_pb(request("", key, 0)->arguments) },
                                   .timeout_ns = 60 * SECOND,
                                   .node = node,
                                   .done = caller_done };
    sim_caller_start(cluster, 0, caller);
}

static inline void end_caller(struct sim_caller *caller, const char *expected)
{
    while (caller->done != NULL)
        sim_cluster_run(cluster, 10 * MS);
    const char *result = text_of(caller->call.rc, buf_bytes(&caller->call.result));
    CHECK_STR(result, expected);
    sim_call_free(&caller->call);
}

static inline void put_zeros(const char *key, size_t bytes)
{
    uint8_t *zeros = must_calloc(1, bytes);
    commit(TXN(WRITE(PUT, key, .value = to_pb(bytes_from(zeros, bytes)))), ERR_OK);
    free(zeros);
}
