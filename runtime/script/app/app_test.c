/* Runs procedures on a draft without a source. Most tests are Lua that asserts. */
#include <dirent.h>
#include <time.h>

#include "base/account.h"
#include "base/hlc.h"
#include "base/must.h"
#include "base/test.h"
#include "env/env_ops.h"
#include "script/app.h"

#define RAW(text) bytes_from(text, sizeof(text) - 1)
#define NOW_MS    1800000000000ULL

static const struct script_app_limits LIMITS = { .instructions = 1000000,
                                                 .memory_bytes = 32 << 20 };

#if defined(EMULATOR)
enum { HOSTILE_MS_MAX = 25000 };
#elif defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
enum { HOSTILE_MS_MAX = 2500 };
#else
enum { HOSTILE_MS_MAX = 250 };
#endif

struct fixture {
    struct env env;
    struct script_app *app;
    struct txn_draft *draft;
    struct buf result, log;
    struct script_app_call call;
    uint64_t calls;
    uint32_t writes;
    bool is_redis;
    const struct script_app_room *room;
};

/* `texts`: names and contents, up to a NULL. */
static err_t files_of(const char *const *texts, struct script_app_files **ret, struct err *e)
{
    struct value *list = value_new(VALUE_LIST);
    for (; *texts != NULL; texts += 2) {
        struct value *file = value_add(list);
        value_put_map(file);
        value_set_text(file, "name", texts[0]);
        value_set_text(file, "text", texts[1]);
    }
    err_t rc = script_app_files_new(list, ret, e);
    value_free(list);
    return rc;
}
#define FILES(...) ((const char *const[]){ __VA_ARGS__, NULL })

static void finish(struct fixture *f)
{
    script_app_close(f->app);
    txn_draft_free(f->draft);
    buf_free(&f->result);
    buf_free(&f->log);
}

/* Replaces the app. The rows stay. */
static err_t try_load(struct fixture *f, const struct script_app_limits *limits,
                      const char *const *texts, struct err *e)
{
    struct script_app_files *files;
    script_app_close(f->app);
    f->app = NULL;
    if (f->draft == NULL)
        f->draft = txn_draft_new((struct txn_source){ 0 });
    CHECK_OK(files_of(texts, &files, e), *e);
    err_t rc = script_app_open(files, limits, &f->app, e);
    script_app_files_release(files);
    return rc;
}

static void load(struct fixture *f, const char *const *texts)
{
    struct err e;
    CHECK_OK(try_load(f, &LIMITS, texts, &e), e);
}

static err_t call(struct fixture *f, const char *procedure, struct bytes arguments)
{
    txn_draft_begin(f->draft,
                    &(struct txn_draft_call){ .now = hlc_pack(NOW_MS, 0) + ++f->calls,
                                              .store = 1,
                                              .max = { 10000, 10000, 16 << 20, 4 << 20 } });
    f->call = (struct script_app_call){ .procedure = BYTES(procedure),
                                        .arguments = arguments,
                                        .user = BYTES("ann"),
                                        .draft = f->draft,
                                        .seed = 7,
                                        .result = &f->result,
                                        .log = &f->log,
                                        .is_redis = f->is_redis,
                                        .room = f->room };
    err_t rc = script_app_call(f->app, &f->call);
    if (rc != ERR_OK)
        txn_draft_undo(f->draft);
    txn_draft_ops(f->draft, &f->writes);
    txn_draft_keep(f->draft);
    return rc;
}

static const char *text_of(struct buf *b)
{
    must_append(b, bytes_from("", 1));
    b->len--;
    return (const char *)b->data;
}

/* Runs `body` as the procedure p; it begins on line 2. */
static err_t run_with(struct fixture *f, const char *body, struct bytes arguments)
{
    struct buf text = { 0 };
    must_printf(&text, "return function(tx, ...)\n%s\nend", body);
    load(f, FILES("procedures/p.lua", text_of(&text)));
    buf_free(&text);
    return call(f, "p", arguments);
}

static void expect(struct fixture *f, const char *body, err_t want, const char *message)
{
    err_t rc = run_with(f, body, BYTES(""));
    if (rc != want || strstr(text_of(&f->result), message) == NULL)
        fail_msg("%s\ngives %s \"%s\", not %s \"%s\"", body, err_name(rc), text_of(&f->result),
                 err_name(want), message);
}

static void ok(struct fixture *f, const char *body)
{
    expect(f, body, ERR_OK, "");
}

static void fails(struct fixture *f, const char *body, const char *message)
{
    expect(f, body, ERR_CALL_FAILED, message);
    CHECK_CONTAINS(text_of(&f->result), "procedures/p.lua:");
}

TEST(results_follow_the_conventions_of_transactions)
{
    struct fixture f = { 0 };
    ok(&f, "tx:put('a', '1')");
    CHECK_BYTES(buf_bytes(&f.result), RAW("\x91\xc3"));
    ok(&f, "tx:put('a', '2') return nil");
    CHECK_BYTES(buf_bytes(&f.result), RAW("\x91\xc0"));
    CHECK_EQ(f.writes, 1);
    expect(&f, "tx:put('a', '3') return nil, 'no', 5", ERR_CALL_REFUSED, "\x91\xa2no");
    expect(&f, "return false, { why = 1 }", ERR_CALL_REFUSED, "\x91\x81\xa3why\1");
    ok(&f, "return tx:get('a'), nil, -1.5, '\\255', {}");
    CHECK_BYTES(buf_bytes(&f.result),
                RAW("\x95\xa1\x32\xc0\xcb\xbf\xf8\0\0\0\0\0\0\xc4\1\xff\x90"));
    expect(&f, "tx:get('a') return tx:wait()", ERR_CALL_WAITS, "waits");
    fails(&f, "tx:wait()", "return tx:wait()");
    fails(&f, "return tx:wait(100)", "takes no arguments");
    fails(&f, "tx:put('a', {})", "not table; json.encode()");
    fails(&f, "error('bad')", "p.lua:2: bad");
    fails(&f, "\nerror('bad', 0)", "p.lua:3: bad");
    fails(&f, "error({ message = 'bad' })", "p.lua:2: bad");
    fails(&f, "error({ code = 'MINE' })", "p.lua:2: the error is a table without a `message`");
    fails(&f, "\nreturn tx:get(5)", "p.lua:1: in a return statement: key must be a string");
    CHECK_EQ(call(&f, "q", BYTES("")), ERR_NOT_FOUND);
    CHECK(!f.call.is_known);
    CHECK_CONTAINS(text_of(&f.result), "no procedure \"q\"");
    finish(&f);
}

TEST(keys_are_read_and_written)
{
    struct fixture f = { 0 };
    ok(&f,
       "assert(tx:get('a') == nil and select(2, tx:cas_get('a')) == 0)"
       "tx:put('a', '') tx:put('b', 2^53) tx:put('c', 0.1) tx:put('d', i64(-7)) tx:put('e', 'x')"
       "assert(tx:get('a') == '' and select(2, tx:cas_get('a')) == 0)"
       "assert(tx:get('b') == '9007199254740992' and tx:get('c') == '0.1')"
       "assert(tx:add('d', 2) == -5 and tx:add('b', 1) == i64('9007199254740993'))"
       "tx:delete('c') assert(tx:get('c') == nil)"
       "assert(tx.now == 1800000000000 and tx.user == 'ann' and tx:unique() < tx:unique())");
    ok(&f, "local _, v = tx:cas_get('a') assert(v > u64(0))"
           "tx:put('a', 'new') tx:check('a', { version = v }) tx:check('a', { value = '' })"
           "tx:check('a', { exists = true }) tx:check('c', { exists = false })");
    expect(&f, "pcall(tx.check, tx, 'a', { version = 1 })", ERR_CONFLICT, "p.lua:2: a check");
    expect(&f, "tx:check('c', { value = '' })", ERR_CONFLICT, "value");
    expect(&f, "tx:check('c', { exists = true })", ERR_CONFLICT, "absent");
    expect(&f, "tx:add('e', 1)", ERR_NOT_A_NUMBER, "p.lua:2: the key's value");
    expect(&f, "tx:add('b', i64('9223372036854775807'))", ERR_OVERFLOW, "p.lua:2:");
    ok(&f, "local _, e = pcall(tx.add, tx, 'e', 1)"
           "assert(e.code == 'NOT_A_NUMBER' and tostring(e):find('^NOT_A_NUMBER: procedures/p'))");
    fails(&f, "tx:check('a', {})", "exactly one");
    fails(&f, "tx:get(1)", "p.lua:2: key must be a string, not number");
    fails(&f, "\nreturn tx:get('')", "the key is empty");
    fails(&f, "tx.get('a')", "with a colon");
    fails(&f, "tx:put('a', {})", "value must be");
    fails(&f, "tx:put('a', 0/0)", "finite");
    fails(&f, "tx:add('a', 0.5)", "delta must be");
    finish(&f);
}

TEST(scans_take_the_options_of_the_client)
{
    struct fixture f = { 0 };
    ok(&f, "for k in ('a b1 b2 b3 c'):gmatch('%S+') do tx:put(k, k:upper()) end");
    ok(&f, "local function keys(o) local s = ''"
           "  for _, r in ipairs(tx:scan(o)) do s = s .. r.key end return s end\n"
           "assert(keys() == 'ab1b2b3c' and keys{ prefix = 'b' } == 'b1b2b3')\n"
           "assert(keys{ prefix = 'b', from = 'b2', to = 'z' } == 'b2b3')\n"
           "assert(keys{ prefix = 'b', from = 'x' } == '' and keys{ to = '' } == '')\n"
           "assert(keys{ limit = 2, reverse = true } == 'cb3' and keys{ limit = 1/0 } == keys())\n"
           "local rows, _, v = tx:scan{ to = 'b2' }, tx:cas_get('a')\n"
           "tx:put('a', 'x') rows[1].key = 'renamed'\n"
           "assert(rows[1].value == 'A' and rows[1].version == v and rows[1].other == nil)\n"
           "assert(json.decode(json.encode(rows))[2].version == v and tx:scan()[1].version == 0)");
    ok(&f,
       "local copy = {} for k, v in pairs(tx:scan()[2]) do copy[k] = v end\n"
       "assert(copy.version == tx:scan()[2].version and next(tx:scan()[2], 'value') == 'version')");
    ok(&f, "for i = 1, 3 do tx:put('z' .. i, '12345678') end\n"
           "local rows, is_cut = tx:scan{ prefix = 'z', bytes = 11, reverse = true }\n"
           "assert(#rows == 2 and rows[2].key == 'z2' and is_cut)\n"
           "rows, is_cut = tx:scan{ prefix = 'z', bytes = 31 }\n"
           "assert(#rows == 3 and is_cut == false and #tx:scan{ prefix = 'z', bytes = 1 } == 1)");
    fails(&f, "tx:scan{ prefx = 'a' }", "the options are prefix, from");
    fails(&f, "tx:scan{ limit = -1 }", "limit must be");
    fails(&f, "tx:scan{ from = 'b', to = 'a' }", "swap");
    fails(&f, "tx:scan('a')", "table of options");
    finish(&f);
}

TEST(keys_expire_or_belong_to_leases)
{
    struct fixture f = { 0 };
    ok(&f,
       "tx:put('l', '', { ttl_ms = 50 }) assert(tx:expiry('l') == tx.now + 50)\n"
       "tx:touch('l', 70) tx:put('l', 'x', { keep = true }) assert(tx:expiry('l') == tx.now + 70)\n"
       "tx:put('a', '', { expires_ms = tx.now + 9 }) assert(tx:expiry('a') == tx.now + 9)\n"
       "tx:put('a', '') assert(tx:expiry('a') == nil and tx:expiry('none') == nil)\n"
       "tx:put('a', '', { expires_ms = 0 }) assert(tx:get('a') == nil)");
    ok(&f, "local lease = { key = 'l', token = select(2, tx:cas_get('l')) }"
           "tx:check_lease(lease) tx:put('b', '', { lease = lease })");
    expect(&f, "tx:check_lease{ key = 'l', token = 1 }", ERR_CONFLICT, "lease");
    expect(&f, "tx:put('b', '', { lease = { key = 'l', token = 1 } })", ERR_LEASE_EXPIRED, ":2:");
    fails(&f, "tx:touch('none', 5)", "absent");
    fails(&f, "tx:put('b', '', { ttl_ms = 1, expires_ms = 1 })", "only one of");
    fails(&f, "tx:put('b', '', { ttl_ms = 0 })", "above 0");
    fails(&f, "tx:expire('none')", "absent");
    fails(&f, "tx:add('n', 1, { ttl_ms = math.huge })", "whole number");
    ok(&f, "tx:put('i', '', { ttl_ms = 5 }) tx:put('i', '', { ttl_ms = math.huge })\n"
           "assert(tx:ttl('i') == math.huge) tx:delete('i')");
    fails(&f, "tx:expire('l', { keep = true })", "leave out keep");
    ok(&f,
       "assert(tx:ttl('b') == 70 and tx:ttl('none') == nil)\n"
       "tx:expire('l', { ttl_ms = 5 }) assert(tx:ttl('l') == 5 and tx:ttl('b') == 1)\n"
       "tx:expire('b') tx:expire('l') assert(tx:ttl('b') == math.huge and tx:get('l') == 'x')\n"
       "tx:add('n', 1, { ttl_ms = 9, keep = true }) tx:add('n', 1, { ttl_ms = 99, keep = true })\n"
       "tx:add('n', 1) assert(tx:ttl('n') == 9) tx:add('n', 1, { ttl_ms = 3 }) assert(tx:ttl('n') == 3)\n"
       "local got = tx:get_many { 'n', 'none', 'l' } assert(got.n == '4' and got.l == 'x' and not got.none)");
    fails(&f, "tx:get_many('n')", "list of keys");
    fails(&f, "tx:put('b', '', { expires_ms = 2^53 })", "ten years");
    finish(&f);
}

TEST(a_call_writes_ten_thousand_keys_within_the_default_budget)
{
    struct fixture f = { 0 };
    ok(&f, "local value = ('v'):rep(64)\n"
           "for i = 1, 10000 do tx:put(('%064d'):format(i), value) end");
    CHECK_EQ(f.writes, 10000);
    ok(&f,
       "for i = 1, 10000 do local key = 'account/' .. i tx:put(key, (tx:get(key) or 0) + 1) end");
    CHECK_EQ(f.writes, 10000);
    expect(&f, "for i = 0, 10000 do tx:delete('' .. i) end", ERR_TOO_LARGE, "too many writes");
    finish(&f);
}

TEST(timers_are_set_and_cancelled)
{
    struct fixture f = { 0 };
    struct txn_timer timer;
    struct bytes procedure, arguments;
    struct err e;
    ok(&f, "tx:schedule('t', '10m', 'p', 'x', nil) tx:schedule('u', 0.5, 'p')");
    CHECK_OK(txn_draft_timer(f.draft, BYTES("t"), &timer, &e), e);
    CHECK_EQ(hlc_physical(timer.due), NOW_MS + 600000);
    CHECK(txn_timer_call(&timer, &procedure, &arguments));
    CHECK_BYTES(procedure, BYTES("p"));
    CHECK_BYTES(arguments, RAW("\x92\xa1x\xc0"));
    ok(&f, "assert(tx:get('u') == nil and tx:cancel('u') == true and tx:cancel('u') == false)");
    fails(&f, "tx:schedule('t', 1, 'gone')", "p.lua:2: schedule: the app has no procedures/gone");
    fails(&f, "tx:schedule('t', '10 minutes', 'p')", "delay");
    fails(&f, "tx:schedule('t', -1, 'p')", "delay");
    expect(&f, "tx:schedule('t', 1, 'p', ('x'):rep(9000))", ERR_TOO_LARGE, "p.lua:2:");
    expect(&f, "for i = 1, 10000 do tx:delete('' .. i) end tx:schedule('t', 1, 'p')", ERR_TOO_LARGE,
           "p.lua:2: too many timers");
    finish(&f);
}

TEST(a_read_only_procedure_cannot_write)
{
    struct fixture f = { 0 };
    load(&f, FILES("procedures/p.lua", "return { read_only = true, run = function(tx, m)\n"
                                       "tx[m](tx, 'k', 1, m == 'schedule' and 'p' or nil) end }"));
    CHECK_EQ(call(&f, "p", BYTES("\x91\xa3get")), ERR_OK);
    CHECK(f.call.is_read_only);
    const char *writes[] = { "\x91\xa3put",   "\x91\243add",    "\x91\246delete",
                             "\x91\xa5touch", "\x91\246cancel", "\x91\xa8schedule" };
    for (size_t i = 0; i < sizeof writes / sizeof writes[0]; i++) {
        CHECK_EQ(call(&f, "p", BYTES(writes[i])), ERR_CALL_FAILED);
        CHECK_CONTAINS(text_of(&f.result), "p.lua:2: a read-only procedure cannot write");
    }
    finish(&f);
}

static err_t refuse_load(void *self, struct txn_draft *d, const struct txn_span *span,
                         struct err *e)
{
    (void)d, (void)span;
    ++*(int *)self;
    return err_set(e, ERR_CALL_ELSEWHERE, "another region");
}

TEST(pcall_cannot_catch_a_missing_row)
{
    int loads = 0;
    struct fixture f = { .draft =
                             txn_draft_new((struct txn_source){ refuse_load, .self = &loads }) };
    expect(&f, "while true do pcall(tx.get, tx, 'a') end", ERR_CALL_ELSEWHERE, "another region");
    expect(&f, "return pcall(tx.scan, tx)", ERR_CALL_ELSEWHERE, "another region");
    expect(&f, "coroutine.resume(coroutine.create(tx.get), tx, 'a') tx:get('b')",
           ERR_CALL_ELSEWHERE, "another region");
    CHECK_EQ(loads, 3);
    finish(&f);
}

static err_t refuse_write(void *self, struct txn_draft *d, const struct txn_op *op, bool is_loaded,
                          struct err *e)
{
    (void)self, (void)d, (void)op, (void)is_loaded;
    return err_set(e, ERR_DISK_FULL, "no room");
}

TEST(error_of_the_store_names_no_place_in_the_code)
{
    struct fixture f = { .draft =
                             txn_draft_new((struct txn_source){ .will_write = refuse_write }) };
    CHECK_EQ(run_with(&f, "tx:put('a', '1')", BYTES("")), ERR_DISK_FULL);
    CHECK_STR(text_of(&f.result), "no room");
    f.is_redis = true;
    CHECK_EQ(run_with(&f, "redis.pcall('INCR', 'a')", BYTES("")), ERR_DISK_FULL);
    CHECK_STR(text_of(&f.result), "no room");
    const struct bytes commands[] = {
        /* each after a nil for the session */
        RAW("\x92\xc0\x92\xa4incr\xa1k"),
        RAW("\x92\xc0\x93\xa4"
            "eval\xb6redis.call('INCR','k')\xa1"
            "0"),
        RAW("\x92\xc0\x93\xa5"
            "fcall\xa1p\xa1"
            "0"),
    };
    for (size_t i = 0; i < sizeof commands / sizeof *commands; i++) {
        CHECK_EQ(call(&f, ".redis", commands[i]), ERR_DISK_FULL);
        CHECK_STR(text_of(&f.result), "no room");
    }
    finish(&f);
}

TEST(arguments_come_back_unchanged_or_are_refused)
{
    struct fixture f = { 0 };
    struct bytes all =
        RAW("\x98\1\xc0\x80\x90\xd3\x80\0\0\0\0\0\0\0\xcf\xff\xff\xff\xff\xff\xff\xff\xff"
            "\x83\2\xc2\xa1\x61\x91\xff\xa1\x62\x80\xc4\2\0\xff");
    CHECK_EQ(run_with(&f, "return ...", all), ERR_OK);
    CHECK_BYTES(buf_bytes(&f.result), all);
    struct bytes sparse = RAW("\x93\x93\1\xc0\3\x81\7\xc3\x81\1\1");
    CHECK_EQ(call(&f, "p", sparse), ERR_OK);
    CHECK_BYTES(buf_bytes(&f.result), sparse);
    const struct bytes bad[] = { RAW("\1"), RAW("\x92\1"), RAW("\x91\x81\xc0\1"),
                                 RAW("\x91\x81\x90\1"), RAW("\x91\x81\xca\x7f\xc0\0\0\1") };
    for (size_t i = 0; i < sizeof bad / sizeof bad[0]; i++)
        CHECK_EQ(call(&f, "p", bad[i]), ERR_INVALID_ARGUMENT);
    uint8_t *large = must_calloc(1, SCRIPT_APP_VALUES_MAX + 1);
    CHECK_EQ(call(&f, "p", bytes_from(large, SCRIPT_APP_VALUES_MAX + 1)), ERR_TOO_LARGE);
    large[0] = 0xdc, large[1] = 0x40;
    CHECK_EQ(call(&f, "p", bytes_from(large, 3 + 0x4000)), ERR_INVALID_ARGUMENT);
    CHECK_CONTAINS(text_of(&f.result), "pass a list");
    free(large);
    fails(&f, "local t = {} t.t = { t } return t",
          "p.lua:1: in its result: a table contains itself");
    fails(&f, "local t = {} for _ = 1, 40 do t = { t } end return t", "nested more than 31");
    fails(&f, "return ('x'):rep(2^10):rep(2^10)", "more than 1048576 bytes");
    fails(&f, "return { print }", "a function is not data");
    finish(&f);
}

TEST(integers_have_64_bits)
{
    struct fixture f = { 0 };
    ok(&f, "local min, max = i64('-9223372036854775808'), i64('9223372036854775807')\n"
           "assert(min + max == i64(-1) and min < max and min <= min and i64(5) == u64(5))\n"
           "assert(i64(3) - 5 == i64(-2) and -i64(2) * 3 == i64(-6) and i64(-7) / 2 == i64(-3))\n"
           "assert(i64(7) % 4 == 3 and tonumber(i64(-7)) == -7 and tonumber(min) == nil)\n"
           "assert(tostring(min) == '-9223372036854775808' and 'a' .. i64(-1) .. 2 == 'a-12')\n"
           "assert(('%d'):format(min + 1) == '-9223372036854775807' and ({ [min] = 1 })[min + 0])");
    ok(&f,
       "assert(json.encode{ [i64(1)] = 3, [i64(-1)] = 2, [i64(-2)] = 1 } == [[{\"-2\":1,\"-1\":2,\"1\":3}]])"
       "assert(i64(-1) ~= u64('18446744073709551615'))");
    fails(&f, "return i64('-9223372036854775808') - 1", "64 bits");
    fails(&f, "local x = i64(2^53) * 2^53", "p.lua:2: the result does not fit");
    fails(&f, "i64(i64('9223372036854775807') + 1)", "above 2^63 - 1");
    fails(&f, "i64('1.5')", "not a decimal");
    fails(&f, "local x = i64(1) / 0", "division by zero");
    finish(&f);
}

TEST(json_keeps_what_it_reads)
{
    struct fixture f = { 0 };
    ok(&f,
       "local text = [[{\"a\":[1,-2.5,null,true,false,{},[] ],\"b\":\"\\n\\\"\xc3\xa9\",\"c\":"
       "-9223372036854775807,\"d\":18446744073709551615}]]\n"
       "local t = json.decode(' ' .. text .. '\\n')\n"
       "assert(t.a[3] == json.null and t.c == -i64('9223372036854775807') and #t.b == 4)\n"
       "assert(json.encode(t) == text:gsub(' ', ''), json.encode(t))\n"
       "assert(json.encode({ [50] = 0.1 }) == '{\"50\":0.1}' and json.decode('\"\\\\u0041\"') == 'A')\n"
       "for _, bad in ipairs{ '', '01', '-', '[1,]', '{1:2}', '{\"a\" 1}', '\"a', '\"\\\\', '1 2',"
       "    '\"\\255\"', '1\\0', 'nul', '1e999', ('['):rep(99) } do\n"
       "  assert(not pcall(json.decode, bad), bad) end");
    fails(&f, "json.decode('[1 2]')", "p.lua:2: json.decode, byte 4: expected a comma");
    fails(&f, "json.decode('[100000000000000000001]')", "byte 2: an integer beyond 64 bits");
    fails(&f, "json.decode('-9223372036854775809')", "beyond 64 bits");
    ok(&f, "assert(json.decode('1e20') == 1e20 and json.decode(json.encode(2^64)) == 2^64)");
    fails(&f, "json.encode('\\255')", "not UTF-8");
    fails(&f, "json.encode(1/0)", "infinity");
    finish(&f);
}

TEST(pairs_allows_that_the_collector_empties_a_weak_table)
{
    struct fixture f = { 0 };
    struct err e;
    CHECK_OK(
        try_load(&f,
                 &(struct script_app_limits){ .instructions = 100000000, .memory_bytes = 32 << 20 },
                 FILES("procedures/p.lua",
                       "return function() for round = 1, 100 do\n"
                       "local t, last = setmetatable({}, { __mode = 'v' }), ''\n"
                       "for i = 1, 20 * round do t['k' .. i] = {} end\n"
                       "for key in pairs(t) do assert(key > last) last = key end end end"),
                 &e),
        e);
    CHECK_EQ(call(&f, "p", BYTES("")), ERR_OK);
    finish(&f);
}

TEST(the_log_is_limited)
{
    struct fixture f = { 0 };
    ok(&f, "log('a\\nb', 1, nil) print(i64(-2))");
    CHECK_STR(text_of(&f.log), "a b 1 nil\n-2\n");
    ok(&f, "for i = 1, 5000 do log('line', i) end");
    CHECK(f.log.len < 4200);
    CHECK_CONTAINS(text_of(&f.log), "is omitted)\n");
    finish(&f);
}

TEST(a_call_leaves_nothing_for_the_next)
{
    struct fixture f = { 0 };
    load(&f, FILES("lib/m.lua", "return { n = 0 }", "procedures/p.lua",
                   "local m, n, kept = require 'lib.m', 0\n"
                   "return function(tx) assert(not kept and m == require 'lib.m')\n"
                   "kept, n, m.n = tx, n + 1, m.n + 1 return n, m.n, math.random(100) end"));
    CHECK_EQ(call(&f, "p", BYTES("")), ERR_OK);
    struct buf first = buf_take(&f.result);
    CHECK_EQ(call(&f, "p", BYTES("")), ERR_OK);
    CHECK_BYTES(buf_bytes(&f.result), buf_bytes(&first));
    buf_free(&first);
    fails(&f, "x = 1", "p.lua:2: cannot set 'x'");
    fails(&f, "pairs = nil", "read-only");
    fails(&f, "string.rep = nil", "read-only");
    fails(&f, "_G.x = 1", "read-only");
    fails(&f, "tx.x = 1", "read-only");
    fails(&f, "rawset(math, 'x', 1)", "table expected");
    fails(&f, "table.insert(json, 1)", "table expected");
    fails(&f, "require 'lib.round'", "no such file");
    finish(&f);
}

TEST(a_call_over_its_budget_does_not_harm_the_next)
{
    static const char *const cases[][2] = {
        { "while true do end", "instructions" },
        { "local function f() return 1 + f() end f()", "without end" },
        { "local s = 'x' while true do s = s .. s end", "memory" },
        { "local t = {} for i = 1, 1e9 do t[i] = {} end", "memory" },
        { "tx:put('a', '') while true do pcall(tx.scan, tx) end", "10000 rows" },
    };
    struct fixture f = { 0 };
    struct buf text = { 0 };
    struct err e;
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++, buf_clear(&text)) {
        must_printf(&text, "return function(tx)\n%s end", cases[i][0]);
        CHECK_OK(try_load(&f,
                          &(struct script_app_limits){ .instructions = 1000000,
                                                       .memory_bytes = 2 << 20 },
                          FILES("procedures/p.lua", text_of(&text), "procedures/q.lua",
                                "return function() return #('x'):rep(300):rep(1000) end"),
                          &e),
                 e);
        for (int round = 0; round < 3; round++) {
            CHECK_EQ(call(&f, "p", BYTES("")), ERR_CALL_OVER_BUDGET);
            CHECK_CONTAINS(text_of(&f.result), cases[i][1]);
            CHECK_CONTAINS(text_of(&f.result), "procedures/p.lua:");
            CHECK_EQ(call(&f, "q", BYTES("")), ERR_OK);
        }
    }
    buf_free(&text);
    finish(&f);
}

TEST(recursion_through_c_functions_ends_before_the_stack_of_the_thread)
{
    struct fixture f = { 0 };
    expect(
        &f,
        "local t = {} setmetatable(t, { __index = function() tx:put('a', '', { lease = t }) end })"
        "return t.key",
        ERR_CALL_OVER_BUDGET, "nested too deep");
    expect(&f,
           "tx:put('a', 'x') local _, e = pcall(tx.add, tx, 'a', 1)"
           "return setmetatable({}, { __index = getmetatable(e).__tostring }).code",
           ERR_CALL_OVER_BUDGET, "nested too deep");
    /* a call over its budget ends each pcall() that it is in with an error, which is slow */
    ok(&f, "local depth = 0 local function f() depth = depth + 1 pcall(f) end f()"
           "assert(depth >= 100 and depth <= 2000, depth)");
    ok(&f, "assert(select('#', pcall(function(...) return ... end, nil, nil)) == 3)"
           "assert(select(2, pcall(error, tx)) == tx and not pcall(nil) and not pcall(pcall))");
    finish(&f);
}

TEST(functions_with_many_arguments_pay_for_each_string_of_digits)
{
    static const char *const calls[] = {
        "math.max(",
        "math.min(",
        "bit.band(",
        "bit.bor(",
        "bit.bxor(",
        "string.char(",
        "('%d'):rep(200):format(",
        "('%f'):rep(200):format(",
    };
    struct fixture f = { 0 };
    char body[200];
    for (size_t i = 0; i < sizeof calls / sizeof *calls; i++) {
        snprintf(body, sizeof body,
                 "local s, t = ('0'):rep(100):rep(1000), {} for i = 1, 200 do t[i] = s end "
                 "local _ = %sunpack(t))",
                 calls[i]);
        expect(&f, body, ERR_CALL_OVER_BUDGET, "procedures/p.lua:2:");
    }
    ok(&f, "assert(math.max(1, '7', 3) == 7 and math.min(2) == 2 and bit.bxor(1, 2, 7) == 4)");
    expect(&f, "local _ = math.max(1, nil)", ERR_CALL_FAILED, "bad argument #2 to 'max'");
    ok(&f, "assert(('%.1f %g'):format(i64(3), i64(-3)) == '3.0 -3')");
    ok(&f, "assert(('%q'):format('a\\0\\n\\127\"\\\\') == [[\"a\\000\\n\\127\\\"\\\\\"]])");
    finish(&f);
}

/* Without a clock, only the instructions can end these loops. Their results exist already, so they allocate nothing. */
TEST(c_functions_charge_for_long_input)
{
    static const char *const loops[] = {
        "('x'):sub(one)",
        "('x'):sub(1, one)",
        "('x'):byte(one)",
        "('x'):rep(one)",
        "('x'):find('x', one)",
        "('x'):gsub('x', '', one)",
        "('x'):find(one)",
        "('0'):match(set)",
        "('x'):gsub('x', { x = one })",
        "table.remove({}, one)",
        "table.insert({}, one, 1)",
        "table.concat({ 1 }, '', one)",
        "unpack({}, one)",
        "table.sort({ one, two })",
        "next({ [one] = 1 })",
        "tonumber('1', two)",
        "math.random(one)",
        "pcall(error, 'x', one)",
        "u64(one)",
        "local _ = one .. u64(1)",
        "local _ = one .. i64(-1)",
    };
    struct fixture f = { 0 };
    struct buf body = { 0 };
    for (size_t i = 0; i < sizeof loops / sizeof loops[0]; i++) {
        buf_clear(&body);
        must_printf(&body,
                    "local zeros = ('0'):rep(1000):rep(500) "
                    "local one, two, set = zeros .. 1, zeros .. 2, '[' .. zeros .. ']' "
                    "local kept = { one .. 1, one .. -1 } for i = 1, 2500 do %s end",
                    loops[i]);
        expect(&f, text_of(&body), ERR_CALL_OVER_BUDGET, "instructions");
    }
    ok(&f, "local text, at = ('line\\n'):rep(20000), 0 "
           "repeat at = text:find('\\n', at + 1, true) until not at");
    buf_free(&body);
    finish(&f);
}

TEST(the_first_call_pays_no_more_for_the_library_than_later_ones)
{
    struct fixture f = { 0 };
    CHECK_EQ(run_with(&f, "return require('flotilla.keys').encode('a', 1)", BYTES("")), ERR_OK);
    uint64_t first = f.call.instructions;
    CHECK_EQ(call(&f, "p", BYTES("")), ERR_OK);
    CHECK(first <= f.call.instructions + 100); /* the hook counts in such steps */
    finish(&f);
}

TEST(check_names_file_and_line)
{
    static const char *const cases[][3] = {
        { "procedures/p.lua", "return function() log(json, i64) end", NULL },
        { "procedures/p.lua", "\nreturn function(", "procedures/p.lua:2:" },
        { "procedures/p.lua", "return 1", "procedures/p.lua:1: the file must return" },
        { "procedures/p.lua", "return { readonly = true, run = print }", "only `run`, " },
        { "procedures/p.lua", "return function()\nreturn os.time() end", "p.lua:2: global 'os'" },
        { "procedures/p.lua", "return function() return host end", "global 'host'" },
        { "procedures/p.lua", "\nrequire 'lib.x'", "p.lua:2: require 'lib.x'" },
        { "procedures/p.lua", "error({})", "procedures/p.lua:1: " },
        { "lib/x.lua", "\nwhile true do end", "lib/x.lua:2: the budget" },
        { "lib/x.lua", "local x = require 'lib.x'", "requires itself" },
        { "lib/x.lua", "return {}", "no procedure" },
        { "../x.lua", "", "cannot be a file" },
        { "/x.lua", "", "cannot be a file" },
        { "x.txt", "", "cannot be a file" },
        { "lib/y.lua", "", "twice" },
    };
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        struct script_app_files *files = NULL;
        struct err e = { 0 };
        err_t rc = files_of(FILES(cases[i][0], cases[i][1], "lib/y.lua", "return {}"), &files, &e);
        if (rc == ERR_OK)
            rc = script_app_check(files, &LIMITS, NULL, &e);
        CHECK_EQ(rc == ERR_OK, cases[i][2] == NULL);
        CHECK_CONTAINS(e.msg, cases[i][2] != NULL ? cases[i][2] : "");
        script_app_files_release(files);
    }
}

static uint64_t read_clock(clockid_t clock)
{
    struct timespec t;
    clock_gettime(clock, &t);
    return (uint64_t)t.tv_sec * 1000000000 + (uint64_t)t.tv_nsec;
}

static uint64_t steady_ns(struct env *env)
{
    (void)env;
    return read_clock(CLOCK_MONOTONIC);
}

static uint64_t cpu_ns(struct env *env)
{
    (void)env;
    return read_clock(CLOCK_THREAD_CPUTIME_ID);
}

static void load_timed(struct fixture *f, const char *const *texts, err_t want)
{
    static const struct env_ops clocks = { .now = steady_ns, .thread_cpu = cpu_ns };
    struct script_app_limits limits = LIMITS;
    struct err e;
    f->env.ops = &clocks;
    limits.env = &f->env;
    CHECK_EQ(try_load(f, &limits, texts, &e), want);
}

static err_t load_slowly(void *self, struct txn_draft *d, const struct txn_span *span,
                         struct err *e)
{
    (void)self, (void)e;
    for (uint64_t end = cpu_ns(NULL) + 500000; cpu_ns(NULL) < end;)
        continue;
    txn_draft_add(d, span->start, &(struct txn_row){ 0 }, /* is_whole */ true, /* stamp */ 0);
    return ERR_OK;
}

TEST(cpu_time_is_limited_but_reads_do_not_count)
{
#define SLOW "local a = ('x'):rep(1000):rep(1000) local b = a .. 'b' while a < b do end"
    struct fixture f = { .draft = txn_draft_new((struct txn_source){ .load = load_slowly }) };
    load_timed(&f, FILES("lib/slow.lua", SLOW), ERR_BUDGET);
    load_timed(&f,
               FILES("procedures/p.lua", "return function()\n" SLOW " end", "procedures/q.lua",
                     "return function(tx) for i = 1, 60 do tx:get('k' .. i) end end"),
               ERR_OK);
    CHECK_EQ(call(&f, "p", BYTES("")), ERR_CALL_OVER_BUDGET);
    CHECK_CONTAINS(text_of(&f.result), "ms of CPU time");
    CHECK_CONTAINS(text_of(&f.result), "procedures/p.lua:2:");
    CHECK_EQ(call(&f, "q", BYTES("")), ERR_OK);
    finish(&f);
}

TEST(a_run_that_outgrows_its_room_is_not_over_its_budget)
{
    static const struct script_app_room rooms[] = { { 50000, UINT64_MAX, 1 << 30, 0 },
                                                    { UINT64_MAX, UINT64_MAX, 1 << 20, 0 } };
    struct fixture f = { 0 };
    for (f.room = rooms; f.room < rooms + 2; f.room++) {
        ok(&f, "local _ = ('x'):rep(1000):rep(10)");
        CHECK_EQ(run_with(&f, "pcall(function() return ('x'):rep(1000):rep(2000) end) tx:get 'a'",
                          BYTES("")),
                 ERR_BUDGET);
    }
    f.room = rooms + 1;
    expect(&f, "while true do end", ERR_CALL_OVER_BUDGET, "instructions");
    finish(&f);
}

TEST(a_full_account_takes_the_room_of_a_call_but_not_its_budget)
{
    struct account account = { .limit = 1 };
    struct script_app_limits limits = LIMITS;
    struct fixture f = { .room = &(struct script_app_room){ UINT64_MAX, UINT64_MAX, 1 << 30,
                                                            512 << 10 } };
    struct err e;
    limits.account = &account;
    limits.instructions *= 10;
    CHECK_OK(try_load(&f, &limits,
                      FILES("procedures/small.lua", "return function() return #('x'):rep(1e5) end",
                            "procedures/block.lua",
                            "return function() pcall(string.rep, ('x'):rep(1e4), 400) end",
                            "procedures/list.lua",
                            "return function() local l for _ = 1, 3e4 do l = { l } end end"),
                      &e),
             e);
    CHECK_EQ(call(&f, "small", BYTES("")), ERR_OK);
    CHECK_EQ(call(&f, "block", BYTES("")), ERR_BUDGET);
    CHECK_EQ(call(&f, "list", BYTES("")), ERR_BUDGET);
    CHECK(account.used < 2000000);
    f.room = NULL;
    CHECK_EQ(call(&f, "block", BYTES("")), ERR_OK);
    CHECK_EQ(call(&f, "list", BYTES("")), ERR_OK);
    CHECK(account.used > 4000000);
    finish(&f);
    CHECK_EQ(account.used, 0);
}

TEST(a_check_limits_the_time_for_compiling)
{
    static const struct env_ops clocks = { .now = steady_ns, .thread_cpu = cpu_ns };
    struct env env = { .ops = &clocks };
    struct script_app_limits limits = LIMITS;
    struct script_app_files *files;
    struct buf text = { 0 };
    struct err e;
    limits.env = &env;
    must_printf(&text, "return function(a) return ");
    for (int i = 0; i < 100000; i++)
        must_printf(&text, "a or ");
    must_printf(&text, "a end");
    CHECK_OK(files_of(FILES("procedures/p.lua", text_of(&text)), &files, &e), e);
    CHECK_EQ(script_app_check(files, &limits, NULL, &e), ERR_BUDGET);
    CHECK_CONTAINS(e.msg, "procedures/p.lua:1: the budget of 250 ms of CPU time is used up by");
    script_app_files_release(files);
    buf_free(&text);
}

/* Runs the file as the body of a procedure. */
static void run_hostile(struct fixture *f, const char *path, const char *name)
{
    static char script[64 << 10];
    struct buf text = { 0 };
    FILE *file = fopen(path, "rb");
    CHECK(file != NULL);
    script[fread(script, 1, sizeof script - 1, file)] = '\0';
    fclose(file);
    must_printf(&text, "return function(...) %s\nend", script);
    bool loads = strstr(name, "syntax_") == NULL;
    load_timed(f,
               FILES("procedures/p.lua", text_of(&text), "procedures/q.lua",
                     "return function() return ('x'):rep(3) end"),
               loads ? ERR_OK : ERR_SCRIPT);
    buf_free(&text);
    if (!loads)
        return;
    uint64_t began = cpu_ns(NULL);
    err_t rc = call(f, "p", BYTES(""));
    uint64_t ms = (cpu_ns(NULL) - began) / 1000000;
    if (getenv("VERBOSE") != NULL)
        print_message("%4d ms %s: %s %.100s\n", (int)ms, name, err_name(rc),
                      rc != ERR_OK ? text_of(&f->result) : "");
    if (rc != ERR_OK)
        CHECK_CONTAINS(text_of(&f->result), "procedures/p.lua:");
    CHECK(rc == ERR_CALL_FAILED || rc == ERR_CALL_OVER_BUDGET ||
          (rc == ERR_OK && strstr(script, "expect: ERR_OK") != NULL));
    CHECK(ms <= HOSTILE_MS_MAX);
    CHECK_EQ(call(f, "q", BYTES("")), ERR_OK);
    CHECK_BYTES(buf_bytes(&f->result), BYTES("\x91\xa3xxx"));
}

TEST(hostile_scripts_end_soon_as_procedures)
{
    char dir[512], path[1024];
    struct fixture f = { 0 };
    struct dirent **entries;
    const char *source = getenv("FLOTILLA_SOURCE");
    snprintf(dir, sizeof dir, "%s/runtime/script/hostile", source != NULL ? source : ".");
    int count = scandir(dir, &entries, NULL, alphasort);
    CHECK(count >= 40);
    for (int i = 0; i < count; i++) {
        snprintf(path, sizeof path, "%s/%s", dir, entries[i]->d_name);
        if (strstr(entries[i]->d_name, ".lua") != NULL)
            run_hostile(&f, path, entries[i]->d_name);
        free(entries[i]);
    }
    free(entries);
    finish(&f);
}

TEST(the_budget_suffices_for_all_rows_that_a_call_may_read)
{
    struct fixture f = { 0 };
    for (int i = 0; i < 10; i++)
        ok(&f, "for i = 1, 999 do tx:put(tx:unique(), ('v'):rep(60) .. i) end");
    load(&f, FILES("procedures/p.lua",
                   "return function(tx) local n = 0\n"
                   "for _, row in ipairs(tx:scan()) do n = n + #row.value end end"));
    for (int i = 0; i < 3; i++) {
        uint64_t began = cpu_ns(NULL);
        CHECK_EQ(call(&f, "p", BYTES("")), ERR_OK);
        if (getenv("VERBOSE") != NULL)
            print_message("scan: %d us, %d instructions\n", (int)((cpu_ns(NULL) - began) / 1000),
                          (int)f.call.instructions);
    }
    expect(&f, "tx:scan() tx:scan()", ERR_CALL_OVER_BUDGET,
           "p.lua:2: the call has read more than 10000 rows");
    finish(&f);
}

/* With VERBOSE, prints what a call costs together with its draft. */
TEST(many_calls_count_exactly)
{
    struct fixture f = { 0 };
    int count = getenv("VERBOSE") != NULL ? 300000 : 3000;
    load_timed(&f,
               FILES("procedures/p.lua",
                     "return function(tx, k) tx:put(k, tonumber(tx:get(k) or 0) + 1) end",
                     "procedures/q.lua",
                     "local m = require 'lib.m' return function(tx, k) return m.up(tx, k) end",
                     "lib/m.lua",
                     "local M = {} function M.up(tx, k) return tx:add(k, 1) end return M"),
               ERR_OK);
    for (const char *const *name = FILES("p", "q"); *name != NULL; name++) {
        uint64_t began = cpu_ns(NULL);
        for (int i = 0; i < count; i++)
            CHECK_EQ(call(&f, *name, BYTES("\x91\xa3hot")), ERR_OK);
        if (getenv("VERBOSE") != NULL)
            print_message("%s: %d ns a call\n", *name,
                          (int)((cpu_ns(NULL) - began) / (uint64_t)count));
    }
    char body[80];
    snprintf(body, sizeof body, "assert(tx:get('hot') == '%d')", 2 * count);
    ok(&f, body);
    finish(&f);
}

TEST_MAIN()
