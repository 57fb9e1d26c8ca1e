/* server/audit/audit_internal.h - what the files of the audit log share. Private to
 * them.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_AUDIT_AUDIT_INTERNAL_H
#define KV_SERVER_AUDIT_AUDIT_INTERNAL_H

#include "server/audit/audit.h"
#include "server/audit/audit_write.h"
#include "server/auth/auth_internal.h"

enum {
    AUDIT_QUEUE_BYTES_MAX = 4 * 1024 * 1024, /* Of a chain; as much is being written. */
    AUDIT_TALLY_MAX = 256,                   /* Different lines of a minute. */
    AUDIT_TALLY_MS = 60 * 1000,
};

/* Lines that are counted when they come again. Refusals cannot crowd logins out. */
enum audit_tally_kind {
    TALLY_LOGINS,
    TALLY_REFUSALS,
    TALLY_KINDS,
};

struct audit_same {
    uint64_t hash;
    uint64_t times;         /* Since its last line. */
    struct kv_bytes fields; /* Owned. */
};

struct audit_tally {
    struct audit_same same[AUDIT_TALLY_MAX];
    uint32_t count;
    uint64_t others; /* That found no place. */
    uint64_t end_ms; /* Of this minute; while there are any. */
};

struct audit {
    struct node *node;
    struct buf line; /* Fields of the one at hand. */
    struct rpc_decoder decoder;
    bool has_decoder;
    raft_index replayed; /* Entries of meta up to it were there at the start. */
    struct audit_tally tallies[TALLY_KINDS];

    struct buf queues[AUDIT_CHAINS]; /* Of struct audit_record and fields. */
    uint64_t dropped[AUDIT_CHAINS];  /* The writer has not heard of them. */
    struct disk_job job;
    struct audit_writer writer; /* The job's while is_writing. */
    bool is_writing;
    bool has_written;  /* Or tried to, since the start. */
    int error;         /* Of the last job. */
    uint64_t write_ms; /* No job before. */

    uint64_t files[AUDIT_CHAINS]; /* The newest ones. */
    struct audit_seal durable, asked, sealed;
    bool is_sealing;
    uint64_t seal_ms;
    uint32_t stop_seals; /* Tried since the node began to stop. */
    uint64_t stop_ms;    /* When it did; 0: not yet. */
};

/* Who asks; empty texts are left out. */
struct audit_who {
    struct kv_bytes name, person, from;
};

/* ---- audit.c ---- */

struct audit_who audit_who_of(const struct principal *g);
/* Begins the line at hand. */
struct buf *audit_begin(struct audit *a, const struct audit_who *who, const char *did);
/* "ok", and the word of an error. */
void audit_put_outcome(struct buf *b, int code);
/* These end it. */
void audit_queue(struct audit *a, enum audit_chain chain, struct audit_record record);
void audit_count(struct audit *a, enum audit_tally_kind kind);
/* A line that could not even be made. */
void audit_lose(struct audit *a, enum audit_chain chain);
void audit_lose_lines(struct audit *a, enum audit_chain chain, uint64_t count);

#endif
