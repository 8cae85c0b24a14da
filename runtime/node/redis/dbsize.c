/* Takes the steps of a long DBSIZE by plain scans, which cost half as much as calls, and hold up no writes.
 *
 *   a call --`again`: where it has ended, its count--> a page of this store --> another one ... --> the reply
 *      ^-------------------- a row that only Lua can judge, or a region that is led elsewhere -------'
 *
 * The first step is always a call, which is atomic. lua/redis/keyspace.lua defines the command. */
#include "redis_int.h"

#include <inttypes.h>

#include "base/decimal.h"
#include "base/hlc.h"
#include "txn/row.h"

enum { PAGE_ROWS = 8192, PAGE_BYTES = 2 << 20 };
/* Lua jumps over the elements of a large collection, and over deleted rows. So it gets the next step after so many. */
enum { ROWS_WITHOUT_KEY = 128 };
/* A scan that Lua must continue after fewer keys has not paid. Then so many calls follow before the next one. */
enum { FEW_KEYS = 256, CALLS_AFTER_FEW = 8 };
enum { FROM = 2, COUNT, NAME }; /* the arguments of `again` (commands.resume()) */

struct page {
    struct region_scan scan;
    struct redis_conn *conn;
    struct buf from;  /* where it begins */
    struct buf stuck; /* the row at which Lua must go on; empty: none */
    uint64_t now;     /* a stamp */
    int64_t earlier, keys;
    uint32_t rows_without_key; /* since the last one */
};

/* ---- In the lane ---- */

static bool is_settled(const struct txn_row *row, uint64_t now)
{
    struct script_app_head head = script_app_head_decode(row->value);
    return row->lock.attempt == 0 && !txn_row_is_overdue(row, now) &&
           !script_app_head_may_be_over(&head, hlc_physical(now));
}

static err_t count_row(void *page, struct bytes key, uint64_t version, struct bytes stored)
{
    struct page *p = page;
    struct txn_row row = { 0 };
    bool is_head = script_app_head_length(key) == key.len;
    if (p->rows_without_key == ROWS_WITHOUT_KEY ||
        (is_head && !(txn_row_decode(version, stored, &row) && is_settled(&row, p->now)))) {
        must_append(&p->stuck, key);
        return ERR_NOT_FOUND; /* with this code the region still checks that it has not changed */
    }
    p->keys += row.live;
    p->rows_without_key = row.live ? 0 : p->rows_without_key + 1;
    return ERR_OK;
}

/* ---- On the loop ---- */

static void go_on_at(struct redis_conn *c, struct bytes from, int64_t count)
{
    struct buf old = buf_take(&c->progress.again), *again = &c->progress.again;
    struct resp_command args = resp_take_command(&(struct bytes){ old.data, old.len });
    char digits[24];
    snprintf(digits, sizeof digits, "%" PRId64, count);
    resp_begin_command(again, args.count);
    for (uint32_t i = 0; i < args.count; i++)
        resp_add_argument(again, i == FROM    ? from
                                 : i == COUNT ? BYTES(digits)
                                              : resp_argument(args, i));
    buf_free(&old);
}

static void scanned(struct region_scan *s)
{
    struct page *p = container_of(s, struct page, scan);
    struct redis_conn *c = p->conn;
    struct redis_progress *progress = &c->progress;
    bool is_stuck = s->rc == ERR_NOT_FOUND && p->stuck.len > 0;
    progress->get = REDIS_GET_UNTRIED;
    if (c->state != REDIS_OPEN || (s->rc != ERR_OK && !is_stuck)) {
        progress->calls_due = 1;
    } else if (is_stuck || s->more) {
        go_on_at(c, buf_bytes(is_stuck ? &p->stuck : &s->next), p->earlier + p->keys);
        progress->calls_due = !is_stuck ? 0 : p->keys < FEW_KEYS ? CALLS_AFTER_FEW : 1;
    } else {
        resp_put_number(&progress->outcome, ':', p->earlier + p->keys);
        progress->get = REDIS_GET_WRITTEN;
    }
    buf_free(&s->next);
    buf_free(&p->from);
    buf_free(&p->stuck);
    free(p);
    if (c->is_busy)
        redis_resume(c);
}

static void scan(struct redis_conn *c)
{
    struct node *n = c->owner->node;
    struct redis_read read;
    struct resp_command again =
        resp_take_command(&(struct bytes){ c->progress.again.data, c->progress.again.len });
    int64_t earlier;
    if (again.count != NAME + 1 || !decimal_parse(resp_argument(again, COUNT), &earlier) ||
        !redis_prepare_read(c, &read) || redis_has_rates(c->owner, read.ns) ||
        !pd_user_may_use_all(read.user, read.ns, /* write */ false))
        return;
    struct page *p = must_malloc(sizeof *p);
    *p = (struct page){ .conn = c, .now = region_hlc(n->regions), .earlier = earlier };
    must_append(&p->from, resp_argument(again, FROM));
    p->scan = (struct region_scan){ .context = read.context,
                                    .args = { .cas = true,
                                              .ns = read.ns,
                                              .start = buf_bytes(&p->from),
                                              .limit = PAGE_ROWS,
                                              .limit_bytes = PAGE_BYTES },
                                    .deadline = read.deadline,
                                    .row = count_row,
                                    .user = p,
                                    .done = scanned };
    p->scan.context.is_charged = false; /* or each row would count as an operation */
    c->progress.get = REDIS_GET_READING;
    region_scan(n->regions, &p->scan);
    c->is_busy = c->progress.get == REDIS_GET_READING;
}

bool redis_dbsize(struct redis_conn *c)
{
    struct redis_progress *progress = &c->progress;
    if (progress->again.len > 0 && progress->get == REDIS_GET_UNTRIED && progress->calls_due == 0)
        scan(c);
    progress->calls_due -= progress->calls_due > 0;
    if (progress->get == REDIS_GET_WRITTEN)
        must_append(redis_reply(c), buf_bytes(&progress->outcome));
    return progress->get != REDIS_GET_UNTRIED;
}
