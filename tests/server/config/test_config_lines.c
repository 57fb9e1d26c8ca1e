/* tests/server/config/test_config_lines.c - the message for each invalid setting. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include <errno.h>
#include <netdb.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "common/base/err.h"
#include "server/config/config_keys.h"

#define NO_NAMES                                                                      \
    ": not a list of host names; separate them with commas, without scheme, port or " \
    "wildcard"
#define NO_HOST                                 \
    ": not a host that others can connect to; " \
    "give a host name or an IP address, without a port"
#define ONE "--id 2 --data-dir d "
#define TWO ONE "--initial-cluster 1=10.0.0.1:10:11,2=10.0.0.2:20:21 "
#define PORTS(ports) \
    "--listen, --peer and --http: ports " ports " must be three different nonzero ports"
#define OPEN                                                                        \
    ": not a loopback address, so anyone who can connect could read and write all " \
    "data; add --tls DIR (from kvctl cert create), or --insecure on a trusted network"

static struct config config;
static char error[CONFIG_ERROR_BYTES];
static enum config_action action;
static int found_held;

/* A resolver that resolves only "known". */
int getaddrinfo(const char *restrict name, const char *restrict service,
                const struct addrinfo *restrict hints, struct addrinfo **restrict out)
{
    (void)service, (void)hints;
    *out = NULL;
    found_held += strcmp(name, "known") == 0;
    return strcmp(name, "known") == 0 ? 0 : EAI_NONAME;
}

void freeaddrinfo(struct addrinfo *found)
{
    (void)found;
    found_held--;
}

/* Returns the error message, or "". */
static const char *parse(const char *line)
{
    static char words[2 * CONFIG_PATH_BYTES];
    char *argv[32] = {"kvd"}, *save = NULL;
    int argc = 1, rc;

    snprintf(words, sizeof words, "%s", line);
    for (char *w = strtok_r(words, " ", &save); w != NULL;
         w = strtok_r(NULL, " ", &save)) {
        argv[argc++] = w;
    }
    error[0] = '\0';
    rc = config_parse(argc, argv, &config, &action, error, sizeof error);
    assert_int_equal(rc, error[0] == '\0' ? 0 : KV_EINVAL);
    return error;
}

static void each_invalid_flag_has_its_error_message(void **state)
{
    static const char *const rows[][2] = {
        {"", "--id is missing; start with kvd --id 1 --data-dir DIR (kvd --help)"},
        {"--id 7",
         "--data-dir is missing; start with kvd --id 7 --data-dir DIR (kvd --help)"},
        {"--id", "--id: needs a value; see: kvd --help"},
        {ONE "x y",
         "x: unexpected argument; write settings as --NAME VALUE (see kvd --help)"},
        {"--report", "--data-dir is missing; write kvd --data-dir DIR --report"},
        {"--rescue p", "--data-dir is missing; write kvd --data-dir DIR --rescue PLAN"},
        {"--restored", "--data-dir is missing; write kvd --data-dir DIR --restored"},
        {"--data-dir d --clone staging", ""},
        {"--data-dir d --clone --restored",
         "--clone: the name must have 1 to 63 printable ASCII characters without "
         "spaces, such as staging"},
        {"--data-dir d --report --clone a",
         "--report cannot be combined with --clone NAME; omit one"},
        {"--report", "--data-dir is missing; write kvd --data-dir DIR --report"},
        {"--report --check",
         "--check cannot be combined with --report; omit one of them"},
        {"--id 5813 --data-dir d", ""},
        {"--id 5814 --data-dir d",
         "--id 5814: too large for a default port; add --listen HOST:PORT"},
        {"--id 5814 --data-dir d --listen 127.0.0.1:5", ""},
        {ONE "--listen 127.0.0.1:65534", PORTS("65534, 65535, 0")},
        {ONE "--http 127.0.0.1:7420", PORTS("7420, 7421, 7420")},
        {ONE "--http 127.0.0.1:7421", PORTS("7420, 7421, 7421")},
        {ONE "--peer 127.0.0.1:7420", PORTS("7420, 7420, 7421")},
        {ONE "--http 10.0.0.9:5", "--http 10.0.0.9:5" OPEN},
        {TWO, "--listen 10.0.0.2:20" OPEN},
        {TWO "--tls t --listen 0.0.0.0:20 --peer [::]:21", ""},
        {TWO "--insecure --listen name:20", ""},
        {TWO "--insecure --listen 10.0.0.3:20",
         "--listen 10.0.0.3:20: differs from --initial-cluster, which has node 2 at "
         "10.0.0.2:20; make them match, or omit --listen"},
        {TWO "--insecure --peer 10.0.0.2:22",
         "--peer 10.0.0.2:22: differs from --initial-cluster, which has node 2 at "
         "10.0.0.2:21; make them match, or omit --peer"},
        {ONE "--initial-cluster 2=[::1]:20:21 --listen [0::1]:20", ""},
        {ONE "--initial-cluster 2=[::1]:20:21 --listen [::2]:20",
         "--listen [::2]:20: differs from --initial-cluster, which has node 2 at "
         "[::1]:20; make them match, or omit --listen"},
        {ONE "--initial-cluster 1=a:20:21",
         "--initial-cluster: does not include this node (--id 2); to join a running "
         "cluster, use kvctl node add; for a new cluster, add "
         "2=HOST:CLIENTPORT:PEERPORT to the list on every node"},
        {ONE "--initial-cluster-state existing --advertise ::1", ""},
        {ONE "--initial-cluster-state new --advertise db.example", ""},
        {ONE "--initial-cluster-state old",
         "--initial-cluster-state old: must be new, existing or restore"},
        {ONE "--advertise 0.0.0.0", "--advertise 0.0.0.0" NO_HOST},
        {ONE "--advertise db:7410", "--advertise db:7410" NO_HOST},
        {ONE "--allowed-hosts kvd,lb-1.Example_2", ""},
        {ONE "--allowed-hosts a --allowed-hosts b",
         "--allowed-hosts is given twice; give all names in one list"},
        {ONE "--allowed-hosts kvd,lb:7410", "--allowed-hosts kvd,lb:7410" NO_NAMES},
        {ONE "--allowed-hosts *.example", "--allowed-hosts *.example" NO_NAMES},
        {ONE "--allowed-hosts kvd,.svc", "--allowed-hosts kvd,.svc" NO_NAMES},
        {TWO "--insecure --replicas 2", ""},
        {TWO "--insecure --replicas 3",
         "--replicas 3: --initial-cluster lists only 2 nodes; set --replicas 2 or list "
         "more nodes"},
        {TWO "--join x",
         "--join and --initial-cluster cannot be combined; use --join for a running "
         "cluster, or --initial-cluster to bootstrap a new one"},
        {ONE "--heartbeat-ms 300 --election-timeout-ms 600", ""},
        {ONE "--heartbeat-ms 301 --election-timeout-ms 600",
         "--heartbeat-ms 301: must be at most half of --election-timeout-ms 600, or "
         "followers start elections against a healthy leader; set --heartbeat-ms 200"},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        assert_string_equal(parse(rows[i][0]), rows[i][1]);
    }
}

static void flags_choose_the_action_and_the_auth_mode(void **state)
{
    static const struct {
        const char *line;
        enum config_action action;
        enum rpc_auth_state auth;
    } rows[] = {
        {"--man", CONFIG_MAN, RPC_AUTH_OFF},
        {"--man-conf", CONFIG_MAN_FILE, RPC_AUTH_OFF},
        {"-h", CONFIG_HELP, RPC_AUTH_OFF},
        {"-V", CONFIG_VERSION, RPC_AUTH_OFF},
        {ONE "--insecure", CONFIG_RUN, RPC_AUTH_OFF},
        {ONE "--tls t --check", CONFIG_CHECK, RPC_AUTH_REQUIRED},
        {ONE "--tls t --insecure --zone z", CONFIG_RUN, RPC_AUTH_OPTIONAL},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        assert_string_equal(parse(rows[i].line), "");
        assert_int_equal(action, rows[i].action);
        assert_int_equal(config.node.auth, rows[i].auth);
        assert_int_equal(config.node.is_insecure,
                         strstr(rows[i].line, "insec") != NULL);
    }
    assert_string_equal(config.node.nodes[0].zone, "z");
}

static void limits_the_length_of_paths(void **state)
{
    char line[2 * CONFIG_PATH_BYTES];

    (void)state;
    snprintf(line, sizeof line, "--data-dir d --rescue %0*d", CONFIG_PATH_BYTES - 1, 0);
    assert_string_equal(parse(line), "");
    assert_int_equal(strlen(config.plan), CONFIG_PATH_BYTES - 1);
    snprintf(line, sizeof line, "--rescue %0*d", CONFIG_PATH_BYTES, 0);
    assert_string_equal(parse(line), "--rescue: the path is too long");
    snprintf(line, sizeof line, "--config %0*d", CONFIG_PATH_BYTES - 1, 0);
    assert_non_null(strstr(parse(line), "0: cannot be opened: "));
    snprintf(line, sizeof line, "--config %0*d", CONFIG_PATH_BYTES, 0);
    assert_string_equal(parse(line), "--config: the path is too long");
}

static void a_name_that_does_not_resolve_is_the_better_explanation(void **state)
{
    char want[CONFIG_ERROR_BYTES];

    (void)state;
    assert_string_equal(parse(ONE "--http known:5"), "--http known:5" OPEN);
    config_name_explain(&config, error, sizeof error);
    assert_string_equal(error, "--http known:5" OPEN);
    assert_int_equal(found_held, 0);
    (void)parse(ONE "--http gone:5");
    config_name_explain(&config, error, sizeof error);
    snprintf(want, sizeof want,
             "gone: the name does not resolve: %s; was the host renamed? Correct it in "
             "--initial-cluster on every node, and in --listen, --peer and --http",
             gai_strerror(EAI_NONAME));
    assert_string_equal(error, want);
}

static void a_file_has_64_kib_at_most(void **state)
{
    int fd = memfd_create("conf", MFD_CLOEXEC);
    char line[64], want[128];

    (void)state;
    assert_int_equal(dprintf(fd, "#%065528d\nid = 7", 0), 64 * 1024);
    snprintf(line, sizeof line, "--data-dir d --config /proc/self/fd/%d", fd);
    assert_string_equal(parse(line), "");
    assert_int_equal(config.node.id, 7);
    assert_int_equal(write(fd, "\n", 1), 1);
    snprintf(want, sizeof want,
             "--config /proc/self/fd/%d: the file is larger than 64 KiB", fd);
    assert_string_equal(parse(line), want);
    close(fd);
    snprintf(want, sizeof want, "--config .: cannot be read: %s", strerror(EISDIR));
    assert_string_equal(parse("--config ."), want);
}

static const char *ini(const char *text, size_t len)
{
    int rc;

    memset(&config, 0, sizeof config);
    error[0] = '\0';
    rc = config_ini_parse(text, len, "f", &config, error, sizeof error);
    assert_int_equal(rc, error[0] == '\0' ? 0 : KV_EINVAL);
    return error;
}

#define FORM \
    " is not \"key = value\"; write for example id = 1, or begin a comment with #"

static void each_invalid_line_of_a_file_has_its_error_message(void **state)
{
    static const char *const rows[][2] = {
        {"\nid = 1\n\n\nid = 2",
         "f:5: id: already set on line 2; delete one of the two lines"},
        {"[x]", "f:1: [x]: no such section; use [kvd] or [initial-cluster]"},
        {"[kvd", "f:1: [kvd]: no such section; use [kvd] or [initial-cluster]"},
        {"id", "f:1: \"id\"" FORM},
        {"=1", "f:1: \"=1\"" FORM},
        {"{a: 1}", "f:1: \"{a: 1}\"" FORM},
        {"<a b=1>", "f:1: \"<a b=1>\"" FORM},
        {"data-dir = a #b",
         "f:1: data-dir: \"#b\" could be a comment or part of the path; put a space "
         "after the #, or quote the path"},
        {"data-dir = a\t## b\nzone = c #d", ""},
    };
    static char text[CONFIG_CLUSTER_BYTES + 16];
    char want[64];

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        assert_string_equal(ini(rows[i][0], strlen(rows[i][0])), rows[i][1]);
    }
    assert_string_equal(config.data_dir, "a");
    assert_string_equal(config.node.zone, "c");
    assert_string_equal(ini("id = 1\0\0\0\1", 10),
                        "f:1: it has a NUL byte; save it as UTF-8 text");
    snprintf(text, sizeof text, "1=a\n2=%0*d", CONFIG_CLUSTER_BYTES - 7, 0);
    assert_string_equal(ini(text, strlen(text)), "");
    assert_int_equal(strlen(config.cluster), CONFIG_CLUSTER_BYTES - 1);
    snprintf(text, sizeof text, "1=a\n2=%0*d", CONFIG_CLUSTER_BYTES - 6, 0);
    snprintf(want, sizeof want, "f:2: initial-cluster: more than %d characters",
             CONFIG_CLUSTER_BYTES - 1);
    assert_string_equal(ini(text, strlen(text)), want);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_invalid_flag_has_its_error_message),
        cmocka_unit_test(flags_choose_the_action_and_the_auth_mode),
        cmocka_unit_test(limits_the_length_of_paths),
        cmocka_unit_test(a_name_that_does_not_resolve_is_the_better_explanation),
        cmocka_unit_test(a_file_has_64_kib_at_most),
        cmocka_unit_test(each_invalid_line_of_a_file_has_its_error_message),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/config_lines", tests, NULL, NULL);
}
