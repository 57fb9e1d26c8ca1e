/* client/kvctl/run.c - one run of kvctl: arguments in, one command, an exit status. */
#include <signal.h>
#include <stdlib.h>
#include <unistd.h>

#include "client/kvctl/core/advice.h"
#include "client/kvctl/core/cluster_find.h"
#include "client/kvctl/core/loop.h"
#include "client/kvctl/core/out.h"
#include "client/kvctl/core/terminal.h"
#include "client/kvctl/core/token.h"
#include "client/kvctl/kvctl.h"
#include "common/io/std_streams.h"
#include "common/util/parse.h"

/* Files of variables leave line ends and quotes around the values. They are removed
 * here, once for kvctl and the commands that it runs. */
static void environment_tidy(struct ctl *ctl)
{
    static const char *const names[] = {"KVCTL_ENDPOINTS", "KVCTL_OUTPUT",
                                        "KVCTL_LEVEL",     "KVCTL_MAX_AGE",
                                        "KVCTL_FENCE",     "KVCTL_CONTEXT"};

    for (size_t i = 0; i < KV_ARRAY_COUNT(names); i++) {
        const char *text = getenv(names[i]);
        struct kv_bytes bare = parse_bare(kv_bytes_str(text == NULL ? "" : text));

        if (text != NULL && bare.len < strlen(text)) {
            (void)setenv(names[i],
                         ctl_text(ctl, "%.*s", (int)bare.len, (const char *)bare.data),
                         1);
        }
    }
}

int ctl_run(int argc, char **argv)
{
    static const struct sigaction ignore = {.sa_handler = SIG_IGN};
    static const struct sigaction usual = {.sa_handler = SIG_DFL};
    struct terminal_filter out = {0}, err = {0};
    struct ctl ctl = {0};
    int status;

    (void)std_streams_hold();
    /* A closed connection or pipe is an error like others, not the end. */
    (void)sigaction(SIGPIPE, &ignore, NULL);
    arena_init(&ctl.arena, 16 * 1024, 0);
    environment_tidy(&ctl);
    advice_set_run(&ctl);
    status = terminal_filter_open(&err, &stderr) ? ctl_args_parse(&ctl, argc, argv)
                                                 : ctl_fail(CTL_DATA, "out of memory");
    if (status == CTL_OK && !ctl_has(&ctl, CTL_OPT_RAW) &&
        !terminal_filter_open(&out, &stdout)) {
        status = ctl_fail(CTL_DATA, "out of memory");
    }
    if (status == CTL_OK) {
        status = ctl.command->run(&ctl);
        cluster_find_report(&ctl, status);
    }
    if ((status == CTL_OK && ctl.is_short) ||
        (status == CTL_REFUSED && ctl.has_effect)) {
        status = CTL_UNKNOWN;
    }
    if (ctl.client != NULL && ctl_token_save(&ctl) != CTL_OK && status == CTL_OK) {
        status = CTL_DATA;
    }
    status = ctl_flush(status);
    kv_free(ctl.client);
    ctl_loop_close(&ctl);
    advice_set_run(NULL);
    url_wipe(&ctl.url);
    arena_close(&ctl.arena);
    terminal_filter_close(&out);
    terminal_filter_close(&err);
    if (ctl.ended_by != 0) {
        /* Our parent sees that, as if the signal had never been caught. */
        (void)sigaction(ctl.ended_by, &usual, NULL);
        (void)raise(ctl.ended_by);
        status = 128 + ctl.ended_by; /* Process 1 cannot end by its own signal. */
    }
    return status;
}
