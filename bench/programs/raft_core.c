/* raft_core: the Raft core alone, on one processor core. Three members of a group in one process exchange messages in
 * memory; payloads of 128 bytes are copied into each member's log; there is no disk and no network.
 *
 *   raft_core [SECONDS]      CPU time of each measurement (default 2)
 *
 * The rows of the output:
 *
 *   one      entries committed per second, with one entry in each call of raft_propose()
 *   batch    the same with 64 in each call
 *   idle     memory of an idle member after raft_trim()
 *   ticks    10,000 idle groups of three members: every member gets every tick
 *   due      the same groups: a timer wheel gives ticks only to members whose raft_deadline() has come
 *   asleep   the same as `due`, while all groups sleep (raft_sleep)
 *   quiet    number of groups that have fallen asleep
 *
 * Rates are per second of CPU time of this process, so that other load on the machine does not distort them. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "raft/raft.h"

enum {
    MEMBERS = 3,
    PAYLOAD = 128,
    RING = 1 << 15, /* capacity of a member's log, a ring buffer, in entries */
    KEEP = 5000,    /* entries that stay when the log is compacted */
    BATCH = 64,
    GROUPS = 10000,
    HEARTBEAT = 3,
    WHEEL = 64 /* slots of the timer wheel, one per tick; no deadline is further away */
};

/* An entry of a member's log. */
struct slot {
    raft_term term;
    uint32_t len;
    uint8_t type;
    uint8_t data[PAYLOAD];
};

struct group;
struct member {
    struct raft *r;
    struct slot *log; /* entry i is at i % RING; NULL in idle groups, which store no payloads */
    struct group *g;
    uint64_t applied, compacted;
    struct member *next;     /* next member due at the same tick */
    uint64_t ticks_reported; /* number of ticks that were passed to raft_tick() */
};

struct group {
    struct member m[MEMBERS];
    uint64_t now; /* current tick */
};

static void die(const char *why)
{
    fprintf(stderr, "raft_core: %s\n", why);
    exit(1);
}

static double cpu_seconds(void)
{
    struct timespec t;
    clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &t);
    return (double)t.tv_sec + (double)t.tv_nsec / 1e9;
}

/* ---- A member's log ---- */

static void log_append(void *ctx, const struct raft_ent *ents, uint32_t n)
{
    struct member *m = ctx;
    for (uint32_t i = 0; m->log != NULL && i < n; i++) {
        struct slot *s = &m->log[ents[i].index % RING];
        s->term = ents[i].term;
        s->type = ents[i].type;
        s->len = ents[i].len;
        if (s->len > 0)
            memcpy(s->data, ents[i].data, s->len);
    }
}

/* Returns how many of the entries [lo, hi) fit into `max` bytes, but at least one. Sets `*bytes` to their size. */
static uint32_t log_fit(void *ctx, raft_id to, raft_index lo, raft_index hi, uint64_t max,
                        uint64_t *bytes)
{
    (void)to;
    const struct member *m = ctx;
    uint32_t n = 0;
    *bytes = 0;
    for (; lo + n < hi; n++) {
        uint32_t len = m->log != NULL ? m->log[(lo + n) % RING].len : 0;
        if (n > 0 && *bytes + len > max)
            break;
        *bytes += len;
    }
    return n;
}

/* Offers no snapshot. None is needed: every member receives each entry before compaction removes it. */
static bool log_snapshot(void *ctx, raft_id to, struct raft_snap *ret)
{
    (void)ctx, (void)to, (void)ret;
    return false;
}

/* ---- Running a group ---- */

/* Calls raft_tick() with the number of ticks that have passed since its last call. */
static void update_ticks(struct member *m)
{
    if (m->g->now == m->ticks_reported)
        return;
    raft_tick(m->r, (uint32_t)(m->g->now - m->ticks_reported));
    m->ticks_reported = m->g->now;
}

/* Passes a message and its log entries to the receiver. */
static void deliver(struct member *from, const struct raft_msg *out)
{
    static struct raft_ent ents[RING];
    struct raft_msg m = *out;
    struct member *to = &from->g->m[m.to - 1];
    for (uint32_t i = 0; i < m.nents; i++) {
        const struct slot *s = from->log != NULL ? &from->log[(m.first + i) % RING] : NULL;
        raft_term term = 0; /* without a stored log, the Raft core knows the entry's term */
        if (s == NULL && !raft_term_of(from->r, m.first + i, &term))
            die("an entry is missing");
        ents[i] = (struct raft_ent){ .index = m.first + i, .term = s != NULL ? s->term : term };
        if (s != NULL) {
            ents[i].len = s->len;
            ents[i].type = s->type;
            ents[i].data = s->data;
        }
    }
    m.ents = ents;
    update_ticks(to);
    if (raft_step(to->r, &m) != ERR_OK)
        die("a message was refused");
}

/* Delivers the messages of a Ready, applies its entries, and compacts a long log. Returns false if there is no
 * Ready. */
static bool handle_ready(struct member *m)
{
    if (!raft_has_ready(m->r))
        return false;
    const struct raft_ready *rd = raft_ready(m->r);
    for (uint32_t i = 0; i < rd->nmsgs; i++)
        deliver(m, &rd->msgs[i]);
    if (rd->committed.hi > rd->committed.lo)
        m->applied = rd->committed.hi - 1;
    raft_advance(m->r);
    if (m->log != NULL && m->applied > m->compacted + RING / 2) {
        if (raft_compacted(m->r, m->applied - KEEP) != ERR_OK)
            die("the log cannot be compacted");
        m->compacted = m->applied - KEEP;
    }
    return true;
}

/* Handles the Readys of all members until there are none. */
static void run_until_idle(struct group *g)
{
    for (bool busy = true; busy;) {
        busy = false;
        for (unsigned i = 0; i < MEMBERS; i++)
            busy = handle_ready(&g->m[i]) || busy;
    }
}

/* Opens a group and makes its first member the leader. `payloads`: the members store the data of log entries. */
static void group_open(struct group *g, uint64_t seed, bool payloads)
{
    struct raft_conf conf = { .n = MEMBERS, .voters = (1u << MEMBERS) - 1 };
    for (unsigned i = 0; i < MEMBERS; i++)
        conf.id[i] = i + 1;
    for (unsigned i = 0; i < MEMBERS; i++) {
        struct member *m = &g->m[i];
        *m = (struct member){ .g = g, .applied = 1 };
        if (payloads && (m->log = calloc(RING, sizeof *m->log)) == NULL)
            die("no memory");
        struct raft_cfg cfg = { .id = i + 1,
                                .seed = seed,
                                .election_tick = 10,
                                .heartbeat_tick = HEARTBEAT,
                                .flags = RAFT_PREVOTE | RAFT_CHECK_QUORUM | RAFT_GATHER,
                                .max_msg_bytes = 1 << 20,
                                .max_inflight_msgs = 1024,
                                .log = { log_append, log_fit, log_snapshot, m } };
        struct raft_boot boot = { .hs = { .term = 1, .commit = 1 },
                                  .snap = { .index = 1, .term = 1, .conf = conf } };
        if (raft_open(&cfg, &boot, &m->r) != ERR_OK)
            die("a group does not open");
    }
    if (raft_campaign(g->m[0].r) != ERR_OK)
        die("no campaign");
    run_until_idle(g);
    struct raft_status s;
    raft_status(g->m[0].r, &s);
    if (s.role != RAFT_LEADER)
        die("no leader");
}

static void group_close(struct group *g)
{
    for (unsigned i = 0; i < MEMBERS; i++) {
        raft_close(g->m[i].r);
        free(g->m[i].log);
    }
}

/* ---- Measurements ---- */

/* Measures how many entries a group commits per second if each call proposes `batch` of them. */
static void measure_commits(unsigned batch, double seconds)
{
    static const uint8_t data[PAYLOAD];
    struct group *g = calloc(1, sizeof *g);
    if (g == NULL)
        die("no memory");
    group_open(g, /* seed */ 1, /* payloads */ true);
    /* two rounds: a short one to warm up, then the one that is printed */
    for (int warming_up = 1; warming_up >= 0; warming_up--) {
        double start = cpu_seconds(), now = start;
        uint64_t before = g->m[0].applied;
        while (now - start < (warming_up ? seconds / 4 : seconds)) {
            for (unsigned i = 0; i < 1024; i += batch) {
                struct raft_ent ents[BATCH];
                for (unsigned k = 0; k < batch; k++)
                    ents[k] = (struct raft_ent){ .data = data, .len = PAYLOAD };
                if (raft_propose(g->m[0].r, ents, batch) != ERR_OK)
                    die("a proposal was refused");
                run_until_idle(g);
            }
            now = cpu_seconds();
        }
        uint64_t n = g->m[0].applied - before;
        if (!warming_up)
            printf("%-6s %10.0f entries committed/s of %d bytes\n", batch == 1 ? "one" : "batch",
                   (double)n / (now - start), PAYLOAD);
    }
    for (unsigned i = 1; i < MEMBERS; i++)
        if (g->m[i].applied + 1 < g->m[0].applied)
            die("a follower is behind");
    group_close(g);
    free(g);
}

/* Adds a member to the timer wheel, in the slot of its deadline. As in a node, raft_tick() is not called for each tick,
 * but only when this slot is reached or the member gets a message.
 *
 * A heartbeat postpones a follower's deadline without moving the follower in the wheel. So most followers have nothing
 * to do when their slot is reached, and are just added again with the new deadline. */
static void wheel_add(struct member *m, struct member *wheel[WHEEL])
{
    uint32_t deadline = raft_deadline(m->r);
    if (deadline == UINT32_MAX) /* no deadline: the member sleeps */
        return;
    struct member **slot = &wheel[(m->g->now + deadline) % WHEEL];
    m->next = *slot;
    *slot = m;
}

/* Measures the CPU time of a tick if raft_tick() is called only for the members that are due. Prints a row that begins
 * with `name`. */
static void wheel_run(struct group *groups, double seconds, const char *name)
{
    static struct member *wheel[WHEEL];
    uint64_t ticks = 0, woken = 0;
    memset(wheel, 0, sizeof wheel);
    for (unsigned i = 0; i < GROUPS; i++)
        for (unsigned k = 0; k < MEMBERS; k++) {
            groups[i].now = 0;
            groups[i].m[k].ticks_reported = 0;
            wheel_add(&groups[i].m[k], wheel);
        }
    double start = cpu_seconds(), now = start;
    while (now - start < seconds && ticks < 100000000) {
        ticks++;
        struct member *due = wheel[ticks % WHEEL];
        wheel[ticks % WHEEL] = NULL;
        while (due != NULL) {
            struct member *m = due;
            due = m->next;
            m->g->now = ticks;
            update_ticks(m);
            run_until_idle(m->g);
            wheel_add(m, wheel);
            woken++;
        }
        /* If all groups sleep, reading the clock costs more than a tick. Read it rarely, or it distorts the result. */
        if (woken > 0 || ticks % 1000000 == 0)
            now = cpu_seconds();
    }
    now = cpu_seconds();
    printf(
        "%-6s %10.1f ticks/s of all %d groups by their deadlines, %.0f of %d members woken a tick: "
        "%.2f %% of a core at 100 ms a tick\n",
        name, (double)ticks / (now - start), GROUPS, (double)woken / (double)ticks,
        GROUPS * MEMBERS, 1000 * (now - start) / (double)ticks);
}

/* Measures the memory of idle groups, and the CPU time that their ticks take. */
static void measure_idle(double seconds)
{
    struct group *groups = calloc(GROUPS, sizeof *groups);
    if (groups == NULL)
        die("no memory");
    size_t bytes = 0;
    for (unsigned i = 0; i < GROUPS; i++) {
        group_open(&groups[i], i, /* payloads */ false);
        for (unsigned k = 0; k < MEMBERS; k++) {
            struct raft_status s;
            raft_trim(groups[i].m[k].r);
            raft_status(groups[i].m[k].r, &s);
            if (s.bytes > bytes)
                bytes = s.bytes;
        }
    }
    printf("idle   %10zu bytes a member of a group of three, at most\n", bytes);

    /* Warm-up, not measured: gives every member HEARTBEAT ticks, so that it reallocates what raft_trim() has freed. */
    for (unsigned i = 0; i < GROUPS * MEMBERS * HEARTBEAT; i++) {
        raft_tick(groups[i / MEMBERS % GROUPS].m[i % MEMBERS].r, 1);
        run_until_idle(&groups[i / MEMBERS % GROUPS]);
    }
    double start = cpu_seconds(), now = start;
    uint64_t ticks = 0;
    for (; now - start < seconds; ticks++, now = cpu_seconds())
        for (unsigned i = 0; i < GROUPS; i++) {
            for (unsigned k = 0; k < MEMBERS; k++)
                raft_tick(groups[i].m[k].r, 1);
            run_until_idle(&groups[i]);
        }
    printf("ticks  %10.1f/s of all %d groups, every member ticked\n", (double)ticks / (now - start),
           GROUPS);

    wheel_run(groups, seconds, "due");

    /* Puts all groups to sleep, and measures the timer wheel again. */
    unsigned asleep = 0;
    for (unsigned i = 0; i < GROUPS; i++) {
        /* sends a heartbeat: a group sleeps only if all members have responded recently */
        raft_tick(groups[i].m[0].r, HEARTBEAT);
        run_until_idle(&groups[i]);
        asleep += raft_sleep(groups[i].m[0].r) == ERR_OK;
        run_until_idle(&groups[i]);
    }
    wheel_run(groups, seconds, "asleep");
    printf("quiet  %10u of %d groups fell asleep\n", asleep, GROUPS);
    for (unsigned i = 0; i < GROUPS; i++)
        group_close(&groups[i]);
    free(groups);
}

int main(int argc, char **argv)
{
    double seconds = argc > 1 ? strtod(argv[1], NULL) : 2;
    if (seconds <= 0 || argc > 2) {
        fprintf(stderr, "usage: raft_core [SECONDS]\n");
        return 2;
    }
    measure_commits(1, seconds);
    measure_commits(BATCH, seconds);
    measure_idle(seconds);
    return 0;
}
