/* Messages between stores: sent (send.c), received (receive.c), and the heartbeats of stores
 * (heartbeat.c). */
#pragma once

#include "time/clock.h"
#include "flow.h"
#include "requests/read_rounds.h"
#include "requests/throttle.h"
#include "region/message.h"
#include "time/safe_time.h"

struct region;

/* Another store: the messages for it, and what this store knows about it. */
struct region_link {
    struct list node; /* rs->links.sending, while `out` or `urgent` is not empty */
    uint64_t store;
    struct buf out;    /* messages of this turn: one batch */
    struct buf urgent; /* those that overtake a backlog: another one */
    struct region_debt debt;
    struct region_disk_report disk;
    struct region_flow flow;
    /* rs->ticks when the last batch was sent with no backlog before it, and when the last one arrived */
    uint64_t sent, received;
    uint64_t
        starts; /* how many times the other store was started, as its last batch has reported */
    bool has_received; /* a batch from the other store has arrived since this store started */
    /* both stores have replicas of the same region (region_heartbeat_find_stores()) */
    bool shared;
    /* this store shares no region with any store, and compares its clock with the other store's */
    bool asks_time;
    bool lost;   /* nothing has arrived from the other store for longer than an election timeout */
    bool is_cut; /* messages to it were lost, and nothing has arrived since */
    /* The times that the other store has reported, as offsets from our steady clock, in microseconds. `clock`: its
     * wall clock. `stamp`: its hybrid logical clock. `certain`: its region_hlc_certain(). */
    struct region_recent_max clock, stamp, certain;
    /* how far our wall clock is ahead of the other store's, as that store reports it; 0: not reported */
    int64_t reported_ahead_us;
    uint64_t synced;    /* the last batch of the other store's log that it has reported as synced */
    uint64_t off_since; /* env_now() since when the wall clocks differ; 0: they agree */
    uint64_t off_logged_ns; /* env_now() when the difference was logged; 0: it was not */
    struct region_safe_link safe;
    struct region_rounds_link rounds;
};

/* The links to all stores with which this one has exchanged messages. */
struct region_links {
    struct region_link **items;
    size_t count;
    struct list sending; /* struct region_link: those with messages to send */
    size_t waiters;      /* of all links together (flow.c) */
    /* the members of some region have changed since the last region_heartbeat_find_stores() */
    bool members_changed;
    struct region_batch_reader reader; /* decodes the batches that arrive */
    uint64_t next_refused_log_ns;      /* env_now() until which no other refused batch is logged */
};

/* Returns the link to a store. Creates it if there is none. */
struct region_link *region_link_of(struct region_store *rs, uint64_t store);
/* Sends an empty batch at the end of the turn. It shows that this store is alive, and what its clock reads. */
void region_send_empty_batch(struct region_store *rs, struct region_link *link);
/* Like region_send_empty_batch(), with a report in the batch. */
void region_send_report(struct region_store *rs, struct region_link *link,
                        const struct region_safe_report *report);
/* Sends a message of the region's Raft group to the store of its receiver. */
void region_send(struct region *r, const struct raft_msg *m);
/* Sends a message to any store, also to one without a member of the region. */
void region_send_to(struct region_store *rs, uint64_t store, const struct region_message *m);
/* Sends the batches of this turn. */
void region_send_flush(struct region_store *rs);
void region_send_close(struct region_store *rs);

/* Every second: replicas that receive nothing from other members send REGION_MSG_MEMBER, to find out whether they are
 * still members. */
void region_receive_tick(struct region_store *rs);

/* Every tick of Raft: sends the heartbeats to other stores that are due, and wakes the regions whose leader's store is
 * lost. */
void region_heartbeat_tick(struct region_store *rs);
/* Every second: if members of regions have changed, finds the stores that share regions with this one. If there is no
 * such store, this one compares its clock with those of region_store_set_others(). */
void region_heartbeat_find_stores(struct region_store *rs);
/* Notes that a batch has arrived from `store`, so that it does not count as lost. `starts` is from the batch's status:
 * if it shows that `store` has restarted, wakes the regions that were led there. */
void region_heartbeat_received(struct region_store *rs, uint64_t store, uint64_t starts);
/* Notes that messages to `store` were lost. Its connections may have closed, because it has stopped. */
void region_heartbeat_cut(struct region_store *rs, uint64_t store);
/* Returns true if for a while the region had no request that needs its Raft group. */
bool region_is_unused(const struct region *r);
/* Returns true if the region's log got an entry with data within the last election timeout. */
bool region_is_being_written(const struct region *r);
/* Lets the region hibernate, if it is idle and nothing is in progress. */
void region_heartbeat_sleep(struct region *r);
void region_wake(struct region *r); /* ends hibernation */
