/* jepsen/remote/remote.c - the target that tests an existing cluster; see remote.h. */
#include "jepsen/remote/remote.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <sys/socket.h>

#include "client/kvctl/core/out.h"
#include "jepsen/remote/faults.h"
#include "jepsen/remote/prefix.h"
#include "jepsen/remote/survey.h"
#include "jepsen/text.h"
#include "common/base/duration.h"

enum {
    REMOTE_REMOVE_MS = 60000,
    REMOTE_REFUSAL_MS = 2000, /* A rejected request stops a run at least until then. */
};

struct remote {
    struct login *login;
    struct kv_client *client; /* Blocking, for the prefix. */
    struct survey survey;
    char prefix[WORKLOAD_PREFIX_BYTES];
    const char *endpoints[OPTIONS_NODES_MAX];
    uint32_t ids[OPTIONS_NODES_MAX];
    struct remote_faults faults;
    int64_t reset_ns;  /* When new connections are next set to reset on close. */
    int64_t healed_ns; /* When the last command had ended in RUN_HEAL; 0: not yet. */
    struct sigaction on_int, on_term; /* Before remote_stop(). */
    struct observed surveyed;         /* The nodes before the run. */
};

/* ---- before the run ---- */

/* A node's hint grants one permission on this run's prefix, which the next run does not
 * use. Replaces it with all permissions on --prefix. */
static void grant_widen(char *text, size_t bytes, const struct options *o)
{
    static const char command[] = "kvctl user allow ";
    char *user = strstr(text, command);
    char *end = user != NULL ? strchr(user + strlen(command), ' ') : NULL;

    if (end != NULL) {
        snprintf(end, bytes - (size_t)(end - text), " all:%s", o->prefix);
    }
}

static bool cluster_admit(struct remote *t, struct options *o)
{
    const struct workload *w = workload_find(o->workload);
    char error[SURVEY_ERROR_BYTES];

    if (w == NULL) {
        error[0] = '\0';
        text_add_nearest(error, sizeof error, o->workload, "", workload_name_at);
        return ctl_fail(false, "--workload %s: no such workload%s; see: kvjepsen list",
                        o->workload, error);
    }
    if (survey_take(t->login, &t->surveyed, &t->survey, error) != 0) {
        return ctl_fail(false, "%s", error);
    }
    if (survey_admit(&t->survey, w, error) != 0) {
        return ctl_fail(false, "%s", error);
    }
    o->nodes = t->surveyed.nodes_count;
    o->groups = t->survey.groups;
    if (options_finish(o, error, sizeof error) != 0) {
        return ctl_fail(false, "%s", error);
    }
    t->client = survey_client_new(t->login, login_hosts(t->login));
    if (t->client == NULL) {
        return ctl_fail(false, "out of memory");
    }
    if (prefix_choose(t->client, o->prefix, t->prefix, error) != 0) {
        grant_widen(error, sizeof error, o);
        return ctl_fail(false, "cannot use keys under --prefix %s: %s", o->prefix,
                        error);
    }
    return true;
}

struct remote *remote_new(struct options *o)
{
    const struct commands_options commands = {.start = o->fault_start,
                                              .heal = o->fault_heal,
                                              .timeout_ms = o->fault_timeout_s *
                                                            (uint32_t)MS_PER_S};
    struct remote *t = kv_mem_zalloc(sizeof *t);

    if (t == NULL) {
        ctl_say("out of memory");
        return NULL;
    }
    if (o->fault_start != NULL && commands_open(&t->faults.commands, &commands) != 0) {
        ctl_say("cannot start a process for the fault commands: %s", strerror(errno));
        goto fail;
    }
    t->login = login_new(o);
    if (t->login == NULL || !cluster_admit(t, o)) {
        goto fail;
    }
    return t;

fail:
    remote_free(t);
    return NULL;
}

void remote_free(struct remote *t)
{
    if (t != NULL) {
        (void)commands_close(&t->faults.commands); /* Open only if nothing has run. */
        kv_free(t->client);
        login_free(t->login);
        kv_mem_free(t);
    }
}

static void remote_open(struct run_loop *l)
{
    struct remote *t = l->state;
    struct run *r = l->r;

    for (uint32_t i = 0; i < t->surveyed.nodes_count; i++) {
        t->endpoints[i] = t->surveyed.nodes[i].endpoint;
        t->ids[i] = t->surveyed.nodes[i].id;
    }
    l->workers_options.endpoints = t->endpoints;
    l->workers_options.ids = t->ids;
    l->workers_options.prefix = t->prefix;
    l->workers_options.login = login_apply;
    l->workers_options.login_ctx = t->login;
    *r->observed = t->surveyed;
    r->is_existing = true;
    snprintf(r->env, sizeof r->env, "existing");
    remote_faults_open(&t->faults, r);
    printf("testing %u of the cluster's %u nodes, with keys under %s\n",
           t->surveyed.nodes_count, t->survey.nodes, t->prefix);
    fflush(stdout);
}

/* ---- during the run ---- */

/* After a normal close, the kernel would keep retransmitting a write that a fault has
 * blocked, and could deliver it after the prefix was removed. */
static void connection_reset_on_close(uv_handle_t *handle, void *unused)
{
    const struct linger reset = {.l_onoff = 1};
    uv_os_fd_t fd;

    (void)unused;
    if (handle->type == UV_TCP && uv_fileno(handle, &fd) == 0) {
        (void)setsockopt(fd, SOL_SOCKET, SO_LINGER, &reset, sizeof reset);
    }
}

static void heal_tick(struct remote *t, struct run_loop *l)
{
    int64_t limit_ms = l->r->cut_short[0] != '\0' ? RUN_SHORT_MS : RUN_HEAL_MS;
    const struct observed_node *down;
    char why[NEMESIS_WHY_BYTES];

    if (t->healed_ns == 0) {
        t->healed_ns = run_now_ns(l);
    }
    down = observed_find_down(l->r->observed, t->healed_ns);
    if (down == NULL) {
        run_heal_end(l, true, ":serving", "");
        return;
    }
    if (down->state != OBSERVED_SERVING) {
        snprintf(l->now_broken, sizeof l->now_broken, "waiting for node %u: %s",
                 down->id, observed_state_name(down->state));
    }
    if (stalls_excluded_ms(&l->r->pauses, t->healed_ns, run_now_ns(l)) >=
        (double)limit_ms) {
        uint32_t others = 0;

        for (uint32_t i = 0; i < l->r->observed->nodes_count; i++) {
            const struct observed_node *n = &l->r->observed->nodes[i];

            if (n != down && n->state != OBSERVED_SERVING) {
                others++;
            }
        }
        snprintf(why, sizeof why,
                 "node %u (%.80s) %s; other endpoints that are down: %u", down->id,
                 down->endpoint,
                 down->state == OBSERVED_NO_LEADER ? "has no leader" : "is unreachable",
                 others);
        run_heal_end(l, false, why, why);
    }
}

static void remote_tick(struct run_loop *l)
{
    struct remote *t = l->state;
    struct run *r = l->r;
    bool is_early =
        l->phase == RUN_CLEAN || run_now_ns(l) < REMOTE_REFUSAL_MS * NS_PER_MS;

    if (l->workers.refusal == KV_ERR_DENIED || (l->workers.refusal != 0 && is_early)) {
        snprintf(r->error, sizeof r->error, "the cluster refuses the workload %s %s",
                 r->workload->name, l->workers.refusal_text);
        grant_widen(r->error, sizeof r->error, r->o);
        return;
    }
    if (run_now_ns(l) >= t->reset_ns) {
        t->reset_ns = run_now_ns(l) + OBSERVED_POLL_MS * NS_PER_MS;
        uv_walk(&l->loop, connection_reset_on_close, NULL);
    }
    if (l->phase == RUN_FAULTS) {
        (void)run_heal_begin(l);
    }
    remote_faults_tick(&t->faults, l);
    if (l->phase == RUN_HEAL && t->faults.state == REMOTE_FAULTS_IDLE) {
        heal_tick(t, l);
    }
}

/* A repeated Ctrl-C must not leave the keys behind, so signals are ignored until the
 * end of remote_close(), whose waits are bounded. */
static void remote_stop(struct run_loop *l)
{
    const struct sigaction ignore = {.sa_handler = SIG_IGN};
    struct remote *t = l->state;

    (void)sigaction(SIGHUP, &ignore, NULL);
    (void)sigaction(SIGINT, &ignore, &t->on_int);
    (void)sigaction(SIGTERM, &ignore, &t->on_term);
    uv_walk(&l->loop, connection_reset_on_close, NULL);
}

/* ---- after the run ---- */

static void faults_confirm(struct run *r)
{
    for (struct run_fault *f = r->faults; f < r->faults + r->faults_count; f++) {
        const char *effect =
            observed_effect(r->observed, &r->history, f->node,
                            KV_MIN(r->times.clean_ns, r->faults[0].begin_ns),
                            f->begin_ns, f->ended ? f->ended_ns : r->times.faults_ns);

        f->effective = effect != NULL;
        r->nemesis.begun++;
        if (f->effective) {
            r->nemesis.effective++;
            snprintf(f->why, sizeof f->why, "%s", effect);
        } else {
            r->nemesis.failed++;
            snprintf(f->why, sizeof f->why,
                     "no outage, leader change, error or slowdown was seen");
        }
    }
}

/* A node that stays down may be the result of the user's fault, so it is no anomaly. */
static void cluster_judge(const struct remote *t, struct run *r)
{
    struct verdict *v = run_verdict(r, "cluster");

    verdict_fact(v, "leader_changes", (double)r->observed->changes_total);
    verdict_fact(v, "outages", (double)r->observed->outages_total);
    if (r->observed->differing > 0) {
        verdict_add(v,
                    &(struct verdict_anomaly){
                        .kind = "diverged",
                        .text = "a node reports diverged replicas; see: kvctl check"});
    }
    if (r->cut_short[0] != '\0') {
        verdict_doubt(v, "the run ended early: %s", r->cut_short);
    }
    if (!r->healed) {
        verdict_doubt(v, "after the faults, %s", r->heal_why);
    }
    if (r->final_failed != 0) {
        verdict_doubt(v, "a final read through node %u did not succeed",
                      t->ids[__builtin_ctz(r->final_failed)]);
    }
}

static void keys_remove(struct remote *t, struct run *r)
{
    struct verdict *v = run_verdict(r, "cleanup");
    bool is_short = !r->healed || r->cut_short[0] != '\0' || r->error[0] != '\0';
    char why[PREFIX_WHY_BYTES];
    uint64_t count;

    if (prefix_remove(t->client, t->prefix, is_short ? RUN_SHORT_MS : REMOTE_REMOVE_MS,
                      &count, why) != 0) {
        verdict_doubt(v, "keys may remain under %s", t->prefix);
        ctl_say("cannot remove the run's keys: %s", why);
        ctl_say("remove them later with: %s del --prefix %s", login_kvctl(t->login),
                t->prefix);
    }
    verdict_fact(v, "deleted_keys", (double)count);
}

static void remote_close(struct run_loop *l)
{
    struct remote *t = l->state;
    struct run *r = l->r;

    if (t->faults.state != REMOTE_FAULTS_IDLE) {
        ctl_say("waiting for the fault commands, each for at most %u s",
                r->o->fault_timeout_s);
    }
    if (!remote_faults_close(&t->faults, r)) {
        run_cut_short(l, "a fault may still be active");
    }
    faults_confirm(r);
    cluster_judge(t, r);
    keys_remove(t, r);
    (void)sigaction(SIGINT, &t->on_int, NULL);
    (void)sigaction(SIGTERM, &t->on_term, NULL);
}

const struct run_target remote_target = {
    .open = remote_open,
    .tick = remote_tick,
    .stop = remote_stop,
    .close = remote_close,
};
