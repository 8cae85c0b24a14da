/* Certificates that the cluster refuses, although its authority has signed them.
 *
 *   row !pd|revoked in the system region --heartbeat responses--> every node, which checks its connections (tls/tls.h)
 *
 * All revocations are in one row, so a node always receives the whole list. It keeps the list on disk for its next
 * start. */
#pragma once

#include "base/buf.h"

enum {
    PD_REVOKED_MAX = 1000,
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
    struct pd_revocation *items;
    size_t count;
    bool unsaved;
};

void pd_revoked_free(struct pd_revoked *r); /* resets to {0} */
/* Adds a revocation, or replaces the one with the same serial number or name. ERR_RESOURCE_EXHAUSTED: there are
 * PD_REVOKED_MAX already. */
MUST_USE err_t pd_revoked_add(struct pd_revoked *r, const struct pd_revocation *one, struct err *e);
/* Removes the revocation that has the serial number of `one`, or, if that is "", its name. ERR_NOT_FOUND: there is
 * none. */
MUST_USE err_t pd_revoked_remove(struct pd_revoked *r, const struct pd_revocation *one,
                                 struct err *e);
/* Returns true if adding `one` would revoke no further certificate. */
bool pd_revoked_covers(const struct pd_revoked *r, const struct pd_revocation *one);

struct pd;
/* Returns the PD leader's list, with changes that are not durable yet. */
const struct pd_revoked *pd_revoked_get(const struct pd *pd);
uint64_t pd_revoked_version(const struct pd *pd); /* of that list */
