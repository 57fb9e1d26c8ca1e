/* client/kvctl/core/cmdline.c - options, subcommand dispatch and value parsers. */
#include "client/kvctl/core/cmdline.h"

#include <errno.h>
#include <stdlib.h>

#include "client/kvctl/core/out.h"
#include "common/base/duration.h"
#include "common/util/encoding.h"
#include "common/util/parse.h"
#include "rpc/limits.h"

const struct ctl_option_syntax ctl_option_syntax[CTL_OPTIONS_COUNT] = {
#define CTL_OPTION_ROW(bit, name, letter, has_value) {name, letter, has_value},
    CTL_OPTION_MAP(CTL_OPTION_ROW)
#undef CTL_OPTION_ROW
};

int ctl_word_run(struct ctl *ctl, const struct ctl_word *words, size_t count)
{
    const char *command = ctl->command->name;
    const char *names = "";
    size_t i = 0;

    for (; i < count && strcmp(ctl->words[0], words[i].name) != 0; i++) {
        names = ctl_text(ctl, "%s%s%s", names, i > 0 ? ", " : "", words[i].name);
    }
    if (i == count) {
        return ctl_fail(CTL_USAGE, "%s has no subcommand \"%s\"; use one of: %s",
                        command, ctl->words[0], names);
    }
    for (uint32_t o = 0; o < CTL_OPTIONS_COUNT; o++) {
        if (((ctl->given & ctl->command->options & ~words[i].options) >> o & 1) != 0) {
            return ctl_fail(CTL_USAGE, "%s %s has no option --%s; see: kvctl help %s",
                            command, words[i].name, ctl_option_syntax[o].name, command);
        }
    }
    if (ctl->words_count < words[i].words_min ||
        ctl->words_count > words[i].words_max) {
        return ctl_fail(CTL_USAGE, "%s; usage: kvctl %s %s",
                        ctl->words_count < words[i].words_min ? "an argument is missing"
                                                              : "too many arguments",
                        command, words[i].usage);
    }
    return words[i].run(ctl);
}

bool ctl_number_parse(const char *text, uint64_t max, uint64_t *out)
{
    unsigned long long value;
    char *end = NULL;

    if (text[0] < '0' || text[0] > '9') {
        return false;
    }
    errno = 0;
    value = strtoull(text, &end, 10);
    if (errno != 0 || *end != '\0' || value > max) {
        return false;
    }
    *out = value;
    return true;
}

uint32_t ctl_time_parse(const char *text)
{
    uint64_t ms = 0;

    if (!parse_time(text, MS_PER_S, &ms) || ms > KV_TTL_MS_MAX) {
        return 0;
    }
    return (uint32_t)ms;
}

size_t ctl_hex_read(struct kv_view text, uint8_t *out)
{
    const char *p = text.data;

    for (size_t i = 0; i < text.len; i += 2) {
        int byte = i + 1 < text.len ? encoding_hex_byte(p + i) : -1;

        if (byte < 0) {
            return 0;
        }
        out[i / 2] = (uint8_t)byte;
    }
    return text.len / 2;
}

size_t ctl_unescape(const char *text, uint8_t *out, size_t capacity)
{
    size_t len = 0;

    for (const char *p = text; *p != '\0' && len < capacity; len++) {
        if (p[0] == '\\' && p[1] == 'x' &&
            ctl_hex_read(kv_mem(p + 2, strnlen(p + 2, 2)), out + len) == 1) {
            p += 4;
        } else {
            out[len] = (uint8_t)*p++;
        }
    }
    return len;
}
