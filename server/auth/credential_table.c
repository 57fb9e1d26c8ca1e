/* server/auth/credential_table.c - records and lists recently used credentials. */
#include "server/auth/credential_table.h"

#include <stdio.h>
#include <stdlib.h>

#include "common/base/hash.h"

enum {
    EARLIEST_MAX = DIAG_CREDENTIALS_MAX / 2,
};

/* ---- recording ---- */

static bool is_live(const struct credential_entry *e, uint64_t now_ms)
{
    return e->use.user != NULL && credential_is_recent(&e->use, now_ms);
}

static bool is_same(const struct diag_credential *a, const struct diag_credential *b)
{
    return a->until_at_ms == b->until_at_ms && a->is_secret == b->is_secret &&
           strcmp(a->user, b->user) == 0 && strcmp(a->address, b->address) == 0;
}

static struct credential_entry *set_of(struct credential_table *t,
                                       const struct diag_credential *use)
{
    uint64_t hash = kv_hash64_seed(use->user, strlen(use->user), use->until_at_ms);

    hash = kv_hash64_seed(use->address, strlen(use->address), hash);
    return &t->entries[hash % CREDENTIAL_TABLE_SETS * CREDENTIAL_TABLE_WAYS];
}

/* Returns the entry that `use` may overwrite, or NULL if all are more urgent. */
static struct credential_entry *victim_of(struct credential_entry *set,
                                          const struct diag_credential *use)
{
    struct credential_entry *victim = NULL;
    uint64_t latest_ms = credential_warn_at_ms(use);

    for (struct credential_entry *e = set; e < set + CREDENTIAL_TABLE_WAYS; e++) {
        if (!is_live(e, use->seen_at_ms)) {
            return e;
        }
        if (credential_warn_at_ms(&e->use) >= latest_ms) {
            latest_ms = credential_warn_at_ms(&e->use);
            victim = e;
        }
    }
    return victim;
}

void credential_table_record(struct credential_table *t,
                             const struct diag_credential *use, uint64_t from_ms)
{
    struct credential_entry *set = set_of(t, use), *e;

    for (e = set; e < set + CREDENTIAL_TABLE_WAYS; e++) {
        if (e->use.user != NULL && is_same(&e->use, use)) {
            e->use.warn_ms = KV_MAX(e->use.warn_ms, use->warn_ms);
            e->use.first_at_ms = KV_MIN(e->use.first_at_ms, use->login_at_ms);
            e->use.login_at_ms = KV_MAX(e->use.login_at_ms, use->login_at_ms);
            e->use.seen_at_ms = use->seen_at_ms;
            e->use.is_connected |= use->is_connected;
            /* Certificates that expire with their CA differ only in their start. */
            e->from_ms = KV_MAX(e->from_ms, from_ms);
            return;
        }
    }
    e = victim_of(set, use);
    if (e == NULL) {
        return;
    }
    (void)snprintf(e->user, sizeof e->user, "%s", use->user);
    (void)snprintf(e->address, sizeof e->address, "%s", use->address);
    e->use = *use;
    e->use.user = e->user;
    e->use.address = e->address;
    e->use.first_at_ms = use->login_at_ms;
    e->from_ms = from_ms;
}

/* ---- listing ---- */

static int order_of(uint64_t a, uint64_t b)
{
    return (a > b) - (a < b);
}

static const struct diag_credential *use_at(const void *pointer)
{
    return *(struct diag_credential *const *)pointer;
}

static int by_user(const void *a, const void *b)
{
    return strcmp(use_at(a)->user, use_at(b)->user);
}

/* Those in their warning period come first, by expiry. The others follow by the start
 * of that period. */
static uint64_t rank_of(const struct diag_credential *c, uint64_t now_ms)
{
    if (credential_warn_at_ms(c) <= now_ms) {
        return c->until_at_ms / 2;
    }
    return UINT64_MAX / 2 + credential_warn_at_ms(c) / 2;
}

static int by_urgency(const void *a, const void *b, void *now_ms)
{
    return order_of(rank_of(use_at(a), *(uint64_t *)now_ms),
                    rank_of(use_at(b), *(uint64_t *)now_ms));
}

static int by_novelty(const void *a, const void *b)
{
    return order_of(use_at(b)->first_at_ms, use_at(a)->first_at_ms);
}

/* Frees the replaced entries, and returns the number of the others, which it moves to
 * the front. Only entries of one user are compared. */
static uint32_t replaced_remove(struct diag_credential **uses, uint32_t count,
                                uint64_t now_ms)
{
    bool is_replaced[CREDENTIAL_TABLE_ENTRIES] = {false};
    uint32_t kept = 0;

    qsort((void *)uses, count, sizeof *uses, by_user);
    for (uint32_t begin = 0, end = 0; begin < count; begin = end) {
        while (end < count && strcmp(uses[end]->user, uses[begin]->user) == 0) {
            end++;
        }
        for (uint32_t i = begin; i < end; i++) {
            for (uint32_t k = begin; k < end && !is_replaced[i]; k++) {
                is_replaced[i] = credential_is_replaced_by(uses[i], uses[k], now_ms);
            }
        }
    }
    for (uint32_t i = 0; i < count; i++) {
        if (is_replaced[i]) {
            *uses[i] = (struct diag_credential){0};
        } else {
            uses[kept++] = uses[i];
        }
    }
    return kept;
}

uint32_t credential_table_list(struct credential_table *t, uint64_t now_ms,
                               struct diag_credential *out)
{
    struct diag_credential *uses[CREDENTIAL_TABLE_ENTRIES];
    uint32_t count = 0, listed;

    for (uint32_t i = 0; i < CREDENTIAL_TABLE_ENTRIES; i++) {
        struct credential_entry *e = &t->entries[i];

        if (is_live(e, now_ms)) {
            uses[count++] = &e->use;
        } else if (e->use.user != NULL) {
            e->use = (struct diag_credential){0};
        }
    }
    count = replaced_remove(uses, count, now_ms);
    qsort_r((void *)uses, count, sizeof *uses, by_urgency, &now_ms);
    if (count > DIAG_CREDENTIALS_MAX) {
        qsort((void *)(uses + EARLIEST_MAX), count - EARLIEST_MAX, sizeof *uses,
              by_novelty);
    }
    listed = KV_MIN(count, (uint32_t)DIAG_CREDENTIALS_MAX);
    for (uint32_t i = 0; i < count; i++) {
        if (i < listed) {
            out[i] = *uses[i];
        }
        uses[i]->is_connected = false;
    }
    return listed;
}
