/* The scripts that this node's clients have sent, by their SHA-1.
 *
 *   account --> claim --.
 *   account --> claim --+--> script: stays while a user who has sent it claims it
 *
 * Scripts may use a quarter of the memory. Then the user who claims most loses its least recently used one: of EVAL,
 * and only if there is none, of SCRIPT LOAD. Its clients send it again after NOSCRIPT. */
#include "redis_int.h"

#include <ctype.h>

#include "script/app.h"

enum { NAME_BYTES = SCRIPT_APP_SHA1_ROOM - 1, CLAIM_BYTES = 384 /* with entries of maps */ };

struct script {
    uint64_t mark;
    uint32_t claims;
    char name[SCRIPT_APP_SHA1_ROOM];
    size_t len;
    uint8_t source[];
};

struct claim {
    struct list link;
    struct script *script;
    bool is_loaded;
};

static struct script *find(struct node_redis *r, struct bytes sha1)
{
    uint8_t name[NAME_BYTES];
    if (sha1.len != NAME_BYTES)
        return NULL;
    for (size_t i = 0; i < NAME_BYTES; i++)
        name[i] = (uint8_t)tolower(sha1.data[i]);
    return map_get(&r->scripts.by_name, bytes_from(name, NAME_BYTES));
}

static void count(struct node_redis *r, int64_t bytes)
{
    r->scripts.bytes += (uint64_t)bytes;
    redis_memory_add(r, bytes);
}

static void note_use(struct redis_account *a, struct claim *claim)
{
    list_remove(&claim->link);
    list_push_back(claim->is_loaded ? &a->scripts.loaded : &a->scripts.evaluated, &claim->link);
}

static void drop_oldest(struct node_redis *r, struct redis_account *a)
{
    struct list *all =
        list_empty(&a->scripts.evaluated) ? &a->scripts.loaded : &a->scripts.evaluated;
    struct claim *claim = container_of(list_pop_front(all), struct claim, link);
    struct script *s = claim->script;
    map_remove(&a->scripts.by_name, BYTES(s->name));
    a->scripts.bytes -= s->len + CLAIM_BYTES;
    count(r, -CLAIM_BYTES);
    free(claim);
    if (--s->claims > 0)
        return;
    map_remove(&r->scripts.by_name, BYTES(s->name));
    count(r, -(int64_t)s->len);
    free(s);
}

static struct redis_account *claims_most(struct node_redis *r)
{
    struct redis_account *most = r->accounts.unknown;
    list_for_each(node, &r->accounts.all) {
        struct redis_account *a = container_of(node, struct redis_account, link);
        most = a->scripts.bytes > most->scripts.bytes ? a : most;
    }
    return most;
}

void redis_script_add(struct redis_conn *c, struct bytes source, bool is_loaded)
{
    struct node_redis *r = c->owner;
    struct redis_account *a = c->account;
    char name[SCRIPT_APP_SHA1_ROOM];
    script_app_sha1(source, name);
    struct script *s = find(r, BYTES(name));
    if (s == NULL) {
        s = must_malloc(sizeof *s + source.len);
        *s = (struct script){ .len = source.len };
        memcpy(s->name, name, sizeof name);
        memcpy(s->source, source.data, source.len);
        must(map_put(&r->scripts.by_name, BYTES(s->name), s, NULL));
        count(r, (int64_t)s->len);
    }
    struct claim *claim = map_get(&a->scripts.by_name, BYTES(name));
    if (claim == NULL) {
        claim = must_malloc(sizeof *claim);
        *claim = (struct claim){ .script = s };
        list_init(&claim->link);
        must(map_put(&a->scripts.by_name, BYTES(s->name), claim, NULL));
        s->claims++;
        a->scripts.bytes += s->len + CLAIM_BYTES;
        count(r, CLAIM_BYTES);
    }
    claim->is_loaded |= is_loaded;
    note_use(a, claim);
    while (r->scripts.bytes > r->memory.all->limit / 4 + CLAIM_BYTES) /* the largest command fits */
        drop_oldest(r, claims_most(r));
}

bool redis_script_put(struct redis_conn *c, struct bytes sha1, uint64_t mark, struct buf *out)
{
    struct script *s = find(c->owner, sha1);
    if (s == NULL || s->mark == mark)
        return false;
    struct claim *claim = map_get(&c->account->scripts.by_name, BYTES(s->name));
    if (claim != NULL)
        note_use(c->account, claim);
    s->mark = mark;
    resp_add_argument(out, BYTES(s->name));
    if (c->progress.needs_sources)
        resp_add_argument(out, bytes_from(s->source, s->len));
    else
        must_append(out, BYTES("\xc3")); /* true */
    return true;
}

void redis_scripts_clear(struct node_redis *r)
{
    list_for_each(node, &r->accounts.all) {
        struct redis_account *a = container_of(node, struct redis_account, link);
        while (a->scripts.bytes > 0)
            drop_oldest(r, a);
    }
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
