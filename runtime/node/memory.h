/* The accounts from which a node's work takes memory, and what happens when one is full.
 *
 *   memory_bytes --+-- requests -----------------  clients wait, stores try again (net/rpc.h)
 *                  |     '-- http_bodies, _results
 *                  +-- redis --------------------  large commands take turns (redis/memory.c)
 *                  +-- lua ----------------------  policies and functions of namespaces never wait
 *                  |     +-- procedures ---------  states are closed, calls take turns (procedure/workers.h)
 *                  |     '-- consoles -----------  scripts take turns (script/sandbox/limit.c)
 *                  '-- caches, which drop their oldest contents, and need no account */
#pragma once

#include "base/account.h"
#include "config/config.h"

struct node_memory {
    struct account requests, http_bodies, http_results, redis, lua, procedures, consoles;
};

static inline void node_memory_init(struct node_memory *m, const struct config *config)
{
    struct config_memory parts = config_divide_memory(config);
    *m = (struct node_memory){
        .requests = { .limit = parts.requests },
        .http_bodies = { parts.requests, .parent = &m->requests },
        /* HTTP takes freed room at once, so it would leave none for the server. */
        .http_results = { parts.requests / 4 * 3, .parent = &m->requests },
        .redis = { .limit = parts.redis },
        .lua = { .limit = parts.lua },
        .procedures = { parts.lua, .parent = &m->lua },
        /* The rest is for the script that has the turn, and for procedures. */
        .consoles = { (parts.lua - config->policy.session_memory_bytes) / 2, .parent = &m->lua },
    };
}
