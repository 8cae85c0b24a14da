#include "backup_fetch.h"

#include <inttypes.h>
#include <stdlib.h>

#include "backup/file.h"
#include "backup/row.h"
#include "base/container.h"
#include "model/mode.h"
#include "base/must.h"
#include "model/restore_mark.h"
#include "cli.h"
#include "client/call.h"
#include "decode/message.h"
#include "net/method.h"

enum {
    REGIONS_AT_ONCE = 6,
    AHEAD_BYTES = 96 << 20, /* of rows that wait for their turn */
    ROWS_BYTES = 240 << 10, /* with the row that exceeds it, mostly just below a size of malloc() */
    READ_MS = 20000,        /* time limit of a request */
    KEEP_ALIVE_MS = 30000,
    NOTICE_MS = 5000, /* after so long the command says what BackupBegin waits for */
};

struct region {
    struct backup_fetch *fetch;
    uint64_t store;
    uint32_t index;   /* among the regions of the store */
    uint32_t ns;      /* of its first row; 0: not known */
    struct buf key;   /* of its first row */
    struct buf after; /* where the next request continues */
    struct list rows; /* struct backup_rows */
    bool busy, ended;
};

struct backup_fetch {
    const struct cli *cli;
    const PbBackupBeginResponse *begun;
    bool is_sorted;               /* until then only the first row of each region is read */
    size_t bytes;                 /* in the lists of all regions */
    uint64_t kept_alive;          /* cli_now_ms() */
    struct err error;             /* the first one */
    size_t unconfirmed, disputed; /* complete regions */
    size_t current, count;
    struct region regions[];
};

void backup_fetch_wait_for_begin(struct cli *cli, const volatile sig_atomic_t *interrupted)
{
    uint64_t notice_at = cli_now_ms(cli) + NOTICE_MS;
    while (flotilla_pending(cli->db) > 0 && !*interrupted) {
        if (cli_now_ms(cli) >= notice_at) {
            cli_fail(
                cli, /* warning only */ 0,
                "the backup waits until every region has a leader that answers: see flotilla region check");
            notice_at = UINT64_MAX;
        }
        flotilla_wait(cli->db, 100);
    }
}

struct backup_fetch *backup_fetch_new(const struct cli *cli, const PbBackupBeginResponse *begun)
{
    size_t count = 0;
    for (size_t i = 0; i < begun->n_parts; i++)
        count += begun->parts[i]->regions;
    struct backup_fetch *f = must_calloc(1, sizeof *f + count * sizeof f->regions[0]);
    f->cli = cli;
    f->begun = begun;
    for (size_t i = 0; i < begun->n_parts; i++)
        for (uint32_t index = 0; index < begun->parts[i]->regions; index++) {
            struct region *r = &f->regions[f->count++];
            *r = (struct region){ .fetch = f, .store = begun->parts[i]->store, .index = index };
            list_init(&r->rows);
        }
    return f;
}

static struct backup_rows *pop_rows(struct region *r)
{
    struct backup_rows *rows = container_of(list_pop_front(&r->rows), struct backup_rows, link);
    r->fetch->bytes -= rows->len;
    return rows;
}

void backup_fetch_free(struct backup_fetch *f)
{
    for (size_t i = 0; f != NULL && i < f->count; i++) {
        struct region *r = &f->regions[i];
        while (!list_empty(&r->rows))
            free(pop_rows(r));
        buf_free(&r->key);
        buf_free(&r->after);
    }
    free(f);
}

static void take_first_key(struct region *r, struct bytes rows)
{
    struct backup_row row;
    r->ended = true;
    if (!backup_row_take(&rows, &row))
        return;
    r->ns = row.ns;
    must_append(&r->key, row.key);
}

static void take_rows(struct region *r, const PbBackupReadResponse *m)
{
    buf_clear(&r->after);
    must_append(&r->after, from_pb(m->next));
    r->ended = m->next.len == 0;
    r->fetch->unconfirmed += r->ended && !m->is_confirmed;
    r->fetch->disputed += r->ended && m->is_disputed;
    if (m->rows.len == 0)
        return;
    struct backup_rows *rows = must_malloc(sizeof *rows + m->rows.len);
    *rows = (struct backup_rows){ .len = m->rows.len };
    memcpy(rows->data, m->rows.data, rows->len);
    list_push_back(&r->rows, &rows->link);
    r->fetch->bytes += rows->len;
}

static void on_response(void *user, int code, const char *message, struct flotilla_bytes body)
{
    struct region *r = user;
    struct backup_fetch *f = r->fetch;
    struct arena arena = { 0 };
    r->busy = false;
    if (code != FLOTILLA_OK && f->error.code == ERR_OK)
        err_set(&f->error, code == FLOTILLA_DATA_LOSS ? ERR_DATA_LOSS : ERR_UNAVAILABLE,
                "store %" PRIu64 ": %s", r->store, message);
    if (f->error.code != ERR_OK)
        return;
    const PbBackupReadResponse *m =
        PB_DECODE(BackupReadResponse, bytes_from(body.data, body.len), &arena, &f->error);
    if (m != NULL && f->is_sorted)
        take_rows(r, m);
    else if (m != NULL)
        take_first_key(r, from_pb(m->rows));
    arena_free(&arena);
}

/* The store that has the rows has led the region at the backup's moment, and most likely still does. */
static void request_rows(struct backup_fetch *f, struct region *r)
{
    struct buf body = { 0 };
    struct flotilla_error error;
    PB_ENCODE(&body,
              PB(BackupReadRequest, .id = f->begun->id, .store = r->store, .region = r->index,
                 .after = to_pb(buf_bytes(&r->after)), .bytes_max = f->is_sorted ? ROWS_BYTES : 1));
    r->busy = true;
    if (flotilla_request_near(f->cli->db, r->ns, flotilla_bytes(r->key.data, r->key.len),
                              NET_BACKUP_READ, flotilla_bytes(body.data, body.len), READ_MS,
                              on_response, r, &error) != FLOTILLA_OK)
        on_response(r, error.code, error.message, FLOTILLA_NONE);
    buf_free(&body);
}

/* A store deletes the rows that it keeps for the backup after two minutes without a request. */
static void keep_alive(struct backup_fetch *f)
{
    if (cli_now_ms(f->cli) - f->kept_alive < KEEP_ALIVE_MS)
        return;
    f->kept_alive = cli_now_ms(f->cli);
    for (size_t i = 0; i < f->begun->n_parts; i++) {
        const PbBackupPart *part = f->begun->parts[i];
        struct buf body = { 0 };
        if (part->regions == 0)
            continue;
        PB_ENCODE(&body,
                  PB(BackupReadRequest, .id = f->begun->id, .store = part->store, .bytes_max = 1));
        (void)flotilla_request(f->cli->db, NET_BACKUP_READ, flotilla_bytes(body.data, body.len),
                               READ_MS, NULL, NULL, NULL);
        buf_free(&body);
    }
}

static int compare_regions(const void *a, const void *b)
{
    const struct region *x = a, *y = b;
    if (x->ns != y->ns)
        return x->ns < y->ns ? -1 : 1;
    return bytes_compare(buf_bytes(&x->key), buf_bytes(&y->key));
}

/* Passes the regions that have nothing more to return. When all first keys are known, begins again in their order. */
static void advance(struct backup_fetch *f)
{
    while (f->current < f->count && f->regions[f->current].ended &&
           list_empty(&f->regions[f->current].rows))
        f->current++;
    if (f->current < f->count || f->is_sorted)
        return;
    qsort(f->regions, f->count, sizeof f->regions[0], compare_regions);
    for (size_t i = 0; i < f->count; i++) {
        list_init(&f->regions[i].rows); /* it has moved */
        f->regions[i].ended = false;
    }
    f->is_sorted = true;
    f->current = 0;
}

err_t backup_fetch_next(struct backup_fetch *f, struct backup_rows **ret, bool *end, struct err *e)
{
    if (f->error.code != ERR_OK) {
        *e = f->error;
        return e->code;
    }
    advance(f);
    struct region *first = f->regions + f->current;
    *end = f->current == f->count;
    *ret = *end || list_empty(&first->rows) ? NULL : pop_rows(first);
    for (size_t i = 0; i < REGIONS_AT_ONCE && f->current + i < f->count; i++)
        if (!first[i].busy && !first[i].ended &&
            (f->bytes < AHEAD_BYTES || list_empty(&first[i].rows)))
            request_rows(f, &first[i]);
    keep_alive(f);
    flotilla_wait(f->cli->db, *ret != NULL || *end ? 0 : 100);
    return ERR_OK;
}

struct backup_confirmed backup_fetch_confirmed(const struct backup_fetch *f)
{
    return (struct backup_confirmed){ f->count, f->unconfirmed, f->disputed };
}

static bool exists(const PbBackupBeginResponse *begun, uint32_t id)
{
    for (size_t i = 0; i < begun->n_namespaces; i++)
        if (begun->namespaces[i]->id == id)
            return mode_parse(backup_namespace_from(begun->namespaces[i]).mode).kind !=
                   MODE_DROPPED;
    return false;
}

bool backup_fetch_is_half_restored(const struct backup_fetch *f)
{
    for (size_t i = 0; i < f->begun->n_namespaces; i++) {
        struct backup_namespace ns = backup_namespace_from(f->begun->namespaces[i]);
        if (f->begun->namespaces[i]->restoring && exists(f->begun, ns.id) &&
            exists(f->begun, restore_mark_locked_id(ns.name)))
            return true;
    }
    return false;
}
