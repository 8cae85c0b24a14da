#include "agenda.h"

#include "base/hlc.h"
#include "base/test.h"

#define NOW                   hlc_pack(1000, 0)
#define FAR                   hlc_pack(1000000, 0)
#define KEY(name, ...)        (&(struct txn_change){ .key = BYTES(name), __VA_ARGS__ })
#define LEASED(name, version) KEY(name, .due = UINT64_MAX, .lease = { BYTES("lease"), version })

struct fixture {
    struct agenda agenda;
    struct agenda_part part;
    struct spans_budget budget;
    struct spans spans;
    char text[64];
};

static void begin_scan(struct fixture *f)
{
    struct buf runs = { 0 };
    spans_begin_scan(&f->spans, UINT64_MAX, BYTES(""), &runs);
    buf_free(&runs);
}

static void begin(struct fixture *f, size_t bytes_max)
{
    agenda_init(&f->agenda, /* seed */ 1, bytes_max, /* soon_ms */ 30000);
    agenda_part_init(&f->part, &f->agenda, &f->spans);
    f->budget = (struct spans_budget){ .bytes_max = SIZE_MAX, .rows = 1 };
    spans_init(&f->spans, &f->budget, BYTES(""));
    begin_scan(f);
}

static void end(struct fixture *f)
{
    CHECK_EQ(pool_held(&f->agenda.lease_counts, 0), f->agenda.leases.count);
    agenda_part_free(&f->part);
    CHECK(agenda_lease_to_read(&f->agenda, UINT64_MAX) == NULL);
    CHECK(f->agenda.timed_bytes == 0 && f->agenda.leased_bytes == 0);
    CHECK_EQ(f->agenda.lease_counts.used, 0);
    spans_free(&f->spans);
    agenda_free(&f->agenda);
}

/* Takes the due entries. Returns their keys, each with a letter for its action. */
static const char *take_due(struct fixture *f, uint64_t now)
{
    char *at = f->text;
    for (struct agenda_entry *entry; (entry = agenda_due(&f->part, now)) != NULL;) {
        *at++ = (char)entry->key.data[0];
        *at++ = "-SLR"[entry->action];
        free(agenda_take(entry));
    }
    *at = '\0';
    return f->text;
}

TEST(keys_that_are_far_off_or_do_not_fit_are_left_to_a_scan_but_locks_are_not)
{
    struct fixture f;
    begin(&f, /* bytes_max */ 1);
    agenda_changed(&f.part, KEY("a", .due = FAR), NOW);
    CHECK_EQ(f.spans.due, FAR);
    agenda_changed(&f.part, KEY("b", .due = NOW + 1), NOW);
    agenda_changed(&f.part, KEY("c", .due = NOW + 2), NOW);
    agenda_changed(&f.part, KEY("d", .due = NOW + 3, .lock.attempt = 1), NOW);
    agenda_found(&f.part, KEY("e", .due = NOW), NOW);
    CHECK_EQ(f.spans.due, NOW + 2);
    CHECK_STR(take_due(&f, NOW), "eS");
    CHECK_STR(take_due(&f, FAR), "bSdR");
    end(&f);
}

TEST(an_old_page_does_not_undo_changes)
{
    struct fixture f;
    begin(&f, SIZE_MAX);
    f.part.reading = true;
    agenda_changed(&f.part, KEY("a", .due = UINT64_MAX), NOW);
    agenda_changed(&f.part, KEY("b", .due = NOW), NOW);
    agenda_found(&f.part, KEY("a", .due = NOW, .lock.attempt = 1), NOW);
    agenda_found(&f.part, KEY("b", .due = NOW + 1), NOW);
    CHECK_STR(take_due(&f, NOW), "a-bS");
    end(&f);
}

TEST(a_key_that_changed_during_one_scan_is_noted_again_by_the_next)
{
    struct fixture f;
    begin(&f, SIZE_MAX);
    f.part.reading = true;
    agenda_changed(&f.part, KEY("a", .due = FAR), NOW);
    begin_scan(&f);
    agenda_found(&f.part, KEY("a", .due = FAR), NOW);
    CHECK_EQ(f.spans.due, FAR);
    end(&f);
}

TEST(the_end_of_a_lease_makes_only_its_present_keys_due)
{
    struct fixture f;
    begin(&f, SIZE_MAX);
    agenda_changed(&f.part, LEASED("a", 1), NOW);
    agenda_changed(&f.part, LEASED("b", 1), NOW);
    agenda_lease_read(agenda_lease_to_read(&f.agenda, 0), /* has_ended */ false, 10);
    CHECK(agenda_lease_to_read(&f.agenda, 9) == NULL);
    struct agenda_lease *lease = agenda_lease_to_read(&f.agenda, 10);
    agenda_changed(&f.part, LEASED("b", 2), NOW);
    CHECK_STR(take_due(&f, FAR), "");
    agenda_lease_read(lease, /* has_ended */ true, 20);
    CHECK_STR(take_due(&f, NOW), "aL");
    end(&f);
}

TEST(leased_keys_that_do_not_fit_take_turns)
{
    struct fixture f;
    begin(&f, /* bytes_max */ 2);
    agenda_found(&f.part, LEASED("a", 1), NOW);
    CHECK(!agenda_has_room_for_page(&f.agenda));
    agenda_changed(&f.part, LEASED("b", 2), NOW);
    CHECK_EQ(f.spans.due, 0);
    begin_scan(&f);
    agenda_lease_read(agenda_lease_to_read(&f.agenda, 0), /* has_ended */ false, 10);
    CHECK(agenda_has_room_for_page(&f.agenda) && f.spans.due == 0);
    CHECK_STR(take_due(&f, NOW), "a-");
    end(&f);
}

TEST_MAIN()
