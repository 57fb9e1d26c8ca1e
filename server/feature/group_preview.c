/* server/feature/group_preview.c - makes and sends a follower's previews. */
#include "server/feature/group_preview.h"

#include "raft/record.h"
#include "server/apply/apply_preview.h"
#include "server/feature/group_witness.h"
#include "server/feature/witness_reads.h"
#include "server/peer/peers.h"

struct group_preview {
    raft_index conditional; /* The last conditional entry in the log. */
    raft_index previewed;   /* No entry up to this one needs a preview any more. */
    /* The preview that waits for the acknowledgment, unless `count` is 0. */
    struct peer_witness frame;
    struct buf body;
};

GROUP_FEATURE_STATE(preview);

void group_preview_appended(struct group *g, const struct raft_entry *e,
                            const struct command *c)
{
    struct group_preview *p = g->preview_state;

    /* The entry may replace others. */
    p->previewed = KV_MIN(p->previewed, e->pos.index - 1);
    p->conditional = KV_MIN(p->conditional, e->pos.index - 1);
    if (c != NULL && command_is_conditional(e->payload)) {
        p->conditional = e->pos.index;
    }
    if (p->conditional == e->pos.index && g->role == RAFT_FOLLOWER) {
        group_wake(g);
    }
}

static int entry_preview(struct group *g, raft_index index)
{
    struct raft_entry entry;
    struct kv_bytes record;
    struct command command;
    int rc;

    if (!group_apply_peek(g, index, &record)) {
        return KV_ENOTFOUND;
    }
    rc = raft_record_decode(record, &entry);
    if (rc != 0 || entry.type != RAFT_ENTRY_COMMAND) {
        return rc;
    }
    rc = command_decode(entry.payload, &command);
    if (rc != 0) {
        return rc;
    }
    return apply_preview(&g->apply, &command, index);
}

/* Appends the fingerprints of the entries in [begin, end). An error only ends that
 * early, because applying meets the same error. Rows that are not in the page cache
 * are left out, and fetched. */
static void entries_preview(struct group *g, raft_index begin, raft_index end,
                            struct buf *out)
{
    struct state_reads reads = {.fingerprints = out, .includes_deltas = true};
    int rc = 0;

    arena_reset(&g->apply.scratch);
    (void)state_reads_set(g->st, &reads);
    state_gather_begin(g->st);
    for (raft_index index = begin; index < end && rc == 0; index++) {
        rc = entry_preview(g, index);
    }
    if (state_gather_end(g->st, rc) == KV_ECOLD) {
        group_cold_skip(g);
    }
    (void)state_reads_set(g->st, NULL);
}

static void preview_make(struct group *g, raft_index begin, raft_index end)
{
    struct group_preview *p = g->preview_state;
    uint8_t *head;

    buf_init(&p->body, PEER_PREVIEW_BYTES_MAX);
    head = buf_reserve(&p->body, PEER_PREVIEW_HEAD_BYTES);
    if (head == NULL) {
        return; /* Like the loss of the frame. */
    }
    kv_put_u64le(head, group_applied(g));
    kv_put_u32le(head + 8, group_witness_digest(g, group_applied(g)));
    entries_preview(g, begin, end, &p->body);
    witness_fingerprints_sort(p->body.data + PEER_PREVIEW_HEAD_BYTES,
                              p->body.len - PEER_PREVIEW_HEAD_BYTES);
    p->frame = (struct peer_witness){.group = g->id,
                                     .verb = PEER_WITNESS_PREVIEW,
                                     .first = begin,
                                     .count = (uint32_t)(end - begin),
                                     .digests = buf_bytes(&p->body)};
}

/* A preview only states rows, so it does no harm if the leader has changed since. */
static void preview_send(struct group *g)
{
    struct group_preview *p = g->preview_state;

    if (g->role == RAFT_FOLLOWER && g->leader != 0) {
        peers_send_witness(g->node, group_leader_node(g), &p->frame);
    }
    p->frame.count = 0;
    buf_close(&p->body);
}

/* A preview is made while the disk writes its entries, and is sent in the turn that
 * acknowledges the first of them, so that both share a packet. Plain writes before a
 * conditional entry are previewed too, because it may depend on them. */
void group_preview_flush(struct group *g)
{
    struct group_preview *p = g->preview_state;
    raft_index first = KV_MAX(p->previewed, group_applied(g)) + 1;
    bool has_more = first <= p->conditional;

    if (p->frame.count > 0 && (has_more || g->durable >= p->frame.first)) {
        preview_send(g);
    }
    if (!has_more) {
        return;
    }
    p->previewed = p->conditional;
    /* The leader has already applied what it has announced as committed. */
    if (p->conditional <= g->commit ||
        p->conditional - first >= PEER_WITNESS_ENTRIES_MAX ||
        g->role != RAFT_FOLLOWER || !group_witness_can_confirm(g)) {
        return;
    }
    preview_make(g, first, p->conditional + 1);
    if (p->frame.count > 0 && g->durable >= p->conditional) {
        preview_send(g);
    }
}

void group_preview_close(struct group *g)
{
    kv_mem_free(g->preview_state->body.data);
}
