/* client/kvctl/backup/restore.c - `restore`: loads a backup into an empty cluster.
 *
 *   verify file ─► check empty ─► close ─► recheck ─► keys ─► compare ─► users ─► open
 *
 * The first check avoids closing a cluster that is in use. A failure after the second
 * check leaves the cluster closed, so that clients never see a partial restore.
 * Repeating the command resumes the restore, and only `--abandon` with the backup's ID
 * opens the cluster with partial data. A cluster that was bootstrapped closed is not
 * opened by any failure. */
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "client/kvctl/backup/commands.h"
#include "client/kvctl/backup/notes.h"
#include "client/kvctl/backup/restore.h"
#include "client/kvctl/core/call.h"
#include "client/kvctl/core/cluster_find.h"
#include "client/kvctl/core/loop.h"
#include "common/base/duration.h"
#include "common/io/monotonic.h"
#include "rpc/map.h"

enum {
    RESTORE_TIMEOUT_MS = 30 * 1000, /* Per request; outlasts an election. */
    RESTORE_PROBE_MS = 300,
    RESTORE_NAMES_SHOWN = 50,
    RESTORE_REV_SHIFT = 20, /* Initial revisions are multiples of 2^20. */
};

struct restore {
    struct ctl *ctl;
    struct source source;
    struct putter putter;
    uint64_t began_ms; /* From monotonic_ms(). */
    uint64_t cluster;
    uint64_t rev_max; /* Clients of the old cluster may hold tokens up to this. */
    uint64_t keys;
    bool is_resumed;
    json_t *users, *kept; /* User names. */
};

static int refuse(const char *why)
{
    (void)fprintf(stderr, "refused: %s\n", why);
    return CTL_REFUSED;
}

/* ---- preconditions ---- */

static struct kv_request first_key(void)
{
    struct kv_request request = kv_range(kv_str(""), kv_str(""));

    request.level = KV_LEVEL_LINEARIZABLE;
    request.limit = 1;
    return request;
}

/* Checks in the response to first_key() that the cluster is empty and that its
 * revisions are not below the backup's. */
static int empty_check(const struct restore *re, const struct kv_result *r)
{
    const struct source *s = &re->source;
    struct ctl *ctl = re->ctl;

    if (r->items_count > 0 || r->more) {
        return refuse(ctl_text(
            ctl,
            "this cluster already has keys, starting with \"%s\". Restore into an "
            "empty cluster, or add the keys to this one: kvctl import %s",
            ctl_escape(ctl, r->items_count > 0 ? r->items[0].key : r->next), s->word));
    }
    /* In the backup's own cluster, revisions only increase. */
    for (size_t i = 0; i < r->ats_count && re->cluster != s->header.cluster; i++) {
        if (r->ats[i].rev < re->rev_max) {
            return refuse(ctl_text(
                ctl,
                "the backup has revisions up to %llu, but group %u is only at %llu, so "
                "old tokens would be accepted. This cluster is older than the "
                "backup's, or a clock was wrong. Bootstrap it again with the setting "
                "first-rev = %llu",
                (unsigned long long)re->rev_max, r->ats[i].group,
                (unsigned long long)r->ats[i].rev,
                ((unsigned long long)(re->rev_max >> RESTORE_REV_SHIFT) + 1)
                    << RESTORE_REV_SHIFT));
        }
    }
    return CTL_OK;
}

static bool says_closed(const struct kv_result *r)
{
    return r->error != 0 && strstr(r->text, "being restored") != NULL;
}

/* Checks a cluster that was bootstrapped closed. This precedes closing it for this
 * backup, so that a refusal leaves it waiting for any backup. */
static int awaited_check(struct restore *re)
{
    const struct kv_result *r;
    bool was_closed;
    int status;

    /* This changes nothing, but lets the client read. */
    status = ctl_restore_close(re->ctl, MAP_AWAITS_RESTORE, &was_closed);
    if (status != CTL_OK) {
        return status;
    }
    status = restore_call(re->ctl, first_key(), &r);
    if (status != CTL_OK) {
        return status;
    }
    status = empty_check(re, r);
    kv_result_free(r);
    return status;
}

/* Accepts an empty or closed cluster. A closed cluster delays a read until its
 * deadline, so the first attempt has a short deadline. */
static int empty_probe(struct restore *re)
{
    struct kv_request request = first_key();
    const struct kv_result *r = NULL;
    int status;

    request.deadline_ms = RESTORE_PROBE_MS + re->ctl->reach_ms;
    status = ctl_loop_call(re->ctl, request, &r);
    if (status == CTL_OK && r->error != 0 && !says_closed(r)) {
        kv_result_free(r);
        request.deadline_ms = re->ctl->timeout_ms;
        status = ctl_loop_call(re->ctl, request, &r);
    }
    if (status != CTL_OK) {
        return status;
    }
    if (says_closed(r)) {
        if (ctl_restore_id_find(r->text) == MAP_AWAITS_RESTORE) {
            status = awaited_check(re);
        }
    } else if (r->error != 0) {
        status = ctl_result_fail(re->ctl, r);
    } else {
        status = empty_check(re, r);
    }
    kv_result_free(r);
    return status;
}

static int cluster_check(struct restore *re)
{
    const struct kv_result *r;
    int status = empty_probe(re);

    if (status != CTL_OK) {
        return status;
    }
    status = restore_call(re->ctl, kv_status(), &r);
    if (status != CTL_OK) {
        return status;
    }
    if (r->cluster->level < re->source.header.level) {
        status = refuse(ctl_text(
            re->ctl,
            "the backup needs feature level %u, but this cluster is at %u. First run: "
            "kvctl cluster upgrade",
            re->source.header.level, r->cluster->level));
    }
    kv_result_free(r);
    if (status != CTL_OK) {
        return status;
    }
    return restore_users_check(re->ctl, &re->source);
}

struct first {
    const struct kv_item *item;
    bool is_known;
};

static int first_find(void *ctx, const struct backup_line *l)
{
    struct first *f = ctx;
    struct sum there = {0}, wanted = {0};

    if (l->kind == BACKUP_KEY &&
        kv_bytes_equal(kv_bytes(l->key.data, l->key.len),
                       kv_bytes(f->item->key.data, f->item->key.len))) {
        sum_add(&there, f->item->key, f->item->value);
        sum_add(&wanted, l->key, l->value);
        f->is_known = there.hash == wanted.hash;
    }
    return CTL_OK;
}

/* A run that was interrupted before its second check may have closed a cluster that
 * holds other clients' keys. That run has put no keys, so checking the first key
 * against the backup is enough. */
static int foreign_keys_check(struct restore *re, const struct kv_result *r)
{
    struct first first = {.item = r->items};
    int status;

    if (r->items_count == 0) {
        return CTL_OK;
    }
    status = source_walk(&re->source, first_find, &first);
    if (status != CTL_OK || first.is_known) {
        return status;
    }
    return refuse(ctl_text(
        re->ctl,
        "key \"%s\" was written before the cluster was closed and does not match the "
        "backup. To reopen the cluster with its current data: kvctl restore --abandon "
        "%016llx",
        ctl_escape(re->ctl, first.item->key),
        (unsigned long long)re->source.header.id));
}

/* Closes the cluster and checks it again, since a key may have been written after the
 * first check. Sets *out_can_resume if the cluster is believed to be closed and another
 * run could succeed. */
static int cluster_close(struct restore *re, bool *out_can_resume)
{
    uint64_t id = re->source.header.id;
    const struct kv_result *r = NULL;
    int status = ctl_restore_close(re->ctl, id, &re->is_resumed);

    *out_can_resume = status == CTL_OK;
    if (status != CTL_OK) {
        return status;
    }
    status = restore_call(re->ctl, first_key(), &r);
    if (status == CTL_OK && re->is_resumed) {
        status = foreign_keys_check(re, r);
        *out_can_resume = status != CTL_REFUSED; /* A refusal has its own remedy. */
    } else if (status == CTL_OK) {
        status = empty_check(re, r);
    }
    kv_result_free(r);
    if (status != CTL_OK && !re->is_resumed) {
        *out_can_resume = ctl_restore_undo_close(re->ctl, id) != CTL_OK;
    }
    return status;
}

/* ---- output ---- */

static void names_print(const char *before, const json_t *names, const char *after)
{
    size_t count = json_array_size(names);

    if (count == 0) {
        return;
    }
    printf("%s", before);
    for (size_t i = 0; i < KV_MIN(count, (size_t)RESTORE_NAMES_SHOWN); i++) {
        printf("%s %s", i == 0 ? "" : ",", json_string_value(json_array_get(names, i)));
    }
    if (count > RESTORE_NAMES_SHOWN) {
        printf(" and %zu more", count - RESTORE_NAMES_SHOWN);
    }
    printf("%s\n", after);
}

/* Returns true if `w`, such as "3 of 3", is not what a cluster has by default. */
static bool is_above_majority(const char *w)
{
    const char *of = strstr(w, " of ");

    return of != NULL && strtoul(w, NULL, 10) > strtoul(of + 4, NULL, 10) / 2 + 1;
}

static void report(const struct restore *re)
{
    const struct backup_end *end = &re->source.end;
    uint64_t took_ms = monotonic_ms() - re->began_ms;
    char moment[BACKUP_TIME_BYTES];

    backup_time_text(source_time_ms(&re->source), moment);
    putter_warn(&re->putter);
    if (re->ctl->format == CTL_JSON) {
        json_t *json =
            json_pack("{sI ss sI sb sO sO ss}", "keys", (json_int_t)re->keys, "moment",
                      moment, "took_ms", (json_int_t)took_ms, "went_on", re->is_resumed,
                      "users", re->users, "users_kept", re->kept, "w", end->w);

        source_time_json(&re->source, json);
        ctl_json_print(json);
        return;
    }
    printf("restored %s in %llu s, as of %.10s %.12s UTC%s; read back and verified\n",
           restore_count(re->ctl, re->keys, "key"),
           (unsigned long long)(took_ms + MS_PER_S / 2) / MS_PER_S, moment, moment + 11,
           source_time_remark(re->ctl, end));
    names_print(
        "restored users:", re->users,
        ctl_advice(
            re->ctl,
            ". Check for any that were deleted or revoked after the backup: kvctl user "
            "list"));
    names_print("users left unchanged in this cluster:", re->kept, "");
    if (is_above_majority(end->w)) {
        printf("The write quorum (%s) is not restored; to set it: %s\n", end->w,
               ctl_advice(re->ctl, "kvctl cluster set-w"));
    }
    printf("The cluster is open. Restart the clients of the old cluster.\n");
    if (re->source.header.every_ms != 0) {
        printf("%s\n",
               ctl_advice(
                   re->ctl,
                   "This cluster has no continuous backup yet, and kvctl check warns "
                   "until it has. Start one in a new directory: "
                   "kvctl backup DIR/ --follow"));
    } else if (re->cluster != re->source.header.cluster &&
               strcmp(re->ctl->words[0], "-") != 0) {
        printf("To back up this cluster under the same name, first move %s away.\n",
               re->source.name);
    }
}

/* ---- the command ---- */

static int restore_run(struct restore *re)
{
    struct ctl *ctl = re->ctl;
    bool can_resume = false;
    int status = cluster_check(re);

    if (status == CTL_OK) {
        status = cluster_close(re, &can_resume);
        ctl->has_effect = can_resume;
    }
    if (status == CTL_OK && re->is_resumed) {
        ctl_say("resuming an interrupted restore of this backup");
    }
    if (status == CTL_OK) {
        status = restore_fill(&re->putter, &re->source, re->is_resumed, &re->keys);
    }
    if (status == CTL_OK) {
        status = restore_users_put(ctl, &re->source, re->users, re->kept);
    }
    if (status != CTL_OK) {
        /* Opening the cluster now would show a partial restore to its clients. */
        if (can_resume) {
            ctl_say("the cluster stays closed; resume with: kvctl restore %s",
                    re->source.word);
            ctl_say("or abandon the restore: kvctl restore --abandon");
        }
        return status;
    }
    status = ctl_restore_open(ctl, re->source.header.id);
    if (status != CTL_OK) {
        return ctl_fail(
            status,
            "the data is restored and verified, but the cluster may still be closed; "
            "if kvctl check confirms that, run: kvctl restore %s",
            re->source.word);
    }
    report(re);
    /* The old cluster had a continuous backup, so this one should get one too. */
    if (re->source.header.every_ms != 0) {
        status = ctl_points_expect(ctl, re->source.header.every_ms);
    }
    if (status != CTL_OK) {
        return status;
    }
    return ctl_note(ctl, "restore", ctl_clock_ms(), NULL);
}

/* Reads the cluster's ID. This fails early, before a long file is verified, if the
 * cluster is unreachable. */
static int cluster_id_read(struct restore *re)
{
    const struct kv_result *r;
    int status = cluster_find(re->ctl, FIND_QUIET, NULL);

    if (status == CTL_OK) {
        status = ctl_call(re->ctl, kv_status(), &r);
    }
    if (status == CTL_OK) {
        re->cluster = r->cluster->id;
        kv_result_free(r);
    }
    kv_free(re->ctl->client); /* The puts need a client on the event loop. */
    re->ctl->client = NULL;
    return status;
}

/* Without the right ID, only explains the consequences. This prevents abandoning a
 * restore by accident, or a later restore than the intended one. */
static int abandon(struct ctl *ctl)
{
    const char *id_text;
    bool is_named;
    uint64_t id = 0;
    int status = cluster_find(ctl, FIND_CHANGE, NULL);

    if (status != CTL_OK) {
        return status;
    }
    status = ctl_restore_which(ctl, &id);
    if (status != CTL_OK) {
        return status;
    }
    if (id == 0) {
        printf("The cluster is open: no restore is in progress.\n");
        return CTL_OK;
    }
    id_text = ctl_text(ctl, "%016llx", (unsigned long long)id);
    is_named = ctl->words_count > 0 && strcmp(ctl->words[0], id_text) == 0;
    /* A cluster that was bootstrapped closed has this ID instead of a backup's. */
    if (!is_named && id == MAP_AWAITS_RESTORE) {
        return refuse(ctl_text(
            ctl,
            "the cluster waits for a restore. To open it as it is, which without an "
            "earlier attempt means with no keys, run: kvctl restore --abandon %s",
            id_text));
    }
    if (!is_named) {
        return refuse(ctl_text(
            ctl,
            "the backup with ID %s is being restored. If you abandon the restore, "
            "clients see only part of its keys and users. Stop kvctl restore if it is "
            "still running, then run: kvctl restore --abandon %s",
            id_text, id_text));
    }
    status = ctl_restore_open(ctl, id);
    if (status == CTL_OK) {
        printf("The cluster is open with its current data; nothing was deleted. To add "
               "the backup's remaining keys: %s\n",
               ctl_advice(ctl, "kvctl import FILE --missing"));
    }
    return status;
}

static int restore(struct ctl *ctl)
{
    struct restore *re = arena_zalloc(&ctl->arena, sizeof *re);
    int fd = -1;
    int status;

    if (re == NULL) {
        return ctl_fail(CTL_DATA, "out of memory");
    }
    *re =
        (struct restore){.ctl = ctl, .source = {.fd = -1}, .began_ms = monotonic_ms()};
    status = putter_init(&re->putter, ctl, &re->source);
    if (status != CTL_OK) {
        return status;
    }
    status = source_file(ctl, ctl->words[0], &fd);
    if (status != CTL_OK) {
        return status;
    }
    status = cluster_id_read(re);
    if (status == CTL_OK) {
        status = source_open(&re->source, ctl, ctl->words[0], fd, kv_nil());
    }
    (void)close(fd);
    if (status == CTL_OK) {
        re->rev_max = source_rev_max(&re->source);
    }
    if (!ctl_has(ctl, CTL_OPT_TIMEOUT)) {
        ctl->timeout_ms = RESTORE_TIMEOUT_MS;
    }
    re->users = json_array();
    re->kept = json_array();
    if (status == CTL_OK) {
        /* Until now, a signal has ended kvctl at once, even during the verification. */
        status = ctl_loop_open(ctl);
    }
    if (status == CTL_OK) {
        ctl->is_long_running = true; /* Puts go straight to the leaders. */
        status = ctl_open(ctl);
    }
    if (status == CTL_OK) {
        status = restore_run(re);
    }
    json_decref(re->users);
    json_decref(re->kept);
    source_close(&re->source);
    return status;
}

int ctl_restore(struct ctl *ctl)
{
    if (ctl_has(ctl, CTL_OPT_ABANDON)) {
        return abandon(ctl);
    }
    if (ctl->words_count == 0) {
        return ctl_fail(CTL_USAGE, "an argument is missing; usage: kvctl restore %s",
                        ctl->command->words);
    }
    return restore(ctl);
}
