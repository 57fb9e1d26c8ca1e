/* server/request/conn.c - clients' connections: messages in, replies out, all bounded.
 *
 * On the client port, the first byte selects the protocol; the first line if it may be
 * an HTTP request. conn_rpc.c, server/redis/ and server/http/ interpret the bytes.
 * conn_input.c has the input. */
#include "server/request/conn_internal.h"

#include <stdio.h>

#include "common/base/err.h"
#include "server/cluster/leader_cache.h"
#include "server/request/request_stats.h"

/* ---- life ---- */

int conns_new(const struct conn_protocol *resp, const struct conn_protocol *http,
              const struct conn_protocol *monitoring, uint32_t connections_max,
              size_t memory_bytes_max, struct conns **out)
{
    struct conns *cs = kv_mem_zalloc(sizeof(*cs));

    if (cs == NULL) {
        return KV_ENOMEM;
    }
    if (idmap_init(&cs->table, connections_max + CONN_EXCESS_MAX) != 0) {
        kv_mem_free(cs);
        return KV_ENOMEM;
    }
    cs->resp = resp;
    cs->http = http;
    cs->monitoring = monitoring;
    buf_init(&cs->response, KV_RESPONSE_BYTES_MAX);
    cs->input_bytes_max = memory_bytes_max / 2;
    cs->output_bytes_max = memory_bytes_max - memory_bytes_max / 2;
    *out = cs;
    return 0;
}

/* Gives a conn's buffers back. */
static void conn_release(struct conns *cs, struct conn *c)
{
    if (c->protocol->close != NULL) {
        c->protocol->close(c->session);
    }
    principal_release(c->principal);
    cs->stats.input_bytes -= c->in.cap + c->rest.cap;
    buf_close(&c->in);
    buf_close(&c->rest);
    buf_close(&c->out);
    c->magic = 0;
    kv_mem_free(c);
}

static void port_free(struct conns *cs)
{
    uint32_t cursor = 0;
    struct conn *c;

    while ((c = idmap_next(&cs->table, &cursor)) != NULL) {
        principal_closed(c->principal);
        conn_release(cs, c);
    }
    idmap_close(&cs->table);
    buf_close(&cs->response);
    while (cs->spare_count > 0) {
        buf_close(&cs->spare[--cs->spare_count]);
    }
    kv_mem_free(cs);
}

void conns_free(struct conns *cs)
{
    for (struct conns *next; cs != NULL; cs = next) {
        next = cs->next;
        port_free(cs);
    }
}

/* ---- lists ---- */

static void excess_end(struct conns *cs, const struct conn *c)
{
    uint32_t i = 0;

    while (cs->excess[i] != c) {
        i++;
    }
    memmove((void *)&cs->excess[i], (void *)&cs->excess[i + 1],
            (--cs->excess_count - i) * sizeof(struct conn *));
}

/* `sent` bytes were added to the conn's output, after which `queued` are unread. */
static void slow_set(struct conns *cs, struct conn *c, size_t sent, size_t queued)
{
    if (!c->is_slow || queued < c->queued + sent) {
        c->read_ms = c->node->now_ms;
    }
    cs->stats.output_bytes = cs->stats.output_bytes - c->queued + queued;
    c->queued = queued;
    if (queued > 0 && !c->is_slow) {
        c->is_slow = true;
        c->prev_slow = NULL;
        c->next_slow = cs->slow;
        if (cs->slow != NULL) {
            cs->slow->prev_slow = c;
        }
        cs->slow = c;
        cs->slow_count++;
    } else if (queued == 0 && c->is_slow) {
        c->is_slow = false;
        if (c->prev_slow == NULL) {
            cs->slow = c->next_slow;
        } else {
            c->prev_slow->next_slow = c->next_slow;
        }
        if (c->next_slow != NULL) {
            c->next_slow->prev_slow = c->prev_slow;
        }
        cs->slow_count--;
    }
}

/* Takes the conn out of everything and frees it. */
static void conn_forget(struct conns *cs, struct conn *c)
{
    struct conn **at = &cs->dirty;

    principal_closed(c->principal);
    if (c->is_dirty) {
        while (*at != c) {
            at = &(*at)->next_dirty;
        }
        *at = c->next_dirty;
    }
    partial_end(cs, c);
    deferred_end(cs, c);
    slow_set(cs, c, 0, 0);
    cs->stats.paused -= c->is_paused ? 1 : 0;
    c->node->pause.late_conns -= c->is_late;
    if (c->is_excess) {
        excess_end(cs, c);
    } else {
        cs->stats.open--;
    }
    KV_ASSERT(idmap_remove(&cs->table, c->id) == c);
    conn_release(cs, c);
}

/* ---- output ---- */

/* What does not fit beside the unread output gets BUSY, which is small; a client that
 * reads, but not as fast as we serve, is not cut off. */
struct buf *conn_out(struct conns *cs, struct conn *c)
{
    size_t unread =
        KV_MIN(c->queued, (size_t)(CONN_OUTPUT_BYTES_MAX - CONN_OUTPUT_LEAST));

    conn_mark(cs, c);
    if (c->out.data == NULL && cs->spare_count > 0) {
        c->out = cs->spare[--cs->spare_count];
    }
    c->out.max = KV_MAX(c->out.cap, CONN_OUTPUT_BYTES_MAX - unread);
    return &c->out;
}

static void conn_out_release(struct conns *cs, struct conn *c)
{
    if (c->out.data != NULL && c->out.cap <= CONN_SPARE_BYTES_MAX &&
        cs->spare_count < CONN_SPARE_BUFS) {
        buf_reset(&c->out);
        cs->spare[cs->spare_count++] = c->out;
        buf_init(&c->out, CONN_OUTPUT_BYTES_MAX);
    } else {
        buf_close(&c->out);
    }
}

struct buf *conn_resp_out(struct node *n, uint64_t conn)
{
    struct conn *c = conn_find(n, conn);

    c->used_at = ++c->conns->uses;
    return conn_out(c->conns, c);
}

size_t conn_resp_unread(const struct node *n, uint64_t conn, bool *out_is_tight)
{
    const struct conn *c = conn_find(n, conn);
    const struct conns *cs = c->conns;

    *out_is_tight = c->queued > 0 && cs->stats.output_bytes > cs->output_bytes_max / 2;
    return c->queued + c->out.len;
}

/* A deferred conn resumes from its queue, without a scan of all conns. */
static bool is_resumable(const struct conn *c)
{
    return c->is_paused && !c->is_deferred && conn_has_room(c);
}

void conn_resp_go_on(struct node *n, uint64_t conn)
{
    const struct conn *c = conn_find(n, conn);

    c->conns->resumable += is_resumable(c);
}

void conn_finish(struct node *n, uint64_t conn, bool is_slow)
{
    struct conn *c = conn_find(n, conn);

    c->is_closing = true;
    conn_out(c->conns, c)->error = is_slow ? KV_EBUSY : c->out.error;
}

void conns_finish_all(struct node *n)
{
    uint32_t cursor = 0;
    const struct conn *c;

    while ((c = idmap_next(&n->conns->table, &cursor)) != NULL) {
        conn_finish(n, c->id, false);
    }
}

void conn_reauthorize(struct node *n, uint64_t conn)
{
    const struct conn *c = conn == 0 ? NULL : idmap_find(&n->conns->table, conn);

    if (c == NULL) {
        return;
    }
    if (c->protocol->reauthorize != NULL) {
        c->protocol->reauthorize(c->session);
    }
    n->hooks->permissions_changed(n, conn, c->principal);
    conn_resp_go_on(n, conn);
}

struct buf *conn_reply_begin(struct node *n, const struct request *req)
{
    struct conn *c = idmap_find(&n->conns->table, req->conn);

    if (c == NULL) {
        return NULL;
    }
    KV_ASSERT(c->magic == CONN_MAGIC);
    return c->protocol->reply != NULL ? &n->conns->response : conn_out(n->conns, c);
}

bool conn_reply_has_room(const struct node *n, const struct request *req)
{
    const struct conns *cs = n->conns;
    const struct conn *c = idmap_find(&cs->table, req->conn);
    uint64_t unread; /* Of now; c->queued is what there was before the last writing. */

    if (c == NULL) {
        return false;
    }
    unread = n->env->ops->conn_queued(n->env, c->id);
    if (req->priority == PRIORITY_URGENT && (priority_is_of_lease(req->rpc.method) ||
                                             unread + c->out.len < CONN_OUTPUT_LEAST)) {
        return true; /* Small; or whatever other clients leave unread. */
    }
    return unread + c->out.len + KV_RESPONSE_BYTES_MAX <= CONN_OUTPUT_BYTES_MAX &&
           (unread == 0 || cs->stats.output_bytes <= cs->output_bytes_max / 2);
}

static size_t output_used_bytes(const struct node *n)
{
    const struct conns *cs = n->conns;
    size_t unread = cs->stats.output_bytes;

    /* Partly written buffers may take twice the limit for unread output. */
    if (unread > 0 && n->env->ops->conns_held != NULL) {
        unread = KV_MAX(unread, (size_t)n->env->ops->conns_held(n->env) / 2);
    }
    return unread + cs->turn_bytes;
}

bool conn_output_is_exceeded(const struct node *n)
{
    return output_used_bytes(n) > n->conns->output_bytes_max;
}

/* A conn that has unread output gets more only up to half of the memory, so a single
 * one reaches this limit only with one large reply. */
size_t conn_output_room(const struct node *n)
{
    const struct conns *cs = n->conns;

    return output_used_bytes(n) + cs->held_bytes > cs->output_bytes_max / 4 * 3
               ? CONN_OUTPUT_SMALL_BYTES
               : SIZE_MAX;
}

void conn_output_add(struct node *n, size_t bytes)
{
    n->conns->turn_bytes += bytes;
}

void conn_output_hold(struct node *n, int64_t bytes)
{
    n->conns->held_bytes += (size_t)bytes;
}

struct buf *conn_notify_begin(struct node *n, uint64_t conn)
{
    struct conns *cs = n->conns;
    struct conn *c = idmap_find(&cs->table, conn);

    /* A paused conn must drain far enough to resume. */
    if (c == NULL || c->is_closing ||
        c->queued + c->out.len > CONN_OUTPUT_PAUSE_BYTES ||
        (c->is_paused && c->queued > CONN_OUTPUT_PAUSE_BYTES / 2) ||
        (c->queued > 0 && cs->stats.output_bytes > cs->output_bytes_max / 2)) {
        return NULL;
    }
    c->is_notified = true;
    return c->protocol->notify != NULL ? c->protocol->notify(c->session)
                                       : conn_out(cs, c);
}

void conn_reply_end(struct node *n, const struct request *req, int code)
{
    struct conns *cs = n->conns;
    struct conn *c = idmap_find(&cs->table, req->conn);
    uint64_t now_us = node_clock_us(n);

    request_stats_add(n->request_stats, req->rpc.method, code,
                      now_us > req->begin_us ? now_us - req->begin_us : 0);
    if (c == NULL) {
        return;
    }
    KV_ASSERT(c->inflight > 0);
    c->inflight--;
    if (c->protocol->reply != NULL) {
        c->protocol->reply(c->session, req, buf_bytes(&cs->response));
        if (cs->response.cap > CONN_SPARE_BYTES_MAX) {
            buf_close(&cs->response);
        }
        buf_reset(&cs->response);
    }
    if (is_resumable(c) && !c->is_closing) {
        cs->resumable++;
    }
}

/* ---- events ---- */

static void conn_init(struct node *n, struct conns *cs, struct conn *c, uint64_t id)
{
    c->magic = CONN_MAGIC;
    c->id = id;
    c->node = n;
    c->conns = cs;
    conn_rpc_init(&c->rpc);
    buf_init(&c->in, KV_REQUEST_BYTES_MAX + CONN_STALE_BYTES_MAX);
    buf_init(&c->rest, CONN_STALE_BYTES_MAX);
    buf_init(&c->out, CONN_OUTPUT_BYTES_MAX);
    KV_ASSERT(idmap_add(&cs->table, id, c) == 0);
}

/* Closes the least recently used connection if `newest` exceeds the limit. Connections
 * with unread output are spared; if all others have some, `newest` is refused. */
static void monitoring_evict(struct node *n, struct conn *newest)
{
    struct conn *c, *oldest = newest;
    uint32_t count = 0, cursor = 0;

    while ((c = idmap_next(&newest->conns->table, &cursor)) != NULL) {
        count += !c->is_closing;
        if (!c->is_closing && c->used_at < oldest->used_at &&
            n->env->ops->conn_queued(n->env, c->id) == 0) {
            oldest = c;
        }
    }
    if (count <= CONN_MONITORING_MAX) {
        return;
    }
    if (oldest == newest) {
        newest->protocol->refuse(newest->session, KV_EBUSY, "");
    }
    conn_finish(n, oldest->id, false);
}

/* The port needs no memory limit of its own: it has few connections, and the input and
 * output of each are bounded. */
static bool monitoring_open(struct node *n, uint64_t id, const struct env_from *from)
{
    const struct conn_protocol *protocol = n->conns->monitoring;
    struct conns *cs = n->conns->next;
    struct conn *c;

    if (cs == NULL) {
        if (conns_new(NULL, NULL, NULL, CONN_MONITORING_MAX, SIZE_MAX, &cs) != 0) {
            return false;
        }
        cs->is_monitoring = true;
        n->conns->next = cs;
    }
    c = cs->table.count < cs->table.max ? kv_mem_zalloc(sizeof(*c)) : NULL;
    if (c == NULL || (c->session = protocol->accept(n, id, from)) == NULL) {
        kv_mem_free(c);
        return false;
    }
    conn_init(n, cs, c, id);
    c->protocol = protocol;
    c->has_spoken = true;
    c->used_at = ++cs->uses;
    cs->stats.open++;
    monitoring_evict(n, c);
    return true;
}

bool conn_open(struct node *n, uint64_t id, const struct env_from *from)
{
    struct conns *cs = n->conns;
    bool is_excess = cs->stats.open >= cs->table.max - CONN_EXCESS_MAX;
    struct conn *c = NULL;

    if (from != NULL && from->is_monitoring) {
        return monitoring_open(n, id, from);
    }
    if (!is_excess || cs->excess_count < CONN_EXCESS_MAX) {
        c = kv_mem_zalloc(sizeof(*c));
    }
    if (c != NULL && n->auth != NULL && !is_excess &&
        (c->principal = principal_new(n, id, from)) == NULL) {
        kv_mem_free(c);
        c = NULL;
    }
    if (c == NULL || is_excess) {
        cs->stats.refused++;
        node_log(n, LOG_WARN, "conn=%llu node=%u refused=too_many open=%u%s",
                 (unsigned long long)id, n->config.id, cs->stats.open,
                 is_excess ? " next=\"raise --max-connections\"" : "");
    }
    if (c == NULL) {
        return false;
    }
    conn_init(n, cs, c, id);
    c->protocol = &conn_rpc_protocol;
    c->session = c;
    conn_late_open(n, c);
    if (is_excess) {
        c->is_excess = true;
        c->partial_ms = n->now_ms;
        cs->excess[cs->excess_count++] = c;
        return true;
    }
    cs->stats.accepted++;
    cs->stats.open++;
    return true;
}

void conn_closed(struct node *n, uint64_t id)
{
    struct conn *c = conn_find(n, id);

    if (c != NULL) {
        n->hooks->conn_closed(n, id);
        leader_cache_conn_closed(n, id);
        conn_forget(c->conns, c);
    }
}

bool conn_is_open(const struct node *n, uint64_t id)
{
    return idmap_find(&n->conns->table, id) != NULL;
}

/* Ends a conn from our side. */
static void conn_end(struct node *n, struct conn *c, bool now)
{
    n->env->ops->conn_close(n->env, c->id, now);
    n->hooks->conn_closed(n, c->id);
    leader_cache_conn_closed(n, c->id);
    conn_forget(c->conns, c);
}

/* Sends a conn's replies of this turn. False: the conn is gone. */
static bool conn_send(struct node *n, struct conn *c)
{
    struct conns *cs = c->conns;
    int rc = c->out.error;

    if (rc == 0 && c->out.len > 0) {
        cs->stats.bytes_out += c->out.len;
        rc = n->env->ops->conn_send(n->env, c->id, buf_bytes(&c->out));
        slow_set(cs, c, c->out.len, (size_t)n->env->ops->conn_queued(n->env, c->id));
    }
    if (rc == KV_ECLOSED) { /* The client has disconnected. */
        conn_end(n, c, true);
        return false;
    }
    if (rc != 0 || c->queued > CONN_OUTPUT_BYTES_MAX) {
        cs->stats.closed_slow++;
        node_log(n, cs->is_monitoring ? LOG_DEBUG : LOG_WARN,
                 "conn=%llu node=%u closed=slow_reader queued=%zu",
                 (unsigned long long)c->id, n->config.id, c->queued + c->out.len);
        conn_end(n, c, true);
        return false;
    }
    conn_out_release(cs, c);
    if (c->is_closing) {
        conn_end(n, c, false);
        return false;
    }
    if (c->protocol->drained != NULL) {
        c->protocol->drained(c->session);
    }
    if (c->is_late) { /* Before the client can react to these replies. */
        conn_late_look(n, c);
    }
    /* A watch that is behind refills the output in the turn in which the conn resumes.
     * Pausing before input arrives would then keep its requests unread for ever. */
    if (!c->protocol->pauses_on_input && !c->is_notified && conn_is_full(c)) {
        conn_pause(n, c);
        cs->look_ms = KV_MIN(cs->look_ms, n->now_ms + 1); /* It may all be gone then. */
    } else if (is_resumable(c)) { /* conns_look() skips a conn without unread output. */
        cs->resumable++;
    }
    c->is_notified = false;
    return true;
}

void conns_flush(struct node *n)
{
    for (struct conns *cs = n->conns; cs != NULL; cs = cs->next) {
        while (cs->dirty != NULL) {
            struct conn *c = cs->dirty;

            cs->dirty = c->next_dirty;
            c->is_dirty = false;
            (void)conn_send(n, c);
        }
        cs->budget.spent_us = 0;
        cs->turn_bytes = 0;
    }
}

/* ---- time ---- */

/* Looks how much the slow readers have taken; frees memory if that is needed. */
static void conns_look(struct node *n, struct conns *cs)
{
    struct conn *c = cs->slow, *worst = NULL, *stalled = NULL;

    while (c != NULL) {
        struct conn *next = c->next_slow;

        slow_set(cs, c, 0, (size_t)n->env->ops->conn_queued(n->env, c->id));
        if (is_resumable(c)) {
            cs->resumable++;
        }
        if (c->protocol->drained != NULL) {
            c->protocol->drained(c->session);
        }
        worst = c->is_slow && (worst == NULL || c->queued > worst->queued) ? c : worst;
        if (c->is_slow && n->now_ms >= c->read_ms + CONN_STALLED_MS &&
            (stalled == NULL || c->queued > stalled->queued)) {
            stalled = c;
        }
        c = next;
    }
    /* Only output that cannot wait exceeds the limit by more than one reply: replies to
     * writes, and Pub/Sub. */
    if (stalled != NULL || worst == NULL ||
        cs->stats.output_bytes <=
            cs->output_bytes_max +
                KV_MIN(worst->queued, (size_t)CONN_REPLY_BYTES_MAX)) {
        worst = conn_output_room(n) == SIZE_MAX ? NULL : stalled;
    }
    if (worst != NULL && !cs->is_monitoring) {
        cs->stats.closed_slow++;
        node_log(n, LOG_WARN, "conn=%llu node=%u closed=slow_reader queued=%zu all=%zu",
                 (unsigned long long)worst->id, n->config.id, worst->queued,
                 cs->stats.output_bytes);
        conn_end(n, worst, true);
    }
}

static void port_tick(struct node *n, struct conns *cs)
{
    while (partial_oldest(cs) != NULL &&
           n->now_ms >= partial_oldest(cs)->partial_ms + CONN_PARTIAL_MS_MAX) {
        struct conn *c = partial_oldest(cs);

        /* The node has stopped reading, so the client is not to blame. But half a
         * message takes memory from others: it may stay only while there is enough. */
        if (c->is_paused && cs->stats.input_bytes <= cs->input_bytes_max / 2) {
            partial_end(cs, c);
            partial_begin(n, c);
            continue;
        }
        cs->stats.closed_slow++;
        node_log(n, LOG_INFO, "conn=%llu node=%u closed=slow_sender bytes=%u",
                 (unsigned long long)c->id, n->config.id, conn_rpc_seen(&c->rpc));
        partial_end(cs, c);
        c->protocol->refuse(c->session, KV_ETIMEOUT,
                            "the request did not arrive completely within 30 s");
        conn_finish(n, c->id, false);
    }
    while (cs->excess_count > 0 &&
           n->now_ms >= cs->excess[0]->partial_ms + CONN_EXCESS_MS) {
        conn_end(n, cs->excess[0], true);
    }
    if (cs->slow != NULL && n->now_ms >= cs->look_ms) {
        cs->look_ms = n->now_ms + CONN_LOOK_MS;
        conns_look(n, cs);
    }
}

/* Closes what is too slow, looks after paused ones. */
void conns_tick(struct node *n)
{
    for (struct conns *cs = n->conns; cs != NULL; cs = cs->next) {
        port_tick(n, cs);
    }
    conns_late_tick(n);
}

static uint64_t port_deadline_ms(const struct conns *cs)
{
    uint64_t first = UINT64_MAX;

    if (cs->resumable > 0 || !dlist_is_empty(&cs->deferred)) {
        return 0;
    }
    if (partial_oldest(cs) != NULL) {
        first = partial_oldest(cs)->partial_ms + CONN_PARTIAL_MS_MAX;
    }
    if (cs->excess_count > 0) {
        first = KV_MIN(first, cs->excess[0]->partial_ms + CONN_EXCESS_MS);
    }
    return cs->slow != NULL ? KV_MIN(first, cs->look_ms) : first;
}

/* When conns_tick() has something to do; UINT64_MAX when nothing. */
uint64_t conns_deadline_ms(const struct node *n)
{
    const struct conns *cs = n->conns;
    uint64_t first = port_deadline_ms(cs);

    if (n->pause.late_conns > 0) {
        first = KV_MIN(first, cs->late_look_ms);
    }
    return cs->next != NULL ? KV_MIN(first, port_deadline_ms(cs->next)) : first;
}

void conns_stats_get(const struct conns *cs, struct conns_stats *out)
{
    *out = cs->stats;
}

/* ---- accounts ---- */

struct inflight_sum {
    const struct conns *cs;
    uint32_t count;
};

static void inflight_add(const struct request *req, void *ctx)
{
    struct inflight_sum *sum = ctx;

    sum->count +=
        req->origin == REQ_FROM_CONN && idmap_find(&sum->cs->table, req->conn) != NULL;
}

/* Messages at hand, oldest first; none is too old. */
static uint32_t partial_check(const struct conns *cs, uint64_t now_ms)
{
    uint64_t last_ms = 0;
    uint32_t count = 0;

    for (const struct conn *c = partial_oldest(cs); c != NULL;
         c = DLIST_ITEM(c->partial_link.next, struct conn, partial_link)) {
        KV_ASSERT(c->is_partial && c->partial_ms >= last_ms);
        KV_ASSERT(now_ms <= c->partial_ms + CONN_PARTIAL_MS_MAX);
        last_ms = c->partial_ms;
        count++;
    }
    return count;
}

static void port_check(const struct node *n, const struct conns *cs, uint64_t now_ms,
                       bool is_quiet)
{
    struct inflight_sum under_way = {.cs = cs};
    struct conns_stats sum = {0};
    uint32_t slow = 0, partial = 0, late = 0, inflight = 0, cursor = 0;
    const struct conn *c;

    while ((c = idmap_next(&cs->table, &cursor)) != NULL) {
        sum.open += !c->is_excess;
        sum.paused += c->is_paused;
        sum.input_bytes += c->in.cap + c->rest.cap;
        sum.output_bytes += c->queued;
        slow += c->is_slow;
        partial += c->is_partial;
        late += c->is_late;
        KV_ASSERT(!c->is_dirty && c->out.len == 0); /* All answers have gone out. */
        KV_ASSERT_IMPLIES(c->is_paused && conn_has_room(c),
                          c->is_deferred || cs->resumable > 0);
        inflight += c->inflight;
    }
    idmap_check(&cs->table);
    request_pool_each(n->requests, inflight_add, &under_way);
    KV_ASSERT(sum.open == cs->stats.open);
    KV_ASSERT(sum.paused == cs->stats.paused);
    KV_ASSERT(sum.input_bytes == cs->stats.input_bytes);
    KV_ASSERT(sum.output_bytes == cs->stats.output_bytes);
    KV_ASSERT(slow == cs->slow_count);
    KV_ASSERT(late == (cs->is_monitoring ? 0 : n->pause.late_conns));
    KV_ASSERT(partial == partial_check(cs, now_ms));
    KV_ASSERT(inflight == under_way.count);
    KV_ASSERT_IMPLIES(is_quiet, sum.open == 0 && cs->held_bytes == 0);
}

void conns_check(const struct node *n, uint64_t now_ms, bool is_quiet)
{
    for (const struct conns *cs = n->conns; cs != NULL; cs = cs->next) {
        port_check(n, cs, now_ms, is_quiet);
    }
}
