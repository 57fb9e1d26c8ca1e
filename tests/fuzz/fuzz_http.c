/* tests/fuzz/fuzz_http.c - the monitoring port of a whole node, in pieces.
 *
 * The first byte chooses the size of the pieces and whether Host is checked. Whatever
 * comes, the response begins with a status line, the session stays within its limit,
 * and nothing of it is left when the client has gone.
 */
#include "server/http/http_internal.h"
#include "tests/lib/node_net.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    static const struct env_from from = {
        .address = "127.0.0.1", .is_loopback = true, .is_monitoring = true};
    static struct net *net;
    static uint32_t runs;
    struct net_client *c;
    struct node *n;
    size_t piece;

    if (len < 2 || len > 32 * 1024) {
        return 0;
    }
    if (net == NULL) {
        net = net_new(&(struct net_options){.nodes = 1, .groups = 1, .replicas = 1});
        net->trace = false;
        net_start_ready(net);
    }
    n = net->nodes[1].node;
    n->config.auth = data[0] % 2 == 0 ? RPC_AUTH_OFF : RPC_AUTH_REQUIRED;
    piece = data[0] == 0 ? len : (size_t)data[0] * 8 - 7;
    c = net_connect_from(net, 1, &from);
    KV_ASSERT(c != NULL);
    for (size_t at = 1; at < len; at += piece) {
        net_send(net, c, data + at, KV_MIN(piece, len - at));
    }
    net_run_ms(net, 20);
    KV_ASSERT(c->in.len == 0 || memcmp(c->in.data, "HTTP/1.1 ", 9) == 0);
    KV_ASSERT(http_session_first(n->http) == NULL ||
              http_session_first(n->http)->held.len <= HTTP_HEAD_BYTES_MAX);
    net_disconnect(net, c);
    net_run_ms(net, 10);
    KV_ASSERT(http_session_first(n->http) == NULL);
    node_check(n, false);
    if (++runs % 4096 == 0) {
        net_free(net); /* Logs do not grow for ever. */
        net = NULL;
    }
    return 0;
}
