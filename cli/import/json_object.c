/* Checks the grammar of an item (RFC 8259), and finds its members. Their values stay text, so the limits of
 * value_from_json() for depth, members and numbers do not apply. */
#include "import_int.h"

#include "base/must.h"
#include "base/value.h"

struct scanner {
    const uint8_t *at, *end;
    struct buf closers; /* "]" or "}" for each open array or object, the innermost last */
};

/* Moves past the next byte if it is one of `set`. */
static bool take(struct scanner *s, const char *set)
{
    bool is_there = s->at < s->end && *s->at != 0 && strchr(set, *s->at) != NULL;
    s->at += is_there;
    return is_there;
}

static bool take_all(struct scanner *s, const char *set)
{
    const uint8_t *from = s->at;
    while (take(s, set))
        continue;
    return s->at > from;
}

static void skip_space(struct scanner *s)
{
    take_all(s, " \t\r\n");
}

static bool take_escape(struct scanner *s)
{
    int digits = 0;
    if (!take(s, "u"))
        return take(s, "\"\\/bfnrt");
    while (digits < 4 && take(s, "0123456789abcdefABCDEF"))
        digits++;
    return digits == 4;
}

static bool take_string(struct scanner *s)
{
    if (!take(s, "\""))
        return false;
    while (s->at < s->end && *s->at != '"' && *s->at >= ' ')
        if (*s->at++ == '\\' && !take_escape(s))
            return false;
    return take(s, "\"");
}

static bool take_scalar(struct scanner *s)
{
    static const char digits[] = "0123456789";
    static const char *const words[] = { "true", "false", "null" };
    if (s->at < s->end && *s->at == '"')
        return take_string(s);
    for (size_t i = 0; i < sizeof words / sizeof *words; i++)
        if (bytes_starts_with(bytes_from(s->at, (size_t)(s->end - s->at)), BYTES(words[i]))) {
            s->at += strlen(words[i]);
            return true;
        }
    take(s, "-");
    if ((!take(s, "0") && !take_all(s, digits)) || (take(s, ".") && !take_all(s, digits)))
        return false;
    if (!take(s, "eE"))
        return true;
    take(s, "+-");
    return take_all(s, digits);
}

bool import_json_string(struct bytes json, struct buf *out)
{
    if (bytes_starts_with(json, BYTES("\"")) && memchr(json.data, '\\', json.len) == NULL) {
        must_append(out, bytes_from(json.data + 1, json.len - 2));
        return true;
    }
    struct value *v = NULL;
    bool is_string =
        (bytes_starts_with(json, BYTES("\"")) || bytes_starts_with(json, BYTES("{"))) &&
        value_from_json_limited(json, /* keys_max */ 1, &v, NULL) == ERR_OK &&
        v->kind == VALUE_BYTES;
    if (is_string)
        must_append(out, buf_bytes(&v->bytes));
    value_free(v);
    return is_string;
}

/* Moves from a member's name to its value. Adds a member of the outermost object to `o`. */
static bool take_name(struct scanner *s, struct import_object *o)
{
    const uint8_t *from = s->at;
    if (!take_string(s))
        return false;
    struct bytes name = bytes_from(from, (size_t)(s->at - from));
    skip_space(s);
    if (!take(s, ":"))
        return false;
    skip_space(s);
    if (s->closers.len == 1) {
        must_grow(o->names, o->names_cap, o->count + 1);
        must_grow(o->values, o->values_cap, o->count + 1);
        o->names[o->count] = (struct buf){ 0 };
        (void)import_json_string(name, &o->names[o->count]); /* else nobody can ask for it */
        o->values[o->count++] = bytes_from(s->at, 0);
    }
    return true;
}

static uint8_t closer(const struct scanner *s)
{
    return s->closers.len > 0 ? s->closers.data[s->closers.len - 1] : 0;
}

static bool is_at_closer(struct scanner *s)
{
    skip_space(s);
    return s->closers.len > 0 && s->at < s->end && *s->at == closer(s);
}

/* Returns NULL, or what should be at s->at. Each turn reads a scalar or an opening bracket. */
static const char *scan(struct scanner *s, struct import_object *o)
{
    do {
        skip_space(s);
        if (closer(s) == '}' && !take_name(s, o))
            return "a name in double quotes, and a colon";
        if (take(s, "[{")) {
            must_append(&s->closers, BYTES(s->at[-1] == '[' ? "]" : "}"));
            if (!is_at_closer(s))
                continue;
        } else if (!take_scalar(s)) {
            return "a valid string, number or other value";
        }
        for (;; s->at++, s->closers.len--) {
            if (s->closers.len == 1 && o->count > 0)
                o->values[o->count - 1].len = (size_t)(s->at - o->values[o->count - 1].data);
            if (!is_at_closer(s))
                break;
        }
        if (s->closers.len > 0 ? !take(s, ",") : s->at < s->end)
            return "a comma, or a closing bracket";
    } while (s->closers.len > 0);
    return NULL;
}

err_t import_object_read(struct bytes json, struct import_object *ret, struct err *e)
{
    struct scanner s = { .at = json.data, .end = json.data + json.len };
    struct import_object o = { 0 };
    const char *expected = scan(&s, &o);
    buf_free(&s.closers);
    if (expected == NULL && json.data[0] == '{') {
        *ret = o;
        return ERR_OK;
    }
    import_object_free(&o);
    if (expected != NULL)
        return err_set(e, ERR_INVALID_ARGUMENT, "JSON, byte %zu of %zu: expected %s",
                       (size_t)(s.at - json.data), json.len, expected);
    return err_set(e, ERR_INVALID_ARGUMENT,
                   "it is not an object, such as {\"key\": \"k\", \"value\": \"v\"}");
}

struct bytes import_object_get(const struct import_object *o, const char *name)
{
    for (size_t i = 0; i < o->count; i++)
        if (bytes_equal(buf_bytes(&o->names[i]), BYTES(name)))
            return o->values[i];
    return BYTES("");
}

void import_object_free(struct import_object *o)
{
    for (size_t i = 0; i < o->count; i++)
        buf_free(&o->names[i]);
    free(o->names);
    free(o->values);
}
