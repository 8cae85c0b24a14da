/* Merge functions of eventual namespaces on this node.
 *
 *   text in the namespace's metadata --first use--> struct eventual_function --first call--> its Lua state
 *
 * The loop thread finds functions and never runs one. Lanes run them, one at a time: a lock guards the Lua states. */
#include <stdlib.h>

#include "base/container.h"
#include "base/must.h"
#include "eventual_int.h"
#include "node_int.h"
#include "script/merge.h"

enum {
    OPEN_MAX = 16, /* limit of open Lua states; each one takes some hundred KiB */
    /* limit of a merged value in bytes: its row must fit a command */
    MERGED_MAX = COMMAND_VALUE_MAX - EVENTUAL_ROW_HEAD_MAX,
    /* limit of the source code of all functions together, because it is sent to every store */
    ALL_TEXTS_MAX = 256 << 10,
};

struct eventual_function {
    struct eventual_functions *all;
    struct account *account;
    /* guarded by `all->lock` */
    struct script_merge *script; /* NULL: its Lua state is not open */
    uint64_t used_at;            /* value of `all->uses` at its last call */

    size_t len;
    uint8_t text[];
};

struct eventual_functions {
    struct map by_ns; /* struct eventual_function; loop thread only */
    struct env_lock *lock;
    struct eventual_function *open[OPEN_MAX]; /* those whose Lua state is open */
    uint64_t uses;                            /* number of calls so far */
};

/* ---- Finding ------------------------------------------------------------------------------ */

struct eventual_function *eventual_function_find(struct node_eventual *v, uint32_t ns)
{
    struct eventual_function *f = map_get_u64(&v->functions->by_ns, ns);
    if (f != NULL)
        return f;
    const struct storage_namespace *found = node_pd_client_namespace_by_id(v->node->pd_client, ns);
    if (found == NULL || found->function.len == 0)
        return NULL;
    f = must_calloc(1, sizeof *f + found->function.len);
    must(map_put_u64(&v->functions->by_ns, ns, f, NULL));
    f->all = v->functions;
    f->account = &v->node->memory.lua;
    f->len = found->function.len;
    memcpy(f->text, found->function.data, f->len);
    return f;
}

err_t eventual_functions_open(struct env *env, struct eventual_functions **ret, struct err *e)
{
    struct eventual_functions *all = must_calloc(1, sizeof *all);
    map_init(&all->by_ns, env_random_u64(env));
    *ret = all; /* also after an error: the caller closes it */
    return env_lock_new(env, &all->lock, e);
}

void eventual_functions_close(struct eventual_functions *all)
{
    if (all == NULL)
        return;
    map_for_each(entry, &all->by_ns) {
        struct eventual_function *f = entry->value;
        script_merge_close(f->script);
        free(f);
    }
    map_free(&all->by_ns);
    env_lock_free(all->lock);
    free(all);
}

/* ---- Calls -------------------------------------------------------------------------------- */

/* Opens the function's Lua state, if it is not open. If OPEN_MAX states are open, closes the least recently used one
 * first. */
static err_t open_script(struct eventual_function *f, struct err *e)
{
    struct eventual_function **slot = &f->all->open[0];
    f->used_at = ++f->all->uses;
    if (f->script != NULL)
        return ERR_OK;
    /* finds a free slot, or else the one that was least recently used */
    for (unsigned i = 1; i < OPEN_MAX && *slot != NULL; i++)
        if (f->all->open[i] == NULL || f->all->open[i]->used_at < (*slot)->used_at)
            slot = &f->all->open[i];
    if (*slot != NULL) {
        script_merge_close((*slot)->script);
        (*slot)->script = NULL;
        *slot = NULL;
    }
    err_t rc = script_merge_open(bytes_from(f->text, f->len), f->account, &f->script, e);
    if (rc == ERR_OK)
        *slot = f;
    return rc;
}

/* Calls the merge function, and appends its result to `ret`. Waits while another thread runs a merge function of any
 * namespace. */
static err_t merge_values(void *user, struct bytes a, struct bytes b, struct buf *ret,
                          struct err *e)
{
    struct eventual_function *f = user;
    size_t before = ret->len;
    env_lock_enter(f->all->lock);
    err_t rc = open_script(f, e);
    if (rc == ERR_OK)
        rc = script_merge_values(f->script, a, b, ret, e);
    env_lock_leave(f->all->lock);
    if (rc != ERR_OK || ret->len - before <= MERGED_MAX)
        return rc;
    err_set(e, ERR_TOO_LARGE, "a merged value has %zu bytes, and the limit is %d",
            ret->len - before, MERGED_MAX);
    ret->len = before;
    return ERR_TOO_LARGE;
}

err_t eventual_function_merge(struct eventual_function *f, const struct eventual_row *a,
                              const struct eventual_row *b, struct buf *value,
                              struct eventual_row *ret, struct err *e)
{
    const struct eventual_merge merge = { merge_values, f };
    return eventual_merge_rows(a, b, &merge, value, ret, e);
}

err_t eventual_function_apply_delete(struct eventual_function *f, uint64_t deleted_at,
                                     struct buf *value, struct eventual_row *row, struct err *e)
{
    const struct eventual_row deleted = { .stamp = deleted_at,
                                          .deleted = true,
                                          .value = bytes_from("", 0),
                                          .merges = true,
                                          .deleted_at = deleted_at };
    /* Merging the row with a tombstone removes the puts that are older than the tombstone. */
    return deleted_at > row->deleted_at ? eventual_function_merge(f, row, &deleted, value, row, e)
                                        : ERR_OK;
}

err_t eventual_function_normalize(struct eventual_function *f, struct bytes value, struct buf *ret,
                                  struct err *e)
{
    return merge_values(f, value, value, ret, e);
}

/* ---- The check of a new function ---------------------------------------------------------- */

static void check_run(struct env_job *job)
{
    struct node_eventual_check *c = container_of(job, struct node_eventual_check, job);
    c->rc = script_merge_check(c->text, c->seed, &c->error);
}

static void check_done(struct env_job *job)
{
    struct node_eventual_check *c = container_of(job, struct node_eventual_check, job);
    c->owner->under_way--;
    c->done(c);
}

static void add_function_size(void *user, const struct storage_namespace *ns)
{
    *(size_t *)user += ns->function.len;
}

/* Checks the size of a new function, alone and together with the functions of all namespaces. */
static err_t check_text_size(const struct node_eventual *v, struct bytes text, struct err *e)
{
    size_t total_bytes = text.len;
    if (text.len > SCRIPT_MERGE_TEXT_MAX)
        return err_set(e, ERR_TOO_LARGE, "the merge function has %zu bytes, and the limit is %d",
                       text.len, SCRIPT_MERGE_TEXT_MAX);
    storage_namespaces(v->node->store, add_function_size, &total_bytes);
    return total_bytes <= ALL_TEXTS_MAX
               ? ERR_OK
               : err_set(
                     e, ERR_RESOURCE_EXHAUSTED,
                     "the merge functions of all namespaces have %zu bytes together, and the limit "
                     "is %d: use a shorter one",
                     total_bytes, ALL_TEXTS_MAX);
}

void node_eventual_check(struct node_eventual *v, struct node_eventual_check *c)
{
    c->owner = v;
    c->error = (struct err){ 0 };
    c->rc = v->stopped ? err_set(&c->error, ERR_UNAVAILABLE, "the node is stopping")
                       : check_text_size(v, c->text, &c->error);
    if (c->rc == ERR_OK && v->check_lane == NULL)
        c->rc =
            env_lane_open(v->node->env, ENV_LANE_SCRIPT, "merge-check", &v->check_lane, &c->error);
    if (c->rc != ERR_OK || c->restored) {
        c->done(c);
        return;
    }
    c->seed = env_random_u64(v->node->env);
    c->job = (struct env_job){ .run = check_run, .done = check_done };
    v->under_way++;
    env_work(v->check_lane, &c->job);
}
