/* server/redis/eval/eval_table.c - command lookup, arity checks and key positions. */
#include "server/redis/eval/eval_table.h"

#include <stdio.h>

#include "server/redis/eval/eval_internal.h"

enum {
    NAME_BYTES_MAX = 20,
    QUOTED_BYTES_MAX = 128, /* Of an argument quoted in an error. */
};

#define eval_cmd_none NULL

const struct eval_command eval_commands[] = {
#define COMMAND_ROW(name, arity, flags, first, last, step, family, in_eval, \
                    in_frontend)                                            \
    {name, family, arity, first, last, step, flags, eval_cmd_##in_eval},
    EVAL_COMMANDS(COMMAND_ROW)
#undef COMMAND_ROW
};

const uint32_t eval_commands_count = KV_ARRAY_COUNT(eval_commands);

/* Compares a name, ignoring its case, with a name in the table. */
static int name_compare(struct kv_bytes name, const char *ours)
{
    for (size_t i = 0; i < name.len; i++) {
        int c = name.data[i];

        if (c >= 'A' && c <= 'Z') {
            c |= 0x20;
        }
        if (ours[i] == '\0') {
            return 1;
        }
        if (c != ours[i]) {
            return c - ours[i];
        }
    }
    return ours[name.len] == '\0' ? 0 : -1;
}

const struct eval_command *eval_command_find(struct kv_bytes name)
{
    uint32_t begin = 0, end = eval_commands_count;

    if (name.len > NAME_BYTES_MAX) {
        return NULL;
    }
    while (begin < end) {
        uint32_t middle = (begin + end) / 2;
        int order = name_compare(name, eval_commands[middle].name);

        if (order == 0) {
            return &eval_commands[middle];
        }
        if (order > 0) {
            begin = middle + 1;
        } else {
            end = middle;
        }
    }
    return NULL;
}

const struct eval_command *eval_command_again(const struct eval_command **io_last,
                                              struct kv_bytes name)
{
    if (*io_last == NULL || name_compare(name, (*io_last)->name) != 0) {
        *io_last = eval_command_find(name);
    }
    return *io_last;
}

static int quoted_len(struct kv_bytes text)
{
    return (int)KV_MIN(text.len, (size_t)QUOTED_BYTES_MAX);
}

static void refuse_unknown(struct resp_args a, struct resp_out out)
{
    char first[2 * QUOTED_BYTES_MAX + 8] = "";
    size_t len = 0;

    for (uint32_t i = 1; i < a.count && len < QUOTED_BYTES_MAX; i++) {
        len += (size_t)snprintf(first + len, sizeof first - len, "'%.*s' ",
                                quoted_len(a.v[i]), (const char *)a.v[i].data);
    }
    resp_error(out, "ERR unknown command '%.*s', with args beginning with: %s",
               quoted_len(a.v[0]), (const char *)a.v[0].data, first);
}

void eval_command_refuse_arity(struct kv_bytes name, struct resp_out out)
{
    resp_error(out, "ERR wrong number of arguments for '%s' command",
               eval_command_find(name)->name);
}

const struct eval_command *eval_command_check(const struct eval_command *c,
                                              struct resp_args a, struct resp_out out)
{
    if (c == NULL || (c->flags & CMD_OURS) != 0) {
        refuse_unknown(a, out);
        return NULL;
    }
    if (!eval_arity_fits(c, a)) {
        eval_command_refuse_arity(a.v[0], out);
        return NULL;
    }
    return c;
}

const struct eval_command *eval_command_unwrap(struct resp_args *io)
{
    const struct eval_command *c;

    if (io->count > 4 && resp_is(io->v[0], "kvd") && resp_is(io->v[1], "fence")) {
        *io = (struct resp_args){io->v + 4, io->count - 4};
    }
    if (io->count > 3 && resp_is(io->v[0], "kvd") && resp_is(io->v[1], "once")) {
        *io = (struct resp_args){io->v + 3, io->count - 3};
    }
    if (io->count == 0) {
        return NULL;
    }
    c = eval_command_find(io->v[0]);
    return c != NULL && eval_arity_fits(c, *io) ? c : NULL;
}

/* Returns the position after the keys that argument 2 counts, or 0 if that count is
 * invalid. */
static uint32_t counted_keys_end(struct resp_args a)
{
    int64_t count;

    if (!resp_parse_int(a.v[2], &count) || count <= 0 || count > a.count - 3) {
        return 0;
    }
    return 3 + (uint32_t)count;
}

struct eval_keys eval_command_keys(const struct eval_command *c, struct resp_args a)
{
    struct eval_keys keys = {.step = 1};
    uint32_t offset = a.count;

    if ((c->flags & CMD_WRAPS) != 0) {
        c = eval_command_unwrap(&a);
    }
    offset -= a.count;
    if (c == NULL) {
        return keys;
    }
    if ((c->flags & CMD_WRAPS) != 0 && a.count == 3 && resp_is(a.v[1], "rev")) {
        keys = (struct eval_keys){.first = 2, .end = 3, .step = 1};
    } else if ((c->flags & CMD_SCRIPT) != 0 && counted_keys_end(a) != 0) {
        keys = (struct eval_keys){.first = 3, .end = counted_keys_end(a), .step = 1};
    } else if ((c->flags & CMD_SOURCES) != 0 && counted_keys_end(a) != 0) {
        keys = (struct eval_keys){
            .first = 1, .end = counted_keys_end(a), .step = 1, .skip = offset + 2};
    } else if (c->key_first != 0 && (uint32_t)c->key_first < a.count) {
        keys.first = (uint32_t)c->key_first;
        keys.end = c->key_last < 0 ? a.count : (uint32_t)c->key_last + 1;
        keys.step = (uint32_t)c->key_step;
    }
    keys.first += offset;
    keys.end += offset;
    return keys;
}
