#include "config/machine.h"

#include "base/test.h"
#include "config/load.h"

TEST(config_machine_gives_each_store_its_ports_directory_and_memory)
{
    struct config c, store;
    struct err e = { 0 };
    CHECK_OK(config_load(
                 &(struct config_sources){
                     .text = BYTES(
                         "return { data_dir = '/d', address = '0.0.0.0:7700',"
                         "advertise_address = 'db1:8800', memory_bytes = '3GiB',"
                         "console = { address = 'unix:/run/c' }, http = { address = '[::1]:0' },"
                         "redis = { address = '127.0.0.1:6379' }, cluster = { join = 'db2:1' },"
                         "machine = { stores = 3, data_dirs = '/e' } }"),
                     .name = "n.lua" },
                 &c, NULL, &e),
             e);
    config_machine_store(&c, 0, &store);
    CHECK_EQ(store.memory_bytes, 1 << 30);
    CHECK_BYTES(BYTES(store.cluster.join), BYTES("db2:1"));
    config_machine_store(&c, 1, &store);
    CHECK_BYTES(BYTES(store.data_dir), BYTES("/e"));
    config_machine_store(&c, 2, &store);
    const char *const pairs[][2] = {
        { store.data_dir, "/d/store-3" },         { store.address, "0.0.0.0:7702" },
        { store.advertise_address, "db1:8802" },  { store.console.address, "unix:/run/c-3" },
        { store.http.address, "[::1]:0" },        { store.redis.address, "127.0.0.1:6381" },
        { store.cluster.join, "db1:8800,db2:1" }, { store.redis.advertise_address, "" },
    };
    for (size_t i = 0; i < sizeof pairs / sizeof *pairs; i++)
        CHECK_BYTES(BYTES(pairs[i][0]), BYTES(pairs[i][1]));
}

TEST(config_machine_refuses_what_several_stores_cannot_use)
{
    static const char *const mistakes[][2] = {
        { "machine = { stores = 3 }", "memory_bytes: is for all 3 stores" },
        { "machine = { data_dirs = 'b' }", "raise machine.stores" },
        { "machine = { stores = 2, data_dirs = 'data' }", "gives two stores \"data\"" },
        { "machine = { stores = 2 }, address = '127.0.0.1:0'", "with a fixed port" },
        { "machine = { stores = 2 }, address = '0.0.0.0:1'", "set advertise_address" },
        { "machine = { stores = 2 }, address = '127.0.0.1:65535'", "above 65535" },
        { "machine = { stores = 2 }, redis = { address = '127.0.0.1:7779' }", "at least 2 apart" },
        { "machine = { stores = 2 }, role = 'gateway'", "a gateway has no stores" },
        { "machine = { stores = 2 }, cluster = { labels = ('a=b,'):rep(8) }", "leaves no room" },
        { "cluster = { labels = 'machine id=1' }", "choose another name" },
    };
    for (size_t i = 0; i < sizeof mistakes / sizeof *mistakes; i++) {
        struct config c;
        struct err e = { 0 };
        char text[200];
        snprintf(text, sizeof text, "return { %s }", mistakes[i][0]);
        CHECK_EQ(config_load(&(struct config_sources){ .text = BYTES(text), .name = "n.lua" }, &c,
                             NULL, &e),
                 ERR_INVALID_ARGUMENT);
        CHECK_CONTAINS(e.msg, mistakes[i][1]);
    }
}

TEST(config_machine_leaves_all_names_without_a_space_to_the_user)
{
    struct config c;
    struct err e = { 0 };
    CHECK_OK(
        config_load(
            &(struct config_sources){
                .text = BYTES("return { cluster = { labels = '_machine=a' } }"), .name = "n.lua" },
            &c, NULL, &e),
        e);
}

TEST_MAIN()
