/* server/cluster/change_internal.h - what the files of change.h share. Private to them.
 *
 *   change.c        the request; what holds for the whole cluster
 *   change_node.c   nodes are replaced, added, removed
 *   change_note.c   notes of backups; the cluster is closed for a restore
 *   change_checks.c  which groups something is true of; what a change takes
 *
 * Threads:  loop thread.
 */
#ifndef KV_SERVER_CLUSTER_CHANGE_INTERNAL_H
#define KV_SERVER_CLUSTER_CHANGE_INTERNAL_H

#include "server/cluster/change.h"

enum answer {
    REFUSED, /* The request was answered. */
    NOTHING, /* It is so already. */
    CHANGED,
};

enum {
    CHANGE_LIST_BYTES = 64,
    CHANGE_NAMES_BYTES = CHANGE_LIST_BYTES + 16, /* Of groups. */
    /* What a guess of the time goes by: an idle copy in tests/bench/README.md. */
    CHANGE_BYTES_PER_MS = 35 * 1000,
};

/* A request while it is worked out. */
struct asked {
    struct node *n;
    struct request *req;
    struct map *m; /* The next map; at first the node's. */
    struct change *out;
};

/* What going from the node's map to the next one takes. */
struct cost {
    uint32_t replicas; /* That are made anew, */
    uint32_t total;    /* of so many. */
    uint64_t bytes;
    uint32_t leaders; /* That have to hand over. */
    uint32_t nodes_count;
    char nodes[CHANGE_LIST_BYTES]; /* That get replicas. */
};

/* ---- change_node.c ---- */

enum answer change_ask_replace(const struct asked *a);
enum answer change_ask_add(const struct asked *a);
enum answer change_ask_remove(const struct asked *a);

/* ---- change_note.c ---- */

enum answer change_ask_note(const struct asked *a);
enum answer change_ask_closed(const struct asked *a);

/* ---- change_checks.c ---- */

/* Refuses the request; says what was done. */
enum answer change_refuse(const struct asked *a, const char *format, ...)
    KV_PRINTF(2, 3);
enum answer change_tell(const struct asked *a, enum answer answer, const char *format,
                        ...) KV_PRINTF(3, 4);

/* Appends to a text of CHANGE_LIST_BYTES; one that is full ends with "...". */
void change_list_add(char *list, const char *between, uint32_t number);

/* False: the cluster's level is too low, and the request was refused. */
bool change_has_level(const struct asked *a, uint32_t level, const char *what);
/* Nodes that may hold voters. */
uint32_t change_holders(const struct map *m);
bool change_is_here(const struct node *n, uint32_t node);
/* The nodes of the next map that are down, as the bit set of placement_change(). */
uint64_t change_down(const struct asked *a);

/* False: without this node's disk, or with 0 as things are, a group has no majority;
 * the request was refused. */
bool change_has_majorities(const struct asked *a, uint32_t without);
/* Names the groups with a W set by hand: "groups 1 to 8". node, if not 0: only those
 * whose writes need this one. Returns W of the first and its voters; 0: there is
 * none. */
uint32_t change_w_by_hand(const struct node *n, uint32_t node, uint32_t *out_voters,
                          char *out_names);

/* Also notes the bytes in the answer. */
struct cost change_cost(const struct asked *a);

#endif
