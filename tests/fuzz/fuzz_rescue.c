/* tests/fuzz/fuzz_rescue.c - parses a rescue plan file.
 *
 * The input goes between the first line and the hash line. An accepted plan must
 * produce a valid map or be rejected as inconsistent. */
#include <stdio.h>
#include <string.h>

#include "common/base/err.h"
#include "common/base/hash.h"
#include "raft/record.h"
#include "server/recovery/rescue.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len);

enum {
    TEXT_MAX = 16 * 1024,
};

static void check_groups(const struct rescue_order *p)
{
    for (uint32_t i = 0; i < p->groups_count; i++) {
        const struct rescue_order_group *g = &p->groups[i];
        struct raft_config c = {.voters_count = g->voters_count};

        memcpy(c.voters, g->voters, sizeof c.voters);
        KV_ASSERT(g->is_new || (raft_config_valid(&c) && g->term > g->end.term));
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    static const char head[] = "kvd-rescue 1\n";
    static const struct store_identity id = {.node = 1, .incarnation = 1};
    static char text[TEXT_MAX + 64];
    struct rescue_order *p = kv_mem_zalloc(sizeof *p);
    struct map *m = kv_mem_zalloc(sizeof *m);
    size_t used = sizeof head - 1;
    int rc;

    KV_ASSERT(p != NULL && m != NULL);
    if (len <= TEXT_MAX) {
        memcpy(text, head, used);
        memcpy(text + used, data, len);
        used += len;
        used += (size_t)snprintf(text + used, 32, "check %016llx\n",
                                 (unsigned long long)kv_hash64(text, used));
        rc = rescue_order_read(kv_bytes(text, used), p);
        KV_ASSERT(rc == 0 || rc == KV_EPROTO || rc == KV_EFORMAT);
        if (rc == 0) {
            check_groups(p);
            rc = rescue_map(p, &id, m);
            KV_ASSERT(rc == KV_EINVAL || (rc == 0 && map_validate(m, NULL) == 0));
        }
    }
    kv_mem_free(m);
    kv_mem_free(p);
    return 0;
}
