/* tests/lib/node_fixture_auth.h - clusters with authentication, clients and users.
 *
 * Permissions are written as words: "rw:shop/ d:a/ A like:web". The letters r, w, d, l
 * and n mean read, write, delete, lock and watch, and * all five; A is admin, U audit,
 * h history.
 * Include node_fixture.h too: that line links the fixture.
 */
#ifndef KV_TESTS_LIB_NODE_FIXTURE_AUTH_H
#define KV_TESTS_LIB_NODE_FIXTURE_AUTH_H

#include "common/base/err.h"
#include "common/tls/secret.h"
#include "server/auth/auth_internal.h"
#include "tests/lib/node_fixture.h"

#define SECRET   "kvd_secret" /* Of every user that user_put() creates. */
#define PASSWORD "correct horse battery"

/* ---- setup ---- */

/* Starts a cluster and waits until all nodes have the user table. */
struct net *auth_net(struct net_options options, enum rpc_auth_state auth);
int setup_auth_required(void **state);
int setup_auth_optional(void **state);

#define AUTH_TEST(name) \
    cmocka_unit_test_setup_teardown(name, setup_auth_required, teardown)
#define OPTIONAL_AUTH_TEST(name) \
    cmocka_unit_test_setup_teardown(name, setup_auth_optional, teardown)

/* For net_run_until(): is the user table of every running node current? `ctx` is NULL
 * or points to the minimum revision, a uint64_t. */
bool all_have_users(struct net *net, void *ctx);
/* The wall clock of node 1, in ms. */
uint64_t wall_of(struct net *net);

/* ---- clients ---- */

struct outcome {
    int error;
    char text[KV_ERROR_TEXT_MAX + 1]; /* The error's detail, or the user of hello. */
    struct rpc_reply reply;           /* Its pointers are invalid. */
};

/* Describes a TLS client whose certificate is valid for a day from now. `holder` is
 * "root", a user's name, or NULL for no certificate. */
struct env_from from_of(struct net *net, const char *holder);
struct net_client *connect_tls(struct net *net, uint32_t node, const char *holder);
/* Connects without a certificate and logs in with SECRET. */
struct net_client *connect_as(struct net *net, uint32_t node, const char *user);
struct rpc_request hello_of(const char *user, const char *secret);
struct outcome login(struct net *net, struct net_client *c, const char *user,
                     const char *secret);
struct outcome call(struct net *net, struct net_client *c, struct rpc_request *q);
/* Calls net_request_of(method) with this key. */
struct outcome call_on_key(struct net *net, struct net_client *c,
                           enum rpc_method method, const char *key);

/* ---- users ---- */

struct user_secret secret_of(const char *text, uint8_t salt);
struct user with_secret(const char *text);
/* Encodes the user with the permissions in `words`. */
void user_row_encode(struct buf *out, struct user u, const char *words);
/* Sets the user, or deletes it if `words` is NULL. Does not wait for other nodes. */
struct outcome user_set_call(struct net *net, struct net_client *c, const char *name,
                             struct user u, const char *words);
/* Sets the user as root and waits until all running nodes have the change. */
void user_store(struct net *net, const char *name, struct user u, const char *words);
void user_put(struct net *net, const char *name, const char *words);

#endif
