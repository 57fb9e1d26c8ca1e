/* tests/fuzz/fuzz_eval.c - Redis command batches; eval_fixture.c checks each result.
 *
 * The first byte selects the protocol, deduplication, database 0, the feature level,
 * and whether the commands form one batch. Inline commands follow, one per line, or raw
 * RESP from a '*' on. A line that starts with '=' sets the raw value of the key "k", as
 * kv.put could. */
#include "tests/lib/eval_fixture.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len);

enum {
    WORK_MAX = 5 * 1000 * 1000, /* Bounds the time under sanitizers. */
};

static void key_found(void *ctx, struct kv_bytes key)
{
    (void)ctx;
    KV_ASSERT(key.len >= KV_KEY_BYTES_MIN && key.len <= KV_KEY_BYTES_MAX);
}

/* Returns the work that the batch cost. */
static uint64_t send_body(struct fake_eval *f)
{
    int rc;

    eval_keys_each(buf_bytes(&f->body), &f->arena, key_found, NULL);
    f->world.seq++;
    f->world.stamp_ms = f->world.now_ms;
    rc = fake_eval_body(f, buf_bytes(&f->body));
    KV_ASSERT(rc == 0 || rc == KV_EPROTO || rc == KV_ENOMEM);
    buf_rewind(&f->body, EVAL_HEADER_BYTES);
    fake_eval_advance(f, 1);
    return f->result.work;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    struct fake_eval f;
    uint64_t work = 0;

    if (len < 2) {
        return 0;
    }
    fake_eval_open(&f);
    f.head =
        (struct eval_header){.db = (data[0] & 12) != 12, .flags = data[0] & EVAL_RESP3};
    f.world.session = data[0] & 2;
    f.slow_ms = 1; /* A script ends after some thousand instructions. */
    eval_header_encode(&f.body, &f.head);
    for (size_t at = 1; at < len && work < WORK_MAX;) {
        const uint8_t *end = data[at] == '*' ? NULL : memchr(data + at, '\n', len - at);
        struct kv_bytes line =
            kv_bytes(data + at, end == NULL ? len - at : (size_t)(end - data) - at);

        at += line.len + 1;
        if (line.len > 0 && line.data[0] == '=') {
            fake_eval_write(&f,
                            &(struct effect){
                                .verb = EFFECT_PUT,
                                .kind = ROW_KV,
                                .key = kv_bytes_str("{db1}k"),
                                .value = kv_bytes(line.data + 1,
                                                  KV_MIN(line.len - 1, (size_t)4096))});
        } else if (line.len > 0 && line.data[0] == '*') {
            buf_append_bytes(&f.body, line);
        } else {
            (void)!resp_line_convert(line, &f.body);
        }
        if ((data[0] & 16) == 0 || at >= len) {
            work += send_body(&f);
        }
    }
    fake_eval_close(&f);
    return 0;
}
