/* client/kvctl/demo/demo_keys.c - parses --script and keyboard input. */
#include "client/kvctl/demo/demo_keys.h"

#include <stdio.h>

#include "client/kvctl/core/ctl.h"

enum {
    WORD_BYTES = 24,
    ESCAPE = 0x1b,
    END_OF_INPUT = 4, /* Ctrl-D */
};

static const char whitespace[] = " \t\r\n";
static const char digits[] = "0123456789";
static const char keys_of_one[] = "kpcb";
static const char keys_of_all[] = "aq";

static bool is_among(const char *set, int c)
{
    return c != '\0' && strchr(set, c) != NULL;
}

bool demo_script_next(const char **script, struct kv_bytes *out_word)
{
    const char *word = *script + strspn(*script, whitespace);

    *out_word = kv_bytes(word, strcspn(word, whitespace));
    *script = word + out_word->len;
    return out_word->len > 0;
}

const char *demo_step_parse(struct kv_bytes word, uint32_t nodes, struct demo_step *out)
{
    static const char unknown[] = "is neither a key nor a duration";
    char text[WORD_BYTES];
    const char *rest = text;
    uint64_t node = 0;

    *out = (struct demo_step){0};
    if (word.len >= sizeof text) {
        return unknown;
    }
    (void)snprintf(text, sizeof text, "%.*s", (int)word.len, (const char *)word.data);
    if (is_among(keys_of_one, text[0]) ||
        (is_among(keys_of_all, text[0]) && word.len == 1)) {
        out->key = *rest++;
    }
    if (*rest == '\0') {
        return NULL;
    }
    if (rest[strspn(rest, digits)] != '\0') {
        if (out->key == 0) {
            out->wait_ms = ctl_time_parse(text);
        }
        return out->wait_ms != 0 ? NULL : unknown;
    }
    if (!ctl_number_parse(rest, nodes, &node) || node == 0) {
        return out->key != 0 ? "refers to a node that does not exist"
                             : "is neither a node ID nor a duration with a unit";
    }
    out->node = (uint32_t)node;
    return NULL;
}

const char *demo_script_check(const char *script, uint32_t nodes,
                              struct kv_bytes *out_word)
{
    struct demo_step step = {0};
    const char *wrong = NULL;

    while (wrong == NULL && demo_script_next(&script, out_word)) {
        if (step.key == 'q') {
            return "comes after q, which ends the demo";
        }
        wrong = demo_step_parse(*out_word, nodes, &step);
    }
    return wrong;
}

struct demo_step demo_typed(enum demo_typing *state, uint8_t byte, uint32_t nodes)
{
    enum demo_typing was = *state;
    struct demo_step step = {0};

    *state = DEMO_TYPING_PLAIN;
    if (byte == ESCAPE) {
        *state = DEMO_TYPING_ESCAPE;
    } else if ((was == DEMO_TYPING_ESCAPE && is_among("[O", byte)) ||
               (was == DEMO_TYPING_SEQUENCE && byte >= ' ' && byte < '@')) {
        *state = DEMO_TYPING_SEQUENCE;
    } else if (was == DEMO_TYPING_SEQUENCE) {
        step.key = (char)(byte == 'A' ? DEMO_UP : byte == 'B' ? DEMO_DOWN : 0);
    } else if (byte > '0' && byte <= '0' + nodes) {
        step.node = (uint32_t)(byte - '0');
    } else if (is_among(keys_of_one, byte) || is_among(keys_of_all, byte)) {
        step.key = (char)byte;
    } else if (byte == END_OF_INPUT) {
        step.key = 'q';
    }
    return step;
}
