/* tests/fuzz/fuzz_tls_records.c - what one who has shaken hands may send.
 *
 * The first byte chooses the side, the size of the pieces and the reader's room. Then
 * come pieces, each behind a byte with its length: below 128 it is sealed as a record,
 * from there on it is sent as it is. However it is cut, the same comes out.
 */
#include "tests/tls/forge.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len);

struct outcome {
    int rc;
    struct buf plain, answer;
};

static void run(struct kv_bytes in, bool is_client, size_t piece, size_t room,
                struct outcome *out)
{
    struct records sender, reader;
    struct buf wire;

    forge_init(&sender, &reader, is_client);
    buf_init(&wire, SIZE_MAX / 2);
    buf_init(&out->plain, SIZE_MAX / 2);
    buf_init(&out->answer, RECORDS_ADD_BYTES + 2); /* One alert at most. */
    for (size_t at = 0; at + 1 < in.len;) {
        size_t len = KV_MIN((size_t)in.data[at] % 128 + 1, in.len - at - 1);

        if (in.data[at] < 128) {
            forge(&sender, kv_bytes(in.data + at + 1, len), &wire);
        } else {
            buf_append(&wire, in.data + at + 1, len);
        }
        at += 1 + len;
    }
    out->rc =
        forge_read(&reader, buf_bytes(&wire), piece, room, &out->plain, &out->answer);
    KV_ASSERT(out->answer.error == 0 && out->plain.len <= in.len);
    buf_close(&wire);
    records_close(&sender);
    records_close(&reader);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    struct outcome whole, cut;

    if (len < 2) {
        return 0;
    }
    run(kv_bytes(data + 1, len - 1), data[0] & 1, 32 * len, 32 * len, &whole);
    run(kv_bytes(data + 1, len - 1), data[0] & 1, (size_t)1 << (data[0] >> 1 & 7),
        (size_t)1 << (data[0] >> 4 & 7), &cut);
    KV_ASSERT(whole.rc == cut.rc);
    KV_ASSERT(kv_bytes_equal(buf_bytes(&whole.plain), buf_bytes(&cut.plain)));
    KV_ASSERT(kv_bytes_equal(buf_bytes(&whole.answer), buf_bytes(&cut.answer)));
    buf_close(&whole.plain);
    buf_close(&whole.answer);
    buf_close(&cut.plain);
    buf_close(&cut.answer);
    return 0;
}
