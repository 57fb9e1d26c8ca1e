/* server/redis/redis_info.c - server commands such as INFO, CONFIG and COMMAND. */
#include "server/redis/redis_internal.h"

#include "common/base/duration.h"
#include "server/group/group.h"
#include "server/request/conn.h"

enum {
    PATTERN_BYTES_MAX = 1024, /* Of CONFIG GET. */
};

void redis_reply_text(struct redis_call *c)
{
    struct kv_bytes text;

    if (c->out.buf->error != 0 ||
        arena_copy(&c->s->frontend->scratch, buf_bytes(c->out.buf), &text) != 0) {
        c->out.buf->error = KV_ENOMEM;
        return;
    }
    buf_reset(c->out.buf);
    resp_verbatim(c->out, text);
}

/* ---- INFO ---- */

static bool is_named(const struct redis_call *c, const char *word)
{
    for (uint32_t i = 1; i < c->a.count; i++) {
        if (resp_is(c->a.v[i], word)) {
            return true;
        }
    }
    return false;
}

/* If the section was requested, writes its title and returns true. */
static bool section(struct redis_call *c, const char *word, const char *title)
{
    if (c->a.count > 1 && !is_named(c, word) && !is_named(c, "all") &&
        !is_named(c, "default") && !is_named(c, "everything")) {
        return false;
    }
    buf_printf(c->out.buf, "%s# %s\r\n", c->out.buf->len > 0 ? "\r\n" : "", title);
    return true;
}

static void info_node(struct redis_call *c)
{
    const struct node *n = c->n;
    unsigned long long up_s = (n->now_ms - n->start_ms) / MS_PER_S;
    struct map_node space;
    struct conns_stats conns;
    char name[41];

    conns_stats_get(n->conns, &conns);
    redis_node_name(n, n->config.id, name);
    if (section(c, "server", "Server")) {
        buf_printf(
            c->out.buf,
            "redis_version:" REDIS_VERSION "\r\nkvd_version:" KV_VERSION_STRING
            "\r\nredis_mode:standalone\r\narch_bits:%zu\r\nrun_id:%.24s%016llx\r\n"
            "tcp_port:%u\r\nuptime_in_seconds:%llu\r\nuptime_in_days:%llu\r\n",
            8 * sizeof(void *), name, (unsigned long long)n->boot_nonce,
            redis_own_address(n, &space)->client_port, up_s, up_s / S_PER_DAY);
    }
    if (section(c, "clients", "Clients")) {
        buf_printf(c->out.buf,
                   "connected_clients:%u\r\nmaxclients:%u\r\nblocked_clients:0\r\n",
                   c->s->frontend->sessions_count, n->config.max_connections);
    }
    if (section(c, "stats", "Stats")) {
        buf_printf(
            c->out.buf,
            "total_connections_received:%llu\r\ntotal_commands_processed:%llu\r\n"
            "total_net_input_bytes:%llu\r\ntotal_net_output_bytes:%llu\r\n"
            "rejected_connections:%llu\r\nevicted_keys:0\r\npubsub_channels:%u\r\n"
            "pubsub_patterns:%u\r\n",
            (unsigned long long)conns.accepted,
            (unsigned long long)c->s->frontend->commands,
            (unsigned long long)conns.bytes_in, (unsigned long long)conns.bytes_out,
            (unsigned long long)conns.refused, c->s->frontend->channels.count,
            c->s->frontend->patterns.count);
    }
}

/* As in Redis, plain INFO omits this section. Exporters require the time fields. */
static void info_commands(struct redis_call *c)
{
    const uint64_t *calls = c->s->frontend->calls;

    if ((!is_named(c, "commandstats") && !is_named(c, "all") &&
         !is_named(c, "everything")) ||
        !section(c, "commandstats", "Commandstats")) {
        return;
    }
    for (uint32_t i = 0; i < eval_commands_count; i++) {
        if (calls[i] > 0) {
            buf_printf(c->out.buf,
                       "cmdstat_%s:calls=%llu,usec=0,usec_per_call=0.00\r\n",
                       eval_commands[i].name, (unsigned long long)calls[i]);
        }
    }
}

/* Returns the size of the keys and values in this node's replicas. */
static uint64_t rows_bytes(const struct node *n)
{
    uint64_t bytes = 0;

    for (group_id id = 1; id < n->groups_end; id++) {
        if (n->groups[id] != NULL) {
            bytes += group_state_meta(n->groups[id])->rows_bytes;
        }
    }
    return bytes;
}

/* Needs no leader, because clients send INFO before anything else. Only `INFO keyspace`
 * waits for a key count. */
void redis_cmd_info(struct redis_call *c)
{
    const uint64_t *keys = c->s->frontend->keys;

    if (c->a.count == 1 || is_named(c, "keyspace") || is_named(c, "all") ||
        is_named(c, "everything")) {
        c->is_deferred = is_named(c, "keyspace") && c->s->head != NULL;
        if (!c->is_deferred) {
            redis_key_count_refresh(c, is_named(c, "keyspace"));
        }
    }
    /* At this point, any output is the error of the key count. */
    if (c->is_deferred || c->out.buf->len > 0) {
        return;
    }
    info_node(c);
    if (section(c, "memory", "Memory")) {
        buf_printf(c->out.buf,
                   "used_memory:%llu\r\nused_memory_human:%.2fM\r\nmaxmemory:0\r\n"
                   "maxmemory_policy:noeviction\r\n",
                   (unsigned long long)rows_bytes(c->n),
                   (double)rows_bytes(c->n) / (1 << 20));
    }
    if (section(c, "persistence", "Persistence")) {
        buf_printf(c->out.buf,
                   "loading:0\r\nrdb_bgsave_in_progress:0\r\naof_enabled:1\r\n"
                   "aof_rewrite_in_progress:0\r\n");
    }
    if (section(c, "replication", "Replication")) {
        buf_printf(c->out.buf, "role:master\r\nconnected_slaves:0\r\n");
    }
    info_commands(c);
    if (section(c, "cluster", "Cluster")) {
        buf_printf(c->out.buf, "cluster_enabled:1\r\n");
    }
    if (section(c, "keyspace", "Keyspace")) {
        for (uint32_t db = 0; db < EVAL_DATABASES; db++) {
            if (keys[db] > 0) {
                buf_printf(c->out.buf, "db%u:keys=%llu,expires=0,avg_ttl=0\r\n", db,
                           (unsigned long long)keys[db]);
            }
        }
    }
    redis_reply_text(c);
}

void redis_cmd_role(struct redis_call *c)
{
    resp_list(c->out, RESP_ARRAY, 3);
    resp_str(c->out, "master");
    resp_int(c->out, 0);
    resp_list(c->out, RESP_ARRAY, 0);
}

void redis_cmd_time(struct redis_call *c)
{
    if (c->n->run == NULL &&
        eval_new_within(c->n->config.memory_bytes_max, &c->n->run) != 0) {
        resp_error(c->out, "TRYAGAIN no memory for the command");
        return;
    }
    eval_time_reply(c->n->run, env_wall_us(c->n->env), c->out);
}

/* ---- CONFIG ---- */

void redis_cmd_config(struct redis_call *c)
{
    static const char *const settings[][2] = {
        {"appendfsync", "always"},
        {"appendonly", "yes"},
        {"databases", "16"},
        {"maxmemory", "0"},
        {"maxmemory-policy", "noeviction"},
        {"notify-keyspace-events", "AKE"},
        {"proto-max-bulk-len", "1048576"},
        {"replica-read-only", "no"},
        {"save", ""},
        {"slave-read-only", "no"},
        {"timeout", "0"},
    };
    size_t count = 0;

    if (redis_sub_is(c, "set", 4) && resp_is(c->a.v[2], "notify-keyspace-events")) {
        resp_simple(c->out, "OK"); /* Notifications are always enabled. */
        return;
    }
    if (!redis_sub_is(c, "get", -3)) {
        resp_error(
            c->out,
            "ERR kvd supports only CONFIG GET; settings are read at startup, see kvd "
            "--help");
        return;
    }
    for (size_t i = 0; i < KV_ARRAY_COUNT(settings); i++) {
        for (uint32_t k = 2; k < c->a.count; k++) {
            if (resp_is(c->a.v[k], settings[i][0]) ||
                (c->a.v[k].len < PATTERN_BYTES_MAX &&
                 eval_glob(c->a.v[k], kv_bytes_str(settings[i][0])))) {
                resp_str(c->out, settings[i][0]);
                resp_str(c->out, settings[i][1]);
                count++;
                break;
            }
        }
    }
    resp_list_before(c->out, 0, RESP_MAP, count);
}

/* ---- COMMAND ---- */

static bool is_shown(const struct eval_command *command)
{
    return command != NULL && (command->flags & (CMD_OURS | CMD_REFUSED)) == 0;
}

static void command_describe(struct resp_out out, const struct eval_command *command)
{
    bool moves = (command->flags & (CMD_SCRIPT | CMD_SOURCES | CMD_WRAPS)) != 0;
    const char *flag = (command->flags & CMD_W) != 0            ? "write"
                       : (command->flags & CMD_R) != 0          ? "readonly"
                       : strcmp(command->family, "pubsub") == 0 ? "pubsub"
                                                                : "fast";

    resp_list(out, RESP_ARRAY, 10);
    resp_str(out, command->name);
    resp_int(out, command->arity);
    resp_list(out, RESP_SET, moves ? 2 : 1);
    resp_simple(out, flag);
    if (moves) {
        resp_simple(out, "movablekeys");
    }
    resp_int(out, command->key_first);
    resp_int(out, command->key_last);
    resp_int(out, command->key_step);
    resp_list(out, RESP_SET, 0);   /* ACL categories. */
    resp_list(out, RESP_ARRAY, 0); /* Tips. */
    resp_list(out, RESP_ARRAY, 0); /* Key specifications. */
    resp_list(out, RESP_ARRAY, 0); /* Subcommands. */
}

static void command_keys(struct redis_call *c)
{
    struct resp_args a = {c->a.v + 2, c->a.count - 2};
    const struct eval_command *command =
        eval_command_check(eval_command_find(a.v[0]), a, c->out);
    struct eval_keys keys;
    size_t count = 0;

    if (command == NULL) {
        return;
    }
    keys = eval_command_keys(command, a);
    if (keys.first == keys.end) {
        resp_error(c->out, "ERR The command has no key arguments");
        return;
    }
    for (uint32_t i = keys.first; i < keys.end; i = eval_keys_next(keys, i)) {
        resp_bulk(c->out, a.v[i]);
        count++;
    }
    resp_list_before(c->out, 0, RESP_ARRAY, count);
}

static void command_all(struct redis_call *c)
{
    bool counts = redis_sub_is(c, "count", 2);
    size_t count = 0;

    for (const struct eval_command *at = eval_commands;
         at < eval_commands + eval_commands_count; at++) {
        if (!is_shown(at)) {
            continue;
        }
        count++;
        if (redis_sub_is(c, "list", 2)) {
            resp_str(c->out, at->name);
        } else if (!counts) {
            command_describe(c->out, at);
        }
    }
    if (counts) {
        resp_int(c->out, (int64_t)count);
    } else {
        resp_list_before(c->out, 0, RESP_ARRAY, count);
    }
}

void redis_cmd_command(struct redis_call *c)
{
    if (c->a.count == 1 || redis_sub_is(c, "count", 2) || redis_sub_is(c, "list", 2) ||
        redis_sub_is(c, "info", 2)) {
        command_all(c);
    } else if (redis_sub_is(c, "info", -3)) {
        resp_list(c->out, RESP_ARRAY, c->a.count - 2);
        for (uint32_t i = 2; i < c->a.count; i++) {
            if (is_shown(eval_command_find(c->a.v[i]))) {
                command_describe(c->out, eval_command_find(c->a.v[i]));
            } else {
                resp_nil(c->out);
            }
        }
    } else if (redis_sub_is(c, "getkeys", -3)) {
        command_keys(c);
    } else if (redis_sub_is(c, "docs", -2)) {
        resp_list(c->out, RESP_MAP, 0);
    } else {
        redis_refuse_subcommand(c);
    }
}

/* ---- unsupported features ---- */

/* SLOWLOG, LATENCY, MODULE, FUNCTION: empty lists, because tools query them. */
void redis_cmd_nothing(struct redis_call *c)
{
    if (redis_sub_is(c, "list", -2) || redis_sub_is(c, "get", -2) ||
        redis_sub_is(c, "latest", 2) || redis_sub_is(c, "history", 3) ||
        redis_sub_is(c, "histogram", -2)) {
        resp_list(c->out, RESP_ARRAY, 0);
    } else if (redis_sub_is(c, "len", 2)) {
        resp_int(c->out, 0);
    } else if (redis_sub_is(c, "flush", -2) || redis_sub_is(c, "reset", -2)) {
        resp_simple(c->out, "OK");
    } else {
        redis_refuse_subcommand(c);
    }
}

void redis_cmd_save(struct redis_call *c)
{
    resp_error(
        c->out,
        "ERR every acknowledged write is already on disk; to copy the data, use: kvctl "
        "export");
}

void redis_cmd_replicate(struct redis_call *c)
{
    resp_error(
        c->out,
        "ERR kvd manages replication and slot assignment automatically; see kvctl "
        "status");
}
