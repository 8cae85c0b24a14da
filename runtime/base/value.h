/* Trees of plain values, for passing data between Lua, the node, JSON and users. A tree owns all that it contains.
 *
 * Text and bytes have the same kind. u64 (ids, versions, timestamps) has a kind of its own, because a double can
 * represent every whole number only up to 2^53. */
#pragma once

#include "base/buf.h"
#include "base/err.h"

enum value_kind {
    VALUE_NIL,
    VALUE_BOOL,
    VALUE_NUMBER,
    VALUE_U64,
    VALUE_BYTES,
    VALUE_LIST,
    VALUE_MAP
};

struct value {
    enum value_kind kind;
    union {
        bool boolean;
        double number;
        uint64_t u64;
        struct buf bytes;
        struct {
            /* elements of a list, or values of a map in the order of insertion */
            struct value *items;
            struct buf *keys; /* of a map, in the same order; NULL for a list */
            size_t count, cap;
        };
    };
};

/* Limits for a tree from outside (JSON, Lua, another node). */
enum {
    VALUE_DEPTH_MAX = 32,
    VALUE_KEYS_MAX = 4096,       /* keys of one map; few, because a key is found by linear search */
    VALUE_ITEMS_MAX = 1 << 18,   /* values in the whole tree */
    VALUE_TEXT_MAX = 4 << 20,    /* bytes of JSON text */
    VALUE_PACKED_MAX = 16 << 20, /* bytes of a packed tree */
};

/* The functions that build trees abort if out of memory: the node's own trees are small, and the size of trees from
 * outside is checked before they are built. value_free() frees the whole tree; NULL is allowed. */
struct value *value_new(enum value_kind kind);
void value_free(struct value *v);
/* Adds an element to a list, or sets a key of a map. Returns the new element, a VALUE_NIL for the
 * caller to fill. The tree owns it, and it is valid until the next addition to the same list or
 * map. */
struct value *value_add(struct value *list);
struct value *value_set(struct value *map, const char *key);
/* Like value_set(), for a key that is not text. */
struct value *value_set_bytes(struct value *map, struct bytes key);
/* These functions set a key of a map to a new value. `x` is copied. */
void value_set_bool(struct value *map, const char *key, bool x);
void value_set_number(struct value *map, const char *key, double x);
void value_set_u64(struct value *map, const char *key, uint64_t x);
void value_set_text(struct value *map, const char *key, const char *x);
/* Like value_add() and value_set(), but the new element is an empty map or list. */
struct value *value_add_map(struct value *list);
struct value *value_set_map(struct value *map, const char *key);
struct value *value_set_list(struct value *map, const char *key);
/* These functions free the old content of `v` and set a new one. */
void value_put_nil(struct value *v);
void value_put_bool(struct value *v, bool x);
void value_put_number(struct value *v, double x);
void value_put_u64(struct value *v, uint64_t x);
void value_put_bytes(struct value *v, struct bytes x); /* copies */
void value_put_text(struct value *v, const char *x);   /* copies */
void value_put_list(struct value *v);                  /* an empty list */
void value_put_map(struct value *v);
void value_put_copy(struct value *v, const struct value *from); /* a copy of the whole tree */
/* Returns the value of `key`. NULL: `map` has no such key, is not a map, or is NULL. */
const struct value *value_get(const struct value *map, const char *key);
/* The value_get_*() functions return `otherwise` if the key is missing or its value has another kind. */
struct bytes value_get_bytes(const struct value *map, const char *key, struct bytes otherwise);
double value_get_number(const struct value *map, const char *key, double otherwise);
/* Accepts a VALUE_U64. Because JSON has no u64, it also accepts decimal text, and a VALUE_NUMBER that is an integer
 * from 0 to 2^53. */
uint64_t value_get_u64(const struct value *map, const char *key, uint64_t otherwise);
bool value_get_bool(const struct value *map, const char *key, bool otherwise);

/* True if kind and content are equal; maps must also have the same order. */
bool value_equal(const struct value *a, const struct value *b);

/* Appends the tree as JSON (RFC 8259) to `ret`. Bytes in UTF-8 become a string, other bytes
 * {"base64": "..."}; value_from_json() converts such an object back. A u64 above 2^53 becomes a
 * decimal string. Maps keep their order. NaN and the infinities become null, because JSON does not
 * have them. In keys, bytes that are not UTF-8 become U+FFFD. ERR_TOO_LARGE: deeper than
 * VALUE_DEPTH_MAX; ERR_NOMEM. */
MUST_USE err_t value_to_json(const struct value *v, bool pretty, struct buf *ret);
/* Parses JSON strictly: no comments, no duplicate keys, no text after the end, within the limits
 * above. A whole number above 2^53 becomes a u64 if it fits. ERR_INVALID_ARGUMENT with the byte
 * offset; ERR_TOO_LARGE with the limit. The caller frees `ret`. */
MUST_USE err_t value_from_json(struct bytes text, struct value **ret, struct err *e);
/* Like value_from_json(), but an object may have only `keys_max` keys. A lower limit saves CPU time: parsing an
 * object takes time quadratic in its number of keys. */
MUST_USE err_t value_from_json_limited(struct bytes text, size_t keys_max, struct value **ret,
                                       struct err *e);

/* Appends the tree in a binary format (value_pack.c), for another node. Unlike JSON, it keeps the
 * kind of every number. ERR_NOMEM. */
MUST_USE err_t value_pack(const struct value *v, struct buf *ret);
/* Decodes the binary format. ERR_INVALID_ARGUMENT: malformed; ERR_TOO_LARGE: above a limit. The
 * caller frees `ret`. */
MUST_USE err_t value_unpack(struct bytes in, struct value **ret, struct err *e);
