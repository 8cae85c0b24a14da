/* flotilla assert keygen, new, sign, verify: makes and checks signed assertions. */
#include <stdlib.h>
#include <string.h>

#include "assert/assertion_json.h"
#include "base/must.h"
#include "base/utf8.h"
#include "author.h"
#include "data/input.h"
#include "show.h"

enum { INPUT_MAX = 256 << 20 };
#define PAGE_HEAD "{\"assertions\":[" /* how a response to GET /assertions begins */

static int run_keygen(struct cli *cli, int argc, char **argv)
{
    (void)argc;
    return author_make_key(cli, argv[0]);
}

/* Signs a statement and prints the assertion. */
static int run_sign(struct cli *cli, int argc, char **argv)
{
    (void)argc;
    struct buf record = { 0 };
    struct assertion a;
    int code;
    if (!author_sign(cli, argv, &record, &code))
        return code;
    if (assertion_decode(buf_bytes(&record), &a) != ASSERTION_NONE)
        abort(); /* cannot fail, because author_sign() has just encoded the record */
    struct value map = { 0 };
    value_put_map(&map);
    assertion_json_write(&a, &map);
    show(cli, &map);
    value_put_nil(&map);
    buf_free(&record);
    return CLI_OK;
}

/* ---- Submitting assertions ---- */

/* Adds the result of a submission to `map`, for the output. */
static void put_appended(struct value *map, const struct flotilla_appended *r)
{
    char id[ASSERTION_ID_TEXT];
    struct assertion_id binary_id;
    memcpy(binary_id.bytes, r->id, sizeof binary_id.bytes);
    assertion_id_print(&binary_id, id);
    value_put_text(value_set(map, "id"), id);
    value_put_u64(value_set(map, "stamp"), r->stamp);
    value_put_number(value_set(map, "shard"), r->shard);
    value_put_bool(value_set(map, "duplicate"), r->duplicate);
}

/* Prints why a submission has failed, and returns the exit code. */
static int fail_append(struct cli *cli, const struct flotilla_error *error)
{
    /* If the outcome is unknown, cli_error() would warn against a retry. Avoid that warning: submitting an assertion is
     * idempotent. */
    return error->code == FLOTILLA_UNDETERMINED
               ? cli_fail(cli, CLI_UNDETERMINED, "%s", error->message)
               : cli_error(cli, error);
}

/* Signs a statement, submits it, and shows the result. */
static int run_new(struct cli *cli, int argc, char **argv)
{
    (void)argc;
    struct buf record = { 0 };
    struct flotilla_appended result;
    struct flotilla_error error;
    int code;
    if (!author_sign(cli, argv, &record, &code))
        return code;
    code = cli_assertion_namespace(cli);
    struct flotilla_bytes one = flotilla_bytes(record.data, record.len);
    if (code == CLI_OK &&
        flotilla_assertion_append(cli->db, cli->ns, &one, 1, &result, &error) != FLOTILLA_OK)
        code = fail_append(cli, &error);
    else if (code == CLI_OK && result.code != FLOTILLA_OK) {
        /* the request has succeeded, but the record has an error of its own */
        error = (struct flotilla_error){ .code = result.code };
        snprintf(error.message, sizeof error.message, "%s", result.message);
        code = fail_append(cli, &error);
    }
    if (code == CLI_OK) {
        struct value map = { 0 };
        value_put_map(&map);
        put_appended(&map, &result);
        show(cli, &map);
        value_put_nil(&map);
    }
    buf_free(&record);
    return code;
}

/* ---- Checking ---- */

/* Results of `assert verify`. */
struct verdicts {
    struct show_rows rows;
    uint64_t good, bad;
};

/* Checks one assertion, and adds a row with the result. */
static void verify_record(struct verdicts *v, const struct value *object)
{
    struct buf record = { 0 };
    struct err e = { 0 };
    struct assertion a;
    enum assertion_fault fault = assertion_json_read(object, &record, &e);
    if (fault == ASSERTION_NONE)
        fault = assertion_decode(buf_bytes(&record), &a);
    if (fault == ASSERTION_NONE && (fault = assertion_verify(&a)) != ASSERTION_NONE)
        err_set(&e, assertion_fault_code(fault), "%s", assertion_fault_text(fault));
    bool good = fault == ASSERTION_NONE;
    *(good ? &v->good : &v->bad) += 1;
    struct value *row = show_rows_add(&v->rows);
    char id[ASSERTION_ID_TEXT] = "";
    if (good) {
        struct assertion_id binary_id = assertion_id_of(a.content);
        assertion_id_print(&binary_id, id);
    }
    value_put_text(value_set(row, "id"), id);
    value_put_text(value_set(row, "verdict"), good ? "good" : assertion_fault_name(fault));
    value_put_bytes(value_set(row, "subject"), value_get_bytes(object, "subject", BYTES("")));
    value_put_text(value_set(row, "reason"), e.msg);
    buf_free(&record);
}

/* If `parsed` is a response to GET /assertions, returns its list of assertions; otherwise NULL.
 *
 * A document with an unknown member does not count as a response. If it did, a forger could add `"assertions": []` to a
 * forged assertion, and only that empty list would be verified. */
static const struct value *list_of_page(const struct value *parsed)
{
    static const char *const names[] = { "assertions", "more", "next", "shards", "missing" };
    const struct value *list = value_get(parsed, "assertions");
    if (list == NULL || list->kind != VALUE_LIST)
        return NULL;
    for (size_t i = 0; i < parsed->count; i++) {
        size_t at = 0;
        while (at < sizeof names / sizeof *names &&
               !bytes_equal(buf_bytes(&parsed->keys[i]), BYTES(names[at])))
            at++;
        if (at == sizeof names / sizeof *names)
            return NULL;
    }
    return list;
}

/* Checks a parsed JSON document: one assertion, a list of them, or a response with such a list. */
static void verify_document(struct verdicts *v, const struct value *parsed)
{
    const struct value *page = list_of_page(parsed);
    parsed = page != NULL ? page : parsed;
    if (parsed->kind != VALUE_LIST)
        verify_record(v, parsed);
    else
        for (size_t i = 0; i < parsed->count; i++)
            verify_record(v, &parsed->items[i]);
}

/* Returns the length of the list element at the start of `in`, up to the "," or "]" that ends it. If the element has no
 * end, returns in.len. */
static size_t element_length(struct bytes in)
{
    size_t depth = 0;
    bool quoted = false;
    for (size_t i = 0; i < in.len; i++) {
        uint8_t c = in.data[i];
        if (quoted && c == '\\')
            i++; /* skips the escaped character */
        else if (c == '"')
            quoted = !quoted;
        else if (!quoted && depth == 0 && (c == ',' || c == ']'))
            return i;
        else if (!quoted && (c == '{' || c == '['))
            depth++;
        else if (!quoted && depth > 0 && (c == '}' || c == ']'))
            depth--;
    }
    return in.len;
}

/* Checks the assertions of a JSON list that is too long for value_from_json(): parses one at a time. `text` begins
 * after the "[". `rest` gets what follows the "]". */
static int verify_list(struct cli *cli, struct verdicts *v, struct bytes text, struct bytes *rest)
{
    struct value *parsed = NULL;
    struct err e = { 0 };
    bool ended = false;
    for (size_t number = 0; !ended; number++) {
        size_t len = element_length(text);
        if (len == text.len)
            return cli_fail(cli, CLI_NO, "the list has no end after element %zu: it is cut off",
                            number);
        if (assertion_json_parse(bytes_from(text.data, len), &parsed, &e) != ASSERTION_NONE)
            return cli_fail(cli, CLI_NO, "element %zu of the list: %s", number, e.msg);
        verify_record(v, parsed);
        value_free(parsed);
        ended = text.data[len] == ']';
        text = bytes_from(text.data + len + 1, text.len - len - 1);
    }
    *rest = text;
    return CLI_OK;
}

/* Checks a list, or a response with a list, that is too long for value_from_json(). `head` is the start of `text`, up
 * to and including the list's "[". First verifies the elements one by one. Then parses the text without the elements,
 * to check that what surrounds them is a valid list or response. */
static int verify_long_document(struct cli *cli, struct verdicts *v, struct bytes text,
                                const char *head)
{
    struct value *parsed = NULL;
    struct buf without_elements = { 0 };
    struct bytes rest = { 0 };
    struct err e = { 0 };
    size_t len = strlen(head);
    int code = verify_list(cli, v, bytes_from(text.data + len, text.len - len), &rest);
    if (code != CLI_OK)
        return code;
    must_printf(&without_elements, "%s]", head);
    must_append(&without_elements, rest);
    if (assertion_json_parse(buf_bytes(&without_elements), &parsed, &e) != ASSERTION_NONE ||
        (parsed->kind != VALUE_LIST && list_of_page(parsed) == NULL))
        code = cli_fail(cli, CLI_NO, "text follows after the end of the list");
    value_free(parsed);
    buf_free(&without_elements);
    return code;
}

/* Checks all assertions of a text: a single JSON document, or a JSON document on each line. */
static int verify_text(struct cli *cli, struct verdicts *v, struct bytes text)
{
    struct value *parsed = NULL;
    struct err e = { 0 };
    if (utf8_check_text(&text, &e) != ERR_OK)
        return cli_fail(cli, CLI_NO, "%s", e.msg);
    enum assertion_fault fault = assertion_json_parse(text, &parsed, &e);
    if (fault == ASSERTION_NONE) {
        verify_document(v, parsed);
        value_free(parsed);
        return CLI_OK;
    }
    if (fault == ASSERTION_RECORD_TOO_LONG && text.data[0] == '[')
        return verify_long_document(cli, v, text, "[");
    const uint8_t *newline = text.len > 0 ? memchr(text.data, '\n', text.len) : NULL;
    bool is_one_line = newline == NULL || newline == text.data + text.len - 1;
    if (is_one_line && fault == ASSERTION_RECORD_TOO_LONG &&
        bytes_starts_with(text, BYTES(PAGE_HEAD)))
        return verify_long_document(cli, v, text, PAGE_HEAD);
    if (is_one_line)
        return cli_fail(cli, CLI_NO, "%s", e.msg);
    /* the text is not a single document: expects one on each line */
    for (size_t at = 0, line_number = 1; at < text.len; line_number++) {
        newline = memchr(text.data + at, '\n', text.len - at);
        size_t len = newline != NULL ? (size_t)(newline - text.data) - at : text.len - at;
        struct bytes line = bytes_from(text.data + at, len);
        at += len + 1;
        if (line.len > 0 && line.data[line.len - 1] == '\r')
            line.len--;
        if (input_is_blank(line))
            continue;
        if (assertion_json_parse(line, &parsed, &e) != ASSERTION_NONE)
            return cli_fail(cli, CLI_NO, "line %zu: %s", line_number, e.msg);
        verify_document(v, parsed);
        value_free(parsed);
    }
    return CLI_OK;
}

static int run_verify(struct cli *cli, int argc, char **argv)
{
    (void)argc;
    struct buf text = { 0 };
    struct verdicts v = { 0 };
    int code = CLI_OK;
    if (cli_read_input(cli, argv[0], INPUT_MAX, &text, &code)) {
        show_rows_begin(&v.rows, cli, CLI_TEXT, /* cut */ 80);
        code = verify_text(cli, &v, buf_bytes(&text));
        show_rows_end(&v.rows);
    }
    buf_free(&text);
    unsigned long long all = v.good + v.bad;
    if (code == CLI_OK && v.bad > 0)
        code = cli_fail(cli, CLI_NO, "%llu of %llu assertions failed verification",
                        (unsigned long long)v.bad, all);
    return code;
}

static const struct cli_option sign_options[] = {
    { "key", 'k', "FILE", "the author's key file, from flotilla assert keygen" },
    { "payload", 0, "FILE|-", "bytes that go with the statement, at most 64 KiB" },
    { "supersedes", 0, "ID,...", "the assertions that this one replaces" },
    { "valid-from", 0, "TIME", "start of validity: 2026-01-02T03:04:05Z, or ms since 1970" },
    { 0 },
};

const struct cli_command cli_assert_commands[] = {
    { .name = "assert keygen",
      .arguments = "FILE",
      .summary = "make an author's key",
      .detail =
          "Writes a new Ed25519 key to FILE, which must not exist and which only you may read, and shows its\n"
          "public half: the author of what is signed with it.\n",
      .examples = "flotilla assert keygen me.key\n",
      .least = 1,
      .most = 1,
      .formats = true,
      .run = run_keygen },
    { .name = "assert new",
      .arguments = "SUBJECT PREDICATE OBJECT",
      .summary = "sign a statement and submit it",
      .detail =
          "Shows its id, its stamp and its shard. It can never be changed or deleted; a later one may supersede\n"
          "it. Submitting the same statement again is harmless. --namespace must have the mode\n"
          "assertion (default: assertions).\n",
      .examples = "flotilla namespace create assertions --mode assertion\n"
                  "flotilla assert new --key me.key sensor:7 temperature 21.5\n",
      .options = sign_options,
      .least = 3,
      .most = 3,
      .formats = true,
      .connects = true,
      .has_namespace = true,
      .run = run_new },
    { .name = "assert sign",
      .arguments = "SUBJECT PREDICATE OBJECT",
      .summary = "sign a statement, without a server",
      .detail =
          "Prints the signed assertion. Anybody can check it (flotilla assert verify). The same statement of the\n"
          "same author always has the same id.\n",
      .examples = "flotilla assert sign --key me.key sensor:7 temperature 21.5 -o json > a.json\n",
      .options = sign_options,
      .least = 3,
      .most = 3,
      .formats = true,
      .run = run_sign },
    { .name = "assert verify",
      .arguments = "FILE|-",
      .summary = "check signatures and ids, without a server",
      .detail =
          "FILE has signed assertions as JSON: one, a list, one per line, or a response of GET /assertions. Exits\n"
          "with 1 if one of them fails verification.\n",
      .examples = "flotilla assert verify a.json\n"
                  "flotilla assert verify - -o json < all.jsonl\n",
      .columns = "id verdict subject reason",
      .least = 1,
      .most = 1,
      .formats = true,
      .run = run_verify },
    { 0 },
};
