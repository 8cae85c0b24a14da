/* Tests of env.h: clocks, timers, turns, posts, lanes, locks. */
#include "env_contract/env_contract.h"

#include <pthread.h>
#include <sched.h>
#include <stdatomic.h>

#include "base/container.h"
#include "base/test.h"

/* ---- Running until a condition holds ---- */

struct until {
    struct env *env;
    bool (*reached)(void *user);
    void *user;
    struct env_turn turn; /* stops the loop if `reached` returns true */
    /* causes a turn at once, because the condition may already be true */
    struct env_timer first_turn;
    struct env_timer time_limit;
    bool timed_out;
};

static void do_nothing(struct env_timer *timer)
{
    (void)timer;
}

static void stop_if_reached(struct env_turn *turn)
{
    struct until *u = container_of(turn, struct until, turn);
    if (u->reached(u->user))
        env_stop(u->env);
}

static void stop_at_time_limit(struct env_timer *timer)
{
    struct until *u = container_of(timer, struct until, time_limit);
    u->timed_out = true;
    env_stop(u->env);
}

void env_contract_until(struct env_contract *c, struct env *env, bool (*reached)(void *user),
                        void *user)
{
    struct until u = { .env = env,
                       .reached = reached,
                       .user = user,
                       .turn.run = stop_if_reached,
                       .first_turn.fire = do_nothing,
                       .time_limit.fire = stop_at_time_limit };
    env_turn_add(env, &u.turn);
    env_timer_start(env, &u.first_turn, 0);
    env_timer_start(env, &u.time_limit, /* 60 s */ 60000000000);
    c->run(c);
    env_timer_stop(env, &u.first_turn);
    env_timer_stop(env, &u.time_limit);
    env_turn_remove(env, &u.turn);
    CHECK(!u.timed_out);
}

static bool is_true(void *user)
{
    return *(bool *)user;
}

/* ---- Clocks and random numbers ---- */

void env_contract_clocks(struct env_contract *c)
{
    struct env *env = c->open(c);
    uint64_t before = env_now(env);
    CHECK(before > 0);
    for (int i = 0; i < 1000; i++) {
        uint64_t now = env_now(env);
        CHECK(now >= before);
        before = now;
    }
    /* a correct wall clock is after 2020-01-01 */
    CHECK(env_wall(env) > 1577836800 * (uint64_t)1000000000);
    c->close(c);
}

void env_contract_random_numbers_differ(struct env_contract *c)
{
    struct env *env = c->open(c);
    uint8_t a[37] = { 0 }, b[37] = { 0 };
    env_random(env, a, sizeof a);
    env_random(env, b, sizeof b);
    CHECK(memcmp(a, b, sizeof a) != 0);
    CHECK(env_random_u64(env) != env_random_u64(env));
    c->close(c);
}

/* ---- Timers ---- */

enum { TIMERS = 3 };

struct test_timer {
    struct env_timer timer;
    struct timers *all;
    char name;
    uint64_t due;
    int fired;
};

struct timers {
    struct env *env;
    struct test_timer t[TIMERS]; /* 'a', 'b', 'c' */
    char log[8];                 /* the names of the timers that have fired, in order */
    size_t goal;                 /* how many names enough_fired() waits for */
};

static struct test_timer *test_timer(struct env_timer *timer)
{
    return container_of(timer, struct test_timer, timer);
}

/* Called when a timer fires. Checks that it is due, and appends its name to the log. */
static void log_firing(struct env_timer *timer)
{
    struct test_timer *t = test_timer(timer);
    CHECK(env_now(t->all->env) >= t->due);
    CHECK(!env_timer_active(timer));
    t->fired++;
    t->all->log[strlen(t->all->log)] = t->name;
}

static bool enough_fired(void *user)
{
    struct timers *t = user;
    return strlen(t->log) >= t->goal;
}

static void timers_init(struct timers *t, struct env *env, size_t goal)
{
    *t = (struct timers){ .env = env, .goal = goal };
    for (int i = 0; i < TIMERS; i++)
        t->t[i] =
            (struct test_timer){ .timer.fire = log_firing, .all = t, .name = (char)('a' + i) };
}

/* Starts the timer, so that it fires in `ms` milliseconds. */
static void start_in_ms(struct test_timer *t, uint64_t ms)
{
    t->due = env_now(t->all->env) + ms * 1000000;
    env_timer_start(t->all->env, &t->timer, ms * 1000000);
    CHECK(env_timer_active(&t->timer));
}

void env_contract_timers_fire_in_order_and_never_early(struct env_contract *c)
{
    struct timers t;
    timers_init(&t, c->open(c), /* goal */ 3);
    start_in_ms(&t.t[0], 30);
    start_in_ms(&t.t[1], 3);
    start_in_ms(&t.t[2], 0);
    env_contract_until(c, t.env, enough_fired, &t);
    CHECK_STR(t.log, "cba");
    c->close(c);
}

void env_contract_timer_restart_and_stop(struct env_contract *c)
{
    struct timers t;
    timers_init(&t, c->open(c), /* goal */ 2);
    start_in_ms(&t.t[0], 1);
    start_in_ms(&t.t[1], 5);
    start_in_ms(&t.t[2], 20);
    start_in_ms(&t.t[0], 30); /* replaces the first start: fires only once, after 30 ms */
    env_timer_stop(t.env, &t.t[1].timer);
    CHECK(!env_timer_active(&t.t[1].timer));
    env_timer_stop(t.env, &t.t[1].timer); /* a second stop has no effect */
    env_contract_until(c, t.env, enough_fired, &t);
    CHECK_STR(t.log, "ca");
    c->close(c);
}

/* Fires like log_firing(), then stops the next timer of the array. */
static void stop_the_next(struct env_timer *timer)
{
    struct test_timer *t = test_timer(timer);
    log_firing(timer);
    env_timer_stop(t->all->env, &t[1].timer);
}

void env_contract_timer_stops_another_inside_fire(struct env_contract *c)
{
    struct timers t;
    timers_init(&t, c->open(c), /* goal */ 2);
    t.t[0].timer.fire = stop_the_next;
    start_in_ms(&t.t[0], 0);
    start_in_ms(&t.t[1], 0); /* due at the same time as the first */
    start_in_ms(&t.t[2], 5);
    env_contract_until(c, t.env, enough_fired, &t);
    CHECK_STR(t.log, "ac");
    c->close(c);
}

static void count_and_restart(struct env_timer *timer)
{
    struct test_timer *t = test_timer(timer);
    t->fired++;
    env_timer_start(t->all->env, timer, 0);
}

void env_contract_timer_without_delay_does_not_block_others(struct env_contract *c)
{
    struct timers t;
    timers_init(&t, c->open(c), /* goal */ 1);
    t.t[0].timer.fire = count_and_restart;
    start_in_ms(&t.t[0], 0);
    start_in_ms(&t.t[1], 3);
    env_contract_until(c, t.env, enough_fired, &t);
    CHECK_STR(t.log, "b");
    CHECK(t.t[0].fired > 0);
    env_timer_stop(t.env, &t.t[0].timer);
    c->close(c);
}

/* ---- Turns of the event loop ---- */

struct hook {
    struct env_turn turn;
    struct turns *all;
    int id;
};

struct turns {
    struct env *env;
    struct hook hook[3];
    char log[64]; /* the hooks that have run, in order: 'a' for hook[0], and so on */
    int len;      /* of `log` */
    /* the remaining fields are for the hook post_again() */
    struct env_job job;
    int events,      /* how many times the loop has called job.done */
        seen_events, /* `events` at the last run of the hook */
        turns;       /* how many times the hook has run */
    bool over;       /* the hook has stopped posting */
};

static void log_hook(struct env_turn *turn)
{
    struct hook *h = container_of(turn, struct hook, turn);
    struct turns *t = h->all;
    if (t->len < 60)
        t->log[t->len++] = (char)('a' + h->id);
}

/* The first hook. It removes itself and the second one, and adds the third. */
static void log_and_change_hooks(struct env_turn *turn)
{
    struct hook *h = container_of(turn, struct hook, turn);
    log_hook(turn);
    env_turn_remove(h->all->env, turn);
    /* The second hook has not run yet. */
    env_turn_remove(h->all->env, &h->all->hook[1].turn);
    /* The third hook is appended after the hook of env_contract_until(), which has yet to run. So the third hook runs
     * in this same turn. */
    env_turn_add(h->all->env, &h->all->hook[2].turn);
}

static bool logged_three(void *user)
{
    return ((struct turns *)user)->len >= 3;
}

void env_contract_turn_hooks_run_once_in_order(struct env_contract *c)
{
    struct turns t = { .env = c->open(c) };
    /* Hooks run only after an event. So events.t[0] keeps restarting itself, which causes turn after turn. */
    struct timers events;
    for (int i = 0; i < 3; i++)
        t.hook[i] = (struct hook){ { .run = i == 0 ? log_and_change_hooks : log_hook }, &t, i };
    env_turn_add(t.env, &t.hook[0].turn);
    env_turn_add(t.env, &t.hook[1].turn);
    timers_init(&events, t.env, /* goal */ 0);
    events.t[0].timer.fire = count_and_restart;
    start_in_ms(&events.t[0], 0);
    env_contract_until(c, t.env, logged_three, &t);
    /* The log is 'a', and then only 'c': the second hook was removed before it could run, and the third has run since
     * the first turn. */
    CHECK_EQ(t.log[0], 'a');
    CHECK_EQ(strspn(t.log + 1, "c"), t.len - 1);
    env_turn_remove(t.env, &t.hook[2].turn);
    int len = t.len;
    /* `events.goal` is 0, so the next call ends after one turn. The removed hook must not run in it. */
    env_contract_until(c, t.env, enough_fired, &events);
    CHECK_EQ(t.len, len);
    env_timer_stop(t.env, &events.t[0].timer);
    c->close(c);
}

static void count_event(struct env_job *job)
{
    container_of(job, struct turns, job)->events++;
}

/* A turn hook. Each time the loop has run the posted job, posts it again, for 100 runs in all. */
static void post_again(struct env_turn *turn)
{
    struct turns *t = container_of(turn, struct hook, turn)->all;
    t->turns++;
    if (t->events == t->seen_events)
        return;
    t->seen_events = t->events;
    if (t->events < 100)
        env_post(t->env, &t->job);
    else
        t->over = true;
}

/* True when post_again() has seen the 100th run of its job. */
static bool turns_over(void *user)
{
    return ((struct turns *)user)->over;
}

/* A hook posts a job, and there is no other event. The loop must run another turn for the job instead of sleeping. */
void env_contract_turn_hook_work_makes_another_turn(struct env_contract *c)
{
    struct turns t = { .env = c->open(c), .job.done = count_event };
    t.hook[0] = (struct hook){ { .run = post_again }, &t, 0 };
    env_turn_add(t.env, &t.hook[0].turn);
    env_post(t.env, &t.job);
    env_contract_until(c, t.env, turns_over, &t);
    CHECK_EQ(t.events, 100);
    CHECK(t.turns >= 100);
    env_turn_remove(t.env, &t.hook[0].turn);
    c->close(c);
}

/* ---- env_post() from other threads ---- */

enum { POSTS = 500, POSTERS = 4 };

struct posts {
    struct env *env;
    struct post {
        struct env_job job;
        struct posts *all;
        /* the thread that posts it, and its position among the posts of that thread */
        int poster, n;
    } post[POSTERS * POSTS];
    int next[POSTERS], /* for each thread, `n` of its post that must arrive next */
        arrived, goal; /* how many posts have arrived; how many the test waits for */
    pthread_t loop;    /* the thread of the event loop */
};

static void post_done(struct env_job *job)
{
    struct post *p = container_of(job, struct post, job);
    CHECK_EQ(p->all->next[p->poster], p->n);
    CHECK(pthread_equal(p->all->loop, pthread_self()));
    p->all->next[p->poster]++;
    p->all->arrived++;
}

static bool posts_arrived(void *user)
{
    struct posts *p = user;
    return p->arrived == p->goal;
}

static struct posts *posts_new(struct env *env, int goal)
{
    struct posts *p = calloc(1, sizeof *p);
    p->env = env;
    p->goal = goal;
    p->loop = pthread_self();
    for (int i = 0; i < POSTERS * POSTS; i++)
        p->post[i] =
            (struct post){ { .done = post_done }, p, /* poster */ i / POSTS, /* n */ i % POSTS };
    return p;
}

void env_contract_posts_arrive_in_order(struct env_contract *c)
{
    struct posts *p = posts_new(c->open(c), POSTS);
    for (int i = 0; i < POSTS; i++)
        env_post(p->env, &p->post[i].job);
    CHECK_EQ(p->arrived, 0); /* `done` never runs inside env_post() */
    env_contract_until(c, p->env, posts_arrived, p);
    c->close(c);
    free(p);
}

struct poster {
    struct posts *posts;
    int id;
};

static void *post_all(void *arg)
{
    struct poster *who = arg;
    for (int i = 0; i < POSTS; i++)
        env_post(who->posts->env, &who->posts->post[who->id * POSTS + i].job);
    return NULL;
}

void env_contract_posts_from_threads(struct env_contract *c)
{
    struct posts *p = posts_new(c->open(c), POSTERS * POSTS);
    pthread_t thread[POSTERS];
    struct poster poster[POSTERS];
    for (int i = 0; i < POSTERS; i++) {
        poster[i] = (struct poster){ p, i };
        CHECK_EQ(pthread_create(&thread[i], NULL, post_all, &poster[i]), 0);
    }
    env_contract_until(c, p->env, posts_arrived, p);
    for (int i = 0; i < POSTERS; i++)
        pthread_join(thread[i], NULL);
    c->close(c);
    free(p);
}

/* A test for lost wakeups. A thread posts a job ROUNDS times. Each post comes just after the loop has run the previous
 * one, when the loop may be about to sleep. Every post must wake the loop. */
enum { ROUNDS = 10000 };

struct served_posts {
    struct env *env;
    struct env_job job;
    atomic_int served;
};

static void count_served_post(struct env_job *job)
{
    atomic_fetch_add(&container_of(job, struct served_posts, job)->served, 1);
}

static void *post_when_served(void *arg)
{
    struct served_posts *r = arg;
    for (int i = 0; i < ROUNDS; i++) {
        env_post(r->env, &r->job);
        for (unsigned spins = 0; atomic_load(&r->served) <= i; spins++)
            if (spins % 1000 == 999)
                sched_yield();
        /* a different delay each time, so that some posts come just when the loop falls asleep */
        for (volatile int wait = i % 4000; wait > 0; wait--)
            ;
    }
    return NULL;
}

static bool all_rounds_served(void *user)
{
    return atomic_load(&((struct served_posts *)user)->served) == ROUNDS;
}

void env_contract_posts_wake_a_loop_about_to_sleep(struct env_contract *c)
{
    struct served_posts r = { .env = c->open(c), .job.done = count_served_post };
    pthread_t thread;
    CHECK_EQ(pthread_create(&thread, NULL, post_when_served, &r), 0);
    env_contract_until(c, r.env, all_rounds_served, &r);
    pthread_join(thread, NULL);
    c->close(c);
}

void env_contract_stop_before_run(struct env_contract *c)
{
    struct env *env = c->open(c);
    env_stop(env);
    c->run(c); /* returns at once, because env_stop() was called before */
    bool yes = true;
    /* the loop can run again */
    env_contract_until(c, env, is_true, &yes);
    c->close(c);
}

static void *stop_loop(void *env)
{
    env_stop(env);
    return NULL;
}

void env_contract_stop_from_a_thread(struct env_contract *c)
{
    struct env *env = c->open(c);
    for (int i = 0; i < 50; i++) {
        pthread_t thread;
        CHECK_EQ(pthread_create(&thread, NULL, stop_loop, env), 0);
        c->run(c); /* there are no events: only env_stop() ends it */
        pthread_join(thread, NULL);
    }
    c->close(c);
}

/* ---- Lanes ---- */

enum { JOBS = 300 };

/* One lane and its jobs. */
struct test_lane {
    struct env_contract *c;
    struct env *env;
    struct env_lane *lane;
    struct lane_job {
        struct env_job job;
        struct test_lane *all;
        int n,      /* its position in the queue */
            ran_as; /* how many jobs ran before it; -1: it has not run */
    } job[JOBS];
    int ran;        /* how many jobs have run; only used by the lane's thread */
    int done;       /* how many jobs have ended */
    pthread_t loop; /* the thread of the event loop */
};

static void job_runs(struct env_job *job)
{
    struct lane_job *j = container_of(job, struct lane_job, job);
    /* where lanes are threads, `run` must not be called on the loop thread */
    THREAD_CHECK(!j->all->c->threads || !pthread_equal(j->all->loop, pthread_self()));
    j->ran_as = j->all->ran++;
}

static void job_is_done(struct env_job *job)
{
    struct lane_job *j = container_of(job, struct lane_job, job);
    CHECK(pthread_equal(j->all->loop, pthread_self()));
    CHECK_EQ(j->ran_as, j->n);
    CHECK_EQ(j->all->done, j->n);
    j->all->done++;
}

static void job_done_queues_next(struct env_job *job)
{
    struct lane_job *j = container_of(job, struct lane_job, job);
    job_is_done(job);
    CHECK_EQ(env_lane_depth(j->all->lane), 0);
    if (j->n + 1 < JOBS)
        env_work(j->all->lane, &j->all->job[j->n + 1].job);
}

/* Opens a lane, and prepares its jobs without queueing them. */
static struct test_lane *test_lane_new(struct env_contract *c, enum env_lane_kind kind,
                                       void (*done)(struct env_job *job))
{
    struct test_lane *l = calloc(1, sizeof *l);
    struct err e = { 0 };
    l->c = c;
    l->env = c->open(c);
    l->loop = pthread_self();
    CHECK_OK(env_lane_open(l->env, kind, "contract", &l->lane, &e), e);
    for (int i = 0; i < JOBS; i++)
        l->job[i] = (struct lane_job){ { .run = job_runs, .done = done }, l, i, /* ran_as */ -1 };
    return l;
}

static void test_lane_free(struct test_lane *l)
{
    env_lane_close(l->lane);
    l->c->close(l->c);
    free(l);
}

static bool jobs_done(void *user)
{
    return ((struct test_lane *)user)->done == JOBS;
}

void env_contract_lane_is_a_fifo(struct env_contract *c)
{
    static const enum env_lane_kind kinds[] = { ENV_LANE_LOG,  ENV_LANE_APPLY, ENV_LANE_READ,
                                                ENV_LANE_BULK, ENV_LANE_DRAIN, ENV_LANE_SCRIPT };
    for (size_t k = 0; k < sizeof kinds / sizeof kinds[0]; k++) {
        struct test_lane *l = test_lane_new(c, kinds[k], job_is_done);
        for (int i = 0; i < JOBS; i++)
            env_work(l->lane, &l->job[i].job);
        CHECK_EQ(l->done, 0); /* `done` never runs inside env_work() */
        CHECK_EQ(env_lane_depth(l->lane), JOBS);
        env_contract_until(c, l->env, jobs_done, l);
        CHECK_EQ(env_lane_depth(l->lane), 0);
        test_lane_free(l);
    }
}

void env_contract_lane_done_queues_more(struct env_contract *c)
{
    struct test_lane *l = test_lane_new(c, ENV_LANE_LOG, job_done_queues_next);
    env_work(l->lane, &l->job[0].job);
    env_contract_until(c, l->env, jobs_done, l);
    test_lane_free(l);
}

void env_contract_lane_close_serves_everything(struct env_contract *c)
{
    struct test_lane *l = test_lane_new(c, ENV_LANE_BULK, job_is_done);
    for (int i = 0; i < JOBS; i++)
        env_work(l->lane, &l->job[i].job);
    env_lane_close(l->lane);
    CHECK_EQ(l->done, JOBS);
    /* again with a new lane, on which each `done` queues the next job */
    struct err e = { 0 };
    CHECK_OK(env_lane_open(l->env, ENV_LANE_BULK, "again", &l->lane, &e), e);
    l->ran = l->done = 0;
    for (int i = 0; i < JOBS; i++)
        l->job[i].job.done = job_done_queues_next;
    env_work(l->lane, &l->job[0].job);
    env_lane_close(l->lane); /* also runs the jobs that `done` queues */
    CHECK_EQ(l->done, JOBS);
    l->lane = NULL;
    test_lane_free(l);
}

/* A job that waits for a signal from a job of another lane, or sends this signal. */
struct linked_job {
    struct env_job job;
    atomic_bool *wait_for; /* the job first waits until this is true; NULL: it does not wait */
    atomic_bool *signal;   /* the job then sets this to true; NULL: it sets nothing */
    bool done;
};

static void run_linked_job(struct env_job *job)
{
    struct linked_job *p = container_of(job, struct linked_job, job);
    while (p->wait_for != NULL && !atomic_load(p->wait_for))
        ;
    if (p->signal != NULL)
        atomic_store(p->signal, true);
}

static void linked_job_done(struct env_job *job)
{
    container_of(job, struct linked_job, job)->done = true;
}

/* A job may wait for a job of another lane, because each lane runs its jobs independently. */
void env_contract_lanes_do_not_wait_for_each_other(struct env_contract *c)
{
    struct env *env = c->open(c);
    struct env_lane *a, *b;
    struct err e = { 0 };
    CHECK_OK(env_lane_open(env, ENV_LANE_READ, "a", &a, &e), e);
    CHECK_OK(env_lane_open(env, ENV_LANE_READ, "b", &b, &e), e);
    atomic_bool signalled = false;
    /* Without threads the first job must not wait: the second one could not run meanwhile. */
    struct linked_job waiter = { { .run = run_linked_job, .done = linked_job_done },
                                 /* wait_for */ c->threads ? &signalled : NULL,
                                 /* signal */ NULL,
                                 /* done */ false };
    struct linked_job signaller = { { .run = run_linked_job, .done = linked_job_done },
                                    /* wait_for */ NULL,
                                    /* signal */ &signalled,
                                    /* done */ false };
    env_work(a, &waiter.job);
    env_work(b, &signaller.job);
    env_contract_until(c, env, is_true, &waiter.done);
    env_lane_close(a);
    env_lane_close(b);
    CHECK(signaller.done);
    c->close(c);
}

/* ---- Locks ---- */

void env_contract_locks(struct env_contract *c)
{
    struct env *env = c->open(c);
    struct env_lock *lock;
    struct err e = { 0 };
    CHECK_OK(env_lock_new(env, &lock, &e), e);
    env_lock_enter(lock);
    env_lock_wake(lock); /* no thread is waiting */
    env_lock_leave(lock);
    env_lock_enter(lock);
    env_lock_leave(lock);
    env_lock_free(lock);
    env_lock_free(NULL);
    c->close(c);
}

struct question {
    struct env_lock *lock;
    int asked; /* the main thread sets it to 1; answer_questions() sets it back to 0 */
    int rounds;
};

/* Runs on a second thread. Repeats `rounds` times: waits until `asked` is 1, sets it to 0, wakes the main thread. */
static void *answer_questions(void *arg)
{
    struct question *t = arg;
    env_lock_enter(t->lock);
    for (int i = 0; i < t->rounds; i++) {
        while (t->asked != 1)
            (void)env_lock_wait(t->lock, UINT64_MAX);
        t->asked = 0;
        env_lock_wake(t->lock);
    }
    env_lock_leave(t->lock);
    return NULL;
}

void env_contract_lock_waits(struct env_contract *c)
{
    struct env *env = c->open(c);
    struct question t = { .rounds = 200 };
    struct err e = { 0 };
    pthread_t thread;
    CHECK_OK(env_lock_new(env, &t.lock, &e), e);
    env_lock_enter(t.lock);
    /* nobody wakes this thread, so the wait times out after 2 ms */
    uint64_t before = env_now(env);
    while (env_lock_wait(t.lock, 2000000)) /* true: a spurious wakeup */
        ;
    CHECK(env_now(env) - before >= 2000000);
    /* two threads wake each other in turn */
    CHECK_EQ(pthread_create(&thread, NULL, answer_questions, &t), 0);
    for (int i = 0; i < t.rounds; i++) {
        t.asked = 1;
        env_lock_wake(t.lock);
        while (t.asked != 0)
            (void)env_lock_wait(t.lock, 60000000000);
    }
    env_lock_leave(t.lock);
    pthread_join(thread, NULL);
    env_lock_free(t.lock);
    c->close(c);
}
