/* tests/server/recovery/test_rescue_report.c - kvd --report with mock logs. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include <stdio.h>
#include <string.h>

#include "common/base/err.h"
#include "raft/record.h"
#include "rpc/feature_level.h"
#include "server/apply/move_step.h"
#include "server/recovery/rescue_report.h"
#include "server/cluster/cluster_map.h"
#include "server/recovery/rescue.h"
#include "tests/lib/node_net.h"

enum {
    LAST = KV_GROUPS_MAX - 1,
};

static struct net *net;
static struct store *store;
static const struct store_ops *real;
static struct store_ops ops;
static struct map map;
static char text[16384];
/* Group LAST has its state at entry 40 and its log up to 43. */
static struct {
    int log_rc, state_rc, entry_rc; /* The last is that of entry 43. */
    uint64_t commit, rows;
    uint32_t voters;
    uint32_t further; /* Entries after 43, each of another term. */
} last;

static int log_load(struct store *s, group_id group, struct log_state *out)
{
    if (group != LAST) {
        return real->log_load(s, group, out);
    }
    *out = (struct log_state){
        .term = 9 + last.further,
        .commit_hint = last.commit,
        .last = {.pos = {.index = 43 + last.further, .term = 8 + last.further},
                 .hash = 0xee,
                 .time_ms = 55}};
    return last.log_rc;
}

static int state_load(struct store *s, group_id group, struct state_meta *out)
{
    if (group != LAST) {
        return real->state_load(s, group, out);
    }
    *out = (struct state_meta){.rows_count = last.rows,
                               .applied = {.pos = {.index = 40, .term = 6}},
                               .config = {.voters = {11, 12, 13},
                                          .voters_count = last.voters,
                                          .voters_old = {14, 15},
                                          .voters_old_count = 2,
                                          .w = 3,
                                          .w_old = 2}};
    return last.state_rc;
}

static int log_meta(struct store *s, group_id group, raft_index index,
                    struct raft_meta *out)
{
    if (group != LAST) {
        return real->log_meta(s, group, index, out);
    }
    assert_in_range(index, 41, 43);
    *out = (struct raft_meta){.pos = {.index = index, .term = 7},
                              .hash = index + 0x100,
                              .time_ms = index + 1000,
                              .type = RAFT_ENTRY_COMMAND};
    return index == 43 ? last.entry_rc : 0;
}

/* The entries 41 to 43 of group LAST; 43 has the next term. */
static struct command commands[3];

static int log_read(struct store *s, group_id group, raft_index begin, raft_index end,
                    size_t bytes_max, struct arena *arena,
                    struct kv_bytes **out_records, uint32_t *out_count)
{
    static uint8_t payload[4096], bytes[8192];
    static struct kv_bytes record;
    struct raft_entry e = {.pos = {begin, begin < 43 ? 7 : begin - 35},
                           .type = RAFT_ENTRY_NOOP};

    if (group != LAST) {
        return real->log_read(s, group, begin, end, bytes_max, arena, out_records,
                              out_count);
    }
    if (begin <= 43 && commands[begin - 41].kind != 0) {
        command_encode(&commands[begin - 41], payload);
        e.type = RAFT_ENTRY_COMMAND;
        e.payload = kv_bytes(payload, command_bytes(&commands[begin - 41]));
    }
    raft_record_encode(&e, bytes);
    record = kv_bytes(bytes, raft_record_bytes(e.payload.len));
    *out_records = &record;
    *out_count = 1;
    return 0;
}

static int row_get(struct store *s, group_id group, uint8_t kind, struct kv_bytes key,
                   struct arena *arena, struct row *out)
{
    return group == LAST ? KV_ENOTFOUND
                         : real->state_get(s, group, kind, key, arena, out);
}

static int setup(void **state)
{
    (void)state;
    net = net_ready(3, 2);
    net_run_ms(net, 1000);
    map = net->nodes[2].node->map;
    net_kill(net, 2);
    store = mem_store_base(net->nodes[2].store);
    real = store->ops;
    ops = *real;
    ops.log_load = log_load;
    ops.state_load = state_load;
    ops.log_meta = log_meta;
    ops.log_read = log_read;
    ops.state_get = row_get;
    store->ops = &ops;
    memset(commands, 0, sizeof commands);
    memset(&last, 0, sizeof last);
    last.voters = 3;
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    store->ops = real;
    net_free(net);
    return 0;
}

/* With ' for ". */
static int print(size_t bytes_max)
{
    struct buf b;
    int rc;

    buf_init(&b, bytes_max);
    rc = rescue_report_print(store, &b);
    for (size_t i = 0; i < b.len; i++) {
        text[i] = b.data[i] == '"' ? '\'' : (char)b.data[i];
    }
    text[b.len] = '\0';
    buf_close(&b);
    return rc;
}

static uint32_t slots_count(uint32_t group)
{
    uint32_t count = 0;

    for (uint32_t slot = 0; slot < KV_SLOTS; slot++) {
        count += map.slots[slot] == group;
    }
    return count;
}

static void reports_the_identity_and_map_of_the_directory(void **state)
{
    struct store_identity id;
    struct buf encoded;
    char want[sizeof text];
    FILE *to = fmemopen(want, sizeof want, "w");

    (void)state;
    assert_int_equal(real->identity_load(store, &id), 0);
    fprintf(
        to,
        "{'kvd':'report','v':2,'cluster':'%016llx','node':2,'incarnation':'%016llx',"
        "'epoch':%u,'nodes':[",
        (unsigned long long)id.cluster, (unsigned long long)id.incarnation,
        (unsigned)map.epoch);
    for (uint32_t i = 1; i <= 3; i++) {
        fprintf(to, "[%u,'%016llx']%s", i,
                (unsigned long long)rescue_incarnation(&map, &id, i),
                i < 3 ? "," : "],'groups':[{'id':0,'replicas':[[1,1],[2,2],[3,3]]}");
    }
    for (uint32_t i = 0; i < 2; i++) {
        const struct map_replica *r = map.groups[i].replicas;

        fprintf(to,
                ",{'id':%u,'replicas':[[%u,%u],[%u,%u],[%u,%u]],"
                "'slots':%u,'handoff':[0,0]}",
                i + 1, r[0].replica, r[0].node, r[1].replica, r[1].node, r[2].replica,
                r[2].node, slots_count(i + 1));
    }
    fputs(
        "],'min_client':12,'last_group':2,'resharded':false,'logs':[{'group':0,'term':",
        to);
    fclose(to);
    assert_int_equal(print(sizeof text - 1), 0);
    assert_memory_equal(text, want, strlen(want));
    assert_non_null(strstr(text, "'dropped':false,'rev':"));

    to = fmemopen(want, sizeof want, "w");
    buf_init(&encoded, sizeof text);
    map_encode(&encoded, &map);
    fputs("'map':'", to);
    for (size_t i = 0; i < encoded.len; i++) {
        fprintf(to, "%02x", encoded.data[i]);
    }
    fputs("'}\n", to);
    fclose(to);
    buf_close(&encoded);
    assert_string_equal(strstr(text, "'map'"), want);
    assert_int_not_equal(print(strlen(text) - 1), 0);
}

/* Stores a map in which node n has replica id 20 + n and directory id a0 + n. Node 1
 * has not joined yet, if the feature level can express that. */
static void map_note(uint32_t level, uint64_t epoch)
{
    struct buf encoded;

    map.level = level;
    map.epoch = epoch;
    map.next = 30;
    map.copies = level >= LEVEL_NODES ? 3 : 0;
    map.last_node = 3;
    for (uint32_t i = 0; i < 3; i++) {
        map.nodes[i].meta = 21 + i;
        map.nodes[i].incarnation = 0xa1 + i;
    }
    map.nodes[0].state = level >= LEVEL_NODES ? MAP_JOINING : MAP_HERE;
    map.groups_count = 1;
    map.groups[0] = (struct map_group){.id = 5,
                                       .replicas_count = 2,
                                       .replicas = {{22, 2}, {23, 3}},
                                       .bootstrap_nodes_count = 1,
                                       .bootstrap_nodes = {22}};
    buf_init(&encoded, sizeof text);
    map_encode(&encoded, &map);
    assert_int_equal(encoded.error, 0);
    assert_int_equal(real->note_save(store, CLUSTER_MAP_NOTE, buf_bytes(&encoded)), 0);
    buf_close(&encoded);
}

static void reports_the_map_of_each_feature_level(void **state)
{
    char first[128], want[512];
    uint64_t epoch = map.epoch;

    (void)state;
    snprintf(first, sizeof first, "[1,'%016llx'],[2,'%016llx'],[3,'%016llx']",
             (unsigned long long)map.nodes[0].incarnation,
             (unsigned long long)map.nodes[1].incarnation,
             (unsigned long long)map.nodes[2].incarnation);
    map_note(LEVEL_NEWEST, epoch); /* Not newer than the log's map, so ignored. */
    assert_int_equal(print(sizeof text - 1), 0);
    assert_non_null(strstr(text, first));
    for (uint32_t level = LEVEL_FIRST; level <= LEVEL_NEWEST; level++) {
        const char *nodes = "[2,'00000000000000a2'],[3,'00000000000000a3']";
        const char *meta = "[22,2],[23,3]";

        if (level == LEVEL_FIRST) {
            nodes = first;
            meta = "[1,1],[2,2],[3,3]";
        } else if (level == LEVEL_MEMBERS) {
            nodes = "[1,'00000000000000a1'],[2,'00000000000000a2'],"
                    "[3,'00000000000000a3']";
            meta = "[21,1],[22,2],[23,3]";
        }
        map_note(level, epoch + level);
        snprintf(want, sizeof want,
                 "'epoch':%u,'nodes':[%s],'groups':[{'id':0,'replicas':[%s]},"
                 "{'id':5,'replicas':[[22,2],[23,3]],'slots':16384,'handoff':[0,0]}],"
                 "'min_client':12,'last_group':5,'resharded':false,",
                 (unsigned)map.epoch, nodes, meta);
        assert_int_equal(print(sizeof text - 1), 0);
        assert_non_null(strstr(text, "'v':2,"));
        *strstr(text, "'logs'") = '\0';
        assert_string_equal(strstr(text, "'epoch'"), want);
    }
}

static void reports_the_readable_part_of_a_log(void **state)
{
    static const char whole[] = "43,7,'000000000000012b'],'time_ms':1043";
    static const char cut[] = "42,7,'000000000000012a'],'time_ms':1042";
    static const char unread[] = "43,8,'00000000000000ee'],'time_ms':55";
    static const struct {
        int state_rc, entry_rc;
        uint64_t commit, rows;
        const char *end, *flags;
    } rows[] = {
        {0, 0, 99, 0, whole, "false,'dropped':false"},
        {0, KV_EDAMAGED, 42, 0, cut, "false,'dropped':false"},
        {0, KV_EDAMAGED, 43, 0, cut, "true,'dropped':false"},
        {KV_EDAMAGED, 0, 0, 5, unread, "true,'dropped':false"},
        {KV_EDAMAGED, 0, 0, STATE_ROWS_DROPPED, unread, "false,'dropped':true"},
    };

    (void)state;
    map_note(LEVEL_NUMBERS, map.epoch + 1);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        char want[256];

        last.state_rc = rows[i].state_rc;
        last.entry_rc = rows[i].entry_rc;
        last.commit = rows[i].commit;
        last.rows = rows[i].rows;
        snprintf(
            want, sizeof want,
            "},{'group':1023,'term':9,'end':[%s,'w':3,'w_old':2,'voters':[11,12,13],"
            "'voters_old':[14,15],'damaged':%s,'rev':",
            rows[i].end, rows[i].flags);
        assert_int_equal(print(sizeof text - 1), 0);
        assert_non_null(strstr(text, want));
    }
}

static struct command step_command(enum move_verb verb, uint64_t number, struct buf *b)
{
    static const uint8_t slots[COMMAND_SLOTS_BYTES] = {1};

    buf_init(b, 4096);
    move_step_encode(b, &(struct move_step){.verb = verb,
                                            .move = 9,
                                            .peer = verb == MOVE_ACQUIRE,
                                            .number = number,
                                            .data = kv_bytes(slots, sizeof slots)});
    return (struct command){.kind = move_step_kind(verb), .step = buf_bytes(b)};
}

static void counts_the_jumps_of_unapplied_entries(void **state)
{
    static const uint8_t slots[COMMAND_SLOTS_BYTES];
    struct buf acquire, adopt;

    (void)state;
    commands[0] = (struct command){.kind = COMMAND_OWN_SLOTS,
                                   .rev_offset = 1000,
                                   .slots = kv_bytes(slots, sizeof slots)};
    assert_int_equal(print(sizeof text - 1), 0);
    assert_non_null(strstr(text, "'rev':1043,'terms':[[41,7],[43,8]]}],'map'"));
    commands[1] = step_command(MOVE_ACQUIRE, 5000000, &acquire);
    assert_int_equal(print(sizeof text - 1), 0);
    assert_non_null(strstr(text, "'rev':5065537,"));
    commands[2] = (struct command){.kind = COMMAND_RESCUE, .rev_least = 9000000};
    assert_int_equal(print(sizeof text - 1), 0);
    assert_non_null(strstr(text, "'rev':9000000,"));
    memset(commands, 0, sizeof commands);
    commands[0] = step_command(MOVE_ADOPT, 7000, &adopt);
    assert_int_equal(print(sizeof text - 1), 0);
    assert_non_null(strstr(text, "'rev':7043,"));
    buf_close(&acquire);
    buf_close(&adopt);
}

static void what_cannot_be_read_at_all_is_an_error(void **state)
{
    int *const calls[] = {&last.log_rc, &last.state_rc, &last.entry_rc};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(calls); i++) {
        *calls[i] = KV_EIO;
        assert_int_equal(print(sizeof text - 1), KV_EIO);
        assert_null(strstr(text, "'map'"));
        *calls[i] = 0;
    }
    last.state_rc = KV_EDAMAGED;
    last.voters = 1;
    assert_int_equal(print(sizeof text - 1), 0);
    last.voters = 0;
    assert_int_equal(print(sizeof text - 1), KV_EDAMAGED);
    store->ops = real;
    net_wipe(net, 2);
    store = mem_store_base(net->nodes[2].store);
    assert_int_equal(print(sizeof text - 1), KV_ENOTFOUND);
    assert_string_equal(text, "");
}

static void a_replica_without_a_state_is_reported_as_damaged(void **state)
{
    struct rescue_report_log log;
    struct log_state head;
    struct raft_base base;

    (void)state;
    store->ops = real;
    assert_int_equal(real->log_load(store, 1, &head), 0);
    base = (struct raft_base){head.last.pos, head.last.hash, head.last.time_ms};
    assert_int_equal(
        real->log_write(store, &(struct log_write){.group = 1, .reset_to = &base}, 1),
        0);
    mem_store_lose_state(net->nodes[2].store, 1);
    assert_int_equal(rescue_report_log_read(store, 1, &log), 0);
    assert_true(log.is_damaged);
    assert_false(log.is_dropped);
    assert_int_equal(log.end.pos.index, head.last.pos.index);
    assert_int_equal(log.config.voters_count, 0);
    assert_int_equal(print(sizeof text - 1), 0);
}

static void reports_only_the_latest_terms(void **state)
{
    struct rescue_report_tail tail;

    (void)state;
    last.further = REPORT_TERMS_MAX;
    assert_int_equal(rescue_report_tail_read(store, LAST, &tail), 0);
    assert_int_equal(tail.rev, 43 + REPORT_TERMS_MAX);
    assert_int_equal(tail.terms_count, REPORT_TERMS_MAX);
    for (uint32_t i = 0; i < REPORT_TERMS_MAX; i++) {
        assert_int_equal(tail.terms[i].index, 44 + i);
        assert_int_equal(tail.terms[i].term, 9 + i);
    }
}

#define T(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        T(reports_the_identity_and_map_of_the_directory),
        T(reports_the_map_of_each_feature_level),
        T(reports_the_readable_part_of_a_log),
        T(counts_the_jumps_of_unapplied_entries),
        T(what_cannot_be_read_at_all_is_an_error),
        T(a_replica_without_a_state_is_reported_as_damaged),
        T(reports_only_the_latest_terms),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/report", tests, NULL, NULL);
}
