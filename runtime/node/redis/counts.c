/* The counts of INFO: commandstats, errorstats, hits and the rate. A command in MULTI counts when it is queued. */
#include "redis_int.h"

#include <ctype.h>
#include <inttypes.h>

#include "hot.h"

enum { CODES_MAX = 128, CODE_ROOM = 32 }; /* scripts can invent codes */

struct redis_counts {
    uint64_t errors, hits, misses;
    uint64_t second,
        per_second[2]; /* the commands of this second of env_now(), and of the one before */
    struct {
        char code[CODE_ROOM];
        uint64_t count;
    } codes[CODES_MAX];
    struct command_count {
        uint64_t calls, ns, rejected, failed;
    } commands[]; /* as in command_memory */
};

static void count_error(struct redis_counts *all, struct bytes reply)
{
    char code[CODE_ROOM] = "";
    for (size_t i = 1; i < reply.len && i < CODE_ROOM && isgraph(reply.data[i]); i++)
        code[i - 1] = (char)(ispunct(reply.data[i]) ? '_' : reply.data[i]);
    all->errors++;
    for (int i = 0; i < CODES_MAX; i++) {
        if (all->codes[i].count == 0 || strcmp(all->codes[i].code, code) == 0) {
            memcpy(all->codes[i].code, code, CODE_ROOM);
            all->codes[i].count++;
            return;
        }
    }
}

/* Only the reply tells whether a read has found something. */
static void count_read(struct redis_counts *all, struct bytes reply)
{
    bool is_nothing = reply.data[0] == '_' ||
                      (strchr("$*", reply.data[0]) && reply.data[1] == '-') ||
                      (strchr("*%~", reply.data[0]) && reply.data[1] == '0');
    all->misses += is_nothing;
    all->hits += !is_nothing;
}

static void advance_second(struct redis_counts *all, uint64_t now)
{
    if (now / SECOND == all->second)
        return;
    all->per_second[1] = now / SECOND == all->second + 1 ? all->per_second[0] : 0;
    all->per_second[0] = 0;
    all->second = now / SECOND;
}

struct redis_rates redis_count_rates(const struct node_redis *r)
{
    advance_second(r->counts, env_now(r->env));
    return (struct redis_rates){ r->counts->hits, r->counts->misses, r->counts->per_second[1] };
}

/* Only the first key counts. A later place may follow a count of keys, as in EVAL, and is no key after 0. */
static void offer_key(struct redis_conn *c, const struct redis_command *command,
                      struct resp_command args)
{
    struct hot *hot = c->owner->node->calls.hot;
    uint32_t at = command->first_key, weight = at != 0 && at < args.count ? hot_pick(hot) : 0, ns;
    if (weight != 0 && !resp_is(resp_argument(args, at - 1), "0") &&
        redis_find_database(c->owner, c->session.database, &ns, &(struct err){ 0 }) == ERR_OK)
        hot_add_key(hot, weight, ns, resp_argument(args, at),
                    (command->flags & REDIS_READS) != 0 ? HOT_READ : HOT_WRITE);
}

struct bytes redis_count(struct redis_conn *c, struct bytes commands, uint32_t count)
{
    struct node_redis *r = c->owner;
    struct redis_progress *p = &c->progress;
    const struct buf *out = &c->io.out;
    struct bytes replies = p->reply_at != 0 && p->reply_at <= out->len
                               ? bytes_from(out->data + p->reply_at - 1, out->len + 1 - p->reply_at)
                               : BYTES("");
    uint64_t now = env_now(r->env), ns = (p->took_ns = now - p->began) / count;
    struct err e;
    advance_second(r->counts, now);
    r->counts->per_second[0] += count;
    node_calls_tally(&r->node->calls, &c->session.peer, r->databases[c->session.database].ns,
                     count);
    while (count-- > 0) {
        struct resp_command args = resp_take_command(&commands);
        struct bytes reply = count > 0 ? resp_take_reply(&replies) : replies;
        const struct redis_command *command =
            args.count > 0 ? redis_find_command(r, args, &e) : NULL;
        bool is_error = reply.len > 0 && reply.data[0] == '-';
        if (is_error)
            count_error(r->counts, reply);
        if (command == NULL)
            continue;
        if ((command->flags & REDIS_READS) != 0 && command->first_key == 1 && reply.len > 2 &&
            !is_error && c->multi.state == REDIS_NO_MULTI)
            count_read(r->counts, reply);
        if (!is_error)
            offer_key(c, command, args);
        struct command_count *its = &r->counts->commands[command - r->command_memory];
        its->rejected += p->is_rejected;
        its->calls += !p->is_rejected;
        its->failed += !p->is_rejected && is_error;
        its->ns += ns;
    }
    return commands;
}

uint64_t redis_print_counts(const struct node_redis *r, struct buf *commands, struct buf *errors)
{
    const struct redis_counts *all = r->counts;
    for (size_t i = 0; i < r->command_count; i++) {
        const struct command_count *its = &all->commands[i];
        if (its->calls + its->rejected > 0)
            must_printf(commands,
                        "cmdstat_%s:calls=%" PRIu64 ",usec=%" PRIu64 ",usec_per_call=%.2f,"
                        "rejected_calls=%" PRIu64 ",failed_calls=%" PRIu64 "\r\n",
                        r->command_memory[i].name, its->calls, its->ns / 1000,
                        its->calls > 0 ? (double)its->ns / 1000 / (double)its->calls : 0,
                        its->rejected, its->failed);
    }
    for (int i = 0; i < CODES_MAX && all->codes[i].count > 0; i++)
        must_printf(errors, "errorstat_%s:count=%" PRIu64 "\r\n", all->codes[i].code,
                    all->codes[i].count);
    return all->errors;
}

void redis_reset_counts(struct node_redis *r)
{
    free(r->counts);
    r->counts = must_calloc(1, sizeof *r->counts + r->command_count * sizeof *r->counts->commands);
}
