/* rpc/admin/audit.h - the audit log as kvd writes it and kvctl reads it: lines, and
 * seals.
 *
 * A node has two chains of lines, each in files of its own: audit/N.jsonl and
 * audit/admin-N.jsonl. A line is one object of JSON in ASCII:
 *
 *   {"n":812,"t":"2026-12-26T09:41:07.123Z",...,"h":"9f3c..."}
 *
 * n counts the lines of a chain from 1. h is the first half of SHA-256 over the h
 * before it, as its 32 digits, and the line up to `,"h":`. The first line of a file
 * says whose it is, and the h before it: so a file can be checked when older ones are
 * gone.
 *
 * A seal says where both chains stood, and is kept in the group meta. Little-endian:
 * u32 node, u64 incarnation of its folder, and for each chain u64 n, hash[16].
 *
 * Threads:  any. */
#ifndef KV_RPC_ADMIN_AUDIT_H
#define KV_RPC_ADMIN_AUDIT_H

#include <stdbool.h>

#include "common/util/buf.h"

#define AUDIT_DIR    "audit"
#define AUDIT_ENDING ".jsonl"

enum audit_chain {
    AUDIT_USE,   /* Logins, refusals, requests on audited prefixes. */
    AUDIT_ADMIN, /* Changes of users, requests of administrators. */
    AUDIT_CHAINS,
};

enum {
    AUDIT_HASH_BYTES = 16,
    AUDIT_SEAL_BYTES = 12 + AUDIT_CHAINS * (8 + AUDIT_HASH_BYTES),
    AUDIT_SEALS_MAX = 1024,            /* Of one node. */
    AUDIT_LINE_BYTES_MAX = 256 * 1024, /* All rights of a user go, as many come. */
    AUDIT_FILE_BYTES = 16 * 1024 * 1024,
    AUDIT_NAME_BYTES = 40, /* Of a file, with a NUL. */
};

/* secret_hash() of common/tls/secret.h. */
typedef void audit_sha256(struct kv_bytes first, struct kv_bytes second,
                          uint8_t out[32]);

/* The last line of a chain; zeroed: it has none. */
struct audit_head {
    uint64_t n;
    uint8_t hash[AUDIT_HASH_BYTES];
};

struct audit_seal {
    uint32_t node;
    uint64_t directory;
    struct audit_head heads[AUDIT_CHAINS];
};

/* What the first line of a file says. */
struct audit_opening {
    uint32_t node;
    uint64_t directory;
    struct audit_head before;
};

/* ---- files ---- */

/* So many of a chain are kept. */
uint32_t audit_files_max(enum audit_chain chain);
/* What stands before the number. */
const char *audit_stem(enum audit_chain chain);
/* Returns out. */
const char *audit_file_name(enum audit_chain chain, uint64_t number,
                            char out[AUDIT_NAME_BYTES]);
/* Its number; 0: it is no file of this chain. */
uint64_t audit_file_number(enum audit_chain chain, const char *name);

/* ---- writing: each field begins with its comma ---- */

/* Inside a string. What is not printable ASCII, and a backslash, reads \xNN. */
void audit_put_text(struct buf *b, struct kv_bytes text);
void audit_put_string(struct buf *b, const char *name, struct kv_bytes text);
void audit_put_number(struct buf *b, const char *name, uint64_t number);
void audit_put_bool(struct buf *b, const char *name, bool value);
/* `ms` since 1970. */
void audit_put_time(struct buf *b, const char *name, uint64_t ms);
void audit_put_opening(struct buf *b, const struct audit_opening *o);

/* Begins the line behind `head`; returns the mark for audit_line_end(). */
size_t audit_line_begin(struct buf *b, const struct audit_head *head);
/* Ends it, with its newline; unless the buffer has an error it is *io_head now. */
void audit_line_end(struct buf *b, size_t mark, audit_sha256 *sha256,
                    struct audit_head *io_head);

/* ---- reading: lines without their newline ---- */

/* What it says of itself. False: it has not the form of a line. */
bool audit_line_parse(struct kv_bytes line, struct audit_head *out);
/* Is it the one behind `head`? */
bool audit_line_follows(struct kv_bytes line, const struct audit_head *head,
                        audit_sha256 *sha256);
/* False: it has no such number. */
bool audit_line_number(struct kv_bytes line, const char *name, uint64_t *out);
bool audit_opening_parse(struct kv_bytes line, struct audit_opening *out);

/* ---- seals ---- */

void audit_seal_encode(const struct audit_seal *seal, uint8_t out[AUDIT_SEAL_BYTES]);
/* Takes the first one off the front. False: there is no whole one. */
bool audit_seal_next(struct kv_bytes *io_seals, struct audit_seal *out);

#endif
