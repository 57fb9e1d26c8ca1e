/* storage/state_rebuild.h - the files of a state that is rebuilt after damage.
 *
 *   state/provisional/        a state without rows, made anew by each open with
 *                             store_options.state_is_damaged; state/data.mdb and the
 *                             log stay as they are
 *   state/damaged-INODE.mdb   the damaged file, after state_set_aside() has made the
 *                             provisional one state/data.mdb
 *   REPAIRED                  a line of text for each file that was set aside
 *
 * A group whose log starts at index 1 needs no state: it replays the log. Any other
 * group is *lost* in the new state until it installs a snapshot.
 *
 * Threads:  the opening thread, then those of the verbs in store.h. */
#ifndef KV_STORAGE_STATE_REBUILD_H
#define KV_STORAGE_STATE_REBUILD_H

#include <stdatomic.h>

#include "storage/store.h"

#define STATE_PROVISIONAL_DIR "state/provisional"

struct lmdb_store;

struct state_rebuild {
    atomic_bool is_provisional;
    bool notes_are_lost; /* As of open. */
    _Atomic uint32_t damaged_files;
    _Atomic uint32_t repairs;
    uint64_t repaired_at_ms[STORE_REPAIRS_KEPT]; /* As of open. */
};

/* Call it before the state is opened. Deletes an earlier provisional state, and decides
 * whether this open makes one. */
void state_rebuild_open(struct lmdb_store *ls, bool is_damaged);

/* Marks the groups as lost whose logs start after their applied index. Returns 0 or an
 * error of the store. */
KV_MUST_CHECK int state_rebuild_mark_lost(struct lmdb_store *ls);
/* Turns a stored meta into what state_load() reports. */
void state_rebuild_meta_report(struct state_meta *io);

/* Notices that the operator has deleted REPAIRED or a damaged file. */
void state_rebuild_poll(struct lmdb_store *ls);

/* Verbs. */
void state_rebuild_get(struct store *s, struct store_rebuild *out);
int state_rebuild_set_aside(struct store *s, uint64_t wall_ms);
int state_rebuild_finish(struct store *s);

#endif
