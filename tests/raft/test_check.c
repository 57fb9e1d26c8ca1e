/* tests/raft/test_check.c - raft_check() sees each kind of broken state.
 *
 * Each case breaks one field of a healthy leader or follower in a child process and
 * demands that the check ends it.
 */
#include <sys/wait.h>
#include <unistd.h>

#include "tests/lib/raft_cluster_fixture.h"

typedef void breaker(struct raft *r);

static void dies(struct raft *r, breaker *fn)
{
    int status = 0;
    pid_t child = fork();

    assert_true(child >= 0);
    if (child == 0) {
        int null = dup(STDERR_FILENO);

        (void)null;
        (void)close(STDERR_FILENO);
        fn(r);
        raft_check(r);
        _exit(0); /* The check saw nothing. */
    }
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_true(WIFSIGNALED(status));
}

static void commit_behind_applied(struct raft *r)
{
    r->applied = r->commit + 1;
}

static void commit_ahead_of_the_log(struct raft *r)
{
    r->commit = r->log.last.index + 1;
}

static void commit_gone_back(struct raft *r)
{
    r->told_commit = r->commit + 1;
}

static void durable_ahead_of_the_log(struct raft *r)
{
    r->log.last_durable = r->log.last.index + 1;
}

static void base_ahead_of_applied(struct raft *r)
{
    r->log.base.pos.index = r->applied + 1;
}

static void durable_term_ahead(struct raft *r)
{
    r->term_durable = r->term + 1;
}

static void vote_changed(struct raft *r)
{
    r->vote = r->vote + 1;
}

static void leader_of_another_name(struct raft *r)
{
    r->leader = 9;
}

static void leader_while_impaired(struct raft *r)
{
    r->impaired = true;
}

static void leader_with_an_undurable_term(struct raft *r)
{
    r->term_durable = r->term - 1;
}

static void peer_beyond_the_log(struct raft *r)
{
    r->peers[0].match = r->log.last.index + 1;
}

static void peer_twice(struct raft *r)
{
    r->peers[1].id = r->peers[0].id;
}

static void peer_that_is_no_member(struct raft *r)
{
    r->peers[1].id = 9;
}

static void round_from_the_future(struct raft *r)
{
    r->peers[0].round = r->round + 1;
}

static void configuration_beyond_the_log(struct raft *r)
{
    r->configs.now_index = r->log.last.index + 1;
}

static void configuration_that_cannot_be(struct raft *r)
{
    r->configs.now.voters[0] = 0;
}

static void two_uncommitted_configurations(struct raft *r)
{
    r->configs.before_index = r->configs.now_index = r->commit + 1;
    r->log.last.index = r->commit + 1;
}

static void too_many_reads(struct raft *r)
{
    r->reads_waiting_count = RAFT_READS_MAX + 1;
}

static void install_below_commit(struct raft *r)
{
    r->role = RAFT_FOLLOWER;
    r->leader = 0;
    r->peers_count = 0;
    r->incoming.state = RAFT_INCOMING_INSTALLING;
    r->incoming.snapshot.last.pos.index = r->commit;
}

static void proven_beyond_the_log(struct raft *r)
{
    r->proven = r->log.last.index + 1;
}

static void window_below_the_base(struct raft *r)
{
    r->log.ring_begin = r->log.base.pos.index;
}

static void window_behind_the_log(struct raft *r)
{
    r->log.ring_begin = r->log.last.index + 2;
}

static void entry_of_a_later_term(struct raft *r)
{
    r->term--;
    r->term_durable = r->term;
}

static void term_without_a_first_entry(struct raft *r)
{
    r->term_begin = 0;
}

static void term_that_begins_behind_the_log(struct raft *r)
{
    r->term_begin = r->log.last.index + 1;
}

static void heartbeat_beyond_the_commit(struct raft *r)
{
    r->messages[0] =
        (struct raft_msg){.type = RAFT_MSG_HEARTBEAT, .commit = r->commit + 1};
    r->messages_count = 1;
}

static void append_beyond_the_log(struct raft *r)
{
    r->messages[0] = (struct raft_msg){
        .type = RAFT_MSG_APPEND, .prev = r->log.last, .entries_count = 1};
    r->messages_count = 1;
}

static void peer_that_holds_what_it_gets_next(struct raft *r)
{
    r->peers[0].next = r->peers[0].match;
}

static void peer_that_gets_what_is_not_there(struct raft *r)
{
    r->peers[0].next = r->log.last.index + 2;
}

static void ack_from_the_future(struct raft *r)
{
    r->peers[0].match_round = r->round + 1;
}

static void flight_while_probing(struct raft *r)
{
    r->peers[0].state = RAFT_PROGRESS_PROBE;
    r->peers[0].flight.count = 1;
}

static void flight_of_too_many(struct raft *r)
{
    r->peers[0].flight.count = r->o.flight_messages_max + 1;
}

static void flight_of_nothing_with_bytes(struct raft *r)
{
    r->peers[0].flight.count = 0;
    r->peers[0].flight.bytes = 1;
}

static void flight_shared_by_two(struct raft *r)
{
    r->peers[1].flight.items = r->peers[0].flight.items;
}

/* ---- a follower's ---- */

static void peers_of_a_follower(struct raft *r)
{
    r->peers_count = 1;
}

static void transfer_of_a_follower(struct raft *r)
{
    r->transfer_to = 1;
}

static void reads_of_a_follower(struct raft *r)
{
    r->reads_waiting_count = 1;
}

static void snapshot_wanted_by_a_follower(struct raft *r)
{
    r->snapshot_wanted = true;
}

static void follower_of_itself(struct raft *r)
{
    r->leader = r->o.id;
}

static void candidate_with_a_leader(struct raft *r)
{
    r->role = RAFT_PRE_CANDIDATE;
    r->pre_votes.count = 1;
}

static void candidate_without_its_own_vote(struct raft *r)
{
    r->role = RAFT_PRE_CANDIDATE;
    r->leader = 0;
    r->pre_votes.count = 0;
}

static void too_many_messages(struct raft *r)
{
    r->messages_count = RAFT_MESSAGES_MAX + 1;
}

static void too_many_votes_owed(struct raft *r)
{
    r->owed.votes_count = KV_ARRAY_COUNT(r->owed.votes) + 1;
}

static void more_than_the_window_not_durable(struct raft *r)
{
    r->log.last.index = r->log.last_durable + r->log.window + 1;
}

/* ---- a cluster of one ---- */

static void commit_ahead_of_the_only_disk(struct raft *r)
{
    r->log.last_durable = r->commit - 1;
}

static void a_healthy_leader_and_follower_pass(void **state)
{
    struct raft_cluster *c = cluster_of(3);

    (void)state;
    elect(c, 1);
    for (raft_id id = 1; id <= 3; id++) {
        raft_check(c->nodes[id].raft);
    }
    raft_cluster_free(c);
}

static void each_broken_state_is_seen(void **state)
{
    static breaker *const breakers[] = {
        commit_behind_applied,
        commit_ahead_of_the_log,
        commit_gone_back,
        durable_ahead_of_the_log,
        base_ahead_of_applied,
        durable_term_ahead,
        vote_changed,
        leader_of_another_name,
        leader_while_impaired,
        leader_with_an_undurable_term,
        peer_beyond_the_log,
        peer_twice,
        peer_that_is_no_member,
        round_from_the_future,
        configuration_beyond_the_log,
        configuration_that_cannot_be,
        two_uncommitted_configurations,
        too_many_reads,
        install_below_commit,
        proven_beyond_the_log,
        window_below_the_base,
        window_behind_the_log,
        entry_of_a_later_term,
        term_without_a_first_entry,
        term_that_begins_behind_the_log,
        heartbeat_beyond_the_commit,
        append_beyond_the_log,
        peer_that_holds_what_it_gets_next,
        peer_that_gets_what_is_not_there,
        ack_from_the_future,
        flight_while_probing,
        flight_of_too_many,
        flight_of_nothing_with_bytes,
        flight_shared_by_two,
    };
    static breaker *const followers[] = {
        peers_of_a_follower,
        transfer_of_a_follower,
        reads_of_a_follower,
        snapshot_wanted_by_a_follower,
        follower_of_itself,
        candidate_with_a_leader,
        candidate_without_its_own_vote,
        too_many_messages,
        more_than_the_window_not_durable,
        too_many_votes_owed,
    };
    struct raft_cluster *c = cluster_of(3);
    struct raft_cluster *alone = cluster_of(1);

    (void)state;
    elect(c, 1);
    for (size_t i = 0; i < KV_ARRAY_COUNT(breakers); i++) {
        dies(c->nodes[1].raft, breakers[i]);
    }
    for (size_t i = 0; i < KV_ARRAY_COUNT(followers); i++) {
        dies(c->nodes[2].raft, followers[i]);
    }
    elect(alone, 1);
    dies(alone->nodes[1].raft, commit_ahead_of_the_only_disk);
    raft_cluster_free(alone);
    raft_cluster_free(c);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_healthy_leader_and_follower_pass),
        cmocka_unit_test(each_broken_state_is_seen),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("raft/check", tests, NULL, NULL);
}
