/* Shared by the files of an app's Lua state. */
#pragma once

#include "base/map.h"
#include "base/msgpack.h"
#include "sandbox/limit.h"
#include "script/app.h"

enum script_app_setting {
    SCRIPT_APP_EXACT_NUMBERS,
    SCRIPT_APP_LISTS_KEEP_NULLS,
    SCRIPT_APP_EXPLICIT_RANGES,
    SCRIPT_APP_SETTING_COUNT
};
/* Only an app from before the settings were stored has some unset. It behaves as if they were off, until that would
 * damage data: then the call fails. */
enum script_app_choice { SCRIPT_APP_UNSET, SCRIPT_APP_OFF, SCRIPT_APP_ON };

struct script_app {
    struct script_state *state;
    struct script_app_files *files;
    struct script_app_limits limits;
    uint64_t loaded_bytes; /* memory of the state between calls, without garbage */
    struct {
        int chunks;     /* module's name -> its compiled file */
        int procedures; /* name -> what app.c knows about it */
        int modules;    /* module's name -> what it has returned during this call */
        int tables;     /* what SCRIPT_APP_TABLES has returned, if that is sealed; else 0 */
        int tx, entries;
        int library, sealed_library; /* module's name -> what it has returned; its sealed copy */
        int library_globals;
        int nils;              /* a table -> the key at which it has lost a nil (nils.c) */
        int trusted_globals;   /* of lua/redis */
        int redis, redis_call; /* SCRIPT_APP_REDIS, and what runs redis.call(); 0: not loaded */
    } refs;                    /* in the registry */
    const void *tx;
    const char *snapshot_file; /* of some procedure with `snapshot = true`, in `files`; or NULL */
    lua_CFunction tonumber;    /* of the sandbox */
    struct buf packed, text;
    enum script_app_choice settings[SCRIPT_APP_SETTING_COUNT];
    bool is_strict; /* see app_settings.h */
    bool has_tables;
    struct map rounded; /* hashes of the run's rounded texts */

    struct script_app_run {
        struct script_app_call *call; /* NULL: the files are being loaded */
        err_t rc;                     /* the outcome, also of a Lua error that is on its way */
        bool has_left;                /* it has ended with `rc`, and the message in `error` */
        bool has_modules, waits, has_begun, has_returned;
        bool is_builtin;               /* the call is of SCRIPT_APP_REDIS */
        bool is_trusted;               /* lua/redis has `tx` now, and no procedure */
        struct script_app_room budget; /* its `memory_bytes` are all of the state */
        int line;                      /* where the procedure's function begins */
        size_t logged_bytes;
        uint64_t paused_at;       /* script_limit_pause(), while the draft works */
        uint64_t asked_at;        /* env_now() at the first native.spent() */
        bool was_revived;         /* by native.try() */
        bool has_changed_rounded; /* it has cut, changed or hashed a rounded whole number */
    } run;
    char place[LUA_IDSIZE + 16]; /* of the error: "file:line: ", or empty */
    struct err error;
};

static inline struct script_app *script_app_of(lua_State *L)
{
    return script_state_of(L)->app;
}
static inline struct bytes script_app_bytes(lua_State *L, int index)
{
    size_t len;
    const char *text = lua_tolstring(L, index, &len);
    return bytes_from(text, len);
}
static inline void script_app_push_bytes(lua_State *L, struct bytes b)
{
    lua_pushlstring(L, b.len > 0 ? (const char *)b.data : "", b.len);
}

/* ---- app.c ---- */

/* Like script_app_open(), but limits the time for compiling. */
MUST_USE err_t script_app_open_checked(struct script_app_files *files,
                                       const struct script_app_limits *limits,
                                       struct script_app **ret, struct err *e);
/* Pushes the function of `call->procedure`, and sets the call's flags. False: there is none. */
bool script_app_push_procedure(lua_State *L, struct script_app *app, struct script_app_call *call);
/* True if the run has ended for a cause that is not in the procedure, such as a lock, or too little room. */
bool script_app_must_run_again(const struct script_app *app);
/* Like lua_call() with all results, but an error ends the call: pcall() cannot catch it. `is_trusted` holds only
 * while the function runs. */
void script_app_call_or_leave(lua_State *L, struct script_app *app, int argument_count,
                              bool is_trusted);

/* ---- library.c. `name` is the index of a module's name. False: there is none, and nothing is pushed ---- */

#define SCRIPT_APP_LIBRARY "flotilla/" /* before the names of its files, in errors */
void script_app_library_open(lua_State *L, struct script_app *app); /* after the globals */
bool script_app_library_push(lua_State *L, int name);
bool script_app_library_push_sealed(lua_State *L, int name);
void script_app_library_push_name(lua_State *L, struct bytes procedure); /* of its module */
/* Pushes the text of 'flotilla.show' for the value at `index`. That costs the call no instructions. */
void script_app_library_show(lua_State *L, int index);

/* ---- app_settings.c ---- */

#define SCRIPT_APP_SETTINGS "app.settings.lua" /* no module can have this name */
void script_app_read_settings(lua_State *L, struct script_app *app, struct bytes text);
bool script_app_is_strict(const struct value *files);
void script_app_copy_guarded(const struct value *files, struct value *ret);

/* ---- mistakes.c ---- */

void script_app_mistakes_open(lua_State *L); /* adds to the table `native`, on top of the stack */
/* Raises an error in a strict app. Otherwise it tells traces, and changes nothing else, not even the budget. */
void script_app_report_mistake(lua_State *L, const char *text);
/* The same for a refusal without a reason. The results of a procedure are the stack from `first` on. */
void script_app_check_refusal(lua_State *L, int first);

/* ---- rounded.c ---- */

void script_app_note_rounding(lua_State *L, int index); /* as script_state.spell */
void script_app_refuse_rounded(lua_State *L, struct script_app *app, struct bytes key,
                               struct bytes value);
/* Returns true if this run must fail rather than round a whole number that it reads from a text. */
bool script_app_refuses_rounding(const struct script_app *app);
/* Ends the call if a write has a number that this run has rounded. */
static inline void script_app_check_digits(lua_State *L, struct script_app *app, struct bytes key,
                                           struct bytes value)
{
    if (app->rounded.count > 0)
        script_app_refuse_rounded(L, app, key, value);
}

/* ---- nils.c ---- */

/* Adds a global to the table on top of the stack. */
void script_app_nils_open(lua_State *L, struct script_app *app);
void script_app_note_nil(lua_State *L, int table, int key); /* indexes from the bottom */
/* Replaces `out` with a source that compiles like `text`, and whose lists note a nil at their end. */
void script_app_wrap_lists(struct bytes text, struct buf *out);

/* ---- duplicate.c ---- */

/* If the table at `index` is the error of a duplicate, appends what script_app_take_duplicate() takes. */
void script_app_put_duplicate(lua_State *L, int index, struct buf *out);

/* ---- digits.c ---- */

void script_app_digits_open(lua_State *L);      /* adds a global to the table on top of the stack */
void script_app_spell(lua_State *L, int index); /* as script_state.spell */
/* Replaces `out` with a source that compiles like `text`, and in which `..` keeps all digits. */
void script_app_wrap_operands(struct bytes text, struct buf *out);

/* ---- revision.c ---- */

void script_app_revision_open(lua_State *L); /* adds functions to the table on top of the stack */

/* ---- native.c ---- */

void script_app_native_open(lua_State *L); /* pushes the table `native` */

/* ---- redis.c ---- */

void script_app_redis_open(lua_State *L); /* pushes the table `redis` */
int script_app_redis_load(lua_State *L);  /* sets refs.redis and refs.redis_call */

/* ---- plain_sets.c ---- */

/* Runs a call of lua/redis, and sets its results. False: it has written nothing, and Lua must run it. */
bool script_app_run_plain_sets(lua_State *L, struct script_app *app);

/* ---- blocks.c, heads.c, replies.c: functions of 'redis.native' ---- */

int script_app_pass_on(lua_State *L);
int script_app_find_part(lua_State *L);
int script_app_scan_heads(lua_State *L);
int script_app_write_strings(lua_State *L);
int script_app_write_reply(lua_State *L);
int script_app_write_rows(lua_State *L);
int script_app_to_strings(lua_State *L);
size_t script_app_reply_max(lua_State *L);
void script_app_refuse_reply(lua_State *L); /* raises the error for a larger one */

/* ---- bits.c, hyperloglog.c, records.c: add their functions to 'redis.native', which is on top of the stack ---- */

void script_app_bits_open(lua_State *L);
void script_app_hyperloglog_open(lua_State *L);
void script_app_records_open(lua_State *L);
double script_app_score_of(const uint8_t code[8]); /* reads the field `d` of a record */

/* ---- globals.c ---- */

/* Replaces the sandbox's globals with the read-only ones of an app. */
void script_app_globals_open(lua_State *L, struct script_app *app);
/* Replaces the table on top of the stack with an object that has its fields, and cannot be changed. */
void script_app_seal(lua_State *L, const char *name);
/* Sets app->place to the line of Lua that is running, outside of lua/redis. Allocates nothing. */
void script_app_locate(lua_State *L, struct script_app *app);
/* Raises an error that begins with that line. Unlike luaL_error(), it also finds it behind pcall(). */
[[noreturn]] void script_app_raise(lua_State *L, const char *format, ...) PRINTF_LIKE(2, 3);

/* ---- tx.c ---- */

uint64_t script_app_now_ms(struct script_app *app);            /* tx.now */
void script_app_tx_open(lua_State *L, struct script_app *app); /* pushes `tx` */
struct script_app_page {
    const struct txn_item *items; /* valid until the call next uses its draft */
    size_t count;
    bool has_bytes_max, is_cut; /* the range has `bytes`; they were reached */
};
/* Does the scan of tx:scan(), whose two arguments are on the stack. Drops all others. */
struct script_app_page script_app_scan(lua_State *L);
/* Returns the delay at `index`, a number or a duration, in milliseconds. */
uint64_t script_app_delay_at(lua_State *L, struct script_app *app, int index);
/* native.schedule(): only the library may schedule its procedures. An app may have the name of a timer's procedure from
 * a caller who lacks the right to them. */
int script_app_schedule_built_in(lua_State *L);
/* native.put() and native.delete(): only the library may change the keys of a table with indexes. */
int script_app_put_built_in(lua_State *L);
int script_app_delete_built_in(lua_State *L);
int script_app_exempt(lua_State *L); /* txn_draft_exempt() */
/* Ends the call with `rc` and the message in app->error. pcall() cannot catch that. */
void script_app_leave(lua_State *L, struct script_app *app, err_t rc);
/* Ends the call, or raises an error table, unless `rc` is ERR_OK. The message is in app->error. */
void script_app_check_draft(lua_State *L, struct script_app *app, err_t rc);
/* Returns the code of the error table at `index` if a method of `tx` has raised it, else ERR_CALL_FAILED. */
err_t script_app_tx_code(lua_State *L, int index);

/* ---- trace.c ---- */

/* Replaces `stack` with a line for each running function of Lua. Raises no error. */
void script_app_note_stack(lua_State *L, struct buf *stack);

/* ---- i64.c: whole numbers from -2^63 to 2^64 - 1 ---- */

__extension__ typedef __int128 script_integer;
enum { SCRIPT_INTEGER_ROOM = 24 };
/* Adds i64 and tonumber to the table on top of the stack. */
void script_integer_open(lua_State *L, struct script_app *app);
/* True for an i64, a u64, and a whole number within 2^53. */
bool script_integer_from(lua_State *L, int index, script_integer *ret);
/* Pushes a number if `x` is within 2^53. */
void script_integer_push(lua_State *L, script_integer x);
struct bytes script_integer_text(script_integer x, char room[SCRIPT_INTEGER_ROOM]);

/* ---- values.c. All may raise Lua errors ---- */

struct script_app_keys {
    size_t count;
    lua_Number highest; /* infinite unless all are whole numbers from 1 */
    int odd_type; /* of one that is no number or string, and if possible no boolean; or LUA_TNIL */
};
struct script_app_keys script_app_survey(lua_State *L, int index); /* the keys of a table */
void script_app_push_pairs(lua_State *L, int index);               /* the iterator of pairs() */
/* Charges `n` instructions, and `len` bytes that app->text is about to get. It may not outgrow the state's memory. */
void script_app_charge_text(lua_State *L, uint64_t n, size_t len);
void script_app_msgpack_open(lua_State *L); /* pushes the table `msgpack` */
/* Replaces `out` with the MessagePack array of the `count` values from the index `first` on. */
void script_app_pack(lua_State *L, int first, int count, struct buf *out);
/* Pushes the first value of `in`, which msgpack_skip() has accepted, and advances `in`. */
void script_app_unpack(lua_State *L, struct bytes *in);
int script_app_decode_if_valid(lua_State *L); /* a function of the table `native` */
/* Marks the table on top of the stack as a map, though it may look like a list. */
void script_app_mark_map(lua_State *L);
/* The list on top of the stack has arrived with `count` elements, of which `nulls` have left no trace in it. */
void script_app_mark_list(lua_State *L, uint32_t count, uint32_t nulls);
/* Pushes a list of { key, value, version }. */
void script_app_push_rows(lua_State *L, const struct txn_item *items, size_t count);
/* Such a row gets its version when that is read. Call this before you list the fields of the value at `index`. */
void script_app_complete_row(lua_State *L, int index);

/* ---- json.c ---- */

void script_app_json_open(lua_State *L); /* pushes the table `json` */
/* Appends a finite number as text that is read back as the same number. */
void script_app_number_text(double x, struct buf *out);

/* ---- cjson.c, cmsgpack.c: functions of 'redis.native' ---- */

int script_app_cjson_encode(lua_State *L);
int script_app_cjson_decode(lua_State *L);
int script_app_cmsgpack_pack(lua_State *L);
int script_app_cmsgpack_unpack(lua_State *L);
