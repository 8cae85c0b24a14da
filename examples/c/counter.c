/* A counter that many processes can increase at once. Each process reads the number, adds one, and writes it if the key
 * still has the same version. Otherwise the process begins again.
 *
 *     ./counter 127.0.0.1:7700 visits 100
 *
 * After an UNDETERMINED write the program must not just add one again, because that could count twice: the write may
 * still take effect. So it sends the same write again. The two writes expect the same version, so at most one of them
 * succeeds. Each value has a unique tag beside the number, by which the program recognises its own write in the key.
 * If another process has written the key meanwhile, the program cannot know whether its own write was done before, and
 * stops with an error. All this is unnecessary with flotilla_set_exactly_once(). */
#include <flotilla/client.h>

#include <inttypes.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

enum outcome { ADDED, AGAIN, FAILED };

/* Writes `text` if the key has the version `expected`. AGAIN: another process has changed the key first, and `text` was
 * not written. */
static enum outcome swap(struct flotilla *db, struct flotilla_bytes key, uint64_t expected,
                         const char *text, struct flotilla_error *error)
{
    bool doubtful = false; /* an earlier try may have been done */
    for (;;) {
        struct flotilla_value current;
        int code = flotilla_cas_put(db, FLOTILLA_NAMESPACE, key, expected, FLOTILLA_TEXT(text),
                                    /* version */ NULL, /* current */ NULL, error);
        if (code == FLOTILLA_OK)
            return ADDED;
        if (code == FLOTILLA_CONFLICT && !doubtful)
            return AGAIN;
        if (code != FLOTILLA_CONFLICT && code != FLOTILLA_UNDETERMINED)
            return FAILED;
        /* The write may have been done, by this try or an earlier one: the value shows it. If the key is untouched,
         * the loop sends the write again. */
        doubtful = true;
        if (flotilla_cas_get(db, FLOTILLA_NAMESPACE, key, &current, error) != FLOTILLA_OK)
            return FAILED;
        bool ours = current.found && strcmp(current.data, text) == 0;
        bool untouched = expected == (current.found ? current.version : 0);
        flotilla_value_free(&current);
        if (ours)
            return ADDED;
        if (!untouched) {
            snprintf(
                error->message, sizeof error->message,
                "others wrote after the lost response, so nobody knows if this count was added");
            return FAILED;
        }
    }
}

/* Adds one to the counter. AGAIN: nothing was added, because another process has changed the counter first. The tag in
 * the value is made of the process id and `n`, the number of earlier additions of this process. */
static enum outcome add_one(struct flotilla *db, struct flotilla_bytes key, unsigned long n,
                            struct flotilla_error *error)
{
    char text[64];
    struct flotilla_value current;
    if (flotilla_cas_get(db, FLOTILLA_NAMESPACE, key, &current, error) != FLOTILLA_OK)
        return FAILED;
    unsigned long long count = current.found ? strtoull(current.data, NULL, 10) : 0;
    uint64_t expected = current.found ? current.version : 0;
    flotilla_value_free(&current);
    snprintf(text, sizeof text, "%llu %d.%lu", count + 1, (int)getpid(), n);
    return swap(db, key, expected, text, error);
}

int main(int argc, char **argv)
{
    if (argc != 4) {
        fprintf(stderr, "usage: counter ENDPOINT KEY TIMES\n");
        return 2;
    }
    struct flotilla_options options = { .size = sizeof options, .endpoint = argv[1] };
    struct flotilla_error error;
    struct flotilla *db;
    if (flotilla_open(&options, &db, &error) != FLOTILLA_OK) {
        fprintf(stderr, "counter: %s\n", error.message);
        return 1;
    }
    unsigned long times = strtoul(argv[3], NULL, 10), conflicts = 0;
    for (unsigned long n = 0; n < times;) {
        enum outcome outcome = add_one(db, FLOTILLA_TEXT(argv[2]), n, &error);
        if (outcome == FAILED) {
            fprintf(stderr, "counter: after %lu: %s\n", n, error.message);
            flotilla_close(db);
            return 1;
        }
        n += outcome == ADDED;
        conflicts += outcome == AGAIN;
    }
    struct flotilla_value value;
    if (flotilla_cas_get(db, FLOTILLA_NAMESPACE, FLOTILLA_TEXT(argv[2]), &value, &error) ==
            FLOTILLA_OK &&
        value.found)
        printf("%s = %llu after %lu conflicts\n", argv[2], strtoull(value.data, NULL, 10),
               conflicts);
    flotilla_value_free(&value);
    flotilla_close(db);
    return 0;
}
