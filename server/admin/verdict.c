/* server/admin/verdict.c - from findings to advice. */
#include "server/admin/verdict.h"

#include "common/base/bytes.h"

static enum verdict finding_verdict(const struct verify_finding *f, bool is_log)
{
    switch (f->result) {
    case VERIFY_SOUND:
        return VERDICT_SOUND;
    case VERIFY_REPAIRABLE:
        return VERDICT_REPAIR;
    case VERIFY_DAMAGED:
        return is_log ? VERDICT_REPLACE : VERDICT_REBUILD;
    case VERIFY_LOST:
        return VERDICT_LOST;
    case VERIFY_UNREADABLE:
        return VERDICT_UNREADABLE;
    case VERIFY_UNKNOWN:
        break;
    }
    return VERDICT_UNKNOWN;
}

enum verdict verdict_of(const struct verify_report *r,
                        const struct verify_finding **out_finding)
{
    enum verdict log = finding_verdict(&r->log, true);
    enum verdict state = finding_verdict(&r->state, false);
    enum verdict worst = KV_MAX(log, state);

    *out_finding = log >= state ? &r->log : &r->state;
    if (r->has_only_copy && (worst == VERDICT_REPAIR || worst == VERDICT_REBUILD)) {
        return VERDICT_RESTORE;
    }
    return worst;
}

const char *verdict_advice(enum verdict v, uint32_t node,
                           char out[VERDICT_ADVICE_BYTES])
{
    static const char *const texts[] = {
        [VERDICT_SOUND] = "no action is needed",
        [VERDICT_REPAIR] = "start the node: it fetches the damaged data from other "
                           "replicas; then replace the disk",
        [VERDICT_UNKNOWN] = "remove that cause, and run kvd --verify again",
        [VERDICT_REBUILD] = "start the node: it rebuilds its state if other replicas "
                            "have its groups; then replace the disk",
        [VERDICT_RESTORE] =
            "the only copy of a group is damaged: export the keys if the "
            "node still serves, and restore a backup on another disk: "
            "kvctl help restore",
        [VERDICT_LOST] =
            "restore the original files, or start with an empty --data-dir",
        [VERDICT_UNREADABLE] =
            "the data may be intact, so check the disk and try again; only if the "
            "error persists, replace the disk",
        [VERDICT_REPLACE] = "replace the disk, start with an empty --data-dir",
    };
    char id[16] = "ID";

    if (node != 0) {
        (void)snprintf(id, sizeof id, "%u", node);
    }
    if (v >= VERDICT_LOST) {
        (void)snprintf(out, VERDICT_ADVICE_BYTES,
                       "%s and run kvctl node replace %s, or restore a backup if this "
                       "is the only node (docs/recovery.md)",
                       texts[v], id);
    } else {
        (void)snprintf(out, VERDICT_ADVICE_BYTES, "%s", texts[v]);
    }
    return out;
}

static void finding_print(const struct verify_finding *f, const char *if_sound,
                          FILE *to)
{
    static const char *const marks[] = {
        [VERIFY_SOUND] = "ok",   [VERIFY_REPAIRABLE] = "!", [VERIFY_UNKNOWN] = "?",
        [VERIFY_DAMAGED] = "NO", [VERIFY_LOST] = "NO",      [VERIFY_UNREADABLE] = "?",
    };

    fprintf(to, "%-2s %s\n", marks[f->result],
            f->result == VERIFY_SOUND ? if_sound : f->text);
}

void verdict_print(const struct verify_report *r, uint32_t node, FILE *to)
{
    const struct verify_finding *finding;
    enum verdict v = verdict_of(r, &finding);
    char advice[VERDICT_ADVICE_BYTES];

    finding_print(&r->log, "log: pages, journal and entries", to);
    finding_print(&r->state, "state: pages, rows and sums", to);
    if (v == VERDICT_SOUND) {
        fputs("No damage was found.\n", to);
    } else {
        fprintf(to, "Next: %s.\n", verdict_advice(v, node, advice));
    }
}
