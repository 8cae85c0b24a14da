/* One member of a Raft group gets arbitrary messages. In between there are ticks, proposals, configuration changes,
 * reads and compactions. Each Ready is handled as raft.h requires. The member may become broken (raft_broken()), but
 * the process must not crash, and no assertion of check.c may fail.
 *
 *   two bytes    the member's flags (enum raft_flags), and whether it was restarted
 *   operations   each one is a byte for its kind, and the bytes that this kind reads
 *
 * Most numbers in messages are close to those of the member (its term, commit index, last index). The others are very
 * small or very large. */
#include "raft/raft.h"

#include "fuzz.h"

enum { ENTS_MAX = 6, STEPS_MAX = 400, OUT_MAX = 64 };

struct input {
    const uint8_t *at, *end;
};

static uint8_t next_byte(struct input *in)
{
    return in->at < in->end ? *in->at++ : 0;
}

struct fixture {
    struct raft *r;
    bool async;
    raft_index last;                  /* index of the last entry that log_append() got */
    struct raft_msg pending[OUT_MAX]; /* responses of the storage threads, not yet delivered */
    unsigned pending_count;
};

/* Checks that the member appends consecutive entries to its log. */
static void log_append(void *ctx, const struct raft_ent *ents, uint32_t n)
{
    struct fixture *f = ctx;
    FUZZ_CHECK(n > 0);
    for (uint32_t i = 1; i < n; i++)
        FUZZ_CHECK(ents[i].index == ents[0].index + i);
    f->last = ents[n - 1].index;
}

/* Raft asks how many of the entries from `lo` to `hi` - 1 fit into `max` bytes, and for their size (`*bytes`). No
 * payload is stored here, so both answers are arbitrary: the formulas only make them vary. */
static uint32_t log_fit(void *ctx, raft_id to, raft_index lo, raft_index hi, uint64_t max,
                        uint64_t *bytes)
{
    (void)to;
    FUZZ_CHECK(lo < hi);
    (void)ctx, (void)max;
    *bytes = lo % 3;
    return lo % 7 == 0 ? 1 : (uint32_t)(hi - lo);
}

/* Returns a configuration with four voters. Bit 0 of `bits` makes it a joint configuration. If bit 1 is set too, it has
 * `auto_leave`. Bit 2 makes it invalid. */
static struct raft_conf conf_of(uint8_t bits)
{
    struct raft_conf c = { 0 };
    for (unsigned id = 1; id <= 4; id++) {
        c.voters |= (uint16_t)(1u << c.n);
        c.id[c.n++] = id;
    }
    if (bits & 1)
        c.outgoing = 7; /* a bit mask: the first three members */
    c.auto_leave = (bits & 3) == 3;
    if (bits & 4)
        c.learners = c.voters; /* invalid: no learner may be a voter */
    return c;
}

/* Sets `ret` to a snapshot of the applied entries. False: there is none. */
static bool log_snapshot(void *ctx, raft_id to, struct raft_snap *ret)
{
    (void)to;
    struct fixture *f = ctx;
    struct raft_status s;
    raft_status(f->r, &s);
    *ret = (struct raft_snap){ .index = s.applied, .conf = s.conf };
    return s.applied > 0 && raft_term_of(f->r, s.applied, &ret->term);
}

/* Takes a number from the input: in most cases one close to `target`, else a very small or very large one. */
static uint64_t near_value(struct input *in, uint64_t target)
{
    uint8_t b = next_byte(in);
    if (b < 200) /* from target - 3 to target + 3, but not below 0 */
        return target + b % 7 < 3 ? 0 : target + b % 7 - 3;
    if (b < 230) /* from 0 to 29 */
        return b - 200;
    return b == 255 ? UINT64_MAX : UINT64_MAX - b;
}

/* Passes a message to the member. The input chooses its fields. */
static void step_random_message(struct fixture *f, struct input *in)
{
    struct raft_status s;
    struct raft_ent ents[ENTS_MAX];
    struct raft_snap snap;
    raft_status(f->r, &s);
    struct raft_msg m = { .type = next_byte(in) % (RAFT_MSG_TYPES + 1) };
    uint8_t bits = next_byte(in);
    m.reject = bits & 1;
    m.forced = bits & 2;
    m.from = (bits >> 2) % 8;
    m.to = 1; /* the member's id */
    m.term = near_value(in, s.term);
    m.log_term = near_value(in, s.term);
    m.index = near_value(in, bits & 0x80 ? s.commit : s.last);
    m.commit = near_value(in, s.commit);
    m.hint = near_value(in, s.last);
    m.commit_term = bits & 0x40 ? near_value(in, s.term) : 0;
    m.ctx = near_value(in, 3);
    if (m.type == RAFT_MSG_APP || m.type == RAFT_MSG_PROP) {
        raft_term term = m.log_term;
        m.nents = next_byte(in) % (ENTS_MAX + 1);
        for (uint32_t i = 0; i < m.nents; i++) {
            uint8_t how = next_byte(in); /* 255 gives the entry a wrong term, 254 a wrong index */
            term += how % 4 == 0;
            ents[i] = (struct raft_ent){ .term = how == 255 ? 0 : term,
                                         .index = how == 254 ? 1 : m.index + 1 + i,
                                         .type = how % 5 == 0 ? RAFT_ENT_CONF : RAFT_ENT_NORMAL,
                                         .data = "\0\0\0",
                                         .len = 3 };
        }
        m.ents = bits == 255 ? NULL : ents; /* 255: the entries are missing */
    }
    if (m.type == RAFT_MSG_SNAP && bits != 255) {
        snap = (struct raft_snap){ .index = m.index,
                                   .term = m.log_term,
                                   .conf = conf_of(next_byte(in)) };
        m.snap = &snap;
    }
    (void)!raft_step(f->r, &m);
}

/* Delivers the next `n` responses of the storage threads, in order. */
static void run_storage_threads(struct fixture *f, unsigned n)
{
    for (; n > 0 && f->pending_count > 0; n--) {
        struct raft_msg m = f->pending[0];
        memmove(f->pending, f->pending + 1, --f->pending_count * sizeof m);
        (void)!raft_step(f->r, &m);
    }
}

/* Handles a Ready as raft.h requires. In asynchronous mode a Ready has messages for the storage threads, and each
 * carries the responses to send when its work is done. There are no such threads here: the responses that are addressed
 * to this member (id 1) are queued, and run_storage_threads() delivers them later. */
static void handle_ready(struct fixture *f, struct input *in)
{
    if (!raft_has_ready(f->r))
        return;
    /* makes room for the responses of this Ready */
    if (f->async && f->pending_count + 24 > OUT_MAX)
        run_storage_threads(f, OUT_MAX);
    const struct raft_ready *rd = raft_ready(f->r);
    FUZZ_CHECK(rd->ents.lo <= rd->ents.hi && rd->committed.lo <= rd->committed.hi);
    for (uint32_t i = 0; i < rd->nmsgs; i++) {
        const struct raft_msg *m = &rd->msgs[i];
        FUZZ_CHECK(m->type < RAFT_MSG_TYPES && m->to != RAFT_NONE);
        if (m->type == RAFT_MSG_APP)
            FUZZ_CHECK(m->nents == 0 || m->first == m->index + 1);
        for (uint32_t k = 0; k < m->nresp && f->pending_count < OUT_MAX; k++)
            if (m->resp[k].to == 1) {
                f->pending[f->pending_count] = m->resp[k];
                f->pending[f->pending_count++].snap = NULL;
            }
    }
    uint8_t how = next_byte(in);
    /* In one of four cases, applies a configuration change for each committed entry, whatever the entry contains. Bits
     * of `how`: 2 is the number of changes, 3 and 4 are the kind, 5 to 7 choose the member. */
    for (raft_index i = rd->committed.lo; how % 4 == 0 && i < rd->committed.hi; i++) {
        struct raft_cc cc = { .n = (uint8_t)(how >> 2 & 1),
                              .change = { { (enum raft_cc_kind)(how >> 3 & 3), 2 + (how >> 5) } } };
        (void)!raft_apply_conf(f->r, &cc, NULL);
    }
    raft_advance(f->r);
}

/* Calls a function of raft.h that the input chooses, and checks the state afterwards. */
static void run_operation(struct fixture *f, struct input *in)
{
    struct raft_ent ent = { .data = "payload", .len = 7 };
    struct raft_status s;
    uint8_t kind = next_byte(in);
    switch (kind % 16) {
    case 0:
        raft_tick(f->r, next_byte(in) % 32);
        break;
    case 1:
        (void)!raft_propose(f->r, &ent, 1);
        break;
    case 2: {
        struct raft_cc cc = { .transition = (enum raft_cc_transition)(kind >> 6), .n = 1 };
        cc.change[0].kind = (enum raft_cc_kind)(next_byte(in) % 4);
        cc.change[0].id = next_byte(in) % 6;
        (void)!raft_propose_conf(f->r, &cc, (struct bytes){ 0 });
        break;
    }
    case 3:
        (void)!raft_read_index(f->r, /* ctx */ kind);
        break;
    case 4:
        (void)!raft_campaign(f->r);
        break;
    case 5:
        (void)!raft_transfer(f->r, next_byte(in) % 6);
        break;
    case 6:
        raft_unreachable(f->r, next_byte(in) % 6);
        raft_snap_done(f->r, next_byte(in) % 6, /* ok */ kind & 16);
        break;
    case 7:
        raft_status(f->r, &s);
        (void)!raft_compacted(f->r, near_value(in, s.applied));
        break;
    case 8:
        raft_trim(f->r);
        raft_kick(f->r, next_byte(in) % 6);
        break;
    case 9:
        (void)!raft_forget_leader(f->r);
        break;
    case 10:
    case 11:
        handle_ready(f, in);
        run_storage_threads(f, next_byte(in) % 4);
        break;
    case 12:
        if (kind & 16)
            (void)!raft_sleep(f->r);
        else
            raft_wake(f->r, /* leader_lost */ kind & 32);
        break;
    default:
        step_random_message(f, in);
    }
    raft_status(f->r, &s);
    FUZZ_CHECK(s.broken || (s.applied <= s.commit && s.commit <= s.last));
    FUZZ_CHECK(raft_deadline(f->r) > 0);
}

/* Opens a member that has a short log, and runs the operations that the input lists. */
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    struct input in = { data, data + len };
    struct raft_run runs[] = { { .last = 4, .term = 1 },
                               { .last = 5, .term = 2, .conf = true },
                               { .last = 7, .term = 2 } };
    struct raft_boot boot = { .hs = { .term = 3, .commit = 4 }, .runs = runs, .nruns = 3 };
    unsigned flags = next_byte(&in), second_byte = next_byte(&in);
    flags |= (second_byte & 3) << 8; /* bits 8 and 9 of the flags */
    boot.restarted = second_byte & 4;
    flags |= second_byte & 128 ? RAFT_APPEND_ROUNDS : 0;
    struct fixture f = { .async = flags & RAFT_ASYNC };
    if (flags & RAFT_LEASE_READ) /* leases need CHECK_QUORUM */
        flags |= RAFT_CHECK_QUORUM;
    struct raft_cfg cfg = { .id = 1,
                            .election_tick = 10,
                            .heartbeat_tick = 3,
                            .flags = flags,
                            .max_inflight_msgs = 2,
                            .max_apply_bytes = 4,
                            .max_unapplied = 100,
                            .log = { log_append, log_fit, log_snapshot, &f } };
    boot.snap.conf = conf_of(0);
    FUZZ_CHECK(raft_open(&cfg, &boot, &f.r) == ERR_OK);
    for (unsigned i = 0; i < STEPS_MAX && in.at < in.end; i++)
        run_operation(&f, &in);
    raft_close(f.r);
    return 0;
}
