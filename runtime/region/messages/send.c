/* Sends messages to other stores. All messages of one turn to the same store are one batch, which is sent at the end of
 * the turn. Votes and heartbeats are a batch of their own, which goes first, and overtakes a backlog of the link. */
#include "integrity/kept_files.h"
#include "region_int.h"

#include <stdlib.h>

#include "base/container.h"
#include "base/must.h"
#include "env/marks.h"

struct region_link *region_link_of(struct region_store *rs, uint64_t store)
{
    for (size_t i = 0; i < rs->links.count; i++)
        if (rs->links.items[i]->store == store)
            return rs->links.items[i];
    rs->links.items = must_realloc(rs->links.items, (rs->links.count + 1) * sizeof(void *));
    struct region_link *link = must_calloc(1, sizeof *link);
    link->store = store;
    link->received = rs->ticks;
    list_init(&link->node);
    region_safe_link_open(rs, &link->safe);
    region_rounds_link_open(rs, &link->rounds);
    list_init(&link->flow.line);
    map_init(&link->flow.waiting, /* seed */ store);
    rs->links.items[rs->links.count++] = link;
    return link;
}

static struct buf *batch_for_urgent(struct region_store *rs, struct region_link *link)
{
    return rs->config.transport.load != NULL ? &link->urgent : &link->out;
}

/* Completes one of the two batches for another store, and sends it. */
static void send_batch(struct region_store *rs, struct region_link *link, struct buf *batch)
{
    const struct region_transport *t = &rs->config.transport;
    bool overtakes = batch == &link->urgent;
    if (batch->len == 0)
        return;
    struct region_store_status status = region_offset_status(rs, link);
    /* read as late as possible: the log may have synced more since the batch was begun */
    status.synced = storage_synced(rs->store);
    status.starts = storage_starts(rs->store)->count;
    region_background_report(rs, &status);
    status.disk = region_disk_space_report(rs);
    if (batch == batch_for_urgent(rs, link) && batch->len < REGION_BATCH_MAX / 2)
        region_rounds_report(rs, link, &status);
    /* if memory runs out, the batch is sent without the status */
    (void)!region_batch_end(batch, &status);
    rs->stats.batches_out++;
    if (overtakes || !region_flow_has_backlog(rs, link))
        link->sent = rs->ticks;
    link->flow.sent += overtakes ? 0 : batch->len;
    if (t->send != NULL)
        (overtakes ? t->send_urgent : t->send)(t->user, link->store, batch);
    buf_free(batch);
}

/* Returns true for the messages whose delay would cost a leader or a snapshot. Raft tolerates any order. */
static bool is_urgent(const struct region_message *m)
{
    switch (m->raft.type) {
    case RAFT_MSG_HEARTBEAT:
    case RAFT_MSG_HEARTBEAT_RESP:
    case RAFT_MSG_PREVOTE:
    case RAFT_MSG_PREVOTE_RESP:
    case RAFT_MSG_VOTE:
    case RAFT_MSG_VOTE_RESP:
    case RAFT_MSG_SLEEP: /* no heartbeat follows it */
    case REGION_MSG_FETCH:
    case REGION_MSG_KEEP:
    case REGION_MSG_ASK:
    case REGION_MSG_SUM:
    case REGION_MSG_OUTVOTED:
        return true;
    default:
        return false;
    }
}

/* Fills in the entries that the message names by index. Returns false if one of them is not in memory. */
static bool fill_entries(struct region *r, struct raft_msg *m)
{
    struct region_store *rs = r->rs;
    if (m->nents == 0 || m->ents != NULL)
        return true;
    must_grow(rs->ents, rs->ents_cap, m->nents);
    for (uint32_t i = 0; i < m->nents; i++) {
        const struct region_entry *entry = region_payload(r, m->first + i);
        if (entry == NULL)
            return false;
        rs->ents[i] = region_entry_ent(entry);
    }
    m->ents = rs->ents;
    return true;
}

/* Adds a message to the batch for another store. ERR_TOO_LARGE: the batch is full. */
static err_t add_message(struct region_store *rs, struct region_link *link, struct buf *batch,
                         const struct region_message *m)
{
    err_t rc = batch->len >= rs->config.limits.batch_bytes ? ERR_TOO_LARGE : ERR_OK;
    if (batch->len == 0)
        rc = region_batch_begin(batch, rs->store_id, link->store, region_hlc(rs));
    else if (batch->len >= rs->config.limits.link_bytes / 4 &&
             batch->len >= region_flow_piece(rs, link))
        rc = ERR_TOO_LARGE;
    return rc == ERR_OK ? region_batch_add(batch, m) : rc;
}

void region_send_empty_batch(struct region_store *rs, struct region_link *link)
{
    struct buf *batch = batch_for_urgent(rs, link);
    if (batch->len == 0 &&
        region_batch_begin(batch, rs->store_id, link->store, region_hlc(rs)) != ERR_OK)
        return; /* no memory: the message is lost */
    if (!list_linked(&link->node))
        list_push_back(&rs->links.sending, &link->node);
}

void region_send_report(struct region_store *rs, struct region_link *link,
                        const struct region_safe_report *report)
{
    struct buf *batch = batch_for_urgent(rs, link);
    region_send_empty_batch(rs, link);
    if (env_rare(rs->env, ENV_MARK_REPORT_LOST))
        return;
    /* Otherwise the report is lost. Half of a batch has room for the voters of 400,000 regions. */
    if (batch->len > 0 && batch->len + report->states.len < REGION_BATCH_MAX / 2)
        region_safe_report_encode(report, batch);
}

void region_send_to(struct region_store *rs, uint64_t store, const struct region_message *m)
{
    if (rs->recovery.running)
        return; /* before the store serves, messages are dropped */
    struct region_message marked;
    if (region_message_ends_replica(m) && storage_has_kept_files(rs->store)) {
        marked = *m;
        marked.raft.hint = REGION_KEEPS_FILES;
        m = &marked;
    }
    struct region_link *link = region_link_of(rs, store);
    struct buf *batch = is_urgent(m) ? batch_for_urgent(rs, link) : &link->out;
    err_t rc =
        env_rare(rs->env, ENV_MARK_MESSAGE_LOST) ? ERR_NOMEM : add_message(rs, link, batch, m);
    if (rc == ERR_TOO_LARGE) {
        send_batch(rs, link, batch);
        rc = add_message(rs, link, batch, m);
    }
    for (uint32_t i = 0; i < m->raft.nents; i++) /* from now on the batch counts */
        link->flow.granted -=
            m->raft.ents[i].len < link->flow.granted ? m->raft.ents[i].len : link->flow.granted;
    if (rc != ERR_OK)
        return; /* no memory: the message is lost */
    rs->stats.messages_out++;
    if (!list_linked(&link->node))
        list_push_back(&rs->links.sending, &link->node);
}

void region_send(struct region *r, const struct raft_msg *m)
{
    struct region_store *rs = r->rs;
    uint64_t store = region_meta_store(&r->meta, m->to);
    if (store == 0 && m->to == r->unknown_peer.peer)
        store = r->unknown_peer.store;
    if (store == 0 || store == rs->store_id)
        return; /* the receiver was removed meanwhile */
    struct region_message out = { .region_id = r->meta.id,
                                  .conf_ver = r->meta.conf_ver,
                                  .version = r->meta.version,
                                  .replicated = r->role == RAFT_LEADER ? r->log.replicated : 0,
                                  .raft = *m };
    out.raft.resp = NULL; /* only messages to the local log or engine carry responses */
    out.raft.nresp = 0;
    if (m->type == RAFT_MSG_TIMEOUT_NOW) /* for region_transfer_decline() */
        out.raft.hint = r->damage != NULL || r->merge.lost_right != 0;
    /* The replica has the entries, but its snapshot must go on: it is being fetched, or is replacing this replica. */
    if (m->type == RAFT_MSG_APP_RESP && !m->reject)
        out.raft.hint = region_needs_rows(r) || r->retired != NULL;
    if (!fill_entries(r, &out.raft))
        return; /* as if the message was lost: Raft sends the entries again */
    if (m->snap != NULL) {
        out.snap_data = region_snapshot_assign(r, m, store);
        /* the snapshot has ended, or was offered to another member: the next heartbeat tries again */
        if (out.snap_data.len == 0) {
            raft_snap_done(r->raft, m->to, /* ok */ false);
            return;
        }
    }
    region_send_to(rs, store, &out);
}

void region_send_flush(struct region_store *rs)
{
    while (!list_empty(&rs->links.sending)) {
        struct region_link *link =
            container_of(list_pop_front(&rs->links.sending), struct region_link, node);
        send_batch(rs, link, &link->urgent);
        send_batch(rs, link, &link->out);
    }
    /* Raft may have dropped appends, or their entries may have left the memory */
    for (size_t i = 0; i < rs->links.count; i++)
        rs->links.items[i]->flow.granted = 0;
}

void region_send_close(struct region_store *rs)
{
    for (size_t i = 0; i < rs->links.count; i++) {
        buf_free(&rs->links.items[i]->out);
        region_safe_link_close(&rs->links.items[i]->safe);
        region_rounds_link_close(&rs->links.items[i]->rounds);
        buf_free(&rs->links.items[i]->urgent);
        region_flow_free(&rs->links.items[i]->flow);
        free(rs->links.items[i]);
    }
    free(rs->links.items);
    buf_free(&rs->rounds.answer);
    region_batch_reader_free(&rs->links.reader);
}
