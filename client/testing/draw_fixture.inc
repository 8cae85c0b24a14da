/* For the tests that compare the client's codecs with protobuf-c: random numbers and texts, for ROUNDS seeds. */

struct draw {
    struct prng prng;
    struct arena arena;
    struct buf encoded;
};

/* Returns a number of 0 to `bits` bits, so that every length of a varint occurs. */
static uint64_t number(struct draw *d, unsigned bits)
{
    uint64_t used = prng_chance(&d->prng, 1, 8) ? 0 : prng_range(&d->prng, 1, bits);
    return used == 0 ? 0 : prng_u64(&d->prng) >> (64 - used);
}

static ProtobufCBinaryData text(struct draw *d, size_t len_min)
{
    uint8_t bytes[300];
    size_t len = len_min + number(d, 8);
    prng_fill(&d->prng, bytes, len);
    return pb_copy(&d->arena, bytes_from(bytes, len));
}

static struct bytes encode(struct draw *d, const ProtobufCMessage *m)
{
    buf_clear(&d->encoded);
    pb_encode(&d->encoded, m);
    return buf_bytes(&d->encoded);
}

static void for_each_seed(void (*check)(struct draw *d))
{
    for (uint64_t seed = 0; seed < ROUNDS; seed++) {
        struct draw d = { 0 };
        prng_seed(&d.prng, seed);
        check(&d);
        arena_free(&d.arena);
        buf_free(&d.encoded);
    }
}
