/* tests/client/test_kvctl_cert.c - output and files of `kvctl cert`, except rotation.
 * No host named here is contacted. */
#include "tests/lib/kvctl_fixture.h"
#include "tests/lib/kvctl_fixture_transcript.h"

static void create_writes_a_ca_its_dirs_and_a_context(void **state)
{
    struct box *box = *state;

    says(box, "cert create prod/ 10.0.0.1+db1.example localhost",
         "| prod/ca.key    signs all certificates: keep it off the nodes, and keep a "
         "copy\n"
         "| prod/node1/    for 10.0.0.1+db1.example, until 2035-03-17\n"
         "| prod/node2/    for this machine, until 2035-03-17\n"
         "| prod/root/     for you: all permissions, until 2030-03-24; reissue with: "
         "kvctl cert root prod\n"
         "| Next, for each node:\n"
         "|   scp -rp prod/node1 10.0.0.1:/etc/kvd/tls\n"
         "|   kvd --id 1 --data-dir /var/lib/kvd --tls /etc/kvd/tls --initial-cluster "
         "1=10.0.0.1:7410:7411,2=localhost:7410:7411\n"
         "|   kvd --id 2 --data-dir data2 --tls prod/node2 --initial-cluster "
         "1=10.0.0.1:7410:7411,2=localhost:7410:7411\n"
         "| kvctl now uses the context \"prod\", as root\n"
         "+ config 700 /\n"
         "+ config/kvctl 700 /\n"
         "+ config/kvctl/.current 644 prod\\n\n"
         "+ config/kvctl/prod 700 /\n"
         "+ config/kvctl/prod/ca.crt 644 authority 1\n"
         "+ config/kvctl/prod/tls.crt 644 #1 by 1 kvd://prod/root, 0 s + 7 d\n"
         "+ config/kvctl/prod/tls.key 600 key 1\n"
         "+ config/kvctl/prod/url 644 kvds://10.0.0.1:7410,localhost:7410\\n\n"
         "+ prod 700 /\n"
         "+ prod/.gitignore 644 *\\n\n"
         "+ prod/ca.crt 644 authority 1\n"
         "+ prod/ca.key 600 key 2\n"
         "+ prod/node1 700 /\n"
         "+ prod/node1/ca.crt 644 authority 1\n"
         "+ prod/node1/tls.crt 644 #2 by 1 kvd://prod/node/1 10.0.0.1+db1.example, 0 s "
         "+ 1826 d\n"
         "+ prod/node1/tls.key 600 key 3\n"
         "+ prod/node2 700 /\n"
         "+ prod/node2/ca.crt 644 authority 1\n"
         "+ prod/node2/tls.crt 644 #3 by 1 kvd://prod/node/2, 0 s + 1826 d\n"
         "+ prod/node2/tls.key 600 key 4\n"
         "+ prod/root 700 /\n"
         "+ prod/root/ca.crt 644 authority 1\n"
         "+ prod/root/tls.crt 644 #1 by 1 kvd://prod/root, 0 s + 7 d\n"
         "+ prod/root/tls.key 600 key 1\n"
         "+ prod/root/url 644 kvds://10.0.0.1:7410,localhost:7410\\n\n");
    says(
        box, "cert create prod 10.0.0.1",
        "! kvctl: prod/ already has a CA, and kvctl does not overwrite its key. To add "
        "a node: kvctl cert node prod NODE HOST. For another cluster, use another "
        "directory\n"
        "= 2\n");
    tree_remove("prod/ca.crt");
    says(
        box, "cert create prod 10.0.0.1",
        "! kvctl: prod/ already has a CA, and kvctl does not overwrite its key. To add "
        "a node: kvctl cert node prod NODE HOST. For another cluster, use another "
        "directory\n"
        "= 2\n");
    assert_int_equal(rename("prod/ca.key", "prod/ca.crt"), 0);
    transcript_has_files = false;
    says(
        box, "cert create prod 10.0.0.1",
        "! kvctl: prod/ already has a CA, and kvctl does not overwrite its key. To add "
        "a node: kvctl cert node prod NODE HOST. For another cluster, use another "
        "directory\n"
        "= 2\n");
    says(box, "cert create test 10.0.0.1 --context prod",
         "! kvctl: context prod already exists; choose another name, or delete it: "
         "kvctl context del prod\n"
         "= 2\n");
    says(box, "cert create test 10.0.0.1 --context .hidden",
         "! kvctl: \".hidden\" is not a valid context name; see: kvctl context\n"
         "= 2\n");
    assert_int_equal(access("test", F_OK), -1);
    variable_set("KVCTL_CONTEXT", "prod");
    says(box, "cert create test 127.0.0.9 --context 'my test'",
         "| test/ca.key    signs all certificates: keep it off the nodes, and keep a "
         "copy\n"
         "| test/node1/    for 127.0.0.9, until 2035-03-17\n"
         "| test/root/     for you: all permissions, until 2030-03-24; reissue with: "
         "kvctl cert root test\n"
         "| Next, for each node:\n"
         "|   kvd --id 1 --data-dir data1 --tls test/node1 --initial-cluster "
         "1=127.0.0.9:7410:7411\n"
         "| kvctl now uses the context \"my test\", as root\n"
         "! kvctl: KVCTL_CONTEXT takes precedence over the current context\n");
    says(box, "cert create third 127.0.0.9 --context 'my test'",
         "! kvctl: context my test already exists; choose another name, or delete it: "
         "kvctl context del 'my test'\n"
         "= 2\n");
}

static void hosts_get_the_ports_that_are_named_or_the_next_free_ones(void **state)
{
    struct box *box = *state;
    static char url[OUT_MAX];

    transcript_has_files = false;
    says(box,
         "cert create 'a b/one' db+x db:81 db+y [fd00::1]:65534 ::1 e:1:65535 "
         "--context none",
         "! kvctl: cannot create the directory a b/one: No such file or directory\n"
         "= 7\n");
    assert_int_equal(mkdir("a b", 0700), 0);
    says(box,
         "cert create 'a b/one' db+x db:81 db+y [fd00::1]:65534 ::1 e:1:65535 "
         "--context none",
         "| a b/one/ca.key    signs all certificates: keep it off the nodes, "
         "and keep a copy\n"
         "| a b/one/node1/    for db+x, until 2035-03-17\n"
         "| a b/one/node2/    for db, until 2035-03-17\n"
         "| a b/one/node3/    for db+y, until 2035-03-17\n"
         "| a b/one/node4/    for fd00::1, until 2035-03-17\n"
         "| a b/one/node5/    for this machine, until 2035-03-17\n"
         "| a b/one/node6/    for e, until 2035-03-17\n"
         "| a b/one/root/     for you: all permissions, until 2030-03-24; "
         "reissue with: kvctl cert root 'a b/one'\n"
         "| Next, for each node:\n"
         "|   scp -rp 'a b/one'/node1 db:/etc/kvd/tls\n"
         "|   kvd --id 1 --data-dir /var/lib/kvd --tls /etc/kvd/tls "
         "--initial-cluster "
         "'1=db:7410:7411,2=db:81:82,3=db:7430:7431,4=[fd00::1]:65534:65535,"
         "5=[::1]:7410:7411,6=e:1:65535'\n"
         "|   scp -rp 'a b/one'/node2 db:/etc/kvd/tls\n"
         "|   kvd --id 2 --data-dir /var/lib/kvd --tls /etc/kvd/tls "
         "--initial-cluster "
         "'1=db:7410:7411,2=db:81:82,3=db:7430:7431,4=[fd00::1]:65534:65535,"
         "5=[::1]:7410:7411,6=e:1:65535'\n"
         "|   scp -rp 'a b/one'/node3 db:/etc/kvd/tls\n"
         "|   kvd --id 3 --data-dir /var/lib/kvd --tls /etc/kvd/tls "
         "--initial-cluster "
         "'1=db:7410:7411,2=db:81:82,3=db:7430:7431,4=[fd00::1]:65534:65535,"
         "5=[::1]:7410:7411,6=e:1:65535'\n"
         "|   scp -rp 'a b/one'/node4 '[fd00::1]':/etc/kvd/tls\n"
         "|   kvd --id 4 --data-dir /var/lib/kvd --tls /etc/kvd/tls "
         "--initial-cluster "
         "'1=db:7410:7411,2=db:81:82,3=db:7430:7431,4=[fd00::1]:65534:65535,"
         "5=[::1]:7410:7411,6=e:1:65535'\n"
         "|   kvd --id 5 --data-dir data5 --tls 'a b/one'/node5 "
         "--initial-cluster "
         "'1=db:7410:7411,2=db:81:82,3=db:7430:7431,4=[fd00::1]:65534:65535,"
         "5=[::1]:7410:7411,6=e:1:65535'\n"
         "|   scp -rp 'a b/one'/node6 e:/etc/kvd/tls\n"
         "|   kvd --id 6 --data-dir /var/lib/kvd --tls /etc/kvd/tls "
         "--initial-cluster "
         "'1=db:7410:7411,2=db:81:82,3=db:7430:7431,4=[fd00::1]:65534:65535,"
         "5=[::1]:7410:7411,6=e:1:65535'\n");
    (void)slurp("a b/one/root/url", url);
    assert_string_equal(
        url, "kvds://db:7410,db:81,db:7430,[fd00::1]:65534,[::1]:7410,e:1\n");
    assert_int_equal(access("config", F_OK), -1);
    says(box, "cert create two a+b:5:9+c [::1] --context none -o json",
         "| {\"cluster\":\"two\",\"folders\":[{\"path\":\"two/node1\","
         "\"uri\":\"kvd://two/node/1\",\"until_ms\":2057766400000},"
         "{\"path\":\"two/node2\",\"uri\":\"kvd://two/node/2\","
         "\"until_ms\":2057766400000},{\"path\":\"two/root\","
         "\"uri\":\"kvd://two/root\",\"until_ms\":1900604800000}],"
         "\"lines\":[\"two/ca.key "
         "   signs all certificates: keep it off the nodes, and keep a "
         "copy\",\"two/node1/    for a+b+c, until 2035-03-17\",\"two/node2/    "
         "for this machine, until 2035-03-17\",\"two/root/     for you: all "
         "permissions, until 2030-03-24; reissue with: kvctl cert root "
         "two\",\"Next, for each node:\",\"  scp -rp two/node1 "
         "a:/etc/kvd/tls\",\"  kvd --id 1 --data-dir /var/lib/kvd --tls "
         "/etc/kvd/tls --initial-cluster '1=a:5:9,2=[::1]:7410:7411'\",\"  kvd "
         "--id 2 --data-dir data2 --tls two/node2 --initial-cluster "
         "'1=a:5:9,2=[::1]:7410:7411'\"]}\n");
}

static void rejects_invalid_hosts(void **state)
{
    struct box *box = *state;
    static const char *const hosts[] = {
        "a:0", "a:65535", "a:1:0", "a:1:65536", "a:",      "a:1:",  "a:x",    "a:1:2:3",
        "a+",  "+a",      "[::1",  "[::1]5",    "[::1]x5", "a+b/c", "a:1+b:0"};
    const char *names = "first";

    for (size_t i = 0; i < KV_ARRAY_COUNT(hosts); i++) {
        const char *all =
            transcript(box, textf("cert create prod ok %s", hosts[i]), NULL)->bytes;

        assert_string_equal(
            all,
            textf(
                "! kvctl: \"%s\" is not a valid host; give one argument per node, such "
                "as 10.0.0.1, 10.0.0.1+db1.example or 10.0.0.1:7410:7411\n"
                "= 2\n",
                hosts[i]));
    }
    for (int i = 0; i < 40; i++) { /* 5 + 40 * 51 = 2045 bytes */
        names = textf("%s+%s%02d", names, repeated('h', 48), i);
    }
    memcpy(box->in, names, strlen(names) + 1);
    says(box, textf("cert create prod %s+ab --context none", box->in),
         "! kvctl: the host names of first exceed 2047 bytes in total\n"
         "= 2\n");
    run_ok(box, textf("cert create prod %s+a --context none", box->in));
}

static void a_cluster_has_64_nodes_and_its_url_names_32(void **state)
{
    struct box *box = *state;
    static struct text words, url;
    static char got[OUT_MAX];

    transcript_has_files = false;
    text_add(&words, "cert create prod --context none");
    for (int i = 1; i <= 64; i++) {
        text_add(&words, " h%d", i);
        if (i <= 32) {
            text_add(&url, "%sh%d:7410%s", i == 1 ? "kvds://" : ",", i,
                     i == 32 ? "\n" : "");
        }
    }
    says(box, textf("%s h65", words.bytes),
         "! kvctl: a cluster can have at most 64 nodes\n"
         "= 2\n");
    run_ok(box, words.bytes);
    (void)slurp("prod/root/url", got);
    assert_string_equal(got, url.bytes);
    assert_int_equal(access("prod/node64/tls.crt", F_OK), 0);
}

static void create_wants_a_dir_that_is_new_or_empty(void **state)
{
    struct box *box = *state;
    struct stat st;

    file_create("full/a", "");
    file_create("file", "");
    says(box, "cert create full a",
         "! kvctl: full/ is not empty; name a new or empty directory\n"
         "= 2\n");
    says(box, "cert create .hidden a",
         "! kvctl: \".hidden\": the directory's name becomes the cluster's name and "
         "must have 1 to 64 characters of a-z 0-9 . _ @ -; for example: kvctl cert "
         "create prod HOST...\n"
         "= 2\n");
    says(
        box, "cert create / a",
        "! kvctl: \"/\": the directory's name becomes the cluster's name and must have "
        "1 to 64 characters of a-z 0-9 . _ @ -; for example: kvctl cert create prod "
        "HOST...\n"
        "= 2\n");
    says(box, "cert create file a --context none",
         "! kvctl: cannot write file/.unfinished: Not a directory\n"
         "= 7\n");
    says(box, "cert create prod",
         "! kvctl: an argument is missing; usage: kvctl cert create DIR HOST...\n"
         "= 2\n");
    transcript_has_files = false;
    assert_int_equal(mkdir("1.2", 0755), 0);
    says(box, "cert create 1.2// a --context none",
         "| 1.2/ca.key    signs all certificates: keep it off the nodes, and keep a "
         "copy\n"
         "| 1.2/node1/    for a, until 2035-03-17\n"
         "| 1.2/root/     for you: all permissions, until 2030-03-24; reissue with: "
         "kvctl cert root 1.2\n"
         "| Next, for each node:\n"
         "|   scp -rp 1.2/node1 a:/etc/kvd/tls\n"
         "|   kvd --id 1 --data-dir /var/lib/kvd --tls /etc/kvd/tls --initial-cluster "
         "1=a:7410:7411\n");
    assert_int_equal(stat("1.2", &st), 0);
    assert_int_equal(st.st_mode & 0777, 0700);
    assert_int_equal(mkdir("home", 0700), 0);
    says(
        box, "cert create ~/root a --context none",
        "| BOX/home/root/ca.key    signs all certificates: keep it off the nodes, and "
        "keep a copy\n"
        "| BOX/home/root/node1/    for a, until 2035-03-17\n"
        "| BOX/home/root/root/     for you: all permissions, until 2030-03-24; reissue "
        "with: kvctl cert root BOX/home/root\n"
        "| Next, for each node:\n"
        "|   scp -rp BOX/home/root/node1 a:/etc/kvd/tls\n"
        "|   kvd --id 1 --data-dir /var/lib/kvd --tls /etc/kvd/tls --initial-cluster "
        "1=a:7410:7411\n");
    variable_set("XDG_CONFIG_HOME", textf("%s/file/below", box->directory));
    says(box, "cert create prod a",
         "! kvctl: cannot create the directory BOX/file/below: Not a directory; set "
         "XDG_CONFIG_HOME to store contexts elsewhere\n"
         "= 7\n");
    assert_int_equal(access("prod", F_OK), -1);
}

/* Returns the hash of the only CA in `dir`, whose key is `key_file` unless NULL. */
static uint64_t ca_of(const char *dir, const char *key_file)
{
    char why[TLS_WHY_BYTES];
    struct tls_signers signers;

    assert_int_equal(tls_signers_read(dir, key_file, &signers, why), 0);
    assert_int_equal(signers.count, 1);
    return kv_get_u64le(signers.all[0].hash);
}

static void create_finishes_what_a_crash_has_left(void **state)
{
    /* In reverse order of writing. A crash leaves the files from some row on. */
    static const char *const files[] = {
        "config/kvctl/.current", "config/kvctl/prod/tls.key",
        "config/kvctl/prod",     "prod/root/url",
        "prod/root/tls.crt",     "prod/root",
        "prod/node1/tls.crt",    "prod/node1",
        "prod/ca.key",           "prod/ca.crt",
    };
    static const char finished[] =
        "| prod/ca.key    signs all certificates: keep it off the nodes, and keep a "
        "copy\n"
        "| prod/node1/    for this machine, until 2035-03-17\n"
        "| prod/root/     for you: all permissions, until 2030-03-24; reissue with: "
        "kvctl cert root prod\n"
        "| Next, for each node:\n"
        "|   kvd --id 1 --data-dir data1 --tls prod/node1 --initial-cluster "
        "1=localhost:7410:7411\n"
        "| kvctl now uses the context \"prod\", as root\n";
    struct box *box = *state;

    transcript_has_files = false;
    says(box, "cert create prod localhost", finished);
    for (size_t missing = 0; missing <= KV_ARRAY_COUNT(files); missing++) {
        uint64_t ca = ca_of("prod", TLS_CA_KEY);
        bool has_key;

        for (size_t i = 0; i < missing; i++) {
            tree_remove(files[i]);
        }
        file_create("prod/.unfinished", "");
        has_key = access("prod/ca.key", F_OK) == 0;
        says(box, "cert create prod localhost", finished);
        assert_int_equal(ca_of("prod", TLS_CA_KEY) == ca, has_key);
        assert_true(ca_of("config/kvctl/prod", NULL) == ca_of("prod", NULL));
        assert_int_equal(access("prod/.unfinished", F_OK), -1);
    }
    /* A CA that has signed something stays, even if its key was moved away. */
    file_create("prod/.unfinished", "");
    tree_remove("prod/ca.key");
    says(
        box, "cert create prod localhost",
        "! kvctl: prod/ already has a CA, and kvctl does not overwrite its key. To add "
        "a node: kvctl cert node prod NODE HOST. For another cluster, use another "
        "directory\n"
        "= 2\n");
}

static void a_node_gets_a_dir_or_other_names(void **state)
{
    struct box *box = *state;

    run_ok(box, "cert create prod 10.0.0.1+db1 --context none");
    fake_clock.elapsed_ms += 5000;
    says(box, "cert node prod 4 fd00::4+db4 --ttl 36h",
         "| prod/node4/    for fd00::4+db4, until 2030-03-19 05:46 UTC\n"
         "| Next:\n"
         "|   scp -rp prod/node4 '[fd00::4]':/etc/kvd/tls\n"
         "+ prod/node4 700 /\n"
         "+ prod/node4/ca.crt 644 authority 1\n"
         "+ prod/node4/tls.crt 644 #3 by 1 kvd://prod/node/4 fd00::4+db4, 5 s + 1.5 d\n"
         "+ prod/node4/tls.key 600 key 4\n");
    says(
        box, "cert node prod 4",
        "| prod/node4/    for fd00::4+db4, until 2035-03-17\n"
        "| Next (kvd reloads the files after 10 s, or on SIGHUP):\n"
        "|   scp -p prod/node4/* '[fd00::4]':/etc/kvd/tls/\n"
        "+ prod/node4/tls.crt 644 #4 by 1 kvd://prod/node/4 fd00::4+db4, 5 s + 1826 d\n"
        "+ prod/node4/tls.key 600 key 5\n"
        "+ prod/old 700 /\n"
        "+ prod/old/node4.1 700 /\n"
        "+ prod/old/node4.1/tls.crt 644 #3 by 1 kvd://prod/node/4 fd00::4+db4, 5 s + "
        "1.5 d\n"
        "+ prod/old/node4.1/tls.key 600 key 4\n");
    says(box, "cert node prod 4 localhost",
         "| prod/node4/    for this machine, until 2035-03-17\n"
         "| Next (kvd reloads the files after 10 s, or on SIGHUP):\n"
         "|   cp -p prod/node4/* DIR/    unless the node runs with --tls prod/node4\n"
         "+ prod/node4/tls.crt 644 #5 by 1 kvd://prod/node/4, 5 s + 1826 d\n"
         "+ prod/node4/tls.key 600 key 6\n"
         "+ prod/old/node4.2 700 /\n"
         "+ prod/old/node4.2/tls.crt 644 #4 by 1 kvd://prod/node/4 fd00::4+db4, 5 s + "
         "1826 d\n"
         "+ prod/old/node4.2/tls.key 600 key 5\n");
    says(box, "cert node prod 4294967295 127.0.0.5:80",
         "| prod/node4294967295/ for 127.0.0.5, until 2035-03-17\n"
         "+ prod/node4294967295 700 /\n"
         "+ prod/node4294967295/ca.crt 644 authority 1\n"
         "+ prod/node4294967295/tls.crt 644 #6 by 1 kvd://prod/node/4294967295 "
         "127.0.0.5, 5 s + 1826 d\n"
         "+ prod/node4294967295/tls.key 600 key 7\n");
    says(box, "cert node prod 5",
         "! kvctl: the host of node 5 is missing; use: kvctl cert node prod 5 HOST\n"
         "= 2\n");
    says(box, "cert node prod 0 a",
         "! kvctl: \"0\" is not a node ID; for example: kvctl cert node prod 4 "
         "10.0.0.4\n"
         "= 2\n");
    says(
        box, "cert node prod 4294967296 a",
        "! kvctl: \"4294967296\" is not a node ID; for example: kvctl cert node prod 4 "
        "10.0.0.4\n"
        "= 2\n");
    says(box, "cert node prod 1 a,b",
         "! kvctl: \"a,b\" is not a valid host; give one argument per node, such as "
         "10.0.0.1, 10.0.0.1+db1.example or 10.0.0.1:7410:7411\n"
         "= 2\n");
    says(box, "cert node prod 1 a b",
         "! kvctl: too many arguments; usage: kvctl cert node DIR NODE "
         "[HOST[+HOST...]]\n"
         "= 2\n");
    says(box, "cert node prod",
         "! kvctl: an argument is missing; usage: kvctl cert node DIR NODE "
         "[HOST[+HOST...]]\n"
         "= 2\n");
    says(box, "cert node prod 1 --for ann",
         "! kvctl: cert node has no option --for; see: kvctl help cert\n"
         "= 2\n");
}

static void users_and_root_get_dirs_with_the_url(void **state)
{
    struct box *box = *state;

    run_ok(box, "cert create prod 10.0.0.1");
    fake_clock.elapsed_ms += 7000;
    file_create("prod/root/url", "kvds://10.0.0.9:7410\n"); /* The node has moved. */
    says(box, "cert user prod shop",
         "| prod/user-shop/ for shop, until 2031-03-17\n"
         "| The certificate is valid only if kvctl user add shop was run first. Try: "
         "kvctl --context prod/user-shop status\n"
         "+ prod/user-shop 700 /\n"
         "+ prod/user-shop/ca.crt 644 authority 1\n"
         "+ prod/user-shop/tls.crt 644 #3 by 1 kvd://prod/user/shop, 7 s + 365 d\n"
         "+ prod/user-shop/tls.key 600 key 4\n"
         "+ prod/user-shop/url 644 kvds://10.0.0.9:7410\\n\n");
    file_create("prod/user-shop/url", "kvds://own:1\n");
    says(box, "cert user prod shop --ttl 1s -o json",
         "| {\"cluster\":\"prod\",\"folders\":[{\"path\":\"prod/user-shop\","
         "\"uri\":\"kvd://prod/user/shop\",\"until_ms\":1900000008000}],"
         "\"lines\":[\"prod/user-shop/ "
         "for shop, until 2030-03-17 17:46 UTC\",\"The certificate is valid only "
         "if kvctl user add shop was run first. Try: kvctl --context "
         "prod/user-shop status\"]}\n"
         "+ prod/old 700 /\n"
         "+ prod/old/user-shop.1 700 /\n"
         "+ prod/old/user-shop.1/tls.crt 644 #3 by 1 kvd://prod/user/shop, 7 s + "
         "365 d\n"
         "+ prod/old/user-shop.1/tls.key 600 key 4\n"
         "+ prod/user-shop/tls.crt 644 #4 by 1 kvd://prod/user/shop, 7 s + "
         "1.157407e-05 d\n"
         "+ prod/user-shop/tls.key 600 key 5\n");
    says(box, "cert root prod --for ann --ttl 31d",
         "| prod/root/     for ann: all permissions, until 2030-04-17; reissue with: "
         "kvctl cert root prod\n"
         "+ config/kvctl/prod/tls.crt 644 #5 by 1 kvd://prod/root, 7 s + 31 d\n"
         "+ config/kvctl/prod/tls.key 600 key 6\n"
         "+ prod/old/root.1 700 /\n"
         "+ prod/old/root.1/tls.crt 644 #1 by 1 kvd://prod/root, 0 s + 7 d\n"
         "+ prod/old/root.1/tls.key 600 key 1\n"
         "+ prod/root/tls.crt 644 #5 by 1 kvd://prod/root, 7 s + 31 d\n"
         "+ prod/root/tls.key 600 key 6\n");
    tree_remove("prod/root/url");
    tree_remove("prod/root/tls.crt");
    says(box, "cert root prod",
         "| prod/root/     for you: all permissions, until 2030-03-24; reissue with: "
         "kvctl cert root prod\n"
         "+ config/kvctl/prod/tls.crt 644 #6 by 1 kvd://prod/root, 7 s + 7 d\n"
         "+ config/kvctl/prod/tls.key 600 key 7\n"
         "+ prod/old/root.2 700 /\n"
         "+ prod/old/root.2/tls.key 600 key 6\n"
         "+ prod/root/tls.crt 644 #6 by 1 kvd://prod/root, 7 s + 7 d\n"
         "+ prod/root/tls.key 600 key 7\n");
    transcript_has_files = false;
    says(box, "cert root prod --for root --ttl 90",
         "| prod/root/     for root: all permissions, until 2030-03-17 17:48 UTC; "
         "reissue with: kvctl cert root prod\n");
    says(box, "cert user prod ann --ttl 7305d",
         "| prod/user-ann/ for ann, until 2050-03-17\n"
         "| The certificate is valid only if kvctl user add ann was run first. Try: "
         "kvctl --context prod/user-ann status\n");
}

static void rejects_invalid_names_and_durations(void **state)
{
    struct box *box = *state;

    run_ok(box, "cert create prod 10.0.0.1 --context none");
    says(box, "cert user prod root",
         "! kvctl: root is not a user; issue its certificate with: kvctl cert root "
         "prod\n"
         "= 2\n");
    says(
        box, "cert user prod Shop -o json",
        "! kvctl: \"Shop\" is not a valid user name; use 1 to 64 characters of a-z 0-9 "
        ". _ @ -\n"
        "= 2\n");
    says(box, "cert user prod shop --ttl 999ms",
         "! kvctl: \"999ms\" is not a duration from 1s to 7305d; for example: --ttl "
         "24h\n"
         "= 2\n");
    says(box, "cert user prod shop --ttl 631152001s",
         "! kvctl: \"631152001s\" is not a duration from 1s to 7305d; for example: "
         "--ttl 24h\n"
         "= 2\n");
    says(
        box, "cert user prod shop --ttl soon",
        "! kvctl: \"soon\" is not a duration from 1s to 7305d; for example: --ttl 24h\n"
        "= 2\n");
    says(box, "cert root prod --ttl 2678401s",
         "! kvctl: \"2678401s\" is not a duration from 1s to 31d; for example: --ttl "
         "24h\n"
         "= 2\n");
    says(box, "cert root prod --for 'Ann B'",
         "! kvctl: --for \"Ann B\" is not a valid name; use 1 to 64 characters of a-z "
         "0-9 . _ @ -\n"
         "= 2\n");
    says(box, "cert root prod ann",
         "! kvctl: too many arguments; usage: kvctl cert root DIR [--for PERSON]\n"
         "= 2\n");
    says(box, "cert user prod",
         "! kvctl: an argument is missing; usage: kvctl cert user DIR USER\n"
         "= 2\n");
    says(box, "cert user prod a b",
         "! kvctl: too many arguments; usage: kvctl cert user DIR USER\n"
         "= 2\n");
    says(box, "cert renew prod --ttl 1h",
         "! kvctl: cert renew has no option --ttl; see: kvctl help cert\n"
         "= 2\n");
    says(box, "cert renew prod node7 node1",
         "! kvctl: prod/node7/tls.crt cannot be read: No such file or directory\n"
         "= 7\n");
    says(box, "cert rotate prod more",
         "! kvctl: too many arguments; usage: kvctl cert rotate DIR\n"
         "= 2\n");
    says(box, "cert root 'no such'",
         "! kvctl: no such/ca.crt does not exist. Name the directory that kvctl cert "
         "create wrote, or create one: kvctl cert create 'no such' HOST...\n"
         "= 2\n");
    file_create("prod/old", "");
    says(box, "cert root prod",
         "! kvctl: cannot create the directory prod/old/root.1: Not a directory\n"
         "= 7\n");
    file_create("prod/ca.key", "no key");
    says(box, "cert root prod",
         "! kvctl: prod/ca.key contains no complete key in PEM format; copy it again\n"
         "= 7\n");
    tree_remove("prod/ca.key");
    says(box, "cert root prod",
         "! kvctl: prod/ca.key does not exist. Restore it from your copy; if it is "
         "permanently lost: kvctl cert rotate prod --new\n"
         "= 7\n");
}

static void cluster_name_comes_from_the_ca(void **state)
{
    struct box *box = *state;

    run_ok(box, "cert create prod 10.0.0.1 --context none");
    assert_int_equal(rename("prod", "My Copy"), 0);
    transcript_has_files = false;
    says(box, "cert user 'My Copy' shop -o json",
         "| {\"cluster\":\"prod\",\"folders\":[{\"path\":\"My "
         "Copy/user-shop\",\"uri\":\"kvd://prod/user/shop\","
         "\"until_ms\":1931536000000}],\"lines\":[\"My "
         "Copy/user-shop/ for shop, until 2031-03-17\",\"The certificate is "
         "valid only if kvctl user add shop was run first. Try: kvctl --context "
         "'My Copy'/user-shop status\"]}\n");
    says(box, "cert renew 'My Copy' node1",
         "| My Copy/node1/    for 10.0.0.1, until 2035-03-17\n"
         "| Next (kvd reloads the files after 10 s, or on SIGHUP):\n"
         "|   scp -p 'My Copy'/node1/* 10.0.0.1:/etc/kvd/tls/\n");
}

static void renew_keeps_the_lifetime_of_users_but_not_of_nodes(void **state)
{
    struct box *box = *state;

    run_ok(box, "cert create prod 10.0.0.1+db1 --context none");
    run_ok(box, "cert node prod 10 localhost --ttl 1h");
    run_ok(box, "cert user prod shop --ttl 12h");
    file_create("prod/notes/a", "");
    fake_clock.elapsed_ms += 60000;
    says(box, "cert renew prod",
         "| prod/node1/    for 10.0.0.1+db1, until 2035-03-17\n"
         "| prod/node10/   for this machine, until 2035-03-17\n"
         "| prod/root/     for you: all permissions, until 2030-03-24; reissue with: "
         "kvctl cert root prod\n"
         "| prod/user-shop/ for shop, until 2030-03-18 05:47 UTC\n"
         "| Next, for each node (kvd reloads the files after 10 s, or on SIGHUP):\n"
         "|   scp -p prod/node1/* 10.0.0.1:/etc/kvd/tls/\n"
         "|   cp -p prod/node10/* DIR/    unless the node runs with --tls "
         "prod/node10\n"
         "+ prod/node1/tls.crt 644 #5 by 1 kvd://prod/node/1 10.0.0.1+db1, 60 s + "
         "1826 d\n"
         "+ prod/node1/tls.key 600 key 6\n"
         "+ prod/node10/tls.crt 644 #6 by 1 kvd://prod/node/10, 60 s + 1826 d\n"
         "+ prod/node10/tls.key 600 key 7\n"
         "+ prod/old 700 /\n"
         "+ prod/old/node1.1 700 /\n"
         "+ prod/old/node1.1/tls.crt 644 #1 by 1 kvd://prod/node/1 10.0.0.1+db1, 0 s "
         "+ 1826 d\n"
         "+ prod/old/node1.1/tls.key 600 key 2\n"
         "+ prod/old/node10.1 700 /\n"
         "+ prod/old/node10.1/tls.crt 644 #2 by 1 kvd://prod/node/10, 0 s + "
         "0.04166667 d\n"
         "+ prod/old/node10.1/tls.key 600 key 3\n"
         "+ prod/old/root.1 700 /\n"
         "+ prod/old/root.1/tls.crt 644 #3 by 1 kvd://prod/root, 0 s + 7 d\n"
         "+ prod/old/root.1/tls.key 600 key 4\n"
         "+ prod/old/user-shop.1 700 /\n"
         "+ prod/old/user-shop.1/tls.crt 644 #4 by 1 kvd://prod/user/shop, 0 s + 0.5 "
         "d\n"
         "+ prod/old/user-shop.1/tls.key 600 key 5\n"
         "+ prod/root/tls.crt 644 #7 by 1 kvd://prod/root, 60 s + 7 d\n"
         "+ prod/root/tls.key 600 key 8\n"
         "+ prod/user-shop/tls.crt 644 #8 by 1 kvd://prod/user/shop, 60 s + 0.5 d\n"
         "+ prod/user-shop/tls.key 600 key 9\n");
    transcript_has_files = false;
    says(box, "cert renew prod root",
         "| prod/root/     for you: all permissions, until 2030-03-24; reissue with: "
         "kvctl cert root prod\n");
    says(box, "cert renew prod node10 root",
         "| prod/node10/   for this machine, until 2035-03-17\n"
         "| prod/root/     for you: all permissions, until 2030-03-24; reissue with: "
         "kvctl cert root prod\n"
         "| Next (kvd reloads the files after 10 s, or on SIGHUP):\n"
         "|   cp -p prod/node10/* DIR/    unless the node runs with --tls "
         "prod/node10\n");
    tree_remove("prod/node1");
    tree_remove("prod/node10");
    says(box, "cert renew prod",
         "| prod/root/     for you: all permissions, until 2030-03-24; reissue with: "
         "kvctl cert root prod\n"
         "| prod/user-shop/ for shop, until 2030-03-18 05:47 UTC\n");
}

static void context_copy(const char *from, const char *name, const char *files)
{
    static char text[OUT_MAX];
    char list[64], *rest = list;

    (void)snprintf(list, sizeof list, "%s", files);
    for (const char *file; (file = word_next(&rest)) != NULL;) {
        (void)slurp(textf("%s/%s", from, file), text);
        file_create(textf("config/kvctl/%s/%s", name, file), text);
    }
}

static void only_contexts_of_that_ca_get_new_certificates(void **state)
{
    struct box *box = *state;

    run_ok(box, "cert create other a");
    run_ok(box, "cert create prod a --context none");
    run_ok(box, "cert user prod shop");
    run_ok(box, "cert user prod gone");
    context_copy("prod/user-shop", "shop", "ca.crt tls.crt tls.key");
    context_copy("prod/user-gone", "gone", "ca.crt tls.crt tls.key");
    context_copy("prod/user-shop", "by-secret", "ca.crt url");
    context_copy("prod/user-shop", "plain", "url");
    tree_remove("prod/user-gone");
    says(
        box, "cert renew prod user-shop",
        "| prod/user-shop/ for shop, until 2031-03-17\n"
        "+ config/kvctl/shop/tls.crt 644 #7 by 1 kvd://prod/user/shop, 0 s + 365 d\n"
        "+ config/kvctl/shop/tls.key 600 key 9\n"
        "+ prod/old 700 /\n"
        "+ prod/old/user-shop.1 700 /\n"
        "+ prod/old/user-shop.1/tls.crt 644 #3 by 1 kvd://prod/user/shop, 0 s + 365 d\n"
        "+ prod/old/user-shop.1/tls.key 600 key 3\n"
        "+ prod/user-shop/tls.crt 644 #7 by 1 kvd://prod/user/shop, 0 s + 365 d\n"
        "+ prod/user-shop/tls.key 600 key 9\n");
}

static const struct CMUnitTest tests[] = {
    WITH_TRANSCRIPT(create_writes_a_ca_its_dirs_and_a_context),
    WITH_TRANSCRIPT(hosts_get_the_ports_that_are_named_or_the_next_free_ones),
    WITH_TRANSCRIPT(rejects_invalid_hosts),
    WITH_TRANSCRIPT(a_cluster_has_64_nodes_and_its_url_names_32),
    WITH_TRANSCRIPT(create_wants_a_dir_that_is_new_or_empty),
    WITH_TRANSCRIPT(create_finishes_what_a_crash_has_left),
    WITH_TRANSCRIPT(a_node_gets_a_dir_or_other_names),
    WITH_TRANSCRIPT(users_and_root_get_dirs_with_the_url),
    WITH_TRANSCRIPT(rejects_invalid_names_and_durations),
    WITH_TRANSCRIPT(cluster_name_comes_from_the_ca),
    WITH_TRANSCRIPT(renew_keeps_the_lifetime_of_users_but_not_of_nodes),
    WITH_TRANSCRIPT(only_contexts_of_that_ca_get_new_certificates),
};

BOX_MAIN("client/kvctl_cert", tests)
