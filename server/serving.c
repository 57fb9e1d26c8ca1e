/* server/serving.c - the precedence of the reasons, and what each forbids. */
#include "server/serving.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "server/node.h"

/* In order of precedence: the operator is told what to resolve first. */
static const struct rule {
    enum serving_reason reason;
    uint32_t forbidden;
} rules[] = {
    /* The other reasons concern a member of a cluster. A vote before the cluster id is
     * stored could be repeated from another data directory. */
    {SERVING_BOOTSTRAP, SERVING_RAFT},
    /* Its remedy may discard the data that the following reasons would recover. Raft
     * continues, because the log may yet refute the claim. */
    {SERVING_DISPLACED, SERVING_CLIENTS},
    /* Its logs must not change while the nodes compare them. A held node is sent no
     * map, and begins no rebuild. */
    {SERVING_GENERATION, SERVING_RAFT},
    /* Entries must not be applied to a provisional state. That includes `meta`, so a
     * missing map is only a consequence. */
    {SERVING_REBUILD, SERVING_GROUPS},
    /* `meta` must run to deliver the map, and requests wait for it in the router. */
    {SERVING_MAP, 0},
};

_Static_assert(KV_ARRAY_COUNT(rules) == SERVING_REASONS_COUNT,
               "each reason needs a rule");

static void forbidden_update(struct serving *s)
{
    s->forbidden = 0;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rules); i++) {
        if (s->is_set[rules[i].reason]) {
            s->forbidden |= rules[i].forbidden;
        }
    }
}

void serving_reason_set(struct node *n, enum serving_reason reason)
{
    n->serving.is_set[reason] = true;
    forbidden_update(&n->serving);
}

void serving_reason_clear(struct node *n, enum serving_reason reason)
{
    n->serving.is_set[reason] = false;
    n->serving.texts[reason][0] = '\0';
    forbidden_update(&n->serving);
}

void serving_reason_describe(struct node *n, enum serving_reason reason,
                             const char *format, ...)
{
    va_list args;

    va_start(args, format);
    (void)vsnprintf(n->serving.texts[reason], SERVING_TEXT_BYTES, format, args);
    va_end(args);
}

const char *serving_reason_text(const struct node *n, enum serving_reason reason)
{
    return n->serving.texts[reason];
}

bool serving_waits_for(const struct node *n, enum serving_reason reason)
{
    return n->serving.is_set[reason];
}

bool serving_forbids(const struct node *n, enum serving_activity activity)
{
    return (n->serving.forbidden & (uint32_t)activity) != 0;
}

const char *serving_text(const struct node *n)
{
    for (size_t i = 0; i < KV_ARRAY_COUNT(rules); i++) {
        const char *text = serving_reason_text(n, rules[i].reason);

        /* A node that is held only to store a generation has nothing to report. */
        if (serving_waits_for(n, rules[i].reason) && text[0] != '\0') {
            return text;
        }
    }
    return "";
}

int serving_brief_bytes(const struct node *n)
{
    const char *text = serving_text(n);
    const char *end = strstr(text, ". ");

    return (int)(end != NULL ? (size_t)(end - text) : strlen(text));
}
