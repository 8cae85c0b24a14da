/* What lua/repository/native.lua calls; that file describes the arguments, which are trusted. A mechanism sets its
 * result, or an error for Lua to handle, or the exit code of an error that it has printed. */
#include <assert.h>
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "backup/backup_chain.h"
#include "backup/backup_moment.h"
#include "backup/change.h"
#include "base/digest.h"
#include "base/hlc.h"
#include "base/must.h"
#include "base/sign.h"
#include "base/units.h"
#include "changes.h"
#include "date.h"
#include "fork_tied.h"
#include "new_file.h"
#include "repository.h"
#include "sealed.h"
#include "standby_changes.h"
#include "watchdog.h"

enum { ARGUMENTS_MAX = 12, SMALL_FILE_BYTES = 4096 };

struct call {
    struct cli *cli;
    const struct value *in;        /* the arguments */
    char *text[ARGUMENTS_MAX + 1]; /* those that are bytes, as strings */
    struct bytes bytes[ARGUMENTS_MAX];
    struct transfer transfer;
    struct value *ret;
    struct err e;
    int code;
};

/* ---- The process ---- */

static err_t get_variable(struct call *c)
{
    const char *text = getenv(c->text[0]);
    if (text != NULL && text[0] != '\0')
        value_put_text(c->ret, text);
    return ERR_OK;
}

static err_t set_variable(struct call *c)
{
    int rc = c->text[1] != NULL ? setenv(c->text[0], c->text[1], 1) : unsetenv(c->text[0]);
    return rc == 0 ? ERR_OK : err_errno(&c->e, errno, "setenv");
}

static err_t list_variables(struct call *c)
{
    value_put_list(c->ret);
    for (char **at = environ; *at != NULL; at++)
        value_put_bytes(value_add(c->ret), bytes_from(*at, strcspn(*at, "=")));
    return ERR_OK;
}

static err_t describe_process(struct call *c)
{
    char pids[64] = "";
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    (void)!readlink("/proc/self/ns/pid", pids, sizeof pids - 1);
    value_put_map(c->ret);
    value_set_number(c->ret, "pid", getpid());
    value_set_text(c->ret, "pid_namespace", pids);
    value_set_number(c->ret, "timeout_ms", (double)watchdog_limit_ms());
    value_set_number(c->ret, "now_ms", (double)now.tv_sec * 1e3 + (double)now.tv_nsec / 1e6);
    return ERR_OK;
}

static err_t is_running(struct call *c)
{
    value_put_bool(c->ret, kill((pid_t)c->in[0].number, 0) == 0 || errno != ESRCH);
    return ERR_OK;
}

static err_t start_beating(struct call *c)
{
    pid_t pid = fork_tied(/* own_group */ false, SIGKILL);
    if (pid == 0) {
        closefrom(STDERR_FILENO + 1);
        for (unsigned n = 1; sleep((unsigned)c->in[1].number) == 0; n++) {
            char *path = must_format("%s%u", c->text[0], n);
            (void)!transfer_put(&c->transfer, path, BYTES(""), &c->e);
            free(path);
        }
        _exit(0);
    }
    value_put_number(c->ret, pid);
    return pid > 0 ? ERR_OK : err_errno(&c->e, errno, "could not start a process");
}

static err_t stop_beating(struct call *c)
{
    kill((pid_t)c->in[0].number, SIGKILL);
    waitpid((pid_t)c->in[0].number, NULL, 0);
    *cli_catch_interrupts(c->cli, /* and_sigterm */ true) = 0;
    return ERR_OK;
}

/* ---- Texts ---- */

static err_t parse_time(struct call *c)
{
    uint64_t stamp, now_ms = (uint64_t)time(NULL) * 1000;
    if (text_stamp(c->text[0], now_ms, &stamp))
        value_put_number(c->ret, (double)hlc_physical(stamp));
    return date_check_zone(c->text[0], now_ms, &c->e);
}

static err_t print_time(struct call *c)
{
    char text[BACKUP_TIME_MAX];
    backup_format_stamp(hlc_pack((uint64_t)c->in[0].number, 0), text);
    value_put_text(c->ret, text);
    return ERR_OK;
}

static err_t parse_amount(struct call *c)
{
    uint64_t n = 0;
    err_t rc =
        (strcmp(c->text[1], "ns") == 0 ? units_parse_ns : units_parse_bytes)(c->text[0], &n, &c->e);
    value_put_number(c->ret, (double)n);
    return rc;
}

/* ---- Keys ---- */

static err_t return_bytes(struct call *c, const void *data, size_t len)
{
    value_put_bytes(c->ret, bytes_from(data, len));
    return ERR_OK;
}

static err_t random_key(struct call *c)
{
    uint8_t key[SEALED_KEY_BYTES];
    return getrandom(key, sizeof key, 0) == sizeof key
               ? return_bytes(c, key, sizeof key)
               : err_errno(&c->e, errno, "could not get random bytes");
}

static err_t hash(struct call *c)
{
    uint8_t digest[DIGEST_SIZE];
    digest_make(digest, sizeof digest, c->bytes[0], c->bytes[1]);
    return return_bytes(c, digest, sizeof digest);
}

static err_t recipient(struct call *c)
{
    uint8_t key[SEALED_KEY_BYTES];
    sealed_recipient(c->bytes[0], key);
    return return_bytes(c, key, sizeof key);
}

static err_t sign(struct call *c)
{
    struct sign_key key;
    uint8_t signature[SIGN_SIZE];
    sign_key_make(&key, c->bytes[1].data);
    sign_make(&key, c->bytes[0], signature);
    return return_bytes(c, signature, sizeof signature);
}

static err_t is_signed(struct call *c)
{
    struct sign_key key;
    sign_key_make(&key, c->bytes[1].data);
    value_put_bool(c->ret, sign_check(key.public, c->bytes[0], c->bytes[2]));
    return ERR_OK;
}

/* ---- Files ---- */

static err_t read_small(struct call *c)
{
    size_t max = c->text[1] != NULL ? (size_t)c->in[1].number : SMALL_FILE_BYTES;
    WATCHDOG_FOR_BLOCK();
    FILE *file = fopen(c->text[0], "re");
    if (file == NULL)
        return errno == ENOENT ? ERR_OK : err_errno(&c->e, errno, "could not read %s", c->text[0]);
    value_put_text(c->ret, "");
    c->ret->bytes.len = fread(must_have(buf_reserve(&c->ret->bytes, max + 1)), 1, max, file);
    err_t rc = ferror(file) ? err_errno(&c->e, errno, "could not read %s", c->text[0]) : ERR_OK;
    fclose(file);
    return rc;
}

static err_t make_folders(struct call *c)
{
    int error = new_file_make_folders(AT_FDCWD, c->text[0]);
    return error == 0 ? transfer_sync_folder(c->text[0], &c->e)
                      : err_errno(&c->e, error, "could not create %s", c->text[0]);
}

static err_t write_secret(struct call *c)
{
    int error = new_file_write(AT_FDCWD, c->text[0], 0600, c->bytes[1]);
    return error == 0 ? ERR_OK : err_errno(&c->e, error, "could not write %s", c->text[0]);
}

static err_t list_folder(struct call *c)
{
    WATCHDOG_FOR_BLOCK();
    struct dirent **entries = NULL;
    int folder = open(c->text[0], O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    int count = folder >= 0 ? scandirat(folder, ".", &entries, NULL, alphasort) : -1;
    int error = count >= 0 ? 0 : errno;
    value_put_text(c->ret, "");
    for (int i = 0; i < count; i++) {
        struct stat st;
        if (error == 0 && fstatat(folder, entries[i]->d_name, &st, 0) == 0)
            must_printf(&c->ret->bytes, "%s/%lld/%lld000/", entries[i]->d_name,
                        (long long)st.st_size, (long long)st.st_mtime);
        else if (error == 0 && errno != ENOENT)
            error = errno; /* a file that is left out would count as absent */
        free(entries[i]);
    }
    free(entries);
    if (folder >= 0)
        close(folder);
    return error == 0 ? ERR_OK : err_errno(&c->e, error, "could not list %s", c->text[0]);
}

static err_t remove_file(struct call *c)
{
    WATCHDOG_FOR_BLOCK();
    if (remove(c->text[0]) != 0 && errno != ENOENT)
        return err_errno(&c->e, errno, "could not delete %s", c->text[0]);
    bool is_lazy = c->text[1] != NULL && c->in[1].boolean;
    return is_lazy ? ERR_OK : transfer_sync_folder(c->text[0], &c->e);
}

static err_t put(struct call *c)
{
    return transfer_put(&c->transfer, c->text[0], c->bytes[1], &c->e);
}

static err_t rclone(struct call *c)
{
    value_put_text(c->ret, "");
    return transfer_rclone(&c->transfer, (const char *const *)c->text + 1, c->bytes[0],
                           &c->ret->bytes, &c->e);
}

/* ---- Streams and backups ---- */

static err_t write_stream(struct call *c)
{
    struct sealed *s = sealed_new(&c->in[0], c->cli->host, c->transfer.interrupted);
    err_t rc = sealed_write(s, c->bytes[1], &c->e);
    if (rc == ERR_OK)
        rc = sealed_finish(s, c->ret, &c->e);
    sealed_free(s);
    return rc;
}

static err_t read_stream(struct call *c)
{
    struct sealed *s = sealed_new(&c->in[0], c->cli->host, c->transfer.interrupted);
    uint8_t more[4096];
    size_t got = 0;
    err_t rc;
    value_put_text(c->ret, "");
    while ((rc = sealed_read(s, more, sizeof more, &got, &c->e)) == ERR_OK && got > 0)
        must_append(&c->ret->bytes, bytes_from(more, got));
    sealed_free(s);
    return rc;
}

static err_t digest_stream(struct call *c)
{
    struct sealed *s = sealed_new(&c->in[0], c->cli->host, c->transfer.interrupted);
    struct progress progress;
    progress_begin(&progress, c->cli->err, value_get_u64(&c->in[0], "bytes", 0));
    err_t rc = sealed_digest(s, &progress, c->ret, &c->e);
    progress_end(&progress);
    sealed_free(s);
    return rc;
}

static err_t check_rows(struct call *c)
{
    struct backup_chain *chain = NULL;
    c->code = backup_chain_open_sealed(c->cli, &c->in[0], &chain);
    if (c->code == CLI_OK)
        c->code = c->in[1].boolean ? backup_chain_verify(chain) : backup_chain_check(chain);
    backup_chain_close(chain);
    return ERR_OK;
}

static err_t create(struct call *c)
{
    c->code = backup_create_sealed(c->cli, c->text[0], &c->in[1], c->ret);
    return ERR_OK;
}

static err_t read_head(struct call *c)
{
    struct backup_chain *chain = NULL;
    c->code = backup_chain_open_sealed(c->cli, &c->in[0], &chain);
    if (c->code == CLI_OK)
        backup_head_to_value(backup_chain_head(chain), c->ret);
    backup_chain_close(chain);
    return ERR_OK;
}

/* ---- Restores ---- */

static struct backup_chain *chain_of(const struct call *c)
{
    return (struct backup_chain *)(uintptr_t)c->in[0].u64;
}

static err_t open_backup(struct call *c)
{
    c->code = restore_open_backup(c->cli, &c->in[0], c->in[1].boolean, c->bytes[2], c->ret);
    return ERR_OK;
}

static err_t write_backup(struct call *c)
{
    c->code = restore_write_backup(c->cli, chain_of(c), &c->in[1], c->ret);
    return ERR_OK;
}

static err_t close_backup(struct call *c)
{
    backup_chain_close(chain_of(c));
    return ERR_OK;
}

static err_t parse_mode(struct call *c)
{
    restore_parse_mode(c->bytes[0], (uint32_t)c->in[1].number, c->in[2].boolean, c->ret);
    return ERR_OK;
}

/* ---- Changes ---- */

static err_t request(struct call *c)
{
    return changes_request(c->cli, c->text[0], &c->in[1], c->ret, &c->code, &c->e);
}

static err_t seal(struct call *c)
{
    value_put_text(c->ret, "");
    return changes_seal(c->bytes[0], c->bytes[1], &c->ret->bytes, &c->e);
}

static err_t unseal(struct call *c)
{
    value_put_text(c->ret, "");
    return changes_unseal(c->bytes[0], c->bytes[1], &c->ret->bytes, &c->e);
}

static err_t divide_changes(struct call *c)
{
    return changes_divide(c->bytes[0], c->ret, &c->e);
}

static err_t largest_change(struct call *c)
{
    struct bytes in = c->bytes[0];
    struct backup_change change;
    size_t largest = 0;
    for (size_t left = in.len; backup_change_take(&in, &change); left = in.len)
        largest = left - in.len > largest ? left - in.len : largest;
    value_put_number(c->ret, (double)largest);
    return ERR_OK;
}

static err_t find_changes(struct call *c)
{
    return changes_find(c->bytes[0], &c->in[1], c->ret, &c->e);
}

static err_t group_changes(struct call *c)
{
    standby_changes_group(c->bytes[0], &c->in[1], &c->in[2], c->ret);
    return ERR_OK;
}

static err_t last_client_write(struct call *c)
{
    value_put_u64(c->ret, standby_changes_last_client_write(c->bytes[0], &c->in[1]));
    return ERR_OK;
}

static err_t write_standby(struct call *c)
{
    c->code = restore_write_standby(c->cli, &c->in[0], c->ret);
    return ERR_OK;
}

static err_t to_json(struct call *c)
{
    value_put_text(c->ret, "");
    must(value_to_json(&c->in[0], /* pretty */ false, &c->ret->bytes));
    return ERR_OK;
}

int repository_mechanism(struct cli *cli, const struct value *in, struct value *ret)
{
#define ROW(name)                                                                                  \
    {                                                                                              \
#name, name                                                                                \
    }
    static const struct {
        const char *name;
        err_t (*run)(struct call *c);
    } all[] = {
        ROW(get_variable),     ROW(set_variable),   ROW(list_variables),
        ROW(describe_process), ROW(is_running),     ROW(start_beating),
        ROW(stop_beating),     ROW(parse_time),     ROW(print_time),
        ROW(parse_amount),     ROW(random_key),     ROW(hash),
        ROW(recipient),        ROW(sign),           ROW(is_signed),
        ROW(read_small),       ROW(make_folders),   ROW(write_secret),
        ROW(list_folder),      ROW(remove_file),    ROW(put),
        ROW(rclone),           ROW(write_stream),   ROW(read_stream),
        ROW(digest_stream),    ROW(check_rows),     ROW(create),
        ROW(read_head),        ROW(request),        ROW(seal),
        ROW(unseal),           ROW(divide_changes), ROW(largest_change),
        ROW(find_changes),     ROW(group_changes),  ROW(last_client_write),
        ROW(write_standby),    ROW(to_json),        ROW(open_backup),
        ROW(write_backup),     ROW(close_backup),   ROW(parse_mode),
    };
    const struct value *arguments = value_get(in, "arguments");
    value_put_map(ret);
    struct call c = { .cli = cli,
                      .in = arguments->items,
                      .ret = value_set(ret, "result"),
                      .transfer.host = cli->host,
                      .transfer.interrupted = cli_catch_interrupts(cli, /* and_sigterm */ true) };
    err_t rc = ERR_UNIMPLEMENTED;
    assert(arguments->count <= ARGUMENTS_MAX);
    for (size_t i = 0; i < arguments->count; i++) {
        c.bytes[i] = c.in[i].kind == VALUE_BYTES && c.in[i].bytes.len > 0
                         ? buf_bytes(&c.in[i].bytes)
                         : BYTES("");
        c.text[i] = must_have(strndup((const char *)c.bytes[i].data, c.bytes[i].len));
    }
    for (size_t i = 0; i < sizeof all / sizeof *all; i++)
        if (bytes_equal(value_get_bytes(in, "name", BYTES("")), BYTES(all[i].name)))
            rc = all[i].run(&c);
    for (size_t i = 0; i < arguments->count; i++)
        free(c.text[i]);
    if (rc != ERR_OK) {
        value_set_text(ret, "error", c.e.msg);
        value_set_text(ret, "code", err_name(rc));
    }
    return rc == ERR_CANCELLED ? cli_fail(cli, CLI_INTERRUPTED, "interrupted") : c.code;
}
