/* client/kvctl/backup/backup_merge.c - writes, holds back or drops each change. */
#include "client/kvctl/backup/backup_merge.h"

void backup_merge_init(struct backup_merge *m, size_t held_bytes_max,
                       backup_keep_fn keep, void *ctx)
{
    memset(m, 0, sizeof *m);
    m->keep = keep;
    m->ctx = ctx;
    buf_init(&m->held, held_bytes_max);
}

void backup_merge_close(struct backup_merge *m)
{
    buf_close(&m->held);
}

/* ---- changes ---- */

bool backup_merge_has_passed(const struct backup_merge *m, struct kv_bytes key)
{
    return m->phase >= BACKUP_MOMENT ||
           kv_bytes_compare(key, kv_bytes(m->cursor, m->cursor_len)) < 0;
}

void backup_change_push(struct buf *queue, const struct backup_change *change)
{
    buf_append(queue, change, sizeof *change);
    buf_append_bytes(queue, change->key);
    buf_append_bytes(queue, change->value);
}

struct backup_change backup_change_next(const struct buf *queue, size_t *io_at)
{
    struct backup_change change;

    memcpy(&change, queue->data + *io_at, sizeof change);
    change.key.data = queue->data + *io_at + sizeof change;
    change.value.data = change.key.data + change.key.len;
    *io_at += sizeof change + change.key.len + change.value.len;
    return change;
}

void backup_merge_change(struct backup_merge *m, const struct backup_change *change)
{
    KV_ASSERT(change->group < KV_GROUPS_MAX);
    switch (m->phase) {
    case BACKUP_BETWEEN:
    case BACKUP_PAGE:
        if (backup_merge_has_passed(m, change->key)) {
            m->keep(m->ctx, change);
        } else if (m->phase == BACKUP_PAGE) {
            backup_change_push(&m->held, change);
        }
        break;
    case BACKUP_MOMENT:
        backup_change_push(&m->held, change);
        break;
    case BACKUP_LAST:
        if (change->rev <= m->goal[change->group]) {
            m->keep(m->ctx, change);
        }
        break;
    case BACKUP_UNPLACED: /* The scan will see this change. */
    case BACKUP_DONE:
        break;
    }
}

/* Replays the held changes. The current phase must be one that holds nothing back. */
static void release(struct backup_merge *m)
{
    if (m->held.error != 0) {
        return;
    }
    for (size_t at = 0; at < m->held.len;) {
        struct backup_change change = backup_change_next(&m->held, &at);

        backup_merge_change(m, &change);
    }
    buf_reset(&m->held);
}

static void done_check(struct backup_merge *m)
{
    for (uint32_t g = 0; g < m->groups_end; g++) {
        if (m->position[g] < m->goal[g]) {
            return;
        }
    }
    if (m->held.error == 0) {
        m->phase = BACKUP_DONE;
    }
}

void backup_merge_position(struct backup_merge *m, struct kv_bytes pos)
{
    uint32_t end;

    if (pos.len == 0) {
        return;
    }
    end = token_raise(pos, m->position);
    m->groups_end = KV_MAX(m->groups_end, end);
    m->cluster = token_cluster(pos);
    if (m->phase == BACKUP_UNPLACED) {
        m->phase = BACKUP_BETWEEN;
    } else if (m->phase == BACKUP_LAST) {
        done_check(m);
    }
}

/* ---- pages and the barrier ---- */

struct kv_bytes backup_merge_page_begin(struct backup_merge *m,
                                        struct kv_bytes *out_token)
{
    uint32_t end = m->groups_end;

    KV_ASSERT(m->phase == BACKUP_BETWEEN || m->phase == BACKUP_PAGE);
    m->phase = BACKUP_PAGE;
    *out_token = kv_bytes(m->token, token_pack(m->cluster, m->position, end, m->token));
    return kv_bytes(m->cursor, m->cursor_len);
}

void backup_merge_page_end(struct backup_merge *m, bool more, struct kv_bytes next)
{
    KV_ASSERT(m->phase == BACKUP_PAGE);
    if (!more) {
        m->phase = BACKUP_MOMENT; /* Held changes wait for the barrier. */
        return;
    }
    KV_ASSERT(next.len > 0 && next.len <= sizeof m->cursor);
    memcpy(m->cursor, next.data, next.len);
    m->cursor_len = next.len;
    m->phase = BACKUP_BETWEEN;
    release(m);
}

bool backup_merge_barrier(struct backup_merge *m, const struct token_at *ats,
                          uint32_t count)
{
    KV_ASSERT(m->phase == BACKUP_MOMENT);
    for (uint32_t i = 0; i < count; i++) {
        if (ats[i].group >= KV_GROUPS_MAX || m->position[ats[i].group] == 0) {
            return false;
        }
        m->goal[ats[i].group] = ats[i].rev;
    }
    m->phase = BACKUP_LAST;
    release(m);
    done_check(m);
    return true;
}

void backup_merge_mark(struct backup_merge *m)
{
    KV_ASSERT(m->phase == BACKUP_MOMENT);
    memset(m->goal, 0xff, sizeof m->goal);
    m->phase = BACKUP_LAST;
    release(m);
    if (m->held.error == 0) {
        m->phase = BACKUP_DONE;
    }
}
