/* Shared by the files of eventual namespaces. */
#pragma once

#include "base/codec.h"
#include "base/map.h"
#include "serving/calls.h"
#include "eventual.h"
#include "eventual/merge_rows.h"
#include "eventual/journal.h"
#include "eventual/pending.h"

/* Requests whose writes are written to the journal together. */
struct eventual_batch {
    struct buf writes;   /* in the format of the journal */
    struct list waiters; /* struct region_write: answered when the journal is synced */
    /* merge.c */
    uint32_t merges;                  /* number of writes of namespaces with a merge function */
    struct eventual_merging *merging; /* one for each of these writes */
};

struct node_eventual {
    struct node *node;
    struct eventual_pending *pending;
    uint64_t under_way;   /* running operations; must be 0 at node_eventual_close() */
    bool is_set_up;       /* eventual_set_up_once() was called */
    bool stopped;         /* node_eventual_stop() was called */
    bool failed;          /* the journal has failed, so the node is about to exit */
    bool holds_writes;    /* new writes wait: node_eventual_hold() */
    uint64_t holds_since; /* env_now() when `holds_writes` was set */
    struct list waiting; /* struct region_write: the writes that wait while `holds_writes` is set */
    struct env_turn turn;
    /* The next write gets a greater stamp than this: the greatest one that this store has given to a write, or that a
     * client has sent. After a start: the greatest one of the pending writes. */
    uint64_t last_stamp;
    bool stamps_refused; /* a leader has refused a stamp, because it is too far ahead */
    bool ends_file;      /* the next batch begins a new journal file */
    uint64_t accepted, refused, merge_faults; /* see node_eventual_stats: `lost` is merge_faults */

    /* Set when stamp.c gives pending writes new stamps: the number of the last journal file that has their old stamps.
     * No write is accepted or sent until that file and all earlier ones are removed. 0: there is no such file. */
    uint64_t last_stale_file;
    /* while `last_stale_file` is set: no pending write has a greater stamp */
    uint64_t renewed_stamp;

    struct eventual_functions *functions;
    struct env_lane *merge_lane; /* merges pending writes with stored rows; NULL: not open */
    struct env_lane *check_lane; /* checks new merge functions; NULL: not open */

    /* write.c */
    struct eventual_journal *journal;
    struct env_lane *journal_lane;
    struct eventual_batch next_batch, running_batch;
    struct env_job journal_job; /* writes running_batch */
    bool journal_busy;          /* journal_job is running */
    uint64_t journal_file;      /* file with the last batch; 0: there is none yet */
    uint64_t file_to_remove;    /* file that the job removes; 0: none */
    /* `next_file_to_remove`: 0 if there is none. Its removal waits until the commit indexes are durable.
     * `commit_save_id`: the number that region_store_save_commits() has returned for these indexes. */
    uint64_t next_file_to_remove, commit_save_id;
    /* The numbers (u64) of the files whose removal has failed. It is tried again when stamps are replaced (stamp.c). */
    struct buf unremoved_files;
    err_t journal_rc, remove_rc; /* results of the job: writing the batch, removing the file */
    struct err journal_error, remove_error;

    /* send.c */
    struct list unsent;  /* struct eventual_write */
    struct list flights; /* struct flight: waits for the leader's response */
    struct list sent;    /* struct sent_writes: acknowledged by the leader, not applied here yet */
    unsigned flight_count;
    /* By region: how many writes its next flight may have. This is halved when a flight is refused or has no result in
     * time, and doubled when the leader acknowledges one. A region that is not in the map has the usual limit. */
    struct map writes_max;
    bool send_due; /* unsent writes are sent in this turn */
    size_t unseen; /* how many unsent writes must still be looked at before the next pause */
    struct env_timer timer;
    unsigned repetitions;           /* attempts to send since a leader has acknowledged a flight */
    uint64_t checked_at, warned_at; /* env_now() of the last remove_applied() and warning */
    uint64_t acknowledged_at;       /* env_now() when a leader has last acknowledged a flight */
    /* env_now() until which deletes are sent before puts, because a leader's disk was full */
    uint64_t deletes_first_until;
    uint64_t sent_count;
};

/* Called before the first write: opens the journal's lane and adds the turn hook. Later calls do nothing. */
MUST_USE err_t eventual_set_up_once(struct node_eventual *v, struct err *e);

/* Opens `merge_lane`. Does nothing if it is open. */
MUST_USE err_t eventual_open_merge_lane(struct node_eventual *v, struct err *e);

/* Finds another store for a key, when this store has no replica of its region. Returns ERR_NOT_LEADER, and in `hint`
 * the region's leader. If the leader cannot be reached, `hint` has a store with another replica: an eventual namespace
 * works without a quorum, too. ERR_REGION_NOT_FOUND: this store does not know the region. */
MUST_USE err_t eventual_redirect(struct node_eventual *v, uint32_t ns, struct bytes key,
                                 struct region_hint *hint, struct err *e);

/* Returns true if all keys of the request are known to be in one region. If they are in several, the client has to
 * divide the request. */
bool eventual_in_one_region(struct node_eventual *v, const struct region_write *w);

/* Appends the body of a COMMAND_EVENTUAL. Aborts if out of memory. */
void eventual_put_body(struct buf *to, uint32_t ns, struct bytes key,
                       const struct eventual_row *row);
/* Decodes the body of a COMMAND_EVENTUAL. */
MUST_USE err_t eventual_take_body(struct bytes body, struct command *command,
                                  struct eventual_row *row, struct err *e);

/* Returns WRITE_SHRINKS if all these commands are deletes, otherwise WRITE_GROWS. */
enum write_class eventual_class_of(const struct command *commands, uint32_t count);

/* ---- Merge functions (function.c) ------------------------------------------------ */

struct eventual_function;
MUST_USE err_t eventual_functions_open(struct env *env, struct eventual_functions **ret,
                                       struct err *e);
void eventual_functions_close(struct eventual_functions *all); /* NULL is allowed */
/* Returns the merge function of a namespace, valid until the close. NULL: the namespace has none, or is not known
 * here. */
struct eventual_function *eventual_function_find(struct node_eventual *v, uint32_t ns);
/* Merges two rows (eventual/merge_rows.h). `ret` is a view of `value`, whose old content is replaced. This blocks,
 * so call it only in lanes. ERR_SCRIPT, ERR_BUDGET, ERR_TOO_LARGE: the function cannot merge the values of the rows. */
MUST_USE err_t eventual_function_merge(struct eventual_function *f, const struct eventual_row *a,
                                       const struct eventual_row *b, struct buf *value,
                                       struct eventual_row *ret, struct err *e);
/* Takes the puts out of `row` that a delete with the stamp `deleted_at` removes. Does nothing if `row` has that delete,
 * or a later one. Otherwise like eventual_function_merge(). After an error `row` is unchanged. */
MUST_USE err_t eventual_function_apply_delete(struct eventual_function *f, uint64_t deleted_at,
                                              struct buf *value, struct eventual_row *row,
                                              struct err *e);
/* Appends the value in the function's normal form, which is the result of merging the value with itself. */
MUST_USE err_t eventual_function_normalize(struct eventual_function *f, struct bytes value,
                                           struct buf *ret, struct err *e);

/* These three functions merge each new write of a batch with the earlier writes of its key (merge.c). `prepare` and
 * `end` run on the loop thread. Between them, `run` merges the writes of v->running_batch, in the journal's lane. A
 * request that is refused gets its error in region_write.rc. */
void eventual_merge_prepare(struct node_eventual *v, struct eventual_batch *batch);
void eventual_merge_run(struct node_eventual *v);
void eventual_merge_end(struct eventual_batch *batch);

/* Merges pending writes with the stored rows of a region that this store leads (leader_merge.c). */
struct eventual_leader_merge {
    struct node_eventual *owner;
    const struct bytes *bodies; /* of COMMAND_EVENTUALs; borrowed until `done` */
    uint32_t count;             /* above 0 */
    uint64_t deadline;
    /* true: all writes must be merged by the deadline, else `rc` is an error. false: a partial result is allowed; see
     * `merged`. */
    bool all_required;
    void (*done)(struct eventual_leader_merge *j);
    err_t rc;
    /* if `rc` is OK: the first `merged` writes are merged; the others must be sent again */
    uint32_t merged;
    /* if `rc` is OK: a replica that has applied its log up to this stamp has these writes */
    uint64_t hlc;
    struct err error;

    /* the rest is private; leader_merge.c explains what a pass is */
    struct eventual_leader_merge_write *writes;
    /* env_now() after which no further pass begins, unless `all_required` is set */
    uint64_t enough_at;
    uint32_t at, next;        /* the running pass merges the writes [at, next) */
    uint32_t changed;         /* number of rows that this pass changes */
    struct command *commands; /* one for each changed row; decoded from `encoded` */
    struct bytes *encoded;    /* the same commands, as parts of `text` */
    size_t *ends;             /* where each command ends in `text` */
    struct buf text;          /* the encoded commands, one after the other */
    struct region_write write;
    struct region_barrier barrier;
    struct env_job job;
    uint64_t region; /* the region that has all the writes; 0: not known yet */
    /* this store has applied all entries that were committed when it got the writes */
    bool caught_up;
    uint64_t stamp; /* the greatest stamp of the writes */
    unsigned tries; /* how many times this pass was repeated after a conflict */
};
void eventual_leader_merge_start(struct eventual_leader_merge *j);

/* ---- The journal and the leaders ---------------------------------------------------------- */

/* Called in each turn. When a leader has refused a stamp, gives new stamps to the pending writes whose stamps are too
 * far ahead of this store's clock (stamp.c). */
void eventual_renew_stamps(struct node_eventual *v);
/* Makes this store's next stamps greater than `stamp`, which a client has seen. ERR_HLC_REFUSED: `stamp` is too far
 * ahead. */
MUST_USE err_t eventual_observe(struct node_eventual *v, uint64_t stamp, struct err *e);
/* Makes the stamp of a new write, above `last_stamp` and this store's clock. ERR_UNAVAILABLE: the clock is too far
 * behind `last_stamp`, or `last_stale_file` is set. */
MUST_USE err_t eventual_next_stamp(struct node_eventual *v, uint64_t *ret, struct err *e);

/* Starts the next journal job, if there is something to do. */
void eventual_journal_turn(struct node_eventual *v);
/* Call it when a write was added to v->unsent: sends the write at the end of this turn, or later. */
void eventual_send_soon(struct node_eventual *v);
/* Sends unsent writes to the leaders of their regions, and removes pending writes that are applied on this store. */
void eventual_send_turn(struct node_eventual *v);
/* Returns the lowest stamp of the writes that have not reached the leaders of their regions, as an estimate; 0: there
 * is none. */
uint64_t eventual_oldest_stamp(const struct node_eventual *v);
/* Ends all flights to other stores. Their writes stay pending. */
void eventual_send_stop(struct node_eventual *v);
void eventual_send_free(struct node_eventual *v);
/* Handles NET_EVENTUAL_WRITES: another store sends its pending writes of a region that this store leads. */
void eventual_receive(void *user, const struct node_call *call);

enum { EVENTUAL_KEY_MAX = 4 + COMMAND_KEY_MAX };
/* Encodes a key as regions and pending writes have it: the namespace, then the user's key. */
static inline struct bytes eventual_encode_key(uint32_t ns, struct bytes key,
                                               uint8_t to[EVENTUAL_KEY_MAX])
{
    store_u32_be(to, ns);
    if (key.len > 0)
        memcpy(to + 4, key.data, key.len);
    return bytes_from(to, 4 + key.len);
}
/* Returns the user's key of a write, without the namespace. */
static inline struct bytes eventual_user_key(const struct eventual_write *w)
{
    return bytes_from(w->key.data + 4, w->key.len - 4);
}
