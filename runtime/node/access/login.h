/* Logins with a name and a password, instead of a certificate.
 *
 *   LoginRequest, over TLS --> limits --> Argon2id, in a lane --> right: the caller gets the rights of the user
 *   HTTP Basic, over TLS ---'                                 '-> wrong: PERMISSION_DENIED, and a failure is counted
 *
 * 1. A wrong name and a wrong password get the same answer after the same time: the password of an unknown user is
 *    compared with a hash whose password nobody knows.
 * 2. Each node limits the failed logins of a user, and those from an address. The limit of a user does not stop a
 *    program that logs in with the right password from an address where the user has logged in before. So an attacker
 *    cannot lock that program out.
 * 3. A login that is repeated is recognised without Argon2id, by a digest with a random key. So clients with many
 *    connections do not wait for each other. A wrong password that is repeated is counted once.
 * 4. When a user's password changes, the node refuses the next request of each connection that has logged in with the
 *    old one, and ends the connection. */
#pragma once

#include "net/rpc.h"

struct node;
struct node_logins;

struct node_logins *node_logins_new(struct node *n);
/* Refuses the logins whose password is not checked yet. Call it before the server is closed. NULL is allowed. */
void node_logins_stop(struct node_logins *l);
void node_logins_free(struct node_logins *l); /* NULL is allowed. */

/* A name and a password to check. The caller keeps this struct, and what it points to, valid until `done`. */
struct node_login {
    const struct env_peer *peer;
    struct bytes name, password;
    /* `why` is the message for the client. ERR_PERMISSION_DENIED: wrong name or password; ERR_INVALID_ARGUMENT: no user
     * can have them; ERR_FAILED_PRECONDITION: the peer does not encrypt; ERR_RESOURCE_EXHAUSTED: too many logins have
     * failed. After other errors the client may try again. */
    void (*done)(struct node_login *login, err_t rc, const char *why);
    uint64_t password_id; /* set before `done`, for net_caller.login; 0 after an error */
};
/* Calls login->done once, perhaps before this function returns. */
void node_logins_check(struct node_logins *l, struct node_login *login);
