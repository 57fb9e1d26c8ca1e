/* tests/raft/test_trace.c - messages and configurations as text. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "common/base/check.h"
#include "raft/trace.h"

static void writes_one_line_per_message(void **state)
{
    static const struct {
        struct raft_msg m;
        const char *text;
    } rows[] = {
        {{.type = RAFT_MSG_PRE_VOTE,
          .from = 1,
          .to = 2,
          .term = 3,
          .last = {4, 5},
          .hint = true},
         "1 > 2 pre_vote term=3 last=4/5 hint"},
        {{.type = RAFT_MSG_PRE_VOTE_REPLY, .from = 1, .to = 2, .term = 3},
         "1 > 2 pre_vote_reply term=3 refused"},
        {{.type = RAFT_MSG_VOTE, .from = 1, .to = 2, .term = 3, .transfer = true},
         "1 > 2 vote term=3 last=0/0 transfer"},
        {{.type = RAFT_MSG_VOTE_REPLY, .from = 1, .to = 2, .term = 3, .granted = true},
         "1 > 2 vote_reply term=3 granted"},
        {{.type = RAFT_MSG_APPEND,
          .from = 1,
          .to = 2,
          .term = 3,
          .prev = {7, 2},
          .entries_count = 2,
          .commit = 6,
          .round = 9},
         "1 > 2 append term=3 prev=7/2 entries=2 commit=6 round=9"},
        {{.type = RAFT_MSG_APPEND_REPLY,
          .from = 2,
          .to = 1,
          .term = 3,
          .rejected = true,
          .prev = {7, 2},
          .conflict = {5, 1},
          .match = 4,
          .round = 9},
         "2 > 1 append_reply term=3 rejected prev=7/2 conflict=5/1 match=4 round=9"},
        {{.type = RAFT_MSG_HEARTBEAT, .from = 1, .to = 2, .term = 3, .commit = 6},
         "1 > 2 heartbeat term=3 commit=6 round=0"},
        {{.type = RAFT_MSG_HEARTBEAT_REPLY, .from = 2, .to = 1, .term = 3, .match = 4},
         "2 > 1 heartbeat_reply term=3 match=4 round=0"},
        {{.type = RAFT_MSG_SNAPSHOT,
          .from = 1,
          .to = 2,
          .term = 3,
          .snapshot = {.last = {.pos = {8, 2}}},
          .chunk = {.snapshot_id = 6, .offset = 40, .len = 20, .done = true}},
         "1 > 2 snapshot term=3 id=6 last=8/2 offset=40 len=20 done"},
        {{.type = RAFT_MSG_SNAPSHOT_REPLY,
          .from = 2,
          .to = 1,
          .term = 3,
          .chunk = {.snapshot_id = 6, .offset = 40},
          .rejected = true},
         "2 > 1 snapshot_reply term=3 id=6 offset=40 gap"},
        {{.type = RAFT_MSG_PULL, .from = 1, .to = 2, .term = 3, .prev = {4, 0}},
         "1 > 2 pull term=3 after=4"},
        {{.type = RAFT_MSG_PULL_REPLY,
          .from = 2,
          .to = 1,
          .term = 3,
          .prev = {4, 2},
          .entries_count = 5,
          .commit = 6,
          .last = {20, 3}},
         "2 > 1 pull_reply term=3 prev=4/2 entries=5 commit=6 last=20/3"},
        {{.type = RAFT_MSG_TIMEOUT_NOW, .from = 1, .to = 2, .term = UINT64_MAX},
         "1 > 2 timeout_now term=18446744073709551615"},
    };

    (void)state;
    assert_int_equal(KV_ARRAY_COUNT(rows), RAFT_MSG_TYPES_COUNT - 1);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        char line[RAFT_TRACE_BYTES];

        assert_int_equal(raft_trace_msg(&rows[i].m, line, sizeof line),
                         strlen(rows[i].text));
        assert_string_equal(line, rows[i].text);
    }
}

static void cuts_off_what_does_not_fit(void **state)
{
    const struct raft_msg m = {.type = RAFT_MSG_APPEND, .from = 1, .to = 2, .term = 3};
    char whole[RAFT_TRACE_BYTES];
    size_t len = raft_trace_msg(&m, whole, sizeof whole);

    (void)state;
    for (size_t cap = 1; cap <= len + 1; cap++) {
        char line[RAFT_TRACE_BYTES];

        memset(line, 'x', sizeof line);
        assert_int_equal(raft_trace_msg(&m, line, cap), cap - 1);
        assert_memory_equal(line, whole, cap - 1);
        assert_int_equal(line[cap - 1], '\0');
        assert_int_equal(line[cap], 'x');
    }
}

static void writes_configurations(void **state)
{
    struct raft_config c = {.voters_count = 3, .voters = {1, 2, 3}};
    char line[RAFT_TRACE_BYTES];

    (void)state;
    (void)raft_trace_config(&c, line, sizeof line);
    assert_string_equal(line, "voters=1,2,3");
    c = (struct raft_config){.voters_count = 1,
                             .voters = {3},
                             .w = 1,
                             .voters_old_count = 2,
                             .voters_old = {1, 2},
                             .w_old = 2,
                             .learners_count = 1,
                             .learners = {9}};
    (void)raft_trace_config(&c, line, sizeof line);
    assert_string_equal(line, "voters=3 w=1 old=1,2 w_old=2 learners=9");
    (void)raft_trace_config(&(struct raft_config){0}, line, sizeof line);
    assert_string_equal(line, "none");
    c.voters_count = UINT32_MAX; /* Not to be trusted: bounded all the same. */
    assert_true(raft_trace_config(&c, line, sizeof line) < sizeof line);
}

static void names_roles_and_types(void **state)
{
    (void)state;
    assert_string_equal(raft_trace_role(RAFT_FOLLOWER), "follower");
    assert_string_equal(raft_trace_role(RAFT_PRE_CANDIDATE), "pre_candidate");
    assert_string_equal(raft_trace_role(RAFT_CANDIDATE), "candidate");
    assert_string_equal(raft_trace_role(RAFT_LEADER), "leader");
    assert_string_equal(raft_trace_type(RAFT_MSG_TIMEOUT_NOW), "timeout_now");
    assert_string_equal(raft_trace_type((enum raft_msg_type)99), "none");
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(writes_one_line_per_message),
        cmocka_unit_test(cuts_off_what_does_not_fit),
        cmocka_unit_test(writes_configurations),
        cmocka_unit_test(names_roles_and_types),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("raft/trace", tests, NULL, NULL);
}
