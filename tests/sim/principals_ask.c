/* tests/sim/principals_ask.c - principals' requests and the permissions they need. */
#include "tests/sim/principals.h"

#include <inttypes.h>

#include "rpc/resp.h"
#include "tests/sim/kinds.h"

enum {
    PRINCIPALS_TTL_MS = 50,
    PRINCIPALS_TAG_PLACES = 3,
    PRINCIPALS_CHANGE = USER_READ | USER_WRITE,
};

#define PRINCIPALS_SCRIPT \
    "redis.call('SET', KEYS[2], ARGV[1]) return redis.call('GET', KEYS[1])"

/* The places (tables.h) that have keys, by {tag}. */
static const uint8_t tagged[2][PRINCIPALS_TAG_PLACES] = {{3, 4, 5}, {7, 8, 9}};

/* A request under construction. */
struct builder {
    struct sim *s;
    struct sim_client *c;
    struct sim_principal *g;
    struct rpc_request q;
    uint32_t tag;
    char texts[8][TABLES_TEXT_BYTES];
    uint32_t texts_count;
};

static struct builder builder_new(struct sim *s, struct sim_client *c)
{
    return (struct builder){.s = s, .c = c, .g = c->own, .tag = principals_draw(c, 2)};
}

static void begin(struct builder *w, enum rpc_method method)
{
    ask_begin(w->s, w->c, &w->q, method, LINEAR_READ);
    w->c->op.key = ASK_OTHER_KEYS;
    w->g->what = rpc_method_name(method);
}

static char *text_new(struct builder *w)
{
    KV_ASSERT(w->texts_count < KV_ARRAY_COUNT(w->texts));
    return w->texts[w->texts_count++];
}

/* Draws a key on which the request needs `actions`. `ending` is v for a value, n for a
 * number and l for a lock. */
static struct kv_bytes key_new(struct builder *w, uint32_t actions, char ending)
{
    uint32_t place = tagged[w->tag][principals_draw(w->c, PRINCIPALS_TAG_PLACES)];
    char *text = text_new(w);

    w->g->need.actions[place] |= (uint8_t)actions;
    snprintf(text, TABLES_TEXT_BYTES, "%s%c", tables_place(place), ending);
    return kv_bytes_str(text);
}

static struct kv_bytes value_new(struct builder *w)
{
    char *text = text_new(w);

    w->g->value = w->g->value != 0 ? w->g->value : ++w->s->next_value;
    snprintf(text, TABLES_TEXT_BYTES, "%" PRIu64, w->g->value);
    return kv_bytes_str(text);
}

static void range_need(struct builder *w, uint32_t actions, uint32_t from, uint32_t to,
                       struct kv_bytes *out_begin, struct kv_bytes *out_end)
{
    for (uint32_t i = from; i < to; i++) {
        w->g->need.actions[i] |= (uint8_t)actions;
    }
    *out_begin = kv_bytes_str(tables_place(from));
    *out_end = kv_bytes_str(tables_place(to));
}

/* Place 0 has the keys of all other clients. */
static void range_new(struct builder *w, uint32_t actions)
{
    uint32_t first = actions == USER_DELETE;
    uint32_t from = first + principals_draw(w->c, TABLES_PLACES - first);
    uint32_t to =
        ask_chance(w->c, 3) ? TABLES_PLACES : from + 1 + principals_draw(w->c, 4);

    range_need(w, actions, from, KV_MIN(to, (uint32_t)TABLES_PLACES), &w->q.begin,
               &w->q.end);
}

static void option(struct builder *w, enum rpc_option name)
{
    w->q.options.has |= RPC_OPT_BIT(name);
}

static void command_send(struct builder *w, struct buf *b, struct kv_bytes *words,
                         uint32_t count)
{
    ask_tell(w->s, w->c);
    resp_command(b, (struct resp_args){words, count});
    KV_ASSERT(b->error == 0);
}

/* ---- logins ---- */

void principals_ask_login(struct sim *s, struct sim_client *c, struct buf *b)
{
    struct builder w = builder_new(s, c);
    struct kv_bytes words[] = {kv_bytes_str("AUTH"),
                               kv_bytes_str(tables_name(w.g->login.name)),
                               tables_secret_text(w.g->login.secret, text_new(&w))};

    begin(&w, RPC_HELLO);
    w.g->what = "a login";
    if (c->kind == &kind_principals_redis) {
        command_send(&w, b, words, KV_ARRAY_COUNT(words));
        return;
    }
    w.q.options.user = words[1];
    w.q.options.secret = words[2];
    option(&w, RPC_OPT_user);
    option(&w, RPC_OPT_secret);
    ask_send(s, c, &w.q, b);
}

/* ---- changes of users ---- */

static void permissions_draw(struct sim_client *c, struct tables_draft *d)
{
    uint32_t prefix = principals_draw(c, TABLES_PREFIXES);

    /* Broad permissions are rare; otherwise nothing would be denied. */
    if (ask_chance(c, 3) || (prefix < 2 && !ask_chance(c, 3))) {
        d->actions[prefix] = 0;
    } else {
        d->actions[prefix] =
            (uint8_t)(ask_chance(c, 3) ? USER_ALL : principals_draw(c, USER_ALL + 1));
        d->actions[prefix] |= ask_chance(c, 4) ? USER_AUDIT : 0;
    }
}

static void secret_draw(struct sim *s, struct sim_client *c, struct tables_secret *out)
{
    out->number = (uint32_t)++s->next_value;
    out->is_password = ask_chance(c, 2);
    out->has_ended = ask_chance(c, 12);
}

static void user_draw(struct sim *s, struct sim_client *c, struct tables_draft *d)
{
    const struct tables_draft *old = tables_newest(s, d->name);
    uint32_t dice = principals_draw(c, 100);

    if (old == NULL) {
        secret_draw(s, c, &d->secrets[0]);
        for (uint32_t i = 0; i < TABLES_PREFIXES; i++) {
            permissions_draw(c, d);
        }
        return;
    }
    *d = *old;
    if (dice < 45) {
        permissions_draw(c, d);
        permissions_draw(c, d);
    } else if (dice < 55) { /* Revokes one action on all prefixes. */
        uint32_t action = 1u << principals_draw(c, 5);

        for (uint32_t i = 0; i < TABLES_PREFIXES; i++) {
            d->actions[i] &= (uint8_t)~action;
        }
    } else if (dice < 72) {
        secret_draw(s, c, &d->secrets[ask_chance(c, 4)]);
    } else if (dice < 75) {
        d->secrets[principals_draw(c, TABLES_SECRETS)].number = 0;
    } else if (dice < 85) {
        d->like = ask_chance(c, 3) ? principals_draw(c, TABLES_USERS) : TABLES_USERS;
    } else if (dice < 90) {
        d->is_admin = !d->is_admin;
    } else if (dice < 95) {
        d->cut = ask_chance(c, 6) ? USER_NEVER : ++s->moment;
    } else {
        d->deletes = true;
    }
}

void principals_ask_change(struct sim *s, struct sim_client *c, struct buf *b)
{
    struct builder w = builder_new(s, c);
    struct tables_draft d = {.name = principals_draw(c, TABLES_USERS)};
    struct buf row;

    if (principals_is_admin(c) && ask_chance(c, 30)) {
        uint32_t node = principals_draw(c, s->swarm.nodes + 1);

        d = (struct tables_draft){.name = TABLES_ROOT + node, .cut = ++s->moment};
        if (node != 0) {
            auth_sim_cut(s, node, d.cut);
        }
    } else {
        user_draw(s, c, &d);
    }
    begin(&w, RPC_USER_SET);
    w.g->need.is_admin = w.g->need.has_name = true;
    w.g->draft = tables_draft_add(s, &d);
    buf_init(&row, USER_ROW_BYTES_MAX);
    tables_draft_encode(s, w.g->draft, ask_chance(c, 2), &row);
    w.q.key = kv_bytes_str(tables_name(d.name));
    w.q.has_replacement = !d.deletes;
    w.q.replacement = buf_bytes(&row);
    ask_send(s, c, &w.q, b);
    buf_close(&row);
}

/* ---- MessagePack ---- */

static void build_key(struct builder *w)
{
    static const struct {
        enum rpc_method method;
        uint32_t actions;
    } rows[] = {
        {RPC_KV_GET, USER_READ},
        {RPC_KV_PUT, USER_WRITE},
        {RPC_KV_PUT, USER_WRITE},
        {RPC_KV_DEL, USER_DELETE},
        {RPC_KV_GETSET, PRINCIPALS_CHANGE},
        {RPC_KV_INCR, PRINCIPALS_CHANGE},
        {RPC_KV_CAS, PRINCIPALS_CHANGE},
        {RPC_KV_CAS, USER_READ | USER_DELETE},
    };
    uint32_t pick = principals_draw(w->c, KV_ARRAY_COUNT(rows));
    enum rpc_method method = rows[pick].method;
    uint32_t actions = rows[pick].actions;

    begin(w, method);
    if ((method == RPC_KV_PUT || method == RPC_KV_GETSET) && ask_chance(w->c, 4)) {
        w->q.options.ttl_ms = PRINCIPALS_TTL_MS;
        option(w, RPC_OPT_ttl_ms);
        actions |= USER_DELETE;
    }
    w->q.key = key_new(w, actions, method == RPC_KV_INCR ? 'n' : 'v');
    w->q.value = w->q.replacement = value_new(w);
    w->q.has_replacement = method == RPC_KV_CAS && actions == PRINCIPALS_CHANGE;
    w->q.delta = 1;
    if (ask_chance(w->c, 4)) {
        w->tag = principals_draw(w->c, 2);
        w->q.options.fence_lock = key_new(w, USER_LOCK, 'l');
        w->q.options.fence_token = KV_MAX(w->g->token, (uint64_t)1);
        option(w, RPC_OPT_fence);
    } else if (method == RPC_KV_GET && ask_chance(w->c, 2)) {
        w->q.options.level = RPC_STALE;
        option(w, RPC_OPT_level);
    }
}

static struct rpc_txn_op op_new(struct builder *w)
{
    struct rpc_txn_op op = {.verb = principals_draw(w->c, RPC_TXN_ADD), .delta = 1};

    if (op.verb == RPC_TXN_RANGE) {
        uint32_t from = principals_draw(w->c, PRINCIPALS_TAG_PLACES - 1);
        uint32_t to =
            from + 1 + principals_draw(w->c, PRINCIPALS_TAG_PLACES - 1 - from);

        range_need(w, USER_READ, tagged[w->tag][from], tagged[w->tag][to], &op.key,
                   &op.value);
    } else if (op.verb == RPC_TXN_PUT) {
        op.ttl_ms = ask_chance(w->c, 3) ? PRINCIPALS_TTL_MS : 0;
        op.key = key_new(w, USER_WRITE | (op.ttl_ms != 0 ? USER_DELETE : 0), 'v');
        op.value = value_new(w);
    } else if (op.verb == RPC_TXN_INCR) {
        op.key = key_new(w, PRINCIPALS_CHANGE, 'n');
    } else {
        op.key = key_new(w, op.verb == RPC_TXN_GET ? USER_READ : USER_DELETE, 'v');
    }
    return op;
}

static void build_txn(struct builder *w, struct buf *packed)
{
    struct rpc_txn_compare compare = {
        .what = principals_draw(w->c, RPC_TXN_WHATS_COUNT), .rev = 1};
    struct rpc_txn_op ops[2];
    struct rpc_txn txn = {.compares = &compare, .ops = {&ops[0], &ops[1]}};

    begin(w, RPC_KV_TXN);
    if (ask_chance(w->c, 2)) {
        txn.compares_count = 1;
        compare.key = compare.what == RPC_TXN_LOCK ? key_new(w, USER_LOCK, 'l')
                                                   : key_new(w, USER_READ, 'v');
    }
    for (uint32_t i = 0; i < 2 && (i == 0 || ask_chance(w->c, 2)); i++) {
        ops[i] = op_new(w);
        txn.ops_count[i] = 1;
    }
    rpc_txn_encode(packed, &txn);
    w->q.txn_packed = buf_bytes(packed);
}

static void build_range(struct builder *w)
{
    static const enum rpc_method methods[] = {RPC_KV_RANGE, RPC_KV_RANGE, RPC_KV_COUNT,
                                              RPC_KV_DELRANGE};

    begin(w, methods[principals_draw(w->c, KV_ARRAY_COUNT(methods))]);
    range_new(w, w->q.method == RPC_KV_DELRANGE ? USER_DELETE : USER_READ);
}

static void build_watch(struct builder *w)
{
    const uint32_t actions = USER_READ | USER_WATCH;
    uint32_t dice = principals_draw(w->c, 3);

    begin(w, RPC_KV_WATCH);
    if (dice == 0) {
        w->q.key = key_new(w, actions, 'v');
    } else if (dice == 1) { /* All places with this {tag}. */
        range_need(w, actions, w->tag == 0 ? 2 : 7, w->tag == 0 ? 6 : 10, &w->q.key,
                   &w->q.end);
        w->q.options.prefix = true;
        option(w, RPC_OPT_prefix);
    } else {
        w->q.is_range = true;
        range_new(w, actions);
    }
}

static void build_lock(struct builder *w)
{
    begin(w, ask_chance(w->c, 3) ? RPC_LOCK_INFO : RPC_LOCK_ACQUIRE);
    w->q.key = key_new(w, USER_LOCK, 'l');
    if (w->q.method == RPC_LOCK_ACQUIRE) {
        w->q.options.owner = value_new(w);
        w->q.options.ttl_ms = KV_LOCK_TTL_MS_MIN;
        option(w, RPC_OPT_owner);
        option(w, RPC_OPT_ttl_ms);
    }
}

void principals_ask_packed(struct sim *s, struct sim_client *c, struct buf *b)
{
    struct builder w = builder_new(s, c);
    uint32_t dice = principals_draw(c, 100);
    struct buf packed;

    buf_init(&packed, 4096);
    if (dice < 25 && !w.g->is_watching) {
        build_watch(&w);
    } else if (dice < 58) {
        build_key(&w);
    } else if (dice < 74) {
        build_range(&w);
    } else if (dice < 89) {
        build_txn(&w, &packed);
    } else if (dice < 95) {
        build_lock(&w);
    } else {
        begin(&w, dice < 97   ? RPC_USER_LIST
                  : dice < 99 ? RPC_CLUSTER_DOOR
                              : RPC_AUDIT_SEALS);
        w.q.node = c->node;
        w.g->need.is_admin = w.q.method != RPC_CLUSTER_DOOR;
        w.g->need.has_name = w.q.method == RPC_USER_LIST;
    }
    ask_send(s, c, &w.q, b);
    buf_close(&packed);
}

/* ---- RESP ---- */

void principals_ask_redis(struct sim *s, struct sim_client *c, struct buf *b)
{
    /* K is a key or channel with the row's actions, N a counter, R a key that is read,
     * V a value, S the script. */
    static const struct {
        const char *form;
        uint32_t actions;
    } rows[] = {
        {"GET K", USER_READ},
        {"SET K V", USER_WRITE},
        {"SET K V PX 50", USER_WRITE | USER_DELETE},
        {"DEL K", USER_DELETE},
        {"GETSET K V", PRINCIPALS_CHANGE},
        {"GETDEL K", USER_READ | USER_DELETE},
        {"INCR N", PRINCIPALS_CHANGE},
        {"PUBLISH K V", USER_WRITE},
        {"EVAL S 2 R K V", USER_WRITE},
        {"EVAL S 2 R K V", USER_WRITE},
    };
    struct builder w = builder_new(s, c);
    uint32_t pick = principals_draw(c, KV_ARRAY_COUNT(rows)), count = 0;
    struct kv_bytes words[6];

    begin(&w, rows[pick].actions == USER_READ ? RPC_REDIS_READ : RPC_REDIS_WRITE);
    w.g->what = rows[pick].form;
    for (const char *at = rows[pick].form; *at != '\0';) {
        size_t len = strcspn(at, " ");
        int letter = len == 1 ? *at : 0;

        words[count++] = letter == 'K'   ? key_new(&w, rows[pick].actions, 'v')
                         : letter == 'N' ? key_new(&w, rows[pick].actions, 'n')
                         : letter == 'R' ? key_new(&w, USER_READ, 'v')
                         : letter == 'V' ? value_new(&w)
                         : letter == 'S' ? kv_bytes_str(PRINCIPALS_SCRIPT)
                                         : kv_bytes(at, len);
        at += len + (at[len] == ' ');
    }
    command_send(&w, b, words, count);
}
