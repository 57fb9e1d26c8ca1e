/* jepsen/program/program_verdict.c - judges the run of a program, and says why. */
#include <string.h>

#include "jepsen/program/exposure.h"
#include "jepsen/run.h"
#include "jepsen/text.h"
#include "common/base/duration.h"

#define ADD(array, ...)  text_add(array, sizeof(array), __VA_ARGS__)
#define ENDPOINTS_ADVICE "pass KVCTL_ENDPOINTS on to its clients (in tox, with passenv)"

enum {
    FAULTS_NAMED_MAX = 3,
    RECENT_MS = 2000, /* A program exits within this time of an error. */
};

static const char *plural(uint64_t count)
{
    return count == 1 ? "" : "s";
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
    /* A client without KVCTL_ENDPOINTS uses the default address, and passes there. */
    if (options_is_plain(r->o) && !p->has_connected && r->cut_short[0] == '\0') {
        verdict_doubt(v, "the program never connected to its temporary kvd, and may "
                         "have used another cluster; " ENDPOINTS_ADVICE);
    }
}

void program_judge(struct run *r)
{
    exits_judge(r);
    if (!options_is_plain(r->o)) {
        exposure_judge(r);
    }
}

bool program_blames_cluster(const struct run *r)
{
    for (uint32_t i = 0; i < r->verdicts_count; i++) {
        const struct verdict *v = &r->verdicts[i];

        if (v->valid == VERDICT_INVALID && strcmp(v->checker, "program") != 0) {
            return true;
        }
    }
    return false;
}

/* ---- the explanation ---- */

/* Has the fault made one call fail? Its effect then names that call. */
static bool has_failed_call(const struct run_fault *f)
{
    return f->effect.count > 0 && (f->effect.symptom == NEMESIS_UNKNOWN ||
                                   f->effect.symptom == NEMESIS_NOT_APPLIED);
}

/* Names the last faults that began before the program failed, and in any case the last
 * failed call. The check fails after all faults, so then only failed calls count. */
static void faults_before_add(const struct run *r, bool is_check,
                              struct run_explanation *e)
{
    const char *opening = is_check ? "Failed calls, latest first:"
                                   : "The faults before that, latest first:";
    bool has_named_call = false;
    uint32_t named = 0;

    for (uint32_t number = r->faults_count; number > 0; number--) {
        const struct run_fault *f = &r->faults[number - 1];
        bool is_named = named < FAULTS_NAMED_MAX && !is_check;

        if (has_failed_call(f)) {
            is_named = named < FAULTS_NAMED_MAX || !has_named_call;
        }
        if (!is_named || !f->effective || f->begin_ns > e->end_ns) {
            continue;
        }
        has_named_call = has_named_call || has_failed_call(f);
        ADD(e->faults, "%s #%u %s", named == 0 ? opening : ";", number,
            has_failed_call(f) ? f->effect.text : f->text);
        if (f->effect.count > 0 && !has_failed_call(f)) {
            ADD(e->faults, " (%s)", f->effect.text);
        }
        named++;
    }
    if (named > 0 || !is_check) {
        ADD(e->faults, named > 0 ? "." : "No fault had begun by then.");
    }
}

static bool precedes(const struct race_finding *finding, int64_t time_ns)
{
    return finding->text[0] != '\0' && (int64_t)finding->ms * NS_PER_MS <= time_ns;
}

/* Returns the held write that best explains a failure, or NULL. For a copy that is the
 * latest one, and for the check the one with the worst hazard. */
static const struct race_finding *finding_find(const struct program *p,
                                               const struct program_command *failed)
{
    const bool is_check = failed == check_find(p);
    const struct race_finding *best = NULL;

    for (enum race_hazard hazard = 0; hazard < RACE_HAZARDS; hazard++) {
        const struct race_finding *finding = &p->races.findings[hazard];

        if (precedes(finding, failed->end_ns) &&
            (best == NULL || is_check || finding->ms > best->ms)) {
            best = finding;
        }
    }
    return best;
}

/* Returns the fault that made a call of that copy fail just before its end, or NULL. */
static const struct run_fault *failed_call_find(const struct run *r,
                                                const struct program_command *failed)
{
    const uint32_t copy = (uint32_t)(failed - r->program->commands) + 1;

    for (uint32_t number = r->faults_count; number > 0; number--) {
        const struct run_fault *f = &r->faults[number - 1];

        if (has_failed_call(f) && f->effect.copy == copy &&
            f->begin_ns <= failed->end_ns &&
            failed->end_ns <= run_fault_end_ns(r, f) + RECENT_MS * NS_PER_MS) {
            return f;
        }
    }
    return NULL;
}

/* Names the request that is the most likely cause. Returns true if the failure followed
 * it so closely that no other fault needs to be named. */
static bool request_explain(const struct run *r, const struct program_command *failed,
                            struct run_explanation *e)
{
    const bool is_check = failed == check_find(r->program);
    const struct race_finding *finding = finding_find(r->program, failed);
    const struct race_finding *hold = &r->program->races.hold;
    const struct run_fault *f = is_check ? NULL : failed_call_find(r, failed);
    const int64_t held_ns = finding != NULL ? (int64_t)finding->ms * NS_PER_MS : 0;

    if (f != NULL && held_ns <= f->begin_ns) {
        ADD(e->text, " Just before that, %s.", f->effect.text);
        return true;
    }
    if (finding != NULL) {
        ADD(e->text, " At %.1f s, %s", (double)held_ns / NS_PER_S, finding->text);
        if (!is_check && e->end_ns <= held_ns + RECENT_MS * NS_PER_MS) {
            return true;
        }
    }
    if (precedes(hold, e->end_ns) && (finding == NULL || hold->ms > finding->ms) &&
        !precedes(hold, e->end_ns - (RACE_HOLD_MS_MAX + RECENT_MS) * NS_PER_MS)) {
        ADD(e->text, " At %.1f s, %s", (double)hold->ms / MS_PER_S, hold->text);
    }
    return false;
}

/* Is a crash a likely cause of this failure? */
static bool may_follow_crash(const struct run *r, const struct program_command *c)
{
    if (exposure_count(r, NEMESIS_CRASH) == 0) {
        return false;
    }
    return c == check_find(r->program) ||
           r->faults[r->faults_count - 1].effect.symptom == NEMESIS_CRASH;
}

static void failure_explain(const struct run *r, const struct program_command *c,
                            struct run_explanation *e)
{
    const bool is_check = c == check_find(r->program);

    if (is_check && (options_is_plain(r->o) || finding_find(r->program, c) != NULL)) {
        ADD(e->text, "The check %s.", c->end);
    } else if (is_check) {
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
        ADD(e->text, " No copy connected to the cluster; " ENDPOINTS_ADVICE ".");
    }
    e->end_ns = c->end_ns;
    if (options_is_plain(r->o) || request_explain(r, c, e)) {
        return;
    }
    faults_before_add(r, is_check, e);
    if (may_follow_crash(r, c)) {
        ADD(e->faults,
            "%skvjepsen had killed and restarted the program %u time%s; if it is not "
            "meant to survive that, add --no-kill.",
            e->faults[0] != '\0' ? " " : "", exposure_count(r, NEMESIS_CRASH),
            plural(exposure_count(r, NEMESIS_CRASH)));
    }
}

static void success_explain(const struct run *r, struct run_explanation *e)
{
    const struct program *p = r->program;
    const uint32_t stopped = copies_count(p, PROGRAM_STOPPED);

    if (!options_is_plain(r->o)) {
        exposure_explain(r, e->text, sizeof e->text);
    }
    if (stopped > 0) {
        ADD(e->text, "No copy failed, and %u of %u ran until the end", stopped,
            p->copies);
    } else {
        ADD(e->text, "%s exited with status 0",
            p->copies > 1 ? "All copies" : "The program");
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
    if (!options_is_plain(r->o)) {
        ADD(e->text,
            " kvjepsen did not judge the program's results, only its exit status.");
    }
    return true;
}
