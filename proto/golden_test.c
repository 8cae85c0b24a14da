/* golden.txt has the encoded form of every message, one per line. Other versions of Flotilla read these messages, so
 * the only change allowed to a line is the addition of a new field.
 *
 * Each message is filled from its descriptor, so that number, type and name of every field influence the bytes:
 *
 *   bytes    the field's name, the index of the item, a NUL and 0xff
 *   number   12 bits of the checksum of the field's name, plus the index of the item; 64-bit numbers: plus 2^40
 *   bool     true
 *   list     two items, with the indexes 0 and 1
 *   oneof    the message has a line for each member
 *
 * `decode_golden_test --print` prints the whole file, also for new messages and fields. */
#include "base/arena.h"
#include "base/crc32c.h"
#include "base/test.h"
#include "corpus/corpus.pb-c.h"
#include "decode/decode.h"
#include "proto/all.h"
#include "proto/backuppb.h"
#include "proto/kvrpc.h"
#include "proto/pdpb.h"

static struct arena memory;

static void *alloc_zeroed(size_t size)
{
    void *p = arena_zalloc(&memory, 1, size);
    if (p == NULL)
        abort();
    return p;
}

/* ---- Filling messages ---- */

/* Returns a message of this type with all fields set. Of a oneof only the field with the number
 * `member` is set. */
static ProtobufCMessage *fill(const ProtobufCMessageDescriptor *type, uint32_t member);

static bool in_oneof(const ProtobufCFieldDescriptor *f)
{
    return (f->flags & PROTOBUF_C_FIELD_FLAG_ONEOF) != 0;
}

/* Returns the number of the first member of the message's oneof; 0: it has none. */
static uint32_t first_member(const ProtobufCMessageDescriptor *type)
{
    for (unsigned i = 0; i < type->n_fields; i++)
        if (in_oneof(&type->fields[i]))
            return type->fields[i].id;
    return 0;
}

static size_t size_of(ProtobufCType type)
{
    switch (type) {
    case PROTOBUF_C_TYPE_UINT32:
        return sizeof(uint32_t);
    case PROTOBUF_C_TYPE_UINT64:
    case PROTOBUF_C_TYPE_SINT64:
    case PROTOBUF_C_TYPE_FIXED64:
        return sizeof(uint64_t);
    case PROTOBUF_C_TYPE_BOOL:
        return sizeof(protobuf_c_boolean);
    case PROTOBUF_C_TYPE_BYTES:
        return sizeof(ProtobufCBinaryData);
    case PROTOBUF_C_TYPE_MESSAGE:
        return sizeof(ProtobufCMessage *);
    default:
        fail_msg("a field type without a rule: add one here");
        return 0;
    }
}

/* Writes the value of a field to `at`. `nth`: index of the item if the field is a list, else 0. */
static void fill_value(const ProtobufCFieldDescriptor *f, void *at, uint32_t nth)
{
    uint32_t number = (crc32c(0, BYTES(f->name)) & 0xfff) + nth;
    uint64_t wide = (1ull << 40) + number;
    ProtobufCBinaryData *b = at;
    ProtobufCMessage *sub;
    switch (f->type) {
    case PROTOBUF_C_TYPE_UINT32:
        memcpy(at, &number, sizeof number);
        break;
    case PROTOBUF_C_TYPE_UINT64:
    case PROTOBUF_C_TYPE_SINT64:
    case PROTOBUF_C_TYPE_FIXED64:
        memcpy(at, &wide, sizeof wide);
        break;
    case PROTOBUF_C_TYPE_BOOL:
        *(protobuf_c_boolean *)at = 1;
        break;
    case PROTOBUF_C_TYPE_BYTES:
        b->data = alloc_zeroed(64);
        b->len = (size_t)snprintf((char *)b->data, 60, "%s%u", f->name, nth);
        memcpy(b->data + b->len, "\0\xff", 2);
        b->len += 2;
        break;
    default:
        sub = fill(f->descriptor, first_member(f->descriptor));
        memcpy(at, &sub, sizeof sub);
    }
}

/* At `quantifier_offset`, protobuf-c keeps the length of a list, or the number of the oneof's member that is set. */
static ProtobufCMessage *fill(const ProtobufCMessageDescriptor *type, uint32_t member)
{
    ProtobufCMessage *m = alloc_zeroed(type->sizeof_message);
    protobuf_c_message_init(type, m);
    for (unsigned i = 0; i < type->n_fields; i++) {
        const ProtobufCFieldDescriptor *f = &type->fields[i];
        uint8_t *at = (uint8_t *)m + f->offset;
        size_t size = size_of(f->type);
        if (f->label == PROTOBUF_C_LABEL_REPEATED) {
            uint8_t *items = alloc_zeroed(2 * size);
            fill_value(f, items, 0);
            fill_value(f, items + size, 1);
            *(size_t *)(void *)((uint8_t *)m + f->quantifier_offset) = 2;
            memcpy(at, &items, sizeof items);
        } else if (!in_oneof(f)) {
            fill_value(f, at, 0);
        } else if (f->id == member) {
            *(uint32_t *)(void *)((uint8_t *)m + f->quantifier_offset) = f->id;
            fill_value(f, at, 0);
        }
    }
    return m;
}

/* ---- Comparing messages ---- */

static void check_same(const ProtobufCMessage *a, const ProtobufCMessage *b);

/* Checks that a field has the same value in two messages. */
static void check_value(const ProtobufCFieldDescriptor *f, const void *a, const void *b)
{
    const ProtobufCBinaryData *x = a, *y = b;
    switch (f->type) {
    case PROTOBUF_C_TYPE_BYTES:
        CHECK_BYTES(bytes_from(x->data, x->len), bytes_from(y->data, y->len));
        break;
    case PROTOBUF_C_TYPE_MESSAGE:
        check_same(*(ProtobufCMessage *const *)a, *(ProtobufCMessage *const *)b);
        break;
    default:
        CHECK_EQ(memcmp(a, b, size_of(f->type)), 0);
    }
}

/* Checks that all fields of two messages have the same values. */
static void check_same(const ProtobufCMessage *a, const ProtobufCMessage *b)
{
    CHECK(a->descriptor == b->descriptor && a->n_unknown_fields == 0);
    for (unsigned i = 0; i < a->descriptor->n_fields; i++) {
        const ProtobufCFieldDescriptor *f = &a->descriptor->fields[i];
        const uint8_t *x = (const uint8_t *)a + f->offset, *y = (const uint8_t *)b + f->offset;
        /* the length of a list, or the number of the oneof's member that is set */
        const void *quantifier_x = (const uint8_t *)a + f->quantifier_offset,
                   *quantifier_y = (const uint8_t *)b + f->quantifier_offset;
        if (f->label == PROTOBUF_C_LABEL_REPEATED) {
            CHECK(*(const size_t *)quantifier_x == 2 && *(const size_t *)quantifier_y == 2);
            const uint8_t *items_x, *items_y;
            memcpy(&items_x, x, sizeof items_x);
            memcpy(&items_y, y, sizeof items_y);
            check_value(f, items_x, items_y);
            check_value(f, items_x + size_of(f->type), items_y + size_of(f->type));
        } else if (!in_oneof(f)) {
            check_value(f, x, y);
        } else {
            CHECK_EQ(*(const uint32_t *)quantifier_x, *(const uint32_t *)quantifier_y);
            if (*(const uint32_t *)quantifier_x == f->id)
                check_value(f, x, y);
        }
    }
}

/* ---- golden.txt ---- */

/* Calls `each` for every message, with the title "package.Name". For a message with a oneof, calls it once for each
 * member of the oneof, with the title "package.Name/member". */
static void for_each_message(void (*each)(const char *title, ProtobufCMessage *m, void *user),
                             void *user)
{
    for (size_t i = 0; i < proto_all_count; i++) {
        const ProtobufCMessageDescriptor *type = proto_all[i];
        if (first_member(type) == 0)
            each(type->name, fill(type, /* member */ 0), user);
        for (unsigned k = 0; k < type->n_fields; k++) {
            char title[200];
            snprintf(title, sizeof title, "%s/%s", type->name, type->fields[k].name);
            if (in_oneof(&type->fields[k]))
                each(title, fill(type, type->fields[k].id), user);
        }
    }
}

static struct buf encode_message(const ProtobufCMessage *m)
{
    struct buf b = { 0 };
    uint8_t *at = buf_reserve(&b, protobuf_c_message_get_packed_size(m) + 1);
    if (at == NULL)
        abort();
    b.len = protobuf_c_message_pack(m, at);
    return b;
}

struct golden {
    char *text;            /* a newline, then golden.txt */
    unsigned lines, found; /* number of its lines, and of those that were compared with a message */
};

/* Checks that a message is encoded as in its line of golden.txt, and that the line is decoded to the same message. */
static void check_line(const char *title, ProtobufCMessage *m, void *user)
{
    struct golden *g = user;
    char line_start[220];
    snprintf(line_start, sizeof line_start, "\n%s ", title);
    char *line = strstr(g->text, line_start);
    if (line == NULL)
        fail_msg("golden.txt has no line for %s: add it with decode_golden_test --print", title);
    char *hex = line + strlen(line_start), *end = strchr(hex, '\n');
    *end = '\0';
    struct buf golden = test_hex(hex), have = encode_message(m);
    *end = '\n';
    print_message("%s\n", title);
    CHECK_BYTES(buf_bytes(&have), buf_bytes(&golden));
    ProtobufCMessage *back = NULL;
    struct err e = { 0 };
    CHECK_OK(decode_message(m->descriptor, buf_bytes(&golden), DECODE_LIMITS, &memory, &back, &e),
             e);
    check_same(back, m);
    buf_free(&golden), buf_free(&have);
    g->found++;
}

TEST(golden_bytes_of_every_message)
{
    char path[600];
    const char *source = getenv("FLOTILLA_SOURCE");
    snprintf(path, sizeof path, "%s/proto/golden.txt", source != NULL ? source : ".");
    FILE *f = fopen(path, "r");
    if (f == NULL)
        fail_msg("%s is missing", path);
    struct golden g = { .text = calloc(1, 1 << 20) };
    g.text[0] = '\n';
    CHECK(fread(g.text + 1, 1, (1 << 20) - 2, f) > 0);
    fclose(f);
    for (char *line = g.text; (line = strchr(line, '\n')) != NULL && line[1] != '\0'; line++)
        g.lines += line[1] != '#'; /* comments do not count */
    for_each_message(check_line, &g);
    CHECK_EQ(g.found, g.lines); /* every line of the file belongs to a message */
    CHECK(g.found > 40);
    arena_reset(&memory);
    free(g.text);
}

/* ---- Rules for message definitions ---- */

enum { PATH_MAX_DEPTH = 16 };

static bool is_in_proto_all(const ProtobufCMessageDescriptor *type)
{
    for (size_t i = 0; i < proto_all_count; i++)
        if (proto_all[i] == type)
            return true;
    return false;
}

/* Returns the nesting depth of `type`, itself included; 0: a message contains itself. path[0] to path[n - 1] are the
 * types that enclose this one. */
static unsigned depth_of(const ProtobufCMessageDescriptor *type,
                         const ProtobufCMessageDescriptor **path, unsigned n)
{
    unsigned deepest = 1;
    for (unsigned i = 0; i < n; i++)
        if (path[i] == type)
            return 0;
    CHECK(n < PATH_MAX_DEPTH);
    path[n] = type;
    for (unsigned i = 0; i < type->n_fields; i++) {
        if (type->fields[i].type != PROTOBUF_C_TYPE_MESSAGE)
            continue;
        unsigned below = depth_of(type->fields[i].descriptor, path, n + 1);
        if (below == 0)
            return 0;
        deepest = below + 1 > deepest ? below + 1 : deepest;
    }
    return deepest;
}

TEST(proto_no_message_contains_itself)
{
    const ProtobufCMessageDescriptor *path[PATH_MAX_DEPTH];
    for (size_t i = 0; i < proto_all_count; i++) {
        unsigned depth = depth_of(proto_all[i], path, 0);
        if (depth == 0)
            fail_msg("%s is recursive: a peer could overflow our stack with it",
                     proto_all[i]->name);
        CHECK(depth <= DECODE_DEPTH_MAX);
    }
    /* the check detects a recursive message */
    CHECK_EQ(depth_of(&corpus__rec__descriptor, path, 0), 0);
    CHECK_EQ(depth_of(&corpus__t__descriptor, path, 0), 2);
}

/* README.md allows no `string`, enum, map or `optional`, and at most 64 fields in a message. */
TEST(proto_fields_have_the_allowed_types)
{
    for (size_t i = 0; i < proto_all_count; i++) {
        CHECK(proto_all[i]->n_fields <= 64);
        for (unsigned k = 0; k < proto_all[i]->n_fields; k++) {
            const ProtobufCFieldDescriptor *f = &proto_all[i]->fields[k];
            bool good =
                f->type != PROTOBUF_C_TYPE_STRING && f->type != PROTOBUF_C_TYPE_ENUM &&
                (f->label == PROTOBUF_C_LABEL_NONE || f->label == PROTOBUF_C_LABEL_REPEATED) &&
                (f->type != PROTOBUF_C_TYPE_MESSAGE || is_in_proto_all(f->descriptor));
            if (!good)
                fail_msg("%s.%s: not of a kind that proto/README.md allows", proto_all[i]->name,
                         f->name);
        }
    }
}

/* Checks that `type` has all fields of `common`, with the same numbers and types. */
static void check_has_fields(const ProtobufCMessageDescriptor *type,
                             const ProtobufCMessageDescriptor *common)
{
    for (unsigned i = 0; i < common->n_fields; i++) {
        const ProtobufCFieldDescriptor *want = &common->fields[i],
                                       *f = protobuf_c_message_descriptor_get_field(type, want->id);
        if (f == NULL || f->type != want->type || f->descriptor != want->descriptor ||
            strstr(f->name, want->name) == NULL)
            fail_msg("%s lacks %s.%s", type->name, common->name, want->name);
    }
}

/* The hand-written codecs use the field numbers of the first message of a row for all the others. */
TEST(proto_messages_that_share_a_codec_share_their_fields)
{
    const ProtobufCMessageDescriptor *rows[][11] = {
        { &PbKeyRequest_descriptor, &PbRawPutRequest_descriptor, &PbRawGetRequest_descriptor,
          &PbRawDeleteRequest_descriptor, &PbRawScanRequest_descriptor, &PbCasRequest_descriptor,
          &PbCasGetRequest_descriptor, &PbCasDeleteRequest_descriptor, &PbCasScanRequest_descriptor,
          &PbRestoredRow_descriptor },
        { &PbRawScanRequest_descriptor, &PbCasScanRequest_descriptor },
        { &PbRawScanResponse_descriptor, &PbCasScanResponse_descriptor },
        { &PbRawPutResponse_descriptor, &PbRawDeleteResponse_descriptor },
        { &PbCasResponse_descriptor, &PbCasDeleteResponse_descriptor },
        { &PbGetNamespaceResponse_descriptor, &PbCreateNamespaceResponse_descriptor },
    };
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++)
        for (size_t k = 1; rows[i][k] != NULL; k++)
            check_has_fields(rows[i][k], rows[i][0]);
    for (size_t i = 0; i < proto_all_count; i++)
        if (strstr(proto_all[i]->short_name, "Response") != NULL)
            check_has_fields(proto_all[i], &PbResponse_descriptor);
}

static void print_line(const char *title, ProtobufCMessage *m, void *user)
{
    (void)user;
    struct buf b = encode_message(m);
    printf("%s ", title);
    for (size_t i = 0; i < b.len; i++)
        printf("%02x", b.data[i]);
    printf("\n");
    buf_free(&b);
}

struct test_case *test_cases;
int main(int argc, char **argv)
{
    arena_init(&memory, 8 << 20, NULL, 0);
    if (argc == 2 && strcmp(argv[1], "--print") == 0) {
        printf(
            "# The bytes of every message, filled by the rule of golden_test.c. Lines are added, and a new "
            "field lengthens its line.\n# build/dev/bin/decode_golden_test --print > proto/golden.txt\n");
        for_each_message(print_line, NULL);
        arena_free(&memory);
        return 0;
    }
    int rc = test_main(argc, argv);
    arena_free(&memory);
    return rc;
}
