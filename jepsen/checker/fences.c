/* jepsen/checker/fences.c - checks that fencing tokens only grow; see fences.h. */
#include "jepsen/checker/fences.h"

#include <inttypes.h>
#include <stdlib.h>

#include "jepsen/checker/words.h"

/* By lock and key, with the newest token first. */
static int use_compare(const void *a, const void *b)
{
    const struct fences_use *x = a, *y = b;

    if (x->lock != y->lock) {
        return x->lock < y->lock ? -1 : 1;
    }
    if (x->key != y->key) {
        return x->key < y->key ? -1 : 1;
    }
    if (x->token != y->token) {
        return x->token > y->token ? -1 : 1;
    }
    return x->call < y->call ? -1 : x->call > y->call;
}

static void use_blame(const struct versions *all, const struct fences_use *use,
                      const struct fences_use *newer)
{
    const struct history *h = all->h;

    if (use->key == FENCES_GRANT) {
        versions_blame(all, "token-order", "Old token granted for lock", use->lock,
                       use->call, newer->call,
                       "%s got the token %" PRId64
                       ", after %s had got the token %" PRId64,
                       words_operation(h, &h->ops[use->call]).text, use->token,
                       words_operation(h, &h->ops[newer->call]).text, newer->token);
        return;
    }
    versions_blame(
        all, "ignored-fence", "Ignored fence on key", use->key, use->call, newer->call,
        "%s succeeded with the token %" PRId64 " of lock %" PRId64
        ", although %s had already used the key with the newer token %" PRId64,
        words_operation(h, &h->ops[use->call]).text, use->token, use->lock,
        words_operation(h, &h->ops[newer->call]).text, newer->token);
}

/* Judges the uses of one lock and key. */
static void key_judge(const struct versions *all, const struct fences_use *uses,
                      const struct fences_use *end)
{
    /* Of the uses with newer tokens, the first to complete and the first by version. */
    const struct fences_use *by_time = uses, *by_version = uses, *newer_end = uses;

    for (const struct fences_use *use = uses; use != end; use++) {
        for (; newer_end->token > use->token; newer_end++) {
            if (newer_end->end < by_time->end) {
                by_time = newer_end;
            }
            if (newer_end->latest < by_version->latest) {
                by_version = newer_end;
            }
        }
        if (use->key == FENCES_GRANT && use != uses && use[-1].token == use->token) {
            use_blame(all, use, use - 1);
        } else if (newer_end != uses && by_time->end < use->call) {
            use_blame(all, use, by_time);
        } else if (newer_end != uses && by_version->latest < use->earliest) {
            use_blame(all, use, by_version);
        }
    }
}

void fences_judge(const struct versions *all, struct fences_use *uses, size_t count)
{
    if (count == 0) {
        return;
    }
    qsort(uses, count, sizeof *uses, use_compare);
    for (size_t first = 0, i = 1; i <= count; i++) {
        if (i == count || uses[i].lock != uses[first].lock ||
            uses[i].key != uses[first].key) {
            key_judge(all, uses + first, uses + i);
            first = i;
        }
    }
}
