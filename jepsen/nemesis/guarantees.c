/* jepsen/nemesis/guarantees.c - the faults of `make partition-test`; see the header. */
#include "jepsen/nemesis/guarantees.h"

enum {
    REST_MS = 2000,
    /* A judged partition outlasts --recovery-max by this, so that an outage can too. */
    JUDGED_MS = 2000,
    DEPOSED_MS = 4000, /* The deposed leader steps down after 5 s. */
    SHARE_MS_MIN = 400,
    SLOW_JUDGED_MS = 3000,
};

/* The order of the list. `deposed` precedes the other partitions because its leader
 * needs options that only a start can give. The clocks jump when many keys have a TTL.
 * The power failure follows the slow node, and so ends the time for which the others
 * avoid it. */
enum place {
    DEPOSED,
    ALONE,
    MINORITY,
    PARTIAL,
    FOLLOWERS,
    CLOCK,
    SLOW,
    POWER,
};

static int64_t time_ms(const struct round_fault *f)
{
    return f->kind != NULL ? (int64_t)f->length_ms + f->rest_ms : 0;
}

/* Leaves the faults that the cluster excludes without a kind. */
static void list_fill(struct round_fault *list, const struct nemesis_options *o)
{
    const uint32_t judged_ms = o->recovery_max_ms + JUDGED_MS;
    const uint32_t slow_ms =
        KV_MAX(o->recovery_max_ms, (uint32_t)NEMESIS_IMPAIRED_MS) + SLOW_JUDGED_MS;
    const bool spares_node = o->replicas >= 3 && o->write_quorum < o->replicas;

    if (!o->lacks_disk) {
        list[CLOCK] =
            (struct round_fault){"clock", "forward", .length_ms = 1500, .rest_ms = 500};
        list[POWER] =
            (struct round_fault){"power", "all", .length_ms = 500, .rest_ms = 3000};
    }
    if (o->nodes < 3) {
        return;
    }
    list[ALONE] = (struct round_fault){"partition", "leaders", .length_ms = judged_ms,
                                       .rest_ms = REST_MS};
    list[MINORITY] = (struct round_fault){"partition", "leaders-minority",
                                          .length_ms = judged_ms, .rest_ms = REST_MS};
    /* Beside a cut-off leader, its pending entries hide a quorum that is too small. */
    list[FOLLOWERS] = (struct round_fault){"partition", "followers", .length_ms = 1500,
                                           .rest_ms = 500};
    /* Otherwise the node that `deposed` needs might have no replica. */
    if (spares_node && o->replicas * o->groups >= o->nodes) {
        list[DEPOSED] = (struct round_fault){"deposed", "one", .length_ms = DEPOSED_MS,
                                             .rest_ms = REST_MS};
    }
    if (o->has_indirect) {
        list[PARTIAL] = (struct round_fault){
            "partial", "leaders", .length_ms = judged_ms, .rest_ms = REST_MS};
    }
    if (spares_node && !o->lacks_shapes && !o->has_bottleneck) {
        list[SLOW] = (struct round_fault){"narrow", "leaders", .length_ms = slow_ms,
                                          .rest_ms = REST_MS};
    }
}

/* Fits the partitions into `ms`. The leader alone keeps its length if that was given,
 * or if it takes at most half of the time. */
static void partitions_shorten(struct round_fault *list, int64_t ms, bool is_given)
{
    const bool keeps_alone = is_given || 2 * time_ms(&list[ALONE]) <= ms;
    int64_t count = 0, share_ms;

    for (enum place i = DEPOSED; i <= PARTIAL; i++) {
        if (i == ALONE && keeps_alone) {
            ms -= time_ms(&list[i]);
        } else if (list[i].kind != NULL) {
            count++;
        }
    }
    share_ms = KV_MAX(ms / KV_MAX(count, 1), (int64_t)SHARE_MS_MIN);
    for (enum place i = DEPOSED; i <= PARTIAL; i++) {
        if ((i != ALONE || !keeps_alone) && time_ms(&list[i]) > share_ms) {
            list[i].rest_ms = (uint32_t)KV_MIN(share_ms / 4, (int64_t)REST_MS);
            list[i].length_ms = (uint32_t)share_ms - list[i].rest_ms;
        }
    }
}

static void list_fit(struct round_fault *list, const struct nemesis_options *o)
{
    static const enum place extras[] = {POWER, CLOCK, FOLLOWERS, SLOW};
    int64_t left_ms = (int64_t)o->phase_ms;

    for (enum place i = DEPOSED; i <= PARTIAL; i++) {
        left_ms -= time_ms(&list[i]);
    }
    if (left_ms < 0) {
        partitions_shorten(list, (int64_t)o->phase_ms, o->long_partition_ms != 0);
    }
    for (size_t i = 0; i < KV_ARRAY_COUNT(extras); i++) {
        struct round_fault *f = &list[extras[i]];

        if (time_ms(f) > left_ms) {
            f->kind = NULL;
        }
        left_ms -= time_ms(f);
    }
}

void guarantees_init(struct guarantees *g, const struct nemesis_options *o,
                     struct prng *prng)
{
    struct round_fault list[GUARANTEES_FAULTS_MAX] = {{0}};

    list_fill(list, o);
    for (enum place i = DEPOSED; i <= POWER && o->fault_ms != 0; i++) {
        list[i].length_ms = o->fault_ms;
    }
    if (o->long_partition_ms != 0) {
        list[ALONE].length_ms = o->long_partition_ms;
    }
    list_fit(list, o);
    for (enum place i = PARTIAL; i > ALONE; i--) {
        const uint64_t other = prng_between(prng, ALONE, i);
        const struct round_fault f = list[i];

        list[i] = list[other];
        list[other] = f;
    }
    *g = (struct guarantees){.left_ms = (int64_t)o->phase_ms,
                             .has_deposed = list[DEPOSED].kind != NULL};
    for (enum place i = DEPOSED; i <= POWER; i++) {
        if (list[i].kind != NULL) {
            g->faults[g->count++] = list[i];
        }
    }
}

const struct round_fault *guarantees_next(struct guarantees *g)
{
    const struct round_fault *f;

    if (g->count == 0) {
        return NULL;
    }
    f = &g->faults[g->next % g->count];
    /* The waits for a ready cluster take some of the time. */
    if (g->next >= g->count && time_ms(f) + REST_MS > g->left_ms) {
        return NULL;
    }
    g->next++;
    g->left_ms -= time_ms(f);
    return f;
}
