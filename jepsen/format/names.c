/* jepsen/format/names.c - numbers for forms that are not integers; see names.h. */
#include "jepsen/format/names.h"

#include <stdlib.h>
#include <string.h>

#include "common/base/err.h"
#include "common/base/hash.h"
#include "jepsen/history.h"

enum {
    NAMES_TEXT_BYTES = 40, /* Enough for a UUID. */
    NAMES_COUNT_MAX = 200 * 1000 * 1000,
};

static const int64_t bases[] = {
    [NAMES_KEY] = INT64_C(4000000000),
    [NAMES_VALUE] = INT64_C(9000000000000000000),
};

void names_init(struct names *names)
{
    pairs_init(&names->offsets);
    buf_init(&names->texts, (size_t)NAMES_COUNT_MAX * NAMES_TEXT_BYTES);
    names->count_max = NAMES_COUNT_MAX;
}

void names_close(struct names *names)
{
    pairs_close(&names->offsets);
    buf_close(&names->texts);
}

uint64_t names_hash(const struct edn_node *form, uint64_t seed)
{
    uint64_t hash = kv_hash64_seed(&form->kind, sizeof form->kind, seed);
    uint64_t sum = 0;

    if (form->kind == EDN_INT || form->kind == EDN_NIL) {
        return kv_hash64_seed(&form->integer, sizeof form->integer, hash);
    }
    if (form->kind != EDN_LIST && form->kind != EDN_MAP) {
        return kv_hash64_seed(form->text.data, form->text.len, hash);
    }
    for (const struct edn_node *n = form->first; n != NULL; n = n->next) {
        if (form->kind == EDN_MAP) {
            sum += names_hash(n->next, names_hash(n, hash));
            n = n->next;
        } else if (edn_is_set(form)) {
            sum += names_hash(n, hash);
        } else {
            hash = names_hash(n, hash);
        }
    }
    return kv_hash64_seed(&sum, sizeof sum, hash);
}

static void text_keep(struct names *names, const struct edn_node *form)
{
    char text[NAMES_TEXT_BYTES] = "";
    size_t len = 0;

    if (form->kind == EDN_KEYWORD || form->kind == EDN_STRING) {
        text[len++] = form->kind == EDN_KEYWORD ? ':' : '"';
    }
    for (size_t i = 0; i < form->text.len && len + 2 < sizeof text; i++) {
        uint8_t byte = form->text.data[i];

        text[len++] = (char)(byte < 0x20 || byte > 0x7e ? '?' : byte);
    }
    if (form->kind == EDN_STRING) {
        text[len] = '"';
    }
    buf_append(&names->texts, text, sizeof text);
}

int names_number(struct names *names, enum names_use use, const struct edn_node *form,
                 int64_t *out)
{
    size_t count = names->offsets.count;
    int64_t number = form->integer;

    if (form->kind != EDN_INT ||
        (use == NAMES_KEY && (number < 0 || number > UINT32_MAX))) {
        const uint64_t *offset =
            pairs_at(&names->offsets, names_hash(form, 1), names_hash(form, 2), count);

        if (offset != NULL && *offset == count) {
            text_keep(names, form);
        }
        if (offset == NULL || names->texts.error != 0) {
            return KV_ENOMEM;
        }
        number = bases[use] + (int64_t)*offset;
    } else if (number >= bases[use]) {
        names->count_max = KV_MIN(names->count_max, (uint64_t)(number - bases[use]));
    }
    if (names->offsets.count > names->count_max) {
        return KV_EINVAL;
    }
    *out = number;
    return 0;
}

/* Returns the text that `number` stands for, or NULL. */
static const char *text_of(const struct names *names, int64_t number)
{
    for (size_t i = 0; i < KV_ARRAY_COUNT(bases); i++) {
        if (number >= bases[i] &&
            (uint64_t)(number - bases[i]) < names->texts.len / NAMES_TEXT_BYTES) {
            return (const char *)names->texts.data +
                   (number - bases[i]) * NAMES_TEXT_BYTES;
        }
    }
    return number == HISTORY_NIL_INT ? "nil" : NULL;
}

void names_restore(const struct names *names, char *text, size_t bytes)
{
    struct buf out;

    buf_init(&out, NAMES_TEXT_BYTES * bytes);
    for (char *p = text, *end; *p != '\0'; p = end) {
        const char *name = NULL;

        end = p;
        if (*p == '-' || (*p >= '0' && *p <= '9')) {
            name = text_of(names, strtoll(p, &end, 10));
        }
        if (end == p) {
            end++;
        }
        if (name != NULL) {
            buf_append_bytes(&out, kv_bytes_str(name));
        } else {
            buf_append(&out, p, (size_t)(end - p));
        }
    }
    if (out.error == 0 && out.len > 0) {
        size_t len = KV_MIN(out.len, bytes - 1);

        memcpy(text, out.data, len);
        text[len] = '\0';
    }
    buf_close(&out);
}
