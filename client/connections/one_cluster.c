/* Keeps a handle with several endpoints from using two clusters. A machine whose disk was replaced may have founded a
 * cluster of its own under its old address, and would accept every write.
 *
 *   first hello response --> comparing: the other endpoints are greeted, and requests wait
 *                               |-- one is of another cluster: all requests fail, because either cluster may be meant
 *                               '-- all have answered or failed, or the time is over: requests are sent
 *
 * Later, an endpoint of another cluster is refused while some other endpoint was last seen in the handle's cluster. So
 * the handle moves to another cluster only if that has replaced the old one at all of its addresses. */
#include "client_int.h"

enum {
    COMPARE_MS = 500, /* the longest wait for the other endpoints */
    AGREED_MS = 20,   /* the longest wait for the rest, when more than half have answered */
};

static const uint64_t ms = 1000000; /* one millisecond in ns */

static bool is_in_cluster(const struct client_conn *c, const uint8_t id[16])
{
    return c->has_cluster_id && memcmp(c->cluster_id, id, sizeof c->cluster_id) == 0;
}

/* Returns an endpoint that was last seen in the handle's cluster; NULL: there is none. */
static const struct client_conn *find_member(const struct flotilla *f)
{
    for (size_t i = 0; f->know_cluster_id && i < f->seed_count; i++)
        if (is_in_cluster(f->conns[i], f->cluster_id))
            return f->conns[i];
    return NULL;
}

/* Makes the handle greet the endpoints other than `first`, except those that it has just failed to reach. */
static void begin_comparing(struct flotilla *f, const struct client_conn *first, uint64_t now)
{
    /* Outside of flotilla_open() a request is waiting, and must keep half of its time. */
    bool is_hurried = !f->want_open && f->timeout_ms < 2 * COMPARE_MS;
    f->compare_until = now + (is_hurried ? f->timeout_ms * ms / 2 : COMPARE_MS * ms);
    for (size_t i = 0; i < f->seed_count; i++) {
        struct client_conn *c = f->conns[i];
        c->awaited = c != first && (c->failures == 0 || c->refused);
        if (c->awaited)
            c->retry_at = now;
    }
}

/* Refuses all endpoints with the error `why`, and forgets their clusters: the next request compares them again. */
static void refuse_all(struct flotilla *f, struct flotilla_error why, uint64_t now)
{
    f->know_cluster_id = false;
    f->compare_until = 0;
    for (size_t i = 0; i < f->seed_count; i++) {
        f->conns[i]->has_cluster_id = false;
        f->conns[i]->last_error = why;
        client_conn_refuse(f->conns[i], now);
    }
}

bool client_one_cluster_check(struct client_conn *c, struct bytes id, uint64_t now)
{
    struct flotilla *f = c->f;
    c->awaited = false;
    if (f->cluster_id_is_option || id.len != sizeof f->cluster_id)
        return true;
    memcpy(c->cluster_id, id.data, id.len);
    c->has_cluster_id = true;
    const struct client_conn *member = find_member(f);
    if (member == NULL || is_in_cluster(c, f->cluster_id)) {
        if (!f->know_cluster_id && f->seed_count > 1)
            begin_comparing(f, c, now);
        memcpy(f->cluster_id, id.data, id.len);
        f->know_cluster_id = true;
        return true;
    }
    client_error(&c->last_error, FLOTILLA_FAILED_PRECONDITION,
                 "the endpoints %s and %s are nodes of two different clusters: remove the wrong "
                 "one from the list. If its disk was replaced, it has founded a new cluster: make "
                 "its data directory anew with flotilla init --join",
                 member->endpoint, c->endpoint);
    if (f->compare_until != 0)
        refuse_all(f, c->last_error, now);
    else
        client_conn_refuse(c, now);
    return false;
}

void client_one_cluster_tick(struct flotilla *f, uint64_t now)
{
    size_t awaited = 0, agreed = 0;
    if (f->compare_until == 0)
        return;
    for (size_t i = 0; i < f->seed_count; i++) {
        awaited += f->conns[i]->awaited;
        agreed += f->conns[i]->has_cluster_id;
    }
    if (awaited == 0 || now >= f->compare_until)
        f->compare_until = 0;
    else if (2 * agreed > f->seed_count && f->compare_until > now + AGREED_MS * ms)
        f->compare_until = now + AGREED_MS * ms;
}
