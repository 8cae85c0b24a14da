#include "plan.h"

#include "base/msgpack.h"
#include "sim_check/serial.h"
#include "txn/step.h"

static unsigned draw(struct plan *p, unsigned below)
{
    return (unsigned)prng_below(p->host->prng, below);
}

struct plan plan_new(const struct sim_txn_host *host)
{
    struct plan p = { .host = host, .request = tracker_blank() };
    p.request.call = (struct tracker_call){ .is_call = true, .home = TRACKER_KEYS };
    p.request.number = prng_range(host->prng, UINT64_C(1) << 32, UINT64_C(1) << 52);
    p.request.ttl_ms = 8u << draw(&p, 10);
    p.request.ttl_ms = 1 + draw(&p, (unsigned)p.request.ttl_ms);
    p.from = draw(&p, TRACKER_KEYS);
    p.to = p.from + 1 + (draw(&p, 2) == 0 ? draw(&p, TRACKER_KEYS - p.from) : 0);
    if (draw(&p, 6) == 0)
        p.from = 0, p.to = TRACKER_KEYS;
    p.first_key = p.from;
    return p;
}

void plan_take_arguments(struct plan *p, struct buf *ret)
{
    struct msgpack_writer w = { .out = ret };
    buf_clear(ret);
    msgpack_put_list(&w, p->count);
    msgpack_put_raw(&w, buf_bytes(&p->steps));
    must(w.rc);
    buf_free(&p->steps);
}

/* ---- Steps ---- */

static void add_step(struct plan *p, const char *name, const uint64_t *numbers, size_t count)
{
    struct msgpack_writer w = { .out = &p->steps };
    char text[160] = "";
    msgpack_put_list(&w, 1 + count);
    msgpack_put_str(&w, BYTES(name));
    for (size_t i = 0; i < count; i++)
        msgpack_put_uint(&w, numbers[i]);
    must(w.rc);
    if (p->count++ == 0 && numbers[0] < TRACKER_KEYS)
        p->first_key = (unsigned)numbers[0];
    for (size_t i = 0; i < count && p->host->trace != NULL; i++)
        snprintf(text + strlen(text), sizeof text - strlen(text), " %" PRIu64, numbers[i]);
    host_trace(p->host, "calls: step %s%s", name, text);
}
#define STEP(p, name, ...)                                                                         \
    add_step(p, name, (uint64_t[]){ __VA_ARGS__ }, sizeof(uint64_t[]){ __VA_ARGS__ } / 8)

static unsigned draw_key(struct plan *p)
{
    return p->from + draw(p, p->to - p->from);
}

static uint64_t draw_delta(struct plan *p)
{
    return prng_range(p->host->prng, UINT64_C(1) << 32, UINT64_C(1) << 46);
}

void plan_get(struct plan *p, unsigned key)
{
    STEP(p, "get", key);
}

void plan_scan(struct plan *p, unsigned from, unsigned to, unsigned limit)
{
    bool reverse = draw(p, 2) == 0;
    unsigned way = draw(p, 3);
    STEP(p, "scan", from, to, limit, reverse, way);
}

void plan_put(struct plan *p, unsigned key)
{
    p->request.puts |= 1u << key;
    p->used |= 1u << key;
    STEP(p, "put", key, p->request.number);
}

void plan_put_briefly(struct plan *p, unsigned key)
{
    p->request.puts |= 1u << key;
    p->request.mortal |= 1u << key;
    p->used |= 1u << key;
    STEP(p, "put", key, p->request.number, p->request.ttl_ms);
}

void plan_add(struct plan *p, unsigned key)
{
    p->request.adds = 1u << key;
    p->used |= 1u << key;
    p->request.delta = draw_delta(p);
    STEP(p, "add", key, p->request.delta);
}

/* Returns the key's newest state if that has a value, and notes that the call needs it. */
static const struct tracker_state *rely_on(struct plan *p, unsigned key, bool needs_expiry)
{
    const struct tracker_key *k = &p->host->tracker->keys[key];
    const struct tracker_state *s = &k->states[k->count - 1];
    if (s->kind != TXN_CHANGE_PUT || (needs_expiry && s->expires == 0) || (p->used >> key & 1))
        return NULL;
    p->request.seen[key] = k->count - 1;
    return s;
}

static void draw_read(struct plan *p)
{
    unsigned key = draw_key(p), kind = draw(p, 11), way = draw(p, 4), other = draw_key(p);
    const struct tracker_state *s = kind == 0 ? rely_on(p, key, /* needs_expiry */ false) : NULL;
    if (s != NULL) {
        STEP(p, "check", key, s->version, s->value, way);
    } else if (kind == 10) {
        STEP(p, "values", key, other);
    } else if (kind >= 8) {
        STEP(p, "expiry", key, way);
    } else if (kind < 4) {
        unsigned to = key + 1 + draw(p, p->to - key);
        plan_scan(p, key, to, 1 + draw(p, to - key + 1));
    } else {
        plan_get(p, key);
    }
}

/* An add must keep its key's lease, but a lease lasts too briefly for chance to bring them together. */
static bool add_to_leased(struct plan *p)
{
    for (unsigned key = p->from; key < p->to && p->request.adds == 0; key++)
        if (tracker_newest(p->host->tracker, key)->lease_state != 0 && !(p->used >> key & 1)) {
            plan_add(p, key);
            return true;
        }
    return false;
}

static void draw_write(struct plan *p)
{
    struct tracker_request *q = &p->request;
    unsigned key = draw_key(p), lease = draw_key(p), kind = draw(p, 8), bit = 1u << key;
    const struct tracker_state *s;
    if ((p->used & bit) || (kind % 2 == 0 && add_to_leased(p)))
        return;
    p->used |= bit;
    if (kind == 0) {
        unsigned way = draw(p, 3);
        STEP(p, "touch", key, q->ttl_ms, way);
    } else if (kind == 1) {
        q->call.may_delete |= bit;
        STEP(p, "delete", key);
    } else if (kind <= 3 && q->adds == 0) {
        plan_add(p, key);
    } else if (kind == 4 && q->attached == 0 && (s = rely_on(p, lease, true)) != NULL) {
        q->puts |= q->attached = bit;
        q->lease_key = lease;
        p->used |= 1u << lease;
        STEP(p, "attach", key, q->number, lease, s->version);
    } else if (kind == 5) {
        plan_put_briefly(p, key);
    } else {
        plan_put(p, key);
    }
}

/* Its first key, and so its best home, changes from run to run. */
static void draw_either(struct plan *p)
{
    unsigned a = draw(p, TRACKER_KEYS), b = (a + 1 + draw(p, TRACKER_KEYS - 1)) % TRACKER_KEYS;
    p->used = p->request.puts = p->request.call.either = 1u << a | 1u << b;
    STEP(p, "either", a, b, p->request.number);
}

static void draw_timer(struct plan *p)
{
    unsigned key = draw_key(p), kind = draw(p, 8), delay_ms = 4u << draw(p, 10);
    if (kind < 2) {
        p->request.call.may_cancel = 1u << key;
        STEP(p, "cancel", key);
        return;
    }
    unsigned target = draw(p, 2) == 0 ? key : draw(p, TRACKER_KEYS), runs = kind == 2 ? 3 : 1;
    unsigned fails_ms = kind == 3 ? draw(p, 1000) : 0;
    bool adds = draw(p, 2) == 0, refuses = kind == 4;
    uint64_t number = draw_delta(p);
    delay_ms = draw(p, delay_ms);
    size_t first = p->host->tracker->count;
    for (unsigned i = 0; i < runs; i++) {
        struct tracker_request q = tracker_blank();
        q.doubtful = true;
        q.call = (struct tracker_call){ .is_call = true,
                                        .is_timer = true,
                                        .home = key,
                                        .has_successor = i + 1 < runs,
                                        .writes_nothing = refuses };
        *(adds ? &q.adds : &q.puts) = 1u << target;
        q.number = q.delta = number + i;
        tracker_call(p->host->tracker, &q);
    }
    p->request.call.schedules = first + 1;
    p->first_key = p->count == 0 ? key : p->first_key;
    STEP(p, "schedule", first, key, delay_ms, runs, fails_ms, refuses, adds, target, number);
}

void plan_take(struct plan *p, unsigned from, unsigned to, bool reverse)
{
    p->used = p->awaited = p->request.call.may_delete = (1u << to) - (1u << from);
    STEP(p, "take", from, to, reverse);
}

void plan_draw_wait(struct plan *p)
{
    bool reverse = draw(p, 3) == 0;
    unsigned from = draw_key(p), width = p->to - from < 3 ? p->to - from : 3;
    plan_take(p, from, from + 1 + draw(p, width), reverse);
    unsigned key = draw_key(p);
    if (draw(p, 2) == 0 && !(p->used >> key & 1))
        plan_put(p, key);
}

void plan_draw_lives(struct plan *p)
{
    unsigned place = draw(p, 3), key = 3 * place, other = 3 * ((place + 1 + draw(p, 2)) % 3);
    unsigned way = draw(p, 3);
    const struct tracker_key *k = &p->host->tracker->keys[key];
    p->request.ttl_ms = 1000; /* the same in all, so that a later touch has an effect */
    if (k->states[k->count - 1].expires == 0 || draw(p, 8) == 0)
        plan_put_briefly(p, key);
    else
        STEP(p, "touch", key, p->request.ttl_ms, way);
    STEP(p, "expiry", other, way);
}

/* Rows then come to the draft several times, in different ways and with different stamps. */
void plan_draw_review(struct plan *p)
{
    unsigned first = draw_key(p), scans = draw(p, 4) != 0;
    if (p->count > 0 && draw(p, 3) != 0)
        STEP(p, "review", first, scans);
}

void plan_draw_transfer(struct plan *p)
{
    unsigned first = draw(p, 3), count = 2 + draw(p, 2), step = 1 + draw(p, 2);
    for (unsigned i = 0; i < count; i++)
        plan_get(p, 3 * ((first + i * step) % 3));
    for (unsigned i = 0; i < count; i++)
        if (draw(p, 3) != 0)
            plan_put(p, 3 * ((first + i * step) % 3));
    plan_draw_review(p);
}

static void draw_ending(struct plan *p)
{
    static const struct {
        const char *name;
        err_t rc;
    } endings[] = { { "refuse", ERR_CALL_REFUSED },    { "refuse", ERR_CALL_REFUSED },
                    { "refuse", ERR_CALL_REFUSED },    { "fail", ERR_CALL_FAILED },
                    { "fail", ERR_CALL_FAILED },       { "loop", ERR_CALL_OVER_BUDGET },
                    { "devour", ERR_CALL_OVER_BUDGET } };
    unsigned kind = draw(p, 64);
    if (kind < sizeof endings / sizeof *endings) {
        p->request.call.expected = endings[kind].rc;
        STEP(p, endings[kind].name, TRACKER_KEYS);
    } else if (kind >= 16 && kind < 20 && !(p->used >> p->from & 1)) {
        p->request.call.expected = ERR_CONFLICT;
        STEP(p, "deny", p->from, kind - 16);
    } else if (kind >= 8 && kind < 16) {
        uint64_t bytes = draw(p, 32) == 0 ? TXN_RESULT_MAX + 200 - draw(p, 400) : draw(p, 4000);
        p->request.call.padding = bytes;
        STEP(p, "pad", bytes);
    }
}

void plan_draw(struct plan *p)
{
    unsigned kind = draw(p, 12), steps = draw(p, 4);
    p->is_read_only = kind < 2;
    if (kind == 2 || kind == 3)
        plan_draw_wait(p);
    else if (kind == 4)
        draw_either(p);
    else if (kind == 5 || kind == 6)
        draw_timer(p);
    else if (draw(p, 50) != 0) /* otherwise it may use no key */
        steps++;
    while (steps-- > 0)
        (p->is_read_only || draw(p, 2) == 0 ? draw_read : draw_write)(p);
    if (draw(p, 2) == 0)
        plan_draw_review(p);
    draw_ending(p);
}

/* ---- Reports ---- */

struct bytes plan_find_report(struct bytes result)
{
    for (size_t from = 0; from + 2 < result.len && from < 200; from++) {
        const uint8_t *at = result.data + from;
        const uint8_t *end = memchr(at, '>', result.len - from);
        if (at[0] == '<' && at[2] == ' ' && end != NULL) /* a length in MessagePack may be a '<' */
            return bytes_from(at + 1, (size_t)(end - at - 1));
    }
    return BYTES("");
}

static struct bytes next_word(struct bytes *text)
{
    const uint8_t *space = memchr(text->data, ' ', text->len);
    struct bytes word =
        bytes_from(text->data, space != NULL ? (size_t)(space - text->data) : text->len);
    size_t taken = word.len + (space != NULL);
    *text = bytes_from(text->data + taken, text->len - taken);
    return word;
}

static void take_read(struct tracker *tr, size_t request, unsigned key, struct bytes *report)
{
    struct tracker_request *q = &tr->requests[request];
    struct bytes value = next_word(report);
    uint64_t version = tracker_number(next_word(report));
    size_t before = q->seen[key];
    if (version != 0)
        tracker_see(tr, request, key, version, value);
    else
        q->seen[key] = SERIAL_ABSENT;
    if (before != TRACKER_NONE && before != SERIAL_PRESENT && before != q->seen[key])
        tracker_fail(tr, "call %zu has seen two states of key %u", request, key);
}

/* The procedure itself compares the values that it reads of one key. */
static void take_value(struct tracker *tr, size_t request, unsigned key, struct bytes value)
{
    struct tracker_request *q = &tr->requests[request];
    if (q->seen[key] == TRACKER_NONE && tracker_number(value) != 0)
        tracker_see(tr, request, key, /* version */ 0, value);
    else if (q->seen[key] == TRACKER_NONE)
        q->seen[key] = SERIAL_ABSENT;
}

void plan_take_report(struct tracker *tr, size_t request, struct bytes report, unsigned tags)
{
    struct tracker_request *q = &tr->requests[request];
    uint64_t tag = tracker_number(next_word(&report));
    if (tag != tracker_number(next_word(&report)))
        tracker_fail(tr, "call %zu has run files of two revisions", request);
    else if (!(tags >> tag & 1))
        tracker_fail(tr, "call %zu has run a revision that was not in force", request);
    q->touched_after = q->call.now = hlc_pack(tracker_number(next_word(&report)), 0);
    struct bytes unique = next_word(&report);
    snprintf(q->call.unique, sizeof q->call.unique, "%.*s", (int)unique.len, unique.data);
    q->call.region = (unsigned)tracker_number(next_word(&report));
    q->call.may_delete = q->call.may_cancel = 0;
    while (report.len > 0) {
        uint8_t kind = next_word(&report).data[0];
        unsigned key = tracker_key_at(next_word(&report));
        if (kind == 'r')
            take_read(tr, request, key, &report);
        else if (kind == 'v')
            take_value(tr, request, key, next_word(&report));
        else if (kind == 'e' || kind == 'E')
            (kind == 'e' ? q->call.until_ms : q->call.touched_until_ms)[key] =
                tracker_number(next_word(&report));
        else
            *(kind == 'd'   ? &q->deletes
              : kind == 't' ? &q->touches
                            : &q->call.cancels) |= 1u << key;
    }
}
