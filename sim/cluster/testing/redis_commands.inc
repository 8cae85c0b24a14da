/* Sends Redis commands to a node. The test defines `cluster` and `arena` before it includes this file. */

/* One command on a connection of its own. */
struct sent {
    struct env_connect connect;
    struct env_write write;
    struct env_stream *stream;
    struct bytes command;
    char reply[512];
    size_t len;
    bool has_ended;
};

static struct env_room give_room(void *user, size_t suggested)
{
    struct sent *s = user;
    (void)suggested;
    return (struct env_room){ (uint8_t *)s->reply + s->len, sizeof s->reply - 1 - s->len };
}

/* Only the first line of a reply is kept. */
static void was_read(void *user, size_t len, err_t rc)
{
    struct sent *s = user;
    s->len += len;
    if (rc != ERR_OK || len == 0 || strchr(s->reply, '\n') != NULL) {
        s->reply[strcspn(s->reply, "\r")] = '\0';
        env_stream_close(s->stream);
    }
}

static void closed(void *user)
{
    ((struct sent *)user)->has_ended = true;
}

static void written(struct env_write *write, err_t rc)
{
    (void)write;
    CHECK_EQ(rc, ERR_OK);
}

static void connected(struct env_connect *connect, err_t rc, struct env_stream *stream)
{
    static const struct env_stream_ops ops = { give_room, was_read, closed };
    struct sent *s = container_of(connect, struct sent, connect);
    CHECK_EQ(rc, ERR_OK);
    s->stream = stream;
    env_stream_start(stream, &ops, s);
    env_stream_write(stream, &s->command, 1, &s->write);
}

static struct sent *send_to(unsigned node, const char *command)
{
    struct sent *s = must_have(arena_zalloc(&arena, 1, sizeof *s));
    *s = (struct sent){ .connect.done = connected,
                        .write.done = written,
                        .command = BYTES(command) };
    must(env_connect(sim_cluster_client_env(cluster, 0),
                     sim_cluster_node_config(cluster, node)->redis.address, &s->connect, NULL));
    return s;
}

static const char *reply_of(const struct sent *s)
{
    for (int ms = 0; ms < 60000 && !s->has_ended; ms++)
        sim_cluster_run(cluster, MS);
    CHECK(s->has_ended);
    return s->reply;
}

#define CHECK_REPLY(sent, expected)                                                                \
    do {                                                                                           \
        const char *reply = reply_of(sent);                                                        \
        CHECK_STR(reply, expected);                                                                \
    } while (0)
