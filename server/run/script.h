/* server/run/script.h - one Lua script at work. Private to server/run/.
 *
 * Each script gets a Lua state of its own, so none sees what another has left. It stops
 * at the first of three bounds: counted work (instructions, bytes, calls), processor
 * time, and memory. Library functions that could take long without any instruction or
 * allocation are measured before they are called (script_library.c).
 *
 * Threads:  one owner at a time.
 */
#ifndef KV_SERVER_RUN_SCRIPT_H
#define KV_SERVER_RUN_SCRIPT_H

#include <lauxlib.h>
#include <lua.h>

#include "server/run/run_parts.h"

struct script {
    struct run *run;
    struct kv_bytes text;  /* What the compiler has not read yet. */
    struct resp_args args; /* KEYS, then ARGV. */
    uint32_t keys_count;
    bool only_compiles;
    bool is_3;      /* redis.setresp(3) */
    lua_State *lua; /* NULL while it is made or closed. */
    struct kv_bytes
        json; /* What cjson is reading; it would leak if it got no memory. */
    size_t memory;
    uint64_t cpu_us;  /* When it began; 0: not looked yet. */
    uint64_t look_ms; /* Of the wall clock, when the processor's was looked at. */
};

/* ---- script.c ---- */

struct script *script_of(lua_State *lua);
/* Counts work; raises an error that no pcall holds up when the script is over. */
void script_spend(lua_State *lua, uint64_t work);
struct kv_bytes script_text(lua_State *lua, int index);

/* ---- script_redis.c ---- */

/* Pushes the table `redis`. */
void script_open_redis(lua_State *lua);
/* Writes the value on top of the stack as an answer. */
void script_answer(lua_State *lua, int depth);

/* ---- script_library.c ---- */

/* Fills the globals. */
void script_open_library(lua_State *lua);

/* ---- script_pattern.c ---- */

/* Steps that Lua's own matcher takes for the first match at or behind `from`, or with
 * `each` > 0 for all, and so many more for each one. More than `most` if it would take
 * more, or nest too deeply. */
uint64_t script_pattern_steps(struct kv_bytes pattern, struct kv_bytes text,
                              size_t from, uint32_t each, uint64_t most);

#endif
