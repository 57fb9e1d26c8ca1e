/* server/feature/group_witness.c - finds the entries that are in doubt, and exchanges
 * and compares their digests. */
#include "server/feature/group_witness.h"

#include "server/cluster/desired_config.h"
#include "server/feature/witness_reads.h"
#include "server/feature/witness_rule.h"
#include "server/group/group_internal.h"
#include "server/lock/group_binding.h"
#include "server/lock/group_fence.h"
#include "server/peer/peers.h"
#include "server/request/quorum_rule.h"

enum {
    /* The digests that a replica keeps. A leader appends no command further ahead. */
    WITNESS_KEPT = PEER_WITNESS_ENTRIES_MAX,
    WITNESS_RETRY_MS = 50, /* Beside two round trips. */
    WITNESS_VOTERS_MAX = 2 * RAFT_REPLICAS_MAX,
    WITNESS_FINGERPRINTS_BYTES_MAX = 64 * 1024, /* Of one entry. */
    WITNESS_FINGERPRINTS_BYTES_KEPT = 4096,     /* Between turns. */
};

_Static_assert((int)WITNESS_KEPT >= (int)GROUP_RING_CAP, "see WITNESS_KEPT");

/* The digests of the entries in [begin, end). The digest 0 means that there is none. */
struct digests {
    raft_index begin, end;
    uint32_t *items; /* Of index i at i % WITNESS_KEPT; NULL at first. */
};

/* The exchange with one node. It exists while either side waits for the other. */
struct witness_peer {
    struct witness_peer *next;
    uint32_t node;
    raft_index asked_end; /* We have asked for the entries before it. */
    raft_index requested_begin, requested_end; /* It has asked for these entries. */
    raft_index overruled_end; /* Its dissent does not count before this entry. */
    struct digests reported;
};

struct doubt {
    struct doubt *next;
    raft_index index;
    uint32_t digest;
};

struct group_witness {
    struct digests own;
    struct witness_peer *peers;
    struct witness_reads reads;
    struct buf fingerprints; /* Of the entry that is being applied, at a leader. */
    /* The entries in doubt, in order. The other fields concern the first one. */
    struct doubt *first, *last;
    uint64_t retry_ms;    /* 0: nobody has been asked yet. */
    uint64_t disputed_ms; /* When our rows were first suspected for it; 0: never. */
};

GROUP_FEATURE_STATE(witness);

/* ---- digests ---- */

static bool digests_have(const struct digests *d, raft_index index)
{
    return index >= d->begin && index < d->end;
}

static uint32_t digests_get(const struct digests *d, raft_index index)
{
    return digests_have(d, index) ? d->items[index % WITNESS_KEPT] : 0;
}

static int digests_reserve(struct digests *d)
{
    if (d->items == NULL) {
        d->items = kv_mem_realloc(NULL, WITNESS_KEPT * sizeof *d->items);
    }
    return d->items != NULL ? 0 : KV_ENOMEM;
}

/* Needs digests_reserve(). Forgets the other digests unless `index` is among them or
 * follows them. */
static void digests_put(struct digests *d, raft_index index, uint32_t digest)
{
    if (index < d->begin || index > d->end) {
        d->begin = d->end = index;
    }
    d->items[index % WITNESS_KEPT] = digest;
    d->end = KV_MAX(d->end, index + 1);
    if (d->end - d->begin > WITNESS_KEPT) {
        d->begin++;
    }
}

static void digests_close(struct digests *d)
{
    kv_mem_free(d->items);
    *d = (struct digests){0};
}

/* Below LEVEL_MIN, kvd 0.8.0 computes digests of another kind. They are odd, and must
 * not count as dissent. Delete the last condition in the release after 0.9.0. */
static bool digests_are_comparable(uint32_t a, uint32_t b)
{
    return a != 0 && b != 0 && a % 2 == b % 2;
}

static bool has_state(const struct group *g)
{
    return g->halted == 0 && !g->lost.is_lost && g->install_phase == GROUP_INSTALL_NONE;
}

uint32_t group_witness_digest(const struct group *g, raft_index index)
{
    return has_state(g) ? digests_get(&g->witness_state->own, index) : 0;
}

/* ---- peers ---- */

static struct witness_peer *peer_find(const struct group *g, uint32_t node)
{
    struct witness_peer *p = g->witness_state->peers;

    while (p != NULL && p->node != node) {
        p = p->next;
    }
    return p;
}

/* Returns NULL if out of memory, which is like the loss of a frame. */
static struct witness_peer *peer_get(struct group *g, uint32_t node)
{
    struct witness_peer *p = peer_find(g, node);

    if (p != NULL) {
        return p;
    }
    p = kv_mem_zalloc(sizeof *p);
    if (p != NULL) {
        *p = (struct witness_peer){.next = g->witness_state->peers, .node = node};
        g->witness_state->peers = p;
    }
    return p;
}

static void peer_remove(struct witness_peer **link)
{
    struct witness_peer *p = *link;

    *link = p->next;
    digests_close(&p->reported);
    kv_mem_free(p);
}

/* Lists the other voters, during a change those of both configurations. */
static uint32_t voters_list(const struct group *g, raft_id out[WITNESS_VOTERS_MAX])
{
    const struct raft_config *c = group_config(g);
    uint32_t count = 0;

    for (uint32_t i = 0; i < c->voters_count + c->voters_old_count; i++) {
        raft_id id =
            i < c->voters_count ? c->voters[i] : c->voters_old[i - c->voters_count];

        if (id != g->self && !members_list_has(out, count, id)) {
            out[count++] = id;
        }
    }
    return count;
}

/* ---- the verdict ---- */

/* So many voters, this one included, are up whenever the group commits and elects. */
static uint32_t quorum_of(const struct raft_config *c)
{
    uint32_t quorum =
        KV_MIN(quorum_w_of(c->voters_count, c->w), c->voters_count / 2 + 1);

    if (c->voters_old_count > 0) {
        quorum = KV_MIN(quorum, quorum_w_of(c->voters_old_count, c->w_old));
        quorum = KV_MIN(quorum, c->voters_old_count / 2 + 1);
    }
    return quorum;
}

bool group_witness_can_confirm(const struct group *g)
{
    const struct raft_config *c = group_config(g);

    return has_state(g) && quorum_of(c) > 1 &&
           (members_list_has(c->voters, c->voters_count, g->self) ||
            members_list_has(c->voters_old, c->voters_old_count, g->self));
}

/* Counts those of the silent voters that store the entry, have a state and are up. */
static uint32_t expected_count(const struct group *g, const raft_id *silent,
                               uint32_t silent_count)
{
    struct raft_status s;
    uint32_t count = 0;

    raft_status_get(g->raft, &s);
    for (uint32_t i = 0; i < s.peers_count; i++) {
        const struct raft_peer_status *p = &s.peers[i];

        if (members_list_has(silent, silent_count, p->id) && p->has_state &&
            p->match >= g->witness_state->first->index &&
            peers_is_responsive(g->node, node_of_replica(g->node, g->id, p->id))) {
            count++;
        }
    }
    return count;
}

/* Counts a dissenting digest. `others` holds those that were counted before it. */
static void dissent_add(struct witness_tally *t, uint32_t *others, uint32_t digest)
{
    uint32_t same = 1;

    for (uint32_t i = 0; i < t->dissenting; i++) {
        if (others[i] == digest) {
            same++;
        }
    }
    others[t->dissenting++] = digest;
    t->opposing = KV_MAX(t->opposing, same);
}

static struct witness_tally tally(struct group *g)
{
    const struct group_witness *w = g->witness_state;
    const struct doubt *d = w->first;
    raft_id voters[WITNESS_VOTERS_MAX], silent[WITNESS_VOTERS_MAX];
    uint32_t others[WITNESS_VOTERS_MAX];
    uint32_t count = voters_list(g, voters), silent_count = 0;
    struct witness_tally t = {
        .quorum = quorum_of(group_config(g)),
        .majority = (count + 1) / 2 + 1,
        .is_sound = w->disputed_ms != 0 && group_check_passed_ms(g) > w->disputed_ms,
    };

    for (uint32_t i = 0; i < count; i++) {
        uint32_t node = node_of_replica(g->node, g->id, voters[i]);
        struct witness_peer *p = peer_find(g, node);
        uint32_t digest;

        if (p == NULL || !digests_have(&p->reported, d->index)) {
            silent[silent_count++] = voters[i];
            continue;
        }
        digest = digests_get(&p->reported, d->index);
        if (digest == d->digest) {
            t.agreeing++;
        } else if (!digests_are_comparable(digest, d->digest) ||
                   d->index < p->overruled_end) {
            t.abstaining++;
        } else {
            dissent_add(&t, others, digest);
        }
    }
    if (t.agreeing == 0 && t.abstaining > 0) { /* Nothing else depends on it. */
        t.expected = expected_count(g, silent, silent_count);
    }
    return t;
}

static bool dissents(const struct doubt *d, const struct witness_peer *p)
{
    uint32_t digest = digests_get(&p->reported, d->index);

    return digests_are_comparable(digest, d->digest) && digest != d->digest;
}

/* The entries that have waited share one check of our rows. Later ones need another,
 * because the dissenter may be repaired by then, and our own disk may lose a write. */
static void dissenters_overrule(struct group *g)
{
    struct group_witness *w = g->witness_state;

    for (struct witness_peer *p = w->peers; p != NULL; p = p->next) {
        if (dissents(w->first, p) && w->first->index >= p->overruled_end) {
            p->overruled_end = g->commit + 1;
        }
    }
}

/* ---- asking ---- */

/* Asks for all entries in doubt, so that they share the round trip. `is_retry` repeats
 * the question, because a frame may be lost, and tells a dissenter to check its
 * rows. */
static void voters_ask(struct group *g, bool is_retry)
{
    const struct group_witness *w = g->witness_state;
    raft_index end = KV_MIN(w->last->index + 1, w->first->index + WITNESS_KEPT);
    raft_id voters[WITNESS_VOTERS_MAX];
    uint32_t count = voters_list(g, voters);
    bool has_asked = false;

    for (uint32_t i = 0; i < count; i++) {
        struct witness_peer *p =
            peer_get(g, node_of_replica(g->node, g->id, voters[i]));
        struct peer_witness ask = {.group = g->id, .first = w->first->index};

        if (p == NULL) {
            continue;
        }
        if (!is_retry) {
            ask.first = KV_MAX(ask.first, p->asked_end);
        }
        if (ask.first < end) {
            ask.verb = is_retry && dissents(w->first, p) ? PEER_WITNESS_DISPUTE
                                                         : PEER_WITNESS_ASK;
            ask.count = (uint32_t)(end - ask.first);
            p->asked_end = end;
            has_asked = true;
            peers_send_witness(g->node, p->node, &ask);
        }
    }
    if (has_asked) {
        group_notice_send(g); /* They have a digest only after applying the entry. */
    }
}

/* A dispute starts the checks only at a retry, since another voter usually confirms the
 * entry before that. */
static void wait_for_reports(struct group *g, bool is_disputed)
{
    struct group_witness *w = g->witness_state;
    bool is_retry = w->retry_ms != 0 && g->now_ms >= w->retry_ms;

    if (w->retry_ms == 0 || is_retry) {
        w->retry_ms = g->now_ms + WITNESS_RETRY_MS + 2 * g->node->timing.trip_ms;
    }
    if (is_retry && is_disputed) {
        if (w->disputed_ms == 0) {
            w->disputed_ms = g->now_ms;
        }
        group_check_suspect(g);
    }
    voters_ask(g, is_retry);
}

/* ---- entries in doubt ---- */

/* The entry's digest covers all earlier changes, and so replaces their reads. */
static void doubt_add(struct group *g, raft_index index)
{
    struct group_witness *w = g->witness_state;
    struct doubt *d;

    if (witness_reads_are_confirmed(&w->reads) || quorum_of(group_config(g)) <= 1) {
        return;
    }
    d = kv_mem_zalloc(sizeof *d);
    if (d == NULL) {
        group_apply_failed(g, KV_ENOMEM, index);
        return;
    }
    *d = (struct doubt){.index = index, .digest = digests_get(&w->own, index)};
    if (w->first == NULL) {
        w->first = d;
    } else {
        w->last->next = d;
    }
    w->last = d;
    witness_reads_forget(&w->reads, index);
    group_wake(g);
}

static void doubt_remove(struct group_witness *w)
{
    struct doubt *d = w->first;

    w->first = d->next;
    w->retry_ms = w->disputed_ms = 0;
    kv_mem_free(d);
}

/* Returns true if the first entry in doubt is no longer so. */
static bool doubt_settle(struct group *g)
{
    struct group_witness *w = g->witness_state;
    struct witness_tally t = tally(g);

    switch (witness_rule_decide(&t)) {
    case WITNESS_CONFIRMED:
        return true;
    case WITNESS_WAIVED:
        dissenters_overrule(g);
        witness_reads_add_unlisted(&w->reads, w->first->index);
        return true;
    case WITNESS_OUTVOTED:
        group_log(g, LOG_ERROR,
                  "state=differs index=%llu text=\"this replica reads other rows than "
                  "the majority; replacing its state with a snapshot\"",
                  (unsigned long long)w->first->index);
        group_state_damaged(g);
        return false;
    case WITNESS_DISPUTED:
        wait_for_reports(g, true);
        return false;
    case WITNESS_WAIT:
        wait_for_reports(g, false);
        return false;
    }
    KV_UNREACHABLE();
}

bool group_witness_has_confirmed(const struct group *g, raft_index index)
{
    const struct doubt *d = g->witness_state->first;

    return has_state(g) && g->node->phase != NODE_HALTED &&
           (d == NULL || d->index > index);
}

raft_index group_witness_confirm(struct group *g)
{
    /* No entry may have been applied to this state yet. */
    if (group_witness_digest(g, group_applied(g)) != 0) {
        doubt_add(g, group_applied(g));
    }
    return group_applied(g);
}

static bool would_forget_doubt(const struct group *g, raft_index index)
{
    const struct doubt *d = g->witness_state->first;

    return d != NULL && index >= d->index + WITNESS_KEPT;
}

bool group_witness_holds_command(const struct group *g)
{
    return would_forget_doubt(g, g->last.index + 1);
}

/* An entry in doubt may have written a wrong value with the right revision, which a
 * read set cannot tell from the right one. And waiting reads need the doubts to end. */
enum request_verdict group_witness_propose(struct group *g, struct request *req,
                                           struct write_batch *b)
{
    if (g->witness_state->first != NULL &&
        (request_is_redis_batch(req) || g->waiting.witness_reads.head != NULL ||
         would_forget_doubt(g, write_batch_index(b)))) {
        b->is_closed = b->is_blocked = true;
    }
    return REQUEST_PASSED;
}

/* A client could write such a value back, with a condition on its revision. */
enum request_verdict group_witness_read(struct group *g, struct request *req)
{
    enum rpc_claims claims;

    if (g->witness_state->first == NULL || (req->is_local && !group_leads(g))) {
        return REQUEST_PASSED;
    }
    claims = rpc_method_claims(req->rpc.method);
    if (claims == RPC_CLAIMS_LOCK || claims == RPC_CLAIMS_NONE ||
        (req->is_local && req->rpc.options.level != RPC_LINEARIZABLE)) {
        return REQUEST_PASSED;
    }
    stages_enter(req, TRACE_PEERS, node_recent_us(g->node));
    group_wait(g, &g->waiting.witness_reads, req);
    if (!group_leads(g)) {
        group_wake(g); /* The next flush reroutes it. */
    }
    return REQUEST_TAKEN;
}

void group_witness_read_late(struct group *g, struct request *req)
{
    g->stats.not_done++;
    reply_error(
        req, KV_ETIMEOUT,
        "group %u: timed out before another replica confirmed an earlier write; "
        "try again",
        g->id);
}

static void reads_release(struct group *g)
{
    struct request_list *reads = &g->waiting.witness_reads;

    while (reads->head != NULL) {
        struct request *req;

        if (!has_state(g) || !group_leads(g)) {
            group_reroute_list(g, reads, true);
            return;
        }
        if (g->witness_state->first != NULL || group_share_is_used(g)) {
            return;
        }
        req = request_list_pop(reads);
        if (req->is_local) {
            group_wait(g, &g->reads_local, req); /* It is served in this flush. */
        } else if (group_fence_admit_answer(g, req) == REQUEST_PASSED) {
            group_read_answer(g, req);
        }
    }
}

static void reads_add(struct group *g, raft_index index, bool has_unlisted)
{
    struct group_witness *w = g->witness_state;

    if (has_unlisted || w->fingerprints.error != 0) {
        witness_reads_add_unlisted(&w->reads, index);
    } else if (w->fingerprints.len > 0 || w->reads.previews != NULL) {
        witness_reads_add(&w->reads, index, state_checkpoint_base(g->st)->pos.index,
                          buf_bytes(&w->fingerprints));
    }
    buf_reset(&w->fingerprints);
}

void group_witness_applied(struct group *g, struct applied_entry *a)
{
    struct group_witness *w = g->witness_state;
    const struct raft_pos *pos = &a->entry->pos;
    uint32_t digest = (uint32_t)a->result->digest << 2 | 2;

    if (digests_reserve(&w->own) != 0) {
        group_apply_failed(g, KV_ENOMEM, pos->index);
        return;
    }
    digests_put(&w->own, pos->index, digest);
    reads_add(g, pos->index, a->result->has_unlisted_reads);
    /* A leader also tells the waiters of a lock, and a former leader may still have the
     * entry's request. */
    if (a->result->is_conditional &&
        (a->req != NULL || (group_leads(g) && pos->term == g->term))) {
        doubt_add(g, pos->index);
    }
}

/* ---- outcomes that are held back ---- */

void group_witness_give_up(struct group *g, struct request *req)
{
    g->stats.unknown++;
    reply_error(req, KV_EUNKNOWN,
                "group %u: no other replica has confirmed the outcome; repeat the "
                "request, or read to see whether it was applied",
                g->id);
}

/* Takes a request whose outcome is in req->held or req->outcome, unless there was no
 * memory for that. */
static void outcome_hold(struct group *g, struct request *req, bool has_outcome)
{
    if (!has_outcome) {
        group_witness_give_up(g, req);
        return;
    }
    req->outcome_index = group_applied(g);
    stages_enter(req, TRACE_PEERS, node_recent_us(g->node));
    group_wait(g, &g->waiting.witnesses, req);
    group_wake(g);
}

enum request_verdict group_witness_reply(struct group *g, struct request *req,
                                         const struct apply_result *r,
                                         struct reply_result *io_reply)
{
    (void)io_reply;
    /* An outcome that has been held back passes the gates again. */
    if (!r->is_conditional || r == req->outcome ||
        group_witness_has_confirmed(g, group_applied(g))) {
        return REQUEST_PASSED;
    }
    req->outcome = arena_alloc(&req->arena, sizeof *r);
    if (req->outcome != NULL) {
        *req->outcome = *r;
    }
    outcome_hold(g, req, req->outcome != NULL);
    return REQUEST_TAKEN;
}

void group_witness_send(struct group *g, struct request *req,
                        const struct reply_result *reply)
{
    if (group_witness_has_confirmed(g, group_applied(g))) {
        reply_result(req, reply);
        return;
    }
    req->outcome = NULL;
    req->held = arena_alloc(&req->arena, sizeof *reply);
    if (req->held != NULL) {
        *req->held = *reply;
    }
    outcome_hold(g, req, req->held != NULL);
}

static void outcomes_release(struct group *g)
{
    struct request_list *held = &g->waiting.witnesses;

    while (held->head != NULL &&
           group_witness_has_confirmed(g, held->head->outcome_index)) {
        struct request *req = request_list_pop(held);

        stages_enter(req, TRACE_ANSWER, node_recent_us(g->node));
        if (req->outcome != NULL) {
            group_reply(g, req, req->outcome);
        } else if (group_binding_renew_held(g, req)) {
            reply_result(req, req->held);
        } else {
            group_binding_give_up(g, req);
        }
    }
    /* A lease may be shorter than the wait, and must not end before it is told. */
    for (const struct request *req = held->head; req != NULL; req = req->next) {
        if (req->outcome == NULL) {
            (void)group_binding_renew_held(g, req);
        }
    }
}

/* ---- reporting ---- */

/* True if applying waits for a repair or for the operator. Being slow is no reason. */
static bool abstains(const struct group *g)
{
    return !has_state(g) || g->damage.index == group_applied(g) + 1 ||
           (disk_no_space(g->node->disk) && !state_has_room(g->st));
}

/* Sends those of the requested digests that are known. */
static void report(struct group *g, struct witness_peer *p)
{
    raft_index known_end = group_applied(g) + 1;
    raft_index end =
        abstains(g) ? p->requested_end : KV_MIN(p->requested_end, known_end);
    struct peer_witness r = {
        .group = g->id, .verb = PEER_WITNESS_REPORT, .first = p->requested_begin};
    uint8_t bytes[WITNESS_KEPT * PEER_WITNESS_DIGEST_BYTES];

    if (end <= r.first) {
        return;
    }
    r.count = (uint32_t)(end - r.first);
    r.digests = kv_bytes(bytes, (size_t)r.count * PEER_WITNESS_DIGEST_BYTES);
    for (uint32_t i = 0; i < r.count; i++) {
        kv_put_u32le(bytes + (size_t)i * PEER_WITNESS_DIGEST_BYTES,
                     group_witness_digest(g, r.first + i));
    }
    p->requested_begin = end;
    peers_send_witness(g->node, p->node, &r);
}

static void question_take(struct group *g, uint32_t node, const struct peer_witness *q)
{
    struct witness_peer *p = peer_get(g, node);

    if (p == NULL) {
        return;
    }
    if (p->requested_begin == p->requested_end || q->first != p->requested_end) {
        p->requested_begin = q->first;
    }
    p->requested_end = q->first + q->count;
    if (p->requested_end - p->requested_begin > WITNESS_KEPT) {
        /* The asker is past the others. */
        p->requested_begin = p->requested_end - WITNESS_KEPT;
    }
    if (g->halted != 0) {
        report(g, p); /* No flush follows. */
    } else if (q->verb == PEER_WITNESS_DISPUTE) {
        group_check_suspect(g);
    }
}

static void report_take(struct group *g, uint32_t node, const struct peer_witness *r)
{
    const struct doubt *d = g->witness_state->first;
    struct witness_peer *p = peer_find(g, node);

    if (p == NULL || d == NULL) {
        return;
    }
    if (digests_reserve(&p->reported) != 0) {
        return; /* Like the loss of the frame. */
    }
    for (uint32_t i = 0; i < r->count; i++) {
        raft_index index = r->first + i;
        uint32_t digest =
            kv_get_u32le(r->digests.data + (size_t)i * PEER_WITNESS_DIGEST_BYTES);

        /* A dissent stands if its voter has forgotten it, as after a restart. */
        if (index >= d->index && (digest != 0 || !digests_have(&p->reported, index))) {
            digests_put(&p->reported, index, digest);
        }
    }
}

static void preview_take(struct group *g, const struct peer_witness *frame)
{
    struct group_witness *w = g->witness_state;
    const uint8_t *head = frame->digests.data;
    uint32_t base_digest = kv_get_u32le(head + 8);
    struct witness_preview p = {
        .begin = frame->first,
        .end = frame->first + frame->count,
        .base = kv_get_u64le(head),
        .fingerprints = kv_bytes(head + PEER_PREVIEW_HEAD_BYTES,
                                 frame->digests.len - PEER_PREVIEW_HEAD_BYTES)};

    if (!group_leads(g) || p.end > g->last.index + 1) {
        return;
    }
    if (base_digest != 0 && base_digest == group_witness_digest(g, p.base)) {
        witness_reads_forget(&w->reads, p.base);
    }
    witness_reads_preview(&w->reads, &p, state_checkpoint_base(g->st)->pos.index,
                          group_applied(g));
}

/* ---- events ---- */

void group_witness_take(struct group *g, uint32_t node, const struct peer_witness *w)
{
    if (w->verb == PEER_WITNESS_PREVIEW) {
        preview_take(g, w);
    } else if (w->verb == PEER_WITNESS_REPORT) {
        report_take(g, node, w);
    } else if (w->verb == PEER_WITNESS_ASK || w->verb == PEER_WITNESS_DISPUTE) {
        question_take(g, node, w);
    }
    group_wake(g);
}

/* The next state may apply the same entries again, and with other outcomes. */
static void state_forget(struct group_witness *w)
{
    digests_close(&w->own);
    witness_reads_close(&w->reads);
    while (w->first != NULL) {
        doubt_remove(w);
    }
}

/* Only a leader gets previews, so no other replica needs fingerprints. */
static void fingerprints_prepare(struct group *g)
{
    struct group_witness *w = g->witness_state;

    if (w->fingerprints.max == 0) {
        buf_init(&w->fingerprints, WITNESS_FINGERPRINTS_BYTES_MAX);
    } else if (w->fingerprints.cap > WITNESS_FINGERPRINTS_BYTES_KEPT) {
        buf_close(&w->fingerprints);
    }
    g->apply.fingerprints = group_leads(g) ? &w->fingerprints : NULL;
    if (!group_leads(g)) {
        witness_reads_previews_drop(&w->reads);
    }
}

void group_witness_flush(struct group *g)
{
    struct group_witness *w = g->witness_state;
    struct witness_peer **link = &w->peers;
    struct request *req;

    while (w->first != NULL && has_state(g) && doubt_settle(g)) {
        doubt_remove(w);
        group_wake(g); /* Writes may have waited for that. */
    }
    outcomes_release(g);
    reads_release(g);
    if (!has_state(g)) {
        state_forget(w);
        while ((req = request_list_pop(&g->waiting.witnesses)) != NULL) {
            group_witness_give_up(g, req);
        }
    }
    fingerprints_prepare(g);
    while (*link != NULL) {
        struct witness_peer *p = *link;

        report(g, p);
        if (p->requested_begin == p->requested_end && w->first == NULL) {
            peer_remove(link);
        } else {
            link = &p->next;
        }
    }
}

uint64_t group_witness_deadline_ms(const struct group *g)
{
    return g->witness_state->retry_ms != 0 ? g->witness_state->retry_ms : UINT64_MAX;
}

void group_witness_close(struct group *g)
{
    struct group_witness *w = g->witness_state;

    state_forget(w);
    kv_mem_free(w->fingerprints.data);
    while (w->peers != NULL) {
        peer_remove(&w->peers);
    }
}
