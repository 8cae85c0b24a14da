/* The kinds and limits of the messages in proto/txnpb.proto, for nodes and for the client library. */
#pragma once

#include <stdint.h>

/* The numbers are on the wire and in logs: never change or reuse them. */
enum txn_check_kind {
    TXN_CHECK_VERSION = 1,
    TXN_CHECK_ABSENT = 2,
    TXN_CHECK_EXISTS = 3,
    TXN_CHECK_VALUE = 4,
    TXN_CHECK_RANGE = 5,
    TXN_CHECK_UNCHANGED = 6,
    TXN_CHECK_TIMER = 7, /* only in steps */
    TXN_CHECK_EXPIRY = 8,
    TXN_CHECK_ENDED = 9, /* only in steps */
};
/* As the `version` of a check with a read stamp: that stamp is from a read of these keys, and is no mark of a watch. */
enum { TXN_STAMP_OF_READ = 1 };
enum txn_write_kind {
    TXN_WRITE_PUT = 1,
    TXN_WRITE_DELETE = 2,
    TXN_WRITE_ADD = 3,
    TXN_WRITE_TOUCH = 4,
    TXN_WRITE_KEEP = 5, /* only in steps */
    TXN_WRITE_EXPIRE = 6,
};
enum watch_event_kind { WATCH_EVENT_PUT = 1, WATCH_EVENT_DELETE = 2, WATCH_EVENT_EXPIRE = 3 };

enum {
    TXN_CHECKS_MAX = 20000,
    TXN_WRITES_MAX = 10000,
    TXN_LEASES_MAX = 16,     /* different leases that one transaction names */
    TXN_BYTES_MAX = 3 << 20, /* of a TxnRequest; with the list of its keys it fills a log entry */
    TXN_VALUE_MAX = 960 << 10,
    /* All written keys, each with TXN_KEY_OVERHEAD, and the largest written value. The primary's side row has both, and
     * must fit COMMAND_VALUE_MAX, or it could not be restored. */
    TXN_KEY_BYTES_MAX = 994 << 10,
    TXN_KEY_OVERHEAD = 2,
};
#define TXN_TTL_MS_MAX (UINT64_C(3650) * 24 * 3600 * 1000)
