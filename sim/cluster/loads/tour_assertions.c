/* A tour that appends new, repeated and forged assertions, and queries them with each kind of filter. */
#include "tour.h"

#include <stdlib.h>

#include "assert/assertion.h"

/* An assertion is three writes, and a batch must fit into region.uncommitted_max, which may be 10. */
enum { STATEMENTS = 24, AT_ONCE = 3, NAMES = 3 };
static const char *const names[NAMES] = { "a", "ab", "b" }; /* of subjects and of predicates */

struct statement {
    struct buf record;
    unsigned subject, predicate;
    struct assertion_id id;
    bool is_forged;
    uint64_t stamp; /* 0: it is not stored */
};

static void sign(struct tour *t, const struct sign_key *key, uint8_t number, struct statement *s)
{
    s->subject = tour_draw(t, NAMES);
    s->predicate = tour_draw(t, NAMES);
    struct assertion a = { .valid_from_ms = ASSERTION_ANYTIME,
                           .subject = BYTES(names[s->subject]),
                           .predicate = BYTES(names[s->predicate]),
                           .payload = bytes_from(&number, 1) };
    if (assertion_sign(&a, key, &s->record) != ASSERTION_NONE ||
        assertion_decode(buf_bytes(&s->record), &a) != ASSERTION_NONE)
        abort();
    s->id = assertion_id_of(a.content);
    s->is_forged = tour_draw(t, 8) == 0;
    s->record.data[a.signature.data - s->record.data] ^= s->is_forged;
}

static void append(struct tour *t, struct statement *first, size_t count)
{
    struct flotilla_bytes records[AT_ONCE];
    struct flotilla_appended results[AT_ONCE];
    for (size_t i = 0; i < count; i++)
        records[i] = flotilla_bytes(first[i].record.data, first[i].record.len);
    TOUR_OK(t, flotilla_assertion_append(t->db, t->ns, records, count, results, &t->error));
    for (size_t i = 0; i < count && !t->has_ended; i++) {
        struct statement *s = &first[i];
        const struct flotilla_appended *r = &results[i];
        if (s->is_forged) {
            TOUR_EXPECT(t, r->code != FLOTILLA_OK);
        } else if (TOUR_OK(t, r->code)) {
            TOUR_EXPECT(t, memcmp(r->id, s->id.bytes, sizeof r->id) == 0);
            TOUR_EXPECT(t, s->stamp == 0 || (r->duplicate && r->stamp == s->stamp));
            s->stamp = r->stamp;
        }
    }
}

/* `missing`: a bit for each statement that the pages must show. */
static void check_pages(struct tour *t, const struct statement *all,
                        struct flotilla_assertion_filter filter, uint32_t missing)
{
    struct flotilla_assertion_page page = { 0 };
    uint64_t last = filter.oldest_first ? 0 : UINT64_MAX;
    do {
        struct flotilla_assertion_page previous = page;
        filter.after = previous.next;
        int rc = flotilla_assertion_query(t->db, t->ns, &filter, &page, &t->error);
        TOUR_GETS(t, rc, page.missing_count > 0 ? FLOTILLA_UNAVAILABLE : FLOTILLA_OK);
        flotilla_assertion_page_free(&previous);
        t->has_ended |= page.missing_count > 0;
        TOUR_EXPECT(t, filter.limit == 0 || page.count <= filter.limit);
        for (size_t k = 0; k < page.count; k++) {
            uint64_t stamp = page.items[k].stamp;
            unsigned i = 0;
            while (i < STATEMENTS &&
                   !bytes_equal(buf_bytes(&all[i].record), client_bytes(page.items[k].record)))
                i++;
            TOUR_EXPECT(t, (missing >> i & 1) && stamp == all[i].stamp);
            TOUR_EXPECT(t, filter.ids != NULL ||
                               (filter.oldest_first ? stamp >= last : stamp <= last));
            missing &= ~(1u << i);
            last = stamp;
        }
    } while (page.more && filter.ids == NULL && !t->has_ended);
    TOUR_EXPECT(t, missing == 0 || page.more);
    flotilla_assertion_page_free(&page);
}

static void query_ids(struct tour *t, const struct statement *all, size_t first, size_t count)
{
    uint8_t ids[AT_ONCE][FLOTILLA_ASSERTION_ID];
    uint32_t stored = 0;
    for (size_t i = first; i < first + count; i++) {
        memcpy(ids[i - first], all[i].id.bytes, sizeof *ids);
        stored |= (uint32_t)(all[i].stamp != 0) << i;
    }
    check_pages(t, all,
                (struct flotilla_assertion_filter){ .ids = (const void *)ids, .id_count = count },
                stored);
}

static void query_names(struct tour *t, const struct statement *all, const struct statement *like)
{
    struct flotilla_assertion_filter f = { .limit = tour_draw(t, 4) };
    uint32_t choice = tour_draw(t, 3), matches = 0;
    f.subject = choice != 0 ? FLOTILLA_TEXT(names[like->subject]) : FLOTILLA_NONE;
    f.predicate = choice != 1 ? FLOTILLA_TEXT(names[like->predicate]) : FLOTILLA_NONE;
    f.oldest_first = tour_draw(t, 2);
    f.from = tour_draw(t, 2) ? like->stamp : 0;
    for (const struct statement *s = all; s < all + STATEMENTS; s++)
        if (s->stamp != 0 && (choice == 0 || s->subject == like->subject) &&
            (choice == 1 || s->predicate == like->predicate) &&
            (f.from == 0 || (f.oldest_first ? s->stamp >= f.from : s->stamp <= f.from)))
            matches |= 1u << (s - all);
    check_pages(t, all, f, matches);
}

void tour_of_assertions(struct tour *t)
{
    struct statement all[STATEMENTS] = { 0 };
    struct sign_key key;
    sign_key_make(&key, (const uint8_t[SIGN_SEED_SIZE]){ 2 });
    for (unsigned i = 0; i < STATEMENTS; i++)
        sign(t, &key, (uint8_t)i, &all[i]);
    while (tour_goes_on(t)) {
        uint32_t count = 1 + tour_draw(t, AT_ONCE), first = tour_draw(t, STATEMENTS - count + 1),
                 choice = tour_draw(t, 6);
        if (choice < 2)
            append(t, &all[first], count);
        else if (choice == 2)
            query_ids(t, all, first, count);
        else
            query_names(t, all, &all[first]);
    }
    for (unsigned i = 0; i < STATEMENTS; i++)
        buf_free(&all[i].record);
}
