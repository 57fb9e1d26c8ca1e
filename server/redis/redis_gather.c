/* server/redis/redis_gather.c - groups a session's commands into batches.
 *
 * A write starts after all earlier commands of its session have ended, and no later
 * command starts before it ends. Only reads of different slots, and the keys of one
 * command, run concurrently. A command need not wait for an unsent batch that it can
 * join: one of its slot or, for a plain SET, one of plain SETs. */
#include "server/redis/redis_internal.h"

#include "common/base/step_size.h"
#include "rpc/slot.h"
#include "server/apply/txn_message.h"

static bool slots_have(const uint8_t *slots, uint16_t slot)
{
    return (slots[slot / 8] >> (slot % 8) & 1) != 0;
}

static bool shares_slot(const struct redis_call *c, uint16_t slot,
                        const struct redis_part *p)
{
    uint8_t common = 0;

    if (c->slots == NULL) {
        return p->slots.len > 0 ? slots_have(p->slots.data, slot)
                                : p->header.slot == slot;
    }
    if (p->slots.len == 0) {
        return slots_have(c->slots, p->header.slot);
    }
    for (size_t i = 0; i < KV_SLOTS / 8; i++) {
        common |= c->slots[i] & p->slots.data[i];
    }
    return common != 0;
}

/* Returns true if the call must not overtake the batch `p`. */
static bool must_follow(const struct redis_call *c, struct eval_header header,
                        const struct redis_part *p)
{
    if (shares_slot(c, header.slot, p) ||
        ((p->header.flags | header.flags) & EVAL_LOOSE) != 0) {
        return true;
    }
    /* The first key of a split command has waited for the earlier commands. */
    return (c->is_write || p->is_write) && c->s->spread_at <= 1;
}

/* Returns the batch that the call must follow, or NULL. Sets *out_must_wait if there
 * are several, or if there is none but too many bytes are in flight. */
static struct redis_part *blocking_part_find(const struct redis_call *c,
                                             struct eval_header header,
                                             bool *out_must_wait)
{
    struct redis_part *found = NULL;
    size_t bytes = 0;

    for (struct redis_part *p = c->s->head; p != NULL; p = p->next) {
        if (p->state == PART_DONE || p->state == PART_MERGED) {
            continue;
        }
        bytes += p->body.len;
        if (!must_follow(c, header, p)) {
            continue;
        }
        if (found != NULL) {
            *out_must_wait = true;
            return found;
        }
        found = p;
    }
    *out_must_wait =
        found == NULL && bytes >= 128 * step_size(REDIS_SENT_BYTES_MAX / 128);
    return found;
}

/* Returns true if the command is to be a quorum read. It must need nothing but the rows
 * and remaining TTLs of the keys that it names. */
static bool is_quorum_read(const struct redis_call *c)
{
    return c->s->is_quorum && !c->is_write && c->command->key_first != 0 &&
           (c->command->flags & CMD_R) != 0 &&
           strcmp(c->command->family, "bloom") != 0 &&
           strstr(c->command->name, "expiretime") == NULL;
}

static bool may_join(const struct redis_call *c, const struct redis_part *p,
                     struct eval_header header)
{
    if (c->s->is_late && p->is_write != c->is_write) {
        return false; /* The writes will be refused, but the reads are served. */
    }
    if (p->state != PART_OPEN || p->is_alone || c->raw.len == 0) {
        return false;
    }
    if (p->is_sets && p->body.len >= redis_sets_bytes_enough(c->s->frontend)) {
        return false;
    }
    if (p->is_wide || p->header.slot != header.slot) {
        return p->is_sets && redis_is_plain_set(c) &&
               p->count < redis_sets_batch_max(c->n) &&
               p->body.len + c->raw.len < PART_TXN_BYTES_MAX;
    }
    return p->header.db == header.db &&
           ((p->header.flags ^ header.flags) & EVAL_RESP3) == 0 &&
           p->is_quorum == is_quorum_read(c) && p->max_age_ms == c->s->max_age_ms &&
           p->count < 2 * step_size(REDIS_PART_COMMANDS_MAX / 2) &&
           p->body.len + c->raw.len < REDIS_PART_BYTES_ENOUGH;
}

/* Adds a command to the batch of `p`. Returns false if memory runs out. */
static bool join(struct redis_session *s, struct redis_part *p)
{
    struct redis_part *last = p->last_merged;

    if (last != s->tail) {
        last = redis_part_push(s, PART_MERGED);
        if (last == NULL) {
            return false;
        }
        p->last_merged->next_merged = last;
        p->last_merged = last;
    }
    last->own++;
    p->count++;
    return true;
}

struct redis_part *redis_part_open(struct redis_call *c, struct eval_header header,
                                   bool is_alone)
{
    struct redis_session *s = c->s;
    bool must_wait;
    struct redis_part *p = blocking_part_find(c, header, &must_wait);

    c->is_deferred = true;
    if (must_wait || s->parts >= 4 * step_size(REDIS_PARTS_MAX / 4)) {
        return NULL;
    }
    if (s->head != NULL && redis_parts_are_short(s->frontend)) {
        return NULL;
    }
    if (p != NULL) {
        if (is_alone || !may_join(c, p, header)) {
            return NULL;
        }
        if (!join(s, p)) {
            return NULL;
        }
        p->is_sets = p->is_sets && redis_is_plain_set(c);
        p->is_wide |= p->header.slot != header.slot;
        c->is_deferred = false;
        return p;
    }
    p = redis_part_push(s, PART_OPEN);
    if (p == NULL) {
        return NULL;
    }
    if (s->open == NULL) {
        s->open = p;
    } else {
        s->open_last->next_open = p;
    }
    s->open_last = p->last_merged = p;
    p->header = header;
    p->header.flags |= EVAL_FREES;
    p->is_alone = is_alone;
    p->is_sets = redis_is_plain_set(c);
    p->max_age_ms = s->max_age_ms;
    p->is_quorum = is_quorum_read(c);
    p->count = p->own = 1;
    eval_header_encode(&p->body, &header);
    c->is_deferred = false;
    return p;
}

void redis_part_add(struct redis_part *p, struct resp_args a, bool is_write)
{
    resp_command(&p->body, a);
    p->count++;
    p->own++;
    p->is_write |= is_write;
}

struct redis_part *redis_fetch(struct redis_call *c, uint16_t slot)
{
    struct redis_part *p = redis_part_open(c, (struct eval_header){.slot = slot}, true);

    if (p != NULL) {
        p->join = JOIN_FETCH;
        p->header.flags = 0;
        p->max_age_ms = 0;
        p->is_quorum = false;
        p->count = p->own = 0;
        c->s->is_waiting = true;
    }
    c->is_deferred = true;
    return p;
}

bool redis_slot_of(const struct redis_call *c, uint16_t *out)
{
    struct eval_keys keys = eval_command_keys(c->command, c->a);

    if (c->s->db != 0) {
        *out = c->s->frontend->slots[c->s->db];
        return true;
    }
    if (keys.first == keys.end) {
        return false;
    }
    *out = slot_of(c->a.v[keys.first]);
    return true;
}

static bool spreads(const struct redis_call *c, uint16_t slot)
{
    if ((c->command->flags & CMD_SPREADS) == 0 || c->s->db != 0 || c->token != 0 ||
        c->a.count != c->all.count) {
        return false;
    }
    for (uint32_t i = 2; i < c->a.count && c->s->spread_at == 0; i++) {
        if (slot_of(c->a.v[i]) != slot) {
            return true;
        }
    }
    return c->s->spread_at != 0;
}

/* Sends one part per key. If a key must wait, the command later resumes there. */
static void spread(struct redis_call *c, struct eval_header header)
{
    struct redis_session *s = c->s;

    s->frontend->loop_work += (size_t)c->a.count * 16;
    /* Checks all keys first, so that a denied command deletes nothing. */
    for (uint32_t i = 1; c->is_write && s->spread_at == 0 && i < c->a.count; i++) {
        if (!principal_may(s->principal, USER_DELETE, c->a.v[i])) {
            redis_refuse(c, USER_DELETE, c->a.v[i]);
            return;
        }
    }
    for (s->spread_at = KV_MAX(s->spread_at, 1u); s->spread_at < c->a.count;
         s->spread_at++) {
        struct kv_bytes words[] = {c->a.v[0], c->a.v[s->spread_at]};
        struct redis_part *p;

        header.slot = slot_of(words[1]);
        p = redis_part_open(c, header, true);
        if (p == NULL) {
            return;
        }
        resp_command(&p->body, (struct resp_args){words, 2});
        p->is_write = c->is_write;
        p->join = resp_is(words[0], "mget") ? JOIN_LIST : JOIN_SUM;
        p->is_last = s->spread_at + 1 == c->a.count;
    }
    s->spread_at = 0;
}

/* Gives a read of several slots one part, which redis_mget.c executes. */
static void atomic_read_open(struct redis_call *c, struct eval_header header)
{
    uint8_t slots[KV_SLOTS / 8] = {0};
    struct redis_part *p;

    c->s->frontend->loop_work += (size_t)c->a.count * 64;
    for (uint32_t i = 1; i < c->a.count; i++) {
        uint16_t slot = slot_of(c->a.v[i]);

        slots[slot / 8] |= (uint8_t)(1u << (slot % 8));
    }
    c->slots = slots;
    p = redis_part_open(c, header, true);
    c->slots = NULL;
    if (p != NULL) {
        resp_command(&p->body, c->a);
        buf_append(&p->slots, slots, sizeof slots);
    }
}

void redis_cmd_keyed(struct redis_call *c)
{
    struct eval_header header = {.db = c->s->db, .flags = c->s->is_3 ? EVAL_RESP3 : 0};
    struct redis_part *p;

    if (!redis_slot_of(c, &header.slot)) {
        header.flags |= EVAL_LOOSE;
    } else if (spreads(c, header.slot)) {
        if (c->s->spread_at == 0 && redis_is_atomic_read(c)) {
            atomic_read_open(c, header);
        } else {
            spread(c, header);
        }
        return;
    }
    p = redis_part_open(c, header, c->token != 0 || (header.flags & EVAL_LOOSE) != 0);
    if (p == NULL) {
        return;
    }
    buf_append_bytes(&p->body, c->raw);
    if (c->raw.len == 0) {
        resp_command(&p->body, c->all);
    }
    p->is_write |= c->is_write;
    p->token = c->token;
    buf_append_bytes(&p->lock, c->lock);
    if (c->is_write && (c->command->flags & CMD_FREES) == 0) {
        p->header.flags &= (uint8_t)~EVAL_FREES;
    }
}
