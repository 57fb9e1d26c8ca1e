/* tests/client/test_kvctl_context.c - contexts, the certificates that get into them,
 * and secrets at a terminal. */
#include "tests/lib/kvctl_fixture.h"

#include <ftw.h>
#include <netinet/in.h>

#include "client/kvctl/core/secret.h"
#include "common/tls/make.h"

static int one_remove(const char *path, const struct stat *s, int kind, struct FTW *at)
{
    (void)s, (void)kind;
    return at->level > 0 ? remove(path) : 0;
}

static int begin(void **state)
{
    struct box *box;

    (void)box_setup(state);
    box = *state;
    box->without_endpoints = true;
    return run(box, "cert create prod 127.0.0.1:1 [::1]:2:5+db2");
}

static int end(void **state)
{
    assert_int_equal(nftw(".", one_remove, 8, FTW_DEPTH | FTW_PHYS), 0);
    return box_teardown(state);
}

static bool are_same(const char *a, const char *b)
{
    static char first[OUT_MAX], second[OUT_MAX];

    return slurp(a, first) == slurp(b, second) && strcmp(first, second) == 0;
}

/* A context whose nodes are the fake server, without TLS. */
static void plain_make(const struct box *box, const char *dir)
{
    char why[TLS_WHY_BYTES];

    assert_int_equal(tls_make_file(dir, "url",
                                   kv_bytes_str(fake_server_endpoint(box->server)),
                                   false, why),
                     0);
}

/* Lets a context lead to a port of ours on which nobody listens; returns its socket. */
static int closed_make(const char *dir)
{
    struct sockaddr_in at = {.sin_family = AF_INET,
                             .sin_addr = {htonl(INADDR_LOOPBACK)}};
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    char why[TLS_WHY_BYTES], url[64];
    socklen_t len = sizeof at;

    assert_int_equal(bind(fd, (struct sockaddr *)&at, len), 0);
    assert_int_equal(getsockname(fd, (struct sockaddr *)&at, &len), 0);
    (void)snprintf(url, sizeof url, "kvds://127.0.0.1:%u", ntohs(at.sin_port));
    assert_int_equal(tls_make_file(dir, "url", kv_bytes_str(url), false, why), 0);
    return fd;
}

static void create_takes_no_other_clusters_context(void **state)
{
    struct box *box = *state;

    assert_non_null(strstr(box->out, "'1=127.0.0.1:1:2,2=[::1]:2:5'"));
    assert_int_equal(run(box, "cert create prod 127.0.0.1"), CTL_USAGE);
    assert_message(box, "kvctl does not overwrite its key");
    assert_int_equal(run(box, "cert create other 127.0.0.1 --context prod"), CTL_USAGE);
    assert_int_equal(access("other", F_OK), -1);
    assert_int_equal(rename("prod", "first"), 0);
    assert_int_equal(run(box, "cert create prod 127.0.0.1 127.0.0.1"), 0);
    assert_int_equal(run(box, "context"), 0);
    assert_string_equal(box->out, "   CONTEXT  USER  NODES\n"
                                  "   prod     root  127.0.0.1:1,[::1]:2\n"
                                  "*  prod-2   root  127.0.0.1:7410,127.0.0.1:7420\n");
    assert_int_equal(run(box, "cert root first"), 0);
    assert_true(are_same("first/root/tls.crt", "config/kvctl/prod/tls.crt"));
    assert_true(are_same("prod/root/tls.crt", "config/kvctl/prod-2/tls.crt"));
}

static void renew_keeps_names_and_the_old_keys(void **state)
{
    struct box *box = *state;
    char why[TLS_WHY_BYTES];
    struct tls_cert_params o;

    assert_int_equal(run(box, "cert root prod --for ann --ttl 1h"), 0);
    assert_int_equal(link("prod/node2/tls.key", "before"), 0);
    assert_int_equal(run(box, "cert renew prod/ -o json"), 0);
    assert_non_null(strstr(box->out, "\"uri\":\"kvd://prod/node/2\""));
    assert_false(are_same("before", "prod/node2/tls.key"));
    assert_true(are_same("before", "prod/old/node2.1/tls.key"));
    assert_int_equal(tls_cert_params_read("prod/node2", &o, why), 0);
    assert_string_equal(o.hosts, "db2");
    assert_int_equal(tls_cert_params_read("config/kvctl/prod", &o, why), 0);
    assert_string_equal(o.name.user, "ann");
    assert_int_equal(o.name.until_ms - o.name.from_ms, 3600 * 1000);
    assert_int_equal(run(box, "cert root prod --ttl 32d"), CTL_USAGE);
}

static void reports_an_expired_certificate(void **state)
{
    const struct tls_cert_params o = {.name = {.kind = TLS_ROOT, .from_ms = 1000}};
    struct box *box = *state;
    char why[TLS_WHY_BYTES];

    assert_int_equal(tls_make_dir("prod", &o, "config/kvctl/prod", why), 0);
    assert_int_equal(run(box, "status"), CTL_AUTH);
    assert_message(
        box,
        "context prod expired on 1970-01-08; issue a new one with: kvctl cert root "
        "prod");
}

static void context_sources_apply_in_order_of_precedence(void **state)
{
    struct box *box = *state;
    int closed = closed_make("config/kvctl/prod");

    plain_make(box, "config/kvctl/fake");
    assert_int_equal(run(box, "put a 1"), CTL_CONNECT);
    assert_message(box, "of context prod: ");
    assert_int_equal(setenv("KVCTL_CONTEXT", "fake\r", 1), 0);
    assert_int_equal(run(box, "put a 1"), 0);
    assert_int_equal(run(box, "put a 1 --context prod"), CTL_CONNECT);
    box->without_endpoints = false;
    assert_int_equal(run(box, "put a 1 --context prod"), CTL_USAGE);
    assert_message(box, "omit --context or --endpoints");
    box->without_endpoints = true;
    assert_int_equal(unsetenv("KVCTL_CONTEXT"), 0);
    plain_make(box, "cluster");
    assert_int_equal(rename("cluster/url", "cluster/endpoints"), 0);
    assert_int_equal(run(box, "put a 1"), CTL_USAGE);
    assert_message(box, "name different clusters; add --context prod, or");
    assert_int_equal(run(box, "context none"), 0);
    assert_int_equal(run(box, "put a 1"), 0);
    (void)close(closed);
}

static void a_deleted_context_is_gone(void **state)
{
    struct box *box = *state;

    assert_int_equal(run(box, "context del prod/root"), CTL_USAGE);
    assert_int_equal(run(box, "context del .."), CTL_USAGE);
    assert_int_equal(run(box, "context del prod"), 0);
    assert_int_equal(access("config/kvctl/prod", F_OK), -1);
    assert_int_equal(run(box, "context prod"), CTL_NO);
    assert_int_equal(run(box, "status"), CTL_CONNECT);
    assert_message(box, "no endpoints are configured");
}

/* Types at the prompt. Returns how the asker has ended; *out_shown: all that the
 * terminal has shown. */
static int type(const char *keys, char out_shown[256])
{
    char name[64], secret[USER_SECRET_BYTES_MAX + 1];
    int master = terminal_open(name, sizeof name);
    int slave = open(name, O_RDWR | O_NOCTTY | O_CLOEXEC);
    struct termios after;
    ssize_t len, more;
    int status = 0;
    pid_t pid = fork();

    if (pid == 0) {
        (void)dup2(slave, STDIN_FILENO);
        (void)dup2(slave, STDERR_FILENO);
        signal_set(SIGINT, SIG_DFL);
        _exit(ctl_secret_ask("?", secret) != CTL_OK || strcmp(secret, "a b") != 0);
    }
    len = read(master, out_shown, 1);
    assert_int_equal(write(master, keys, strlen(keys)), strlen(keys));
    assert_int_equal(waitpid(pid, &status, 0), pid);
    more = read(master, out_shown + 1, 200);
    assert_true(len == 1 && more > 0);
    out_shown[len + more] = '\0';
    assert_int_equal(tcgetattr(slave, &after), 0);
    assert_true((after.c_lflag & ECHO) != 0);
    (void)close(slave);
    (void)close(master);
    return WIFSIGNALED(status) ? -WTERMSIG(status) : WEXITSTATUS(status);
}

static void a_typed_secret_is_not_shown(void **state)
{
    char shown[256];

    (void)state;
    assert_int_equal(type(" a b\n", shown), 0);
    assert_string_equal(shown, "?\n");
    assert_int_equal(type("half\x03", shown), -SIGINT);
    assert_string_equal(shown, "?\n");
}

#define CASE(test) cmocka_unit_test_setup_teardown(test, begin, end)

static const struct CMUnitTest tests[] = {
    CASE(create_takes_no_other_clusters_context),
    CASE(renew_keeps_names_and_the_old_keys),
    CASE(reports_an_expired_certificate),
    CASE(context_sources_apply_in_order_of_precedence),
    CASE(a_deleted_context_is_gone),
    CASE(a_typed_secret_is_not_shown),
};

BOX_MAIN("client/kvctl_context", tests)
