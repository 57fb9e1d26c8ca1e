/* tests/e2e/client_hiredis.c - drives kvd with hiredis.
 *
 *   client_hiredis uses PORT OTHERPORT    prints "ok ..." or "not ok ..." per test
 *   client_hiredis writes PORT STOPFILE   see 310_redis_failover.sh
 */
#include <hiredis/hiredis.h>
#include <poll.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum {
    PATIENCE_S = 90,
    POLL_MS = 20,
    TEXT_BYTES = 256,
    ROUNDS_MAX = 1000 * 1000,
};

static redisContext *connect_to(const char *port)
{
    struct timeval patience = {.tv_sec = PATIENCE_S};
    redisContext *c =
        redisConnectWithTimeout("127.0.0.1", (int)strtol(port, NULL, 10), patience);

    if (c == NULL || c->err != 0 || redisSetTimeout(c, patience) != REDIS_OK) {
        printf("error no connection to port %s\n", port);
        exit(1);
    }
    return c;
}

/* Adds a word to `text`. */
static void word_add(char text[TEXT_BYTES], const redisReply *r)
{
    size_t len = strlen(text);
    const char *gap = len > 0 ? " " : "";

    if (r->type == REDIS_REPLY_INTEGER) {
        (void)snprintf(text + len, TEXT_BYTES - len, "%s%lld", gap, r->integer);
    } else {
        (void)snprintf(text + len, TEXT_BYTES - len, "%s%s", gap,
                       r->str != NULL ? r->str : "nil");
    }
}

/* Frees the reply, and leaves it in `text` as words. */
static const char *words(redisReply *r, char text[TEXT_BYTES])
{
    text[0] = '\0';
    if (r == NULL) {
        return "no answer";
    }
    if (r->type != REDIS_REPLY_ARRAY) {
        word_add(text, r);
    }
    for (size_t i = 0; i < r->elements; i++) {
        word_add(text, r->element[i]);
    }
    freeReplyObject(r);
    return text;
}

static bool is(redisReply *r, const char *want)
{
    char text[TEXT_BYTES];
    const char *got = words(r, text);

    if (strcmp(got, want) != 0) {
        printf("want %s, got %s\n", want, got);
        return false;
    }
    return true;
}

static bool becomes(redisContext *c, const char *command, const char *want)
{
    char text[TEXT_BYTES];

    for (int ms = 0; ms < PATIENCE_S * 1000; ms += POLL_MS) {
        if (strcmp(words(redisCommand(c, command), text), want) == 0) {
            return true;
        }
        (void)poll(NULL, 0, POLL_MS);
    }
    return is(redisCommand(c, command), want);
}

static redisReply *next(redisContext *c)
{
    void *r = NULL;

    return redisGetReply(c, &r) == REDIS_OK ? r : NULL;
}

static bool cache(redisContext *a, redisContext *b)
{
    static const char value[] = "a\0b\r\nc";

    return is(redisCommand(a, "GET c:page"), "nil") &&
           is(redisCommand(a, "SET c:page %b EX 3600", value, sizeof value - 1),
              "OK") &&
           is(redisCommand(b, "STRLEN c:page"), "6") &&
           is(redisCommand(b, "GETRANGE c:page 2 -1"), "b\r\nc") &&
           is(redisCommand(b, "PEXPIRE c:page 20"), "1") &&
           becomes(a, "GET c:page", "nil");
}

static bool session_store(redisContext *a, redisContext *b)
{
    return is(redisCommand(a, "HSET c:session user ada visits 1"), "2") &&
           is(redisCommand(a, "EXPIRE c:session 1000"), "1") &&
           is(redisCommand(b, "HINCRBY c:session visits 1"), "2") &&
           is(redisCommand(a, "HMGET c:session user none visits"), "ada nil 2") &&
           is(redisCommand(a, "PERSIST c:session"), "1");
}

/* EXPIRE NX returns 0 if INCR has kept the TTL. */
static bool hit(redisContext *c, const char *want)
{
    return is(redisCommand(c, "MULTI"), "OK") &&
           is(redisCommand(c, "INCR c:rate"), "QUEUED") &&
           is(redisCommand(c, "EXPIRE c:rate 1000 NX"), "QUEUED") &&
           is(redisCommand(c, "EXEC"), want);
}

static bool lock(redisContext *a, redisContext *b)
{
    const char *release = "if redis.call('get', KEYS[1]) == ARGV[1] then "
                          "return redis.call('del', KEYS[1]) end return 0";

    return is(redisCommand(a, "SET c:lock a NX EX 1000"), "OK") &&
           is(redisCommand(b, "SET c:lock b NX EX 1000"), "nil") &&
           is(redisCommand(b, "EVAL %s 1 c:lock b", release), "0") &&
           is(redisCommand(a, "EVAL %s 1 c:lock a", release), "1") &&
           is(redisCommand(b, "SET c:lock b NX EX 1000"), "OK");
}

/* Answers of many slots come in the order of their commands. */
static bool pipeline(redisContext *c)
{
    char want[TEXT_BYTES];
    bool is_right = true;

    for (int i = 0; i < 1000; i++) {
        (void)redisAppendCommand(c, "INCRBY c:%d %d", i, i);
    }
    for (int i = 0; i < 1000; i++) {
        (void)snprintf(want, sizeof want, "%d", i);
        is_right = is_right && is(next(c), want);
    }
    return is_right;
}

static bool channels(redisContext *a, redisContext *b)
{
    return is(redisCommand(a, "SUBSCRIBE c:news"), "subscribe c:news 1") &&
           becomes(b, "PUBSUB NUMSUB c:news", "c:news 1") &&
           is(redisCommand(b, "PUBLISH c:news hello"), "1") &&
           is(next(a), "message c:news hello");
}

static void report(const char *title, bool is_right)
{
    printf("%s hiredis: %s\n", is_right ? "ok" : "not ok", title);
}

static void uses(redisContext *a, redisContext *b)
{
    report("cache", cache(a, b));
    report("session store", session_store(a, b));
    report("rate limiter", hit(a, "1 1") && hit(b, "2 0") && hit(a, "3 0"));
    report("lock", lock(a, b));
    report("pipeline", pipeline(a));
    report("channels", channels(a, b));
    redisFree(b);
}

static void writes(redisContext *c, const char *stop)
{
    char text[TEXT_BYTES];

    for (int i = 0; i < ROUNDS_MAX && c->err == 0 && access(stop, F_OK) != 0; i++) {
        if (is(redisCommand(c, "SET hiredis:%d %d", i, i), "OK")) {
            printf("set %d\n", i);
        }
        printf("incr %s\n", words(redisCommand(c, "INCR {count}hiredis"), text));
        (void)fflush(stdout);
    }
}

int main(int argc, char **argv)
{
    redisContext *c;

    if (argc != 4) {
        return 2;
    }
    c = connect_to(argv[2]);
    if (strcmp(argv[1], "uses") == 0) {
        uses(c, connect_to(argv[3]));
    } else {
        writes(c, argv[3]);
    }
    redisFree(c);
    return 0;
}
