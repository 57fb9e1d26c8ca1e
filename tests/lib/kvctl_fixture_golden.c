/* tests/lib/kvctl_fixture_golden.c - filters, replies and masks for golden tests. */
#include "tests/lib/kvctl_fixture_golden.h"

#include <regex.h>

#include "rpc/waits.h"
#include "tests/rpc/diagnostics_sample.h"

enum {
    NOW_DIGITS = 13,
    NOW_OFF_MS_MAX = 600 * 1000,
};

void emit(struct buf *out, const char *format, ...)
{
    char text[4096];
    va_list args;
    size_t len;

    va_start(args, format);
    len = (size_t)vsnprintf(text, sizeof text, format, args);
    va_end(args);
    KV_ASSERT(len < sizeof text);
    buf_append(out, text, len);
}

uint64_t number_next(char **rest)
{
    const char *word = word_next(rest);

    assert_non_null(word);
    return strtoull(word, NULL, 0);
}

/* ---- filters ---- */

const char *filter_cut(char *line)
{
    static const char mark[] = " | only ";
    char *at = strstr(line, mark);

    if (at == NULL) {
        return NULL;
    }
    *at = '\0';
    return at + strlen(mark);
}

void filter_apply(struct buf *lines, size_t begin, const char *regex)
{
    size_t end = begin;
    regex_t compiled;

    if (regex == NULL) {
        return;
    }
    assert_int_equal(regcomp(&compiled, regex, REG_EXTENDED | REG_NOSUB), 0);
    for (size_t at = begin, len; at < lines->len; at += len) {
        char *line = (char *)lines->data + at;
        char *newline = memchr(line, '\n', lines->len - at);
        bool is_kept;

        KV_ASSERT(newline != NULL);
        len = (size_t)(newline - line) + 1;
        *newline = '\0';
        is_kept = regexec(&compiled, line, 0, NULL, 0) == 0;
        *newline = '\n';
        if (is_kept) {
            memmove(lines->data + end, line, len);
            end += len;
        }
    }
    regfree(&compiled);
    buf_rewind(lines, end);
}

/* ---- reports ---- */

/* Returns the numeric field `name`, or NULL. */
static uint64_t *diag_field(struct diag *f, const char *name, char **rest)
{
#define FIELD(member)       \
    {                       \
#member, &f->member \
    }
    const struct {
        const char *name;
        uint64_t *number;
    } rows[] = {FIELD(reads),           FIELD(writes),      FIELD(uptime_ms),
                FIELD(disk_bytes),      FIELD(log_bytes),   FIELD(log_quota_bytes),
                FIELD(disk_free_bytes), FIELD(state_bytes), FIELD(state_quota_bytes),
                FIELD(swap_bytes),      FIELD(auth),        FIELD(damages)};
#undef FIELD
    struct diag_times *times = strcmp(name, "gets") == 0    ? &f->gets
                               : strcmp(name, "puts") == 0  ? &f->puts
                               : strcmp(name, "syncs") == 0 ? &f->syncs
                                                            : NULL;

    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        if (strcmp(name, rows[i].name) == 0) {
            return rows[i].number;
        }
    }
    return times == NULL ? NULL : &times->buckets[number_next(rest) % DIAG_BUCKETS];
}

void diag_change(char *rest)
{
    static const char *const zones[] = {"north", "east", "south"};
    uint32_t node = (uint32_t)number_next(&rest);

    for (const char *name; (name = word_next(&rest)) != NULL;) {
        uint64_t *number = diag_field(world_diag(node), name, &rest);

        if (number != NULL) {
            *number = number_next(&rest);
        } else if (strcmp(name, "full") == 0) {
            world_diag(node)->is_full = true;
        } else if (strcmp(name, "restoring") == 0) {
            world.r.is_restoring = true;
        } else if (strcmp(name, "point") == 0) {
            world.r.point_at_ms = WORLD_NOW_MS - number_next(&rest);
            world.r.point_every_ms = 10000;
        } else if (strcmp(name, "down") == 0) {
            world_kill(node, 120000);
        } else if (strcmp(name, "impaired") == 0) {
            world_impair_node(node);
        } else if (strcmp(name, "unheard") == 0) {
            world_mute(node, DIAG_NONE);
        } else if (strcmp(name, "zone") == 0) {
            world.nodes[node - 1].zone = zones[number_next(&rest) % 3];
        } else if (strcmp(name, "clock") == 0) {
            world.r.wall_at_ms = WORLD_NOW_MS + number_next(&rest);
        } else if (strcmp(name, "cluster") == 0) {
            world.r.cluster = number_next(&rest);
        } else if (strcmp(name, "behind") == 0) {
            struct diag_replica *x = world_replica(node, (uint32_t)number_next(&rest));

            x->applied = WORLD_INDEX - number_next(&rest);
            x->age_ms = number_next(&rest);
        } else {
            fail_msg("unknown diagnostics field %s", name);
        }
    }
}

void report_reset(char *rest)
{
    uint32_t nodes = (uint32_t)number_next(&rest);
    uint32_t groups = (uint32_t)number_next(&rest);

    world_make(nodes, groups, (uint32_t)number_next(&rest));
}

void report_append(struct buf *b, char *rest)
{
    world.r.asked = number_next(&rest);
    diag_encode(b, &world.r);
}

/* ---- waits ---- */

void waits_append(struct buf *b, char *rest)
{
    for (const char *kind; (kind = word_next(&rest)) != NULL;) {
        struct rpc_wait w = {.kind = RPC_WAIT_CUT};
        uint8_t under[RPC_UNDER_BYTES_MAX];
        uint8_t *end = under;

        if (strcmp(kind, "cut") != 0) {
            w.text = kv_bytes_str(word_next(&rest));
        }
        if (strcmp(kind, "lock") == 0) {
            w.kind = RPC_WAIT_LOCK;
            w.number = (uint16_t)number_next(&rest);
        } else if (strcmp(kind, "holder") == 0) {
            w.kind = RPC_WAIT_HOLDER;
            w.id = number_next(&rest);
        } else if (strcmp(kind, "waiter") == 0) {
            w.kind = RPC_WAIT_WAITER;
            w.number = (uint16_t)number_next(&rest);
            w.age_ms = (uint32_t)number_next(&rest);
            for (uint64_t left = number_next(&rest); left > 0; left--) {
                struct rpc_under one = {.lock = kv_bytes_str(word_next(&rest))};

                one.token = number_next(&rest);
                end = rpc_under_put(end, &one);
            }
            w.under = kv_bytes(under, (size_t)(end - under));
        }
        rpc_wait_append(b, &w);
    }
}

/* ---- masks ---- */

#define DIGITS "0123456789"

/* Replaces `len` bytes with a text that is not longer. */
static void replace_span(char *at, size_t len, const char *text)
{
    size_t used = strlen(text);

    assert_true(used <= len);
    memmove(at + used, at + len, strlen(at + len) + 1);
    for (size_t i = 0; i < used; i++) {
        at[i] = text[i];
    }
}

static char nonce_letter(struct nonces *n, const char *nonce)
{
    size_t i = 0;

    while (i < n->count && memcmp(n->seen[i], nonce, NONCE_DIGITS) != 0) {
        i++;
    }
    assert_true(i < NONCES_MAX);
    memcpy(n->seen[i], nonce, NONCE_DIGITS);
    n->count = KV_MAX(n->count, i + 1);
    return (char)('A' + i);
}

void mask_proofs(char *text, struct nonces *n, bool has_pid)
{
    for (char *at = text; (at = strchr(at, '\'')) != NULL;) {
        size_t digits = strspn(++at, DIGITS);
        char *behind = at + digits;

        if (digits == NOW_DIGITS && *behind == '\'' &&
            ctl_clock_ms() - strtoull(at, NULL, 10) < NOW_OFF_MS_MAX) {
            replace_span(at, digits, "NOW");
        } else if (digits > 0 && *behind == ' ' &&
                   strspn(behind + 1, DIGITS "abcdef") == NONCE_DIGITS) {
            char name[NONCE_DIGITS];

            (void)snprintf(name, sizeof name, "%.*s %c", has_pid ? 3 : (int)digits,
                           has_pid ? "PID" : at, nonce_letter(n, behind + 1));
            replace_span(at, digits + 1 + NONCE_DIGITS, name);
        }
    }
}

void mask_secret(struct buf *requests, size_t begin)
{
    char *at;

    buf_append(requests, "", 1);
    at = (char *)requests->data + begin;
    for (int i = 0; i < 3; i++) {
        at += strcspn(at, " ");
        at += *at != '\0';
    }
    if (*at >= '1' && *at <= '9') {
        replace_span(at, strspn(at, DIGITS), "S");
    }
    buf_rewind(requests, begin + strlen((char *)requests->data + begin));
}

void mask_times(char *text, size_t places)
{
    for (char *at = text; *at != '\0'; at++) {
        bool is_named = strncmp(at, "_ms\":", 5) == 0 ||
                        (strncmp(at, "_us\":", 5) == 0 && at[5] != '0');
        size_t digits;

        if (is_named && strspn(at + 5, DIGITS) > 0) {
            replace_span(at + 5, strspn(at + 5, DIGITS), "T");
        }
        if (*at != ' ') {
            continue;
        }
        replace_span(at, strspn(at, " "), " ");
        digits = strspn(at + 1, DIGITS);
        if (digits > 0 && at[1 + digits] == '.' &&
            strspn(at + 2 + digits, DIGITS) == places &&
            at[2 + digits + places] != '.') {
            replace_span(at + 1, digits + 1 + places, "T");
        }
    }
}

void mask_version(char *text)
{
    char *at = strstr(text, KV_VERSION_STRING);

    if (at != NULL) {
        replace_span(at, strlen(KV_VERSION_STRING), "X.Y.Z");
    }
}
