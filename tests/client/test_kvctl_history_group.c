/* tests/client/test_kvctl_history_group.c - which replica `kvctl history` reads.
 *
 * Three modeled replicas have one change at each revision, and send one per page. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

/* A copy of the module, whose requests go to the model. */
#define history_group_init  tested_init
#define history_group_close tested_close
#define history_group_next  tested_next
#define ctl_wait            model_wait
#define ctl_result_fail     model_result_fail
#define kv_result_free      model_result_free
#include "client/kvctl/kv/history_group.c" /* NOLINT(bugprone-suspicious-include) */

enum {
    NODES = 3,
    CREATED_REV = 10,
    END_REV = 19,
    ALL = 30, /* Replicas have applied more than the command must show. */
};

struct replica {
    uint64_t floor, applied_rev;
    /* From this position on, it fails with `error`, or else has `later_floor`. */
    uint64_t change_rev;
    int error;
    uint64_t later_floor;
    uint32_t slow_count; /* So many pages end before the disk has delivered a change. */
};

struct model_result {
    struct kv_result result; /* First member. */
    struct buf page;
};

static const struct replica *replicas;
static int results_count;
static uint32_t slow_pages_count;

int model_wait(struct ctl *ctl, struct kv_request request,
               const struct kv_result **out_result)
{
    const struct replica *r = &replicas[request.node - 1];
    struct model_result *m = kv_mem_zalloc(sizeof *m);
    uint64_t after = request.lock_token;
    bool has_changed = after >= r->change_rev;
    struct history_page page = {.applied_rev = r->applied_rev, .next.rev = after};

    (void)ctl;
    assert_non_null(m);
    page.floor = has_changed && r->later_floor != 0 ? r->later_floor : r->floor;
    page.since_ms = 100 * page.floor;
    page.is_complete = page.floor == CREATED_REV;
    buf_init(&m->page, 1024);
    history_page_begin(&m->page);
    if (after >= page.floor && slow_pages_count < r->slow_count) {
        slow_pages_count++;
    } else if (after >= page.floor && after < r->applied_rev) {
        history_page_add(&m->page, &(struct history_page_change){.rev = after + 1});
        page.next.rev++;
    }
    history_page_end(&m->page, &page);
    m->result.value = kv_mem(m->page.data, m->page.len);
    m->result.error = has_changed ? r->error : 0;
    results_count++;
    *out_result = &m->result;
    return CTL_OK;
}

void model_result_free(const struct kv_result *result)
{
    struct model_result *m = (void *)(uintptr_t)result;

    if (m != NULL) {
        results_count--;
        buf_close(&m->page);
        kv_mem_free(m);
    }
}

int model_result_fail(struct ctl *ctl, const struct kv_result *result)
{
    (void)ctl;
    return result->error == KV_ERR_DENIED ? CTL_AUTH : CTL_REFUSED;
}

#define HAS(rev)                           \
    {                                      \
        .floor = (rev), .applied_rev = ALL \
    }
#define LAGS(rev)                                  \
    {                                              \
        .floor = CREATED_REV, .applied_rev = (rev) \
    }
#define FAILS(rev, code)                             \
    {                                                \
        CREATED_REV, ALL, (rev), KV_ERR_##code, 0, 0 \
    }
#define FORGETS(rev, later_floor)                    \
    {                                                \
        CREATED_REV, ALL, (rev), 0, (later_floor), 0 \
    }
#define SLOW(count)                                                     \
    {                                                                   \
        .floor = CREATED_REV, .applied_rev = ALL, .slow_count = (count) \
    }

static const struct {
    const char *name;
    struct replica replicas[NODES]; /* The first one leads. */
    const char *listed;             /* The last digit of each revision. */
    uint64_t since_ms;              /* 0: complete. */
    uint32_t unasked_node;
    int status;
} rows[] = {
    {"all complete", {HAS(10), HAS(10), HAS(10)}, "123456789", 0, 0, CTL_OK},
    {"a rebuilt leader", {HAS(17), HAS(15), HAS(10)}, "123456789", 0, 0, CTL_OK},
    {"all have forgotten", {HAS(17), HAS(13), HAS(15)}, "456789", 1300, 0, CTL_OK},
    {"nothing is left", {HAS(25), HAS(25), HAS(25)}, "", 2500, 0, CTL_OK},
    {"one is down", {FAILS(0, TIMEOUT), HAS(10), HAS(10)}, "123456789", 0, 0, CTL_OK},
    {"it may have more",
     {HAS(15), FAILS(0, TIMEOUT), HAS(15)},
     "6789",
     1500,
     2,
     CTL_OK},
    {"no replica", {HAS(15), FAILS(0, COMPACTED), HAS(15)}, "6789", 1500, 0, CTL_OK},
    {"one dies", {FAILS(14, TIMEOUT), HAS(12), HAS(17)}, "123456789", 0, 0, CTL_OK},
    {"the oldest lags", {HAS(14), LAGS(15), HAS(17)}, "123456789", 0, 0, CTL_OK},
    {"overtaken", {FORGETS(12, 16), HAS(17), HAS(17)}, "12789", 1600, 0, CTL_OK},
    {"a slow disk", {HAS(15), SLOW(1), HAS(15)}, "123456789", 0, 0, CTL_OK},
    {"a hung disk", {HAS(15), SLOW(UINT32_MAX), HAS(15)}, "6789", 1500, 2, CTL_OK},
    {"all lag", {LAGS(12), LAGS(13), LAGS(11)}, "123", 0, 0, CTL_REFUSED},
    {"all die",
     {FAILS(12, TIMEOUT), FAILS(12, TIMEOUT), FAILS(12, TIMEOUT)},
     "12",
     0,
     0,
     CTL_REFUSED},
    {"denied", {FAILS(12, DENIED), HAS(10), HAS(10)}, "12", 0, 0, CTL_AUTH},
};

static void lists_all_that_any_replica_has_and_admits_the_rest(void **state)
{
    static const uint32_t nodes[NODES] = {3, 1, 2};
    const struct kv_group group = {
        .id = 1, .leader = 1, .nodes = nodes, .nodes_count = NODES};
    static struct ctl ctl;

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct history_scan scan = {.ctl = &ctl, .is_complete = true};
        struct history_group r;
        char listed[ALL] = "";
        size_t count = 0;
        int status;

        replicas = rows[i].replicas;
        slow_pages_count = 0;
        ctl.timeout_ms =
            rows[i].status == CTL_OK && rows[i].unasked_node == 0 ? 60000 : 1;
        history_group_init(&r, &group, END_REV);
        while ((status = history_group_next(&scan, &r)) == CTL_OK && r.has_change) {
            listed[count++] = (char)('0' + r.change.rev % 10);
        }
        history_group_close(&r);
        if (strcmp(listed, rows[i].listed) != 0 || status != rows[i].status ||
            scan.since_ms != rows[i].since_ms ||
            scan.is_complete != (rows[i].since_ms == 0) ||
            scan.unasked_node != rows[i].unasked_node || results_count != 0) {
            fail_msg("%s: listed %s since %llu, status %d", rows[i].name, listed,
                     (unsigned long long)scan.since_ms, status);
        }
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(lists_all_that_any_replica_has_and_admits_the_rest),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("client/kvctl_history_group", tests, NULL, NULL);
}
