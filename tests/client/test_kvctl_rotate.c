/* tests/client/test_kvctl_rotate.c - `kvctl cert rotate`: its steps, their files, and
 * what the nodes must have before each.
 * Tier: ci */
#include "tests/lib/kvctl_fixture.h"
#include "tests/lib/kvctl_fixture_transcript.h"

#include "rpc/reply.h"

static char auth_dir[300];

/* A cluster whose one node is the box's server, which keeps its first certificate. */
static void cluster_make(struct box *box)
{
    static const char *const files[] = {"ca.crt", "tls.crt", "tls.key"};
    static char text[OUT_MAX];

    run_ok(box, textf("cert create prod %s", fake_server_endpoint(box->server)));
    for (size_t i = 0; i < KV_ARRAY_COUNT(files); i++) {
        (void)slurp(textf("prod/node1/%s", files[i]), text);
        file_create(textf("live/%s", files[i]), text);
    }
    (void)snprintf(auth_dir, sizeof auth_dir, "%s/live", box->directory);
    fake_server_lock(box->server, (struct fake_lock){.dir = auth_dir});
}

static void auth_trusts_all(void)
{
    static char text[OUT_MAX];

    (void)slurp("prod/ca.crt", text);
    file_create("live/ca.crt", text);
}

/* Makes a node report the first `count` CAs of prod/ca.crt, one of which signs it, and
 * the given number of connections that use the old CA. */
static void node_tells(struct fake_server *node, uint32_t count, uint32_t signer,
                       uint32_t by_old)
{
    const struct rpc_at at = {.node = 1};
    struct rpc_auth auth = {.state = RPC_AUTH_REQUIRED, .authorities_count = count};
    char why[TLS_WHY_BYTES];
    struct tls_signers signers;
    struct kv_bytes tail;
    uint32_t msgid;
    struct buf b;

    assert_int_equal(tls_signers_read("prod", NULL, &signers, why), 0);
    for (uint32_t i = 0; i < count; i++) {
        memcpy(auth.authorities[i].hash, signers.all[i].hash, TLS_HASH_BYTES);
        auth.authorities[i].signs_node = i + 1 == signer;
        auth.authorities[i].connections = i == 0 ? by_old : 40;
    }
    buf_init(&b, OUT_MAX);
    rpc_reply_auth(&b, 0, &at, &auth);
    assert_int_equal(rpc_response_split(buf_bytes(&b), &msgid, &tail), 0);
    fake_server_forget_script(node);
    fake_server_script(node, (struct fake_step){.method = RPC_CLUSTER_DOOR,
                                                .action = FAKE_TAIL,
                                                .tail = tail,
                                                .times = FAKE_FOREVER});
    buf_close(&b);
}

static void three_steps_install_a_new_ca(void **state)
{
    struct box *box = *state;

    cluster_make(box);
    fake_clock.elapsed_ms += 9000;
    says(box, "cert rotate prod",
         "| step 1 of 3: prod/ca.crt contains the old CA and a new one\n"
         "| Next, for each node (kvd reloads the files after 10 s, or on SIGHUP):\n"
         "|   cp -p prod/node1/ca.crt DIR/    unless the node runs with --tls "
         "prod/node1\n"
         "| Also give prod/ca.crt to each client, as its ?ca=FILE or in its context.\n"
         "| A client whose URL has ?ca=HASH must switch to ?ca=FILE.\n"
         "| Then: kvctl cert rotate prod\n"
         "+ config/kvctl/prod/ca.crt 644 authority 1 2\n"
         "+ prod/ca-next.key 600 key 4\n"
         "+ prod/ca.crt 644 authority 1 2\n"
         "+ prod/node1/ca.crt 644 authority 1 2\n"
         "+ prod/root/ca.crt 644 authority 1 2\n");
    auth_trusts_all();
    says(box, "cert rotate prod --yes",
         "! kvctl: not ready for step 2: node 1 did not report its CAs (the request is "
         "malformed). Then: kvctl cert rotate prod\n"
         "= 4\n");
    node_tells(box->server, 1, 1, 3);
    says(box, "cert rotate prod --yes",
         "! kvctl: not ready for step 2: node 1 does not trust the new CA yet; copy "
         "prod/ca.crt to it. Then: kvctl cert rotate prod\n"
         "= 4\n");
    node_tells(box->server, 2, 1, 3);
    says(box, "cert rotate prod",
         "! kvctl: not ready for step 2: clients without the new prod/ca.crt could not "
         "connect. When all have it: kvctl cert rotate prod --yes\n"
         "= 4\n");
    stdin_set(box, "yess\n");
    says(box, "cert rotate prod",
         "! kvctl: not ready for step 2: clients without the new prod/ca.crt could not "
         "connect. When all have it: kvctl cert rotate prod --yes\n"
         "= 4\n");
    stdin_set(box, "yet\n");
    says(box, "cert rotate prod",
         "! kvctl: not ready for step 2: clients without the new prod/ca.crt could not "
         "connect. When all have it: kvctl cert rotate prod --yes\n"
         "= 4\n");
    stdin_set(box, " YES \n");
    says(box, "cert rotate prod",
         "| step 2 of 3: prod/ca.key is the new signing key; keep a copy of it\n"
         "| prod/node1/    for this machine, until 2035-03-17\n"
         "| prod/root/     for you: all permissions, until 2030-03-24; reissue with: "
         "kvctl cert root prod\n"
         "| Next, for each node (kvd reloads the files after 10 s, or on SIGHUP):\n"
         "|   cp -p prod/node1/* DIR/    unless the node runs with --tls prod/node1\n"
         "| Give each user who has a certificate their updated directory.\n"
         "| Then: kvctl cert rotate prod\n"
         "+ config/kvctl/prod/tls.crt 644 #3 by 2 kvd://prod/root, 9 s + 7 d\n"
         "+ config/kvctl/prod/tls.key 600 key 5\n"
         "+ prod/ca.key 600 key 4\n"
         "+ prod/node1/tls.crt 644 #4 by 2 kvd://prod/node/1, 9 s + 1826 d\n"
         "+ prod/node1/tls.key 600 key 6\n"
         "+ prod/old 700 /\n"
         "+ prod/old/ca.1 700 /\n"
         "+ prod/old/ca.1/ca.key 600 key 3\n"
         "+ prod/old/node1.1 700 /\n"
         "+ prod/old/node1.1/tls.crt 644 #2 by 1 kvd://prod/node/1, 0 s + 1826 d\n"
         "+ prod/old/node1.1/tls.key 600 key 2\n"
         "+ prod/old/root.1 700 /\n"
         "+ prod/old/root.1/tls.crt 644 #1 by 1 kvd://prod/root, 0 s + 7 d\n"
         "+ prod/old/root.1/tls.key 600 key 1\n"
         "+ prod/root/tls.crt 644 #3 by 2 kvd://prod/root, 9 s + 7 d\n"
         "+ prod/root/tls.key 600 key 5\n"
         "- prod/ca-next.key\n");
    says(box, "cert rotate prod",
         "! kvctl: not ready for step 3: node 1 still has its old certificate; copy "
         "prod/node1/* to it. Then: kvctl cert rotate prod\n"
         "= 4\n");
    node_tells(box->server, 1, 1, 3);
    says(box, "cert rotate prod",
         "! kvctl: not ready for step 3: node 1 does not trust the new CA yet; copy "
         "prod/ca.crt to it. Then: kvctl cert rotate prod\n"
         "= 4\n");
    node_tells(box->server, 2, 2, 1);
    says(box, "cert rotate prod",
         "! kvctl: not ready for step 3: node 1 still has 1 connections with "
         "certificates of the old CA; restart those clients with their new "
         "certificates. Then: kvctl cert rotate prod\n"
         "= 4\n");
    node_tells(box->server, 2, 2, 0);
    says(box, "cert rotate prod",
         "| step 3 of 3: prod/ca.crt contains only the new CA\n"
         "| Next, for each node (kvd reloads the files after 10 s, or on SIGHUP):\n"
         "|   cp -p prod/node1/ca.crt DIR/    unless the node runs with --tls "
         "prod/node1\n"
         "| Also give ca.crt to each client. That completes the rotation.\n"
         "+ config/kvctl/prod/ca.crt 644 authority 2\n"
         "+ prod/ca.crt 644 authority 2\n"
         "+ prod/node1/ca.crt 644 authority 2\n"
         "+ prod/root/ca.crt 644 authority 2\n");
}

static void a_second_step_that_broke_off_is_run_again(void **state)
{
    struct box *box = *state;

    cluster_make(box);
    run_ok(box, "cert rotate prod");
    auth_trusts_all();
    node_tells(box->server, 2, 1, 3);
    assert_int_equal(rename("prod/ca-next.key", "prod/ca.key"), 0);
    run_ok(box, "cert root prod");
    says(box, "cert rotate prod --yes",
         "| step 2 of 3: prod/ca.key is the new signing key; keep a copy of it\n"
         "| prod/node1/    for this machine, until 2035-03-17\n"
         "| Next, for each node (kvd reloads the files after 10 s, or on SIGHUP):\n"
         "|   cp -p prod/node1/* DIR/    unless the node runs with --tls prod/node1\n"
         "| Give each user who has a certificate their updated directory.\n"
         "| Then: kvctl cert rotate prod\n"
         "+ prod/node1/tls.crt 644 #4 by 2 kvd://prod/node/1, 0 s + 1826 d\n"
         "+ prod/node1/tls.key 600 key 5\n"
         "+ prod/old/node1.1 700 /\n"
         "+ prod/old/node1.1/tls.crt 644 #2 by 1 kvd://prod/node/1, 0 s + 1826 d\n"
         "+ prod/old/node1.1/tls.key 600 key 2\n");
    tree_remove("prod/node1");
    says(box, "cert rotate prod",
         "! kvctl: not ready for step 3: node 1 still has its old certificate; issue a "
         "new one: kvctl cert node prod 1 127.0.0.1. Then: kvctl cert rotate prod\n"
         "= 4\n");
}

static void the_node_that_lacks_files_is_named_first(void **state)
{
    struct box *box = *state;
    struct fake_server *nodes[] = {box->server, fake_server_start(2, 0)};
    struct map *map = fake_server_map(nodes, 2, 1, 6);
    char why[TLS_WHY_BYTES], dir[320];
    const struct tls_cert_params o = {
        .name = {.kind = TLS_NODE, .node = 2, .from_ms = TRANSCRIPT_DATE_MS}};

    cluster_make(box);
    (void)snprintf(dir, sizeof dir, "%s/live2", box->directory);
    assert_int_equal(tls_make_dir("prod", &o, dir, why), 0);
    fake_server_lock(nodes[1], (struct fake_lock){.dir = dir});
    run_ok(box, "cert rotate prod");
    auth_trusts_all();
    assert_int_equal(unlink("live2/ca.crt") + link("live/ca.crt", "live2/ca.crt"), 0);
    for (size_t i = 0; i < 2; i++) {
        fake_server_set_map(nodes[i], map, (const uint32_t[]){1});
        node_tells(nodes[i], 1, 1, 3);
    }
    says(box, "cert rotate prod --yes",
         "! kvctl: not ready for step 2: node 1 does not trust the new CA yet; copy "
         "prod/ca.crt to it. Then: kvctl cert rotate prod\n"
         "= 4\n");
    node_tells(nodes[0], 2, 1, 3);
    says(box, "cert rotate prod --yes",
         "! kvctl: not ready for step 2: node 2 does not trust the new CA yet; copy "
         "prod/ca.crt to it. Then: kvctl cert rotate prod\n"
         "= 4\n");
    node_tells(nodes[1], 2, 1, 3);
    run_ok(box, "cert rotate prod --yes");
    node_tells(nodes[0], 2, 2, 3);
    says(box, "cert rotate prod",
         "! kvctl: not ready for step 3: node 2 still has its old certificate; issue a "
         "new one: kvctl cert node prod 2 127.0.0.1. Then: kvctl cert rotate prod\n"
         "= 4\n");
    node_tells(nodes[1], 2, 2, 7);
    says(box, "cert rotate prod",
         "! kvctl: not ready for step 3: node 1 still has 3 connections with "
         "certificates of the old CA; restart those clients with their new "
         "certificates. Then: kvctl cert rotate prod\n"
         "= 4\n");
    fake_server_stop(nodes[1]);
    kv_mem_free(map);
}

static void the_nodes_are_asked_as_root_unless_a_context_is_named(void **state)
{
    struct box *box = *state;

    cluster_make(box);
    run_ok(box, "cert rotate prod");
    node_tells(box->server, 2, 1, 3);
    tree_remove("prod/root/url");
    says(box, "cert rotate prod",
         "! kvctl: context prod/root has no endpoints; add them with: echo "
         "kvds://HOST:PORT > prod/root/url\n"
         "= 2\n");
    says(box, "cert rotate prod --context prod",
         "! kvctl: not ready for step 2: clients without the new prod/ca.crt could not "
         "connect. When all have it: kvctl --context prod cert rotate prod --yes\n"
         "= 4\n");
    says(box,
         textf("cert rotate prod --endpoints kvds://%s",
               fake_server_endpoint(box->server)),
         "! kvctl: not ready for step 2: clients without the new prod/ca.crt could not "
         "connect. When all have it: kvctl --endpoints kvds://127.0.0.1:PORT1 "
         "cert rotate prod --yes\n"
         "= 4\n");
}

static void a_terminal_is_asked_about_the_clients(void **state)
{
    struct box *box = *state;
    char name[64];
    int master = terminal_open(name, sizeof name);
    int slave = open(name, O_RDWR | O_NOCTTY | O_CLOEXEC);

    cluster_make(box);
    run_ok(box, "cert rotate prod");
    node_tells(box->server, 2, 1, 3);
    assert_int_equal(write(master, "no\n", 3), 3);
    box->runs_here = false;
    box->stdin_path = name;
    says(
        box, "cert rotate prod",
        "! All nodes trust the new CA. Have all clients been restarted with the new "
        "ca.crt? Type yes to confirm: kvctl: not ready for step 2: clients without the "
        "new prod/ca.crt could not connect. When all have it: kvctl cert rotate prod "
        "--yes\n"
        "= 4\n");
    (void)close(slave);
    (void)close(master);
}

static void a_lost_key_is_replaced_at_the_first_step(void **state)
{
    struct box *box = *state;

    cluster_make(box);
    says(box, "cert rotate prod --new",
         "! kvctl: --new is only for a lost ca.key, but prod/ca.key exists. Continue "
         "with: kvctl cert rotate prod\n"
         "= 2\n");
    tree_remove("prod/ca.key");
    says(box, "cert rotate prod",
         "! kvctl: prod/ca.key does not exist. Restore it from your copy; if it is "
         "permanently lost: kvctl cert rotate prod --new\n"
         "= 7\n");
    says(box, "cert rotate prod --new",
         "| step 1 of 3: prod/ca.crt contains the old CA and a new one\n"
         "| prod/root/     for you: all permissions, until 2030-03-24; reissue with: "
         "kvctl cert root prod\n"
         "| Next, for each node (kvd reloads the files after 10 s, or on SIGHUP):\n"
         "|   cp -p prod/node1/ca.crt DIR/    unless the node runs with --tls "
         "prod/node1\n"
         "| Also give prod/ca.crt to each client, as its ?ca=FILE or in its context.\n"
         "| A client whose URL has ?ca=HASH must switch to ?ca=FILE.\n"
         "| Root can log in again once the nodes have ca.crt. Then: kvctl cert rotate "
         "prod\n"
         "+ config/kvctl/prod/ca.crt 644 authority 1 2\n"
         "+ config/kvctl/prod/tls.crt 644 #3 by 2 kvd://prod/root, 0 s + 7 d\n"
         "+ config/kvctl/prod/tls.key 600 key 4\n"
         "+ prod/ca.crt 644 authority 1 2\n"
         "+ prod/ca.key 600 key 5\n"
         "+ prod/node1/ca.crt 644 authority 1 2\n"
         "+ prod/old 700 /\n"
         "+ prod/old/root.1 700 /\n"
         "+ prod/old/root.1/tls.crt 644 #1 by 1 kvd://prod/root, 0 s + 7 d\n"
         "+ prod/old/root.1/tls.key 600 key 1\n"
         "+ prod/root/ca.crt 644 authority 1 2\n"
         "+ prod/root/tls.crt 644 #3 by 2 kvd://prod/root, 0 s + 7 d\n"
         "+ prod/root/tls.key 600 key 4\n");
    tree_remove("prod/ca.key");
    tree_remove("prod/root");
    transcript_has_files = false;
    says(box, "cert rotate prod --new",
         "| step 1 of 3: prod/ca.crt contains the old CA and a new one\n"
         "| Next, for each node (kvd reloads the files after 10 s, or on SIGHUP):\n"
         "|   cp -p prod/node1/ca.crt DIR/    unless the node runs with --tls "
         "prod/node1\n"
         "| Also give prod/ca.crt to each client, as its ?ca=FILE or in its context.\n"
         "| A client whose URL has ?ca=HASH must switch to ?ca=FILE.\n"
         "| Root can log in again once the nodes have ca.crt. Then: kvctl cert rotate "
         "prod\n");
}

static void a_lost_directory_is_rebuilt_from_ca_crt(void **state)
{
    struct box *box = *state;

    run_ok(box, "cert create prod localhost --context none");
    assert_int_equal(rename("prod/node1/ca.crt", "ca.crt"), 0);
    tree_remove("prod");
    assert_int_equal(mkdir("prod", 0700), 0);
    assert_int_equal(rename("ca.crt", "prod/ca.crt"), 0);
    transcript_has_files = false;
    says(box, "cert rotate prod --new",
         "| step 1 of 3: prod/ca.crt contains the old CA and a new one\n"
         "| Next, copy prod/ca.crt into each node's --tls directory, and run:\n"
         "|   kvctl cert root prod\n"
         "|   echo kvds://HOST:PORT,... > prod/root/url\n"
         "| Once all clients have ca.crt, issue and copy a certificate for each node "
         "and user:\n"
         "|   kvctl cert node prod NODE HOST\n"
         "|   kvctl cert user prod USER\n"
         "| Also give prod/ca.crt to each client, as its ?ca=FILE or in its context.\n"
         "| A client whose URL has ?ca=HASH must switch to ?ca=FILE.\n"
         "| Root can log in again once the nodes have ca.crt. Then: kvctl cert rotate "
         "prod\n");
    says(box, "cert root prod",
         "| prod/root/     for you: all permissions, until 2030-03-24; reissue with: "
         "kvctl cert root prod\n"
         "| Use it with --context prod/root, or make it the default: kvctl context "
         "prod/root\n");
    file_create("prod/root/url", "kvds://localhost:1\n");
    run_ok(box, "context prod/root");
}

static void rotation_continues_with_only_the_new_ca_key(void **state)
{
    struct box *box = *state;

    cluster_make(box);
    run_ok(box, "cert rotate prod");
    node_tells(box->server, 2, 1, 3);
    tree_remove("prod/ca.key");
    transcript_has_files = false;
    says(box, "cert rotate prod --yes",
         "| step 2 of 3: prod/ca.key is the new signing key; keep a copy of it\n"
         "| prod/node1/    for this machine, until 2035-03-17\n"
         "| prod/root/     for you: all permissions, until 2030-03-24; reissue with: "
         "kvctl cert root prod\n"
         "| Next, for each node (kvd reloads the files after 10 s, or on SIGHUP):\n"
         "|   cp -p prod/node1/* DIR/    unless the node runs with --tls prod/node1\n"
         "| Give each user who has a certificate their updated directory.\n"
         "| Then: kvctl cert rotate prod\n");
    assert_int_equal(access("prod/ca.key", F_OK), 0);
    file_create("prod/ca.key", "no key");
    says(box, "cert rotate prod",
         "! kvctl: prod/ca.key contains no complete key in PEM format; copy it again\n"
         "= 7\n");
    says(box, "cert rotate nothing",
         "! kvctl: nothing/ca.crt does not exist. If the directory is lost, create it, "
         "copy a node's ca.crt into it, and run: kvctl cert rotate nothing --new\n"
         "= 2\n");
}

static void now_replaces_all_at_once_also_amid_a_rotation(void **state)
{
    struct box *box = *state;

    cluster_make(box);
    run_ok(box, "cert rotate prod");
    says(box, "cert rotate prod --now",
         "| prod/ca.key is the key of the new and only CA; keep a copy of it\n"
         "| prod/node1/    for this machine, until 2035-03-17\n"
         "| prod/root/     for you: all permissions, until 2030-03-24; reissue with: "
         "kvctl cert root prod\n"
         "| Next, for each node (kvd reloads the files after 10 s, or on SIGHUP):\n"
         "|   cp -p prod/node1/* DIR/    unless the node runs with --tls prod/node1\n"
         "| Nodes with the new files cannot connect to nodes with the old ones. Each "
         "client needs prod/ca.crt. Then review the users: kvctl user list\n"
         "+ config/kvctl/prod/ca.crt 644 authority 3\n"
         "+ config/kvctl/prod/tls.crt 644 #3 by 3 kvd://prod/root, 0 s + 7 d\n"
         "+ config/kvctl/prod/tls.key 600 key 5\n"
         "+ prod/ca.crt 644 authority 3\n"
         "+ prod/ca.key 600 key 6\n"
         "+ prod/node1/ca.crt 644 authority 3\n"
         "+ prod/node1/tls.crt 644 #4 by 3 kvd://prod/node/1, 0 s + 1826 d\n"
         "+ prod/node1/tls.key 600 key 7\n"
         "+ prod/old 700 /\n"
         "+ prod/old/ca.1 700 /\n"
         "+ prod/old/ca.1/ca.key 600 key 3\n"
         "+ prod/old/ca.2 700 /\n"
         "+ prod/old/ca.2/ca.key 600 key 4\n"
         "+ prod/old/node1.1 700 /\n"
         "+ prod/old/node1.1/tls.crt 644 #2 by 1 kvd://prod/node/1, 0 s + 1826 d\n"
         "+ prod/old/node1.1/tls.key 600 key 2\n"
         "+ prod/old/root.1 700 /\n"
         "+ prod/old/root.1/tls.crt 644 #1 by 1 kvd://prod/root, 0 s + 7 d\n"
         "+ prod/old/root.1/tls.key 600 key 1\n"
         "+ prod/root/ca.crt 644 authority 3\n"
         "+ prod/root/tls.crt 644 #3 by 3 kvd://prod/root, 0 s + 7 d\n"
         "+ prod/root/tls.key 600 key 5\n"
         "- prod/ca-next.key\n");
    tree_remove("prod/old");
    file_create("prod/old", "");
    says(box, "cert rotate prod --now",
         "! kvctl: cannot create the directory prod/old/ca.1: Not a directory\n"
         "+ prod/ca-next.key 600 key 8\n"
         "+ prod/ca.crt 644 authority 3 4\n"
         "= 7\n");
    says(box, "cert rotate prod --now",
         "! kvctl: cannot create the directory prod/old/ca.1: Not a directory\n"
         "= 7\n");
    assert_int_equal(fake_server_connections(box->server), 0);
}

static const struct CMUnitTest tests[] = {
    WITH_TRANSCRIPT(three_steps_install_a_new_ca),
    WITH_TRANSCRIPT(a_second_step_that_broke_off_is_run_again),
    WITH_TRANSCRIPT(the_node_that_lacks_files_is_named_first),
    WITH_TRANSCRIPT(the_nodes_are_asked_as_root_unless_a_context_is_named),
    WITH_TRANSCRIPT(a_terminal_is_asked_about_the_clients),
    WITH_TRANSCRIPT(a_lost_key_is_replaced_at_the_first_step),
    WITH_TRANSCRIPT(rotation_continues_with_only_the_new_ca_key),
    WITH_TRANSCRIPT(a_lost_directory_is_rebuilt_from_ca_crt),
    WITH_TRANSCRIPT(now_replaces_all_at_once_also_amid_a_rotation),
};

BOX_MAIN("client/kvctl_rotate", tests)
