/* tests/lib/fake_server_fixture_text.c - prints results as text. */
#include "tests/lib/fake_server_fixture_text.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

void text_add(struct result_text *t, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    t->len +=
        (size_t)vsnprintf(t->text + t->len, sizeof t->text - t->len, format, args);
    va_end(args);
    KV_ASSERT(t->len < sizeof t->text);
}

static void text_number(struct result_text *t, const char *name, int64_t number)
{
    if (number != 0) {
        text_add(t, " %s=%lld", name, (long long)number);
    }
}

void text_view(struct result_text *t, const char *name, struct kv_view v)
{
    if (v.data != NULL) {
        text_add(t, " %s=\"%.*s\"", name, (int)v.len, (const char *)v.data);
    }
}

static void text_items(struct result_text *t, const struct kv_item *items, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        text_add(t, " {");
        text_view(t, "key", items[i].key);
        text_view(t, "value", items[i].value);
        text_number(t, "rev", (int64_t)items[i].rev);
        text_number(t, "ttl_ms", items[i].ttl_ms);
        text_add(t, " }");
    }
}

static void text_at(struct result_text *t, const struct kv_at *at)
{
    text_add(t, " at=%u/%llu/%llu/%u/%d/%llu", at->group, (unsigned long long)at->rev,
             (unsigned long long)at->term, at->node, (int)at->level,
             (unsigned long long)at->age_ms);
}

static void text_txn(struct result_text *t, const struct kv_txn_result *r)
{
    text_add(t, " [");
    text_number(t, "found", r->found);
    text_number(t, "deleted", r->deleted);
    text_number(t, "more", r->more);
    text_view(t, "value", r->value);
    text_number(t, "number", r->number);
    text_number(t, "rev", (int64_t)r->rev);
    text_items(t, r->items, r->items_count);
    text_view(t, "next", r->next);
    text_add(t, " ]");
}

static void text_cluster(struct result_text *t, const struct kv_cluster *c)
{
    text_add(t, " cluster=%llx epoch=%llu node=%u", (unsigned long long)c->id,
             (unsigned long long)c->epoch, c->node);
    text_number(t, "level", c->level);
    text_number(t, "level_max", c->level_max);
    for (size_t i = 0; i < c->nodes_count; i++) {
        const struct kv_node *n = &c->nodes[i];

        text_add(t, " node%u=%s:%u/%u/%u/%s", n->id, n->host, n->client_port,
                 n->peer_port, n->http_port, n->zone);
    }
    for (size_t i = 0; i < c->groups_count; i++) {
        const struct kv_group *g = &c->groups[i];

        text_add(t, " group%u=", g->id);
        for (size_t k = 0; k < g->nodes_count; k++) {
            text_add(t, "%s%u", k > 0 ? "," : "", g->nodes[k]);
        }
        text_number(t, "leader", g->leader);
        text_number(t, "w", g->w);
        text_number(t, "term", (int64_t)g->term);
        text_number(t, "commit", (int64_t)g->commit);
        text_number(t, "applied", (int64_t)g->applied);
        text_number(t, "slots", g->slots_count);
    }
}

void result_print(const struct kv_result *r, struct result_text *t)
{
    t->len = 0;
    text_add(t, "op=%d", (int)r->op);
    text_number(t, "error", r->error);
    text_number(t, "outcome", r->outcome);
    if (r->text[0] != '\0') {
        text_add(t, " text=\"%s\"", r->text);
    }
    text_number(t, "found", r->found);
    text_number(t, "deleted", r->deleted);
    text_number(t, "swapped", r->swapped);
    text_number(t, "more", r->more);
    text_view(t, "value", r->value);
    text_number(t, "number", r->number);
    text_number(t, "rev", (int64_t)r->rev);
    text_number(t, "replicas", r->replicas);
    text_number(t, "w", r->w);
    text_number(t, "level", r->level);
    text_number(t, "epoch", (int64_t)r->epoch);
    text_number(t, "held", r->held);
    text_number(t, "released", r->released);
    text_number(t, "token", (int64_t)r->token);
    text_number(t, "oldest", (int64_t)r->oldest);
    text_number(t, "ttl_ms", r->ttl_ms);
    text_number(t, "place", r->place);
    text_number(t, "waiting", r->waiting);
    text_number(t, "permits", r->permits);
    text_items(t, r->items, r->items_count);
    text_view(t, "next", r->next);
    text_number(t, "succeeded", r->succeeded);
    for (size_t i = 0; i < r->results_count; i++) {
        text_txn(t, &r->results[i]);
    }
    if (r->ats_count > 0) {
        const struct kv_at *first = &r->ats[0];

        KV_ASSERT(r->at.group == first->group && r->at.node == first->node);
        KV_ASSERT(r->at.rev == first->rev && r->at.term == first->term);
        KV_ASSERT(r->at.level == first->level && r->at.age_ms == first->age_ms);
    }
    for (size_t i = 0; i < r->ats_count; i++) {
        text_at(t, &r->ats[i]);
    }
    if (r->cluster != NULL) {
        text_cluster(t, r->cluster);
    }
    text_number(t, "tries", r->tries);
    text_number(t, "waited_ms", r->waited_ms);
    text_number(t, "repeated", r->repeated);
    text_number(t, "sendings", r->sendings);
}
