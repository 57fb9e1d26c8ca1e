/* jepsen/env/faults.h - what can be done to a cluster's links, disks, clocks and files.
 *
 * Every verb takes effect at once and lasts until it is taken back; fault_heal_all()
 * takes all of them back. What a verb did can be looked at from outside: by
 * fault_probe() through the real path, or by the counters of the disk layer.
 *
 * Threads:  any, the verbs take turns.
 */
#ifndef KV_JEPSEN_ENV_FAULTS_H
#define KV_JEPSEN_ENV_FAULTS_H

#include "jepsen/env/blocks.h"
#include "jepsen/env/cluster.h"

/* ---- links ---- */

/* Row and column of the clients in matrices of links; nodes have their own number. */
enum {
    FAULT_CLIENTS = 0,
    FAULT_ENDS_MAX = CLUSTER_NODES_MAX + 1,
    FAULT_PROBE_BYTES = 8, /* Of a probe's message. */
    FAULT_PROBE_LARGE_BYTES = 1450,
};

/* Who does not hear whom: bit S of from[D] is set when what S sends to D is lost
 * (netns) or held back (proxy: a stream loses nothing). Index and bit 0 are the
 * clients, I is node I: mind that these are no CLUSTER_BITs. */
struct fault_grudge {
    uint32_t from[FAULT_ENDS_MAX];
};

/* What a direction of a link does to what passes; all 0: nothing. */
struct fault_link {
    uint32_t delay_us;
    uint32_t jitter_us;        /* Uniform in delay +- jitter. */
    uint32_t loss_ppm;         /* proxy: a resend's time (200 ms) on top instead. */
    uint32_t duplicate_ppm;    /* netns only, as the next. */
    uint32_t reorder_ppm;      /* These overtake: they skip the delay. */
    uint64_t rate_bytes_per_s; /* 0: no limit. */
    uint32_t queue_us;         /* The backlog before a limited link; 0: a large one. */
    /* Larger packets are lost. proxy: a larger piece stalls its stream. 0: no limit. */
    uint32_t packet_bytes_max;
};

/* What a probe of a link saw. */
struct fault_probe {
    uint32_t sent;     /* Messages, 10 ms apart. */
    uint32_t received; /* Different ones that arrived. */
    uint32_t copies;   /* All that arrived, duplicates included. */
    uint32_t late;     /* Arrived behind one that was sent after them. */
    uint32_t min_us;   /* Time on the way; 0 when none arrived. */
    uint32_t median_us;
    uint32_t max_us;
};

/* Cuts exactly what the grudge says, heals all else. */
void fault_cut(struct cluster *c, const struct fault_grudge *g);

/* Shapes what `from` sends to `to` (FAULT_CLIENTS or a node's number). KV_EINVAL when
 * the environment cannot do it. */
KV_MUST_CHECK int fault_shape(struct cluster *c, uint32_t from, uint32_t to,
                              const struct fault_link *link);

/* Heals all cuts and shapes. */
void fault_heal_links(struct cluster *c);

/* Sends `count` (1 to 200) messages of its own from one end to the other, through the
 * same code path as everything else, and waits at most `wait_ms` behind the last. */
void fault_probe(struct cluster *c, uint32_t from, uint32_t to, uint32_t count,
                 uint32_t wait_ms, struct fault_probe *out);

/* Like fault_probe(), with messages that nearly fill a packet. */
void fault_probe_large(struct cluster *c, uint32_t from, uint32_t to, uint32_t count,
                       uint32_t wait_ms, struct fault_probe *out);

/* ---- processes ---- */

/* The node runs for `percent` (1 to 100) of each 50 ms. */
void fault_cpu(struct cluster *c, uint32_t node, uint32_t percent);

/* ---- disk layer (not with bare_disk; KV_EINVAL then) ---- */

struct fault_disk {
    uint32_t sync_delay_us;  /* Each fsync, fdatasync and synchronous write. */
    uint32_t write_delay_us; /* Each write. */
    bool full;    /* Nothing grows any more: ENOSPC. What is freed can be used. */
    bool failing; /* Each write and sync fails with EIO. */
    bool hung;    /* Each write and sync waits until this is taken back. */
    uint32_t lookup_delay_ms; /* Each getaddrinfo(). */
};

/* What the layer of one node has seen since it was opened; survives restarts. */
struct fault_disk_seen {
    uint64_t writes;
    uint64_t syncs;
    uint64_t refused; /* Writes, and questions for space, told that there is none. */
    uint64_t failed;  /* Failed with EIO. */
    uint64_t held;    /* Calls that `hung` or `lookup_delay_ms` delayed. */
    uint64_t fetches; /* Requests to read pages that the page cache lacked. */
    uint32_t sync_us_max; /* Longest sync since the last call. */
};

KV_MUST_CHECK int fault_disk(struct cluster *c, uint32_t node,
                             const struct fault_disk *d);
KV_MUST_CHECK int fault_disk_seen(struct cluster *c, uint32_t node,
                                  struct fault_disk_seen *out);

/* Returns the node's longest sync since the last call or fault_disk_seen(); 0 with
 * bare_disk. Never waits for another verb. */
uint32_t fault_sync_us_take(struct cluster *c, uint32_t node);

/* Keeps evicting the node's pages from the page cache, until the cluster is closed. */
KV_MUST_CHECK int fault_evict(struct cluster *c, uint32_t node);

/* Power failure: kills the nodes of the mask at once, then takes back what they wrote
 * and did not sync. Each piece of 512 bytes that was not synced is kept nevertheless
 * with a chance of keep_ppm: disks do not lose in order.
 * *out_lost_bytes (may be NULL): taken back, over all nodes. 0, KV_EINVAL, KV_EIO. */
KV_MUST_CHECK int fault_power(struct cluster *c, uint32_t mask, uint32_t keep_ppm,
                              uint64_t *out_lost_bytes);

/* ---- clock (part of the disk layer) ---- */

/* The node's wall clock shows the real one plus offset_ms; with strobe_ms != 0 that
 * offset comes and goes each strobe_ms. Monotonic time is not touched. */
KV_MUST_CHECK int fault_clock(struct cluster *c, uint32_t node, int64_t offset_ms,
                              uint32_t strobe_ms);

/* Makes the node read its wall clock, and gets the offset that the disk layer has
 * added. 0, KV_ECONNECT, or KV_EINVAL without that layer. */
KV_MUST_CHECK int fault_clock_offset(struct cluster *c, uint32_t node,
                                     int64_t *out_offset_ms);

/* ---- files of a node that is down ---- */

enum fault_damage {
    FAULT_BITFLIP,  /* One bit in each of `amount` random places that hold data. */
    FAULT_TRUNCATE, /* The last `amount` bytes are gone. */
    FAULT_COPY,     /* `amount` random pages are overwritten by others of the file. */
};

struct fault_damage_how {
    enum fault_damage kind;
    uint64_t amount;
    uint64_t seed; /* Of the places. */
};

/* Damages the largest file below the node's data folder (`which` 0), the second
 * largest (1) ... *out_file (CLUSTER_PATH_BYTES): its name.
 * KV_EINVAL: the node is up; KV_ENOTFOUND: no such file; KV_EIO. */
KV_MUST_CHECK int fault_damage(struct cluster *c, uint32_t node, uint32_t which,
                               const struct fault_damage_how *how, char *out_file);

/* Overwrites one block of a file of the node. 0, KV_EINVAL, KV_EIO. */
KV_MUST_CHECK int fault_block(struct cluster *c, uint32_t node,
                              const struct blocks *file, size_t number,
                              const uint8_t *bytes);

/* Copies the node's data folder aside, and back; one copy per node, the last one.
 * A node that is up is paused while it is copied. 0, KV_EIO, KV_ENOTFOUND. */
KV_MUST_CHECK int fault_save(struct cluster *c, uint32_t node);
KV_MUST_CHECK int fault_restore(struct cluster *c, uint32_t node);

/* Empties the data folder of a node that is down. */
KV_MUST_CHECK int fault_wipe(struct cluster *c, uint32_t node);

/* Runs kvd with `flag`, such as "--restored", on the data folder of a node that is
 * down; what it says goes to the node's log. 0, KV_EINVAL, KV_EIO. */
KV_MUST_CHECK int fault_offline(struct cluster *c, uint32_t node, const char *flag);

/* Puts a copy of `from`'s data folder in place of node's, which is down; shared: a
 * link to the very folder. 0, KV_EINVAL, KV_EIO. */
KV_MUST_CHECK int fault_clone(struct cluster *c, uint32_t from, uint32_t node,
                              bool shared);

/* ---- beside a node that is up ---- */

enum fault_twin {
    FAULT_TWIN_NONE,
    FAULT_TWIN_SAME,  /* Its flags list the cluster's other nodes. */
    FAULT_TWIN_MOVED, /* They list only addresses where no node is. */
};

/* Starts a second process as the node, on other ports and on the copy of fault_save(),
 * or kills it again. There is one at a time. Its output goes to DIR/nI/twin.log. */
KV_MUST_CHECK int fault_twin(struct cluster *c, uint32_t node, enum fault_twin twin);

enum {
    FAULT_ROW_HEAD_BYTES = 16, /* Before a value in the state's file. */
    FAULT_ROW_VALUE_BYTES = 32,
    FAULT_ROW_BYTES = FAULT_ROW_HEAD_BYTES + FAULT_ROW_VALUE_BYTES,
};

/* Looks for a value of FAULT_ROW_VALUE_BYTES in the node's state file, and copies its
 * row to `io_row`. With `overwrite`, replaces each copy of that row by `io_row`
 * instead. Returns false if the file does not have the value. */
bool fault_row(struct cluster *c, uint32_t node, const char *value, bool overwrite,
               uint8_t io_row[FAULT_ROW_BYTES]);

/* ---- all ---- */

/* Limits that no verb lifts, although a fault may tighten them. 0: no limit. */
struct fault_limits {
    uint32_t link_bytes_per_s; /* Of each direction between two nodes. */
    uint32_t link_queue_us;
    uint32_t link_node;        /* If not 0, only the links of this node are limited. */
    uint32_t disk_bytes_per_s; /* That each node writes. */
    uint32_t cpu_percent;      /* Of one core, for each node. */
};

/* Call it before any fault. KV_EINVAL when the environment cannot do it. */
KV_MUST_CHECK int fault_limit(struct cluster *c, const struct fault_limits *limits);

/* Heals links, disks, clocks and CPU, and lets paused nodes go. Starts nothing. */
void fault_heal_all(struct cluster *c);

#endif
