/* tests/sim/tables.h - the tables of users that there were, and what each allows.
 *
 * Clients draft rows; a table is known once a node has it, and is a list of drafts.
 * What it allows is worked out here place by place, without the code of server/auth/
 * or the rights of rpc/user.c. A place is a stretch of keys within which no prefix of a
 * right begins or ends, so its first key speaks for all of it.
 *
 * Threads:  one.
 */
#ifndef KV_TESTS_SIM_TABLES_H
#define KV_TESTS_SIM_TABLES_H

#include "tests/sim/peace.h"

enum {
    TABLES_USERS = 4, /* Names from 0 on; then root, and the nodes by their ids. */
    TABLES_ROOT = TABLES_USERS,
    TABLES_NAMES = TABLES_ROOT + 1 + SIM_NODES_MAX,
    TABLES_PREFIXES = 7,
    TABLES_PLACES = 12,
    TABLES_SECRETS = 2,
    TABLES_TEXT_BYTES = 32,
};

struct tables_secret {
    uint32_t number; /* 0: there is none. */
    bool is_password, has_ended;
};

/* A row that somebody asked for. Moments count from 1, so no clock is ever behind. */
struct tables_draft {
    uint32_t name;
    bool deletes, is_admin;
    uint32_t like; /* 1 + a name; 0: nobody. */
    uint64_t cut;  /* Older certificates do not count. */
    struct tables_secret secrets[TABLES_SECRETS];
    uint8_t actions[TABLES_PREFIXES];
    uint64_t rev; /* That it was answered with; 0: none. */
    bool is_refused;
};

enum tables_way {
    TABLES_NAMELESS,
    TABLES_CERTIFICATE,
    TABLES_SECRET,
    TABLES_REFUSED, /* His last login has failed. */
};

struct tables_who {
    enum tables_way way;
    bool is_tls, is_locked; /* His connection; the door that he stands at. */
    uint32_t name;
    uint64_t made;               /* CERTIFICATE: its moment. */
    struct tables_secret secret; /* SECRET */
};

struct tables_need {
    uint8_t actions[TABLES_PLACES];
    bool is_admin;
    bool has_name; /* A login, at a moving door as well. */
};

/* The oldest tables that a node may go by. */
struct tables_floor {
    uint64_t life;
    uint64_t had;   /* Its own. */
    uint64_t start; /* Committed before its start. */
};

/* Their first keys, ascending; "" behind the last. */
const char *tables_place(uint32_t place);
const char *tables_name(uint32_t name);
struct kv_bytes tables_secret_text(struct tables_secret secret,
                                   char out[TABLES_TEXT_BYTES]);

/* ---- life: only in seeds with a door ---- */

void tables_init(struct sim *s);
void tables_free(struct sim *s);

/* ---- drafts, numbered from 1 ---- */

uint32_t tables_draft_add(struct sim *s, const struct tables_draft *draft);
/* The row of this name in the newest table; NULL: it has none. */
const struct tables_draft *tables_newest(const struct sim *s, uint32_t name);
/* Has the row, which may be NULL, this secret, and does it count? */
bool tables_has(const struct tables_draft *row, uint32_t number);
/* With `keeps`, secrets that the newest table has go without their hashes. */
void tables_draft_encode(const struct sim *s, uint32_t number, bool keeps,
                         struct buf *out);
/* It was done at this revision; 0: certainly not. */
void tables_draft_end(struct sim *s, uint32_t number, uint64_t rev);

/* ---- 29. Nodes have the tables that were made, and never go back. ---- */

void tables_start(struct sim *s, uint32_t node);
void tables_look(struct sim *s, uint32_t node);
/* Have all nodes of the core the newest one? */
bool tables_agree(const struct sim *s, struct peace *p);
/* Of what the node had before this time. */
struct tables_floor tables_floor(const struct sim *s, uint32_t node, uint64_t at_us);
/* What is cut in that table. */
uint64_t tables_cut(const struct sim *s, uint64_t rev, uint32_t name);

/* ---- 28. Some table from the floor on says what the client was told. ---- */

void tables_judge(struct sim *s, const struct sim_client *c,
                  const struct tables_who *who, const struct tables_need *need,
                  struct tables_floor floor, bool is_let_in, const char *what);

#endif
