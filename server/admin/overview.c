/* server/admin/overview.c - facts and findings as JSON. */
#include "server/admin/overview.h"

#include <inttypes.h>

#include "rpc/map.h"
#include "server/admin/print.h"

/* ---- JSON ---- */

/* Before a value: the comma, unless it is the first of its kind, and its name, unless
 * that is NULL. */
static void put_name(struct buf *b, const char *name)
{
    uint8_t last = b->len > 0 ? b->data[b->len - 1] : '[';

    if (last != '[' && last != '{') {
        buf_append(b, ",", 1);
    }
    if (name != NULL) {
        print_json_string(b, name);
        buf_append(b, ":", 1);
    }
}

/* `text` is JSON, or the beginning of some. */
static void put(struct buf *b, const char *name, const char *text)
{
    put_name(b, name);
    buf_append_bytes(b, kv_bytes_str(text));
}

static void end(struct buf *b, const char *brackets)
{
    buf_append_bytes(b, kv_bytes_str(brackets));
}

static void put_number(struct buf *b, const char *name, uint64_t value)
{
    put_name(b, name);
    print_text(b, "%" PRIu64, value);
}

static void put_signed(struct buf *b, const char *name, int64_t value)
{
    put_name(b, name);
    print_text(b, "%" PRId64, value);
}

static void put_bool(struct buf *b, const char *name, bool value)
{
    put(b, name, value ? "true" : "false");
}

static void put_string(struct buf *b, const char *name, const char *value)
{
    put_name(b, name);
    print_json_string(b, value);
}

static void put_numbers(struct buf *b, const char *name, const uint64_t *values,
                        uint32_t count)
{
    put(b, name, "[");
    for (uint32_t i = 0; i < count; i++) {
        put_number(b, NULL, values[i]);
    }
    end(b, "]");
}

static void put_ids(struct buf *b, const char *name, struct facts_ids ids)
{
    put(b, name, "[");
    for (uint32_t i = 0; i < ids.count; i++) {
        put_number(b, NULL, ids.ids[i]);
    }
    end(b, "]");
}

/* ---- nodes ---- */

static void put_stages(struct buf *b, const char *name, const struct facts_stages *s)
{
    put(b, name, "{");
    put_number(b, "count", s->count);
    put_numbers(b, "us", s->us, FACTS_STAGES);
    end(b, "}");
}

static void put_requests(struct buf *b, const struct facts *f)
{
    put_number(b, "reads", f->reads);
    put_number(b, "writes", f->writes);
    put_numbers(b, "gets", f->gets.buckets, FACTS_BUCKETS);
    put_numbers(b, "puts", f->puts.buckets, FACTS_BUCKETS);
    put(b, "stages", "{");
    put_stages(b, "read", &f->read_stages);
    put_stages(b, "write", &f->write_stages);
    end(b, "}");
    put(b, "slow", "[");
    for (uint32_t i = 0; i < f->slow_count; i++) {
        const struct facts_slow *s = &f->slow[i];

        put(b, NULL, "{");
        put_number(b, "ago_ms", s->ago_ms);
        put_string(b, "method", s->method);
        put_number(b, "group", s->group);
        put_numbers(b, "us", s->us, FACTS_STAGES);
        put_string(b, "trace", s->trace);
        end(b, "}");
    }
    end(b, "]");
}

static void put_facts(struct buf *b, const struct facts *f)
{
    put(b, "facts", "{");
    put_string(b, "version", f->version);
    put_number(b, "uptime_ms", f->uptime_ms);
    put(b, "hears", "[");
    for (uint32_t i = 0; i < f->peers_count; i++) {
        if (f->peers[i].is_heard) {
            put_number(b, NULL, f->peers[i].id);
        }
    }
    end(b, "]");
    put_string(b, "fs", f->fs);
    put_number(b, "disk_bytes", f->disk_bytes);
    put_number(b, "disk_free_bytes", f->disk_free_bytes);
    put_number(b, "log_bytes", f->log_bytes);
    put_number(b, "state_bytes", f->state_bytes);
    put_bool(b, "full", f->is_full);
    put_number(b, "sync_p99_us", f->sync_p99_us);
    put_number(b, "memory_bytes", f->memory_bytes);
    put_number(b, "connections", f->connections);
    put_requests(b, f);
    end(b, "}");
}

static bool is_heard(const struct facts_report *r, uint64_t id)
{
    for (uint32_t i = 0; i < r->nodes_count; i++) {
        const struct facts_peer *p = facts_peer_find(&r->nodes[i].facts, id);

        if (p != NULL && p->is_heard) {
            return true;
        }
    }
    return false;
}

static void put_node(struct buf *b, const struct facts_report *r,
                     const struct facts_node *n)
{
    static const char *const states[MAP_STATES_COUNT] = {
        [MAP_HERE] = "here",
        [MAP_JOINING] = "joining",
        [MAP_LEAVING] = "leaving",
        [MAP_AWAY] = "away",
    };

    put(b, NULL, "{");
    put_number(b, "id", n->id);
    put_string(b, "host", n->host);
    put_number(b, "client", n->client_port);
    put_number(b, "http", n->http_port);
    put_string(b, "zone", n->zone);
    put_string(b, "state", n->state < MAP_STATES_COUNT ? states[n->state] : "");
    put_bool(b, "reader", n->is_reader);
    put_bool(b, "heard", is_heard(r, n->id));
    put_string(b, "answer",
               n->answer == FACTS_GIVEN     ? "given"
               : n->answer == FACTS_NO_MORE ? "old"
                                            : "none");
    if (n->answer == FACTS_GIVEN) {
        put_signed(b, "clock_ms", n->clock_ms);
        put_facts(b, &n->facts);
    }
    end(b, "}");
}

/* ---- groups ---- */

static void put_group(struct buf *b, const struct facts_report *r,
                      const struct facts_group *g)
{
    const struct facts_replica *view = spare_view(r, g->id);

    put(b, NULL, "{");
    put_number(b, "id", g->id);
    put_number(b, "slots", g->slots);
    put_number(b, "leader", spare_leader(r, g->id));
    put_number(b, "term", view != NULL ? view->term : 0);
    put_number(b, "bytes", view != NULL ? view->bytes : 0);
    put_ids(b, "voters", view != NULL ? view->voters : g->wanted);
    put(b, "replicas", "[");
    for (uint32_t i = 0; view != NULL && i < r->nodes_count; i++) {
        const struct facts_replica *one = facts_replica_find(&r->nodes[i].facts, g->id);

        if (one != NULL) {
            put(b, NULL, "{");
            put_number(b, "node", r->nodes[i].id);
            put_number(b, "behind", spare_behind(view, one));
            put_bool(b, "damaged", one->is_damaged);
            end(b, "}");
        }
    }
    end(b, "]}");
}

static void put_move(struct buf *b, const struct facts_move *m)
{
    put(b, NULL, "{");
    put_number(b, "group", m->group);
    put_string(b, "state", m->state);
    put_string(b, "why", m->why);
    put_ids(b, "from", m->from);
    put_ids(b, "to", m->to);
    put_number(b, "bytes", m->bytes);
    put_number(b, "copied", m->copied);
    put_number(b, "age_ms", m->age_ms);
    end(b, "}");
}

/* ---- the whole ---- */

static void put_advice(struct buf *b, const struct advice *a)
{
    put_string(b, "worst", advice_severity_word(a->worst));
    put_string(b, "verdict", a->verdict);
    put_number(b, "down", a->down);
    put_number(b, "leaderless", a->leaderless);
    put(b, "spare", a->spare.is_known ? "{" : "null");
    if (a->spare.is_known) {
        put_signed(b, "nodes", a->spare.nodes);
        put_signed(b, "nodes_whole", a->spare.nodes_whole);
        put_number(b, "group", a->spare.group);
        if (a->spare.has_zones) {
            put_signed(b, "zones", a->spare.zones);
        }
        end(b, "}");
    }
    put(b, "findings", "[");
    for (uint32_t i = 0; i < a->count; i++) {
        const struct advice_finding *f = &a->findings[i];

        put(b, NULL, "{");
        put_string(b, "severity", advice_severity_word(f->severity));
        put_string(b, "id", f->id);
        put_number(b, "node", f->node);
        put_string(b, "what", f->what);
        put_string(b, "command", f->command);
        end(b, "}");
    }
    end(b, "]");
}

void overview_write(const struct facts_report *r, const struct advice *advice,
                    struct buf *b)
{
    print_text(b, "{\"cluster\":\"%016" PRIx64 "\"", r->cluster);
    put_number(b, "asked", r->asked);
    put_number(b, "at_ms", r->wall_at_ms);
    put_number(b, "epoch", r->epoch);
    put_number(b, "level", r->level);
    put_bool(b, "restoring", r->is_restoring);
    put_advice(b, advice);
    put_numbers(b, "buckets_us", facts_bucket_us, FACTS_BUCKETS - 1);
    put(b, "nodes", "[");
    for (uint32_t i = 0; i < r->nodes_count; i++) {
        put_node(b, r, &r->nodes[i]);
    }
    end(b, "]");
    put(b, "groups", "[");
    for (uint32_t i = 0; i < r->groups_count; i++) {
        put_group(b, r, &r->groups[i]);
    }
    end(b, "]");
    put(b, "moves", "[");
    for (uint32_t i = 0; i < r->moves_count; i++) {
        put_move(b, &r->moves[i]);
    }
    end(b, "]");
    put(b, "notes", "[");
    for (uint32_t i = 0; i < r->notes_count; i++) {
        put(b, NULL, "{");
        put_string(b, "name", r->notes[i].name);
        put_number(b, "at_ms", r->notes[i].at_ms);
        end(b, "}");
    }
    end(b, "]}\n");
}
