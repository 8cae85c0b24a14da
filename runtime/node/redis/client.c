/* The command CLIENT. It sees the connections of this node: all with the right `operate`, else those of its user. */
#include "redis_int.h"

#include "base/decimal.h"

enum { NAME_MAX_BYTES = 1024 };

void redis_client_id(struct redis_conn *c, struct resp_command args)
{
    (void)args;
    resp_put_number(redis_reply(c), ':', (int64_t)c->id);
}

void redis_client_getname(struct redis_conn *c, struct resp_command args)
{
    (void)args;
    if (c->session.name.len > 0)
        resp_put_bulk(redis_reply(c), buf_bytes(&c->session.name));
    else
        redis_put_null(c, redis_reply(c));
}

bool redis_set_name(struct redis_conn *c, struct bytes name)
{
    for (size_t i = 0; i < name.len; i++) {
        if (name.data[i] <= ' ' || name.data[i] > '~' || i == NAME_MAX_BYTES) {
            resp_put_error(
                redis_reply(c),
                "ERR Client names cannot contain spaces, newlines or special characters%s",
                i == NAME_MAX_BYTES ? ", and have at most 1024 bytes." : ".");
            return false;
        }
    }
    buf_clear(&c->session.name);
    must_append(&c->session.name, name);
    return true;
}

void redis_client_setname(struct redis_conn *c, struct resp_command args)
{
    if (redis_set_name(c, resp_argument(args, 2)))
        redis_reply_ok(c);
}

void redis_client_reply(struct redis_conn *c, struct resp_command args)
{
    struct bytes mode = resp_argument(args, 2);
    if (resp_is(mode, "on")) {
        c->session.is_silent = false;
        c->session.skips = 0;
        redis_reply_ok(c);
    } else if (resp_is(mode, "off")) {
        c->session.is_silent = true;
    } else if (resp_is(mode, "skip")) {
        c->session.skips = 2;
    } else {
        resp_put_error(redis_reply(c), "ERR syntax error");
    }
}

/* ---- Other connections ---- */

static const char *shown_user(const struct redis_conn *c)
{
    return redis_user_name(c)[0] != '\0' ? redis_user_name(c) : "default";
}

static bool is_visible(struct redis_conn *c, const struct redis_conn *other)
{
    const struct pd_user *user = redis_user(c);
    return other->state == REDIS_OPEN && user != NULL &&
           ((user->rights & (PD_RIGHT_ADMIN | PD_RIGHT_OPERATE)) != 0 ||
            strcmp(redis_user_name(c), redis_user_name(other)) == 0);
}

static bool has_id(const struct redis_conn *c, struct bytes text)
{
    int64_t id;
    return decimal_parse(text, &id) && (uint64_t)id == c->id;
}

/* Returns 1 if `other` passes all filters, such as TYPE pubsub; -1: they are malformed. */
static int passes(const struct redis_conn *c, const struct redis_conn *other, struct bytes filters,
                  bool skips_me)
{
    bool passes_all = true;
    while (filters.len > 0) {
        struct bytes name = resp_take_argument(&filters), value;
        if (filters.len == 0)
            return -1;
        value = resp_take_argument(&filters);
        if (resp_is(name, "id"))
            passes_all &= has_id(other, value);
        else if (resp_is(name, "addr"))
            passes_all &= resp_is(value, other->session.peer.address);
        else if (resp_is(name, "user"))
            passes_all &= bytes_equal(value, BYTES(shown_user(other)));
        else if (resp_is(name, "type"))
            passes_all &= resp_is(value, redis_is_subscribed(other) ? "pubsub" : "normal");
        else if (resp_is(name, "skipme"))
            skips_me = resp_is(value, "yes");
        else
            return -1;
    }
    return passes_all && !(skips_me && other == c);
}

/* Appends a line of CLIENT LIST. Clients expect all fields of Redis, so those without a meaning here are constant. */
static void describe(const struct redis_conn *c, struct buf *out)
{
    const struct redis_session *s = &c->session;
    const uint32_t *subscribed = c->subscriber.counts;
    uint64_t now = env_now(c->owner->env);
    bool is_multi = c->multi.state != REDIS_NO_MULTI;
    must_printf(out, "id=%llu addr=%s laddr=%s fd=-1 name=", (unsigned long long)c->id,
                s->peer.address, c->owner->address);
    must_append(out, buf_bytes(&s->name));
    must_printf(out,
                " age=%llu idle=%llu flags=%s db=%u sub=%u psub=%u ssub=%u multi=%d qbuf=%zu "
                "qbuf-free=0 argv-mem=0 multi-mem=0 rbs=0 rbp=0 obl=0 oll=0 omem=%zu tot-mem=%llu "
                "events=r cmd=%s user=%s redir=-1 resp=%d\n",
                (unsigned long long)((now - c->opened) / SECOND),
                (unsigned long long)((now - c->used) / SECOND),
                c->progress.blocked_until != 0 ? "b"
                : redis_is_subscribed(c)       ? "P"
                : is_multi                     ? "x"
                                               : "N",
                s->database, subscribed[REDIS_CHANNEL], subscribed[REDIS_PATTERN],
                subscribed[REDIS_SHARD_CHANNEL], is_multi ? (int)c->multi.count : -1,
                c->io.queue.len - c->io.first, c->io.out.len + c->io.sending.len,
                (unsigned long long)c->counted, s->last != NULL ? s->last->name : "NULL",
                shown_user(c), s->protocol);
}

void redis_client_info(struct redis_conn *c, struct resp_command args)
{
    struct buf text = { 0 };
    (void)args;
    describe(c, &text);
    resp_put_bulk(redis_reply(c), buf_bytes(&text));
    buf_free(&text);
}

void redis_client_list(struct redis_conn *c, struct resp_command args)
{
    struct bytes filters = resp_arguments(args, 2);
    struct buf text = { 0 };
    if (passes(c, c, filters, /* skips_me */ false) < 0) {
        resp_put_error(redis_reply(c), "ERR syntax error");
        return;
    }
    list_for_each(node, &c->owner->conns.all) {
        const struct redis_conn *other = container_of(node, struct redis_conn, link);
        if (is_visible(c, other) && passes(c, other, filters, /* skips_me */ false) > 0)
            describe(other, &text);
    }
    resp_put_bulk(redis_reply(c), buf_bytes(&text));
    buf_free(&text);
}

void redis_client_kill(struct redis_conn *c, struct resp_command args)
{
    struct bytes filters = resp_arguments(args, 2);
    bool is_old_form = args.count == 3, kills_itself = false; /* only an address */
    int64_t killed = 0;
    if (!is_old_form && passes(c, c, filters, /* skips_me */ true) < 0) {
        resp_put_error(redis_reply(c), "ERR syntax error");
        return;
    }
    list_for_each(node, &c->owner->conns.all) {
        struct redis_conn *other = container_of(node, struct redis_conn, link);
        if (!is_visible(c, other) ||
            (is_old_form ? !resp_is(resp_argument(args, 2), other->session.peer.address)
                         : passes(c, other, filters, /* skips_me */ true) == 0))
            continue;
        killed++;
        kills_itself = kills_itself || other == c;
        if (other != c)
            redis_conn_close(other);
    }
    if (is_old_form)
        must_append(redis_reply(c), BYTES(killed > 0 ? "+OK\r\n" : "-ERR No such client\r\n"));
    else
        resp_put_number(redis_reply(c), ':', killed);
    if (kills_itself)
        redis_conn_end(c);
}

void redis_client_unblock(struct redis_conn *c, struct resp_command args)
{
    struct bytes reason = resp_argument(args, 3);
    struct redis_conn *blocked = NULL;
    int64_t id;
    if (args.count > 4 ||
        (args.count == 4 && !resp_is(reason, "timeout") && !resp_is(reason, "error"))) {
        resp_put_error(redis_reply(c), "ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR");
        return;
    }
    if (!decimal_parse(resp_argument(args, 2), &id)) {
        resp_put_error(redis_reply(c), "ERR value is not an integer or out of range");
        return;
    }
    list_for_each(node, &c->owner->conns.all) {
        struct redis_conn *other = container_of(node, struct redis_conn, link);
        if (other->id == (uint64_t)id && other->progress.blocked_until > 1 && is_visible(c, other))
            blocked = other;
    }
    resp_put_number(redis_reply(c), ':', blocked != NULL);
    if (blocked == NULL)
        return;
    blocked->progress.blocked_until = 1;
    blocked->progress.is_unblocked_with_error = resp_is(reason, "error");
    redis_call_end_wait(&blocked->call);
}
