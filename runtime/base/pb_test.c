/* Protobuf's wire format: fields that are written are read again, and malformed input is refused. Tests of whole
 * messages compare them with protobuf-c: net/status_test.c, client/requests/message_test.c and others. */
#include "base/pb.h"
#include "base/prng.h"
#include "base/test.h"

/* ---- Written fields are read again ---- */

enum { ROUNDS = 20000, FIELDS = 6, TEXT_MAX = 300 };

/* Makes a random field. The content of a byte field is a prefix of `text`. */
static void make_random_field(struct prng *p, struct pb_field *f, const uint8_t text[TEXT_MAX])
{
    static const enum pb_type types[] = { PB_VARINT, PB_FIXED64, PB_BYTES };
    /* a field number of 1 to 29 bits, so that tags have every length */
    uint32_t number = (uint32_t)prng_u64(p) >> (3 + prng_below(p, 29));
    *f = (struct pb_field){ .number = number == 0 ? 1 : number, .type = types[prng_below(p, 3)] };
    if (f->type == PB_BYTES)
        f->bytes = bytes_from(text, prng_below(p, prng_chance(p, 1, 4) ? TEXT_MAX : 4));
    else
        f->value = prng_chance(p, 1, 5) ? 0 : prng_u64(p) >> prng_below(p, 64);
}

/* size_of(), put() and append() call the function of pb.h for the field's type. `item`: a byte field is written even if
 * it is empty. */
static size_t size_of(const struct pb_field *f, bool item)
{
    return f->type == PB_VARINT    ? pb_u64_size(f->number, f->value)
           : f->type == PB_FIXED64 ? pb_fixed64_size(f->number, f->value)
           : item                  ? pb_item_size(f->number, f->bytes.len)
                                   : pb_bytes_size(f->number, f->bytes.len);
}

static void put(uint8_t **at, const struct pb_field *f, bool item)
{
    if (f->type == PB_VARINT)
        pb_put_u64(at, f->number, f->value);
    else if (f->type == PB_FIXED64)
        pb_put_fixed64(at, f->number, f->value);
    else if (item)
        pb_put_item(at, f->number, f->bytes);
    else
        pb_put_bytes(at, f->number, f->bytes);
}

static void append(struct buf *b, const struct pb_field *f, bool item)
{
    if (f->type == PB_VARINT)
        pb_append_u64(b, f->number, f->value);
    else if (f->type == PB_FIXED64)
        pb_append_fixed64(b, f->number, f->value);
    else if (item)
        pb_append_item(b, f->number, f->bytes);
    else
        pb_append_bytes(b, f->number, f->bytes);
}

TEST(pb_reads_what_it_writes_and_its_sizes_are_right)
{
    struct prng p;
    uint8_t text[TEXT_MAX], wire[TEXT_MAX + 2 * VARINT_MAX];
    struct buf message = { 0 };
    prng_seed(&p, 7);
    prng_fill(&p, text, sizeof text);
    for (int round = 0; round < ROUNDS; round++) {
        struct pb_field f[FIELDS], have;
        bool item[FIELDS];
        buf_clear(&message);
        for (int i = 0; i < FIELDS; i++) {
            make_random_field(&p, &f[i], text);
            item[i] = prng_chance(&p, 1, 2);
            uint8_t *at = wire;
            size_t before = message.len;
            put(&at, &f[i], item[i]);
            append(&message, &f[i], item[i]);
            CHECK_EQ(at - wire, size_of(&f[i], item[i]));
            CHECK_BYTES(bytes_from(message.data + before, message.len - before),
                        bytes_from(wire, (size_t)(at - wire)));
        }
        struct bytes in = buf_bytes(&message);
        for (int i = 0; i < FIELDS; i++) {
            if (size_of(&f[i], item[i]) == 0)
                continue; /* left out, because it is zero or empty */
            CHECK(pb_next(&in, &have));
            CHECK(have.number == f[i].number && have.type == f[i].type);
            CHECK(have.value == f[i].value);
            CHECK_BYTES(have.bytes, f[i].bytes);
        }
        CHECK(!pb_next(&in, &have) && in.len == 0);
    }
    buf_free(&message);
}

TEST(pb_writes_empty_items)
{
    struct buf b = { 0 };
    struct pb_field f;
    pb_append_bytes(&b, 3, (struct bytes){ 0 });
    CHECK_EQ(b.len, 0);
    pb_append_item(&b, 3, (struct bytes){ 0 });
    pb_append_head(&b, 4, 2);
    CHECK_EQ(buf_append(&b, BYTES("ab")), ERR_OK);
    struct bytes in = buf_bytes(&b);
    CHECK(pb_next(&in, &f) && f.number == 3 && f.type == PB_BYTES);
    CHECK(f.bytes.data != NULL && f.bytes.len == 0);
    CHECK(pb_next(&in, &f) && f.number == 4);
    CHECK_BYTES(f.bytes, BYTES("ab"));
    CHECK_EQ(in.len, 0);
    buf_free(&b);
}

/* ---- Malformed fields ---- */

TEST(pb_next_refuses_malformed_fields)
{
    static const struct {
        const char *wire;
        size_t len;
    } bad[] = {
        { "\x00\x01", 2 },                                      /* field number 0 */
        { "\x0b", 1 },                                          /* a group */
        { "\x0e\x01", 2 },                                      /* wire type 6 is unknown */
        { "\x08", 1 },                                          /* a tag without a value */
        { "\x08\x80", 2 },                                      /* a varint without its last byte */
        { "\x08\xff\xff\xff\xff\xff\xff\xff\xff\xff\x02", 11 }, /* above 2^64 - 1 */
        { "\x12\x05"
          "abcd",
          6 }, /* a length beyond the end of the message */
        { "\x12\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01", 11 }, /* a very large length */
        { "\x09"
          "1234567",
          8 }, /* 7 of the 8 bytes of a number */
        { "\x0d"
          "123",
          4 },                                  /* 3 of the 4 bytes of a number */
        { "\x80\x80\x80\x80\x10\x01", 6 },      /* field number 2^29, which is too large */
        { "\x88\x80\x80\x80\x80\x00\x01", 7 },  /* field number 1, but with a tag of six bytes */
        { "\x12\x81\x80\x80\x80\x80\x00g", 8 }, /* a length of six bytes */
    };
    for (size_t i = 0; i < sizeof bad / sizeof *bad; i++) {
        /* a block of the exact size, so that the address sanitizer finds reads beyond the end */
        uint8_t *exact = malloc(bad[i].len);
        memcpy(exact, bad[i].wire, bad[i].len);
        struct bytes in = bytes_from(exact, bad[i].len);
        struct pb_field f = { .number = 77 };
        CHECK(!pb_next(&in, &f));
        CHECK(f.number == 77 && in.data == exact && in.len == bad[i].len);
        free(exact);
    }
}

TEST(pb_next_never_reads_beyond_its_input)
{
    struct prng p;
    prng_seed(&p, 42);
    for (int round = 0; round < ROUNDS; round++) {
        size_t len = prng_below(&p, 40);
        uint8_t *exact = malloc(len == 0 ? 1 : len);
        prng_fill(&p, exact, len);
        if (len > 0 && round % 2 == 0)
            exact[0] = 0x12; /* the tag of a byte field */
        struct bytes in = bytes_from(exact, len);
        struct pb_field f;
        while (pb_next(&in, &f))
            if (f.bytes.len > 0)
                CHECK(f.bytes.data >= exact && f.bytes.data + f.bytes.len <= exact + len);
        CHECK(in.data >= exact && in.data + in.len == exact + len);
        free(exact);
    }
}

TEST_MAIN()
