/* server/watch/watch_ticket.c - continues the wait for a mark from poll to poll.
 *
 * A snapshot can take longer than a poll. A poll that ends without its mark therefore
 * leaves a ticket, which waits for the snapshot in its place and keeps the cut for the
 * next poll. The poll's position names the ticket by a random serial number. Any other
 * node makes its own ticket for that number, so polls may alternate between nodes.
 * A ticket's snapshot begins after a poll with its number has arrived, and is thus
 * later than the client's request for the mark. Losing a ticket only delays the mark.
 *
 * In a position, a ticket has the form of a target that names only the meta group. Its
 * revision is the serial number, followed by one byte for the time that the client has
 * waited. */
#include "common/base/hash.h"
#include "server/cluster/bootstrap.h"
#include "server/watch/watch_mark_internal.h"

enum {
    TICKET_KEEP_MS = 60 * 1000,
    TICKET_WAITED_UNIT_MS = 100,
    TICKET_FIRST_ATTEMPT_MS = 2000, /* For a mark that is overdue at another node. */
    TICKETS_SHARE = 4, /* They take at most a quarter of the watches' memory. */
};

#define TICKET_ID ((uint64_t)1 << 63) /* No watch has this bit in its id. */

struct watch_ticket {
    struct watch_marks marks; /* First member. */
    bool has_new_cut;         /* No poll has had it yet. */
    uint64_t kept_ms;
    size_t bytes;
    struct watch_node keys; /* Their bytes follow. */
};

/* The id includes the keys, because a client may use one position for several
 * watches. */
static uint64_t id_of(const struct watch_marks *m)
{
    const struct watch_node *k = m->keys;
    uint64_t hash =
        kv_hash64_seed(k->begin.data, k->begin.len, 2 * m->serial + k->is_key);

    return kv_hash64_seed(k->end.data, k->end.len, hash) | TICKET_ID;
}

struct watch_marks *watch_ticket_find(const struct watches *ws, uint64_t id)
{
    return ws->tickets.count > 0 ? idmap_find(&ws->tickets, id) : NULL;
}

static void ticket_free(struct watches *ws, struct watch_marks *t)
{
    watch_mark_move(ws, t, MARK_UNLISTED);
    watch_cut_release(&t->cut);
    (void)idmap_remove(&ws->tickets, t->id);
    ws->tickets_bytes -= ((struct watch_ticket *)t)->bytes;
    kv_mem_free(t);
}

/* Frees the oldest tickets that do not wait. Returns false if that is not enough. */
static bool tickets_evict(struct watches *ws, size_t bytes)
{
    uint32_t most = 2 * ws->node->config.max_connections;

    if (ws->tickets.cells == NULL && idmap_init(&ws->tickets, most) != 0) {
        return false;
    }
    while (ws->tickets.count >= step_size(ws->tickets.max) ||
           ws->tickets_bytes + bytes > ws->bytes_max / TICKETS_SHARE) {
        struct watch_marks *oldest = watch_marks_first(ws, MARK_KEPT);

        if (oldest == NULL) {
            return false;
        }
        ticket_free(ws, oldest);
    }
    return true;
}

/* Returns NULL if there is no room. */
static struct watch_marks *ticket_new(struct watches *ws, const struct watch_marks *m)
{
    size_t own_bytes =
        sizeof(struct watch_ticket) + m->keys->begin.len + m->keys->end.len;
    size_t bytes = own_bytes + sizeof(struct watch_cut) + m->watch->relay->pos.len;
    struct watch_ticket *t;

    if (!tickets_evict(ws, bytes)) {
        return NULL;
    }
    t = kv_mem_zalloc(own_bytes);
    if (t == NULL || idmap_add(&ws->tickets, id_of(m), t) != 0) {
        kv_mem_free(t);
        return NULL;
    }
    watch_node_copy(m->keys, (uint8_t *)(t + 1), &t->keys);
    t->marks = (struct watch_marks){
        .id = id_of(m), .keys = &t->keys, .begun_count = m->begun_count};
    t->bytes = bytes;
    ws->tickets_bytes += bytes;
    return &t->marks;
}

void watch_ticket_keep(struct watches *ws, struct watch_marks *ticket,
                       const struct watch_cut *cut)
{
    struct watch_ticket *t = (struct watch_ticket *)ticket;
    struct watch_cut *copy = NULL;

    if (cut != NULL) {
        copy = watch_cut_of_token(ws->node, buf_bytes(&cut->token));
    }
    if (copy != NULL) {
        copy->last_group = cut->last_group;
    }
    watch_cut_release(&ticket->cut);
    ticket->cut = copy;
    ticket->is_reading = false;
    t->has_new_cut = true;
    t->kept_ms = ws->node->now_ms;
    watch_mark_move(ws, ticket, MARK_KEPT);
}

bool watch_ticket_redeem(struct watches *ws, struct watch_marks *m, struct kv_bytes pos,
                         struct kv_bytes target)
{
    uint64_t rev = token_rev(target, NODE_META_GROUP);
    uint64_t waited_ms = KV_MIN((rev & 0xff) * TICKET_WAITED_UNIT_MS,
                                (uint64_t)MARK_OVERDUE_MS - TICKET_FIRST_ATTEMPT_MS);
    struct watch_marks *t;

    if (rev == 0) {
        return false;
    }
    m->serial = rev >> 8;
    t = watch_ticket_find(ws, id_of(m));
    if (t == NULL) {
        m->overdue_ms = ws->node->now_ms + MARK_OVERDUE_MS - waited_ms;
        return true;
    }
    m->begun_count = t->begun_count;
    m->overdue_ms = t->overdue_ms;
    if (t->list == MARK_RUNNING) {
        watch_mark_move(ws, m, MARK_RUNNING);
    } else if (t->cut != NULL && watch_cut_fits(ws, t->cut, m->watch, pos)) {
        m->cut = t->cut;
        m->cut->refs++;
        if (((struct watch_ticket *)t)->has_new_cut) {
            m->overdue_ms = 0;
        }
    } else {
        watch_cut_release(&t->cut);
    }
    return true;
}

/* Makes the ticket wait for what the watch waits for. */
static void ticket_update(struct watches *ws, struct watch_marks *t,
                          const struct watch_marks *m)
{
    t->overdue_ms = m->overdue_ms;
    if (m->cut != NULL) {
        watch_ticket_keep(ws, t, m->cut);
        ((struct watch_ticket *)t)->has_new_cut = false;
    } else if (t->cut == NULL && !t->is_reading &&
               (t->list == MARK_UNLISTED || t->list == MARK_KEPT)) {
        watch_mark_move(ws, t,
                        m->watch->scope == WATCH_SLOT ? MARK_TO_READ
                        : m->list == MARK_RUNNING     ? MARK_RUNNING
                                                      : MARK_WAITING);
    }
}

struct kv_bytes watch_ticket_issue(struct watches *ws, struct watch *w,
                                   uint8_t space[TOKEN_ONE_BYTES_MAX])
{
    struct watch_marks *m = w->marks, *t;
    struct node *n = ws->node;
    uint64_t waited_ms;

    if (m->cut != NULL && m->has_advanced) { /* Any node can continue toward it. */
        watch_ticket_drop(ws, m);
        return watch_mark_goal(w);
    }
    if (m->serial == 0) {
        m->serial = n->env->ops->random(n->env) >> 9 | 1;
    }
    if (m->overdue_ms == 0) {
        m->overdue_ms = n->now_ms + MARK_OVERDUE_MS;
    }
    t = watch_ticket_find(ws, id_of(m));
    if (t == NULL) {
        t = ticket_new(ws, m);
    }
    if (t != NULL) {
        ticket_update(ws, t, m);
    }
    waited_ms =
        KV_MIN(n->now_ms + MARK_OVERDUE_MS - m->overdue_ms, (uint64_t)MARK_OVERDUE_MS);
    return kv_bytes(
        space, token_make(bootstrap_cluster(n), NODE_META_GROUP,
                          m->serial << 8 | waited_ms / TICKET_WAITED_UNIT_MS, space));
}

void watch_ticket_drop(struct watches *ws, struct watch_marks *m)
{
    struct watch_marks *t = m->serial != 0 ? watch_ticket_find(ws, id_of(m)) : NULL;

    if (t != NULL) {
        ticket_free(ws, t);
    }
    m->serial = 0;
}

void watch_tickets_expire(struct watches *ws)
{
    struct watch_marks *t;

    while ((t = watch_marks_first(ws, MARK_KEPT)) != NULL &&
           ((struct watch_ticket *)t)->kept_ms + TICKET_KEEP_MS <= ws->node->now_ms) {
        ticket_free(ws, t);
    }
}

void watch_tickets_close(struct watches *ws)
{
    uint32_t cursor = 0;
    struct watch_marks *t;

    while (ws->tickets.count > 0 && (t = idmap_next(&ws->tickets, &cursor)) != NULL) {
        watch_cut_release(&t->cut);
        kv_mem_free(t);
    }
    idmap_close(&ws->tickets);
}
