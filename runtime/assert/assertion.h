/* Signed assertions: immutable statements, whose id is a hash of their content.
 *
 *   content  | "flotilla-assertion-1" | author 32 | valid from i64 | subject | predicate | object
 *            | supersedes | payload |
 *            texts and payload: length u32, bytes   supersedes: count u16, ids of 33 bytes
 *   record   | content | signature 64 |                 what is sent and stored, byte for byte
 *   id       | 1 u8 | BLAKE2b-256 of the content |      the first byte names the hash function
 *
 * Numbers are little-endian.
 *
 * 1. A statement has exactly one encoding, and so one id: lengths are not varints, superseded ids ascend, and nothing
 *    may follow the last part.
 * 2. The signature is Ed25519 over the content. The content begins with its purpose ("flotilla-assertion-1"), so that a
 *    signature which the author has made for something else is never valid for an assertion.
 * 3. The author is part of the hashed content. The signature and what a cluster adds (stamp, shard) are not. So the
 *    same statement of the same author has one id everywhere. */
#pragma once

#include "base/buf.h"
#include "base/digest.h"
#include "base/err.h"
#include "base/sign.h"

enum {
    ASSERTION_SUBJECT_MAX = 1024,     /* bytes */
    ASSERTION_PREDICATE_MAX = 256,    /* bytes */
    ASSERTION_OBJECT_MAX = 64 << 10,  /* bytes */
    ASSERTION_PAYLOAD_MAX = 64 << 10, /* bytes */
    ASSERTION_SUPERSEDES_MAX = 64,    /* ids */
    ASSERTION_ID_SIZE = 33,           /* bytes */
    ASSERTION_ID_BLAKE2B = 1,         /* the first byte of an id */
    ASSERTION_PREFIX_SIZE = 20,       /* bytes */
    /* bytes of the longest record: prefix, author, valid from, four lengths, a count, and the parts */
    ASSERTION_RECORD_MAX = ASSERTION_PREFIX_SIZE + SIGN_PUBLIC_SIZE + 8 + 4 * 4 + 2 +
                           ASSERTION_SUBJECT_MAX + ASSERTION_PREDICATE_MAX + ASSERTION_OBJECT_MAX +
                           ASSERTION_SUPERSEDES_MAX * ASSERTION_ID_SIZE + ASSERTION_PAYLOAD_MAX +
                           SIGN_SIZE,
};
#define ASSERTION_PREFIX  "flotilla-assertion-1"
#define ASSERTION_ANYTIME INT64_MIN /* `valid_from_ms` of a statement without a time */
/* Limit of `valid_from_ms` in both directions: JSON numbers beyond it are not exact. */
#define ASSERTION_TIME_MAX (INT64_C(1) << 53)

/* What can be wrong with an assertion. The numbers are sent to clients (AssertionResult.fault): never change or reuse
 * one. X(number, name, status code, text) */
#define ASSERTION_FAULTS(X)                                                                            \
    X(0, NONE, OK, "")                                                                                 \
    X(1, TRUNCATED, INVALID_ARGUMENT, "the assertion ends too early: its bytes are cut off")           \
    X(2, TRAILING_BYTES, INVALID_ARGUMENT, "bytes follow the assertion's signature")                   \
    X(3, UNKNOWN_FORMAT, INVALID_ARGUMENT,                                                             \
      "the bytes do not begin as an assertion does (\"" ASSERTION_PREFIX "\")")                        \
    X(4, RECORD_TOO_LONG, TOO_LARGE, "the assertion is longer than any can be")                        \
    X(5, SUBJECT_EMPTY, INVALID_ARGUMENT, "the subject is empty")                                      \
    X(6, SUBJECT_TOO_LONG, TOO_LARGE, "the subject is longer than 1,024 bytes")                        \
    X(7, SUBJECT_NOT_TEXT, INVALID_ARGUMENT, "the subject is not UTF-8")                               \
    X(8, SUBJECT_HAS_NUL, INVALID_ARGUMENT, "the subject has a NUL byte")                              \
    X(9, PREDICATE_EMPTY, INVALID_ARGUMENT, "the predicate is empty")                                  \
    X(10, PREDICATE_TOO_LONG, TOO_LARGE, "the predicate is longer than 256 bytes")                     \
    X(11, PREDICATE_NOT_TEXT, INVALID_ARGUMENT, "the predicate is not UTF-8, or has a NUL byte")       \
    X(12, OBJECT_TOO_LONG, TOO_LARGE, "the object is longer than 64 KiB")                              \
    X(13, OBJECT_NOT_TEXT, INVALID_ARGUMENT, "the object is not UTF-8, or has a NUL byte")             \
    X(14, PAYLOAD_TOO_LONG, TOO_LARGE, "the payload is longer than 64 KiB")                            \
    X(15, TOO_MANY_SUPERSEDED, TOO_LARGE, "the assertion supersedes more than 64 others")              \
    X(16, SUPERSEDED_ORDER, INVALID_ARGUMENT,                                                          \
      "the superseded ids do not ascend, or one is repeated")                                          \
    X(17, UNKNOWN_ID, INVALID_ARGUMENT, "a superseded id is not 33 bytes that begin with 01")          \
    X(18, WEAK_AUTHOR_KEY, INVALID_ARGUMENT,                                                           \
      "the author's key is no Ed25519 public key: of small order, or not in its one encoding")         \
    X(19, WRONG_SIGNATURE, INVALID_ARGUMENT,                                                           \
      "the signature is not the author's for this content: it was forged, or the content was changed") \
    X(20, WRONG_ID, INVALID_ARGUMENT, "the id is another one than that of the content")                \
    X(21, JSON_MALFORMED, INVALID_ARGUMENT, "the text is no JSON")                                     \
    X(22, JSON_DUPLICATE_MEMBER, INVALID_ARGUMENT, "a member of the JSON object is repeated")          \
    X(23, JSON_UNKNOWN_MEMBER, INVALID_ARGUMENT,                                                       \
      "the JSON object has a member that no assertion has")                                            \
    X(24, JSON_MISSING_MEMBER, INVALID_ARGUMENT, "the JSON object lacks a member")                     \
    X(25, JSON_WRONG_TYPE, INVALID_ARGUMENT, "a member of the JSON object has another type")           \
    X(26, VALID_FROM_RANGE, INVALID_ARGUMENT,                                                          \
      "the time from which the statement is valid is beyond 2^53 ms")                                  \
    X(27, NO_MEMORY, RESOURCE_EXHAUSTED, "there is no memory for the assertion")                       \
    X(28, NO_SHARD, INVALID_ARGUMENT,                                                                  \
      "the namespace's shard function fails for this subject and predicate")

enum assertion_fault {
#define ASSERTION_FAULT_ENUM(number, name, code, text) ASSERTION_##name = number,
    ASSERTION_FAULTS(ASSERTION_FAULT_ENUM)
#undef ASSERTION_FAULT_ENUM
};
/* Return the name of a fault, such as "WRONG_SIGNATURE", and its text for users. For an unknown number these are
 * "UNKNOWN" and a general text. The strings are static. */
const char *assertion_fault_name(unsigned fault);
const char *assertion_fault_text(unsigned fault);
/* Returns the status code for a fault; ERR_INVALID_ARGUMENT for an unknown number. */
err_t assertion_fault_code(unsigned fault);

struct assertion_id {
    uint8_t bytes[ASSERTION_ID_SIZE];
};

/* A statement. Its `struct bytes` are borrowed: after assertion_decode() from the record, else from the caller. */
struct assertion {
    uint8_t author[SIGN_PUBLIC_SIZE];
    int64_t valid_from_ms; /* since 1970, negative: before; ASSERTION_ANYTIME: no time given */
    struct bytes subject, predicate, object, payload;
    struct bytes supersedes;         /* concatenated ids, ascending: see assertion_id_sort() */
    struct bytes content, signature; /* set by assertion_decode() */
};

/* Appends the encoded content. On a fault `ret` is unchanged. */
enum assertion_fault assertion_encode(const struct assertion *a, struct buf *ret);
/* Appends the record: the content of `a`, and its signature with `key`. The author is the public part of `key`, not
 * a->author. On a fault `ret` is unchanged. */
enum assertion_fault assertion_sign(const struct assertion *a, const struct sign_key *key,
                                    struct buf *ret);
/* Decodes a record and checks everything but its author's key and its signature. `ret` is set only if ASSERTION_NONE is
 * returned. */
enum assertion_fault assertion_decode(struct bytes record, struct assertion *ret);
/* Checks the author's key and the signature of a decoded assertion. Takes about 50 microseconds. */
enum assertion_fault assertion_verify(const struct assertion *a);

/* Returns the id of an encoded content. */
struct assertion_id assertion_id_of(struct bytes content);
/* Reads an id from its 33 bytes. False: the length is wrong, or the first byte names no known hash function. */
bool assertion_id_read(struct bytes in, struct assertion_id *ret);
/* The text of an id: 66 lower-case hexadecimal digits. No other form is accepted. */
enum { ASSERTION_ID_TEXT = 2 * ASSERTION_ID_SIZE + 1 }; /* size of an id as text, with the NUL */
void assertion_id_print(const struct assertion_id *id, char out[ASSERTION_ID_TEXT]);
bool assertion_id_parse(struct bytes text, struct assertion_id *ret);
/* Sorts ids and removes repeated ones, as `supersedes` requires. Returns how many are left. */
size_t assertion_id_sort(struct assertion_id *ids, size_t count);

/* Converts the stamp `at` that a user has given to QueryAssertionsRequest.from. A user's 0 cannot be sent as it is,
 * because 0 means "no bound" in that field. It is sent as 1, which selects the same: every assertion has a stamp above
 * 1. */
static inline uint64_t assertion_query_from(uint64_t at)
{
    return at > 0 ? at : 1;
}
