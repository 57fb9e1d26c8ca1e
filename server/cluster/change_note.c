/* server/cluster/change_note.c - records the times of backups, and closes the cluster
 * for a restore.
 *
 * Both are stored in the map, so every node can report the age of the last backup, and
 * reject requests during a restore, without contacting another node. */
#include "common/base/duration.h"
#include "rpc/feature_level.h"
#include "common/util/text.h"
#include "server/cluster/change_internal.h"
#include "server/node_parts.h"
#include "server/request/request.h"

enum answer change_ask_note(const struct asked *a)
{
    const struct rpc_request *q = &a->req->rpc;
    uint64_t wall_ms = a->n->env->ops->wall_ms(a->n->env);
    char quoted[TEXT_QUOTE_BYTES];
    enum map_note note = MAP_NOTE_BACKUP;

    while (note < MAP_NOTES_COUNT &&
           !kv_bytes_equal(q->value, kv_bytes_str(map_note_name(note)))) {
        note++;
    }
    if (note == MAP_NOTES_COUNT) {
        return change_refuse(a, "unknown note %s; use backup, drill or restore",
                             text_quote(q->value, quoted));
    }
    if (q->token > wall_ms + NODE_NOTE_AHEAD_MS_MAX) {
        return change_refuse(
            a,
            "the time of this %s is %llu s ahead of the clock of node %u; correct the "
            "wrong clock",
            map_note_name(note), (unsigned long long)((q->token - wall_ms) / MS_PER_S),
            a->n->config.id);
    }
    /* A time that was recorded while the clock was ahead is replaced. */
    if (q->token <= a->m->notes_ms[note] &&
        a->m->notes_ms[note] <= wall_ms + NODE_NOTE_AHEAD_MS_MAX) {
        return change_describe(a, NOTHING, "this %s or a later one is recorded",
                               map_note_name(note));
    }
    a->m->notes_ms[note] = q->token;
    if (note == MAP_NOTE_RESTORE && a->m->closed == MAP_AWAITS_RESTORE) {
        a->m->closed = 0; /* See restore_end(). */
        a->m->is_unrestored = false;
    }
    return change_describe(a, CHANGED, "the %s is recorded", map_note_name(note));
}

/* A cluster.open does not say whether the backup was restored or refused, so a cluster
 * that was bootstrapped closed waits again. It opens when kvctl records the restore, or
 * by a cluster.open with MAP_AWAITS_RESTORE. */
static enum answer restore_end(const struct asked *a)
{
    enum answer answer = a->m->closed == MAP_AWAITS_RESTORE ? NOTHING : CHANGED;

    a->m->closed = MAP_AWAITS_RESTORE;
    return change_describe(a, answer, "closed until a restore is recorded (id %016llx)",
                           (unsigned long long)a->m->closed);
}

enum answer change_ask_closed(const struct asked *a)
{
    const struct rpc_request *q = &a->req->rpc;
    uint64_t closed = q->method == RPC_CLUSTER_CLOSE ? q->token : 0;
    bool is_awaited = a->m->closed == MAP_AWAITS_RESTORE;

    if (q->token == 0) {
        return change_refuse(a, "the restore id must not be 0");
    }
    /* The ids of backups are odd. If the cluster waits, the request is a repetition. */
    if (a->m->is_unrestored && closed == 0 && q->token % 2 == 1 &&
        (is_awaited || a->m->closed == q->token)) {
        return restore_end(a);
    }
    if (is_awaited && closed == 0 && q->token != MAP_AWAITS_RESTORE) {
        return change_refuse(a,
                             "the cluster waits for a restore (id %016llx); run kvctl "
                             "restore, or see: kvctl restore --abandon",
                             (unsigned long long)a->m->closed);
    }
    if (a->m->closed != 0 && a->m->closed != q->token && !is_awaited) {
        return change_refuse(
            a,
            "a restore of another backup is in progress (id %016llx); repeat that "
            "restore, or see: kvctl restore --abandon",
            (unsigned long long)a->m->closed);
    }
    if (a->m->closed == closed) {
        return change_describe(a, NOTHING, "the cluster is already %s",
                               closed != 0 ? "closed" : "open");
    }
    if (closed != 0 && a->m->job != MAP_JOB_NONE) {
        return change_refuse(
            a, "a resharding job is in progress; restore when it has ended "
               "(see: kvctl moves)");
    }
    a->m->closed = closed;
    a->m->is_unrestored = a->m->is_unrestored && closed != 0;
    return change_describe(a, CHANGED, "%s", closed != 0 ? "closed" : "open");
}
