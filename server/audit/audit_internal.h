/* server/audit/audit_internal.h - state shared by the files of the audit log.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_AUDIT_AUDIT_INTERNAL_H
#define KV_SERVER_AUDIT_AUDIT_INTERNAL_H

#include "common/base/duration.h"
#include "server/audit/audit.h"
#include "server/audit/audit_write.h"
#include "server/auth/auth_internal.h"

enum {
    AUDIT_QUEUE_BYTES_MAX = 4 * 1024 * 1024, /* Per chain, plus as much in flight. */
    AUDIT_TALLY_MAX = 256,                   /* Distinct lines per minute. */
    AUDIT_TALLY_MS = MS_PER_MINUTE,
};

/* Repeated lines are aggregated. Refusals have their own table, so that they cannot
 * displace logins. */
enum audit_tally_kind {
    TALLY_LOGINS,
    TALLY_REFUSALS,
    TALLY_KINDS,
};

struct audit_same {
    uint64_t hash;
    uint64_t times;         /* Repeats since the line was last logged. */
    struct kv_bytes fields; /* Owned. */
};

struct audit_tally {
    struct audit_same same[AUDIT_TALLY_MAX];
    uint32_t count;
    uint64_t others; /* Lines that did not fit in `same`. */
    uint64_t end_ms; /* End of the current minute; valid unless the tally is empty. */
};

struct audit {
    struct node *node;
    struct buf line; /* Fields of the line being built. */
    struct rpc_decoder decoder;
    bool has_decoder;
    raft_index replayed; /* Last index of meta's log at startup. */
    struct audit_tally tallies[TALLY_KINDS];

    struct buf queues[AUDIT_CHAINS]; /* Each line: audit_record, then fields. */
    uint64_t dropped[AUDIT_CHAINS];  /* Not yet reported to the writer. */
    struct disk_job job;
    struct audit_writer writer; /* Owned by the job while is_writing. */
    bool is_writing;
    bool has_written;  /* A job was submitted since the start. */
    int error;         /* Of the last job. */
    uint64_t write_ms; /* Earliest time of the next job. */

    uint64_t files[AUDIT_CHAINS]; /* Number of each chain's newest file. */
    struct audit_seal durable, asked, sealed;
    bool is_sealing;
    uint64_t seal_ms;
    uint32_t stop_seals; /* Seal attempts since the node began to stop. */
    uint64_t stop_ms;    /* When the node began to stop, or 0. */
};

/* The client of a request. Empty fields are omitted from the line. */
struct audit_who {
    struct kv_bytes name, person, from;
};

/* ---- audit.c ---- */

struct audit_who audit_who_of(const struct principal *g);
/* Starts a line in a->line and returns that buffer. */
struct buf *audit_begin(struct audit *a, const struct audit_who *who, const char *did);
/* Appends "ok" and, for an error, its word. */
void audit_put_outcome(struct buf *b, int code);
/* Each finishes the line: audit_queue() logs it, audit_count() aggregates repeats. */
void audit_queue(struct audit *a, enum audit_chain chain, struct audit_record record);
void audit_count(struct audit *a, enum audit_tally_kind kind);
/* Counts lines that could not be built or queued. */
void audit_lose(struct audit *a, enum audit_chain chain);
void audit_lose_lines(struct audit *a, enum audit_chain chain, uint64_t count);

#endif
