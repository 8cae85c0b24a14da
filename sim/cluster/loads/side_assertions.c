/* Appends and queries assertions. Many are submitted again, or to two nodes at once.
 *
 * 1. An assertion has one stamp: in all responses, queries and backups.
 * 2. The pages of a query show each acknowledged assertion, once and in order, and none that was always refused. A
 *    query is for a subject, or for the predicate of all assertions. It is given up when a page lacks a shard.
 * 3. A backup has those that were stored before it began, and none from after its stamp. */
#include "side_int.h"

#include <inttypes.h>
#include <stdlib.h>

#include "assert/assertion_row.h"
#include "base/must.h"
#include "fields/assertpb.h"
#include "sim_storm/limits.h"

enum { SUBJECTS = 8, ANY_SUBJECT = SUBJECTS }; /* assertion n is about subject n % SUBJECTS */
enum { PAYLOAD_MAX = 4 << 10 };                /* so that the limit of bytes ends some pages */
enum listing { QUERY, BACKUP, LISTING_KINDS };

struct statement {
    struct buf record;               /* its payload begins with its index */
    uint64_t stamp;                  /* 0: it is not known to be stored */
    uint64_t known_at;               /* true time at which it got `stamp` */
    unsigned open;                   /* attempts that were not refused */
    uint64_t seen_in[LISTING_KINDS]; /* the last listing that has shown it */
};

struct assertions {
    struct side_load load;
    bool is_restored; /* it asks a new cluster, whose time has begun anew */
    struct sign_key key;
    struct statement *all;
    size_t count;
    struct {
        uint64_t asked_at; /* true time at which its first page was requested */
        bool oldest_first;
        uint64_t stamp; /* the last one that it has shown; at first 0 or UINT64_MAX */
    } query;
    uint64_t listings[LISTING_KINDS]; /* how many have begun */
};

static struct assertions *assertions_of(struct side_load *load)
{
    return container_of(load, struct assertions, load);
}

static struct bytes subject_of(size_t index, char room[8])
{
    snprintf(room, 8, "s%u", (unsigned)(index % SUBJECTS));
    return BYTES(room);
}

static void note_stamp(struct assertions *a, size_t index, uint64_t stamp)
{
    struct statement *s = &a->all[index];
    if (s->stamp != 0 && s->stamp != stamp)
        side_fail(&a->load, "assertion %zu has the stamps %" PRIu64 " and %" PRIu64, index,
                  s->stamp, stamp);
    if (s->stamp == 0)
        s->known_at = sim_cluster_now(a->load.cluster);
    s->stamp = stamp;
}

/* Checks an assertion that the current listing shows. */
static void note_listed(struct assertions *a, enum listing kind, struct bytes record,
                        uint64_t stamp)
{
    struct assertion decoded;
    size_t index = SIZE_MAX;
    if (assertion_decode(record, &decoded) == ASSERTION_NONE && decoded.payload.len >= 8)
        index = (size_t)load_u64(decoded.payload.data);
    if (index >= a->count || !bytes_equal(record, buf_bytes(&a->all[index].record)) ||
        a->all[index].open == 0) {
        side_fail(&a->load, "assertion %zu is stored, but it is damaged or was refused", index);
        return;
    }
    if (a->all[index].seen_in[kind] == a->listings[kind])
        side_fail(&a->load, "assertion %zu is listed twice", index);
    a->all[index].seen_in[kind] = a->listings[kind];
    note_stamp(a, index, stamp);
}

static void appended(struct side_load *load, size_t index, err_t rc, struct bytes response)
{
    struct assertions *a = assertions_of(load);
    struct bytes result = pb_last(response, PB_APPEND_ASSERTION_RESPONSE_RESULTS).bytes;
    struct message_status status = { .code = rc };
    if (rc == ERR_OK &&
        !message_decode_status(pb_last(result, PB_ASSERTION_RESULT_STATUS).bytes, &status))
        side_fail(load, "the result of assertion %zu is malformed", index);
    a->all[index].open -= side_is_refusal((err_t)status.code);
    if (status.code != ERR_OK)
        return;
    note_stamp(a, index, pb_last(result, PB_ASSERTION_RESULT_HLC).value);
    load->checked++;
}

static void append(struct assertions *a, size_t index)
{
    struct buf body = { 0 };
    pb_append_u64(&body, PB_APPEND_ASSERTION_REQUEST_NAMESPACE_ID, SIDE_NS_ASSERTIONS);
    pb_append_item(&body, PB_APPEND_ASSERTION_REQUEST_RECORDS, buf_bytes(&a->all[index].record));
    a->all[index].open++;
    side_send(&a->load, side_random_server(&a->load), NET_APPEND_ASSERTION, &body, index, appended);
}

/* Returns the index of a new assertion. */
static size_t sign_next(struct assertions *a)
{
    char subject[8];
    uint8_t payload[PAYLOAD_MAX] = { 0 };
    size_t len = (size_t)limits_random(&a->load.prng, 8, PAYLOAD_MAX);
    store_u64(payload, a->count);
    struct assertion statement = { .valid_from_ms = ASSERTION_ANYTIME,
                                   .subject = subject_of(a->count, subject),
                                   .predicate = BYTES("is"),
                                   .payload = bytes_from(payload, len) };
    if (a->count == 0)
        sign_key_make(&a->key, (const uint8_t[SIGN_SEED_SIZE]){ 1 });
    a->all = must_realloc(a->all, (a->count + 1) * sizeof *a->all);
    a->all[a->count] = (struct statement){ 0 };
    if (assertion_sign(&statement, &a->key, &a->all[a->count].record) != ASSERTION_NONE)
        abort();
    return a->count++;
}

/* Returns true if the current query has passed this stamp. */
static bool has_passed(const struct assertions *a, uint64_t stamp)
{
    return a->query.oldest_first ? stamp < a->query.stamp : stamp > a->query.stamp;
}

static void request_page(struct assertions *a, size_t subject, struct bytes after);

static void queried(struct side_load *load, size_t subject, err_t rc, struct bytes response)
{
    struct assertions *a = assertions_of(load);
    struct pb_field f;
    if (rc != ERR_OK || pb_last(response, PB_QUERY_ASSERTIONS_RESPONSE_MISSING).bytes.len > 0)
        return;
    bool more = pb_last(response, PB_QUERY_ASSERTIONS_RESPONSE_MORE).value != 0;
    for (struct bytes in = response; pb_next(&in, &f);)
        if (f.number == PB_QUERY_ASSERTIONS_RESPONSE_ASSERTIONS) {
            uint64_t stamp = pb_last(f.bytes, PB_STORED_ASSERTION_HLC).value;
            if (has_passed(a, stamp))
                side_fail(load, "a query shows the stamp %" PRIu64 " out of order", stamp);
            a->query.stamp = stamp;
            note_listed(a, QUERY, pb_last(f.bytes, PB_STORED_ASSERTION_RECORD).bytes, stamp);
        }
    for (size_t i = 0; i < a->count; i++) {
        const struct statement *s = &a->all[i];
        bool is_due = (subject == ANY_SUBJECT || subject == i % SUBJECTS) && s->stamp != 0 &&
                      (a->is_restored || s->known_at < a->query.asked_at) &&
                      (!more || has_passed(a, s->stamp));
        if (is_due && s->seen_in[QUERY] != a->listings[QUERY])
            side_fail(load, "a query lacks assertion %zu, which was stored before", i);
    }
    if (more)
        request_page(a, subject, pb_last(response, PB_QUERY_ASSERTIONS_RESPONSE_NEXT).bytes);
    else
        load->checked++;
}

static void request_page(struct assertions *a, size_t subject, struct bytes after)
{
    struct buf body = { 0 };
    char text[8];
    pb_append_u64(&body, PB_QUERY_ASSERTIONS_REQUEST_NAMESPACE_ID, SIDE_NS_ASSERTIONS);
    if (subject == ANY_SUBJECT)
        pb_append_bytes(&body, PB_QUERY_ASSERTIONS_REQUEST_PREDICATE, BYTES("is"));
    else
        pb_append_bytes(&body, PB_QUERY_ASSERTIONS_REQUEST_SUBJECT, subject_of(subject, text));
    pb_append_u64(&body, PB_QUERY_ASSERTIONS_REQUEST_OLDEST_FIRST, a->query.oldest_first);
    pb_append_u64(&body, PB_QUERY_ASSERTIONS_REQUEST_LIMIT, limits_random(&a->load.prng, 1, 1000));
    pb_append_bytes(&body, PB_QUERY_ASSERTIONS_REQUEST_AFTER, after);
    side_send(&a->load, side_random_server(&a->load), NET_QUERY_ASSERTIONS, &body, subject,
              queried);
}

static void query(struct side_load *load, size_t subject)
{
    struct assertions *a = assertions_of(load);
    a->listings[QUERY]++;
    a->query.asked_at = sim_cluster_now(load->cluster);
    a->query.oldest_first = prng_chance(&load->prng, 1, 2);
    a->query.stamp = a->query.oldest_first ? 0 : UINT64_MAX;
    request_page(a, subject, /* after */ (struct bytes){ 0 });
}

static void act(struct side_load *load)
{
    struct assertions *a = assertions_of(load);
    uint64_t choice = prng_below(&load->prng, 4);
    if (choice == 0) {
        bool any = prng_chance(&load->prng, 1, 2);
        query(load, any ? ANY_SUBJECT : (size_t)prng_below(&load->prng, SUBJECTS));
        return;
    }
    size_t index =
        choice == 1 && a->count > 0 ? (size_t)prng_below(&load->prng, a->count) : sign_next(a);
    append(a, index);
    if (choice == 2)
        append(a, index);
}

static void finish(struct side_load *load)
{
    for (size_t subject = 0; subject <= ANY_SUBJECT; subject++)
        if (!side_insist(load, query, subject))
            side_fail(load, "after all faults ended, query %zu fails", subject);
}

/* An assertion that is submitted again must be found, with its stamp. */
static void check_restored(struct side_load *load)
{
    struct assertions *a = assertions_of(load);
    a->is_restored = true;
    for (size_t i = 0; i < a->count; i++)
        if (a->all[i].stamp != 0) {
            append(a, i);
            side_wait(load);
        }
    finish(load);
    a->is_restored = false;
}

static void check_backup(struct side_load *load, const struct side_backup *backup)
{
    struct assertions *a = assertions_of(load);
    struct backup_row row;
    struct bytes record;
    uint64_t stamp;
    a->listings[BACKUP]++;
    for (struct bytes in = buf_bytes(&backup->rows); backup_row_take(&in, &row);)
        if (row.ns == SIDE_NS_ASSERTIONS && row.kind == BACKUP_VERSIONED &&
            assertion_row_take_value(row.value, &stamp, &record)) {
            note_listed(a, BACKUP, record, stamp);
            if (stamp > backup->stamp)
                side_fail(load, "a backup has an assertion from after its stamp");
        }
    for (size_t i = 0; i < a->count; i++)
        if (a->all[i].stamp != 0 && a->all[i].known_at < backup->began &&
            a->all[i].seen_in[BACKUP] != a->listings[BACKUP])
            side_fail(load, "a backup lacks assertion %zu, which was stored before", i);
}

static void free_assertions(struct side_load *load)
{
    struct assertions *a = assertions_of(load);
    for (size_t i = 0; i < a->count; i++)
        buf_free(&a->all[i].record);
    free(a->all);
}

const struct side_ops side_assertions = { .size = sizeof(struct assertions),
                                          .pause_ns = 6 * SECOND,
                                          .subject_pause_ns = 200 * MS,
                                          .act = act,
                                          .finish = finish,
                                          .check_restored = check_restored,
                                          .check_backup = check_backup,
                                          .free = free_assertions };
