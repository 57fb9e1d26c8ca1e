/* rpc/admin/health_expiry.c - health checks of what runs out with time or use: the
 * credentials of clients, and resources such as group ids. */
#include "rpc/admin/credentials.h"
#include "rpc/admin/health_internal.h"
#include "rpc/user.h"

/* ---- credentials ---- */

/* The uses of one credential, from all addresses and on all nodes. */
struct warning {
    const struct diag_credential *credential; /* Its latest use. */
    const struct diag *diag;
    bool has_other_addresses;
};

/* The warnings with the earliest expiry, in order. One more than are shown in full, so
 * that a single further one needs no summary. */
struct warnings {
    struct warning first[HEALTH_EACH_MAX + 1];
    uint32_t count;
    bool has_more;
};

static void warning_add(struct warnings *all, struct warning w)
{
    const struct diag_credential *c = w.credential;
    const uint32_t most = KV_ARRAY_COUNT(all->first);
    uint32_t at = 0;

    for (; at < all->count && all->first[at].credential->until_at_ms <= c->until_at_ms;
         at++) {
        struct warning *known = &all->first[at];

        if (known->credential->until_at_ms == c->until_at_ms &&
            known->credential->is_secret == c->is_secret &&
            strcmp(known->credential->user, c->user) == 0) {
            known->has_other_addresses |=
                strcmp(known->credential->address, c->address) != 0;
            if (c->is_connected || (!known->credential->is_connected &&
                                    c->seen_at_ms > known->credential->seen_at_ms)) {
                known->credential = c;
            }
            return;
        }
    }
    all->has_more |= all->count == most;
    if (at < most) {
        all->count = KV_MIN(all->count + 1, most);
        memmove(all->first + at + 1, all->first + at,
                (all->count - 1 - at) * sizeof *all->first);
        all->first[at] = w;
    }
}

static const char *renewal_of(struct checker *j, const struct warning *w)
{
    const struct diag_credential *c = w->credential;
    const char *dir = health_cert_dir(w->diag);
    /* The command may be pasted into a shell. */
    bool is_word = user_name_is_valid(kv_bytes_str(c->user)) && c->user[0] != '-';
    const char *user = is_word ? c->user : "USER";

    if (c->is_secret) {
        return health_text(j,
                           "give the client the user's newest secret, or issue one: "
                           "kvctl user secret %s",
                           user);
    }
    if (c->is_issuer_first) {
        return "put the renewed CA certificate into the client's tls.crt, or into "
               "ca.crt if it is the root";
    }
    if (strcmp(c->user, USER_ROOT) == 0) {
        return health_text(j, "kvctl cert root %s", dir);
    }
    return health_text(j, "kvctl cert user %s %s, and copy the files to the client",
                       dir, user);
}

static const char *remedy_of(struct checker *j, const struct warning *w)
{
    if (w->credential->user[0] == '\0') {
        return "run kvctl check as an administrator to see the user";
    }
    /* An open connection keeps its credential, and is closed when that expires. */
    return health_text(j, "%s%s", renewal_of(j, w),
                       w->credential->is_connected ? "; then reconnect the client"
                                                   : "");
}

static const char *subject_of(struct checker *j, const struct diag_credential *c)
{
    const char *holder = "a client";

    if (strcmp(c->user, USER_ROOT) == 0) {
        holder = USER_ROOT;
    } else if (c->user[0] != '\0') {
        holder = health_text(j, "user %s", c->user);
    }
    if (c->is_issuer_first) {
        return health_text(j, "a CA in the certificate chain of %s", holder);
    }
    return health_text(j, "the %s of %s", c->is_secret ? "secret" : "certificate",
                       holder);
}

static void warning_report(struct checker *j, const struct warning *w, const char *more)
{
    const struct diag_credential *c = w->credential;
    uint64_t now_ms = j->r->wall_at_ms;
    const char *when = "has expired", *use = "connected", *from = "";

    if (c->until_at_ms > now_ms) {
        when = health_text(j, "expires in %s", health_span(j, c->until_at_ms - now_ms));
    }
    if (!c->is_connected) {
        use = health_text(j, "last used %s ago",
                          health_span(j, now_ms - KV_MIN(c->seen_at_ms, now_ms)));
    }
    if (c->address[0] != '\0') {
        from = health_text(j, " from %s%s", c->address,
                           w->has_other_addresses ? " and other addresses" : "");
    }
    /* Even an expired one is no `bad`: the cluster and its data are not at risk. */
    health_add(j, (struct topic){HEALTH_WARN, "client-credential", 0}, remedy_of(j, w),
               "%s %s (%s%s)%s", subject_of(j, c), when, use, from, more);
}

static void of_credentials(struct checker *j)
{
    const struct diag_report *r = j->r;
    struct warnings all = {0};

    for (const struct diag_node *n = r->nodes; n < r->nodes + r->nodes_count; n++) {
        for (uint32_t i = 0; i < n->diag.credentials_count; i++) {
            const struct diag_credential *c = &n->diag.credentials[i];

            if (credential_warn_at_ms(c) <= r->wall_at_ms &&
                !credentials_replace(r, c)) {
                warning_add(&all, (struct warning){.credential = c, .diag = &n->diag});
            }
        }
    }
    for (uint32_t i = 0; i < all.count; i++) {
        bool hides_more = all.has_more && i + 1 == all.count;

        warning_report(j, &all.first[i], hides_more ? "; more expire after it" : "");
    }
}

/* ---- resources ---- */

#define NEW_CLUSTER "restore a backup into a new cluster: kvctl help restore"
#define FEWER_USERS "remove unused users, and move common permissions into roles"

static const struct resource_text {
    const char *name, *noun, *effect, *command;
    bool is_per_node;
} resource_texts[] = {
    {"group_ids", "group ids", "no group can be added",
     "add and remove groups less often, or " NEW_CLUSTER, false},
    {"node_ids", "node ids", "a new node needs an explicit id",
     "give new nodes lower ids that were never used", false},
    {"replica_ids", "replica ids", "no node can be added or replaced", NEW_CLUSTER,
     false},
    {"users", "users", "no user can be added", FEWER_USERS, false},
    {"user_bytes", "bytes for users", "no user or permission can be added", FEWER_USERS,
     false},
    {"lock_bytes", "bytes for the locks of a group", "new acquires get BUSY",
     "release locks that are not needed (kvctl locks), or raise --memory-bytes", false},
    {"starts", "start numbers", "other nodes take a restart for a rollback",
     "find out why it restarts so often; replace its data directory: kvctl node "
     "replace",
     true},
};

/* A later version may report resources that this one does not know. */
static struct resource_text resource_text_of(const char *name)
{
    for (size_t i = 0; i < KV_ARRAY_COUNT(resource_texts); i++) {
        if (strcmp(resource_texts[i].name, name) == 0) {
            return resource_texts[i];
        }
    }
    return (struct resource_text){name, name, "a limit is reached",
                                  "run kvctl check with the nodes' version of kvctl",
                                  true};
}

static bool is_low(const struct diag_resource *resource)
{
    return resource->left < resource->warn_left;
}

/* Returns true if a node before `n` has reported that the resource is low. */
static bool is_reported(const struct diag_report *r, const struct diag_node *n,
                        const char *name)
{
    for (const struct diag_node *before = r->nodes; before < n; before++) {
        for (uint32_t i = 0; i < before->diag.resources_count; i++) {
            const struct diag_resource *resource = &before->diag.resources[i];

            if (is_low(resource) && strcmp(resource->name, name) == 0) {
                return true;
            }
        }
    }
    return false;
}

static void of_resources(struct checker *j, const struct diag_node *n)
{
    for (uint32_t i = 0; i < n->diag.resources_count; i++) {
        const struct diag_resource *resource = &n->diag.resources[i];
        struct resource_text text = resource_text_of(resource->name);
        struct topic t = {HEALTH_WARN, "running-out", 0};
        const char *owner = "the cluster";

        if (!is_low(resource) ||
            (!text.is_per_node && is_reported(j->r, n, resource->name))) {
            continue;
        }
        if (text.is_per_node) {
            t.node = n->id;
            owner = health_text(j, "node %" PRIu64, n->id);
        }
        health_add(j, t, text.command,
                   "%s is running out of %s (%" PRIu64 " left); then %s", owner,
                   text.noun, resource->left, text.effect);
    }
}

void health_of_expiry(struct checker *j)
{
    of_credentials(j);
    for (uint32_t i = 0; i < j->r->nodes_count; i++) {
        of_resources(j, &j->r->nodes[i]);
    }
}
