/* What C knows about the heads of Redis keys. lua/redis/heads.lua has their format. */
#pragma once

#include "base/buf.h"

/* Returns true for the value of a head that is a string by itself. Every other one begins with a mark. */
static inline bool script_app_head_is_plain(struct bytes value)
{
    return value.len == 0 || value.data[0] != 255;
}
/* Replaces `row` with the row of a key's head; empty: the key is too long. */
void script_app_head_row(struct buf *row, struct bytes key);
/* Returns the length of the head's row with which a row begins; 0: it belongs to no key. */
size_t script_app_head_length(struct bytes row);

/* What the value of a head says; {0} for a plain string, whose row has its expiry. */
struct script_app_head {
    uint64_t expires_ms; /* 0: never */
    uint64_t count;      /* of its elements */
    bool has_deadlines;  /* it is a hash with fields that expire */
};
/* The fields of a malformed value mean nothing. */
struct script_app_head script_app_head_decode(struct bytes value);
/* Returns true if only heads.decode() can tell whether the key still exists. */
static inline bool script_app_head_may_be_over(const struct script_app_head *head, uint64_t now_ms)
{
    return head->has_deadlines || (head->expires_ms != 0 && head->expires_ms <= now_ms);
}
