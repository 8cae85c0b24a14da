/* A node's configuration as one plain value.
 *
 *   config/schema.lua --(generate_options.c, when the project is built)--> struct config, with its defaults
 *   a config file     --(load.c: sandbox, schema, rules)-----------------> struct config --> node_main()
 *
 * config/schema.lua declares all options, and config/node.lua shows them to users. The field of an option has the same
 * name, and a group of options is a struct: config.limits.frame_max. Sizes are in bytes. The name of a duration ends
 * with its unit: idle_ms. If a text option may be "", its attribute `empty` in the schema says what "" means.
 *
 * struct config has no pointers: it is copied by assignment. Options that are not about the server (the client's
 * endpoint) belong to the command line. */
#pragma once

#include <stdint.h>

#include "base/err.h"

enum {
    CONFIG_PATH_MAX = 512, /* bytes of a path or another text, with the NUL */
    /* bytes of an address, with the NUL: "unix:" and the longest path of a socket */
    CONFIG_ADDRESS_MAX = 113,
    /* items of cluster.stores; equal to RAFT_MAX_PEERS, because each of these stores gets a replica of region 1 */
    CONFIG_STORES_MAX = 16,
    CONFIG_MACHINE_STORES_MAX = 64, /* of machine.stores */
    CONFIG_PARAMS_MAX = 64,
    CONFIG_PARAM_NAME_MAX = 32, /* bytes of a parameter's or a script's name, with the NUL */
    CONFIG_PARAM_TEXT_MAX = 128,
};

/* An item of cluster.stores. */
struct config_store {
    uint64_t id;
    char address[CONFIG_ADDRESS_MAX]; /* where clients and the other nodes connect */
};

/* A parameter for a policy script, from policy.params. The script declares which values it accepts
 * (runtime/script/policy/params.h). */
struct config_param {
    char script[CONFIG_PARAM_NAME_MAX], name[CONFIG_PARAM_NAME_MAX];
    enum config_param_kind { CONFIG_PARAM_NUMBER, CONFIG_PARAM_BOOLEAN, CONFIG_PARAM_TEXT } kind;
    bool boolean;
    double number;
    char text[CONFIG_PARAM_TEXT_MAX];
};
struct config_params {
    uint32_t count;
    struct config_param items[CONFIG_PARAMS_MAX];
};

/* What a store knows as one of several on a machine (node/process/machine.h). {0} for any other node. */
struct config_member {
    char name[24];           /* in each line of its log */
    uint32_t disk_stores;    /* how many stores share its disk */
    _Atomic uint64_t *turns; /* as in struct node_supervised */
    bool joins;              /* it has no id yet, and must get one from the cluster `cluster_id` */
    uint8_t cluster_id[16];
};

#include "config/options.h" /* struct config */

/* Fills every field with the schema's default. */
void config_defaults(struct config *config);
/* Returns true for "0.0.0.0:7700" and "[::]:7700". A server can listen on such an address, but other machines
 * cannot connect to it. */
bool config_is_any_address(const char *address);
/* Returns true if the address is reachable only from this machine: "127.0.0.1:1", "[::1]:1", "localhost:1" and unix
 * sockets. */
bool config_is_local(const char *address);
/* Returns true if the config names certificates, so that connections to other machines are encrypted. If the config
 * file names none, a starting node adds the certificates of its data directory to its struct config. */
bool config_has_tls(const struct config *config);
/* Returns true if the config names no certificates, but connections must be encrypted: other machines can connect, and
 * `allow_remote` is not set. The cluster then makes its own certificates (tls/own_certificate.h). */
bool config_needs_certificates(const struct config *config);
/* Returns true if other machines can connect to `http.address`, and no option allows them plain HTTP. */
bool config_requires_https(const struct config *config);
/* Returns what is unsafe about a valid config, and what to do; NULL: nothing. */
const char *config_warning(const struct config *config);
/* Returns true if the node is a gateway: it has no replicas, and forwards all requests to stores. */
bool config_is_gateway(const struct config *config);
/* Returns this node's item in cluster.stores; NULL: it has none. */
const struct config_store *config_own_store(const struct config *config);
/* Returns the address at which others connect to this node: `advertise_address`, or else the one in cluster.stores.
 * NULL: neither is set, and others use the address on which the node listens. */
const char *config_advertised_address(const struct config *config);
/* Returns the numeric parameter `name` of the policy script `script`; `otherwise` if the config does not set it. */
double config_param_number(const struct config *config, const char *script, const char *name,
                           double otherwise);
/* Returns how many voters a region should have: `replicas` of the policy script `repair`, by default 3. */
unsigned config_replicas(const struct config *config);
/* Checks some limits of the schema and some rules between options; config_load() checks all of them. The message of
 * ERR_INVALID_ARGUMENT names the option and says what to write instead. */
MUST_USE err_t config_check(const struct config *config, struct err *e);

/* How the option memory_bytes is divided. The metric flotilla_memory_limit_bytes shows each part. */
struct config_memory {
    uint64_t block_cache, memtables, requests, lua;
    uint64_t entries; /* cached Raft log entries; uncached ones are read from disk */
    uint64_t http;    /* connections of the HTTP server, without bodies and results */
    uint64_t redis;   /* connections of Redis clients, with their commands and replies */
};
struct config_memory config_divide_memory(const struct config *config);

/* How the file descriptors of the process are divided. The rest is for the log, connections to other stores and the
 * console. */
struct config_descriptors {
    uint32_t engine;      /* data files that RocksDB may keep open */
    uint32_t connections; /* connections of clients: limits.connections_max, or fewer */
    uint32_t http;        /* connections of the HTTP server: config_http_connections(), or fewer */
    uint32_t redis;       /* connections of Redis clients: redis.connections_max, or fewer */
};
/* `descriptors`: the process's limit (RLIMIT_NOFILE); 0: it has no limit. */
struct config_descriptors config_divide_descriptors(const struct config *config,
                                                    uint64_t descriptors);
