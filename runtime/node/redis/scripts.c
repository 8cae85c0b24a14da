/* The scripts that this node's clients have sent, by their SHA-1. They may use a quarter of the memory; then the least
 * recently used one goes, and its clients send it again after NOSCRIPT. */
#include "redis_int.h"

#include <ctype.h>

#include "script/app.h"

enum { NAME_BYTES = SCRIPT_APP_SHA1_ROOM - 1, OTHER_BYTES = 256 };

struct script {
    struct list link;
    uint64_t mark;
    char name[SCRIPT_APP_SHA1_ROOM];
    size_t len;
    uint8_t source[];
};

static struct script *find(struct node_redis *r, struct bytes sha1)
{
    uint8_t name[NAME_BYTES];
    if (sha1.len != NAME_BYTES)
        return NULL;
    for (size_t i = 0; i < NAME_BYTES; i++)
        name[i] = (uint8_t)tolower(sha1.data[i]);
    struct script *s = map_get(&r->scripts.by_name, bytes_from(name, NAME_BYTES));
    if (s != NULL) {
        list_remove(&s->link);
        list_push_back(&r->scripts.by_use, &s->link);
    }
    return s;
}

static void drop_oldest(struct node_redis *r)
{
    struct script *s = container_of(list_pop_front(&r->scripts.by_use), struct script, link);
    map_remove(&r->scripts.by_name, bytes_from(s->name, NAME_BYTES));
    r->scripts.bytes -= s->len + OTHER_BYTES;
    r->stats.memory_bytes -= s->len + OTHER_BYTES;
    free(s);
}

void redis_script_add(struct node_redis *r, struct bytes source)
{
    char name[SCRIPT_APP_SHA1_ROOM];
    script_app_sha1(source, name);
    if (find(r, BYTES(name)) != NULL)
        return;
    while (r->scripts.bytes > 0 && r->scripts.bytes + source.len > r->memory.max / 4)
        drop_oldest(r);
    struct script *s = must_malloc(sizeof *s + source.len);
    *s = (struct script){ .len = source.len };
    memcpy(s->name, name, sizeof name);
    memcpy(s->source, source.data, source.len);
    list_push_back(&r->scripts.by_use, &s->link);
    must(map_put(&r->scripts.by_name, BYTES(s->name), s, NULL));
    r->scripts.bytes += s->len + OTHER_BYTES;
    r->stats.memory_bytes += s->len + OTHER_BYTES;
}

bool redis_script_put(struct node_redis *r, struct bytes sha1, uint64_t mark, struct buf *out)
{
    struct script *s = find(r, sha1);
    if (s == NULL || s->mark == mark)
        return false;
    s->mark = mark;
    resp_add_argument(out, BYTES(s->name));
    resp_add_argument(out, bytes_from(s->source, s->len));
    return true;
}

void redis_scripts_clear(struct node_redis *r)
{
    while (r->scripts.bytes > 0)
        drop_oldest(r);
}

void redis_script_exists(struct redis_conn *c, struct resp_command args)
{
    struct buf *out = redis_reply(c);
    resp_put_number(out, '*', args.count - 2);
    for (struct bytes names = resp_arguments(args, 2); names.len > 0;)
        resp_put_number(out, ':', find(c->owner, resp_take_argument(&names)) != NULL);
}

/* All users and databases of the node share the scripts. */
err_t redis_check_script_flush(struct redis_conn *c, struct err *e)
{
    const struct pd_user *user = redis_user(c);
    if (user != NULL && (user->rights & (PD_RIGHT_ADMIN | PD_RIGHT_OPERATE)) != 0)
        return ERR_OK;
    return err_set(
        e, ERR_PERMISSION_DENIED,
        "NOPERM SCRIPT FLUSH removes the scripts of all users, so it needs the right operate");
}

void redis_script_flush(struct redis_conn *c, struct resp_command args)
{
    struct bytes mode = resp_argument(args, 2);
    if (args.count > 3 || (args.count == 3 && !resp_is(mode, "sync") && !resp_is(mode, "async"))) {
        resp_put_error(redis_reply(c), "ERR SCRIPT FLUSH only support SYNC|ASYNC option");
        return;
    }
    struct err e;
    if (redis_check_script_flush(c, &e) != ERR_OK) {
        resp_put_error(redis_reply(c), "%s", e.msg);
        return;
    }
    redis_scripts_clear(c->owner);
    redis_reply_ok(c);
}
