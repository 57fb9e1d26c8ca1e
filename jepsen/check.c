/* jepsen/check.c - judges a stored history; see check.h. */
#include "jepsen/check.h"

#include <inttypes.h>
#include <jansson.h>
#include <limits.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/arena.h"
#include "jepsen/format/read.h"
#include "jepsen/judge.h"
#include "jepsen/program/log.h"
#include "jepsen/report/report.h"
#include "jepsen/store.h"
#include "jepsen/summary.h"

enum {
    CHECK_LINES_MAX = 16, /* Lines of the first anomaly that are listed. */
};

/* Jepsen's bank, which no workload of kvjepsen records. */
static const struct workload bank_model = {
    .name = "bank", .history = HISTORY_BANK, .checks = {WORKLOAD_CHECK_BANK}};

/* What a run would have counted, out of the rows. */
static void count_rows(struct run *r)
{
    const struct history *h = &r->history;

    for (size_t i = 0; i < h->count; i++) {
        const struct history_op *op = &h->ops[i];

        if (op->process == HISTORY_NEMESIS || op->type == HISTORY_INVOKE) {
            continue;
        }
        if (op->type == HISTORY_OK) {
            r->count.ok++;
        } else if (op->type == HISTORY_FAIL) {
            r->count.fail++;
        } else if (op->type == HISTORY_INFO) {
            r->count.info++;
        }
        r->times.quiet_ns = op->time_ns;
    }
}

/* Also accepts the names of elle-cli's models. */
static const char *workload_name_of(const char *typed)
{
    enum history_workload history = history_workload_find(typed);
    const struct workload *w;

    for (uint32_t i = 0; workload_find(typed) == NULL && (w = workload_at(i)) != NULL;
         i++) {
        if (w->history == history) {
            return w->name;
        }
    }
    return typed;
}

static void names_show(struct run *r, const struct names *names)
{
    names_restore(names, r->explanation.text, sizeof r->explanation.text);
    for (struct verdict *v = r->verdicts; v < r->verdicts + r->verdicts_count; v++) {
        names_restore(names, v->text, sizeof v->text);
        for (uint32_t i = 0; i < v->anomalies_count; i++) {
            struct verdict_anomaly *a = &v->anomalies[i];

            names_restore(names, a->name, sizeof a->name);
            names_restore(names, a->text, sizeof a->text);
            names_restore(names, a->edges, sizeof a->edges);
        }
    }
}

static void notes_print(FILE *out, const struct run *r,
                        const struct read_source *source)
{
    const struct verdict *v = r->verdicts;

    if (source->skipped > 0) {
        fprintf(out,
                "  skipped    %" PRIu64
                " rows that are not operations of the workload; "
                "the first is on line %" PRIu64 "\n",
                source->skipped, source->skipped_line);
    }
    while (v < r->verdicts + r->verdicts_count && v->anomalies_count == 0) {
        v++;
    }
    if (v == r->verdicts + r->verdicts_count || v->anomalies[0].ops_count == 0) {
        return;
    }
    fputs("  lines      ", out);
    for (uint32_t i = 0; i < KV_MIN(v->anomalies[0].ops_count, CHECK_LINES_MAX); i++) {
        uint64_t line = read_source_line(source, v->anomalies[0].ops[i]);

        if (i == 0 || line != read_source_line(source, v->anomalies[0].ops[i - 1])) {
            fprintf(out, "%" PRIu64 " ", line);
        }
    }
    fprintf(out, "%sof the file show the first anomaly, %s\n",
            v->anomalies[0].ops_count > CHECK_LINES_MAX ? "and others " : "",
            v->anomalies[0].kind);
    if (r->is_foreign && strcmp(v->anomalies[0].kind, "stale-element") == 0) {
        fputs("  note       --workload set-full allows stale reads, as Jepsen does by "
              "default\n",
              out);
    }
}

/* Writes the run's directory. Returns false on an error. */
static bool run_store(struct run *r)
{
    if (store_begin(r) != 0) {
        return false;
    }
    if (store_write(r) != 0) {
        return false;
    }
    if (report_write(r) != 0) {
        return false;
    }
    return report_index(r->o->store) == 0;
}

static int file_check(struct run *r, const char *path, struct read_source *source,
                      FILE *out, FILE *err)
{
    struct read_error error;
    bool is_elles;

    if (read_history_file(path, r->workload->history, &r->history, source, &error) !=
        0) {
        fprintf(err, "kvjepsen: %s", path);
        if (error.line > 0) {
            fprintf(err, ":%" PRIu64, error.line);
        }
        fprintf(err, ": %s\n", error.text);
        return SUMMARY_EXIT_HARNESS;
    }
    if (source->has_steps && r->workload->history != HISTORY_MIXED) {
        r->workload = &workload_mixed;
    }
    count_rows(r);
    snprintf(r->env, sizeof r->env, "stored");
    r->is_foreign = r->history.count > 0 && !history_has_positions(&r->history);
    judge_history(r);
    snprintf(r->command, sizeof r->command, "kvjepsen check %s", path);
    r->names = &source->names;
    names_show(r, r->names);
    if (options_has(r->o, "store") && !run_store(r)) {
        fprintf(err, "kvjepsen: %s\n", r->error);
        return SUMMARY_EXIT_HARNESS;
    }
    is_elles = r->workload->history == HISTORY_MIXED && !source->has_steps;
    fprintf(out, "%s  %s\n", path, is_elles ? "rw-register" : r->workload->name);
    summary_verdicts(out, r);
    notes_print(out, r, source);
    return summary_end(out, r);
}

/* Selects the history of a run's directory, and the run's options that its checkers
 * need. Returns false if the directory has no finished run. */
static bool directory_read(const char *dir, struct options *o, char path[PATH_MAX],
                           FILE *out)
{
    const char *workload, *command, *valid;
    json_t *run;
    bool is_run;

    snprintf(path, PATH_MAX, "%s/run.json", dir);
    run = json_load_file(path, 0, NULL);
    is_run = json_unpack(run, "{s:s,s:s,s:s}", "workload", &workload, "command",
                         &command, "valid", &valid) == 0 &&
             workload_find(workload) != NULL;
    if (is_run) {
        const struct workload *w = workload_find(workload);

        if (!options_has(o, "workload")) {
            o->workload = w->name;
        }
        if (o->read_level == NULL && w->history == HISTORY_REGISTER && w->takes_level &&
            strstr(command, " --read-level quorum") != NULL) {
            o->read_level = "quorum";
        }
        summary_text(out, "Only the history is checked again. The whole run was ",
                     valid);
    }
    json_decref(run);
    snprintf(path, PATH_MAX, "%s/history.edn", dir);
    return is_run;
}

static bool is_directory(const char *path)
{
    struct stat file;

    return stat(path, &file) == 0 && S_ISDIR(file.st_mode);
}

static bool has_program_run(const char *dir)
{
    char path[PATH_MAX];

    snprintf(path, sizeof path, "%s/" PROGRAM_LOG_NAME, dir);
    return access(path, F_OK) == 0;
}

int check_command(int argc, char **argv, FILE *out, FILE *err)
{
    struct run *r = kv_mem_zalloc(sizeof *r);
    char error[256] =
        "check needs a history file first, or the directory of a run: check "
        "FILE --workload W";
    char path[PATH_MAX];
    struct read_source source;
    struct options o;
    bool allows_stale;
    int status;

    options_init(&o);
    o.workload = workload_register.name;
    if (r == NULL || argc < 1 || strncmp(argv[0], "--", 2) == 0) {
        goto usage;
    }
    if (options_parse(&o, argc - 1, argv + 1, error, sizeof error) != 0) {
        goto usage;
    }
    if (options_admit(&o, true, error, sizeof error) != 0) {
        goto usage;
    }
    snprintf(path, sizeof path, "%s", argv[0]);
    if (has_program_run(argv[0])) {
        snprintf(error, sizeof error,
                 "%.120s is the run of a program, which has no history to check; see "
                 "its report.html",
                 argv[0]);
        goto usage;
    }
    if (is_directory(path) && !directory_read(argv[0], &o, path, out)) {
        snprintf(error, sizeof error,
                 "%.120s has no run.json of a finished run; give a history file, or "
                 "a directory such as jepsen/store/latest",
                 argv[0]);
        goto usage;
    }
    /* set-full names the workload `set` with a weaker check, so it is noted before the
     * name is replaced. */
    allows_stale = strcmp(o.workload, "set-full") == 0;
    o.workload = workload_name_of(o.workload);
    if (options_finish(&o, error, sizeof error) != 0) {
        goto usage;
    }
    if (run_open(r, &o) != 0) {
        snprintf(error, sizeof error,
                 "%.100s; use cas-register, list-append, rw-register, set, set-full, "
                 "counter, bank, unique-ids, or a name from: kvjepsen list",
                 r->error);
        goto usage;
    }
    r->allows_stale = allows_stale;
    if (r->workload == &workload_bank) {
        r->workload = &bank_model;
    }
    status = file_check(r, path, &source, out, err);
    read_source_close(&source);
    run_close(r);
    kv_mem_free(r);
    return status;

usage:
    kv_mem_free(r);
    summary_text(err, "kvjepsen: ", error);
    return SUMMARY_EXIT_HARNESS;
}
