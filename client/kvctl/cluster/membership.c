/* client/kvctl/cluster/membership.c - the commands that reconfigure the cluster. */
#include "client/kvctl/cluster/membership.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>
#include <uv.h>

#include "client/kvctl/cluster/commands.h"
#include "client/kvctl/cluster/moves.h"
#include "client/kvctl/core/call.h"
#include "client/kvctl/core/cluster_find.h"
#include "client/kvctl/core/level.h"
#include "client/kvctl/core/out.h"
#include "common/io/monotonic.h"
#include "common/tls/make.h"
#include "common/util/address.h"
#include "rpc/admin/health.h"
#include "rpc/limits.h"

enum {
    POLL_MS = 200,      /* Poll interval of --wait. */
    PROGRESS_MS = 2000, /* The least time between two lines of progress. */
    STUCK_MS = 15000,   /* Between checks of a job that shows no progress. */
};

int membership_node_take(const char *word, uint32_t *out)
{
    uint64_t number;

    if (!ctl_number_parse(word, UINT32_MAX, &number) || number == 0) {
        return ctl_fail(CTL_USAGE, "\"%s\" is not a node ID; see: kvctl status", word);
    }
    *out = (uint32_t)number;
    return CTL_OK;
}

json_t *membership_json(const struct kv_result *r)
{
    json_t *out = json_object();

    ctl_json_set(out, "level", json_integer(r->level));
    ctl_json_set(out, "epoch", json_integer((json_int_t)r->epoch));
    ctl_json_set(out, "replicas", json_integer(r->replicas));
    ctl_json_set(out, "bytes", json_integer((json_int_t)r->bytes));
    ctl_json_set(out, "at", ctl_json_at(&r->at));
    return out;
}

static void change_print(struct ctl *ctl, const struct kv_result *r)
{
    if (ctl->format == CTL_JSON) {
        ctl_json_print(membership_json(r));
    } else {
        printf("%s\n", ctl_advice(ctl, ctl_escape(ctl, r->told)));
    }
}

/* ---- waiting ---- */

int membership_wait_take(const struct ctl *ctl, uint32_t *out_ms)
{
    const char *wait = ctl->values[CTL_OPT_WAIT];

    if (wait == NULL) {
        *out_ms = 0;
        return CTL_OK;
    }
    *out_ms = ctl_time_parse(wait);
    if (*out_ms == 0 && strcmp(wait, "0") != 0) {
        return ctl_fail(CTL_USAGE, "\"%s\" is not a duration; for example: --wait 10m",
                        wait);
    }
    return CTL_OK;
}

/* Prints the cause if the resharding job is stuck. */
static void stuck_say(struct ctl *ctl)
{
    struct kv_request request = kv_moves();
    const struct kv_result *r;

    request.deadline_ms = ctl_node_ms(ctl);
    r = kv_wait(ctl->client, request);
    if (r->error == 0 && view_job_is_stuck(kv_result_job(r))) {
        ctl_say("resharding is %s", view_job_stuck_text(ctl, kv_result_job(r)));
    }
    kv_result_free(r);
}

int membership_wait(struct ctl *ctl, uint32_t wait_ms, struct view_goal goal)
{
    uint64_t now_ms = monotonic_ms();
    uint64_t until_ms = now_ms + wait_ms;
    uint64_t show_at = 0, check_at = now_ms + STUCK_MS;
    const char *left = "", *shown = "";

    ctl->retry_until = until_ms;
    for (;;) {
        bool is_job = false;
        int status;

        ctl->deadline_at = now_ms + ctl->timeout_ms; /* Per poll. */
        status = view_pending(ctl, &goal, &left, &is_job);
        if (status != CTL_OK || left[0] == '\0') {
            return status;
        }
        if (is_job && now_ms >= KV_MIN(check_at, until_ms)) {
            stuck_say(ctl);
            check_at = now_ms + STUCK_MS;
        }
        if (now_ms >= until_ms) {
            return ctl_fail(CTL_UNKNOWN,
                            "%s; the change is still in progress. See: kvctl moves",
                            left);
        }
        if (is_job && now_ms >= show_at && strcmp(left, shown) != 0) {
            ctl_say("%s", left);
            shown = left;
            show_at = now_ms + PROGRESS_MS;
            check_at = now_ms + STUCK_MS;
        }
        uv_sleep(POLL_MS);
        now_ms = monotonic_ms();
    }
}

static int wait_for_map(struct ctl *ctl, uint32_t wait_ms, struct view_goal goal)
{
    int status = membership_wait(ctl, wait_ms, goal);

    if (status == CTL_OK && ctl->format != CTL_JSON) {
        printf("done\n");
    }
    return status;
}

/* Requests a change. On CTL_OK the change was accepted, or would be in a dry run, and
 * the caller frees *out. Any other status follows a message. */
static int change_ask(struct ctl *ctl, struct kv_request request, uint32_t *out_wait_ms,
                      const struct kv_result **out)
{
    int status = membership_wait_take(ctl, out_wait_ms);

    request.dry_run = ctl_has(ctl, CTL_OPT_DRY_RUN);
    if (request.dry_run) {
        *out_wait_ms = 0;
    }
    if (status == CTL_OK && ctl->client == NULL) {
        status = cluster_find(ctl, FIND_MEMBERSHIP, NULL);
    }
    if (status != CTL_OK) {
        return status;
    }
    return ctl_call(ctl, request, out);
}

/* Requests a change, prints the response, and with --wait waits for its map and the
 * rest of the goal. */
static int change_toward(struct ctl *ctl, struct kv_request request,
                         struct view_goal goal)
{
    const struct kv_result *r;
    uint32_t wait_ms;
    int status = change_ask(ctl, request, &wait_ms, &r);

    if (status != CTL_OK) {
        return status;
    }
    goal.epoch = r->epoch;
    change_print(ctl, r);
    kv_result_free(r);
    (void)fflush(stdout);
    if (wait_ms == 0) {
        return CTL_OK;
    }
    return wait_for_map(ctl, wait_ms, goal);
}

static int change(struct ctl *ctl, struct kv_request request)
{
    return change_toward(ctl, request, (struct view_goal){0});
}

int ctl_moves_wait(struct ctl *ctl)
{
    const struct view_goal goal = {.awaited = VIEW_AWAIT_ALL};
    uint32_t wait_ms;
    int status = membership_wait_take(ctl, &wait_ms);

    if (status != CTL_OK) {
        return status;
    }
    status = cluster_find(ctl, FIND_QUIET, NULL);
    if (status != CTL_OK) {
        return status;
    }
    return wait_for_map(ctl, wait_ms, goal);
}

int ctl_move_cancel(struct ctl *ctl)
{
    const char *job = ctl->words[1];
    uint64_t group;

    if (strcmp(job, "s") == 0) {
        return change_toward(ctl, kv_cancel_groups(),
                             (struct view_goal){.awaited = VIEW_AWAIT_JOB});
    }
    if (job[0] != 'r' || !ctl_number_parse(job + 1, KV_GROUPS_MAX - 1, &group)) {
        return ctl_fail(CTL_USAGE,
                        "\"%s\" is not a job name such as r4 or s; see: kvctl moves",
                        job);
    }
    return change(ctl, kv_move_cancel((uint32_t)group));
}

/* ---- cluster upgrade, set-replicas, set-heal ---- */

static int upgrade(struct ctl *ctl)
{
    struct kv_request request = kv_upgrade(0);
    uint32_t wait_ms;
    int status;

    if (ctl_has(ctl, CTL_OPT_WITHOUT)) {
        status = membership_node_take(ctl->values[CTL_OPT_WITHOUT], &request.node);
        if (status != CTL_OK) {
            return status;
        }
    }
    status = membership_wait_take(ctl, &wait_ms);
    if (status != CTL_OK) {
        return status;
    }
    status = cluster_find(ctl, FIND_CHANGE, NULL);
    if (status != CTL_OK) {
        return status;
    }
    return change(ctl, request);
}

static int set_replicas(struct ctl *ctl)
{
    const char *w_text = ctl->values[CTL_OPT_W];
    struct kv_request request;
    uint64_t count, w = 0;

    if (!ctl_number_parse(ctl->words[1], KV_REPLICAS_MAX, &count) || count == 0) {
        return ctl_fail(CTL_USAGE, "\"%s\" is not a number of replicas from 1 to %d",
                        ctl->words[1], KV_REPLICAS_MAX);
    }
    if (w_text != NULL && strcmp(w_text, "majority") == 0) {
        w = count / 2 + 1;
    } else if (w_text != NULL &&
               (!ctl_number_parse(w_text, KV_REPLICAS_MAX, &w) || w == 0)) {
        return ctl_fail(
            CTL_USAGE,
            "\"%s\" is not a write quorum; give a number of replicas or \"majority\"",
            w_text);
    }
    request = kv_set_replicas((uint32_t)count);
    request.w = (uint32_t)w;
    return change(ctl, request);
}

static int set_heal(struct ctl *ctl)
{
    const char *word = ctl->words[1];
    uint32_t ms = ctl_time_parse(word);

    if (ms == 0 && strcmp(word, "off") != 0 && strcmp(word, "0") != 0) {
        return ctl_fail(
            CTL_USAGE,
            "\"%s\" is not a valid duration; give up to 30 days, such as 30m, or "
            "\"off\"",
            word);
    }
    return change(ctl, kv_set_heal(ms));
}

static const struct ctl_word cluster_words[] = {
    {"set-w", "set-w W", 2, 2, CTL_BIT(GROUP), ctl_set_w},
    {"set-replicas", "set-replicas N", 2, 2,
     CTL_BIT(DRY_RUN) | CTL_BIT(WAIT) | CTL_BIT(W), set_replicas},
    {"set-heal", "set-heal TIME|off", 2, 2, CTL_BIT(DRY_RUN) | CTL_BIT(WAIT), set_heal},
    {"upgrade", "upgrade", 1, 1, CTL_BIT(DRY_RUN) | CTL_BIT(WAIT) | CTL_BIT(WITHOUT),
     upgrade},
};

int ctl_cluster(struct ctl *ctl)
{
    return ctl_word_run(ctl, cluster_words, KV_ARRAY_COUNT(cluster_words));
}

/* ---- joining nodes ---- */

static bool is_loopback(const char *address)
{
    char host[ADDRESS_HOST_BYTES];
    uint16_t port;

    return address_parse(kv_bytes_str(address), host, &port) == NULL &&
           health_is_loopback(host);
}

/* Lists the peer addresses that a joining node contacts: those of all nodes except
 * `but`. Sets *out_local to a listed node that advertises a loopback address, if
 * any. */
static int members_list(struct ctl *ctl, uint32_t but, const char **out,
                        uint32_t *out_local)
{
    const struct kv_result *r;
    int status = cluster_find(ctl, FIND_MEMBERSHIP, &r);

    if (status != CTL_OK) {
        return status;
    }
    *out = "";
    for (size_t i = 0; i < r->cluster->nodes_count; i++) {
        const struct kv_node *n = &r->cluster->nodes[i];
        const char *host = address_without_wildcard(n->host); /* In an old map. */
        char address[ADDRESS_TEXT_BYTES];

        if (n->id != but) {
            *out = ctl_text(ctl, "%s%s%s", *out, (*out)[0] != '\0' ? "," : "",
                            address_print(host, n->peer_port, address));
            if (*out_local == 0 && health_is_loopback(host)) {
                *out_local = n->id;
            }
        }
    }
    kv_result_free(r);
    return CTL_OK;
}

static int ticket_make(uint32_t *out)
{
    do {
        int rc = uv_random(NULL, NULL, out, sizeof *out, 0, NULL);

        if (rc != 0) {
            return ctl_fail(CTL_DATA, "cannot generate random numbers: %s",
                            uv_strerror(rc));
        }
    } while (*out == 0);
    return CTL_OK;
}

/* Returns the command line that starts the new node. kvd listens on a non-loopback
 * address only with --tls or --insecure. */
static const char *start_line(struct ctl *ctl, const char *listen, const char *ticket,
                              const char *members)
{
    const char *zone = ctl->values[CTL_OPT_ZONE];
    const char *zone_option = "", *security_option = "";

    if (zone != NULL) {
        zone_option = ctl_text(ctl, " %s", ctl_option_text(ctl, "zone", zone));
    }
    if (ctl->url.scheme == URL_TLS) {
        security_option = " --tls /etc/kvd/tls";
    } else if (!is_loopback(listen)) {
        security_option = " --insecure";
    }
    return ctl_text(ctl, "kvd --data-dir DIR --listen %s%s%s --join %s",
                    ctl_quoted(ctl, listen), zone_option, security_option,
                    ctl_quoted(ctl, ctl_text(ctl, "%s@%s", ticket, members)));
}

/* Returns the command that issues the node's certificate, or "" without TLS. */
static const char *certificate_line(struct ctl *ctl, unsigned long node,
                                    const char *listen)
{
    char host[ADDRESS_HOST_BYTES], why[TLS_WHY_BYTES];
    struct tls_signers signers = {0};
    uint16_t port;

    if (ctl->url.scheme != URL_TLS ||
        address_parse(kv_bytes_str(listen), host, &port) != NULL) {
        return "";
    }
    if (ctl->tls_dir == NULL ||
        tls_signers_read(ctl->tls_dir, NULL, &signers, why) != 0) {
        signers.cluster[0] = '\0';
    }
    return ctl_text(ctl, "kvctl cert node %s %lu %s",
                    signers.cluster[0] != '\0' ? signers.cluster : "DIR", node,
                    ctl_quoted(ctl, host));
}

/* A join ticket is NODE.SECRET, or just NODE if the node has already joined. */
static bool has_secret(const char *ticket)
{
    return strchr(ticket, '.') != NULL;
}

static void newcomer_print(struct ctl *ctl, const struct kv_result *r,
                           const char *listen, const char *members)
{
    const char *ticket = ctl_escape(ctl, r->told);
    bool has_joined = !has_secret(ticket);
    unsigned long node = strtoul(ticket, NULL, 10);
    const char *line = "", *certificate = "", *first = "", *note = "", *stop = "";

    if (!has_joined) {
        line = start_line(ctl, listen, ticket, members);
        certificate = certificate_line(ctl, node, listen);
    }
    if (certificate[0] != '\0') {
        first = ctl_text(ctl, "first here:   %s\n", certificate);
    }
    if (r->value.len > 0) {
        note = ctl_advice(ctl, ctl_escape(ctl, r->value));
    }
    if (note[0] != '\0') {
        stop = ". ";
    }
    if (ctl->format == CTL_JSON) {
        json_t *out = json_object();

        ctl_json_set(out, "node", json_integer((json_int_t)node));
        ctl_json_set(out, "start", json_string(line));
        if (certificate[0] != '\0') {
            ctl_json_set(out, "certificate", json_string(certificate));
        }
        if (note[0] != '\0') {
            ctl_json_set(out, "note", json_string(note));
        }
        ctl_json_set(out, "epoch", json_integer((json_int_t)r->epoch));
        ctl_json_print(out);
    } else if (has_joined) {
        printf("node %lu has already joined\n", node);
    } else if (ctl_has(ctl, CTL_OPT_DRY_RUN)) {
        printf("node %lu could %s%s%s\n", node,
               r->op == KV_OP_NODE_ADD ? "be added" : "move to that address", stop,
               note);
    } else if (r->op == KV_OP_NODE_ADD) {
        printf("node %lu: added; replicas move to it once it has joined%s%s\n"
               "%sstart there:  %s\n",
               node, stop, note, first, line);
    } else {
        printf("%sstart there:  %s\n", first, line);
    }
    (void)fflush(stdout); /* A script may need the line while kvctl waits. */
}

/* Admits a machine that will present a new join secret, and prints how to start it. */
static int newcomer(struct ctl *ctl, struct kv_request request, const char *listen)
{
    const char *members = "";
    const struct kv_result *r;
    uint32_t secret = 0, local = 0, wait_ms;
    int status = members_list(ctl, request.node, &members, &local);

    if (status != CTL_OK) {
        return status;
    }
    status = ticket_make(&secret);
    if (status != CTL_OK) {
        return status;
    }
    request.lock_token = secret;
    request.value = kv_str(listen);
    status = change_ask(ctl, request, &wait_ms, &r);
    if (status != CTL_OK) {
        return status;
    }
    newcomer_print(ctl, r, listen, members);
    /* The cluster has accepted the change, so this is only a warning. */
    if (local != 0 && !is_loopback(listen) && has_secret(ctl_escape(ctl, r->told))) {
        (void)ctl_fail(CTL_OK,
                       "node %u advertises a loopback address, which other machines "
                       "cannot reach. Restart it with --listen or --advertise set to "
                       "its host, then repeat this command",
                       local);
    }
    if (wait_ms > 0) {
        uint32_t node = (uint32_t)strtoul(ctl_escape(ctl, r->told), NULL, 10);

        status = wait_for_map(ctl, wait_ms,
                              (struct view_goal){.epoch = r->epoch, .awaited = node});
    }
    kv_result_free(r);
    return status;
}

/* ---- node add, replace, remove, undrain ---- */

static int add(struct ctl *ctl)
{
    struct kv_request request = kv_node_add(0, 0, kv_nil());

    if (ctl->words_count > 1) {
        int status = membership_node_take(ctl->words[1], &request.node);

        if (status != CTL_OK) {
            return status;
        }
    }
    if (!ctl_has(ctl, CTL_OPT_LISTEN)) {
        return ctl_fail(
            CTL_USAGE,
            "the node's client address is missing; use: kvctl node add --listen "
            "HOST:PORT");
    }
    request.change = ctl_has(ctl, CTL_OPT_READER) ? KV_CHANGE_READER : 0;
    return newcomer(ctl, request, ctl->values[CTL_OPT_LISTEN]);
}

/* The cluster cannot verify that the disk is gone, so the operator must confirm it. */
static int gone_confirm(uint32_t node)
{
    char line[32] = "";
    uint64_t typed = 0;

    (void)fprintf(
        stderr,
        "Writes will not wait for the old disk of node %u. If a kvd still runs on that "
        "disk, it may answer quorum reads with stale values. Type the node ID to "
        "confirm: ",
        node);
    if (fgets(line, sizeof line, stdin) != NULL) {
        line[strcspn(line, "\r\n")] = '\0';
    }
    if (!isatty(STDIN_FILENO)) {
        (void)fputc('\n', stderr);
    }
    if (!ctl_number_parse(line, UINT32_MAX, &typed) || typed != node) {
        return ctl_fail(CTL_USAGE,
                        "the input does not match node ID %u; nothing was changed",
                        node);
    }
    return CTL_OK;
}

static int gone_take(const struct ctl *ctl, struct kv_request *request)
{
    if (!ctl_has(ctl, CTL_OPT_DISK_IS_GONE)) {
        return CTL_OK;
    }
    request->change = KV_CHANGE_DISK_IS_GONE;
    if (ctl_has(ctl, CTL_OPT_DRY_RUN)) {
        return CTL_OK;
    }
    return gone_confirm(request->node);
}

static int replace(struct ctl *ctl)
{
    const char *with = ctl->values[CTL_OPT_WITH];
    struct kv_request request =
        with != NULL ? kv_replace_with(0, 0, kv_nil()) : kv_replace(0);
    int status = membership_node_take(ctl->words[1], &request.node);

    if (status != CTL_OK) {
        return status;
    }
    status = gone_take(ctl, &request);
    if (status != CTL_OK) {
        return status;
    }
    if (with != NULL) {
        return newcomer(ctl, request, with);
    }
    return change(ctl, request);
}

static int remove_nodes(struct ctl *ctl)
{
    struct kv_request request = kv_node_remove(0);
    uint32_t nodes[CTL_WORDS_MAX] = {0};
    const struct view_goal goal = {.removed = nodes,
                                   .removed_count = (uint32_t)ctl->words_count - 1};
    const char *others = "";
    int status = membership_node_take(ctl->words[1], &nodes[0]);

    for (int i = 2; status == CTL_OK && i < ctl->words_count; i++) {
        status = membership_node_take(ctl->words[i], &nodes[i - 1]);
        others = ctl_text(ctl, "%s%s%u", others, i > 2 ? "," : "", nodes[i - 1]);
    }
    if (status != CTL_OK) {
        return status;
    }
    request.node = nodes[0];
    request.value = kv_str(others);
    if (ctl_has(ctl, CTL_OPT_DISK_IS_GONE) && others[0] != '\0') {
        return ctl_fail(CTL_USAGE, "--disk-is-gone accepts only one node at a time");
    }
    status = gone_take(ctl, &request);
    if (status != CTL_OK) {
        return status;
    }
    return change_toward(ctl, request, goal);
}

static int undrain(struct ctl *ctl)
{
    struct kv_request request = kv_node_undrain(0);
    int status = membership_node_take(ctl->words[1], &request.node);

    if (status != CTL_OK) {
        return status;
    }
    return change(ctl, request);
}

static const struct ctl_word node_words[] = {
    {"add", "add [NODE] --listen HOST:PORT", 1, 2,
     CTL_BIT(DRY_RUN) | CTL_BIT(WAIT) | CTL_BIT(LISTEN) | CTL_BIT(ZONE) |
         CTL_BIT(READER),
     add},
    {"remove", "remove NODE...", 2, CTL_WORDS_MAX,
     CTL_BIT(DRY_RUN) | CTL_BIT(WAIT) | CTL_BIT(DISK_IS_GONE), remove_nodes},
    {"replace", "replace NODE", 2, 2,
     CTL_BIT(DRY_RUN) | CTL_BIT(WAIT) | CTL_BIT(WITH) | CTL_BIT(ZONE) |
         CTL_BIT(DISK_IS_GONE),
     replace},
    {"drain", "drain NODE", 2, 2, CTL_BIT(DRY_RUN) | CTL_BIT(WAIT), ctl_node_drain},
    {"undrain", "undrain NODE", 2, 2, CTL_BIT(DRY_RUN) | CTL_BIT(WAIT), undrain},
};

int ctl_node(struct ctl *ctl)
{
    return ctl_word_run(ctl, node_words, KV_ARRAY_COUNT(node_words));
}
