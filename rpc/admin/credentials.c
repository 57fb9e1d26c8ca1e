/* rpc/admin/credentials.c - the rules for recent and replaced credentials. */
#include "rpc/admin/credentials.h"

#include "common/base/err.h"

uint64_t credential_warn_at_ms(const struct diag_credential *c)
{
    return c->until_at_ms - KV_MIN(c->warn_ms, c->until_at_ms);
}

static uint64_t unused_ms(const struct diag_credential *c, uint64_t now_ms)
{
    return c->is_connected ? 0 : now_ms - KV_MIN(c->seen_at_ms, now_ms);
}

bool credential_is_recent(const struct diag_credential *c, uint64_t now_ms)
{
    return unused_ms(c, now_ms) <= KV_MIN(c->warn_ms, (uint64_t)CREDENTIALS_WEEKLY_MS);
}

/* Redacted credentials have no user, and are unrelated. */
static bool is_successor(const struct diag_credential *old,
                         const struct diag_credential *newer)
{
    return newer->until_at_ms > old->until_at_ms && old->user[0] != '\0' &&
           newer->is_secret == old->is_secret && strcmp(newer->user, old->user) == 0;
}

bool credential_is_replaced_by(const struct diag_credential *old,
                               const struct diag_credential *newer, uint64_t now_ms)
{
    if (old->is_connected || !is_successor(old, newer)) {
        return false;
    }
    if (newer->first_at_ms >= old->login_at_ms &&
        strcmp(newer->address, old->address) == 0) {
        return true;
    }
    return newer->seen_at_ms > old->seen_at_ms &&
           unused_ms(old, now_ms) > CREDENTIALS_DAILY_MS;
}

bool credentials_replace(const struct diag_report *r, const struct diag_credential *old)
{
    for (const struct diag_node *n = r->nodes; n < r->nodes + r->nodes_count; n++) {
        for (uint32_t i = 0; i < n->diag.credentials_count; i++) {
            if (credential_is_replaced_by(old, &n->diag.credentials[i],
                                          r->wall_at_ms)) {
                return true;
            }
        }
    }
    return false;
}

static int node_redact(const struct diag_report *r, struct diag *io_f,
                       struct arena *arena)
{
    struct diag_credential *kept =
        arena_alloc(arena, (io_f->credentials_count + 1) * sizeof *kept);
    uint32_t count = 0;

    if (kept == NULL) {
        return KV_ENOMEM;
    }
    for (uint32_t i = 0; i < io_f->credentials_count; i++) {
        struct diag_credential c = io_f->credentials[i];

        if (credential_warn_at_ms(&c) <= r->wall_at_ms && !credentials_replace(r, &c)) {
            c.user = "";
            c.address = "";
            kept[count++] = c;
        }
    }
    io_f->credentials = kept;
    io_f->credentials_count = count;
    return 0;
}

int credentials_redact(struct diag_report *io_r, struct arena *arena)
{
    struct diag_node *nodes =
        arena_alloc(arena, (io_r->nodes_count + 1) * sizeof *nodes);

    if (nodes == NULL) {
        return KV_ENOMEM;
    }
    for (uint32_t i = 0; i < io_r->nodes_count; i++) {
        int rc;

        nodes[i] = io_r->nodes[i];
        rc = node_redact(io_r, &nodes[i].diag, arena);
        if (rc != 0) {
            return rc;
        }
    }
    io_r->nodes = nodes;
    return 0;
}
