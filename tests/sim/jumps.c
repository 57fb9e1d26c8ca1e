/* tests/sim/jumps.c - records revision jumps. */
#include "tests/sim/jumps.h"

#include <inttypes.h>

void jumps_note(struct sim *s, uint32_t group, raft_index index, uint64_t rev)
{
    uint64_t known = jumps_rev(s, group, index);
    uint64_t copies = s->counts.older_copies + s->counts.majorities_copied;

    if (rev == known) {
        return;
    }
    /* Peers cannot tell a start that a full disk did not count from a rollback. */
    if (rev < known || (copies == 0 && s->counts.disk_uncounted_starts == 0)) {
        judge_fail(&s->judge, JUDGE_NUMBERS,
                   "group %u jumps from revision %" PRIu64 " to %" PRIu64 "%s", group,
                   known, rev, rev < known ? "" : ", although no node was restored");
    }
    s->jumps = kv_mem_realloc(s->jumps, (s->jumps_count + 1) * sizeof *s->jumps);
    KV_ASSERT(s->jumps != NULL);
    s->jumps[s->jumps_count++] = (struct sim_jump){group, index, rev};
    s->counts.revision_jumps++;
}

uint64_t jumps_rev(const struct sim *s, uint32_t group, raft_index index)
{
    for (uint32_t i = s->jumps_count; i > 0; i--) {
        const struct sim_jump *j = &s->jumps[i - 1];

        if (j->group == group && j->index <= index) {
            return j->rev + (index - j->index);
        }
    }
    return index;
}

raft_index jumps_index(const struct sim *s, uint32_t group, uint64_t rev)
{
    raft_index index = rev;

    for (uint32_t i = 0; i < s->jumps_count; i++) {
        const struct sim_jump *j = &s->jumps[i];

        if (j->group == group) {
            index =
                j->rev <= rev ? j->index + (rev - j->rev) : KV_MIN(index, j->index - 1);
        }
    }
    return index;
}

bool jumps_outdate(const struct sim *s, struct kv_bytes token)
{
    for (uint32_t i = 0; i < s->jumps_count; i++) {
        uint64_t rev = token_rev(token, s->jumps[i].group);

        if (rev != 0 && rev < s->jumps[i].rev) {
            return true;
        }
    }
    return false;
}
