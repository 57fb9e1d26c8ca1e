/* server/recovery/standalone.c - records claims, and stops the node that they name. */
#include "server/recovery/standalone.h"

#include <stdio.h>

#include "common/base/err.h"
#include "server/cluster/cluster_map.h"
#include "server/node_parts.h"
#include "server/request/conn.h"

enum {
    /* u8 version, u32 the claimant's node id, or 0 after a confirmation. */
    STANDALONE_NOTE_BYTES = 5,
    STANDALONE_NOTE_VERSION = 1,
    STANDALONE_STORE_MS = 500, /* Retry delay when the disk is full. */
};

static const char note_name[] = "standalone";

struct standalone {
    uint32_t claimant; /* 0: there is no claim. */
    bool was_accepted;
    bool is_confirmed;
    bool is_note_due;
    uint64_t note_ms;         /* Earliest time of the next write. */
    uint64_t listen_until_ms; /* 0 before the first event loop iteration. */
    uint8_t note[STANDALONE_NOTE_BYTES];
    struct disk_job job;
};
NODE_SERVICE_STATE(standalone);

enum standalone_verdict standalone_decide(const struct standalone_facts *facts)
{
    if (facts->is_confirmed || facts->has_had_peers || facts->is_restored) {
        return STANDALONE_IGNORE;
    }
    if (!facts->is_formed) {
        /* With peers in its flags, the bootstrap or the admission decides. */
        return facts->has_peer_flags ? STANDALONE_IGNORE : STANDALONE_BLANK;
    }
    if (!facts->is_map_current && !facts->was_accepted) {
        return STANDALONE_UNDECIDED;
    }
    return STANDALONE_DISPLACED;
}

static struct standalone_facts facts_get(const struct node *n)
{
    /* Each added node takes a replica id, which also shows after its removal. */
    bool has_grown =
        n->map_known && (n->map.nodes_count > 1 || n->map.next > n->config.id + 1);

    return (struct standalone_facts){
        .is_formed = n->identity.cluster != 0,
        .has_peer_flags = n->config.join != 0 || n->config.nodes_count > 1,
        .has_had_peers = n->identity.peers_count > 0 || has_grown,
        .is_restored = n->map.notes_ms[MAP_NOTE_RESTORE] != 0,
        .is_confirmed = n->standalone->is_confirmed,
        .is_map_current = cluster_map_is_current(n),
        .was_accepted = n->standalone->was_accepted,
    };
}

/* ---- the note ---- */

int standalone_load(struct node *n)
{
    struct standalone *s = n->standalone;
    size_t bytes;
    int rc =
        n->store->ops->note_load(n->store, note_name, s->note, sizeof s->note, &bytes);

    if (rc != 0) {
        return rc == KV_ENOTFOUND ? 0 : rc;
    }
    if (bytes != sizeof s->note || s->note[0] != STANDALONE_NOTE_VERSION) {
        return KV_EFORMAT;
    }
    s->claimant = kv_get_u32le(s->note + 1);
    s->was_accepted = s->claimant != 0;
    s->is_confirmed = s->claimant == 0;
    return 0;
}

int standalone_confirm(struct store *s)
{
    const uint8_t note[STANDALONE_NOTE_BYTES] = {STANDALONE_NOTE_VERSION};

    return s->ops->note_save(s, note_name, kv_bytes(note, sizeof note));
}

bool standalone_is_confirmed(const struct node *n)
{
    return n->standalone->is_confirmed;
}

static void note_done(struct node *n, struct disk_job *job)
{
    if (job->result == KV_ENOSPACE) {
        n->standalone->is_note_due = true;
        n->standalone->note_ms = n->now_ms + STANDALONE_STORE_MS;
    } else if (job->result != 0) {
        node_halt(n, job->result, "cannot store node metadata: %s",
                  kv_err_text(job->result));
    }
}

static void note_write(struct node *n)
{
    struct standalone *s = n->standalone;

    s->is_note_due = false;
    s->note[0] = STANDALONE_NOTE_VERSION;
    kv_put_u32le(s->note + 1, s->claimant);
    s->job = disk_note_job(n->store, note_name, kv_bytes(s->note, sizeof s->note),
                           note_done);
    disk_submit(n->disk, &s->job);
}

/* ---- claims ---- */

void standalone_dialed(struct node *n, const struct peer_head *hello)
{
    /* Requests for the map and tests of a path are addressed to node 0. */
    if (hello->to == n->config.id && hello->from != n->config.id &&
        hello->cluster != n->identity.cluster && n->standalone->claimant == 0) {
        n->standalone->claimant = hello->from;
    }
}

/* The advice includes the setting, because the members may again dial too late. */
static void displace(struct node *n)
{
    serving_reason_describe(
        n, SERVING_DISPLACED,
        "node %u of another cluster expects its node %u here; to rejoin, "
        "start with an empty --data-dir and --initial-cluster-state "
        "existing, then: kvctl node replace %u. To stay separate, stop kvd "
        "and run: kvd --data-dir DIR --standalone",
        n->standalone->claimant, n->config.id, n->config.id);
    if (serving_waits_for(n, SERVING_DISPLACED)) {
        return;
    }
    serving_reason_set(n, SERVING_DISPLACED);
    node_log(n, LOG_ERROR, "node=%u serving=no data=kept why=\"%s\"", n->config.id,
             serving_reason_text(n, SERVING_DISPLACED));
    /* Watches and requests that wait for a lock would otherwise stay here. */
    conns_finish_all(n);
}

bool standalone_flush(struct node *n)
{
    struct standalone *s = n->standalone;
    struct standalone_facts facts;
    enum standalone_verdict verdict;

    if (s->listen_until_ms == 0) { /* The peer port is open only now. */
        s->listen_until_ms = n->now_ms + n->config.alone_wait_ms;
    }
    if (s->claimant == 0) {
        return false;
    }
    facts = facts_get(n);
    verdict = standalone_decide(&facts);
    if (verdict == STANDALONE_UNDECIDED) {
        return false;
    }
    if (verdict == STANDALONE_IGNORE) {
        /* A restore or an added node may have been in the log before the claim. */
        serving_reason_clear(n, SERVING_DISPLACED);
        s->claimant = 0;
        s->is_note_due = false;
        return false;
    }
    if (verdict == STANDALONE_DISPLACED) {
        displace(n);
    }
    if (!s->was_accepted || (s->is_note_due && n->now_ms >= s->note_ms)) {
        s->was_accepted = true;
        note_write(n);
    }
    return true;
}

bool standalone_is_listening(const struct node *n)
{
    const struct standalone *s = n->standalone;

    return n->phase == NODE_FORMING && standalone_would_bootstrap(&n->config) &&
           !s->is_confirmed && n->now_ms < s->listen_until_ms;
}

uint64_t standalone_deadline_ms(const struct node *n)
{
    const struct standalone *s = n->standalone;

    if (s->is_note_due) {
        return s->note_ms;
    }
    return standalone_is_listening(n) ? s->listen_until_ms : UINT64_MAX;
}
