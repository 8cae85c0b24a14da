/* flotilla backup verify, backup show: read backups. */
#include <inttypes.h>

#include "backup_chain.h"
#include "backup_settings.h"
#include "repository/repository.h"
#include "show.h"

int backup_run_verify(struct cli *cli, int argc, char **argv)
{
    if (repository_is_meant(cli, argv[0]))
        return repository_run(cli, "verify", argc, argv, NULL);
    struct backup_chain *c = NULL;
    int code = backup_chain_open(cli, argv, argc, /* allow_incremental */ true, &c);
    if (code == CLI_OK)
        code = backup_chain_verify(c);
    if (code != CLI_OK) {
        backup_chain_close(c);
        return code;
    }
    const struct backup_head *head = backup_chain_head(c);
    char stamp[BACKUP_TIME_MAX], since[BACKUP_TIME_MAX];
    backup_format_stamp(head->stamp, stamp);
    backup_format_stamp(head->since_stamp, since);
    bool single_increment = argc == 1 && head->since != 0;
    cli_warn(cli, "%s%s whole: %" PRIu64 " rows of %s%s%s", argv[0],
             argc == 1 ? " is" : " and the files after it are", backup_chain_row_count(c), stamp,
             single_increment ? ", with what has changed since " : "",
             single_increment ? since : "");
    backup_chain_close(c);
    return CLI_OK;
}

static void put_namespaces(struct value *list, const struct backup_head *head)
{
    value_put_list(list);
    for (size_t i = 0; i < head->namespace_count; i++) {
        const struct backup_namespace *ns = &head->namespaces[i];
        struct value *row = value_add(list);
        value_put_map(row);
        value_put_bytes(value_set(row, "namespace"), ns->name);
        value_put_bytes(value_set(row, "mode"), ns->mode);
        value_put_u64(value_set(row, "raw"), ns->raw);
        value_put_u64(value_set(row, "versioned"), ns->versioned);
        value_put_u64(value_set(row, "deleted"), ns->deleted);
        value_put_u64(value_set(row, "bytes"), ns->bytes);
        value_set_bool(row, "app", ns->app.len > 0);
    }
}

int backup_run_show(struct cli *cli, int argc, char **argv)
{
    (void)argc;
    struct backup_chain *c;
    struct value summary = { 0 }, namespaces = { 0 };
    char time_text[BACKUP_TIME_MAX];
    int code = backup_chain_open_checked(cli, argv, 1, &c);
    if (code != CLI_OK)
        return code;
    const struct backup_head *head = backup_chain_head(c);
    struct buf cluster = { 0 };
    text_encode(head->cluster, CLI_HEX, &cluster);
    backup_format_stamp(head->stamp, time_text);
    value_put_map(&summary);
    value_put_text(value_set(&summary, "time"), time_text);
    value_put_u64(value_set(&summary, "stamp"), head->stamp);
    if (head->since != 0) {
        backup_format_stamp(head->since_stamp, time_text);
        value_put_text(value_set(&summary, "since"), time_text);
    }
    value_put_bytes(value_set(&summary, "cluster"), buf_bytes(&cluster));
    value_put_u64(value_set(&summary, "rows"), backup_chain_row_count(c));
    value_put_u64(value_set(&summary, "file_bytes"), backup_chain_bytes(c));
    value_put_u64(value_set(&summary, "users"), backup_user_count(head));
    value_put_u64(value_set(&summary, "scripts"), backup_script_count(head));
    put_namespaces(&namespaces, head);
    if (cli->format == CLI_TABLE) {
        show(cli, &summary);
        fputc('\n', cli->out);
        show(cli, &namespaces);
    } else {
        value_put_copy(value_set(&summary, "namespaces"), &namespaces);
        show(cli, &summary);
    }
    value_put_nil(&summary);
    value_put_nil(&namespaces);
    buf_free(&cluster);
    backup_chain_close(c);
    return CLI_OK;
}
