/* The thread that renews the leases of a handle. */
#pragma once

#include "client_int.h"
#include "flotilla/txn.h"

struct flotilla_lease {
    struct flotilla *f;
    struct client_keeper *keeper; /* NULL: the lease is not renewed */
    uint32_t ns, ttl_ms;
    uint64_t key_ttl_ms; /* `ttl_ms`, plus the time by which the cluster's stamps may leap ahead */
    struct flotilla_expiry id;
    /* The keeper's mutex guards the following. Times are those of client_keeper_now_ms(). */
    struct list link;
    uint64_t sent_at; /* of the last grant or renewal */
    uint64_t valid_until, renew_at;
    bool is_renewing;
    bool is_closed; /* the end of the running renewal frees the lease */
    char key[];
};

/* Returns the time of a steady clock that also counts while the machine is suspended. */
uint64_t client_keeper_now_ms(const struct flotilla *f);
/* Starts the keeper of a handle, unless it runs. */
int client_keeper_start(struct flotilla *f, struct flotilla_error *error);
/* Begins to renew a lease whose grant was sent at `sent_at`. The keeper of its handle must run. */
void client_keeper_add(struct flotilla_lease *l);
/* Ends the renewals: the lease counts as lost. False: it has no keeper in this process. */
bool client_keeper_give_up(struct flotilla_lease *l);
/* Ends the keeper of a handle, if it has one. */
void client_keeper_stop(struct flotilla *f);
/* Begins a transaction on `f` that commits only while the lease is held. */
int client_keeper_fenced(struct flotilla *f, const struct flotilla_lease *l,
                         struct flotilla_txn **ret, struct flotilla_error *error);
