/* server/redis/eval/eval_view.c - a batch's view of the rows: the stored rows, overlaid
 * with the batch's own changes. */
#include <stdio.h>

#include "common/base/err.h"
#include "rpc/slot.h"
#include "common/util/text.h"
#include "server/apply/fields.h"
#include "server/redis/eval/eval_internal.h"

struct kv_bytes eval_prefix(uint8_t db, char space[EVAL_PREFIX_BYTES])
{
    size_t len = 3;

    if (db == 0) {
        return kv_bytes(space, 0);
    }
    (void)fields_put_bytes((uint8_t *)space, kv_bytes_str("{db"));
    if (db >= 10) {
        space[len++] = '1';
    }
    space[len++] = (char)('0' + db % 10);
    space[len++] = '}';
    return kv_bytes(space, len);
}

/* ---- permissions ---- */

bool eval_may(struct eval *r, uint32_t actions, struct kv_bytes key)
{
    const struct eval_world *w = r->world;

    r->work += w->permissions.len / 8;
    return !w->has_user || (user_actions_on(w->permissions, key) & actions) == actions;
}

bool eval_needs(struct eval *r, uint32_t actions, struct kv_bytes key)
{
    const struct eval_world *w = r->world;
    char quoted[TEXT_QUOTE_BYTES], advised[USER_ADVICE_BYTES];
    uint32_t lacking;

    if (eval_may(r, actions, key)) {
        eval_audit_key(r, key);
        return r->error == 0;
    }
    eval_audit_denied(r, key);
    lacking = actions & ~user_actions_on(w->permissions, key);
    eval_fail(
        r,
        "NOPERM user %.*s lacks the %s permission on %s; nothing was changed; grant it "
        "with: kvctl user allow %.*s %s",
        (int)w->user.len, (const char *)w->user.data, user_action_word(lacking),
        text_quote(key, quoted), (int)w->user.len, (const char *)w->user.data,
        user_permission_advise(lacking, key, advised));
    return false;
}

/* ---- lookup ---- */

static bool row_read(struct eval *r, struct eval_key *k)
{
    const struct eval_world *w = r->world;
    int rc = w->get(w->ctx, k->named.kind, k->named.name, &r->arena, &k->row);

    if (rc != 0 && rc != KV_ENOTFOUND) {
        r->error = rc;
        return false;
    }
    k->exists = rc == 0 && !eval_row_is_expired(w, &k->row);
    if (k->exists) {
        k->has_before = k->named.kind != ROW_RECEIPT;
    } else {
        /* An expired key may or may not have been deleted when the entry is applied. */
        k->row = (struct eval_row){0};
        k->has_before = k->named.kind == ROW_BLOOM;
    }
    k->before = k->row.value;
    k->until_before_ms = k->row.until_ms;
    r->work += EVAL_WORK_ROW + k->row.value.len / 4;
    return true;
}

/* `key` is borrowed for the call. */
static struct eval_key *row_find(struct eval *r, uint8_t kind, struct kv_bytes key,
                                 bool is_blind)
{
    struct eval_key *k = name_table_find(&r->keys, kind, key);

    if (k != NULL) {
        return k;
    }
    k = eval_alloc(r, sizeof *k + key.len);
    if (k == NULL) {
        return NULL;
    }
    *k = (struct eval_key){.named = {.kind = kind, .name = kv_bytes(k + 1, key.len)}};
    (void)fields_put_bytes((uint8_t *)(k + 1), key);
    if (!is_blind && !row_read(r, k)) {
        return NULL;
    }
    name_table_add(&r->keys, &k->named);
    return k;
}

struct eval_key *eval_row(struct eval *r, uint8_t kind, struct kv_bytes key)
{
    return row_find(r, kind, key, false);
}

static bool is_in_slot(struct eval *r, struct kv_bytes key)
{
    uint16_t slot = r->header.db == 0 ? slot_of(key) : r->header.slot;

    if (slot == r->header.slot ||
        ((r->header.flags & EVAL_ANY_SLOT) != 0 && !r->world->may_write)) {
        r->header.flags &= (uint8_t)~EVAL_LOOSE;
        return true;
    }
    if ((r->header.flags & EVAL_LOOSE) != 0) {
        eval_fail(r, EVAL_ELSEWHERE "%u", slot);
        buf_rewind(&r->audit.report,
                   r->audit.top_level_offset); /* The command is resent. */
    } else {
        eval_fail(r, "CROSSSLOT Keys in request don't hash to the same slot");
    }
    return false;
}

static struct eval_key *key_find(struct eval *r, struct kv_bytes name, uint32_t actions,
                                 bool is_blind)
{
    uint8_t space[KV_KEY_BYTES_MAX];
    struct kv_bytes prefix = eval_prefix(r->header.db, (char *)space);
    struct kv_bytes key = kv_bytes(space, prefix.len + name.len);

    if (key.len < KV_KEY_BYTES_MIN || key.len > KV_KEY_BYTES_MAX) {
        eval_fail(
            r,
            "ERR the key has %zu bytes; in database %u a key must have %d to %zu bytes",
            name.len, r->header.db, prefix.len == 0, KV_KEY_BYTES_MAX - prefix.len);
        return NULL;
    }
    (void)fields_put_bytes(space + prefix.len, name);
    if (!eval_needs(r, actions, key)) {
        return NULL;
    }
    if (!is_in_slot(r, key)) {
        return NULL;
    }
    return row_find(r, ROW_KV, key, is_blind);
}

struct eval_key *eval_key(struct eval *r, struct kv_bytes name)
{
    return key_find(r, name, USER_READ, false);
}

struct eval_key *eval_key_for(struct eval *r, struct kv_bytes name, uint32_t actions)
{
    return key_find(r, name, actions, false);
}

struct eval_key *eval_key_blind(struct eval *r, struct kv_bytes name)
{
    return key_find(r, name, USER_WRITE, true);
}

enum object_type eval_key_type(struct eval *r, const struct eval_key *k)
{
    if (k->object != NULL) {
        return k->object->type;
    }
    if (object_has_magic(k->row.value)) {
        r->work += k->row.value.len / 2;
    }
    return object_type_of(k->row.value);
}

struct eval_key *eval_key_of(struct eval *r, struct kv_bytes name,
                             enum object_type type)
{
    struct eval_key *k = eval_key(r, name);

    if (k != NULL && k->exists && eval_key_type(r, k) != type) {
        eval_refuse(
            r, "WRONGTYPE Operation against a key holding the wrong kind of value");
        return NULL;
    }
    return k;
}

struct kv_bytes eval_key_value(struct eval *r, struct eval_key *k)
{
    r->work += EVAL_WORK_MEMBER;
    if (k->exists && k->object != NULL && k->is_changed) {
        return object_pack(k->object);
    }
    return k->row.value;
}

/* ---- changes ---- */

void eval_key_changed(struct eval *r, struct eval_key *k)
{
    bool has_new_expiry = k->row.until_ms != 0 && k->row.until_ms != k->until_before_ms;

    KV_ASSERT(r->may_write);
    r->changes++;
    if (r->world->has_user && k->named.kind == ROW_KV) {
        uint32_t actions = k->exists ? USER_WRITE : USER_DELETE;

        if (has_new_expiry) {
            actions |= USER_DELETE;
        }
        (void)eval_needs(r, actions, k->named.name);
    }
    k->row.rev = k->exists ? r->world->rev : 0;
    if (!k->is_changed) {
        k->is_changed = true;
        k->index = r->rows++;
        r->work += EVAL_WORK_ROW;
        *r->changed_end = k;
        r->changed_end = &k->next_changed;
    }
}

/* Without a list of events, a node reports "set" or "del" once for each changed string
 * or deleted key. Batches for which that is right do not log their events. */
void eval_event(struct eval *r, const struct eval_key *k, const char *name)
{
    if (!k->is_changed || k->named.kind != ROW_KV || k->index > UINT16_MAX) {
        return;
    }
    if (k->index != r->events_count ||
        (strcmp(name, "set") != 0 && strcmp(name, "del") != 0)) {
        r->needs_events = true;
    }
    r->events_count++;
    effect_event_encode(&r->events,
                        (struct effect_event){(uint16_t)k->index, kv_bytes_str(name)});
}

void eval_key_encode(struct eval *r, struct eval_key *k)
{
    struct effect e = {.verb = k->exists ? EFFECT_PUT : EFFECT_DEL,
                       .kind = k->named.kind,
                       .key = k->named.name,
                       .until_ms = k->row.until_ms,
                       .unix_ms = k->row.unix_ms,
                       .value = eval_key_value(r, k)};

    k->row.value = e.value;
    if (k->has_before && k->exists && e.kind == ROW_KV && r->error == 0) {
        struct effect_hints hints = {0};

        if (k->object != NULL) {
            hints = object_hints(k->object, k->before);
        }
        effect_encode_splice(&r->effects, &e, k->before, hints);
    } else {
        effect_encode(&r->effects, &e, k->has_before ? &k->before : NULL);
    }
}

void eval_fail_too_large(struct eval *r)
{
    r->changes++; /* Forces reevaluation, which discards rows that were not read. */
    eval_fail(r, "ERR string exceeds maximum allowed size (proto-max-bulk-len)");
}

void eval_key_put(struct eval *r, struct eval_key *k, struct kv_bytes value)
{
    if (value.len > KV_VALUE_BYTES_MAX) {
        eval_fail_too_large(r);
        return;
    }
    k->exists = true;
    k->row.value = value;
    k->space = NULL;
    k->object = NULL;
    eval_key_changed(r, k);
}

uint8_t *eval_key_resize(struct eval *r, struct eval_key *k, size_t bytes)
{
    struct kv_bytes old = k->row.value;
    uint8_t *space = k->space;

    KV_ASSERT(bytes >= old.len);
    if (bytes > KV_VALUE_BYTES_MAX) {
        eval_fail_too_large(r);
        return NULL;
    }
    if (space == NULL || bytes > k->space_bytes) {
        k->space_bytes = space == NULL ? bytes + 1 : 2 * bytes;
        space = eval_alloc(r, k->space_bytes);
        if (space == NULL) {
            return NULL;
        }
        (void)fields_put_bytes(space, old);
        r->work += bytes / 4;
    }
    memset(space + old.len, 0, bytes - old.len);
    eval_key_put(r, k, kv_bytes(space, bytes));
    k->space = space;
    return space;
}

void eval_key_remove(struct eval *r, struct eval_key *k)
{
    k->exists = false;
    k->row = (struct eval_row){0};
    k->space = NULL;
    k->object = NULL;
    eval_key_changed(r, k);
}

void eval_key_del(struct eval *r, struct eval_key *k)
{
    eval_key_remove(r, k);
    eval_event(r, k, "del");
}

/* ---- objects ---- */

struct object *eval_object_new(struct eval *r, enum object_type type)
{
    struct object *o = eval_alloc(r, sizeof *o);

    if (o != NULL) {
        *o = (struct object){.type = type,
                             .arena = &r->arena,
                             .index = {.seed = r->keys.seed, .arena = &r->arena},
                             .bytes = OBJECT_HEADER_BYTES,
                             .work = &r->work,
                             .error = &r->error};
    }
    return o;
}

struct object *eval_object(struct eval *r, struct kv_bytes name, enum object_type type,
                           struct eval_key **out_key)
{
    struct eval_key *k = eval_key_of(r, name, type);

    if (k == NULL) {
        return NULL;
    }
    if (k->object == NULL || k->object->type != type) {
        k->object = eval_object_new(r, type);
        if (k->object != NULL && k->exists) {
            object_unpack(k->object, k->row.value);
        }
    }
    if (out_key != NULL) {
        *out_key = k;
    }
    return r->error == 0 ? k->object : NULL;
}

void eval_object_changed(struct eval *r, struct eval_key *k, const char *event)
{
    if (k->object->count == 0) {
        eval_key_remove(r, k);
        eval_event(r, k, event);
        eval_event(r, k, "del");
        return;
    }
    k->exists = true;
    eval_key_changed(r, k);
    eval_event(r, k, event);
    if (k->object->bytes > KV_VALUE_BYTES_MAX) {
        eval_fail(
            r,
            "ERR a hash, set or sorted set may hold at most %d bytes; nothing was "
            "changed; split it over several keys",
            KV_VALUE_BYTES_MAX);
    }
}

void eval_object_store(struct eval *r, struct resp_args a, struct object *o)
{
    struct eval_key *k;

    /* An empty result deletes the key, and that is a change only if the key exists. */
    if (o->count > 0) {
        k = eval_key_blind(r, a.v[1]);
    } else {
        k = eval_key_for(r, a.v[1], USER_WRITE | USER_DELETE);
    }
    if (k != NULL && o->count > 0) {
        k->row = (struct eval_row){0};
        k->space = NULL;
        k->object = o;
        eval_object_changed(r, k, eval_command_find(a.v[0])->name);
    } else if (k != NULL && k->exists) {
        eval_key_del(r, k);
    }
}
