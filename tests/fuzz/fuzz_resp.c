/* tests/fuzz/fuzz_resp.c - the RESP scanner, inline commands and the reply reader.
 *
 * The first byte selects the chunk size. Input that the scanner accepts must split into
 * arguments and re-encode to the same bytes. Numbers must survive a round trip. */
#include "common/base/err.h"
#include "rpc/resp.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len);

static int scan_in_pieces(struct resp_scan *s, struct kv_bytes rest, size_t piece,
                          size_t *out_used)
{
    int rc = KV_EAGAIN;

    for (*out_used = 0; *out_used < rest.len && rc == KV_EAGAIN;) {
        size_t used;

        rc = resp_scan_feed(s, rest.data + *out_used,
                            KV_MIN(piece, rest.len - *out_used), &used);
        *out_used += used;
    }
    return rc;
}

static void check_double(double number)
{
    char room[RESP_NUMBER_BYTES];
    double again;

    KV_ASSERT(resp_parse_double(resp_print_double(number, room), &again));
    KV_ASSERT(again == number);
}

static void check_number(struct kv_bytes text)
{
    char room[RESP_NUMBER_BYTES];
    int64_t whole;
    double number;

    if (resp_parse_int(text, &whole)) {
        KV_ASSERT(kv_bytes_equal(resp_print_int(whole, room), text));
    }
    if (resp_parse_double(text, &number)) {
        check_double(number);
    }
}

static void check_command(struct kv_bytes command, struct arena *arena)
{
    struct kv_bytes rest = command;
    struct resp_args a;
    struct buf again;

    KV_ASSERT(resp_split(&rest, arena, &a) == 0);
    KV_ASSERT(rest.len == 0 || a.count == 0);
    buf_init(&again, command.len);
    resp_command(&again, a);
    KV_ASSERT(a.count == 0 || kv_bytes_equal(buf_bytes(&again), command));
    buf_close(&again);
    for (uint32_t i = 0; i < a.count; i++) {
        check_number(a.v[i]);
    }
}

static void check_line(struct kv_bytes line, struct arena *arena)
{
    struct buf b;

    (void)resp_line_is_foreign(line);
    buf_init(&b, 8 * line.len + 64);
    if (resp_line_convert(line, &b)) {
        KV_ASSERT(b.error == 0);
        check_command(buf_bytes(&b), arena);
    }
    buf_close(&b);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    struct resp_scan whole = {0}, cut = {0};
    struct kv_bytes rest;
    struct resp_args a;
    struct arena arena;
    size_t used, used_cut;
    int rc = 0;

    if (len < 2) {
        return 0;
    }
    arena_init(&arena, 4096, 0);
    for (rest = kv_bytes(data + 1, len - 1); rc == 0;
         rest = kv_bytes(rest.data + used, rest.len - used)) {
        rc = scan_in_pieces(&whole, rest, len, &used);
        KV_ASSERT(scan_in_pieces(&cut, rest, 1 + data[0] % 13u, &used_cut) == rc);
        KV_ASSERT(used == used_cut && whole.is_too_large == cut.is_too_large);
        if (rc == 0) {
            (whole.is_inline ? check_line : check_command)(kv_bytes(rest.data, used),
                                                           &arena);
        }
    }
    for (rest = kv_bytes(data + 1, len - 1); resp_skip(&rest);) {
        KV_ASSERT(rest.data + rest.len == data + len);
    }
    rest = kv_bytes(data + 1, len - 1);
    KV_ASSERT(resp_split(&rest, &arena, &a) != KV_ENOMEM);
    arena_close(&arena);
    return 0;
}
