/* jepsen/handoffs.c - reads handoffs from the nodes' logs; see handoffs.h. */
#include "jepsen/handoffs.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/arena.h"

enum {
    HANDOFFS_LINE_BYTES = 512,
    HANDOFFS_MAX = 65536,
};

static uint64_t field_of(const char *line, const char *name)
{
    const char *at = strstr(line, name);

    return at == NULL ? 0 : strtoull(at + strlen(name), NULL, 10);
}

static int handoff_compare(const void *a, const void *b)
{
    const struct handoff *x = a;
    const struct handoff *y = b;

    return (x->move > y->move) - (x->move < y->move);
}

size_t handoffs_read(const struct run *r, struct handoff *out, size_t cap)
{
    char line[HANDOFFS_LINE_BYTES];
    size_t count = 0;

    for (uint32_t i = 0; i < r->o->nodes; i++) {
        FILE *f = fopen(r->nodes[i].log_path, "re");

        if (f == NULL) {
            continue; /* The verdict "logs" reports it. */
        }
        while (count < cap && fgets(line, sizeof line, f) != NULL) {
            if (strstr(line, " handoff=done ") != NULL) {
                out[count++] = (struct handoff){
                    .move = field_of(line, " move="),
                    .from = field_of(line, "group="),
                    .to = field_of(line, " to="),
                    .slots = field_of(line, " slots="),
                    .bytes = field_of(line, " bytes="),
                    .pause_us = field_of(line, " pause_us="),
                    .unavailable_us = field_of(line, " unavailable_us="),
                };
            }
        }
        fclose(f);
    }
    qsort(out, count, sizeof *out, handoff_compare);
    return count;
}

void handoffs_judge(struct run *r)
{
    struct handoff *all;
    struct verdict *v;
    size_t count, to_newer = 0;

    if (strstr(r->o->nemesis, "groups") == NULL) {
        return;
    }
    v = run_verdict(r, "handoffs");
    all = kv_mem_zalloc(HANDOFFS_MAX * sizeof *all);
    if (all == NULL) {
        verdict_doubt(v, "out of memory");
        return;
    }
    count = handoffs_read(r, all, HANDOFFS_MAX);
    for (size_t i = 0; i < count; i++) {
        if (all[i].to > all[i].from) {
            to_newer++;
        }
    }
    snprintf(v->text, sizeof v->text, "%zu completed", count);
    verdict_fact(v, "handoffs", (double)count);
    verdict_fact(v, "to_newer_group", (double)to_newer);
    verdict_fact(v, "to_older_group", (double)(count - to_newer));
    if (count == 0) {
        verdict_doubt(v, "no handoff was completed; raise --time or --interval");
    }
    kv_mem_free(all);
}
