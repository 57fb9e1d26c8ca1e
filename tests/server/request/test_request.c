/* tests/server/request/test_request.c - the pool's bounds, phases, lists. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <string.h>

#include "common/base/err.h"
#include "server/request/request.h"

static void end(struct request *req)
{
    request_move(req, REQ_REPLIED);
    request_free(req);
}

static void a_request_owns_a_copy_of_its_message(void **state)
{
    struct request_pool *p;
    struct request *req;
    char text[] = "hello";

    (void)state;
    assert_int_equal(request_pool_new(NULL, 4, 1 << 20, &p), 0);
    assert_int_equal(request_new(p, kv_bytes_str(text), &req), 0);
    memset(text, 'x', 5);
    assert_true(kv_bytes_equal(req->message, kv_bytes_str("hello")));
    assert_int_equal(req->phase, REQ_READING);
    assert_int_equal(req->magic, REQUEST_MAGIC);
    assert_int_equal(request_pool_count(p), 1);
    end(req);
    assert_int_equal(request_pool_count(p), 0);
    assert_int_equal(request_pool_bytes(p), 0);
    request_pool_free(p);
}

static void the_number_is_bounded(void **state)
{
    struct request_pool *p;
    struct request *req[3];

    (void)state;
    assert_int_equal(request_pool_new(NULL, 2, 1 << 20, &p), 0);
    assert_int_equal(request_new(p, kv_bytes_str("a"), &req[0]), 0);
    assert_int_equal(request_new(p, kv_bytes_str("a"), &req[1]), 0);
    assert_int_equal(request_new(p, kv_bytes_str("a"), &req[2]), KV_EBUSY);
    end(req[0]);
    assert_int_equal(request_new(p, kv_bytes_str("a"), &req[2]), 0);
    end(req[1]);
    end(req[2]);
    request_pool_free(p);
}

static void the_bytes_are_bounded(void **state)
{
    static uint8_t big[600 * 1024];
    struct request_pool *p;
    struct request *a;
    struct request *b;

    (void)state;
    assert_int_equal(request_pool_new(NULL, 100, 1 << 20, &p), 0);
    assert_int_equal(request_new(p, kv_bytes(big, sizeof big), &a), 0);
    assert_int_equal(request_new(p, kv_bytes(big, sizeof big), &b), KV_EBUSY);
    assert_int_equal(request_new(p, kv_bytes(big, 1000), &b), 0);
    end(a);
    end(b);
    assert_int_equal(request_new(p, kv_bytes(big, sizeof big), &a), 0);
    end(a);
    request_pool_free(p);
}

/* A used request comes back as new: nothing of the last one is left. */
static void recycling_leaves_nothing_behind(void **state)
{
    struct request_pool *p;
    struct request *req;

    (void)state;
    assert_int_equal(request_pool_new(NULL, 1, 1 << 20, &p), 0);
    for (int i = 0; i < 1000; i++) {
        assert_int_equal(request_new(p, kv_bytes_str("message"), &req), 0);
        assert_int_equal(req->tries, 0);
        assert_int_equal(req->pos.index, 0);
        assert_null(req->on_done);
        assert_non_null(arena_alloc(&req->arena, 10000));
        req->tries = 7;
        req->pos.index = 9;
        end(req);
    }
    request_pool_free(p);
}

static void lists_keep_order_and_count(void **state)
{
    struct request_pool *p;
    struct request *req[5];
    struct request_list l = {0};

    (void)state;
    assert_int_equal(request_pool_new(NULL, 5, 1 << 20, &p), 0);
    for (int i = 0; i < 5; i++) {
        assert_int_equal(request_new(p, kv_bytes_str("m"), &req[i]), 0);
        request_list_push(&l, req[i]);
    }
    request_list_remove(&l, req[2]);
    request_list_remove(&l, req[0]);
    request_list_remove(&l, req[4]);
    assert_int_equal(l.count, 2);
    assert_ptr_equal(l.head, req[1]);
    assert_ptr_equal(l.tail, req[3]);
    assert_ptr_equal(l.head->next, req[3]);
    request_list_remove(&l, req[1]);
    request_list_remove(&l, req[3]);
    assert_null(l.head);
    assert_null(l.tail);
    for (int i = 0; i < 5; i++) {
        end(req[i]);
    }
    request_pool_free(p);
}

static void a_list_gives_up_those_whose_deadline_has_come(void **state)
{
    const uint64_t deadlines[5] = {7, 5, 9, 6, 5};
    struct request_pool *p;
    struct request *req[5];
    struct request_list l = {0};
    struct request_list late;
    uint64_t next_ms = 100;

    (void)state;
    assert_int_equal(request_pool_new(NULL, 5, 1 << 20, &p), 0);
    for (int i = 0; i < 5; i++) {
        assert_int_equal(request_new(p, kv_bytes_str("m"), &req[i]), 0);
        req[i]->deadline_ms = deadlines[i];
        request_list_push(&l, req[i]);
    }
    late = request_list_expire(&l, 6, &next_ms);
    assert_int_equal(late.count, 3);
    assert_ptr_equal(request_list_pop(&late), req[1]);
    assert_ptr_equal(request_list_pop(&late), req[3]);
    assert_ptr_equal(request_list_pop(&late), req[4]);
    assert_null(request_list_pop(&late));
    assert_int_equal(next_ms, 7);
    next_ms = 3;
    assert_int_equal(request_list_expire(&l, 6, &next_ms).count, 0);
    assert_int_equal(next_ms, 3); /* It is only lowered. */
    assert_ptr_equal(request_list_pop(&l), req[0]);
    assert_ptr_equal(request_list_pop(&l), req[2]);
    for (int i = 0; i < 5; i++) {
        end(req[i]);
    }
    request_pool_free(p);
}

static void a_request_may_go_around_and_end(void **state)
{
    struct request_pool *p;
    struct request *req;

    (void)state;
    assert_int_equal(request_pool_new(NULL, 1, 1 << 20, &p), 0);
    assert_int_equal(request_new(p, kv_bytes_str("m"), &req), 0);
    request_move(req, REQ_WAITING);
    request_move(req, REQ_FORWARDED);
    request_move(req, REQ_WAITING);
    request_move(req, REQ_PROPOSED);
    request_move(req, REQ_WAITING);
    request_move(req, REQ_READ_INDEX);
    assert_string_equal(request_phase_text(req->phase), "read_index");
    end(req);
    request_pool_free(p);
}

static void at_most_64_releases_overtake_a_write(void **state)
{
    static struct request put = {.priority = PRIORITY_ORDINARY, .slot = 1},
                          releases[66];
    struct request_list list = {0};

    (void)state;
    request_list_push_write(&list, &put, false);
    for (size_t i = 0; i < KV_ARRAY_COUNT(releases); i++) {
        rpc_request_init(&releases[i].rpc, RPC_LOCK_RELEASE, 0);
        releases[i].rpc.key = kv_bytes_str("lock");
        releases[i].priority = PRIORITY_URGENT;
        request_list_push_write(&list, &releases[i], false);
    }
    for (size_t i = 0; i <= KV_ARRAY_COUNT(releases); i++) {
        assert_ptr_equal(request_list_pop(&list),
                         i == 64 ? &put : &releases[i - (i > 64)]);
    }
    assert_null(request_list_pop(&list));
}

static void a_held_queue_lets_small_batches_and_finishing_steps_pass(void **state)
{
    static const struct {
        enum rpc_method method;
        uint16_t slot;
        uint32_t bytes, place;
    } rows[] = {
        {RPC_REDIS_WRITE, 1, 8000, 5}, {RPC_REDIS_WRITE, 1, 100, 7},
        {RPC_REDIS_WRITE, 2, 8000, 9}, {RPC_TXN_PREPARE, 0, 8000, 10},
        {RPC_REDIS_WRITE, 1, 100, 8},  {RPC_TXN_DECIDE, 0, 8000, 1},
        {RPC_TXN_DECIDE, 0, 8000, 2},  {RPC_TXN_END, 0, 50, 0},
        {RPC_TXN_DECIDE, 0, 8000, 3},  {RPC_TXN_DECIDE, 0, 8000, 4},
        {RPC_TXN_DECIDE, 0, 8000, 6},
    };
    static struct request requests[KV_ARRAY_COUNT(rows)];
    struct request_list list = {0};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        rpc_request_init(&requests[i].rpc, rows[i].method, 0);
        requests[i].slot = rows[i].slot;
        requests[i].message.len = rows[i].bytes;
        request_list_push_write(&list, &requests[i], true);
    }
    for (uint32_t place = 0; place < KV_ARRAY_COUNT(rows); place++) {
        assert_int_equal(rows[request_list_pop(&list) - requests].place, place);
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_request_owns_a_copy_of_its_message),
        cmocka_unit_test(the_number_is_bounded),
        cmocka_unit_test(the_bytes_are_bounded),
        cmocka_unit_test(recycling_leaves_nothing_behind),
        cmocka_unit_test(lists_keep_order_and_count),
        cmocka_unit_test(a_list_gives_up_those_whose_deadline_has_come),
        cmocka_unit_test(a_request_may_go_around_and_end),
        cmocka_unit_test(at_most_64_releases_overtake_a_write),
        cmocka_unit_test(a_held_queue_lets_small_batches_and_finishing_steps_pass),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/request", tests, NULL, NULL);
}
