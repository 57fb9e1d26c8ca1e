/* rpc/admin/health_node.c - health checks of disks, limits, clocks and TLS. */
#include "rpc/admin/health_internal.h"
#include "rpc/feature_level.h"
#include "rpc/user.h"

enum {
    FULL_PERCENT = 80,
    TEST_CLUSTER_FREE_BYTES = 1000 * 1000 * 1000,
    CLOCKS_MS = 500,
    FILES_LEAST = 4096,
    SWAP_BYTES = 16 * 1024 * 1024,
    CERTIFICATE_DAYS = 60,
    SCRUB_TIMES = 4, /* Warn when a pass takes this multiple of its expected time. */
};

/* Returns the nodes whose diagnostics satisfy the predicate. */
static struct health_list nodes_that(const struct checker *j,
                                     bool (*matches)(const struct diag *f))
{
    struct health_list l = {0};

    for (uint32_t i = 0; i < j->r->nodes_count; i++) {
        if (j->r->nodes[i].answer == DIAG_RECEIVED && matches(&j->r->nodes[i].diag)) {
            health_list_add(&l, j->r->nodes[i].id);
        }
    }
    return l;
}

/* Adds one finding for all nodes that satisfy the predicate, if there are any. */
static void add_for_nodes(struct checker *j, struct topic t,
                          bool (*matches)(const struct diag *), const char *what,
                          const char *command)
{
    struct health_list l = nodes_that(j, matches);

    t.node = health_list_one(&l);
    if (l.count > 0) {
        health_add(j, t, command, "%s: %s", health_nodes(j, &l), what);
    }
}

static enum health_severity unless_test_cluster(const struct checker *j)
{
    return health_warn_if(!j->is_test_cluster);
}

static uint32_t percent(uint64_t part, uint64_t whole)
{
    if (whole == 0) {
        return 0;
    }
    return (uint32_t)(100 * (double)KV_MIN(part, whole) / (double)whole);
}

/* ---- disks ---- */

/* Returns the higher of disk usage and quota usage, in percent. */
static uint32_t of_disk_space(struct checker *j, const struct diag_node *n)
{
    const struct diag *f = &n->diag;
    uint32_t disk = percent(f->disk_bytes - KV_MIN(f->disk_free_bytes, f->disk_bytes),
                            f->disk_bytes);
    uint32_t quota = KV_MAX(percent(f->log_bytes, f->log_quota_bytes),
                            percent(f->state_bytes, f->state_quota_bytes));
    const char *help =
        quota > disk ? "delete keys, or raise --quota-bytes and --map-bytes and restart"
                     : "free or add disk space, or delete keys";

    if (f->is_full || f->is_reserve_gone) {
        health_add(j, (struct topic){HEALTH_BAD, "disk-full", n->id}, help,
                   "node %" PRIu64 " is full%s%s", n->id,
                   f->is_full ? " and does not count toward quorums" : "",
                   f->is_reserve_gone ? "; no reserve is left for deletes" : "");
    } else if (quota > FULL_PERCENT && quota > disk) {
        health_add(j, (struct topic){HEALTH_WARN, "disk-full", n->id}, help,
                   "node %" PRIu64 " has used %u %% of its quota", n->id, quota);
    } else if (disk > FULL_PERCENT) {
        enum health_severity severity = health_warn_if(
            !j->is_test_cluster || f->disk_free_bytes < TEST_CLUSTER_FREE_BYTES);

        health_add(j, (struct topic){severity, "disk-full", n->id}, help,
                   "node %" PRIu64 ": disk is %u %% full, %s free", n->id, disk,
                   health_size(j, f->disk_free_bytes));
    }
    return KV_MAX(disk, quota);
}

static void of_syncs(struct checker *j, const struct diag_node *n)
{
    struct health_list led = {0};
    bool is_lasting = n->diag.sync_slow_ms >= 10 * MS_PER_MINUTE;
    const char *effect = "";

    if (n->diag.sync_p99_us <= DIAG_SYNC_SLOW_US) {
        return;
    }
    for (uint32_t i = 0; i < j->r->groups_count; i++) {
        if (j->leaders[i] == n->id && j->r->groups[i].id != 0) {
            health_list_add(&led, j->r->groups[i].id);
        }
    }
    if (led.count > 0) {
        effect = health_text(j, "; this delays writes to %s", health_groups(j, &led));
    }
    health_add(j, (struct topic){health_warn_if(is_lasting), "disk-slow", n->id},
               "check iostat -x 1; move the data directory to a faster disk",
               "node %" PRIu64 ": fsync takes %" PRIu64 " ms (p99)%s", n->id,
               n->diag.sync_p99_us / US_PER_MS, effect);
}

static bool is_hung(const struct diag *f)
{
    return f->is_hung;
}

static bool is_on(const struct diag *f, const char *fs)
{
    return strcmp(text_or_empty(f->fs), fs) == 0;
}

static bool is_on_network(const struct diag *f)
{
    return is_on(f, "nfs") || is_on(f, "cifs") || is_on(f, "ceph") || is_on(f, "9p");
}

static bool is_in_memory(const struct diag *f)
{
    return is_on(f, "tmpfs") || is_on(f, "ramfs");
}

static bool is_on_overlay(const struct diag *f)
{
    return is_on(f, "overlay");
}

static bool is_cow(const struct diag *f)
{
    return f->is_cow;
}

static void of_file_systems(struct checker *j)
{
    struct topic t = {unless_test_cluster(j), "file-system", 0};

    add_for_nodes(j, t, is_on_network,
                  "the data directory is on a network file system, where fsync "
                  "may not be durable",
                  "move it to a local disk");
    add_for_nodes(j, t, is_in_memory,
                  "the data directory is in memory and will not survive a reboot",
                  "move it to a disk");
    add_for_nodes(j, t, is_on_overlay,
                  "the data directory is on an overlay and is lost with the container",
                  "move it to a volume");
    add_for_nodes(j, t, is_cow,
                  "the data directory is on btrfs without NOCOW, which slows fsync",
                  "stop the node and copy its files into an empty directory "
                  "marked with chattr +C");
    health_ok(j, "file-system", "file systems are suitable");
}

static void of_damage(struct checker *j, const struct diag_node *n)
{
    const struct diag *f = &n->diag;
    double round_ms = MS_PER_S * ((double)f->log_bytes + (double)f->state_bytes) /
                      (double)KV_MAX(f->scrub_bytes_per_s, 1);

    if (f->damages > 0) {
        health_add(j, (struct topic){HEALTH_WARN, "damage-found", n->id},
                   "check the node's log; test its disk and memory, then restart it",
                   "node %" PRIu64 " has found %" PRIu64
                   " damaged record%s since startup",
                   n->id, f->damages, health_plural(f->damages));
    }
    if (f->repairs > 0) {
        health_add(j, (struct topic){HEALTH_WARN, "damage-found", n->id},
                   "replace its disk; to clear this report, delete REPAIRED in its "
                   "data directory",
                   "node %" PRIu64 " has set aside a damaged state file %" PRIu64
                   " time%s",
                   n->id, f->repairs, health_plural(f->repairs));
    }
    if (f->rebuild_lacks_space && !diag_is_waiting(f)) {
        health_add(j, (struct topic){HEALTH_BAD, "disk-full", n->id},
                   "add space; if the other replicas are healthy, you may delete "
                   "state/damaged-*.mdb in its data directory",
                   "node %" PRIu64 " lacks the space to rebuild its state", n->id);
    }
    if (f->scrub_bytes_per_s > 0 && f->scrub_rounds == 0 && f->uptime_ms > MS_PER_DAY &&
        (double)f->uptime_ms > (double)SCRUB_TIMES * round_ms) {
        health_add(j, (struct topic){HEALTH_WARN, "scrubber", n->id},
                   "check the node's log; raise --scrub-bytes-per-s",
                   "node %" PRIu64 ": the scrubber has not completed a pass in %s",
                   n->id, health_span(j, f->uptime_ms));
    }
}

static void of_discarded(struct checker *j, const struct diag_node *n)
{
    uint64_t count = n->diag.discarded_files;
    const char *more = "";

    if (count > 1) {
        more = health_text(j, ", and %" PRIu64 " more such file%s", count - 1,
                           health_plural(count - 1));
    }
    if (count > 0) {
        health_add(j, (struct topic){HEALTH_WARN, "discarded", n->id},
                   "recover the keys that you need with kvctl import FILE --missing, "
                   "compare the values of the others, and delete the file",
                   "node %" PRIu64 " has the keys of a discarded replica in %s%s",
                   n->id, text_or_empty(n->diag.discarded_file), more);
    }
}

static bool sees_differences(const struct diag *f)
{
    return f->differing > 0;
}

static bool never_scrubs(const struct diag *f)
{
    return f->scrub_bytes_per_s == 0;
}

/* ---- limits ---- */

static uint64_t connections_limit(const struct diag *f)
{
    return diag_connections_limit(f->connections_max, f->auth);
}

/* Assumes that each client of a failed node opens a new connection to another node. */
static void of_spare_connections(struct checker *j)
{
    uint64_t open = 0, limit = 0, largest = 0;

    for (uint32_t i = 0; i < j->r->nodes_count; i++) {
        const struct diag *f = &j->r->nodes[i].diag;

        open += f->connections;
        limit += connections_limit(f);
        largest = KV_MAX(largest, connections_limit(f));
    }
    if (j->out->spare.nodes > 0 && open > limit - largest) {
        health_add(j, (struct topic){HEALTH_WARN, "no-spare-connections", 0},
                   "raise --max-connections and the open file limit",
                   "%" PRIu64 " connections are open, and only %" PRIu64
                   " fit if a node fails",
                   open, limit - largest);
    }
}

static void of_limits(struct checker *j, const struct diag_node *n)
{
    const struct diag *f = &n->diag;
    const char *raise = "raise the limit with LimitNOFILE or ulimit -n";

    if (percent(f->files_open, f->files_max) > FULL_PERCENT) {
        health_add(j, (struct topic){HEALTH_WARN, "open-files", n->id}, raise,
                   "node %" PRIu64 " has %" PRIu64 " of %" PRIu64 " files open", n->id,
                   f->files_open, f->files_max);
    } else if (percent(f->connections, connections_limit(f)) > FULL_PERCENT) {
        health_add(j, (struct topic){HEALTH_WARN, "open-files", n->id},
                   "raise --max-connections and the open file limit",
                   "node %" PRIu64 " has %" PRIu64 " of %" PRIu64 " connections", n->id,
                   f->connections, connections_limit(f));
    } else if (f->files_max > 0 && f->files_max < FILES_LEAST) {
        health_add(j, (struct topic){HEALTH_NOTE, "open-files", n->id}, raise,
                   "node %" PRIu64 " may open only %" PRIu64 " files", n->id,
                   f->files_max);
    }
    /* A few idle pages in swap are harmless. */
    if (f->swap_bytes > SWAP_BYTES && f->swap_bytes > f->memory_bytes / 10) {
        health_add(j, (struct topic){unless_test_cluster(j), "swap", n->id},
                   "add memory, or disable swap with MemorySwapMax=0",
                   "node %" PRIu64 " has %s in swap, which causes stalls", n->id,
                   health_size(j, f->swap_bytes));
    }
}

static void of_memory(struct checker *j, const struct diag_node *n)
{
    uint64_t limit = n->diag.memory_limit_bytes, budget = n->diag.memory_budget_bytes;
    const char *remedy = diag_memory_remedy(limit, budget);

    if (remedy != NULL) {
        health_add(j, (struct topic){HEALTH_WARN, "memory-limit", n->id}, remedy,
                   "node %" PRIu64 " may be killed: its memory limit is %" PRIu64
                   " MiB, its budget %" PRIu64 " MiB",
                   n->id, limit >> 20, budget >> 20);
    }
}

static void of_lookups(struct checker *j, const struct diag_node *n)
{
    if (n->diag.lookup_ms > 0) {
        health_add(j, (struct topic){HEALTH_WARN, "dns-slow", n->id},
                   "check the name servers in its /etc/resolv.conf",
                   "node %" PRIu64 ": a host name lookup takes %s", n->id,
                   health_span(j, n->diag.lookup_ms));
    }
}

static bool lacks_uring(const struct diag *f)
{
    return f->is_uring_off;
}

/* ---- clocks ---- */

static bool is_unsynced(const struct diag *f)
{
    return f->is_clock_unsynced;
}

/* Reports only the skew that exceeds the measurement error of half a round trip. */
static void of_clocks(struct checker *j)
{
    const struct diag_node *ahead = NULL, *late = NULL, *first = NULL;
    double ahead_ms = 0, late_ms = 0, low = 0, high = 0;
    bool is_one_machine = true;

    for (uint32_t i = 0; i < j->r->nodes_count; i++) {
        const struct diag_node *n = &j->r->nodes[i];
        double ms = (double)n->clock_ms, error_ms = (double)n->trip_ms / 2;

        if (n->answer != DIAG_RECEIVED) {
            continue;
        }
        if (first == NULL) {
            first = n;
            low = ms - error_ms;
            high = ms + error_ms;
        }
        low = KV_MIN(low, ms - error_ms);
        high = KV_MAX(high, ms + error_ms);
        is_one_machine = is_one_machine && health_share_machine(first, n);
        /* Each offset is taken at the end of its error range that shrinks the skew. */
        if (ahead == NULL || ms - error_ms > ahead_ms) {
            ahead = n;
            ahead_ms = ms - error_ms;
        }
        if (late == NULL || ms + error_ms < late_ms) {
            late = n;
            late_ms = ms + error_ms;
        }
    }
    if (ahead != NULL && late != NULL && ahead_ms - late_ms > (double)CLOCKS_MS) {
        health_add(
            j, (struct topic){HEALTH_WARN, "clocks", 0},
            "run timedatectl on both machines",
            "the clock of node %" PRIu64 " is %s ahead of node %" PRIu64, ahead->id,
            health_span(j, (uint64_t)KV_MIN(ahead_ms - late_ms, 1e18)), late->id);
    } else if (j->r->nodes_count > 1) {
        health_ok(j, "clocks", "clocks within %.0f ms", KV_MAX(high - low, 1));
    }
    /* Nodes on one machine share a clock, so they agree even if it is wrong. */
    add_for_nodes(
        j, (struct topic){health_warn_if(!is_one_machine), "clock-unsynced", 0},
        is_unsynced, "the clock is not synchronized", "timedatectl set-ntp true");
}

/* ---- certificates and authentication ---- */

struct certificate {
    const char *name;
    const char *command;
    uint64_t until_at_ms;
    uint64_t node;
    uint64_t warn_ms; /* 0 from an older node. */
};

/* Returns the remaining validity in ms, or UINT64_MAX if there is no certificate. */
static uint64_t of_certificate(struct checker *j, struct certificate c)
{
    uint64_t now_ms = j->r->wall_at_ms;
    uint64_t warn_ms = c.warn_ms != 0 ? c.warn_ms : CERTIFICATE_DAYS * MS_PER_DAY;

    if (c.until_at_ms == 0) {
        return UINT64_MAX;
    }
    if (c.until_at_ms <= now_ms) {
        health_add(j, (struct topic){HEALTH_BAD, "certificate", c.node}, c.command,
                   "%s has expired", c.name);
        return 0;
    }
    if (c.until_at_ms - now_ms <= warn_ms) {
        health_add(j, (struct topic){HEALTH_WARN, "certificate", c.node}, c.command,
                   "%s expires in %s", c.name, health_span(j, c.until_at_ms - now_ms));
    }
    return c.until_at_ms - now_ms;
}

const char *health_cert_dir(const struct diag *f)
{
    const char *name = text_or_empty(f->tls_cluster);
    size_t len = strspn(name, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"
                              "0123456789._-");

    if (len == 0 || name[len] != '\0' || name[0] == '-') {
        return "DIR";
    }
    return name;
}

static void of_certificates(struct checker *j)
{
    struct certificate authority = {.name = "the CA certificate"};
    uint64_t least = UINT64_MAX, left;

    for (uint32_t i = 0; i < j->r->nodes_count; i++) {
        const struct diag *f = &j->r->nodes[i].diag;
        uint64_t id = j->r->nodes[i].id;
        struct certificate own = {
            health_text(j, "the certificate of node %" PRIu64, id),
            health_text(j, "kvctl cert renew %s", health_cert_dir(f)),
            f->cert_until_at_ms, id, f->cert_warn_ms};

        if (f->is_intermediate_first) {
            own.name =
                health_text(j, "an intermediate CA certificate of node %" PRIu64, id);
            own.command = "put the renewed CA certificate into tls.crt";
        }
        left = of_certificate(j, own);
        least = KV_MIN(least, left);
        left = of_certificate(
            j, (struct certificate){health_text(j, "public.crt of node %" PRIu64, id),
                                    "replace public.crt and public.key",
                                    f->public_until_at_ms, id, f->public_warn_ms});
        least = KV_MIN(least, left);
        /* All nodes share the CA, so only its earliest expiry is reported. */
        if (f->authority_until_at_ms != 0 &&
            (authority.until_at_ms == 0 ||
             f->authority_until_at_ms < authority.until_at_ms)) {
            authority.until_at_ms = f->authority_until_at_ms;
            authority.warn_ms = f->authority_warn_ms;
            authority.command =
                health_text(j, "kvctl cert rotate %s", health_cert_dir(f));
        }
    }
    left = of_certificate(j, authority);
    if (KV_MIN(least, left) != UINT64_MAX) {
        health_ok(j, "certificate", "certificates valid for %s",
                  health_span(j, KV_MIN(least, left)));
    }
}

static bool has_rejected_files(const struct diag *f)
{
    return f->is_tls_rejected;
}

static bool has_tls(const struct diag *f)
{
    return f->auth != RPC_AUTH_OFF;
}

static bool lacks_tls(const struct diag *f)
{
    return f->auth == RPC_AUTH_OFF;
}

static bool admits_anonymous(const struct diag *f)
{
    return f->auth == RPC_AUTH_OPTIONAL;
}

/* Nodes trust each other, so one node without authentication exposes the cluster. If no
 * node has --tls, the operator chose --insecure deliberately and gets only a note. */
static void of_auth(struct checker *j)
{
    struct topic t = {HEALTH_WARN, "door-open", 0};
    bool is_local = true;

    for (uint32_t i = 0; i < j->r->nodes_count; i++) {
        is_local = is_local && health_is_local(&j->r->nodes[i]);
    }
    if (nodes_that(j, has_tls).count > 0) {
        add_for_nodes(j, t, lacks_tls, "authentication is off (no --tls)",
                      "restart with --tls DIR --insecure");
        add_for_nodes(j, t, admits_anonymous, "authentication is optional (--insecure)",
                      "once all nodes have --tls and all clients log in, restart "
                      "without --insecure");
        health_ok(j, t.id, "authentication is required");
    } else if (!is_local) {
        health_add(j, (struct topic){HEALTH_NOTE, t.id, 0}, "kvctl help cert",
                   "authentication is off: anyone who reaches a node can read "
                   "and write all keys");
    }
}

static bool refuses_scripts(const struct diag *f)
{
    return f->refuses_scripts;
}

static bool runs_scripts(const struct diag *f)
{
    return !f->refuses_scripts;
}

static void of_scripts(struct checker *j)
{
    if (nodes_that(j, runs_scripts).count > 0) {
        add_for_nodes(j, (struct topic){HEALTH_WARN, "scripts-differ", 0},
                      refuses_scripts,
                      "Redis scripts are refused, unlike on other nodes, so they fail "
                      "for some keys",
                      "set --disable-scripts on all nodes, or on none and use builds "
                      "with Lua (kvd --version)");
    }
}

/* ---- restarts ---- */

static bool is_moved(const struct diag *f)
{
    return f->is_dir_moved;
}

static bool cannot_record_start(const struct diag *f)
{
    return f->is_full && f->is_reserve_gone;
}

/* What a node can know to prevent its next start. */
static const struct obstacle {
    bool (*matches)(const struct diag *f);
    struct topic topic;
    const char *what, *command;
} obstacles[] = {
    {is_hung,
     {HEALTH_BAD, "disk-hung", 0},
     "the disk is hung: a write to the log does not complete",
     "check dmesg and the volume; the node recovers when its disk does"},
    {has_rejected_files,
     {HEALTH_WARN, "certificate", 0},
     "the new certificate files were rejected, so a restart would fail",
     "see the node's log; copy tls.crt, tls.key and ca.crt completely"},
    {is_moved,
     {HEALTH_WARN, "restart", 0},
     "the data directory was renamed, so a restart would not find it",
     "move it back, or change --data-dir before the restart"},
    {cannot_record_start,
     {HEALTH_WARN, "restart", 0},
     "the disk's reserve is used up, so a restart would fail or count as a rollback",
     "free or add disk space"},
};

static bool has_expired(const struct checker *j, uint64_t until_at_ms)
{
    return until_at_ms != 0 && until_at_ms <= j->r->wall_at_ms;
}

void health_of_restart(struct checker *j, uint32_t node)
{
    const struct diag_node *n = diag_node_find(j->r, node);

    for (size_t i = 0; n != NULL && i < KV_ARRAY_COUNT(obstacles); i++) {
        const struct obstacle *o = &obstacles[i];

        if (o->matches(&n->diag)) {
            health_add(j, (struct topic){o->topic.severity, o->topic.id, node},
                       o->command, "node %u: %s", node, o->what);
        }
    }
    /* Open links outlive a certificate, but a new one needs those of both ends. */
    for (uint32_t i = 0; i < j->r->nodes_count; i++) {
        const struct diag_node *any = &j->r->nodes[i];

        if (has_expired(j, any->diag.cert_until_at_ms) ||
            has_expired(j, any->diag.authority_until_at_ms)) {
            health_add(j, (struct topic){HEALTH_BAD, "certificate", any->id},
                       "renew it first; see: kvctl check",
                       "the certificate of node %" PRIu64 " or its CA has expired, so "
                       "a restarted node could not connect again",
                       any->id);
        }
    }
}

void health_of_machines(struct checker *j)
{
    uint32_t full = 0, given = 0;

    for (uint32_t i = 0; i < j->r->nodes_count; i++) {
        const struct diag_node *n = &j->r->nodes[i];

        if (n->answer == DIAG_RECEIVED) {
            uint32_t usage = of_disk_space(j, n);

            given++;
            full = KV_MAX(full, usage);
            of_syncs(j, n);
            of_damage(j, n);
            of_discarded(j, n);
            of_limits(j, n);
            of_memory(j, n);
            of_lookups(j, n);
        }
    }
    if (given == 0) {
        return;
    }
    if (!j->is_unformed) { /* Offsets are measured within a cluster. */
        of_clocks(j);
    }
    of_spare_connections(j);
    of_scripts(j);
    health_ok(j, "disk-full", "disks %u %% full", full);
    for (size_t i = 0; i < KV_ARRAY_COUNT(obstacles); i++) {
        add_for_nodes(j, obstacles[i].topic, obstacles[i].matches, obstacles[i].what,
                      obstacles[i].command);
    }
    of_certificates(j);
    of_auth(j);
    health_ok(j, "disk-slow", "no disk is slow");
    of_file_systems(j);
    add_for_nodes(j, (struct topic){HEALTH_BAD, "differing", 0}, sees_differences,
                  "replicas of a group hold different data",
                  "search the logs for state=differs");
    add_for_nodes(j, (struct topic){HEALTH_NOTE, "scrubber", 0}, never_scrubs,
                  "the scrubber is off, so damage is detected late",
                  "set --scrub-bytes-per-s");
    add_for_nodes(j, (struct topic){HEALTH_NOTE, "io-uring", 0}, lacks_uring,
                  "io_uring is off, so writes are slightly slower", "");
    health_ok(j, "damage-found", "no damage found");
    health_ok(j, "open-files", "open file limits are sufficient");
    health_ok(j, "swap", "no node is swapping");
}
