/* client/kvctl/demo/demo_ledger.c - tracks acknowledged writes and detects lost
 * ones. */
#include "client/kvctl/demo/demo_ledger.h"

#include <stdio.h>

#include "common/base/check.h"

const char *ledger_name(uint32_t key, struct ledger_texts *out)
{
    (void)snprintf(out->key, sizeof out->key, "demo/%05u", key);
    return out->key;
}

static struct kv_view value_of(uint32_t count, struct ledger_texts *out)
{
    (void)snprintf(out->value, sizeof out->value, "write %u", count);
    return kv_str(out->value);
}

static bool holds(const struct kv_result *r, uint32_t count)
{
    struct ledger_texts texts;
    struct kv_view value = value_of(count, &texts);

    return r->found && r->value.len == value.len &&
           memcmp(r->value.data, value.data, value.len) == 0;
}

bool ledger_take_write(struct ledger *l, uint32_t *out_key)
{
    for (uint32_t i = 0; i < LEDGER_KEYS && !l->is_closing; i++) {
        uint32_t key = l->write_at;

        l->write_at = (key + 1) % LEDGER_KEYS;
        if (!l->keys[key].is_taken) {
            l->keys[key].is_taken = true;
            l->used = KV_MAX(l->used, key + 1);
            *out_key = key;
            return true;
        }
    }
    return false;
}

bool ledger_take_read(struct ledger *l, uint32_t *out_key)
{
    if (l->read_at == l->used && !l->is_closing) {
        l->read_at = 0;
    }
    while (l->read_at < l->used) {
        uint32_t key = l->read_at++;

        if (l->keys[key].is_promised && !l->keys[key].is_taken) {
            l->keys[key].is_taken = true;
            *out_key = key;
            return true;
        }
    }
    return false;
}

struct kv_request ledger_put(struct ledger *l, uint32_t key, struct ledger_texts *out)
{
    struct ledger_key *k = &l->keys[key];
    struct kv_request put =
        kv_put(kv_str(ledger_name(key, out)), value_of(k->count + 1, out));

    KV_ASSERT(k->is_taken);
    k->is_write_pending = true;
    put.has_if_rev = true;
    put.if_rev = k->rev;
    return put;
}

struct kv_request ledger_get(uint32_t key, struct ledger_texts *out)
{
    struct kv_request get = kv_get(kv_str(ledger_name(key, out)));

    get.level = KV_LEVEL_LINEARIZABLE;
    return get;
}

bool ledger_put_done(struct ledger *l, uint32_t key, const struct kv_result *r)
{
    struct ledger_key *k = &l->keys[key];

    KV_ASSERT(k->is_taken && r->error == 0);
    if (r->swapped) {
        *k = (struct ledger_key){
            .rev = r->rev, .count = k->count + 1, .is_promised = true};
        l->acknowledged++;
    }
    return r->swapped;
}

void ledger_get_done(struct ledger *l, uint32_t key, const struct kv_result *r)
{
    struct ledger_key *k = &l->keys[key];

    KV_ASSERT(k->is_taken && r->error == 0);
    if (k->is_write_pending && holds(r, k->count + 1)) {
        k->count++;
        k->is_write_pending = false;
    } else if (k->is_promised && !holds(r, k->count)) {
        if (l->lost++ == 0) {
            l->first_lost = key;
            l->is_first_gone = !r->found;
        }
        k->is_promised = false;
    }
    k->rev = r->found ? r->rev : 0;
    k->is_taken = false;
    if (l->is_closing) {
        l->unread--;
    }
}

void ledger_close_begin(struct ledger *l)
{
    KV_ASSERT(!l->is_closing);
    l->is_closing = true;
    l->read_at = 0;
    for (uint32_t key = 0; key < l->used; key++) {
        l->keys[key].is_taken = false;
        if (l->keys[key].is_promised) {
            l->unread++;
        }
    }
}
