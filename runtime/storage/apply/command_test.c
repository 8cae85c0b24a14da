/* command_decode() gives the same result as protobuf-c for valid messages, for damaged ones, and for a corpus of
 * malformed ones (protobuf_malformed.json). */
#include "base/test.h"

#include "base/prng.h"
#include "command_int.h"
#include "layout.h"
#pragma GCC diagnostic ignored "-Wmissing-braces"
#include "proto/backuppb.pb-c.h"
#include "proto/kvrpc.pb-c.h"
#include "proto/pdpb.pb-c.h"

static const ProtobufCMessageDescriptor *descriptor_of(enum command_kind kind)
{
    switch (kind) {
    case COMMAND_RAW_PUT:
        return &flotilla__kv__raw_put_request__descriptor;
    case COMMAND_RAW_DELETE:
        return &flotilla__kv__raw_delete_request__descriptor;
    case COMMAND_CAS:
        return &flotilla__kv__cas_request__descriptor;
    case COMMAND_CAS_DELETE:
        return &flotilla__kv__cas_delete_request__descriptor;
    case COMMAND_TSO:
        return &flotilla__pd__tso_window__descriptor;
    case COMMAND_ROW:
        return &flotilla__backup__restored_row__descriptor;
    default:
        return &flotilla__pd__namespace__descriptor;
    }
}

static bool has_context(enum command_kind kind)
{
    return kind != COMMAND_NAMESPACE && kind != COMMAND_TSO;
}

static struct bytes as_bytes(ProtobufCBinaryData data)
{
    return bytes_from(data.data, data.len);
}

/* Returns the command that is equal to `message`, which protobuf-c has decoded. */
static struct command command_of(enum command_kind kind, const ProtobufCMessage *message)
{
    struct command c = { .kind = kind };
    const Flotilla__Kv__Context *context = NULL;
    if (kind == COMMAND_RAW_PUT) {
        const Flotilla__Kv__RawPutRequest *m = (const void *)message;
        c.namespace_id = m->namespace_id, c.key = as_bytes(m->key), c.value = as_bytes(m->value),
        context = m->context;
    } else if (kind == COMMAND_RAW_DELETE) {
        const Flotilla__Kv__RawDeleteRequest *m = (const void *)message;
        c.namespace_id = m->namespace_id, c.key = as_bytes(m->key), context = m->context;
    } else if (kind == COMMAND_CAS) {
        const Flotilla__Kv__CasRequest *m = (const void *)message;
        c.namespace_id = m->namespace_id, c.key = as_bytes(m->key), c.value = as_bytes(m->value),
        context = m->context;
        c.expected_version = m->expected_version, c.want_current = m->want_current;
    } else if (kind == COMMAND_CAS_DELETE) {
        const Flotilla__Kv__CasDeleteRequest *m = (const void *)message;
        c.namespace_id = m->namespace_id, c.key = as_bytes(m->key), context = m->context;
        c.expected_version = m->expected_version, c.conditional = m->conditional;
    } else if (kind == COMMAND_ROW) {
        const Flotilla__Backup__RestoredRow *m = (const void *)message;
        c.namespace_id = m->namespace_id, c.key = as_bytes(m->key), c.value = as_bytes(m->value),
        context = m->context;
        c.expected_version = m->version, c.deleted = m->deleted, c.fill = m->fill;
    } else if (kind == COMMAND_TSO) {
        c.window_end_ms = ((const Flotilla__Pd__TsoWindow *)(const void *)message)->window_ms;
    } else {
        const Flotilla__Pd__Namespace *m = (const void *)message;
        c.namespace_id = m->id, c.key = as_bytes(m->name), c.value = as_bytes(m->mode);
        c.restoring = m->restoring;
    }
    if (context != NULL) {
        c.region_id = context->region_id, c.conf_ver = context->conf_ver,
        c.epoch_version = context->version;
        c.peer_id = context->peer_id, c.client_hlc = context->hlc;
        c.stale_ms = context->stale_ms, c.read_at = context->at;
        c.client_id = context->client_id, c.seq = context->seq, c.answered = context->answered;
    }
    return c;
}

static bool equal(const struct command *a, const struct command *b)
{
    return a->kind == b->kind && a->namespace_id == b->namespace_id &&
           bytes_equal(a->key, b->key) && bytes_equal(a->value, b->value) &&
           a->expected_version == b->expected_version && a->conditional == b->conditional &&
           a->want_current == b->want_current && a->restoring == b->restoring &&
           a->window_end_ms == b->window_end_ms && a->region_id == b->region_id &&
           a->conf_ver == b->conf_ver && a->epoch_version == b->epoch_version &&
           a->peer_id == b->peer_id && a->client_hlc == b->client_hlc &&
           a->client_id == b->client_id && a->seq == b->seq && a->answered == b->answered &&
           a->stale_ms == b->stale_ms && a->read_at == b->read_at && a->deleted == b->deleted &&
           a->fill == b->fill;
}

/* Reads a varint of any length, and drops the bits above the 64th. */
static uint64_t take_any_varint(struct bytes *in)
{
    uint64_t v = 0;
    for (unsigned shift = 0, more = 1; more && in->len > 0; shift += 7, in->data++, in->len--) {
        v |= shift < 64 ? (uint64_t)(in->data[0] & 0x7f) << shift : 0;
        more = in->data[0] & 0x80;
    }
    return v;
}

/* Returns true if our decoder refuses `in` on purpose although protobuf-c accepts it: the context occurs twice, or a
 * bool has another wire type than varint. has_unknown() checks for unknown fields, which are refused too. */
static bool is_refused_on_purpose(enum command_kind kind, struct bytes in)
{
    unsigned contexts = 0, bool_field = 0; /* `bool_field`: number of the field that is a bool */
    if (kind == COMMAND_CAS || kind == COMMAND_ROW)
        bool_field = 6;
    else if (kind == COMMAND_CAS_DELETE || kind == COMMAND_NAMESPACE)
        bool_field = 4;
    while (in.len > 0) {
        uint64_t tag = take_any_varint(&in), wire = tag & 7;
        /* skips the value; wire types: 0 varint, 1 fixed64, 2 bytes with a length, 5 fixed32 */
        size_t len = wire == 5 ? 4 : wire == 1 ? 8 : 0;
        if (wire == 0 || wire == 2) {
            uint64_t number = take_any_varint(&in);
            len = wire == 2 ? (size_t)number : 0;
        }
        in.data += len;
        in.len -= len;
        contexts += tag >> 3 == 1 && has_context(kind); /* tag >> 3 is the field number */
        if (contexts > 1 || (bool_field != 0 && tag >> 3 == bool_field && wire != 0))
            return true;
    }
    return false;
}

/* Returns true if the message or its context has an unknown field. */
static bool has_unknown(const ProtobufCMessage *message, enum command_kind kind)
{
    if (message->n_unknown_fields > 0)
        return true;
    if (!has_context(kind))
        return false;
    /* the struct of every request begins with its context, so any request type can be used here */
    const Flotilla__Kv__RawDeleteRequest *m = (const void *)message;
    return m->context != NULL && m->context->base.n_unknown_fields > 0;
}

/* Decodes `body` with both decoders, and checks that the results agree. Returns true if protobuf-c accepts `body`. */
static bool check_agreement(enum command_kind kind, struct bytes body)
{
    struct err e = { 0 };
    struct command ours = { 0 };
    err_t rc = command_decode(kind, body, &ours, &e);
    ProtobufCMessage *message =
        protobuf_c_message_unpack(descriptor_of(kind), NULL, body.len, body.data);
    if (message == NULL) {
        CHECK_EQ(rc, ERR_INVALID_ARGUMENT);
        return false;
    }
    struct command theirs = command_of(kind, message);
    if (has_unknown(message, kind) || is_refused_on_purpose(kind, body))
        CHECK_EQ(rc, ERR_INVALID_ARGUMENT);
    /* otherwise our result must be what command_check() says about the command that protobuf-c has decoded */
    else if (rc != command_check(&theirs, NULL))
        test_fail_bytes(__FILE__, __LINE__, e.msg, body, (struct bytes){ 0 });
    if (rc == ERR_OK)
        CHECK(equal(&ours, &theirs));
    protobuf_c_message_free_unpacked(message, NULL);
    return true;
}

static uint64_t draw_unusual_number(struct prng *prng)
{
    static const uint64_t unusual[] = { 0,          1,          127,        128,
                                        1ull << 31, 1ull << 32, 1ull << 63, UINT64_MAX };
    return prng_chance(prng, 1, 2) ? unusual[prng_below(prng, 8)]
                                   : prng_u64(prng) >> prng_below(prng, 64);
}

/* Writes a varint with up to three bytes more than necessary. */
static void put_loose_varint(struct buf *b, struct prng *prng, uint64_t v)
{
    uint8_t bytes[VARINT_MAX], *at = bytes;
    put_varint(&at, v);
    unsigned extra = prng_chance(prng, 1, 4) ? (unsigned)prng_below(prng, 4) : 0;
    for (; extra > 0 && at < bytes + VARINT_MAX; extra--) {
        at[-1] |= 0x80;
        put_u8(&at, 0);
    }
    CHECK_EQ(buf_append(b, bytes_from(bytes, (size_t)(at - bytes))), ERR_OK);
}

/* Returns the wire type that a field usually has: 0 varint, 1 fixed64, 2 bytes with a length. */
static unsigned draw_usual_wire(struct prng *prng, uint64_t id, bool in_context)
{
    if (in_context)
        return id >= 8 ? 1 : 0; /* client_id, seq and answered are fixed64 */
    /* fields 2 and 4 are numbers in some kinds of commands, and bytes in others */
    if (id == 2 || id == 4)
        return prng_chance(prng, 1, 3) ? 2 : 0;
    return id == 1 || id == 3 || id == 5 ? 2 : 0; /* context, key, value */
}

/* Writes a message of random fields, in which a field may occur several times. Most fields have a number and type that
 * occur in the request messages. `in_context`: the message is the context of a request. */
static void draw_message(struct prng *prng, struct buf *b, bool in_context)
{
    for (uint64_t n = prng_below(prng, 8); n > 0; n--) {
        uint64_t id = prng_chance(prng, 1, 12) ? prng_below(prng, 1ull << 33)
                                               : 1 + prng_below(prng, in_context ? 10 : 7);
        unsigned wire = prng_chance(prng, 1, 10) ? (unsigned)prng_below(prng, 8)
                                                 : draw_usual_wire(prng, id, in_context);
        put_loose_varint(b, prng, id << 3 | wire);
        if (wire == 2) {
            struct buf inner = { 0 };
            if (id == 1 && !in_context)
                draw_message(prng, &inner, /* in_context */ true);
            else
                for (uint64_t k = prng_below(prng, 20); k > 0; k--)
                    CHECK_EQ(buf_append(&inner, bytes_from(&"strong"[k % 6], 1)), ERR_OK);
            /* the length, which is sometimes too great */
            put_loose_varint(b, prng,
                             inner.len + (prng_chance(prng, 1, 30) ? prng_below(prng, 300) : 0));
            CHECK_EQ(buf_append(b, buf_bytes(&inner)), ERR_OK);
            buf_free(&inner);
        } else if (wire == 1) {
            uint8_t fixed[8];
            store_u64(fixed, draw_unusual_number(prng));
            CHECK_EQ(buf_append(b, bytes_from(fixed, sizeof fixed)), ERR_OK);
        } else {
            put_loose_varint(b, prng, draw_unusual_number(prng));
        }
    }
}

TEST(agrees_with_protobuf_c_on_drawn_messages)
{
    struct prng prng;
    prng_seed(&prng, 1);
    unsigned accepted = 0, accepted_by_protobuf_c = 0;
    for (unsigned i = 0; i < 120000; i++) {
        /* 1 to 5: RAW_PUT to NAMESPACE */
        enum command_kind kind = i % 6 == 0 ? COMMAND_ROW : (enum command_kind)(i % 6);
        struct buf drawn = { 0 };
        draw_message(&prng, &drawn, /* in_context */ false);
        /* some messages get a damaged byte, and some are cut off */
        if (drawn.len > 0 && prng_chance(&prng, 1, 3))
            drawn.data[prng_below(&prng, drawn.len)] = (uint8_t)prng_u64(&prng);
        size_t len = drawn.len > 0 && prng_chance(&prng, 1, 5)
                         ? (size_t)prng_below(&prng, drawn.len)
                         : drawn.len;
        /* a copy of the exact size, so that the address sanitizer finds reads beyond the end */
        uint8_t *exact = malloc(len + (len == 0));
        if (len > 0)
            memcpy(exact, drawn.data, len);
        struct command ours;
        accepted += command_decode(kind, bytes_from(exact, len), &ours, NULL) == ERR_OK;
        accepted_by_protobuf_c += check_agreement(kind, bytes_from(exact, len));
        free(exact);
        buf_free(&drawn);
    }
    /* the drawn messages include enough valid ones and enough malformed ones */
    CHECK(accepted > 1000 && accepted_by_protobuf_c > 20000 && accepted_by_protobuf_c < 118000);
}

TEST(agrees_with_protobuf_c_on_random_bytes)
{
    struct prng prng;
    prng_seed(&prng, 2);
    for (unsigned i = 0; i < 60000; i++) {
        uint8_t bytes[24];
        size_t len = (size_t)prng_below(&prng, sizeof bytes);
        prng_fill(&prng, bytes, len);
        for (size_t k = 0; k < len; k++)
            if (prng_chance(&prng, 1, 2))
                bytes[k] &= 0x3f; /* so that most bytes are plausible tags and short lengths */
        check_agreement((enum command_kind)(1 + i % 5), bytes_from(bytes, len));
    }
}

/* Cases that random input rarely contains. In the hex strings, 1a0141 is the key "A" (field 3), and 10 is the tag of
 * the namespace (field 2). */
TEST(agrees_with_protobuf_c_on_long_tags_and_numbers)
{
    static const char *const hex[] = {
        /* field 2^29 + 3, whose tag has five bytes, the maximum; it must not be taken for field 3 */
        "9a808080100141",
        "9a8080808000"
        "0141", /* a tag of six bytes */
        "9a80808000"
        "0141"
        "1001", /* the tag of field 3 in five bytes */
        "1a0141"
        "10ffffffffffffffffff01", /* namespace -1: its low 32 bits are used */
        "1a0141"
        "10ffffffffffffffffff7f", /* bits above the 64th */
        "1a0141"
        "10ffffffffffffffffffff01", /* a number of eleven bytes */
        "1a0141"
        "10818080808000",   /* the number 1, with five bytes more than necessary */
        "1a81808080800041", /* a length of six bytes */
        "1affffffff0741",   /* a length of 2^31 - 1 */
        "1affffffff0f41",   /* a length of 2^32 - 1 */
        "1a0141"
        "1a00", /* the key a second time, now empty */
        "1a0141"
        "0b", /* a group */
        "1a0141"
        "02", /* field 0 */
        "1a0141"
        "0a00"
        "0a00", /* the context twice */
    };
    for (size_t i = 0; i < sizeof hex / sizeof hex[0]; i++) {
        struct buf body = test_hex(hex[i]);
        for (unsigned kind = COMMAND_RAW_PUT; kind <= COMMAND_TSO; kind++)
            check_agreement((enum command_kind)kind, buf_bytes(&body));
        buf_free(&body);
    }
}

/* The corpus was made for another schema, but its malformed bytes test our decoder too. */
TEST(agrees_with_protobuf_c_on_the_malformed_corpus)
{
    char path[600];
    snprintf(path, sizeof path, "%s/vectors/protobuf_malformed.json", test_shared());
    FILE *file = fopen(path, "r");
    CHECK(file != NULL);
    static char text[1 << 20];
    size_t n = fread(text, 1, sizeof text - 1, file);
    fclose(file);
    text[n] = '\0';
    unsigned cases = 0;
    /* each case in the JSON file has a member "hex": "..." with the bytes of the message */
    for (char *at = text; (at = strstr(at, "\"hex\"")) != NULL; at++) {
        char *from = strchr(at + 5, '"') + 1, *to = strchr(from, '"');
        *to = '\0';
        struct buf body = test_hex(from);
        *to = '"';
        for (unsigned kind = COMMAND_RAW_PUT; kind <= COMMAND_TSO; kind++)
            check_agreement((enum command_kind)kind, buf_bytes(&body));
        buf_free(&body);
        cases++;
    }
    CHECK(cases >= 60);
}

/* protobuf-c decodes the bytes of command_encode(), and encodes the result to the same bytes. */
TEST(encoding_gives_the_same_bytes_as_protobuf_c)
{
    static const struct command rows[] = {
        { .kind = COMMAND_RAW_PUT, .namespace_id = 1 },
        { .kind = COMMAND_RAW_DELETE, .namespace_id = 300 },
        { .kind = COMMAND_CAS,
          .namespace_id = UINT32_MAX,
          .expected_version = UINT64_MAX,
          .want_current = true },
        { .kind = COMMAND_CAS, .namespace_id = 1 },
        { .kind = COMMAND_CAS_DELETE,
          .namespace_id = 1,
          .conditional = true,
          .expected_version = 7 },
        { .kind = COMMAND_NAMESPACE, .namespace_id = 2 },
        { .kind = COMMAND_NAMESPACE, .namespace_id = 3, .restoring = true },
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct command c = rows[i], back;
        c.key = BYTES("name");
        if (c.kind != COMMAND_RAW_DELETE && c.kind != COMMAND_CAS_DELETE)
            c.value = BYTES("strong");
        struct buf body = { 0 };
        struct err e = { 0 };
        CHECK_EQ(command_encode(&c, &body), ERR_OK);
        CHECK_OK(command_decode(c.kind, buf_bytes(&body), &back, &e), e);
        CHECK(equal(&c, &back));
        ProtobufCMessage *message =
            protobuf_c_message_unpack(descriptor_of(c.kind), NULL, body.len, body.data);
        CHECK(message != NULL);
        uint8_t packed[256];
        CHECK(protobuf_c_message_get_packed_size(message) <= sizeof packed);
        size_t len = protobuf_c_message_pack(message, packed);
        CHECK_BYTES(buf_bytes(&body), bytes_from(packed, len));
        protobuf_c_message_free_unpacked(message, NULL);
        buf_free(&body);
    }
}

/* Returns the result of decoding a command whose key and value have these sizes. */
static err_t decode_with_sizes(enum command_kind kind, size_t key_len, size_t value_len)
{
    static uint8_t zeros[COMMAND_VALUE_MAX + 1];
    struct command c = { .kind = kind,
                         .namespace_id = 1,
                         .key = bytes_from(zeros, key_len),
                         .value = bytes_from(zeros, value_len) };
    struct command back;
    struct buf body = { 0 };
    CHECK_EQ(command_encode(&c, &body), ERR_OK);
    err_t rc = command_decode(kind, buf_bytes(&body), &back, NULL);
    buf_free(&body);
    return rc;
}

TEST(limits_at_their_edges)
{
    static const enum command_kind kinds[] = { COMMAND_RAW_PUT, COMMAND_CAS };
    for (size_t i = 0; i < 2; i++) {
        CHECK_EQ(decode_with_sizes(kinds[i], 0, 1), ERR_INVALID_ARGUMENT);
        CHECK_EQ(decode_with_sizes(kinds[i], 1, 0), ERR_OK);
        CHECK_EQ(decode_with_sizes(kinds[i], COMMAND_KEY_MAX - 1, 1), ERR_OK);
        CHECK_EQ(decode_with_sizes(kinds[i], COMMAND_KEY_MAX, 1), ERR_OK);
        CHECK_EQ(decode_with_sizes(kinds[i], COMMAND_KEY_MAX + 1, 1), ERR_TOO_LARGE);
        CHECK_EQ(decode_with_sizes(kinds[i], 1, COMMAND_VALUE_MAX - 1), ERR_OK);
        CHECK_EQ(decode_with_sizes(kinds[i], 1, COMMAND_VALUE_MAX), ERR_OK);
        CHECK_EQ(decode_with_sizes(kinds[i], 1, COMMAND_VALUE_MAX + 1), ERR_TOO_LARGE);
    }
}

static err_t check_namespace(const char *name, const char *mode, uint32_t id)
{
    struct command c = {
        .kind = COMMAND_NAMESPACE, .namespace_id = id, .key = BYTES(name), .value = BYTES(mode)
    };
    return command_check(&c, NULL);
}

TEST(namespace_names_have_only_allowed_characters)
{
    char longest[66];
    memset(longest, 'a', 65);
    longest[65] = '\0';
    CHECK_EQ(check_namespace(longest, "strong", 2), ERR_INVALID_ARGUMENT);
    longest[64] = '\0';
    CHECK_EQ(check_namespace(longest, "strong", 2), ERR_OK);
    CHECK_EQ(check_namespace("a", "strong", 2), ERR_OK);
    CHECK_EQ(check_namespace("or_ders-9", "strong", UINT32_MAX), ERR_OK);
    CHECK_EQ(check_namespace("", "strong", 2), ERR_INVALID_ARGUMENT);
    CHECK_EQ(check_namespace("Orders", "strong", 2), ERR_INVALID_ARGUMENT);
    CHECK_EQ(check_namespace("a/b", "strong", 2), ERR_INVALID_ARGUMENT);
    CHECK_EQ(check_namespace("a", "eventual", 2), ERR_OK);
    CHECK_EQ(check_namespace("a", "eventual:1", 2), ERR_INVALID_ARGUMENT);
    CHECK_EQ(check_namespace("a", "assertion:1", 2), ERR_OK);
    CHECK_EQ(check_namespace("a", "assertion:65535", 2), ERR_OK);
    CHECK_EQ(check_namespace("a", "assertion:8+0", 2), ERR_OK);
    CHECK_EQ(check_namespace("a", "assertion:", 2), ERR_INVALID_ARGUMENT);
    CHECK_EQ(check_namespace("a", "assertion:064", 2), ERR_INVALID_ARGUMENT);
    CHECK_EQ(check_namespace("a", "assertion:6x", 2), ERR_INVALID_ARGUMENT);
    CHECK_EQ(check_namespace("a", "assertion:123456", 2), ERR_INVALID_ARGUMENT);
    CHECK_EQ(check_namespace("a", "strong", 1), ERR_INVALID_ARGUMENT);
    CHECK_EQ(check_namespace("a", "strong", 0), ERR_INVALID_ARGUMENT);
}

TEST(entry_golden_bytes_and_every_truncation)
{
    struct buf body = { 0 };
    struct command c = {
        .kind = COMMAND_RAW_PUT, .namespace_id = 1, .key = BYTES("k"), .value = BYTES("v")
    };
    CHECK_EQ(command_encode(&c, &body), ERR_OK);
    uint8_t entry[COMMAND_ENTRY_HEADER + COMMAND_HEADER + 16];
    command_put_entry_header(entry, 1, 0x0102030405060708, 0x1112131415161718);
    command_put_header(entry + COMMAND_ENTRY_HEADER, COMMAND_RAW_PUT, (uint32_t)body.len);
    memcpy(entry + COMMAND_ENTRY_HEADER + COMMAND_HEADER, body.data, body.len);
    size_t len = COMMAND_ENTRY_HEADER + COMMAND_HEADER + body.len;
    /* line by line: format and count; hlc; epoch version; the command's kind and length; its body */
    struct buf want = test_hex("0200010000000000"
                               "0807060504030201"
                               "1817161514131211"
                               "0100000008000000"
                               "10011a016b220176");
    CHECK_BYTES(bytes_from(entry, len), buf_bytes(&want));
    for (size_t n = 0; n <= len; n++) {
        struct bytes in = bytes_from(entry, n);
        struct command back;
        struct err e = { 0 };
        uint16_t count;
        uint64_t hlc, version;
        err_t rc = command_take_entry(&in, &count, &hlc, &version, &e);
        CHECK_EQ(rc, n < COMMAND_ENTRY_HEADER ? ERR_CORRUPTION : ERR_OK);
        if (rc == ERR_OK)
            CHECK_EQ(command_take(&in, &back, &e), n < len ? ERR_CORRUPTION : ERR_OK);
    }
    struct bytes in = bytes_from(entry, len);
    struct command back;
    uint16_t count;
    uint64_t hlc, version;
    entry[0] = 3; /* a later format */
    CHECK_EQ(command_take_entry(&in, &count, &hlc, &version, NULL), ERR_UPGRADE_REQUIRED);
    entry[0] = 2;
    entry[5] = 1;
    CHECK_EQ(command_entry_leap(in), 256);
    entry[COMMAND_ENTRY_HEADER] = 99; /* an unknown command, which stops the replica */
    CHECK_EQ(command_take_entry(&in, &count, &hlc, &version, NULL), ERR_OK);
    CHECK_EQ(count, 1);
    CHECK_EQ(hlc, 0x0102030405060708);
    CHECK_EQ(version, 0x1112131415161718);
    CHECK_EQ(command_take(&in, &back, NULL), ERR_UPGRADE_REQUIRED);
    buf_free(&body);
    buf_free(&want);
}

TEST(a_tso_window_must_be_above_zero)
{
    struct command c = { .kind = COMMAND_TSO, .window_end_ms = 0x0102030405060708 }, back;
    struct buf body = { 0 }, want = test_hex("090807060504030201");
    CHECK_EQ(command_encode(&c, &body), ERR_OK);
    CHECK_BYTES(buf_bytes(&body), buf_bytes(&want));
    CHECK_EQ(command_decode(COMMAND_TSO, buf_bytes(&body), &back, NULL), ERR_OK);
    CHECK_EQ(back.window_end_ms, c.window_end_ms);
    /* an empty body means a window of 0; the other prefixes are malformed */
    for (size_t n = 0; n < body.len; n++)
        CHECK_EQ(command_decode(COMMAND_TSO, bytes_from(body.data, n), &back, NULL),
                 ERR_INVALID_ARGUMENT);
    buf_free(&body);
    buf_free(&want);
}

TEST_MAIN()
