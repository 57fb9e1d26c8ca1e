/* client/kvctl/cluster/top.c - `kvctl top`: fetches a diagnostics report every second
 * from any node that responds.
 *
 * The connection is reused, since a login costs more than a report. On a terminal, top
 * uses the alternate screen and keeps retrying while no node responds. */
#include "client/kvctl/cluster/top.h"

#include <inttypes.h>
#include <stdio.h>
#include <sys/ioctl.h>
#include <termios.h>
#include <unistd.h>
#include <uv.h>

#include "client/kvctl/cluster/check.h"
#include "client/kvctl/cluster/commands.h"
#include "client/kvctl/cluster/top_probe.h"
#include "client/kvctl/core/call.h"
#include "client/kvctl/core/cluster_find.h"
#include "client/kvctl/core/endpoints.h"
#include "client/kvctl/core/loop.h"
#include "client/kvctl/core/terminal.h"
#include "common/io/monotonic.h"
#include "common/util/address.h"

enum {
    EVERY_MS = 1000,
    KEYS_MS = 100, /* Keyboard poll interval. */
    URLS_MAX = CTL_ENDPOINTS_MAX + KV_NODES_MAX,
    OTHER_LINES = 9, /* Screen lines other than the node rows. */
    ARENA_BLOCK_BYTES = 64 * 1024,
};

struct sample {
    struct arena arena;
    struct diag_report report;
};

struct top {
    struct ctl *ctl;
    struct ctl *frame;          /* Its arena is reset for each frame. */
    const char *urls[URLS_MAX]; /* The endpoints, then the map's nodes. */
    struct kv_options options;
    uint32_t urls_count, current;
    struct kv_client *client;       /* For urls[current]; NULL until needed. */
    const struct kv_result *result; /* Of the last request; may be NULL. */
    bool is_asking;
    bool met_other_cluster;   /* During the last sample_take(). */
    uint64_t epoch;           /* Of the newest map whose nodes are in `urls`. */
    struct sample samples[2]; /* The newest, then the previous one. */
    struct top_probes probes;
    bool has_screen, has_keys, quits;
    struct termios keys; /* The terminal settings to restore. */
};

/* ---- the terminal ---- */

static void screen_open(struct top *t)
{
    struct termios raw;

    t->has_screen = true;
    (void)setvbuf(stdout, NULL, _IOFBF, 0); /* Write each frame at once. */
    t->has_keys = false;
    if (tcgetpgrp(STDIN_FILENO) == getpgrp()) {
        t->has_keys = tcgetattr(STDIN_FILENO, &t->keys) == 0;
    }
    if (t->has_keys) {
        raw = t->keys;
        raw.c_lflag &= ~(tcflag_t)(ICANON | ECHO);
        raw.c_cc[VMIN] = raw.c_cc[VTIME] = 0;
        raw.c_cc[VSUSP] = raw.c_cc[VQUIT] =
            _POSIX_VDISABLE; /* They would leave it in raw mode. */
        (void)tcsetattr(STDIN_FILENO, TCSANOW, &raw);
    }
    /* No wrapping, no cursor. Echo is off by now, so no key appears on the screen. */
    terminal_control(STDOUT_FILENO, "\033[?1049h\033[?7l\033[?25l");
}

static void screen_close(struct top *t)
{
    if (t->has_keys) {
        (void)tcsetattr(STDIN_FILENO, TCSANOW, &t->keys);
    }
    if (t->has_screen) {
        terminal_control(STDOUT_FILENO, "\033[?25h\033[?7h\033[?1049l");
    }
    t->has_keys = t->has_screen = false;
}

static uint32_t screen_rows(void)
{
    struct winsize size;

    if (ioctl(STDOUT_FILENO, TIOCGWINSZ, &size) != 0 || size.ws_row == 0) {
        return KV_NODES_MAX;
    }
    return size.ws_row > OTHER_LINES ? (uint32_t)size.ws_row - OTHER_LINES : 1;
}

/* Runs one event loop iteration, and sets t->quits after a signal or the key q. */
static void loop_step(struct top *t, uint64_t ms)
{
    char key;

    ctl_loop_turn(t->ctl, KV_MIN(ms, KEYS_MS));
    t->ctl->ended_by = ctl_loop_signal(t->ctl);
    t->quits = t->ctl->ended_by != 0;
    while (t->has_keys && read(STDIN_FILENO, &key, 1) == 1) {
        t->quits = t->quits || key == 'q' || key == 'Q';
    }
}

/* ---- fetching reports ---- */

static void url_add(struct top *t, const char *address)
{
    ctl_options(t->ctl, address, &t->options);
    for (uint32_t i = 0; i < t->urls_count; i++) {
        if (strcmp(t->urls[i], t->options.endpoints) == 0) {
            return;
        }
    }
    if (t->urls_count < URLS_MAX) {
        t->urls[t->urls_count++] = t->options.endpoints;
    }
}

/* The node that has returned the map comes first: it responds, and is not cut off. */
static void urls_init(struct top *t, const struct kv_result *found)
{
    const struct kv_cluster *map = found->cluster;
    struct kv_bytes list = kv_bytes_str(t->ctl->endpoints), item;

    url_add(t, found->endpoint);
    while (t->urls_count < CTL_ENDPOINTS_MAX && address_next(&list, &item)) {
        url_add(t, ctl_text(t->ctl, "%.*s", (int)item.len, (const char *)item.data));
    }
    for (size_t i = 0; i < map->nodes_count; i++) {
        url_add(t, view_address(t->ctl, &map->nodes[i]));
    }
    t->epoch = map->epoch;
}

/* Adds nodes that have joined, so that top outlives the nodes that it started with. */
static void urls_update(struct top *t, const struct diag_report *r)
{
    for (uint32_t i = 0; r->epoch > t->epoch && i < r->nodes_count; i++) {
        const struct kv_node node = {.host = r->nodes[i].host,
                                     .client_port = (uint16_t)r->nodes[i].client_port};

        url_add(t, view_address(t->ctl, &node));
    }
    t->epoch = KV_MAX(t->epoch, r->epoch);
}

static void url_next(struct top *t)
{
    kv_free(t->client);
    t->client = NULL;
    t->current = (t->current + 1) % t->urls_count;
}

static void on_diag(struct kv_client *client, const struct kv_result *r, void *ctx)
{
    struct top *t = ctx;

    (void)client;
    if (t->is_asking) {
        t->is_asking = false;
        t->result = kv_result_copy(r);
        uv_stop(ctl_loop_uv(t->ctl));
    }
}

static void ask(struct top *t)
{
    kv_result_free(t->result);
    t->result = NULL;
    if (t->client == NULL) {
        struct kv_options options = t->options;

        options.endpoints = t->urls[t->current];
        options.loop = ctl_loop_uv(t->ctl);
        options.deadline_ms = options.connect_ms = ctl_node_ms(t->ctl);
        options.connect_rounds = 1;
        options.routing = KV_ROUTE_ENDPOINTS;
        if (kv_new(&options, &t->client) != 0) {
            t->client = NULL;
            return;
        }
    }
    t->is_asking = kv_start(t->client, kv_diagnostics(), on_diag, t) == 0;
    while (t->is_asking && !t->quits) {
        loop_step(t, KEYS_MS);
    }
    t->is_asking = false;
}

/* Tries each URL at most once. Returns false if no report arrived. */
static bool sample_take(struct top *t, uint64_t cluster)
{
    struct sample next;

    arena_init(&next.arena, ARENA_BLOCK_BYTES, DIAG_ARENA_BYTES);
    t->met_other_cluster = false;
    for (uint32_t i = 0; i < t->urls_count && !t->quits; i++) {
        struct report_span span = {.began_ms = monotonic_ms()};
        bool has_report = false;

        ask(t);
        span.ended_ms = monotonic_ms();
        if (t->result != NULL && t->result->error == 0) {
            struct kv_bytes bytes =
                kv_bytes(t->result->value.data, t->result->value.len);

            has_report = diag_decode(bytes, &next.arena, &next.report) == 0;
        }
        if (has_report && next.report.cluster != cluster && next.report.cluster != 0) {
            t->met_other_cluster = true;
        } else if (has_report && next.report.cluster == cluster) {
            urls_update(t, &next.report);
            arena_close(&t->samples[1].arena);
            t->samples[1] = t->samples[0];
            t->samples[0] = next;
            /* A node that hears from only a minority may be cut off, so the next sample
             * comes from another node. */
            if (top_is_minority(&next.report)) {
                url_next(t);
            }
            top_probes_start(&t->probes, t->ctl, &t->samples[0].report, span,
                             &t->samples[0].arena);
            while (t->probes.pending > 0 && !t->quits) {
                loop_step(t, KEYS_MS);
            }
            return true;
        }
        arena_reset(&next.arena);
        url_next(t);
        if (t->result != NULL && t->result->error == KV_ERR_DENIED) {
            break;
        }
    }
    arena_close(&next.arena);
    return false;
}

static int sample_fail(struct top *t)
{
    if (t->met_other_cluster) {
        return ctl_other_cluster_fail();
    }
    if (t->result != NULL && t->result->error != 0) {
        return ctl_result_fail(t->ctl, t->result);
    }
    return ctl_fail(CTL_DATA, "no node returned valid diagnostics. Try: kvctl status");
}

/* ---- display ---- */

static void screen_draw(struct top *t, bool is_fresh)
{
    const struct diag_report *r = &t->samples[0].report;
    struct health health;

    terminal_control(STDOUT_FILENO, "\033[H\033[J");
    printf("cluster %016" PRIx64 ", reported by node %" PRIu64 "      q quits\n\n",
           r->cluster, r->asked);
    if (!is_fresh) {
        printf("!! no node responds; retrying\n");
        return;
    }
    top_show(t->frame, r, &t->samples[1].report, screen_rows());
    if (health_check(r, &t->frame->arena, &health) != 0) {
        return;
    }
    printf("\n%s", health.verdict);
    if (health.worst >= HEALTH_WARN) {
        printf("\n!  %s   (all: %s)", health.findings[0].what,
               ctl_text(t->frame, "kvctl check"));
    }
}

/* Prints `count` samples; with 0, redraws the screen until the user quits. */
static int run(struct top *t, uint64_t cluster, uint64_t count)
{
    uint64_t due = monotonic_ms() + EVERY_MS;
    bool is_fresh = sample_take(t, cluster);

    if (!is_fresh && t->quits) {
        return CTL_OK;
    }
    if (!is_fresh) {
        return sample_fail(t);
    }
    if (count == 0) {
        screen_open(t);
        screen_draw(t, true);
    }
    for (uint64_t shown = 0; (count == 0 || shown < count) && fflush(stdout) == 0;
         shown++) {
        /* After a slow sample, the next one still covers half an interval. */
        due = KV_MAX(due, monotonic_ms() + EVERY_MS / 2);
        for (uint64_t now = monotonic_ms(); now < due && !t->quits;
             now = monotonic_ms()) {
            loop_step(t, due - now);
        }
        due += EVERY_MS;
        is_fresh = sample_take(t, cluster);
        if (t->quits) {
            break;
        }
        arena_reset(&t->frame->arena);
        /* The screen waits for nodes to return, unless another cluster has taken their
         * addresses. */
        if (count == 0 && !is_fresh && t->met_other_cluster) {
            screen_close(t);
            return sample_fail(t);
        }
        if (count == 0) {
            screen_draw(t, is_fresh);
        } else if (is_fresh) {
            if (shown > 0 && t->ctl->format != CTL_JSON) {
                (void)fputs("\n", stdout);
            }
            top_show(t->frame, &t->samples[0].report, &t->samples[1].report,
                     KV_NODES_MAX);
        } else {
            return sample_fail(t);
        }
    }
    return CTL_OK;
}

int ctl_top(struct ctl *ctl)
{
    struct ctl frame = {.format = ctl->format};
    struct top t = {.ctl = ctl, .frame = &frame};
    /* A count of 0 selects the screen that is redrawn until the user quits. */
    uint64_t count = isatty(STDOUT_FILENO) && ctl->format != CTL_JSON ? 0 : 1;
    const struct kv_result *map;
    uint64_t cluster;
    int status;

    if (ctl_has(ctl, CTL_OPT_COUNT) &&
        (!ctl_number_parse(ctl->values[CTL_OPT_COUNT], INT64_MAX, &count) ||
         count == 0)) {
        return ctl_fail(
            CTL_USAGE, "--count must be at least 1; for example: kvctl top --count 10");
    }
    status = ctl_loop_open(ctl);
    if (status != CTL_OK) {
        return status;
    }
    status = cluster_find(ctl, FIND_QUIET, &map);
    if (status != CTL_OK) {
        return status;
    }
    if (map->cluster->epoch == 0) {
        kv_result_free(map);
        return ctl_fail(CTL_REFUSED,
                        "the node is not in a cluster yet. See: kvctl check");
    }
    cluster = map->cluster->id;
    urls_init(&t, map);
    kv_result_free(map);
    arena_init(&frame.arena, ARENA_BLOCK_BYTES, DIAG_ARENA_BYTES);
    status = run(&t, cluster, count);
    screen_close(&t);
    top_probes_close(&t.probes);
    kv_free(t.client);
    kv_result_free(t.result);
    arena_close(&t.samples[0].arena);
    arena_close(&t.samples[1].arena);
    arena_close(&frame.arena);
    return status;
}
