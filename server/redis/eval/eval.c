/* server/redis/eval/eval.c - executes a batch and encodes its changes as effects.
 *
 * There is no undo log. If a top-level command fails after a change, the batch is
 * evaluated again and stops before that command. The command is then the first of the
 * next batch, where it fails alone. */
#include <stdarg.h>
#include <stdio.h>

#include "common/base/duration.h"
#include "common/base/err.h"
#include "common/tls/secret.h"
#include "common/base/step_size.h"
#include "server/apply/effect.h"
#include "server/apply/fields.h"
#include "server/redis/eval/eval_internal.h"

enum {
    BATCH_COMMANDS_MAX = 1024,
    BATCH_BLOCK_BYTES = 16 * 1024,
    BATCH_MEMORY_MAX = 96 * 1024 * 1024,
    BATCH_BUDGETS_MAX = 3, /* And at most this multiple of the memory budget. */
    BATCH_SPARE_BYTES_MAX = 64 * 1024, /* A buffer's capacity between batches. */
    BATCH_REPLY_BYTES_ENOUGH = 1024 * 1024,
    BATCH_AUDIT_BYTES_ENOUGH = 64 * 1024,
    BATCH_RECEIPT_BYTES = EVAL_KEPT_BYTES_MAX + 1024,
};

/* ---- life cycle ---- */

int eval_new(struct eval **out)
{
    struct eval *r = kv_mem_zalloc(sizeof *r);

    if (r == NULL) {
        return KV_ENOMEM;
    }
    buf_init(&r->replies, EVAL_REPLY_BYTES_MAX);
    buf_init(&r->effects, EVAL_EFFECTS_BYTES_MAX);
    buf_init(&r->events, EVAL_EFFECTS_BYTES_MAX);
    buf_init(&r->published, EVAL_EFFECTS_BYTES_MAX);
    buf_init(&r->audit.report, EVAL_AUDIT_BYTES_MAX);
    arena_init(&r->arena, BATCH_BLOCK_BYTES, BATCH_MEMORY_MAX);
    r->scripts = (struct eval_cache){.bytes_max = EVAL_SCRIPT_CACHE_BYTES,
                                     .item_free = kv_mem_free};
    r->cursors = (struct eval_cache){.bytes_max = EVAL_CURSOR_CACHE_BYTES,
                                     .item_free = kv_mem_free};
    *out = r;
    return 0;
}

int eval_new_within(size_t budget_bytes, struct eval **out)
{
    int rc = eval_new(out);

    if (rc == 0 && budget_bytes < BATCH_MEMORY_MAX / BATCH_BUDGETS_MAX) {
        (*out)->arena.max_bytes = BATCH_BUDGETS_MAX * budget_bytes;
    }
    return rc;
}

void eval_free(struct eval *r)
{
    if (r != NULL) {
        buf_close(&r->replies);
        buf_close(&r->effects);
        buf_close(&r->events);
        buf_close(&r->published);
        buf_close(&r->audit.report);
        arena_close(&r->arena);
        eval_cache_close(&r->scripts);
        eval_cache_close(&r->cursors);
        kv_mem_free(r);
    }
}

static void buffer_reset(struct buf *b)
{
    if (b->cap > BATCH_SPARE_BYTES_MAX) {
        buf_close(b);
    }
    buf_reset(b);
}

/* Keeps the audit report, which also covers a command that was rolled back. */
static void results_discard(struct eval *r)
{
    buffer_reset(&r->replies);
    buffer_reset(&r->effects);
    buffer_reset(&r->events);
    buffer_reset(&r->published);
    arena_reset(&r->arena);
}

void eval_result_release(struct eval *r)
{
    results_discard(r);
    buffer_reset(&r->audit.report);
}

void eval_begin(struct eval *r)
{
    results_discard(r);
    r->keys = (struct name_table){.seed = r->world->seed, .arena = &r->arena};
    r->changed = NULL;
    r->changed_end = &r->changed;
    r->changes = r->rows = r->filters = 0;
    r->events_count = 0;
    r->needs_events = false;
    r->may_write = r->world->may_write;
    r->in_script = false;
    r->sources = NULL;
    if (r->scripts.items.count + r->cursors.items.count == 0) {
        r->scripts.items.seed = r->cursors.items.seed = r->world->seed;
    }
    r->clock = (struct eval_clock){.begin_work = r->work};
    r->work_max = r->work + EVAL_WORK_MAX;
    r->error = 0;
    r->failure[0] = '\0';
}

/* ---- for commands ---- */

void eval_fail(struct eval *r, const char *format, ...)
{
    va_list args;

    if (eval_has_failed(r)) {
        return;
    }
    va_start(args, format);
    (void)vsnprintf(r->failure, sizeof r->failure, format, args);
    va_end(args);
}

bool eval_spend(struct eval *r, uint64_t work)
{
    r->work += work;
    if (r->work > r->work_max && r->in_script) {
        eval_fail(
            r,
            "ERR the script exceeds %d ms of CPU time or %d million units of work; "
            "nothing was changed; split it into smaller steps",
            (int)(EVAL_CPU_US_MAX / US_PER_MS), EVAL_WORK_MAX / 1000000);
    } else if (r->work > r->work_max) {
        eval_fail(
            r,
            "ERR the command or MULTI exceeds %d million units of work; nothing was "
            "changed; split it into smaller steps",
            EVAL_WORK_MAX / 1000000);
    }
    return !eval_has_failed(r);
}

void *eval_alloc(struct eval *r, size_t bytes)
{
    void *p = arena_alloc(&r->arena, bytes);

    if (p == NULL) {
        r->error = KV_ENOMEM;
    }
    return p;
}

void eval_refuse(struct eval *r, const char *error)
{
    resp_line(r->out, '-', kv_bytes_str(error));
}

bool eval_int(struct eval *r, struct kv_bytes arg, int64_t *out)
{
    if (!resp_parse_int(arg, out)) {
        eval_refuse(r, EVAL_NOT_AN_INT);
        return false;
    }
    return true;
}

/* A failed allocation, unlike an exceeded limit, is transient and may be retried. */
static void memory_check(struct eval *r, const struct buf *b)
{
    if (r->error == 0 && b->error != 0 && b->is_starved) {
        r->error = KV_ENOMEM;
    }
}

void eval_score(struct eval *r, struct resp_out out, double score)
{
    uint64_t work;

    if (out.buf->error != 0) {
        return;
    }
    work = resp_double_is_short(score) ? EVAL_WORK_MEMBER : EVAL_WORK_DIGITS;
    if (eval_spend(r, work)) {
        resp_double(out, score);
    }
}

static void replies_check(struct eval *r)
{
    memory_check(r, &r->replies);
    memory_check(r, &r->published);
    if (r->replies.error != 0 || r->published.error != 0) {
        eval_fail(
            r,
            "ERR the reply exceeds %d bytes; nothing was changed; request less data "
            "at a time",
            EVAL_REPLY_BYTES_MAX);
    }
}

static void execute(struct eval *r, const struct eval_command *c, struct resp_args a)
{
    size_t mark = buf_mark(&r->replies);

    if ((c->flags & CMD_W) != 0 && !r->may_write) {
        eval_refuse(r, "ERR Write commands are not allowed from read-only scripts.");
    } else {
        eval_audit_walk(r, c);
        c->execute(r, a);
    }
    r->work += EVAL_WORK_COMMAND + (r->replies.len - mark) / 2;
    replies_check(r);
}

void eval_call(struct eval *r, struct resp_args a)
{
    const struct eval_command *c =
        eval_command_check(eval_command_find(a.v[0]), a, r->out);

    if (c != NULL &&
        (c->execute == NULL || (r->in_script && (c->flags & CMD_SCRIPT) != 0))) {
        eval_refuse(r, "ERR This Redis command is not allowed from script");
    } else if (c != NULL && eval_spend(r, 0)) {
        execute(r, c, a);
    }
    replies_check(r);
}

/* ---- MULTI ---- */

static bool command_next(struct eval *r, struct resp_args *out)
{
    r->error = resp_split(&r->rest, &r->arena, out);
    if (r->error == 0 && out->count == 0) {
        r->error = KV_EPROTO;
    }
    return r->error == 0;
}

/* Returns true if a key of WATCH has a different revision. */
static bool watched_key_changed(struct eval *r, struct resp_args a)
{
    for (uint32_t i = 2; i + 1 < a.count; i += 2) {
        const struct eval_key *k;
        int64_t rev;

        if (a.v[i].len < KV_KEY_BYTES_MIN || a.v[i].len > KV_KEY_BYTES_MAX) {
            return true;
        }
        k = eval_row(r, ROW_KV, a.v[i]);
        if (k == NULL || !resp_parse_int(a.v[i + 1], &rev) ||
            k->row.rev != (uint64_t)rev) {
            return true;
        }
    }
    return false;
}

/* kvd.exec COUNT [row key, revision]...: executes the rest of the body atomically. */
void eval_cmd_exec(struct eval *r, struct resp_args a)
{
    struct resp_args next;
    int64_t count;
    bool is_valid = resp_parse_int(a.v[1], &count) && count >= 0;

    if (!is_valid || watched_key_changed(r, a)) {
        resp_nil_array(r->out);
        r->rest.len = 0;
        return;
    }
    resp_list(r->out, RESP_ARRAY, (size_t)count);
    for (; count > 0 && !eval_has_failed(r); count--) {
        size_t mark = buf_mark(&r->replies);

        if (!command_next(r, &next)) {
            break;
        }
        eval_audit_command_begin(r, next);
        eval_call(r, next);
        if (!eval_has_failed(r) && r->replies.len > mark &&
            r->replies.data[mark] == '-') {
            eval_fail(r, "EXECABORT Transaction discarded because of: %.*s",
                      (int)(r->replies.len - mark - 3),
                      (const char *)r->replies.data + mark + 1);
        }
    }
    r->rest.len = 0;
}

/* ---- top-level commands ---- */

static void top_level_execute(struct eval *r)
{
    size_t mark = buf_mark(&r->replies);
    const struct eval_command *c;
    struct resp_args a;

    r->work_max = r->work + EVAL_WORK_MAX;
    r->audit.top_level_offset = buf_mark(&r->audit.report);
    if (!command_next(r, &a)) {
        return;
    }
    eval_audit_command_begin(r, a);
    c = eval_command_again(&r->last, a.v[0]);
    if (c == NULL || c->execute == NULL || !eval_arity_fits(c, a)) {
        eval_call(r, a); /* Writes the error; the sender has another kvd version. */
    } else {
        execute(r, c, a);
    }
    script_state_close(r);
    eval_audit_outcome_set(r, mark);
}

/* Executes up to `most` top-level commands and returns their number. r->failure belongs
 * to the next command. */
static uint32_t batch_execute(struct eval *r, uint32_t most)
{
    uint64_t enough = r->work + EVAL_WORK_ENOUGH;
    uint32_t count = 0;

    do {
        size_t mark = buf_mark(&r->replies), published = buf_mark(&r->published);
        uint32_t changes = r->changes;

        top_level_execute(r);
        if (r->error != 0 || (r->failure[0] != '\0' && r->changes != changes) ||
            (r->replies.error != 0 && count > 0)) {
            break;
        }
        if (r->failure[0] != '\0') {
            buf_rewind(&r->replies, mark);
            buf_rewind(&r->published, published);
            eval_refuse(r, r->failure);
            r->failure[0] = '\0';
        }
        count++;
    } while (count < most && r->rest.len > 0 && r->work < enough &&
             r->replies.len < BATCH_REPLY_BYTES_ENOUGH &&
             r->audit.report.len < BATCH_AUDIT_BYTES_ENOUGH);
    return count;
}

/* Encodes the changed rows from `first` on. Returns the total size of their values. */
static size_t effects_encode(struct eval *r, struct eval_key *first)
{
    size_t written = 0;

    for (struct eval_key *k = first; k != NULL && r->error == 0; k = k->next_changed) {
        eval_key_encode(r, k);
        written += k->row.value.len;
    }
    r->work += written / 4;
    return written;
}

/* Appends the events. If they do not fit, nodes infer events from the effects. */
static void events_encode(struct eval *r)
{
    memory_check(r, &r->events);
    if (r->needs_events && r->events.error == 0 &&
        r->effects.len + r->events.len < EVAL_EFFECTS_BYTES_MAX) {
        buf_append(&r->effects, &(uint8_t){EFFECT_EVENTS}, 1);
        buf_append_bytes(&r->effects, buf_bytes(&r->events));
    }
}

/* Encodes the effects. Returns true if they and a receipt fit into one entry. */
static bool effects_fit(struct eval *r)
{
    uint32_t puts = 0;
    size_t written_bytes;

    for (const struct eval_key *k = r->changed; k != NULL; k = k->next_changed) {
        if (k->exists) {
            puts++;
        }
    }
    if (puts >= EFFECTS_MAX || r->rows > EVAL_ROWS_MAX) {
        return false;
    }
    written_bytes = effects_encode(r, r->changed);
    return written_bytes <= EVAL_WRITTEN_BYTES_MAX - BATCH_RECEIPT_BYTES &&
           r->effects.error == 0 &&
           r->effects.len <= EVAL_EFFECTS_BYTES_MAX - BATCH_RECEIPT_BYTES;
}

static struct kv_bytes commands_of(struct kv_bytes body)
{
    return kv_bytes(body.data + EVAL_HEADER_BYTES, body.len - EVAL_HEADER_BYTES);
}

static void begin(struct eval *r, const struct eval_header *header,
                  struct kv_bytes body)
{
    eval_begin(r);
    (void)buf_grow(&r->replies, 1); /* Ensures that r->replies.data is not NULL. */
    r->header = *header;
    r->out = (struct resp_out){&r->replies, (header->flags & EVAL_RESP3) != 0};
    r->rest = commands_of(body);
}

/* Returns the number of top-level commands that have a reply. */
static uint32_t evaluate(struct eval *r, struct eval_header header,
                         struct kv_bytes body)
{
    char failure[sizeof r->failure];
    uint32_t most = step_size(BATCH_COMMANDS_MAX);

    while (most > 0) {
        uint32_t count;

        begin(r, &header, body);
        eval_audit_begin(r);
        count = batch_execute(r, most);
        if (r->error == KV_ENOMEM && r->arena.taken_bytes > r->arena.max_bytes / 2) {
            r->error = 0; /* A retry would fail in the same way. */
            eval_fail(
                r,
                "ERR the command, MULTI or script needs more than %zu MiB of memory; "
                "nothing was changed; split it into smaller steps%s",
                r->arena.max_bytes >> 20,
                r->arena.max_bytes < BATCH_MEMORY_MAX
                    ? ", or raise --memory-bytes to 32M"
                    : "");
        }
        if (r->error != 0) {
            return count;
        }
        if (r->failure[0] == '\0' && effects_fit(r)) {
            return count;
        }
        memory_check(r, &r->effects);
        if (r->error != 0) {
            return count;
        }
        /* There is no undo log, so the batch is evaluated again: up to the failed
         * command, or half of it if its effects were too large. */
        most = r->failure[0] != '\0' ? count : count / 2;
    }
    /* The first command fails alone. If it has an error already, that one stays. */
    eval_fail(
        r,
        "ERR a command, MULTI or script may change at most %u keys, write at most "
        "%d of them with %d MiB, and log %d bytes; nothing was changed; split the keys "
        "over several commands, and send those without MULTI",
        EVAL_ROWS_MAX, EFFECTS_MAX - 1, EVAL_WRITTEN_BYTES_MAX / (1024 * 1024),
        EVAL_EFFECTS_BYTES_MAX - BATCH_RECEIPT_BYTES);
    eval_audit_outcome_set(r, 0);
    memcpy(failure, r->failure, sizeof failure);
    begin(r, &header, body);
    eval_refuse(r, failure);
    return 1;
}

static void refuse_fenced(struct eval *r)
{
    struct resp_args a;

    eval_refuse(
        r,
        "FENCED the fencing token is outdated or its lock is no longer held; acquire "
        "the lock again");
    eval_audit_begin(r);
    if (command_next(r, &a)) {
        eval_audit_command_begin(r, a);
        eval_audit_outcome_set(r, 0);
    }
}

int eval_evaluate(struct eval *r, const struct eval_world *w, struct kv_bytes body,
                  struct eval_result *out)
{
    struct eval_header header;
    uint32_t count = 1;

    *out = (struct eval_result){0};
    if (!eval_header_decode(body, &header)) {
        return KV_EPROTO;
    }
    r->world = w;
    r->work = 0;
    buf_reset(&r->replies);
    buf_reset(&r->audit.report);
    if (eval_get_alone(r, &header, commands_of(body))) {
        eval_audit_begin(r);
        *out = (struct eval_result){.count = 1,
                                    .replies = buf_bytes(&r->replies),
                                    .audit = buf_bytes(&r->audit.report),
                                    .work = r->work};
        if (r->error != 0) {
            return r->error;
        }
        return r->replies.error;
    }
    r->work = 0;
    prng_init(&r->prng, w->seed);
    begin(r, &header, body);
    if (!eval_receipt_repeat(r, &count)) {
        struct eval_key **end;

        if (w->is_fenced) {
            refuse_fenced(r);
        } else {
            count = evaluate(r, header, body);
        }
        /* The effects so far are encoded; only the receipt's row is added. */
        end = r->changed_end;
        eval_receipt_keep(r, count);
        (void)effects_encode(r, *end);
        events_encode(r);
    }
    *out = (struct eval_result){.count = count,
                                .replies = buf_bytes(&r->replies),
                                .effects = buf_bytes(&r->effects),
                                .changed = r->changed,
                                .published = buf_bytes(&r->published),
                                .audit = buf_bytes(&r->audit.report),
                                .work = r->work};
    if (r->error != 0) {
        return r->error;
    }
    if (r->replies.error != 0 || r->audit.report.error != 0) {
        return KV_ENOMEM;
    }
    return r->effects.error;
}

/* ---- bodies ---- */

void eval_header_encode(struct buf *b, const struct eval_header *h)
{
    uint8_t *p = buf_reserve(b, EVAL_HEADER_BYTES);

    if (p != NULL) {
        (void)fields_put_u16(fields_put_u8(fields_put_u8(p, h->db), h->flags), h->slot);
    }
}

bool eval_header_decode(struct kv_bytes body, struct eval_header *out)
{
    struct fields f = fields_of(body);

    out->db = fields_u8(&f);
    out->flags = fields_u8(&f);
    out->slot = fields_u16(&f);
    return !f.bad && f.left > 0 && out->db < EVAL_DATABASES && out->slot < KV_SLOTS;
}

void eval_keys_each(struct kv_bytes body, struct arena *arena,
                    void (*found)(void *ctx, struct kv_bytes key), void *ctx)
{
    uint8_t space[KV_KEY_BYTES_MAX];
    struct eval_header header;
    struct resp_args a;
    size_t prefix;

    if (!eval_header_decode(body, &header)) {
        return;
    }
    prefix = eval_prefix(header.db, (char *)space).len;
    body = commands_of(body);
    for (uint32_t n = 0; n < BATCH_COMMANDS_MAX; n++) {
        const struct eval_command *c;
        struct eval_keys keys;

        if (resp_split(&body, arena, &a) != 0 || a.count == 0) {
            return;
        }
        c = eval_command_find(a.v[0]);
        if (c == NULL || !eval_arity_fits(c, a)) {
            continue;
        }
        keys = eval_command_keys(c, a);
        for (uint32_t i = keys.first; i < keys.end; i = eval_keys_next(keys, i)) {
            if (prefix + a.v[i].len > 0 && prefix + a.v[i].len <= sizeof space) {
                (void)fields_put_bytes(space + prefix, a.v[i]);
                found(ctx, kv_bytes(space, prefix + a.v[i].len));
            }
        }
    }
}

void eval_script_name(struct kv_bytes text, char out[41])
{
    secret_sha1_text(text, out);
}
