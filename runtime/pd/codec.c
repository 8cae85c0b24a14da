#include "codec.h"

#include <stdio.h>

#include "base/must.h"
#include "base/pb.h"
#include "base/utf8.h"

void pd_codec_put_item(struct buf *out, uint32_t number, const ProtobufCMessage *m)
{
    pb_append_head(out, number, protobuf_c_message_get_packed_size(m));
    pb_encode(out, m);
}

void pd_codec_put_row(struct pd_rows *rows, const char *kind, uint64_t id,
                      const ProtobufCMessage *m)
{
    struct buf value = { 0 };
    pb_encode(&value, m);
    pd_rows_put(rows, kind, id, buf_bytes(&value));
    buf_free(&value);
}

bool pd_codec_select(struct bytes in, bool (*keep)(uint32_t number), struct buf *out)
{
    struct pb_field f;
    for (struct bytes field = in; pb_next(&in, &f); field = in)

        if (keep(f.number))
            must_append(out, bytes_from(field.data, field.len - in.len));
    return in.len == 0;
}

struct bytes pd_codec_borrow(struct bytes in, uint32_t number)
{
    return pb_last(in, number).bytes;
}

bool pd_codec_text(ProtobufCBinaryData in, char *ret, size_t size)
{
    pd_codec_cut_text(in, ret, size);
    return strlen(ret) == in.len;
}

void pd_codec_cut_text(ProtobufCBinaryData in, char *ret, size_t size)
{
    snprintf(ret, size, "%.*s", (int)(in.len < size ? in.len : size),
             (const char *)from_pb(in).data);
}

bool pd_codec_exact(ProtobufCBinaryData in, void *ret, size_t size)
{
    if (in.len == size)
        memcpy(ret, in.data, size);
    return in.len == size;
}

bool pd_codec_is_printable(struct bytes text)
{
    for (size_t len; (len = utf8_next_visible(text)) > 0;)
        text = bytes_from(text.data + len, text.len - len);
    return text.len == 0;
}
