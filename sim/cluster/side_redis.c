/* Clients of the Redis protocol pass numbered jobs through lists, which often lie in different regions.
 *
 *   RPUSH, MULTI, EVAL --> a --LMOVE, BLMOVE--> t --LPOP, BLPOP--> gone
 *          '-------'-----> also INCR m and RPUSH z, so m is always the length of z
 *
 * No job is lost, moved twice or popped twice, and the lists keep the order of the pushes. An error reply means that
 * nothing was done. Only a connection that ends leaves its commands in doubt.
 *
 * At times they all turn to the hash l, which lives for some milliseconds unless a script renews it. If that finds it
 * gone, it makes the next one, and counts them in n. A hash that was seen expired must not come back. */
#include "side_int.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/decimal.h"
#include "base/must.h"
#include "sim_cluster/replicas.h"
#include "sim_storm/limits.h"

enum { CONNECTIONS = 5, PIPELINE_MAX = 3 };
#define ROUND_NS (45 * SECOND) /* then a client gives up */
#define SCRIPT                                                                                     \
    "return { redis.call('INCR', 'm'), redis.call('RPUSH', 'a', ARGV[1]), "                        \
    "redis.call('RPUSH', 'z', ARGV[1]) }"
#define RENEWAL                                                                                    \
    "local number = redis.call('HGET', 'l', 'number') or redis.call('INCR', 'n') "                 \
    "redis.call('HSET', 'l', 'number', number) redis.call('PEXPIRE', 'l', ARGV[1]) "               \
    "redis.call('GET', 'n') return number"

enum round { PUSH, BLOCK, EVAL, MOVE, POP, LOOK, GET, LIST_ALL, RENEW, PEEK };

struct job {
    uint32_t first_of_pipeline;
    uint32_t later; /* the first job that was sent after this one was acknowledged; 0: it was not */
    int64_t place_in_z; /* from 1; 0: not known */
    bool is_refused, is_moved, is_popped, is_listed;
};

struct redis {
    struct side_load load;
    struct connection *connections[CONNECTIONS];
    struct job *jobs; /* by number, from 1 */
    size_t job_count, job_cap;
    int64_t highest_m; /* in any reply */
    int64_t lease;     /* twice the highest number of l in any reply, plus 1 once it was gone */
    uint32_t doubtful_pops; /* each may have taken a job with it */
};

/* It frees itself. */
struct connection {
    struct redis *owner; /* NULL: it is closing */
    unsigned number, rounds_left;
    bool is_in_burst; /* its round is one push, which may share a call with those of the others */
    struct env *env;
    struct env_connect connect;
    struct env_stream *stream;
    struct env_timer timer;
    struct buf in;

    enum round round;
    unsigned sent, answered;  /* commands of the round */
    uint32_t job;             /* its first one */
    int64_t highest_m, lease; /* at its start */
    uint8_t room[1024];
};

struct sending {
    struct env_write write;
    struct buf bytes;
};

static struct redis *redis_of(struct side_load *load)
{
    return container_of(load, struct redis, load);
}

/* ---- Replies ---- */

/* A reply as numbers: an array is its length and its items, nil is -1, and other text 0. */
struct reply {
    int64_t *numbers;
    size_t count, cap;
    struct bytes error; /* the first one in it */
};

static bool take_reply(struct bytes *in, struct reply *r)
{
    const uint8_t *end = in->len > 0 ? memchr(in->data, '\n', in->len) : NULL;
    if (end == NULL)
        return false;
    uint8_t kind = in->data[0];
    struct bytes line = bytes_from(in->data + 1, (size_t)(end - in->data) - 2);
    int64_t n;
    *in = bytes_from(end + 1, in->len - line.len - 3);
    n = decimal_parse(line, &n) ? n : 0;
    if (kind == '$' && n >= 0) {
        if (!take_bytes(in, (size_t)n + 2, &line))
            return false;
        n = decimal_parse(bytes_from(line.data, line.len - 2), &n) ? n : 0;
    }
    if (kind == '-' && r->error.len == 0)
        r->error = line;
    must_grow(r->numbers, r->cap, r->count + 1);
    r->numbers[r->count++] = n;
    while (kind == '*' && n-- > 0)
        if (!take_reply(in, r))
            return false;
    return true;
}

/* ---- Checks ---- */

static struct job *job_of(struct redis *s, int64_t number)
{
    if (number < 1 || (size_t)number >= s->job_count || s->jobs[number].is_refused) {
        side_fail(&s->load, "job %" PRId64 " is there, but was not pushed", number);
        return &s->jobs[0];
    }
    return &s->jobs[number];
}

static void mark_once(struct redis *s, bool *mark, int64_t number, const char *what)
{
    if (*mark)
        side_fail(&s->load, "job %" PRId64 " is %s twice", number, what);
    *mark = true;
}

static void check_m(struct connection *c, int64_t m, int64_t length)
{
    struct redis *s = c->owner;
    if (m != length || m < c->highest_m)
        side_fail(&s->load, "m is %" PRId64 " after %" PRId64 ", and z has %" PRId64 " jobs", m,
                  c->highest_m, length);
    s->highest_m = m > s->highest_m ? m : s->highest_m;
}

/* `number` -1: l is absent. */
static void check_lease(struct connection *c, int64_t number)
{
    struct redis *s = c->owner;
    int64_t lease = number < 0 ? c->lease | 1 : 2 * number;
    if (lease < c->lease)
        side_fail(&s->load, "hash %" PRId64 " was seen expired, and has come back", number);
    s->lease = lease > s->lease ? lease : s->lease;
}

/* `at`: the lists t, a and z, and then m. */
static void check_lists(struct connection *c, const int64_t *at)
{
    struct redis *s = c->owner;
    uint32_t newest = 0, missing = 0;
    for (int list = 0; list < 2; list++) {
        for (int64_t left = *at++; left > 0; left--, at++) {
            struct job *job = job_of(s, *at);
            mark_once(s, &job->is_listed, *at, "in the lists");
            if (job->is_popped || (job->is_moved && list == 1))
                side_fail(&s->load, "job %" PRId64 " is back in a list that it has left", *at);
            if (*at < newest && ((job->later != 0 && job->later <= newest) ||
                                 job->first_of_pipeline == s->jobs[newest].first_of_pipeline))
                side_fail(&s->load, "job %u has overtaken job %" PRId64, newest, *at);
            newest = job != s->jobs && *at > newest ? (uint32_t)*at : newest;
        }
    }
    for (size_t i = 1; i < s->job_count; i++) {
        const struct job *job = &s->jobs[i];
        missing += (job->later != 0 || job->is_moved) && !job->is_listed && !job->is_popped;
        if (job->place_in_z != 0 && (job->place_in_z > *at || at[job->place_in_z] != (int64_t)i))
            side_fail(&s->load, "job %zu is not where its push has put it in z", i);
    }
    if (missing > s->doubtful_pops)
        side_fail(&s->load, "%u jobs are lost; only %u pops had no reply", missing,
                  s->doubtful_pops);
    check_m(c, at[*at + 1] < 0 ? 0 : at[*at + 1], *at);
}

/* For each push, and for the last reply of other rounds. */
static void check_reply(struct connection *c, const struct reply *r)
{
    struct redis *s = c->owner;
    const int64_t *n = r->numbers, last = n[r->count - 1];
    uint32_t pushed = c->job + (c->round == PUSH ? c->answered : 0);
    if (r->error.len > 0) {
        if (r->count > 1 || memmem(r->error.data, r->error.len, "script", 6) != NULL ||
            memmem(r->error.data, r->error.len, ".lua", 4) != NULL)
            side_fail(&s->load, "a reply has the error %.*s", (int)r->error.len, r->error.data);
        s->jobs[pushed].is_refused = c->round <= EVAL;
        return;
    }
    s->load.checked++;
    if (c->round <= EVAL)
        s->jobs[pushed].later = (uint32_t)s->job_count;
    if (c->round == BLOCK || c->round == EVAL)
        check_m(c, n[1], s->jobs[pushed].place_in_z = last);
    else if (c->round == MOVE && last >= 0)
        mark_once(s, &job_of(s, last)->is_moved, last, "moved");
    else if (c->round == POP && last >= 0)
        mark_once(s, &job_of(s, last)->is_popped, last, "popped");
    else if (c->round == LOOK)
        check_m(c, n[1] < 0 ? 0 : n[1], last);
    else if (c->round == GET)
        check_m(c, last < 0 ? 0 : last, last < 0 ? 0 : last);
    else if (c->round == LIST_ALL)
        check_lists(c, n + 1);
    else if (c->round >= RENEW)
        check_lease(c, last);
}

/* ---- Connections ---- */

static void end(struct connection *c)
{
    struct redis *s = c->owner;
    if (s == NULL)
        return;
    s->doubtful_pops += c->round == POP && c->answered < c->sent;
    s->connections[c->number] = NULL;
    s->load.running--;
    c->owner = NULL;
    env_timer_stop(c->env, &c->timer);
    if (c->stream != NULL)
        env_stream_close(c->stream);
    else if (c->connect.impl != NULL)
        env_connect_cancel(c->env, &c->connect);
}

static void written(struct env_write *write, err_t rc)
{
    struct sending *sending = container_of(write, struct sending, write);
    (void)rc; /* the read fails too */
    buf_free(&sending->bytes);
    free(sending);
}

static uint32_t add_job(struct redis *s, uint32_t first_of_pipeline)
{
    must_grow(s->jobs, s->job_cap, s->job_count + 1);
    s->jobs[s->job_count] = (struct job){ .first_of_pipeline = first_of_pipeline };
    return (uint32_t)s->job_count++;
}

static void put_commands(struct connection *c, struct buf *out)
{
    struct redis *s = c->owner;
    unsigned variant = c->is_in_burst ? 0 : (unsigned)prng_below(&s->load.prng, PIPELINE_MAX);
    c->job = c->round <= EVAL ? add_job(s, (uint32_t)s->job_count) : 0;
    if (c->round == PUSH) {
        for (unsigned i = 0; i <= variant; i++)
            must_printf(out, "RPUSH a %u\n", i == 0 ? c->job : add_job(s, c->job));
    } else if (c->round == BLOCK) {
        must_printf(out, "MULTI\nINCR m\nRPUSH a %u\nRPUSH z %u\nEXEC\n", c->job, c->job);
    } else if (c->round == EVAL) {
        must_printf(out, "EVAL \"%s\" 1 m %u\n", SCRIPT, c->job);
    } else if (c->round == RENEW) {
        must_printf(out, "EVAL \"%s\" 1 %s %" PRIu64 "\n", RENEWAL, variant > 0 ? "n" : "l",
                    limits_random(&s->load.prng, 1, 64));
    } else {
        const char *const commands[] = {
            [MOVE] = variant > 0 ? "BLMOVE a t LEFT RIGHT 0.5\n" : "LMOVE a t LEFT RIGHT\n",
            [POP] = variant > 0 ? "BLPOP y t 0.2\n" : "LPOP t\n",
            [LOOK] = "MULTI\nGET m\nLLEN z\nEXEC\n",
            [GET] = "GET m\n",
            [PEEK] = "HGET l number\n",
            [LIST_ALL] = "MULTI\nLRANGE t 0 -1\nLRANGE a 0 -1\nLRANGE z 0 -1\nGET m\nEXEC\n"
        };
        must_append(out, BYTES(commands[c->round]));
    }
}

static void begin_round(struct connection *c)
{
    struct redis *s = c->owner;
    if (c->rounds_left-- == 0) {
        end(c);
        return;
    }
    struct sending *sending = must_calloc(1, sizeof *sending);
    if (c->round < LIST_ALL && !c->is_in_burst)
        c->round = (enum round)prng_below(&s->load.prng, LIST_ALL);
    put_commands(c, &sending->bytes);
    c->is_in_burst = false;
    c->highest_m = s->highest_m;
    c->lease = s->lease;
    c->sent = c->answered = 0;
    for (size_t i = 0; i < sending->bytes.len; i++)
        c->sent += sending->bytes.data[i] == '\n';
    struct bytes commands = buf_bytes(&sending->bytes);
    sim_cluster_trace(s->load.cluster, "side", "redis %u: round %d with job %u", c->number,
                      c->round, c->job);
    sending->write.done = written;
    env_stream_write(c->stream, &commands, 1, &sending->write);
    env_timer_start(c->env, &c->timer, ROUND_NS);
}

static struct env_room give_room(void *user, size_t suggested)
{
    struct connection *c = user;
    (void)suggested;
    return (struct env_room){ c->room, sizeof c->room };
}

static void was_read(void *user, size_t len, err_t rc)
{
    struct connection *c = user;
    struct reply r = { 0 };
    if (rc != ERR_OK || len == 0) {
        end(c);
        return;
    }
    must_append(&c->in, bytes_from(c->room, len));
    for (struct bytes in = buf_bytes(&c->in); c->owner != NULL && take_reply(&in, &r);
         in = buf_bytes(&c->in)) {
        sim_cluster_trace(c->owner->load.cluster, "side", "redis %u: reply %" PRId64 " %.*s",
                          c->number, r.numbers[r.count - 1], (int)r.error.len,
                          r.error.len > 0 ? (const char *)r.error.data : "");
        if (c->round == PUSH || c->answered + 1 == c->sent)
            check_reply(c, &r);
        else if (r.error.len > 0) /* MULTI has failed, so its commands may run singly */
            side_fail(&c->owner->load, "a command is not queued: %.*s", (int)r.error.len,
                      r.error.data);
        memmove(c->in.data, in.data, in.len);
        c->in.len = in.len;
        r.count = r.error.len = 0;
        if (++c->answered == c->sent)
            begin_round(c);
    }
    free(r.numbers);
}

static void closed(void *user)
{
    struct connection *c = user;
    buf_free(&c->in);
    free(c);
}

static void connected(struct env_connect *connect, err_t rc, struct env_stream *stream)
{
    static const struct env_stream_ops ops = { give_room, was_read, closed };
    struct connection *c = container_of(connect, struct connection, connect);
    if (rc != ERR_OK) {
        end(c); /* `connect` has ended, so nothing else refers to it */
        free(c);
        return;
    }
    c->stream = stream;
    env_stream_start(stream, &ops, c);
    begin_round(c);
}

static void timed_out(struct env_timer *timer)
{
    end(container_of(timer, struct connection, timer));
}

static struct connection *open_connection(struct redis *s, unsigned number, unsigned node,
                                          enum round round, unsigned rounds)
{
    struct sim_cluster *cluster = s->load.cluster;
    unsigned client = (unsigned)prng_below(&s->load.prng, sim_cluster_config(cluster)->clients);
    const struct config *config = sim_cluster_node_config(cluster, node);
    struct connection *c = s->connections[number] = must_malloc(sizeof *c);
    *c = (struct connection){ .owner = s,
                              .number = number,
                              .rounds_left = rounds,
                              .round = round,
                              .env = sim_cluster_client_env(cluster, client),
                              .connect.done = connected,
                              .timer.fire = timed_out };
    if (s->job_count == 0)
        add_job(s, 0);
    s->load.running++;
    must(env_connect(c->env, config->redis.address, &c->connect, NULL));
    env_timer_start(c->env, &c->timer, 5 * SECOND);
    return c;
}

/* ---- The load ---- */

struct bytes side_redis_split_key(struct prng *prng, uint8_t room[16])
{
    unsigned number = (unsigned)prng_below(prng, 5);
    store_u32_be(room, SIDE_NS_REDIS);
    memcpy(room + 4, number < 4 ? &"amtz"[number] : "a", 1);
    memset(room + 5, 0, 3);
    return bytes_from(room,
                      number < 4 ? 5 : 8); /* the last is between the head of a and its jobs */
}

static void race_for_lease(struct redis *s)
{
    unsigned renewals = s->load.all->is_dense ? 16 : 4;
    for (unsigned i = 0; i < 3; i++)
        if (s->connections[i] == NULL)
            open_connection(s, i, side_random_node(&s->load), i == 0 ? RENEW : PEEK,
                            i == 0 ? renewals : 4 * renewals);
}

static void act(struct side_load *load)
{
    struct redis *s = redis_of(load);
    uint8_t room[16];
    if (prng_chance(&load->prng, 1, 20))
        (void)replicas_split_at(load->cluster, side_redis_split_key(&load->prng, room));
    if (prng_chance(&load->prng, 1, 4)) {
        race_for_lease(s);
        return;
    }
    bool is_burst = prng_chance(&load->prng, 1, 2);
    unsigned node = side_random_node(load);
    for (unsigned i = 0; i < (load->all->is_dense ? CONNECTIONS : 2); i++) {
        unsigned rounds = (unsigned)prng_range(&load->prng, 1, load->all->is_dense ? 24 : 4);
        node = is_burst ? node : side_random_node(load);
        if (s->connections[i] == NULL)
            open_connection(s, i, node, PUSH, rounds)->is_in_burst = is_burst;
    }
}

static void list_all(struct side_load *load, size_t item)
{
    (void)item;
    open_connection(redis_of(load), 0, side_random_node(load), LIST_ALL, 1);
}

/* A call must be checked within the retention, which may be one second. Drawn pages are too small for all the jobs. */
static void finish(struct side_load *load)
{
    for (unsigned i = 0; i < sim_cluster_config(load->cluster)->nodes; i++) {
        struct txn_limits *limits = sim_cluster_txn_limits(load->cluster, i);
        limits->read.range_rows = txn_limits_default.read.range_rows;
        limits->read.range_bytes = txn_limits_default.read.range_bytes;
    }
    if (!side_insist(load, list_all, 0))
        side_fail(load, "after all faults ended, the lists cannot be read");
}

static void free_redis(struct side_load *load)
{
    struct redis *s = redis_of(load);
    for (unsigned i = 0; i < CONNECTIONS; i++)
        if (s->connections[i] != NULL)
            end(s->connections[i]);
    free(s->jobs);
}

const struct side_ops side_redis = { .size = sizeof(struct redis),
                                     .pause_ns = 8 * SECOND,
                                     .dense_pause_ns = 3 * SECOND,
                                     .overlaps = true,
                                     .act = act,
                                     .finish = finish,
                                     .free = free_redis };
