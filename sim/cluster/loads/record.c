/* Records the calls and results of operations in two places: in the history, for the linearizability checker; and in
 * `struct writes` (sim_check/writes.h), which checks stamps, stale reads and the pages of scans. */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "backup/row.h"
#include "base/duration.h"
#include "base/hlc.h"
#include "base/keys.h"
#include "base/must.h"
#include "model/tso.h"
#include "workload_int.h"

#define PAST_STEP_NS (20 * MS)

/* ---- Values ------------------------------------------------------------------------------------------------- */

/* Returns the length of the padding in the value of write `number`. It is a hash of the number, so a reader can compute
 * it too. */
static size_t padding_length(const struct workload *w, uint64_t number)
{
    uint64_t h = number * UINT64_C(0x9e3779b97f4a7c15);
    return w->plan.value_max == 0 ? 0 : (size_t)((h >> 33) % w->plan.value_max);
}

/* Returns byte `i` of the padding of write `number`. The formula is arbitrary: it only has to vary with both. */
static uint8_t padding_byte(uint64_t number, size_t i)
{
    return (uint8_t)((number * 131 + i * 29) >> (i & 3));
}

void record_make_value(const struct workload *w, uint64_t number, struct buf *out)
{
    size_t padding = padding_length(w, number);
    buf_clear(out);
    uint8_t *to = must_have(buf_reserve(out, NUMBER_BYTES + padding));
    memcpy(to, &number, NUMBER_BYTES);
    for (size_t i = 0; i < padding; i++)
        to[NUMBER_BYTES + i] = padding_byte(number, i);
    out->len = NUMBER_BYTES + padding;
}

static void report_error(struct workload *w, const struct slot *s, const char *what)
{
    if (w->error[0] == '\0')
        snprintf(w->error, sizeof w->error, "%s(%s): %s", sim_client_kind_name(s->op.kind),
                 s->key_ops[0].text, what);
}

/* Returns the number of the write that wrote `value`. If the value is damaged, reports an error and returns 0. */
static uint64_t value_number(struct workload *w, const struct slot *s, struct bytes value)
{
    uint64_t number = 0;
    char text[80];
    bool is_intact = value.len >= NUMBER_BYTES;
    if (is_intact)
        memcpy(&number, value.data, NUMBER_BYTES);
    is_intact = is_intact && number >= 1 && number <= writes_count(w->writes) &&
                value.len == NUMBER_BYTES + padding_length(w, number);
    for (size_t i = 0; is_intact && i + NUMBER_BYTES < value.len; i++)
        is_intact = value.data[NUMBER_BYTES + i] == padding_byte(number, i);
    if (is_intact)
        return number;
    snprintf(text, sizeof text, "a value of %zu bytes that no client wrote (number %" PRIu64 ")",
             value.len, number);
    report_error(w, s, text);
    return 0;
}

/* ---- Calls -------------------------------------------------------------------------------------------------- */

/* Updates w->clock_error_ms, the greatest error of any node's wall clock so far. It never decreases, because stamps may
 * still be off by this much after the clock is set right. */
static void update_clock_error(struct workload *w)
{
    for (unsigned i = 0; i < sim_cluster_config(w->cluster)->nodes; i++) {
        const struct sim_world *world = sim_cluster_world(w->cluster, i);
        int64_t error = world != NULL ? sim_world_wall_error(world) : 0;
        uint64_t ms = (uint64_t)(error < 0 ? -error : error) / MS;
        w->clock_error_ms = ms > w->clock_error_ms ? ms : w->clock_error_ms;
    }
}

/* Returns the stamp up to which a stale read must include all writes; 0: the operation is not a stale read. If the read
 * has a maximum age, the server turns this age into a stamp with its own clock, which may be wrong. So this function
 * subtracts the greatest clock error so far, and a margin. */
static uint64_t stale_read_limit(const struct slot *s)
{
    enum { MARGIN_MS = 100 };
    const struct sim_client_op *op = &s->op;
    uint64_t now_ms = env_wall(sim_cluster_client_env(s->w->cluster, s->client)) / MS;
    if (op->stale_ms == 0)
        return op->at;
    uint64_t oldest_ms = now_ms - op->stale_ms - s->w->clock_error_ms - MARGIN_MS;
    uint64_t by_age = hlc_pack(oldest_ms, 0);
    return by_age > op->at ? by_age : op->at;
}

/* Call it before a result is recorded. */
static void extend_past(struct workload *w)
{
    uint64_t now = writes_now(w->writes);
    while (w->past.len / sizeof now <= sim_cluster_now(w->cluster) / PAST_STEP_NS)
        must_append(&w->past, bytes_from(&now, sizeof now));
}

/* Returns writes_now() of the oldest moment that a read with a maximum age may show, however wrong the clocks are: its
 * age plus hlc.max_offset_ms, by a clock that runs too slowly (nemesis.h). */
static uint64_t oldest_moment(const struct slot *s)
{
    enum { DRIFT_PERCENT = 5 };
    uint64_t offset_ms = sim_cluster_node_config(s->w->cluster, 0)->hlc.max_offset_ms, then = 0;
    uint64_t age_ns = (s->op.stale_ms + offset_ms) * MS * (100 + DRIFT_PERCENT) / 100;
    age_ns += workload_paused_ns(s->w, s->called_ns);
    if (s->op.stale_ms != 0 && s->called_ns > age_ns)
        memcpy(&then, s->w->past.data + (s->called_ns - age_ns) / PAST_STEP_NS * sizeof then,
               sizeof then);
    return then;
}

/* Adds the call of an operation on one key to the history. */
static void begin_key_op(struct slot *s, struct key_op *p)
{
    static const enum history_kind kinds[] = {
        [SIM_CLIENT_PUT] = HISTORY_PUT,         [SIM_CLIENT_DELETE] = HISTORY_DELETE,
        [SIM_CLIENT_GET] = HISTORY_GET,         [SIM_CLIENT_CAS] = HISTORY_CAS,
        [SIM_CLIENT_CAS_GET] = HISTORY_CAS_GET, [SIM_CLIENT_CAS_DELETE] = HISTORY_CAS_DELETE,
    };
    bool has_value = p->kind == SIM_CLIENT_PUT || p->kind == SIM_CLIENT_CAS;
    struct history_call call = {
        .client = s->number,
        .at = sim_cluster_now(s->w->cluster),
        .kind = kinds[p->kind],
        .key = BYTES(p->text),
        .value = has_value ? bytes_from(&p->number, NUMBER_BYTES) : (struct bytes){ 0 },
        .expected = p->expected,
        .conditional = p->conditional,
    };
    p->in_history = history_begin_call(s->w->history, &call);
}

void record_call(struct slot *s)
{
    struct workload *w = s->w;
    s->called = ++w->event_count;
    s->called_ns = sim_cluster_now(w->cluster);
    update_clock_error(w);
    s->stale_stamp = stale_read_limit(s);
    s->stale_called = writes_now(w->writes);
    extend_past(w);
    s->stale_since = oldest_moment(s);
    /* stale reads are not linearizable, so they stay out of the history */
    for (unsigned i = 0; i < s->key_op_count && s->stale_stamp == 0; i++)
        begin_key_op(s, &s->key_ops[i]);
}

/* ---- Results ------------------------------------------------------------------------------------------------- */

/* The result for one key. */
struct key_result {
    enum sim_client_outcome outcome;
    unsigned code;
    /* `found`: a read has found the key; `absent`: a conflict, because the key has no value */
    bool found, absent, has_version;
    uint64_t version, hlc;
    uint64_t number; /* number of the write whose value was read; 0: none */
};

/* Returns the result of an operation that has only one key. */
static struct key_result result_of_single(struct slot *s)
{
    const struct sim_client_op *op = &s->op;
    struct key_result result = { .outcome = op->outcome,
                                 .code = op->code,
                                 .found = op->found,
                                 .absent = op->absent,
                                 .has_version = true,
                                 .version = op->version,
                                 .hlc = op->hlc };
    if (op->outcome == SIM_CLIENT_DONE && op->found)
        result.number = value_number(s->w, s, buf_bytes(&op->result));
    return result;
}

/* Returns the result of write `i` of a batch. */
static struct key_result result_of_command(const struct slot *s, unsigned i)
{
    const struct sim_client_command *c = &s->commands[i];
    enum sim_client_outcome outcome = sim_client_outcome_of(c->kind, c->code);
    if (s->op.outcome != SIM_CLIENT_UNDETERMINED && outcome != s->op.outcome)
        report_error(s->w, s, "the result of a write contradicts that of its batch");
    if (s->op.code == ERR_OK && s->op.hlc < c->hlc)
        report_error(s->w, s, "a write has a greater stamp than its batch");
    return (struct key_result){ .outcome = outcome,
                                .code = c->code,
                                .absent = c->absent,
                                .has_version = true,
                                .version = c->version,
                                .hlc = c->hlc };
}

/* Returns the result for one key of a scanned page. If the page ended before the key, the key was not read. */
static struct key_result result_of_row(struct slot *s, const struct key_op *p)
{
    const struct sim_client_op *op = &s->op;
    struct key_result result = { .outcome = op->outcome, .code = op->code };
    struct bytes rows = buf_bytes(&op->result), key = BYTES(p->text);
    struct sim_client_row row;
    if (op->outcome == SIM_CLIENT_DONE && op->more &&
        !keys_passed(op->reverse, key, buf_bytes(&op->next)))
        result.outcome = SIM_CLIENT_NOT_DONE;
    while (result.outcome == SIM_CLIENT_DONE && !result.found && sim_client_row(&rows, &row))
        if (bytes_equal(row.key, key)) {
            result.found = true;
            result.has_version = key_op_is_versioned(p);
            result.version = row.version;
            result.number = value_number(s->w, s, row.value);
        }
    return result;
}

/* Returns the result for key `i` of any operation. */
static struct key_result result_of(struct slot *s, unsigned i)
{
    if (s->op.kind == SIM_CLIENT_BATCH)
        return result_of_command(s, i);
    if (s->op.kind == SIM_CLIENT_SCAN || s->op.kind == SIM_CLIENT_CAS_SCAN)
        return result_of_row(s, &s->key_ops[i]);
    return result_of_single(s);
}

/* Returns the outcome that the history records. */
static enum history_outcome outcome_of(const struct key_op *p, const struct key_result *result)
{
    if (result->outcome == SIM_CLIENT_UNDETERMINED)
        return HISTORY_UNDETERMINED;
    if (result->outcome == SIM_CLIENT_NOT_DONE)
        return HISTORY_FAILED;
    if (result->code == ERR_CONFLICT)
        return HISTORY_CONFLICT;
    return result->code == ERR_NOT_FOUND || (!key_op_writes(p) && !result->found)
               ? HISTORY_NOT_FOUND
               : HISTORY_OK;
}

/* Adds the result of an operation on one key to the history. Remembers the version of the key, which the client expects
 * in later writes. */
static void end_history_op(struct slot *s, const struct key_op *p, const struct key_result *result)
{
    struct workload *w = s->w;
    struct history_answer answer = { .at = sim_cluster_now(w->cluster),
                                     .outcome = outcome_of(p, result) };
    if (result->number != 0) {
        answer.has_value = true;
        answer.value = bytes_from(&result->number, NUMBER_BYTES);
    }
    /* The response NOT_FOUND to a cas_delete has no version, although there may be a tombstone. */
    if (key_op_is_versioned(p) && result->has_version && result->outcome == SIM_CLIENT_DONE &&
        result->code != ERR_NOT_FOUND) {
        answer.has_version = true;
        answer.version = result->version;
        answer.absent =
            answer.outcome == HISTORY_CONFLICT && (result->absent || result->version == 0);
        bool deleted = p->kind == SIM_CLIENT_CAS_DELETE && answer.outcome == HISTORY_OK;
        bool has_no_value_now = result->absent || deleted || answer.outcome == HISTORY_NOT_FOUND;
        w->known_versions[s->client][p->key] = has_no_value_now ? 0 : result->version;
    }
    history_end_call(w->history, p->in_history, &answer);
}

/* Passes the outcome and the stamp of a write to the checks of stamps (sim_check/writes.h). If an earlier attempt may
 * have done the write, the stamp of the write is uncertain. The write is then recorded as undetermined. */
static void end_write(struct slot *s, const struct key_op *p, const struct key_result *result)
{
    char why[200];
    bool done = result->outcome == SIM_CLIENT_DONE;
    bool took_effect = done && result->code != ERR_CONFLICT && result->code != ERR_NOT_FOUND;
    /* In a hash namespace the node repeats exactly-once writes, and a batch has the newest stamp of its regions. */
    bool is_hashed = s->w->plan.hash_ns != 0;
    bool is_repeated = s->op.maybe_done || (is_hashed && s->op.is_exactly_once);
    bool has_stamp = done && !(is_hashed && s->op.kind == SIM_CLIENT_BATCH);
    enum writes_outcome outcome = result->outcome == SIM_CLIENT_UNDETERMINED ? WRITES_UNDETERMINED
                                  : !took_effect                             ? WRITES_NOT_DONE
                                  : is_repeated                              ? WRITES_UNDETERMINED
                                                                             : WRITES_DONE;
    if (!writes_end(s->w->writes, p->number, outcome, has_stamp ? result->hlc : 0, why))
        report_error(s->w, s, why);
    if (took_effect && result->hlc > s->w->newest_write)
        s->w->newest_write = result->hlc;
}

uint64_t workload_newest_write(const struct workload *w)
{
    return w->newest_write;
}

/* Checks that a stale read has returned a state that is recent enough. Skips a damaged value (`found` is set, but
 * `number` is 0): value_number() has already reported it. */
static void check_stale_read(struct slot *s, const struct key_op *p,
                             const struct key_result *result)
{
    char why[200];
    struct writes_key key = { s->client, p->key, key_op_is_versioned(p) };
    const struct writes *w = s->w->writes;
    if (result->outcome == SIM_CLIENT_DONE && result->found == (result->number != 0) &&
        (!writes_check_stale_read(w, key, s->stale_stamp, s->stale_called, result->number, why) ||
         !writes_check_stale_read(w, key, UINT64_MAX, s->stale_since, result->number, why)))
        report_error(s->w, s, why);
}

/* Checks that a scanned page is a consistent snapshot: if it shows one write of a batch, it shows no value that the
 * batch has replaced. `numbers`: for each key, the number of the write whose value was read; 0: none. */
static void check_page(struct slot *s, const uint64_t numbers[KEY_OPS_MAX])
{
    char why[200];
    if (s->w->plan.hash_ns != 0)
        return; /* each bucket is read at another moment */
    for (unsigned i = 0; i < s->key_op_count; i++)
        for (unsigned k = 0; k < s->key_op_count; k++)
            if (i != k && numbers[i] != 0 && numbers[k] != 0 &&
                !writes_check_page(s->w->writes, numbers[i], numbers[k], why))
                report_error(s->w, s, why);
}

/* Checks that timestamps are not far ahead of the true time. One wrong clock must not move them. All clocks together
 * may: they run up to 4 % too fast (nemesis.h), and timestamps keep that lead when the clocks are corrected. The margin
 * covers the windows that are saved ahead, and the error that stores tolerate. With fewer than three nodes, no majority
 * can show that a clock is wrong. */
static void check_timestamp_time(struct slot *s)
{
    enum { MARGIN_MS = 3000, DRIFT_PERCENT = 4 };
    struct workload *w = s->w;
    uint64_t now_ms = env_wall(sim_cluster_client_env(w->cluster, s->client)) / MS;
    uint64_t ahead_max_ms = MARGIN_MS + sim_cluster_now(w->cluster) / MS * DRIFT_PERCENT / 100;
    uint64_t ms = tso_physical(s->op.first);
    if (sim_cluster_config(w->cluster)->nodes >= 3 && ms > now_ms + ahead_max_ms &&
        w->error[0] == '\0')
        snprintf(w->error, sizeof w->error,
                 "timestamp %" PRIu64 " is %" PRIu64 " ms ahead of the true time", s->op.first,
                 ms - now_ms);
}

uint64_t workload_now(const struct workload *w)
{
    return writes_now(w->writes);
}

void workload_check_backup(struct workload *w, struct bytes rows, uint64_t stamp, uint64_t called)
{
    uint64_t numbers[2][KEYS_MAX] = { 0 }; /* of raw and versioned keys */
    uint32_t ns = w->plan.hash_ns != 0 ? w->plan.hash_ns : 1;
    struct backup_row row;
    char why[200];
    while (backup_row_take(&rows, &row))
        if (row.ns == ns && row.kind != BACKUP_DELETED) {
            const uint8_t *digits = row.key.data + row.key.len - 2; /* the key ends with "k03" */
            numbers[row.kind != BACKUP_RAW][10 * (digits[0] - '0') + digits[1] - '0'] =
                value_number(w, &w->probe, row.value);
        }
    for (unsigned i = 0; i < 2 * w->plan.keys && w->error[0] == '\0'; i++) {
        struct writes_key key = { .key = i / 2, .versioned = i % 2 == 1 };
        uint64_t number = numbers[key.versioned][key.key];
        if (!writes_check_stale_read(w->writes, key, UINT64_MAX, called, number, why) ||
            !writes_check_stale_read(w->writes, key, stamp, workload_now(w), number, why))
            snprintf(w->error, sizeof w->error, "a backup at stamp %" PRIu64 ": %s", stamp, why);
    }
}

void record_result(struct slot *s)
{
    struct workload *w = s->w;
    uint64_t numbers[KEY_OPS_MAX];
    w->event_count++; /* counts calls and results */
    extend_past(w);
    update_clock_error(w);
    if (s->op.kind == SIM_CLIENT_TSO) {
        if (s->op.outcome == SIM_CLIENT_DONE) {
            oracle_record(w->oracle, s->op.first, s->op.count, s->called, w->event_count);
            check_timestamp_time(s);
        }
        return;
    }
    for (unsigned i = 0; i < s->key_op_count; i++) {
        const struct key_op *p = &s->key_ops[i];
        struct key_result result = result_of(s, i);
        numbers[i] = result.number;
        if (key_op_writes(p))
            end_write(s, p, &result);
        if (s->stale_stamp != 0)
            check_stale_read(s, p, &result);
        else
            end_history_op(s, p, &result);
    }
    if (s->op.kind == SIM_CLIENT_SCAN || s->op.kind == SIM_CLIENT_CAS_SCAN)
        check_page(s, numbers);
}
