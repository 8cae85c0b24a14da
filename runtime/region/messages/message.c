/* Encodes and decodes batches of messages. message.h shows the format; the field numbers are in proto/raftpb.proto.
 *
 * The integer fields of a message are in one array, indexed by field number. The size of the encoded message and its
 * bytes are both computed from this array, so they cannot disagree. */
#include "region/message.h"

#include <assert.h>
#include <stdlib.h>

#include "base/pb.h"
#include "fields/raftpb.h"

/* length of an array with all integer fields of a message, indexed by field number */
enum { INT_FIELDS = PB_RAFT_MESSAGE_ROWS };
enum { SET_VOTER = 1, SET_OUTGOING = 2, SET_LEARNER = 4, SET_LEARNER_NEXT = 8, ALL_SETS = 15 };

static const uint64_t number_max = UINT64_MAX >> 1; /* largest value of ids, terms and indexes */

/* Message types by their number on the wire, which never changes. */
static const uint8_t type_of_wire[] = {
    [1] = RAFT_MSG_PROP,         [2] = RAFT_MSG_APP,
    [3] = RAFT_MSG_APP_RESP,     [4] = RAFT_MSG_VOTE,
    [5] = RAFT_MSG_VOTE_RESP,    [6] = RAFT_MSG_PREVOTE,
    [7] = RAFT_MSG_PREVOTE_RESP, [8] = RAFT_MSG_SNAP,
    [9] = RAFT_MSG_HEARTBEAT,    [10] = RAFT_MSG_HEARTBEAT_RESP,
    [11] = RAFT_MSG_TRANSFER,    [12] = RAFT_MSG_TIMEOUT_NOW,
    [13] = RAFT_MSG_READ,        [14] = RAFT_MSG_READ_RESP,
    [15] = RAFT_MSG_SLEEP,       [16] = REGION_MSG_FETCH,
    [17] = REGION_MSG_PART,      [18] = REGION_MSG_REMOVED,
    [19] = REGION_MSG_MEMBER,    [20] = REGION_MSG_SIZE,
    [21] = REGION_MSG_KEEP,      [22] = REGION_MSG_ASK,
    [23] = REGION_MSG_SUM,       [24] = REGION_MSG_OUTVOTED,
    [25] = REGION_MSG_RELEASE,   [26] = REGION_MSG_HINTS,
};
enum { TYPES = sizeof type_of_wire / sizeof *type_of_wire };

static unsigned wire_type(uint8_t type)
{
    unsigned wire = 1;
    while (wire < TYPES && type_of_wire[wire] != type)
        wire++;
    assert(wire < TYPES); /* messages between Raft and the storage threads stay in the process */
    return wire;
}

static bool has_entries(uint8_t type)
{
    return type == RAFT_MSG_APP || type == RAFT_MSG_PROP;
}

static bool has_rows(uint8_t type)
{
    return type == REGION_MSG_PART || type == REGION_MSG_SIZE || type == REGION_MSG_HINTS;
}

/* ---- Writing ----------------------------------------------------------------------------------------------------- */

struct sizes {
    size_t conf, snap, message; /* encoded bytes of each, without its own tag and length */
};

/* Fills `v` with the message's integer fields, indexed by field number. */
static void collect_numbers(const struct region_message *m, uint64_t v[INT_FIELDS])
{
    const struct raft_msg *r = &m->raft;
    const uint64_t all[INT_FIELDS] = {
        [PB_RAFT_MESSAGE_REGION_ID] = m->region_id,
        [PB_RAFT_MESSAGE_FROM_PEER] = r->from,
        [PB_RAFT_MESSAGE_TO_PEER] = r->to,
        [PB_RAFT_MESSAGE_CONF_VER] = m->conf_ver,
        [PB_RAFT_MESSAGE_VERSION] = m->version,
        [PB_RAFT_MESSAGE_TYPE] = wire_type(r->type),
        [PB_RAFT_MESSAGE_TERM] = r->term,
        [PB_RAFT_MESSAGE_LOG_TERM] = r->log_term,
        [PB_RAFT_MESSAGE_INDEX] = r->index,
        [PB_RAFT_MESSAGE_COMMIT] = r->commit,
        [PB_RAFT_MESSAGE_HINT] = r->hint,
        [PB_RAFT_MESSAGE_REJECT] = r->reject,
        [PB_RAFT_MESSAGE_CTX] = r->ctx,
        [PB_RAFT_MESSAGE_COMMIT_TERM] = r->commit_term,
        [PB_RAFT_MESSAGE_FORCED] = r->forced,
        [PB_RAFT_MESSAGE_HELD] = m->replicated,
        [PB_RAFT_MESSAGE_COPY] = m->part.snapshot_id,
        [PB_RAFT_MESSAGE_PART] = m->part.number,
        [PB_RAFT_MESSAGE_LAST] = m->part.last,
    };
    memcpy(v, all, sizeof all);
}

/* Returns the sets of the configuration that contain the member c->id[member], as SET_ bits. */
static unsigned sets_of(const struct raft_conf *c, unsigned member)
{
    unsigned bit = 1u << member;
    return (c->voters & bit ? SET_VOTER : 0) | (c->outgoing & bit ? SET_OUTGOING : 0) |
           (c->learners & bit ? SET_LEARNER : 0) | (c->learners_next & bit ? SET_LEARNER_NEXT : 0);
}

static size_t member_size(const struct raft_conf *c, unsigned member)
{
    return pb_u64_size(PB_RAFT_MEMBER_ID, c->id[member]) +
           pb_u64_size(PB_RAFT_MEMBER_SETS, sets_of(c, member));
}

static size_t entry_size(const struct raft_ent *ent)
{
    return pb_u64_size(PB_RAFT_ENTRY_TERM, ent->term) + pb_u64_size(PB_RAFT_ENTRY_TYPE, ent->type) +
           pb_bytes_size(PB_RAFT_ENTRY_DATA, ent->len);
}

/* Computes s->snap and s->conf: the sizes of the message's snapshot, and of the configuration in it. */
static void snap_size(const struct region_message *m, struct sizes *s)
{
    const struct raft_snap *snap = m->raft.snap;
    s->conf = pb_u64_size(PB_RAFT_CONF_AUTO_LEAVE, snap->conf.auto_leave);
    for (unsigned i = 0; i < snap->conf.n; i++)
        s->conf += pb_item_size(PB_RAFT_CONF_MEMBERS, member_size(&snap->conf, i));
    s->snap = pb_u64_size(PB_RAFT_SNAPSHOT_INDEX, snap->index) +
              pb_u64_size(PB_RAFT_SNAPSHOT_TERM, snap->term) +
              pb_item_size(PB_RAFT_SNAPSHOT_CONF, s->conf) +
              pb_bytes_size(PB_RAFT_SNAPSHOT_DATA, m->snap_data.len);
}

static struct sizes message_size(const struct region_message *m, const uint64_t v[INT_FIELDS])
{
    struct sizes s = { 0 };
#pragma GCC unroll 32
    for (uint32_t i = 1; i < INT_FIELDS; i++)
        s.message += pb_u64_size(i, v[i]);
    for (uint32_t i = 0; i < m->raft.nents; i++)
        s.message += pb_item_size(PB_RAFT_MESSAGE_ENTRIES, entry_size(&m->raft.ents[i]));
    if (m->raft.snap != NULL) {
        snap_size(m, &s);
        s.message += pb_item_size(PB_RAFT_MESSAGE_SNAPSHOT, s.snap);
    }
    s.message += pb_bytes_size(PB_RAFT_MESSAGE_ROWS, m->part.rows.len);
    return s;
}

/* Writes the integer fields [from, to), and returns their end. In an unrolled loop the tags are constants. */
static inline uint8_t *put_numbers(uint8_t *at, const uint64_t *v, uint32_t from, uint32_t to)
{
#pragma GCC unroll 32
    for (uint32_t i = from; i < to; i++)
        pb_put_u64(&at, i, v[i]);
    return at;
}

static void put_entry(uint8_t **at, const struct raft_ent *ent)
{
    pb_put_head(at, PB_RAFT_MESSAGE_ENTRIES, entry_size(ent));
    pb_put_u64(at, PB_RAFT_ENTRY_TERM, ent->term);
    pb_put_u64(at, PB_RAFT_ENTRY_TYPE, ent->type);
    pb_put_bytes(at, PB_RAFT_ENTRY_DATA, bytes_from(ent->data, ent->len));
}

static void put_snap(uint8_t **at, const struct region_message *m, const struct sizes *s)
{
    const struct raft_snap *snap = m->raft.snap;
    pb_put_head(at, PB_RAFT_MESSAGE_SNAPSHOT, s->snap);
    pb_put_u64(at, PB_RAFT_SNAPSHOT_INDEX, snap->index);
    pb_put_u64(at, PB_RAFT_SNAPSHOT_TERM, snap->term);
    pb_put_head(at, PB_RAFT_SNAPSHOT_CONF, s->conf);
    for (unsigned i = 0; i < snap->conf.n; i++) {
        pb_put_head(at, PB_RAFT_CONF_MEMBERS, member_size(&snap->conf, i));
        pb_put_u64(at, PB_RAFT_MEMBER_ID, snap->conf.id[i]);
        pb_put_u64(at, PB_RAFT_MEMBER_SETS, sets_of(&snap->conf, i));
    }
    pb_put_u64(at, PB_RAFT_CONF_AUTO_LEAVE, snap->conf.auto_leave);
    pb_put_bytes(at, PB_RAFT_SNAPSHOT_DATA, m->snap_data);
}

/* Asserts most of what the receiver will check (message.h). */
static void assert_valid(const struct region_message *m)
{
    const struct raft_msg *r = &m->raft;
    assert(m->region_id != 0 && r->from != RAFT_NONE && r->to != RAFT_NONE);
    assert((r->type == RAFT_MSG_SNAP) == (r->snap != NULL));
    assert(m->part.rows.len == 0 || has_rows(r->type));
    assert(r->nents == 0 || (has_entries(r->type) && r->ents != NULL));
    assert(r->nents <= REGION_MESSAGE_ENTRIES_MAX);
    for (uint32_t i = 0; i < r->nents; i++) {
        assert(r->ents[i].len <= REGION_ENTRY_MAX);
        assert(r->type == RAFT_MSG_PROP || r->ents[i].index == r->index + 1 + i);
    }
}

err_t region_batch_begin(struct buf *out, uint64_t from_store, uint64_t to_store, uint64_t hlc)
{
    assert(out->len == 0 && from_store != 0 && to_store != 0 && hlc != 0);
    size_t size = pb_u64_size(PB_RAFT_BATCH_FROM_STORE, from_store) +
                  pb_u64_size(PB_RAFT_BATCH_TO_STORE, to_store) +
                  pb_fixed64_size(PB_RAFT_BATCH_HLC, hlc);
    uint8_t *at = buf_reserve(out, size);
    if (at == NULL)
        return ERR_NOMEM;
    pb_put_u64(&at, PB_RAFT_BATCH_FROM_STORE, from_store);
    pb_put_u64(&at, PB_RAFT_BATCH_TO_STORE, to_store);
    pb_put_fixed64(&at, PB_RAFT_BATCH_HLC, hlc);
    out->len = size;
    return ERR_OK;
}

err_t region_batch_add(struct buf *out, const struct region_message *m)
{
    uint64_t v[INT_FIELDS];
    assert_valid(m);
    collect_numbers(m, v);
    struct sizes s = message_size(m, v);
    size_t size = pb_item_size(PB_RAFT_BATCH_MESSAGES, s.message);
    if (size > REGION_BATCH_MAX - out->len)
        return ERR_TOO_LARGE;
    uint8_t *at = buf_reserve(out, size);
    if (at == NULL)
        return ERR_NOMEM;
    pb_put_head(&at, PB_RAFT_BATCH_MESSAGES, s.message);
    /* the fields are written in the order of their numbers, as protobuf libraries do */
    at = put_numbers(at, v, 1, PB_RAFT_MESSAGE_ENTRIES);
    for (uint32_t i = 0; i < m->raft.nents; i++)
        put_entry(&at, &m->raft.ents[i]);
    if (m->raft.snap != NULL)
        put_snap(&at, m, &s);
    at = put_numbers(at, v, PB_RAFT_MESSAGE_SNAPSHOT + 1, INT_FIELDS);
    pb_put_bytes(&at, PB_RAFT_MESSAGE_ROWS, m->part.rows);
    assert(at == out->data + out->len + size);
    out->len += size;
    return ERR_OK;
}

/* Encodes a signed number like protobuf's sint64, so that small negative numbers also take few bytes. */
static uint64_t zigzag(int64_t v)
{
    return (uint64_t)v << 1 ^ (v < 0 ? UINT64_MAX : 0);
}

static int64_t unzigzag(uint64_t v)
{
    return (int64_t)(v >> 1 ^ ((v & 1) != 0 ? UINT64_MAX : 0));
}

err_t region_batch_end(struct buf *out, const struct region_store_status *status)
{
    size_t size = pb_fixed64_size(PB_RAFT_BATCH_CLOCK_US, status->clock_us) +
                  pb_u64_size(PB_RAFT_BATCH_AHEAD_US, zigzag(status->ahead_us)) +
                  pb_u64_size(PB_RAFT_BATCH_SYNCED, status->synced) +
                  pb_fixed64_size(PB_RAFT_BATCH_CERTAIN_HLC, status->certain_hlc) +
                  pb_u64_size(PB_RAFT_BATCH_ASKS_TIME, status->asks_time) +
                  pb_u64_size(PB_RAFT_BATCH_STARTS, status->starts) +
                  pb_u64_size(PB_RAFT_BATCH_SLOWDOWN, status->slowdown) +
                  pb_u64_size(PB_RAFT_BATCH_BACKGROUND_WRITES, status->background_writes) +
                  pb_u64_size(PB_RAFT_BATCH_DEBT, status->debt) +
                  pb_u64_size(PB_RAFT_BATCH_DISK_ROOM, status->disk.room) +
                  pb_u64_size(PB_RAFT_BATCH_DISK_FULL, status->disk.is_full) +
                  pb_u64_size(PB_RAFT_BATCH_FALLS_BEHIND, status->disk.falls_behind) +
                  pb_u64_size(PB_RAFT_BATCH_QUESTION_ROUND, status->question.number) +
                  pb_bytes_size(PB_RAFT_BATCH_QUESTION, status->question.items.len) +
                  pb_u64_size(PB_RAFT_BATCH_ANSWER_ROUND, status->answer.number) +
                  pb_bytes_size(PB_RAFT_BATCH_ANSWER, status->answer.items.len);
    uint8_t *at = buf_reserve(out, size);
    if (at == NULL)
        return ERR_NOMEM;
    pb_put_fixed64(&at, PB_RAFT_BATCH_CLOCK_US, status->clock_us);
    pb_put_u64(&at, PB_RAFT_BATCH_AHEAD_US, zigzag(status->ahead_us));
    pb_put_u64(&at, PB_RAFT_BATCH_SYNCED, status->synced);
    pb_put_fixed64(&at, PB_RAFT_BATCH_CERTAIN_HLC, status->certain_hlc);
    pb_put_u64(&at, PB_RAFT_BATCH_ASKS_TIME, status->asks_time);
    pb_put_u64(&at, PB_RAFT_BATCH_STARTS, status->starts);
    pb_put_u64(&at, PB_RAFT_BATCH_SLOWDOWN, status->slowdown);
    pb_put_u64(&at, PB_RAFT_BATCH_BACKGROUND_WRITES, status->background_writes);
    pb_put_u64(&at, PB_RAFT_BATCH_DEBT, status->debt);
    pb_put_u64(&at, PB_RAFT_BATCH_DISK_ROOM, status->disk.room);
    pb_put_u64(&at, PB_RAFT_BATCH_DISK_FULL, status->disk.is_full);
    pb_put_u64(&at, PB_RAFT_BATCH_FALLS_BEHIND, status->disk.falls_behind);
    pb_put_u64(&at, PB_RAFT_BATCH_QUESTION_ROUND, status->question.number);
    pb_put_bytes(&at, PB_RAFT_BATCH_QUESTION, status->question.items);
    pb_put_u64(&at, PB_RAFT_BATCH_ANSWER_ROUND, status->answer.number);
    pb_put_bytes(&at, PB_RAFT_BATCH_ANSWER, status->answer.items);
    out->len += size;
    return ERR_OK;
}

/* ---- Reading ----------------------------------------------------------------------------------------------------- */

#define MALFORMED(e, ...) err_set(e, ERR_CORRUPTION, "malformed batch of messages: " __VA_ARGS__)

/* Takes the next field from `in`. Fields with numbers below `known_below` are known: those whose bits are set in
 * `bytes_fields` must contain bytes, the others a varint. ERR_NOT_FOUND: no field is left. */
static err_t next_field(struct bytes *in, uint32_t known_below, uint32_t bytes_fields,
                        struct pb_field *f, struct err *e)
{
    if (in->len == 0)
        return ERR_NOT_FOUND;
    if (!pb_next(in, f))
        return MALFORMED(e, "a field is incomplete or invalid");
    bool known = f->number < known_below;
    if (known && f->type != (bytes_fields & 1u << f->number ? PB_BYTES : PB_VARINT))
        return MALFORMED(e, "field %u has type %u", f->number, (unsigned)f->type);
    return ERR_OK;
}

static err_t read_entry(struct bytes in, struct raft_ent *ret, struct err *e)
{
    struct raft_ent ent = { 0 };
    struct pb_field f;
    uint32_t type = 0;
    err_t rc;
    while ((rc = next_field(&in, PB_RAFT_ENTRY_DATA + 1, 1u << PB_RAFT_ENTRY_DATA, &f, e)) ==
           ERR_OK) {
        if (f.number == PB_RAFT_ENTRY_TERM) {
            ent.term = f.value;
        } else if (f.number == PB_RAFT_ENTRY_TYPE) {
            type = (uint32_t)f.value;
        } else if (f.number == PB_RAFT_ENTRY_DATA) {
            if (f.bytes.len > REGION_ENTRY_MAX)
                return MALFORMED(e, "an entry of %zu bytes, at most %d are allowed", f.bytes.len,
                                 (int)REGION_ENTRY_MAX);
            ent.data = f.bytes.data;
            ent.len = (uint32_t)f.bytes.len;
        }
    }
    if (rc != ERR_NOT_FOUND)
        return rc;
    if (type > RAFT_ENT_CONF || ent.term > number_max)
        return MALFORMED(e, "an entry of type %u, term %llu", type, (unsigned long long)ent.term);
    ent.type = (uint8_t)type;
    *ret = ent;
    return ERR_OK;
}

/* Decodes a member, and appends it to the configuration. */
static err_t read_member(struct bytes in, struct raft_conf *c, struct err *e)
{
    struct pb_field f;
    uint64_t id = 0;
    uint32_t sets = 0;
    err_t rc;
    while ((rc = next_field(&in, PB_RAFT_MEMBER_SETS + 1, /* bytes_fields */ 0, &f, e)) == ERR_OK) {
        if (f.number == PB_RAFT_MEMBER_ID)
            id = f.value;
        else if (f.number == PB_RAFT_MEMBER_SETS)
            sets = (uint32_t)f.value;
    }
    if (rc != ERR_NOT_FOUND)
        return rc;
    if (c->n == RAFT_MAX_PEERS)
        return MALFORMED(e, "a configuration of more than %d members", (int)RAFT_MAX_PEERS);
    if (id > number_max || sets > ALL_SETS)
        return MALFORMED(e, "a member %llu in sets %#x", (unsigned long long)id, sets);
    uint16_t bit = (uint16_t)(1u << c->n);
    c->voters |= sets & SET_VOTER ? bit : 0;
    c->outgoing |= sets & SET_OUTGOING ? bit : 0;
    c->learners |= sets & SET_LEARNER ? bit : 0;
    c->learners_next |= sets & SET_LEARNER_NEXT ? bit : 0;
    c->id[c->n++] = id;
    return ERR_OK;
}

static err_t read_conf(struct bytes in, struct raft_conf *ret, struct err *e)
{
    struct raft_conf c = { 0 };
    struct pb_field f;
    err_t rc;
    while ((rc = next_field(&in, PB_RAFT_CONF_AUTO_LEAVE + 1, 1u << PB_RAFT_CONF_MEMBERS, &f, e)) ==
           ERR_OK) {
        if (f.number == PB_RAFT_CONF_AUTO_LEAVE)
            c.auto_leave = f.value != 0;
        else if (f.number == PB_RAFT_CONF_MEMBERS && (rc = read_member(f.bytes, &c, e)) != ERR_OK)
            return rc;
    }
    if (rc != ERR_NOT_FOUND)
        return rc;
    const char *why = raft_conf_why_invalid(&c);
    if (why == NULL && c.voters == 0)
        why = "it has no voters";
    if (why != NULL)
        return MALFORMED(e, "an invalid configuration: %s", why);
    *ret = c;
    return ERR_OK;
}

/* Decodes a snapshot. `*data` gets its data of the region layer, borrowed from `in`. */
static err_t read_snap(struct bytes in, struct raft_snap *ret, struct bytes *data, struct err *e)
{
    struct raft_snap snap = { 0 };
    struct pb_field f;
    bool has_conf = false;
    err_t rc;
    *data = (struct bytes){ 0 };
    while ((rc = next_field(&in, PB_RAFT_SNAPSHOT_DATA + 1,
                            1u << PB_RAFT_SNAPSHOT_CONF | 1u << PB_RAFT_SNAPSHOT_DATA, &f, e)) ==
           ERR_OK) {
        if (f.number == PB_RAFT_SNAPSHOT_INDEX) {
            snap.index = f.value;
        } else if (f.number == PB_RAFT_SNAPSHOT_TERM) {
            snap.term = f.value;
        } else if (f.number == PB_RAFT_SNAPSHOT_DATA) {
            *data = f.bytes;
        } else if (f.number == PB_RAFT_SNAPSHOT_CONF) {
            /* protobuf libraries disagree about what two such fields mean, so no store may send them */
            if (has_conf)
                return MALFORMED(e, "a snapshot with two configurations");
            if ((rc = read_conf(f.bytes, &snap.conf, e)) != ERR_OK)
                return rc;
            has_conf = true;
        }
    }
    if (rc != ERR_NOT_FOUND)
        return rc;
    if (!has_conf || snap.index == 0 || snap.index > number_max || snap.term > number_max)
        return MALFORMED(e, "a snapshot of index %llu, term %llu", (unsigned long long)snap.index,
                         (unsigned long long)snap.term);
    *ret = snap;
    return ERR_OK;
}

/* The fields of a message, as read_fields() finds them. The entries and the snapshot are still encoded. */
struct found {
    uint64_t v[INT_FIELDS];
    uint64_t entries;         /* number of entries */
    struct bytes first, snap; /* `first`: the message's bytes from its first entry on */
    struct bytes rows;
};

/* Reads all fields of a message. Entries are only counted here, and a snapshot is not decoded yet. */
static err_t read_fields(struct bytes in, struct found *found, struct err *e)
{
    struct pb_field f;
    struct bytes from_this_field = in;
    err_t rc;
    const uint32_t bytes_fields =
        1u << PB_RAFT_MESSAGE_ENTRIES | 1u << PB_RAFT_MESSAGE_SNAPSHOT | 1u << PB_RAFT_MESSAGE_ROWS;
    for (; (rc = next_field(&in, PB_RAFT_MESSAGE_ROWS + 1, bytes_fields, &f, e)) == ERR_OK;
         from_this_field = in) {
        if (f.number == PB_RAFT_MESSAGE_ENTRIES) {
            if (found->entries++ == 0)
                found->first = from_this_field;
        } else if (f.number == PB_RAFT_MESSAGE_SNAPSHOT) {
            if (found->snap.data != NULL)
                return MALFORMED(e, "a message with two snapshots");
            found->snap = f.bytes;
        } else if (f.number == PB_RAFT_MESSAGE_ROWS) {
            found->rows = f.bytes;
        } else if (f.number < INT_FIELDS) {
            found->v[f.number] = f.value;
        }
    }
    /* like protobuf libraries: a uint32 keeps its low 32 bits, and a bool is true if any bit is set */
    found->v[PB_RAFT_MESSAGE_TYPE] &= UINT32_MAX;
    found->v[PB_RAFT_MESSAGE_REJECT] = found->v[PB_RAFT_MESSAGE_REJECT] != 0;
    found->v[PB_RAFT_MESSAGE_FORCED] = found->v[PB_RAFT_MESSAGE_FORCED] != 0;
    found->v[PB_RAFT_MESSAGE_LAST] = found->v[PB_RAFT_MESSAGE_LAST] != 0;
    return rc == ERR_NOT_FOUND ? ERR_OK : rc;
}

/* Checks the numbers that read_fields() has found, and whether a message of this type may have these entries, this
 * snapshot and these rows. */
static err_t check_numbers(const struct found *found, struct err *e)
{
    const uint64_t *v = found->v, entries = found->entries;
    bool has_snap = found->snap.data != NULL;
    if (v[PB_RAFT_MESSAGE_TYPE] == 0 || v[PB_RAFT_MESSAGE_TYPE] >= TYPES)
        return MALFORMED(e, "a message of type %llu", (unsigned long long)v[PB_RAFT_MESSAGE_TYPE]);
    if (v[PB_RAFT_MESSAGE_REGION_ID] == 0 || v[PB_RAFT_MESSAGE_FROM_PEER] == RAFT_NONE ||
        v[PB_RAFT_MESSAGE_TO_PEER] == RAFT_NONE)
        return MALFORMED(e, "a message without a region or without peers");
    for (unsigned i = 1; i < INT_FIELDS; i++)
        if (i != PB_RAFT_MESSAGE_CTX && i != PB_RAFT_MESSAGE_COPY && v[i] > number_max)
            return MALFORMED(e, "field %u of a message is 2^63 or above", i);
    uint8_t type = type_of_wire[v[PB_RAFT_MESSAGE_TYPE]];
    if ((type == RAFT_MSG_SNAP) != has_snap)
        return MALFORMED(e, "a snapshot is missing, or is in a message that must have none");
    if (found->rows.len > 0 && !has_rows(type))
        return MALFORMED(e, "rows in a message of type %llu",
                         (unsigned long long)v[PB_RAFT_MESSAGE_TYPE]);
    if (entries > 0 && !has_entries(type))
        return MALFORMED(e, "entries in a message of type %llu",
                         (unsigned long long)v[PB_RAFT_MESSAGE_TYPE]);
    if (entries > REGION_MESSAGE_ENTRIES_MAX || v[PB_RAFT_MESSAGE_INDEX] + entries > number_max)
        return MALFORMED(e, "%llu entries after index %llu", (unsigned long long)entries,
                         (unsigned long long)v[PB_RAFT_MESSAGE_INDEX]);
    return ERR_OK;
}

/* Decodes the m->nents entries of a message into r->ents, and sets m->ents. `in`: the message's bytes from its first
 * entry on. */
static err_t read_entries(struct region_batch_reader *r, struct bytes in, struct raft_msg *m,
                          struct err *e)
{
    if (m->nents > r->cap) {
        struct raft_ent *more = realloc(r->ents, m->nents * sizeof *more);
        if (more == NULL)
            return err_set(e, ERR_NOMEM, "no memory for %u entries", m->nents);
        r->ents = more;
        r->cap = m->nents;
    }
    struct pb_field f;
    uint32_t n = 0;
    while (n < m->nents && pb_next(&in, &f)) {
        if (f.number != PB_RAFT_MESSAGE_ENTRIES)
            continue;
        err_t rc = read_entry(f.bytes, &r->ents[n], e);
        if (rc != ERR_OK)
            return rc;
        n++;
        /* the entries of a forwarded proposal have no indexes yet */
        if (m->type == RAFT_MSG_APP)
            r->ents[n - 1].index = m->index + n;
    }
    assert(n == m->nents); /* read_fields() has counted them */
    m->ents = n > 0 ? r->ents : NULL;
    return ERR_OK;
}

static err_t read_message(struct region_batch_reader *r, struct bytes in,
                          struct region_message *ret, struct err *e)
{
    struct found found = { .entries = 0 };
    const uint64_t *v = found.v;
    err_t rc = read_fields(in, &found, e);
    if (rc == ERR_OK)
        rc = check_numbers(&found, e);
    if (rc != ERR_OK)
        return rc;
    struct region_message m = {
        .region_id = v[PB_RAFT_MESSAGE_REGION_ID],
        .conf_ver = v[PB_RAFT_MESSAGE_CONF_VER],
        .version = v[PB_RAFT_MESSAGE_VERSION],
        .replicated = v[PB_RAFT_MESSAGE_HELD],
        .part = { .snapshot_id = v[PB_RAFT_MESSAGE_COPY],
                  .number = v[PB_RAFT_MESSAGE_PART],
                  .last = v[PB_RAFT_MESSAGE_LAST],
                  .rows = found.rows },
        .raft = { .type = type_of_wire[v[PB_RAFT_MESSAGE_TYPE]],
                  .reject = v[PB_RAFT_MESSAGE_REJECT],
                  .forced = v[PB_RAFT_MESSAGE_FORCED],
                  .from = v[PB_RAFT_MESSAGE_FROM_PEER],
                  .to = v[PB_RAFT_MESSAGE_TO_PEER],
                  .term = v[PB_RAFT_MESSAGE_TERM],
                  .log_term = v[PB_RAFT_MESSAGE_LOG_TERM],
                  .index = v[PB_RAFT_MESSAGE_INDEX],
                  .commit = v[PB_RAFT_MESSAGE_COMMIT],
                  .hint = v[PB_RAFT_MESSAGE_HINT],
                  .commit_term = v[PB_RAFT_MESSAGE_COMMIT_TERM],
                  .ctx = v[PB_RAFT_MESSAGE_CTX],
                  .nents = (uint32_t)found.entries },
    };
    if (found.entries > 0)
        rc = read_entries(r, found.first, &m.raft, e);
    if (rc == ERR_OK && found.snap.data != NULL) {
        rc = read_snap(found.snap, &r->snap, &m.snap_data, e);
        m.raft.snap = &r->snap;
    }
    if (rc == ERR_OK)
        *ret = m;
    return rc;
}

static bool take_round_number(const struct pb_field *f, struct region_round *round)
{
    round->number = f->value;
    return f->type == PB_VARINT;
}

static bool take_round_items(const struct pb_field *f, struct region_round *round)
{
    round->items = f->bytes;
    return f->type == PB_BYTES;
}

static bool has_valid_length(struct region_round round, size_t item_bytes)
{
    return round.items.len % item_bytes == 0 &&
           round.items.len / item_bytes <= REGION_ROUND_ITEMS_MAX;
}

/* Copies a top-level field of the batch into `r`; messages are skipped. Returns false if a known field has the wrong
 * type. */
static bool take_field(struct region_batch_reader *r, const struct pb_field *f)
{
    if (f->number == PB_RAFT_BATCH_QUESTION_ROUND)
        return take_round_number(f, &r->status.question);
    if (f->number == PB_RAFT_BATCH_QUESTION)
        return take_round_items(f, &r->status.question);
    if (f->number == PB_RAFT_BATCH_ANSWER_ROUND)
        return take_round_number(f, &r->status.answer);
    if (f->number == PB_RAFT_BATCH_ANSWER)
        return take_round_items(f, &r->status.answer);
    if (f->number == PB_RAFT_BATCH_SAFE_REPORT) {
        r->safe_report = f->bytes;
        return f->type == PB_BYTES;
    }
    bool fixed = f->number == PB_RAFT_BATCH_HLC || f->number == PB_RAFT_BATCH_CLOCK_US ||
                 f->number == PB_RAFT_BATCH_CERTAIN_HLC;
    enum pb_type want = fixed                                 ? PB_FIXED64
                        : f->number == PB_RAFT_BATCH_MESSAGES ? PB_BYTES
                                                              : PB_VARINT;
    if (f->number == PB_RAFT_BATCH_FROM_STORE)
        r->from_store = f->value;
    else if (f->number == PB_RAFT_BATCH_TO_STORE)
        r->to_store = f->value;
    else if (f->number == PB_RAFT_BATCH_HLC)
        r->hlc = f->value;
    else if (f->number == PB_RAFT_BATCH_CLOCK_US)
        r->status.clock_us = f->value;
    else if (f->number == PB_RAFT_BATCH_AHEAD_US)
        r->status.ahead_us = unzigzag(f->value);
    else if (f->number == PB_RAFT_BATCH_SYNCED)
        r->status.synced = f->value;
    else if (f->number == PB_RAFT_BATCH_CERTAIN_HLC)
        r->status.certain_hlc = f->value;
    else if (f->number == PB_RAFT_BATCH_ASKS_TIME)
        r->status.asks_time = f->value != 0;
    else if (f->number == PB_RAFT_BATCH_STARTS)
        r->status.starts = f->value;
    else if (f->number == PB_RAFT_BATCH_SLOWDOWN)
        r->status.slowdown = f->value;
    else if (f->number == PB_RAFT_BATCH_BACKGROUND_WRITES)
        r->status.background_writes = f->value != 0;
    else if (f->number == PB_RAFT_BATCH_DEBT)
        r->status.debt = f->value;
    else if (f->number == PB_RAFT_BATCH_DISK_ROOM)
        r->status.disk.room = f->value;
    else if (f->number == PB_RAFT_BATCH_DISK_FULL)
        r->status.disk.is_full = f->value != 0;
    else if (f->number == PB_RAFT_BATCH_FALLS_BEHIND)
        r->status.disk.falls_behind = f->value != 0;
    return f->number > PB_RAFT_BATCH_FALLS_BEHIND || f->type == want;
}

err_t region_batch_open(struct region_batch_reader *r, struct bytes in, struct err *e)
{
    /* a copy, so that `r` is unchanged after an error */
    struct region_batch_reader parsed = { 0 };
    struct bytes rest = in;
    struct pb_field f;
    while (pb_next(&rest, &f))
        if (!take_field(&parsed, &f))
            return MALFORMED(e, "field %u has type %u", f.number, (unsigned)f.type);
    if (rest.len != 0)
        return MALFORMED(e, "a field is incomplete or invalid");
    if (parsed.from_store == 0 || parsed.to_store == 0 || parsed.hlc == 0)
        return MALFORMED(e, "its sender, receiver or time is missing");
    if (!has_valid_length(parsed.status.question, REGION_QUESTION_ITEM) ||
        !has_valid_length(parsed.status.answer, REGION_ANSWER_ITEM))
        return MALFORMED(e, "its question or answer is incomplete or too long");
    r->from_store = parsed.from_store;
    r->to_store = parsed.to_store;
    r->hlc = parsed.hlc;
    r->status = parsed.status;
    r->safe_report = parsed.safe_report;
    r->rest = in;
    return ERR_OK;
}

err_t region_batch_next(struct region_batch_reader *r, struct region_message *ret, struct err *e)
{
    struct pb_field f;
    while (pb_next(&r->rest, &f))
        if (f.number == PB_RAFT_BATCH_MESSAGES)
            return read_message(r, f.bytes, ret, e);
    return ERR_NOT_FOUND; /* region_batch_open() has checked all fields, so this is the end of the batch */
}

bool region_batch_peek(struct bytes *rest, uint64_t *region_id)
{
    struct pb_field message, first;
    while (pb_next(rest, &message))
        if (message.number == PB_RAFT_BATCH_MESSAGES && pb_next(&message.bytes, &first) &&
            first.number == PB_RAFT_MESSAGE_REGION_ID) {
            *region_id = first.value;
            return true;
        }
    return false;
}

void region_batch_reader_free(struct region_batch_reader *r)
{
    free(r->ents);
    *r = (struct region_batch_reader){ 0 };
}
