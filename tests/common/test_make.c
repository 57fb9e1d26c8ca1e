/* tests/common/test_make.c - generated certificates load, and keys are preserved. */
#include <ftw.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include <cmocka.h>

#include "common/base/err.h"
#include "common/tls/make.h"

static char why[TLS_WHY_BYTES], directory[256];
static uint64_t now_ms;

static int setup(void **state)
{
    const char *const hosts[] = {"10.0.0.1+db1.example+fe80::1", "127.0.0.1"};
    const char *tmp = getenv("TMPDIR");
    struct timespec now;

    (void)state;
    (void)snprintf(directory, sizeof directory, "%s/make-XXXXXX",
                   tmp == NULL ? "/tmp" : tmp);
    assert_true(mkdtemp(directory) != NULL && chdir(directory) == 0);
    assert_int_equal(clock_gettime(CLOCK_REALTIME, &now), 0);
    now_ms = (uint64_t)now.tv_sec * 1000;
    return tls_make_cluster("dir", "prod", hosts, 2, now_ms + 999, why);
}

static int one_remove(const char *path, const struct stat *s, int kind, struct FTW *at)
{
    (void)s, (void)kind, (void)at;
    return remove(path);
}

static int teardown(void **state)
{
    (void)state;
    return chdir("/") != 0 ? -1 : nftw(directory, one_remove, 8, FTW_DEPTH | FTW_PHYS);
}

static struct stat stat_of(const char *path)
{
    struct stat s;

    assert_int_equal(stat(path, &s), 0);
    return s;
}

static struct tls_info diag_of(const char *dir, uint32_t node)
{
    const struct tls_source source = {.dir = dir, .node = node};
    struct tls_context *c = NULL;
    struct tls_info diag;

    if (tls_context_new(&source, &c, why) != 0) {
        fail_msg("%s", why);
    }
    diag = *tls_context_info(c);
    tls_context_free(c);
    return diag;
}

static void refused(int rc, const char *part)
{
    if (rc == 0 || strstr(why, part) == NULL) {
        fail_msg("%d: %s", rc, why);
    }
}

static void a_cluster_is_complete_and_not_backdated(void **state)
{
    struct tls_info node = diag_of("dir/node2", 2), root = diag_of("dir/root", 0);
    struct tls_signers signers;

    (void)state;
    assert_string_equal(node.own.cluster, "prod");
    assert_int_equal(node.own.from_ms, now_ms);
    assert_int_equal(node.own.until_ms, now_ms + TLS_NODE_DAYS * TLS_DAY_MS);
    assert_int_equal(root.own.kind, TLS_ROOT);
    assert_int_equal(root.own.until_ms, now_ms + 7 * TLS_DAY_MS);
    assert_int_equal(tls_signers_read("dir", TLS_CA_KEY, &signers, why), 0);
    assert_memory_equal(signers.all[0].hash, node.authorities[0].hash, TLS_HASH_BYTES);
    assert_int_equal(stat_of("dir").st_mode & 0777, 0700);
    assert_int_equal(stat_of("dir/ca.key").st_mode & 0777, 0600);
    assert_int_equal(stat_of("dir/node1/tls.key").st_mode & 0777, 0600);
    assert_int_equal(stat_of("dir/.gitignore").st_size, 2);
}

static void reads_back_certificate_parameters(void **state)
{
    struct tls_cert_params o = {
        .name = {.kind = TLS_ROOT, .user = "ann", .from_ms = now_ms}};

    (void)state;
    assert_int_equal(tls_make_dir("dir", &o, "ann", why), 0);
    assert_string_equal(diag_of("ann", 0).own.user, "ann");
    assert_int_equal(tls_cert_params_read("ann", &o, why), 0);
    assert_string_equal(o.name.user, "ann");
    assert_int_equal(tls_cert_params_read("dir/node1", &o, why), 0);
    assert_string_equal(o.hosts, "10.0.0.1+db1.example+fe80::1");
    assert_int_equal(o.name.node, 1);
}

static void a_key_stays_unless_a_new_one_is_wanted(void **state)
{
    struct tls_cert_params o = {
        .name = {.kind = TLS_NODE, .node = 1, .from_ms = now_ms}};
    ino_t before = stat_of("dir/node1/tls.key").st_ino;

    (void)state;
    refused(tls_make_cluster("dir", "prod", NULL, 1, now_ms, why), "ca.key exists");
    assert_int_equal(tls_make_dir("dir", &o, "dir/node1", why), 0);
    assert_int_equal(stat_of("dir/node1/tls.key").st_ino, before);
    o.wants_new_key = true;
    assert_int_equal(link("dir/node1/tls.key", "kept"), 0);
    assert_int_equal(tls_make_dir("dir", &o, "dir/node1", why), 0);
    assert_int_not_equal(stat_of("dir/node1/tls.key").st_ino, before);
    (void)diag_of("dir/node1", 1);
}

static void adds_a_second_ca_and_removes_the_first(void **state)
{
    struct tls_signers both, sole;
    struct tls_cert_params o;

    (void)state;
    assert_int_equal(tls_make_authority("dir", "next.key", "prod", now_ms, why), 0);
    assert_int_equal(rename("dir/next.key", "dir/ca.key"), 0);
    assert_int_equal(tls_signers_read("dir", TLS_CA_KEY, &both, why), 0);
    assert_true(both.count == 2 && !both.all[0].signs_own && both.all[1].signs_own);
    assert_int_equal(tls_cert_params_read("dir/node1", &o, why), 0);
    assert_memory_equal(o.signer, both.all[0].hash, TLS_HASH_BYTES);
    assert_int_equal(tls_make_dir("dir", &o, "dir/node1", why), 0);
    assert_true(diag_of("dir/node1", 1).authorities[1].signs_own);
    assert_int_equal(tls_drop_other_cas("dir", why), 0);
    assert_int_equal(tls_signers_read("dir", NULL, &sole, why), 0);
    assert_int_equal(sole.count, 1);
    assert_memory_equal(sole.all[0].hash, both.all[1].hash, TLS_HASH_BYTES);
}

static void wrong_files_and_hosts_are_named(void **state)
{
    const char *const wrong[] = {"",     "a b", "a,DNS:b", "10.0.0.256",
                                 "a..b", "-a",  "h:1"};
    struct tls_cert_params o = {.name = {.kind = TLS_USER, .user = "shop"}};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(wrong); i++) {
        assert_false(tls_host_is_valid(wrong[i]));
    }
    refused(tls_make_cluster("new", "prod", wrong + 1, 1, now_ms, why),
            "\"a b\" is not a valid");
    assert_int_equal(access("new", F_OK), -1);
    refused(tls_make_dir("dir", &o, "no/such", why),
            "cannot create the directory no/such");
    assert_int_equal(rename("dir/root/tls.key", "dir/ca.key"), 0);
    refused(tls_make_dir("dir", &o, "shop", why), "matches no certificate");
    assert_int_equal(truncate("dir/ca.key", 100), 0);
    refused(tls_make_dir("dir", &o, "shop", why),
            "dir/ca.key contains no complete key");
    assert_int_equal(
        truncate("dir/node1/tls.crt", stat_of("dir/node1/tls.crt").st_size - 99), 0);
    refused(tls_cert_params_read("dir/node1", &o, why), "is truncated");
}

#define CASE(test) cmocka_unit_test_setup_teardown(test, setup, teardown)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        CASE(a_cluster_is_complete_and_not_backdated),
        CASE(reads_back_certificate_parameters),
        CASE(a_key_stays_unless_a_new_one_is_wanted),
        CASE(adds_a_second_ca_and_removes_the_first),
        CASE(wrong_files_and_hosts_are_named),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("common/make", tests, NULL, NULL);
}
