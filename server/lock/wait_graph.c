/* server/lock/wait_graph.c - reduces the wait-for graph, and finds its knots. */
#include "server/lock/wait_graph.h"

#include <stdio.h>
#include <stdlib.h>

#include "common/base/err.h"

enum {
    PASSES_MAX = 8,       /* Most victims per knot in one round. */
    NAME_TEXT_BYTES = 84, /* A printed name with quotes, ellipsis and NUL. */
};

/* A holder or a waiter. */
struct claim {
    struct kv_bytes name;
    struct rpc_wait wait;
    struct vertex *lock;
    struct edge *edges; /* Waiter: the holders that it blocks. */
    uint32_t blocked;   /* Holder: the number of unresolved waits that block it. */
    bool is_resolved;   /* Waiter: the reduction has resolved this wait. */
    struct claim *next; /* The lock's next waiter. */
};

/* `holder` is not released until `waiter` has acquired its lock. */
struct edge {
    struct claim *holder, *waiter;
    struct edge *of_waiter; /* The next edge of the waiter. */
    struct edge *of_lock;   /* The next edge of the holder's lock. */
};

struct vertex {
    uint32_t permits;
    uint32_t blocked; /* Number of blocked holders. */
    struct claim *waiters;
    struct edge *edges; /* The edges of the lock's holders. */
    bool can_progress;
    /* In this pass, the first lock that it was found to wait for. */
    struct vertex *root;
    struct edge *path; /* The first edge of the shortest path to the search's start. */
    uint32_t seen;     /* The last search that visited it. */
    struct vertex *next; /* Link in a work queue. */
};

struct round {
    struct claim *claims; /* Sorted by id, then name. */
    uint32_t claims_count;
    struct vertex *locks;
    uint32_t locks_count;
};

struct analysis {
    const struct wait_graph_rounds *rounds;
    struct round before, now;
    uint32_t searches;
    struct wait_graph_victim *victims;
    uint32_t victims_count;
};

/* ---- the graph ---- */

static int claim_compare(const void *left, const void *right)
{
    const struct claim *a = left, *b = right;

    if (a->wait.id != b->wait.id) {
        return a->wait.id < b->wait.id ? -1 : 1;
    }
    return kv_bytes_compare(a->name, b->name);
}

static struct claim *claim_find(const struct round *r, struct kv_bytes name,
                                uint64_t id)
{
    const struct claim key = {.name = name, .wait.id = id};

    return bsearch(&key, r->claims, r->claims_count, sizeof key, claim_compare);
}

static int round_read(struct kv_bytes list, struct arena *arena, struct round *out)
{
    struct kv_bytes rest = list, name = {0};
    struct rpc_wait w;
    size_t count = 1;

    while (rpc_wait_next(&rest, &w)) {
        count++;
    }
    out->claims = arena_zalloc(arena, count * sizeof *out->claims);
    out->locks = arena_zalloc(arena, count * sizeof *out->locks);
    if (out->claims == NULL || out->locks == NULL) {
        return KV_ENOMEM;
    }
    while (rpc_wait_next(&list, &w)) {
        if (w.kind == RPC_WAIT_LOCK) {
            name = w.text;
            out->locks[out->locks_count++].permits = w.number;
        } else if (name.len > 0 &&
                   (w.kind == RPC_WAIT_HOLDER || w.kind == RPC_WAIT_WAITER)) {
            out->claims[out->claims_count++] = (struct claim){
                .name = name, .wait = w, .lock = &out->locks[out->locks_count - 1]};
        }
    }
    qsort(out->claims, out->claims_count, sizeof *out->claims, claim_compare);
    return 0;
}

/* Returns true if both rounds have the claim, with this kind and the same `under`. */
static bool is_in_both_rounds(const struct analysis *j, const struct claim *c,
                              enum rpc_wait_kind kind)
{
    const struct claim *old = claim_find(&j->before, c->name, c->wait.id);

    return old != NULL && c->wait.kind == kind && old->wait.kind == kind &&
           kv_bytes_equal(old->wait.under, c->wait.under);
}

static int waiter_link(struct analysis *j, struct claim *waiter, struct arena *arena)
{
    struct kv_bytes rest = waiter->wait.under;
    struct rpc_under one;

    waiter->next = waiter->lock->waiters;
    waiter->lock->waiters = waiter;
    while (rpc_under_next(&rest, &one)) {
        struct claim *holder = claim_find(&j->now, one.lock, one.token);
        struct edge *e;

        if (holder == NULL || !is_in_both_rounds(j, holder, RPC_WAIT_HOLDER)) {
            continue; /* That lock has no waiters, or the token was released. */
        }
        e = arena_alloc(arena, sizeof *e);
        if (e == NULL) {
            return KV_ENOMEM;
        }
        *e = (struct edge){holder, waiter, waiter->edges, holder->lock->edges};
        waiter->edges = holder->lock->edges = e;
        if (holder->blocked == 0) {
            holder->lock->blocked++;
        }
        holder->blocked++;
    }
    return 0;
}

/* ---- reduction ---- */

/* Marks the lock as able to make progress, and adds it to *io_todo the first time. */
static void lock_unblock(struct vertex *v, struct vertex **io_todo)
{
    if (!v->can_progress) {
        v->can_progress = true;
        v->next = *io_todo;
        *io_todo = v;
    }
}

static void waiter_resolve(struct claim *waiter, struct vertex **io_todo)
{
    for (struct edge *e = waiter->edges; e != NULL && !waiter->is_resolved;
         e = e->of_waiter) {
        if (--e->holder->blocked == 0) {
            lock_unblock(e->holder->lock, io_todo);
        }
    }
    waiter->is_resolved = true;
}

static void reduce(struct vertex *todo)
{
    while (todo != NULL) {
        struct vertex *v = todo;

        todo = v->next;
        for (struct claim *c = v->waiters; c != NULL; c = c->next) {
            waiter_resolve(c, &todo);
        }
    }
}

/* ---- knots ---- */

/* Searches backward, breadth first, for the locks that wait directly or indirectly for
 * `from`. Marks each with `root` and its shortest path. Visits only locks that already
 * have this root if `is_known`, and otherwise only unmarked locks. */
static void mark_back(struct analysis *j, struct vertex *from, struct vertex *root,
                      bool is_known)
{
    struct vertex *last = from;

    from->root = root;
    from->seen = ++j->searches;
    from->next = NULL;
    for (struct vertex *v = from; v != NULL; v = v->next) {
        for (struct claim *c = v->waiters; c != NULL; c = c->next) {
            for (struct edge *e = c->edges; e != NULL && !c->is_resolved;
                 e = e->of_waiter) {
                struct vertex *to = e->holder->lock;

                if (!to->can_progress && to->seen != j->searches &&
                    to->root == (is_known ? root : NULL)) {
                    to->root = root;
                    to->path = e;
                    to->seen = j->searches;
                    to->next = NULL;
                    last = last->next = to;
                }
            }
        }
    }
}

static bool is_newer(const struct edge *e, const struct edge *than)
{
    return e->waiter->wait.is_asked &&
           (than == NULL || e->waiter->wait.age_ms < than->waiter->wait.age_ms);
}

/* If every lock that `root` waits for also waits for `root`, they form a knot. Returns
 * its newest wait that has a request to reply to, or NULL if there is no knot or no
 * such wait. */
static struct edge *knot_newest(struct analysis *j, struct vertex *root)
{
    struct vertex *last = root;
    struct edge *newest = NULL;

    root->seen = ++j->searches;
    root->next = NULL;
    for (struct vertex *v = root; v != NULL; v = v->next) {
        for (struct edge *e = v->edges; e != NULL; e = e->of_lock) {
            struct vertex *to = e->waiter->lock;

            if (e->waiter->is_resolved) {
                continue;
            }
            if (to->root != root) {
                return NULL;
            }
            if (is_newer(e, newest)) {
                newest = e;
            }
            if (to->seen != j->searches) {
                to->seen = j->searches;
                to->next = NULL;
                last = last->next = to;
            }
        }
    }
    return newest;
}

/* ---- the victim's message ---- */

/* Formats an untrusted name. Bytes other than printable ASCII become '?'. */
static const char *name_format(struct kv_bytes text, bool is_quoted,
                               char out[NAME_TEXT_BYTES])
{
    size_t len = KV_MIN(text.len, (size_t)NAME_TEXT_BYTES - 6);
    char plain[NAME_TEXT_BYTES - 5];

    for (size_t i = 0; i < len; i++) {
        uint8_t c = text.data[i];

        plain[i] = (char)(c < ' ' || c > '~' || c == '"' ? '?' : c);
        is_quoted = is_quoted || c == ' ';
    }
    plain[len] = '\0';
    (void)snprintf(out, NAME_TEXT_BYTES, is_quoted ? "\"%s%s\"" : "%s%s", plain,
                   len < text.len ? "..." : "");
    return out;
}

/* Describes the victim's cycle. The `path` edges must lead to the lock that the victim
 * holds. */
static void cycle_describe(const struct analysis *j, const struct edge *victim,
                           char *out)
{
    const size_t end_bytes = NAME_TEXT_BYTES + 64;
    const struct vertex *own = victim->holder->lock, *v = victim->waiter->lock;
    char name[NAME_TEXT_BYTES], who[NAME_TEXT_BYTES], over[48] = "";
    uint32_t hidden = 0;
    size_t len = (size_t)snprintf(out, WAITS_TEXT_BYTES, "%s is held by ",
                                  name_format(victim->waiter->name, false, name));

    if (v == own) {
        (void)snprintf(out + len, WAITS_TEXT_BYTES - len, "you");
        return;
    }
    len += (size_t)snprintf(out + len, WAITS_TEXT_BYTES - len, "%s, who waits",
                            name_format(v->path->holder->wait.text, true, who));
    for (v = v->path->waiter->lock; v != own; v = v->path->waiter->lock) {
        char step[2 * NAME_TEXT_BYTES + 48];
        size_t step_len =
            (size_t)snprintf(step, sizeof step, " for %s, held by %s, who waits",
                             name_format(v->path->holder->name, false, name),
                             name_format(v->path->holder->wait.text, true, who));

        if (j->rounds->names_all && hidden == 0 &&
            len + step_len + end_bytes < WAITS_TEXT_BYTES) {
            memcpy(out + len, step, step_len);
            len += step_len;
        } else {
            (void)snprintf(over, sizeof over, ", through %u more lock%s,", hidden + 1,
                           hidden == 0 ? "" : "s");
            hidden++;
        }
    }
    (void)snprintf(out + len, WAITS_TEXT_BYTES - len, "%s for %s, which you hold", over,
                   name_format(victim->holder->name, false, name));
}

/* ---- victim selection ---- */

static void victim_add(struct analysis *j, struct edge *e)
{
    struct wait_graph_victim *victim = &j->victims[j->victims_count++];
    struct vertex *root = e->holder->lock->root, *todo = NULL;
    const struct claim *c = e->waiter;

    mark_back(j, e->holder->lock, root, true);
    cycle_describe(j, e, victim->why);
    victim->lock = c->name;
    victim->id = c->wait.id;
    waiter_resolve(e->waiter, &todo);
    reduce(todo);
}

/* Selects one victim in each knot, and returns false if there was none. A knot can be
 * marked only from one of its own locks, so every knot contains a root. */
static bool pass(struct analysis *j)
{
    struct vertex *locks = j->now.locks;
    uint32_t count = j->victims_count;

    for (uint32_t i = 0; i < j->now.locks_count; i++) {
        locks[i].root = NULL;
    }
    for (uint32_t i = 0; i < j->now.locks_count; i++) {
        if (!locks[i].can_progress && locks[i].root == NULL) {
            mark_back(j, &locks[i], &locks[i], false);
        }
    }
    for (uint32_t i = 0; i < j->now.locks_count && j->victims_count < WAITS_VICTIMS_MAX;
         i++) {
        struct edge *e;

        if (locks[i].root != &locks[i] || locks[i].can_progress) {
            continue;
        }
        e = knot_newest(j, &locks[i]);

        if (e != NULL) {
            victim_add(j, e);
        }
    }
    return j->victims_count > count;
}

int wait_graph_find_victims(const struct wait_graph_rounds *rounds, struct arena *arena,
                            struct wait_graph_victim **out, uint32_t *out_count)
{
    struct analysis j = {.rounds = rounds};
    struct vertex *todo = NULL;
    int rc = round_read(rounds->before, arena, &j.before);

    if (rc == 0) {
        rc = round_read(rounds->now, arena, &j.now);
    }
    for (uint32_t i = 0; rc == 0 && i < j.now.claims_count; i++) {
        if (is_in_both_rounds(&j, &j.now.claims[i], RPC_WAIT_WAITER)) {
            rc = waiter_link(&j, &j.now.claims[i], arena);
        }
    }
    j.victims =
        arena_alloc(arena, KV_MIN(j.now.claims_count + 1, (uint32_t)WAITS_VICTIMS_MAX) *
                               sizeof *j.victims);
    if (rc != 0 || j.victims == NULL) {
        return KV_ENOMEM;
    }
    for (uint32_t i = 0; i < j.now.locks_count; i++) {
        struct vertex *v = &j.now.locks[i];

        if (v->blocked == 0 || v->blocked < v->permits) {
            lock_unblock(v, &todo);
        }
    }
    reduce(todo);
    for (uint32_t i = 0; i < PASSES_MAX && pass(&j); i++) {
        /* A knot may contain more than one cycle. */
    }
    *out = j.victims;
    *out_count = j.victims_count;
    return 0;
}
