/* server/config/partition_file.c - parses the file of --partition-file. */
#include "server/config/partition_file.h"

#include <stdlib.h>

#include "common/util/parse.h"

enum {
    ID_DIGITS_MAX = 9,
};

static const char separators[] = " \t,";

static bool node_add(struct node_partition *p, uint32_t node)
{
    for (uint32_t i = 0; i < p->count; i++) {
        if (p->nodes[i] == node) {
            return true;
        }
    }
    if (p->count == KV_NODES_MAX) {
        return false;
    }
    p->nodes[p->count++] = node;
    return true;
}

static bool line_parse(const char *at, uint32_t self, struct node_partition *p)
{
    uint32_t nodes[KV_NODES_MAX], sides[KV_NODES_MAX];
    uint32_t count = 0, side = 1, own_side = 0;

    for (at += strspn(at, separators); *at != '\0' && *at != '#';
         at += strspn(at, separators)) {
        size_t digits = strspn(at, "0123456789");

        if (*at == '|') {
            side++;
            at++;
            continue;
        }
        if (digits == 0 || digits > ID_DIGITS_MAX || count == KV_NODES_MAX) {
            return false;
        }
        nodes[count] = (uint32_t)strtoul(at, NULL, 10);
        if (nodes[count] == self) {
            own_side = side;
        }
        sides[count++] = side;
        at += digits;
    }
    for (uint32_t i = 0; own_side != 0 && i < count; i++) {
        if (sides[i] == own_side) {
            continue;
        }
        if (nodes[i] == self || nodes[i] == 0) {
            return false;
        }
        if (!node_add(p, nodes[i])) {
            return false;
        }
    }
    return count == 0 || sides[0] != sides[count - 1];
}

bool partition_file_parse(struct kv_bytes file, uint32_t self,
                          struct node_partition *out)
{
    struct node_partition p = {0};
    struct buf text;
    bool is_valid;

    if (file.len > PARTITION_FILE_BYTES_MAX) {
        return false;
    }
    buf_init(&text, (size_t)2 * PARTITION_FILE_BYTES_MAX);
    is_valid = parse_decode(file, &text);
    buf_append(&text, "", 1);
    is_valid = is_valid && text.error == 0;
    for (char *rest = (char *)text.data; is_valid && rest != NULL;) {
        is_valid = line_parse(strsep(&rest, "\n"), self, &p);
    }
    buf_close(&text);
    if (is_valid) {
        *out = p;
    }
    return is_valid;
}
