/* tests/server/cluster/test_generation_advice.c - follows the advice in every state.
 *
 * Each of three nodes is intact, an older copy or absent, with or without --restored
 * and --trusted, or it is empty. An operator reads only kvd's messages, and takes the
 * first remedy that is possible. Absent nodes start, intact, after the cluster serves.
 * Tier: ci */
#include "server/admin/admin.h"
#include "server/cluster/rollback_detect.h"
#include "server/group/group.h"
#include "tests/lib/fault_sample.h"
#include "tests/lib/node_admin_fixture.h"

enum {
    INTACT,
    OLDER,
    ABSENT,
    EMPTY
};
enum {
    RESTORED = 1,
    TRUSTED = 2,
    CHOICES = 13,
    ROUND_MS = 14000
};

static struct net *net;
static struct {
    uint32_t kind, commands;
} nodes[4];
static const char GIVEN_UP[] = "a rescue or a backup is named";

static uint32_t count_of(uint32_t kind)
{
    return (uint32_t)((nodes[1].kind == kind) + (nodes[2].kind == kind) +
                      (nodes[3].kind == kind));
}

static void commands_run(uint32_t id, uint32_t commands)
{
    struct store *s = mem_store_base(net->nodes[id].store);

    assert_int_equal(mem_store_reopen(net->nodes[id].store), 0);
    if ((commands & RESTORED) != 0) {
        assert_int_equal(rollback_detect_declare(s, net->now_us), 0);
    }
    if ((commands & TRUSTED) != 0) {
        assert_int_equal(rollback_detect_trust(s), 0);
    }
}

/* Returns false if the command was already run there. */
static bool restart_with(uint32_t id, uint32_t command)
{
    bool is_new = (nodes[id].commands & command) == 0;

    nodes[id].commands |= command;
    net_kill(net, id);
    commands_run(id, command);
    assert_int_equal(net_start(net, id), 0);
    return is_new;
}

/* Returns the last revision before the failure. */
static uint64_t disaster(void)
{
    struct mem_image *images[4];
    uint64_t rev;

    net = net_ready(3, 1);
    assert_int_equal(net_put(net, 1, "k", "old"), 0);
    net_run_ms(net, 300);
    for (uint32_t id = 1; id <= 3; id++) { /* The lost history has later terms. */
        images[id] = mem_store_image(net->nodes[id].store);
        net_kill(net, id);
    }
    net_start_ready(net);
    for (int i = 0; i < 9; i++) {
        assert_int_equal(net_put(net, 1, "k", "new"), 0);
    }
    net_run_ms(net, 300);
    rev = group_rev(node_group(net->nodes[1].node, 1));
    for (uint32_t id = 1; id <= 3; id++) {
        net_kill(net, id);
        if (nodes[id].kind == EMPTY) {
            net_wipe(net, id);
        } else {
            if (nodes[id].kind == OLDER) {
                mem_store_put_back(net->nodes[id].store, images[id], false);
            }
            commands_run(id, nodes[id].commands);
        }
        mem_image_free(images[id]);
    }
    for (uint32_t id = 1; id <= 3; id++) {
        assert_true(nodes[id].kind == ABSENT || net_start(net, id) == 0);
    }
    return rev;
}

static bool has_data(uint32_t id)
{
    return net->nodes[id].up && nodes[id].kind != EMPTY;
}

static bool serves(struct net *at, void *ctx)
{
    bool all = net_leader(at, 0) != 0 && net_leader(at, 1) != 0;

    (void)ctx;
    for (uint32_t id = 1; id <= 3; id++) {
        all = all &&
              (!has_data(id) || (!at->nodes[id].node->is_held &&
                                 !rollback_detect_is_suspected(at->nodes[id].node)));
    }
    return all;
}

/* Appends why the nodes with data wait, and then all nodes' findings. */
static const char *advice_read(struct buf *b)
{
    const char *type;

    for (uint32_t pass = 0; pass < 3; pass++) { /* The second starts a collection. */
        size_t mark = buf_mark(b);

        for (uint32_t id = 1; id <= 3; id++) {
            if (pass == 0 && has_data(id)) {
                buf_printf(b, "%s\n", net->nodes[id].node->waiting_for);
            } else if (pass > 0 && net->nodes[id].up) {
                (void)admin_get(net->nodes[id].node, "/v1/cluster", "", b, &type);
            }
        }
        if (pass == 1) {
            buf_rewind(b, mark);
            net_run_ms(net, 1200);
        }
    }
    buf_append(b, "", 1);
    return (const char *)b->data;
}

static bool begins(const char *text, const char *words)
{
    return strncmp(text, words, strlen(words)) == 0;
}

/* Returns NULL after a step, and otherwise why there is none. */
static const char *advice_follow(const char *text)
{
    bool is_new = false;

    for (; !begins(text, "stop node ") && !begins(text, "--trusted"); text++) {
        if (*text == '\0' || begins(text, "help rescue") ||
            begins(text, "help restore")) {
            return *text == '\0' ? "there is no usable advice" : GIVEN_UP;
        }
    }
    if (begins(text, "stop node ")) {
        if (!begins(text + 11, ", run kvd --restored on its present directory")) {
            return "the advice destroys or abandons a directory";
        }
        is_new = restart_with((uint32_t)(text[10] - '0'), RESTORED);
    }
    for (uint32_t id = 1; *text == '-' && id <= 3; id++) {
        if (has_data(id) && (net->nodes[id].node->is_held ||
                             rollback_detect_is_suspected(net->nodes[id].node))) {
            is_new = restart_with(id, TRUSTED) || is_new;
        }
    }
    return is_new ? NULL : "the advice repeats without effect";
}

static bool reads(uint32_t id, const char *value)
{
    char got[64] = "";
    bool found;

    return net->nodes[id].up && net_get(net, id, "k", &found, got) == 0 &&
           strcmp(got, value) == 0;
}

static const char *late_nodes_start(void)
{
    for (uint32_t id = 1; id <= 3; id++) {
        assert_true(nodes[id].kind != ABSENT || net_start(net, id) == 0);
    }
    net_run_ms(net, 3000);
    for (uint32_t id = 1; id <= 3; id++) {
        /* It has more than the others only if none of them was intact. */
        if (nodes[id].kind == ABSENT && count_of(INTACT) == 0) {
            if (strstr(net->nodes[id].halt_text, "kvctl node replace") == NULL) {
                return "a node of the abandoned history is not refused";
            }
        } else if (nodes[id].kind != EMPTY && !reads(id, "again")) {
            return "a node does not serve";
        }
    }
    return net_lines(net, "is=halted") > 0 ? "a replica has halted" : NULL;
}

/* Returns what went wrong, or NULL. */
static const char *recover(void)
{
    uint32_t all = nodes[1].commands | nodes[2].commands | nodes[3].commands;
    bool is_moved = count_of(OLDER) == 3 && all == TRUSTED; /* So the operator says. */
    uint64_t rev = disaster();
    const char *end = NULL;
    uint32_t leader;

    while (end == NULL && !net_run_until(net, serves, NULL, ROUND_MS)) {
        struct buf b;

        buf_init(&b, 1 << 20);
        end = advice_follow(advice_read(&b));
        buf_close(&b);
    }
    if (end != NULL) {
        return end == GIVEN_UP && count_of(INTACT) + count_of(OLDER) < 2 ? NULL : end;
    }
    leader = net_leader(net, 1);
    if (!reads(leader, count_of(INTACT) > 0 ? "new" : "old") ||
        net_put(net, leader, "k", "again") != 0) {
        return "a write that a present node has is lost";
    }
    if (!is_moved && group_rev(node_group(net->nodes[leader].node, 1)) < rev) {
        return "revisions go back";
    }
    return late_nodes_start();
}

static void the_advice_leads_out_of_every_combination(void **state)
{
    uint32_t count = 0, failed = 0;

    (void)state;
    for (uint32_t all = 0; all < CHOICES * CHOICES * CHOICES; all++) {
        const char *failure;

        for (uint32_t id = 1, rest = all; id <= 3; id++, rest /= CHOICES) {
            nodes[id].kind = rest % CHOICES / 4;
            nodes[id].commands = rest % CHOICES % 4;
        }
        /* Then nothing runs, or a new cluster forms. */
        if (count_of(ABSENT) == 3 || count_of(EMPTY) == 3 || !fault_sample_has(all)) {
            continue;
        }
        if (++count % 100 == 0) { /* A silent test is stopped as hung. */
            print_message("%u combinations so far\n", count);
        }
        failure = recover();
        if (failure != NULL) {
            print_message("choices %u %u %u: %s\n", all % CHOICES,
                          all / CHOICES % CHOICES, all / CHOICES / CHOICES, failure);
            failed++;
        }
        net_free(net);
    }
    print_message("%u combinations, %u failed\n", count, failed);
    assert_int_equal(failed, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_advice_leads_out_of_every_combination),
    };

    return cmocka_run_group_tests_name("server/generation_advice", tests, NULL, NULL);
}
