/* tests/fuzz/fuzz_diagnostics.c - decodes a diagnostics report.
 *
 * An accepted report must re-encode stably and be valid input for the health checks. */
#include <string.h>

#include "common/base/err.h"
#include "rpc/admin/health.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len);

static void judge(const struct diag_report *r, struct arena *arena)
{
    struct health health;
    int rc = health_check(r, arena, &health);

    KV_ASSERT(rc == 0);
    KV_ASSERT(health.spare.nodes <= health.spare.nodes_whole);
    for (uint32_t i = 0; i < health.count; i++) {
        KV_ASSERT(health.findings[i].what[0] != '\0');
        KV_ASSERT(health.findings[i].severity <= health.worst);
    }
    rc = health_without(r, 1, arena, &health);
    KV_ASSERT(rc == 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    struct diag_report r;
    struct arena arena;
    struct buf first, second;
    int rc;

    arena_init(&arena, 64 * 1024, 0);
    buf_init(&first, KV_RESPONSE_BYTES_MAX);
    buf_init(&second, KV_RESPONSE_BYTES_MAX);
    rc = diag_decode(kv_bytes(data, len), &arena, &r);
    KV_ASSERT(rc == 0 || rc == KV_EPROTO);
    if (rc == 0) {
        judge(&r, &arena);
        diag_encode(&first, &r);
    }
    if (rc == 0 && first.error == 0) {
        rc = diag_decode(buf_bytes(&first), &arena, &r);
        KV_ASSERT(rc == 0);
        diag_encode(&second, &r);
        KV_ASSERT(first.len == second.len);
        KV_ASSERT(memcmp(first.data, second.data, first.len) == 0);
    }
    buf_close(&first);
    buf_close(&second);
    arena_close(&arena);
    return 0;
}
