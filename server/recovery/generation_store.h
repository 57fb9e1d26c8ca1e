/* server/recovery/generation_store.h - a data directory's generation and its report.
 *
 * Threads:  the store's owner. */
#ifndef KV_SERVER_RECOVERY_GENERATION_STORE_H
#define KV_SERVER_RECOVERY_GENERATION_STORE_H

#include "rpc/map.h"
#include "server/recovery/generation_rule.h"
#include "storage/store.h"

/* The note is a report, of which `state`, `ticket` and `generation` are used. Its
 * `logs` are those with which the node has founded the generation after --restored, or
 * else the ends of those with which it has entered (generation_entered_logs_note()). */
#define GENERATION_NOTE "generation"

/* Reads the note into a zeroed report, which stays so if there is no note. Returns 0,
 * KV_ENOMEM, KV_EFORMAT or an error of the store. */
KV_MUST_CHECK int generation_store_load(struct store *s, struct generation_report *io);

/* Makes a stopped node start in the held `state`. `ticket` must differ from that of any
 * earlier call for this node. Returns 0 or an error as above. */
KV_MUST_CHECK int generation_store_hold(struct store *s, enum generation_state state,
                                        uint64_t ticket);

/* Sets the fields of the report that describe the map. A node that has no map yet
 * passes an empty one. */
void generation_store_describe(const struct map *map, const struct store_identity *id,
                               struct generation_report *io);
/* Sets the fields of the report that describe the group's configuration. */
void generation_store_voters(const struct map *map, group_id group,
                             const struct raft_config *c, struct generation_report *io);
/* A generation_match_fn, whose context is the store. */
enum generation_match generation_store_match(void *store, uint32_t group,
                                             struct raft_base entry);
/* Reads the newest map and all logs, and describes both. Damaged parts are left out;
 * without its map, the node has no members. Returns 0 or KV_ENOMEM. */
KV_MUST_CHECK int generation_store_read(struct store *s,
                                        const struct store_identity *id,
                                        struct generation_report *io,
                                        struct map *out_map);

#endif
