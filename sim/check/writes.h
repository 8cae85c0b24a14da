/* Checks stamps, stale reads and pages of scans. linear.h cannot do this: it knows no stamps, and looks
 * at each register alone.
 *
 *   stamp        a write has a greater stamp than each write of its key or its client that had returned before it was
 *                called
 *   stale read   a read at stamp S is not older than S: it does not miss a write that has a stamp up to S and had
 *                returned before the read was called. It may be newer
 *   page         a page of a scan shows one moment: if it shows a write of a batch, it shows no value that another
 *                write of this batch has replaced. If a batch was split, that holds for the writes with one stamp
 *
 * Each write has a number, which the caller puts into its value. A write that has no answer or was retried may have
 * taken effect at any time since its call, so stale reads are not checked against its stamp. */
#pragma once

#include "base/buf.h"

struct writes;

struct writes *writes_new(void);
void writes_free(struct writes *w); /* NULL is allowed */

struct writes_key {
    unsigned client, key;
    bool versioned; /* a raw key and a versioned key with the same number are different keys */
};
/* Records the call of a write, and returns the write's number: 1, 2, 3, ... `batch` is an id that all writes of one
 * batch share; 0: the write is in no batch. */
uint64_t writes_begin(struct writes *w, struct writes_key key, bool deletes, uint64_t batch);
enum writes_outcome {
    WRITES_DONE,
    WRITES_NOT_DONE,
    WRITES_UNDETERMINED, /* it is unknown whether it was done, or which attempt has done it */
};
/* Records the result of a write. `stamp` is 0 if unknown. Returns false, with a reason in `why`, if an earlier write of
 * the same key, or one of the same client, has an equal or greater stamp. A write is earlier if it had returned before
 * this one was called. */
bool writes_end(struct writes *w, uint64_t number, enum writes_outcome outcome, uint64_t stamp,
                char why[200]);
uint64_t writes_count(const struct writes *w);
/* Skips the `back` newest writes that have a stamp, and returns the stamp of the next older one; 0: there is none. */
uint64_t writes_recent_stamp(const struct writes *w, uint64_t back);

/* Returns a logical time, which grows with the recorded calls and results. Call it when a read begins: its check needs
 * this time as `called`. */
uint64_t writes_now(const struct writes *w);
/* Checks a read at `stamp` that began at time `called`. `number`: the write whose value the read returned; 0: the key
 * was absent. Returns false, with a reason in `why`, if write `number` had no effect, or if the read has missed a write
 * that it must see ("stale read" at the top of this file). */
bool writes_check_stale_read(const struct writes *w, struct writes_key key, uint64_t stamp,
                             uint64_t called, uint64_t number, char why[200]);
/* Checks a page of a scan that has the values of writes `a` and `b`. Returns false, with a reason in `why`, if another
 * write of the batch of `a` had replaced the value of `b`: then the page mixes two moments. Call it a second time with
 * `a` and `b` exchanged. */
bool writes_check_page(const struct writes *w, uint64_t a, uint64_t b, char why[200]);
