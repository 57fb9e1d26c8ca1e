/* client/kvctl/demo/demo_keys.h - parses --script and keyboard input.
 *
 * Pure. */
#ifndef KV_CLIENT_KVCTL_DEMO_DEMO_KEYS_H
#define KV_CLIENT_KVCTL_DEMO_DEMO_KEYS_H

#include <stdbool.h>
#include <stdint.h>

#include "common/base/bytes.h"

enum {
    DEMO_UP = '-',
    DEMO_DOWN = '+',
};

/* The fields apply in this order; 0 skips a field. */
struct demo_step {
    uint32_t node; /* The node to select. */
    char key;      /* One of "kpcbaq", DEMO_UP or DEMO_DOWN. */
    uint32_t wait_ms;
};

/* Consumes the next word of a script. Returns false at the end. */
bool demo_script_next(const char **script, struct kv_bytes *out_word);

/* Parses a word such as "k2", "k", "2", "a", "q" or "3s". Returns NULL or an error
 * text. */
const char *demo_step_parse(struct kv_bytes word, uint32_t nodes,
                            struct demo_step *out);

/* Validates a whole script. Returns NULL, or an error text about *out_word. */
const char *demo_script_check(const char *script, uint32_t nodes,
                              struct kv_bytes *out_word);

/* The state of the escape sequence parser. */
enum demo_typing {
    DEMO_TYPING_PLAIN,
    DEMO_TYPING_ESCAPE,
    DEMO_TYPING_SEQUENCE,
};

/* Decodes one input byte. Escape sequences other than the up and down arrows are
 * ignored. */
struct demo_step demo_typed(enum demo_typing *state, uint8_t byte, uint32_t nodes);

#endif
