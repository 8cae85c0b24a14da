/* Submits and finds assertions: signed statements that never change. A record is an encoded assertion with its
 * signature. This file neither decodes records nor checks them. */
#include "client_int.h"

#include <stdio.h>
#include <stdlib.h>

#include "fields/assertpb.h"
#include "fields/kvrpc.h"
#include "net/method.h"

/* ---- Submitting assertions ---- */

/* The state of a flotilla_assertion_append() call: `results` gets one result for each of the `count` records. */
struct append {
    struct client_wait wait;
    struct flotilla *f;
    struct flotilla_appended *results;
    size_t count;
};

/* Copies code and message of a Status. If it is malformed, `ret` keeps its code. */
static void read_status(struct bytes in, struct flotilla_appended *ret)
{
    struct net_status status;
    if (net_status_read(in, &status) != ERR_OK)
        return;
    ret->code = (int)status.number;
    snprintf(ret->message, sizeof ret->message, "%.*s",
             (int)(status.message.len < sizeof ret->message ? status.message.len
                                                            : sizeof ret->message - 1),
             (const char *)status.message.data);
}

/* Decodes an AssertionResult, the result of one record. */
static void read_result(struct bytes in, struct flotilla_appended *ret)
{
    struct pb_field f;
    while (pb_next(&in, &f)) {
        if (f.number == PB_ASSERTION_RESULT_STATUS && f.type == PB_BYTES)
            read_status(f.bytes, ret);
        else if (f.number == PB_ASSERTION_RESULT_ID && f.bytes.len == sizeof ret->id)
            memcpy(ret->id, f.bytes.data, sizeof ret->id);
        else if (f.number == PB_ASSERTION_RESULT_HLC)
            ret->stamp = f.value;
        else if (f.number == PB_ASSERTION_RESULT_SHARD)
            ret->shard = (uint32_t)f.value;
        else if (f.number == PB_ASSERTION_RESULT_DUPLICATE)
            ret->duplicate = f.value != 0;
        else if (f.number == PB_ASSERTION_RESULT_FAULT)
            ret->fault = (uint32_t)f.value;
    }
}

/* Called with the response to a submission: stores the result of each record, and ends the wait. */
static void finish_append(struct client_op *op, const struct client_reply *reply)
{
    struct append *a = op->user;
    struct bytes in = reply->body;
    struct pb_field f;
    size_t i = 0;
    /* A node that reaches no leader refuses the request, but still sends the result of each record. */
    while (pb_next(&in, &f))
        if (f.number == PB_APPEND_ASSERTION_RESPONSE_RESULTS && f.type == PB_BYTES &&
            i < a->count) {
            struct flotilla_appended *r = &a->results[i++];
            read_result(f.bytes, r);
            /* The record is valid (no fault), but the last attempt has not stored it. An earlier attempt got no
             * response and may store it, so the result is unknown. */
            if (op->unanswered && r->code != FLOTILLA_OK && r->fault == 0)
                r->code = FLOTILLA_UNDETERMINED;
            flotilla_set_seen(a->f, r->stamp);
        }
    if (reply->code == FLOTILLA_OK && (i < a->count || in.len != 0))
        client_wait_end(&a->wait, FLOTILLA_INTERNAL, CLIENT_NO_BACKOFF,
                        "the server's response is missing results");
    else if (i > 0 && i == a->count)
        client_wait_end(&a->wait, FLOTILLA_OK, CLIENT_NO_BACKOFF, "");
    else
        client_wait_end(&a->wait, reply->code, reply->backoff_ms, reply->message);
}

int flotilla_assertion_append(struct flotilla *f, uint32_t ns, const struct flotilla_bytes *records,
                              size_t count, struct flotilla_appended *results,
                              struct flotilla_error *error)
{
    struct append a = { .f = f, .results = results, .count = count };
    size_t context_size = pb_u64_size(PB_CONTEXT_HLC, f->seen_stamp),
           size = pb_u64_size(PB_APPEND_ASSERTION_REQUEST_NAMESPACE_ID, ns) +
                  pb_item_size(PB_APPEND_ASSERTION_REQUEST_CONTEXT, context_size);
    client_error_clear(error);
    for (size_t i = 0; i < count; i++) {
        results[i] = (struct flotilla_appended){ .code = FLOTILLA_INTERNAL };
        size += pb_item_size(PB_APPEND_ASSERTION_REQUEST_RECORDS, records[i].len);
    }
    if (size > CLIENT_BATCH_MAX)
        return client_error(error, FLOTILLA_TOO_LARGE,
                            "the assertions have %zu bytes, the limit per request is %d", size,
                            CLIENT_BATCH_MAX);
    struct client_op *op =
        client_op_new(NET_APPEND_ASSERTION, CLIENT_REPEATABLE, size, /* tail */ 0);
    if (op == NULL)
        return client_error(error, FLOTILLA_RESOURCE_EXHAUSTED, "no memory for a request");
    uint8_t *at = client_op_body(op);
    pb_put_head(&at, PB_APPEND_ASSERTION_REQUEST_CONTEXT, context_size);
    pb_put_u64(&at, PB_CONTEXT_HLC, f->seen_stamp);
    pb_put_u64(&at, PB_APPEND_ASSERTION_REQUEST_NAMESPACE_ID, ns);
    for (size_t i = 0; i < count; i++)
        pb_put_item(&at, PB_APPEND_ASSERTION_REQUEST_RECORDS,
                    bytes_from(records[i].data, records[i].len));
    op->ns = ns;
    op->finish = finish_append;
    return client_op_run(f, op, &a.wait, error);
}

/* ---- Finding assertions ---- */

/* The state of a flotilla_assertion_query() call: `page` gets the results. */
struct search {
    struct client_wait wait;
    struct flotilla *f;
    struct flotilla_assertion_page *page;
};

void flotilla_assertion_page_free(struct flotilla_assertion_page *page)
{
    if (page == NULL)
        return;
    free(page->items);
    free(page->missing);
    free(page->memory);
    *page = (struct flotilla_assertion_page){ 0 };
}

static struct flotilla_bytes to_public(struct bytes in)
{
    return flotilla_bytes(in.data, in.len);
}

/* Decodes a StoredAssertion. */
static void read_found(struct bytes in, struct flotilla_assertion_found *ret)
{
    struct pb_field f;
    while (pb_next(&in, &f)) {
        if (f.number == PB_STORED_ASSERTION_RECORD && f.type == PB_BYTES)
            ret->record = to_public(f.bytes);
        else if (f.number == PB_STORED_ASSERTION_HLC)
            ret->stamp = f.value;
        else if (f.number == PB_STORED_ASSERTION_SHARD)
            ret->shard = (uint32_t)f.value;
    }
}

/* Decodes a QueryAssertionsResponse into `page`, whose arrays have room for everything in it. */
static void read_page(struct bytes in, struct flotilla_assertion_page *page)
{
    struct pb_field f;
    uint64_t shard;
    while (pb_next(&in, &f)) {
        if (f.number == PB_QUERY_ASSERTIONS_RESPONSE_ASSERTIONS && f.type == PB_BYTES)
            read_found(f.bytes, &page->items[page->count++]);
        else if (f.number == PB_QUERY_ASSERTIONS_RESPONSE_MORE)
            page->more = f.value != 0;
        else if (f.number == PB_QUERY_ASSERTIONS_RESPONSE_NEXT && f.type == PB_BYTES)
            page->next = to_public(f.bytes);
        else if (f.number == PB_QUERY_ASSERTIONS_RESPONSE_SHARDS)
            page->shards = (uint32_t)f.value;
        else if (f.number == PB_QUERY_ASSERTIONS_RESPONSE_MISSING) /* packed varints */
            while (take_varint(&f.bytes, &shard))
                page->missing[page->missing_count++] = (uint32_t)shard;
    }
}

/* Copies the response into page->memory, and decodes this copy into `page`. False: no memory. */
static bool copy_response(struct bytes in, struct flotilla_assertion_page *page)
{
    struct pb_field f;
    size_t items = 0, missing = 0;
    for (struct bytes at = in; pb_next(&at, &f);) {
        items += f.number == PB_QUERY_ASSERTIONS_RESPONSE_ASSERTIONS;
        /* each number takes at least one byte */
        missing += f.number == PB_QUERY_ASSERTIONS_RESPONSE_MISSING ? f.bytes.len : 0;
    }
    page->memory = malloc(in.len + 1);
    page->items = calloc(items + 1, sizeof *page->items);
    page->missing = calloc(missing + 1, sizeof *page->missing);
    if (page->memory == NULL || page->items == NULL || page->missing == NULL)
        return false;
    if (in.len > 0)
        memcpy(page->memory, in.data, in.len);
    read_page(bytes_from(page->memory, in.len), page);
    return true;
}

/* Called with the response to a query: stores the page, and ends the wait. */
static void finish_search(struct client_op *op, const struct client_reply *reply)
{
    struct search *s = op->user;
    if (reply->code == FLOTILLA_OK && !copy_response(reply->body, s->page)) {
        client_wait_end(&s->wait, FLOTILLA_RESOURCE_EXHAUSTED, CLIENT_NO_BACKOFF,
                        "no memory for the answer");
        return;
    }
    for (size_t i = 0; i < s->page->count; i++)
        flotilla_set_seen(s->f, s->page->items[i].stamp);
    client_wait_end(&s->wait, reply->code, reply->backoff_ms, reply->message);
}

int flotilla_assertion_query(struct flotilla *f, uint32_t ns,
                             const struct flotilla_assertion_filter *q,
                             struct flotilla_assertion_page *ret, struct flotilla_error *error)
{
    struct search s = { .f = f, .page = ret };
    size_t size =
        pb_u64_size(PB_QUERY_ASSERTIONS_REQUEST_NAMESPACE_ID, ns) +
        q->id_count * pb_item_size(PB_QUERY_ASSERTIONS_REQUEST_IDS, FLOTILLA_ASSERTION_ID) +
        pb_bytes_size(PB_QUERY_ASSERTIONS_REQUEST_SUBJECT, q->subject.len) +
        pb_bytes_size(PB_QUERY_ASSERTIONS_REQUEST_PREDICATE, q->predicate.len) +
        pb_u64_size(PB_QUERY_ASSERTIONS_REQUEST_OLDEST_FIRST, q->oldest_first) +
        pb_u64_size(PB_QUERY_ASSERTIONS_REQUEST_LIMIT, q->limit) +
        pb_u64_size(PB_QUERY_ASSERTIONS_REQUEST_FROM, q->from) +
        pb_bytes_size(PB_QUERY_ASSERTIONS_REQUEST_AFTER, q->after.len);
    *ret = (struct flotilla_assertion_page){ 0 };
    client_error_clear(error);
    if (size > CLIENT_BATCH_MAX)
        return client_error(error, FLOTILLA_TOO_LARGE, "the query is too large: %zu bytes", size);
    struct client_op *op = client_op_new(NET_QUERY_ASSERTIONS, /* flags */ 0, size, /* tail */ 0);
    if (op == NULL)
        return client_error(error, FLOTILLA_RESOURCE_EXHAUSTED, "no memory for a request");
    uint8_t *at = client_op_body(op);
    pb_put_u64(&at, PB_QUERY_ASSERTIONS_REQUEST_NAMESPACE_ID, ns);
    for (size_t i = 0; i < q->id_count; i++)
        pb_put_item(&at, PB_QUERY_ASSERTIONS_REQUEST_IDS,
                    bytes_from(q->ids[i], FLOTILLA_ASSERTION_ID));
    pb_put_bytes(&at, PB_QUERY_ASSERTIONS_REQUEST_SUBJECT, client_bytes(q->subject));
    pb_put_bytes(&at, PB_QUERY_ASSERTIONS_REQUEST_PREDICATE, client_bytes(q->predicate));
    pb_put_u64(&at, PB_QUERY_ASSERTIONS_REQUEST_OLDEST_FIRST, q->oldest_first);
    pb_put_u64(&at, PB_QUERY_ASSERTIONS_REQUEST_LIMIT, q->limit);
    pb_put_u64(&at, PB_QUERY_ASSERTIONS_REQUEST_FROM, q->from);
    pb_put_bytes(&at, PB_QUERY_ASSERTIONS_REQUEST_AFTER, client_bytes(q->after));
    op->ns = ns;
    op->finish = finish_search;
    int rc = client_op_run(f, op, &s.wait, error);
    if (rc != FLOTILLA_OK || ret->missing_count == 0)
        return rc;
    return client_error(error, FLOTILLA_UNAVAILABLE,
                        "%zu of %u shards did not answer: try again, or accept partial results",
                        ret->missing_count, (unsigned)ret->shards);
}
