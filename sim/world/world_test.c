/* Tests of simulated machines: they keep the contract of env.h, and the same seed gives the same run. */
#include "base/test.h"

#include "base/container.h"
#include "env_contract/env_contract.h"
#include "sim_world/world.h"

/* ---- The contract ---- */

static uint64_t seed;

static struct env *sim_open(struct env_contract *c)
{
    struct sim_world *world = sim_world_new(seed, NULL);
    struct env *env = sim_world_env(world);
    struct err e = { 0 };
    CHECK_OK(env_mkdir(env, "/test", &e), e);
    c->world = world;
    c->dir = c->unix_dir = "/test";
    c->uid = 1000;
    return env;
}

static void sim_run(struct env_contract *c)
{
    CHECK(sim_world_run(c->world)); /* false: no event is left and nothing called env_stop() */
}

static void sim_close(struct env_contract *c)
{
    sim_world_close(c->world);
}

static struct env_contract virtual = { .open = sim_open, .run = sim_run, .close = sim_close };

enum { SEEDS = 5 };

#define ADD(name)                                                                                  \
    TEST(contract_##name)                                                                          \
    {                                                                                              \
        for (seed = 1; seed <= SEEDS; seed++)                                                      \
            env_contract_##name(&virtual);                                                         \
    }
ENV_CONTRACT(ADD)

/* ---- A small workload: a client sends messages to a server, which writes them to a log ---- */

enum { MESSAGES = 20, MESSAGE_BYTES = 700 };

struct machine {
    struct sim_world *world;
    struct env *env;
    struct env_stream *stream;
    uint8_t room[512]; /* the bytes that were received last */
    size_t received;
    int ends_read, closed; /* how many times the stream reported EOF or a reset, and was closed */
};

struct load {
    struct sim_disk *disk;
    struct machine client, server;
    struct env_listener *listener;
    struct env_connect connect;
    struct env_write write[MESSAGES];
    uint8_t message[MESSAGE_BYTES];
    const uint8_t *to_send; /* the ALL_BYTES bytes to send; NULL: `message`, MESSAGES times */
    struct env_timer timer;
    int sent;
    struct env_lane *lane;
    struct env_job job;
    struct env_file *log;
    /* `logged`: number of bytes that are known to be durable; `in_job`: number that the running job writes */
    uint64_t logged, in_job;
    bool job_running, no_log;
    err_t log_rc;
};

static struct env_room machine_room(void *user, size_t suggested)
{
    (void)suggested;
    struct machine *m = user;
    return (struct env_room){ m->room, sizeof m->room };
}

/* Starts a job that writes received bytes to the log, unless a job is running or all of them are logged. */
static void log_received(struct load *l)
{
    if (l->no_log || l->job_running || l->logged == l->server.received)
        return;
    l->in_job = l->server.received - l->logged;
    l->job_running = true;
    env_work(l->lane, &l->job);
}

static void server_read(void *user, size_t len, err_t rc)
{
    struct load *l = container_of(user, struct load, server);
    for (size_t i = 0; l->to_send != NULL && i < len; i++)
        CHECK_EQ(l->server.room[i], l->to_send[l->server.received + i]);
    l->server.received += len;
    if (len == 0) {
        CHECK_EQ(rc, ERR_CLOSED);
        l->server.ends_read++;
    }
    log_received(l);
}

static void client_read(void *user, size_t len, err_t rc)
{
    struct machine *m = user;
    CHECK(len == 0 && rc == ERR_CLOSED);
    m->ends_read++;
}

static void machine_closed(void *user)
{
    ((struct machine *)user)->closed++;
}

static const struct env_stream_ops server_ops = { machine_room, server_read, machine_closed };
static const struct env_stream_ops client_ops = { machine_room, client_read, machine_closed };

/* Runs on the lane: appends up to `in_job` bytes to the log, syncs it, and sets `in_job` to the number written. The
 * bytes come from the receive buffer `room`, which has only the latest ones. So the log is no exact copy of the
 * stream. */
static void write_log(struct env_job *job)
{
    struct load *l = container_of(job, struct load, job);
    size_t room_bytes = sizeof l->server.room;
    struct bytes b = bytes_from(l->server.room, l->in_job < room_bytes ? l->in_job : room_bytes);
    l->log_rc = env_file_write(l->log, l->logged, &b, 1, NULL);
    if (l->log_rc == ERR_OK)
        l->log_rc = env_file_sync(l->log, NULL);
    l->in_job = b.len;
}

static void log_written(struct env_job *job)
{
    struct load *l = container_of(job, struct load, job);
    l->job_running = false;
    if (l->log_rc != ERR_OK)
        return;
    l->logged += l->in_job;
    log_received(l);
}

static void load_accept(void *user, struct env_stream *stream)
{
    struct load *l = user;
    l->server.stream = stream;
    env_stream_start(stream, &server_ops, &l->server);
}

static void message_sent(struct env_write *write, err_t rc)
{
    (void)write;
    (void)rc;
}

static void send_next(struct env_timer *timer)
{
    struct load *l = container_of(timer, struct load, timer);
    struct bytes b = bytes_from(l->message, sizeof l->message);
    if (l->to_send != NULL)
        b.data = l->to_send + (size_t)l->sent * MESSAGE_BYTES;
    l->write[l->sent].done = message_sent;
    env_stream_write(l->client.stream, &b, 1, &l->write[l->sent]);
    if (++l->sent < MESSAGES)
        env_timer_start(l->client.env, timer, 1000000);
}

static void load_connected(struct env_connect *connect, err_t rc, struct env_stream *stream)
{
    struct load *l = container_of(connect, struct load, connect);
    CHECK_EQ(rc, ERR_OK);
    l->client.stream = stream;
    env_stream_start(stream, &client_ops, &l->client);
    env_timer_start(l->client.env, &l->timer, 0);
}

/* Creates a server with a log, and a client. The client connects and sends its messages when the simulation runs. */
static struct load *load_new(uint64_t run_seed)
{
    struct load *l = calloc(1, sizeof *l);
    struct err e = { 0 };
    l->disk = sim_disk_new(run_seed);
    l->server.world = sim_world_new(run_seed, l->disk);
    l->client.world = sim_world_add(l->server.world, NULL);
    l->server.env = sim_world_env(l->server.world);
    l->client.env = sim_world_env(l->client.world);
    l->job = (struct env_job){ .run = write_log, .done = log_written };
    l->connect.done = load_connected;
    l->timer.fire = send_next;
    memset(l->message, 'm', sizeof l->message);
    CHECK_OK(env_file_open(l->server.env, "log", ENV_OPEN_WRITE | ENV_OPEN_CREATE, &l->log, &e), e);
    CHECK_OK(env_dir_sync(l->server.env, "/", &e), e);
    CHECK_OK(env_lane_open(l->server.env, ENV_LANE_LOG, "log", &l->lane, &e), e);
    CHECK_OK(env_listen(l->server.env, "127.0.0.1:7001", load_accept, l, &l->listener, &e), e);
    CHECK_OK(env_connect(l->client.env, "127.0.0.1:7001", &l->connect, &e), e);
    return l;
}

static void load_free(struct load *l)
{
    env_listener_close(l->listener);
    if (l->client.stream != NULL)
        env_stream_close(l->client.stream);
    if (l->server.stream != NULL)
        env_stream_close(l->server.stream);
    env_timer_stop(l->client.env, &l->timer);
    env_lane_close(l->lane);
    env_file_close(l->log);
    sim_world_close(l->client.world);
    sim_world_close(l->server.world);
    CHECK_EQ(l->client.closed, l->client.stream != NULL);
    CHECK_EQ(l->server.closed, l->server.stream != NULL);
    sim_disk_free(l->disk);
    free(l);
}

enum { ALL_BYTES = MESSAGES * MESSAGE_BYTES }; /* bytes that the client sends */

TEST(sim_same_seed_gives_same_hash)
{
    uint64_t hash[40];
    for (uint64_t run = 0; run < 40; run++) {
        struct load *l = load_new(run / 2);     /* each seed runs twice */
        CHECK(!sim_world_run(l->server.world)); /* false: no event is left */
        CHECK_EQ(l->server.received, ALL_BYTES);
        CHECK_EQ(l->logged, ALL_BYTES);
        hash[run] = sim_world_hash(l->server.world);
        load_free(l);
        if (run % 2 == 1)
            CHECK(hash[run] == hash[run - 1]);
        /* other seeds have other hashes */
        for (uint64_t i = 0; run % 2 == 1 && i < run - 1; i++)
            CHECK(hash[i] != hash[run]);
    }
}

/* One different byte in the messages changes the hash, whether or not the server logs them. */
TEST(sim_hash_depends_on_contents)
{
    for (int logs = 0; logs < 2; logs++) {
        struct load *a = load_new(1), *b = load_new(1);
        a->no_log = b->no_log = !logs;
        b->message[MESSAGE_BYTES - 1] = 'x';
        sim_world_run(a->server.world);
        sim_world_run(b->server.world);
        CHECK_EQ(sim_world_events(a->server.world), sim_world_events(b->server.world));
        CHECK(sim_world_hash(a->server.world) != sim_world_hash(b->server.world));
        load_free(a);
        load_free(b);
    }
}

TEST(sim_streams_work_with_one_byte_segments)
{
    struct load *l = load_new(3);
    struct sim_net net = sim_world_net_default();
    net.segment_min = net.segment_max = 1;
    sim_world_set_net(l->server.world, &net);
    sim_world_run(l->server.world);
    CHECK_EQ(l->server.received, ALL_BYTES);
    CHECK(sim_world_events(l->server.world) > ALL_BYTES);
    load_free(l);
}

TEST(sim_late_segments_delay_their_stream)
{
    uint64_t took[2];
    for (int is_late = 0; is_late < 2; is_late++) {
        struct load *l = load_new(3);
        struct sim_net net = sim_world_net_default();
        net.late_per_million = is_late ? 100000 : 0;
        net.late_max_ns = 100000000000;
        sim_world_set_net(l->server.world, &net);
        sim_world_run(l->server.world);
        CHECK_EQ(l->server.received, ALL_BYTES);
        took[is_late] = sim_world_true_now(l->server.world);
        load_free(l);
    }
    CHECK(took[1] > took[0] + 10000000000);
}

/* Puts the client of `l` into zone 1, at this distance from the server. */
static void move_client(struct load *l, struct sim_distance distance)
{
    l->no_log = true;
    sim_world_set_zone(l->client.world, 1);
    sim_world_set_distance(l->server.world, 0, 1, distance);
}

/* Runs until the server has received so many bytes. Returns the true time in ms. */
static uint64_t ms_until_received(struct load *l, size_t bytes)
{
    while (l->server.received < bytes)
        CHECK(sim_world_turn(l->server.world));
    return sim_world_true_now(l->server.world) / 1000000;
}

TEST(sim_distance_delays_each_direction_by_half_a_round_trip)
{
    struct load *l = load_new(3);
    move_client(l, (struct sim_distance){ .round_trip_ns = 200000000 });
    /* the SYN had left before the move; its answer and the first message take 100 ms each */
    CHECK_EQ(ms_until_received(l, 1), 200);
    CHECK_EQ(ms_until_received(l, ALL_BYTES), 200 + MESSAGES - 1);
    load_free(l);
}

TEST(sim_bandwidth_limits_a_stream_and_keeps_its_order)
{
    static uint8_t pattern[ALL_BYTES];
    for (size_t i = 0; i < ALL_BYTES; i++)
        pattern[i] = (uint8_t)(i ^ i >> 8);
    for (int is_lifted = 0; is_lifted < 2; is_lifted++) {
        struct load *l = load_new(3);
        l->to_send = pattern;
        move_client(l, (struct sim_distance){ .bytes_per_s = ALL_BYTES });
        ms_until_received(l, 1);
        if (is_lifted)
            sim_world_set_distance(l->server.world, 0, 1, (struct sim_distance){ 0 });
        uint64_t took = ms_until_received(l, ALL_BYTES);
        CHECK(is_lifted ? took < 500 : took == 1000);
        load_free(l);
    }
}

TEST(sim_machines_can_crash_while_segments_wait_for_bandwidth)
{
    for (int is_server = 0; is_server < 2; is_server++) {
        struct load *l = load_new(3);
        move_client(l, (struct sim_distance){ .bytes_per_s = ALL_BYTES });
        ms_until_received(l, 1);
        sim_world_crash(is_server ? l->server.world : l->client.world, SIM_CRASH_KILL);
        sim_world_run(is_server ? l->client.world : l->server.world);
        CHECK_EQ((is_server ? l->client : l->server).ends_read, 1);
        load_free(l);
    }
}

TEST(sim_blocked_link_delays_bytes)
{
    struct load *l = load_new(4);
    while (l->server.received == 0)
        CHECK(sim_world_turn(l->server.world));
    sim_world_cut_link(l->client.world, l->server.world, /* cut */ true);
    sim_world_run_for(l->server.world, 5000000000);
    CHECK_EQ(l->sent, MESSAGES);
    size_t before = l->server.received;
    CHECK(before < ALL_BYTES);
    sim_world_run_for(l->server.world, 5000000000);
    CHECK_EQ(l->server.received, before);
    /* nobody has read the end of the stream */
    CHECK_EQ(l->server.ends_read + l->client.ends_read, 0);
    sim_world_cut_link(l->client.world, l->server.world, /* cut */ false);
    sim_world_run_for(l->server.world, 5000000000);
    CHECK_EQ(l->server.received, ALL_BYTES);
    load_free(l);
}

/* The bytes of a stream keep their order, however often its link is blocked and restored. */
TEST(sim_flapping_link_keeps_the_order_of_bytes)
{
    static uint8_t pattern[ALL_BYTES];
    for (size_t i = 0; i < ALL_BYTES; i++)
        pattern[i] = (uint8_t)(i ^ i >> 8);
    for (uint64_t s = 0; s < 50; s++) {
        struct load *l = load_new(s);
        struct sim_net net = sim_world_net_default();
        net.segment_max = 200; /* many segments are in flight at the same time */
        net.latency_max_ns = 5000000;
        l->no_log = true;
        l->to_send = pattern;
        sim_world_set_net(l->server.world, &net);
        /* blocks and restores the link in turn, at irregular intervals of up to 0.5 ms */
        for (unsigned i = 0; i < 200; i++) {
            sim_world_run_for(l->server.world, (s * 7919 + i * 104729) % 500000);
            sim_world_cut_link(l->client.world, l->server.world, /* cut */ i % 2 == 0);
        }
        sim_world_run(l->server.world);
        CHECK_EQ(l->server.received, ALL_BYTES);
        load_free(l);
    }
}

/* A power cut of the sender loses the bytes that a blocked link held back. The receiver does not notice that. */
TEST(sim_power_cut_of_the_sender_loses_held_back_bytes)
{
    struct load *l = load_new(20);
    while (l->server.received == 0)
        CHECK(sim_world_turn(l->server.world));
    sim_world_cut_link(l->client.world, l->server.world, /* cut */ true);
    sim_world_run_for(l->server.world, 5000000000);
    size_t received = l->server.received;
    CHECK(received < ALL_BYTES);
    sim_world_crash(l->client.world, SIM_CRASH_LOSE);
    sim_world_cut_link(l->client.world, l->server.world, /* cut */ false);
    sim_world_run_for(l->server.world, 5000000000);
    CHECK_EQ(l->server.received, received);
    CHECK_EQ(l->server.ends_read, 0);
    load_free(l);
}

TEST(sim_frozen_machine_receives_everything_afterwards)
{
    const uint64_t second = 1000000000;
    struct load *l = load_new(21);
    while (l->server.received == 0)
        CHECK(sim_world_turn(l->server.world));
    sim_world_freeze(l->server.world, second);
    sim_world_freeze(l->server.world, 3 * second);
    /* a shorter freeze does not shorten the one of 3 s */
    sim_world_freeze(l->server.world, second);
    CHECK(sim_world_frozen(l->server.world));
    uint64_t now = env_now(l->server.env);
    size_t before = l->server.received;
    sim_world_run_for(l->client.world, 2900000000);
    CHECK_EQ(l->sent, MESSAGES); /* the client is not frozen */
    CHECK_EQ(l->server.received, before);
    CHECK(sim_world_frozen(l->server.world));
    /* the clock of the frozen machine continues */
    CHECK(env_now(l->server.env) - now >= 2900000000);
    sim_world_run(l->client.world);
    CHECK(!sim_world_frozen(l->server.world));
    CHECK_EQ(l->server.received, ALL_BYTES);
    CHECK_EQ(l->logged, ALL_BYTES);
    load_free(l);
}

TEST(sim_frozen_machine_can_crash)
{
    for (uint64_t s = 0; s < 20; s++) {
        struct load *l = load_new(s);
        sim_world_run_for(l->server.world, 2000000 + s * 700000);
        sim_world_freeze(l->server.world, 1000000000);
        sim_world_run_for(l->client.world, 5000000);
        sim_world_crash(l->server.world, s % 2 ? SIM_CRASH_KILL : SIM_CRASH_LOSE);
        size_t received = l->server.received;
        sim_world_run_for(l->client.world, 2000000000);
        CHECK_EQ(l->server.received, received);
        load_free(l);
    }
}

TEST(sim_resets_are_counted_and_end_both_streams)
{
    /* random resets, which occur in some of the runs */
    unsigned reset_runs = 0;
    for (uint64_t s = 0; s < 20; s++) {
        struct load *l = load_new(s);
        struct sim_net net = sim_world_net_default();
        net.reset_per_million = 50000;
        sim_world_set_net(l->server.world, &net);
        sim_world_run(l->server.world);
        if (sim_world_resets(l->server.world) > 0) {
            reset_runs++;
            CHECK_EQ(l->server.ends_read, 1);
            CHECK_EQ(l->client.ends_read, 1);
        } else {
            CHECK_EQ(l->server.received, ALL_BYTES);
        }
        load_free(l);
    }
    CHECK(reset_runs > 5 && reset_runs < 20);
    /* a reset on request */
    struct load *l = load_new(5);
    while (l->server.received == 0)
        CHECK(sim_world_turn(l->server.world));
    CHECK_EQ(sim_world_reset_streams(l->server.world), 1);
    sim_world_run(l->server.world);
    CHECK(l->server.ends_read == 1 && l->client.ends_read == 1 && l->server.received < ALL_BYTES);
    load_free(l);
}

/* Peers of a killed process read the end of their streams; peers of a machine without power notice nothing. */
TEST(sim_kill_resets_streams_and_power_cut_does_not)
{
    for (int power_cut = 0; power_cut < 2; power_cut++) {
        struct load *l = load_new(6);
        while (l->logged == 0)
            CHECK(sim_world_turn(l->server.world));
        sim_world_crash(l->server.world, power_cut ? SIM_CRASH_RANDOM : SIM_CRASH_KILL);
        CHECK(sim_world_crashed(l->server.world));
        CHECK(!sim_world_run(l->server.world));
        size_t received = l->server.received, logged = l->logged;
        sim_world_run_for(l->client.world, 60000000000);
        CHECK_EQ(l->client.ends_read, power_cut ? 0 : 1);
        CHECK_EQ(l->server.received, received); /* a crashed machine runs no events */
        CHECK_EQ(l->logged, logged);
        uint64_t size = 0;
        struct buf content = { 0 };
        CHECK_EQ(sim_disk_read_file(l->disk, "log", &content), ERR_OK);
        size = content.len;
        buf_free(&content);
        CHECK(size >= logged); /* acknowledged bytes survive */
        load_free(l);
    }
}

/* A restarted machine can listen at its old address, although its crashed world still exists. */
TEST(sim_restarted_machine_listens_at_its_old_address)
{
    struct load *l = load_new(14);
    struct env_listener *listener;
    struct err e = { 0 };
    while (l->logged == 0)
        CHECK(sim_world_turn(l->server.world));
    sim_world_crash(l->server.world, SIM_CRASH_KILL);
    /* the same workload again, between the old client machine and a new server machine */
    struct load *restarted = calloc(1, sizeof *restarted);
    restarted->server.world = sim_world_add(l->client.world, NULL);
    restarted->server.env = sim_world_env(restarted->server.world);
    restarted->connect.done = load_connected;
    restarted->timer.fire = send_next;
    restarted->no_log = true;
    restarted->client.env = l->client.env;
    CHECK_OK(
        env_listen(restarted->server.env, "127.0.0.1:7001", load_accept, restarted, &listener, &e),
        e);
    CHECK_OK(env_connect(l->client.env, "127.0.0.1:7001", &restarted->connect, &e), e);
    sim_world_run_for(restarted->server.world, 60000000000);
    CHECK_EQ(restarted->server.received, ALL_BYTES);
    env_stream_close(restarted->client.stream);
    env_stream_close(restarted->server.stream);
    env_listener_close(listener);
    sim_world_close(restarted->server.world);
    load_free(l);
    CHECK(restarted->client.closed == 1 && restarted->server.closed == 1);
    free(restarted);
}

/* An effect is a disk operation such as a write or a sync (disk.h). In run n, the server crashes just before its n-th
 * effect. The bytes that it has synced must survive every time. */
TEST(sim_synced_bytes_survive_a_stop_at_every_effect)
{
    unsigned stops = 0;
    for (uint64_t n = 1;; n++) {
        struct load *l = load_new(7);
        sim_disk_stop_at(l->disk, sim_disk_effects(l->disk) + n);
        CHECK(!sim_world_run(l->server.world));
        bool stopped = sim_world_crashed(l->server.world);
        uint64_t acknowledged = l->logged;
        sim_world_crash(l->server.world, SIM_CRASH_RANDOM);
        struct buf content = { 0 };
        CHECK_EQ(sim_disk_read_file(l->disk, "log", &content), ERR_OK);
        CHECK(content.len >= acknowledged);
        for (size_t i = 0; i < acknowledged; i++)
            CHECK_EQ(content.data[i], 'm');
        buf_free(&content);
        load_free(l);
        if (!stopped)
            break;
        stops++;
    }
    CHECK(stops > 50); /* there are many log jobs, and each writes and syncs */
}

TEST(sim_clocks_step_and_drift)
{
    struct sim_world *a = sim_world_new(8, NULL), *b = sim_world_add(a, NULL);
    struct env *env_a = sim_world_env(a), *env_b = sim_world_env(b);
    const uint64_t second = 1000000000;
    CHECK_EQ(env_wall(env_a), env_wall(env_b)); /* all wall clocks begin with the same time */
    CHECK(env_now(env_a) != env_now(env_b));    /* uptimes differ */
    uint64_t wall = env_wall(env_a), now = env_now(env_a);
    /* a step changes only the wall clock */
    sim_world_step_wall(a, -3600 * (int64_t)second);
    CHECK_EQ(env_wall(env_a), wall - 3600 * second);
    CHECK_EQ(env_now(env_a), now);
    /* both clocks of `b` run 10 % fast */
    sim_world_set_clock_rate(b, 1100000);
    uint64_t now_b = env_now(env_b), wall_b = env_wall(env_b);
    sim_world_run_for(a, 100 * second);
    CHECK_EQ(env_now(env_a) - now, 100 * second);
    CHECK_EQ(env_now(env_b) - now_b, 110 * second);
    CHECK_EQ(env_wall(env_b) - wall_b, 110 * second);
    CHECK_EQ(sim_world_wall_error(a), -3600 * (int64_t)second);
    CHECK_EQ(sim_world_wall_error(b), 10 * (int64_t)second);
    sim_world_step_wall(b, -sim_world_wall_error(b));
    CHECK_EQ(sim_world_wall_error(b), 0);
    sim_world_close(b);
    sim_world_close(a);
}

struct alarm {
    struct env_timer timer;
    struct env *env;
    uint64_t due, rang_at; /* when it should ring, and when it rang (0: not yet), by env_now() */
};

static void ring(struct env_timer *timer)
{
    struct alarm *a = container_of(timer, struct alarm, timer);
    a->rang_at = env_now(a->env);
}

TEST(sim_timers_follow_their_clock)
{
    struct sim_world *world = sim_world_new(9, NULL);
    struct alarm a = { .timer.fire = ring, .env = sim_world_env(world) };
    const uint64_t second = 1000000000;
    sim_world_set_clock_rate(world, 500000); /* half as fast */
    a.due = env_now(a.env) + second;
    env_timer_start(a.env, &a.timer, second);
    sim_world_run_for(world, second);
    CHECK_EQ(a.rang_at, 0);
    /* the clock now runs twice as fast as true time, so its remaining 0.5 s pass in 0.25 s */
    sim_world_set_clock_rate(world, 2000000);
    sim_world_run_for(world, second / 4 + 1000000);
    CHECK(a.rang_at >= a.due && a.rang_at < a.due + 10000000);
    sim_world_close(world);
}

static void run_nothing(struct env_job *job)
{
    (void)job;
}

static void ignore_done(struct env_job *job)
{
    (void)job;
}

struct counted {
    struct env_job job;
    int count;
};

static void count_job(struct env_job *job)
{
    container_of(job, struct counted, job)->count++;
}

/* Closing a world calls `done` of its pending posts, once each. Other worlds of the simulation continue. */
TEST(sim_close_runs_pending_posts)
{
    struct sim_world *a = sim_world_new(13, NULL), *b = sim_world_add(a, NULL);
    struct counted c = { .job.done = count_job };
    env_post(sim_world_env(a), &c.job);
    sim_world_close(a);
    CHECK_EQ(c.count, 1);
    CHECK(!sim_world_run(b));
    CHECK_EQ(c.count, 1);
    sim_world_close(b);
}

TEST(sim_stalled_lane_delays_its_job)
{
    struct sim_world *world = sim_world_new(10, NULL);
    struct env *env = sim_world_env(world);
    struct env_lane *lane;
    struct err e = { 0 };
    struct env_job job = { .run = run_nothing, .done = ignore_done };
    CHECK_OK(env_lane_open(env, ENV_LANE_LOG, "log", &lane, &e), e);
    sim_world_stall_lane(world, ENV_LANE_LOG, 5000000000);
    env_work(lane, &job);
    sim_world_run_for(world, 4900000000);
    CHECK_EQ(env_lane_depth(lane), 1);
    sim_world_run_for(world, 200000000);
    CHECK_EQ(env_lane_depth(lane), 0);
    env_lane_close(lane);
    sim_world_close(world);
}

TEST(sim_stalled_disk_advances_time)
{
    struct sim_world *world = sim_world_new(11, NULL);
    struct env *env = sim_world_env(world);
    uint64_t before = env_now(env);
    struct err e = { 0 };
    sim_disk_set_stall_ns(sim_world_disk(world), 7000000000);
    sim_disk_plan_fault(sim_world_disk(world), SIM_FAULT_STALL, "slow", 1);
    CHECK_OK(env_write_file(env, "slow", BYTES("x"), &e), e);
    CHECK(env_now(env) - before >= 7000000000);
    CHECK_EQ(sim_disk_fault_count(sim_world_disk(world), SIM_FAULT_STALL), 1);
    sim_world_close(world);
}

/* Closes the server's crashed world, runs the client's world for `ns`, and frees `l`. Returns how many times the client
 * has read the end of the stream. */
static int load_free_after_server_crash(struct load *l, uint64_t ns)
{
    env_listener_close(l->listener);
    env_stream_close(l->server.stream);
    env_lane_close(l->lane);
    env_file_close(l->log);
    sim_world_close(l->server.world);
    sim_world_run_for(l->client.world, ns);
    int ends_read = l->client.ends_read;
    env_stream_close(l->client.stream);
    env_timer_stop(l->client.env, &l->timer);
    sim_world_close(l->client.world);
    sim_disk_free(l->disk);
    free(l);
    return ends_read;
}

/* A client does not notice a power cut of its server. Then the crashed world is closed, which stands for a restart of
 * the server. The next write of the client must get a connection reset. */
TEST(sim_restarted_machine_resets_old_streams)
{
    struct load *l = load_new(23);
    while (l->logged == 0)
        CHECK(sim_world_turn(l->server.world));
    sim_world_crash(l->server.world, SIM_CRASH_LOSE);
    sim_world_run_for(l->client.world, 5000000);
    CHECK(l->sent < MESSAGES && l->client.ends_read == 0);
    CHECK_EQ(load_free_after_server_crash(l, 5000000), 1);
}

/* A blocked link holds back bytes for the server. The server crashes after the link is restored, and before the bytes
 * arrive. In every second run the server is also frozen at that time. Both worlds must still close cleanly. */
TEST(sim_machine_can_crash_before_held_back_bytes_arrive)
{
    for (uint64_t s = 0; s < 10; s++) {
        struct load *l = load_new(s);
        while (l->server.received == 0)
            CHECK(sim_world_turn(l->server.world));
        sim_world_cut_link(l->client.world, l->server.world, /* cut */ true);
        sim_world_run_for(l->client.world, 5000000);
        if (s % 2 == 1)
            sim_world_freeze(l->server.world, 1000000000);
        sim_world_cut_link(l->client.world, l->server.world, /* cut */ false);
        if (s % 2 == 1)
            sim_world_run_for(l->client.world, 5000000);
        sim_world_crash(l->server.world, s % 3 == 0 ? SIM_CRASH_KILL : SIM_CRASH_LOSE);
        (void)load_free_after_server_crash(l, 50000000);
    }
}

/* After a crash at any moment, a world can be closed although its streams are open. */
TEST(sim_crashed_world_can_be_closed_with_open_streams)
{
    for (uint64_t s = 0; s < 30; s++) {
        struct load *l = load_new(s);
        sim_world_run_for(l->server.world, s * 700000);
        sim_world_crash(l->server.world, s % 2 ? SIM_CRASH_KILL : SIM_CRASH_LOSE);
        sim_world_crash(l->client.world, s % 3 ? SIM_CRASH_KILL : SIM_CRASH_LOSE);
        env_file_close(l->log); /* only files must be closed: they refer to the disk */
        sim_world_close(l->server.world);
        sim_world_close(l->client.world);
        sim_disk_free(l->disk);
        free(l);
    }
}

static void connect_cancelled(struct env_connect *connect, err_t rc, struct env_stream *stream)
{
    CHECK(connect->impl == NULL && rc == ERR_CANCELLED && stream == NULL);
    connect->done = NULL; /* shows the test that this function was called */
}

static void accept_nothing(void *user, struct env_stream *stream)
{
    (void)user, (void)stream;
    fail_msg("a connect has passed a blocked link");
}

/* `done` of a cancelled connect is called even if its world closes at once, so that its owner can free it. */
TEST(sim_close_completes_cancelled_connects)
{
    for (uint64_t s = 0; s < 20; s++) {
        struct sim_world *world = sim_world_new(s, NULL), *other = sim_world_add(world, NULL);
        struct env_connect connect = { .done = connect_cancelled };
        struct err e = { 0 };
        struct env_listener *listener;
        CHECK_OK(
            env_listen(sim_world_env(other), "127.0.0.1:7", accept_nothing, NULL, &listener, &e),
            e);
        /* the connect stays pending: its first SYN is on the way, or it waits to send the SYN again */
        sim_world_cut_link(world, other, /* cut */ true);
        CHECK_OK(env_connect(sim_world_env(world), "127.0.0.1:7", &connect, &e), e);
        sim_world_run_for(world, s * 20000);
        if (s % 3 == 0)
            sim_world_crash(world, SIM_CRASH_KILL);
        env_connect_cancel(sim_world_env(world), &connect);
        sim_world_close(world);
        env_listener_close(listener);
        sim_world_close(other);
        CHECK(connect.done == NULL);
    }
}

TEST(sim_trace_has_a_line_per_event)
{
    char *text = NULL;
    size_t len = 0;
    FILE *to = open_memstream(&text, &len);
    struct load *l = load_new(12);
    uint64_t before = sim_world_events(l->server.world), lines = 0;
    sim_world_trace(l->server.world, to);
    sim_world_run(l->server.world);
    uint64_t events = sim_world_events(l->server.world) - before;
    sim_world_trace(l->server.world, NULL);
    fclose(to);
    for (size_t i = 0; i < len; i++)
        lines += text[i] == '\n';
    CHECK_EQ(lines, events);
    CHECK_CONTAINS(text, " sync ");
    CHECK_CONTAINS(text, " data ");
    free(text);
    load_free(l);
}

TEST_MAIN()
