/* tests/storage/test_recover.c - recovery from each combination of log and state, using
 * a mock store. */
#include "tests/lib/store_fixture.h"

#include "storage/recover.h"

enum {
    GROUP = 3,
    BASE = 10,
    LAST = 20,
};

struct row_of_scenario {
    raft_index applied;
    int flaw; /* 't', 'h': the state's entry has another term, hash. 'm': marked. */
    int log_rc, state_rc, meta_rc, write_rc;
    int rc;
    const char *reason;
    const char *writes; /* r: the log is reset; c: the mark is cleared. */
};

static const struct row_of_scenario *scenario;
static char writes[4];

static struct raft_base base_at(raft_index index)
{
    return (struct raft_base){.pos = {.index = index, .term = 2}, .hash = 100 + index};
}

static int mock_log(struct store *s, group_id group, struct log_state *out)
{
    (void)s;
    assert_int_equal(group, GROUP);
    *out = (struct log_state){.base = base_at(BASE), .last.pos.index = LAST};
    return scenario->log_rc;
}

static int mock_state(struct store *s, group_id group, struct state_meta *out)
{
    (void)s;
    assert_int_equal(group, GROUP);
    *out = (struct state_meta){.applied = base_at(scenario->applied),
                               .mark = scenario->flaw == 'm'};
    out->applied.pos.term += scenario->flaw == 't';
    out->applied.hash += scenario->flaw == 'h';
    return scenario->state_rc;
}

static int mock_meta(struct store *s, group_id group, raft_index index,
                     struct raft_meta *out)
{
    (void)s;
    assert_int_equal(group, GROUP);
    assert_in_range(index, BASE + 1, LAST);
    *out = (struct raft_meta){.pos = base_at(index).pos, .hash = base_at(index).hash};
    return scenario->meta_rc;
}

static int mock_write(struct store *s, const struct log_write *w, size_t count)
{
    (void)s;
    assert_true(count == 1 && w->group == GROUP && w->urgent);
    assert_int_equal(w->reset_to->pos.index, scenario->applied);
    writes[strlen(writes)] = 'r';
    return scenario->write_rc;
}

static int mock_clear(struct store *s, group_id group)
{
    (void)s;
    assert_int_equal(group, GROUP);
    writes[strlen(writes)] = 'c';
    return 0;
}

static void recovery_repairs_or_refuses_each_log_and_state_pair(void **state)
{
    static const char ahead[] =
        "the state is ahead of the log: the log was lost or replaced";
    static const char behind[] =
        "the log starts after the state's applied index: the state was lost or "
        "replaced";
    static const char differ[] =
        "the state and the log disagree about the entry at the applied index";
    static const struct row_of_scenario rows[] = {
        {BASE, 0, 0, 0, 0, 0, 0, "", ""},
        {BASE + 1, 0, 0, 0, 0, 0, 0, "", ""},
        {LAST, 0, 0, 0, 0, 0, 0, "", ""},
        {BASE - 1, 0, 0, 0, 0, 0, KV_ELOST, behind, ""},
        {0, 0, 0, 0, 0, 0, KV_ELOST, behind, ""},
        {LAST + 1, 0, 0, 0, 0, 0, KV_ELOST, ahead, ""},
        {BASE, 't', 0, 0, 0, 0, KV_ELOST, differ, ""},
        {BASE, 'h', 0, 0, 0, 0, KV_ELOST, differ, ""},
        {LAST, 't', 0, 0, 0, 0, KV_ELOST, differ, ""},
        {LAST, 'h', 0, 0, 0, 0, KV_ELOST, differ, ""},
        {LAST, 'h', 0, 0, KV_EDAMAGED, 0, 0, "", ""},
        {LAST, 'h', 0, 0, KV_EIO, 0, KV_EIO, "", ""},
        {LAST, 0, KV_EDAMAGED, 0, 0, 0, KV_EDAMAGED, "", ""},
        {LAST, 0, 0, KV_EIO, 0, 0, KV_EIO, "", ""},
        {0, 0, 0, KV_EDAMAGED, 0, 0, KV_EDAMAGED, "", ""},
        {LAST, 0, 0, KV_EDAMAGED, 0, 0, 0, "", ""},
        {LAST + 1, 0, 0, KV_EDAMAGED, 0, 0, KV_ELOST, ahead, ""},
        {LAST + 5, 'm', 0, 0, 0, 0, 0, "", "rc"},
        {LAST + 5, 'm', 0, KV_EDAMAGED, 0, 0, 0, "", "rc"},
        {LAST + 5, 'm', 0, 0, 0, KV_ENOSPACE, KV_ENOSPACE, "", "r"},
    };
    static const struct store_ops ops = {.log_load = mock_log,
                                         .state_load = mock_state,
                                         .log_meta = mock_meta,
                                         .log_write = mock_write,
                                         .mark_clear = mock_clear};
    struct store s = {.ops = &ops};

    (void)state;
    for (scenario = rows; scenario < rows + KV_ARRAY_COUNT(rows); scenario++) {
        const char *reason = "";

        memset(writes, 0, sizeof writes);
        assert_int_equal(recover_group(&s, GROUP, &reason), scenario->rc);
        assert_string_equal(reason, scenario->reason);
        assert_string_equal(writes, scenario->writes);
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(recovery_repairs_or_refuses_each_log_and_state_pair),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("storage/recover", tests, NULL, NULL);
}
