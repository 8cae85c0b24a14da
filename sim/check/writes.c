#include "sim_check/writes.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/must.h"

enum { CLIENTS = 16, KEYS = 64 };

struct write {
    struct writes_key key;
    bool deletes;
    bool had_no_effect; /* the result is WRITES_NOT_DONE */
    bool exact_stamp;   /* the write is known to have taken effect at `stamp` */
    uint64_t stamp, batch;
    uint64_t previous_write; /* number of the previous write to this key; 0: none */
    /* Logical times of the call and the result (writes->clock). `returned` is 0 until the write has a result. It stays
     * 0 if the result is WRITES_UNDETERMINED without a stamp. */
    uint64_t called, returned;
    /* the newest stamps that its key and its client had when it was called: its own stamp must be greater */
    uint64_t key_stamp, client_stamp;
};

struct writes {
    struct write *all; /* write `number` is all[number - 1] */
    size_t count, cap;
    uint64_t clock; /* grows by one with each recorded call and result */
    /* number of the last write to each key; the first index is 0 for raw keys, 1 for versioned keys */
    uint64_t last_writes[2][KEYS];
    /* newest stamp in a result for each key, and for each client */
    uint64_t key_stamps[2][KEYS], client_stamps[CLIENTS];
};

struct writes *writes_new(void)
{
    struct writes *w = must_calloc(1, sizeof *w);
    return w;
}

void writes_free(struct writes *w)
{
    if (w != NULL)
        free(w->all);
    free(w);
}

uint64_t writes_count(const struct writes *w)
{
    return w->count;
}

static const struct write *write_by_number(const struct writes *w, uint64_t number)
{
    assert(number >= 1 && number <= w->count);
    return &w->all[number - 1];
}

/* ---- Writing ------------------------------------------------------------------------------------------------ */

uint64_t writes_begin(struct writes *w, struct writes_key key, bool deletes, uint64_t batch)
{
    assert(key.client < CLIENTS && key.key < KEYS);
    must_grow(w->all, w->cap, w->count + 1);
    w->all[w->count++] = (struct write){ .key = key,
                                         .deletes = deletes,
                                         .batch = batch,
                                         .previous_write = w->last_writes[key.versioned][key.key],
                                         .called = ++w->clock,
                                         .key_stamp = w->key_stamps[key.versioned][key.key],
                                         .client_stamp = w->client_stamps[key.client] };
    return w->last_writes[key.versioned][key.key] = w->count;
}

static void update_max(uint64_t *newest, uint64_t stamp)
{
    *newest = stamp > *newest ? stamp : *newest;
}

bool writes_end(struct writes *w, uint64_t number, enum writes_outcome outcome, uint64_t stamp,
                char why[200])
{
    struct write *write = &w->all[number - 1];
    assert(number >= 1 && number <= w->count && write->returned == 0);
    write->had_no_effect = outcome == WRITES_NOT_DONE;
    write->exact_stamp = outcome == WRITES_DONE && stamp != 0;
    write->stamp = stamp;
    if (outcome != WRITES_UNDETERMINED || stamp != 0)
        write->returned = ++w->clock;
    if (stamp == 0)
        return true;
    update_max(&w->key_stamps[write->key.versioned][write->key.key], stamp);
    update_max(&w->client_stamps[write->key.client], stamp);
    if (stamp > write->key_stamp && stamp > write->client_stamp)
        return true;
    snprintf(why, 200,
             "write %" PRIu64 " of k%02u has the stamp %" PRIu64 ", one before it %s had %" PRIu64,
             number, write->key.key, stamp,
             stamp <= write->key_stamp ? "of that key" : "of that client",
             stamp <= write->key_stamp ? write->key_stamp : write->client_stamp);
    return false;
}

uint64_t writes_recent_stamp(const struct writes *w, uint64_t back)
{
    for (size_t i = w->count; i > 0; i--)
        if (w->all[i - 1].stamp != 0 && back-- == 0)
            return w->all[i - 1].stamp;
    return 0;
}

/* ---- Reading ------------------------------------------------------------------------------------------------ */

/* Returns the previous write to the same key, or NULL. */
static const struct write *previous_write(const struct writes *w, const struct write *write)
{
    return write->previous_write != 0 ? write_by_number(w, write->previous_write) : NULL;
}

static const struct write *last_write(const struct writes *w, struct writes_key key)
{
    uint64_t number = w->last_writes[key.versioned][key.key];
    return number != 0 ? write_by_number(w, number) : NULL;
}

uint64_t writes_now(const struct writes *w)
{
    return w->clock;
}

/* Among the writes to the key that had returned by time `returned_until`, returns the one with the greatest stamp up to
 * `stamp`. Writes that returned later or have no exact stamp do not count: they may have taken effect later. */
static const struct write *newest_until(const struct writes *w, struct writes_key key,
                                        uint64_t stamp, uint64_t returned_until)
{
    const struct write *newest = NULL;
    for (const struct write *write = last_write(w, key); write != NULL;
         write = previous_write(w, write))
        if (write->exact_stamp && write->returned <= returned_until && write->stamp <= stamp &&
            (newest == NULL || write->stamp > newest->stamp))
            newest = write;
    return newest;
}

/* Returns true if a delete of the same key may have taken effect after `put`. */
static bool deleted_since(const struct writes *w, const struct write *put)
{
    for (const struct write *write = last_write(w, put->key); write != NULL;
         write = previous_write(w, write))
        if (write->deletes && !write->had_no_effect &&
            (!write->exact_stamp || write->stamp >= put->stamp))
            return true;
    return false;
}

bool writes_check_stale_read(const struct writes *w, struct writes_key key, uint64_t stamp,
                             uint64_t called, uint64_t number, char why[200])
{
    const struct write *seen = number != 0 ? write_by_number(w, number) : NULL;
    if (seen != NULL && seen->had_no_effect) {
        snprintf(why, 200, "k%02u was read as write %" PRIu64 " left it, which had no effect",
                 key.key, number);
        return false;
    }
    const struct write *newest = newest_until(w, key, stamp, called);
    if (newest == NULL)
        return true;
    /* the read has found the key absent */
    if (seen == NULL) {
        if (newest->deletes || deleted_since(w, newest))
            return true;
        snprintf(why, 200,
                 "k%02u was read at stamp %" PRIu64
                 " and absent, but write %zu had the stamp %" PRIu64
                 ", and no delete came after it",
                 key.key, stamp, (size_t)(newest - w->all) + 1, newest->stamp);
        return false;
    }
    if (!seen->exact_stamp || seen->stamp >= newest->stamp)
        return true;
    snprintf(why, 200,
             "k%02u was read at stamp %" PRIu64 " as write %" PRIu64 " (stamp %" PRIu64
             ") left it, but write %zu had the stamp %" PRIu64,
             key.key, stamp, number, seen->stamp, (size_t)(newest - w->all) + 1, newest->stamp);
    return false;
}

bool writes_check_page(const struct writes *w, uint64_t a, uint64_t b, char why[200])
{
    const struct write *seen = write_by_number(w, a), *other = write_by_number(w, b);
    if (seen->batch == 0 || seen->batch == other->batch || other->returned == 0)
        return true;
    /* A page that shows the write `seen` has the whole effect of its batch. So it cannot show `other` as well if a
     * write of this batch has replaced `other`. */
    for (const struct write *write = last_write(w, other->key); write != NULL && write != other;
         write = previous_write(w, write)) {
        /* skips all but the writes of this batch that have certainly come after `other` */
        if (write->batch != seen->batch || write->stamp != seen->stamp || write->returned == 0 ||
            write->had_no_effect || other->returned > write->called)
            continue;
        snprintf(why, 200,
                 "a page shows write %" PRIu64 " of a batch, and write %" PRIu64
                 ", which write %zu of that batch had replaced",
                 a, b, (size_t)(write - w->all) + 1);
        return false;
    }
    return true;
}
