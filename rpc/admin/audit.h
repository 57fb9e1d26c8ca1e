/* rpc/admin/audit.h - the format of the audit log, written by kvd and read by kvctl.
 *
 * A node keeps two hash chains, in audit/N.jsonl and audit/admin-N.jsonl. Each line is
 * one JSON object in ASCII:
 *
 *   {"n":812,"t":"2026-12-26T09:41:07.123Z",...,"h":"9f3c..."}
 *
 * n numbers the lines of a chain from 1. h is the first half of the SHA-256 of the
 * previous h (as 32 hex digits) and the line up to `,"h":`. A file's first line names
 * the node and the previous h, so the file can be verified after older files are
 * deleted.
 *
 * A seal records the heads of both chains and is stored in the `meta` group. Its format
 * is little-endian: u32 node, u64 data directory incarnation, and per chain u64 n,
 * hash[16].
 *
 * Threads:  any. */
#ifndef KV_RPC_ADMIN_AUDIT_H
#define KV_RPC_ADMIN_AUDIT_H

#include <stdbool.h>

#include "common/util/buf.h"

#define AUDIT_DIR    "audit"
#define AUDIT_ENDING ".jsonl"

enum audit_chain {
    AUDIT_USE,   /* Logins, denied requests, requests on audited prefixes. */
    AUDIT_ADMIN, /* User changes and administrative requests. */
    AUDIT_CHAINS,
};

enum {
    AUDIT_HASH_BYTES = 16,
    AUDIT_SEAL_BYTES = 12 + AUDIT_CHAINS * (8 + AUDIT_HASH_BYTES),
    AUDIT_SEALS_MAX = 1024, /* Per node. */
    /* Fits the replacement of all of a user's permissions. */
    AUDIT_LINE_BYTES_MAX = 256 * 1024,
    AUDIT_FILE_BYTES = 16 * 1024 * 1024,
    AUDIT_NAME_BYTES = 40, /* A file name and its NUL. */
};

/* The type of secret_hash() in common/tls/secret.h, which rpc/ may not include. */
typedef void audit_sha256(struct kv_bytes first, struct kv_bytes second,
                          uint8_t out[32]);

/* The last line of a chain; zeroed for an empty chain. */
struct audit_head {
    uint64_t n;
    uint8_t hash[AUDIT_HASH_BYTES];
};

struct audit_seal {
    uint32_t node;
    uint64_t directory;
    struct audit_head heads[AUDIT_CHAINS];
};

/* The contents of a file's first line. */
struct audit_opening {
    uint32_t node;
    uint64_t directory;
    struct audit_head before;
};

/* ---- files ---- */

/* Returns how many files of a chain are retained. */
uint32_t audit_files_max(enum audit_chain chain);
/* Returns the part of a file name that precedes the number. */
const char *audit_stem(enum audit_chain chain);
/* Writes the name of file `number`. Returns `out`. */
const char *audit_file_name(enum audit_chain chain, uint64_t number,
                            char out[AUDIT_NAME_BYTES]);
/* Returns the number in a file name, or 0 if the file is not part of the chain. */
uint64_t audit_file_number(enum audit_chain chain, const char *name);

/* ---- writing: each field starts with a comma ---- */

/* Appends string contents. Backslashes and unprintable bytes decode to \xNN. */
void audit_put_text(struct buf *b, struct kv_bytes text);
void audit_put_string(struct buf *b, const char *name, struct kv_bytes text);
void audit_put_number(struct buf *b, const char *name, uint64_t number);
void audit_put_bool(struct buf *b, const char *name, bool value);
/* Appends a Unix time in ms as an RFC 3339 string. */
void audit_put_time(struct buf *b, const char *name, uint64_t ms);
void audit_put_opening(struct buf *b, const struct audit_opening *o);

/* Starts the line after `head`. Returns the mark for audit_line_end(). */
size_t audit_line_begin(struct buf *b, const struct audit_head *head);
/* Appends the hash and newline. Advances *io_head unless the buffer has an error. */
void audit_line_end(struct buf *b, size_t mark, audit_sha256 *sha256,
                    struct audit_head *io_head);

/* ---- reading: lines without their newline ---- */

/* Reads the line's n and h without verifying them. Returns false if malformed. */
bool audit_line_parse(struct kv_bytes line, struct audit_head *out);
/* Returns true if the line's n and h make it the successor of `head`. */
bool audit_line_follows(struct kv_bytes line, const struct audit_head *head,
                        audit_sha256 *sha256);
/* Reads a numeric field. Returns false if it is absent or invalid. */
bool audit_line_number(struct kv_bytes line, const char *name, uint64_t *out);
bool audit_opening_parse(struct kv_bytes line, struct audit_opening *out);

/* ---- seals ---- */

void audit_seal_encode(const struct audit_seal *seal, uint8_t out[AUDIT_SEAL_BYTES]);
/* Removes the first seal from *io_seals. Returns false if no complete seal is left. */
bool audit_seal_next(struct kv_bytes *io_seals, struct audit_seal *out);

#endif
