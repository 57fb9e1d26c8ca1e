/* server/times.c - saves the groups' clocks in the store's note "group-times".
 *
 *   u8 version, u64 id of the monotonic clock
 *   per group: u16 id, u64 term, u64 group time in ms, u64 monotonic time in ms
 *
 * The id has the bit TIMES_NO_ORIGIN if the clock has no origin. */
#include "server/times.h"

#include "common/base/err.h"
#include "server/apply/fields.h"
#include "server/group/group.h"

enum {
    TIMES_VERSION = 1,
    TIMES_NO_ORIGIN = 0x8000,
    TIMES_HEADER_BYTES = 1 + 8,
    TIMES_GROUP_BYTES = 2 + 8 + 8 + 8,
    TIMES_BYTES_MAX = TIMES_HEADER_BYTES + KV_GROUPS_MAX * TIMES_GROUP_BYTES,
};

_Static_assert((int)TIMES_BYTES_MAX <= (int)STORE_NOTE_BYTES_MAX,
               "all groups fit into one note");

static const char times_name[] = "group-times";

struct saved {
    raft_term term; /* Of the leader whose clock it follows. */
    struct clock clock;
};

struct times {
    struct disk_job job;
    bool is_writing;
    bool is_due;           /* A group's clock differs from the saved one. */
    bool has_new_term;     /* So does its term. */
    bool no_space;         /* The last write failed on a full disk. */
    uint64_t next_ms;      /* Earliest time of the next write. */
    uint64_t term_next_ms; /* The same, if a term has changed. */
    struct saved saved[KV_GROUPS_MAX];
    uint8_t bytes[TIMES_BYTES_MAX]; /* Owned by the job while is_writing. */
};

/* ---- encoding ---- */

static void clocks_load(struct node *n, struct times *t)
{
    uint64_t steady = n->env->ops->steady_name(n->env);
    struct fields f;
    size_t len = 0;

    if (n->store->ops->note_load(n->store, times_name, t->bytes, sizeof t->bytes,
                                 &len) != 0) {
        return;
    }
    f = fields_of(kv_bytes(t->bytes, len));
    if (fields_u8(&f) != TIMES_VERSION || fields_u64(&f) != steady || steady == 0) {
        return;
    }
    while (f.left >= TIMES_GROUP_BYTES) {
        uint16_t id = fields_u16(&f);
        group_id group = id % TIMES_NO_ORIGIN;
        struct saved at = {.term = fields_u64(&f)};

        at.clock.time_ms = fields_u64(&f);
        at.clock.steady_ms = fields_u64(&f);
        /* The true origin may be earlier, but is never later. */
        at.clock.origin = (id & TIMES_NO_ORIGIN) != 0 ? 0 : at.term;
        if (group < KV_GROUPS_MAX && at.clock.steady_ms <= n->now_ms) {
            t->saved[group] = at;
        }
    }
}

static struct kv_bytes clocks_encode(const struct node *n, struct times *t)
{
    uint8_t *p = fields_put_u8(t->bytes, TIMES_VERSION);

    p = fields_put_u64(p, n->env->ops->steady_name(n->env));
    for (group_id id = 0; id < n->groups_end; id++) {
        const struct group *g = node_group(n, id);

        if (g != NULL) {
            struct saved *at = &t->saved[id];

            at->clock = *group_clock(g, &at->term);
            p = fields_put_u16(p, at->clock.origin != 0 ? id : id | TIMES_NO_ORIGIN);
            p = fields_put_u64(p, at->term);
            p = fields_put_u64(p, at->clock.time_ms);
            p = fields_put_u64(p, at->clock.steady_ms);
        }
    }
    return kv_bytes(t->bytes, (size_t)(p - t->bytes));
}

static void on_saved(struct node *n, struct disk_job *job)
{
    struct times *t = n->times;

    t->is_writing = false;
    t->no_space = job->result == KV_ENOSPACE;
    if (t->no_space) {
        t->is_due = true;
        t->next_ms = n->now_ms + TIMES_FULL_MS;
        t->term_next_ms = t->next_ms;
        return;
    }
    t->next_ms = n->now_ms + TIMES_PAUSE_MS;
    t->term_next_ms = n->now_ms + TIMES_TERM_PAUSE_MS;
    if (job->result != 0) {
        node_halt(n, job->result, "%s failed: %s", disk_kind_text(job->kind),
                  kv_err_text(job->result));
    }
}

/* ---- life cycle ---- */

int times_new(struct node *n, struct times **out)
{
    struct times *t = kv_mem_zalloc(sizeof *t);

    if (t == NULL) {
        return KV_ENOMEM;
    }
    clocks_load(n, t);
    *out = t;
    return 0;
}

void times_free(struct times *t)
{
    kv_mem_free(t);
}

/* ---- queries and updates ---- */

uint64_t times_latest_ms(const struct node *n)
{
    uint64_t time_ms = 0;

    for (group_id id = 0; id < n->groups_end; id++) {
        const struct group *g = node_group(n, id);
        raft_term term;

        if (g != NULL) {
            time_ms = KV_MAX(time_ms, clock_at(group_clock(g, &term), n->now_ms));
        }
    }
    if (time_ms == 0) {
        return n->env->ops->wall_ms(n->env);
    }
    return time_ms;
}

struct clock times_saved(const struct node *n, group_id group, raft_term term)
{
    const struct saved *at = &n->times->saved[group];

    return at->term == term ? at->clock : (struct clock){0};
}

void times_check(struct node *n, group_id group, raft_term term,
                 const struct clock *clock)
{
    struct times *t = n->times;
    const struct saved *at = &t->saved[group];
    uint64_t time_ms = clock_at(clock, n->now_ms);
    uint64_t saved_ms = clock_at(&at->clock, n->now_ms);

    t->has_new_term = t->has_new_term || at->term != term;
    t->is_due = t->is_due || t->has_new_term ||
                (at->clock.origin == 0) != (clock->origin == 0) ||
                time_ms > saved_ms + TIMES_DRIFT_MS_MAX ||
                saved_ms > time_ms + TIMES_DRIFT_MS_MAX;
}

static uint64_t write_ms(const struct times *t)
{
    return t->has_new_term ? t->term_next_ms : t->next_ms;
}

void times_flush(struct node *n)
{
    struct times *t = n->times;
    bool is_last = n->phase == NODE_STOPPING && !t->no_space;

    if (!t->is_due || t->is_writing || (n->now_ms < write_ms(t) && !is_last)) {
        return;
    }
    t->is_writing = true;
    t->is_due = false;
    t->has_new_term = false;
    t->job = disk_note_job(n->store, times_name, clocks_encode(n, t), on_saved);
    disk_submit(n->disk, &t->job);
}

uint64_t times_deadline_ms(const struct node *n)
{
    const struct times *t = n->times;

    if (!t->is_due || t->is_writing) {
        return UINT64_MAX;
    }
    return write_ms(t);
}

bool times_are_saved(const struct node *n)
{
    const struct times *t = n->times;

    return (!t->is_due && !t->is_writing) || t->no_space;
}
