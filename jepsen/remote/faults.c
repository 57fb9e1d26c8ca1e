/* jepsen/remote/faults.c - schedules fault commands and reads marks; see faults.h. */
#include "jepsen/remote/faults.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/util/parse.h"
#include "jepsen/observed.h"

enum {
    MARK_READ_BYTES = 4096, /* Per tick. */
};

static void path_of(const struct run *r, const char *name, char *out)
{
    snprintf(out, COMMANDS_PATH_BYTES, "%s/%s", r->dir, name);
}

static void fault_end(struct run_loop *l, struct run_fault *fault)
{
    if (fault != NULL) {
        fault->ended = true;
        fault->end_ns = fault->ended_ns = run_now_ns(l);
    }
}

/* ---- commands ---- */

static void start_begin(struct remote_faults *f, struct run_loop *l)
{
    const struct observed *o = l->r->observed;
    const struct observed_node *node = &o->nodes[f->started++ % o->nodes_count];
    struct commands_fault fault = {.number = f->started, .node = node->id};
    char value[32];
    uint16_t port;

    if (address_parse(kv_bytes_str(node->endpoint), fault.host, &port) != NULL) {
        KV_UNREACHABLE(); /* kv_new() has accepted it. */
    }
    path_of(l->r, "faults.log", fault.log);
    f->commanded = run_fault_add(l, "command", f->started);
    if (f->commanded != NULL) {
        f->commanded->node = node->id;
        snprintf(f->commanded->value, sizeof f->commanded->value,
                 "fault %u, node %u, host %.100s", f->started, node->id, fault.host);
        snprintf(f->commanded->text, sizeof f->commanded->text,
                 "--fault-start for node %u (%.100s)", node->id, fault.host);
    }
    snprintf(value, sizeof value, "{:fault %u :node %u}", f->started, node->id);
    run_nemesis_row(l, "start-command", value);
    snprintf(l->now_broken, sizeof l->now_broken, "waiting for --fault-start");
    commands_start(&f->commands, &fault);
    f->state = REMOTE_FAULTS_STARTING;
}

static void heal_begin(struct remote_faults *f, struct run_loop *l)
{
    fault_end(l, f->commanded);
    run_nemesis_row(l, "stop-command", "nil");
    snprintf(l->now_broken, sizeof l->now_broken, "waiting for --fault-heal");
    commands_heal(&f->commands);
    f->state = REMOTE_FAULTS_HEALING;
}

static void command_end(struct remote_faults *f, struct run_loop *l, const char *why)
{
    const struct options *o = l->r->o;
    bool is_start = f->state == REMOTE_FAULTS_STARTING;

    const char *action = is_start ? "start-command" : "stop-command";

    run_nemesis_row(l, action, why[0] == '\0' ? ":done" : why);
    if (f->commanded != NULL && is_start) {
        f->commanded->begun_ns = run_now_ns(l);
    } else if (f->commanded != NULL) {
        f->commanded->ended_ns = run_now_ns(l);
    }
    l->now_broken[0] = '\0';
    if (is_start) {
        snprintf(l->now_broken, sizeof l->now_broken, "fault %u", f->started);
    }
    if (why[0] != '\0') {
        run_cut_short(l, "%s %s; its output is in %s/faults.log",
                      is_start ? "--fault-start" : "--fault-heal", why, l->r->dir);
    }
    if (is_start) {
        f->due_ns = run_now_ns(l) + o->fault_ms * NS_PER_MS;
        f->state = REMOTE_FAULTS_ACTIVE;
    } else {
        f->due_ns = run_now_ns(l) + (options_period_ms(o) - o->fault_ms) * NS_PER_MS;
        f->state = REMOTE_FAULTS_IDLE;
    }
}

static void commands_tick(struct remote_faults *f, struct run_loop *l)
{
    bool is_due = run_now_ns(l) >= f->due_ns;
    char why[COMMANDS_WHY_BYTES];

    if (f->state == REMOTE_FAULTS_IDLE) {
        if (is_due && l->phase == RUN_FAULTS) {
            start_begin(f, l);
        }
    } else if (f->state == REMOTE_FAULTS_ACTIVE) {
        if (is_due || l->phase != RUN_FAULTS) {
            heal_begin(f, l);
        }
    } else if (commands_poll(&f->commands, why)) {
        command_end(f, l, why);
    }
}

/* ---- marks ---- */

/* Replaces control characters and invalid UTF-8, which includes a truncated end. */
static void text_clean(struct kv_bytes text, char *out)
{
    size_t at = 0;

    while (at < text.len) {
        const uint8_t *p = text.data + at;
        size_t len = parse_char_len(p, text.len - at);
        bool is_control =
            p[0] < 0x20 || p[0] == 0x7f || (len == 2 && p[0] == 0xc2 && p[1] < 0xa0);

        if (len == 0 || is_control) {
            out[at++] = '?';
        } else {
            memcpy(out + at, p, len);
            at += len;
        }
    }
    out[at] = '\0';
}

static void mark_take(struct remote_faults *f, struct run_loop *l)
{
    char text[sizeof f->line + 1], value[sizeof text + 16];

    text_clean(parse_trim(kv_bytes(f->line, f->line_len)), text);
    f->line_len = 0;
    if (text[0] == '\0') {
        return;
    }
    if (f->manual != NULL) {
        fault_end(l, f->manual);
        run_nemesis_row(l, "stop-manual", "nil");
        f->manual = NULL;
    }
    if (strcmp(text, "healed") != 0 && l->phase <= RUN_FAULTS) {
        f->manual = run_fault_add(l, "manual", 0);
    }
    if (f->manual != NULL) {
        f->manual->begun_ns = f->manual->begin_ns;
        snprintf(f->manual->value, sizeof f->manual->value, "%s", text);
        /* With this label it is written as a string, even if it looks like EDN. */
        snprintf(value, sizeof value, "by hand: %s", text);
        snprintf(f->manual->text, sizeof f->manual->text, "%s", value);
        run_nemesis_row(l, "start-manual", value);
    }
}

static void marks_tick(struct remote_faults *f, struct run_loop *l)
{
    char bytes[MARK_READ_BYTES];
    ssize_t len = read(f->mark_fd, bytes, sizeof bytes);

    for (ssize_t i = 0; i < len; i++) {
        if (bytes[i] == '\n') {
            mark_take(f, l);
        } else if (f->line_len < sizeof f->line) {
            f->line[f->line_len++] = bytes[i];
        }
    }
    if (len > 0 && len < MARK_READ_BYTES) { /* A last line may lack its newline. */
        mark_take(f, l);
    }
}

/* ---- interface ---- */

void remote_faults_open(struct remote_faults *f, const struct run *r)
{
    char path[COMMANDS_PATH_BYTES];

    path_of(r, "mark", path);
    /* With O_RDWR, a writer never blocks, and its close causes no end of file. */
    f->mark_fd = -1;
    if (mkfifo(path, 0600) == 0) {
        f->mark_fd = open(path, O_RDWR | O_NONBLOCK | O_CLOEXEC);
    }
    if (f->mark_fd < 0) {
        fprintf(stderr, "kvjepsen: cannot create the FIFO for marks: %s\n",
                strerror(errno));
    }
}

void remote_faults_tick(struct remote_faults *f, struct run_loop *l)
{
    if (f->mark_fd >= 0) {
        marks_tick(f, l);
    }
    if (f->commands.pid != 0) {
        commands_tick(f, l);
    }
}

bool remote_faults_close(struct remote_faults *f, const struct run *r)
{
    char path[COMMANDS_PATH_BYTES];

    if (f->mark_fd >= 0) {
        path_of(r, "mark", path);
        (void)unlink(path);
        (void)close(f->mark_fd);
    }
    return commands_close(&f->commands);
}
