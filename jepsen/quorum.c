/* jepsen/quorum.c - sets the write quorum of the groups; see quorum.h. */
#include "jepsen/quorum.h"

#include <stdio.h>
#include <unistd.h>

#include "common/base/err.h"
#include "jepsen/env/auth.h"
#include "jepsen/env/patience.h"

enum {
    ASK_MS = 2000,
    RETRY_US = 100000,
};

/* Returns true once the group reports the new W. The request can be repeated. */
static bool group_set(struct run *r, struct kv_client *client, uint32_t group,
                      uint32_t timeout_ms)
{
    const uint32_t w = r->o->write_quorum;
    struct patience patience = patience_begin(timeout_ms);

    do {
        const struct kv_result *result = kv_wait(client, kv_set_w(group, w));
        const bool is_set = result->error == 0 && result->w == w;

        snprintf(r->error, sizeof r->error,
                 "--write-quorum %u: group %u did not accept it: %.300s", w, group,
                 result->error != 0 ? result->text : "it reports another W");
        kv_result_free(result);
        if (is_set) {
            r->error[0] = '\0';
            return true;
        }
        usleep(RETRY_US);
    } while (patience_spend(&patience));
    return false;
}

int quorum_set(struct run *r, struct cluster *c, uint32_t timeout_ms)
{
    struct kv_client *client;
    bool is_set = true;

    if (options_write_quorum(r->o) == r->o->replicas / 2 + 1) {
        return 0;
    }
    client = auth_client(c, 1, NULL, ASK_MS);
    if (client == NULL) {
        snprintf(r->error, sizeof r->error, "cannot create the clients");
        return KV_EIO;
    }
    /* A new cluster numbers its groups from 1, and 0 is `meta`. */
    for (uint32_t group = 1; is_set && group <= r->o->groups; group++) {
        is_set = group_set(r, client, group, timeout_ms);
    }
    kv_free(client);
    return is_set ? 0 : KV_EIO;
}
