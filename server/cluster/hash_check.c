/* server/cluster/hash_check.c - exchanges state hashes and compares them at equal log
 * indexes. */
#include "server/cluster/hash_check.h"

#include "common/base/duration.h"
#include "common/base/step_size.h"
#include "rpc/feature_level.h"
#include "server/recovery/generation.h"
#include "server/group/group.h"
#include "server/peer/peers_parts.h"
#include "server/node_parts.h"
#include "server/upkeep.h"

enum {
    SAMPLE_SEND_MS = 10 * 1000, /* How long a sample keeps being sent. */
    DISPUTE_MS = 10 * 1000,     /* A dispute ends this long after its last evidence. */
};

/* ---- decision ---- */

static uint32_t votes_for(const uint64_t *hashes, uint32_t count, uint64_t hash)
{
    uint32_t votes = 0;

    for (uint32_t i = 0; i < count; i++) {
        if (hashes[i] == hash) {
            votes++;
        }
    }
    return votes;
}

enum hash_check_verdict hash_check_compare(const uint64_t *hashes, uint32_t count)
{
    uint32_t ours = votes_for(hashes, count, hashes[0]);
    enum hash_check_verdict verdict = HASH_CHECK_SAME;

    for (uint32_t i = 1; i < count && hashes[0] != 0; i++) {
        if (hashes[i] == 0 || hashes[i] == hashes[0]) {
            continue;
        }
        verdict = HASH_CHECK_DIFFER;
        if (votes_for(hashes, count, hashes[i]) > KV_MAX(ours, 1u)) {
            return HASH_CHECK_OUTVOTED;
        }
    }
    return verdict;
}

/* ---- node integration ---- */

struct hash_sample {
    raft_index index; /* 0: none. */
    uint64_t hash;
    bool is_checked; /* As in struct peer_hash. */
};

/* The local replica's disagreement with others. */
struct hash_dispute {
    uint64_t nodes; /* A bit for each position that differs; 0: there is no dispute. */
    uint64_t since_ms; /* When the last of them began to differ. */
    uint64_t seen_ms;  /* When one of them was last seen to differ. */
    bool is_reported;
};

_Static_assert(KV_NODES_MAX <= 64, "hash_dispute.nodes has a bit for each node");

struct hash_group {
    /* By node position, newest first. */
    struct hash_sample samples[KV_NODES_MAX][HASH_CHECK_KEPT];
    uint64_t sampled_ms;   /* Time of our newest sample. */
    uint64_t second;       /* Of the log's time, at the last applied entry. */
    raft_index tick_index; /* The applied index at the last tick. */
    struct hash_dispute dispute;
};

struct hash_check {
    struct hash_group *groups[KV_GROUPS_MAX]; /* NULL until the first sample. */
};

int hash_check_new(struct hash_check **out)
{
    *out = kv_mem_zalloc(sizeof **out);
    return *out != NULL ? 0 : KV_ENOMEM;
}

void hash_check_free(struct hash_check *a)
{
    for (uint32_t i = 0; a != NULL && i < KV_GROUPS_MAX; i++) {
        kv_mem_free(a->groups[i]);
    }
    kv_mem_free(a);
}

uint32_t hash_check_disputed(const struct node *n)
{
    uint32_t count = 0;

    for (group_id id = 0; id < n->groups_end; id++) {
        const struct hash_group *a = n->hash_check->groups[id];

        if (a != NULL && a->dispute.nodes != 0) {
            count++;
        }
    }
    return count;
}

void hash_check_forget(struct node *n, group_id group)
{
    struct hash_group *a = n->hash_check->groups[group];

    if (a != NULL) {
        memset(a->samples[node_position(n, n->config.id)], 0, sizeof a->samples[0]);
        a->dispute = (struct hash_dispute){0};
    }
}

void hash_check_node_new(struct node *n, uint32_t position)
{
    for (group_id id = 0; id < n->groups_end; id++) {
        struct hash_group *a = n->hash_check->groups[id];

        if (a != NULL) {
            memset(a->samples[position], 0, sizeof a->samples[position]);
            a->dispute.nodes &= ~(UINT64_C(1) << position);
        }
    }
}

/* Returns NULL if memory is exhausted. */
static struct hash_group *hash_group_get(struct node *n, group_id id)
{
    struct hash_group **a = &n->hash_check->groups[id];

    if (*a == NULL) {
        *a = kv_mem_zalloc(sizeof **a);
    }
    return *a;
}

static struct hash_sample sample_at(const struct hash_group *a, uint32_t position,
                                    raft_index index)
{
    for (uint32_t i = 0; i < HASH_CHECK_KEPT; i++) {
        if (a->samples[position][i].index == index) {
            return a->samples[position][i];
        }
    }
    return (struct hash_sample){0};
}

/* Notes whether the replica at `position` has the same hash as ours. */
static void dispute_note(struct hash_dispute *d, uint32_t position, bool differs,
                         uint64_t now_ms)
{
    uint64_t bit = UINT64_C(1) << position;

    if (!differs) {
        d->nodes &= ~bit;
        return;
    }
    d->is_reported = d->is_reported && d->nodes != 0;
    if ((d->nodes & bit) == 0) {
        d->since_ms = now_ms;
    }
    d->nodes |= bit;
    d->seen_ms = now_ms;
}

/* True if there is a dispute, and the local rows have passed a check since it began. */
static bool dispute_is_checked(const struct node *n, group_id id)
{
    const struct hash_dispute *d = &n->hash_check->groups[id]->dispute;

    return d->nodes != 0 && upkeep_check_passed_ms(n, id) > d->since_ms;
}

static void verdict_apply(struct node *n, struct group *g, raft_index index,
                          enum hash_check_verdict verdict)
{
    group_id id = group_id_get(g);
    struct hash_dispute *d = &n->hash_check->groups[id]->dispute;

    if (verdict == HASH_CHECK_OUTVOTED && group_can_show(g)) {
        struct store_damage damage = {.group = id, .in_state = true, .index = index};

        node_log(
            n, LOG_ERROR,
            "group=%u node=%u state=differs index=%llu text=\"this replica's state "
            "differs from that of the majority; replacing it with a snapshot\"",
            id, n->config.id, (unsigned long long)index);
        hash_check_forget(n, id);
        node_group_touch(n, id);
        group_on_damage(g, &damage);
    } else if (verdict == HASH_CHECK_DIFFER && !d->is_reported) {
        d->is_reported = true;
        node_log(
            n, LOG_ERROR,
            "group=%u node=%u state=differs index=%llu text=\"the replicas of this "
            "group hold different data, and too few respond to determine which is "
            "correct; start the other nodes\"",
            id, n->config.id, (unsigned long long)index);
    }
}

/* Compares the samples at `index` and acts on the result. */
static void samples_compare(struct node *n, struct group *g, raft_index index)
{
    group_id id = group_id_get(g);
    struct hash_group *a = n->hash_check->groups[id];
    uint32_t own = node_position(n, n->config.id);
    uint64_t hashes[KV_NODES_MAX] = {sample_at(a, own, index).hash};
    uint32_t count = n->nodes_end;

    if (hashes[0] == 0) {
        return;
    }
    for (uint32_t i = 1; i < count; i++) {
        uint32_t position = (own + i) % count;
        struct hash_sample s = sample_at(a, position, index);

        if (s.hash != 0) {
            dispute_note(&a->dispute, position, s.hash != hashes[0], n->now_ms);
        }
        if (s.hash == hashes[0] || s.is_checked) {
            hashes[i] = s.hash;
        }
    }
    if (a->dispute.nodes == 0) {
        return;
    }
    a->sampled_ms = n->now_ms; /* The others need our sample, and our check's result. */
    if (upkeep_check(n, id, a->dispute.since_ms)) {
        verdict_apply(n, g, index, hash_check_compare(hashes, count));
    }
}

/* Stores a sample. Returns false if it is a duplicate or memory is exhausted. */
static bool sample_add(struct node *n, uint32_t position, group_id group,
                       struct hash_sample fresh)
{
    struct hash_group *a = hash_group_get(n, group);
    struct hash_sample *samples;

    if (a == NULL) {
        return false;
    }
    samples = a->samples[position];
    if (samples[0].index != fresh.index || samples[0].hash != fresh.hash) {
        memmove(&samples[1], &samples[0], (HASH_CHECK_KEPT - 1) * sizeof samples[0]);
    } else if (samples[0].is_checked == fresh.is_checked) {
        return false;
    }
    samples[0] = fresh;
    return true;
}

static void sample_own(struct node *n, struct group *g, raft_index index)
{
    struct hash_sample fresh = {.index = index,
                                .hash = group_state_meta(g)->changes_hash | 1};
    struct raft_floor floor = generation_floor(n, group_id_get(g));

    /* A restored replica may be of another history until it has the chosen log. */
    if (floor.is_contradicted ||
        raft_pos_is_newer(floor.last, group_state_meta(g)->applied.pos)) {
        return;
    }
    if (!sample_add(n, node_position(n, n->config.id), group_id_get(g), fresh)) {
        return;
    }
    n->hash_check->groups[group_id_get(g)]->sampled_ms = n->now_ms;
    samples_compare(n, g, index);
}

void hash_check_applied(struct node *n, struct group *g, raft_index index)
{
    struct hash_group *a = hash_group_get(n, group_id_get(g));
    uint64_t second = group_state_meta(g)->applied.time_ms / MS_PER_S;

    if (a != NULL &&
        (second != a->second || index % step_size(HASH_CHECK_EVERY) == 0)) {
        a->second = second;
        sample_own(n, g, index);
    }
}

static void group_tick_sample(struct node *n, struct group *g, struct hash_group *a)
{
    raft_index applied = group_state_meta(g)->applied.pos.index;
    raft_index sampled = a->samples[node_position(n, n->config.id)][0].index;

    if (applied == a->tick_index && applied != sampled) {
        sample_own(n, g, applied);
    } else if (a->dispute.nodes != 0) {
        samples_compare(n, g, sampled); /* The check may have ended. */
    }
    a->tick_index = applied;
    if (n->now_ms >= a->dispute.seen_ms + DISPUTE_MS) {
        a->dispute.nodes = 0;
    }
}

void hash_check_tick(struct node *n)
{
    for (group_id id = 0; id < n->groups_end; id++) {
        struct hash_group *a = n->hash_check->groups[id];
        struct group *g = n->groups[id];

        if (a != NULL && g != NULL && group_state_is_whole(g)) {
            group_tick_sample(n, g, a);
        } else {
            hash_check_forget(n, id);
        }
    }
}

void hash_check_sample_all(struct node *n)
{
    for (group_id id = 0; id < n->groups_end; id++) {
        struct group *g = n->groups[id];

        if (g != NULL && group_can_show(g)) {
            sample_own(n, g, group_state_meta(g)->applied.pos.index);
        }
    }
}

/* ---- frames ---- */

int hash_check_take(struct node *n, struct peer *p, struct kv_bytes body)
{
    struct peer_hash *hashes;
    uint32_t count;
    int rc =
        peer_hashes_decode(&n->peers->decoder, body, &n->peers->arena, &hashes, &count);

    for (uint32_t i = 0; rc == 0 && i < count && n->phase != NODE_HALTED; i++) {
        struct group *g = node_group(n, hashes[i].group);
        struct hash_sample fresh = {hashes[i].index, hashes[i].hash,
                                    hashes[i].is_checked};

        if (g != NULL &&
            sample_add(n, node_position(n, p->node), hashes[i].group, fresh)) {
            samples_compare(n, g, fresh.index);
            if (group_can_show(g) &&
                group_state_meta(g)->applied.pos.index == fresh.index) {
                sample_own(n, g, fresh.index);
            }
        }
    }
    return rc;
}

void hash_check_frame(struct node *n, struct peer *p)
{
    struct peer_head head = peers_head(n, p->node, PEER_HASHES);
    uint32_t own = node_position(n, n->config.id);
    struct peer_hash *hashes = NULL;
    uint32_t count = 0;
    size_t mark;

    hashes = arena_alloc(&n->peers->arena_out, (n->groups_end + 1) * sizeof *hashes);
    for (group_id id = 0; hashes != NULL && id < n->groups_end; id++) {
        const struct hash_group *a = n->hash_check->groups[id];

        if (a != NULL && a->samples[own][0].index != 0 &&
            n->now_ms < a->sampled_ms + SAMPLE_SEND_MS) {
            hashes[count++] =
                (struct peer_hash){.group = id,
                                   .index = a->samples[own][0].index,
                                   .hash = a->samples[own][0].hash,
                                   .is_checked = dispute_is_checked(n, id)};
        }
    }
    if (count > 0) {
        mark = peer_frame_begin(&p->out.frames, &head);
        peer_hashes_encode(&p->out.frames, hashes, count);
        if (peer_frame_end(&p->out.frames, mark) == 0) {
            n->peers->stats.frames_out++;
        }
    }
    arena_reset(&n->peers->arena_out);
}
