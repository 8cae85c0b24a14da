/* What a store records about damage and hidden ranges. The first byte chooses the record, and the rest is its content.
 * The store must refuse to start with a reason, or answer reads and start again. */
#include "storage/damage.h"

#include "base/codec.h"
#include "base/crc32c.h"
#include "base/must.h"
#include "fuzz.h"
#include "layout.h"
#include "sim_world/disk.h"
#include "sim_world/world.h"
#include "storage/engine_mem.h"

enum record { HOLES, HIDDEN_RANGE, REGIONS, SALVAGED, RECORDS };

static bool has_other_replicas(struct bytes meta)
{
    return meta.len > 1;
}

static void put_row(struct env *env, enum engine_family family, struct bytes key,
                    struct bytes value)
{
    struct engine *engine;
    uint64_t last;
    must(engine_mem.open(env, &(struct engine_config){ .path = "/store/db" }, &engine, NULL));
    struct engine_batch *batch = engine_mem.batch_new(engine);
    engine_mem.put(batch, family, key, value);
    must(engine_mem.last(engine, &last, NULL));
    must(engine_mem.write(engine, batch, last + 1, NULL));
    must(engine_mem.flush(engine, NULL));
    engine_mem.batch_free(batch);
    engine_mem.close(engine);
}

static void put_record(struct env *env, enum record record, struct bytes in)
{
    struct buf file = { 0 };
    struct bytes key;
    uint8_t crc[4];
    if (record == HOLES) {
        put_row(env, ENGINE_RAFT_STATE, BYTES(LAYOUT_HOLES_KEY), in);
    } else if (record == HIDDEN_RANGE) {
        FUZZ_CHECK(take_bytes(&in, (in.len + 1) / 2, &key));
        put_row(env, ENGINE_TICK, key, in);
    } else if (record == REGIONS) {
        store_u32(crc, crc32c(0, in));
        must_append(&file, bytes_from(crc, sizeof crc));
        must_append(&file, in);
        must(env_write_file(env, "/store/REGIONS", buf_bytes(&file), NULL));
        must(env_rename(env, "/store/db/CURRENT", "/store/db/lost", NULL));
        must(storage_order_salvage(env, "/store", /* running */ NULL, NULL));
    } else {
        must(env_write_file(env, "/store/SALVAGED", in, NULL));
        must(env_write_file(env, "/store/DAMAGED", in, NULL));
        if (in.len % 2 == 1)
            must(env_write_file(env, "/store/" STORAGE_ORDER, in, NULL));
        must_printf(&file, "IO error: /store/db/CURRENT ");
        must_append(&file, in);
        must(env_write_file(env, "/store/UNREADABLE", buf_bytes(&file), NULL));
    }
    buf_free(&file);
}

static void use(struct storage *store)
{
    const struct storage_range all = { .end_unbounded = true, .region = 1 };
    struct buf value = { 0 };
    struct err e = { 0 };
    enum storage_loss loss = storage_loss(store, &all, &e);
    err_t rc = storage_get_raw(store, 1, BYTES("k"), &value, &e);
    FUZZ_CHECK(rc == ERR_NOT_FOUND || (rc == ERR_DATA_LOSS && loss != STORAGE_WHOLE));
    (void)storage_loss_width(store, &all);
    storage_accept_loss(store, &all);
    FUZZ_CHECK(storage_get_raw(store, 1, BYTES("k"), &value, &e) == ERR_NOT_FOUND);
    FUZZ_CHECK(storage_save_holes(store, &e) == ERR_OK);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    if (len < 2)
        return 0;
    struct sim_disk *disk = sim_disk_new(/* seed */ 1);
    struct sim_world *world = sim_world_new(/* seed */ 1, disk);
    struct env *env = sim_world_env(world);
    struct storage_config config = { .path = "/store",
                                     .engine = &engine_mem,
                                     .segment_bytes = 64 << 10,
                                     .spare_segments = 1,
                                     .has_other_replicas = has_other_replicas };
    struct storage_ident ident = { .store_id = 7, .incarnation = 1 };
    struct storage *store;
    struct err e = { 0 };
    must(storage_init(env, &config, &ident, NULL, &e));
    put_record(env, data[0] % RECORDS, bytes_from(data + 1, len - 1));
    if (storage_open(env, &config, &store, &e) == ERR_OK) {
        use(store);
        FUZZ_CHECK(storage_close(store) == ERR_OK);
        FUZZ_CHECK(storage_open(env, &config, &store, &e) == ERR_OK);
        storage_abandon(store);
    } else {
        FUZZ_CHECK(e.msg[0] != '\0');
    }
    sim_world_close(world);
    sim_disk_free(disk);
    return 0;
}
