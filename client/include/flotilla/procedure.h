/* Calls of procedures: Lua functions of a namespace's app, which run next to the data (docs/reference/procedures.md).
 *
 *     struct flotilla_token item = flotilla_string(FLOTILLA_TEXT("apple"));
 *     struct flotilla_value arguments, results;
 *     flotilla_pack(&item, 1, &arguments);
 *     flotilla_call(db, ns, "reserve", flotilla_bytes(arguments.data, arguments.len), FLOTILLA_NONE, &results, &error);
 *
 * Arguments and results are MessagePack arrays; any library for that format can replace the functions here. For many
 * calls at once, submit operations of the kind FLOTILLA_OP_CALL (client.h). */
#pragma once

#include "flotilla/client.h"

#ifdef __cplusplus
extern "C" {
#endif

/* Calls a procedure, exactly once. `arguments`: at most 1 MiB; empty: none. `home`: the first key that the procedure
 * uses. If it is empty the library guesses it from earlier calls and the arguments; a wrong guess costs a second round
 * trip. The caller frees `*results` (may be NULL).
 *
 *     OK                  `*results` is the array of what the procedure has returned
 *     CALL_REFUSED        it has returned nil and a reason: `*results` is an array with the reason, or with nothing
 *     CALL_FAILED         it has raised an error; the message has file and line. So has that of CALL_OVER_BUDGET
 *     NOT_FOUND           there is no such procedure
 *     CALL_WAITS          it was in tx:wait() until the timeout. This result may come up to 2 s after it
 *     SERVER_IS_BUSY      it was queued behind other calls until the timeout
 *     RESULT_LOST         it was done, but the response was lost, and the result is no longer kept
 *     UNDETERMINED        it may have been done: no node could tell within the timeout
 *
 * After the other codes nothing was written. */
FLOTILLA_API int flotilla_call(struct flotilla *db, uint32_t ns, const char *procedure,
                               struct flotilla_bytes arguments, struct flotilla_bytes home,
                               struct flotilla_value *results, struct flotilla_error *error);
/* The same, but also CALL_FAILED may have `*results` to free: for a duplicate in a table, an array with its fields as
 * one string, such as "users.email". FLOTILLA_OP_CALL gives that too. */
FLOTILLA_API int flotilla_call_detailed(struct flotilla *db, uint32_t ns, const char *procedure,
                                        struct flotilla_bytes arguments, struct flotilla_bytes home,
                                        struct flotilla_value *results,
                                        struct flotilla_error *error);
/* The calls that were submitted so far no longer stay in tx:wait(): they soon end with CALL_WAITS, unless they have
 * another result first. Without this, flotilla_close() makes a waiting call UNDETERMINED. */
FLOTILLA_API void flotilla_end_waits(struct flotilla *db);

/* ---- Arguments and results ---- */

enum flotilla_token_kind {
    FLOTILLA_NIL,
    FLOTILLA_BOOLEAN,  /* `integer` is 0 or 1 */
    FLOTILLA_INTEGER,  /* `integer` */
    FLOTILLA_UNSIGNED, /* (uint64_t)`integer`; in results only above INT64_MAX */
    FLOTILLA_NUMBER,   /* `number` */
    FLOTILLA_STRING,   /* `string`: any bytes */
    FLOTILLA_LIST,     /* `integer` values follow */
    FLOTILLA_MAP,      /* `integer` pairs follow, key before value */
};
/* A value, or the beginning of a list or map. */
struct flotilla_token {
    enum flotilla_token_kind kind;
    int64_t integer;
    double number;
    struct flotilla_bytes string;
};
FLOTILLA_API struct flotilla_token flotilla_string(struct flotilla_bytes string);
FLOTILLA_API struct flotilla_token flotilla_integer(int64_t integer);

/* Encodes the values that `count` tokens describe as an array. The caller frees `*ret`. INVALID_ARGUMENT: a list or map
 * lacks values; RESOURCE_EXHAUSTED. */
FLOTILLA_API int flotilla_pack(const struct flotilla_token *tokens, size_t count,
                               struct flotilla_value *ret);
/* Decodes the values of an array into at most `room` tokens, whose strings point into `array`. Returns how many tokens
 * there are, which may be more than `room`; those after the last one are FLOTILLA_NIL. Malformed input has none. */
FLOTILLA_API size_t flotilla_unpack(struct flotilla_bytes array, struct flotilla_token *tokens,
                                    size_t room);

#ifdef __cplusplus
}
#endif
