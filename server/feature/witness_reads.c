/* server/feature/witness_reads.c - matches a replica's reads with previews. */
#include "server/feature/witness_reads.h"

#include <stdlib.h>

#include "common/base/arena.h"
#include "rpc/peer/peer_witness.h"
#include "server/feature/witness_rule.h"

enum {
    FINGERPRINT_BYTES = PEER_PREVIEW_FINGERPRINT_BYTES,
    LISTED_BYTES_MAX = 16 * 1024,
    PREVIEWS_BYTES_MAX = 4 * PEER_PREVIEW_BYTES_MAX,
};

struct kept_preview {
    struct kept_preview *next;
    struct witness_preview preview;
    uint8_t fingerprints[];
};

struct listed_read {
    raft_index index;
    uint8_t fingerprint[FINGERPRINT_BYTES];
};

static int fingerprint_compare(const void *a, const void *b)
{
    return memcmp(a, b, FINGERPRINT_BYTES);
}

void witness_fingerprints_sort(uint8_t *fingerprints, size_t bytes)
{
    qsort(fingerprints, bytes / FINGERPRINT_BYTES, FINGERPRINT_BYTES,
          fingerprint_compare);
}

/* ---- previews ---- */

static bool preview_confirms(const struct witness_preview *p,
                             const struct listed_read *read, raft_index checkpoint)
{
    return read->index >= p->begin && read->index < p->end &&
           witness_rule_previews(p->base, checkpoint, read->index) &&
           bsearch(read->fingerprint, p->fingerprints.data,
                   p->fingerprints.len / FINGERPRINT_BYTES, FINGERPRINT_BYTES,
                   fingerprint_compare) != NULL;
}

static bool previews_confirm(const struct witness_reads *r,
                             const struct listed_read *read, raft_index checkpoint)
{
    for (const struct kept_preview *k = r->previews; k != NULL; k = k->next) {
        if (preview_confirms(&k->preview, read, checkpoint)) {
            return true;
        }
    }
    return false;
}

static void preview_keep(struct witness_reads *r, const struct witness_preview *p)
{
    size_t bytes = sizeof(struct kept_preview) + p->fingerprints.len;
    struct kept_preview **link = &r->previews, *kept;

    if (r->previews_bytes + bytes > PREVIEWS_BYTES_MAX) {
        return;
    }
    kept = kv_mem_zalloc(bytes);
    if (kept == NULL) {
        return;
    }
    memcpy(kept->fingerprints, p->fingerprints.data, p->fingerprints.len);
    kept->preview = *p;
    kept->preview.fingerprints.data = kept->fingerprints;
    while (*link != NULL) {
        link = &(*link)->next;
    }
    *link = kept;
    r->previews_bytes += bytes;
}

/* Frees the oldest previews, as long as their entries end by `index`. */
static void previews_expire(struct witness_reads *r, raft_index index)
{
    while (r->previews != NULL && r->previews->preview.end - 1 <= index) {
        struct kept_preview *kept = r->previews;

        r->previews = kept->next;
        r->previews_bytes -= sizeof *kept + kept->preview.fingerprints.len;
        kv_mem_free(kept);
    }
}

void witness_reads_previews_drop(struct witness_reads *r)
{
    previews_expire(r, UINT64_MAX);
}

/* ---- reads ---- */

/* Removes the listed reads up to `index`, and those that `p` confirms unless it is
 * NULL. */
static void listed_remove(struct witness_reads *r, raft_index index,
                          const struct witness_preview *p, raft_index checkpoint)
{
    struct listed_read *reads = (void *)r->listed.data;
    size_t count = r->listed.len / sizeof *reads, kept = 0;

    for (size_t i = 0; i < count; i++) {
        if (reads[i].index > index &&
            (p == NULL || !preview_confirms(p, &reads[i], checkpoint))) {
            reads[kept++] = reads[i];
        }
    }
    buf_rewind(&r->listed, kept * sizeof *reads);
}

void witness_reads_add_unlisted(struct witness_reads *r, raft_index index)
{
    r->unlisted_upto = KV_MAX(r->unlisted_upto, index);
    listed_remove(r, index, NULL, 0);
}

void witness_reads_add(struct witness_reads *r, raft_index index, raft_index checkpoint,
                       struct kv_bytes fingerprints)
{
    struct listed_read read = {.index = index};

    if (r->listed.max == 0) {
        buf_init(&r->listed, LISTED_BYTES_MAX);
    }
    for (size_t at = 0; at < fingerprints.len; at += FINGERPRINT_BYTES) {
        memcpy(read.fingerprint, fingerprints.data + at, FINGERPRINT_BYTES);
        if (!previews_confirm(r, &read, checkpoint)) {
            buf_append(&r->listed, &read, sizeof read);
        }
    }
    if (r->listed.error != 0) {
        witness_reads_add_unlisted(r, index);
    }
    previews_expire(r, index);
}

void witness_reads_preview(struct witness_reads *r, const struct witness_preview *p,
                           raft_index checkpoint, raft_index applied)
{
    listed_remove(r, 0, p, checkpoint);
    if (p->end - 1 > applied) {
        preview_keep(r, p);
    }
}

void witness_reads_forget(struct witness_reads *r, raft_index index)
{
    if (r->unlisted_upto <= index) {
        r->unlisted_upto = 0;
    }
    listed_remove(r, index, NULL, 0);
}

void witness_reads_close(struct witness_reads *r)
{
    witness_reads_previews_drop(r);
    kv_mem_free(r->listed.data);
    *r = (struct witness_reads){0};
}
