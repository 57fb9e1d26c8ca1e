/* server/recovery/rebuild_rule.h - decides the steps of rebuilding a damaged state.
 *
 *   damage confirmed ──► provisional ──peers supply every lost group──► rebuilding
 *                         │      │                                          │
 *                     only copy  repeated damage        each group is back or moved
 *                         ▼      ▼                                          ▼
 *           use the damaged file  stop                      the damaged file is deleted
 *
 * A provisional node opens no group, so its log still matches the damaged file, and the
 * operator can return to that file. A peer's report only permits the rebuild. The proof
 * is its snapshot, and the damaged file is kept until then.
 *
 * tests/server/recovery/test_rebuild_model.c explores these rules exhaustively.
 *
 * Threads:  any; pure. */
#ifndef KV_SERVER_RECOVERY_REBUILD_RULE_H
#define KV_SERVER_RECOVERY_REBUILD_RULE_H

#include "rpc/admin/diagnostics.h"
#include "storage/store.h"

enum {
    /* A disk is given up after STORE_REPAIRS_KEPT rebuilds within this time. */
    REBUILD_WINDOW_MS = 24 * 60 * 60 * 1000,
};

enum rebuild_start {
    REBUILD_START_RUN,
    REBUILD_START_KEEP, /* Open the damaged file: no peer can ever supply a group. */
    REBUILD_START_STOP, /* The disk must be replaced. */
};

/* Decides how a node starts whose store is provisional. */
enum rebuild_start rebuild_start_decide(const struct store_rebuild *store,
                                        bool has_only_copy, uint64_t wall_ms);

/* Returns true if another node has an undamaged replica that reaches `base`, where the
 * local log of the group starts. */
bool rebuild_is_supplied(const struct diag_report *report, uint32_t self,
                         group_id group, struct raft_pos base);

struct rebuild_facts {
    bool is_provisional;
    bool has_damaged_files;
    /* The node has its generation and has stored its map. If notes were lost, it has
     * also stored its suspicion of a rollback and its replica id. */
    bool is_oriented;
    /* Provisional: lost groups that no peer supplies. Afterwards: groups that are
     * neither back nor known to have moved away. */
    uint32_t groups_missing;
};

enum rebuild_step {
    REBUILD_NONE,
    REBUILD_WAIT,
    REBUILD_SET_ASIDE,
    REBUILD_FINISH,
};

enum rebuild_step rebuild_step_decide(const struct rebuild_facts *facts);

#endif
