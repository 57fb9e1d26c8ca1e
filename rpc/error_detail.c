/* rpc/error_detail.c - one table formats and parses the details. */
#include "rpc/error_detail.h"

#include <stdio.h>

/* Released clients and nodes match the phrases, so these must not change. */
static const struct {
    int code;
    const char
        *phrase; /* Follows the number, and identifies the cause with the code. */
    const char *before_ahead;
    const char *rest;
} rows[RPC_CAUSES_COUNT] = {
    [RPC_CAUSE_OVERLOAD] = {KV_EBUSY, " ms:", NULL, ""},
    [RPC_CAUSE_CUT_OFF] = {KV_ENOLEADER, " ms without a quorum:", NULL, ""},
    [RPC_CAUSE_NO_VALUES] =
        {KV_EUNKNOWN, " is the rev of the first attempt", NULL,
         ", which was executed, but the values that it read are not "
         "stored; read the keys"},
    [RPC_CAUSE_STAMP_BEFORE_BOOTSTRAP] =
        {KV_ESESSION, " is the group's time in ms: the request predates", NULL,
         " the cluster's bootstrap; this attempt changed nothing"},
    [RPC_CAUSE_STAMP_OLD] =
        {KV_ESESSION, " is the group's time", NULL,
         " in ms: the request is too old or duplicates a completed one, "
         "and its result is no longer stored; this attempt changed "
         "nothing"},
    [RPC_CAUSE_STAMP_AHEAD] = {KV_EBUSY, " is the group's time",
                               " in ms, and the request's stamp is ",
                               " s ahead of it; check the clocks of the nodes"},
    [RPC_CAUSE_ATTEMPT_SUPERSEDED] =
        {KV_ESESSION, " is a later attempt", NULL,
         " of this owner, so this request changed nothing; "
         "give each client its own owner"},
    [RPC_CAUSE_ATTEMPT_OLD] = {KV_ESESSION, " is the latest forgotten attempt", NULL,
                               ", and this request is older, so it changed nothing; "
                               "check the client's clock"},
    [RPC_CAUSE_ATTEMPT_AHEAD] = {KV_EBUSY, " is the node's time in microseconds",
                                 ", and the option attempt is ",
                                 " s ahead of it; check the client's clock"},
};

void rpc_error_detail_format(struct rpc_error_detail detail, uint64_t ahead_s,
                             struct rpc_error *out)
{
    char ahead[64] = "";

    KV_ASSERT(detail.cause != RPC_CAUSE_OTHER);
    if (rows[detail.cause].before_ahead != NULL) {
        (void)snprintf(ahead, sizeof ahead, "%s%llu", rows[detail.cause].before_ahead,
                       (unsigned long long)ahead_s);
    }
    (void)rpc_error_set(out, rows[detail.cause].code, "%llu%s%s%s",
                        (unsigned long long)detail.number, rows[detail.cause].phrase,
                        ahead, rows[detail.cause].rest);
}

void rpc_error_overload_format(uint32_t retry_ms, const char *why,
                               struct rpc_error *out)
{
    (void)rpc_error_set(out, KV_EBUSY, "%u%s %s", retry_ms,
                        rows[RPC_CAUSE_OVERLOAD].phrase, why);
}

void rpc_error_cut_off_format(uint64_t cut_off_ms, const char *view,
                              struct rpc_error *out)
{
    (void)rpc_error_set(out, KV_ENOLEADER, "%llu%s %s", (unsigned long long)cut_off_ms,
                        rows[RPC_CAUSE_CUT_OFF].phrase, view);
}

struct rpc_error_detail rpc_error_detail_parse(int code, struct kv_bytes text)
{
    uint64_t number = 0;
    size_t at = 0;

    for (; at < text.len && text.data[at] >= '0' && text.data[at] <= '9'; at++) {
        if (at < 19) {
            number = number * 10 + (uint64_t)(text.data[at] - '0');
        } else { /* More digits could overflow. */
            number = UINT64_MAX;
        }
    }
    for (int cause = RPC_CAUSE_OTHER + 1; cause < RPC_CAUSES_COUNT && at > 0; cause++) {
        size_t len = strlen(rows[cause].phrase);

        if (rows[cause].code == code && text.len - at >= len &&
            memcmp(text.data + at, rows[cause].phrase, len) == 0) {
            return (struct rpc_error_detail){(enum rpc_cause)cause, number};
        }
    }
    return (struct rpc_error_detail){RPC_CAUSE_OTHER, 0};
}

const char *rpc_cause_field(enum rpc_cause cause)
{
    return cause == RPC_CAUSE_OTHER       ? NULL
           : cause == RPC_CAUSE_OVERLOAD  ? "retry_after_ms"
           : cause == RPC_CAUSE_CUT_OFF   ? "cut_off_ms"
           : cause == RPC_CAUSE_NO_VALUES ? "rev"
           : rpc_cause_is_stamp(cause)    ? "stamp"
                                          : "attempt";
}

size_t rpc_error_condition_len(struct kv_bytes text)
{
    for (size_t at = 0; at + 1 < text.len; at++) {
        const uint8_t *p = text.data + at;

        if (p[0] == ';' && p[1] == ' ') {
            return at;
        }
        /* An apostrophe follows a letter. In a quoted word, it ends the quotes, is
         * escaped, and is followed by new quotes. */
        if ((p[0] == '"' || p[0] == '\'') && at > 0 &&
            (p[-1] == ' ' || p[-1] == '$' || p[-1] == '\'')) {
            const uint8_t *end = memchr(p + 1, p[0], text.len - at - 1);

            if (end != NULL) {
                at = (size_t)(end - text.data);
            }
        }
    }
    return text.len;
}

bool rpc_error_has_remedy(struct kv_bytes text)
{
    size_t len = rpc_error_condition_len(text);

    return len < text.len && !kv_bytes_equal(kv_bytes(text.data + len, text.len - len),
                                             kv_bytes_str("; nothing was changed"));
}
