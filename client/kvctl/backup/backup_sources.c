/* client/kvctl/backup/backup_sources.c - verifies the replicas that a backup has read.
 * server/backup/backup_check.h has the protocol and its safety argument. */
#include <stdio.h>

#include "client/kvctl/backup/backup_take.h"
#include "client/kvctl/core/loop.h"
#include "common/base/duration.h"
#include "common/io/monotonic.h"

enum {
    SILENCE_MS = 3000,
    CLOCK_RATE_PART = 1000, /* Clocks may differ by this part of a duration. */
};

/* Returns NULL if the table is full, because nodes were replaced meanwhile. */
static struct backup_source *source_get(struct backup *b, uint32_t node,
                                        uint64_t began_us)
{
    for (uint32_t i = 0; i < b->sources_count; i++) {
        if (b->sources[i].node == node) {
            return &b->sources[i];
        }
    }
    if (b->sources_count == KV_NODES_MAX) {
        return NULL;
    }
    b->sources[b->sources_count] =
        (struct backup_source){.node = node, .first_us = began_us};
    return &b->sources[b->sources_count++];
}

void backup_sources_note(struct backup *b, const struct kv_result *r, uint64_t began_us)
{
    for (size_t i = 0; i < r->ats_count; i++) {
        struct backup_source *s = source_get(b, r->ats[i].node, began_us);
        uint32_t group = r->ats[i].group % KV_GROUPS_MAX;

        /* A full table has a node that is gone, so the verification fails anyway. */
        if (s != NULL) {
            s->groups[group / 8] |= (uint8_t)(1U << group % 8);
        }
    }
}

static int source_reject(struct backup *b, const struct backup_source *s,
                         const char *why)
{
    (void)snprintf(b->watch_why, sizeof b->watch_why,
                   "the keys from node %u cannot be verified, because %s", s->node,
                   why);
    b->is_unverified = true;
    return BACKUP_RESTART;
}

/* A node that stays silent for SILENCE_MS is not worth waiting for: if its process has
 * exited, it cannot confirm the rows after its next start either. */
static int source_fail(struct backup *b, struct backup_source *s,
                       const struct kv_result *failed, uint64_t began_us)
{
    if (failed->error == KV_ERR_DENIED) {
        return backup_denied(b, "the admin permission to verify the replicas");
    }
    if (s->silent_us == 0) {
        s->silent_us = began_us;
    }
    if (monotonic_us() - s->silent_us >= (uint64_t)SILENCE_MS * US_PER_MS) {
        return source_reject(b, s, "it does not answer");
    }
    return CTL_OK;
}

/* True if the node has had the same rows since it was first read. */
static bool rows_are_kept(const struct backup_source *s, const struct kv_result *r)
{
    uint64_t age_ms = (monotonic_us() - s->first_us) / US_PER_MS;

    return r->value.len == 8 &&
           kv_get_u64le(r->value.data) > age_ms + age_ms / CLOCK_RATE_PART;
}

static int source_ask(struct backup *b, struct backup_source *s, bool *out_has_passed)
{
    struct kv_request request = kv_request_make(KV_OP_CHECK_ROWS, kv_nil());
    uint64_t began_us = monotonic_us();
    const struct kv_result *r;
    int status;

    request.node = s->node;
    request.value = kv_mem(s->groups, sizeof s->groups);
    request.lock_token = s->ticket;
    request.deadline_ms = SILENCE_MS;
    status = ctl_loop_call(b->ctl, request, &r);
    if (status != CTL_OK) {
        return status;
    }
    if (r->error != 0) {
        status = source_fail(b, s, r, began_us);
    } else if (!rows_are_kept(s, r)) {
        status =
            source_reject(b, s, "its replica is damaged, or was restarted or replaced");
    } else {
        s->silent_us = 0;
        s->ticket = r->rev;
        *out_has_passed = r->rev == 0;
    }
    kv_result_free(r);
    return status;
}

int backup_sources_poll(struct backup *b)
{
    for (uint32_t i = b->sources_count; i-- > 0;) {
        bool has_passed = false;
        int status = source_ask(b, &b->sources[i], &has_passed);

        if (status != CTL_OK) {
            return status;
        }
        if (has_passed) {
            b->sources[i] = b->sources[--b->sources_count];
        }
    }
    return CTL_OK;
}

int backup_sources_verify(struct backup *b)
{
    int status = backup_sources_poll(b);

    while (status == CTL_OK && b->sources_count > 0) {
        uint64_t pause_us = BACKUP_POLL_US;

        status = backup_pause(b, &pause_us);
        if (status == CTL_OK) {
            status = backup_sources_poll(b);
        }
    }
    return status;
}
