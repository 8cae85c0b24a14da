#!/usr/bin/env bash
# Checks which global variables and system functions the layers use. Runs as a test on the release build.
#
#   tools/symbols.sh BUILD_DIR
#
# 1. The layers have no mutable globals, because a process may contain many nodes.
# 2. Time, random numbers, sockets, files and threads are used through env. Only runtime/uv and the exceptions below
#    call the system.
# 3. The program never sets the system clock.
set -uo pipefail
build=${1:?usage: tools/symbols.sh BUILD_DIR}
findings=0
say() {
    echo "symbols: $*"
    findings=$((findings + 1))
}

layers="base model sharing env wire raft storage region net pd migrate script node sim_world"
# functions that a layer may use only through env
system_functions='^(open|openat|creat|read|pread|pread64|write|pwrite|pwrite64|pwritev|pwritev64|fsync|fdatasync|rename|unlink|mkdir|opendir|socket|connect|accept|bind|listen|send|recv|sendto|recvfrom|time|gettimeofday|clock_gettime|nanosleep|usleep|sleep|rand|random|srand|getrandom|arc4random|pthread_create|pthread_mutex_lock|pthread_cond_wait|fork|poll|select|epoll_wait|signal|sigaction)$'

for layer in $layers; do
    lib=$(find "$build" -name "liblayer_$layer.a" | head -1)
    [ -n "$lib" ] || continue
    # Finds writable data, also static variables in functions. Tables of pointers (.data.rel.ro) are constant.
    while read -r object name; do
        say "$layer: $object has the mutable global $name"
    done < <(objdump -t "$lib" 2>/dev/null | awk '
        /file format/ { sub(/:.*/, "", $1); object = $1 }
        $0 ~ / O (\.data|\.bss|\.tdata|\.tbss|\*COM\*)\t/ { print object, $NF }')
    while read -r object name; do
        case $layer/$object/$name in
        node/http.c.o/*) ;;            # libmicrohttpd has a thread of its own, outside of env
        node/conn.c.o/recv) ;;         # peeks at libmicrohttpd's sockets
        node/conn.c.o/send) ;;         # refuses a request on one of them
        migrate/permissions.c.o/*) ;;  # changes the modes of RocksDB's files
        node/main.c.o/*) ;;            # handles signals and other matters of the whole process
        node/service.c.o/*) ;;         # tells the service manager about the process
        node/supervisor.c.o/*) ;;      # starts the processes of nodes, and has no node or env itself
        base/logger.c.o/write) ;;      # writes the log to standard error by default
        storage/engine_rocks.c.o/*) ;; # RocksDB uses the system directly
        storage/engine_rocks_pause.c.o/*) ;; # reserves blocks for RocksDB's files
        *) say "$layer: $object calls $name() past env" ;;
        esac
    done < <(nm -A -u "$lib" 2>/dev/null | awk '{ split($1, a, ":"); print a[2], $NF }' | sed 's/@.*//' |
        awk -v m="$system_functions" '$2 ~ m')
done

program=$build/bin/flotilla
if [ -e "$program" ]; then
    for symbol in clock_settime adjtimex settimeofday ntp_adjtime; do
        if nm -D "$program" | grep -qw "$symbol"; then say "the program calls $symbol()"; fi
    done
else
    say "there is no $program"
fi
[ $findings -eq 0 ] && echo "symbols: no findings"
