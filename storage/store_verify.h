/* storage/store_verify.h - checks the files of a data directory that is not open.
 *
 * The check runs in a child process and writes nothing. LMDB opens a file only after
 * storage/lmdb_check.h has found its structure sound.
 *
 * Threads: the main thread. */
#ifndef KV_STORAGE_STORE_VERIFY_H
#define KV_STORAGE_STORE_VERIFY_H

#include <stdbool.h>
#include <stdint.h>

#include "common/base/arena.h"
#include "common/base/check.h"

/* Up to this size a start reads the whole state, which takes a third of a second. */
#define VERIFY_BYTES_MAX (1ULL << 28)

enum {
    VERIFY_GROUPS_MAX = 1024,
};

enum verify_part {
    VERIFY_LOG = 1,   /* The structure of log/data.mdb. */
    VERIFY_STATE = 2, /* That of state/data.mdb, and its identity. */
    /* With VERIFY_LOG: the journal, and whether the log agrees with a checked state. */
    VERIFY_JOURNAL = 4,
    VERIFY_RECORDS = 8, /* With all of those: each entry and row, and the sums. */
    VERIFY_ALL = 15,
};

/* In ascending order of severity. */
enum verify_result {
    VERIFY_SOUND,      /* Also if it was not checked. */
    VERIFY_REPAIRABLE, /* Entries or rows are damaged, in a sound structure. */
    VERIFY_UNKNOWN,    /* The check did not finish, or the format is another one. */
    VERIFY_DAMAGED,    /* The file cannot be used. */
    VERIFY_LOST,       /* It is missing, or does not belong to the other one. */
    /* A read has failed, so the file may be intact. Only a bad block of the state
     * counts as damage instead, because other replicas can supply the state. */
    VERIFY_UNREADABLE,
};

struct verify_finding {
    enum verify_result result;
    char text[256]; /* Begins with a path in the directory. Empty if sound. */
};

struct verify_report {
    struct verify_finding log, state; /* The most severe finding of each. */
    uint32_t node;                    /* Its id; 0: not known. */
    /* With VERIFY_JOURNAL: */
    bool has_peers;                     /* The node has met another one. */
    uint64_t notes_incarnation;         /* Of log/notes; 0: that file is not current. */
    bool needs_peer[VERIFY_GROUPS_MAX]; /* Only another replica can repair the group. */
    bool has_only_copy; /* Set by the caller: such a group has no other replica. */
};

/* Checks `parts`, a set of enum verify_part. The caller keeps nodes from starting. */
void store_verify(const char *dir, uint32_t groups_max, unsigned parts,
                  struct verify_report *out);

/* Locks the directory and checks all of it. Returns 0, KV_EEXIST if it is in use, or
 * KV_ENOTFOUND if it has no store. */
KV_MUST_CHECK int store_verify_all(const char *dir, uint32_t groups_max,
                                   struct verify_report *out);

/* Reads a note from log/notes into `arena`. Returns false if it is not available. */
bool store_verify_note_read(const char *dir, const struct verify_report *report,
                            const char *name, struct arena *arena,
                            struct kv_bytes *out);

/* Returns false if the directory is new, or its first start did not complete. */
bool store_verify_has_store(int dir_fd);

/* Returns true if VERIFY_STATE finds damage or a read error. Runs in this process. */
bool store_verify_state_fails(int dir_fd);

/* Returns true if the state's freelist passes lmdb_check_freelist(). */
bool store_verify_state_freelist(int dir_fd);

#endif
