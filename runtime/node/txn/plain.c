/* Plain requests: puts, deletes, batches, gets and scans. Raw and versioned ones reach the same keys. */
#include "read.h"

#include <assert.h>

#include "base/container.h"
#include "base/must.h"
#include "queues.h"
#include "reserve.h"
#include "stuck.h"

/* ---- Writes: each command becomes a step -------------------------------------------------- */

struct plain_write {
    struct node_txn *txn;
    struct region_write *request, region;
    struct txn_pause pause;
    uint64_t since;                /* the stamp at its arrival */
    struct buf *encoded;           /* the step of each command */
    struct arena arena;            /* the arrays with an item for each command */
    alignas(16) uint8_t room[512]; /* enough for one command */
};

static void write_end(struct plain_write *p, err_t rc)
{
    struct region_write *w = p->request;
    w->rc = rc;
    w->backoff_ms = p->region.backoff_ms != 0 ? p->region.backoff_ms : txn_backoff_ms(rc);
    w->hint = p->region.hint;
    w->hlc = p->region.hlc;
    if (rc != ERR_OK)
        w->error = p->region.error;
    w->done(w);
    for (uint32_t i = 0; i < p->region.count; i++)
        buf_free(&p->encoded[i]);
    arena_free(&p->arena);
    free(p);
}

static void propose(struct txn_pause *pause)
{
    struct plain_write *p = container_of(pause, struct plain_write, pause);
    struct region_write *w = &p->region;
    pause->awaits_release = false;
    for (uint32_t i = 0; i < w->count && !pause->awaits_release; i++)
        pause->awaits_release = txn_is_reserved(p->txn, &w->commands[i], p->since, /* place */ 0);
    if (!pause->awaits_release)
        region_propose(p->txn->node->regions, w);
    else if (txn_pause(p->txn, pause, w->deadline, &w->error) != ERR_OK)
        write_end(p, w->error.code);
}

static void written(struct region_write *w)
{
    struct plain_write *p = container_of(w, struct plain_write, region);
    err_t rc = w->rc;
    w->is_charged = false; /* it is repeated after a lock */
    for (uint32_t i = 0; i < w->count && rc == ERR_OK; i++)
        if (region_write_result(w, i)->rc == ERR_KEY_LOCKED) { /* then none was done */
            rc = txn_pause(p->txn, &p->pause, w->deadline, &w->error);
            for (uint32_t k = 0; k < w->count && rc == ERR_OK; k++)
                txn_waiter_add(&p->pause, w->commands[k].namespace_id, w->commands[k].key);
            if (rc == ERR_OK)
                return;
            for (uint32_t k = 0; k < w->count && rc == ERR_SERVER_IS_BUSY; k++)
                txn_explain_lock(p->txn, w->commands[k].namespace_id, w->commands[k].key,
                                 &w->error);
        }
    struct storage_result *results = must_have(arena_zalloc(&p->arena, w->count, sizeof *results));
    for (uint32_t i = 0; i < w->count && rc == ERR_OK; i++)
        results[i] = *region_write_result(w, i);
    if (rc == ERR_OK)
        txn_note_client_write(p->txn, p->since);
    p->request->apply = NULL;
    p->request->results = results;
    write_end(p, rc);
}

/* Gives the command's step the time at which values are overdue or not. */
static err_t set_time(struct command *c, uint64_t stamp, struct buf *body, struct err *e)
{
    struct txn_step step;
    struct buf old = buf_take(body);
    bool is_valid = txn_step_decode(c->value, &step);
    assert(is_valid);
    step.version = stamp;
    err_t rc = command_make_txn(c, &step, body, e);
    buf_free(&old);
    return rc;
}

/* Replaces the command by its step. */
static err_t translate(const struct node_txn *t, struct command *c, struct buf *body, struct err *e)
{
    uint32_t retention_s;
    err_t rc = txn_check_key(t, c->namespace_id, c->key, &retention_s, e);
    if (rc == ERR_MODE_MISMATCH)
        return err_set(e, rc,
                       "a batch cannot mix txn namespaces with those of other modes: send two");
    if (rc == ERR_OK)
        rc = txn_check_writable(t, c->namespace_id, e);
    bool keeps_history = node_txn_history_s(t, c->namespace_id) != 0;
    uint64_t still_at = node_txn_still_at(t, c->namespace_id);
    if (rc == ERR_OK)
        rc = command_to_txn(c, retention_s, keeps_history, body, e);
    return rc == ERR_OK && still_at != 0 ? set_time(c, still_at, body, e) : rc;
}

void node_txn_write(void *self, struct region_write *w)
{
    struct plain_write *p = must_malloc(sizeof *p);
    arena_init(&p->arena, SIZE_MAX, p->room, sizeof p->room);
    struct command *commands = must_have(arena_zalloc(&p->arena, w->count, sizeof *commands));
    struct bytes *bodies = must_have(arena_zalloc(&p->arena, w->count, sizeof *bodies));
    p->encoded = must_have(arena_zalloc(&p->arena, w->count, sizeof *p->encoded));
    p->txn = self;
    p->request = w;
    p->since = region_hlc(p->txn->node->regions);
    p->pause = (struct txn_pause){ .resume = propose };
    p->region = (struct region_write){ .commands = commands,
                                       .bodies = bodies,
                                       .count = w->count,
                                       .deadline = w->deadline,
                                       .write_class = w->write_class,
                                       .continues_batch = w->continues_batch,
                                       .is_charged = w->is_charged,
                                       .zone = w->zone,
                                       .done = written };
    struct err *e = &p->region.error;
    err_t rc = ERR_OK;
    for (uint32_t i = 0; i < w->count && rc == ERR_OK; i++) {
        commands[i] = w->commands[i];
        rc = translate(p->txn, &commands[i], &p->encoded[i], e);
        bodies[i] = buf_bytes(&p->encoded[i]);
    }
    if (rc == ERR_OK)
        propose(&p->pause);
    else
        write_end(p, rc);
}

/* ---- Reads -------------------------------------------------------------------------------- */

struct plain_read {
    struct list spare; /* the first field: node_txn_free() frees it */
    struct txn_read read;
    struct region_read *get; /* the request is one of these two */
    struct region_scan *scan;
};

/* All gets of a round end together, and the allocator caches only a few objects of this size. */
static struct plain_read *read_new(struct node_txn *t)
{
    if (t->spare_count == 0)
        return must_malloc(sizeof(struct plain_read));
    t->spare_count--;
    return container_of(list_pop_front(&t->spares), struct plain_read, spare);
}

static void read_free(struct plain_read *p)
{
    enum { SPARES_MAX = 1024 };
    struct node_txn *t = p->read.txn;
    if (t->spare_count == SPARES_MAX) {
        free(p);
        return;
    }
    t->spare_count++;
    list_init(&p->spare);
    list_push_front(&t->spares, &p->spare);
}

static err_t get_row(struct txn_read *r, struct bytes key, const struct txn_row *row)
{
    struct region_read *q = container_of(r, struct plain_read, read)->get;
    (void)key;
    q->version = row->changed != 0 ? row->version : 0; /* the row may exist only for a timer */
    q->rc = row->live ? buf_append(q->value, row->value) : ERR_NOT_FOUND;
    return ERR_OK;
}

static void get_ended(struct txn_read *r, err_t rc, const struct err *e,
                      const struct region_hint *hint)
{
    struct plain_read *p = container_of(r, struct plain_read, read);
    struct region_read *q = p->get;
    q->hint = *hint;
    q->backoff_ms = txn_read_backoff_ms(r, rc);
    if (rc != ERR_OK)
        q->rc = err_set(&q->error, rc, "%s", e->msg);
    read_free(p);
    q->done(q);
}

void node_txn_get(void *self, struct region_read *q)
{
    struct plain_read *p = read_new(self);
    struct txn_read *r = memset(&p->read, 0, offsetof(struct txn_read, get));
    r->context = q->context;
    r->args = (struct storage_scan){ .ns = q->ns, .start = q->key };
    r->one_key = true;
    r->deadline = q->deadline;
    r->row = get_row;
    r->done = get_ended;
    p->get = q;
    q->rc = ERR_NOT_FOUND;
    q->version = 0;
    q->error.msg[0] = '\0';
    txn_read(self, r);
}

static err_t scan_row(struct txn_read *r, struct bytes key, const struct txn_row *row)
{
    struct region_scan *s = container_of(r, struct plain_read, read)->scan;
    return row->live ? s->row(s->user, key, s->args.cas ? row->version : 0, row->value) : ERR_OK;
}

static void scan_ended(struct txn_read *r, err_t rc, const struct err *e,
                       const struct region_hint *hint)
{
    struct plain_read *p = container_of(r, struct plain_read, read);
    struct region_scan *s = p->scan;
    s->rc = rc == ERR_OK ? rc : err_set(&s->error, rc, "%s", e->msg);
    s->hint = *hint;
    s->backoff_ms = txn_read_backoff_ms(r, rc);
    s->more = r->next.len > 0;
    s->next = r->next;
    read_free(p);
    s->done(s);
}

void node_txn_scan(void *self, struct region_scan *s)
{
    struct plain_read *p = read_new(self);
    *p = (struct plain_read){ .read = { .context = s->context,
                                        .args = s->args,
                                        .deadline = s->deadline,
                                        .row = scan_row,
                                        .done = scan_ended },
                              .scan = s };
    txn_read(self, &p->read);
}
