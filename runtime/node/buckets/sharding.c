#include "sharding.h"

#include <stdlib.h>

#include "base/container.h"
#include "base/must.h"
#include "script/shard.h"

struct shard_function {
    struct shard_function *next;
    struct node_sharding *all;
    uint32_t ns;
    struct script_shard *script; /* guarded by the lock; NULL until the first call */
    size_t len;
    uint8_t text[]; /* the function in Lua */
};

struct node_sharding {
    struct env_lock *lock;
    struct account *account;
    struct shard_function *functions;
};

err_t node_sharding_open(struct env *env, struct account *account, struct node_sharding **ret,
                         struct err *e)
{
    struct node_sharding *all = must_calloc(1, sizeof *all);
    all->account = account;
    *ret = all; /* also after an error */
    return env_lock_new(env, &all->lock, e);
}

void node_sharding_close(struct node_sharding *all)
{
    if (all == NULL)
        return;
    while (all->functions != NULL) {
        struct shard_function *f = all->functions;
        all->functions = f->next;
        script_shard_close(f->script);
        free(f);
    }
    env_lock_free(all->lock);
    free(all);
}

struct shard_function *node_sharding_find(struct node_sharding *all,
                                          const struct storage_namespace *ns)
{
    struct shard_function *f = all->functions;
    if (ns->function.len == 0)
        return NULL;
    while (f != NULL && f->ns != ns->id)
        f = f->next;
    if (f != NULL)
        return f;
    f = must_calloc(1, sizeof *f + ns->function.len);
    *f = (struct shard_function){ all->functions, all, ns->id, NULL, ns->function.len };
    memcpy(f->text, ns->function.data, f->len);
    all->functions = f;
    return f;
}

/* Calls the Lua function, one call at a time. The first call loads it. */
static err_t call_function(struct shard_function *f, struct bytes first, struct bytes second,
                           struct buf *ret, struct err *e)
{
    err_t rc = ERR_OK;
    env_lock_enter(f->all->lock);
    if (f->script == NULL)
        rc = script_shard_open(bytes_from(f->text, f->len), f->all->account, &f->script, e);
    if (rc == ERR_OK)
        rc = script_shard_call(f->script, first, second, ret, e);
    env_lock_leave(f->all->lock);
    return rc;
}

err_t node_sharding_key(struct shard_function *f, struct bytes first, struct bytes second,
                        struct buf *room, struct bytes *ret, struct err *e)
{
    struct err why = { 0 };
    if (f != NULL && call_function(f, first, second, room, &why) != ERR_OK)
        return err_set(e, ERR_INVALID_ARGUMENT, "the namespace's shard function fails: %s",
                       why.msg);
    *ret = f != NULL ? buf_bytes(room) : first;
    return ERR_OK;
}

err_t node_sharding_slot(struct shard_function *f, struct bytes first, struct bytes second,
                         struct slots slots, uint16_t *ret, struct err *e)
{
    struct buf room = { 0 };
    struct bytes shard_key = { 0 };
    err_t rc = node_sharding_key(f, first, second, &room, &shard_key, e);
    if (rc == ERR_OK)
        *ret = slots_find(slots, shard_key);
    buf_free(&room);
    return rc;
}

/* ---- The check of a new function ---------------------------------------------------------- */

static void run_check(struct env_job *job)
{
    struct node_sharding_check *c = container_of(job, struct node_sharding_check, job);
    c->rc = script_shard_check(c->text, c->for_assertions, c->seed, &c->error);
}

static void check_ended(struct env_job *job)
{
    struct node_sharding_check *c = container_of(job, struct node_sharding_check, job);
    c->done(c);
}

/* Adds 1 to the count at `user` if the namespace has a shard function. Eventual namespaces are not counted: their
 * `function` is a merge function. */
static void count_shard_function(void *user, const struct storage_namespace *ns)
{
    *(unsigned *)user += ns->function.len > 0 && !ns->mode.merges;
}

void node_sharding_check(struct env *env, struct storage *store, struct cores *cores,
                         struct node_sharding_check *c)
{
    unsigned function_count = 0;
    c->error = (struct err){ 0 };
    c->rc = ERR_OK;
    storage_namespaces(store, count_shard_function, &function_count);
    if (c->text.len > SCRIPT_SHARD_TEXT_MAX)
        c->rc = err_set(&c->error, ERR_TOO_LARGE,
                        "the shard function has %zu bytes, and the limit is %d", c->text.len,
                        SCRIPT_SHARD_TEXT_MAX);
    else if (function_count >= SHARDING_FUNCTIONS_MAX)
        c->rc = err_set(&c->error, ERR_RESOURCE_EXHAUSTED,
                        "%u namespaces have a shard function, the most that a cluster can have",
                        function_count);
    if (c->rc != ERR_OK || c->restored) {
        c->done(c);
        return;
    }
    c->seed = env_random_u64(env);
    c->job = (struct env_job){ .run = run_check, .done = check_ended };
    cores_work(cores, &c->job);
}
