#include "author.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <unistd.h>

#include "assert/assertion.h"
#include "assert/assertion_key.h"
#include "base/must.h"
#include "new_file.h"
#include "show.h"
#include "text.h"

enum { KEY_TEXT_MAX = 256 };

/* ---- Keys ---- */

/* Writes the public key as hexadecimal digits. Commands show it as the author. */
static void print_public_key(const struct sign_key *key, char out[2 * SIGN_PUBLIC_SIZE + 1])
{
    for (size_t i = 0; i < SIGN_PUBLIC_SIZE; i++)
        snprintf(out + 2 * i, 3, "%02x", key->public[i]);
}

int author_make_key(struct cli *cli, const char *path)
{
    uint8_t seed[SIGN_SEED_SIZE];
    char text[ASSERTION_KEY_TEXT + 1], author[2 * SIGN_PUBLIC_SIZE + 1];
    struct sign_key key;
    if (getrandom(seed, sizeof seed, 0) != sizeof seed)
        return cli_fail(cli, CLI_FAILED, "could not get random bytes from the system: %s",
                        strerror(errno));
    assertion_key_print(seed, text);
    text[ASSERTION_KEY_TEXT - 1] = '\n'; /* in place of the NUL, which is not written */
    int error = new_file_write(AT_FDCWD, path, 0600, bytes_from(text, ASSERTION_KEY_TEXT));
    if (error != 0)
        return cli_fail(cli, CLI_FAILED, "could not create %s: %s%s", path, strerror(error),
                        error == EEXIST ? "; key files are never overwritten" : "");
    sign_key_make(&key, seed);
    print_public_key(&key, author);
    sign_key_wipe(&key);
    explicit_bzero(seed, sizeof seed);
    explicit_bzero(text, sizeof text);
    struct value row = { 0 };
    value_put_map(&row);
    value_put_text(value_set(&row, "author"), author);
    show(cli, &row);
    value_put_nil(&row);
    return CLI_OK;
}

bool author_read_key(struct cli *cli, const char *path, struct sign_key *ret, int *code)
{
    char text[KEY_TEXT_MAX + 1] = { 0 };
    struct stat st;
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0 || fstat(fd, &st) != 0) {
        *code = cli_fail(cli, CLI_USAGE, "could not read the key %s: %s%s", path, strerror(errno),
                         errno == ENOENT ? "; make one: flotilla assert keygen FILE" : "");
        if (fd >= 0)
            close(fd);
        return false;
    }
    bool is_private = (st.st_mode & 077) == 0; /* no permissions for group and others */
    ssize_t len = is_private ? read(fd, text, KEY_TEXT_MAX) : 0;
    close(fd);
    if (!is_private) {
        *code =
            cli_fail(cli, CLI_USAGE, "other users may read the key %s: chmod 600 %s", path, path);
        return false;
    }
    bool good = len > 0 && assertion_key_parse(bytes_from(text, (size_t)len), ret);
    explicit_bzero(text, sizeof text);
    if (!good)
        *code = cli_fail(cli, CLI_USAGE,
                         "%s is not a valid key file: create one with flotilla "
                         "assert keygen FILE",
                         path);
    return good;
}

/* ---- Creating assertions ---- */

bool cli_read_input(struct cli *cli, const char *path, size_t max, struct buf *ret, int *code)
{
    FILE *f = strcmp(path, "-") == 0 ? cli->in : fopen(path, "rb");
    bool ended = f == NULL;
    while (!ended && ret->len <= max) {
        uint8_t *room = must_have(buf_reserve(ret, 64 << 10));
        size_t n = fread(room, 1, 64 << 10, f);
        ret->len += n;
        ended = n == 0;
    }
    bool good = f != NULL && !ferror(f) && ret->len <= max;
    if (!good)
        *code = ret->len > max
                    ? cli_fail(cli, CLI_USAGE, "%s is longer than %zu bytes", path, max)
                    : cli_fail(cli, CLI_USAGE, "could not read %s: %s", path, strerror(errno));
    if (f != NULL && f != cli->in)
        fclose(f);
    return good;
}

/* Parses the ids of --supersedes, which are separated by commas. Sorts them, and removes repeated ones. False: an error
 * was printed. */
static bool parse_superseded_ids(struct cli *cli, const char *text, struct assertion_id *ids,
                                 size_t *count)
{
    *count = 0;
    while (text != NULL && *text != '\0') {
        size_t len = strcspn(text, ",");
        if (*count == ASSERTION_SUPERSEDES_MAX) {
            cli_usage(cli, "an assertion supersedes at most %d others", ASSERTION_SUPERSEDES_MAX);
            return false;
        }
        if (!assertion_id_parse(bytes_from(text, len), &ids[*count])) {
            cli_usage(cli,
                      "\"%.*s\" is not a valid id: expected 66 hexadecimal digits that begin "
                      "with 01",
                      (int)len, text);
            return false;
        }
        ++*count;
        text += len + (text[len] == ',');
    }
    *count = assertion_id_sort(ids, *count);
    return true;
}

/* Parses --valid-from: a number of milliseconds since 1970, or a time as text_stamp() accepts it. False: it is neither,
 * and an error was printed. */
static bool parse_valid_from(struct cli *cli, const char *text, int64_t *ret)
{
    uint64_t stamp;
    char *end;
    *ret = ASSERTION_ANYTIME;
    if (text == NULL)
        return true;
    errno = 0;
    long long ms = strtoll(text, &end, 10);
    if (end != text && *end == '\0' && errno == 0 && ms != ASSERTION_ANYTIME) {
        *ret = ms;
        return true;
    }
    if (!text_stamp(text, /* now_ms */ 0, &stamp)) {
        cli_usage(cli,
                  "--valid-from is a time since 1970 like 2026-01-02T03:04:05Z, or milliseconds "
                  "since 1970 (negative: before), and \"%s\" is neither",
                  text);
        return false;
    }
    *ret = (int64_t)(stamp >> 16); /* the milliseconds of the stamp, without its counter */
    return true;
}

bool author_sign(struct cli *cli, char **argv, struct buf *record, int *code)
{
    struct assertion_id ids[ASSERTION_SUPERSEDES_MAX];
    struct assertion a = { .subject = BYTES(argv[0]),
                           .predicate = BYTES(argv[1]),
                           .object = BYTES(argv[2]),
                           .payload = BYTES("") };
    struct sign_key key;
    struct buf payload = { 0 };
    size_t superseded_count;
    const char *payload_path = cli_given(cli, "payload");
    *code = CLI_USAGE;
    if (cli_given(cli, "key") == NULL) {
        cli_usage(cli, "--key FILE is missing: the author's signing key (create one with flotilla "
                       "assert keygen FILE)");
        return false;
    }
    if (!parse_superseded_ids(cli, cli_given(cli, "supersedes"), ids, &superseded_count) ||
        !parse_valid_from(cli, cli_given(cli, "valid-from"), &a.valid_from_ms) ||
        (payload_path != NULL &&
         !cli_read_input(cli, payload_path, ASSERTION_PAYLOAD_MAX, &payload, code)) ||
        !author_read_key(cli, cli_given(cli, "key"), &key, code)) {
        buf_free(&payload);
        return false;
    }
    a.supersedes = bytes_from(ids, superseded_count * sizeof *ids);
    if (payload.len > 0)
        a.payload = buf_bytes(&payload);
    enum assertion_fault fault = assertion_sign(&a, &key, record);
    sign_key_wipe(&key);
    buf_free(&payload);
    *code = fault == ASSERTION_NONE ? CLI_OK : cli_usage(cli, "%s", assertion_fault_text(fault));
    return fault == ASSERTION_NONE;
}

int cli_assertion_namespace(struct cli *cli)
{
    if (!cli->namespace_given)
        cli->namespace_name = "assertions";
    return cli_namespace(cli);
}
