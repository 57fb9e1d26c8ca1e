/* tests/client/test_kvctl_memory.c - a failed allocation for output ends kvctl. */
#include "tests/lib/kvctl_fixture.h"

#include "client/kvctl/core/memory.h"

/* Checks that `allocate` ends a child process with a message and CTL_DATA. */
static void assert_fatal(struct box *box, void (*allocate)(void))
{
    int saved[3], status;
    pid_t pid;

    streams_redirect("/dev/null", saved);
    pid = fork();
    if (pid == 0) {
        allocate();
        _exit(0);
    }
    streams_restore(saved);
    assert_int_equal(waitpid(pid, &status, 0), pid);
    assert_true(WIFEXITED(status));
    assert_int_equal(WEXITSTATUS(status), CTL_DATA);
    (void)slurp("err", box->err);
    assert_message(box, "out of memory");
}

static void json_allocate_too_much(void)
{
    json_malloc_t allocate;

    ctl_memory_require_for_json();
    json_get_alloc_funcs(&allocate, NULL);
    (void)allocate(SIZE_MAX / 2);
}

static void a_failed_allocation_of_jansson_is_fatal(void **state)
{
#ifdef __SANITIZE_ADDRESS__
    skip(); /* AddressSanitizer aborts instead of returning NULL. */
#endif
    assert_fatal(*state, json_allocate_too_much);
}

static void arena_exceed(void)
{
    struct arena arena;

    arena_init(&arena, 64, 64);
    (void)ctl_memory_require(arena_alloc(&arena, 65));
}

static void a_failed_allocation_from_an_arena_is_fatal(void **state)
{
    assert_fatal(*state, arena_exceed);
}

static const struct CMUnitTest tests[] = {
    WITH_BOX(a_failed_allocation_of_jansson_is_fatal),
    WITH_BOX(a_failed_allocation_from_an_arena_is_fatal),
};

BOX_MAIN("client/kvctl_memory", tests)
