/* tests/sim/redis.c - clients that send RESP pipelines.
 *
 * Commands on the shared keys enter the same history as other clients' requests. A
 * client's own ledger shows how often and in which order each INCRBY was applied: a
 * reply must include all commands answered before it, and none that follows it in the
 * pipeline. ECHO checks the order of replies. */
#include <inttypes.h>
#include <stdio.h>

#include "common/base/arena.h"
#include "rpc/resp.h"
#include "tests/sim/ask.h"
#include "tests/sim/disks.h"
#include "tests/sim/ledger.h"
#include "tests/sim/scanner.h"
#include "tests/sim/vanish.h"

enum {
    REDIS_STEPS_MAX = 5,                      /* Per pipeline. */
    REDIS_COMMANDS_MAX = 3 * REDIS_STEPS_MAX, /* A step has up to three commands. */
    REDIS_WORDS_MAX = 6,
    REDIS_TTL_MS = 3000,     /* Longest TTL of a shared key. */
    REDIS_LONG_MS = 1 << 30, /* TTL of a ledger page; outlives an aged seed. */
    REDIS_ITEMS = 8,         /* Filter items remembered. */
    REDIS_TEXT_BYTES = 1024, /* Enough for splices in the log and in the history. */
};

/* Equivalent to SET .. IFEQ .. GET; the empty string means a missing key. */
#define REDIS_SWAP_SCRIPT                                                   \
    "local v = redis.call('GET', KEYS[1]) "                                 \
    "if (v or '') == ARGV[1] then redis.call('SET', KEYS[1], ARGV[2]) end " \
    "return v"

/* BF.ADD on a filter with several rows. */
#define REDIS_FILTER_SCRIPT                               \
    "redis.pcall('BF.RESERVE', KEYS[1], '0.01', '8000') " \
    "return redis.call('BF.ADD', KEYS[1], ARGV[1])"

enum redis_verb {
    /* On a shared key. */
    REDIS_GET,
    REDIS_SET,
    REDIS_DEL,
    REDIS_INCR,
    REDIS_GETSET,
    REDIS_SWAP,
    REDIS_GET_WATCHED,
    REDIS_EXEC, /* Contains one GETSET. */
    /* On the ledger. */
    REDIS_OWN_INCR,
    REDIS_OWN_GET,
    REDIS_OWN_EXPIRE,
    REDIS_OWN_TTL,
    /* On the Bloom filter. */
    REDIS_FILTER_ADD,
    REDIS_FILTER_HAS,
    REDIS_FILTER_DEL,
    /* On a long string, each byte of which is written at most once. */
    REDIS_TEXT_SET,
    REDIS_TEXT_GET,
    REDIS_TEXT_EXISTS,
    REDIS_SCANNER, /* A command of scanner.h. */
    /* On the connection. */
    REDIS_ECHO,
    REDIS_WATCH,
    REDIS_MULTI,
    REDIS_QUEUE,
    REDIS_CHANNEL,
};

/* The RESP types that a successful reply may have. */
static const struct {
    const char *types;
    bool writes;
} verbs[] = {
    [REDIS_GET] = {"$_", false},         [REDIS_SET] = {"+", true},
    [REDIS_DEL] = {":", true},           [REDIS_INCR] = {":", true},
    [REDIS_GETSET] = {"$_", true},       [REDIS_SWAP] = {"$_", true},
    [REDIS_GET_WATCHED] = {"$_", false}, [REDIS_EXEC] = {"*_", true},
    [REDIS_OWN_INCR] = {":", true},      [REDIS_OWN_GET] = {"$_", false},
    [REDIS_OWN_EXPIRE] = {":", true},    [REDIS_OWN_TTL] = {":", false},
    [REDIS_FILTER_ADD] = {":", true},    [REDIS_FILTER_HAS] = {":", false},
    [REDIS_FILTER_DEL] = {":", true},    [REDIS_ECHO] = {"$", false},
    [REDIS_WATCH] = {"+", false},        [REDIS_MULTI] = {"+", false},
    [REDIS_QUEUE] = {"+", false},        [REDIS_CHANNEL] = {"*", false},
    [REDIS_SCANNER] = {"+*", false},     [REDIS_TEXT_SET] = {":", true},
    [REDIS_TEXT_GET] = {"$", false},     [REDIS_TEXT_EXISTS] = {":", false},
};

struct redis_command {
    enum redis_verb verb;
    struct linear_op op;    /* `value` is also an item, or what is echoed. */
    uint32_t ttl_ms;        /* REDIS_SET */
    struct ledger_place at; /* For ledger commands. */
    uint32_t filter;        /* For filter commands. */
};

struct redis_client {
    struct redis_command commands[REDIS_COMMANDS_MAX];
    uint32_t count, answered;
    struct buf *out; /* Valid during redis_choose(). */
    uint64_t conn;   /* The connection that the next fields describe. */
    bool is_lost;    /* Its MULTI or subscription state is unknown. */
    bool is_watching;
    uint32_t watched_key;
    bool is_watched;  /* WATCH has succeeded. */
    bool has_watched; /* The GET after it has returned `watched`. */
    uint64_t watched;
    struct ledger ledger;
    struct scanner scanner;
    uint32_t timed_page;           /* 1 + the page that has a TTL. */
    uint32_t filter;               /* Suffix of the filter's name. */
    uint64_t items[REDIS_ITEMS];   /* Items added to it; 0: unused. */
    uint32_t letters;              /* Sent to the long string. */
    uint64_t offsets[REDIS_ITEMS]; /* Of acknowledged letters; 0: unused. */
};

/* ---- commands ---- */

static enum rpc_method method_of(enum redis_verb verb)
{
    return verbs[verb].writes ? RPC_REDIS_WRITE : RPC_REDIS_READ;
}

/* Records a command. command_send() then encodes it. */
static struct redis_command *command_new(struct sim *s, struct sim_client *c,
                                         enum redis_verb verb, enum linear_kind kind,
                                         uint32_t key)
{
    struct redis_client *r = c->own;
    struct rpc_request q;

    KV_ASSERT(r->count < REDIS_COMMANDS_MAX);
    ask_begin(s, c, &q, method_of(verb), kind);
    c->op.key = key;
    s->counts.ops += r->count > 0; /* client.c counts the first. */
    r->commands[r->count] = (struct redis_command){.verb = verb, .op = c->op};
    return &r->commands[r->count++];
}

/* Encodes the words of `form`; the n-th ? stands for args[n]. */
static void command_send(struct sim *s, struct sim_client *c, const char *form,
                         const struct kv_bytes *args)
{
    struct redis_client *r = c->own;
    struct kv_bytes words[REDIS_WORDS_MAX];
    uint32_t count = 0;

    while (*form != '\0') {
        size_t len = strcspn(form, " ");

        KV_ASSERT(count < REDIS_WORDS_MAX);
        words[count++] = *form == '?' ? *args++ : kv_bytes(form, len);
        form += len + (form[len] == ' ');
    }
    resp_command(r->out, (struct resp_args){words, count});
    c->op = r->commands[r->count - 1].op;
    ask_tell(s, c);
}

static void command_send_plain(struct sim *s, struct sim_client *c,
                               enum redis_verb verb, const char *form,
                               const struct kv_bytes *args)
{
    (void)command_new(s, c, verb, LINEAR_READ, ASK_OTHER_KEYS);
    command_send(s, c, form, args);
}

static uint64_t value_new(struct sim *s, uint32_t key)
{
    uint64_t value = ++s->next_value;

    return ask_is_counter(key) ? linear_counter((int64_t)value) : value;
}

/* ---- choosing ---- */

static void choose_swap(struct sim *s, struct sim_client *c, uint32_t key)
{
    char name[ASK_NAME_BYTES], value[ASK_NAME_BYTES], expected[ASK_NAME_BYTES];
    struct linear_op *op = &command_new(s, c, REDIS_SWAP, LINEAR_CAS, key)->op;
    struct kv_bytes k = ask_key_name(key, name), v, e;

    op->value = value_new(s, key);
    op->expected =
        ask_chance(c, 3) ? 0 : op->value - KV_MIN(op->value, prng_below(&c->prng, 12));
    v = ask_value_bytes(key, op->value, value);
    e = op->expected == 0 ? kv_bytes_str("")
                          : ask_value_bytes(key, op->expected, expected);
    if (ask_chance(c, 3)) {
        s->counts.redis_scripts++;
        command_send(s, c, "EVAL ? 1 ? ? ?",
                     (struct kv_bytes[]){kv_bytes_str(REDIS_SWAP_SCRIPT), k, e, v});
    } else {
        command_send(s, c, op->expected == 0 ? "SET ? ? NX GET" : "SET ? ? IFEQ ? GET",
                     (struct kv_bytes[]){k, v, e});
    }
}

static void choose_set(struct sim *s, struct sim_client *c, uint32_t key)
{
    char name[ASK_NAME_BYTES], value[ASK_NAME_BYTES], ttl[RESP_NUMBER_BYTES];
    bool gets = ask_chance(c, 2);
    struct redis_command *m =
        command_new(s, c, gets ? REDIS_GETSET : REDIS_SET, LINEAR_WRITE, key);

    m->op.value = value_new(s, key);
    if (!gets && !ask_is_counter(key) && ask_chance(c, 4)) {
        m->ttl_ms = 1 + (uint32_t)prng_below(&c->prng, REDIS_TTL_MS);
    }
    command_send(s, c,
                 gets             ? "GETSET ? ?"
                 : m->ttl_ms != 0 ? "SET ? ? PX ?"
                                  : "SET ? ?",
                 (struct kv_bytes[]){ask_key_name(key, name),
                                     ask_value_bytes(key, m->op.value, value),
                                     resp_print_int(m->ttl_ms, ttl)});
}

static void choose_shared(struct sim *s, struct sim_client *c)
{
    uint32_t key = (uint32_t)prng_below(&c->prng, s->swarm.keys);
    uint64_t dice = prng_below(&c->prng, 100);
    char name[ASK_NAME_BYTES], room[RESP_NUMBER_BYTES];
    struct kv_bytes k = ask_key_name(key, name);

    if (dice < 35) {
        (void)command_new(s, c, REDIS_GET, LINEAR_READ, key);
        command_send(s, c, "GET ?", &k);
    } else if (dice < 42) {
        (void)command_new(s, c, REDIS_DEL, LINEAR_DELETE, key);
        command_send(s, c, "DEL ?", &k);
    } else if (dice < 50 || (dice < 78 && !ask_is_counter(key))) {
        choose_set(s, c, key);
    } else if (ask_is_counter(key)) {
        int64_t delta = (int64_t)prng_below(&c->prng, 11) - 5;

        command_new(s, c, REDIS_INCR, LINEAR_ADD, key)->op.expected = (uint64_t)delta;
        command_send(s, c, delta == 1 ? "INCR ?" : "INCRBY ? ?",
                     (struct kv_bytes[]){k, resp_print_int(delta, room)});
    } else {
        choose_swap(s, c, key);
    }
}

static void choose_own(struct sim *s, struct sim_client *c)
{
    struct redis_client *r = c->own;
    uint64_t dice = r->ledger.count == 0 ? 0 : prng_below(&c->prng, 100);
    enum redis_verb verb = dice < 65   ? REDIS_OWN_INCR
                           : dice < 85 ? REDIS_OWN_GET
                           : dice < 90 ? REDIS_OWN_EXPIRE
                                       : REDIS_OWN_TTL;
    struct ledger_place at = {.page = r->ledger.count - 1};
    char name[LEDGER_NAME_BYTES], room[RESP_NUMBER_BYTES];
    int64_t number = REDIS_LONG_MS;

    if (verb == REDIS_OWN_INCR) {
        at = ledger_add(&r->ledger, LEDGER_NO_BANK);
        /* Not before the preceding replies. */
        ledger_decide(&r->ledger, at, LEDGER_NOT);
        number = (int64_t)1 << (2 * at.digit);
    }
    command_new(s, c, verb, LINEAR_READ, ASK_OTHER_KEYS + at.page)->at = at;
    command_send(s, c,
                 verb == REDIS_OWN_INCR     ? "INCRBY ? ?"
                 : verb == REDIS_OWN_GET    ? "GET ?"
                 : verb == REDIS_OWN_EXPIRE ? "PEXPIRE ? ?"
                                            : "PTTL ?",
                 (struct kv_bytes[]){ledger_name(&r->ledger, at.page, name),
                                     resp_print_int(number, room)});
}

/* A deleted filter leaves rows for the leader to sweep. The next filter gets a new
 * name. */
static void choose_filter(struct sim *s, struct sim_client *c)
{
    struct redis_client *r = c->own;
    uint64_t known = r->items[prng_below(&c->prng, REDIS_ITEMS)];
    enum redis_verb verb = known == 0 || ask_chance(c, 3) ? REDIS_FILTER_ADD
                           : ask_chance(c, 8)             ? REDIS_FILTER_DEL
                                                          : REDIS_FILTER_HAS;
    struct redis_command *m = command_new(s, c, verb, LINEAR_READ, ASK_OTHER_KEYS);
    char name[LEDGER_NAME_BYTES], room[RESP_NUMBER_BYTES];

    m->filter = r->filter;
    m->op.value = verb == REDIS_FILTER_ADD ? ++s->next_value : known;
    snprintf(name, sizeof name, "sieve-%u-%u", c->number, r->filter);
    if (known == 0 && c->number % 2 == 0) {
        command_send(s, c, "EVAL ? 1 ? ?",
                     (struct kv_bytes[]){kv_bytes_str(REDIS_FILTER_SCRIPT),
                                         kv_bytes_str(name),
                                         resp_print_int((int64_t)m->op.value, room)});
        return;
    }
    command_send(s, c,
                 verb == REDIS_FILTER_ADD   ? "BF.ADD ? ?"
                 : verb == REDIS_FILTER_HAS ? "BF.EXISTS ? ?"
                                            : "DEL ?",
                 (struct kv_bytes[]){kv_bytes_str(name),
                                     resp_print_int((int64_t)m->op.value, room)});
    if (verb == REDIS_FILTER_DEL) {
        r->filter++;
        memset(r->items, 0, sizeof r->items);
    }
}

static struct kv_bytes letter_at(uint64_t offset)
{
    return kv_bytes(&"abcdefghijklm"[offset % 13], 1);
}

/* The node splits EXISTS into one part per key. */
static void choose_text(struct sim *s, struct sim_client *c)
{
    struct redis_client *r = c->own;
    uint64_t known = r->offsets[prng_below(&c->prng, REDIS_ITEMS)];
    enum redis_verb verb = known == 0 || ask_chance(c, 3) ? REDIS_TEXT_SET
                           : ask_chance(c, 2)             ? REDIS_TEXT_GET
                                                          : REDIS_TEXT_EXISTS;
    uint64_t offset = verb == REDIS_TEXT_SET ? REDIS_TEXT_BYTES + r->letters++ : known;
    char name[LEDGER_NAME_BYTES], room[RESP_NUMBER_BYTES];
    struct kv_bytes k, at = resp_print_int((int64_t)offset, room);

    snprintf(name, sizeof name, "text-%u", c->number);
    k = kv_bytes_str(name);
    command_new(s, c, verb, LINEAR_READ, ASK_OTHER_KEYS)->op.value = offset;
    if (verb == REDIS_TEXT_SET) {
        command_send(s, c, "SETRANGE ? ? ?",
                     (struct kv_bytes[]){k, at, letter_at(offset)});
    } else if (verb == REDIS_TEXT_GET) {
        command_send(s, c, "GETRANGE ? ? ?", (struct kv_bytes[]){k, at, at});
    } else {
        command_send(s, c, "EXISTS ? text-a text-b text-c ?",
                     (struct kv_bytes[]){k, k});
    }
}

static void choose_echo(struct sim *s, struct sim_client *c)
{
    struct redis_command *m =
        command_new(s, c, REDIS_ECHO, LINEAR_READ, ASK_OTHER_KEYS);
    char room[RESP_NUMBER_BYTES];

    m->op.value = c->msgid;
    command_send(s, c, "ECHO ?", (struct kv_bytes[]){resp_print_int(c->msgid, room)});
}

/* Sends WATCH and GET, or the MULTI block that follows them. Like choose_channel(), it
 * ends the pipeline, because an error leaves the connection's state unknown. */
static void choose_watch(struct sim *s, struct sim_client *c)
{
    struct redis_client *r = c->own;
    char name[ASK_NAME_BYTES], value[ASK_NAME_BYTES];
    uint32_t key =
        r->is_watching ? r->watched_key : (uint32_t)prng_below(&c->prng, s->swarm.keys);
    struct kv_bytes k = ask_key_name(key, name);
    uint64_t next;

    r->is_watching = !r->is_watching;
    if (r->is_watching) {
        r->watched_key = key;
        r->is_watched = r->has_watched = false;
        command_send_plain(s, c, REDIS_WATCH, "WATCH ?", &k);
        (void)command_new(s, c, REDIS_GET_WATCHED, LINEAR_READ, key);
        command_send(s, c, "GET ?", &k);
        return;
    }
    next = value_new(s, key);
    command_send_plain(s, c, REDIS_MULTI, "MULTI", &k);
    command_send_plain(s, c, REDIS_QUEUE, "GETSET ? ?",
                       (struct kv_bytes[]){k, ask_value_bytes(key, next, value)});
    command_new(s, c, REDIS_EXEC, LINEAR_WRITE, key)->op.value = next;
    command_send(s, c, "EXEC", &k);
}

/* Nothing is published, but nodes exchange their subscriptions. */
static void choose_channel(struct sim *s, struct sim_client *c)
{
    struct kv_bytes channel = kv_bytes_str("quiet");

    command_send_plain(s, c, REDIS_CHANNEL, "SUBSCRIBE ?", &channel);
    command_send_plain(s, c, REDIS_CHANNEL, "UNSUBSCRIBE ?", &channel);
}

static bool redis_choose(struct sim *s, struct sim_client *c, struct buf *b)
{
    struct redis_client *r = c->own;
    uint64_t steps = ask_chance(c, 2) ? 1 : prng_between(&c->prng, 2, REDIS_STEPS_MAX);

    if (r->conn != c->conn) {
        r->conn = c->conn;
        r->is_lost = r->is_watching = false;
    } else if (r->is_lost || ask_chance(c, 40)) {
        client_hang_up(s, c);
        return false;
    }
    r->out = b;
    r->count = r->answered = 0;
    if (s->shards != NULL && ask_chance(c, 2)) {
        (void)command_new(s, c, REDIS_SCANNER, LINEAR_READ, ASK_OTHER_KEYS);
        scanner_ask(s, c, &r->scanner, b);
        ask_tell(s, c);
        steps--;
    }
    for (; steps > 0; steps--) {
        uint64_t dice = prng_below(&c->prng, 100);

        if (steps == 1 && ask_chance(c, r->is_watching ? 2 : 8)) {
            choose_watch(s, c);
        } else if (steps == 1 && dice == 0) {
            choose_channel(s, c);
        } else if (dice < 45) {
            choose_shared(s, c);
        } else if (dice < 78) {
            choose_own(s, c);
        } else if (dice < 88) {
            choose_text(s, c);
        } else if (dice < 95) {
            choose_filter(s, c);
        } else {
            choose_echo(s, c);
        }
    }
    KV_ASSERT(b->error == 0);
    s->counts.redis_pipelines += r->count > 1;
    return true;
}

/* ---- replies ---- */

static bool has_text(struct kv_bytes text, const char *part, bool is_first)
{
    size_t len = strlen(part);

    for (size_t at = 0; at + len <= text.len && (at == 0 || !is_first); at++) {
        if (memcmp(text.data + at, part, len) == 0) {
            return true;
        }
    }
    return false;
}

static enum linear_outcome error_outcome(struct sim *s, const struct sim_client *c,
                                         struct kv_bytes text)
{
    /* A buffer that fails to grow is reported as having reached its limit. */
    bool may_lack = s->swarm.f.memory_every_ms != 0 && has_text(text, "ERR ", true);
    /* A failed allocation is expected; exceeding a command's memory limit is not. */
    bool lacks_memory =
        has_text(text, "memory", false) && !has_text(text, "MiB of memory", false);

    if (has_text(text, "UNKNOWN ", true)) {
        s->counts.redis_unknown++;
        return LINEAR_UNKNOWN;
    }
    if (has_text(text, "CLUSTERDOWN ", true) || has_text(text, "TRYAGAIN ", true) ||
        has_text(text, "OOM ", true)) {
        s->counts.redis_refused++;
    } else if (!may_lack && !has_text(text, "overflow", false) && !lacks_memory) {
        sim_fail(s, "node %u rejects a valid command of client %u: %.*s", c->node,
                 c->number, (int)text.len, (const char *)text.data);
    }
    return LINEAR_FAIL;
}

/* Returns the value of a shared key in a reply. */
static uint64_t value_told(struct sim *s, const struct sim_client *c, uint32_t key,
                           const struct resp_item *item)
{
    uint64_t value = item->type == '$' ? ask_value_of(key, item->text) : 0;

    if (item->type != '_' && value == 0) {
        sim_fail(s, "node %u: a value of %zu bytes was read, none was written", c->node,
                 item->text.len);
    }
    return value;
}

/* WATCH compares revisions. A missing key has none, so it may have been created and
 * deleted in between. */
static void exec_check(struct sim *s, const struct sim_client *c, uint64_t met)
{
    const struct redis_client *r = c->own;

    s->counts.redis_execs++;
    if (r->has_watched && met != r->watched && met != 0) {
        judge_fail(&s->judge, JUDGE_LINEAR,
                   "client %u: EXEC was done, though key %u has changed since WATCH",
                   c->number, r->watched_key);
    }
}

static void take_shared(struct sim *s, struct sim_client *c, struct redis_command *m,
                        const struct resp_item *item)
{
    struct redis_client *r = c->own;
    struct linear_op *op = &m->op;

    if (op->kind == LINEAR_READ) {
        op->value = value_told(s, c, op->key, item);
    } else if (op->kind == LINEAR_DELETE) {
        op->condition = item->number != 0;
    } else if (op->kind == LINEAR_ADD) {
        op->value = linear_counter(item->number);
    } else if (op->kind == LINEAR_CAS) {
        op->shown = value_told(s, c, op->key, item);
        op->has_shown = true;
        op->condition = op->shown == op->expected;
    } else if (m->verb != REDIS_SET) {
        op->kind = LINEAR_CAS;
        op->condition = true;
        op->expected = value_told(s, c, op->key, item);
    }
    if (m->verb == REDIS_GET_WATCHED) {
        r->has_watched = r->is_watched;
        r->watched = op->value;
    } else if (m->verb == REDIS_EXEC) {
        exec_check(s, c, op->expected);
    }
}

static void take_own(struct sim *s, struct sim_client *c, const struct redis_command *m,
                     const struct resp_item *item)
{
    struct redis_client *r = c->own;
    int64_t number = item->type == ':' ? item->number : 0;

    if (item->type == '$' && !resp_parse_int(item->text, &number)) {
        sim_fail(s, "node %u: a page of client %u is no number", c->node, c->number);
    } else if (m->verb == REDIS_OWN_EXPIRE) {
        r->timed_page = number == 1 ? 1 + m->at.page : r->timed_page;
    } else if (m->verb != REDIS_OWN_TTL) {
        ledger_seen(s, &r->ledger, m->at.page, number, NULL, true);
    } else if (r->timed_page == 1 + m->at.page) {
        s->counts.redis_ttls++;
        if (number <= 0 || number > REDIS_LONG_MS) {
            judge_fail(&s->judge, JUDGE_TIME,
                       "page %u of client %u was given %d ms, and PTTL says %" PRId64,
                       m->at.page, c->number, REDIS_LONG_MS, number);
        }
    }
}

static void take_other(struct sim *s, struct sim_client *c,
                       const struct redis_command *m, const struct resp_item *item)
{
    struct redis_client *r = c->own;
    char room[RESP_NUMBER_BYTES];

    r->is_watched |= m->verb == REDIS_WATCH;
    s->counts.redis_items += m->verb == REDIS_FILTER_HAS;
    if (m->verb == REDIS_FILTER_ADD && m->filter == r->filter) {
        r->items[m->op.value % REDIS_ITEMS] = m->op.value;
    } else if (m->verb == REDIS_FILTER_HAS && item->number != 1) {
        judge_fail(&s->judge, JUDGE_LINEAR,
                   "filter %u of client %u has lost item %" PRIu64, m->filter,
                   c->number, m->op.value);
    } else if (m->verb == REDIS_TEXT_SET) {
        r->offsets[m->op.value % REDIS_ITEMS] = m->op.value;
    } else if ((m->verb == REDIS_TEXT_GET &&
                !kv_bytes_equal(item->text, letter_at(m->op.value))) ||
               (m->verb == REDIS_TEXT_EXISTS && item->number != 2)) {
        judge_fail(&s->judge, JUDGE_LINEAR,
                   "client %u does not find its text with byte %" PRIu64, c->number,
                   m->op.value);
    } else if (m->verb == REDIS_ECHO &&
               !kv_bytes_equal(item->text,
                               resp_print_int((int64_t)m->op.value, room))) {
        sim_fail(s, "node %u: ECHO of client %u got another's answer", c->node,
                 c->number);
    }
}

/* Completes the next command. `item` is its reply if the outcome is LINEAR_OK. */
static void command_end(struct sim *s, struct sim_client *c,
                        enum linear_outcome outcome, const struct resp_item *item)
{
    static const enum ledger_fate fates[] = {[LINEAR_OK] = LEDGER_DONE,
                                             [LINEAR_FAIL] = LEDGER_NOT,
                                             [LINEAR_UNKNOWN] = LEDGER_MAYBE};
    struct redis_client *r = c->own;
    struct redis_command *m = &r->commands[r->answered++];

    if (m->verb == REDIS_OWN_INCR) {
        ledger_decide(&r->ledger, m->at, fates[outcome]);
    }
    if (outcome == LINEAR_OK && m->verb <= REDIS_EXEC) {
        take_shared(s, c, m, item);
    } else if (outcome == LINEAR_OK && m->verb <= REDIS_OWN_TTL) {
        take_own(s, c, m, item);
    } else if (outcome == LINEAR_OK) {
        take_other(s, c, m, item);
    }
    c->method = method_of(m->verb);
    c->op = m->op;
    c->op.node = c->node;
    c->op.is_redis = true;
    c->ttl_ms = m->ttl_ms;
    c->in_history = m->verb <= REDIS_EXEC;
    ask_finish(s, c, outcome, 0);
    vanish_after(s, c);
}

static void answer_take(struct sim *s, struct sim_client *c, struct kv_bytes answer)
{
    struct redis_client *r = c->own;
    enum redis_verb verb = r->commands[r->answered].verb;
    enum linear_outcome outcome = LINEAR_OK;
    struct kv_bytes whole = answer;
    struct resp_item item;

    KV_ASSERT(resp_next(&answer, &item));
    if (r->is_lost) {
        outcome = LINEAR_UNKNOWN; /* Outside MULTI, the command ran immediately. */
    } else if (item.type == '-') {
        outcome = error_outcome(s, c, item.text);
        r->is_lost = verb > REDIS_WATCH || verb == REDIS_EXEC;
    } else if (strchr(verbs[verb].types, item.type) == NULL) {
        sim_fail(s, "node %u: command %u of client %u got an answer of type %c",
                 c->node, r->answered, c->number, item.type);
        outcome = LINEAR_UNKNOWN;
    } else if (verb == REDIS_EXEC && !resp_next(&answer, &item)) {
        s->counts.redis_overtaken++;
        outcome = LINEAR_FAIL;
    }
    if (verb == REDIS_SCANNER) {
        scanner_take(s, c, &r->scanner,
                     outcome == LINEAR_OK ? whole : kv_bytes(NULL, 0));
    }
    command_end(s, c, outcome, &item);
}

static bool redis_hear(struct sim *s, struct sim_client *c, struct kv_bytes *io)
{
    struct redis_client *r = c->own;
    struct kv_bytes rest = *io;

    while (r->answered < r->count && resp_skip(&rest)) {
        answer_take(s, c, kv_bytes(io->data, io->len - rest.len));
        *io = rest;
    }
    if (r->answered == r->count && io->len > 0) {
        sim_fail(s, "node %u has more answers than client %u has commands", c->node,
                 c->number);
    }
    return r->answered == r->count;
}

static void redis_silence(struct sim *s, struct sim_client *c)
{
    const struct redis_client *r = c->own;

    while (r->answered < r->count) {
        command_end(s, c, LINEAR_UNKNOWN, NULL);
    }
}

/* ---- lifecycle ---- */

static void redis_client_open(struct sim *s, struct sim_client *c)
{
    struct redis_client *r = kv_mem_zalloc(sizeof *r);

    (void)s;
    KV_ASSERT(r != NULL);
    r->ledger.client = c->number;
    c->own = r;
}

static void redis_client_close(struct sim *s, struct sim_client *c)
{
    struct redis_client *r = c->own;

    (void)s;
    if (r != NULL) {
        ledger_close(&r->ledger);
    }
}

static void redis_client_check(struct sim *s, struct sim_client *c,
                               const struct peace *p)
{
    const struct redis_client *r = c->own;

    ledger_check(s, &r->ledger, p);
}

const struct client_kind kind_redis = {.open = redis_client_open,
                                       .close = redis_client_close,
                                       .choose = redis_choose,
                                       .hear = redis_hear,
                                       .silence = redis_silence,
                                       .check = redis_client_check};
