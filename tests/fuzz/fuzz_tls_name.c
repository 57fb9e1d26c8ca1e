/* tests/fuzz/fuzz_tls_name.c - each certificate identity has only one accepted URI. */
#include "common/base/check.h"
#include "common/tls/name.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    struct tls_name name;
    char uri[TLS_URI_BYTES];

    if (tls_name_parse(kv_bytes(data, len), &name)) {
        tls_name_print(&name, uri);
        KV_ASSERT(kv_bytes_equal(kv_bytes_str(uri), kv_bytes(data, len)));
        KV_ASSERT((name.kind == TLS_NODE) == (name.node != 0));
    }
    return 0;
}
