/* The commands of a script (script.h): what each does to the nodes. */
#include "script_int.h"

#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

#include "base/must.h"

/* ---- Nodes ---- */

static struct node *node_of(struct script_nodes *env, unsigned long id)
{
    if (id == 0 || id > env->n) {
        fprintf(stderr, "raft_script: there is no node %lu\n", id);
        exit(2);
    }
    return env->nodes[id - 1];
}

/* Returns the node that the command's first argument names. */
static struct node *first_node(struct script_nodes *env, const struct script_cmd *cmd)
{
    return node_of(env, cmd->nargs > 0 ? strtoul(cmd->args[0].key, NULL, 10) : 0);
}

/* Adds the members that `arg` lists, as voters or learners. */
static void conf_add(struct raft_conf *c, const struct script_arg *arg, bool learner)
{
    for (unsigned i = 0; arg != NULL && i < arg->count; i++) {
        raft_id id = strtoul(arg->value[i], NULL, 10);
        unsigned place = c->n++;
        if (place > 0 && c->id[place - 1] > id)
            abort(); /* the scripts list ids in ascending order */
        c->id[place] = id;
        if (learner)
            c->learners |= (uint16_t)(1u << place);
        else
            c->voters |= (uint16_t)(1u << place);
    }
}

static void cmd_add_nodes(struct script_nodes *env, const struct script_cmd *cmd, struct buf *out)
{
    unsigned long count = strtoul(cmd->args[0].key, NULL, 10);
    struct raft_conf conf = { 0 };
    const struct script_arg *voters = script_arg(cmd, "voters"),
                            *learners = script_arg(cmd, "learners");
    unsigned long index = script_number(cmd, "index", 0);
    (void)out;
    conf_add(&conf, voters, /* learner */ false);
    conf_add(&conf, learners, /* learner */ true);
    unsigned flags = 0;
    flags |= script_flag(cmd, "prevote") ? RAFT_PREVOTE : 0u;
    flags |= script_flag(cmd, "checkquorum") ? RAFT_CHECK_QUORUM : 0u;
    flags |= script_flag(cmd, "async-storage-writes") ? RAFT_ASYNC : 0u;
    flags |= script_flag(cmd, "step-down-on-removal") ? RAFT_STEP_DOWN_ON_REMOVAL : 0u;
    flags |= script_flag(cmd, "transfer-on-removal") ? RAFT_TRANSFER_ON_REMOVAL : 0u;
    flags |= script_flag(cmd, "commit-in-vote") ? RAFT_COMMIT_IN_VOTE : 0u;
    flags |= script_flag(cmd, "disable-conf-change-validation") ? RAFT_NO_CONF_CHECK : 0u;
    if (strcmp(script_value(cmd, "read-only", "safe"), "lease-based") == 0)
        flags |= RAFT_LEASE_READ;
    for (unsigned long i = 0; i < count && env->n < NODES_MAX; i++) {
        struct raft_snap snap = { .index = index, .term = 1, .conf = conf };
        struct raft_cfg cfg = {
            .id = env->n + 1,
            .seed = 1,
            .election_tick = (uint16_t)script_number(cmd, "election-tick", 3),
            .heartbeat_tick = (uint16_t)script_number(cmd, "heartbeat-tick", 1),
            .no_jitter = env->no_jitter,
            .flags = flags,
            .max_inflight_msgs = (uint32_t)script_number(cmd, "inflight", INT32_MAX),
            .max_msg_bytes = script_number(cmd, "max-size-per-msg", 0),
            .max_apply_bytes = script_number(cmd, "max-committed-size-per-ready", 0),
        };
        env->nodes[env->n] = node_new(env, &cfg, index > 0 ? &snap : NULL);
        env->n++;
    }
}

/* ---- Delivering messages ---- */

/* Returns the error message that etcd's scripts expect; NULL: no error. */
static const char *etcd_error_text(err_t rc)
{
    switch (rc) {
    case ERR_OK:
        return NULL;
    case ERR_UNAVAILABLE:
    case ERR_SERVER_IS_BUSY:
        return "raft proposal dropped";
    case ERR_NOT_FOUND:
        return "raft: cannot step as peer not found";
    default:
        return err_name(rc);
    }
}

/* Delivers up to `limit` messages that are in transit to node `to`. `type`: only messages of this type; -1: all.
 * `drop`: drops the messages instead, except local ones (local_message()). Returns how many were delivered or
 * dropped. */
static unsigned deliver(struct script_nodes *env, raft_id to, int type, bool drop,
                        unsigned long limit, struct buf *out)
{
    struct queue taken = { 0 };
    for (size_t i = 0; i < env->flight.n && taken.n < limit;) {
        const struct raft_msg *m = &env->flight.items[i].m;
        if (m->to == to && !(drop && local_message(m)) && (type < 0 || m->type == type))
            queue_push(&taken, queue_take(&env->flight, i));
        else
            i++;
    }
    for (size_t i = 0; i < taken.n; i++) {
        struct wire *w = &taken.items[i];
        if (drop)
            say(out, "dropped: ");
        print_message(out, w, "");
        say(out, "\n");
        if (!drop) {
            const char *why = etcd_error_text(raft_step(node_of(env, to)->r, wire_msg(w)));
            if (why != NULL)
                say(out, "%s\n", why);
        }
    }
    unsigned n = (unsigned)taken.n;
    queue_free(&taken);
    return n;
}

/* Delivers the messages to the nodes in the arguments. `deliver-msgs 1 2 drop=(3)` also drops those to node 3. */
static void cmd_deliver(struct script_nodes *env, const struct script_cmd *cmd, struct buf *out)
{
    unsigned handled = 0;
    int type = -1;
    unsigned long limit = script_number(cmd, "n", ULONG_MAX);
    if (script_arg(cmd, "type") != NULL)
        type = parse_type(script_value(cmd, "type", ""));
    for (unsigned a = 0; a < cmd->nargs; a++) {
        const struct script_arg *arg = &cmd->args[a];
        if (arg->count == 0) /* an argument without `=` is a node id */
            handled +=
                deliver(env, strtoul(arg->key, NULL, 10), type, /* drop */ false, limit, out);
        for (unsigned i = 0; strcmp(arg->key, "drop") == 0 && i < arg->count; i++)
            handled +=
                deliver(env, strtoul(arg->value[i], NULL, 10), type, /* drop */ true, limit, out);
    }
    if (handled == 0)
        say(out, "no messages\n");
}

/* Appends `from` to `out` with every line indented by two spaces. Clears `from`. */
static void say_indented(struct buf *out, struct buf *from)
{
    bool at_line_start = true;
    for (size_t i = 0; i < from->len; i++) {
        if (at_line_start)
            say(out, "  ");
        at_line_start = from->data[i] == '\n';
        must_append(out, bytes_from(from->data + i, 1));
    }
    if (!at_line_start)
        say(out, "\n");
    buf_clear(from);
}

/* Returns true if a message to node `id` is on its way. */
static bool has_message(const struct script_nodes *env, raft_id id)
{
    for (size_t i = 0; i < env->flight.n; i++)
        if (env->flight.items[i].m.to == id)
            return true;
    return false;
}

/* Handles the Readys of these nodes, the messages to them, and the jobs of their storage threads, until nothing is
 * left. */
static void stabilize(struct script_nodes *env, struct node **nodes, unsigned n, struct buf *out)
{
    struct buf text = { 0 };
    for (bool done = false; !done;) {
        done = true;
        for (unsigned i = 0; i < n; i++)
            if (raft_has_ready(nodes[i]->r)) {
                say(out, "> %" PRIu64 " handling Ready\n", nodes[i]->id);
                node_handle_ready(env, nodes[i], &text);
                say_indented(out, &text);
                done = false;
            }
        for (unsigned i = 0; i < n; i++)
            if (has_message(env, nodes[i]->id)) {
                say(out, "> %" PRIu64 " receiving messages\n", nodes[i]->id);
                deliver(env, nodes[i]->id, /* type */ -1, /* drop */ false, ULONG_MAX, &text);
                say_indented(out, &text);
                done = false;
            }
        for (unsigned thread = 0; thread < 2; thread++)
            for (unsigned i = 0; i < n; i++) {
                struct queue *work = thread == 0 ? &nodes[i]->append_work : &nodes[i]->apply_work;
                if (work->n == 0)
                    continue;
                say(out, "> %" PRIu64 " processing %s thread\n", nodes[i]->id,
                    thread == 0 ? "append" : "apply");
                while (work->n > 0) {
                    node_run_storage_job(env, nodes[i], /* append */ thread == 0, &text);
                    say_indented(out, &text);
                }
                done = false;
            }
    }
    buf_free(&text);
}

/* Stabilizes the nodes in the arguments, or all nodes if none is named. */
static void cmd_stabilize(struct script_nodes *env, const struct script_cmd *cmd, struct buf *out)
{
    struct node *nodes[NODES_MAX];
    unsigned n = 0;
    for (unsigned i = 0; i < cmd->nargs; i++)
        if (cmd->args[i].count == 0) /* an argument without `=` is a node id */
            nodes[n++] = node_of(env, strtoul(cmd->args[i].key, NULL, 10));
    if (n == 0)
        for (; n < env->n; n++)
            nodes[n] = env->nodes[n];
    size_t before = out->len;
    stabilize(env, nodes, n, out);
    if (strcmp(script_value(cmd, "log-level", ""), "none") == 0)
        out->len = before;
}

/* ---- The other commands ---- */

/* Runs process-ready, process-append-thread or process-apply-thread for the nodes in the arguments. */
static void cmd_process(struct script_nodes *env, const struct script_cmd *cmd, struct buf *out)
{
    struct buf text = { 0 };
    bool several = cmd->nargs > 1;
    bool ready = strcmp(cmd->name, "process-ready") == 0;
    bool append = strcmp(cmd->name, "process-append-thread") == 0;
    for (unsigned i = 0; i < cmd->nargs; i++) {
        struct node *node = node_of(env, strtoul(cmd->args[i].key, NULL, 10));
        if (several)
            say(out, "> %" PRIu64 " %s\n", node->id,
                ready    ? "handling Ready"
                : append ? "processing append thread"
                         : "processing apply thread");
        if (ready)
            node_handle_ready(env, node, &text);
        else
            node_run_storage_job(env, node, append, &text);
        if (several)
            say_indented(out, &text);
        else
            say(out, "%.*s", (int)text.len, (const char *)text.data);
        buf_clear(&text);
    }
    buf_free(&text);
}

static void say_error(struct buf *out, err_t rc)
{
    if (rc != ERR_OK)
        say(out, "%s", etcd_error_text(rc));
}

static void cmd_propose(struct script_nodes *env, const struct script_cmd *cmd, struct buf *out)
{
    const char *text = cmd->nargs > 1 ? cmd->args[1].key : "";
    struct raft_ent ent = { .type = RAFT_ENT_NORMAL, .data = text, .len = (uint32_t)strlen(text) };
    say_error(out, raft_propose(first_node(env, cmd)->r, &ent, 1));
}

static void cmd_propose_conf(struct script_nodes *env, const struct script_cmd *cmd,
                             struct buf *out)
{
    struct raft_cc cc = { 0 };
    const char *transition = script_value(cmd, "transition", "auto");
    if (strcmp(transition, "implicit") == 0)
        cc.transition = RAFT_CC_IMPLICIT;
    else if (strcmp(transition, "explicit") == 0)
        cc.transition = RAFT_CC_EXPLICIT;
    cc.n = (uint8_t)parse_changes(cmd->input, cc.change);
    /* etcd has two encodings of changes: ConfChange (`v1`) and ConfChangeV2. This library has one. A `v1` change gets
     * one byte of context, so that print_entry() can print etcd's name for it. */
    bool is_v1 = script_flag(cmd, "v1");
    say_error(out, raft_propose_conf(first_node(env, cmd)->r, &cc, bytes_from("1", is_v1 ? 1 : 0)));
}

static void cmd_status(struct script_nodes *env, const struct script_cmd *cmd, struct buf *out)
{
    struct raft_status s;
    raft_status(first_node(env, cmd)->r, &s);
    for (unsigned i = 0; s.role == RAFT_LEADER && i < s.conf.n; i++)
        print_progress(out, &s.peers[i]);
}

static void cmd_raft_state(struct script_nodes *env, const struct script_cmd *cmd, struct buf *out)
{
    (void)cmd;
    for (unsigned i = 0; i < env->n; i++) {
        struct raft_status s;
        bool voter = false;
        raft_status(env->nodes[i]->r, &s);
        for (unsigned p = 0; p < s.conf.n; p++)
            voter = voter || (s.conf.id[p] == s.id && ((s.conf.voters | s.conf.outgoing) >> p & 1));
        say(out, "%" PRIu64 ": %s (%s) Term:%" PRIu64 " Lead:%" PRIu64 "%s\n", s.id,
            role_name(s.role), voter ? "Voter" : "Non-Voter", s.term, s.lead,
            raft_asleep(env->nodes[i]->r) ? " asleep" : "");
    }
}

/* `compact NODE INDEX`: drops the entries up to INDEX from the node's log, and prints the rest. */
static void cmd_compact(struct script_nodes *env, const struct script_cmd *cmd, struct buf *out)
{
    struct node *node = first_node(env, cmd);
    raft_index index = strtoul(cmd->args[1].key, NULL, 10);
    raft_term term;
    if (!raft_term_of(node->r, index, &term) || raft_compacted(node->r, index) != ERR_OK) {
        say(out, "cannot compact to %" PRIu64, index);
        return;
    }
    ents_drop(node->stable, &node->nstable, &node->stable_first, index);
    ents_drop(node->cache, &node->ncache, &node->cache_first, index);
    node->stable_base_term = term;
    node_print_log(node, out);
}

/* `send-snapshot FROM TO`: sends the applied state of node FROM, although its Raft group has not asked for this. */
static void cmd_send_snapshot(struct script_nodes *env, const struct script_cmd *cmd,
                              struct buf *out)
{
    struct node *node = first_node(env, cmd);
    struct raft_status s;
    raft_status(node->r, &s);
    struct raft_msg m = { .type = RAFT_MSG_SNAP,
                          .from = node->id,
                          .to = strtoul(cmd->args[1].key, NULL, 10),
                          .term = s.term,
                          .snap = &node->applied.meta };
    struct wire w = node_wire(node, &m);
    print_message(out, &w, "");
    to_flight(env, w);
}

/* Crashes a node and opens it again. The jobs of its append thread are finished before the crash; with `lose=unsynced`
 * they are lost. */
static void cmd_restart(struct script_nodes *env, const struct script_cmd *cmd, struct buf *out)
{
    struct node *node = first_node(env, cmd);
    (void)out;
    raft_close(node->r);
    node->r = NULL;
    bool lose = strcmp(script_value(cmd, "lose", ""), "unsynced") == 0;
    while (node->append_work.n > 0) {
        struct wire w = queue_take(&node->append_work, 0);
        struct raft_msg *m = wire_msg(&w);
        struct raft_hs hs = { m->term, m->vote, m->commit };
        /* term 0: the job has no hard state */
        if (!lose)
            node_store(node, m->term != 0 ? &hs : NULL, w.ents, m->nents, m->snap);
        wire_free(&w);
    }
    queue_free(&node->apply_work);
    /* a crash also loses the messages between the node and its storage threads */
    for (size_t i = 0; i < env->flight.n;) {
        if (env->flight.items[i].m.to == node->id && local_message(&env->flight.items[i].m)) {
            struct wire w = queue_take(&env->flight, i);
            wire_free(&w);
        } else {
            i++;
        }
    }
    /* the log in memory becomes a copy of the log on disk */
    ents_drop(node->cache, &node->ncache, &node->cache_first,
              node->ncache > 0 ? node->cache_first + node->ncache - 1 : 0);
    node->ncache = 0;
    node->cache_first = node->stable_first;
    ents_put(&node->cache, &node->ncache, &node->cache_cap, &node->cache_first, node->stable,
             (uint32_t)node->nstable);
    node_open(node, /* restarted */ true);
}

/* Divides the nodes into parts that cannot reach each other, for example `partition (1,2)|(3)`. Drops the messages that
 * are in transit between the parts. */
static void cmd_partition(struct script_nodes *env, const struct script_cmd *cmd, struct buf *out)
{
    unsigned part = 0;
    (void)out;
    for (unsigned a = 0; a < cmd->nargs; a++)
        for (const char *at = cmd->args[a].key; *at != '\0';) {
            size_t digits = strspn(at, "0123456789");
            if (digits > 0)
                env->partition_of[strtoul(at, NULL, 10) % (NODES_MAX + 1)] = part;
            else if (*at == '(')
                part++;
            at += digits > 0 ? digits : 1;
        }
    for (size_t i = 0; i < env->flight.n;) {
        const struct raft_msg *m = &env->flight.items[i].m;
        if (!local_message(m) && cut_off(env, m->from, m->to)) {
            struct wire w = queue_take(&env->flight, i);
            wire_free(&w);
        } else {
            i++;
        }
    }
}

/* Duplicates all messages that are in transit to a node, except local ones (local_message()). */
static void cmd_dup(struct script_nodes *env, const struct script_cmd *cmd, struct buf *out)
{
    raft_id to = strtoul(cmd->args[0].key, NULL, 10);
    size_t n = env->flight.n;
    (void)out;
    for (size_t i = 0; i < n; i++)
        if (env->flight.items[i].m.to == to && !local_message(&env->flight.items[i].m)) {
            struct wire w;
            wire_copy(&w, &env->flight.items[i]);
            queue_push(&env->flight, w);
        }
}

/* Puts all messages in transit into a random order. The same `seed` gives the same order. */
static void cmd_shuffle(struct script_nodes *env, const struct script_cmd *cmd, struct buf *out)
{
    uint64_t x = script_number(cmd, "seed", 1);
    (void)out;
    for (size_t i = env->flight.n; i > 1; i--) {
        x = x * 6364136223846793005u + 1442695040888963407u; /* a linear congruential generator */
        size_t j = (size_t)((x >> 33) % i);
        struct wire t = env->flight.items[i - 1];
        env->flight.items[i - 1] = env->flight.items[j];
        env->flight.items[j] = t;
    }
}

/* Runs a command that is a single function call. */
static void cmd_simple(struct script_nodes *env, const struct script_cmd *cmd, struct buf *out)
{
    const char *name = cmd->name;
    if (strcmp(name, "transfer-leadership") == 0) {
        struct node *from = node_of(env, script_number(cmd, "from", 0));
        say_error(out, raft_transfer(from->r, script_number(cmd, "to", 0)));
        return;
    }
    struct node *node = first_node(env, cmd);
    /* the second argument: a node id, or for read-index the `ctx` that identifies the read */
    raft_id peer = cmd->nargs > 1 ? strtoul(cmd->args[1].key, NULL, 10) : RAFT_NONE;
    if (strcmp(name, "campaign") == 0)
        say_error(out, raft_campaign(node->r));
    else if (strcmp(name, "tick-heartbeat") == 0)
        raft_tick(node->r, node->cfg.heartbeat_tick);
    else if (strcmp(name, "tick-election") == 0)
        raft_tick(node->r, node->cfg.election_tick);
    else if (strcmp(name, "set-randomized-election-timeout") == 0)
        raft_set_election_timeout(node->r, (uint32_t)script_number(cmd, "timeout", 3));
    else if (strcmp(name, "forget-leader") == 0)
        say(out, "%s",
            raft_forget_leader(node->r) == ERR_OK
                ? ""
                : "ERROR ignoring MsgForgetLeader due to ReadOnlyLeaseBased");
    else if (strcmp(name, "report-unreachable") == 0)
        raft_unreachable(node->r, peer);
    else if (strcmp(name, "report-snapshot") == 0)
        raft_snap_done(node->r, peer, cmd->nargs > 2 && strcmp(cmd->args[2].key, "ok") == 0);
    else if (strcmp(name, "read-index") == 0)
        say_error(out, raft_read_index(node->r, peer));
    else if (strcmp(name, "raft-log") == 0)
        node_print_log(node, out);
    else
        abort();
}

static void cmd_tick(struct script_nodes *env, const struct script_cmd *cmd, struct buf *out)
{
    (void)out;
    raft_tick(first_node(env, cmd)->r, (uint32_t)script_number(cmd, "n", 1));
}

static void cmd_sleep(struct script_nodes *env, const struct script_cmd *cmd, struct buf *out)
{
    err_t rc = raft_sleep(first_node(env, cmd)->r);
    if (rc != ERR_OK)
        say(out, "%s", err_name(rc));
}

static void cmd_wake(struct script_nodes *env, const struct script_cmd *cmd, struct buf *out)
{
    (void)out;
    raft_wake(first_node(env, cmd)->r, cmd->nargs > 1 && strcmp(cmd->args[1].key, "lost") == 0);
}

static void cmd_log_level(struct script_nodes *env, const struct script_cmd *cmd, struct buf *out)
{
    (void)out;
    env->quiet = cmd->nargs > 0 && strcasecmp(cmd->args[0].key, "none") == 0;
}

static void cmd_heal(struct script_nodes *env, const struct script_cmd *cmd, struct buf *out)
{
    (void)cmd, (void)out;
    memset(env->partition_of, 0, sizeof env->partition_of);
}

static void cmd_nothing(struct script_nodes *env, const struct script_cmd *cmd, struct buf *out)
{
    (void)env, (void)cmd, (void)out;
}

static const struct {
    const char *name;
    void (*run)(struct script_nodes *env, const struct script_cmd *cmd, struct buf *out);
} commands[] = {
    { "add-nodes", cmd_add_nodes },
    { "campaign", cmd_simple },
    { "compact", cmd_compact },
    { "deliver-msgs", cmd_deliver },
    { "dup-msgs", cmd_dup },
    { "forget-leader", cmd_simple },
    { "heal", cmd_heal },
    { "invariants", cmd_nothing }, /* the library checks its invariants after every call */
    { "log-level", cmd_log_level },
    { "partition", cmd_partition },
    { "process-append-thread", cmd_process },
    { "process-apply-thread", cmd_process },
    { "process-ready", cmd_process },
    { "propose", cmd_propose },
    { "propose-conf-change", cmd_propose_conf },
    { "raft-log", cmd_simple },
    { "raft-state", cmd_raft_state },
    { "read-index", cmd_simple },
    { "report-snapshot", cmd_simple },
    { "report-unreachable", cmd_simple },
    { "restart", cmd_restart },
    { "send-snapshot", cmd_send_snapshot },
    { "set-randomized-election-timeout", cmd_simple },
    { "shuffle", cmd_shuffle },
    { "sleep", cmd_sleep },
    { "stabilize", cmd_stabilize },
    { "status", cmd_status },
    { "tick", cmd_tick },
    { "tick-election", cmd_simple },
    { "tick-heartbeat", cmd_simple },
    { "transfer-leadership", cmd_simple },
    { "wake", cmd_wake },
    { "_breakpoint", cmd_nothing },
};

struct script_nodes *nodes_new(bool no_jitter)
{
    struct script_nodes *env = must_calloc(1, sizeof *env);
    env->no_jitter = no_jitter;
    return env;
}

void nodes_free(struct script_nodes *env)
{
    for (unsigned i = 0; i < env->n; i++)
        node_free(env->nodes[i]);
    queue_free(&env->flight);
    free(env);
}

bool nodes_run(struct script_nodes *env, const struct script_cmd *cmd, struct buf *out)
{
    for (size_t i = 0; i < sizeof commands / sizeof commands[0]; i++) {
        if (strcmp(commands[i].name, cmd->name) != 0)
            continue;
        commands[i].run(env, cmd, out);
        if (env->quiet)
            buf_clear(out);
        for (unsigned n = 0; n < env->n; n++) {
            struct raft_status s;
            raft_status(env->nodes[n]->r, &s);
            if (s.broken)
                say(out, "node %" PRIu64 " is broken: %s\n", s.id, s.why);
        }
        return true;
    }
    return false;
}
