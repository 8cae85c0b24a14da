/* What a store has made durable survives a power cut, and a wrong bit in one of its small files is noticed. */
#include "testing/fixture.h"

#include "base/must.h"
#include "storage/damage.h"
#include "store_int.h"

static bool exists(struct fixture *f, const char *path)
{
    return env_stat(f->env, path, &(bool){ 0 }, &(uint64_t){ 0 }, NULL) == ERR_OK;
}

/* ---- Power cuts ---- */

/* Each name survives by itself, so IDENT could outlast a file that was made before it. */
TEST(a_store_with_ident_has_all_its_other_files)
{
    enum { SEEDS = 16 };
    for (uint64_t run = 0, is_done = false; !is_done; run++) {
        struct fixture f = fixture_new(run);
        sim_disk_stop_at(f.disk, 1 + run / SEEDS);
        is_done = fixture_init(&f, NULL) == ERR_OK;
        fixture_crash(&f, SIM_CRASH_SECTORS);
        if (exists(&f, "/store/IDENT"))
            fixture_reopen(&f);
        fixture_free(&f);
    }
}

TEST(a_marker_without_room_for_its_text_survives_a_power_cut)
{
    struct fixture f = fixture_ready(1);
    sim_disk_plan_fault(f.disk, SIM_FAULT_FULL, "PANIC", /* nth */ 1);
    store_write_mark(f.store, "PANIC", ERR_IO, "a write has failed");
    CHECK_EQ(sim_disk_fault_count(f.disk, SIM_FAULT_FULL), 1);
    fixture_crash(&f, SIM_CRASH_LOSE);
    CHECK_EQ(fixture_open(&f, NULL), ERR_PANIC_MARK);
    fixture_free(&f);
}

TEST(old_files_that_are_kept_for_good_stay_so_after_a_power_cut)
{
    struct fixture f = fixture_ready(1);
    CHECK_EQ(env_mkdir(f.env, "/store/db/" STORE_KEPT_PREFIX "1", NULL), ERR_OK);
    f.store->damage.may_have_old_files = true; /* as after a salvage */
    CHECK(storage_keep_old_files(f.store));
    fixture_crash(&f, SIM_CRASH_LOSE);
    CHECK(exists(&f, "/store/db/" STORE_FOR_GOOD_PREFIX "1"));
    fixture_free(&f);
}

TEST(the_files_of_a_removed_tree_do_not_return_after_a_power_cut)
{
    struct fixture f = fixture_ready(1);
    CHECK_EQ(env_mkdir(f.env, "/store/old", NULL), ERR_OK);
    CHECK_EQ(env_write_file(f.env, "/store/old/rows", BYTES("rows"), NULL), ERR_OK);
    CHECK_EQ(env_dir_sync(f.env, "/store", NULL), ERR_OK);
    CHECK_EQ(store_remove_tree(f.env, "/store/old", NULL), ERR_OK);
    fixture_crash(&f, SIM_CRASH_LOSE);
    CHECK(!exists(&f, "/store/old/rows"));
    fixture_free(&f);
}

/* A node removes the plan of a recovery, and then opens its store. The plan must not be carried out twice. */
TEST(an_open_makes_an_earlier_removal_durable)
{
    struct fixture f = fixture_ready(1);
    CHECK_EQ(env_write_file(f.env, "/store/RECOVER", BYTES("a plan"), NULL), ERR_OK);
    fixture_crash(&f, SIM_CRASH_LOSE);
    CHECK_EQ(env_remove(f.env, "/store/RECOVER", NULL), ERR_OK);
    fixture_reopen(&f);
    fixture_crash(&f, SIM_CRASH_LOSE);
    CHECK(!exists(&f, "/store/RECOVER"));
    fixture_free(&f);
}

static err_t note_kept_file(void *path, const char *name, bool)
{
    if (bytes_starts_with(BYTES(name), BYTES(STORE_FOR_GOOD_PREFIX)))
        *(char **)path = must_format("/store/db/%s/default.sst", name);
    return ERR_OK;
}

TEST(saved_rows_survive_a_power_cut)
{
    struct fixture f = fixture_ready(1);
    const struct storage_range keys = { .start = bytes_from("\0\0\0\1", 4), .end_unbounded = true };
    struct buf file = { 0 };
    char *path = NULL;
    fixture_put(&f, "k", "last copy");
    CHECK_EQ(storage_keep_rows(f.store, &keys, 1, NULL), ERR_OK);
    fixture_crash(&f, SIM_CRASH_LOSE);
    CHECK(env_dir_list(f.env, "/store/db", note_kept_file, &path, NULL) == ERR_OK && path != NULL);
    CHECK_EQ(sim_disk_read_file(f.disk, path, &file), ERR_OK);
    CHECK(file.len > 0 && memmem(file.data, file.len, "last copy", 9) != NULL);
    buf_free(&file);
    free(path);
    fixture_free(&f);
}

/* ---- Wrong bits ---- */

/* Flips each bit of the first `len` bytes in turn; 0: of the whole file. */
static void flip_each_bit(struct fixture *f, const char *path, uint64_t len,
                          void (*check)(struct fixture *f))
{
    if (len == 0)
        CHECK(env_stat(f->env, path, &(bool){ 0 }, &len, NULL) == ERR_OK && len > 0);
    for (uint64_t bit = 0; bit < 8 * len; bit++) {
        CHECK_EQ(sim_disk_flip_bit(f->disk, path, bit / 8, bit % 8), ERR_OK);
        check(f);
        CHECK_EQ(sim_disk_flip_bit(f->disk, path, bit / 8, bit % 8), ERR_OK);
    }
}

static void check_ident_is_refused(struct fixture *f)
{
    err_t rc = ident_read(f->env, "/store/IDENT", &(struct storage_ident){ 0 }, NULL);
    CHECK(rc == ERR_CORRUPTION || rc == ERR_UPGRADE_REQUIRED);
}

TEST(each_wrong_bit_of_ident_is_noticed)
{
    struct fixture f = fixture_ready(1);
    flip_each_bit(&f, "/store/IDENT", /* len */ 0, check_ident_is_refused);
    fixture_free(&f);
}

static bool is_shared(struct bytes)
{
    return true;
}

static void check_metas_are_refused(struct fixture *f)
{
    struct saved_metas saved;
    CHECK_EQ(store_read_metas(f->store, NULL, &saved, NULL), ERR_CORRUPTION);
    buf_free(&saved.file);
}

TEST(each_wrong_bit_of_the_saved_metas_is_noticed)
{
    struct fixture f = fixture_ready(1);
    f.store->config.has_other_replicas = is_shared;
    CHECK_EQ(store_save_metas(f.store, /* is_exact */ true, NULL), ERR_OK);
    flip_each_bit(&f, "/store/REGIONS", /* len */ 0, check_metas_are_refused);
    fixture_free(&f);
}

enum { INCARNATION = 5, OLDER_BATCH = 10, NEWER_BATCH = 20 };

static void check_older_block_is_used(struct fixture *f)
{
    struct watermark *mark;
    CHECK_EQ(watermark_open(f->env, "/mark", INCARNATION, &mark, NULL), ERR_OK);
    CHECK_EQ(watermark_batch(mark), OLDER_BATCH);
    watermark_close(mark);
}

TEST(each_wrong_bit_of_a_watermark_leaves_the_older_block)
{
    enum { HEADER_BYTES = 36, CRC_BYTES = 4 };
    /* No single bit turns three starts into none, which is how the blocks of older versions look. */
    for (uint64_t starts = 0; starts <= 3; starts += 3) {
        struct fixture f = fixture_new(1);
        struct watermark *mark;
        CHECK_EQ(watermark_create(f.env, "/mark", INCARNATION, NULL), ERR_OK);
        CHECK_EQ(watermark_open(f.env, "/mark", INCARNATION, &mark, NULL), ERR_OK);
        for (uint64_t i = 1; i <= 3; i++)
            CHECK_EQ(starts > 0 ? watermark_add_start(mark, /* id */ i, /* batch */ i, NULL)
                                : watermark_write(mark, /* batch */ i, NULL),
                     ERR_OK);
        CHECK_EQ(watermark_write(mark, OLDER_BATCH - 1, NULL), ERR_OK);
        CHECK_EQ(watermark_write(mark, OLDER_BATCH, NULL), ERR_OK);
        CHECK_EQ(watermark_write(mark, NEWER_BATCH, NULL), ERR_OK); /* in the first block */
        watermark_close(mark);
        flip_each_bit(&f, "/mark",
                      HEADER_BYTES + (starts > 0 ? storage_starts_size(starts) + CRC_BYTES : 0),
                      check_older_block_is_used);
        fixture_free(&f);
    }
}

TEST_MAIN()
