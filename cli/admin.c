#include "admin.h"

int admin_call(struct cli *cli, const char *verb, const struct value *arguments, struct value **ret)
{
    struct buf json = { 0 };
    struct err e = { 0 };
    struct flotilla_error error;
    char *text;
    int code = CLI_OK;
    if (value_to_json(arguments, /* pretty */ false, &json) != ERR_OK ||
        buf_append(&json, /* terminating NUL */ bytes_from("", 1)) != ERR_OK) {
        code = cli_fail(cli, CLI_FAILED, "the arguments are too large");
    } else if (flotilla_admin(cli->db, verb, (char *)json.data, &text, &error) != FLOTILLA_OK) {
        /* cli_error() returns CLI_FAILED for these errors, but a refused admin command exits with CLI_NO */
        bool refused =
            error.code == FLOTILLA_INVALID_ARGUMENT || error.code == FLOTILLA_FAILED_PRECONDITION;
        code = cli_error(cli, &error);
        code = refused ? CLI_NO : code;
    } else {
        if (value_from_json(BYTES(text), ret, &e) != ERR_OK)
            code = cli_fail(cli, CLI_FAILED, "the answer of %s is not valid JSON: %s", verb, e.msg);
        flotilla_free(text);
    }
    buf_free(&json);
    return code;
}
