/* tests/sim/tables.c - an independent model of user tables and authorization. */
#include "tests/sim/tables.h"

#include <inttypes.h>

#include "common/base/arena.h"
#include "server/auth/auth.h"
#include "common/tls/secret.h"

enum {
    /* A row's rate limit is this plus its draft number: never reached, and unique. */
    TABLES_PER_S = 1000000,
};

struct table {
    uint64_t rev;
    uint32_t drafts[TABLES_NAMES];        /* 0: no such row. */
    uint64_t revs[TABLES_NAMES];          /* Revisions of the rows. */
    uint64_t since_us[SIM_NODES_MAX + 1]; /* Since the node's last start; 0: never. */
};

struct tables {
    struct tables_draft *drafts; /* [0] unused. */
    uint32_t drafts_count;
    struct table *all; /* Ascending; [0] is the empty one. */
    uint32_t count;
    uint64_t committed; /* The highest revision known to be committed. */
    struct tables_floor nodes[SIM_NODES_MAX + 1];
};

/* These sort after all other clients' keys, so an open-ended delete spares those. */
static const char *const prefixes[TABLES_PREFIXES] = {"",      "~",    "~{a}", "~{a}x",
                                                      "~{a}y", "~{b}", "~{b}x"};

const char *tables_place(uint32_t place)
{
    static const char *const places[TABLES_PLACES + 1] = {
        "",     "~",     "~{a}",  "~{a}x", "~{a}y", "~{a}z", "~{a~",
        "~{b}", "~{b}x", "~{b}y", "~{b~",  "\x7f",  ""};

    return places[place];
}

const char *tables_name(uint32_t name)
{
    static const char *const names[TABLES_NAMES] = {
        "ann",    "bob",    "eve",    "web",    "root",   "node/1",
        "node/2", "node/3", "node/4", "node/5", "node/6", "node/7"};

    return names[name];
}

struct kv_bytes tables_secret_text(struct tables_secret secret,
                                   char out[TABLES_TEXT_BYTES])
{
    snprintf(out, TABLES_TEXT_BYTES, "%s%u",
             secret.is_password ? "correct horse " : SECRET_PREFIX, secret.number);
    return kv_bytes_str(out);
}

/* ---- lifecycle ---- */

void tables_init(struct sim *s)
{
    struct tables *t = kv_mem_zalloc(sizeof *t);

    KV_ASSERT(t != NULL);
    t->all = kv_mem_zalloc(sizeof *t->all);
    KV_ASSERT(t->all != NULL);
    t->count = t->drafts_count = 1;
    s->tables = t;
}

void tables_free(struct sim *s)
{
    if (s->tables != NULL) {
        kv_mem_free(s->tables->drafts);
        kv_mem_free(s->tables->all);
        kv_mem_free(s->tables);
    }
}

/* ---- drafts ---- */

static const struct tables_draft *row_of(const struct tables *t,
                                         const struct table *table, uint32_t name)
{
    return table->drafts[name] == 0 ? NULL : &t->drafts[table->drafts[name]];
}

bool tables_has(const struct tables_draft *row, uint32_t number)
{
    for (uint32_t i = 0; row != NULL && i < TABLES_SECRETS; i++) {
        if (row->secrets[i].number == number) {
            return !row->secrets[i].has_ended;
        }
    }
    return false;
}

uint32_t tables_draft_add(struct sim *s, const struct tables_draft *draft)
{
    struct tables *t = s->tables;

    t->drafts = kv_mem_realloc(t->drafts, (t->drafts_count + 1) * sizeof *t->drafts);
    KV_ASSERT(t->drafts != NULL);
    t->drafts[t->drafts_count] = *draft;
    t->drafts[t->drafts_count].rev = 0;
    t->drafts[t->drafts_count].is_refused = false;
    return t->drafts_count++;
}

const struct tables_draft *tables_newest(const struct sim *s, uint32_t name)
{
    return row_of(s->tables, &s->tables->all[s->tables->count - 1], name);
}

/* Passwords are hashed like generated secrets here; see auth_sim_hash(). */
static struct user_secret secret_stored(struct tables_secret secret, bool is_kept)
{
    struct user_secret out = {.kind = secret.is_password ? USER_SECRET_PASSWORD
                                                         : USER_SECRET_GENERATED,
                              .until_ms = secret.has_ended};
    char text[TABLES_TEXT_BYTES];

    kv_put_u32le(out.salt, secret.number);
    if (!is_kept) {
        secret_hash(kv_bytes(out.salt, sizeof out.salt),
                    tables_secret_text(secret, text), out.hash);
    }
    return out;
}

void tables_draft_encode(const struct sim *s, uint32_t number, bool keeps,
                         struct buf *out)
{
    const struct tables_draft *d = &s->tables->drafts[number];
    struct user u = {.certificates_from_ms = d->cut,
                     .per_s_max = TABLES_PER_S + number};
    struct buf permissions;

    for (uint32_t i = 0; i < TABLES_SECRETS; i++) {
        if (d->secrets[i].number != 0) {
            u.secrets[u.secrets_count++] = secret_stored(
                d->secrets[i],
                keeps && tables_has(tables_newest(s, d->name), d->secrets[i].number));
        }
    }
    if (d->like != 0) {
        u.roles[u.roles_count++] = kv_bytes_str(tables_name(d->like - 1));
    }
    buf_init(&permissions, USER_ROW_BYTES_MAX);
    for (uint32_t i = 0; i < TABLES_PREFIXES; i++) {
        if (d->actions[i] != 0) {
            user_permission_append(
                &permissions,
                (struct user_permission){d->actions[i], kv_bytes_str(prefixes[i])});
        }
    }
    if (d->is_admin) {
        user_permission_append(&permissions,
                               (struct user_permission){.actions = USER_ADMIN});
    }
    u.permissions = buf_bytes(&permissions);
    user_encode(out, &u);
    KV_ASSERT(permissions.error == 0 && out->error == 0);
    buf_close(&permissions);
}

/* Returns whether a deletion may lie between this draft and the table. */
static bool may_be_deleted(const struct tables *t, const struct tables_draft *d,
                           const struct table *table)
{
    for (uint32_t i = 1; i < t->drafts_count; i++) {
        const struct tables_draft *o = &t->drafts[i];

        if (o->name == d->name && o->deletes && !o->is_refused &&
            (o->rev == 0 || (o->rev >= d->rev && o->rev <= table->rev))) {
            return true;
        }
    }
    return false;
}

/* A change must be in all tables from its revision on, until it is replaced. */
static void draft_check(struct sim *s, uint32_t number, const struct table *table)
{
    const struct tables_draft *d = &s->tables->drafts[number];
    uint32_t there = table->drafts[d->name];
    bool fits;

    if (there == number) {
        fits = !d->is_refused && (d->rev == 0 || d->rev == table->revs[d->name]);
    } else if (d->rev == 0 || d->rev > table->rev) {
        fits = true;
    } else {
        fits = there != 0 ? table->revs[d->name] > d->rev
                          : may_be_deleted(s->tables, d, table);
    }
    if (!fits) {
        judge_fail(&s->judge, JUDGE_TABLES,
                   "change %u of %s was %s at revision %" PRIu64 ", and table %" PRIu64
                   " has change %u",
                   number, tables_name(d->name), d->is_refused ? "refused" : "done",
                   d->rev, table->rev, there);
    }
}

void tables_draft_end(struct sim *s, uint32_t number, uint64_t rev)
{
    struct tables *t = s->tables;

    t->drafts[number].rev = rev;
    t->drafts[number].is_refused = rev == 0;
    t->committed = KV_MAX(t->committed, rev);
    for (uint32_t i = 0; i < t->count; i++) {
        draft_check(s, number, &t->all[i]);
    }
}

/* ---- the nodes' tables ---- */

/* Returns the row's draft number, or 0 if no client requested the row. */
static uint32_t draft_find(const struct sim *s, const struct user_item *item)
{
    struct user u;
    uint32_t number = user_decode(item->row, &u) ? u.per_s_max - TABLES_PER_S : 0;
    const struct tables_draft *d;
    struct buf row;
    bool is_it;

    if (number == 0 || number >= s->tables->drafts_count) {
        return 0;
    }
    d = &s->tables->drafts[number];
    buf_init(&row, USER_ROW_BYTES_MAX);
    tables_draft_encode(s, number, false, &row);
    is_it = kv_bytes_equal(item->row, buf_bytes(&row)) &&
            kv_bytes_equal(item->name, kv_bytes_str(tables_name(d->name)));
    buf_close(&row);
    return is_it ? number : 0;
}

static void table_read(struct sim *s, uint32_t node, struct table *out)
{
    struct user_item item;

    for (uint32_t i = 0; auth_user_at(s->nodes[node].node, i, &item); i++) {
        uint32_t number = draft_find(s, &item);

        if (number == 0) {
            judge_fail(&s->judge, JUDGE_TABLES,
                       "node %u has a row of %.*s that no client wrote", node,
                       (int)item.name.len, (const char *)item.name.data);
            return;
        }
        out->drafts[s->tables->drafts[number].name] = number;
        out->revs[s->tables->drafts[number].name] = item.rev;
    }
}

/* Returns the index of the first table at or after `rev`. */
static uint32_t table_find(const struct tables *t, uint64_t rev)
{
    uint32_t at = t->count;

    while (at > 0 && t->all[at - 1].rev >= rev) {
        at--;
    }
    return at;
}

static void table_note(struct sim *s, uint32_t node, const struct table *seen)
{
    struct tables *t = s->tables;
    uint32_t at = table_find(t, seen->rev);

    if (at == t->count || t->all[at].rev != seen->rev) {
        t->all = kv_mem_realloc(t->all, (t->count + 1) * sizeof *t->all);
        KV_ASSERT(t->all != NULL);
        memmove(t->all + at + 1, t->all + at, (t->count++ - at) * sizeof *t->all);
        t->all[at] = *seen;
        s->counts.users_tables++;
        for (uint32_t i = 1; i < t->drafts_count; i++) {
            draft_check(s, i, seen);
        }
    } else if (memcmp(t->all[at].drafts, seen->drafts, sizeof seen->drafts) != 0) {
        judge_fail(&s->judge, JUDGE_TABLES,
                   "table %" PRIu64 " of node %u is not that of another node",
                   seen->rev, node);
    }
    t->all[at].since_us[node] = s->now_us;
    t->committed = KV_MAX(t->committed, seen->rev);
}

void tables_start(struct sim *s, uint32_t node)
{
    struct tables *t = s->tables;

    if (t != NULL) {
        t->nodes[node] =
            (struct tables_floor){.life = s->nodes[node].life, .start = t->committed};
        for (uint32_t i = 0; i < t->count; i++) {
            t->all[i].since_us[node] = 0;
        }
    }
}

void tables_check(struct sim *s, uint32_t node)
{
    struct tables *t = s->tables;
    struct auth_stats stats;
    char line[64];

    /* A rescue may lose changes. */
    if (t == NULL || s->nodes[node].node == NULL || s->is_rescued) {
        return;
    }
    auth_stats_get(s->nodes[node].node, &stats);
    if (stats.users_rev < t->nodes[node].had) {
        judge_fail(&s->judge, JUDGE_TABLES,
                   "node %u goes back from table %" PRIu64 " to %" PRIu64, node,
                   t->nodes[node].had, stats.users_rev);
    } else if (stats.users_rev > t->nodes[node].had) {
        struct table seen = {.rev = stats.users_rev};

        table_read(s, node, &seen);
        table_note(s, node, &seen);
        t->nodes[node].had = seen.rev;
        snprintf(line, sizeof line, "has table %" PRIu64 " of users", seen.rev);
        sim_note(s, node, line);
    }
}

bool tables_agree(const struct sim *s, struct peace *p)
{
    const struct tables *t = s->tables;

    for (uint32_t i = 1; t != NULL && i <= s->swarm.nodes; i++) {
        if (p->core[i] && t->nodes[i].had != t->committed) {
            snprintf(p->why, sizeof p->why,
                     "node %u has table %" PRIu64 " of users, the newest is %" PRIu64,
                     i, t->nodes[i].had, t->committed);
            return false;
        }
    }
    return true;
}

struct tables_floor tables_floor(const struct sim *s, uint32_t node, uint64_t at_us)
{
    const struct tables *t = s->tables;
    struct tables_floor floor = t->nodes[node];
    uint32_t at = t->count - 1;

    while (at > 0 &&
           (t->all[at].since_us[node] == 0 || t->all[at].since_us[node] >= at_us)) {
        at--;
    }
    floor.had = t->all[at].rev;
    return floor;
}

uint64_t tables_cut(const struct sim *s, uint64_t rev, uint32_t name)
{
    const struct tables *t = s->tables;
    const struct tables_draft *row = row_of(t, &t->all[table_find(t, rev)], name);

    return row != NULL ? row->cut : 0;
}

/* ---- authorization ---- */

static bool is_somebody(const struct tables_who *who, const struct tables_draft *row)
{
    if (who->way == TABLES_SECRET) {
        return who->is_tls && tables_has(row, who->secret.number);
    }
    return who->way == TABLES_CERTIFICATE &&
           (row != NULL ? who->made >= row->cut : who->name == TABLES_ROOT);
}

static uint32_t actions_at(const struct tables_draft *row, uint32_t place)
{
    uint32_t actions = 0;

    for (uint32_t i = 0; row != NULL && i < TABLES_PREFIXES; i++) {
        if (strncmp(tables_place(place), prefixes[i], strlen(prefixes[i])) == 0) {
            actions |= row->actions[i];
        }
    }
    return actions;
}

static bool allows(const struct tables *t, const struct table *table,
                   const struct tables_who *who, const struct tables_need *need)
{
    const struct tables_draft *row = row_of(t, table, who->name), *like;

    if (!is_somebody(who, row)) {
        return !who->is_locked && !need->has_name &&
               (who->way == TABLES_NAMELESS || who->way == TABLES_CERTIFICATE);
    }
    if (who->name == TABLES_ROOT) {
        return true;
    }
    like = row->like != 0 ? row_of(t, table, row->like - 1) : NULL;
    for (uint32_t i = 0; i < TABLES_PLACES; i++) {
        if ((need->actions[i] & ~(actions_at(row, i) | actions_at(like, i))) != 0) {
            return false;
        }
    }
    return !need->is_admin || row->is_admin || (like != NULL && like->is_admin);
}

/* A node whose table may be stale serves root and, if authentication is optional,
 * unknown clients. All other clients must wait. */
static bool must_wait(const struct tables_who *who)
{
    return who->is_tls &&
           (who->way == TABLES_SECRET || (who->way == TABLES_CERTIFICATE &&
                                          who->is_locked && who->name != TABLES_ROOT));
}

void tables_judge(struct sim *s, const struct sim_client *c,
                  const struct tables_who *who, const struct tables_need *need,
                  struct tables_floor floor, bool is_let_in, const char *what)
{
    const struct tables *t = s->tables;
    const struct tables_floor *now = &t->nodes[c->node];
    uint64_t from = must_wait(who) ? KV_MAX(floor.had, floor.start) : floor.had;
    bool was_somebody = false;

    if (must_wait(who) && now->life == floor.life && now->had < floor.start) {
        judge_fail(&s->judge, JUDGE_PERMISSIONS,
                   "node %u authorizes %s of client %u by table %" PRIu64 "; %" PRIu64
                   " was committed before its start",
                   c->node, what, c->number, now->had, floor.start);
        return;
    }
    for (uint32_t i = table_find(t, from); i < t->count; i++) {
        bool is_now = is_somebody(who, row_of(t, &t->all[i], who->name));

        if (allows(t, &t->all[i], who, need) == is_let_in) {
            return;
        }
        /* A revocation closes the connection and denies its pending requests, even if
         * the node would serve a new connection as an unknown client. */
        if (!is_let_in && was_somebody && !is_now) {
            return;
        }
        was_somebody = is_now;
    }
    judge_fail(&s->judge, JUDGE_PERMISSIONS,
               "node %u %s %s to client %u (%s), which %s table from %" PRIu64
               " on allows",
               c->node, is_let_in ? "grants" : "denies", what, c->number,
               who->way == TABLES_NAMELESS  ? "no name"
               : who->way == TABLES_REFUSED ? "refused"
                                            : tables_name(who->name),
               is_let_in ? "no" : "each", from);
}
