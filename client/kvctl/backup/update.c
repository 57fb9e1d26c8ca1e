/* client/kvctl/backup/update.c - reads a key, and puts it if it differs. */
#include "client/kvctl/backup/update.h"

#include <stdio.h>

#include "client/kvctl/backup/restore.h"
#include "client/kvctl/core/memory.h"
#include "client/kvctl/core/out.h"

struct update {
    struct updates *updates;
    struct update *next; /* In updates->waiting. */
    struct kv_request put;
    kv_callback done;
    void *ctx;
    uint8_t bytes[]; /* The put's key and value. */
};

struct updates updates_of(struct ctl *ctl)
{
    return (struct updates){.ctl = ctl, .is_dry_run = ctl_has(ctl, CTL_OPT_DRY_RUN)};
}

struct kv_request update_get(const struct updates *u, const struct kv_request *put)
{
    struct kv_request get = kv_get(put->key);

    get.level = KV_LEVEL_LINEARIZABLE;
    get.deadline_ms = put->deadline_ms;
    if (!u->is_dry_run) {
        get.fence_lock = put->fence_lock;
        get.fence_token = put->fence_token;
        get.fence_oldest = put->fence_oldest;
        get.owner = put->owner; /* Set by kv_outer_fences(). */
        get.change = put->change & KV_CHANGE_OUTER_FENCES;
    }
    return get;
}

/* A user who may only write can still import. */
bool update_get_is_usable(const struct updates *u, const struct kv_result *got)
{
    return got->error == 0 || (got->error == KV_ERR_DENIED && !u->is_dry_run);
}

/* A put with a TTL renews it, and the head of a Bloom filter precedes its bits. */
static bool is_always_a_change(const struct kv_request *put)
{
    return put->ttl_ms != 0 || (put->change & KV_CHANGE_LONG_TTL) != 0 ||
           filter_is_head(put->value);
}

enum update_kind update_kind_of(const struct kv_request *put,
                                const struct kv_result *got)
{
    if (got->error != 0) {
        return UPDATE_CHANGED;
    }
    if (!got->found) {
        return UPDATE_NEW;
    }
    if (put->has_if_rev) {
        return UPDATE_PRESENT;
    }
    if (is_always_a_change(put) || got->ttl_ms != 0 || got->leased ||
        !kv_bytes_equal(kv_bytes(got->value.data, got->value.len),
                        kv_bytes(put->value.data, put->value.len))) {
        return UPDATE_CHANGED;
    }
    return UPDATE_UNCHANGED;
}

bool update_writes(enum update_kind kind)
{
    return kind == UPDATE_NEW || kind == UPDATE_CHANGED;
}

static void change_print(const struct ctl *ctl, struct kv_view key, const char *change)
{
    json_t *object;

    if (ctl->format != CTL_JSON) {
        printf("%s ", change);
        ctl_print_escaped(key);
        (void)putchar('\n');
        return;
    }
    object = json_pack("{ss}", "change", change);
    ctl_json_bytes(object, "key", key);
    ctl_json_print(object);
}

void update_count(struct updates *u, struct kv_view key, enum update_kind kind)
{
    u->written += update_writes(kind);
    u->ctl->has_effect = u->ctl->has_effect || (!u->is_dry_run && update_writes(kind));
    u->unchanged += kind == UPDATE_UNCHANGED;
    u->present += kind == UPDATE_PRESENT;
    if (u->is_dry_run && update_writes(kind)) {
        change_print(u->ctl, key, kind == UPDATE_NEW ? "new" : "changed");
    }
}

static void update_end(struct update *up, struct kv_client *client,
                       const struct kv_result *r)
{
    up->done(client, r, up->ctx);
    kv_mem_free(up);
}

static void on_put(struct kv_client *client, const struct kv_result *r, void *ctx);

/* A full connection has other requests, and each of their results leads here again. */
static void waiting_start(struct updates *u, struct kv_client *client)
{
    while (u->waiting != NULL) {
        struct update *up = u->waiting;
        int rc = kv_start(client, up->put, on_put, up);

        if (rc == KV_ERR_BUSY) {
            return;
        }
        u->waiting = up->next;
        if (rc != 0) {
            update_end(up, client,
                       &(struct kv_result){.op = KV_OP_PUT,
                                           .error = rc,
                                           .outcome = KV_NOT_DONE,
                                           .text = kv_last_error(client)});
        }
    }
}

static void on_put(struct kv_client *client, const struct kv_result *r, void *ctx)
{
    struct update *up = ctx;
    struct updates *u = up->updates;

    if (r->error == 0) {
        bool is_present = up->put.has_if_rev && !r->swapped;

        update_count(u, up->put.key, is_present ? UPDATE_PRESENT : UPDATE_CHANGED);
    } else if (r->outcome == KV_UNKNOWN) { /* Another put may have failed first. */
        u->ctl->has_effect = true;
    }
    update_end(up, client, r);
    waiting_start(u, client);
}

static void on_get(struct kv_client *client, const struct kv_result *r, void *ctx)
{
    struct update *up = ctx;
    struct updates *u = up->updates;
    enum update_kind kind = update_kind_of(&up->put, r);

    if (!update_get_is_usable(u, r)) {
        update_end(up, client, r);
    } else if (u->is_dry_run || !update_writes(kind)) {
        update_count(u, up->put.key, kind);
        update_end(up, client, r);
    } else {
        /* Each further refusal would be a record in the audit log. */
        u->is_blind = u->is_blind || r->error != 0;
        up->next = u->waiting;
        u->waiting = up;
    }
    waiting_start(u, client);
}

int update_start(struct updates *u, struct kv_client *client, struct kv_request put,
                 kv_callback done, void *ctx)
{
    struct update *up =
        ctl_memory_require(kv_mem_zalloc(sizeof *up + put.key.len + put.value.len));
    int rc;

    *up = (struct update){.updates = u, .put = put, .done = done, .ctx = ctx};
    up->put.key = kv_mem(memcpy(up->bytes, put.key.data, put.key.len), put.key.len);
    up->put.value.data = memcpy(up->bytes + put.key.len, put.value.data, put.value.len);
    if (!u->is_dry_run && (u->is_blind || put.has_if_rev || is_always_a_change(&put))) {
        rc = kv_start(client, put, on_put, up);
    } else {
        rc = kv_start(client, update_get(u, &put), on_get, up);
    }
    if (rc != 0) {
        kv_mem_free(up);
    }
    return rc;
}

static const char *count_append(struct ctl *ctl, const char *text, uint64_t count,
                                const char *what)
{
    if (count == 0) {
        return text;
    }
    return ctl_text(ctl, "%s; %s %s", text, restore_count(ctl, count, NULL), what);
}

const char *updates_text(const struct updates *u, const char *written)
{
    const char *text;

    if (u->is_unknown) {
        return "either all keys were imported or none";
    }
    if (u->is_dry_run) {
        text = ctl_text(u->ctl, "dry run: %s would be imported", written);
    } else {
        text = ctl_text(u->ctl, "%s imported", written);
    }
    text = count_append(u->ctl, text, u->unchanged, "unchanged");
    return count_append(u->ctl, text, u->present, "already present");
}
