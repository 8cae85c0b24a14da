/* A call of a procedure, from its arrival to its end; and what the files of this part share. */
#pragma once

#include "apps.h"
#include "base/heap.h"
#include "decode/message.h"
#include "habits.h"
#include "procedures.h"
#include "proto/txnpb.h"
#include "stats.h"
#include "txn/txn_int.h"
#include "workers.h"

/* the home of a call whose first read has no lower bound */
#define PROCEDURE_FIRST_HOME bytes_from("", 1)

struct node_procedures {
    struct node *node;
    struct node_txn *txn;
    struct node_apps *apps;
    struct procedure_stats *stats;
    struct procedure_workers workers;
    struct map queues;       /* of queue.c, by region and namespace */
    struct list queue_order; /* the same */
    struct list spreads;     /* of spread.c: those that wait */
    struct list paused;      /* calls of procedures that keep exceeding their budget */
    struct procedure_habits habits;
    struct map timers; /* the calls that timers have made, by namespace and key */
    struct region_observer observer;
    struct env_timer tick;
    uint64_t last_place;
    uint32_t waiters, polls;
    bool stopped;
};

/* While a worker has the call, the loop uses only `arrival`, `timer` and `is_cancelled`. */
struct procedure_call {
    struct node_procedures *owner;
    struct node_call request;
    const PbCallRequest *message; /* NULL: a timer has made the call. Its context is never NULL */
    uint32_t ns, retention_s;
    struct bytes home, user;
    bool home_is_final;
    bool is_admitted;  /* the leader of its home has looked at the habit of its procedure */
    uint64_t id[2];    /* client and number of an exactly-once write; else 0 */
    uint64_t since;    /* the stamp at its arrival */
    uint64_t deadline; /* env_now() */

    struct procedure_outcome { /* of its last run */
        err_t rc;
        struct buf result, log; /* as in struct script_app_call */
        bool is_read_only;
        bool wants_snapshot; /* so it has not run */
    } last;
    struct procedure_report report;
    struct procedure_timer { /* that has made it */
        uint64_t id;
        err_t rc; /* it has failed outside of Lua, so the next run only sets the timer again */
        const char *why;
    } timer;

    struct procedure_queue *queue; /* NULL: it is in none */
    struct spread *spread;         /* NULL: spread.c does not have it */
    struct heap_node
        turn; /* `due` is its place in line: about `since`, so other leaders can use it */
    struct list arrival, link; /* in lists of its queue; of its batch */
    uint32_t command;          /* its last one in the batch, from 1; 0: none */

    struct procedure_wait {
        uint64_t until, began;           /* env_now(); `began` 0: it is not counted as a waiter */
        uint64_t digest;                 /* of what it has read; 0: it must run again */
        struct procedure_counts *counts; /* NULL until `began` is set */
        struct procedure_place *places;
        struct env_timer timer;
        uint32_t backoff_ms;
        bool is_probed; /* the log has shown that it is no repeat */
    } wait;
    bool is_cancelled;

    struct txn_pause pause; /* after it has met a lock */
    struct buf locked_key;
    struct arena arena;
    _Alignas(16) uint8_t room[512];
};

/* ---- procedures.c ---- */

struct procedure_call *procedure_call_new(struct node_procedures *p);
void procedure_call_free(struct procedure_call *c);
/* Counts its result, and `bytes` of rows, in the node's memory for responses. Errors as for node_call_hold(). */
MUST_USE err_t procedure_hold_memory(const struct procedure_call *c, size_t bytes, struct err *e);
/* Counts the call as a waiter, and calls `wake` when its wait must end: by a timer, which may come while it runs.
 * False: it may not wait, and `last` has the error. */
MUST_USE bool procedure_begin_wait(struct procedure_call *c, void (*wake)(struct env_timer *timer));

/* Called once, on the leader of the call's home. True: the habit of its procedure keeps it out of the batch. */
bool procedure_follows_habit(struct procedure_call *c);
/* A call over regions locks its home. So that should be its own first key, and no guess that other calls share. */
static inline bool procedure_is_home(const struct procedure_call *c, struct bytes first_key)
{
    return bytes_equal(c->home, first_key.len > 0 ? first_key : PROCEDURE_FIRST_HOME);
}
/* Returns false if this store does not have the region of the call's home. */
bool procedure_home_region(const struct procedure_call *c, struct region_info *ret);

/* ---- request.c: these end the call, and free it ---- */

void procedure_handle_call(void *self, const struct node_call *call);
/* With the result of its last run. `hlc`: the stamp of the entry that has recorded it; 0: none. */
void procedure_answer(struct procedure_call *c, uint64_t hlc);
/* With the result that an earlier copy of the request has recorded. */
void procedure_answer_repeat(struct procedure_call *c, err_t rc, struct bytes result, uint64_t hlc);
/* Without a result. May name the right store, or pass the request on to it. */
void procedure_refuse(struct procedure_call *c, err_t rc, const char *why, struct region_hint hint);
/* Its first key is `home`, which is not in the region that has got it. */
void procedure_send_home(struct procedure_call *c, struct bytes home);

/* ---- run.c ---- */

/* What the runs on one draft share. */
struct procedure_stage {
    struct env *env;
    struct script_app_files *files; /* NULL: `no_files` says why, and only SCRIPT_APP_REDIS runs */
    struct err no_files;
    bool is_redis;
    const struct txn_span *region; /* of its batch; NULL: it is of none */
    struct txn_draft *draft;
    struct txn_draft_call limits;
    uint64_t seed;
    uint64_t snapshot; /* the stamp at which the draft's rows are fetched; 0: the present */
};
/* Sets all but the draft. Errors as for node_apps_find(), unless the mode is redis. */
MUST_USE err_t procedure_stage_open(struct node_procedures *p, uint32_t ns,
                                    struct procedure_stage *ret, struct err *e);
void procedure_stage_close(struct procedure_stage *stage); /* {0} is allowed */
/* On a worker: runs the call, and sets `c->last`. Afterwards the draft has what the call wants to write. Returns the
 * number of instructions. ERR_CANCELLED: its timer is gone, or not due. */
uint64_t procedure_run(struct procedure_worker *w, const struct procedure_stage *stage,
                       struct procedure_call *c);
/* True if the procedure has caused this end of a run, so that it is a result of the call. Others are caused by the
 * place or time of the run. */
bool procedure_is_result(err_t rc);
/* Returns the part of the last result that is recorded for repeats: all or nothing. */
struct bytes procedure_recorded_result(const struct procedure_call *c);
void procedure_set_error(struct procedure_call *c, err_t rc, const char *why);

/* ---- queue.c ---- */

/* Queues the call in the region of its home, or refuses it. */
void procedure_enqueue(struct procedure_call *c);
void procedure_queues_open(struct node_procedures *p);
void procedure_queues_stop(struct node_procedures *p);

/* ---- spread.c ---- */

/* Continues a call outside of batches. `keys` (txn_put_key()) are fetched at once. A call without a home only finds
 * that. `is_guess`: it may stay in its region; it then goes to a batch after all. */
void procedure_spread(struct procedure_call *c, struct bytes keys, bool is_guess);
/* Appends the single keys that the draft's call has read, for procedure_spread(). */
void procedure_note_keys(const struct txn_draft *draft, struct buf *keys);
void procedure_spreads_stop(struct node_procedures *p);
