/* tests/lib/fake_server_fixture_text.h - prints results as text for comparison. */
#ifndef KV_TESTS_LIB_FAKE_SERVER_FIXTURE_TEXT_H
#define KV_TESTS_LIB_FAKE_SERVER_FIXTURE_TEXT_H

#include "client/kv.h"
#include "common/base/check.h"

enum {
    RESULT_TEXT_MAX = 4096,
};

struct result_text {
    size_t len;
    char text[RESULT_TEXT_MAX];
};

void text_add(struct result_text *t, const char *format, ...) KV_PRINTF(2, 3);
/* Appends ` name="bytes"` unless `v` is nil. */
void text_view(struct result_text *t, const char *name, struct kv_view v);
/* Replaces the text with every nonzero field of `r` except the endpoint. */
void result_print(const struct kv_result *r, struct result_text *t);

#endif
