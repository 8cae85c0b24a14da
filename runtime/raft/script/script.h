/* raft_script runs the commands of a text file on a Raft group, and prints their output or compares it with the
 * expected output. The format is that of etcd-io/raft's interaction tests (cockroachdb/datadriven).
 *
 *   script.c     parses a file: for each command its arguments, input lines, "----" and the expected output
 *   wire.c       owned copies of messages and entries
 *   nodes.c      a node: its log and storage, how it handles a Ready, its storage threads
 *   commands.c   what each command does to the nodes of the file
 *   print.c      text for messages, entries, configurations
 *   table.c      commands without nodes, for etcd's tests of quorums and configuration changes
 *   main.c       runs files; prints, compares or rewrites them */
#pragma once

#include "base/buf.h"
#include "raft/raft.h"

enum { ARGS_MAX = 16, VALUES_MAX = 32, NODES_MAX = 16 };

struct script_arg {
    char key[64];
    char value[VALUES_MAX][64];
    unsigned count; /* number of values in `key=a` or `key=(a, b)`; 0: `key` alone */
};
struct script_cmd {
    char name[64];
    struct script_arg args[ARGS_MAX];
    unsigned nargs;
    char *input;    /* the lines between command and "----", without blank lines around them */
    char *expected; /* the expected output */
    unsigned line;
};

/* A message with copies of the entries, the snapshot and the responses that belong to it. */
struct wire {
    struct raft_msg m; /* wire_msg() points `ents` and `snap` at the copies; `resp` is not used */
    struct raft_ent *ents;
    struct raft_snap snap;
    struct wire *resp;
    uint32_t nresp;
};
void wire_free(struct wire *w);
void wire_copy(struct wire *to, const struct wire *from);
void ents_free(struct raft_ent *ents, uint32_t n);
struct raft_ent ent_copy(const struct raft_ent *ent);

/* script.c */
/* Parses the next command, and advances the text position `*at` and the line number `*line` past it. Copies the text
 * that it reads to `echo`, except the expected output. Returns false at the end of the text. A syntax error ends the
 * program. */
bool script_next(const char **at, unsigned *line, struct buf *echo, struct script_cmd *cmd);
void script_cmd_free(struct script_cmd *cmd);
const struct script_arg *script_arg(const struct script_cmd *cmd, const char *key);
const char *script_value(const struct script_cmd *cmd, const char *key, const char *default_value);
unsigned long script_number(const struct script_cmd *cmd, const char *key,
                            unsigned long default_value);
bool script_flag(const struct script_cmd *cmd, const char *key);

/* commands.c */
struct script_nodes; /* the nodes of one script, and the messages between them */
struct script_nodes *nodes_new(bool no_jitter);
void nodes_free(struct script_nodes *env);
/* Runs one command and appends its output to `out`. Returns false for an unknown command. */
bool nodes_run(struct script_nodes *env, const struct script_cmd *cmd, struct buf *out);

/* table.c: like nodes_run(), for the commands `committed`, `vote`, `simple`, `enter-joint` and `leave-joint`. */
struct table;
struct table *table_new(void);
void table_free(struct table *table);
bool table_run(struct table *table, const struct script_cmd *cmd, struct buf *out);

/* print.c */
/* Appends formatted text to `out`. Ends the program if there is no memory. */
void say(struct buf *out, const char *fmt, ...) PRINTF_LIKE(2, 3);
void print_entry(struct buf *out, const struct raft_ent *ent);
void print_message(struct buf *out, const struct wire *w, const char *indent);
void print_snap(struct buf *out, const struct raft_snap *snap);
void print_progress(struct buf *out, const struct raft_peer_status *peer);
void print_conf(struct buf *out, const struct raft_conf *conf);
const char *role_name(enum raft_role role);
/* Parses a list of changes like "v1 l2 r3 u4": 1 becomes a voter, 2 a learner, 3 is removed, 4 is updated. Returns how
 * many there are. */
unsigned parse_changes(const char *text, struct raft_cc_one *ret);
int parse_type(const char *name); /* returns an enum raft_msg_type; -1: unknown */
