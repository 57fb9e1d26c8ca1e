/* server/reshard/reshard.c - announces moves, retires groups, and ends the job. */
#include "server/reshard/reshard.h"

#include "common/base/err.h"
#include "server/apply/command.h"
#include "server/apply/fields.h"
#include "server/cluster/change.h"
#include "server/cluster/placement.h"
#include "server/cluster/status_broadcast.h"
#include "server/group/group.h"
#include "server/node_parts.h"

enum {
    REPORT_BYTES = 1 + 5 * 8,
    SCRATCH_BLOCK_BYTES = 64 * 1024,
};

struct reshard {
    uint64_t next_ms;
    uint64_t drained_layout; /* At which all leaving groups were found drained, */
    uint64_t drained_ms;     /* and when; 0: they were not. */
};

NODE_SERVICE_STATE(reshard);

void reshard_report_encode(struct buf *b, const struct reshard_report *report)
{
    uint8_t value[REPORT_BYTES];
    uint8_t *p = fields_put_u64(fields_put_u8(value, report->outcome), report->move);

    p = fields_put_u64(fields_put_u64(p, report->from.index), report->from.term);
    (void)fields_put_u64(fields_put_u64(p, report->to.index), report->to.term);
    buf_append(b, value, sizeof value);
}

bool reshard_report_decode(struct kv_bytes value, struct reshard_report *out)
{
    struct fields f = fields_of(value);

    out->outcome = (enum reshard_outcome)fields_u8(&f);
    out->move = fields_u64(&f);
    out->from.index = fields_u64(&f);
    out->from.term = fields_u64(&f);
    out->to.index = fields_u64(&f);
    out->to.term = fields_u64(&f);
    return !f.bad && f.left == 0 && out->outcome <= RESHARD_ABORTED && out->move != 0;
}

/* ---- estimates ---- */

uint64_t reshard_bytes_of(const struct node *n, group_id group, uint32_t slots,
                          uint32_t owned)
{
    struct peer_status_group g;

    if (slots == 0) {
        return 0;
    }
    (void)status_broadcast_of_group(n, group, &g);
    return g.bytes * slots / owned;
}

uint64_t reshard_bytes_left(const struct node *n, const struct map_work *work)
{
    uint64_t bytes = 0;

    for (group_id id = 1; id < KV_GROUPS_MAX; id++) {
        bytes += reshard_bytes_of(n, id, work->outgoing[id], work->owned[id]);
    }
    return bytes;
}

/* ---- the next map ---- */

static void move_announce(struct map *m, const struct map_work *work)
{
    uint16_t first = 0;

    while (m->slots[first] == work->target[first]) {
        first++;
    }
    m->move = (struct map_move){
        .id = m->epoch + 1, .from = m->slots[first], .to = work->target[first]};
    for (uint32_t s = first; s < KV_SLOTS; s++) {
        if (m->slots[s] == m->move.from && work->target[s] == m->move.to) {
            command_slot_set(m->move.slots, (uint16_t)s);
        }
    }
}

/* A group that has no slots at the map's version cannot make new decisions. */
static bool may_retire(struct node *n)
{
    struct reshard *r = n->reshard;
    bool is_leaving = false;

    for (uint32_t i = 0; i < n->map.groups_count; i++) {
        const struct map_group *g = &n->map.groups[i];
        struct peer_status_group status;

        if (g->state != MAP_GROUP_LEAVING) {
            continue;
        }
        is_leaving = true;
        (void)status_broadcast_of_group(n, g->id, &status);
        if ((status.flags & PEER_STATUS_DRAINED) == 0 || status.version != g->version) {
            r->drained_ms = 0;
            return false;
        }
    }
    if (r->drained_ms == 0 || r->drained_layout != n->map.layout) {
        r->drained_ms = n->now_ms;
        r->drained_layout = n->map.layout;
    }
    return !is_leaving || n->now_ms >= r->drained_ms + RESHARD_RETIRE_MS;
}

static void job_end(struct map *m)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < m->groups_count; i++) {
        if (m->groups[i].state != MAP_GROUP_LEAVING) {
            m->groups[count] = m->groups[i];
            m->groups[count++].state = MAP_GROUP_ACTIVE;
        }
    }
    m->groups_count = count;
    m->job = MAP_JOB_NONE;
    placement_complete(m);
}

static bool is_planning(const struct node *n)
{
    return n->phase == NODE_RUNNING && n->map.job != MAP_JOB_NONE &&
           n->map.move.id == 0 && node_leads(n, NODE_META_GROUP);
}

static void next_propose(struct node *n, const struct map_work *work,
                         struct arena *scratch)
{
    struct map *m;

    if (work->slots == 0 && !may_retire(n)) {
        return;
    }
    m = arena_alloc(scratch, sizeof *m);
    if (m == NULL) {
        return;
    }
    *m = n->map;
    if (work->slots > 0) {
        move_announce(m, work);
    } else {
        job_end(m);
        n->reshard->drained_ms = 0;
    }
    change_propose(n, m);
}

/* Proposes the next move, or the end of the job, if this node leads `meta`. */
void reshard_tick(struct node *n)
{
    struct raft_status status;
    struct map_work *work;
    struct arena scratch;

    if (!is_planning(n) || n->now_ms < n->reshard->next_ms) {
        return;
    }
    n->reshard->next_ms = n->now_ms + RESHARD_MOVE_MS_MIN;
    group_raft_status(n->groups[NODE_META_GROUP], &status);
    if (!change_is_possible(n) || status.applied < status.last.index) {
        return; /* Another map may be in the log. */
    }
    arena_init(&scratch, SCRATCH_BLOCK_BYTES, 0);
    work = map_work_left(&n->map, &scratch);
    if (work != NULL) {
        next_propose(n, work, &scratch);
    }
    arena_close(&scratch);
}

uint64_t reshard_deadline_ms(const struct node *n)
{
    return is_planning(n) ? n->reshard->next_ms : UINT64_MAX;
}
