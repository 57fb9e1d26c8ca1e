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
#include "jepsen/judge.h"
#include "jepsen/report/report.h"
#include "jepsen/run.h"
#include "jepsen/store.h"
#include "jepsen/summary.h"
#include "common/base/arena.h"
#include "common/base/err.h"

static int usage(FILE *to)
{
    fputs(
        "usage: kvjepsen [--workload W] [--nemesis N] [--time SECONDS] ...\n"
        "       kvjepsen list            list the workloads and nemeses\n"
        "       kvjepsen check FILE [--workload W]\n"
        "                                check a history of kvjepsen, Jepsen or Elle\n"
        "       kvjepsen index [STORE]   write STORE/index.html, a list of all runs\n"
        "       kvjepsen help            list all options\n"
        "exit status: 0 valid, 1 invalid, 2 unknown, 3 the harness failed\n",
        to);
    return SUMMARY_EXIT_HARNESS;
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

static int run_all(struct run *r)
{
    int rc = store_begin(r);

    if (rc == 0) {
        printf("%s\n", r->command);
        fflush(stdout);
        rc = run_cluster(r, &run_local);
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
        fprintf(stderr, "kvjepsen: %s\n",
                r->error[0] != '\0' ? r->error : kv_err_text(rc));
        return SUMMARY_EXIT_HARNESS;
    }
    summary_run(stdout, r);
    return summary_end(stdout, r);
}

static int run_main(int argc, char **argv)
{
    struct run *r = kv_mem_zalloc(sizeof *r);
    struct options o;
    char error[256];
    int rc;

    options_init(&o);
    if (r == NULL || options_parse(&o, argc, argv, error, sizeof error) != 0) {
        goto usage;
    }
    if (options_first_of(&o, "initial total negative-balances") != NULL) {
        snprintf(error, sizeof error, "--%s applies only to `kvjepsen check`",
                 options_first_of(&o, "initial total negative-balances"));
        goto usage;
    }
    if (o.seed == 0) {
        o.seed = (uv_hrtime() ^ (uint64_t)getpid() << 40) % UINT64_C(1000000000) + 1;
    }
    if (options_finish(&o, error, sizeof error) != 0) {
        goto usage;
    }
    rc = run_open(r, &o);
    if (rc != 0) {
        snprintf(error, sizeof error, "%.250s",
                 r->error[0] != '\0' ? r->error : kv_err_text(rc));
        goto usage;
    }
    rc = run_all(r);
    run_close(r);
    kv_mem_free(r);
    return rc;

usage:
    kv_mem_free(r);
    fprintf(stderr, "kvjepsen: %s; try `kvjepsen help`\n", error);
    return SUMMARY_EXIT_HARNESS;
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
    if (strcmp(verb, "help") == 0 || strcmp(verb, "--help") == 0) {
        usage(stdout);
        printf("options:\n");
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
        return usage(stderr);
    }
    return run_main(argc - 1, argv + 1);
}
