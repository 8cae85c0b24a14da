/* A simulated client in virtual time. It speaks the network protocol and knows of every request whether it was done,
 * was not done, or may have been done.
 *
 *   sim_client_send ──> waiting ──> sent to the server that is believed to lead ──────────> done(op)
 *                    ^  refused (NOT_LEADER, busy, stopping), or a read whose connection broke  │
 *                    └────────────── retried after a pause, perhaps on another server ──────────┘
 *
 * An endpoint is the index of a server. The client has at most one connection to each server, and pipelines its
 * requests. It retries a write only if the server has reported that the write was not done, or if it is
 * an exactly-once write. `timeout_ns` limits a request with all its retries. */
#pragma once

#include "base/buf.h"
#include "base/list.h"
#include "base/prng.h"
#include "env/env.h"
#include "net/once.h"

enum { SIM_CLIENT_ENDPOINTS_MAX = 250, SIM_CLIENT_ADDRESS_MAX = 64 };

enum sim_client_kind {
    SIM_CLIENT_PUT,
    SIM_CLIENT_DELETE,
    SIM_CLIENT_GET,
    SIM_CLIENT_CAS,
    SIM_CLIENT_CAS_GET,
    SIM_CLIENT_CAS_DELETE,
    SIM_CLIENT_TSO,
    SIM_CLIENT_SCAN, /* one page */
    SIM_CLIENT_CAS_SCAN,
    SIM_CLIENT_BATCH,
    SIM_CLIENT_KINDS
};
static inline bool sim_client_kind_writes(enum sim_client_kind kind)
{
    return kind == SIM_CLIENT_PUT || kind == SIM_CLIENT_DELETE || kind == SIM_CLIENT_CAS ||
           kind == SIM_CLIENT_CAS_DELETE || kind == SIM_CLIENT_BATCH;
}

enum sim_client_outcome {
    /* the response was OK, NOT_FOUND, or CONFLICT with the state of the key: all three are results */
    SIM_CLIENT_DONE,
    SIM_CLIENT_NOT_DONE,     /* a write without effect, or a read without a result */
    SIM_CLIENT_UNDETERMINED, /* a write that may have been done */
};

/* One write of a batch. */
struct sim_client_command {
    enum sim_client_kind kind;
    uint32_t ns; /* 0: "default" */
    struct bytes key, value;
    uint64_t expected; /* as in struct sim_client_op */
    bool conditional;
    /* the result, if the batch is done: as in struct sim_client_op */
    unsigned code;
    bool absent;
    uint64_t version;
};

/* One logical request. The caller owns it; the client uses it from sim_client_send() until `done`. */
struct sim_client_op {
    enum sim_client_kind kind;
    uint32_t ns;             /* 0: "default"; BATCH: unused, each command has its own */
    struct bytes key, value; /* borrowed until `done` */
    uint64_t expected;       /* CAS, and CAS_DELETE if `conditional`: the expected version */
    bool conditional;        /* CAS_DELETE: deletes only if the key has the version `expected` */
    uint32_t count;          /* number of timestamps (TSO), rows (SCAN) or commands (BATCH) */
    struct bytes end;        /* SCAN: end key, exclusive */
    bool reverse;            /* SCAN: from the last key to the first */
    struct sim_client_command *commands; /* BATCH: borrowed until `done` */
    /* For stale reads. `stale_ms`: the result may be at most this old. `at`: the result must include all writes up to
     * this stamp. If one of the two is not 0, any server may answer. */
    uint64_t stale_ms, at;
    uint64_t timeout_ns;
    void (*done)(struct sim_client_op *op);
    /* Called before each retry; `code` has the reason. May be NULL. */
    void (*on_retry)(struct sim_client_op *op);

    /* ---- result ---- */
    enum sim_client_outcome outcome;
    unsigned code; /* status code of the last response; 0: OK, or no response */
    bool found;    /* GET, CAS_GET */
    bool absent;   /* CONFLICT: the key has no value now */
    /* GET, CAS_GET: the value; SCAN: the rows, for sim_client_row(). The caller frees it. */
    struct buf result;
    /* SCAN: the page ended before the end key. The next page begins at `next`, which the caller frees */
    bool more;
    struct buf next;
    unsigned results; /* BATCH: number of results */
    uint64_t version; /* of the key, if the response has one */
    uint64_t first;   /* TSO: the first timestamp */
    /* stamp in the response: a write's own stamp; for a read, at least the greatest stamp of its rows; 0: none */
    uint64_t hlc;
    unsigned attempts, endpoint; /* how many times it was sent, and the last server */
    bool
        named_itself; /* a server has refused it with NOT_LEADER, and has named itself as the leader */

    /* ---- private to the client ---- */
    struct sim_client *client;
    struct list link; /* in client->waiting or conn->sent; in no list during a pause */
    struct env_timer deadline, pause;
    uint64_t id, deadline_ns, sent_at;
    bool sent; /* an attempt was sent, and has no response yet */
    struct net_once once;
    bool maybe_done; /* `once` is in doubt, or has been */
    /* in client->exactly_once, while it has a number */
    struct list exactly_once;
    /* server for the next attempt: its endpoint + 1; 0: the one that is believed to lead */
    unsigned next_endpoint;
};

struct sim_client_counts {
    /* drops: connections that ended; hints: leader hints that were followed */
    uint64_t requests, retries, connects, drops, hints;
    uint64_t settled;   /* exactly-once writes that were undetermined and then got a result */
    uint64_t codes[64]; /* responses by status code */
};

struct sim_client_row {
    struct bytes key, value;
    uint64_t version;
};
/* Takes the next row from `rows`, the result of a scan. Returns false at the end. */
bool sim_client_row(struct bytes *rows, struct sim_client_row *ret);

struct sim_client;
/* Creates a client for these servers. `addresses` are copied. `seed` decides the length of pauses, and
 * which server gets a read that any server may answer. */
struct sim_client *sim_client_new(struct env *env, uint64_t seed, const char *const *addresses,
                                  unsigned count);
/* Makes all later writes exactly-once writes: they get sequence numbers, so the client can retry undetermined ones. The
 * client id `id` must be unique in the cluster, and not 0. */
void sim_client_set_exactly_once(struct sim_client *c, uint64_t id);
/* Makes the client name this zone (copied) in its hellos. Call it before the first operation. */
void sim_client_set_zone(struct sim_client *c, const char *zone);
/* Stops the client: pending operations never end. Afterwards crash and close the client's sim_world. Call
 * sim_client_free() last, because the sim_world refers to the client's streams. */
void sim_client_stop(struct sim_client *c);
void sim_client_free(struct sim_client *c); /* NULL is allowed */
void sim_client_send(struct sim_client *c, struct sim_client_op *op);
/* Returns the endpoint that the client believes to lead. */
unsigned sim_client_leader(const struct sim_client *c);
/* Makes the client send its next request to this endpoint first. */
void sim_client_set_leader(struct sim_client *c, unsigned endpoint);
/* For an operation that was sent to a server without power: closes that connection, and sends it again. */
void sim_client_resend(struct sim_client_op *op);
const struct sim_client_counts *sim_client_counts(const struct sim_client *c);
const char *sim_client_kind_name(enum sim_client_kind kind);
