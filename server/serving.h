/* server/serving.h - the reasons for which a node does not serve.
 *
 * Each reason has one module that sets, describes and clears it. Several can be set at
 * once. Other code asks what they forbid, which the table in serving.c says. Whether
 * clients should be sent to the node also depends on its groups, disk and links; see
 * admin/readiness.h.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_SERVING_H
#define KV_SERVER_SERVING_H

#include <stdbool.h>
#include <stdint.h>

#include "common/base/check.h"

struct node;

enum serving_reason {
    SERVING_BOOTSTRAP,  /* It has no cluster id (cluster/bootstrap.c). */
    SERVING_MAP,        /* It has no cluster map (cluster/cluster_map.c). */
    SERVING_GENERATION, /* It is held until it has one (recovery/generation.c). */
    SERVING_REBUILD,    /* Its state is provisional (recovery/rebuild.c). */
    SERVING_DISPLACED,  /* Another cluster claims it (recovery/standalone.c). */
    SERVING_REASONS_COUNT,
};

/* What a reason can forbid. */
enum serving_activity {
    SERVING_RAFT = 1 << 0,    /* Voting, and acknowledging entries. */
    SERVING_GROUPS = 1 << 1,  /* Opening replicas. */
    SERVING_CLIENTS = 1 << 2, /* Taking requests, and showing clients its cluster. */
};

enum {
    SERVING_TEXT_BYTES = 768,
};

/* Only serving.c uses the members. A zeroed struct has no reason. */
struct serving {
    uint32_t forbidden; /* The activities that any of the reasons forbids. */
    bool is_set[SERVING_REASONS_COUNT];
    char texts[SERVING_REASONS_COUNT][SERVING_TEXT_BYTES];
};

/* ---- for the module that owns the reason ---- */

/* Sets the reason. If it is set already, it keeps its description. */
void serving_reason_set(struct node *n, enum serving_reason reason);
/* Clears the reason and its description. */
void serving_reason_clear(struct node *n, enum serving_reason reason);
/* Replaces the description, which has the form "CONDITION; REMEDY". */
void serving_reason_describe(struct node *n, enum serving_reason reason,
                             const char *format, ...) KV_PRINTF(3, 4);
/* Returns the description, or "". It is valid until the reason next changes. */
const char *serving_reason_text(const struct node *n, enum serving_reason reason);

/* ---- for all ---- */

bool serving_waits_for(const struct node *n, enum serving_reason reason);
bool serving_forbids(const struct node *n, enum serving_activity activity);

/* Returns the description of the first reason, by precedence, that is set and has one,
 * or "". It is valid until a reason next changes. */
const char *serving_text(const struct node *n);
/* Returns the length of that text's first sentence; an error has no room for more. */
int serving_brief_bytes(const struct node *n);

#endif
