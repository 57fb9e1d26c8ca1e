/* tests/rpc/test_health.c - each health check on both sides of its threshold. */
#include "tests/rpc/diagnostics_sample.h"

#include "rpc/admin/health.h"
#include "rpc/feature_level.h"
#include "rpc/map.h"

static struct arena arena;
static struct health health;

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

/* Lists all findings that are not ok: "warn backup, note level". */
static const char *listed(void)
{
    static char text[1024];
    size_t len = 0;

    text[0] = '\0';
    for (uint32_t i = 0; i < health.count; i++) {
        const struct health_finding *f = &health.findings[i];

        if (f->severity != HEALTH_OK) {
            assert_true(f->severity <= health.worst);
            len += (size_t)snprintf(text + len, sizeof text - len, "%s%s %s",
                                    len > 0 ? ", " : "",
                                    health_severity_word(f->severity), f->id);
            assert_true(len < sizeof text);
        }
    }
    assert_true((len == 0) == (health.worst == HEALTH_OK));
    return text;
}

static const char *found(void)
{
    assert_int_equal(health_check(&world.r, &arena, &health), 0);
    return listed();
}

static const char *found_without(uint32_t node)
{
    assert_int_equal(health_without(&world.r, node, &arena, &health), 0);
    return listed();
}

#define FINDS(want) assert_string_equal(found(), want)
#define SAYS(want)  assert_string_equal(health.findings[0].what, want)

static void ignored_settings_and_other_clusters_are_found(void **state)
{
    static const uint32_t foreign[] = {4, 5};
    struct diag_ignored setting = {"zone", "it is ignored", "set it back"};
    struct diag *f = &world.r.nodes[0].diag;

    (void)state;
    f->ignored = &setting;
    f->ignored_count = 1;
    FINDS("note setting-ignored");
    setting.name = "initial-cluster";
    FINDS("warn setting-ignored");
    assert_string_equal(found_without(2), "");
    f->ignored_count = 0;
    f->bootstraps_alone = true;
    FINDS("note bootstraps-alone");
    assert_string_equal(found_without(2), "");
    f->bootstraps_alone = false;
    f->foreign = (struct diag_ids){foreign, 2};
    FINDS("warn other-cluster");
    SAYS("node 1 refuses connections from nodes 4 5 of another cluster");
}

static void a_node_that_could_not_restart_must_not_be_stopped(void **state)
{
    struct diag *f = world_diag(2);
    const struct {
        bool *flag;
        const char *found;
    } rows[] = {{&f->is_tls_rejected, "warn certificate"},
                {&f->is_dir_moved, "warn restart"},
                {&f->is_hung, "bad disk-hung"},
                {&f->is_reserve_gone, "warn restart"}};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        f->is_full = rows[i].flag == &f->is_reserve_gone;
        assert_string_equal(found_without(2), "");
        *rows[i].flag = true;
        assert_string_equal(found_without(2), rows[i].found);
        assert_null(strstr(found_without(3), rows[i].found));
        assert_non_null(strstr(found(), rows[i].found));
        *rows[i].flag = false;
    }
    f->is_full = false;
    f->cert_until_at_ms = WORLD_NOW_MS + 1;
    assert_string_equal(found_without(2), "");
    f->cert_until_at_ms = WORLD_NOW_MS;
    assert_string_equal(found_without(2), "bad certificate");
    assert_string_equal(found_without(3), "bad certificate");
    f->cert_until_at_ms = 0;
    f->authority_until_at_ms = WORLD_NOW_MS;
    assert_string_equal(found_without(2), "bad certificate");
}

static void a_healthy_cluster_passes_all_checks(void **state)
{
    (void)state;
    FINDS("");
    assert_true(health.count >= 16);
    assert_string_equal(health.verdict, "This cluster can lose 1 more node.");
    world_make(5, 9, 5);
    FINDS("");
    assert_string_equal(health.verdict, "This cluster can lose 2 more nodes.");
}

static void a_trial_on_one_machine_has_only_notes(void **state)
{
    (void)state;
    world.r.notes_count = 0;
    world.r.created_at_ms = WORLD_NOW_MS - 5000;
    for (uint32_t id = 1; id <= 3; id++) {
        struct diag *f = world_diag(id);

        world.nodes[id - 1].host = "127.0.0.1";
        f->machine = 7;
        f->fs = "overlay";
        f->auth = RPC_AUTH_OFF;
        f->is_clock_unsynced = f->is_uring_off = true;
        f->disk_free_bytes = 5 * WORLD_GB;
    }
    (void)found();
    assert_int_equal(health.worst, HEALTH_NOTE);
    world_diag(1)->disk_free_bytes = WORLD_GB / 2;
    (void)found();
    assert_int_equal(health.worst, HEALTH_WARN);
}

static void reports_a_node_that_is_down(void **state)
{
    (void)state;
    world_make(5, 5, 5);
    world_mute(2, DIAG_NONE);
    FINDS("note no-answer");
    world_kill(2, 4999);
    FINDS("note node-down");
    world_kill(2, 65000);
    /* Restarted since. */
    world_diag(3)->uptime_ms = world_deafen(3, 2, 2000)->silent_ms;
    FINDS("warn node-down");
    SAYS("node 2 is down for 1 min");
    assert_int_equal(health.findings[0].node, 2);
    assert_int_equal(health.down, 1);
    assert_string_equal(
        health.findings[0].command,
        "start kvd on db2.example; if it is lost: kvctl node replace 2");
    world.nodes[1].state = MAP_AWAY;
    FINDS("warn node-down");
    SAYS("node 2 is down for 1 min; its replicas were moved to other nodes");
    world.nodes[1].state = MAP_JOINING;
    FINDS("note node-awaited");
}

static void reports_a_link_that_is_down(void **state)
{
    (void)state;
    (void)world_deafen(3, 1, 4999);
    FINDS("warn no-spare");
    (void)world_deafen(3, 1, 5000);
    FINDS("warn link-down, warn no-spare");
    SAYS("node 3 cannot reach node 1, which is running");
    world_deafen(1, 3, 5000)->trouble = "its certificate has ended";
    FINDS("warn link-down, warn no-spare");
    SAYS("node 1 cannot reach node 3, which is running: its certificate has ended");
}

static void reports_an_indirect_link_and_counts_it_as_no_spare(void **state)
{
    struct diag_peer *p = world_deafen(3, 1, 0);

    (void)state;
    p->is_indirect = true;
    FINDS("warn link-indirect, warn no-spare");
    SAYS("nodes 1 and 3 have lost their direct link, and communicate through a "
         "third node");
    p->via = 2;
    FINDS("warn link-indirect, warn no-spare");
    SAYS("nodes 1 and 3 have lost their direct link, and communicate through node 2");

    /* The group is available through a node whose own replica does not count. */
    world_replica(2, 1)->is_damaged = true;
    assert_int_equal(fault_tolerance_find(&world.r, 0).nodes, 0);
    assert_int_equal(fault_tolerance_find(&world.r, 2).nodes, -1);
}

static const char *reach_says(uint32_t node)
{
    static char text[REACH_TEXT_BYTES];

    return reach_text(&world.r, health.reach.nodes[node - 1], text);
}

static void reports_an_impaired_link_and_does_not_count_on_it(void **state)
{
    struct diag_peer *p = world_impair_link(3, 1);

    (void)state;
    p->delay_ms = 840;
    world.peers[0][1].loss_permille = 195; /* Node 1 has not marked the link. */
    FINDS("warn link-impaired, warn no-spare");
    SAYS("the link between nodes 1 and 3 is impaired (delay 840 ms, packet loss "
         "19.5 %)");
    assert_string_equal(reach_says(1), "up, impaired link to 3");
    assert_string_equal(reach_says(2), "up");
    p->is_indirect = true;
    p->via = 2;
    FINDS("warn link-impaired, warn no-spare");
    assert_non_null(
        strstr(health.findings[0].what, "; they communicate through node 2"));
    assert_string_equal(found_without(2), "warn link-impaired, warn needed");
    assert_string_equal(found_without(1), "");
    assert_string_equal(found_without(3), "");
    (void)world_deafen(1, 3, 5000);
    p->is_indirect = false;
    FINDS("warn link-down, warn no-spare");
}

static void an_impaired_node_has_one_finding_whoever_answers(void **state)
{
    (void)state;
    world_make(5, 5, 5);
    world_impair_node(2);
    world.peers[0][0].delay_ms = 1200;
    world.peers[3][1].loss_permille = 50;
    world.peers[4][1].is_indirect = true;
    (void)world_deafen(3, 2, 9000);
    world_replica(2, 2)->applied -= 20000;
    world_replica(2, 2)->age_ms = 60000;
    FINDS("warn node-impaired");
    SAYS("node 2 is impaired: its links are slow or lossy (delay 1200 ms, packet loss "
         "5.0 %)");
    assert_int_equal(health.findings[0].node, 2);
    assert_int_equal(health.spare.nodes, 1);
    assert_string_equal(reach_says(2), "up, impaired");
    world_mute(2, DIAG_NONE);
    FINDS("warn node-impaired");

    world_make(3, 3, 3); /* Only the node itself has noticed. */
    world_diag(2)->is_impaired = true;
    FINDS("warn node-impaired");
    (void)world_deafen(2, 1, 9000);
    (void)world_deafen(2, 3, 9000);
    FINDS("warn link-down, warn no-spare");
    assert_string_equal(reach_says(2), "up, cut off from 1 3");
}

static void only_the_impaired_node_may_stop(void **state)
{
    (void)state;
    world_impair_node(1);
    FINDS("warn node-impaired, warn no-spare");
    assert_string_equal(found_without(2), "warn node-impaired, warn needed");
    assert_string_equal(found_without(1), "");
    assert_string_equal(
        health.verdict,
        "The cluster stays available without node 1, which is impaired.");
    world_mute(1, DIAG_NONE);
    assert_string_equal(found_without(1), "");

    world_make(3, 9, 3); /* Impaired nodes still vote. */
    world_impair_node(1);
    world_kill(2, 9000);
    FINDS("warn node-down, warn node-impaired, warn no-spare");
    assert_string_equal(found_without(1), "warn node-down, warn needed");
    world_make(3, 9, 3);
    for (uint32_t id = 1; id <= 3; id++) {
        world_impair_node(id);
    }
    assert_string_equal(found_without(1),
                        "warn node-impaired, warn node-impaired, warn needed");
}

static void reports_that_no_fault_tolerance_is_left(void **state)
{
    (void)state;
    world_kill(3, 100);
    FINDS("warn node-down, warn no-spare");
    assert_string_equal(
        health.findings[1].what,
        "no fault tolerance left: one more failure can stop group meta");
    assert_string_equal(health.verdict, "This cluster cannot lose another node.");
    world_diag(2)->is_stopping = true;
    FINDS("bad no-spare, warn node-down, note stopping");
    assert_string_equal(health.verdict, "This cluster has too few healthy nodes.");
    world_make(1, 9, 1);
    FINDS("note no-spare");
}

static void reports_groups_without_a_leader(void **state)
{
    (void)state;
    world_replica(2, 4)->leader = 0;
    FINDS("bad no-leader");
    SAYS("group 4 has no leader and cannot accept writes");
    for (uint32_t g = 0; g < 9; g++) {
        world_replica(g % 3 + 1, g)->leader = 0;
    }
    FINDS("bad no-leader");
    SAYS(
        "groups meta 1 2 3 4 5 6 7 and 1 more have no leader and cannot accept writes");
    assert_int_equal(health.leaderless, 9);
}

static void reports_a_lagging_replica(void **state)
{
    struct diag_replica *x;

    (void)state;
    world_make(5, 5, 5);
    x = world_replica(3, 1);
    x->applied -= 9999;
    x->age_ms = 30000;
    FINDS("");
    x->age_ms++;
    FINDS("warn behind");
    x->age_ms = 2000;
    x->applied--;
    FINDS("warn behind");
    SAYS("node 3 is behind in group 1, by up to 10000 entries");
}

static void reports_unevenly_spread_leaders(void **state)
{
    (void)state;
    for (uint32_t g = 0; g < 8; g++) { /* Group 8 stays with node 3. */
        for (uint32_t id = 1; id <= 3; id++) {
            world_replica(id, g)->leader = 1;
        }
    }
    world_replica(1, 0)->leader_ms = world_replica(1, 1)->leader_ms = 599999;
    FINDS("");
    world_replica(1, 1)->leader_ms++;
    FINDS("warn leaders-uneven");
    world_diag(1)->colocates_leaders = true;
    FINDS("");
    world_diag(1)->colocates_leaders = false;
    world_diag(2)->is_saturated = true;
    FINDS("");
    world_diag(2)->is_saturated = false;
    world_diag(1)->wants_to_lead = true;
    FINDS("");
    world_diag(1)->wants_to_lead = false;
    world_diag(3)->wants_to_lead = true;
    FINDS("warn leaders-uneven");
    world_diag(2)->uptime_ms = 60000;
    FINDS("");
}

static void drained_and_impaired_nodes_have_no_share_of_the_leaders(void **state)
{
    (void)state;
    world_make(5, 10, 5);
    for (uint32_t g = 0; g < 10; g++) {
        for (uint32_t id = 1; id <= 5; id++) {
            world_replica(id, g)->leader = g % 2 + 1;
        }
    }
    FINDS("warn leaders-uneven, warn leaders-uneven");
    world.nodes[4].is_drained = true;
    FINDS("note drained");
    assert_string_equal(health.findings[0].command, "kvctl node undrain 5");
    assert_string_equal(found_without(2), "");
    world.nodes[4].is_drained = false;
    world_impair_node(5);
    FINDS("warn node-impaired");
}

static void reports_mixed_versions(void **state)
{
    (void)state;
    world_diag(2)->version = "0.3.0";
    world_diag(2)->uptime_ms = WORLD_DAY_MS;
    FINDS("note versions");
    world_diag(2)->uptime_ms++;
    FINDS("warn versions");
    SAYS("mixed versions for 24 h: node 1 runs 0.2.0, node 2 0.3.0");
    world_mute(2, DIAG_UNSUPPORTED);
    FINDS("warn versions");
    assert_string_equal(health.verdict, "");
}

static void reports_an_available_feature_level(void **state)
{
    (void)state;
    world_diag(1)->level_max = world_diag(2)->level_max = 8;
    FINDS("");
    world_diag(3)->level_max = 8;
    FINDS("warn level");
    world_diag(3)->uptime_ms = WORLD_DAY_MS;
    FINDS("note level");
}

static void reports_replicas_on_one_machine_or_in_one_zone(void **state)
{
    (void)state;
    world_make(4, 4, 3);
    world_diag(2)->machine = world_diag(3)->machine = 9;
    FINDS("");
    world_diag(4)->machine = 9;
    FINDS("warn one-machine");
    SAYS("all replicas of group 1 are on one machine");
    world_diag(1)->machine = 9;
    FINDS("note one-machine");
    world_make(4, 4, 3);
    for (uint32_t i = 0; i < 4; i++) {
        world.nodes[i].zone = &"abcd"[i];
    }
    FINDS("");
    world.nodes[2].zone = world.nodes[3].zone;
    FINDS("note no-spare-zone");
    world.nodes[1].zone = world.nodes[3].zone;
    FINDS("warn one-zone, note no-spare-zone");
}

static void reports_an_overdue_backup_and_drill(void **state)
{
    (void)state;
    world.notes[0].at_ms = WORLD_NOW_MS - 8 * WORLD_DAY_MS;
    world.notes[1].at_ms = WORLD_NOW_MS - 90 * WORLD_DAY_MS;
    FINDS("");
    world.r.wall_at_ms += WORLD_DAY_MS;
    FINDS("warn backup, warn drill");
    SAYS("the last backup is 9 days old");
    assert_string_equal(health.findings[0].command, "kvctl backup FILE");
    world.r.notes_count = 0;
    FINDS("warn backup");
    world.r.created_at_ms = WORLD_NOW_MS;
    FINDS("note backup");
    world.r.keeps_notes = false;
    FINDS("");
}

static void reports_skewed_and_unsynchronized_clocks(void **state)
{
    (void)state;
    world.nodes[1].clock_ms = 300;
    world.nodes[2].clock_ms = -202;
    FINDS("");
    world.nodes[2].clock_ms--;
    FINDS("warn clocks");
    world.nodes[2].trip_ms = 4;
    FINDS("");
    world_diag(1)->is_clock_unsynced = world_diag(3)->is_clock_unsynced = true;
    FINDS("warn clock-unsynced");
    SAYS("nodes 1 3: the clock is not synchronized");
}

static void reports_a_nearly_full_disk_or_quota(void **state)
{
    struct diag *f = world_diag(2);

    (void)state;
    f->disk_free_bytes = 20 * WORLD_GB;
    f->state_bytes = 32 * WORLD_GB;
    FINDS("");
    f->disk_free_bytes = 19 * WORLD_GB;
    FINDS("warn disk-full");
    SAYS("node 2: disk is 81 % full, 19 GB free");
    f->state_bytes = 36 * WORLD_GB;
    FINDS("warn disk-full");
    SAYS("node 2 has used 90 % of its quota");
    f->is_reserve_gone = true;
    FINDS("bad disk-full");
    f->is_reserve_gone = false;
    f->is_full = true;
    FINDS("bad disk-full, warn no-spare");
}

static void reports_a_slow_disk(void **state)
{
    (void)state;
    world_diag(2)->sync_p99_us = DIAG_SYNC_SLOW_US;
    FINDS("");
    world_diag(2)->sync_p99_us = 84000;
    world_diag(2)->sync_slow_ms = 599999;
    FINDS("note disk-slow");
    world_diag(2)->sync_slow_ms++;
    FINDS("warn disk-slow");
    SAYS("node 2: fsync takes 84 ms (p99); this delays writes to groups 1 4 7");
}

static void reports_an_unsuitable_file_system(void **state)
{
    static const char *const unfit[] = {"nfs", "cifs", "tmpfs", "overlay"};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(unfit); i++) {
        world_diag(1)->fs = unfit[i];
        FINDS("warn file-system");
    }
    world_diag(1)->fs = "btrfs";
    FINDS("");
    world_diag(1)->is_cow = true;
    FINDS("warn file-system");
}

static void reports_low_file_limits_swap_and_missing_io_uring(void **state)
{
    struct diag *f = world_diag(3);

    (void)state;
    f->files_open = 4000;
    f->connections = 2400; /* Users get 3,000 of 4,000. */
    f->swap_bytes = WORLD_GB / 10;
    FINDS("");
    f->connections = 2430;
    f->swap_bytes++;
    f->is_uring_off = true;
    FINDS("warn open-files, warn swap, note io-uring");
    f->files_open = 4100;
    f->connections = 0;
    FINDS("warn open-files, warn swap, note io-uring");
    f->files_open = f->swap_bytes = 0;
    f->files_max = 1024;
    FINDS("note open-files, note io-uring");
}

static void connections_must_fit_after_a_failure(void **state)
{
    (void)state;
    for (uint32_t id = 1; id <= 3; id++) {
        world_diag(id)->connections = 2000;
    }
    FINDS("");
    world_diag(1)->connections++;
    FINDS("warn no-spare-connections");
    world_diag(1)->connections_max *= 2; /* This node may be the one that fails. */
    FINDS("warn no-spare-connections");
    assert_string_equal(found_without(2), ""); /* The remedy needs restarts. */
    world_diag(2)->connections_max *= 2;
    FINDS("");
}

static void a_waiting_node_does_not_count(void **state)
{
    (void)state;
    world_diag(3)->waiting = "for node 2; start it; or not";
    FINDS("warn waiting, warn no-spare"); /* Even while all links are up. */
    world_deafen(1, 3, 60000); /* It refuses the link; no firewall is to blame. */
    FINDS("warn waiting, warn no-spare");
    SAYS("node 3 is waiting: for node 2");
    assert_string_equal(health.findings[0].command, "start it; or not");
    assert_string_equal(found_without(2), "warn waiting, warn needed");
}

static void reports_client_credentials_by_expiry(void **state)
{
    struct diag_credential all[12];

    (void)state;
    for (uint32_t i = 0; i < KV_ARRAY_COUNT(all); i++) {
        all[i] = (struct diag_credential){.user = "shop",
                                          .address = "10.0.0.7",
                                          .until_at_ms =
                                              WORLD_NOW_MS + (20 - i) * WORLD_DAY_MS,
                                          .warn_ms = 20 * WORLD_DAY_MS - 1,
                                          .is_connected = true};
    }
    world_diag(1)->credentials = world_diag(2)->credentials = all;
    world_diag(1)->credentials_count = world_diag(2)->credentials_count = 1;
    FINDS("");
    all[0].warn_ms++;
    FINDS("warn client-credential");
    SAYS("the certificate of user shop expires in 20 days (connected from 10.0.0.7)");
    assert_string_equal(found_without(3), "");

    world_diag(2)->credentials_count = KV_ARRAY_COUNT(all);
    all[11].user = "a;b\033";
    (void)found();
    SAYS("the certificate of user a;b? expires in 9 days (connected from 10.0.0.7)");
    assert_non_null(strstr(health.findings[0].command, "kvctl cert user prod USER,"));
    assert_non_null(strstr(health.findings[HEALTH_EACH_MAX].what, "more expire after"));
}

static void reports_resources_that_run_out(void **state)
{
    struct diag_resource resource = {"group_ids", 203, 203};

    (void)state;
    world_diag(1)->resources = world_diag(2)->resources = &resource;
    world_diag(1)->resources_count = world_diag(2)->resources_count = 1;
    FINDS("");
    resource.left--;
    FINDS("warn running-out");
    SAYS("the cluster is running out of group ids (202 left); then no group can be "
         "added");
    resource.name = "starts";
    FINDS("warn running-out, warn running-out");
    assert_int_equal(health.findings[1].node, 2);
    resource.name = "of_a_later_version";
    FINDS("warn running-out, warn running-out");
}

static void reports_expiring_certificates(void **state)
{
    struct diag *f = world_diag(2);

    (void)state;
    f->cert_until_at_ms = WORLD_NOW_MS + 60 * WORLD_DAY_MS + 1;
    FINDS("");
    f->cert_until_at_ms--;
    FINDS("warn certificate");
    SAYS("the certificate of node 2 expires in 60 days");
    assert_string_equal(health.findings[0].command, "kvctl cert renew prod");
    f->authority_until_at_ms = WORLD_NOW_MS;
    f->public_until_at_ms = WORLD_NOW_MS + 1;
    f->tls_cluster = "a; b";
    FINDS("bad certificate, warn certificate, warn certificate");
    assert_string_equal(health.findings[0].command, "kvctl cert rotate DIR");
}

static void each_certificate_has_its_warning_period(void **state)
{
    struct diag *f = world_diag(2);

    (void)state;
    f->cert_until_at_ms = f->authority_until_at_ms = f->public_until_at_ms =
        WORLD_NOW_MS + 7 * WORLD_DAY_MS;
    f->cert_warn_ms = f->authority_warn_ms = f->public_warn_ms = 7 * WORLD_DAY_MS - 1;
    FINDS("");
    f->cert_warn_ms++;
    f->is_intermediate_first = true;
    FINDS("warn certificate");
    SAYS("an intermediate CA certificate of node 2 expires in 7 days");
    f->authority_warn_ms++;
    f->public_warn_ms++;
    FINDS("warn certificate, warn certificate, warn certificate");
}

static void reports_nodes_without_required_authentication(void **state)
{
    (void)state;
    world_diag(1)->auth = RPC_AUTH_OPTIONAL;
    FINDS("warn door-open");
    world_diag(1)->auth = world_diag(2)->auth = RPC_AUTH_OFF;
    FINDS("warn door-open");
    world_diag(3)->auth = RPC_AUTH_OFF;
    FINDS("note door-open");
}

static void reports_overdue_key_expiry(void **state)
{
    uint32_t leader = (uint32_t)world_replica(1, 2)->leader;

    (void)state;
    world_replica(leader % 3 + 1, 2)->overdue_ms = 60000; /* A deposed leader. */
    world_replica(leader, 2)->overdue_ms = 9999;
    FINDS("");
    world_replica(leader, 2)->overdue_ms = 10000;
    FINDS("warn expiry-overdue");
}

static void reports_writes_that_cannot_commit_in_time(void **state)
{
    uint32_t leader = (uint32_t)world_replica(1, 2)->leader;
    struct diag_replica *leading = world_replica(leader, 2);

    (void)state;
    world_replica(leader % 3 + 1, 2)->is_overloaded = true; /* A deposed leader. */
    leading->has_full_links = true;
    leading->uncommitted_ms = 4999;
    FINDS("");
    leading->uncommitted_ms = 5000;
    FINDS("warn overloaded");
    SAYS("group 2: writes are refused or time out, because the links between nodes are "
         "full; the oldest uncommitted entry has waited for 5000 ms");
    leading->uncommitted_ms = 700;
    leading->is_overloaded = true;
    leading->has_full_links = false;
    FINDS("warn overloaded");
    SAYS("group 2: writes are refused or time out, because replication, disks or CPUs "
         "are too slow; the oldest uncommitted entry has waited for 700 ms");
    leading->uncommitted_ms = 0;
    FINDS("warn overloaded");
    SAYS("group 2: writes are refused or time out, because replication, disks or CPUs "
         "are too slow");
    assert_string_equal(found_without(leader), "");
}

static void reports_damaged_and_diverged_replicas(void **state)
{
    (void)state;
    world_diag(1)->damages = 1;
    FINDS("warn damage-found");
    world_replica(1, 2)->is_damaged = true;
    world_replica(1, 3)->is_rollback_suspected = true;
    world_diag(2)->differing = 1;
    FINDS(
        "bad damaged, bad differing, warn doubtful, warn no-spare, warn damage-found");
}

static void reports_a_scrubber_that_completes_no_pass(void **state)
{
    struct diag *f = world_diag(1);

    (void)state;
    f->scrub_rounds = 0;
    FINDS("warn scrubber");
    f->uptime_ms = WORLD_DAY_MS;
    FINDS("");
    f->uptime_ms++;
    f->state_bytes = 30 * WORLD_GB;
    f->scrub_bytes_per_s = 1000000;
    FINDS("");
    f->scrub_bytes_per_s = 0;
    FINDS("note scrubber");
}

static void reports_moves_and_a_restore_in_progress(void **state)
{
    static struct diag_move move = {.group = 4, .why = "node 4 is full"};

    (void)state;
    world.r.moves = &move;
    world.r.moves_count = 1;
    move.state = "copying";
    FINDS("note moving");
    assert_string_equal(found_without(1), "warn moving");
    move.state = "stuck";
    world.r.is_restoring = true;
    FINDS("warn move-stuck, warn restoring");
    SAYS("move r4 is stuck: node 4 is full");
}

static void a_new_group_needs_no_leader_unless_the_job_is_stuck(void **state)
{
    static struct diag_target target = {8, 2048, MAP_GROUP_JOINING};
    static struct diag_job job = {.state = "waiting", .why = "node 4 is full"};

    (void)state;
    world.r.jobs = &job;
    world.r.targets = &target;
    world.r.jobs_count = world.r.targets_count = 1;
    for (uint32_t id = 1; id <= 3; id++) {
        world_diag(id)->replicas_count--; /* No node has created group 8 yet. */
    }
    FINDS("note resharding");
    assert_string_equal(found_without(1), "warn resharding");
    world.groups[8].slots = 1;
    FINDS("bad no-leader, bad no-spare, note resharding");
    world.groups[8].slots = 0;
    job.state = "stuck";
    FINDS("bad no-leader, bad no-spare, warn reshard-stuck");
    assert_string_equal(health.findings[2].what, "resharding is stuck: node 4 is full");
}

/* Returns the first finding with this id, or NULL. */
static const struct health_finding *finding(const char *id)
{
    (void)found();
    for (uint32_t i = 0; i < health.count; i++) {
        if (strcmp(health.findings[i].id, id) == 0) {
            return &health.findings[i];
        }
    }
    return NULL;
}

static void says_why_a_group_with_lost_states_waits(void **state)
{
    (void)state;
    for (uint32_t id = 1; id <= 2; id++) {
        struct diag_replica *x = world_replica(id, 1);

        x->is_damaged = x->is_stateless = true;
        x->base = id == 1 ? 90 : 50;
        x->last = id == 1 ? 100 : 80;
    }
    world_replica(3, 1)->last = 50;
    assert_null(finding("no-state")); /* Its leader sends snapshots. */
    for (uint32_t id = 1; id <= 3; id++) {
        world_replica(id, 1)->leader = 0;
    }
    assert_int_equal(finding("no-state")->severity, HEALTH_BAD);
    assert_non_null(strstr(finding("no-state")->what,
                           "group 1 waits: node 3 has a state, but entries 81 to 90"));
    assert_non_null(strstr(finding("damaged")->command, "follow the advice"));
    assert_non_null(strstr(finding("no-leader")->command, "follow the advice"));
    world_replica(2, 1)->last = 90;
    assert_non_null(strstr(finding("no-state")->what, "has fetched the newest"));
    world_replica(3, 1)->voters = (struct diag_ids){(const uint32_t[]){1, 2}, 2};
    assert_non_null(strstr(finding("no-state")->what, "node 3, which does not vote"));
    assert_non_null(strstr(finding("no-state")->command, "voters in --lost"));
    assert_non_null(strstr(finding("damaged")->command, "follow the advice"));
    world_kill(3, 65000);
    assert_non_null(strstr(finding("no-state")->what, "no running replica"));
}

static void many_of_one_kind_are_counted(void **state)
{
    (void)state;
    world_make(20, 20, 5);
    for (uint32_t id = 1; id <= 20; id++) {
        world_diag(id)->damages = 1;
    }
    (void)found();
    assert_string_equal(health.findings[HEALTH_EACH_MAX].what,
                        "and 12 more of this kind");
    assert_int_equal(health.findings[HEALTH_EACH_MAX + 1].severity, HEALTH_OK);
}

static void a_node_may_stop_only_in_a_healthy_cluster(void **state)
{
    (void)state;
    world.r.notes_count = 0; /* Does not block a stop. */
    assert_string_equal(found_without(2), "");
    assert_string_equal(health.verdict,
                        "The cluster is healthy and stays available without node 2.");
    world_kill(3, 1);
    assert_string_equal(found_without(2), "warn node-down, warn needed");
    assert_string_equal(health.verdict, "Do not stop node 2 now.");
    /* Scripts wait for a node's return until this check passes. */
    assert_string_equal(found_without(3), "warn node-down");
    assert_string_equal(health.verdict, "Node 3 is already down.");
    world_make(2, 3, 2);
    assert_string_equal(found_without(2), "warn needed");
    world_make(5, 5, 5); /* All groups would stay available. */
    (void)world_deafen(4, 5, 1);
    assert_string_equal(found_without(2), "warn link-down");
    world_make(5, 5, 5);
    world_replica(4, 1)->leader = 0;
    assert_string_equal(found_without(2), "warn behind");
    world_replica(4, 1)->leader = 2;
    world_replica(4, 1)->is_unaged = true;
    world_replica(4, 1)->applied--;
    assert_string_equal(found_without(2), "warn behind");
    world_mute(4, DIAG_NONE);
    assert_string_equal(found_without(2), "warn no-answer");
    world_mute(4, DIAG_UNSUPPORTED);
    assert_string_equal(found_without(2), "warn needed");
}

#define CASE(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

static const struct CMUnitTest tests[] = {
    CASE(a_node_that_could_not_restart_must_not_be_stopped),
    CASE(a_healthy_cluster_passes_all_checks),
    CASE(ignored_settings_and_other_clusters_are_found),
    CASE(a_trial_on_one_machine_has_only_notes),
    CASE(reports_a_node_that_is_down),
    CASE(reports_a_link_that_is_down),
    CASE(reports_an_indirect_link_and_counts_it_as_no_spare),
    CASE(reports_an_impaired_link_and_does_not_count_on_it),
    CASE(an_impaired_node_has_one_finding_whoever_answers),
    CASE(only_the_impaired_node_may_stop),
    CASE(reports_that_no_fault_tolerance_is_left),
    CASE(reports_groups_without_a_leader),
    CASE(reports_a_lagging_replica),
    CASE(reports_unevenly_spread_leaders),
    CASE(drained_and_impaired_nodes_have_no_share_of_the_leaders),
    CASE(reports_mixed_versions),
    CASE(reports_an_available_feature_level),
    CASE(reports_replicas_on_one_machine_or_in_one_zone),
    CASE(reports_an_overdue_backup_and_drill),
    CASE(reports_skewed_and_unsynchronized_clocks),
    CASE(reports_a_nearly_full_disk_or_quota),
    CASE(reports_a_slow_disk),
    CASE(reports_an_unsuitable_file_system),
    CASE(reports_low_file_limits_swap_and_missing_io_uring),
    CASE(connections_must_fit_after_a_failure),
    CASE(a_waiting_node_does_not_count),
    CASE(reports_expiring_certificates),
    CASE(reports_client_credentials_by_expiry),
    CASE(reports_resources_that_run_out),
    CASE(each_certificate_has_its_warning_period),
    CASE(reports_nodes_without_required_authentication),
    CASE(reports_overdue_key_expiry),
    CASE(reports_writes_that_cannot_commit_in_time),
    CASE(reports_damaged_and_diverged_replicas),
    CASE(reports_a_scrubber_that_completes_no_pass),
    CASE(reports_moves_and_a_restore_in_progress),
    CASE(a_new_group_needs_no_leader_unless_the_job_is_stuck),
    CASE(says_why_a_group_with_lost_states_waits),
    CASE(many_of_one_kind_are_counted),
    CASE(a_node_may_stop_only_in_a_healthy_cluster),
};

TEST_MAIN("rpc/health", tests)
