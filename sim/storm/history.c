/* Records what clients have written and read. At the end of the run sim_check/linear.h decides whether this history is
 * linearizable. Stamps, stale reads and pages of scans are not part of it. They are checked at once, mostly by
 * sim_check/writes.h. */
#include "storm_int.h"

#include <stdlib.h>

#include "base/must.h"
#include "sim_check/linear.h"

/* Each value begins with the number of its write, and this number decides the rest of the value. */
enum { NUMBER_BYTES = 8 };

void storm_key_text(unsigned key, char out[8])
{
    snprintf(out, 8, "k%02u", key % 100);
}

unsigned storm_key_number(struct storm *s, struct bytes key)
{
    char text[8];
    /* parses the two digits of "k07"; a key of another length gets the invalid number 100 */
    unsigned number = key.len == 3 ? (key.data[1] - '0') * 10u + (key.data[2] - '0') : 100;
    storm_key_text(number, text);
    if (number >= s->draw.keys || !bytes_equal(key, BYTES(text)))
        storm_fail(s, "a scan returned a key that was never written: %.*s", (int)key.len,
                   (const char *)key.data);
    return number;
}

/* ---- Values ---------------------------------------------------------------------------------- */

/* Returns how many bytes follow the number in the value of a write: a hash of the number, below `value_max`. */
static size_t filler_length(const struct storm *s, uint64_t number)
{
    return (size_t)((number * UINT64_C(0x9e3779b97f4a7c15) >> 33) % s->draw.value_max);
}

static uint8_t filler_byte(uint64_t number, size_t i)
{
    return (uint8_t)(number * 31 + i);
}

void storm_value_make(const struct storm *s, uint64_t number, struct buf *out)
{
    size_t filler_len = filler_length(s, number);
    uint8_t *to = must_have(buf_reserve(out, NUMBER_BYTES + filler_len));
    memcpy(to, &number, NUMBER_BYTES);
    for (size_t i = 0; i < filler_len; i++)
        to[NUMBER_BYTES + i] = filler_byte(number, i);
    out->len += NUMBER_BYTES + filler_len;
}

uint64_t storm_value_number(struct storm *s, struct bytes key, struct bytes value)
{
    uint64_t number = 0;
    if (value.len >= NUMBER_BYTES)
        memcpy(&number, value.data, NUMBER_BYTES);
    bool intact = number >= 1 && number <= writes_count(s->writes) &&
                  value.len == NUMBER_BYTES + filler_length(s, number);
    for (size_t i = 0; intact && i + NUMBER_BYTES < value.len; i++)
        intact = value.data[NUMBER_BYTES + i] == filler_byte(number, i);
    if (!intact)
        storm_fail(s, "key %.*s has a value that no client wrote: %zu bytes, number %llu",
                   (int)key.len, (const char *)key.data, value.len, (unsigned long long)number);
    return number;
}

/* ---- Writes ---------------------------------------------------------------------------------- */

/* Adds an operation on one key to the history. Sets client, key and time of `call`, and the time of `answer`. `answer`
 * NULL: the operation was not answered. */
static void add_operation(const struct storm_op *op, struct history_call *call, unsigned key,
                          struct history_answer *answer)
{
    struct storm *s = op->client->storm;
    char text[8];
    storm_key_text(key, text);
    call->client = op->client->id;
    call->at = op->called_ns;
    call->key = BYTES(text);
    if (answer != NULL)
        answer->at = storm_now(s);
    (void)history_add(s->history, call, answer);
}

/* Adds write `i` of a request to the history, unless the whole request was refused. */
static void add_write(const struct storm_op *op, unsigned i, enum writes_outcome outcome)
{
    const struct storm_write *w = &op->writes[i];
    struct history_call call = { .kind = w->deletes ? HISTORY_DELETE : HISTORY_PUT };
    struct history_answer answer = { .outcome = HISTORY_OK };
    if (!w->deletes)
        call.value = bytes_from(&w->number, NUMBER_BYTES);
    bool has_result = op->kind == STORM_CAS && op->write.rc == ERR_OK;
    if (op->kind == STORM_CAS) {
        call.kind = w->deletes ? HISTORY_CAS_DELETE : HISTORY_CAS;
        call.expected = w->expected;
        call.conditional = w->deletes;
    }
    if (has_result) {
        const struct storage_result *r = region_write_result(&op->write, i);
        answer.outcome = r->rc == ERR_OK         ? HISTORY_OK
                         : r->rc == ERR_CONFLICT ? HISTORY_CONFLICT
                                                 : HISTORY_NOT_FOUND;
        answer.has_version = r->rc != ERR_NOT_FOUND;
        answer.version = answer.has_version ? r->version : 0;
        answer.absent = r->rc == ERR_CONFLICT && (r->absent || r->version == 0);
    }
    /* An exactly-once write has an answer even if it is WRITES_UNDETERMINED. For such a write this outcome only means
     * that we do not know which try took effect. */
    bool answered = outcome != WRITES_UNDETERMINED || op->resend;
    if (outcome != WRITES_NOT_DONE || has_result)
        add_operation(op, &call, w->key, answered ? &answer : NULL);
}

/* Returns what is known of the stamps of write `number`. */
static struct storm_stamps *stamps_of(struct storm *s, uint64_t number)
{
    if (number >= s->stamp_count) {
        uint64_t count = 2 * number + 1024;
        s->stamps = must_realloc(s->stamps, count * sizeof *s->stamps);
        memset(s->stamps + s->stamp_count, 0, (count - s->stamp_count) * sizeof *s->stamps);
        s->stamp_count = count;
    }
    return &s->stamps[number];
}

/* Checks that each read that has returned the value of write `number` has at least the stamp of this write. */
static void check_stamps(struct storm *s, uint64_t number)
{
    const struct storm_stamps *t = stamps_of(s, number);
    if (t->exact != 0 && t->read != 0 && t->read < t->exact)
        storm_fail(s,
                   "write %llu has the stamp %llu, but a read that has returned it has the stamp "
                   "%llu",
                   (unsigned long long)number, (unsigned long long)t->exact,
                   (unsigned long long)t->read);
}

/* Checks the stamp of a write: after a read at a stamp has returned, no new write of the key may get this stamp or a
 * lower one. */
static void check_after_reads(const struct storm_op *op, unsigned key, uint64_t stamp)
{
    struct storm *s = op->client->storm;
    if (stamp <= s->read_at[key].at && op->called_ns > s->read_at[key].returned_ns)
        storm_fail(s,
                   "store %u: k%02u was written with the stamp %llu after a read at stamp %llu had "
                   "returned at %.6f s",
                   (unsigned)op->machine->id, key, (unsigned long long)stamp,
                   (unsigned long long)s->read_at[key].at,
                   (double)s->read_at[key].returned_ns / 1e9);
}

/* Checks that no replica which lacks the key's last write takes its stamp for safe. A read would seldom go there. */
static void check_safe_times(struct storm *s, unsigned key)
{
    uint64_t stamp = s->written_at[key];
    char encoded[4 + 8] = "\0\0\0\1"; /* namespace 1 */
    struct region_info info;
    storm_key_text(key, encoded + 4);
    for (const struct storm_machine *m = s->machines; m < s->machines + s->draw.stores; m++)
        if (m->regions != NULL && !m->dead &&
            region_info_at(m->regions, bytes_from(encoded, 4 + strlen(encoded + 4)), &info) ==
                ERR_OK &&
            !info.damaged && /* an emptied store has lost applied_hlc with its rows */
            info.applied_hlc < stamp && region_safe_stamp(m->regions, info.id) >= stamp)
            storm_fail(s,
                       "store %u lacks the write of k%02u at stamp %llu, which it takes for safe",
                       (unsigned)m->id, key, (unsigned long long)stamp);
}

/* Records the end of all writes of a request. `outcome` is the result of the whole request. A compare-and-swap that has
 * found another version has a result of its own. */
void storm_history_writes(struct storm_op *op, enum writes_outcome outcome)
{
    struct storm *s = op->client->storm;
    bool answered = op->write.rc == ERR_OK && !op->machine->dead;
    uint64_t stamp = answered ? op->write.hlc : 0;
    char why[200];
    for (unsigned i = 0; i < op->count; i++) {
        enum writes_outcome own_outcome = outcome;
        if (op->kind == STORM_CAS && op->write.rc == ERR_OK &&
            region_write_result(&op->write, i)->rc != ERR_OK)
            own_outcome = WRITES_NOT_DONE;
        else if (answered && op->tries > 1)
            /* `stamp` may not be the write's stamp: an earlier try may have taken effect */
            own_outcome = WRITES_UNDETERMINED;
        add_write(op, i, own_outcome);
        if (!writes_end(s->writes, op->writes[i].number, own_outcome, stamp, why))
            storm_fail(s, "%s", why);
        if (own_outcome == WRITES_DONE && stamp != 0) {
            check_after_reads(op, op->writes[i].key, stamp);
            s->written_at[op->writes[i].key] = stamp;
            check_safe_times(s, op->writes[i].key);
            stamps_of(s, op->writes[i].number)->exact = stamp;
            check_stamps(s, op->writes[i].number);
        }
    }
    if (stamp > op->client->hlc)
        op->client->hlc = stamp;
}

/* ---- Reads ----------------------------------------------------------------------------------- */

/* Records that a read of one key has returned the value of write `number`; 0: no value. A stale read is checked at
 * once, and not added to the history. */
void storm_history_read(struct storm_op *op, unsigned key, uint64_t number, uint64_t version)
{
    struct storm *s = op->client->storm;
    bool versioned = op->kind == STORM_CAS_GET;
    struct history_call call = { .kind = versioned ? HISTORY_CAS_GET : HISTORY_GET };
    struct history_answer answer = { .outcome = number != 0 ? HISTORY_OK : HISTORY_NOT_FOUND,
                                     .has_value = number != 0,
                                     .has_version = versioned,
                                     .version = version };
    char why[200];
    if (number != 0)
        answer.value = bytes_from(&number, NUMBER_BYTES);
    if (op->stale_stamp == 0)
        add_operation(op, &call, key, &answer);
    else if (!writes_check_stale_read(s->writes,
                                      (struct writes_key){ op->client->id, key, versioned },
                                      op->stale_stamp, op->stale_called, number, why))
        storm_fail(s, "store %u: %s", (unsigned)op->machine->id, why);
    if (number != 0) {
        char text[8];
        storm_key_text(key, text);
        uint64_t hlc =
            region_read_hlc(op->machine->regions, /* region */ 0, /* ns */ 1, BYTES(text));
        struct storm_stamps *t = stamps_of(s, number);
        t->read = t->read == 0 || hlc < t->read ? hlc : t->read;
        check_stamps(s, number);
    }
    check_safe_times(s, key);
    if (op->at > s->read_at[key].at) { /* for check_after_reads() */
        s->read_at[key].at = op->at;
        s->read_at[key].returned_ns = storm_now(s);
    }
}

void storm_history_check_page(struct storm_op *op)
{
    struct storm *s = op->client->storm;
    char why[200];
    for (unsigned i = op->key; i < op->end; i++)
        for (unsigned k = op->key; k < op->end; k++)
            if (i != k && op->rows[i] != 0 && op->rows[k] != 0 &&
                !writes_check_page(s->writes, op->rows[i], op->rows[k], why))
                storm_fail(s, "store %u: %s", (unsigned)op->machine->id, why);
}

/* ---- The final check ------------------------------------------------------------------------- */

void storm_history_check(struct storm *s)
{
    struct linear_options options = { .explanations = 1 };
    struct linear_report report;
    enum linear_verdict verdict = linear_check(s->history, &options, &report);
    for (size_t i = 0; i < report.count; i++) {
        const struct linear_register *r = &report.registers[i];
        if (r->verdict == LINEAR_NO && r->why.len > 0)
            storm_fail(s, "%s key %.*s is not linearizable:\n%.*s",
                       r->versioned ? "versioned" : "raw", (int)r->key.len,
                       (const char *)r->key.data, (int)r->why.len, (const char *)r->why.data);
    }
    if (verdict == LINEAR_UNKNOWN) {
        s->result->verdict = STORM_VOID;
        snprintf(s->result->why, sizeof s->result->why, "the checker of histories gave up");
    }
    linear_report_free(&report);
}
