/* The report of one region in a heartbeat, and its encoding (RegionReport, with a kv.Region in it).
 *
 *   sent by                      content
 *   leader                       epoch, range, peers, sizes and rates. If several stores claim to lead the region,
 *                                the newest epoch counts, then the latest term
 *   other replica                epoch, range, peers and its own peer id. It reports only if it has just lost the
 *                                leadership, or knows no leader: it may have been removed without being told
 *
 * Reports and regions are encoded by hand: a large cluster has 100,000 of them, and requests that a node forwards read
 * a region in place. heartbeat_wire_test.c compares the bytes with those of protobuf-c. */
#pragma once

#include "base/buf.h"
#include "pd/policy.h"
#include "raft/raft.h"

#define PD_ROW_REGION "!pd|region|" /* region_record.c; pd_report_read_region() reads such a row */
enum { PD_SAMPLES_MAX = 32, PD_ZONES_MAX = 8 }; /* sampled keys and zones in one report */

struct pd_report {
    struct pd_region_view region; /* its pointers point into this struct or into the message */
    raft_term term; /* term in which the store leads the region; 0: it is not the leader */
    uint64_t peer;  /* id of the store's own peer in the region */
    bool changing;  /* a change of the region's peers is under way */
    /* in messages from the PD leader: pd_region_view.starting. The PD leader ignores it */
    bool is_new;
    /* region.approx_bytes and region.approx_keys were counted. False: they are estimates, because the leader is new or
     * the range has changed. */
    bool measured;
    struct pd_peer_view peers[RAFT_MAX_PEERS];
    struct bytes samples[PD_SAMPLES_MAX];
    struct pd_zone_share zones[PD_ZONES_MAX];
};

/* Appends the report as field `number`. Uses the peers, samples and zones to which report->region points, not the
 * arrays in `report`. */
void pd_report_put(struct buf *out, uint32_t number, const struct pd_report *report);
/* Decodes a report; its keys are borrowed from `in`. ERR_INVALID_ARGUMENT: it is malformed. */
MUST_USE err_t pd_report_read(struct bytes in, struct pd_report *ret, struct err *e);

/* Appends an encoded kv.Region, without a tag and a length before it. Clients receive the same encoding. */
void pd_report_put_region(struct buf *out, const struct pd_region_view *region);
/* Decodes a kv.Region: sets id, epoch, range and peers of ret->region, and clears its other fields. The peers are
 * stored in ret->peers. ERR_INVALID_ARGUMENT: it is malformed. */
MUST_USE err_t pd_report_read_region(struct bytes in, struct pd_report *ret, struct err *e);
