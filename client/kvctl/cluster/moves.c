/* client/kvctl/cluster/moves.c - `moves`: lists replica moves and resharding. */
#include "client/kvctl/cluster/moves.h"

#include <stdio.h>

#include "client/kvctl/cluster/commands.h"
#include "client/kvctl/core/call.h"
#include "client/kvctl/core/cluster_find.h"
#include "client/kvctl/core/out.h"
#include "common/base/duration.h"
#include "common/util/text.h"

static bool is(const struct kv_move *m, const char *state)
{
    return kv_bytes_equal(kv_bytes(m->state.data, m->state.len), kv_bytes_str(state));
}

bool view_is_stuck(const struct kv_move *m)
{
    return is(m, "stuck");
}

const char *view_stuck_text(struct ctl *ctl, const struct kv_move *m)
{
    char span[TEXT_AMOUNT_BYTES];
    const char *text = ctl_text(ctl, "STUCK for %s: %s", text_span(m->still_ms, span),
                                ctl_advice(ctl, ctl_escape(ctl, m->why)));

    /* Moves of `meta`, which follows the node set, and rebuilds of a lost disk cannot
     * be canceled. */
    if (m->group == 0 || m->from_count == 0) {
        return text;
    }
    return ctl_text(ctl, "%s, or: kvctl moves cancel r%u", text, m->group);
}

/* Returns "n3 n4", or "-". */
static const char *nodes_text(struct ctl *ctl, const uint32_t *nodes, uint32_t count)
{
    const char *text = count == 0 ? "-" : "";

    for (uint32_t i = 0; i < count; i++) {
        text = ctl_text(ctl, "%s%sn%u", text, i > 0 ? " " : "", nodes[i]);
    }
    return text;
}

static void row_add(struct ctl_table *t, const struct kv_move *m)
{
    struct ctl *ctl = t->ctl;
    char a[TEXT_AMOUNT_BYTES], b[TEXT_AMOUNT_BYTES];
    const char *done = "-", *left = "-", *state = ctl_escape(ctl, m->state);
    const char *what = "replica of meta";

    if (is(m, "copying")) {
        done =
            ctl_text(ctl, "%s of %s", text_size(m->copied, a), text_size(m->bytes, b));
    }
    if (is(m, "copying") && m->copied > 0 && m->copied < m->bytes && m->age_ms > 0) {
        double per_ms = (double)m->copied / m->age_ms;

        left =
            ctl_text(ctl, "%s",
                     text_span((uint64_t)((double)(m->bytes - m->copied) / per_ms), a));
        state = ctl_text(ctl, "copying at %s/s",
                         text_size((uint64_t)(per_ms * MS_PER_S), b));
    }
    if (m->group != 0) {
        what = ctl_text(ctl, "replica of group %u", m->group);
    }
    if (view_is_stuck(m)) {
        state = view_stuck_text(ctl, m);
    }
    ctl_table_row(t, (const char *[]){ctl_text(ctl, "r%u", m->group), what,
                                      nodes_text(ctl, m->from, m->from_count),
                                      nodes_text(ctl, m->to, m->to_count), done, left,
                                      state});
}

bool view_job_is_stuck(const struct kv_job *job)
{
    return job != NULL && strcmp(job->state, "stuck") == 0;
}

const char *view_job_stuck_text(struct ctl *ctl, const struct kv_job *job)
{
    char span[TEXT_AMOUNT_BYTES];
    /* A canceled job needs all nodes too. */
    bool offers_cancel = !job->is_canceled && strstr(job->why, " down") == NULL &&
                         strstr(job->why, "moves cancel s") == NULL;

    return ctl_text(ctl, "STUCK for %s: %s%s", text_span(job->still_ms, span),
                    ctl_advice(ctl, ctl_escape(ctl, kv_str(job->why))),
                    offers_cancel ? ctl_text(ctl, ", or: kvctl moves cancel s") : "");
}

static const char *group_text(struct ctl *ctl, uint32_t group)
{
    return group == 0 ? "-" : ctl_text(ctl, "g%u", group);
}

/* DONE describes the current move, and LEFT the whole job at that move's rate. */
static void job_row_add(struct ctl_table *t, const struct kv_job *job)
{
    struct ctl *ctl = t->ctl;
    char a[TEXT_AMOUNT_BYTES], b[TEXT_AMOUNT_BYTES];
    const char *done = "-", *left = "-", *what, *state;
    bool is_copying = strcmp(job->state, "copying") == 0;

    if (is_copying) {
        done = ctl_text(ctl, "%s of %s", text_size(job->copied, a),
                        text_size(KV_MAX(job->bytes, job->copied), b));
    }
    if (is_copying && job->copied > 0 && job->copied < job->bytes_left &&
        job->age_ms > 0) {
        double ms =
            (double)(job->bytes_left - job->copied) * job->age_ms / (double)job->copied;

        left = text_span(ms < UINT32_MAX ? (uint64_t)ms : UINT32_MAX, a);
    }
    what =
        ctl_text(ctl, "slots%s, %u move%s to go", job->is_canceled ? " (canceled)" : "",
                 job->moves_left, job->moves_left == 1 ? "" : "s");
    if (view_job_is_stuck(job)) {
        state = view_job_stuck_text(ctl, job);
    } else {
        state = ctl_escape(ctl, kv_str(job->state));
    }
    ctl_table_row(t, (const char *[]){"s", what, group_text(ctl, job->from),
                                      group_text(ctl, job->to), done,
                                      ctl_text(ctl, "%s", left), state});
}

static json_t *job_json(const struct kv_job *job)
{
    json_t *out = json_object();

    ctl_json_set(out, "moves_left", json_integer(job->moves_left));
    ctl_json_set(out, "slots_left", json_integer(job->slots_left));
    ctl_json_set(out, "bytes_left", json_integer((json_int_t)job->bytes_left));
    ctl_json_set(out, "from", json_integer(job->from));
    ctl_json_set(out, "to", json_integer(job->to));
    ctl_json_set(out, "bytes", json_integer((json_int_t)job->bytes));
    ctl_json_set(out, "copied", json_integer((json_int_t)job->copied));
    ctl_json_set(out, "age_ms", json_integer(job->age_ms));
    ctl_json_set(out, "still_ms", json_integer(job->still_ms));
    ctl_json_set(out, "canceled", json_boolean(job->is_canceled));
    ctl_json_bytes(out, "state", kv_str(job->state));
    ctl_json_bytes(out, "why", kv_str(job->why));
    return out;
}

static void moves_json(const struct ctl *ctl, const struct kv_result *r)
{
    json_t *out = json_object();
    json_t *list = json_array();

    for (size_t i = 0; i < r->moves_count; i++) {
        const struct kv_move *m = &r->moves[i];
        json_t *one = json_object();

        ctl_json_set(one, "group", json_integer(m->group));
        ctl_json_set(one, "from", ctl_json_ids(m->from, m->from_count));
        ctl_json_set(one, "to", ctl_json_ids(m->to, m->to_count));
        ctl_json_set(one, "bytes", json_integer((json_int_t)m->bytes));
        ctl_json_set(one, "copied", json_integer((json_int_t)m->copied));
        ctl_json_set(one, "age_ms", json_integer(m->age_ms));
        ctl_json_set(one, "still_ms", json_integer(m->still_ms));
        ctl_json_bytes(one, "state", m->state);
        ctl_json_bytes(one, "why", m->why);
        (void)json_array_append_new(list, one);
    }
    ctl_json_set(out, "moves", list);
    if (kv_result_job(r) != NULL) {
        ctl_json_set(out, "job", job_json(kv_result_job(r)));
    }
    cluster_find_json_print(ctl, out);
}

static int moves_show(struct ctl *ctl)
{
    static const char *const heads[] = {"JOB",  "WHAT", "FROM", "TO",
                                        "DONE", "LEFT", "STATE"};
    const struct kv_result *r;
    const struct kv_job *job;
    struct ctl_table t;
    int status = cluster_find(ctl, FIND_STATE, NULL);

    if (status != CTL_OK) {
        return status;
    }
    status = ctl_call(ctl, kv_moves(), &r);
    if (status != CTL_OK) {
        return status;
    }
    ctl_table_begin(&t, ctl, (uint32_t)r->moves_count + 1, heads,
                    KV_ARRAY_COUNT(heads));
    job = kv_result_job(r);
    /* A stuck job or move sets the exit status, in every output format. */
    if (job != NULL) {
        job_row_add(&t, job);
        if (view_job_is_stuck(job)) {
            status = CTL_NO;
        }
    }
    for (size_t i = 0; i < r->moves_count; i++) {
        row_add(&t, &r->moves[i]);
        if (view_is_stuck(&r->moves[i])) {
            status = CTL_NO;
        }
    }
    if (ctl->format == CTL_JSON) {
        moves_json(ctl, r);
    } else if (r->moves_count == 0 && job == NULL) {
        printf("no replica moves in progress\n");
    } else {
        ctl_table_print(&t);
    }
    kv_result_free(r);
    return status;
}

int ctl_moves(struct ctl *ctl)
{
    if (ctl->words_count == 2 && strcmp(ctl->words[0], "cancel") == 0) {
        return ctl_move_cancel(ctl);
    }
    if (ctl->words_count > 0 || ctl_has(ctl, CTL_OPT_DRY_RUN)) {
        return ctl_fail(
            CTL_USAGE,
            "usage: kvctl moves [--wait 10m]   or: kvctl moves cancel JOB [--dry-run]");
    }
    if (ctl_has(ctl, CTL_OPT_WAIT)) {
        return ctl_moves_wait(ctl);
    }
    return moves_show(ctl);
}
