/* The part of memory_bytes that config_divide_memory() leaves for watches. */
#pragma once

#include "config/config.h"

uint64_t config_watch_memory(const struct config *config);
