/* tests/sim/auth_sim.c - simulated authentication modes, certificates and hashing. */
#include "tests/sim/auth_sim.h"

#include <inttypes.h>

#include "tests/sim/kinds.h"
#include "common/tls/secret.h"

enum {
    AUTH_SIM_RENEW_MS = 3000, /* Longest delay before a revoked node renews. */
    AUTH_SIM_AUDIT_BYTES = 16 * 1024,
    AUTH_SIM_SEAL_MS = 4000,
};

void auth_sim_init(struct sim *s)
{
    static const uint32_t required[] = {0, 2, 4, 4};

    if ((s->swarm.kinds & 1u << KINDS_principals) != 0) {
        s->locked_of_4 = required[prng_below(&s->auth_prng, KV_ARRAY_COUNT(required))];
        tables_init(s);
    }
}

void auth_sim_config(struct sim *s, struct node_config *c)
{
    if (s->tables != NULL) {
        c->is_insecure = prng_below(&s->auth_prng, 4) >= s->locked_of_4;
        c->auth = c->is_insecure ? RPC_AUTH_OPTIONAL : RPC_AUTH_REQUIRED;
        c->audit_file_bytes = AUTH_SIM_AUDIT_BYTES;
        c->audit_seal_ms = AUTH_SIM_SEAL_MS;
    }
}

/* ---- connections ---- */

struct env_from auth_sim_certificate(uint32_t name, uint64_t made)
{
    struct env_from from = {
        .address = "10.0.0.1",
        .is_tls = true,
        .name = {.cluster = "sim", .from_ms = made, .until_ms = INT64_MAX}};

    if (name < TABLES_USERS) {
        from.name.kind = TLS_USER;
        snprintf(from.name.user, sizeof from.name.user, "%s", tables_name(name));
    } else {
        from.name.kind = name == TABLES_ROOT ? TLS_ROOT : TLS_NODE;
        from.name.node = name - TABLES_ROOT;
    }
    return from;
}

struct env_from auth_sim_ordinary(struct sim *s, uint32_t node)
{
    const struct node *n = s->nodes[node].node;

    if (n != NULL && n->config.auth == RPC_AUTH_OPTIONAL &&
        prng_below(&s->auth_prng, 2) == 0) {
        return (struct env_from){.address = "10.0.0.2"};
    }
    return auth_sim_certificate(TABLES_ROOT, AUTH_SIM_NEVER_CUT);
}

const struct env_from *auth_sim_link(struct sim *s, struct sim_link *l,
                                     struct env_from *room)
{
    struct sim_node *peer = &s->nodes[net_far_node(s, l)];

    if (s->tables == NULL || l->is_plain) {
        return NULL;
    }
    if (s->healed || s->now_us >= peer->renews_us) {
        peer->certificate = peer->cut;
    }
    l->certificate = peer->certificate;
    *room = auth_sim_certificate(TABLES_ROOT + peer->id, l->certificate);
    return room;
}

/* ---- revoked nodes ---- */

void auth_sim_cut(struct sim *s, uint32_t node, uint64_t revoked_at)
{
    s->nodes[node].cut = revoked_at;
    s->nodes[node].renews_us =
        s->now_us + 1000 * prng_below(&s->auth_prng, AUTH_SIM_RENEW_MS);
    s->counts.users_nodes_cut++;
}

void auth_sim_frames(struct sim *s, const struct sim_link *l, struct kv_bytes frames)
{
    uint32_t to = net_far_node(s, l);
    uint64_t rev;

    if (l->awaits_tls) {
        judge_fail(&s->judge, JUDGE_CUT,
                   "node %u sends to node %u through a tunnel without TLS", l->owner,
                   to);
    }
    /* Byte 5 is the kind (rpc/peer/peer.h). HELLO is allowed: it explains a
     * rejection. */
    if (s->tables == NULL || s->is_rescued || frames.data[5] == PEER_HELLO ||
        l->certificate == s->nodes[to].cut) {
        return;
    }
    rev = tables_floor(s, l->owner, s->now_us).had;
    if (l->certificate < tables_cut(s, rev, TABLES_ROOT + to)) {
        judge_fail(&s->judge, JUDGE_CUT,
                   "node %u sends to node %u, whose certificate its user table %" PRIu64
                   " revokes",
                   l->owner, to, rev);
    }
}

/* ---- passwords ---- */

void auth_sim_hash(struct disk_job *job)
{
    struct disk_hash *h = job->u.hash;

    for (uint8_t i = 0; i < h->count && !h->is_right; i++) {
        const struct user_secret *secret = &h->secrets[i];
        uint8_t hash[SECRET_HASH_BYTES];

        secret_hash(kv_bytes(secret->salt, sizeof secret->salt),
                    kv_bytes(h->password, h->len), hash);
        h->is_right =
            secret->kind == USER_SECRET_PASSWORD && secret_equal(hash, secret->hash);
        h->place = i;
    }
    h->is_done = true;
    job->result = 0;
}
