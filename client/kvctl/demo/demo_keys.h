/* client/kvctl/demo/demo_keys.h - what the demo is told: by --script, and by a
 * terminal.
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

/* In this order; 0: not that. */
struct demo_step {
    uint32_t node;    /* Choose it, */
    char key;         /* press one of "kpcbaq", DEMO_UP or DEMO_DOWN, */
    uint32_t wait_ms; /* wait. */
};

/* Takes the next word off a script. False: there is none. */
bool demo_script_next(const char **script, struct kv_bytes *out_word);

/* "k2", "k", "2", "a", "q", "3s". Returns NULL, or what is wrong with the word. */
const char *demo_step_parse(struct kv_bytes word, uint32_t nodes,
                            struct demo_step *out);

/* The same for a whole script, with the word that is wrong. */
const char *demo_script_check(const char *script, uint32_t nodes,
                              struct kv_bytes *out_word);

/* Where the bytes of a terminal are within a sequence. */
enum demo_typing {
    DEMO_TYPING_PLAIN,
    DEMO_TYPING_ESCAPE,
    DEMO_TYPING_SEQUENCE,
};

/* What one more byte means. Sequences but those of the arrows mean nothing. */
struct demo_step demo_typed(enum demo_typing *state, uint8_t byte, uint32_t nodes);

#endif
