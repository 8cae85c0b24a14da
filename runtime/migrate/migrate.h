/* Keeps data and programs from below PD_VERSION_FLOOR away from the rest of a node.
 *
 *   a data directory     of the floor or later ......................... opens
 *                        older, and its cluster has no other store ..... migrates
 *                        older, and started with --migrate ............. migrates
 *                        any other ..................................... is refused, and no file changes
 *
 *   another node         a store whose program could open this node's directory; a gateway of the floor or later
 *
 * A migration rewrites no row. It raises min_version in IDENT to STORAGE_VERSION, which is one atomic step. From then
 * on the store talks to no store with an earlier program, so one that was forgotten during the full stop is cut off. */
#pragma once

#include "base/buf.h"
#include "base/err.h"
#include "env/env.h"

struct pd_metadata;

struct migrate_start {
    const char *data_dir;
    bool is_gateway; /* according to the config */
    bool is_ordered; /* --migrate */
};

/* Sets `ret` to the value for storage_config.migrates. Only reads. A directory that is missing, damaged or too new is
 * left to storage_open(). ERR_UPGRADE_REQUIRED: the node must not start; errors of reading. */
MUST_USE err_t migrate_decide(struct env *env, const struct migrate_start *start, bool *ret,
                              struct err *e);
/* Takes away the permission of other users to read RocksDB's files. Earlier releases gave it, and some of these files
 * are never replaced. */
void migrate_make_private(const char *data_dir);

/* What a store or gateway says in its hello, or in the response to one. */
struct migrate_peer {
    uint64_t id;      /* 0: it has the certificate of a gateway */
    uint64_t version; /* 0: it has sent none */
    struct bytes identity;
};

/* `known` and `min_version` are those of this node. ERR_UPGRADE_REQUIRED: the two must not talk. */
MUST_USE err_t migrate_check_peer(const struct pd_metadata *known, uint32_t min_version,
                                  const struct migrate_peer *peer, struct err *e);
/* Returns why a gateway serves nothing at this cluster version (0: not known); NULL: it serves. */
const char *migrate_why_gateway_waits(uint32_t cluster_version);
