#include "recover_commands.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "access/audit.h"
#include "base/container.h"
#include "base/hex.h"
#include "base/must.h"
#include "parts.h"
#include "pd/report.h"
#include "pd/rows.h"
#include "region/lost_majority.h"

enum {
    PAGE_REPLICAS = 500, /* replicas in one result of recover.inspect */
    PLAN_MAX = 1 << 30,  /* maximum size of the file RECOVER, which holds the recovery plan */
    /* limit of the stores that this node knows plus the lost stores that one recover.plan names */
    STORES_MAX = 2048,
};
/* first line of the file RECOVER */
static const char file_head[] = "flotilla recovery 1\n";

static void recovery_path(const struct node *n, char path[CONFIG_PATH_MAX + 16])
{
    snprintf(path, CONFIG_PATH_MAX + 16, "%s/RECOVER", n->config.data_dir);
}

/* ---- recover.inspect ---------------------------------------------------------------------- */

static void put_key(struct value *map, const char *name, struct bytes key)
{
    struct buf text = { 0 };
    must(hex_encode(key, &text));
    value_put_bytes(value_set(map, name), buf_bytes(&text));
    buf_free(&text);
}

/* Lists the stores whose replicas vote. `outgoing`: lists those that vote in the configuration that a joint change is
 * replacing. */
static void put_voters(struct value *map, const char *name, const struct region_info *info,
                       bool outgoing)
{
    struct value *list = value_set_list(map, name);
    for (size_t i = 0; i < info->peer_count; i++)
        if (outgoing ? info->peers[i].outgoing : info->peers[i].voter)
            value_put_u64(value_add(list), info->peers[i].store);
}

/* One result of recover.inspect: a part of the list of replicas. */
struct page {
    struct region_store *regions;
    struct value *list;
    /* start key of the last replica of the previous part; data NULL: this is the first part */
    struct bytes after;
    bool more; /* there are further parts */
};

/* Adds a replica to this part of the list, unless an earlier part had it, or this part is full. */
static void add_replica(void *user, const struct region_info *info)
{
    struct page *page = user;
    if (page->after.data != NULL && bytes_compare(info->start, page->after) <= 0)
        return;
    page->more = page->list->count == PAGE_REPLICAS;
    if (page->more)
        return;
    struct value *v = value_add_map(page->list);
    value_put_u64(value_set(v, "id"), info->id);
    value_put_u64(value_set(v, "peer"), info->peer_id);
    value_put_u64(value_set(v, "conf_ver"), info->conf_ver);
    value_put_u64(value_set(v, "version"), info->version);
    put_key(v, "start", info->start);
    if (!info->end_unbounded)
        put_key(v, "end", info->end);
    value_put_bool(value_set(v, "leads"), info->leads);
    value_put_bool(value_set(v, "fenced"), info->fenced);
    value_put_bool(value_set(v, "damaged"), info->damaged);
    value_put_u64(value_set(v, "last"), info->last);
    value_put_u64(value_set(v, "last_term"), info->last_term);
    value_put_u64(value_set(v, "committed"), info->committed);
    value_put_u64(value_set(v, "uncommitted_change"),
                  region_uncommitted_change(page->regions, info->id));
    /* recover.commit stops before some entries (region_commit_log()). If the replica has nothing else left to apply,
     * the whole log is reported as applied. */
    value_put_u64(value_set(v, "applied"),
                  region_log_is_applied(page->regions, info->id) ? info->last : info->applied);
    value_put_u64(value_set(v, "hlc"), info->applied_hlc);
    put_voters(v, "voters", info, /* outgoing */ false);
    put_voters(v, "outgoing", info, /* outgoing */ true);
}

static void add_store(struct node *n, struct value *list, const struct pd_store *s)
{
    struct net_peer_status peer;
    struct value *v = value_add(list);
    bool connected = s->id == n->node_id ||
                     (net_peers_status(n->peers, s->id, &peer) && peer.state == NET_PEER_READY);
    value_put_map(v);
    value_put_u64(value_set(v, "id"), s->id);
    value_put_text(value_set(v, "address"), s->address);
    value_put_bool(value_set(v, "removed"), s->desired_state == PD_STORE_REMOVED);
    value_put_bool(value_set(v, "connected"), connected);
}

/* Returns how many ms a recovery must wait, so that new TSO timestamps and HLC stamps are greater than all that the
 * lost stores have issued. A store may issue them up to `window_ms` ahead of its clock, and clocks differ. The wait is
 * never shortened: the lost stores may have served until just now, even if this store has had no message from them
 * for a long time. */
static uint64_t timestamp_wait_ms(const struct node *n)
{
    uint32_t tso = n->config.tso.window_ms, hlc = n->config.hlc.window_ms;
    return (tso > hlc ? tso : hlc) + 2ull * n->config.hlc.max_offset_ms;
}

struct greatest {
    uint64_t id;    /* of a region or peer */
    uint64_t epoch; /* `conf_ver` or `version` */
};

static void raise_to(uint64_t *greatest, uint64_t x)
{
    *greatest = x > *greatest ? x : *greatest;
}

/* Called for each region that the placement driver has saved. Updates the maxima in `user`, a struct greatest, with the
 * region's id, its peer ids and its epoch. */
static err_t raise_to_region_row(void *user, uint64_t id, struct bytes value, struct err *e)
{
    struct greatest *g = user;
    struct pd_report row;
    err_t rc = pd_report_read_region(value, &row, e);
    if (rc != ERR_OK)
        return rc;
    raise_to(&g->id, id);
    for (size_t i = 0; i < row.region.peer_count; i++)
        raise_to(&g->id, row.region.peers[i].id);
    raise_to(&g->epoch, row.region.conf_ver);
    raise_to(&g->epoch, row.region.version);
    return ERR_OK;
}

/* Adds the greatest id and epoch that this store remembers; a recovery must choose greater ones. If the store has a
 * replica of region 1, the placement driver's rows count too: only they know a region of which no replica is left. */
static void put_greatest(struct node *n, struct value *map)
{
    struct greatest g = { .id = region_greatest_id(n->regions) };
    struct err e = { 0 };
    if (pd_rows_each(storage_system(n->store), PD_ROW_REGION, raise_to_region_row, &g, &e) !=
        ERR_OK)
        logger_error(n->log, "the placement driver's rows could not be read", logger_err(&e));
    value_put_u64(value_set(map, "greatest_id"), g.id);
    value_put_u64(value_set(map, "greatest_epoch"), g.epoch);
}

struct value *node_recovery_inspect(struct node *n, const struct value *arguments)
{
    const struct pd_metadata *m = node_pd_client_metadata(n->pd_client);
    struct bytes after = value_get_bytes(arguments, "after", (struct bytes){ 0 });
    struct value *v = value_new(VALUE_MAP), *stores;
    struct buf key = { 0 };
    struct page page = { .regions = n->regions };
    if (after.len > 0 && hex_decode(after, &key) == ERR_OK)
        page.after = buf_bytes(&key);
    value_put_u64(value_set(v, "store"), n->node_id);
    value_put_number(value_set(v, "starts"), (double)storage_starts(n->store)->count);
    value_put_bool(value_set(v, "awaits_restart"), n->parts->awaits_restart);
    put_greatest(n, v);
    value_put_number(value_set(v, "wait_ms"), (double)timestamp_wait_ms(n));
    stores = value_set(v, "stores");
    value_put_list(stores);
    for (size_t i = 0; i < m->store_count; i++)
        if (!m->stores[i].gateway)
            add_store(n, stores, &m->stores[i]);
    page.list = value_set(v, "replicas");
    value_put_list(page.list);
    region_each(n->regions, add_replica, &page);
    value_put_bool(value_set(v, "more"), page.more);
    buf_free(&key);
    return v;
}

/* ---- recover.commit and recover.drop ------------------------------------------------------ */

/* Answers a command: with `true`, or with the error. */
static void reply(struct script_call *call, err_t rc, const struct err *e)
{
    struct value *done = rc == ERR_OK ? value_new(VALUE_NIL) : NULL;
    if (done != NULL)
        value_put_bool(done, true);
    script_call_reply(call, rc, rc == ERR_OK ? NULL : e->msg, done);
}

void node_recovery_commit(struct node *n, const struct value *arguments, struct script_call *call)
{
    struct err e = { 0 };
    reply(call,
          region_commit_log(n->regions, value_get_u64(arguments, "region", 0),
                            value_get_u64(arguments, "last", 0),
                            value_get_u64(arguments, "committed", 0), &e),
          &e);
}

/* Returns the store that leads a region, as far as the replica here knows; 0: none, or one that is lost. */
static uint64_t living_leader(struct node *n, uint64_t region)
{
    struct region_info info;
    if (region_info(n->regions, region, &info) != ERR_OK)
        return 0;
    const struct pd_store *s =
        pd_metadata_find_store(node_pd_client_metadata(n->pd_client), info.leader_store);
    return s != NULL && s->desired_state == PD_STORE_REMOVED ? 0 : info.leader_store;
}

void node_recovery_drop(struct node *n, const struct value *arguments, struct script_call *call)
{
    struct region_info info;
    uint64_t region = value_get_u64(arguments, "region", 0);
    uint64_t leader = living_leader(n, region);
    struct err e = { 0 };
    err_t rc = ERR_OK;
    /* This command is only for regions that no longer exist. Such a region has no majority, and so no leader. But a
     * region that is in use has none either during an election. */
    if (leader != 0)
        rc =
            err_set(&e, ERR_FAILED_PRECONDITION,
                    "store %llu leads region %llu, so the replica here is in use: to take it away, "
                    "run flotilla region move",
                    (unsigned long long)leader, (unsigned long long)region);
    else if (region_info(n->regions, region, &info) == ERR_OK &&
             !pd_metadata_has_newer(node_pd_client_metadata(n->pd_client), info.start, region,
                                    info.version))
        rc = err_set(&e, ERR_FAILED_PRECONDITION,
                     "this node knows no newer region with the keys of region %llu, so the replica "
                     "here may be in use",
                     (unsigned long long)region);
    if (rc != ERR_OK) {
        reply(call, rc, &e);
        return;
    }
    region_drop_old(n->regions, region);
    struct value *gone = value_new(VALUE_NIL);
    value_put_bool(gone, region_info(n->regions, region, &info) != ERR_OK);
    script_call_reply(call, ERR_OK, NULL, gone);
}

/* ---- The plan ----------------------------------------------------------------------------- */

/* One line of the plan. It names one of three things: a lost store (`lost`), a region whose only replica will be on
 * this store (`sole`), or who has ordered the recovery (`sender`). The unused fields are zero. */
struct line {
    uint64_t lost; /* id of a lost store */
    struct region_sole sole;
    struct buf start, end; /* memory of the keys in `sole` */
    struct buf sender;     /* the argument `who` of recover.restart */
};

static void line_free(struct line *l)
{
    buf_free(&l->start);
    buf_free(&l->end);
    buf_free(&l->sender);
}

/* Reads a key in hex digits. Sets `*none` if the text is "-": the empty start key, or no end key. */
static bool read_key(const char *text, struct buf *ret, bool *none)
{
    *none = strcmp(text, "-") == 0;
    return *none || (hex_decode(BYTES(text), ret) == ERR_OK && ret->len <= REGION_KEY_MAX);
}

/* Reads "lost STORE", "by SENDER", or "region ID peer ID last INDEX epoch CONF_VER VERSION keys START END", which
 * "fence STAMP" may follow. SENDER is in hex digits, like the keys. */
static bool read_line(const char *text, struct line *ret)
{
    char *start = must_malloc(strlen(text) + 1), *end = must_malloc(strlen(text) + 1);
    struct region_sole *s = &ret->sole;
    bool unused; /* for the start key: "-" is just the empty key */
    *ret = (struct line){ 0 };
    bool good = sscanf(text, "lost %" SCNu64, &ret->lost) == 1 && ret->lost != 0;
    if (!good) /* `start` also serves as the buffer for SENDER */
        good =
            sscanf(text, "by %s", start) == 1 && hex_decode(BYTES(start), &ret->sender) == ERR_OK;
    if (!good)
        good = sscanf(text,
                      "region %" SCNu64 " peer %" SCNu64 " last %" SCNu64 " epoch %" SCNu64
                      " %" SCNu64 " keys %s %s fence %" SCNu64,
                      &s->region, &s->peer, &s->last, &s->conf_ver, &s->version, start, end,
                      &s->fence_hlc) >= 7 &&
               s->region != 0 && s->peer != 0 && s->conf_ver != 0 && s->version != 0 &&
               read_key(start, &ret->start, &unused) && read_key(end, &ret->end, &s->end_unbounded);
    s->start = buf_bytes(&ret->start);
    s->end = buf_bytes(&ret->end);
    free(start);
    free(end);
    if (!good)
        line_free(ret);
    return good;
}

/* Calls `each` for every line of the plan. `each` may take over the line's memory: then it sets the line to {0}. */
static err_t read_plan(struct bytes plan, void (*each)(void *user, struct line *l), void *user,
                       struct err *e)
{
    err_t rc = ERR_OK;
    while (rc == ERR_OK && plan.len > 0) {
        const uint8_t *newline = memchr(plan.data, '\n', plan.len);
        size_t len = newline != NULL ? (size_t)(newline - plan.data) : plan.len;
        char *text = must_malloc(len + 1);
        struct line line;
        memcpy(text, plan.data, len);
        text[len] = '\0';
        if (newline == NULL || !read_line(text, &line)) {
            rc = err_set(e, ERR_CORRUPTION, "the plan has an invalid line: \"%.60s\"", text);
        } else {
            each(user, &line);
            line_free(&line);
        }
        free(text);
        plan = len < plan.len ? bytes_from(plan.data + len + 1, plan.len - len - 1)
                              : (struct bytes){ 0 };
    }
    return rc;
}

/* If the line names a lost store, makes this node refuse that store from now on. */
static void mark_lost(void *user, struct line *l)
{
    if (l->lost != 0)
        node_pd_client_store_lost(((struct node *)user)->pd_client, l->lost);
}

/* A call of recover.plan that is answered when the list of stores is saved. */
struct plan_call {
    struct stores_file_wait wait;
    struct script_call *call;
};

static void save_ended(struct stores_file_wait *w, err_t rc, const struct err *e)
{
    struct plan_call *p = container_of(w, struct plan_call, wait);
    struct err why = *e;
    if (rc != ERR_OK)
        err_wrap(&why, rc, "this node could not save which stores are lost");
    reply(p->call, rc, &why);
    free(p);
}

/* Replies when the list of lost stores is durable. After the reply, replicas commit entries without the lost stores. If
 * this node forgot these stores in a crash, they could come back and vote. */
static void reply_when_saved(struct node *n, struct script_call *call)
{
    struct plan_call *p = must_calloc(1, sizeof *p);
    *p = (struct plan_call){ .wait.done = save_ended, .call = call };
    node_pd_client_wait_saved(n->pd_client, &p->wait);
}

/* Refuses a plan that was made before the last start of this store. Another recovery may have restarted the store, and
 * may have created regions for keys that this plan gives to new regions too. `planned_starts`: the store's start
 * counter in the plan; 0: the plan has none. */
static err_t check_start_counter(const struct node *n, uint64_t planned_starts, struct err *e)
{
    return planned_starts == 0 || planned_starts == storage_starts(n->store)->count
               ? ERR_OK
               : err_set(
                     e, ERR_FAILED_PRECONDITION,
                     "store %llu has started again since the plan was made, perhaps for another "
                     "flotilla recover: run the command again when that has ended",
                     (unsigned long long)n->node_id);
}

static void count_lost(void *user, struct line *l)
{
    *(size_t *)user += l->lost != 0;
}

/* Checks that a part of the plan has valid lines and exceeds no limit. The plan is kept in memory, so it must fit into
 * the memory limit for requests. The number of lost stores is limited because each one stays in the node's list of
 * stores, even if such a store has never existed. */
static err_t check_part(struct node *n, struct bytes text, struct err *e)
{
    size_t len = n->parts->recovery.len + text.len;
    size_t stores = node_pd_client_metadata(n->pd_client)->store_count;
    /* half of PLAN_MAX leaves room for the other lines of the file */
    if (len > config_divide_memory(&n->config).requests || len > PLAN_MAX / 2)
        return err_set(e, ERR_TOO_LARGE,
                       "the plan needs more memory than this node has for requests: raise "
                       "limits.inflight_bytes_max");
    err_t rc = read_plan(text, count_lost, &stores, e);
    if (rc == ERR_OK && stores > STORES_MAX)
        return err_set(e, ERR_TOO_LARGE,
                       "there are more than %d known and lost stores: name only stores of this "
                       "cluster",
                       (int)STORES_MAX);
    return rc;
}

void node_recovery_plan(struct node *n, const struct value *arguments, struct script_call *call)
{
    struct bytes text = value_get_bytes(arguments, "text", (struct bytes){ 0 });
    struct err e = { 0 };
    uint64_t planned_starts = value_get_u64(arguments, "starts", 0);
    err_t rc = check_start_counter(n, planned_starts, &e);
    if (rc == ERR_OK && value_get_bool(arguments, "first", false))
        buf_clear(&n->parts->recovery);
    if (rc == ERR_OK) /* checks all lines before any of them has an effect */
        rc = check_part(n, text, &e);
    if (rc == ERR_OK && buf_append(&n->parts->recovery, text) != ERR_OK)
        rc = err_set(&e, ERR_NOMEM, "no memory for the plan");
    if (rc == ERR_OK)
        rc = read_plan(text, mark_lost, n, &e);
    /* a plan without a start counter only names the lost stores, and no restart follows it */
    if (rc == ERR_OK && planned_starts != 0)
        n->parts->awaits_restart = true;
    if (rc == ERR_OK)
        reply_when_saved(n, call);
    else
        reply(call, rc, &e);
}

/* Appends the line "by SENDER" to the plan. After the restart, node_recovery_record() puts it into the audit log. */
static void append_sender(struct buf *plan, const struct value *arguments)
{
    must_append(plan, BYTES("by "));
    must(hex_encode(value_get_bytes(arguments, "who", BYTES("console")), plan));
    must_append(plan, BYTES("\n"));
}

void node_recovery_restart(struct node *n, const struct value *arguments, struct script_call *call)
{
    struct err e = { 0 };
    if (n->parts->recovery.len == 0) {
        reply(call, err_set(&e, ERR_FAILED_PRECONDITION, "this node has no recovery plan"), &e);
        return;
    }
    logger_warn(n->log, "this node starts again, to recover regions whose majority is lost");
    append_sender(&n->parts->recovery, arguments);
    n->parts->restarts_to_recover = true; /* after the stop, node_recovery_write() saves the plan */
    reply(call, ERR_OK, &e);
    n->hooks->stop_gracefully(n);
}

void node_recovery_write(struct node *n)
{
    char path[CONFIG_PATH_MAX + 16];
    struct buf file = { 0 };
    struct err e = { 0 };
    if (n->parts->restarts_to_recover) {
        recovery_path(n, path);
        err_t rc = buf_append(&file, BYTES(file_head));
        if (rc == ERR_OK)
            rc = buf_append(&file, buf_bytes(&n->parts->recovery));
        if (rc == ERR_OK)
            rc = env_write_file(n->env, path, buf_bytes(&file), &e);
        if (rc != ERR_OK)
            logger_error(n->log, "the plan of the recovery could not be saved", logger_err(&e));
    }
    buf_free(&file);
    buf_free(&n->parts->recovery);
}

/* ---- Carrying out the plan ---------------------------------------------------------------- */

/* The lines of a recovery plan. */
struct plan {
    struct line *lines;
    size_t count;
};

/* Moves a line into the recovery plan. */
static void keep_line(void *user, struct line *l)
{
    struct plan *p = user;
    p->lines = must_realloc(p->lines, (p->count + 1) * sizeof *p->lines);
    p->lines[p->count++] = *l;
    *l = (struct line){ 0 };
}

static void plan_free(struct plan *p)
{
    for (size_t i = 0; i < p->count; i++)
        line_free(&p->lines[i]);
    free(p->lines);
}

/* Gives each region of the plan a single replica: the one on this store, or a new one. */
static err_t recover_regions(struct node *n, const struct plan *p, struct err *e)
{
    struct region_sole *wanted = must_calloc(p->count + 1, sizeof *wanted);
    size_t count = 0;
    for (size_t i = 0; i < p->count; i++)
        if (p->lines[i].sole.region != 0)
            wanted[count++] = p->lines[i].sole;
    err_t rc = region_make_sole(n->regions, wanted, count, e);
    free(wanted);
    return rc;
}

/* Marks the lost stores as removed in the file STORES, so that the node refuses them as soon as it serves. */
static err_t mark_stores_removed(struct node *n, const struct plan *p, struct err *e)
{
    err_t rc = node_pd_client_open(n, &n->pd_client, e);
    for (size_t i = 0; rc == ERR_OK && i < p->count; i++)
        if (p->lines[i].lost != 0)
            node_pd_client_store_lost(n->pd_client, p->lines[i].lost);
    if (rc == ERR_OK)
        rc = node_pd_client_save_stores(n->pd_client, e);
    node_pd_client_close(n->pd_client);
    n->pd_client = NULL;
    return rc;
}

err_t node_recovery_run(struct node *n, bool *reopen, struct err *e)
{
    char path[CONFIG_PATH_MAX + 16];
    struct buf file = { 0 };
    struct plan plan = { 0 };
    recovery_path(n, path);
    *reopen = false;
    err_t rc = env_read_file(n->env, path, PLAN_MAX, &file, e);
    if (rc == ERR_NOT_FOUND) { /* no plan: an ordinary start */
        *e = (struct err){ 0 };
        return ERR_OK;
    }
    struct bytes text = buf_bytes(&file);
    if (rc == ERR_OK && !bytes_starts_with(text, BYTES(file_head)))
        rc = err_set(e, ERR_CORRUPTION, "the file is not a plan written by flotilla recover");
    if (rc == ERR_OK && /* n->parts->recovery keeps the plan until node_recovery_record() */
        buf_append(&n->parts->recovery, bytes_from(text.data + strlen(file_head),
                                                   text.len - strlen(file_head))) != ERR_OK)
        rc = err_set(e, ERR_NOMEM, "no memory for the plan");
    if (rc == ERR_OK)
        rc = read_plan(buf_bytes(&n->parts->recovery), keep_line, &plan, e);
    if (rc == ERR_OK)
        rc = recover_regions(n, &plan, e);
    if (rc == ERR_OK)
        rc = mark_stores_removed(n, &plan, e);
    plan_free(&plan);
    buf_free(&file);
    if (rc != ERR_OK)
        return err_wrap(e, rc, "could not recover regions with the plan \"%s\"", path);
    region_store_stop(n->regions, /* clean */ true);
    region_store_close(n->regions);
    storage_close(n->store);
    n->regions = NULL;
    n->store = NULL;
    /* The removal of the file must be durable: if a crash brought the file back, the next start would carry out this
     * plan again, although the regions have changed since. The open of the store syncs the directory. */
    rc = env_remove(n->env, path, e);
    *reopen = rc == ERR_OK;
    return rc;
}

/* ---- The audit record --------------------------------------------------------------------- */

/* What the audit record says about a plan. */
struct summary {
    struct value lost, regions; /* lists of ids */
    struct value sender;
};

/* Adds a line of the plan to the summary. If the plan has several "by SENDER" lines, the last one wins: this node has
 * appended it, while earlier ones come from a client and may be forged. */
static void add_to_summary(void *user, struct line *l)
{
    struct summary *s = user;
    if (l->lost != 0)
        value_put_u64(value_add(&s->lost), l->lost);
    else if (l->sole.region != 0)
        value_put_u64(value_add(&s->regions), l->sole.region);
    else
        value_put_bytes(&s->sender, buf_bytes(&l->sender));
}

void node_recovery_record(struct node *n)
{
    struct summary s = { .lost.kind = VALUE_LIST, .regions.kind = VALUE_LIST };
    struct value arguments = { .kind = VALUE_MAP };
    struct err e = { 0 };
    if (n->parts->recovery.len == 0)
        return;
    err_t rc = read_plan(buf_bytes(&n->parts->recovery), add_to_summary, &s, &e);
    /* `arguments` takes over the values. The lost stores come first, because a long record is cut off. */
    *value_set(&arguments, "lost") = s.lost;
    *value_set(&arguments, "regions") = s.regions;
    *value_set(&arguments, "who") = s.sender;
    node_audit_command(n->audit, "recover", &arguments, rc, e.msg, /* refused */ false);
    value_put_nil(&arguments);
    buf_free(&n->parts->recovery);
}
