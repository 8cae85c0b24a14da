/* The encoding of heartbeats and responses: it follows the .proto files, decoding returns what was encoded, and
 * truncated or damaged messages are refused. */
#include "pd/response.h"
#include "pd/operator_record.h"

#include "base/prng.h"
#include "base/test.h"
#include "codec.h"

static const struct pd_store a_store = {
    .id = 7,
    .incarnation = 0x1122334455667788,
    .desired_state = PD_STORE_DRAINING,
    .address = "127.0.0.1:7701",
    .label_count = 2,
    .labels = { { "zone", "a" }, { "host", "" } },
};

static struct pd_report a_report(void)
{
    static const struct pd_peer_view peers[] = { { .id = 4, .store = 1, .alive = true },
                                                 { .id = 9, .store = 7, .behind = 300 },
                                                 { .id = 12, .store = 3, .learner = true } };
    static struct bytes samples[2];
    samples[0] = BYTES("bb"), samples[1] = BYTES("c");
    return (struct pd_report){ .region = { .id = 1u << 20,
                                           .conf_ver = 3,
                                           .version = 4,
                                           .start_key = BYTES("b"),
                                           .end_key = BYTES("d"),
                                           .approx_bytes = 1ull << 33,
                                           .approx_keys = 77,
                                           .reads = 5,
                                           .writes = 6,
                                           .reads_per_s = 1.5,
                                           .writes_per_s = 2000,
                                           .middle_key = BYTES("bz"),
                                           .samples = samples,
                                           .sample_count = 2,
                                           .peers = peers,
                                           .peer_count = 3,
                                           .fenced = true },
                               .term = 8,
                               .peer = 4,
                               .changing = true,
                               .is_new = true,
                               .measured = true };
}

/* Checks that protobuf-c decodes the message, and encodes it to the same bytes. */
static void check_proto(const ProtobufCMessageDescriptor *type, const struct buf *b)
{
    struct arena arena;
    struct err e = { 0 };
    ProtobufCMessage *m;
    uint8_t again[4096];
    arena_init(&arena, 1 << 20, NULL, 0);
    CHECK_OK(decode_message(type, buf_bytes(b), DECODE_LIMITS, &arena, &m, &e), e);
    CHECK(protobuf_c_message_get_packed_size(m) <= sizeof again);
    CHECK_BYTES(bytes_from(again, protobuf_c_message_pack(m, again)), buf_bytes(b));
    arena_free(&arena);
}

TEST(wire_heartbeat_is_decoded_as_it_was_encoded)
{
    struct pd_heartbeat heartbeat = { .store = a_store,
                                      .capacity = 1000,
                                      .available = 500,
                                      .regions = 3,
                                      .leaders = 1,
                                      .snapshots = 7,
                                      .hlc = 1234567,
                                      .synced = 77,
                                      .suspect = true,
                                      .disk_hangs = true,
                                      .uncertainty_ms = 1007,
                                      .version = 3,
                                      .min_version = 2,
                                      .pending_writes = 5,
                                      .reads_per_s = 12.5,
                                      .round_trips = { 2, { { 4, 0.25 }, { 9, 150 } } },
                                      .cursor = { .session = 99,
                                                  .locations = 4,
                                                  .records = { [PD_RECORD_STORES] = 3,
                                                               [PD_RECORD_NAMESPACES] = 2,
                                                               [PD_RECORD_USERS] = 5,
                                                               [PD_RECORD_REVOKED] = 6 } } },
                        back;
    struct pd_operator_result result = { .id = 5, .rc = ERR_EPOCH_NOT_MATCH, .text = "stale" },
                              decoded;
    struct pd_report r = a_report(), got;
    struct buf b = { 0 };
    struct err e = { 0 };
    struct bytes in, item;
    heartbeat.cursor.catalog = (struct catalog_identity){ 4, { { 1, 2 } }, { { 3 } } };
    pd_heartbeat_put(&b, &heartbeat);
    in = buf_bytes(&b);
    CHECK_OK(pd_heartbeat_read(in, &back, &e), e);
    CHECK_BYTES(bytes_from(&back.cursor, sizeof back.cursor),
                bytes_from(&heartbeat.cursor, sizeof heartbeat.cursor));
    CHECK_STR(back.store.address, "127.0.0.1:7701");
    CHECK_STR(back.store.labels[0].value, "a");
    CHECK_EQ(back.store.incarnation, a_store.incarnation);
    CHECK_EQ(back.available, 500);
    CHECK(back.regions == 3 && back.leaders == 1 && back.snapshots == 7 && back.hlc == 1234567);
    CHECK_EQ(back.uncertainty_ms, 1007);
    CHECK(back.synced == 77 && back.suspect && back.version == 3 && back.min_version == 2);
    CHECK_EQ(back.pending_writes, 5);
    CHECK(back.disk_hangs);
    CHECK(back.reads_per_s == 12.5);
    CHECK(back.round_trips.count == 2 && back.round_trips.items[0].ms == 0.25);
    CHECK(back.round_trips.items[1].store == 9 && back.round_trips.items[1].ms == 150);
    check_proto(&flotilla__pd__store_heartbeat_request__descriptor, &b);
    /* the repeated fields: a report of a region, and the result of an operator */
    buf_clear(&b);
    pd_report_put(&b, PD_HEARTBEAT_REPORT, &r);
    pd_operator_result_put(&b, PD_HEARTBEAT_OPERATOR_RESULT, &result);
    check_proto(&flotilla__pd__store_heartbeat_request__descriptor, &b);
    in = buf_bytes(&b);
    CHECK(pd_next_item(&in, PD_HEARTBEAT_REPORT, &item));
    CHECK_OK(pd_report_read(item, &got, &e), e);
    CHECK_EQ(got.region.leader_store, 1);
    CHECK_EQ(got.region.peer_count, 3);
    CHECK(got.peers[0].leader && got.peers[0].alive && got.peers[2].learner);
    CHECK_EQ(got.peers[1].behind, 300);
    CHECK_BYTES(got.region.middle_key, BYTES("bz"));
    CHECK_BYTES(got.region.samples[1], BYTES("c"));
    CHECK(got.region.reads_per_s == 1.5 && got.region.writes_per_s == 2000);
    CHECK(got.changing && got.is_new && got.measured && got.region.fenced);
    CHECK(pd_next_item(&in, PD_HEARTBEAT_OPERATOR_RESULT, &item));
    CHECK_OK(pd_operator_result_read(item, &decoded, &e), e);
    CHECK_EQ(decoded.rc, ERR_EPOCH_NOT_MATCH);
    CHECK_STR(decoded.text, "stale");
    CHECK(!pd_next_item(&in, PD_HEARTBEAT_REPORT, &item));
    buf_free(&b);
}

TEST(wire_response_is_decoded_as_it_was_encoded)
{
    struct pd_response response = { .term = 3,
                                    .cursor = { .session = 1, .locations = 9 },
                                    .more = true },
                       back;
    struct pd_operator op = { .id = 6,
                              .kind = PD_OPERATOR_SPLIT,
                              .region = 12,
                              .conf_ver = 2,
                              .version = 3,
                              .key = BYTES("kk"),
                              .right = 14,
                              .peer_count = 2,
                              .peers = { { 15, 1, PD_ROLE_VOTER }, { 16, 2, PD_ROLE_LEARNER } } },
                       decoded;
    struct buf b = { 0 }, region = { 0 };
    struct err e = { 0 };
    struct pd_report r = a_report();
    uint64_t leader;
    pd_response_put(&b, &response);
    pd_operator_put(&b, PD_RESPONSE_OPERATOR, &op);
    pd_report_put_region(&region, &r.region);
    pd_response_put_location(&b, buf_bytes(&region), 3);
    check_proto(&flotilla__pd__store_heartbeat_response__descriptor, &b);
    struct bytes in = buf_bytes(&b), item, region_bytes;
    CHECK_OK(pd_response_read(in, &back, &e), e);
    CHECK(back.more && back.cursor.locations == 9 && back.term == 3);
    CHECK(pd_next_item(&in, PD_RESPONSE_OPERATOR, &item));
    CHECK_OK(pd_operator_read(item, &decoded, &e), e);
    CHECK_BYTES(decoded.key, BYTES("kk"));
    CHECK_EQ(decoded.version, 3);
    CHECK_EQ(decoded.peers[1].peer, 16);
    CHECK_EQ(decoded.peers[1].role, PD_ROLE_LEARNER);
    CHECK(pd_next_item(&in, PD_RESPONSE_LOCATION, &item));
    CHECK_OK(pd_response_read_location(item, &region_bytes, &leader, &e), e);
    CHECK_BYTES(region_bytes, buf_bytes(&region));
    CHECK_EQ(leader, 3);
    buf_free(&region);
    buf_free(&b);
}

/* A truncated report is refused, or decoded with fewer fields, and is never read beyond its end. A region is refused if
 * two of its peers are on one store, or if its range is empty. */
TEST(wire_truncated_reports_are_read_safely_and_invalid_regions_refused)
{
    struct pd_report r = a_report(), got;
    struct buf b = { 0 }, region = { 0 };
    struct bytes in, item;
    pd_report_put(&b, PD_HEARTBEAT_REPORT, &r);
    in = buf_bytes(&b);
    CHECK(pd_next_item(&in, PD_HEARTBEAT_REPORT, &item));
    for (size_t n = 0; n < item.len; n++) {
        uint8_t *cut = malloc(n + 1);
        memcpy(cut, item.data, n);
        err_t rc = pd_report_read(bytes_from(cut, n), &got, NULL);
        CHECK(rc == ERR_OK || rc == ERR_INVALID_ARGUMENT);
        free(cut);
    }
    buf_free(&b);

    /* two peers on one store */
    struct pd_peer_view peers[] = { { .id = 4, .store = 1 }, { .id = 9, .store = 1 } };
    r.region.peers = peers, r.region.peer_count = 2;
    pd_report_put_region(&region, &r.region);
    CHECK_EQ(pd_report_read_region(buf_bytes(&region), &got, NULL), ERR_INVALID_ARGUMENT);
    /* an empty range */
    peers[1].store = 2, r.region.end_key = r.region.start_key;
    buf_clear(&region);
    pd_report_put_region(&region, &r.region);
    CHECK_EQ(pd_report_read_region(buf_bytes(&region), &got, NULL), ERR_INVALID_ARGUMENT);
    buf_free(&region);
}

TEST(wire_operators_of_a_later_version_are_refused_with_a_reason)
{
    struct buf b = { 0 };
    struct pd_operator op = { .id = 1, .kind = 9, .region = 2 }, got;
    struct bytes in, item;
    /* this version knows no kind 9 */
    pd_operator_put(&b, PD_RESPONSE_OPERATOR, &op);
    in = buf_bytes(&b);
    CHECK(pd_next_item(&in, PD_RESPONSE_OPERATOR, &item));
    CHECK_EQ(pd_operator_read(item, &got, NULL), ERR_UPGRADE_REQUIRED);
    /* each known role of a peer, then an unknown one */
    for (unsigned role = PD_ROLE_VOTER; role <= PD_ROLE_REMOVED + 1; role++) {
        op = (struct pd_operator){ .id = 1, .kind = PD_OPERATOR_CHANGE_PEERS, .region = 2 };
        op.peers[op.peer_count++].peer = 5;
        op.peers[0].role = (enum pd_operator_role)role;
        buf_clear(&b);
        pd_operator_put(&b, PD_RESPONSE_OPERATOR, &op);
        in = buf_bytes(&b);
        CHECK(pd_next_item(&in, PD_RESPONSE_OPERATOR, &item));
        CHECK_EQ(pd_operator_read(item, &got, NULL),
                 role <= PD_ROLE_REMOVED ? ERR_OK : ERR_UPGRADE_REQUIRED);
    }
    buf_free(&b);
}

/* Returns 0, or a number of up to `bits` bits. */
static uint64_t any_number(struct prng *p, unsigned bits)
{
    return prng_chance(p, 1, 4) ? 0 : prng_below(p, UINT64_C(1) << (1 + prng_below(p, bits)));
}

static PbRegion *any_region(struct prng *p, struct arena *a)
{
    PbRegion *m = PB_NEW(a, Region, .id = 1 + any_number(p, 62),
                         .start_key = PB_TEXT(prng_chance(p, 1, 2) ? "" : "b"),
                         .epoch = PB_NEW(a, Epoch, .conf_ver = 1 + any_number(p, 62),
                                         .version = 1 + any_number(p, 62)));
    m->end_case = prng_chance(p, 1, 2) ? FLOTILLA__KV__REGION__END_UNBOUNDED
                                       : FLOTILLA__KV__REGION__END_END_KEY;
    if (m->end_case == FLOTILLA__KV__REGION__END_UNBOUNDED)
        m->unbounded = true;
    else
        m->end_key = PB_TEXT("x");
    for (uint64_t i = 1 + prng_below(p, RAFT_MAX_PEERS); i > 0; i--)
        PB_ADD(a, m, peers,
               PB_NEW(a, Peer, .id = any_number(p, 50) << 8 | i,
                      .store_id = any_number(p, 50) << 8 | i, .role = prng_chance(p, 1, 2)));
    return m;
}

static PbRegionReport *any_report(struct prng *p, struct arena *a)
{
    PbRegionReport *m = PB_NEW(a, RegionReport, .region = any_region(p, a),
                               .middle_key = PB_TEXT(prng_chance(p, 1, 2) ? "" : "m"));
    uint64_t *numbers[] = { &m->term, &m->bytes, &m->keys, &m->reads, &m->writes, &m->differing },
             *rates[] = { &m->read_rate, &m->write_rate, &m->read_byte_rate, &m->write_byte_rate };
    protobuf_c_boolean *flags[] = { &m->changing, &m->measured, &m->fenced, &m->is_new };
    for (size_t i = 0; i < 6; i++)
        *numbers[i] = any_number(p, 63);
    for (size_t i = 0; i < 4; i++) {
        *rates[i] = 125 * any_number(p, 40); /* eighths, which a double holds exactly */
        *flags[i] = prng_chance(p, 1, 2);
    }
    m->peer = m->region->peers[0]->id;
    m->replicas = (uint32_t)any_number(p, 32);
    for (size_t i = 0; i < m->region->n_peers; i++)
        PB_ADD(a, m, peers,
               PB_NEW(a, PeerReport, .behind = any_number(p, 63), .alive = prng_chance(p, 1, 2)));
    for (uint64_t i = prng_below(p, PD_SAMPLES_MAX + 1); i > 0; i--)
        PB_ADD(a, m, samples, PB_TEXT(i % 2 ? "c" : "sample"));
    for (uint64_t i = prng_below(p, PD_ZONES_MAX + 1); i > 0; i--)
        PB_ADD(a, m, zones,
               PB_NEW(a, ZoneShare, .zone = PB_TEXT("fra"), .share = 125 * prng_below(p, 9)));
    return m;
}

/* Reports and locations are encoded by hand. They must read what protobuf-c writes, and write the same bytes. */
TEST(wire_random_reports_and_locations_are_encoded_as_by_protobuf_c)
{
    struct prng p;
    prng_seed(&p, 1);
    for (unsigned round = 0; round < 2000; round++) {
        struct arena arena = { 0 };
        struct buf want = { 0 }, have = { 0 }, region = { 0 };
        struct bytes item, region_bytes;
        struct pd_report r;
        struct err e = { 0 };
        uint64_t leader;
        PbRegionReport *m = any_report(&p, &arena);
        PbRegionPlace *place =
            PB(RegionPlace, .region = m->region, .leader_store = any_number(&p, 63));
        PB_ENCODE(&want, PB(StoreHeartbeatRequest, .n_reports = 1, .reports = &m));
        PB_ENCODE(&want, PB(StoreHeartbeatResponse, .n_places = 1, .places = &place));
        struct bytes in = buf_bytes(&want);
        CHECK(pd_next_item(&in, PD_HEARTBEAT_REPORT, &item));
        CHECK_OK(pd_report_read(item, &r, &e), e);
        CHECK(r.term == m->term && r.region.approx_bytes == m->bytes && r.region.reads == m->reads);
        CHECK(pd_next_item(&in, PD_RESPONSE_LOCATION, &item));
        CHECK_OK(pd_response_read_location(item, &region_bytes, &leader, &e), e);
        pd_report_put(&have, PD_HEARTBEAT_REPORT, &r);
        pd_report_put_region(&region, &r.region);
        CHECK_BYTES(region_bytes, buf_bytes(&region));
        pd_response_put_location(&have, region_bytes, leader);
        CHECK_BYTES(buf_bytes(&have), buf_bytes(&want));
        buf_free(&want);
        buf_free(&have);
        buf_free(&region);
        arena_free(&arena);
    }
}

TEST_MAIN()
