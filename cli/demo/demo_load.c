#include "demo_load.h"

#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/must.h"

enum { KEYS_MAX = 4 << 20 };

uint64_t load_now_ns(void)
{
    struct timespec t;
    clock_gettime(CLOCK_MONOTONIC, &t);
    return (uint64_t)t.tv_sec * 1000000000u + (uint64_t)t.tv_nsec;
}

/* ---- Counters ---- */

bool load_counter_check_read(struct load_counter *c, uint64_t version)
{
    bool doubtful_write_applied = c->in_doubt && version == c->version + 1;
    bool right = version == c->version || doubtful_write_applied;
    c->version = version;
    /* If the write with the unknown result is not visible yet, it may be applied later, so it stays in doubt. */
    c->in_doubt = c->in_doubt && !doubtful_write_applied;
    return right;
}

bool load_counter_check_increase(struct load_counter *c, const struct flotilla_result *r)
{
    bool right = true;
    if (r->code == FLOTILLA_UNDETERMINED) {
        c->in_doubt = true;
    } else if (r->code == FLOTILLA_OK || r->code == FLOTILLA_CONFLICT) {
        /* Nobody else writes this key. So a conflict can come only from the caller's own earlier write, whose result
         * was unknown. */
        right = r->version == c->version + 1 && (r->code == FLOTILLA_OK || c->in_doubt);
        *c = (struct load_counter){ .version = r->version };
    }
    return right;
}

/* ---- Load ---- */

static void begin_next_write(struct load_caller *c);

/* Counts an acknowledged write, and updates l->longest_pause_ns, the longest time without one. */
static void count_ack(struct load *l)
{
    uint64_t now = load_now_ns();
    if (l->last_ack_ns != 0 && now - l->last_ack_ns > l->longest_pause_ns)
        l->longest_pause_ns = now - l->last_ack_ns;
    l->last_ack_ns = now;
    l->ack_count++;
}

/* Called with the result of writing a new key: counts it, and begins the caller's next write. */
static void put_done(void *user, const struct flotilla_result *r)
{
    struct load_caller *c = user;
    struct load *l = c->load;
    if (r->code == FLOTILLA_OK) {
        l->acknowledged[c->key / 8] |= (uint8_t)(1u << c->key % 8);
        count_ack(l);
    } else if (r->code == FLOTILLA_UNDETERMINED) {
        l->undetermined++;
    } else {
        l->refused++;
    }
    if (l->running)
        begin_next_write(c);
}

/* Called with the result of increasing a counter: checks and counts it, and begins the caller's next write. */
static void counter_done(void *user, const struct flotilla_result *r)
{
    struct load_caller *c = user;
    struct load *l = c->load;
    l->wrong += !load_counter_check_increase(&c->counter, r);
    if (r->code == FLOTILLA_OK)
        count_ack(l);
    else if (r->code == FLOTILLA_UNDETERMINED)
        l->undetermined++;
    else if (r->code != FLOTILLA_CONFLICT)
        l->refused++;
    if (l->running)
        begin_next_write(c);
}

/* Begins the next write of a caller: increases its counter, or writes a new key. */
static void begin_next_write(struct load_caller *c)
{
    struct load *l = c->load;
    char key[32], value[LOAD_VALUE];
    bool is_counter = c->number < LOAD_COUNTERS;
    struct flotilla_op op = { .kind = is_counter ? FLOTILLA_OP_CAS_PUT : FLOTILLA_OP_RAW_PUT,
                              .ns = FLOTILLA_NAMESPACE };
    memset(value, '.', sizeof value);
    if (is_counter) {
        snprintf(key, sizeof key, "demo/counter/%u", c->number);
        snprintf(value, sizeof value, "%llu", (unsigned long long)c->counter.version + 1);
        op.expected = c->counter.version;
    } else {
        if (l->next_key == KEYS_MAX)
            return;
        c->key = l->next_key++;
        snprintf(key, sizeof key, "demo/%08llu", (unsigned long long)c->key);
        memcpy(value, key, strlen(key)); /* verify_done() checks this prefix of the value */
    }
    op.key = flotilla_bytes(key, strlen(key));
    op.value = flotilla_bytes(value, is_counter ? strlen(value) : sizeof value);
    (void)!flotilla_submit(l->db, &op, is_counter ? counter_done : put_done, c, NULL);
}

void load_sleep(void *load, unsigned ms)
{
    struct load *l = load;
    uint64_t now, until = load_now_ns() + (uint64_t)ms * 1000000u;
    while ((now = load_now_ns()) < until)
        (void)flotilla_wait(l->db, (int)((until - now) / 1000000u) + 1);
}

bool load_run(struct load *l, unsigned seconds, FILE *out)
{
    for (unsigned s = 0; s < seconds && !*l->interrupted; s++) {
        uint64_t until = load_now_ns() + 1000000000u, acks_before = l->ack_count;
        while (load_now_ns() < until && !*l->interrupted)
            load_sleep(l, 20);
        uint64_t since_ack_ns = l->last_ack_ns != 0 ? load_now_ns() - l->last_ack_ns : 0;
        fprintf(out, "  %8llu writes acknowledged, longest pause %llu ms\n",
                (unsigned long long)(l->ack_count - acks_before),
                (unsigned long long)((since_ack_ns > l->longest_pause_ns ? since_ack_ns
                                                                         : l->longest_pause_ns) /
                                     1000000));
        l->longest_pause_ns = 0;
    }
    return !*l->interrupted;
}

void load_begin(struct load *l)
{
    l->running = true;
    for (unsigned i = 0; i < LOAD_CALLERS; i++) {
        l->callers[i].load = l;
        l->callers[i].number = i;
        begin_next_write(&l->callers[i]);
    }
}

void load_end(struct load *l)
{
    l->running = false;
    while (flotilla_pending(l->db) > 0 && !*l->interrupted)
        (void)flotilla_wait(l->db, 100);
}

/* ---- Checking the writes ---- */

static void verify_next(struct load_caller *c);

/* Called with the value of a key whose write was acknowledged: checks it, and reads the next key. */
static void verify_done(void *user, const struct flotilla_result *r)
{
    struct load_caller *c = user;
    struct load *l = c->load;
    char key[32];
    snprintf(key, sizeof key, "demo/%08llu", (unsigned long long)c->key);
    l->verified++;
    if (r->code != FLOTILLA_OK || !r->found)
        l->missing++;
    else if (r->value.len != LOAD_VALUE || memcmp(r->value.data, key, strlen(key)) != 0)
        l->wrong++;
    verify_next(c);
}

/* Starts the read of the next key to verify; verify_done() gets the result. Keys whose write was not acknowledged
 * are skipped. */
static void verify_next(struct load_caller *c)
{
    struct load *l = c->load;
    char key[32];
    while (l->next_to_verify < l->next_key && !*l->interrupted) {
        c->key = l->next_to_verify++;
        if (!(l->acknowledged[c->key / 8] >> c->key % 8 & 1))
            continue;
        snprintf(key, sizeof key, "demo/%08llu", (unsigned long long)c->key);
        struct flotilla_op op = { .kind = FLOTILLA_OP_GET,
                                  .ns = FLOTILLA_NAMESPACE,
                                  .key = flotilla_bytes(key, strlen(key)) };
        if (flotilla_submit(l->db, &op, verify_done, c, NULL) != FLOTILLA_OK)
            l->missing++;
        return;
    }
}

/* Reads all counters. Adds 1 to l->wrong for each one that cannot be read, or shows a lost or repeated increase. */
static void verify_counters(struct load *l)
{
    for (unsigned i = 0; i < LOAD_COUNTERS; i++) {
        char key[32];
        struct flotilla_value v = { 0 };
        snprintf(key, sizeof key, "demo/counter/%u", i);
        int rc = flotilla_cas_get(l->db, FLOTILLA_NAMESPACE, FLOTILLA_TEXT(key), &v, NULL);
        bool right =
            rc == FLOTILLA_OK && load_counter_check_read(&l->callers[i].counter, v.version);
        if (right && v.found && strtoull(v.data, NULL, 10) != v.version)
            right = false; /* an increase was done twice */
        l->wrong += !right;
        flotilla_value_free(&v);
    }
}

bool load_verify(struct load *l)
{
    l->verified = 0;
    for (unsigned i = 0; i < LOAD_CALLERS; i++)
        verify_next(&l->callers[i]);
    while (flotilla_pending(l->db) > 0 && !*l->interrupted)
        (void)flotilla_wait(l->db, 100);
    verify_counters(l);
    return !*l->interrupted;
}

void load_open(struct load *l, struct flotilla *db, volatile sig_atomic_t *interrupted)
{
    *l = (struct load){ .db = db,
                        .interrupted = interrupted,
                        .acknowledged = must_calloc(1, KEYS_MAX / 8) };
}

void load_close(struct load *l)
{
    free(l->acknowledged);
}
