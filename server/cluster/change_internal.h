/* server/cluster/change_internal.h - declarations shared by the implementation of
 * change.h.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_CLUSTER_CHANGE_INTERNAL_H
#define KV_SERVER_CLUSTER_CHANGE_INTERNAL_H

#include "server/cluster/change.h"

enum answer {
    REFUSED, /* The request was completed with an error. */
    NOTHING, /* The map is already as requested. */
    CHANGED,
};

enum {
    CHANGE_LIST_BYTES = 64,
    CHANGE_NAMES_BYTES = CHANGE_LIST_BYTES + 16, /* For a list of groups. */
    /* Copy rate for time estimates, as measured on an idle cluster. */
    CHANGE_BYTES_PER_MS = 35 * 1000,
};

/* A request that is being validated. */
struct asked {
    struct node *n;
    struct request *req;
    struct map *m; /* The next map; initially a copy of the node's. */
    struct change *out;
};

/* The work needed to get from the node's map to the next one. */
struct cost {
    uint32_t replicas; /* To be created. */
    uint32_t total;    /* Replicas in the current map. */
    uint64_t bytes;
    uint32_t leaders; /* Leadership transfers. */
    uint32_t nodes_count;
    char nodes[CHANGE_LIST_BYTES]; /* Nodes that receive replicas. */
};

/* ---- change_node.c ---- */

enum answer change_ask_replace(const struct asked *a);
enum answer change_ask_add(const struct asked *a);
enum answer change_ask_remove(const struct asked *a);
enum answer change_ask_drain(const struct asked *a);

/* ---- change_note.c ---- */

enum answer change_ask_note(const struct asked *a);
enum answer change_ask_closed(const struct asked *a);

/* ---- change_groups.c ---- */

enum answer change_ask_groups(const struct asked *a);
enum answer change_ask_cancel_groups(const struct asked *a);
enum answer change_ask_move_report(const struct asked *a);

/* ---- change_checks.c ---- */

/* Names a bit set of groups in CHANGE_NAMES_BYTES, as in "groups 1 to 8". Returns their
 * number. */
uint32_t change_groups_name(const uint64_t *groups, char *out);

/* change_refuse() completes the request with KV_EBADREQUEST and returns REFUSED.
 * change_describe() sets the message for the operator and returns `answer`. */
enum answer change_refuse(const struct asked *a, const char *format, ...)
    KV_PRINTF(2, 3);
enum answer change_describe(const struct asked *a, enum answer answer,
                            const char *format, ...) KV_PRINTF(3, 4);

/* Appends to a list of CHANGE_LIST_BYTES bytes. A full list ends with "...". */
void change_list_add(char *list, const char *between, uint32_t number);

/* Counts the nodes that may hold voters. */
uint32_t change_holders(const struct map *m);
bool change_is_here(const struct node *n, uint32_t node);
/* The nodes of the next map that are down, as the bit set of placement_change(). */
uint64_t change_down(const struct asked *a);

/* Refuses the request and returns false if a group that has node `without` as a voter
 * would lack a majority without it. */
bool change_has_majorities(const struct asked *a, uint32_t without);
/* Finds the groups whose W exceeds the majority; if `node` is not 0, only those whose
 * writes need that node. Names them in `out_names`, as in "groups 1 to 8". Returns the
 * first group's W and number of voters, or 0 if there is no such group. */
uint32_t change_explicit_w(const struct node *n, uint32_t node, uint32_t *out_voters,
                           char *out_names);

/* Also stores the replica count and the bytes in the response. */
struct cost change_cost(const struct asked *a);

#endif
