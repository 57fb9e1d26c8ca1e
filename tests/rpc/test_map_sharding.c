/* tests/rpc/test_map_sharding.c - the rules and the encoding of resharding jobs. */
#include "tests/rpc/spoil.h"

#include "common/base/err.h"
#include "rpc/feature_level.h"
#include "rpc/map.h"
#include "rpc/pack.h"
#include "storage/store.h"

struct fixture {
    struct map m, got;
    struct arena scratch;
    struct buf b, other;
};

static int set_up(void **state)
{
    struct fixture *f = calloc(1, sizeof *f);

    assert_non_null(f);
    arena_init(&f->scratch, 256 * 1024, 0);
    buf_init(&f->b, 1 << 20);
    buf_init(&f->other, 1 << 20);
    *state = f;
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;

    arena_close(&f->scratch);
    buf_close(&f->b);
    buf_close(&f->other);
    free(f);
    return 0;
}

static void group_append(struct map *m, uint16_t id, enum map_group_state state)
{
    m->groups[m->groups_count++] = (struct map_group){
        .id = id, .bootstrap_nodes_count = 1, .bootstrap_nodes = {1}, .state = state};
}

/* The groups 1 to `groups` and `meta`, in a cluster that has never resharded. */
static struct map *plain(struct fixture *f, uint16_t groups, uint32_t vnodes)
{
    struct map *m = &f->m;

    map_init(m, 1);
    m->level = LEVEL_RESHARD;
    m->epoch = 20;
    m->next = 2;
    m->copies = 1;
    m->vnodes = vnodes;
    for (uint16_t id = MAP_GROUP_META; id <= groups; id++) {
        group_append(m, id, MAP_GROUP_ACTIVE);
    }
    assert_int_equal(map_derive_slots(m, &f->scratch), 0);
    return m;
}

/* Group 3 is retired. Slot 9 moves from group 2, which leaves, to group 4. */
static struct map *moving(struct fixture *f)
{
    struct map *m = plain(f, 2, 1);

    group_append(m, 4, MAP_GROUP_JOINING);
    m->last_group = 4;
    m->layout = m->groups[1].version = 17;
    m->groups[1].handoff = (struct raft_pos){100, 3};
    m->groups[2].state = MAP_GROUP_LEAVING;
    m->has_added = true;
    m->job = MAP_JOB_RUNNING;
    m->move = (struct map_move){.id = 20, .from = 2, .to = 4, .slots = {0, 2}};
    m->slots[9] = 2;
    m->slots[KV_SLOTS - 1] = 4;
    assert_int_equal(map_validate(m, NULL), 0);
    return m;
}

static int decode(struct fixture *f, const struct buf *b)
{
    assert_int_equal(b->error, 0);
    arena_reset(&f->scratch);
    return map_decode(buf_bytes(b), &f->scratch, &f->got);
}

static int encode_and_decode(struct fixture *f)
{
    buf_reset(&f->b);
    map_encode(&f->b, &f->m);
    return decode(f, &f->b);
}

static void assert_sharding_equal(const struct map *a, const struct map *b)
{
    assert_true(a->last_group == b->last_group && a->layout == b->layout);
    assert_true(a->has_added == b->has_added && a->job == b->job);
    assert_true(a->move.id == b->move.id && a->move.phase == b->move.phase);
    assert_true(a->move.from == b->move.from && a->move.to == b->move.to);
    assert_true(a->move.is_unsettled == b->move.is_unsettled);
    assert_true(memcmp(a->move.slots, b->move.slots, sizeof a->move.slots) == 0);
    assert_true(memcmp(a->slots, b->slots, sizeof a->slots) == 0);
    assert_int_equal(a->groups_count, b->groups_count);
    for (uint32_t i = 0; i < a->groups_count; i++) {
        const struct map_group *g = &a->groups[i], *h = &b->groups[i];

        assert_true(g->state == h->state && g->version == h->version);
        assert_true(g->handoff.index == h->handoff.index);
        assert_true(g->handoff.term == h->handoff.term);
    }
}

/* Both as nodes store it and as clients receive it. */
static void assert_round_trip(struct fixture *f)
{
    assert_int_equal(encode_and_decode(f), 0);
    assert_sharding_equal(&f->got, &f->m);
    buf_reset(&f->other);
    pack_map(&f->other, MAP_FIELDS_COUNT + 1);
    pack_str(&f->other, "sharding"); /* It may precede the groups. */
    map_sharding_encode(&f->other, &f->m);
    map_encode_fields(&f->other, &f->m);
    assert_int_equal(map_decode_reply(buf_bytes(&f->other), &f->scratch, &f->got), 0);
    assert_sharding_equal(&f->got, &f->m);
}

static void round_trips_before_during_and_after_a_job(void **state)
{
    struct fixture *f = *state;
    struct map *m = plain(f, 2, 1);

    assert_round_trip(f);
    assert_int_equal(map_last_group(m), 2);
    m = moving(f);
    assert_round_trip(f);
    m->job = MAP_JOB_CANCELED;
    m->move.phase = MAP_MOVE_SWITCHED;
    m->move.is_unsettled = true;
    m->slots[9] = 4;
    assert_round_trip(f);
    m->move = (struct map_move){0};
    assert_round_trip(f);

    m->job = MAP_JOB_NONE;
    m->groups[2].state = MAP_GROUP_ACTIVE;
    m->groups_count = 3;
    assert_int_equal(map_derive_slots(m, &f->scratch), 0);
    assert_round_trip(f);
    assert_true(f->b.len < 1000); /* The slot table is derived again. */
    assert_int_equal(map_last_group(&f->got), 4);
    for (uint32_t id = 0; id <= 5; id++) {
        assert_int_equal(map_group_is_retired(&f->got, id), id == 3 || id == 4);
    }
}

static void assert_refused(struct fixture *f, const char *reason)
{
    const char *why = "";

    assert_int_equal(map_validate(&f->m, &why), KV_EINVAL);
    if (strstr(why, reason) == NULL) {
        fail_msg("refused with \"%s\" instead of \"%s\"", why, reason);
    }
}

static void each_rule_is_checked(void **state)
{
    struct fixture *f = *state;

    moving(f)->level = LEVEL_RESHARD - 1;
    assert_refused(f, "higher level");
    moving(f)->last_group = 0;
    assert_refused(f, "a job needs last_group");
    moving(f)->last_group = 3;
    assert_refused(f, "above the highest");
    moving(f)->layout = 16;
    assert_refused(f, "above the highest");
    moving(f)->last_group = KV_GROUPS_MAX;
    assert_refused(f, "1 to 1023 groups");
    moving(f)->groups[1].state = MAP_GROUP_LEAVING;
    f->m.groups[3].state = MAP_GROUP_LEAVING;
    assert_refused(f, "1 to 1023 groups");
    moving(f)->job = MAP_JOB_NONE;
    assert_refused(f, "join or leave only during a job");
    f->m.groups[2].state = f->m.groups[3].state = MAP_GROUP_ACTIVE;
    assert_refused(f, "move only during a job");
    moving(f)->move.id = 21;
    assert_refused(f, "a move needs");
    moving(f)->move.to = 2;
    assert_refused(f, "a move needs");
    moving(f)->move.to = 3;
    assert_refused(f, "a move needs");
    moving(f)->move.from = 3;
    assert_refused(f, "a move needs");
    moving(f)->slots[KV_SLOTS - 1] = 3;
    assert_refused(f, "a slot needs");
    moving(f)->slots[0] = MAP_GROUP_META;
    assert_refused(f, "a slot needs");
    moving(f)->slots[9] = 4;
    assert_refused(f, "belongs to another group");
    moving(f)->move.phase = MAP_MOVE_SWITCHED;
    assert_refused(f, "belongs to another group");
    assert_int_equal(encode_and_decode(f), KV_EPROTO);
}

/* Returns the first occurrence of `text` in the encoded map. */
static uint8_t *find(struct fixture *f, const char *text)
{
    size_t at = 0, len = strlen(text);

    for (; memcmp(f->b.data + at, text, len) != 0; at++) {
        assert_true(at + len < f->b.len);
    }
    return f->b.data + at;
}

static void refuses_wrong_types_and_unknown_states(void **state)
{
    struct fixture *f = *state;
    char field[SPOIL_FIELD_BYTES];

    moving(f)->job = MAP_JOBS_COUNT;
    assert_int_equal(encode_and_decode(f), KV_EPROTO);
    moving(f)->groups[1].state = MAP_GROUP_STATES_COUNT;
    assert_int_equal(encode_and_decode(f), KV_EPROTO);
    moving(f)->move.phase = MAP_MOVE_PHASES_COUNT;
    assert_int_equal(encode_and_decode(f), KV_EPROTO);

    (void)moving(f);
    assert_int_equal(encode_and_decode(f), 0);
    for (uint32_t n = 0; spoil(buf_bytes(&f->b), n, &f->other, field); n++) {
        assert_int_equal(decode(f, &f->other), KV_EPROTO);
    }
}

static void refuses_missing_keys_and_wrong_lengths(void **state)
{
    static const char *const keys[] = {"last_group", "layout", "added",
                                       "job",        "slots",  "move"};
    struct fixture *f = *state;

    (void)moving(f);
    for (size_t i = 0; i < KV_ARRAY_COUNT(keys); i++) {
        assert_int_equal(encode_and_decode(f), 0);
        *find(f, keys[i]) = 'X';
        assert_int_equal(decode(f, &f->b), KV_EPROTO);
    }
    assert_int_equal(encode_and_decode(f), 0);
    find(f, "move")[5] = 0; /* Its id. */
    assert_int_equal(decode(f, &f->b), KV_EPROTO);

    assert_int_equal(encode_and_decode(f), 0);
    f->b.data[f->b.len - MAP_SLOTS_BYTES - 1]++; /* The bitmap ends the map. */
    pack_nil(&f->b);
    assert_int_equal(decode(f, &f->b), KV_EPROTO);

    buf_reset(&f->other);
    pack_map(&f->other, MAP_FIELDS_COUNT + 1);
    map_encode_fields(&f->other, &f->m);
    pack_str(&f->other, "sharding");
    group_append(&f->m, 5, MAP_GROUP_ACTIVE);
    map_sharding_encode(&f->other, &f->m);
    assert_int_equal(map_decode_reply(buf_bytes(&f->other), &f->scratch, &f->got),
                     KV_EPROTO);
}

static void only_clients_accept_further_keys(void **state)
{
    static const char *const keys[] = {"layout", "future"};
    struct fixture *f = *state;

    (void)moving(f);
    for (size_t i = 0; i < KV_ARRAY_COUNT(keys); i++) {
        assert_int_equal(encode_and_decode(f), 0);
        find(f, "sharding")[8]++;
        pack_str(&f->b, keys[i]);
        pack_uint(&f->b, 17);
        assert_int_equal(decode(f, &f->b), KV_EPROTO);
    }
    buf_reset(&f->b);
    pack_map(&f->b, MAP_FIELDS_COUNT + 1);
    map_encode_fields(&f->b, &f->m);
    pack_str(&f->b, "sharding");
    map_sharding_encode(&f->b, &f->m);
    find(f, "sharding")[8]++;
    pack_str(&f->b, "future");
    pack_uint(&f->b, 17);
    assert_int_equal(map_decode_reply(buf_bytes(&f->b), &f->scratch, &f->got), 0);
    assert_sharding_equal(&f->got, &f->m);
}

/* The ring is part of the format, so these figures never change. */
static void a_job_moves_only_the_slots_that_the_ring_reassigns(void **state)
{
    static const struct {
        uint16_t from, to;
        uint32_t slots, moves;
    } rows[] = {{8, 8, 0, 0}, {8, 9, 1696, 8}, {8, 16, 8121, 64}, {9, 8, 1696, 8}};
    struct fixture *f = *state;

    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct map *m = plain(f, rows[i].from, 512);
        uint32_t owned = 0, outgoing = 0;
        const struct map_work *w;

        for (uint16_t id = rows[i].from; id < rows[i].to; id++) {
            group_append(m, id + 1, MAP_GROUP_JOINING);
        }
        for (uint16_t id = rows[i].from; id > rows[i].to; id--) {
            m->groups[id].state = MAP_GROUP_LEAVING;
        }
        w = map_work_left(m, &f->scratch);
        assert_non_null(w);
        assert_int_equal(w->slots, rows[i].slots);
        assert_int_equal(w->moves, rows[i].moves);
        for (uint32_t id = 0; id < KV_GROUPS_MAX; id++) {
            owned += w->owned[id];
            outgoing += w->outgoing[id];
        }
        assert_int_equal(owned, KV_SLOTS);
        assert_int_equal(outgoing, w->slots);
        for (uint32_t s = 0; s < KV_SLOTS; s++) { /* None between groups that stay. */
            if (m->slots[s] != w->target[s]) {
                assert_true(KV_MAX(m->slots[s], w->target[s]) > 8);
            }
        }
        memcpy(m->slots, w->target, sizeof m->slots);
        assert_int_equal(map_work_left(m, &f->scratch)->moves, 0);
    }
}

static void the_largest_map_fits_a_note_and_a_row(void **state)
{
    struct fixture *f = *state;
    struct map *m = moving(f);

    m->cluster = m->epoch = m->layout = m->closed = m->move.id = UINT64_MAX;
    m->next = m->last_node = m->heal_ms = UINT32_MAX;
    memset(m->notes_ms, 0xff, sizeof m->notes_ms);
    m->nodes_count = KV_NODES_MAX;
    for (uint32_t i = 0; i < KV_NODES_MAX; i++) {
        struct map_node *n = &m->nodes[i];

        n->id = n->meta = UINT32_MAX - KV_NODES_MAX + i;
        n->gone = n->meta - KV_NODES_MAX;
        n->client_port = n->peer_port = n->http_port = UINT16_MAX;
        n->incarnation = UINT64_MAX;
        memset(n->host, 'h', KV_HOST_BYTES_MAX);
        memset(n->zone, 'z', KV_ZONE_BYTES_MAX);
    }
    m->groups_count = KV_GROUPS_MAX;
    m->last_group = KV_GROUPS_MAX - 1;
    for (uint32_t i = 0; i < KV_GROUPS_MAX; i++) {
        struct map_group *g = &m->groups[i];

        g->id = (uint16_t)i;
        g->since = g->version = g->handoff.index = g->handoff.term = UINT64_MAX;
        g->replicas_count = g->bootstrap_nodes_count = KV_REPLICAS_MAX;
        for (uint32_t k = 0; k < KV_REPLICAS_MAX; k++) {
            g->replicas[k] = (struct map_replica){m->nodes[k].meta, m->nodes[k].id};
            g->bootstrap_nodes[k] = m->nodes[k].meta;
        }
    }
    assert_round_trip(f);
    print_message("%zu bytes\n", f->b.len);
    assert_true(f->b.len <= STORE_NOTE_BYTES_MAX);
    assert_true(f->b.len <= KV_VALUE_BYTES_MAX);
}

static const struct CMUnitTest tests[] = {
#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
    TEST(round_trips_before_during_and_after_a_job),
    TEST(each_rule_is_checked),
    TEST(refuses_wrong_types_and_unknown_states),
    TEST(refuses_missing_keys_and_wrong_lengths),
    TEST(only_clients_accept_further_keys),
    TEST(a_job_moves_only_the_slots_that_the_ring_reassigns),
    TEST(the_largest_map_fits_a_note_and_a_row),
};

TEST_MAIN("rpc/map_sharding", tests)
