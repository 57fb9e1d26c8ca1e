/* tests/common/test_policy.c - every role tightens the system's TLS policy, and none
 * weakens it. OpenSSL reads its configuration once, so each policy gets a process. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/wait.h>

#include <cmocka.h>

#include "tests/common/certs.h"
#include "common/tls/tls_internal.h"

/* What the other side supports, as commands of SSL_CONF_cmd(). */
struct offer {
    const char *name, *value;
    bool is_tls_1_2;
    bool is_accepted;
};

/* Lifts all restrictions from one end, which then supports only `offer`. */
static void end_offer(struct end *e, const struct offer *offer)
{
    const char *version = offer->is_tls_1_2 ? "TLSv1.2" : "TLSv1.3";
    const char *const commands[][2] = {
        {"MinProtocol", version},
        {"MaxProtocol", version},
        {"CipherString", "ALL:@SECLEVEL=0"},
        {"Ciphersuites", "TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384"},
        {"Groups", "X25519:P-256:P-384:P-521"},
        {offer->name, offer->value},
    };
    SSL_CONF_CTX *conf = SSL_CONF_CTX_new();

    (void)SSL_CONF_CTX_set_flags(conf, SSL_CONF_FLAG_FILE);
    SSL_CONF_CTX_set_ssl(conf, e->tls->ssl);
    for (size_t i = 0; i < KV_ARRAY_COUNT(commands) && commands[i][0] != NULL; i++) {
        KV_ASSERT(SSL_CONF_cmd(conf, commands[i][0], commands[i][1]) == 2);
    }
    SSL_CONF_CTX_free(conf);
}

static bool role_accepts(enum tls_role role, const struct offer *offer)
{
    bool is_peer = role == TLS_SERVES_NODES || role == TLS_DIALS_NODE;
    bool dials = role == TLS_IS_CLIENT || role == TLS_DIALS_NODE;
    struct tls_context *node = made_context((struct tls_source){.dir = "n", .node = 1});
    struct tls_context *caller = made_context((struct tls_source){.dir = "n"});
    struct end client, server;
    bool is_accepted;

    end_init(&client, is_peer ? node : caller, is_peer ? TLS_DIALS_NODE : TLS_IS_CLIENT,
             is_peer ? NULL : "db");
    end_init(&server, node,
             !dials    ? role
             : is_peer ? TLS_SERVES_NODES
                       : TLS_SERVES_CLIENTS,
             NULL);
    KV_ASSERT(SSL_set_alpn_protos(client.tls->ssl, NULL, 0) == 0);
    end_offer(dials ? &server : &client, offer);
    ends_handshake(&client, &server);
    is_accepted = client.rc == 0 && server.rc == 0;
    end_close(&client);
    end_close(&server);
    tls_context_free(node);
    tls_context_free(caller);
    return is_accepted;
}

static void policy_write(const char *policy)
{
    FILE *file = made_open(".", "openssl.cnf", "w");

    (void)fprintf(file,
                  "config_diagnostics=1\n"
                  "openssl_conf=a\n[a]\nssl_conf=b\n[b]\nsystem_default=c\n[c]\n%s\n",
                  policy);
    KV_ASSERT(fclose(file) == 0 && setenv("OPENSSL_CONF", "openssl.cnf", 1) == 0);
}

/* Returns the number of wrong outcomes. */
static int offers_try(const char *policy, const struct offer *offers, size_t count)
{
    struct made ca;
    int wrong = 0;

    policy_write(policy);
    ca = made_authority();
    made_dir("n", ca, ca, (struct cert_spec){.names = "URI:kvd://prod/node/1,DNS:db"});
    made_free(ca);
    for (size_t i = 0; i < count; i++) {
        for (enum tls_role role = TLS_SERVES_CLIENTS; role <= TLS_IS_CLIENT; role++) {
            bool is_peer = role == TLS_SERVES_NODES || role == TLS_DIALS_NODE;

            if (role_accepts(role, &offers[i]) !=
                (offers[i].is_accepted && !(is_peer && offers[i].is_tls_1_2))) {
                (void)fprintf(stderr, "offer %zu, role %d: wrong outcome\n", i,
                              (int)role);
                wrong++;
            }
        }
    }
    return wrong;
}

static void policy_check(const char *policy, const struct offer *offers, size_t count)
{
    int status = -1;
    pid_t child;

    made_enter();
    child = fork();
    if (child == 0) {
        _exit(offers_try(policy, offers, count));
    }
    assert_int_equal(waitpid(child, &status, 0), child);
    made_leave();
    assert_int_equal(status, 0);
}

static void keeps_the_version_suites_and_groups_of_a_strict_policy(void **state)
{
    static const struct offer offers[] = {
        {NULL, NULL, false, true},
        {NULL, NULL, true, false},
        {"Ciphersuites", "TLS_AES_128_GCM_SHA256", false, false},
        {"Groups", "X25519", false, false},
        {"Groups", "P-521", false, true},
    };

    (void)state;
    policy_check("MinProtocol=TLSv1.3\nCiphersuites=TLS_AES_256_GCM_SHA384\n"
                 "Groups=P-256:P-521",
                 offers, KV_ARRAY_COUNT(offers));
}

static void keeps_a_restricted_list_for_tls_1_2(void **state)
{
    static const struct offer offers[] = {
        {"CipherString", "ECDHE-ECDSA-AES256-GCM-SHA384", true, true},
        {"CipherString", "ECDHE-ECDSA-AES128-GCM-SHA256", true, false},
        {"CipherString", "ECDHE-ECDSA-AES256-SHA384", true, false},
    };

    (void)state;
    policy_check("CipherString=AES256", offers, KV_ARRAY_COUNT(offers));
}

static void disables_tls_1_2_if_the_policy_has_no_aead_for_it(void **state)
{
    static const struct offer offers[] = {{NULL, NULL, true, false},
                                          {NULL, NULL, false, true}};

    (void)state;
    policy_check("CipherString=ECDHE-ECDSA-AES256-SHA384", offers,
                 KV_ARRAY_COUNT(offers));
}

/* SHA-224 signatures need level 2 or less, SHA-1 signatures level 0. */
static void uses_the_higher_security_level(void **state)
{
    static const struct offer strict[] = {
        {NULL, NULL, true, true}, {"SignatureAlgorithms", "ECDSA+SHA224", true, false}};
    static const struct offer lax[] = {
        {"SignatureAlgorithms", "ECDSA+SHA224", true, true},
        {"SignatureAlgorithms", "ECDSA+SHA1", true, false}};

    (void)state;
    policy_check("CipherString=DEFAULT:@SECLEVEL=3", strict, KV_ARRAY_COUNT(strict));
    policy_check("CipherString=ALL:@SECLEVEL=0", lax, KV_ARRAY_COUNT(lax));
}

/* OpenSSL ignores an invalid line before 3.4. */
static void an_invalid_policy_is_ignored_or_named(void **state)
{
    int status = -1;
    pid_t child;

    (void)state;
    made_enter();
    child = fork();
    if (child == 0) {
        struct tls_context *c;
        char why[TLS_WHY_BYTES];
        int rc;

        policy_write("MinProtocol=TLSv9");
        rc = tls_context_new(&(struct tls_source){0}, &c, why);
        _exit(OPENSSL_version_major() == 3 && OPENSSL_version_minor() < 4
                  ? rc != 0
                  : rc != KV_EINVAL || strstr(why, "openssl.cnf") == NULL);
    }
    assert_int_equal(waitpid(child, &status, 0), child);
    made_leave();
    assert_int_equal(status, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(keeps_the_version_suites_and_groups_of_a_strict_policy),
        cmocka_unit_test(keeps_a_restricted_list_for_tls_1_2),
        cmocka_unit_test(disables_tls_1_2_if_the_policy_has_no_aead_for_it),
        cmocka_unit_test(uses_the_higher_security_level),
        cmocka_unit_test(an_invalid_policy_is_ignored_or_named),
    };

    return cmocka_run_group_tests_name("common/policy", tests, NULL, NULL);
}
