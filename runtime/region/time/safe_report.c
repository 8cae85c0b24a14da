#include "region/safe_report.h"

#include "base/must.h"
#include "base/pb.h"
#include "fields/raftpb.h"

void region_safe_report_add(struct buf *states, uint64_t region, struct region_voter_state state)
{
    pb_append_head(states, PB_SAFE_REPORT_STATES,
                   pb_u64_size(PB_VOTER_STATE_REGION_ID, region) +
                       pb_u64_size(PB_VOTER_STATE_PEER, state.peer) +
                       pb_u64_size(PB_VOTER_STATE_TERM, state.term) +
                       pb_u64_size(PB_VOTER_STATE_LAST, state.last));
    pb_append_u64(states, PB_VOTER_STATE_REGION_ID, region);
    pb_append_u64(states, PB_VOTER_STATE_PEER, state.peer);
    pb_append_u64(states, PB_VOTER_STATE_TERM, state.term);
    pb_append_u64(states, PB_VOTER_STATE_LAST, state.last);
}

void region_safe_report_encode(const struct region_safe_report *report, struct buf *batch)
{
    uint8_t head[64], *at = head;
    pb_put_u64(&at, PB_SAFE_REPORT_NUMBER, report->number);
    pb_put_u64(&at, PB_SAFE_REPORT_IS_COMPLETE, report->is_complete);
    pb_put_u64(&at, PB_SAFE_REPORT_CLOCK, report->stamps[REGION_SAFE_CLOCK]);
    pb_put_u64(&at, PB_SAFE_REPORT_SAVED, report->stamps[REGION_SAFE_SAVED]);
    pb_put_u64(&at, PB_SAFE_REPORT_UNUSABLE, report->unusable);
    pb_put_u64(&at, PB_SAFE_REPORT_WANTS_SAVED, report->wants_saved);
    size_t len = (size_t)(at - head);
    pb_append_head(batch, PB_RAFT_BATCH_SAFE_REPORT, len + report->states.len);
    must_append(batch, bytes_from(head, len));
    must_append(batch, report->states);
}

/* Sets v[n] to the integer field n, for n from 1 to below `count`. False: the message is malformed. */
static bool read_numbers(struct bytes in, uint64_t *v, uint32_t count)
{
    struct pb_field f;
    while (pb_next(&in, &f)) {
        if (f.number >= count)
            continue;
        if (f.type != PB_VARINT)
            return false;
        v[f.number] = f.value;
    }
    return in.len == 0;
}

/* ERR_NOT_FOUND: no state is left. ERR_CORRUPTION. */
static err_t take_state(struct bytes *in, uint64_t *region, struct region_voter_state *ret)
{
    uint64_t v[PB_VOTER_STATE_LAST + 1] = { 0 };
    struct pb_field f;
    do {
        if (!pb_next(in, &f))
            return ERR_NOT_FOUND;
    } while (f.number != PB_SAFE_REPORT_STATES);
    if (f.type != PB_BYTES || !read_numbers(f.bytes, v, PB_VOTER_STATE_LAST + 1))
        return ERR_CORRUPTION;
    *region = v[PB_VOTER_STATE_REGION_ID];
    *ret = (struct region_voter_state){ v[PB_VOTER_STATE_PEER], v[PB_VOTER_STATE_TERM],
                                        v[PB_VOTER_STATE_LAST] };
    return ERR_OK;
}

err_t region_safe_report_decode(struct bytes in, struct region_safe_report *ret, struct err *e)
{
    uint64_t v[PB_SAFE_REPORT_STATES] = { 0 }, region;
    struct region_voter_state state;
    err_t rc = read_numbers(in, v, PB_SAFE_REPORT_STATES) ? ERR_OK : ERR_CORRUPTION;
    for (struct bytes rest = in; rc == ERR_OK;)
        rc = take_state(&rest, &region, &state);
    if (rc != ERR_NOT_FOUND)
        return err_set(e, rc, "malformed batch of messages: its report of voters is invalid");
    *ret = (struct region_safe_report){
        .number = v[PB_SAFE_REPORT_NUMBER],
        .is_complete = v[PB_SAFE_REPORT_IS_COMPLETE] != 0,
        .stamps = { v[PB_SAFE_REPORT_CLOCK], v[PB_SAFE_REPORT_SAVED] },
        .unusable = v[PB_SAFE_REPORT_UNUSABLE],
        .wants_saved = v[PB_SAFE_REPORT_WANTS_SAVED] != 0,
        .states = in,
    };
    return ERR_OK;
}

bool region_safe_report_next(struct bytes *states, uint64_t *region, struct region_voter_state *ret)
{
    return take_state(states, region, ret) == ERR_OK;
}
