/* jepsen/wire/resp.c - reads the Redis protocol, in versions 2 and 3. */
#include "jepsen/wire/wire_internal.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>

enum {
    ARGS_MAX = 10, /* Later arguments are not needed. */
    COUNT_MAX = 1 << 30,
    FENCE_ARGS = 4, /* KVD FENCE name token */
    ONCE_ARGS = 3,  /* KVD ONCE id */
};

/* Each list has a space before and after each word. */
static const char housekeeping[] =
    " auth client cluster command config discard echo hello info multi ping"
    " psubscribe punsubscribe quit readonly reset select subscribe time unsubscribe"
    " unwatch watch ";
static const char writes[] =
    " append bf.add bf.madd bf.reserve copy decr decrby del delex delifeq eval"
    " evalsha exec expire expireat flushall flushdb getdel getex getset hdel hincrby"
    " hincrbyfloat hmset hset hsetnx incr incrby incrbyfloat lmove lpop lpush lrem"
    " lset ltrim mset msetnx persist pexpire pexpireat psetex rename renamenx rpop"
    " rpoplpush rpush sadd sdiffstore set setbit setex setnx setrange sinterstore"
    " smove spop srem sunionstore unlink zadd zincrby zinterstore zpopmax zpopmin"
    " zrem zremrangebylex zremrangebyrank zremrangebyscore zunionstore ";
/* The writes that reply nil only if they have changed nothing. SET depends on its
 * options, and a script or GETSET can reply nil after a change. */
static const char nil_deniers[] = " getdel getex lmove lpop rpop rpoplpush spop zadd ";

struct state {
    struct {
        size_t at;        /* The length of the elements that are complete. */
        uint64_t missing; /* Elements that the message still lacks. */
    } sides[2];
    bool is_in_multi;
    struct wire_request queued; /* The sum of the commands since MULTI. */
};

/* One line, and the string that follows it. */
struct element {
    uint8_t type;
    int64_t number;
    struct kv_bytes string;
    size_t len;
};

/* Returns 0, KV_EAGAIN or KV_EPROTO. */
static int element_read(struct kv_bytes bytes, size_t at, struct element *out_element)
{
    const uint8_t *begin = bytes.data + at;
    const uint8_t *end = memchr(begin, '\n', bytes.len - at);
    struct element e = {0};

    if (end == NULL) {
        return KV_EAGAIN;
    }
    e.type = begin[0];
    e.len = (size_t)(end - begin) + 1;
    if (e.type == '\0' || strchr("+-:$*_,#(!=%~>", e.type) == NULL) {
        return KV_EPROTO;
    }
    /* The line's end stops strtoll(), unless only white space precedes it. */
    if (isdigit(begin[1])) {
        e.number = strtoll((const char *)begin + 1, NULL, 10);
    }
    if (strchr("$!=", e.type) != NULL && begin[1] != '-') {
        if ((uint64_t)e.number + 2 > bytes.len - at - e.len) {
            return KV_EAGAIN;
        }
        e.string = kv_bytes(end + 1, (size_t)e.number);
        e.len += e.string.len + 2;
    }
    *out_element = e;
    return 0;
}

static int resp_scan(void *state, const struct wire *w, enum wire_side side,
                     struct kv_bytes bytes, size_t seen, size_t *out_len)
{
    struct state *s = state;

    (void)w;
    if (seen == 0) {
        s->sides[side].at = 0;
        s->sides[side].missing = 1;
    }
    while (s->sides[side].missing > 0) {
        struct element e;
        const int rc = element_read(bytes, s->sides[side].at, &e);

        if (rc != 0) {
            return rc;
        }
        s->sides[side].at += e.len;
        s->sides[side].missing--;
        if (strchr("*~>%", e.type) != NULL) {
            if (e.number > COUNT_MAX) {
                return KV_EPROTO;
            }
            s->sides[side].missing += (uint64_t)e.number * (e.type == '%' ? 2 : 1);
        }
    }
    *out_len = s->sides[side].at;
    return 0;
}

static void lower_copy(struct kv_bytes word, char out[WIRE_METHOD_BYTES])
{
    const size_t len = KV_MIN(word.len, (size_t)WIRE_METHOD_BYTES - 1);

    for (size_t i = 0; i < len; i++) {
        out[i] = (char)tolower(word.data[i]);
    }
    out[len] = '\0';
}

static bool is_listed(const char *list, const char *command)
{
    char word[WIRE_METHOD_BYTES + 2];

    snprintf(word, sizeof word, " %s ", command);
    return strstr(list, word) != NULL;
}

static uint64_t number_of(struct kv_bytes word)
{
    char text[WIRE_METHOD_BYTES];

    lower_copy(word, text);
    return strtoull(text, NULL, 10);
}

static bool is_word(struct kv_bytes word, const char *lower)
{
    char text[WIRE_METHOD_BYTES];

    lower_copy(word, text);
    return strcmp(text, lower) == 0;
}

/* With GET, the reply is the old value. Nil then says that the key was missing, which
 * prevents the write only under XX and IFEQ. */
static bool set_denies_with_nil(const struct kv_bytes *args)
{
    bool gets = false;

    for (size_t i = 3; i < ARGS_MAX; i++) {
        if (is_word(args[i], "xx") || is_word(args[i], "ifeq")) {
            return true;
        }
        gets = gets || is_word(args[i], "get");
    }
    return !gets;
}

/* `args` follow the word KVD. */
static void extension_read(const struct kv_bytes *args, struct wire_request *request)
{
    lower_copy(args[0], request->method);
    wire_key_add(request, args[1], false);
    if (strcmp(request->method, "lock") == 0) {
        request->kind = WIRE_ACQUIRE;
        request->denies_with_nil = true;
        wire_owner_set(request, args[2]);
        request->ttl_ms = (uint32_t)number_of(args[3]);
    } else if (strcmp(request->method, "renew") == 0) {
        request->kind = WIRE_RENEW;
        request->token = number_of(args[2]);
    } else if (strcmp(request->method, "unlock") == 0) {
        request->kind = WIRE_RELEASE;
        request->token = number_of(args[2]);
    }
}

/* Adds the keys of a command. A pattern stands for the prefix before its wildcard. */
static void keys_read(const char *name, const struct kv_bytes *args,
                      struct wire_request *request)
{
    size_t first = 1, last = 1, step = 1;

    if (is_listed(" dbsize flushall flushdb keys scan ", name)) {
        struct kv_bytes pattern = {0};
        size_t len = 0;

        for (size_t i = 1; i < ARGS_MAX; i++) {
            if (is_word(args[i - 1], "keys") || is_word(args[i - 1], "match")) {
                pattern = args[i];
            }
        }
        while (len < pattern.len && strchr("*?[\\", pattern.data[len]) == NULL) {
            len++;
        }
        wire_key_add(request, kv_bytes(pattern.data, len), true);
        return;
    }
    if (is_listed(" eval evalsha ", name)) {
        first = 3;
        last = 2 + number_of(args[2]);
    } else if (is_listed(" del exists mget mset msetnx unlink ", name)) {
        last = ARGS_MAX;
        step = is_listed(" mset msetnx ", name) ? 2 : 1;
    }
    for (size_t i = first; i <= last && i < ARGS_MAX && args[i].len > 0; i += step) {
        wire_key_add(request, args[i], false);
    }
}

/* A queued command takes effect with EXEC, which gets the keys of the writes, or else
 * those of the reads. */
static void command_queue(struct wire_request *queued, const struct kv_bytes *args,
                          const struct wire_request *command)
{
    const bool is_write = is_listed(writes, command->method);

    if (is_write && queued->kind != WIRE_WRITE) {
        queued->kind = WIRE_WRITE;
        queued->spans_count = 0;
    }
    if (is_write || queued->kind != WIRE_WRITE) {
        keys_read(command->method, args, queued);
    }
    queued->is_fenced = queued->is_fenced || command->is_fenced;
}

static void command_read(struct state *s, const struct kv_bytes *args,
                         struct wire_request *request)
{
    const char *name = request->method;
    const bool was_in_multi = s->is_in_multi;

    lower_copy(args[0], request->method);
    if (is_listed(" multi exec discard reset ", name)) {
        s->is_in_multi = strcmp(name, "multi") == 0;
    }
    if (strcmp(name, "multi") == 0) {
        s->queued = (struct wire_request){.kind = WIRE_READ,
                                          .method = "exec",
                                          .is_fenced = request->is_fenced,
                                          .denies_with_nil = true};
    }
    if (is_listed(housekeeping, name)) {
        return;
    }
    if (s->is_in_multi) {
        command_queue(&s->queued, args, request);
        return;
    }
    /* It is not refusable: without its EXEC, the node would go on queuing commands. */
    if (was_in_multi) {
        s->queued.is_fenced = s->queued.is_fenced || request->is_fenced;
        *request = s->queued;
        return;
    }
    if (strcmp(name, "kvd") == 0) {
        extension_read(args + 1, request);
        return;
    }
    request->kind = is_listed(writes, name) ? WIRE_WRITE : WIRE_READ;
    request->denies_with_nil = strcmp(name, "set") == 0 ? set_denies_with_nil(args)
                                                        : is_listed(nil_deniers, name);
    request->is_refusable = true;
    keys_read(name, args, request);
}

static void resp_request_read(void *state, struct wire_message *m)
{
    struct kv_bytes words[FENCE_ARGS + ONCE_ARGS + ARGS_MAX] = {0};
    const struct kv_bytes *args = words;
    struct element e;
    size_t count = 0;

    for (size_t at = 0;
         count < KV_ARRAY_COUNT(words) && element_read(m->bytes, at, &e) == 0;
         at += e.len) {
        if (e.type == '$') {
            words[count++] = e.string;
        }
    }
    if (is_word(args[0], "kvd") && is_word(args[1], "fence")) {
        args += FENCE_ARGS;
        m->request.is_fenced = true;
    }
    if (is_word(args[0], "kvd") && is_word(args[1], "once")) {
        args += ONCE_ARGS;
    }
    command_read(state, args, &m->request);
}

/* RESP3 confirms these commands only with push messages. */
static bool is_subscription(const struct wire_request *request)
{
    return request != NULL && strstr(request->method, "subscribe") != NULL;
}

static void resp_response_read(void *state, struct wire *w, struct wire_message *m)
{
    struct element e;
    bool is_nil;

    (void)state;
    if (element_read(m->bytes, 0, &e) != 0) {
        return;
    }
    if (e.type == '>' && !is_subscription(wire_oldest(w))) {
        return;
    }
    if (!wire_answer(w, 0, m)) {
        return;
    }
    is_nil = e.type == '_' || (e.type != ':' && m->bytes.data[1] == '-');
    m->is_ok = e.type != '-' && e.type != '!';
    m->has_effect = m->is_ok && !(is_nil && m->request.denies_with_nil);
    m->token = e.type == ':' ? (uint64_t)e.number : 0;
}

static void resp_refuse(const struct wire_request *request, struct buf *out)
{
    (void)request;
    buf_printf(out, "-CLUSTERDOWN " WIRE_REFUSAL_TEXT "\r\n");
}

const struct wire_protocol wire_resp = {
    .state_bytes = sizeof(struct state),
    .is_ordered = true,
    .scan = resp_scan,
    .request_read = resp_request_read,
    .response_read = resp_response_read,
    .refuse = resp_refuse,
};
