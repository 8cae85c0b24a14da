/* The file STORES in the data directory. It has the cached cluster metadata (pd/metadata.h), so that a node that
 * restarts finds the other stores, and serves requests before it has reached the PD leader.
 *
 *   stores_file_save() --> newer --> writing --> the file      one write at a time; the newest contents win */
#pragma once

#include "base/list.h"
#include "base/logger.h"
#include "config/config.h"
#include "env/env.h"
#include "pd/metadata.h"

/* A caller that waits until the metadata is saved. */
struct stores_file_wait {
    void (*done)(struct stores_file_wait *w, err_t rc, const struct err *e);
    struct list link;
};

struct stores_file { /* all fields are private */
    struct env *env;
    struct logger *log;
    struct env_lane *lane;
    char path[CONFIG_PATH_MAX + 16];
    struct env_job job;
    bool is_writing;
    /* `writing`: the contents that are being written. `newer`: the contents to write next; empty: none. */
    struct buf writing, newer;
    err_t rc; /* of the last write */
    struct err error;
    struct list waits; /* struct stores_file_wait */
};

/* `lane` runs the writes. Close it before stores_file_free(). */
void stores_file_init(struct stores_file *f, struct env *env, struct logger *log,
                      struct env_lane *lane, const char *data_dir);
void stores_file_free(struct stores_file *f);
/* Adds what the file has to `metadata`. A missing file is no error. */
MUST_USE err_t stores_file_load(const struct stores_file *f, struct pd_metadata *metadata,
                                struct err *e);
/* Saves a copy of `metadata` in the background. A failure is logged. */
void stores_file_save(struct stores_file *f, const struct pd_metadata *metadata);
/* Saves `metadata` at once. Blocks: call it before the event loop runs. */
MUST_USE err_t stores_file_save_now(const struct stores_file *f, const struct pd_metadata *metadata,
                                    struct err *e);
/* Returns true if the last stores_file_save() has succeeded. If it has failed, saves `metadata` again. */
bool stores_file_is_saved(struct stores_file *f, const struct pd_metadata *metadata);
/* Calls w->done once, when the last stores_file_save() has ended; perhaps before this function returns. */
void stores_file_wait(struct stores_file *f, struct stores_file_wait *w);
