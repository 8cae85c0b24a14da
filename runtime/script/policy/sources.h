/* The source files of a bundle: the user's own files, laid over the shipped ones, which are embedded in the program.
 *
 *   own        rules/eu.lua   split.lua
 *   shipped                   split.lua   pd.lua   lib/round.lua ...
 *   sources    rules/eu.lua   split.lua   pd.lua   lib/round.lua ...      an own file replaces the shipped one
 *
 * An own file may have a shipped name by accident: it was written before that file was shipped. So it replaces the
 * shipped one only if it is meant to (script_is_replacement()). Otherwise both stay, and each side loads
 * its own:
 *
 *   sources    slow.lua   (shipped)/slow.lua ...
 *
 * A replacement may be a copy from an earlier release. For the modules that decide, the shipped file stays too, and the
 * own one inherits from it what it lacks (lua/lib/inherit.lua):
 *
 *   sources    split.lua   (base)/split.lua ...
 *
 * A full copy has its own pd.lua, admin.lua and console.lua. It gets no shipped files: it may be of another version.
 *
 * The files never change, because bundles, consoles and admin verbs on several threads share them. Each of these owners
 * holds a reference. */
#pragma once

#include <lua.h>

#include "base/buf.h"
#include "base/embed.h"
#include "base/err.h"
#include "base/value.h"
#include "env/env.h"

enum {
    SCRIPT_FILES_MAX = 2000,     /* own files */
    SCRIPT_FILE_MAX = 512 << 10, /* bytes of a file */
    SCRIPT_BUNDLE_MAX = 4 << 20, /* bytes of all own files */
    SCRIPT_FOLDERS_MAX = 4,      /* how deep folders may be nested */
};

struct script_sources;

/* Reads all scripts in `dir` and its folders, and lays them over the shipped ones. Symbolic links are followed. The
 * folders spec/ and types/ (stubs for editors) and names that begin with a dot are left out. ERR_SCRIPT: the folder
 * is empty. ERR_NOT_FOUND, ERR_TOO_LARGE, ERR_IO: the message names the file. */
MUST_USE err_t script_sources_read(struct env *env, const char *dir, struct script_sources **ret,
                                   struct err *e);
/* Returns true if `path` is a folder, or a symbolic link to one. */
bool script_sources_is_folder(struct env *env, const char *path);
/* Returns true if the folder has the three files that make it a full copy. */
bool script_sources_has_full_copy(struct env *env, const char *dir);
/* Sets `ret` to the own files: a list of { name, text }. */
void script_sources_export(const struct script_sources *s, struct value *ret);
/* Lays the files of such a list over the shipped ones. `files` may be NULL. ERR_DATA_LOSS: it is no such list. */
MUST_USE err_t script_sources_import(const char *origin, const struct value *files,
                                     struct script_sources **ret, struct err *e);
/* Returns the embedded files. If `override` is not NULL, the file with this name has the content `text` instead; if
 * there is no such file, it is added. */
struct script_sources *script_sources_embedded(const char *override, struct bytes text);
/* Returns the shipped files and these. */
struct script_sources *script_sources_with(const struct embedded_file *files, size_t count);
/* Adds a reference. NULL is allowed. */
struct script_sources *script_sources_retain(struct script_sources *s);
void script_sources_release(struct script_sources *s); /* removes a reference; NULL is allowed */

size_t script_sources_count(const struct script_sources *s);
/* Returns the name of file number `i`, such as "lib/args.lua". The files are sorted by name. */
const char *script_sources_name(const struct script_sources *s, size_t i);
struct bytes script_sources_text(const struct script_sources *s, size_t i);
/* Returns true if file number `i` is the user's, false if it is a shipped one. */
bool script_sources_is_own(const struct script_sources *s, size_t i);
/* Returns true if the file `name` is the user's, and no unchanged copy of a shipped one. */
bool script_sources_is_users(const struct script_sources *s, const char *name);
/* Returns true if the own file `name` has the name of a shipped file, but does not replace it. */
bool script_sources_is_namesake(const struct script_sources *s, const char *name);
bool script_sources_is_full_copy(const struct script_sources *s);
/* Returns the names of the .lua files that were skipped because they are not regular files (for example named pipes).
 * The names are separated by commas; "": there are none. */
const char *script_sources_skipped(const struct script_sources *s);
/* Returns "embedded", the directory, or the origin of an import. */
const char *script_sources_origin(const struct script_sources *s);
/* Returns the BLAKE2b-256 hash of names and contents, in hex. */
const char *script_sources_digest(const struct script_sources *s);
/* Finds a file by its name. `s` may be NULL. */
bool script_sources_find(const struct script_sources *s, const char *name, struct bytes *ret);

/* Pushes and returns the name of the module that shipped scripts mean by `module`. It is another name only if an own
 * file is a namesake. `s` may be NULL. */
const char *script_sources_push_shipped(const struct script_sources *s, lua_State *L,
                                        const char *module);
/* Pushes the name of the shipped module from which the own `module` inherits. False: there is none, and nothing is
 * pushed. `s` may be NULL. */
bool script_sources_push_base(const struct script_sources *s, lua_State *L, const char *module);
/* Returns true if the Lua function that has called the running C function is in a shipped file. */
bool script_sources_is_shipped_caller(const struct script_sources *s, lua_State *L);
/* Compiles a module: "lib.args" is the file lib/args.lua. Pushes the compiled function and returns 0; or pushes an
 * error text and returns non-zero: LUA_ERRRUN if there is no such file. */
int script_sources_load(const struct script_sources *s, lua_State *L, const char *module);
/* Pushes the sorted list of the modules in `folder` and below it: "rules" gives { "rules.eu", ... }. Raises a Lua error
 * if require() cannot load one of them because of its name. `s` may be NULL. */
void script_sources_push_modules(const struct script_sources *s, lua_State *L, const char *folder);
/* Compiles a text, with results like those of script_sources_load(). Errors begin with "name:12:" if `chunk` is
 * "@name". Bytecode is refused. */
int script_sources_compile(lua_State *L, struct bytes text, const char *chunk);
/* The same for a text that need not be UTF-8. */
int script_sources_compile_bytes(lua_State *L, struct bytes text, const char *chunk);
