/* server/uv/uv_handshake.c - detects TLS, schedules handshakes, decrypts records. */
#include "server/uv/uv_handshake.h"

#include <netinet/in.h>
#include <netinet/tcp.h>

#include "common/base/arena.h"
#include "common/base/err.h"
#include "server/uv/uv_env.h"

_Static_assert((int)UV_NET_LINKS_OUT_MAX <= (int)UV_HANDSHAKE_SLOTS,
               "every outgoing link has a handshake slot");
_Static_assert((int)UV_HANDSHAKE_PEER_SLOTS < (int)UV_NET_LINKS_IN_MAX,
               "pending handshakes leave sockets for established links");
_Static_assert((int)UV_NET_MONITORING_MAX <= (int)UV_HANDSHAKE_SLOTS,
               "every socket of the monitoring port has a handshake slot");

static void log_refusal(const struct uv_sock *s, const char *why)
{
    const char *port = uv_sock_is_link(s)          ? "peer"
                       : s->kind == UV_SOCK_CLIENT ? "client"
                                                   : "http";

    uv_tls_refused(&s->net->e->tls, port, s->stream.fd, why);
    if (s->kind == UV_SOCK_LINK_OUT && s->net->e->node != NULL) {
        node_link_denied(s->net->e->node, s->id);
    }
}

/* ---- handshake slots ---- */

static struct uv_handshake *slots_of(const struct uv_handshakes *all, uint32_t kind)
{
    return &all->slots[(size_t)kind * UV_HANDSHAKE_SLOTS];
}

static void slot_acquire(struct uv_handshakes *all, struct uv_sock *s)
{
    struct uv_handshake *slot = slots_of(all, s->kind);

    KV_ASSERT(all->counts[s->kind] < UV_HANDSHAKE_SLOTS);
    while (slot->sock != NULL) {
        slot++;
    }
    *slot = (struct uv_handshake){.sock = s, .silent_ms = uv_env_now_ms(all->e)};
    buf_init(&slot->in, STREAM_READ_BYTES);
    if (all->counts[s->kind]++ == 0 && s->kind == UV_SOCK_CLIENT) {
        all->grace_until_ms =
            slot->silent_ms + UV_HANDSHAKE_GRACE_MS; /* A burst may be starting. */
    }
    s->handshake = slot;
}

void uv_handshake_leave(struct uv_sock *s)
{
    if (s->handshake != NULL) {
        uv_handshake_worker_forget(&s->net->e->handshakes.steps, s);
        buf_close(&s->handshake->in);
        *s->handshake = (struct uv_handshake){0};
        s->handshake = NULL;
        s->net->e->handshakes.counts[s->kind]--;
    }
}

/* Ends the handshake phase and reports the connection to the node. */
static void admit(struct uv_sock *s)
{
    uv_handshake_leave(s);
    if (!s->writing) {
        uv_sock_deadline(s, 0);
    }
    s->may_redial = false;
    s->is_wary = s->tls != NULL;
    uv_sock_move(s, UV_SOCK_OPEN);
    uv_sock_open(s);
}

static void evict(struct uv_sock *s)
{
    struct uv_env *e = s->net->e;

    /* A plaintext client may stay idle for a long time, as in a connection pool. */
    if (s->phase == UV_SOCK_LISTENING && s->kind == UV_SOCK_CLIENT &&
        e->tls.auth == RPC_AUTH_OPTIONAL && e->node != NULL && !e->halted) {
        admit(s);
        return;
    }
    if (s->phase == UV_SOCK_SHAKING) {
        e->tls.refusals++;
    }
    s->may_redial = false;
    uv_sock_close(s);
}

static uint64_t stall_limit_ms(const struct uv_net *net, enum uv_sock_kind kind)
{
    struct tcp_info info;
    socklen_t len = sizeof info;

    if (kind != UV_SOCK_CLIENT) {
        return UV_HANDSHAKE_STALL_MS;
    }
    if (uv_env_now_ms(net->e) < net->e->handshakes.grace_until_ms) {
        return UV_HANDSHAKE_GRACE_MS;
    }
    if (!net->clients.open) {
        return UV_HANDSHAKE_STALL_MS;
    }
    if (getsockopt(net->clients.fd, IPPROTO_TCP, TCP_INFO, &info, &len) != 0) {
        return UV_HANDSHAKE_STALL_MS;
    }
    /* For a listening socket, tcpi_unacked is the length of the accept backlog and
     * tcpi_sacked is its limit. */
    if (info.tcpi_unacked < info.tcpi_sacked / 8 * 7) {
        return UV_HANDSHAKE_GRACE_MS;
    }
    return UV_HANDSHAKE_STALL_MS;
}

static uint64_t waited_ms(const struct uv_handshake *slot, uint64_t now_ms)
{
    if (slot->ticket == 0 && !slot->is_stepping && now_ms > slot->silent_ms) {
        return slot->waited_ms + (now_ms - slot->silent_ms);
    }
    return slot->waited_ms;
}

static bool is_stalled(const struct uv_handshake *slot, uint64_t now_ms,
                       uint64_t most_ms)
{
    return waited_ms(slot, now_ms) >= most_ms ||
           slot->steps >= UV_HANDSHAKE_STALL_STEPS;
}

void uv_handshake_overdue(struct uv_sock *s, uint64_t now_ms)
{
    if (s->kind == UV_SOCK_MONITORING) {
        uv_sock_close(s);
    } else if (s->phase == UV_SOCK_SHAKING &&
               !is_stalled(s->handshake, now_ms, UV_HANDSHAKE_MS)) {
        uv_sock_deadline(s, now_ms + UV_HANDSHAKE_MS - waited_ms(s->handshake, now_ms));
    } else {
        evict(s);
    }
}

static void on_retry(uv_timer_t *timer)
{
    const struct uv_handshakes *all = timer->data;

    uv_net_accept_again(&all->e->net);
}

bool uv_handshakes_make_room(struct uv_handshakes *all, enum uv_sock_kind kind,
                             uint32_t max)
{
    uint32_t slots_count =
        kind == UV_SOCK_CLIENT ? UV_HANDSHAKE_SLOTS : UV_HANDSHAKE_PEER_SLOTS;
    bool has_socket = all->e->net.counts[kind] < max;
    uint64_t now_ms = uv_env_now_ms(all->e);
    struct uv_sock *oldest = NULL;
    uint64_t most_ms;

    /* If established connections use all sockets, the caller rejects the new one. */
    if (all->counts[kind] == 0 || (has_socket && all->counts[kind] < slots_count)) {
        return true;
    }
    most_ms = stall_limit_ms(&all->e->net, kind);
    for (uint32_t i = 0; i < UV_HANDSHAKE_SLOTS; i++) {
        const struct uv_handshake *slot = &slots_of(all, kind)[i];

        if (slot->sock != NULL && is_stalled(slot, now_ms, most_ms) &&
            (oldest == NULL || slot->sock->id < oldest->id)) {
            oldest = slot->sock;
        }
    }
    if (oldest != NULL) {
        evict(oldest);
    }
    if (oldest != NULL && has_socket) {
        return true;
    }
    /* The closed socket is free only after libuv's close callback. */
    (void)uv_timer_start(&all->retry, on_retry,
                         oldest != NULL ? 1 : UV_HANDSHAKE_RETRY_MS, 0);
    return false;
}

/* ---- records ---- */

static void records_decrypt(struct uv_sock *s, struct kv_bytes in)
{
    struct uv_tls *t = &s->net->e->tls;
    size_t len = 1;
    int rc = 0;

    while (rc == 0 && len > 0 && s->phase == UV_SOCK_OPEN) {
        size_t mark = s->out.len;

        rc = tls_open(s->tls, &in, t->plain, UV_TLS_PLAIN_BYTES, &len, &s->out);
        if (s->out.len > mark) {
            /* Disconnect a peer that provokes TLS messages without reading them. */
            if (rc == 0 && s->writing) {
                rc = KV_ECLOSED;
            }
            uv_sock_wrote(s, mark);
        }
        if (rc == 0 && len > 0) {
            uv_sock_deliver(s, kv_bytes(t->plain, len));
        }
    }
    if (rc != 0 && s->kind == UV_SOCK_MONITORING && s->phase == UV_SOCK_OPEN &&
        !s->writing) {
        uv_sock_input_over(s); /* A probe may send close_notify with its request. */
        return;
    }
    if (rc == KV_EDENIED) {
        log_refusal(s, tls_why(s->tls));
    }
    if (rc != 0) {
        uv_sock_close(s);
    }
}

/* ---- handshake steps ---- */

static void step_failed(struct uv_sock *s, size_t mark)
{
    static const char is_plain[] = "it does not speak TLS";
    const char *why = tls_why(s->tls);

    if (!s->may_redial || strncmp(why, is_plain, sizeof is_plain - 1) != 0) {
        log_refusal(s, why[0] != '\0' ? why : "out of memory");
    }
    if (s->kind == UV_SOCK_LINK_OUT) {
        uv_sock_wrote(s, mark);
        uv_sock_close(s);
        return;
    }
    /* Closing now, with unread input, would reset the connection and discard the alert.
     * Flush first, but make the slot eligible for eviction. */
    s->handshake->steps = UV_HANDSHAKE_STALL_STEPS;
    uv_sock_move(s, UV_SOCK_FLUSHING);
    uv_sock_wrote(s, mark);
}

/* Extends the grace period after a completed handshake. In a legitimate burst every
 * client is slow, so evicting them for equally slow new ones would let none finish. */
static void grace_extend(struct uv_handshakes *all)
{
    uint64_t now_ms = uv_env_now_ms(all->e);

    all->grace_until_ms =
        KV_MIN(KV_MAX(all->grace_until_ms, now_ms) + UV_HANDSHAKE_STALL_MS,
               now_ms + UV_HANDSHAKE_GRACE_MS);
}

static void step_finish(struct uv_step *step)
{
    struct uv_sock *s = step->owner;
    struct uv_env *e = s->net->e;
    size_t mark = s->out.len;
    int rc = step->rc;

    s->tls = step->tls;
    s->handshake->is_stepping = false;
    s->handshake->steps++;
    s->handshake->silent_ms = uv_env_now_ms(e);
    buf_append_bytes(&s->out, buf_bytes(&step->out));
    if (s->out.error != 0 || e->node == NULL || e->halted) {
        buf_rewind(&s->out, mark); /* These bytes were never counted as queued. */
        uv_sock_close(s);
    } else if (rc != 0 && rc != KV_EAGAIN) {
        step_failed(s, mark);
    } else {
        uv_sock_wrote(s, mark);
    }
    if (s->phase == UV_SOCK_SHAKING && rc == KV_EAGAIN) {
        uv_sock_read_begin(s);
    } else if (s->phase == UV_SOCK_SHAKING && uv_tls_admit(&e->tls, s->tls)) {
        if (s->kind != UV_SOCK_MONITORING) {
            grace_extend(&e->handshakes);
        }
        admit(s);
        /* A request may follow the last handshake message. */
        records_decrypt(s, step->rest);
    } else if (s->phase == UV_SOCK_SHAKING) {
        uv_sock_close(s);
    }
    uv_net_accept_again(&e->net);
}

static bool step_newest(struct uv_handshakes *all, uint32_t kind, struct uv_step *out)
{
    struct uv_handshake *slots = slots_of(all, kind), *newest = slots;

    for (uint32_t i = 1; i < UV_HANDSHAKE_SLOTS && all->counts[kind] > 0; i++) {
        if (slots[i].ticket > newest->ticket) {
            newest = &slots[i];
        }
    }
    if (newest->ticket == 0) {
        return false;
    }
    *out = (struct uv_step){.owner = newest->sock,
                            .finish = step_finish,
                            .tls = newest->sock->tls,
                            .in = newest->in};
    newest->sock->tls = NULL;
    buf_init(&newest->in, out->in.max);
    newest->ticket = 0;
    newest->is_stepping = true;
    return true;
}

static bool step_choose(void *ctx, struct uv_step *out)
{
    struct uv_handshakes *all = ctx;
    struct uv_env *e = all->e;

    for (uint32_t i = 0; i < UV_SOCK_KINDS_COUNT && e->node != NULL && !e->halted;
         i++) {
        all->port = (all->port + 1) % UV_SOCK_KINDS_COUNT;
        if (step_newest(all, all->port, out)) {
            return true;
        }
    }
    return false;
}

static void step_later(struct uv_sock *s, struct kv_bytes bytes)
{
    struct uv_handshakes *all = &s->net->e->handshakes;
    struct uv_handshake *slot = s->handshake;
    uint64_t now_ms = uv_env_now_ms(all->e);

    buf_append_bytes(&slot->in, bytes);
    if (slot->in.error != 0) {
        uv_sock_close(s);
        return;
    }
    uv_sock_read_end(s);
    slot->waited_ms += now_ms - KV_MIN(now_ms, slot->silent_ms);
    slot->ticket = ++all->tickets;
    uv_handshake_worker_wake(&all->steps);
}

/* ---- first bytes ---- */

static void handshake_begin(struct uv_sock *s, struct kv_bytes bytes)
{
    static const enum tls_role roles[UV_SOCK_KINDS_COUNT] = {
        [UV_SOCK_CLIENT] = TLS_SERVES_CLIENTS,
        [UV_SOCK_LINK_IN] = TLS_SERVES_NODES,
        [UV_SOCK_LINK_OUT] = TLS_DIALS_NODE,
        [UV_SOCK_MONITORING] = TLS_SERVES_HTTP,
    };

    if (s->kind == UV_SOCK_MONITORING) {
        uv_sock_deadline(
            s, KV_MIN(s->deadline_ms, uv_env_now_ms(s->net->e) + UV_HANDSHAKE_MS));
    }
    s->is_marked = false; /* The client sends no request before our reply. */
    uv_sock_move(s, UV_SOCK_SHAKING);
    if (tls_new(s->net->e->tls.context, roles[s->kind], NULL, &s->tls) != 0) {
        uv_sock_close(s);
        return;
    }
    step_later(s, bytes);
}

void uv_handshake_begin(struct uv_sock *s)
{
    struct uv_env *e = s->net->e;
    uint64_t timeout_ms =
        s->kind == UV_SOCK_MONITORING ? UV_SOCK_MONITORING_MS : UV_HANDSHAKE_MS;

    slot_acquire(&e->handshakes, s);
    s->is_wary = true;
    uv_sock_deadline(s, uv_env_now_ms(e) + timeout_ms);
    if (s->kind == UV_SOCK_LINK_OUT) {
        s->may_redial = e->tls.auth == RPC_AUTH_OPTIONAL;
        handshake_begin(s, kv_bytes(NULL, 0));
    } else {
        uv_sock_read_begin(s);
    }
}

static void first_bytes(struct uv_sock *s, struct kv_bytes bytes)
{
    if (bytes.data[0] == TLS_FIRST_BYTE) {
        handshake_begin(s, bytes);
    } else if (!uv_sock_is_link(s) || s->net->e->tls.auth == RPC_AUTH_OPTIONAL) {
        admit(s); /* The node decides what a plaintext client may do. */
        uv_sock_deliver(s, bytes);
    } else {
        log_refusal(
            s,
            "the peer connected without TLS; start it with --tls, or start this node "
            "with --insecure until all nodes use TLS");
        uv_sock_close(s);
    }
}

/* Handles the first bytes without --tls. The node already knows the socket. */
static void first_bytes_plain(struct uv_sock *s, struct kv_bytes bytes)
{
    size_t mark = s->out.len;

    s->is_wary = false;
    if (bytes.data[0] != TLS_FIRST_BYTE) {
        uv_sock_deliver(s, bytes);
        return;
    }
    buf_append_bytes(&s->out, tls_refusal());
    uv_sock_move(s, UV_SOCK_FLUSHING);
    uv_sock_wrote(s, mark);
}

void uv_handshake_received(struct uv_sock *s, struct kv_bytes bytes)
{
    if (s->phase == UV_SOCK_OPEN && s->tls != NULL) {
        records_decrypt(s, bytes);
    } else if (s->phase == UV_SOCK_OPEN) {
        first_bytes_plain(s, bytes);
    } else if (s->phase == UV_SOCK_LISTENING) {
        first_bytes(s, bytes);
    } else if (s->phase == UV_SOCK_SHAKING) {
        step_later(s, bytes);
    }
}

/* ---- life cycle ---- */

int uv_handshakes_start(struct uv_handshakes *all, struct uv_env *e)
{
    int rc;

    *all = (struct uv_handshakes){.e = e};
    all->slots = kv_mem_zalloc((size_t)UV_SOCK_KINDS_COUNT * UV_HANDSHAKE_SLOTS *
                               sizeof *all->slots);
    if (all->slots == NULL) {
        return KV_ENOMEM;
    }
    rc = uv_timer_init(&e->loop, &all->retry);
    KV_ASSERT(rc == 0);
    all->retry.data = all;
    return uv_handshake_worker_start(&all->steps, &e->loop, step_choose, all);
}

void uv_handshakes_stop(struct uv_handshakes *all)
{
    if (all->slots != NULL) {
        uv_handshake_worker_stop(&all->steps);
        uv_close((uv_handle_t *)&all->retry, NULL);
    }
}

void uv_handshakes_close(struct uv_handshakes *all)
{
    kv_mem_free(all->slots);
    all->slots = NULL;
}
