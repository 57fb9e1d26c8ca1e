/* tests/jepsen/test_trigger.c - the requests at which a program's faults strike, and
 * the locks that the proxy follows. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>

#include <cmocka.h>

#include "jepsen/env/claims.h"
#include "jepsen/env/trigger.h"
#include "jepsen/text.h"

static struct trigger t;
static struct trigger_past pasts[2];
static uint64_t now_ms, calls;
static bool is_locked;

static int setup(void **state)
{
    (void)state;
    memset(&t, 0, sizeof t);
    memset(pasts, 0, sizeof pasts);
    now_ms = 0;
    is_locked = false;
    return 0;
}

static struct wire_request request_of(enum wire_kind kind, const char *key)
{
    struct wire_request request = {.kind = kind,
                                   .key_len = (uint32_t)strlen(key),
                                   .call = ++calls,
                                   .deadline_ms = 10000,
                                   .is_refusable = true};

    snprintf(request.method, sizeof request.method, kind == WIRE_WRITE ? "put" : "get");
    memcpy(request.key, key, request.key_len);
    request.spans[0].len = (uint8_t)request.key_len;
    memcpy(request.spans[request.spans_count++].bytes, key, request.key_len);
    return request;
}

static enum trigger_action send_as(uint32_t copy, struct wire_request *request)
{
    const struct trigger_sender sender = {
        .copy = copy, .is_locked = is_locked, .past = &pasts[copy - 1]};

    return trigger_request(&t, sender, request, now_ms);
}

static enum trigger_action respond_to(uint32_t copy, const struct wire_request *request,
                                      bool has_effect)
{
    const struct wire_message response = {
        .request = *request, .is_ok = true, .has_effect = has_effect};

    return trigger_response(&t, copy, &response, now_ms);
}

/* Returns the action at the request, or else at its response. */
static enum trigger_action attempt(struct wire_request request, bool has_effect)
{
    const enum trigger_action action = send_as(1, &request);

    return action != TRIGGER_PASS ? action : respond_to(1, &request, has_effect);
}

/* A transfer between two accounts that change each time. Returns false if a fault has
 * struck. */
static bool transfer(void)
{
    const enum wire_kind kinds[] = {WIRE_OTHER, WIRE_READ, WIRE_RENEW, WIRE_WRITE,
                                    WIRE_WRITE};
    char key[32];

    now_ms += 100;
    for (size_t i = 0; i < KV_ARRAY_COUNT(kinds); i++) {
        snprintf(key, sizeof key, "bank-%u/%c", (unsigned)calls, 'a' + (int)i);
        if (attempt(request_of(kinds[i], key), true) != TRIGGER_PASS) {
            return false;
        }
    }
    return true;
}

/* Returns where so many faults strike, as the method and the last letter of the key. */
static const char *strikes(struct trigger_order order, int count)
{
    static char text[256];
    const char *shot = t.shot.request.text;

    text[0] = '\0';
    trigger_arm(&t, order, now_ms);
    for (int i = 0; i < 100 && count > 0; i++) {
        if (transfer()) {
            continue;
        }
        text_add(text, sizeof text, "%s%.3s-%c ", t.shot.is_after ? "after-" : "", shot,
                 shot[strlen(shot) - 1]);
        count--;
        trigger_arm(&t, order, now_ms);
        if (order.kind == TRIGGER_CRASH) {
            pasts[0] = (struct trigger_past){0};
        }
    }
    return text;
}

static void a_crash_strikes_once_at_each_boundary(void **state)
{
    const struct trigger_order order = {.kind = TRIGGER_CRASH, .crashes_max = 1};

    (void)state;
    /* The last one follows the second put, and the first one the start. */
    assert_string_equal(strikes(order, 100),
                        "get-b put-d after-put-d put-e after-put-e get-b ");
    assert_false(trigger_has_target(&t));
    assert_true(transfer() && t.has_looped);
}

static void a_late_crash_strikes_only_at_a_new_shape(void **state)
{
    const struct trigger_order order = {.kind = TRIGGER_CRASH};

    (void)state;
    assert_string_equal(strikes(order, 100), "get-b put-d after-put-d ");
    assert_int_equal(attempt(request_of(WIRE_WRITE, "rare"), true), TRIGGER_FREEZE);
}

static void long_faults_take_turns_among_the_lines_of_a_loop(void **state)
{
    const struct trigger_order loss = {.kind = TRIGGER_LOSS};
    struct trigger_order refusal = {.kind = TRIGGER_REFUSAL, .prefers_writes = true};

    (void)state;
    assert_true(transfer() && transfer());
    assert_string_equal(strikes(loss, 2), "put-d put-e ");
    assert_string_equal(strikes(refusal, 2), "put-d put-e ");
    refusal.prefers_writes = false;
    assert_string_equal(strikes(refusal, 1), "get-b ");
}

static void a_fault_waits_for_the_request_of_a_slower_thread(void **state)
{
    const struct trigger_order order = {.kind = TRIGGER_REFUSAL};

    (void)state;
    trigger_arm(&t, order, now_ms);
    assert_int_equal(attempt(request_of(WIRE_WRITE, "fast"), true), TRIGGER_REFUSE);
    assert_int_equal(attempt(request_of(WIRE_READ, "slow"), false), TRIGGER_PASS);
    trigger_arm(&t, order, now_ms);
    for (; now_ms < 2000; now_ms += 100) {
        assert_int_equal(attempt(request_of(WIRE_WRITE, "fast"), true), TRIGGER_PASS);
    }
    assert_int_equal(attempt(request_of(WIRE_READ, "slow"), false), TRIGGER_REFUSE);
}

static void a_loss_hits_every_attempt_of_one_applied_write(void **state)
{
    const struct wire_request write = request_of(WIRE_WRITE, "a");

    (void)state;
    trigger_arm(&t, (struct trigger_order){.kind = TRIGGER_LOSS}, now_ms);
    assert_int_equal(attempt(request_of(WIRE_WRITE, "a"), false), TRIGGER_PASS);
    assert_int_equal(attempt(write, true), TRIGGER_DROP);
    now_ms = 10000;
    assert_int_equal(attempt(write, true), TRIGGER_DROP);
    assert_int_equal(attempt(request_of(WIRE_WRITE, "a"), true), TRIGGER_PASS);
    now_ms = 11000;
    assert_int_equal(attempt(write, true), TRIGGER_PASS);
}

static void a_client_without_a_deadline_is_reset_once(void **state)
{
    struct wire_request write = request_of(WIRE_WRITE, "a");

    (void)state;
    write.deadline_ms = 0;
    trigger_arm(&t, (struct trigger_order){.kind = TRIGGER_LOSS}, now_ms);
    assert_int_equal(attempt(write, true), TRIGGER_RESET);
    assert_int_equal(attempt(write, true), TRIGGER_PASS);
}

static void a_refusal_outlasts_only_a_usual_timeout(void **state)
{
    const struct trigger_order order = {.kind = TRIGGER_REFUSAL};
    struct wire_request read = request_of(WIRE_READ, "<a>\n");

    (void)state;
    trigger_arm(&t, order, now_ms);
    assert_int_equal(attempt(read, false), TRIGGER_REFUSE);
    assert_string_equal(t.shot.request.text, "get ?a??");
    now_ms = 10000;
    assert_int_equal(attempt(read, false), TRIGGER_REFUSE);
    assert_int_equal(attempt(request_of(WIRE_READ, "b"), false), TRIGGER_PASS);
    read.deadline_ms = 60000;
    trigger_arm(&t, order, now_ms);
    while (attempt(read, false) == TRIGGER_PASS) {
        now_ms += 100;
    }
    assert_true(t.shot.is_hidden);
    now_ms += 1000;
    assert_int_equal(attempt(read, false), TRIGGER_PASS);
}

static void a_pause_waits_for_a_write_under_a_lock(void **state)
{
    const struct trigger_order order = {.kind = TRIGGER_PAUSE};

    (void)state;
    assert_string_equal(strikes(order, 1), "");
    is_locked = true;
    assert_string_equal(strikes(order, 1), "put-d ");
}

/* ---- holds ---- */

/* Copy 1 reads a key or a prefix that ends in '/', and its next write is held. */
static struct wire_request held_after(const char *read_key, const char *write_key)
{
    struct wire_request read = request_of(WIRE_READ, read_key);
    struct wire_request write = request_of(WIRE_WRITE, write_key);

    read.spans[0].is_prefix = read_key[strlen(read_key) - 1] == '/';
    assert_int_equal(attempt(read, false), TRIGGER_PASS);
    assert_int_equal(send_as(1, &write), TRIGGER_DELAY);
    return write;
}

/* Returns whether the held write still waits after this one. */
static bool waits_after(uint32_t copy, const char *key)
{
    struct wire_request write = request_of(WIRE_WRITE, key);

    assert_int_equal(send_as(copy, &write), TRIGGER_PASS);
    assert_int_equal(respond_to(copy, &write, true), TRIGGER_PASS);
    return now_ms < t.race.end_ms;
}

static void holds_arm(void)
{
    trigger_arm(&t, (struct trigger_order){.kind = TRIGGER_RACE}, now_ms);
}

static void a_write_is_held_until_its_read_is_outdated(void **state)
{
    static const struct {
        const char *read, *write, *rival;
        uint32_t rival_copy;
        enum race_hazard hazard;
    } rows[] = {
        {"total", "total", "total", 2, RACE_LOST_UPDATE},
        {"total", "total", "total", 1, RACE_LOST_UPDATE}, /* Another thread. */
        {"bob", "ann", "bob", 2, RACE_SKEW},
        {"seat/", "mine", "seat/7", 2, RACE_SKEW},
    };

    for (size_t i = 0; i < 2 * KV_ARRAY_COUNT(rows); i++) {
        const bool is_applied = i % 2 == 0; /* Otherwise its comparison fails. */
        const char *finding = t.race.record.findings[rows[i / 2].hazard].text;
        struct wire_request write;
        char names[128];

        setup(state);
        holds_arm();
        write = held_after(rows[i / 2].read, rows[i / 2].write);
        assert_true(waits_after(2, "totals"));
        assert_false(waits_after(rows[i / 2].rival_copy, rows[i / 2].rival));
        respond_to(1, &write, is_applied);
        snprintf(names, sizeof names, "copy 1's put %s until copy %u's %sput %s ",
                 rows[i / 2].write, rows[i / 2].rival_copy,
                 rows[i / 2].rival_copy == 1 ? "concurrent " : "", rows[i / 2].rival);
        assert_int_equal(strstr(finding, names) != NULL, is_applied);
        assert_int_equal(t.race.record.overtaken, 1);
    }
}

static void only_a_match_of_single_keys_is_a_certain_change(void **state)
{
    static const struct {
        const char *read, *method;
        uint32_t keys;
        const char *words;
    } rows[] = {
        {"a/1", "put", 1, "a/1 had changed"},
        {"a/", "put", 1, "a/1 may have changed"},
        {"a/1", "del", 2, "a/1 may have changed"},
        {"a/1", "kv.txn", 1, "a/1 may have changed"},
        {"a/1", "evalsha", 1, "a/1 may have changed"},
    };

    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct wire_request rival = request_of(WIRE_WRITE, "a/1");

        setup(state);
        holds_arm();
        (void)held_after(rows[i].read, "b");
        snprintf(rival.method, sizeof rival.method, "%s", rows[i].method);
        rival.spans_count = rows[i].keys;
        assert_int_equal(send_as(2, &rival), TRIGGER_PASS);
        respond_to(2, &rival, true);
        assert_non_null(strstr(t.race.if_applied.text, rows[i].words));
    }
}

static void only_the_reads_of_the_step_or_the_key_end_a_hold(void **state)
{
    (void)state;
    attempt(request_of(WIRE_READ, "old"), false);
    attempt(request_of(WIRE_READ, "mine"), false);
    attempt(request_of(WIRE_WRITE, "old"), true);
    holds_arm();
    (void)held_after("new", "mine");
    assert_true(waits_after(2, "old"));
    assert_false(waits_after(2, "mine"));
}

static void a_hold_covers_retries_but_no_earlier_or_blind_write(void **state)
{
    struct wire_request earlier = request_of(WIRE_WRITE, "a");
    struct wire_request retry;

    (void)state;
    holds_arm();
    assert_int_equal(send_as(2, &earlier), TRIGGER_PASS);
    retry = held_after("a", "a");
    respond_to(2, &earlier, true);
    assert_int_equal(t.race.end_ms, RACE_HOLD_MS_MAX);
    assert_int_equal(send_as(1, &retry), TRIGGER_DELAY);
    now_ms = RACE_HOLD_MS_MAX;
    respond_to(1, &retry, true);
    assert_string_equal(t.race.record.findings[RACE_LOST_UPDATE].text, "");
    assert_non_null(strstr(t.race.record.hold.text, "copy 1's put a for up to 2.5 s"));
    /* Nobody else has written. */
    assert_false(trigger_has_target(&t));
}

static void later_holds_wait_for_more_changes(void **state)
{
    char counts[16] = "";

    (void)state;
    attempt(request_of(WIRE_READ, "a"), false);
    attempt(request_of(WIRE_WRITE, "a"), true);
    holds_arm();
    while (trigger_has_target(&t)) {
        const struct wire_request write = held_after("a", "a");
        int count = 1;

        while (waits_after(2, "a")) {
            count++;
        }
        text_add(counts, sizeof counts, "%d", count);
        respond_to(1, &write, false);
        now_ms += 1000;
    }
    assert_string_equal(counts, "123123123");
}

static void only_an_unfenced_write_after_a_lost_lock_is_a_finding(void **state)
{
    for (int i = 0; i < 4; i++) {
        const char *finding = t.race.record.findings[RACE_UNFENCED].text;
        struct wire_request write = request_of(WIRE_WRITE, "a");
        const bool has_lost_lock = i / 2 == 1;

        setup(state);
        is_locked = true;
        write.is_fenced = i % 2 == 1;
        trigger_arm(&t, (struct trigger_order){.kind = TRIGGER_PAUSE}, now_ms);
        assert_int_equal(send_as(2, &write), TRIGGER_FREEZE);
        now_ms = 10000;
        race_release(&t.race, has_lost_lock, now_ms);
        respond_to(2, &write, true);
        assert_int_equal(strstr(finding, "copy 2's put a ") != NULL,
                         has_lost_lock && !write.is_fenced);
    }
}

static void the_sites_are_bounded(void **state)
{
    (void)state;
    for (int i = 0; i < 26 * 26; i++) {
        const char key[] = {(char)('a' + i / 26), (char)('a' + i % 26), '\0'};

        assert_int_equal(attempt(request_of(WIRE_WRITE, key), true), TRIGGER_PASS);
    }
    assert_int_equal(t.sites_count, TRIGGER_SITES_MAX);
}

/* ---- claims ---- */

static void lock_call(struct claims *c, enum wire_kind kind, const char *name,
                      uint64_t token, uint32_t ttl_ms)
{
    struct wire_message m = {.request = request_of(kind, name),
                             .is_ok = true,
                             .has_effect = token != 0,
                             .token = token};

    m.request.ttl_ms = ttl_ms;
    if (kind == WIRE_ACQUIRE) {
        m.request.owner[m.request.owner_len++] = 'o';
    } else {
        m.request.token = token;
    }
    claims_request(c, &m.request, now_ms);
    claims_response(c, &m, now_ms);
}

static void a_lock_is_held_from_its_grant_to_its_release_or_expiry(void **state)
{
    static struct claims c;

    (void)state;
    lock_call(&c, WIRE_ACQUIRE, "a", 0, 0);
    assert_false(claims_hold(&c, 0));
    lock_call(&c, WIRE_ACQUIRE, "a", 7, 0);
    assert_int_equal(c.count, 1);
    assert_true(claims_include(&c, kv_bytes_str("a"), 7));
    assert_false(claims_include(&c, kv_bytes_str("a"), 8));
    assert_true(claims_hold(&c, 9999));
    assert_false(claims_hold(&c, 10000));
    now_ms = 5000;
    lock_call(&c, WIRE_RENEW, "a", 7, 0);
    assert_true(claims_hold(&c, 10000));
    lock_call(&c, WIRE_RELEASE, "a", 7, 0);
    assert_int_equal(c.count, 0);
    lock_call(&c, WIRE_ACQUIRE, "long", 9, CLAIMS_TTL_MS_MAX + 1);
    assert_false(claims_hold(&c, now_ms));
    for (char name[] = "a"; name[0] <= 'z'; name[0]++) {
        now_ms++;
        lock_call(&c, WIRE_ACQUIRE, name, 1, 0);
    }
    assert_int_equal(c.count, CLAIMS_MAX);
    assert_true(claims_include(&c, kv_bytes_str("z"), 1));
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(a_crash_strikes_once_at_each_boundary, setup),
        cmocka_unit_test_setup(a_late_crash_strikes_only_at_a_new_shape, setup),
        cmocka_unit_test_setup(long_faults_take_turns_among_the_lines_of_a_loop, setup),
        cmocka_unit_test_setup(a_fault_waits_for_the_request_of_a_slower_thread, setup),
        cmocka_unit_test_setup(a_loss_hits_every_attempt_of_one_applied_write, setup),
        cmocka_unit_test_setup(a_client_without_a_deadline_is_reset_once, setup),
        cmocka_unit_test_setup(a_refusal_outlasts_only_a_usual_timeout, setup),
        cmocka_unit_test_setup(a_pause_waits_for_a_write_under_a_lock, setup),
        cmocka_unit_test_setup(a_write_is_held_until_its_read_is_outdated, setup),
        cmocka_unit_test_setup(only_a_match_of_single_keys_is_a_certain_change, setup),
        cmocka_unit_test_setup(only_the_reads_of_the_step_or_the_key_end_a_hold, setup),
        cmocka_unit_test_setup(a_hold_covers_retries_but_no_earlier_or_blind_write,
                               setup),
        cmocka_unit_test_setup(later_holds_wait_for_more_changes, setup),
        cmocka_unit_test_setup(only_an_unfenced_write_after_a_lost_lock_is_a_finding,
                               setup),
        cmocka_unit_test_setup(the_sites_are_bounded, setup),
        cmocka_unit_test_setup(a_lock_is_held_from_its_grant_to_its_release_or_expiry,
                               setup),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests(tests, NULL, NULL);
}
