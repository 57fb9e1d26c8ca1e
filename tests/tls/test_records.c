/* tests/tls/test_records.c - our records against libssl's, and against a side that
 * breaks the rules. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "raft/base/portion.h"
#include "tests/tls/certs.h"
#include "tests/tls/forge.h"
#include "tls/parts.h"

#define BYTES(text)                               \
    {                                             \
        (const uint8_t *)(text), sizeof(text) - 1 \
    }

enum {
    LONG_BYTES = 3 * RECORDS_CONTENT_BYTES_MAX + 1,
};

static uint8_t text[LONG_BYTES];
static struct tls_context *node, *caller;
static struct buf wire, plain, answer;

static int setup(void **state)
{
    struct made ca;

    (void)state;
    made_enter();
    ca = made_authority();
    made_folder("n", ca, ca, (struct wish){.names = "URI:kvd://prod/node/1,DNS:db"});
    node = made_context((struct tls_source){.dir = "n", .node = 1});
    caller = made_context((struct tls_source){.ca_file = "n/ca.crt"});
    made_free(ca);
    for (size_t i = 0; i < sizeof text; i++) {
        text[i] = (uint8_t)(i % 251); /* With zeros, as padding has. */
    }
    buf_init(&wire, 1 << 20);
    buf_init(&plain, 1 << 20);
    buf_init(&answer, 1 << 20);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    tls_context_free(node);
    tls_context_free(caller);
    buf_close(&wire);
    buf_close(&plain);
    buf_close(&answer);
    made_leave();
    return 0;
}

/* ---- against libssl ---- */

struct pair {
    struct end ours, theirs; /* Of `theirs` only `out` is used. */
    SSL *ssl;
};

/* Ours to libssl, and what it has written to theirs.out. */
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

/* As a server libssl sends its tickets, as a proxy would. */
static void pair_init(struct pair *p, const char *suite, bool we_serve, uint8_t shorter)
{
    SSL_CTX *c = SSL_CTX_new(TLS_method());

    assert_true(SSL_CTX_set_ciphersuites(c, suite) == 1 &&
                SSL_CTX_set_tlsext_max_fragment_length(c, shorter) == 1);
    assert_true(we_serve ||
                (SSL_CTX_use_certificate_chain_file(c, "n/tls.crt") == 1 &&
                 SSL_CTX_use_PrivateKey_file(c, "n/tls.key", SSL_FILETYPE_PEM) == 1));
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
    assert_int_equal(p->ours.rc, 0);
    assert_null(p->ours.tls->ssl);
    assert_string_equal(SSL_get_cipher(p->ssl), suite);
    assert_int_equal(p->theirs.out.len > 0, !we_serve);
}

static void pair_close(struct pair *p)
{
    SSL_free(p->ssl);
    end_close(&p->ours);
    buf_close(&p->theirs.out);
}

/* Returns what we have sent for `len` bytes. */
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
    assert_in_range(sent, len + RECORDS_ADD_BYTES, tls_sealed_bytes(len));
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
    tls_goodbye(p->ours.tls, &p->ours.out);
    tls_goodbye(p->ours.tls, &p->ours.out);
    assert_int_equal(p->ours.out.len, RECORDS_ADD_BYTES + 2);
    carry(p);
    assert_int_equal(SSL_get_error(p->ssl, SSL_read(p->ssl, &none, 1)),
                     SSL_ERROR_ZERO_RETURN);
    assert_int_equal(tls_seal(p->ours.tls, kv_bytes_str("late"), &p->ours.out),
                     KV_ECLOSED);
}

static void libssl_understands_each_suite_on_both_sides(void **state)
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
        assert_int_equal(both_ways(&p, 16384), 16384 + count * RECORDS_ADD_BYTES);
        pair_close(&p);
    }
}

static void keys_change_when_asked_for_and_before_they_wear_out(void **state)
{
    const size_t usual = 1 + RECORDS_ADD_BYTES, update = 5 + RECORDS_ADD_BYTES;
    struct pair p;

    (void)state;
    pair_init(&p, "TLS_AES_128_GCM_SHA256", true, 0);
    portion_set(3);
    for (int i = 0; i < 10; i++) { /* Each is sealed to 1 KiB. */
        assert_int_equal(both_ways(&p, 1024 - RECORDS_ADD_BYTES),
                         i > 0 && i % 3 == 0 ? 1024 + update : 1024);
    }
    for (int i = 0; i < 5; i++) { /* Many wishes get one answer. */
        assert_true(SSL_key_update(p.ssl, SSL_KEY_UPDATE_REQUESTED) == 1 &&
                    SSL_do_handshake(p.ssl) == 1);
    }
    assert_int_equal(both_ways(&p, 1), usual + update);
    assert_int_equal(both_ways(&p, 1), usual);
    portion_set(0);
    pair_close(&p);
}

static void a_damaged_record_is_blamed_on_its_way(void **state)
{
    struct end client, server;

    (void)state;
    end_init(&client, caller, TLS_IS_CLIENT, "db");
    end_init(&server, node, TLS_SERVES_CLIENTS, NULL);
    ends_shake(&client, &server);
    assert_int_equal(tls_seal(client.tls, kv_bytes_str("hello"), &client.out), 0);
    client.out.data[9] ^= 1;
    assert_int_equal(end_open(&server, &client, &plain), KV_EDENIED);
    assert_int_equal(end_open(&client, &server, &plain), KV_EDENIED);
    assert_string_equal(tls_why(server.tls), "TLS with it failed: this side has sent "
                                             "the alert 20, bad record mac");
    assert_string_equal(tls_why(client.tls), "TLS with db failed: the other side has "
                                             "sent the alert 20, bad record mac");
    assert_int_equal(tls_seal(server.tls, kv_bytes_str("x"), &server.out), KV_EDENIED);
    end_close(&client);
    end_close(&server);
}

/* ---- against a side that breaks the rules ---- */

static struct records sender, reader;

static void begin(bool reader_is_client)
{
    forge_init(&sender, &reader, reader_is_client);
    buf_reset(&wire);
    buf_reset(&plain);
    buf_reset(&answer);
}

/* Reads `wire`; where we refuse, the other side must hear our alert. Returns the
 * alert's number, or what is no refusal. */
static int end(size_t piece, size_t room)
{
    int rc = forge_read(&reader, buf_bytes(&wire), piece, room, &plain, &answer);
    bool refuses = rc == KV_EDENIED && !reader.is_theirs;

    assert_int_equal(forge_read(&sender, buf_bytes(&answer), 99, 99, &plain, &wire),
                     refuses ? KV_EDENIED : 0);
    assert_true(!refuses || (sender.is_theirs && sender.alert == reader.alert));
    assert_true(rc != 0 || reader.held.len > 0 || reader.held.cap == 0);
    rc = rc == KV_EDENIED ? reader.alert : rc;
    records_close(&sender);
    records_close(&reader);
    return rc;
}

static void any_pieces_and_any_room_give_the_same(void **state)
{
    static const size_t sizes[] = {1, 2, 4, 5, 6, 22, 23, 24, 300, 16405, 16406, 99999};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(sizes) * KV_ARRAY_COUNT(sizes); i++) {
        begin(false);
        assert_int_equal(records_seal(&sender, kv_bytes(text, 1), &wire), 0);
        assert_int_equal(records_seal(&sender, kv_bytes(text, 0), &wire), 0);
        assert_int_equal(records_seal(&sender, kv_bytes(text + 1, 16685), &wire), 0);
        assert_int_equal(
            end(sizes[i / KV_ARRAY_COUNT(sizes)], sizes[i % KV_ARRAY_COUNT(sizes)]), 0);
        assert_true(kv_bytes_equal(buf_bytes(&plain), kv_bytes(text, 16686)));
    }
}

static void what_is_changed_repeated_or_left_out_is_refused(void **state)
{
    const size_t one = 2 + RECORDS_ADD_BYTES;

    (void)state;
    for (size_t i = 0; i < 8 * one + 2; i++) {
        begin(false);
        for (int k = 0; k < 3; k++) {
            forge(&sender, kv_bytes_str("ab\x17"), &wire);
        }
        if (i < 8 * one) {
            wire.data[one + i / 8] ^= (uint8_t)(1u << i % 8);
        } else {
            memcpy(wire.data + one, wire.data + (i % 2) * 2 * one, one);
        }
        buf_append(&wire, text, 20000); /* For lengths that have grown. */
        assert_true(end(i % 2 == 0 ? 99999 : 7, 99999) > 0);
        assert_true(kv_bytes_equal(buf_bytes(&plain), kv_bytes_str("ab")));
    }
}

static void each_rule_has_its_alert(void **state)
{
    enum {
        ODD = SSL_AD_UNEXPECTED_MESSAGE,
        BAD = SSL_AD_DECODE_ERROR
    };
    static const struct {
        struct kv_bytes inner[3];
        bool is_client;
        int outcome;
    } rows[] = {
        {{BYTES("\x17"), BYTES("x\x17\0\0\0")}, false, 0},
        {{BYTES("\0")}, false, ODD},
        {{BYTES("\0\0\0")}, false, ODD},
        {{BYTES("\x01\x14")}, false, ODD},
        {{BYTES("\x01\x00\x15"), BYTES("\0")}, false, KV_ECLOSED},
        {{BYTES("\x01\x5a\x15")}, false, 0},
        {{BYTES("\x01\x2a\x15")}, false, SSL_AD_BAD_CERTIFICATE},
        {{BYTES("\x01\x15")}, false, BAD},
        {{BYTES("\x01\0\0\x15")}, false, BAD},
        {{BYTES("\x16")}, true, ODD},
        {{BYTES("\x01\0\0\x01x\x16")}, false, ODD},
        {{BYTES("\x0d\0\0\x01x\x16")}, true, ODD},
        {{BYTES("\x04\0\0\x01x\x16")}, false, ODD},
        {{BYTES("\x04\0\0\0\x16")}, true, BAD},
        {{BYTES("\x04\0\0\x01x\x04\0\x16"), BYTES("\0\x02yz\x16"), BYTES("x\x17")},
         true,
         0},
        {{BYTES("\x04\0\0\x02x\x16"), BYTES("x\x17")}, true, ODD},
        {{BYTES("\x18\x16"), BYTES("\x01\0\x15")}, false, ODD},
        {{BYTES("\x18\0\0\x02\0\0\x16")}, false, BAD},
        {{BYTES("\x18\0\0\x01\x02\x16")}, false, SSL_AD_ILLEGAL_PARAMETER},
        {{BYTES("\x18\0\0\x01\0\x18\x16")}, false, ODD},
        {{BYTES("\x18\0\0\x01\x16"), BYTES("\0\x16"), BYTES("old key\x17")},
         false,
         SSL_AD_BAD_RECORD_MAC},
    };

    (void)state;
    for (size_t i = 0; i < 2 * KV_ARRAY_COUNT(rows); i++) {
        begin(rows[i / 2].is_client);
        for (size_t k = 0; k < 3 && rows[i / 2].inner[k].len > 0; k++) {
            forge(&sender, rows[i / 2].inner[k], &wire);
        }
        assert_int_equal(end(i % 2 == 0 ? 999 : 1, 999), rows[i / 2].outcome);
    }
}

/* Returns what end() says of one record. */
static int end_padded(size_t content, size_t zeros)
{
    static uint8_t inner[RECORDS_CONTENT_BYTES_MAX + 256];

    memset(inner, 0, sizeof inner);
    inner[content] = RECORDS_DATA;
    begin(false);
    forge(&sender, kv_bytes(inner, content + 1 + zeros), &wire);
    return end(zeros % 2 == 0 ? 99999 : 999, 99999);
}

static void lengths_have_bounds(void **state)
{
    (void)state;
    assert_int_equal(end_padded(RECORDS_CONTENT_BYTES_MAX, 239), 0);
    assert_int_equal(plain.len, RECORDS_CONTENT_BYTES_MAX);
    assert_int_equal(end_padded(RECORDS_CONTENT_BYTES_MAX, 240),
                     SSL_AD_RECORD_OVERFLOW);
    assert_int_equal(end_padded(RECORDS_CONTENT_BYTES_MAX + 1, 0),
                     SSL_AD_RECORD_OVERFLOW);
    for (int i = 0; i < 2; i++) {
        begin(false);
        buf_append(&wire, i == 0 ? "\x17\x03\x03\0\x10" : "\x17\x03\x03\0\0", 5);
        assert_int_equal(end(99, 99), SSL_AD_BAD_RECORD_MAC);
    }
}

static void announce_keys(int count)
{
    for (int i = 0; i < count; i++) {
        sender.owes_key = true;
        assert_int_equal(records_seal(&sender, kv_bytes_str("x"), &wire), 0);
    }
}

static void new_keys_are_earned_by_data(void **state)
{
    (void)state;
    portion_set(RECORDS_KEY_KIB);
    for (int more = 0; more < 2; more++) {
        begin(false);
        assert_int_equal(records_seal(&sender, kv_bytes(text, 9000), &wire), 0);
        announce_keys(RECORDS_UPDATES_MAX + more); /* Nothing was saved up. */
        assert_int_equal(end(999, 999), more ? SSL_AD_UNEXPECTED_MESSAGE : 0);

        begin(false); /* Who only listens earns them, too. */
        announce_keys(RECORDS_UPDATES_MAX);
        assert_int_equal(forge_read(&reader, buf_bytes(&wire), 99, 99, &plain, &answer),
                         0);
        buf_reset(&wire);
        assert_int_equal(
            records_seal(&reader, kv_bytes(text, 2 * RECORDS_UPDATE_BYTES), &answer),
            0);
        announce_keys(2 + more);
        assert_int_equal(end(999, 999), more ? SSL_AD_UNEXPECTED_MESSAGE : 0);
    }
    portion_set(0);
}

static void a_secret_that_did_not_come_is_no_key(void **state)
{
    (void)state;
    assert_false(records_init(&reader, &(struct records_terms){.aead = forge_cipher(),
                                                               .digest = "SHA256",
                                                               .sending = {{1}, 32}}));
    records_close(&reader);
}

/* The reader would not notice that a part is missing. */
static void sealing_ends_for_good_without_room(void **state)
{
    struct buf small;

    (void)state;
    begin(false);
    buf_init(&small, RECORDS_ADD_BYTES + 3);
    assert_int_equal(records_seal(&sender, kv_bytes_str("four"), &small), KV_ENOMEM);
    assert_int_equal(small.len, 0);
    assert_int_equal(records_seal(&sender, kv_bytes_str("x"), &wire), KV_ECLOSED);
    buf_close(&small);
    assert_int_equal(end(1, 1), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(libssl_understands_each_suite_on_both_sides),
        cmocka_unit_test(records_are_as_short_as_a_client_asks),
        cmocka_unit_test(keys_change_when_asked_for_and_before_they_wear_out),
        cmocka_unit_test(a_damaged_record_is_blamed_on_its_way),
        cmocka_unit_test(any_pieces_and_any_room_give_the_same),
        cmocka_unit_test(what_is_changed_repeated_or_left_out_is_refused),
        cmocka_unit_test(each_rule_has_its_alert),
        cmocka_unit_test(lengths_have_bounds),
        cmocka_unit_test(new_keys_are_earned_by_data),
        cmocka_unit_test(a_secret_that_did_not_come_is_no_key),
        cmocka_unit_test(sealing_ends_for_good_without_room),
    };

    return cmocka_run_group_tests(tests, setup, teardown);
}
