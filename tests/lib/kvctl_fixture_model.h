/* tests/lib/kvctl_fixture_model.h - a stateful cluster model behind a fake server.
 *
 * The model stores keys, Bloom filters, users and audit seals, and logs each request.
 * The directives of tests/scenarios/kvctl_care/README.md change it, at once or when a
 * request arrives. Server threads use it too: hold model_lock, except where noted.
 */
#ifndef KV_TESTS_LIB_KVCTL_FIXTURE_MODEL_H
#define KV_TESTS_LIB_KVCTL_FIXTURE_MODEL_H

#include <inttypes.h>

#include "rpc/admin/audit.h"
#include "rpc/event.h"
#include "rpc/feature_level.h"
#include "tests/lib/kvctl_fixture_golden.h"

#define MODEL_DATE_MS UINT64_C(1709618828123) /* 2024-03-05T06:07:08.123Z */

enum {
    MODEL_ITEMS = 1200,
    MODEL_USERS = 64,
    MODEL_HOOKS = 16,
    MODEL_BYTES = 16 * 1024 * 1024,
};

struct model_hook {
    enum rpc_method method;
    unsigned long first, last; /* Request numbers, from 1. */
    const char *line;
};

/* The fields of the `set` directive. */
#define MODEL_NUMBERS(X) \
    X(level)             \
    X(cluster)           \
    X(epoch)             \
    X(behind)            \
    X(closed)            \
    X(page)              \
    X(bits)              \
    X(w)                 \
    X(leaderless)        \
    X(muted)             \
    X(moving)            \
    X(foreign)           \
    X(grown)             \
    X(min_client)        \
    X(layout)            \
    X(job)               \
    X(lag)               \
    X(rev1)              \
    X(rev2)              \
    X(clock)             \
    X(hurry)

struct model {
#define MODEL_FIELD(name) uint64_t name;
    MODEL_NUMBERS(MODEL_FIELD)
    struct ctl ctl; /* Its arena owns all stored bytes. */
    struct map *map;
    struct rpc_item items[MODEL_ITEMS];
    uint32_t items_count;
    struct rpc_event history[MODEL_ITEMS]; /* The first changes. */
    uint32_t history_count;
    struct user_item users[MODEL_USERS];
    uint32_t users_count;
    uint64_t users_rev;
    uint64_t watch;                /* The watch id; 0: none. */
    struct buf events, seals, log; /* `events` also holds delayed replies. */
    struct model_hook hooks[MODEL_HOOKS];
    uint32_t hooks_count;
    bool is_interrupted; /* The request for a last point gets a second SIGINT. */
    uint32_t requests[RPC_METHODS_COUNT];
};

extern struct model model;
extern pthread_mutex_t model_lock;

/* Call these four without model_lock. The last two are FAKE_SAYS callbacks for nodes 1
 * and 2; node 2 only reports its status. */
void model_start(struct fake_server *server);
void model_stop(void);
void model_says(struct buf *b, const struct rpc_request *q);
void model_second_says(struct buf *b, const struct rpc_request *q);

/* Applies a directive. Returns false if it is not one of the model's. */
bool model_change(const char *line);
struct user_item *model_user_find(struct kv_bytes name);

/* Memory returned by these four is NUL-terminated and lives until model_stop(). */
void *model_alloc(size_t len);
char *model_text(const char *text);
/* Expands \n, \xNN and <N*c>. BLOOMn is the header of a filter with n items. */
struct kv_bytes bytes_of(const char *text);
/* Encodes a user from the arguments of the `user` directive. */
struct kv_bytes row_parse(char *rest);

/* Appends escaped bytes, omitting the middle if there are more than `most`. */
void emit_bytes(struct buf *out, struct kv_bytes bytes, size_t most);
/* Both accept a NULL word. */
bool is_word(const char *word, const char *wanted);
uint64_t number_of(const char *word);

#endif
