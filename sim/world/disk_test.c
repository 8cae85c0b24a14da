/* The simulated disk keeps synced data, may lose unsynced data, and counts its faults. */
#include "base/test.h"

#include "sim_world/world.h"

enum { ALWAYS_PPM = 1000000 }; /* a fault rate: the fault occurs at every operation */

struct fixture {
    struct sim_disk *disk;
    struct sim_world *world;
    struct env *env;
    struct err e;
};

static void start(struct fixture *f, uint64_t seed)
{
    *f = (struct fixture){ .disk = sim_disk_new(seed) };
    f->world = sim_world_new(seed, f->disk);
    f->env = sim_world_env(f->world);
}

static void end(struct fixture *f)
{
    sim_world_close(f->world);
    sim_disk_free(f->disk);
}

/* Crashes the simulated machine and starts a new one on the same disk. */
static void reboot(struct fixture *f, enum sim_crash how)
{
    sim_world_crash(f->world, how);
    sim_world_close(f->world);
    f->world = sim_world_new(/* seed */ 99, f->disk);
    f->env = sim_world_env(f->world);
}

static struct env_file *open_file(struct fixture *f, const char *path, unsigned flags)
{
    struct env_file *file = NULL;
    CHECK_OK(env_file_open(f->env, path, flags | ENV_OPEN_READ | ENV_OPEN_WRITE, &file, &f->e),
             f->e);
    return file;
}

static void write_file(struct fixture *f, struct env_file *file, uint64_t offset, const char *text)
{
    struct bytes b = BYTES(text);
    CHECK_OK(env_file_write(file, offset, &b, 1, &f->e), f->e);
}

/* Creates a file with durable content. Its name is durable too if the file is in the root directory. */
static struct env_file *durable_file(struct fixture *f, const char *path, const char *text)
{
    struct env_file *file = open_file(f, path, ENV_OPEN_CREATE);
    write_file(f, file, 0, text);
    CHECK_OK(env_file_sync(file, &f->e), f->e);
    CHECK_OK(env_dir_sync(f->env, "/", &f->e), f->e);
    return file;
}

static void check_content(struct fixture *f, const char *path, const char *want)
{
    struct buf have = { 0 };
    CHECK_OK(env_read_file(f->env, path, 1 << 20, &have, &f->e), f->e);
    CHECK_BYTES(buf_bytes(&have), BYTES(want));
    buf_free(&have);
}

static bool exists(struct fixture *f, const char *path)
{
    bool is_dir;
    uint64_t size;
    return env_stat(f->env, path, &is_dir, &size, NULL) == ERR_OK;
}

TEST(disk_crash_loses_only_what_was_not_synced)
{
    static const enum sim_crash all[] = { SIM_CRASH_KILL,   SIM_CRASH_KEEP,    SIM_CRASH_LOSE,
                                          SIM_CRASH_PREFIX, SIM_CRASH_SECTORS, SIM_CRASH_RANDOM };
    for (size_t i = 0; i < sizeof all / sizeof all[0]; i++) {
        for (uint64_t seed = 0; seed < 20; seed++) {
            struct fixture f;
            start(&f, seed);
            struct env_file *file = durable_file(&f, "a", "synced ");
            write_file(&f, file, 7, "unsynced");
            CHECK_EQ(sim_disk_unsynced_bytes(f.disk), 8);
            env_file_close(file);
            reboot(&f, all[i]);
            struct buf have = { 0 };
            CHECK_OK(env_read_file(f.env, "a", 100, &have, &f.e), f.e);
            CHECK(have.len >= 7 && memcmp(have.data, "synced ", 7) == 0);
            if (all[i] == SIM_CRASH_KILL || all[i] == SIM_CRASH_KEEP)
                CHECK_EQ(have.len, 15);
            if (all[i] == SIM_CRASH_LOSE)
                CHECK_EQ(have.len, 7);
            buf_free(&have);
            end(&f);
        }
    }
}

TEST(disk_kill_leaves_unsynced_bytes_unsynced)
{
    struct fixture f;
    start(&f, 1);
    struct env_file *file = durable_file(&f, "a", "old");
    write_file(&f, file, 0, "new");
    env_file_close(file);
    reboot(&f, SIM_CRASH_KILL);
    check_content(&f, "a", "new");
    reboot(&f, SIM_CRASH_LOSE);
    check_content(&f, "a", "old");
    end(&f);
}

TEST(disk_name_without_dir_sync_may_be_lost)
{
    struct fixture f;
    start(&f, 1);
    env_file_close(durable_file(&f, "old", "1"));
    /* a create and a rename are lost without a dir_sync */
    struct env_file *file = open_file(&f, "new", ENV_OPEN_CREATE);
    write_file(&f, file, 0, "2");
    CHECK_OK(env_file_sync(file, &f.e), f.e); /* makes the content durable, but not the name */
    env_file_close(file);
    CHECK_OK(env_rename(f.env, "new", "old", &f.e), f.e);
    check_content(&f, "old", "2");
    reboot(&f, SIM_CRASH_LOSE);
    check_content(&f, "old", "1");
    CHECK(!exists(&f, "new"));
    /* a remove is lost without a dir_sync too */
    CHECK_OK(env_remove(f.env, "old", &f.e), f.e);
    reboot(&f, SIM_CRASH_LOSE);
    check_content(&f, "old", "1");
    /* after a dir_sync the remove is durable */
    CHECK_OK(env_remove(f.env, "old", &f.e), f.e);
    CHECK_OK(env_dir_sync(f.env, ".", &f.e), f.e);
    reboot(&f, SIM_CRASH_LOSE);
    CHECK(!exists(&f, "old"));
    end(&f);
}

/* Wherever a crash interrupts env_write_file(), the file has its whole old content or the whole new one. */
TEST(disk_write_file_is_atomic_at_every_effect)
{
    unsigned old_runs = 0, new_runs = 0;
    for (uint64_t seed = 0; seed < 50; seed++) {
        for (uint64_t stop = 1;; stop++) {
            struct fixture f;
            start(&f, seed);
            CHECK_OK(env_write_file(f.env, "a", BYTES("old"), &f.e), f.e);
            uint64_t before = sim_disk_effects(f.disk);
            sim_disk_stop_at(f.disk, before + stop);
            err_t rc = env_write_file(f.env, "a", BYTES("newer"), &f.e);
            bool stopped = sim_disk_stopped(f.disk);
            CHECK_EQ(rc, stopped ? ERR_IO : ERR_OK);
            reboot(&f, SIM_CRASH_RANDOM);
            struct buf have = { 0 };
            CHECK_OK(env_read_file(f.env, "a", 100, &have, &f.e), f.e);
            bool is_new = bytes_equal(buf_bytes(&have), BYTES("newer"));
            CHECK(is_new || bytes_equal(buf_bytes(&have), BYTES("old")));
            if (!stopped)
                CHECK(is_new);
            *(is_new ? &new_runs : &old_runs) += 1;
            buf_free(&have);
            end(&f);
            if (!stopped)
                break;
        }
    }
    CHECK(old_runs > 50 && new_runs > 50); /* both outcomes must occur */
}

TEST(disk_torn_write_ends_at_a_sector)
{
    enum { SECTORS = 8 };
    unsigned partial_runs = 0, out_of_order_runs = 0;
    for (uint64_t seed = 0; seed < 200; seed++) {
        struct fixture f;
        start(&f, seed);
        struct env_file *file = open_file(&f, "log", ENV_OPEN_CREATE);
        char text[SECTORS * SIM_SECTOR + 1];
        /* durable sectors of 'o' (old) are overwritten with 'n' (new), without a sync */
        memset(text, 'o', sizeof text - 1);
        text[sizeof text - 1] = '\0';
        write_file(&f, file, 0, text);
        CHECK_OK(env_file_sync(file, &f.e), f.e);
        CHECK_OK(env_dir_sync(f.env, "/", &f.e), f.e);
        memset(text, 'n', sizeof text - 1);
        write_file(&f, file, 0, text);
        env_file_close(file);
        reboot(&f, seed % 2 == 0 ? SIM_CRASH_PREFIX : SIM_CRASH_SECTORS);
        struct buf have = { 0 };
        CHECK_OK(env_read_file(f.env, "log", sizeof text, &have, &f.e), f.e);
        CHECK_EQ(have.len, SECTORS * SIM_SECTOR);
        unsigned new_sectors = 0;
        bool has_old = false, new_after_old = false;
        for (size_t sector = 0; sector < SECTORS; sector++) {
            /* the whole sector is old, or new */
            for (size_t i = 1; i < SIM_SECTOR; i++)
                CHECK_EQ(have.data[sector * SIM_SECTOR + i], have.data[sector * SIM_SECTOR]);
            bool is_new = have.data[sector * SIM_SECTOR] == 'n';
            new_after_old = new_after_old || (is_new && has_old);
            has_old = has_old || !is_new;
            new_sectors += is_new;
        }
        if (seed % 2 == 0)
            CHECK(!new_after_old); /* the new sectors are a prefix */
        partial_runs += new_sectors > 0 && new_sectors < SECTORS;
        out_of_order_runs += new_after_old;
        buf_free(&have);
        end(&f);
    }
    CHECK(partial_runs > 50 && out_of_order_runs > 20);
}

/* Two unsynced writes to one sector: the second one never survives without the first. */
TEST(disk_sector_is_in_one_of_its_versions)
{
    bool seen[3] = { false };
    for (uint64_t seed = 0; seed < 100; seed++) {
        struct fixture f;
        start(&f, seed);
        struct env_file *file = durable_file(&f, "a", "0000");
        write_file(&f, file, 0, "11");
        write_file(&f, file, 2, "22");
        env_file_close(file);
        reboot(&f, SIM_CRASH_SECTORS);
        struct buf have = { 0 };
        CHECK_OK(env_read_file(f.env, "a", 100, &have, &f.e), f.e);
        static const char *const versions[] = { "0000", "1100", "1122" };
        bool is_a_version = false;
        for (size_t i = 0; i < 3; i++)
            if (bytes_equal(buf_bytes(&have), BYTES(versions[i])))
                is_a_version = seen[i] = true;
        CHECK(is_a_version);
        buf_free(&have);
        end(&f);
    }
    CHECK(seen[0] && seen[1] && seen[2]);
}

TEST(disk_sync_after_a_failed_sync_reports_success)
{
    struct fixture f;
    start(&f, 1);
    struct env_file *file = durable_file(&f, "a", "old");
    write_file(&f, file, 0, "new");
    sim_disk_plan_fault(f.disk, SIM_FAULT_SYNC, "a", /* nth */ 1);
    CHECK_EQ(env_file_sync(file, &f.e), ERR_IO);
    CHECK_OK(env_file_sync(file, &f.e), f.e); /* this success is misleading: the data is lost */
    check_content(&f, "a", "new");
    CHECK_EQ(sim_disk_fault_count(f.disk, SIM_FAULT_SYNC), 1);
    env_file_close(file);
    reboot(&f, SIM_CRASH_KEEP);
    check_content(&f, "a", "old");
    end(&f);
}

TEST(disk_lying_sync_makes_nothing_durable)
{
    struct fixture f;
    start(&f, 1);
    struct env_file *file = durable_file(&f, "a", "old");
    write_file(&f, file, 0, "new");
    sim_disk_set_fault_rate(f.disk, SIM_FAULT_LIE, ALWAYS_PPM);
    CHECK_OK(env_file_sync(file, &f.e), f.e);
    env_file_close(file);
    CHECK_EQ(sim_disk_fault_count(f.disk, SIM_FAULT_LIE), 1);
    reboot(&f, SIM_CRASH_LOSE);
    check_content(&f, "a", "old");
    end(&f);
}

TEST(disk_failed_writes_leave_a_prefix)
{
    bool some_written = false, none_written = false;
    for (uint64_t seed = 0; seed < 50; seed++) {
        struct fixture f;
        start(&f, seed);
        struct env_file *file = durable_file(&f, "a", "");
        struct bytes b = BYTES("123");
        sim_disk_plan_fault(f.disk, SIM_FAULT_WRITE, NULL, /* nth */ 2);
        CHECK_OK(env_file_write(file, 0, &b, 1, &f.e), f.e);
        CHECK_EQ(env_file_write(file, 3, &b, 1, &f.e), ERR_IO);
        uint64_t size;
        CHECK_OK(env_file_size(file, &size, &f.e), f.e);
        CHECK(size >= 3 && size <= 6);
        some_written = some_written || size > 3;
        none_written = none_written || size == 3;
        env_file_close(file);
        end(&f);
    }
    CHECK(some_written && none_written);
}

TEST(disk_write_beyond_the_capacity_fails)
{
    struct fixture f;
    start(&f, 1);
    sim_disk_set_capacity(f.disk, 5);
    struct env_file *file = open_file(&f, "a", ENV_OPEN_CREATE);
    struct bytes b = BYTES("1234567");
    CHECK_EQ(env_file_write(file, 0, &b, 1, &f.e), ERR_DISK_FULL);
    uint64_t free_bytes, total;
    CHECK_OK(env_disk_free(f.env, "/", &free_bytes, &total, &f.e), f.e);
    CHECK_EQ(free_bytes, 0);
    CHECK_EQ(total, 5);
    CHECK_OK(env_file_truncate(file, 2, &f.e), f.e);
    CHECK_OK(env_disk_free(f.env, "/", &free_bytes, &total, &f.e), f.e);
    CHECK_EQ(free_bytes, 3);
    env_file_close(file);
    CHECK_OK(env_remove(f.env, "a", &f.e), f.e);
    CHECK_OK(env_dir_sync(f.env, "/", &f.e), f.e);
    CHECK_OK(env_disk_free(f.env, "/", &free_bytes, &total, &f.e), f.e);
    CHECK_EQ(free_bytes, 5);
    end(&f);
}

/* The gap before a write needs room too. */
TEST(disk_write_that_begins_beyond_the_capacity_writes_nothing)
{
    struct fixture f;
    start(&f, 1);
    sim_disk_set_capacity(f.disk, 5);
    struct env_file *file = open_file(&f, "a", ENV_OPEN_CREATE);
    struct bytes b = BYTES("12");
    uint64_t size;
    CHECK_EQ(env_file_write(file, 100, &b, 1, &f.e), ERR_DISK_FULL);
    CHECK_OK(env_file_size(file, &size, &f.e), f.e);
    CHECK_EQ(size, 0);
    env_file_close(file);
    end(&f);
}

/* Running out of inodes, file descriptors or space damages nothing: files keep their content, and later calls work
 * again. */
TEST(disk_shortages_change_nothing)
{
    struct fixture f;
    start(&f, 5);
    struct env_file *file = durable_file(&f, "/a", "text"), *other = NULL;
    /* no inode is free */
    sim_disk_set_fault_rate(f.disk, SIM_FAULT_INODE, ALWAYS_PPM);
    CHECK_EQ(env_file_open(f.env, "/b", ENV_OPEN_WRITE | ENV_OPEN_CREATE, &other, &f.e),
             ERR_DISK_FULL);
    CHECK_EQ(env_mkdir(f.env, "/b", &f.e), ERR_DISK_FULL);
    CHECK_EQ(env_rename(f.env, "/a", "/b", &f.e), ERR_DISK_FULL);
    CHECK_EQ(env_write_file(f.env, "/a", BYTES("new"), &f.e), ERR_DISK_FULL);
    check_content(&f, "/a", "text");
    sim_disk_set_fault_rate(f.disk, SIM_FAULT_INODE, 0);
    /* no file descriptor is free */
    sim_disk_set_fault_rate(f.disk, SIM_FAULT_DESCRIPTOR, ALWAYS_PPM);
    CHECK_EQ(env_file_open(f.env, "/a", ENV_OPEN_READ, &other, &f.e), ERR_RESOURCE_EXHAUSTED);
    CHECK_EQ(env_dir_sync(f.env, "/", &f.e), ERR_RESOURCE_EXHAUSTED);
    write_file(&f, file, 0, "open"); /* a file that is already open still works */
    sim_disk_set_fault_rate(f.disk, SIM_FAULT_DESCRIPTOR, 0);
    check_content(&f, "/a", "open");
    /* no space is free */
    sim_disk_set_fault_rate(f.disk, SIM_FAULT_FULL, ALWAYS_PPM);
    CHECK_EQ(env_write_file(f.env, "/c", BYTES("new"), &f.e), ERR_DISK_FULL);
    bool is_dir;
    uint64_t size;
    /* no temporary file is left */
    CHECK_EQ(env_stat(f.env, "/c.tmp", &is_dir, &size, &f.e), ERR_NOT_FOUND);
    env_file_close(file);
    end(&f);
}

TEST(disk_spared_path_has_no_random_faults)
{
    struct fixture f;
    struct env_file *file = NULL;
    start(&f, /* seed */ 1);
    sim_disk_set_fault_rate(f.disk, SIM_FAULT_INODE, ALWAYS_PPM);
    sim_disk_spare(f.disk, "mark");
    env_file_close(open_file(&f, "/mark.tmp", ENV_OPEN_CREATE));
    CHECK_EQ(env_file_open(f.env, "/other", ENV_OPEN_WRITE | ENV_OPEN_CREATE, &file, &f.e),
             ERR_DISK_FULL);
    end(&f);
}

TEST(disk_reads_can_fail_or_flip_a_bit)
{
    struct fixture f;
    start(&f, 1);
    struct env_file *file = durable_file(&f, "a", "abcd");
    char out[4];
    size_t got;
    sim_disk_plan_fault(f.disk, SIM_FAULT_READ, "a", /* nth */ 1);
    CHECK_EQ(env_file_read(file, 0, out, 4, &got, &f.e), ERR_IO);
    sim_disk_plan_fault(f.disk, SIM_FAULT_FLIP, "a", /* nth */ 1);
    CHECK_OK(env_file_read(file, 0, out, 4, &got, &f.e), f.e);
    unsigned flipped_bits = 0;
    for (size_t i = 0; i < 4; i++)
        flipped_bits += (unsigned)__builtin_popcount((unsigned char)(out[i] ^ "abcd"[i]));
    CHECK_EQ(flipped_bits, 1);
    CHECK_OK(env_file_read(file, 0, out, 4, &got, &f.e), f.e);
    CHECK(memcmp(out, "abcd", 4) == 0);
    env_file_close(file);
    end(&f);
}

TEST(disk_operations_fail_between_stop_and_crash)
{
    struct fixture f;
    start(&f, 1);
    struct env_file *file = durable_file(&f, "a", "old");
    /* the machine stops after the write below and before the sync, which is the second disk operation from now */
    sim_disk_stop_at(f.disk, sim_disk_effects(f.disk) + 2);
    write_file(&f, file, 0, "new");
    struct bytes b = BYTES("x");
    char out[3];
    size_t got;
    CHECK_EQ(env_file_sync(file, &f.e), ERR_IO);
    CHECK_EQ(env_file_write(file, 0, &b, 1, &f.e), ERR_IO);
    CHECK_EQ(env_file_read(file, 0, out, 3, &got, &f.e), ERR_IO);
    CHECK_EQ(env_remove(f.env, "a", &f.e), ERR_IO);
    CHECK(sim_world_crashed(f.world));
    sim_disk_crash(f.disk, SIM_CRASH_KEEP);
    /* a file that was opened before the crash cannot be used after it */
    CHECK_EQ(env_file_write(file, 0, &b, 1, &f.e), ERR_IO);
    env_file_close(file);
    check_content(&f, "a", "new");
    end(&f);
}

TEST(disk_lock_ends_with_a_crash)
{
    struct fixture f;
    start(&f, 1);
    struct env_file *a = durable_file(&f, "LOCK", ""), *b = open_file(&f, "LOCK", 0);
    CHECK_OK(env_file_lock(a, &f.e), f.e);
    CHECK_EQ(env_file_lock(b, &f.e), ERR_LOCKED);
    sim_disk_crash(f.disk, SIM_CRASH_KILL);
    struct env_file *c = open_file(&f, "LOCK", 0);
    CHECK_OK(env_file_lock(c, &f.e), f.e);
    env_file_close(a);
    env_file_close(b);
    env_file_close(c);
    end(&f);
}

TEST(disk_copy_is_independent_and_damage_is_exact)
{
    struct fixture f;
    start(&f, 1);
    CHECK_OK(env_mkdir(f.env, "d", &f.e), f.e);
    struct env_file *file = durable_file(&f, "d/a", "0123456789");
    write_file(&f, file, 4, "xyz");
    uint64_t offset, len;
    CHECK(sim_disk_last_write(f.disk, "d/a", &offset, &len));
    CHECK_EQ(offset, 4);
    CHECK_EQ(len, 3);
    CHECK_OK(env_file_sync(file, &f.e), f.e);
    CHECK_OK(env_dir_sync(f.env, "d", &f.e), f.e);
    env_file_close(file);

    /* damages the file on a copy of the disk */
    struct fixture g = { .disk = sim_disk_copy(f.disk, 7) };
    g.world = sim_world_new(7, g.disk);
    g.env = sim_world_env(g.world);
    CHECK_EQ(sim_disk_flip_bit(g.disk, "d/a", /* offset */ 0, /* bit */ 0), ERR_OK);
    CHECK_EQ(sim_disk_zero_bytes(g.disk, "d/a", /* offset */ 8, /* len */ 1), ERR_OK);
    CHECK_EQ(sim_disk_truncate_file(g.disk, "d/a", 9), ERR_OK);
    CHECK_EQ(sim_disk_flip_bit(g.disk, "d/b", 0, 0), ERR_NOT_FOUND);
    reboot(&g, SIM_CRASH_LOSE);
    struct buf have = { 0 };
    CHECK_EQ(sim_disk_read_file(g.disk, "d/a", &have), ERR_OK);
    /* the flipped bit has turned '0' into '1', the '8' is zeroed, and the '9' is cut off */
    CHECK_BYTES(buf_bytes(&have), bytes_from("1123xyz7\0", 9));
    buf_free(&have);
    CHECK_EQ(sim_disk_remove_name(g.disk, "d/a"), ERR_OK);
    CHECK(!exists(&g, "d/a"));
    end(&g);
    check_content(&f, "d/a", "0123xyz789"); /* the original is unchanged */
    end(&f);
}

TEST(disk_counts_faults_and_crashes)
{
    struct fixture f;
    start(&f, 1);
    struct env_file *file = durable_file(&f, "a", "old");
    sim_disk_plan_fault(f.disk, SIM_FAULT_SYNC, "a", /* nth */ 1);
    CHECK_EQ(env_file_sync(file, &f.e), ERR_IO);
    env_file_close(file);
    sim_disk_crash(f.disk, SIM_CRASH_KILL);
    for (int i = 0; i < 30; i++)
        sim_disk_crash(f.disk, SIM_CRASH_RANDOM);
    /* a random crash counts as the kind that it has chosen */
    CHECK_EQ(sim_disk_crash_count(f.disk, SIM_CRASH_RANDOM), 0);
    CHECK_EQ(sim_disk_crash_count(f.disk, SIM_CRASH_LOSE) +
                 sim_disk_crash_count(f.disk, SIM_CRASH_PREFIX) +
                 sim_disk_crash_count(f.disk, SIM_CRASH_SECTORS),
             30);
    CHECK_EQ(sim_disk_crash_count(f.disk, SIM_CRASH_KILL), 1);
    CHECK_EQ(sim_disk_fault_count(f.disk, SIM_FAULT_SYNC), 1);
    end(&f);
}

TEST(disk_same_seed_gives_same_history)
{
    uint64_t hash[3];
    for (int run = 0; run < 3; run++) {
        struct fixture f;
        start(&f, run == 2 ? 6 : 5); /* runs 0 and 1 have the same seed */
        sim_disk_set_fault_rate(f.disk, SIM_FAULT_WRITE, /* per_million */ 100000);
        for (int i = 0; i < 50; i++)
            (void)!env_write_file(f.env, i % 2 ? "a" : "b", BYTES("some text"), NULL);
        CHECK(sim_disk_fault_count(f.disk, SIM_FAULT_WRITE) > 0);
        hash[run] = sim_world_hash(f.world);
        end(&f);
    }
    CHECK(hash[0] == hash[1]);
    CHECK(hash[0] != hash[2]);
}

TEST_MAIN()
