/* client/kvctl/help.h - the text behind `kvctl help`, the manual page and completion.
 *
 * Threads:  one.
 */
#ifndef KV_CLIENT_KVCTL_HELP_H
#define KV_CLIENT_KVCTL_HELP_H

#include "client/kvctl/core/ctl.h"

/* The options that every command accepts. */
#define HELP_GLOBAL                                                               \
    (CTL_BIT(ENDPOINTS) | CTL_BIT(TIMEOUT) | CTL_BIT(OUTPUT) | CTL_BIT(CONTEXT) | \
     CTL_BIT(SECRET_FILE))
#define CTL_OPTIONS_GLOBAL (HELP_GLOBAL | CTL_BIT(HELP) | CTL_BIT(VERSION))

enum {
    HELP_TOPIC_COMMANDS_MAX = 3,
};

/* What an option means for some commands. */
struct help_option {
    enum ctl_option option;
    const char *commands; /* Names with a space on both sides; NULL: all others. */
    const char *value;    /* Placeholder such as "FILE"; "" if there is no value. */
    const char *text;     /* Completion shows the part before the first ';' or '('. */
};

/* Returns the help of an option for `command`, or its general help if `command` is
 * NULL. Returns NULL for --help and --version, which have none. */
const struct help_option *help_option_find(const struct ctl_command *command,
                                           int option);

/* Iterates over the options of `command`, or over the global options if it is NULL.
 * Pass NULL as `previous` to begin. Returns NULL after the last option. */
const struct help_option *help_option_next(const struct ctl_command *command,
                                           const struct help_option *previous);

/* Returns the names of the commands for a topic such as "tls", the main one first and
 * unused ones NULL. Returns NULL if the word is not a topic. */
const char *const *help_topic_find(const char *word);

/* The meaning of each enum ctl_exit. */
extern const char *const help_statuses[CTL_DATA + 1];
/* General rules for options, durations and endpoints, as lines of text. */
extern const char help_conventions[];

/* Prints the help of a command, or the list of all commands if `command` is NULL. */
void ctl_help_print(const struct ctl_command *command);
/* Prints kvctl(1) in roff format. */
void help_man_print(void);

/* Each runs the command of its name and returns an enum ctl_exit. */
int ctl_help(struct ctl *ctl);
int ctl_version(struct ctl *ctl);
int ctl_completion(struct ctl *ctl);

/* Prints a first help that fits a terminal. */
void help_short_print(void);

#endif
