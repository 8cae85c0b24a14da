/* The parts of memory_bytes that config_divide_memory() leaves for watches, HTTP and Redis clients. */
#pragma once

#include "config/config.h"

uint64_t config_watch_memory(const struct config *config);
/* Returns http.connections_max, or what its default stands for. */
uint32_t config_http_connections(const struct config *config);
uint64_t config_http_memory(const struct config *config, uint64_t connections);
/* Returns the least memory_bytes, in steps of 64 MiB, that has room for http.connections_max. */
uint64_t config_memory_for_http(const struct config *config);
/* Returns the memory of an idle connection of a Redis client. */
uint64_t config_redis_connection_bytes(const struct config *config);
