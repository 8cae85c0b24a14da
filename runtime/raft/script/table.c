/* Runs etcd-io/raft's tests of quorums and configuration changes. Committed indexes and votes are also computed in
 * other ways, which must give the same result:
 *
 *   symmetry            with the two halves of the configuration exchanged
 *   self-joint quorum   with the same half twice
 *   definition          only committed indexes: by counting the members that have reached each index
 *   lowering            only committed indexes: after one index below the result was set to 0
 *
 * A different result is printed, so that the output no longer matches the expected text. */
#include "script.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/must.h"
#include "conf.h"
#include "quorum.h"

struct table {
    struct raft_conf conf;
    /* number of run_change() calls so far; it serves as the last index of an imaginary log */
    raft_index command_count;
    struct raft_peer_status peers[RAFT_MAX_PEERS];
};

struct table *table_new(void)
{
    struct table *t = must_calloc(1, sizeof *t);
    return t;
}

void table_free(struct table *table)
{
    free(table);
}

/* ---- Quorums ---- */

struct quorum_case {
    unsigned n; /* members, in the order of the arguments */
    raft_id id[RAFT_MAX_PEERS];
    uint16_t cfg, cfgj; /* masks of the two halves of a joint configuration (etcd's names) */
    /* the index or vote of each member; 0: not known; votes: 1 is no, 2 is yes */
    raft_index value[RAFT_MAX_PEERS];
    bool joint; /* the command has the argument `cfgj` */
};

/* Returns the position of member `id` in `c->id`. Adds the member if it is new. */
static unsigned case_place(struct quorum_case *c, raft_id id)
{
    unsigned place = 0;
    while (place < c->n && c->id[place] != id)
        place++;
    if (place == c->n) {
        if (c->n == RAFT_MAX_PEERS)
            abort();
        /* in the order of the arguments, because the values have that order too */
        c->id[c->n++] = id;
    }
    return place;
}

/* Returns a mask of the members that an argument lists, and adds them to the case. The word `zero` stands for none. */
static uint16_t case_add_members(struct quorum_case *c, const struct script_arg *arg)
{
    uint16_t set = 0;
    for (unsigned i = 0; arg != NULL && i < arg->count; i++)
        if (strcmp(arg->value[i], "zero") != 0)
            set |= (uint16_t)(1u << case_place(c, strtoul(arg->value[i], NULL, 10)));
    return set;
}

/* Reads the value of a member: an index, or a vote (y, n). 0: not known. */
static raft_index case_value(const char *text)
{
    if (strcmp(text, "y") == 0)
        return 2;
    if (strcmp(text, "n") == 0)
        return 1;
    return strcmp(text, "_") == 0 ? 0 : strtoul(text, NULL, 10);
}

/* Reads the members and their values from the arguments of a command. `values`: the name of the argument that has the
 * values. Returns false if there are more or fewer values than members. */
static bool case_read(const struct script_cmd *cmd, const char *values, struct quorum_case *c,
                      struct buf *out)
{
    const struct script_arg *arg = script_arg(cmd, values);
    *c = (struct quorum_case){ .joint = script_arg(cmd, "cfgj") != NULL };
    c->cfg = case_add_members(c, script_arg(cmd, "cfg"));
    c->cfgj = case_add_members(c, script_arg(cmd, "cfgj"));
    if ((arg != NULL ? arg->count : 0) != c->n) {
        say(out, "error: mismatched input (explicit or _) for %u voters", c->n);
        return false;
    }
    for (unsigned i = 0; arg != NULL && i < arg->count; i++)
        c->value[i] = case_value(arg->value[i]);
    return true;
}

/* Draws etcd's bar chart: one line for each member, in the order of ids. The length of a member's bar is the number of
 * members with a lower value. Of several members with the same value, only the first has a bar. */
static void draw_bars(const struct quorum_case *c, struct buf *out)
{
    unsigned printed = 0;
    if (c->n == 0) {
        say(out, "<empty majority quorum>");
        return;
    }
    say(out, "%*s    idx\n", (int)c->n, "");
    for (raft_id id = 0; printed < c->n; id++)
        for (unsigned i = 0; i < c->n; i++) {
            if (c->id[i] != id)
                continue;
            unsigned bar = 0;
            bool is_repeated = false; /* only the first of several equal values has a bar */
            for (unsigned k = 0; k < c->n; k++) {
                bar += c->value[k] < c->value[i];
                is_repeated = is_repeated || (c->value[k] == c->value[i] && c->id[k] < id);
            }
            bar = is_repeated ? 0 : bar;
            if (c->value[i] == 0) {
                say(out, "?%*s", (int)c->n, "");
            } else {
                for (unsigned k = 0; k < bar; k++)
                    say(out, "x");
                say(out, ">%*s", (int)(c->n - bar), "");
            }
            say(out, " %5" PRIu64 "    (id=%" PRIx64 ")\n", c->value[i], id);
            printed++;
        }
}

/* Prints a committed index. `via`: the name of the cross-check that has computed it; NULL: it is the main result. */
static void say_index(struct buf *out, raft_index index, const char *via)
{
    if (index == UINT64_MAX)
        say(out, "∞");
    else
        say(out, "%" PRIu64, index);
    say(out, via != NULL ? " <-- via %s\n" : "\n", via);
}

/* Returns the largest index that a majority has reached, by counting the members for each index. `half`: mask of the
 * voters in one half of a joint configuration. */
static raft_index committed_by_definition(uint16_t half, const raft_index *value)
{
    /* an empty half sets no limit */
    raft_index committed = half == 0 ? UINT64_MAX : 0;
    for (unsigned i = 0; i < RAFT_MAX_PEERS; i++) {
        unsigned reached = 0, members = 0;
        for (unsigned k = 0; k < RAFT_MAX_PEERS; k++)
            if (half >> k & 1) {
                members++;
                reached += value[k] >= value[i];
            }
        if ((half >> i & 1) && reached > members / 2 && value[i] > committed)
            committed = value[i];
    }
    return committed;
}

/* Prints the committed index. It is also computed in four equivalent ways, as cross-checks. A cross-check that
 * disagrees prints its result first, which fails the test. */
static void run_committed(const struct script_cmd *cmd, struct buf *out)
{
    struct quorum_case c;
    if (!case_read(cmd, "idx", &c, out))
        return;
    draw_bars(&c, out);
    raft_index index = quorum_committed(c.cfg, c.cfgj, c.value);
    /* in a joint configuration, the lower index of the two halves counts */
    raft_index a = committed_by_definition(c.cfg, c.value),
               b = committed_by_definition(c.cfgj, c.value);
    if ((a < b ? a : b) != index)
        say_index(out, a < b ? a : b, "definition");
    if (quorum_committed(c.cfgj, c.cfg, c.value) != index)
        say_index(out, quorum_committed(c.cfgj, c.cfg, c.value), "symmetry");
    if (!c.joint && quorum_committed(c.cfg, c.cfg, c.value) != index)
        say_index(out, quorum_committed(c.cfg, c.cfg, c.value), "self-joint quorum");
    /* lowering an index that is already below the result must not change the result */
    for (unsigned i = 0; i < c.n; i++)
        if (index != UINT64_MAX && c.value[i] < index) {
            struct quorum_case lower = c;
            lower.value[i] = 0;
            if (quorum_committed(c.cfg, c.cfgj, lower.value) != index)
                say_index(out, quorum_committed(c.cfg, c.cfgj, lower.value), "lowering");
        }
    say_index(out, index, NULL);
}

static const char *vote_name(enum quorum_vote vote)
{
    return vote == QUORUM_WON ? "VoteWon" : vote == QUORUM_LOST ? "VoteLost" : "VotePending";
}

/* Prints the result of a vote. It is also computed in two equivalent ways, as cross-checks. A cross-check that
 * disagrees prints its result first, which fails the test. */
static void run_vote(const struct script_cmd *cmd, struct buf *out)
{
    struct quorum_case c;
    uint16_t yes = 0, no = 0;
    if (!case_read(cmd, "votes", &c, out))
        return;
    for (unsigned i = 0; i < c.n; i++) {
        yes |= (uint16_t)((c.value[i] == 2) << i);
        no |= (uint16_t)((c.value[i] == 1) << i);
    }
    enum quorum_vote vote = quorum_vote(c.cfg, c.cfgj, yes, no);
    if (quorum_vote(c.cfgj, c.cfg, yes, no) != vote)
        say(out, "%s <-- via symmetry\n", vote_name(quorum_vote(c.cfgj, c.cfg, yes, no)));
    if (!c.joint && quorum_vote(c.cfg, c.cfg, yes, no) != vote)
        say(out, "%s <-- via self-joint quorum\n", vote_name(quorum_vote(c.cfg, c.cfg, yes, no)));
    say(out, "%s\n", vote_name(vote));
}

/* ---- Configuration changes ---- */

/* Replaces the configuration. `added`: mask of the new members, whose progress begins anew. */
static void replace_conf(struct table *t, const struct raft_conf *conf, uint16_t added)
{
    struct raft_peer_status peers[RAFT_MAX_PEERS] = { 0 };
    for (unsigned i = 0; i < conf->n; i++) {
        int old = conf_find(&t->conf, conf->id[i]);
        if (old >= 0 && !(added & conf_bit(i)))
            peers[i] = t->peers[old];
        else
            peers[i] =
                (struct raft_peer_status){ .next = t->command_count > 1 ? t->command_count : 1,
                                           .active = true };
        peers[i].id = conf->id[i];
        peers[i].learner = (conf->learners & conf_bit(i)) != 0;
    }
    t->conf = *conf;
    memcpy(t->peers, peers, sizeof peers);
}

/* Runs a command that changes the configuration, and prints the new configuration, or why it is refused. */
static void run_change(struct table *t, const struct script_cmd *cmd, struct buf *out)
{
    struct raft_cc_one change[RAFT_MAX_PEERS];
    unsigned n = parse_changes(cmd->input, change);
    struct raft_conf conf;
    uint16_t added = 0;
    const char *why;
    if (strcmp(cmd->name, "simple") == 0)
        why = conf_simple(&t->conf, change, n, &conf, &added);
    else if (strcmp(cmd->name, "enter-joint") == 0)
        why = conf_enter_joint(&t->conf, script_flag(cmd, "autoleave"), change, n, &conf, &added);
    else if (n > 0)
        why = "this command takes no input";
    else
        why = conf_leave_joint(&t->conf, &conf, &added);
    if (why != NULL) {
        say(out, "%s\n", why);
    } else {
        replace_conf(t, &conf, added);
        print_conf(out, &t->conf);
        say(out, "\n");
        for (unsigned i = 0; i < t->conf.n; i++)
            print_progress(out, &t->peers[i]);
    }
    t->command_count++; /* so a member's printed `next` tells which command has added it */
}

bool table_run(struct table *table, const struct script_cmd *cmd, struct buf *out)
{
    if (strcmp(cmd->name, "committed") == 0)
        run_committed(cmd, out);
    else if (strcmp(cmd->name, "vote") == 0)
        run_vote(cmd, out);
    else if (strcmp(cmd->name, "simple") == 0 || strcmp(cmd->name, "enter-joint") == 0 ||
             strcmp(cmd->name, "leave-joint") == 0)
        run_change(table, cmd, out);
    else
        return false;
    return true;
}
