/* The invariants of runtime/region/README.md that the state of a replica shows. */
#include "invariants_int.h"

#include "apply/apply_int.h"
#include "raft_int.h"

/* ---- What a restart needs ---- */

static void check_log(const struct watched *w, const struct region *r)
{
    const uint64_t id = r->meta.id;
    const struct wal_index_region *log = wal_index_region(&w->store->wal_index, id);
    if (log == NULL || log->last == 0) { /* a split has just made the region */
        REQUIRE(w, id, r->applied <= STORAGE_FIRST_INDEX, "applied entries have a log");
        return;
    }
    REQUIRE(w, id, r->applied <= log->last && r->applied <= raft_commit(r->raft),
            "only committed entries that are durable here are applied");
    REQUIRE(w, id,
            r->log.writing > 0 || r->has_stopped || r->hs.vote == RAFT_NONE ||
                (log->hs.term == r->hs.term && log->hs.vote == r->hs.vote),
            "a vote is in the log, or on its way there");
}

/* True if a start would find only saved metas, and let each region continue where its log begins. */
static bool has_lost_engine(const struct watched *w)
{
    struct range_part hole, states = { .family = ENGINE_RAFT_STATE };
    struct bytes holes = model_get(engine_mem_rows(w->store->engine), model_durable(w->model),
                                   ENGINE_RAFT_STATE, BYTES(LAYOUT_HOLES_KEY));
    return holes_find(holes, &states, /* down */ false, &hole);
}

static void check_engine(const struct watched *w, const struct region *r)
{
    const uint64_t id = r->meta.id;
    const struct wal_index_region *log = wal_index_region(&w->store->wal_index, id);
    raft_index durable =
        invariants_applied(engine_mem_rows(w->store->engine), model_durable(w->model), id);
    REQUIRE(w, id, storage_durable_index(w->store, id) <= durable && r->log.released <= durable,
            "an entry is released only when its rows survive a crash");
    REQUIRE(w, id,
            log == NULL || log->snap != NULL || log->base <= durable ||
                log->base <= STORAGE_FIRST_INDEX || has_lost_engine(w),
            "the log continues the durable rows, or has the record of a snapshot");
    REQUIRE(w, id, !region_tombstone_has(w->rs, id, r->peer, r->meta.conf_ver),
            "a removed peer never returns");
    if (w->rs->applier.running)
        return;
    struct buf meta = { 0 };
    must(region_meta_encode(&r->meta, &meta));
    REQUIRE(w, id,
            invariants_applied(w->model->rows, NEWEST, id) == r->applied &&
                bytes_equal(invariants_state(w->model->rows, NEWEST, id, LAYOUT_META),
                            buf_bytes(&meta)),
            "the engine has a replica's meta and applied index");
    buf_free(&meta);
}

/* For a replica that is no longer in service. */
static void check_departure(const struct watched *w, uint64_t id, struct seen_replica *seen)
{
    list_for_each(node, &w->rs->retired)
        if (container_of(node, struct region, node)->serial == seen->serial)
            return;
    REQUIRE(w, id, seen->admin_batch <= model_durable(w->model),
            "a log is deleted only when no crash can undo its administrative entries");
    *seen = (struct seen_replica){ 0 };
}

/* ---- Damage ---- */

static bool has_hole(const struct watched *w, const struct region *r)
{
    uint8_t ids[APPLY_REGION_IDS];
    struct range_part hole;
    struct range range;
    if (w->holes.len == 0)
        return false;
    bool has = invariants_in_hole(w, ENGINE_RAFT_LOG,
                                  apply_part_of_region(ENGINE_RAFT_LOG, r->meta.id, ids).start);
    must(range_init(&range, &r->range->keys, NULL));
    for (struct bytes rest = buf_bytes(&w->holes); !has && holes_next(&rest, &hole);)
        for (const struct range_part *part = range.parts; part < range.parts + range.count; part++)
            has |= part->family == hole.family &&
                   (model_part_has(part, hole.start) || model_part_has(&hole, part->start));
    range_free(&range);
    return has;
}

static void check_healer(const struct watched *w, const struct region *r)
{
    struct watched *other = invariants_store(w->all, region_meta_store(&r->meta, r->lead));
    const struct region *leader = other != NULL ? region_find(other->rs, r->meta.id) : NULL;
    if (leader == NULL || leader->damage == NULL || leader->led_term != r->damage->whole_term)
        return;
    const struct seen_replica *seen = &invariants_region(other, r->meta.id)->replica;
    if (seen->serial == leader->serial && seen->version == leader->meta.version && seen->is_damaged)
        REQUIRE(w, r->meta.id, leader->led_term <= seen->damaged_in,
                "a damaged leader does not count as intact");
}

static void check_damage(const struct watched *w, const struct region *r,
                         const struct seen_replica *seen)
{
    const uint64_t id = r->meta.id;
    const struct region_damage *d = r->damage;
    /* The holes of an outvoted replica come late, and those of a split or merge early. */
    if (!w->all->may_diverge && w->rs->applier.batch.admin.kind == REGION_ADMIN_NONE)
        REQUIRE(w, id, (d != NULL) == has_hole(w, r), "a replica with a hole counts as damaged");
    REQUIRE(w, id, d != NULL || !seen->is_damaged || w->rs->config.accept_loss,
            "only a snapshot heals a replica");
    if (d == NULL)
        return;
    REQUIRE(w, id, d->is_last_resort || region_stands_aside(r),
            "a damaged replica serves only as the last resort");
    REQUIRE(w, id, d->step == DAMAGE_WAITING || r->applied <= d->paused_at,
            "a replica applies nothing while it waits for its healing snapshot");
    REQUIRE(w, id,
            !seen->is_damaged || r->log.released <= seen->released ||
                r->log.released <= r->log.replicated,
            "a damaged replica releases no entry that a member lacks");
    if (r->meta.start.len == 0 && invariants_in_hole(w, ENGINE_SYSTEM, BYTES("\xff")))
        REQUIRE(w, id, region_stands_aside(r),
                "no replica serves without the cluster's own records");
    check_healer(w, r);
}

/* ---- Each replica ---- */

static void check_progress(const struct watched *w, const struct region *r,
                           const struct seen_replica *seen)
{
    const uint64_t id = r->meta.id;
    REQUIRE(w, id, r->applied >= seen->applied && r->applied_hlc >= seen->applied_hlc,
            "indexes and stamps never go back along a log");
    REQUIRE(w, id, r->compare.index == 0 || r->applied < r->compare.index,
            "apply stops at the index whose rows are to be kept");
    REQUIRE(w, id, r->apply.tasks > 0 || r->apply.queued_bytes == 0,
            "queued bytes are those of queued entries");
    REQUIRE(w, id, r->led_term == 0 || (r->role == RAFT_LEADER && r->led_term == r->hs.term),
            "only the leader of the current term serves");
    REQUIRE(w, id,
            list_linked(&r->busy) ||
                (r->meta.fence.by == 0 && list_empty(&r->apply.blocked) &&
                 (r->log.saved.commit >= r->hs.commit || region_is_alone(r) || r->has_stopped)),
            "an idle region needs no periodic work");
}

static void check_replica(struct watched *w, const struct region *r, bool is_thorough)
{
    struct seen_replica *seen = &invariants_region(w, r->meta.id)->replica;
    if (seen->serial != r->serial)
        check_departure(w, r->meta.id, seen);
    if (seen->serial != r->serial || seen->version != r->meta.version)
        *seen = (struct seen_replica){ .serial = r->serial, .version = r->meta.version };
    const struct inherited *least = &invariants_region(w, r->meta.id)->inherited;
    REQUIRE(w, r->meta.id,
            r->meta.version != least->version || r->apply.changes_since >= least->changes_since,
            "a split or merge passes on that changes are missing");
    REQUIRE(w, r->meta.id, r->load.size.live <= r->load.size.bytes,
            "the live bytes of a replica are a part of its bytes");
    check_progress(w, r, seen);
    check_log(w, r);
    check_damage(w, r, seen);
    if (is_thorough)
        check_engine(w, r);
    if (!w->all->may_diverge) {
        invariants_of_leases(w, r);
        invariants_of_rounds(w, r, seen);
        invariants_of_rows(w, r, seen);
    }
    seen->applied = r->applied;
    seen->applied_hlc = r->applied_hlc;
    seen->admin_batch = r->apply.admin_batch;
    seen->first = r->raft->log.base + 1;
    seen->released = r->log.released;
    seen->damaged_in = seen->is_damaged ? seen->damaged_in : r->hs.term;
    seen->is_damaged = r->damage != NULL;
}

static void check_ranges(struct watched *w)
{
    const struct region_ranges *t = &w->rs->ranges;
    for (size_t i = 1; i < t->count; i++)
        REQUIRE(w, t->items[i]->keys.region,
                !t->items[i - 1]->keys.end_unbounded &&
                    bytes_compare(t->items[i - 1]->keys.end, t->items[i]->keys.start) <= 0,
                "no two regions of a store have a key in common");
    map_for_each(entry, &w->regions) {
        struct seen_replica *seen = &((struct seen_region *)entry->value)->replica;
        if (seen->admin_batch != 0 && region_find(w->rs, entry->id) == NULL)
            check_departure(w, entry->id, seen);
    }
}

void invariants_of_replicas(struct watched *w, bool is_thorough)
{
    const struct region_store *rs = w->rs;
    uint64_t leaders = 0, damaged = 0, healing = 0;
    list_for_each(node, &rs->regions) {
        const struct region *r = container_of(node, struct region, node);
        leaders += r->role == RAFT_LEADER;
        damaged += r->damage != NULL;
        healing += r->damage != NULL && r->damage->step != DAMAGE_WAITING;
        if (r->range != NULL && (is_thorough || w->holes.len > 0 || list_linked(&r->awake)))
            check_replica(w, r, is_thorough);
    }
    REQUIRE(w, 0,
            rs->stats.leaders == leaders && rs->stats.damaged == damaged && rs->healing == healing,
            "a store's counts agree with its replicas");
    REQUIRE(w, 0, w->all->may_diverge || rs->stats.differing + rs->stats.outvoted == 0,
            "replicas with the same rows confirm each other");
    REQUIRE(w, 0, w->all->may_diverge || rs->stats.hints_wrong == 0,
            "a hint that a follower accepts describes its own row");
    REQUIRE(w, 0, w->all->may_diverge || w->all->has_forged_hints || rs->stats.hints_refused == 0,
            "leader and follower need the keys of an entry in the same order");
    if (is_thorough)
        check_ranges(w);
}
