/* Batches of writes. A write is encoded when it is added (as part of a kvrpc.BatchRequest). After the commit each write
 * has its own result. */
#include "client_int.h"
#include "fields/kvrpc.h"

#include <assert.h>
#include <stdlib.h>

/* The server writes a batch as one log entry, whose size is limited. */
enum {
    /* bytes of the entry's header, plus those that the server reserves (LOCAL_OVERHEAD in region/log/log.c) */
    ENTRY_OVERHEAD = 24 + 64,
    ENTRY_COMMAND_HEADER = 8, /* bytes of the header that each command has in the entry */
    COUNT_MAX = 65535         /* most writes in a batch */
};

/* The result of one write. */
struct outcome {
    uint64_t version;
    int code;
};

struct flotilla_batch {
    struct buf wire; /* the body of the request */
    /* size of the log entry that the server will write, without ENTRY_OVERHEAD */
    size_t entry_bytes;
    size_t count;         /* number of writes */
    uint32_t greatest_ns; /* the greatest namespace id in the writes */
    struct outcome *outcomes;
    size_t outcome_count, outcome_cap; /* outcome_count: number of results; 0 before a commit */
};

struct flotilla_batch *flotilla_batch_new(void)
{
    return calloc(1, sizeof(struct flotilla_batch));
}

void flotilla_batch_clear(struct flotilla_batch *b)
{
    buf_clear(&b->wire);
    b->entry_bytes = b->count = b->outcome_count = 0;
    b->greatest_ns = 0;
}

void flotilla_batch_free(struct flotilla_batch *b)
{
    if (b == NULL)
        return;
    buf_free(&b->wire);
    free(b->outcomes);
    free(b);
}

size_t flotilla_batch_count(const struct flotilla_batch *b)
{
    return b->count;
}

size_t flotilla_batch_size(const struct flotilla_batch *b)
{
    return b->wire.len;
}

bool client_batch_fits_exactly_once(const struct flotilla_batch *b)
{
    return b->entry_bytes + b->count * CLIENT_SEQ_CONTEXT_BYTES <=
           CLIENT_BATCH_MAX - ENTRY_OVERHEAD;
}

uint32_t client_batch_greatest_namespace(const struct flotilla_batch *b)
{
    return b->greatest_ns;
}

struct bytes client_batch_bytes(const struct flotilla_batch *b)
{
    return buf_bytes(&b->wire);
}

/* Reserves memory for the result of one more write, so that a response can always be stored. */
static bool reserve_outcome(struct flotilla_batch *b)
{
    if (b->count < b->outcome_cap)
        return true;
    size_t cap = b->outcome_cap == 0 ? 64 : b->outcome_cap * 2;
    struct outcome *more = realloc(b->outcomes, cap * sizeof *more);
    if (more == NULL)
        return false;
    b->outcomes = more;
    b->outcome_cap = cap;
    return true;
}

/* A write that is to be encoded. */
struct command {
    uint32_t number; /* PB_COMMAND_RAW_PUT ...: its field number in kv.Command */
    uint32_t ns;
    struct bytes key, value;
    /* field numbers of `value` and `expected`, which depend on the kind of write */
    uint32_t value_field, expected_field;
    uint64_t expected;
    bool conditional; /* a delete that expects a version */
};

/* Returns true if a server accepts the batch with one more command. `in_entry`: size of the command in the log entry,
 * without its header. `in_request`: its size in the request. */
static bool fits(const struct flotilla_batch *b, size_t in_entry, size_t in_request)
{
    return b->count < COUNT_MAX &&
           b->wire.len + in_request <= CLIENT_BATCH_MAX - CLIENT_CONTEXT_MAX &&
           b->entry_bytes + ENTRY_COMMAND_HEADER + in_entry <= CLIENT_BATCH_MAX - ENTRY_OVERHEAD;
}

/* Appends a write to the batch, encoded as kv.Command. */
static int add_command(struct flotilla_batch *b, const struct command *c)
{
    if (c->key.len == 0)
        return FLOTILLA_INVALID_ARGUMENT;
    if (c->key.len > CLIENT_KEY_MAX || c->value.len > CLIENT_VALUE_MAX)
        return FLOTILLA_TOO_LARGE;
    /* three nested messages: the request, such as a CasRequest, is in a Command, which is in the BatchRequest */
    size_t request_size = pb_u64_size(PB_KEY_REQUEST_NAMESPACE_ID, c->ns) +
                          pb_bytes_size(PB_KEY_REQUEST_KEY, c->key.len) +
                          (c->conditional ? pb_u64_size(PB_CAS_DELETE_REQUEST_CONDITIONAL, 1) : 0) +
                          pb_u64_size(c->expected_field, c->expected) +
                          pb_bytes_size(c->value_field, c->value.len);
    size_t command_size = pb_head_size(c->number, request_size) + request_size;
    size_t size = pb_head_size(PB_BATCH_REQUEST_COMMANDS, command_size) + command_size;
    if (!fits(b, request_size, size))
        return FLOTILLA_TOO_LARGE;
    uint8_t *at = buf_reserve(&b->wire, size);
    if (at == NULL || !reserve_outcome(b))
        return FLOTILLA_RESOURCE_EXHAUSTED;
    const uint8_t *end = at + size;
    pb_put_head(&at, PB_BATCH_REQUEST_COMMANDS, command_size);
    pb_put_head(&at, c->number, request_size);
    pb_put_u64(&at, PB_KEY_REQUEST_NAMESPACE_ID, c->ns);
    pb_put_bytes(&at, PB_KEY_REQUEST_KEY, c->key);
    if (c->conditional)
        pb_put_u64(&at, PB_CAS_DELETE_REQUEST_CONDITIONAL, 1);
    /* A field that is 0 or empty is not written, so this also works for the kinds of write that lack one. */
    pb_put_u64(&at, c->expected_field, c->expected);
    pb_put_bytes(&at, c->value_field, c->value);
    assert(at == end);
    b->wire.len += size;
    b->entry_bytes += ENTRY_COMMAND_HEADER + request_size;
    b->count++;
    b->greatest_ns = c->ns > b->greatest_ns ? c->ns : b->greatest_ns;
    b->outcome_count = 0; /* discards the results of an earlier commit */
    return FLOTILLA_OK;
}

int flotilla_batch_put(struct flotilla_batch *b, uint32_t ns, struct flotilla_bytes key,
                       struct flotilla_bytes value)
{
    return add_command(b, &(struct command){ .number = PB_COMMAND_RAW_PUT,
                                             .ns = ns,
                                             .key = client_bytes(key),
                                             .value = client_bytes(value),
                                             .value_field = PB_RAW_PUT_REQUEST_VALUE });
}

int flotilla_batch_delete(struct flotilla_batch *b, uint32_t ns, struct flotilla_bytes key)
{
    return add_command(
        b,
        &(struct command){ .number = PB_COMMAND_RAW_DELETE, .ns = ns, .key = client_bytes(key) });
}

int flotilla_batch_cas_put(struct flotilla_batch *b, uint32_t ns, struct flotilla_bytes key,
                           uint64_t expected, struct flotilla_bytes value)
{
    return add_command(b, &(struct command){ .number = PB_COMMAND_CAS,
                                             .ns = ns,
                                             .key = client_bytes(key),
                                             .value = client_bytes(value),
                                             .value_field = PB_CAS_REQUEST_VALUE,
                                             .expected_field = PB_CAS_REQUEST_EXPECTED_VERSION,
                                             .expected = expected });
}

int flotilla_batch_cas_delete(struct flotilla_batch *b, uint32_t ns, struct flotilla_bytes key,
                              const uint64_t *expected)
{
    return add_command(b,
                       &(struct command){ .number = PB_COMMAND_CAS_DELETE,
                                          .ns = ns,
                                          .key = client_bytes(key),
                                          .conditional = expected != NULL,
                                          .expected_field = PB_CAS_DELETE_REQUEST_EXPECTED_VERSION,
                                          .expected = expected != NULL ? *expected : 0 });
}

int flotilla_batch_result(const struct flotilla_batch *b, size_t i, uint64_t *version)
{
    if (i >= b->outcome_count)
        return FLOTILLA_INVALID_ARGUMENT;
    if (version != NULL)
        *version = b->outcomes[i].version;
    return b->outcomes[i].code;
}

/* Decodes one CommandResult. An unknown code becomes UNDETERMINED. False: it is malformed or has no status. */
static bool read_outcome(struct bytes in, struct outcome *ret)
{
    struct net_status status = { 0 };
    if (!client_message_valid(in))
        return false;
    struct bytes encoded_status = client_message_bytes(in, PB_COMMAND_RESULT_STATUS);
    if (encoded_status.data == NULL || net_status_read(encoded_status, &status) != ERR_OK)
        return false;
    /* `number` is the code as the server sent it. It differs from `code` if this library does not know it. */
    ret->code = status.number == (uint64_t)status.code ? (int)status.code : FLOTILLA_UNDETERMINED;
    /* SESSION_EXPIRED: the region no longer remembers this sequence number, so an earlier attempt
     * may have done the write. */
    if (ret->code == FLOTILLA_SESSION_EXPIRED)
        ret->code = FLOTILLA_UNDETERMINED;
    ret->version = status.has_conflict ? status.current_version
                                       : client_message_u64(in, PB_COMMAND_RESULT_VERSION);
    return true;
}

/* Checks the results of `n` writes, and stores them in `b` unless it is NULL. `order`: the positions of these writes in
 * the batch; NULL: they are the first `n`. False: the response is malformed, or has another number of results. */
static bool store_results(struct flotilla_batch *b, const uint32_t *order, size_t n,
                          struct bytes response)
{
    struct pb_field f;
    size_t i = 0;
    while (pb_next(&response, &f)) {
        if (f.number != PB_BATCH_RESPONSE_RESULTS)
            continue;
        struct outcome o;
        if (i == n || f.type != PB_BYTES || !read_outcome(f.bytes, &o))
            return false;
        if (b != NULL)
            b->outcomes[order != NULL ? order[i] : i] = o;
        i++;
    }
    return i == n;
}

bool client_batch_response_is_valid(size_t n, struct bytes response)
{
    return store_results(/* only checks */ NULL, /* order */ NULL, n, response);
}

bool client_batch_fill(struct flotilla_batch *b, struct bytes response)
{
    if (b == NULL)
        return true;
    b->outcome_count = b->count;
    return store_results(b, /* order */ NULL, b->count, response);
}

void client_batch_fill_all(struct flotilla_batch *b, int code)
{
    if (b == NULL)
        return;
    b->outcome_count = b->count;
    for (size_t i = 0; i < b->count; i++)
        b->outcomes[i] = (struct outcome){ .code = code };
}

bool client_batch_fill_part(struct flotilla_batch *b, const uint32_t *order, size_t n,
                            struct bytes response)
{
    return b == NULL || store_results(b, order, n, response);
}

void client_batch_fill_part_all(struct flotilla_batch *b, const uint32_t *order, size_t n, int code)
{
    for (size_t i = 0; i < n && b != NULL; i++)
        b->outcomes[order[i]] = (struct outcome){ .code = code };
}
