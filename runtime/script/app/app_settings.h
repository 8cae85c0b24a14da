/* The settings of an app decide what its keys and values look like. So they belong to the namespace, and outlive the
 * file that has named them. Each revision stores them among its files:
 *
 *   name           app.settings.lua
 *   text           all settings that have a value. Nodes of every release read them here, and backups keep them
 *   is_generated   true. Otherwise the item is as its author wrote it, and an earlier release has saved it
 *   source         the author's file, if there is one
 *   is_strict      likely mistakes are errors (mistakes.c)
 *   guarded        in a strict revision, the names of the tables whose keys no plain write may change
 *
 * A setting that the author's file does not name is on at the first push, and later stays as it is. */
#pragma once

#include "script/app.h"

struct script_app_change {
    const struct value *before; /* the files of the last revision that had any; NULL: unknown */
    bool is_push;               /* else a rollback or a restore, whose code has run before */
    bool is_first;              /* the namespace has had no revision */
};

/* Puts the item of the settings into `files`, a list of { name, text }. Appends to `kept`, which may be NULL, the
 * settings that stay off although `files` does not name them. Errors as for script_app_open(). */
MUST_USE err_t script_app_settings_store(struct value *files,
                                         const struct script_app_change *change,
                                         const struct script_app_limits *limits, struct buf *kept,
                                         struct err *e);
/* Returns true if a push would make errors of mistakes that these files of a revision may make. */
bool script_app_settings_are_lenient(const struct value *files);
