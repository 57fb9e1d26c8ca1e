/* jepsen/nemesis/files.c - wipe, clone: a node without its own files. */
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "jepsen/nemesis/nemesis_parts.h"
#include "common/base/err.h"

enum {
    REFUSE_MS = 10000, /* For a node to find out and say so. */
    LOOK_MS = 50,
    LOG_BYTES = 65536,
};

static bool victim_draw(struct nemesis *n, struct nemesis_fault *f,
                        struct nemesis_outcome *out)
{
    bool drawn = nemesis_victim(n, f, out);

    n->damaged |= f->mask;
    return drawn;
}

static uint32_t node_of(const struct nemesis_fault *f)
{
    return (uint32_t)__builtin_ctz(f->mask) + 1;
}

/* Starts the node; whether it stays up is looked at later. */
static void start_anyway(struct nemesis *n, const struct nemesis_fault *f)
{
    if (cluster_start(n->c, f->mask) != 0) {
        return; /* Then it is not up, and everybody will see that. */
    }
}

static off_t log_size(struct nemesis *n, uint32_t node)
{
    struct cluster_node_info info;
    struct stat st;

    cluster_node(n->c, node, &info);
    return stat(info.log_path, &st) == 0 ? st.st_size : 0;
}

/* Does the node's log say a text behind `from`? */
static bool log_says(struct nemesis *n, uint32_t node, off_t from, const char *what)
{
    char text[LOG_BYTES + 1];
    struct cluster_node_info info;
    ssize_t len = 0;
    int fd;

    cluster_node(n->c, node, &info);
    fd = open(info.log_path, O_RDONLY | O_CLOEXEC);
    if (fd >= 0) {
        len = pread(fd, text, LOG_BYTES, from);
        (void)close(fd);
    }
    text[len > 0 ? len : 0] = '\0';
    return strstr(text, what) != NULL;
}

/* ---- wipe, clone: must take no part ---- */

/* Starts the node and waits until its log says why it takes no part, and, if it has to,
 * until it has ended. */
static bool refusal_wait(struct nemesis *n, struct nemesis_fault *f, const char *why,
                         bool ends, off_t log, struct nemesis_outcome *out)
{
    uint32_t node = node_of(f);

    start_anyway(n, f);
    for (uint32_t ms = 0; ms < REFUSE_MS; ms += LOOK_MS) {
        if (((cluster_up(n->c) & f->mask) == 0) == ends &&
            log_says(n, node, log, why)) {
            return true;
        }
        nemesis_sleep_ms(LOOK_MS);
    }
    out->wrong = true; /* It may have taken part with what it does not know. */
    return nemesis_blame(out, "node %u did not log: %s", node, why);
}

/* The node gets its own files back, whatever it does now. */
static bool files_restore(struct nemesis *n, struct nemesis_fault *f,
                          struct nemesis_outcome *out)
{
    if (f->mask == 0) {
        return nemesis_blame(out, "the fault never started");
    }
    cluster_kill(n->c, f->mask);
    nemesis_say(out, "{:node %u, :restored true}", node_of(f));
    if (fault_restore(n->c, node_of(f)) != 0) {
        return nemesis_blame(out, "%s", cluster_error(n->c));
    }
    return nemesis_start(n, f->mask, out);
}

static bool wipe_begin(struct nemesis *n, struct nemesis_fault *f,
                       struct nemesis_outcome *out)
{
    off_t log;

    if (!victim_draw(n, f, out)) {
        return false;
    }
    cluster_kill(n->c, f->mask);
    log = log_size(n, node_of(f));
    if (fault_save(n->c, node_of(f)) != 0 || fault_wipe(n->c, node_of(f)) != 0) {
        return nemesis_blame(out, "%s", cluster_error(n->c));
    }
    nemesis_say(out, "{:node %u, :expect :waits}", node_of(f));
    return refusal_wait(n, f, "kvctl node replace", false, log, out);
}

const struct nemesis_action nemesis_wipe = {
    .kind = {"wipe", "one",
             "start a node with an empty data directory; it must wait to be replaced",
             false, false, false},
    .f_begin = "wipe",
    .f_end = "restore",
    .begin = wipe_begin,
    .end = files_restore,
};

static bool clone_begin(struct nemesis *n, struct nemesis_fault *f,
                        struct nemesis_outcome *out)
{
    bool shared = strcmp(f->word, "shared") == 0;
    off_t log;
    uint32_t from;
    uint32_t others;

    if (!victim_draw(n, f, out)) {
        return false;
    }
    others = cluster_up(n->c) & ~nemesis_exchanged(n);
    if (others == 0) {
        return nemesis_blame(out, "no other node is up");
    }
    from = targets_any(&f->prng, others);
    cluster_kill(n->c, f->mask);
    log = log_size(n, node_of(f));
    if (fault_save(n->c, node_of(f)) != 0 ||
        fault_clone(n->c, from, node_of(f), shared) != 0) {
        return nemesis_blame(out, "%s", cluster_error(n->c));
    }
    nemesis_say(out, "{:node %u, :%s-of %u, :expect :refused}", node_of(f), f->word,
                from);
    return refusal_wait(n, f,
                        shared ? "is in use by another process" : "belongs to node",
                        true, log, out);
}

const struct nemesis_action nemesis_clone = {
    .kind =
        {"clone", "copy shared",
         "start a node with another node's data directory, or a copy; it must refuse "
         "to run",
         false, false, false},
    .f_begin = "clone",
    .f_end = "restore",
    .begin = clone_begin,
    .end = files_restore,
};
