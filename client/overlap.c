/* client/overlap.c - sendings that stay open while their call asks another node.
 *
 * A node that has not answered within its share of the deadline may only be slow. A
 * copy of the call, its earlier sending, then takes the call's place on that
 * connection. It has no timer and no bytes of its own, and ends with the call at the
 * latest. call.c decides what its response means. */
#include "client/client.h"

#include <stdlib.h>

#include "client/share.h"

bool kv_overlap_keep(struct kv_call *call)
{
    struct kv_call *earlier;

    KV_ASSERT(call->phase == CALL_SENT);
    /* A node is expected to be silent during a wait, which the next sending ends. */
    if (call->hook != NULL || call->request.options.wait_ms != 0 || call->is_checking ||
        call->conn->is_spare) {
        return false;
    }
    earlier = kv_mem_zalloc(sizeof *earlier);
    if (earlier == NULL) {
        return false;
    }
    *earlier = *call;
    earlier->parent = call;
    earlier->is_copy = true;
    call_link_append(&call->link, &earlier->link);
    call_link_remove(&call->link);
    call->socket->slots[call->msgid % CONN_INFLIGHT_MAX] = earlier;
    call->earlier = earlier;
    call->conn = NULL;
    call->phase = CALL_WAITING;
    return true;
}

struct kv_call *kv_overlap_free(struct kv_call *earlier)
{
    struct kv_call *call = earlier->parent, *at = call;

    KV_ASSERT(earlier->conn == NULL);
    while (at->earlier != earlier) {
        at = at->earlier;
    }
    at->earlier = earlier->earlier;
    kv_mem_free(earlier);
    return call;
}

void kv_overlap_end(struct kv_call *call, uint32_t patience_ms)
{
    while (call->earlier != NULL) {
        struct kv_call *earlier = call->earlier;
        struct kv_conn *conn = earlier->conn;

        kv_call_detach(earlier);
        kv_conn_drop_page(conn, earlier);
        kv_conn_settle(conn);
        /* A silent connection closes after its last call, which may be a long wait. */
        if (earlier->sent_at <= call->sent_at &&
            (!conn->is_suspect || call->client->endpoints_count == 1)) {
            kv_health_reconnect(earlier, patience_ms);
        }
        (void)kv_overlap_free(earlier);
    }
}

struct kv_conn *kv_overlap_spare(struct kv_conn *conn)
{
    const struct kv_conn *socket = conn->via != NULL ? conn->via->socket : conn;
    struct kv_client *c = conn->client;
    struct kv_conn *spare = conn->spare;

    if (spare == NULL && !conn->is_spare && c->conns_count < CLIENT_CONNS_MAX) {
        spare = kv_conn_new(c, c->conns_count, conn->host,
                            (uint32_t)strtoul(conn->port, NULL, 10));
        if (spare == NULL) {
            return NULL;
        }
        spare->is_spare = spare->is_retired = spare->is_separate = true;
        c->conns[c->conns_count++] = conn->spare = spare;
    }
    /* It tries the name's later addresses first, each once. */
    if (spare != NULL && spare->state == CONN_IDLE && !kv_conn_has_untried(spare)) {
        memcpy(spare->addrs, socket->addrs, sizeof spare->addrs);
        spare->addrs_count = socket->addrs_count;
        spare->addr_next = KV_MAX(socket->addr_after, spare->addr_after);
        spare->addr_after = 0;
    }
    return spare;
}

/* Returns a connection that the call has not left and can wait for, or NULL. */
static struct kv_conn *unasked_find(const struct kv_call *call)
{
    const struct kv_client *c = call->client;

    for (uint32_t i = 0; i < kv_route_candidates_count(c); i++) {
        struct kv_conn *conn = kv_route_candidate(c, i);

        if (!kv_call_has_left(call, conn) && conn != call->avoid &&
            conn->failures == 0 && !conn->is_suspect && !conn->is_retired &&
            (conn->is_endpoint || conn->state == CONN_OPEN)) {
            return conn;
        }
    }
    return NULL;
}

struct kv_conn *kv_overlap_route(const struct kv_call *call, struct kv_conn *picked)
{
    /* After a refusal, cut_off.c has chosen among the open connections. */
    if (picked != NULL && picked != call->hint && call->return_at == 0 &&
        kv_call_has_left(call, picked)) {
        struct kv_conn *other = unasked_find(call);

        if (other != NULL) {
            return other;
        }
    }
    for (const struct kv_call *e = call->earlier; e != NULL; e = e->earlier) {
        struct kv_conn *conn = e->conn;
        struct kv_conn *spare;

        if ((picked != NULL && picked != conn) || !conn->is_endpoint ||
            !(conn->is_suspect || kv_route_is_balanced(conn))) {
            continue;
        }
        spare = kv_overlap_spare(conn);
        if (spare != NULL) {
            return spare;
        }
    }
    return picked;
}
