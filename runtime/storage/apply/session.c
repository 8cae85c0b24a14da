/* The deduplication record of one client (session.h has the picture). */
#include "session.h"

#include <assert.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/codec.h"

enum { FORMAT = 1, ABSENT = 128, RUN_BYTES = 3 * VARINT_MAX + 1 /* the largest encoded run */ };

static uint64_t last_seq(const struct session_run *run)
{
    return run->seq + run->count - 1;
}

void session_free(struct session *s)
{
    free(s->runs);
    s->runs = NULL;
    s->count = s->cap = 0;
}

/* Returns how many runs begin with write `seq` or an earlier one. Searches from the end, because most
 * writes are new. */
static uint32_t count_runs_up_to(const struct session *s, uint64_t seq)
{
    uint32_t i = s->count;
    while (i > 0 && s->runs[i - 1].seq > seq)
        i--;
    return i;
}

const struct session_run *session_find(const struct session *s, uint64_t seq)
{
    uint32_t i = count_runs_up_to(s, seq);
    return i > 0 && last_seq(&s->runs[i - 1]) >= seq ? &s->runs[i - 1] : NULL;
}

uint64_t session_newest(const struct session *s)
{
    return s->count > 0 ? last_seq(&s->runs[s->count - 1]) : 0;
}

/* ---- Adding and forgetting ---- */

static err_t reserve_run(struct session *s)
{
    return array_reserve(s->runs, s->cap, s->count, 1) ? ERR_OK : ERR_NOMEM;
}

/* Deletes the results in the first `n` runs, and raises the floor to the number of their last write. */
static void drop_first(struct session *s, uint32_t n)
{
    if (n == 0)
        return;
    uint64_t last = last_seq(&s->runs[n - 1]);
    s->floor = last > s->floor ? last : s->floor;
    s->count -= n;
    memmove(s->runs, s->runs + n, s->count * sizeof *s->runs);
}

/* True if `next` has the same result as `run` and begins with the next number, so that both form
 * one run. */
static bool continues_run(const struct session_run *run, const struct session_run *next)
{
    return last_seq(run) + 1 == next->seq && run->version == next->version &&
           run->code == next->code && run->absent == next->absent;
}

err_t session_add(struct session *s, const struct session_run *run)
{
    uint32_t at = count_runs_up_to(s, run->seq);
    assert(run->count > 0 && (at == 0 || last_seq(&s->runs[at - 1]) < run->seq));
    if (at > 0 && continues_run(&s->runs[at - 1], run)) {
        s->runs[at - 1].count += run->count;
        return ERR_OK;
    }
    err_t rc = reserve_run(s);
    if (rc != ERR_OK)
        return rc;
    memmove(s->runs + at + 1, s->runs + at, (s->count - at) * sizeof *s->runs);
    s->runs[at] = *run;
    s->count++;
    if (s->count > SESSION_RUNS_MAX)
        drop_first(s, 1);
    return ERR_OK;
}

void session_forget(struct session *s, uint64_t answered)
{
    uint32_t n = 0;
    while (n < s->count && last_seq(&s->runs[n]) < answered)
        n++;
    drop_first(s, n); /* a run that also has higher numbers is kept */
    if (answered > s->floor)
        s->floor = answered - 1;
}

err_t session_merge(struct session *s, const struct session *from)
{
    struct session merged = { .client = s->client,
                              .floor = s->floor > from->floor ? s->floor : from->floor };
    err_t rc = ERR_OK;
    uint32_t i = 0, k = 0;
    while (rc == ERR_OK && (i < s->count || k < from->count)) {
        /* takes the run that begins first, as in a merge sort */
        bool ours = k == from->count || (i < s->count && s->runs[i].seq <= from->runs[k].seq);
        struct session_run next = ours ? s->runs[i++] : from->runs[k++];
        /* both records may have the same results: adds only those that `merged` does not have yet */
        uint64_t newest = session_newest(&merged);
        if (merged.count > 0 && last_seq(&next) <= newest)
            continue;
        if (merged.count > 0 && next.seq <= newest) {
            next.count = last_seq(&next) - newest;
            next.seq = newest + 1;
        }
        rc = session_add(&merged, &next);
    }
    if (rc != ERR_OK) {
        session_free(&merged);
        return rc;
    }
    session_free(s);
    *s = merged;
    return ERR_OK;
}

/* ---- Bytes ---- */

err_t session_encode(const struct session *s, struct buf *ret)
{
    /* 9 bytes for the format and the floor */
    uint8_t *begin = buf_reserve(ret, 9 + (size_t)s->count * RUN_BYTES), *at = begin;
    uint64_t next_seq = 0;
    if (begin == NULL)
        return ERR_NOMEM;
    put_u8(&at, FORMAT);
    put_u64_be(&at, s->floor);
    for (uint32_t i = 0; i < s->count; i++) {
        const struct session_run *run = &s->runs[i];
        put_varint(&at, run->seq - next_seq);
        put_varint(&at, run->count);
        put_u8(&at, (uint8_t)(run->code | (run->absent ? ABSENT : 0)));
        put_varint(&at, run->version);
        next_seq = run->seq + run->count;
    }
    ret->len += (size_t)(at - begin);
    return ERR_OK;
}

/* Decodes a run. `first`: it is the first run of the record. `*next` is the sequence number after the previous run, and
 * is advanced past this run. It wraps to 0 after a run that ends at UINT64_MAX; then no further run is valid. */
static bool take_run(struct bytes *in, bool first, uint64_t *next, struct session_run *ret)
{
    uint64_t gap;
    uint8_t code;
    if ((!first && *next == 0) || !take_varint(in, &gap) || !take_varint(in, &ret->count) ||
        !take_u8(in, &code) || !take_varint(in, &ret->version) || gap > UINT64_MAX - *next)
        return false;
    ret->seq = *next + gap;
    ret->code = code & (ABSENT - 1);
    ret->absent = (code & ABSENT) != 0;
    if (ret->count == 0 || ret->count - 1 > UINT64_MAX - ret->seq)
        return false;
    *next = ret->seq + ret->count;
    return true;
}

err_t session_decode(struct bytes in, struct session *ret)
{
    struct session s = { .client = ret->client };
    struct session_run run;
    uint64_t next_seq = 0;
    uint8_t format;
    err_t rc = take_u8(&in, &format) && format == FORMAT && take_u64_be(&in, &s.floor)
                   ? ERR_OK
                   : ERR_CORRUPTION;
    while (rc == ERR_OK && in.len > 0) {
        bool is_valid = s.count < SESSION_RUNS_MAX && take_run(&in, s.count == 0, &next_seq, &run);
        rc = is_valid ? reserve_run(&s) : ERR_CORRUPTION;
        if (rc == ERR_OK)
            s.runs[s.count++] = run;
    }
    if (rc != ERR_OK) {
        session_free(&s);
        return rc;
    }
    *ret = s;
    return ERR_OK;
}
