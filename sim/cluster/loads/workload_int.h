/* Internal state of the workload.
 *
 *   workload.c  chooses and sends operations
 *   record.c    records calls and results, and checks them
 *   oracle.c    checks the timestamps of the timestamp oracle */
#pragma once

#include "sim_cluster/workload.h"
#include "sim_check/writes.h"

enum {
    SLOTS_MAX = 8,
    EXTRA_SLOTS = 32,
    KEYS_MAX = 64,
    KEY_OPS_MAX = 8,
    BATCH_MAX = 4,
    NUMBER_BYTES = 8
};

/* The part of an operation that concerns one key: a whole get or put, one key of a scan, or one write of a batch. */
struct key_op {
    enum sim_client_kind kind; /* the kind of a single operation that would do the same */
    unsigned key;
    char text[8];      /* the key as it is sent, such as "k03" */
    uint64_t number;   /* number of the write, which its value contains; 0: a read */
    uint64_t expected; /* the version that a versioned write expects */
    bool conditional;  /* only for a versioned delete: it expects a version */
    struct buf value;
    size_t in_history; /* number of this operation in the history */
};

/* A sequence of operations of one client, with at most one operation in flight. */
struct slot {
    struct workload *w;
    unsigned client, number; /* number: unique over all clients */
    struct env_timer think;  /* the pause before the next operation */
    struct sim_client_op op;
    struct key_op key_ops[KEY_OPS_MAX];
    unsigned key_op_count;
    struct sim_client_command commands[BATCH_MAX];
    char end[8]; /* end key of a scan */
    /* a stale read must include all writes up to this stamp; 0: the operation is not a stale read */
    uint64_t stale_stamp;
    uint64_t stale_called; /* writes_now() at the call */
    uint64_t stale_since;  /* it must include all writes that had returned at this writes_now() */
    uint64_t called, called_ns; /* workload.event_count and virtual time at the call */
    bool busy, is_probe, is_extra;
};

struct workload {
    struct sim_cluster *cluster;
    struct workload_plan plan;
    struct prng prng;
    struct history *history;
    struct writes *writes;
    struct oracle *oracle;
    struct slot slots[SIM_CLUSTER_CLIENTS_MAX * SLOTS_MAX];
    struct slot extra_slots[EXTRA_SLOTS]; /* for workload_request_timestamp() */
    unsigned slot_count, busy;            /* busy: number of operations in progress */
    bool stopped;
    uint64_t event_count, batches; /* event_count: number of calls and results so far */
    /* for each client and key: the version that the client received last; 0: the key was absent */
    uint64_t known_versions[SIM_CLUSTER_CLIENTS_MAX][KEYS_MAX];
    uint64_t clock_error_ms; /* greatest error of any node's wall clock so far */
    struct buf past;         /* a uint64_t for each PAST_STEP_NS of true time: writes_now() then */
    /* Until this true time, a node may underestimate the age of its rows by `ns`. */
    struct {
        uint64_t until, ns;
    } pauses;
    uint64_t newest_write; /* workload_newest_write() */
    struct workload_counts counts;
    char error[300];
    /* the probe (workload_probe): its slot and progress */
    struct slot probe;
    bool probes_batches;                            /* it was started by workload_probe_batches() */
    unsigned probe_step, probe_end, probe_failures; /* numbers of requests: sent, total, failed */
    uint64_t probe_until;                           /* failed requests are retried until then */
};

/* ---- record.c ---- */

/* Makes the value of write `number`: this number, and padding derived from it. */
void record_make_value(const struct workload *w, uint64_t number, struct buf *out);
/* Records the call of an operation. Call it before the operation is sent. */
void record_call(struct slot *s);
/* Records the result of an operation. Also checks values, stamps, stale reads and pages; the first error goes to
 * w->error. */
void record_result(struct slot *s);
static inline bool key_op_writes(const struct key_op *p)
{
    return sim_client_kind_writes(p->kind);
}
static inline bool key_op_is_versioned(const struct key_op *p)
{
    return p->kind == SIM_CLIENT_CAS || p->kind == SIM_CLIENT_CAS_GET ||
           p->kind == SIM_CLIENT_CAS_DELETE;
}

/* ---- oracle.c ---- */

struct oracle *oracle_new(void);
void oracle_free(struct oracle *o);
/* Records the timestamps that a call got. `called` and `returned`: values of w->event_count when it began and ended. */
void oracle_record(struct oracle *o, uint64_t first, uint64_t count, uint64_t called,
                   uint64_t returned);
/* Returns true if all timestamps are unique and grow: if a call began after another one had returned, it must have got
 * greater timestamps. */
bool oracle_check(struct oracle *o, struct buf *why);
