/* Changes of a region, proposed by its leader: a split, or other peers.
 *
 *   request with an epoch --> checked here --> an entry of the region's log --> every replica applies it, or refuses it
 *
 * A request can be wrong, late or hostile. Rules for changes of peers:
 *
 * 1. A new peer is a learner first, and becomes a voter when it has caught up, and its store's clock is right. A voter
 *    becomes a learner before it is removed, so the removal itself changes no majority.
 * 2. A majority of the voters before the change, and a majority of those after it, are active and caught up.
 * 3. A leader does not remove itself: it transfers its leadership first.
 * 4. One change at a time: the next one may be proposed when the last one is applied.
 * 5. No peer is removed or promoted if that may cost the only whole rows of a damaged region (damage.h). */
#include "region_int.h"

#include "base/must.h"
#include "integrity/waiting.h"

#include <assert.h>

#include "base/codec.h"
#include "split_entry.h"

enum {
    /* bytes at the end of the log entry for each peer that a change names: its id and its store */
    PEER_BYTES = 16,
};

/* ---- Finding the region, proposing a change ----------------------------------------------- */

err_t region_change_find(struct region_store *rs, uint64_t id, struct region_epoch epoch,
                         struct region **ret, struct err *e)
{
    struct region *r = region_find(rs, id);
    struct region_hint hint;
    if (r == NULL)
        return err_set(e, ERR_REGION_NOT_FOUND, "region %llu is not here", (unsigned long long)id);
    if (r->role != RAFT_LEADER || r->led_term == 0)
        return region_not_leader(r, &hint, e);
    if (epoch.conf_ver != r->meta.conf_ver || epoch.version != r->meta.version)
        return err_set(e, ERR_EPOCH_NOT_MATCH,
                       "region %llu has epoch {%llu,%llu} by now, not {%llu,%llu}",
                       (unsigned long long)id, (unsigned long long)r->meta.conf_ver,
                       (unsigned long long)r->meta.version, (unsigned long long)epoch.conf_ver,
                       (unsigned long long)epoch.version);
    /* a proposed change is not applied yet, the configuration is joint, or the region takes part in a merge */
    if (r->applied < r->writes.last_change || r->meta.conf.outgoing != 0 || r->meta.fence.by != 0 ||
        region_merge_is_under_way(r))
        return err_set(e, ERR_FAILED_PRECONDITION,
                       "another change of region %llu is running: try again when it is done",
                       (unsigned long long)id);
    *ret = r;
    return ERR_OK;
}

/* Proposes the entry, and drops the caller's reference to it. */
static err_t propose(struct region *r, struct region_entry *entry, struct err *e)
{
    struct raft_ent ent = region_entry_ent(entry);
    region_update_time(r);
    err_t rc = r->rs->paused ? ERR_UNAVAILABLE : raft_propose(r->raft, &ent, 1);
    region_entry_unref(entry);
    region_schedule(r);
    if (rc != ERR_OK)
        return err_set(e, rc, "region %llu accepts no changes now: try again soon",
                       (unsigned long long)r->meta.id);
    r->writes.last_change = ent.index;
    return ERR_OK;
}

/* Proposes an entry with a stamp, and with the command in `body`; NULL: with no command. */
static err_t propose_stamped(struct region *r, enum command_kind kind, const struct bytes *body,
                             struct err *e)
{
    uint64_t hlc;
    if (!region_clock_stamp(r->rs, &hlc))
        return err_set(e, ERR_SERVER_IS_BUSY,
                       "this store's clock cannot issue a stamp now: try again");
    size_t len = STORAGE_ENTRY_HEADER + (body != NULL ? STORAGE_COMMAND_HEADER + body->len : 0);
    struct region_entry *entry = region_entry_new((uint32_t)len);
    if (entry == NULL)
        return err_set(e, ERR_NOMEM, "no memory for an entry");
    struct buf bytes = { .data = entry->data, .cap = len };
    err_t rc = storage_entry_begin(&bytes, hlc, r->meta.version);
    if (rc == ERR_OK && body != NULL)
        rc = storage_entry_add(&bytes, kind, *body);
    assert(rc == ERR_OK && bytes.len == len); /* the entry's size was computed exactly */
    storage_entry_end(&bytes, /* count */ body != NULL);
    entry->type = RAFT_ENT_NORMAL;
    return propose(r, entry, e);
}

err_t region_change_propose(struct region *r, enum command_kind kind, struct bytes body,
                            struct err *e)
{
    return region_waits(r) ? region_waiting_refuse(r, e) : propose_stamped(r, kind, &body, e);
}

void region_propose_nothing(struct region *r)
{
    struct region_entry *entry = must_have(region_entry_new(/* len */ 0));
    entry->type = RAFT_ENT_NORMAL;
    (void)!propose(r, entry, NULL);
}

bool region_member_answers(const struct region *r, const struct raft_status *s, unsigned i)
{
    uint64_t store = region_meta_store(&r->meta, s->conf.id[i]);
    return s->peers[i].heard && (store == r->rs->store_id || !region_link_of(r->rs, store)->lost);
}

/* Without the check for RAFT_REPLICATE, a new member without any entries would count as caught up while the log is
 * short. */
bool region_is_caught_up(const struct region *r, const struct raft_status *s, raft_id id)
{
    if (id == r->peer)
        return true;
    if (region_snapshot_is_used(r, id))
        return false; /* one that is being healed takes entries, but applies none */
    for (unsigned i = 0; i < s->conf.n; i++)
        if (s->conf.id[i] == id)
            return region_member_answers(r, s, i) && s->peers[i].state == RAFT_REPLICATE &&
                   s->peers[i].match + r->rs->config.limits.caught_up_entries >= s->commit;
    return false;
}

/* ---- Split -------------------------------------------------------------------------------- */

/* A member that misses a split may lose the right half to a snapshot of the left one, or to its removal from that. */
static bool may_cost_whole_rows(const struct region *r)
{
    struct raft_status s;
    raft_status(r->raft, &s);
    for (unsigned i = 0; i < s.conf.n && r->damage != NULL; i++)
        if (!r->damage->is_last_resort || !region_is_caught_up(r, &s, s.conf.id[i]))
            return true;
    return false;
}

err_t region_split(struct region_store *rs, uint64_t id, struct region_epoch epoch,
                   struct bytes key, uint64_t right, const uint64_t *peers, unsigned n,
                   struct err *e)
{
    struct region *r = NULL;
    struct buf body = { 0 };
    struct region_split s = { epoch.conf_ver, epoch.version, right, n, { 0 }, key };
    err_t rc = region_change_find(rs, id, epoch, &r, e);
    if (rc != ERR_OK)
        return rc;
    /* A member applies no split until it has its snapshot, so the right half might have no majority. */
    if (may_cost_whole_rows(r) ||
        (region_damage_is_fetching(r, r->heals.peer) && region_snapshot_is_used(r, r->heals.peer)))
        return err_set(e, ERR_FAILED_PRECONDITION,
                       "region %llu is damaged: split it when it has healed",
                       (unsigned long long)id);
    if (n > RAFT_MAX_PEERS || key.len > REGION_KEY_MAX)
        return err_set(e, ERR_INVALID_ARGUMENT, "too many peers, or a key of more than %d bytes",
                       (int)REGION_KEY_MAX);
    /* a key begins with four bytes of namespace; namespace 0 has the cluster's own records */
    if (key.len < 4 || load_u32_be(key.data) == 0)
        return err_set(
            e, ERR_INVALID_ARGUMENT,
            "the cluster's own records must stay in one region: split at a key of a namespace");
    memcpy(s.peers, peers, n * sizeof peers[0]);
    const char *why = region_split_refused(&r->meta, &s);
    if (why != NULL)
        return err_set(e, ERR_INVALID_ARGUMENT, "region %llu cannot be split there: %s",
                       (unsigned long long)id, why);
    if (region_is_alone(r) && storage_check_records(rs->store, id, e) != ERR_OK)
        return ERR_UNAVAILABLE;
    rc = region_split_encode(&s, &body);
    /* The entry is decoded again only to check the peer ids, as every replica will do. */
    if (rc == ERR_OK && region_split_decode(buf_bytes(&body), &s) != ERR_OK)
        rc = err_set(e, ERR_INVALID_ARGUMENT,
                     "the ids of the new peers must be ascending and not 0");
    else if (rc == ERR_OK)
        rc = region_change_propose(r, COMMAND_SPLIT, buf_bytes(&body), e);
    buf_free(&body);
    return rc;
}

/* ---- Peers -------------------------------------------------------------------------------- */

/* The voters before or after a change. */
struct members {
    uint64_t voter[RAFT_MAX_PEERS * 2];
    unsigned n;
};

static bool is_voter(const struct raft_status *s, raft_id id)
{
    for (unsigned i = 0; i < s->conf.n; i++)
        if (s->conf.id[i] == id)
            return (s->conf.voters >> i & 1) != 0;
    return false;
}

/* Returns true if a majority of the voters `m` is caught up. */
static bool majority_is_caught_up(const struct region *r, const struct raft_status *s,
                                  const struct members *m)
{
    unsigned caught_up = 0;
    for (unsigned i = 0; i < m->n; i++)
        caught_up += region_is_caught_up(r, s, m->voter[i]);
    return caught_up > m->n / 2;
}

/* Computes the voters before and after the changes. */
static void compute_voters(const struct raft_status *s, const struct region_peer_change *changes,
                           unsigned n, struct members *before, struct members *after)
{
    before->n = after->n = 0;
    for (unsigned i = 0; i < s->conf.n; i++) {
        if ((s->conf.voters >> i & 1) == 0)
            continue;
        bool stays = true;
        for (unsigned k = 0; k < n; k++)
            stays = stays && (changes[k].peer != s->conf.id[i] || changes[k].kind == RAFT_CC_VOTER);
        before->voter[before->n++] = s->conf.id[i];
        if (stays)
            after->voter[after->n++] = s->conf.id[i];
    }
    for (unsigned k = 0; k < n; k++)
        if (changes[k].kind == RAFT_CC_VOTER && !is_voter(s, changes[k].peer))
            after->voter[after->n++] = changes[k].peer;
}

/* Checks the addition of a peer. */
static err_t check_new_peer(const struct region *r, const struct region_peer_change *c,
                            struct err *e)
{
    const struct raft_conf *conf = &r->meta.conf;
    if (c->kind != RAFT_CC_LEARNER || c->store == 0)
        return err_set(
            e, ERR_INVALID_ARGUMENT,
            "peer %llu is not a member of the region: add it as a learner first, and name its "
            "store",
            (unsigned long long)c->peer);
    if (region_meta_peer(&r->meta, c->store) != RAFT_NONE)
        return err_set(e, ERR_ALREADY_EXISTS, "store %llu has a replica of region %llu already",
                       (unsigned long long)c->store, (unsigned long long)r->meta.id);
    if (c->peer <= conf->id[conf->n - 1] || conf->n == RAFT_MAX_PEERS)
        return err_set(
            e, ERR_INVALID_ARGUMENT,
            "peer %llu cannot be added: its id must be higher than all current peer ids, and a "
            "region can have at most %d peers",
            (unsigned long long)c->peer, (int)RAFT_MAX_PEERS);
    return ERR_OK;
}

/* Checks a single change of a peer against rules 1, 3 and 5 at the top of this file. */
static err_t check_change(const struct region *r, const struct raft_status *s,
                          const struct region_peer_change *c, struct err *e)
{
    unsigned long long peer = c->peer;
    bool voter = is_voter(s, c->peer);
    if (region_waits(r) && (voter || c->kind != RAFT_CC_VOTER))
        return region_waiting_refuse(r, e);
    if (region_meta_store(&r->meta, c->peer) == 0) /* not a member yet */
        return check_new_peer(r, c, e);
    if (c->peer == r->peer && c->kind != RAFT_CC_VOTER)
        return err_set(e, ERR_FAILED_PRECONDITION,
                       "peer %llu is the leader: transfer its leadership first", peer);
    if (c->kind == RAFT_CC_REMOVE && voter)
        return err_set(e, ERR_FAILED_PRECONDITION,
                       "peer %llu is still a voter: make it a learner before removing it", peer);
    unsigned long long damaged =
        c->kind == RAFT_CC_REMOVE && r->damage != NULL ? r->meta.id : region_damage_needs_log(r);
    if (c->kind != RAFT_CC_LEARNER && damaged != 0)
        return err_set(
            e, ERR_FAILED_PRECONDITION,
            "changing peer %llu may cost the only whole rows of the damaged region %llu: "
            "try again when that has healed",
            peer, damaged);
    if (c->kind == RAFT_CC_VOTER && !voter && !region_is_caught_up(r, s, c->peer))
        return err_set(e, ERR_FAILED_PRECONDITION,
                       "peer %llu has not caught up yet: make it a voter later", peer);
    if (c->kind == RAFT_CC_VOTER && !voter && r->damage == NULL && /* healing needs no clock */
        region_offset_is_far(r->rs, region_meta_store(&r->meta, c->peer)))
        return err_set(
            e, ERR_FAILED_PRECONDITION,
            "peer %llu cannot become a voter: the clocks of its store and of the leader's "
            "differ by more than hlc.max_offset_ms",
            peer);
    return ERR_OK;
}

/* Returns true if a change before changes[i] names the same peer or store as changes[i]. */
static bool is_repeated(const struct region_peer_change *changes, unsigned i)
{
    for (unsigned k = 0; k < i; k++)
        if (changes[k].peer == changes[i].peer ||
            (changes[k].store == changes[i].store && changes[i].store != 0))
            return true;
    return false;
}

/* Checks all changes of a request: each one by itself, and then all together against rule 2 at the top of this file. */
static err_t check_changes(const struct region *r, const struct region_peer_change *changes,
                           unsigned n, struct err *e)
{
    struct raft_status s;
    struct members before, after;
    raft_status(r->raft, &s);
    for (unsigned i = 0; i < n; i++) {
        err_t rc = is_repeated(changes, i)
                       ? err_set(e, ERR_INVALID_ARGUMENT,
                                 "peer %llu, or its store, is named by two changes",
                                 (unsigned long long)changes[i].peer)
                       : check_change(r, &s, &changes[i], e);
        if (rc != ERR_OK)
            return rc;
    }
    compute_voters(&s, changes, n, &before, &after);
    bool safe = after.n > 0 && majority_is_caught_up(r, &s, &before) &&
                majority_is_caught_up(r, &s, &after);
    return safe ? ERR_OK
                : err_set(
                      e, ERR_FAILED_PRECONDITION,
                      "refused: region %llu needs a majority of voters alive and caught up, both "
                      "before and after the change",
                      (unsigned long long)r->meta.id);
}

/* Makes the log entry for changes of peers: the encoded changes, then the id and store of each peer that they name
 * (region_meta_adopt()). The store is 0 unless the peer is new. */
static struct region_entry *change_entry(const struct region_peer_change *changes, unsigned n)
{
    struct raft_cc cc = { .transition = n > 1 ? RAFT_CC_IMPLICIT : RAFT_CC_AUTO, .n = (uint8_t)n };
    uint8_t bytes[RAFT_CC_BYTES_MAX + RAFT_MAX_PEERS * PEER_BYTES];
    for (unsigned i = 0; i < n; i++)
        cc.change[i] = (struct raft_cc_one){ changes[i].kind, changes[i].peer };
    uint8_t *at = bytes + raft_cc_encode(&cc, bytes);
    for (unsigned i = 0; i < n; i++) {
        put_u64(&at, changes[i].peer);
        put_u64(&at, changes[i].store);
    }
    struct region_entry *entry = region_entry_new((uint32_t)(at - bytes));
    if (entry == NULL)
        return NULL;
    entry->type = RAFT_ENT_CONF;
    memcpy(entry->data, bytes, entry->len);
    return entry;
}

err_t region_change_peers(struct region_store *rs, uint64_t id, struct region_epoch epoch,
                          const struct region_peer_change *changes, unsigned n, struct err *e)
{
    struct region *r = NULL;
    if (n == 0 || n > RAFT_MAX_PEERS)
        return err_set(e, ERR_INVALID_ARGUMENT, "a change must concern 1 to %d peers",
                       (int)RAFT_MAX_PEERS);
    err_t rc = region_change_find(rs, id, epoch, &r, e);
    if (rc == ERR_OK)
        rc = check_changes(r, changes, n, e);
    /* With another member, the region could no longer refuse the writes that need its records. */
    if (rc == ERR_OK && region_is_alone(r) && storage_is_in_doubt(rs->store, NULL))
        rc = storage_check_records(rs->store, id, e);
    /* New voters could elect a leader without any voter that has confirmed a safe time. Its stamps must be above that
     * time, so the log gets such a stamp first: a change of peers has none of its own. */
    if (rc == ERR_OK)
        rc = propose_stamped(r, /* kind */ 0, /* body */ NULL, e);
    if (rc != ERR_OK)
        return rc;
    struct region_entry *entry = change_entry(changes, n);
    return entry != NULL ? propose(r, entry, e) : err_set(e, ERR_NOMEM, "no memory for an entry");
}
