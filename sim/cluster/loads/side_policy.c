/* Two administrators push policies, set parameters and roll back, at the same time (pd/revisions.h). Each change has a
 * message of its own. At the end the history has every acknowledged change under its number and with its content, and
 * every node has the newest revision. No rollback leads to a revision that was still on trial. */
#include "side_int.h"

#include <inttypes.h>

#include "command.h"
#include "pd/revisions.h"

enum { CHANGES_MAX = 200, ADMINS = 2 };

struct change {
    enum action { PUSH, SET, ROLLBACK, ACTIONS } action;
    char text[24];     /* its message; also the text of the pushed file, or the value that is set */
    uint64_t revision; /* 0: it was not acknowledged */
};

struct policy {
    struct side_load load;
    struct change all[CHANGES_MAX];
    unsigned count;
    struct admin {
        struct sim_command *command; /* NULL: none runs */
        struct change *change;
    } admins[ADMINS];
};

static struct policy *policy_of(struct side_load *load)
{
    return container_of(load, struct policy, load);
}

static void start_change(struct policy *s, struct admin *a)
{
    static const char *const names[] = { "policy.push", "policy.set", "policy.rollback" };
    struct value *arguments = value_new(VALUE_MAP);
    struct change *x = a->change = &s->all[s->count++];
    x->action = (enum action)prng_below(&s->load.prng, ACTIONS);
    snprintf(x->text, sizeof x->text, "return { %u }", s->count);
    value_set_text(arguments, "message", x->text);
    if (x->action == PUSH) {
        struct value *files = value_set(arguments, "files"), *file;
        value_put_list(files);
        value_put_map(file = value_add(files));
        value_set_text(file, "name", "lib/side.lua");
        value_set_text(file, "text", x->text);
    } else if (x->action == SET) {
        value_set_text(arguments, "name", "side.text");
        value_set_text(arguments, "value", x->text);
    }
    if (x->action != ROLLBACK && prng_chance(&s->load.prng, 2, 3))
        value_set_number(arguments, "trial_ms", 60000.0 * s->count);
    a->command =
        sim_command_start(s->load.cluster, side_random_node(&s->load), names[x->action], arguments);
}

/* Returns true if no command of the administrator runs. */
static bool poll_admin(struct admin *a)
{
    if (a->command != NULL && sim_command_has_ended(a->command)) {
        a->change->revision = pd_revision_number(a->command->result);
        sim_command_free(a->command);
        a->command = NULL;
    }
    return a->command == NULL;
}

static void act(struct side_load *load)
{
    struct policy *s = policy_of(load);
    for (struct admin *a = s->admins; a < s->admins + ADMINS; a++)
        if (poll_admin(a) && s->count < CHANGES_MAX && prng_chance(&load->prng, 2, 3))
            start_change(s, a);
}

static bool has_change(const struct pd *pd, const struct change *x)
{
    struct value r = { 0 };
    bool has = pd_revisions_get(pd, PD_POLICY, x->revision, &r, &(struct err){ 0 }) == ERR_OK;
    const struct value *files = value_get(&r, "files");
    struct bytes message = value_get_bytes(&r, "message", BYTES("")), content = message;
    if (x->action == PUSH)
        content = value_get_bytes(files != NULL ? files->items : NULL, "text", BYTES(""));
    if (x->action == SET)
        content = value_get_bytes(value_get(&r, "params"), "side.text", BYTES(""));
    has = has && bytes_equal(message, BYTES(x->text)) && bytes_equal(content, message);
    value_put_nil(&r);
    return has;
}

/* Returns what is wrong with a revision, given the one that it has replaced; NULL: nothing. */
static const char *find_mistake(const struct value *r, const struct value *old)
{
    uint64_t back = pd_revision_baseline(r), old_back = pd_revision_baseline(old);
    double trial_ms = value_get_number(old, "trial_ms", 0);
    double lasted_ms = value_get_number(r, "at_ms", 0) - value_get_number(old, "at_ms", 0);
    if (value_get(r, "by_guard") != NULL)
        return trial_ms == 0 || value_get_u64(r, "restores", 0) != old_back
                   ? "undoes something else than a trial"
                   : NULL;
    if (value_get(r, "restores") != NULL || (trial_ms > 0 && back == old_back))
        return NULL;
    if (back != pd_revision_number(old))
        return "would be rolled back beyond an accepted revision";
    /* the clocks of two PD leaders differ */
    return trial_ms > 0 && lasted_ms < trial_ms / 2 ? "would be rolled back to a revision on trial"
                                                    : NULL;
}

static void check_rollbacks(struct side_load *load, const struct pd *pd)
{
    struct value history = { 0 }, baseline = { 0 };
    pd_revisions_describe(pd, PD_POLICY, &history);
    const struct value *all = value_get(&history, "revisions"); /* the newest first */
    for (size_t i = 0; i + 1 < all->count; i++) {
        const struct value *r = &all->items[i], *old = &all->items[i + 1];
        const char *mistake = find_mistake(r, old);
        if (mistake != NULL && pd_revision_number(old) + 1 == pd_revision_number(r))
            side_fail(load, "revision %" PRIu64 " %s", pd_revision_number(r), mistake);
    }
    if (value_get_bool(&history, "is_on_trial", false) &&
        pd_revisions_get(pd, PD_POLICY, pd_revision_baseline(all->items), &baseline,
                         &(struct err){ 0 }) != ERR_OK)
        side_fail(load, "the baseline of the trial is lost");
    value_put_nil(&baseline);
    value_put_nil(&history);
}

/* Returns the placement driver of the PD leader, if all running nodes have its revision. */
static struct pd *find_agreed_pd(struct sim_cluster *c)
{
    unsigned leader;
    struct pd *pd = side_find_pd(c, &leader);
    for (unsigned node = 0; pd != NULL && node < sim_cluster_config(c)->nodes; node++) {
        struct sim_command *status = sim_command_start(c, node, "status", NULL);
        if (status->result != NULL && value_get_u64(status->result, "policy_revision", 0) !=
                                          pd_revision_number(pd_revisions_in_force(pd)))
            pd = NULL;
        sim_command_free(status);
    }
    return pd;
}

static void finish(struct side_load *load)
{
    struct policy *s = policy_of(load);
    struct pd *pd;
    for (struct admin *a = s->admins; a < s->admins + ADMINS; a++)
        while (!poll_admin(a))
            sim_cluster_run(load->cluster, SECOND);
    for (unsigned tries = 0; (pd = find_agreed_pd(load->cluster)) == NULL && tries < 60; tries++)
        sim_cluster_run(load->cluster, SECOND);
    if (pd == NULL)
        side_fail(load, "after all faults ended, the nodes have different revisions of the policy");
    else
        check_rollbacks(load, pd);
    for (const struct change *x = s->all; pd != NULL && x < s->all + s->count; x++) {
        if (x->revision == 0 ||
            x->revision + PD_REVISIONS_KEPT - 1 <= pd_revision_number(pd_revisions_in_force(pd)))
            continue; /* a baseline may have the place of the oldest */
        if (!has_change(pd, x))
            side_fail(load, "revision %" PRIu64 " was acknowledged, and is lost", x->revision);
        load->checked++;
    }
}

static void free_policy(struct side_load *load)
{
    for (size_t i = 0; i < ADMINS; i++)
        sim_command_free(policy_of(load)->admins[i].command);
}

const struct side_ops side_policy = { .size = sizeof(struct policy),
                                      .pause_ns = 10 * SECOND,
                                      .act = act,
                                      .finish = finish,
                                      .free = free_policy };
