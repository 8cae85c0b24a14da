/* Messages between stores. All messages that a store has for another one in a turn are one batch, which is sent as one
 * frame.
 *
 *   batch     from store | to store | hlc | message | message | ... | status       proto/raftpb.proto
 *   message   region, peers, epoch | the numbers of a raft_msg | entries | snapshot
 *
 * A message is encoded directly at the end of the batch, so its entries are copied only once. It is decoded without
 * copying. Messages to be sent are checked by assertions. Received messages are checked by these rules, and then
 * trusted:
 *
 * 1. The type is one that stores send to each other: messages between Raft and the storage threads never leave the
 *    process. The message names a region and two peers.
 * 2. All numbers except `ctx` and `snapshot_id` are below 2^63, and so is the index of the last entry. So Raft can add
 *    to them without overflow.
 * 3. Only appends and proposals have entries. A snapshot message has a snapshot, and no other message has one. The
 *    snapshot's index is not 0, and its configuration is valid and has a voter. Only REGION_MSG_PART,
 *    REGION_MSG_SIZE and REGION_MSG_HINTS have `rows`.
 * 4. A count is compared with its limit before memory is allocated for it.
 * 5. The question and the answer of a round consist of whole items, and at most REGION_ROUND_ITEMS_MAX.
 *
 * The functions that get the message (region_store_receive, raft_step) check whether it is for this store, and whether
 * its values make sense for its type. Unknown fields are skipped. */
#pragma once

#include "base/buf.h"
#include "base/err.h"
#include "raft/raft.h"
#include "storage/command.h"

enum {
    REGION_BATCH_MAX = (16 << 20) - 4096, /* bytes; a frame has room for more */
    REGION_MESSAGE_ENTRIES_MAX = 16384,   /* number of entries of one message */
    REGION_ENTRY_MAX = COMMAND_ENTRY_MAX, /* bytes of one entry's data */
};

/* The region layer's own message types, with numbers after those of Raft. raft_step() never gets them. FETCH and PART
 * transfer snapshots (snapshot/snapshot.h). */
enum region_message_type {
    /* requests part `part.number` of a snapshot; with raft.reject: refuses the offered snapshot */
    REGION_MSG_FETCH = RAFT_MSG_TYPES,
    REGION_MSG_PART, /* contains the requested part; with raft.reject: there is no such snapshot */
    /* tells peer `to` that it was removed from the region: the configuration `conf_ver` does not have it */
    REGION_MSG_REMOVED,
    /* asks whether peer `from` is still a member. The receiver wakes its own replica, and responds only if `from` is no
     * member */
    REGION_MSG_MEMBER,
    /* from a leader: `part.rows` has the region's size (size_record.h) */
    REGION_MSG_SIZE,
    /* These confirm the rows as of raft.index (confirm.h), with the confirmation's id in `part.snapshot_id`. */
    REGION_MSG_KEEP,
    REGION_MSG_ASK,
    REGION_MSG_SUM,
    REGION_MSG_OUTVOTED,
    REGION_MSG_RELEASE,
    /* `part.rows` has the hints of the entries from raft.index on (hints.h); with raft.reject: one was wrong */
    REGION_MSG_HINTS,
};

/* A part of a snapshot. */
struct region_part {
    /* a random number, chosen by the store that offers the snapshot */
    uint64_t snapshot_id;
    uint64_t number;   /* from 0 */
    bool last;         /* no part follows */
    struct bytes rows; /* in the format of storage_export_next() */
};

struct region_message {
    uint64_t region_id;
    uint64_t conf_ver, version; /* the sender's epoch */
    /* `from` and `to` are peer ids. The fields `vote`, `first`, `resp` and `nresp` are not sent */
    struct raft_msg raft;
    raft_index replicated;   /* from a leader: every member has the entries up to this index */
    struct bytes snap_data;  /* data of the region layer that belongs to raft.snap */
    struct region_part part; /* of the region layer's own types */
};

/* ---- Writing ----------------------------------------------------------------------------------------------------- */

/* Begins a batch in an empty buffer. None of the numbers may be 0. Returns ERR_NOMEM. */
MUST_USE err_t region_batch_begin(struct buf *out, uint64_t from_store, uint64_t to_store,
                                  uint64_t hlc);
/* Appends a message, and copies its entries. Those of an append must begin at raft.index + 1. After an error `out` is
 * unchanged. ERR_TOO_LARGE: the batch is full; send it and begin another one. An empty batch has room for 15 MiB of
 * entry data and `snap_data` together. ERR_NOMEM. */
MUST_USE err_t region_batch_add(struct buf *out, const struct region_message *m);

/* The fields of proto/raftpb.proto. */
struct region_disk_report {
    uint64_t room;
    bool is_full, falls_behind;
};

/* A question or an answer (read_rounds.h). proto/raftpb.proto has the format of the items. */
struct region_round {
    uint64_t number;
    struct bytes items; /* borrowed; empty: the batch has none */
};
enum {
    REGION_ROUND_ITEMS_MAX = 32768,
    REGION_QUESTION_ITEM = 8, /* bytes */
    REGION_ANSWER_ITEM = 24,
    REGION_QUESTION_MAX = REGION_ROUND_ITEMS_MAX * REGION_QUESTION_ITEM,
};

/* What a store reports about itself at the end of a batch. Each field may be 0: not reported. */
struct region_store_status {
    uint64_t clock_us; /* the sender's wall clock */
    /* how far the receiver's clock is ahead of the sender's, as measured by the sender; 0: unknown */
    int64_t ahead_us;
    /* number of the last write to its WAL that the sender has synced (storage/start_history.h) */
    uint64_t synced;
    /* the sender's hybrid logical clock at the end of the batch or, while its wall clock may be wrong, the last stamp
     * that it has made or accepted */
    uint64_t certain_hlc;
    /* the sender compares its clock with the receiver's, which may send it no heartbeats: it needs a batch in return */
    bool asks_time;
    uint64_t starts;        /* how many times the sender was started */
    uint64_t slowdown;      /* of the sender's background work (governor.h) */
    bool background_writes; /* the sender has just proposed some */
    uint64_t debt;          /* of the sender's compactions (throttle.h) */
    struct region_disk_report disk;
    struct region_round question, answer;
};
/* Ends a batch with the status. Even a full batch has room for it, except for a question and an answer. After ERR_NOMEM
 * the batch can be sent without a status. */
MUST_USE err_t region_batch_end(struct buf *out, const struct region_store_status *status);

/* ---- Reading ----------------------------------------------------------------------------------------------------- */

/* Decodes batches, one after the other. {0} is its initial value. Its memory for entries grows as needed. */
struct region_batch_reader {
    uint64_t from_store, to_store, hlc; /* of the open batch */
    struct region_store_status status;
    struct bytes safe_report; /* encoded (safe_report.h); empty: the batch has none */
    struct bytes rest;        /* the part of the batch that was not read yet */
    struct raft_ent *ents;    /* entries of the last message; there is memory for `cap` entries */
    uint32_t cap;
    struct raft_snap snap; /* snapshot of the last message that had one */
};

/* Opens a batch. Its bytes must stay valid until its last message was handled. ERR_CORRUPTION: `e` (may be NULL) gets
 * the reason. */
MUST_USE err_t region_batch_open(struct region_batch_reader *r, struct bytes in, struct err *e);
/* Reads the next message. `ret` points into the batch and into `r`, and is valid until the next call. ERR_NOT_FOUND:
 * there are no more messages. ERR_CORRUPTION: the rest of the batch cannot be trusted. ERR_NOMEM. */
MUST_USE err_t region_batch_next(struct region_batch_reader *r, struct region_message *ret,
                                 struct err *e);
/* Skips the next message in `rest`, a copy of an open reader's, and sets the id of its region. This is only a hint: the
 * message is not checked. False: there are no more messages. */
bool region_batch_peek(struct bytes *rest, uint64_t *region_id);
void region_batch_reader_free(struct region_batch_reader *r); /* {0} is allowed */
