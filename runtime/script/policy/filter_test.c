/* Compares the filter of regions, and the field `expected` of stores, with the reference: spec/view.lua, which does the
 * same in simple Lua. The results must be equal for random clusters and filters. */
#include "filter.h"

#include "base/prng.h"
#include "base/test.h"
#include "bundle.h"
#include "policy.h"
#include "sources.h"

enum { STORES = 7, REGIONS = 60, PEERS = 5 };

struct cluster {
    struct pd_store_view stores[STORES];
    struct pd_label labels[STORES];
    struct pd_region_view regions[REGIONS];
    struct pd_peer_view peers[REGIONS][PEERS];
};

static void make_store(struct cluster *c, struct prng *prng, size_t i)
{
    static const char *const zones[] = { "a", "b", "c" }, *const states[] = { "up", "up", "down",
                                                                              "draining" };
    c->labels[i] = (struct pd_label){ "zone", zones[prng_below(prng, 3)] };
    c->stores[i] = (struct pd_store_view){ .id = i + 1,
                                           .state = states[prng_below(prng, 4)],
                                           .labels = &c->labels[i],
                                           .label_count = prng_below(prng, 4) > 0,
                                           .heartbeat_age_ms = prng_below(prng, 3) * 9000 };
}

/* Makes a region with random peers on different stores. One peer may be on store 8, which the view does not have. */
static void make_region(struct cluster *c, struct prng *prng, size_t i)
{
    size_t count = prng_below(prng, PEERS + 1), first = prng_below(prng, STORES + 1);
    for (size_t k = 0; k < count; k++)
        c->peers[i][k] = (struct pd_peer_view){ .id = i * 10 + k + 1,
                                                .store = (first + k * 3) % (STORES + 1) + 1,
                                                .learner = prng_below(prng, 5) == 0,
                                                .alive = prng_below(prng, 5) > 0 };
    c->regions[i] = (struct pd_region_view){ .id = 1000 - i,
                                             .approx_bytes = prng_below(prng, 100),
                                             .reads_per_s = (double)prng_below(prng, 50),
                                             .writes_per_s = (double)prng_below(prng, 50),
                                             .peers = c->peers[i],
                                             .peer_count = count,
                                             .leader_store = count > 0 ? c->peers[i][0].store : 0 };
    if (prng_below(prng, 3) == 0) { /* the region has a directive */
        /* It moves a replica; with `from` 0 it only adds one, and with `to` 0 (set below) it only removes one. */
        c->regions[i].from = prng_below(prng, STORES + 1);
        c->regions[i].to = (c->regions[i].from + prng_below(prng, STORES)) % STORES + 1;
    }
    if (c->regions[i].to == c->regions[i].from)
        c->regions[i].to = 0;
    c->regions[i].measured = prng_below(prng, 4) > 0;
    c->regions[i].replicas = (uint32_t)prng_below(prng, 5) + 1;
    c->regions[i].learners = prng_below(prng, 4) == 0;
    c->regions[i].split_namespace = (uint32_t)prng_below(prng, 2);
}

/* The body of plan(). It makes random filters, and raises an error if the view finds other regions than the reference,
 * or if `expected` of a store differs. The note that it returns is the number of filters that have found a region. */
static const char body[] =
    "local stores, regions = {}, {}\n"
    "for store in view:stores() do stores[#stores + 1] = store end\n"
    "for region in view:regions() do regions[#regions + 1] = region end\n"
    "local function maybe(value) if math.random(3) == 1 then return value end end\n"
    "local function ids(list) for i, r in ipairs(list) do list[i] = tostring(r.id) end return table.concat(list, ' ') end\n"
    "for i = 1, 100 do\n"
    "  local filter = { store = maybe(math.random(8)), on = maybe(math.random(8)), hot = maybe(math.random(90)),\n"
    "    larger = maybe(math.random(90)), smaller = maybe(math.random(90)), moving = maybe(math.random(2) == 1), silent = maybe(true),\n"
    "    quorum = maybe(math.random(2) == 1),\n"
    "    crowded = maybe('zone'), unhealthy = maybe(math.random(5) < 5 and math.random(4) or true), lost = maybe({ math.random(8), u64(math.random(8)) }),\n"
    "    mixed = maybe(true), per_urgency = maybe(math.random(5)), limit = maybe(math.random(20)) }\n"
    "  local found = {}\n"
    "  for region in view:regions(filter) do found[#found + 1] = region end\n"
    "  found = ids(found)\n"
    "  local wanted = ids(reference.regions(regions, stores, filter))\n"
    "  if found ~= wanted then error(('filter %d: %s, not %s'):format(i, found, wanted)) end\n"
    "  matched = matched + (found ~= '' and 1 or 0)\n"
    "end\n"
    "for _, store in ipairs(stores) do\n"
    "  local expected = reference.expected(regions, store.id)\n"
    "  for name, value in pairs(store.expected) do\n"
    "    if value ~= expected[name] then error(('store %s: %s is %s, not %s'):format(store.id, name, value, expected[name])) end\n"
    "  end\n"
    "end\n"
    "return {}, tostring(matched)\n";

static struct buf read_reference(void)
{
    struct buf text = { 0 };
    char path[512], part[4096];
    const char *source = getenv("FLOTILLA_SOURCE");
    snprintf(path, sizeof path, "%s/spec/view.lua", source != NULL ? source : ".");
    FILE *file = fopen(path, "rb");
    if (file == NULL)
        fail_msg("cannot read %s (set FLOTILLA_SOURCE)", path);
    for (size_t n; (n = fread(part, 1, sizeof part, file)) > 0;)
        CHECK_EQ(buf_append(&text, bytes_from(part, n)), ERR_OK);
    fclose(file);
    return text;
}

/* Builds a bundle whose pd.lua has the reference and `body`. plan() runs `body` only if the view has REGIONS regions,
 * so it does nothing in the dry run of script_bundle_build(). */
static struct script_bundle *build_bundle(void)
{
    static const struct script_limits limits = { /* memory_bytes */ 64 << 20,
                                                 /* instructions */ 500000000,
                                                 /* no deadline */ 0, NULL };
    struct err e = { 0 };
    struct buf reference = read_reference(), text = { 0 };
    struct script_bundle *bundle = NULL;
    CHECK_EQ(
        buf_printf(
            &text,
            "local reference = (function()\n%.*s\nend)()\n"
            "return { api = 1, name = 'pd', version = '1', kind = 'placement', plan = function(view)\n"
            "if view.region_count ~= %d then return {} end\nlocal matched = 0\n%s end }",
            (int)reference.len, (const char *)reference.data, REGIONS, body),
        ERR_OK);
    const struct script_bundle given = { .sources =
                                             script_sources_embedded("pd.lua", buf_bytes(&text)),
                                         .generation = 1 };
    CHECK_OK(script_bundle_build(&given, &limits, /* stop */ NULL,
                                 /* params */ NULL, /* old */ NULL, &bundle, &e),
             e);
    buf_free(&reference);
    buf_free(&text);
    return bundle;
}

TEST(filter_matches_the_reference_in_lua)
{
    struct script_bundle *bundle = build_bundle();
    /* one view for all seeds, so that script_view_copy() also has to reuse the memory of an old view */
    struct view *view = NULL;
    for (uint64_t seed = 1; seed <= 4; seed++) {
        struct cluster c = { 0 };
        struct prng prng;
        struct script_plan plan;
        prng_seed(&prng, seed);
        for (size_t i = 0; i < STORES; i++)
            make_store(&c, &prng, i);
        for (size_t i = 0; i < REGIONS; i++)
            make_region(&c, &prng, i);
        const struct pd_view plain = { .now_ms = 1,
                                       .decision_id = seed,
                                       .stores = c.stores,
                                       .store_count = STORES,
                                       .regions = c.regions,
                                       .region_count = REGIONS };
        CHECK_EQ(script_view_copy(&plain, &view), ERR_OK);
        script_policy_plan(bundle, NULL, view, &plan);
        if (plan.pd.rc != ERR_OK)
            fail_msg("seed %d: %s", (int)seed, plan.pd.error);
        CHECK(atoi(plan.pd.notes) > 20); /* how many of the 100 filters have found a region */
        script_policy_free(&plan);
    }
    script_view_free(view);
    script_bundle_free(bundle);
}

TEST(view_uses_lent_regions_but_copies_what_they_point_to)
{
    char key[] = "key";
    struct bytes sample = BYTES(key);
    struct pd_zone_share zone = { BYTES(key), 1 };
    struct pd_peer_view peer = { .store = 7 };
    struct pd_region_view region = { .start_key = BYTES(key),
                                     .peers = &peer,
                                     .peer_count = 1,
                                     .samples = &sample,
                                     .sample_count = 1,
                                     .zones = &zone,
                                     .zone_count = 1 };
    const struct pd_view lent = { .regions = &region, .lent_regions = &region, .region_count = 1 };
    struct view *view = NULL;
    CHECK_EQ(script_view_copy(&lent, &view), ERR_OK);
    key[0] = 'x';
    peer.store = sample.len = zone.name.len = 0;
    const struct pd_region_view *r = script_view_pd(view)->regions;
    CHECK(r == &region);
    CHECK_EQ(r->peers[0].store, 7);
    CHECK(bytes_equal(r->start_key, BYTES("key")) && bytes_equal(r->samples[0], BYTES("key")) &&
          bytes_equal(r->zones[0].name, BYTES("key")));
    script_view_free(view);
}

TEST_MAIN()
