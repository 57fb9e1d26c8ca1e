/* tests/storage/test_identity.c - node identity, notes, and detection of copies. */
#include <fcntl.h>
#include <sys/stat.h>

#include "tests/lib/store_fixture.h"

static void identity_survives_and_boots_are_counted(void **state)
{
    struct fixture *b = *state;
    struct store_identity id;

    assert_int_equal(b->s->ops->identity_load(b->s, &id), 0);
    assert_int_equal(id.node, 0);
    assert_int_equal(id.cluster, 0);
    assert_int_equal(id.incarnation, 12345);
    assert_int_equal(id.boots, 1);
    id.node = 2;
    id.cluster = 0xfeed;
    id.peers_count = 2;
    id.peers[0].node = 1;
    id.peers[0].incarnation = 111;
    id.peers[1].node = 3;
    id.peers[1].incarnation = 333;
    assert_int_equal(b->s->ops->identity_save(b->s, &id), 0);
    assert_int_equal(fixture_reopen(b), 0);
    assert_int_equal(b->s->ops->identity_load(b->s, &id), 0);
    assert_int_equal(id.boots, 2);
    assert_int_equal(id.node, 2);
    assert_int_equal(id.cluster, 0xfeed);
    assert_int_equal(id.incarnation, 12345);
    assert_int_equal(id.peers_count, 2);
    assert_int_equal(id.peers[1].incarnation, 333);
}

static void notes_are_kept_by_name(void **state)
{
    struct fixture *b = *state;
    uint64_t place = b->s->ops->place(b->s);
    static uint8_t large[STORE_NOTE_BYTES_MAX];
    static uint8_t out[STORE_NOTE_BYTES_MAX];
    size_t len;

    large[sizeof large - 1] = 7; /* With an initializer, clang-tidy takes minutes. */
    assert_int_equal(b->s->ops->note_load(b->s, "one", out, sizeof out, &len),
                     KV_ENOTFOUND);
    assert_int_equal(b->s->ops->note_save(b->s, "one", kv_bytes_str("first")), 0);
    assert_int_equal(b->s->ops->note_save(b->s, "two", kv_bytes_str("other")), 0);
    assert_int_equal(b->s->ops->note_save(b->s, "one", kv_bytes_str("again!")), 0);
    assert_int_equal(b->s->ops->note_save(b->s, "none", kv_bytes(large, 0)), 0);
    assert_int_equal(b->s->ops->note_save(b->s, "all", kv_bytes(large, sizeof large)),
                     0);

    assert_int_equal(fixture_reopen(b), 0);

    assert_int_equal(b->s->ops->note_load(b->s, "one", out, sizeof out, &len), 0);
    assert_int_equal(len, 6);
    assert_memory_equal(out, "again!", 6);
    assert_int_equal(b->s->ops->note_load(b->s, "two", out, 4, &len), KV_EDAMAGED);
    assert_int_equal(b->s->ops->note_load(b->s, "none", out, 0, &len), 0);
    assert_int_equal(len, 0);
    assert_int_equal(b->s->ops->note_load(b->s, "all", out, sizeof out, &len), 0);
    assert_int_equal(len, sizeof large);
    assert_memory_equal(out, large, len);
    assert_int_equal(b->s->ops->place(b->s), place);
}

/* A byte-identical copy, as cp or a backup makes. */
static void a_copied_directory_is_detected(void **state)
{
    struct fixture *b = *state;
    char command[6 * STORE_DIR_BYTES];
    uint64_t place = b->s->ops->place(b->s);

    b->s->ops->close(b->s);
    (void)snprintf(command, sizeof command,
                   "cp -a %s %s.copy && rm -r %s && mv %s.copy %s", b->dir, b->dir,
                   b->dir, b->dir, b->dir);
    assert_int_equal(system(command), 0);
    assert_int_equal(store_dir_open(b->dir, &b->s), 0);

    assert_int_not_equal(b->s->ops->place(b->s), place);
}

/* A backup restored with cp over the existing files. */
static void files_copied_in_place_are_detected(void **state)
{
    struct fixture *b = *state;
    char command[6 * STORE_DIR_BYTES];
    uint64_t place = b->s->ops->place(b->s);

    b->s->ops->close(b->s);
    (void)snprintf(command, sizeof command,
                   "cp -a %s %s.copy && cp -a %s.copy/. %s && rm -r %s.copy", b->dir,
                   b->dir, b->dir, b->dir, b->dir);
    assert_int_equal(system(command), 0);
    assert_int_equal(store_dir_open(b->dir, &b->s), 0);

    assert_int_not_equal(b->s->ops->place(b->s), place);
}

static bool has_birth_times(const char *path)
{
    struct statx about;

    return statx(AT_FDCWD, path, 0, STATX_BTIME, &about) == 0 &&
           (about.stx_mask & STATX_BTIME) != 0;
}

/* In the steps, 's' is a clean stop, 'k' a crash, 'r' a start, 'm' chmod -R, 'b' takes
 * a copy, and 'p' puts its files back over the existing ones. */
static void chmod_is_told_from_a_copy_after_a_clean_stop(void **state)
{
    static const struct {
        const char *steps;
        bool is_suspected;
    } rows[] = {
        {"smr", false},   {"smrkr", false},   {"smrsmrsr", false},
        {"kmr", true},    {"srkmr", true},    {"sbrspr", true},
        {"sbrkpr", true}, {"smbrsmpr", true}, {"kbrspr", true},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct fixture b;
        uint64_t place;

        fixture_open(&b, false);
        place = b.s->ops->place(b.s);
        for (const char *step = rows[i].steps; *step != '\0'; step++) {
            char command[2 * STORE_DIR_BYTES];

            /* The sleep outlasts a tick of the file system's clock. */
            (void)snprintf(command, sizeof command, "d=%s; sleep 0.02; %s", b.dir,
                           *step == 'm'   ? "chmod -R g+rwX $d"
                           : *step == 'b' ? "cp -a $d $d.copy"
                                          : "cp -a $d.copy/. $d && rm -r $d.copy");
            if (*step == 's' || *step == 'k') {
                assert_int_equal(*step == 's' ? store_seal(b.s) : 0, 0);
                b.s->ops->close(b.s);
            } else {
                assert_int_equal(
                    *step == 'r' ? store_dir_open(b.dir, &b.s) : system(command), 0);
            }
        }
        if ((b.s->ops->place(b.s) != place) != rows[i].is_suspected &&
            (rows[i].is_suspected || has_birth_times(b.dir))) {
            fail_msg("%s", rows[i].steps);
        }
        fixture_close(&b);
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        ON_BOTH(identity_survives_and_boots_are_counted),
        ON_BOTH(notes_are_kept_by_name),
        ON_LMDB(a_copied_directory_is_detected),
        ON_LMDB(files_copied_in_place_are_detected),
        cmocka_unit_test(chmod_is_told_from_a_copy_after_a_clean_stop),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("storage/identity", tests, NULL, NULL);
}
