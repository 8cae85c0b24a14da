# Source it after setup.sh. `ahead COMMAND...` runs a command with a wall clock that is a year ahead.
# shellcheck shell=bash disable=SC2154
cc -shared -fPIC -o "$tmp/ahead.so" -x c - <<'C' || exit 2
#define _GNU_SOURCE
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
int clock_gettime(clockid_t id, struct timespec *t)
{
    int rc = (int)syscall(SYS_clock_gettime, id, t);
    t->tv_sec += id == CLOCK_REALTIME || id == CLOCK_REALTIME_COARSE ? 365 * 86400 : 0;
    return rc;
}
C
ahead() { LD_PRELOAD=$tmp/ahead.so ASAN_OPTIONS=verify_asan_link_order=0 "$@"; }
