/* server/redis/redis_script.c - the script cache, EVALSHA and SCRIPT.
 *
 * A script is sent to the leader as text, once per command or MULTI, so that no command
 * depends on what the leader has cached. SCRIPT LOAD stores a script under
 * {redis}script/SHA1, where every node finds it, even after a restart. EVAL only fills
 * this node's cache, because some programs generate a new script for every call. */
#include "server/redis/redis_internal.h"

#include <ctype.h>

#include "server/apply/fields.h"

#define SCRIPT_PREFIX REDIS_OWN_PREFIX "script/"

enum {
    SCRIPT_NAME_BYTES = 40,
    SCRIPT_PREFIX_BYTES = sizeof SCRIPT_PREFIX - 1,
    SCRIPT_KEY_BYTES = SCRIPT_PREFIX_BYTES + SCRIPT_NAME_BYTES,
    SCRIPT_MULTI_NAMES_MAX = 256, /* Further scripts are queued with their text. */
};

struct redis_script {
    struct named named; /* The script's key. */
    struct redis_script *newer;
    struct kv_bytes text;
};

/* ---- the cache ---- */

static void oldest_forget(struct redis *frontend)
{
    struct redis_script *s = frontend->scripts_oldest;

    frontend->scripts_oldest = s->newer;
    frontend->scripts_bytes -= s->text.len;
    name_table_remove(&frontend->scripts, &s->named);
    kv_mem_free(s);
}

void redis_scripts_free(struct redis *frontend)
{
    while (frontend->scripts_oldest != NULL) {
        oldest_forget(frontend);
    }
    name_table_close(&frontend->scripts);
}

static void cache_put(struct redis *frontend, struct kv_bytes key, struct kv_bytes text)
{
    struct redis_script *s;
    uint8_t *text_at;

    if (name_table_find(&frontend->scripts, 0, key) != NULL) {
        return;
    }
    while (frontend->scripts.count >= REDIS_SCRIPTS_MAX ||
           frontend->scripts_bytes + text.len > REDIS_SCRIPTS_BYTES_MAX) {
        oldest_forget(frontend);
    }
    s = kv_mem_zalloc(sizeof *s + key.len + text.len);
    if (s == NULL) {
        return;
    }
    text_at = fields_put_bytes((uint8_t *)(s + 1), key);
    (void)fields_put_bytes(text_at, text);
    s->named.name = kv_bytes(s + 1, key.len);
    s->text = kv_bytes(text_at, text.len);
    if (frontend->scripts_oldest == NULL) {
        frontend->scripts_oldest = s;
    } else {
        frontend->scripts_newest->newer = s;
    }
    frontend->scripts_newest = s;
    frontend->scripts_bytes += text.len;
    name_table_add(&frontend->scripts, &s->named);
}

/* Returns the key for a SHA1. An invalid SHA1 gets a key that no script has. */
static struct kv_bytes key_of_name(struct kv_bytes name,
                                   char space[SCRIPT_KEY_BYTES + 1])
{
    size_t len = name.len == SCRIPT_NAME_BYTES ? name.len : 0;

    memcpy(space, SCRIPT_PREFIX, SCRIPT_PREFIX_BYTES);
    for (size_t i = 0; i < len; i++) {
        space[SCRIPT_PREFIX_BYTES + i] = (char)tolower(name.data[i]);
    }
    return kv_bytes(space, SCRIPT_PREFIX_BYTES + len);
}

static struct kv_bytes key_of_text(struct redis *frontend, struct kv_bytes text,
                                   char space[SCRIPT_KEY_BYTES + 1])
{
    memcpy(space, SCRIPT_PREFIX, SCRIPT_PREFIX_BYTES);
    eval_script_name(text, space + SCRIPT_PREFIX_BYTES);
    frontend->loop_work += 2 * text.len;
    return kv_bytes(space, SCRIPT_KEY_BYTES);
}

static struct redis_part *fetch(struct redis_call *c)
{
    struct redis_part *p = redis_fetch(c, c->s->frontend->slots[EVAL_DATABASES]);

    if (p != NULL) {
        p->is_own = true;
    }
    return p;
}

/* ---- EVAL, EVALSHA ---- */

/* Returns true if an earlier command of the session's MULTI carries the script's text,
 * where the evaluator finds it. Otherwise records that this command carries it. */
static bool multi_share(struct redis_call *c, struct kv_bytes text)
{
    struct buf *names = &c->s->multi_scripts;

    /* KVD ONCE compares the text, and may skip its command. */
    if (!c->s->is_multi || text.len < EVAL_SCRIPT_SHARED_BYTES ||
        c->a.count != c->all.count) {
        return false;
    }
    for (size_t at = 0; at < names->len; at += SCRIPT_NAME_BYTES) {
        if (memcmp(names->data + at, c->a.v[1].data, SCRIPT_NAME_BYTES) == 0) {
            return true;
        }
    }
    if (names->cap == 0) {
        buf_init(names, (size_t)SCRIPT_MULTI_NAMES_MAX * SCRIPT_NAME_BYTES);
    }
    buf_append_bytes(names, c->a.v[1]);
    return false;
}

static void text_put_in(struct redis_call *c, struct kv_bytes text)
{
    size_t bytes = c->raw.len + text.len + RESP_NUMBER_BYTES;
    struct buf *b = &c->s->fetched;

    if (multi_share(c, text)) {
        return;
    }
    c->a.v[0] = kv_bytes_str((c->command->flags & CMD_W) != 0 ? "eval" : "eval_ro");
    c->a.v[1] = text;
    c->raw.len = 0;
    /* Only a command with a raw encoding can join a batch. */
    if (bytes < REDIS_PART_BYTES_ENOUGH && !c->s->has_fetched && !c->s->is_multi) {
        buf_reset(b);
        resp_command(b, c->all);
        if (b->error == 0) {
            c->raw = buf_bytes(b);
        }
    }
}

void redis_script_find(struct redis_call *c)
{
    struct redis *frontend = c->s->frontend;
    char space[SCRIPT_KEY_BYTES + 1];
    struct kv_bytes words[] = {kv_bytes_str("get"), key_of_name(c->a.v[1], space)};
    struct kv_bytes rest = buf_bytes(&c->s->fetched);
    const struct redis_script *known;
    struct redis_part *p;
    struct resp_item item;

    if (strstr(c->command->name, "sha") == NULL) {
        cache_put(frontend, key_of_text(frontend, c->a.v[1], space), c->a.v[1]);
        return;
    }
    known = name_table_find(&frontend->scripts, 0, words[1]);
    if (known != NULL) {
        text_put_in(c, known->text);
    } else if (!c->s->has_fetched) {
        buf_reset(&c->s->fetched);
        p = fetch(c);
        if (p != NULL) {
            redis_part_add(p, (struct resp_args){words, 2}, false);
        }
    } else if (resp_next(&rest, &item) && item.type == '$') {
        cache_put(frontend, words[1], item.text);
        text_put_in(c, item.text);
    }
}

/* ---- SCRIPT ---- */

static uint64_t check_wall_ms(void *ctx)
{
    return ((struct env *)ctx)->ops->wall_ms(ctx);
}

static uint64_t check_cpu_us(void *ctx)
{
    return ((struct env *)ctx)->ops->cpu_us(ctx);
}

static bool compiles(struct redis_call *c, struct kv_bytes text)
{
    struct eval_world w = {.ctx = c->n->env,
                           .seed = c->s->frontend->seed,
                           .disable_scripts = c->n->config.disable_scripts,
                           .wall_ms = check_wall_ms,
                           .cpu_us =
                               c->n->env->ops->cpu_us != NULL ? check_cpu_us : NULL};

    c->s->frontend->loop_work += 64 * text.len;
    if (c->n->run == NULL &&
        eval_new_within(c->n->config.memory_bytes_max, &c->n->run) != 0) {
        resp_error(c->out, "TRYAGAIN no memory for the script");
        return false;
    }
    return eval_script_check(c->n->run, &w, text, c->out);
}

static void script_load(struct redis_call *c)
{
    char space[SCRIPT_KEY_BYTES + 1];
    struct kv_bytes words[] = {kv_bytes_str("setnx"),
                               key_of_text(c->s->frontend, c->a.v[2], space),
                               c->a.v[2]};
    struct redis_part *p;

    if (c->s->has_fetched) {
        cache_put(c->s->frontend, words[1], words[2]);
        resp_str(c->out, space + SCRIPT_PREFIX_BYTES);
    } else if (compiles(c, words[2])) {
        p = fetch(c);
        if (p != NULL) {
            redis_part_add(p, (struct resp_args){words, 3}, true);
        }
    }
}

static void script_exists(struct redis_call *c)
{
    struct redis_part *p = NULL;
    struct kv_bytes rest = buf_bytes(&c->s->fetched);
    char space[SCRIPT_KEY_BYTES + 1];

    if (c->s->has_fetched) {
        resp_list(c->out, RESP_ARRAY, c->a.count - 2);
    } else {
        p = fetch(c);
    }
    for (uint32_t i = 2; i < c->a.count; i++) {
        struct kv_bytes words[] = {kv_bytes_str("exists"),
                                   key_of_name(c->a.v[i], space)};
        struct resp_item stored;

        if (p != NULL) {
            redis_part_add(p, (struct resp_args){words, 2}, false);
        } else if (c->s->has_fetched) {
            resp_int(c->out, (resp_next(&rest, &stored) && stored.number == 1) ||
                                 name_table_find(&c->s->frontend->scripts, 0,
                                                 words[1]) != NULL);
        }
    }
}

void redis_cmd_script(struct redis_call *c)
{
    if (redis_sub_is(c, "load", 3)) {
        script_load(c);
    } else if (redis_sub_is(c, "exists", -3) && c->a.count <= REDIS_PART_COMMANDS_MAX) {
        script_exists(c);
    } else if (redis_sub_is(c, "flush", -2)) {
        if (c->s->has_fetched || redis_may(c, USER_ADMIN, kv_bytes(NULL, 0))) {
            redis_scripts_free(c->s->frontend);
            redis_cmd_flush(c);
        }
    } else if (redis_sub_is(c, "kill", 2)) {
        resp_error(c->out, "NOTBUSY No scripts in execution right now.");
    } else {
        redis_refuse_subcommand(c);
    }
}
