/* Applies committed entries of any regions in one engine batch, unless commit_if_large() divides it.
 *
 *   items      7: 41   12: 8   7: 42         region and index of each entry, in the order in which they were added
 *   commands   c c c | c | c c               all are decoded before the first is applied; each has a result
 *   batch      rows, apply states of 7 and 12 (index, term, stamp), metadata of regions */
#include <assert.h>
#include <stdlib.h>

#include "apply/apply_int.h"
#include "base/array.h"
#include "base/must.h"
#include "eventual/row.h"
#include "storage/damage.h"
#include "storage/rows.h"
#include "store_int.h"
#include "txn/batch.h"

static size_t step_value_bytes(const struct storage *store)
{
    return store->config.step_value_bytes != 0 ? store->config.step_value_bytes : 16 << 20;
}

/* A log entry. */
struct item {
    uint64_t region, version, hlc; /* version: the region's epoch version at this entry */
    raft_term term;
    raft_index index;
    struct bytes data;
    bool has_commands;
    bool exactly_once;      /* at least one command is an exactly-once write */
    bool is_alone;          /* storage_apply_alone() */
    bool may_refuse;        /* storage_apply_may_refuse() */
    bool has_skipped;       /* storage_apply_has_skipped() */
    bool reads_region;      /* a command reads the region's apps or results */
    uint64_t right;         /* the other region of a split or a merge, else 0 */
    bool merges;            /* `right` is merged into the region; false: it is split off */
    struct bytes split_key; /* empty: not known */
    bool has_range;
    struct storage_range range; /* commands with a key outside of it are counted as misplaced */
    err_t outcome;              /* not ERR_OK: the entry is skipped */
    uint32_t first, count;      /* its commands in apply->commands */
    uint32_t changes_end;       /* how many changes apply->steps had after it */
    struct txn_growth growth;
    bool gives_hints;
    struct bytes hints; /* that it takes */
    size_t hints_end;   /* the length of apply->hints after it */
    struct txn_hint_counts hint_counts;
};

/* New metadata of a region. */
struct meta {
    uint64_t region;
    enum layout_state kind; /* LAYOUT_META, LAYOUT_SNAPSHOT_HLC or LAYOUT_SIZE */
    size_t offset, len;     /* position of the metadata in `meta_bytes` */
};

/* The apply state with which a region begins after a snapshot or a split. */
struct snap {
    uint64_t region;
    struct layout_apply_state state;
    uint64_t from;      /* the region gets a copy of this region's deduplication records; 0: none */
    bool lacks_changes; /* of `keys`: storage_apply_without_changes() */
    struct storage_range keys;
};

struct storage_apply {
    struct storage *store;
    struct item *items;
    uint32_t count, cap;
    struct command_with_result *commands; /* of all entries */
    uint32_t command_count, command_cap;
    struct meta *metas;
    uint32_t meta_count, meta_cap;
    uint32_t size_count;          /* of `metas`, those of the kind LAYOUT_SIZE */
    struct buf meta_bytes, probe; /* probe: for the reads of storage_apply_is_cached() */
    struct snap *snaps;
    uint32_t snap_count, snap_cap;
    size_t bytes;            /* size of the entries' payloads */
    uint64_t newest;         /* the greatest stamp in the engine batch */
    uint32_t decoded;        /* how many items are decoded */
    uint32_t versioned;      /* commands on versioned keys in the decoded items */
    uint32_t misplaced;      /* commands whose key is outside of their region's range */
    bool ran;                /* storage_apply_run() has applied the items */
    bool has_refused;        /* it has skipped one that needs an unreadable row */
    bool fills;              /* a command of the decoded items has a `fill` */
    bool any_values;         /* at least one result owns a value, which must be freed */
    bool has_steps;          /* a command of the decoded items is a COMMAND_TXN */
    struct txn_batch *steps; /* NULL until one was */
    struct buf hints;        /* that the items have given */
    bool has_wrong_hint;     /* so later items take none, as if the batch had ended there */
};

struct storage_apply *storage_apply_new(struct storage *store)
{
    struct storage_apply *apply = must_calloc(1, sizeof *apply);
    apply->store = store;
    return apply;
}

void storage_apply_reset(struct storage_apply *apply)
{
    for (uint32_t i = 0; apply->any_values && i < apply->command_count; i++)
        storage_result_free(&apply->commands[i].result);
    if (apply->has_steps)
        txn_batch_reset(apply->steps);
    buf_clear(&apply->meta_bytes);
    buf_clear(&apply->hints);
    apply->has_wrong_hint = false;
    apply->count = apply->command_count = apply->meta_count = apply->snap_count = 0;
    apply->bytes = 0;
    apply->decoded = apply->versioned = apply->misplaced = apply->size_count = 0;
    apply->ran = apply->has_refused = apply->fills = apply->any_values = apply->has_steps = false;
}

void storage_apply_free(struct storage_apply *apply)
{
    if (apply == NULL)
        return;
    storage_apply_reset(apply);
    buf_free(&apply->meta_bytes);
    buf_free(&apply->probe);
    buf_free(&apply->hints);
    txn_batch_free(apply->steps);
    free(apply->items);
    free(apply->commands);
    free(apply->metas);
    free(apply->snaps);
    free(apply);
}

/* ---- Adding entries, before storage_apply_run() ---- */

err_t storage_apply_entry(struct storage_apply *apply, uint64_t region, const struct raft_ent *ent,
                          uint64_t version, uint32_t *slot)
{
    assert(!apply->ran && apply->decoded == 0);
    if (!array_reserve(apply->items, apply->cap, apply->count, 1))
        return ERR_NOMEM;
    apply->items[apply->count] =
        (struct item){ .region = region,
                       .version = version,
                       .term = ent->term,
                       .index = ent->index,
                       .data = bytes_from(ent->data, ent->len),
                       .has_commands = ent->type == RAFT_ENT_NORMAL && ent->len > 0 };
    apply->bytes += ent->len;
    *slot = apply->count++;
    return ERR_OK;
}

void storage_apply_expect_range(struct storage_apply *apply, const struct storage_range *range)
{
    assert(apply->count > 0 && !apply->ran);
    struct item *item = &apply->items[apply->count - 1];
    item->has_range = true;
    item->range = *range;
}

void storage_apply_give_hints(struct storage_apply *apply)
{
    assert(apply->count > 0 && !apply->ran);
    apply->items[apply->count - 1].gives_hints = true;
}

void storage_apply_take_hints(struct storage_apply *apply, struct bytes hints)
{
    assert(apply->count > 0 && !apply->ran);
    apply->items[apply->count - 1].hints = hints;
}

void storage_apply_alone(struct storage_apply *apply)
{
    assert(apply->count > 0 && !apply->ran);
    apply->items[apply->count - 1].is_alone = true;
}

void storage_apply_may_refuse(struct storage_apply *apply)
{
    assert(apply->count > 0 && !apply->ran);
    apply->items[apply->count - 1].may_refuse = true;
}

void storage_apply_split(struct storage_apply *apply, uint64_t right)
{
    assert(apply->count > 0 && !apply->ran);
    apply->items[apply->count - 1].right = right;
}

void storage_apply_split_key(struct storage_apply *apply, struct bytes key)
{
    assert(apply->count > 0 && !apply->ran);
    apply->items[apply->count - 1].split_key = key;
}

void storage_apply_merge(struct storage_apply *apply, uint64_t right)
{
    storage_apply_split(apply, right); /* only sets `right` of the last item */
    apply->items[apply->count - 1].merges = true;
}

static err_t add_meta(struct storage_apply *apply, uint64_t region, enum layout_state kind,
                      struct bytes meta)
{
    assert(!apply->ran);
    if (!array_reserve(apply->metas, apply->meta_cap, apply->meta_count, 1))
        return ERR_NOMEM;
    struct meta *to = &apply->metas[apply->meta_count];
    *to = (struct meta){
        .region = region, .kind = kind, .offset = apply->meta_bytes.len, .len = meta.len
    };
    err_t rc = buf_append(&apply->meta_bytes, meta);
    if (rc == ERR_OK)
        apply->meta_count++;
    return rc;
}

err_t storage_apply_meta(struct storage_apply *apply, uint64_t region, struct bytes meta)
{
    return add_meta(apply, region, LAYOUT_META, meta);
}

err_t storage_apply_snapshot_hlc(struct storage_apply *apply, uint64_t region, uint64_t hlc)
{
    uint8_t value[8], *at = value;
    put_u64_be(&at, hlc);
    return add_meta(apply, region, LAYOUT_SNAPSHOT_HLC, bytes_from(value, sizeof value));
}

err_t storage_apply_size(struct storage_apply *apply, uint64_t region, struct bytes record)
{
    err_t rc = add_meta(apply, region, LAYOUT_SIZE, record);
    apply->size_count += rc == ERR_OK;
    return rc;
}

err_t storage_apply_snapshot(struct storage_apply *apply, uint64_t region, raft_index index,
                             raft_term term, uint64_t hlc)
{
    assert(!apply->ran);
    if (!array_reserve(apply->snaps, apply->snap_cap, apply->snap_count, 1))
        return ERR_NOMEM;
    apply->snaps[apply->snap_count++] =
        (struct snap){ .region = region, .state = { .index = index, .term = term, .hlc = hlc } };
    return ERR_OK;
}

void storage_apply_take_over(struct storage_apply *apply, uint64_t from)
{
    assert(apply->snap_count > 0 && !apply->ran);
    apply->snaps[apply->snap_count - 1].from = from;
}

void storage_apply_without_changes(struct storage_apply *apply, const struct storage_range *keys)
{
    assert(apply->snap_count > 0 && !apply->ran);
    apply->snaps[apply->snap_count - 1].lacks_changes = true;
    apply->snaps[apply->snap_count - 1].keys = *keys;
}

size_t storage_apply_bytes(const struct storage_apply *apply)
{
    return apply->bytes;
}

/* ---- Decoding ---- */

/* True if the command reads the row of a versioned key before it writes the row. Rows of eventual namespaces are stored
 * like versioned keys. */
static bool is_versioned(const struct command *command)
{
    return command->kind == COMMAND_CAS || command->kind == COMMAND_CAS_DELETE ||
           command->kind == COMMAND_EVENTUAL || command->kind == COMMAND_ROW ||
           command->kind == COMMAND_PURGE;
}

static bool has_user_key(const struct command *command)
{
    return is_versioned(command) || command->kind == COMMAND_RAW_PUT ||
           command->kind == COMMAND_RAW_DELETE;
}

/* Returns false if the item has a range and the command has a key outside of it. */
static bool is_in_range(const struct item *item, const struct command *command)
{
    if (item->has_range && command->kind == COMMAND_TXN)
        return storage_range_has(&item->range, command->namespace_id, command->key) &&
               storage_range_has(&item->range, command->namespace_id, command->last_key);
    if (item->has_range && command->kind == COMMAND_CLEAR)
        return storage_range_covers(&item->range, command);
    return !item->has_range || !has_user_key(command) ||
           storage_range_has(&item->range, command->namespace_id, command->key);
}

static void expect_steps(struct storage_apply *apply)
{
    apply->has_steps = true;
    if (apply->steps == NULL)
        apply->steps = apply_new_steps(apply->store->apply, step_value_bytes(apply->store));
}

/* Decodes the commands of an entry. Skips the entry if it was proposed for another epoch version. */
static err_t decode_item(struct storage_apply *apply, struct item *item, struct err *e)
{
    uint16_t count = 0;
    uint64_t proposed_version; /* of the epoch */
    struct bytes in = item->data;
    item->first = apply->command_count;
    if (!item->has_commands)
        return ERR_OK;
    err_t rc = command_take_entry(&in, &count, &item->hlc, &proposed_version, e);
    if (rc != ERR_OK)
        return rc;
    if (proposed_version != item->version) {
        item->outcome = ERR_EPOCH_NOT_MATCH; /* the commands are skipped */
        item->hlc = 0;                       /* so the region's stamp stays as it is */
        return ERR_OK;
    }
    if (!array_reserve(apply->commands, apply->command_cap, apply->command_count, count))
        return err_set(e, ERR_NOMEM, "no memory to apply an entry");
    uint32_t versioned_commands = 0;
    for (uint32_t i = 0; i < count; i++) {
        struct command_with_result *c = &apply->commands[item->first + i];
        rc = command_take(&in, &c->command, e);
        if (rc != ERR_OK)
            return rc;
        c->result = (struct storage_result){ 0 };
        c->is_lost = false;
        versioned_commands += is_versioned(&c->command);
        apply->fills = apply->fills || c->command.fill != COMMAND_FILL_NONE;
        item->reads_region = item->reads_region || c->command.kind == COMMAND_APP ||
                             (c->command.kind == COMMAND_CLEAR && c->command.is_placed);
        if (c->command.kind == COMMAND_TXN)
            expect_steps(apply);
        apply->misplaced += !is_in_range(item, &c->command);
        item->exactly_once = item->exactly_once || c->command.client_id != 0;
    }
    if (in.len != 0)
        return err_set(e, ERR_CORRUPTION, "a log entry has more bytes than its commands");
    item->count = count;
    apply->command_count += count;
    apply->versioned += versioned_commands;
    return ERR_OK;
}

static err_t decode_items(struct storage_apply *apply, struct err *e)
{
    err_t rc = ERR_OK;
    while (apply->decoded < apply->count && rc == ERR_OK) {
        struct item *item = &apply->items[apply->decoded];
        rc = decode_item(apply, item, e);
        if (rc == ERR_INVALID_ARGUMENT || rc == ERR_TOO_LARGE)
            rc = ERR_CORRUPTION; /* the proposer has checked this, so the log is damaged */
        if (rc != ERR_OK)
            return err_wrap(e, rc, "entry %llu of region %llu cannot be applied",
                            (unsigned long long)item->index, (unsigned long long)item->region);
        apply->decoded++;
    }
    return rc;
}

bool storage_apply_is_cached(struct storage_apply *apply)
{
    const struct storage *store = apply->store;
    unsigned probes = 0;
    if (decode_items(apply, NULL) != ERR_OK)
        return true;                      /* storage_apply_run() will return the error */
    if (apply->fills || apply->has_steps) /* they may read raw keys, which are not probed */
        return false;
    for (uint32_t i = 0; i < apply->count; i++) {
        const struct item *item = &apply->items[i];
        if (item->reads_region) /* apps and results are not probed */
            return false;
        for (uint32_t k = 0; item->exactly_once && k < item->count; k++)
            if (!apply_sessions_loaded(store->apply, item->region,
                                       apply->commands[item->first + k].command.client_id))
                return false;
    }
    for (uint32_t i = 0; i < apply->command_count && probes < apply->versioned; i++) {
        const struct command *command = &apply->commands[i].command;
        if (!is_versioned(command))
            continue;
        if (++probes > store->config.limits.probes) /* too many: assume that some are not cached */
            return false;
        bool live;
        uint64_t version;
        buf_clear(&apply->probe);
        if (apply_read(store->ops, store->engine, command->namespace_id, command->key,
                       ENGINE_CACHED_ONLY, &live, &version, &apply->probe, NULL) == ERR_UNAVAILABLE)
            return false;
    }
    return true;
}

/* ---- Running ---- */

/* Copies the deduplication records at a split, or merges them at a merge. The region layer does everything else. */
static err_t copy_or_merge_sessions(struct apply *apply, const struct item *item, struct err *e)
{
    if (!item->merges)
        apply_forget_holes_at(apply, item->right);
    apply_share_holes(apply, item->region, item->right);
    return item->merges ? apply_merge(apply, item->region, item->right, e)
                        : apply_split(apply, item->region, item->right, item->split_key, e);
}

/* `keys` NULL: all. */
static void note_missing_changes(struct storage *store, const struct storage_range *keys,
                                 uint64_t stamp)
{
    struct storage_changes_note note = { .keys.end_unbounded = true, .since = stamp };
    note.keys = keys != NULL ? *keys : note.keys;
    storage_changes_add_note(store, &note);
}

/* A store with holes may skip requests, and so needs other keys than the other replicas. */
static void begin_hints(struct storage_apply *apply, const struct item *item)
{
    if (!apply->has_steps || apply->store->guard.has_holes ||
        (!item->gives_hints && item->hints.len == 0))
        return;
    struct txn_hints hints = { .name = txn_hints_name(item->region, item->term, item->index),
                               .in = apply->has_wrong_hint ? BYTES("") : item->hints,
                               .out = item->gives_hints ? &apply->hints : NULL,
                               .out_max = apply->hints.len + item->data.len };
    txn_batch_begin_hints(apply->steps, hints);
}

/* Applies one log entry: runs its commands, copies or merges deduplication records if the entry splits or merges
 * regions, and advances the applied index. */
static err_t apply_item(struct storage *store, struct storage_apply *apply, struct item *item,
                        struct err *e)
{
    err_t rc = ERR_OK;
    store->apply->stamp = item->hlc;
    store->apply->leap = item->count > 0 ? command_entry_leap(item->data) : 0;
    apply->newest = item->hlc > apply->newest ? item->hlc : apply->newest;
    begin_hints(apply, item);
    for (uint32_t done = 0, count; done < item->count && rc == ERR_OK; done += count) {
        struct command_with_result *request = &apply->commands[item->first + done];
        count = 1;
        while (done + count < item->count && request[count].command.continues)
            count++;
        if (store->guard.has_holes &&
            apply_skip_lost(store->apply, item->region, item->has_range ? &item->range : NULL,
                            item->is_alone, request, count))
            item->has_skipped = true;
        rc = apply_request(store->apply, item->region, request, count, item->hlc, e);
        for (uint32_t i = 0; i < count; i++)
            apply->any_values = apply->any_values || request[i].result.value.data != NULL;
    }
    if (item->has_skipped)
        note_missing_changes(store, item->has_range ? &item->range : NULL, item->hlc);
    if (apply->has_steps) {
        item->hint_counts = txn_batch_end_hints(apply->steps);
        apply->has_wrong_hint |= item->hint_counts.wrong > 0;
        item->hints_end = apply->hints.len;
        apply_note_steps(store->apply);
        txn_batch_changes(apply->steps, &item->changes_end);
        item->growth = txn_batch_take_growth(apply->steps);
        rc = rc == ERR_OK ? txn_batch_error(apply->steps, e) : rc;
    }
    if (rc == ERR_OK && item->right != 0 && item->outcome == ERR_OK)
        rc = copy_or_merge_sessions(store->apply, item, e);
    if (rc == ERR_OK)
        rc = apply_advance(store->apply, item->region, item->index, item->term, item->hlc, e);
    return rc;
}

static void count_commands(struct storage *store, const struct storage_apply *apply)
{
    uint64_t user_bytes = 0;
    for (uint32_t i = 0; i < apply->command_count; i++)
        user_bytes += apply->commands[i].command.key.len + apply->commands[i].command.value.len;
    atomic_fetch_add_explicit(&store->commands, apply->command_count, memory_order_relaxed);
    atomic_fetch_add_explicit(&store->user_bytes, user_bytes, memory_order_relaxed);
}

static void report_changes(const struct storage_config *config, const struct txn_batch *steps)
{
    uint32_t count;
    const struct txn_change *changes = txn_batch_changes(steps, &count);
    for (uint32_t i = 0; config->applies_change != NULL && i < count; i++)
        config->applies_change(config->user, &changes[i]);
}

static void begin_batch(struct storage *store, struct storage_apply *apply)
{
    apply_begin(store->apply, apply->versioned, apply->fills,
                apply->has_steps ? apply->steps : NULL);
    store->apply->changes = changes_begin_batch(store);
    apply->newest = 0;
}

static err_t commit_batch(struct storage *store, const struct storage_apply *apply, struct err *e)
{
    changes_end_batch(store, store->apply->batch, apply->newest);
    return apply_commit(store->apply, e);
}

/* A small step can write large stored values again, so the size of the entries does not limit that of the engine batch.
 * Call this between entries. One entry writes each row of its region once at most. */
static err_t commit_if_large(struct storage *store, struct storage_apply *apply,
                             bool *has_committed, struct err *e)
{
    if (!apply->has_steps || txn_batch_unflushed_bytes(apply->steps) < step_value_bytes(store))
        return ERR_OK;
    if (apply->meta_count - apply->size_count + apply->snap_count > 0)
        return ERR_OK; /* a crash must not part them from the entries */
    size_t conflict_bytes = store->apply->conflict_bytes; /* the results keep these values */
    err_t rc = commit_batch(store, apply, e);
    *has_committed = true;
    if (rc == ERR_OK)
        begin_batch(store, apply);
    store->apply->conflict_bytes = conflict_bytes;
    return rc;
}

/* Undoes the engine batch, in which the entry `last` could not read a row, and begins one that skips that entry. It
 * skips the region's later ones too: readers would see their rows before the refusal is durable. The stamps still
 * count, so that the applied stamp depends only on the log. */
static err_t refuse_item(struct storage *store, struct storage_apply *apply, struct item *last,
                         struct err *e)
{
    bool changes_system = false;
    apply_undo(store->apply);
    buf_clear(&apply->hints);
    for (const struct item *item = apply->items; item <= last; item++) {
        sessions_unload(store->apply->sessions, item->region);
        for (uint32_t i = item->first; i < item->first + item->count; i++) {
            struct command_with_result *c = &apply->commands[i];
            changes_system |= c->command.kind == COMMAND_SYSTEM;
            storage_result_free(&c->result);
            c->result = (struct storage_result){ 0 };
        }
    }
    for (struct item *item = last; item < apply->items + apply->count; item++)
        if (item->region == last->region && item->count > 0) {
            assert(item->may_refuse);
            item->outcome = ERR_UNAVAILABLE;
            item->count = 0;
        }
    apply->has_refused = true;
    store->apply->tso_staged = apply_tso_window_end(store->apply);
    err_t rc = changes_system ? system_load(store->system, e) : ERR_OK;
    begin_batch(store, apply);
    return rc;
}

/* A batch cannot be undone if a part of it is committed, or if it has made holes. */
static err_t apply_items(struct storage *store, struct storage_apply *apply, struct err *e)
{
    bool is_final = false;
    err_t rc = ERR_OK;
    for (uint32_t next = 0; next < apply->count && rc == ERR_OK;) {
        struct item *item = &apply->items[next++];
        rc = commit_if_large(store, apply, &is_final, e);
        if (rc == ERR_OK)
            rc = apply_item(store, apply, item, e);
        is_final |= item->has_skipped;
        if (rc == ERR_UNAVAILABLE && item->may_refuse && item->count > 0 && store->doubt.is_on &&
            !is_final) {
            rc = refuse_item(store, apply, item, e);
            next = 0;
        }
    }
    return rc;
}

/* Applies the entries of `apply`. If it has apply states or metadata, all is in one engine batch. */
static err_t apply_batch(struct storage *store, struct storage_apply *apply, struct err *e)
{
    begin_batch(store, apply);
    err_t rc = apply_items(store, apply, e);
    for (uint32_t i = 0; i < apply->snap_count && rc == ERR_OK; i++) {
        const struct snap *snap = &apply->snaps[i];
        apply->newest = snap->state.hlc > apply->newest ? snap->state.hlc : apply->newest;
        if (snap->lacks_changes)
            note_missing_changes(store, &snap->keys, snap->state.hlc);
        rc = apply_snapshot(store->apply, snap->region, &snap->state, e);
        if (rc == ERR_OK && snap->from != 0) {
            apply_share_holes(store->apply, snap->from, snap->region);
            rc = apply_split(store->apply, snap->from, snap->region, /* key */ BYTES(""), e);
        }
    }
    for (uint32_t i = 0; i < apply->meta_count && rc == ERR_OK; i++) {
        const struct meta *meta = &apply->metas[i];
        struct bytes bytes = bytes_from(apply->meta_bytes.data + meta->offset, meta->len);
        if (meta->kind == LAYOUT_META)
            rc = apply_meta(store->apply, meta->region, bytes, e);
        else
            apply_region_row(store->apply, meta->region, meta->kind, bytes);
    }
    if (rc == ERR_OK && apply->has_steps)
        report_changes(&store->config, apply->steps);
    return rc == ERR_OK ? commit_batch(store, apply, e) : rc;
}

err_t store_apply_for_recovery(struct storage *store, struct storage_apply *apply, struct err *e)
{
    assert(apply->store == store && !apply->ran);
    err_t rc = decode_items(apply, e);
    if (rc == ERR_OK && apply->count + apply->meta_count + apply->snap_count > 0)
        rc = apply_batch(store, apply, e);
    if (rc != ERR_OK)
        return rc;
    for (const struct item *item = apply->items; item < apply->items + apply->count; item++)
        for (uint32_t i = 0; i < item->count; i++)
            store_erase_note(store, &apply->commands[item->first + i].command);
    count_commands(store, apply);
    apply->ran = true;
    return ERR_OK;
}

err_t storage_apply_run(struct storage *store, struct storage_apply *apply, struct err *e)
{
    store_stage_enter(&store->applying);
    err_t rc = storage_health(store, e);
    if (rc == ERR_OK) {
        rc = store_apply_for_recovery(store, apply, e);
        if (rc != ERR_OK)
            rc = store_fail(store, rc, e);
    }
    store_stage_leave(&store->applying);
    /* A start would apply the refused entry, if the file is back by then. So no result may be known before this. */
    if (rc == ERR_OK && apply->has_refused && (rc = storage_make_durable(store, e)) != ERR_OK)
        rc = store_fail(store, rc, e);
    return rc;
}

/* ---- Results ---- */

static const struct item *item_of(const struct storage_apply *apply, uint32_t slot)
{
    assert(apply->ran && slot < apply->count);
    return &apply->items[slot];
}

err_t storage_apply_outcome(const struct storage_apply *apply, uint32_t slot)
{
    return item_of(apply, slot)->outcome;
}

bool storage_apply_has_skipped(const struct storage_apply *apply, uint32_t slot)
{
    return item_of(apply, slot)->has_skipped;
}

uint32_t storage_apply_misplaced(const struct storage_apply *apply)
{
    return apply->misplaced;
}

uint32_t storage_apply_commands(const struct storage_apply *apply, uint32_t slot)
{
    return item_of(apply, slot)->count;
}

uint64_t storage_apply_hlc(const struct storage_apply *apply, uint32_t slot)
{
    return item_of(apply, slot)->hlc;
}

const struct storage_result *storage_apply_result(const struct storage_apply *apply, uint32_t slot,
                                                  uint32_t i, const struct command **command)
{
    const struct item *item = item_of(apply, slot);
    assert(item->outcome == ERR_OK && i < item->count);
    if (command != NULL)
        *command = &apply->commands[item->first + i].command;
    return &apply->commands[item->first + i].result;
}

const struct txn_change *storage_apply_changes(const struct storage_apply *apply, uint32_t slot,
                                               uint32_t *count)
{
    uint32_t first = slot > 0 ? item_of(apply, slot - 1)->changes_end : 0, all;
    *count = item_of(apply, slot)->changes_end - first;
    return *count > 0 ? txn_batch_changes(apply->steps, &all) + first : NULL;
}

struct storage_hints storage_apply_hints(const struct storage_apply *apply, uint32_t slot)
{
    const struct item *item = item_of(apply, slot);
    size_t start = slot > 0 ? item[-1].hints_end : 0, len = item->hints_end - start;
    return (struct storage_hints){ bytes_from(len > 0 ? apply->hints.data + start : NULL, len),
                                   item->hint_counts.used, item->hint_counts.refused,
                                   item->hint_counts.wrong };
}

/* Only for estimates: a COMMAND_CAS carries the rows of namespaces with a merge function, but also any value. */
static bool is_delete(const struct command *command)
{
    struct eventual_row row;
    if (command->kind == COMMAND_EVENTUAL || command->kind == COMMAND_CAS)
        return command->value.len == EVENTUAL_ROW_HEAD &&
               eventual_row_decode(command->value, &row) && row.deleted;
    return command->kind == COMMAND_RAW_DELETE || command->kind == COMMAND_CAS_DELETE ||
           (command->kind == COMMAND_ROW && command->deleted);
}

/* A value of another mode that looks like such a tombstone does no harm: the next measurement corrects the count. */
static bool restores_unlisted(const struct command *command)
{
    struct txn_row row;
    return command->kind == COMMAND_ROW &&
           txn_row_decode(command->expected_version, command->value, &row) &&
           txn_row_is_unlisted(&row);
}

/* A COMMAND_CLEAR removes an unknown amount. In `shifted` it counts as so much that the region is measured again. */
#define CLEARED_BYTES (UINT64_C(1) << 36)

struct storage_growth storage_apply_growth(const struct storage_apply *apply, uint32_t slot)
{
    const struct item *item = item_of(apply, slot);
    struct storage_growth growth = { .bytes = item->growth.bytes,
                                     .live = item->growth.live,
                                     .tombstones = item->growth.tombstones,
                                     .keys = item->growth.rows,
                                     .shifted = item->growth.shifted,
                                     .unlisted = item->growth.unlisted };
    for (uint32_t i = 0; i < item->count; i++) {
        const struct command *command = &apply->commands[item->first + i].command;
        if (command->kind == COMMAND_CLEAR)
            growth.shifted += CLEARED_BYTES;
        if (has_user_key(command)) {
            growth.other_bytes += command->key.len + command->value.len;
            growth.other_commands++;
            growth.other_deletes += is_delete(command);
            growth.unlisted += restores_unlisted(command);
        }
    }
    return growth;
}

uint64_t storage_batch(const struct storage *store)
{
    return apply_number(store->apply);
}

err_t storage_durable_batch(struct storage *store, uint64_t *ret, struct err *e)
{
    return store->ops->durable(store->engine, ret, e);
}

uint64_t storage_tso_window(const struct storage *store)
{
    return apply_tso_window_end(store->apply);
}

const struct mvcc *storage_system(struct storage *store)
{
    return system_mvcc(store->system);
}

/* ---- Entries ---- */

err_t storage_entry_begin(struct buf *ret, uint64_t hlc, uint64_t version)
{
    assert(ret->len == 0);
    uint8_t *at = buf_reserve(ret, COMMAND_ENTRY_HEADER);
    if (at == NULL)
        return ERR_NOMEM;
    command_put_entry_header(at, /* count */ 0, hlc, version);
    ret->len += COMMAND_ENTRY_HEADER;
    return ERR_OK;
}

err_t storage_entry_add(struct buf *ret, enum command_kind kind, struct bytes body)
{
    uint8_t *at = buf_reserve(ret, COMMAND_HEADER + body.len);
    if (at == NULL)
        return ERR_NOMEM;
    command_put_header(at, kind, (uint32_t)body.len);
    if (body.len > 0)
        memcpy(at + COMMAND_HEADER, body.data, body.len);
    ret->len += COMMAND_HEADER + body.len;
    return ERR_OK;
}

err_t storage_entry_continue(struct buf *ret, enum command_kind kind, struct bytes body)
{
    size_t header = ret->len;
    err_t rc = storage_entry_add(ret, kind, body);
    if (rc == ERR_OK)
        ret->data[header + 1] = COMMAND_CONTINUES; /* the field `flags` (command.h) */
    return rc;
}

void storage_entry_leap(struct buf *ret, size_t at, uint32_t leap)
{
    assert(at >= COMMAND_ENTRY_HEADER && at + COMMAND_HEADER <= ret->len);
    ret->data[at + 1] |= COMMAND_LEAPS;
    if (leap > command_entry_leap(buf_bytes(ret)))
        store_u32(ret->data + 4, leap);
}

void storage_entry_place(struct buf *ret, size_t at)
{
    assert(at >= COMMAND_ENTRY_HEADER && at + COMMAND_HEADER <= ret->len);
    ret->data[at + 1] |= COMMAND_PLACED;
}

void storage_entry_save_room(struct buf *ret, size_t at)
{
    assert(at >= COMMAND_ENTRY_HEADER && ret->data[at] == COMMAND_TXN);
    ret->data[at + 1] |= COMMAND_SAVES_ROOM;
}

void storage_entry_end(struct buf *ret, uint16_t count)
{
    assert(ret->len >= COMMAND_ENTRY_HEADER);
    store_u16(ret->data + 2, count); /* the field `count` of the header (command.h) */
}

bool storage_entry_admin(struct bytes entry, enum command_kind *kind, struct bytes *body)
{
    uint16_t count;
    uint64_t hlc, version;
    struct command command;
    /* The entry must have exactly one command. After the entry's header, data[0] is the kind of that command. */
    if (command_take_entry(&entry, &count, &hlc, &version, NULL) != ERR_OK || count != 1 ||
        entry.len == 0 || !command_is_admin((enum command_kind)entry.data[0]) ||
        command_take(&entry, &command, NULL) != ERR_OK || entry.len != 0)
        return false;
    *kind = command.kind;
    *body = command.value;
    return true;
}

uint64_t storage_entry_hlc(struct bytes entry)
{
    uint16_t count;
    uint64_t hlc, version;
    return command_take_entry(&entry, &count, &hlc, &version, NULL) == ERR_OK ? hlc : 0;
}

uint64_t storage_entry_version(struct bytes entry)
{
    uint16_t count;
    uint64_t hlc, version;
    return command_take_entry(&entry, &count, &hlc, &version, NULL) == ERR_OK ? version : 0;
}
