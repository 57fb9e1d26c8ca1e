/* tests/lib/node_watch_fixture.h - clients that watch whole nodes. A test must also
 * include node_http_fixture.h. */
#ifndef KV_TESTS_LIB_NODE_WATCH_FIXTURE_H
#define KV_TESTS_LIB_NODE_WATCH_FIXTURE_H

#include "server/watch/watch.h"
#include "tests/lib/node_net.h"

enum {
    KEYS = 8, /* Each transaction writes its number to w/0 to w/7. */
    POS_BYTES = 1024,
};

/* A copy of w/ that an HTTP client keeps. */
struct cache {
    struct net_client *client;
    char pos[POS_BYTES];
    unsigned long values[KEYS];
    unsigned long version; /* At the last mark. */
    uint32_t marks_count, unmarked_count;
};

/* What a watch over MessagePack-RPC has received. */
struct stream {
    struct net_client *client;
    uint32_t events_count, marks_count;
    uint32_t marked_count; /* Events before the last mark. */
    uint64_t ttl_ms;       /* Of the last event. */
};

struct watches_stats stats_of(struct net *net);
/* The values are padded with zeros to `width` digits. */
void version_post(struct net *net, struct net_client *c, unsigned long version,
                  int width);
void version_write(struct net *net, unsigned long version, int width);
void cache_start(struct net *net, struct cache *cache);
void cache_poll(struct net *net, struct cache *cache, uint32_t node,
                const char *options);
/* Applies the response. Returns true if it has a mark, which must be a whole
 * version. */
bool cache_hear(struct net *net, struct cache *cache);
void stream_open(struct net *net, struct stream *s, uint32_t node, const char *prefix,
                 struct rpc_options options);
void stream_is(struct stream *s, uint32_t events_count, uint32_t marks_count);

#endif
