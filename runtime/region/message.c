/* Encodes and decodes batches of messages. message.h shows the format; the field numbers are in proto/raftpb.proto.
 *
 * The integer fields of a message are in one array, indexed by field number. The size of the encoded message and its
 * bytes are both computed from this array, so they cannot disagree. */
#include "region/message.h"

#include <assert.h>
#include <stdlib.h>

#include "base/pb.h"

/* Field numbers of a batch. */
enum {
    BATCH_FROM = 1,
    BATCH_TO,
    BATCH_HLC,
    BATCH_MESSAGE,
    BATCH_CLOCK,
    BATCH_AHEAD,
    BATCH_SYNCED,
    BATCH_CERTAIN,
    BATCH_ASKS_TIME,
    BATCH_STARTS,
    BATCH_FIELDS
};
/* Field numbers of a message. */
enum {
    REGION = 1,
    FROM,
    TO,
    CONF_VER,
    VERSION,
    TYPE,
    TERM,
    LOG_TERM,
    INDEX,
    COMMIT,
    HINT,
    REJECT,
    CTX,
    ENTRIES,
    SNAPSHOT,
    COMMIT_TERM,
    FORCED,
    REPLICATED,
    SNAPSHOT_ID,
    PART,
    LAST,
    ROWS,
    INT_FIELDS = ROWS /* length of an array with all integer fields, indexed by field number */
};
enum { ENTRY_TERM = 1, ENTRY_TYPE, ENTRY_DATA };
enum { SNAP_INDEX = 1, SNAP_TERM, SNAP_CONF, SNAP_DATA };
enum { CONF_MEMBER = 1, CONF_AUTO_LEAVE };
enum { MEMBER_ID = 1, MEMBER_SETS };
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
    [19] = REGION_MSG_MEMBER,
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

/* ---- Writing ----------------------------------------------------------------------------------------------------- */

struct sizes {
    size_t conf, snap, message; /* encoded bytes of each, without its own tag and length */
};

/* Fills `v` with the message's integer fields, indexed by field number. */
static void collect_numbers(const struct region_message *m, uint64_t v[INT_FIELDS])
{
    const struct raft_msg *r = &m->raft;
    const uint64_t all[INT_FIELDS] = {
        [REGION] = m->region_id,
        [FROM] = r->from,
        [TO] = r->to,
        [CONF_VER] = m->conf_ver,
        [VERSION] = m->version,
        [TYPE] = wire_type(r->type),
        [TERM] = r->term,
        [LOG_TERM] = r->log_term,
        [INDEX] = r->index,
        [COMMIT] = r->commit,
        [HINT] = r->hint,
        [REJECT] = r->reject,
        [CTX] = r->ctx,
        [COMMIT_TERM] = r->commit_term,
        [FORCED] = r->forced,
        [REPLICATED] = m->replicated,
        [SNAPSHOT_ID] = m->part.snapshot_id,
        [PART] = m->part.number,
        [LAST] = m->part.last,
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
    return pb_u64_size(MEMBER_ID, c->id[member]) + pb_u64_size(MEMBER_SETS, sets_of(c, member));
}

static size_t entry_size(const struct raft_ent *ent)
{
    return pb_u64_size(ENTRY_TERM, ent->term) + pb_u64_size(ENTRY_TYPE, ent->type) +
           pb_bytes_size(ENTRY_DATA, ent->len);
}

/* Computes s->snap and s->conf: the sizes of the message's snapshot, and of the configuration in it. */
static void snap_size(const struct region_message *m, struct sizes *s)
{
    const struct raft_snap *snap = m->raft.snap;
    s->conf = pb_u64_size(CONF_AUTO_LEAVE, snap->conf.auto_leave);
    for (unsigned i = 0; i < snap->conf.n; i++)
        s->conf += pb_item_size(CONF_MEMBER, member_size(&snap->conf, i));
    s->snap = pb_u64_size(SNAP_INDEX, snap->index) + pb_u64_size(SNAP_TERM, snap->term) +
              pb_item_size(SNAP_CONF, s->conf) + pb_bytes_size(SNAP_DATA, m->snap_data.len);
}

static struct sizes message_size(const struct region_message *m, const uint64_t v[INT_FIELDS])
{
    struct sizes s = { 0 };
    for (uint32_t i = 1; i < INT_FIELDS; i++)
        s.message += pb_u64_size(i, v[i]);
    for (uint32_t i = 0; i < m->raft.nents; i++)
        s.message += pb_item_size(ENTRIES, entry_size(&m->raft.ents[i]));
    if (m->raft.snap != NULL) {
        snap_size(m, &s);
        s.message += pb_item_size(SNAPSHOT, s.snap);
    }
    s.message += pb_bytes_size(ROWS, m->part.rows.len);
    return s;
}

static void put_entry(uint8_t **at, const struct raft_ent *ent)
{
    pb_put_head(at, ENTRIES, entry_size(ent));
    pb_put_u64(at, ENTRY_TERM, ent->term);
    pb_put_u64(at, ENTRY_TYPE, ent->type);
    pb_put_bytes(at, ENTRY_DATA, bytes_from(ent->data, ent->len));
}

static void put_snap(uint8_t **at, const struct region_message *m, const struct sizes *s)
{
    const struct raft_snap *snap = m->raft.snap;
    pb_put_head(at, SNAPSHOT, s->snap);
    pb_put_u64(at, SNAP_INDEX, snap->index);
    pb_put_u64(at, SNAP_TERM, snap->term);
    pb_put_head(at, SNAP_CONF, s->conf);
    for (unsigned i = 0; i < snap->conf.n; i++) {
        pb_put_head(at, CONF_MEMBER, member_size(&snap->conf, i));
        pb_put_u64(at, MEMBER_ID, snap->conf.id[i]);
        pb_put_u64(at, MEMBER_SETS, sets_of(&snap->conf, i));
    }
    pb_put_u64(at, CONF_AUTO_LEAVE, snap->conf.auto_leave);
    pb_put_bytes(at, SNAP_DATA, m->snap_data);
}

/* Asserts most of what the receiver will check (message.h). */
static void assert_valid(const struct region_message *m)
{
    const struct raft_msg *r = &m->raft;
    assert(m->region_id != 0 && r->from != RAFT_NONE && r->to != RAFT_NONE);
    assert((r->type == RAFT_MSG_SNAP) == (r->snap != NULL));
    assert(m->part.rows.len == 0 || r->type == REGION_MSG_PART);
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
    size_t size = pb_u64_size(BATCH_FROM, from_store) + pb_u64_size(BATCH_TO, to_store) +
                  pb_fixed64_size(BATCH_HLC, hlc);
    uint8_t *at = buf_reserve(out, size);
    if (at == NULL)
        return ERR_NOMEM;
    pb_put_u64(&at, BATCH_FROM, from_store);
    pb_put_u64(&at, BATCH_TO, to_store);
    pb_put_fixed64(&at, BATCH_HLC, hlc);
    out->len = size;
    return ERR_OK;
}

err_t region_batch_add(struct buf *out, const struct region_message *m)
{
    uint64_t v[INT_FIELDS];
    assert_valid(m);
    collect_numbers(m, v);
    struct sizes s = message_size(m, v);
    size_t size = pb_item_size(BATCH_MESSAGE, s.message);
    if (size > REGION_BATCH_MAX - out->len)
        return ERR_TOO_LARGE;
    uint8_t *at = buf_reserve(out, size);
    if (at == NULL)
        return ERR_NOMEM;
    pb_put_head(&at, BATCH_MESSAGE, s.message);
    /* the fields are written in the order of their numbers, as protobuf libraries do */
    for (uint32_t i = 1; i < ENTRIES; i++)
        pb_put_u64(&at, i, v[i]);
    for (uint32_t i = 0; i < m->raft.nents; i++)
        put_entry(&at, &m->raft.ents[i]);
    if (m->raft.snap != NULL)
        put_snap(&at, m, &s);
    for (uint32_t i = SNAPSHOT + 1; i < INT_FIELDS; i++)
        pb_put_u64(&at, i, v[i]);
    pb_put_bytes(&at, ROWS, m->part.rows);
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
    size_t size = pb_fixed64_size(BATCH_CLOCK, status->clock_us) +
                  pb_u64_size(BATCH_AHEAD, zigzag(status->ahead_us)) +
                  pb_u64_size(BATCH_SYNCED, status->synced) +
                  pb_fixed64_size(BATCH_CERTAIN, status->certain_hlc) +
                  pb_u64_size(BATCH_ASKS_TIME, status->asks_time) +
                  pb_u64_size(BATCH_STARTS, status->starts);
    uint8_t *at = buf_reserve(out, size);
    if (at == NULL)
        return ERR_NOMEM;
    pb_put_fixed64(&at, BATCH_CLOCK, status->clock_us);
    pb_put_u64(&at, BATCH_AHEAD, zigzag(status->ahead_us));
    pb_put_u64(&at, BATCH_SYNCED, status->synced);
    pb_put_fixed64(&at, BATCH_CERTAIN, status->certain_hlc);
    pb_put_u64(&at, BATCH_ASKS_TIME, status->asks_time);
    pb_put_u64(&at, BATCH_STARTS, status->starts);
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
    while ((rc = next_field(&in, ENTRY_DATA + 1, 1u << ENTRY_DATA, &f, e)) == ERR_OK) {
        if (f.number == ENTRY_TERM) {
            ent.term = f.value;
        } else if (f.number == ENTRY_TYPE) {
            type = (uint32_t)f.value;
        } else if (f.number == ENTRY_DATA) {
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
    while ((rc = next_field(&in, MEMBER_SETS + 1, /* bytes_fields */ 0, &f, e)) == ERR_OK) {
        if (f.number == MEMBER_ID)
            id = f.value;
        else if (f.number == MEMBER_SETS)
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
    while ((rc = next_field(&in, CONF_AUTO_LEAVE + 1, 1u << CONF_MEMBER, &f, e)) == ERR_OK) {
        if (f.number == CONF_AUTO_LEAVE)
            c.auto_leave = f.value != 0;
        else if (f.number == CONF_MEMBER && (rc = read_member(f.bytes, &c, e)) != ERR_OK)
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
    while ((rc = next_field(&in, SNAP_DATA + 1, 1u << SNAP_CONF | 1u << SNAP_DATA, &f, e)) ==
           ERR_OK) {
        if (f.number == SNAP_INDEX) {
            snap.index = f.value;
        } else if (f.number == SNAP_TERM) {
            snap.term = f.value;
        } else if (f.number == SNAP_DATA) {
            *data = f.bytes;
        } else if (f.number == SNAP_CONF) {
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
    const uint32_t bytes_fields = 1u << ENTRIES | 1u << SNAPSHOT | 1u << ROWS;
    for (; (rc = next_field(&in, ROWS + 1, bytes_fields, &f, e)) == ERR_OK; from_this_field = in) {
        if (f.number == ENTRIES) {
            if (found->entries++ == 0)
                found->first = from_this_field;
        } else if (f.number == SNAPSHOT) {
            if (found->snap.data != NULL)
                return MALFORMED(e, "a message with two snapshots");
            found->snap = f.bytes;
        } else if (f.number == ROWS) {
            found->rows = f.bytes;
        } else if (f.number < INT_FIELDS) {
            found->v[f.number] = f.value;
        }
    }
    /* like protobuf libraries: a uint32 keeps its low 32 bits, and a bool is true if any bit is set */
    found->v[TYPE] &= UINT32_MAX;
    found->v[REJECT] = found->v[REJECT] != 0;
    found->v[FORCED] = found->v[FORCED] != 0;
    found->v[LAST] = found->v[LAST] != 0;
    return rc == ERR_NOT_FOUND ? ERR_OK : rc;
}

/* Checks the numbers that read_fields() has found, and whether a message of this type may have these entries, this
 * snapshot and these rows. */
static err_t check_numbers(const struct found *found, struct err *e)
{
    const uint64_t *v = found->v, entries = found->entries;
    bool has_snap = found->snap.data != NULL;
    if (v[TYPE] == 0 || v[TYPE] >= TYPES)
        return MALFORMED(e, "a message of type %llu", (unsigned long long)v[TYPE]);
    if (v[REGION] == 0 || v[FROM] == RAFT_NONE || v[TO] == RAFT_NONE)
        return MALFORMED(e, "a message without a region or without peers");
    for (unsigned i = 1; i < INT_FIELDS; i++)
        if (i != CTX && i != SNAPSHOT_ID && v[i] > number_max)
            return MALFORMED(e, "field %u of a message is 2^63 or above", i);
    uint8_t type = type_of_wire[v[TYPE]];
    if ((type == RAFT_MSG_SNAP) != has_snap)
        return MALFORMED(e, "a snapshot is missing, or is in a message that must have none");
    if (found->rows.len > 0 && type != REGION_MSG_PART)
        return MALFORMED(e, "rows in a message of type %llu", (unsigned long long)v[TYPE]);
    if (entries > 0 && !has_entries(type))
        return MALFORMED(e, "entries in a message of type %llu", (unsigned long long)v[TYPE]);
    if (entries > REGION_MESSAGE_ENTRIES_MAX || v[INDEX] + entries > number_max)
        return MALFORMED(e, "%llu entries after index %llu", (unsigned long long)entries,
                         (unsigned long long)v[INDEX]);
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
        if (f.number != ENTRIES)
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
        .region_id = v[REGION],
        .conf_ver = v[CONF_VER],
        .version = v[VERSION],
        .replicated = v[REPLICATED],
        .part = { .snapshot_id = v[SNAPSHOT_ID],
                  .number = v[PART],
                  .last = v[LAST],
                  .rows = found.rows },
        .raft = { .type = type_of_wire[v[TYPE]],
                  .reject = v[REJECT],
                  .forced = v[FORCED],
                  .from = v[FROM],
                  .to = v[TO],
                  .term = v[TERM],
                  .log_term = v[LOG_TERM],
                  .index = v[INDEX],
                  .commit = v[COMMIT],
                  .hint = v[HINT],
                  .commit_term = v[COMMIT_TERM],
                  .ctx = v[CTX],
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

/* Copies a top-level field of the batch into `r`; messages are skipped. Returns false if a known field has the wrong
 * type. */
static bool take_field(struct region_batch_reader *r, const struct pb_field *f)
{
    bool fixed = f->number == BATCH_HLC || f->number == BATCH_CLOCK || f->number == BATCH_CERTAIN;
    enum pb_type want = fixed ? PB_FIXED64 : f->number == BATCH_MESSAGE ? PB_BYTES : PB_VARINT;
    if (f->number == BATCH_FROM)
        r->from_store = f->value;
    else if (f->number == BATCH_TO)
        r->to_store = f->value;
    else if (f->number == BATCH_HLC)
        r->hlc = f->value;
    else if (f->number == BATCH_CLOCK)
        r->status.clock_us = f->value;
    else if (f->number == BATCH_AHEAD)
        r->status.ahead_us = unzigzag(f->value);
    else if (f->number == BATCH_SYNCED)
        r->status.synced = f->value;
    else if (f->number == BATCH_CERTAIN)
        r->status.certain_hlc = f->value;
    else if (f->number == BATCH_ASKS_TIME)
        r->status.asks_time = f->value != 0;
    else if (f->number == BATCH_STARTS)
        r->status.starts = f->value;
    return f->number >= BATCH_FIELDS || f->type == want;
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
    r->from_store = parsed.from_store;
    r->to_store = parsed.to_store;
    r->hlc = parsed.hlc;
    r->status = parsed.status;
    r->rest = in;
    return ERR_OK;
}

err_t region_batch_next(struct region_batch_reader *r, struct region_message *ret, struct err *e)
{
    struct pb_field f;
    while (pb_next(&r->rest, &f))
        if (f.number == BATCH_MESSAGE)
            return read_message(r, f.bytes, ret, e);
    return ERR_NOT_FOUND; /* region_batch_open() has checked all fields, so this is the end of the batch */
}

void region_batch_reader_free(struct region_batch_reader *r)
{
    free(r->ents);
    *r = (struct region_batch_reader){ 0 };
}
