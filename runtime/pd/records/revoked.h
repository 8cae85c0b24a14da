/* Certificates that the cluster refuses, although its authority has signed them.
 *
 *   row !pd|revoked in the system region --heartbeat responses--> every node, which checks its connections (tls/tls.h)
 *
 * All revocations are in one row, so a node always receives the whole list. It keeps the list on disk for its next
 * start. */
#pragma once

#include "base/buf.h"

enum {
    /* The row must fit into a log entry, and its JSON, with that of the users, into one admin request. */
    PD_REVOKED_MAX = 10000,
    PD_REVOKED_BYTES_MAX = 384 << 10,
    PD_REVOKED_NAME = 64,   /* bytes of a common name */
    PD_REVOKED_SERIAL = 40, /* digits */
};

/* Revokes the certificate with this serial number. If `serial` is "", revokes all certificates with this common name
 * that were issued up to `time_ms`. A later certificate with the same name is accepted. */
struct pd_revocation {
    char name[PD_REVOKED_NAME + 1];
    /* hexadecimal digits in capital letters, as `openssl x509 -serial` prints them */
    char serial[PD_REVOKED_SERIAL + 1];
    uint64_t time_ms; /* wall clock of the PD leader */
};
/* {0} is empty. */
struct pd_revoked {
    uint64_t version; /* a stamp, which grows with each change; 0: there was never a revocation */
    struct pd_revocation *items; /* sorted by serial number, then by name */
    size_t count;
    bool unsaved;
};

void pd_revoked_free(struct pd_revoked *r); /* resets to {0} */

struct pd;
/* Returns the PD leader's list, with changes that are not durable yet. */
const struct pd_revoked *pd_revoked_get(const struct pd *pd);
uint64_t pd_revoked_version(const struct pd *pd); /* of that list */
/* Like pd_revoke(), for all of these or none. */
MUST_USE err_t pd_revoke_all(struct pd *pd, const struct pd_revocation *items, size_t count,
                             struct err *e);
