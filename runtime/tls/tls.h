/* Encrypts the TCP connections of an environment with TLS 1.3, and recognizes nodes and users by their certificates.
 *
 *   net --env_stream_write--> [ TLS stream ] --encrypted--> [ stream of the environment ] --> TCP
 *
 * From tls_open() to tls_close(), env_listen() and env_connect() of the environment give encrypted streams for every
 * TCP address. Unix sockets stay as they are.
 *
 * One authority signs the certificates of a cluster. It signs nothing else, so its signature proves membership. A
 * certificate therefore need not name its host, and a node may move to another host.
 *
 *   a node      has the extended key usage serverAuth, and one of tls_config.node_names if these are set. Other tools
 *               also give that usage to users, so their certificates need node_names, where a * matches no user
 *   a gateway   is a node whose subject has the organizational unit TLS_GATEWAY_UNIT
 *   a user      has any other certificate
 *
 * A listener also accepts clients without a certificate. The caller of env_listen() decides whether to serve them.
 * env_stream_peer() tells their two kinds apart:
 * 1. Clients that do not encrypt (`has_certificate` and `is_stranger` are false). They are recognized by their first
 *    bytes.
 * 2. Clients that encrypt but show no certificate (`is_stranger`). They join with a token, or log in with a password.
 *
 * Call env_stream_peer() when a client has introduced itself. Until that call, the client counts against the limit of
 * unfinished handshakes. At the limit, such a client is disconnected for a new one if it is more than a second old.
 *
 * All functions run on the loop thread. */
#pragma once

#include "base/logger.h"
#include "env/env.h"
#include "tls/certificate.h"

struct tls;

struct tls_config {
    /* Paths of PEM files. */
    const char *certificate; /* this node's, then intermediate ones if there are any */
    const char *key;
    const char *authority; /* one or more certificates: roots, or intermediate ones */
    /* The common names of nodes (base/name_list.h). If they are set, an authority in the file `authority` that has
     * signed another one there is not trusted itself. NULL or "": nodes may have any name, but Flotilla must have
     * made their certificates. */
    const char *node_names;
    /* Also connects to servers that do not encrypt, so that the nodes of a running cluster can begin to encrypt one
     * after the other. */
    bool allow_plain;
    /* Data directory of a node whose cluster makes its own certificates. The paths above are then those of
     * tls_directory_paths(), and this node's certificate is made and renewed there, for `address`. NULL:
     * the administrator makes the files. */
    const char *data_dir;
    const char *address;
    /* For a node that joins, which has no certificate yet and only connects: it trusts the authority with this
     * fingerprint (TLS_FINGERPRINT_BYTES bytes), and the paths above are not used. NULL: the node trusts the
     * authorities in the file `authority`. */
    const uint8_t *fingerprint;
    /* PEM file with revocation lists (CRL) of the authority and of intermediate ones. NULL or "": there is none. A list
     * that has expired is still used. */
    const char *crl_path;
    /* Path at which the node saves a copy of the file `crl_path` (tls_save_revoked). If `crl_path` cannot
     * be used at the next start, the node uses the copy. NULL: no copy is saved. */
    const char *crl_copy_path;
};

/* Reads the files and encrypts the environment's connections from now on. Copies the config. */
MUST_USE err_t tls_open(struct env *env, struct logger *log, const struct tls_config *config,
                        struct tls **ret, struct err *e);
/* Renews this node's certificate if that is due, and reads the files again. This also happens twice a minute without a
 * call. New connections use the new content. An open connection ends only if the certificate of its peer was revoked,
 * or if the authority of that certificate was removed. After an error the old content stays in use. It is an error if
 * a certificate that passes tls_check_own() is replaced by one that does not, or that is not valid yet; and if any
 * certificate is replaced by one for which that check returns ERR_INVALID_ARGUMENT. */
MUST_USE err_t tls_reload(struct tls *tls, struct err *e);
/* Sets the ids and hosts for the certificates that this node makes for itself, and renews the present one if it has
 * others. They are not in tls_config, because they depend on the store, which is opened later. */
void tls_set_names(struct tls *tls, const uint8_t cluster_id[16], uint64_t store,
                   const char *hosts);
/* Returns true if a client that comes by `host` accepts this node's certificate, perhaps because of a wildcard. */
bool tls_has_host(const struct tls *tls, const char *host);
/* Lists the hosts in this node's certificate. Returns false if it lacks the ids of tls_set_names(): then the cluster
 * has not made it for this node. */
bool tls_own_hosts(const struct tls *tls, char ret[TLS_HOSTS_MAX]);

/* Says which certificates are refused although they are valid: the one with the serial number `serial`; or, if `serial`
 * is "", all with the common name `name` that were made until `until`. */
struct tls_revocation {
    char name[65]; /* as in struct env_peer */
    /* hexadecimal digits in capital letters, as `openssl x509 -serial` prints them */
    char serial[41];
    int64_t until; /* seconds since 1970 */
};
/* Sets the list of revoked certificates to `items`, replacing the list of the last call. Copies `items`. Certificates
 * in the file tls_config.crl_path are refused in any case. Open connections with revoked certificates end at once:
 * later writes are not sent, and their last `read` gets ERR_PERMISSION_DENIED.
 *
 * A node never refuses its own certificate. If all nodes use the same one, and it is revoked by mistake, they can still
 * connect to each other. */
void tls_revoke(struct tls *tls, const struct tls_revocation *items, size_t count);
/* Saves the copy of the revocation lists, unless it is up to date. A failure is logged. tls_reload() does this too, and
 * so repeats a failed save. tls_open() does not, because the data directory may not exist yet, or be in use by another
 * process. */
void tls_save_revoked(struct tls *tls);
/* Returns the earliest time at which a revocation list in the file tls_config.crl_path expires, in seconds since 1970;
 * 0: there are no lists, or they do not expire. */
int64_t tls_revoked_expires(const struct tls *tls);
/* Returns true if `r` names this node's own certificate: by serial number or, if r->serial is "", by common name. */
bool tls_revokes_own(const struct tls *tls, const struct tls_revocation *r);
/* Writes the serial number of this node's own certificate, as in struct tls_revocation; "": it has none. */
void tls_own_serial(const struct tls *tls, char ret[41]);
/* Returns true if the peer at `address` (as in struct env_peer) has shown the certificate with this serial number, on a
 * connection that is still open. */
bool tls_peer_has_shown(const struct tls *tls, const char *address, const char *serial);
/* Sets the names of the users, separated by spaces. Ends the connections of peers that are no longer nodes for that
 * reason. */
void tls_set_users(struct tls *tls, struct bytes names);
/* Returns when the certificate was made that this peer has shown, as tls_revocation.until counts it. `address` NULL:
 * this node's own certificate. 0: there is no such certificate. */
int64_t tls_certificate_made(const struct tls *tls, const char *address);

/* Returns the reason for the last refusal of an encrypted connection, by either side; "": there was none, or this node
 * has connected to a server since then. */
const char *tls_refusal(const struct tls *tls);
/* Returns true if every authority that connections trust is in `authorities`, the current content of the file
 * tls_config.authority. False: an authority was removed from the file, but the file has not been reloaded yet. */
bool tls_trusts_only(const struct tls *tls, struct bytes authorities);
/* Returns true if this node's own certificate is that of a gateway. A gateway cannot act as a store. */
bool tls_is_of_gateway(const struct tls *tls);
/* Checks that others can accept this node's own certificate as that of a node, both as a server and as a client.
 * ERR_INVALID_ARGUMENT: it is only for clients, or has the wrong name; ERR_FAILED_PRECONDITION: it lacks a usage that
 * other nodes demand; ERR_UNAVAILABLE: it has expired. */
MUST_USE err_t tls_check_own(const struct tls *tls, struct err *e);
/* Returns how many peers have ended their handshake with a listener because they trust another authority. */
uint64_t tls_foreign_peers(const struct tls *tls);

/* When a certificate expires, and from when that deserves a warning. In seconds since 1970; {0}: not known. */
struct tls_expiry {
    int64_t at, warn_from;
};
/* Returns the expiry of this node's certificate. The warning covers the last quarter of its life, at most 7 days. */
struct tls_expiry tls_expiry(const struct tls *tls);
/* The same for the authority that has signed it, with at most 60 days. If there is a chain of authorities, the one that
 * expires first counts. From then on nobody accepts the node's certificate, even if it is valid for longer. */
struct tls_expiry tls_authority_expiry(const struct tls *tls);
/* A client's certificate that expires soon: in less than 30 days, and less than a tenth of its life is left. */
struct tls_expiring {
    char name[65]; /* as in struct env_peer */
    /* seconds since 1970, like the times below */
    int64_t expires;
    int64_t since;      /* from this time on it counts as expiring soon */
    int64_t last_shown; /* the last time that a client was seen connected with it */
};
/* Returns the certificate that expires first among those that clients have shown within the last day; NULL: none of
 * them expires soon. Open connections do not end when a certificate expires, but the client cannot connect again. */
const struct tls_expiring *tls_expiring_client(const struct tls *tls);
/* Encrypts no further connections. Call it when nothing listens or connects any more. Streams that are still open keep
 * working, and the memory is freed with the last one. NULL is allowed. */
void tls_close(struct tls *tls);
