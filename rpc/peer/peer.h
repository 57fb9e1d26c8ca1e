/* rpc/peer/peer.h - frames between nodes: header, checksum, kinds, and their bodies.
 *
 * A frame is a header of 48 bytes, all integers little-endian, and a body in
 * MessagePack:
 *
 *   0  u32  magic "KVP1"            24  u32  sender's node id
 *   4  u8   version (1)             28  u32  receiver's node id
 *   5  u8   kind                    32  u64  sender's boot nonce
 *   6  u16  flags                   40  u64  sender's incarnation
 *   8  u32  body bytes              48  ...  body
 *  12  u32  CRC32C of header (this field as 0) and body
 *  16  u64  cluster id
 *
 * Flags mean something in HELLO, FORWARD and STATE only: server/peer/peers_parts.h.
 *
 * Bodies, by kind:
 *   HELLO              [host, client_port, peer_port, http_port, zone, features],
 *                      features: u8 lowest level, u8 highest one, 48 bits epoch of the
 *                      map, from the lowest bit on; kvd 0.1.0 says 0
 *   RAFT               [message...], message: [group, type, from, to, term, fields...]
 *   FORWARD            [id, deadline_ms, request (bin)]; a read may add group, replica,
 *                      term (raft/read.h)
 *   FORWARD_REPLY      [id, tail (bin)]
 *   FETCH_ENTRY        [id, group, index, hash]
 *   FETCH_ENTRY_REPLY  [id, group, index, record (bin) or nil]
 *   STATE              [[group, leader, term, applied, rev]...]; rev is optional
 *   QUORUM_ASK         [id, group, key (bin), goal]
 *   QUORUM_ANSWER      [id, group, replica, applied, pending, term, rev, config_index,
 *                      before_index, is_committed, config (bin), before (bin),
 *                      value (bin) or nil, key_rev]; without a state to show, only
 *                      the first three; optionally also redis_pending, ttl_ms
 *   HASHES             [[group, index, hash]...]
 *   MAP                [map (bin)], rpc/map.h
 *   STATUS             [epoch, missed, is_full, [[group, flags, w, bytes, copied,
 *                      age_ms, still_ms, [voter...]]...]]
 *   CHANNELS           not MessagePack but RESP: server/redis/redis_channels.c
 *   PING               peer_ping.h
 *   GENERATION         peer_generation.h
 *   READ_INDEX and READ_INDEX_REPLY
 *                      peer_read_index.h
 *   TUNNEL             peer_tunnel.h
 *   TIME               peer_time.h
 *   WITNESS            peer_witness.h
 *
 * Entries travel as the records of raft/record.h, the same bytes as on disk.
 *
 * Threads:  a decoder has one owner at a time.
 */
#ifndef KV_RPC_PEER_PEER_H
#define KV_RPC_PEER_PEER_H

#include <stdint.h>

#include "common/base/arena.h"
#include "common/base/bytes.h"
#include "common/base/check.h"
#include "raft/types.h"
#include "common/util/buf.h"
#include "rpc/limits.h"
#include "rpc/msg.h"

enum {
    PEER_HEAD_BYTES = 48,
    PEER_VERSION = 1,
    PEER_FRAME_BYTES_MAX = PEER_HEAD_BYTES + KV_PEER_BODY_BYTES_MAX,
};

#define PEER_MAGIC 0x3150564bu /* "KVP1" */

enum peer_kind {
    PEER_HELLO = 1,
    PEER_RAFT,
    PEER_FORWARD,
    PEER_FORWARD_REPLY,
    PEER_FETCH_ENTRY,
    PEER_FETCH_ENTRY_REPLY,
    PEER_STATE,
    PEER_QUORUM_ASK,
    PEER_QUORUM_ANSWER,
    PEER_MAP,
    PEER_HASHES,
    PEER_STATUS,
    PEER_CHANNELS,
    PEER_PING,
    PEER_GENERATION,
    PEER_READ_INDEX,
    PEER_READ_INDEX_REPLY,
    PEER_TUNNEL,
    PEER_TIME,
    PEER_WITNESS,
    PEER_KINDS_END,
};

/* Sender and receiver; the same in every frame of a connection's direction. */
struct peer_head {
    uint8_t kind; /* enum peer_kind */
    uint16_t flags;
    uint64_t cluster; /* 0: not known yet (only in HELLO). */
    uint32_t from;
    uint32_t to;
    uint64_t boot_nonce;  /* Drawn at each start of the sender's process. */
    uint64_t incarnation; /* Drawn with the sender's data directory. */
};

struct peer_frame {
    struct peer_head head;
    struct kv_bytes body; /* Borrowed from the bytes given to peer_frame_decode(). */
    size_t frame_bytes;   /* Header and body: where the next frame begins. */
};

/* ---- frames ---- */

/* Writes a header and leaves the body to what is appended until peer_frame_end().
 * Returns the mark that peer_frame_end() wants. */
size_t peer_frame_begin(struct buf *b, const struct peer_head *head);

/* Fills in length and checksum. Returns 0; KV_ENOMEM (the buffer's error);
 * KV_ETOOLARGE (body). After an error the frame is taken out of the buffer again. */
KV_MUST_CHECK int peer_frame_end(struct buf *b, size_t mark);

/* Looks for one whole frame at the start of `data`. The length is judged as soon as
 * the header is there, before any byte of the body is waited for.
 * Returns 0; KV_EAGAIN (*out_need: bytes that the whole frame, or so far its header,
 * will take); KV_EPROTO (magic, kind, CRC); KV_EFORMAT (version); KV_ETOOLARGE. */
KV_MUST_CHECK int peer_frame_decode(const uint8_t *data, size_t len,
                                    struct peer_frame *out, size_t *out_need);

/* ---- bodies ----
 * Decoders check everything, take arrays from the arena and leave bytes in the frame.
 * They return 0, KV_EPROTO, KV_ETOOLARGE (more messages or entries than a frame may
 * have) or KV_ENOMEM. */

struct peer_hello {
    char host[KV_HOST_BYTES_MAX + 1];
    uint16_t client_port;
    uint16_t peer_port;
    uint16_t http_port;
    char zone[KV_ZONE_BYTES_MAX + 1];
    uint8_t level_min; /* Feature levels that it speaks (rpc/feature_level.h); >= 1. */
    uint8_t level_max;
    uint64_t epoch; /* Of its map; 0: it has none, or one of level 1. */
};
void peer_hello_encode(struct buf *b, const struct peer_hello *hello);
KV_MUST_CHECK int peer_hello_decode(struct rpc_decoder *d, struct kv_bytes body,
                                    struct peer_hello *out);

/* One raft message on its way. */
struct peer_raft {
    uint32_t group;
    struct raft_msg msg; /* Decoded: entries in the arena, payloads and chunk.data in
                          * the frame. Encoding: entries is not read, records are. */
    const struct kv_bytes *records; /* msg.entries_count encoded entries. */
};

/* Writes an array of `count` messages; peer_raft_encode() then appends each of them.
 * A SNAPSHOT's chunk bytes are read from msg.chunk.data, chunk.len of them. */
void peer_raft_begin(struct buf *b, uint32_t count);
void peer_raft_encode(struct buf *b, const struct peer_raft *m);

/* The entries' records are verified (CRC), their indexes follow prev without gaps. */
KV_MUST_CHECK int peer_raft_decode(struct rpc_decoder *d, struct kv_bytes body,
                                   struct arena *arena, struct peer_raft **out,
                                   uint32_t *out_count);

struct peer_forward {
    uint64_t id;             /* The sender's, echoed in the reply. */
    uint32_t deadline_ms;    /* Time left; >= 1. */
    struct kv_bytes request; /* A whole request message of a client, not yet scanned. */
    /* From the sender's replica of `group`. Neither is sent if its term is 0. */
    struct raft_confirmation confirmation;
    uint32_t group;
};
void peer_forward_encode(struct buf *b, const struct peer_forward *forward);
KV_MUST_CHECK int peer_forward_decode(struct rpc_decoder *d, struct kv_bytes body,
                                      struct peer_forward *out);

struct peer_forward_reply {
    uint64_t id;
    struct kv_bytes tail; /* Of the response: rpc_response_split(), _join(). Decoding
                           * scans it: two objects within the limits of a response. */
};
void peer_forward_reply_encode(struct buf *b, const struct peer_forward_reply *reply);
KV_MUST_CHECK int peer_forward_reply_decode(struct rpc_decoder *d, struct kv_bytes body,
                                            struct peer_forward_reply *out);

struct peer_fetch {
    uint64_t id;
    uint32_t group;
    raft_index index;
    uint64_t hash;          /* FETCH_ENTRY: of the wanted entry; 0: not known. */
    bool found;             /* Reply. */
    struct kv_bytes record; /* Reply, found. Not verified here. */
};
void peer_fetch_encode(struct buf *b, const struct peer_fetch *fetch);
KV_MUST_CHECK int peer_fetch_decode(struct rpc_decoder *d, struct kv_bytes body,
                                    struct peer_fetch *out);
void peer_fetch_reply_encode(struct buf *b, const struct peer_fetch *fetch);
KV_MUST_CHECK int peer_fetch_reply_decode(struct rpc_decoder *d, struct kv_bytes body,
                                          struct peer_fetch *out);

/* What a node knows of a group: a hint, never a promise. */
struct peer_state {
    uint32_t group;
    uint32_t leader; /* Node id; 0: unknown. */
    raft_term term;
    raft_index applied;
    uint64_t rev; /* Of `applied`; 0 is not sent. */
};
void peer_state_encode(struct buf *b, const struct peer_state *states, uint32_t count);
KV_MUST_CHECK int peer_state_decode(struct rpc_decoder *d, struct kv_bytes body,
                                    struct arena *arena, struct peer_state **out,
                                    uint32_t *out_count);

/* A quorum read asks one replica. */
struct peer_quorum_ask {
    uint64_t id;
    uint32_t group;
    struct kv_bytes key;
    raft_index goal; /* Answer once this is applied, or after a while; 0: at once. */
};
void peer_quorum_ask_encode(struct buf *b, const struct peer_quorum_ask *ask);
KV_MUST_CHECK int peer_quorum_ask_decode(struct rpc_decoder *d, struct kv_bytes body,
                                         struct peer_quorum_ask *out);

struct peer_quorum_answer {
    uint64_t id;
    uint32_t group;
    raft_id replica;
    bool ok; /* false: it has no state to show; nothing else counts. */
    raft_index applied;
    raft_index pending; /* Highest entry behind it that may touch the key; 0. */
    raft_term term;
    uint64_t rev; /* Of `applied`. */
    raft_index config_index;
    raft_index before_index;
    bool is_committed; /* It knows `config` to be. */
    struct raft_config config;
    struct raft_config before;
    bool found;
    struct kv_bytes value;
    uint64_t key_rev;
    raft_index redis_pending; /* `pending` with expiry; >= applied. 0: not sent. */
    uint64_t ttl_ms;          /* What remains; 0: no TTL; or PEER_QUORUM_EXPIRED. */
};
#define PEER_QUORUM_EXPIRED UINT64_MAX
void peer_quorum_answer_encode(struct buf *b, const struct peer_quorum_answer *a);
KV_MUST_CHECK int peer_quorum_answer_decode(struct rpc_decoder *d, struct kv_bytes body,
                                            struct peer_quorum_answer *out);

/* What a replica of the sender held behind an entry (server/cluster/hash_check.h). */
struct peer_hash {
    uint32_t group;
    raft_index index;
    uint64_t hash; /* Not 0. */
    /* The sender disagrees with a replica, and has found its own rows sound since. Sent
     * as a fourth item, 1. */
    bool is_checked;
};
void peer_hashes_encode(struct buf *b, const struct peer_hash *hashes, uint32_t count);
KV_MUST_CHECK int peer_hashes_decode(struct rpc_decoder *d, struct kv_bytes body,
                                     struct arena *arena, struct peer_hash **out,
                                     uint32_t *out_count);

enum {
    PEER_STATUS_FOLLOWS =
        1,                 /* The group is as the map of the frame's epoch wants it. */
    PEER_STATUS_JOINT = 2, /* Its former voters still count. */
    PEER_STATUS_COPYING = 4,  /* A replica that is to vote learns. */
    PEER_STATUS_WAITING = 8,  /* It lets other groups be copied first. */
    PEER_STATUS_DRAINED = 16, /* It has neither slots nor transaction decisions. */
};

/* A group that the sender leads. */
struct peer_status_group {
    uint32_t group;
    uint32_t flags;
    uint32_t w;      /* 0: the majority. */
    uint64_t bytes;  /* Of its keys and values. */
    uint64_t copied; /* While its voters change: of those at the slowest new replica, */
    uint32_t age_ms; /* since when this leader sees to it, */
    uint32_t still_ms; /* and since when it has not got on. */
    uint32_t voters_count;
    raft_id voters[RAFT_REPLICAS_MAX];
    uint64_t version, rev; /* Of the leader's applied state. */
};

/* What the source's leader is doing in a move of slots. */
enum peer_move_stage {
    PEER_MOVE_WAITING,
    PEER_MOVE_COPYING,
    PEER_MOVE_SWITCHING,
    PEER_MOVE_PURGING,
    PEER_MOVE_ABORTING,
    PEER_MOVE_STAGES_COUNT,
};

/* What it waited for last. */
enum peer_move_wait {
    PEER_MOVE_WAIT_NONE,
    PEER_MOVE_WAIT_MAP,   /* Node `culprit` has not stored the cluster map. */
    PEER_MOVE_WAIT_VOTER, /* The voter on node `culprit` (0: a lost disk) lags. */
    PEER_MOVE_WAIT_GROUP, /* Group `culprit` does not reply. */
    PEER_MOVE_WAIT_SPACE, /* The leader of group `culprit` has a full disk. */
    PEER_MOVE_WAIT_PAUSE, /* Writes or transactions did not drain during the pause. */
    PEER_MOVE_WAIT_PURGE, /* Group `culprit` is purging the rows of an earlier copy. */
    PEER_MOVE_WAITS_COUNT,
};

struct peer_status_move {
    uint64_t id;    /* 0: the sender drives no move. */
    uint32_t stage; /* enum peer_move_stage */
    uint32_t wait;  /* enum peer_move_wait */
    uint32_t culprit;
    uint64_t copied;   /* Bytes, in this attempt. */
    uint32_t age_ms;   /* Since this leader took up the move, */
    uint32_t still_ms; /* and since it last made progress. */
};

/* The newest report of a continuous backup (server/cluster/recovery_point.h). */
struct peer_status_point {
    uint64_t stamp;    /* Orders the records; 0: there is no record. */
    uint64_t at_ms;    /* Unix time of the recovery point; 0: none. */
    uint32_t every_ms; /* The interval between points; 0: they are not monitored. */
};

struct peer_status {
    uint64_t epoch;  /* Of the sender's map. */
    uint32_t missed; /* The node that it would do without; 0: none. */
    bool is_full;    /* Its disk is. */
    uint32_t groups_count;
    struct peer_status_group *groups;
    uint64_t stored_epoch; /* As cluster_map_stored_epoch(). */
    struct peer_status_move move;
    struct peer_status_point point; /* Sent if it has a stamp. */
    /* These two are sent unless both are 0. */
    uint64_t checkpoint_ticket;
    uint32_t commit_ms;
};

void peer_status_encode(struct buf *b, const struct peer_status *news);
/* The groups lie in `arena`. */
KV_MUST_CHECK int peer_status_decode(struct rpc_decoder *d, struct kv_bytes body,
                                     struct arena *arena, struct peer_status *out);

/* An encoded map of up to KV_VALUE_BYTES_MAX, as it is one row; not looked into. */
void peer_map_encode(struct buf *b, struct kv_bytes map);
KV_MUST_CHECK int peer_map_decode(struct rpc_decoder *d, struct kv_bytes body,
                                  struct kv_bytes *out);

#endif
