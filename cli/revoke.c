/* flotilla cert revoke, cert unrevoke and cert revoked: the list of certificates that the nodes refuse. */
#include <time.h>

#include "admin.h"
#include "show.h"

/* Checks the arguments of cert revoke and cert unrevoke, which need either a name or --serial. */
static int check_arguments(struct cli *cli, int argc)
{
    /* an error if both are given, or neither */
    return (argc == 1) == (cli_given(cli, "serial") != NULL)
               ? cli_usage(cli, "give the name in the certificates, or --serial NUMBER")
               : CLI_OK;
}

static int run_unrevoke(struct cli *cli, int argc, char **argv)
{
    int code = check_arguments(cli, argc);
    return code == CLI_OK ? admin_run_command(cli, argc, argv) : code;
}

/* Revokes one certificate by its serial number, or all that were made until now for a name. If no store, gateway or
 * user has the name, revokes it all the same, but returns CLI_NO.
 *
 * Then waits for two seconds, so that a certificate that is made after this command is not refused too: certificates
 * say only in whole seconds when they were made, and the clocks of two stores may differ by half a second. During the
 * wait the nodes also receive the revocation. */
static int run_revoke(struct cli *cli, int argc, char **argv)
{
    struct timespec pause = { .tv_sec = 2 };
    struct value arguments = { 0 }, *answer = NULL;
    int code = check_arguments(cli, argc);
    if (code == CLI_OK)
        code = cli_connect(cli);
    if (code != CLI_OK)
        return code;
    value_put_map(&arguments);
    value_put_text(value_set(&arguments, argc == 1 ? "name" : "serial"),
                   argc == 1 ? argv[0] : cli_given(cli, "serial"));
    code = admin_call(cli, "cert.revoke", &arguments, &answer);
    value_put_nil(&arguments);
    if (code != CLI_OK)
        return code;
    if (value_get_bool(answer, "known", /* if missing */ true)) {
        show(cli, answer);
    } else {
        struct bytes note = value_get_bytes(answer, "note", BYTES(""));
        code = cli_fail(cli, CLI_NO, "%.*s", (int)note.len, (const char *)note.data);
    }
    value_free(answer);
    nanosleep(&pause, NULL);
    return code;
}

static const struct cli_option options[] = {
    { "serial", 0, "NUMBER",
      "only the certificate with this serial number (openssl x509 -noout -serial -in FILE)" },
    { 0 },
};

const struct cli_command cli_revoke_commands[] = {
    { .name = "cert revoke",
      .arguments = "[NAME]",
      .summary = "refuse certificates of a user, or of a removed node",
      .detail =
          "All nodes refuse the certificates with this name that were made until now, within about a second, and end their\n"
          "connections. A new one with the same name is accepted. What a store of the cluster uses cannot be revoked:\n"
          "remove the store first. A gateway is cut off, and joins again with a new token. docs/deploy.md says what to do with a stolen one.\n"
          "If no store, gateway or user has the name, it is revoked all the same, but the command says so and exits with 1.\n",
      .examples = "flotilla cert revoke anna\n"
                  "flotilla cert revoke 10.0.0.3:7700\n"
                  "flotilla cert revoke --serial 3A52C1\n",
      .options = options,
      .connects = true,
      .most = 1,
      .run = run_revoke },
    { .name = "cert unrevoke",
      .arguments = "[NAME]",
      .summary = "accept revoked certificates again",
      .examples = "flotilla cert unrevoke anna\n",
      .options = options,
      .connects = true,
      .most = 1,
      .run = run_unrevoke },
    { .name = "cert revoked",
      .arguments = "",
      .summary = "list the revoked certificates",
      .examples = "flotilla cert revoked\n",
      .formats = true,
      .connects = true,
      .run = admin_run_command },
    { 0 },
};
