/* The reads of a transaction. Each leaves a check for the commit:
 *
 *   a key with a value      it still has this version
 *   its time to live        it also has the same expiry
 *   an absent key           it is unchanged since the read stamp
 *   a page of a scan        so is its range, up to the last key that a scan with a limit has returned
 *
 * The transaction's own writes are laid over what was read. */
#include "txn/txn_int.h"

#include "base/array.h"
#include "base/keys.h"
#include "client/fiber.h"
#include "fields/txnpb.h"
#include "net/method.h"

enum { PAGE_ROWS = 1000, GETS_AT_ONCE = 64 };

/* ---- Pages ---- */

/* A TxnRead, and its response. */
struct page {
    struct client_wait wait;
    struct flotilla_error error;
    struct bytes start, end; /* `end` empty: none */
    uint32_t limit;          /* 0: only the key `start` is read */
    bool keys_only, reverse;
    struct buf response;
    struct bytes unread;
    uint64_t read_stamp;
};

static int malformed(struct flotilla_error *error)
{
    return client_error(error, FLOTILLA_INTERNAL, "the server's page cannot be read");
}

static void page_arrived(struct client_op *op, const struct client_reply *reply)
{
    struct page *p = op->user;
    if (buf_append(&p->response, reply->body) != ERR_OK)
        client_wait_end(&p->wait, FLOTILLA_RESOURCE_EXHAUSTED, CLIENT_NO_BACKOFF,
                        "no memory for a response");
    else
        client_wait_end(&p->wait, reply->code, reply->backoff_ms, reply->message);
}

/* NULL: no memory. */
static struct client_op *page_request(uint32_t ns, const struct page *p)
{
    enum { OTHER_FIELDS_BYTES = 32 };
    struct client_op *op =
        client_op_new(NET_TXN_READ, /* flags */ 0, p->start.len + p->end.len + OTHER_FIELDS_BYTES,
                      /* tail */ p->reverse ? KEYS_LEN_MAX : 0);
    if (op == NULL)
        return NULL;
    uint8_t *body = client_op_body(op), *at = body;
    pb_put_u64(&at, PB_TXN_READ_REQUEST_NAMESPACE_ID, ns);
    pb_put_bytes(&at, PB_TXN_READ_REQUEST_KEY, p->start);
    struct bytes route = bytes_from(at - p->start.len, p->start.len);
    pb_put_bytes(&at, PB_TXN_READ_REQUEST_END_KEY, p->end);
    pb_put_u64(&at, PB_TXN_READ_REQUEST_UNBOUNDED, p->limit > 0 && p->end.len == 0);
    pb_put_u64(&at, PB_TXN_READ_REQUEST_LIMIT, p->limit);
    pb_put_u64(&at, PB_TXN_READ_REQUEST_KEYS_ONLY, p->keys_only);
    pb_put_u64(&at, PB_TXN_READ_REQUEST_REVERSE, p->reverse);
    if (p->reverse) /* the last key of the range is kept after the bytes to send */
        route = keys_before(p->end.len > 0 ? p->end : (struct bytes){ 0 }, at + NET_TRACE_BYTES);
    op->size = NET_FRAME_HEADER + (size_t)(at - body);
    op->keys = CLIENT_KEYS_ONE;
    op->ns = ns;
    op->key_at = (uint32_t)(route.data - body);
    op->key_len = (uint32_t)route.len;
    op->finish = page_arrived;
    return op;
}

static int ask(struct flotilla_txn *tx, struct page *p)
{
    struct client_op *op = page_request(tx->ns, p);
    buf_clear(&p->response);
    p->wait = (struct client_wait){ .error = &p->error };
    if (op == NULL)
        return client_txn_no_memory(tx, &p->error);
    op->user = p;
    return tx->f->busy ? client_op_run(tx->f, op, &p->wait, &p->error) /* which refuses it */
                       : client_op_submit(tx->f, op, /* timeout_ms */ 0, &p->error);
}

/* Reads `count` pages at once. The caller frees their responses, also after an error. */
static int fetch(struct flotilla_txn *tx, struct page *pages, size_t count,
                 struct flotilla_error *error)
{
    int rc = client_check_interrupt(tx->f, error);
    if (rc != FLOTILLA_OK)
        return rc;
    for (struct page *p = pages; p < pages + count; p++) {
        int code = ask(tx, p);
        if (code != FLOTILLA_OK)
            p->wait = (struct client_wait){ .done = true, .code = code };
    }
    for (struct page *p = pages; p < pages + count; p++) {
        while (!p->wait.done)
            client_wait_for(tx->f, &p->wait.done, -1);
        if (rc == FLOTILLA_OK && (rc = p->wait.code) != FLOTILLA_OK && error != NULL)
            *error = p->error;
        p->unread = buf_bytes(&p->response);
        p->read_stamp = client_message_u64(p->unread, PB_TXN_READ_RESPONSE_READ_STAMP);
        tx->max_offset_ms = client_message_u64(p->unread, PB_TXN_READ_RESPONSE_MAX_OFFSET_MS);
    }
    return rc;
}

static struct flotilla_item absent(struct bytes key)
{
    return (struct flotilla_item){ .key = client_public_bytes(key), .value = { "", 0 } };
}

/* Copies the next row of a page to the arena. After the last one, ret->found is false. */
static int next_row(struct flotilla_txn *tx, struct page *p, struct flotilla_item *ret,
                    struct flotilla_error *error)
{
    struct pb_field f;
    ret->found = false;
    do {
        if (!pb_next(&p->unread, &f))
            return FLOTILLA_OK;
    } while (f.number != PB_TXN_READ_RESPONSE_ROWS);
    struct bytes key = client_message_bytes(f.bytes, PB_TXN_ROW_KEY),
                 value = client_message_bytes(f.bytes, PB_TXN_ROW_VALUE),
                 lease = client_message_bytes(f.bytes, PB_TXN_ROW_LEASE_KEY);
    if (!client_message_valid(f.bytes) || key.len == 0 || key.len > KEYS_LEN_MAX)
        return malformed(error);
    if (!client_txn_keep(tx, &key) || !client_txn_keep(tx, &value) || !client_txn_keep(tx, &lease))
        return client_txn_no_memory(tx, error);
    *ret = (struct flotilla_item){ .found = true,
                                   .key = client_public_bytes(key),
                                   .value = client_public_bytes(value),
                                   .version = client_message_u64(f.bytes, PB_TXN_ROW_VERSION),
                                   .expires = client_message_u64(f.bytes, PB_TXN_ROW_EXPIRES),
                                   .lease = client_public_bytes(lease) };
    return FLOTILLA_OK;
}

/* Changes `item` as the write `w` will. */
static int overlay(struct flotilla_txn *tx, const struct client_txn_write *w, bool keys_only,
                   struct flotilla_item *item, struct flotilla_error *error)
{
    struct bytes value = w->value;
    int rc = FLOTILLA_OK;
    if (w->kind == TXN_WRITE_TOUCH || (w->kind == TXN_WRITE_EXPIRE && !item->found))
        return rc;
    if (!w->keeps_expiry || !item->found) {
        item->expires = 0;
        item->lease = client_public_bytes(w->lease);
    }
    if (w->kind == TXN_WRITE_EXPIRE) {
        value = client_bytes(item->value);
    } else if (w->kind == TXN_WRITE_ADD && !keys_only) {
        value = item->found ? client_bytes(item->value) : BYTES("0");
        rc = client_txn_sum(tx, &value, w->delta, error);
    }
    item->found = w->kind != TXN_WRITE_DELETE;
    item->value = client_public_bytes(keys_only ? BYTES("") : value);
    item->version = 0;
    return rc;
}

/* ---- Single keys ---- */

/* What a get has read. An attempt reads each key once. */
struct row {
    struct flotilla_item item;
    uint64_t ttl_ms, lease_version;
    bool has_expiry_check;
};

/* True if the transaction's own write, if any, does not say all about the key. */
static bool needs_row(const struct client_txn_write *w)
{
    return w == NULL || w->keeps_expiry || w->kind > TXN_WRITE_DELETE;
}

static int keep_row(struct flotilla_txn *tx, struct page *p, struct flotilla_error *error)
{
    struct bytes key = p->start, sent = client_message_bytes(p->unread, PB_TXN_READ_RESPONSE_ROWS);
    if (map_get(&tx->rows, key) != NULL) /* it was named twice */
        return FLOTILLA_OK;
    struct row *row = arena_alloc(&tx->arena, sizeof *row);
    if (row == NULL || !client_txn_keep(tx, &key))
        return client_txn_no_memory(tx, error);
    *row = (struct row){ .item = absent(key),
                         .ttl_ms = client_message_u64(sent, PB_TXN_ROW_TTL_MS),
                         .lease_version = client_message_u64(sent, PB_TXN_ROW_LEASE_VERSION) };
    int rc = next_row(tx, p, &row->item, error);
    bool found = row->item.found;
    struct client_txn_check check = { .kind = found ? TXN_CHECK_VERSION : TXN_CHECK_UNCHANGED,
                                      .key = key,
                                      .version = found ? row->item.version : TXN_STAMP_OF_READ,
                                      .read_stamp = found ? 0 : p->read_stamp };
    if (rc == FLOTILLA_OK)
        rc = client_txn_add_check(tx, &tx->reads, check, error);
    if (rc == FLOTILLA_OK && map_put(&tx->rows, key, row, NULL) != ERR_OK)
        return client_txn_no_memory(tx, error);
    return rc;
}

/* Reads those of the keys that the attempt does not know yet. `pages` has room for all. */
static int read_keys(struct flotilla_txn *tx, const struct flotilla_bytes *keys, size_t count,
                     struct page *pages, struct flotilla_error *error)
{
    size_t needed = 0;
    for (size_t i = 0; i < count; i++) {
        struct bytes key = client_bytes(keys[i]);
        int rc = client_txn_enter(tx, &keys[i], error);
        if (rc != FLOTILLA_OK)
            return rc;
        if (needs_row(client_txn_write_to(tx, key)) && map_get(&tx->rows, key) == NULL)
            pages[needed++] = (struct page){ .start = key };
    }
    int rc = fetch(tx, pages, needed, error);
    for (size_t i = 0; i < needed; i++) {
        if (rc == FLOTILLA_OK)
            rc = keep_row(tx, &pages[i], error);
        buf_free(&pages[i].response);
    }
    return rc;
}

static int get_keys(struct flotilla_txn *tx, const struct flotilla_bytes *keys, size_t count,
                    struct page *pages, struct flotilla_item *ret, struct flotilla_error *error)
{
    int rc = read_keys(tx, keys, count, pages, error);
    for (size_t i = 0; i < count && rc == FLOTILLA_OK; i++) {
        const struct client_txn_write *w = client_txn_write_to(tx, client_bytes(keys[i]));
        const struct row *row = map_get(&tx->rows, client_bytes(keys[i]));
        struct flotilla_item item = row != NULL ? row->item : absent(w->key);
        if (w == NULL || (rc = overlay(tx, w, /* keys_only */ false, &item, error)) == FLOTILLA_OK)
            ret[i] = item;
    }
    return rc;
}

int flotilla_txn_get(struct flotilla_txn *tx, struct flotilla_bytes key, struct flotilla_item *ret,
                     struct flotilla_error *error)
{
    struct page page;
    return get_keys(tx, &key, 1, &page, ret, error);
}

int flotilla_txn_get_many(struct flotilla_txn *tx, const struct flotilla_bytes *keys, size_t count,
                          struct flotilla_item *ret, struct flotilla_error *error)
{
    struct page *pages = malloc(GETS_AT_ONCE * sizeof *pages);
    int rc = pages != NULL ? client_txn_enter(tx, NULL, error) : client_txn_no_memory(tx, error);
    for (size_t i = 0; i < count && rc == FLOTILLA_OK; i += GETS_AT_ONCE)
        rc = get_keys(tx, keys + i, count - i < GETS_AT_ONCE ? count - i : GETS_AT_ONCE, pages,
                      ret + i, error);
    free(pages);
    return rc;
}

/* ---- Times to live ---- */

/* Finds a key's expiry after the transaction's own write. */
static int read_expiry(struct flotilla_txn *tx, struct flotilla_bytes key,
                       struct flotilla_item *item, struct flotilla_expiry *ret,
                       struct flotilla_error *error)
{
    int rc = flotilla_txn_get(tx, key, item, error);
    if (rc != FLOTILLA_OK || !item->found)
        return rc;
    const struct client_txn_write *w = client_txn_write_to(tx, client_bytes(key));
    struct row *row = map_get(&tx->rows, client_bytes(key));
    if (w != NULL && w->kind != TXN_WRITE_TOUCH && !(w->keeps_expiry && row->item.found)) {
        *ret = (struct flotilla_expiry){ w->ttl_ms, item->lease, w->lease_version };
        return rc;
    }
    *ret = (struct flotilla_expiry){ row->ttl_ms, item->lease, row->lease_version };
    if (w != NULL && w->kind == TXN_WRITE_TOUCH && row->ttl_ms != 0 && w->ttl_ms > row->ttl_ms)
        ret->ttl_ms = w->ttl_ms;
    if (row->ttl_ms == 0 || row->has_expiry_check)
        return rc;
    struct client_txn_check check = { .kind = TXN_CHECK_EXPIRY,
                                      .key = client_bytes(key),
                                      .version = row->item.expires };
    rc = client_txn_add_check(tx, &tx->reads, check, error);
    row->has_expiry_check = rc == FLOTILLA_OK;
    return rc;
}

int flotilla_txn_ttl(struct flotilla_txn *tx, struct flotilla_bytes key, uint64_t *ttl_ms,
                     struct flotilla_error *error)
{
    struct flotilla_item item = { 0 };
    struct flotilla_expiry expiry = { 0 };
    int rc = read_expiry(tx, key, &item, &expiry, error);
    bool found = item.found;
    /* a lease may have a lease */
    for (size_t hops = 0; rc == FLOTILLA_OK && expiry.lease.len > 0 && hops <= tx->rows.count;
         hops++) {
        uint64_t version = expiry.lease_version;
        rc = read_expiry(tx, expiry.lease, &item, &expiry, error);
        if (!item.found || item.version != version ||
            version == 0) /* the key is about to be deleted */
            expiry = (struct flotilla_expiry){ .ttl_ms = 1 };
    }
    if (rc == FLOTILLA_OK)
        *ttl_ms = !found ? 0 : expiry.ttl_ms != 0 ? expiry.ttl_ms : FLOTILLA_TTL_NEVER;
    return rc;
}

/* ---- Ranges ---- */

struct scan {
    struct flotilla_txn *tx;
    struct page page; /* its range is what is left to read */
    bool more;
    uint64_t limit;
    struct flotilla_item *items;
    uint32_t count, cap;
};

/* Returns the number of writes below the end of a range; empty: it has none. */
static uint32_t writes_up_to(const struct flotilla_txn *tx, struct bytes end)
{
    return end.len > 0 ? client_txn_writes_before(tx, end) : tx->write_count;
}

/* Appends the rows of the page, merged with the writes from `start` to `end`, up to the limit. */
static int merge_page(struct scan *s, struct bytes start, struct bytes end,
                      struct flotilla_error *error)
{
    struct flotilla_txn *tx = s->tx;
    uint32_t low = client_txn_writes_before(tx, start), high = writes_up_to(tx, end);
    bool down = s->page.reverse;
    struct flotilla_item row = { 0 };
    int rc = next_row(tx, &s->page, &row, error);
    while (rc == FLOTILLA_OK && s->count < s->limit && (row.found || low < high)) {
        int order = row.found ? -1 : 1; /* below 0: the row comes before the next write */
        if (row.found && low < high)
            order = down ? bytes_compare(tx->writes[high - 1].key, client_bytes(row.key))
                         : bytes_compare(client_bytes(row.key), tx->writes[low].key);
        struct flotilla_item item = row;
        if (order >= 0) {
            const struct client_txn_write *w = &tx->writes[down ? --high : low++];
            item = order == 0 ? row : absent(w->key);
            rc = overlay(tx, w, s->page.keys_only, &item, error);
        }
        if (!array_reserve(s->items, s->cap, s->count, 1))
            return client_txn_no_memory(tx, error);
        if (item.found)
            s->items[s->count++] = item;
        if (rc == FLOTILLA_OK && order <= 0)
            rc = next_row(tx, &s->page, &row, error);
    }
    return rc;
}

/* Takes the rows of a page that has arrived, adds its check, and narrows the range of s->page to the rest. */
static int take_page(struct scan *s, struct flotilla_error *error)
{
    struct page *p = &s->page;
    struct client_txn_check check = { .kind = TXN_CHECK_RANGE,
                                      .key = p->start,
                                      .end = p->end,
                                      .version = TXN_STAMP_OF_READ,
                                      .read_stamp = p->read_stamp };
    struct bytes *reached = p->reverse ? &check.key : &check.end,
                 next = client_message_bytes(p->unread, PB_TXN_READ_RESPONSE_NEXT_KEY);
    s->more = client_message_u64(p->unread, PB_TXN_READ_RESPONSE_MORE) != 0;
    if (s->more) {
        if (next.len == 0 || next.len > KEYS_LEN_MAX)
            return malformed(error);
        if (!client_txn_keep(s->tx, &next))
            return client_txn_no_memory(s->tx, error);
        *reached = *(p->reverse ? &p->end : &p->start) = next;
    }
    int rc = merge_page(s, check.key, check.end, error);
    uint8_t after[KEYS_LEN_MAX];
    if (s->count == s->limit) {
        struct bytes last = client_bytes(s->items[s->count - 1].key);
        *reached = p->reverse ? last : keys_after(last, after);
        s->more = false;
    }
    /* The limit of checks also ends a scan whose pages make no progress. */
    return rc == FLOTILLA_OK ? client_txn_add_check(s->tx, &s->tx->reads, check, error) : rc;
}

/* Returns how many rows of the page's range the transaction's deletes may hide. */
static uint32_t deletes_in(const struct flotilla_txn *tx, const struct page *p)
{
    uint32_t count = 0, end = writes_up_to(tx, p->end);
    for (uint32_t i = client_txn_writes_before(tx, p->start); i < end; i++)
        count += tx->writes[i].kind == TXN_WRITE_DELETE;
    return count;
}

static int read_pages(struct scan *s, uint32_t page_rows, struct flotilla_error *error)
{
    struct page *p = &s->page;
    int rc = FLOTILLA_OK;
    if (p->start.len > KEYS_LEN_MAX || p->end.len > KEYS_LEN_MAX)
        return client_error(error, FLOTILLA_TOO_LARGE,
                            "a bound of the range is too long: at most %d bytes", KEYS_LEN_MAX);
    while (rc == FLOTILLA_OK && s->more &&
           (p->end.data == NULL || bytes_compare(p->start, p->end) < 0)) {
        uint64_t left = s->limit - s->count;
        p->limit = left < page_rows ? (uint32_t)left + deletes_in(s->tx, p) : page_rows;
        rc = fetch(s->tx, p, 1, error);
        if (rc == FLOTILLA_OK)
            rc = take_page(s, error);
    }
    buf_free(&p->response);
    return rc;
}

int flotilla_txn_scan(struct flotilla_txn *tx, const struct flotilla_range *range, bool reverse,
                      const struct flotilla_item **ret, size_t *count, struct flotilla_error *error)
{
    struct flotilla_range r = range != NULL ? *range : (struct flotilla_range){ 0 };
    struct scan s = { .tx = tx,
                      .page = { .start = client_bytes(r.start),
                                .end = client_bytes(r.end),
                                .keys_only = r.keys_only,
                                .reverse = reverse },
                      .more = true,
                      .limit = r.limit != 0 ? r.limit : UINT64_MAX };
    int rc = client_txn_enter(tx, NULL, error);
    if (rc == FLOTILLA_OK)
        rc = read_pages(&s, r.page != 0 && r.page < PAGE_ROWS ? r.page : PAGE_ROWS, error);
    struct bytes items = bytes_from(s.count > 0 ? s.items : NULL, s.count * sizeof *s.items);
    if (rc == FLOTILLA_OK && !client_txn_keep(tx, &items))
        rc = client_txn_no_memory(tx, error);
    if (rc == FLOTILLA_OK) {
        *ret = (const void *)items.data;
        *count = s.count;
    }
    free(s.items);
    return rc;
}
