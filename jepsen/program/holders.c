/* jepsen/program/holders.c - polls the holders of locks; see holders.h. */
#include "jepsen/program/holders.h"

#include <stdlib.h>
#include <string.h>

#include "common/base/arena.h"
#include "jepsen/env/descendants.h"

enum {
    WAIT_MS =
        250, /* Of a long poll. Only its end shows most releases of a semaphore. */
    LIST_DEADLINE_MS = 1000,
    GAP_MS = 2000, /* A longer time without a complete list is a gap. */
};

struct followed {
    struct holders *holders;
    uint8_t name[KV_LOCK_NAME_BYTES_MAX];
    size_t name_len; /* 0: this entry is free. */
    bool is_in_flight;
    uint64_t last_token;
    uint64_t tokens[KV_LOCK_PERMITS_MAX]; /* Of the holders. */
    uint32_t tokens_count;
};

struct holders {
    struct run_loop *l;
    struct kv_client *client;
    struct change_log *log;
    struct followed locks[HOLDERS_LOCKS_MAX];
    uint32_t locks_count;
    bool is_listing;
    int64_t asked_ns;    /* Of the last list. */
    int64_t complete_ns; /* When the last list arrived whose locks were all followed. */
    bool has_overflowed; /* Since then. */
    bool has_grants;
    pid_t pids[COPIES_MAX]; /* By copy: the process of its last grant. */
};

/* ---- one lock ---- */

/* Returns the copy of a holder whose label is "HOST:PID", as kvd's clients set it, or
 * 0. */
static uint32_t copy_find(struct holders *h, struct kv_view label)
{
    const struct copies *copies = h->l->copies;
    const char *colon = label.len > 0 ? memrchr(label.data, ':', label.len) : NULL;
    char digits[10];
    pid_t pid;

    if (colon == NULL) {
        return 0;
    }
    snprintf(digits, sizeof digits, "%.*s",
             (int)((const char *)label.data + label.len - colon - 1), colon + 1);
    pid = (pid_t)strtol(digits, NULL, 10);
    for (uint32_t i = 0; pid > 0 && i < copies->count; i++) {
        if (h->pids[i] == pid) {
            return i + 1;
        }
    }
    for (uint32_t i = 0; pid > 0 && i < copies->count; i++) {
        const pid_t root = copies->list[i].root;

        if (root != 0 && descendants_include(root, pid)) {
            h->pids[i] = pid;
            return i + 1;
        }
    }
    return 0;
}

static bool was_holder(const struct followed *lock, uint64_t token)
{
    uint32_t at = 0;

    while (at < lock->tokens_count && lock->tokens[at] != token) {
        at++;
    }
    return at < lock->tokens_count;
}

static bool is_holder(const struct kv_result *info, uint64_t token)
{
    size_t at = 0;

    while (at < info->items_count && info->items[at].rev != token) {
        at++;
    }
    return at < info->items_count;
}

/* Records how the holders in `info` differ from the known ones. */
static void differences_record(struct followed *lock, const struct kv_result *info)
{
    struct holders *h = lock->holders;
    struct change_input change = {.time_ns = run_now_ns(h->l),
                                  .kind = CHANGE_RELEASE,
                                  .name = kv_bytes(lock->name, lock->name_len)};

    for (uint32_t i = 0; i < lock->tokens_count; i++) {
        if (!is_holder(info, lock->tokens[i])) {
            change.number = lock->tokens[i];
            change_log_add(h->log, &change);
        }
    }
    change.kind = CHANGE_GRANT;
    for (size_t i = 0; i < info->items_count; i++) {
        const struct kv_item *holder = &info->items[i];
        const struct kv_view label =
            holder->value.len > 0 ? holder->value : holder->key;

        if (!was_holder(lock, holder->rev)) {
            change.number = holder->rev;
            change.copy = copy_find(h, holder->value);
            change.text = kv_bytes(label.data, label.len);
            change_log_add(h->log, &change);
            h->has_grants = true;
        }
    }
}

static void lock_poll(struct followed *lock);

static void on_info(struct kv_client *client, const struct kv_result *info, void *ctx)
{
    struct followed *lock = ctx;
    struct holders *h = lock->holders;

    (void)client;
    lock->is_in_flight = false;
    if (info->error != 0) {
        return; /* holders_poll() tries again. */
    }
    differences_record(lock, info);
    lock->last_token = info->token;
    lock->tokens_count =
        (uint32_t)KV_MIN(info->items_count, (size_t)KV_LOCK_PERMITS_MAX);
    for (uint32_t i = 0; i < lock->tokens_count; i++) {
        lock->tokens[i] = info->items[i].rev;
    }
    /* A free lock stays followed while there is room, as its next grant may be
     * short. */
    if (lock->tokens_count == 0 && h->locks_count > HOLDERS_LOCKS_MAX / 8) {
        lock->name_len = 0;
        h->locks_count--;
    }
    lock_poll(lock);
}

static void lock_poll(struct followed *lock)
{
    const struct kv_request request =
        kv_lock_next(kv_mem(lock->name, lock->name_len), lock->last_token, WAIT_MS);

    if (lock->name_len > 0 && !lock->is_in_flight) {
        lock->is_in_flight =
            kv_start(lock->holders->client, request, on_info, lock) == 0;
    }
}

/* ---- the list ---- */

/* Returns false if the lock is new and there is no room for it. */
static bool lock_follow(struct holders *h, struct kv_bytes name)
{
    struct followed *unused = NULL;

    for (struct followed *lock = h->locks; lock < h->locks + HOLDERS_LOCKS_MAX;
         lock++) {
        if (lock->name_len == 0) {
            unused = lock;
        } else if (kv_bytes_equal(kv_bytes(lock->name, lock->name_len), name)) {
            return true;
        }
    }
    if (unused == NULL || name.len == 0 || name.len > sizeof unused->name) {
        return false;
    }
    *unused = (struct followed){.holders = h, .name_len = name.len};
    memcpy(unused->name, name.data, name.len);
    h->locks_count++;
    lock_poll(unused);
    return true;
}

/* Ends the time without a complete list. */
static void gap_end(struct holders *h)
{
    const int64_t now_ns = run_now_ns(h->l);

    if (h->has_overflowed) {
        change_log_gap(h->log, CHANGE_GAP_LOCKS, h->complete_ns, now_ns,
                       "too many locks were held at once");
    } else if (h->has_grants && now_ns - h->complete_ns > GAP_MS * NS_PER_MS) {
        change_log_gap(h->log, CHANGE_GAP_LOCKS, h->complete_ns, now_ns,
                       "the cluster did not list its locks");
    }
    h->has_overflowed = false;
    h->complete_ns = now_ns;
}

static void on_list(struct kv_client *client, const struct kv_result *list, void *ctx)
{
    struct holders *h = ctx;
    bool is_complete = !list->more;

    (void)client;
    h->is_listing = false;
    if (list->error != 0) {
        return;
    }
    for (size_t i = 0; i < list->items_count; i++) {
        if (!lock_follow(h,
                         kv_bytes(list->items[i].key.data, list->items[i].key.len))) {
            is_complete = false;
        }
    }
    if (is_complete) {
        gap_end(h);
    } else {
        h->has_overflowed = true;
    }
}

void holders_poll(struct holders *h)
{
    struct kv_request request = kv_lock_list(kv_str(""), kv_nil());
    const int64_t now_ns = run_now_ns(h->l);

    if (h->is_listing || now_ns - h->asked_ns < HOLDERS_LIST_MS * NS_PER_MS) {
        return;
    }
    request.limit = HOLDERS_LOCKS_MAX;
    request.deadline_ms = LIST_DEADLINE_MS;
    h->asked_ns = now_ns;
    h->is_listing = kv_start(h->client, request, on_list, h) == 0;
    for (uint32_t i = 0; i < HOLDERS_LOCKS_MAX; i++) {
        lock_poll(&h->locks[i]);
    }
}

/* ---- life ---- */

struct holders *holders_new(struct run_loop *l, struct kv_client *client,
                            struct change_log *log)
{
    struct holders *h = kv_mem_zalloc(sizeof *h);

    if (h != NULL) {
        h->l = l;
        h->client = client;
        h->log = log;
    }
    return h;
}

void holders_free(struct holders *h)
{
    if (h != NULL) {
        gap_end(h);
    }
    kv_mem_free(h);
}
