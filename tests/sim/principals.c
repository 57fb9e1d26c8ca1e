/* tests/sim/principals.c - authenticated clients and an administrator.
 *
 * Client 0 is root and changes users continuously. The others present a certificate, a
 * secret, a password or nothing, possibly revoked, and send requests regardless of
 * their permissions. tables.h checks each reply and notification. */
#include "tests/sim/principals.h"

#include <inttypes.h>

#include "common/base/arena.h"
#include "rpc/event.h"
#include "rpc/resp.h"
#include "server/auth/password.h"
#include "tests/sim/disks.h"
#include "tests/sim/kinds.h"

enum {
    /* Passwords tried per address, so that the rate limit never rejects a correct
     * one. */
    PRINCIPALS_GUESSES = PASSWORD_WRONG_OF_USER_MAX - 2,
};

/* ---- authentication ---- */

static void principal_come(struct sim *s, struct sim_client *c, struct env_from *out)
{
    struct sim_principal *g = c->own;
    struct tables_who *who = &g->who;
    uint32_t dice = principals_is_admin(c) ? 0 : principals_draw(c, 100);

    *who = (struct tables_who){.is_tls = dice < 95,
                               .is_locked = s->nodes[c->node].node->config.auth ==
                                            RPC_AUTH_REQUIRED};
    *out = (struct env_from){.is_tls = who->is_tls};
    if (dice < 40) {
        who->way = TABLES_CERTIFICATE;
        who->name = dice < 5 ? TABLES_ROOT : principals_draw(c, TABLES_USERS);
        who->made = principals_is_admin(c) ? AUTH_SIM_NEVER_CUT
                    : ask_chance(c, 4)     ? prng_below(&c->prng, s->moment + 1)
                                           : s->moment;
        *out = auth_sim_certificate(who->name, who->made);
    }
    snprintf(out->address, sizeof out->address, "10.%u.%u.%u", 1 + c->number,
             g->guesses / PRINCIPALS_GUESSES / 256,
             g->guesses / PRINCIPALS_GUESSES % 256);
    g->logs_in = dice >= 40 && !ask_chance(c, 6);
    g->moves_on = g->is_watching = false;
}

/* Draws a secret that is current, formerly valid, another user's or nonexistent. */
static void login_draw(struct sim *s, struct sim_client *c)
{
    struct sim_principal *g = c->own;
    const struct tables_draft *row = tables_newest(s, principals_draw(c, TABLES_USERS));
    struct tables_who *login = &g->login;
    const struct tables_who *old = &g->good[principals_draw(c, PRINCIPALS_GOOD)];
    /* Nodes cache verified passwords, so removed passwords are tried more often. */
    bool has_gone = old->secret.is_password &&
                    !tables_has(tables_newest(s, old->name), old->secret.number);

    *login = g->who;
    login->way = TABLES_SECRET;
    if (row == NULL || (old->secret.number != 0 && (has_gone || ask_chance(c, 4)))) {
        login->name = old->name;
        login->secret = old->secret;
    } else {
        uint32_t place = principals_draw(c, TABLES_SECRETS);

        login->name = ask_chance(c, 12) ? principals_draw(c, TABLES_USERS) : row->name;
        login->secret = row->secrets[row->secrets[place].number != 0 ? place : 0];
    }
    if (login->secret.number == 0) {
        login->secret.number = UINT32_MAX;
    }
    g->guesses += login->secret.is_password;
    g->moves_on = login->secret.is_password && g->guesses % PRINCIPALS_GUESSES == 0;
    g->has_changed = true;
}

static bool principal_choose(struct sim *s, struct sim_client *c, struct buf *b)
{
    struct sim_principal *g = c->own;

    if (g->moves_on || ask_chance(c, g->who.way == TABLES_REFUSED ? 2
                                     : g->is_watching             ? 40
                                                                  : 10)) {
        client_hang_up(s, c);
        c->wake_us = s->now_us + 1;
        return false;
    }
    g->need = (struct tables_need){0};
    g->floor = tables_floor(s, c->node, s->now_us + 1);
    g->draft = 0;
    g->value = 0;
    g->is_login = !principals_is_admin(c) && (g->logs_in || ask_chance(c, 25));
    g->logs_in = false;
    if (g->is_login) {
        login_draw(s, c);
        principals_ask_login(s, c, b);
    } else if (c->kind == &kind_principals_redis) {
        principals_ask_redis(s, c, b);
    } else if (principals_is_admin(c) || ask_chance(c, 25)) {
        principals_ask_change(s, c, b);
    } else {
        principals_ask_packed(s, c, b);
    }
    return true;
}

/* ---- replies ---- */

static bool has_text(struct kv_bytes text, const char *part)
{
    return text.len > 0 && memmem(text.data, text.len, part, strlen(part)) != NULL;
}

/* A denied write must have no effect. */
static void value_check(struct sim *s, struct kv_bytes text)
{
    int64_t value;

    if (text.len == 0 || !resp_parse_int(text, &value) || value == 0) {
        return;
    }
    for (uint32_t i = 0; i < s->swarm.clients; i++) {
        const struct sim_client *c = &s->clients[i];
        const struct sim_principal *g = c->kind->come == principal_come ? c->own : NULL;

        for (uint32_t k = 0; g != NULL && k < PRINCIPALS_REFUSED; k++) {
            if (g->refused[k] == (uint64_t)value) {
                judge_fail(&s->judge, JUDGE_PERMISSIONS,
                           "%" PRId64 " is stored, which client %u was denied to write",
                           value, i);
            }
        }
    }
}

static void login_end(struct sim *s, struct sim_principal *g, int error)
{
    if (error == 0) {
        g->who = g->good[g->login.secret.number % PRINCIPALS_GOOD] = g->login;
        s->counts.principals_logins++;
        s->counts.principals_passwords += g->login.secret.is_password;
    } else if (error == KV_EDENIED) {
        g->who.way = TABLES_REFUSED;
        s->counts.principals_refused++;
    } else {
        g->moves_on = true;
    }
}

/* Other errors do not reveal whether the request was authorized. */
static void request_end(struct sim *s, struct sim_client *c, int error)
{
    struct sim_principal *g = c->own;
    bool is_let_in = error == 0 || error == KV_EFENCED;

    if (is_let_in || error == KV_EDENIED) {
        tables_judge(s, c, g->is_login ? &g->login : &g->who, &g->need, g->floor,
                     is_let_in, g->what);
    }
    if (g->is_login) {
        login_end(s, g, error);
    } else if (error == KV_EDENIED) {
        g->refused[g->refused_count++ % PRINCIPALS_REFUSED] = g->value;
        s->counts.principals_denied++;
    } else {
        s->counts.principals_let_in += is_let_in;
    }
    g->is_login = false;
    ask_finish(s, c, error == 0 ? LINEAR_OK : ask_outcome(error), error);
}

static void principal_answer(struct sim *s, struct sim_client *c,
                             const struct rpc_reply *r)
{
    struct sim_principal *g = c->own;

    /* A change may conflict with the current table, and a watch may lack replicas. */
    if ((r->error == KV_EBADREQUEST && g->draft == 0 && c->method != RPC_KV_WATCH) ||
        r->error == KV_ECROSSSLOT) {
        sim_fail(s, "node %u refuses %s of client %u: %.*s", c->node, g->what,
                 c->number, (int)r->error_text.len, (const char *)r->error_text.data);
    }
    if (g->draft != 0 && (r->error == 0 || ask_outcome(r->error) == LINEAR_FAIL)) {
        bool is_done = r->error == 0 && r->swapped;

        tables_draft_end(s, g->draft, is_done ? r->rev : 0);
        s->counts.users_changes += is_done;
    } else if (r->error == 0 && c->method == RPC_KV_WATCH) {
        g->is_watching = true;
        g->has_changed = false;
        g->watch = r->watch;
        g->watched = g->need;
        g->watch_floor = g->floor;
    } else if (r->error == 0 && r->acquired) {
        g->token = r->lock_token;
    } else if (r->error == 0 &&
               (c->method == RPC_KV_GET || c->method == RPC_KV_GETSET)) {
        value_check(s, r->value);
    }
    request_end(s, c, r->error);
}

/* Checks an event against the table that the node had when it sent the event. */
static void principal_notice(struct sim *s, struct sim_client *c,
                             struct kv_bytes message)
{
    struct sim_principal *g = c->own;
    uint64_t sent_us = s->now_us - s->swarm.delay_us_min - 1;
    struct rpc_events events;
    struct rpc_event first;

    if (rpc_events_decode(&c->decoder, message, &events) != 0 ||
        events.events.count == 0 || !g->is_watching || events.watch != g->watch) {
        sim_fail(s, "node %u sends client %u an event of an unknown watch", c->node,
                 c->number);
        return;
    }
    rpc_event_get(&events, 0, &first);
    if (first.type == RPC_EVENT_END) {
        g->is_watching = false;
        if (has_text(first.value, "DENIED") && !g->has_changed) {
            s->counts.principals_watch_ends++;
            tables_judge(s, c, &g->who, &g->watched, g->watch_floor, false,
                         "the rest of a watch");
        }
    } else if (!g->is_login && !g->moves_on) {
        struct tables_floor floor = tables_floor(s, c->node, sent_us);

        s->counts.principals_events++;
        tables_judge(s, c, &g->who, &g->watched,
                     floor.life == g->watch_floor.life ? floor : g->watch_floor, true,
                     "an event");
    }
}

static int redis_error_of(struct sim *s, struct sim_client *c, struct kv_bytes text)
{
    static const struct {
        const char *part;
        int error;
    } words[] = {
        {"NOPERM ", KV_EDENIED},    {"NOAUTH ", KV_EDENIED},
        {"WRONGPASS ", KV_EDENIED}, {"DENIED ", KV_EDENIED},
        {"UNKNOWN ", KV_EUNKNOWN},  {"CLUSTERDOWN ", KV_ENOLEADER},
        {"TRYAGAIN ", KV_EBUSY},    {"OOM ", KV_ENOSPACE},
    };
    struct sim_principal *g = c->own;

    for (size_t i = 0; i < KV_ARRAY_COUNT(words); i++) {
        if (has_text(text, words[i].part)) {
            return words[i].error;
        }
    }
    if (s->swarm.f.memory_every_ms == 0 &&
        (!has_text(text, "memory") || has_text(text, "MiB of memory"))) {
        sim_fail(s, "node %u refuses %s of client %u: %.*s", c->node, g->what,
                 c->number, (int)text.len, (const char *)text.data);
    }
    return KV_EUNKNOWN;
}

static bool principal_hear(struct sim *s, struct sim_client *c, struct kv_bytes *io)
{
    struct sim_principal *g = c->own;
    struct kv_bytes rest = *io;
    struct resp_item item;

    if (!resp_next(&rest, &item)) {
        return false;
    }
    *io = rest;
    if (!c->busy || rest.len > 0) {
        sim_fail(s, "node %u has more answers than client %u has commands", c->node,
                 c->number);
        return false;
    }
    /* A missing key needs no delete permission. */
    for (uint32_t i = 0; item.type == '_' && i < TABLES_PLACES; i++) {
        g->need.actions[i] &= (uint8_t)~USER_DELETE;
    }
    if (item.type == '$') {
        value_check(s, item.text);
    }
    request_end(s, c, item.type == '-' ? redis_error_of(s, c, item.text) : 0);
    return true;
}

/* ---- lifecycle ---- */

static void principal_open(struct sim *s, struct sim_client *c)
{
    (void)s;
    c->own = kv_mem_zalloc(sizeof(struct sim_principal));
    KV_ASSERT(c->own != NULL);
}

const struct client_kind kind_principals = {.open = principal_open,
                                            .come = principal_come,
                                            .choose = principal_choose,
                                            .answer = principal_answer,
                                            .notice = principal_notice};

const struct client_kind kind_principals_redis = {.open = principal_open,
                                                  .come = principal_come,
                                                  .choose = principal_choose,
                                                  .hear = principal_hear};
