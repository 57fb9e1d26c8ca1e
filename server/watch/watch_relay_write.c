/* server/watch/watch_relay_write.c - writes a relay's notifications, and advances its
 * position with them. The events come from its own polls or from a feed. */
#include "server/cluster/bootstrap.h"
#include "server/request/conn.h"
#include "server/watch/mark_rule.h"
#include "server/watch/watch_relay.h"

bool relay_pos_set(struct buf *io_pos, struct kv_bytes pos)
{
    if (pos.len > io_pos->cap && buf_grow(io_pos, pos.len - io_pos->len) != 0) {
        buf_rewind(io_pos, io_pos->len);
        return false;
    }
    buf_reset(io_pos);
    buf_append_bytes(io_pos, pos);
    return true;
}

bool relay_pos_merge(struct watches *ws, struct buf *io_pos, struct kv_bytes pos)
{
    return relay_pos_set(
        io_pos, kv_bytes(ws->token, token_merge(buf_bytes(io_pos), pos, ws->token)));
}

void relay_writer_begin(struct relay_writer *writer, struct watches *ws,
                        struct watch *w, struct buf *b)
{
    uint32_t pos_end = token_raise(buf_bytes(&w->relay->pos), ws->revs);
    uint32_t cut_end = token_raise(watch_mark_goal(w), ws->cut_revs);

    *writer = (struct relay_writer){.ws = ws,
                                    .watch = w,
                                    .groups_end = KV_MAX(pos_end, cut_end),
                                    .holds = watch_mark_holds(ws, w),
                                    .split_rev = w->relay->split_rev};
    writer->is_at_cut = w->scope == WATCH_SLOT && cut_end > 0 &&
                        token_covers(buf_bytes(&w->relay->pos), watch_mark_goal(w));
    watch_note_begin(&writer->note, ws, w, b);
}

static bool is_wanted(const struct watch *w, const struct rpc_event *event)
{
    return rpc_event_is_change(event->type) &&
           (w->only == 0 ||
            (w->only == RPC_ONLY_PUT) == (event->type == RPC_EVENT_PUT)) &&
           watch_node_holds(&w->node, event->key);
}

bool relay_writer_add(struct relay_writer *writer, group_id group,
                      const struct rpc_event *event, uint64_t age_ms)
{
    struct watch *w = writer->watch;
    struct rpc_event own = *event;

    if (event->rev <= writer->ws->revs[group] || !is_wanted(w, event)) {
        return true;
    }
    if (writer->holds) {
        watch_mark_withheld(w);
        return false;
    }
    if (writer->is_at_cut ||
        !mark_rule_delivers(event->rev, writer->ws->cut_revs[group])) {
        return false;
    }
    if (own.ttl_ms != 0 && !own.leased) {
        own.ttl_ms -= KV_MIN(age_ms, own.ttl_ms - 1);
    }
    if (!w->wants_long_ttl) {
        own.ttl_ms = KV_MIN(own.ttl_ms, (uint64_t)UINT32_MAX);
    }
    own.leased = own.leased && w->wants_leased;
    watch_note_add(&writer->note, &own);
    writer->split_rev = event->rev;
    return true;
}

bool relay_writer_advance(struct relay_writer *writer, group_id group, uint64_t rev)
{
    uint64_t *pos = &writer->ws->revs[group];
    uint64_t cut = writer->ws->cut_revs[group];

    if (writer->is_at_cut) {
        return *pos >= rev;
    }
    *pos = mark_rule_advance(*pos, rev, cut);
    writer->is_at_cut = writer->watch->scope == WATCH_SLOT && cut != 0 && *pos >= cut;
    writer->groups_end = KV_MAX(writer->groups_end, group + 1);
    if (writer->split_rev <= *pos) {
        writer->split_rev = 0;
    }
    return *pos >= rev;
}

bool relay_writer_end(struct relay_writer *writer)
{
    struct watches *ws = writer->ws;
    struct watch_relay *r = writer->watch->relay;
    struct rpc_event_writer *out = &writer->note.out;
    struct kv_bytes pos =
        kv_bytes(ws->token, token_pack(token_fold(bootstrap_cluster(ws->node)),
                                       ws->revs, writer->groups_end, ws->token));
    bool has_moved = !kv_bytes_equal(pos, buf_bytes(&r->pos));

    memset(ws->revs, 0, writer->groups_end * sizeof *ws->revs);
    memset(ws->cut_revs, 0, writer->groups_end * sizeof *ws->cut_revs);
    watch_note_end(&writer->note, pos);
    if (out->b->error != 0 || !relay_pos_set(&r->pos, pos)) {
        buf_rewind(out->b, out->mark);
        return false;
    }
    conn_output_add(ws->node, out->b->len - out->mark);
    watch_count_events(ws, writer->watch, out->count);
    if (has_moved) {
        watch_mark_advanced(writer->watch);
    }
    r->has_moved = (r->has_moved || has_moved) && out->count == 0;
    r->split_rev = writer->split_rev;
    return true;
}

void relay_end_if_split(struct watches *ws, struct watch *w)
{
    if (w->relay->split_rev != 0 && w->end_code == 0) {
        (void)rpc_error_set(&w->relay->error, KV_EBUSY, "no memory for the events");
        watch_over(ws, w, KV_ENOLEADER, 0);
    }
}
