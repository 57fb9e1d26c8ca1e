/* server/admin/log_dump.c - the heading, the lines and the errors of kvd --dump-log. */
#include "server/admin/log_dump.h"

#include <errno.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <time.h>

#include "common/base/duration.h"
#include "common/base/err.h"
#include "common/util/parse.h"
#include "rpc/map.h"
#include "server/admin/entry_text.h"
#include "server/cluster/cluster_map.h"
#include "storage/log_view.h"

enum {
    GROUPS_SHOWN_MAX = 20, /* In the error for an unknown group. */
    MESSAGE_BYTES = 2048,
};

struct dump {
    const char *dir;
    FILE *to;
    struct log_view *view;
    group_id group;
    char group_name[16];
    struct log_state head;
    raft_index committed; /* As far as this directory shows. */
    uint64_t unreadable;  /* Entries. */
    struct buf line;
};

KV_PRINTF(1, 2) static void complain(const char *format, ...)
{
    char text[MESSAGE_BYTES], shown[MESSAGE_BYTES];
    va_list args;

    va_start(args, format);
    (void)vsnprintf(text, sizeof text, format, args);
    va_end(args);
    parse_escape(text, shown, sizeof shown);
    fprintf(stderr, "kvd: %s\n", shown);
}

static void open_complain(const char *dir, int rc, const char *why)
{
    switch (rc) {
    case KV_EEXIST:
        complain("--data-dir: %s is in use by another process; stop the node first",
                 dir);
        break;
    case KV_ENOTFOUND:
        complain("--data-dir: %s holds no data that this user can read; name the data "
                 "directory of a node",
                 dir);
        break;
    case KV_EDAMAGED:
        /* The store puts its own remedy, if it has one, after a semicolon. */
        complain("--data-dir: %s/%s%s", dir, why,
                 strchr(why, ';') != NULL ? ""
                                          : "; for a remedy, run kvd --verify on it");
        break;
    case KV_EFORMAT:
        complain("--data-dir: %s/%s; --dump-log needs read access to a log that this "
                 "version of kvd can open without converting it",
                 dir, why);
        break;
    default:
        complain("--dump-log: %s", kv_err_text(rc));
        break;
    }
}

static void group_complain(const struct dump *d)
{
    char list[GROUPS_SHOWN_MAX * sizeof " 1023" + sizeof " ..."] = "";
    uint32_t count = 0;

    for (group_id group = 0; group < KV_GROUPS_MAX; group++) {
        size_t used = strlen(list);
        struct log_state head;

        log_view_head(d->view, group, &head);
        if (head.last.pos.index == 0) {
            continue;
        }
        if (count++ == GROUPS_SHOWN_MAX) {
            (void)snprintf(list + used, sizeof list - used, " ...");
            break;
        }
        if (group == MAP_GROUP_META) {
            (void)snprintf(list + used, sizeof list - used, " meta");
        } else {
            (void)snprintf(list + used, sizeof list - used, " %u", group);
        }
    }
    complain("--dump-log: %s has no log of group %s; name another node's directory%s%s",
             d->dir, d->group_name, count > 0 ? ", or one of:" : "", list);
}

/* ---- the heading ---- */

static void replica_print(const struct dump *d, raft_id replica, uint32_t node,
                          uint32_t position)
{
    fprintf(d->to, "%s %u on node %u", position == 0 ? "# replicas:" : ",", replica,
            node);
}

static void map_replicas_print(const struct dump *d, const struct map *map)
{
    const struct map_group *g = map_group_find(map, (uint16_t)d->group);
    uint32_t count = 0;

    if (g != NULL) {
        for (; count < g->replicas_count; count++) {
            replica_print(d, g->replicas[count].replica, g->replicas[count].node,
                          count);
        }
    } else if (d->group == MAP_GROUP_META) {
        for (; count < map->nodes_count; count++) {
            const struct map_node *node = &map->nodes[count];

            /* At feature level 1, a replica's number is its node's id. */
            replica_print(d, node->meta != 0 ? node->meta : node->id, node->id, count);
        }
    }
    if (count > 0) {
        fputc('\n', d->to);
    }
}

/* Votes and configurations name replicas, whose numbers differ from their nodes' ids
 * after a replacement. Older releases keep no copy of the map beside the log. */
static void replicas_print(const struct dump *d)
{
    struct map *map = kv_mem_zalloc(sizeof *map);
    struct kv_bytes note;
    struct arena arena;

    arena_init(&arena, 64 * 1024, 0);
    if (map != NULL && log_view_note(d->view, CLUSTER_MAP_NOTE, &arena, &note)) {
        int rc = map_decode(note, &arena, map);

        if (rc == 0) {
            map_replicas_print(d, map);
        }
    }
    arena_close(&arena);
    kv_mem_free(map);
}

/* Prints what the state has applied. Returns the last index that this proves to be a
 * committed entry of this log, or 0. */
static raft_index checkpoint_print(const struct dump *d)
{
    struct state_meta state;
    bool is_known = log_view_checkpoint(d->view, d->group, &state);
    raft_index applied;

    if (!is_known) {
        fputs("# applied: unknown, because the state is unreadable; run kvd --verify\n",
              d->to);
        return 0;
    }
    applied = state.applied.pos.index;
    if (state.mark) {
        fprintf(d->to,
                "# applied: up to index %" PRIu64
                ", from a snapshot that replaces this log at the next start\n",
                applied);
        return 0;
    }
    fprintf(d->to, "# applied: up to index %" PRIu64 " at the last checkpoint\n",
            applied);
    return applied <= d->head.last.pos.index ? applied : 0;
}

static void heading_print(struct dump *d)
{
    const struct log_state *h = &d->head;

    fprintf(d->to, "# group %s on node %u: term %" PRIu64 ", ", d->group_name,
            log_view_node(d->view), h->term);
    if (h->vote != 0) {
        fprintf(d->to, "voted for replica %u\n", h->vote);
    } else {
        fputs("no vote\n", d->to);
    }
    replicas_print(d);
    if (h->base.pos.index > 0) {
        fprintf(d->to, "# snapshot: up to index %" PRIu64 ", term %" PRIu64 "\n",
                h->base.pos.index, h->base.pos.term);
    } else {
        fputs("# snapshot: none\n", d->to);
    }
    d->committed = checkpoint_print(d);
    d->committed = KV_MAX(d->committed, KV_MAX(h->commit_hint, h->base.pos.index));
    fprintf(d->to,
            "# committed: at least up to index %" PRIu64 "; last index: %" PRIu64 "\n",
            d->committed, h->last.pos.index);
    fputs("# INDEX TERM TIME KIND FIELDS\n", d->to);
}

/* ---- the entries ---- */

static void time_print(struct buf *b, uint64_t time_ms)
{
    time_t seconds = (time_t)(time_ms / MS_PER_S);
    char text[64];
    struct tm utc;

    if (time_ms == 0 || gmtime_r(&seconds, &utc) == NULL) {
        buf_printf(b, "- ");
        return;
    }
    (void)strftime(text, sizeof text, "%Y-%m-%dT%H:%M:%S", &utc);
    buf_printf(b, "%s.%03uZ ", text, (unsigned)(time_ms % MS_PER_S));
}

/* Formats an entry in d->line. Returns 0, KV_ENOMEM or KV_EIO. */
static int line_format(struct dump *d, raft_index index)
{
    struct raft_entry entry;
    int rc = log_view_entry(d->view, d->group, index, &entry);

    buf_reset(&d->line);
    if (rc == 0) {
        buf_printf(&d->line, "%" PRIu64 " %" PRIu64 " ", index, entry.pos.term);
        time_print(&d->line, entry.time_ms);
        bool is_known = entry_text_print(&d->line, &entry);

        if (!is_known) {
            d->unreadable++;
        }
    } else if (rc == KV_EDAMAGED || rc == KV_EFORMAT) {
        /* The entries after it may be intact. */
        buf_printf(&d->line, "%" PRIu64 " - - %s", index,
                   rc == KV_EDAMAGED ? "damaged" : "unknown");
        d->unreadable++;
    } else {
        return rc;
    }
    buf_append(&d->line, "\n", 1);
    return d->line.error;
}

static enum log_dump_result output_fail(int error)
{
    if (error == EPIPE) {
        return LOG_DUMP_DONE; /* The reader has all that it wants, as with `| head`. */
    }
    complain("--dump-log: cannot write the output: %s", strerror(error));
    return LOG_DUMP_FAILED;
}

static enum log_dump_result entries_print(struct dump *d)
{
    for (raft_index i = d->head.base.pos.index + 1; i <= d->head.last.pos.index; i++) {
        int rc = line_format(d, i);

        if (rc != 0) {
            complain("--dump-log: cannot read entry %" PRIu64 " of group %s: %s", i,
                     d->group_name, kv_err_text(rc));
            return LOG_DUMP_FAILED;
        }
        if (i == d->committed + 1) {
            fputs("# the following entries are not known to be committed\n", d->to);
        }
        (void)fwrite(d->line.data, 1, d->line.len, d->to);
        if (ferror(d->to)) {
            return output_fail(errno);
        }
    }
    if (fflush(d->to) != 0) {
        return output_fail(errno);
    }
    if (d->unreadable > 0) {
        complain("--dump-log: group %s has damaged or unknown entries (%" PRIu64
                 "); run kvd --verify, and use the kvd that wrote the log",
                 d->group_name, d->unreadable);
        return LOG_DUMP_PARTIAL;
    }
    return LOG_DUMP_DONE;
}

enum log_dump_result log_dump(const char *dir, group_id group, FILE *to)
{
    struct dump d = {.dir = dir, .to = to, .group = group, .group_name = "meta"};
    enum log_dump_result result = LOG_DUMP_NO_GROUP;
    char why[LOG_VIEW_WHY_BYTES] = "";
    int rc = log_view_open(dir, KV_GROUPS_MAX, &d.view, why);

    if (rc != 0) {
        open_complain(dir, rc, why);
        return LOG_DUMP_FAILED;
    }
    if (group != MAP_GROUP_META) {
        (void)snprintf(d.group_name, sizeof d.group_name, "%u", group);
    }
    log_view_head(d.view, group, &d.head);
    if (d.head.last.pos.index == 0) {
        group_complain(&d);
    } else {
        buf_init(&d.line, ENTRY_TEXT_BYTES_MAX);
        heading_print(&d);
        result = entries_print(&d);
        buf_close(&d.line);
    }
    log_view_close(d.view);
    return result;
}
