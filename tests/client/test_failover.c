/* tests/client/test_failover.c - the failover rule, as a pure function. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "client/failover.h"
#include "common/base/err.h"
#include "rpc/pack.h"

/* The methods of each class. A new method must be added, and so be thought about. */
static const char *const classes[] = {
    [RPC_REPEAT_ALWAYS] =
        " hello kv.get kv.range kv.count kv.watch cluster.status cluster.map"
        " cluster.moves cluster.door cluster.waits cluster.facts cluster.moment"
        " cluster.check_rows kv.history"
        " cluster.point session.open session.keepalive session.close lock.acquire"
        " lock.keepalive lock.info lock.list lock.waits sem.acquire sem.keepalive"
        " sem.info election.campaign election.keepalive election.leader bf.exists"
        " bf.mexists bf.info bf.dump redis.read user.list user.fetch audit.seals"
        " moment.hold txn.prepare txn.end txn.ask txn.read move.step move.report ",
    [RPC_REPEAT_DEDUPLICATED] = " kv.put kv.del kv.cas kv.incr kv.txn kv.add kv.getset"
                                " kv.touch kv.delrange txn.decide ",
    [RPC_REPEAT_TARGETED] = " lock.release sem.release election.resign ",
    [RPC_REPEAT_NEVER] =
        " cluster.set_w cluster.upgrade cluster.replace cluster.replace_with"
        " cluster.add cluster.remove cluster.set_replicas cluster.set_heal"
        " cluster.cancel cluster.note cluster.close cluster.open cluster.set_groups"
        " cluster.drain cluster.undrain"
        " cluster.cancel_groups user.set audit.seal lock.revoke bf.reserve bf.add"
        " bf.madd bf.load redis.write ",
    [RPC_REPEAT_LOCAL] = " kv.unwatch ",
};

static void every_method_is_repeated_as_its_class_allows(void **state)
{
    (void)state;
    for (enum rpc_method m = RPC_UNKNOWN + 1; m < RPC_METHODS_COUNT; m++) {
        enum rpc_repeat class = rpc_method_repeat(m);
        bool is_always = class == RPC_REPEAT_ALWAYS;
        struct rpc_request q;
        char word[64];

        (void)snprintf(word, sizeof word, " %s ", rpc_method_name(m));
        if (strstr(classes[class], word) == NULL) {
            fail_msg("%s is not listed in class %d", word, class);
        }
        rpc_request_init(&q, m, 0);
        assert_int_equal(kv_failover_may_repeat(&q, false), is_always);
        assert_int_equal(kv_failover_may_repeat(&q, true),
                         is_always || class == RPC_REPEAT_DEDUPLICATED);
        q.options.has = RPC_OPT(idem);
        assert_int_equal(kv_failover_may_repeat(&q, false),
                         is_always || class == RPC_REPEAT_DEDUPLICATED);
        q.options.has = 0;
        for (uint64_t token = 0; token < 2; token++) {
            q.token = token;
            q.options.attempt = 1 - token;
            assert_int_equal(kv_failover_may_repeat(&q, false),
                             is_always || class == RPC_REPEAT_TARGETED);
        }
        q.options.dry_run = true;
        assert_true(kv_failover_may_repeat(&q, false) ||
                    !rpc_method_takes(m, RPC_OPT(dry_run)));
    }
}

static void shares_and_slack_follow_the_deadline_and_the_round_trip(void **state)
{
    (void)state;
    assert_int_equal(kv_failover_attempts(5000, 1, false), 3);
    assert_int_equal(kv_failover_attempts(5000, 5, false), 5);
    assert_int_equal(kv_failover_attempts(5000, 32, false), 10);
    assert_int_equal(kv_failover_attempts(5000, 5, true), 3);
    assert_int_equal(kv_failover_attempts(60000, 5, true), 12);
    assert_int_equal(kv_failover_share_ms(5000, 5, 0), 1000);
    assert_int_equal(kv_failover_share_ms(200, 5, 0), 100);
    assert_int_equal(kv_failover_share_ms(5000, 5, 800), 2000);
    assert_int_equal(kv_failover_share_ms(5000, 5, 3000), 2500);
    assert_int_equal(kv_failover_slack_ms(1000, 500, 0), 50);
    assert_int_equal(kv_failover_slack_ms(5000, 5000, 800), 1100);
    assert_int_equal(kv_failover_slack_ms(5000, 1000, 800), 750);
}

static void a_call_stays_only_while_its_attempt_makes_progress(void **state)
{
    /* Sent at 1000, with a share of 1000 and the deadline at 6000. It is now 2000. */
    static const struct {
        struct kv_failover_attempt attempt;
        uint64_t until;
    } rows[] = {
        {{0}, 2000},
        {{.ahead_at = 900}, 2000},
        {{.ahead_at = 1700}, 2700},
        /* At 10 bytes per ms: in time, too slow, too short a sample, and stalled. */
        {{.arrival = {1100, 2000, 9000, 40000}}, 2250},
        {{.arrival = {1100, 2000, 9000, 40010}}, 2000},
        {{.arrival = {1900, 2000, 1000, 900000}}, 2250},
        {{.arrival = {1100, 1100, 0, 100}}, 2100},
        /* An upload to a silent node, to a live one, nearly over, and delivered. */
        {{.upload = {80000, 0, false}}, 2000},
        {{.upload = {80000, 0, true}}, 3000},
        {{.upload = {12000, 0, true}}, 2500},
        {{.upload = {80000, 1300, true}}, 2000},
        {{.upload = {80000, 1900, true}}, 2400},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct kv_failover_attempt a = rows[i].attempt;

        a.sent_at = a.share_ms = 1000;
        a.now = 2000;
        a.deadline_at = 6000;
        assert_int_equal(kv_failover_stay_until(&a), rows[i].until);
    }
}

static void estimates_the_rest_of_a_value_or_a_list(void **state)
{
    static const uint8_t value[200000];
    static const uint32_t counts[] = {1, 5, 1000};
    struct buf b;

    (void)state;
    buf_init(&b, 2 * sizeof value);
    for (size_t i = 0; i < KV_ARRAY_COUNT(counts); i++) {
        struct scan first, latest;
        size_t used;

        buf_reset(&b);
        pack_array(&b, 3);
        pack_array(&b, counts[i]);
        for (uint32_t k = 0; k < counts[i]; k++) {
            pack_array(&b, 2);
            pack_bin(&b, kv_bytes(value, sizeof value / counts[i]));
            pack_uint(&b, k);
        }
        pack_uint(&b, 0);
        pack_uint(&b, 0);
        scan_init(&first, &scan_limits_response);
        assert_int_equal(scan_feed(&first, b.data, 1400, &used), KV_EAGAIN);
        latest = first;
        assert_int_equal(scan_feed(&latest, b.data + 1400, 48600, &used), KV_EAGAIN);
        assert_in_range(kv_failover_missing_bytes(&first, &latest), 140000, 160000);
    }
    buf_close(&b);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_method_is_repeated_as_its_class_allows),
        cmocka_unit_test(shares_and_slack_follow_the_deadline_and_the_round_trip),
        cmocka_unit_test(a_call_stays_only_while_its_attempt_makes_progress),
        cmocka_unit_test(estimates_the_rest_of_a_value_or_a_list),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("client/failover", tests, NULL, NULL);
}
