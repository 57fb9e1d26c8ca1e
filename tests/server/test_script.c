/* tests/server/test_script.c - scripts: values, the sandbox, and each bound. */
#include "tests/server/run_test.h"

#include <lualib.h>

#include "server/run/script.h"

#define TOO_LONG "-ERR the script takes more than..."

static void gives(struct fake_run *f, const char *script, const char *want)
{
    fake_run_add(f, "eval \"%s\" 1 k v", script);
    answers_are(f, script, want);
}

static void values_become_answers(void **state)
{
    struct fake_run *f = *state;

    gives(f, "return {KEYS[1], ARGV[1], -2.9, true, false, {}, nil, 1}",
          "*6 k v :-2 :1 _ *0");
    gives(f, "return {0/0, {ok = 'a'}, {err = 'B c'}}",
          "*3 :-9223372036854775808 +a -B c");
    gives(f, "return redis.error_reply('word')", "-ERR word");
    gives(f, "return redis.status_reply('a' .. string.char(13, 10) .. 'b')", "+a  b");
    gives(f, "return {{double = 1.5}, {map = {a = 1}}}", "*2 1.5 *2 a :1");
    f->head.flags = RUN_RESP3;
    gives(f, "return {{double = 1.5}, {map = {a = 1}}, {set = {b = 1}}}",
          "*3 ,1.5 %1 a :1 ~1 b");
    gives(f, "redis.setresp(3) return {true, false}", "*2 #t #f");
}

static void answers_become_values(void **state)
{
    struct fake_run *f = *state;

    gives(f, "return redis.call('get', 'k') == false", ":1");
    gives(f, "return {redis.call('set', 'k', 0.5).ok, redis.call('get', 'k')}",
          "*2 OK 0.5");
    gives(f, "return redis.pcall('incr', 'k').err", "ERR value is not an integer...");
    gives(f, "redis.call('hlen', 'k')", "-WRONGTYPE...");
    gives(f, "redis.call('get', {})", "-ERR user_script:1: Lua redis lib command...");
    gives(f,
          "redis.setresp(3) redis.call('hset', 'h', 'a', 1) "
          "return redis.call('hgetall', 'h').map.a",
          "1");
}

static void libraries_work_behind_their_meters(void **state)
{
    struct fake_run *f = *state;

    gives(f, "return {('a.b'):find('.', 1, true)}", "*2 :2 :2");
    gives(f, "return {('k=v'):gsub('(.)=(.)', '%2=%1')}", "*2 v=k :1");
    gives(f, "for w in ('a^b'):gmatch('^.') do return w end", "^b");
    gives(f,
          "local t = {3, 1} table.insert(t, 1, 2) table.sort(t) "
          "table.remove(t, 1) return {unpack(t)}",
          "*2 :2 :3");
    gives(f, "return {select('#', unpack({}, 1, 0)), unpack({7, 8}, 2)}", "*2 :0 :8");
    gives(f, "return cjson.encode(cjson.decode('[1, [true, null]]'))",
          "[1,[true,null]]");
    gives(f, "return {xpcall(error, function() return 5 end)}", "*2 _ :5");
    gives(f, "return redis.sha1hex('')", "da39a3ee5e6b4b0d3255bfef95601890afd80709");
    gives(f, "return math.random(4, 4)", ":4");
}

static void a_script_reaches_nothing_outside(void **state)
{
    static const char *const names[] = {"os",
                                        "io",
                                        "debug",
                                        "package",
                                        "require",
                                        "load",
                                        "loadstring",
                                        "dofile",
                                        "loadfile",
                                        "print",
                                        "setfenv",
                                        "newproxy",
                                        "coroutine",
                                        "collectgarbage",
                                        "_G['table' .. string.char(0)]"};
    struct fake_run *f = *state;

    for (size_t i = 0; i < KV_ARRAY_COUNT(names); i++) {
        fake_run_add(f, "eval \"return %s\" 0", names[i]);
        answers_are(f, names[i], "-ERR user_script:1: Script attempted to access...");
    }
    gives(f, "\\x1bLua", "-ERR Error compiling script: it is no text");
    gives(f, "return (", "-ERR Error compiling script...");
    gives(f, "left = 1 string.len = nil", "_");
    gives(f, "return {rawget(_G, 'left') == nil, string.len('a')}", "*2 :1 :1");
    gives(f, "redis.call('eval', 'return 1', 0)", "-ERR This Redis command is not...");
    gives(f, "redis.call('kvd.exec', 0)", "-ERR unknown command...");
    says(f, "eval_ro \"redis.call('del', 'k')\" 0 -> -ERR Write commands are not...");
}

static void a_script_gets_no_function_without_its_meter(void **state)
{
    gives(*state, "return getmetatable(_G)", "_");
    gives(*state,
          "local t = table t.insert = nil table = nil "
          "setmetatable(t, {__newindex = function() error('caught') end}) "
          "return table ~= t",
          ":1");
}

static void the_shebang_line_is_checked_and_no_writes_is_enforced(void **state)
{
    static const char *const rows[][2] = {
        {"#!lua flags=no-writes", "-ERR Write commands are not allowed..."},
        {"#!lua  flags=allow-oom,no-writes,allow-stale\\r",
         "-ERR Write commands are..."},
        {"#!lua flags=no-writes flags=allow-oom", "-ERR Write commands are not..."},
        {"#!lua flags=nope", "-ERR Unexpected flag in script shebang: nope"},
        {"#!lua flags=No-Writes", "-ERR Unexpected flag in script shebang: No-Writes"},
        {"#!lua flags", "-ERR Unknown lua shebang option: flags"},
        {"#!lua name=x", "-ERR Unknown lua shebang option: name=x"},
        {"#!luax", "-ERR Unexpected engine in script shebang: #!luax"},
        {"#!lua", ":1"},
        {"#!lua flags=", ":2"},
        {"#!lua flags=allow-oom,allow-stale,no-cluster,allow-cross-slot-keys", ":3"},
    };
    struct fake_run *f = *state;

    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        fake_run_add(f, "eval \"%s\\nreturn redis.call('incr', 'k')\" 0", rows[i][0]);
        answers_are(f, rows[i][0], rows[i][1]);
    }
    says(f, "eval_ro \"#!lua flags=no-writes\\nreturn redis.call('get', 'k')\" 0 -> 3");
    says(f, "eval_ro \"#!lua\\nredis.call('incr', 'k')\" 0 -> -ERR Write commands...");
    says(f, "eval \"#!lua flags=no-writes\\nredis.call('publish', 'c', 1)\" 0 -> "
            "-ERR Write commands...");
    says(f, "kvd.exec 2; eval \"#!lua flags=no-writes\\n\" 0; incr k -> *2 _ :4");
    assert_false(run_script_check(f->run, &f->world, kv_bytes_str("#!lua flags=x\n"),
                                  (struct resp_out){.buf = &f->text}));
    gives(f,
          "local n = redis.REDIS_VERSION_NUM return redis.REDIS_VERSION == "
          "('%d.%d.%d'):format(n / 65536, n / 256 % 256, n % 256)",
          ":1");
}

static void counted_work_ends_a_script_and_undoes_it(void **state)
{
    static const char *const scripts[] = {
        "redis.call('set', 'k', 1) while true do end",
        "while true do pcall(function() while true do end end) end",
        "local function f() while true do end end while true do xpcall(f, f) end",
        "for i = 1, 1e9 do redis.call('set', i, i) end",
        "string.find(('a'):rep(999), ('a*'):rep(20) .. 'b')",
        "string.match(('a'):rep(999), ('a?'):rep(999))",
        "string.gmatch(('a'):rep(1e4), '.-b')",
        "string.gsub(('a'):rep(1e5), '(b*)', ('%1'):rep(60))",
        "string.rep('', 2^31 - 1)",
        "table.insert({}, -2^31, 1)",
        "local t = {} for i = 1, 50 do t = {t, t} end cjson.encode(t)",
    };
    struct fake_run *f = *state;

    for (size_t i = 0; i < KV_ARRAY_COUNT(scripts); i++) {
        gives(f, scripts[i], TOO_LONG);
    }
    assert_int_equal(f->count, 0);
}

static void processor_time_ends_what_nobody_counts(void **state)
{
    struct fake_run *f = *state;

    f->slow_ms = 1;
    gives(f, "for i = 1, 1000 do end return 1", ":1");
    gives(f, "for i = 1, 1e4 do end", TOO_LONG);
    /* With a large value each instruction may take long. */
    fake_run_add_with(f, "eval 'for i = 1, 100 do end' 0", many_bytes(1000000));
    answers_are(f, "a large value", TOO_LONG);
    gives(f, "cjson.decode('[' .. ('[],'):rep(100) .. '1]')", TOO_LONG);
}

static void memory_and_depth_have_bounds(void **state)
{
    struct fake_run *f = *state;

    gives(f,
          "local s = 'x' pcall(function() while true do s = s .. s end end) return 1",
          "-ERR the script needs more than 16 MiB...");
    gives(f, "local function f() return 1 + f() end f()",
          "-ERR user_script:1: stack overflow");
    gives(f, "local function f() ('a'):gsub('.', f) end f()", "-ERR C stack overflow");
    gives(f, "local t = {} t[1] = t return t",
          "-ERR the script's answer is too large...");
    gives(f, "local t = {} t[1] = t cjson.encode(t)",
          "-ERR user_script:1: Cannot seri...");
    gives(f, "cjson.decode(('['):rep(1e4))", "-ERR Found too many nested...");
    gives(f, "local s = ('x'):rep(1e6) return {s, s, s, s}",
          "-ERR the answer has more...");
    gives(f, "unpack({}, -2^31, 2^31 - 1)", "-ERR user_script:1: too many results...");
    gives(f, "unpack({}, 0, 2^31 - 1)", "-ERR user_script:1: too many results...");
}

/* ---- patterns ---- */

static void draw_text(struct prng *prng, const char *const *parts, size_t count,
                      uint64_t most, char *out, size_t room)
{
    size_t len = 0;

    out[0] = '\0';
    for (uint64_t n = prng_below(prng, most); n > 0; n--) {
        len += (size_t)snprintf(out + len, room - len, "%s",
                                parts[prng_below(prng, count)]);
    }
}

/* Each match costs `each` more steps, so two trials tell how many there are. */
static void the_trial_finds_as_many_matches_as_lua(void **state)
{
    static const char *const items[] = {
        "a",    "b",      ".",  "%a",   "%D",     "[ab]",   "[^a]",  "[a-c]",
        "[]]",  "[%d(]",  "*",  "+",    "-",      "?",      "(",     ")",
        "()",   "(.)",    "%1", "%b()", "%f[a]",  "^",      "$",     "%(",
        "%z",   "%x",     "%l", "%p",   "%W",     "%U",     "[^%a]", "[a-]",
        "[^]]", "[b-c1]", "%2", "(a*)", "%f[%z]", "%f[^a]", "%baa"};
    static const char *const letters[] = {"a", "a", "b", "c", "1", "(", ")", "]"};
    lua_State *lua = luaL_newstate();
    char pattern[64], text[16];
    struct prng prng;
    int compared = 0;

    (void)state;
    prng_init(&prng, 1);
    luaL_openlibs(lua);
    for (int i = 0; i < 35000; i++) {
        uint64_t steps[2];

        draw_text(&prng, items, KV_ARRAY_COUNT(items), 7, pattern, sizeof pattern);
        draw_text(&prng, letters, KV_ARRAY_COUNT(letters), 12, text, sizeof text);
        for (uint32_t j = 0; j < 2; j++) {
            steps[j] = script_pattern_steps(kv_bytes_str(pattern), kv_bytes_str(text),
                                            0, j + 1, UINT32_MAX);
        }
        lua_settop(lua, 0);
        lua_pushstring(lua, text);
        lua_getfield(lua, 1, "gsub");
        lua_insert(lua, 1);
        lua_pushstring(lua, pattern);
        lua_pushliteral(lua, "");
        if (lua_pcall(lua, 3, 2, 0) == 0) {
            if ((uint64_t)lua_tointeger(lua, 2) != steps[1] - steps[0]) {
                fail_msg("%s in %s", pattern, text);
            }
            compared++;
        }
    }
    assert_true(compared > 20000);
    lua_close(lua);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        WORLD_TEST(values_become_answers),
        WORLD_TEST(answers_become_values),
        WORLD_TEST(libraries_work_behind_their_meters),
        WORLD_TEST(a_script_reaches_nothing_outside),
        WORLD_TEST(a_script_gets_no_function_without_its_meter),
        WORLD_TEST(the_shebang_line_is_checked_and_no_writes_is_enforced),
        WORLD_TEST(counted_work_ends_a_script_and_undoes_it),
        WORLD_TEST(processor_time_ends_what_nobody_counts),
        WORLD_TEST(memory_and_depth_have_bounds),
        WORLD_TEST(the_trial_finds_as_many_matches_as_lua),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/script", tests, NULL, NULL);
}
