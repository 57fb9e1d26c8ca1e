/* tests/storage/test_journal.c - the journal's sector format under crashes and damage.
 *
 * A crash may persist any sectors or blocks of the newest commit, and any sector may be
 * damaged or lose its write. An acknowledged commit must be found or reported as
 * damaged. An unacknowledged one must be found complete or not at all. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>
#include <stdio.h>
#include <string.h>

#include "common/base/bytes.h"
#include "common/base/prng.h"
#include "storage/journal.h"
#include "tests/lib/store_dir.h"

enum {
    BLOCKS = 48,
    BYTES = BLOCKS * JOURNAL_BLOCK_BYTES,
    COMMIT_BYTES_MAX = 5 * JOURNAL_BLOCK_BYTES,
    LIVES = STORE_DIR_SLOW ? 1 : 8,
    STEPS = 200,
    DAMAGES_EVERY = 90, /* Steps. */
};

struct life {
    struct journal_form form;
    struct prng prng;
    uint32_t run;
    uint8_t disk[BYTES];
    uint8_t image[BYTES];       /* The disk after a crash, or damaged. */
    uint8_t before[BYTES];      /* Each block before its last complete write. */
    uint64_t places[STEPS + 2]; /* Where commit i begins. */
    uint32_t first, next;       /* Live commits: [first, next). */
};

static void image_get(void *ctx, uint64_t place, uint8_t *out, uint64_t bytes)
{
    const struct life *l = ctx;
    uint64_t at = place % BYTES;
    uint64_t len = KV_MIN(bytes, BYTES - at);

    memcpy(out, l->image + at, len);
    memcpy(out + len, l->image, bytes - len);
}

/* Generates the contents of commit `i`: its number, then bytes derived from it. */
static size_t contents_of(uint32_t i, uint8_t out[COMMIT_BYTES_MAX])
{
    struct prng p;
    size_t len;

    prng_init(&p, i);
    len =
        4 + (size_t)prng_below(&p, prng_below(&p, 4) == 0 ? COMMIT_BYTES_MAX - 4 : 600);
    for (size_t k = 4; k < len; k++) {
        out[k] = (uint8_t)(i * 31 + k);
    }
    kv_put_u32le(out, i);
    return len;
}

/* Replays the image, and returns the number after the last commit found. All commits
 * must be intact, except for the counted damage. */
static uint32_t replay(struct life *l, enum journal_result *out_end,
                       uint32_t *out_damages)
{
    static uint8_t buffer[5 * JOURNAL_BLOCK_BYTES];
    const struct journal_input in = {image_get, l, buffer, sizeof buffer};
    uint64_t place = l->places[l->first];
    uint32_t i = l->first;

    *out_damages = 0;
    for (;;) {
        static uint8_t want[COMMIT_BYTES_MAX], got[COMMIT_BYTES_MAX],
            sectors[COMMIT_BYTES_MAX + 2 * JOURNAL_BLOCK_BYTES];
        uint64_t next = 0;
        size_t len;

        *out_end = journal_next(&l->form, &in, place, &next);
        if (*out_end != JOURNAL_COMMIT && *out_end != JOURNAL_GAP) {
            return i;
        }
        if (*out_end == JOURNAL_COMMIT) {
            len = contents_of(i, want);
            image_get(l, place, sectors, next - place);
            *out_damages += !journal_unpack(sectors, place, 0, len, got) ||
                            memcmp(got, want, len) != 0;
            i++;
        }
        while (*out_end == JOURNAL_GAP && l->places[i] < next) {
            ++*out_damages;
            i++;
        }
        assert_int_equal(next, l->places[i]);
        place = next;
    }
}

/* Writes all or some sectors of a commit to the image. Returns true if all. */
static bool sectors_put(struct life *l, uint64_t place, const uint8_t *in,
                        uint64_t bytes, uint64_t grain)
{
    bool has_all = true;
    bool is_there = true;

    for (uint64_t at = 0; at < bytes; at += JOURNAL_SECTOR_BYTES) {
        if (grain != 0 && at % grain == 0) {
            is_there = prng_below(&l->prng, 2) == 0;
        }
        if (is_there) {
            memcpy(l->image + (place + at) % BYTES, in + at, JOURNAL_SECTOR_BYTES);
        }
        has_all = has_all && is_there;
    }
    return has_all;
}

/* Crashes while the newest commit is being written. */
static void crash(struct life *l, const uint8_t *sectors, uint64_t room)
{
    uint64_t grain =
        prng_below(&l->prng, 3) == 0 ? JOURNAL_BLOCK_BYTES : JOURNAL_SECTOR_BYTES;
    enum journal_result end;
    uint32_t damages, found;
    bool has_all;

    memcpy(l->image, l->disk, BYTES);
    has_all = sectors_put(l, l->places[l->next], sectors, room, grain);
    found = replay(l, &end, &damages);
    assert_int_equal(end, JOURNAL_END);
    assert_int_equal(damages, 0);
    assert_int_equal(found, l->next + has_all);
    if (!has_all && prng_below(&l->prng, 4) == 0) { /* A new run over the remains. */
        memcpy(l->disk, l->image, BYTES);
        l->run = (uint32_t)prng_next(&l->prng);
    }
}

/* Damages `bytes` at `at`, or one bit of a commit's contents if `bytes` is 0. */
static void damage(struct life *l, uint64_t at, uint64_t bytes)
{
    uint64_t begin = l->places[l->first];
    uint64_t place = begin + (at + BYTES - begin % BYTES) % BYTES;
    bool is_live = place < l->places[l->next];
    enum journal_result end;
    uint32_t damages, found;

    memcpy(l->image, l->disk, BYTES);
    if (bytes == 0) {
        l->image[at + prng_below(&l->prng, JOURNAL_BODY_BYTES)] ^= 1;
    } else {
        memset(l->image + at, 0, bytes);
    }
    found = replay(l, &end, &damages);
    if (!is_live) {
        /* A damaged block right after the newest commit is ambiguous. */
        assert_true(found == l->next &&
                    (end == JOURNAL_END ||
                     (bytes == JOURNAL_BLOCK_BYTES && place == l->places[l->next])));
        return;
    }
    assert_true((bytes != 0 && end == JOURNAL_DAMAGED) || found == l->next);
    assert_true(end == JOURNAL_DAMAGED || damages <= 1);
}

/* Loses the writes of every run of live blocks that spares the newest commit. With
 * `is_torn`, only the last sector of that commit has reached the disk. */
static void writes_lose(struct life *l, bool is_torn)
{
    const uint64_t newest = l->places[l->next - 1];

    for (uint64_t from = l->places[l->first]; from < newest;
         from += JOURNAL_BLOCK_BYTES) {
        memcpy(l->image, l->disk, BYTES);
        for (uint64_t at = newest;
             is_torn && at < l->places[l->next] - JOURNAL_SECTOR_BYTES;
             at += JOURNAL_SECTOR_BYTES) {
            memcpy(l->image + at % BYTES, l->before + at % BYTES, JOURNAL_SECTOR_BYTES);
        }
        for (uint64_t at = from; at < newest; at += JOURNAL_BLOCK_BYTES) {
            enum journal_result end;
            uint32_t damages;

            memcpy(l->image + at % BYTES, l->before + at % BYTES, JOURNAL_BLOCK_BYTES);
            assert_int_equal(replay(l, &end, &damages), l->next - is_torn);
            assert_int_equal(end, JOURNAL_END);
            assert_true(damages > 0);
        }
    }
}

/* Encodes in pieces of any size, as at the end of the file. */
static void commit_pack(struct life *l, uint64_t place, const uint8_t *contents,
                        size_t len, uint8_t *out)
{
    const struct journal_commit c = {place, l->run, contents, len};
    uint8_t rest[JOURNAL_BLOCK_BYTES];
    uint64_t room = journal_commit_bytes(len);

    memset(out, 0xff, room);
    for (uint64_t at = 0, piece; at < room; at += piece) {
        piece = KV_MIN(room - at, (1 + prng_below(&l->prng, 9)) * JOURNAL_SECTOR_BYTES);
        journal_pack(out + at, &l->form, &c, at, piece);
    }
    /* Stale buffer contents must not reach the disk. */
    room = room / JOURNAL_SECTOR_BYTES * JOURNAL_BODY_BYTES - JOURNAL_HEAD_BYTES - len;
    assert_true(room <= sizeof rest);
    assert_true(journal_unpack(out + journal_sector_of(len) * JOURNAL_SECTOR_BYTES,
                               place, len, room, rest));
    assert_true(room == 0 || (rest[0] == 0 && memcmp(rest, rest + 1, room - 1) == 0));
}

static void live(struct life *l, uint64_t seed)
{
    static uint8_t contents[COMMIT_BYTES_MAX],
        sectors[COMMIT_BYTES_MAX + 2 * JOURNAL_BLOCK_BYTES];

    *l = (struct life){.form = {.nonce = seed, .bytes = BYTES}, .run = (uint32_t)seed};
    prng_init(&l->prng, seed);
    journal_format(l->disk, &l->form, 0, BYTES);
    l->places[0] = BYTES;
    for (uint32_t step = 0; step < STEPS; step++) {
        size_t len = contents_of(l->next, contents);
        uint64_t room = journal_commit_bytes(len);
        uint64_t place = l->places[l->next];

        while (place + room - l->places[l->first] > BYTES) {
            l->first++;
        }
        l->places[l->next + 1] = place + room;
        for (int i = 0; i < 4; i++) {
            commit_pack(l, place, contents, len, sectors);
            crash(l, sectors, room);
        }
        commit_pack(l, place, contents, len, sectors);
        memcpy(l->image, l->disk, BYTES);
        assert_true(sectors_put(l, place, sectors, room, 0));
        for (uint64_t at = place; at < place + room; at += JOURNAL_BLOCK_BYTES) {
            memcpy(l->before + at % BYTES, l->disk + at % BYTES, JOURNAL_BLOCK_BYTES);
        }
        memcpy(l->disk, l->image, BYTES);
        l->next++;
        if (step % DAMAGES_EVERY == 20) {
            writes_lose(l, false);
            writes_lose(l, true);
        }
        for (uint64_t at = 0; step % DAMAGES_EVERY == 0 && at < BYTES;
             at += JOURNAL_SECTOR_BYTES) {
            damage(l, at, 0);
            damage(l, at, JOURNAL_SECTOR_BYTES);
            damage(l, at / JOURNAL_BLOCK_BYTES * JOURNAL_BLOCK_BYTES,
                   JOURNAL_BLOCK_BYTES);
        }
    }
}

static void no_commit_is_lost_silently(void **state)
{
    static struct life l;

    (void)state;
    for (uint64_t seed = 1; seed <= LIVES; seed++) {
        live(&l, seed);
        assert_true(l.places[l.next] > 3 * (uint64_t)BYTES); /* Many passes. */
    }
}

/* An outdated boundary points at data of a later pass. */
static void detects_data_of_a_later_pass_at_an_outdated_boundary(void **state)
{
    static struct life l;
    enum journal_result end;
    uint32_t damages;

    (void)state;
    live(&l, 1);
    memcpy(l.image, l.disk, BYTES);
    l.first = 0;
    (void)replay(&l, &end, &damages);
    assert_int_equal(end, JOURNAL_LATER);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(no_commit_is_lost_silently),
        cmocka_unit_test(detects_data_of_a_later_pass_at_an_outdated_boundary),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("storage/journal", tests, NULL, NULL);
}
