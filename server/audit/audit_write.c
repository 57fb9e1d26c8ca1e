/* server/audit/audit_write.c - the DISK_AUDIT job. */
#include "server/audit/audit_write.h"

#include "common/base/err.h"
#include "common/base/step_size.h"
#include "common/tls/secret.h"

enum {
    TAIL_BYTES = 2 * AUDIT_LINE_BYTES_MAX, /* A torn line and the line before it. */
    PIECE_BYTES = 1024 * 1024,             /* Approximate size of one write. */
};

/* The state of one chain during a job. */
struct writing {
    struct audit_writer *w;
    struct store *s;
    enum audit_chain chain;
    struct audit_chain_state *state;
    struct audit_end end; /* The chain's end after `piece`. */
    struct buf piece;
};

static int file_truncate(const struct writing *x, uint64_t number, uint64_t bytes)
{
    char name[AUDIT_NAME_BYTES];

    return x->s->ops->audit_cut(x->s, audit_file_name(x->chain, number, name), bytes);
}

/* Call only once the newest file exists: verification expects all retained files. */
static void oldest_remove(const struct writing *x)
{
    if (x->end.file > audit_files_max(x->chain)) {
        (void)file_truncate(x, x->end.file - audit_files_max(x->chain), 0);
    }
}

/* ---- recovery after a restart ---- */

static void file_found(void *ctx, const char *name)
{
    struct writing *x = ctx;

    x->end.file = KV_MAX(x->end.file, audit_file_number(x->chain, name));
}

/* Continues the chain from the last valid line. Invalid lines stay in the file, so that
 * verification reports them. */
static void head_find(struct audit_end *end, const uint8_t *data, size_t len)
{
    while (len > 0) {
        const uint8_t *before = memrchr(data, '\n', len - 1);
        size_t begin = before == NULL ? 0 : (size_t)(before - data) + 1;
        struct kv_bytes line = kv_bytes(data + begin, len - 1 - begin);
        struct audit_head head;

        if (audit_line_parse(line, &head)) {
            end->head = head;
            (void)audit_line_number(line, "users", &end->users_rev);
            return;
        }
        len = begin;
    }
}

/* Truncates a torn last line of the newest file. Returns KV_EAGAIN if the tail had no
 * complete line, so that the caller searches again. */
static int tail_take(struct writing *x, struct store_tail tail)
{
    char name[AUDIT_NAME_BYTES];
    int rc = x->s->ops->audit_tail(x->s, audit_file_name(x->chain, x->end.file, name),
                                   &tail);
    const uint8_t *last;
    size_t whole;

    if (rc != 0) {
        return rc;
    }
    last = memrchr(tail.data, '\n', tail.len);
    whole = last == NULL ? 0 : (size_t)(last - tail.data) + 1;
    x->end.bytes = tail.file_bytes - (tail.len - whole);
    if (whole < tail.len || whole == 0) {
        rc = file_truncate(x, x->end.file, x->end.bytes);
        if (rc != 0) {
            return rc;
        }
        x->state->torn_bytes += tail.len - whole;
    }
    head_find(&x->end, tail.data, whole);
    return whole == 0 ? KV_EAGAIN : 0;
}

static int end_find(struct writing *x)
{
    struct store_tail tail = {.data = kv_mem_zalloc(TAIL_BYTES), .len = TAIL_BYTES};
    int rc;

    if (tail.data == NULL) {
        return KV_ENOMEM;
    }
    do {
        x->end = (struct audit_end){0};
        rc = x->s->ops->audit_list(x->s, file_found, x);
        if (rc == 0 && x->end.file != 0) {
            rc = tail_take(x, tail);
        }
    } while (rc == KV_EAGAIN);
    kv_mem_free(tail.data);
    if (rc == 0) {
        oldest_remove(x);
        x->state->end = x->end;
        x->state->is_found = true;
    }
    return rc;
}

/* ---- lines ---- */

static size_t line_begin(struct writing *x, uint64_t wall_ms)
{
    size_t mark = audit_line_begin(&x->piece, &x->end.head);

    audit_put_time(&x->piece, "t", wall_ms);
    return mark;
}

static void line_end(struct writing *x, size_t mark)
{
    if (x->chain == AUDIT_ADMIN) {
        audit_put_number(&x->piece, "users", x->end.users_rev);
    }
    audit_line_end(&x->piece, mark, secret_hash, &x->end.head);
}

static void count_put(struct writing *x, const char *did, const char *unit,
                      uint64_t count)
{
    if (count > 0) {
        size_t mark = line_begin(x, x->w->wall_ms);

        audit_put_string(&x->piece, "did", kv_bytes_str(did));
        audit_put_number(&x->piece, unit, count);
        line_end(x, mark);
    }
}

static bool record_next(struct kv_bytes *io, struct audit_record *out,
                        struct kv_bytes *out_fields)
{
    if (io->len == 0) {
        return false;
    }
    memcpy(out, io->data, sizeof *out);
    *out_fields = kv_bytes(io->data + sizeof *out, out->bytes);
    *io = kv_bytes(out_fields->data + out->bytes, io->len - sizeof *out - out->bytes);
    return true;
}

static bool is_logged(const struct audit_record *r, const struct audit_end *end)
{
    return r->is_replayed && r->users_rev <= end->users_rev;
}

/* Moves records from *io to x->piece until the piece or the file is full, but at least
 * one. Returns the number of lines made from them. */
static uint64_t piece_make(struct writing *x, struct kv_bytes *io)
{
    struct audit_record r;
    struct kv_bytes fields;
    uint64_t count = 0;

    buf_reset(&x->piece);
    if (x->end.bytes == 0) {
        size_t mark = line_begin(x, x->w->wall_ms);

        audit_put_opening(&x->piece, &(struct audit_opening){
                                         x->w->node, x->w->directory, x->end.head});
        line_end(x, mark);
    }
    count_put(x, "audit.torn", "bytes", x->state->torn_bytes);
    count_put(x, "audit.lost", "lines", x->state->unreported);
    while ((count == 0 || (x->piece.len < step_size(PIECE_BYTES) &&
                           x->end.bytes + x->piece.len < x->w->file_bytes)) &&
           record_next(io, &r, &fields)) {
        size_t mark;

        if (is_logged(&r, &x->end)) {
            continue;
        }
        if (r.users_rev != 0) {
            x->end.users_rev = r.users_rev;
        }
        mark = line_begin(x, r.wall_ms);
        buf_append_bytes(&x->piece, fields);
        line_end(x, mark);
        count++;
    }
    return count;
}

/* Writes the next piece of *io. `is_full` forces a new file. */
static int piece_write(struct writing *x, struct kv_bytes *io, bool is_full)
{
    struct audit_chain_state *state = x->state;
    struct kv_bytes rest = *io;
    char name[AUDIT_NAME_BYTES];
    uint64_t count;

    x->end = state->end;
    if (is_full || x->end.file == 0 || x->end.bytes >= x->w->file_bytes) {
        x->end.file++;
        x->end.bytes = 0;
    }
    count = piece_make(x, &rest);
    if (count + state->unreported + state->torn_bytes > 0) {
        int rc;

        if (x->piece.error != 0) {
            return x->piece.error;
        }
        rc = x->s->ops->audit_append(x->s, audit_file_name(x->chain, x->end.file, name),
                                     x->end.bytes, buf_bytes(&x->piece));
        if (rc != 0) {
            return rc;
        }
        if (x->end.bytes == 0) {
            oldest_remove(x);
        }
        x->end.bytes += x->piece.len;
        state->end = x->end;
        state->unreported = state->torn_bytes = 0;
        x->w->written += count;
    }
    *io = rest;
    return 0;
}

static void chain_write(struct writing *x)
{
    struct audit_chain_state *state = x->state;
    struct kv_bytes rest = buf_bytes(&state->batch), fields;
    struct audit_record r;
    int rc = 0;

    if (!state->is_found) {
        rc = end_find(x);
    }
    while (rc == 0 && rest.len + state->unreported + state->torn_bytes > 0) {
        rc = piece_write(x, &rest, false);
        /* Another process changed the file. Preserve it as evidence and start a new
         * one. */
        if (rc == KV_ELOST) {
            rc = piece_write(x, &rest, true);
        }
    }
    /* Records remain only after a failure. A later line reports their number. */
    while (record_next(&rest, &r, &fields)) {
        if (!is_logged(&r, &state->end)) {
            state->unreported++;
            x->w->lost++;
        }
    }
    if (rc != 0) {
        x->w->error = rc;
    }
    buf_close(&state->batch);
}

void audit_write(struct audit_writer *w, struct store *s)
{
    w->written = w->lost = 0;
    w->error = 0;
    for (int chain = AUDIT_CHAINS - 1; chain >= 0; chain--) { /* Admin chain first. */
        struct writing x = {.w = w,
                            .s = s,
                            .chain = (enum audit_chain)chain,
                            .state = &w->chains[chain]};

        buf_init(&x.piece, PIECE_BYTES + 2 * AUDIT_LINE_BYTES_MAX);
        chain_write(&x);
        buf_close(&x.piece);
    }
}
