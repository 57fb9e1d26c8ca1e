/* storage/log_scan.c - rebuilds the log index from a sequence of frames. */
#include "storage/log_scan.h"

#include "common/base/err.h"
#include "common/base/hash.h"

int log_scan_open(struct log_scan *s, struct log_index *index,
                  struct log_source *source, uint64_t known)
{
    *s = (struct log_scan){.source = source, .index = index, .known = known};
    arena_init(&s->arena, 64 * 1024, 0);
    s->heads = kv_mem_zalloc(index->groups_max * sizeof *s->heads);
    s->hints = kv_mem_zalloc(index->groups_max * sizeof *s->hints);
    return s->heads == NULL || s->hints == NULL ? KV_ENOMEM : 0;
}

void log_scan_close(struct log_scan *s)
{
    kv_mem_free(s->heads);
    kv_mem_free(s->hints);
    kv_mem_free(s->frames);
    kv_mem_free(s->bads);
    arena_close(&s->arena);
}

/* ---- heads ---- */

void log_scan_head(struct log_scan *s, const struct log_head *head)
{
    s->heads_hash += head->hash - s->heads[head->group].hash;
    s->heads[head->group] = *head;
}

void log_scan_identity(struct log_scan *s, struct kv_bytes record)
{
    uint64_t hash = kv_hash64(record.data, record.len);

    if (record.len == 0 || record.len > sizeof s->identity) {
        return; /* The check of heads_hash will fail. */
    }
    memcpy(s->identity, record.data, record.len);
    s->identity_bytes = (uint32_t)record.len;
    s->heads_hash += hash - s->identity_hash;
    s->identity_hash = hash;
}

/* Applies the heads of a frame. Returns 0, KV_EDAMAGED or KV_EFORMAT. */
static int heads_apply(struct log_scan *s, const uint8_t *at, const struct frame *f,
                       const char **out_reason)
{
    const uint8_t *p = at + FRAME_HEAD_BYTES;

    for (uint32_t i = 0; i < f->groups; i++, p += FRAME_GROUP_BYTES) {
        struct log_head head = {.group = kv_get_u32le(p)};
        int rc;

        if (head.group >= s->index->groups_max) {
            *out_reason = "the log has more groups than this version of kvd supports";
            return KV_EFORMAT;
        }
        rc = meta_log_decode(head.group, kv_bytes(p + 4, META_LOG_BYTES), &head.state);
        if (rc != 0) {
            return rc;
        }
        head.hash = log_head_hash(p + 4);
        s->hints[head.group] = head.state.commit_hint;
        if (f->number > s->known) {
            log_scan_head(s, &head);
        }
    }
    if (f->identity_bytes > 0 && f->number > s->known) {
        log_scan_identity(s, kv_bytes(p, f->identity_bytes));
    }
    return 0;
}

/* ---- frames ---- */

/* Records an unreadable frame. Returns 0 or KV_ENOMEM. */
static int bad_add(struct log_scan *s, uint64_t place)
{
    uint32_t groups = s->index->groups_max;
    struct scan_bad *bads =
        kv_mem_realloc(s->bads, (s->bads_count + 1) * sizeof *s->bads);
    raft_index *final = arena_alloc(&s->arena, groups * sizeof *final);

    if (bads != NULL) {
        s->bads = bads;
    }
    if (bads == NULL || final == NULL) {
        return KV_ENOMEM;
    }
    memcpy(final, s->hints, groups * sizeof *final);
    bads[s->bads_count++] = (struct scan_bad){place, final};
    return 0;
}

static int frame_add(struct log_scan *s, uint64_t place)
{
    if (s->frames_count == s->frames_cap) {
        size_t cap = KV_MAX(s->frames_cap * 2, (size_t)256);
        uint64_t *frames = kv_mem_realloc(s->frames, cap * sizeof *frames);

        if (frames == NULL) {
            return KV_ENOMEM;
        }
        s->frames = frames;
        s->frames_cap = cap;
    }
    s->frames[s->frames_count++] = place;
    return 0;
}

int log_scan_frame(struct log_scan *s, uint64_t place, const char **out_reason)
{
    struct frame f;
    const uint8_t *at;
    int rc = s->source->frame(s->source, place, &at, &f);

    if (rc == KV_EDAMAGED) {
        return log_scan_gap(s, place);
    }
    if (rc != 0) {
        return rc;
    }
    /* A direct commit has no frame, and LMDB may have lost it. */
    if (s->is_consecutive && f.number > s->number + 1 && !log_scan_is_last_bad(s)) {
        rc = bad_add(s, place - 1);
        if (rc != 0) {
            return rc;
        }
    }
    s->number = f.number;
    if (f.number > s->known) {
        s->promised = f.heads_hash;
    }
    if (!frame_is_listed(at, &f)) {
        return bad_add(s, place);
    }
    rc = heads_apply(s, at, &f, out_reason);
    if (rc != 0) {
        return rc;
    }
    return frame_add(s, place);
}

int log_scan_gap(struct log_scan *s, uint64_t place)
{
    s->number++;
    return bad_add(s, place);
}

int log_scan_remains(struct log_scan *s, uint64_t place, const char **out_reason)
{
    int rc = log_scan_frame(s, place, out_reason);

    if (rc != 0 || log_scan_is_last_bad(s)) {
        return rc;
    }
    return bad_add(s, place + 1);
}

bool log_scan_is_last_bad(const struct log_scan *s)
{
    return s->bads_count > 0 &&
           (s->frames_count == 0 ||
            s->frames[s->frames_count - 1] < s->bads[s->bads_count - 1].place);
}

/* ---- entries ---- */

/* Adds the entries of all readable frames to the index. */
static int entries_index(struct log_scan *s)
{
    int rc = 0;

    for (size_t i = 0; rc == 0 && i < s->frames_count; i++) {
        const uint8_t *at;
        struct frame f;

        rc = s->source->frame(s->source, s->frames[i], &at, &f);
        for (uint32_t k = 0; rc == 0 && k < f.items; k++) {
            struct frame_item item;

            if (frame_item_get(at, &f, k, &item) == 0) {
                const struct log_place place = {
                    .commit = s->frames[i], .offset = item.offset, .bytes = item.bytes};

                rc = log_index_found(s->index, item.group, item.index, &place);
            }
        }
        if (rc == KV_EDAMAGED) {
            rc = 0; /* The frame was readable in the first pass. */
        }
    }
    return rc;
}

/* Returns true if an unreadable frame may have replaced this entry of `commit`. */
static bool may_be_replaced(const struct log_scan *s, group_id group, raft_index index,
                            uint64_t commit)
{
    for (size_t i = 0; i < s->bads_count; i++) {
        if (s->bads[i].place > commit) {
            return index > s->bads[i].final[group];
        }
    }
    return false;
}

/* A copy of an entry that stays valid across calls to the source. */
struct kept {
    uint8_t *bytes;
    struct raft_entry entry;
    bool is_there;
};

static int entry_keep(struct kept *k, const struct log_found *found)
{
    uint8_t *bytes = kv_mem_realloc(k->bytes, found->record.len);

    if (bytes == NULL) {
        return KV_ENOMEM;
    }
    memcpy(bytes, found->record.data, found->record.len);
    k->bytes = bytes;
    return raft_record_decode(kv_bytes(bytes, found->record.len), &k->entry);
}

/* Returns true if the hash chain confirms `e`, through its successor or the head. */
static bool is_confirmed(const struct log_state *h, const struct raft_entry *e,
                         const struct kept *next)
{
    if (e->pos.index == h->last.pos.index) {
        return e->hash == h->last.hash;
    }
    return next->is_there && raft_entry_hash(e->hash, &next->entry) == next->entry.hash;
}

/* Marks as lost the unconfirmed entries that an unreadable frame may have replaced. */
static int replaced_mark_lost(struct log_scan *s, group_id group)
{
    const struct log_place lost = {.commit = LOG_LOST};
    const struct log_state *h = &s->heads[group].state;
    raft_index least = KV_MAX(s->bads[0].final[group], h->base.pos.index);
    struct kept next = {0};
    int rc = 0;

    for (raft_index i = h->last.pos.index; rc == 0 && i > least; i--) {
        struct log_state head;
        struct log_place place;
        struct log_found found;
        bool is_right;

        (void)log_index_get(s->index, group, i, i + 1, &head, &place);
        rc = s->source->entry(s->source, group, i, &place, &found);
        is_right = rc == 0 && is_confirmed(h, &found.entry, &next);
        next.is_there = rc == 0;
        if (rc == 0) {
            rc = entry_keep(&next, &found);
        } else if (rc != KV_ENOMEM) {
            rc = 0;
        }
        if (is_right && place.commit < s->bads[0].place) {
            break; /* Replacing an earlier entry would have truncated this one. */
        }
        if (rc == 0 && !is_right && may_be_replaced(s, group, i, place.commit)) {
            rc = log_index_found(s->index, group, i, &lost);
            next.is_there = false;
        }
    }
    kv_mem_free(next.bytes);
    return rc;
}

int log_scan_end(struct log_scan *s, const char **out_reason)
{
    struct log_index *ix = s->index;
    int rc = 0;

    if (s->heads_hash != s->promised) {
        *out_reason = "a damaged commit may have lost a group's term or vote";
        return KV_EDAMAGED;
    }
    for (group_id g = 0; g < ix->groups_max; g++) {
        if (s->heads[g].hash != 0) {
            log_index_group(ix, g, &s->heads[g].state, s->heads[g].hash);
        }
    }
    ix->number = KV_MAX(s->number, s->known);
    ix->heads_hash = s->heads_hash;
    memcpy(ix->identity, s->identity, s->identity_bytes);
    ix->identity_bytes = s->identity_bytes;
    ix->identity_hash = s->identity_hash;
    rc = entries_index(s);
    for (group_id g = 0; rc == 0 && s->bads_count > 0 && g < ix->groups_max; g++) {
        if (s->heads[g].hash != 0) {
            rc = replaced_mark_lost(s, g);
        }
    }
    return rc;
}
