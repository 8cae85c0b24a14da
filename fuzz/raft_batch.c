/* Batches of Raft messages between stores (runtime/region/messages/message.c). The decoder must read the same as
 * protobuf-c. Writing a batch and reading it again must not change it. */
#include "region/message.h"
#include "region/safe_report.h"

#include "decode/decode.h"
#include "fuzz.h"
#include "proto/raftpb.pb-c.h"

/* Checks that our decoder and protobuf-c have read the same message. */
static void check_message(const struct region_message *m, const Flotilla__Raft__RaftMessage *theirs)
{
    const struct raft_msg *r = &m->raft;
    FUZZ_CHECK(m->region_id == theirs->region_id && m->conf_ver == theirs->conf_ver &&
               m->replicated == theirs->held);
    FUZZ_CHECK(m->version == theirs->version && r->from == theirs->from_peer &&
               r->to == theirs->to_peer);
    FUZZ_CHECK(r->term == theirs->term && r->log_term == theirs->log_term &&
               r->index == theirs->index);
    FUZZ_CHECK(r->commit == theirs->commit && r->hint == theirs->hint &&
               r->commit_term == theirs->commit_term);
    FUZZ_CHECK(r->ctx == theirs->ctx && r->reject == !!theirs->reject &&
               r->forced == !!theirs->forced);
    FUZZ_CHECK(m->part.snapshot_id == theirs->copy && m->part.number == theirs->part &&
               m->part.last == !!theirs->last);
    FUZZ_CHECK(bytes_equal(m->part.rows, bytes_from(theirs->rows.data, theirs->rows.len)));
    FUZZ_CHECK(r->nents == theirs->n_entries && (r->snap == NULL) == (theirs->snapshot == NULL));
    for (uint32_t i = 0; i < r->nents; i++) {
        const Flotilla__Raft__RaftEntry *e = theirs->entries[i];
        FUZZ_CHECK(r->ents[i].term == e->term && r->ents[i].type == e->type);
        FUZZ_CHECK(bytes_equal(bytes_from(r->ents[i].data, r->ents[i].len),
                               bytes_from(e->data.data, e->data.len)));
    }
    if (r->snap != NULL) {
        FUZZ_CHECK(raft_conf_why_invalid(&r->snap->conf) == NULL && r->snap->conf.voters != 0);
        FUZZ_CHECK(r->snap->index == theirs->snapshot->index &&
                   r->snap->term == theirs->snapshot->term);
        FUZZ_CHECK(r->snap->conf.n == theirs->snapshot->conf->n_members);
        FUZZ_CHECK(bytes_equal(
            m->snap_data, bytes_from(theirs->snapshot->data.data, theirs->snapshot->data.len)));
    }
}

/* Checks that our decoder and protobuf-c read the same report, if both accept it. */
static void check_report(struct bytes in)
{
    struct region_safe_report report;
    struct region_voter_state state;
    uint64_t region;
    if (region_safe_report_decode(in, &report, NULL) != ERR_OK ||
        decode_check(&flotilla__raft__safe_report__descriptor, in, DECODE_LIMITS, NULL) != ERR_OK)
        return;
    Flotilla__Raft__SafeReport *theirs = flotilla__raft__safe_report__unpack(NULL, in.len, in.data);
    FUZZ_CHECK(theirs != NULL && report.number == theirs->number &&
               report.unusable == theirs->unusable);
    FUZZ_CHECK(report.is_complete == !!theirs->is_complete &&
               report.wants_saved == !!theirs->wants_saved);
    FUZZ_CHECK(report.stamps[REGION_SAFE_CLOCK] == theirs->clock &&
               report.stamps[REGION_SAFE_SAVED] == theirs->saved);
    for (size_t i = 0; i < theirs->n_states; i++) {
        const Flotilla__Raft__VoterState *s = theirs->states[i];
        FUZZ_CHECK(region_safe_report_next(&report.states, &region, &state));
        FUZZ_CHECK(region == s->region_id && state.peer == s->peer && state.term == s->term &&
                   state.last == s->last);
    }
    FUZZ_CHECK(!region_safe_report_next(&report.states, &region, &state));
    flotilla__raft__safe_report__free_unpacked(theirs, NULL);
}

/* Reads the batch `in` and writes it to `again`. `theirs`: the same batch as protobuf-c has read it, to compare with;
 * NULL: none. Returns ERR_NOT_FOUND (no more messages) if the batch is valid, else ERR_CORRUPTION. */
static err_t read_and_write(struct bytes in, const Flotilla__Raft__RaftBatch *theirs,
                            struct buf *again)
{
    struct region_batch_reader r = { 0 };
    struct region_message m;
    struct err e = { 0 };
    size_t n = 0;
    err_t rc = region_batch_open(&r, in, &e);
    if (rc == ERR_OK)
        FUZZ_CHECK(region_batch_begin(again, r.from_store, r.to_store, r.hlc) == ERR_OK);
    if (r.safe_report.len > 0)
        check_report(r.safe_report);
    struct bytes ahead = r.rest;
    for (uint64_t id; region_batch_peek(&ahead, &id);)
        FUZZ_CHECK(ahead.len < r.rest.len);
    while (rc == ERR_OK && (rc = region_batch_next(&r, &m, &e)) == ERR_OK) {
        if (theirs != NULL) {
            FUZZ_CHECK(n < theirs->n_messages);
            check_message(&m, theirs->messages[n]);
        }
        FUZZ_CHECK(region_batch_add(again, &m) == ERR_OK);
        n++;
    }
    if (rc == ERR_NOT_FOUND)
        FUZZ_CHECK(region_batch_end(again, &r.status) == ERR_OK);
    FUZZ_CHECK((rc == ERR_CORRUPTION && e.msg[0] != '\0') || rc == ERR_NOT_FOUND);
    FUZZ_CHECK(rc != ERR_NOT_FOUND || theirs == NULL || n == theirs->n_messages);
    region_batch_reader_free(&r);
    return rc;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    struct bytes in = fuzz_copy(bytes_from(data, len));
    struct buf once = { 0 }, twice = { 0 };
    Flotilla__Raft__RaftBatch *theirs = NULL;
    if (decode_check(&flotilla__raft__raft_batch__descriptor, in, DECODE_LIMITS, NULL) == ERR_OK) {
        theirs = flotilla__raft__raft_batch__unpack(NULL, in.len, in.data);
        FUZZ_CHECK(theirs != NULL);
    }
    if (read_and_write(in, theirs, &once) == ERR_NOT_FOUND) { /* the batch is valid */
        FUZZ_CHECK(read_and_write(buf_bytes(&once), NULL, &twice) == ERR_NOT_FOUND);
        FUZZ_CHECK(bytes_equal(buf_bytes(&once), buf_bytes(&twice)));
    }
    if (theirs != NULL)
        flotilla__raft__raft_batch__free_unpacked(theirs, NULL);
    buf_free(&once);
    buf_free(&twice);
    free((void *)(uintptr_t)in.data);
    return 0;
}
