/* server/redis/eval/script.h - the execution of one Lua script. Private to
 * server/redis/eval/.
 *
 * A script is compiled in a Lua state of its own, and the output of lua_dump() is
 * cached under the whole text, not its hash. Scripts always run from that output, so
 * their work and memory do not depend on the cache. No other bytecode is loaded.
 *
 * The scripts of one top-level command, which has one user, share a Lua state. Each run
 * gets its own globals, library tables and string metatable. Runs have in common only
 * strings and functions, which a script cannot change without setfenv or debug. At most
 * SCRIPT_KEPT_BYTES of earlier runs count against a run's memory limit.
 *
 * A script stops at the first of three limits: counted work (instructions, bytes,
 * calls), CPU time and memory. Library functions that could run long without an
 * instruction or allocation are charged before they are called (script_library.c).
 *
 * Lua 5.1 interns every string and hashes at most 32 of its bytes. Creating n strings
 * that differ only in other bytes takes time proportional to n * n, which the counted
 * work does not show. C code that pushes strings in a loop must call script_poll().
 * string.gsub is interrupted only when it allocates, so a call whose captures all exist
 * already can overrun the CPU limit.
 *
 * Security. kvd links the system's Lua 5.1.5 and lua-cjson 2.1.0, which lack most fixes
 * that Redis made in its copies. These properties take their place; review the CVE
 * before changing one:
 *
 *   CVE-2014-5461   varargs  the system's Lua must carry the fix; Debian's does
 *   CVE-2025-46817  unpack   replaced by base_unpack()
 *   CVE-2025-49844  parser   no load or loadstring, and script_read() never calls Lua,
 *                            so no garbage is collected while the chunk name is set up
 *   CVE-2025-46819  lexer    a script has at most 1 MiB, far from an int's overflow
 *   CVE-2022-24834  cjson    the work limit bounds the input of cjson.encode; the
 *                            library's decoder is not used (script_json.c)
 *   CVE-2024-46981, CVE-2025-46818
 *                   state    no state outlives its top-level command; no newproxy,
 *                            getfenv, setfenv or collectgarbage
 *
 * Bytecode from clients is refused, and bit, struct and cmsgpack are absent.
 * --disable-scripts keeps all Lua code off a node.
 *
 * Threads: one owner at a time. */
#ifndef KV_SERVER_REDIS_EVAL_SCRIPT_H
#define KV_SERVER_REDIS_EVAL_SCRIPT_H

#include <lauxlib.h>
#include <lua.h>

#include "server/redis/eval/eval_internal.h"

struct script {
    struct eval *eval;
    const struct script_code *code; /* In the cache; NULL until it is compiled. */
    struct kv_bytes text;           /* What the compiler has not read yet. */
    struct resp_args args;          /* KEYS, then ARGV. */
    uint32_t keys_count;
    bool only_compiles, is_compiling;
    bool is_3;      /* redis.setresp(3) */
    lua_State *lua; /* NULL until the run begins. */
    size_t memory;
    size_t json_bytes; /* This run's lua-cjson buffer, which is part of `memory`. */
    uint32_t allocations, polls;
};

/* ---- script.c ---- */

struct script *script_of(lua_State *lua);
/* Charges work. If the script has failed, raises an error that pcall cannot stop. */
void script_spend(lua_State *lua, uint64_t work);
/* For loops in C: checks the limits like script_spend(), but only every few calls. */
void script_poll(lua_State *lua);
/* Returns whether `bytes` more fit into the memory limit; if not, the script fails. */
bool script_memory_check(struct script *s, size_t bytes);
struct kv_bytes script_text(lua_State *lua, int index);

/* ---- script_redis.c ---- */

/* Pushes the table `redis`. */
void script_open_redis(lua_State *lua);
/* Pops the value on top of the stack and writes it as a reply. */
void script_reply(lua_State *lua, int depth);

/* ---- script_library.c ---- */

/* Opens the libraries of a new state, as templates that no script can reach. */
void script_open_library(lua_State *lua);
/* Replaces the globals and the string metatable with new copies of the templates. */
void script_globals_new(lua_State *lua);

/* ---- script_json.c ---- */

/* Charges the work and memory that lua-cjson needs to encode the value on top of the
 * stack. Raises an error if they exceed the script's limits. The running
 * function's second upvalue is the library's table. */
void script_json_reserve(lua_State *lua);
/* cjson.decode. Its upvalues are cjson.null and the library's table. */
int script_json_decode(lua_State *lua);

/* ---- script_pattern.c ---- */

/* Returns the steps that Lua's matcher takes for the first match at or after `from`. If
 * `each` > 0, counts all matches and adds `each` per match. The result exceeds `most`
 * if matching would take longer or nest too deeply. */
uint64_t script_pattern_steps(struct kv_bytes pattern, struct kv_bytes text,
                              size_t from, uint32_t each, uint64_t most);

#endif
