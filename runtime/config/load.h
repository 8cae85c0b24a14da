/* Converts the text of a config file to struct config, and struct config to a tree of values. */
#pragma once

#include "base/buf.h"
#include "base/err.h"
#include "base/value.h"
#include "config/cgroup.h"
#include "config/config.h"

enum { CONFIG_TEXT_MAX = 1 << 20 }; /* bytes of a config file */

struct config_flag {
    struct bytes name; /* without the dashes before it */
    const char *value; /* NULL: it has none */
};

/* All that decides the options of a node. A later field wins over an earlier one. */
struct config_sources {
    struct config_cgroup cgroup;    /* for the defaults of memory and threads */
    struct bytes text;              /* of the file */
    const char *name;               /* of the file, in messages */
    const char *const *environment; /* like environ; NULL is allowed */
    const struct config_flag *flags;
    size_t flag_count;
};
/* Runs `text` in the sandbox for scripts, checks the returned table, and converts it to `ret`. Each option is checked
 * against the schema. If all are valid, the rules between options are checked too.
 *
 * On failure `e` has the first mistake, such as "node.lua:4: limits.frame_max: 1KiB is too small; the least is 5MiB".
 * All mistakes are appended to `report`, each in one line; the caller frees it, and NULL is allowed.
 * ERR_INVALID_ARGUMENT: an option is wrong; ERR_SCRIPT: the text is not Lua, or raised an error; ERR_TOO_LARGE: it has
 * more than CONFIG_TEXT_MAX bytes, and `report` gets nothing.
 * A mistake in a variable or flag begins with its name. On success `report` gets warnings. */
MUST_USE err_t config_load(const struct config_sources *sources, struct config *ret,
                           struct buf *report, struct err *e);

/* Changes one option in the config of a running node: config_change(c, "region.reads_max", "1000", &e). `text` is the
 * value as in a config file, but without quotes: "64MiB", "20". ERR_INVALID_ARGUMENT: there is no such option, the
 * value is not allowed, or the option is only read when a node starts (it is not `live` in the schema). */
MUST_USE err_t config_change(struct config *config, const char *name, const char *text,
                             struct err *e);

/* Returns a config as a tree: every option with its value, in the unit of its field (bytes, ms, s). The caller frees
 * it. */
struct value *config_load_tree(const struct config *config);
/* Returns the value of an option, such as "log.level", in a tree of options; NULL: there is no such option. */
const struct value *config_load_find(const struct value *tree, const char *name);
/* Returns policy.params as a tree: script -> name -> value. The caller frees it. */
struct value *config_load_params(const struct config *config);
/* Return config/schema.lua, as text and as a tree. The caller frees the tree. */
struct bytes config_load_schema_text(void);
MUST_USE err_t config_load_schema(struct value **ret, struct err *e);
