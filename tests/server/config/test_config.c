/* tests/server/config/test_config.c - flags, the file, defaults, and how mistakes
 * read. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/err.h"
#include "server/config/config.h"
#include "server/config/config_keys.h"

#define THREE "1=127.0.0.1:7410:7411,2=127.0.0.1:7420:7421,3=127.0.0.1:7430:7431"

static struct config config;
static char error[CONFIG_ERROR_BYTES];
static enum config_action action;

/* Parses a command line that is given as words; the last is NULL. */
static int parse(const char *first, ...)
{
    char *argv[64] = {"kvd"};
    int argc = 1;
    va_list args;

    va_start(args, first);
    for (const char *word = first; word != NULL; word = va_arg(args, const char *)) {
        argv[argc++] = (char *)(uintptr_t)word;
    }
    va_end(args);
    error[0] = '\0';
    return config_parse(argc, argv, &config, &action, error, sizeof error);
}

#define PARSE(...) parse(__VA_ARGS__, NULL)

/* Every error is one line that names what, and says what to do. */
#define FAILS(fragment, ...)                                \
    do {                                                    \
        assert_int_equal(PARSE(__VA_ARGS__), KV_EINVAL);    \
        if (strstr(error, fragment) == NULL) {              \
            fail_msg("\"%s\" not in: %s", fragment, error); \
        }                                                   \
        assert_null(strchr(error, '\n'));                   \
        assert_true(strlen(error) < sizeof error - 1);      \
    } while (0)

static void a_node_alone_needs_id_and_directory_only(void **state)
{
    (void)state;
    assert_int_equal(PARSE("--id", "2", "--data-dir", "d"), 0);

    assert_int_equal(action, CONFIG_RUN);
    assert_int_equal(config.node.id, 2);
    assert_int_equal(config.node.nodes_count, 1);
    assert_int_equal(config.node.replicas, 1);
    assert_int_equal(config.listen.port, 7420);
    assert_int_equal(config.peer.port, 7421);
    assert_int_equal(config.http.port, 7422);
    assert_string_equal(config.listen.host, "127.0.0.1");
    assert_int_equal(config.node.nodes[0].http_port, 7422);
    assert_int_equal(config.log_level, LOG_INFO);
}

static void addresses_come_from_the_initial_cluster(void **state)
{
    (void)state;
    assert_int_equal(PARSE("--id=3", "--data-dir=d", "--initial-cluster=" THREE), 0);

    assert_int_equal(config.node.nodes_count, 3);
    assert_int_equal(config.node.replicas, 3);
    assert_true(config.node.auto_replicas);
    assert_int_equal(config.listen.port, 7430);
    assert_int_equal(config.peer.port, 7431);
    assert_int_equal(config.http.port, 7432);
    assert_int_equal(config.node.nodes[1].client_port, 7420);
    assert_string_equal(config.node.nodes[1].host, "127.0.0.1");
}

static void every_setting_can_be_a_flag(void **state)
{
    (void)state;
    assert_int_equal(
        PARSE("--id", "1", "--data-dir", "d", "--initial-cluster", THREE, "--listen",
              "127.0.0.1:7410", "--peer", "127.0.0.1:7411", "--http", "127.0.0.1:9000",
              "--groups", "16", "--replicas", "2", "--zone", "a", "--max-connections",
              "100", "--log-level", "debug", "--election-timeout-ms", "1000",
              "--heartbeat-ms", "100", "--log-window", "64", "--quota-bytes", "64M",
              "--memory-bytes", "1G", "--delta-bytes", "128K", "--checkpoint-ms", "500",
              "--scrub-bytes-per-s", "0", "--request-deadline-ms", "2000", "--slow-ms",
              "1000", "--map-bytes", "2G", "--reserve-bytes", "1M",
              "--redis-deadline-ms", "900", "--lead", "--disable-scripts",
              "--disable-indirect-links"),
        0);

    assert_true(config.node.wants_to_lead);
    assert_int_equal(config.node.groups, 16);
    assert_int_equal(config.node.replicas, 2);
    assert_false(config.node.auto_replicas);
    assert_string_equal(config.node.zone, "a");
    assert_string_equal(config.node.nodes[0].zone, "a");
    assert_int_equal(config.node.max_connections, 100);
    assert_int_equal(config.http.port, 9000);
    assert_int_equal(config.log_level, LOG_DEBUG);
    assert_int_equal(config.node.election_timeout_ms, 1000);
    assert_int_equal(config.node.log_window, 64);
    assert_int_equal(config.quota_bytes, 64 << 20);
    assert_int_equal(config.node.memory_bytes_max, 1 << 30);
    assert_int_equal(config.node.delta_bytes_max, 128 << 10);
    assert_int_equal(config.node.scrub_bytes_per_s, 0);
    assert_int_equal(config.node.redis_deadline_ms, 900);
    assert_true(config.node.disable_scripts);
    assert_true(config.node.disable_indirect_links);
    assert_int_equal(config.slow_ms, 1000);
    assert_int_equal(config.map_bytes, 2ull << 30);
}

/* Writes `text` to a file of its own and returns its path. */
static const char *ini_file(const char *text)
{
    static char path[64];
    FILE *file;

    snprintf(path, sizeof path, "/tmp/kvd-config-test.%d", (int)getpid());
    file = fopen(path, "w");
    assert_non_null(file);
    fputs(text, file);
    fclose(file);
    return path;
}

static void a_file_holds_the_same_keys_and_flags_win(void **state)
{
    const char *path = ini_file("; a comment\n"
                                "[kvd]\n"
                                "id = 2\n"
                                "data_dir = /tmp/x\n"
                                "groups = 4\n"
                                "insecure = true\n"
                                "[initial-cluster]\n"
                                "1 = 127.0.0.1:7410:7411\n"
                                "2 = 127.0.0.1:7420:7421\n");

    (void)state;
    assert_int_equal(PARSE("--groups", "5", "--config", path), 0);
    unlink(path);

    assert_int_equal(config.node.id, 2);
    assert_string_equal(config.data_dir, "/tmp/x");
    assert_int_equal(config.node.groups, 5);
    assert_true(config.insecure);
    assert_int_equal(config.node.nodes_count, 2);
    assert_int_equal(config.listen.port, 7420);
}

static void a_long_list_of_nodes_may_go_on_in_the_next_line(void **state)
{
    const char *path = ini_file("id = 1\ndata-dir = d\n"
                                "initial-cluster = 1=127.0.0.1:7410:7411,\n"
                                "    2=127.0.0.1:7420:7421,\n"
                                "    3=127.0.0.1:7430:7431\n"
                                "groups = 3\n");

    (void)state;
    assert_int_equal(PARSE("--config", path), 0);
    unlink(path);
    assert_int_equal(config.node.nodes_count, 3);
    assert_int_equal(config.node.groups, 3);
}

static void a_flag_replaces_the_list_of_the_file(void **state)
{
    const char *path = ini_file("id = 1\ndata-dir = d\n"
                                "initial-cluster = 1=127.0.0.1:1:2,2=127.0.0.1:3:4\n");

    (void)state;
    assert_int_equal(PARSE("--config", path, "--initial-cluster", "1=127.0.0.1:5:6"),
                     0);
    unlink(path);
    assert_int_equal(config.node.nodes_count, 1);
    assert_int_equal(config.listen.port, 5);
}

static void mistakes_in_a_file_name_the_line(void **state)
{
    static const struct {
        const char *text;
        const char *says;
    } cases[] = {
        {"id = 1\ngroups = zero\n", ":2: --groups zero: must be a number"},
        {"id = 1\nid = 2\n", ":2: id: already set on line 1"},
        {"id = 1\n[server]\nx = 1\n", ":2: [server]: no such section"},
        {"id = 1\ngruops = 2\n", ":2: gruops: no such setting; did you mean groups?"},
        {"My node\nid = 1\n", ":1: \"My node\" is not \"key = value\"; write for"},
        {"{\"id\": 1}\n", "is not \"key = value\""},
        {"insecure = maybe\n", ":1: insecure = maybe: must be true or false"},
        {"data-dir = $HOME/x\n",
         ":1: --data-dir $HOME/x: kvd cannot expand the leading $"},
        {"data-dir = /no/disk #2\n", ":1: data-dir: \"#2\" could be a comment"},
        {"data-dir = /no/disk\xe4\n", ":1: data-dir: the path is not valid UTF-8"},
        {"zone = rack 3\n", ":1: --zone \"rack 3\": must be"},
        {"id = 1\x1b\x01x\n", ":1: --id 1\\x1b\\x01x: must be a number"},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(cases); i++) {
        const char *path = ini_file(cases[i].text);

        FAILS(cases[i].says, "--config", path);
        unlink(path);
    }
}

/* What differs between the files of different people, and means nothing. */
static void a_file_means_the_same_in_all_its_forms(void **state)
{
    static const char *const same[] = {
        "id=2\ndata-dir=/no/x y;z\ngroups=4\nquota-bytes=64M\ninsecure=true\n",
        "\xef\xbb\xbf[KVD]\r\nID = 2\r\nData_Dir = /no/x y;z\r\nGroups = 4\r\n"
        "QUOTA_BYTES = 64M\r\ninsecure = True",
        "id: \"2\"\rdata-dir: '/no/x y;z'\rgroups: 4\rquota-bytes: 64 MiB\r"
        "insecure: yes\r",
        "[kvd]\n  id = 2 ; mine\n  data-dir = /no/x y;z ; disk\n\tgroups = 4 #four\n"
        "  quota-bytes = 64mb\n  insecure = on\n",
        "--id = 2\ndata-dir = \"/no/x y;z\" # disk\n\ngroups = 4\n"
        "[initial-cluster]\nquota-bytes = 0.0625G\ninsecure = 1\n",
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(same); i++) {
        const char *path = ini_file(same[i]);

        if (PARSE("--config", path) != 0) {
            fail_msg("%zu: %s", i, error);
        }
        unlink(path);
        assert_int_equal(config.node.id, 2);
        assert_string_equal(config.data_dir, "/no/x y;z");
        assert_int_equal(config.node.groups, 4);
        assert_int_equal(config.quota_bytes, 64 << 20);
        assert_true(config.insecure);
    }
}

/* It may hold the data of a node that was started with the same text. */
static void a_dir_that_is_there_is_meant_to_the_letter(void **state)
{
    const char *path = ini_file("id = 1\ndata-dir = /tmp/kvd-config-test # a\n");

    (void)state;
    assert_int_equal(PARSE("--config", path), 0);
    assert_string_equal(config.data_dir, "/tmp/kvd-config-test");
    assert_int_equal(mkdir("/tmp/kvd-config-test # a", 0700), 0);
    assert_int_equal(PARSE("--config", path), 0);
    assert_int_equal(rmdir("/tmp/kvd-config-test # a"), 0);
    unlink(path);
    assert_string_equal(config.data_dir, "/tmp/kvd-config-test # a");
}

static void a_tilde_is_the_home_dir(void **state)
{
    char home[CONFIG_PATH_BYTES];

    (void)state;
    memset(home, 'a', sizeof home);
    home[0] = '/';
    home[sizeof home - 5] = '\0'; /* The longest path, with "/kvd". */
    assert_int_equal(setenv("HOME", home, 1), 0);
    assert_int_equal(PARSE("--id", "1", "--data-dir=~/kvd"), 0);
    assert_int_equal(strlen(config.data_dir), CONFIG_PATH_BYTES - 1);
    FAILS("write the full path", "--id", "1", "--data-dir=~/kvd2");
    assert_int_equal(setenv("HOME", "/home/ann", 1), 0);
    assert_int_equal(PARSE("--id", "1", "--data-dir=~/kvd"), 0);
    assert_string_equal(config.data_dir, "/home/ann/kvd");
    FAILS("write the full path", "--id", "1", "--data-dir", "~bob/kvd");
    FAILS("--config /home/ann/kvd.ini: cannot be opened", "--config=~/kvd.ini");
}

static void a_long_line_is_read_whole(void **state)
{
    char text[4096] = "id = 40\ndata-dir = d\ninitial-cluster = ";
    size_t len = strlen(text);
    const char *path;

    (void)state;
    for (int i = 1; i <= 40; i++) {
        len += (size_t)snprintf(text + len, sizeof text - len, "%d=127.0.0.1:%d:%d,", i,
                                1000 + 2 * i, 1001 + 2 * i);
    }
    path = ini_file(text);
    assert_int_equal(PARSE("--config", path), 0);
    unlink(path);
    assert_int_equal(config.node.nodes_count, 40);
    assert_int_equal(config.listen.port, 1080);
}

/* And in which units it may be said. */
static void wrong_numbers_say_their_units(void **state)
{
    static const char *const rows[][2] = {
        {"--groups", "to 1023"},
        {"--first-rev", "to 4503599627370496"},
        {"--slow-ms", " ms, or a time like 1s"},
        {"--scrub-pause-s", " s, or a time like 10m"},
        {"--memory-bytes", ", or a size like 64M or 1GiB"},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        const char *end = rows[i][1];

        FAILS(end, rows[i][0], "x");
        assert_string_equal(error + strlen(error) - strlen(end), end);
    }
}

static void wrong_numbers_say_the_range(void **state)
{
    static const char *const wrong[] = {
        "0", "-1", "1024", "", "1x", "1 2", "0x10", "1K", "99999999999999999999"};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(wrong); i++) {
        FAILS("must be a number from 1 to 1023", "--id", "1", "--data-dir", "d",
              "--groups", wrong[i]);
    }
    FAILS("must be a number", "--id", "1", "--data-dir", "d", "--quota-bytes",
          "99999999999G");
    FAILS("must be a number", "--id", "0");
}

static bool is_number(const struct config_key *key)
{
    return key->type <= CONFIG_SIZE;
}

static uint64_t number_at(const struct config *c, const struct config_key *key)
{
    const void *at = (const char *)c + key->offset;

    return key->type == CONFIG_SIZE                             ? *(const size_t *)at
           : key->type == CONFIG_U64 || key->type == CONFIG_REV ? *(const uint64_t *)at
                                                                : *(const uint32_t *)at;
}

static int set(struct config *c, const struct config_key *key, uint64_t number)
{
    char text[32];

    snprintf(text, sizeof text, "%llu", (unsigned long long)number);
    error[0] = '\0';
    return config_key_set(c, key, text, error, sizeof error);
}

static void each_number_has_its_least_and_greatest(void **state)
{
    (void)state;
    for (size_t i = 0; i < CONFIG_KEYS_COUNT; i++) {
        const struct config_key *key = &config_keys[i];

        if (!is_number(key)) {
            continue;
        }
        assert_int_equal(set(&config, key, key->min), 0);
        assert_int_equal(number_at(&config, key), key->min);
        assert_int_equal(set(&config, key, key->max), 0);
        assert_int_equal(number_at(&config, key), key->max);
        assert_int_equal(set(&config, key, key->max + 1), KV_EINVAL);
        assert_non_null(strstr(error, key->name));
        assert_true(key->min == 0 || set(&config, key, key->min - 1) == KV_EINVAL);
        assert_int_equal(number_at(&config, key), key->max);
    }
}

static void journal_bytes_0_differs_from_no_setting(void **state)
{
    (void)state;
    assert_int_equal(PARSE("--id", "1", "--data-dir", "d"), 0);
    assert_int_equal(config.journal_bytes, 0);
    assert_int_equal(PARSE("--id", "1", "--data-dir", "d", "--journal-bytes", "16M",
                           "--journal-bytes=0"),
                     0);
    assert_int_equal(config.journal_bytes, STORE_JOURNAL_NONE);
    FAILS("must be 0 or a number from 1048576", "--journal-bytes", "1");
}

static void each_text_has_its_longest(void **state)
{
    static char text[CONFIG_CLUSTER_BYTES + 2];

    (void)state;
    for (size_t i = 0; i < CONFIG_KEYS_COUNT; i++) {
        const struct config_key *key = &config_keys[i];

        if (key->type < CONFIG_TEXT || key->type > CONFIG_PATH) {
            continue;
        }
        memset(text, 'a', sizeof text);
        text[key->max] = '\0';
        assert_int_equal(config_key_set(&config, key, text, error, sizeof error), 0);
        assert_string_equal((const char *)&config + key->offset, text);
        text[key->max] = 'a';
        text[key->max + 1] = '\0';
        assert_int_equal(config_key_set(&config, key, text, error, sizeof error),
                         KV_EINVAL);
        assert_int_equal(config_key_set(&config, key, "", error, sizeof error),
                         key->min == 0 ? 0 : KV_EINVAL);
    }
}

static void defaults_follow_the_memory_limit(void **state)
{
    static const struct {
        uint64_t limit, budget, cold, commit, flight; /* In MiB. */
    } rows[] = {
        {0, 256, 256, 0, 4},      {64, 16, 32, 16, 0},       {256, 32, 64, 32, 1},
        {1024, 128, 256, 128, 4}, {8192, 256, 256, 1024, 4},
    };
    const struct node_config *n = &config.node;

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        assert_int_equal(PARSE("--id", "1", "--data-dir", "d"), 0);
        config_memory_fit(&config, rows[i].limit << 20, 4096);
        assert_int_equal(n->memory_limit_bytes, rows[i].limit << 20);
        assert_int_equal(n->memory_bytes_max, rows[i].budget << 20);
        assert_int_equal(n->cold_bytes_min, rows[i].cold << 20);
        assert_int_equal(n->commit_bytes_max, rows[i].commit << 20);
        assert_int_equal(n->limits.raft.flight_bytes_max >> 20, rows[i].flight);
    }
    assert_int_equal(PARSE("--id", "1", "--data-dir", "d", "--memory-bytes", "256M",
                           "--cold-bytes", "1G"),
                     0);
    config_memory_fit(&config, 256 << 20, 16384);
    assert_int_equal(n->memory_bytes_max, 256 << 20);
    assert_int_equal(n->cold_bytes_min, 1 << 30);
    assert_int_equal(n->page_bytes, 16384);
}

static void the_help_tells_the_defaults(void **state)
{
    struct config told = {0};
    int compared = 0;

    (void)state;
    assert_int_equal(PARSE("--id", "1", "--data-dir", "d", "--initial-cluster", THREE),
                     0);
    for (size_t i = 0; i < CONFIG_KEYS_COUNT; i++) {
        const struct config_key *key = &config_keys[i];
        const char *at = strstr(key->help, "default ");
        char text[32];

        if (!is_number(key) || at == NULL || number_at(&config, key) == 0) {
            continue;
        }
        snprintf(text, sizeof text, "%.*s", (int)strcspn(at + 8, ",;"), at + 8);
        assert_int_equal(config_key_set(&told, key, text, error, sizeof error), 0);
        assert_int_equal(number_at(&told, key), number_at(&config, key));
        compared++;
    }
    assert_true(compared >= 14);
}

static void numbers_may_begin_with_any_digit_but_0(void **state)
{
    (void)state;
    for (uint32_t groups = 1; groups <= 1023; groups++) {
        char text[8];

        snprintf(text, sizeof text, "%u", groups);
        assert_int_equal(PARSE("--id", "1", "--data-dir", "d", "--groups", text), 0);
        assert_int_equal(config.node.groups, groups);
    }
}

static void times_and_sizes_may_have_units(void **state)
{
    (void)state;
    assert_int_equal(PARSE("--id", "1", "--data-dir", "d", "--election-timeout-ms",
                           "1.5s", "--scrub-pause-s", "5m", "--checkpoint-ms", "250",
                           "--map-bytes", "2 GB"),
                     0);
    assert_int_equal(config.node.election_timeout_ms, 1500);
    assert_int_equal(config.node.scrub_pause_s, 300);
    assert_int_equal(config.node.checkpoint_ms_max, 250);
    assert_int_equal(config.map_bytes, 2ull << 30);
    FAILS("from 20 to 60000 ms, or a time like 1s", "--id", "1", "--data-dir", "d",
          "--election-timeout-ms", "2m");
}

static void wrong_addresses_are_named(void **state)
{
    (void)state;
    FAILS("--listen localhost: has no port", "--id", "1", "--data-dir", "d", "--listen",
          "localhost");
    assert_int_equal(
        PARSE("--id", "1", "--data-dir", "d", "--http", "http://127.0.0.1:80/\r"), 0);
    assert_int_equal(config.http.port, 80);
}

static void a_name_may_be_as_long_as_the_dns_allows(void **state)
{
    char name[KV_HOST_BYTES_MAX + 2] = "";
    char cluster[2 * sizeof name];

    (void)state;
    for (size_t i = 0; i < KV_HOST_BYTES_MAX; i++) {
        name[i] = i % 50 == 3 ? '.' : 'n';
    }
    (void)snprintf(cluster, sizeof cluster, "1=%s:7410:7411", name);
    assert_int_equal(PARSE("--id", "1", "--data-dir", "d", "--insecure",
                           "--initial-cluster", cluster),
                     0);
    assert_string_equal(config.node.nodes[0].host, name);
    (void)snprintf(cluster, sizeof cluster, "1=n%s:7410:7411", name);
    FAILS("--initial-cluster", "--id", "1", "--data-dir", "d", "--insecure",
          "--initial-cluster", cluster);
}

static void a_name_that_may_be_anywhere_is_told(void **state)
{
    (void)state;
    FAILS("not a loopback address", "--id", "1", "--data-dir", "d", "--listen",
          "old-name.invalid:1");
    assert_string_equal(config.doubtful_name, "old-name.invalid");
    FAILS("not a loopback address", "--id", "1", "--data-dir", "d", "--listen",
          "10.0.0.1:1");
    assert_string_equal(config.doubtful_name, "");
}

static void the_list_of_nodes_is_checked(void **state)
{
    static const struct {
        const char *text;
        const char *says;
    } cases[] = {
        {"x", "is not ID=HOST:CLIENTPORT:PEERPORT"},
        {"1=h:1", "is not ID=HOST"},
        {"0=h:1:2", "is not ID=HOST"},
        {"1=:1:2", "is not ID=HOST"},
        {"1=h:1:0", "is not ID=HOST"},
        {"1=h:1:99999", "is not ID=HOST"},
        {"9999999999=h:1:2", "is not ID=HOST"},
        {"1=h:1:2,1=h:3:4", "node 1 is listed twice"},
        {"1=h:1:2,2=h:3:2", "share a port of h"},
        {"1=h:1:2,2=h:2:4", "share a port of h"},
        {",,", "the list is empty"},
    };
    struct node_config c;

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(cases); i++) {
        assert_int_equal(config_cluster_parse(cases[i].text, &c, error, sizeof error),
                         KV_EINVAL);
        if (strstr(error, cases[i].says) == NULL) {
            fail_msg("\"%s\" not in: %s", cases[i].says, error);
        }
    }
    assert_int_equal(
        config_cluster_parse("3=c:5:6,1=[::1]:1:2,2=b:3:4,", &c, error, sizeof error),
        0);
    assert_int_equal(c.nodes_count, 3);
    assert_int_equal(c.nodes[0].id, 1);
    assert_string_equal(c.nodes[0].host, "::1");
    assert_int_equal(c.nodes[2].id, 3);
}

/* Each number that a node can have. */
static void the_list_takes_what_id_takes(void **state)
{
    const struct config_key *key = config_keys;

    (void)state;
    while (strcmp(key->name, "id") != 0) {
        key++;
    }
    for (int i = 0; i < 2; i++) {
        uint64_t id = i == 0 ? key->min : key->max;
        struct node_config c;
        char text[64];

        (void)snprintf(text, sizeof text, "%llu=h:1:2", (unsigned long long)id);
        assert_int_equal(config_cluster_parse(text, &c, error, sizeof error), 0);
        assert_int_equal(c.nodes[0].id, id);
    }
}

static void more_nodes_than_there_may_be_are_refused(void **state)
{
    static char text[STORE_NODES_MAX * 40];
    size_t len = 0;
    struct node_config c;

    (void)state;
    for (int i = 1; i <= STORE_NODES_MAX + 1; i++) {
        len += (size_t)snprintf(text + len, sizeof text - len, "%d=h%d:1:2,", i, i);
    }
    assert_int_equal(config_cluster_parse(text, &c, error, sizeof error), KV_EINVAL);
    assert_non_null(strstr(error, "more than the maximum of 64 nodes"));
}

static void join_takes_addresses_with_and_without_ids(void **state)
{
    (void)state;
    assert_int_equal(PARSE("--data-dir", "d", "--join",
                           "3.1f0c9a77@10.0.0.1:7411,2=10.0.0.2:7421,[::1]:7441"),
                     0);
    assert_int_equal(config.node.id, 3);
    assert_int_equal(config.node.join, 0x1f0c9a77);
    assert_int_equal(config.node.nodes_count, 2);
    assert_int_equal(config.node.nodes[0].peer_port, 7421);
    assert_int_equal(config.node.contacts_count, 2);
    assert_string_equal(config.node.contacts[0].host, "10.0.0.1");
    assert_int_equal(config.node.contacts[1].peer_port, 7441);
    assert_int_equal(PARSE("--data-dir", "d", "--join", "3.1f@10.0.0.1:7411"), 0);
    FAILS("--join: expected", "--data-dir", "d", "--join", "3.1f@");
    FAILS("--join: expected", "--data-dir", "d", "--join", "3.1f@10.0.0.1");
    FAILS("--join: expected", "--data-dir", "d", "--join", "3.1f@=10.0.0.1:7411");
    FAILS("--join: expected", "--data-dir", "d", "--join", "3.1f@3=10.0.0.1:7411");
}

static void other_addresses_than_loopback_need_insecure(void **state)
{
    (void)state;
    FAILS("--listen 0.0.0.0:7410: not a loopback address", "--id", "1", "--data-dir",
          "d", "--listen", "0.0.0.0:7410");
    assert_int_equal(
        PARSE("--id", "1", "--data-dir", "d", "--listen", "0.0.0.0:7410", "--tls", "t"),
        0);
    assert_true(config.node.auth == RPC_AUTH_REQUIRED && !config.node.is_insecure);
    assert_int_equal(PARSE("--id", "1", "--data-dir", "d", "--tls", "t", "--insecure"),
                     0);
    assert_true(config.node.auth == RPC_AUTH_OPTIONAL && config.node.is_insecure);
    FAILS("--insecure", "--id", "1", "--data-dir", "d", "--initial-cluster",
          "1=10.1.2.3:1:2");
    FAILS("--http", "--id", "1", "--data-dir", "d", "--http", "192.168.0.1:80");
    FAILS("--http", "--id", "1", "--data-dir", "d", "--http", "[::]:80");
    assert_int_equal(
        PARSE("--id", "1", "--data-dir", "d", "--listen", "0.0.0.0:7410", "--insecure"),
        0);
    assert_int_equal(PARSE("--id", "1", "--data-dir", "d", "--listen", "[::1]:7410"),
                     0);
    assert_int_equal(
        PARSE("--id", "1", "--data-dir", "d", "--listen", "localhost:7410"), 0);
}

static void listeners_must_agree_with_what_others_are_told(void **state)
{
    (void)state;
    FAILS("differs from --initial-cluster, which has node 1 at 127.0.0.1:7410", "--id",
          "1", "--data-dir", "d", "--initial-cluster", THREE, "--listen",
          "127.0.0.1:7419");
    FAILS("--peer 127.0.0.2:7411", "--id", "1", "--data-dir", "d", "--initial-cluster",
          THREE, "--peer", "127.0.0.2:7411");
    FAILS("--listen [::2]:7410: differs from --initial-cluster, which has node 1 at "
          "[::1]:7410",
          "--id", "1", "--data-dir", "d", "--initial-cluster", "1=[::1]:7410:7411",
          "--listen", "[::2]:7410");
    assert_int_equal(PARSE("--id", "1", "--data-dir", "d", "--initial-cluster",
                           "1=[::1]:7410:7411", "--listen", "[0::1]:7410"),
                     0);
    FAILS("does not include this node (--id 4)", "--id", "4", "--data-dir", "d",
          "--initial-cluster", THREE);
    assert_int_equal(PARSE("--id", "1", "--data-dir", "d", "--initial-cluster", THREE,
                           "--listen", "0.0.0.0:7410", "--insecure"),
                     0);
    FAILS("must be three different", "--id", "1", "--data-dir", "d", "--http",
          "127.0.0.1:7410");
}

static void timers_and_replicas_must_fit(void **state)
{
    (void)state;
    FAILS("set --heartbeat-ms 33", "--id", "1", "--data-dir", "d",
          "--election-timeout-ms", "100", "--heartbeat-ms", "60");
    FAILS("lists only 1 nodes", "--id", "1", "--data-dir", "d", "--replicas", "3");
}

static void mistyped_flags_get_a_hint(void **state)
{
    (void)state;
    FAILS("did you mean --data-dir?", "--id", "1", "--datadir", "d");
    FAILS("did you mean --data-dir?", "--id", "1", "--Data_Dir", "d");
    FAILS("did you mean --listen?", "--id", "1", "--port", "7410");
    assert_int_equal(PARSE("-id", "1", "-data-dir=d", "--insecure=false"), 0);
    FAILS("--frobnicate: no such setting; see: kvd --help", "--frobnicate");
    FAILS("--groups: needs a value", "--groups");
    FAILS("unexpected argument", "--id", "1", "start");
    FAILS("--id is missing", "--data-dir", "d");
    FAILS("--data-dir is missing", "--id", "1");
    FAILS("--config /nonexistent/x: cannot be opened: No such file", "--config",
          "/nonexistent/x");
    FAILS("error, warn, info or debug", "--id", "1", "--data-dir", "d", "--log-level",
          "loud");
}

/* By the names that other stores have for it. */
static void settings_of_other_stores_are_known(void **state)
{
    static const char *const names[][2] = {
        {"name", "id"},
        {"wal-dir", "data-dir"},
        {"listen-client-urls", "listen"},
        {"peer-addr", "peer"},
        {"metrics", "http"},
        {"retry-join", "initial-cluster"},
        {"shards", "groups"},
        {"replication-factor", "replicas"},
        {"rack", "zone"},
        {"verbose", "log-level"},
        {"maxmemory", "memory-bytes"},
        {"maxclients", "max-connections"},
        {"quota-backend-bytes", "quota-bytes"},
        {"heartbeat-interval", "heartbeat-ms"},
        {"timeout", "request-deadline-ms"},
        {"conf", "config"},
        {"gruops", "groups"},
        {"replica", "replicas"},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(names); i++) {
        char want[128];

        snprintf(want, sizeof want, "%s: no such setting; did you mean %s?",
                 names[i][0], names[i][1]);
        assert_int_equal(config_key_unknown("", names[i][0], error, sizeof error),
                         KV_EINVAL);
        assert_string_equal(error, want);
    }
}

static void help_and_version_win_over_mistakes_elsewhere(void **state)
{
    char text[16384] = "";
    FILE *to = fmemopen(text, sizeof text, "w");

    (void)state;
    assert_int_equal(PARSE("--groups", "nonsense", "--help"), 0);
    assert_int_equal(action, CONFIG_HELP);
    assert_int_equal(PARSE("--version"), 0);
    assert_int_equal(action, CONFIG_VERSION);

    assert_non_null(to);
    config_help(to);
    fclose(to);
    assert_true(strstr(text, "Examples:") < strstr(text, "Node and cluster:"));
    assert_non_null(strstr(text, "--initial-cluster ID=HOST:CLIENTPORT:PEERPORT"));
}

static void a_rescue_needs_the_directory_only(void **state)
{
    (void)state;
    assert_int_equal(PARSE("--data-dir", "/d", "--report"), 0);
    assert_int_equal(action, CONFIG_REPORT);
    assert_int_equal(PARSE("--data-dir", "/d", "--rescue", "plan"), 0);
    assert_int_equal(action, CONFIG_RESCUE);
    assert_string_equal(config.plan, "plan");
    FAILS("write kvd --data-dir DIR --report", "--report");
    FAILS("write kvd --data-dir DIR --rescue PLAN", "--rescue", "plan");
    FAILS("--rescue: needs a value", "--data-dir", "/d", "--rescue");
}

static void a_check_needs_all_that_a_start_needs(void **state)
{
    (void)state;
    assert_int_equal(PARSE("--check", "--id", "1", "--data-dir", "d"), 0);
    assert_int_equal(action, CONFIG_CHECK);
    assert_int_equal(config.listen.port, 7410);
    FAILS("--id is missing", "--check", "--data-dir", "d");
    FAILS("omit one of them", "--report", "--check", "--data-dir", "d");
    assert_int_equal(PARSE("--man"), 0);
    assert_int_equal(action, CONFIG_MAN);
    assert_int_equal(PARSE("--man-conf"), 0);
    assert_int_equal(action, CONFIG_MAN_FILE);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_node_alone_needs_id_and_directory_only),
        cmocka_unit_test(addresses_come_from_the_initial_cluster),
        cmocka_unit_test(every_setting_can_be_a_flag),
        cmocka_unit_test(a_file_holds_the_same_keys_and_flags_win),
        cmocka_unit_test(a_long_list_of_nodes_may_go_on_in_the_next_line),
        cmocka_unit_test(a_flag_replaces_the_list_of_the_file),
        cmocka_unit_test(mistakes_in_a_file_name_the_line),
        cmocka_unit_test(a_file_means_the_same_in_all_its_forms),
        cmocka_unit_test(a_dir_that_is_there_is_meant_to_the_letter),
        cmocka_unit_test(a_tilde_is_the_home_dir),
        cmocka_unit_test(a_long_line_is_read_whole),
        cmocka_unit_test(wrong_numbers_say_the_range),
        cmocka_unit_test(wrong_numbers_say_their_units),
        cmocka_unit_test(each_number_has_its_least_and_greatest),
        cmocka_unit_test(journal_bytes_0_differs_from_no_setting),
        cmocka_unit_test(each_text_has_its_longest),
        cmocka_unit_test(the_help_tells_the_defaults),
        cmocka_unit_test(defaults_follow_the_memory_limit),
        cmocka_unit_test(settings_of_other_stores_are_known),
        cmocka_unit_test(numbers_may_begin_with_any_digit_but_0),
        cmocka_unit_test(times_and_sizes_may_have_units),
        cmocka_unit_test(wrong_addresses_are_named),
        cmocka_unit_test(a_name_may_be_as_long_as_the_dns_allows),
        cmocka_unit_test(a_name_that_may_be_anywhere_is_told),
        cmocka_unit_test(the_list_of_nodes_is_checked),
        cmocka_unit_test(the_list_takes_what_id_takes),
        cmocka_unit_test(more_nodes_than_there_may_be_are_refused),
        cmocka_unit_test(join_takes_addresses_with_and_without_ids),
        cmocka_unit_test(other_addresses_than_loopback_need_insecure),
        cmocka_unit_test(listeners_must_agree_with_what_others_are_told),
        cmocka_unit_test(timers_and_replicas_must_fit),
        cmocka_unit_test(mistyped_flags_get_a_hint),
        cmocka_unit_test(help_and_version_win_over_mistakes_elsewhere),
        cmocka_unit_test(a_check_needs_all_that_a_start_needs),
        cmocka_unit_test(a_rescue_needs_the_directory_only),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/config", tests, NULL, NULL);
}
