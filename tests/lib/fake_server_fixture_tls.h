/* tests/lib/fake_server_fixture_tls.h - three fake servers that require TLS and know
 * one user, "shop". */
#ifndef KV_TESTS_LIB_FAKE_SERVER_FIXTURE_TLS_H
#define KV_TESTS_LIB_FAKE_SERVER_FIXTURE_TLS_H

#include <stdlib.h>

#include "common/base/arena.h"
#include "common/tls/make.h"
#include "tests/lib/fake_server_fixture.h"

#define LOCKED_SECRET "kvd_hush"

enum {
    LOCKED_NODES = 3,
    LOCKED_PATH_BYTES = 256,
};

/* `dir` holds the certificates of two clusters with separate CAs: prod/ and other/. */
struct locked {
    struct rig rig;
    struct fake_server *servers[LOCKED_NODES];
    char dir[64];
    char paths[32][LOCKED_PATH_BYTES];
    uint32_t paths_count;
    char url[1024];
    char log[16 * 1024];
};

int locked_setup(void **state);
int locked_teardown(void **state);
#define LOCKED(test) \
    cmocka_unit_test_setup_teardown(test, locked_setup, locked_teardown)

/* Returns a path below l->dir that stays valid until the test ends. */
const char *locked_path(struct locked *l, const char *name);
/* Gives node i + 1 its certificate of `cluster`, and sets the secret of "shop". */
void locked_lock(struct locked *l, uint32_t i, const char *cluster, const char *secret);
/* Options for the first `count` nodes. `login` is "shop:SECRET@" or "". A NULL `ca`
 * selects the CA of prod/. */
struct kv_options locked_options(struct locked *l, const char *login, uint32_t count,
                                 const char *ca);
/* Replaces the client, using locked_options(). */
void locked_client(struct locked *l, const char *login, uint32_t count);
/* Checks that a put fails unsent with `error` and a message that contains `words`. */
void locked_assert_fails(struct locked *l, int error, const char *words);

#endif
