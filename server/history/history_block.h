/* server/history/history_block.h - the format of watch history on disk, and its I/O.
 *
 * A history file is a sequence of blocks. A block holds all batches (apply/history.h)
 * of one group between two log entries, or states that they are missing.
 *
 * Every change has its whole value, so a series of small changes to a large hash would
 * repeat the hash. A block therefore stores repeated bytes as back-references, as LZ77
 * does. The references come from the SPLICE effects of the log; nothing is searched.
 *
 * Threads:  any; history_job_run() blocks. */
#ifndef KV_SERVER_HISTORY_HISTORY_BLOCK_H
#define KV_SERVER_HISTORY_HISTORY_BLOCK_H

#include "common/util/buf.h"
#include "server/apply/history.h"
#include "server/disk.h"

enum {
    HISTORY_BLOCK_HEADER_BYTES = 80,
    HISTORY_BLOCK_OLD_HEADER_BYTES = 64,        /* Below feature level 19. */
    HISTORY_BLOCK_BYTES_MAX = 80 * 1024 * 1024, /* More than the largest batch. */
};

/* An applied entry. Entries are hash-chained, so the hash identifies the whole log up
 * to this entry. */
struct history_point {
    uint64_t rev;
    uint64_t hash;
    uint64_t time_ms; /* As history.time_ms. Replicas may differ in it. */
};

struct history_block {
    struct history_point begin, end; /* It covers the revisions (begin, end]. */
    uint64_t prev_floor;             /* Batches after it have previous values. */
    struct store_offset at;          /* Not stored. */
    group_id group;
    uint32_t bytes; /* After the header. */
    bool is_gap;    /* The batches are missing. */
    bool has_references;
    bool is_old; /* It has the old header, and no times. */
};

static inline size_t history_block_header_bytes(const struct history_block *b)
{
    return b->is_old ? HISTORY_BLOCK_OLD_HEADER_BYTES : HISTORY_BLOCK_HEADER_BYTES;
}

/* The state of a block that is being filled. */
struct history_encoder {
    struct buf data;       /* As in struct history_job, without the references. */
    struct buf references; /* Encoded. */
    struct buf bases;      /* The values to which later changes may refer. */
    size_t base_bytes;     /* The part of `data` that is their first versions. */
    size_t batches_bytes;  /* The size of the batches when they are decoded. */
};

void history_encoder_init(struct history_encoder *e);
/* Frees the memory and leaves the encoder empty. */
void history_encoder_close(struct history_encoder *e);
/* Adds the newest batch of `h`. After an error (KV_ENOMEM), close the encoder. */
KV_MUST_CHECK int history_encoder_add(struct history_encoder *e,
                                      const struct history *h);
/* Returns true if the block should be written; `bytes` is a block's usual size. */
bool history_encoder_is_full(const struct history_encoder *e, size_t bytes);
/* Allocates a block of `bytes` for an empty encoder, if there is memory, so that a busy
 * group's blocks are not copied while they grow. */
void history_encoder_reserve(struct history_encoder *e, size_t bytes);
/* Completes e->data, which the caller may then take. Returns 0 or KV_ENOMEM. */
KV_MUST_CHECK int history_encoder_finish(struct history_encoder *e);

/* DISK_HISTORY deletes the files before `first_file` and then writes `block`;
 * DISK_HISTORY_READ reads and verifies it, and replaces the references in `data`. */
struct history_job {
    struct disk_job job; /* First member. */
    struct history_job *next;
    uint64_t first_file; /* 0: delete nothing. */
    struct history_block block;
    struct buf data; /* Room for the header, then the batches; empty: write nothing. */
    int result;      /* Out: 0, KV_EDAMAGED or an error of the store; never fatal. */
};

void history_job_run(struct disk_job *job);

/* Returns the batches that a job has read. */
static inline struct kv_bytes history_job_batches(const struct history_job *j)
{
    return kv_bytes(j->data.data + HISTORY_BLOCK_HEADER_BYTES,
                    j->data.len - HISTORY_BLOCK_HEADER_BYTES);
}

/* Decodes the header at the start of `bytes`, except for `at`. Returns false if it is
 * incomplete or not valid. */
bool history_block_decode(struct kv_bytes bytes, struct history_block *out);

#endif
