/* A fake cluster for tests of routing: three scripted servers that share some regions, and refuse the same requests as
 * real servers. If `forwards` is set, a server also serves the regions that another one leads. Else it answers
 * NOT_LEADER for them. If `loses_responses` is set, some writes are done and get no response: the connection is
 * closed. A write that comes again with the same sequence number is not done again. One lock protects everything. */
#include <stdlib.h>

#include "fake_server.inc"

#include "base/prng.h"
#include "client_int.h"
#include "proto/kvrpc.pb-c.h"
#include "proto/pdpb.pb-c.h"

enum { SERVERS = 3, REGIONS_MAX = 64, ROWS_MAX = 4096, KEYS = 60, DONE_MAX = 16384 };

/* ---- State of the cluster ---- */

struct row {
    char key[16]; /* "<namespace>:<key>", which sorts like the encoded key */
    char value[16];
    uint64_t version; /* of a versioned key; 0: a raw key */
};
struct region {
    uint64_t id, conf_ver, version;
    char start[16], end[16]; /* start "" and end "~" mean unbounded */
    unsigned leader;         /* index of the server that leads it */
};
struct fake_cluster {
    pthread_mutex_t lock;
    struct fake s[SERVERS];
    /* the server that refuses all reads and writes, like a store with a wrong clock; NULL: none */
    const struct fake *unavailable;
    struct region regions[REGIONS_MAX];
    size_t region_count;
    struct row rows[ROWS_MAX];
    size_t row_count;
    uint64_t next_id, next_version;
    struct prng prng;
    bool forwards, hides_hints; /* hides_hints: refusals name no leader and no regions */
    bool
        redirects_routers; /* in spite of `forwards`, for requests that name a region, as real nodes do */
    bool region_requests_fail;
    uint64_t disk_full[2]; /* ids of regions for which requests fail with DISK_FULL; 0: none */
    uint64_t
        throttled; /* id of a region that does only the parts of batches that have begun; 0: none */
    /* Counters of requests and refusals. `misrouted` counts requests that name a region with its current epoch but have
     * a key outside that region. Such a request is a bug in the client. */
    unsigned region_requests, not_leader, epoch_not_match, misrouted, forwarded, batches;
    unsigned pages_submitted; /* pages that the test has requested with flotilla_scan_submit() */
    bool loses_responses;     /* every 13th write loses its response */
    unsigned writes, lost;    /* with loses_responses: number of writes, and of lost responses */
    uint64_t done[DONE_MAX];  /* sequence numbers of the writes that were done */
    size_t done_count;
};

/* Writes a key as "<namespace>:<key>". */
static void key_to_text(char out[16], uint32_t ns, ProtobufCBinaryData key)
{
    snprintf(out, 16, "%u:%.*s", (unsigned)ns, (int)key.len, (const char *)key.data);
}

/* Returns the region that holds a key. */
static struct region *region_of(struct fake_cluster *t, const char *key)
{
    for (size_t i = 0; i < t->region_count; i++)
        if (strcmp(t->regions[i].start, key) <= 0 && strcmp(key, t->regions[i].end) < 0)
            return &t->regions[i];
    abort();
}

/* Returns NULL if there is no such row. */
static struct row *find_row(struct fake_cluster *t, const char *key)
{
    for (size_t i = 0; i < t->row_count; i++)
        if (strcmp(t->rows[i].key, key) == 0)
            return &t->rows[i];
    return NULL;
}

static struct row *find_or_add_row(struct fake_cluster *t, const char *key)
{
    struct row *found = find_row(t, key);
    if (found != NULL)
        return found;
    if (t->row_count == ROWS_MAX)
        abort();
    struct row *r = &t->rows[t->row_count++];
    memset(r, 0, sizeof *r);
    snprintf(r->key, sizeof r->key, "%s", key);
    return r;
}

static int by_key(const void *a, const void *b)
{
    return strcmp(((const struct row *)a)->key, ((const struct row *)b)->key);
}

/* Encodes a start or end key such as "1:k07" as its bytes on the wire. */
static ProtobufCBinaryData key_to_wire(uint8_t out[24], const char *text)
{
    if (text[0] == '\0')
        return (ProtobufCBinaryData){ 0, out };
    store_u32_be(out, (uint32_t)(text[0] - '0'));
    size_t len = strlen(text + 2);
    memcpy(out + 4, text + 2, len);
    return (ProtobufCBinaryData){ 4 + len, out };
}

struct wire_region {
    Flotilla__Kv__Region m;
    Flotilla__Kv__Epoch epoch;
    uint8_t start[24], end[24];
};

/* Converts a region to its protobuf message. */
static void to_wire(struct wire_region *w, const struct region *r)
{
    flotilla__kv__region__init(&w->m);
    flotilla__kv__epoch__init(&w->epoch);
    w->m.id = r->id;
    w->m.epoch = &w->epoch;
    w->epoch.conf_ver = r->conf_ver;
    w->epoch.version = r->version;
    w->m.start_key = key_to_wire(w->start, r->start);
    if (r->end[0] == '~') {
        w->m.end_case = FLOTILLA__KV__REGION__END_UNBOUNDED;
        w->m.unbounded = true;
    } else {
        w->m.end_case = FLOTILLA__KV__REGION__END_END_KEY;
        w->m.end_key = key_to_wire(w->end, r->end);
    }
}

/* ---- Refusing requests ---- */

struct received_request {
    struct fake_cluster *t;
    struct fake *s;
    unsigned self; /* index of the server */
    const struct net_frame *f;
    const Flotilla__Kv__Context *context;
    bool lost; /* the response is not sent, and the connection is closed */
};

/* Sends a response message. */
static void answer_message(struct received_request *a, const ProtobufCMessage *m)
{
    struct buf packed = { 0 };
    uint8_t *to = buf_reserve(&packed, protobuf_c_message_get_packed_size(m) + 1);
    packed.len = protobuf_c_message_pack(m, to);
    fake_answer(a->s, a->f, buf_bytes(&packed));
    buf_free(&packed);
}

/* Answers EPOCH_NOT_MATCH, with the regions that hold these keys. */
static void answer_epoch_not_match(struct received_request *a, char (*keys)[16], size_t n)
{
    struct wire_region w[REGIONS_MAX];
    Flotilla__Kv__Region *list[REGIONS_MAX];
    Flotilla__Kv__EpochNotMatch detail = FLOTILLA__KV__EPOCH_NOT_MATCH__INIT;
    Flotilla__Kv__Status status = FLOTILLA__KV__STATUS__INIT;
    /* sent for all methods, because every response has its Status in field 1 */
    Flotilla__Kv__RawPutResponse m = FLOTILLA__KV__RAW_PUT_RESPONSE__INIT;
    bool seen[REGIONS_MAX] = { false };
    for (size_t i = 0; i < n && !a->t->hides_hints; i++) {
        const struct region *r = region_of(a->t, keys[i]);
        if (seen[r - a->t->regions])
            continue;
        seen[r - a->t->regions] = true;
        to_wire(&w[detail.n_current], r);
        list[detail.n_current] = &w[detail.n_current].m;
        detail.n_current++;
    }
    detail.current = list;
    status.code = ERR_EPOCH_NOT_MATCH;
    status.detail_case = FLOTILLA__KV__STATUS__DETAIL_EPOCH_NOT_MATCH;
    status.epoch_not_match = &detail;
    m.status = &status;
    a->t->epoch_not_match++;
    answer_message(a, &m.base);
}

/* Returns true if this server may do the request. Else sends a refusal. `scan_end`: the end of a scan that begins at
 * keys[0]; NULL: the request is no scan, and has these `n` keys. */
static bool admit_or_refuse(struct received_request *a, char (*keys)[16], size_t n,
                            const char *scan_end)
{
    struct fake_cluster *t = a->t;
    const struct region *r = region_of(t, keys[0]);
    bool names_region = a->context != NULL && a->context->region_id != 0, in_one_region = true;
    for (size_t i = 0; i < n; i++)
        in_one_region = in_one_region && region_of(t, keys[i]) == r;
    if (scan_end != NULL && names_region && strcmp(scan_end, r->end) > 0)
        in_one_region = false;
    if (names_region && (a->context->region_id != r->id || a->context->version != r->version ||
                         a->context->conf_ver != r->conf_ver)) {
        answer_epoch_not_match(a, keys, n);
        return false;
    }
    if (!in_one_region) {
        t->misrouted += names_region;
        answer_epoch_not_match(a, keys, n);
        return false;
    }
    if (t->unavailable == a->s) {
        fake_answer_status(a->s, a->f, ERR_UNAVAILABLE, "try another node", 0);
        return false;
    }
    if (r->id == t->disk_full[0] || r->id == t->disk_full[1]) {
        fake_answer_status(a->s, a->f, ERR_DISK_FULL, "the disk is full", 0);
        return false;
    }
    if (r->id == t->throttled && (a->context == NULL || !a->context->continues_batch)) {
        fake_answer_status(a->s, a->f, ERR_SERVER_IS_BUSY, "compactions are behind", 1);
        return false;
    }
    if (r->leader == a->self)
        return true;
    if (t->forwards && !(t->redirects_routers && names_region)) {
        t->forwarded++;
        return true;
    }
    t->not_leader++;
    fake_answer_not_leader(a->s, a->f, t->hides_hints ? NULL : t->s[r->leader].endpoint);
    return false;
}

/* ---- Handling requests ---- */

static void on_get_region(struct received_request *a)
{
    a->t->region_requests++;
    if (a->t->region_requests_fail) {
        fake_answer_status(a->s, a->f, ERR_INTERNAL, "no idea", 0);
        return;
    }
    Flotilla__Pd__GetRegionRequest *q =
        flotilla__pd__get_region_request__unpack(NULL, a->f->body.len, a->f->body.data);
    if (q == NULL || q->key.len < 4)
        abort();
    char key[16];
    key_to_text(key, load_u32_be(q->key.data),
                (ProtobufCBinaryData){ q->key.len - 4, q->key.data + 4 });
    const struct region *r = region_of(a->t, key);
    struct wire_region w;
    Flotilla__Kv__Status ok = FLOTILLA__KV__STATUS__INIT;
    Flotilla__Pd__GetRegionResponse m = FLOTILLA__PD__GET_REGION_RESPONSE__INIT;
    to_wire(&w, r);
    m.status = &ok;
    m.region = &w.m;
    m.leader_store = r->leader + 1;
    m.leader_address = (ProtobufCBinaryData){ strlen(a->t->s[r->leader].endpoint),
                                              (uint8_t *)a->t->s[r->leader].endpoint };
    answer_message(a, &m.base);
    flotilla__pd__get_region_request__free_unpacked(q, NULL);
}

/* Returns true if a write with this sequence number was done before. Else records the number. */
static bool is_repetition(struct fake_cluster *t, const Flotilla__Kv__Context *context)
{
    if (context == NULL || context->seq == 0)
        return false;
    for (size_t i = 0; i < t->done_count; i++)
        if (t->done[i] == context->seq)
            return true;
    if (t->done_count == DONE_MAX)
        abort();
    t->done[t->done_count++] = context->seq;
    return false;
}

/* Decides whether the response to a write is lost: the caller sends none, and serve() closes the connection. */
static bool loses_response(struct received_request *a)
{
    a->lost = a->t->loses_responses && ++a->t->writes % 13 == 0;
    a->t->lost += a->lost;
    return a->lost;
}

static void on_put(struct received_request *a)
{
    Flotilla__Kv__RawPutRequest *q =
        flotilla__kv__raw_put_request__unpack(NULL, a->f->body.len, a->f->body.data);
    char keys[1][16];
    a->context = q->context;
    key_to_text(keys[0], q->namespace_id, q->key);
    if (admit_or_refuse(a, keys, 1, /* scan_end */ NULL)) {
        struct row *r = find_or_add_row(a->t, keys[0]);
        if (!is_repetition(a->t, q->context))
            snprintf(r->value, sizeof r->value, "%.*s", (int)q->value.len, (char *)q->value.data);
        if (!loses_response(a))
            fake_answer(a->s, a->f, bytes_from("\x0a\x00\x10\x01", 4)); /* OK, stamp 1 */
    }
    flotilla__kv__raw_put_request__free_unpacked(q, NULL);
}

static void on_get(struct received_request *a)
{
    Flotilla__Kv__RawGetRequest *q =
        flotilla__kv__raw_get_request__unpack(NULL, a->f->body.len, a->f->body.data);
    Flotilla__Kv__Status ok = FLOTILLA__KV__STATUS__INIT;
    Flotilla__Kv__RawGetResponse m = FLOTILLA__KV__RAW_GET_RESPONSE__INIT;
    char keys[1][16];
    a->context = q->context;
    key_to_text(keys[0], q->namespace_id, q->key);
    if (admit_or_refuse(a, keys, 1, /* scan_end */ NULL)) {
        struct row *r = find_row(a->t, keys[0]);
        m.status = &ok;
        m.found = r != NULL && r->value[0] != '\0';
        if (m.found)
            m.value = (ProtobufCBinaryData){ strlen(r->value), (uint8_t *)r->value };
        answer_message(a, &m.base);
    }
    flotilla__kv__raw_get_request__free_unpacked(q, NULL);
}

/* Answers with one page of at most 8 rows. A page never goes beyond the end of the region. */
static void on_scan(struct received_request *a)
{
    Flotilla__Kv__RawScanRequest *q =
        flotilla__kv__raw_scan_request__unpack(NULL, a->f->body.len, a->f->body.data);
    Flotilla__Kv__Status ok = FLOTILLA__KV__STATUS__INIT;
    Flotilla__Kv__RawScanResponse m = FLOTILLA__KV__RAW_SCAN_RESPONSE__INIT;
    Flotilla__Kv__KeyValue row[8], *rows[8];
    char keys[1][16], end[16], next[16];
    a->context = q->context;
    key_to_text(keys[0], q->namespace_id, q->start_key);
    /* Without an end key, a scan ends where the next namespace begins. */
    snprintf(end, sizeof end, "%u", (unsigned)q->namespace_id + 1);
    if (q->end_case == FLOTILLA__KV__RAW_SCAN_REQUEST__END_END_KEY)
        key_to_text(end, q->namespace_id, q->end_key);
    /* admit_or_refuse() checks that the scan does not go beyond its region. A scan without an end key does so only if
     * the region ends inside the scan's namespace, whose digit is end[0] - 1. Otherwise the end "" is given, which
     * always passes the check. */
    bool unbounded = q->end_case != FLOTILLA__KV__RAW_SCAN_REQUEST__END_END_KEY;
    const char *checked_end =
        unbounded && region_of(a->t, keys[0])->end[0] != end[0] - 1 ? "" : end;
    if (admit_or_refuse(a, keys, 1, checked_end)) {
        const struct region *r = region_of(a->t, keys[0]);
        const char *stop = strcmp(end, r->end) <= 0 ? end : r->end;
        qsort(a->t->rows, a->t->row_count, sizeof *a->t->rows, by_key);
        m.status = &ok;
        m.rows = rows;
        for (size_t i = 0; i < a->t->row_count && !m.more; i++) {
            struct row *have = &a->t->rows[i];
            if (strcmp(have->key, keys[0]) < 0 || strcmp(have->key, stop) >= 0 ||
                have->value[0] == '\0')
                continue;
            if (m.n_rows == 8 || m.n_rows == q->limit) {
                m.more = true;
                m.next_key =
                    (ProtobufCBinaryData){ strlen(have->key) - 2, (uint8_t *)have->key + 2 };
                break;
            }
            flotilla__kv__key_value__init(&row[m.n_rows]);
            row[m.n_rows].key =
                (ProtobufCBinaryData){ strlen(have->key) - 2, (uint8_t *)have->key + 2 };
            row[m.n_rows].value =
                (ProtobufCBinaryData){ strlen(have->value), (uint8_t *)have->value };
            rows[m.n_rows] = &row[m.n_rows];
            m.n_rows++;
        }
        /* If the region ends before the scan does, and inside the scan's namespace, the next page begins at the
         * region's end. `+ 2` skips the "<namespace>:" of a key. */
        if (!m.more && stop != end && stop[0] == keys[0][0]) {
            snprintf(next, sizeof next, "%s", stop + 2);
            m.more = true;
            m.next_key = (ProtobufCBinaryData){ strlen(next), (uint8_t *)next };
        }
        answer_message(a, &m.base);
    }
    flotilla__kv__raw_scan_request__free_unpacked(q, NULL);
}

/* Executes a command of a batch, unless its sequence number shows that it is a duplicate. */
static void do_command(struct fake_cluster *t, const Flotilla__Kv__Command *c, const char *key,
                       Flotilla__Kv__CommandResult *result)
{
    struct row *r = find_or_add_row(t, key);
    bool put = c->command_case == FLOTILLA__KV__COMMAND__COMMAND_RAW_PUT;
    result->version = ++t->next_version;
    if (is_repetition(t, put ? c->raw_put->context : c->raw_delete->context))
        return;
    if (put)
        snprintf(r->value, sizeof r->value, "%.*s", (int)c->raw_put->value.len,
                 (char *)c->raw_put->value.data);
    else
        r->value[0] = '\0';
}

static void on_batch(struct received_request *a)
{
    enum { COMMANDS_MAX = 256 };
    Flotilla__Kv__BatchRequest *q =
        flotilla__kv__batch_request__unpack(NULL, a->f->body.len, a->f->body.data);
    Flotilla__Kv__Status ok = FLOTILLA__KV__STATUS__INIT;
    Flotilla__Kv__BatchResponse m = FLOTILLA__KV__BATCH_RESPONSE__INIT;
    Flotilla__Kv__CommandResult result[COMMANDS_MAX], *results[COMMANDS_MAX];
    char keys[COMMANDS_MAX][16];
    if (q->n_commands == 0 || q->n_commands > COMMANDS_MAX)
        abort();
    for (size_t i = 0; i < q->n_commands; i++) {
        const Flotilla__Kv__Command *c = q->commands[i];
        if (c->command_case == FLOTILLA__KV__COMMAND__COMMAND_RAW_PUT)
            key_to_text(keys[i], c->raw_put->namespace_id, c->raw_put->key);
        else
            key_to_text(keys[i], c->raw_delete->namespace_id, c->raw_delete->key);
    }
    a->context = q->context;
    if (admit_or_refuse(a, keys, q->n_commands, /* scan_end */ NULL)) {
        for (size_t i = 0; i < q->n_commands; i++) {
            flotilla__kv__command_result__init(&result[i]);
            result[i].status = &ok;
            do_command(a->t, q->commands[i], keys[i], &result[i]);
            results[i] = &result[i];
        }
        a->t->batches++;
        m.status = &ok;
        m.results = results;
        m.n_results = q->n_commands;
        m.hlc = a->t->next_version;
        if (!loses_response(a))
            answer_message(a, &m.base);
    }
    flotilla__kv__batch_request__free_unpacked(q, NULL);
}

/* The script of every fake server: answers requests as a store of the cluster would. */
static void serve(struct fake *s)
{
    struct fake_cluster *t = s->user;
    struct net_frame f;
    if (!fake_hello(s))
        return;
    while (fake_request(s, &f)) {
        struct received_request a = { .t = t, .s = s, .self = (unsigned)(s - t->s), .f = &f };
        pthread_mutex_lock(&t->lock);
        switch (f.method) {
        case NET_GET_REGION:
            on_get_region(&a);
            break;
        case NET_RAW_PUT:
            on_put(&a);
            break;
        case NET_RAW_GET:
            on_get(&a);
            break;
        case NET_RAW_SCAN:
            on_scan(&a);
            break;
        case NET_BATCH:
            on_batch(&a);
            break;
        default:
            abort();
        }
        pthread_mutex_unlock(&t->lock);
        if (a.lost)
            return;
    }
}

/* What a server does with a request for a region that another server leads. */
enum fake_follower { FOLLOWER_REFUSES, FOLLOWER_FORWARDS };

/* Starts the servers. There is one region with all keys, and server 0 leads it. */
static struct fake_cluster *fake_cluster_start(uint64_t seed, enum fake_follower follower)
{
    struct fake_cluster *t = calloc(1, sizeof *t);
    pthread_mutex_init(&t->lock, NULL);
    prng_seed(&t->prng, seed);
    t->forwards = follower == FOLLOWER_FORWARDS;
    t->regions[0] = (struct region){ .id = 1, .conf_ver = 1, .version = 1, .end = "~" };
    t->region_count = 1;
    t->next_id = 1;
    for (int i = 0; i < SERVERS; i++) {
        t->s[i].scripts[0] = serve;
        t->s[i].user = t;
        t->s[i].knows_regions = true;
        fake_start(&t->s[i]);
    }
    return t;
}

/* Stops the servers. Fails the test if the client has sent a misrouted request. */
static void fake_cluster_stop(struct fake_cluster *t)
{
    for (int i = 0; i < SERVERS; i++)
        fake_stop(&t->s[i]);
    CHECK_EQ(t->misrouted, 0);
    pthread_mutex_destroy(&t->lock);
    free(t);
}

static struct flotilla *fake_cluster_connect(struct fake_cluster *t)
{
    return fake_connect(&t->s[0], /* timeout_ms */ 30000);
}

/* ---- Changing regions ---- */

/* Splits the region that has the key, so that the right half begins at the key. */
static void fake_cluster_split(struct fake_cluster *t, const char *key)
{
    struct region *r = region_of(t, key);
    if (strcmp(r->start, key) == 0 || t->region_count == REGIONS_MAX)
        return;
    struct region *right = &t->regions[t->region_count++];
    *right = *r;
    right->id = ++t->next_id;
    right->conf_ver = 1;
    right->version = ++r->version;
    snprintf(right->start, sizeof right->start, "%s", key);
    snprintf(r->end, sizeof r->end, "%s", key);
}

/* Merges the region that has the key with its right neighbour, if it has one. */
static void fake_cluster_merge(struct fake_cluster *t, const char *key)
{
    struct region *r = region_of(t, key);
    if (r->end[0] == '~')
        return;
    struct region *right = region_of(t, r->end);
    r->version = (r->version > right->version ? r->version : right->version) + 1;
    memcpy(r->end, right->end, sizeof r->end);
    *right = t->regions[--t->region_count];
}

/* Writes a random key such as "1:k07", in namespace 1, 2 or 3. */
static void random_key(struct prng *prng, char out[16])
{
    snprintf(out, 16, "%u:k%02u", (unsigned)prng_range(prng, 1, 3),
             (unsigned)prng_below(prng, KEYS));
}

/* Makes one random change: splits or merges a region, moves its leader, raises its epoch, or changes `hides_hints`. */
static void fake_cluster_change_something(struct fake_cluster *t)
{
    char key[16];
    pthread_mutex_lock(&t->lock);
    random_key(&t->prng, key);
    switch (prng_below(&t->prng, 8)) {
    case 0:
    case 1:
    case 2:
        fake_cluster_split(t, key);
        break;
    case 3:
        fake_cluster_merge(t, key);
        break;
    case 4:
    case 5:
        region_of(t, key)->leader = (unsigned)prng_below(&t->prng, SERVERS);
        break;
    case 6:
        region_of(t, key)->conf_ver++;
        break;
    default:
        t->hides_hints = prng_chance(&t->prng, 1, 16);
    }
    pthread_mutex_unlock(&t->lock);
}
