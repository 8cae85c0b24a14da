/* Enforces the limits of a Lua state: memory, instructions, the watchdog (state.h), and the depth of C calls. */
#pragma once

#include "state.h"

enum { SCRIPT_BYTES_PER_INSTRUCTION = 16 }; /* work on this many bytes counts as one instruction */

/* ---- For state.c ---- */

/* The allocator of a state (lua_Alloc). `user` is its struct script_state. */
void *script_limit_allocate(void *user, void *block, size_t old_size, size_t size);
/* Makes Lua call the hook that checks the limits. Call it when a run begins, or continues (script_state_continue). */
void script_limit_begin(struct script_state *s);
/* Call it when a state becomes idle, and when it has given back its memory. */
void script_limit_end_turn(const struct script_state *s);
/* Returns the error text for s->breach: a constant, or a text in `out`. */
const char *script_limit_text(const struct script_state *s, char *out, size_t size);

/* ---- For C functions called from Lua ---- */

/* Charges `n` instructions to the budget, for the work of a C function. Raises a Lua error if a limit is exceeded, or
 * another thread has ended the run. */
void script_limit_charge(lua_State *L, uint64_t n);
/* Charges instructions for work on `len` bytes: one for every 16 bytes. */
void script_limit_charge_bytes(lua_State *L, size_t len);
/* Call it before the argument at `index` is read as a number, in a function with any number of arguments. They may all
 * be one long string of digits, which Lua parses each time. */
void script_limit_charge_digits(lua_State *L, int index);
/* The time between these two calls, such as that of a read, does not count for struct script_clock. */
uint64_t script_limit_pause(const struct script_state *s);
void script_limit_resume(struct script_state *s, uint64_t paused_at);
/* The Lua function guard(f, ...): like pcall(), but `f` gets only a quarter of the run's instructions. If it uses them
 * up, or the memory, the results are false, the error and true, and the run goes on. The limits of the run itself still
 * end it. */
int script_limit_guard(lua_State *L);
/* Raises a Lua error if C calls are nested too deep. C functions must call it before they call Lua. */
void script_limit_check_depth(lua_State *L);
