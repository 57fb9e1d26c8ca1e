/* jepsen/program/exposure.c - counts and names the symptoms; see exposure.h. */
#include "jepsen/program/exposure.h"

#include <string.h>

#include "common/base/duration.h"
#include "jepsen/text.h"

static const struct {
    const char *fact, *words;
} symptoms[NEMESIS_SYMPTOMS] = {
    [NEMESIS_NOT_APPLIED] = {"not_applied", "\"not applied\""},
    [NEMESIS_UNKNOWN] = {"unknown", "\"unknown\" after an applied write"},
    [NEMESIS_LOST_LOCK] = {"lost_locks", "a lost lock"},
    [NEMESIS_LONG_PAUSE] = {"long_pauses", "a pause beyond its lease"},
    [NEMESIS_CRASH] = {"crashes", "a crash"},
};

uint32_t exposure_count(const struct run *r, enum nemesis_symptom symptom)
{
    uint32_t count = 0;

    for (const struct run_fault *f = r->faults; f < r->faults + r->faults_count; f++) {
        if (f->effect.symptom == symptom) {
            count += f->effect.count;
        }
    }
    return count;
}

uint32_t program_faults_met(const struct run *r)
{
    uint32_t count = 0;

    for (const struct run_fault *f = r->faults; f < r->faults + r->faults_count; f++) {
        if (f->effect.count > 0) {
            count++;
        }
    }
    return count;
}

void program_fault_describe(const struct run *r, const struct run_fault *f, char *out,
                            size_t bytes)
{
    const bool is_known = f->effect.text[0] != '\0';

    (void)r;
    snprintf(out, bytes, "%s",
             is_known ? f->effect.text : "the client library may have hidden it");
}

static bool is_round(const struct run *r)
{
    return strcmp(r->o->nemesis, NEMESIS_ROUND) == 0;
}

static bool reads_requests(const struct run *r)
{
    return r->program->sees_traffic && !r->o->secure;
}

static bool is_unreadable(const struct run *r)
{
    return reads_requests(r) && r->program->is_unreadable;
}

void exposure_judge(struct run *r)
{
    struct verdict *v = run_verdict(r, "exposure");

    for (enum nemesis_symptom s = 0; s < NEMESIS_SYMPTOMS; s++) {
        verdict_fact(v, symptoms[s].fact, exposure_count(r, s));
    }
    if (!r->program->has_connected) {
        verdict_doubt(v, "no fault met the program, because it never connected to the "
                         "cluster; take the addresses from KVCTL_ENDPOINTS");
    } else if (is_round(r) && is_unreadable(r) && program_faults_met(r) == 0) {
        verdict_doubt(v, "kvjepsen could read none of the program's requests; avoid "
                         "Redis's inline commands and \"Expect: 100-continue\", or "
                         "name faults with --nemesis");
    } else if (r->faults_count == 0) {
        verdict_doubt(v, "the program exited before the first fault; add --loop");
    } else if (is_round(r) && reads_requests(r) && program_faults_met(r) == 0) {
        verdict_doubt(v, "the program could notice no fault; if it exits too soon, add "
                         "--loop, and keep its timeouts at 30 s or less");
    }
}

/* Appends the symptoms that the program has met, or the others. Returns how many. */
static uint32_t symptoms_add(const struct run *r, bool are_met, const char *opening,
                             char *text, size_t bytes)
{
    uint32_t added = 0;

    for (enum nemesis_symptom s = 0; s < NEMESIS_SYMPTOMS; s++) {
        const uint32_t count = exposure_count(r, s);

        if ((count > 0) != are_met) {
            continue;
        }
        text_add(text, bytes, "%s %s", added == 0 ? opening : ",", symptoms[s].words);
        if (are_met) {
            text_add(text, bytes, " (%u)", count);
        }
        added++;
    }
    if (added > 0) {
        text_add(text, bytes, ". ");
    }
    return added;
}

static void races_explain(const struct program *p, char *text, size_t bytes)
{
    if (p->races.held == 0) {
        return;
    }
    text_add(text, bytes,
             "Writes that were held after a read: %u, of which %u met a concurrent "
             "change%s. ",
             p->races.held, p->races.overtaken,
             p->races.overtaken == 0 && p->copies == 1
                 ? "; to find lost updates between processes, add --copies 2"
                 : "");
}

void exposure_explain(const struct run *r, char *text, size_t bytes)
{
    const bool is_exact = is_round(r) && reads_requests(r);
    const bool was_short = r->times.faults_ns < (r->o->time_s - 1) * NS_PER_S;
    const char *opening = "It never met:";

    if (symptoms_add(r, true, "The program met:", text, bytes) == 0) {
        text_add(text, bytes, "The program may have noticed no fault. ");
    }
    races_explain(r->program, text, bytes);
    if (!is_exact) {
        opening = "As far as kvjepsen can tell, it never met:";
    }
    if (symptoms_add(r, false, opening, text, bytes) == 0) {
        return;
    }
    if (!is_round(r)) {
        text_add(text, bytes, "The faults without --nemesis aim at these. ");
    } else if (is_unreadable(r)) {
        text_add(text, bytes, "kvjepsen could read none of its requests. ");
    } else if (was_short) {
        text_add(text, bytes, "It ran for only %.0f of %u s; --loop repeats it. ",
                 (double)r->times.faults_ns / NS_PER_S, r->o->time_s);
    }
}
