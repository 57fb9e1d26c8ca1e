/* tests/fuzz/fuzz_tls_handshake.c - TLS handshake bytes from an unauthenticated client.
 *
 * The first byte selects the port and the chunk size. Input that does not depend on the
 * server's reply must never complete a handshake, and only a bounded amount is
 * accepted. */
#include "tests/common/certs.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len);

static struct tls_context *node_make(void)
{
    struct made ca = made_authority();
    struct made face = made_new(&ca, (struct cert_spec){.names = "DNS:db.example"});
    struct tls_context *c;
    char home[PATH_MAX];

    KV_ASSERT(getcwd(home, sizeof home) != NULL);
    made_enter();
    made_dir("n", ca, ca, (struct cert_spec){.names = "URI:kvd://prod/node/1"});
    made_write_cert("n", "public.crt", "w", face);
    made_write_key("n", "public.key", face);
    c = made_context((struct tls_source){.dir = "n", .node = 1});
    made_leave();
    KV_ASSERT(chdir(home) == 0);
    made_free(face);
    made_free(ca);
    return c;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    static const enum tls_role roles[] = {TLS_SERVES_CLIENTS, TLS_SERVES_HTTP,
                                          TLS_SERVES_NODES, TLS_DIALS_NODE};
    static struct tls_context *node;
    size_t at = 1, piece;
    struct end e;

    if (len < 2) {
        return 0;
    }
    node = node != NULL ? node : node_make();
    piece = (size_t)1 << (data[0] >> 2 & 15);
    end_init(&e, node, roles[data[0] & 3], NULL);
    while (at < len && e.rc == KV_EAGAIN) {
        struct kv_bytes in = kv_bytes(data + at, KV_MIN(piece, len - at));

        at += in.len;
        e.rc = tls_handshake(e.tls, &in, &e.out);
        KV_ASSERT_IMPLIES(e.rc == KV_EAGAIN, in.len == 0);
        KV_ASSERT_IMPLIES(e.rc == KV_EAGAIN && (data[0] & 3) != 3,
                          at <= TLS_HANDSHAKE_BYTES_MAX);
    }
    KV_ASSERT(e.rc == KV_EAGAIN || (e.rc == KV_EDENIED && tls_why(e.tls)[0] != '\0'));
    KV_ASSERT(e.out.len < 8192 && strchr(tls_why(e.tls), '\n') == NULL);
    end_close(&e);
    return 0;
}
