/* The journal on a simulated disk: what was acknowledged is there after a crash at any moment, and damage is
 * detected. */
#include "eventual/journal.h"

#include <stdio.h>

#include "base/test.h"
#include "sim_world/disk.h"
#include "sim_world/world.h"

enum { BATCHES = 12 };

struct machine {
    struct sim_disk *disk;
    struct sim_world *world;
    struct env *env;
    struct eventual_journal *journal;
    unsigned count; /* how many writes boot() has read from the journal */
};

/* Called for each write in the journal. Checks that its number is the next one, and counts it. */
static err_t count_one(void *user, uint64_t file, struct bytes body)
{
    struct machine *m = user;
    unsigned number;
    CHECK(file > 0 && body.len > 4);
    memcpy(&number, body.data, sizeof number);
    CHECK_EQ(number, m->count);
    m->count++;
    return ERR_OK;
}

static err_t boot(struct machine *m, uint64_t seed, struct err *e)
{
    m->world = sim_world_new(seed, m->disk);
    m->env = sim_world_env(m->world);
    m->count = 0;
    m->journal = NULL;
    return eventual_journal_open(m->env, "/store", count_one, m, &m->journal, e);
}

static void crash(struct machine *m, enum sim_crash how)
{
    eventual_journal_close(m->journal);
    sim_disk_crash(m->disk, how);
    sim_world_close(m->world);
}

/* Starts a machine with an empty store: the journal has no files yet. */
static void prepare(struct machine *m, uint64_t seed)
{
    struct err e = { 0 };
    m->disk = sim_disk_new(seed);
    CHECK_OK(boot(m, seed, &e), e);
    CHECK_OK(env_mkdir(m->env, "/store", &e), e);
    CHECK_OK(env_dir_sync(m->env, "/", &e), e);
}

/* Writes a batch of two writes of `size` bytes. Their numbers are `first` and `first` + 1. `*file` gets the number
 * of the journal file. */
static err_t write_two(struct machine *m, unsigned first, size_t size, uint64_t *file)
{
    static uint8_t body[3 << 20];
    struct buf batch = { 0 };
    struct err e = { 0 };
    for (unsigned i = first; i < first + 2; i++) {
        memcpy(body, &i, sizeof i);
        CHECK_EQ(eventual_journal_add(&batch, bytes_from(body, size)), ERR_OK);
    }
    err_t rc = eventual_journal_write(m->journal, buf_bytes(&batch), file, &e);
    buf_free(&batch);
    return rc;
}

TEST(eventual_journal_has_all_synced_writes_after_any_crash)
{
    /* An effect is a disk operation that changes something. Iteration n makes the disk fail from the nth effect on. The
     * loop ends when all batches are written before that. */
    for (uint64_t effect = 1, wrote_all = 0; !wrote_all; effect++) {
        struct machine m = { 0 };
        struct err e = { 0 };
        unsigned written = 0;
        uint64_t file;
        prepare(&m, effect);
        sim_disk_stop_at(m.disk, sim_disk_effects(m.disk) + effect);
        while (written < 2 * BATCHES && write_two(&m, written, 5 + written, &file) == ERR_OK)
            written += 2;
        wrote_all = written == 2 * BATCHES;
        crash(&m, SIM_CRASH_RANDOM);
        CHECK_OK(boot(&m, effect + 1000, &e), e);
        /* the batch whose write has failed may have reached the disk all the same */
        CHECK(m.count == written || m.count == written + 2);
        /* the journal accepts further writes, which survive a power cut */
        written = m.count;
        CHECK_EQ(write_two(&m, written, 9, &file), ERR_OK);
        crash(&m, SIM_CRASH_LOSE);
        CHECK_OK(boot(&m, effect + 2000, &e), e);
        CHECK_EQ(m.count, written + 2);
        crash(&m, SIM_CRASH_KILL);
        sim_disk_free(m.disk);
    }
}

/* A process creates the journal's folder, and is killed before it syncs the parent directory. The next process must do
 * that sync before it acknowledges a write. Otherwise a power cut could remove the folder with all its files. */
TEST(eventual_journal_has_its_folder_after_a_kill_and_a_power_cut)
{
    for (uint64_t effect = 1;; effect++) {
        struct machine m = { 0 };
        struct err e = { 0 };
        uint64_t file;
        prepare(&m, effect);
        sim_disk_stop_at(m.disk, sim_disk_effects(m.disk) + effect);
        (void)!write_two(&m, 0, 9, &file);
        crash(&m, SIM_CRASH_KILL);
        CHECK_OK(boot(&m, effect + 1000, &e), e);
        bool was_empty = m.count == 0;
        if (was_empty) {
            CHECK_EQ(write_two(&m, 0, 9, &file), ERR_OK);
            crash(&m, SIM_CRASH_LOSE);
            CHECK_OK(boot(&m, effect + 2000, &e), e);
            CHECK_EQ(m.count, 2);
        }
        crash(&m, SIM_CRASH_KILL);
        sim_disk_free(m.disk);
        if (!was_empty) {
            CHECK(effect > 3); /* at least three iterations left the journal empty */
            return;
        }
    }
}

TEST(eventual_journal_begins_and_removes_files)
{
    struct machine m = { 0 };
    struct err e = { 0 };
    uint64_t first, file;
    prepare(&m, 1);
    CHECK_EQ(write_two(&m, 0, 3 << 20, &first), ERR_OK);
    CHECK_EQ(write_two(&m, 2, 100, &file), ERR_OK);
    CHECK(file > first); /* the first batch has filled its file */
    crash(&m, SIM_CRASH_LOSE);
    CHECK_OK(boot(&m, 2, &e), e);
    CHECK_EQ(m.count, 4);
    CHECK_EQ(write_two(&m, 4, 100, &first), ERR_OK);
    CHECK(first > file); /* after a restart, batches go to a new file */
    CHECK_OK(eventual_journal_remove(m.journal, file, &e), e);
    CHECK_OK(eventual_journal_remove(m.journal, file, &e), e); /* it may be gone already */
    crash(&m, SIM_CRASH_KILL);
    sim_disk_free(m.disk);
}

TEST(eventual_journal_does_not_get_a_file_back_once_its_removal_is_synced)
{
    struct machine m = { 0 };
    struct err e = { 0 };
    uint64_t file;
    prepare(&m, 1);
    CHECK_EQ(write_two(&m, 0, 100, &file), ERR_OK);
    eventual_journal_end_file(m.journal);
    CHECK_OK(eventual_journal_remove(m.journal, file, &e), e);
    CHECK_OK(eventual_journal_sync_removals(m.journal, &e), e);
    crash(&m, SIM_CRASH_LOSE);
    CHECK_OK(boot(&m, 2, &e), e);
    CHECK_EQ(m.count, 0);
    crash(&m, SIM_CRASH_KILL);
    sim_disk_free(m.disk);
}

/* Each iteration corrupts one byte of a journal file with three batches, and opens the journal again. The open must
 * report DATA_LOSS, or drop at most the last batch, which could be a torn write. */
TEST(d34_eventual_journal_tells_damage_from_a_torn_end)
{
    static const char path[] = "/store/eventual/0000000000000001.log";
    enum { BATCHES_END = 32 + 3 * 48 }; /* a head and three batches; zeros follow */
    struct buf intact_file = { 0 };
    struct err e = { 0 };
    unsigned losses = 0;
    for (size_t at = 0; at < BATCHES_END; at += 3) {
        struct machine m = { 0 };
        struct env_file *file;
        uint64_t file_id;
        prepare(&m, 1);
        for (unsigned i = 0; i < 3; i++)
            CHECK_EQ(write_two(&m, 2 * i, 9, &file_id), ERR_OK);
        if (at == 0)
            CHECK_OK(env_read_file(m.env, path, 1 << 20, &intact_file, &e), e);
        uint8_t byte = intact_file.data[at] ^ 0x10;
        struct bytes one = bytes_from(&byte, 1);
        CHECK_OK(env_file_open(m.env, path, ENV_OPEN_WRITE, &file, &e), e);
        CHECK_OK(env_file_write(file, at, &one, 1, &e), e);
        env_file_close(file);
        crash(&m, SIM_CRASH_KILL);
        err_t rc = boot(&m, 2, &e);
        /* damage in the last batch looks like an incomplete write, so this batch may be ignored */
        CHECK(rc == ERR_DATA_LOSS || m.count == 6 || m.count == 4);
        losses += rc == ERR_DATA_LOSS;
        if (at >= 32 && at < 74) /* the first batch, without the zeros after it */
            CHECK_EQ(rc, ERR_DATA_LOSS);
        e = (struct err){ 0 };
        crash(&m, SIM_CRASH_KILL);
        sim_disk_free(m.disk);
    }
    CHECK(losses > 20);
    buf_free(&intact_file);
}

/* The last batch of a file is synced before the journal begins the next file. So if this batch is damaged, the disk has
 * lost data: it cannot be a torn write. */
TEST(eventual_journal_finds_damage_at_the_end_of_a_full_file)
{
    static const char path[] = "/store/eventual/0000000000000001.log";
    for (unsigned intact = 0; intact < 2; intact++) {
        struct machine m = { 0 };
        struct err e = { 0 };
        struct env_file *file;
        uint64_t file_id = 0;
        unsigned written = 0;
        prepare(&m, 1);
        /* writes until the journal has begun its second file */
        for (; file_id < 2; written += 2)
            CHECK_EQ(write_two(&m, written, 1 << 20, &file_id), ERR_OK);
        struct bytes one = BYTES("x");
        CHECK_OK(env_file_open(m.env, path, ENV_OPEN_WRITE, &file, &e), e);
        if (!intact) /* damages the second of the file's two batches of 2 MiB */
            CHECK_OK(env_file_write(file, 3 << 20, &one, 1, &e), e);
        env_file_close(file);
        crash(&m, SIM_CRASH_KILL);
        err_t rc = boot(&m, 2, &e);
        CHECK_EQ(rc, intact ? ERR_OK : ERR_DATA_LOSS);
        if (intact)
            CHECK_EQ(m.count, written);
        else
            CHECK_CONTAINS(e.msg, path);
        crash(&m, SIM_CRASH_KILL);
        sim_disk_free(m.disk);
    }
}

/* A process writes a batch, and is killed before the sync. The next process reads this batch, and begins another file.
 * The batch must then survive a power cut. Otherwise the gap between the two files would look like damage. */
TEST(eventual_journal_does_not_mistake_a_power_cut_for_damage)
{
    enum { FULL = 3 << 20 };
    for (uint64_t effect = 1, wrote_all = 0; !wrote_all; effect++) {
        struct machine m = { 0 };
        struct err e = { 0 };
        uint64_t file;
        prepare(&m, effect);
        CHECK_EQ(write_two(&m, 0, 9, &file), ERR_OK);
        sim_disk_stop_at(m.disk, sim_disk_effects(m.disk) + effect);
        wrote_all = write_two(&m, 2, FULL, &file) == ERR_OK;
        crash(&m, SIM_CRASH_KILL);
        CHECK_OK(boot(&m, effect + 1000, &e), e);
        unsigned count = m.count;
        CHECK_EQ(write_two(&m, count, 9, &file), ERR_OK);
        crash(&m, SIM_CRASH_LOSE);
        CHECK_OK(boot(&m, effect + 2000, &e), e);
        CHECK_EQ(m.count, count + 2);
        crash(&m, SIM_CRASH_KILL);
        sim_disk_free(m.disk);
    }
}

/* After a failed sync a batch is only in the page cache. Another sync does not write it, because the kernel regards its
 * pages as written. The next process reads this batch, and begins another file. The batch must then survive a power
 * cut. Otherwise the gap between the two files would look like damage. */
TEST(eventual_journal_does_not_mistake_a_failed_sync_for_damage)
{
    struct machine m = { 0 };
    struct err e = { 0 };
    uint64_t file;
    prepare(&m, 9);
    CHECK_EQ(write_two(&m, 0, 9, &file), ERR_OK);
    sim_disk_plan_fault(m.disk, SIM_FAULT_SYNC, "eventual", /* nth */ 1);
    CHECK_EQ(write_two(&m, 2, 9, &file), ERR_IO);
    crash(&m, SIM_CRASH_KILL);
    CHECK_OK(boot(&m, 10, &e), e);
    CHECK_EQ(m.count, 4);
    CHECK_EQ(write_two(&m, 4, 9, &file), ERR_OK);
    crash(&m, SIM_CRASH_LOSE);
    CHECK_OK(boot(&m, 11, &e), e);
    CHECK_EQ(m.count, 6);
    crash(&m, SIM_CRASH_KILL);
    sim_disk_free(m.disk);
}

TEST(eventual_journal_goes_on_after_a_full_disk)
{
    struct machine m = { 0 };
    struct err e = { 0 };
    uint64_t file;
    prepare(&m, 1);
    for (unsigned i = 0; i < BATCHES; i++) {
        sim_disk_plan_fault(m.disk, SIM_FAULT_FULL, /* any path */ "", /* nth */ 1);
        err_t rc = write_two(&m, 2 * i, 500 - 20 * i, &file);
        CHECK(rc == ERR_DISK_FULL || rc == ERR_OK); /* OK: only zeros after the batch are missing */
        if (rc != ERR_OK)
            CHECK_EQ(write_two(&m, 2 * i, 90, &file), ERR_OK);
    }
    crash(&m, SIM_CRASH_RANDOM);
    CHECK_OK(boot(&m, 2, &e), e);
    CHECK_EQ(m.count, 2 * BATCHES);
    crash(&m, SIM_CRASH_KILL);
    sim_disk_free(m.disk);
}

/* The disk becomes full within the batch, or within the zeros after it. If the write returns ERR_DISK_FULL, a restart
 * must not find the batch, because this error tells the caller that nothing was written. */
TEST(eventual_journal_has_no_refused_batch_after_a_kill)
{
    for (uint64_t seed = 1; seed <= 20; seed++) {
        struct machine m = { 0 };
        struct err e = { 0 };
        uint64_t file;
        prepare(&m, seed);
        CHECK_EQ(write_two(&m, 0, 300 << 10, &file), ERR_OK);
        sim_disk_plan_fault(m.disk, SIM_FAULT_FULL, /* any path */ "", /* nth */ 1);
        err_t rc = write_two(&m, 2, 300 << 10, &file);
        CHECK(rc == ERR_OK || rc == ERR_DISK_FULL);
        crash(&m, SIM_CRASH_KILL);
        CHECK_OK(boot(&m, seed + 1000, &e), e);
        CHECK_EQ(m.count, rc == ERR_OK ? 4 : 2);
        crash(&m, SIM_CRASH_KILL);
        sim_disk_free(m.disk);
    }
}

static err_t find_nothing(void *user, uint64_t file, struct bytes body)
{
    (void)user, (void)file, (void)body;
    return ERR_NOT_FOUND;
}

/* A journal that was read only in part must not open: its next file would replace one that has acknowledged writes. */
TEST(eventual_journal_does_not_take_an_error_of_reading_for_a_missing_folder)
{
    struct machine m = { 0 };
    struct err e = { 0 };
    struct eventual_journal *again = NULL;
    uint64_t file;
    prepare(&m, 1);
    CHECK_EQ(write_two(&m, 0, 9, &file), ERR_OK);
    CHECK_EQ(eventual_journal_open(m.env, "/store", find_nothing, NULL, &again, &e), ERR_NOT_FOUND);
    crash(&m, SIM_CRASH_KILL);
    sim_disk_free(m.disk);
}

TEST_MAIN()
