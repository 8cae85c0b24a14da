/* A server that stores nothing and responds at once. With it, loadgen measures the least that a request can cost:
 * sockets, frames, checksums and the event loop.
 *
 *     net_floor [ADDRESS]       prints the address, runs until SIGTERM or SIGINT */
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>

#include "net/rpc.h"
#include "uv/world.h"

/* The response to a get, as protobuf: an empty Status (2 bytes), found = true (2 bytes), the tag and length of the
 * value (3 bytes), and the value (128 zero bytes). */
static uint8_t get_response[2 + 2 + 3 + 128] = { 0x0a, 0, 0x10, 1, 0x1a, 0x80, 0x01 };

static void answer_put(void *user, struct net_call *call)
{
    (void)user;
    /* an empty Status, and version 1 */
    net_call_reply_bytes(call, bytes_from("\x0a\x00\x10\x01", 4));
}

static void answer_get(void *user, struct net_call *call)
{
    (void)user;
    net_call_reply_bytes(call, bytes_from(get_response, sizeof get_response));
}

static void stop(void *user, int signum)
{
    (void)signum;
    env_stop(user);
}

static bool open_server(struct world *world, struct net_server **server, const char *address)
{
    static const struct net_handler handlers[] = {
        { .method = NET_RAW_PUT, .name = "RawPut", .handle = answer_put },
        { .method = NET_RAW_GET, .name = "RawGet", .handle = answer_get },
        { .method = NET_CAS, .name = "Cas", .handle = answer_put },
    };
    struct net_server_config config = {
        .address = address,
        .limits = { .frame_max = 16u << 20,
                    .connections_max = 20000,
                    .inflight_max = 1024,
                    .inflight_bytes_max = 256u << 20,
                    .backlog_max = 8u << 20,
                    .hello_ms = 5000,
                    .idle_ms = 300000,
                    .slow_ms = 10000 },
        .handlers = handlers,
        .handler_count = 3,
        .identity = "flotilla/floor",
    };
    struct err e = { 0 };
    if (net_server_open(world_env(world), NULL, &config, server, &e) == ERR_OK &&
        world_on_signal(world, SIGTERM, stop, world_env(world), &e) == ERR_OK &&
        world_on_signal(world, SIGINT, stop, world_env(world), &e) == ERR_OK)
        return true;
    fprintf(stderr, "net_floor: %s\n", e.msg);
    return false;
}

int main(int argc, char **argv)
{
    struct world *world;
    struct net_server *server = NULL;
    struct err e = { 0 };
    if (world_open(&world, &e) != ERR_OK) {
        fprintf(stderr, "net_floor: %s\n", e.msg);
        return 1;
    }
    bool ok = open_server(world, &server, argc > 1 ? argv[1] : "127.0.0.1:0");
    if (ok) {
        printf("%s\n", net_server_address(server));
        fflush(stdout);
        world_run(world);
    }
    net_server_close(server);
    world_close(world);
    return ok ? 0 : 1;
}
