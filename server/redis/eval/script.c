/* server/redis/eval/script.c - EVAL: compiles a script and runs it within limits. */
#include "server/redis/eval/script.h"

#include "common/base/err.h"
#include "server/apply/fields.h"

enum {
    SCRIPT_HOOK_COUNT = 100, /* Instructions between two checks. */
    SCRIPT_POLL_COUNT = 32,  /* Allocations, or strings pushed, between two checks. */
    SCRIPT_WORK_INSTRUCTION = 8,
    SCRIPT_WORK_RUN = 4000,    /* Setting up a run, besides its allocations, */
    SCRIPT_WORK_RUN_BYTES = 8, /* and one unit per this many bytes of its text. */
    SCRIPT_WORK_SHA1 = 3,      /* Per byte. */
    SCRIPT_QUOTED_BYTES = 64,  /* Of a word quoted in an error. */
    SCRIPT_READ_BYTES = 256,   /* Source bytes compiled between two checks. */
    /* One instruction may traverse the largest string or table. The hook interval
     * shrinks so that at most this many bytes are traversed between two checks. */
    SCRIPT_HOOK_BYTES = 1024 * 1024,
    SCRIPT_LARGE_BYTES = 4096,      /* An allocation of this size triggers a check. */
    SCRIPT_KEPT_BYTES = 256 * 1024, /* A larger state is closed after its run. */
};

/* An entry of the cache, whose name is the script's text. */
struct script_code {
    struct eval_cache_item item;
    size_t len;      /* Of the output of lua_dump(). */
    uint8_t bytes[]; /* That output, then the text. */
};

/* A script that the batch has run with EVAL. */
struct script_source {
    struct script_source *next;
    struct kv_bytes text;
    char name[41]; /* "" until an EVALSHA needs it. */
};

/* ---- limits ---- */

struct script *script_of(lua_State *lua)
{
    void *s;

    (void)lua_getallocf(lua, &s);
    return s;
}

/* Raises the batch's work to the equivalent of its CPU time, so that all scripts of a
 * MULTI share one limit, and a slow script ends the batch. Reading the CPU clock is a
 * system call, so it is read only when the wall clock has advanced. */
static bool limits_check(struct script *s, uint64_t work)
{
    struct eval *r = s->eval;
    struct eval_clock *clock = &r->clock;
    const struct eval_world *w = r->world;
    uint64_t now_ms;

    if (w->cpu_us == NULL) {
        return eval_spend(r, work);
    }
    now_ms = w->wall_ms(w->ctx);
    if (now_ms != clock->wall_ms && clock->wall_ms != 0) {
        uint64_t cpu_us = w->cpu_us(w->ctx);

        if (clock->begin_cpu_us == 0) {
            clock->begin_cpu_us = cpu_us;
        }
        r->work =
            KV_MAX(r->work, clock->begin_work + (cpu_us - clock->begin_cpu_us) *
                                                    (EVAL_WORK_MAX / EVAL_CPU_US_MAX));
    }
    clock->wall_ms = now_ms;
    return eval_spend(r, work);
}

static void on_instructions(lua_State *lua, lua_Debug *where)
{
    (void)where;
    script_spend(lua, (uint64_t)lua_gethookcount(lua) * SCRIPT_WORK_INSTRUCTION);
}

void script_spend(lua_State *lua, uint64_t work)
{
    if (!limits_check(script_of(lua), work)) {
        /* If the script catches the error, the next instruction raises it again. */
        (void)lua_sethook(lua, on_instructions, LUA_MASKCOUNT, 1);
        lua_pushnil(lua);
        (void)lua_error(lua);
    }
}

void script_poll(lua_State *lua)
{
    if (++script_of(lua)->polls % SCRIPT_POLL_COUNT == 0) {
        script_spend(lua, 0);
    }
}

bool script_memory_check(struct script *s, size_t bytes)
{
    if (s->memory + bytes > EVAL_SCRIPT_MEMORY_MAX) {
        eval_fail(
            s->eval,
            "ERR the script needs more than %d MiB of memory; nothing was changed",
            EVAL_SCRIPT_MEMORY_MAX >> 20);
        return false;
    }
    return true;
}

/* Counts work. Compiling does not count against the work limit, so that a script's
 * outcome does not depend on the cache. It gets additional CPU time, up to a bound. */
static void work_add(struct script *s, uint64_t work)
{
    struct eval *r = s->eval;

    r->work += work;
    if (s->is_compiling) {
        r->work_max += work;
        r->clock.compile_work += work;
        if (r->clock.compile_work > EVAL_WORK_MAX) {
            r->clock.begin_work += work;
        }
    }
}

/* Checks the limits before an allocation, which also interrupts library functions. */
static bool may_grow(struct script *s, size_t old_bytes, size_t bytes)
{
    size_t count = KV_MAX(SCRIPT_HOOK_BYTES / bytes, (size_t)1);
    bool ok = script_memory_check(s, bytes - old_bytes);

    if (ok &&
        (bytes >= SCRIPT_LARGE_BYTES || ++s->allocations % SCRIPT_POLL_COUNT == 0)) {
        ok = limits_check(s, 0);
    }
    if (!ok) {
        count = 1; /* The next instruction raises the error. */
    }
    if (s->lua != NULL && count < (size_t)lua_gethookcount(s->lua)) {
        (void)lua_sethook(s->lua, on_instructions, LUA_MASKCOUNT, (int)count);
    }
    return ok;
}

static void *script_alloc(void *ctx, void *old, size_t old_bytes, size_t bytes)
{
    struct script *s = ctx;
    void *p = NULL;

    if (bytes > old_bytes && !may_grow(s, old_bytes, bytes)) {
        return NULL;
    }
    if (bytes == 0) {
        kv_mem_free(old);
    } else {
        p = kv_mem_realloc(old, bytes);
    }
    if (p == NULL && bytes > old_bytes) {
        s->eval->error = KV_ENOMEM;
        return NULL;
    }
    if (bytes > old_bytes) {
        work_add(s, EVAL_WORK_MEMBER + bytes / 4);
    }
    s->memory += bytes - old_bytes;
    if (p == NULL && bytes > 0) {
        return old; /* Lua assumes that shrinking succeeds. */
    }
    return p;
}

/* ---- running ---- */

struct kv_bytes script_text(lua_State *lua, int index)
{
    size_t len = 0;
    const char *text = lua_tolstring(lua, index, &len);

    return kv_bytes(text, len);
}

static const char *script_read(lua_State *lua, void *ctx, size_t *out_len)
{
    struct script *s = ctx;
    const uint8_t *at = s->text.data;

    (void)lua;
    *out_len = KV_MIN(s->text.len, (size_t)SCRIPT_READ_BYTES);
    work_add(s, *out_len * EVAL_WORK_MEMBER);
    if (!limits_check(s, 0)) {
        *out_len = 0; /* Lua takes this for the end of the text. */
    }
    s->text = kv_bytes(at + *out_len, s->text.len - *out_len);
    return (const char *)at;
}

static void list_set(lua_State *lua, const char *name, const struct kv_bytes *v,
                     uint32_t count)
{
    lua_createtable(lua, (int)count, 0);
    for (uint32_t i = 0; i < count; i++) {
        lua_pushlstring(lua, (const char *)v[i].data, v[i].len);
        lua_rawseti(lua, -2, (int)i + 1);
        script_poll(lua);
    }
    lua_setglobal(lua, name);
}

/* A lua_Writer that measures the code, and stops at the memory limit. */
static int code_measure(lua_State *lua, const void *data, size_t len, void *ctx)
{
    size_t *total = ctx;

    (void)data;
    *total += len;
    return !script_memory_check(script_of(lua), *total);
}

static int code_write(lua_State *lua, const void *data, size_t len, void *ctx)
{
    struct script_code *code = ctx;

    (void)lua;
    (void)fields_put_bytes(code->bytes + code->len, kv_bytes(data, len));
    code->len += len;
    return 0;
}

/* Compiles the text, adds the code to the cache and sets s->code, or fails. */
static int script_compile(lua_State *lua)
{
    struct script *s = script_of(lua);
    struct kv_bytes text = s->text;
    struct script_code *code;
    size_t len = 0;

    /* Lua does not verify bytecode, which could write to any address. */
    if (s->text.len > 0 && s->text.data[0] == (uint8_t)LUA_SIGNATURE[0]) {
        return luaL_error(lua, "Error compiling script: Lua bytecode is not accepted");
    }
    if (lua_load(lua, script_read, s, "@user_script") != 0) {
        return luaL_error(lua, "Error compiling script (new function): %s",
                          lua_tostring(lua, -1));
    }
    /* After a failure, the compiler may have seen only part of the text. */
    if (eval_has_failed(s->eval) || lua_dump(lua, code_measure, &len) != 0) {
        return 0;
    }
    code = kv_mem_zalloc(sizeof *code + len + text.len);
    if (code == NULL) {
        s->eval->error = KV_ENOMEM;
        return 0;
    }
    (void)lua_dump(lua, code_write, code);
    (void)fields_put_bytes(code->bytes + len, text);
    code->item.named.name = kv_bytes(code->bytes + len, text.len);
    code->item.bytes = sizeof *code + len + text.len;
    eval_cache_add(&s->eval->scripts, &code->item);
    s->code = code;
    return 0;
}

/* Pushes the script's function. The registry keeps it under the address of the text,
 * which is valid for the whole batch and the same for every EVALSHA of the script. */
static void function_push(lua_State *lua, const struct script *s)
{
    lua_pushlightuserdata(lua, (void *)(uintptr_t)s->text.data);
    lua_pushvalue(lua, -1);
    lua_rawget(lua, LUA_REGISTRYINDEX);
    if (lua_isnil(lua, -1)) {
        lua_pop(lua, 1);
        script_spend(lua, s->code->len);
        if (luaL_loadbuffer(lua, (const char *)s->code->bytes, s->code->len, "") != 0) {
            (void)lua_error(lua);
        }
        lua_pushvalue(lua, -2);
        lua_pushvalue(lua, -2);
        lua_rawset(lua, LUA_REGISTRYINDEX);
    }
}

static int script_main(lua_State *lua)
{
    struct script *s = script_of(lua);

    s->lua = lua;
    /* A shortened interval stays, because the large strings stay interned. */
    if (lua_gethook(lua) == NULL) {
        (void)lua_sethook(lua, on_instructions, LUA_MASKCOUNT, SCRIPT_HOOK_COUNT);
        script_open_library(lua);
    }
    script_spend(lua, SCRIPT_WORK_RUN + s->text.len / SCRIPT_WORK_RUN_BYTES);
    script_globals_new(lua);
    list_set(lua, "KEYS", s->args.v, s->keys_count);
    list_set(lua, "ARGV", s->args.v + s->keys_count, s->args.count - s->keys_count);
    function_push(lua, s);
    lua_pushvalue(lua, LUA_GLOBALSINDEX);
    (void)lua_setfenv(lua, -2);
    lua_call(lua, 0, 1);
    script_reply(lua, 0);
    return 0;
}

/* Returns true if the text begins with an error word such as ERR or WRONGTYPE. */
static bool has_code(struct kv_bytes text)
{
    size_t len = 0;

    while (len < text.len && text.data[len] >= 'A' && text.data[len] <= 'Z') {
        len++;
    }
    return len > 1 && (len == text.len || text.data[len] == ' ');
}

/* Fails the command with the Lua error that is its argument. */
static int script_failed(lua_State *lua)
{
    struct kv_bytes text = kv_bytes_str("the script failed");

    if (lua_istable(lua, 1)) {
        lua_pushliteral(lua, "err");
        lua_rawget(lua, 1);
    }
    if (lua_isstring(lua, -1)) {
        text = script_text(lua, -1);
    }
    eval_fail(script_of(lua)->eval, "%s%.*s", has_code(text) ? "" : "ERR ",
              (int)text.len, (const char *)text.data);
    return 0;
}

static int script_guarded(lua_State *lua)
{
    lua_pushcfunction(lua, script_failed);
    lua_pushcfunction(lua, script_of(lua)->is_compiling ? script_compile : script_main);
    if (lua_pcall(lua, 0, 0, 0) != 0) {
        lua_call(lua, 1, 0);
    }
    return 0;
}

static void script_enter(struct script *s, lua_State *lua)
{
    if (lua == NULL || lua_cpcall(lua, script_guarded, NULL) != 0) {
        eval_fail(s->eval,
                  "ERR the script failed for lack of memory; nothing was changed");
    }
}

/* Returns the code from the cache or the compiler, unless the command fails. */
static const struct script_code *code_get(struct eval *r, struct kv_bytes text)
{
    struct script s = {.eval = r, .text = text, .is_compiling = true};
    lua_State *lua;

    s.code = eval_cache_find(&r->scripts, 0, text);
    if (s.code == NULL) {
        lua = lua_newstate(script_alloc, &s);
        script_enter(&s, lua);
        if (lua != NULL) {
            lua_close(lua);
        }
    }
    return s.code;
}

void script_state_close(struct eval *r)
{
    struct script s = {.eval = r, .memory = r->lua_memory};

    if (r->lua != NULL) {
        lua_setallocf(r->lua, script_alloc, &s);
        lua_close(r->lua);
        r->lua = NULL;
    }
}

/* Runs s->code in the state of the top-level command. */
static void code_run(struct script *s)
{
    struct eval *r = s->eval;

    if (r->lua == NULL) {
        r->lua = lua_newstate(script_alloc, s);
    } else {
        lua_setallocf(r->lua, script_alloc, s);
        s->memory = r->lua_memory;
    }
    script_enter(s, r->lua);
    r->lua_memory = s->memory;
    if (eval_has_failed(r) || s->memory > SCRIPT_KEPT_BYTES) {
        script_state_close(r);
    }
}

/* ---- the shebang line ---- */

/* Removes and returns the text before the first of `separators`. Removes that separator
 * as well. */
static struct kv_bytes word_take(struct kv_bytes *io, const char *separators)
{
    struct kv_bytes word = kv_bytes(io->data, 0);
    size_t taken;

    while (word.len < io->len &&
           memchr(separators, io->data[word.len], strlen(separators)) == NULL) {
        word.len++;
    }
    taken = KV_MIN(word.len + 1, io->len);
    *io = kv_bytes(io->data + taken, io->len - taken);
    return word;
}

static void shebang_refuse(struct eval *r, const char *error, struct kv_bytes word)
{
    eval_fail(r, "ERR %s: %.*s", error,
              (int)KV_MIN(word.len, (size_t)SCRIPT_QUOTED_BYTES),
              (const char *)word.data);
}

/* Only no-writes has an effect. The other flags of Redis 7 concern states and modes of
 * a Redis server that kvd does not have. */
static void flags_apply(struct eval *r, struct kv_bytes flags)
{
    static const char *const known[] = {"no-writes", "allow-oom", "allow-stale",
                                        "no-cluster", "allow-cross-slot-keys"};

    while (flags.len > 0 && !eval_has_failed(r)) {
        struct kv_bytes flag = word_take(&flags, ",");
        size_t i = 0;

        while (i < KV_ARRAY_COUNT(known) &&
               !kv_bytes_equal(flag, kv_bytes_str(known[i]))) {
            i++;
        }
        if (i == KV_ARRAY_COUNT(known)) {
            shebang_refuse(r, "Unexpected flag in script shebang", flag);
        }
        if (i == 0) {
            r->may_write = false;
        }
    }
}

/* Applies and removes a first line "#!lua [flags=FLAG,...]". Its line break stays, so
 * that errors have the right line numbers. */
static void shebang_apply(struct script *s)
{
    static const char spaces[] = " \t\r";
    struct kv_bytes rest = s->text, line, word;

    if (rest.len < 2 || memcmp(rest.data, "#!", 2) != 0) {
        return;
    }
    line = word_take(&rest, "\n");
    s->text = kv_bytes(s->text.data + line.len, s->text.len - line.len);
    (void)eval_spend(s->eval, line.len * EVAL_WORK_MEMBER);
    word = word_take(&line, spaces);
    if (!kv_bytes_equal(word, kv_bytes_str("#!lua"))) {
        shebang_refuse(s->eval, "Unexpected engine in script shebang", word);
    }
    while (line.len > 0 && !eval_has_failed(s->eval)) {
        struct kv_bytes value = word = word_take(&line, spaces);
        struct kv_bytes option = word_take(&value, "=");

        if (option.len < word.len && kv_bytes_equal(option, kv_bytes_str("flags"))) {
            flags_apply(s->eval, value);
        } else if (word.len > 0) {
            shebang_refuse(s->eval, "Unknown lua shebang option", word);
        }
    }
}

/* ---- commands ---- */

static void script_run(struct script *s)
{
    struct eval *r = s->eval;

    if (r->world->disable_scripts) { /* Another node has forwarded the script. */
        eval_fail(r, EVAL_SCRIPTS_DISABLED);
    }
    shebang_apply(s);
    if (eval_has_failed(r)) {
        return;
    }
    r->in_script = true;
    s->code = code_get(r, s->text);
    if (!eval_has_failed(r) && !s->only_compiles) {
        code_run(s);
    }
    r->in_script = false;
}

static void script_call(struct eval *r, struct resp_args a, struct kv_bytes text,
                        bool writes)
{
    struct script s = {.eval = r, .text = text, .args = {a.v + 3, a.count - 3}};
    bool may_write = r->may_write;
    int64_t keys;

    if (!eval_int(r, a.v[2], &keys)) {
        return;
    }
    if (keys < 0) {
        eval_refuse(r, "ERR Number of keys can't be negative");
        return;
    }
    if (keys > s.args.count) {
        eval_refuse(r, "ERR Number of keys can't be greater than number of args");
        return;
    }
    s.keys_count = (uint32_t)keys;
    r->may_write = may_write && writes;
    script_run(&s);
    r->audit.is_applied = true; /* Unless it fails; an error reply undoes nothing. */
    r->may_write = may_write;
}

/* EVAL, EVAL_RO */
void eval_cmd_eval(struct eval *r, struct resp_args a)
{
    struct script_source *source = NULL;

    if (a.v[1].len >= EVAL_SCRIPT_SHARED_BYTES) {
        source = eval_alloc(r, sizeof *source);
    }
    if (source != NULL) {
        *source = (struct script_source){.next = r->sources, .text = a.v[1]};
        r->sources = source;
    }
    script_call(r, a, a.v[1], resp_is(a.v[0], "eval"));
}

/* EVALSHA, EVALSHA_RO. The front end rewrites them to EVAL for every script that it
 * knows, unless an earlier EVAL of the same MULTI carries the text. */
void eval_cmd_evalsha(struct eval *r, struct resp_args a)
{
    for (struct script_source *source = r->sources; source != NULL;
         source = source->next) {
        r->work += EVAL_WORK_MEMBER;
        if (source->name[0] == '\0') {
            r->work += SCRIPT_WORK_SHA1 * source->text.len;
            eval_script_name(source->text, source->name);
        }
        if (resp_is(a.v[1], source->name)) {
            script_call(r, a, source->text, resp_is(a.v[0], "evalsha"));
            return;
        }
    }
    eval_refuse(r, "NOSCRIPT No matching script. Please use EVAL.");
}

bool eval_script_check(struct eval *r, const struct eval_world *w, struct kv_bytes text,
                       struct resp_out out)
{
    struct script s = {.eval = r, .text = text, .only_compiles = true};

    r->world = w;
    eval_begin(r);
    script_run(&s);
    if (eval_has_failed(r)) {
        resp_error(out, "%s",
                   r->error != 0 ? "TRYAGAIN no memory for the script" : r->failure);
    }
    return !eval_has_failed(r);
}
