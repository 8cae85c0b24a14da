/* The table of hard rules (pd/rules.h). A row is refused, or it can be asked about any region and store. */
#include "fuzz.h"

#include "pd/rules.h"

static void ask(const struct pd_rules *rules, struct bytes start, struct bytes end)
{
    const struct pd_peer_view peers[] = { { .store = 1 },
                                          { .store = 2, .alive = true },
                                          { .store = 3 },
                                          { .store = 4, .learner = true } };
    struct pd_region_view r = { .start_key = start,
                                .end_key = end,
                                .end_unbounded = end.len == 0,
                                .leader_store = 1,
                                .peers = peers,
                                .peer_count = sizeof peers / sizeof *peers,
                                .replicas = 3 };
    struct err e = { 0 };
    pd_rules_of_region(rules, &r);
    FUZZ_CHECK(r.replicas >= 1);
    FUZZ_CHECK(!r.misled || pd_rules_allow(rules, &r, PD_AS_LEADER, 1, 0, &e) != ERR_OK);
    FUZZ_CHECK(r.learners <= PD_REPLICAS_MAX);
    for (uint64_t store = 0; store <= 5; store++) {
        const struct pd_store_view from = { .id = 2, .state = "up" };
        for (int duty = 0; duty < PD_DUTIES; duty++)
            (void)!pd_rules_allow(rules, &r, (enum pd_duty)duty, store, from.id, &e);
        FUZZ_CHECK(pd_rules_let_leave(rules, &r, &from, store, &e) == ERR_OK ||
                   pd_rules_need(rules, &r, from.id, 0));
    }
    for (size_t i = 0; i < rules->count; i++)
        (void)pd_rules_are_kept(rules, &rules->items[i], &r);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    struct pd_rules *rules = NULL;
    struct err e = { 0 };
    if (pd_rules_read(bytes_from(data, len), &rules, &e) != ERR_OK || rules == NULL)
        return 0;
    for (size_t i = 0; i < rules->segment_count; i++) {
        ask(rules, rules->segments[i].from, (struct bytes){ 0 });
        ask(rules, rules->segments[i / 2].from, rules->segments[i].from);
    }
    pd_rules_free(rules);
    return 0;
}
