# Source it after setup.sh.
#
#   shifted SECONDS COMMAND...   runs a command with a wall clock that is so far ahead, or behind
#   ahead COMMAND...             a year ahead
# shellcheck shell=bash disable=SC2154
cc -shared -fPIC -o "$tmp/ahead.so" -x c - <<'C' || exit 2
#define _GNU_SOURCE
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
static long shift_s = 365 * 86400;
__attribute__((constructor)) static void read_shift(void)
{
    if (getenv("CLOCK_SHIFT_S") != NULL)
        shift_s = atol(getenv("CLOCK_SHIFT_S"));
}
int clock_gettime(clockid_t id, struct timespec *t)
{
    int rc = (int)syscall(SYS_clock_gettime, id, t);
    t->tv_sec += id == CLOCK_REALTIME || id == CLOCK_REALTIME_COARSE ? shift_s : 0;
    return rc;
}
C
ahead() { LD_PRELOAD=$tmp/ahead.so ASAN_OPTIONS=verify_asan_link_order=0 "$@"; }
shifted() { CLOCK_SHIFT_S=$1 ahead "${@:2}"; }
