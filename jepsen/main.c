/* jepsen/main.c - kvjepsen: runs a test, judges a stored history, cleans up.
 *
 * Exit status: 0 valid, 1 invalid, 2 unknown, 3 the harness failed.
 */
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include <uv.h>

#include "jepsen/check.h"
#include "jepsen/env/release.h"
#include "jepsen/judge.h"
#include "jepsen/nemesis/plan.h"
#include "jepsen/remote/remote.h"
#include "jepsen/report/report.h"
#include "jepsen/run.h"
#include "jepsen/scratch.h"
#include "jepsen/store.h"
#include "jepsen/summary.h"
#include "common/base/arena.h"
#include "common/base/err.h"

static void usage(void)
{
    fputs(
        "kvjepsen runs clients against kvd during faults, and checks what they saw.\n\n"
        "Examples:\n"
        "  kvjepsen --nemesis partition --time 30s          partition five new nodes\n"
        "  kvjepsen --nemesis partition --read-level stale  see a test fail\n"
        "  kvjepsen -- ./my-service                         test your own program\n"
        "  kvjepsen --nemesis none -- pytest                run on a temporary kvd\n"
        "  kvjepsen check jepsen/store/latest               recheck the last run\n\n"
        "usage: kvjepsen [OPTION...]     start a cluster and test it\n"
        "       kvjepsen [OPTION...] -- PROGRAM [ARG...]\n"
        "                                run PROGRAM on a new cluster under faults\n"
        "       kvjepsen --endpoints HOST:PORT,... [OPTION...]\n"
        "                                test a running cluster\n"
        "       kvjepsen list            list the workloads and nemeses\n"
        "       kvjepsen check RUN_DIRECTORY | FILE [--workload W]\n"
        "                                check a history of kvjepsen, Jepsen or Elle\n"
        "       kvjepsen index [STORE]   write STORE/index.html, a list of all runs\n"
        "       kvjepsen help            list all options\n"
        "exit status: 0 valid, 1 invalid, 2 unknown, 3 the harness failed\n",
        stdout);
}

static int list_all(void)
{
    const struct workload *w;
    const struct nemesis_kind *k;

    printf("workloads:\n");
    for (uint32_t i = 0; (w = workload_at(i)) != NULL; i++) {
        printf("  %-17s %s\n", w->name, w->what);
    }
    printf("nemeses (NAME or NAME:TARGET; separate several with commas):\n");
    for (uint32_t i = 0; (k = nemesis_kind(i)) != NULL; i++) {
        printf("  %-12s %s%s%s\n", k->name, k->help,
               k->targets[0] != '\0' ? "\n"
                                       "               targets: "
                                     : "",
               k->targets);
    }
    return 0;
}

/* ---- run ---- */

static int harness_fail(const struct run *r, int rc)
{
    summary_text(stderr,
                 "kvjepsen: ", r->error[0] != '\0' ? r->error : kv_err_text(rc));
    return SUMMARY_EXIT_HARNESS;
}

static int exit_status(const struct run *r)
{
    if (r->valid == VERDICT_INVALID) {
        return 1;
    }
    if (r->cut_short[0] != '\0') {
        return SUMMARY_EXIT_HARNESS;
    }
    return r->valid == VERDICT_VALID ? 0 : 2;
}

static int run_all(struct run *r, struct remote *remote)
{
    int rc = store_begin(r);

    if (rc == 0) {
        summary_text(stdout, "", r->command);
        rc = run_cluster(r, remote != NULL ? &remote_target : &run_local, remote);
    }
    if (rc == 0) {
        judge_run(r);
        rc = store_write(r);
    }
    if (rc == 0) {
        rc = report_write(r);
    }
    if (rc == 0) {
        rc = report_index(r->o->store);
    }
    store_trim(r);
    if (rc != 0) {
        return harness_fail(r, rc);
    }
    summary_run(stdout, r);
    if (r->cut_short[0] != '\0') {
        summary_text(stderr, "kvjepsen: ", r->cut_short);
    }
    (void)summary_end(stdout, r);
    return exit_status(r);
}

/* The standard output is the program's, and only a failure of kvd leaves files. */
static int run_temporary(struct run *r)
{
    struct scratch scratch;
    int rc = scratch_open(&scratch, r);

    if (rc != 0) {
        return harness_fail(r, rc);
    }
    rc = run_cluster(r, &run_local, NULL);
    if (rc != 0) {
        /* If the cluster did not start, the error names the log of a node. */
        scratch_close(&scratch, r->nodes[0].starts > 0 && r->program->count == 0);
        return harness_fail(r, rc);
    }
    judge_run(r);
    if (r->valid != VERDICT_VALID) {
        summary_text(stderr, "kvjepsen: ", r->explanation.text);
    }
    if (program_blames_cluster(r)) {
        summary_verdicts(stderr, r);
        summary_text(stderr, "kvjepsen: the nodes' logs and data stay in ", r->dir);
    }
    scratch_close(&scratch, program_blames_cluster(r));
    return exit_status(r);
}

static int options_fail(const char *error)
{
    char line[512];

    snprintf(line, sizeof line, "%.480s; try `kvjepsen help`", error);
    summary_text(stderr, "kvjepsen: ", line);
    return SUMMARY_EXIT_HARNESS;
}

static int run_main(int argc, char **argv)
{
    struct remote *remote = NULL;
    struct options o;
    char error[256], latest[CLUSTER_PATH_BYTES];
    struct plan plan;
    struct run *r;
    int status;

    options_init(&o);
    if (options_parse(&o, argc, argv, error, sizeof error) != 0 ||
        options_admit(&o, false, error, sizeof error) != 0 ||
        plan_init(&plan, &(struct nemesis_options){.text = o.nemesis}, error) != 0) {
        return options_fail(error);
    }
    if (o.seed == 0) {
        o.seed = (uv_hrtime() ^ (uint64_t)getpid() << 40) % UINT64_C(1000000000) + 1;
    }
    if (o.kvd_old == NULL && strstr(o.nemesis, "upgrade") != NULL &&
        release_find_latest(latest, sizeof latest)) {
        o.kvd_old = latest;
    }
    o.old_version = o.kvd_old != NULL ? release_of(o.kvd_old) : 0;
    if (options_is_remote(&o)) {
        remote = remote_new(&o);
        if (remote == NULL) {
            return SUMMARY_EXIT_HARNESS;
        }
    } else if (options_finish(&o, error, sizeof error) != 0) {
        return options_fail(error);
    }
    r = kv_mem_zalloc(sizeof *r);
    if (r == NULL || run_open(r, &o) != 0) {
        status =
            options_fail(r != NULL && r->error[0] != '\0' ? r->error : "out of memory");
    } else {
        status = options_is_temporary(&o) ? run_temporary(r) : run_all(r, remote);
        run_close(r);
    }
    kv_mem_free(r);
    remote_free(remote);
    return status;
}

static int verb_refuse(const char *verb)
{
    char error[256];

    snprintf(error, sizeof error,
             "unknown command \"%.100s\"; to test a program, write -- before it", verb);
    return options_fail(error);
}

static bool is_help(const char *word)
{
    return strcmp(word, "--help") == 0 || strcmp(word, "-h") == 0;
}

/* The words after "--" are the program's. */
static bool ends_with_help(int argc, char **argv)
{
    for (int i = 1; i < argc; i++) {
        if (strcmp(argv[i], "--") == 0) {
            return false;
        }
    }
    return is_help(argv[argc - 1]);
}

int main(int argc, char **argv)
{
    /* As kv.h asks for a loop of one's own: a killed node must not end us. */
    const struct sigaction ignore = {.sa_handler = SIG_IGN};
    const char *verb = argc > 1 ? argv[1] : "";

    sigaction(SIGPIPE, &ignore, NULL);
    if (strcmp(verb, "list") == 0) {
        return list_all();
    }
    if (strcmp(verb, "help") == 0 || is_help(verb) || ends_with_help(argc, argv)) {
        usage();
        options_help();
        return 0;
    }
    if (strcmp(verb, "check") == 0) {
        return check_command(argc - 2, argv + 2, stdout, stderr);
    }
    if (strcmp(verb, "index") == 0) {
        struct options o;

        options_init(&o);
        return report_index(argc > 2 ? argv[2] : o.store) == 0 ? 0
                                                               : SUMMARY_EXIT_HARNESS;
    }
    if (verb[0] != '\0' && verb[0] != '-') {
        return verb_refuse(verb);
    }
    return run_main(argc - 1, argv + 1);
}
