/* client/kvctl/coord/job_rule.c - key names, job IDs and retry backoff. */
#include "client/kvctl/coord/job_rule.h"

#include <stdio.h>
#include <stdlib.h>

#include "common/base/check.h"

bool job_name_is_valid(const char *name)
{
    size_t len = strlen(name);

    return len > 0 && len <= JOB_NAME_BYTES_MAX && strpbrk(name, "{}") == NULL;
}

struct kv_view job_key(const char *name, char kind, const char *rest,
                       char out[JOB_KEY_BYTES])
{
    int len = snprintf(out, JOB_KEY_BYTES, "{%s}%c/%s", name, kind, rest);

    KV_ASSERT(len > 0 && len < JOB_KEY_BYTES);
    return kv_mem(out, (size_t)len);
}

bool job_id_read(struct kv_view key, size_t skip, char out[JOB_ID_BYTES])
{
    if (key.len != skip + JOB_ID_DIGITS) {
        return false;
    }
    memcpy(out, (const char *)key.data + skip, JOB_ID_DIGITS);
    out[JOB_ID_DIGITS] = '\0';
    return strspn(out, "0123456789abcdef") == JOB_ID_DIGITS;
}

void job_id_after(const char *id, char out[JOB_ID_BYTES])
{
    memmove(out, id, JOB_ID_DIGITS);
    out[JOB_ID_DIGITS] = '0';
    out[JOB_ID_DIGITS + 1] = '\0';
}

void job_id_next(const char *id, char out[JOB_ID_BYTES])
{
    unsigned long place = strtoul(id + JOB_ID_DIGITS - 2, NULL, 16);

    (void)snprintf(out, JOB_ID_BYTES, "%.16s%02lx", id, (place + 1) & 0xff);
}

uint64_t job_number_read(struct kv_view value)
{
    const char *text = value.data;
    uint64_t number = 0;

    for (size_t i = 0; i < value.len && text[i] >= '0' && text[i] <= '9'; i++) {
        if (i == 18) {
            return 0;
        }
        number = number * 10 + (uint64_t)(text[i] - '0');
    }
    return number;
}

uint32_t job_backoff_ms(uint32_t first_ms, uint64_t attempt, uint32_t jitter)
{
    uint32_t ms = KV_MAX(first_ms, 1u);

    for (uint64_t i = 1; i < attempt && ms < JOB_BACKOFF_MS_MAX; i++) {
        ms = KV_MIN(2 * ms, (uint32_t)JOB_BACKOFF_MS_MAX);
    }
    return ms - jitter % (ms / 4 + 1);
}
