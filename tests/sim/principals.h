/* tests/sim/principals.h - state of the clients of the kind `principals`.
 *
 * Each request records the permissions that docs/security.md requires for it, and
 * tables.h checks the reply against them. These clients have their own keys.
 *
 * Threads: one. */
#ifndef KV_TESTS_SIM_PRINCIPALS_H
#define KV_TESTS_SIM_PRINCIPALS_H

#include "tests/sim/ask.h"
#include "tests/sim/auth_sim.h"

enum {
    PRINCIPALS_REFUSED = 16, /* Denied values remembered. */
    PRINCIPALS_GOOD = 3,     /* Successful logins remembered. */
};

struct sim_principal {
    struct tables_who who;
    bool logs_in;     /* The next request is a login. */
    bool moves_on;    /* The connection's identity is unknown; reconnect. */
    uint32_t guesses; /* Passwords that may have counted as wrong. */
    struct tables_who login, good[PRINCIPALS_GOOD];
    uint64_t token; /* The last fencing token acquired. */

    /* The request in flight. */
    const char *what;
    struct tables_need need;
    struct tables_floor floor;
    bool is_login;
    uint32_t draft; /* 0: none. */
    uint64_t value; /* The value written, or 0. */

    uint64_t refused[PRINCIPALS_REFUSED]; /* Values of writes that were denied. */
    uint32_t refused_count;

    bool is_watching; /* On the current connection. */
    bool has_changed; /* A login was attempted since the watch began. */
    uint64_t watch;
    struct tables_need watched;
    struct tables_floor watch_floor;
};

/* ---- principals_ask.c: each encodes a request and records what it needs ---- */

void principals_ask_login(struct sim *s, struct sim_client *c, struct buf *b);
/* Changes a user or a role. The administrator also revokes root and node
 * certificates. */
void principals_ask_change(struct sim *s, struct sim_client *c, struct buf *b);
void principals_ask_packed(struct sim *s, struct sim_client *c, struct buf *b);
void principals_ask_redis(struct sim *s, struct sim_client *c, struct buf *b);

static inline uint32_t principals_draw(struct sim_client *c, uint32_t count)
{
    return (uint32_t)prng_below(&c->prng, count);
}

static inline bool principals_is_admin(const struct sim_client *c)
{
    return c->number == 0;
}

#endif
