/* Durations in nanoseconds, the unit of the clocks and timers of env: 250 * MS. */
#pragma once

#include <stdint.h>

#define MS     UINT64_C(1000000)
#define SECOND UINT64_C(1000000000)
