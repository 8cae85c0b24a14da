#include "uv/adopt.h"

#include <unistd.h>

#include "world_int.h"

struct env_stream *adopt_socket(struct env *env, int fd)
{
    bool is_unix = uv_guess_handle(fd) == UV_NAMED_PIPE;
    struct world_stream *stream = world_stream_new(world_of(env), is_unix ? WORLD_UNIX : WORLD_TCP);
    uv_handle_t *handle = world_stream_handle(stream);
    int rc = is_unix ? uv_pipe_open((uv_pipe_t *)handle, fd) : uv_tcp_open((uv_tcp_t *)handle, fd);
    if (rc == 0 && !is_unix)
        uv_tcp_nodelay((uv_tcp_t *)handle, 1); /* as on all other TCP streams */
    if (rc == 0)
        return world_stream_env(stream);
    close(fd);
    env_stream_close(world_stream_env(stream));
    return NULL;
}
