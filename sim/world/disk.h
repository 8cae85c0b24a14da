/* A simulated disk, kept in memory. Its seed decides what a crash loses and which faults occur.
 *
 *   process writes ──> current    what a process reads                    survives a kill
 *                       │ unsynced operations, in their order             a power cut may lose any of them
 *   sync, dir_sync ──> durable    contents and names after a sync         survives a power cut
 *
 * A world is one simulated machine (world.h). A disk outlives the worlds that use it: run a world on it, crash the
 * disk, and open a new world on it.
 *
 *     struct sim_disk *disk = sim_disk_new(seed);
 *     struct sim_world *world = sim_world_new(seed, disk);
 *     ... storage_open(sim_world_env(world), ...) and work ...
 *     sim_disk_crash(disk, SIM_CRASH_RANDOM);        // first close or abandon what used it
 *     ... a new sim_world_new(seed + 1, disk), open again, check ...
 *
 * Effects: every write, sync, truncate, create, rename, remove, mkdir and dir_sync is an effect and has a number,
 * from 1. sim_disk_stop_at(n) stops the machine before effect n, so a loop over n tests a crash between every two
 * effects.
 *
 * A power cut never tears a sector of 512 bytes. Contents and names are separate: a sync of a new file does not make
 * its name durable, a dir_sync of its directory does. */
#pragma once

#include <stdio.h>

#include "base/buf.h"
#include "base/err.h"

enum { SIM_SECTOR = 512 };

struct sim_disk;

/* Returns an empty disk, which has only the root directory. Relative paths begin there too. Aborts when memory runs
 * out. */
struct sim_disk *sim_disk_new(uint64_t seed);
/* Returns an independent copy of the disk, with its unsynced operations, and with a random generator seeded by `seed`.
 * So a test can crash the same disk in many ways. Planned faults, fault rates, locks and open files are not copied. */
struct sim_disk *sim_disk_copy(const struct sim_disk *disk, uint64_t seed);
/* Frees the disk. Close the sim_world that uses it first. NULL is allowed. */
void sim_disk_free(struct sim_disk *disk);
/* Returns the number of files that were opened and not closed yet. */
size_t sim_disk_open_files(const struct sim_disk *disk);

/* ---- Crashes ---- */

enum sim_crash {
    SIM_CRASH_RANDOM, /* power cut: LOSE, PREFIX or SECTORS, at random */
    /* only the process ends: everything written stays, and unsynced data stays unsynced */
    SIM_CRASH_KILL,
    SIM_CRASH_KEEP, /* power cut after which all unsynced operations survive */
    SIM_CRASH_LOSE, /* power cut after which no unsynced operation survives */
    /* power cut: only the oldest unsynced operations of the disk survive, up to a random one, which may be torn */
    SIM_CRASH_PREFIX,
    /* Power cut: each sector keeps a random one of its versions since the last sync. Each unsynced name operation
     * (create, rename, remove, mkdir) survives with a chance of 1 in 2. */
    SIM_CRASH_SECTORS,
    SIM_CRASH_COUNT
};
/* Crashes the disk: discards what this kind of crash loses. Files that were open return ERR_IO from now on, their
 * locks are released. A disk that sim_disk_stop_at() has stopped works again. */
void sim_disk_crash(struct sim_disk *disk, enum sim_crash how);
/* Returns the number of effects so far. */
uint64_t sim_disk_effects(const struct sim_disk *disk);
/* Stops the machine before effect `n`: that effect and all later operations on this disk, reads too, return ERR_IO
 * and do nothing until sim_disk_crash(). 0: never. */
void sim_disk_stop_at(struct sim_disk *disk, uint64_t n);
bool sim_disk_stopped(const struct sim_disk *disk);
/* Returns the number of bytes in all files that are written and not yet synced. */
uint64_t sim_disk_unsynced_bytes(const struct sim_disk *disk);

/* ---- Faults ---- */

enum sim_fault {
    /* a write returns ERR_IO after writing a random prefix; a truncate returns ERR_IO and does nothing */
    SIM_FAULT_WRITE,
    SIM_FAULT_FULL, /* a write returns ERR_DISK_FULL after writing a random prefix */
    /* a sync returns ERR_IO; its data never becomes durable, though reads return it and the next sync succeeds */
    SIM_FAULT_SYNC,
    SIM_FAULT_LIE,  /* a sync or dir_sync returns ERR_OK and does nothing */
    SIM_FAULT_NAME, /* create, rename, remove, mkdir or dir_sync returns ERR_IO and does nothing */
    SIM_FAULT_READ, /* a read returns ERR_IO */
    /* a read returns data with one wrong bit, chosen at random; the data on the disk is intact */
    SIM_FAULT_FLIP,
    SIM_FAULT_STALL, /* a write, read, sync or name operation takes longer (sim_disk_set_stall_ns) */
    /* create, rename or mkdir returns ERR_DISK_FULL and does nothing: no inode is free */
    SIM_FAULT_INODE,
    /* an open, also the one inside dir_sync, returns ERR_RESOURCE_EXHAUSTED and does nothing */
    SIM_FAULT_DESCRIPTOR,
    SIM_FAULT_COUNT
};
const char *sim_fault_name(enum sim_fault fault);
/* Plans one fault. It occurs at the `nth` matching operation from now; 1: the next. An operation matches if the fault
 * can affect it and its path contains `path_part` (NULL: any path). Several faults may be planned. */
void sim_disk_plan_fault(struct sim_disk *disk, enum sim_fault fault, const char *path_part,
                         uint64_t nth);
/* Drops the planned faults that have not occurred yet. */
void sim_disk_cancel_faults(struct sim_disk *disk);
/* Sets the probability, in parts per million, that `fault` occurs at an operation that it can affect. 0: never. */
void sim_disk_set_fault_rate(struct sim_disk *disk, enum sim_fault fault, uint32_t per_million);
/* Exempts the paths that contain `path_part` from the faults of sim_disk_set_fault_rate(). `path_part` is borrowed;
 * NULL: no path is exempt. */
void sim_disk_spare(struct sim_disk *disk, const char *path_part);
/* Returns how many times this fault occurred. A test in which its fault never occurs proves nothing. */
uint64_t sim_disk_fault_count(const struct sim_disk *disk, enum sim_fault fault);
/* Returns how many times the disk crashed in this way. SIM_CRASH_RANDOM counts as the kind that it has chosen. */
uint64_t sim_disk_crash_count(const struct sim_disk *disk, enum sim_crash how);
/* Sets the capacity of the disk. A write that would exceed it returns ERR_DISK_FULL. 0 (the default): 1 TiB. */
void sim_disk_set_capacity(struct sim_disk *disk, uint64_t bytes);
/* While this is on, the disk reports at most 2 % of free space. No write fails because of it. */
void sim_disk_set_nearly_full(struct sim_disk *disk, bool on);
/* Leaves so many bytes of the capacity out of the size that the disk reports, as if their files were on another
 * disk. */
void sim_disk_hide(struct sim_disk *disk, uint64_t bytes);
/* Sets how much longer an operation takes with SIM_FAULT_STALL; the default is 1 s of virtual time. */
void sim_disk_set_stall_ns(struct sim_disk *disk, uint64_t ns);
/* Makes the disk slow: every sync of a file takes `ns` longer. The default is 0. */
void sim_disk_set_sync_delay(struct sim_disk *disk, uint64_t ns);

/* ---- Reading and damaging files ----
 *
 * Functions that change a file first make its unsynced operations durable. Then they change the current and the durable
 * content. */

/* Copies the current content to `ret`, which the caller frees. ERR_NOT_FOUND if there is no such file. */
MUST_USE err_t sim_disk_read_file(struct sim_disk *disk, const char *path, struct buf *ret);
/* Returns true if the current content of any file has these bytes: at most 64, and no zeros. */
bool sim_disk_contains(struct sim_disk *disk, struct bytes text);
/* Sets `offset` and `len` to the range of the file's last write, synced or not. Returns false if it was never
 * written. */
bool sim_disk_last_write(struct sim_disk *disk, const char *path, uint64_t *offset, uint64_t *len);
MUST_USE err_t sim_disk_overwrite(struct sim_disk *disk, const char *path, uint64_t offset,
                                  struct bytes src);
MUST_USE err_t sim_disk_flip_bit(struct sim_disk *disk, const char *path, uint64_t offset,
                                 unsigned bit);
MUST_USE err_t sim_disk_zero_bytes(struct sim_disk *disk, const char *path, uint64_t offset,
                                   uint64_t len);
MUST_USE err_t sim_disk_truncate_file(struct sim_disk *disk, const char *path, uint64_t size);
/* Removes the name from the current and the durable state, as if a directory block were lost. */
MUST_USE err_t sim_disk_remove_name(struct sim_disk *disk, const char *path);
/* Until sim_disk_return_files(), opening this file fails with `rc`, also under a new name. With ERR_NOT_FOUND so does
 * env_stat(). No byte changes. Does nothing if there is no such file. */
void sim_disk_withhold(struct sim_disk *disk, const char *path, err_t rc);
void sim_disk_return_files(struct sim_disk *disk);
