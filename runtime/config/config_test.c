#include "config/config.h"

#include <stdio.h>
#include <string.h>

#include "base/test.h"
#include "config/budget.h"

static struct config valid_config(void)
{
    struct config c;
    config_defaults(&c);
    strcpy(c.data_dir, "/var/lib/flotilla");
    return c;
}

TEST(config_defaults_pass_their_own_check)
{
    struct err e = { 0 };
    struct config c = valid_config();
    CHECK_OK(config_check(&c, &e), e);
}

TEST(config_check_names_option_and_remedy)
{
    struct err e = { 0 };
    struct config c = valid_config();
    c.data_dir[0] = 0;
    CHECK_EQ(config_check(&c, &e), ERR_INVALID_ARGUMENT);
    CHECK_CONTAINS(e.msg, "data_dir");

    c = valid_config();
    strcpy(c.address, "0.0.0.0:7700");
    CHECK_OK(config_check(&c, &e), e);
    CHECK(config_needs_certificates(&c));
    c.allow_remote = true;
    CHECK(!config_needs_certificates(&c));

    c = valid_config();
    strcpy(c.http.address, "192.168.1.1:80");
    CHECK_EQ(config_check(&c, &e), ERR_INVALID_ARGUMENT);
    CHECK_CONTAINS(e.msg, "http.address");

    c = valid_config();
    strcpy(c.console.address, "127.0.0.1:9");
    CHECK_EQ(config_check(&c, &e), ERR_INVALID_ARGUMENT);
    CHECK_CONTAINS(e.msg, "Unix socket");

    c = valid_config();
    strcpy(c.init.cluster_id, "00112233445566778899aabbccddeeff");
    CHECK_OK(config_check(&c, &e), e);
    strcpy(c.init.cluster_id, "00112233445566778899aabbccddeef"); /* 31 digits */
    CHECK_EQ(config_check(&c, &e), ERR_INVALID_ARGUMENT);

    c = valid_config();
    c.drain_ms = 5000;
    CHECK_EQ(config_check(&c, &e), ERR_INVALID_ARGUMENT);
    c = valid_config();
    c.storage.background_jobs = 2;
    CHECK_EQ(config_check(&c, &e), ERR_INVALID_ARGUMENT);
    c = valid_config();
    c.tso.count_max = (1 << 18) + 1;
    CHECK_EQ(config_check(&c, &e), ERR_INVALID_ARGUMENT);
    CHECK_CONTAINS(e.msg, "262144");
}

static struct config config_of_three_stores(void)
{
    struct config c = valid_config();
    strcpy(c.init.cluster_id, "00112233445566778899aabbccddeeff");
    strcpy(c.address, "127.0.0.1:7702");
    c.init.store_id = 2;
    c.cluster.count = 3;
    for (unsigned i = 0; i < 3; i++) {
        c.cluster.stores[i].id = i + 1;
        snprintf(c.cluster.stores[i].address, CONFIG_ADDRESS_MAX, "127.0.0.1:770%u", i + 1);
    }
    return c;
}

/* Checks that the config is refused, with a message that begins with `prefix` and contains `part`. */
static void check_refused(const struct config *c, const char *prefix, const char *part)
{
    struct err e = { 0 };
    CHECK_EQ(config_check(c, &e), ERR_INVALID_ARGUMENT);
    CHECK_EQ(strncmp(e.msg, prefix, strlen(prefix)), 0);
    CHECK_CONTAINS(e.msg, part);
}

TEST(config_check_knows_what_a_cluster_needs)
{
    struct err e = { 0 };
    struct config c = config_of_three_stores();
    CHECK_OK(config_check(&c, &e), e);
    CHECK_EQ(config_own_store(&c), &c.cluster.stores[1]);

    c.init.store_id = 4;
    CHECK(config_own_store(&c) == NULL);
    check_refused(&c, "cluster.stores ", "no store 4");
    c = config_of_three_stores();
    strcpy(c.address, "127.0.0.1:7700");
    check_refused(&c, "cluster.stores ", "write the same in both");
    c = config_of_three_stores();
    c.init.cluster_id[0] = 0;
    check_refused(&c, "init.cluster_id ", "on every node");

    c = config_of_three_stores();
    c.cluster.stores[2].id = 1;
    check_refused(&c, "cluster.stores ", "store 1 twice");
    c = config_of_three_stores();
    strcpy(c.cluster.stores[2].address, "127.0.0.1:7701");
    check_refused(&c, "cluster.stores ", "twice, for stores 1 and 3");
    c = config_of_three_stores();
    c.cluster.stores[0].id = 0;
    check_refused(&c, "cluster.stores ", "begin at 1");

    c = config_of_three_stores();
    /* a random port: the other nodes could not know it */
    strcpy(c.cluster.stores[0].address, "127.0.0.1:0");
    check_refused(&c, "cluster.stores ", "127.0.0.1:7701");
    strcpy(c.cluster.stores[0].address, "unix:/tmp/a");
    check_refused(&c, "cluster.stores ", "127.0.0.1:7701");
    strcpy(c.cluster.stores[0].address, "10.0.0.1:7701");
    CHECK_OK(config_check(&c, &e), e);
    CHECK(config_needs_certificates(&c));

    c.cluster.count = 0; /* a node that runs alone */
    CHECK(config_own_store(&c) == NULL);
    CHECK_OK(config_check(&c, &e), e);
}

TEST(config_check_knows_where_others_connect)
{
    struct err e = { 0 };
    struct config c = config_of_three_stores();
    c.allow_remote = true;
    strcpy(c.address, "0.0.0.0:7702"); /* cluster.stores has the address where others connect */
    CHECK_OK(config_check(&c, &e), e);
    strcpy(c.advertise_address, "127.0.0.1:7702");
    CHECK_OK(config_check(&c, &e), e);
    strcpy(c.advertise_address, "db2.example.org:7702");
    check_refused(&c, "cluster.stores ", "advertise_address is \"db2.example.org:7702\"");
    strcpy(c.cluster.stores[1].address, "db2.example.org:7702");
    CHECK_OK(config_check(&c, &e), e);
    /* 0.0.0.0 is allowed in cluster.stores, because stores on the same machine can connect to it */
    strcpy(c.cluster.stores[0].address, "0.0.0.0:7701");
    CHECK_OK(config_check(&c, &e), e);
    strcpy(c.cluster.stores[0].address, "unix:/tmp/db1");
    check_refused(&c, "cluster.stores ", "IP:PORT or HOST:PORT");

    /* a node that joins has no item in cluster.stores, so on 0.0.0.0 it needs advertise_address */
    c = valid_config();
    c.allow_remote = true;
    strcpy(c.address, "0.0.0.0:7700");
    strcpy(c.cluster.join, "10.0.0.1:7700");
    check_refused(&c, "address ", "set advertise_address");
    strcpy(c.advertise_address, "0.0.0.0:7700");
    check_refused(&c, "advertise_address ", "other nodes cannot connect to");
    strcpy(c.advertise_address, "db2:0");
    check_refused(&c, "advertise_address ", "other nodes cannot connect to");
    strcpy(c.advertise_address, "db2:7700");
    CHECK_OK(config_check(&c, &e), e);
    /* a non-local advertise_address requires certificates, even if the node listens on a local address */
    c.allow_remote = false;
    strcpy(c.address, "127.0.0.1:7700");
    CHECK_OK(config_check(&c, &e), e);
    CHECK(config_needs_certificates(&c));
}

TEST(config_divide_descriptors_leaves_some_for_everybody)
{
    struct config c = valid_config();
    struct config_descriptors shares = config_divide_descriptors(&c, /* no limit */ 0);
    CHECK_EQ(shares.engine, 65536);
    CHECK_EQ(shares.connections, 10000);
    for (uint64_t limit = 512; limit <= 1 << 20; limit *= 2) {
        shares = config_divide_descriptors(&c, limit);
        CHECK(shares.connections >= 100 && shares.connections <= 10000);
        /* at least 256 are left for the log, other stores, HTTP and the console */
        CHECK(shares.connections + shares.engine + 256 <= limit);
        CHECK(shares.engine >= 64);
    }
    c.limits.connections_max = 5;
    CHECK_EQ(config_divide_descriptors(&c, 1024).connections, 5);
    CHECK(config_divide_descriptors(&c, 100).connections > 0);
}

TEST(http_connections_are_a_part_of_memory_and_descriptors)
{
    struct config c = valid_config();
    uint64_t cache = config_divide_memory(&c).block_cache;
    CHECK_EQ(config_divide_descriptors(&c, 1024).http, 128);
    c.http.connections_max = 11000;
    c.http.head_bytes_max = 4 << 10;
    struct config_memory m = config_divide_memory(&c);
    CHECK(m.http > 100 << 20 && m.http + m.block_cache == cache);
    CHECK_EQ(config_divide_descriptors(&c, 20000).http, 11000);
    for (uint64_t limit = 512; limit <= 1 << 20; limit *= 2) {
        struct config_descriptors shares = config_divide_descriptors(&c, limit);
        CHECK(shares.http >= 128 &&
              shares.http + shares.connections + shares.engine + 192 <= limit);
    }
}

TEST(memtables_follow_the_memory_unless_they_are_set)
{
    struct config c = valid_config();
    c.memory_bytes = UINT64_C(2) << 30;
    CHECK_EQ(config_divide_memory(&c).memtables, 256 << 20);
    c.memory_bytes = UINT64_C(64) << 30;
    CHECK_EQ(config_divide_memory(&c).memtables, 512 << 20);
    c.storage.memtable_bytes = 64 << 10;
    CHECK_EQ(config_divide_memory(&c).memtables, 64 << 10);
    CHECK_EQ(config_check(&c, NULL), ERR_OK);
    c.storage.memtable_bytes--;
    CHECK_EQ(config_check(&c, NULL), ERR_INVALID_ARGUMENT);
}

TEST(config_divide_memory_gives_parts_that_fit)
{
    struct config c = valid_config();
    c.http.data_api = true;
    for (uint64_t mib = 64; mib <= 1 << 20; mib *= 2) {
        c.memory_bytes = mib << 20;
        struct config_memory m = config_divide_memory(&c);
        CHECK(m.block_cache >= 8 << 20);
        CHECK(m.memtables >= 16 << 20);
        if (mib >= 256) /* config_load() refuses less memory, because the scripts may use 128 MiB */
            CHECK(m.block_cache + m.memtables + m.requests + m.entries + m.lua + m.http +
                      config_watch_memory(&c) <=
                  c.memory_bytes);
    }
}

TEST(tls_replaces_allow_remote)
{
    struct config c;
    struct err e = { 0 };
    config_defaults(&c);
    snprintf(c.address, sizeof c.address, "10.0.0.1:7700");
    CHECK(config_needs_certificates(&c));
    snprintf(c.tls.crl_file, sizeof c.tls.crl_file, "list.pem");
    check_refused(&c, "tls.crl_file ", "flotilla cert revoke");
    snprintf(c.tls.cert_file, sizeof c.tls.cert_file, "node.crt");
    snprintf(c.tls.key_file, sizeof c.tls.key_file, "node.key");
    check_refused(&c, "tls.ca_file ", "is not set");
    snprintf(c.tls.ca_file, sizeof c.tls.ca_file, "ca.crt");
    CHECK_OK(config_check(&c, &e), e);
    CHECK(!config_needs_certificates(&c));
    snprintf(c.http.address, sizeof c.http.address, "10.0.0.1:7780");
    CHECK_OK(config_check(&c, &e), e);
}

TEST(config_requires_https_unless_an_option_allows_plain_http)
{
    struct config c = valid_config();
    struct err e = { 0 };
    CHECK(!config_requires_https(&c));
    strcpy(c.http.address, "10.0.0.1:7780");
    check_refused(&c, "http.address ", "no certificate for HTTPS");
    strcpy(c.address, "10.0.0.1:7700"); /* the cluster makes its own certificates */
    CHECK_OK(config_check(&c, &e), e);
    CHECK(config_requires_https(&c));
    c.http.allow_remote = true;
    CHECK(!config_requires_https(&c));
    CHECK(config_warning(&c) == NULL);
    c.http.allow_remote = false;
    c.allow_remote = true;
    CHECK(!config_requires_https(&c));
    CHECK_CONTAINS(config_warning(&c), "allow_remote is set");
}

/* A name that begins like a loopback address may belong to another machine. */
TEST(config_is_local_only_with_addresses_of_this_machine)
{
    static const char *const local[] = { "127.0.0.1:7700", "127.9.9.9",
                                         "[::1]:7700",     "[::ffff:127.0.0.1]:7700",
                                         "localhost:7700", "unix:/run/flotilla" };
    static const char *const remote[] = { "127.db.example.org:7700", "127.0.0.1.example.org:7700",
                                          "10.127.0.1:7700", "[::ffff:10.0.0.1]:7700",
                                          "localhost.example.org:7700" };
    for (size_t i = 0; i < sizeof local / sizeof *local; i++)
        CHECK(config_is_local(local[i]));
    for (size_t i = 0; i < sizeof remote / sizeof *remote; i++)
        CHECK(!config_is_local(remote[i]));
}

TEST_MAIN()
