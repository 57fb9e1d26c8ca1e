/* tests/client/test_kvctl_login.c - `kvctl login` and `kvctl context`: output, stored
 * files, secret files and context locations. */
#include "tests/lib/kvctl_fixture.h"
#include "tests/lib/kvctl_fixture_transcript.h"

#include "client/kvctl/core/secret.h"

static char auth_dir[300];

static void auth_lock(struct box *box)
{
    run_ok(box, textf("cert create prod %s --context none",
                      fake_server_endpoint(box->server)));
    (void)snprintf(auth_dir, sizeof auth_dir, "%s/prod/node1", box->directory);
    fake_server_lock(box->server, (struct fake_lock){auth_dir, "shop", "open sesame"});
    file_create("word", "open sesame\n");
}

static const char *login(const struct box *box, const char *ca, const char *more)
{
    return textf("login kvds://shop@%s/?ca=%s --secret-file word %s",
                 fake_server_endpoint(box->server), ca, more);
}

static void a_login_that_works_is_kept_as_a_context(void **state)
{
    struct box *box = *state;

    auth_lock(box);
    assert_string_equal(
        transcript(box, login(box, "prod/ca.crt", ""), NULL)->bytes,
        "| kvctl now uses the context \"shop@127.0.0.1:PORT1\", as shop\n"
        "+ config 700 /\n"
        "+ config/kvctl 700 /\n"
        "+ config/kvctl/.current 644 shop@127.0.0.1:PORT1\\n\n"
        "+ config/kvctl/shop@127.0.0.1:PORT1 700 /\n"
        "+ config/kvctl/shop@127.0.0.1:PORT1/ca.crt 644 authority 1\n"
        "+ config/kvctl/shop@127.0.0.1:PORT1/secret 600 open sesame\\n\n"
        "+ config/kvctl/shop@127.0.0.1:PORT1/url 644 kvds://shop@127.0.0.1:PORT1\\n\n");
    says(box, "put a b", "");
    stdin_set(box, "open sesame");
    says(box,
         textf("login shop@%s/?ca=prod/ca.crt --secret-file - --context two -o json",
               fake_server_endpoint(box->server)),
         "| {\"context\":\"two\",\"user\":\"shop\"}\n"
         "+ config/kvctl/.current 644 two\\n\n"
         "+ config/kvctl/two 700 /\n"
         "+ config/kvctl/two/ca.crt 644 authority 1\n"
         "+ config/kvctl/two/secret 600 open sesame\\n\n"
         "+ config/kvctl/two/url 644 kvds://shop@127.0.0.1:PORT1\\n\n");
    says(box, "context",
         "|    CONTEXT               USER  NODES\n"
         "|    shop@127.0.0.1:PORT1  shop  127.0.0.1:PORT1\n"
         "| *  two                   shop  127.0.0.1:PORT1\n");
    file_create("word", "wrong");
    assert_string_equal(
        transcript(box, login(box, "prod/ca.crt", "--context two"), NULL)->bytes,
        "! kvctl: DENIED wrong user or secret\n"
        "= 6\n");
    assert_string_equal(
        transcript(box, login(box, "prod/ca.crt", "--context prod/root"), NULL)->bytes,
        "! kvctl: context prod/root already holds a certificate key; choose another "
        "name with --context NAME\n"
        "= 2\n");
    assert_string_equal(
        transcript(box, login(box, "prod/ca.crt", "--context none"), NULL)->bytes,
        "! kvctl: \"none\" is not a valid context name; see: kvctl context\n"
        "= 2\n");
    says(box, "context del two",
         "+ config/kvctl/.current 644 none\\n\n"
         "- config/kvctl/two\n"
         "- config/kvctl/two/ca.crt\n"
         "- config/kvctl/two/secret\n"
         "- config/kvctl/two/url\n");
}

static void stores_the_certificate_of_a_pinned_ca(void **state)
{
    struct box *box = *state;
    char why[TLS_WHY_BYTES], hex[2 * TLS_HASH_BYTES + 1];
    struct tls_signers signers;

    auth_lock(box);
    assert_int_equal(tls_signers_read("prod", NULL, &signers, why), 0);
    for (size_t i = 0; i < TLS_HASH_BYTES; i++) {
        (void)snprintf(hex + 2 * i, 3, "%02x", signers.all[0].hash[i]);
    }
    variable_set("KVCTL_CONTEXT", "other");
    assert_string_equal(
        transcript(box, login(box, hex, "--context shop"), NULL)->bytes,
        "| kvctl now uses the context \"shop\", as shop\n"
        "! kvctl: KVCTL_CONTEXT takes precedence over the current context\n"
        "+ config 700 /\n"
        "+ config/kvctl 700 /\n"
        "+ config/kvctl/.current 644 shop\\n\n"
        "+ config/kvctl/shop 700 /\n"
        "+ config/kvctl/shop/ca.crt 644 authority 1\n"
        "+ config/kvctl/shop/secret 600 open sesame\\n\n"
        "+ config/kvctl/shop/url 644 kvds://shop@127.0.0.1:PORT1\\n\n");
    variable_set("KVCTL_CONTEXT", NULL);
    /* One that the system trusts needs no file, and an old one must not stay. */
    variable_set("SSL_CERT_FILE", "prod/ca.crt");
    says(box,
         textf("login kvds://shop@%s --secret-file word --context shop",
               fake_server_endpoint(box->server)),
         "| kvctl now uses the context \"shop\", as shop\n"
         "- config/kvctl/shop/ca.crt\n");
    variable_set("SSL_CERT_FILE", NULL);
}

static void no_secret_stays_beside_a_url_that_could_not_be_written(void **state)
{
    struct box *box = *state;

    auth_lock(box);
    file_create("config/kvctl/shop/secret", "of another cluster");
    file_create("config/kvctl/shop/url/in-the-way", "");
    assert_string_equal(
        transcript(box, login(box, "prod/ca.crt", "--context shop"), NULL)->bytes,
        "! kvctl: cannot write BOX/config/kvctl/shop/url: Is a directory\n"
        "+ config/kvctl/shop/ca.crt 644 authority 1\n"
        "- config/kvctl/shop/secret\n"
        "= 7\n");
    variable_set("XDG_CONFIG_HOME", textf("%s/word/below", box->directory));
    assert_string_equal(
        transcript(box, login(box, "prod/ca.crt", "--context shop"), NULL)->bytes,
        "! kvctl: cannot create the directory BOX/word/below: Not a directory; set "
        "XDG_CONFIG_HOME to store contexts elsewhere\n"
        "= 7\n");
}

static void the_other_nodes_are_kept_if_the_one_that_was_named_is_in_the_map(
    void **state)
{
    struct box *box = *state;
    struct fake_server *nodes[] = {box->server, fake_server_start(2, 0)};
    struct map *map = fake_server_map(nodes, 2, 1, 6);
    const char *first = fake_server_endpoint(nodes[0]);
    static char url[OUT_MAX];

    auth_lock(box);
    fake_server_set_map(box->server, map, (const uint32_t[]){1});
    run_ok(box, login(box, "prod/ca.crt", "--context shop"));
    (void)slurp("config/kvctl/shop/url", url);
    assert_string_equal(
        url, textf("kvds://shop@%s,%s\n", first, fake_server_endpoint(nodes[1])));
    says(
        box,
        textf(
            "login kvds://shop@%s,%s/?ca=prod/ca.crt --secret-file word --context shop",
            first, first),
        "| kvctl now uses the context \"shop\", as shop\n"
        "+ config/kvctl/shop/url 644 kvds://shop@127.0.0.1:PORT1,127.0.0.1:PORT1\\n\n");
    fake_server_stop(nodes[1]);
    kv_mem_free(map);
}

static int secret_print(struct ctl *ctl)
{
    char secret[USER_SECRET_BYTES_MAX + 1];
    int status;

    memset(secret, 'x', sizeof secret);
    status = ctl_secret_read(ctl, ctl->words[0], secret);
    if (status == CTL_OK) {
        printf("%zu bytes: '%.40s'\n", strlen(secret), secret);
    }
    return status;
}

static void a_secret_is_one_line_of_1_to_256_bytes(void **state)
{
    struct box *box = *state;

    stdin_set(box, " a password \r\n\n");
    part_says(box, secret_print, "get -", "| 10 bytes: 'a password'\n");
    stdin_set(box, "\xef\xbb\xbf \"kvd_0123456789abcdefghijklmnopqrstuv\" \n");
    part_says(box, secret_print, "get -",
              "| 38 bytes: '\"kvd_0123456789abcdefghijklmnopqrstuv\"'\n");
    stdin_set(box, "caf\xe9");
    part_says(box, secret_print, "get -",
              "! kvctl: cannot read the secret from stdin: it is not valid UTF-8; save "
              "it as UTF-8 text\n"
              "= 2\n");
    stdin_set(box, "x");
    part_says(box, secret_print, "get -", "| 1 bytes: 'x'\n");
    stdin_set(box, repeated('a', 256));
    part_says(box, secret_print, "get -",
              "| 256 bytes: 'aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa'\n");
    stdin_set(box, repeated('a', 257));
    part_says(
        box, secret_print, "get -",
        "! kvctl: stdin has more than 256 bytes; it must contain only the secret\n"
        "= 2\n");
    file_create("empty", "\n\n");
    part_says(box, secret_print, "get empty",
              "! kvctl: empty is empty; it must contain only the secret\n"
              "= 2\n");
    file_create("two", "a\nb");
    part_says(box, secret_print, "get two",
              "! kvctl: two has more than one line; it must contain only the secret\n"
              "= 2\n");
    part_says(
        box, secret_print, "get missing",
        "! kvctl: cannot read the secret from missing: No such file or directory\n"
        "= 2\n");
    part_says(box, secret_print, "get .",
              "! kvctl: cannot read the secret from .: Is a directory\n"
              "= 2\n");
    part_says(box, secret_print, "get kvd_secret.txt",
              "! kvctl: cannot read the secret from kvd_secret.txt: No such file or "
              "directory\n"
              "= 2\n");
    part_says(
        box, secret_print, textf("get %s", repeated('f', 36)),
        "! kvctl: cannot read the secret from ffffffffffffffffffffffffffffffffffff: No "
        "such file or directory\n"
        "= 2\n");
}

static int word_judge(struct ctl *ctl)
{
    return ctl_secret_refuse(ctl->words[0]);
}

static void recognizes_a_url_with_a_secret(void **state)
{
    struct box *box = *state;
    static const struct {
        const char *word;
        int status;
    } rows[] = {
        {"kvds://a:b@h", CTL_USAGE},
        {"a:b@h", CTL_USAGE},
        {"x://:@", CTL_USAGE},
        {"kvds://a:b@h/?ca=c", CTL_USAGE},
        {"kvds://a@h:1", CTL_OK},
        {"kvds://a@h", CTL_OK},
        {"kvds://h:1/?ca=a@b", CTL_OK},
        {"plain", CTL_OK},
        {"", CTL_OK},
    };

    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        assert_int_equal(run_part(box, textf("get '%s'", rows[i].word), word_judge),
                         rows[i].status);
    }
}

static int secret_ask(struct ctl *ctl)
{
    char secret[USER_SECRET_BYTES_MAX + 1];

    (void)ctl;
    return ctl_secret_ask("secret: ", secret);
}

static void a_secret_is_asked_for_at_a_terminal_only(void **state)
{
    struct box *box = *state;
    char name[64];
    int master = terminal_open(name, sizeof name);
    int slave = open(name, O_RDWR | O_NOCTTY | O_CLOEXEC);

    part_says(box, secret_ask, "status",
              "! kvctl: cannot prompt on the terminal: Inappropriate ioctl for device\n"
              "= 7\n");
    auth_lock(box);
    box->runs_here = false;
    box->stdin_path = name;
    assert_int_equal(write(master, "\n", 1), 1);
    says(box,
         textf("login shop@%s/?ca=prod/ca.crt --context c",
               fake_server_endpoint(box->server)),
         "! secret of shop: \n"
         "! kvctl: the input is empty; it must contain only the secret\n"
         "= 2\n");
    assert_int_equal(write(master, "open sesame\n", 12), 12);
    says(box,
         textf("login shop@%s/?ca=prod/ca.crt --context c",
               fake_server_endpoint(box->server)),
         "| kvctl now uses the context \"c\", as shop\n"
         "! secret of shop: \n"
         "+ config 700 /\n"
         "+ config/kvctl 700 /\n"
         "+ config/kvctl/.current 644 c\\n\n"
         "+ config/kvctl/c 700 /\n"
         "+ config/kvctl/c/ca.crt 644 authority 1\n"
         "+ config/kvctl/c/secret 600 open sesame\\n\n"
         "+ config/kvctl/c/url 644 kvds://shop@127.0.0.1:PORT1\\n\n");
    (void)close(slave);
    (void)close(master);
}

static void contexts_are_listed_chosen_and_deleted(void **state)
{
    struct box *box = *state;

    run_ok(box, "cert create prod a b --context c10");
    run_ok(box, "cert user prod shop");
    file_create("config/kvctl/c9/url", "kvds://ann@c:3\n");
    file_create("config/kvctl/c9/more", "");
    file_create("config/kvctl/bad/url", "kvd://who@x");
    file_create("config/kvctl/plain/url", "d:4");
    says(box, "context",
         "|    CONTEXT  USER  NODES\n"
         "|    bad            (cannot read its url file)\n"
         "|    c9       ann   c:3\n"
         "| *  c10      root  a:7410,b:7410\n"
         "|    plain          d:4\n");
    says(box, "context c9",
         "| kvctl now uses the context \"c9\", as ann\n"
         "+ config/kvctl/.current 644 c9\\n\n");
    says(box, "context -o json",
         "| {\"context\":\"bad\",\"user\":\"\",\"endpoints\":\"(cannot read "
         "its url file)\",\"current\":false}\n"
         "| {\"context\":\"c9\",\"user\":\"ann\",\"endpoints\":\"c:3\","
         "\"current\":true}\n"
         "| {\"context\":\"c10\",\"user\":\"root\",\"endpoints\":\"a:7410,b:7410\","
         "\"current\":false}\n"
         "| {\"context\":\"plain\",\"user\":\"\",\"endpoints\":\"d:4\","
         "\"current\":false}\n");
    says(box, "context plain",
         "| kvctl now uses the context \"plain\"\n"
         "+ config/kvctl/.current 644 plain\\n\n");
    says(box, "context prod/user-shop -o json",
         "| {\"context\":\"prod/user-shop\",\"user\":\"shop\"}\n"
         "+ config/kvctl/.current 644 BOX/prod/user-shop\\n\n");
    says(box, "context -o json",
         "| {\"context\":\"bad\",\"user\":\"\",\"endpoints\":\"(cannot read "
         "its url file)\",\"current\":false}\n"
         "| {\"context\":\"c9\",\"user\":\"ann\",\"endpoints\":\"c:3\","
         "\"current\":false}\n"
         "| {\"context\":\"c10\",\"user\":\"root\",\"endpoints\":\"a:7410,b:7410\","
         "\"current\":false}\n"
         "| {\"context\":\"plain\",\"user\":\"\",\"endpoints\":\"d:4\","
         "\"current\":false}\n"
         "| {\"context\":\"BOX/prod/user-shop\",\"user\":\"shop\","
         "\"endpoints\":\"a:7410,b:7410\",\"current\":true}\n");
    says(box, "context bad",
         "! kvctl: there is no context bad (BOX/config/kvctl/bad/url); see: kvctl "
         "context\n"
         "= 1\n");
    says(box, "context missing",
         "! kvctl: there is no context missing (BOX/config/kvctl/missing/url); see: "
         "kvctl context\n"
         "= 1\n");
    says(box, "context kvds://a:b@c",
         "! kvctl: a secret on the command line is visible to all users of this "
         "machine; use kvctl login or KVCTL_ENDPOINTS\n"
         "= 2\n");
    says(box, "context none",
         "| kvctl now uses no context\n"
         "+ config/kvctl/.current 644 none\\n\n");
    says(box, "context none -o json", "| {\"context\":null,\"user\":\"\"}\n");
    says(box, "context c10",
         "| kvctl now uses the context \"c10\", as root\n"
         "+ config/kvctl/.current 644 c10\\n\n");
    says(box, "context del plain",
         "- config/kvctl/plain\n"
         "- config/kvctl/plain/url\n");
    says(box, "context del plain",
         "! kvctl: there is no context plain; see: kvctl context\n"
         "= 1\n");
    says(box, "context del c9",
         "! kvctl: cannot delete BOX/config/kvctl/c9: Directory not empty\n"
         "- config/kvctl/c9/url\n"
         "= 7\n");
    says(box, "context del prod/root",
         "! kvctl: prod/root is a path, and kvctl deletes only its own contexts; to "
         "stop using it: kvctl context none\n"
         "= 2\n");
    says(box, "context drop c10",
         "! kvctl: too many arguments; usage: kvctl context [NAME | del NAME]\n"
         "= 2\n");
    variable_set("KVCTL_ENDPOINTS", "e:5");
    says(box, "context",
         "|    CONTEXT  USER  NODES\n"
         "|    bad            (cannot read its url file)\n"
         "|    c9             (cannot read its url file)\n"
         "| *  c10      root  a:7410,b:7410\n"
         "! kvctl: KVCTL_ENDPOINTS takes precedence over the current context\n");
    says(box, "context del c10",
         "+ config/kvctl/.current 644 none\\n\n"
         "- config/kvctl/c10\n"
         "- config/kvctl/c10/ca.crt\n"
         "- config/kvctl/c10/tls.crt\n"
         "- config/kvctl/c10/tls.key\n"
         "- config/kvctl/c10/url\n");
    says(box, "context",
         "|   CONTEXT  USER  NODES\n"
         "|   bad            (cannot read its url file)\n"
         "|   c9             (cannot read its url file)\n");
    says(box, "context none", "| kvctl now uses no context\n");
}

static void a_dir_that_is_the_only_context_is_listed(void **state)
{
    struct box *box = *state;

    file_create("home/mine/url", "a:1");
    says(box, "context ~/mine",
         "| kvctl now uses the context \"~/mine\"\n"
         "+ config 700 /\n"
         "+ config/kvctl 700 /\n"
         "+ config/kvctl/.current 644 BOX/home/mine\\n\n");
    says(box, "context -o json",
         "| {\"context\":\"BOX/home/mine\",\"user\":\"\",\"endpoints\":\"a:1\","
         "\"current\":true}\n");
    file_create("config/kvctl/.current", "\n");
    says(box, "context",
         "! kvctl: there are no contexts; create one with kvctl login or kvctl cert "
         "create\n");
}

static int dir_print(struct ctl *ctl)
{
    const char *directory = NULL;
    int status = context_dir(ctl, ctl->words[0], &directory);

    if (status == CTL_OK) {
        printf("%s, free: %s\n", directory, context_free_name(ctl, ctl->words[0]));
    }
    return status;
}

static int name_print(struct ctl *ctl)
{
    return printf("%s\n", context_free_name(ctl, ctl->words[0])) < 0;
}

static void contexts_are_below_xdg_config_home_or_home(void **state)
{
    struct box *box = *state;

    file_create("config/kvctl/a/url", "");
    file_create("config/kvctl/a-2/url", "");
    part_says(box, dir_print, "get a", "| BOX/config/kvctl/a, free: a-3\n");
    part_says(box, name_print, "get none", "| none-2\n");
    part_says(box, dir_print, "get none",
              "! kvctl: \"none\" is not a valid context name; see: kvctl context\n"
              "= 2\n");
    part_says(box, dir_print, "get ''",
              "! kvctl: \"\" is not a valid context name; see: kvctl context\n"
              "= 2\n");
    part_says(box, dir_print, "get .a",
              "! kvctl: \".a\" is not a valid context name; see: kvctl context\n"
              "= 2\n");
    part_says(box, dir_print, "get 'a\nb'",
              "! kvctl: \"a\\nb\" is not a valid context name; see: kvctl context\n"
              "= 2\n");
    assert_int_equal(run_part(box, textf("get %s", repeated('n', 200)), dir_print),
                     CTL_OK);
    assert_int_equal(run_part(box, textf("get %s", repeated('n', 201)), dir_print),
                     CTL_USAGE);
    part_says(box, dir_print, "get ~/a", "| BOX/home/a, free: ~/a\n");
    file_create("~/a", "");
    part_says(box, dir_print, "get ~/a", "| ~/a, free: ~/a\n");
    variable_set("XDG_CONFIG_HOME", "relative");
    part_says(box, dir_print, "get a", "| BOX/home/.config/kvctl/a, free: a\n");
    says(box, "context none",
         "| kvctl now uses no context\n"
         "+ home 700 /\n"
         "+ home/.config 700 /\n"
         "+ home/.config/kvctl 700 /\n"
         "+ home/.config/kvctl/.current 644 none\\n\n");
    variable_set("HOME", "");
    part_says(box, dir_print, "get a",
              "! kvctl: cannot locate the directory for contexts; set HOME or "
              "XDG_CONFIG_HOME\n"
              "= 7\n");
    part_says(box, name_print, "get a", "| a\n");
    says(box, "context none",
         "! kvctl: cannot locate the directory for contexts; set HOME or "
         "XDG_CONFIG_HOME\n"
         "= 7\n");
    says(box, "context",
         "! kvctl: there are no contexts; create one with kvctl login or kvctl cert "
         "create\n");
}

static int length_print(struct ctl *ctl)
{
    const char *cause = NULL;
    const char *text = file_text(ctl, ctl->words[0], &cause);

    printf("%s\n", text == NULL ? cause : ctl_text(ctl, "%zu", strlen(text)));
    return file_copy(ctl, ".", "copy", ctl->words[0]);
}

static void a_file_has_less_than_64_kib(void **state)
{
    struct box *box = *state;
    static char text[64 * 1024 + 1];

    transcript_has_files = false;
    memset(text, 'a', sizeof text - 1);
    file_create("big", text);
    part_says(box, length_print, "get big",
              "| File too large\n"
              "! kvctl: cannot read ./big: File too large\n"
              "= 7\n");
    file_create("big", text + 1);
    part_says(box, length_print, "get big", "| 65535\n");
    assert_int_equal(slurp("copy/big", box->in), sizeof text - 2);
    file_create("empty", "");
    part_says(box, length_print, "get empty", "| 0\n");
    file_create("wide", "\xff\xfe");
    part_says(box, length_print, "get wide", "| it is UTF-16; save it as UTF-8 text\n");
    part_says(box, length_print, "get missing",
              "| No such file or directory\n"
              "! kvctl: cannot read ./missing: No such file or directory\n"
              "= 7\n");
}

static const struct CMUnitTest tests[] = {
    WITH_TRANSCRIPT(a_login_that_works_is_kept_as_a_context),
    WITH_TRANSCRIPT(stores_the_certificate_of_a_pinned_ca),
    WITH_TRANSCRIPT(no_secret_stays_beside_a_url_that_could_not_be_written),
    WITH_TRANSCRIPT(the_other_nodes_are_kept_if_the_one_that_was_named_is_in_the_map),
    WITH_TRANSCRIPT(a_secret_is_one_line_of_1_to_256_bytes),
    WITH_TRANSCRIPT(recognizes_a_url_with_a_secret),
    WITH_TRANSCRIPT(a_secret_is_asked_for_at_a_terminal_only),
    WITH_TRANSCRIPT(contexts_are_listed_chosen_and_deleted),
    WITH_TRANSCRIPT(a_dir_that_is_the_only_context_is_listed),
    WITH_TRANSCRIPT(contexts_are_below_xdg_config_home_or_home),
    WITH_TRANSCRIPT(a_file_has_less_than_64_kib),
};

BOX_MAIN("client/kvctl_login", tests)
