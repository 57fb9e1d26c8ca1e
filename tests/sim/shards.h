/* tests/sim/shards.h - which group owned which slots at which revision.
 *
 * The record is built from the entries as the first replica applies each of them, and
 * does not depend on any node's cluster map. The other checkers use it to follow slots
 * from group to group. A slot's revisions only grow (invariant 23), so they order its
 * changes across groups.
 *
 * Only seeds with the fault `groups` keep the record. In the others s->shards is NULL,
 * revisions follow log indexes except at jumps (jumps.h), and the map says who owns a
 * slot. The record ends when a rescue is executed.
 *
 * Threads: one. */
#ifndef KV_TESTS_SIM_SHARDS_H
#define KV_TESTS_SIM_SHARDS_H

#include "server/apply/move_step.h"
#include "tests/sim/peace.h"

enum {
    SHARDS_IMPORT_BYTES = 16384,
};

/* The entries of a group from `index` up to its next era. They have the same slots and
 * the same difference between revision and index. */
struct shards_era {
    raft_index index;
    uint64_t rev; /* Of the entry at `index`. */
    uint8_t slots[MAP_SLOTS_BYTES];
};

struct shards_handoff {
    uint64_t move;
    uint32_t from, to;
    uint64_t released_rev;
    uint64_t acquired_rev; /* 0 until ACQUIRE is applied, */
    uint64_t acquired_us;  /* and when that was. */
    uint8_t slots[MAP_SLOTS_BYTES];
};

struct shards_group {
    struct shards_era *eras;
    uint32_t eras_count;
    raft_index applied;     /* By any replica, */
    uint32_t decisions;     /* and the transaction decisions that it had then. */
    struct move_state rule; /* After its latest step of a move. */
    uint64_t begun_ms;      /* Its time at the first BEGIN of its latest move. */
    bool is_retired;
};

struct shards {
    struct shards_group groups[SIM_GROUPS_MAX];
    struct shards_handoff *handoffs; /* In the order of their moves. */
    uint32_t handoffs_count;
    uint16_t owners[KV_SLOTS]; /* 0: none. */
    struct map map;            /* The newest that `meta` has applied. */
    uint64_t progress_us;      /* When a step of a move was last applied. */
    struct shards_rows *rows;  /* Of the handoff that awaits ACQUIRE. */
    /* A request with the first IMPORT of the latest attempt, to be sent again. */
    uint8_t import[SHARDS_IMPORT_BYTES];
    size_t import_len;
    uint64_t import_move;
    uint32_t import_group; /* Nonzero: a newer attempt there awaits its first IMPORT. */
};

static inline bool shards_has(const uint8_t *slots, uint32_t slot)
{
    return (slots[slot / 8] >> (slot % 8) & 1) != 0;
}

/* ---- shards.c: the record, and invariants 23 and 40 ---- */

void shards_open(struct sim *s);
void shards_close(struct sim *s);
/* Called for each entry that any replica has applied. */
void shards_applied(struct sim *s, uint32_t node, struct group *g,
                    const struct raft_entry *entry, const struct apply_result *result);
/* Records that the group has these slots from the entry at `index` on. `step` is that
 * entry if it is a handoff, and otherwise NULL. */
void shards_note(struct sim *s, uint32_t group, raft_index index, uint64_t rev,
                 const uint8_t *slots, const struct move_step *step);

/* The revision of a log index. It may be too low if no replica has applied that. */
uint64_t shards_rev(const struct sim *s, uint32_t group, raft_index index);
/* The last log index whose revision is at most `rev`. */
raft_index shards_index(const struct sim *s, uint32_t group, uint64_t rev);
/* The slots that the group owned at this revision. These two need s->shards. */
const uint8_t *shards_slots(const struct sim *s, uint32_t group, uint64_t rev);
bool shards_owned(const struct sim *s, uint32_t group, uint64_t rev, uint32_t slot);
/* The group that owns the key now; 0 if there is none. */
uint32_t shards_owner(const struct sim *s, struct kv_bytes key);
/* When the group, as of this revision, last acquired the slot; 0 if it never did. */
uint64_t shards_acquired_us(const struct sim *s, uint32_t group, uint64_t rev,
                            uint32_t slot);
/* The latest revision of a slot that a position or a token includes; 0 if none. Needs
 * s->shards. */
uint64_t shards_reached(const struct sim *s, const uint64_t revs[SIM_GROUPS_MAX],
                        uint32_t slot);

static inline bool shards_is_retired(const struct sim *s, uint32_t group)
{
    return s->shards != NULL && group < SIM_GROUPS_MAX &&
           s->shards->groups[group].is_retired;
}

static inline uint32_t shards_handoffs_count(const struct sim *s)
{
    return s->shards == NULL ? 0 : s->shards->handoffs_count;
}

static inline bool shards_have_job(const struct sim *s)
{
    return s->shards != NULL && s->shards->map.job != MAP_JOB_NONE;
}

/* Called after each event. Sends an IMPORT of an old attempt, if one is due. */
void shards_import_replay(struct sim *s);
/* Returns the latest handoff if it is complete and the node's map lacks it, or NULL. */
const struct shards_handoff *shards_missed(const struct sim *s, uint32_t node);

/* ---- shards_reply.c: invariants 26 and 41 ---- */

/* Records the slots that a request is about, and checks its successful reply. */
void shards_asked(struct sim_client *c, const struct rpc_request *q);
void shards_answered(struct sim *s, const struct sim_client *c,
                     const struct rpc_reply *r);
/* Checks the changes of keys that a group has just added to its watch history. */
void shards_changed(struct sim *s, struct group *g, uint64_t rev);

/* ---- shards_rows.c: invariant 22, and liveness ---- */

/* Saves the source's rows at RELEASE, and compares the destination's at ACQUIRE. */
void shards_rows_save(struct sim *s, uint32_t node, struct group *g,
                      const struct shards_handoff *h);
void shards_rows_compare(struct sim *s, uint32_t node, struct group *g,
                         const struct shards_handoff *h);
void shards_rows_free(struct sim *s);
/* Returns false, with the reason in p->why, while a job that can end has left work. */
bool shards_are_settled(struct sim *s, struct peace *p);

#endif
