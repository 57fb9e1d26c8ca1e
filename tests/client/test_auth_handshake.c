/* tests/client/test_auth_handshake.c - TLS handshake, login and certificate reloading,
 * with exact messages and timeouts. */
#include <ftw.h>
#include <stdlib.h>
#include <time.h>

#include "client/auth.h"
#include "tests/lib/client_fixture.h"
#include "common/tls/make.h"

#define SHOP "shop:kvd_hush@"
#define FAILED(word, why) \
    "get: " word " \"kv.get \"k\": " word ": " why " (" NODE1 ")\"\n"
#define ADVISED(word, why, remedy) \
    "get: " word " \"kv.get \"k\": " word ": " why " (" NODE1 "); " remedy "\"\n"
#define NO_CONNECTION(why)                                              \
    "get: CONNECT \"kv.get \"k\": CONNECT: " why " (" NODE1 ")"         \
    "; check that the cluster is running and the endpoints are correct" \
    "\"\n"
#define RELOADED "info: reloaded the certificates\n"

enum {
    PATH_BYTES = 256,
};

static struct fx_node *const node = &fx.nodes[1];
static char dir[] = "/tmp/kv-auth-XXXXXX";
static char node_dirs[3][PATH_BYTES];

/* The result is valid until the next call. */
static const char *path_of(const char *name)
{
    static char path[PATH_BYTES];

    (void)snprintf(path, sizeof path, "%s/%s", dir, name);
    return path;
}

static int certificates_make(void **state)
{
    struct tls_cert_params order = {.name = {.kind = TLS_USER, .user = "ann"}};
    char why[TLS_WHY_BYTES];
    struct timespec now;

    (void)state;
    (void)clock_gettime(CLOCK_REALTIME, &now);
    assert_non_null(mkdtemp(dir));
    order.name.from_ms = (uint64_t)now.tv_sec * 1000;
    assert_int_equal(tls_make_cluster(dir, "prod", NULL, 3, order.name.from_ms, why),
                     0);
    assert_int_equal(tls_make_dir(dir, &order, path_of("ann"), why), 0);
    for (uint32_t i = 0; i < 3; i++) {
        (void)snprintf(node_dirs[i], PATH_BYTES, "%s/node%u", dir, i + 1);
    }
    return 0;
}

static int file_remove(const char *path, const struct stat *st, int flag,
                       struct FTW *at)
{
    (void)st;
    (void)flag;
    (void)at;
    return remove(path);
}

static int certificates_remove(void **state)
{
    (void)state;
    return nftw(dir, file_remove, 8, FTW_DEPTH | FTW_PHYS);
}

/* Options without retries. `directory` is relative to `dir`, or NULL. */
static struct kv_options options_of(const char *login, const char *hosts,
                                    const char *directory)
{
    static char url[1024];
    struct kv_options options = fx_options(url);

    (void)snprintf(url, sizeof url, "kvds://%s%s/?ca=%s/ca.crt", login, hosts, dir);
    options.tls_dir = directory != NULL ? path_of(directory) : NULL;
    options.retries = 0;
    for (uint32_t i = 0; i < 3; i++) {
        fx.nodes[i + 1].lock = (struct fake_lock){node_dirs[i], "shop", "kvd_hush"};
    }
    return options;
}

static void client_make(const char *login, const char *hosts, const char *directory)
{
    const struct kv_options options = options_of(login, hosts, directory);

    fx_new_client(&options);
}

static void get(void)
{
    fx_start("get", kv_get(kv_str("k")));
}

static void expect_works(void)
{
    fx_advance(1000);
    get();
    fx_reply_get(1, "v", 0);
    EXPECT("1< kv.get k\nget: OK found=1 value=v rev=4\n");
}

/* ---- options ---- */

#define NEEDS_TLS                                                \
    "warn: logging in requires TLS, to protect the secret; use " \
    "kvds://HOST:PORT\n"
#define NO_NAME "warn: the user name must be 1 to 64 characters from a-z0-9._@-\n"

static void reports_each_invalid_login_option(void **state)
{
    static char xs[4097];
    const char *const end = xs + sizeof xs - 1;
    const struct {
        const char *url, *user, *secret, *dir, *lines;
    } rows[] = {
        {NODE1, "", "", "", ""},
        {NODE1, "s", NULL, NULL, NEEDS_TLS},
        {NODE1, NULL, "h", NULL, NEEDS_TLS},
        {"kvd://" NODE1, NULL, NULL, "d",
         "warn: a certificate directory is set, but kvd:// does not use TLS; use "
         "kvds://HOST:PORT\n"},
        {NODE1, "S", NULL, dir, NO_NAME},
        {NODE1, end - 65, NULL, dir, NO_NAME},
        {NODE1, end - 64, end - 256, dir, ""},
        {NODE1, "root", "h", dir, ""},
        {NODE1, "s", end - 257, dir, "warn: the secret is longer than 256 bytes\n"},
        {NODE1, "", "h", dir,
         "warn: a secret is set without a user; use kvds://USER@HOST:PORT\n"},
        {NODE1, NULL, NULL, end - 4096,
         "warn: the path of the certificate directory is longer than 4095 bytes\n"},
        {NODE1, "s", end - 257, end - 4095,
         "warn: the secret is longer than 256 bytes\n"},
    };

    (void)state;
    memset(xs, 'x', sizeof xs - 1);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct kv_options options = fx_options(rows[i].url);

        fx_free_client();
        options.user = rows[i].user;
        options.secret = rows[i].secret;
        options.tls_dir = rows[i].dir;
        options.log = fx_on_log;
        assert_int_equal(kv_new(&options, &fx.client),
                         rows[i].lines[0] != '\0' ? KV_ERR_INVALID : 0);
        EXPECT(rows[i].lines);
    }
}

static void hello_has_the_login_if_there_is_a_secret(void **state)
{
    static const struct {
        const char *login, *user, *secret, *hello;
    } rows[] = {
        {SHOP, NULL, NULL, "1< hello user=shop secret=kvd_hush\n"},
        {SHOP, "", "", "1< hello user=shop secret=kvd_hush\n"},
        {SHOP, "a", NULL, "1< hello user=a secret=kvd_hush\n"},
        {SHOP, NULL, "p", "1< hello user=shop secret=p\n"},
        {"shop@", NULL, NULL, "1< hello\n"},
    };

    (void)state;
    node->has_manual_hello = true;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct kv_options options = options_of(rows[i].login, NODE1, NULL);

        options.user = rows[i].user;
        options.secret = rows[i].secret;
        fx_new_client(&options);
        get();
        EXPECT(rows[i].hello);
    }
}

/* ---- time ---- */

static void handshake_and_login_have_separate_timeouts(void **state)
{
    static const struct {
        const char *login;
        uint32_t ms;
        const char *lines;
    } rows[] = {
        {SHOP, 700, NO_CONNECTION("no response to hello within 700 ms")},
        {"", 700, NO_CONNECTION("no response to hello within 700 ms")},
        {"shop:p@", 5000, NO_CONNECTION("no response to hello within 5000 ms")},
    };

    (void)state;
    node->has_manual_hello = true;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        client_make(rows[i].login, NODE1, NULL);
        node->is_stalled = true;
        get();
        fx_advance(699);
        node->is_stalled = false;
        fx_clear_trace();
        AFTER(rows[i].ms, rows[i].lines);
        fx_advance(1000);
        node->is_stalled = true;
        get();
        AFTER(700, NO_CONNECTION("no TLS handshake within 700 ms"));
    }
    fx_advance(1000);
    get();
    fx_disconnect(1);
    EXPECT(ADVISED("CONNECT",
                   "the server closed the connection during the TLS handshake",
                   "the node is overloaded or runs without --tls"));
    fx_advance(1000);
    node->connect_result = FX_HANGS;
    get();
    AFTER(700, NO_CONNECTION("no connection within 700 ms"));
}

/* ---- answers to hello ---- */

static void with_tls_any_hello_error_fails_the_connection(void **state)
{
    static const struct {
        int error;
        const char *lines;
    } rows[] = {
        {KV_EBUSY, FAILED("BUSY", "not now")},
        {KV_ENOLEADER, FAILED("NO_LEADER", "not now")},
        {KV_EBADREQUEST, NO_CONNECTION("not now")},
        {KV_EDENIED, FAILED("DENIED", "not now")},
    };

    (void)state;
    client_make(SHOP, NODE1, NULL);
    node->has_manual_hello = true;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        get();
        fx_clear_trace();
        fx_reply_error(1, rows[i].error, "not now");
        EXPECT(rows[i].lines);
        fx_advance(1000);
    }
}

static void send_hello_user(uint32_t id, const char *user)
{
    struct rpc_hello hello = fx_hello(id);
    const struct rpc_at at = fx_at(1);

    hello.user = kv_bytes_str(user);
    rpc_reply_hello(&fx.out, fx_pop_request(1), &at, &hello);
    fx_clear_trace();
    fx_send(1);
}

static void explains_why_the_client_is_unauthenticated(void **state)
{
    static const struct {
        const char *login, *directory, *lines;
    } rows[] = {
        {"", NULL, FAILED("DENIED", "log in first: kvctl login kvds://USER@" NODE1)},
        {"s@", NULL,
         FAILED("DENIED", "log in first with a secret: kvctl login kvds://s@" NODE1)},
        {"", "node2",
         ADVISED(
             "DENIED",
             "the certificate of kvd://prod/node/2 cannot be used to log in: it is a "
             "node certificate",
             "use a user or root certificate")},
        {"", "root",
         ADVISED("DENIED",
                 "the certificate of kvd://prod/root cannot be used to log in: it was "
                 "revoked",
                 "create a new one with: kvctl cert root")},
        {"", "ann",
         ADVISED(
             "DENIED",
             "the certificate of ann predates kvctl user add or user cut, or the user "
             "is unknown or a role",
             "for a new one: kvctl cert user prod ann")},
    };

    (void)state;
    node->has_manual_hello = true;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        client_make(rows[i].login, NODE1, rows[i].directory);
        get();
        send_hello_user(0, "");
        EXPECT(rows[i].lines);
    }
}

static void user_name_comes_from_the_last_hello(void **state)
{
    static const struct {
        uint32_t node;
        const char *user;
    } rows[] = {{1, "annabel"}, {0, "b"}, {1, ""}};

    (void)state;
    client_make(SHOP, NODE1, NULL);
    node->has_manual_hello = true;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        get();
        send_hello_user(rows[i].node, rows[i].user);
        EXPECT("1< kv.get k\n");
        assert_string_equal(kv_user(fx.client), rows[i].user);
        fx_disconnect(1);
    }
}

/* ---- refusals ---- */

static void greet(uint32_t id, bool is_refused)
{
    fx.nodes[id].lock.secret = is_refused ? "kvd_other" : "kvd_hush";
    kv_conn_wake(fx.client->conns[id - 1]);
    fx_clear_trace();
}

static void expect_auth(const char *refuser, bool is_denied)
{
    const struct kv_conn *conn = kv_auth_refuser(fx.client);

    assert_string_equal(conn != NULL ? conn->name : "", refuser);
    assert_int_equal(kv_auth_is_denied(fx.client), is_denied);
}

static void denials_last_ten_seconds_while_disconnected(void **state)
{
    struct kv_conn *third;

    (void)state;
    client_make(SHOP, NODE1 "," NODE2 "," NODE3, NULL);
    third = fx.client->conns[2];
    expect_auth("", false);
    greet(2, true);
    expect_auth(NODE2, false);
    fx_advance(100);
    greet(1, true);
    expect_auth(NODE1, true);
    fx_advance(900);
    greet(2, true);
    expect_auth(NODE2, true);
    greet(3, false);
    expect_auth("", false);
    third->is_suspect = true;
    expect_auth(NODE2, true);
    third->is_suspect = false;
    third->is_retired = true;
    expect_auth(NODE2, true);
    fx_advance(9100);
    expect_auth(NODE2, true);
    fx_advance(1);
    expect_auth(NODE2, false);
    fx_advance(900);
    expect_auth("", false);
}

/* ---- certificates ---- */

static size_t file_read(const char *name, char *out, size_t room)
{
    FILE *file = fopen(path_of(name), "r");
    size_t len;

    assert_non_null(file);
    len = fread(out, 1, room - 1, file);
    out[len] = '\0';
    assert_int_equal(fclose(file), 0);
    return len;
}

/* Appends an empty line. */
static void file_change(const char *name)
{
    FILE *file = fopen(path_of(name), "a");

    assert_non_null(file);
    assert_int_equal(fputc('\n', file), '\n');
    assert_int_equal(fclose(file), 0);
}

static void reloads_a_changed_certificate_file_once(void **state)
{
    static const struct {
        const char *directory, *file, *lines;
    } rows[] = {
        {"root", "root/ca.crt", RELOADED},  {"root", "root/tls.crt", RELOADED},
        {"root", "root/tls.key", RELOADED}, {"root", "ann/tls.key", ""},
        {"root", "ca.crt", RELOADED},       {NULL, "ca.crt", RELOADED},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct kv_options options = options_of("", NODE1, rows[i].directory);

        options.log = fx_on_log;
        fx_new_client(&options);
        assert_non_null(kv_auth_context(fx.client));
        EXPECT("");
        file_change(rows[i].file);
        assert_non_null(kv_auth_context(fx.client));
        EXPECT(rows[i].lines);
        assert_non_null(kv_auth_context(fx.client));
        EXPECT("");
    }
}

static void neighbours_with_the_same_files_read_them_once(void **state)
{
    struct kv_options options = options_of("", NODE1, "root");
    struct kv_client *same, *other, *plain;

    (void)state;
    fx_new_client(&options);
    options.beside = fx.client;
    assert_int_equal(kv_new(&options, &same), 0);
    options.tls_dir = path_of("ann");
    assert_int_equal(kv_new(&options, &other), 0);
    options.endpoints = NODE1;
    options.tls_dir = NULL;
    assert_int_equal(kv_new(&options, &plain), 0);
    assert_ptr_equal(kv_auth_context(same), kv_auth_context(fx.client));
    assert_ptr_not_equal(kv_auth_context(other), kv_auth_context(fx.client));
    fx_free_client();
    kv_free(other);
    fx_clear_trace();
    assert_int_equal(tls_context_info(kv_auth_context(same))->own.kind, TLS_ROOT);
    kv_free(same);
    kv_free(plain);
}

/* A CA that was pinned by hash stays available after the connection closes. */
static void ca_certificate_comes_from_an_open_connection(void **state)
{
    struct tls_signers signers;
    struct kv_options options = options_of(SHOP, NODE1, NULL);
    char url[256], pem[4096], why[TLS_WHY_BYTES];
    int used = snprintf(url, sizeof url, "kvds://" SHOP NODE1 "/?ca=");

    (void)state;
    (void)file_read("node3/ca.crt", pem, sizeof pem);
    assert_int_equal(tls_signers_read(dir, NULL, &signers, why), 0);
    for (size_t i = 0; i < TLS_HASH_BYTES; i++) {
        used += snprintf(url + used, 3, "%02x", signers.all[0].hash[i]);
    }
    options.endpoints = url;
    fx_new_client(&options);
    assert_string_equal(kv_authority_pem(fx.client), "");
    expect_works();
    fx_disconnect(1);
    assert_string_equal(kv_authority_pem(fx.client), pem);

    client_make(SHOP, NODE1 "," NODE2, NULL);
    greet(1, false);
    fx_disconnect(1);
    assert_string_equal(kv_authority_pem(fx.client), "");
    greet(2, false);
    assert_string_equal(kv_authority_pem(fx.client), pem);
}

/* ---- TLS records ---- */

static void tls_records_may_be_fragmented(void **state)
{
    const struct rpc_at at = fx_at(1);
    struct buf sealed;

    (void)state;
    client_make(SHOP, NODE1, NULL);
    node->write_bytes_max = 7;
    get();
    for ((void)fx_run(); node->write != NULL; (void)fx_run()) {
        fx_complete_write(1, 0);
    }
    EXPECT("1< kv.get k\n");
    buf_init(&sealed, 4096);
    rpc_reply_get(&fx.out, fx_pop_request(1), &at, NULL);
    assert_int_equal(tls_seal(node->auth.tls, buf_bytes(&fx.out), &sealed), 0);
    buf_reset(&fx.out);
    for (size_t i = 0; i < sealed.len; i++) {
        EXPECT("");
        fx_deliver(1, kv_bytes(sealed.data + i, 1), 0);
    }
    EXPECT("get: OK\n");
    buf_close(&sealed);
}

/* Corruption is not a denial, so the next call reconnects at once. */
static void accepts_a_reply_before_a_corrupt_record(void **state)
{
    const struct rpc_at at = fx_at(1);
    struct buf sealed;

    (void)state;
    client_make(SHOP, NODE1, NULL);
    get();
    get();
    buf_init(&sealed, 4096);
    for (int i = 0; i < 2; i++) {
        rpc_reply_get(&fx.out, fx_pop_request(1), &at, NULL);
        assert_int_equal(tls_seal(node->auth.tls, buf_bytes(&fx.out), &sealed), 0);
        buf_reset(&fx.out);
    }
    fx_clear_trace();
    sealed.data[sealed.len - 1] ^= 1;
    fx_deliver(1, buf_bytes(&sealed), 0);
    buf_close(&sealed);
    assert_memory_equal(fx.trace.text, "get: OK\nget: CLOSED ", 20);
    fx_clear_trace();
    get();
    EXPECT("1< kv.get k\n");
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        WITH_FAKE_UV(reports_each_invalid_login_option),
        WITH_FAKE_UV(hello_has_the_login_if_there_is_a_secret),
        WITH_FAKE_UV(handshake_and_login_have_separate_timeouts),
        WITH_FAKE_UV(with_tls_any_hello_error_fails_the_connection),
        WITH_FAKE_UV(explains_why_the_client_is_unauthenticated),
        WITH_FAKE_UV(user_name_comes_from_the_last_hello),
        WITH_FAKE_UV(denials_last_ten_seconds_while_disconnected),
        WITH_FAKE_UV(reloads_a_changed_certificate_file_once),
        WITH_FAKE_UV(neighbours_with_the_same_files_read_them_once),
        WITH_FAKE_UV(ca_certificate_comes_from_an_open_connection),
        WITH_FAKE_UV(tls_records_may_be_fragmented),
        WITH_FAKE_UV(accepts_a_reply_before_a_corrupt_record),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("client/auth_handshake", tests,
                                       certificates_make, certificates_remove);
}
