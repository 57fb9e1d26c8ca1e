/* client/kvctl/backup/backup_list.c - `backup list` and `backup verify` of a
 * directory. */
#include <stdio.h>
#include <stdlib.h>

#include "client/kvctl/backup/commands.h"
#include "client/kvctl/backup/restore.h"
#include "common/base/duration.h"
#include "common/util/text.h"

struct list {
    struct ctl *ctl;
    struct backup_dir dir;
    struct backup_walk walk;
    json_t *periods, *problems;
    json_t *points; /* NULL without --all. */
};

static const char *text_of(const json_t *object, const char *name)
{
    return json_string_value(json_object_get(object, name));
}

static void on_point(struct backup_walk *w, bool is_next)
{
    struct list *l = w->ctx;
    char time[BACKUP_TIME_BYTES], cluster[17];
    json_t *period;

    backup_time_text(backup_point_ms(&w->end), time);
    if (!is_next) {
        (void)snprintf(cluster, sizeof cluster, "%016llx",
                       (unsigned long long)w->header.cluster);
        (void)json_array_append_new(l->periods,
                                    json_pack("{ss ss si ss}", "from", time, "to", time,
                                              "points", 0, "cluster", cluster));
    }
    period = json_array_get(l->periods, json_array_size(l->periods) - 1);
    ctl_json_set(period, "to", json_string(time));
    ctl_json_set(
        period, "points",
        json_integer(json_integer_value(json_object_get(period, "points")) + 1));
    if (l->points != NULL) {
        json_t *point = json_object();

        backup_point_json(&w->end, point);
        (void)json_array_append_new(l->points, point);
    }
}

static void on_problem(struct backup_walk *w, const char *problem)
{
    struct list *l = w->ctx;
    char time[BACKUP_TIME_BYTES];

    if (w->end.link == 0) {
        ctl_say("%s. No earlier recovery point is usable", problem);
    } else {
        ctl_say("%s. The last usable recovery point before it is %s", problem,
                backup_time_text(backup_point_ms(&w->end), time));
    }
    (void)json_array_append_new(l->problems,
                                json_string(ctl_escape(l->ctl, kv_str(problem))));
}

/* Damage to old files must not lead anyone to restore an old point. */
static void latest_report(const struct list *l)
{
    char time[BACKUP_TIME_BYTES];

    if (json_array_size(l->problems) > 0 && l->walk.end.link != 0 &&
        l->walk.problem[0] == '\0') {
        ctl_say("the latest recovery point, %s, is not affected",
                backup_time_text(backup_point_ms(&l->walk.end), time));
    }
}

/* Verifies all files and reports their problems. Sets *out unless memory runs out. */
static int list_open(struct ctl *ctl, const char *path, struct list **out)
{
    struct list *l = arena_zalloc(&ctl->arena, sizeof *l);
    int status;

    *out = l;
    if (l == NULL) {
        return ctl_fail(CTL_DATA, "out of memory");
    }
    l->ctl = ctl;
    l->periods = json_array();
    l->problems = json_array();
    if (ctl_has(ctl, CTL_OPT_ALL)) {
        l->points = json_array();
    }
    l->walk.dir = &l->dir;
    l->walk.until_ms = UINT64_MAX;
    l->walk.on_point = on_point;
    l->walk.on_problem = on_problem;
    l->walk.ctx = l;
    status = backup_dir_open(&l->dir, ctl, path);
    if (status == CTL_OK) {
        backup_walk_run(&l->walk, 0);
        latest_report(l);
    }
    return status;
}

/* Returns `status`, or CTL_DATA if a problem was reported. */
static int list_close(struct list *l, int status)
{
    if (l == NULL) {
        return status;
    }
    if (status == CTL_OK && json_array_size(l->problems) > 0) {
        status = CTL_DATA;
    }
    json_decref(l->periods);
    json_decref(l->problems);
    json_decref(l->points);
    backup_dir_close(&l->dir);
    return status;
}

/* ---- backup list DIR ---- */

static int by_name(const void *a, const void *b)
{
    return strcmp(*(const char *const *)a, *(const char *const *)b);
}

/* Returns the ordinary backups in the directory, oldest first. They are not read. */
static json_t *others_json(struct list *l)
{
    const struct buf *others = &l->dir.others;
    const char **names = arena_alloc(&l->ctl->arena, others->len + sizeof *names);
    json_t *out = json_array();
    size_t count = 0;

    /* A name is longer than a pointer. */
    for (size_t at = 0; names != NULL && at < others->len;
         at += strlen(names[count++]) + 1) {
        names[count] = (const char *)others->data + at;
    }
    if (count > 0) {
        qsort((void *)names, count, sizeof *names, by_name);
    }
    for (size_t i = 0; i < count; i++) {
        char time[BACKUP_TIME_BYTES];
        uint64_t ms;

        if (backup_time_of_name(names[i] + strlen("kvd-"), &ms)) {
            (void)json_array_append_new(
                out, json_pack("{ss ss}", "file", ctl_escape(l->ctl, kv_str(names[i])),
                               "moment", backup_time_text(ms, time)));
        }
    }
    return out;
}

static void periods_print(const struct list *l)
{
    char age[TEXT_AMOUNT_BYTES];
    uint64_t now_ms = ctl_clock_ms(), last_ms = backup_point_ms(&l->walk.end);
    const json_t *item;
    size_t i;

    json_array_foreach(l->points, i, item)
    {
        printf("%s  point, within %lld ms\n", text_of(item, "point"),
               (long long)json_integer_value(json_object_get(item, "took_us")) /
                   US_PER_MS);
    }
    json_array_foreach(l->periods, i, item)
    {
        const char *cluster = text_of(item, "cluster");
        const char *before = cluster;

        if (i > 0) {
            before = text_of(json_array_get(l->periods, i - 1), "cluster");
        }
        if (strcmp(before, cluster) != 0) {
            printf("gap; the cluster changes from %s to %s\n", before, cluster);
        } else if (i > 0) {
            printf("gap\n");
        }
        printf(
            "%s to %s  %s\n", text_of(item, "from"), text_of(item, "to"),
            restore_count(l->ctl,
                          (uint64_t)json_integer_value(json_object_get(item, "points")),
                          "recovery point"));
    }
    if (l->walk.end.link != 0) {
        printf("The last recovery point is %s old.\n",
               text_span(now_ms - KV_MIN(now_ms, last_ms), age));
    }
}

int ctl_backup_list(struct ctl *ctl)
{
    struct list *l;
    int status = list_open(ctl, ctl->words[1], &l);
    const json_t *item;
    json_t *others;
    size_t i;

    if (status != CTL_OK) {
        return list_close(l, status);
    }
    others = others_json(l);
    if (ctl->format == CTL_JSON) {
        ctl_json_print(json_pack("{sO sO* sO sO}", "periods", l->periods, "points",
                                 l->points, "backups", others, "problems",
                                 l->problems));
    } else {
        json_array_foreach(others, i, item)
        {
            printf("%s  %s\n", text_of(item, "moment"), text_of(item, "file"));
        }
        periods_print(l);
    }
    if (l->dir.count == 0 && json_array_size(others) == 0) {
        status = ctl_fail(CTL_NO, "%s has no backups", l->dir.path);
    }
    json_decref(others);
    return list_close(l, status);
}

/* ---- backup verify DIR ---- */

static int key_count(void *ctx, const struct backup_line *l)
{
    uint64_t *keys = ctx;

    if (l->kind == BACKUP_KEY) {
        (*keys)++;
    }
    return CTL_OK;
}

static void verified_print(struct ctl *ctl, const struct source *s, uint64_t keys)
{
    char time[BACKUP_TIME_BYTES], size[TEXT_AMOUNT_BYTES];
    json_t *json;

    if (ctl->format != CTL_JSON) {
        printf("verified: %s, %s, %s, as of the recovery point %s%s\n",
               restore_count(ctl, keys, "key"),
               restore_count(ctl, restore_users_count(s), "user"),
               text_size(s->bytes, size), backup_time_text(source_time_ms(s), time),
               source_time_remark(ctl, &s->end));
        return;
    }
    json =
        json_pack("{sI si sI ss}", "keys", (json_int_t)keys, "users",
                  (int)restore_users_count(s), "bytes", (json_int_t)s->bytes, "cluster",
                  ctl_text(ctl, "%016llx", (unsigned long long)s->header.cluster));
    ctl_json_bytes(json, "file", kv_str(s->dir.path));
    source_time_json(s, json);
    ctl_json_print(json);
}

int ctl_backup_verify_dir(struct ctl *ctl, int fd)
{
    const char *path = ctl->words[1];
    struct source s = {.fd = -1};
    struct list *l = NULL;
    uint64_t keys = 0;
    int status = CTL_OK;

    if (!ctl_has(ctl, CTL_OPT_AT)) {
        status = list_open(ctl, path, &l);
        status = list_close(l, status);
    }
    if (status == CTL_OK) {
        status = source_open(&s, ctl, path, fd, kv_nil());
    }
    if (status == CTL_OK) {
        status = source_walk(&s, key_count, &keys);
    }
    if (status == CTL_OK) {
        verified_print(ctl, &s, keys);
    }
    source_close(&s);
    return status;
}
