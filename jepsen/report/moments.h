/* jepsen/report/moments.h - the times around which a program's report shows details:
 * the start and end of each fault, and each crash and exit of a command.
 *
 * Threads: one. */
#ifndef KV_JEPSEN_REPORT_MOMENTS_H
#define KV_JEPSEN_REPORT_MOMENTS_H

#include <stdio.h>

#include "jepsen/run.h"

enum {
    MOMENTS_CRASHES_MAX = 2000, /* Later ones are only in program.log. */
    MOMENTS_TEXT_BYTES = 256,
};

enum moment_kind {
    MOMENT_FAULT_BEGIN,
    MOMENT_CRASH, /* kvjepsen has killed a copy, and starts it again. */
    MOMENT_EXIT,
    MOMENT_FAULT_END,
};

struct moment {
    int64_t time_ns;
    enum moment_kind kind;
    const struct run_fault *fault;         /* Either this is NULL, */
    const struct program_command *command; /* or this. */
    char text[MOMENTS_TEXT_BYTES];         /* Follows the command's name. */
};

struct moments {
    struct moment *list; /* Ordered by time. */
    size_t count;
};

/* Collects the moments from the run and from program.log. Without memory there are
 * none. */
void moments_init(struct moments *m, const struct run *r);
void moments_close(struct moments *m);

/* Does the moment concern a copy directly, as its crash, failure or pause does? */
bool moment_is_interruption(const struct moment *m);

/* Had the program already failed at that time? Nothing after that is a cause. */
bool moments_is_after_failure(const struct run *r, int64_t time_ns);

/* What may have interrupted the program after a change. Either may be NULL. */
struct moments_near {
    const struct moment *next;   /* Within a second, and not after the failure. */
    const struct moment *during; /* The start of a fault that was in effect. */
};

/* `next` is the first crash at a request for one of the two `keys`, which may be
 * prefixes, or else the first interruption. Another copy may have crashed sooner. With
 * neither an interruption nor a fault in effect, it is the start of the next fault. */
struct moments_near moments_near(const struct moments *m, const struct run *r,
                                 int64_t time_ns, const char *const keys[2]);

/* Writes a moment as HTML: its source, such as "#3" or "copy 2", `separator` and its
 * text. */
void moment_write(FILE *f, const struct run *r, const struct moment *m,
                  const char *separator);

/* Opens the run's program.log. Returns NULL if there is none. */
FILE *moments_log_open(const struct run *r);

/* Returns NULL for an unknown name. */
const struct program_command *moments_command_find(const struct program *p,
                                                   const char *name);

#endif
