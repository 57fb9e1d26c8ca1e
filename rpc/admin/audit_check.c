/* rpc/admin/audit_check.c - verifies a chain in one pass, up to the first fault. */
#include "rpc/admin/audit_check.h"

#include <stdarg.h>
#include <stdio.h>

struct walk {
    const struct audit_check *c;
    struct audit_verdict *v;
    char name[AUDIT_NAME_BYTES];
    unsigned long long line; /* Within the file, from 1. */
    struct audit_head head;
    uint64_t seal_n; /* The next n that a seal covers. */
    bool has_seal;
};

/* Records the finding and returns false. */
KV_PRINTF(2, 3) static bool found(struct walk *w, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    (void)vsnprintf(w->v->finding, sizeof w->v->finding, format, args);
    va_end(args);
    return false;
}

static bool line_next(struct kv_bytes *io, struct kv_bytes *out)
{
    const uint8_t *end = io->len == 0 ? NULL : memchr(io->data, '\n', io->len);

    if (end == NULL) {
        return false;
    }
    *out = kv_bytes(io->data, (size_t)(end - io->data));
    *io = kv_bytes(end + 1, io->len - out->len - 1);
    return true;
}

/* Compares the current head with its seals, and finds the next sealed line. */
static bool seals_agree(struct walk *w)
{
    struct kv_bytes rest = w->c->seals;
    struct audit_seal seal;
    bool is_named = false, differs = false;

    w->seal_n = UINT64_MAX;
    while (audit_seal_next(&rest, &seal)) {
        const struct audit_head *h = &seal.heads[w->c->chain];

        w->has_seal |= seal.directory == w->c->directory && h->n > 0;
        if (seal.directory == w->c->directory && h->n > w->head.n) {
            w->seal_n = KV_MIN(w->seal_n, h->n);
        } else if (seal.directory == w->c->directory && h->n == w->head.n) {
            is_named = true;
            differs |= memcmp(h->hash, w->head.hash, sizeof h->hash) != 0;
        }
    }
    if (differs) {
        return found(w,
                     "%s line %llu: does not match its seal; one of the lines "
                     "n=%llu to n=%llu was changed, removed or added, and the "
                     "hashes were recomputed",
                     w->name, w->line,
                     (unsigned long long)KV_MAX(w->v->sealed_n + 1, w->v->first_n),
                     (unsigned long long)w->head.n);
    }
    if (is_named) {
        w->v->sealed_n = w->head.n;
    }
    return true;
}

/* Diagnoses a line that breaks the chain, using the next line to identify the cause. */
static bool line_blame(struct walk *w, struct kv_bytes line, struct kv_bytes rest)
{
    unsigned long long due = w->head.n + 1;
    struct audit_head parsed = {0}, following = {0};
    struct kv_bytes next = {0};
    bool is_line = audit_line_parse(line, &parsed);

    if (!line_next(&rest, &next) || !audit_line_parse(next, &following)) {
        following.n = 0;
    }
    if (is_line && parsed.n + 1 == due && following.n != due + 1) {
        return found(w,
                     "%s line %llu: was added, or the previous line was: both "
                     "have n=%llu",
                     w->name, w->line, due - 1);
    }
    if (audit_line_follows(next, &w->head, w->c->sha256)) {
        return found(w, "%s line %llu: was added", w->name, w->line);
    }
    if (is_line && parsed.n > due && following.n != due + 1) {
        return found(w, "%s line %llu: %llu %s removed before it, starting at n=%llu",
                     w->name, w->line, parsed.n - due,
                     parsed.n - due == 1 ? "line was" : "lines were", due);
    }
    return found(w, "%s line %llu: was changed (n=%llu)", w->name, w->line, due);
}

/* Takes the initial head from the first line of the oldest retained file. */
static bool chain_begin(struct walk *w, struct kv_bytes line, uint64_t number)
{
    struct audit_opening o;

    if (number > 1) {
        if (!audit_opening_parse(line, &o)) {
            return found(w, "%s line 1: was changed, removed or added", w->name);
        }
        w->head = o.before;
    }
    w->v->first_n = w->head.n + 1;
    return seals_agree(w);
}

static bool opening_check(struct walk *w, struct kv_bytes line)
{
    struct audit_opening o;

    if (!audit_opening_parse(line, &o) || o.node != w->c->node ||
        o.directory != w->c->directory) {
        return found(w, "%s: does not belong to this data directory of node %u",
                     w->name, w->c->node);
    }
    return true;
}

static bool file_check(struct walk *w, uint64_t number)
{
    struct kv_bytes rest, line;

    if (!w->c->read(w->c->ctx, audit_file_name(w->c->chain, number, w->name), &rest)) {
        return found(w, "%s: is missing", w->name);
    }
    for (w->line = 1; line_next(&rest, &line); w->line++) {
        if (w->v->first_n == 0 && !chain_begin(w, line, number)) {
            return false;
        }
        if (!audit_line_follows(line, &w->head, w->c->sha256)) {
            return line_blame(w, line, rest);
        }
        (void)audit_line_parse(line, &w->head);
        if (w->line == 1 && !opening_check(w, line)) {
            return false;
        }
        if (w->head.n == w->seal_n && !seals_agree(w)) {
            return false;
        }
        w->v->last_n = w->head.n;
    }
    w->v->is_torn = rest.len > 0;
    if (number < w->c->newest && (rest.len > 0 || w->line == 1)) {
        return found(w, "%s line %llu: was truncated", w->name, w->line);
    }
    return true;
}

void audit_check(const struct audit_check *c, struct audit_verdict *out)
{
    struct walk w = {.c = c, .v = out};
    uint32_t kept = audit_files_max(c->chain);
    uint64_t oldest = c->newest > kept ? c->newest - kept + 1 : 1;
    char next[AUDIT_NAME_BYTES];

    *out = (struct audit_verdict){0};
    if (!seals_agree(&w)) {
        return;
    }
    for (uint64_t i = oldest; i <= c->newest; i++) {
        if (!file_check(&w, i)) {
            return;
        }
    }
    (void)audit_file_name(c->chain, c->newest + 1, next);
    if (w.seal_n != UINT64_MAX && c->newest == 0) {
        (void)found(&w, "%s: is missing, or a later file is: n=%llu is sealed", next,
                    (unsigned long long)w.seal_n);
    } else if (w.seal_n != UINT64_MAX) {
        (void)found(&w,
                    "%s line %llu: was removed with all later lines, or %s is "
                    "missing: n=%llu is sealed",
                    w.name, w.line, next, (unsigned long long)w.seal_n);
    } else if (w.has_seal && out->sealed_n == 0) {
        (void)found(&w,
                    "%s: no sealed line remains; the files were replaced, or all "
                    "were written while the node could not reach the meta group",
                    w.name);
    }
}
