/* A cluster for `flotilla demo`: its nodes are processes on this machine.
 *
 *   dir/1/     the data of store 1          dir/1.log   its log
 *   dir/1.lua  the config of its node       dir/1.out   its standard output and errors
 *
 * Each node is a process of this same program (`flotilla start`), so it can be killed with kill -9 like a real one. */
#pragma once

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

#include "cli.h"

enum { CLUSTER_NODES_MAX = 7 };

struct cluster_node {
    pid_t pid; /* process id; 0: the node is not running */
    /* Id of its store. For the initial nodes it is the node's index plus 1. For a node that is added later, the cluster
     * chooses it. */
    uint64_t store;
    unsigned port, http_port;
    /* its side of a network partition: nodes on different sides get no messages from each other */
    unsigned side;
};
struct cluster {
    char dir[256], program[256]; /* directory of the cluster; path of this program */
    unsigned count, zones;
    struct cluster_node nodes[CLUSTER_NODES_MAX];
    /* Called to wait `ms` milliseconds; NULL: nanosleep(). The demo sets it to load_sleep(), so that its load keeps
     * running during waits. */
    void (*sleep_ms)(void *user, unsigned ms);
    void *user;
};

/* Creates the directory `dir`, and in it the data directories of `count` nodes in `zones` zones. `dir` must not exist
 * yet; NULL: a new directory below $TMPDIR or /tmp. Returns CLI_OK, or prints an error and returns the exit code. */
int cluster_make(struct cli *cli, struct cluster *c, unsigned count, unsigned zones,
                 const char *dir);
/* Starts one more node, which joins the running cluster and gets its store id from it. Returns
 * CLI_OK, or prints an error and returns the exit code. */
int cluster_add(struct cli *cli, struct cluster *c);
/* Returns the index of the node with this store; -1: there is none. */
int cluster_find(const struct cluster *c, uint64_t store);
/* Starts node `i` and waits until it answers. Returns CLI_OK, or prints an error with the node's
 * messages and returns the exit code. */
int cluster_start(struct cli *cli, struct cluster *c, unsigned i);
/* Sends a signal that ends node `i`, and waits until the process has exited. After 10 s also sends SIGKILL. Does
 * nothing if the node is not running. */
void cluster_end(struct cluster *c, unsigned i, int signum);
/* Writes the endpoints of all nodes, separated by commas. In a network partition the first one is a node that reaches
 * the PD leader, because clients try the first endpoint first. */
void cluster_endpoints(const struct cluster *c, char *out, size_t size);
/* Returns true if there are nodes on different sides of a network partition. */
bool cluster_is_partitioned(const struct cluster *c);
/* Makes every running node drop its messages to the nodes on other sides. Prints which nodes do not answer. */
void cluster_partition(struct cli *cli, const struct cluster *c);
/* Waits up to `ms` milliseconds until a node reports that it leads regions. Returns the index of the node; -1: there
 * was none. */
int cluster_wait_for_any_leader(const struct cluster *c, unsigned ms);
/* Returns true if the admin command region.check reports no problem. `*regions` is the number of
 * regions. */
bool cluster_is_whole(const struct cluster *c, double *regions);
/* Stops all nodes, and removes the directory unless `keep` is set. */
void cluster_finish(struct cluster *c, bool keep);
