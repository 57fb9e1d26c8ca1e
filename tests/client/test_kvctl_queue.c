/* tests/client/test_kvctl_queue.c - the age of the oldest job in `queue list`. The rest
 * of `kvctl queue` is in tests/scenarios/kvctl/400_queue.txt. */
#include "tests/lib/kvctl_fixture.h"

/* Lists until that has taken less than a second. */
static void list_with_age(struct box *box, const char *words, uint64_t seconds)
{
    char since[32];
    uint64_t begin;

    box->runs_here = true;
    fake_server_put(box->server, "{m}q/00000000000000a100", "job");
    do {
        begin = ctl_clock_ms();
        (void)snprintf(since, sizeof since, "%llu",
                       (unsigned long long)(begin - seconds * 1000));
        fake_server_put(box->server, "{m}s/00000000000000a101", since);
        assert_int_equal(run(box, words), 0);
    } while (ctl_clock_ms() - begin >= 1000);
}

static void an_age_has_two_units_at_most(void **state)
{
    static const struct {
        uint64_t seconds;
        const char *text;
    } rows[] = {{59, "59s"},    {60, "1m0s"},    {179, "2m59s"},    {3599, "59m59s"},
                {3600, "1h0m"}, {7199, "1h59m"}, {360420, "100h7m"}};
    struct box *box = *state;
    char wanted[128];

    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        list_with_age(box, "queue list m", rows[i].seconds);
        (void)snprintf(wanted, sizeof wanted,
                       "ready 1  at work 0  later 0  dead 0  oldest %s\n",
                       rows[i].text);
        assert_string_equal(box->out, wanted);
    }
}

static void json_has_the_age_in_ms(void **state)
{
    json_t *out;

    list_with_age(*state, "queue list m -o json", 77);
    out = parse(*state);
    assert_in_range(json_integer_value(json_object_get(out, "oldest_ms")), 77000,
                    77999);
    json_decref(out);
}

static const struct CMUnitTest tests[] = {
    WITH_BOX(an_age_has_two_units_at_most),
    WITH_BOX(json_has_the_age_in_ms),
};

BOX_MAIN("client/kvctl_queue", tests)
