/* client/kvctl/core/ctl.h - exit statuses and the state of one kvctl run.
 *
 * kvctl is a user of libkv like any other. Results go to stdout, everything else to
 * stderr in one line that names the next command. Its exit status says what is known:
 * see enum ctl_exit.
 *
 * Threads:  one.
 */
#ifndef KV_CLIENT_KVCTL_CORE_CTL_H
#define KV_CLIENT_KVCTL_CORE_CTL_H

#include "client/kv.h"
#include "client/kvctl/core/cmdline.h"
#include "client/kvctl/core/window.h"
#include "client/url.h"
#include "common/base/arena.h"
#include "common/base/check.h"

enum ctl_exit {
    CTL_OK = 0,
    CTL_NO = 1,      /* Not found, or the condition is false. */
    CTL_USAGE = 2,   /* Wrong arguments. */
    CTL_CONNECT = 3, /* No endpoint can be reached. */
    CTL_REFUSED = 4, /* Certainly not applied. */
    CTL_UNKNOWN = 5, /* Unknown or partial; or --w is not known to be reached. */
    CTL_AUTH = 6,
    CTL_DATA = 7, /* Damaged data, an I/O error, out of memory. */
};

enum ctl_format {
    CTL_SIMPLE,
    CTL_JSON,
    CTL_TABLE,
};

enum {
    CTL_WORDS_MAX = 1024, /* txn takes lists. */
    CTL_FAILURES_MAX = 1024,
    CTL_ENDPOINTS_MAX = 32, /* As many as libkv takes. */
    CTL_LEAVERS_MAX = 16,   /* Nodes that are removed at a time. */
};

struct ctl_command {
    const char *section; /* Of `kvctl help`. */
    const char *name;
    const char *words;    /* The arguments, as the usage line shows them. */
    const char *summary;  /* One line without a newline. */
    const char *details;  /* Lines that each end in a newline; may be "". */
    const char *examples; /* Indented lines that each end in a newline; may be "". */
    ctl_bits options;     /* Accepted in addition to the global options. */
    int words_min;
    int words_max;
    int (*run)(struct ctl *ctl); /* Returns an enum ctl_exit. */
};

/* One run of kvctl. */
struct ctl {
    const struct ctl_command *command;
    const char *words[CTL_WORDS_MAX + 1]; /* Behind the command; a NULL ends them. */
    int words_count;
    int words_ended; /* How many stood before "--"; -1: it was not there. */
    ctl_bits given;  /* CTL_BIT() of the options given. */
    const char *values[CTL_OPTIONS_COUNT]; /* Theirs. */
    enum ctl_format format;
    uint32_t timeout_ms;  /* For all calls of this run together, */
    uint64_t deadline_at; /* counted from ctl_open(); ms of uv_hrtime(). */
    uint32_t limit;
    uint32_t w;      /* 0: not given. */
    bool is_short;   /* A write is done, but w replicas are not known to hold it. */
    uint64_t if_rev; /* IF_REV, where it is given. */
    uint32_t group;  /* GROUP, where it is given. */
    const char *endpoints;      /* "host:port,host:port", out of the URL. */
    const char *preferred;      /* Those to use, best first; NULL: `endpoints`. */
    struct url url;             /* With the secret, wherever that came from. */
    const char *context;        /* Its name; NULL: none is used. */
    const char *tls_dir;        /* Its folder. */
    bool is_secret_typed;       /* Or from --secret-file: no other run can find it. */
    const char *endpoints_from; /* Where they were found, for messages. */
    const char *cluster_dir;    /* Above the cluster/ that says them, or NULL. */
    struct kv_client *client;   /* Opened by ctl_open(). */
    struct ctl_loop *loop;      /* Where signals end calls; NULL: they end us. */
    int ended_by;               /* The signal that ended this run; 0: none. */
    bool is_long_running;       /* Set before ctl_open(): the client also uses the nodes
                                 * of the cluster map, so it outlives its endpoints. */
    bool has_effect;            /* A step may have changed the cluster, so ctl_run()
                                 * replaces CTL_REFUSED with CTL_UNKNOWN. */
    bool has_answer;            /* A call of ctl_call() has succeeded. */
    uint64_t retry_until;       /* Until then, in ms of uv_hrtime(), ctl_call() repeats
                                 * a call that was not applied, if has_answer. */
    uint32_t reach_ms; /* Measured time to connect to a node and get a response; 0 if
                        * the first endpoint has responded promptly. */
    /* The output rests on node `view_of`, which may be cut off from the majority of
     * `view_group`. The node is 0 if there is no such doubt; see cluster_find.h. */
    uint32_t view_of, view_group;
    bool is_change;      /* A success comes from a leader, whichever node was asked. */
    struct window pages; /* page.c; zeroed until the first page. */
    bool has_had_page;   /* page.c */
    struct ctl_fences *fences;       /* fence.c; NULL until they are first needed. */
    struct arena arena;              /* Texts and tables, until the end. */
    char failures[CTL_FAILURES_MAX]; /* "h:p (connection refused), ..." */
};

static inline bool ctl_has(const struct ctl *ctl, enum ctl_option option)
{
    return (ctl->given & ((ctl_bits)1 << option)) != 0;
}

#endif
