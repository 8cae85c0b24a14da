/* The state behind script.h, shared by wire.c, nodes.c and commands.c. */
#pragma once

#include "script.h"

struct queue {
    struct wire *items;
    size_t n, cap;
};

struct snapshot {
    struct raft_snap meta;
    struct buf data; /* the state machine: the payloads of all applied entries, concatenated */
};

struct node {
    struct script_nodes *env;
    raft_id id;
    struct raft *r;
    struct raft_cfg cfg;
    /* the log in memory, which may have entries that are not on the disk yet; begins at cache_first */
    struct raft_ent *cache;
    size_t ncache, cache_cap;
    raft_index cache_first;
    struct raft_ent *stable; /* the log on the simulated disk, from stable_first on */
    size_t nstable, stable_cap;
    raft_index stable_first;
    raft_term stable_base_term; /* term of the entry before stable_first */
    struct raft_snap stable_snap;
    struct raft_hs hs;
    struct snapshot applied; /* the state machine now; also the snapshot that other nodes get */
    raft_index applied_index;
    struct queue append_work, apply_work;
};

struct script_nodes {
    struct node *nodes[NODES_MAX];
    unsigned n;
    struct queue flight;   /* messages that were sent and have not arrived */
    bool quiet, no_jitter; /* `quiet`: after `log-level none`, commands have no output */
    /* The command `partition` divides the nodes into parts that cannot reach each other. For each node id, the number
     * of its part; 0: the command has not named the node. */
    unsigned partition_of[NODES_MAX + 1];
};

/* wire.c */
/* Returns &w->m, after pointing its `ents` and `snap` at the copies in `w`. */
struct raft_msg *wire_msg(struct wire *w);
void queue_push(struct queue *q, struct wire w);
struct wire queue_take(struct queue *q, size_t at);
void queue_free(struct queue *q);
void ents_put(struct raft_ent **ents, size_t *n, size_t *cap, raft_index *first,
              const struct raft_ent *more, uint32_t count);
void ents_drop(struct raft_ent *ents, size_t *n, raft_index *first, raft_index upto);

/* nodes.c */
/* `snap`: the snapshot with which the node begins; NULL: it begins empty. */
struct node *node_new(struct script_nodes *env, const struct raft_cfg *cfg,
                      const struct raft_snap *snap);
/* Opens the node's Raft group from its storage. `restarted`: as in raft_boot. */
void node_open(struct node *node, bool restarted);
void node_free(struct node *node);
/* Returns a copy of the message, with copies of all that it refers to. */
struct wire node_wire(const struct node *node, const struct raft_msg *m);
/* Writes to the simulated disk. `hs` and `snap` may be NULL. */
void node_store(struct node *node, const struct raft_hs *hs, const struct raft_ent *ents,
                uint32_t n, const struct raft_snap *snap);
void node_print_log(const struct node *node, struct buf *out);
/* Carries out the next Ready and prints it. */
void node_handle_ready(struct script_nodes *env, struct node *node, struct buf *out);
/* Does the next job of the append thread (`append`) or of the apply thread, and prints it. */
void node_run_storage_job(struct script_nodes *env, struct node *node, bool append,
                          struct buf *out);
/* Returns true if the message stays on its node: it is from or to a storage thread, or to the sender itself. */
bool local_message(const struct raft_msg *m);
/* Returns true if a partition separates the two nodes. */
bool cut_off(const struct script_nodes *env, raft_id a, raft_id b);
/* Puts the message into env->flight, or drops it if a partition is in the way. Takes ownership of `w`. */
void to_flight(struct script_nodes *env, struct wire w);
