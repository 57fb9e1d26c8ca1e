/* server/group/history_block.h - the format of watch history on disk, and its I/O.
 *
 * A history file is a sequence of blocks. A block holds all batches (apply/history.h)
 * of one group between two log entries, or states that they are missing.
 *
 * Threads:  any; history_job_run() blocks. */
#ifndef KV_SERVER_GROUP_HISTORY_BLOCK_H
#define KV_SERVER_GROUP_HISTORY_BLOCK_H

#include "common/util/buf.h"
#include "server/disk.h"

enum {
    HISTORY_BLOCK_HEAD_BYTES = 64,
    HISTORY_BLOCK_BYTES_MAX = 80 * 1024 * 1024, /* More than the largest batch. */
};

/* An applied entry. Entries are hash-chained, so the hash identifies the whole log up
 * to this entry. */
struct history_point {
    uint64_t rev;
    uint64_t hash;
};

struct history_block {
    struct history_point begin, end; /* It covers the revisions (begin, end]. */
    uint64_t prev_floor;             /* Batches after it have previous values. */
    struct store_offset at;          /* Not stored. */
    group_id group;
    uint32_t bytes; /* Of the batches. */
    bool is_gap;    /* The batches are missing. */
};

/* DISK_HISTORY deletes the files before `first_file` and then writes `block`;
 * DISK_HISTORY_READ reads and verifies it. */
struct history_job {
    struct disk_job job; /* First member. */
    struct history_job *next;
    uint64_t first_file; /* 0: delete nothing. */
    struct history_block block;
    struct buf data; /* Room for the head, then the batches; empty: write nothing. */
    int result;      /* Out: 0, KV_EDAMAGED or an error of the store; never fatal. */
};

void history_job_run(struct disk_job *job);

/* Decodes a head, except for `at`. Returns false if it is not valid. */
bool history_block_decode(const uint8_t head[HISTORY_BLOCK_HEAD_BYTES],
                          struct history_block *out);

#endif
