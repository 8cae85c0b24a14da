/* A store that applies the steps of transactions, an entry at a time. */

#include "base/hlc.h"
#include "base/must.h"
#include "store/store_int.h"
#include "txn/step.h"

enum { REGION = 5, NS = 1, RETENTION_S = 1 };

struct replica {
    struct fixture fixture;
    struct storage_apply *apply;
    unsigned side;        /* entries are for the region REGION + `side` */
    raft_index index[2];  /* by side */
    uint64_t ms;          /* of the next entry's stamp */
    uint64_t seq;         /* of the next command; 0: it is no exactly-once write */
    struct txn_keep keep; /* of calls */
    uint32_t placed_ns;   /* calls are placed, and in this namespace; 0: they are in NS */
    struct buf entry, read;
    bool with_meta; /* each batch also sets metadata of the region */
};

static inline struct replica replica_open(void)
{
    struct err e = { 0 };
    struct replica r = { .fixture = fixture_new(1), .ms = 5000 };
    r.fixture.replays = false;
    r.fixture.config.engine_config.memtable_bytes = 64 << 20;
    CHECK_OK(fixture_init(&r.fixture, &e), e);
    CHECK_OK(fixture_open(&r.fixture, &e), e);
    r.apply = storage_apply_new(r.fixture.store);
    return r;
}

static inline void replica_close(struct replica *r)
{
    storage_apply_free(r->apply);
    buf_free(&r->entry);
    buf_free(&r->read);
    fixture_free(&r->fixture);
}

static inline void apply_entries(struct replica *r, const struct buf *entries, uint32_t count)
{
    struct err e = { 0 };
    storage_apply_reset(r->apply);
    for (uint32_t i = 0, slot; i < count; i++) {
        struct raft_ent ent = { .term = 1,
                                .index = ++r->index[r->side],
                                .len = (uint32_t)entries[i].len,
                                .type = RAFT_ENT_NORMAL,
                                .data = entries[i].data };
        must(storage_apply_entry(r->apply, REGION + r->side, &ent, /* version */ 1, &slot));
    }
    if (r->with_meta)
        must(storage_apply_meta(r->apply, REGION, BYTES("meta")));
    CHECK_OK(storage_apply_run(r->fixture.store, r->apply, &e), e);
}

static inline void begin_entry(struct replica *r)
{
    storage_apply_reset(r->apply);
    buf_clear(&r->entry);
    must(storage_entry_begin(&r->entry, hlc_pack(r->ms++, 0), /* version */ 1));
}

static inline struct storage_result end_entry(struct replica *r, uint16_t count)
{
    storage_entry_end(&r->entry, count);
    apply_entries(r, &r->entry, 1);
    r->seq = 0;
    return *storage_apply_result(r->apply, 0, 0, NULL);
}

/* `ops` end with one that has no key. */
static inline err_t add_step(struct replica *r, struct txn_step step, const struct txn_op *ops)
{
    struct command c = { .namespace_id = NS, .client_id = r->seq != 0, .seq = r->seq };
    struct buf encoded = { 0 }, body = { 0 };
    for (; ops->key.len > 0; ops++)
        txn_put_op(&encoded, ops);
    step.ops = buf_bytes(&encoded);
    step.retention_s = RETENTION_S;
    err_t rc = command_make_txn(&c, &step, &body, NULL);
    size_t at = r->entry.len;
    if (rc == ERR_OK)
        fixture_add(&r->entry, &c);
    if (rc == ERR_OK && step.saves_room)
        storage_entry_save_room(&r->entry, at);
    buf_free(&encoded);
    buf_free(&body);
    return rc;
}

static inline struct storage_result run(struct replica *r, struct txn_step step,
                                        const struct txn_op *ops)
{
    begin_entry(r);
    err_t rc = add_step(r, step, ops);
    return rc == ERR_OK ? end_entry(r, 1) : (struct storage_result){ .rc = rc };
}

#define RUN(r, step, ...) run(r, step, (struct txn_op[]){ __VA_ARGS__, { .index = 0 } })
#define COMMIT(r, ...)    RUN(r, (struct txn_step){ .kind = TXN_COMMIT }, __VA_ARGS__)
#define SWEEP(r, ...)     RUN(r, (struct txn_step){ .kind = TXN_SWEEP }, __VA_ARGS__)
#define KEY(k)            .key = BYTES(k)
#define PUT(k, v)         KEY(k), .write = TXN_WRITE_PUT, .value = BYTES(v)
#define ADD(k, n)         KEY(k), .write = TXN_WRITE_ADD, .delta = (n)
#define DEADLINE_MS       6000
#define VERSION           hlc_pack(DEADLINE_MS, 7)

static inline struct txn_step step_of(enum txn_step_kind kind, uint64_t attempt)
{
    return (struct txn_step){
        .kind = kind,
        .lock = { attempt, hlc_pack(DEADLINE_MS, 0), kind == TXN_LOCK ? 0 : VERSION,
                  .primary = BYTES("a") },
        .keys = BYTES("\1a\1b"),
        .number = attempt,
    };
}

/* Also checks that the key has a side row exactly if it needs one. */
static inline struct txn_row row_of(struct replica *r, const char *key)
{
    struct txn_row row = { 0 };
    uint64_t version;
    bool has_side = storage_get_raw(r->fixture.store, NS, BYTES(key), &r->read, NULL) == ERR_OK;
    buf_clear(&r->read);
    if (storage_get_cas(r->fixture.store, NS, BYTES(key), &version, &r->read, NULL) == ERR_OK)
        CHECK(txn_row_decode(version, buf_bytes(&r->read), &row));
    CHECK_EQ(has_side, txn_row_has_side(&row));
    return row;
}

struct call {
    uint64_t seq;
    const char *result, *key;  /* NULL: a probe; it writes nothing */
    uint64_t answered, client; /* the client's id is one more */
};

static inline void add_calls(struct replica *r, const struct call *calls, uint16_t count)
{
    struct buf ops = { 0 }, body = { 0 };
    for (const struct call *call = calls; call < calls + count; call++) {
        struct command c = { .namespace_id = r->placed_ns != 0 ? r->placed_ns : NS,
                             .client_id = call->client + 1,
                             .seq = call->seq,
                             .answered = call->answered };
        buf_clear(&ops);
        txn_put_op(&ops, call->key != NULL ? &(struct txn_op){ ADD(call->key, 1) }
                                           : &(struct txn_op){ KEY("home") });
        struct txn_step step = { .kind = TXN_CALL,
                                 .retention_s = RETENTION_S,
                                 .outcome = call->result != NULL ? ERR_OK : ERR_ABORTED,
                                 .result = BYTES(call->result != NULL ? call->result : ""),
                                 .keep = r->keep,
                                 .ops = buf_bytes(&ops) };
        must(command_make_txn(&c, &step, &body, NULL));
        size_t at = r->entry.len;
        must((call == calls ? storage_entry_add : storage_entry_continue)(&r->entry, c.kind,
                                                                          buf_bytes(&body)));
        if (r->placed_ns != 0)
            storage_entry_place(&r->entry, at);
    }
    buf_free(&ops);
    buf_free(&body);
}

/* Returns a letter for each code, and for a repeat "=" and its bytes. */
static inline const char *run_calls(struct replica *r, const struct call *calls, uint16_t count)
{
    begin_entry(r);
    add_calls(r, calls, count);
    end_entry(r, count);
    buf_clear(&r->read);
    for (uint32_t i = 0; i < count; i++) {
        const struct storage_result *result = storage_apply_result(r->apply, 0, i, NULL);
        err_t rc = result->rc;
        must_printf(&r->read, "%s%s",
                    rc == ERR_OK                ? "O"
                    : rc == ERR_ABORTED         ? "A"
                    : rc == ERR_KEY_LOCKED      ? "L"
                    : rc == ERR_SERVER_IS_BUSY  ? "B"
                    : rc == ERR_SESSION_EXPIRED ? "E"
                                                : "?",
                    result->is_repeat ? "=" : "");
        must_append(&r->read, buf_bytes(&result->value));
    }
    must_append(&r->read, bytes_from("", 1));
    return (const char *)r->read.data;
}

#define CALLS(r, ...)                                                                              \
    run_calls(r, (struct call[]){ __VA_ARGS__ },                                                   \
              sizeof(struct call[]){ __VA_ARGS__ } / sizeof(struct call))
