/* server/auth/password.c - throttling, result cache and job queue for password checks.
 *
 * The cache key is a hash of a per-process random pepper, the user name, the row's
 * secrets and the password. An entry therefore becomes unreachable when the secrets
 * change, and contains no plaintext. */
#include "server/auth/password.h"

#include <arpa/inet.h>

#include "common/base/err.h"
#include "common/base/hash.h"
#include "common/tls/secret.h"

enum {
    RIGHT_COUNT = 4096,
    WRONG_COUNT = 256, /* Separate, so that guesses cannot evict correct passwords. */
    TALLY_COUNT = 8192,
    TALLY_WAYS = 4,
};

struct verdict {
    uint8_t key[SECRET_HASH_BYTES];
    uint8_t secret_index;
};

struct tally {
    uint64_t of;
    uint64_t begin_ms;
    uint32_t count;
};

struct waiting {
    uint8_t key[SECRET_HASH_BYTES];
    uint64_t origin;
    struct disk_hash hash;
};

struct passwords {
    struct node *node;
    uint64_t pepper[4];
    struct disk_job job; /* For queue[first]. */
    uint32_t first, count;
    struct waiting queue[PASSWORD_JOBS_MAX];
    struct verdict right[RIGHT_COUNT], wrong[WRONG_COUNT];
    struct tally tallies[TALLY_COUNT];
};

int passwords_new(struct node *n, struct passwords **out)
{
    struct passwords *ps = kv_mem_zalloc(sizeof *ps);

    if (ps == NULL) {
        return KV_ENOMEM;
    }
    ps->node = n;
    for (size_t i = 0; i < KV_ARRAY_COUNT(ps->pepper); i++) {
        ps->pepper[i] = n->env->ops->random(n->env);
    }
    *out = ps;
    return 0;
}

void passwords_free(struct passwords *ps)
{
    if (ps != NULL) {
        secret_wipe(ps->queue, sizeof ps->queue);
        kv_mem_free(ps);
    }
}

/* ---- throttling ---- */

static uint64_t origin_of(const struct passwords *ps, const char *address)
{
    uint8_t six[16];

    /* One IPv6 host can use a whole /64 network, so only that prefix counts. */
    if (inet_pton(AF_INET6, address, six) == 1) {
        return kv_hash64_seed(six, 8, ps->pepper[0]);
    }
    return kv_hash64_seed(address, strlen(address), ps->pepper[0]);
}

/* Returns the count of `of` in its current minute, after incrementing it if `adds`. A
 * new counter evicts the lowest in its set. */
static uint32_t tally(struct passwords *ps, uint64_t of, bool adds)
{
    struct tally *ways = &ps->tallies[of % (TALLY_COUNT / TALLY_WAYS) * TALLY_WAYS];
    struct tally *lowest = ways;

    for (struct tally *t = ways; t < ways + TALLY_WAYS; t++) {
        if (ps->node->now_ms - t->begin_ms >= PASSWORD_MINUTE_MS) {
            t->count = 0;
        }
        if (t->of == of && t->count > 0) {
            if (adds) {
                t->count++;
            }
            return t->count;
        }
        if (t->count < lowest->count) {
            lowest = t;
        }
    }
    if (!adds) {
        return 0;
    }
    *lowest = (struct tally){of, ps->node->now_ms, 1};
    return 1;
}

/* ---- result cache ---- */

static void key_of(const struct passwords *ps, const struct password_attempt *t,
                   uint8_t key[SECRET_HASH_BYTES])
{
    struct kv_bytes so_far = kv_bytes(key, SECRET_HASH_BYTES);

    secret_hash(kv_bytes(ps->pepper, sizeof ps->pepper), t->user, key);
    for (uint32_t i = 0; i < t->row->secrets_count; i++) {
        secret_hash(so_far, kv_bytes(t->row->secrets[i].hash, USER_HASH_BYTES), key);
    }
    secret_hash(so_far, t->password, key);
}

static struct verdict *verdict_at(struct passwords *ps, const uint8_t *key,
                                  bool is_right)
{
    if (is_right) {
        return &ps->right[kv_get_u32le(key) % RIGHT_COUNT];
    }
    return &ps->wrong[kv_get_u32le(key) % WRONG_COUNT];
}

/* ---- job queue ---- */

static void job_begin(struct passwords *ps)
{
    ps->job =
        (struct disk_job){.kind = DISK_HASH, .u.hash = &ps->queue[ps->first].hash};
    disk_submit(ps->node->disk, &ps->job);
}

static enum password_verdict queue_join(struct passwords *ps,
                                        const struct password_attempt *t,
                                        const uint8_t *key, uint64_t origin)
{
    uint32_t of_origin = 0;
    struct waiting *w;

    for (uint32_t i = 0; i < ps->count; i++) {
        w = &ps->queue[(ps->first + i) % PASSWORD_JOBS_MAX];
        if (secret_equal(w->key, key)) {
            return PASSWORD_LATER;
        }
        if (w->origin == origin) {
            of_origin++;
        }
    }
    if (ps->count == PASSWORD_JOBS_MAX || of_origin >= PASSWORD_JOBS_OF_ADDRESS_MAX) {
        return PASSWORD_BUSY;
    }
    w = &ps->queue[(ps->first + ps->count++) % PASSWORD_JOBS_MAX];
    *w = (struct waiting){
        .origin = origin,
        .hash = {.len = t->password.len, .count = t->row->secrets_count}};
    memcpy(w->key, key, sizeof w->key);
    memcpy(w->hash.password, t->password.data, t->password.len);
    memcpy(w->hash.secrets, t->row->secrets, sizeof w->hash.secrets);
    if (ps->count == 1) {
        job_begin(ps);
    }
    return PASSWORD_LATER;
}

void passwords_on_job(struct passwords *ps, struct disk_job *job)
{
    struct waiting *w = &ps->queue[ps->first];
    struct verdict *v = verdict_at(ps, w->key, w->hash.is_right);

    KV_ASSERT(job == &ps->job && ps->count > 0);
    if (w->hash.is_done) {
        memcpy(v->key, w->key, sizeof v->key);
        v->secret_index = w->hash.place;
    }
    secret_wipe(w, sizeof *w);
    ps->first = (ps->first + 1) % PASSWORD_JOBS_MAX;
    if (--ps->count > 0) {
        job_begin(ps);
    }
}

enum password_verdict password_check(struct passwords *ps,
                                     const struct password_attempt *t,
                                     uint32_t *out_index)
{
    uint64_t origin = origin_of(ps, t->address);
    uint64_t of_user = kv_hash64_seed(t->user.data, t->user.len, origin);
    uint8_t key[SECRET_HASH_BYTES];
    const struct verdict *v;

    KV_ASSERT(t->password.len > 0 && t->password.len <= USER_SECRET_BYTES_MAX);
    if (tally(ps, origin, false) >= PASSWORD_WRONG_MAX ||
        tally(ps, of_user, false) >= PASSWORD_WRONG_OF_USER_MAX) {
        return PASSWORD_TOO_OFTEN;
    }
    key_of(ps, t, key);
    v = verdict_at(ps, key, true);
    if (secret_equal(v->key, key)) {
        *out_index = v->secret_index;
        return PASSWORD_RIGHT;
    }
    if (secret_equal(verdict_at(ps, key, false)->key, key)) {
        (void)tally(ps, origin, true);
        (void)tally(ps, of_user, true);
        return PASSWORD_WRONG;
    }
    return queue_join(ps, t, key, origin);
}
