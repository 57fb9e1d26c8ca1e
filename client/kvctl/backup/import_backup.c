/* client/kvctl/backup/import_backup.c - `import` of a backup into a cluster that is in
 * use.
 *
 * Each key gets its state at the backup barrier (update.h). No key is deleted and
 * no user is changed. */
#include "client/kvctl/backup/restore.h"

#include "client/kvctl/core/call.h"
#include "client/kvctl/core/fence.h"
#include "client/kvctl/core/loop.h"

struct backup_import {
    struct source source;
    struct putter putter;
    struct kv_view prefix;
    uint64_t chosen; /* Keys with the prefix. */
};

static int line_put(void *ctx, const struct backup_line *l)
{
    struct backup_import *m = ctx;

    if (l->kind == BACKUP_SKIPPED) {
        return putter_turn(&m->putter);
    }
    if (l->kind == BACKUP_KEY) {
        m->chosen++;
    }
    return putter_put(&m->putter, l);
}

static void report(struct ctl *ctl, const struct backup_import *m, int status)
{
    const struct putter *p = &m->putter;
    uint32_t users = restore_users_count(&m->source);
    const char *text =
        updates_text(&p->updates, restore_count(ctl, p->updates.written, "key"));
    char word[BACKUP_WORD_BYTES];

    putter_warn(p);
    if (p->expired > 0) {
        text = ctl_text(ctl, "%s; %s expired since the backup", text,
                        restore_count(ctl, p->expired, NULL));
    }
    if (status != CTL_OK) {
        text = ctl_text(ctl, "%s; repeat the command to retry", text);
    } else if (m->prefix.len > 0 && m->chosen == 0) {
        text = ctl_text(ctl, "%s: no key in the backup begins with \"%s\"", text,
                        ctl_escape(ctl, m->prefix));
    } else if (m->prefix.len == 0 && users > 0) {
        text = ctl_text(ctl, "%s; %s skipped: only kvctl restore loads users", text,
                        restore_count(ctl, users, "user"));
    }
    if (status == CTL_OK && p->updates.written == 0 && m->source.dir.path != NULL) {
        text = ctl_text(
            ctl,
            "%s. To undo a deletion, choose a time before it with --at; see: kvctl "
            "backup log %s %s",
            text, backup_path_word(m->source.dir.path, word),
            ctl_operand(ctl, m->prefix.data));
    }
    ctl_say("%s", text);
}

int import_backup(struct ctl *ctl, int fd, struct kv_view first)
{
    struct backup_import *m = arena_zalloc(&ctl->arena, sizeof *m);
    int status;

    if (ctl_has(ctl, CTL_OPT_SKIP)) {
        return ctl_fail(
            CTL_USAGE,
            "--skip does not apply to a backup; to leave existing keys unchanged, use "
            "--missing");
    }
    if (m == NULL) {
        return ctl_fail(CTL_DATA, "out of memory");
    }
    m->prefix = kv_str(ctl->words_count > 1 ? ctl->words[1] : "");
    status = source_open_prefix(&m->source, ctl, ctl->words[0], fd, first, m->prefix);
    if (status == CTL_OK) {
        status = putter_init(&m->putter, ctl, &m->source);
    }
    if (status == CTL_OK) {
        status = ctl_fence(ctl, &m->putter.put);
    }
    if (status == CTL_OK) {
        status = ctl_loop_open(ctl);
    }
    if (status == CTL_OK) {
        ctl->is_long_running = true; /* Puts go straight to the leaders. */
        status = ctl_open(ctl);
    }
    if (status == CTL_OK) {
        m->putter.updates = updates_of(ctl);
        m->putter.put.has_if_rev = ctl_has(ctl, CTL_OPT_MISSING);
        /* A key may be missing because it has expired, and must then stay so. */
        m->putter.keeps_expiry = ctl_has(ctl, CTL_OPT_MISSING);
        status = putter_end(&m->putter, source_walk(&m->source, line_put, m));
        report(ctl, m, status);
    }
    source_close(&m->source);
    return status;
}
