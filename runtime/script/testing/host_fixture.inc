/* For tests of the script host: a host in a simulated world, a fake node, and requests that wait for their results. */
#include "script.h"

#include "base/test.h"
#include "sim_world/world.h"
#include "policy/policy.h"
#include "policy/sources.h"
#include "console/verb.h"

struct fixture {
    struct sim_world *world;
    struct env *env;
    struct script_host *host;
    const char *data_dir; /* for the last good scripts; may be NULL */
};

/* memory_bytes, instructions, deadline_ms */
static const struct script_limits limits = { 32 << 20, 5000000, 10000, NULL };

/* Answers the requests of scripts in place of a node. */
static inline void answer_call(void *user, const char *name, const struct value *arguments,
                               struct script_call *call)
{
    (void)user;
    if (strcmp(name, "status") == 0) {
        struct value *v = value_new(VALUE_MAP);
        value_put_u64(value_set(v, "node_id"), UINT64_MAX);
        value_put_bytes(value_set(v, "who"), value_get_bytes(arguments, "who", BYTES("nobody")));
        script_call_reply(call, ERR_OK, NULL, v);
    } else if (strcmp(name, "kv.get") == 0) {
        struct value *v = value_new(VALUE_NIL);
        value_put_bytes(v, value_get_bytes(arguments, "key", BYTES("?")));
        script_call_reply(call, ERR_OK, NULL, v);
    } else if (strcmp(name, "namespace.list") == 0) {
        struct value *v = value_new(VALUE_LIST);
        for (int i = 0; i < 2; i++) {
            struct value *row = value_add(v);
            value_put_map(row);
            value_put_u64(value_set(row, "id"), (uint64_t)i * 100);
            value_put_text(value_set(row, "name"), i == 0 ? "system" : "default");
            value_put_bool(value_set(row, "eventual"), i == 1);
        }
        script_call_reply(call, ERR_OK, NULL, v);
    } else {
        script_call_reply(call, ERR_UNIMPLEMENTED, "not in this test", NULL);
    }
}

static inline void put_file(struct env *env, const char *path, const char *text)
{
    struct err e = { 0 };
    CHECK_OK(env_write_file(env, path, BYTES(text), &e), e);
}

/* Writes the embedded scripts as files. */
static inline void put_scripts(struct env *env, const char *dir)
{
    struct err e = { 0 };
    char path[256];
    struct script_sources *s = script_sources_embedded(NULL, (struct bytes){ 0 });
    CHECK_OK(env_mkdir(env, dir, &e), e);
    for (size_t i = 0; i < script_sources_count(s); i++) {
        snprintf(path, sizeof path, "%s/%s", dir, script_sources_name(s, i));
        for (char *slash = path + strlen(dir); (slash = strchr(slash + 1, '/')) != NULL;) {
            *slash = '\0';
            err_t rc = env_mkdir(env, path, &e);
            CHECK(rc == ERR_OK || rc == ERR_ALREADY_EXISTS);
            *slash = '/';
        }
        CHECK_OK(env_write_file(env, path, script_sources_text(s, i), &e), e);
    }
    script_sources_release(s);
}

enum { UNWATCHED = false, WATCHED = true }; /* whether the host watches its folder */

/* Opens a host. `params`: policy.params as JSON; NULL: none. */
static inline err_t try_host(struct fixture *f, const char *dir, bool watch, const char *params,
                             struct err *e)
{
    struct value *tree = NULL;
    if (params != NULL)
        CHECK_OK(value_from_json(BYTES(params), &tree, e), *e);
    const struct script_config config = { .lua_dir = dir,
                                          .data_dir = f->data_dir,
                                          .policy = limits,
                                          .session = limits,
                                          .sessions_max = 4,
                                          .api = { .call = answer_call },
                                          .watch = watch,
                                          .params = tree };
    return script_host_open(f->env, NULL, &config, &f->host, e);
}

/* Makes a simulated world. `dir`: a folder in it that gets the embedded scripts; NULL: none. */
static inline struct fixture open_world(const char *dir)
{
    struct fixture f = { .world = sim_world_new(7, NULL) };
    f.env = sim_world_env(f.world);
    if (dir != NULL)
        put_scripts(f.env, dir);
    return f;
}

static inline struct fixture open_host(const char *dir, bool watch)
{
    struct err e = { 0 };
    struct fixture f = open_world(dir);
    CHECK_OK(try_host(&f, dir, watch, NULL, &e), e);
    return f;
}

static inline void close_host(struct fixture *f)
{
    script_host_close(f->host);
    sim_world_close(f->world);
}

/* ---- Asking and waiting -------------------------------------------------------------------- */

struct answer { /* the answer to any request below, except a plan */
    bool received, changed, incomplete;
    err_t rc;
    char text[4096];
    size_t start; /* of complete(): where in the line the completed word begins */
};

static inline void set_answer(struct answer *a, struct bytes text)
{
    snprintf(a->text, sizeof a->text, "%.*s", (int)text.len,
             text.len > 0 ? (const char *)text.data : "");
    a->received = true;
}

static inline void wait_for(struct fixture *f, struct answer *a)
{
    while (!a->received)
        CHECK(sim_world_turn(f->world));
}

static inline void on_reload(void *user, err_t rc, const char *message, bool changed)
{
    struct answer *a = user;
    a->rc = rc;
    a->changed = changed;
    set_answer(a, BYTES(message));
}

static inline struct answer reload(struct fixture *f)
{
    struct answer a = { 0 };
    script_reload(f->host, on_reload, &a);
    wait_for(f, &a);
    return a;
}

static inline void on_admin(void *user, err_t rc, struct bytes text)
{
    struct answer *a = user;
    a->rc = rc;
    set_answer(a, text);
}

static inline struct answer admin(struct fixture *f, const char *verb, const char *json)
{
    struct answer a = { 0 };
    script_verb_start(f->host, BYTES(verb), BYTES(json), /* who */ "test", /* trace */ "",
                      /* waits_until */ 0, on_admin, &a);
    wait_for(f, &a);
    return a;
}

static inline void on_eval(void *user, const struct script_answer *answer)
{
    struct answer *a = user;
    a->rc = answer->rc;
    a->incomplete = answer->incomplete;
    set_answer(a, answer->output);
}

static inline struct answer eval(struct fixture *f, struct script_session *session,
                                 const char *text, const char *format)
{
    struct answer a = { 0 };
    script_session_eval(session, BYTES(text), format, /* budget_ms */ 0, on_eval, &a);
    wait_for(f, &a);
    return a;
}

/* Receives the words that complete a line, and joins them as the answer's text: "get(|scan(|". */
static inline void on_words(void *user, size_t start, const struct bytes *words, size_t count)
{
    struct answer *a = user;
    struct buf all = { 0 };
    for (size_t i = 0; i < count; i++)
        if (buf_append(&all, words[i]) != ERR_OK || buf_append(&all, BYTES("|")) != ERR_OK)
            abort();
    a->start = start;
    set_answer(a, buf_bytes(&all));
    buf_free(&all);
}

static inline struct answer complete(struct fixture *f, struct script_session *session,
                                     const char *line)
{
    struct answer a = { 0 };
    script_session_complete(session, BYTES(line), on_words, &a);
    wait_for(f, &a);
    return a;
}

struct planned { /* the result of a plan */
    bool received;
    err_t rc;
    size_t count; /* of proposals */
    struct pd_proposal first;
    /* `key`: split key of the first proposal */
    char key[64], error[2048], notes[1024];
    uint64_t instructions;
};

static inline void on_plan(void *user, const struct pd_plan *plan)
{
    struct planned *p = user;
    p->received = true;
    p->rc = plan->rc;
    p->count = plan->count;
    p->instructions = plan->instructions;
    snprintf(p->error, sizeof p->error, "%s", plan->error != NULL ? plan->error : "");
    snprintf(p->notes, sizeof p->notes, "%s", plan->notes);
    if (plan->count > 0) {
        p->first = plan->proposals[0];
        snprintf(p->key, sizeof p->key, "%.*s", (int)p->first.split_key.len,
                 (const char *)p->first.split_key.data);
    }
}

static inline struct planned plan(struct fixture *f, const struct pd_view *view)
{
    struct planned p = { 0 };
    struct pd_policy policy;
    script_host_policy(f->host, &policy);
    policy.plan(policy.self, view, on_plan, &p);
    while (!p.received)
        CHECK(sim_world_turn(f->world));
    return p;
}

/* Returns a view with one store and one region. The region is so large that the embedded policies split it. */
static inline struct pd_view large_region_view(void)
{
    static struct bytes samples[3];
    static struct pd_region_view region;
    static const struct pd_store_view store = { .id = 1,
                                                .address = "127.0.0.1:7700",
                                                .state = "up",
                                                .capacity_bytes = 1000,
                                                .available_bytes = 500,
                                                .region_count = 1,
                                                .leader_count = 1 };
    samples[0] = BYTES("b");
    samples[1] = BYTES("k");
    samples[2] = BYTES("x");
    region = (struct pd_region_view){ .id = 1,
                                      .conf_ver = 3,
                                      .version = 9,
                                      .end_unbounded = true,
                                      .approx_bytes = 1ull << 30,
                                      .samples = samples,
                                      .sample_count = 3,
                                      .middle_key = BYTES("k"),
                                      .leader_store = 1 };
    /* now_ms, decision_id, stores, store_count, regions, region_count, session_ms, cluster_version */
    return (struct pd_view){ 1000, 42, &store, 1, &region, 1, 0, .cluster_version = 2 };
}

static inline void digest_of(struct fixture *f, char out[65])
{
    struct script_bundle_info info;
    script_get_bundle_info(f->host, &info);
    memcpy(out, info.digest, 65);
}
