/* client/kvctl/coord/queue.c - `kvctl queue`: push, list, dead, retry and drop. */
#include "client/kvctl/coord/job.h"

#include <stdio.h>

#include "client/kvctl/coord/commands.h"
#include "client/kvctl/core/call.h"
#include "client/kvctl/core/out.h"
#include "client/kvctl/kv/commands.h"
#include "common/base/duration.h"
#include "rpc/txn.h"

/* ---- push ---- */

static struct kv_view now_text(char buffer[JOB_PROOF_BYTES])
{
    (void)snprintf(buffer, JOB_PROOF_BYTES, "%llu", (unsigned long long)ctl_clock_ms());
    return kv_str(buffer);
}

static int queue_push(struct ctl *ctl)
{
    char keys[2][JOB_KEY_BYTES], now[JOB_PROOF_BYTES], id[JOB_ID_BYTES];
    struct kv_txn_op ops[2] = {{.op = KV_OP_ADD}, {.op = KV_OP_ADD}};
    /* With --idem a repeated request must be identical, so omit the timestamp. */
    const struct kv_txn txn = {.then = ops,
                               .then_count = ctl_has(ctl, CTL_OPT_IDEM) ? 1 : 2};
    uint8_t buffer[KV_KEY_BYTES_MAX];
    const struct kv_result *r = NULL;
    struct kv_bytes key;
    int status = job_name_check(ctl->words[1]);

    if (status != CTL_OK) {
        return status;
    }
    status = job_time_option(ctl, CTL_OPT_TTL, 1, &ops[0].ttl_ms);
    if (status != CTL_OK) {
        return status;
    }
    status = ctl_value_take(ctl, ctl->words[2], &ops[0].value);
    if (status != CTL_OK) {
        return status;
    }
    ops[0].key = job_key(ctl->words[1], 'q', "", keys[0]);
    ops[1].key = job_key(ctl->words[1], 's', "", keys[1]);
    ops[1].value = now_text(now);
    ops[1].ttl_ms = ops[0].ttl_ms;
    status = ctl_call(ctl, kv_transact(&txn), &r);
    if (status != CTL_OK) {
        return status;
    }
    key = rpc_txn_numbered(kv_bytes_str(keys[0]), r->rev, 0, buffer);
    (void)job_id_read(kv_mem(key.data, key.len), ops[0].key.len, id);
    if (ctl->format == CTL_JSON) {
        ctl_json_print(json_pack("{sssb}", "job", id, "repeated", r->repeated));
    } else {
        (void)puts(id);
    }
    kv_result_free(r);
    return CTL_OK;
}

/* ---- list ---- */

struct queue_counts {
    uint64_t jobs, at_work, later, dead;
    int64_t oldest_ms; /* -1 if unknown. */
};

/* Counts in parts, so that the timeout applies to each. */
static int count_read(struct jobs *j, char kind, uint64_t *io_count)
{
    char begin[JOB_KEY_BYTES], end[JOB_KEY_BYTES];
    struct kv_extension extension = {.partial = 1};
    struct kv_request request = kv_extend(
        kv_count(job_key(j->name, kind, "0", begin), job_key(j->name, kind, "g", end)),
        &extension, sizeof extension);
    const struct kv_result *previous = NULL; /* Owns request.key. */

    do {
        const struct kv_result *r = NULL;
        int status = job_call(j, request, &r);

        kv_result_free(previous);
        if (status != CTL_OK) {
            return status;
        }
        *io_count += (uint64_t)r->number;
        request.key = r->next;
        previous = r;
    } while (previous->more);
    kv_result_free(previous);
    return CTL_OK;
}

/* Counts the `w/` keys whose job exists. A job may expire or be deleted during its
 * lease or backoff. That is rare, so one transaction tests many jobs, and the batch is
 * bisected if a job is missing. */
static int waits_add(struct jobs *j, const struct job *waits, uint32_t count,
                     struct queue_counts *io)
{
    struct kv_compare *exists = arena_zalloc(&j->scratch, count * sizeof *exists);
    char(*keys)[JOB_KEY_BYTES] = arena_alloc(&j->scratch, count * sizeof *keys);
    bool all_exist = false;
    int status;

    if (exists == NULL || keys == NULL) {
        return ctl_fail(CTL_DATA, "out of memory");
    }
    for (uint32_t i = 0; i < count; i++) {
        exists[i] =
            (struct kv_compare){.what = KV_WHAT_EXISTS,
                                .key = job_key(j->name, 'q', waits[i].id, keys[i]),
                                .exists = true};
    }
    status = job_transact(
        j, &(struct kv_txn){.compares = exists, .compares_count = count}, &all_exist);
    arena_reset(&j->scratch);
    for (uint32_t i = 0; all_exist && i < count; i++) {
        const struct kv_view value = waits[i].value;

        if (value.len == 4 && memcmp(value.data, "work", 4) == 0) {
            io->at_work++;
        } else {
            io->later++;
        }
    }
    if (status != CTL_OK || all_exist || count == 1) {
        return status;
    }
    status = waits_add(j, waits, count / 2, io);
    if (status != CTL_OK) {
        return status;
    }
    return waits_add(j, waits + count / 2, count - count / 2, io);
}

static int waits_count(struct jobs *j, struct job_page *page, struct queue_counts *io)
{
    char from[JOB_ID_BYTES] = "";
    int status;

    do {
        status = job_page_read(j, 'w', from, JOB_PAGE_MAX, page);
        for (uint32_t i = 0; i < page->count && status == CTL_OK; i += KV_TXN_OPS_MAX) {
            status = waits_add(j, &page->jobs[i],
                               KV_MIN(page->count - i, (uint32_t)KV_TXN_OPS_MAX), io);
        }
        if (page->count > 0) {
            job_id_after(page->jobs[page->count - 1].id, from);
        }
    } while (status == CTL_OK && page->count > 0 && page->result->more);
    return status;
}

static int oldest_read(struct jobs *j, struct job_page *page, int64_t *out_ms)
{
    char id[JOB_ID_BYTES], key[JOB_KEY_BYTES];
    const struct kv_result *r = NULL;
    int status = job_page_read(j, 'q', "", 1, page);

    *out_ms = -1;
    if (page->count > 0) {
        job_id_next(page->jobs[0].id, id);
        status = job_call(j, kv_get(job_key(j->name, 's', id, key)), &r);
    }
    if (r != NULL && r->found) {
        *out_ms =
            KV_MAX((int64_t)ctl_clock_ms() - (int64_t)job_number_read(r->value), 0);
    }
    kv_result_free(r);
    return status;
}

/* Returns "45s", "3m20s" or "2h5m", or "-" if `ms` is negative. */
static const char *age_text(struct ctl *ctl, int64_t ms)
{
    long long s = ms / MS_PER_S;

    if (ms < 0) {
        return "-";
    }
    if (s < S_PER_MINUTE) {
        return ctl_text(ctl, "%llds", s);
    }
    if (s < S_PER_HOUR) {
        return ctl_text(ctl, "%lldm%llds", s / S_PER_MINUTE, s % S_PER_MINUTE);
    }
    return ctl_text(ctl, "%lldh%lldm", s / S_PER_HOUR, s % S_PER_HOUR / S_PER_MINUTE);
}

static void counts_print(struct ctl *ctl, const struct queue_counts *c)
{
    long long ready = (long long)(c->jobs - KV_MIN(c->jobs, c->at_work + c->later));

    if (ctl->format == CTL_JSON) {
        ctl_json_print(
            json_pack("{sIsIsIsIso}", "ready", (json_int_t)ready, "at_work",
                      (json_int_t)c->at_work, "later", (json_int_t)c->later, "dead",
                      (json_int_t)c->dead, "oldest_ms",
                      c->oldest_ms < 0 ? json_null() : json_integer(c->oldest_ms)));
        return;
    }
    printf("ready %lld  at work %llu  later %llu  dead %llu  oldest %s\n", ready,
           (unsigned long long)c->at_work, (unsigned long long)c->later,
           (unsigned long long)c->dead, age_text(ctl, c->oldest_ms));
}

static int list_run(struct jobs *j, struct job_page *page)
{
    struct queue_counts c = {0};
    int status = count_read(j, 'q', &c.jobs);

    if (status != CTL_OK) {
        return status;
    }
    status = count_read(j, 'd', &c.dead);
    if (status != CTL_OK) {
        return status;
    }
    status = waits_count(j, page, &c);
    if (status != CTL_OK) {
        return status;
    }
    status = oldest_read(j, page, &c.oldest_ms);
    if (status != CTL_OK) {
        return status;
    }
    counts_print(j->ctl, &c);
    return CTL_OK;
}

/* ---- dead jobs ---- */

/* Deletes a dead job, or requeues it with the same ID and its attempts reset. */
static int dead_move(struct jobs *j, const struct job *job, uint64_t *io_count)
{
    char keys[3][JOB_KEY_BYTES], since[JOB_ID_BYTES], now[JOB_PROOF_BYTES];
    const struct kv_compare same = {.what = KV_WHAT_REV,
                                    .key = job_key(j->name, 'd', job->id, keys[0]),
                                    .rev = job->rev};
    struct kv_txn_op ops[3] = {
        {.op = KV_OP_DEL, .key = same.key},
        {.op = KV_OP_PUT,
         .key = job_key(j->name, 'q', job->id, keys[1]),
         .value = job->value},
        {.op = KV_OP_PUT, .value = now_text(now)},
    };
    const struct kv_txn txn = {.compares = &same,
                               .compares_count = 1,
                               .then = ops,
                               .then_count =
                                   strcmp(j->ctl->words[0], "drop") == 0 ? 1 : 3};
    bool is_done;
    int status;

    job_id_next(job->id, since);
    ops[2].key = job_key(j->name, 's', since, keys[2]);
    status = job_transact(j, &txn, &is_done);
    if (is_done) {
        (*io_count)++;
        j->ctl->has_effect = true;
    }
    return status;
}

/* Prints all dead jobs or, if `io_count` is not NULL, retries or drops them. */
static int dead_walk(struct jobs *j, struct job_page *page, uint64_t *io_count)
{
    char from[JOB_ID_BYTES] = "";
    int status;

    do {
        status = job_page_read(j, 'd', from, JOB_PAGE_MAX, page);
        for (uint32_t i = 0; i < page->count && status == CTL_OK && j->signal == 0;
             i++) {
            if (io_count != NULL) {
                status = dead_move(j, &page->jobs[i], io_count);
            } else {
                job_print(j->ctl, &page->jobs[i]);
            }
            job_id_after(page->jobs[i].id, from);
        }
        status = ctl_flush(status);
    } while (status == CTL_OK && j->signal == 0 && page->count > 0 &&
             page->result->more);
    return status;
}

static int dead_run(struct jobs *j, struct job_page *page)
{
    return dead_walk(j, page, NULL);
}

static int move_run(struct jobs *j, struct job_page *page)
{
    struct ctl *ctl = j->ctl;
    bool lacks = false;
    uint64_t count = 0;
    int status = CTL_OK;

    if (ctl_has(ctl, CTL_OPT_ALL)) {
        status = dead_walk(j, page, &count);
    }
    for (int i = 2; i < ctl->words_count && status == CTL_OK && j->signal == 0; i++) {
        status = job_page_read(j, 'd', ctl->words[i], 1, page);
        if (page->count > 0 && strcmp(page->jobs[0].id, ctl->words[i]) == 0) {
            status = dead_move(j, &page->jobs[0], &count);
        } else if (status == CTL_OK) {
            ctl_say("queue %s has no dead job %s; see: kvctl queue dead %s", j->name,
                    ctl->words[i], j->operand);
            lacks = true;
        }
    }
    if (status != CTL_OK) {
        return status;
    }
    if (ctl->format == CTL_JSON) {
        ctl_json_print(json_pack("{sI}", "count", (json_int_t)count));
    } else {
        printf("%llu\n", (unsigned long long)count);
    }
    return lacks ? CTL_NO : CTL_OK;
}

/* ---- commands ---- */

static int queue_with(struct ctl *ctl, int (*run)(struct jobs *, struct job_page *))
{
    struct job_page *page = arena_zalloc(&ctl->arena, sizeof *page);
    struct jobs *j = NULL;
    int status;

    if (page == NULL) {
        return ctl_fail(CTL_DATA, "out of memory");
    }
    status = job_open(ctl, ctl->words[1], ctl->words_count, &j);
    if (status != CTL_OK) {
        return status;
    }
    j->fails_fast = true;
    status = run(j, page);
    job_page_close(page);
    return job_close(j, status);
}

static int queue_list(struct ctl *ctl)
{
    return queue_with(ctl, list_run);
}

static int queue_dead(struct ctl *ctl)
{
    return queue_with(ctl, dead_run);
}

static int queue_move(struct ctl *ctl)
{
    char id[JOB_ID_BYTES];

    if (ctl_has(ctl, CTL_OPT_ALL) == (ctl->words_count > 2)) {
        return ctl_fail(
            CTL_USAGE,
            "queue %s takes either job IDs or --all; list the IDs with: kvctl queue "
            "dead %s",
            ctl->words[0], ctl_operand(ctl, ctl->words[1]));
    }
    for (int i = 2; i < ctl->words_count; i++) {
        if (!job_id_read(kv_str(ctl->words[i]), 0, id)) {
            return ctl_fail(
                CTL_USAGE,
                "\"%s\" is not a job ID of 18 hex digits; list the IDs with: kvctl "
                "queue dead %s",
                ctl->words[i], ctl_operand(ctl, ctl->words[1]));
        }
    }
    return queue_with(ctl, move_run);
}

int ctl_queue(struct ctl *ctl)
{
    static const struct ctl_word words[] = {
        {"push", "push NAME VALUE|-", 3, 3,
         CTL_BIT(TTL) | CTL_BIT(IDEM) | CTL_BIT(IDEM_TTL) | CTL_BIT(FENCE) | CTL_BIT(W),
         queue_push},
        {"work", "work NAME -- COMMAND...", 3, CTL_WORDS_MAX,
         CTL_BIT(LEASE) | CTL_BIT(TRIES) | CTL_BIT(BACKOFF) | CTL_BIT(DRAIN) |
             CTL_BIT(COUNT),
         queue_work},
        {"list", "list NAME", 2, 2, 0, queue_list},
        {"dead", "dead NAME", 2, 2, 0, queue_dead},
        {"retry", "retry NAME ID...|--all", 2, CTL_WORDS_MAX, CTL_BIT(ALL), queue_move},
        {"drop", "drop NAME ID...|--all", 2, CTL_WORDS_MAX, CTL_BIT(ALL), queue_move},
    };

    return ctl_word_run(ctl, words, KV_ARRAY_COUNT(words));
}
