/* Shared by the files of the node. */
#pragma once

#include "access/access.h"
#include "commands/admin.h"
#include "cluster/pd_client.h"
#include "assertions/assertions.h"
#include "backup/backup.h"
#include "calls.h"
#include "dispatcher/dispatcher.h"
#include "access/enroll.h"
#include "drop/drop.h"
#include "drop/purge.h"
#include "eventual/eventual.h"
#include "cluster/pd_service.h"
#include "access/revoked.h"
#include "kv/forward.h"
#include "handover.h"
#include "hashed/hashed.h"
#include "monitoring/heat.h"
#include "http.h"
#include "http_access.h"
#include "kv/kv.h"
#include "access/login.h"
#include "monitoring/metrics.h"
#include "monitoring/misuse.h"
#include "namespaces.h"
#include "monitoring/overview.h"
#include "monitoring/region_health.h"
#include "cluster/routes.h"
#include "node/console.h"
#include "node/node.h"
#include "net/peers.h"
#include "pd/pd.h"
#include "pd/tso.h"
#include "region/meta.h"
#include "region/region.h"
#include "script/script.h"
#include "storage/store.h"
#include "tso.h"
#include "access/users.h"

enum node_state { NODE_OPENING, NODE_SERVING, NODE_DRAINING, NODE_DRAINED, NODE_FAILED };

struct node {
    struct node_options options;
    struct config config;
    struct env *env;
    struct logger *log;
    enum node_state state;
    uint64_t opened; /* env_now() in node_open() */
    uint64_t node_id;
    uint8_t cluster_id[STORAGE_CLUSTER_ID];
    char failure[512];  /* why the node has failed, or why the cluster refuses this store */
    bool stop_reported; /* `stopped` was called */
    /* the directory is an older copy of the store, so the node must never start with it */
    bool outdated;
    bool disk_hangs; /* a sync of the log takes too long */
    bool removed;    /* the cluster has removed this store: the node ends with NODE_EXIT_STORE */

    struct buf recovery;      /* the plan from the command recover.plan (recover_commands.h) */
    bool restarts_to_recover; /* the node starts again to carry out this plan */
    bool awaits_restart;      /* it has received a plan after which all stores start again */

    struct storage *store;
    struct net_peers *peers; /* connections to other stores */
    struct node_store_check *store_check;
    struct node_pd_client *pd_client;
    struct region_store *regions;
    struct pd_tso *oracle; /* gives timestamps */
    struct node_calls calls;
    struct node_forwards *forwards;
    struct kv *kv;
    struct kv_backend backend; /* with which `kv` reads and writes regions */
    struct node_eventual *eventual;
    struct node_hashed *hashed;
    struct node_sharding *sharding; /* shard functions of namespaces */
    struct node_namespaces *namespaces;
    struct node_drops *drops;
    struct node_purge *purge;
    struct node_assertions *assertions;
    struct node_backups *backups;
    struct node_tso *tso; /* handles requests for timestamps */
    struct node_admin *admin;
    struct net_server *server;
    struct script_host *scripts;
    struct pd_system system; /* with which `pd` reads and writes region 1 */
    struct pd *pd;
    struct node_pd_service *pd_service;
    struct node_enroll *enroll;
    struct node_logins *logins;
    struct node_revoked *revoked;
    struct node_routes *routes;
    struct node_users *users; /* commands that change users, on the PD leader */
    struct node_audit *audit;
    const struct node_command *commands; /* the table of all commands */
    struct list forwarded;   /* commands that were forwarded to another store (dispatcher/) */
    bool forwarding_stopped; /* nothing is forwarded any more */
    /* commands that wait until their change of a region is done (dispatcher/) */
    struct list waiting_steps;
    struct node_console *console;
    struct node_http *http;
    struct node_heat *heat;           /* load by range of keys, for the web page */
    struct node_overview *overview;   /* content of the web page; NULL without HTTP */
    char identity[64];                /* "flotilla/0.1.0" */
    char address[CONFIG_ADDRESS_MAX]; /* the bound address; stays valid when the server is closed */
    char advertised[CONFIG_ADDRESS_MAX]; /* where other stores connect; may have a host name */
    /* `advertised` with an IP address instead of the host name, for clients; "": the name cannot be resolved */
    char advertised_ip[128];
    /* the last result of calls.cut_off(): why a gateway reaches no store */
    char cut_off_reason[400];

    struct node_misuse misuse;
    struct node_handover handover;
    struct env_timer drain_timer, publish_timer, loop_delay_timer;
    struct buf metrics_text;                     /* for the HTTP thread: node_http_publish() */
    struct region_health_counts region_problems; /* all 0 if another store is the PD leader */
    uint64_t problems_counted;                   /* env_now() when they were counted */
    uint64_t loop_delay_due;                     /* env_now() when loop_delay_timer should fire */
    struct histogram loop_delay_us;
};

/* readiness.c */
/* Writes why the node is not ready; "" if it is ready. If there are several reasons, writes the most important one. */
void node_why_not_ready(const struct node *n, char *out, size_t len);
/* Sets n->disk_hangs while a sync of the log takes too long. */
void node_notice_hung_disk(struct node *n);

/* script_api.c: the commands that scripts can send to the node */
struct script_api node_script_api(struct node *n);

/* Returns the wall clock in ms. */
uint64_t node_wall_ms(const struct node *n);
const char *node_state_name(enum node_state state);
/* Changes an option. The change is lost when the node stops. Errors as in config_change(). */
MUST_USE err_t node_change_option(struct node *n, const char *name, const char *value,
                                  struct err *e);

/* Checks a peer that connects, if this node has certificates. `is_node`: the peer says that it is a node.
 * PERMISSION_DENIED: the peer claims to be a node and has no node's certificate, or the peer runs on another machine
 * and does not encrypt. With allow_remote all peers are accepted. */
err_t node_check_peer(const struct node *n, const struct env_peer *peer, bool is_node,
                      struct err *e);
/* Returns the address that other stores connect to. */
const char *node_advertised(const struct node *n);
/* Returns the address at which clients can reach a store: the IP address to which this node has connected, else the
 * address that the store has announced, which may have a host name. NULL or "": not known. */
const char *node_client_address(struct node *n, uint64_t store);
/* Ends the node, because the cluster refuses this store for good. `rc` ERR_FAILED_PRECONDITION: the store was removed;
 * the node first answers its running requests. Other codes: this is not the data directory that the cluster knows, and
 * the node sends nothing more. */
void node_rejected(struct node *n, err_t rc, const char *why);
/* Ends the node with NODE_EXIT_WRITE_ERROR. Call it when a write or a sync has failed: what the disk has is then
 * uncertain. */
void node_store_failed(struct node *n, err_t rc, const char *why);
/* init.c: derives the storage layer's config from the node's. */
struct storage_config node_storage_config(const struct node_options *o);
