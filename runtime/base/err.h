/* The error codes and the error context that all code uses.
 *
 * A function that can fail returns err_t, fills its `ret` parameters on ERR_OK only, and adds its own context:
 *
 *     return err_wrap(e, rc, "could not open store \"%s\"", path);
 *
 * So the text begins with what was attempted, and ends with the cause, often with advice. Codes below 64 are also
 * those of `Status` on the wire (proto/kvrpc.proto) and never change. */
#pragma once

#include <stdarg.h>
#include <stddef.h>

#define MUST_USE               [[nodiscard]]
#define PRINTF_LIKE(fmt, args) __attribute__((format(printf, fmt, args)))

/* X(number, name). 0 to 16 are codes of gRPC, 17 to 63 are our own; all of these are sent over the wire. Codes from 64
 * on are only used within a process. */
#define ERR_TABLE(X)                                                                               \
    X(0, OK)                                                                                       \
    X(1, CANCELLED)                                                                                \
    X(3, INVALID_ARGUMENT)                                                                         \
    X(4, DEADLINE_EXCEEDED)                                                                        \
    X(5, NOT_FOUND)                                                                                \
    X(6, ALREADY_EXISTS)                                                                           \
    X(7, PERMISSION_DENIED)                                                                        \
    X(8, RESOURCE_EXHAUSTED)                                                                       \
    X(9, FAILED_PRECONDITION)                                                                      \
    X(10, ABORTED)                                                                                 \
    X(12, UNIMPLEMENTED)                                                                           \
    X(13, INTERNAL)                                                                                \
    X(14, UNAVAILABLE)                                                                             \
    X(15, DATA_LOSS)                                                                               \
    X(17, UNDETERMINED)   /* it is unknown whether a write was applied, or will be */              \
    X(18, CONFLICT)       /* for example a key does not have the version that a CAS expects */     \
    X(19, TOO_LARGE)      /* above a documented limit */                                           \
    X(20, SERVER_IS_BUSY) /* try again later; Status carries a suggested backoff */                \
    X(21, DISK_FULL)                                                                               \
    X(22, NOT_LEADER)                                                                              \
    X(23, EPOCH_NOT_MATCH)                                                                         \
    X(24, REGION_NOT_FOUND)                                                                        \
    X(25, MODE_MISMATCH) /* for example CAS in an eventual namespace */                            \
    X(26, UPGRADE_REQUIRED)                                                                        \
    X(27, SESSION_EXPIRED) /* the number of an exactly-once write is too old */                    \
    X(28, WRITE_FENCED)    /* the region is about to be merged */                                  \
    X(29, CORRUPTION)      /* stored or received data is malformed */                              \
    X(30, HLC_REFUSED)     /* a remote timestamp is too far ahead */                               \
    X(31, OVERFLOW)        /* a counter or version has its highest value; nothing changed */       \
    X(32, KEY_LOCKED)      /* by a transaction; only stores get this code */                       \
    X(33, MARK_TOO_OLD)    /* of a watch: older than the retention */                              \
    X(34, MARK_IN_FUTURE)                                                                          \
    X(35, CHANGES_MISSED) /* a watch that wants every change cannot get them */                    \
    X(36, LEASE_EXPIRED)                                                                           \
    X(37, NOT_A_NUMBER) /* the value that is to be incremented */                                  \
    X(38, CALL_REFUSED) /* a procedure has returned nil and a reason */                            \
    X(39, CALL_FAILED)  /* a procedure has raised an error */                                      \
    X(40, CALL_OVER_BUDGET)                                                                        \
    X(41, CALL_WAITS)     /* what a procedure waits for has not happened yet */                    \
    X(42, CALL_ELSEWHERE) /* the response names the key to which the call belongs */               \
    X(43, RESULT_LOST)    /* a call was done, but its result is no longer known */                 \
    X(44, NO_HISTORY)     /* the namespace keeps none */                                           \
    X(45, STAMP_TOO_OLD)  /* for a snapshot: before the history */                                 \
    X(46, STAMP_IN_FUTURE)                                                                         \
    X(47, SNAPSHOT_EXPIRED) /* its stamp has become older than the history */                      \
    X(64, SHORT)            /* a decoder needs more bytes; not a fault */                          \
    X(65, NOMEM)                                                                                   \
    X(66, IO)                                                                                      \
    X(67, CLOSED) /* this process or the remote one has closed the stream */                       \
    X(68, ADDRESS_IN_USE)                                                                          \
    X(69, PANIC_MARK) /* the last run ended in a failed write; see `flotilla start --help` */      \
    X(70, AMNESIA)    /* the store has lost its log's tail, or the cluster refuses the store */    \
    X(71, SCRIPT)     /* a script is invalid, or raised an error */                                \
    X(72, BUDGET)     /* Lua exceeded its limit of instructions or memory */                       \
    X(73, LOCKED)     /* another process holds the directory */                                    \
    /* 80 to 101: errors of runtime/catalog; its error.h has their texts */                        \
    X(80, CATALOG_STORE_REQUIRED)                                                                  \
    X(81, CATALOG_VERSION_MISMATCH)                                                                \
    X(82, CATALOG_VERSION_OVERFLOW)                                                                \
    X(83, CATALOG_ROUTE_ID_OVERFLOW)                                                               \
    X(84, CATALOG_ROUTE_ID_REQUIRED)                                                               \
    X(85, CATALOG_GROUP_ID_REQUIRED)                                                               \
    X(86, CATALOG_DUPLICATE_ROUTE_ID)                                                              \
    X(87, CATALOG_INVALID_ROUTE_RANGE)                                                             \
    X(88, CATALOG_INVALID_VERSION_RECORD)                                                          \
    X(89, CATALOG_INVALID_NEXT_ROUTE_ID)                                                           \
    X(90, CATALOG_INVALID_ROUTE_RECORD)                                                            \
    X(91, CATALOG_INVALID_ROUTE_STATE)                                                             \
    X(92, CATALOG_INVALID_ROUTE_KEY)                                                               \
    X(93, CATALOG_ROUTE_KEY_ID_MISMATCH)                                                           \
    X(94, ENGINE_SNAPSHOT_VERSION_STALE)                                                           \
    X(95, ENGINE_SNAPSHOT_DUPLICATE_ID)                                                            \
    X(96, ENGINE_SNAPSHOT_ROUTE_OVERLAP)                                                           \
    X(97, ENGINE_SNAPSHOT_ROUTE_ORDER)                                                             \
    X(98, ENGINE_REQUIRED)                                                                         \
    X(99, CATALOG_INTEGRITY)                                                                       \
    X(100, CATALOG_CURSOR_AHEAD)                                                                   \
    X(101, CATALOG_HISTORY_TRIMMED)

typedef enum err_code {
#define ERR_ENUM(number, name) ERR_##name = number,
    ERR_TABLE(ERR_ENUM)
#undef ERR_ENUM
} err_t;

/* Describes a failure. The outermost caller owns it. {0}: no error. The text is inside the struct, so nothing is
 * allocated. */
struct err {
    err_t code;
    char msg[1000];
};

/* Sets code and message, and returns `rc`, so it can be the last statement of a function. `e` may
 * be NULL. */
err_t err_set(struct err *e, err_t rc, const char *fmt, ...) PRINTF_LIKE(3, 4);
/* Puts the formatted text and ": " before the message of `e`. If there is no message, the text becomes the message.
 * Sets the code to `rc`, and returns it. `e` may be NULL. */
err_t err_wrap(struct err *e, err_t rc, const char *fmt, ...) PRINTF_LIKE(3, 4);
/* Like err_set(), for the errno value `number`: sets the code that belongs to it (NOMEM, DISK_FULL,
 * NOT_FOUND, ...; IO if there is none), and adds the system's description after the text. */
err_t err_errno(struct err *e, int number, const char *fmt, ...) PRINTF_LIKE(3, 4);

/* True if a resource has run out: disk space, quota or inodes, descriptors, memory. Then nothing is
 * damaged, and the same call may succeed later. Use only this function to distinguish a shortage
 * from damage. */
bool err_is_shortage(err_t rc);

/* Returns for example "NOT_FOUND", or "UNKNOWN" for a number without a code. Static text. */
const char *err_name(err_t rc);
/* True if `number` is a code that may be sent in a Status. */
bool err_is_wire(unsigned number);
/* Returns the code to send for `rc`: `rc` itself if it is below 64, otherwise a similar one (INTERNAL, UNAVAILABLE,
 * RESOURCE_EXHAUSTED, ...). */
err_t err_to_wire(err_t rc);
