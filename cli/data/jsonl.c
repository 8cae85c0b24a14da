/* Encodes and decodes the lines of a dump, and tells whether a file has base64 or text. */
#include "jsonl.h"

#include <ctype.h>
#include <inttypes.h>

#include "base/base64.h"
#include "base/value.h"

err_t jsonl_write(struct bytes key, struct bytes value, bool versioned, uint64_t version,
                  struct buf *out)
{
    size_t before = out->len;
    err_t rc = buf_append(out, BYTES("{\"key\":\""));
    if (rc == ERR_OK)
        rc = base64_encode(key, out);
    if (rc == ERR_OK)
        rc = buf_append(out, BYTES("\",\"value\":\""));
    if (rc == ERR_OK)
        rc = base64_encode(value, out);
    if (rc == ERR_OK)
        rc = versioned ? buf_printf(out, "\",\"version\":%" PRIu64 "}\n", version)
                       : buf_append(out, BYTES("\"}\n"));
    if (rc != ERR_OK)
        out->len = before;
    return rc;
}

err_t jsonl_add_expiry(uint64_t expires_ms, struct buf *out)
{
    if (expires_ms == 0)
        return ERR_OK;
    out->len -= strlen("}\n");
    return buf_printf(out, ",\"expires_ms\":%" PRIu64 "}\n", expires_ms);
}

static const char *const edges[] = {
    [JSONL_BEGIN] = ",\"dump\":\"begin\"}", [JSONL_END] = ",\"dump\":\"end\"}"
};

err_t jsonl_add_edge(enum jsonl_edge edge, struct buf *out)
{
    out->len -= strlen("}\n");
    return buf_printf(out, "%s\n", edges[edge]);
}

/* ---- Reading ---- */

enum jsonl_edge jsonl_edge_of(struct bytes line)
{
    for (enum jsonl_edge edge = JSONL_BEGIN; edge <= JSONL_END; edge++) {
        size_t len = strlen(edges[edge]);
        if (line.len >= len && memcmp(line.data + line.len - len, edges[edge], len) == 0)
            return edge;
    }
    return JSONL_INSIDE;
}

/* Reads the key or the value of a line into `ret`. The line must have exactly one of two fields: `name` (such as "key")
 * or `text_name` ("key_text"). The field `name` is base64, unless `is_text` is set. The field `text_name` is always
 * text. Sets `*ret_is_text` to true if the line has `text_name`. */
static err_t read_field(const struct value *line, const char *name, const char *text_name,
                        bool is_text, struct buf *ret, bool *ret_is_text, struct err *e)
{
    const struct value *coded = value_get(line, name), *text = value_get(line, text_name);
    if ((coded == NULL) == (text == NULL))
        return err_set(e, ERR_INVALID_ARGUMENT, "it must have either \"%s\" or \"%s\"", name,
                       text_name);
    const struct value *v = coded != NULL ? coded : text;
    if (v->kind != VALUE_BYTES)
        return err_set(e, ERR_INVALID_ARGUMENT, "\"%s\" must be text",
                       coded != NULL ? name : text_name);
    *ret_is_text = text != NULL;
    if (text != NULL || is_text)
        return buf_append(ret, buf_bytes(&v->bytes));
    err_t rc = base64_decode(buf_bytes(&v->bytes), ret);
    if (rc == ERR_INVALID_ARGUMENT)
        return err_set(e, rc, "\"%s\" is not base64; plain text goes into \"%s\" (or give --text)",
                       name, text_name);
    return rc;
}

/* Refuses a line that has a field with an unknown name. */
static err_t check_names(const struct value *line, struct err *e)
{
    static const char *const known[] = { "key",     "key_text",   "value", "value_text",
                                         "version", "expires_ms", "dump" };
    for (size_t i = 0; i < line->count; i++) {
        bool found = false;
        for (size_t k = 0; k < sizeof known / sizeof known[0]; k++)
            found |= bytes_equal(buf_bytes(&line->keys[i]), BYTES(known[k]));
        if (!found)
            return err_set(
                e, ERR_INVALID_ARGUMENT,
                "the field \"%.*s\" is unknown; a row of a dump has key, value, version and "
                "expires_ms. For other JSON Lines give --key, and --value or --record",
                (int)line->keys[i].len, (const char *)line->keys[i].data);
    }
    return ERR_OK;
}

/* Sets `*ret` to 0 if the line lacks the field. */
static err_t read_number(const struct value *line, const char *name, uint64_t *ret, struct err *e)
{
    *ret = value_get_u64(line, name, 0);
    if (*ret == 0 && value_get(line, name) != NULL)
        return err_set(e, ERR_INVALID_ARGUMENT, "\"%s\" must be a whole number from 1", name);
    return ERR_OK;
}

err_t jsonl_read(struct bytes text, bool is_text, struct jsonl_row *ret, struct err *e)
{
    struct jsonl_row row = { 0 };
    struct value *line;
    size_t space = 0;
    while (space < text.len && isspace(text.data[space]))
        space++;
    if (space == text.len || text.data[space] != '{')
        return err_set(e, ERR_INVALID_ARGUMENT,
                       "it is not a JSON object; write one per line: {...}");
    err_t rc = value_from_json(text, &line, e);
    if (rc != ERR_OK)
        return rc;
    /* Not every JSON object becomes a map: value_from_json() decodes {"base64":"..."} to a byte string. */
    if (line->kind != VALUE_MAP)
        rc = err_set(e, ERR_INVALID_ARGUMENT, "it has neither key nor value");
    if (rc == ERR_OK)
        rc = check_names(line, e);
    if (rc == ERR_OK)
        rc = read_field(line, "key", "key_text", is_text, &row.key, &row.key_is_text, e);
    if (rc == ERR_OK && row.key.len == 0)
        rc = err_set(e, ERR_INVALID_ARGUMENT, "the key is empty");
    if (rc == ERR_OK)
        rc = read_field(line, "value", "value_text", is_text, &row.value, &row.value_is_text, e);
    if (rc == ERR_OK)
        rc = read_number(line, "version", &row.version, e);
    if (rc == ERR_OK)
        rc = read_number(line, "expires_ms", &row.expires_ms, e);
    row.versioned = row.version != 0;
    value_free(line);
    if (rc != ERR_OK)
        jsonl_row_free(&row);
    else
        *ret = row;
    return rc;
}

void jsonl_row_free(struct jsonl_row *row)
{
    buf_free(&row->key);
    buf_free(&row->value);
}

/* ---- Base64, or text that is also valid base64? ---- */

static bool contains(struct bytes line, const char *text)
{
    return line.len > 0 && memmem(line.data, line.len, text, strlen(text)) != NULL;
}

static void sample_field(struct jsonl_sample *sample, struct bytes text)
{
    struct buf decoded = { 0 };
    bool is_base64 = base64_decode(text, &decoded) == ERR_OK;
    sample->needs_coding = true;
    sample->has_text |= !is_base64;
    sample->has_padding |= is_base64 && decoded.len % 3 != 0;
    buf_free(&decoded);
}

void jsonl_sample_add(struct jsonl_sample *sample, struct bytes line)
{
    struct jsonl_row row;
    struct err ignored = { 0 };
    if (sample->lines++ == 0)
        sample->is_marked = line.len == 0;
    /* A file of "key_text" and "value_text" is sampled to its end, and is not to be parsed twice. */
    bool may_need_coding =
        contains(line, "\"key\"") || contains(line, "\"value\"") || contains(line, "\\u");
    if (!may_need_coding || jsonl_read(line, /* is_text */ true, &row, &ignored) != ERR_OK)
        return;
    sample->is_marked &=
        bytes_starts_with(line, BYTES("{\"key\":\"")) && contains(line, "\",\"value\":\"");
    if (!row.key_is_text)
        sample_field(sample, buf_bytes(&row.key));
    if (!row.value_is_text)
        sample_field(sample, buf_bytes(&row.value));
    jsonl_row_free(&row);
}

bool jsonl_sample_is_base64(const struct jsonl_sample *sample)
{
    return !sample->has_text && (sample->has_padding || sample->is_marked);
}

bool jsonl_needs_mark(struct bytes head)
{
    size_t lines = 0;
    for (size_t i = 0; i < head.len && lines < JSONL_FIRST_LINES; i++) {
        if (head.data[i] == '=')
            return false;
        lines += head.data[i] == '\n';
    }
    return head.len > 0;
}
