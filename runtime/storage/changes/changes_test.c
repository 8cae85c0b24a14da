/* The change log has each change once and in order, or says that it does not. The key of a change is its number. */
#include "storage/changes.h"

#include "base/duration.h"
#include "store/store_int.h"
#include "testing/fixture.h"

enum { VALUE_BYTES = 300, BUFFER_BYTES = 16 << 10 };

static const struct storage_changes_policy waiting = { .is_on = true,
                                                       .saved = 1,
                                                       .buffer_bytes = BUFFER_BYTES,
                                                       .bytes_max = 8 << 20,
                                                       .room_bytes = UINT64_MAX };

static struct fixture keeping(uint64_t seed, const struct storage_changes_policy *policy)
{
    struct fixture f = fixture_ready(seed);
    storage_changes_set_policy(f.store, policy);
    storage_changes_sync(f.store);
    return f;
}

/* Returns the number of the first put that fails, or `end`. */
static unsigned put_sized(struct fixture *f, unsigned first, unsigned end, size_t value_bytes)
{
    uint8_t *value = calloc(1, value_bytes);
    struct err e = { 0 };
    for (; first < end; first++) {
        if (storage_put_raw(f->store, 1, bytes_from(&first, sizeof first),
                            bytes_from(value, value_bytes), &e) != ERR_OK ||
            (first % 16 == 0 && solo_maintain(f->store, &e) != ERR_OK))
            break;
        while (storage_changes_need_sync(f->store))
            storage_changes_sync(f->store);
    }
    free(value);
    return first;
}

static void put(struct fixture *f, unsigned first, unsigned end)
{
    CHECK_EQ(put_sized(f, first, end, VALUE_BYTES), end);
}

struct found {
    unsigned first, count;
    uint64_t last_stamp;
};

static bool count_change(void *user, const struct backup_change *change)
{
    struct found *found = user;
    unsigned number;
    memcpy(&number, change->row.key.data, sizeof number);
    found->first = found->count == 0 ? number : found->first;
    CHECK_EQ(number, found->first + found->count);
    found->last_stamp = change->stamp;
    return ++found->count % 7 != 0;
}

static uint64_t floor_of(struct fixture *f)
{
    struct buf notes = { 0 };
    uint64_t floor = storage_changes_notes(f->store, /* from */ 0, &notes);
    buf_free(&notes);
    return floor;
}

static err_t read_all(struct fixture *f, struct storage_changes_cursor cursor, struct found *ret)
{
    err_t rc = ERR_OK;
    *ret = (struct found){ 0 };
    while (rc == ERR_OK && cursor.position < cursor.end)
        rc = storage_changes_read(f->store, &cursor, count_change, ret, &(struct err){ 0 });
    return rc;
}

/* Returns the changes above the floor, which must be consecutive. */
static struct found kept(struct fixture *f)
{
    struct found found;
    CHECK_EQ(read_all(f, storage_changes_cursor(f->store, floor_of(f), UINT64_MAX), &found),
             ERR_OK);
    return found;
}

static void check_kept(struct fixture *f, unsigned first, unsigned end)
{
    struct found found = kept(f);
    CHECK_EQ(found.count, end - first);
    CHECK(found.count == 0 || found.first == first);
}

static void restart(struct fixture *f, enum sim_crash how)
{
    fixture_crash(f, how);
    fixture_reopen(f);
}

static bool has_directory(struct fixture *f)
{
    bool is_dir;
    uint64_t size;
    return env_stat(f->env, "/store/changes", &is_dir, &size, NULL) == ERR_OK;
}

TEST(changes_survive_a_crash_at_every_disk_operation)
{
    enum { PUTS = 100 };
    struct storage_changes_policy small_files = waiting;
    small_files.bytes_max = 128 << 10;
    for (unsigned effect = 1, done = 0; done < PUTS; effect++) {
        struct fixture f = keeping(effect, &small_files);
        sim_disk_stop_at(f.disk, sim_disk_effects(f.disk) + effect);
        done = put_sized(&f, 0, PUTS, VALUE_BYTES);
        restart(&f, (enum sim_crash)(effect % SIM_CRASH_COUNT));
        unsigned count = kept(&f).count; /* the put that has failed may be done */
        CHECK(count == done || count == done + 1);
        put(&f, count, count + 30);
        restart(&f, SIM_CRASH_SECTORS);
        check_kept(&f, 0, count + 30);
        fixture_free(&f);
    }
}

TEST(a_cursor_of_an_earlier_start_is_refused)
{
    struct fixture f = keeping(1, &waiting);
    struct found found;
    put(&f, 0, 10);
    struct storage_changes_cursor cursor = storage_changes_cursor(f.store, 0, UINT64_MAX);
    restart(&f, SIM_CRASH_KILL);
    CHECK_EQ(read_all(&f, cursor, &found), ERR_NOT_FOUND);
    fixture_free(&f);
}

TEST(a_read_of_old_changes_skips_later_files_also_after_a_restart)
{
    struct storage_changes_policy policy = waiting;
    policy.bytes_max = 512 << 10;
    struct fixture f = keeping(1, &policy);
    struct found found;
    put(&f, 0, 10);
    uint64_t to = kept(&f).last_stamp;
    put(&f, 10, 1000);
    restart(&f, SIM_CRASH_KILL);
    struct changes *c = &f.store->changes;
    CHECK(c->file_count > 5);
    uint64_t at;
    char *path = changes_path_at(c, c->files[3].offset, &at);
    CHECK_EQ(sim_disk_remove_name(f.disk, path), ERR_OK);
    free(path);
    CHECK_EQ(read_all(&f, storage_changes_cursor(f.store, 0, to), &found), ERR_OK);
    CHECK_EQ(found.count, 10);
    fixture_free(&f);
}

TEST(the_limit_drops_the_oldest_changes_and_their_files)
{
    struct storage_changes_policy policy = waiting;
    policy.bytes_max = 64 << 10;
    struct fixture f = keeping(1, &policy);
    put(&f, 0, 1000);
    struct storage_changes_stats stats = storage_changes_stats(f.store);
    CHECK(stats.waiting_bytes > 60 << 10 && stats.waiting_bytes <= 64 << 10);
    CHECK(stats.disk_bytes <= 70 << 10 && stats.dropped_bytes > 0);
    restart(&f, SIM_CRASH_LOSE);
    struct found found = kept(&f);
    CHECK(found.first > 0 && found.count > 150 && found.first + found.count == 1000);
    fixture_free(&f);
}

TEST(saved_changes_are_dropped_down_to_the_buffer)
{
    struct storage_changes_policy policy = waiting;
    struct fixture f = keeping(1, &policy);
    put(&f, 0, 500);
    policy.saved = kept(&f).last_stamp;
    put(&f, 500, 600);
    storage_changes_set_policy(f.store, &policy);
    struct found found = kept(&f);
    CHECK(found.first > 490 && found.first <= 500);
    CHECK_EQ(storage_changes_stats(f.store).dropped_bytes, 0);
    fixture_free(&f);
}

TEST(without_room_the_files_go_and_new_changes_stay_in_memory)
{
    struct storage_changes_policy policy = waiting;
    struct fixture f = keeping(1, &policy);
    put(&f, 0, 200);
    storage_changes_sync(f.store);
    policy.room_bytes = 0;
    storage_changes_set_policy(f.store, &policy);
    put(&f, 200, 240);
    CHECK_EQ(storage_changes_stats(f.store).disk_bytes, 0);
    check_kept(&f, 200, 240);
    put(&f, 240, 400);
    CHECK(storage_changes_stats(f.store).memory_bytes <= BUFFER_BYTES);
    restart(&f, SIM_CRASH_KILL);
    struct found found = kept(&f);
    CHECK(found.count == 0 || (found.first > 240 && found.first + found.count == 400));
    fixture_free(&f);
}

TEST(a_failed_write_or_sync_fails_no_put_and_loses_nothing)
{
    static const enum sim_fault faults[] = { SIM_FAULT_WRITE, SIM_FAULT_FULL, SIM_FAULT_SYNC,
                                             SIM_FAULT_INODE, SIM_FAULT_DESCRIPTOR };
    struct storage_changes_policy policy = waiting;
    policy.bytes_max = 128 << 10;
    for (unsigned i = 0; i < 4 * sizeof faults / sizeof *faults; i++) {
        struct fixture f = keeping(i, &policy);
        sim_disk_plan_fault(f.disk, faults[i / 4], "/changes/", /* nth */ 1 + i % 4);
        put(&f, 0, 200);
        CHECK_EQ(sim_disk_fault_count(f.disk, faults[i / 4]), 1);
        restart(&f, SIM_CRASH_SECTORS);
        check_kept(&f, 0, 200);
        fixture_free(&f);
    }
}

TEST(a_failed_sync_is_repeated_without_further_puts)
{
    for (unsigned is_stopped = 0; is_stopped <= 1; is_stopped++) {
        struct fixture f = keeping(1, &waiting);
        struct err e = { 0 };
        put(&f, 0, 200);
        storage_changes_sync(f.store);
        for (unsigned nth = 1; nth <= 4; nth++)
            sim_disk_plan_fault(f.disk, SIM_FAULT_SYNC, "/changes/", nth);
        put(&f, 200, 201);
        CHECK_OK(storage_make_durable(f.store, &e), e);
        sim_disk_cancel_faults(f.disk);
        CHECK(!storage_changes_stats(f.store).is_durable);
        if (is_stopped) {
            CHECK_EQ(storage_close(f.store), ERR_OK);
            f.store = NULL;
        } else {
            storage_changes_set_policy(f.store, &waiting);
            CHECK(storage_changes_need_sync(f.store));
            storage_changes_sync(f.store);
        }
        restart(&f, SIM_CRASH_LOSE);
        check_kept(&f, 0, 201);
        fixture_free(&f);
    }
}

TEST(a_sync_is_due_when_the_disk_has_room_again)
{
    struct storage_changes_policy policy = waiting;
    policy.room_bytes = 0;
    struct fixture f = keeping(1, &policy);
    put(&f, 0, 1);
    storage_changes_set_policy(f.store, &policy);
    CHECK(!storage_changes_need_sync(f.store));
    storage_changes_set_policy(f.store, &waiting);
    CHECK(storage_changes_need_sync(f.store));
    fixture_free(&f);
}

TEST(a_file_that_cannot_be_deleted_is_no_free_space_and_stops_nothing)
{
    struct storage_changes_policy policy = waiting;
    policy.bytes_max = 256 << 10;
    struct fixture f = keeping(1, &policy);
    put(&f, 0, 400);
    policy.saved = kept(&f).last_stamp;
    uint64_t at;
    char *path = changes_path_at(&f.store->changes, 0, &at);
    storage_changes_set_policy(f.store, &policy);
    for (unsigned nth = 1; nth <= 1000; nth++)
        sim_disk_plan_fault(f.disk, SIM_FAULT_NAME, path, nth);
    put(&f, 400, 450);
    struct storage_changes_stats stats = storage_changes_stats(f.store);
    CHECK(stats.is_durable && stats.disk_bytes < 2 * BUFFER_BYTES + (4 << 10));
    CHECK_EQ(storage_make_durable(f.store, &(struct err){ 0 }), ERR_OK);
    restart(&f, SIM_CRASH_KILL);
    struct found found = kept(&f);
    CHECK(found.count >= 45 && found.first + found.count == 450);
    CHECK(f.store->changes.files[0].is_stuck);
    sim_disk_cancel_faults(f.disk);
    storage_changes_sync(f.store);
    CHECK(f.store->changes.files[0].offset > 0);
    free(path);
    fixture_free(&f);
}

TEST(an_error_in_the_directory_drops_the_changes_but_fails_no_start)
{
    static const enum sim_fault faults[] = { SIM_FAULT_WRITE, SIM_FAULT_SYNC, SIM_FAULT_NAME };
    for (unsigned i = 0; i < 2 * sizeof faults / sizeof *faults; i++) {
        struct fixture f = keeping(i, &waiting);
        struct err e = { 0 };
        put(&f, 0, 100);
        CHECK_OK(storage_make_durable(f.store, &e), e);
        put(&f, 100, 110);
        storage_changes_sync(f.store);
        sim_disk_plan_fault(f.disk, faults[i / 2], "/changes", /* nth */ 1);
        restart(&f, SIM_CRASH_LOSE);
        CHECK_EQ(sim_disk_fault_count(f.disk, faults[i / 2]), 1);
        check_kept(&f, 100, 110);
        if (i % 2 == 1)
            CHECK_OK(storage_make_durable(f.store, &e), e);
        put(&f, 110, 120);
        restart(&f, SIM_CRASH_SECTORS);
        struct found found = kept(&f);
        CHECK(found.first <= 100 && found.first + found.count == 120);
        fixture_free(&f);
    }
}

TEST(a_start_keeps_the_floor_if_nothing_was_dropped)
{
    struct fixture f = keeping(1, &waiting);
    struct err e = { 0 };
    f.store->changes.newest = 5; /* as after an entry without changes */
    put(&f, 0, 1);
    CHECK_OK(storage_make_durable(f.store, &e), e);
    restart(&f, SIM_CRASH_LOSE);
    CHECK_EQ(floor_of(&f), 0);
    fixture_free(&f);
}

TEST(only_many_read_errors_for_a_long_time_drop_a_block)
{
    struct fixture f = keeping(1, &waiting);
    struct found found;
    unsigned failures = 0;
    put(&f, 0, 200);
    struct storage_changes_cursor cursor = storage_changes_cursor(f.store, 0, UINT64_MAX);
    sim_disk_set_fault_rate(f.disk, SIM_FAULT_READ, 1000000);
    for (; failures < 100 && read_all(&f, cursor, &found) == ERR_UNAVAILABLE; failures++)
        sim_world_run_for(f.world, 100 * SECOND);
    CHECK(failures > 2 && failures < 100 && floor_of(&f) > 0);
    fixture_free(&f);
}

TEST(a_corrupt_file_raises_the_floor_and_a_wrong_position_does_not)
{
    struct fixture f = keeping(1, &waiting);
    struct found found;
    uint64_t at;
    put(&f, 0, 200);
    struct storage_changes_cursor cursor = storage_changes_cursor(f.store, 0, UINT64_MAX),
                                  wrong = cursor;
    wrong.position += 5;
    CHECK_EQ(read_all(&f, wrong, &found), ERR_NOT_FOUND);
    sim_disk_plan_fault(f.disk, SIM_FAULT_READ, "/changes/", /* nth */ 1);
    CHECK_EQ(read_all(&f, cursor, &found), ERR_UNAVAILABLE);
    check_kept(&f, 0, 200);
    char *path = changes_path_at(&f.store->changes, 100 * VALUE_BYTES, &at);
    CHECK_EQ(sim_disk_flip_bit(f.disk, path, at, /* bit */ 0), ERR_OK);
    free(path);
    CHECK_EQ(read_all(&f, cursor, &found), ERR_NOT_FOUND);
    found = kept(&f);
    CHECK(found.first > 50 && found.first <= 100 && found.first + found.count == 200);
    fixture_free(&f);
}

TEST(new_changes_go_to_a_new_file_once_a_read_has_missed_the_open_one)
{
    struct fixture f = keeping(1, &waiting);
    struct found found;
    uint64_t at;
    put(&f, 0, 200);
    uint64_t from = kept(&f).last_stamp;
    char *path = changes_path_at(&f.store->changes, 0, &at);
    CHECK_EQ(f.store->changes.file_count, 1);
    CHECK_EQ(sim_disk_remove_name(f.disk, path), ERR_OK);
    free(path);
    CHECK_EQ(read_all(&f, storage_changes_cursor(f.store, 0, UINT64_MAX), &found), ERR_NOT_FOUND);
    put(&f, 200, 210);
    CHECK_EQ(read_all(&f, storage_changes_cursor(f.store, from, UINT64_MAX), &found), ERR_OK);
    CHECK_EQ(found.count, 10);
    fixture_free(&f);
}

TEST(a_change_may_be_larger_than_a_block)
{
    struct fixture f = fixture_new(1);
    struct err e = { 0 };
    f.config.segment_bytes = 4 << 20;
    CHECK_OK(fixture_init(&f, &e), e);
    fixture_reopen(&f);
    storage_changes_set_policy(f.store, &waiting);
    CHECK_EQ(put_sized(&f, 0, 3, CHANGES_BLOCK_BYTES_MAX), 3);
    restart(&f, SIM_CRASH_KILL);
    check_kept(&f, 0, 3);
    fixture_free(&f);
}

TEST(notes_survive_a_restart)
{
    struct fixture f = keeping(1, &waiting);
    struct storage_changes_note note = { .keys = { BYTES("a"), .end = BYTES("m") }, .since = 7 };
    struct buf notes = { 0 };
    struct err e = { 0 };
    storage_changes_add_note(f.store, &note);
    put(&f, 0, 1);
    CHECK_OK(storage_make_durable(f.store, &e), e);
    restart(&f, SIM_CRASH_LOSE);
    CHECK_EQ(storage_changes_notes(f.store, /* from */ 6, &notes), 0);
    struct bytes rest = buf_bytes(&notes);
    CHECK(storage_changes_next_note(&rest, &note) && rest.len == 0 && note.since == 7);
    CHECK_BYTES(note.keys.end, BYTES("m"));
    buf_free(&notes);
    fixture_free(&f);
}

TEST(too_many_notes_raise_the_floor)
{
    struct fixture f = keeping(1, &waiting);
    uint8_t key[4000] = { 0 };
    for (key[0] = 1; key[0] < 100; key[0]++)
        storage_changes_add_note(
            f.store,
            &(struct storage_changes_note){
                .keys = { bytes_from(key, sizeof key), .end = BYTES("z") }, .since = key[0] });
    CHECK(floor_of(&f) > 50 && floor_of(&f) < 99);
    fixture_free(&f);
}

TEST(changes_of_a_pause_in_keeping_are_below_the_floor)
{
    struct fixture f = keeping(1, &waiting);
    put(&f, 0, 100);
    storage_changes_set_policy(f.store, &(struct storage_changes_policy){ 0 });
    put(&f, 100, 200);
    CHECK(!has_directory(&f));
    storage_changes_set_policy(f.store, &waiting);
    put(&f, 200, 300);
    restart(&f, SIM_CRASH_KILL);
    check_kept(&f, 200, 300);
    fixture_free(&f);
}

TEST_MAIN()
