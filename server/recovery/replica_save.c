/* server/recovery/replica_save.c - runs dumps on a live node, and lists their files. */
#include "server/recovery/replica_save.h"

#include <stdio.h>

#include "common/base/err.h"
#include "server/recovery/replica_dump.h"
#include "server/node_parts.h"

enum {
    SAVE_RETRY_MS = 5000,    /* After a failure. */
    SAVE_PENDING_MS = 15000, /* A caller that is silent so long has lost interest. */
    SAVE_LIST_MS = 1000,     /* While there are files. */
    SAVE_LOG_MS = 10 * 60 * 1000,
    SAVE_DELTA_BYTES_MIN = 16 * 1024 * 1024,
};

struct save_listing {
    uint32_t count;
    char first[DIAG_TEXT_MAX + 1]; /* The least path. */
};

struct replica_save {
    struct save_group {
        uint64_t hash; /* Of the log that is saved; 0: none. */
        uint64_t pending_until_ms, retry_ms;
    } groups[KV_GROUPS_MAX];

    struct replica_dump *dump; /* NULL: the job lists the files. */
    group_id group;            /* Of `dump`, */
    uint64_t hash;             /* and its log. */
    bool is_job_running;
    struct disk_job job;
    uint32_t node;

    group_id failed_group;
    char failure[DIAG_TEXT_MAX + 1];

    bool was_listed, must_list;
    struct save_listing files, listing; /* The job writes the second. */
    uint64_t list_ms, log_ms;
};

NODE_SERVICE_STATE(replica_save);

/* ---- the files ---- */

static void file_found(void *ctx, const char *dir, const char *name)
{
    struct save_listing *l = ctx;
    char path[sizeof l->first];

    if (snprintf(path, sizeof path, "%s/%s", dir, name) >= (int)sizeof path) {
        (void)snprintf(path, sizeof path, ".../%s", name);
    }
    if (l->count == 0 || strcmp(path, l->first) < 0) {
        memcpy(l->first, path, sizeof path);
    }
    l->count++;
}

static void files_list(struct replica_save *s, struct store *store)
{
    s->listing = (struct save_listing){0};
    store->ops->discarded_list(store, s->node, file_found, &s->listing);
}

/* Runs on the checkpoint thread. */
static void job_run(struct replica_save *s, struct store *store)
{
    if (s->dump != NULL) {
        replica_dump_write(s->dump);
    } else {
        files_list(s, store);
    }
}

static void job_submit(struct node *n)
{
    struct replica_save *s = n->replica_save;

    s->is_job_running = true;
    s->job = (struct disk_job){.kind = DISK_SAVE, .u.save = {job_run, s}};
    disk_submit(n->disk, &s->job);
}

static void listing_use(struct node *n)
{
    struct replica_save *s = n->replica_save;
    bool is_new = strcmp(s->files.first, s->listing.first) != 0;

    s->files = s->listing;
    s->must_list = s->files.count > 0;
    s->list_ms = n->now_ms + SAVE_LIST_MS;
    if (s->files.count > 0 && (is_new || n->now_ms >= s->log_ms)) {
        s->log_ms = n->now_ms + SAVE_LOG_MS;
        node_log(n, LOG_WARN,
                 "node=%u discarded_files=%u first=%s next=\"these keys may be in no "
                 "replica; recover those that you need with kvctl import, and delete "
                 "the files\"",
                 n->config.id, s->files.count, s->files.first);
    }
}

void replica_save_tick(struct node *n)
{
    struct replica_save *s = n->replica_save;

    if (!s->was_listed) { /* At the start, when the loop may still wait for the disk. */
        s->was_listed = true;
        s->node = n->config.id;
        files_list(s, n->store);
        listing_use(n);
    } else if (n->now_ms >= replica_save_deadline_ms(n)) {
        job_submit(n);
    }
}

uint64_t replica_save_deadline_ms(const struct node *n)
{
    const struct replica_save *s = n->replica_save;

    if (!s->must_list || s->is_job_running || n->phase == NODE_STOPPING) {
        return UINT64_MAX;
    }
    return s->list_ms;
}

/* ---- saving ---- */

static void failure_note(struct node *n, group_id group, const char *why)
{
    struct replica_save *s = n->replica_save;
    char text[sizeof s->failure];

    (void)snprintf(text, sizeof text, "%s: %s", why,
                   n->store->ops->discarded_dir(n->store));
    if (s->groups[group].retry_ms == 0 || strcmp(text, s->failure) != 0) {
        node_log(n, LOG_ERROR,
                 "node=%u group=%u replica=unsaved why=\"%s\" next=\"%s\"",
                 n->config.id, group, text, DIAG_UNSAVED_REMEDY);
    }
    memcpy(s->failure, text, sizeof text);
    s->failed_group = group;
    s->groups[group].retry_ms = n->now_ms + SAVE_RETRY_MS;
}

static void dump_continue(struct node *n)
{
    struct replica_save *s = n->replica_save;
    int rc = replica_dump_step(s->dump);

    if (rc == KV_EAGAIN) {
        job_submit(n);
        return;
    }
    for (uint32_t i = 0; rc == 0 && i < replica_dump_files_count(s->dump); i++) {
        node_log(n, LOG_WARN, "node=%u group=%u replica=saved file=%s/node%u-%s.jsonl",
                 n->config.id, s->group, n->store->ops->discarded_dir(n->store),
                 n->config.id, replica_dump_file(s->dump, i));
    }
    if (rc == 0) {
        s->groups[s->group] = (struct save_group){.hash = s->hash};
    } else if (rc != KV_EBUSY) { /* A replica that has changed is saved anew. */
        failure_note(n, s->group, replica_dump_error(s->dump));
    }
    if (replica_dump_files_count(s->dump) > 0) {
        s->must_list = true;
        s->list_ms = n->now_ms;
    }
    replica_save_close(n);
}

static void dump_begin(struct node *n, group_id group, uint64_t hash)
{
    struct replica_save *s = n->replica_save;
    struct replica_dump_options o = {.store = n->store,
                                     .node = n->config.id,
                                     .group = group,
                                     .delta_bytes_max =
                                         KV_MAX((size_t)n->config.memory_bytes_max / 8,
                                                (size_t)SAVE_DELTA_BYTES_MIN)};
    int rc = replica_dump_new(&o, &s->dump);

    if (rc != 0) {
        failure_note(n, group, kv_err_text(rc));
        return;
    }
    s->group = group;
    s->hash = hash;
    dump_continue(n);
}

bool replica_save_ensure(struct node *n, group_id group)
{
    struct replica_save *s = n->replica_save;
    struct save_group *g = &s->groups[group];
    struct log_state log;

    if (n->store->ops->log_load(n->store, group, &log) != 0) {
        return false;
    }
    if (g->hash != log.last.hash && n->store->ops->discarded_dir(n->store) == NULL) {
        g->hash = log.last.hash;
        node_log(n, LOG_WARN,
                 "node=%u group=%u replica=unsaved why=\"--discarded-dir is none\"",
                 n->config.id, group);
    }
    if (g->hash == log.last.hash) {
        return true;
    }
    g->pending_until_ms = n->now_ms + SAVE_PENDING_MS;
    if (!s->is_job_running && n->now_ms >= g->retry_ms && n->phase == NODE_RUNNING) {
        dump_begin(n, group, log.last.hash);
    }
    return false;
}

bool replica_save_is_pending(const struct node *n, group_id group)
{
    return n->now_ms < n->replica_save->groups[group].pending_until_ms;
}

void replica_save_diag(const struct node *n, struct diag *out)
{
    const struct replica_save *s = n->replica_save;

    out->discarded_files = s->files.count;
    out->discarded_file = s->files.first;
    out->save_failure = "";
    if (s->groups[s->failed_group].retry_ms != 0 &&
        replica_save_is_pending(n, s->failed_group)) {
        out->save_failure = s->failure;
    }
}

void replica_save_on_job(struct node *n)
{
    struct replica_save *s = n->replica_save;

    s->is_job_running = false;
    if (s->dump == NULL) {
        listing_use(n);
    } else if (n->phase == NODE_STOPPING) {
        replica_save_close(n); /* The next attempt replaces the partial file. */
    } else {
        dump_continue(n);
    }
}

void replica_save_close(struct node *n)
{
    if (n->replica_save != NULL) {
        replica_dump_free(n->replica_save->dump);
        n->replica_save->dump = NULL;
    }
}
