/* Parallel runs, their totals, and shrinking of failures. seeds.h has an overview. */
#include "sim_cluster/seeds.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "sim_process/process.h"

enum {
    JOBS_MAX = 64,
    RUN_SECONDS_MAX = 900, /* CPU time of one run; a longer one counts as failed */
    SHRINK_RUNS_MAX = 60,
    FAILURES_MAX = 10,
};

/* ---- One run in a process ----------------------------------------------------------------------------------- */

struct child {
    struct sim_process process;
    struct run_plan plan;
    const struct run_output *output;
};

static uint64_t wall_ns(void)
{
    struct timespec t;
    clock_gettime(CLOCK_MONOTONIC, &t);
    return (uint64_t)t.tv_sec * 1000000000u + (uint64_t)t.tv_nsec;
}

/* The main function of a child process: executes one run. */
static void child_run(void *arg, void *result)
{
    const struct child *c = arg;
    struct run_result *ret = result;
    uint64_t began = wall_ns();
    /* makes the trace line-buffered, so that its last lines are not lost when a failed assertion aborts the process */
    if (c->output->trace != NULL)
        setvbuf(c->output->trace, NULL, _IOLBF, 1 << 16);
    run_one(&c->plan, c->output, ret);
    ret->wall_ns = wall_ns() - began;
}

static struct child child_start(const struct run_plan *plan, const struct run_output *output)
{
    struct child c = { .plan = *plan, .output = output };
    c.process = sim_process_start(child_run, &c, sizeof(struct run_result), RUN_SECONDS_MAX);
    return c;
}

/* Waits for the end of a run. It has failed if its process ended without a result. */
static void child_end(struct child *c, struct run_result *ret)
{
    char why[200];
    if (sim_process_end(&c->process, ret, sizeof *ret, why, sizeof why))
        return;
    ret->verdict = RUN_FAILED;
    ret->ended_s = c->plan.seconds;
    snprintf(ret->why, sizeof ret->why, "%s", why);
}

static void run_in_child(const struct run_plan *plan, struct run_result *ret)
{
    static const struct run_output none = { .log = LOGGER_ERROR };
    struct child c = child_start(plan, &none);
    child_end(&c, ret);
}

/* ---- Options: parse and print -------------------------------------------------------------------------------- */

static bool find_fault(const char *name, size_t len, unsigned *ret)
{
    for (unsigned i = 0; i < NEMESIS_KINDS; i++)
        if (strlen(nemesis_name(i)) == len && memcmp(nemesis_name(i), name, len) == 0) {
            *ret = i;
            return true;
        }
    return false;
}

bool seeds_parse_faults(const char *list, uint64_t *ret, char bad[32])
{
    /* a list that begins with an exclusion starts from all kinds */
    uint64_t set = list[0] == '-' ? NEMESIS_DEFAULT_MASK : 0;
    for (const char *at = list; *at != '\0';) {
        size_t len = strcspn(at, ",");
        bool excluded = at[0] == '-';
        unsigned kind;
        if (len == 3 && memcmp(at, "all", 3) == 0) {
            set = NEMESIS_DEFAULT_MASK;
        } else if (len == 4 && memcmp(at, "none", 4) == 0) {
            set = 0;
        } else if (find_fault(at + excluded, len - excluded, &kind)) {
            set = excluded ? set & ~(UINT64_C(1) << kind) : set | UINT64_C(1) << kind;
        } else {
            snprintf(bad, 32, "%.*s", (int)len, at);
            return false;
        }
        at += len + (at[len] == ',');
    }
    *ret = set;
    return true;
}

bool seeds_parse_skip(const char *list, struct nemesis_plan *ret)
{
    for (const char *at = list; *at != '\0';) {
        char *end;
        if (*at < '0' || *at > '9')
            return false;
        unsigned long from = strtoul(at, &end, 10), to = from;
        if (*end == '-' && end[1] >= '0' && end[1] <= '9')
            to = strtoul(end + 1, &end, 10);
        if ((*end != ',' && *end != '\0') || to >= NEMESIS_ATTACKS_MAX || from > to)
            return false;
        for (unsigned long i = from; i <= to; i++)
            ret->skipped[i / 64] |= UINT64_C(1) << i % 64;
        at = end + (*end == ',');
    }
    return true;
}

static bool is_skipped(const struct nemesis_plan *p, unsigned i)
{
    return p->skipped[i / 64] >> i % 64 & 1;
}

/* Prints the option --skip of a command that repeats a run. */
static void print_skipped(const struct nemesis_plan *p, FILE *out)
{
    const char *separator = " --skip ";
    for (unsigned i = 0; i < NEMESIS_ATTACKS_MAX; i++) {
        unsigned to = i;
        if (!is_skipped(p, i))
            continue;
        while (to + 1 < NEMESIS_ATTACKS_MAX && is_skipped(p, to + 1))
            to++;
        fprintf(out, to > i ? "%s%u-%u" : "%s%u", separator, i, to);
        separator = ",";
        i = to;
    }
}

/* Prints the option --faults of a command that repeats a run. */
static void print_allowed(uint64_t allowed, FILE *out)
{
    const char *separator = " --faults ";
    if (allowed == NEMESIS_DEFAULT_MASK) /* the default */
        return;
    if (allowed == 0)
        fprintf(out, "%snone", separator);
    if ((allowed & NEMESIS_DEFAULT_MASK) ==
        NEMESIS_DEFAULT_MASK) { /* all, and some on-demand kinds */
        fprintf(out, "%sall", separator);
        allowed &= ~NEMESIS_DEFAULT_MASK;
        separator = ",";
    }
    for (unsigned i = 0; i < NEMESIS_KINDS; i++)
        if (allowed >> i & 1) {
            fprintf(out, "%s%s", separator, nemesis_name(i));
            separator = ",";
        }
}

/* Prints the command that repeats a run. */
static void print_command(const struct run_plan *p, FILE *out)
{
    fprintf(out, "flotilla sim --seed %" PRIu64, p->seed);
    if (p->nodes != RUN_NODES_DEFAULT)
        fprintf(out, " --nodes %u", p->nodes);
    if (p->joiners != 0)
        fprintf(out, " --joiners %u", p->joiners);
    if (p->is_short)
        fprintf(out, " --short");
    if (p->load != NULL)
        fprintf(out, " --load %s", p->load);
    bool is_default = p->seconds == (p->is_short ? RUN_SECONDS_SHORT : RUN_SECONDS_DEFAULT);
    if (!is_default && p->seconds % 60 == 0)
        fprintf(out, " --minutes %" PRIu64, p->seconds / 60);
    else if (!is_default)
        fprintf(out, " --seconds %" PRIu64, p->seconds);
    print_allowed(p->faults.allowed, out);
    print_skipped(&p->faults, out);
}

/* ---- Results ------------------------------------------------------------------------------------------------ */

static void print_faults(const uint64_t faults[NEMESIS_KINDS], FILE *out)
{
    fprintf(out, "  faults ");
    for (unsigned i = 0; i < NEMESIS_KINDS; i++)
        if (faults[i] > 0)
            fprintf(out, " %s %" PRIu64, nemesis_name(i), faults[i]);
    fputc('\n', out);
}

static void print_ops(const struct workload_counts *c, FILE *out)
{
    fprintf(out,
            "  ops      acknowledged %" PRIu64 " undetermined %" PRIu64 " refused %" PRIu64
            " retries %" PRIu64 " hints %" PRIu64 " drops %" PRIu64 " conflicts %" PRIu64
            " settled %" PRIu64 ";",
            c->acknowledged, c->undetermined, c->refused, c->retries, c->hints, c->drops,
            c->conflicts, c->settled);
    for (unsigned i = 0; i < SIM_CLIENT_KINDS; i++)
        fprintf(out, " %s %" PRIu64, sim_client_kind_name((enum sim_client_kind)i), c->kinds[i]);
    fputc('\n', out);
}

static void print_side_loads(const struct run_result *r, FILE *out)
{
    fprintf(out, "  checked by side loads:");
    for (unsigned kind = 0; kind < SIDE_KINDS; kind++)
        fprintf(out, " %s %" PRIu64, side_kind_name(kind), r->side[kind]);
    fprintf(out, "\n  commits that meet a fault or a region change %" PRIu64 "\n",
            r->disturbed_commits);
    if (r->changes.rounds > 0)
        fprintf(out,
                "  changes rounds %" PRIu64 " armed %" PRIu64 " gaps %" PRIu64 " standbys %" PRIu64
                " restores %" PRIu64 "\n",
                r->changes.rounds, r->changes.armed_rounds, r->changes.gaps, r->changes.standbys,
                r->changes.restores);
    sim_marks_print(&r->marks, out);
}

static void print_nodes(const struct sim_cluster_counts *c, FILE *out)
{
    fprintf(out,
            "  nodes    starts %" PRIu64 " crashes %" PRIu64 " ended %" PRIu64 " failed %" PRIu64
            " starts-refused %" PRIu64 "\n",
            c->starts, c->crashes, c->exits_clean, c->exits_failed, c->refused_starts);
}

static void print_disasters(const struct disaster_counts *c, FILE *out)
{
    if (c->losses > 0)
        fprintf(out,
                "  recover  losses %" PRIu64 " recovered %" PRIu64 " regions %" PRIu64
                " ranges-lost %" PRIu64 " interruptions %" PRIu64 "\n",
                c->losses, c->recovered, c->regions, c->ranges_lost, c->interruptions);
}

static const char *verdict_name(enum run_verdict v)
{
    return v == RUN_PASSED ? "passed" : v == RUN_FAILED ? "FAILED" : "VOID";
}

/* Returns how many times faster than real time the run was. */
static uint64_t speed(const struct run_result *r)
{
    return r->wall_ns == 0 ? 0 : r->virtual_ns / r->wall_ns;
}

/* Prints one line for a run. If it is the only run, also prints its counters. */
static void print_result(const struct run_plan *p, const struct run_result *r, bool only_run,
                         FILE *out)
{
    uint64_t s = r->virtual_ns / 1000000000u;
    fprintf(out,
            "seed %" PRIu64 "  virtual %" PRIu64 ":%02" PRIu64 " (%" PRIu64 "x)  events %" PRIu64
            "  acknowledged %" PRIu64 "  undetermined %" PRIu64 "  attacks %u  hash %016" PRIx64
            "  %s\n",
            p->seed, s / 60, s % 60, speed(r), r->events, r->ops.acknowledged, r->ops.undetermined,
            r->attacks, r->hash, verdict_name(r->verdict));
    if (only_run) {
        print_ops(&r->ops, out);
        print_side_loads(r, out);
        print_disasters(&r->disaster, out);
        print_nodes(&r->nodes, out);
        print_faults(r->faults, out);
    }
    if (r->verdict != RUN_PASSED)
        fprintf(out, "%s: %s\n", verdict_name(r->verdict), r->why);
    fflush(out);
}

/* Adds each counter of one struct to the same counter of another. The structs have only fields of type uint64_t. */
static void add_counts(uint64_t *to, const uint64_t *from, size_t size)
{
    for (size_t i = 0; i < size / sizeof *to; i++)
        to[i] += from[i];
}

struct sum {
    struct run_result all; /* only its counters are used */
    uint64_t passed, failed, void_runs;
    uint64_t drawn_kinds; /* bit set of the kinds of attack in the swarm of at least one seed */
};

static void sum_add(struct sum *s, const struct run_result *r)
{
    add_counts((uint64_t *)&s->all.ops, (const uint64_t *)&r->ops, sizeof r->ops);
    add_counts((uint64_t *)&s->all.nodes, (const uint64_t *)&r->nodes, sizeof r->nodes);
    add_counts((uint64_t *)&s->all.disaster, (const uint64_t *)&r->disaster, sizeof r->disaster);
    add_counts((uint64_t *)&s->all.unchecked, (const uint64_t *)&r->unchecked, sizeof r->unchecked);
    add_counts(s->all.side, r->side, sizeof r->side);
    add_counts(s->all.marks.fired, r->marks.fired, sizeof r->marks);
    add_counts(&s->all.changes.rounds, &r->changes.rounds, sizeof r->changes);
    add_counts(s->all.faults, r->faults, sizeof r->faults);
    s->all.virtual_ns += r->virtual_ns;
    s->all.disturbed_commits += r->disturbed_commits;
    s->all.events += r->events;
    *(r->verdict == RUN_PASSED   ? &s->passed
      : r->verdict == RUN_FAILED ? &s->failed
                                 : &s->void_runs) += 1;
}

/* ---- Shrinking ---------------------------------------------------------------------------------------------- */

struct shrinker {
    struct run_plan plan; /* the smallest failing run so far */
    struct run_result result;
    unsigned runs;
};

/* Executes a smaller run. If it fails too, keeps it as the smallest one and returns true. */
static bool still_fails(struct shrinker *s, const struct run_plan *smaller)
{
    struct run_result r;
    if (s->runs++ >= SHRINK_RUNS_MAX)
        return false;
    run_in_child(smaller, &r);
    if (r.verdict != RUN_FAILED)
        return false;
    s->plan = *smaller;
    s->result = r;
    return true;
}

/* Shortens a failing run. First tries to end it right after the failure. Then tries to cut off half of its time, a
 * quarter, and so on. This search stops when half of SHRINK_RUNS_MAX runs are used. */
static void shrink_time(struct shrinker *s)
{
    struct run_plan smaller = s->plan;
    smaller.seconds = s->result.ended_s + 1;
    if (smaller.seconds < s->plan.seconds)
        (void)still_fails(s, &smaller);
    for (uint64_t step = s->plan.seconds / 2; step > 0 && s->runs < SHRINK_RUNS_MAX / 2;
         step /= 2) {
        smaller = s->plan;
        smaller.seconds -= step;
        if (smaller.seconds > 0)
            (void)still_fails(s, &smaller);
    }
}

/* Leaves out the kinds of attack that are not in the swarm (the kinds that the seed uses). Then tries the run without
 * each remaining kind, one at a time. */
static void shrink_kinds(struct shrinker *s)
{
    /* swarm 0 means unknown: the run's process ended without a result */
    if (s->result.swarm != 0)
        s->plan.faults.allowed &= s->result.swarm;
    for (unsigned i = 0; i < NEMESIS_KINDS; i++) {
        struct run_plan smaller = s->plan;
        smaller.faults.allowed &= ~(UINT64_C(1) << i);
        if (smaller.faults.allowed != s->plan.faults.allowed)
            (void)still_fails(s, &smaller);
    }
}

/* Tries to skip each half of the attacks, then each quarter, and so on down to single attacks. */
static void shrink_attacks(struct shrinker *s)
{
    unsigned n = s->result.attacks < NEMESIS_ATTACKS_MAX ? s->result.attacks : NEMESIS_ATTACKS_MAX;
    for (unsigned size = (n + 1) / 2; size >= 1; size /= 2)
        for (unsigned from = 0; from < n; from += size) {
            struct run_plan smaller = s->plan;
            bool skips_more = false;
            for (unsigned i = from; i < from + size && i < n; i++) {
                skips_more |= !is_skipped(&smaller.faults, i);
                smaller.faults.skipped[i / 64] |= UINT64_C(1) << i % 64;
            }
            if (skips_more)
                (void)still_fails(s, &smaller);
        }
}

/* Prints the command that repeats a failed run. With plan->shrink, also looks for a smaller run that fails. */
static void report_failure(const struct seeds_plan *plan, const struct run_plan *failed,
                           const struct run_result *result, FILE *out)
{
    struct shrinker s = { .plan = *failed, .result = *result };
    fprintf(out, "  repeat:  ");
    print_command(failed, out);
    fprintf(out, " --trace\n");
    fflush(out);
    if (!plan->shrink)
        return;
    shrink_time(&s);
    shrink_kinds(&s);
    shrink_time(&s);
    shrink_attacks(&s);
    fprintf(out, "  smaller: ");
    print_command(&s.plan, out);
    fprintf(out, " --trace\n           %s\n", s.result.why);
    fflush(out);
}

/* ---- All runs ------------------------------------------------------------------------------------------------ */

/* Repeats the run if plan->repeat_every selects its seed. If the hash or the verdict differs, the run has failed. */
static void check_repeats(const struct seeds_plan *plan, const struct run_plan *p,
                          struct run_result *r)
{
    struct run_result again;
    if (plan->repeat_every == 0 || (p->seed - plan->first.seed) % plan->repeat_every != 0 ||
        r->verdict == RUN_FAILED)
        return;
    run_in_child(p, &again);
    if (again.hash == r->hash && again.verdict == r->verdict)
        return;
    r->verdict = RUN_FAILED;
    snprintf(r->why, sizeof r->why,
             "two runs of the seed have different hashes, %016" PRIx64 " and %016" PRIx64, r->hash,
             again.hash);
}

/* Prints the kinds of attack that were in the swarm of some seed, but never took effect. */
static void print_ineffective_kinds(const struct sum *s, FILE *out)
{
    bool any = false;
    for (unsigned i = 0; i < NEMESIS_KINDS; i++)
        if ((s->drawn_kinds >> i & 1) && s->all.faults[i] == 0) {
            fprintf(out, "%s%s", any ? " " : "  never    ", nemesis_name(i));
            any = true;
        }
    if (any)
        fputc('\n', out);
}

/* Prints the totals if there were several runs. Returns the exit code. */
static int print_summary(const struct seeds_plan *plan, struct sum *s, FILE *out)
{
    if (plan->count > 1) {
        fprintf(out, "total: seeds %" PRIu64 ", virtual minutes %" PRIu64 ", events %" PRIu64 "\n",
                s->passed + s->failed + s->void_runs, s->all.virtual_ns / 60000000000u,
                s->all.events);
        print_ops(&s->all.ops, out);
        print_side_loads(&s->all, out);
        print_disasters(&s->all.disaster, out);
        print_nodes(&s->all.nodes, out);
        print_faults(s->all.faults, out);
        print_ineffective_kinds(s, out);
    }
    bool is_checked = unchecked_report(&s->all.unchecked, out);
    if (plan->count > 1)
        fprintf(out, "%" PRIu64 " passed, %" PRIu64 " failed, %" PRIu64 " void\n", s->passed,
                s->failed, s->void_runs);
    return s->failed > 0 || !is_checked ? RUN_FAILED : s->void_runs > 0 ? RUN_VOID : RUN_PASSED;
}

int seeds_run(const struct seeds_plan *plan, FILE *out)
{
    struct child children[JOBS_MAX];
    unsigned jobs = plan->jobs < 1 ? 1 : plan->jobs > JOBS_MAX ? JOBS_MAX : plan->jobs;
    uint64_t started = 0, ended = 0;
    struct sum sum = { 0 };
    fprintf(out, "flotilla sim: %" PRIu64 " seeds from %" PRIu64 "; ", plan->count,
            plan->first.seed);
    print_command(&plan->first, out);
    fputc('\n', out);
    /* `children` is a ring of the running processes; they are awaited in the order of their seeds */
    while (ended < plan->count && sum.failed < FAILURES_MAX) {
        for (; started < plan->count && started < ended + jobs; started++) {
            struct run_plan p = plan->first;
            p.seed += started;
            children[started % jobs] = child_start(&p, &plan->output);
        }
        struct child *c = &children[ended++ % jobs];
        struct run_result r;
        child_end(c, &r);
        check_repeats(plan, &c->plan, &r);
        print_result(&c->plan, &r, plan->count == 1, out);
        sum_add(&sum, &r);
        sum.drawn_kinds |= r.swarm & plan->first.faults.allowed;
        if (r.verdict == RUN_FAILED)
            report_failure(plan, &c->plan, &r, out);
    }
    for (; ended < started; ended++) /* too many failures: stop the remaining runs */
        sim_process_kill(&children[ended % jobs].process);
    return print_summary(plan, &sum, out);
}
