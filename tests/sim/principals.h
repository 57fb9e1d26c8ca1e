/* tests/sim/principals.h - what the files of the kind `guests` share.
 *
 * Whoever makes a request notes what it needs by docs/security.md; tables.h says
 * whether the answer may be what it is. Guests have keys of their own.
 *
 * Threads:  one. */
#ifndef KV_TESTS_SIM_PRINCIPALS_H
#define KV_TESTS_SIM_PRINCIPALS_H

#include "tests/sim/ask.h"
#include "tests/sim/auth_sim.h"

enum {
    PRINCIPALS_REFUSED = 16, /* Values that are remembered. */
    PRINCIPALS_GOOD = 3,     /* Logins that are. */
};

struct sim_principal {
    struct tables_who who;
    bool logs_in;      /* Next. */
    bool moves_on;     /* Nobody knows who he is on this connection. */
    bool is_too_early; /* He was told that the cluster's level is too low. */
    uint32_t guesses;  /* Passwords that may have counted as wrong. */
    struct tables_who login, good[PRINCIPALS_GOOD];
    uint64_t token; /* The last that a lock gave him. */

    /* The request under way. */
    const char *what;
    struct tables_need need;
    struct tables_floor floor;
    bool is_login;
    uint32_t draft; /* 0: none. */
    uint64_t value; /* That it writes; 0: none. */

    uint64_t refused[PRINCIPALS_REFUSED]; /* Values of writes that were denied. */
    uint32_t refused_count;

    bool is_watching; /* On the connection of now. */
    bool has_changed; /* He has tried a login since it began. */
    uint64_t watch;
    struct tables_need watched;
    struct tables_floor watch_floor;
};

/* ---- principals_ask.c: each notes what it needs, and encodes it ---- */

void principals_ask_login(struct sim *s, struct sim_client *c, struct buf *b);
/* Changes a user or a role; the administrator also cuts root and nodes. */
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
