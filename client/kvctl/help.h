/* client/kvctl/help.h - the options, for --help, the manual page and completion.
 *
 * Threads:  one.
 */
#ifndef KV_CLIENT_KVCTL_HELP_H
#define KV_CLIENT_KVCTL_HELP_H

#include "client/kvctl/core/ctl.h"
#include "common/base/bytes.h"

/* Those that each command has. */
#define HELP_GLOBAL                                                               \
    (CTL_BIT(ENDPOINTS) | CTL_BIT(TIMEOUT) | CTL_BIT(OUTPUT) | CTL_BIT(CONTEXT) | \
     CTL_BIT(SECRET_FILE))

struct help_option {
    const char *name;
    const char *help; /* What stands for the value, two blanks or more, the text. */
    char letter;
    bool has_value;
};

extern const struct help_option help_options[CTL_OPTIONS_COUNT];

static inline bool help_has(ctl_bits bits, int option)
{
    return (bits >> option & 1) != 0;
}

/* The two parts of its help: "FILE", or nothing; the text. */
struct kv_bytes help_option_value(const struct help_option *o);
const char *help_option_text(const struct help_option *o);

enum {
    HELP_TOPIC_COMMANDS_MAX = 3,
};

/* Returns the names of the commands for a topic such as "tls", the main one first and
 * unused ones NULL. Returns NULL if the word is not a topic. */
const char *const *help_topic_find(const char *word);

int ctl_help(struct ctl *ctl);
int ctl_version(struct ctl *ctl);
int ctl_completion(struct ctl *ctl);
void ctl_help_print(const struct ctl_command *command);

/* man.c: kvctl(1). */
void help_man_print(void);

#endif
