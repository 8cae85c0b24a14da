/* input_line() never blocks, so its caller can wait for input and for responses of a node at the same time. The buffer:
 *
 *      data:  | returned lines | searched: no line end | not searched yet |
 *             0                at                      searched           len */
#include "input.h"

#include <errno.h>
#include <poll.h>
#include <string.h>
#include <unistd.h>

#include "base/utf8.h"

enum { READ_BYTES = 64 << 10 };

enum input_state input_read(struct input *in, struct err *e)
{
    struct pollfd ready = { .fd = in->fd, .events = POLLIN };
    if (poll(&ready, 1, 0) <= 0)
        return INPUT_WAIT;
    if (in->at > 0) {
        memmove(in->data.data, in->data.data + in->at, in->data.len - in->at);
        in->data.len -= in->at;
        in->searched -= in->at;
        in->at = 0;
    }
    uint8_t *dest = buf_reserve(&in->data, READ_BYTES);
    if (dest == NULL) {
        err_set(e, ERR_NOMEM, "out of memory");
        return INPUT_FAILED;
    }
    ssize_t n = read(in->fd, dest, READ_BYTES);
    if (n < 0 && (errno == EINTR || errno == EAGAIN))
        return INPUT_WAIT;
    if (n < 0) {
        err_set(e, ERR_IO, "%s", strerror(errno));
        return INPUT_FAILED;
    }
    in->data.len += (size_t)n;
    in->ended = n == 0;
    return INPUT_LINE;
}

/* Returns the line from in->at to offset `end` of the buffer, or INPUT_FAILED if it is no UTF-8 text. `next`: offset at
 * which the next line begins. */
static enum input_state return_line(struct input *in, size_t end, size_t next, struct bytes *ret,
                                    struct err *e)
{
    struct bytes line = bytes_from(in->data.data + in->at, end - in->at);
    while (line.len > 0 && line.data[line.len - 1] == '\r')
        line.len--;
    in->at = in->searched = next;
    if (utf8_check_text(&line, e) != ERR_OK)
        return INPUT_FAILED;
    *ret = line;
    return INPUT_LINE;
}

enum input_state input_line(struct input *in, struct bytes *ret, struct err *e)
{
    for (;;) {
        size_t len = in->data.len;
        const uint8_t *from = in->data.data + in->searched;
        const uint8_t *newline = len > in->searched ? memchr(from, '\n', len - in->searched) : NULL;
        /* without a newline, `line_end` and `next` are the end of the buffer */
        size_t line_end = newline != NULL ? in->searched + (size_t)(newline - from) : len;
        size_t next = newline != NULL ? line_end + 1 : len;
        if (in->too_long) { /* skips the rest of a line that was refused */
            in->at = in->searched = next;
            in->too_long = newline == NULL;
        } else if (line_end - in->at > in->line_max) {
            in->at = in->searched = next;
            in->too_long = newline == NULL;
            err_set(e, ERR_TOO_LARGE, "it has more than %zu bytes", in->line_max);
            return INPUT_FAILED;
        } else if (newline != NULL || (in->ended && len > in->at)) {
            return return_line(in, line_end, next, ret, e);
        }
        if (newline != NULL)
            continue;
        if (in->ended)
            return INPUT_END;
        in->searched = len;
        enum input_state state = input_read(in, e);
        if (state != INPUT_LINE)
            return state;
    }
}

bool input_is_blank(struct bytes line)
{
    for (size_t i = 0; i < line.len; i++)
        if (line.data[i] != ' ' && line.data[i] != '\t')
            return false;
    return true;
}

void input_free(struct input *in)
{
    buf_free(&in->data);
    *in = (struct input){ 0 };
}
