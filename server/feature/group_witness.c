/* server/feature/group_witness.c - computes, exchanges and compares the digests of
 * conditional entries. */
#include "server/feature/group_witness.h"

#include "raft/record.h"
#include "server/cluster/desired_config.h"
#include "server/feature/witness_rule.h"
#include "server/group/group_internal.h"
#include "server/peer/peers.h"
#include "server/request/quorum_rule.h"

enum {
    /* The digests that a replica keeps. A leader's requests wait for no older entry. */
    WITNESS_KEPT = PEER_WITNESS_ENTRIES_MAX,
    WITNESS_RETRY_MS = 50, /* Beside two round trips. */
    WITNESS_VOTERS_MAX = 2 * RAFT_REPLICAS_MAX,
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
    raft_index early_asked, early_requested; /* Uncommitted entries; 0: none. */
    uint32_t early_digest;                   /* Of `early_asked`; 0: not reported. */
};

struct group_witness {
    struct digests own;
    struct witness_peer *peers;
    uint64_t confirmed_reads; /* state_store_reads() after the last confirmed entry. */
    raft_index early_index; /* The last entry that was considered before its commit. */
    /* The last committed entry that was rehearsed. */
    raft_index index;
    uint32_t digest;
    bool is_confirmed;
    uint64_t retry_ms;    /* 0: the entry does not wait. */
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

/* A failure counts as one of applying, and returns false. If only the rehearsal met the
 * error, the entry would otherwise pass without a digest to compare. */
static bool rehearse(struct group *g, const struct raft_entry *entry)
{
    struct group_witness *w = g->witness_state;
    uint32_t digest = 0;
    int rc = digests_reserve(&w->own);

    if (rc == 0) {
        rc = apply_digest(&g->apply, entry, &digest);
    }
    if (rc != 0) {
        group_apply_failed(g, rc, entry->pos.index);
        return false;
    }
    if (w->index != entry->pos.index || w->digest != digest) {
        w->retry_ms = w->disputed_ms = 0;
    }
    w->index = entry->pos.index;
    w->digest = digest;
    w->is_confirmed = false;
    if (w->index - w->own.end < WITNESS_KEPT) {
        for (raft_index i = w->own.end; i < w->index; i++) {
            digests_put(&w->own, i, 0); /* An entry that is not conditional. */
        }
    }
    digests_put(&w->own, w->index, w->digest);
    return true;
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
            p->match >= g->witness_state->index &&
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

static struct witness_tally tally(struct group *g, uint32_t quorum)
{
    const struct group_witness *w = g->witness_state;
    raft_id voters[WITNESS_VOTERS_MAX], silent[WITNESS_VOTERS_MAX];
    uint32_t others[WITNESS_VOTERS_MAX];
    uint32_t count = voters_list(g, voters), silent_count = 0;
    struct witness_tally t = {
        .quorum = quorum,
        .majority = (count + 1) / 2 + 1,
        .is_sound = w->disputed_ms != 0 && group_check_passed_ms(g) > w->disputed_ms,
    };

    for (uint32_t i = 0; i < count; i++) {
        uint32_t node = node_of_replica(g->node, g->id, voters[i]);
        struct witness_peer *p = peer_find(g, node);
        uint32_t digest;

        /* An early digest can only agree: it may be of an entry that was replaced. */
        if (p != NULL && p->early_asked == w->index && p->early_digest == w->digest) {
            t.agreeing++;
            continue;
        }
        if (p == NULL || !digests_have(&p->reported, w->index)) {
            silent[silent_count++] = voters[i];
            continue;
        }
        digest = digests_get(&p->reported, w->index);
        if (digest == w->digest) {
            t.agreeing++;
        } else if (digest == 0 || w->index < p->overruled_end) {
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

static bool dissents(const struct group_witness *w, const struct witness_peer *p)
{
    uint32_t digest = digests_get(&p->reported, w->index);

    return digest != 0 && digest != w->digest;
}

/* The entries that have waited share one check of our rows. Later ones need another,
 * because the dissenter may be repaired by then, and our own disk may lose a write. */
static void dissenters_overrule(struct group *g)
{
    struct group_witness *w = g->witness_state;

    for (struct witness_peer *p = w->peers; p != NULL; p = p->next) {
        if (dissents(w, p) && w->index >= p->overruled_end) {
            p->overruled_end = g->commit + 1;
        }
    }
}

/* ---- asking ---- */

/* Asks for all committed entries, so that they share the round trip. `is_retry` repeats
 * the question, because a frame may be lost, or a dissenter may have lost its state. */
static void voters_ask(struct group *g, bool is_retry)
{
    const struct group_witness *w = g->witness_state;
    raft_index end = KV_MIN(g->commit + 1, w->index + WITNESS_KEPT);
    raft_id voters[WITNESS_VOTERS_MAX];
    uint32_t count = voters_list(g, voters);

    for (uint32_t i = 0; i < count; i++) {
        struct witness_peer *p =
            peer_get(g, node_of_replica(g->node, g->id, voters[i]));
        struct peer_witness ask = {.group = g->id, .first = w->index};

        if (p == NULL) {
            continue;
        }
        if (!is_retry) {
            ask.first = KV_MAX(ask.first, p->asked_end);
        }
        if (ask.first < end) {
            ask.verb =
                is_retry && dissents(w, p) ? PEER_WITNESS_DISPUTE : PEER_WITNESS_ASK;
            ask.count = (uint32_t)(end - ask.first);
            p->asked_end = end;
            peers_send_witness(g->node, p->node, &ask);
        }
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

/* True if this replica tells anybody the outcome of the entry. A leader also tells the
 * waiters of a lock, and a former leader may still have the entry's request. */
static bool answers_for(const struct group *g, const struct raft_entry *entry)
{
    return (group_leads(g) && entry->pos.term == g->term) ||
           group_proposals_has(g, entry->pos.index);
}

static bool must_wait(struct group *g, uint32_t quorum)
{
    struct group_witness *w = g->witness_state;
    bool has_unconfirmed_reads = state_store_reads(g->st) != w->confirmed_reads;
    struct witness_tally t;

    if (!witness_rule_is_needed(quorum, has_unconfirmed_reads)) {
        return false;
    }
    t = tally(g, quorum);
    switch (witness_rule_decide(&t)) {
    case WITNESS_CONFIRMED:
        w->is_confirmed = true;
        return false;
    case WITNESS_WAIVED:
        dissenters_overrule(g);
        return false;
    case WITNESS_OUTVOTED:
        group_log(g, LOG_ERROR,
                  "state=differs index=%llu text=\"this replica reads other rows than "
                  "the majority; replacing its state with a snapshot\"",
                  (unsigned long long)w->index);
        group_state_damaged(g);
        return true;
    case WITNESS_DISPUTED:
        wait_for_reports(g, true);
        return true;
    case WITNESS_WAIT:
        wait_for_reports(g, false);
        return true;
    }
    KV_UNREACHABLE();
}

static bool is_conditional(const struct raft_entry *entry)
{
    return entry->type == RAFT_ENTRY_COMMAND && command_is_conditional(entry->payload);
}

static bool conditional_entry_waits(struct group *g, const struct raft_entry *entry)
{
    struct group_witness *w = g->witness_state;
    uint32_t quorum = quorum_of(group_config(g));
    bool is_answered_here = answers_for(g, entry);

    /* Nobody asks for the digest: also not of a replica that is far behind. */
    if (!witness_rule_is_needed(quorum, true) ||
        (!is_answered_here && g->commit - entry->pos.index >= 2 * WITNESS_KEPT)) {
        return false;
    }
    if (w->index != entry->pos.index && !rehearse(g, entry)) {
        return true;
    }
    if (!is_answered_here) {
        return false;
    }
    if (must_wait(g, quorum)) {
        return true;
    }
    if (w->retry_ms == 0) {
        return false;
    }
    /* During the wait, a checkpoint may have moved the rows to a page that is lost. */
    if (!rehearse(g, entry)) {
        return true;
    }
    return must_wait(g, quorum);
}

bool group_witness_delays(struct group *g, const struct raft_entry *entry)
{
    return is_conditional(entry) && conditional_entry_waits(g, entry);
}

void group_witness_applied(struct group *g, struct applied_entry *a)
{
    struct group_witness *w = g->witness_state;

    if (!is_conditional(a->entry)) {
        return;
    }
    if (w->is_confirmed) {
        w->confirmed_reads = state_store_reads(g->st);
    }
    w->is_confirmed = false;
    w->retry_ms = 0;
}

/* ---- reporting ---- */

static bool has_state(const struct group *g)
{
    return g->halted == 0 && !g->lost.is_lost && g->install_phase == GROUP_INSTALL_NONE;
}

/* True if applying waits for a repair or for the operator. Being slow is no reason. */
static bool abstains(const struct group *g)
{
    return !has_state(g) || g->damage.index == group_applied(g) + 1 ||
           (disk_no_space(g->node->disk) && !state_has_room(g->st));
}

/* Sends those of the requested digests that are known. */
static void report(struct group *g, struct witness_peer *p)
{
    const struct group_witness *w = g->witness_state;
    raft_index known_end = KV_MAX(group_applied(g), w->index) + 1;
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
                     has_state(g) ? digests_get(&w->own, r.first + i) : 0);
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
    struct witness_peer *p = peer_find(g, node);

    if (p == NULL) {
        return;
    }
    if (digests_reserve(&p->reported) != 0) {
        return; /* Like the loss of the frame. */
    }
    for (uint32_t i = 0; i < r->count; i++) {
        const uint8_t *digest = r->digests.data + (size_t)i * PEER_WITNESS_DIGEST_BYTES;

        if (r->first + i > group_applied(g)) {
            digests_put(&p->reported, r->first + i, kv_get_u32le(digest));
        }
    }
}

/* ---- before the commit ---- */

/* Finds the entry after the applied one, if it is conditional and not committed. */
static bool early_entry_find(struct group *g, struct raft_entry *out)
{
    struct kv_bytes record;

    if (group_applied(g) != g->commit || g->commit >= g->last.index) {
        return false;
    }
    if (!group_apply_peek(g, g->commit + 1, &record)) {
        return false;
    }
    if (raft_record_decode(record, out) != 0) {
        return false;
    }
    return out->type == RAFT_ENTRY_COMMAND && command_is_conditional(out->payload);
}

/* Returns 0 if the rehearsal fails or would wait for the disk. */
static uint32_t early_digest(struct group *g, const struct raft_entry *entry)
{
    uint32_t digest;

    if (!warm_is_done(g->node, g->cold.apply.ticket)) {
        return 0;
    }
    if (group_cold_delays(g, entry)) {
        return 0;
    }
    if (apply_digest(&g->apply, entry, &digest) != 0) {
        return 0;
    }
    return digest;
}

/* The question travels with the entry, so that the report is there at the commit. */
static void early_ask(struct group *g)
{
    struct group_witness *w = g->witness_state;
    struct peer_witness ask = {.group = g->id,
                               .verb = PEER_WITNESS_EARLY_ASK,
                               .first = g->commit + 1,
                               .count = 1};
    raft_id voters[WITNESS_VOTERS_MAX];
    struct raft_entry entry;
    uint32_t count;

    if (w->early_index == ask.first ||
        !witness_rule_is_needed(quorum_of(group_config(g)), true) ||
        !early_entry_find(g, &entry)) {
        return;
    }
    w->early_index = ask.first;
    if (state_store_reads(g->st) == w->confirmed_reads) {
        uint32_t digest = early_digest(g, &entry);

        if (digest != 0 && state_store_reads(g->st) == w->confirmed_reads) {
            return; /* It reads only from the delta. */
        }
    }
    count = voters_list(g, voters);
    for (uint32_t i = 0; i < count; i++) {
        struct witness_peer *p =
            peer_get(g, node_of_replica(g->node, g->id, voters[i]));

        if (p != NULL) {
            p->early_asked = ask.first;
            p->early_digest = 0;
            peers_send_witness(g->node, p->node, &ask);
        }
    }
}

/* If this is not possible before the commit, the leader asks again after it. */
static void early_report(struct group *g, struct witness_peer *p)
{
    uint8_t bytes[PEER_WITNESS_DIGEST_BYTES];
    struct peer_witness r = {g->id, PEER_WITNESS_EARLY_REPORT, p->early_requested, 1,
                             kv_bytes(bytes, sizeof bytes)};
    struct raft_entry entry;
    uint32_t digest;

    if (p->early_requested != g->commit + 1 || !has_state(g) ||
        !early_entry_find(g, &entry)) {
        return;
    }
    digest = early_digest(g, &entry);
    if (digest != 0) {
        kv_put_u32le(bytes, digest);
        p->early_requested = 0;
        peers_send_witness(g->node, p->node, &r);
    }
}

static void early_take(struct group *g, uint32_t node, const struct peer_witness *w)
{
    struct witness_peer *p = peer_get(g, node);

    if (p != NULL && w->verb == PEER_WITNESS_EARLY_ASK) {
        p->early_requested = w->first;
    } else if (p != NULL && w->first == p->early_asked) {
        p->early_digest = kv_get_u32le(w->digests.data);
    }
}

/* ---- events ---- */

void group_witness_take(struct group *g, uint32_t node, const struct peer_witness *w)
{
    if (w->verb == PEER_WITNESS_REPORT) {
        report_take(g, node, w);
    } else if (w->verb == PEER_WITNESS_ASK || w->verb == PEER_WITNESS_DISPUTE) {
        question_take(g, node, w);
    } else {
        early_take(g, node, w);
    }
    group_wake(g);
}

void group_witness_flush(struct group *g)
{
    struct group_witness *w = g->witness_state;
    struct witness_peer **link = &w->peers;

    if (!has_state(g)) { /* The next state may apply the same entries again. */
        digests_close(&w->own);
        w->index = 0;
        w->retry_ms = 0;
    } else if (w->retry_ms != 0 && w->retry_ms <= g->now_ms) {
        /* Something else has kept the entry from being looked at. */
        w->retry_ms = g->now_ms + WITNESS_RETRY_MS;
    }
    if (group_leads(g) && g->commit < g->last.index && has_state(g)) {
        early_ask(g);
    }
    while (*link != NULL) {
        struct witness_peer *p = *link;

        report(g, p);
        early_report(g, p);
        if (p->requested_begin == p->requested_end &&
            KV_MAX(p->early_asked, p->early_requested) <= group_applied(g) &&
            p->asked_end <= group_applied(g) + 1) {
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

    digests_close(&w->own);
    while (w->peers != NULL) {
        peer_remove(&w->peers);
    }
}
