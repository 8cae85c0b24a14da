/* The state of a run, shared by the files of this folder. */
#pragma once

#include <setjmp.h>

#include "base/duration.h"
#include "base/list.h"
#include "base/prng.h"
#include "promise.h"
#include "region/message.h"
#include "region/region.h"
#include "sim_check/history.h"
#include "sim_check/writes.h"
#include "sim_invariants/invariants.h"
#include "sim_storm/storm.h"
#include "sim_txn/tracker.h"
#include "sim_world/world.h"
#include "txn/limits.h"

#define PERCENT 10000 /* chances are given in parts per million (ppm) */

enum {
    STORM_FIRST_STORES = 3, /* stores with a replica of the first region at the start */
    STORM_STORES_MAX = 5,
    STORM_VOTERS_MIN = 3, /* of each region, in a run that loses a store or damages files */
    STORM_KEYS_MAX = 48,
    STORM_NAMES_MAX = 64, /* namespaces that a run tries to create */
    STORM_CLIENTS_MAX = 12,
    STORM_SLOTS = 12,    /* keys of exactly_once.c; each has one write at a time */
    STORM_BATCH_MAX = 6, /* writes of one request */
    STORM_REGIONS_MAX = 64,
    STORM_LANES = 5,        /* log, apply, read, bulk, drain */
    STORM_TXN_NS = 1000,    /* id of the transactional namespace; above those of system.c */
    STORM_PLANNED_MAX = 16, /* faults that are planned at the same time */
};

enum storm_fault {
    STORM_CRASH,
    STORM_CRASH_AT_EFFECT, /* a crash between two writes, syncs or renames of the disk */
    STORM_STOP,            /* a clean stop */
    STORM_FREEZE,          /* the whole machine hangs */
    STORM_STALL,           /* one job of a lane takes long */
    STORM_CUT,             /* messages between two stores are lost */
    STORM_ISOLATE,         /* messages from one store, to it, or both are lost */
    STORM_DISK_FULL,       /* little space is free, or no inode, or no file descriptor */
    /* writes, syncs, reads or name operations fail; then the machine is restarted */
    STORM_DISK_ERROR,
    STORM_CLOCK, /* the wall clock is wrong for some time, also after restarts */
    STORM_CRASH_ALL,
    STORM_FAULTS
};

/* Calls that concern a whole store (service.c). */
enum storm_service {
    STORM_PAUSE,        /* the store proposes no writes for some milliseconds */
    STORM_TRANSFER_ALL, /* it transfers all its leaderships to other stores */
    STORM_CHANGE_LIMITS,
    STORM_SERVICES
};

/* What has just happened on a store (aim.c). */
enum storm_moment {
    STORM_LOCKED,
    STORM_COMMITTED,  /* a primary key is marked as committed, and other keys are still locked */
    STORM_WRITTEN,    /* a key has changed, and the response or other keys may follow */
    STORM_ASKED,      /* a request has arrived */
    STORM_UNANSWERED, /* a response is lost, so its request may be repeated */
    STORM_RESHAPED,   /* a split or a merge is applied */
    STORM_MOMENTS
};

/* Why a store cannot lead for a long time (unfit.c). */
enum storm_fitness { STORM_FIT, STORM_CLOCK_AHEAD, STORM_ENGINE_HANGS };

/* What the seed has decided for the whole run. Fields that end with `ppm` are probabilities in parts per million. */
struct storm_draw {
    unsigned stores, keys, clients, regions_max;
    bool moves;           /* false: all regions stay on all stores, so they can merge at any time */
    bool loses_a_store;   /* a store is lost after the storm (lose.c) */
    bool unfit_stores;    /* stores are unfit to lead after the storm (unfit.c) */
    bool single_replicas; /* regions often have a single replica */
    /* the first store with the only voter of a region that gets a fault starts with a clock that is far ahead */
    bool starts_ahead;
    /* stores must find out themselves that a replica was removed, if another member can tell them */
    bool unaided;
    /* members fall behind by more than a log segment, and get the entries in large appends */
    bool backlogs;
    /* id of the only store whose snapshot files are damaged; 0: the run has no faults of damage.c */
    uint64_t damaged_store;
    uint32_t damage_ppm; /* probability that a start of that store finds a snapshot file damaged */
    uint64_t bad_block_every_ns; /* mean time between two steps of bad_blocks.c; 0: none */
    struct region_config region;
    uint32_t sessions_max; /* as in storage_config */
    uint64_t length_ns;    /* of the phase with faults */
    struct {
        uint64_t delay_max_ns, tail_max_ns;
        uint32_t tail_ppm, loss_ppm; /* some messages are much slower (tail), or lost */
        /* probability that a message to a store that is down waits until the store is up; otherwise the message
         * is lost */
        uint32_t held_ppm;
        bool in_order; /* messages from one store to another do not overtake each other */
        /* Stores with odd and even ids are in two zones. Until the calm phase, a message between them takes `far_ns`
         * longer, and each link carries `bytes_per_s`. 0: no distance, no limit. */
        uint64_t far_ns, bytes_per_s;
    } wire;
    struct {
        /* job_min_ns, job_max_ns: how long a job takes; late_max_ns: how much later than planned a job may begin */
        uint64_t job_min_ns, job_max_ns, late_max_ns;
        uint32_t late_ppm; /* probability that a job begins late */
        /* jobs may take `job_max_ns` in the calm phase too; false: they are fast in that phase */
        bool lasting;
    } lanes[STORM_LANES];
    uint32_t disk_stall_ppm;
    uint64_t disk_stall_ns;
    uint32_t value_max;             /* about the size of the largest value, in bytes */
    uint64_t think_max_ns;          /* longest pause of a client between two requests */
    uint64_t exactly_once_every_ns; /* mean time between two attempts of exactly_once.c; 0: none */
    uint64_t system_write_every_ns; /* mean time between two writes of system.c; 0: none */
    uint64_t other_keys_every_ns;   /* mean time until clients choose other keys; 0: never */
    uint64_t change_every_ns;       /* mean time between two steps of change.c */
    /* probability that such a step serves the current goal (storm.goal); other steps are random */
    uint32_t towards_goal_ppm;
    uint64_t scene_every_ns; /* mean time between two scenes (scene.c); 0: none */
    uint32_t late_ppm;       /* probability that a scene is about a late member */
    /* mean time between two random faults of a kind; 0: only planned faults of this kind occur */
    uint64_t fault_every_ns[STORM_FAULTS];
    uint64_t service_every_ns[STORM_SERVICES]; /* the same for the calls of service.c */
    uint32_t aim_ppm; /* probability that a fault is planned to hit a region while it changes */
    struct {          /* only in short storms (aim.c) */
        uint32_t moment_ppm[STORM_MOMENTS]; /* probability of a strike */
        uint32_t fault_ppm;                 /* that it is a fault of `faults` */
        uint32_t change_ppm;                /* that it changes a region otherwise */
        unsigned faults;                    /* a bit for each kind */
        uint32_t unanswered_ppm;            /* that a client loses a response */
    } aim;
    /* the longest time that a fault lasts, and the longest time that a machine is down */
    uint64_t fault_max_ns, down_max_ns;
    /* probability that a machine is down for 2 to 12 s, whatever down_max_ns is */
    uint32_t away_ppm;
    struct {
        unsigned clients, watchers; /* `clients` 0: the run has no transactions (txn.c) */
        unsigned callers;           /* of procedures; 0: none */
        unsigned values;            /* as in sim_txn_clients_new() */
        unsigned readers;           /* of snapshots; 0 without a history */
        uint32_t retention_s, history_s;
        bool switches_history;     /* it is off at first, and is turned on and off */
        uint32_t watch_page_bytes; /* the same on all nodes (limits.h) */
        uint64_t think_max_ns, timeout_max_ns;
        uint32_t sweep_max_ms; /* the longest `sweep.pause_ms` of a node */
    } txn;
};

struct storm_machine {
    struct storm *storm;
    uint64_t id;                  /* of its store, from 1 */
    struct sim_disk *disk;        /* outlives the processes */
    uint64_t heartbeat_ns;        /* when its node next learns the mode of the txn namespace */
    uint64_t history_since;       /* in the mode that its node has; each change raises it */
    struct storage_config config; /* each store has its own */
    uint64_t behind_max;          /* as in region_config */
    struct sim_world *world;      /* NULL: the machine is down */
    struct env *env;
    struct storage *storage;
    struct region_store *regions;
    struct node *node; /* NULL: it has none (node.c) */
    struct txn_limits txn_limits;
    uint64_t revision; /* of its node's app */
    /* What its node has been told of regions without a replica here. */
    struct storm_route {
        struct region_info info;
        uint8_t start[8], end[8];
        uint64_t until_ns;
    } routes[STORM_REGIONS_MAX];
    unsigned cut_links; /* a bit for each store to which its node's link is blocked */
    struct logger *log; /* NULL without a trace */
    struct env_timer wake;
    struct env_timer resume; /* ends a pause of its writes (service.c) */
    bool dead;               /* it has crashed or is down: its responses and messages are lost */
    uint64_t up_at_ns;       /* when it starts again, if it is down */
    /* until when its disk lacks space, inodes or descriptors; 0: it has lacked nothing lately */
    uint64_t shortage_until;
    bool is_full;             /* its disk has a small capacity now */
    bool full_noticed;        /* its store has reported this shortage */
    uint64_t io_errors_until; /* until when its disk has errors; 0: it has had none lately */
    /* the store has stopped because of the shortage or an error of the disk, and will be restarted */
    bool stopped;
    /* Its last start may have failed to restore a snapshot, and the regions have not settled since. Then the epochs of
     * its replicas are not checked (promises_check_epoch()). */
    bool start_was_hindered;
    /* It has started with a damaged snapshot file, and the regions have not settled since. So it may lack a region
     * that a merge needs. `missing_excused`: how many merges of the running store were excused for that. */
    bool may_lack_regions;
    uint64_t missing_excused;
    bool is_damaged;         /* its engine is, and storm_is_whole() has not seen it healed yet */
    bool may_fail_to_apply;  /* it cannot read rows of regions that have other replicas */
    bool has_flips;          /* its next reads of the log return wrong bits */
    bool has_met_wrong_rows; /* its store was running during storm_scene_copy_wrong_row() */
    /* what damage.c knows of its snapshot files */
    struct {
        bool exist;   /* the last start has found some, or could not tell */
        bool faulty;  /* some were damaged or delayed, and each start since then has found files */
        bool damaged; /* the same, but only for damage */
        bool removed; /* one was removed, so the log may name a file that no start finds */
    } files;
    bool files_wait; /* its starts find their snapshot files intact, but cannot open them at once */
    /* The store has stopped after a disk error, and has not started since the errors have ended. */
    bool may_have_panic_file;
    int64_t clock_error_ns; /* how far its wall clock is ahead */
    int64_t skew_ns;        /* the same without a fault */
    uint64_t clock_until;   /* when the clock is corrected; 0: it is right */
    uint64_t reached_ms;    /* the latest time to which a wrong clock may have raised its stamps */
    uint64_t booted_ns;
    uint64_t reshapes; /* splits and merges of its store that aim.c has noticed */
    bool is_alone;     /* its store has received no message since `booted_ns` */
    enum storm_fitness unfit;
    /* what storm_check_memory() has seen last */
    struct {
        uint64_t bytes;
        unsigned excesses; /* measurements in a row that were above the limits */
    } memory;
    /* the regions that its store must have after the next start (restart.c) */
    struct {
        uint64_t ids[STORM_REGIONS_MAX];
        unsigned count;
        /* A fault may have suspended a snapshot. While its file exists, a start may install that one first, and
         * suspend a newer one with the same keys. */
        bool unchecked;
    } replicas;
};

/* Kinds of requests. PUT and GET use raw keys, CAS and CAS_GET versioned ones. */
enum storm_kind { STORM_PUT, STORM_CAS, STORM_GET, STORM_CAS_GET, STORM_SCAN, STORM_KINDS };

/* A write of one key, within a request. */
struct storm_write {
    unsigned key;
    bool deletes;
    /* `number` identifies the write and is part of its value; `expected`: the version that a STORM_CAS expects */
    uint64_t number, expected;
    struct buf bytes; /* the body of the command */
};

/* A request of a client. */
struct storm_op {
    struct list node; /* storm.ops */
    struct storm_client *client;
    struct storm_machine *machine; /* where the request was sent; NULL: it waits to be sent again */
    struct env_timer arrive;
    enum storm_kind kind;
    bool arrived; /* the request has arrived at the store */
    /* the request is an exactly-once write that has no result yet: it is sent again until it has one */
    bool resend;
    unsigned tries;
    uint64_t called_ns, timeout_ns;
    unsigned key, end; /* the first key; for reads also the key after the last one */
    char start_text[8], end_text[8];
    bool down;             /* a scan from the last key to the first */
    uint64_t stale_ms, at; /* as in region_context */
    uint64_t stale_stamp;  /* a stale read must see all writes up to this stamp; 0: no stale read */
    uint64_t stale_called; /* writes_now() when the stale read was called */
    struct storm_write writes[STORM_BATCH_MAX];
    struct command commands[STORM_BATCH_MAX];
    struct bytes bodies[STORM_BATCH_MAX];
    unsigned count;
    struct buf value;              /* result of a GET or CAS_GET */
    uint64_t rows[STORM_KEYS_MAX]; /* result of a scan: numbers of writes; 0: no value */
    union {
        struct region_write write;
        struct region_read read;
        struct region_scan scan;
    };
};

struct storm_client {
    struct storm *storm;
    unsigned id;
    struct storm_op *op; /* NULL: the client is idle until `wake_ns` */
    uint64_t wake_ns;
    /* `seq`: number of its last exactly-once write; `hlc`: the newest stamp that it has seen */
    uint64_t seq, hlc;
    /* for each versioned key: the last version that the client has seen; 0: the key had no value */
    uint64_t versions[STORM_KEYS_MAX];
};

/* A key that only exactly_once.c writes, one write after the other. */
struct storm_slot {
    char key[8];
    uint64_t seq;      /* number of the write that has no result yet; 0: none */
    uint64_t last_seq; /* number of the last write with a result; 0: none */
    uint64_t version;  /* of the key after write `last_seq`; 0: the key has no value */
    unsigned attempts; /* attempts that have not ended */
};

/* What the writes of system.c have done to region 1. Nothing that was acknowledged may be lost. */
struct storm_system {
    struct storm_system_write *write; /* the one that is under way; NULL: none */
    uint64_t counted;                 /* acknowledged batches that raised the row "count" */
    uint64_t perhaps_counted;         /* batches that may have raised it */
    uint64_t window_end_ms; /* the highest acknowledged end of a window of the timestamp oracle */
    unsigned names;         /* namespaces that the run has tried to create */
    uint32_t namespaces[STORM_NAMES_MAX]; /* their ids; 0: the creation was not acknowledged */
};

/* A region, and the machine that leads it. `info.start` and `info.end` are borrowed from the store, and are
 * valid until the next turn of its event loop. */
struct storm_leader {
    struct storm_machine *machine;
    struct region_info info;
};

/* Lets a scene look at each message that is sent to `store`. The message is lost if `passes` returns false. */
struct storm_filter {
    bool (*passes)(struct storm_filter *filter, uint64_t store, const struct region_message *m);
};

struct storm {
    uint64_t seed;
    bool is_short;
    FILE *trace;
    struct invariants *invariants;
    struct storm_result *result;
    jmp_buf failed; /* storm_fail() jumps there */
    struct prng prng;
    struct sim_world *home; /* the clients' machine, which never fails */
    struct storm_draw draw;
    bool calm; /* no new requests, changes or faults are started */

    /* clock.c: how far stamps are ahead of the true time, and how far all clocks were set ahead for that reason */
    uint64_t stamps_ahead_ns, skipped_ns;
    bool clock_was_wrong;       /* that of any machine, at any time so far */
    int64_t clock_error_max_ns; /* the most that a clock was ahead so far */

    struct storm_machine machines[STORM_STORES_MAX];
    struct storm_machine *lost; /* stays down until its replicas are replaced; NULL: none */
    bool is_race;         /* the clients of txn.c race with each other, and strikes are rare */
    struct list messages; /* messages between stores that have not arrived yet */
    /* for each probe of unfit.c: a fit store has acknowledged it */
    bool probed[STORM_KEYS_MAX + 1 + TRACKER_KEYS];
    struct promises promises;
    /* [from][to]: until when messages from one store to the other are lost */
    uint64_t cut_until[STORM_STORES_MAX + 1][STORM_STORES_MAX + 1];
    /* [from][to]: the link stalls, and keeps its messages until this time */
    uint64_t stalled_until[STORM_STORES_MAX + 1][STORM_STORES_MAX + 1];
    /* [to]: messages to this store that are sent before this time arrive after it */
    uint64_t congested_until[STORM_STORES_MAX + 1];
    /* the messages of this region to this store are lost, those of other regions arrive; 0: none */
    struct storm_muted {
        uint64_t region, store;
    } muted;
    uint64_t heals_at_ns;        /* until then no leader learns that a member is damaged */
    bool lacks_whole;            /* the only whole replica of a region may be cut off, or hang */
    struct storm_filter *filter; /* belongs to the current scene; NULL: none */
    /* [from][to]: when the last byte has left a link with a limited bandwidth */
    uint64_t busy_until[STORM_STORES_MAX + 1][STORM_STORES_MAX + 1];
    /* [from][to]: arrival time of the message that was sent last */
    uint64_t arrival[STORM_STORES_MAX + 1][STORM_STORES_MAX + 1];

    struct storm_client clients[STORM_CLIENTS_MAX];
    struct list ops;
    struct storm_slot slots[STORM_SLOTS];
    uint64_t last_seq; /* number of the newest write of exactly_once.c */
    struct storm_system system;
    struct storm_txns *txns; /* NULL: the run has no transactions */
    struct {
        struct map by_id;
        uint64_t history_cut[TRACKER_KEYS]; /* as in sim_txn_host */
    } copies;
    bool has_nodes; /* stores that start get a node */
    /* The first key that clients use now, and how many they use. Often these are only a part of all keys, so that the
     * regions of the other keys get no requests and hibernate. */
    unsigned first_key, key_count;
    /* all reads go to this store, at the stamp of the newest write; NULL: no scene wants that */
    struct storm_machine *reader;
    bool quiet; /* clients begin no new requests, but repeat writes without a result */
    struct history *history;
    struct writes *writes;
    /* For each key: the read with the greatest stamp `at`, and when it returned. Writes that begin later must have
     * greater stamps. */
    struct {
        uint64_t at, returned_ns;
    } read_at[STORM_KEYS_MAX];
    uint64_t written_at[STORM_KEYS_MAX]; /* the stamp of each key's last acknowledged write */
    /* For each write, by its number. `exact`: the stamp of the write; 0: unknown. `read`: the lowest stamp of a read
     * that has returned the write; 0: none. */
    struct storm_stamps {
        uint64_t exact, read;
    } * stamps;
    uint64_t stamp_count;

    struct storm_leader leaders[STORM_REGIONS_MAX]; /* as of the last storm_leaders_find() */
    unsigned leader_count;
    uint64_t last_region, last_peer; /* the highest ids that were given to a region and a peer */
    uint64_t changes;                /* that have begun */
    uint64_t scene_ns;               /* when the next scene begins */
    /* what many steps of change.c work towards, until `until_ns` */
    struct {
        uint64_t region, until_ns;
        /* true: the region moves to `stores`, away from the store that leads it; false: it is merged with its right
         * neighbour */
        bool moves;
        unsigned stores; /* a bit set of store ids; 0: not chosen yet */
    } goal;
    /* the merge that was proposed last; until `until_ns`, change.c may split the region again at the same key */
    struct {
        uint64_t region, until_ns; /* region: the left one; 0: none */
        char key[4 + 8];           /* where the right region began */
        size_t key_len;
    } merged;
    /* Probability that a fault makes a snapshot late: the next leader sends newer entries to the receiver before the
     * snapshot has arrived (wire.c). 0 in most runs. */
    uint32_t late_snapshot_ppm;
    struct {
        uint64_t at_ns; /* 0: none */
        enum storm_fault fault;
        struct storm_machine *machine; /* NULL: any */
        uint64_t lasts_ns;             /* 0: random */
    } planned_faults[STORM_PLANNED_MAX];
    struct storm_aim {                 /* the next strike */
        struct storm_machine *machine; /* where its moment was; NULL: none is planned */
        enum storm_moment moment;
        unsigned key;
        uint64_t at_ns;
        bool has_resumed; /* a store has applied a step since the last one */
    } aim;
    struct { /* the replica at which sizes.c looks */
        struct storm_machine *machine;
        uint64_t region, looks, next_ns;
        struct storm_size {
            uint64_t version, applied, led_term, set_ns, other_commands;
            int64_t more_bytes, more_live, more_keys; /* than its rows have */
            bool may_have_locks, is_sampled;
        } last;
    } sizes;
};

/* ---- run.c ---- */

uint64_t storm_now(const struct storm *s); /* true time, ns */
void storm_run_for(struct storm *s, uint64_t ns);
/* Writes a line to the trace: the time, `who` (a machine, or a word such as "fault"), and the text. */
void storm_trace(const struct storm *s, const char *who, const char *format, ...) PRINTF_LIKE(3, 4);
/* Ends the run with the verdict STORM_FAILED. */
void storm_fail(struct storm *s, const char *format, ...) PRINTF_LIKE(2, 3)
    __attribute__((noreturn));

/* ---- draw.c ---- */

/* Draws all choices of the run. */
void storm_draw(struct storm *s);
void storm_draw_storage(struct storm *s, struct storage_config *ret);
uint64_t storm_random(struct storm *s, uint64_t lo, uint64_t hi); /* both included */
/* Like storm_random(), but the ranges lo to 2 lo, 2 lo to 4 lo and so on are equally likely. `lo` > 0. */
uint64_t storm_random_scaled(struct storm *s, uint64_t lo, uint64_t hi);
bool storm_chance(struct storm *s, uint32_t per_million);

/* ---- machine.c ---- */

void storm_machine_create(struct storm *s, unsigned i); /* also starts it, with a new store */
void storm_machine_crash(struct storm_machine *m, enum sim_crash how);
void storm_machine_stop(struct storm_machine *m); /* cleanly */
/* Called when all replicas are up to date: earlier faults of snapshot files excuse nothing from now on. */
void storm_machine_settled(struct storm_machine *m);
/* Ends the faults whose time is over, crashes the machines whose disk or store has stopped, and starts those that are
 * due. */
void storm_machines_update(struct storm *s);
bool storm_machine_is_up(const struct storm_machine *m); /* false also while it is frozen */
/* Chooses a random machine. Returns NULL if that machine is not up. */
struct storm_machine *storm_machine_random(struct storm *s);
/* Makes the machine run a turn of its event loop.
 * Call it after a region_*() call that does not come from a callback of this machine. */
void storm_machine_wake(struct storm_machine *m);
/* Sets how slow the lanes and the disk of the machine are: as drawn for the run, or faster in the calm phase. */
void storm_lanes_set(struct storm_machine *m);
/* Causes a shortage for `ns`. `kind` is SIM_FAULT_INODE, SIM_FAULT_DESCRIPTOR, or SIM_FAULT_FULL: then only `room`
 * bytes are free. */
void storm_disk_exhaust(struct storm_machine *m, enum sim_fault kind, uint64_t room, uint64_t ns);
/* Makes disk operations of a kind fail at random, for `ns` or until the calm phase. */
void storm_disk_add_errors(struct storm_machine *m, enum sim_fault kind, uint32_t per_million,
                           uint64_t ns);
/* Gives the next reads of a running store's log a wrong bit each, for `ns` or until the store stops. */
void storm_disk_flip_log(struct storm_machine *m, uint64_t ns);
enum sim_crash storm_crash_kind(struct storm_machine *m); /* returns a random kind */

/* ---- restart.c ---- */

/* Called before a store stops: records its replicas. */
void storm_restart_remember(struct storm_machine *m);
/* Called when the store has started again: fails the run if it lacks one of them. */
void storm_restart_check(struct storm_machine *m);

/* ---- clock.c ---- */

/* Called when a store has started. Fails the run if its stamps are further ahead than any clock explains. */
void storm_clock_check(struct storm_machine *m);
/* Called before a store stops: records for that check how far its stamps have come. */
void storm_clock_remember(struct storm_machine *m);
/* Sets the wall clock `error_ns` ahead of the true time, for `ns`. `ns` 0: until the next call. */
void storm_clock_set(struct storm_machine *m, int64_t error_ns, uint64_t ns);
/* Sets the wall clock of a machine that has just booted. */
void storm_clock_boot(struct storm_machine *m);
/* Called before a store receives a message or stops. A store that has received no message since its start may have
 * made stamps of the future with a wrong clock. If it has, records in `stamps_ahead_ns` how far ahead they are. */
void storm_clock_end_time_alone(struct storm_machine *m);
/* Returns true if the store, which must be up, has the only voter of a region. */
bool storm_has_only_voter(const struct storm_machine *m);
/* Sets all clocks ahead by `stamps_ahead_ns` in total, so that no recorded stamp is in the future any more. */
void storm_clock_skip_ahead(struct storm *s);

/* ---- hints.c ---- */

/* Decides whether the hints of the batch that promises_add() has just seen meet faults. */
bool storm_hints_are_hit(struct storm *s);
/* Gives a fault to `m`, if it has hints; it may then point into `room`. False: it must be removed from its batch. */
bool storm_hints_hit(struct storm *s, const struct region_batch_reader *batch,
                     struct region_message *m, struct buf *room);

/* ---- wire.c ---- */

/* Takes over a batch, which arrives after `ns`, out of order. */
void storm_wire_send_late(struct storm *s, uint64_t from, uint64_t to, struct buf *body,
                          uint64_t ns);
void storm_wire_send(void *machine, uint64_t store, struct buf *body); /* region_transport.send */
/* Drops the messages from one store to another for `ns`. `ns` 0 ends a cut. */
void storm_wire_cut(struct storm *s, uint64_t from, uint64_t to, uint64_t ns);
/* Called when the machine goes down: some messages on their way to it are held until it is up again, the others are
 * lost. `reset`: the other stores notice that their connections to it have ended. */
void storm_wire_down(struct storm_machine *m, bool reset);
/* Checks that the store's replicas keep the promises of their messages (promise.h). */
void storm_check_promises(struct storm_machine *m);
/* Delivers the messages that were held for the machine, which is up again. */
void storm_wire_up(struct storm_machine *m);

/* ---- client.c, op.c ---- */

/* Starts requests of idle clients. In the calm phase clients only repeat exactly-once writes without a result. */
void storm_clients_step(struct storm *s);
/* Chooses the keys that clients use from now on: all, or a few neighbours. */
void storm_clients_focus(struct storm *s);
/* Makes clients use only keys of this region. Returns false if the region has fewer than two keys. */
bool storm_clients_focus_on(struct storm *s, const struct region_info *region);
/* All idle clients write at once. No compare-and-swap among these writes is repeated, so a refusal is final. */
void storm_clients_write_now(struct storm *s);
/* Ends the requests that have not arrived at the machine yet: they are lost. */
void storm_ops_lost(struct storm_machine *m);
/* Sends the request, for the first time or again. It arrives at the store after a random delay. */
void storm_op_send(struct storm_op *op, struct storm_machine *to);
/* Adds a put or a delete of a raw key to the request. */
void storm_op_put(struct storm_op *op, unsigned key);
/* Adds a compare-and-swap of a versioned key. */
void storm_op_cas(struct storm_op *op, unsigned key);
/* Called when a request has ended: frees it. An exactly-once write without a result is kept, and sent again later. */
void storm_op_end(struct storm_op *op);
/* Waits until all requests of clients have ended. */
void storm_clients_finish(struct storm *s);
/* Reads all raw and all versioned keys. */
void storm_clients_read_all(struct storm *s);

/* ---- exactly_once.c ---- */

void storm_exactly_once_begin(struct storm *s); /* chooses the keys */
/* Sends a write, for the first time or again, if one is due. `step_ns`: time since the last call. */
void storm_exactly_once_step(struct storm *s, uint64_t step_ns);
/* Waits until all writes have a result, and checks that each of them was done once. */
void storm_exactly_once_finish(struct storm *s);

/* ---- system.c ---- */

/* Writes to region 1, if a write is due. `step_ns`: time since the last call. */
void storm_system_step(struct storm *s, uint64_t step_ns);
/* Checks that region 1 has lost no acknowledged write of system.c. */
void storm_system_check(struct storm *s);

/* ---- node.c, txn.c ---- */

void storm_node_open(struct storm_machine *m); /* its store has just started */
/* Blocks and restores the links between nodes, and tells those without blocked links that they are in touch. */
void storm_nodes_update(struct storm *s);
void storm_txns_begin(struct storm *s);
/* Gives the machine's node the newest revision of the app. */
void storm_txns_push(struct storm_machine *m);
/* Tells the node the present mode of the namespace, as the response to a heartbeat would. */
void storm_txns_heartbeat(struct storm_machine *m);
/* A response without changes. A node with an old mode gets none, because a real one would bring the new mode. */
void storm_txns_confirm_mode(struct storm_machine *m);
/* Called when a fault begins, or a change of a region. Does nothing in a run without transactions. */
void storm_txns_disturb(struct storm *s);
/* Makes a store report the changes that it applies. */
void storm_txns_observe(struct storm_machine *m);
/* Ends the load, and checks it. All faults must have ended. */
void storm_txns_finish(struct storm *s);
/* Checks what the stores have applied again since then, and frees the load. The stores must be down. */
void storm_txns_end(struct storm *s);

/* ---- copies.c ---- */

/* Called when a valid batch with an offer or a part of a snapshot arrives at the store. */
void storm_copies_arrive(struct storm_machine *m, struct bytes batch);
/* Called when the disk has become full. */
void storm_copies_lose_room(struct storm_machine *m);
void storm_copies_free(struct storm *s);

/* ---- history.c ---- */

void storm_key_text(unsigned key, char out[8]); /* for example "k07" */
/* The reverse of storm_key_text(). Fails the run if clients have no such key. */
unsigned storm_key_number(struct storm *s, struct bytes key);
/* Appends the value of a write to `out`. It contains the write's number. */
void storm_value_make(const struct storm *s, uint64_t number, struct buf *out);
/* Returns the number of the write that has written a value. Fails the run if no write has written exactly this
 * value. */
uint64_t storm_value_number(struct storm *s, struct bytes key, struct bytes value);
void storm_history_writes(struct storm_op *op, enum writes_outcome outcome);
void storm_history_read(struct storm_op *op, unsigned key, uint64_t number, uint64_t version);
/* Checks that the rows of a scan are from one moment. */
void storm_history_check_page(struct storm_op *op);
/* Checks that everything that clients have seen is linearizable. */
void storm_history_check(struct storm *s);

/* ---- change.c ---- */

/* Sets `leaders` and `leader_count` to the leaders of all regions. */
void storm_leaders_find(struct storm *s);
/* Returns the stores that have a peer of the region, as a bit set of store ids. */
unsigned storm_stores_of(const struct region_info *info);
/* Changes a region, or plays a scene. */
void storm_change_step(struct storm *s);
/* Changes the region that has this key of the tracker. Returns false if no change has begun. */
bool storm_change_at(struct storm *s, unsigned key);
/* Proposes a split of the region at the key. Returns false if that is refused. */
bool storm_change_split_at(struct storm *s, const struct storm_leader *l, struct bytes key);
/* The same, at one of the keys that clients use. */
bool storm_change_split(struct storm *s, const struct storm_leader *l);
/* Takes the next step to merge the region with its right neighbour. Call storm_leaders_find() first. */
void storm_change_merge(struct storm *s, const struct storm_leader *l);
/* Takes the next step to move the region to the stores `want`, a bit set of store ids, and away from all others. */
void storm_change_move(struct storm *s, const struct storm_leader *l, unsigned want);
/* Transfers to `store` the leadership of every region that has a replica there. */
void storm_change_leaders(struct storm *s, uint64_t store);
/* Makes the stores delete replicas that are no longer members of their region, as the placement driver does. With
 * `draw.unaided` it leaves out those that can find this out themselves. */
void storm_change_delete_removed(struct storm *s);

/* ---- scene.c ---- */

void storm_scene(struct storm *s); /* plays a scene, which takes some seconds */
/* Plays some scenes in the calm phase, and lets the regions settle after each. So no other fault disturbs a scene, or
 * hides what has gone wrong in it. */
void storm_scene_play_some(struct storm *s);
/* Crashes one store and starts it again, while no client sends requests. Often the store has a learner of a region
 * that hibernates. The regions must be settled. */
void storm_scene_restart_one(struct storm *s);
/* Plays the scene in which a crash undoes a snapshot on the store `draw.damaged_store`, which must not be 0. */
void storm_scene_undo_snapshot(struct storm *s);
/* Plays the scene in which a region is fenced, and its left neighbour leaves the store that leads it. Both regions have
 * a replica on `member`. */
void storm_scene_leave_fenced_region(struct storm *s, const struct storm_machine *member);

/* ---- scene_election.c, scene_idle.c, scene_member.c, scene_snapshot.c ----
 *
 * These scenes are played on settled regions. Call storm_fault_end_all() after each. */

/* Lets a member learn of a new term before it is asked for its vote in that term. It votes, and then crashes. */
void storm_scene_vote_late(struct storm *s, const struct storm_leader *l);
/* Gives the region a learner, and replaces the leader without these two noticing. Clients read from the learner. */
void storm_scene_read_beside_deposed(struct storm *s, const struct storm_leader *l);
/* Delays the last responses to a leader, and cuts it off. Clients read from it as soon as there is another leader. */
void storm_scene_respond_late(struct storm *s, const struct storm_leader *l);
/* Stops a leader, often with its clocks, while the answer to its last read is under way. When it resumes, it gets more
 * reads, and no messages of its group. */
void storm_scene_answer_late(struct storm *s, const struct storm_leader *l);
/* Gives a region four or five voters, of which its leader then reaches only one other. It must confirm no read. */
void storm_scene_answer_from_minority(struct storm *s);
/* Lets a leader log a split and win more elections, while its entries reach nobody. Then another leader changes the
 * region, and deletes so many entries that the first one needs a snapshot. */
void storm_scene_lead_in_vain(struct storm *s, const struct storm_leader *l);
/* Gives the region a learner, lets it hibernate, and then removes the learner, which gets no messages meanwhile. */
void storm_scene_remove_idle_learner(struct storm *s, const struct storm_leader *l);
/* Gives the region a learner, lets it hibernate, and then promotes the learner during a transfer that mostly fails. */
void storm_scene_swap_idle_voter(struct storm *s, const struct storm_leader *l);
/* Lets a member acknowledge entries of the next leader while it stores the last part of a snapshot. */
void storm_scene_overtake_snapshot(struct storm *s, const struct storm_leader *l);
/* The link to a near replica stalls when it has offered a stand-in, and delivers its messages after that has ended. */
void storm_scene_stall_copy(struct storm *s, const struct storm_leader *l);
/* Splits a region. One member misses the commit index, and another one skips the split with a snapshot of one half.
 * Often more changes and restarts follow. Then the leader is lost, in some runs for good. Fails the run
 * unless these two members serve both halves. */
void storm_scene_miss_split(struct storm *s, const struct storm_leader *l);
/* Merges three neighbours while the engine of a member hangs. Often the merged region is then split again, or leaves
 * the member, which often crashes in the end. */
void storm_scene_hang_during_merges(struct storm *s, const struct storm_leader *l);
/* Lets a member miss a merge, often also a new split, and so many entries that it needs snapshots. Often it then
 * crashes. */
void storm_scene_miss_merge(struct storm *s, const struct storm_leader *l);
/* In a run with a fragile store (damage.c): a crash undoes a snapshot, a split and a merge on that store. Its next
 * start cannot open the snapshot's file, so it repeats all three while it serves. */
void storm_scene_recover_late(struct storm *s, const struct storm_leader *l);
/* A member skips a split with two snapshots, and crashes. Its start cannot open the file of the left half, so it
 * suspends the snapshot of the right one. A second fault may come when that resumes. */
void storm_scene_resume_snapshot(struct storm *s, const struct storm_leader *l);
/* Splits a region, and moves a half away from a member whose reads are late, whose engine hangs, or which restarts. In
 * the last two cases the member then goes down. */
void storm_scene_leave_after_split(struct storm *s, const struct storm_leader *l);
/* Adds two learners at once, so that both need a snapshot in the same turn of their leader. */
void storm_scene_add_two_learners(struct storm *s, const struct storm_leader *l);
/* Gives a member a shortage until its log can take no more entries. Then mostly stops it cleanly. */
void storm_scene_fill_disk(struct storm *s, const struct storm_leader *l);

/* ---- scene_confirm.c ---- */

/* One replica of a settled region silently has a wrong row, and the region is copied. Restart all stores afterwards. */
void storm_scene_copy_wrong_row(struct storm *s);

/* ---- fault.c ---- */

/* Causes the planned faults that are due, and now and then a random one. `step_ns`: time since the last call; the
 * longer, the more likely a random fault. */
void storm_fault_step(struct storm *s, uint64_t step_ns);
/* Causes a fault on the machine, unless it is NULL or down. `lasts_ns` 0: the fault lasts for a random time. */
void storm_fault_inject(struct storm *s, enum storm_fault fault, struct storm_machine *m,
                        uint64_t lasts_ns);
/* Crashes a machine that is not down. It starts again after `down_ns`; 0: after a random time. */
void storm_fault_crash(struct storm_machine *m, uint64_t down_ns);
/* Called when a change of the region begins. Sometimes plans faults for the next `lasts_ns`, so that they interrupt the
 * change. */
void storm_fault_after_change(struct storm *s, const struct region_info *region, uint64_t lasts_ns);
/* Called when a store has offered a snapshot to a member that lacks log entries. Plans faults after which another
 * leader brings that member up to date before the snapshot has arrived. */
void storm_fault_after_offer(struct storm_machine *from, uint64_t to);
/* Ends all faults and begins the calm phase. */
void storm_fault_end_all(struct storm *s);

/* ---- aim.c ---- */

/* Called at each moment. `key`: of the tracker; TRACKER_KEYS: not known. It may end the current storm_run_for(). */
void storm_aim_moment(struct storm_machine *m, enum storm_moment moment, unsigned key);
/* Strikes if that is due. */
void storm_aim_step(struct storm *s);

/* ---- damage.c ---- */

/* Called before a store opens. Sometimes damages its snapshot files, or makes attempts to open them fail. Sets
 * `m->files`. */
void storm_damage_snapshots(struct storm_machine *m);

/* ---- sizes.c ---- */

void storm_sizes_check(struct storm *s);
/* For region_config.namespaces. */
void storm_sizes_namespaces(void *user, void (*each)(void *, const struct storage_namespace *),
                            void *arg);

/* ---- bad_blocks.c ---- */

/* Now and then damages a store. `step_ns`: time since the last call. */
void storm_bad_blocks_step(struct storm *s, uint64_t step_ns);
/* Fails the run if a damaged store can read a row that a whole one does not have at the same index. */
void storm_bad_blocks_check(struct storm *s);
/* Stops a store that has met damage. In the calm phase it meets all that it has. */
void storm_bad_blocks_update(struct storm_machine *m);
/* Returns true if the store has no bad block and no hole. */
bool storm_is_whole(struct storm_machine *m);
/* Damages two members of a settled region, and cuts off a third one for a while. */
void storm_scene_damage_two(struct storm *s);
/* Leaves a settled region with one replica, whose store then cannot open its engine for a while. */
void storm_scene_lose_only_replica(struct storm *s);
/* Leaves all regions with one replica. Then their stores cannot read some rows for a while, and must not stop. */
void storm_scene_fail_reads(struct storm *s);
/* Leaders with followers cannot read versioned rows. They must skip no write that the followers apply. */
void storm_scene_fail_shared_reads(struct storm *s);

/* ---- service.c ---- */

/* Now and then pauses the writes of a random store, transfers its leaderships or changes its limits. `step_ns`: time
 * since the last call; the longer, the more likely each of these is. */
void storm_service_step(struct storm *s, uint64_t step_ns);
/* Changes the limits of a store until it restarts, as region_store_change_limits() does. */
void storm_service_set_limits(struct storm_machine *m, struct region_config limits);
/* Stops the timer that ends a pause. Call it before the machine stops. */
void storm_service_stop(struct storm_machine *m);

/* ---- lose.c ---- */

/* Crashes the store, which stays down until storm_lose_end(). NULL: `draw.damaged_store`, or a random store if that is
 * 0. */
void storm_lose_store(struct storm *s, struct storm_machine *m);
/* Takes the next step to replace the replicas of the lost store. */
void storm_lose_replace(struct storm *s);
/* Returns how many of the regions in s->leaders have a peer on the lost store. */
unsigned storm_lose_regions_left(const struct storm *s);
/* Starts the lost store again, with its old data. */
void storm_lose_end(struct storm *s);

/* ---- unfit.c ---- */

/* Makes one or two stores unfit to lead, and begins some changes of regions. All other faults must have ended. */
void storm_unfit_begin(struct storm *s);
/* Runs until fit stores serve the regions. Fails the run if that takes too long, or if a store whose clock is wrong
 * accepts a leadership. */
void storm_unfit_check(struct storm *s);
/* Lets the stores recover. An engine may continue to hang for some minutes. */
void storm_unfit_end(struct storm *s);

/* ---- check.c ---- */

/* Checks that the regions of each store do not overlap, except for a region that is being merged. */
void storm_check_ranges(struct storm *s);
/* Checks that stores which lead no region keep no more log entries in memory than their limits allow. Finds nothing
 * unless it is called several times a second. */
void storm_check_memory(struct storm *s);
/* Returns true if the region accepts changes, that is, if no other change is under way. */
bool storm_accepts_changes(const struct storm_leader *l);
/* Runs until the regions have settled: they cover all keys, their replicas are in place and up to date, and no change
 * is under way. Fails the run if that takes too long; `when` is part of the failure's text. */
void storm_check_settles(struct storm *s, const char *when);
/* Returns how many snapshots the stores that are up have installed since their starts. */
uint64_t storm_check_count_snapshots(const struct storm *s);
/* Checks that all replicas of each region have the same rows. */
void storm_check_replicas(struct storm *s, const char *when);
/* Fails the run if a store has more files open than an idle store needs. The limit does not grow with the number of
 * regions. */
void storm_check_open_files(struct storm *s, const char *when);
/* Writes the regions of all stores to the trace. */
void storm_trace_regions(struct storm *s);
