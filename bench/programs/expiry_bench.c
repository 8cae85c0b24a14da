/* Writes keys that all expire at the same moment, and waits until they are gone. It learns that from a watch, because a
 * read would make them expire. Prints "due" at that moment, and the result at the end. For bench/background.sh.
 *
 *   expiry_bench ENDPOINT NAMESPACE KEYS */
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "flotilla/txn.h"
#include "flotilla/watch.h"

enum {
    BATCH = 500,
    VALUE_BYTES = 100,
    WRITES_PER_MS = 15, /* the moment leaves time for writing at this rate */
    SPARE_MS = 2000,
    SILENCE_MS = 60000,
};

static long long now_ms(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * 1000LL + now.tv_nsec / 1000000;
}

static void require(bool condition, const char *otherwise)
{
    if (condition)
        return;
    fprintf(stderr, "expiry_bench: %s\n", otherwise);
    exit(1);
}

static void write_keys(struct flotilla *db, uint32_t ns, long first, long end, long long due)
{
    static const char value[VALUE_BYTES];
    struct flotilla_error e;
    struct flotilla_txn *tx;
    long long left = due - now_ms();
    require(left > 0, "the keys could not be written before they were due");
    require(flotilla_txn_begin(db, ns, &tx, &e) == FLOTILLA_OK, e.message);
    for (long i = first; i < end; i++) {
        char key[32];
        snprintf(key, sizeof key, "expiring/%010ld", i);
        flotilla_txn_put(tx, FLOTILLA_TEXT(key), flotilla_bytes(value, sizeof value),
                         &(struct flotilla_expiry){ .ttl_ms = (uint64_t)left }, &e);
    }
    require(flotilla_txn_commit(tx, NULL, &e) == FLOTILLA_OK, e.message);
    flotilla_txn_close(tx);
}

int main(int argc, char **argv)
{
    struct flotilla_options options = { .size = sizeof options, .timeout_ms = SILENCE_MS };
    struct flotilla_range range = { .start = FLOTILLA_TEXT("expiring/"),
                                    .end = FLOTILLA_TEXT("expiring0") };
    struct flotilla_error e;
    struct flotilla_event event;
    struct flotilla_watch *watch;
    struct flotilla *db;
    uint32_t ns;
    long keys = argc == 4 ? strtol(argv[3], NULL, 10) : 0;
    require(keys > 0, "usage: expiry_bench ENDPOINT NAMESPACE KEYS");
    options.endpoint = argv[1];
    require(flotilla_open(&options, &db, &e) == FLOTILLA_OK &&
                flotilla_namespace_find(db, argv[2], &ns, &e) == FLOTILLA_OK,
            e.message);
    long long due = now_ms() + keys / WRITES_PER_MS + SPARE_MS;
    for (long first = 0; first < keys; first += BATCH)
        write_keys(db, ns, first, first + BATCH < keys ? first + BATCH : keys, due);
    require(flotilla_watch_open(db, ns, &range, 0, 0, &watch, &e) == FLOTILLA_OK, e.message);
    require(now_ms() < due, "the watch could not begin before the keys were due");
    while (now_ms() < due)
        nanosleep(&(struct timespec){ .tv_nsec = 10000000 }, NULL);
    puts("due");
    fflush(stdout);
    for (long gone = 0; gone < keys; gone += event.kind == FLOTILLA_EVENT_EXPIRE) {
        bool has_event = flotilla_watch_next(watch, SILENCE_MS, &event, &e);
        require(has_event, e.code != FLOTILLA_OK ? e.message : "some keys do not expire");
    }
    printf("%ld keys were gone %.1f s after they were due\n", keys,
           (double)(now_ms() - due) / 1000);
    flotilla_watch_close(watch);
    flotilla_close(db);
    return 0;
}
