/* What the codecs of the placement driver share. They use protobuf-c (decode/message.h), except where report.h says. */
#pragma once

#include "decode/message.h"
#include "fields/pdpb.h"
#include "pd/rows.h"
#include "proto/pdpb.h"

/* The arena for one decoded row, item or head of a message. Its cap limits what a list of empty items can take. */
#define PD_ARENA ((struct arena){ .cap = 16 << 20 })

/* Appends the message as field `number`. */
void pd_codec_put_item(struct buf *out, uint32_t number, const ProtobufCMessage *m);
/* Adds a row whose value is the message. */
void pd_codec_put_row(struct pd_rows *rows, const char *kind, uint64_t id,
                      const ProtobufCMessage *m);

/* Appends to `out` the fields of a message that `keep` accepts. So the head of a heartbeat or response can be decoded
 * without its long lists, whose items are read and refused one by one. False: the message is malformed. */
MUST_USE bool pd_codec_select(struct bytes in, bool (*keep)(uint32_t number), struct buf *out);
/* Returns the field `number`, of the type bytes, as a part of `in`: for a result that outlives the arena. */
struct bytes pd_codec_borrow(struct bytes in, uint32_t number);

/* store_record.c: pd_store_put() and pd_store_read() for a store inside another message. `m` NULL is an error. */
struct pd_store;
PbStore *pd_store_to_message(const struct pd_store *s, struct arena *arena);
MUST_USE err_t pd_store_from_message(const PbStore *m, struct pd_store *ret, struct err *e);

/* heartbeat.c: the cursor of a heartbeat or a response. `m` NULL is an empty cursor. False: it is malformed. */
struct pd_cursor;
PbFollowCursor pd_cursor_to_message(const struct pd_cursor *c);
MUST_USE bool pd_cursor_from_message(const PbFollowCursor *m, struct pd_cursor *ret);

/* Copies a text to `ret`, and ends it with a NUL. False: it is too long, or has a NUL. */
MUST_USE bool pd_codec_text(ProtobufCBinaryData in, char *ret, size_t size);
/* Copies as much of a text to `ret` as fits, and ends it with a NUL. */
void pd_codec_cut_text(ProtobufCBinaryData in, char *ret, size_t size);
/* Returns true for UTF-8 without characters that control a terminal. */
bool pd_codec_is_printable(struct bytes text);
/* Copies exactly `size` bytes. False: `in` has another length, and `ret` is unchanged. */
bool pd_codec_exact(ProtobufCBinaryData in, void *ret, size_t size);
/* The field for an array of bytes, such as a digest's. */
#define PD_ARRAY(array) to_pb(bytes_from(array, sizeof(array)))
