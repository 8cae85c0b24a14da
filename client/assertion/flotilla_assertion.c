#include "flotilla_assertion.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>

#include "assert/assertion.h"
#include "assert/assertion_key.h"

static_assert((int)FLOTILLA_ASSERTION_ID == (int)ASSERTION_ID_SIZE, "the size of an id");

static int fail(struct flotilla_error *error, int code, const char *fmt, ...) PRINTF_LIKE(3, 4);
static int fail(struct flotilla_error *error, int code, const char *fmt, ...)
{
    va_list args;
    if (error == NULL)
        return code;
    *error = (struct flotilla_error){ .code = code };
    va_start(args, fmt);
    vsnprintf(error->message, sizeof error->message, fmt, args);
    va_end(args);
    return code;
}

/* Sets `error` to the code and the text of a fault, and returns the code. For ASSERTION_NONE clears `error`, and
 * returns FLOTILLA_OK. */
static int set_result(struct flotilla_error *error, enum assertion_fault fault)
{
    if (fault != ASSERTION_NONE)
        return fail(error, (int)assertion_fault_code(fault), "%s", assertion_fault_text(fault));
    if (error != NULL)
        *error = (struct flotilla_error){ 0 };
    return FLOTILLA_OK;
}

int flotilla_key_read(const char *path, struct flotilla_key *ret, struct flotilla_error *error)
{
    char text[256];
    struct sign_key key;
    FILE *f = fopen(path, "rb");
    if (f == NULL)
        return fail(error, FLOTILLA_NOT_FOUND, "could not read the key %s: %s", path,
                    strerror(errno));
    setvbuf(f, NULL, _IONBF, 0); /* so that no buffer keeps a copy of the key */
    size_t len = fread(text, 1, sizeof text, f);
    fclose(f);
    bool good = assertion_key_parse(bytes_from(text, len), &key);
    explicit_bzero(text, sizeof text);
    if (!good)
        return fail(error, FLOTILLA_INVALID_ARGUMENT,
                    "%s is not a valid key file: create one with flotilla assert keygen FILE",
                    path);
    memcpy(ret->author, key.public, sizeof ret->author);
    memcpy(ret->secret, key.secret, sizeof ret->secret);
    sign_key_wipe(&key);
    return set_result(error, ASSERTION_NONE);
}

void flotilla_key_wipe(struct flotilla_key *key)
{
    explicit_bzero(key, sizeof *key);
}

static struct bytes from_public(struct flotilla_bytes b)
{
    return b.data != NULL ? bytes_from(b.data, b.len) : bytes_from("", 0);
}

static struct flotilla_bytes to_public(struct bytes b)
{
    return flotilla_bytes(b.data, b.len);
}

int flotilla_assertion_sign(const struct flotilla_key *key, const struct flotilla_statement *s,
                            struct flotilla_value *record, struct flotilla_error *error)
{
    struct assertion_id ids[ASSERTION_SUPERSEDES_MAX];
    struct sign_key key_copy;
    struct buf out = { 0 };
    *record = (struct flotilla_value){ 0 };
    if (s->supersedes_count > ASSERTION_SUPERSEDES_MAX)
        return set_result(error, ASSERTION_TOO_MANY_SUPERSEDED);
    if (s->has_valid_from && s->valid_from_ms == ASSERTION_ANYTIME)
        return set_result(error, ASSERTION_VALID_FROM_RANGE); /* this value means "no time" */
    if (s->supersedes_count > 0)
        memcpy(ids, s->supersedes, s->supersedes_count * sizeof *ids);
    size_t count = assertion_id_sort(ids, s->supersedes_count);
    struct assertion a = { .valid_from_ms =
                               s->has_valid_from ? s->valid_from_ms : ASSERTION_ANYTIME,
                           .subject = from_public(s->subject),
                           .predicate = from_public(s->predicate),
                           .object = from_public(s->object),
                           .payload = from_public(s->payload),
                           .supersedes = bytes_from(ids, count * sizeof *ids) };
    memcpy(key_copy.public, key->author, sizeof key_copy.public);
    memcpy(key_copy.secret, key->secret, sizeof key_copy.secret);
    enum assertion_fault fault = assertion_sign(&a, &key_copy, &out);
    sign_key_wipe(&key_copy);
    if (fault == ASSERTION_NONE && buf_reserve(&out, 1) == NULL) /* room for the NUL below */
        fault = ASSERTION_NO_MEMORY;
    if (fault != ASSERTION_NONE) {
        buf_free(&out);
        return set_result(error, fault);
    }
    out.data[out.len] = 0; /* a NUL follows each flotilla_value */
    *record = (struct flotilla_value){ .found = true, .data = out.data, .len = out.len };
    return set_result(error, ASSERTION_NONE);
}

int flotilla_assertion_read(struct flotilla_bytes record, struct flotilla_statement *ret,
                            struct flotilla_error *error)
{
    struct assertion a;
    enum assertion_fault fault = assertion_decode(from_public(record), &a);
    if (fault == ASSERTION_NONE)
        fault = assertion_verify(&a);
    if (fault != ASSERTION_NONE)
        return set_result(error, fault);
    *ret = (struct flotilla_statement){ .subject = to_public(a.subject),
                                        .predicate = to_public(a.predicate),
                                        .object = to_public(a.object),
                                        .payload = to_public(a.payload),
                                        .supersedes = (const void *)a.supersedes.data,
                                        .supersedes_count = a.supersedes.len / ASSERTION_ID_SIZE,
                                        .has_valid_from = a.valid_from_ms != ASSERTION_ANYTIME,
                                        .valid_from_ms = a.valid_from_ms };
    struct assertion_id id = assertion_id_of(a.content);
    memcpy(ret->author, a.author, sizeof ret->author);
    memcpy(ret->id, id.bytes, sizeof ret->id);
    return set_result(error, ASSERTION_NONE);
}
