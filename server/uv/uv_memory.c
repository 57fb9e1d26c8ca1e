/* server/uv/uv_memory.c - asks each owner of memory, and adds the sockets. */
#include "server/uv/uv_memory.h"

#include "common/tls/heap.h"
#include "server/node_memory.h"
#include "server/uv/uv_machine.h"
#include "server/uv/uv_sock.h"

static void sockets_add(const struct uv_net *net, struct memory_usage *u)
{
    memory_add(u, MEMORY_CONNECTIONS, net->slots);
    memory_add(u, MEMORY_CONNECTIONS, net->slots_free);
    memory_add(u, MEMORY_CONNECTIONS, net->streams.buffer);
    memory_add(u, MEMORY_CONNECTIONS, net->streams.pieces);
    for (uint32_t i = 0; i < net->spares_count; i++) {
        memory_add_buf(u, MEMORY_CONNECTIONS, &net->spares[i]);
    }
    for (uint32_t i = 0; i < net->slots_cap; i++) {
        const struct uv_sock *s = net->slots[i];
        enum memory_purpose purpose;

        if (s == NULL) {
            continue;
        }
        purpose = uv_sock_is_link(s) ? MEMORY_PEERS : MEMORY_CONNECTIONS;
        memory_add(u, purpose, s);
        memory_add_buf(u, purpose, &s->out);
        memory_add_buf(u, purpose, &s->flying);
    }
}

void uv_memory_measure(struct uv_env *e, struct memory_usage *out)
{
    *out = (struct memory_usage){0};
    node_memory_add(e->node, out);
    sockets_add(&e->net, out);
    memory_add(out, MEMORY_TLS, e->tls.plain);
    memory_add_bytes(out, MEMORY_TLS, tls_heap_bytes());
    memory_usage_finish(out, (size_t)uv_machine_anonymous_bytes());
}
