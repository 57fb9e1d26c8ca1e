/* tests/lib/node_watch_fixture.c - clients that watch whole nodes. */
#include "tests/lib/node_watch_fixture.h"

#include <stdlib.h>

#include "rpc/event.h"
#include "tests/lib/node_fixture.h"
#include "tests/lib/node_http_fixture.h"

struct watches_stats stats_of(struct net *net)
{
    struct watches_stats sum = {0}, one;

    for (uint32_t id = 1; id <= net->nodes_count; id++) {
        if (net->nodes[id].up) {
            watches_stats_get(net->nodes[id].node->watches, &one);
            sum.open += one.open;
            sum.bytes += one.bytes;
            sum.events += one.events;
            sum.marks += one.marks;
            sum.snapshots += one.snapshots;
        }
    }
    return sum;
}

void version_post(struct net *net, struct net_client *c, unsigned long version,
                  int width)
{
    struct buf ops;

    buf_init(&ops, KV_REQUEST_BYTES_MAX);
    for (int i = 0; i < KEYS; i++) {
        buf_printf(&ops, "%s['put','w/%d','%0*lu']", i > 0 ? "," : "", i, width,
                   version);
    }
    web_post(net, c, "kv.txn", "{'then':[%.*s]}", (int)ops.len, (const char *)ops.data);
    buf_close(&ops);
}

void version_write(struct net *net, unsigned long version, int width)
{
    struct net_client *c = net_connect(net, 1);

    version_post(net, c, version, width);
    assert_response(web_hear(net, c), 200, "");
    net_disconnect(net, c);
}

void cache_start(struct net *net, struct cache *cache)
{
    struct net_client *c = net_connect(net, 1);

    *cache = (struct cache){0};
    (void)snprintf(cache->pos, POS_BYTES, "%s",
                   web_field(web_call(net, c, "kv.range", "{'prefix':'w/'}"), "token"));
    net_disconnect(net, c);
}

void cache_poll(struct net *net, struct cache *cache, uint32_t node,
                const char *options)
{
    cache->client = net_connect(net, node);
    web_post(net, cache->client, "kv.watch",
             "{'prefix':'w/','consistent':true,'pos':'%s'%s}", cache->pos, options);
}

bool cache_hear(struct net *net, struct cache *cache)
{
    const char *said = web_hear(net, cache->client);

    net_disconnect(net, cache->client);
    if (strtol(said, NULL, 10) == 503) {
        return false;
    }
    assert_response(said, 200, "'events':[");
    for (const char *at = said; (at = strstr(at, "'key':'w/")) != NULL; at++) {
        unsigned long *value = &cache->values[at[strlen("'key':'w/")] - '0'];

        assert_int_equal(strtoul(strstr(at, "'value':'") + 9, NULL, 10), ++*value);
    }
    (void)snprintf(cache->pos, POS_BYTES, "%s", web_field(said, "pos"));
    if (strstr(said, "'mark':true") == NULL) {
        cache->unmarked_count++;
        return false;
    }
    for (int i = 0; i < KEYS; i++) {
        assert_int_equal(cache->values[i], cache->values[0]);
    }
    cache->version = cache->values[0];
    cache->marks_count++;
    return true;
}

void stream_open(struct net *net, struct stream *s, uint32_t node, const char *prefix,
                 struct rpc_options options)
{
    struct rpc_decoder decoder;
    struct rpc_request q;
    struct rpc_reply reply;

    rpc_request_init(&q, RPC_KV_WATCH, 0);
    q.key = kv_bytes_str(prefix);
    q.options = options;
    q.options.prefix = q.options.forward = true;
    q.options.has |= RPC_OPT(prefix) | (options.consistent ? RPC_OPT(consistent) : 0);
    *s = (struct stream){.client = net_connect(net, node)};
    assert_int_equal(rpc_decoder_init(&decoder), 0);
    assert_int_equal(net_call(net, s->client, &q, &decoder, &reply), 0);
    assert_int_equal(reply.error, 0);
    rpc_decoder_close(&decoder);
}

void stream_is(struct stream *s, uint32_t events_count, uint32_t marks_count)
{
    struct rpc_decoder decoder;
    struct kv_bytes message;
    struct rpc_events events;
    struct rpc_event event;

    assert_int_equal(rpc_decoder_init(&decoder), 0);
    while (net_take(s->client, &message)) {
        assert_int_equal(rpc_events_decode(&decoder, message, &events), 0);
        for (uint32_t i = 0; i < events.events.count; i++) {
            rpc_event_get(&events, i, &event);
            assert_int_not_equal(event.type, RPC_EVENT_END);
            s->marks_count += event.type == RPC_EVENT_MARK;
            s->marked_count =
                event.type == RPC_EVENT_MARK ? s->events_count : s->marked_count;
            s->events_count += rpc_event_is_change(event.type);
            s->ttl_ms = rpc_event_is_change(event.type) ? event.ttl_ms : s->ttl_ms;
        }
    }
    rpc_decoder_close(&decoder);
    assert_int_equal(s->events_count, events_count);
    assert_int_equal(s->marks_count, marks_count);
}
