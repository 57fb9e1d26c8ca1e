/* tests/storage/test_log_terms.c - proofs in small logs with every pattern of missing
 * and replaced entries, and their cost in a long log. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "common/base/err.h"
#include "storage/log_terms.h"

enum {
    SMALL = 7,
    PATTERNS = 3 * 3 * 3 * 3 * 3 * 3 * 3,
    LONG = 30000,
};

enum stored {
    INTACT,
    MISSING,
    REPLACED,
};

static struct {
    struct raft_entry right[LONG + 1], replaced[LONG + 1];
    enum stored stored[LONG + 1];
    uint64_t reads;
} disk;

static const struct raft_entry *stored_at(raft_index index)
{
    return disk.stored[index] == REPLACED ? &disk.replaced[index] : &disk.right[index];
}

static int entry_read(void *ctx, raft_index index, struct raft_entry *out)
{
    (void)ctx;
    disk.reads++;
    *out = *stored_at(index);
    return disk.stored[index] == MISSING ? KV_EDAMAGED : 0;
}

static const struct log_terms_source source = {.entry = entry_read};

/* The log has even terms. A replaced entry has the next odd one, and continues the
 * chain of what is stored before it. */
static void entry_make(raft_index index, bool begins_term, enum stored stored)
{
    const struct raft_entry *before = &disk.right[index - 1];
    struct raft_entry e = {
        .pos = {.index = index, .term = before->pos.term + (begins_term ? 2 : 0)}};

    e.hash = raft_entry_hash(before->hash, &e);
    disk.right[index] = e;
    e.pos.term++;
    e.hash = raft_entry_hash(stored_at(index - 1)->hash, &e);
    disk.replaced[index] = e;
    disk.stored[index] = stored;
}

/* An intact entry is provable if both entries at each later change of term are. */
static bool is_provable(raft_index index)
{
    for (raft_index i = index; i < SMALL; i++) {
        if (disk.right[i].pos.term != disk.right[i + 1].pos.term &&
            (disk.stored[i] != INTACT || disk.stored[i + 1] != INTACT)) {
            return false;
        }
    }
    return disk.stored[index] == INTACT;
}

static void proofs_check(struct log_terms *t, bool ascends)
{
    for (raft_index k = 1; k <= SMALL; k++) {
        raft_index i = ascends ? k : SMALL + 1 - k;

        if (disk.stored[i] != MISSING) {
            assert_int_equal(log_terms_prove(t, &source, stored_at(i)->pos),
                             is_provable(i) ? 0 : KV_EDAMAGED);
        }
    }
}

static void exactly_the_provable_entries_are_proven(void **unused)
{
    struct log_terms t = {0};

    (void)unused;
    for (uint32_t changes = 1; changes < 1U << SMALL; changes += 2) {
        for (uint32_t pattern = 0; pattern < PATTERNS; pattern++) {
            for (uint32_t i = 1, rest = pattern; i <= SMALL; i++, rest /= 3) {
                entry_make(i, (changes >> (i - 1) & 1) != 0, (enum stored)(rest % 3));
            }
            log_terms_reset(&t, disk.right[SMALL].pos);
            proofs_check(&t, pattern % 2 == 0);
            proofs_check(&t, pattern % 2 != 0);
            for (raft_index i = 1; i <= SMALL; i++) {
                disk.stored[i] = INTACT;
            }
            proofs_check(&t, true);
        }
    }
    log_terms_close(&t);
}

static uint64_t reads_to_prove(raft_index first, raft_index last, int expected)
{
    struct log_terms t = {0};

    disk.reads = 0;
    log_terms_reset(&t, disk.right[LONG].pos);
    for (raft_index i = first; i <= last; i++) {
        assert_int_equal(log_terms_prove(&t, &source, disk.right[i].pos), expected);
    }
    log_terms_close(&t);
    return disk.reads;
}

static void proofs_need_few_reads(void **unused)
{
    const raft_index third = LONG / 3;

    (void)unused;
    for (raft_index i = 1; i <= LONG; i++) {
        entry_make(i, i % third == 1, INTACT);
    }
    assert_int_equal(reads_to_prove(2 * third + 1, LONG, 0), 0);
    assert_true(reads_to_prove(1, LONG, 0) < 100);
    disk.stored[2 * third] = MISSING;
    assert_true(reads_to_prove(1, 2 * third - 1, KV_EDAMAGED) < 3 * LONG);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(exactly_the_provable_entries_are_proven),
        cmocka_unit_test(proofs_need_few_reads),
    };

    return cmocka_run_group_tests_name("storage/log_terms", tests, NULL, NULL);
}
