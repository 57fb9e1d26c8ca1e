/* client/watch_parts.h - what the files of the watches share. Private to them.
 *
 *   watch.c        one watch: begun again at any node; the user's calls
 *   watch_keep.c   which nodes may still keep what came behind its position
 *   watch_joint.c  a watch over groups of which no node has all
 *
 * Threads:  the loop's.
 */
#ifndef KV_CLIENT_WATCH_PARTS_H
#define KV_CLIENT_WATCH_PARTS_H

#include "client/client.h"

enum {
    WATCH_MAGIC = 0x6b767774,
};

enum watch_state {
    WATCH_WAITING,
    WATCH_ASKING,
    WATCH_OPEN,
    WATCH_PARKED, /* A part: it knows where it begins, and waits for the others. */
    WATCH_JOINT,  /* It has parts, and is in no list. */
};

struct kv_watch {
    uint32_t magic;
    struct kv_watch *prev, *next; /* Of the client. */
    struct kv_client *client;
    enum watch_state state;
    bool is_stopped; /* ASKING: freed when the answer is here. */
    bool is_over;    /* The user is being told; freed then. */
    uint64_t due_at; /* WAITING */
    uint32_t failures;
    struct kv_conn *conn;           /* OPEN: where it is. */
    struct kv_conn *avoid;          /* Has just ended it, or does not have its group. */
    struct kv_conn *prefer;         /* Has, as that one said; NULL: not known. */
    uint64_t id;                    /* OPEN: its number there. */
    uint32_t refused[KV_NODES_MAX]; /* Nodes that do not keep its position, by id. */
    uint32_t refused_count;         /* 0: none has said so. */
    uint32_t turn;                  /* Which of the others is asked next. */
    bool has_told;                  /* It has named the nodes. */
    struct kv_watch *joint;         /* Of which it is a part; NULL: of none. */
    uint32_t group;                 /* A part: what this group owns; else 0. */
    struct kv_watch **parts;        /* JOINT: [parts_count]; owned. */
    uint32_t parts_count;
    uint32_t placeless; /* JOINT: parts that do not know yet where they begin. */
    /* JOINT: of the map from which the parts were made. */
    uint64_t epoch, layout;
    uint32_t last_group; /* 0: never resharded, and nodes may not know `layout`. */
    bool is_checked;     /* JOINT: every group has accepted its position and layout. */
    uint32_t idle_ends;  /* A part: how often in a row it ended at the same position. */
    /* A part: the node to ask for its map before the next try; NULL: none. */
    struct kv_conn *map_from;
    bool was_rejected; /* A part: its last try ended with BAD_REQUEST. */
    bool coalesces;
    struct kv_watch_marks marks; /* A consistent watch is never joint. */
    struct buf pos;
    struct kv_watch_options options; /* key, end and pos point behind the struct. */
    uint8_t bytes[];
};

/* ---- watch.c ---- */

/* Makes one in the client's list that does nothing yet. 0 or KV_ENOMEM. */
KV_MUST_CHECK int kv_watch_new(struct kv_client *c,
                               const struct kv_watch_options *options,
                               struct kv_watch **out);
void kv_watch_free(struct kv_watch *w);
void kv_watch_unlink(struct kv_watch *w);
/* The deadline of each request that a watch makes. */
uint32_t kv_watch_ask_ms(const struct kv_client *c);
/* It is asked for, at once or after its failures. */
void kv_watch_wait(struct kv_watch *w);
/* It cannot go on: the user is told last of all. */
void kv_watch_fail(struct kv_watch *w, int error, const char *text);
/* Copies its position. 0, or KV_ENOMEM: the one before stays. */
KV_MUST_CHECK int kv_watch_pos(struct kv_watch *w, struct kv_bytes pos);
/* Its position, for a callback that may stop the watch: valid until the next result. */
struct kv_view kv_watch_pos_lent(struct kv_watch *w);
/* Tells the server that it may forget a watch, which is not wanted any more. */
void kv_watch_forget(struct kv_client *c, struct kv_conn *conn, uint64_t id);

/* ---- watch_keep.c ---- */

/* The node does not keep its position. False: that was known. */
bool kv_watch_refuse(struct kv_watch *w, uint32_t node);
/* How many nodes may still keep its position; 0: all have said no. *out_next: the one
 * to ask; NULL: none can be asked. names[CLIENT_CAUSE_MAX]: their names. */
uint32_t kv_watch_keepers(struct kv_watch *w, struct kv_conn **out_next, char *names);

/* ---- watch_joint.c ---- */

/* Fetches the map and goes on as a joint watch. For a part, all parts are replaced if
 * the groups or the layout have changed. */
void kv_watch_joint_ask(struct kv_watch *w);
/* Merges the position of a part into that of its joint watch. 0 or KV_ENOMEM. */
KV_MUST_CHECK int kv_watch_joint_merge(struct kv_watch *part);
/* What a part has to tell: its group's changes, with the position of all. */
void kv_watch_joint_tell(struct kv_watch *part, const struct kv_watch_batch *batch);
/* Ends all parts and frees it. */
void kv_watch_joint_stop(struct kv_watch *w);

#endif
