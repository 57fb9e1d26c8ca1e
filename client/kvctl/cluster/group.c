/* client/kvctl/cluster/group.c - `group`: adds and removes Raft groups.
 *
 * Each subcommand computes the wanted set of ids from one map and sends that set, so
 * repeating the request changes nothing. Repeating the command `group add` would
 * compute a new set. If the outcome stays unknown, kvctl therefore names a command that
 * is safe to run. */
#include <stdio.h>
#include <uv.h>

#include "client/kvctl/cluster/commands.h"
#include "client/kvctl/cluster/membership.h"
#include "client/kvctl/core/call.h"
#include "client/kvctl/core/cluster_find.h"
#include "rpc/limits.h"

enum {
    ID_MAX = KV_GROUPS_MAX - 1,
    SENDINGS_MAX = 3, /* Of a request whose outcome is unknown. */
};

/* The groups that the cluster is to have. */
struct plan {
    bool has[KV_GROUPS_MAX + 1]; /* By id; the first and the last are always false. */
    uint32_t count;
    uint32_t last; /* The highest id that a group has had, according to the map. */
    bool has_job;
};

/* ---- planning ---- */

/* Reads the map, and plans for the groups that remain after the current job, if any. */
static int plan_read(struct ctl *ctl, struct plan *out)
{
    const struct kv_sharding *sharding;
    const struct kv_result *r;
    int status = cluster_find(ctl, FIND_CHANGE, &r);

    if (status != CTL_OK) {
        return status;
    }
    sharding = kv_result_sharding(r);
    *out = (struct plan){.last = sharding != NULL ? sharding->last_group : 0,
                         .has_job = view_has_job(sharding)};
    for (size_t i = 0; i < r->cluster->groups_count; i++) {
        uint32_t id = r->cluster->groups[i].id;

        out->last = KV_MAX(out->last, id);
        out->has[id] =
            id != 0 && (sharding == NULL || sharding->states[id] != KV_GROUP_LEAVING);
        if (out->has[id]) {
            out->count++;
        }
    }
    kv_result_free(r);
    return CTL_OK;
}

/* Adds groups, or removes those with the highest ids, until the plan has `count`. */
static int plan_resize(struct plan *p, uint32_t count)
{
    if (count > p->count + (ID_MAX - p->last)) {
        return ctl_fail(CTL_USAGE,
                        "only %u more groups can be added: IDs end at %d and are never "
                        "reused, and the last one used is %u",
                        ID_MAX - p->last, ID_MAX, p->last);
    }
    for (uint32_t id = p->last + 1; p->count < count; id++) {
        p->has[id] = true;
        p->count++;
    }
    for (uint32_t id = p->last; p->count > count; id--) {
        if (p->has[id]) {
            p->has[id] = false;
            p->count--;
        }
    }
    return CTL_OK;
}

/* Returns the ids as in "1-8,10". */
static const char *plan_text(struct ctl *ctl, const struct plan *p)
{
    const char *text = "";

    for (uint32_t id = 1; id <= ID_MAX; id++) {
        if (p->has[id] && !p->has[id - 1]) {
            text = ctl_text(ctl, "%s%s%u", text, text[0] != '\0' ? "," : "", id);
        } else if (p->has[id] && !p->has[id + 1]) {
            text = ctl_text(ctl, "%s-%u", text, id);
        }
    }
    return text;
}

/* ---- executing ---- */

static void result_print(struct ctl *ctl, const struct plan *p,
                         const struct kv_result *r)
{
    if (ctl->format == CTL_JSON) {
        json_t *out = membership_json(r);
        json_t *ids = json_array();

        for (uint32_t id = 1; id <= ID_MAX; id++) {
            if (p->has[id]) {
                (void)json_array_append_new(ids, json_integer(id));
            }
        }
        ctl_json_set(out, "groups", ids);
        if (r->value.len > 0) {
            ctl_json_bytes(out, "note", r->value);
        }
        ctl_json_print(out);
    } else {
        printf("%s\n", ctl_advice(ctl, ctl_escape(ctl, r->told)));
    }
    (void)fflush(stdout);
    if (r->value.len > 0) {
        ctl_say("warning: %s", ctl_advice(ctl, ctl_escape(ctl, r->value)));
    }
}

/* Sends the plan and prints the reply. `again` is the command to suggest if the
 * outcome stays unknown. */
static int plan_send(struct ctl *ctl, const struct plan *p, const char *again,
                     uint64_t *out_epoch)
{
    struct kv_request request = kv_set_groups(kv_str(plan_text(ctl, p)), p->last);
    const struct kv_result *r = NULL;
    uint32_t sendings = 0;
    int status;

    request.dry_run = ctl_has(ctl, CTL_OPT_DRY_RUN);
    do {
        uint32_t left_ms = ctl_left_ms(ctl);

        kv_result_free(r);
        request.deadline_ms = KV_MAX(left_ms, 1u);
        r = kv_wait(ctl->client, request);
        sendings++;
    } while (sendings < SENDINGS_MAX && r->outcome == KV_UNKNOWN &&
             ctl_left_ms(ctl) > 0);
    if (r->error == 0) {
        *out_epoch = r->epoch;
        ctl->has_effect = !request.dry_run;
        result_print(ctl, p, r);
        kv_result_free(r);
        return CTL_OK;
    }
    /* A refused repetition says nothing about the sending before it. */
    if (!request.dry_run && (r->outcome == KV_UNKNOWN || sendings > 1)) {
        status = ctl_fail(CTL_UNKNOWN,
                          "it is unknown whether the resharding job has started "
                          "(%s); this command is safe in either case: %s",
                          kv_errname(r->error), again);
    } else {
        status = ctl_result_fail(ctl, r);
    }
    kv_result_free(r);
    return status;
}

/* Waits for the end of the job, and checks that it was not canceled. */
static int plan_wait(struct ctl *ctl, const struct plan *p, uint32_t wait_ms,
                     uint64_t epoch)
{
    struct plan now;
    int status = membership_wait(
        ctl, wait_ms, (struct view_goal){.epoch = epoch, .awaited = VIEW_AWAIT_JOB});

    if (status != CTL_OK) {
        return status;
    }
    status = plan_read(ctl, &now);
    if (status != CTL_OK) {
        return status;
    }
    if (memcmp(now.has, p->has, sizeof now.has) != 0) {
        return ctl_fail(CTL_NO,
                        "the job was canceled or followed by another: the groups are "
                        "%s, not %s. See: kvctl ring",
                        plan_text(ctl, &now), plan_text(ctl, p));
    }
    if (ctl->format != CTL_JSON) {
        printf("done\n");
    }
    return CTL_OK;
}

static int plan_run(struct ctl *ctl, const struct plan *p, const char *again)
{
    uint32_t wait_ms;
    uint64_t epoch = 0;
    int status = membership_wait_take(ctl, &wait_ms);

    if (status != CTL_OK) {
        return status;
    }
    status = plan_send(ctl, p, again, &epoch);
    if (status != CTL_OK) {
        return status;
    }
    if (wait_ms == 0 || ctl_has(ctl, CTL_OPT_DRY_RUN)) {
        return CTL_OK;
    }
    return plan_wait(ctl, p, wait_ms, epoch);
}

/* ---- subcommands ---- */

/* `add` and `set-count`. */
static int resize(struct ctl *ctl)
{
    bool is_add = strcmp(ctl->words[0], "add") == 0;
    uint64_t count = 1;
    struct plan p;
    int status;

    if (ctl->words_count > 1 &&
        (!ctl_number_parse(ctl->words[1], ID_MAX, &count) || count == 0)) {
        return ctl_fail(CTL_USAGE, "\"%s\" is not a number of groups from 1 to %d",
                        ctl->words[1], ID_MAX);
    }
    status = plan_read(ctl, &p);
    if (status != CTL_OK) {
        return status;
    }
    /* The job could end before the request arrives. If it came from an earlier run of
     * this same command, the groups would then be added twice. */
    if (is_add && p.has_job) {
        return ctl_fail(CTL_REFUSED, "a resharding job is in progress; wait for it "
                                     "with: kvctl moves --wait 10m");
    }
    if (is_add) {
        count += p.count;
    }
    status = plan_resize(&p, (uint32_t)count);
    if (status != CTL_OK) {
        return status;
    }
    return plan_run(ctl, &p, ctl_text(ctl, "kvctl group set-count %u", p.count));
}

/* Accepts a group that is leaving or was removed, so that a repetition succeeds. */
static int remove_groups(struct ctl *ctl)
{
    const char *again = ctl_text(ctl, "kvctl group remove");
    uint64_t ids[CTL_WORDS_MAX];
    int count = ctl->words_count - 1;
    struct plan before, p;
    int status;

    for (int i = 0; i < count; i++) {
        if (!ctl_number_parse(ctl->words[i + 1], ID_MAX, &ids[i]) || ids[i] == 0) {
            return ctl_fail(CTL_USAGE,
                            "\"%s\" is not the ID of a group that owns keys; give "
                            "numbers from kvctl ring, separated by spaces",
                            ctl->words[i + 1]);
        }
    }
    status = plan_read(ctl, &before);
    if (status != CTL_OK) {
        return status;
    }
    p = before;
    for (int i = 0; i < count; i++) {
        uint32_t id = (uint32_t)ids[i];

        if (id > p.last) {
            return ctl_fail(CTL_USAGE, "there is no group %u; see: kvctl ring", id);
        }
        if (!before.has[id]) {
            ctl_say("group %u has already been removed, or is leaving", id);
        }
        /* The command line may name a group twice. */
        if (p.has[id]) {
            p.has[id] = false;
            p.count--;
        }
        again = ctl_text(ctl, "%s %u", again, id);
    }
    if (p.count == 0) {
        return ctl_fail(CTL_USAGE,
                        "no group would remain; keep at least one. See: kvctl ring");
    }
    return plan_run(ctl, &p, again);
}

static const struct ctl_word group_words[] = {
    {"add", "add [COUNT]", 1, 2, CTL_BIT(DRY_RUN) | CTL_BIT(WAIT), resize},
    {"remove", "remove ID...", 2, CTL_WORDS_MAX, CTL_BIT(DRY_RUN) | CTL_BIT(WAIT),
     remove_groups},
    {"set-count", "set-count N", 2, 2, CTL_BIT(DRY_RUN) | CTL_BIT(WAIT), resize},
};

int ctl_group(struct ctl *ctl)
{
    return ctl_word_run(ctl, group_words, KV_ARRAY_COUNT(group_words));
}
