/* The files of a backup repository and its keys, in memory. Commands on several simulated clusters may share them. A
 * slash at the end of a path is ignored. */
#pragma once

#include "base/buf.h"

struct sim_file {
    char *path;
    struct buf content;
    uint64_t ms; /* when it was written, since 1970 */
};

/* {0} is empty. A folder is an empty file. */
struct sim_files {
    struct sim_file *items; /* sorted by path */
    size_t count, cap;
};

const struct sim_file *sim_files_find(const struct sim_files *f,
                                      struct bytes path); /* NULL: none */
void sim_files_write(struct sim_files *f, struct bytes path, struct bytes content, uint64_t ms);
/* Creates the folders up to the last slash. */
void sim_files_make_folders(struct sim_files *f, struct bytes path, uint64_t ms);
/* Appends NAME/BYTES/MS/ for each entry of a folder. */
void sim_files_list(const struct sim_files *f, struct bytes folder, struct buf *ret);
/* Returns false for a folder that is not empty. */
bool sim_files_remove(struct sim_files *f, struct bytes path);
void sim_files_free(struct sim_files *f);
