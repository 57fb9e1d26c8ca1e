/* tests/server/auth/test_group_user.c - validation of user changes and audit seals
 * by the meta leader. */
#include "tests/lib/group_fixture.h"
#include "tests/lib/group_fixture_trace.h"

static int meta_setup(void **state)
{
    return traced_group_begin(state, NODE_META_GROUP);
}

/* A NULL `row` deletes the user. */
static struct request *set(const char *name, const struct user *row)
{
    struct request *req = request_of(RPC_USER_SET, name, NULL);
    struct buf b;

    OPTION(req, by, kv_bytes_str("\4root"));
    if (row != NULL) {
        buf_init(&b, USER_ROW_BYTES_MAX);
        user_encode(&b, row);
        req->rpc.has_replacement = true;
        assert_int_equal(arena_copy(&req->arena, buf_bytes(&b), &req->rpc.replacement),
                         0);
        buf_close(&b);
    }
    return req;
}

static struct request *set_plain(const char *name)
{
    return set(name, &(struct user){0});
}

static struct request *set_like(const char *name, const char *first, const char *second)
{
    return set(name,
               &(struct user){.roles_count = 2,
                              .roles = {kv_bytes_str(first), kv_bytes_str(second)}});
}

static struct request *cut(const char *name, uint64_t from_ms)
{
    return set(name, &(struct user){.certificates_from_ms = from_ms});
}

static struct request *by(const char *who, struct request *req)
{
    req->rpc.options.by = kv_bytes_str(who);
    return req;
}

static struct request *if_rev(uint64_t rev, struct request *req)
{
    OPTION(req, if_rev, rev);
    return req;
}

static struct request *fetch(uint64_t known_rev)
{
    return if_rev(known_rev, request_of(RPC_USER_FETCH, "", NULL));
}

static struct request *seal(uint32_t node, size_t len)
{
    struct request *req = request_of(RPC_AUDIT_SEAL, "", NULL);
    uint8_t *space = alloc_in(req, AUDIT_SEAL_BYTES + 1);

    audit_seal_encode(&(struct audit_seal){.node = node, .directory = req->conn},
                      space);
    req->rpc.value = kv_bytes(space, len);
    return req;
}

static struct request *seals(uint32_t node)
{
    struct request *req = request_of(RPC_AUDIT_SEALS, "", NULL);

    req->rpc.node = node;
    return req;
}

static void names_authors_and_rows_are_validated(void **state)
{
    struct request *req = set_plain("ann");

    (void)state;
    req->rpc.replacement.len--;
    submit(req);
    submit(set_plain("Ann"));
    submit(by("", set_plain("ann")));
    submit(by("\3bob", set_plain("node/2")));
    submit(cut("root", USER_NEVER));
    submit(set_like("node/2", "a", "b"));
    submit(get("a"));
    submit(by("\3bob", set_plain("ann")));
    submit(cut("root", 7));
    expect(
        "#1 BAD_REQUEST user.set: the user record is invalid, or has more than 4 "
        "secrets, 8 roles or 256 permissions\n"
        "#2 BAD_REQUEST \"Ann\" is not a valid user name; use 1 to 64 characters of "
        "a-z 0-9 . _ @ -\n"
        "#3 DENIED only root may change ann; create root's certificate with: kvctl "
        "cert root\n"
        "#4 DENIED only root may change node/2; create root's certificate with: kvctl "
        "cert root\n"
        "#5 BAD_REQUEST root authenticates by certificate and cannot have secrets or "
        "permissions; only kvctl user cut applies\n"
        "#6 BAD_REQUEST node/2 authenticates by certificate and cannot have secrets or "
        "permissions; only kvctl user cut applies\n"
        "#7 BAD_REQUEST the meta group stores no keys\n"
        "1004 USER_SET ann bob\n"
        "#8 at 1004 swapped\n"
        "1005 USER_SET root root\n"
        "#9 at 1005 swapped\n"
        "= proposals+2");
}

static void a_revocation_time_may_be_at_most_5_s_ahead(void **state)
{
    uint64_t wall_ms = fake_wall_ms(&me->env);

    (void)state;
    submit(cut("ann", wall_ms + 5001));
    submit(cut("ann", wall_ms + 5000));
    me->wall_off_ms = -60000;
    submit(cut("ann", wall_ms + 5000));
    submit(cut("ann", wall_ms));
    submit(cut("ann", USER_NEVER));
    expect(
        "#1 BAD_REQUEST user ann has a creation or revocation time 5 s ahead of the "
        "clock of node 3; nothing was changed; correct the clock of that node or of "
        "the client\n"
        "1004 USER_SET ann root\n"
        "#2 at 1004 swapped\n"
        "1005 USER_SET ann root\n"
        "#3 at 1005 swapped\n"
        "#4 BAD_REQUEST user ann has a creation or revocation time 60 s ahead of the "
        "clock of node 3; nothing was changed; correct the clock of that node or of "
        "the client\n"
        "1006 USER_SET ann root\n"
        "#5 at 1006 swapped\n"
        "= proposals+3");
}

static void roles_must_exist_and_stay_while_they_are_used(void **state)
{
    (void)state;
    stubs.hides_entries = true;
    submit(set_plain("one"));
    submit(set_plain("two"));
    submit(set_plain("tri"));
    submit(set_like("zed", "one", "two"));
    trace_clear();
    submit(set_like("bob", "one", "nobody"));
    submit(set_like("bob", "zed", "one"));
    submit(set_like("tri", "one", "tri"));
    submit(set_like("two", "one", "tri"));
    submit(set("one", NULL));
    expect("#5 BAD_REQUEST user bob cannot have the role nobody, which does not exist; "
           "see kvctl user list\n"
           "#6 BAD_REQUEST user bob cannot have the role zed, because roles cannot be "
           "nested; see kvctl user list\n"
           "#7 BAD_REQUEST user tri cannot have the role tri, because roles cannot be "
           "nested; see kvctl user list\n"
           "#8 BAD_REQUEST user zed has the role two; first run: kvctl user revoke zed "
           "like:two\n"
           "#9 BAD_REQUEST user zed has the role one; first run: kvctl user revoke zed "
           "like:one");
    submit(set_plain("two"));
    submit(set("tri", NULL));
    submit(set("zed", NULL));
    submit(set("one", NULL));
    expect("#10 at 1008 swapped\n"
           "#11 at 1009 swapped\n"
           "#12 at 1010 swapped\n"
           "#13 at 1011 swapped\n"
           "= proposals+4");
}

static void a_change_may_name_the_revision_that_it_replaces(void **state)
{
    (void)state;
    submit(if_rev(0, set_plain("ann")));
    submit(if_rev(0, set_plain("ann")));
    submit(if_rev(1004, set_plain("ann")));
    submit(fetch(1004));
    submit(fetch(1005));
    expect("1004 USER_SET ann root\n"
           "#1 at 1004 swapped\n"
           "#2 at 1004\n"
           "1005 USER_SET ann root\n"
           "#3 at 1005 swapped\n"
           "#4 at 1005 bytes=35 found\n"
           "#5 at 1005\n"
           "= proposals+2 reads+2 served+35");
}

static void a_secret_without_a_hash_is_the_stored_one(void **state)
{
    struct user row = {.secrets_count = 2,
                       .secrets = {{USER_SECRET_GENERATED, 0, {1}, {5}},
                                   {USER_SECRET_PASSWORD, 0, {2}, {6}}}};
    struct user stored;
    struct row found;

    (void)state;
    submit(set("ann", &row));
    row.secrets[0] = (struct user_secret){USER_SECRET_GENERATED, 0, {3}, {7}};
    row.secrets[1] = (struct user_secret){USER_SECRET_GENERATED, 0, {2}, {0}};
    submit(set("ann", &row));
    row.secrets[0] = (struct user_secret){USER_SECRET_GENERATED, 0, {1}, {0}};
    submit(set("ann", &row));
    expect("1004 USER_SET ann root\n"
           "#1 at 1004 swapped\n"
           "1005 USER_SET ann root\n"
           "#2 at 1005 swapped\n"
           "#3 BAD_REQUEST user.set: user ann has no stored secret with this salt\n"
           "= proposals+2");
    assert_int_equal(state_get(group_state(me->group), ROW_USER, kv_bytes_str("ann"),
                               &me->group->batch, &found),
                     0);
    assert_true(user_decode(found.value, &stored));
    assert_int_equal(stored.secrets[0].hash[0], 7);
    assert_int_equal(stored.secrets[1].hash[0], 6);
    assert_int_equal(stored.secrets[1].kind, USER_SECRET_PASSWORD);
}

static void a_node_seals_only_its_own_log(void **state)
{
    (void)state;
    submit(seal(2, AUDIT_SEAL_BYTES));
    submit(seal(3, AUDIT_SEAL_BYTES - 1));
    submit(seal(3, AUDIT_SEAL_BYTES + 1));
    submit(seal(3, AUDIT_SEAL_BYTES));
    submit(seal(3, AUDIT_SEAL_BYTES));
    submit(seals(3));
    submit(seals(2));
    expect("#1 BAD_REQUEST audit.seal needs one seal of the sending node\n"
           "#2 BAD_REQUEST audit.seal needs one seal of the sending node\n"
           "#3 BAD_REQUEST audit.seal needs one seal of the sending node\n"
           "1004 AUDIT_SEAL\n"
           "#4 at 1004\n"
           "1005 AUDIT_SEAL\n"
           "#5 at 1005\n"
           "#6 at 1005 bytes=120 found\n"
           "#7 at 1005\n"
           "= proposals+2 reads+2 served+120");
}

static void read_errors_are_reported(void **state)
{
    (void)state;
    stubs.rows_code = KV_ENOMEM;
    submit(fetch(0));
    submit(seals(3));
    submit(set_plain("ann"));
    stubs.rows_code = KV_EDAMAGED;
    stubs.state_paused = true;
    submit(fetch(0));
    expect("#1 BUSY out of memory for the users; try again\n"
           "#2 BUSY out of memory for the seals; try again\n"
           "#3 BUSY out of memory for the users; try again\n"
           "#4 DAMAGED node 3 cannot read its copy of the users; another replica will "
           "take over, try again\n"
           "error group=0 is=state_lost why=\"a row of the state is damaged or differs "
           "from what was applied; this replica will serve again after it installs a "
           "snapshot\"\n"
           "= reads+3 state_lost");
}

static void rejects_nested_roles_and_deleting_a_used_role(void **state)
{
    (void)state;
    submit(set_plain("one"));
    submit(
        set("two", &(struct user){.roles_count = 1, .roles = {kv_bytes_str("one")}}));
    trace_clear();
    submit(
        set("tri", &(struct user){.roles_count = 1, .roles = {kv_bytes_str("two")}}));
    submit(set("one", NULL));
    expect("#3 BAD_REQUEST user tri cannot have the role two, because roles cannot be "
           "nested; see kvctl user list\n"
           "#4 BAD_REQUEST user two has the role one; first run: kvctl user revoke two "
           "like:one");
}

#define META(name) \
    cmocka_unit_test_setup_teardown(name, meta_setup, traced_group_teardown)

GROUP_TESTS_MAIN("server/group_user", META(names_authors_and_rows_are_validated),
                 META(a_revocation_time_may_be_at_most_5_s_ahead),
                 META(roles_must_exist_and_stay_while_they_are_used),
                 META(a_change_may_name_the_revision_that_it_replaces),
                 META(a_secret_without_a_hash_is_the_stored_one),
                 META(a_node_seals_only_its_own_log), META(read_errors_are_reported),
                 META(rejects_nested_roles_and_deleting_a_used_role))
