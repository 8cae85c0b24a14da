/* A test fixture: a whole node in a simulated world, its users, and callers of every kind. */
#pragma once
#include "access/access.h"

#include <stdio.h>
#include <stdlib.h>

#include "access/audit.h"
#include "base/container.h"
#include "base/password.h"
#include "base/pb.h"
#include "base/test.h"
#include "dispatcher/dispatcher.h"
#include "env/env_ops.h"
#include "http/access.h"
#include "net/status.h"
#include "commands/table.h"
#include "node_int.h"
#include "pd/audit.h"
#include "pd/version.h"
#include "sim_world/disk.h"
#include "sim_world/world.h"
#include "storage/engine_mem.h"

struct fixture {
    struct sim_disk *disk;
    struct sim_world *world;
    struct config config;
    struct node_options options;
    struct node *node;
    struct node_cluster_request request;
    bool done;
};

static void command_done(struct node_cluster_request *request)
{
    container_of(request, struct fixture, request)->done = true;
    value_free(request->result);
}

/* Returns the arguments in `words`, such as "name=bob right=read". The caller frees them with value_put_nil(). */
static struct value arguments_of(const char *words)
{
    struct value arguments = { 0 };
    char text[200];
    snprintf(text, sizeof text, "%s", words);
    value_put_map(&arguments);
    for (char *save, *word = strtok_r(text, " ", &save); word != NULL;
         word = strtok_r(NULL, " ", &save)) {
        char *equals = strchr(word, '=');
        *equals = '\0';
        value_put_text(value_set(&arguments, word), equals + 1);
    }
    return arguments;
}

/* Runs a command as the console does. */
static err_t run_command(struct fixture *f, const char *command, const char *words)
{
    struct value arguments = arguments_of(words);
    f->done = false;
    f->request = (struct node_cluster_request){ .done = command_done };
    node_cluster_run(f->node, command, &arguments, &f->request);
    for (int i = 0; i < 100000 && !f->done; i++)
        CHECK(sim_world_turn(f->world));
    CHECK(f->done);
    /* the access checks know new users only after the next heartbeat */
    sim_world_run_for(f->world, UINT64_C(2000000000));
    value_put_nil(&arguments);
    return f->request.rc;
}

/* Opens a node, and waits until it is the PD leader and has the list of users, which is empty. */
static struct fixture *fixture_new(void)
{
    struct fixture *f = calloc(1, sizeof *f);
    struct err e = { 0 };
    enum node_exit code;
    f->disk = sim_disk_new(1);
    f->world = sim_world_new(1, f->disk);
    config_defaults(&f->config);
    strcpy(f->config.data_dir, "/store");
    strcpy(f->config.address, "127.0.0.1:7700");
    f->config.http.address[0] = 0;
    f->config.storage.ballast_bytes = 8 << 10;
    f->options = (struct node_options){ .env = sim_world_env(f->world),
                                        .engine = &engine_mem,
                                        .config = &f->config,
                                        .version = "test",
                                        .without_scripts = true };
    CHECK_OK(node_init(&f->options, &e), e);
    CHECK_OK(node_open(&f->options, &f->node, &code, &e), e);
    for (int i = 0; i < 100 && !pd_is_leader(node_pd(f->node)); i++)
        sim_world_run_for(f->world, UINT64_C(100000000));
    CHECK(pd_is_leader(node_pd(f->node)));
    sim_world_run_for(f->world, UINT64_C(2000000000));
    return f;
}

static void fixture_free(struct fixture *f)
{
    node_close(f->node);
    sim_world_close(f->world);
    sim_disk_free(f->disk);
    free(f);
}

/* ---- Callers ------------------------------------------------------------------------------ */

/* The tables of the tests name these callers by their letters. */
static const struct {
    char letter;
    struct env_peer peer;
    uint64_t store; /* its id, if it is a store or gateway; 0: a client */
} callers[] = {
    /* a client on this machine */
    { 'L', { .address = "127.0.0.1:5" }, 0 },
    /* a client with the certificate of a store */
    { 'N', { "10.0.0.9:5", .has_certificate = true, .is_node = true, .name = "n" }, 0 },
    /* a store */
    { 'S', { "10.0.0.9:5", .has_certificate = true, .is_node = true, .name = "n" }, 7 },
    /* the users of make_users() */
    { 'a', { "10.0.0.1:5", .has_certificate = true, .name = "admin" }, 0 },
    { 'w', { "10.0.0.1:5", .has_certificate = true, .name = "writer" }, 0 },
    { 'r', { "10.0.0.1:5", .has_certificate = true, .name = "reader" }, 0 },
    /* may write the keys that begin with a/ */
    { 'p', { "10.0.0.1:5", .has_certificate = true, .name = "prefix" }, 0 },
    { 'o', { "10.0.0.1:5", .has_certificate = true, .name = "operator" }, 0 },
    { 'y', { "10.0.0.1:5", .has_certificate = true, .name = "policy" }, 0 },
    { 'u', { "10.0.0.1:5", .has_certificate = true, .name = "auditor" }, 0 },
    { 'b', { "10.0.0.1:5", .has_certificate = true, .name = "backup" }, 0 },
    /* these callers have no rights */
    { '1', { "10.0.0.1:5", .has_certificate = true, .name = "stranger" }, 0 },
    { '2', { "10.0.0.1:5", .has_certificate = true, .name = "" }, 0 },
    { '3', { "10.0.0.1:5", .has_certificate = false }, 0 },
    /* a client on this machine that says it is a store */
    { '6', { .address = "127.0.0.1:5" }, 7 },
    /* a gateway */
    { 'G',
      { "10.0.0.9:5", .has_certificate = true, .is_node = true, .is_gateway = true, .name = "g" },
      8 },
    /* a client with the certificate of a gateway */
    { '5',
      { "10.0.0.9:5", .has_certificate = true, .is_node = true, .is_gateway = true,
        .name = "admin" },
      0 },
};

static struct net_caller caller_of(char letter)
{
    size_t i = 0;
    while (callers[i].letter != letter)
        i++;
    return (struct net_caller){ .peer = &callers[i].peer, .store = callers[i].store };
}

static void make_users(struct fixture *f)
{
    CHECK_EQ(run_command(f, "user.create", "name=admin"), ERR_OK);
    CHECK_EQ(run_command(f, "user.create", "name=writer"), ERR_OK);
    CHECK_EQ(run_command(f, "user.create", "name=reader"), ERR_OK);
    CHECK_EQ(run_command(f, "user.create", "name=prefix"), ERR_OK);
    CHECK_EQ(run_command(f, "user.create", "name=operator"), ERR_OK);
    CHECK_EQ(run_command(f, "user.grant", "name=writer right=write namespace=default"), ERR_OK);
    CHECK_EQ(run_command(f, "user.grant", "name=reader right=read namespace=*"), ERR_OK);
    CHECK_EQ(run_command(f, "user.grant", "name=prefix right=write namespace=default prefix=a/"),
             ERR_OK);
    CHECK_EQ(run_command(f, "user.grant", "name=operator right=operate"), ERR_OK);
    CHECK_EQ(run_command(f, "user.create", "name=policy"), ERR_OK);
    CHECK_EQ(run_command(f, "user.grant", "name=policy right=policy"), ERR_OK);
    CHECK_EQ(run_command(f, "user.create", "name=auditor"), ERR_OK);
    CHECK_EQ(run_command(f, "user.grant", "name=auditor right=audit"), ERR_OK);
    CHECK_EQ(run_command(f, "user.create", "name=backup"), ERR_OK);
    CHECK_EQ(run_command(f, "user.grant", "name=backup right=backup"), ERR_OK);
}
