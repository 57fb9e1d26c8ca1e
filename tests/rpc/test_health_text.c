/* tests/rpc/test_health_text.c - the node, text and remedy of each finding. */
#include "tests/rpc/diagnostics_sample.h"

#include "common/base/err.h"
#include "rpc/admin/health_internal.h"
#include "rpc/feature_level.h"
#include "rpc/map.h"

static struct arena arena;
static struct health health;
static char text[8192];

/* The findings with this id (NULL: all), a line each: "warn 2 what -> command". */
static const char *listed(const char *id)
{
    size_t len = 0;

    text[0] = '\0';
    for (uint32_t i = 0; i < health.count; i++) {
        const struct health_finding *f = &health.findings[i];

        if (id == NULL || strcmp(f->id, id) == 0) {
            len += (size_t)snprintf(text + len, sizeof text - len, "%s%s%s %u %s%s%s\n",
                                    id == NULL ? f->id : "", id == NULL ? ": " : "",
                                    health_severity_word(f->severity), f->node, f->what,
                                    f->command[0] != '\0' ? " -> " : "", f->command);
            assert_true(len < sizeof text);
        }
    }
    return text;
}

static const char *found(const char *id)
{
    arena_reset(&arena);
    assert_int_equal(health_check(&world.r, &arena, &health), 0);
    return listed(id);
}

static const char *found_without(uint32_t node)
{
    arena_reset(&arena);
    assert_int_equal(health_without(&world.r, node, &arena, &health), 0);
    return listed(NULL);
}

#define FINDS(id, lines) assert_string_equal(found(id), lines)

static int set_up(void **state)
{
    (void)state;
    arena_init(&arena, 64 * 1024, DIAG_ARENA_BYTES);
    world_make(3, 9, 3);
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    arena_close(&arena);
    return 0;
}

static void all_on_loopback(void)
{
    for (uint32_t i = 0; i < world.r.nodes_count; i++) {
        world.nodes[i].host = "127.0.0.1";
    }
}

static void names_the_groups_that_wait_for_a_restored_copy(void **state)
{
    (void)state;
    for (uint32_t id = 1; id <= 3; id++) {
        for (uint32_t group = 1; group <= 2; group++) {
            world_replica(id, group)->leader = 0;
            world_replica(id, group)->awaited_node = id == 3 ? 0 : 3;
        }
    }
    FINDS("newest-copy", ""); /* Node 3 can be elected. */
    world_replica(3, 1)->is_damaged = true;
    assert_non_null(strstr(found("newest-copy"), "bad 3 group 1 waits for the newest "
                                                 "restored copy, which was on node 3"));
    FINDS("damaged", "bad 3 node 3 has damaged data in group 1 -> follow the advice "
                     "for the newest restored copy\n");
    world_kill(3, 65000);
    assert_non_null(strstr(found("newest-copy"), "bad 3 groups 1 2 wait for"));
    world_replica(2, 1)->awaited_node = 0; /* Node 2 has received the copy. */
    assert_non_null(strstr(found("newest-copy"), "bad 3 group 2 waits for"));
}

static void lists_all_passed_checks(void **state)
{
    (void)state;
    world_diag(2)->disk_free_bytes = 58 * WORLD_GB;
    FINDS(NULL, "node-down: ok 0 3 nodes up\n"
                "link-down: ok 0 all running nodes are connected\n"
                "no-leader: ok 0 9 groups have a leader\n"
                "behind: ok 0 no replica is behind\n"
                "clocks: ok 0 clocks within 2 ms\n"
                "disk-full: ok 0 disks 42 % full\n"
                "certificate: ok 0 certificates valid for 341 days\n"
                "door-open: ok 0 authentication is required\n"
                "disk-slow: ok 0 no disk is slow\n"
                "file-system: ok 0 file systems are suitable\n"
                "damage-found: ok 0 no damage found\n"
                "open-files: ok 0 open file limits are sufficient\n"
                "swap: ok 0 no node is swapping\n"
                "backup: ok 0 the last backup is 24 h old\n"
                "drill: ok 0 the last drill is 9 days old\n"
                "versions: ok 0 version 0.2.0\n"
                "level: ok 0 feature level 7\n"
                "leaders-uneven: ok 0 leaders are balanced\n");
}

static void omits_checks_that_lack_data(void **state)
{
    (void)state;
    world_make(1, 1, 1);
    FINDS("node-down", "ok 0 1 node up\n");
    FINDS("no-leader", "ok 0 1 groups have a leader\n");
    FINDS("behind", "ok 0 no replica is behind\n");
    FINDS("level", "ok 0 feature level 7\n");
    FINDS("link-down", "");
    FINDS("clocks", "");
    FINDS("leaders-uneven", "");
    FINDS("one-machine", "");
    world_make(2, 1, 2);
    FINDS("link-down", "ok 0 all running nodes are connected\n");
    FINDS("clocks", "ok 0 clocks within 2 ms\n");
    FINDS("leaders-uneven", "ok 0 leaders are balanced\n");
    world_mute(2, DIAG_UNSUPPORTED);
    FINDS("link-down", "");
    world_mute(1, DIAG_UNSUPPORTED);
    world.r.keeps_notes = false;
    world.r.level = 0;
    FINDS(NULL, "node-down: ok 0 2 nodes up\n"
                "behind: ok 0 no replica is behind\n"
                "leaders-uneven: ok 0 leaders are balanced\n");
    world.r = (struct diag_report){.level = 7};
    FINDS(NULL, "node-down: ok 0 0 nodes up\n");
}

#define LOST(verb) \
    " -> start kvd on db2.example; if it is lost: kvctl node " verb " 2\n"

static void describes_a_silent_node_from_peer_reports(void **state)
{
    (void)state;
    world_make(5, 5, 5);
    world_mute(2, DIAG_NONE);
    FINDS("no-answer", "note 2 node 2 is connected to peers but did not answer in "
                       "time -> kvctl check\n");
    world_kill(2, 4999);
    FINDS("node-down", "note 2 node 2 is down for 4 s" LOST("replace"));
    world_kill(2, 5000);
    world_deafen(3, 2, 5000)->trouble = "the first\ttrouble ~\x7f";
    world_deafen(4, 2, 5000)->trouble = "another one";
    world.nodes[1].is_reader = true;
    FINDS("node-down",
          "warn 2 node 2 is down for 5 s: the first?trouble ~?" LOST("remove"));
    world.nodes[1].is_reader = false;
    /* An old kvd that has stopped cannot be restarted if its machine is lost. */
    world_deafen(3, 2, 5000)->trouble = DIAG_OUTDATED;
    FINDS("node-down", "warn 2 node 2 is down for 5 s: " DIAG_OUTDATED LOST("replace"));
    world_kill(2, 50000);
    world.nodes[1].state = MAP_AWAY;
    FINDS("node-down", "warn 2 node 2 is down for 50 s; its replicas were moved to "
                       "other nodes" LOST("remove"));
    world.nodes[1].state = MAP_JOINING;
    FINDS("node-awaited", "note 2 node 2 was added but has not joined yet -> start the "
                          "node, or run: kvctl node remove 2\n");
    assert_int_equal(health.down, 0);
    world.nodes[1].state = MAP_HERE;
    (void)world_deafen(3, 2, 9000);
    world_diag(3)->uptime_ms = 10000; /* It has never reached node 2. */
    FINDS("node-down", "warn 2 node 2 is down for 50 s" LOST("replace"));
    world_diag(3)->uptime_ms++;
    FINDS("node-down", "warn 2 node 2 is down for 9 s" LOST("replace"));
    for (uint32_t id = 1; id <= 5; id++) {
        world_diag(id)->uptime_ms = 700; /* No node has reached it. */
    }
    FINDS("node-down", "warn 2 node 2 is down for 50 s" LOST("replace"));
    for (uint32_t id = 1; id <= 5; id++) {
        world_diag(id)->peers_count = 0;
    }
    FINDS("node-down", "warn 2 node 2 is down" LOST("replace"));
    world_diag(4)->is_stopping = true;
    FINDS("stopping", "note 4 node 4 is stopping\n");
}

#define NETWORK " -> check the network and firewalls between their peer ports\n"

static const char *reach(uint32_t id)
{
    (void)found(NULL);
    return reach_text(&world.r, health.reach.nodes[id - 1], text);
}

static void tells_stopped_cut_off_and_unreachable_nodes_apart(void **state)
{
    (void)state;
    world_make(3, 3, 3);
    world_deafen(3, 1, 0)->is_indirect = true;
    assert_string_equal(reach(1), "up, indirect link to 3");
    (void)world_deafen(3, 1, REACH_SILENT_MS);
    (void)world_deafen(2, 3, REACH_SILENT_MS - 1);
    assert_string_equal(reach(3), "up, no link to 1");
    (void)world_deafen(2, 3, 9000);
    assert_string_equal(reach(3), "up, cut off from 1 2");
    FINDS("link-down",
          "warn 3 node 3 is cut off from nodes 1 2, which are running" NETWORK);
    world_diag(3)->uptime_ms = 100; /* It was silent because it was stopped. */
    assert_string_equal(reach(2), "up");

    world_kill(3, 9000);
    world.nodes[2].is_port_closed = false;
    assert_string_equal(reach(3), "down");
    FINDS("minority", "");
    /* The refusals that a minority sees may come from its own firewall. */
    world_kill(2, 9000);
    world.nodes[1].is_port_closed = false;
    world_replica(1, 1)->leader = 0;
    assert_string_equal(reach(3), "unreachable");
    assert_string_equal(health.findings[0].id, "minority");
    assert_non_null(strstr(health.verdict, "may still be serving"));
    world.nodes[2].is_port_closed = true;
    assert_string_equal(reach(3), "down");
    assert_non_null(strstr(health.verdict, "too few healthy nodes"));

    world_make(KV_NODES_MAX, 3, 3);
    for (uint32_t id = 1; id < KV_NODES_MAX; id++) {
        (void)world_deafen(id, KV_NODES_MAX, 9000);
    }
    assert_string_equal(reach(KV_NODES_MAX),
                        "up, cut off from 1 2 3 4 5 6 7 8 and 55 more");
}

static void each_broken_link_is_named_once(void **state)
{
    (void)state;
    world_make(5, 5, 5);
    (void)world_deafen(2, 1, 5000);
    (void)world_deafen(2, 4, 5000);
    (void)world_deafen(4, 2, 5000);
    (void)world_deafen(5, 4, 5000);
    FINDS("link-down", "warn 2 node 2 cannot reach nodes 1 4, which are running" NETWORK
                       "warn 5 node 5 cannot reach node 4, which is running" NETWORK);
    world_deafen(2, 1, 5000)->trouble = "first";
    world_deafen(2, 4, 5000)->trouble = "second";
    world_mute(4, DIAG_NONE); /* Its peers still reach it. */
    FINDS("link-down", "warn 2 node 2 cannot reach nodes 1 4, which are running: "
                       "first -> check the logs of both nodes\n"
                       "warn 5 node 5 cannot reach node 4, which is running" NETWORK);
    world_kill(4, 5000);
    FINDS("link-down", "warn 2 node 2 cannot reach node 1, which is running: first "
                       "-> check the logs of both nodes\n");
}

static void the_advice_depends_on_what_can_still_work(void **state)
{
    (void)state;
    world_make(3, 2, 3);
    world_kill(3, 9000);
    assert_non_null(strstr(found("node-down"), "kvctl node replace 3"));
    world_replica(1, 1)->is_damaged = true;
    assert_non_null(strstr(found("damaged"), "running replicas repair it"));
    world_kill(2, 9000);
    assert_null(strstr(found("node-down"), "kvctl node replace"));
    assert_null(strstr(found("node-down"), "rescue")); /* no-leader has that advice. */
    assert_non_null(strstr(found("damaged"), "no undamaged replica is running"));
}

static void a_group_without_a_leader_may_be_with_an_older_node(void **state)
{
    (void)state;
    world_replica(2, 4)->leader = 0;
    FINDS("no-leader", "bad 0 group 4 has no leader and cannot accept writes -> "
                       "kvctl status\n");
    world_kill(3, 9000); /* A majority is left, so no rescue is suggested. */
    world_replica(1, 4)->leader = world_replica(2, 4)->leader = 0;
    FINDS("no-leader", "bad 0 group 4 has no leader and cannot accept writes -> "
                       "kvctl status\n");
    world_make(3, 3, 1);
    world_kill(2, 9000);
    FINDS("no-leader",
          "bad 0 group 1 has no leader and cannot accept writes -> "
          "check the network, and start the nodes that are down; only on permanent "
          "quorum loss: kvctl help rescue\n");
    world_mute(3, DIAG_UNSUPPORTED);
    world_mute(1, DIAG_NONE); /* `meta` may be anywhere. */
    FINDS("no-leader",
          "bad 0 group 1 has no leader and cannot accept writes -> "
          "check the network, and start the nodes that are down; only on permanent "
          "quorum loss: kvctl help rescue\n");
    world_mute(2, DIAG_UNSUPPORTED);
    FINDS("no-leader", "");
}

#define CATCH_UP \
    " -> kvctl top; if the node does not catch up, check its disk and log\n"

static void lists_unhealthy_replicas_by_node(void **state)
{
    struct diag_replica *x;

    (void)state;
    world_make(5, 5, 5);
    x = world_replica(3, 1);
    x->is_unaged = true;
    x->applied -= 9999;
    world_diag(3)->uptime_ms = 30000;
    FINDS("behind", "ok 0 no replica is behind\n");
    x->applied--;
    FINDS("behind",
          "warn 3 node 3 is behind in group 1, by up to 10000 entries" CATCH_UP);
    x->applied = WORLD_INDEX - 70;
    world_diag(3)->uptime_ms++;
    world_replica(3, 4)->is_unaged = true;
    world_replica(3, 4)->applied -= 8;
    FINDS("behind",
          "warn 3 node 3 is behind in groups 1 4, by up to 70 entries" CATCH_UP);
    x->is_damaged = world_replica(3, 0)->is_damaged = true;
    x->is_rollback_suspected = true;
    FINDS("behind", "warn 3 node 3 is behind in group 4, by up to 8 entries" CATCH_UP);
    FINDS("damaged", "bad 3 node 3 has damaged data in groups meta 1 -> running "
                     "replicas repair it; check the node's log and test its disk\n");
    FINDS("doubtful",
          "warn 3 node 3: suspected rollback: its data directory was copied or "
          "restored, or changed by chmod, chown or relabeling without a clean stop; "
          "it cannot vote"
          " until it has reached all other nodes -> start all other nodes. The "
          "intact ones serve, and this node does not vote until the absent node "
          "returns or is replaced with kvctl node replace\n");
    world_make(3, 9, 3);
    world_replica(3, 1)->is_rollback_suspected = true;
    for (uint32_t id = 1; id <= 3; id++) {
        world_replica(id, 1)->leader = 0;
    }
    assert_non_null(strstr(found("doubtful"), "does not vote until"));
    world_kill(2, 60000);
    assert_non_null(strstr(found("doubtful"), "run kvd --trusted"));
    world_replica(1, 1)->has_conflict = world_replica(1, 1)->is_damaged = true;
    assert_non_null(strstr(found("conflict"), "run kvd --restored"));
    assert_non_null(strstr(found("doubtful"), "-> follow the advice for the conflict"));
    world_diag(3)->waiting = "its dry run; may keep more";
    assert_non_null(strstr(found("conflict"), "-> follow the advice for the waiting"));
    world_make(5, 5, 5);
    for (uint32_t id = 1; id <= 5; id++) {
        world_replica(id, 1)->voters.count = 4; /* Not node 1. */
    }
    world_replica(1, 1)->is_unaged = true;
    world_replica(1, 1)->applied -= 3;
    FINDS("behind", "ok 0 no replica is behind\n");
    world.nodes[0].is_reader = true;
    FINDS("behind", "warn 1 node 1 is behind in group 1, by up to 3 entries" CATCH_UP);
}

static void a_stop_waits_for_each_replica(void **state)
{
    static const uint32_t four[] = {4};

    (void)state;
    world_make(5, 5, 5);
    world_replica(4, 1)->applied -= 2;
    world_replica(4, 1)->age_ms = 5000;
    assert_string_equal(found_without(2), "");
    assert_int_equal(health.worst, HEALTH_OK);
    world_replica(4, 1)->age_ms++;
    assert_string_equal(found_without(2),
                        "behind: warn 4 node 4 is behind in group 1, by up "
                        "to 2 entries" CATCH_UP);
    assert_int_equal(health.worst, HEALTH_WARN);
    world_make(5, 5, 5);
    world_replica(2, 1)->uncounted = (struct diag_ids){four, 1};
    assert_string_equal(found_without(3),
                        "behind: warn 4 node 4 is behind in group 1, by up "
                        "to 0 entries" CATCH_UP);
    world_make(5, 5, 5);
    world_diag(4)->replicas_count--;
    assert_string_equal(found_without(3),
                        "behind: warn 4 node 4 is behind in group 4, by up "
                        "to 32000000000000 entries" CATCH_UP);
    world_make(3, 3, 1);
    assert_string_equal(found_without(3),
                        "needed: warn 3 group 2 would lose quorum without node 3 -> "
                        "kvctl status\n");
    world_make(3, 3, 3);
    world_mute(1, DIAG_UNSUPPORTED);
    assert_string_equal(found_without(3),
                        "needed: warn 3 cannot determine whether all groups stay "
                        "available without node 3 -> kvctl status\n");
    world_make(4, 1, 3);
    world_kill(4, 9000);
    world.nodes[3].state = MAP_JOINING; /* A note does not block a stop. */
    assert_string_equal(found_without(3), "");
    assert_int_equal(health.worst, HEALTH_OK);
}

static void suggests_commands_for_moves_and_restores(void **state)
{
    static const struct diag_move moves[] = {
        {.group = 2},
        {.group = 4, .state = "stuck", .why = "no room"},
        {.group = 5, .state = "voting"}};

    (void)state;
    world.r.moves = moves;
    world.r.moves_count = 3;
    world.r.is_restoring = true;
    FINDS("moving", "note 0 replicas of groups 2 5 are moving -> kvctl moves\n");
    FINDS("move-stuck", "warn 0 move r4 is stuck: no room -> kvctl moves\n");
    FINDS("restoring",
          "warn 0 the cluster is closed until its restore completes -> "
          "if no restore is running, start or resume it: kvctl restore FILE\n");
}

#define TAKES_3                                                                   \
    "note 0 no fault tolerance: it requires at least 3 replicas and W below the " \
    "replica count"

static void describes_the_remaining_fault_tolerance(void **state)
{
    (void)state;
    world_kill(3, 100);
    FINDS("no-spare", "warn 0 no fault tolerance left: one more failure can stop "
                      "group meta -> stop no node unless this command approves: "
                      "kvctl check --without NODE\n");
    world_diag(2)->is_stopping = true;
    FINDS("no-spare", "bad 0 group meta has too few healthy voters (down, "
                      "unreachable, behind, damaged, hung or full) -> kvctl status\n");
    world_make(2, 2, 2);
    FINDS("no-spare", TAKES_3 " -> kvctl help node\n");
    world_make(3, 2, 2);
    for (uint32_t i = 0; i < 3; i++) {
        world.nodes[i].zone = &"abc"[i];
    }
    FINDS("no-spare", TAKES_3 " -> kvctl help cluster\n");
    FINDS("no-spare-zone", "");
    world_make(5, 5, 5);
    for (uint32_t i = 0; i < 5; i++) {
        world.nodes[i].zone = &"abcde"[i];
    }
    FINDS("no-spare-zone", "ok 0 can lose 2 zones\n");
    world.nodes[0].zone = "e";
    FINDS("no-spare-zone", "ok 0 can lose 1 zone\n");
    world.nodes[1].zone = "e";
    FINDS("no-spare-zone", "note 0 no zone fault tolerance: one zone failure can stop "
                           "group meta -> kvctl ring\n");
}

#define SPACE " -> free or add disk space, or delete keys\n"
#define QUOTA " -> delete keys, or raise --quota-bytes and --map-bytes and restart\n"

static void names_the_fuller_of_disk_and_quota(void **state)
{
    struct diag *f = world_diag(2);

    (void)state;
    f->log_quota_bytes = 100;
    f->log_bytes = 80;
    FINDS("disk-full", "ok 0 disks 80 % full\n");
    f->log_bytes = 81;
    FINDS("disk-full", "warn 2 node 2 has used 81 % of its quota" QUOTA);
    f->disk_free_bytes = 19 * WORLD_GB;
    FINDS("disk-full", "warn 2 node 2: disk is 81 % full, 19 GB free" SPACE);
    f->is_full = true;
    FINDS("disk-full", "bad 2 node 2 is full and does not count toward quorums" SPACE);
    f->log_bytes = 500;
    f->is_reserve_gone = true;
    FINDS("disk-full",
          "bad 2 node 2 is full and does not count toward quorums; no reserve is left "
          "for deletes" QUOTA);
    f->is_full = f->is_reserve_gone = false;
    FINDS("disk-full", "warn 2 node 2 has used 100 % of its quota" QUOTA);
    f->log_quota_bytes = 0;
    all_on_loopback();
    f->disk_free_bytes = WORLD_GB;
    FINDS("disk-full", "note 2 node 2: disk is 99 % full, 1.0 GB free" SPACE);
    f->disk_free_bytes--;
    FINDS("disk-full", "warn 2 node 2: disk is 99 % full, 999 MB free" SPACE);
}

#define IOSTAT " -> check iostat -x 1; move the data directory to a faster disk\n"

static void a_slow_disk_names_the_groups_that_wait(void **state)
{
    (void)state;
    world_make(3, 2, 3);
    world_diag(1)->sync_p99_us = 50001; /* It leads `meta`, which has no writes. */
    world_diag(2)->sync_p99_us = 7000999;
    FINDS("disk-slow", "note 1 node 1: fsync takes 50 ms (p99)" IOSTAT
                       "note 2 node 2: fsync takes 7000 ms (p99); this delays "
                       "writes to group 1" IOSTAT);
}

static void explains_each_unsuitable_file_system(void **state)
{
    static const char *const all[] = {"nfs",   "cifs",    "ceph",  "9p", "tmpfs",
                                      "ramfs", "overlay", "btrfs", NULL};

    (void)state;
    world_make(9, 9, 3);
    for (uint32_t id = 1; id <= 9; id++) {
        world_diag(id)->fs = all[id - 1];
    }
    world_diag(8)->is_cow = true;
    FINDS("file-system", "warn 0 nodes 1 2 3 4: the data directory is on a network "
                         "file system, where fsync may not be durable -> move it to a "
                         "local disk\n"
                         "warn 0 nodes 5 6: the data directory is in memory and will "
                         "not survive a reboot -> move it to a disk\n"
                         "warn 7 node 7: the data directory is on an overlay and is "
                         "lost with the container -> move it to a volume\n"
                         "warn 8 node 8: the data directory is on btrfs without "
                         "NOCOW, which slows fsync -> stop the node and copy its "
                         "files into an empty directory marked with chattr +C\n");
    /* One node is not a test cluster. */
    for (uint32_t nodes = 1; nodes <= 2; nodes++) {
        world_make(nodes, 2, 1);
        all_on_loopback();
        world_diag(1)->fs = "tmpfs";
        assert_memory_equal(found("file-system"), nodes == 1 ? "warn" : "note", 4);
    }
}

#define TEST_IT                                              \
    " since startup -> check the node's log; test its disk " \
    "and memory, then restart it\n"

static void describes_damage_and_scrubber_findings(void **state)
{
    struct diag *f = world_diag(2);

    (void)state;
    f->damages = 1;
    world_diag(3)->damages = 5;
    FINDS("damage-found", "warn 2 node 2 has found 1 damaged record" TEST_IT
                          "warn 3 node 3 has found 5 damaged records" TEST_IT);
    f->damages = world_diag(3)->damages = 0;
    f->repairs = 2;
    FINDS("damage-found", "warn 2 node 2 has set aside a damaged state file 2 times -> "
                          "replace its disk; to clear this report, delete REPAIRED in "
                          "its data directory\n");
    f->rebuild_lacks_space = true;
    FINDS("disk-full",
          "bad 2 node 2 lacks the space to rebuild its state -> add space; "
          "if the other replicas are healthy, you may delete "
          "state/damaged-*.mdb in its data directory\n");
    f->differing = 1;
    FINDS("differing", "bad 2 node 2: replicas of a group hold different data -> "
                       "search the logs for state=differs\n");
    f->refuses_scripts = true;
    FINDS("scripts-differ",
          "warn 2 node 2: Redis scripts are refused, unlike on other nodes, so they "
          "fail for some keys -> set --disable-scripts on all nodes, or on none and "
          "use builds with Lua (kvd --version)\n");
    world_diag(1)->refuses_scripts = world_diag(3)->refuses_scripts = true;
    FINDS("scripts-differ", "");
    f->is_uring_off = true;
    FINDS("io-uring",
          "note 2 node 2: io_uring is off, so writes are slightly slower\n");
    f->scrub_rounds = 0;
    f->scrub_bytes_per_s = 1;
    f->log_bytes = 20000;
    f->state_bytes = 30000;
    f->uptime_ms = 4 * 50000 * 1000;
    FINDS("scrubber", "");
    f->uptime_ms++;
    FINDS("scrubber", "warn 2 node 2: the scrubber has not completed a pass in 2 "
                      "days -> check the node's log; raise --scrub-bytes-per-s\n");
    f->scrub_bytes_per_s = 0;
    FINDS("scrubber", "note 2 node 2: the scrubber is off, so damage is detected "
                      "late -> set --scrub-bytes-per-s\n");
}

#define RAISE " -> raise the limit with LimitNOFILE or ulimit -n\n"

static void reports_limits_with_their_values(void **state)
{
    struct diag *f = world_diag(3);

    (void)state;
    f->files_max = 4096;
    FINDS("open-files", "ok 0 open file limits are sufficient\n");
    f->files_max = 0;
    FINDS("open-files", "ok 0 open file limits are sufficient\n");
    f->files_max = 1;
    FINDS("open-files", "note 3 node 3 may open only 1 files" RAISE);
    f->files_max = 4095;
    FINDS("open-files", "note 3 node 3 may open only 4095 files" RAISE);
    f->connections = 2430;
    FINDS("open-files", "warn 3 node 3 has 2430 of 3000 connections -> raise "
                        "--max-connections and the open file limit\n");
    f->files_open = 3317;
    FINDS("open-files", "warn 3 node 3 has 3317 of 4095 files open" RAISE);
    f->memory_bytes = 1000;
    f->swap_bytes = 16 * 1024 * 1024;
    FINDS("swap", "ok 0 no node is swapping\n");
    f->swap_bytes++;
    FINDS("swap", "warn 3 node 3 has 16 MB in swap, which causes stalls -> add "
                  "memory, or disable swap with MemorySwapMax=0\n");
}

static void warns_of_a_memory_limit_that_is_too_small(void **state)
{
    struct diag *f = world_diag(3);

    (void)state;
    f->memory_budget_bytes = 64 << 20;
    FINDS("memory-limit", "");
    f->memory_limit_bytes = 128 << 20;
    FINDS("memory-limit", "");
    f->memory_budget_bytes++;
    FINDS("memory-limit", "warn 3 node 3 may be killed: its memory limit is 128 MiB, "
                          "its budget 64 MiB -> lower --memory-bytes to half of the "
                          "limit, and restart the node\n");
    f->memory_budget_bytes = 16 << 20;
    f->memory_limit_bytes--;
    FINDS("memory-limit", "warn 3 node 3 may be killed: its memory limit is 127 MiB, "
                          "its budget 16 MiB -> raise the limit to at least 256 MiB, "
                          "and restart the node\n");
}

static void clock_skew_excludes_round_trip_time(void **state)
{
    static const struct {
        int64_t clock_ms[3];
        uint64_t trip_ms[3];
        const char *lines;
    } rows[] = {
        {{0, 0, 0}, {0, 0, 0}, "ok 0 clocks within 1 ms\n"},
        {{100, 130, 90}, {10, 20, 40}, "ok 0 clocks within 70 ms\n"},
        {{-100, -130, -90}, {100, 20, 40}, "ok 0 clocks within 100 ms\n"},
        {{-9000, -2000, -5000},
         {2000, 2000, 0},
         "warn 0 the clock of node 2 is 5 s ahead of node 1 -> run timedatectl on "
         "both machines\n"},
        {{9000, 9000, 9000}, {0, 0, 0}, "ok 0 clocks within 1 ms\n"},
        {{9000, 3000, 3000},
         {0, 0, 0},
         "warn 0 the clock of node 1 is 6 s ahead of node 2 -> run timedatectl on "
         "both machines\n"},
        {{9000, 9000, 1000},
         {0, 0, 0},
         "warn 0 the clock of node 1 is 8 s ahead of node 3 -> run timedatectl on "
         "both machines\n"},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        for (uint32_t n = 0; n < 3; n++) {
            world.nodes[n].clock_ms = rows[i].clock_ms[n];
            world.nodes[n].trip_ms = rows[i].trip_ms[n];
        }
        FINDS("clocks", rows[i].lines);
    }
    world_mute(1, DIAG_NONE);
    world.nodes[1].clock_ms = 1030;
    FINDS("clocks", "ok 0 clocks within 30 ms\n");
    world_diag(3)->is_clock_unsynced = true;
    FINDS("clock-unsynced",
          "warn 3 node 3: the clock is not synchronized -> timedatectl "
          "set-ntp true\n");
    world_diag(3)->machine = 2;
    FINDS("clock-unsynced",
          "note 3 node 3: the clock is not synchronized -> timedatectl "
          "set-ntp true\n");
}

static void reports_the_earliest_certificate_expiry(void **state)
{
    static const char *const no_words[] = {NULL, "", "-rf", "a b", "a/b"};

    (void)state;
    world_diag(2)->public_until_at_ms = WORLD_NOW_MS + 200 * WORLD_DAY_MS;
    FINDS("certificate", "ok 0 certificates valid for 200 days\n");
    world_diag(2)->authority_until_at_ms = WORLD_NOW_MS + 100 * WORLD_DAY_MS;
    world_diag(3)->authority_until_at_ms = 0;
    FINDS("certificate", "ok 0 certificates valid for 100 days\n");
    world_diag(1)->cert_until_at_ms = WORLD_NOW_MS;
    world_diag(1)->tls_cluster = "x";
    world_diag(3)->public_until_at_ms = WORLD_NOW_MS + 2 * WORLD_DAY_MS - 1;
    world_diag(2)->authority_until_at_ms = WORLD_NOW_MS + 2 * WORLD_DAY_MS;
    world_diag(3)->authority_until_at_ms = WORLD_NOW_MS + 2 * WORLD_DAY_MS;
    world_diag(2)->tls_cluster = "Az09._-";
    FINDS("certificate", "bad 1 the certificate of node 1 has expired -> kvctl cert "
                         "renew x\n"
                         "warn 3 public.crt of node 3 expires in 47 h -> replace "
                         "public.crt and public.key\n"
                         "warn 0 the CA certificate expires in 2 days -> kvctl cert "
                         "rotate Az09._-\n");
    world_make(1, 1, 1);
    world_diag(1)->cert_until_at_ms = 1;
    for (size_t i = 0; i < KV_ARRAY_COUNT(no_words); i++) {
        world_diag(1)->tls_cluster = no_words[i];
        FINDS("certificate",
              "bad 1 the certificate of node 1 has expired -> kvctl cert "
              "renew DIR\n");
    }
    world_diag(1)->cert_until_at_ms = world_diag(1)->authority_until_at_ms = 0;
    FINDS("certificate", "");
}

static void names_nodes_without_auth(void **state)
{
    (void)state;
    world_diag(1)->auth = world_diag(3)->auth = RPC_AUTH_OFF;
    world_diag(2)->auth = RPC_AUTH_OPTIONAL;
    FINDS("door-open", "warn 0 nodes 1 3: authentication is off (no --tls) -> "
                       "restart with --tls DIR --insecure\n"
                       "warn 2 node 2: authentication is optional (--insecure) -> "
                       "once all nodes have --tls and all clients log in, restart "
                       "without --insecure\n");
    world_diag(2)->auth = RPC_AUTH_OFF;
    all_on_loopback();
    FINDS("door-open", "");
    world.nodes[0].host = "db1.example";
    FINDS("door-open", "note 0 authentication is off: anyone who reaches a node can "
                       "read and write all keys -> kvctl help cert\n");
}

static void loopback_is_an_address_or_localhost(void **state)
{
    static const char *const yes[] = {"127.0.0.1", "127.9.8.7", "::1", "localhost"};
    static const char *const no[] = {NULL,   "",          "127.example", "1270.0.1",
                                     "::11", "128.0.0.1", "localhost2"};
    struct diag_node a = {.host = "localhost"}, b = {.host = "::1"};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(yes); i++) {
        assert_true(health_is_loopback(yes[i]));
    }
    for (size_t i = 0; i < KV_ARRAY_COUNT(no); i++) {
        assert_false(health_is_loopback(no[i]));
    }
    a.diag.machine = 4;
    assert_true(health_share_machine(&a, &b) && health_share_machine(&b, &a));
    b.host = "db";
    assert_false(health_share_machine(&a, &b) || health_share_machine(&b, &a));
    a.host = "db";
    assert_true(health_share_machine(&a, &b));
    b.diag.machine = 5;
    assert_false(health_share_machine(&a, &b));
}

static void a_recovery_point_is_late_after_a_minute_and_three_intervals(void **state)
{
    static const struct {
        uint64_t every_ms, age_ms;
        enum health_severity severity;
    } rows[] = {{10000, 60000, HEALTH_OK},
                {10000, 60001, HEALTH_WARN},
                {3600000, 10800000, HEALTH_OK},
                {3600000, 10800001, HEALTH_WARN}};
    struct health result;
    struct arena scratch;

    (void)state;
    FINDS("recovery-point", "");
    arena_init(&scratch, 4096, 0);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        world.r.point_every_ms = rows[i].every_ms;
        world.r.point_at_ms = WORLD_NOW_MS - rows[i].age_ms;
        assert_int_equal(health_check(&world.r, &scratch, &result), 0);
        assert_int_equal(result.worst, rows[i].severity);
        assert_int_equal(health_without(&world.r, 2, &scratch, &result), 0);
        assert_int_equal(result.worst, HEALTH_OK);
    }
    world.r.point_at_ms = 0;
    assert_int_equal(health_check(&world.r, &scratch, &result), 0);
    assert_int_equal(result.worst, HEALTH_WARN);
    assert_non_null(strstr(result.findings[0].what, "no current recovery point"));
    arena_close(&scratch);
}

static void a_backup_is_due_by_the_age_of_the_cluster(void **state)
{
    (void)state;
    world.notes[0].at_ms = WORLD_NOW_MS + 5000; /* Written by a skewed clock. */
    world.r.notes_count = 1;
    FINDS("backup", "ok 0 the last backup is 0.0 s old\n");
    FINDS("drill", "warn 0 there has been no drill yet -> kvctl backup drill FILE\n");
    world.r.notes_count = 0;
    world.r.created_at_ms = 0;
    for (uint32_t id = 1; id <= 3; id++) {
        world_diag(id)->uptime_ms = 8 * WORLD_DAY_MS;
    }
    FINDS("backup", "note 0 there has been no backup yet -> kvctl backup FILE\n");
    world_diag(2)->uptime_ms++;
    FINDS("backup", "warn 0 there has been no backup yet -> kvctl backup FILE\n");
}

#define RESTART " -> restart the older nodes with the new kvd, one at a time\n"

static void the_pair_that_has_differed_longest_is_named(void **state)
{
    (void)state;
    world_make(4, 4, 3);
    world_diag(1)->uptime_ms = 5000;
    world_diag(2)->version = world_diag(4)->version = "0.3.0";
    world_diag(2)->uptime_ms = world_diag(4)->uptime_ms = 7000;
    FINDS("versions",
          "note 0 mixed versions for 7 s: node 2 runs 0.3.0, node 3 0.2.0" RESTART);
    world_mute(3, DIAG_NONE);
    FINDS("versions",
          "note 0 mixed versions for 5 s: node 1 runs 0.2.0, node 2 0.3.0" RESTART);
    world_mute(1, DIAG_NONE);
    FINDS("versions", "ok 0 version 0.3.0\n");
    world_mute(3, DIAG_UNSUPPORTED);
    FINDS("versions", "note 0 mixed versions for 7 s: node 2 runs 0.3.0, node 3 an "
                      "older kvd" RESTART);
    world_make(1, 1, 1);
    world_diag(1)->level_max = 9;
    world_diag(1)->uptime_ms = WORLD_DAY_MS + 1;
    FINDS("level", "warn 0 the cluster is at feature level 7; 9 is available -> "
                   "kvctl cluster upgrade\n");
}

#define SPREAD "ok 0 leaders are balanced\n"

static void only_nodes_that_could_lead_make_the_mean(void **state)
{
    static const char uneven[] =
        "warn 2 node 2 leads 7 of 8 groups -> kvctl top; the other "
        "nodes may be too slow to take over\n";

    (void)state;
    world_make(3, 8, 3);
    for (uint32_t g = 0; g < 7; g++) {
        world_replica(2, g)->leader = 2;
    }
    world_replica(2, 7)->leader = 1;
    world_diag(3)->uptime_ms = 600000;
    FINDS("leaders-uneven", uneven);
    world_diag(2)->wants_to_lead = true;
    FINDS("leaders-uneven", "ok 0 leaders follow --lead\n");
    world_diag(2)->wants_to_lead = false;
    world_diag(3)->uptime_ms--;
    FINDS("leaders-uneven", SPREAD);
    world_diag(3)->uptime_ms++;
    world.nodes[2].is_reader = true;
    FINDS("leaders-uneven", SPREAD);
    world.nodes[2].is_reader = false;
    world_diag(3)->replicas_count = 1;
    FINDS("leaders-uneven", uneven);
    world_diag(3)->replicas_count = 0;
    FINDS("leaders-uneven", SPREAD);
    world_mute(3, DIAG_UNSUPPORTED);
    FINDS("leaders-uneven", uneven);
    world_mute(3, DIAG_NONE);
    FINDS("leaders-uneven", SPREAD);
}

#define ZONES " -> give each machine or site its own --zone; see: kvctl ring\n"

static void a_low_replication_factor_is_a_note(void **state)
{
    (void)state;
    world_make(4, 3, 3);
    FINDS("few-replicas", "");
    world_make(3, 3, 1);
    FINDS("few-replicas", "note 0 the replication factor is 1, and 3 nodes allow 3 -> "
                          "kvctl cluster set-replicas 3\n");
    world_make(5, 3, 3);
    FINDS("few-replicas", "note 0 the replication factor is 3, and 5 nodes allow 5 -> "
                          "kvctl cluster set-replicas 5\n");
    world.nodes[4].is_reader = true;
    FINDS("few-replicas", "");
    world_make(5, 3, 3);
    world_kill(5, 1); /* Its replicas could not be created. */
    FINDS("few-replicas", "");
    world_make(3, 3, 1);
    world.nodes[2].state = MAP_JOINING;
    FINDS("few-replicas", "");
}

static void replicas_in_one_place_are_named_by_group(void **state)
{
    (void)state;
    world_make(3, 3, 2);
    world.nodes[1].zone = world.nodes[2].zone = "b";
    FINDS("one-zone", "warn 0 all replicas of group 1 are in one zone" ZONES);
    world_mute(2, DIAG_NONE); /* The map then supplies the voters. */
    world_mute(3, DIAG_NONE);
    FINDS("one-zone", "warn 0 all replicas of group 1 are in one zone" ZONES);
    world_make(3, 3, 2);
    world.nodes[0].zone = world.nodes[2].zone = "a";
    world_diag(2)->machine = 1;
    FINDS("one-zone", "warn 0 all replicas of group 2 are in one zone" ZONES);
    FINDS("one-machine", "warn 0 all replicas of group meta are on one machine" ZONES);
    world.nodes[2].is_reader = true;
    FINDS("one-machine",
          "note 0 all nodes are on one machine, a single point of failure\n");
}

static void summarizes_findings_of_a_kind_only_beyond_nine(void **state)
{
    (void)state;
    world_make(12, 12, 3);
    for (uint32_t id = 1; id <= 9; id++) {
        world_diag(id)->is_stopping = true;
    }
    assert_string_equal(strstr(found("stopping"), "note 8"),
                        "note 8 node 8 is stopping\nnote 9 node 9 is stopping\n");
    world_diag(10)->is_stopping = true;
    assert_string_equal(strstr(found("stopping"), "note 8"),
                        "note 8 node 8 is stopping\nnote 0 and 2 more of this kind\n");
}

static void a_dropped_finding_still_sets_the_severity(void **state)
{
    static struct diag_move moves[HEALTH_FINDINGS_MAX];

    (void)state;
    for (uint32_t i = 0; i < HEALTH_FINDINGS_MAX; i++) {
        moves[i] = (struct diag_move){.group = i, .state = "stuck"};
    }
    world.r.moves = moves;
    world.r.moves_count = HEALTH_FINDINGS_MAX;
    world_diag(1)->differing = 1;
    assert_non_null(strstr(found("move-stuck"), "warn 0 and 372 more of this kind\n"));
    assert_int_equal(health.worst, HEALTH_BAD);
}

static void succeeds_completely_or_reports_no_memory(void **state)
{
    static char whole[sizeof text];

    (void)state;
    world_kill(3, 9000);
    for (uint32_t node = 0; node <= 2; node += 2) {
        int rc = KV_ENOMEM;

        (void)(node == 0 ? found(NULL) : found_without(node));
        memcpy(whole, text, sizeof whole);
        for (size_t most = 64; rc != 0; most += 24) {
            struct arena small;

            assert_int_equal(rc, KV_ENOMEM);
            arena_init(&small, 64, most);
            rc = node == 0 ? health_check(&world.r, &small, &health)
                           : health_without(&world.r, node, &small, &health);
            if (rc == 0) {
                assert_string_equal(listed(NULL), whole);
            }
            arena_close(&small);
        }
    }
}

#define CASE(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

static const struct CMUnitTest tests[] = {
    CASE(names_the_groups_that_wait_for_a_restored_copy),
    CASE(lists_all_passed_checks),
    CASE(omits_checks_that_lack_data),
    CASE(describes_a_silent_node_from_peer_reports),
    CASE(tells_stopped_cut_off_and_unreachable_nodes_apart),
    CASE(each_broken_link_is_named_once),
    CASE(a_group_without_a_leader_may_be_with_an_older_node),
    CASE(the_advice_depends_on_what_can_still_work),
    CASE(lists_unhealthy_replicas_by_node),
    CASE(a_stop_waits_for_each_replica),
    CASE(suggests_commands_for_moves_and_restores),
    CASE(describes_the_remaining_fault_tolerance),
    CASE(names_the_fuller_of_disk_and_quota),
    CASE(a_slow_disk_names_the_groups_that_wait),
    CASE(explains_each_unsuitable_file_system),
    CASE(describes_damage_and_scrubber_findings),
    CASE(reports_limits_with_their_values),
    CASE(warns_of_a_memory_limit_that_is_too_small),
    CASE(clock_skew_excludes_round_trip_time),
    CASE(reports_the_earliest_certificate_expiry),
    CASE(names_nodes_without_auth),
    CASE(loopback_is_an_address_or_localhost),
    CASE(a_backup_is_due_by_the_age_of_the_cluster),
    CASE(a_recovery_point_is_late_after_a_minute_and_three_intervals),
    CASE(the_pair_that_has_differed_longest_is_named),
    CASE(only_nodes_that_could_lead_make_the_mean),
    CASE(a_low_replication_factor_is_a_note),
    CASE(replicas_in_one_place_are_named_by_group),
    CASE(summarizes_findings_of_a_kind_only_beyond_nine),
    CASE(a_dropped_finding_still_sets_the_severity),
    CASE(succeeds_completely_or_reports_no_memory),
};

TEST_MAIN("rpc/health_text", tests)
