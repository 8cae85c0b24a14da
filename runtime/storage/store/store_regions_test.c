/* Writes many regions to one log, and compares the log with a model after every crash.
 *
 * The steps are random: writing hard states and entries (some replace the end of a region's log), snapshots and removed
 * peers; applying and releasing entries; freeing segments; crashing. After a crash, the log must have every synced
 * batch. Of the batch that was being written it must have all records or none. Replaced entries must not come back. */
#include "testing/fixture.h"

#include "base/prng.h"
#include "store_int.h"

/* LOG_MAX: limit of a region's indexes. META: bytes of its metadata. */
enum { REGIONS = 5, APPLIED_REGIONS = 4, UNAPPLIED_REGION = 4, LOG_MAX = 1500, META = 24 };
/* As little-endian bytes, these ids sort differently than as numbers. The last region (UNAPPLIED_REGION) is special:
 * its entries are never applied, and only this region gets snapshots and has its peers removed. */
static const uint64_t ids[REGIONS] = { 1, 256, 257, (uint64_t)1 << 63, UINT64_MAX };

struct entry {
    raft_term term;
    uint32_t seed;
};

/* The model of one region (a Raft group). */
struct group {
    struct raft_hs hs;
    /* Here `base` changes only with a SNAPSHOT or PEER_REMOVED record. In the store it also rises when released entries
     * are freed. */
    raft_index base, last, applied, released;
    raft_index durable; /* the newest result of storage_durable_index() */
    raft_term base_term;
    struct entry log[LOG_MAX];   /* entries by index */
    raft_index snap;             /* index of the snapshot that is being installed; 0: none */
    uint64_t removed_peer, peer; /* ids of peers: the last removed one, and the newest one */
    uint32_t meta;               /* seed of the metadata in the engine; 0: none */
};

struct model {
    struct group groups[REGIONS];
    uint64_t hlc; /* value of the newest LOCAL record of kind HLC; 0: none */
    /* Value of the newest LOCAL record of kind TSO. Each batch has such a record with a new value, so that no two
     * models look the same after a crash. */
    uint64_t marker;
};

struct run {
    struct fixture fixture;
    struct prng prng;
    /* `synced` has everything that was synced; `with_pending` also has the batch that is being written. The applied
     * indexes are the same in both. */
    struct model synced, with_pending;
    struct storage_records *records;
    struct storage_apply *apply;
    struct buf data[16]; /* data of the entries in `records` */
    unsigned used;       /* how many elements of `data` are in use */
    uint32_t last_seed;  /* the last seed of an entry or of metadata */
    unsigned quiet;      /* mask of regions that get no writes for a while */
    /* counts: entries read back, segments freed, appends that replaced entries, snapshots that kept the log */
    uint64_t reads, freed, replaced, kept_logs;
};

/* Builds an entry of region `id` from its seed: an empty entry, a change of configuration with random bytes, or a put
 * whose key is the id in hex. The payload is kept in `data`. */
static void make_entry(uint64_t id, uint32_t seed, struct raft_ent *ent, struct buf *data)
{
    struct prng prng;
    char key[32];
    static uint8_t value[9000];
    prng_seed(&prng, seed);
    buf_clear(data);
    ent->type = RAFT_ENT_NORMAL;
    if (seed % 7 == 0) { /* an empty entry, as a new leader writes it */
        ent->len = 0;
        ent->data = NULL;
        return;
    }
    prng_fill(&prng, value, 40);
    size_t len =
        prng_chance(&prng, 1, 12) ? prng_below(&prng, sizeof value) : prng_below(&prng, 60);
    if (seed % 5 == 0) {
        ent->type = RAFT_ENT_CONF;
        CHECK_EQ(buf_append(data, bytes_from(value, len)), ERR_OK);
    } else {
        snprintf(key, sizeof key, "%llx", (unsigned long long)id);
        struct command put = { .kind = COMMAND_RAW_PUT,
                               .namespace_id = 1,
                               .key = BYTES(key),
                               .value = bytes_from(value, len) };
        CHECK_EQ(storage_entry_begin(data, /* hlc */ seed, /* version */ 1), ERR_OK);
        fixture_add(data, &put);
        storage_entry_end(data, 1);
    }
    ent->len = (uint32_t)data->len;
    ent->data = data->data;
}

static struct bytes make_meta(uint32_t seed, uint8_t out[META])
{
    struct prng prng;
    prng_seed(&prng, seed);
    prng_fill(&prng, out, META);
    return bytes_from(out, META);
}

static bool chance(struct run *run, uint32_t num, uint32_t den)
{
    return prng_chance(&run->prng, num, den);
}

static uint64_t below(struct run *run, uint64_t n)
{
    return prng_below(&run->prng, n);
}

/* ---- What the store has ---- */

/* A comparison of all regions in the store with a model. */
struct comparison {
    const struct model *want;
    unsigned at; /* index in `ids` of the next region */
    bool equal;  /* no difference so far */
};

/* Returns the term of the entry at `index`. `*conf`: whether it is a change of configuration. The store describes its
 * log as runs: successive entries with the same term and kind. */
static raft_term logged_term(const struct storage_region_state *group, raft_index index, bool *conf)
{
    for (uint32_t i = 0; i < group->nruns; i++)
        if (group->runs[i].last >= index) {
            *conf = group->runs[i].conf;
            return group->runs[i].term;
        }
    return 0;
}

/* Returns true if the runs of the store's log are in order, and have the terms and kinds of the model's entries. */
static bool same_runs(const struct storage_region_state *have, const struct group *want)
{
    struct buf data = { 0 };
    bool same = have->nruns == 0 ? have->base == have->last
                                 : have->runs[have->nruns - 1].last == have->last;
    raft_index before = have->base;
    for (uint32_t i = 0; i < have->nruns; before = have->runs[i++].last)
        same = same && have->runs[i].last > before;
    for (raft_index i = have->base + 1; i <= have->last && same; i++) {
        struct raft_ent ent;
        bool conf = false;
        make_entry(have->region, want->log[i].seed, &ent, &data);
        same =
            logged_term(have, i, &conf) == want->log[i].term && conf == (ent.type == RAFT_ENT_CONF);
    }
    buf_free(&data);
    return same;
}

/* Compares a region in the store with the model. The log in the store may begin later than in the model, because the
 * store deletes released entries. */
static bool same_group(const struct storage_region_state *have, const struct group *want)
{
    raft_term base_term = have->base == want->base ? want->base_term : want->log[have->base].term;
    return memcmp(&have->hs, &want->hs, sizeof have->hs) == 0 && have->last == want->last &&
           have->base >= want->base && (have->base == want->base || have->base <= want->released) &&
           have->base_term == base_term && (have->snap != NULL) == (want->snap > 0) &&
           (have->snap == NULL || (have->snap->index == want->snap && have->base == want->snap)) &&
           (have->removed_peer != NULL ? have->removed_peer->peer : 0) == want->removed_peer &&
           same_runs(have, want);
}

/* True if the log has no record of the region. */
static bool is_absent(const struct group *want)
{
    return want->hs.term == 0 && want->last == 0 && want->removed_peer == 0;
}

/* Compares one region in the store with the model. The regions come by ascending id. A region that the store leaves out
 * must be absent in the model too. */
static err_t compare_region(void *user, const struct storage_region_state *have, struct err *e)
{
    (void)e;
    struct comparison *comparison = user;
    for (; comparison->at < REGIONS && ids[comparison->at] < have->region; comparison->at++)
        comparison->equal =
            comparison->equal && is_absent(&comparison->want->groups[comparison->at]);
    CHECK(comparison->at < REGIONS && ids[comparison->at] == have->region);
    comparison->equal =
        comparison->equal && same_group(have, &comparison->want->groups[comparison->at]);
    comparison->at++;
    return ERR_OK;
}

/* Returns the value of the newest LOCAL record of this kind; 0: none. */
static uint64_t local_value(struct run *run, enum storage_local kind)
{
    struct bytes value = storage_local(run->fixture.store, kind);
    return value.len == 8 ? load_u64(value.data) : 0;
}

static bool log_equals(struct run *run, const struct model *want)
{
    struct err e = { 0 };
    struct comparison comparison = { .want = want, .equal = true };
    CHECK_OK(storage_each_region(run->fixture.store, compare_region, &comparison, &e), e);
    for (; comparison.at < REGIONS; comparison.at++)
        comparison.equal = comparison.equal && is_absent(&want->groups[comparison.at]);
    return comparison.equal && local_value(run, STORAGE_LOCAL_HLC) == want->hlc &&
           local_value(run, STORAGE_LOCAL_TSO) == want->marker;
}

/* Checks a region's applied index and metadata after a start, and copies the index to the model. */
static err_t adopt_applied_index(void *user, const struct storage_region_state *have, struct err *e)
{
    (void)e;
    struct run *run = user;
    uint8_t meta[META];
    for (unsigned g = 0; g < REGIONS; g++) {
        struct group *want = &run->synced.groups[g];
        if (ids[g] != have->region)
            continue;
        CHECK(have->applied >= want->durable && have->applied <= want->applied);
        if (have->applied == want->applied && want->meta != 0)
            /* metadata and applied index are written in one batch */
            CHECK_BYTES(have->meta, make_meta(want->meta, meta));
        if (have->applied != want->applied)
            want->meta = 0; /* the engine may have older metadata */
        want->applied = have->applied;
        CHECK_EQ(storage_durable_index(run->fixture.store, ids[g]), have->applied);
        want->durable = have->applied;
    }
    return ERR_OK;
}

/* Reads the entries [lo, hi), in one call or several, and compares them with the model. */
static void read_range(struct run *run, unsigned g, raft_index lo, raft_index hi)
{
    struct err e = { 0 };
    struct buf bytes = { 0 }, data = { 0 };
    struct raft_ent ents[40];
    size_t max_bytes = below(run, 20000);
    uint32_t cap = 1 + (uint32_t)below(run, 40);
    while (lo < hi) {
        uint32_t n = 0;
        buf_clear(&bytes);
        CHECK_OK(storage_entries(run->fixture.store, ids[g], lo, hi, max_bytes, cap, &bytes, ents,
                                 &n, &e),
                 e);
        CHECK(n > 0 && n <= cap && lo + n <= hi);
        CHECK(n == 1 || bytes.len <= max_bytes);
        for (uint32_t i = 0; i < n; i++, lo++) {
            struct raft_ent want;
            make_entry(ids[g], run->synced.groups[g].log[lo].seed, &want, &data);
            CHECK_EQ(ents[i].index, lo);
            CHECK_EQ(ents[i].term, run->synced.groups[g].log[lo].term);
            CHECK_EQ(ents[i].type, want.type);
            CHECK_BYTES(bytes_from(ents[i].data, ents[i].len), bytes_from(want.data, want.len));
            run->reads++;
        }
    }
    buf_free(&bytes);
    buf_free(&data);
}

static raft_index base_of(struct run *run, unsigned g)
{
    const struct wal_index_region *region =
        wal_index_region(&run->fixture.store->wal_index, ids[g]);
    return region != NULL ? region->base : 0;
}

/* Reads all entries of all regions. No entry may be found before the first or after the last one of a region. */
static void read_all(struct run *run)
{
    struct err e = { 0 };
    struct buf bytes = { 0 };
    struct raft_ent ent;
    uint32_t n;
    for (unsigned g = 0; g < REGIONS; g++) {
        raft_index base = base_of(run, g), last = run->synced.groups[g].last;
        read_range(run, g, base + 1, last + 1);
        CHECK_EQ(storage_entries(run->fixture.store, ids[g], last + 1, last + 2, 1, 1, &bytes, &ent,
                                 &n, &e),
                 ERR_NOT_FOUND);
        if (base > 0)
            CHECK_EQ(storage_entries(run->fixture.store, ids[g], base, base + 1, 1, 1, &bytes, &ent,
                                     &n, &e),
                     ERR_NOT_FOUND);
    }
    buf_free(&bytes);
}

/* Checks that the row of each region has the value of the newest put that was applied. */
static void check_rows(struct run *run)
{
    struct err e = { 0 };
    struct buf have = { 0 }, data = { 0 };
    for (unsigned g = 0; g < APPLIED_REGIONS; g++) {
        char key[32];
        struct group *group = &run->synced.groups[g];
        raft_index i = group->applied;
        struct raft_ent ent = { 0 };
        for (; i > 0; i--) { /* search for the newest put */
            make_entry(ids[g], group->log[i].seed, &ent, &data);
            if (ent.type == RAFT_ENT_NORMAL && ent.len > 0)
                break;
        }
        snprintf(key, sizeof key, "%llx", (unsigned long long)ids[g]);
        buf_clear(&have);
        err_t rc = storage_get_raw(run->fixture.store, 1, BYTES(key), &have, &e);
        CHECK_EQ(rc, i > 0 ? ERR_OK : ERR_NOT_FOUND);
        if (i == 0)
            continue;
        struct bytes in = buf_bytes(&data);
        struct command put;
        uint16_t count;
        uint64_t hlc, version;
        CHECK_EQ(command_take_entry(&in, &count, &hlc, &version, NULL), ERR_OK);
        CHECK_EQ(command_take(&in, &put, NULL), ERR_OK);
        CHECK_BYTES(buf_bytes(&have), put.value);
    }
    buf_free(&have);
    buf_free(&data);
}

/* ---- Random steps ---- */

static void run_open(struct run *run)
{
    fixture_reopen(&run->fixture);
    run->records = storage_records_new(run->fixture.store);
    run->apply = storage_apply_new(run->fixture.store);
}

static struct run *run_new(uint64_t seed)
{
    struct run *run = calloc(1, sizeof *run);
    struct err e = { 0 };
    run->fixture = fixture_new(seed);
    run->fixture.replays = false;
    /* when the simulated machine stops, the store sees a failed disk and writes PANIC: the next start accepts that */
    run->fixture.config.accept_panic = true;
    CHECK_OK(fixture_init(&run->fixture, &e), e);
    prng_seed(&run->prng, seed);
    run_open(run);
    return run;
}

static void run_close(struct run *run)
{
    storage_records_free(run->records);
    storage_apply_free(run->apply);
    run->records = NULL;
    run->apply = NULL;
}

static void run_free(struct run *run)
{
    run_close(run);
    for (unsigned i = 0; i < 16; i++)
        buf_free(&run->data[i]);
    fixture_free(&run->fixture);
    free(run);
}

/* Crashes the machine and opens the store again. Its log must equal one of the models `with_pending` and `synced`, and
 * the run continues with that model. `when` and `at` are for error messages. */
static void run_crash(struct run *run, enum sim_crash how, const char *when, uint64_t at)
{
    run_close(run);
    fixture_crash(&run->fixture, how);
    run_open(run);
    if (log_equals(run, &run->with_pending))
        run->synced = run->with_pending;
    else if (!log_equals(run, &run->synced))
        fail_msg("%s, %d: the log holds neither what was promised nor one batch more", when,
                 (int)at);
    struct err e = { 0 };
    CHECK_OK(storage_each_region(run->fixture.store, adopt_applied_index, run, &e), e);
    /* only durable entries may have been released */
    for (unsigned g = 0; g < REGIONS; g++)
        if (run->synced.groups[g].released > run->synced.groups[g].durable)
            fail_msg("%s, %d: released what was not durable", when, (int)at);
    run->with_pending = run->synced;
    read_all(run);
    check_rows(run);
}

/* Adds a record of region `g` with `n` random entries to the batch and to `with_pending`. Sometimes they replace the
 * end of the region's log. If they would reach LOG_MAX, the record has only the hard state. */
static void add_random_entries(struct run *run, unsigned g, struct raft_ent *ents, uint32_t n)
{
    struct group *group = &run->with_pending.groups[g];
    raft_index first = group->last + 1;
    /* entries up to this index cannot be replaced */
    raft_index last_fixed = group->applied > group->base ? group->applied : group->base;
    if (chance(run, 1, 4) && group->last > last_fixed) {
        first = last_fixed + 1 + below(run, group->last - last_fixed);
        run->replaced++;
    }
    if (first + n >= LOG_MAX)
        n = 0;
    for (uint32_t i = 0; i < n; i++) {
        struct buf *data = &run->data[run->used++];
        uint32_t seed = ++run->last_seed;
        make_entry(ids[g], seed, &ents[i], data);
        ents[i].index = first + i;
        /* Sometimes the first entry gets the current term minus 1. The `if` undoes that when the entry before it has a
         * higher term, because terms never decrease within a log. */
        ents[i].term = group->hs.term - (i == 0 && chance(run, 1, 3) && group->hs.term > 1 &&
                                         group->log[first - 1].term < group->hs.term);
        if (i == 0 && ents[i].term <
                          (first - 1 > group->base ? group->log[first - 1].term : group->base_term))
            ents[i].term = group->hs.term;
        group->log[first + i] = (struct entry){ ents[i].term, seed };
        group->last = first + i;
    }
    CHECK_EQ(storage_records_append(run->records, ids[g], group->hs, ents, n), ERR_OK);
}

/* Adds a SNAPSHOT or a PEER_REMOVED record of region UNAPPLIED_REGION to the batch and to `with_pending`. */
static void add_snapshot_or_removal(struct run *run)
{
    struct group *group = &run->with_pending.groups[UNAPPLIED_REGION];
    if (chance(run, 1, 2) && group->last + 100 < LOG_MAX && group->peer > group->removed_peer) {
        raft_index index = group->last + 1 + below(run, 20);
        group->base = group->last = group->snap = index;
        group->base_term = group->hs.term;
        CHECK_EQ(storage_records_snapshot(run->records, ids[UNAPPLIED_REGION], index,
                                          group->hs.term,
                                          /* keeps_log */ false, BYTES("conf"), BYTES("files")),
                 ERR_OK);
    } else {
        uint64_t removed_peer = ++group->peer;
        *group = (struct group){ .removed_peer = removed_peer, .peer = removed_peer + 1 };
        CHECK_EQ(storage_records_peer_removed(run->records, ids[UNAPPLIED_REGION], removed_peer,
                                              /* conf_ver */ 1, /* version */ 1),
                 ERR_OK);
    }
}

/* Adds a snapshot of region UNAPPLIED_REGION at one of its entries. The entries after that one stay in the log. */
static void add_snapshot_that_keeps_log(struct run *run)
{
    struct group *group = &run->with_pending.groups[UNAPPLIED_REGION];
    raft_index index = group->base + 1 + below(run, group->last - group->base);
    group->base = group->snap = index;
    group->base_term = group->log[index].term;
    CHECK_EQ(storage_records_snapshot(run->records, ids[UNAPPLIED_REGION], index, group->base_term,
                                      /* keeps_log */ true, BYTES("conf"), BYTES("files")),
             ERR_OK);
    run->kept_logs += index < group->last;
}

static void add_local(struct run *run, enum storage_local kind, uint64_t number)
{
    uint8_t value[8];
    store_u64(value, number);
    CHECK_EQ(storage_records_local(run->records, kind, bytes_from(value, 8)), ERR_OK);
}

/* Writes random records of several regions to the log, as one batch. */
static err_t step_log(struct run *run, struct err *e)
{
    struct raft_ent ents[16];
    storage_records_reset(run->records);
    run->used = 0;
    run->with_pending = run->synced;
    for (uint64_t n = 1 + below(run, REGIONS); n > 0; n--) {
        unsigned g = (unsigned)below(run, REGIONS);
        if (run->quiet >> g & 1)
            continue;
        struct group *group = &run->with_pending.groups[g];
        if (group->hs.term == 0 || chance(run, 1, 5)) {
            group->hs.term++;
            group->hs.vote = 1 + below(run, 3);
        }
        if (g == UNAPPLIED_REGION && chance(run, 1, 3)) {
            if (group->last > group->base && chance(run, 1, 2))
                add_snapshot_that_keeps_log(run);
            else
                add_snapshot_or_removal(run);
        }
        /* The term is 0 after a removal. Near the end of run->data, a record gets no entries. */
        if (group->hs.term > 0)
            add_random_entries(run, g, ents, run->used < 12 ? (uint32_t)below(run, 4) : 0);
    }
    if (chance(run, 1, 6))
        add_local(run, STORAGE_LOCAL_HLC, ++run->with_pending.hlc);
    if (storage_records_empty(run->records))
        return ERR_OK;
    add_local(run, STORAGE_LOCAL_TSO, ++run->with_pending.marker);
    err_t rc = storage_sync(run->fixture.store, run->records, e);
    if (rc == ERR_OK)
        run->synced = run->with_pending;
    return rc;
}

/* Applies some entries of several regions in one engine batch. Some of the regions also get new metadata. */
static err_t step_apply(struct run *run, struct err *e)
{
    struct buf data[12] = { 0 };
    unsigned used = 0;
    uint32_t slot;
    struct model next = run->synced;
    storage_apply_reset(run->apply);
    for (unsigned g = 0; g < APPLIED_REGIONS && used < 12; g++) {
        struct group *group = &next.groups[g];
        for (uint64_t n = below(run, 8); n > 0 && used < 12 && group->applied < group->last; n--) {
            struct raft_ent ent = { .index = ++group->applied };
            make_entry(ids[g], group->log[ent.index].seed, &ent, &data[used++]);
            ent.term = group->log[ent.index].term;
            CHECK_EQ(storage_apply_entry(run->apply, ids[g], &ent, /* version */ 1, &slot), ERR_OK);
        }
        if (group->applied > run->synced.groups[g].applied && chance(run, 1, 2)) {
            uint8_t meta[META];
            group->meta = ++run->last_seed;
            CHECK_EQ(storage_apply_meta(run->apply, ids[g], make_meta(group->meta, meta)), ERR_OK);
        }
    }
    err_t rc = storage_apply_run(run->fixture.store, run->apply, e);
    /* After an error the batch may have been written or not: the model assumes that it was, and adopt_applied_index()
     * corrects that after the next start. */
    for (unsigned g = 0; g < APPLIED_REGIONS; g++) {
        run->synced.groups[g].applied = run->with_pending.groups[g].applied =
            next.groups[g].applied;
        run->synced.groups[g].meta = run->with_pending.groups[g].meta = next.groups[g].meta;
    }
    storage_apply_reset(run->apply);
    for (unsigned i = 0; i < 12; i++)
        buf_free(&data[i]);
    return rc;
}

/* Runs storage_maintain(), sometimes after a flush. Then releases some of the entries that were applied durably. */
static err_t step_maintain(struct run *run, struct err *e)
{
    if (chance(run, 1, 4)) {
        store_stage_enter(&run->fixture.store->applying);
        err_t rc = engine_mem.flush(run->fixture.store->engine, e);
        store_stage_leave(&run->fixture.store->applying);
        if (rc != ERR_OK)
            return rc;
    }
    uint64_t oldest = wal_oldest(run->fixture.store->wal);
    err_t rc = storage_maintain(run->fixture.store, e);
    if (rc != ERR_OK)
        return rc;
    run->freed += wal_oldest(run->fixture.store->wal) - oldest;
    for (unsigned g = 0; g < APPLIED_REGIONS; g++) {
        struct group *group = &run->synced.groups[g];
        raft_index durable = storage_durable_index(run->fixture.store, ids[g]);
        CHECK(durable >= group->durable && durable <= group->applied);
        group->durable = run->with_pending.groups[g].durable = durable;
        if (durable > group->released && chance(run, 3, 4)) {
            group->released += 1 + below(run, durable - group->released);
            run->with_pending.groups[g].released = group->released;
            storage_release(run->fixture.store, ids[g], group->released,
                            group->log[group->released].term);
        }
    }
    return ERR_OK;
}

static err_t random_step(struct run *run, struct err *e)
{
    uint64_t what = below(run, 20);
    if (chance(run, 1, 60))
        run->quiet = chance(run, 1, 3) ? 0 : (unsigned)below(run, 1 << REGIONS);
    if (what < 11)
        return step_log(run, e);
    if (what < 15)
        return step_apply(run, e);
    if (what < 18)
        return step_maintain(run, e);
    if (what < 19)
        return storage_preallocate(run->fixture.store, e);
    unsigned g = (unsigned)below(run, REGIONS);
    raft_index base = base_of(run, g), last = run->synced.groups[g].last;
    if (base < last) {
        raft_index lo = base + 1 + below(run, last - base);
        read_range(run, g, lo, lo + 1 + below(run, last - lo + 1));
    }
    return ERR_OK;
}

static err_t random_steps(struct run *run, unsigned steps)
{
    struct err e = { 0 };
    err_t rc = ERR_OK;
    for (unsigned i = 0; i < steps && rc == ERR_OK; i++)
        rc = random_step(run, &e);
    return rc;
}

/* ---- Tests ---- */

static const enum sim_crash crash_kinds[] = { SIM_CRASH_KILL, SIM_CRASH_SECTORS, SIM_CRASH_LOSE,
                                              SIM_CRASH_PREFIX, SIM_CRASH_KEEP };

TEST(the_log_equals_the_model)
{
    uint64_t freed = 0, reads = 0, replaced = 0, kept_logs = 0;
    for (uint64_t seed = 1; seed <= 12; seed++) {
        struct run *run = run_new(seed);
        for (unsigned i = 0; i < 25; i++) {
            bool plans_stop = chance(run, 1, 2);
            if (plans_stop)
                sim_disk_stop_at(run->fixture.disk,
                                 sim_disk_effects(run->fixture.disk) + 1 + below(run, 60));
            err_t rc = random_steps(run, 5 + (unsigned)below(run, 40));
            CHECK(rc == ERR_OK || sim_disk_stopped(run->fixture.disk));
            sim_disk_stop_at(run->fixture.disk, 0); /* cancels a stop that was not reached */
            run_crash(run, crash_kinds[below(run, 5)], "seed", seed);
        }
        freed += run->freed;
        reads += run->reads;
        replaced += run->replaced;
        kept_logs += run->kept_logs;
        run_free(run);
    }
    /* the random steps have reached the cases that matter */
    CHECK(freed > 50);
    CHECK(reads > 10000);
    CHECK(replaced > 500);
    CHECK(kept_logs > 50);
}

TEST(a_crash_at_every_effect_loses_no_synced_record)
{
    unsigned crashes = 0;
    uint64_t freed_max = 0;
    for (uint64_t n = 1;; n++) {
        struct run *run = run_new(77);
        sim_disk_stop_at(run->fixture.disk, sim_disk_effects(run->fixture.disk) + n);
        err_t rc = random_steps(run, 260);
        bool stopped = sim_disk_stopped(run->fixture.disk);
        CHECK(stopped || rc == ERR_OK);
        freed_max = run->freed > freed_max ? run->freed : freed_max;
        if (stopped) {
            run_crash(run, crash_kinds[n % 5], "effect", n);
            crashes++;
            /* the recovered store accepts writes, and survives another crash */
            CHECK_EQ(random_steps(run, 6), ERR_OK);
            run_crash(run, SIM_CRASH_LOSE, "after effect", n);
        }
        run_free(run);
        if (!stopped)
            break;
    }
    print_message("%u crashes, %u segments freed\n", crashes, (unsigned)freed_max);
    CHECK(crashes > 250);
    CHECK(freed_max > 3);
}

TEST_MAIN()
