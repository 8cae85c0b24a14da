/* Runs many storms, each in its own process, several at the same time. A failure is reported with the command that
 * repeats it. */
#include <inttypes.h>
#include <string.h>
#include <time.h>

#include "sim_process/process.h"
#include "sim_storm/storm.h"

enum {
    JOBS_MAX = 64,
    RUN_SECONDS_MAX = 300, /* of CPU time */
    PROGRESS_SECONDS = 10, /* seconds between two lines of progress */
    TWICE_EVERY = 50,      /* one of this many seeds is run twice: both runs must be equal */
};

struct job {
    uint64_t seed;
    bool is_short;
    FILE *trace;
    struct sim_process process;
};

/* Runs in the child process of a job. */
static void run(void *arg, void *result)
{
    const struct job *job = arg;
    if (job->trace != NULL)
        /* write each line at once: a process that an assertion aborts does not flush its buffers */
        setvbuf(job->trace, NULL, _IOLBF, 1 << 16);
    storm_run(job->seed, job->is_short, job->trace, result);
}

static void start(struct job *job)
{
    job->process = sim_process_start(run, job, sizeof(struct storm_result), RUN_SECONDS_MAX);
}

/* Waits until the run of the job has ended. A run that has crashed or took too long becomes a failure in `ret`. */
static void finish(struct job *job, struct storm_result *ret)
{
    char why[200];
    if (sim_process_end(&job->process, ret, sizeof *ret, why, sizeof why))
        return;
    ret->verdict = STORM_FAILED;
    snprintf(ret->why, sizeof ret->why, "%s", why);
}

/* Runs the job's seed a second time, unless its result `ret` is a failure. If the second hash or verdict differs from
 * the first, `ret` becomes a failure. */
static void check_deterministic(const struct job *job, struct storm_result *ret)
{
    struct job again = { .seed = job->seed, .is_short = job->is_short };
    struct storm_result other;
    if (ret->verdict == STORM_FAILED)
        return;
    start(&again);
    finish(&again, &other);
    if (other.hash == ret->hash && other.verdict == ret->verdict)
        return;
    ret->verdict = STORM_FAILED;
    if (other.verdict == STORM_FAILED)
        snprintf(ret->why, sizeof ret->why, "the second run failed: %s", other.why);
    else
        snprintf(ret->why, sizeof ret->why,
                 "two runs have two hashes, %016" PRIx64 " and %016" PRIx64, ret->hash, other.hash);
}

static void print_counts(const struct storm_counts *c, FILE *out)
{
    fprintf(out,
            "  acknowledged %" PRIu64 " refused %" PRIu64 " undetermined %" PRIu64
            " repeated %" PRIu64 " exactly-once %" PRIu64 " system %" PRIu64 "\n"
            "  transactions %" PRIu64 " polls and events %" PRIu64 " expiries %" PRIu64
            " ends of leases %" PRIu64 " calls %" PRIu64 " timers %" PRIu64 "\n"
            "  commits that meet a fault or a region change %" PRIu64 "\n"
            "  keys read in snapshots and changes in histories %" PRIu64
            " histories without room %" PRIu64 "\n"
            "  splits %" PRIu64 " merges %" PRIu64 " snapshots %" PRIu64 " removals %" PRIu64
            " (each counted by every store)\n"
            "  crashes %" PRIu64 " stalls %" PRIu64 " cuts %" PRIu64 " shortages %" PRIu64
            " disk errors %" PRIu64 "\n"
            "  damaged snapshot files %" PRIu64 " starts with delayed snapshot files %" PRIu64 "\n"
            "  bad blocks %" PRIu64 " lost engines %" PRIu64 "\n"
            "  comparisons %" PRIu64 " copies beside a wrong row %" PRIu64 "\n"
            "  hints used %" PRIu64 " faults of hints %" PRIu64 "\n"
            "  pauses %" PRIu64 " transfers of all leaders %" PRIu64 " changes of limits %" PRIu64
            "\n"
            "  lost stores %" PRIu64 " unfit stores %" PRIu64 " skips of time %" PRIu64 "\n",
            c->acknowledged, c->refused, c->undetermined, c->repeated, c->exactly_once,
            c->system_writes, c->transactions, c->watched, c->expiries, c->ended_leases, c->calls,
            c->timers, c->disturbed_commits, c->snapshot_reads, c->cut_histories, c->splits,
            c->merges, c->snapshots, c->removals, c->crashes, c->stalls, c->cuts, c->shortages,
            c->disk_errors, c->damaged_snapshots, c->delayed_snapshots, c->bad_blocks,
            c->lost_engines, c->comparisons, c->wrong_rows, c->hints, c->hint_faults, c->pauses,
            c->transfers_of_all, c->changes_of_limits, c->losses, c->unfit_stores, c->time_skips);
    sim_marks_print(&c->marks, out);
}

/* If the run has not passed, prints why. `only_seed`: the plan has no other seed; then always prints a summary. */
static void print_result(const struct job *job, const struct storm_result *r, bool only_seed,
                         FILE *out)
{
    if (only_seed)
        fprintf(out,
                "seed %" PRIu64 "  virtual %" PRIu64 " s  events %" PRIu64 "  hash %016" PRIx64
                "  %s\n",
                job->seed, r->virtual_ns / 1000000000u, r->events, r->hash,
                r->verdict == STORM_PASSED ? "passed" : "");
    if (r->verdict != STORM_PASSED)
        fprintf(out, "seed %" PRIu64 " %s: %s\n", job->seed,
                r->verdict == STORM_FAILED ? "FAILED" : "VOID", r->why);
    if (r->verdict == STORM_FAILED && job->trace == NULL)
        fprintf(out, "  repeat:  flotilla sim --storm%s --seed %" PRIu64 " --trace\n",
                job->is_short ? " --short" : "", job->seed);
    fflush(out);
}

struct sum {
    uint64_t ended, failed, void_runs, virtual_ns;
    struct storm_counts counts;
    time_t last_progress; /* time of the last line of progress */
};

static void sum_add(struct sum *sum, const struct storm_result *r)
{
    const uint64_t *from = (const uint64_t *)&r->counts; /* all its fields are uint64_t */
    uint64_t *to = (uint64_t *)&sum->counts;
    for (size_t i = 0; i < sizeof r->counts / sizeof *from; i++)
        to[i] += from[i];
    sum->ended++;
    sum->failed += r->verdict == STORM_FAILED;
    sum->void_runs += r->verdict == STORM_VOID;
    sum->virtual_ns += r->virtual_ns;
}

static void print_progress(struct sum *sum, uint64_t count, FILE *out)
{
    time_t now = time(NULL);
    if (now < sum->last_progress + PROGRESS_SECONDS || sum->ended == count)
        return;
    sum->last_progress = now;
    fprintf(out, "%" PRIu64 " of %" PRIu64 " seeds, %" PRIu64 " failed\n", sum->ended, count,
            sum->failed);
    fflush(out);
}

int storm_seeds(const struct storm_plan *plan, FILE *out)
{
    struct job jobs[JOBS_MAX];
    unsigned at_once = plan->jobs < 1 ? 1 : plan->jobs > JOBS_MAX ? JOBS_MAX : plan->jobs;
    struct sum sum = { .last_progress = time(NULL) };
    /* `jobs` is a ring: keeps `at_once` runs going, and waits for them in the order of their seeds */
    for (uint64_t started = 0; sum.ended < plan->count;) {
        for (; started < plan->count && started < sum.ended + at_once; started++) {
            struct job *job = &jobs[started % at_once];
            *job = (struct job){ .seed = plan->seed + started,
                                 .is_short = plan->is_short,
                                 .trace = plan->trace };
            start(job);
        }
        struct job *job = &jobs[sum.ended % at_once];
        struct storm_result r;
        finish(job, &r);
        if (plan->count > 1 && sum.ended % TWICE_EVERY == 0)
            check_deterministic(job, &r);
        print_result(job, &r, plan->count == 1, out);
        sum_add(&sum, &r);
        print_progress(&sum, plan->count, out);
    }
    if (plan->count > 1)
        fprintf(out, "total: seeds %" PRIu64 ", virtual minutes %" PRIu64 "\n", sum.ended,
                sum.virtual_ns / 60000000000u);
    print_counts(&sum.counts, out);
    bool is_checked = unchecked_report(&sum.counts.unchecked, out);
    if (plan->count > 1)
        fprintf(out, "%" PRIu64 " passed, %" PRIu64 " failed, %" PRIu64 " void\n",
                sum.ended - sum.failed - sum.void_runs, sum.failed, sum.void_runs);
    return sum.failed > 0 || !is_checked ? STORM_FAILED
           : sum.void_runs > 0           ? STORM_VOID
                                         : STORM_PASSED;
}
