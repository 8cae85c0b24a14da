/* The script host with real threads: waiting for replies, cancelling and closing. Also runs under the thread
 * sanitizer. */
#include "script.h"

#include "base/container.h"
#include "base/must.h"
#include "base/test.h"
#include "uv/world.h"
#include "console/effect.h"
#include "console/verb.h"
#include "host_int.h"

/* memory_bytes, instructions, deadline_ms. So many instructions that an endless loop runs until it is cancelled. */
static const struct script_limits limits = { 32 << 20, UINT64_MAX / 4, 60000, NULL };
enum { HELD_MAX = 64 };

struct fixture {
    struct world *world;
    struct env *env;
    struct script_host *host;
    struct script_call *held[HELD_MAX]; /* requests that were not answered yet */
    int held_count, ticks;
    struct env_timer tick;
};

/* Keeps the requests "tso", "store.list" and "watch.poll" for answer_held(), and answers all others at once. */
static void answer_call(void *user, const char *name, const struct value *arguments,
                        struct script_call *call)
{
    struct fixture *f = user;
    (void)arguments;
    if (strcmp(name, "net.cut") == 0)
        script_call_note_change(call);
    bool later = strcmp(name, "tso") == 0 || strcmp(name, "store.list") == 0 ||
                 strcmp(name, "watch.poll") == 0;
    if (later && f->held_count < HELD_MAX) {
        f->held[f->held_count++] = call;
        return;
    }
    struct value *v = value_new(VALUE_NIL);
    value_put_text(v, name);
    script_call_reply(call, ERR_OK, NULL, v);
}

/* Answers the kept requests with the number 7. */
static void answer_held(struct fixture *f)
{
    for (int i = 0; i < f->held_count; i++) {
        struct value *v = value_new(VALUE_NIL);
        value_put_number(v, 7);
        script_call_reply(f->held[i], ERR_OK, NULL, v);
    }
    f->held_count = 0;
}

static void on_tick(struct env_timer *timer)
{
    struct fixture *f = container_of(timer, struct fixture, tick);
    f->ticks++;
    env_stop(f->env); /* ends world_run(), so that a waiting test can check its condition */
    env_timer_start(f->env, timer, 1000000);
}

static struct fixture *open_host(void)
{
    struct err e = { 0 };
    struct fixture *f = calloc(1, sizeof *f);
    CHECK_OK(world_open(&f->world, &e), e);
    f->env = world_env(f->world);
    f->tick.fire = on_tick;
    env_timer_start(f->env, &f->tick, 1000000);
    const struct script_config config = { .policy = { 32 << 20, 50000000, 60000, NULL },
                                          .session = limits,
                                          .sessions_max = 8,
                                          .api = { .call = answer_call, .user = f } };
    CHECK_OK(script_host_open(f->env, NULL, &config, &f->host, &e), e);
    return f;
}

static void close_host(struct fixture *f)
{
    script_host_close(f->host);
    answer_held(f); /* nobody waits for these calls any more, so the replies free them */
    env_timer_stop(f->env, &f->tick);
    world_close(f->world);
    free(f);
}

/* Runs the loop until `*done`. Gives up after a minute. */
static void wait_until(struct fixture *f, const bool *done)
{
    for (int i = 0; i < 60000 && !*done; i++)
        world_run(f->world);
    CHECK(*done);
}

struct answer {
    bool received;
    err_t rc;
    char text[512];
};

static void on_eval(void *user, const struct script_answer *answer)
{
    struct answer *a = user;
    a->received = true;
    a->rc = answer->rc;
    snprintf(a->text, sizeof a->text, "%.*s", (int)answer->output.len,
             answer->output.len > 0 ? (const char *)answer->output.data : "");
}

static struct script_session *open_session(struct fixture *f)
{
    struct err e = { 0 };
    struct script_session *s = NULL;
    CHECK_OK(script_session_open(f->host, "test", &s, &e), e);
    return s;
}

TEST(threads_wait_for_later_replies)
{
    struct fixture *f = open_host();
    struct script_session *s = open_session(f);
    struct answer a = { 0 }, b = { 0 };
    script_session_eval(s, BYTES("status()"), NULL, 0, on_eval, &a);
    wait_until(f, &a.received);
    CHECK_STR(a.text, "status\n");
    script_session_eval(s, BYTES("tso() + tso()"), NULL, 0, on_eval, &b);
    for (int i = 0; i < 60000 && !b.received; i++) {
        world_run(f->world);
        answer_held(f);
    }
    CHECK_STR(b.text, "14\n");
    script_session_close(s);
    close_host(f);
}

TEST(threads_cancel_ends_a_loop_and_a_wait)
{
    static const char *const texts[] = {
        "while true do end", "while true do pcall(function() while true do end end) end", "tso()",
        "pcall(tso) while true do pcall(tso) end", "('a'):rep(200000):find('.-.-.-b')"
    };
    struct fixture *f = open_host();
    struct script_session *s = open_session(f);
    for (size_t i = 0; i < sizeof texts / sizeof texts[0]; i++) {
        struct answer a = { 0 };
        bool calls_node = strstr(texts[i], "tso") != NULL;
        int first_tick = f->ticks, held_before = f->held_count;
        script_session_eval(s, BYTES(texts[i]), NULL, 0, on_eval, &a);
        /* Before the cancel: waits until the node holds the script's request, or lets a loop run for 30 ticks. */
        while (calls_node ? f->held_count == held_before : f->ticks < first_tick + 30)
            world_run(f->world);
        CHECK(!a.received);
        script_session_cancel(s);
        wait_until(f, &a.received);
        CHECK_EQ(a.rc, ERR_CANCELLED);
        CHECK_CONTAINS(a.text, "cancelled");
    }
    answer_held(f); /* replies to calls whose scripts were cancelled */
    /* the session can still be used */
    struct answer a = { 0 };
    script_session_eval(s, BYTES("1"), NULL, 0, on_eval, &a);
    wait_until(f, &a.received);
    CHECK_STR(a.text, "1\n");
    script_session_close(s);
    close_host(f);
}

/* Starts a statement, and waits until it has ended or its request is in f->held. Then cancels the statement. */
static struct answer eval_and_cancel(struct fixture *f, struct script_session *s, const char *text)
{
    struct answer a = { 0 };
    int held_before = f->held_count;
    script_session_eval(s, BYTES(text), NULL, 0, on_eval, &a);
    while (!a.received && f->held_count == held_before)
        world_run(f->world);
    script_session_cancel(s);
    wait_until(f, &a.received);
    return a;
}

/* A remote user cancels 16 statements (ABANDONED_MAX in api.c) whose requests the node has not answered. Further remote
 * requests must be refused until the node answers. A local session is not limited. */
TEST(threads_requests_of_cancelled_remote_statements_are_limited)
{
    struct err e = { 0 };
    struct fixture *f = open_host();
    struct script_session *remote, *local = open_session(f);
    CHECK_OK(script_session_open_remote(f->host, "user:bob", &remote, &e), e);
    for (int i = 0; i < 16; i++)
        CHECK_EQ(eval_and_cancel(f, remote, "tso()").rc, ERR_CANCELLED);
    struct answer refused = eval_and_cancel(f, remote, "tso()");
    CHECK_CONTAINS(refused.text, "cancelled statements still run");
    CHECK_EQ(eval_and_cancel(f, local, "status()").rc, ERR_OK);
    answer_held(f);
    CHECK_EQ(eval_and_cancel(f, remote, "status()").rc, ERR_OK);
    close_host(f);
}

TEST(threads_deadline_ends_a_script)
{
    struct fixture *f = open_host();
    struct script_session *s = open_session(f);
    struct answer a = { 0 };
    script_session_eval(s, BYTES("while true do end"), NULL, /* budget_ms */ 50, on_eval, &a);
    wait_until(f, &a.received);
    CHECK_EQ(a.rc, ERR_DEADLINE_EXCEEDED);
    script_session_close(s);
    close_host(f);
}

TEST(threads_deadline_promises_no_effect_only_if_the_statement_has_sent_no_change)
{
    struct fixture *f = open_host();
    struct script_session *s = open_session(f);
    struct answer changed = { 0 }, read = { 0 };
    script_session_eval(s, BYTES("status()"), NULL, /* budget_ms */ 0, on_eval, &read);
    wait_until(f, &read.received); /* the session has loaded its scripts */
    script_session_eval(s, BYTES("host.call 'net.cut' host.sleep(1e6)"), NULL,
                        /* budget_ms */ 1000, on_eval, &changed);
    wait_until(f, &changed.received);
    CHECK_EQ(changed.rc, ERR_UNDETERMINED);
    CHECK_CONTAINS(changed.text, "already sent changes");
    read = (struct answer){ 0 };
    script_session_eval(s, BYTES("host.call 'status' host.sleep(1e6)"), NULL, /* budget_ms */ 50,
                        on_eval, &read);
    wait_until(f, &read.received);
    CHECK_EQ(read.rc, ERR_DEADLINE_EXCEEDED);
    changed = (struct answer){ 0 };
    script_session_eval(
        s, BYTES("host.call 'net.cut' local t = {} for i = 1, 1e9 do t[i] = {} end"), NULL,
        /* budget_ms */ 0, on_eval, &changed);
    wait_until(f, &changed.received);
    CHECK_EQ(changed.rc, ERR_UNDETERMINED);
    CHECK_CONTAINS(changed.text, "memory");
    script_session_close(s);
    close_host(f);
}

/* The event loop goes on while scripts run endless loops on their own threads. */
TEST(threads_busy_scripts_do_not_block_the_loop)
{
    struct fixture *f = open_host();
    struct script_session *s[4];
    struct answer a[4] = { 0 };
    for (int i = 0; i < 4; i++) {
        s[i] = open_session(f);
        script_session_eval(s[i], BYTES("while true do end"), NULL, 0, on_eval, &a[i]);
    }
    for (int from = f->ticks; f->ticks < from + 200;)
        world_run(f->world);
    for (int i = 0; i < 4; i++) {
        CHECK(!a[i].received);
        script_session_cancel(s[i]);
        wait_until(f, &a[i].received);
        CHECK_EQ(a[i].rc, ERR_CANCELLED);
    }
    close_host(f); /* also closes the sessions */
}

static void on_plan(void *user, const struct pd_plan *plan)
{
    struct answer *a = user;
    a->received = true;
    a->rc = plan->rc;
}

static void on_reload(void *user, err_t rc, const char *message, bool changed)
{
    struct answer *a = user;
    (void)message, (void)changed;
    a->received = true;
    a->rc = rc;
}

static void on_admin(void *user, err_t rc, struct bytes text)
{
    struct answer *a = user;
    (void)text;
    a->received = true;
    a->rc = rc;
}

static void hold(struct script_session *s, int mib, struct answer *a)
{
    char text[128];
    snprintf(text, sizeof text,
             "t = {} local page = ('x'):rep(1e4) for i = 1, %d do t[i] = page .. i end", mib * 100);
    *a = (struct answer){ 0 };
    script_session_eval(s, BYTES(text), NULL, 0, on_eval, a);
}

TEST(threads_idle_consoles_keep_out_only_consoles_and_only_while_they_hold_much)
{
    struct fixture *f = open_host();
    struct account account = { .limit = 16 << 20 };
    struct script_session *s[3];
    struct answer a, verb = { 0 };
    struct buf large = { 0 };
    f->host->config.session.account = &account;
    for (int i = 0; i < 3; i++) {
        hold(s[i] = open_session(f), i == 1 ? 12 : 24, &a);
        if (i < 2)
            wait_until(f, &a.received);
    }
    must_printf(&large, "{\"a\":[0");
    for (int i = 0; i < 100000; i++)
        must_printf(&large, ",[]");
    must_printf(&large, "]}");
    script_verb_start(f->host, BYTES("status"), buf_bytes(&large), "test", "", /* waits_until */ 0,
                      on_admin, &verb);
    wait_until(f, &verb.received);
    CHECK(verb.rc != ERR_DEADLINE_EXCEEDED && verb.rc != ERR_TOO_LARGE && !a.received);
    script_session_close(s[0]);
    wait_until(f, &a.received);
    CHECK_EQ(a.rc, ERR_OK);
    script_session_close(s[1]);
    script_session_close(s[2]);
    close_host(f);
    CHECK_EQ(account.used, 0);
    buf_free(&large);
}

static void pass_waiting_console(const char *wait)
{
    struct fixture *f = open_host();
    struct account account = { .limit = 1 << 20 };
    struct answer waiter = { 0 }, other = { 0 };
    const char *fill = "t = {} local page = ('x'):rep(1e4) for i = 1, 600 do t[i] = page .. i end";
    char text[160];
    f->host->config.session.account = &account;
    snprintf(text, sizeof text, "%s tso() %s", fill, wait);
    script_session_eval(open_session(f), BYTES(text), NULL, 0, on_eval, &waiter);
    while (f->held_count == 0 && !waiter.received)
        world_run(f->world);
    answer_held(f);
    script_session_eval(open_session(f), BYTES(fill), NULL, 10000, on_eval, &other);
    wait_until(f, &other.received);
    const struct answer before_close = waiter;
    close_host(f);
    CHECK_STR(before_close.text, "");
    CHECK(!before_close.received);
    CHECK_STR(other.text, "");
    CHECK_EQ(account.used, 0);
}

TEST(threads_console_that_sleeps_gives_up_the_turn_for_memory)
{
    pass_waiting_console("host.sleep(50000)");
}

TEST(threads_console_that_watches_gives_up_the_turn_for_memory)
{
    pass_waiting_console("host.call('watch.poll', {})");
}

/* Admin verbs that wait for a reply do not delay other verbs. */
TEST(threads_admin_verbs_run_side_by_side)
{
    struct fixture *f = open_host();
    struct answer waiting[5] = { 0 }, status = { 0 };
    for (int i = 0; i < 5; i++)
        script_verb_start(f->host, BYTES("store.list"), BYTES(""), "test", "", /* waits_until */ 0,
                          on_admin, &waiting[i]);
    script_verb_start(f->host, BYTES("status"), BYTES(""), "test", "", /* waits_until */ 0,
                      on_admin, &status);
    wait_until(f, &status.received);
    CHECK_EQ(status.rc, ERR_OK);
    for (int i = 0; i < 5; i++)
        CHECK(!waiting[i].received);
    for (int i = 0;
         i < 60000 && !(waiting[0].received && waiting[1].received && waiting[2].received &&
                        waiting[3].received && waiting[4].received);
         i++) {
        answer_held(f);
        world_run(f->world);
    }
    for (int i = 0; i < 5; i++)
        CHECK_EQ(waiting[i].rc, ERR_OK);
    close_host(f);
}

TEST(threads_a_queued_verb_takes_the_first_thread_that_is_free)
{
    enum { THREADS = 16 };
    struct fixture *f = open_host();
    struct answer waiting[THREADS] = { 0 }, status = { 0 }, last = { 0 };
    for (int i = 0; i < THREADS; i++) {
        script_verb_start(f->host, BYTES("store.list"), BYTES(""), "test", "", /* waits_until */ 0,
                          on_admin, &waiting[i]);
        for (int k = 0; k < 60000 && f->held_count == i; k++)
            world_run(f->world);
    }
    script_verb_start(f->host, BYTES("status"), BYTES(""), "test", "", /* waits_until */ 0,
                      on_admin, &status);
    script_call_reply(f->held[--f->held_count], ERR_UNAVAILABLE, NULL, NULL);
    for (int i = 0; i < 10000 && !status.received; i++)
        world_run(f->world);
    CHECK(status.received);
    CHECK_EQ(status.rc, ERR_OK);
    /* one that still has no thread ends with the host */
    script_verb_start(f->host, BYTES("store.list"), BYTES(""), "test", "", /* waits_until */ 0,
                      on_admin, &status);
    script_verb_start(f->host, BYTES("status"), BYTES(""), "test", "", /* waits_until */ 0,
                      on_admin, &last);
    close_host(f);
    CHECK_EQ(last.rc, ERR_CANCELLED);
}

TEST(threads_close_during_all_kinds_of_work)
{
    for (int round = 0; round < 5; round++) {
        struct fixture *f = open_host();
        struct script_session *s = open_session(f), *t = open_session(f);
        struct answer a[6] = { 0 };
        struct pd_policy policy;
        const struct pd_view view = { .now_ms = 1, .decision_id = 1 };
        script_host_policy(f->host, &policy);
        script_session_eval(s, BYTES("while true do end"), NULL, 0, on_eval, &a[0]);
        script_session_eval(t, BYTES("tso()"), NULL, 0, on_eval, &a[1]);
        policy.plan(policy.self, &view, on_plan, &a[2]);
        script_reload(f->host, on_reload, &a[3]);
        script_verb_start(f->host, BYTES("status"), BYTES(""), "test", "", /* waits_until */ 0,
                          on_admin, &a[4]);
        script_reload(f->host, on_reload, &a[5]);
        /* each round closes the host at a later moment */
        for (int from = f->ticks; f->ticks < from + round * 4;)
            world_run(f->world);
        close_host(f);
        for (int i = 0; i < 6; i++)
            CHECK(a[i].received); /* no caller waits for ever */
        CHECK(a[0].rc == ERR_CANCELLED);
        CHECK(a[1].rc == ERR_CANCELLED);
    }
}

TEST_MAIN()
