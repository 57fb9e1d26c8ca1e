/* client/kvctl/auth/user_set.c - writes a user's row with compare-and-swap, and waits
 * until all nodes have applied it.
 *
 *   read the row ──► edit it ──► write if unchanged ──► wait for all nodes
 *        ▲                          │ conflict, or unknown outcome
 *        └──────────────────────────┘ */
#include <uv.h>

#include "client/kvctl/auth/user.h"
#include "client/kvctl/core/call.h"
#include "common/io/monotonic.h"
#include "common/util/text.h"

/* ---- writing ---- */

static int row_encode(struct ctl *ctl, const struct user *u, struct kv_bytes *out)
{
    struct buf b;
    int rc;

    buf_init(&b, USER_ROW_BYTES_MAX);
    user_encode(&b, u);
    rc = b.error;
    if (rc == 0) {
        rc = arena_copy(&ctl->arena, buf_bytes(&b), out);
    }
    buf_close(&b);
    if (rc != 0) {
        return ctl_fail(
            CTL_USAGE,
            "a user's record can have at most %d bytes; move some permissions "
            "to a role: kvctl user add ROLE --no-login",
            USER_ROW_BYTES_MAX);
    }
    return CTL_OK;
}

static const struct kv_result *ask(struct ctl *ctl, struct kv_request request)
{
    request.deadline_ms = KV_MAX(ctl_left_ms(ctl), 1);
    return kv_wait(ctl->client, request);
}

static int unknown_fail(const struct change *c)
{
    return ctl_fail(
        CTL_UNKNOWN,
        "it is unknown whether user %s was changed. Check with: kvctl user list %s%s",
        c->name, ctl_operand(c->ctl, c->name),
        c->secret.kind != 0
            ? ctl_text(c->ctl, "; if so, issue a new secret: kvctl user secret %s",
                       ctl_operand(c->ctl, c->name))
            : "");
}

/* Sets *out_is_done if an earlier attempt with an unknown outcome was applied. */
static int row_read(struct change *c, bool *out_is_done)
{
    const struct kv_result *r = ask(c->ctl, kv_user_list(kv_str(c->name)));
    int status = CTL_OK;

    if (r->error == 0) {
        status = user_take(c->ctl, r, c->name, &c->found);
        *out_is_done =
            c->is_unknown &&
            (c->deletes ? c->found.rev == 0 : kv_bytes_equal(c->found.row, c->tried));
        c->rev = c->found.table_rev;
    } else if (c->is_unknown) {
        *out_is_done = c->is_own && r->error == KV_ERR_DENIED;
        if (!*out_is_done) {
            status = unknown_fail(c);
        }
        c->rev = 0;
    } else {
        status = ctl_result_fail(c->ctl, r);
    }
    kv_result_free(r);
    return status;
}

static int row_write(struct change *c, bool *out_is_done)
{
    struct user shown = c->found.user;
    struct kv_bytes row = {0};
    struct kv_request request;
    const struct kv_result *r;
    int status = row_encode(c->ctl, &shown, &row);

    for (uint32_t i = 0; i < shown.secrets_count; i++) {
        memset(shown.secrets[i].hash, 0, USER_HASH_BYTES);
    }
    if (status != CTL_OK) {
        return status;
    }
    status = row_encode(c->ctl, &shown, &c->tried);
    if (status != CTL_OK) {
        return status;
    }
    request =
        kv_user_set(kv_str(c->name), c->deletes ? kv_nil() : kv_mem(row.data, row.len));
    request.has_if_rev = true;
    request.if_rev = c->found.rev;
    r = ask(c->ctl, request);
    c->is_unknown = c->is_unknown || (r->error != 0 && r->outcome == KV_UNKNOWN);
    *out_is_done = r->error == 0 && r->swapped;
    c->rev = r->rev;
    if (r->error != 0 && !c->is_unknown) {
        status = ctl_result_fail(c->ctl, r);
    }
    kv_result_free(r);
    return status;
}

int change_make(struct change *c)
{
    bool may_lack = c->adds || user_name_is_reserved(kv_bytes_str(c->name));

    for (;;) {
        bool is_done = false;
        int status = row_read(c, &is_done);

        if (status != CTL_OK || is_done) {
            return status;
        }
        if (c->found.rev == 0 && !may_lack) {
            return user_missing(c->name);
        }
        status = c->edit(c);
        if (status != CTL_OK) {
            return status;
        }
        status = row_write(c, &is_done);
        if (status != CTL_OK || is_done) {
            return status;
        }
        if (ctl_left_ms(c->ctl) <= CHANGE_POLL_MS) {
            if (c->is_unknown) {
                return unknown_fail(c);
            }
            return ctl_fail(CTL_REFUSED,
                            "user %s is being changed concurrently, or the contacted "
                            "node is behind; try again",
                            c->name);
        }
        uv_sleep(CHANGE_POLL_MS);
    }
}

/* ---- waiting ---- */

/* Lists the running nodes that still use an older user table, such as "2, 3". */
static const char *nodes_behind(const struct change *c, const struct status *s)
{
    const char *list = "";

    for (size_t i = 0; i < s->map->nodes_count; i++) {
        const struct node_view *v = &s->views[i];
        bool is_down = v->code == KV_ERR_CONNECT || (!v->is_up && v->code == 0);
        bool is_revoked =
            strcmp(c->name, ctl_text(c->ctl, USER_NODE_PREFIX "%u", v->node->id)) == 0;
        bool has_it = v->has_auth ? c->rev != 0 && v->auth.users_rev >= c->rev
                                  : c->is_own && v->code == KV_ERR_DENIED;
        /* A cut-off node still serves stale reads to a user who has been revoked. */
        bool is_excused = c->only_grants && view_is_cut_off(s, v);

        if (!is_down && !is_revoked && !has_it && !is_excused) {
            list = ctl_text(c->ctl, "%s%s%u", list, list[0] != '\0' ? ", " : "",
                            v->node->id);
        }
    }
    return list;
}

int change_wait(const struct change *c, struct status *s)
{
    uint64_t until_ms = monotonic_ms() + c->ctl->timeout_ms;

    for (;;) {
        uint64_t now_ms = monotonic_ms();
        char span[TEXT_AMOUNT_BYTES];
        const char *behind;
        int status;

        ctl_deadline_renew(c->ctl);
        status = view_auth_again(c->ctl, s);
        behind = nodes_behind(c, s);
        if (status != CTL_OK || behind[0] == '\0') {
            return status;
        }
        if (now_ms >= until_ms) {
            return ctl_fail(
                CTL_UNKNOWN,
                "the change is committed, but after %s these nodes have not applied "
                "it: %s. See: kvctl status",
                text_span(c->ctl->timeout_ms, span), behind);
        }
        uv_sleep(CHANGE_POLL_MS);
    }
}
