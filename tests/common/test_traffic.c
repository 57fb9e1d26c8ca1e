/* tests/common/test_traffic.c - a channel after its handshake, against a plain libssl
 * peer: data, key updates, closing, and the memory of an idle connection. */
#include <malloc.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <openssl/err.h>

#include "common/base/step_size.h"
#include "tests/common/certs.h"
#include "common/tls/tls_internal.h"

enum {
    CONTENT_BYTES_MAX = 16 * 1024,
    LONG_BYTES = 3 * CONTENT_BYTES_MAX + 1,
    RECORD_ADDS_BYTES = 22,
    UPDATE_BYTES = 5 + RECORD_ADDS_BYTES,
};

static uint8_t text[LONG_BYTES];
static struct tls_context *node, *caller;
static struct buf plain;

static int setup(void **state)
{
    struct made ca;

    (void)state;
    made_enter();
    ca = made_authority();
    made_dir("n", ca, ca, (struct cert_spec){.names = "URI:kvd://prod/node/1,DNS:db"});
    node = made_context((struct tls_source){.dir = "n", .node = 1});
    caller = made_context((struct tls_source){.ca_file = "n/ca.crt"});
    made_free(ca);
    for (size_t i = 0; i < sizeof text; i++) {
        text[i] = (uint8_t)(i % 251); /* With zeros, as padding has. */
    }
    buf_init(&plain, 1 << 20);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    tls_context_free(node);
    tls_context_free(caller);
    buf_close(&plain);
    made_leave();
    return 0;
}

struct pair {
    struct end ours, theirs; /* Of `theirs` only `out` is used. */
    SSL *ssl;
};

/* Passes our output to libssl, and collects libssl's output in theirs.out. */
static void carry(struct pair *p)
{
    uint8_t room[4096];
    int len;

    if (p->ours.out.len > 0) {
        BIO_write(SSL_get_rbio(p->ssl), p->ours.out.data, (int)p->ours.out.len);
        buf_reset(&p->ours.out);
    }
    while ((len = BIO_read(SSL_get_wbio(p->ssl), room, sizeof room)) > 0) {
        buf_append(&p->theirs.out, room, (size_t)len);
    }
}

/* Takes ownership of `c`. */
static void pair_handshake(struct pair *p, SSL_CTX *c, bool we_serve)
{
    *p = (struct pair){.ssl = SSL_new(c)};
    SSL_CTX_free(c);
    SSL_set_bio(p->ssl, BIO_new(BIO_s_mem()), BIO_new(BIO_s_mem()));
    (we_serve ? SSL_set_connect_state : SSL_set_accept_state)(p->ssl);
    buf_init(&p->theirs.out, 1 << 20);
    end_init(&p->ours, we_serve ? node : caller,
             we_serve ? TLS_SERVES_CLIENTS : TLS_IS_CLIENT, we_serve ? NULL : "db");
    for (int i = 0; i < 4; i++) {
        carry(p);
        (void)SSL_do_handshake(p->ssl);
        carry(p);
        end_step(&p->ours, &p->theirs, SIZE_MAX);
    }
}

/* As a server, libssl sends session tickets, as a proxy would. */
static void pair_init(struct pair *p, const char *suite, bool we_serve, uint8_t shorter)
{
    SSL_CTX *c = SSL_CTX_new(TLS_method());

    assert_true(SSL_CTX_set_ciphersuites(c, suite) == 1 &&
                SSL_CTX_set_tlsext_max_fragment_length(c, shorter) == 1);
    assert_true(we_serve ||
                (SSL_CTX_use_certificate_chain_file(c, "n/tls.crt") == 1 &&
                 SSL_CTX_use_PrivateKey_file(c, "n/tls.key", SSL_FILETYPE_PEM) == 1));
    pair_handshake(p, c, we_serve);
    assert_int_equal(p->ours.rc, 0);
    assert_string_equal(SSL_get_cipher(p->ssl), suite);
    assert_int_equal(p->theirs.out.len > 0, !we_serve);
}

static void pair_close(struct pair *p)
{
    SSL_free(p->ssl);
    end_close(&p->ours);
    buf_close(&p->theirs.out);
}

/* Exchanges `len` bytes in each direction. Returns the size of our ciphertext. */
static size_t both_ways(struct pair *p, size_t len)
{
    static uint8_t got[LONG_BYTES];
    size_t have = 0, more, sent;

    assert_int_equal(SSL_write(p->ssl, text, (int)len), len);
    carry(p);
    buf_reset(&plain);
    assert_int_equal(end_open(&p->ours, &p->theirs, &plain), 0);
    assert_true(kv_bytes_equal(buf_bytes(&plain), kv_bytes(text, len)));
    assert_int_equal(p->ours.out.len, 0);

    assert_int_equal(tls_seal(p->ours.tls, kv_bytes(text, len), &p->ours.out), 0);
    sent = p->ours.out.len;
    assert_in_range(sent, len + RECORD_ADDS_BYTES, tls_sealed_bytes(len));
    carry(p);
    while (SSL_read_ex(p->ssl, got + have, sizeof got - have, &more) == 1 &&
           (have += more) < len) {
    }
    assert_true(kv_bytes_equal(kv_bytes(got, have), kv_bytes(text, len)));
    return sent;
}

static void talk(struct pair *p)
{
    static const size_t lens[] = {1, 2, 252, 511, 512, 513, 16383, 16384, 16385, 49153};
    uint8_t none;

    for (size_t i = 0; i < KV_ARRAY_COUNT(lens); i++) {
        (void)both_ways(p, lens[i]);
        if (i % 3 > 0) {
            assert_true(SSL_key_update(p->ssl, i % 3 == 1
                                                   ? SSL_KEY_UPDATE_REQUESTED
                                                   : SSL_KEY_UPDATE_NOT_REQUESTED));
        }
        assert_true(SSL_set_block_padding(p->ssl, i % 2 == 0 ? 128 : 0));
    }
    assert_int_equal(SSL_shutdown(p->ssl), 0);
    carry(p);
    assert_int_equal(end_open(&p->ours, &p->theirs, &plain), KV_ECLOSED);
    tls_shutdown(p->ours.tls, &p->ours.out);
    tls_shutdown(p->ours.tls, &p->ours.out);
    assert_int_equal(p->ours.out.len, RECORD_ADDS_BYTES + 2);
    carry(p);
    assert_int_equal(SSL_get_error(p->ssl, SSL_read(p->ssl, &none, 1)),
                     SSL_ERROR_ZERO_RETURN);
    assert_int_equal(tls_seal(p->ours.tls, kv_bytes_str("late"), &p->ours.out),
                     KV_ECLOSED);
}

static void each_suite_works_on_both_sides(void **state)
{
    static const char *const suites[] = {"TLS_AES_128_GCM_SHA256",
                                         "TLS_AES_256_GCM_SHA384",
                                         "TLS_CHACHA20_POLY1305_SHA256"};
    struct pair p;

    (void)state;
    for (size_t i = 0; i < 2 * KV_ARRAY_COUNT(suites); i++) {
        pair_init(&p, suites[i / 2], i % 2 == 0, 0);
        talk(&p);
        pair_close(&p);
    }
}

/* libssl refuses a record that is longer than it has asked for. */
static void records_are_as_short_as_a_client_asks(void **state)
{
    struct pair p;

    (void)state;
    for (uint8_t shorter = 1; shorter <= 4; shorter++) {
        size_t count = 16384 / (256u << shorter);

        pair_init(&p, "TLS_AES_128_GCM_SHA256", true, shorter);
        assert_int_equal(both_ways(&p, 16384), 16384 + count * RECORD_ADDS_BYTES);
        pair_close(&p);
    }
}

static void updates_its_key_at_the_byte_limit(void **state)
{
    struct pair p;

    (void)state;
    for (int we_serve = 0; we_serve < 2; we_serve++) {
        pair_init(&p, "TLS_AES_128_GCM_SHA256", we_serve, 0);
        p.ours.tls->sent_bytes = 0;
        step_size_set(3);
        for (int i = 0; i < 10; i++) { /* Each write is 1 KiB on the wire. */
            assert_int_equal(both_ways(&p, 1024 - RECORD_ADDS_BYTES),
                             i > 0 && i % 3 == 0 ? 1024 + UPDATE_BYTES : 1024);
        }
        step_size_set(0);
        pair_close(&p);
    }
}

static void peer_updates_keys(struct pair *p, int count, int type)
{
    for (int i = 0; i < count; i++) {
        assert_int_equal(SSL_key_update(p->ssl, type), 1);
        assert_int_equal(SSL_do_handshake(p->ssl), 1);
    }
}

static void answers_an_update_request_before_its_next_data(void **state)
{
    struct pair p;

    (void)state;
    step_size_set(UINT32_MAX);
    pair_init(&p, "TLS_AES_128_GCM_SHA256", true, 0);
    peer_updates_keys(&p, 1, SSL_KEY_UPDATE_REQUESTED);
    assert_int_equal(both_ways(&p, 1), 1 + RECORD_ADDS_BYTES + UPDATE_BYTES);
    assert_int_equal(both_ways(&p, 1), 1 + RECORD_ADDS_BYTES);
    pair_close(&p);
    step_size_set(0);
}

static void limits_the_peers_key_updates(void **state)
{
    struct pair p;

    (void)state;
    for (int we_serve = 0; we_serve < 2; we_serve++) {
        pair_init(&p, "TLS_AES_128_GCM_SHA256", we_serve, 0);
        for (int i = 0; i < 3; i++) { /* Traffic restores the allowance. */
            peer_updates_keys(&p, TLS_KEY_UPDATES_MAX, SSL_KEY_UPDATE_NOT_REQUESTED);
            (void)both_ways(&p, LONG_BYTES);
        }
        peer_updates_keys(&p, TLS_KEY_UPDATES_MAX + 1, SSL_KEY_UPDATE_NOT_REQUESTED);
        assert_int_equal(SSL_write(p.ssl, "x", 1), 1);
        carry(&p);
        buf_reset(&plain);
        assert_int_equal(end_open(&p.ours, &p.theirs, &plain), KV_EDENIED);
        assert_int_equal(plain.len, 0);
        assert_non_null(strstr(tls_why(p.ours.tls), "too many TLS key updates"));
        pair_close(&p);
    }
}

static void assert_reason(const struct end *e, int reason)
{
    assert_non_null(strstr(tls_why(e->tls),
                           ERR_reason_error_string(ERR_PACK(ERR_LIB_SSL, 0, reason))));
}

static void both_sides_report_a_damaged_record(void **state)
{
    struct end client, server;

    (void)state;
    end_init(&client, caller, TLS_IS_CLIENT, "db");
    end_init(&server, node, TLS_SERVES_CLIENTS, NULL);
    ends_handshake(&client, &server);
    assert_int_equal(tls_seal(client.tls, kv_bytes_str("hello"), &client.out), 0);
    client.out.data[9] ^= 1;
    assert_int_equal(end_open(&server, &client, &plain), KV_EDENIED);
    assert_int_equal(end_open(&client, &server, &plain), KV_EDENIED);
    assert_reason(&server, SSL_R_DECRYPTION_FAILED_OR_BAD_RECORD_MAC);
    assert_reason(&client, SSL_R_SSLV3_ALERT_BAD_RECORD_MAC);
    end_close(&client);
    end_close(&server);
}

/* A chain of equal certificates is short after compression (RFC 8879). */
static void compression_does_not_lift_the_handshake_limit(void **state)
{
    struct pair p;
    SSL_CTX *c = SSL_CTX_new(TLS_method());

    (void)state;
    assert_int_equal(SSL_CTX_use_certificate_chain_file(c, "n/tls.crt"), 1);
    assert_int_equal(SSL_CTX_use_PrivateKey_file(c, "n/tls.key", SSL_FILETYPE_PEM), 1);
    for (int bytes = 0; bytes <= TLS_HANDSHAKE_BYTES_MAX;) {
        assert_int_equal(SSL_CTX_add1_chain_cert(c, SSL_CTX_get0_certificate(c)), 1);
        bytes += i2d_X509(SSL_CTX_get0_certificate(c), NULL);
    }
    pair_handshake(&p, c, true);
    assert_int_equal(p.ours.rc, KV_EDENIED);
    assert_non_null(strstr(tls_why(p.ours.tls), "handshake is longer"));
    pair_close(&p);
}

/* The peer must not see later data after a part was lost. */
static void a_failed_write_ends_the_connection(void **state)
{
    struct buf small;
    struct pair p;

    (void)state;
    pair_init(&p, "TLS_AES_128_GCM_SHA256", true, 0);
    buf_init(&small, RECORD_ADDS_BYTES + 3);
    assert_int_equal(tls_seal(p.ours.tls, kv_bytes_str("four"), &small), KV_ENOMEM);
    assert_int_equal(tls_seal(p.ours.tls, kv_bytes_str("x"), &p.ours.out), KV_ENOMEM);
    assert_int_equal(p.ours.out.len, 0);
    buf_close(&small);
    pair_close(&p);
}

static int record_buffers; /* OpenSSL's live allocations that can hold a record. */

static int is_record_buffer(void *block)
{
    return block != NULL && malloc_usable_size(block) >= CONTENT_BYTES_MAX;
}

static void *counted_realloc(void *block, size_t bytes, const char *file, int line)
{
    (void)file, (void)line;
    record_buffers -= is_record_buffer(block);
    if (bytes == 0) {
        free(block);
        return NULL;
    }
    block = realloc(block, bytes);
    record_buffers += is_record_buffer(block);
    return block;
}

static void *counted_malloc(size_t bytes, const char *file, int line)
{
    return counted_realloc(NULL, bytes, file, line);
}

static void counted_free(void *block, const char *file, int line)
{
    (void)counted_realloc(block, 0, file, line);
}

static void an_idle_connection_holds_no_record_buffer(void **state)
{
    struct end client, server;
    struct kv_bytes half;
    uint8_t room[8];
    size_t len;
    int before;

    (void)state;
    end_init(&client, caller, TLS_IS_CLIENT, "db");
    end_init(&server, node, TLS_SERVES_CLIENTS, NULL);
    ends_handshake(&client, &server);
    assert_int_equal(tls_seal(client.tls, kv_bytes_str("request"), &client.out), 0);

    before = record_buffers; /* A partial record needs one, so the count works. */
    half = kv_bytes(client.out.data, 9);
    assert_int_equal(tls_open(server.tls, &half, room, sizeof room, &len, &server.out),
                     0);
    assert_int_equal(record_buffers, before + 1);
    end_drop(&client, 9);

    assert_int_equal(end_open(&server, &client, &plain), 0);
    assert_int_equal(tls_seal(server.tls, kv_bytes(text, LONG_BYTES), &server.out), 0);
    assert_int_equal(end_open(&client, &server, &plain), 0);
    before = record_buffers;
    end_close(&client);
    end_close(&server);
    assert_int_equal(record_buffers, before);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_suite_works_on_both_sides),
        cmocka_unit_test(records_are_as_short_as_a_client_asks),
        cmocka_unit_test(updates_its_key_at_the_byte_limit),
        cmocka_unit_test(answers_an_update_request_before_its_next_data),
        cmocka_unit_test(limits_the_peers_key_updates),
        cmocka_unit_test(both_sides_report_a_damaged_record),
        cmocka_unit_test(compression_does_not_lift_the_handshake_limit),
        cmocka_unit_test(a_failed_write_ends_the_connection),
        cmocka_unit_test(an_idle_connection_holds_no_record_buffer),
    };

    KV_ASSERT(CRYPTO_set_mem_functions(counted_malloc, counted_realloc, counted_free) ==
              1);
    return cmocka_run_group_tests_name("common/traffic", tests, setup, teardown);
}
