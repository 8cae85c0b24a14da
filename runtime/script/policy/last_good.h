/* The last good scripts of a node: the file SCRIPTS in its data directory. It has the user's files of the last bundle
 * that the node has accepted from its folder, and the parameters with which they ran. A node whose folder is refused at
 * the start runs these, so that a wrong edit and a restart do not put other scripts in charge.
 *
 * The file is a packed value (base/value.h): { files = { { name, text }, ... }, params }. These functions block. */
#pragma once

#include "base/value.h"
#include "sources.h"

/* Saves the own files of `s` and `params` (may be NULL) durably, unless the file has them already. After an error or a
 * crash the file has either its old or its new content. */
MUST_USE err_t script_last_good_save(struct env *env, const char *data_dir,
                                     const struct script_sources *s, const struct value *params,
                                     struct err *e);
/* Reads the file. The caller frees `ret`. ERR_NOT_FOUND: nothing was saved. */
MUST_USE err_t script_last_good_read(struct env *env, const char *data_dir, struct value **ret,
                                     struct err *e);
/* Removes the file, if there is one. */
MUST_USE err_t script_last_good_remove(struct env *env, const char *data_dir, struct err *e);
