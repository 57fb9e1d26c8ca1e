/* client/share.c - connections that several clients share (kv_options.beside).
 *
 *   client A: conn ──┐
 *   client B: conn ──┼──► kv_share ──► conn of an internal client ──► socket
 *   client C: conn ──┘
 *
 * Each client keeps its own kv_conn per node, with its calls, health and backoff, so
 * routing, retries and statistics do not depend on sharing. Such a conn is a member of
 * a share instead of having a socket. The socket belongs to an internal client, so that
 * the members can be freed in any order. A share lasts for one connection: it ends when
 * that breaks, or when it has neither members nor calls.
 *
 * A call that would leave state on the server's side of the connection, or delay the
 * other members, is never sent on a share. Its conn leaves the share and opens its own
 * socket, as it does when the share is full. Calls that it has already sent still get
 * their responses from the share (kv_call.socket). */
#include "client/share.h"

#include "client/auth.h"
#include "client/conn_internal.h"

static struct kv_conn *member_of(struct call_link *link)
{
    return (void *)((char *)link - offsetof(struct kv_conn, member));
}

/* ---- which clients and calls share ---- */

void kv_share_pair(struct kv_client *c, struct kv_client *beside)
{
    /* Without retries, a BUSY that the other members caused would fail a call. */
    if (beside->is_separate || c->options.retries == 0 ||
        beside->options.retries == 0 || c->options.routing != beside->options.routing ||
        c->options.connect_ms != beside->options.connect_ms ||
        !kv_auth_is_same(c, beside)) {
        return;
    }
    if (beside->share_set == 0) {
        beside->share_set = ++c->io->share_sets_count;
    }
    c->share_set = beside->share_set;
}

void kv_separate_connections(struct kv_client *c)
{
    c->is_separate = true;
}

static bool is_shareable(const struct kv_call *call)
{
    return call->request.method != RPC_KV_WATCH && call->request.options.wait_ms == 0 &&
           call->bytes_count <= SHARE_MESSAGE_BYTES_MAX;
}

static bool has_capacity(const struct kv_share *s)
{
    return s->unanswered < CONN_INFLIGHT_MAX && s->socket->slots_free_count > 0;
}

/* ---- joining and leaving ---- */

static bool may_join(const struct kv_share *s, const struct kv_conn *conn,
                     uint64_t files)
{
    const struct kv_conn *socket = s->socket;

    /* A node that did not name itself in hello is asked again by each new member. */
    return s->set == conn->client->share_set && s->members_count < SHARE_MEMBERS_MAX &&
           has_capacity(s) && !s->is_silent && s->files == files &&
           (socket->state != CONN_OPEN || socket->node != 0) &&
           socket->is_endpoint == conn->is_endpoint &&
           strcmp(socket->name, conn->name) == 0;
}

/* The next attempt continues with the host's next address. */
static void addrs_copy(struct kv_conn *to, const struct kv_conn *from)
{
    memcpy(to->addrs, from->addrs, sizeof to->addrs);
    to->addrs_count = from->addrs_count;
    to->addr_next = from->addr_next;
}

static struct kv_share *share_new(const struct kv_conn *conn, uint64_t files)
{
    struct kv_share *s = kv_mem_zalloc(sizeof *s);

    if (s == NULL) {
        return NULL;
    }
    s->socket = kv_client_new_internal(conn);
    if (s->socket == NULL) {
        kv_mem_free(s);
        return NULL;
    }
    s->socket->share = s;
    s->set = conn->client->share_set;
    s->files = files;
    call_link_init(&s->members);
    call_link_init(&s->writers);
    call_link_append(&conn->client->io->shares, &s->link);
    addrs_copy(s->socket, conn);
    kv_conn_wake(s->socket);
    return s;
}

bool kv_share_join(struct kv_conn *conn)
{
    struct kv_client *c = conn->client;
    struct call_link *shares = &c->io->shares;
    struct call_link *at = shares->next;
    struct kv_share *s;
    uint64_t files;

    if (c->share_set == 0 || c->is_separate || conn->is_separate ||
        (conn->queued.next != &conn->queued &&
         !is_shareable((struct kv_call *)conn->queued.next))) {
        return false;
    }
    files = kv_auth_files(c);
    while (at != shares && !may_join((struct kv_share *)at, conn, files)) {
        at = at->next;
    }
    if (at != shares) {
        s = (struct kv_share *)at;
    } else {
        s = share_new(conn, files);
    }
    if (s == NULL) {
        return false;
    }
    call_link_append(&s->members, &conn->member);
    s->members_count++;
    conn->via = s;
    conn->state = CONN_GREETING;
    if (s->socket->state == CONN_OPEN) {
        kv_conn_open_soon(conn);
    }
    return true;
}

void kv_share_settle(struct kv_share *s)
{
    struct kv_client *owner = s->socket->client;

    if (s->members_count > 0 || s->socket->slots_free_count < CONN_INFLIGHT_MAX ||
        owner->state == CLIENT_ENDING) {
        return;
    }
    if (s->link.next != NULL) {
        call_link_remove(&s->link);
    }
    kv_client_end(owner);
}

void kv_share_leave(struct kv_conn *conn)
{
    struct kv_share *s = conn->via;

    call_link_remove(&conn->member);
    if (conn->writer.next != NULL) {
        call_link_remove(&conn->writer);
    }
    s->members_count--;
    if (conn->is_suspect && conn->state == CONN_OPEN) {
        s->is_silent = true;
    }
    conn->via = NULL;
    conn->state = CONN_IDLE;
    kv_share_settle(s);
}

static void member_separate(struct kv_conn *conn)
{
    conn->is_separate = true;
    kv_share_leave(conn);
    kv_conn_wake(conn);
}

/* ---- events of the socket ---- */

void kv_share_opened(struct kv_share *s)
{
    for (struct call_link *at = s->members.next; at != &s->members; at = at->next) {
        kv_conn_open_soon(member_of(at));
    }
}

/* Callbacks may free any client, so each step takes the first member that is left. */
void kv_share_broken(struct kv_share *s, int error)
{
    struct kv_conn *socket = s->socket;

    call_link_remove(&s->link);
    while (s->members_count > 0) {
        struct kv_conn *conn = member_of(s->members.next);

        addrs_copy(conn, socket);
        kv_conn_break(conn, error, socket->cause);
    }
    for (uint32_t i = 0; i < CONN_INFLIGHT_MAX; i++) {
        struct kv_call *call = socket->slots[i]; /* Of a former member. */

        if (call != NULL) {
            kv_call_detach(call);
            kv_call_failed(call, error, KV_OUTCOME_UNKNOWN, socket->cause);
        }
    }
}

int kv_share_leaders(struct kv_share *s, struct kv_bytes message)
{
    int rc = 0;

    for (struct call_link *at = s->members.next; rc == 0 && at != &s->members;
         at = at->next) {
        struct kv_conn *conn = member_of(at);

        if (conn->state == CONN_OPEN) {
            conn->heard_at = s->socket->heard_at;
            conn->is_suspect = false;
            rc = kv_route_leaders(conn->client, message);
        }
    }
    return rc;
}

void kv_share_answered(struct kv_share *s, struct kv_call *call, size_t bytes)
{
    if (s->unanswered > 0) {
        s->unanswered--;
    }
    s->is_silent = false;
    if (call == NULL) { /* It is late, and may be what a member has waited for. */
        for (struct call_link *at = s->members.next; at != &s->members; at = at->next) {
            member_of(at)->is_suspect = false;
        }
        return;
    }
    call->conn->heard_at = s->socket->heard_at;
    call->conn->is_suspect = false;
    if (bytes > SHARE_MESSAGE_BYTES_MAX && call->hook == NULL && call->conn->via == s) {
        member_separate(call->conn);
    }
}

/* ---- sending ---- */

void kv_share_write_soon(struct kv_conn *conn)
{
    if (conn->writer.next == NULL) {
        call_link_append(&conn->via->writers, &conn->writer);
        kv_io_write_soon(conn->via->socket->client);
    }
}

struct kv_call *kv_share_next(struct kv_share *s)
{
    while (s->writers.next != &s->writers) {
        struct kv_conn *conn =
            (void *)((char *)s->writers.next - offsetof(struct kv_conn, writer));
        struct kv_call *call = (struct kv_call *)conn->queued.next;

        KV_ASSERT(conn->writer.prev != NULL);
        if (conn->queued.next == &conn->queued) {
            call_link_remove(&conn->writer);
        } else if (is_shareable(call) && has_capacity(s)) {
            return call;
        } else {
            member_separate(conn);
        }
    }
    return NULL;
}
