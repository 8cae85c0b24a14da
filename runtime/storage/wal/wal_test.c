/* Compares the log with a model, while batches of all sizes are written, segments are created and freed, and the
 * machine crashes. Other tests lose parts of a large batch, recycle a segment, and open foreign files. */
#include "testing/fixture.h"

#include "base/crc32c.h"
#include "base/duration.h"
#include "base/prng.h"
#include "env/env_ops.h"
#include "wal_int.h"

enum { BATCHES_MAX = 4000 };

struct model {
    struct sim_disk *disk;
    struct sim_world *world;
    struct wal *wal;
    struct wal_config config;
    struct wal_batch batch;
    struct prng prng;
    uint64_t seed;
    struct {
        uint32_t checksum; /* crc of the records; 0: no such batch */
        uint64_t segment, offset;
    } batches[BATCHES_MAX + 1];
    uint64_t synced, written; /* numbers of the last synced and the last written batch */
    uint64_t first, last; /* numbers of the first and the last batch that the replay has found */
    uint64_t rotations;   /* how many times a write has begun a new segment */
};

/* Sets the lowest bit of the checksum, because 0 means "no such batch" in the model. */
static uint32_t checksum_of_records(struct bytes batch)
{
    return crc32c(1, bytes_from(batch.data + WAL_BATCH_HEADER, batch.len - WAL_BATCH_HEADER)) | 1;
}

/* Called for each record of a replay: checks that the batches are in order, and equal to those that were written. */
static err_t check_record(void *user, const struct wal_place *place,
                          const struct wal_record *record, struct err *e)
{
    struct model *model = user;
    (void)e;
    CHECK(record->kind >= WAL_APPEND && record->kind <= WAL_LOCAL);
    /* a log may have more segments than the process has descriptors: only this one and the previous one are open */
    CHECK(sim_disk_open_files(model->disk) <= 2);
    if (place->number != model->last) { /* the first record of a batch */
        CHECK(model->last == 0 || place->number == model->last + 1);
        CHECK(place->number <= model->written);
        CHECK_EQ(checksum_of_records(place->batch), model->batches[place->number].checksum);
        model->batches[place->number].segment = place->segment;
        model->batches[place->number].offset = place->offset;
        if (model->first == 0)
            model->first = place->number;
        model->last = place->number;
    }
    return ERR_OK;
}

/* Opens the log, and checks that the replay finds all synced batches. */
static void model_open(struct model *model)
{
    struct err e = { 0 };
    model->world = sim_world_new(model->seed++, model->disk);
    model->first = model->last = 0;
    CHECK_OK(
        wal_open(sim_world_env(model->world), &model->config, check_record, model, &model->wal, &e),
        e);
    CHECK(model->last >= model->synced);
    CHECK_EQ(wal_last_batch(model->wal), model->last);
    model->synced = model->written = model->last; /* what the replay has found is durable */
}

static void model_crash(struct model *model, enum sim_crash how)
{
    wal_close(model->wal);
    sim_disk_crash(model->disk, how);
    sim_world_close(model->world);
    model_open(model);
}

static struct model *model_new(uint64_t seed, uint64_t segment_bytes)
{
    struct model *model = calloc(1, sizeof *model);
    struct err e = { 0 };
    model->disk = sim_disk_new(seed);
    model->seed = seed;
    model->config = (struct wal_config){
        .dir = "/wal", .segment_bytes = segment_bytes, .spares = 2, .incarnation = 99
    };
    prng_seed(&model->prng, seed);
    struct sim_world *world = sim_world_new(seed, model->disk);
    CHECK_OK(wal_create(sim_world_env(world), &model->config, &e), e);
    CHECK_OK(env_dir_sync(sim_world_env(world), "/", &e), e);
    sim_world_close(world);
    model_open(model);
    return model;
}

static void model_free(struct model *model)
{
    wal_close(model->wal);
    wal_batch_free(&model->batch);
    sim_world_close(model->world);
    sim_disk_free(model->disk);
    free(model);
}

/* Builds a batch of random records. Large values have whole blocks of zeros, which look like the end of the log. */
static void build_random_batch(struct model *model)
{
    static uint8_t value[WAL_BLOCK * 12];
    struct prng *prng = &model->prng;
    struct raft_hs hs = { 1, 2, 3 };
    wal_batch_reset(&model->batch);
    for (uint64_t n = 1 + prng_below(prng, 3); n > 0; n--) {
        uint64_t len_limit = prng_chance(prng, 1, 4) ? sizeof value / 3 : 300;
        struct bytes bytes = bytes_from(value, (size_t)prng_below(prng, len_limit));
        struct raft_ent ent = { .term = 1, .len = (uint32_t)bytes.len, .data = value };
        prng_fill(prng, value, bytes.len < 64 ? bytes.len : 64);
        switch (prng_below(prng, 4)) {
        case 0:
            wal_batch_append(&model->batch, 1, hs, 1 + prng_below(prng, 100), &ent, 1);
            break;
        case 1:
            wal_batch_local(&model->batch, (uint32_t)prng_below(prng, 9), bytes);
            break;
        case 2:
            wal_batch_snapshot(&model->batch, 1, 2, 3, bytes, BYTES("f"));
            break;
        default:
            wal_batch_compact(&model->batch, 1, 2, 3);
        }
    }
}

/* Writes a random batch. The model gets its checksum before the write, because the batch may be in the log even if
 * the write fails. */
static err_t write_one(struct model *model)
{
    struct err e = { 0 };
    uint64_t number = 0;
    unsigned n;
    build_random_batch(model);
    struct buf all = { 0 };
    /* seals the batch only to get its bytes; wal_write() seals it again, with the real number and seed */
    CHECK_EQ(wal_batch_seal(&model->batch, 1, 0, &n), ERR_OK);
    for (unsigned i = 0; i < n; i++)
        CHECK_EQ(buf_append(&all, model->batch.iov[i]), ERR_OK);
    uint64_t segment = wal_segment(model->wal);
    CHECK(model->synced + 1 <= BATCHES_MAX);
    model->batches[model->synced + 1].checksum =
        checksum_of_records(bytes_from(all.data, model->batch.length));
    buf_free(&all);
    model->written = model->synced + 1;
    err_t rc = wal_write(model->wal, &model->batch, &number, &e);
    if (rc == ERR_OK) {
        CHECK_EQ(number, model->written);
        model->synced = number;
        model->rotations += wal_segment(model->wal) != segment;
        model->batches[number].segment = wal_segment(model->wal);
        model->batches[number].offset = model->wal->end - wal_batch_bytes(&model->batch);
    }
    return rc;
}

/* Reads a random earlier batch, if its segment was not freed, and compares it with the model. */
static void read_one(struct model *model)
{
    struct err e = { 0 };
    struct buf batch = { 0 };
    uint64_t number = 1 + prng_below(&model->prng, model->synced);
    if (model->batches[number].segment < wal_oldest(model->wal))
        return;
    CHECK_OK(wal_read(model->wal, model->batches[number].segment, model->batches[number].offset,
                      &batch, &e),
             e);
    CHECK_EQ(checksum_of_records(buf_bytes(&batch)), model->batches[number].checksum);
    buf_free(&batch);
}

/* Writes, reads and frees at random, and crashes now and then. Each replay after a crash is compared with the model. */
static void run_model(uint64_t seed)
{
    struct model *model = model_new(seed, FIXTURE_SEGMENT);
    struct err e = { 0 };
    bool more;
    unsigned crashes = 0, freed = 0;
    for (unsigned i = 0; i < 250; i++) {
        /* 0 to 13: write. 14 to 16: preallocate. 17, 18: free a segment if there are at least three, or else read.
         * These actions are done four times. 19: read once. */
        uint64_t action = prng_below(&model->prng, 20);
        err_t rc = ERR_OK;
        bool plans_stop = prng_chance(&model->prng, 1, 10);
        if (plans_stop)
            sim_disk_stop_at(model->disk,
                             sim_disk_effects(model->disk) + 1 + prng_below(&model->prng, 8));
        for (unsigned k = 0; k < 4 && rc == ERR_OK; k++) {
            if (action < 14)
                rc = write_one(model);
            else if (action < 17)
                rc = wal_preallocate(model->wal, &more, &e);
            else if (action < 19 && wal_segment(model->wal) > wal_oldest(model->wal) + 1)
                rc = wal_free_oldest(model->wal, &e), freed++;
            else if (model->synced > 0)
                read_one(model);
            if (action == 19)
                break;
        }
        if (plans_stop || rc != ERR_OK) {
            static const enum sim_crash kinds[] = { SIM_CRASH_KILL, SIM_CRASH_LOSE,
                                                    SIM_CRASH_PREFIX, SIM_CRASH_SECTORS,
                                                    SIM_CRASH_KEEP };
            CHECK(plans_stop);
            model_crash(model, kinds[prng_below(&model->prng, 5)]);
            crashes++;
        }
    }
    CHECK(crashes > 5 && freed > 5 && model->rotations > 5);
    model_free(model);
}

TEST(replay_equals_model)
{
    for (uint64_t seed = 1; seed <= 25; seed++)
        run_model(seed);
}

/* A crash may leave any sectors of a large batch on the disk. The replay accepts the batch completely, or not at
 * all. */
TEST(a_large_batch_is_whole_or_absent)
{
    unsigned whole = 0, absent = 0;
    for (uint64_t seed = 1; seed <= 200; seed++) {
        struct model *model = model_new(seed, 256 << 10);
        struct err e = { 0 };
        uint64_t number;
        uint8_t value[100000];
        prng_fill(&model->prng, value, sizeof value);
        wal_batch_reset(&model->batch);
        wal_batch_local(&model->batch, 1, bytes_from(value, sizeof value));
        unsigned n;
        /* seals the batch only to get its bytes for the model's checksum */
        CHECK_EQ(wal_batch_seal(&model->batch, /* number */ 1, /* seed */ 0, &n), ERR_OK);
        struct buf all = { 0 };
        for (unsigned i = 0; i < n; i++)
            CHECK_EQ(buf_append(&all, model->batch.iov[i]), ERR_OK);
        model->batches[1].checksum = checksum_of_records(bytes_from(all.data, model->batch.length));
        model->written = 1;
        buf_free(&all);
        /* stops after the write, before the sync */
        sim_disk_stop_at(model->disk, sim_disk_effects(model->disk) + 2);
        CHECK(wal_write(model->wal, &model->batch, &number, &e) != ERR_OK);
        static const enum sim_crash kinds[] = { SIM_CRASH_SECTORS, SIM_CRASH_PREFIX,
                                                SIM_CRASH_KEEP };
        model_crash(model, kinds[seed % 3]);
        whole += model->last == 1;
        absent += model->last == 0;
        /* if the large batch is absent, this one overwrites its remains */
        CHECK_EQ(write_one(model), ERR_OK);
        model_crash(model, SIM_CRASH_LOSE);
        CHECK_EQ(model->last, model->synced);
        model_free(model);
    }
    CHECK(whole > 50 && absent > 50);
}

/* A recycled segment still has batches from its earlier use. The replay must not accept them. */
TEST(old_batches_of_a_recycled_segment_are_ignored)
{
    struct model *model = model_new(3, FIXTURE_SEGMENT);
    struct err e = { 0 };
    bool more;
    /* segment 1 is filled and freed; its file becomes segment 4 */
    while (wal_segment(model->wal) < 3)
        CHECK_EQ(write_one(model), ERR_OK);
    CHECK_OK(wal_free_oldest(model->wal, &e), e);
    struct buf before = { 0 }, after = { 0 };
    CHECK_EQ(sim_disk_read_file(model->disk, "/wal/0000000000000001.free", &before), ERR_OK);
    while (wal_segment(model->wal) < 4) {
        CHECK_OK(wal_preallocate(model->wal, &more, &e), e);
        CHECK_EQ(write_one(model), ERR_OK);
    }
    CHECK(sim_disk_read_file(model->disk, "/wal/0000000000000001.free", &after) == ERR_NOT_FOUND);
    CHECK_EQ(sim_disk_read_file(model->disk, "/wal/0000000000000004.seg", &after), ERR_OK);
    /* the first half has new batches, the second still old ones */
    size_t half = FIXTURE_SEGMENT / 2;
    CHECK(bytes_equal(bytes_from(before.data + half, half), bytes_from(after.data + half, half)));
    struct wal_segment_header headers[2];
    CHECK_EQ(wal_format_take_segment_header(buf_bytes(&before), &headers[0]), ERR_OK);
    CHECK_EQ(wal_format_take_segment_header(buf_bytes(&after), &headers[1]), ERR_OK);
    /* the reused file has a new random salt, so a client that knows the old one cannot forge a batch */
    CHECK(headers[0].salt != headers[1].salt);
    bool has_old_bytes = false;
    for (size_t i = half; i < FIXTURE_SEGMENT; i++)
        has_old_bytes = has_old_bytes || after.data[i] != 0;
    CHECK(has_old_bytes);
    model_crash(model, SIM_CRASH_LOSE);
    CHECK_EQ(model->last, model->synced);
    buf_free(&before);
    buf_free(&after);
    model_free(model);
}

TEST(a_freed_file_never_has_the_header_of_a_later_segment)
{
    for (uint64_t effect = 1, is_done = false; !is_done; effect++) {
        struct model *model = model_new(3, FIXTURE_SEGMENT);
        struct wal_segment_header header = { .number = 1 };
        struct buf file = { 0 };
        while (wal_segment(model->wal) < 3)
            CHECK_EQ(write_one(model), ERR_OK);
        CHECK_EQ(wal_free_oldest(model->wal, NULL), ERR_OK);
        sim_disk_stop_at(model->disk, sim_disk_effects(model->disk) + effect);
        is_done = wal_preallocate(model->wal, &(bool){ 0 }, NULL) == ERR_OK;
        model_crash(model, SIM_CRASH_LOSE);
        if (sim_disk_read_file(model->disk, "/wal/0000000000000001.free", &file) == ERR_OK)
            CHECK_EQ(wal_format_take_segment_header(buf_bytes(&file), &header), ERR_OK);
        CHECK_EQ(header.number, 1);
        buf_free(&file);
        model_free(model);
    }
}

TEST(a_batch_that_a_replay_has_found_survives_a_power_cut)
{
    struct model *model = model_new(3, FIXTURE_SEGMENT);
    sim_disk_plan_fault(model->disk, SIM_FAULT_SYNC, ".seg", /* nth */ 1);
    CHECK_EQ(write_one(model), ERR_IO);
    model_crash(model, SIM_CRASH_KILL);
    CHECK_EQ(model->synced, 1);
    model_crash(model, SIM_CRASH_LOSE);
    model_free(model);
}

/* A sync of the log may have to wait for all unsynced bytes of its disk. */
TEST(a_large_segment_is_synced_while_it_is_filled)
{
    struct model *model = model_new(3, /* segment_bytes */ 8 << 20);
    sim_disk_stop_at(model->disk, sim_disk_effects(model->disk) + 100); /* after about 6 MiB */
    CHECK_EQ(wal_preallocate(model->wal, &(bool){ 0 }, NULL), ERR_IO);
    uint64_t unsynced = sim_disk_unsynced_bytes(model->disk);
    CHECK(unsynced > 0 && unsynced <= 4 << 20);
    model_free(model);
}

/* The log does not open if a segment belongs to another store, if a file name has the number of another segment, or if
 * the directory has a file that is no segment. */
TEST(a_foreign_segment_is_refused)
{
    struct model *model = model_new(4, FIXTURE_SEGMENT);
    struct err e = { 0 };
    CHECK_EQ(write_one(model), ERR_OK);
    wal_close(model->wal);
    model->wal = NULL;
    struct env *env = sim_world_env(model->world);
    model->config.incarnation++;
    CHECK_EQ(wal_open(env, &model->config, check_record, model, &model->wal, &e), ERR_DATA_LOSS);
    CHECK_CONTAINS(e.msg, "another store");
    model->config.incarnation--;
    CHECK_OK(env_rename(env, "/wal/0000000000000001.seg", "/wal/0000000000000002.seg", &e), e);
    CHECK_EQ(wal_open(env, &model->config, check_record, model, &model->wal, &e), ERR_DATA_LOSS);
    CHECK_OK(env_rename(env, "/wal/0000000000000002.seg", "/wal/0000000000000001.seg", &e), e);
    CHECK_OK(env_write_file(env, "/wal/notes.txt", BYTES("x"), &e), e);
    CHECK_EQ(wal_open(env, &model->config, check_record, model, &model->wal, &e), ERR_DATA_LOSS);
    CHECK_CONTAINS(e.msg, "notes.txt");
    model_free(model);
}

static void write_until_segment(struct model *model, uint64_t number)
{
    while (wal_segment(model->wal) < number)
        CHECK_EQ(write_one(model), ERR_OK);
}

/* The log in which dir_sync_and_preallocate() makes a spare segment, and the operations that it has replaced. */
static struct wal *racing_wal;
static const struct env_ops *original_ops;

/* Acts as a second thread that makes a spare segment during the next sync of the directory. */
static err_t dir_sync_and_preallocate(struct env *env, const char *path, struct err *e)
{
    bool more;
    env->ops = original_ops;
    CHECK_EQ(wal_preallocate(racing_wal, &more, e), ERR_OK);
    return env_dir_sync(env, path, e);
}

/* A start with another segment size frees the spare segment 5. Its file is still waiting for reuse when a new segment 5
 * is freed. So another thread can recycle the file that wal_free_oldest() has just renamed and is about to remove. */
TEST(a_segment_may_be_recycled_while_it_is_freed)
{
    struct model *model = model_new(5, FIXTURE_SEGMENT);
    struct err e = { 0 };
    bool more = true;
    write_until_segment(model, 3);
    while (more)
        CHECK_OK(wal_preallocate(model->wal, &more, &e), e);
    CHECK_OK(wal_free_oldest(model->wal, &e), e);
    model->config.segment_bytes *= 2;
    model_crash(model, SIM_CRASH_KILL);
    for (uint64_t segment = 4; segment <= 6; segment++) {
        write_until_segment(model, segment);
        CHECK_OK(wal_free_oldest(model->wal, &e), e);
    }
    CHECK_OK(wal_preallocate(model->wal, &more, &e), e);
    CHECK_EQ(wal_oldest(model->wal), 5);
    CHECK_EQ(model->wal->freed[model->wal->freed_count - 1], 5);
    struct env *env = sim_world_env(model->world);
    struct env_ops ops = *env->ops;
    ops.dir_sync = dir_sync_and_preallocate;
    racing_wal = model->wal;
    original_ops = env->ops;
    env->ops = &ops;
    CHECK_OK(wal_free_oldest(model->wal, &e), e);
    write_until_segment(model, 9);
    model_crash(model, SIM_CRASH_LOSE);
    model_free(model);
}

/* Acts as a second thread that frees the oldest segment just before the next rename. */
static err_t free_oldest_and_rename(struct env *env, const char *from, const char *to,
                                    struct err *e)
{
    env->ops = original_ops;
    CHECK_EQ(wal_free_oldest(racing_wal, e), ERR_OK);
    return env_rename(env, from, to, e);
}

/* Writes a batch that needs a larger segment. */
static void write_oversized(struct model *model)
{
    static const uint8_t value[FIXTURE_SEGMENT];
    struct err e = { 0 };
    struct buf batch = { 0 };
    uint64_t number;
    wal_batch_reset(&model->batch);
    wal_batch_local(&model->batch, 1, bytes_from(value, sizeof value));
    CHECK_OK(wal_write(model->wal, &model->batch, &number, &e), e);
    CHECK_OK(wal_read(model->wal, wal_segment(model->wal), WAL_BLOCK, &batch, &e), e);
    model->batches[number].checksum = checksum_of_records(buf_bytes(&batch));
    model->synced = model->written = number;
    buf_free(&batch);
}

/* A crash leaves the spare segment 3 oversized, so the start frees the spare segments 3 and 4. The file 4.free, which
 * has the configured size, is still waiting for reuse when a new, oversized segment 4 is freed and replaces it. */
TEST(an_oversized_segment_is_not_recycled_while_it_is_freed)
{
    struct model *model = model_new(6, FIXTURE_SEGMENT);
    struct err e = { 0 };
    struct wal_segment larger;
    bool more = true;
    write_until_segment(model, 2);
    while (more)
        CHECK_OK(wal_preallocate(model->wal, &more, &e), e);
    CHECK_OK(wal_segment_make(model->wal, 3, /* from */ 0, 2 * FIXTURE_SEGMENT, &larger, &e), e);
    env_file_close(larger.file);
    model_crash(model, SIM_CRASH_KILL);
    write_until_segment(model, 3);
    CHECK_OK(wal_free_oldest(model->wal, &e), e);
    write_oversized(model);
    CHECK_OK(wal_free_oldest(model->wal, &e), e);
    write_until_segment(model, 5);
    CHECK_OK(wal_free_oldest(model->wal, &e), e);
    CHECK_OK(wal_preallocate(model->wal, &more, &e), e);
    CHECK_EQ(wal_oldest(model->wal), 4);
    CHECK_EQ(model->wal->freed[model->wal->freed_count - 1], 4);
    struct env *env = sim_world_env(model->world);
    struct env_ops ops = *env->ops;
    ops.rename = free_oldest_and_rename;
    racing_wal = model->wal;
    original_ops = env->ops;
    env->ops = &ops;
    CHECK_OK(wal_preallocate(model->wal, &more, &e), e);
    write_until_segment(model, 8);
    model_crash(model, SIM_CRASH_LOSE);
    model_free(model);
}

TEST(a_busy_log_keeps_freed_files_for_reuse_and_a_quiet_one_removes_them)
{
    struct model *model = model_new(7, FIXTURE_SEGMENT);
    struct err e = { 0 };
    struct buf file = { 0 };
    write_until_segment(model, 12);
    while (wal_oldest(model->wal) < 12)
        CHECK_OK(wal_free_oldest(model->wal, &e), e);
    CHECK_EQ(model->wal->freed_count, 8);
    for (bool more = true; more;)
        CHECK_OK(wal_preallocate(model->wal, &more, &e), e);
    CHECK_EQ(model->wal->freed_count + wal_spares(model->wal), 8);
    CHECK_EQ(sim_disk_read_file(model->disk, "/wal/0000000000000002.free", &file), ERR_OK);
    sim_world_run_for(model->world, 10 * SECOND);
    for (bool more = true; more;)
        CHECK_OK(wal_preallocate(model->wal, &more, &e), e);
    CHECK_EQ(model->wal->freed_count + wal_spares(model->wal), model->config.spares + 1);
    CHECK_EQ(sim_disk_read_file(model->disk, "/wal/0000000000000002.free", &file), ERR_NOT_FOUND);
    model_crash(model, SIM_CRASH_LOSE);
    buf_free(&file);
    model_free(model);
}

TEST(a_busy_log_gives_its_freed_files_to_a_disk_that_fills)
{
    struct model *model = model_new(7, FIXTURE_SEGMENT);
    struct err e = { 0 };
    write_until_segment(model, 12);
    while (wal_oldest(model->wal) < 12)
        CHECK_OK(wal_free_oldest(model->wal, &e), e);
    sim_disk_set_capacity(model->disk, 12 * FIXTURE_SEGMENT);
    for (bool more = true; more;)
        CHECK_OK(wal_preallocate(model->wal, &more, &e), e);
    CHECK_EQ(model->wal->freed_count + wal_spares(model->wal), model->config.spares + 1);
    wal_set_disk_full(model->wal, true);
    for (bool more = true; more;)
        CHECK_OK(wal_preallocate(model->wal, &more, &e), e);
    CHECK_EQ(model->wal->freed_count + wal_spares(model->wal), model->config.spares);
    model_free(model);
}

TEST_MAIN()
