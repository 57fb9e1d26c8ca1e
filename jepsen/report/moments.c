/* jepsen/report/moments.c - lists faults, crashes and exits by time; see moments.h. */
#include "jepsen/report/moments.h"

#include <stdlib.h>
#include <string.h>

#include "common/base/arena.h"
#include "common/base/duration.h"
#include "jepsen/program/log.h"
#include "jepsen/report/report.h"
#include "jepsen/text.h"

enum {
    CAUSE_MS = 1000, /* A later crash or fault has not interrupted a step. */
    ROUNDING_MS = 1, /* Of the times in program.log. */
};

FILE *moments_log_open(const struct run *r)
{
    char path[CLUSTER_PATH_BYTES + sizeof "/" PROGRAM_LOG_NAME];

    snprintf(path, sizeof path, "%s/" PROGRAM_LOG_NAME, r->dir);
    return fopen(path, "re");
}

const struct program_command *moments_command_find(const struct program *p,
                                                   const char *name)
{
    for (uint32_t i = 0; i < p->count; i++) {
        if (strcmp(p->commands[i].name, name) == 0) {
            return &p->commands[i];
        }
    }
    return NULL;
}

static void events_collect(struct moments *m, const struct run *r, FILE *log)
{
    uint32_t crashes = 0, exits = 0;
    struct program_line line;

    while (program_line_read(log, &line)) {
        struct moment event = {.time_ns = line.time_ns};

        if (line.is_event) {
            event.command = moments_command_find(r->program, line.name);
        }
        if (event.command == NULL) {
            continue;
        }
        text_shorten(line.text, event.text, sizeof event.text);
        if (strcmp(line.text, event.command->end) == 0 && exits < r->program->count) {
            event.kind = MOMENT_EXIT;
            exits++;
        } else if (crashes < MOMENTS_CRASHES_MAX) {
            event.kind = MOMENT_CRASH;
            crashes++;
        } else {
            continue;
        }
        m->list[m->count++] = event;
    }
}

static int moment_compare(const void *a, const void *b)
{
    const struct moment *x = a, *y = b;

    if (x->time_ns != y->time_ns) {
        return x->time_ns < y->time_ns ? -1 : 1;
    }
    return (int)x->kind - (int)y->kind;
}

void moments_init(struct moments *m, const struct run *r)
{
    const size_t most =
        2 * (size_t)r->faults_count + MOMENTS_CRASHES_MAX + r->program->count;
    FILE *log;

    *m = (struct moments){.list = kv_mem_zalloc(most * sizeof *m->list)};
    if (m->list == NULL) {
        return;
    }
    for (const struct run_fault *x = r->faults; x < r->faults + r->faults_count; x++) {
        m->list[m->count++] = (struct moment){
            .time_ns = x->begin_ns, .kind = MOMENT_FAULT_BEGIN, .fault = x};
        m->list[m->count++] = (struct moment){
            .time_ns = run_fault_end_ns(r, x), .kind = MOMENT_FAULT_END, .fault = x};
    }
    log = moments_log_open(r);
    if (log != NULL) {
        events_collect(m, r, log);
        (void)fclose(log);
    }
    qsort(m->list, m->count, sizeof *m->list, moment_compare);
}

void moments_close(struct moments *m)
{
    kv_mem_free(m->list);
}

bool moment_is_interruption(const struct moment *m)
{
    if (m->fault != NULL) {
        return m->fault->effective &&
               (m->fault->copy != 0 || strcmp(m->fault->kind, "lost-response") == 0);
    }
    return m->kind == MOMENT_CRASH || (m->command->state == PROGRAM_FAILED &&
                                       strcmp(m->command->name, "check") != 0);
}

bool moments_is_after_failure(const struct run *r, int64_t time_ns)
{
    const int64_t failure_ns = r->explanation.end_ns;

    return failure_ns != 0 && time_ns > failure_ns + ROUNDING_MS * NS_PER_MS;
}

/* Is `x` the start of a fault that is in effect at that time? */
static bool is_in_effect(const struct run *r, const struct moment *x, int64_t time_ns)
{
    return x->kind == MOMENT_FAULT_BEGIN && x->fault->effective &&
           x->time_ns < time_ns && run_fault_end_ns(r, x->fault) >= time_ns;
}

static bool names_key(const struct moment *x, const char *const keys[2])
{
    for (int i = 0; i < 2; i++) {
        const char *at = keys[i][0] != '\0' ? strstr(x->text, keys[i]) : NULL;

        if (at != NULL && at > x->text && at[-1] == ' ') {
            return true;
        }
    }
    return false;
}

struct moments_near moments_near(const struct moments *m, const struct run *r,
                                 int64_t time_ns, const char *const keys[2])
{
    const struct moment *later_fault = NULL;
    struct moments_near near = {0};

    for (const struct moment *x = m->list; x < m->list + m->count; x++) {
        if (x->time_ns > time_ns + CAUSE_MS * NS_PER_MS ||
            moments_is_after_failure(r, x->time_ns)) {
            break;
        }
        if (is_in_effect(r, x, time_ns)) {
            /* A fault of a copy says more than a later one of the nodes. */
            if (near.during == NULL || !moment_is_interruption(near.during) ||
                moment_is_interruption(x)) {
                near.during = x;
            }
        } else if (x->time_ns + ROUNDING_MS * NS_PER_MS >= time_ns &&
                   x->kind != MOMENT_FAULT_END && moment_is_interruption(x)) {
            if (near.next == NULL ||
                (names_key(x, keys) && !names_key(near.next, keys))) {
                near.next = x;
            }
        } else if (later_fault == NULL && x->kind == MOMENT_FAULT_BEGIN &&
                   x->fault->effective && x->time_ns >= time_ns) {
            later_fault = x;
        }
    }
    if (near.next == NULL && near.during == NULL) {
        near.next = later_fault;
    }
    /* The fault that consists of the crashes adds nothing to one of them. */
    if (near.during != NULL && near.next != NULL &&
        near.during->fault->effect.symptom == NEMESIS_CRASH) {
        near.during = NULL;
    }
    return near;
}

void moment_write(FILE *f, const struct run *r, const struct moment *m,
                  const char *separator)
{
    char effect[NEMESIS_EFFECT_BYTES];

    if (m->fault == NULL) {
        fprintf(f, "%s%s", m->command->name, separator);
        report_text(f, m->text);
        return;
    }
    fprintf(f, "#%td%s", m->fault - r->faults + 1, separator);
    if (m->kind == MOMENT_FAULT_END) {
        program_fault_describe(r, m->fault, effect, sizeof effect);
        fputs("ends; ", f);
        report_text(f, effect);
        return;
    }
    report_text(f, m->fault->text);
    if (!m->fault->effective) {
        fputs("; not confirmed: ", f);
        report_text(f, m->fault->why);
    }
}
