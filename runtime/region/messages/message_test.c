/* Batches of messages: what was written is read correctly, protobuf-c reads and writes the same bytes, and invalid
 * input is refused. */
#include "base/pb.h"
#include "base/prng.h"
#include "base/test.h"
#include "decode/decode.h"
#include "region/message.h"
#include "proto/raftpb.pb-c.h"

enum {
    ENTS = 6,      /* most entries of a random message */
    TEXT = 400,    /* random bytes from which a message takes its data */
    BATCH = 5,     /* messages of a batch */
    ROUNDS = 20000 /* number of batches */
};

/* All types of messages between stores: sent_types[i] has the value i + 1 in RaftMessage.type. */
static const uint8_t sent_types[] = {
    RAFT_MSG_PROP,           RAFT_MSG_APP,       RAFT_MSG_APP_RESP,
    RAFT_MSG_VOTE,           RAFT_MSG_VOTE_RESP, RAFT_MSG_PREVOTE,
    RAFT_MSG_PREVOTE_RESP,   RAFT_MSG_SNAP,      RAFT_MSG_HEARTBEAT,
    RAFT_MSG_HEARTBEAT_RESP, RAFT_MSG_TRANSFER,  RAFT_MSG_TIMEOUT_NOW,
    RAFT_MSG_READ,           RAFT_MSG_READ_RESP, RAFT_MSG_SLEEP,
    REGION_MSG_FETCH,        REGION_MSG_PART,    REGION_MSG_REMOVED,
    REGION_MSG_MEMBER,       REGION_MSG_SIZE,    REGION_MSG_KEEP,
    REGION_MSG_ASK,          REGION_MSG_SUM,     REGION_MSG_OUTVOTED,
    REGION_MSG_RELEASE,      REGION_MSG_HINTS
};
enum { TYPES = sizeof sent_types };
enum { BATCH_MESSAGE = 4 }; /* field number in RaftBatch */
/* field numbers in RaftMessage; the fields 1 to FIELD_TO_PEER are the region and the two peers */
enum { FIELD_TO_PEER = 3, FIELD_TYPE = 6, FIELD_ENTRIES = 14, FIELD_SNAPSHOT = 15 };

/* ---- Random messages ---------------------------------------------------------------------------- */

/* A random message, with the memory to which it points. */
struct drawn {
    struct region_message m;
    struct raft_ent ents[ENTS];
    struct raft_snap snap;
    uint8_t text[TEXT];
};

/* Returns a number below 2^63 with a random count of bits, so that varints of all lengths occur. */
static uint64_t draw_number(struct prng *p)
{
    return prng_chance(p, 1, 4) ? 0 : prng_u64(p) >> (1 + prng_below(p, 63));
}

static uint64_t draw_id(struct prng *p)
{
    uint64_t n = draw_number(p);
    return n == 0 ? 1 : n;
}

/* Draws a valid configuration. About half of them are joint. */
static void draw_conf(struct prng *p, struct raft_conf *c)
{
    bool joint = prng_chance(p, 1, 2);
    *c = (struct raft_conf){ .n = (uint8_t)(1 + prng_below(p, RAFT_MAX_PEERS)) };
    for (unsigned i = 0; i < c->n; i++) {
        uint16_t bit = (uint16_t)(1u << i);
        /* 0: voter; 1: learner. In a joint configuration also 2: voter before and after the change; 3: voter only
         * before it; 4: voter before it, learner after it */
        unsigned what = i == 0 ? 0 : (unsigned)prng_below(p, joint ? 5 : 2);
        /* ids must ascend; each step is at most 2^58, so they all stay below 2^63 */
        c->id[i] = (i == 0 ? 0 : c->id[i - 1]) + 1 + (prng_u64(p) >> (6 + prng_below(p, 58)));
        c->voters |= what == 0 || what == 2 ? bit : 0;
        c->learners |= what == 1 ? bit : 0;
        c->outgoing |= what >= 2 ? bit : 0;
        c->learners_next |= what == 4 ? bit : 0;
    }
    c->auto_leave = c->outgoing != 0 && prng_chance(p, 1, 2);
    CHECK(raft_conf_why_invalid(c) == NULL);
}

static void draw_entries(struct prng *p, struct drawn *d)
{
    struct raft_msg *r = &d->m.raft;
    r->nents = (uint32_t)prng_below(p, ENTS + 1);
    r->ents = r->nents > 0 ? d->ents : NULL;
    if (r->index > 1)
        r->index -= 1 + prng_below(p, r->index < ENTS ? r->index : ENTS);
    for (uint32_t i = 0; i < r->nents; i++) {
        size_t at = prng_below(p, TEXT / 2);
        d->ents[i] = (struct raft_ent){ .term = draw_number(p),
                                        .index = r->type == RAFT_MSG_APP ? r->index + 1 + i : 0,
                                        .type = (uint8_t)prng_below(p, 2),
                                        .data = d->text + at,
                                        .len = (uint32_t)prng_below(p, TEXT / 2) };
        if (prng_chance(p, 1, 3))
            d->ents[i].len = 0;
    }
}

static void draw_message(struct prng *p, uint8_t type, struct drawn *d)
{
    prng_fill(p, d->text, sizeof d->text);
    d->m = (struct region_message){
        .region_id = draw_id(p),
        .conf_ver = draw_number(p),
        .version = draw_number(p),
        .replicated = draw_number(p),
        .raft = { .type = type,
                  .reject = prng_chance(p, 1, 2),
                  .forced = prng_chance(p, 1, 4),
                  .from = draw_id(p),
                  .to = draw_id(p),
                  .term = draw_number(p),
                  .log_term = draw_number(p),
                  .index = draw_number(p),
                  .commit = draw_number(p),
                  .hint = draw_number(p),
                  .commit_term = draw_number(p),
                  .ctx = prng_chance(p, 1, 4) ? prng_u64(p) : draw_number(p) },
    };
    if (type == RAFT_MSG_APP || type == RAFT_MSG_PROP)
        draw_entries(p, d);
    if (type == RAFT_MSG_SNAP) {
        d->snap.index = draw_id(p);
        d->snap.term = draw_number(p);
        draw_conf(p, &d->snap.conf);
        d->m.raft.snap = &d->snap;
        d->m.snap_data = bytes_from(d->text, prng_below(p, TEXT));
    }
    d->m.part = (struct region_part){ .snapshot_id = prng_u64(p), .number = draw_number(p) };
    d->m.part.last = prng_chance(p, 1, 2);
    if (type == REGION_MSG_PART || type == REGION_MSG_SIZE || type == REGION_MSG_HINTS)
        d->m.part.rows = bytes_from(d->text, prng_below(p, TEXT));
}

static void check_entries(const struct raft_msg *a, const struct raft_msg *b)
{
    CHECK_EQ(a->nents, b->nents);
    for (uint32_t i = 0; i < a->nents; i++) {
        const struct raft_ent *x = &a->ents[i], *y = &b->ents[i];
        CHECK(x->term == y->term && x->index == y->index && x->type == y->type);
        CHECK_BYTES(bytes_from(x->data, x->len), bytes_from(y->data, y->len));
    }
}

static void check_snap(const struct raft_snap *a, const struct raft_snap *b)
{
    const struct raft_conf *x = &a->conf, *y = &b->conf;
    CHECK(a->index == b->index && a->term == b->term);
    CHECK(x->n == y->n && x->auto_leave == y->auto_leave && x->voters == y->voters);
    CHECK(x->outgoing == y->outgoing && x->learners == y->learners);
    CHECK(x->learners_next == y->learners_next);
    CHECK_EQ(memcmp(x->id, y->id, x->n * sizeof *x->id), 0);
}

static void check_same(const struct region_message *a, const struct region_message *b)
{
    const struct raft_msg *x = &a->raft, *y = &b->raft;
    CHECK(a->region_id == b->region_id && a->conf_ver == b->conf_ver && a->version == b->version);
    CHECK(a->replicated == b->replicated);
    CHECK(x->type == y->type && x->reject == y->reject && x->forced == y->forced);
    CHECK(x->from == y->from && x->to == y->to && x->term == y->term);
    CHECK(x->log_term == y->log_term && x->index == y->index && x->commit == y->commit);
    CHECK(x->hint == y->hint && x->commit_term == y->commit_term && x->ctx == y->ctx);
    CHECK((x->snap == NULL) == (y->snap == NULL));
    CHECK_BYTES(a->snap_data, b->snap_data);
    CHECK(a->part.snapshot_id == b->part.snapshot_id && a->part.number == b->part.number);
    CHECK(a->part.last == b->part.last);
    CHECK_BYTES(a->part.rows, b->part.rows);
    check_entries(x, y);
    if (x->snap != NULL)
        check_snap(x->snap, y->snap);
}

static void begin_batch(struct buf *out)
{
    buf_clear(out);
    CHECK_EQ(region_batch_begin(out, /* from */ 7, /* to */ 300, /* hlc */ 0x0123456789abcdef),
             ERR_OK);
}

/* Returns a copy of `in`. Its block of memory has no spare bytes, so that the address sanitizer finds reads beyond the
 * end. The caller frees the copy. */
static uint8_t *exact_copy(struct bytes in)
{
    uint8_t *copy = malloc(in.len == 0 ? 1 : in.len);
    if (in.len > 0)
        memcpy(copy, in.data, in.len);
    return copy;
}

TEST(batch_messages_are_read_as_they_were_written)
{
    static struct drawn d[BATCH];
    struct prng p;
    struct buf out = { 0 };
    struct region_batch_reader r = { 0 };
    struct region_message m;
    struct err e = { 0 };
    prng_seed(&p, 1);
    for (unsigned round = 0; round < ROUNDS; round++) {
        begin_batch(&out);
        for (unsigned i = 0; i < BATCH; i++) {
            draw_message(&p, sent_types[(round + i) % TYPES], &d[i]);
            CHECK_EQ(region_batch_add(&out, &d[i].m), ERR_OK);
        }
        uint8_t *copy = exact_copy(buf_bytes(&out));
        CHECK_OK(region_batch_open(&r, bytes_from(copy, out.len), &e), e);
        CHECK(r.from_store == 7 && r.to_store == 300 && r.hlc == 0x0123456789abcdef);
        struct bytes ahead = r.rest;
        uint64_t id;
        for (unsigned i = 0; i < BATCH; i++) {
            CHECK(region_batch_peek(&ahead, &id) && id == d[i].m.region_id);
            CHECK_OK(region_batch_next(&r, &m, &e), e);
            check_same(&m, &d[i].m);
        }
        CHECK(!region_batch_peek(&ahead, &id));
        CHECK_EQ(region_batch_next(&r, &m, &e), ERR_NOT_FOUND);
        free(copy);
    }
    region_batch_reader_free(&r);
    buf_free(&out);
}

/* ---- protobuf-c --------------------------------------------------------------------------------- */

static struct bytes as_bytes(ProtobufCBinaryData data)
{
    return bytes_from(data.data, data.len);
}

/* Returns true if a configuration that protobuf-c has read is valid. Repeats the rules of message.c, for comparison. */
static bool conf_sane(const Flotilla__Raft__RaftConf *c)
{
    bool has_voter = false, joint = false, has_learner_next = false;
    for (size_t i = 0; i < c->n_members; i++) {
        uint32_t sets = c->members[i]->sets;
        uint64_t previous_id = i == 0 ? 0 : c->members[i - 1]->id;
        if (c->members[i]->id <= previous_id || c->members[i]->id >> 63 != 0)
            return false;
        /* bits: 1 voter, 2 outgoing voter, 4 learner, 8 learner after the change; other combinations are invalid */
        if (sets != 1 && sets != 2 && sets != 3 && sets != 4 && sets != 10)
            return false;
        has_voter |= (sets & 1) != 0;
        joint |= (sets & 2) != 0;
        has_learner_next |= (sets & 8) != 0;
    }
    return c->n_members <= 16 && has_voter && (joint || (!has_learner_next && !c->auto_leave));
}

enum {
    WIRE_APPEND = 2,
    WIRE_SNAPSHOT = 8,
    WIRE_PART = 17,
    WIRE_SIZE = 20,
    WIRE_HINTS = 26
}; /* values of RaftMessage.type */

/* Returns true if message.c must accept the message. Repeats its rules, for comparison. */
static bool message_sane(const Flotilla__Raft__RaftMessage *p)
{
    const uint64_t numbers[] = { p->region_id,   p->from_peer, p->to_peer, p->conf_ver, p->version,
                                 p->term,        p->log_term,  p->index,   p->commit,   p->hint,
                                 p->commit_term, p->held,      p->part };
    const Flotilla__Raft__RaftSnapshot *s = p->snapshot;
    for (size_t i = 0; i < sizeof numbers / sizeof *numbers; i++)
        if (numbers[i] > INT64_MAX)
            return false;
    if (p->region_id == 0 || p->from_peer == 0 || p->to_peer == 0 || p->type < 1 || p->type > TYPES)
        return false;
    /* only proposals (type 1) and appends (type 2) may have entries */
    if (p->n_entries > 0 && (p->type > WIRE_APPEND || p->index > INT64_MAX - p->n_entries))
        return false;
    for (size_t i = 0; i < p->n_entries; i++)
        if (p->entries[i]->type > 1 || p->entries[i]->term > INT64_MAX)
            return false;
    return (p->rows.len == 0 || p->type == WIRE_PART || p->type == WIRE_SIZE ||
            p->type == WIRE_HINTS) &&
           (s != NULL) == (p->type == WIRE_SNAPSHOT) &&
           (s == NULL || (s->index > 0 && s->index <= INT64_MAX && s->term <= INT64_MAX &&
                          s->conf != NULL && conf_sane(s->conf)));
}

static void check_conf(const struct raft_conf *c, const Flotilla__Raft__RaftConf *p)
{
    CHECK(c->n == p->n_members && c->auto_leave == (p->auto_leave != 0));
    for (unsigned i = 0; i < c->n; i++) {
        CHECK(c->id[i] == p->members[i]->id);
        unsigned sets = (c->voters >> i & 1u) | (c->outgoing >> i & 1u) << 1 |
                        (c->learners >> i & 1u) << 2 | (c->learners_next >> i & 1u) << 3;
        CHECK_EQ(sets, p->members[i]->sets);
    }
}

static void check_same_as_protobuf_c(const struct region_message *m,
                                     const Flotilla__Raft__RaftMessage *p)
{
    const struct raft_msg *r = &m->raft;
    CHECK(m->region_id == p->region_id && m->conf_ver == p->conf_ver && m->version == p->version);
    CHECK(m->replicated == p->held);
    CHECK(r->type == sent_types[p->type - 1] && r->from == p->from_peer && r->to == p->to_peer);
    CHECK(r->term == p->term && r->log_term == p->log_term && r->index == p->index);
    CHECK(r->commit == p->commit && r->hint == p->hint && r->commit_term == p->commit_term);
    CHECK(r->ctx == p->ctx && r->reject == (p->reject != 0) && r->forced == (p->forced != 0));
    CHECK(m->part.snapshot_id == p->copy && m->part.number == p->part && m->part.last == !!p->last);
    CHECK_BYTES(m->part.rows, as_bytes(p->rows));
    CHECK_EQ(r->nents, p->n_entries);
    for (uint32_t i = 0; i < r->nents; i++) {
        CHECK(r->ents[i].term == p->entries[i]->term && r->ents[i].type == p->entries[i]->type);
        CHECK_EQ(r->ents[i].index, r->type == RAFT_MSG_APP ? p->index + 1 + i : 0);
        CHECK_BYTES(bytes_from(r->ents[i].data, r->ents[i].len), as_bytes(p->entries[i]->data));
    }
    CHECK((r->snap != NULL) == (p->snapshot != NULL));
    if (r->snap != NULL) {
        CHECK(r->snap->index == p->snapshot->index && r->snap->term == p->snapshot->term);
        CHECK_BYTES(m->snap_data, as_bytes(p->snapshot->data));
        check_conf(&r->snap->conf, p->snapshot->conf);
    }
}

/* Reads the same batch with message.c and with protobuf-c. Compares the messages up to the first one that message.c
 * refuses. Returns how many message.c has accepted. */
static unsigned compare_readers(struct bytes in)
{
    struct region_batch_reader r = { 0 };
    struct region_message m;
    struct err e = { 0 };
    uint8_t *copy = exact_copy(in);
    Flotilla__Raft__RaftBatch *p = NULL;
    if (decode_check(&flotilla__raft__raft_batch__descriptor, in, DECODE_LIMITS, NULL) == ERR_OK) {
        p = flotilla__raft__raft_batch__unpack(NULL, in.len, in.data);
        CHECK(p != NULL);
    }
    err_t rc = region_batch_open(&r, bytes_from(copy, in.len), &e);
    unsigned n = 0;
    bool can_be_opened = p != NULL && p->from_store != 0 && p->to_store != 0 && p->hlc != 0 &&
                         p->question.len % REGION_QUESTION_ITEM == 0 &&
                         p->answer.len % REGION_ANSWER_ITEM == 0;
    if (p != NULL)
        CHECK((rc == ERR_OK) == can_be_opened);
    while (rc == ERR_OK && (rc = region_batch_next(&r, &m, &e)) == ERR_OK) {
        if (p != NULL) {
            CHECK(n < p->n_messages && message_sane(p->messages[n]));
            check_same_as_protobuf_c(&m, p->messages[n]);
        }
        n++;
    }
    if (p == NULL)
        CHECK_EQ(rc, ERR_CORRUPTION);
    else if (rc == ERR_NOT_FOUND)
        CHECK_EQ(n, p->n_messages);
    else if (n < p->n_messages && can_be_opened)
        CHECK(!message_sane(p->messages[n]));
    if (rc == ERR_CORRUPTION)
        CHECK_CONTAINS(e.msg, "malformed batch");
    if (p != NULL)
        flotilla__raft__raft_batch__free_unpacked(p, NULL);
    region_batch_reader_free(&r);
    free(copy);
    return n;
}

TEST(batch_has_the_same_bytes_as_from_protobuf_c)
{
    static struct drawn d;
    struct prng p;
    struct buf out = { 0 }, theirs = { 0 };
    prng_seed(&p, 2);
    for (unsigned round = 0; round < ROUNDS; round++) {
        begin_batch(&out);
        for (unsigned i = 0; i < 3; i++) {
            draw_message(&p, sent_types[(round + i) % TYPES], &d);
            CHECK_EQ(region_batch_add(&out, &d.m), ERR_OK);
        }
        CHECK_EQ(compare_readers(buf_bytes(&out)), 3);
        Flotilla__Raft__RaftBatch *m = flotilla__raft__raft_batch__unpack(NULL, out.len, out.data);
        CHECK(m != NULL);
        buf_clear(&theirs);
        CHECK(buf_reserve(&theirs, flotilla__raft__raft_batch__get_packed_size(m)) != NULL);
        theirs.len = flotilla__raft__raft_batch__pack(m, theirs.data);
        CHECK_BYTES(buf_bytes(&out), buf_bytes(&theirs));
        flotilla__raft__raft_batch__free_unpacked(m, NULL);
    }
    buf_free(&theirs);
    buf_free(&out);
}

/* First truncates a batch to every length: its incomplete message must not be returned. Then truncates only the
 * message, and puts it into a batch with the correct length: message.c must agree with protobuf-c. */
TEST(batch_cut_at_any_place_is_refused_or_gives_whole_messages)
{
    static struct drawn d;
    struct prng p;
    struct buf out = { 0 }, cut = { 0 };
    prng_seed(&p, 3);
    for (unsigned round = 0; round < 3 * TYPES; round++) {
        begin_batch(&out);
        size_t head = out.len;
        draw_message(&p, sent_types[round % TYPES], &d);
        CHECK_EQ(region_batch_add(&out, &d.m), ERR_OK);
        for (size_t n = 0; n < out.len; n++)
            CHECK_EQ(compare_readers(bytes_from(out.data, n)), 0);
        struct bytes rest = bytes_from(out.data + head, out.len - head);
        struct pb_field f;
        CHECK(pb_next(&rest, &f));
        for (size_t n = 0; n < f.bytes.len; n++) {
            begin_batch(&cut);
            pb_append_item(&cut, BATCH_MESSAGE, bytes_from(f.bytes.data, n));
            compare_readers(buf_bytes(&cut));
        }
    }
    buf_free(&cut);
    buf_free(&out);
}

/* Appends up to eight random fields of the protobuf message `type`, in any order. A few have an unknown number or a
 * wrong type. */
static void draw_fields(struct prng *p, const ProtobufCMessageDescriptor *type, struct buf *b)
{
    for (uint64_t n = prng_below(p, 9); n > 0; n--) {
        const ProtobufCFieldDescriptor *f = &type->fields[prng_below(p, type->n_fields)];
        uint32_t number = prng_chance(p, 1, 20) ? 1 + (uint32_t)prng_below(p, 300) : f->id;
        uint64_t value =
            prng_chance(p, 1, 12) ? prng_u64(p) >> prng_below(p, 64) : 1 + prng_below(p, 3);
        if (f->type == PROTOBUF_C_TYPE_MESSAGE) {
            struct buf inner = { 0 };
            draw_fields(p, f->descriptor, &inner);
            pb_append_item(b, number, buf_bytes(&inner));
            buf_free(&inner);
        } else if (f->type == PROTOBUF_C_TYPE_BYTES &&
                   type == &flotilla__raft__raft_batch__descriptor && prng_chance(p, 9, 10)) {
            pb_append_item(b, number, bytes_from("whole items of any round", REGION_ANSWER_ITEM));
        } else if (f->type == PROTOBUF_C_TYPE_BYTES || prng_chance(p, 1, 200)) {
            pb_append_item(b, number, bytes_from("some text", value % 10));
        } else if (f->type == PROTOBUF_C_TYPE_FIXED64) {
            pb_append_fixed64(b, number, value);
        } else {
            pb_append_u64(b, number, value);
        }
    }
}

/* Makes a batch of messages with random fields (draw_fields()). Most messages also have the required fields, so that
 * they are accepted. */
static void draw_batch(struct prng *p, struct buf *out)
{
    struct buf m = { 0 };
    begin_batch(out);
    for (uint64_t n = prng_below(p, 4); n > 0; n--) {
        buf_clear(&m);
        for (uint32_t i = 1; i <= FIELD_TO_PEER && !prng_chance(p, 1, 50); i++)
            pb_append_u64(&m, i, 1 + prng_below(p, 1000));
        draw_fields(p, &flotilla__raft__raft_message__descriptor, &m);
        /* about half of the messages have the only type that may have a snapshot */
        pb_append_u64(&m, FIELD_TYPE,
                      prng_chance(p, 1, 2) ? WIRE_SNAPSHOT : 1 + prng_below(p, TYPES + 1));
        pb_append_item(out, BATCH_MESSAGE, buf_bytes(&m));
    }
    draw_fields(p, &flotilla__raft__raft_batch__descriptor, out);
    buf_free(&m);
}

TEST(batch_agrees_with_protobuf_c_on_random_and_damaged_bytes)
{
    struct prng p;
    struct buf out = { 0 };
    unsigned accepted = 0;
    prng_seed(&p, 4);
    for (unsigned round = 0; round < 40000; round++) {
        draw_batch(&p, &out);
        if (round % 2 == 0) {
            out.data[prng_below(&p, out.len)] = (uint8_t)prng_u64(&p);
            if (prng_chance(&p, 1, 4))
                out.len = prng_below(&p, out.len);
        }
        accepted += compare_readers(buf_bytes(&out));
    }
    CHECK(accepted > 5000);
    buf_free(&out);
}

TEST(batch_agrees_with_protobuf_c_on_damaged_messages)
{
    static struct drawn d;
    struct prng p;
    struct buf out = { 0 };
    unsigned accepted = 0;
    prng_seed(&p, 5);
    for (unsigned round = 0; round < 40000; round++) {
        begin_batch(&out);
        for (unsigned i = 0; i < 2; i++) {
            draw_message(&p, sent_types[(round + i) % TYPES], &d);
            CHECK_EQ(region_batch_add(&out, &d.m), ERR_OK);
        }
        for (uint64_t n = prng_below(&p, 3); n > 0; n--)
            out.data[prng_below(&p, out.len)] ^= (uint8_t)(1u << prng_below(&p, 8));
        accepted += compare_readers(buf_bytes(&out));
    }
    CHECK(accepted > 20000 && accepted < 80000);
    buf_free(&out);
}

/* ---- Invalid input ------------------------------------------------------------------------------ */

/* Reads a message that has the required fields (region, two peers, and `type` unless it is 0), followed by the fields
 * in `hex`. Returns the result of region_batch_next(). */
static err_t read_hex(unsigned type, const char *hex)
{
    struct region_batch_reader r = { 0 };
    struct region_message m;
    struct buf out = { 0 }, body = { 0 }, more = test_hex(hex);
    for (uint32_t i = 1; i <= FIELD_TO_PEER; i++)
        pb_append_u64(&body, i, i);
    pb_append_u64(&body, FIELD_TYPE, type);
    CHECK_EQ(buf_append(&body, buf_bytes(&more)), ERR_OK);
    begin_batch(&out);
    pb_append_item(&out, BATCH_MESSAGE, buf_bytes(&body));
    compare_readers(buf_bytes(&out));
    CHECK_EQ(region_batch_open(&r, buf_bytes(&out), NULL), ERR_OK);
    err_t rc = region_batch_next(&r, &m, NULL);
    region_batch_reader_free(&r);
    buf_free(&more);
    buf_free(&body);
    buf_free(&out);
    return rc;
}

/* Field 15 in hex: a snapshot with index 5, term 2 and these members. A member has the bytes 0a 04 08 ID 10 SETS.
 * `length` and `conf_length` are the lengths of the snapshot and of its configuration. */
#define SNAP_OF(length, conf_length, members)                                                      \
    "7a" length "08051002"                                                                         \
    "1a" conf_length members

TEST(batch_refuses_invalid_messages)
{
    static const struct {
        unsigned type; /* on the wire: 1 proposal, 2 append, 8 snapshot, 9 heartbeat (sent_types) */
        const char *hex;
        err_t rc;
    } rows[] = {
        { 9, "", ERR_OK },
        { 0, "", ERR_CORRUPTION },                          /* no type */
        { 27, "", ERR_CORRUPTION },                         /* an unknown type */
        { 17, "b2010141", ERR_OK },                         /* a part may have rows */
        { 16, "b2010141", ERR_CORRUPTION },                 /* a fetch must not have rows */
        { 17, "a00180808080808080808001", ERR_CORRUPTION }, /* part 2^63 */
        { 17, "9801ffffffffffffffffff01", ERR_OK },         /* a snapshot id may be any number */
        { 9, "0800", ERR_CORRUPTION },                      /* region 0 */
        { 9, "1000", ERR_CORRUPTION },                      /* no sender */
        { 9, "1800", ERR_CORRUPTION },                      /* no receiver */
        { 9, "10ffffffffffffffffff01", ERR_CORRUPTION },    /* the sender is a storage thread */
        { 9, "18feffffffffffffffff01", ERR_CORRUPTION },    /* the receiver is a storage thread */
        { 9, "38ffffffffffffffff7f", ERR_OK },              /* term 2^63 - 1 */
        { 9, "3880808080808080808001", ERR_CORRUPTION },    /* term 2^63 */
        { 9, "4080808080808080808001", ERR_CORRUPTION },    /* log_term 2^63 */
        { 9, "5080808080808080808001", ERR_CORRUPTION },    /* commit 2^63 */
        { 9, "800180808080808080808001", ERR_CORRUPTION },  /* commit_term 2^63 */
        { 9, "900180808080808080808001", ERR_CORRUPTION },  /* replicated 2^63 */
        { 9, "68ffffffffffffffffff01", ERR_OK },            /* ctx is any number */
        { 9, "60ffffffffffffffffff01", ERR_OK },            /* a bool is true if any bit is set */
        { 9, "3000", ERR_CORRUPTION },                      /* the type a second time, as 0 */
        { 9, "30898080808080808001", ERR_OK }, /* the type: only the low 32 bits count */
        { 9, "a20600", ERR_OK },               /* field 100: skipped */
        { 9, "3a00", ERR_CORRUPTION },         /* a term with the type of bytes */
        { 9, "7000", ERR_CORRUPTION },         /* entries with the type of a number */
        { 9, "7200", ERR_CORRUPTION },         /* an entry in a heartbeat */
        { 3, "7200", ERR_CORRUPTION },         /* an entry in the response to an append */
        { 2, "7200", ERR_OK },
        { 1, "7200", ERR_OK },
        { 2, "72021001", ERR_OK },                             /* a change of configuration */
        { 2, "72021002", ERR_CORRUPTION },                     /* an unknown type of entry */
        { 2, "720b0880808080808080808001", ERR_CORRUPTION },   /* term 2^63 of an entry */
        { 2, "48feffffffffffffff7f7200", ERR_OK },             /* the last index is 2^63 - 1 */
        { 2, "48ffffffffffffffff7f7200", ERR_CORRUPTION },     /* the last index is 2^63 */
        { 2, "48feffffffffffffff7f72007200", ERR_CORRUPTION }, /* the second has index 2^63 */
        { 8, "", ERR_CORRUPTION }, /* a snapshot message without a snapshot */
        { 8, SNAP_OF("0a", "04", "0a0208011001"),
          ERR_CORRUPTION }, /* lengths that are 2 too small */
        { 8, SNAP_OF("0c", "06", "0a0408011001"), ERR_OK },
        { 9, SNAP_OF("0c", "06", "0a0408011001"), ERR_CORRUPTION }, /* a snapshot in a heartbeat */
        { 8, SNAP_OF("0c", "06", "0a0408011001") SNAP_OF("0c", "06", "0a0408011001"),
          ERR_CORRUPTION },                                         /* two snapshots */
        { 8, SNAP_OF("06", "00", ""), ERR_CORRUPTION },             /* no voters */
        { 8, SNAP_OF("0c", "06", "0a0408011004"), ERR_CORRUPTION }, /* no voter, only a learner */
        { 8, SNAP_OF("0c", "06", "0a0408011005"), ERR_CORRUPTION }, /* both voter and learner */
        /* a voter that will become a learner, but is not outgoing */
        { 8, SNAP_OF("0c", "06", "0a0408011009"), ERR_CORRUPTION },
        { 8, SNAP_OF("0c", "06", "0a0408011000"), ERR_CORRUPTION }, /* a member in no set */
        /* a member in a set that this version does not know */
        { 8, SNAP_OF("0c", "06", "0a0408011011"), ERR_CORRUPTION },
        { 8, SNAP_OF("0c", "06", "0a0408001001"), ERR_CORRUPTION }, /* member 0 */
        { 8,
          SNAP_OF("12", "0c",
                  "0a0408011001"
                  "0a0408021002"),
          ERR_OK }, /* a joint configuration */
        { 8,
          SNAP_OF("14", "0e",
                  "0a0408011001"
                  "0a0408021002"
                  "1001"),
          ERR_OK }, /* a joint configuration that is left automatically */
        { 8,
          SNAP_OF("14", "0e",
                  "0a0408011001"
                  "0a0408021004"
                  "1001"),
          ERR_CORRUPTION }, /* auto_leave is set, although the configuration is not joint */
        { 8,
          SNAP_OF("12", "0c",
                  "0a0408011001"
                  "0a040802100a"),
          ERR_OK }, /* an outgoing voter that will become a learner */
        { 8,
          SNAP_OF("12", "0c",
                  "0a0408021001"
                  "0a0408011001"),
          ERR_CORRUPTION }, /* ids that do not ascend */
        { 8,
          SNAP_OF("12", "0c",
                  "0a0408021001"
                  "0a0408021001"),
          ERR_CORRUPTION }, /* the same id twice */
        { 8, "7a0810021a040a0208011001",
          ERR_CORRUPTION }, /* no index, and lengths that are 2 too small, so that the member has no sets */
        { 8, "7a0a10021a060a0408011001", ERR_CORRUPTION }, /* index 0 */
        { 8, "7a0408051002", ERR_CORRUPTION },             /* no configuration */
        { 8,
          "7a1408051002"
          "1a060a0408011001"
          "1a060a0408011001",
          ERR_CORRUPTION }, /* two configurations */
    };
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        if (read_hex(rows[i].type, rows[i].hex) != rows[i].rc)
            fail_msg("row %zu, type %u, %s: not %s", i, rows[i].type, rows[i].hex,
                     err_name(rows[i].rc));
    }
}

TEST(batch_refuses_a_configuration_with_17_members)
{
    for (unsigned n = 15; n <= 18; n++) {
        struct buf conf = { 0 }, snap = { 0 }, hex = { 0 }, m = { 0 };
        for (unsigned i = 1; i <= n; i++) {
            struct buf member = { 0 };
            pb_append_u64(&member, 1, i); /* its id */
            pb_append_u64(&member, 2, 1); /* it is a voter */
            pb_append_item(&conf, 1, buf_bytes(&member));
            buf_free(&member);
        }
        pb_append_u64(&snap, 1, 5);                 /* index 5 */
        pb_append_item(&snap, 3, buf_bytes(&conf)); /* its configuration */
        pb_append_item(&m, FIELD_SNAPSHOT, buf_bytes(&snap));
        for (size_t i = 0; i < m.len; i++)
            CHECK_EQ(buf_printf(&hex, "%02x", m.data[i]), ERR_OK);
        CHECK_EQ(buf_append(&hex, bytes_from("", 1)), ERR_OK);
        CHECK_EQ(read_hex(WIRE_SNAPSHOT, (const char *)hex.data),
                 n <= 16 ? ERR_OK : ERR_CORRUPTION);
        buf_free(&conf), buf_free(&snap), buf_free(&hex), buf_free(&m);
    }
}

/* A batch ends with the status of the sending store. protobuf-c reads the same values. The status is not returned as a
 * message. */
TEST(batch_ends_with_the_status_of_its_store)
{
    static const int64_t aheads[] = { 0, 1, -1, 5000, -700000, INT64_MAX, INT64_MIN };
    for (size_t i = 0; i < sizeof aheads / sizeof *aheads; i++) {
        struct region_store_status status = { .clock_us = 0xfedcba9876543210 + i,
                                              .ahead_us = aheads[i],
                                              .synced = i,
                                              .certain_hlc = UINT64_MAX - i,
                                              .starts = 100 * i,
                                              .slowdown = i,
                                              .background_writes = i % 2,
                                              .debt = i };
        struct region_batch_reader r = { 0 };
        struct region_message m;
        struct buf out = { 0 };
        begin_batch(&out);
        CHECK_EQ(region_batch_end(&out, &status), ERR_OK);
        struct bytes in = buf_bytes(&out);
        Flotilla__Raft__RaftBatch *p = flotilla__raft__raft_batch__unpack(NULL, in.len, in.data);
        CHECK(p != NULL && p->clock_us == status.clock_us && p->ahead_us == status.ahead_us);
        CHECK_EQ(p->synced, status.synced);
        CHECK_EQ(p->certain_hlc, status.certain_hlc);
        CHECK_EQ(p->starts, status.starts);
        CHECK(p->debt == i && p->slowdown == i && p->background_writes == status.background_writes);
        flotilla__raft__raft_batch__free_unpacked(p, NULL);
        CHECK_EQ(region_batch_open(&r, in, NULL), ERR_OK);
        CHECK(r.status.clock_us == status.clock_us && r.status.ahead_us == status.ahead_us);
        CHECK_EQ(r.status.synced, status.synced);
        CHECK_EQ(r.status.certain_hlc, status.certain_hlc);
        CHECK_EQ(r.status.starts, status.starts);
        CHECK(r.status.debt == i && r.status.slowdown == i &&
              r.status.background_writes == status.background_writes);
        CHECK_EQ(region_batch_next(&r, &m, NULL), ERR_NOT_FOUND);
        region_batch_reader_free(&r);
        buf_free(&out);
    }
}

TEST(batch_has_only_whole_items_of_rounds_and_not_too_many)
{
    static const uint8_t zeros[(REGION_ROUND_ITEMS_MAX + 1) * REGION_ANSWER_ITEM];
    static const struct {
        size_t question, answer;
        err_t rc;
    } rows[] = {
        { 16, 24, ERR_OK },
        { REGION_QUESTION_MAX, sizeof zeros - REGION_ANSWER_ITEM, ERR_OK },
        { 15, 0, ERR_CORRUPTION },
        { 0, 16, ERR_CORRUPTION },
        { REGION_QUESTION_MAX + REGION_QUESTION_ITEM, 0, ERR_CORRUPTION },
        { 0, sizeof zeros, ERR_CORRUPTION },
    };
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        struct region_store_status status = { .question = { 7,
                                                            bytes_from(zeros, rows[i].question) },
                                              .answer = { 9, bytes_from(zeros, rows[i].answer) } };
        struct region_batch_reader r = { 0 };
        struct buf out = { 0 };
        begin_batch(&out);
        CHECK_EQ(region_batch_end(&out, &status), ERR_OK);
        Flotilla__Raft__RaftBatch *p = flotilla__raft__raft_batch__unpack(NULL, out.len, out.data);
        CHECK(p != NULL && p->question_round == 7 && p->question.len == rows[i].question);
        CHECK(p->answer_round == 9 && p->answer.len == rows[i].answer);
        flotilla__raft__raft_batch__free_unpacked(p, NULL);
        CHECK_EQ(region_batch_open(&r, buf_bytes(&out), NULL), rows[i].rc);
        if (rows[i].rc == ERR_OK) {
            CHECK(r.status.question.number == 7 && r.status.question.items.len == rows[i].question);
            CHECK(r.status.answer.number == 9 && r.status.answer.items.len == rows[i].answer);
        }
        buf_free(&out);
    }
}

TEST(batch_refuses_incomplete_heads)
{
    static const struct {
        const char *hex;
        err_t rc;
    } rows[] = {
        { "08011002190100000000000000", ERR_OK },
        { "19010000000000000010020801", ERR_OK },               /* the fields in another order */
        { "1002190100000000000000", ERR_CORRUPTION },           /* no sender */
        { "0801190100000000000000", ERR_CORRUPTION },           /* no receiver */
        { "08011002", ERR_CORRUPTION },                         /* no stamp */
        { "080110021801", ERR_CORRUPTION },                     /* the stamp is a varint */
        { "080110021901000000000000", ERR_CORRUPTION },         /* the stamp is cut off */
        { "080110021901000000000000002001", ERR_CORRUPTION },   /* the message is a varint */
        { "08011002190100000000000000220508", ERR_CORRUPTION }, /* the message is cut off */
        { "080110021901000000000000002801", ERR_CORRUPTION },   /* the wall clock is a varint */
        { "080110021901000000000000003201", ERR_CORRUPTION },   /* field 6 lacks its only byte */
        { "", ERR_CORRUPTION },
    };
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        struct region_batch_reader r = { .from_store = 77 };
        struct buf in = test_hex(rows[i].hex);
        CHECK_EQ(region_batch_open(&r, buf_bytes(&in), NULL), rows[i].rc);
        CHECK((rows[i].rc == ERR_OK) == (r.from_store == 1));
        compare_readers(buf_bytes(&in));
        buf_free(&in);
    }
}

/* The number of entries is compared with its limit before memory is allocated for them. */
TEST(batch_limits_the_number_of_entries_before_it_allocates)
{
    for (uint32_t n = REGION_MESSAGE_ENTRIES_MAX; n <= REGION_MESSAGE_ENTRIES_MAX + 1; n++) {
        struct region_batch_reader r = { 0 };
        struct region_message m;
        struct buf body = { 0 }, out = { 0 };
        for (uint32_t i = 1; i <= FIELD_TO_PEER; i++)
            pb_append_u64(&body, i, i);
        pb_append_u64(&body, FIELD_TYPE, WIRE_APPEND);
        for (uint32_t i = 0; i < n; i++)
            pb_append_item(&body, FIELD_ENTRIES, (struct bytes){ 0 });
        begin_batch(&out);
        pb_append_item(&out, BATCH_MESSAGE, buf_bytes(&body));
        CHECK_EQ(region_batch_open(&r, buf_bytes(&out), NULL), ERR_OK);
        bool fits = n <= REGION_MESSAGE_ENTRIES_MAX;
        CHECK_EQ(region_batch_next(&r, &m, NULL), fits ? ERR_OK : ERR_CORRUPTION);
        CHECK_EQ(r.cap, fits ? n : 0);
        region_batch_reader_free(&r);
        buf_free(&body);
        buf_free(&out);
    }
}

TEST(batch_limits_the_size_of_an_entry)
{
    uint8_t *zeros = calloc(1, REGION_ENTRY_MAX + 1);
    for (size_t len = REGION_ENTRY_MAX; len <= REGION_ENTRY_MAX + 1; len++) {
        struct region_batch_reader r = { 0 };
        struct region_message m;
        struct buf entry = { 0 }, body = { 0 }, out = { 0 };
        pb_append_bytes(&entry, /* field `data` */ 3, bytes_from(zeros, len));
        for (uint32_t i = 1; i <= FIELD_TO_PEER; i++)
            pb_append_u64(&body, i, i);
        pb_append_u64(&body, FIELD_TYPE, WIRE_APPEND);
        pb_append_item(&body, FIELD_ENTRIES, buf_bytes(&entry));
        begin_batch(&out);
        pb_append_item(&out, BATCH_MESSAGE, buf_bytes(&body));
        CHECK_EQ(region_batch_open(&r, buf_bytes(&out), NULL), ERR_OK);
        CHECK_EQ(region_batch_next(&r, &m, NULL),
                 len <= REGION_ENTRY_MAX ? ERR_OK : ERR_CORRUPTION);
        region_batch_reader_free(&r);
        buf_free(&entry), buf_free(&body), buf_free(&out);
    }
    free(zeros);
}

TEST(batch_that_is_full_is_unchanged)
{
    uint8_t *zeros = calloc(1, REGION_ENTRY_MAX);
    struct raft_ent ents[3];
    for (uint32_t i = 0; i < 3; i++)
        ents[i] = (struct raft_ent){ .index = 1 + i, .term = 1, .len = 1 << 20, .data = zeros };
    struct region_message m = {
        .region_id = 1,
        .raft = { .type = RAFT_MSG_APP, .from = 1, .to = 2, .term = 1, .nents = 3, .ents = ents }
    };
    struct buf out = { 0 };
    unsigned n = 0;
    begin_batch(&out);
    while (region_batch_add(&out, &m) == ERR_OK)
        n++;
    CHECK_EQ(n, 5); /* messages of 3 MiB each */
    CHECK(out.len <= REGION_BATCH_MAX);
    size_t before = out.len;
    CHECK_EQ(region_batch_add(&out, &m), ERR_TOO_LARGE);
    CHECK_EQ(out.len, before);
    m.raft.nents = 0;
    CHECK_EQ(region_batch_add(&out, &m), ERR_OK); /* a small one still fits */
    CHECK_EQ(compare_readers(buf_bytes(&out)), 6);
    buf_free(&out);
    free(zeros);
}

/* The exact bytes of one append, so that a change of field numbers is noticed. */
TEST(batch_exact_bytes_of_an_append)
{
    struct raft_ent ent = { .term = 5, .index = 9, .type = RAFT_ENT_CONF, .data = "xy", .len = 2 };
    struct region_message m = { .region_id = 1,
                                .conf_ver = 4,
                                .version = 5,
                                .raft = { .type = RAFT_MSG_APP,
                                          .from = 2,
                                          .to = 3,
                                          .term = 5,
                                          .log_term = 4,
                                          .index = 8,
                                          .commit = 7,
                                          .nents = 1,
                                          .ents = &ent } };
    struct buf out = { 0 }, want = test_hex("0807"               /* from store 7 */
                                            "10ac02"             /* to store 300 */
                                            "19efcdab8967452301" /* hlc */
                                            "221e"               /* a message of 30 bytes */
                                            "0801"
                                            "1002"
                                            "1803"
                                            "2004"
                                            "2805"
                                            "3002"
                                            "3805"
                                            "4004"
                                            "4808"
                                            "5007"
                                            "7208" /* an entry of 8 bytes */
                                            "0805"
                                            "1001"
                                            "1a027879");
    begin_batch(&out);
    CHECK_EQ(region_batch_add(&out, &m), ERR_OK);
    CHECK_BYTES(buf_bytes(&out), buf_bytes(&want));
    buf_free(&want);
    buf_free(&out);
}

TEST_MAIN()
