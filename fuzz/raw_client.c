#include "raw_client.h"

#include "base/container.h"
#include "fuzz.h"

static struct env_room make_room(void *user, size_t suggested)
{
    (void)suggested;
    struct raw_client *p = user;
    return (struct env_room){ p->room, sizeof p->room };
}

static void on_read(void *user, size_t len, err_t rc)
{
    (void)rc;
    struct raw_client *p = user;
    if (len == 0)
        p->ended = true;
    else
        FUZZ_CHECK(buf_append(&p->in, bytes_from(p->room, len)) == ERR_OK);
}

static void on_closed(void *user)
{
    ((struct raw_client *)user)->closed = true;
}

static void on_written(struct env_write *write, err_t rc)
{
    (void)write, (void)rc;
}

static void on_connected(struct env_connect *connect, err_t rc, struct env_stream *stream)
{
    static const struct env_stream_ops ops = { make_room, on_read, on_closed };
    struct raw_client *p = container_of(connect, struct raw_client, connect);
    FUZZ_CHECK(rc == ERR_OK);
    p->stream = stream;
    env_stream_start(stream, &ops, p);
    p->write.done = on_written;
    struct bytes all = buf_bytes(&p->out);
    env_stream_write(stream, &all, 1, &p->write);
}

struct raw_client *raw_client_new(void)
{
    struct raw_client *p = calloc(1, sizeof *p);
    FUZZ_CHECK(p != NULL);
    return p;
}

void raw_client_connect(struct raw_client *p, struct env *env, const char *address)
{
    struct err e = { 0 };
    p->connect.done = on_connected;
    FUZZ_CHECK(env_connect(env, address, &p->connect, &e) == ERR_OK);
}

void raw_client_close(struct raw_client *p)
{
    env_stream_close(p->stream);
}

void raw_client_free(struct raw_client *p)
{
    FUZZ_CHECK(p->closed);
    buf_free(&p->out);
    buf_free(&p->in);
    free(p);
}
