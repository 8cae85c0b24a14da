/* flotilla kv load: writes the rows of a dump (jsonl.h) or of another program's file (import/import.h) into a
 * namespace. For the latter, "line" means a row of the table or an item of the array.
 *
 *      file --lines--> the batch that is being filled --if it is full, or no line comes for a moment--> the cluster
 *
 * 1. Up to 4 batches are in flight. The rows of a batch are applied in order, but a batch may overtake an earlier
 *    one, because the library retries requests that a busy server has refused. So a row waits until no batch in
 *    flight has its key. This ensures that of several rows with the same raw key the last one wins.
 * 2. All lines up to `done_line` are stored or refused: --skip with this number resumes the load.
 * 3. Writes have sequence numbers (flotilla_set_exactly_once()): the cluster does each one once, however often it is
 *    sent. So the library can repeat an unanswered batch for BATCH_MS, and the load continues when a node stops or the
 *    leader changes. An eventual namespace refuses writes with sequence numbers. Its batches are sent without
 *    them, and send_again() repeats a batch whose result is unknown.
 * 4. A batch cannot give a key an expiry. So such a row is a transaction, which is sent at once, and counts as a row of
 *    the batch that is being filled: that batch is in flight until all these are answered too.
 * 5. The first lines are kept in memory until it is known whether "key" and "value" are base64 or text (jsonl.h). */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/must.h"
#include "model/txn_wire.h"
#include "expiry.h"
#include "import/import.h"
#include "indexed.h"
#include "input.h"
#include "jsonl.h"
#include "load_options.h"
#include "progress.h"
#include "resume.h"
#include "storage/command.h"

enum {
    BATCHES = 4,
    BATCH_ROWS = 500,
    BATCH_BYTES = 512 << 10,
    KEY_HASHES = 2048, /* slots in load_batch.key_hashes */
};
enum {
    BATCH_MS = 60000, /* time limit of a batch, unless --timeout is given */
    QUIET_MS = 200,   /* after this time without input, a batch is sent even if it is not full */
};
static_assert(KEY_HASHES >= 2 * BATCH_ROWS, "the tables of keys stay half empty");

struct loader;
struct expiring_row {
    struct load_batch *batch;
    uint64_t line;
};
struct load_batch {
    struct loader *loader;
    struct flotilla_batch *batch;
    bool in_flight;              /* it is no longer filled, and a request is unanswered */
    unsigned unanswered;         /* requests: one for `batch`, and one for each expiring row */
    size_t rows, expiring_bytes; /* `rows` counts the expiring ones too */
    bool exactly_once;           /* its rows were sent as exactly-once writes */
    uint64_t first_sent;         /* progress_now() when it was sent for the first time */
    uint64_t first_line, last_line;
    /* hashes of its keys, as a hash table with open addressing; 0: free */
    uint64_t key_hashes[KEY_HASHES];
    uint64_t lines[BATCH_ROWS]; /* of the rows in `batch` */
    struct expiring_row expiring[BATCH_ROWS];
};
struct loader {
    struct cli *cli;
    struct load_batch batches[BATCHES];
    struct load_batch *filling; /* the batch that gets the next rows; NULL: none is chosen yet */
    struct input input;
    const char *unit;    /* what messages call a line: "line", "row" or "item" */
    bool cas;            /* --cas: write all rows as versioned keys */
    bool text;           /* "key" and "value" are text, not base64 */
    bool coding_unknown; /* it is not known yet whether "key" and "value" are text or base64 */
    struct jsonl_sample sample;
    uint64_t skip; /* lines up to this one are left out */
    /* Lines that are held back while `coding_unknown` is set, each with a newline. They follow line number `line`. */
    struct buf kept;
    size_t kept_lines;
    int quiet_ms;              /* time since the last input or response */
    uint64_t line;             /* number of the last line that was read and is not in `kept` */
    uint64_t bad_line;         /* number of the line that is not a valid row; 0: none */
    bool first_line_is_no_row; /* line 1 is invalid: the file is probably not a dump */
    uint64_t done_rows;        /* number of rows that are durable */
    /* all lines up to this one are durable, or counted in `conflicts` or `refused` */
    uint64_t done_line;
    uint64_t bytes;       /* number of bytes that were read, for the progress */
    uint64_t failed_line; /* lowest line number in the failed batches; 0: none */
    uint64_t conflicts;   /* number of versioned keys that existed already, and were not changed */
    uint64_t refused;     /* number of rows that the node has refused */
    uint64_t expired;     /* number of rows that were left out, because their time had passed */
    enum { EXPIRY_UNKNOWN, EXPIRY_KEPT, EXPIRY_DROPPED } expiry;
    uint64_t clock_ms; /* of expiry_clock(), with EXPIRY_KEPT */
    struct indexed indexed;
    bool
        has_made_tables; /* it has loaded their states, so a load that resumes it would find them */
    uint64_t open_line;  /* the first line of a dump whose last one has not come yet; 0: none */
    bool eventual;       /* the namespace is eventual: no exactly-once writes */
    bool closing;        /* the handle is being closed: nothing is sent again */
    bool is_bad_file;    /* the error is about the whole file: resuming does not help */
    bool is_bad_syntax;  /* the input cannot be read beyond `bad_line` */
    int code;            /* CLI_OK, or the exit code */
    struct progress progress;
    volatile sig_atomic_t *interrupted;
};

/* ---- Batches ---- */

/* Returns the hash of a row's key, which is never 0. The hash is FNV-1a, then mixed. Raw and versioned (`cas`) keys
 * have different seeds, because they are separate key spaces. */
static uint64_t key_hash(struct bytes key, bool cas)
{
    uint64_t h = cas ? 0x9ae16a3b2f90404full : 0xcbf29ce484222325ull; /* seed */
    for (size_t i = 0; i < key.len; i++)
        h = (h ^ key.data[i]) * 0x100000001b3ull;
    h ^= h >> 32;
    return h == 0 ? 1 : h;
}

static bool has_key(const struct load_batch *b, uint64_t hash)
{
    for (size_t i = hash % KEY_HASHES; b->key_hashes[i] != 0; i = (i + 1) % KEY_HASHES)
        if (b->key_hashes[i] == hash)
            return true;
    return false;
}

static void add_key(struct load_batch *b, uint64_t hash)
{
    size_t i = hash % KEY_HASHES;
    while (b->key_hashes[i] != 0 && b->key_hashes[i] != hash)
        i = (i + 1) % KEY_HASHES;
    b->key_hashes[i] = hash;
}

/* Called when a batch is answered. `answered_line`: its last line. Moves `done_line` up to this line, but not past a
 * batch that is unanswered or has failed. */
static void advance_done_line(struct loader *l, uint64_t answered_line)
{
    uint64_t line = answered_line > l->done_line ? answered_line : l->done_line;
    for (int i = 0; i < BATCHES; i++)
        if (l->batches[i].in_flight && l->batches[i].first_line <= line)
            line = l->batches[i].first_line - 1;
    if (l->failed_line != 0 && l->failed_line <= line)
        line = l->failed_line - 1;
    l->done_line = line;
}

/* Counts the result of a row, and prints the first five conflicts and the first five errors of the load.
 * `version`: of the key that a conflict has met; 0: not known. */
static void count_result(struct loader *l, uint64_t line, int rc, uint64_t version)
{
    char at[48] = "";
    if (rc == FLOTILLA_CONFLICT && version != 0)
        snprintf(at, sizeof at, ", at version %" PRIu64, version);
    l->done_rows += rc == FLOTILLA_OK;
    if (rc == FLOTILLA_CONFLICT && l->conflicts++ < 5)
        cli_warn(l->cli,
                 "%s %" PRIu64 ": the versioned key is there already%s; it was left as it is",
                 l->unit, line, at);
    else if (rc != FLOTILLA_OK && rc != FLOTILLA_CONFLICT && l->refused++ < 5)
        cli_warn(l->cli, "%s %" PRIu64 ": %s", l->unit, line, flotilla_code_name(rc));
}

/* Reports that a request of a batch has failed, unless one with these or earlier lines has failed already. */
static void fail_batch(struct load_batch *b, int code, const char *message)
{
    struct loader *l = b->loader;
    struct flotilla_error error = { .code = code };
    if (l->failed_line != 0 && l->failed_line <= b->first_line)
        return;
    l->failed_line = b->first_line;
    snprintf(error.message, sizeof error.message, "%ss %" PRIu64 " to %" PRIu64 ": %s", l->unit,
             b->first_line, b->last_line, message);
    l->code = cli_error(l->cli, &error);
}

/* Counts an answer. After the last one, empties the batch. */
static void request_ended(struct load_batch *b)
{
    if (--b->unanswered > 0 || !b->in_flight)
        return;
    b->in_flight = false;
    advance_done_line(b->loader, b->last_line);
    b->rows = b->expiring_bytes = 0;
    flotilla_batch_clear(b->batch);
    memset(b->key_hashes, 0, sizeof b->key_hashes);
}

static void batch_done(void *user, const struct flotilla_result *result);

/* Sends a batch, for the first time or again. All attempts share one time limit. */
static int submit(struct load_batch *b, struct flotilla_error *error)
{
    struct loader *l = b->loader;
    uint64_t limit_ms = l->cli->timeout_ms != 0 ? l->cli->timeout_ms : BATCH_MS;
    uint64_t passed_ms = progress_now() - b->first_sent;
    struct flotilla_op op = { .kind = FLOTILLA_OP_BATCH,
                              .batch = b->batch,
                              .timeout_ms =
                                  passed_ms < limit_ms ? (uint32_t)(limit_ms - passed_ms) : 1 };
    b->exactly_once = !l->eventual;
    return flotilla_submit(l->cli->db, &op, batch_done, b, error);
}

/* Sends a batch again after the error `code`, if that may help. False: it was not sent.
 *
 * In an eventual namespace a retry may write the rows twice. The second write has a newer stamp, so it overwrites what
 * another client has written to these keys in between. */
static bool send_again(struct load_batch *b, int code)
{
    struct loader *l = b->loader;
    uint64_t limit_ms = l->cli->timeout_ms != 0 ? l->cli->timeout_ms : BATCH_MS;
    if (code == FLOTILLA_MODE_MISMATCH && b->exactly_once) {
        /* the namespace turns out to be eventual: retry without sequence numbers */
        l->eventual = true;
        flotilla_set_exactly_once(l->cli->db, false);
    } else if (!l->eventual || code != FLOTILLA_UNDETERMINED ||
               progress_now() - b->first_sent >= limit_ms) {
        /* Any other retry needs all three: an eventual namespace, an unknown result, and time left. */
        return false;
    }
    return !l->closing && submit(b, NULL) == FLOTILLA_OK;
}

/* Called with the result of a batch. Sends the batch again if that may help; otherwise records the result. */
static void batch_done(void *user, const struct flotilla_result *result)
{
    struct load_batch *b = user;
    if (result->code != FLOTILLA_OK && send_again(b, result->code))
        return;
    if (result->code != FLOTILLA_OK)
        fail_batch(b, result->code, result->message);
    for (size_t i = 0; result->code == FLOTILLA_OK && i < flotilla_batch_count(b->batch); i++) {
        uint64_t version = 0;
        int rc = flotilla_batch_result(b->batch, i, &version);
        count_result(b->loader, b->lines[i], rc, version);
    }
    request_ended(b);
}

static void expiring_done(void *user, const struct flotilla_result *result)
{
    const struct expiring_row *row = user;
    if (result->code == FLOTILLA_OK || result->code == FLOTILLA_CONFLICT)
        count_result(row->batch->loader, row->line, result->code, /* version */ 0);
    else
        fail_batch(row->batch, result->code, result->message);
    request_ended(row->batch);
}

static void wait_briefly(struct loader *l)
{
    flotilla_wait(l->cli->db, 200);
    progress_update(&l->progress, l->bytes, l->done_rows);
}

/* Waits until all batches are answered, or the user presses Ctrl-C. */
static void wait_for_batches(struct loader *l)
{
    while (flotilla_pending(l->cli->db) > 0 && !*l->interrupted)
        wait_briefly(l);
}

/* Sends the batch that is being filled, if it has rows. */
static void send_batch(struct loader *l)
{
    struct load_batch *b = l->filling;
    if (b == NULL || b->rows == 0)
        return;
    struct flotilla_error error;
    b->first_sent = progress_now();
    b->in_flight = true;
    b->unanswered++;
    if (flotilla_batch_count(b->batch) == 0) {
        request_ended(b);
    } else if (submit(b, &error) != FLOTILLA_OK) {
        fail_batch(b, error.code, error.message);
        request_ended(b);
    }
    l->filling = NULL;
    flotilla_process(l->cli->db);
    progress_update(&l->progress, l->bytes, l->done_rows);
}

/* Returns the batch that is being filled. If there is none, waits for an empty one and returns that. NULL: the load has
 * to end. */
static struct load_batch *batch_to_fill(struct loader *l)
{
    while (l->filling == NULL && l->code == CLI_OK && !*l->interrupted) {
        for (int i = 0; i < BATCHES && l->filling == NULL; i++)
            if (l->batches[i].rows == 0)
                l->filling = &l->batches[i];
        if (l->filling == NULL)
            wait_briefly(l);
    }
    return l->filling;
}

/* ---- Rows ---- */

struct load_row {
    struct bytes key, value;
    bool versioned;
};

static int add_to_batch(struct loader *l, const struct load_row *row, bool cas)
{
    struct flotilla_bytes key = flotilla_bytes(row->key.data, row->key.len);
    struct flotilla_bytes value = flotilla_bytes(row->value.data, row->value.len);
    struct flotilla_batch *batch = l->filling->batch;
    return cas ? flotilla_batch_cas_put(batch, l->cli->ns, key, /* expected */ 0, value)
               : flotilla_batch_put(batch, l->cli->ns, key, value);
}

static int send_expiring(struct loader *l, const struct load_row *row, bool cas, uint64_t ttl_ms)
{
    struct load_batch *b = l->filling;
    struct flotilla_bytes key = flotilla_bytes(row->key.data, row->key.len);
    struct flotilla_txn *tx;
    int rc = flotilla_txn_begin(l->cli->db, l->cli->ns, &tx, NULL);
    if (rc != FLOTILLA_OK)
        return rc;
    if (cas)
        flotilla_txn_check(tx, key, FLOTILLA_CHECK_ABSENT, 0, FLOTILLA_NONE, NULL);
    flotilla_txn_put(tx, key, flotilla_bytes(row->value.data, row->value.len),
                     &(struct flotilla_expiry){ .ttl_ms = ttl_ms }, NULL);
    b->expiring[b->rows] = (struct expiring_row){ b, l->line };
    rc = flotilla_txn_submit(tx, expiring_done, &b->expiring[b->rows], NULL);
    b->unanswered += rc == FLOTILLA_OK;
    b->expiring_bytes += key.len + row->value.len;
    flotilla_txn_close(tx);
    return rc;
}

/* Adds a row to the batch that is being filled, and sends the batch when it is full. If the row could overtake an
 * older one with the same key, first waits for all batches. `ttl_ms` 0: it does not expire. */
static void add_row(struct loader *l, const struct load_row *row, uint64_t ttl_ms)
{
    bool cas = l->cas || row->versioned;
    uint64_t hash = key_hash(row->key, cas);
    if (l->filling != NULL && (ttl_ms != 0 || l->filling->unanswered > 0) &&
        has_key(l->filling, hash))
        send_batch(l);
    for (int i = 0; i < BATCHES; i++)
        if (l->batches[i].in_flight && has_key(&l->batches[i], hash)) {
            wait_for_batches(l);
            break;
        }
    if (*l->interrupted || batch_to_fill(l) == NULL)
        return;
    int rc = ttl_ms != 0 ? send_expiring(l, row, cas, ttl_ms) : add_to_batch(l, row, cas);
    /* the row does not fit any more: sends the batch, and puts the row into an empty one */
    if (rc == FLOTILLA_TOO_LARGE && ttl_ms == 0 && l->filling->rows > 0) {
        send_batch(l);
        if (batch_to_fill(l) == NULL)
            return;
        rc = add_to_batch(l, row, cas);
    }
    if (rc != FLOTILLA_OK) {
        l->code = cli_fail(l->cli, CLI_FAILED, "%s %" PRIu64 ": %s", l->unit, l->line,
                           rc == FLOTILLA_TOO_LARGE ? "key and value are larger than a batch may be"
                                                    : flotilla_code_name(rc));
        return;
    }
    struct load_batch *b = l->filling;
    add_key(b, hash);
    if (ttl_ms == 0)
        b->lines[flotilla_batch_count(b->batch) - 1] = l->line;
    b->first_line = b->rows++ == 0 ? l->line : b->first_line;
    b->last_line = l->line;
    if (b->rows == BATCH_ROWS || flotilla_batch_size(b->batch) + b->expiring_bytes >= BATCH_BYTES)
        send_batch(l);
}

/* Checks the size of a row: if one row is too large, the node refuses the whole batch. */
static err_t check_sizes(const struct load_row *row, struct err *e)
{
    if (row->key.len > COMMAND_KEY_MAX)
        return err_set(e, ERR_TOO_LARGE, "the key has %zu bytes, the limit is %d", row->key.len,
                       COMMAND_KEY_MAX);
    if (row->value.len > COMMAND_VALUE_MAX)
        return err_set(e, ERR_TOO_LARGE, "the value has %zu bytes, the limit is %d", row->value.len,
                       COMMAND_VALUE_MAX);
    return ERR_OK;
}

static err_t check_row(struct loader *l, const struct load_row *row, struct err *e)
{
    err_t rc = check_sizes(row, e);
    return rc == ERR_OK ? indexed_check(&l->indexed, l->cli, row->key, e) : rc;
}

static void fail_at(struct loader *l, uint64_t line, const struct err *e)
{
    l->bad_line = line;
    l->code =
        cli_fail(l->cli, CLI_FAILED, "%s %" PRIu64 " cannot be loaded: %s", l->unit, line, e->msg);
}

/* ---- Dumps ---- */

/* Prepares for the first row with an expiry. */
static err_t meet_expiry(struct loader *l, struct err *e)
{
    struct flotilla_error error;
    bool is_txn;
    if (cli_has_mode(l->cli, "txn", &is_txn, &error) != FLOTILLA_OK)
        l->code = cli_error(l->cli, &error);
    else if (!is_txn)
        return err_set(
            e, ERR_MODE_MISMATCH,
            "its key expires, which needs a namespace of the mode txn; --no-expiry makes "
            "such keys permanent");
    else if (expiry_clock(l->cli, &l->clock_ms) != CLI_OK)
        l->code = CLI_FAILED;
    l->expiry = EXPIRY_KEPT;
    return ERR_OK;
}

static err_t add_expiring(struct loader *l, const struct load_row *row, uint64_t expires_ms,
                          struct err *e)
{
    if (l->expiry == EXPIRY_UNKNOWN && meet_expiry(l, e) != ERR_OK)
        return e->code;
    uint64_t now_ms = l->clock_ms + progress_now();
    if (l->code != CLI_OK)
        return ERR_OK;
    if (l->expiry == EXPIRY_DROPPED)
        add_row(l, row, 0);
    else if (expires_ms <= now_ms)
        l->expired++;
    else if (expires_ms - now_ms > TXN_TTL_MS_MAX)
        return err_set(e, ERR_TOO_LARGE,
                       "\"expires_ms\" is more than ten years ahead: give milliseconds since 1970");
    else
        add_row(l, row, expires_ms - now_ms);
    return ERR_OK;
}

/* Parses a line and adds its row to a batch. If the line is not a valid row, sets l->bad_line and `e`. */
static void load_row(struct loader *l, struct bytes text, struct err *e)
{
    struct jsonl_row row = { 0 };
    err_t rc = jsonl_read(text, l->text, &row, e);
    l->first_line_is_no_row = rc != ERR_OK && l->line == 1;
    struct buf state = { 0 };
    bool is_state = indexed_mark_loaded(buf_bytes(&row.key), buf_bytes(&row.value), &state);
    const struct load_row parsed = { buf_bytes(&row.key), buf_bytes(is_state ? &state : &row.value),
                                     row.versioned };
    if (rc == ERR_OK)
        rc = check_row(l, &parsed, e);
    l->has_made_tables |= rc == ERR_OK && is_state;
    if (rc == ERR_OK && row.expires_ms != 0)
        rc = add_expiring(l, &parsed, row.expires_ms, e);
    else if (rc == ERR_OK)
        add_row(l, &parsed, /* ttl_ms */ 0);
    jsonl_row_free(&row);
    buf_free(&state);
    if (rc != ERR_OK) {
        if (memchr(text.data, '\r', text.len) != NULL)
            (void)!err_set(e, rc, "the lines end with CR alone; save the file with LF");
        l->bad_line = l->line;
    }
}

/* Fails if the lines so far end within a dump. */
static void check_whole(struct loader *l)
{
    if (l->open_line == 0 || l->code != CLI_OK || *l->interrupted ||
        cli_given(l->cli, "partial") != NULL)
        return;
    l->is_bad_file = true;
    l->code = cli_fail(
        l->cli, CLI_FAILED,
        "the dump that begins in line %" PRIu64 " is cut short after line %" PRIu64
        ", so rows are missing: make it again. If you have cut it on purpose, give --partial",
        l->open_line, l->line);
}

/* Loads a line, or ends the load if that is impossible. If the line could not be read, `e` has the error. */
static void load_line(struct loader *l, struct bytes text, struct err *e)
{
    enum jsonl_edge edge = jsonl_edge_of(text);
    if (edge == JSONL_BEGIN)
        check_whole(l);
    l->line++;
    if (edge != JSONL_INSIDE)
        l->open_line = edge == JSONL_BEGIN ? l->line : 0;
    if (l->line <= l->skip || l->code != CLI_OK)
        return;
    if (e->code != ERR_OK)
        l->bad_line = l->line;
    else if (!input_is_blank(text))
        load_row(l, text, e);
    if (l->bad_line != 0)
        fail_at(l, l->line, e);
}

/* Loads the lines in `kept`, unless their "key" and "value" could be text. */
static void decide_coding(struct loader *l)
{
    if (l->sample.needs_coding && l->coding_unknown && !jsonl_sample_is_base64(&l->sample)) {
        l->code =
            cli_fail(l->cli, CLI_FAILED,
                     "\"key\" and \"value\" %s; %s\nsay which: --text if they are text, "
                     "--base64 if they are base64, as in a dump",
                     l->sample.has_text ? "are not base64 in all lines" : "could be text or base64",
                     l->line <= l->skip ? "nothing was stored"
                                        : "only the lines before the first of them were stored");
        l->is_bad_file = true;
        return;
    }
    l->coding_unknown &= !l->sample.needs_coding;
    for (size_t at = 0; at < l->kept.len && l->code == CLI_OK && !*l->interrupted;) {
        const uint8_t *line = l->kept.data + at, *end = memchr(line, '\n', l->kept.len - at);
        struct err e = { 0 };
        load_line(l, bytes_from(line, (size_t)(end - line)), &e);
        at += (size_t)(end - line) + 1;
    }
    buf_free(&l->kept);
    l->kept_lines = 0;
}

/* Keeps the lines from the first one with "key" or "value" on, until they show whether these are base64. */
static void sample_line(struct loader *l, struct bytes text)
{
    jsonl_sample_add(&l->sample, text);
    if (!l->sample.needs_coding) {
        load_line(l, text, &(struct err){ 0 });
        return;
    }
    must_append(&l->kept, text);
    must_append(&l->kept, BYTES("\n"));
    if (++l->kept_lines == JSONL_FIRST_LINES || l->kept.len >= JSONL_FIRST_BYTES)
        decide_coding(l);
}

/* Waits for input or a response, at most for QUIET_MS. If neither comes, sends the batch that is being filled: the
 * input may be a pipe whose next line comes much later. */
static void wait_for_input(struct loader *l)
{
    struct flotilla *db = l->cli->db;
    struct pollfd fds[2] = { { .fd = l->input.fd, .events = POLLIN },
                             { .fd = flotilla_fd(db), .events = flotilla_events(db) } };
    int due_ms = flotilla_timeout(db),
        wait_ms = due_ms >= 0 && due_ms < QUIET_MS ? due_ms : QUIET_MS;
    l->quiet_ms = poll(fds, 2, wait_ms) == 0 ? l->quiet_ms + wait_ms : 0;
    if (l->quiet_ms >= QUIET_MS) {
        l->quiet_ms = 0;
        if (jsonl_sample_is_base64(&l->sample)) /* else the padding may yet come */
            decide_coding(l);
        send_batch(l);
    }
    flotilla_process(db);
    progress_update(&l->progress, l->bytes, l->done_rows);
}

static void read_dump(struct loader *l)
{
    while (l->code == CLI_OK && !*l->interrupted) {
        struct bytes text = { 0 };
        struct err e = { 0 };
        enum input_state state = input_line(&l->input, &text, &e);
        if (state == INPUT_END) {
            decide_coding(l);
            check_whole(l);
            return;
        }
        if (state == INPUT_WAIT) {
            wait_for_input(l);
            continue;
        }
        if (state == INPUT_FAILED) {
            decide_coding(l); /* loads the lines before this one */
            if (l->code != CLI_OK)
                return;
        }
        if (state == INPUT_FAILED && (e.code == ERR_IO || e.code == ERR_NOMEM)) {
            l->code = cli_fail(l->cli, CLI_FAILED, "could not read line %" PRIu64 ": %s",
                               l->line + 1, e.msg);
            return;
        }
        /* input_line() does not report the length of a line that it refuses, so count the maximum for it */
        l->bytes += state == INPUT_LINE ? text.len + 1 : JSONL_LINE_MAX;
        if (l->coding_unknown && state == INPUT_LINE)
            sample_line(l, text);
        else
            load_line(l, text, &e);
    }
}

/* ---- Files of other programs ---- */

static void row_imported(void *user, uint64_t number, struct bytes key, struct bytes value)
{
    struct loader *l = user;
    const struct load_row row = { .key = key, .value = value };
    struct err e = { 0 };
    if (l->code != CLI_OK || *l->interrupted)
        return;
    l->line = number;
    if (check_row(l, &row, &e) == ERR_OK)
        add_row(l, &row, /* ttl_ms */ 0);
    else
        fail_at(l, number, &e);
}

static void print_note(void *user, const char *text)
{
    const struct loader *l = user;
    cli_warn(l->cli, "%s", text);
}

/* Waits until l->input has more bytes, or has ended. False: the load has to end. */
static bool read_bytes(struct loader *l)
{
    while (l->code == CLI_OK && !*l->interrupted) {
        struct err e = { 0 };
        enum input_state state = input_read(&l->input, &e);
        if (state == INPUT_LINE)
            return true;
        if (state == INPUT_WAIT)
            wait_for_input(l);
        else
            l->code = cli_fail(l->cli, CLI_FAILED, "could not read %s %" PRIu64 ": %s", l->unit,
                               l->line + 1, e.msg);
    }
    return false;
}

static void read_import(struct loader *l, struct import_options options)
{
    l->unit = import_unit(options.format);
    options.row = row_imported;
    options.note = print_note;
    options.user = l;
    struct import *im = import_new(&options);
    const struct import_error *error;
    do {
        l->bytes += l->input.data.len;
        error = import_feed(im, buf_bytes(&l->input.data), l->input.ended);
        buf_clear(&l->input.data);
    } while (error == NULL && !l->input.ended && read_bytes(l));
    if (error != NULL && l->code == CLI_OK && !*l->interrupted) {
        l->is_bad_file = error->number == 0;
        l->is_bad_syntax = !error->can_skip;
        if (l->is_bad_file)
            l->code = cli_fail(l->cli, CLI_FAILED, "%s", error->err.msg);
        else
            fail_at(l, error->number, &error->err);
    }
    import_free(im);
}

static void read_input(struct loader *l, struct import_options options)
{
    bool has_names = options.key != NULL || options.value != NULL || options.record;
    do {
        if (!read_bytes(l))
            return;
        if (options.format == IMPORT_UNKNOWN)
            options.format = (has_names ? import_detect_named
                                        : import_detect)(buf_bytes(&l->input.data), l->input.ended);
    } while (options.format == IMPORT_UNKNOWN);
    bool has_options =
        has_names || options.encoding != NULL || options.separator != 0 || options.no_header;
    l->is_bad_file = true;
    if (l->input.ended && l->input.data.len == 0) {
        if (cli_given(l->cli, "partial") == NULL)
            l->code = cli_fail(
                l->cli, CLI_FAILED,
                "the file is empty, so the command that wrote it may have failed; --partial accepts it");
    } else if (has_options && options.format == IMPORT_DUMP) {
        l->code = cli_fail(
            l->cli, CLI_USAGE,
            "the options for tables, fields and encodings do not apply to a dump; for other JSON Lines give --format jsonl");
    } else {
        l->is_bad_file = false;
        options.format == IMPORT_DUMP ? read_dump(l) : read_import(l, options);
    }
}

/* ---- flotilla kv load ---- */

static void print_resume_command(struct loader *l, uint64_t skip, const char *name)
{
    resume_print(l->cli, skip, l->has_made_tables && cli_given(l->cli, "bypass-indexes") == NULL,
                 name);
}

/* Prints how many rows were loaded. After an error or Ctrl-C, also prints the commands that continue the load. */
static void print_summary(struct loader *l, const char *name, uint64_t skipped, uint64_t ms)
{
    struct cli *cli = l->cli;
    fprintf(cli->err, "flotilla kv load: %" PRIu64 " rows in %.1f s, %.0f rows/s\n", l->done_rows,
            (double)ms / 1000, (double)l->done_rows * 1000 / (double)(ms > 0 ? ms : 1));
    if (l->conflicts > 0)
        fprintf(cli->err,
                "flotilla kv load: %" PRIu64 " versioned keys already existed and were skipped\n",
                l->conflicts);
    if (l->expired > 0)
        fprintf(cli->err, "flotilla kv load: %" PRIu64 " rows had expired, and were left out\n",
                l->expired);
    if (l->refused > 0)
        fprintf(cli->err, "flotilla kv load: %" PRIu64 " rows were refused\n", l->refused);
    if (l->code == CLI_OK || l->is_bad_file)
        return;
    if (l->first_line_is_no_row)
        fputs("flotilla kv load: each line must be a JSON object with a key and a value, such as "
              "{\"key_text\":\"k\",\"value_text\":\"v\"}: see flotilla kv load --help\n",
              cli->err);
    /* Without one good row, an option is likely missing: then --skip would only lead to the next error. */
    if (l->bad_line != 0 && l->failed_line == 0 &&
        skipped + l->done_rows + l->conflicts + l->expired + l->refused == 0) {
        fprintf(
            cli->err,
            "flotilla kv load: nothing was stored; correct the options or that %s, and load the file again\n",
            l->unit);
        return;
    }
    bool at_bad_line = l->bad_line != 0 && l->bad_line == l->done_line + 1;
    fprintf(cli->err,
            "flotilla kv load: everything up to %s %" PRIu64 " is stored; to go on%s%s: ", l->unit,
            l->done_line, at_bad_line ? " after fixing the next " : "", at_bad_line ? l->unit : "");
    print_resume_command(l, l->done_line, name);
    if (at_bad_line && !l->is_bad_syntax) {
        fprintf(cli->err, "flotilla kv load: to go on without that %s: ", l->unit);
        print_resume_command(l, l->bad_line, name);
    }
}

static bool allocate_batches(struct loader *l)
{
    for (int i = 0; i < BATCHES; i++) {
        l->batches[i].loader = l;
        l->batches[i].batch = flotilla_batch_new();
        if (l->batches[i].batch == NULL)
            return false;
    }
    return true;
}

/* Loads the file `fd`. `name`: the FILE argument, for messages. Returns the exit code. */
static int load_file(struct cli *cli, const char *name, int fd,
                     const struct import_options *options)
{
    struct stat st;
    struct loader *l = calloc(1, sizeof *l);
    /* if no node answers, cli_namespace() keeps trying to connect for the time limit of a batch */
    cli->wait_ms = cli->timeout_ms != 0 ? cli->timeout_ms : BATCH_MS;
    int code = cli_namespace(cli);
    if (l == NULL || code != CLI_OK) {
        free(l);
        return code != CLI_OK ? code : cli_fail(cli, CLI_FAILED, "out of memory");
    }
    *l = (struct loader){ .cli = cli,
                          .input = { .fd = fd, .line_max = JSONL_LINE_MAX },
                          .cas = cli_given(cli, "cas") != NULL,
                          .unit = "line",
                          .text = options->text,
                          .coding_unknown = !options->text && !options->base64,
                          .skip = options->skip,
                          .expiry = options->no_expiry ? EXPIRY_DROPPED : EXPIRY_UNKNOWN,
                          .done_line = options->skip };
    flotilla_set_exactly_once(cli->db, true);
    flotilla_set_timeout(cli->db, cli->wait_ms); /* for expiring rows */
    l->interrupted = cli->catch_interrupts(/* and_sigterm */ false);
    bool has_size = fstat(fd, &st) == 0 && S_ISREG(st.st_mode);
    progress_begin(&l->progress, cli->err, has_size ? (uint64_t)st.st_size : 0);
    if (allocate_batches(l))
        read_input(l, *options);
    else
        l->code = cli_fail(cli, CLI_FAILED, "out of memory");
    /* the last batch is sent even after an invalid line, so that all rows before that line are stored */
    if (l->failed_line == 0)
        send_batch(l);
    bool was_interrupted = *l->interrupted, has_unsent_batch = l->filling != NULL;
    /* after Ctrl-C the load still waits for the unanswered batches; a second Ctrl-C ends this wait */
    *l->interrupted = 0;
    wait_for_batches(l);
    /* Batches are still in flight if Ctrl-C has ended that wait. flotilla_close() ends them, and calls batch_done() for
     * each. */
    if (flotilla_pending(cli->db) > 0) {
        l->closing = true;
        flotilla_close(cli->db);
        cli->db = NULL;
        was_interrupted = true;
    }
    /* If the load stopped at an invalid line and all batches succeeded, every line before that line is done. Set
     * `done_line` explicitly: it may lag behind, for example because blank lines are in no batch. */
    if (l->bad_line != 0 && l->failed_line == 0 && !has_unsent_batch)
        l->done_line = l->bad_line - 1;
    /* Restore the Ctrl-C flag: this command may run inside the prompt of `flotilla demo`, which checks it too. */
    *l->interrupted = was_interrupted;
    uint64_t ms = progress_end(&l->progress);
    if (l->code == CLI_OK && was_interrupted)
        l->code = cli_fail(cli, CLI_INTERRUPTED, "interrupted");
    print_summary(l, name, options->skip, ms);
    code = l->code;
    if (code == CLI_OK && (l->conflicts > 0 || l->refused > 0))
        code = l->refused > 0 ? CLI_FAILED : CLI_NO;
    for (int i = 0; i < BATCHES; i++)
        flotilla_batch_free(l->batches[i].batch);
    input_free(&l->input);
    indexed_free(&l->indexed);
    buf_free(&l->kept);
    free(l);
    return code;
}

static int run_load(struct cli *cli, int argc, char **argv)
{
    (void)argc;
    struct import_options options;
    int code = load_options_read(cli, &options);
    if (code != CLI_OK)
        return code;
    if (strcmp(argv[0], "-") == 0)
        return load_file(cli, "-", fileno(cli->in), &options);
    int fd = open(argv[0], O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return cli_fail(cli, CLI_USAGE, "could not open %s: %s", argv[0], strerror(errno));
    code = load_file(cli, argv[0], fd, &options);
    close(fd);
    return code;
}

/* ---- Table of commands ---- */

const struct cli_command cli_kv_load_commands[] = {
    { .name = "kv load",
      .arguments = "FILE|-",
      .summary = "write the rows of a dump, CSV or JSON file into the namespace",
      .detail =
          "Reads dumps, CSV and TSV, JSON arrays of objects, and the exports of etcd and Consul. With --key, --value or --record\n"
          "it also reads JSON Lines.\n"
          "\n"
          "A dump has a JSON object per line: \"key\" and \"value\" in base64, or \"key_text\" and \"value_text\" for rows written by hand.\n"
          "Lines with a version create versioned keys, which get new versions; a key that exists is left as it is, and\n"
          "counted. Of several lines with the same raw key the last one wins. A key with \"expires_ms\" expires at that time.\n"
          "A dump that was cut short is loaded as far as it goes, and then fails. "
          "An empty file fails too.\n"
          "In other files, a repeated header, a last row of totals, and a key with two values stop the load.\n"
          "\n"
          "While no node answers, or the leader changes, the load retries for a minute (or --timeout). Ctrl-C ends it after the\n"
          "batches that are under way, and prints the command that resumes it.\n",
      .examples = "flotilla kv load all.jsonl\n"
                  "flotilla kv load --key sku --value price prices.csv\n"
                  "flotilla kv load --key id --record users.jsonl\n"
                  "etcdctl get --prefix '' -w json | flotilla kv load -\n"
                  "flotilla kv dump | flotilla -e 127.0.0.1:7701 kv load -\n"
                  "echo '{\"key_text\":\"k1\",\"value_text\":\"v1\"}' | flotilla kv load -\n",
      .options = load_options,
      .least = 1,
      .most = 1,
      .connects = true,
      .has_namespace = true,
      .run = run_load },
    { 0 },
};
