/* tests/sim/tables.h - all versions of the user table, and what each allows.
 *
 * A draft is a row that a client tried to write. A table is a list of drafts, recorded
 * once a node has it. Permissions are evaluated per place, independently of
 * server/auth/ and rpc/user.c. A place is a key range inside which no permission's
 * prefix begins or ends, so its first key represents all of it.
 *
 * Threads: one. */
#ifndef KV_TESTS_SIM_TABLES_H
#define KV_TESTS_SIM_TABLES_H

#include "tests/sim/peace.h"

enum {
    TABLES_USERS = 4, /* Names: the users, then root, then the nodes by id. */
    TABLES_ROOT = TABLES_USERS,
    TABLES_NAMES = TABLES_ROOT + 1 + SIM_NODES_MAX,
    TABLES_PREFIXES = 7,
    TABLES_PLACES = 12,
    TABLES_SECRETS = 2,
    TABLES_TEXT_BYTES = 32,
};

struct tables_secret {
    uint32_t number; /* 0: unused. */
    bool is_password, has_ended;
};

/* Revocation times count from 1, so they are never ahead of a node's clock. */
struct tables_draft {
    uint32_t name;
    bool deletes, is_admin;
    uint32_t like; /* 1 + the role's name, or 0. */
    uint64_t cut;  /* Older certificates are revoked. */
    struct tables_secret secrets[TABLES_SECRETS];
    uint8_t actions[TABLES_PREFIXES];
    uint64_t rev; /* Revision in the reply, or 0. */
    bool is_refused;
};

enum tables_way {
    TABLES_NAMELESS,
    TABLES_CERTIFICATE,
    TABLES_SECRET,
    TABLES_REFUSED, /* The last login failed. */
};

struct tables_who {
    enum tables_way way;
    bool is_tls, is_locked;
    uint32_t name;
    uint64_t made;               /* CERTIFICATE: its issue time. */
    struct tables_secret secret; /* SECRET */
};

struct tables_need {
    uint8_t actions[TABLES_PLACES];
    bool is_admin;
    bool has_name; /* Needs a login even if authentication is optional. */
};

/* The oldest tables that a node may use. */
struct tables_floor {
    uint64_t life;
    uint64_t had;   /* The node's own revision. */
    uint64_t start; /* Committed before the node started. */
};

/* Returns a place's first key, in ascending order; "" for TABLES_PLACES. */
const char *tables_place(uint32_t place);
const char *tables_name(uint32_t name);
struct kv_bytes tables_secret_text(struct tables_secret secret,
                                   char out[TABLES_TEXT_BYTES]);

/* ---- lifecycle: only in seeds with authentication ---- */

void tables_init(struct sim *s);
void tables_free(struct sim *s);

/* ---- drafts, numbered from 1 ---- */

uint32_t tables_draft_add(struct sim *s, const struct tables_draft *draft);
/* Returns the name's row in the newest table, or NULL. */
const struct tables_draft *tables_newest(const struct sim *s, uint32_t name);
/* Returns whether `row`, which may be NULL, has this secret unexpired. */
bool tables_has(const struct tables_draft *row, uint32_t number);
/* With `keeps`, omits the hashes of secrets that the newest table has. */
void tables_draft_encode(const struct sim *s, uint32_t number, bool keeps,
                         struct buf *out);
/* Records that the draft was applied at `rev`; 0 means certainly not applied. */
void tables_draft_end(struct sim *s, uint32_t number, uint64_t rev);

/* ---- invariant 29: nodes have the committed tables, and never go back ---- */

void tables_start(struct sim *s, uint32_t node);
void tables_check(struct sim *s, uint32_t node);
/* Returns whether all nodes in p->core have the newest table. */
bool tables_agree(const struct sim *s, struct peace *p);
/* Returns the node's floor as of just before `at_us`. */
struct tables_floor tables_floor(const struct sim *s, uint32_t node, uint64_t at_us);
/* Returns the name's revocation time in the table at `rev`. */
uint64_t tables_cut(const struct sim *s, uint64_t rev, uint32_t name);

/* ---- invariant 28: some table at or after the floor explains the reply ---- */

void tables_judge(struct sim *s, const struct sim_client *c,
                  const struct tables_who *who, const struct tables_need *need,
                  struct tables_floor floor, bool is_let_in, const char *what);

#endif
