/* Divides the memory and the file descriptors that the node may use among its parts. */
#include "config/config.h"

#define MIB(n) ((uint64_t)(n) << 20)

struct config_memory config_divide_memory(const struct config *config)
{
    uint64_t total = config->memory_bytes;
    struct config_memory ret = {
        /* for the policies and one console session; nothing is reserved for further sessions */
        .lua = config->policy.memory_bytes + config->policy.session_memory_bytes,
    };
    /* If the scripts may use all memory, `rest` is total / 2. config_load() refuses such a config. */
    uint64_t rest = total > ret.lua ? total - ret.lua : total / 2;
    /* an eighth, but between 16 and 64 MiB */
    ret.memtables = rest / 8 < MIB(16) ? MIB(16) : rest / 8 > MIB(64) ? MIB(64) : rest / 8;
    ret.requests =
        config->limits.inflight_bytes_max != 0 ? config->limits.inflight_bytes_max : rest / 4;
    if (ret.requests < 2 * (uint64_t)config->limits.frame_max)
        /* a request that does not fit beside the running ones is refused: there must be room for two of the longest */
        ret.requests = 2 * (uint64_t)config->limits.frame_max;
    /* an eighth, but between 4 and 64 MiB */
    ret.entries = rest / 8 < MIB(4) ? MIB(4) : rest / 8 > MIB(64) ? MIB(64) : rest / 8;
    uint64_t others = ret.memtables + ret.requests + ret.entries;
    ret.block_cache = rest > others + MIB(8) ? rest - others : MIB(8);
    return ret;
}

struct config_descriptors config_divide_descriptors(const struct config *config,
                                                    uint64_t descriptors)
{
    enum {
        OTHERS = 320,   /* for the log, connections to other stores, HTTP and the console */
        HTTPS = 384,    /* in addition, because a connection of HTTPS needs three */
        LEAST = 16,     /* RocksDB gets at least this many, and so do clients */
        PLENTY = 16384, /* if the process may have this many, RocksDB may keep all its files open */
    };
    struct config_descriptors ret = { .connections = config->limits.connections_max };
    if (descriptors == 0)
        return ret;
    uint64_t others = OTHERS + (config_requires_https(config) ? HTTPS : 0);
    uint64_t rest = descriptors > others ? descriptors - others : 0, clients = rest / 2;
    /* From PLENTY on, half is left for RocksDB: enough for 500 GB of data files, so it needs no limit. */
    if (descriptors < PLENTY) {
        ret.engine = (uint32_t)(rest / 3 > LEAST ? rest / 3 : LEAST);
        clients = rest - rest / 3;
    }
    if (clients < LEAST)
        clients = LEAST;
    if (ret.connections > clients)
        ret.connections = (uint32_t)clients;
    return ret;
}
