/* jepsen/program/program_verdict.c - judges the run of a program, and says why. */
#include <inttypes.h>
#include <string.h>

#include "jepsen/run.h"
#include "jepsen/text.h"
#include "common/base/duration.h"

#define ADD(array, ...) text_add(array, sizeof(array), __VA_ARGS__)

enum {
    FAULTS_NAMED_MAX = 3,
};

static const char *plural(uint64_t count)
{
    return count == 1 ? "" : "s";
}

/* ---- faults ---- */

static bool has_met(const struct run_fault *f)
{
    return f->effective && f->hits > 0;
}

uint32_t program_faults_met(const struct run *r)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < r->faults_count; i++) {
        if (has_met(&r->faults[i])) {
            count++;
        }
    }
    return count;
}

static uint32_t kind_met_count(const struct run *r, const char *kind)
{
    uint32_t count = 0;

    for (const struct run_fault *f = r->faults; f < r->faults + r->faults_count; f++) {
        if (has_met(f) && strcmp(f->kind, kind) == 0) {
            count++;
        }
    }
    return count;
}

static uint32_t leases_expired(const struct run *r)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < r->faults_count; i++) {
        count += r->faults[i].leases.expired;
    }
    return count;
}

static void pause_describe(const struct nemesis_leases *leases, char *out, size_t bytes)
{
    if (leases->expired > 0) {
        snprintf(out, bytes, "%u lease%s expired", leases->expired,
                 plural(leases->expired));
    } else if (leases->fault == 0 || leases->is_unknown) {
        snprintf(out, bytes, "the copy may have kept its leases");
    } else {
        snprintf(out, bytes, "the copy held no lease");
    }
}

void program_fault_describe(const struct run *r, const struct run_fault *f, char *out,
                            size_t bytes)
{
    if (!has_met(f)) {
        snprintf(out, bytes, "it did not meet the program");
    } else if (strcmp(f->kind, NEMESIS_LOST_RESPONSE) == 0) {
        snprintf(out, bytes, "%" PRIu64 " %s lost", f->hits,
                 f->hits == 1 ? "response was" : "responses were");
    } else if (strcmp(f->kind, NEMESIS_CLIENT_PARTITION) == 0) {
        snprintf(out, bytes, "it held traffic of the copy back");
    } else if (strcmp(f->kind, NEMESIS_CLIENT_PAUSE) == 0) {
        pause_describe(&f->leases, out, bytes);
    } else if (r->program->sees_traffic) {
        snprintf(out, bytes, "the program was using the cluster");
    } else {
        snprintf(out, bytes, "the program was running");
    }
}

/* ---- verdicts ---- */

static const struct program_command *check_find(const struct program *p)
{
    return p->count > p->copies ? &p->commands[p->copies] : NULL;
}

/* Returns the command in that state that ended first, or NULL. */
static const struct program_command *first_find(const struct program *p,
                                                enum program_state state)
{
    const struct program_command *first = NULL;

    for (const struct program_command *c = p->commands; c < p->commands + p->count;
         c++) {
        if (c->state == state && (first == NULL || c->end_ns < first->end_ns)) {
            first = c;
        }
    }
    return first;
}

static uint32_t copies_count(const struct program *p, enum program_state state)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < p->copies; i++) {
        if (p->commands[i].state == state) {
            count++;
        }
    }
    return count;
}

static void failure_add(struct verdict *v, const struct program_command *c)
{
    struct verdict_anomaly a = {.kind = "failed", .key = VERDICT_NO_KEY};

    snprintf(a.text, sizeof a.text, "%s %s at %.1f s", c->name, c->end,
             (double)c->end_ns / NS_PER_S);
    verdict_add(v, &a);
}

static void exits_judge(struct run *r)
{
    const struct program *p = r->program;
    const struct program_command *first = first_find(p, PROGRAM_FAILED);
    const struct program_command *stopped = first_find(p, PROGRAM_STOPPED);
    struct verdict *v = run_verdict(r, "program");

    verdict_fact(v, "passed", copies_count(p, PROGRAM_PASSED));
    verdict_fact(v, "stopped", copies_count(p, PROGRAM_STOPPED));
    if (check_find(p) != NULL) {
        verdict_fact(v, "checked", check_find(p)->state == PROGRAM_PASSED);
    }
    if (first != NULL) {
        failure_add(v, first);
    }
    for (const struct program_command *c = p->commands; c < p->commands + p->count;
         c++) {
        if (c->state == PROGRAM_FAILED && c != first) {
            failure_add(v, c);
        }
    }
    /* A test that hangs, or reports its failures last, must not pass by being
     * stopped. */
    if (stopped != NULL && !r->o->is_endless && r->cut_short[0] == '\0') {
        verdict_doubt(v,
                      "%s had not exited %u s after the faults, and may hang; if it "
                      "is slow, raise --time, and if it never exits, add --endless",
                      stopped->name, r->o->quiet_s);
    }
}

static void nothing_met_doubt(const struct run *r, struct verdict *v)
{
    if (!r->program->has_connected) {
        verdict_doubt(v, "no fault met the program, because it never connected to the "
                         "cluster; take the addresses from KVCTL_ENDPOINTS");
    } else if (strcmp(r->o->nemesis, "none") == 0) {
        verdict_doubt(v, "no fault met the program; choose some with --nemesis");
    } else {
        verdict_doubt(v, "no fault met the program; if it exits too soon, add --loop");
    }
}

static void exposure_judge(struct run *r)
{
    struct verdict *v = run_verdict(r, "exposure");
    const bool draws_kinds = strstr(r->o->nemesis, "swarm") != NULL;

    verdict_fact(v, "faults_met", program_faults_met(r));
    if (kind_met_count(r, NEMESIS_CLIENT_PAUSE) > 0) {
        verdict_fact(v, "expired_leases", leases_expired(r));
    }
    if (program_faults_met(r) == 0) {
        nothing_met_doubt(r, v);
    }
    for (uint32_t i = 0; i < r->faults_count && !draws_kinds; i++) {
        if (kind_met_count(r, r->faults[i].kind) == 0) {
            verdict_doubt(v,
                          "no fault of the kind %s met the program; if it exits too "
                          "soon, add --loop, and else raise --time",
                          r->faults[i].kind);
        }
    }
}

void program_judge(struct run *r)
{
    exits_judge(r);
    exposure_judge(r);
}

/* ---- the explanation ---- */

/* Names the last faults that met the program before it failed. */
static void faults_before_add(const struct run *r, struct run_explanation *e)
{
    uint32_t named = 0;

    for (uint32_t number = r->faults_count; number > 0 && named < FAULTS_NAMED_MAX;
         number--) {
        const struct run_fault *f = &r->faults[number - 1];

        if (has_met(f) && f->begin_ns <= e->end_ns) {
            ADD(e->faults, "%s #%u %s",
                named == 0 ? "The faults before that, latest first:" : ";", number,
                f->text);
            named++;
        }
    }
    ADD(e->faults, named > 0 ? "." : "No fault had met the program by then.");
}

static void failure_explain(const struct run *r, const struct program_command *c,
                            struct run_explanation *e)
{
    if (c == check_find(r->program)) {
        ADD(e->text, "The check %s, after %u fault%s had met the program.", c->end,
            program_faults_met(r), plural(program_faults_met(r)));
    } else {
        ADD(e->text, "The program failed: %s %s at %.1f s.", c->name, c->end,
            (double)c->end_ns / NS_PER_S);
    }
    if (c->last_line[0] != '\0') {
        ADD(e->text, " Its last line was \"%s\".", c->last_line);
    }
    if (!r->program->has_connected) {
        ADD(e->text, " No copy connected to the cluster, whose addresses are in "
                     "KVCTL_ENDPOINTS.");
    }
    e->end_ns = c->end_ns;
    if (c != check_find(r->program)) {
        faults_before_add(r, e);
    }
}

/* Lists the faults that met the program by kind, because a mixture may omit some. */
static void kinds_add(const struct run *r, struct run_explanation *e)
{
    const struct nemesis_kind *kind;
    const char *separator = ":";

    for (uint32_t i = 0; (kind = nemesis_kind(i)) != NULL; i++) {
        if (kind_met_count(r, kind->name) > 0) {
            ADD(e->text, "%s %u %s", separator, kind_met_count(r, kind->name),
                kind->name);
            separator = ",";
        }
    }
    ADD(e->text, ".");
}

static void success_explain(const struct run *r, struct run_explanation *e)
{
    const struct program *p = r->program;
    const uint32_t stopped = copies_count(p, PROGRAM_STOPPED);

    ADD(e->text, "%u fault%s met the program", program_faults_met(r),
        plural(program_faults_met(r)));
    kinds_add(r, e);
    if (kind_met_count(r, NEMESIS_CLIENT_PAUSE) > 0 && leases_expired(r) == 0) {
        ADD(e->text, " No pause outlasted a lease.");
    }
    if (stopped > 0) {
        ADD(e->text, " No copy failed, and %u of %u ran until the end", stopped,
            p->copies);
    } else {
        ADD(e->text, " %s exited with status 0", p->copies > 1 ? "All copies" : "It");
    }
    ADD(e->text, check_find(p) != NULL ? ", and the check passed." : ".");
}

bool program_explain(struct run *r)
{
    const struct program_command *failed = first_find(r->program, PROGRAM_FAILED);
    struct run_explanation *e = &r->explanation;
    const struct verdict *worst = r->verdicts;

    while (worst->valid != r->valid) {
        worst++;
    }
    if (failed != NULL) {
        failure_explain(r, failed, e);
    } else if (r->valid == VERDICT_INVALID) {
        return false;
    } else if (r->cut_short[0] != '\0') {
        ADD(e->text, "The run ended early: %s.", r->cut_short);
    } else if (r->valid == VERDICT_UNKNOWN) {
        ADD(e->text, "The result is inconclusive: %s.", worst->text);
    } else {
        success_explain(r, e);
    }
    ADD(e->text,
        " kvjepsen did not judge the program's results, only its exit status.");
    return true;
}
