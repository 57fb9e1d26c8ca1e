/* tests/lib/disaster_fixture.h - a cluster whose data directories were damaged in a
 * described way, and the advice that its nodes then give.
 *
 * Each group has one key. It is "old" when the copies are taken, and "new" when all
 * nodes fail, unless lagging nodes have left the group without a quorum.
 *
 * Sets of nodes have one bit for each node id.
 *
 * Threads:  one. */
#ifndef KV_TESTS_LIB_DISASTER_FIXTURE_H
#define KV_TESTS_LIB_DISASTER_FIXTURE_H

#include "tests/lib/node_admin_fixture.h"

enum {
    DISASTER_NODES_MAX = 5,
    DISASTER_GROUPS_MAX = 3,
    DISASTER_VOTERS_MAX = 2 * 2 * DISASTER_NODES_MAX, /* They are recorded twice. */
};

/* What happens to the members. Only the last node is replaced or removed. */
enum disaster_change {
    CHANGE_NONE,
    CHANGE_GROWN,           /* Node 1 began alone. */
    CHANGE_REPLACING,       /* A disk is lost, and its replacement has not started. */
    CHANGE_LATER_REPLACING, /* From here on, the copies predate the change. */
    CHANGE_LATER_REPLACED,
    CHANGE_LATER_REMOVING, /* The nodes fail after the first group has followed. */
};

struct disaster_shape {
    const char *name;
    uint32_t nodes, replicas, groups;
    enum disaster_change change;
};

enum disaster_dir {
    DIR_INTACT,
    DIR_OLDER,    /* A copy. */
    DIR_ABSENT,   /* Intact, but its node does not start. */
    DIR_EMPTY,    /* Its node starts with its old flags. */
    DIR_LAGGING,  /* Intact, but its node was down during the new writes. */
    DIR_MOVED,    /* A copy that has everything. */
    DIR_REVERTED, /* An undetectable copy that has already run, with others like it. */
    DIRS_COUNT,
};

enum {
    COMMAND_RESTORED = 1,
    COMMAND_TRUSTED = 2,
};

struct disaster_plan {
    const struct disaster_shape *shape;
    bool has_restart; /* After the copies, so that the new writes have later terms. */
    struct {
        enum disaster_dir dir;
        uint32_t commands; /* Run before the first start, without any advice. */
    } nodes[DISASTER_NODES_MAX + 1];
};

/* The state in which the nodes failed. */
struct disaster {
    const struct disaster_plan *plan;
    struct net *net;
    struct disaster_group {
        char key[8];
        uint32_t holders;    /* The nodes that had "new"; 0 if it was not written. */
        uint32_t replicas;   /* The nodes that had a replica. */
        uint64_t rev, token; /* The highest that a client has seen. */
        /* Each set of voters that a replica had; a joint configuration gives two. */
        struct disaster_voters {
            uint32_t nodes;
            uint32_t count; /* It includes lost disks. */
        } voters[DISASTER_VOTERS_MAX];
        uint32_t voters_count;
    } groups[DISASTER_GROUPS_MAX + 1];
};

/* Runs the history, and starts all nodes but the absent ones. Free d->net. */
void disaster_begin(struct disaster *d, const struct disaster_plan *plan);
/* Returns the nodes that have this kind of directory. */
uint32_t disaster_nodes(const struct disaster_plan *plan, enum disaster_dir dir);
/* Stops the node, runs the commands, and starts it. */
void disaster_restart(struct disaster *d, uint32_t id, uint32_t commands);
/* Writes the key, and takes and releases its lock. Returns false on an error. */
bool disaster_write(struct disaster *d, uint32_t group, const char *value,
                    uint64_t *out_rev, uint64_t *out_token);

/* ---- disaster_fixture_advice.c: the only place that knows the messages ---- */

struct disaster_advice {
    uint32_t commands,
        nodes; /* The first command that is offered, and where to run it. */
    uint32_t stay, given_up; /* What it promises about these nodes' writes. */
    uint32_t undetermined;   /* It says that it promises nothing about theirs. */
    uint32_t later;          /* The nodes that are said to have later data. */
    bool names_rescue;       /* Or a backup. */
    char text[1024];         /* The message with that command, or else the first. */
};

/* Reads why the nodes wait, and then the findings of `kvctl check` at each node. */
void disaster_advice_read(struct disaster *d, struct disaster_advice *out);
/* Returns true if the node has exited, and says how to admit an empty directory. */
bool disaster_is_refused(const struct disaster *d, uint32_t id);

#endif
