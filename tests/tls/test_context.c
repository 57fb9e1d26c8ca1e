/* tests/tls/test_context.c - a folder is taken as a whole, or one line says why not. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tests/tls/certs.h"

#define NODE_1 "URI:kvd://prod/node/1,IP:10.0.0.1,DNS:localhost,IP:127.0.0.1,IP:::1"

static struct made ca, foreign;

static const struct tls_source node_1 = {.dir = "n", .node = 1};

static int setup(void **state)
{
    (void)state;
    made_enter();
    ca = made_authority();
    foreign = made_authority();
    made_folder("n", ca, ca, (struct wish){.names = NODE_1});
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    made_free(ca);
    made_free(foreign);
    made_leave();
    return 0;
}

static void refused(const char *words)
{
    struct tls_context *c = NULL;
    char why[TLS_WHY_BYTES];

    assert_int_equal(tls_context_new(&node_1, &c, why), KV_EINVAL);
    assert_null(c);
    if (strstr(why, words) == NULL) {
        fail_msg("\"%s\" lacks \"%s\"", why, words);
    }
}

static struct tls_facts facts_read(void)
{
    struct tls_context *c = made_context(node_1);
    struct tls_facts facts = *tls_context_facts(c);

    tls_context_free(c);
    return facts;
}

static off_t size_of(const char *path)
{
    struct stat st;

    assert_int_equal(stat(path, &st), 0);
    return st.st_size;
}

static void facts_name_the_node_and_who_signs_it(void **state)
{
    struct tls_facts facts;

    (void)state;
    made_write_cert("n", "ca.crt", "w", foreign);
    made_write_cert("n", "ca.crt", "a", ca);
    made_write_cert("n", "ca.crt", "a", ca);
    facts = facts_read();
    assert_string_equal(facts.own.cluster, "prod");
    assert_int_equal(facts.own.until_ms - facts.own.from_ms, 7000ull * DAY_S);
    assert_int_equal(facts.authorities_count, 2);
    assert_false(facts.authorities[0].signs_own);
    assert_true(facts.authorities[1].signs_own);
    assert_false(facts.is_key_readable);
    assert_int_equal(chmod("n/tls.key", 0644), 0);
    assert_true(facts_read().is_key_readable);
}

/* Only the last newline may be missing. */
static void a_file_that_is_cut_at_any_byte_is_refused(void **state)
{
    off_t first = size_of("n/ca.crt");

    (void)state;
    made_write_cert("n", "ca.crt", "a", foreign);
    for (off_t len = size_of("n/ca.crt") - 2; len > first; len--) {
        assert_int_equal(truncate("n/ca.crt", len), 0);
        refused("ca.crt ends half-way");
    }
    made_write_cert("n", "ca.crt", "w", ca);
    for (off_t len = size_of("n/tls.key") - 2; len >= 0; len--) {
        assert_int_equal(truncate("n/tls.key", len), 0);
        refused("tls.key holds no whole key");
    }
    assert_int_equal(truncate("n/tls.crt", 0), 0);
    refused("tls.crt holds no certificate");
}

static void parts_that_do_not_fit_are_named(void **state)
{
    (void)state;
    made_write_key("n", "tls.key", foreign);
    refused("tls.key is not the key of tls.crt");
    assert_int_equal(unlink("n/tls.key"), 0);
    refused("tls.key is missing");
    made_folder("n", ca, foreign, (struct wish){.names = NODE_1});
    refused("no authority in ca.crt vouches for tls.crt");
    made_folder("n", ca, ca, (struct wish){.names = "URI:kvd://prod/node/2"});
    refused("tls.crt is that of node 2, and --id says 1; copy the folder of node 1");
    made_folder("n", ca, ca, (struct wish){.names = "URI:kvd://prod/root"});
    refused("is that of kvd://prod/root, not a node's");
    made_folder("n", ca, ca, (struct wish){.names = "DNS:db1"});
    refused("tls.crt has no URI");
    made_folder("n", ca, ca, (struct wish){.names = NODE_1, .usage = "serverAuth"});
    refused("both server and client use");
    made_folder("n", ca, ca, (struct wish){.names = NODE_1});
    made_write_cert("n", "public.crt", "w", foreign);
    refused("only one of public.crt and public.key");
    assert_int_equal(rename("n/tls.crt", "n/ca.crt"), 0);
    refused("no authority's");
}

static void a_bundle_of_authorities_is_refused(void **state)
{
    (void)state;
    for (int i = 0; i < TLS_AUTHORITIES_MAX; i++) {
        struct made more = made_authority();

        made_write_cert("n", "ca.crt", "a", more);
        made_free(more);
    }
    refused("more than 4 authorities");
}

static void a_node_starts_below_a_company_and_after_its_end(void **state)
{
    struct made below =
        made_new(&ca, (struct wish){.is_authority = true, .common_name = "below"});

    (void)state;
    made_folder("n", below, below,
                (struct wish){.names = NODE_1, .from_s = -9, .until_s = -5});
    assert_true(facts_read().authorities[0].signs_own);
    made_free(below);
}

#define T(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        T(facts_name_the_node_and_who_signs_it),
        T(a_file_that_is_cut_at_any_byte_is_refused),
        T(parts_that_do_not_fit_are_named),
        T(a_bundle_of_authorities_is_refused),
        T(a_node_starts_below_a_company_and_after_its_end),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("tls/context", tests, NULL, NULL);
}
