/* A client of a simulated cluster: libflotilla, with one struct for all kinds of operations and their results.
 *
 * An endpoint is the index of a server. At first a client looks no regions up, so its requests go to one server, which
 * forwards them. `timeout_ns` limits a request with all its retries. */
#pragma once

#include "base/buf.h"
#include "base/list.h"
#include "base/prng.h"
#include "env/env.h"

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
    /* the result, as in struct sim_client_op */
    unsigned code;
    bool absent;
    uint64_t version, hlc;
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
    /* Called after each failed attempt; `code` has the reason, or 0 for a lost connection. May be NULL. */
    void (*on_failure)(struct sim_client_op *op);

    /* ---- result ---- */
    enum sim_client_outcome outcome;
    unsigned code; /* enum flotilla_code */
    bool found;    /* GET, CAS_GET */
    bool absent;   /* CONFLICT: the key has no value now */
    /* GET, CAS_GET: the value; SCAN: the rows, for sim_client_row(). The caller frees it. */
    struct buf result;
    /* SCAN: the page ended before the end key. The next page begins at `next`, which the caller frees */
    bool more;
    struct buf next;
    uint64_t version; /* of the key, if the response has one */
    uint64_t first;   /* TSO: the first timestamp */
    /* stamp in the response: a write's own stamp; for a get, at least that of its row; 0: none */
    uint64_t hlc;
    unsigned attempts, endpoint; /* how many were answered or lost, and the server of the last */
    bool
        named_itself; /* a server has refused it with NOT_LEADER, and has named itself as the leader */
    bool is_exactly_once;
    bool maybe_done; /* it is, and an attempt was undetermined */
};

struct sim_client_counts {
    /* drops: connections that ended; hints: responses that named a leader */
    uint64_t retries, drops, hints;
    uint64_t settled; /* exactly-once writes that were undetermined and then got a result */
};

struct sim_client_row {
    struct bytes key, value;
    uint64_t version;
};
/* Takes the next row from `rows`, the result of a scan. Returns false at the end. */
bool sim_client_row(struct bytes *rows, struct sim_client_row *ret);

struct sim_client;
/* Creates a client for these servers. `addresses` are copied. `seed` decides
 * which server gets a read that any server may answer. */
struct sim_client *sim_client_new(struct env *env, uint64_t seed, const char *const *addresses,
                                  unsigned count);
/* Makes all later writes exactly-once writes: they get sequence numbers, so the client can retry undetermined ones. The
 * client id `id` must be unique in the cluster, and not 0. */
void sim_client_set_exactly_once(struct sim_client *c, uint64_t id);
/* Makes the client name this zone (copied) in its hellos. Call it before the first operation. */
void sim_client_set_zone(struct sim_client *c, const char *zone);
/* Lets the client look regions up, and send requests to their leaders, as programs do. */
void sim_client_use_routes(struct sim_client *c, bool on);
/* Call it before the client's machine ends. Pending operations never end. */
void sim_client_free(struct sim_client *c);
/* If the library refuses the arguments, `done` is called at once. */
void sim_client_send(struct sim_client *c, struct sim_client_op *op);
/* Returns the endpoint that was set last, or has since done a request other than a stale read. */
unsigned sim_client_leader(const struct sim_client *c);
/* Makes the client forget its routes, and send its next request to this endpoint first. */
void sim_client_set_leader(struct sim_client *c, unsigned endpoint);
/* Closes the connection to an endpoint, if there is one. */
void sim_client_disconnect(struct sim_client *c, unsigned endpoint);
const struct sim_client_counts *sim_client_counts(struct sim_client *c);
/* Returns what libflotilla promises of an operation or command that has ended with this code. */
enum sim_client_outcome sim_client_outcome_of(enum sim_client_kind kind, unsigned code);
const char *sim_client_kind_name(enum sim_client_kind kind);
