/* client/kvctl/kvctl.h - kvctl's top level: the command line and the command table.
 *
 * Threads:  one. */
#ifndef KV_CLIENT_KVCTL_KVCTL_H
#define KV_CLIENT_KVCTL_KVCTL_H

#include "client/kvctl/core/ctl.h"

/* Runs kvctl and returns its exit status. */
int ctl_run(int argc, char **argv);

/* Parses the command line into `ctl`. Returns CTL_OK, or CTL_USAGE after a message. */
int ctl_args_parse(struct ctl *ctl, int argc, char **argv);

/* All commands, in the order of `kvctl help`. The last entry's name is NULL. */
extern const struct ctl_command ctl_commands[];

/* Returns NULL if there is no command of this name. */
const struct ctl_command *ctl_command_find(const char *name);

/* The typed arguments, from which hints are built. A position is 0 if there is none. */
struct ctl_line {
    int argc;
    char **argv;
    int command_at;
    int wrong_at; /* The first option that is wrong. */
    int option_at[CTL_OPTIONS_COUNT];
};

/* Reports an unknown command and suggests the intended one. `line` is NULL if the word
 * is an argument of another command. Returns CTL_USAGE. */
int ctl_command_unknown(struct ctl *ctl, const struct ctl_line *line, const char *word);

/* Returns the remedy for an option that is unknown, or wrong for ctl->command, which
 * may be NULL. `word` has no dashes. */
const char *ctl_option_hint(struct ctl *ctl, const struct ctl_line *line,
                            const char *word, bool is_unknown);

#endif
