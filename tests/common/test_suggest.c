/* tests/common/test_suggest.c - word lookup and edit distance. */
#include "tests/rpc/rpc_test.h"

#include <limits.h>

#include "common/util/suggest.h"

static void a_word_is_found_whole_only(void **state)
{
    (void)state;
    assert_true(suggest_one_of("Set", " put set "));
    assert_false(suggest_one_of("se", " put set "));
    assert_false(suggest_one_of("put set", " put set "));
    assert_false(suggest_one_of("", " put set "));
    assert_true(suggest_one_of("a", " aa a "));
}

static void distance_counts_edits_and_transpositions(void **state)
{
    (void)state;
    assert_int_equal(suggest_distance("put", "put"), 0);
    assert_int_equal(suggest_distance("putt", "put"), 1);
    assert_int_equal(suggest_distance("ptu", "put"), 1); /* A transposition. */
    assert_int_equal(suggest_distance("statsu", "status"), 1);
    assert_int_equal(suggest_distance("", "get"), 3);
    assert_int_equal(suggest_distance("kitten", "sitting"), 3);
    assert_int_equal(suggest_distance("ab", "ba"), 1);
    assert_int_equal(suggest_distance("xab", "xba"), 1);
    assert_int_equal(suggest_distance("abc", "bca"), 2);
}

/* Checks both argument orders, up to the maximum length. */
static void a_distance_is_at_most_the_longer_word(void **state)
{
    char a[SUGGEST_BYTES_MAX + 2] = "";
    char b[SUGGEST_BYTES_MAX + 2] = "";

    (void)state;
    for (int i = 0; i <= SUGGEST_BYTES_MAX + 1; i++) {
        for (int j = 0; j <= SUGGEST_BYTES_MAX + 1; j++) {
            int longer = i > j ? i : j;

            memset(a, 'a', sizeof a);
            memset(b, 'b', sizeof b);
            a[i] = b[j] = '\0';
            assert_int_equal(suggest_distance(a, b),
                             longer > SUGGEST_BYTES_MAX ? INT_MAX : longer);
            memset(b, 'a', (size_t)j);
            assert_int_equal(suggest_distance(a, b),
                             longer > SUGGEST_BYTES_MAX ? INT_MAX : abs(i - j));
        }
    }
}

static const struct CMUnitTest tests[] = {
    cmocka_unit_test(a_word_is_found_whole_only),
    cmocka_unit_test(distance_counts_edits_and_transpositions),
    cmocka_unit_test(a_distance_is_at_most_the_longer_word),
};

TEST_MAIN("common/suggest", tests)
