/* tests/server/redis/eval/test_script.c - Lua scripts: value conversion, the sandbox
 * and resource limits. */
#include <lualib.h>

#include "server/redis/eval/script.h"

#include <lua-cjson.h> /* Needs lua.h. */

#include "tests/lib/eval_fixture.h"

#define TOO_LONG "-ERR the script exceeds..."

static void gives(struct fake_eval *f, const char *script, const char *want)
{
    fake_eval_add(f, "eval \"%s\" 1 k v", script);
    assert_replies(f, script, want);
}

static void converts_lua_values_to_replies(void **state)
{
    struct fake_eval *f = *state;

    gives(f, "return {KEYS[1], ARGV[1], -2.9, true, false, {}, nil, 1}",
          "*6 k v :-2 :1 _ *0");
    gives(f, "return {0/0, {ok = 'a'}, {err = 'B c'}}",
          "*3 :-9223372036854775808 +a -B c");
    gives(f, "return redis.error_reply('word')", "-ERR word");
    gives(f, "return redis.status_reply('a' .. string.char(13, 10) .. 'b')", "+a  b");
    gives(f, "return {{double = 1.5}, {map = {a = 1}}}", "*2 1.5 *2 a :1");
    f->head.flags = EVAL_RESP3;
    gives(f, "return {{double = 1.5}, {map = {a = 1}}, {set = {b = 1}}}",
          "*3 ,1.5 %1 a :1 ~1 b");
    gives(f, "redis.setresp(3) return {true, false}", "*2 #t #f");
}

static void converts_replies_to_lua_values(void **state)
{
    struct fake_eval *f = *state;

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
    struct fake_eval *f = *state;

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
    struct fake_eval *f = *state;

    for (size_t i = 0; i < KV_ARRAY_COUNT(names); i++) {
        fake_eval_add(f, "eval \"return %s\" 0", names[i]);
        assert_replies(f, names[i],
                       "-ERR user_script:1: Script attempted to access...");
    }
    gives(f, "\\x1bLua", "-ERR Error compiling script: Lua bytecode is not accepted");
    gives(f, "return (", "-ERR Error compiling script...");
    gives(f, "left = 1 string.len = nil", "_");
    gives(f, "return {rawget(_G, 'left') == nil, string.len('a')}", "*2 :1 :1");
    gives(f, "redis.call('eval', 'return 1', 0)", "-ERR This Redis command is not...");
    gives(f, "redis.call('kvd.exec', 0)", "-ERR unknown command...");
    assert_eval(
        f, "eval_ro \"redis.call('del', 'k')\" 0 -> -ERR Write commands are not...");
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
    struct fake_eval *f = *state;

    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        fake_eval_add(f, "eval \"%s\\nreturn redis.call('incr', 'k')\" 0", rows[i][0]);
        assert_replies(f, rows[i][0], rows[i][1]);
    }
    assert_eval(
        f, "eval_ro \"#!lua flags=no-writes\\nreturn redis.call('get', 'k')\" 0 -> 3");
    assert_eval(
        f, "eval_ro \"#!lua\\nredis.call('incr', 'k')\" 0 -> -ERR Write commands...");
    assert_eval(f,
                "eval \"#!lua flags=no-writes\\nredis.call('publish', 'c', 1)\" 0 -> "
                "-ERR Write commands...");
    assert_eval(f,
                "kvd.exec 2; eval \"#!lua flags=no-writes\\n\" 0; incr k -> *2 _ :4");
    assert_false(eval_script_check(f->run, &f->world, kv_bytes_str("#!lua flags=x\n"),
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
        "t = {} for i = 1, 5e5 do t[i] = 1 end table.foreachi(t, math.randomseed)",
        "cjson.encode_sparse_array(false, 0) cjson.encode({[2e6] = 1})",
        "cjson.encode_sparse_array(false, 2, 3e6) cjson.encode({[2e6] = 1})",
        "local t = {} for i = 1, 50 do t = {t, t} end cjson.encode(t)",
    };
    struct fake_eval *f = *state;

    for (size_t i = 0; i < KV_ARRAY_COUNT(scripts); i++) {
        gives(f, scripts[i], TOO_LONG);
    }
    assert_int_equal(f->count, 0);
}

static void the_cpu_time_limit_stops_unmetered_work(void **state)
{
    struct fake_eval *f = *state;

    f->slow_ms = 1;
    gives(f, "for i = 1, 1000 do end return 1", ":1");
    gives(f, "for i = 1, 1e4 do end", TOO_LONG);
    /* With a large value each instruction may take long. */
    fake_eval_add_with(f, "eval 'for i = 1, 100 do end' 0", many_bytes(1000000));
    assert_replies(f, "a large value", TOO_LONG);
}

/* Each row pushes 2,000 values from C. The fake clock advances when it is read. */
static void loops_in_c_check_the_cpu_time(void **state)
{
    static const char *const scripts[] = {
        "cjson.decode('[' .. ('[],'):rep(2000) .. '1]')",
        "cjson.decode('[' .. ('\\x22a\\x22,'):rep(2000) .. '1]')",
        "redis.call('srandmember', 's', -2000)",
        "redis.call('get', 'text'):gsub('.....', {})",
    };
    struct fake_eval *f = *state;
    char text[5 * 2000 + 1];

    for (int i = 0; i < 2000; i++) {
        (void)snprintf(text + 5 * i, 6, "%05d", i);
    }
    fake_eval_add_with(f, "set text", kv_bytes_str(text));
    assert_eval(f, "sadd s a -> +OK :1");
    f->slow_ms = 1;
    for (size_t i = 0; i < KV_ARRAY_COUNT(scripts); i++) {
        gives(f, scripts[i], TOO_LONG);
    }
    eval_header_encode(&f->body, &f->head);
    resp_list((struct resp_out){.buf = &f->body}, RESP_ARRAY, 3 + 2000);
    for (int i = 0; i < 3 + 2000; i++) {
        resp_str((struct resp_out){.buf = &f->body}, i == 0   ? "eval"
                                                     : i == 1 ? ""
                                                              : "0");
    }
    assert_replies(f, "many arguments", TOO_LONG);
}

static void scripts_of_a_multi_share_the_cpu_time(void **state)
{
    struct fake_eval *f = *state;

    f->slow_ms = 1;
    for (int count = 1; count <= 10; count += 9) {
        fake_eval_add(f, "kvd.exec %d", count);
        for (int i = 0; i < count; i++) {
            fake_eval_add(f, "eval 'for i = 1, 1000 do end' 0");
        }
        assert_replies(f, "a MULTI", count == 1 ? "*1 _" : TOO_LONG);
    }
}

static void the_buffer_of_cjson_counts_as_memory(void **state)
{
    /* Each byte becomes six. The result fits once, but not beside the buffer. */
    gives(*state, "return #cjson.encode(string.char(1):rep(1e6))", ":6000002");
    gives(*state, "local s = string.char(1):rep(75e4) return #cjson.encode({s, s})",
          "-ERR the script needs more than 16 MiB...");
}

static void memory_and_depth_have_bounds(void **state)
{
    struct fake_eval *f = *state;

    gives(f,
          "local s = 'x' pcall(function() while true do s = s .. s end end) return 1",
          "-ERR the script needs more than 16 MiB...");
    gives(f, "local function f() return 1 + f() end f()",
          "-ERR user_script:1: stack overflow");
    gives(f, "local function f() ('a'):gsub('.', f) end f()", "-ERR C stack overflow");
    gives(f, "local t = {} t[1] = t return t", "*1 *1 *1...");
    assert_non_null(
        strstr((const char *)f->text.data, "*1 -ERR reached lua stack limit"));
    gives(f, "local t = {} t[1] = t t[2] = t return t", "-ERR the script...");
    gives(f, "local t = {} t[1] = t cjson.encode(t)",
          "-ERR user_script:1: Cannot seri...");
    gives(f, "cjson.decode(('['):rep(1e4))", "-ERR Expected fewer nested...");
    gives(f, "local s = ('x'):rep(1e6) return {s, s, s, s}",
          "-ERR the reply exceeds...");
    gives(f, "unpack({}, -2^31, 2^31 - 1)", "-ERR user_script:1: too many results...");
    gives(f, "unpack({}, 0, 2^31 - 1)", "-ERR user_script:1: too many results...");
}

static void the_redis_table_has_the_functions_of_redis_7(void **state)
{
    struct fake_eval *f = *state;

    gives(f, "return redis.pcall('set', 'a', false).err",
          "ERR Lua redis lib command...");
    gives(f, "return redis.pcall().err", "ERR Please specify at least one argument...");
    gives(f,
          "redis.set_repl(redis.REPL_NONE) return {redis.REPL_ALL, redis.REPL_SLAVE}",
          "*2 :3 :2");
    gives(f, "redis.set_repl(4)", "-ERR user_script:1: bad argument...");
    gives(f, "return redis.acl_check_cmd('del', 'k')", ":1");
    gives(f, "redis.acl_check_cmd('nope')", "-ERR user_script:1: Invalid command...");
    gives(f, "redis.acl_check_cmd('get')", "-ERR user_script:1: Wrong number...");
    gives(f, "return table.foreach({a = 7}, function(k, v) return k .. v end)", "a7");
    gives(
        f,
        "return table.foreachi({5, 6}, function(i, v) if v > 5 then return i end end)",
        ":2");
}

static void settings_of_cjson_last_for_one_run(void **state)
{
    /* A setting, a value that depends on it, and the results with and without it. */
    static const char *const rows[][4] = {
        {"encode_sparse_array(true)", "encode({[1e9] = 1})", "{\"1000000000\":1}", "-"},
        {"encode_max_depth(1)", "encode({{}})", "-", "[{}]"},
        {"decode_max_depth(1)", "decode('[[]]')", "-", "*1 *0"},
        {"encode_number_precision(2)", "encode(1.26)", "1.3", "1.26"},
        {"encode_invalid_numbers(true)", "encode(1/0)", "inf", "-"},
        {"decode_invalid_numbers(false)", "decode('0x10')", "-", ":16"},
        {"decode_invalid_numbers(false)", "decode('[-0.5, 10]')", "*2 :0 :10",
         "*2 :0 :10"},
        {"encode_keep_buffer(false)", "encode_keep_buffer()", "_", ":1"},
    };
    struct fake_eval *f = *state;

    for (size_t i = 0; i < 2 * KV_ARRAY_COUNT(rows); i++) {
        const char *const *row = rows[i / 2], *want = row[2 + i % 2];

        fake_eval_add(
            f, "eval \"if ARGV[1] == '0' then cjson.%s end return cjson.%s\" 0 %zu",
            row[0], row[1], i % 2);
        assert_replies(f, row[0], want[0] == '-' ? "-ERR..." : want);
    }
}

/* ---- the cache ---- */

/* The script checks that it finds no mark, and marks every table that it can reach. */
static void a_script_finds_nothing_of_earlier_runs(void **state)
{
    static const char script[] =
        "local seen, count = {}, 0 "
        "local function mark(t) "
        "  if type(t) ~= 'table' or seen[t] then return end "
        "  assert(not rawget(t, 'left') and not getmetatable(t)) "
        "  seen[t] = true count = count + 1 "
        "  for _, v in pairs(t) do mark(v) end "
        "  t.left = 1 pcall(setmetatable, t, {}) end "
        "assert(not rawget(_G, 'mine') and redis.call('get', 'none') == false) "
        "assert(cjson.encode(1.26) == '1.26' and ('a'):len() == 1) "
        "mine = {table, math, server, getmetatable('')} mark(_G) "
        "redis.setresp(3) cjson.encode_number_precision(2) "
        "assert = nil redis.call = nil string.len = nil return count";
    struct fake_eval *f = *state;
    char name[41];

    eval_script_name(kv_bytes_str(script), name);
    for (int i = 0; i < 2; i++) {
        fake_eval_add(f, "kvd.exec 4");
        for (int j = 0; j < 2; j++) {
            fake_eval_add(f, "eval \"%s\" 0", script);
            fake_eval_add(f, "evalsha %s 0", name);
        }
        assert_replies(f, "a MULTI", "*4 :11 :11 :11 :11");
        assert_null(f->run->lua);
    }
}

static void each_script_of_a_multi_has_the_memory_limit(void **state)
{
    struct fake_eval *f = *state;

    /* The result and the buffer of lua-cjson take 6 MB each. */
    fake_eval_add(f, "kvd.exec 2");
    for (int i = 0; i < 2; i++) {
        fake_eval_add(
            f, "eval 'return #cjson.encode(string.char(1):rep(1e3):rep(1e3))' 0");
    }
    assert_replies(f, "a MULTI", "*2 :6000002 :6000002");
}

/* Returns a script of about 15 KB in `text`, which increments a key. */
static const char *long_script(char text[16000], int variant)
{
    int len = snprintf(text, 16000, "-- %d\n", variant);

    for (int i = 0; i < 250; i++) {
        len += snprintf(text + len, 64,
                        "if ARGV[1] == 'never' then redis.call('hlen', 'k') end\n");
    }
    (void)snprintf(text + len, 64, "return redis.call('incr', 'n')");
    return text;
}

static void eval_add(struct fake_eval *f, const char *text)
{
    struct kv_bytes words[] = {kv_bytes_str("eval"), kv_bytes_str(text),
                               kv_bytes_str("0")};

    resp_command(&f->body, (struct resp_args){words, 3});
}

static void a_multi_runs_a_script_many_times(void **state)
{
    struct fake_eval *f = *state;
    char text[16000], name[41];

    eval_script_name(kv_bytes_str(long_script(text, 0)), name);
    fake_eval_add(f, "kvd.exec 1200");
    eval_add(f, text);
    for (int i = 1; i < 1200; i++) {
        fake_eval_add(f,
                      i < 200 ? "evalsha %s 0"
                              : "eval \"return redis.call('incr', 'n') --%.0s\" 0",
                      name);
    }
    assert_replies(f, "a MULTI", "*1200 :1 :2...");
    assert_eval(f, "get n -> 1200");
    fake_eval_add(f, "evalsha %s 0", name);
    assert_replies(f, "another batch", "-NOSCRIPT...");
    fake_eval_add(f, "kvd.exec 2");
    eval_add(f, text);
    fake_eval_add(f, "evalsha_ro %s 0", name);
    assert_replies(f, "read-only", "-ERR Write commands are not allowed...");
}

static void the_work_limit_does_not_depend_on_the_cache(void **state)
{
    struct fake_eval *f = *state;
    uint64_t left[2], work[2];
    char text[16000];

    assert_eval(f, "set n 1 -> +OK");
    for (int i = 0; i < 2; i++) {
        eval_header_encode(&f->body, &f->head);
        eval_add(f, long_script(text, 0));
        assert_replies(f, "a long script", i == 0 ? ":2" : ":3");
        work[i] = f->result.work;
        left[i] = f->run->work_max - f->run->work;
    }
    assert_int_equal(left[0], left[1]);
    assert_true(work[1] < work[0] / 4);
}

static void the_cache_evicts_the_least_recently_used_script(void **state)
{
    struct fake_eval *f = *state;
    struct eval_cache *cache = &f->run->scripts;

    cache->bytes_max = 2048;
    for (int i = 0; i < 30; i++) {
        assert_eval(f, "eval 'return 0' 0 -> :0");
        assert_true(i == 0 || f->run->clock.compile_work == 0);
        fake_eval_add(f, "eval 'return %d > 0' 0", i + 1);
        assert_replies(f, "a new script", ":1");
        assert_true(cache->bytes <= cache->bytes_max);
    }
    assert_in_range(cache->items.count, 2, 20);
    cache->bytes_max = 1;
    assert_eval(f, "eval 'return 99' 0; eval 'return 99' 0 -> :99 :99");
    assert_int_equal(cache->items.count, 1);
}

static void an_interrupted_compilation_is_not_cached(void **state)
{
    struct fake_eval *f = *state;
    char text[2000 * 256];

    (void)snprintf(text, sizeof text, "%*s", (int)sizeof text - 1, "return 1");
    for (int i = 0; i < 2; i++) {
        f->slow_ms = i == 0;
        eval_header_encode(&f->body, &f->head);
        eval_add(f, text);
        assert_replies(f, "a long script", i == 0 ? TOO_LONG : ":1");
    }
}

/* ---- TIME and SCAN ---- */

static void time_increases_strictly_and_follows_the_clock(void **state)
{
    struct fake_eval *f = *state;

    assert_eval(f, "time; time -> *2 2000000000 0 *2 2000000000 1");
    gives(f, "return redis.call('time')", "*2 2000000000 2");
    fake_eval_advance(f, 5);
    assert_eval(f, "time -> *2 2000000000 5000");
    f->world.now_ms -= 5;
    assert_eval(f, "time -> *2 2000000000 5001");
    f->world.now_ms -= 2000;
    assert_eval(f, "time -> *2 1999999998 0");
}

static void a_scan_returns_pages_and_every_key_once(void **state)
{
    struct fake_eval *f = *state;
    char key[32], cursor[32] = "0";
    int seen = 0;

    for (int i = 0; i < 3000; i++) {
        (void)snprintf(key, sizeof key, "{db1}k%05d", i);
        fake_eval_write(f, &(struct effect){.verb = EFFECT_PUT,
                                            .kind = ROW_KV,
                                            .key = kv_bytes_str(key)});
    }
    gives(f, "return #redis.call('scan', 0, 'count', 10)[2]", ":10");
    do {
        fake_eval_add(
            f,
            "eval \"local p = redis.call('scan', tonumber(ARGV[1]) .. '', 'count', "
            "700) "
            "for i, k in ipairs(p[2]) do assert(k:sub(2) + 1 == ARGV[2] + i) end "
            "return p[1] .. ' ' .. #p[2]\" 0 %s %d",
            cursor, seen);
        (void)snprintf(cursor, sizeof cursor, "%s", fake_eval_run(f));
        assert_int_not_equal(cursor[0], '-');
        seen += (int)strtol(strchr(cursor, ' '), NULL, 10);
        *strchr(cursor, ' ') = '\0';
    } while (strcmp(cursor, "0") != 0);
    assert_int_equal(seen, 3000);
}

static void a_scan_sees_the_changes_of_its_script(void **state)
{
    struct fake_eval *f = *state;

    assert_eval(f, "mset b 1 d 1 f 1 h 1; set c 1 px 5 -> +OK +OK");
    fake_eval_advance(f, 5);
    gives(f,
          "redis.call('mset', 'a', 1, 'd', 2, 'e', 1, 'z', 1) redis.call('del', 'f') "
          "local all, cursor = {}, 0 repeat "
          "  local page = redis.call('scan', cursor, 'count', 2) cursor = page[1] "
          "  for _, k in ipairs(page[2]) do all[#all + 1] = k redis.call('del', k) end "
          "until cursor == '0' table.sort(all) return all",
          "*6 a b d e h z");
    assert_eval(f, "set a 1; scan 77; scan x -> +OK *2 0 *1 a -ERR invalid cursor");
    f->world.may_write = false;
    assert_eval(f, "scan 77 -> -ERR this node does not know the SCAN cursor...");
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
static void the_pattern_meter_counts_as_many_matches_as_lua(void **state)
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

/* ---- JSON ---- */

static void the_json_decoder_agrees_with_lua_cjson(void **state)
{
    /* Prints a decoded value with sorted keys, or "invalid". */
    static const char script[] =
        "local function show(v) "
        "  if type(v) ~= 'table' then return type(v) .. ':' .. tostring(v) end "
        "  local items = {} "
        "  for k, x in pairs(v) do items[#items + 1] = show(k) .. '=' .. show(x) end "
        "  table.sort(items) return '{' .. table.concat(items, ',') .. '}' end "
        "local lines = {} "
        "for i, text in ipairs(ARGV) do "
        "  local ok, v = pcall(cjson.decode, (text:gsub('@', '\\0'))) "
        "  lines[i] = ok and show(v) or 'invalid' end "
        "return lines";
    static const char *const values[] = {
        "1",      "-0.5e3", "0x1F", "+2",     "inf",         "NaN",
        "-",      "01",     ".5",   "1e999",  "true",        "false",
        "null",   "nul",    "[]",   "{}",     "[1, [null]]", "{\"a\": 1, \"a\": [2]}",
        "[",      "]",      "{",    "}",      ",",           ":",
        "\"k\":", "\"",     " ",    "\t\r\n", "\f",          "@"};
    static const char *const characters[] = {
        "a",       "\xff",    "\x01",    "@",       "\\\"",
        "\\\\",    "\\/",     "\\b",     "\\f",     "\\n",
        "\\r",     "\\t",     "\\x",     "\\",      "\\u0000",
        "\\u007F", "\\u0080", "\\u07ff", "\\u0800", "\\uffff",
        "\\ud800", "\\uDBFF", "\\udc00", "\\udfff", "\\ud83d\\ude00",
        "\\u12",   "\\u+123"};
    enum {
        TEXTS = 100,
        ROUNDS = 100
    };
    struct fake_eval *f = *state;
    struct resp_out body = {.buf = &f->body};
    lua_State *lua = luaL_newstate();
    char texts[TEXTS][128], part[100];
    struct prng prng;
    int valid = 0;

    prng_init(&prng, 1);
    luaL_openlibs(lua);
    lua_pushcfunction(lua, luaopen_cjson);
    lua_call(lua, 0, 1);
    lua_setglobal(lua, "cjson");
    for (int round = 0; round < ROUNDS; round++) {
        struct resp_item item;
        struct kv_bytes rest;

        buf_reset(&f->body);
        eval_header_encode(&f->body, &f->head);
        resp_list(body, RESP_ARRAY, 3 + TEXTS);
        resp_str(body, "eval");
        resp_str(body, script);
        resp_str(body, "0");
        lua_settop(lua, 0);
        lua_newtable(lua);
        for (int i = 0; i < TEXTS; i++) {
            static const char *const around[][2] = {
                {"\"", "\""}, {"", ""}, {"[", "]"}, {"{\"k\":", "}"}};

            draw_text(&prng, i % 4 == 0 ? characters : values,
                      i % 4 == 0 ? KV_ARRAY_COUNT(characters) : KV_ARRAY_COUNT(values),
                      5, part, sizeof part);
            (void)snprintf(texts[i], sizeof texts[i], "%s%s%s", around[i % 4][0], part,
                           around[i % 4][1]);
            resp_str(body, texts[i]);
            lua_pushstring(lua, texts[i]);
            lua_rawseti(lua, 1, i + 1);
        }
        lua_setglobal(lua, "ARGV");
        assert_int_equal(luaL_dostring(lua, script), 0);
        assert_int_equal(fake_eval_body(f, buf_bytes(&f->body)), 0);
        rest = f->result.replies;
        assert_true(resp_next(&rest, &item) && item.number == TEXTS);
        for (int i = 0; i < TEXTS; i++) {
            lua_rawgeti(lua, 1, i + 1);
            if (!resp_next(&rest, &item) ||
                !kv_bytes_equal(item.text, script_text(lua, -1))) {
                fail_msg("%s should give %s", texts[i], lua_tostring(lua, -1));
            }
            valid += strcmp(lua_tostring(lua, -1), "invalid") != 0;
            lua_pop(lua, 1);
        }
    }
    assert_in_range(valid, 2000, 8000);
    lua_close(lua);
}

/* Matching 1,000 of these names takes more than a third of a script's work. */
static void a_costly_scan_returns_before_its_count(void **state)
{
    struct fake_eval *f = *state;
    char key[256];

    for (int i = 0; i < 3000; i++) {
        (void)snprintf(key, sizeof key, "{db1}%0200d", i);
        fake_eval_write(f, &(struct effect){.verb = EFFECT_PUT,
                                            .kind = ROW_KV,
                                            .key = kv_bytes_str(key)});
    }
    assert_eval(f, "mset cursor 0 seen 0 -> +OK");
    for (int page = 0; page < 2; page++) {
        gives(f,
              "local p = redis.call('scan', redis.call('get', 'cursor'), "
              "  'count', 5000, 'match', string.rep('0', 40) .. '*') "
              "local seen = redis.call('incrby', 'seen', #p[2]) - #p[2] "
              "for i, k in ipairs(p[2]) do assert(k + 1 == seen + i) end "
              "redis.call('set', 'cursor', p[1]) return p[1] == '0' and 1 or 0",
              page == 0 ? ":0" : ":1");
    }
    assert_eval(f, "get seen -> 3000");
}

static void a_scan_whose_cursor_was_evicted_omits_no_key(void **state)
{
    struct fake_eval *f = *state;

    f->run->cursors.bytes_max = 1;
    assert_eval(f, "mset a 1 b 1 c 1 -> +OK");
    gives(f,
          "local old = redis.call('scan', 0, 'count', 1)[1] "
          "local new = redis.call('scan', 0, 'count', 2)[1] "
          "return {redis.call('scan', old), redis.call('scan', new)}",
          "*2 *2 0 *3 a b c *2 0 *1 c");
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        EVAL_TEST(converts_lua_values_to_replies),
        EVAL_TEST(converts_replies_to_lua_values),
        EVAL_TEST(libraries_work_behind_their_meters),
        EVAL_TEST(a_script_reaches_nothing_outside),
        EVAL_TEST(a_script_gets_no_function_without_its_meter),
        EVAL_TEST(the_shebang_line_is_checked_and_no_writes_is_enforced),
        EVAL_TEST(counted_work_ends_a_script_and_undoes_it),
        EVAL_TEST(the_cpu_time_limit_stops_unmetered_work),
        EVAL_TEST(loops_in_c_check_the_cpu_time),
        EVAL_TEST(scripts_of_a_multi_share_the_cpu_time),
        EVAL_TEST(the_buffer_of_cjson_counts_as_memory),
        EVAL_TEST(the_json_decoder_agrees_with_lua_cjson),
        EVAL_TEST(a_costly_scan_returns_before_its_count),
        EVAL_TEST(a_scan_whose_cursor_was_evicted_omits_no_key),
        EVAL_TEST(memory_and_depth_have_bounds),
        EVAL_TEST(the_redis_table_has_the_functions_of_redis_7),
        EVAL_TEST(settings_of_cjson_last_for_one_run),
        EVAL_TEST(a_script_finds_nothing_of_earlier_runs),
        EVAL_TEST(each_script_of_a_multi_has_the_memory_limit),
        EVAL_TEST(a_multi_runs_a_script_many_times),
        EVAL_TEST(the_work_limit_does_not_depend_on_the_cache),
        EVAL_TEST(the_cache_evicts_the_least_recently_used_script),
        EVAL_TEST(an_interrupted_compilation_is_not_cached),
        EVAL_TEST(time_increases_strictly_and_follows_the_clock),
        EVAL_TEST(a_scan_returns_pages_and_every_key_once),
        EVAL_TEST(a_scan_sees_the_changes_of_its_script),
        EVAL_TEST(the_pattern_meter_counts_as_many_matches_as_lua),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/script", tests, NULL, NULL);
}
