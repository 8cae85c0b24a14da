/* The options for expiry; flotilla lease grant, renew, revoke, show. */
#include "expiry.h"

#include "base/duration.h"
#include "base/hlc.h"
#include "base/txn_wire.h"
#include "base/units.h"
#include "progress.h"
#include "show.h"

int expiry_duration(struct cli *cli, const char *option, uint64_t least_ms, uint64_t most_ms,
                    uint64_t *ms)
{
    const char *text = cli_given(cli, option);
    char least[UNITS_TEXT_MAX], most[UNITS_TEXT_MAX];
    struct err e = { 0 };
    uint64_t ns;
    if (text == NULL)
        return CLI_OK;
    if (units_parse_ns(text, &ns, &e) != ERR_OK)
        return cli_usage(cli, "--%s: %s", option, e.msg);
    units_print_ns(least_ms * MS, least);
    units_print_ns(most_ms * MS, most);
    if (ns / MS < least_ms || ns / MS > most_ms)
        return cli_usage(cli, "--%s is %s: it must be from %s to %s", option, text, least, most);
    *ms = ns / MS;
    return CLI_OK;
}

/* A command on the lease `name`. */
struct lease {
    const char *name;
    struct flotilla_txn *tx;
    struct flotilla_item item;
    struct flotilla_expiry expiry;
};
typedef int lease_action(struct cli *cli, struct lease *l);

/* Reads the lease in a transaction, and runs `action` (may be NULL) if it is there, or with `is_new` if it is not. */
static int with_lease(struct cli *cli, struct lease *l, bool is_new, lease_action *action)
{
    struct flotilla_error error;
    const char *token_text = cli_given(cli, "token");
    uint64_t token = 0;
    int code = cli_namespace(cli);
    if (code != CLI_OK ||
        (token_text != NULL && !cli_number(cli, "--token", token_text, UINT64_MAX, &token, &code)))
        return code;
    if (flotilla_txn_begin(cli->db, cli->ns, &l->tx, &error) != FLOTILLA_OK ||
        flotilla_txn_get(l->tx, FLOTILLA_TEXT(l->name), &l->item, &error) != FLOTILLA_OK)
        code = cli_error(cli, &error);
    else if (is_new && l->item.found)
        code =
            cli_fail(cli, CLI_NO, "the key \"%s\" exists: renew it, or take another name", l->name);
    else if (!is_new && !l->item.found)
        code = cli_fail(
            cli, CLI_NO,
            "there is no lease \"%s\": it may have expired; flotilla lease grant makes one",
            l->name);
    else if (!is_new && l->item.expires == 0)
        code =
            cli_fail(cli, CLI_NO, "the key \"%s\" has no time to live, so it is no lease", l->name);
    else if (token_text != NULL && l->item.version != token)
        code = cli_fail(cli, CLI_NO, "the lease \"%s\" has another token now", l->name);
    else if (action != NULL)
        code = action(cli, l);
    flotilla_txn_close(l->tx);
    return code;
}

int expiry_read(struct cli *cli, struct flotilla_expiry *room, const struct flotilla_expiry **ret)
{
    struct lease l = { .name = cli_given(cli, "lease") };
    bool has_ttl = cli_given(cli, "ttl") != NULL;
    *room = (struct flotilla_expiry){ 0 };
    *ret = has_ttl || l.name != NULL ? room : NULL;
    if (l.name == NULL)
        return expiry_duration(cli, "ttl", 1, TXN_TTL_MS_MAX, &room->ttl_ms);
    if (has_ttl)
        return cli_usage(cli, "give either --ttl or --lease");
    int code = with_lease(cli, &l, /* is_new */ false, NULL);
    room->lease = FLOTILLA_TEXT(l.name);
    room->lease_version = l.item.version;
    return code;
}

bool expiry_is_kept(const struct cli *cli)
{
    return cli_given(cli, "keep-ttl") != NULL;
}

int expiry_clock(struct cli *cli, uint64_t *ms)
{
    enum { TSO_COUNTER_BITS = 18 };
    struct flotilla_error error;
    if (flotilla_get_tso(cli->db, 1, ms, &error) != FLOTILLA_OK)
        return cli_error(cli, &error);
    *ms = (*ms >> TSO_COUNTER_BITS) - progress_now();
    return CLI_OK;
}

/* ---- Commands ---- */

static int commit(struct cli *cli, struct lease *l, struct flotilla_committed *ret)
{
    struct flotilla_error error;
    int rc = flotilla_txn_commit(l->tx, ret, &error);
    if (rc == FLOTILLA_ABORTED)
        return cli_fail(cli, CLI_NO, "\"%s\" has just ended, or was taken by another client",
                        l->name);
    return rc == FLOTILLA_OK ? CLI_OK : cli_error(cli, &error);
}

static int grant(struct cli *cli, struct lease *l)
{
    struct flotilla_committed result;
    flotilla_txn_put(l->tx, l->item.key, FLOTILLA_NONE, &l->expiry, NULL);
    int code = commit(cli, l, &result);
    if (code == CLI_OK)
        fprintf(cli->out, "%llu\n", (unsigned long long)result.version);
    return code;
}

static int renew(struct cli *cli, struct lease *l)
{
    flotilla_txn_touch(l->tx, l->item.key, l->expiry.ttl_ms, NULL);
    return commit(cli, l, NULL);
}

static int delete_key(struct cli *cli, struct lease *l)
{
    flotilla_txn_delete(l->tx, l->item.key, NULL);
    return commit(cli, l, NULL);
}

static int describe(struct cli *cli, struct lease *l)
{
    char time[UNITS_TEXT_MAX];
    struct value *v = value_new(VALUE_MAP);
    units_print_time((int64_t)hlc_physical(l->item.expires), time);
    value_set_u64(v, "token", l->item.version);
    value_set_text(v, "expires", time);
    value_put_bytes(value_set(v, "value"), bytes_from(l->item.value.data, l->item.value.len));
    show(cli, v);
    value_free(v);
    return CLI_OK;
}

static int with_ttl(struct cli *cli, const char *name, bool is_new, lease_action *action)
{
    struct lease l = { .name = name };
    if (cli_given(cli, "ttl") == NULL)
        return cli_usage(cli, "--ttl is missing: how long the lease lasts from now, such as 30s");
    int code = expiry_duration(cli, "ttl", 1, TXN_TTL_MS_MAX, &l.expiry.ttl_ms);
    return code == CLI_OK ? with_lease(cli, &l, is_new, action) : code;
}

static int run_grant(struct cli *cli, int argc, char **argv)
{
    (void)argc;
    return with_ttl(cli, argv[0], /* is_new */ true, grant);
}

static int run_renew(struct cli *cli, int argc, char **argv)
{
    (void)argc;
    return with_ttl(cli, argv[0], /* is_new */ false, renew);
}

static int run_revoke(struct cli *cli, int argc, char **argv)
{
    (void)argc;
    return with_lease(cli, &(struct lease){ .name = argv[0] }, /* is_new */ false, delete_key);
}

static int run_show(struct cli *cli, int argc, char **argv)
{
    (void)argc;
    return with_lease(cli, &(struct lease){ .name = argv[0] }, /* is_new */ false, describe);
}

#define TTL_OPTION   "ttl", 0, "DURATION", "the lease ends this long from now, such as 30s"
#define TOKEN_OPTION "token", 0, "N", "only if the lease has this token"
#define ON_ONE_LEASE                                                                               \
    .arguments = "NAME", .least = 1, .most = 1, .connects = true, .has_namespace = true

static const struct cli_option grant_options[] = { { TTL_OPTION }, { 0 } };
static const struct cli_option renew_options[] = { { TTL_OPTION }, { TOKEN_OPTION }, { 0 } };
static const struct cli_option revoke_options[] = { { TOKEN_OPTION }, { 0 } };

const struct cli_command cli_lease_commands[] = {
    { .name = "lease grant",
      .summary = "create a lease, and print its token",
      .detail =
          "A lease is a key with a time to live, in a namespace of the mode txn. kv put --lease attaches keys to it. For a\n"
          "lease that is renewed while a program runs, use flotilla lock.\n",
      .examples = "flotilla lease grant -n app worker/7 --ttl 30s\n",
      .options = grant_options,
      ON_ONE_LEASE,
      .run = run_grant },
    { .name = "lease renew",
      .summary = "extend a lease; exits with 1 if it has ended",
      .examples = "flotilla lease renew -n app worker/7 --ttl 30s\n",
      .options = renew_options,
      ON_ONE_LEASE,
      .run = run_renew },
    { .name = "lease revoke",
      .summary = "end a lease or break a lock; its keys are deleted",
      .examples = "flotilla lease revoke -n app worker/7\n",
      .options = revoke_options,
      ON_ONE_LEASE,
      .run = run_revoke },
    { .name = "lease show",
      .summary = "show a lease, a lock, or any key with a time to live",
      .examples = "flotilla lease show -n app worker/7\n",
      .formats = true,
      ON_ONE_LEASE,
      .run = run_show },
    { 0 },
};
