/* tests/common/test_channel.c - handshakes and certificate verification in memory. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tests/common/certs.h"
#include "common/tls/make.h"
#include "common/tls/tls_internal.h"

#define NODE_1 "URI:kvd://prod/node/1,IP:10.0.0.1,DNS:localhost,IP:127.0.0.1,IP:::1"

static struct made ca, foreign;
static struct tls_context *node;
static struct end client, server;

static const struct tls_source with_file = {.ca_file = "n/ca.crt"};

static int setup(void **state)
{
    (void)state;
    made_enter();
    ca = made_authority();
    foreign = made_authority();
    made_dir("n", ca, ca, (struct cert_spec){.names = NODE_1});
    node = made_context((struct tls_source){.dir = "n", .node = 1});
    client = server = (struct end){0};
    return 0;
}

static void ends_close(void)
{
    if (client.tls != NULL) {
        end_close(&client);
        end_close(&server);
    }
}

static int teardown(void **state)
{
    (void)state;
    tls_context_free(node); /* Freed first: channels hold a reference. */
    ends_close();
    made_free(ca);
    made_free(foreign);
    made_leave();
    return 0;
}

static void node_read_again(void)
{
    tls_context_free(node);
    node = made_context((struct tls_source){.dir = "n", .node = 1});
}

static void begin(struct tls_source source, const char *host, enum tls_role role)
{
    struct tls_context *c = made_context(source);

    ends_close();
    end_init(&client, c, host != NULL ? TLS_IS_CLIENT : TLS_DIALS_NODE, host);
    end_init(&server, node, role, NULL);
    tls_context_free(c);
}

static bool dial(struct tls_source source, const char *host)
{
    begin(source, host, host != NULL ? TLS_SERVES_CLIENTS : TLS_SERVES_NODES);
    ends_handshake(&client, &server);
    return client.rc == 0 && server.rc == 0;
}

/* Connects with a certificate, even one that tls_context_new() would reject. */
static bool come(struct made by, struct cert_spec cert_spec, enum tls_role role)
{
    struct made m = made_new(&by, cert_spec);

    begin(with_file, "localhost", role);
    assert_int_equal(SSL_use_cert_and_key(client.tls->ssl, m.cert, m.key, NULL, 1), 1);
    assert_int_equal(SSL_set_alpn_protos(client.tls->ssl, NULL, 0), 0);
    made_free(m);
    ends_handshake(&client, &server);
    assert_int_equal(client.rc, server.rc);
    return server.rc == 0;
}

static void says(const struct end *e, const char *words)
{
    assert_int_equal(e->rc, KV_EDENIED);
    if (strstr(tls_why(e->tls), words) == NULL) {
        fail_msg("\"%s\" lacks \"%s\"", tls_why(e->tls), words);
    }
}

static void handshake_and_data_may_arrive_byte_by_byte(void **state)
{
    uint8_t got[8];
    size_t have = 0;

    (void)state;
    begin(with_file, "::1", TLS_SERVES_CLIENTS);
    for (int i = 0; i < 9000; i++) {
        end_step(&client, &server, 1);
        end_step(&server, &client, 1);
    }
    assert_int_equal(client.rc | server.rc, 0);
    assert_int_equal(server.out.len, 0); /* No ticket. */
    assert_int_equal(tls_peer(client.tls)->node, 1);
    assert_int_equal(tls_peer(server.tls)->kind, TLS_NOBODY);
    assert_null(tls_peer_authority(server.tls));
    assert_int_equal(tls_seal(client.tls, kv_bytes_str("hello"), &client.out), 0);
    for (size_t at = 0; at < client.out.len; at++) {
        struct kv_bytes in = kv_bytes(client.out.data + at, 1);
        size_t len;

        do {
            assert_int_equal(
                tls_open(server.tls, &in, got + have, 1, &len, &server.out), 0);
            have += len;
        } while (len > 0);
    }
    assert_int_equal(have, 5);
    assert_memory_equal(got, "hello", 5);
}

static void keeps_data_that_follows_the_handshake(void **state)
{
    static uint8_t big[300000];
    struct buf plain;
    size_t mark;

    (void)state;
    memset(big, 7, sizeof big);
    buf_init(&plain, sizeof big);
    begin(with_file, "localhost.", TLS_SERVES_CLIENTS);
    SSL_set_tlsext_max_fragment_length(client.tls->ssl, TLSEXT_max_fragment_length_512);
    end_step(&client, &server, SIZE_MAX);
    end_step(&server, &client, SIZE_MAX);
    end_step(&client, &server, SIZE_MAX);
    mark = client.out.len;
    assert_int_equal(tls_seal(client.tls, kv_bytes(big, sizeof big), &client.out), 0);
    assert_in_range(client.out.len - mark, sizeof big + 10000,
                    tls_sealed_bytes(sizeof big));
    tls_shutdown(client.tls, &client.out);
    end_step(&server, &client, SIZE_MAX);
    assert_int_equal(server.rc, 0);
    assert_int_equal(end_open(&server, &client, &plain), KV_ECLOSED);
    assert_int_equal(plain.len, sizeof big);
    assert_memory_equal(plain.data, big, sizeof big);
    buf_close(&plain);
}

static void a_corrupt_byte_fails_the_channel_permanently(void **state)
{
    struct buf plain;

    (void)state;
    buf_init(&plain, 64);
    assert_true(dial(with_file, "10.0.0.1"));
    assert_int_equal(tls_seal(client.tls, kv_bytes_str("hello"), &client.out), 0);
    client.out.data[7] ^= 1;
    assert_int_equal(end_open(&server, &client, &plain), KV_EDENIED);
    assert_int_equal(plain.len, 0);
    assert_int_equal(tls_seal(server.tls, kv_bytes_str("x"), &server.out), KV_EDENIED);
    buf_close(&plain);
}

static void garbage_and_endless_handshakes_are_refused(void **state)
{
    (void)state;
    begin(with_file, "localhost", TLS_SERVES_CLIENTS);
    buf_append_bytes(&client.out, kv_bytes_str("\x16 is all that is right"));
    end_step(&server, &client, SIZE_MAX);
    says(&server, "TLS with it failed");

    begin(with_file, "localhost", TLS_SERVES_CLIENTS);
    buf_append(&client.out, "\x16\x03\x01\x40\x00\x01\x01\x00\x00", 9);
    memset(buf_reserve(&client.out, 20000), 0, 20000);
    end_step(&server, &client, SIZE_MAX);
    says(&server, "longer than 16384 bytes");

    buf_reset(&server.out);
    buf_append_bytes(&server.out, tls_refusal());
    end_step(&client, &server, SIZE_MAX);
    says(&client, "localhost does not speak TLS");
}

static void a_client_verifies_ca_host_and_node_uri(void **state)
{
    struct made user = made_new(
        &ca, (struct cert_spec){.names = "URI:kvd://prod/user/a,DNS:localhost"});

    (void)state;
    assert_false(dial(with_file, "10.0.0.9"));
    assert_string_equal(
        tls_why(client.tls),
        "the certificate of 10.0.0.9 is valid for 10.0.0.1 localhost; add this host "
        "with: kvctl cert node prod 1 10.0.0.1+10.0.0.9");
    assert_false(dial(with_file, ""));
    assert_false(dial(with_file, "holder")); /* Its common name. */
    assert_false(dial((struct tls_source){0}, "localhost"));
    says(&client, "not signed by a system CA");
    made_write_cert("c", "ca.crt", "w", foreign);
    assert_false(dial((struct tls_source){.dir = "c"}, "localhost"));
    says(&client, "not signed by a CA in ca.crt");

    begin(with_file, "localhost", TLS_SERVES_CLIENTS);
    assert_int_equal(
        SSL_use_cert_and_key(server.tls->ssl, user.cert, user.key, NULL, 1), 1);
    ends_handshake(&client, &server);
    says(&client, "kvd://prod/user/a, not a node");
    made_free(user);
}

static void a_client_pins_the_ca_by_hash(void **state)
{
    struct made forged = made_new(&foreign, (struct cert_spec){.names = NODE_1});
    STACK_OF(X509) *chain = sk_X509_new_null();
    uint8_t hash[TLS_HASH_BYTES];
    struct buf pem;

    (void)state;
    memcpy(hash, tls_context_info(node)->authorities[0].hash, sizeof hash);
    assert_true(dial((struct tls_source){.ca_hash = hash}, "localhost"));
    assert_memory_equal(tls_peer_authority(client.tls), hash, sizeof hash);
    buf_init(&pem, 4096);
    assert_true(tls_peer_authority_pem(client.tls, &pem));
    assert_memory_equal(pem.data, "-----BEGIN CERTIFICATE", 22);
    buf_close(&pem);

    /* Presenting the CA's certificate does not prove being signed by it. */
    begin((struct tls_source){.ca_hash = hash}, "localhost", TLS_SERVES_CLIENTS);
    sk_X509_push(chain, foreign.cert);
    sk_X509_push(chain, ca.cert);
    assert_int_equal(
        SSL_use_cert_and_key(server.tls->ssl, forged.cert, forged.key, chain, 1), 1);
    ends_handshake(&client, &server);
    says(&client, "the CA in ca=");
    sk_X509_free(chain);
    made_free(forged);

    hash[0] ^= 1;
    assert_false(dial((struct tls_source){.ca_hash = hash}, "localhost"));
}

static void rejects_invalid_client_certificates(void **state)
{
    const char *root = "URI:kvd://prod/root";
    const struct {
        struct cert_spec cert_spec;
        const char *why;
    } rows[] = {
        {{.names = root, .from_s = -900, .until_s = -60}, "expired on"},
        {{.names = root, .from_s = 900}, "is not valid before"},
        {{.names = root, .until_s = 31 * DAY_S + 1}, "more than 31 days"},
        {{.names = "URI:kvd://test/root"}, "belongs to cluster test"},
        {{.names = "URI:kvd://prod/user/a,URI:kvd://prod/root"}, "more than one"},
        {{.raw_uri = kv_bytes("kvd://prod/root\0x", 17)}, "has no URI"},
        {{.common_name = "kvd://prod/root"}, "has no URI"},
        {{.names = root, .usage = "serverAuth"}, "is invalid"},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        assert_false(come(ca, rows[i].cert_spec, TLS_SERVES_CLIENTS));
        says(&server, rows[i].why);
    }
    assert_false(come(foreign, (struct cert_spec){.names = root}, TLS_SERVES_HTTP));
    says(&client, "does not trust the CA of our certificate");

    assert_true(come(ca,
                     (struct cert_spec){.names = "URI:https://x,URI:kvd://prod/root",
                                        .common_name = "Ann B",
                                        .from_s = 240,
                                        .until_s = 240 + 31 * DAY_S},
                     TLS_SERVES_CLIENTS));
    assert_int_equal(tls_peer(server.tls)->kind, TLS_ROOT);
    assert_string_equal(tls_peer(server.tls)->user, "ann_b");
}

static void nodes_verify_the_uri_but_not_the_dates(void **state)
{
    (void)state;
    assert_false(
        come(ca, (struct cert_spec){.names = "URI:kvd://prod/root"}, TLS_SERVES_NODES));
    says(&server, "not a node");

    made_dir("n", ca, ca,
             (struct cert_spec){.names = NODE_1, .from_s = -900, .until_s = -60});
    made_dir("m", ca, ca,
             (struct cert_spec){.names = "URI:kvd://prod/node/2", .from_s = DAY_S});
    node_read_again();
    assert_true(dial((struct tls_source){.dir = "m", .node = 2}, NULL));
    assert_int_equal(tls_peer(server.tls)->node, 2);
    assert_false(dial(with_file, "localhost"));
    says(&client, "expired on");
}

static void presents_public_crt_to_clients_without_the_ca(void **state)
{
    struct made face = made_new(&foreign, (struct cert_spec){.names = "DNS:localhost"});

    (void)state;
    made_write_cert("n", "public.crt", "w", face);
    made_write_key("n", "public.key", face);
    made_write_cert("system", "ca.crt", "w", foreign);
    node_read_again();
    setenv("SSL_CERT_FILE", "system/ca.crt", 1);
    assert_true(dial((struct tls_source){0}, "localhost"));
    assert_false(dial((struct tls_source){0}, "10.0.0.1"));
    unsetenv("SSL_CERT_FILE");
    assert_true(dial(with_file, "localhost"));
    made_free(face);
}

static void a_ca_file_selects_the_certificate_that_it_can_verify(void **state)
{
    struct made company = made_new(
        NULL, (struct cert_spec){.is_authority = true, .common_name = "company"});
    struct made mid =
        made_new(&ca, (struct cert_spec){.is_authority = true, .common_name = "mid"});
    struct made face = made_new(&company, (struct cert_spec){.names = "DNS:localhost"});
    const struct tls_source file = {.ca_file = "c/ca.crt"}, login = {.dir = "c"};

    (void)state;
    made_dir("n", ca, mid, (struct cert_spec){.names = NODE_1});
    made_write_cert("n", "tls.crt", "a", mid);
    made_write_cert("n", "public.crt", "w", face);
    made_write_key("n", "public.key", face);
    node_read_again();

    made_dir("c", company, ca, (struct cert_spec){.names = "URI:kvd://prod/root"});
    assert_true(dial(file, "localhost"));
    assert_int_equal(tls_peer(client.tls)->kind, TLS_NOBODY);
    assert_true(dial(login, "localhost"));
    assert_int_equal(tls_peer(server.tls)->kind, TLS_ROOT);
    assert_false(dial(file, "10.0.0.1"));

    for (int i = 0; i < 2; i++) { /* Any CA of the node's chain selects tls.crt. */
        made_write_cert("c", "ca.crt", "w", company);
        made_write_cert("c", "ca.crt", "a", i == 0 ? ca : mid);
        assert_true(dial(file, "localhost"));
        assert_int_equal(tls_peer(client.tls)->kind, TLS_NODE);
    }
    for (int i = 0; i < 900; i++) { /* So many names would not fit into a handshake. */
        made_write_cert("c", "ca.crt", "a", company);
    }
    assert_true(dial(file, "localhost"));
    made_free(company);
    made_free(mid);
    made_free(face);
}

static void a_login_expires_with_its_intermediate_ca(void **state)
{
    (void)state;
    for (int has_expired = 0; has_expired < 2; has_expired++) {
        struct made mid =
            made_new(&ca, (struct cert_spec){.is_authority = true,
                                             .common_name = "mid",
                                             .from_s = -9 * DAY_S,
                                             .until_s = has_expired ? -DAY_S : DAY_S});

        made_dir("c", ca, mid, (struct cert_spec){.names = "URI:kvd://prod/root"});
        made_write_cert("c", "tls.crt", "a", mid);
        assert_int_equal(dial((struct tls_source){.dir = "c"}, "localhost"),
                         !has_expired);
        if (has_expired) {
            says(&client, "an intermediate CA in tls.crt expired on");
        } else {
            assert_int_equal(tls_peer(server.tls)->until_ms, cert_until_ms(mid.cert));
        }
        made_free(mid);
    }
}

static void cert_pair_write(const char *dir, const char *name, const char *mode,
                            struct made a, struct made b, bool is_a_first)
{
    made_write_cert(dir, name, mode, is_a_first ? a : b);
    made_write_cert(dir, name, "a", is_a_first ? b : a);
}

/* The predecessor has expired or soon will, and comes first or last in each file. */
static void uses_the_renewal_of_a_ca_certificate(void **state)
{
    struct made mid = made_new(&ca, (struct cert_spec){.is_authority = true,
                                                       .common_name = "mid",
                                                       .until_s = 800 * DAY_S});
    char why[TLS_WHY_BYTES];
    struct tls_signers signers;

    (void)state;
    for (int i = 0; i < 4; i++) {
        long until_s = i < 2 ? -DAY_S : DAY_S;
        struct made old = made_redated(ca, ca, -9 * DAY_S, until_s);
        struct made old_mid = made_redated(mid, ca, -9 * DAY_S, until_s);
        const struct tls_authority *authority;

        made_dir("n", ca, mid, (struct cert_spec){.names = NODE_1});
        made_dir("c", ca, ca, (struct cert_spec){.names = "URI:kvd://prod/root"});
        cert_pair_write("n", "tls.crt", "a", old_mid, mid, i % 2 == 0);
        cert_pair_write("n", "ca.crt", "w", old, ca, i % 2 == 0);
        cert_pair_write("c", "ca.crt", "w", old, ca, i % 2 == 0);
        node_read_again();
        authority = tls_context_info(node)->authorities;
        assert_int_equal(authority->until_ms, cert_until_ms(ca.cert));
        assert_true(dial((struct tls_source){.dir = "c"}, "localhost"));
        assert_true(dial(with_file, "localhost"));
        assert_true(dial((struct tls_source){.dir = "n", .node = 1}, NULL));
        assert_true(dial((struct tls_source){.ca_hash = authority->hash}, "localhost"));
        assert_int_equal(
            cert_chain_until_ms(SSL_get_peer_cert_chain(client.tls->ssl), 1),
            cert_until_ms(mid.cert));

        made_write_key("c", "ca.key", ca);
        assert_int_equal(tls_signers_read("c", "ca.key", &signers, why), 0);
        assert_int_equal(signers.count, 1);
        assert_true(signers.all[0].signs_own);
        assert_int_equal(tls_drop_other_cas("c", why), 0);
        assert_int_equal(tls_signers_read("c", NULL, &signers, why), 0);
        assert_int_equal(signers.all[0].until_ms, cert_until_ms(ca.cert));
        made_free(old);
        made_free(old_mid);
    }
    made_free(mid);
}

static void refuses_an_expired_ca_certificate_without_a_renewal(void **state)
{
    struct made old = made_redated(ca, ca, -9 * DAY_S, -DAY_S);

    (void)state;
    made_dir("c", ca, ca, (struct cert_spec){.names = "URI:kvd://prod/root"});
    made_write_cert("n", "ca.crt", "w", old);
    node_read_again();
    assert_false(dial(with_file, "localhost"));
    says(&client, "is signed by a CA that expired on");
    assert_false(dial((struct tls_source){.dir = "c"}, "localhost"));
    says(&client, "check ca.crt and the clock there");
    assert_true(dial((struct tls_source){.dir = "n", .node = 1}, NULL));
    made_free(old);
}

#define T(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

/* Returns how many certificates the node presents to this client. */
static int shown_to(struct tls_source source, const char *host)
{
    assert_true(dial(source, host));
    return sk_X509_num(SSL_get_peer_cert_chain(client.tls->ssl));
}

static void sends_the_root_only_to_clients_that_lack_it(void **state)
{
    const uint8_t *hash = tls_context_info(node)->authorities[0].hash;

    (void)state;
    for (int i = 0; i < 2; i++) { /* One handshake must not affect the next. */
        assert_int_equal(shown_to(with_file, "localhost"), 1);
        assert_int_equal(shown_to((struct tls_source){.dir = "n", .node = 1}, NULL), 1);
        assert_int_equal(shown_to((struct tls_source){.ca_hash = hash}, "localhost"),
                         2);
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        T(handshake_and_data_may_arrive_byte_by_byte),
        T(keeps_data_that_follows_the_handshake),
        T(a_corrupt_byte_fails_the_channel_permanently),
        T(garbage_and_endless_handshakes_are_refused),
        T(a_client_verifies_ca_host_and_node_uri),
        T(a_client_pins_the_ca_by_hash),
        T(a_login_expires_with_its_intermediate_ca),
        T(a_ca_file_selects_the_certificate_that_it_can_verify),
        T(uses_the_renewal_of_a_ca_certificate),
        T(refuses_an_expired_ca_certificate_without_a_renewal),
        T(sends_the_root_only_to_clients_that_lack_it),
        T(rejects_invalid_client_certificates),
        T(nodes_verify_the_uri_but_not_the_dates),
        T(presents_public_crt_to_clients_without_the_ca),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("common/channel", tests, NULL, NULL);
}
