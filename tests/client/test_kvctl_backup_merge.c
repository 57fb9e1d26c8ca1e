/* tests/client/test_kvctl_backup_merge.c - which changes a backup gets, and when.
 * Tier: test, no-tsan */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>

#include <cmocka.h>

#include "client/kvctl/backup/backup_merge.h"

static struct backup_merge m;
static char kept[256];

static void on_keep(void *ctx, const struct backup_change *c)
{
    size_t len = strlen(kept);

    (void)ctx;
    (void)snprintf(kept + len, sizeof kept - len, "%.*s%s%.*s ", (int)c->key.len,
                   (const char *)c->key.data, c->is_gone ? "-" : "=", (int)c->value.len,
                   (const char *)c->value.data);
}

static void told(uint64_t first, uint64_t second)
{
    const struct token_at ats[] = {{1, first}, {2, second}};
    uint8_t token[TOKEN_HEAD_BYTES + 2 * TOKEN_GROUP_BYTES_MAX];

    backup_merge_position(&m, kv_bytes(token, token_build(77, ats, 2, token)));
}

/* An empty value deletes. */
static void change(const char *key, const char *value, struct token_at at)
{
    backup_merge_change(&m, &(struct backup_change){.key = kv_bytes_str(key),
                                                    .value = kv_bytes_str(value),
                                                    .rev = at.rev,
                                                    .group = at.group,
                                                    .is_gone = value[0] == '\0'});
}

static void page_begin(const char *from, uint64_t first, uint64_t second)
{
    struct kv_bytes token;

    assert_true(
        kv_bytes_equal(backup_merge_page_begin(&m, &token), kv_bytes_str(from)));
    assert_true(token_is_valid(token, 77));
    assert_true(token_rev(token, 1) == first && token_rev(token, 2) == second);
}

static void page_end(const char *next)
{
    backup_merge_page_end(&m, next[0] != '\0', kv_bytes_str(next));
}

static int setup(void **state)
{
    (void)state;
    kept[0] = '\0';
    backup_merge_init(&m, 1024, on_keep, NULL);
    backup_merge_position(&m, kv_bytes(NULL, 0));
    assert_int_equal(m.phase, BACKUP_UNPLACED);
    told(10, 20);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    backup_merge_close(&m);
    return 0;
}

static void drops_changes_to_keys_that_are_not_scanned_yet(void **state)
{
    (void)state;
    page_begin("", 10, 20);
    page_end("m");
    change("l", "1", (struct token_at){1, 11});
    change("m", "2", (struct token_at){2, 21});
    told(11, 21);
    page_begin("m", 11, 21);
    page_end("t");
    assert_string_equal(kept, "l=1 ");
}

static void changes_during_a_page_wait_for_its_end(void **state)
{
    (void)state;
    page_begin("", 10, 20);
    change("a", "1", (struct token_at){1, 11});
    change("z", "2", (struct token_at){1, 12});
    told(12, 20);
    page_begin("", 12, 20); /* It has failed. */
    change("a", "", (struct token_at){1, 13});
    assert_string_equal(kept, "");
    page_end("m");
    assert_string_equal(kept, "a=1 a- ");
}

static void completes_at_the_barrier_of_each_group(void **state)
{
    const struct token_at moment[] = {{1, 11}, {2, 22}};

    (void)state;
    page_begin("", 10, 20);
    change("z", "1", (struct token_at){1, 11});
    page_end("");
    change("z", "2", (struct token_at){1, 12});
    told(12, 20);
    assert_true(backup_merge_barrier(&m, moment, 2));
    change("y", "3", (struct token_at){2, 21});
    told(12, 21);
    assert_int_equal(m.phase, BACKUP_LAST);
    change("x", "4", (struct token_at){2, 22});
    change("y", "5", (struct token_at){2, 23});
    told(12, 23);
    assert_int_equal(m.phase, BACKUP_DONE);
    assert_string_equal(kept, "z=1 y=3 x=4 ");
}

static void fails_if_a_group_is_not_watched(void **state)
{
    const struct token_at moment[] = {{1, 10}, {2, 20}, {3, 1}};

    (void)state;
    page_begin("", 10, 20);
    page_end("");
    assert_false(backup_merge_barrier(&m, moment, 3));
}

static void never_completes_after_dropping_a_change(void **state)
{
    const struct token_at moment[] = {{1, 10}, {2, 20}};

    (void)state;
    page_begin("", 10, 20);
    for (int i = 0; i < 100; i++) {
        change("a", "1", (struct token_at){1, 10});
    }
    page_end("");
    assert_true(backup_merge_barrier(&m, moment, 2));
    told(10, 20);
    assert_int_not_equal(m.held.error, 0);
    assert_int_equal(m.phase, BACKUP_LAST);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        TEST(drops_changes_to_keys_that_are_not_scanned_yet),
        TEST(changes_during_a_page_wait_for_its_end),
        TEST(completes_at_the_barrier_of_each_group),
        TEST(fails_if_a_group_is_not_watched),
        TEST(never_completes_after_dropping_a_change),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("client/kvctl_backup_merge", tests, NULL, NULL);
}
