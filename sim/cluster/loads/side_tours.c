/* Runs tours (tour.h), while their regions are split, merged and handed over. After the faults each kind of tour must
 * reach its end in one of a few tries. */
#include "tour.h"

#include "base/must.h"
#include "sim_cluster/replicas.h"

enum { TOURS_MAX = 4 /* under faults */, CALM_TRIES = 5, SPLITS_MAX = 3, TIMEOUT_MS = 30000 };

static const struct kind {
    const char *modes[2];
    void (*run)(struct tour *t);
    unsigned steps;
    bool has_slots;
} kinds[] = {
    { { "strong", "strong" }, tour_of_keys, 100, false },
    { { "hash:2", "hash:5" }, tour_of_keys, 100, true },
    { { "txn:3600+3600", "txn:3600+3600" }, tour_of_txn, 250, false },
    { { "assertion:2", "assertion:2+1" }, tour_of_assertions, 30, true },
};
enum { KINDS = sizeof kinds / sizeof *kinds };

struct tours {
    struct side_load load;
    struct sim_library library;
    struct flotilla_queue *ended, *tasks;
    struct tour tour;
    const struct kind *kind; /* NULL: no tour runs */
    unsigned count, splits;
    struct { /* a task cannot start another one, so a timer does */
        struct env_timer timer;
        const char *function;
        const struct flotilla_argument *arguments;
        size_t count;
    } task;
};

/* ---- For tours ---- */

uint32_t tour_draw(struct tour *t, uint32_t count)
{
    return (uint32_t)prng_below(&t->load->prng, count);
}

bool tour_goes_on(struct tour *t)
{
    t->load->checked += !t->has_ended;
    return !t->has_ended && t->steps-- > 0;
}

void tour_expect(struct tour *t, bool holds, const char *where, const char *what)
{
    if (!holds && !t->has_ended)
        side_fail(t->load, "in the mode %.*s, %s() expects %s", (int)strcspn(t->mode, "\n"),
                  t->mode, where, what);
    t->has_ended |= !holds;
}

bool tour_gets(struct tour *t, int code, int expected, const char *where)
{
    char what[200];
    sim_cluster_trace(t->load->cluster, "side", "tour %u: %s -> %s", t->ns, where,
                      flotilla_code_name(code));
    if (code == expected || t->has_ended)
        return !t->has_ended;
    snprintf(what, sizeof what, "%s, not %s: %.120s", flotilla_code_name(expected),
             flotilla_code_name(code), t->error.message);
    bool has_lost_history = code == FLOTILLA_SNAPSHOT_EXPIRED || code == FLOTILLA_MARK_TOO_OLD;
    tour_expect(t,
                side_is_passing((err_t)code) || code == FLOTILLA_KEY_LOCKED ||
                    code == FLOTILLA_ABORTED || has_lost_history,
                where, what);
    t->has_ended = true;
    return false;
}

static void start_task(struct env_timer *timer)
{
    struct tours *s = container_of(timer, struct tours, task.timer);
    TOUR_OK(&s->tour, flotilla_task_start(s->tasks, s->task.function, s->task.arguments,
                                          s->task.count, /* tag */ 0, &s->tour.error));
    sim_library_wake(&s->library);
}

struct flotilla_completion tour_task(struct tour *t, const char *function,
                                     const struct flotilla_argument *arguments, size_t count)
{
    struct tours *s = container_of(t, struct tours, tour);
    struct flotilla_completion done = { .code = FLOTILLA_CANCELLED };
    if (t->has_ended)
        return done;
    s->task.function = function;
    s->task.arguments = arguments;
    s->task.count = count;
    env_timer_start(s->library.env, &s->task.timer, 0);
    while (env_timer_active(&s->task.timer) || flotilla_queue_pending(s->tasks) > 0)
        if (flotilla_queue_take(s->tasks, &done))
            client_error(&t->error, done.code, "%s", done.message);
        else
            client_fiber_wait(t->db, NULL, /* no limit */ -1);
    return done;
}

/* ---- The load ---- */

static void create_namespace(struct tour *t, const char *name)
{
    struct flotilla_namespace *all = NULL;
    size_t count = 0, listed = 0;
    uint32_t found = 0;
    int rc = TOUR_TASK(t, "namespace_create", POINTER(t->db), POINTER(name), POINTER(t->mode),
                       POINTER(&t->ns))
                 .code;
    t->has_ended |= rc == FLOTILLA_ALREADY_EXISTS; /* a node has repeated the request */
    TOUR_OK(t, rc);
    TOUR_OK(t, TOUR_TASK(t, "namespace_find", POINTER(t->db), POINTER(name), POINTER(&found)).code);
    TOUR_OK(t, TOUR_TASK(t, "namespace_list", POINTER(t->db), POINTER(&all), POINTER(&count)).code);
    for (size_t i = 0; i < count; i++)
        listed += all[i].id == t->ns && strcmp(all[i].name, name) == 0;
    TOUR_EXPECT(t, found == t->ns && (listed == 1 || !t->is_calm));
    flotilla_free(all);
}

static bool run_tour(const struct flotilla_argument *arguments, struct flotilla_error *e)
{
    struct tours *s = arguments[0].pointer;
    char name[16];
    (void)e;
    snprintf(name, sizeof name, "tour%u", s->count);
    create_namespace(&s->tour, name);
    if (!s->tour.has_ended)
        s->kind->run(&s->tour);
    s->kind = NULL;
    return false;
}

static void open_handle(struct tours *s)
{
    struct side_load *load = &s->load;
    struct buf list = { 0 };
    for (unsigned left = 3; left > 0; left--)
        must_printf(&list, "%s%c", sim_cluster_address(load->cluster, side_random_server(load)),
                    left > 1 ? ',' : '\0');
    sim_library_open(&s->library, sim_cluster_client_env(load->cluster, 0),
                     (struct flotilla_options){ .endpoint = (const char *)list.data,
                                                .timeout_ms = TIMEOUT_MS,
                                                .zone = "tours" });
    buf_free(&list);
    flotilla_set_exactly_once(s->library.db, true);
    if (prng_chance(&load->prng, 1, 4))
        flotilla_set_trace(s->library.db,
                           "00-0123456789abcdef0123456789abcdef-0123456789abcdef-01");
    flotilla_queue_open(s->library.db, &s->ended, NULL);
    flotilla_queue_open(s->library.db, &s->tasks, NULL);
    s->task.timer.fire = start_task;
}

static void begin(struct tours *s, const struct kind *kind, bool is_calm)
{
    if (s->count++ == 0)
        open_handle(s);
    const struct client_task task = { run_tour, { { .pointer = s } }, s->ended, 0 };
    s->kind = kind;
    s->splits = 0;
    s->tour = (struct tour){ .load = &s->load,
                             .db = s->library.db,
                             .mode = kind->modes[prng_below(&s->load.prng, 2)],
                             .is_txn = kind->run == tour_of_txn,
                             .is_calm = is_calm,
                             .steps = kind->steps };
    TOUR_OK(&s->tour, client_fiber_start(s->library.db, &task, NULL));
    sim_library_wake(&s->library);
}

static void change_region(struct tours *s)
{
    struct tour *t = &s->tour;
    uint8_t room[16], *at = room, slot[2] = { 0, (uint8_t)tour_draw(t, 2) };
    if (s->kind == NULL || t->ns == 0)
        return;
    put_u32_be(&at, t->ns);
    put_bytes(&at, s->kind->has_slots ? bytes_from(slot, sizeof slot)
                                      : client_bytes(tour_keys[tour_draw(t, TOUR_KEYS)]));
    struct bytes key = bytes_from(room, (size_t)(at - room));
    uint32_t choice = tour_draw(t, 16);
    if (choice < 4 && s->splits < SPLITS_MAX)
        s->splits += replicas_split_at(s->load.cluster, key);
    else if (choice == 4 && !t->is_calm)
        (void)replicas_merge_at(s->load.cluster, key);
    else if (choice == 5 && !t->is_calm)
        (void)replicas_transfer_leader_at(s->load.cluster, key, &s->load.prng);
}

static void act(struct side_load *load)
{
    struct tours *s = container_of(load, struct tours, load);
    if (s->kind == NULL && s->count < TOURS_MAX)
        begin(s, &kinds[prng_below(&load->prng, KINDS)], /* is_calm */ false);
    change_region(s);
}

static void wait_for_tour(struct tours *s)
{
    uint64_t until = sim_cluster_now(s->load.cluster) + 1200 * SECOND;
    while (s->kind != NULL && s->load.all->error[0] == '\0') {
        if (sim_cluster_now(s->load.cluster) > until)
            side_fail(&s->load, "after all faults ended, a tour does not end");
        sim_cluster_run(s->load.cluster, 50 * MS);
        if (s->tour.is_calm)
            change_region(s);
    }
}

static void finish(struct side_load *load)
{
    struct tours *s = container_of(load, struct tours, load);
    sim_cluster_give_time(load->cluster);
    wait_for_tour(s);
    for (unsigned kind = 0, failures = 0; kind < KINDS && load->all->error[0] == '\0';) {
        side_allow_watches(load);
        begin(s, &kinds[kind], /* is_calm */ true);
        wait_for_tour(s);
        if (!s->tour.has_ended)
            kind++;
        else if (++failures == CALM_TRIES)
            side_fail(load, "after all faults ended, tours fail: %s", s->tour.error.message);
        else
            sim_cluster_run(load->cluster, 10 * SECOND);
    }
}

static void free_tours(struct side_load *load)
{
    struct tours *s = container_of(load, struct tours, load);
    if (s->count == 0)
        return;
    s->tour.has_ended = true;
    env_timer_stop(s->library.env, &s->task.timer);
    flotilla_task_interrupt(s->tasks, 0);
    flotilla_task_interrupt(s->ended, 0);
    client_shut_down(s->library.db);
    while (s->kind != NULL) /* flotilla_end_tasks() would resume only the tour, not its task */
        client_fibers_resume(s->library.db);
    flotilla_queue_close(s->tasks);
    flotilla_queue_close(s->ended);
    sim_library_close(&s->library);
}

const struct side_ops side_tours = { .size = sizeof(struct tours),
                                     .pause_ns = 100 * MS,
                                     .act = act,
                                     .finish = finish,
                                     .free = free_tours };
