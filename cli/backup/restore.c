/* flotilla restore: writes the rows of a backup into namespaces.
 *
 *   RestoreBegin --> namespaces "restoring-orders-1a2b3c4d" --> their apps, then their rows --> RestoreEnd
 *
 * 1. A new namespace has a temporary name, and its property `restoring` is true: backups leave it out. RestoreEnd gives
 *    all new namespaces their final names at once. So a namespace with its final name is complete.
 * 2. The namespace "default" cannot be renamed. Instead a mark, the raw key BACKUP_MARK, shows that it is being
 *    restored. A restore without "default" sets the mark in another namespace (choose_marked()).
 * 3. The temporary names depend only on the backup and the final names. So an interrupted restore that is run again
 *    continues with the same namespaces. A row that is written twice changes nothing. If the first restore still runs,
 *    it reads the new mark and stops (restore_stop_if_replaced()).
 * 4. Raw rows are exactly-once writes (docs/reference/wire.md). So a request that arrives after the end of the restore
 *    changes nothing: its sequence number is old. This also holds for requests of an earlier attempt: the repeated
 *    restore takes the client id of that attempt from the mark, and continues with greater numbers.
 * 5. No row of a backup replaces a newer tombstone. So a temporary namespace in which keys were deleted never gets its
 *    final name: the next attempt fills another one (replace_incomplete()).
 * 6. If an empty namespace has the final name, that one gets the rows instead (restore_fill.c). */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <time.h>

#include "admin.h"
#include "backup_settings.h"
#include "base/codec.h"
#include "base/digest.h"
#include "base/late_slots.h"
#include "base/must.h"
#include "base/pb.h"
#include "base/value.h"
#include "client/call.h"
#include "decode/message.h"
#include "fields/backuppb.h"
#include "net/method.h"
#include "proto/backuppb.h"
#include "repository/repository.h"
#include "restore_int.h"

enum {
    /* least time between two checks of the mark */
    MARK_CHECK_MS = 1000,
    STATE_MAX = 40,
    END_MS = 2000, /* longest wait for requests after an error or Ctrl-C */
};

/* ---- Requests ----------------------------------------------------------------------------- */

static void request_ended(struct restore *r, int code, const char *message)
{
    r->request.running = false;
    r->request.error.code = code;
    snprintf(r->request.error.message, sizeof r->request.error.message, "%s", message);
}

/* Waits for the request that was just sent, and returns its code, which is also in r->request.error. If `may_cancel`,
 * Ctrl-C ends the wait with FLOTILLA_CANCELLED. */
static int wait_for_request(struct restore *r, bool may_cancel)
{
    request_ended(r, FLOTILLA_CANCELLED, "interrupted"); /* the result if no response comes */
    r->request.running = true;
    while (r->request.running && !(may_cancel && backup_chain_interrupted(r->chain)))
        flotilla_wait(r->cli->db, 100);
    return r->request.error.code;
}

/* Called with the response to a request of call_and_wait(). */
static void on_response(void *user, int code, const char *message, struct flotilla_bytes body)
{
    struct restore *r = user;
    struct arena arena = { 0 };
    const PbRestoreBeginResponse *m =
        PB_DECODE(RestoreBeginResponse, bytes_from(body.data, body.len), &arena, NULL);
    if (m != NULL && m->stamp != 0) { /* the response to RestoreEnd has only a status */
        r->last_number = m->stamp;
        r->cluster_version = m->cluster_version;
    }
    arena_free(&arena);
    request_ended(r, code, message);
}

/* Sends a request and waits for the response. Ctrl-C ends the wait, except for RestoreEnd: the user must know whether
 * the namespaces have their names. Returns CLI_OK, or prints an error and returns the exit code. */
static int call_and_wait(struct restore *r, uint16_t method, const struct buf *body)
{
    if (flotilla_request(r->cli->db, method, flotilla_bytes(body->data, body->len), WRITE_MS,
                         on_response, r, &r->request.error) != FLOTILLA_OK ||
        wait_for_request(r, /* may_cancel */ method != NET_RESTORE_END) != FLOTILLA_OK)
        r->code = cli_error(r->cli, &r->request.error);
    return r->code;
}

void restore_end_requests(struct restore *r)
{
    uint64_t began = progress_now();
    if (r->cli->db == NULL)
        return;
    while (flotilla_pending(r->cli->db) > 0 && progress_now() - began < END_MS)
        flotilla_wait(r->cli->db, 100);
    if (flotilla_pending(r->cli->db) > 0) {
        flotilla_close(r->cli->db);
        r->cli->db = NULL;
    }
}

/* ---- The mark ----------------------------------------------------------------------------- */

static void on_mark(void *user, const struct flotilla_result *result)
{
    struct restore *r = user;
    snprintf(r->request.mark, sizeof r->request.mark, "%.*s", (int)result->value.len,
             result->value.len > 0 ? (const char *)result->value.data : "");
    request_ended(r, result->code, result->message);
}

/* Reads the value of the mark into r->request.mark. Returns like wait_for_request(). */
static int get_mark(struct restore *r)
{
    struct flotilla_op get = { .kind = FLOTILLA_OP_GET,
                               .ns = r->marked->id,
                               .key = FLOTILLA_TEXT(BACKUP_MARK) };
    int rc = flotilla_submit(r->cli->db, &get, on_mark, r, &r->request.error);
    return rc == FLOTILLA_OK ? wait_for_request(r, /* may_cancel */ true) : rc;
}

/* `code`: the result of a request for the mark. Returns true if it means that the namespace's shard function fails for
 * the mark's key. That is no error: a shard function need not accept all keys. The namespace then has no mark. */
static bool refuses_mark(const struct target *t, int code)
{
    return code == FLOTILLA_INVALID_ARGUMENT && t->source->function.len > 0;
}

/* Sets the mark. `state`: a text that says how far the restore is. read_mark() parses the value. */
static void set_mark(struct restore *r, const char *state)
{
    struct flotilla_error error;
    char value[MARK_MAX];
    snprintf(value, sizeof value,
             "%s %s: run flotilla restore with the same backup again (%s %016" PRIx64 ")",
             r->backup_id, state, r->restore_id, r->client);
    if (flotilla_raw_put(r->cli->db, r->marked->id, FLOTILLA_TEXT(BACKUP_MARK),
                         FLOTILLA_TEXT(value), &error) != FLOTILLA_OK)
        r->code = cli_error(r->cli, &error);
}

void restore_stop_if_replaced(struct restore *r)
{
    uint64_t began = progress_now(), now = began;
    int rc = FLOTILLA_UNAVAILABLE; /* so that the loop makes its first try */
    if (r->marked == NULL || r->all_written || now - r->mark_checked < MARK_CHECK_MS)
        return;
    while ((rc == FLOTILLA_UNAVAILABLE || rc == FLOTILLA_DEADLINE_EXCEEDED) && may_continue(r) &&
           now - began < WRITE_MS) {
        now = progress_now();
        rc = get_mark(r);
    }
    if (!may_continue(r))
        return;
    r->mark_checked = now;
    r->replaced = rc == FLOTILLA_OK && strstr(r->request.mark, r->restore_id) == NULL;
    if (r->replaced)
        r->code = cli_fail(r->cli, CLI_NO,
                           "another flotilla restore was started, and has taken over or "
                           "ended: this one stops");
    else if (rc != FLOTILLA_OK)
        r->code = cli_error(r->cli, &r->request.error);
}

/* ---- Namespaces --------------------------------------------------------------------------- */

/* Sets the temporary name of a namespace. `backup`: id of the backup. */
static void set_temporary_name(struct target *t, uint64_t backup)
{
    char text[192];
    int len = snprintf(text, sizeof text, "%016" PRIx64 " %u %s", backup, t->source_id, t->name);
    if (!bytes_equal(BYTES(t->mode.text),
                     t->source->mode)) /* no attempt continues one with other buckets */
        len += snprintf(text + len, sizeof text - (size_t)len, " %s", t->mode.text);
    if (t->late_bits > 0)
        len += snprintf(text + len, sizeof text - (size_t)len, " late");
    if (t->fills != 0)
        snprintf(text + len, sizeof text - (size_t)len, " into %u", t->fills);
    else if (t->generation > 0)
        snprintf(text + len, sizeof text - (size_t)len, " %u", t->generation);
    struct digest d = digest_of(BYTES(text));
    snprintf(t->temporary_name, sizeof t->temporary_name, "restoring-%.45s-%02x%02x%02x%02x",
             t->name, d.bytes[0], d.bytes[1], d.bytes[2], d.bytes[3]);
}

/* Returns true if the namespace may have raw keys. This depends on its mode. */
static bool has_raw_keys(const struct target *t)
{
    return t->fills != 0 || t->mode.kind == MODE_STRONG || t->mode.kind == MODE_HASH ||
           t->mode.kind == MODE_TXN;
}

/* Chooses the namespace that gets the mark: "default", or else the first one that may have raw keys. */
static void choose_marked(struct restore *r)
{
    for (size_t i = 0; i < r->target_count; i++)
        if (is_default(&r->targets[i]) || (r->marked == NULL && has_raw_keys(&r->targets[i])))
            r->marked = &r->targets[i];
}

static const char DROP_HINT[] =
    ". If it was dropped, restore from a repository with --at and an earlier time, which "
    "`flotilla backup changes --event drop` finds";

/* Chooses what is restored: all namespaces, or the one that --namespace names. Also sets the ids of this restore. */
static void choose_targets(struct restore *r)
{
    const struct backup_head *head = backup_chain_head(r->chain);
    const char *as = cli_given(r->cli, "as");
    snprintf(r->backup_id, sizeof r->backup_id, "%016" PRIx64, head->id);
    r->targets = must_calloc(head->namespace_count + 1, sizeof *r->targets);
    for (size_t i = 0; i < head->namespace_count; i++) {
        const struct backup_namespace *ns = &head->namespaces[i];
        if (r->cli->namespace_given && !bytes_equal(ns->name, BYTES(r->cli->namespace_name)))
            continue;
        struct target *t = &r->targets[r->target_count++];
        t->source_id = ns->id;
        t->source = ns;
        snprintf(t->name, sizeof t->name, "%.*s", as != NULL ? (int)strlen(as) : (int)ns->name.len,
                 as != NULL ? as : (const char *)ns->name.data);
        restore_choose_mode(r, t);
        t->id = is_default(t) ? FLOTILLA_NAMESPACE : 0;
        r->has_default = r->has_default || is_default(t);
    }
    /* random, because two restores of a backup at the same time must not use the same client id; `| 1`: never 0 */
    uint64_t numbers[2];
    if (getrandom(numbers, sizeof numbers, 0) != sizeof numbers)
        r->code = cli_fail(r->cli, CLI_FAILED, "could not get random bytes from the system");
    snprintf(r->restore_id, sizeof r->restore_id, "%016" PRIx64, numbers[0]);
    r->client = numbers[1] | 1;
    if (r->target_count == 0)
        r->code =
            cli_fail(r->cli, CLI_USAGE, "the backup has no namespace \"%s\"%s",
                     r->cli->namespace_name, cli_given(r->cli, "at") == NULL ? DROP_HINT : "");
}

#define ALL_WRITTEN "has all rows" /* the state in the mark when only the renaming is left */

/* Writes that state to `ret`. It ends with a digest of the ids of the targets, because it holds only for these. */
static void all_written_state(const struct restore *r, char ret[static STATE_MAX])
{
    struct buf ids = { 0 };
    for (size_t i = 0; i < r->target_count; i++)
        pb_append_u64(&ids, PB_RESTORED_NAMESPACE_ID,
                      r->targets[i].fills != 0 ? r->targets[i].fills : r->targets[i].id);
    struct digest d = digest_of(buf_bytes(&ids));
    snprintf(ret, STATE_MAX, ALL_WRITTEN " in %016" PRIx64, load_u64(d.bytes));
    buf_free(&ids);
}

/* Reads the mark. If an earlier attempt to restore this backup has set it, returns true, and takes r->client from
 * it. Fails if the mark belongs to another backup. */
static bool read_mark(struct restore *r)
{
    const char *mark = r->request.mark;
    uint64_t client;
    if (get_mark(r) != FLOTILLA_OK) {
        r->code = cli_error(r->cli, &r->request.error);
        return false;
    }
    bool is_this_backup = strncmp(mark, r->backup_id, strlen(r->backup_id)) == 0;
    if (mark[0] != '\0' && !is_this_backup)
        r->code = cli_fail(r->cli, CLI_NO,
                           "another backup was partly restored into the namespace \"default\": "
                           "finish that restore first");
    /* The mark ends with "(RESTORE_ID CLIENT_ID)". An older version of flotilla writes no client id. */
    const char *ids = strrchr(mark, '(');
    if (is_this_backup && ids != NULL && sscanf(ids, "(%*16s %16" SCNx64 ")", &client) == 1)
        r->client = client;
    return is_this_backup;
}

/* Sets the mark of this restore, and waits for two seconds. In this time every other restore that still runs reads the
 * new mark, and ends. Then reads the cluster's clock again, so that the sequence numbers of this restore are greater
 * than those of an earlier attempt. */
static void take_over(struct restore *r)
{
    const struct timespec pause = { .tv_sec = 2 * MARK_CHECK_MS / 1000 };
    struct buf nothing = { 0 };
    set_mark(r, "is not whole");
    nanosleep(&pause, NULL);
    if (r->code == CLI_OK)
        (void)call_and_wait(r, NET_RESTORE_BEGIN, &nothing);
}

/* For a restore without "default": sets the mark in another namespace. If an earlier attempt has created that
 * namespace, takes over from it, even if there is no mark yet: the attempt may have begun a moment ago. */
static void mark_without_default(struct restore *r)
{
    int rc = get_mark(r);
    if (refuses_mark(r->marked, rc))
        r->marked = NULL;
    else if (rc != FLOTILLA_OK)
        r->code = cli_error(r->cli, &r->request.error);
    else if (!r->marked->continued)
        set_mark(r, "is not whole");
    else {
        (void)read_mark(r);
        if (r->code == CLI_OK)
            take_over(r);
    }
}

/* Sets the mark in the namespace "default". Fails if "default" has rows, or if the restore of another backup has set
 * its mark there in the meantime. */
static void begin_default(struct restore *r)
{
    if (restore_has_rows(r, FLOTILLA_NAMESPACE, /* has_versioned */ true))
        r->code = cli_fail(r->cli, CLI_NO,
                           "the namespace \"default\" has rows: restore into an empty cluster, or "
                           "into a new namespace with --namespace NAME --as NEW");
    if (r->code == CLI_OK)
        (void)read_mark(r);
    if (r->code == CLI_OK)
        take_over(r);
}

static const struct flotilla_namespace *find_namespace(const struct flotilla_namespace *all,
                                                       size_t count, const char *name)
{
    for (size_t i = 0; i < count; i++)
        if (strcmp(all[i].name, name) == 0)
            return &all[i];
    return NULL;
}

/* Returns a copy of the target with the next generation, and so with another temporary name. A new generation replaces
 * a temporary namespace in which keys were deleted (replace_incomplete()). */
static struct target next_generation(const struct restore *r, struct target t)
{
    t.generation++;
    set_temporary_name(&t, backup_chain_head(r->chain)->id);
    return t;
}

/* Gives a target the temporary name of the last generation that an earlier attempt has created. */
static void find_generation(const struct restore *r, struct target *t,
                            const struct flotilla_namespace *all, size_t count)
{
    for (struct target next = next_generation(r, *t);
         find_namespace(all, count, next.temporary_name) != NULL; next = next_generation(r, next))
        *t = next;
}

/* Creates a namespace under its temporary name. */
static void create_namespace(struct restore *r, struct target *t)
{
    static const struct backup_namespace for_the_mark = { 0 };
    const struct backup_namespace *like = t->fills != 0 ? &for_the_mark : t->source;
    struct value arguments = { 0 }, *answer = NULL;
    value_put_map(&arguments);
    value_put_text(value_set(&arguments, "name"), t->temporary_name);
    value_put_text(value_set(&arguments, "mode"), t->fills != 0 ? "strong" : t->mode.text);
    value_put_bool(value_set(&arguments, "restoring"), true);
    if (like->function.len > 0)
        value_put_bytes(value_set(&arguments, is_eventual(t) ? "merge" : "shard"), like->function);
    if (like->replicas != 0)
        value_put_u64(value_set(&arguments, "replicas"), like->replicas);
    r->code = admin_call(r->cli, "namespace.create", &arguments, &answer);
    t->id = (uint32_t)value_get_u64(answer, "id", 0);
    if (r->code == CLI_OK && t->id == 0)
        r->code = cli_fail(r->cli, CLI_FAILED, "the server's response has no namespace id");
    value_put_nil(&arguments);
    value_free(answer);
}

/* Gives a namespace the number of replicas that it has in the backup. Called for namespaces that this run does not
 * create: "default", and those of an interrupted run, which may have ended before it set their replicas. */
static void set_replicas(struct restore *r, const struct target *t, const char *name)
{
    struct value arguments = { 0 }, *answer = NULL;
    if (t->source->replicas == 0 || t->fills != 0)
        return;
    value_put_map(&arguments);
    value_put_text(value_set(&arguments, "name"), name);
    value_put_u64(value_set(&arguments, "replicas"), t->source->replicas);
    r->code = admin_call(r->cli, "namespace.alter", &arguments, &answer);
    value_put_nil(&arguments);
    value_free(answer);
}

/* Prints the namespaces of other, unfinished restores. Does not remove them, because these restores may still run. */
static void print_unfinished(struct restore *r)
{
    struct value nothing = { 0 }, *all = NULL;
    value_put_map(&nothing);
    int code = admin_call(r->cli, "namespace.list", &nothing, &all);
    r->code = r->code == CLI_OK ? code : r->code;
    value_put_nil(&nothing);
    for (size_t i = 0; code == CLI_OK && i < all->count; i++) {
        struct bytes name = value_get_bytes(&all->items[i], "name", BYTES(""));
        bool is_foreign = value_get_bool(&all->items[i], "restoring", false);
        if (bytes_equal(name, BYTES("flotilla-standby"))) /* the later ones are a standby's data */
            break;
        for (size_t t = 0; t < r->target_count && is_foreign; t++)
            is_foreign = !bytes_equal(name, BYTES(r->targets[t].temporary_name));
        if (is_foreign)
            cli_warn(
                r->cli,
                "the namespace \"%.*s\" belongs to another restore, which has not ended: run that "
                "one again with its backup, or remove it with flotilla namespace drop",
                (int)name.len, (const char *)name.data);
    }
    value_free(all);
}

/* Returns true if the mark says that all rows are written, and the namespaces that got them still exist. They may have
 * their final names already. */
static bool find_written(struct restore *r, const struct flotilla_namespace *all, size_t count)
{
    char state[STATE_MAX];
    for (struct target *t = r->targets; t < r->targets + r->target_count; t++) {
        const struct flotilla_namespace *found = find_namespace(all, count, t->temporary_name);
        found = found != NULL ? found : find_namespace(all, count, t->name);
        if (found == NULL)
            return false;
        t->id = found->id;
    }
    all_written_state(r, state);
    return strstr(r->request.mark, state) != NULL ||
           strstr(r->request.mark, ALL_WRITTEN ":") != NULL; /* an older version writes no digest */
}

/* If another namespace has the target's final name, makes the target fill that one, or fails the restore. */
static void find_filled(struct restore *r, struct target *t, const struct flotilla_namespace *all,
                        size_t count)
{
    const struct flotilla_namespace *existing = find_namespace(all, count, t->name);
    if (is_default(t) || existing == NULL)
        return;
    struct target filling = *t;
    filling.fills = existing->id;
    set_temporary_name(&filling, backup_chain_head(r->chain)->id);
    bool continues = find_namespace(all, count, filling.temporary_name) != NULL;
    r->all_written = r->all_written && existing->id == t->id;
    if (r->all_written && !continues)
        return;
    *t = filling;
    restore_check_fill(r, t, continues);
}

/* Continues with the target's namespace if an earlier attempt has created it. Otherwise creates it. */
static void find_or_create_namespace(struct restore *r, struct target *t,
                                     const struct flotilla_namespace *all, size_t count)
{
    const struct flotilla_namespace *existing = find_namespace(all, count, t->temporary_name);
    if (existing == NULL && r->all_written)
        existing = find_namespace(all, count, t->name); /* already has its final name */
    if (is_default(t)) {
        set_replicas(r, t, t->name);
    } else if (existing != NULL) {
        t->id = existing->id;
        t->continued = true;
        t->has_final_name = strcmp(existing->name, t->name) == 0;
        set_replicas(r, t, existing->name);
    } else {
        create_namespace(r, t);
    }
}

/* Finds or creates the namespaces of all targets, and sets the mark. */
static void prepare_namespaces(struct restore *r)
{
    struct flotilla_namespace *all = NULL;
    struct flotilla_error error;
    size_t count = 0;
    if (flotilla_namespace_list(r->cli->db, &all, &count, &error) != FLOTILLA_OK) {
        r->code = cli_error(r->cli, &error);
        return;
    }
    for (struct target *t = r->targets; t < r->targets + r->target_count; t++) {
        if (r->cluster_version >= LATE_SLOTS_CLUSTER_VERSION)
            t->late_bits = late_slots_bits(&t->mode);
        set_temporary_name(t, backup_chain_head(r->chain)->id);
        find_generation(r, t, all, count);
    }
    choose_marked(r);
    bool continues_default = r->has_default && read_mark(r);
    r->all_written = continues_default && find_written(r, all, count);
    for (size_t i = 0; i < r->target_count && r->code == CLI_OK; i++)
        find_filled(r, &r->targets[i], all, count);
    choose_marked(r); /* again, because a target that fills can always have the mark */
    print_unfinished(r);
    /* if "default" is restored, it has the mark */
    if (r->code == CLI_OK && r->has_default && !continues_default)
        begin_default(r);
    else if (r->code == CLI_OK && continues_default && !r->all_written)
        take_over(r);
    for (size_t i = 0; i < r->target_count && r->code == CLI_OK; i++)
        find_or_create_namespace(r, &r->targets[i], all, count);
    /* otherwise the mark goes into one of the new namespaces, which exist only now */
    if (r->code == CLI_OK && r->marked != NULL && !r->has_default)
        mark_without_default(r);
    flotilla_free(all);
}

static void remove_mark(struct restore *r, const struct target *t)
{
    struct flotilla_error error;
    int rc = flotilla_delete(r->cli->db, t->id, FLOTILLA_TEXT(BACKUP_MARK), &error);
    if (rc != FLOTILLA_OK && !refuses_mark(t, rc))
        r->code = cli_error(r->cli, &error);
}

/* Fails if somebody has deleted keys in a temporary namespace: their tombstones are newer than the backup, so these
 * keys cannot be restored there. Creates a replacement for each such namespace, which the next attempt fills. */
static void replace_incomplete(struct restore *r)
{
    bool any = false;
    for (size_t i = 0; i < r->target_count && r->code == CLI_OK; i++) {
        const struct target *t = &r->targets[i];
        if (is_default(t) || t->stay_deleted == 0)
            continue;
        struct target next = next_generation(r, *t);
        cli_warn(r->cli,
                 "%" PRIu64 " keys were deleted in \"%s\", and cannot be restored there: the next "
                 "attempt uses \"%s\" instead",
                 t->stay_deleted, t->temporary_name, next.temporary_name);
        create_namespace(r, &next);
        any = true;
    }
    if (any && r->code == CLI_OK)
        r->code = CLI_NO;
}

/* Gives the new namespaces their final names, and removes the mark: from a new namespace before it gets its name, from
 * "default" at the very end. Returns false after an error, or if Ctrl-C was pressed before this function has changed
 * anything. A later Ctrl-C has no effect. */
static bool finish(struct restore *r)
{
    struct buf body = { 0 };
    char state[STATE_MAX];
    r->mark_checked = 0; /* so that the mark is read now */
    restore_stop_if_replaced(r);
    replace_incomplete(r);
    if (!may_continue(r))
        return false;
    all_written_state(r, state);
    if (r->code == CLI_OK && r->has_default && r->target_count > 1)
        set_mark(r, state); /* tells a repeated restore to accept the final names */
    for (size_t i = 0; i < r->target_count; i++) {
        const struct target *t = &r->targets[i];
        if (is_default(t) || t->fills != 0)
            continue;
        /* Any continued namespace may have a mark: an earlier attempt with --namespace may have set it there. */
        if (r->code == CLI_OK && has_raw_keys(t) && (t == r->marked || t->continued))
            remove_mark(r, t);
        PbRestoredNamespace *ns = PB(RestoredNamespace, .id = t->id, .name = PB_TEXT(t->name),
                                     .restoring = PB_TEXT(t->temporary_name));
        PB_ENCODE(&body, PB(RestoreEndRequest, .n_namespaces = 1,
                            .namespaces = &ns)); /* adds to the list */
    }
    if (r->code == CLI_OK && body.len > 0)
        (void)call_and_wait(r, NET_RESTORE_END, &body);
    buf_free(&body);
    restore_end_fills(r);
    if (r->code == CLI_OK && r->has_default)
        remove_mark(r, r->marked);
    return r->code == CLI_OK;
}

/* Called when this restore has failed. Removes the mark if its namespace already has the final name. In this case
 * another restore of the backup has ended just before this one set the mark, and programs may use the namespace. */
static void remove_late_mark(const struct restore *r)
{
    struct flotilla_namespace *all = NULL;
    struct flotilla_error error;
    size_t count = 0;
    if (r->cli->db == NULL || r->marked == NULL || r->has_default || r->marked->id == 0 ||
        flotilla_namespace_list(r->cli->db, &all, &count, &error) != FLOTILLA_OK)
        return;
    if (find_namespace(all, count, r->marked->temporary_name) == NULL)
        (void)flotilla_delete(r->cli->db, r->marked->id, FLOTILLA_TEXT(BACKUP_MARK), &error);
    flotilla_free(all);
}

/* ---- flotilla restore --------------------------------------------------------------------- */

/* Reads the files once before anything is written. Otherwise a damaged file could end the restore when "default" has
 * some rows already, and no other backup could be restored into "default". A pipe is not checked, because it can be
 * read only once. */
static int check_files(struct restore *r)
{
    if (!backup_chain_is_repeatable(r->chain))
        return CLI_OK;
    int code = backup_chain_check(r->chain);
    return code == CLI_OK ? backup_chain_rewind(r->chain) : code;
}

/* Returns CLI_OK if the cluster can read the rows of all targets, or else prints an error and returns the exit code. */
static int check_cluster_version(struct restore *r)
{
    for (const struct target *t = r->targets; t < r->targets + r->target_count; t++)
        if (t->source->cluster_version > r->cluster_version)
            return r->code = cli_fail(r->cli, CLI_NO,
                                      "the rows of \"%.*s\" need cluster version %" PRIu32
                                      ": upgrade all stores and run flotilla cluster finalize",
                                      (int)t->source->name.len, (const char *)t->source->name.data,
                                      t->source->cluster_version);
    return CLI_OK;
}

/* Restores the namespaces, and prints the result. After a failure, requests may still run. */
static void restore_namespaces(struct restore *r)
{
    struct buf nothing = { 0 };
    if (call_and_wait(r, NET_RESTORE_BEGIN, &nothing) != CLI_OK ||
        check_cluster_version(r) != CLI_OK || restore_check_pause(r) != CLI_OK)
        return;
    prepare_namespaces(r);
    restore_pause(r);
    for (size_t i = 0; i < r->target_count && r->code == CLI_OK && !r->all_written; i++)
        r->code = backup_restore_app(r->cli, r->targets[i].source, r->targets[i].temporary_name);
    if (r->code != CLI_OK)
        return;
    if (!r->all_written)
        restore_wait_for_rules(r);
    progress_begin(&r->progress, r->cli->err, backup_chain_size(r->chain));
    restore_copy_rows(r);
    uint64_t ms = progress_end(&r->progress);
    bool finished = may_continue(r) && finish(r);
    if (r->code == CLI_OK && !finished)
        r->code = cli_fail(r->cli, CLI_INTERRUPTED, "interrupted");
    if (r->code == CLI_OK)
        fprintf(r->cli->err,
                "flotilla restore: %" PRIu64 " row%s in %.1f s, %.0f rows/s; %zu namespace%s\n",
                r->rows, r->rows == 1 ? "" : "s", (double)ms / 1000,
                (double)r->rows * 1000 / (double)(ms > 0 ? ms : 1), r->target_count,
                r->target_count == 1 ? "" : "s");
    else if (!r->replaced)
        fprintf(r->cli->err, "flotilla restore: the restore is not finished: run it again\n");
    if (r->code == CLI_OK)
        restore_mention_pauses(r);
}

/* Restores the namespaces from the opened files. */
static void restore(struct restore *r)
{
    r->code = check_files(r);
    if (r->code == CLI_OK)
        choose_targets(r);
    if (r->code == CLI_OK)
        r->code = cli_connect(r->cli);
    if (r->code != CLI_OK)
        return;
    restore_namespaces(r);
    restore_end_requests(r);
    if (r->code != CLI_OK)
        remove_late_mark(r);
    if (r->code == CLI_OK && r->has_default && r->marked->stay_deleted > 0)
        r->code = cli_fail(
            r->cli, CLI_NO,
            "%" PRIu64 " versioned keys of \"default\" were deleted in this cluster, and remain "
            "deleted: restore them under another name, with --namespace default --as NEW",
            r->marked->stay_deleted);
}

/* Runs `flotilla restore` with --users, --policy or --scripts, which restores no namespaces. */
static int restore_settings(struct cli *cli, char **names, int count)
{
    struct backup_chain *chain = NULL;
    const char *folder = cli_given(cli, "scripts");
    bool users = cli_given(cli, "users") != NULL, policy = cli_given(cli, "policy") != NULL;
    if (cli->namespace_given + (folder != NULL) + users + policy > 1)
        return cli_usage(
            cli, "--policy, --users, --scripts and --namespace cannot be used together: run a "
                 "separate restore for each");
    int code = backup_chain_open_checked(cli, names, count, &chain);
    if (code == CLI_OK)
        code = folder != NULL ? backup_restore_scripts(cli, backup_chain_head(chain), folder)
               : policy       ? backup_restore_policy(cli, backup_chain_head(chain))
                              : backup_restore_users(cli, backup_chain_head(chain));
    backup_chain_close(chain);
    return code;
}

struct restore *restore_new(struct cli *cli)
{
    struct restore *r = must_calloc(1, sizeof *r);
    r->cli = cli;
    r->interrupted = cli->catch_interrupts(/* and_sigterm */ false);
    for (int i = 0; i < BATCHES_MAX; i++)
        r->batches[i].restore = r;
    return r;
}

int restore_free(struct restore *r)
{
    int code = r->code;
    for (int i = 0; i < BATCHES_MAX; i++) {
        buf_free(&r->batches[i].body);
        buf_free(&r->batches[i].key);
    }
    buf_free(&r->row);
    backup_chain_close(r->chain);
    for (size_t i = 0; i < r->target_count; i++)
        script_shard_close(r->targets[i].function);
    free(r->targets);
    free(r);
    return code;
}

static int run_restore(struct cli *cli, int argc, char **argv)
{
    const char *as = cli_given(cli, "as");
    if (cli_given(cli, "follow") != NULL || cli_given(cli, "promote") != NULL ||
        cli_given(cli, "alert-after") != NULL || cli_given(cli, "as-is") != NULL ||
        cli_given(cli, "stopped-at") != NULL)
        return repository_run(cli, "standby", argc, argv, NULL);
    if (as != NULL && !cli->namespace_given)
        return cli_usage(cli, "--as requires --namespace, the namespace to restore under the new "
                              "name");
    if (as != NULL && (as[0] == '\0' || strlen(as) > 64 ||
                       as[strspn(as, "abcdefghijklmnopqrstuvwxyz0123456789_-")] != '\0' ||
                       strcmp(as, "default") == 0))
        return cli_usage(cli, "\"%s\" cannot be the name of a new namespace", as);
    if (cli_given(cli, "buckets") != NULL && !cli->namespace_given)
        return cli_usage(cli, "--buckets requires --namespace, the namespace that gets them");
    if (cli_given(cli, "users") != NULL || cli_given(cli, "scripts") != NULL ||
        cli_given(cli, "policy") != NULL)
        return restore_settings(cli, argv, argc);
    struct restore *r = restore_new(cli);
    r->code = backup_chain_open(cli, argv, argc, /* allow_incremental */ false, &r->chain);
    if (r->code == CLI_OK)
        restore(r);
    if (r->code == CLI_OK && !cli->namespace_given)
        backup_mention_settings(cli, backup_chain_head(r->chain));
    return restore_free(r);
}

static const struct cli_option options[] = {
    { "as", 0, "NEW", "the name of the restored namespace, with --namespace" },
    { "paused", 0, NULL, "keep timers, jobs and expiry paused, until `flotilla app resume`" },
    { "buckets", 0, "N",
      "give a hash or assertion namespace this many buckets, and slots, with --namespace" },
    { "users", 0, NULL, "restore the users instead, into a cluster without any" },
    { "policy", 0, NULL, "restore the pushed policy and its parameters instead; do that first" },
    { "scripts", 0, "FOLDER", "write the policy's scripts into a new folder instead" },
    REPOSITORY_KEY_OPTION,
    REPOSITORY_AT_OPTION,
    { "follow", 0, NULL, "make this empty cluster a standby, and keep it up to date" },
    { "alert-after", 0, "DURATION",
      "with --follow: the standby alerts when it is this far behind; 0: never (default: 5m)" },
    { "promote", 0, NULL, "let the standby serve, at its last whole moment" },
    { "as-is", 0, NULL, "with --promote: do without the repository, also for the users" },
    REPOSITORY_CLUSTER_OPTION,
    { "stopped-at", 0, "TIME",
      "with --promote: only with all writes up to this time of `backup stop-writes`" },
    { 0 },
};

const struct cli_command cli_restore_commands[] = {
    { .name = "restore",
      .arguments = "REPOSITORY|FILE|- [INCREMENT...]",
      .summary = "write the namespaces of a backup into the cluster",
      .detail =
          "Restores all namespaces into an empty cluster of any size, or with --namespace one of them into a running\n"
          "cluster. A namespace gets its name when it has all its rows. If an empty namespace of the same mode has the name,\n"
          "that one gets the rows, and keys that programs write meanwhile keep their values. If a restore is\n"
          "interrupted, run it again: it continues with the same namespaces. After a full backup name the incremental ones up\n"
          "to the wanted moment, in their order: nothing is written unless they are complete.\n"
          "Of a repository it takes the latest backup, or that of --at, and needs restore.key. If `flotilla backup follow` has\n"
          "added the changes, it takes the latest moment, or exactly that of --at.\n"
          "Restore the users after the namespaces, which their rights refer to. You must be an administrator in the backup.\n",
      .examples = "flotilla restore s3://vault/shop --key restore.key --at 2026-12-21T09:00:00Z\n"
                  "flotilla restore monday.backup\n"
                  "flotilla restore monday.backup tuesday.backup wednesday.backup\n"
                  "flotilla restore monday.backup --namespace orders --as orders-monday --paused\n"
                  "flotilla restore monday.backup --users\n"
                  "flotilla restore s3://vault/shop --key restore.key --follow\n"
                  "flotilla restore s3://vault/shop --key restore.key --promote\n",
      .options = options,
      .least = 1,
      .most = -1,
      .connects = true,
      .has_namespace = true,
      .run = run_restore },
    { 0 },
};
