#include "pd/revisions.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/amount.h"
#include "base/codec.h"
#include "base/duration.h"
#include "base/must.h"
#include "base/utf8.h"
#include "pd_int.h"

uint64_t pd_revision_number(const struct value *revision)
{
    return value_get_u64(revision, "revision", 0);
}

uint64_t pd_revision_stamp(const struct value *revision)
{
    return value_get_u64(revision, "stamp", 0);
}

uint64_t pd_revision_since(const struct value *revision)
{
    return value_get_u64(revision, "since", 0);
}

uint64_t pd_revision_baseline(const struct value *revision)
{
    return value_get_u64(revision, "baseline", value_get_u64(revision, "back", 0));
}

uint32_t pd_revision_app(const struct value *revision)
{
    return (uint32_t)value_get_u64(revision, "app", PD_POLICY);
}

static bool has_action(const struct value *revision, const char *action)
{
    return bytes_equal(value_get_bytes(revision, "action", BYTES("")), BYTES(action));
}

bool pd_revision_is_new(const struct value *revision)
{
    return has_action(revision, "push") && value_get(revision, "files") != NULL &&
           !value_get_bool(revision, "is_restored", false);
}

const struct value *pd_revisions_in_force(const struct pd *pd)
{
    return pd_history_last(&pd->revisions.history);
}

bool pd_revisions_has_app(const struct pd *pd, uint32_t app)
{
    return app != PD_POLICY && value_get(pd_history_last(pd_history_of(pd, app)), "digest") != NULL;
}

/* The schemas of the shipped scripts keep these limits too, but a user's scripts may replace them. */
static double param_within(const struct value *revision, const char *name, double min, double max,
                           double otherwise)
{
    const struct value *params = value_get(revision, "params");
    double x = value_get_number(params, name, otherwise);
    (void)amount_parse(BYTES(name), value_get_bytes(params, name, BYTES("")), &x);
    return x >= min && x <= max ? x : otherwise;
}

void pd_revision_checks(const struct value *r, struct pd_repair_config *c)
{
    c->replicas = (unsigned)param_within(r, "repair.replicas", 1, PD_REPLICAS_MAX, c->replicas);
    c->down_ms = (uint64_t)param_within(r, "placement.max_down_ms", 0, 0x1p63, (double)c->down_ms);
    c->free_min = param_within(r, "placement.free_min", 0, 1, c->free_min);
}

unsigned pd_default_replicas(const struct pd *pd)
{
    return pd->config.repair.replicas;
}

/* ---- Drafts ---- */

static void copy_field(struct value *to, const struct value *from, const char *name)
{
    if (value_get(from, name) != NULL)
        value_put_copy(value_set(to, name), value_get(from, name));
}

/* Sets `ret` to a copy of a map without one key. Anything but a map counts as an empty one, as Lua's {} does. */
static void copy_without(struct value *ret, const struct value *map, struct bytes key)
{
    value_put_map(ret);
    for (size_t i = 0; map != NULL && map->kind == VALUE_MAP && i < map->count; i++)
        if (!bytes_equal(buf_bytes(&map->keys[i]), key))
            value_put_copy(value_set_bytes(ret, buf_bytes(&map->keys[i])), &map->items[i]);
}

/* Measures a value as a node will read it. SIZE_MAX: a node would refuse it. */
static size_t packed_size(const struct value *v)
{
    struct buf packed = { 0 };
    struct value *read = NULL;
    bool is_readable = value_pack(v, &packed) == ERR_OK &&
                       value_unpack(buf_bytes(&packed), &read, &(struct err){ 0 }) == ERR_OK;
    size_t size = is_readable ? packed.len : SIZE_MAX;
    value_free(read);
    buf_free(&packed);
    return size;
}

/* Gives the draft the files and parameters of `from`, and sets or removes the parameter that `change` names. */
static void put_content(struct value *draft, const struct value *from, const struct value *change)
{
    enum { SHORT_BYTES = 100 };
    struct bytes name = value_get_bytes(change, "name", BYTES(""));
    const struct value *value = value_get(change, "value");
    struct value *params = value_set(draft, "params");
    copy_without(params, value_get(from, "params"), name);
    if (value != NULL) {
        value_put_copy(value_set_bytes(params, name), value);
        value_put_bytes(value_set(draft, "sets"), name); /* its script must exist */
        if (packed_size(value) <= SHORT_BYTES)
            copy_field(draft, change, "value");
    } else if (change != NULL) {
        value_put_bytes(value_set(draft, "unsets"), utf8_cut(name, SHORT_BYTES));
    }
    copy_field(draft, from, "files");
}

static bool is_deeper_than(const struct value *v, int levels)
{
    for (size_t i = 0; (v->kind == VALUE_LIST || v->kind == VALUE_MAP) && i < v->count; i++)
        if (levels == 0 || is_deeper_than(&v->items[i], levels - 1))
            return true;
    return false;
}

static err_t check_size(const struct pd *pd, const struct value *draft, struct err *e)
{
    enum { LEVELS_MAX = 8 };
    const struct value *params = value_get(draft, "params");
    size_t room = pd->system.batch_bytes_max / 2; /* the write has other rows too */
    room = room > 0 && room < PD_REVISION_BYTES_MAX ? room : PD_REVISION_BYTES_MAX;
    if (value_get_bytes(draft, "message", BYTES("")).len > PD_REVISION_MESSAGE_MAX)
        return err_set(e, ERR_TOO_LARGE, "the message may have at most %d bytes",
                       PD_REVISION_MESSAGE_MAX);
    if (packed_size(params) > PD_REVISION_PARAMS_BYTES_MAX ||
        is_deeper_than(params, LEVELS_MAX + 1))
        return err_set(e, ERR_TOO_LARGE,
                       "parameters may have %d KiB together, and %d levels: put large tables into "
                       "a script",
                       PD_REVISION_PARAMS_BYTES_MAX >> 10, LEVELS_MAX);
    if (packed_size(draft) > room && pd_revision_app(draft) != PD_POLICY)
        return err_set(e, ERR_TOO_LARGE, "an app may have at most %zu KiB: keep data in keys",
                       room >> 10);
    if (packed_size(draft) > room)
        return err_set(e, ERR_TOO_LARGE,
                       "a pushed policy may have at most %zu KiB: leave out unchanged copies of "
                       "the shipped scripts",
                       room >> 10);
    return ERR_OK;
}

static err_t check_base(struct pd *pd, uint32_t app, uint64_t base, struct err *e)
{
    err_t rc = pd_check_leader(pd, e);
    const struct pd_history *h = pd_history_of(pd, app);
    uint64_t newest = pd_revision_number(h->next != NULL ? h->next : pd_history_last(h));
    if (rc != ERR_OK)
        return rc;
    if (h->is_dropped)
        return err_set(e, ERR_NOT_FOUND, "the namespace was dropped");
    if (h->next == NULL && base == newest)
        return ERR_OK;
    return err_set(e, ERR_FAILED_PRECONDITION,
                   "the %s was changed meanwhile, to revision %llu, so this change was not "
                   "made: see `flotilla %s history`, and try again",
                   pd_history_noun(app), (unsigned long long)newest, pd_history_noun(app));
}

static struct value *new_draft(struct pd *pd, uint32_t app, const char *action,
                               const struct value *arguments)
{
    struct value *draft = value_new(VALUE_MAP);
    const struct value *last = pd_history_last(pd_history_of(pd, app));
    double in_force = (double)pd_revision_number(last);
    if (app != PD_POLICY)
        value_set_u64(draft, "app", app);
    value_set_number(draft, "revision", in_force + 1);
    value_set_number(draft, "back", in_force);
    if (app == PD_POLICY && strcmp(action, "rollback") != 0 && pd_guards_is_on_trial(pd))
        value_set_number(draft, "baseline", (double)pd_revision_baseline(last));
    value_set_u64(draft, "stamp", pd->system.stamp(pd->system.self));
    value_set_number(draft, "at_ms", (double)pd_now_ms(pd));
    value_set_text(draft, "action", action);
    value_put_bytes(value_set(draft, "who"), value_get_bytes(arguments, "who", BYTES("")));
    value_put_bytes(value_set(draft, "message"), value_get_bytes(arguments, "message", BYTES("")));
    return draft;
}

/* Gives the draft the content of an earlier revision, with a `change` as for put_content(). */
static err_t restore(const struct pd *pd, struct value *draft, uint64_t number,
                     const struct value *change, struct err *e)
{
    struct value old = { 0 };
    err_t rc = pd_revisions_get(pd, pd_revision_app(draft), number, &old, e);
    put_content(draft, &old, change);
    if (change == NULL) {
        value_set_number(draft, "restores", (double)number);
        copy_field(draft, &old, "back");
        copy_field(draft, &old, "baseline");
    }
    value_put_nil(&old);
    return rc;
}

static err_t put_on_trial(struct value *draft, bool is_push, double ms, struct err *e)
{
    if (!(ms >= 60000 && ms <= 7 * 86400000.0))
        return err_set(e, ERR_INVALID_ARGUMENT, "a trial lasts from 1m to 7d");
    if (is_push && value_get(draft, "files") == NULL)
        return err_set(e, ERR_INVALID_ARGUMENT, "a push with a trial needs files");
    value_set_number(draft, "trial_ms", ms);
    return ERR_OK;
}

err_t pd_revisions_draft(struct pd *pd, uint32_t app, const char *action,
                         const struct value *arguments, struct value **ret, struct err *e)
{
    const struct value *in_force =
        pd_is_leader(pd) ? pd_history_last(pd_history_of(pd, app)) : NULL;
    uint64_t number = pd_revision_number(in_force),
             to = value_get_u64(arguments, "to", value_get_u64(in_force, "back", UINT64_MAX));
    err_t rc = check_base(pd, app, value_get_u64(arguments, "base", number), e);
    if (rc != ERR_OK)
        return rc;
    struct value *draft = new_draft(pd, app, action, arguments);
    bool is_push = strcmp(action, "push") == 0, is_set = strcmp(action, "set") == 0;
    if (is_push) {
        put_content(draft, arguments, /* change */ NULL);
        if (app == PD_POLICY && value_get_bool(arguments, "restored", false))
            value_set_bool(draft, "is_restored", true);
        if (app != PD_POLICY)
            value_put_map(value_set(draft, "params"));
    } else if (is_set) {
        rc = pd_revisions_check_confirmed(pd, e);
        if (rc == ERR_OK)
            rc = restore(pd, draft, number, arguments, e);
    } else if (to == UINT64_MAX) {
        rc = err_set(e, ERR_FAILED_PRECONDITION, "there is no change to undo: %s",
                     app != PD_POLICY ? "the namespace has no app"
                                      : "the nodes run their own folders and parameters");
    } else {
        value_put_nil(value_set(draft, "back"));
        rc = restore(pd, draft, to, /* change */ NULL, e);
    }
    if (rc == ERR_OK && app == PD_POLICY && (is_push || is_set) &&
        value_get(arguments, "trial_ms") != NULL)
        rc = put_on_trial(draft, is_push, value_get_number(arguments, "trial_ms", 0), e);
    if (rc == ERR_OK)
        rc = check_size(pd, draft, e);
    if (rc == ERR_OK)
        *ret = draft;
    else
        value_free(draft);
    return rc;
}

err_t pd_revisions_add(struct pd *pd, const struct value *draft, struct err *e)
{
    uint32_t app = pd_revision_app(draft);
    err_t rc = check_base(pd, app, pd_revision_number(draft) - 1, e);
    if (rc == ERR_OK && app != PD_POLICY)
        rc = pd_paused_check_writes(pd, e);
    if (rc != ERR_OK)
        return rc;
    struct pd_history *s = pd_history_to_change(pd, app);
    s->next = value_new(VALUE_NIL);
    copy_without(s->next, draft, BYTES("files"));
    if (value_get(draft, "files") != NULL) {
        must(value_pack(value_get(draft, "files"), &s->next_files));
        struct digest hash = digest_of(buf_bytes(&s->next_files));
        /* Apps with the same files get different rows, so that each can remove its own. */
        value_set_u64(s->next, "digest", (load_u64_be(hash.bytes) | 1) ^ (uint64_t)app << 1);
    }
    pd_schedule_save(pd);
    return ERR_OK;
}

bool pd_revisions_is_saving(const struct pd *pd, const struct value *draft)
{
    return pd_revision_stamp(pd_history_of(pd, pd_revision_app(draft))->next) ==
           pd_revision_stamp(draft);
}

/* ---- Plans, and the automatic rollback ---- */

bool pd_revisions_was_rolled_back(const struct pd *pd)
{
    return value_get_bool(pd_revisions_in_force(pd), "is_automatic", false);
}

err_t pd_revisions_check_confirmed(const struct pd *pd, struct err *e)
{
    if (!pd_revisions_was_rolled_back(pd))
        return ERR_OK;
    return err_set(e, ERR_FAILED_PRECONDITION,
                   "the policy was rolled back automatically: first push a corrected one, or "
                   "confirm that with `flotilla policy rollback`");
}

struct trial {
    struct pd *pd;
    struct value *rollback; /* the draft of an automatic one; else NULL, and `done` is called */
    bool is_of_parameter;
    void (*done)(void *user, err_t rc, const char *why, const struct buf *rules);
    void *user;
};

void pd_revisions_try_with(struct pd *pd, const struct pd_policy *policy)
{
    pd->trials = *policy;
}

static void begin_trial(struct trial t, const struct value *draft,
                        void (*judge)(void *trial, const struct pd_plan *plan))
{
    struct trial *copy = must_calloc(1, sizeof *copy);
    struct pd_view view = pd_view_for_policy(t.pd);
    *copy = t;
    view.trial = draft;
    view.pause_ms = 0; /* a pause would leave out most passes */
    t.pd->trials.plan(t.pd->trials.self, &view, judge, copy);
}

/* Returns true if the error says nothing about the scripts: this node is busy, or cannot load what another PD leader
 * has loaded. */
static bool is_fault_of_node(err_t rc)
{
    return rc == ERR_DEADLINE_EXCEEDED || rc == ERR_CANCELLED || rc == ERR_FAILED_PRECONDITION;
}

static bool do_whole_plans_fail(const struct pd_revisions *s)
{
    return s->failures > 0 && s->failed_rules.kind == VALUE_NIL;
}

/* Returns an error of the trial that the revision in force does not have; empty: none, or it is not known yet. */
static struct bytes find_new_error(const struct pd_revisions *s, const struct pd_plan *trial)
{
    const struct value *rules = trial->failed_rules, *known = &s->failed_rules;
    if (trial->rc == ERR_OK || is_fault_of_node(trial->rc) || s->awaits_plan ||
        do_whole_plans_fail(s))
        return BYTES("");
    if (rules == NULL)
        return bytes_from(trial->error, strcspn(trial->error, "\n"));
    for (size_t i = 0; i < rules->count; i++) {
        size_t k = 0;
        while (k < known->count &&
               !bytes_equal(buf_bytes(&known->keys[k]), buf_bytes(&rules->keys[i])))
            k++;
        if (k == known->count)
            return buf_bytes(&rules->items[i].bytes);
    }
    return BYTES("");
}

static void judge_change(void *user, const struct pd_plan *plan)
{
    struct trial *t = user;
    struct err e = { 0 };
    struct bytes error = find_new_error(&t->pd->revisions, plan);
    if (!pd_is_leader(t->pd))
        err_set(&e, ERR_NOT_LEADER, "another store is the PD leader");
    else if (t->is_of_parameter && error.len > 0)
        err_set(&e, ERR_SCRIPT,
                "nothing was changed, because plans would fail on this cluster: %.*s",
                (int)error.len, (const char *)error.data);
    t->done(t->user, e.code, e.msg, plan->rules);
    free(t);
}

void pd_revisions_try(struct pd *pd, const struct value *draft,
                      void (*done)(void *user, err_t rc, const char *why, const struct buf *rules),
                      void *user)
{
    const struct trial trial = {
        .pd = pd, .is_of_parameter = has_action(draft, "set"), .done = done, .user = user
    };
    if (!pd_is_leader(pd))
        done(user, ERR_NOT_LEADER, "another store is the PD leader", /* rules */ NULL);
    else if (pd->trials.plan == NULL)
        done(user, ERR_OK, "", /* rules */ NULL);
    else
        begin_trial(trial, draft, judge_change);
}

static void judge_rollback(void *user, const struct pd_plan *plan)
{
    struct trial *t = user;
    struct pd *pd = t->pd;
    bool is_due = pd_is_leader(pd) &&
                  (pd->revisions.failures > 0 || value_get(t->rollback, "by_guard") != NULL);
    bool is_better =
        plan->rc == ERR_OK || (plan->failed_rules != NULL && do_whole_plans_fail(&pd->revisions));
    if (is_due && !is_better)
        logger_warn(pd->log, "the policy is not rolled back: the revision before fails too",
                    logger_text("reason", plan->error));
    else if (is_due && pd_revisions_add(pd, t->rollback, &(struct err){ 0 }) == ERR_OK)
        logger_error(pd->log, "the pushed policy is rolled back",
                     logger_bytes("reason", value_get_bytes(t->rollback, "message", BYTES(""))));
    value_free(t->rollback);
    free(t);
}

/* Tries to restore the last accepted revision, but not its number of replicas: that could remove some. */
static void roll_back(struct pd *pd, struct bytes why, bool by_guard)
{
    char text[PD_REVISION_MESSAGE_MAX];
    const struct value *failed = pd_revisions_in_force(pd);
    const struct value *replicas = value_get(value_get(failed, "params"), "repair.replicas");
    uint64_t back = pd_revision_baseline(failed);
    struct value *draft = new_draft(pd, PD_POLICY, "rollback", NULL),
                 *change = value_new(VALUE_MAP);
    struct err e = { 0 };
    snprintf(text, sizeof text,
             by_guard ? "revision %llu failed its trial: %.*s"
                      : "the plans of revision %llu kept failing: %.*s",
             (unsigned long long)pd_revision_number(failed), (int)utf8_cut(why, 400).len,
             (const char *)why.data);
    if (by_guard)
        value_set_bool(draft, "by_guard", true);
    value_set_text(change, "name", "repair.replicas");
    if (replicas != NULL)
        value_put_copy(value_set(change, "value"), replicas);
    value_set_text(draft, "who", "automatic");
    value_set_text(draft, "message", text);
    value_set_bool(draft, "is_automatic", true);
    value_set_number(draft, "restores", (double)back);
    /* A person's rollback then completes this one, and does not undo a second change. */
    value_set_number(draft, "back", (double)back);
    if (pd->trials.plan != NULL && restore(pd, draft, back, change, &e) == ERR_OK)
        begin_trial((struct trial){ .pd = pd, .rollback = draft }, draft, judge_rollback);
    else
        value_free(draft);
    value_free(change);
}

void pd_revisions_fail_trial(struct pd *pd, struct bytes harm)
{
    roll_back(pd, harm, /* by_guard */ true);
}

bool pd_revisions_accept_plan(struct pd *pd, const struct pd_plan *plan)
{
    struct pd_revisions *s = &pd->revisions;
    const struct value *r = pd_revisions_in_force(pd);
    if (plan->revision != pd_revision_stamp(r))
        return false;
    s->awaits_plan = false;
    value_put_copy(&s->failed_rules,
                   plan->failed_rules != NULL ? plan->failed_rules : &(struct value){ 0 });
    if (is_fault_of_node(plan->rc))
        return true;
    s->failures = plan->rc != ERR_OK ? s->failures + 1 : 0;
    if (s->failures == 1)
        s->failing_since = env_now(pd->env);
    if (s->failures >= PD_ROLLBACK_AFTER_PLANS &&
        env_now(pd->env) - s->failing_since >= PD_ROLLBACK_AFTER_MS * MS &&
        (value_get(r, "digest") != NULL || pd_guards_is_on_trial(pd)) &&
        value_get(r, "restores") == NULL) {
        s->failing_since = env_now(pd->env); /* the next attempt waits as long again */
        const char *error = plan->error != NULL ? plan->error : "";
        roll_back(pd, bytes_from(error, strcspn(error, "\n")), /* by_guard */ false);
    }
    return true;
}

/* ---- For people ---- */

void pd_revisions_describe(const struct pd *pd, uint32_t app, struct value *ret)
{
    const struct pd_history *h = pd_history_of(pd, app);
    value_put_map(ret);
    if (app == PD_POLICY) {
        value_set_bool(ret, "is_on_trial", pd_guards_is_on_trial(pd));
        value_set_bool(ret, "needs_consent", true);
    }
    struct value *list = value_set_list(ret, "revisions");
    for (size_t i = h->count; i > 0; i--)
        copy_without(value_add(list), h->items[i - 1], BYTES("params"));
    list = value_set(ret, "nodes");
    value_put_list(list);
    for (size_t i = 0; i < pd->stores.count; i++) {
        const struct pd_store_status *s = pd->stores.items[i];
        if (s->saved_state == PD_STORE_REMOVED || (app != PD_POLICY && s->store.gateway))
            continue;
        uint64_t revision = app != PD_POLICY ? 0 : s->policy_revision;
        for (size_t k = 0; app != PD_POLICY && k < h->count; k++)
            if (pd_revision_since(h->items[k]) <= s->apps_stamp)
                revision = pd_revision_number(h->items[k]);
        struct value *node = value_add_map(list);
        value_set_u64(node, "id", s->store.id);
        value_set_bool(node, "is_up", pd_stores_is_up(s, env_now(pd->env)));
        value_set_number(node, "revision", (double)revision);
    }
}
