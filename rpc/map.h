/* rpc/map.h - the cluster map: nodes, groups, and the slots that follow from them.
 *
 * The group `meta` replicates it, all nodes and clients cache it by epoch. It only
 * routes: the slots and the voters of a group are decided by the group's own log. The
 * slot table is derived from the ring, except during a resharding job.
 *
 * As bytes (state of `meta`, reply of cluster.map): a MessagePack map
 *   {"v": 1, "cluster": "16 hex digits", "epoch": n, "vnodes": n,
 *    "nodes":  [{"id", "host", "client", "peer", "http", "zone"}...]   ascending ids
 *    "groups": [{"id", "w", "replicas": [[replica, node]...]}...]}     ascending ids
 *
 * From feature level 2 on (rpc/feature_level.h) nodes are replaced, and "v" is 2. Then
 * the map has two more keys, "level" and "next", each node "incarnation" and "meta",
 * and each group "founders": [replica...]. From level 3 on nodes come and go, "v" is 3,
 * the map has "copies", "w", "heal" and "last_node", each node "state", "reader" and
 * "gone", and each group "since". From level 7 on "v" is 4, and the map has "closed",
 * "backup", "drill" and "restore". From level 10 on "v" is 5, and the map has
 * "copies_min". Clients are always sent "v": 1, which all of them read, without nodes
 * that are still to come and have no replicas.
 *
 * From level 12 on "v" is 6, and the map has "sharding" (rpc/map_sharding.c), which is
 * nil until the first resharding job. After that, clients get this key too.
 * From level 18 on the map has "unrestored": true while map.is_unrestored is set, and
 * a node has "drained": true while its is_drained is set.
 *
 * Threads:  one owner at a time. */
#ifndef KV_RPC_MAP_H
#define KV_RPC_MAP_H

#include <stdbool.h>
#include <stdint.h>

#include "common/base/arena.h"
#include "common/base/bytes.h"
#include "common/base/check.h"
#include "raft/types.h"
#include "common/util/buf.h"
#include "rpc/limits.h"
#include "rpc/ring.h"

enum {
    MAP_FORMAT = 1,
    MAP_FORMAT_MEMBERS = 2,         /* From LEVEL_MEMBERS on. */
    MAP_FORMAT_NODES = 3,           /* From LEVEL_NODES on. */
    MAP_FORMAT_NOTES = 4,           /* From LEVEL_NOTES on. */
    MAP_FORMAT_AUTO_REPLICAS = 5,   /* From LEVEL_AUTO_REPLICAS on. */
    MAP_FORMAT_RESHARD = 6,         /* From LEVEL_RESHARD on. */
    MAP_SLOTS_BYTES = KV_SLOTS / 8, /* A bitmap: slot s is bit s % 8 of byte s / 8. */
    MAP_GROUP_META = 0, /* The group `meta`: may be listed, never owns a slot. */
};

/* As map.closed: the cluster was bootstrapped closed, and any restore may begin. No
 * backup has this id, because theirs are odd. */
enum {
    MAP_AWAITS_RESTORE = 4
};

/* What kvctl notes the time of. */
enum map_note {
    MAP_NOTE_BACKUP, /* The moment of the newest backup that is known to be whole. */
    MAP_NOTE_DRILL,
    MAP_NOTE_RESTORE,
    MAP_NOTES_COUNT,
};

enum map_state {
    MAP_HERE,
    MAP_JOINING, /* It was added and has not come yet: `incarnation` is the secret that
                  * it will say. No replica is wanted there, unless its id comes from
                  * another machine. */
    MAP_LEAVING, /* It goes once others hold what it has. */
    /* It was silent for too long: others hold what it had until it is back. */
    MAP_AWAY,
    MAP_STATES_COUNT,
};

struct map_node {
    uint32_t id; /* >= 1 */
    uint16_t client_port;
    uint16_t peer_port;
    uint16_t http_port;               /* 0: none. */
    char host[KV_HOST_BYTES_MAX + 1]; /* Printable ASCII, NUL-terminated, not empty. */
    char zone[KV_ZONE_BYTES_MAX + 1]; /* Printable ASCII or empty. */
    uint64_t incarnation; /* Of the data folder that this node is; 0: level 1. */
    /* The number of its replicas, in `meta` and all groups; 0 in replies. */
    raft_id meta;
    uint8_t state;  /* enum map_state */
    bool is_reader; /* It learns in all groups, and votes in none. */
    /* A lost replica: an operator stated that no process runs on its disk any more, so
     * no write waits for it. 0: none. The fields of all nodes together are the set of
     * lost replicas; an entry can be a former replica of any node. */
    raft_id gone;
    bool is_drained; /* It leads a group only if no other voter can. */
};

struct map_replica {
    raft_id replica; /* >= 1, never reused within its group. */
    uint32_t node;   /* One of the map's nodes; each at most once per group. */
};

enum map_group_state {
    MAP_GROUP_ACTIVE,
    MAP_GROUP_JOINING, /* The current job added it. */
    MAP_GROUP_LEAVING, /* The current job takes its slots and then retires it. */
    MAP_GROUP_STATES_COUNT,
};

struct map_group {
    uint16_t id;
    uint8_t w; /* Write quorum; 0: the majority. */
    uint8_t replicas_count;
    uint8_t bootstrap_nodes_count;
    uint64_t
        since; /* Epoch of the map that wanted `replicas` first; 0: below level 3. */
    struct map_replica replicas[KV_REPLICAS_MAX]; /* Where they shall be. */
    /* The voters that the group began with. Only they may start without being told who
     * votes: what `replicas` says today was not so when the log began. */
    raft_id bootstrap_nodes[KV_REPLICAS_MAX];
    uint8_t state;    /* enum map_group_state */
    uint64_t version; /* The move of its latest handoff in `slots`; 0: none. */
    /* The entry of its latest handoff that all voters had stored when the move was
     * cleared. A log without it must not be continued by a rescue. */
    struct raft_pos handoff;
};

enum map_job {
    MAP_JOB_NONE,
    MAP_JOB_RUNNING,
    MAP_JOB_CANCELED, /* It restores the groups that the cluster had before. */
    MAP_JOBS_COUNT,
};

enum map_move_phase {
    MAP_MOVE_COPYING,
    MAP_MOVE_CANCELED, /* The source aborts it, unless it has released the slots. */
    MAP_MOVE_SWITCHED, /* `slots` names the destination; the source purges. */
    MAP_MOVE_PHASES_COUNT,
};

/* The one move of slots that is in progress (server/apply/move_rule.h). */
struct map_move {
    uint64_t id; /* The epoch of the map that announced it; 0: there is no move. */
    uint16_t from, to;
    uint8_t phase;     /* enum map_move_phase */
    bool is_unsettled; /* A rescue interrupted it: neither group serves clients. */
    uint8_t slots[MAP_SLOTS_BYTES];
};

/* About 160 KiB: lives in its owner's memory (kv_mem_zalloc), not on the stack. */
struct map {
    uint64_t cluster; /* Cluster id; 0 before the cluster exists. */
    uint64_t epoch;   /* Grows with every change; 0: empty map. */
    uint32_t level;   /* Feature level of the cluster (rpc/feature_level.h); >= 1. */
    raft_id next;     /* From it on no replica's number was ever given; 0: level 1. */
    uint32_t copies;  /* Of each group, as far as there are nodes; 0: below level 3. */
    uint32_t w;       /* Of a group that gets to so many; 0: the majority. */
    uint32_t last_node; /* The highest id that a node ever had; 0: below level 3. */
    uint32_t heal_ms;   /* A node that is silent for so long is MAP_AWAY; 0: never. */
    uint64_t closed; /* The id of the restore that it is closed for; 0: it is open. */
    bool is_unrestored;                 /* Bootstrapped closed, and never open since. */
    uint64_t notes_ms[MAP_NOTES_COUNT]; /* Since 1970; 0: never. */
    /* 0: the replication factor, `copies`, is fixed. Otherwise it is automatic: it
     * follows the number of nodes, but never drops below this value. */
    uint32_t copies_min;
    /* The highest id that a group ever had; ids are never reused. It is 0, like all
     * that describes resharding, until the first job. */
    uint32_t last_group;
    uint64_t layout; /* The highest version of any group; changes with `slots`. */
    bool has_added;  /* Some job has added a group. */
    uint8_t job;     /* enum map_job */
    struct map_move move;
    uint32_t vnodes;
    uint32_t nodes_count;
    uint32_t groups_count;
    struct map_node nodes[KV_NODES_MAX];    /* Ascending ids. */
    struct map_group groups[KV_GROUPS_MAX]; /* Ascending ids. */
    uint16_t slots[KV_SLOTS];               /* Group id or RING_NO_GROUP. */
};

/* ---- life ---- */

/* Makes an empty map without nodes and groups. */
void map_init(struct map *m, uint64_t cluster);

/* Checks everything that the comments above promise, but the slots.
 * Returns 0 or KV_EINVAL; *out_why then names the cause (static text). out_why may
 * be NULL. */
KV_MUST_CHECK int map_validate(const struct map *m, const char **out_why);

/* Derives slots[] from groups and vnodes; call it after changing either. It
 * leaves the explicit table of a job as it is.
 * Returns 0 or KV_ENOMEM (128 KiB from scratch). */
KV_MUST_CHECK int map_derive_slots(struct map *m, struct arena *scratch);

/* ---- as bytes ---- */

/* What a map of this level is written as. */
uint32_t map_format_of(uint32_t level);

/* Appends the encoding, in the format of the map's level; the buffer's error tells
 * whether it fitted. */
void map_encode(struct buf *b, const struct map *m);

/* For clients: appends only the keys and values of "v": 1, MAP_FIELDS_COUNT pairs, for
 * a caller that adds pairs of its own. */
enum {
    MAP_FIELDS_COUNT = 6
};
void map_encode_fields(struct buf *b, const struct map *m);

/* Append only the value of "nodes" or of "groups", in the same format. */
void map_encode_nodes(struct buf *b, const struct map *m);
void map_encode_groups(struct buf *b, const struct map *m);

/* Reads exactly one encoded map, strictly: unknown, missing or double keys, wrong
 * types, bytes behind it and whatever map_validate() refuses are errors. Slots are
 * derived. `scratch` is used and not reset.
 * Returns 0; KV_EPROTO; KV_EFORMAT (a newer "v" or level); KV_ENOMEM. *out is undefined
 * after an error. */
KV_MUST_CHECK int map_decode(struct kv_bytes bytes, struct arena *scratch,
                             struct map *out);

/* The same from the result of cluster.map, whose other keys are passed over. */
KV_MUST_CHECK int map_decode_reply(struct kv_bytes result, struct arena *scratch,
                                   struct map *out);

/* ---- resharding (map_sharding.c) ---- */

/* What a job has left to do. */
struct map_work {
    uint32_t slots;                   /* Whose owner differs from their target. */
    uint32_t moves;                   /* Pairs of owner and target among those. */
    uint16_t owned[KV_GROUPS_MAX];    /* By group id: the slots that it owns, */
    uint16_t outgoing[KV_GROUPS_MAX]; /* and how many of them must move. */
    uint16_t target[KV_SLOTS]; /* The ring over the groups that are not leaving. */
};

/* Compares the slot table with its target. Returns the result in `scratch`, or NULL if
 * memory runs out. */
struct map_work *map_work_left(const struct map *m, struct arena *scratch);

/* The highest id that any group has or had. */
uint32_t map_last_group(const struct map *m);

/* True if the group existed and was removed. It never returns. */
bool map_group_is_retired(const struct map *m, uint32_t id);

/* Encodes and decodes the value of "sharding". Decoding needs the groups. */
struct msgpack_object;
void map_sharding_encode(struct buf *b, const struct map *m);
bool map_sharding_decode(const struct msgpack_object *o, struct map *m);
/* Part of map_validate(): returns the reason why the map is invalid, or NULL. */
const char *map_sharding_check(const struct map *m);

static inline bool map_move_has_slot(const struct map_move *move, uint32_t slot)
{
    return (move->slots[slot / 8] >> (slot % 8) & 1) != 0;
}

/* True if the group must not serve clients until its move is settled. */
static inline bool map_group_is_unsettled(const struct map *m, uint32_t id)
{
    return m->move.is_unsettled && (m->move.from == id || m->move.to == id);
}

/* ---- looking in ---- */

/* The group that owns the key's slot, RING_NO_GROUP while the map has none. */
uint16_t map_group_for_key(const struct map *m, struct kv_bytes key);

/* "backup", "drill", "restore" */
const char *map_note_name(enum map_note note);

/* NULL when the map has no such node or group. Borrowed from the map. */
const struct map_node *map_node_find(const struct map *m, uint32_t id);
const struct map_group *map_group_find(const struct map *m, uint16_t id);

/* False also if the map has no such node. */
bool map_node_is_drained(const struct map *m, uint32_t id);

/* May voters be placed there? */
static inline bool map_node_holds(const struct map_node *n)
{
    return n->state == MAP_HERE && !n->is_reader;
}

/* The default replication factor for this many voting nodes. Four nodes get three
 * replicas, because a fourth would tolerate no additional failure. */
static inline uint32_t map_copies_default(uint32_t nodes_count)
{
    return nodes_count >= 5 ? 5 : nodes_count >= 3 ? 3 : nodes_count;
}

/* The replication factor that the cluster should have with this many voting nodes. */
static inline uint32_t map_copies_for(const struct map *m, uint32_t nodes_count)
{
    return m->copies_min == 0 ? m->copies
                              : KV_MAX(m->copies_min, map_copies_default(nodes_count));
}

/* The node that holds a replica of the group, 0 when none does; and the reverse. */
uint32_t map_node_of_replica(const struct map_group *g, raft_id replica);
raft_id map_replica_on_node(const struct map_group *g, uint32_t node);

/* The same, but readers have one of each group. */
raft_id map_replica_wanted(const struct map *m, const struct map_group *g,
                           uint32_t node);
/* Does any group want a replica on the node? */
bool map_node_has_replicas(const struct map *m, uint32_t node);

/* The node that the replica of `meta` is on, 0 when none is. */
uint32_t map_node_of_meta(const struct map *m, raft_id replica);

#endif
