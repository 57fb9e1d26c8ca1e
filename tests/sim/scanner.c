/* tests/sim/scanner.c - creates a set of keys, and lists it with SCAN and KEYS. */
#include "tests/sim/scanner.h"

#include <stdio.h>

#include "rpc/resp.h"
#include "tests/sim/ask.h"

enum {
    SCANNER_KEYS_COUNT = 26,
};

/* The names sort after the shared keys, and end with a letter. */
static const char scanner_prefix[] = "scan-";

void scanner_ask(struct sim *s, struct sim_client *c, struct scanner *k, struct buf *b)
{
    char name[ASK_NAME_BYTES], count[RESP_NUMBER_BYTES];
    struct kv_bytes words[] = {kv_bytes_str("KEYS"), kv_bytes_str("scan-*"), {0}, {0}};
    uint32_t used = 2;

    k->known = s->groups.scan_keys;
    k->key = (uint32_t)prng_below(&c->prng, SCANNER_KEYS_COUNT);
    k->verb = (k->known >> k->key & 1) == 0 ? SCANNER_SET
              : ask_chance(c, 8)            ? SCANNER_KEYS
                                            : SCANNER_SCAN;
    if (k->verb == SCANNER_SET) {
        snprintf(name, sizeof name, "%s%c", scanner_prefix, 'a' + k->key);
        words[0] = kv_bytes_str("SET");
        words[1] = words[2] = kv_bytes_str(name);
        used = 3;
    } else if (k->verb == SCANNER_SCAN) {
        if (k->cursor[0] == '\0' || k->conn != c->conn) {
            *k = (struct scanner){
                .verb = SCANNER_SCAN, .conn = c->conn, .cursor = "0", .owed = k->known};
        }
        words[0] = kv_bytes_str("SCAN");
        words[1] = kv_bytes_str(k->cursor);
        words[2] = kv_bytes_str("COUNT");
        words[3] = resp_print_int((int64_t)prng_between(&c->prng, 1, 8), count);
        used = 4;
    }
    resp_command(b, (struct resp_args){words, used});
}

/* Returns the keys of the set among the remaining items. */
static uint32_t keys_of(struct kv_bytes reply, bool *out_repeats)
{
    const size_t len = sizeof scanner_prefix - 1;
    struct resp_item item;
    uint32_t keys = 0;

    *out_repeats = false;
    while (resp_next(&reply, &item)) {
        if (item.type == '$' && item.text.len == len + 1 &&
            memcmp(item.text.data, scanner_prefix, len) == 0) {
            uint32_t bit = 1u << (item.text.data[len] - 'a');

            *out_repeats |= (keys & bit) != 0;
            keys |= bit;
        }
    }
    return keys;
}

void scanner_take(struct sim *s, const struct sim_client *c, struct scanner *k,
                  struct kv_bytes reply)
{
    struct resp_item item;
    uint32_t missed = 0;
    bool repeats = false;

    if (!resp_next(&reply, &item)) {
        k->cursor[0] = '\0';
    } else if (k->verb == SCANNER_SET) {
        s->groups.scan_keys |= 1u << k->key;
    } else if (k->verb == SCANNER_KEYS) {
        missed = k->known & ~keys_of(reply, &repeats);
    } else {
        KV_ASSERT(resp_next(&reply, &item));
        snprintf(k->cursor, sizeof k->cursor, "%.*s", (int)item.text.len,
                 (const char *)item.text.data);
        k->owed &= ~keys_of(reply, &repeats);
        repeats = false; /* SCAN may repeat keys. */
        if (strcmp(k->cursor, "0") == 0) {
            k->cursor[0] = '\0';
            missed = k->owed;
            s->counts.groups_scans++;
        }
    }
    if (missed != 0 || repeats) {
        judge_fail(&s->judge, JUDGE_COVER, "node %u: %s of client %u %s (keys %x)",
                   c->node, k->verb == SCANNER_KEYS ? "KEYS" : "a complete SCAN",
                   c->number, repeats ? "repeats a key" : "omits a key", missed);
    }
}
