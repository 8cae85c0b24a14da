/* Divides the memory and the file descriptors that the node may use among its parts. */
#include "config/budget.h"

#include "sharing/pool.h"

#define MIB(n) ((uint64_t)(n) << 20)

uint64_t config_watch_memory(const struct config *config)
{
    return config->watch.buffer_bytes != 0 ? config->watch.buffer_bytes : config->memory_bytes / 16;
}

/* So many HTTP connections are not counted: their memory and descriptors belong to the process itself. */
enum { HTTP_LEAST = 128 };
enum { TLS_BYTES = 24 << 10 }; /* of a connection */

static bool encrypts(const struct config *config)
{
    return config_has_tls(config) || config_needs_certificates(config);
}

/* bench/http.sh measures these sizes. */
static uint64_t http_connection_bytes(const struct config *config)
{
    enum { WATCH_BYTES = 10 << 10 };
    uint64_t head = config->http.head_bytes_max;
    /* jemalloc rounds up to one of four sizes between two powers of two, and adds a page from 16 KiB on */
    head += (head & (head - 1)) != 0 ? head / 4 : 0;
    return head + (head >= 16 << 10 ? 4 << 10 : 0) + WATCH_BYTES +
           (encrypts(config) ? TLS_BYTES : 0);
}

uint32_t config_http_connections(const struct config *config)
{
    uint64_t fitting = config->memory_bytes / 16 / http_connection_bytes(config);
    if (config->http.address[0] == '\0')
        return 0;
    if (config->http.connections_max != 0)
        return config->http.connections_max;
    return HTTP_LEAST +
           (config->http.data_api ? (uint32_t)(fitting < 100000 ? fitting : 100000) : 0);
}

static uint64_t counted_http_connections(uint64_t connections)
{
    return connections > HTTP_LEAST ? connections - HTTP_LEAST : 0;
}

uint64_t config_http_memory(const struct config *config, uint64_t connections)
{
    return counted_http_connections(connections) * http_connection_bytes(config);
}

static uint64_t redis_memory(const struct config *config)
{
    uint64_t wanted = config->redis.memory_bytes;
    return config->redis.address[0] == '\0' ? 0 : wanted != 0 ? wanted : config->memory_bytes / 8;
}

uint64_t config_redis_connection_bytes(const struct config *config)
{
    return (2 << 10) + (encrypts(config) ? TLS_BYTES : 0);
}

/* Idle connections may use half of the memory. */
static uint32_t redis_connections(const struct config *config)
{
    uint64_t fitting = redis_memory(config) / 2 / config_redis_connection_bytes(config);
    return fitting < config->redis.connections_max ? (uint32_t)fitting
                                                   : config->redis.connections_max;
}

uint64_t config_memory_for_http(const struct config *config)
{
    struct config larger = *config;
    while (config->http.connections_max > HTTP_LEAST &&
           config_divide_memory(&larger).block_cache <= MIB(8) &&
           larger.memory_bytes < MIB(1 << 24))
        larger.memory_bytes = (larger.memory_bytes / MIB(64) + 1) * MIB(64);
    return larger.memory_bytes;
}

struct config_memory config_divide_memory(const struct config *config)
{
    uint64_t total = config->memory_bytes;
    struct config_memory ret = {
        /* the least for the policies and one console; procedures use what these leave */
        .lua = config->policy.memory_bytes + config->policy.session_memory_bytes,
    };
    /* total / 2 is only a fallback: config_load() refuses a config in which the scripts may use all memory. */
    uint64_t rest = total > ret.lua ? total - ret.lua : total / 2;
    /* an eighth, but between 16 and 64 MiB */
    ret.memtables = rest / 8 < MIB(16) ? MIB(16) : rest / 8 > MIB(64) ? MIB(64) : rest / 8;
    if (config->storage.memtable_bytes != 0)
        ret.memtables = config->storage.memtable_bytes;
    ret.requests =
        config->limits.inflight_bytes_max != 0 ? config->limits.inflight_bytes_max : rest / 4;
    if (ret.requests < 2 * (uint64_t)config->limits.frame_max)
        /* room for two requests of the maximum size; with less, one would be refused while the other runs */
        ret.requests = 2 * (uint64_t)config->limits.frame_max;
    /* an eighth, but between 4 and 64 MiB */
    ret.entries = rest / 8 < MIB(4) ? MIB(4) : rest / 8 > MIB(64) ? MIB(64) : rest / 8;
    ret.http = config_http_memory(config, config_http_connections(config));
    ret.redis = redis_memory(config);
    uint64_t others = ret.memtables + ret.requests + ret.entries + ret.http + ret.redis +
                      config_watch_memory(config);
    ret.block_cache = rest > others + MIB(8) ? rest - others : MIB(8);
    /* The budget of a Redis call grows with the node. The cache gives up to half of its part for that. */
    uint64_t of_call = (total < MIB(4096) ? total : MIB(4096)) / 4;
    uint64_t lack = of_call > ret.lua ? of_call - ret.lua : 0,
             spare = (ret.block_cache - MIB(8)) / 2;
    uint64_t moved = lack < spare ? lack : spare;
    ret.lua += moved;
    ret.block_cache -= moved;
    /* Memtables grow to an eighth of a larger node, while the cache stays the larger part. */
    while (config->storage.memtable_bytes == 0 && ret.memtables < MIB(512) &&
           ret.memtables + MIB(64) <= total / 8 && ret.block_cache >= 2 * ret.memtables + MIB(64)) {
        ret.memtables += MIB(64);
        ret.block_cache -= MIB(64);
    }
    return ret;
}

struct config_descriptors config_divide_descriptors(const struct config *config,
                                                    uint64_t descriptors)
{
    enum {
        OTHERS = 320,          /* for the log, connections to other stores, HTTP and the console */
        HTTPS = 384,           /* added to OTHERS: an HTTPS connection needs three descriptors */
        LEAST = 16,            /* RocksDB gets at least this many, and so do clients */
        ENGINE_MOST = 1 << 16, /* an open data file also takes memory */
        PLENTY = 16384,        /* from this many on, RocksDB gets as many as clients */
    };
    struct config_descriptors ret = { .engine = ENGINE_MOST,
                                      .connections = config->limits.connections_max,
                                      .http = config_http_connections(config),
                                      .redis = redis_connections(config) };
    if (descriptors == 0)
        return ret;
    uint64_t others = OTHERS + (config_requires_https(config) ? HTTPS : 0);
    uint64_t rest = descriptors > others ? descriptors - others : 0;
    /* Further HTTP connections get at most an eighth of the rest; two thirds if the config asks for them. */
    uint64_t each = encrypts(config) ? 3 : 1, wanted = counted_http_connections(ret.http),
             room = (config->http.connections_max != 0 ? rest * 2 / 3 : rest / 8) / each,
             http = wanted < room ? wanted : room;
    ret.http -= (uint32_t)(wanted - http);
    rest -= http * each;
    uint64_t clients = descriptors - http * each < PLENTY ? rest - rest / 3 : rest / 2,
             engine = rest - clients;
    ret.engine = (uint32_t)(engine < LEAST ? LEAST : engine < ENGINE_MOST ? engine : ENGINE_MOST);
    if (clients < LEAST)
        clients = LEAST;
    if (ret.redis > clients / 2)
        ret.redis = (uint32_t)(clients / 2);
    clients -= ret.redis;
    if (ret.connections > clients)
        ret.connections = (uint32_t)clients;
    /* Users need TLS. If nothing else is left for their reserve of connections, RocksDB gets fewer. */
    clients = pool_with_reserve((uint64_t)ret.connections + ret.redis);
    if (encrypts(config) && ret.engine + clients > rest && rest >= clients + LEAST)
        ret.engine = (uint32_t)(rest - clients);
    return ret;
}
