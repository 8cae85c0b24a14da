/* Another simulated cluster, on which `flotilla restore` reads the repository: as a standby, or for a point in time.
 *
 *   --follow --> --promote --+
 *                            +--> held just before RestoreEnd: its rows are compared --> exits with 0, and serves
 *   --at TIME ---------------+
 *
 * Its nodes crash, its regions split, merge and move, its PD leader changes, and the command is killed and run again.
 *
 * 1. Under their final names, the namespaces have exactly the rows of the stamp that the command claims.
 * 2. A standby serves none of them before, and old requests that arrive late or again change nothing.
 * 3. A standby that could be promoted once can be promoted without its repository, and never goes back. */
#pragma once

#include "chain.h"
#include "program.h"

#define SITE_REPOSITORY  SIM_PROGRAM_ROOT "repository"
#define SITE_RESTORE_KEY SIM_PROGRAM_ROOT "restore.key"

enum { SITE_SENT_MAX = 4, SITE_UNSENT_MAX = 2, SITE_LATE_MAX = SITE_SENT_MAX + SITE_UNSENT_MAX };

struct site {
    uint64_t stamp;                        /* of its rows, as the command says; 0: it has none */
    bool was_promotable;                   /* as the command has said */
    uint64_t faults_until, restarts_until; /* true time; the owner may change these */

    /* private */
    struct side_load load; /* for requests to the cluster */
    struct chain *chain;
    struct sim_runner runner;
    struct sim_program *program;
    char options[80];
    uint64_t start_at; /* true time */
    unsigned failures; /* of the command, since the faults have ended */
    enum { SITE_FILLING, SITE_HELD, SITE_ENDING } state;
    uint32_t
        ids[SIDE_NS_LAST + 1]; /* that the namespaces of the first cluster have here; 0: none */
    struct buf late[SITE_LATE_MAX]; /* requests that were sent, and then those that were not */
    uint64_t sent, unsent;
};

/* Starts the cluster, at the time of the chain's cluster. */
struct site *site_new(struct chain *chain, struct sim_files *files);
/* Runs `flotilla restore` with these options, and again whenever it ends. An earlier command keeps running. */
void site_restore(struct site *s, const char *fmt, ...) PRINTF_LIKE(2, 3);
/* Runs the cluster up to the time of the chain's cluster. Call it several times a second. NULL is allowed.
 * `is_suspended`: the command waits meanwhile. */
void site_advance(struct site *s, bool is_suspended);
/* Runs both clusters until the command has ended, and checks the result. The owner calls site_advance(). */
void site_complete(struct site *s);
void site_free(struct site *s); /* NULL is allowed */
