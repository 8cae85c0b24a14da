/* The load of a simulated cluster: client operations, and checks of their results.
 *
 *   slot (one sequence of operations of a client): pause, choose an operation, send it, record its result, pause ...
 *
 * Every value contains the number of its write, and padding derived from this number. So a read shows which write it
 * returned, and whether the value is complete. sim/check checks the history for linearizability. The workload itself
 * checks timestamps, stale reads, and rules that span several keys (sim_check/writes.h). */
#pragma once

#include "sim_cluster/cluster.h"
#include "sim_check/linear.h"

struct workload_plan {
    unsigned slots;                    /* concurrent operations of each client */
    unsigned keys;                     /* number of raw keys, and also of versioned keys */
    unsigned hot;                      /* percentage of operations on the first key */
    unsigned weight[SIM_CLIENT_KINDS]; /* relative frequency of each kind of operation */
    uint64_t think_ns;                 /* average pause between two operations of a slot */
    unsigned value_max; /* the padding of a value is shorter than this, in bytes; 0: no padding */
    uint32_t
        hash_ns; /* a hash namespace for the keys; 0: they are in the strong namespace "default" */
    unsigned exactly_once; /* number of clients that send exactly-once writes */
};

struct workload_counts {
    /* `refused`: writes that were not done, and reads without a result */
    uint64_t acknowledged, undetermined, refused;
    uint64_t kinds[SIM_CLIENT_KINDS]; /* acknowledged operations of each kind */
    uint64_t conflicts, retries;
    uint64_t hints;   /* retries on the leader that a response has named */
    uint64_t drops;   /* connections that clients have closed after a failure */
    uint64_t settled; /* exactly-once writes that were undetermined and then got a result */
};

struct workload;
void workload_plan_random(struct workload_plan *plan, struct prng *prng);
struct workload *workload_new(struct sim_cluster *c, uint64_t seed,
                              const struct workload_plan *plan);
/* Sends one more request for timestamps from a random client, unless many such requests are in flight. */
void workload_request_timestamp(struct workload *w);
/* Sends one more request for the first key, like workload_request_timestamp(): a put to `endpoint`, or a read from any
 * replica that must show the newest write. */
void workload_request_put(struct workload *w, unsigned endpoint);
void workload_request_newest(struct workload *w);
void workload_request_get(struct workload *w, unsigned endpoint); /* a linearizable one */
/* Call it when a node's clocks stop for `ns`. Just afterwards its stale reads may be older by that time. */
void workload_note_pause(struct workload *w, uint64_t ns);
/* Returns by how much such pauses may make a stale read older than its limit. */
uint64_t workload_paused_ns(const struct workload *w, uint64_t called_ns);
/* Returns the highest stamp with which a write was acknowledged. */
uint64_t workload_newest_write(const struct workload *w);
/* Returns a logical time, for workload_check_backup(). */
uint64_t workload_now(const struct workload *w);
/* Checks the rows of a backup (backup/row.h) that was requested at the time `called`: they must have all writes that
 * were acknowledged before, and all up to its stamp. */
void workload_check_backup(struct workload *w, struct bytes rows, uint64_t stamp, uint64_t called);
/* Ends the load: no new operations start, except those of a probe. */
void workload_stop(struct workload *w);
void workload_free(struct workload *w); /* call after the cluster is freed; NULL is allowed */
/* Returns the number of operations in progress. */
unsigned workload_in_flight(const struct workload *w);
/* Starts a probe, which tests that the cluster serves requests that go to `endpoint` first. It sends a put, a get and a
 * timestamp request. With `all_keys` it also sends a raw and a versioned read of every key. Call it after
 * workload_stop(), when no operation is in flight. The probe has ended when workload_in_flight() is 0 again. Then
 * workload_probe_failures() returns the number of failed requests. */
void workload_probe(struct workload *w, unsigned endpoint, bool all_keys);
/* Starts another kind of probe. It sends each node a batch of consecutive keys from each key on, so that every boundary
 * between regions is in one. A batch fails unless it is done, or refused with EPOCH_NOT_MATCH. It also fails if a node
 * has named itself as the leader to ask instead: a client that follows such hints never gets a result. */
void workload_probe_batches(struct workload *w);
unsigned workload_probe_failures(const struct workload *w);
void workload_counts(const struct workload *w, struct workload_counts *ret);
/* Returns the first error found so far, such as a damaged value, or NULL. The text is valid as long as `w`. */
const char *workload_error(const struct workload *w);
/* Checks the complete history at the end of a run. If the result is not LINEAR_YES, `why` has the reasons. */
enum linear_verdict workload_check(struct workload *w, struct buf *why);
/* Returns the history of all operations. */
const struct history *workload_history(const struct workload *w);
