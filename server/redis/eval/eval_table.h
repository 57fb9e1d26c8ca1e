/* server/redis/eval/eval_table.h - the table of all Redis commands that kvd knows.
 *
 * COMMAND, the arity checks, slot routing and the list in docs/redis.md derive from it.
 *
 * Threads: any. */
#ifndef KV_SERVER_REDIS_EVAL_EVAL_TABLE_H
#define KV_SERVER_REDIS_EVAL_EVAL_TABLE_H

#include "rpc/resp.h"

/* The Redis version reported to clients and scripts, as text and as 0x00MMmmpp. */
#define REDIS_VERSION        "7.2.4"
#define REDIS_VERSION_NUMBER 0x00070204

/* Command flags. */
enum {
    CMD_R = 1,          /* Reads keys. */
    CMD_W = 2,          /* May change keys, so its batch goes through the log. */
    CMD_FREES = 4,      /* Allowed while the disk is full. */
    CMD_SPREADS = 8,    /* Split by key if its keys are in several slots. */
    CMD_SCRIPT = 16,    /* A script, the number of keys, the keys. */
    CMD_WAITS = 32,     /* The front end first waits for all earlier commands. */
    CMD_AT_ONCE = 64,   /* MULTI does not queue it. */
    CMD_LISTENS = 128,  /* Allowed for a RESP2 subscriber. */
    CMD_OURS = 256,     /* Internal: only nodes may send it. */
    CMD_REFUSED = 512,  /* Unsupported; the error names the alternative. */
    CMD_LOGS_IN = 1024, /* Changes the user; allowed before authentication. */
    CMD_SOURCES = 2048, /* A destination, the number of source keys, the sources. */
    CMD_WRAPS = 4096,   /* KVD: the subcommand decides where the keys are. */
};

/* X(name, arity, flags, first key, last key, step, family, evaluator, front end)
 *
 * Sorted by name. Arity and key positions are as in COMMAND: the name is argument 0, a
 * negative arity is a minimum, and a negative position counts from the end. The last
 * two columns name the handlers eval_cmd_* and redis_cmd_*. `none` means that MULTI and
 * scripts reject the command; `keyed` means that the front end sends it in a batch. */
/* clang-format off */
#define EVAL_COMMANDS(X) \
    X("acl", -2, 0, 0, 0, 0, "server", none, acl) \
    X("append", 3, CMD_W, 1, 1, 1, "string", append, keyed) \
    X("asking", 1, 0, 0, 0, 0, "cluster", ok, ok) \
    X("auth", -2, CMD_LOGS_IN, 0, 0, 0, "connection", none, auth) \
    X("bf.add", 3, CMD_W, 1, 1, 1, "bloom", bf_items, keyed) \
    X("bf.dump", 3, CMD_R|CMD_OURS, 1, 1, 1, "bloom", bf_dump, keyed) \
    X("bf.exists", 3, CMD_R, 1, 1, 1, "bloom", bf_items, keyed) \
    X("bf.info", -2, CMD_R, 1, 1, 1, "bloom", bf_info, keyed) \
    X("bf.load", 3, CMD_W|CMD_OURS, 1, 1, 1, "bloom", bf_load, keyed) \
    X("bf.madd", -3, CMD_W, 1, 1, 1, "bloom", bf_items, keyed) \
    X("bf.mexists", -3, CMD_R, 1, 1, 1, "bloom", bf_items, keyed) \
    X("bf.reserve", -4, CMD_W, 1, 1, 1, "bloom", bf_reserve, keyed) \
    X("bgrewriteaof", -1, CMD_REFUSED, 0, 0, 0, "server", none, save) \
    X("bgsave", -1, CMD_REFUSED, 0, 0, 0, "server", none, save) \
    X("client", -2, 0, 0, 0, 0, "connection", none, client) \
    X("cluster", -2, 0, 0, 0, 0, "cluster", none, cluster) \
    X("command", -1, 0, 0, 0, 0, "server", none, command) \
    X("config", -2, 0, 0, 0, 0, "server", none, config) \
    X("copy", -3, CMD_W, 1, 2, 1, "generic", copy, keyed) \
    X("dbsize", 1, CMD_R|CMD_WAITS, 0, 0, 0, "server", dbsize, dbsize) \
    X("decr", 2, CMD_W, 1, 1, 1, "string", incr, keyed) \
    X("decrby", 3, CMD_W, 1, 1, 1, "string", incr, keyed) \
    X("del", -2, CMD_W|CMD_FREES|CMD_SPREADS, 1, -1, 1, "generic", del, keyed) \
    X("delex", -2, CMD_W|CMD_FREES, 1, 1, 1, "string", delex, keyed) \
    X("delifeq", 3, CMD_W|CMD_FREES, 1, 1, 1, "string", delex, keyed) \
    X("discard", 1, CMD_AT_ONCE, 0, 0, 0, "transactions", none, discard) \
    X("echo", 2, 0, 0, 0, 0, "connection", ping, ping) \
    X("eval", -3, CMD_W|CMD_SCRIPT, 0, 0, 0, "scripting", eval, keyed) \
    X("eval_ro", -3, CMD_R|CMD_SCRIPT, 0, 0, 0, "scripting", eval, keyed) \
    X("evalsha", -3, CMD_W|CMD_SCRIPT, 0, 0, 0, "scripting", evalsha, keyed) \
    X("evalsha_ro", -3, CMD_R|CMD_SCRIPT, 0, 0, 0, "scripting", evalsha, keyed) \
    X("exec", 1, CMD_AT_ONCE, 0, 0, 0, "transactions", none, exec) \
    X("exists", -2, CMD_R|CMD_SPREADS, 1, -1, 1, "generic", exists, keyed) \
    X("expire", -3, CMD_W, 1, 1, 1, "generic", expire, keyed) \
    X("expireat", -3, CMD_W, 1, 1, 1, "generic", expire, keyed) \
    X("expiretime", 2, CMD_R, 1, 1, 1, "generic", ttl, keyed) \
    X("failover", -1, CMD_REFUSED, 0, 0, 0, "server", none, replicate) \
    X("flushall", -1, CMD_W|CMD_WAITS, 0, 0, 0, "server", none, flush) \
    X("flushdb", -1, CMD_W|CMD_WAITS, 0, 0, 0, "server", flushdb, flush) \
    X("function", -2, 0, 0, 0, 0, "scripting", none, nothing) \
    X("get", 2, CMD_R, 1, 1, 1, "string", get, keyed) \
    X("getdel", 2, CMD_W|CMD_FREES, 1, 1, 1, "string", getdel, keyed) \
    X("getex", -2, CMD_W, 1, 1, 1, "string", getex, keyed) \
    X("getrange", 4, CMD_R, 1, 1, 1, "string", getrange, keyed) \
    X("getset", 3, CMD_W, 1, 1, 1, "string", getset, keyed) \
    X("hdel", -3, CMD_W|CMD_FREES, 1, 1, 1, "hash", remove, keyed) \
    X("hello", -1, CMD_LOGS_IN, 0, 0, 0, "connection", none, hello) \
    X("hexists", 3, CMD_R, 1, 1, 1, "hash", has, keyed) \
    X("hget", 3, CMD_R, 1, 1, 1, "hash", hget, keyed) \
    X("hgetall", 2, CMD_R, 1, 1, 1, "hash", hgetall, keyed) \
    X("hincrby", 4, CMD_W, 1, 1, 1, "hash", hincrby, keyed) \
    X("hincrbyfloat", 4, CMD_W, 1, 1, 1, "hash", hincrby, keyed) \
    X("hkeys", 2, CMD_R, 1, 1, 1, "hash", hgetall, keyed) \
    X("hlen", 2, CMD_R, 1, 1, 1, "hash", card, keyed) \
    X("hmget", -3, CMD_R, 1, 1, 1, "hash", hget, keyed) \
    X("hmset", -4, CMD_W, 1, 1, 1, "hash", hset, keyed) \
    X("hrandfield", -2, CMD_R, 1, 1, 1, "hash", random, keyed) \
    X("hscan", -3, CMD_R, 1, 1, 1, "hash", members_scan, keyed) \
    X("hset", -4, CMD_W, 1, 1, 1, "hash", hset, keyed) \
    X("hsetnx", 4, CMD_W, 1, 1, 1, "hash", hset, keyed) \
    X("hstrlen", 3, CMD_R, 1, 1, 1, "hash", hget, keyed) \
    X("hvals", 2, CMD_R, 1, 1, 1, "hash", hgetall, keyed) \
    X("incr", 2, CMD_W, 1, 1, 1, "string", incr, keyed) \
    X("incrby", 3, CMD_W, 1, 1, 1, "string", incr, keyed) \
    X("incrbyfloat", 3, CMD_W, 1, 1, 1, "string", incrbyfloat, keyed) \
    X("info", -1, 0, 0, 0, 0, "server", none, info) \
    X("keys", 2, CMD_R|CMD_WAITS, 0, 0, 0, "generic", keys, keys) \
    X("kvd", -3, CMD_WRAPS, 0, 0, 0, "kvd", kvd, kvd) \
    X("kvd.counts", 1, CMD_OURS, 0, 0, 0, "kvd", counts, keyed) \
    X("kvd.exec", -2, CMD_OURS, 0, 0, 0, "kvd", exec, keyed) \
    X("kvd.keys", 6, CMD_OURS, 0, 0, 0, "kvd", walk, keyed) \
    X("kvd.sweep", 2, CMD_W|CMD_OURS, 0, 0, 0, "kvd", bf_sweep, keyed) \
    X("latency", -2, 0, 0, 0, 0, "server", none, nothing) \
    X("memory", -2, CMD_R, 2, 2, 1, "server", memory, keyed) \
    X("mget", -2, CMD_R|CMD_SPREADS, 1, -1, 1, "string", mget, keyed) \
    X("module", -2, 0, 0, 0, 0, "server", none, nothing) \
    X("mset", -3, CMD_W, 1, -1, 2, "string", mset, keyed) \
    X("msetnx", -3, CMD_W, 1, -1, 2, "string", mset, keyed) \
    X("multi", 1, CMD_AT_ONCE, 0, 0, 0, "transactions", none, multi) \
    X("persist", 2, CMD_W, 1, 1, 1, "generic", persist, keyed) \
    X("pexpire", -3, CMD_W, 1, 1, 1, "generic", expire, keyed) \
    X("pexpireat", -3, CMD_W, 1, 1, 1, "generic", expire, keyed) \
    X("pexpiretime", 2, CMD_R, 1, 1, 1, "generic", ttl, keyed) \
    X("ping", -1, CMD_LISTENS, 0, 0, 0, "connection", ping, ping) \
    X("psetex", 4, CMD_W, 1, 1, 1, "string", setex, keyed) \
    X("psubscribe", -2, CMD_WAITS|CMD_LISTENS, 0, 0, 0, "pubsub", none, subscribe) \
    X("psync", -1, CMD_REFUSED, 0, 0, 0, "server", none, replicate) \
    X("pttl", 2, CMD_R, 1, 1, 1, "generic", ttl, keyed) \
    X("publish", 3, CMD_WAITS, 0, 0, 0, "pubsub", publish, publish) \
    X("pubsub", -2, 0, 0, 0, 0, "pubsub", none, pubsub) \
    X("punsubscribe", -1, CMD_WAITS|CMD_LISTENS, 0, 0, 0, "pubsub", none, unsubscribe) \
    X("quit", -1, CMD_AT_ONCE|CMD_WAITS|CMD_LISTENS|CMD_LOGS_IN, 0, 0, 0, \
      "connection", none, quit) \
    X("randomkey", 1, CMD_R|CMD_WAITS, 0, 0, 0, "generic", none, randomkey) \
    X("readonly", 1, 0, 0, 0, 0, "cluster", ok, ok) \
    X("readwrite", 1, 0, 0, 0, 0, "cluster", ok, ok) \
    X("rename", 3, CMD_W, 1, 2, 1, "generic", rename, keyed) \
    X("renamenx", 3, CMD_W, 1, 2, 1, "generic", rename, keyed) \
    X("replicaof", -1, CMD_REFUSED, 0, 0, 0, "server", none, replicate) \
    X("reset", 1, CMD_AT_ONCE|CMD_LISTENS|CMD_LOGS_IN, 0, 0, 0, \
      "connection", none, reset) \
    X("role", 1, 0, 0, 0, 0, "server", none, role) \
    X("sadd", -3, CMD_W, 1, 1, 1, "set", sadd, keyed) \
    X("save", -1, CMD_REFUSED, 0, 0, 0, "server", none, save) \
    X("scan", -2, CMD_R|CMD_WAITS, 0, 0, 0, "generic", scan, scan) \
    X("scard", 2, CMD_R, 1, 1, 1, "set", card, keyed) \
    X("script", -2, CMD_WAITS, 0, 0, 0, "scripting", none, script) \
    X("sdiff", -2, CMD_R, 1, -1, 1, "set", sets, keyed) \
    X("sdiffstore", -3, CMD_W, 1, -1, 1, "set", sets, keyed) \
    X("select", 2, 0, 0, 0, 0, "connection", none, select) \
    X("sentinel", -2, 0, 0, 0, 0, "cluster", none, sentinel) \
    X("set", -3, CMD_W, 1, 1, 1, "string", set, keyed) \
    X("setex", 4, CMD_W, 1, 1, 1, "string", setex, keyed) \
    X("setnx", 3, CMD_W, 1, 1, 1, "string", mset, keyed) \
    X("setrange", 4, CMD_W, 1, 1, 1, "string", setrange, keyed) \
    X("sinter", -2, CMD_R, 1, -1, 1, "set", sets, keyed) \
    X("sinterstore", -3, CMD_W, 1, -1, 1, "set", sets, keyed) \
    X("sismember", 3, CMD_R, 1, 1, 1, "set", has, keyed) \
    X("slaveof", -1, CMD_REFUSED, 0, 0, 0, "server", none, replicate) \
    X("slowlog", -2, 0, 0, 0, 0, "server", none, nothing) \
    X("smembers", 2, CMD_R, 1, 1, 1, "set", sets, keyed) \
    X("smismember", -3, CMD_R, 1, 1, 1, "set", has, keyed) \
    X("smove", 4, CMD_W, 1, 2, 1, "set", smove, keyed) \
    X("spop", -2, CMD_W, 1, 1, 1, "set", random, keyed) \
    X("spublish", 3, CMD_WAITS, 1, 1, 1, "pubsub", publish, publish) \
    X("srandmember", -2, CMD_R, 1, 1, 1, "set", random, keyed) \
    X("srem", -3, CMD_W|CMD_FREES, 1, 1, 1, "set", remove, keyed) \
    X("sscan", -3, CMD_R, 1, 1, 1, "set", members_scan, keyed) \
    X("ssubscribe", -2, CMD_WAITS|CMD_LISTENS, 1, -1, 1, "pubsub", none, subscribe) \
    X("strlen", 2, CMD_R, 1, 1, 1, "string", strlen, keyed) \
    X("subscribe", -2, CMD_WAITS|CMD_LISTENS, 0, 0, 0, "pubsub", none, subscribe) \
    X("sunion", -2, CMD_R, 1, -1, 1, "set", sets, keyed) \
    X("sunionstore", -3, CMD_W, 1, -1, 1, "set", sets, keyed) \
    X("sunsubscribe", -1, CMD_WAITS|CMD_LISTENS, 1, -1, 1, \
      "pubsub", none, unsubscribe) \
    X("sync", -1, CMD_REFUSED, 0, 0, 0, "server", none, replicate) \
    X("time", 1, CMD_WAITS, 0, 0, 0, "server", time, time) \
    X("touch", -2, CMD_R|CMD_SPREADS, 1, -1, 1, "generic", exists, keyed) \
    X("ttl", 2, CMD_R, 1, 1, 1, "generic", ttl, keyed) \
    X("type", 2, CMD_R, 1, 1, 1, "generic", type, keyed) \
    X("unlink", -2, CMD_W|CMD_FREES|CMD_SPREADS, 1, -1, 1, "generic", del, keyed) \
    X("unsubscribe", -1, CMD_WAITS|CMD_LISTENS, 0, 0, 0, "pubsub", none, unsubscribe) \
    X("unwatch", 1, 0, 0, 0, 0, "transactions", ok, unwatch) \
    X("wait", 3, CMD_WAITS, 0, 0, 0, "generic", none, wait) \
    X("waitaof", 4, CMD_WAITS, 0, 0, 0, "generic", none, wait) \
    X("watch", -2, CMD_AT_ONCE|CMD_WAITS, 1, -1, 1, "transactions", none, watch) \
    X("zadd", -4, CMD_W, 1, 1, 1, "sorted-set", zadd, keyed) \
    X("zcard", 2, CMD_R, 1, 1, 1, "sorted-set", card, keyed) \
    X("zcount", 4, CMD_R, 1, 1, 1, "sorted-set", zcount, keyed) \
    X("zincrby", 4, CMD_W, 1, 1, 1, "sorted-set", zadd, keyed) \
    X("zinterstore", -4, CMD_W|CMD_SOURCES, 1, 1, 1, "sorted-set", zstore, keyed) \
    X("zlexcount", 4, CMD_R, 1, 1, 1, "sorted-set", zcount, keyed) \
    X("zmscore", -3, CMD_R, 1, 1, 1, "sorted-set", zscore, keyed) \
    X("zpopmax", -2, CMD_W, 1, 1, 1, "sorted-set", zpop, keyed) \
    X("zpopmin", -2, CMD_W, 1, 1, 1, "sorted-set", zpop, keyed) \
    X("zrandmember", -2, CMD_R, 1, 1, 1, "sorted-set", random, keyed) \
    X("zrange", -4, CMD_R, 1, 1, 1, "sorted-set", zrange, keyed) \
    X("zrangebylex", -4, CMD_R, 1, 1, 1, "sorted-set", zrange, keyed) \
    X("zrangebyscore", -4, CMD_R, 1, 1, 1, "sorted-set", zrange, keyed) \
    X("zrank", -3, CMD_R, 1, 1, 1, "sorted-set", zrank, keyed) \
    X("zrem", -3, CMD_W|CMD_FREES, 1, 1, 1, "sorted-set", remove, keyed) \
    X("zremrangebylex", 4, CMD_W|CMD_FREES, 1, 1, 1, "sorted-set", zcount, keyed) \
    X("zremrangebyrank", 4, CMD_W|CMD_FREES, 1, 1, 1, "sorted-set", zcount, keyed) \
    X("zremrangebyscore", 4, CMD_W|CMD_FREES, 1, 1, 1, "sorted-set", zcount, keyed) \
    X("zrevrange", -4, CMD_R, 1, 1, 1, "sorted-set", zrange, keyed) \
    X("zrevrangebylex", -4, CMD_R, 1, 1, 1, "sorted-set", zrange, keyed) \
    X("zrevrangebyscore", -4, CMD_R, 1, 1, 1, "sorted-set", zrange, keyed) \
    X("zrevrank", -3, CMD_R, 1, 1, 1, "sorted-set", zrank, keyed) \
    X("zscan", -3, CMD_R, 1, 1, 1, "sorted-set", members_scan, keyed) \
    X("zscore", 3, CMD_R, 1, 1, 1, "sorted-set", zscore, keyed) \
    X("zunionstore", -4, CMD_W|CMD_SOURCES, 1, 1, 1, "sorted-set", zstore, keyed)
/* clang-format on */

struct eval;

struct eval_command {
    const char *name;
    const char *family;
    int8_t arity, key_first, key_last, key_step;
    uint16_t flags;
    void (*execute)(struct eval *r, struct resp_args a); /* NULL: front end only. */
};

extern const struct eval_command eval_commands[];
extern const uint32_t eval_commands_count;

/* Ignores case. Returns NULL for an unknown name. */
const struct eval_command *eval_command_find(struct kv_bytes name);
/* As eval_command_find(), but tries *io_last first, because commands often repeat. */
const struct eval_command *eval_command_again(const struct eval_command **io_last,
                                              struct kv_bytes name);

/* Returns `c`, the result of looking up a.v[0], if a client may call it with these
 * arguments. Otherwise writes an error to `out` and returns NULL. */
const struct eval_command *eval_command_check(const struct eval_command *c,
                                              struct resp_args a, struct resp_out out);
void eval_command_refuse_arity(struct kv_bytes name, struct resp_out out);

/* Does the command read or delete all keys of a database, as KEYS and FLUSHDB do? */
static inline bool eval_command_walks(const struct eval_command *c)
{
    return (c->flags & CMD_WAITS) != 0 && (c->flags & (CMD_R | CMD_W)) != 0;
}

/* Returns the command that `*io` executes and leaves its arguments in `*io`: for
 * KVD FENCE and KVD ONCE the wrapped command. Returns NULL if that command is unknown
 * or has the wrong number of arguments. */
const struct eval_command *eval_command_unwrap(struct resp_args *io);

/* The positions of a command's keys among its arguments. Iterate with
 *     for (i = keys.first; i < keys.end; i = eval_keys_next(keys, i)) */
struct eval_keys {
    uint32_t first, end, step;
    uint32_t skip; /* A position in the range that is no key; 0 if there is none. */
};
/* The number of arguments must fit the command. */
struct eval_keys eval_command_keys(const struct eval_command *c, struct resp_args a);

static inline uint32_t eval_keys_next(struct eval_keys keys, uint32_t i)
{
    uint32_t next = i + keys.step;

    return next == keys.skip ? next + 1 : next;
}

#endif
