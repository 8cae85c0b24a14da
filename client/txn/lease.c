/* Takes and releases leases. A lock and a won election are leases for whose key the holder has waited. */
#include "txn/keeper.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "txn/txn_int.h"
#include "watch/watch_int.h"

enum {
    MAX_OFFSET_MS = 500, /* assumed for a node that does not report its hlc.max_offset_ms */
    OUTAGE_PAUSE_MS = 100,
};

/* Creates the key of the lease. CONFLICT: it exists. It is read first, so that waiters write nothing to the log. */
static int create_key(struct flotilla_lease *l, struct flotilla_bytes value,
                      struct flotilla_error *error)
{
    struct flotilla_txn *tx;
    struct flotilla_item holder = { 0 };
    struct flotilla_committed result = { 0 };
    if (flotilla_txn_begin(l->f, l->ns, &tx, error) != FLOTILLA_OK)
        return error->code;
    while (flotilla_txn_get(tx, l->id.lease, &holder, error) == FLOTILLA_OK && !holder.found &&
           client_keeper_start(l->f, error) == FLOTILLA_OK) {
        l->key_ttl_ms = l->ttl_ms + (tx->max_offset_ms != 0 ? tx->max_offset_ms : MAX_OFFSET_MS);
        flotilla_txn_put(tx, l->id.lease, value,
                         &(struct flotilla_expiry){ .ttl_ms = l->key_ttl_ms }, NULL);
        l->sent_at = client_keeper_now_ms(l->f);
        flotilla_txn_commit(tx, &result, error);
        if (!flotilla_txn_retry(tx, error))
            break;
    }
    flotilla_txn_close(tx);
    l->id.lease_version = result.version;
    if (holder.found)
        client_error(error, FLOTILLA_CONFLICT, "the key is held with the token %" PRIu64 "%s",
                     holder.version,
                     holder.expires != 0 ? ""
                                         : ", and has no time to live: delete it, or take another");
    return error->code;
}

/* Renews the lease or deletes its key, if it is still held. */
static int change_key(struct flotilla_lease *l, bool renews, struct flotilla_error *error)
{
    struct flotilla_txn *tx;
    int rc = client_keeper_fenced(l->f, l, &tx, error);
    if (rc != FLOTILLA_OK)
        return rc;
    if (renews)
        flotilla_txn_touch(tx, l->id.lease, l->key_ttl_ms, NULL);
    else
        flotilla_txn_delete(tx, l->id.lease, NULL);
    rc = flotilla_txn_commit(tx, NULL, error);
    flotilla_txn_close(tx);
    if (rc == FLOTILLA_CONFLICT)
        client_error(error, rc,
                     "the lease has ended: its key has expired, or was deleted or replaced");
    return rc;
}

/* Returns true if the key is held, or the cluster is unavailable. */
static bool is_worth_waiting(int code)
{
    return code == FLOTILLA_CONFLICT || code == FLOTILLA_DEADLINE_EXCEEDED ||
           (code != FLOTILLA_OK && flotilla_error_class(code) != FLOTILLA_CLASS_FINAL);
}

static int try_to_take(struct flotilla_lease *l, struct flotilla_bytes value,
                       struct flotilla_error *error)
{
    int rc = create_key(l, value, error);
    uint64_t now = client_keeper_now_ms(l->f);
    if (rc != FLOTILLA_OK || now - l->sent_at < l->ttl_ms / 2)
        return rc;
    l->sent_at = now; /* the grant has used up much of the lease, for example in an election */
    rc = change_key(l, /* renews */ true, error);
    if (rc == FLOTILLA_OK ? client_keeper_now_ms(l->f) - now >= l->ttl_ms
                          : rc != FLOTILLA_CONFLICT && is_worth_waiting(rc))
        return client_error(error, FLOTILLA_UNDETERMINED,
                            "the key was created, but not renewed in time (%s), and will expire: "
                            "try again, or give a longer time to live",
                            rc == FLOTILLA_OK ? "a late response" : flotilla_code_name(rc));
    return rc;
}

/* Tries again after each event of the key, until the time `until` or an error. The first try follows the start of the
 * watch, so no release is missed. */
static int watch_and_take(struct flotilla_lease *l, struct flotilla_bytes value, uint64_t until,
                          struct flotilla_error *error)
{
    struct flotilla_watch *watch;
    struct flotilla_event event;
    if (flotilla_watch_open(l->f, l->ns, &(struct flotilla_range){ .start = l->id.lease },
                            /* mark */ 0, FLOTILLA_WATCH_KEY | CLIENT_WATCH_RELEASE, &watch,
                            error) != FLOTILLA_OK)
        return error->code;
    while (try_to_take(l, value, error) == FLOTILLA_CONFLICT) {
        uint64_t now = client_keeper_now_ms(l->f);
        if (now >= until)
            break;
        flotilla_watch_next(watch, until == UINT64_MAX ? -1 : (int)(until - now), &event, error);
        /* after a long outage, or a long stop of this process; a new watch follows */
        if (error->code == FLOTILLA_MARK_TOO_OLD)
            error->code = FLOTILLA_UNAVAILABLE;
        if (error->code != FLOTILLA_OK)
            break;
    }
    flotilla_watch_close(watch);
    return error->code;
}

/* A key that was created without a response belongs to nobody. It expires, like that of a holder who has died. */
static int wait_to_take(struct flotilla_lease *l, struct flotilla_bytes value, int wait_ms,
                        struct flotilla_error *error)
{
    uint64_t until = wait_ms < 0 ? UINT64_MAX : client_keeper_now_ms(l->f) + (uint64_t)wait_ms;
    int rc = try_to_take(l, value, error);
    for (uint64_t now; is_worth_waiting(rc) && (now = client_keeper_now_ms(l->f)) < until;) {
        if (rc != FLOTILLA_CONFLICT)
            flotilla_wait(l->f,
                          until - now < OUTAGE_PAUSE_MS ? (int)(until - now) : OUTAGE_PAUSE_MS);
        rc = watch_and_take(l, value, until, error);
    }
    return rc;
}

int flotilla_lock(struct flotilla *f, uint32_t ns, struct flotilla_bytes key,
                  struct flotilla_bytes value, uint32_t ttl_ms, int wait_ms,
                  struct flotilla_lease **ret, struct flotilla_error *error)
{
    struct flotilla_error fallback;
    error = error != NULL ? error : &fallback;
    if (ttl_ms < FLOTILLA_LEASE_TTL_MIN_MS)
        return client_error(error, FLOTILLA_INVALID_ARGUMENT,
                            "a time to live of %u ms is too short to renew: give at least %d ms",
                            (unsigned)ttl_ms, FLOTILLA_LEASE_TTL_MIN_MS);
    struct flotilla_lease *l = calloc(1, sizeof *l + key.len + 1);
    if (l == NULL)
        return client_error(error, FLOTILLA_RESOURCE_EXHAUSTED, "no memory for a lease");
    *l = (struct flotilla_lease){
        .f = f, .ns = ns, .ttl_ms = ttl_ms, .id.lease = { l->key, key.len }
    };
    if (key.len > 0)
        memcpy(l->key, key.data, key.len);
    int rc = wait_to_take(l, value, wait_ms, error);
    if (rc != FLOTILLA_OK) {
        free(l);
        return rc;
    }
    client_keeper_add(l);
    *ret = l;
    return FLOTILLA_OK;
}

int flotilla_lease_grant(struct flotilla *f, uint32_t ns, struct flotilla_bytes key,
                         uint32_t ttl_ms, struct flotilla_lease **ret, struct flotilla_error *error)
{
    char name[32];
    client_check_fork(f); /* a child draws other names than its parent */
    snprintf(name, sizeof name, "lease/%016" PRIx64, prng_u64(&f->prng));
    return flotilla_lock(f, ns, key.len > 0 ? key : FLOTILLA_TEXT(name), FLOTILLA_NONE, ttl_ms,
                         /* wait_ms */ 0, ret, error);
}

uint64_t flotilla_lease_token(const struct flotilla_lease *l)
{
    return l->id.lease_version;
}

const struct flotilla_expiry *flotilla_lease_expiry(const struct flotilla_lease *l)
{
    return &l->id;
}

int flotilla_lease_revoke(struct flotilla_lease *l, struct flotilla_error *error)
{
    if (!client_keeper_give_up(l))
        return client_error(error, FLOTILLA_FAILED_PRECONDITION,
                            "the lease belongs to the parent process, or to a closed handle");
    return change_key(l, /* renews */ false, error);
}
