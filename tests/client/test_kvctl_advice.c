/* tests/client/test_kvctl_advice.c - suggested commands keep the user's cluster, fence
 * and dry run. tests/e2e/hints.py pastes some into a shell. */
#include "tests/lib/kvctl_fixture.h"

#include "client/kvctl/core/advice.h"
#include "common/util/suggest.h"
#include "tests/lib/kvctl_fixture_transcript.h"

static struct ctl ctl;

/* Returns `text` as completed for a user who has typed these options. */
static const char *completed(const char *options, const char *text)
{
    static char line[OWN_MAX], out[OWN_MAX];
    char *argv[32] = {(char *)"kvctl", (char *)"--help"}, *rest = line;
    int argc = 2;

    (void)snprintf(line, sizeof line, "%s", options);
    while ((argv[argc] = word_next(&rest)) != NULL) {
        argc++;
    }
    ctl = (struct ctl){0};
    arena_init(&ctl.arena, 1024, 0);
    assert_int_equal(ctl_args_parse(&ctl, argc, argv), CTL_OK);
    ctl.endpoints = "h:1";
    advice_set_run(&ctl);
    (void)snprintf(out, sizeof out, "%s", ctl_advice(&ctl, text));
    advice_set_run(NULL);
    arena_close(&ctl.arena);
    return out;
}

static void each_command_gets_what_it_can_use(void **state)
{
    (void)state;
    for (const struct ctl_command *c = ctl_commands; c->name != NULL; c++) {
        const char *text = textf("kvctl %s", c->name);
        const char *got = completed("--context c --fence l:1 --dry-run", text);
        bool is_local = suggest_one_of(
            c->name, " rescue login context cert demo completion help version ");
        bool is_fenced =
            suggest_one_of(c->name, " put getset del touch cas incr txn import ");
        bool has_dry_run = suggest_one_of(c->name, " import node group ");

        assert_true(!has_dry_run || (c->options & CTL_BIT(DRY_RUN)) != 0);
        assert_string_equal(got, textf("kvctl %s%s%s%s", is_local ? "" : "--context c ",
                                       is_fenced ? "--fence l:1 " : "",
                                       has_dry_run ? "--dry-run " : "", c->name));
        assert_true(!is_fenced || (c->options & CTL_BIT(FENCE)) != 0);
        assert_string_equal(completed("--timeout 1s", text), text);
    }
}

static void only_commands_are_completed(void **state)
{
    static const char *const unchanged[] = {
        "kvctl cannot do this; use a newer kvctl",
        "kvctl deletes it",
        "usage: kvctl del KEY",
        "kv.put \"kvctl del x\": BUSY",
        "get 'it'\\''s kvctl del x'",
        "see build/kvctl status",
        "not admitted; on a member, run: kvctl node add 4",
        "another cluster: on node 12, run: kvctl node add 4",
        "see: kvctl backup list dir/",
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(unchanged); i++) {
        assert_string_equal(completed("--context c", unchanged[i]), unchanged[i]);
    }
    assert_string_equal(
        completed("--dry-run --secret-file 'a b' --endpoints kvds://u@h:1",
                  "the node's job (kvctl moves), or: kvctl moves cancel s"),
        "the node's job (kvctl --secret-file 'a b' --endpoints kvds://u@h:1 moves), "
        "or: kvctl --secret-file 'a b' --endpoints kvds://u@h:1 --dry-run "
        "moves cancel s");
}

static void a_command_for_an_administrator_has_no_login(void **state)
{
    static const char grant[] = "grant it with: kvctl user allow ann admin";

    (void)state;
    assert_string_equal(completed("", grant), grant);
    assert_string_equal(completed("--context ann --secret-file s --dry-run", grant),
                        "grant it with: kvctl --endpoints h:1 user allow ann admin");
    variable_set("KVCTL_CONTEXT", "ann");
    assert_string_equal(completed("", "run kvctl status as root"),
                        "run kvctl --endpoints h:1 status as root");
    assert_string_equal(completed("", "To grant: kvctl user allow bob admin"),
                        "To grant: kvctl --context ann user allow bob admin");
}

static void variables_are_written_out_without_secrets(void **state)
{
    (void)state;
    variable_set("KVD_CONF", "a b.conf");
    assert_string_equal(completed("", "kvctl del k"),
                        "KVD_CONF='a b.conf' kvctl del k");
    variable_set("KVCTL_CONTEXT", "c");
    assert_string_equal(completed("", "kvctl status"), "kvctl --context c status");
    assert_string_equal(completed("--context d", "kvctl top"), "kvctl --context d top");
    assert_string_equal(completed("--endpoints h:1", "kvctl top"),
                        "KVCTL_CONTEXT=c kvctl --endpoints h:1 top");
    variable_set("KVCTL_CONTEXT", "");
    variable_set("KVCTL_ENDPOINTS", "kvds://ann:hunter2@h:1");
    variable_set("KVCTL_FENCE", "l:7");
    assert_string_equal(completed("", "kvctl status"),
                        "kvctl --endpoints kvds://ann@h:1 status");
    assert_string_equal(completed("", "kvctl del k"),
                        "kvctl --endpoints kvds://ann@h:1 --fence l:7 del k");
    assert_string_equal(completed("--context d --fence m:1", "kvctl del k"),
                        "kvctl --context d --fence m:1 del k");
    variable_set("KVCTL_ENDPOINTS", "ann:hunter2@h:1");
    assert_string_equal(completed("", "kvctl node add"),
                        "kvctl --endpoints (...) node add");
}

static void a_message_completes_its_format_and_not_its_arguments(void **state)
{
    struct box *box = *state;

    box->without_endpoints = true;
    assert_int_equal(run(box, "--context %s%n del k --if-rev '\" kvctl del x'"),
                     CTL_USAGE);
    assert_message(box,
                   "\"\" kvctl del x\" is not a valid revision; find a key's revision "
                   "with: kvctl --context %s%n get -o json KEY\n");
}

static void a_hint_is_the_typed_line_corrected(void **state)
{
    static const char *const rows[][2] = {
        {"--context s del app/ --prefix", "--context s del --prefix app/"},
        {"del 'a b' --prefix --fence l:1 --dry-run",
         "del --prefix 'a b' --fence l:1 --dry-run"},
        {"del -recurse app/ --dryrun", "del --prefix app/ --dryrun"},
        {"del -recurse -- -a", "del --prefix=-a --"},
        {"get app/ --prefix --limit 3", "range --prefix app/ --limit 3"},
        {"get -keys app/", "range --keys-only --prefix app/"},
        {"watch -recurse app/ -- echo 'a b'", "watch --prefix app/ -- echo 'a b'"},
        {"rm user:ann@x --if-rev 3", "del user:ann@x --if-rev 3"},
        {"nod remove 3 --dry-run", "node remove 3 --dry-run"},
        {"flush --dry-run", "del --range '' '' --dry-run"},
        {"flush --prefix app/", "del --prefix app/"},
        {"truncate app/", "del --prefix P"},
        {"setex k 10 v --context s", "put --ttl 10s KEY VALUE --context s"},
        {"del -recurse a --user root:pw", "del --prefix P a --user (...)"},
        {"del a --prefix --endpoints=kvds://u:pw@h:1", "del --prefix a (...)"},
        {"logn kvds://u:pw@h:1", "login (...)"},
        {"logn kvd_0123456789abcdefghijklmnopqrstuv", "login (...)"},
        {"logn --secret-file=kvd_0123456789abcdefghijklmnopqrstuv", "login (...)"},
        {"rm kvd_x", "del kvd_x"},
        {"get -recurse a -token=b1gs33cr3t", "range --prefix a (...)"},
        {"--context s help flush", "--context s del --range '' ''"},
    };
    struct box *box = *state;

    box->without_endpoints = true;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        assert_int_equal(run(box, rows[i][0]), CTL_USAGE);
        assert_message(box, textf(": kvctl %s\n", rows[i][1]));
    }
    variable_set("KVCTL_ENDPOINTS", "h:1");
    assert_int_equal(run(box, "del app/ --prefix"), CTL_USAGE);
    assert_message(box, ": kvctl --endpoints h:1 del --prefix app/\n");
}

static const struct CMUnitTest tests[] = {
    WITH_BOX(each_command_gets_what_it_can_use),
    WITH_BOX(only_commands_are_completed),
    WITH_BOX(a_command_for_an_administrator_has_no_login),
    WITH_BOX(variables_are_written_out_without_secrets),
    WITH_BOX(a_message_completes_its_format_and_not_its_arguments),
    WITH_BOX(a_hint_is_the_typed_line_corrected),
};

BOX_MAIN("client/kvctl_advice", tests)
