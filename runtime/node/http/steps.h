/* Which messages a request for /v1 needs, one after the other. A state machine without I/O: call.c sends them.
 *
 *              .--------------------- a key that was read has changed; the next page of a range ---.
 *              v                                                                                   |
 *   LOOK --> READ a transaction's keys, or FIND_HOME of a call --> CLAIM --> SEND ------------> RECORD
 *     '-- the record has a result: it is the response                         ^
 *     '-- it has a number: -----------------------------------------> CLAIM --'
 *
 * Most requests have only SEND. LOOK, FIND_HOME, CLAIM and RECORD are for writes with an idempotency key. Its *record*
 * is a row of NODE_RECORDS_NAMESPACE, with the number of an exactly-once write (net/once.h), then the
 * result.
 *
 * 1. A write is sent only with the number, and the keys that were read, that are in the record. So all copies of it are
 *    equal, and its region does one of them.
 * 2. A repeat marks the record as shared before it sends a copy.
 * 3. A number is given up, by a compare-and-set of the record, only if it cannot take effect: the region has recorded
 *    that it did nothing, or it is not shared and all its copies were refused.
 * 4. A number is acknowledged only when it has left the record. So a copy that finds it expired looks there again.
 *
 * The key of a record begins with the request's first key, so that rules keep both in one place
 * (lua/lib/rules/records.lua). It gets no values of keys that have further rules. If the home of a call is such a key,
 * its *reply* is a row that begins with the home. RECORD_REPLY writes that before RECORD, and a repeat reads it.
 * Where rules cannot place the records (pd/unfollowed.h), these get no values at all.
 *
 * Another request with the same idempotency key may have another first key. To refuse it,
 * a *pointer* to the record is stored under the idempotency key alone, before LOOK:
 *
 *   POINT --there is a row--> LOOK_AT_POINTER --to another record--> LOOK_AT_OTHER --there is none--> POINT
 *
 * A restore gives a namespace another id, and so its writes other records. From cluster version 8 on, the key of a
 * pointer has the name of the namespace instead. So a repeat finds the old record, and is not done again. Restored
 * records have no results (record.h).
 *
 * A write goes on without its pointer if that is out of reach. Before cluster version 5 the row of the pointer was the
 * record itself. A write that finds such a record uses it, so it must not go on while there may be any. */
#pragma once

#include "base/arena.h"
#include "base/map.h"
#include "data.h"
#include "net/once.h"
#include "pd/boundaries.h"

enum { HTTP_POINTER_MS = 2000 }; /* then a pointer that is not needed counts as out of reach */

struct http_moment {
    struct net_once_ids *numbers;           /* shared by all requests of a node */
    uint64_t stamp;                         /* the node's clock */
    uint64_t elapsed_ms;                    /* since the request has arrived */
    bool may_retry;                         /* there is time for another attempt */
    const struct pd_boundaries *boundaries; /* NULL: there are none */
    bool is_awaited; /* the client is still connected, and the node is not stopping */
};

struct http_steps {
    /* set by the caller */
    struct http_data *data; /* gets `results` and `deleted` */
    struct bytes request;   /* of http_data_make_request() */
    uint32_t record_ns;     /* 0: the row of the pointer is the record */
    struct {
        struct buf key; /* empty: the request has no idempotency key */
        uint32_t ns;
        const char *name;     /* of the request's namespace; NULL: the row has the key above */
        bool is_restored;     /* that namespace may have writes of an earlier one with this name */
        bool is_needed;       /* the row may be a record */
        bool is_out_of_reach; /* also set by the steps; of no account if it is needed */
        uint64_t version;     /* the rest is not for the caller. 0: there is no row */
        struct buf row;       /* its key */
        struct buf other;     /* the key of the record to which it points */
    } pointer;

    struct buf record_key;
    struct buf reply_key; /* empty: the reply has no row of its own */
    enum {
        STEP_POINT,
        STEP_LOOK_AT_POINTER,
        STEP_LOOK_AT_OTHER,
        STEP_LOOK,
        STEP_READ,
        STEP_FIND_HOME,
        STEP_CLAIM,
        STEP_SEND,
        STEP_RECORD,
        STEP_RECORD_REPLY,
        STEP_LOOK_AT_REPLY
    } state;
    struct buf extra;     /* further fields of `request`: checks of the reads, deletes, the home */
    struct buf response;  /* for http_data_answer(), after HTTP_STEP_DONE */
    uint64_t mark;        /* of a watch */
    uint64_t place;       /* of a transaction's last conflict; its client may have given it */
    struct net_once once; /* of SEND; a shared number is in doubt */
    struct net_once_hold hold; /* from the oldest of its own numbers that the record may have */
    uint64_t expired;          /* the last number that was refused as expired */
    enum net_effect effect;    /* of the copies that this request has sent */
    struct {
        struct bytes left;   /* of data->reads, from the current one on */
        struct buf next_key; /* empty: its first page */
        struct buf rows;     /* so far */
        uint32_t count;      /* of these */
        struct map written;  /* the keys that the transaction writes */
        struct arena arena;  /* for them */
    } read;
    struct {
        uint64_t version; /* 0: there is none */
        bool is_shared;
        bool is_void; /* RECORD deletes it */
    } record;
};

enum http_step {
    HTTP_STEP_NEXT,  /* send the next message now */
    HTTP_STEP_RETRY, /* send it after a pause */
    HTTP_STEP_ROUND, /* send it after the response's backoff; the time for attempts begins anew */
    HTTP_STEP_DONE,
};

void http_steps_begin(struct http_steps *s, const struct http_moment *now);
/* Appends the next message to `out`, and returns its method. */
enum net_method http_steps_message(const struct http_steps *s, const struct http_moment *now,
                                   struct buf *out);
enum http_step http_steps_answer(struct http_steps *s, const struct http_moment *now,
                                 struct bytes response);
/* Call it when the request ends, also before HTTP_STEP_DONE, on the thread of `numbers`. */
void http_steps_end(struct http_steps *s);
void http_steps_free(struct http_steps *s); /* {0} is allowed */

static inline bool http_steps_is_for_pointer(const struct http_steps *s)
{
    return s->state < STEP_LOOK;
}
/* True if the message is about the record, so that it needs the node's rights instead of the client's. */
static inline bool http_steps_is_for_record(const struct http_steps *s)
{
    return s->state <= STEP_LOOK || s->state == STEP_CLAIM || s->state >= STEP_RECORD;
}
/* True if the message changes nothing, so that its response may be replaced by SERVER_IS_BUSY. */
static inline bool http_steps_is_read(const struct http_steps *s)
{
    return !http_data_writes(s->data->op) || s->state == STEP_LOOK || s->state == STEP_READ ||
           s->state == STEP_LOOK_AT_POINTER || s->state == STEP_LOOK_AT_REPLY;
}
/* True if the request may have written something, so that it must not simply be refused. */
static inline bool http_steps_have_effect(const struct http_steps *s)
{
    return s->effect != NET_EFFECT_NONE || s->record.version != 0 ||
           (s->data->op == DATA_DELETE_RANGE && s->data->deleted > 0);
}
