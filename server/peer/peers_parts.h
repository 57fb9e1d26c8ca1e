/* server/peer/peers_parts.h - what the files of peers share: links and peers.
 *
 * Threads:  loop thread.
 */
#ifndef KV_SERVER_PEER_PEERS_PARTS_H
#define KV_SERVER_PEER_PEERS_PARTS_H

#include "common/util/idmap.h"
#include "rpc/admin/diagnostics.h"
#include "rpc/peer/peer_ping.h"
#include "rpc/peer/peer_tunnel.h"
#include "server/peer/holddown.h"
#include "server/peer/link_rule.h"
#include "server/peer/peers.h"

enum {
    PEERS_MAGIC_LINK = 0x4c494e4b,
    PEERS_LINKS_MAX = 256,        /* Strangers included. */
    PEERS_STRANGERS_MAX = 64,     /* Links that have not said who they are. */
    PEERS_TUNNELS_MAX = 56,       /* Carried here: two for each pair of eight nodes. */
    PEERS_HELLO_BYTES_MAX = 2048, /* Of a frame of a stranger. */
    PEERS_MAP_BYTES_MAX =
        PEERS_HELLO_BYTES_MAX + 1024 * 1024, /* Where a map may come. */
    PEERS_HELLO_MS_MAX = 2000,               /* For HELLO. */
    PEERS_DIAL_MS_MIN = 500,                 /* For a dial, or two election timeouts. */
    PEERS_SILENT_MS_MAX = 5000, /* A link without a byte for so long is dead. */
    PEERS_QUIET_MS_MAX = 1500,  /* STATE comes each second: no request goes to one
                                  * that missed it. */
    PEERS_TWIN_MS_MAX = 3000,   /* A link heard of within this is alive. */
    PEERS_REFUSED_MS = 1000,    /* Time for a refusal to be read. */
    PEERS_BLANK_MS = 5000,      /* An empty folder that was heard within this waits. */
    PEERS_STATE_MS = 1000,      /* Between STATE frames. */
    PEERS_LOOK_MS = 100,        /* Between looks at silent links. */
    PEERS_TRIPS = 4,            /* Round trips of which the shortest counts. */
    PEERS_PROBE_PAUSE_MS_MIN = 5, /* Before a probe is repeated. */
    PEERS_BACKOFF_MS_MIN = 20,
    PEERS_BACKOFF_MS_MAX = 250,
    PEERS_YIELD_MS = 375,      /* The head start of the higher id in dialing, */
    PEERS_CROSSED_MS = 2000,   /* and after two dials have crossed. */
    PEERS_FOREIGN_MS = 10000,  /* How long a foreign node or a twin is reported. */
    PEERS_RELOG_MS = 600000,   /* Until the refusal of a non-member is logged again. */
    PEERS_RECONNECT_MS = 2000, /* A dial refused so soon after a loss: it died. */
};

/* Flags of frames, by kind. HELLO: */
enum {
    PEERS_FLAG_STORED = 0x0001,  /* The receiver's incarnation is stored here. */
    PEERS_FLAG_REFUSED = 0x0002, /* The receiver is refused; why: bits 8 to 15. */
    PEERS_FLAG_ASK = 0x0004,     /* Answer with a HELLO that says whether STORED. */
    /* The sender was added and wants to join: instead of an epoch it says its secret.
     * */
    PEERS_FLAG_JOIN = 0x0008,
    PEERS_FLAG_FORMED = 0x0010, /* The sender's cluster id is stored, for ever. */
    /* It can give a new cluster an id of its own, and its nonce begins with the number
     * of its start (rollback_detect_nonce()). */
    PEERS_FLAG_OWN_ID = 0x0020,
    PEERS_FLAG_OLDER = 0x0040,    /* The receiver's data folder was further before. */
    PEERS_FLAG_ROLLBACK = 0x0080, /* The sender knows that, and has stored it. */
    /* The sender has no --replicas. Never set with PEERS_FLAG_REFUSED, whose reason
     * uses the same bit. */
    PEERS_FLAG_AUTO_REPLICAS = 0x0100,
    /* The sender's enum rollback_claim. Never set with PEERS_FLAG_REFUSED either. */
    PEERS_FLAG_SUSPECTED = 0x0200,
    PEERS_FLAG_CERTAIN = 0x0400,
    PEERS_FLAG_GENERATION = 0x0800, /* generation_is_in_use(); as the two above. */
    PEERS_FLAG_INDIRECT = 0x1000,   /* It came through a tunnel; as the three above. */
    /* Settings of the sender; never set with PEERS_FLAG_REFUSED either. */
    PEERS_FLAG_ALONE = 0x2000,   /* standalone_would_bootstrap(). */
    PEERS_FLAG_RESTORE = 0x4000, /* --initial-cluster-state restore */
    /* STATE: */
    PEERS_FLAG_PREV = 0x0001,   /* A watch there wants values before. */
    PEERS_FLAG_TLS = 0x0002,    /* The sender runs with --tls, */
    PEERS_FLAG_LOCKED = 0x0004, /* and without --insecure. */
    /* STATE: its last item is of no group; `applied` is the revision of the users. */
    PEERS_FLAG_USERS = 0x0008,
    PEERS_FLAG_LEAD = 0x0010,      /* STATE: balance_wants_to_lead(). */
    PEERS_FLAG_STUCK = 0x0020,     /* STATE: disk_stuck_ms() has passed. */
    PEERS_FLAG_TUNNELS = 0x0040,   /* STATE: paths_are_enabled(). */
    PEERS_FLAG_SPREAD = 0x0080,    /* STATE: colocation_asks_to_spread(). */
    PEERS_FLAG_SPREADING = 0x0100, /* STATE: colocation_is_spreading(). */
    PEERS_FLAG_UNREAD = 0x0200,    /* STATE: peers.is_unread. */
    /* PING: some node's heartbeats wait behind its data in the network. */
    PEERS_FLAG_QUEUED = 0x0001,
    /* Bits 1 to 5 hold the width in bits of its impaired_shared_bytes_per_s(). */
    PEERS_PING_SHARED_SHIFT = 1,
    PEERS_PING_SHARED_MASK = 31,
    /* Bits 8 to 15 hold the sender's disk_latency_ms(), in steps of 10 ms. */
    PEERS_PING_DISK_SHIFT = 8,
    PEERS_PING_DISK_STEP_MS = 10,
    /* FORWARD: */
    PEERS_FLAG_PART = 0x8000, /* Part of a range; the group: the other bits. */
};

/* X(name, text). A HELLO carries only the number, so the order must not change. Both
 * nodes display the text. */
#define PEERS_REFUSAL_MAP(X)                                                           \
    X(REFUSAL_NONE, "")                                                                \
    X(REFUSAL_CLUSTER,                                                                 \
      "the clusters differ; compare --initial-cluster, --groups and --replicas")       \
    X(REFUSAL_WRONG_NODE,                                                              \
      "another node answers at the address; compare --initial-cluster and --id")       \
    X(REFUSAL_STRANGER, "the rejected node is not a member of the cluster")            \
    X(REFUSAL_INCARNATION, "the rejected node's data directory was lost or replaced")  \
    X(REFUSAL_TWIN, "two processes are running with the same --id")                    \
    X(REFUSAL_LEVEL, "the rejected node's kvd is too old for the cluster; upgrade it") \
    X(REFUSAL_CERTIFICATE, "the rejected node uses the certificate of another node")   \
    X(REFUSAL_CUT,                                                                     \
      "the rejected node's certificate was revoked; run: kvctl cert node")             \
    X(REFUSAL_GENERATION,                                                              \
      "a restore or rescue has left out one of the two nodes; see docs/recovery.md")   \
    /* Never sent: the old node is told REFUSAL_LEVEL, which it knows. */              \
    X(REFUSAL_OUTDATED, ("the rejected node " DIAG_OUTDATED))

enum peers_refusal {
#define PEERS_REFUSAL_ENUM(name, text) name,
    PEERS_REFUSAL_MAP(PEERS_REFUSAL_ENUM)
#undef PEERS_REFUSAL_ENUM
    REFUSALS_COUNT,
};

enum link_state {
    LINK_DIALING, /* link_dial() was called. */
    LINK_HELLO,   /* Connected; waits for the other's HELLO. */
    LINK_UP,      /* HELLO was right. */
    LINK_REFUSED, /* It was told why; closed soon. */
    LINK_PROBE,   /* Only to see whether somebody listens there. */
    LINK_CONTROL, /* A control link that is in use (peers_ping.c). */
    LINK_TUNNEL,  /* Waits until the intermediate node has reached the far end. */
    LINK_LEG,     /* Half of a tunnel that this node carries (peers_tunnel.c). */
};

struct peer;
struct peer_test;

struct link {
    uint32_t magic;
    enum link_state state;
    uint64_t id;
    struct peer *peer; /* NULL: a stranger. */
    bool dialed;
    struct node_address address; /* That was dialed; id 0: a contact of --join. */
    char source[sizeof((struct env_from *)0)->address]; /* Of the other end, or "". */
    bool told_stored;    /* A HELLO with STORED went out. */
    uint16_t told_claim; /* The flag of this node's claim in its last HELLO. */
    bool awaits_map; /* The other end has a newer map, and sends it before all else. */
    bool awaits_report; /* A GENERATION frame may come. */
    uint32_t reporter;  /* The node that has sent it. */
    bool is_compared;   /* That frame has allowed the link. */
    bool is_cut; /* Since it was opened: nothing of it counts, and it is closed soon. */
    struct tls_name proven; /* By its certificate; TLS_NOBODY: a plain link. */
    uint64_t begin_ms;      /* Of its state. */
    uint64_t heard_ms;      /* Last byte. */
    struct buf in;          /* A frame that did not arrive whole. */

    uint64_t received_bytes;       /* Since the last look. */
    uint32_t packets, retransmits; /* Of env_link_stats, as last read. */
    struct peer_test *test;        /* Gets the result if `is_test`; or NULL. */

    /* Of a control link: until when a forward of this node may depend on it. */
    uint64_t forwards_until_ms;

    bool is_denied;     /* It has ended in a refusal, by HELLO or by TLS. */
    bool is_test;       /* It only tests the direct path (peers_test.c). */
    bool is_indirect;   /* It passes through a third node, */
    uint32_t via, turn; /* which is known if this node called tunnel_dial(). */
    bool awaits_tunnel; /* So far it leads only to `via`. */
    struct link *mate;  /* The other leg of a carried tunnel, or NULL. */
    uint32_t discards;  /* The partitioned node whose bytes it has lost, or 0. */
};

/* The choice between the direct path to a peer and a tunnel (peers_path.c). */
struct peer_path {
    struct link *attempt; /* On another path than the current link; NULL: none. */
    uint64_t heard_ms;    /* On the main link or the control link, at the last look. */
    uint64_t gap_ms;      /* When the peer was last found silent or without a link. */
    bool was_indirect;    /* Its latest link, */
    uint64_t link_ms;     /* and when that came up. */
    uint32_t brief_links; /* Consecutive direct links before it that soon ended. */

    uint64_t ask_ms;           /* When to take the best offer, or ask again. */
    uint64_t refused_until_ms; /* No tunnel is tried before then. */
    uint64_t offered_ms;       /* The first offer since the last attempt; 0: none. */
    uint64_t offer_cost;
    uint32_t offer;    /* The node with the best offer since the last request, or 0. */
    uint32_t failures; /* Of tunnels, since the last link. */

    uint64_t test_ms;         /* When to test the direct path again. */
    uint32_t tests;           /* Consecutive successes. */
    uint32_t turn;            /* Selects the address that is tested. */
    struct holddown back;     /* The earliest return to the direct path, */
    uint64_t needed_until_ms; /* unless another pair needs it for a tunnel. */

    uint64_t silent_nonce;   /* Of the peer's process while it is silent; else 0. */
    struct holddown silence; /* Runs from the end of that silence. */
};

/* The measurement of the main link (peers_probe.c). */
struct peer_probes {
    uint64_t count; /* Of probes; the last one is described here. */
    bool is_out;    /* It is unanswered. */
    uint64_t sent_ms;
    uint32_t sent_stalled_ms; /* Of both ends until then. */
    uint32_t delay_ms;
    uint64_t replied_ms; /* When any PING was last answered. */

    struct peer_ping_counters own, reported;
    bool has_reported;
    uint32_t peer_stalled_ms; /* Wraps around. */
    uint64_t packets_total, retransmits_total;

    uint64_t queued_bytes;      /* At the last look, */
    uint64_t flushed_bytes;     /* and added since. */
    uint64_t second_ms;         /* When the current second began. */
    uint32_t second_stalled_ms; /* Of both ends until then. */
    uint64_t narrow_until_ms;   /* See probe_is_narrow(). */
    bool had_room;              /* At some look since then, the queue was short. */
    bool had_snapshot;          /* A chunk was sent or received since then. */
    uint64_t second_in_bytes, second_out_bytes;
    uint64_t second_peak_bytes; /* Between two looks. */
    struct link_second second;
    struct link_history history; /* Of the direct path. */
    uint32_t load_bytes_per_s;   /* A moving average, on either path. */
};

enum peer_test_result {
    PEER_TEST_FAILED,
    PEER_TEST_PASSED,
    PEER_TEST_UNCLEAR, /* It was only a little late, or a process may have stalled. */
};

/* A test with a time limit (peers_test.c). */
struct peer_test {
    struct link *link; /* NULL after its end. */
    struct link_burst burst;
    bool forbids_loss;
    bool has_echo;
    uint32_t failure_ms; /* It fails after this time; at least burst.limit_ms. */
    uint32_t stalled_ms; /* probe_both_stalled_ms() at the dial, then at the burst. */
    enum peer_test_result result;
};

enum peer_test_purpose {
    PEER_TEST_IDLE,
    PEER_TEST_REFERENCE, /* The link has had bad seconds, so another one is tested, */
    PEER_TEST_COMPARE,   /* and then both at the same time. */
    PEER_TEST_CONFIRM,   /* Another node reports its own link to this peer. */
    PEER_TEST_RECHECK,   /* Either end finds the link impaired. */
};

struct node_impairment {
    bool is_impaired;
    uint64_t settled_ms; /* Until then, its impaired links get no tunnels. */
};

/* The judgment of a peer and of the direct path to it (peers_impaired.c). */
struct peer_impairment {
    bool is_impaired;             /* This node finds the path impaired, */
    bool is_reported;             /* or the peer does. */
    uint32_t delay_ms, loss;      /* See struct peers_quality. */
    uint64_t healthy_ms;          /* When neither did. */
    struct link_demand demand;    /* From this link's own last bad seconds. */
    uint32_t carried_bytes_per_s; /* In those seconds. */
    bool has_failed_test;  /* Its latest one, while either end finds it impaired. */
    uint64_t recheck_ms;   /* When the next one is due. */
    struct holddown hold;  /* The link does not recover before its end, */
    struct holddown retry; /* and its rate is not tested before this one's end. */
    enum peer_test_purpose purpose;
    struct peer_test test, reference_test;
    uint32_t count;            /* Consecutive failed confirmations. */
    uint64_t refuted_until_ms; /* No confirmation is needed before then. */

    uint64_t reported_until_ms; /* The peer's impaired links count until then. */
    uint32_t reported_count;
    struct peer_ping_link reported[PEER_PING_LINKS_MAX];
    struct node_impairment node;
};

/* Output for one link in this turn. */
struct peer_output {
    struct buf msgs; /* Raft messages without their array's head. */
    uint32_t msgs_count, entries_count;
    struct buf frames;
};

/* The forwards of the peer's process that one of its links has delivered. */
struct peer_forwards_seen {
    uint64_t top;  /* The highest id. */
    uint64_t bits; /* Bit i: id top - i was seen. */
};

struct peer {
    uint32_t node;
    bool dials;        /* Its id is lower, so this node dials first. */
    struct link *link; /* DIALING, HELLO or UP; NULL: none. */
    uint64_t dial_ms;  /* Without a link: when to dial. */
    uint64_t yield_ms; /* Unless `dials`: this node leaves it to the peer until then. */
    uint32_t backoff_ms;
    uint32_t failures; /* Of dials, since its last link. */
    uint64_t lost_ms;  /* When its link was lost; 0 since then nothing is to be told. */
    uint64_t probe_ms; /* When to repeat a probe; 0: never. */
    uint64_t up_since_ms; /* 0: down. */
    uint64_t heard_ms;    /* Over a link that was up, at the last look. */
    bool was_met;
    bool is_port_closed;     /* The last direct dial was refused. */
    bool is_gone;            /* It leaves this table. */
    bool is_confirmed;       /* It has stored our incarnation. */
    bool has_fixed_replicas; /* Its last HELLO lacked PEERS_FLAG_AUTO_REPLICAS. */
    bool bootstraps_alone;   /* PEERS_FLAG_ALONE */
    bool awaits_restore;     /* PEERS_FLAG_RESTORE */
    uint64_t nonce;          /* Of its process, as last seen; 0 never. */
    uint64_t incarnation;
    struct peer_hello hello;
    enum peers_refusal trouble;
    char outdated[sizeof "node 4294967295 " DIAG_OUTDATED]; /* REFUSAL_OUTDATED */
    uint64_t tls_failed_until_ms; /* A rejected handshake is reported until then. */
    bool has_told_auth;           /* Since our start. */
    enum rpc_auth_state auth;
    bool wants_to_lead;  /* PEERS_FLAG_LEAD */
    bool asks_to_spread; /* PEERS_FLAG_SPREAD */
    bool is_spreading;   /* PEERS_FLAG_SPREADING */
    bool is_unread;      /* PEERS_FLAG_UNREAD */
    bool is_stuck;       /* PEERS_FLAG_STUCK */
    bool allows_tunnels; /* PEERS_FLAG_TUNNELS */
    struct peer_path path;
    struct peer_probes probes;
    struct peer_impairment impairment;
    uint32_t window_bytes; /* At most PEERS_WINDOW_BYTES. */
    uint64_t sent_bytes;   /* In the latest PEERS_LOOK_MS. */
    /* Writes that were forwarded over a full link since forward_share_ms. */
    uint32_t forward_share_bytes;
    uint64_t forward_share_ms;
    uint64_t overloaded_until_ms; /* It has refused a forwarded write. */
    uint64_t forward_large_ms; /* When the next larger one may be forwarded over it. */

    /* The last process that was refused because another one runs as this node. */
    uint64_t twin_nonce;
    uint64_t twin_until_ms;       /* It is reported until then. */
    struct peer_hello twin_hello; /* `host` is the source address, if that is known. */

    /* An empty data folder in place of this node's, as it was heard of last. */
    uint64_t blank;    /* Its incarnation; 0: none. */
    uint64_t blank_ms; /* When. */
    uint64_t secret;   /* That it said; 0: none. */
    struct peer_hello blank_hello;

    /* These end with `link`; see peers_ping.c. */
    struct link *control; /* DIALING, HELLO or CONTROL; NULL: none. */
    struct peer_trips {
        uint64_t sent_us; /* Of the unanswered PING; 0: none. */
        uint64_t next_ms; /* When the next one is due. */
        uint32_t us[PEERS_TRIPS], count;
        uint32_t distance_ms; /* The round trip; an overload cannot raise it. */
        bool has_answered;    /* Since the main link came up. */
    } trips;
    struct peer_overtaken {
        uint64_t raft_ms;   /* When the control link last delivered a Raft message. */
        uint64_t bytes;     /* That the main link has delivered since. */
        uint64_t repeat_ms; /* The nodes are told no earlier; 0: no suspicion. */
    } overtaken;
    /* As its PINGs report them. The rate is rounded up to a power of two. */
    uint32_t disk_latency_ms;
    uint64_t shared_bytes_per_s;
    uint64_t time_ask_ms; /* When the next TIME request is due. */

    /* Out, this turn. */
    struct peer_output out, control_out;
    uint64_t out_forward_first; /* Lowest id of a forward in `out`; 0 none. */
    bool state_due;             /* It needs a whole STATE. */

    /* Forwards in: none is carried out twice, whatever the network does. */
    struct peer_forwards_seen forwards_seen, control_forwards_seen;
};

struct peers {
    struct peer peers[STORE_NODES_MAX];
    uint32_t count;
    struct idmap links;
    uint32_t strangers;
    struct rpc_decoder decoder;
    struct arena arena;     /* Of the frame at hand. */
    struct arena arena_out; /* Of the frame being written. */
    uint64_t fetch_id;      /* Of the last FETCH_ENTRY. */
    uint64_t state_ms;      /* When the next STATE is due. */
    /* No client has lately read or watched a replica that follows on this node. */
    bool is_unread;
    uint64_t notices_ms;      /* See peers_notices_ms(). */
    uint64_t look_ms;         /* When links are looked at. */
    uint64_t probed_ms;       /* When that was last done. */
    bool was_stalled;         /* That look was very late. */
    uint64_t paths_looked_ms; /* When paths_look() last ended. */
    struct node_impairment own_impairment;
    bool knows_impaired_links;
    uint64_t saturated_until_ms; /* See peers_saturated(). */
    uint32_t long_timeout_ms;    /* The least election timeout after late heartbeats, */
    uint64_t long_until_ms;      /* and until when it counts. */
    uint32_t asked;     /* Counts through the nodes that are asked for a newer map. */
    uint32_t contacted; /* The same through the addresses of --join. */
    uint64_t changed[NODE_GROUP_WORDS]; /* Groups to tell about. */
    bool any_changed;
    bool has_contacts; /* There is somebody to dial, though no node is known. */
    struct peers_foreign_node {
        uint32_t node;
        uint64_t until_ms;
    } foreign[PEERS_FOREIGN_MAX]; /* See peers_foreign(). */
    struct peers_refused_node {
        uint32_t node;
        enum peers_refusal reason;
        uint64_t until_ms;
    } refused[KV_NODES_MAX]; /* Non-members whose refusal was logged, by id. */
    struct node_partition partition;
    struct peers_stats stats;
};

/* ---- peers.c ---- */

struct peer *peers_find(struct peers *ps, uint32_t node);
/* The head of a frame to this node. */
struct peer_head peers_head(const struct node *n, uint32_t to, enum peer_kind kind);
/* Its process has died: a hint for every group that it has a replica of. */
void peers_tell_down(struct node *n, struct peer *p);
/* Its UP link is lost: so is what was to be sent, and what was under way. */
void peers_cut(struct node *n, struct peer *p);

/* ---- peers_link.c ---- */

/* Dials `a` for a peer, with TLS as configured unless `is_plain`. Returns the DIALING
 * link, or NULL if `a` is NULL or there is no room. */
struct link *link_connect(struct node *n, struct peer *p, const struct node_address *a,
                          bool is_plain);
void link_dial(struct node *n, struct peer *p, bool probe);
/* Dials the path of the peer's link a second time, for p->control. */
void link_dial_control(struct node *n, struct peer *p);
/* Asks another node for the map and the addresses that it knows, if this node has no
 * map or cannot reach a member. */
void link_contact(struct node *n);
/* Ends the frame that begins at `mark`, sends it at once, and closes `b`. Returns true
 * if it was sent. */
bool link_frame_send(struct node *n, const struct link *l, struct buf *b, size_t mark);
/* Closes it from our side and forgets it. */
void link_drop(struct node *n, struct link *l);
/* The same for what no node sends, with a word in the log. */
void link_broken(struct node *n, struct link *l, int code, const char *why);
/* Dials, timeouts, silence. */
void links_look(struct node *n);

/* ---- peers_hello.c ---- */

void hello_send(struct node *n, struct link *l, uint32_t to, uint16_t flags);
/* A link is open: notes its certificate. False: it is refused for that. */
bool hello_prove(struct node *n, struct link *l, const struct env_from *from);
/* A frame names another sender than the link's certificate does: it is refused. */
void hello_disprove(struct node *n, struct link *l);
/* A HELLO arrived. False: the link is gone. */
bool hello_take(struct node *n, struct link *l, const struct peer_frame *f);
/* The node at the other end has left the cluster: it gets the map that says so, and the
 * time to read it. The link belongs to nobody from then on, or is gone. */
void link_part(struct node *n, struct link *l);
/* Is the frame for this node, and from the process that said HELLO on this link? */
bool hello_matches(const struct node *n, const struct link *l,
                   const struct peer_head *h);
const char *hello_refusal_text(enum peers_refusal r);
/* Counts and logs that this node refuses `from`. `p` is NULL for a non-member. */
void hello_refusal_log(struct node *n, const struct link *l, struct peer *p,
                       uint32_t from, enum peers_refusal r);
/* Tells the next node which map this one has: if it has a newer one, it sends that. */
void map_ask(struct node *n);
/* Another node's cluster map. False: the link is gone. */
bool map_take(struct node *n, struct link *l, const struct peer_frame *f);

/* ---- peers_generation.c ---- */

/* Returns true if this HELLO must not be judged; it then asks for a report, or refuses
 * the link. */
bool report_defers_hello(struct node *n, struct link *l, const struct peer_head *h,
                         const struct peer_hello *hello);
/* Returns true if the map of the other end may be of another generation. */
bool report_distrusts(const struct node *n, const struct link *l);
/* Handles a GENERATION frame. False: the link is gone. */
bool report_take(struct node *n, struct link *l, const struct peer_frame *f);

/* ---- peers_path.c ---- */

/* Returns true if this node may use and carry tunnels now. */
bool paths_are_enabled(const struct node *n);
/* Returns true if the peer, which may be NULL, has a direct link that is up. */
bool path_is_direct(const struct peer *p);
/* Returns for how long neither the main link nor the control link has had input. */
uint64_t path_silent_ms(const struct node *n, const struct peer *p);
/* Returns a value that is lower for a nearer peer, and random among equally near. */
uint64_t path_cost(struct node *n, const struct peer *p);
/* Returns true if the peer is silent, its direct links keep ending, or its link is
 * impaired and another path may be better. */
bool path_has_failed(const struct node *n, const struct peer *p);
/* Asks for offers, and starts the attempts and tests that are due. */
void paths_look(struct node *n);
/* Handle a request for a tunnel to `far`, and an offer of one. */
void path_asked(struct node *n, struct peer *from, struct peer *far, bool is_urgent);
void path_offered(struct node *n, const struct peer *via, struct peer *far);
/* The peer has answered the test in p->path.attempt, which is about to be dropped. */
void path_test_passed(struct peer *p, bool has_lost_packets);
/* p->link has come up; any link of a peer is about to be freed. */
void path_link_up(struct node *n, struct peer *p, bool has_restarted);
void path_link_gone(struct node *n, const struct link *l);

/* ---- peers_probe.c ---- */

/* Counts stalls, bytes and packets, and sends the probes that are due. */
void probes_look(struct node *n);
void probe_link_up(struct node *n, struct peer *p, bool has_restarted);
/* Handle the counters in a PING, and then the stamp of any reply. */
void probe_reported(struct peer *p, const struct peer_ping_counters *c);
void probe_replied(struct node *n, struct peer *p, uint64_t stamp);
/* Returns the current value of p->probes.own.stalled_ms. */
uint32_t probe_stalled_ms(const struct node *n, const struct peer *p);
/* Returns the sum of that and of the peer's reported stalls. It wraps around. */
uint32_t probe_both_stalled_ms(const struct node *n, const struct peer *p);
/* Returns true if the main link has been full lately, at a rate too low for the largest
 * window. */
bool probe_is_narrow(const struct node *n, const struct peer *p);
/* Returns link_distance_ms() for this peer. */
uint32_t probe_distance_ms(const struct node *n, const struct peer *p);
/* As env_ops.link_stats, which may be NULL. */
bool probe_link_stats(const struct node *n, const struct link *l,
                      struct env_link_stats *out);

/* ---- peers_test.c ---- */

/* Dials the peer. `t` must stay in place until t->link is NULL. */
void test_begin(struct node *n, struct peer *p, struct peer_test *t,
                struct link_demand demand);
/* Ends the test if its time is over. */
void test_look(struct node *n, struct peer_test *t);
/* A link with `is_test` has connected, or has a frame. False: the link is gone. */
void test_send(struct node *n, struct link *l);
bool test_take(struct node *n, struct link *l, const struct peer_frame *f);

/* ---- peers_impaired.c ---- */

/* Starts and evaluates the tests of the link to one peer. */
void impaired_link_look(struct node *n, struct peer *p);
/* Returns the rate that this node's narrow links have lately carried together, if it
 * has several. */
uint64_t impaired_shared_bytes_per_s(const struct node *n);
/* As peers_link_is_impaired(). */
bool impaired_path(const struct peer *p);
/* As peers_link_is_failing(), but by this node's measurements alone. */
bool impaired_is_failing(const struct peer *p);
/* Returns true if nothing suggests that the link is too poor for a tunnel. */
bool impaired_allows_leg(const struct node *n, const struct peer *p);
/* Ends the tests that involve a peer that leaves the table. */
void impaired_node_gone(struct node *n, struct peer *p);

/* ---- peers_impaired_nodes.c ---- */

/* Starts and evaluates tests, and judges the nodes. */
void impaired_look(struct node *n);
/* Add this node's impaired links to a PING, and take those of a peer. */
void impaired_report_fill(const struct node *n, struct peer_ping *io_ping);
void impaired_report_take(struct node *n, struct peer *p, const struct peer_ping *ping);
/* Returns true if another peer's link to `p` is failing, and sets the demand that it
 * does not meet. */
bool impaired_demand_find(const struct node *n, const struct peer *p,
                          struct link_demand *out);
/* Returns true if the link in use is impaired, and a tunnel may be better. */
bool impaired_needs_tunnel(const struct node *n, const struct peer *p);

/* ---- peers_tunnel.c ---- */

/* As link_connect(), through the node `via`. `turn` selects among the addresses. */
struct link *tunnel_dial(struct node *n, struct peer *far, uint32_t via, uint32_t turn);
/* A link with `awaits_tunnel` or a `mate` has connected. It may be dropped. */
void tunnel_connected(struct node *n, struct link *l, const struct env_from *from);
/* Handles a TUNNEL on any link. Returns 0, or an error if the link must be closed. */
KV_MUST_CHECK int tunnel_take(struct node *n, struct link *l,
                              const struct peer_frame *f);
/* Returns true if all three nodes allow a tunnel, and this node has room for it. */
bool tunnel_may_carry(const struct node *n, const struct peer *from,
                      const struct peer *far);
/* Returns true if the link is part of a tunnel that has lost a direct link beside
 * it. */
bool tunnel_is_orphaned(const struct node *n, const struct link *l);

/* ---- peers_partition.c ---- */

/* Returns true if input on this link must be discarded, and then marks the link. `h` is
 * the frame of a link that has no peer yet, or NULL for any bytes. */
bool partition_discard(const struct node *n, struct link *l, const struct peer_head *h);

/* ---- peers_ping.c ---- */

/* Sends the PINGs that are due, dials control links, and updates n->timing. */
void pings_look(struct node *n);
/* Handles a PING on any link. Returns 0, or an error if the link must be closed. */
KV_MUST_CHECK int ping_take(struct node *n, struct link *l, const struct peer_frame *f);
/* Appends a PING that asks for a reply, with at least `pad_bytes` of padding. */
void ping_append(struct node *n, const struct peer *p, struct buf *b, uint64_t stamp,
                 size_t pad_bytes);
/* Appends at least so many bytes of PINGs, which the peer returns on a link without
 * HELLO. */
void ping_pad(struct node *n, const struct peer *p, struct buf *b, size_t bytes);
/* Returns true if the peer's control link is in use. */
bool ping_has_control(const struct peer *p);
/* Returns true if it also carries small forwarded writes, their replies and those to
 * entries, because the main link is narrow. */
bool ping_control_takes_small(const struct node *n, const struct peer *p);
/* Call when so many bytes have arrived on the main link. */
void ping_data_note(struct node *n, struct peer *p, size_t bytes);
/* A control link has connected. */
void ping_control_open(struct node *n, struct link *l);
/* The shortest recent round trip; UINT32_MAX if none was measured. */
uint32_t ping_trip_us(const struct peer *p);
/* The same in milliseconds, but 0 if none was measured. */
uint32_t ping_trip_ms(const struct peer *p);

/* Sends the TIME requests that are due (peers_time.c). */
void time_look(struct node *n);

/* Appends the Raft messages in `out` to its frames (peers_raft.c). */
void raft_frame_close(struct node *n, const struct peer *p, struct peer_output *out);
/* Appends a STATE frame: all groups led here, or those that changed (peers_state.c). */
void state_frame(struct node *n, struct peer *p, bool whole);
/* Update peers.is_unread: before each periodic STATE, and at the end of each turn. */
void unread_look(struct node *n);
void unread_flush(struct node *n);

/* ---- frames of an UP link, each in the file of its name ---- */

/* 0; KV_EPROTO and others: close the link. */
KV_MUST_CHECK int raft_take(struct node *n, struct peer *p, struct kv_bytes body);
KV_MUST_CHECK int forward_take(struct node *n, struct peer *p,
                               struct peer_forwards_seen *seen,
                               const struct peer_frame *f);
KV_MUST_CHECK int forward_reply_take(struct node *n, struct peer *p,
                                     struct kv_bytes body);
KV_MUST_CHECK int fetch_take(struct node *n, struct peer *p, struct kv_bytes body);
KV_MUST_CHECK int fetch_reply_take(struct node *n, struct peer *p,
                                   struct kv_bytes body);
KV_MUST_CHECK int witness_take(struct node *n, struct peer *p, struct kv_bytes body);
KV_MUST_CHECK int read_index_take(struct node *n, struct peer *p, struct kv_bytes body);
KV_MUST_CHECK int read_index_reply_take(struct node *n, struct peer *p,
                                        struct kv_bytes body);
KV_MUST_CHECK int quorum_ask_take(struct node *n, struct peer *p, struct kv_bytes body);
KV_MUST_CHECK int quorum_answer_take(struct node *n, struct peer *p,
                                     struct kv_bytes body);
KV_MUST_CHECK int time_take(struct node *n, struct peer *p, struct kv_bytes body);
KV_MUST_CHECK int state_take(struct node *n, struct peer *p,
                             const struct peer_frame *f);

#endif
