/* server/group/history_block.c - encodes, writes, reads and verifies history blocks.
 *
 * The head, little-endian:
 *
 *    0  u32 CRC32C of bytes 4 to 63     24  u64 begin.rev
 *    4  u32 CRC32C of the batches       32  u64 begin.hash
 *    8  u32 magic, "KVH1"               40  u64 end.rev
 *   12  u32 group                       48  u64 end.hash
 *   16  u32 bytes of the batches        56  u64 prev_floor
 *   20  u32 1 for a gap, otherwise 0
 *
 * Another format of the head or of the batches needs another magic. */
#include "server/group/history_block.h"

#include "common/base/crc.h"
#include "common/base/err.h"
#include "rpc/limits.h"
#include "server/apply/history.h"

enum {
    BLOCK_MAGIC = 0x3148564b,
};

static uint32_t head_crc(const uint8_t *head)
{
    return kv_crc32c(0, head + 4, HISTORY_BLOCK_HEAD_BYTES - 4);
}

static void head_encode(const struct history_block *b, const uint8_t *batches,
                        uint8_t *out)
{
    kv_put_u32le(out + 4, kv_crc32c(0, batches, b->bytes));
    kv_put_u32le(out + 8, BLOCK_MAGIC);
    kv_put_u32le(out + 12, b->group);
    kv_put_u32le(out + 16, b->bytes);
    kv_put_u32le(out + 20, b->is_gap);
    kv_put_u64le(out + 24, b->begin.rev);
    kv_put_u64le(out + 32, b->begin.hash);
    kv_put_u64le(out + 40, b->end.rev);
    kv_put_u64le(out + 48, b->end.hash);
    kv_put_u64le(out + 56, b->prev_floor);
    kv_put_u32le(out, head_crc(out));
}

bool history_block_decode(const uint8_t head[HISTORY_BLOCK_HEAD_BYTES],
                          struct history_block *out)
{
    struct history_block b = {
        .group = kv_get_u32le(head + 12),
        .bytes = kv_get_u32le(head + 16),
        .is_gap = kv_get_u32le(head + 20) != 0,
        .begin = {kv_get_u64le(head + 24), kv_get_u64le(head + 32)},
        .end = {kv_get_u64le(head + 40), kv_get_u64le(head + 48)},
        .prev_floor = kv_get_u64le(head + 56),
    };

    if (kv_get_u32le(head) != head_crc(head) || kv_get_u32le(head + 8) != BLOCK_MAGIC ||
        b.group >= KV_GROUPS_MAX || b.begin.rev >= b.end.rev ||
        b.bytes > HISTORY_BLOCK_BYTES_MAX - HISTORY_BLOCK_HEAD_BYTES) {
        return false;
    }
    *out = b;
    return true;
}

static int block_write(struct store *s, struct history_job *j)
{
    if (j->first_file != 0) {
        s->ops->history_trim(s, j->first_file);
    }
    if (j->data.len == 0) {
        return 0;
    }
    head_encode(&j->block, j->data.data + HISTORY_BLOCK_HEAD_BYTES, j->data.data);
    return s->ops->history_write(s, j->block.at, buf_bytes(&j->data));
}

static int block_read(struct store *s, struct history_job *j)
{
    const struct history_block *b = &j->block;
    const uint8_t *batches = j->data.data + HISTORY_BLOCK_HEAD_BYTES;
    uint8_t head[HISTORY_BLOCK_HEAD_BYTES];
    int rc = s->ops->history_read(s, b->at, j->data.data, j->data.len);

    if (rc != 0) {
        return rc;
    }
    head_encode(b, batches, head); /* Also rejects an intact but different block. */
    return memcmp(head, j->data.data, sizeof head) == 0 &&
                   history_batches_are_valid(kv_bytes(batches, b->bytes), b->begin.rev,
                                             b->end.rev)
               ? 0
               : KV_EDAMAGED;
}

void history_job_run(struct disk_job *job)
{
    struct history_job *j = (struct history_job *)job;

    j->result = job->kind == DISK_HISTORY ? block_write(job->store, j)
                                          : block_read(job->store, j);
}
