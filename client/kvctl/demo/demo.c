/* client/kvctl/demo/demo.c - `kvctl demo`: fault injection on a local cluster under
 * load. */
#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <uv.h>

#include "client/kvctl/core/loop.h"
#include "client/kvctl/core/out.h"
#include "client/kvctl/demo/commands.h"
#include "client/kvctl/demo/demo_keys.h"
#include "client/kvctl/demo/demo_load.h"
#include "client/kvctl/demo/demo_nodes.h"
#include "client/kvctl/demo/demo_term.h"
#include "common/base/duration.h"

enum {
    PORT_BASE = 21000,
    TICK_MS = 20,
    DRAW_MS = 100,
    ASK_MS = 250,
    RECOVERY_MS = 5000, /* Errors are hidden this long after a repair. */
    READ_BACK_MS = 90 * 1000,
    TYPED_BYTES = 64,
};

/* Times are values of now(). */
struct demo {
    struct ctl *ctl;
    uint32_t nodes_count;
    uint32_t chosen;
    struct local local;
    struct demo_nodes nodes;
    struct demo_load load;
    bool has_screen;
    struct term term;
    enum demo_typing typing;
    const char *script; /* The remaining steps. */
    uv_timer_t tick;
    uv_signal_t suspend, quit;
    int signal; /* A pending SIGTSTP or SIGQUIT; 0: none. */
    uint64_t began_at, script_at, ask_at, draw_at, repaired_at;
    uint64_t end_at; /* Deadline for reading back the writes. */
    bool is_over;
    int status; /* An exit status if the demo has aborted with a message. */
};

static uint64_t now(const struct demo *d)
{
    return demo_load_now(&d->load);
}

static struct demo_view view_of(const struct demo *d)
{
    struct demo_view v = {.directory = d->local.directory,
                          .nodes_count = d->nodes_count,
                          .chosen = d->chosen};

    demo_nodes_view(&d->nodes, &v);
    demo_load_view(&d->load, &v);
    if (now(d) - d->repaired_at < RECOVERY_MS) {
        v.trouble = NULL;
    }
    return v;
}

/* ---- keys ---- */

static void demo_abort(struct demo *d, const char *what, const char *why)
{
    term_leave(&d->term);
    d->status = ctl_fail(CTL_DATA, "%s: %s", what, why);
    d->is_over = true;
}

static void press(struct demo *d, struct demo_step step)
{
    bool is_for_all = step.key == 'a' || step.key == 'q';
    int rc;

    if (d->load.ledger.is_closing || d->is_over) {
        return;
    }
    if (step.node != 0) {
        d->chosen = step.node;
    }
    if (step.key == DEMO_UP && d->chosen > 1) {
        d->chosen--;
    } else if (step.key == DEMO_DOWN && d->chosen < d->nodes_count) {
        d->chosen++;
    }
    d->draw_at = 0;
    if (step.key == 'k' || step.key == 'p' || step.key == 'c') {
        rc = demo_nodes_break(&d->nodes, d->chosen,
                              step.key == 'k'   ? DEMO_KILLED
                              : step.key == 'p' ? DEMO_PAUSED
                                                : DEMO_CUT);
        if (rc != 0) {
            demo_abort(d, "cannot write the partition file", strerror(rc));
        }
    }
    for (uint32_t id = 1; id <= d->nodes_count && !d->is_over; id++) {
        if (is_for_all || (step.key == 'b' && id == d->chosen)) {
            rc = demo_nodes_repair(&d->nodes, id);
            if (rc != 0) {
                demo_abort(d, "cannot restart a node", strerror(rc));
            }
            d->repaired_at = now(d);
        }
    }
    /* All nodes were repaired above, so the writes can be read back. */
    if (step.key == 'q') {
        d->end_at = now(d) + READ_BACK_MS;
        rc = demo_load_close_begin(&d->load);
        if (rc != 0) {
            demo_abort(d, "cannot read back the writes", kv_strerror(rc));
        }
    }
}

/* Logs a key press if there is no screen. */
static void press_print(const struct demo *d, char key)
{
    struct demo_view v = view_of(d);
    char all[DEMO_NUMBER_BYTES], lost[DEMO_NUMBER_BYTES], who[DEMO_NUMBER_BYTES];
    const char *what = "killed", *warning = "";

    (void)snprintf(who, sizeof who, "node %u", d->chosen);
    if (key == 'a' || key == 'b') {
        what = "back";
    } else if (v.nodes[d->chosen].state == DEMO_PAUSED) {
        what = "paused";
    } else if (v.nodes[d->chosen].state == DEMO_CUT) {
        what = "cut off";
    }
    if (2 * demo_available_count(&v) <= d->nodes_count) {
        warning = ". No majority: reads and writes wait";
    }
    (void)fprintf(stderr, "%6.1f s  %s %s; %s acknowledged, %s lost%s\n",
                  (double)(now(d) - d->began_at) / MS_PER_S, key == 'a' ? "all" : who,
                  what, demo_number(v.acknowledged, all), demo_number(v.lost, lost),
                  warning);
}

static void script_play(struct demo *d)
{
    struct demo_step step;
    struct kv_bytes word;

    while (now(d) >= d->script_at && !d->load.ledger.is_closing && !d->is_over) {
        if (!demo_script_next(&d->script, &word)) {
            if (!d->has_screen) {
                press(d, (struct demo_step){.key = 'q'}); /* The user cannot press q. */
            }
            return;
        }
        (void)demo_step_parse(word, d->nodes_count, &step);
        press(d, step);
        d->script_at = now(d) + step.wait_ms;
        if (!d->has_screen && step.key != 0 && step.key != 'q') {
            press_print(d, step.key);
        }
    }
}

static void keys_read(struct demo *d)
{
    uint8_t typed[TYPED_BYTES];
    int count = term_read(&d->term, typed, sizeof typed);

    if (count < 0) {
        d->ctl->ended_by = SIGHUP;
        d->is_over = true;
    }
    for (int i = 0; i < count; i++) {
        press(d, demo_typed(&d->typing, typed[i], d->nodes_count));
    }
}

/* ---- signals ---- */

static void on_signal(uv_signal_t *handle, int number)
{
    ((struct demo *)handle->data)->signal = number;
}

static void signal_watch(struct demo *d, uv_signal_t *handle, int number)
{
    struct sigaction before;

    handle->data = d;
    if (sigaction(number, NULL, &before) == 0 && before.sa_handler != SIG_IGN) {
        (void)uv_signal_start(handle, on_signal, number);
    }
}

/* Handles Ctrl-Z. The nodes are paused too, and the demo's clock skips the pause. */
static void suspend(struct demo *d)
{
    uint64_t from = now(d);

    term_leave(&d->term);
    demo_nodes_hold(&d->nodes, true);
    (void)uv_signal_stop(&d->suspend);
    (void)raise(SIGTSTP);
    signal_watch(d, &d->suspend, SIGTSTP);
    demo_nodes_hold(&d->nodes, false);
    d->load.asleep_ms += now(d) - from;
}

/* SIGINT and SIGTERM act like q, or exit immediately after q. SIGHUP and SIGQUIT always
 * exit immediately. */
static void signal_take(struct demo *d, int number)
{
    if (number == SIGTSTP) {
        suspend(d);
    } else if (number != 0) {
        d->ctl->ended_by = number;
        if (d->load.ledger.is_closing || number == SIGHUP || number == SIGQUIT) {
            d->is_over = true;
        }
        press(d, (struct demo_step){.key = 'q'});
    }
}

/* ---- the main loop ---- */

static void demo_tick(struct demo *d)
{
    int own = d->signal;

    d->signal = 0;
    signal_take(d, own);
    signal_take(d, ctl_loop_signal(d->ctl));
    if (d->has_screen) {
        keys_read(d);
    }
    script_play(d);
    if (d->load.ledger.is_closing &&
        (d->load.ledger.unread == 0 || now(d) >= d->end_at)) {
        d->is_over = true;
    }
    if (d->is_over) {
        return;
    }
    demo_load_tick(&d->load);
    if (now(d) >= d->ask_at) {
        d->ask_at = now(d) + ASK_MS;
        demo_nodes_ask(&d->nodes);
    }
    if (d->has_screen && now(d) >= d->draw_at) {
        struct demo_view v = view_of(d);

        d->draw_at = now(d) + DRAW_MS;
        term_draw(&d->term, &v);
    }
}

static void on_tick(uv_timer_t *timer)
{
    struct demo *d = timer->data;

    if (!d->is_over) {
        demo_tick(d);
    }
    if (d->is_over) {
        uv_stop(timer->loop);
    }
}

static void demo_play(struct demo *d)
{
    uv_loop_t *loop = ctl_loop_uv(d->ctl);

    d->began_at = now(d);
    (void)uv_signal_init(loop, &d->suspend);
    (void)uv_signal_init(loop, &d->quit);
    (void)uv_timer_init(loop, &d->tick);
    signal_watch(d, &d->suspend, SIGTSTP);
    signal_watch(d, &d->quit, SIGQUIT);
    d->tick.data = d;
    (void)uv_timer_start(&d->tick, on_tick, 0, TICK_MS);
    while (!d->is_over) {
        (void)uv_run(loop, UV_RUN_DEFAULT);
    }
    term_leave(&d->term);
    uv_close((uv_handle_t *)&d->tick, NULL);
    uv_close((uv_handle_t *)&d->suspend, NULL);
    uv_close((uv_handle_t *)&d->quit, NULL);
}

/* Records kvd's arguments, so that the user can restart the nodes of a --keep
 * directory. */
static int flags_write(const struct local *l)
{
    const char *path = ctl_text(l->ctl, "%s/flags", l->directory);
    FILE *file = fopen(path, "wxe");

    if (file == NULL) {
        return ctl_fail(CTL_DATA, "cannot write %s: %s", path, strerror(errno));
    }
    (void)fprintf(file, "--initial-cluster %s", l->cluster);
    for (const char *const *flag = l->options.flags; *flag != NULL; flag++) {
        (void)fprintf(file, " %s", *flag);
    }
    (void)fputc('\n', file);
    if (fclose(file) != 0) {
        return ctl_fail(CTL_DATA, "cannot write %s: %s", path, strerror(errno));
    }
    return CTL_OK;
}

static int demo_start(struct demo *d)
{
    struct local *l = &d->local;
    int status, rc;

    if (l->options.keep != NULL) {
        status = flags_write(l);
        if (status != CTL_OK) {
            return status;
        }
    }
    status = demo_nodes_open(&d->nodes, l, &d->load);
    if (status != CTL_OK) {
        return status;
    }
    (void)fprintf(stderr, "kvd demo: %u nodes in %s\n", d->nodes_count,
                  ctl_escape(d->ctl, kv_str(l->directory)));
    status = local_run(l);
    if (status != CTL_OK) {
        return status;
    }
    rc = demo_load_open(&d->load, d->ctl, l->endpoints);
    if (rc != 0) {
        return ctl_fail(CTL_DATA, "%s", kv_strerror(rc));
    }
    if (!d->has_screen) {
        (void)fprintf(stderr,
                      "other terminals: kvctl --endpoints %s status\n"
                      "page: http://" LOCAL_HOST ":%u\n",
                      l->endpoints, local_port(l, 1, LOCAL_HTTP));
    }
    return CTL_OK;
}

static void result_print(struct demo *d, bool is_deleted)
{
    const struct ledger *l = &d->load.ledger;
    char back[DEMO_NUMBER_BYTES], all[DEMO_NUMBER_BYTES], lost[DEMO_NUMBER_BYTES];
    json_t *out;

    if (d->ctl->format != CTL_JSON) {
        printf("q: read back %s", demo_number(l->acknowledged - l->unread, back));
        if (l->unread > 0) {
            printf(" of %s", demo_number(l->acknowledged, all));
        }
        printf(" acknowledged writes, %s lost. %s %s\n", demo_number(l->lost, lost),
               is_deleted ? "Deleted" : "Kept",
               ctl_escape(d->ctl, kv_str(d->local.directory)));
        return;
    }
    out = json_object();
    ctl_json_set(out, "acknowledged", json_integer((json_int_t)l->acknowledged));
    ctl_json_set(out, "lost", json_integer((json_int_t)l->lost));
    ctl_json_set(out, "unread", json_integer(l->unread));
    ctl_json_set(out, "longest_wait_ms", json_integer((json_int_t)d->load.gap_ms));
    ctl_json_bytes(out, "folder", kv_str(d->local.directory));
    ctl_json_set(out, "kept", json_boolean(!is_deleted));
    ctl_json_print(out);
}

/* Prints the result and returns the exit status. */
static int demo_report(struct demo *d, bool is_deleted)
{
    struct ledger *l = &d->load.ledger;
    struct ledger_texts texts;

    if (!l->is_closing) {
        ledger_close_begin(l); /* Counts the unread keys. */
    }
    result_print(d, is_deleted);
    if (l->lost > 0) {
        d->ctl->ended_by = 0; /* A lost write outranks the signal. */
        return ctl_fail(CTL_NO,
                        "first lost write: key %s %s; did another program %s it?",
                        ledger_name(l->first_lost, &texts),
                        l->is_first_gone ? "was missing" : "had another value",
                        l->is_first_gone ? "delete" : "change");
    }
    if (l->unread > 0 && d->status == CTL_OK && d->ctl->ended_by == 0) {
        return ctl_fail(
            CTL_UNKNOWN,
            "could not read back all writes within %d s: %s; to keep the nodes' logs, "
            "use: kvctl demo --keep DIR",
            (int)(READ_BACK_MS / MS_PER_S),
            d->load.trouble[0] != '\0' ? d->load.trouble : "the reads were too slow");
    }
    return d->status;
}

static int options_take(struct demo *d)
{
    const struct ctl *ctl = d->ctl;
    const char *nodes = ctl_has(ctl, CTL_OPT_NODES) ? ctl->values[CTL_OPT_NODES] : "5";
    struct kv_bytes word;
    const char *wrong;

    if (strcmp(nodes, "3") != 0 && strcmp(nodes, "5") != 0) {
        return ctl_fail(CTL_USAGE, "--nodes %s: the demo runs 3 or 5 nodes", nodes);
    }
    if (ctl_has(ctl, CTL_OPT_ENDPOINTS) || ctl_has(ctl, CTL_OPT_CONTEXT)) {
        return ctl_fail(CTL_USAGE,
                        "demo starts its own cluster; omit --endpoints and --context");
    }
    d->nodes_count = (uint32_t)(nodes[0] - '0');
    d->chosen = 1;
    d->script = ctl_has(ctl, CTL_OPT_SCRIPT) ? ctl->values[CTL_OPT_SCRIPT] : "";
    wrong = demo_script_check(d->script, d->nodes_count, &word);
    if (wrong != NULL) {
        return ctl_fail(
            CTL_USAGE, "--script: \"%.*s\" %s; for example: 'k2 3s b2 p1 500ms c3 a q'",
            (int)KV_MIN(word.len, (size_t)TYPED_BYTES), (const char *)word.data, wrong);
    }
    d->has_screen = term_is_there();
    if (!d->has_screen && !ctl_has(ctl, CTL_OPT_SCRIPT)) {
        return ctl_fail(
            CTL_USAGE,
            "demo needs a terminal or a script; for example: kvctl demo --script 'k2 "
            "3s b2 p1 3s a q'");
    }
    return CTL_OK;
}

static int demo_run(struct demo *d)
{
    /* Every node replicates all keys, so any majority keeps serving. Small files
     * suffice. */
    const char *replicas = ctl_text(d->ctl, "%u", d->nodes_count);
    const char *const flags[] = {"--replicas",
                                 replicas,
                                 "--journal-bytes",
                                 "16M",
                                 "--reserve-bytes",
                                 "8M",
                                 "--log-window",
                                 "8192",
                                 "--quota-bytes",
                                 "1G",
                                 NULL};
    const struct local_options options = {.name = "demo",
                                          .parent = "/tmp",
                                          .keep = d->ctl->values[CTL_OPT_KEEP],
                                          .nodes = d->nodes_count,
                                          .port_base = PORT_BASE,
                                          .may_partition = true,
                                          .flags = flags};
    int status = local_open(&d->local, d->ctl, &options);
    bool is_clean;

    if (status == CTL_OK) {
        status = demo_start(d);
    }
    if (status == CTL_OK) {
        demo_play(d);
    }
    demo_load_close(&d->load);
    demo_nodes_close(&d->nodes);
    is_clean = local_close(&d->local);
    if (status == CTL_OK) {
        status = demo_report(d, is_clean && options.keep == NULL);
    }
    if (status == CTL_OK && !is_clean) {
        return CTL_DATA;
    }
    return status;
}

int ctl_demo(struct ctl *ctl)
{
    /* In the arena, because its handles finish closing after this function returns. */
    struct demo *d = arena_zalloc(&ctl->arena, sizeof *d);
    int status;

    if (d == NULL) {
        return ctl_fail(CTL_DATA, "out of memory");
    }
    d->ctl = ctl;
    status = options_take(d);
    if (status != CTL_OK) {
        return status;
    }
    status = ctl_loop_open(ctl);
    if (status != CTL_OK) {
        return status;
    }
    return demo_run(d);
}
