/* server/peer/peers_fetch.c - fetches intact copies of damaged log entries from other
 * nodes. */
#include "raft/record.h"
#include "server/group/group.h"
#include "server/peer/peers_parts.h"

void peers_fetch_entry(struct node *n, struct group *g, raft_index index, uint64_t hash)
{
    struct peers *ps = n->peers;
    struct peer_fetch fetch = {.group = group_id_get(g), .index = index, .hash = hash};
    uint32_t i;

    for (i = 0; i < ps->count; i++) {
        struct peer *p = &ps->peers[i];
        struct peer_head head = peers_head(n, p->node, PEER_FETCH_ENTRY);
        size_t mark;

        if (p->up_since_ms == 0 || node_replica_on(n, fetch.group, p->node) == 0) {
            continue;
        }
        fetch.id = ++ps->fetch_id;
        mark = peer_frame_begin(&p->out.frames, &head);
        peer_fetch_encode(&p->out.frames, &fetch);
        if (peer_frame_end(&p->out.frames, mark) == 0) {
            ps->stats.frames_out++;
        }
    }
}

/* Returns true and the record if this node has exactly the requested entry. */
static bool fetch_find(struct node *n, const struct peer_fetch *fetch,
                       struct kv_bytes *out)
{
    struct group *g = node_group(n, fetch->group);
    struct kv_bytes record;
    struct raft_entry entry;

    if (g == NULL || fetch->index == 0) {
        return false;
    }
    if (group_records(g, fetch->index - 1, 1, &record) != 1) {
        return false;
    }
    if (raft_record_decode(record, &entry) != 0) {
        return false;
    }
    if (entry.pos.index != fetch->index ||
        (fetch->hash != 0 && entry.hash != fetch->hash)) {
        return false;
    }
    *out = record;
    return true;
}

int fetch_take(struct node *n, struct peer *p, struct kv_bytes body)
{
    struct peer_head head = peers_head(n, p->node, PEER_FETCH_ENTRY_REPLY);
    struct peer_fetch fetch;
    size_t mark;
    int rc = peer_fetch_decode(&n->peers->decoder, body, &fetch);

    if (rc != 0) {
        return rc;
    }
    if (n->phase == NODE_FORMING) {
        return 0;
    }
    if (node_group(n, fetch.group) != NULL) {
        node_group_touch(n, fetch.group); /* Its flush releases the records read. */
    }
    fetch.found = fetch_find(n, &fetch, &fetch.record);
    mark = peer_frame_begin(&p->out.frames, &head);
    peer_fetch_reply_encode(&p->out.frames, &fetch);
    if (peer_frame_end(&p->out.frames, mark) == 0) {
        n->peers->stats.frames_out++;
    }
    return 0;
}

int fetch_reply_take(struct node *n, struct peer *p, struct kv_bytes body)
{
    struct peer_fetch fetch;
    struct group *g;
    int rc = peer_fetch_reply_decode(&n->peers->decoder, body, &fetch);

    (void)p;
    if (rc != 0) {
        return rc;
    }
    g = node_group(n, fetch.group);
    if (g != NULL && fetch.found) {
        node_group_touch(n, fetch.group);
        group_on_fetched(g, fetch.index, fetch.record);
    }
    return 0;
}
