/* flotilla user, audit: who may do what, and who has done what. */
#include <string.h>

#include "admin.h"
#include "password.h"
#include "show.h"
#include "text.h"

/* Runs `user grant` and `user revoke`. Only the rights `read` and `write` have a namespace. With another right, -n
 * is a mistake. The namespace is sent anyway in this case, so that the node reports the mistake. */
static int run_grant_or_revoke(struct cli *cli, int argc, char **argv)
{
    struct value arguments = { 0 };
    struct buf prefix = { 0 };
    enum cli_coding coding;
    const char *prefix_text = cli_given(cli, "prefix");
    bool is_for_keys = strcmp(argv[1], "read") == 0 || strcmp(argv[1], "write") == 0;
    (void)argc;
    if (!text_coding(cli, &coding) ||
        (prefix_text != NULL && !text_parse(cli, "the prefix", prefix_text, coding, &prefix))) {
        buf_free(&prefix);
        return CLI_USAGE;
    }
    value_put_map(&arguments);
    value_put_text(value_set(&arguments, "name"), argv[0]);
    value_put_text(value_set(&arguments, "right"), argv[1]);
    if (is_for_keys || cli->namespace_given)
        value_put_text(value_set(&arguments, "namespace"), cli->namespace_name);
    if (prefix_text != NULL)
        value_put_bytes(value_set(&arguments, "prefix"), buf_bytes(&prefix));
    buf_free(&prefix);
    return admin_run(cli,
                     strcmp(cli->command->name, "user grant") == 0 ? "user.grant" : "user.revoke",
                     &arguments);
}

/* Reads a new password and sets `ret` to its hash. Only the hash is sent to the node. Returns CLI_OK, or prints an
 * error and returns the exit code. */
static int hash_password(struct cli *cli, struct value *ret)
{
    char password[PASSWORD_MAX + 1], hash[PASSWORD_HASH_SIZE + 1];
    int code = password_to_set(cli, cli_given(cli, "file"), password);
    if (code != CLI_OK)
        return code;
    if (password_make_hash(BYTES(password), hash) != ERR_OK)
        code =
            cli_fail(cli, CLI_FAILED, "could not hash the password: this needs 64 MiB of memory");
    else
        value_put_text(ret, hash);
    explicit_bzero(password, sizeof password);
    return code;
}

static int run_password(struct cli *cli, int argc, char **argv)
{
    struct value arguments = { 0 };
    int code = CLI_OK;
    (void)argc;
    if (cli_given(cli, "remove") != NULL && cli_given(cli, "file") != NULL)
        return cli_usage(cli, "--remove needs no password: leave out --file");
    value_put_map(&arguments);
    value_put_text(value_set(&arguments, "name"), argv[0]);
    if (cli_given(cli, "remove") == NULL)
        code = hash_password(cli, value_set(&arguments, "password_hash"));
    if (code == CLI_OK)
        return admin_run(cli, "user.password", &arguments);
    value_put_nil(&arguments);
    return code;
}

/* Runs `audit list`. Fetches the records in pages, the newest first, because the size of a response is limited. After
 * an error it still shows the pages that it has. */
static int run_audit_list(struct cli *cli, int argc, char **argv)
{
    enum { PAGE = 500 };
    const char *limit_text = cli_given(cli, "limit"), *before_text = cli_given(cli, "before");
    struct value arguments = { 0 }, *all = NULL, *page = NULL;
    /* `left`: records still to fetch. `before`: only records with a lower number are fetched; 0: no such bound. */
    uint64_t left = 20, before = 0;
    bool more = true;
    int code = CLI_OK;
    (void)argc, (void)argv;
    if ((limit_text != NULL && !cli_number(cli, "--limit", limit_text, UINT32_MAX, &left, &code)) ||
        (before_text != NULL &&
         !cli_number(cli, "--before", before_text, UINT64_MAX, &before, &code)))
        return code;
    for (code = cli_connect(cli); code == CLI_OK && more;) {
        value_put_map(&arguments);
        value_put_u64(value_set(&arguments, "limit"), left < PAGE ? left : PAGE);
        if (before != 0)
            value_put_u64(value_set(&arguments, "before"), before);
        code = admin_call(cli, "audit.list", &arguments, &page);
        value_put_nil(&arguments);
        if (code != CLI_OK)
            break;
        size_t count = page->kind == VALUE_LIST ? page->count : 0;
        if (count > 0)
            before = value_get_u64(&page->items[count - 1], "number", 0);
        /* records are numbered from 1, so there is none before number 1 */
        more = count == PAGE && left > PAGE && before > 1;
        left -= more ? PAGE : 0;
        if (all == NULL) {
            all = page;
            continue;
        }
        for (size_t i = 0; i < count; i++)
            value_put_copy(value_add(all), &page->items[i]);
        value_free(page);
    }
    if (all != NULL)
        show_fitted(cli, all);
    value_free(all);
    return code;
}

static const struct cli_option password_options[] = {
    { "file", 0, "FILE", "read the password from a file; -: from standard input" },
    { "remove", 0, NULL, "remove the password: the user can only use a certificate then" },
    { 0 },
};
static const struct cli_option right_options[] = {
    { "prefix", 0, "PREFIX", "for read and write rights: only keys with this prefix" },
    { "hex", 0, NULL, "the prefix is hexadecimal" },
    { "base64", 0, NULL, "the prefix is base64" },
    { 0 },
};
static const struct cli_option audit_options[] = {
    { "limit", 0, "N", "show at most N (default: 20)" },
    { "before", 0, "NUMBER", "only records with a lower number, which -o json shows" },
    { 0 },
};

#define RIGHTS                                                                                                     \
    "RIGHT is read or write, for the keys of a namespace (-n NAME; -n '*': all namespaces, also later ones), or\n" \
    "policy, operate, audit, backup or admin, for the whole cluster. docs/users.md says what each allows.\n"

const struct cli_command cli_user_commands[] = {
    { .name = "user create",
      .arguments = "NAME",
      .summary = "create a user, who has no rights yet",
      .detail =
          "NAME is the name in the user's certificate (flotilla cert user). The first user becomes the administrator, and from\n"
          "then on every node checks what its clients may do. If you have a certificate, create yourself first.\n",
      .examples = "flotilla user create anna\n"
                  "flotilla --certs anna user create shop\n",
      .least = 1,
      .most = 1,
      .formats = true,
      .connects = true,
      .run = admin_run_command },
    { .name = "user list",
      .arguments = "",
      .summary = "list the users and their rights",
      .examples = "flotilla user list\n",
      .formats = true,
      .connects = true,
      .run = admin_run_command },
    { .name = "user show",
      .arguments = "NAME",
      .summary = "show one user",
      .examples = "flotilla user show anna\n",
      .least = 1,
      .most = 1,
      .formats = true,
      .connects = true,
      .run = admin_run_command },
    { .name = "user remove",
      .arguments = "NAME",
      .summary = "remove a user, whose certificate and password are then refused",
      .detail = "If the last user is removed, every certificate has full access again.\n",
      .examples = "flotilla user remove anna\n",
      .least = 1,
      .most = 1,
      .formats = true,
      .connects = true,
      .run = admin_run_command },
    { .name = "user grant",
      .arguments = "NAME RIGHT",
      .summary = "give a user a right",
      .detail = RIGHTS "It also applies to connections that are open.\n",
      .examples =
          "flotilla user grant shop write -n orders\n"
          "flotilla user grant shop read -n default --prefix price/\n"
          "flotilla user grant shop read --hex --prefix 00ff   # user list shows \\x00\\xff\n"
          "flotilla user grant bob operate\n",
      .options = right_options,
      .least = 2,
      .most = 2,
      .formats = true,
      .connects = true,
      .has_namespace = true,
      .run = run_grant_or_revoke },
    { .name = "user revoke",
      .arguments = "NAME RIGHT",
      .summary = "take a right away from a user",
      .detail = RIGHTS
      "Name the namespace and the prefix as they were granted. Revoking write keeps read; revoking read removes both.\n",
      .examples = "flotilla user revoke shop write -n orders\n"
                  "flotilla user revoke bob operate\n",
      .options = right_options,
      .least = 2,
      .most = 2,
      .formats = true,
      .connects = true,
      .has_namespace = true,
      .run = run_grant_or_revoke },
    { .name = "user password",
      .arguments = "NAME",
      .summary = "set, change or remove the password of a user",
      .detail =
          "The terminal asks for the new password, and does not show it. Without a terminal it is read from\n"
          "standard input.\n"
          "The user logs in with flotilla --user NAME --certs DIR, where DIR has only ca.crt. Connections that were\n"
          "opened with the old password lose all rights.\n",
      .examples = "flotilla user password bob\n"
                  "flotilla user password shop --file /run/secrets/shop\n"
                  "flotilla user password bob --remove\n",
      .options = password_options,
      .least = 1,
      .most = 1,
      .formats = true,
      .connects = true,
      .run = run_password },
    { .name = "audit list",
      .arguments = "",
      .summary = "show who has run which administrative commands",
      .detail = "The newest comes first. Refused commands are there too.\n",
      .examples = "flotilla audit list --limit 50\n"
                  "flotilla audit list -o json   # with the hash of each record\n",
      .options = audit_options,
      .columns = "time who from what result",
      .formats = true,
      .connects = true,
      .run = run_audit_list },
    { .name = "audit verify",
      .arguments = "",
      .summary = "check that no record of the audit log was changed or removed",
      .detail =
          "Exits with 1 if a record does not match the previous one. `hash` covers the whole log: save it elsewhere, and you\n"
          "can find it in `audit list -o json` later, unless the log was rewritten.\n",
      .examples = "flotilla audit verify\n",
      .formats = true,
      .connects = true,
      .run = admin_run_command },
    { 0 },
};
