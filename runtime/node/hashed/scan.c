/* Scans of hash namespaces: each page is merged from the next rows of all buckets (page.h).
 *
 *   buckets --fan_out.h--> leaders of their regions: barrier, read --> pages --> merged
 *
 * The merged page ends at the lowest key at which the page of a region was cut off.
 *
 * A bucket may be divided among regions. A page reads it only in the region where the scan is now, and ends where that
 * region ends.
 *
 * A part is the buckets of one region. The items of the fan-out are the buckets, numbered from `range.first` on. If
 * buckets have slots (model/slots.h), each slot counts as a bucket here, and is never divided. */
#include <stdlib.h>

#include "base/codec.h"
#include "base/container.h"
#include "base/keys.h"
#include "base/must.h"
#include "base/pb.h"
#include "fields/kvrpc.h"
#include "fields/storepb.h"
#include "hashed_int.h"
#include "buckets/local_read.h"
#include "drop/drop.h"

#define TIMEOUT_NS UINT64_C(10000000000) /* no scan takes longer, even if its deadline is later */

struct hashed_scan {
    struct node_hashed *owner;
    struct region_scan *request; /* NULL: another store has sent the request, see `call` */
    struct node_call call;
    struct hashed_range range;
    struct hashed_page page;
    struct fan_out fan_out;
    uint8_t last_key[KEYS_LEN_MAX]; /* of the range; fan_out.at of a scan down */
};

static struct hashed_scan *scan_of(struct fan_out *s)
{
    return container_of(s, struct hashed_scan, fan_out);
}

/* ---- Parts -------------------------------------------------------------------------------- */

static uint16_t slot_of(struct fan_out *s, uint32_t item)
{
    return (uint16_t)(scan_of(s)->range.first + item);
}

/* Returns what to scan for a part: from its first to its last bucket. */
static struct hashed_range range_of(const struct fan_out_part *part)
{
    struct hashed_scan *op = scan_of(part->owner);
    struct hashed_range range = op->range;
    range.first += part->items[0];
    range.end = op->range.first + part->items[part->count - 1] + 1;
    return range;
}

/* Called when the rows of a part were added to the page. If the page has more than twice as many rows or bytes as the
 * caller wants, drops the rows that the caller cannot get. */
static void cut_page_if_large(struct hashed_scan *op)
{
    const struct storage_scan *scan = &op->range.scan;
    if (op->page.count > 2 * scan->limit || op->page.bytes.len / 2 > scan->limit_bytes)
        hashed_page_cut(&op->page, scan->limit, scan->limit_bytes);
}

/* Writes the HashedScanRequest for a part that another store leads. */
static void encode_request(const struct fan_out_part *part, struct buf *body)
{
    struct hashed_range range = range_of(part);
    pb_append_u64(body, PB_HASHED_SCAN_REQUEST_NAMESPACE_ID, range.scan.ns);
    pb_append_u64(body, PB_HASHED_SCAN_REQUEST_FIRST, range.first);
    pb_append_u64(body, PB_HASHED_SCAN_REQUEST_END, range.end);
    pb_append_bytes(body, PB_HASHED_SCAN_REQUEST_START_KEY, range.scan.start);
    if (range.scan.end.data != NULL)
        pb_append_item(body, PB_HASHED_SCAN_REQUEST_END_KEY, range.scan.end);
    pb_append_u64(body, PB_HASHED_SCAN_REQUEST_LIMIT, range.scan.limit);
    pb_append_u64(body, PB_HASHED_SCAN_REQUEST_LIMIT_BYTES, range.scan.limit_bytes);
    pb_append_u64(body, PB_HASHED_SCAN_REQUEST_KEYS_ONLY, range.scan.keys_only);
    pb_append_u64(body, PB_HASHED_SCAN_REQUEST_CAS, range.scan.cas);
    pb_append_u64(body, PB_HASHED_SCAN_REQUEST_DOWN, range.scan.down);
}

/* Adds a row of a response to the page. False: it is malformed. */
static bool read_row(struct hashed_page *page, struct bytes in)
{
    struct bytes key = { 0 }, value = { 0 };
    uint64_t version = 0;
    struct pb_field f;
    while (pb_next(&in, &f)) {
        if (f.number == PB_KEY_VALUE_KEY && f.type == PB_BYTES)
            key = f.bytes;
        else if (f.number == PB_KEY_VALUE_VALUE && f.type == PB_BYTES)
            value = f.bytes;
        else if (f.number == PB_KEY_VALUE_VERSION)
            version = f.value;
    }
    if (in.len != 0 || key.len == 0 || key.len > COMMAND_KEY_MAX)
        return false;
    hashed_page_add(page, key, version, value);
    return true;
}

/* Adds the rows in another store's response to the page. */
static void decode_response(const struct fan_out_part *part, struct bytes body)
{
    struct hashed_scan *op = scan_of(part->owner);
    struct bytes next = { 0 };
    struct pb_field f;
    bool more = false, is_valid = true;
    uint64_t hlc = 0;
    while (is_valid && pb_next(&body, &f)) {
        if (f.number == PB_RAW_SCAN_RESPONSE_ROWS && f.type == PB_BYTES)
            is_valid = read_row(&op->page, f.bytes);
        else if (f.number == PB_RAW_SCAN_RESPONSE_MORE)
            more = f.value != 0;
        else if (f.number == PB_RAW_SCAN_RESPONSE_NEXT_KEY && f.type == PB_BYTES)
            next = f.bytes;
        else if (f.number == PB_RAW_SCAN_RESPONSE_HLC)
            hlc = f.value;
    }
    if (more)
        hashed_page_end(&op->page, next);
    struct node_hashed *h = op->owner;
    err_t rc = is_valid && body.len == 0 ? ERR_OK : ERR_INTERNAL;
    h->scan_hlc = hlc > h->scan_hlc ? hlc : h->scan_hlc;
    /* The response to the client has a stamp, which must be at least the stamp of each row. A store takes it from its
     * clock, so raise the clock to the other store's stamp here. A gateway's clock may be wrong, so a gateway sends
     * `h->scan_hlc` instead (node_hashed_hlc()). */
    if (rc == ERR_OK && hlc != 0 && !config_is_gateway(&h->node->config))
        rc = region_hlc_observe(h->node->regions, hlc, NULL);
    cut_page_if_large(op);
    fan_out_record(part, rc);
}

uint64_t node_hashed_scan_hlc(const struct node_hashed *h)
{
    return h->scan_hlc;
}

/* ---- Reading on this store ---------------------------------------------------------------- */

/* Reads the buckets of a part on this store, which leads their region. */
struct part_read {
    struct local_read local;
    struct fan_out_part *part;
    struct hashed_range range;
    struct hashed_page page;
};

static err_t read_rows(struct local_read *local)
{
    struct part_read *r = container_of(local, struct part_read, local);
    struct err e = { 0 };
    return hashed_page_read(scan_of(r->part->owner)->owner->node->store, &r->range, &r->page, &e);
}

/* Called when this store has read the rows of a part: adds them to the page. */
static void read_done(struct local_read *local, err_t rc)
{
    struct part_read *r = container_of(local, struct part_read, local);
    struct fan_out_part *part = r->part;
    struct hashed_scan *op = scan_of(part->owner);
    for (uint32_t i = 0; rc == ERR_OK && i < r->page.count; i++)
        hashed_page_add(&op->page, hashed_page_key(&r->page, i), r->page.rows[i].version,
                        hashed_page_value(&r->page, i));
    if (rc == ERR_OK && r->page.more)
        hashed_page_end(&op->page, buf_bytes(&r->page.next));
    cut_page_if_large(op);
    fan_out_record(part, rc);
    hashed_page_free(&r->page);
    free(r);
    fan_out_part_end(part);
}

/* If the scan leaves the part's region inside a bucket, ends the page there. */
static void end_page_with_region(struct part_read *r, const struct region_info *region)
{
    enum { PREFIX = 4 + 2 }; /* namespace, bucket */
    const struct storage_scan *scan = &r->range.scan;
    struct bytes bound = scan->down ? region->start : region->end;
    if (bound.len <= PREFIX || load_u32_be(bound.data) != scan->ns)
        return;
    uint16_t bucket = load_u16_be(bound.data + 4);
    struct bytes key = bytes_from(bound.data + PREFIX, bound.len - PREFIX);
    r->page.down = scan->down;
    if (bucket >= r->range.first && bucket < r->range.end && bytes_compare(key, scan->start) > 0 &&
        (scan->end.data == NULL || bytes_compare(key, scan->end) < 0))
        hashed_page_end(&r->page, key);
}

static void read_here(struct fan_out_part *part)
{
    struct node_hashed *h = scan_of(part->owner)->owner;
    struct part_read *r = must_calloc(1, sizeof *r);
    r->part = part;
    r->range = range_of(part);
    struct region_info region;
    if (region_info(h->node->regions, part->region, &region) == ERR_OK) /* else the read fails */
        end_page_with_region(r, &region);
    r->local = (struct local_read){ .regions = h->node->regions,
                                    .cores = &h->cores,
                                    .stopped = &h->stopped,
                                    .region = part->region,
                                    .deadline = part->owner->deadline,
                                    .read = read_rows,
                                    .done = read_done };
    local_read_begin(&r->local);
}

/* ---- The result --------------------------------------------------------------------------- */

/* Returns ERR_OK if all buckets were read, else the error of one of them. `*failed` gets the number of buckets with an
 * error. */
static err_t error_of_buckets(const struct hashed_scan *op, uint32_t *failed)
{
    err_t rc = ERR_OK;
    *failed = 0;
    for (uint32_t i = 0; i < op->fan_out.count; i++)
        if (fan_out_outcome(&op->fan_out, i) != ERR_OK) {
            rc = fan_out_outcome(&op->fan_out, i);
            ++*failed;
        }
    return rc;
}

static void scan_free(struct hashed_scan *op)
{
    fan_out_free(&op->fan_out);
    hashed_page_free(&op->page);
    free(op);
}

/* Answers the store that has sent the request, with a RawScanResponse. */
static void answer_store(struct hashed_scan *op, err_t rc)
{
    struct hashed_page *page = &op->page;
    struct buf out = { 0 };
    if (rc != ERR_OK) {
        node_call_fail(&op->call, rc, "the buckets could not be read here", /* backoff_ms */ 0);
        return;
    }
    node_put_status(&out, PB_RAW_SCAN_RESPONSE_STATUS, ERR_OK, (struct bytes){ 0 }, 0);
    for (uint32_t i = 0; i < page->count; i++) {
        struct bytes key = hashed_page_key(page, i), value = hashed_page_value(page, i);
        uint64_t version = page->rows[i].version;
        pb_append_head(&out, PB_RAW_SCAN_RESPONSE_ROWS,
                       pb_bytes_size(PB_KEY_VALUE_KEY, key.len) +
                           pb_bytes_size(PB_KEY_VALUE_VALUE, value.len) +
                           pb_u64_size(PB_KEY_VALUE_VERSION, version));
        pb_append_bytes(&out, PB_KEY_VALUE_KEY, key);
        pb_append_bytes(&out, PB_KEY_VALUE_VALUE, value);
        pb_append_u64(&out, PB_KEY_VALUE_VERSION, version);
    }
    pb_append_u64(&out, PB_RAW_SCAN_RESPONSE_MORE, page->more);
    if (page->more)
        pb_append_bytes(&out, PB_RAW_SCAN_RESPONSE_NEXT_KEY, buf_bytes(&page->next));
    pb_append_u64(&out, PB_RAW_SCAN_RESPONSE_HLC, region_hlc_certain(op->owner->node->regions));
    node_call_reply(&op->call, ERR_OK, &out);
    buf_free(&out);
}

/* Passes the rows to the caller in this process. */
static err_t pass_rows(struct hashed_scan *op, struct region_scan *s)
{
    struct hashed_page *page = &op->page;
    err_t rc = ERR_OK;
    for (uint32_t i = 0; rc == ERR_OK && i < page->count; i++)
        rc = s->row(s->user, hashed_page_key(page, i), page->rows[i].version,
                    hashed_page_value(page, i));
    if (s->context.is_charged && page->count > 1)
        quota_charge(quota_of(region_quotas(op->owner->node->regions), s->args.ns), page->count - 1,
                     /* seconds */ 0);
    s->more = page->more;
    if (page->more)
        s->next = buf_take(&page->next);
    return rc;
}

/* Called when all parts have ended: answers the scan. */
static void answer_scan(struct fan_out *fan_out)
{
    struct hashed_scan *op = scan_of(fan_out);
    struct region_scan *s = op->request;
    uint32_t failed;
    err_t rc = error_of_buckets(op, &failed);
    if (rc == ERR_OK)
        hashed_page_cut(&op->page, op->range.scan.limit, op->range.scan.limit_bytes);
    if (s == NULL) { /* another store has sent the request */
        answer_store(op, rc);
        scan_free(op);
        return;
    }
    if (rc == ERR_OK)
        rc = pass_rows(op, s);
    else
        rc = err_set(&s->error, err_is_shortage(rc) || rc == ERR_CORRUPTION ? rc : ERR_UNAVAILABLE,
                     "%u of %u %s could not be read, and a scan needs all of them: %s", failed,
                     fan_out->count, fan_out->slots.bits > 0 ? "slots" : "buckets", err_name(rc));
    s->rc = rc;
    scan_free(op);
    s->done(s);
}

static const struct fan_out_ops scan_ops = { .method = NET_HASHED_SCAN,
                                             .slot = slot_of,
                                             .run_here = read_here,
                                             .encode_request = encode_request,
                                             .decode_response = decode_response,
                                             .ended = answer_scan };

/* ---- Beginning ---------------------------------------------------------------------------- */

/* Makes a scan without a range, which the caller must set before scan_begin(). */
static struct hashed_scan *scan_new(struct node_hashed *h, uint64_t deadline)
{
    struct hashed_scan *op = must_calloc(1, sizeof *op);
    uint64_t latest_deadline = env_now(h->node->env) + TIMEOUT_NS;
    op->owner = h;
    list_init(&op->fan_out.link);
    list_push_back(&h->under_way, &op->fan_out.link);
    op->fan_out.ops = &scan_ops;
    op->fan_out.node = h->node;
    op->fan_out.deadline = deadline < latest_deadline ? deadline : latest_deadline;
    return op;
}

static void scan_begin(struct hashed_scan *op)
{
    struct fan_out *fan_out = &op->fan_out;
    op->page.down = op->range.scan.down;
    const struct storage_scan *scan = &op->range.scan;
    fan_out->at = scan->start.len > 0 ? scan->start : BYTES("");
    if (scan->down && (scan->end.data == NULL || scan->end.len > 0))
        fan_out->at = keys_before(scan->end, op->last_key);
    fan_out->ns = op->range.scan.ns;
    fan_out->slots = op->range.slots;
    fan_out->count = op->range.end - op->range.first;
    fan_out->stopped = op->owner->stopped;
    fan_out_init(fan_out);
    fan_out_begin(fan_out);
}

/* region_admit_scan() does not see the scans under way, which may read on other stores. */
static err_t admit(struct node_hashed *h, struct region_scan *s)
{
    double rate = quota_of(region_quotas(h->node->regions), s->args.ns)->rates[QUOTA_OPS].limit;
    unsigned rivals = 1;
    for (struct list *at = h->under_way.next; rate > 0 && at != &h->under_way; at = at->next)
        rivals += container_of(at, struct fan_out, link)->ns == s->args.ns;
    if (rate > 0 && rate / rivals < s->args.limit)
        s->args.limit = rate > rivals ? (uint32_t)(rate / rivals) : 1;
    return region_admit_scan(h->node->regions, s);
}

void node_hashed_scan(void *self, struct region_scan *s)
{
    struct node_hashed *h = self;
    s->more = false;
    s->backoff_ms = 0;
    s->hint = (struct region_hint){ 0 };
    s->error = (struct err){ 0 };
    s->rc = ERR_OK;
    struct slots slots = node_hashed_layout(h, s->args.ns).slots;
    if (slots.buckets == 0)
        s->rc = node_dropped_meanwhile(s->args.ns, &s->error);
    if (s->rc == ERR_OK && s->context.is_charged)
        s->rc = admit(h, s);
    if (s->rc != ERR_OK) {
        s->done(s);
        return;
    }
    struct hashed_scan *op = scan_new(h, s->deadline);
    op->request = s;
    op->fan_out.client_retries = true;
    op->fan_out.trace = s->trace;
    op->range.scan = s->args;
    /* all buckets: `first` stays 0 */
    op->range.slots = slots;
    op->range.end = slots_count(slots);
    scan_begin(op);
}

/* Reads a HashedScanRequest. False: it is malformed. */
static bool read_request(struct bytes in, struct hashed_range *range)
{
    struct storage_scan *scan = &range->scan;
    struct pb_field f;
    scan->start = bytes_from("", 0);
    while (pb_next(&in, &f)) {
        if (f.number == PB_HASHED_SCAN_REQUEST_NAMESPACE_ID)
            scan->ns = (uint32_t)f.value;
        else if (f.number == PB_HASHED_SCAN_REQUEST_FIRST)
            range->first = (uint32_t)f.value;
        else if (f.number == PB_HASHED_SCAN_REQUEST_END)
            range->end = (uint32_t)f.value;
        else if (f.number == PB_HASHED_SCAN_REQUEST_START_KEY && f.type == PB_BYTES)
            scan->start = f.bytes;
        else if (f.number == PB_HASHED_SCAN_REQUEST_END_KEY && f.type == PB_BYTES)
            scan->end = f.bytes;
        else if (f.number == PB_HASHED_SCAN_REQUEST_LIMIT)
            scan->limit = (uint32_t)f.value;
        else if (f.number == PB_HASHED_SCAN_REQUEST_LIMIT_BYTES)
            scan->limit_bytes = f.value;
        else if (f.number == PB_HASHED_SCAN_REQUEST_KEYS_ONLY)
            scan->keys_only = f.value != 0;
        else if (f.number == PB_HASHED_SCAN_REQUEST_CAS)
            scan->cas = f.value != 0;
        else if (f.number == PB_HASHED_SCAN_REQUEST_DOWN)
            scan->down = f.value != 0;
    }
    return in.len == 0 && scan->limit > 0 && scan->start.len <= COMMAND_KEY_MAX &&
           scan->end.len <= COMMAND_KEY_MAX;
}

void hashed_scan_handle(void *user, const struct node_call *call)
{
    struct node_hashed *h = user;
    struct hashed_scan *op = scan_new(h, call->request->deadline);
    struct hashed_range *range = &op->range;
    op->call = *call;
    bool is_valid = read_request(call->request->body, range);
    range->slots = node_hashed_layout(h, range->scan.ns).slots;
    if (!is_valid || range->first >= range->end || range->end > slots_count(range->slots)) {
        bool unknown =
            is_valid && range->slots.buckets == 0; /* a new namespace, not known here yet */
        node_call_fail(&op->call, unknown ? ERR_UNAVAILABLE : ERR_INVALID_ARGUMENT,
                       "there are no such buckets here", /* backoff_ms */ 0);
        scan_free(op);
        return;
    }
    op->fan_out.local_only = true;
    scan_begin(op);
}
