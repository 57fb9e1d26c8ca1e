/* tests/client/test_kvctl_endpoints_choice.c - the endpoints and credentials that kvctl
 * selects and passes to child commands. No node is contacted. */
#include "tests/lib/kvctl_fixture.h"
#include "tests/lib/kvctl_fixture_transcript.h"

#include "client/kvctl/core/endpoints.h"

static const char conflict[] =
    "! kvctl: --endpoints must be HOST:PORT items that context shop lists; omit "
    "--context or --endpoints\n"
    "= 2\n";

static int choice_print(struct ctl *ctl, int status)
{
    const char *variables[2];
    struct kv_options o;

    if (status != CTL_OK) {
        return status;
    }
    ctl_options(ctl, ctl->endpoints, &o);
    printf("%s from %s\n", o.endpoints, ctl->endpoints_from);
    if (ctl->context != NULL || o.tls_dir != NULL || o.secret[0] != '\0') {
        printf("context %s, directory %s, secret '%s'\n",
               ctl->context != NULL ? ctl->context : "-",
               o.tls_dir != NULL ? o.tls_dir : "-", o.secret);
    }
    ctl_variables(ctl, variables);
    printf("%s %s\n", variables[0], variables[1]);
    return ctl_endpoints(ctl); /* It has chosen. */
}

static int chosen(struct ctl *ctl)
{
    return choice_print(ctl, ctl_endpoints(ctl));
}

static int chosen_as(struct ctl *ctl)
{
    return choice_print(ctl, ctl_endpoints_as(ctl, "shop"));
}

static int first(struct ctl *ctl)
{
    (void)ctl;
    context_warn();
    return CTL_OK;
}

static int wrong(struct ctl *ctl)
{
    int status = ctl_endpoints(ctl);

    return status != CTL_OK ? status : ctl_endpoints_wrong(ctl);
}

static void contexts_make(void)
{
    file_create("config/kvctl/shop/url", "kvds://shop@a:1,b:2\n");
    file_create("config/kvctl/shop/secret", "kept\n");
    file_create("config/kvctl/shop/ca.crt", "");
    file_create("config/kvctl/plain/url", "p:3\n");
}

static void sources_apply_in_order_of_precedence(void **state)
{
    struct box *box = *state;

    contexts_make();
    part_says(box, chosen, "status",
              "! kvctl: no endpoints are configured; specify them with: --endpoints "
              "HOST:PORT,... (or, for example: export KVCTL_ENDPOINTS=127.0.0.1:7410)\n"
              "= 3\n");
    file_create("kvd.conf", "id = 3\n");
    variable_set("KVD_CONF", "kvd.conf");
    part_says(box, chosen, "status",
              "| 127.0.0.1:7430 from kvd.conf\n"
              "| KVCTL_CONTEXT KVCTL_ENDPOINTS=127.0.0.1:7430\n");
    file_create("config/kvctl/.current", "shop\n");
    part_says(box, chosen, "status",
              "| kvds://shop@a:1,b:2 from BOX/config/kvctl/shop/url\n"
              "| context shop, directory BOX/config/kvctl/shop, secret 'kept'\n"
              "| KVCTL_CONTEXT=shop KVCTL_ENDPOINTS\n");
    part_says(box, chosen, "status --context none",
              "| 127.0.0.1:7430 from kvd.conf\n"
              "| KVCTL_CONTEXT KVCTL_ENDPOINTS=127.0.0.1:7430\n");
    part_says(box, first, "status", "");
    file_create("cluster/endpoints", " l:4\n");
    part_says(box, chosen, "status",
              "! kvctl: the current context and ./cluster/endpoints name "
              "different clusters; "
              "add --context shop, or for the local cluster --context none, or "
              "run: kvctl context none\n"
              "= 2\n");
    part_says(box, chosen, "status --context none",
              "| l:4 from ./cluster/endpoints\n"
              "| KVCTL_CONTEXT KVCTL_ENDPOINTS=l:4\n");
    file_create("cluster/endpoints",
                "b:2,l:4,a:1\n"); /* A login to the local cluster. */
    part_says(box, chosen, "status",
              "| kvds://shop@a:1,b:2 from BOX/config/kvctl/shop/url\n"
              "| context shop, directory BOX/config/kvctl/shop, secret 'kept'\n"
              "| KVCTL_CONTEXT=shop KVCTL_ENDPOINTS\n");
    file_create("cluster/tls/root/url", "kvds://l:5\n");
    part_says(box, chosen, "status --context none",
              "| kvds://l:5 from ./cluster/tls/root/url\n"
              "| context ./cluster/tls/root, directory ./cluster/tls/root, secret ''\n"
              "| KVCTL_CONTEXT=BOX/cluster/tls/root KVCTL_ENDPOINTS\n");
    variable_set("KVCTL_CONTEXT", "plain");
    part_says(box, chosen, "status",
              "| p:3 from BOX/config/kvctl/plain/url\n"
              "| context plain, directory -, secret ''\n"
              "| KVCTL_CONTEXT=plain KVCTL_ENDPOINTS\n");
    part_says(box, first, "status",
              "! kvctl: KVCTL_CONTEXT takes precedence over the current context\n");
    part_says(box, chosen, "status --context shop",
              "| kvds://shop@a:1,b:2 from BOX/config/kvctl/shop/url\n"
              "| context shop, directory BOX/config/kvctl/shop, secret 'kept'\n"
              "| KVCTL_CONTEXT=shop KVCTL_ENDPOINTS\n");
    variable_set("KVCTL_ENDPOINTS", "v:6");
    part_says(box, chosen, "status",
              "| v:6 from KVCTL_ENDPOINTS\n"
              "| KVCTL_CONTEXT KVCTL_ENDPOINTS=v:6\n");
    part_says(box, first, "status",
              "! kvctl: KVCTL_ENDPOINTS takes precedence over the current context\n");
    part_says(box, chosen, "status --endpoints o:7",
              "| o:7 from --endpoints\n"
              "| KVCTL_CONTEXT KVCTL_ENDPOINTS=o:7\n");
    variable_set("KVCTL_ENDPOINTS", "");
    variable_set("KVCTL_CONTEXT", "");
    part_says(box, first, "status", "");
}

static void an_unreadable_current_context_selects_no_other_cluster(void **state)
{
    struct box *box = *state;

    contexts_make();
    file_create("kvd.conf", "id = 3\n");
    variable_set("KVD_CONF", "kvd.conf");
    file_create("config/kvctl/.current", "\xff\xfes");
    part_says(
        box, chosen, "status",
        "! kvctl: cannot read the current context from BOX/config/kvctl/.current: "
        "it is UTF-16; save it as UTF-8 text. To choose one: kvctl context NAME\n"
        "= 7\n");
    part_says(box, chosen, "status --context plain",
              "| p:3 from BOX/config/kvctl/plain/url\n"
              "| context plain, directory -, secret ''\n"
              "| KVCTL_CONTEXT=plain KVCTL_ENDPOINTS\n");

    assert_int_equal(unlink("config/kvctl/.current"), 0);
    file_create("config/kvctl/.current/file", "");
    file_create("cluster/endpoints", "l:4\n");
    part_says(
        box, chosen, "status",
        "! kvctl: cannot read the current context from BOX/config/kvctl/.current: "
        "Is a directory. To choose one: kvctl context NAME\n"
        "= 7\n");
    part_says(box, chosen, "status --context none",
              "| l:4 from ./cluster/endpoints\n"
              "| KVCTL_CONTEXT KVCTL_ENDPOINTS=l:4\n");

    assert_int_equal(unlink("config/kvctl/.current/file"), 0);
    assert_int_equal(rmdir("config/kvctl/.current"), 0);
    assert_int_equal(symlink("gone", "config/kvctl/.current"), 0);
    part_says(
        box, chosen, "status",
        "! kvctl: cannot read the current context from BOX/config/kvctl/.current: "
        "No such file or directory. To choose one: kvctl context NAME\n"
        "= 7\n");
}

static void a_context_gives_its_login_to_its_own_nodes_only(void **state)
{
    struct box *box = *state;

    contexts_make();
    part_says(box, chosen, "status --context shop --endpoints b:2",
              "| kvds://shop@b:2 from --endpoints\n"
              "| context shop, directory BOX/config/kvctl/shop, secret 'kept'\n"
              "| KVCTL_CONTEXT=shop KVCTL_ENDPOINTS\n");
    part_says(box, chosen, "status --context shop --endpoints b:2,a:1",
              "| kvds://shop@b:2,a:1 from --endpoints\n"
              "| context shop, directory BOX/config/kvctl/shop, secret 'kept'\n"
              "| KVCTL_CONTEXT=shop KVCTL_ENDPOINTS\n");
    part_says(box, chosen, "status --context shop --endpoints c:3,a:1", conflict);
    part_says(box, chosen, "status --context shop --endpoints a:1,c:3", conflict);
    part_says(box, chosen, "status --context shop --endpoints kvds://a:1", conflict);
    assert_int_equal(setenv("KVCTL_ENDPOINTS", "c:3", 1), 0);
    part_says(box, chosen, "status --context shop",
              "| kvds://shop@a:1,b:2 from BOX/config/kvctl/shop/url\n"
              "| context shop, directory BOX/config/kvctl/shop, secret 'kept'\n"
              "| KVCTL_CONTEXT=shop KVCTL_ENDPOINTS\n");
    assert_int_equal(unsetenv("KVCTL_ENDPOINTS"), 0);
    part_says(box, chosen, "status --context none --endpoints a:1",
              "| a:1 from --endpoints\n"
              "| KVCTL_CONTEXT KVCTL_ENDPOINTS=a:1\n");
    part_says(
        box, chosen, "status --context missing --endpoints a:1",
        "! kvctl: context missing does not exist (BOX/config/kvctl/missing/url); see: "
        "kvctl context\n"
        "= 2\n");
    part_says(
        box, chosen, "status --context shop --endpoints kvd://who@a:1",
        "! kvctl: --endpoints: the URL has a user, but logging in requires TLS; write "
        "kvds://USER@HOST:PORT\n"
        "= 2\n");
    part_says(box, chosen_as, "status",
              "| kvds://shop@a:1,b:2 from BOX/config/kvctl/shop/url\n"
              "| context shop, directory BOX/config/kvctl/shop, secret 'kept'\n"
              "| KVCTL_CONTEXT=shop KVCTL_ENDPOINTS\n");
    part_says(box, chosen_as, "status --endpoints kvds://c:3",
              "| kvds://c:3 from --endpoints\n"
              "| context shop, directory shop, secret ''\n"
              "| KVCTL_CONTEXT=shop KVCTL_ENDPOINTS\n");
    part_says(
        box, chosen_as, "status --endpoints kvd://who@c:3",
        "! kvctl: --endpoints: the URL has a user, but logging in requires TLS; write "
        "kvds://USER@HOST:PORT\n"
        "= 2\n");
}

static void a_secret_comes_from_the_option_the_url_or_the_context(void **state)
{
    struct box *box = *state;

    contexts_make();
    file_create("home/word", "typed\n");
    file_create("home/ca.pem", "");
    part_says(
        box, chosen, "status --context shop --secret-file ~/word",
        "| kvds://shop@a:1,b:2 from BOX/config/kvctl/shop/url\n"
        "| context shop, directory BOX/config/kvctl/shop, secret 'typed'\n"
        "| KVCTL_CONTEXT "
        "KVCTL_ENDPOINTS=kvds://shop:typed@a:1,b:2/?ca=BOX/config/kvctl/shop/ca.crt\n");
    part_says(
        box, chosen,
        "status --endpoints kvds://ann@c:3/?ca=home/ca.pem --secret-file home/word",
        "| kvds://ann@c:3/?ca=home/ca.pem from --endpoints\n"
        "| context -, directory -, secret 'typed'\n"
        "| KVCTL_CONTEXT KVCTL_ENDPOINTS=kvds://ann:typed@c:3/?ca=BOX/home/ca.pem\n");
    variable_set("KVCTL_ENDPOINTS", "kvds://ann:inside@c:3/?ca=~/ca.pem");
    part_says(
        box, chosen, "status",
        "| kvds://ann@c:3/?ca=BOX/home/ca.pem from KVCTL_ENDPOINTS\n"
        "| context -, directory -, secret 'inside'\n"
        "| KVCTL_CONTEXT KVCTL_ENDPOINTS=kvds://ann:inside@c:3/?ca=BOX/home/ca.pem\n");
    part_says(
        box, chosen, "status --secret-file home/word",
        "| kvds://ann@c:3/?ca=BOX/home/ca.pem from KVCTL_ENDPOINTS\n"
        "| context -, directory -, secret 'typed'\n"
        "| KVCTL_CONTEXT KVCTL_ENDPOINTS=kvds://ann:typed@c:3/?ca=BOX/home/ca.pem\n");
    variable_set("KVCTL_ENDPOINTS", "kvds://c:3/?ca=missing.pem");
    part_says(box, chosen, "status",
              "| kvds://c:3/?ca=missing.pem from KVCTL_ENDPOINTS\n"
              "| KVCTL_CONTEXT KVCTL_ENDPOINTS=kvds://c:3/?ca=missing.pem\n");
    variable_set("KVCTL_ENDPOINTS", NULL);
    tree_remove("config/kvctl/shop/secret");
    part_says(box, chosen, "status --context shop",
              "! kvctl: cannot prompt for the secret of shop without a terminal; use "
              "--secret-file FILE (- is stdin)\n"
              "= 2\n");
    file_create("home/mine/url", "m:8");
    part_says(box, chosen, "status --context ~/mine",
              "| m:8 from BOX/home/mine/url\n"
              "| context ~/mine, directory -, secret ''\n"
              "| KVCTL_CONTEXT=BOX/home/mine KVCTL_ENDPOINTS\n");
    file_create("config/kvctl/odd/url/a", "");
    part_says(box, chosen, "status --context odd",
              "! kvctl: cannot read BOX/config/kvctl/odd/url: Is a directory\n"
              "= 7\n");
    part_says(box, chosen, "status --context .odd",
              "! kvctl: \".odd\" is not a valid context name; see: kvctl context\n"
              "= 2\n");
}

static void reaches_the_local_node_through_its_settings(void **state)
{
    struct box *box = *state;

    variable_set("KVD_CONF", "etc/kvd.conf");
    part_says(box, chosen, "status",
              "! kvctl: cannot read the endpoints from etc/kvd.conf: No such file or "
              "directory; specify them with: --endpoints HOST:PORT,...\n"
              "= 3\n");
    file_create("etc/kvd.conf", "# id = 1\n");
    part_says(
        box, chosen, "status",
        "! kvctl: cannot read the endpoints from etc/kvd.conf: no node address is "
        "configured; specify them with: --endpoints HOST:PORT,...\n"
        "= 3\n");
    file_create("etc/kvd.conf", "id = 2\ntls = t\n");
    part_says(
        box, chosen, "status",
        "! kvctl: the node configured in etc/kvd.conf requires authentication, and you "
        "cannot read any credentials in etc/login/; log in with: kvctl login "
        "'kvds://USER@127.0.0.1:7420/?ca=FILE'\n"
        "= 6\n");
    file_create("etc/kvd.conf", "id = 2\ntls = t\ninsecure = yes\n");
    part_says(box, chosen, "status",
              "| 127.0.0.1:7420 from etc/kvd.conf\n"
              "| KVCTL_CONTEXT KVCTL_ENDPOINTS=127.0.0.1:7420\n");
    file_create("etc/login/url", "kvds://n:9");
    part_says(box, chosen, "status",
              "| kvds://n:9 from etc/login/url\n"
              "| context etc/login, directory etc/login, secret ''\n"
              "| KVCTL_CONTEXT=BOX/etc/login KVCTL_ENDPOINTS\n");
    file_create("etc/kvd.conf", "id = 2\n");
    part_says(box, chosen, "status",
              "| 127.0.0.1:7420 from etc/kvd.conf\n"
              "| KVCTL_CONTEXT KVCTL_ENDPOINTS=127.0.0.1:7420\n");
    file_create("kvd.conf", "id = 2\ntls = t\n");
    variable_set("KVD_CONF", "kvd.conf");
    part_says(
        box, chosen, "status",
        "! kvctl: the node configured in kvd.conf requires authentication, and you "
        "cannot read any credentials in ./login/; log in with: kvctl login "
        "'kvds://USER@127.0.0.1:7420/?ca=FILE'\n"
        "= 6\n");
    assert_int_equal(mkdir("cluster", 0700) + symlink("endpoints", "cluster/endpoints"),
                     0);
    part_says(
        box, chosen, "status",
        "! kvctl: cannot read the endpoints from ./cluster/endpoints: Too many levels "
        "of symbolic links; specify them with: --endpoints HOST:PORT,...\n"
        "= 3\n");
    tree_remove("cluster");
    file_create("cluster", "a file");
    variable_set("KVD_CONF", "");
    assert_int_equal(
        mkdir("scripts", 0700) + symlink("/bin/true", "scripts/cluster.sh"), 0);
    part_says(
        box, chosen, "status",
        "! kvctl: no endpoints are configured; start a cluster with: make up, or "
        "specify endpoints with: --endpoints HOST:PORT,... (or, for example: export "
        "KVCTL_ENDPOINTS=127.0.0.1:7410)\n"
        "= 3\n");
}

static void only_a_variable_that_is_one_letter_off_is_taken_for_a_mistake(void **state)
{
    struct box *box = *state;

    variable_set("KVCTL_ENDPOIN", "a:1");
    variable_set("KVCTLXENDPOINTS", "a:1");
    part_says(box, chosen, "status",
              "! kvctl: no endpoints are configured; specify them with: --endpoints "
              "HOST:PORT,... (or, for example: export KVCTL_ENDPOINTS=127.0.0.1:7410)\n"
              "= 3\n");
    variable_set("KVCTL_XNDPOINTS", "a:1");
    part_says(box, chosen, "status",
              "! kvctl: unknown environment variable KVCTL_XNDPOINTS; did you mean "
              "KVCTL_ENDPOINTS?\n"
              "= 2\n");
    variable_set("KVCTL_XNDPOINTS", NULL);
    variable_set("KVCTLXENDPOINTS", NULL);
    variable_set("KVCTL_ENDPOIN", NULL);
}

#define SHOP_CHOSEN                                                   \
    "| kvds://a:7410 from prod/user-shop/url\n"                       \
    "| context prod/user-shop, directory prod/user-shop, secret ''\n" \
    "| KVCTL_CONTEXT=BOX/prod/user-shop KVCTL_ENDPOINTS\n"
#define SHOP_WARNED                                                           \
    "! kvctl: warning: the certificate of context prod/user-shop expires on " \
    "2030-03-17 18:46 UTC; issue a new one with: kvctl cert user prod shop\n"

static void certificate_is_valid_until_it_expires(void **state)
{
    struct box *box = *state;

    run_ok(box, "cert create prod a --context none");
    run_ok(box, "cert user prod shop --ttl 1h");
    fake_clock.elapsed_ms += 2700 * 1000 - 1;
    part_says(box, chosen, "status --context prod/user-shop", SHOP_CHOSEN);
    fake_clock.elapsed_ms += 1;
    part_says(box, chosen, "status --context prod/user-shop", SHOP_CHOSEN SHOP_WARNED);
    fake_clock.elapsed_ms += 900 * 1000;
    part_says(box, chosen, "status --context prod/user-shop", SHOP_CHOSEN SHOP_WARNED);
    fake_clock.elapsed_ms += 1;
    part_says(
        box, chosen, "status --context prod/user-shop",
        "! kvctl: the certificate of context prod/user-shop expired on 2030-03-17 "
        "18:46 UTC; issue a new one with: kvctl cert user prod shop\n"
        "= 6\n");
    fake_clock.elapsed_ms += 30 * TLS_DAY_MS;
    part_says(
        box, chosen, "status --context prod/root",
        "! kvctl: the certificate of context prod/root expired on 2030-03-24; issue a "
        "new one with: kvctl cert root prod\n"
        "= 6\n");
    file_create("cluster/endpoints", "a:1");
    assert_int_equal(rename("prod", "cluster/tls"), 0);
    assert_int_equal(
        mkdir("scripts", 0700) + symlink("/bin/true", "scripts/cluster.sh"), 0);
    part_says(
        box, chosen, "status",
        "! kvctl: the certificate of context ./cluster/tls/root expired on 2030-03-24; "
        "issue a new one with: make up\n"
        "= 6\n");
}

static void reports_invalid_endpoints(void **state)
{
    struct box *box = *state;

    run_ok(box, "cert create prod a --context none");
    part_says(
        box, wrong, "status --endpoints a:1,b:x,c:y",
        "! kvctl: --endpoints: \"b:x\" has no port from 1 to 65535 after the colon\n"
        "= 2\n");
    part_says(
        box, wrong, "status --endpoints kvds://a:1,shop:word",
        "! kvctl: --endpoints: a host of the URL has no port from 1 to 65535 after the "
        "colon\n"
        "= 2\n");
    part_says(
        box, wrong, "status --endpoints ,",
        "! kvctl: --endpoints has no endpoints or too many; for example: --endpoints "
        "127.0.0.1:7410,127.0.0.1:7420\n"
        "= 2\n");
    part_says(box, wrong, "status --endpoints kvds://a:1/?ca=missing.pem",
              "! kvctl: missing.pem cannot be read: No such file or directory\n"
              "= 2\n");
    part_says(
        box, wrong, "status --context prod/root",
        "! kvctl: the certificate files changed while they were being read; try again\n"
        "= 2\n");
    file_create("prod/root/tls.key", "no key");
    part_says(box, wrong, "status --context prod/root",
              "! kvctl: tls.key contains no complete key in PEM format; copy it again\n"
              "= 2\n");
    assert_int_equal(
        run_part(box, textf("status --endpoints %s", repeated('h', 301)), wrong),
        CTL_USAGE);
    assert_message(box, textf("--endpoints: \"%s\" ", repeated('h', 300)));
}

static const struct CMUnitTest tests[] = {
    WITH_TRANSCRIPT(sources_apply_in_order_of_precedence),
    WITH_TRANSCRIPT(an_unreadable_current_context_selects_no_other_cluster),
    WITH_TRANSCRIPT(a_context_gives_its_login_to_its_own_nodes_only),
    WITH_TRANSCRIPT(a_secret_comes_from_the_option_the_url_or_the_context),
    WITH_TRANSCRIPT(reaches_the_local_node_through_its_settings),
    WITH_TRANSCRIPT(only_a_variable_that_is_one_letter_off_is_taken_for_a_mistake),
    WITH_TRANSCRIPT(certificate_is_valid_until_it_expires),
    WITH_TRANSCRIPT(reports_invalid_endpoints),
};

BOX_MAIN("client/kvctl_endpoints_choice", tests)
