/* The permanent record of a store: its identity, address, labels and desired state. It is encoded as a pd.Store, in its
 * row of the system namespace and in messages to the other stores. */
#pragma once

#include "base/buf.h"
#include "pd/policy.h"

#define PD_ROW_STORE "!pd|store|"
enum {
    PD_ADDRESS_MAX = 108, /* bytes, including the NUL */
    PD_LABELS_MAX = 8,
    PD_LABEL_MAX = 64, /* bytes of a key or a value, including the NUL */
};

/* The numbers are stored on disk. */
enum pd_desired_state {
    PD_STORE_SERVING = 0,
    PD_STORE_DRAINING = 1, /* its replicas move to other stores */
    /* final: the id and the data directory of the store are refused from then on */
    PD_STORE_REMOVED = 2,
};

/* A plain value without pointers: copied by assignment. */
struct pd_store {
    uint64_t id;
    uint64_t incarnation; /* of its data directory; 0: the store has sent no heartbeat yet */
    /* how many times the store was started, and the id of its last start (storage/start_history.h); 0: not known */
    uint64_t starts, start_id;
    enum pd_desired_state desired_state;
    bool gateway; /* a node without data: it has no row, and is forgotten when its heartbeats end */
    char address[PD_ADDRESS_MAX];
    unsigned label_count;
    struct pd_store_label {
        char key[PD_LABEL_MAX], value[PD_LABEL_MAX];
    } labels[PD_LABELS_MAX];
};

/* Appends an encoded pd.Store, without a tag and a length before it. */
void pd_store_put(struct buf *out, const struct pd_store *store);
/* Decodes a pd.Store. ERR_INVALID_ARGUMENT: there is no id; there are too many labels; or a text is too long, contains
 * a NUL or is not UTF-8. */
MUST_USE err_t pd_store_read(struct bytes in, struct pd_store *ret, struct err *e);
/* Returns "serve", "drain" or "gone". Do not free it. */
const char *pd_desired_state_name(enum pd_desired_state state);
/* Returns true if `starts`, `start_id`, the addresses, the labels and `gateway` are equal. */
bool pd_store_same_registration(const struct pd_store *a, const struct pd_store *b);
