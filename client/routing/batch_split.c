/* Splits a batch whose keys are in several regions into one request for each region, and combines the results.
 *
 *   batch     [ put a | put x | put b | put y ]           regions [a ... m) and [m ... end
 *   parts     [ put a | put b ]   [ put x | put y ]       each is sent to its region, and retried alone
 *   order       0       2           1       3             position of each write in the batch
 *
 * Only the parts are queued and sent. The operation of the whole batch ends with the last of them. If a region splits
 * before it has done its part, the part is split again.
 *
 * Each write has its own result. The result of the batch is OK if all parts are OK. It is the first error if it is
 * certain that no part was done. Otherwise it is UNDETERMINED: the caller has to check which writes were done before it
 * repeats any. */
#include "client_int.h"

#include <stdio.h>
#include <stdlib.h>

#include "fields/kvrpc.h"
#include "net/method.h"

/* A batch that was split, and what is known of its result. */
struct client_split_batch {
    struct flotilla *f;
    struct client_op *op;   /* the whole batch */
    size_t parts;           /* number of parts without a result */
    enum net_effect effect; /* the most that a part has had */
    int code;               /* error of the first part that has failed; OK: none has */
    uint32_t backoff_ms;    /* of the error `code` */
    uint64_t hlc;           /* the newest stamp in the responses */
    char message[300];      /* of the error `code` */
};

/* ---- Reading a batch ---- */

struct command {
    struct bytes encoded; /* the encoded command with its tag, as it is in the BatchRequest */
    uint32_t ns;
    struct bytes key;
};

/* Reads the next command of a batch. Its encoding is trusted, because it comes from batch.c or make_part(). False: the
 * batch has no more commands. */
static bool next_command(struct bytes *in, struct command *ret)
{
    struct pb_field command_field, member, field;
    const uint8_t *from = in->data;
    if (!pb_next(in, &command_field))
        return false;
    struct command c = { .encoded = bytes_from(from, (size_t)(in->data - from)) };
    /* A Command has a single field: a request such as RawPutRequest. */
    struct bytes request =
        pb_next(&command_field.bytes, &member) ? member.bytes : (struct bytes){ 0 };
    while (pb_next(&request, &field))
        if (field.number == PB_KEY_REQUEST_NAMESPACE_ID)
            c.ns = (uint32_t)field.value;
        else if (field.number == PB_KEY_REQUEST_KEY) {
            c.key = field.bytes;
            break; /* the value, which comes next, is not needed */
        }
    *ret = c;
    return true;
}

/* Sets the fields of `op` that say where the key of the first command is. The batch is routed by this key. */
static void set_routing_key(struct client_op *op)
{
    struct bytes in = client_op_body_bytes(op);
    struct command c;
    if (!next_command(&in, &c))
        return;
    op->ns = c.ns;
    op->key_at = (uint32_t)(c.key.data - client_op_body(op));
    op->key_len = (uint32_t)c.key.len;
}

/* ---- Results ---- */

/* Passes the combined result of a split batch to the caller. */
static void deliver_result(struct client_op *op, const struct client_reply *reply)
{
    struct flotilla_result r = { .code = reply->code,
                                 .backoff_ms = reply->backoff_ms,
                                 .message = reply->message,
                                 .hlc = op->whole->hlc };
    op->done(op->user, &r);
    free(op->whole);
}

/* Called when all parts of the batch have ended. Combines their results into one. */
static void finish_split_batch(struct client_split_batch *split)
{
    struct client_reply reply = { .code = split->code, .message = split->message };
    if (split->effect != NET_EFFECT_NONE && split->code != FLOTILLA_OK)
        reply.code = FLOTILLA_UNDETERMINED;
    else
        reply.backoff_ms = split->backoff_ms;
    char text[sizeof split->message + 100];
    if (split->effect == NET_EFFECT_DONE && split->code != FLOTILLA_OK) {
        snprintf(text, sizeof text,
                 "a part of the batch was done, another was not: for that part, %s",
                 split->message);
        reply.message = text;
    }
    split->op->finish = deliver_result;
    client_op_finish(split->f, split->op, &reply);
}

/* Stores the results of a part in the whole batch. The last part ends the batch. */
static void finish_part(struct client_op *op, const struct client_reply *reply)
{
    struct client_split_batch *split = op->whole;
    struct flotilla_batch *batch = split->op->batch;
    int code = reply->code;
    const char *message = reply->message;
    if (code == FLOTILLA_OK && !client_batch_fill_part(batch, op->order, op->count, reply->body)) {
        code = FLOTILLA_UNDETERMINED;
        message = "the server's response is missing required fields";
    }
    if (code == FLOTILLA_OK) {
        uint64_t hlc = client_message_u64(reply->body, PB_BATCH_RESPONSE_HLC);
        split->hlc = hlc > split->hlc ? hlc : split->hlc;
        split->effect = NET_EFFECT_DONE;
    } else {
        client_batch_fill_part_all(batch, op->order, op->count, code);
    }
    if (code == FLOTILLA_OK && client_batch_has_expired(reply->body)) {
        code = FLOTILLA_UNDETERMINED;
        message = CLIENT_FORGOTTEN;
    }
    if (code != FLOTILLA_OK) {
        if (flotilla_error_class(code) == FLOTILLA_CLASS_UNDETERMINED)
            net_effect_raise(&split->effect, NET_EFFECT_UNKNOWN);
        if (split->code == FLOTILLA_OK) {
            split->code = code;
            split->backoff_ms = reply->backoff_ms;
            snprintf(split->message, sizeof split->message, "%s", message);
        }
    }
    if (--split->parts == 0)
        finish_split_batch(split);
}

bool client_continues_batch(const struct client_op *op)
{
    return op->whole != NULL && op->whole->effect == NET_EFFECT_DONE;
}

/* ---- Splitting ---- */

/* A command of the batch, and the region of its key. */
struct piece {
    const struct client_region *region; /* NULL: not known */
    struct bytes encoded;
    uint32_t index; /* its position in the request that is split */
};

/* Orders two different regions, of which one may be NULL. Their addresses would give each run another order. */
static int compare_regions(const struct client_region *a, const struct client_region *b)
{
    if (a == NULL || b == NULL)
        return a == NULL ? -1 : 1;
    if (a->epoch.id != b->epoch.id)
        return a->epoch.id < b->epoch.id ? -1 : 1;
    return bytes_compare(client_region_end(a), client_region_end(b));
}

static int by_region(const void *a, const void *b)
{
    const struct piece *x = a, *y = b;
    if (x->region != y->region)
        return compare_regions(x->region, y->region);
    return x->index < y->index ? -1 : x->index > y->index;
}

/* Creates a request with `n` of the commands of `from`. NULL: no memory. */
static struct client_op *make_part(struct client_op *from, const struct piece *pieces, size_t n)
{
    size_t size = 0;
    for (size_t i = 0; i < n; i++)
        size += pieces[i].encoded.len;
    struct client_op *part =
        client_op_new(NET_BATCH, CLIENT_WRITE | CLIENT_INNER, size, /* tail */ 0);
    if (part == NULL)
        return NULL;
    part->order = malloc(n * sizeof *part->order);
    if (part->order == NULL) {
        client_op_free(part);
        return NULL;
    }
    uint8_t *at = client_op_body(part);
    for (size_t i = 0; i < n; i++) {
        put_bytes(&at, pieces[i].encoded);
        part->order[i] = from->order != NULL ? from->order[pieces[i].index] : pieces[i].index;
    }
    part->keys = CLIENT_KEYS_MANY;
    part->count = (uint32_t)n;
    part->attempts = from->attempts;
    part->redirects = from->redirects;
    client_once_inherit(part, from);
    part->has_trace = from->has_trace;
    memcpy(part->trace, from->trace, NET_TRACE_BYTES);
    part->finish = finish_part;
    part->user = from->user;
    set_routing_key(part);
    return part;
}

/* Returns all commands of a batch, sorted by region and then by position. NULL: no memory. */
static struct piece *sort_by_region(struct flotilla *f, struct client_op *op)
{
    struct piece *pieces = malloc(op->count * sizeof *pieces);
    struct bytes in = client_op_body_bytes(op);
    struct command c;
    uint32_t n = 0;
    if (pieces == NULL)
        return NULL;
    while (n < op->count && next_command(&in, &c)) {
        pieces[n] = (struct piece){ client_regions_find(f, c.ns, c.key), c.encoded, n };
        n++;
    }
    qsort(pieces, n, sizeof *pieces, by_region);
    return pieces;
}

/* Returns how many commands at the beginning of `pieces` belong to the same region. */
static size_t count_same_region(const struct piece *pieces, size_t n)
{
    size_t k = 1;
    while (k < n && pieces[k].region == pieces[0].region)
        k++;
    return k;
}

/* Creates the requests for all regions and appends them to `parts`. False: no memory, and `parts`
 * is empty. */
static bool make_parts(struct client_op *op, const struct piece *pieces, struct list *parts)
{
    for (size_t i = 0, k; i < op->count; i += k) {
        k = count_same_region(pieces + i, op->count - i);
        struct client_op *part = make_part(op, pieces + i, k);
        if (part == NULL) {
            while (!list_empty(parts))
                client_op_free(container_of(list_pop_front(parts), struct client_op, link));
            return false;
        }
        list_push_back(parts, &part->link);
    }
    return true;
}

/* Returns the state of the split batch that `op` is a part of. If `op` is a batch that was not split yet, creates the
 * state. NULL: no memory. */
static struct client_split_batch *get_split_batch(struct flotilla *f, struct client_op *op)
{
    if (op->whole != NULL)
        return op->whole;
    struct client_split_batch *split = calloc(1, sizeof *split);
    if (split == NULL)
        return NULL;
    *split = (struct client_split_batch){ .f = f, .op = op, .parts = 1 };
    client_batch_fill_all(op->batch, FLOTILLA_UNDETERMINED); /* until the parts have results */
    return op->whole = split;
}

/* Replaces `op` by one request for each region, and sends these. False: no memory, and nothing was sent. */
static bool split_into_parts(struct flotilla *f, struct client_op *op)
{
    struct list parts;
    list_init(&parts);
    struct piece *pieces = sort_by_region(f, op);
    struct client_split_batch *split = pieces != NULL ? get_split_batch(f, op) : NULL;
    bool made = split != NULL && make_parts(op, pieces, &parts);
    free(pieces);
    if (!made)
        return false;
    split->parts--; /* `op` itself: the new parts replace it */
    list_for_each(node, &parts)
        split->parts++;
    uint64_t deadline = op->deadline;
    op->once = (struct net_once){ 0 }; /* make_part() has copied it to the parts */
    if (split->op != op)               /* frees a part, but not the operation of the whole batch */
        client_op_free(op);
    while (!list_empty(&parts)) {
        struct client_op *part = container_of(list_pop_front(&parts), struct client_op, link);
        part->whole = split;
        part->id = ++f->next_id;
        part->deadline = deadline;
        client_route_to(f, part, client_regions_find(f, part->ns, client_op_key(part)));
    }
    return true;
}

enum where { ONE_REGION, SEVERAL_REGIONS, NOT_KNOWN };

/* Returns whether the keys of a batch are in one region or in several. NOT_KNOWN: `*unknown` is the first command whose
 * region is not cached. */
static enum where find_regions(struct flotilla *f, struct client_op *op, struct command *unknown)
{
    struct bytes in = client_op_body_bytes(op);
    const struct client_region *first = client_regions_find(f, op->ns, client_op_key(op)),
                               *last = first;
    struct command c;
    enum where where = ONE_REGION;
    while (next_command(&in, &c)) {
        /* searches only if the key is not in the region of the command before */
        if (last == NULL || !client_regions_holds(last, c.ns, c.key))
            last = client_regions_find(f, c.ns, c.key);
        if (last == NULL) {
            *unknown = c;
            return NOT_KNOWN;
        }
        if (last != first)
            where = SEVERAL_REGIONS;
    }
    return where;
}

bool client_split(struct flotilla *f, struct client_op *op)
{
    struct command unknown;
    /* If the batch times out before a server is chosen, the error message names this server. */
    op->conn = f->current;
    if (op->key_len == 0)
        set_routing_key(op);
    if (f->lookup_paused && f->region_count == 0)
        return false; /* no region is cached, and GetRegion is paused after a failure */
    switch (find_regions(f, op, &unknown)) {
    case ONE_REGION:
        return false;
    case NOT_KNOWN:
        list_push_back(&f->lookup_waiters, &op->link);
        if (client_request_region(f, unknown.ns, unknown.key))
            return true;        /* the batch is routed again after the response */
        list_remove(&op->link); /* GetRegion cannot be sent now: uses the cached regions */
        if (f->region_count == 0)
            return false;
        break; /* the commands of unknown regions become one part */
    case SEVERAL_REGIONS:
        break;
    }
    if (!split_into_parts(f, op)) /* no memory: tries again later */
        client_op_delay(f, op, client_now(f) + CLIENT_BACKOFF_LEAST_MS * 1000000);
    return true;
}

/* ---- Writes whose sequence numbers are too old ---- */

/* Returns true if the result of a command is SESSION_EXPIRED. */
static bool is_expired(struct bytes result)
{
    struct net_status status = { 0 };
    return net_status_read(client_message_bytes(result, PB_COMMAND_RESULT_STATUS), &status) ==
               ERR_OK &&
           status.code == ERR_SESSION_EXPIRED;
}

/* Counts the commands whose sequence numbers were refused as too old (SESSION_EXPIRED). */
static size_t count_expired(struct bytes response)
{
    struct pb_field field;
    size_t expired = 0;
    while (pb_next(&response, &field))
        expired += field.number == PB_BATCH_RESPONSE_RESULTS && is_expired(field.bytes);
    return expired;
}

bool client_batch_has_expired(struct bytes response)
{
    return count_expired(response) > 0;
}

/* A command of a batch, and whether its sequence number was refused as too old. */
struct command_result {
    struct command command;
    uint32_t index;
    bool expired;
};

static int by_key(const void *a, const void *b)
{
    const struct command_result *x = a, *y = b;
    if (x->command.ns != y->command.ns)
        return x->command.ns < y->command.ns ? -1 : 1;
    int order = bytes_compare(x->command.key, y->command.key);
    return order != 0 ? order : x->index < y->index ? -1 : x->index > y->index;
}

/* Creates a request that repeats the `n` commands whose sequence numbers were refused. Returns NULL if there is no
 * memory. Also returns NULL if a later command of the batch may have written one of their keys, because the repetition
 * would replace that newer value. */
static struct client_op *make_part_of_expired(struct client_op *op, struct bytes response, size_t n)
{
    struct command_result *all = malloc(op->count * sizeof *all);
    struct piece *pieces = malloc(n * sizeof *pieces);
    struct bytes in = client_op_body_bytes(op);
    struct pb_field field;
    bool good = all != NULL && pieces != NULL;
    for (size_t i = 0, k = 0; good && pb_next(&response, &field);) {
        if (field.number != PB_BATCH_RESPONSE_RESULTS)
            continue;
        all[i] =
            (struct command_result){ .index = (uint32_t)i, .expired = is_expired(field.bytes) };
        good = next_command(&in, &all[i].command);
        if (all[i].expired)
            pieces[k++] = (struct piece){ /* region */ NULL, all[i].command.encoded, (uint32_t)i };
        i++;
    }
    if (good)
        qsort(all, op->count, sizeof *all, by_key);
    /* `all` is sorted by key, then by position in the batch. Gives up if a refused command is followed by one that has
     * the same key and was not refused. */
    for (size_t i = 1; good && i < op->count; i++)
        good = !all[i - 1].expired || all[i].expired ||
               all[i - 1].command.ns != all[i].command.ns ||
               !bytes_equal(all[i - 1].command.key, all[i].command.key);
    struct client_op *part = good ? make_part(op, pieces, n) : NULL;
    free(all);
    free(pieces);
    return part;
}

bool client_split_expired(struct flotilla *f, struct client_op *op,
                          const struct client_reply *reply)
{
    size_t expired = count_expired(reply->body);
    if (expired == 0 || !client_batch_response_is_valid(op->count, reply->body))
        return false;
    struct client_op *part = make_part_of_expired(op, reply->body, expired);
    struct client_split_batch *split = part != NULL ? get_split_batch(f, op) : NULL;
    if (split == NULL) {
        if (part != NULL)
            client_op_free(part);
        return false;
    }
    uint64_t hlc = client_message_u64(reply->body, PB_BATCH_RESPONSE_HLC);
    /* Stores all results, which were checked above. Those of the expired writes are replaced when the new part ends. */
    (void)!client_batch_fill_part(split->op->batch, op->order, op->count, reply->body);
    split->hlc = hlc > split->hlc ? hlc : split->hlc;
    if (expired < op->count)
        split->effect = NET_EFFECT_DONE;
    /* make_part() has copied the refused sequence number. Clears it, so that the part gets new numbers when it is
     * sent. */
    list_remove(&part->exactly_once);
    net_once_drop_number(&part->once);
    part->redirects++;
    part->whole = split;
    part->id = ++f->next_id;
    part->deadline = op->deadline;
    list_remove(&op->link);
    list_remove(&op->exactly_once);
    if (split->op != op) /* frees a part, but not the operation of the whole batch */
        client_op_free(op);
    client_route(f, part);
    return true;
}
