/* client/kvctl/core/installed.c - parses id, join, listen, initial-cluster, tls and
 * insecure. */
#include "client/kvctl/core/installed.h"

#include <stdio.h>
#include <string.h>

#include "common/util/ini.h"
#include "common/util/parse.h"
#include "common/util/suggest.h"

enum {
    NAME_BYTES = 32,
    ID_DIGITS_MAX = 9,
};

/* Returns the decimal number at the start of `text`, or 0. */
static uint32_t id_read(struct kv_bytes text)
{
    uint32_t id = 0;

    for (size_t i = 0; i < KV_MIN(text.len, (size_t)ID_DIGITS_MAX) &&
                       text.data[i] >= '0' && text.data[i] <= '9';
         i++) {
        id = id * 10 + (uint32_t)(text.data[i] - '0');
    }
    return id;
}

/* Consumes the next "name = value". The name is normalized to lowercase words with
 * hyphens between them. Returns false at the end of the text. */
static bool setting_next(struct kv_bytes *text, char name[NAME_BYTES],
                         struct kv_bytes *value)
{
    struct ini_line line;

    while (ini_next(text, &line)) {
        struct kv_bytes bare = line.name;
        size_t at = 0;

        if (line.kind != INI_SETTING) {
            continue;
        }
        *value = parse_bare(kv_bytes(line.value.data, line.comment_at));
        for (size_t i = 0; i < bare.len && at < NAME_BYTES - 1; i++) {
            if (at > 0 || bare.data[i] != '-') {
                name[at++] =
                    (char)(strchr("_. ", bare.data[i]) != NULL ? '-'
                                                               : bare.data[i] | 0x20);
            }
        }
        name[at] = '\0';
        return true;
    }
    return false;
}

/* Finds "HOST:CLIENT_PORT" of node `id` in a list. `first` is the ID of an item that
 * has no "ID=". */
static void entry_find(struct kv_bytes list, uint32_t first, uint32_t id,
                       struct kv_bytes *out)
{
    struct kv_bytes item;

    while (address_next(&list, &item)) {
        const uint8_t *equal = memchr(item.data, '=', item.len);
        const uint8_t *host = equal == NULL ? item.data : equal + 1;
        const uint8_t *peer = memrchr(item.data, ':', item.len);
        uint32_t item_id = equal == NULL ? first : id_read(item);

        if (item_id == id && peer != NULL && peer > host) {
            *out = kv_bytes(host, (size_t)(peer - host));
        }
    }
}

bool installed_parse(struct kv_bytes text, struct installed *out)
{
    struct kv_bytes rest = text, value, listen = {0}, entry = {0};
    char name[NAME_BYTES], word[NAME_BYTES], host[ADDRESS_HOST_BYTES] = "127.0.0.1";
    uint16_t port = 0;
    uint32_t id = 0;
    bool has_list = false;

    *out = (struct installed){.has_tls = false};
    while (setting_next(&rest, name, &value)) {
        (void)snprintf(word, sizeof word, "%.*s", (int)KV_MIN(value.len, sizeof word),
                       (const char *)value.data);
        if (suggest_one_of(name, " id join ")) {
            id = id_read(value);
        }
        if (strcmp(name, "listen") == 0) {
            listen = value;
        }
        if (strcmp(name, "tls") == 0) {
            out->has_tls = true;
        }
        if (strcmp(name, "insecure") == 0 &&
            suggest_one_of(word, " true yes on 1 y enabled ")) {
            out->is_insecure = true;
        }
    }
    /* This needs a second pass, because the ID may follow the list of nodes. */
    while (id != 0 && setting_next(&text, name, &value)) {
        uint32_t first = id_read(kv_bytes_str(name));

        if (first != 0 || strcmp(name, "initial-cluster") == 0) {
            has_list = true;
            entry_find(value, first, id, &entry);
        }
    }
    value = listen.len > 0 ? listen : entry;
    if (value.len == 0 && !has_list && id != 0 && id <= (UINT16_MAX - 7400) / 10) {
        port = (uint16_t)(7400 + 10 * id); /* The default client port of this ID. */
    } else if (value.len == 0 || address_parse(value, host, &port) != NULL) {
        return false;
    }
    (void)address_print(address_without_wildcard(host), port, out->address);
    return true;
}
