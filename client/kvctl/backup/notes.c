/* client/kvctl/backup/notes.c - calls cluster.note, .point, .close and .open. */
#include "client/kvctl/backup/notes.h"

#include <stdlib.h>
#include <uv.h>

#include "client/kvctl/core/call.h"
#include "client/kvctl/core/cluster_view.h"
#include "client/kvctl/core/out.h"
#include "rpc/admin/diagnostics.h"
#include "rpc/map.h"

enum {
    POLL_MS = 20,
    NO_BACKUP_ID = 2, /* Backup IDs are odd. */
};

/* Retries after an unknown outcome, since all these methods are idempotent. The caller
 * frees *out. */
static int ask(struct ctl *ctl, struct kv_request request, const struct kv_result **out)
{
    ctl_deadline_renew(ctl);
    for (;;) {
        int status;

        request.deadline_ms = KV_MAX(ctl_left_ms(ctl), 1u);
        status = ctl_wait(ctl, request, out);
        if (status != CTL_OK) {
            return status;
        }
        if ((*out)->outcome != KV_UNKNOWN || ctl_left_ms(ctl) == 0) {
            return CTL_OK;
        }
        kv_result_free(*out);
    }
}

int ctl_note(struct ctl *ctl, const char *name, uint64_t at_ms, bool *out_is_noted)
{
    struct kv_request request = kv_request_make(KV_OP_NOTE, kv_nil());
    const struct kv_result *r;
    int status;

    request.value = kv_str(name);
    request.lock_token = at_ms;
    status = ask(ctl, request, &r);
    if (status != CTL_OK) {
        return status;
    }
    if (out_is_noted != NULL) {
        *out_is_noted = r->error == 0;
    }
    if (r->error != 0) {
        ctl_say(
            "the cluster did not record this %s, so kvctl check will not show it: %s",
            name, ctl_advice(ctl, r->text));
    }
    kv_result_free(r);
    return CTL_OK;
}

int ctl_points_expect(struct ctl *ctl, uint32_t every_ms)
{
    struct kv_request request = kv_request_make(KV_OP_POINT, kv_nil());
    const struct kv_result *r;
    int status;

    request.lock_token = DIAG_POINT_NONE_MS;
    request.delta = every_ms;
    status = ask(ctl, request, &r);
    if (status != CTL_OK) {
        return status;
    }
    if (r->error != 0) {
        ctl_say("kvctl check will not show that a recovery point is missing: %s",
                ctl_advice(ctl, r->text));
    }
    kv_result_free(r);
    return CTL_OK;
}

/* Waits until every node that responds has the map of this epoch. */
static int epoch_wait(struct ctl *ctl, uint64_t epoch, const char *state)
{
    ctl_deadline_renew(ctl);
    for (;;) {
        const struct kv_result *r;
        uint32_t behind = 0;
        struct status s;
        int status = view_all(ctl, &s, &r);

        if (status != CTL_OK) {
            return status;
        }
        for (size_t i = 0; i < s.map->nodes_count; i++) {
            const struct node_view *v = &s.views[i];
            /* Without any leader, it accepts no more writes than a stopped node. */
            bool is_isolated = view_is_cut_off(&s, v) &&
                               view_leaders_count(v->groups, v->groups_count) == 0;

            if (v->is_up && !v->is_empty && v->epoch < epoch && !is_isolated) {
                behind = v->id;
            }
        }
        kv_result_free(r);
        if (behind == 0) {
            return CTL_OK;
        }
        if (ctl_left_ms(ctl) <= 4 * POLL_MS) {
            return ctl_fail(
                CTL_UNKNOWN,
                "node %u has not learned that the cluster is %s; repair its network or "
                "stop it, then repeat this command",
                behind, state);
        }
        uv_sleep(POLL_MS);
    }
}

struct closed_reply {
    uint64_t epoch;
    bool was_so;     /* The cluster already was in that state. */
    bool is_waiting; /* It was bootstrapped closed, and waits for a restore again. */
};

/* Closes or opens the cluster. */
static int closed_set(struct ctl *ctl, enum kv_op op, uint64_t id,
                      struct closed_reply *out)
{
    struct kv_request request = kv_request_make(op, kv_nil());
    const struct kv_result *r;
    const char *text = "";
    int status;

    request.lock_token = id;
    status = ask(ctl, request, &r);
    if (status != CTL_OK) {
        return status;
    }
    if (r->error != 0) {
        status = ctl_result_fail(ctl, r);
    }
    if (r->told.len > 0) {
        text = ctl_escape(ctl, r->told);
    }
    out->epoch = r->epoch;
    out->was_so = strstr(text, "already") != NULL;
    out->is_waiting = ctl_restore_id_find(text) == MAP_AWAITS_RESTORE;
    kv_result_free(r);
    return status;
}

int ctl_restore_close(struct ctl *ctl, uint64_t id, bool *out_again)
{
    struct closed_reply reply = {0};
    int status = closed_set(ctl, KV_OP_CLOSE, id, &reply);

    *out_again = reply.was_so;
    if (status != CTL_OK) {
        return status;
    }
    return epoch_wait(ctl, reply.epoch, "closed");
}

int ctl_restore_undo_close(struct ctl *ctl, uint64_t id)
{
    struct closed_reply reply = {0};
    int status = closed_set(ctl, KV_OP_OPEN, id, &reply);

    if (status != CTL_OK) {
        return status;
    }
    return epoch_wait(ctl, reply.epoch, "open");
}

int ctl_restore_open(struct ctl *ctl, uint64_t id)
{
    struct closed_reply reply = {0};
    int status = closed_set(ctl, KV_OP_OPEN, id, &reply);

    if (status == CTL_OK && reply.is_waiting) {
        status = closed_set(ctl, KV_OP_OPEN, MAP_AWAITS_RESTORE, &reply);
    }
    if (status != CTL_OK) {
        return status;
    }
    return epoch_wait(ctl, reply.epoch, "open");
}

uint64_t ctl_restore_id_find(const char *error)
{
    const char *id = strstr(error, "(id ");

    if (id == NULL) {
        return 0;
    }
    return strtoull(id + strlen("(id "), NULL, 16);
}

/* The error for a wrong ID contains the right one. */
int ctl_restore_which(struct ctl *ctl, uint64_t *out_id)
{
    struct kv_request request = kv_request_make(KV_OP_OPEN, kv_nil());
    const struct kv_result *r;
    int status;

    request.lock_token = NO_BACKUP_ID;
    status = ask(ctl, request, &r);
    if (status != CTL_OK) {
        return status;
    }
    if (r->error == KV_ERR_BAD_REQUEST) {
        *out_id = ctl_restore_id_find(r->text);
    } else {
        *out_id = 0;
    }
    if (r->error != 0 && *out_id == 0) {
        status = ctl_result_fail(ctl, r);
    }
    kv_result_free(r);
    return status;
}
