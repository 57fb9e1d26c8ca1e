/* tests/storage/test_log_scan.c - rebuilding the index from frames, some unreadable. */
#include "tests/lib/store_fixture.h"

#include "common/base/hash.h"
#include "storage/frame.h"
#include "storage/log_scan.h"

enum {
    GROUP = 2,
    GROUPS = 3,
    FRAMES_MAX = 600,
    NONCE = 5,
};

/* Frame n is at place n, starting at 1. */
struct source {
    struct log_source base;
    struct arena arena;
    uint8_t *frames[FRAMES_MAX + 1]; /* NULL: unreadable. */
    uint64_t count;
    uint64_t remains; /* The frame that is left of a torn commit; 0: none. */
    struct history history;
    struct log_state head;
    uint64_t heads_hash;
    struct log_index index;
    struct log_scan scan;
};

static int source_frame(struct log_source *base, uint64_t place, const uint8_t **out_at,
                        struct frame *out)
{
    *out_at = ((struct source *)base)->frames[place];
    return *out_at == NULL ? KV_EDAMAGED : frame_get(*out_at, NONCE, out);
}

static int source_entry(struct log_source *base, group_id group, raft_index index,
                        const struct log_place *place, struct log_found *out)
{
    assert_int_equal(group, GROUP);
    if (place->commit == LOG_ROW || place->commit == LOG_LOST) {
        return KV_EDAMAGED;
    }
    out->record = kv_bytes(
        ((struct source *)base)->frames[place->commit] + place->offset, place->bytes);
    assert_int_equal(raft_record_decode(out->record, &out->entry), 0);
    assert_int_equal(out->entry.pos.index, index);
    return 0;
}

static struct source *source_new(void)
{
    struct source *s = kv_mem_zalloc(sizeof *s);

    assert_non_null(s);
    s->base = (struct log_source){source_frame, source_entry};
    arena_init(&s->arena, 4096, 0);
    assert_int_equal(log_index_open(&s->index, GROUPS), 0);
    return s;
}

static void source_free(struct source *s)
{
    log_scan_close(&s->scan);
    log_index_close(&s->index);
    arena_close(&s->arena);
    kv_mem_free(s);
}

/* Adds a frame with the current head and entries [first, last]. */
static uint8_t *frame_add(struct source *s, group_id group, raft_index first,
                          raft_index last)
{
    uint8_t *at = arena_zalloc(&s->arena, 2048);
    struct frame f = {
        .number = ++s->count, .groups = 1, .items = (uint32_t)(last + 1 - first)};

    assert_non_null(at);
    f.bytes = (uint32_t)frame_records(&f);
    kv_put_u32le(at + FRAME_HEAD_BYTES, group);
    meta_log_encode(group, &s->head, at + FRAME_HEAD_BYTES + 4);
    f.heads_hash = s->heads_hash = log_head_hash(at + FRAME_HEAD_BYTES + 4);
    for (uint32_t i = 0; i < f.items; i++) {
        struct kv_bytes record = s->history.records[first + i];
        const struct frame_item item = {group, first + i, f.bytes,
                                        (uint32_t)record.len};

        memcpy(at + f.bytes, record.data, record.len);
        frame_item_put(at, &f, i, &item);
        f.bytes += item.bytes;
    }
    frame_seal(at, &f, NONCE);
    return s->frames[s->count] = at;
}

/* Builds frames from a script with one word per commit. "b24": entries 2 to 4 of term
 * b; ".": only the head. Suffixes: "h2", committed up to 2; "c1", compacted up to 1.
 * Prefixes: "!", unreadable; "?", heads and directory damaged; "_", a lost write, which
 * leaves the previous frame as the remains of a torn commit in its place. */
static void script_run(struct source *s, const char *p)
{
    for (; *p != 0; p += *p == ' ') {
        const char *fate = strchr("!?_", *p) != NULL ? p++ : "";
        raft_index first = 1, last = 0;
        uint8_t *at;

        if (*p != '.') {
            first = (raft_index)(p[1] - '0');
            last = (raft_index)(p[2] - '0');
            s->head.term = (raft_term)(*p - 'a') + 1;
            history_make(&s->history, &s->arena, s->head.term, first, last, 5);
            s->head.last = s->history.metas[last];
        }
        for (p += *p == '.' ? 1 : 3; *p == 'h' || *p == 'c'; p += 2) {
            s->head.commit_hint = (raft_index)(p[1] - '0');
            if (*p == 'c') {
                s->head.base = history_base(&s->history, s->head.commit_hint);
            }
        }
        if (*fate == '_') {
            s->remains = s->count;
            continue;
        }
        at = frame_add(s, GROUP, first, last);
        at[FRAME_HEAD_BYTES + 20] ^= *fate == '?';
        s->frames[s->count] = *fate == '!' ? NULL : at;
    }
}

static void frames_scan(struct source *s)
{
    const char *reason = "";

    for (uint64_t place = 1; place <= s->count; place++) {
        assert_int_equal(place == s->remains
                             ? log_scan_remains(&s->scan, place, &reason)
                             : log_scan_frame(&s->scan, place, &reason),
                         0);
        assert_int_equal(s->scan.number, place);
    }
    assert_string_equal(reason, "");
}

/* For each entry up to the last: its frame; L: lost; R: a row; -: compacted. */
static const char *places_text(struct source *s)
{
    static char text[HISTORY_ENTRIES];
    struct log_state head;
    struct log_place place;

    memset(text, 0, sizeof text);
    (void)log_index_head(&s->index, GROUP, &head);
    for (raft_index i = 1; i <= head.last.pos.index; i++) {
        (void)log_index_get(&s->index, GROUP, i, i + 1, &head, &place);
        text[i - 1] = (char)(i <= head.base.pos.index   ? '-'
                             : place.commit == LOG_LOST ? 'L'
                             : place.commit == LOG_ROW  ? 'R'
                                                        : '0' + place.commit);
    }
    return text;
}

static void an_entry_is_kept_if_nothing_can_have_replaced_it(void **state)
{
    static const struct {
        const char *script, *places;
        bool is_last_bad;
    } rows[] = {
        {"", "", false},
        {"!.", "", true},
        {"a13 a45", "11122", false},
        {"a13 b24", "1222", false},
        {"a15 b22", "12", false},
        {"a13 a45c2", "--122", false},
        {"a13 !a44", "111", true},
        {"a13 !a44 a55", "LLLL3", false},
        {"a13 ?a44 a55", "LLLL3", false},
        {"a13h2 !a44 a55", "11LL3", false},
        {"a13h3 !a44 a55", "111L3", false},
        {"a13 !a44 a55c1", "-LLL3", false},
        {"a13 !. a44", "1113", false},
        {"a13 !. .", "111", false},
        {"a13h1 !b23 b44", "1LL3", false},
        {"a13 !b33 .", "LLL", false},
        {"a12 !b22 b34", "LL33", false},
        {"!a12 a33", "LL2", false},
        {"a11 !. a23h2 !a44 a55", "13LL5", false},
        {"a11 !b11 b23h2 !b44 b55", "L3LL5", false},
        {"a11 !. a22 !. a33 !.", "135", true},
        {"a12h1 a33 _b23 b44", "1LL3", false},
        {"a12h1 a33 _. a44", "1123", false},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct source *s = source_new();
        const char *reason = "";

        script_run(s, rows[i].script);
        assert_int_equal(log_scan_open(&s->scan, &s->index, &s->base, 0), 0);
        frames_scan(s);
        assert_int_equal(log_scan_is_last_bad(&s->scan), rows[i].is_last_bad);
        assert_int_equal(log_scan_end(&s->scan, &reason), 0);
        if (strcmp(places_text(s), rows[i].places) != 0) {
            fail_msg("%s: %s", rows[i].script, places_text(s));
        }
        assert_int_equal(s->index.number, s->count);
        log_index_check(&s->index);
        source_free(s);
    }
}

static void a_missing_head_fails_the_scan(void **state)
{
    struct source *s = source_new();
    const char *reason = "";

    (void)state;
    script_run(s, "a13 ?b44");
    assert_int_equal(log_scan_open(&s->scan, &s->index, &s->base, 0), 0);
    frames_scan(s);
    assert_true(log_scan_is_last_bad(&s->scan));
    assert_int_equal(log_scan_end(&s->scan, &reason), KV_EDAMAGED);
    assert_string_equal(reason,
                        "a damaged commit may have lost a group's term or vote");
    source_free(s);
}

/* LMDB has the heads of commit 2; frames up to it contribute only entries. */
static void older_frames_do_not_revert_heads(void **state)
{
    (void)state;
    for (uint64_t frames = 1; frames <= 3; frames++) {
        struct source *s = source_new();
        struct log_head head = {.group = GROUP};
        const char *reason = "";

        script_run(s, "a12 a33");
        s->head.vote = 4; /* Recorded only in LMDB. */
        (void)frame_add(s, GROUP, 1, 0);
        head.state = s->head;
        head.hash = s->heads_hash;
        s->count = KV_MIN(frames, (uint64_t)2);
        s->head.vote = 5;
        script_run(s, frames == 3 ? "a44" : "");
        assert_int_equal(log_scan_open(&s->scan, &s->index, &s->base, 2), 0);
        log_scan_head(&s->scan, &head);
        s->scan.promised = head.hash;
        frames_scan(s);
        assert_int_equal(log_scan_end(&s->scan, &reason), 0);
        assert_string_equal(places_text(s), frames == 1   ? "11R"
                                            : frames == 2 ? "112"
                                                          : "1123");
        assert_int_equal(s->index.groups[GROUP].head.vote, frames == 3 ? 5 : 4);
        assert_int_equal(s->index.number, KV_MAX(frames, (uint64_t)2));
        source_free(s);
    }
}

static void too_many_groups_are_reported(void **state)
{
    struct source *s = source_new();
    const char *reason = "";

    (void)state;
    (void)frame_add(s, GROUPS, 1, 0);
    assert_int_equal(log_scan_open(&s->scan, &s->index, &s->base, 0), 0);
    assert_int_equal(log_scan_frame(&s->scan, 1, &reason), KV_EFORMAT);
    assert_string_equal(reason,
                        "the log has more groups than this version of kvd supports");
    source_free(s);
}

static void an_identity_of_any_size_is_part_of_the_sum(void **state)
{
    static const size_t sizes[] = {1, META_IDENTITY_BYTES_MAX, 40};
    uint8_t record[META_IDENTITY_BYTES_MAX + 1], copy[META_IDENTITY_BYTES_MAX];
    struct source *s = source_new();
    const char *reason = "";

    (void)state;
    assert_int_equal(log_scan_open(&s->scan, &s->index, &s->base, 0), 0);
    for (size_t i = 0; i < KV_ARRAY_COUNT(sizes); i++) {
        memset(record, 'a' + (int)i, sizeof record);
        log_scan_identity(&s->scan, kv_bytes(record, sizes[i]));
        log_scan_identity(&s->scan, kv_bytes(record, 0));
        log_scan_identity(&s->scan, kv_bytes(record, sizeof record));
        s->scan.promised = kv_hash64(record, sizes[i]);
        assert_int_equal(log_scan_end(&s->scan, &reason), 0);
        assert_int_equal(log_index_identity(&s->index, copy), sizes[i]);
        assert_memory_equal(copy, record, sizes[i]);
        log_index_check(&s->index);
    }
    source_free(s);
}

static void the_first_of_many_frames_is_not_forgotten(void **state)
{
    struct source *s = source_new();
    const char *reason = "";

    (void)state;
    script_run(s, "a12");
    while (s->count < FRAMES_MAX) {
        script_run(s, ".");
    }
    assert_int_equal(log_scan_open(&s->scan, &s->index, &s->base, 0), 0);
    frames_scan(s);
    assert_in_range(s->scan.frames_cap, FRAMES_MAX, 2 * FRAMES_MAX);
    assert_int_equal(log_scan_end(&s->scan, &reason), 0);
    assert_string_equal(places_text(s), "11");
    source_free(s);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_entry_is_kept_if_nothing_can_have_replaced_it),
        cmocka_unit_test(a_missing_head_fails_the_scan),
        cmocka_unit_test(older_frames_do_not_revert_heads),
        cmocka_unit_test(too_many_groups_are_reported),
        cmocka_unit_test(an_identity_of_any_size_is_part_of_the_sum),
        cmocka_unit_test(the_first_of_many_frames_is_not_forgotten),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("storage/log_scan", tests, NULL, NULL);
}
