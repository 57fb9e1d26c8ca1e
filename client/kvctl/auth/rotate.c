/* client/kvctl/auth/rotate.c - `cert rotate`: replaces the CA without downtime.
 *
 *   step   ca.crt     signing CA   complete when
 *   1      old, new   old          ca-next.key exists (with --new: ca.key)
 *   2      old, new   new          the new CA has signed every subdirectory
 *   3      new        new
 *
 * The files alone determine the next step, so an interrupted run can be repeated. */
#include <errno.h>
#include <stdio.h>
#include <strings.h>
#include <unistd.h>

#include "client/kvctl/auth/cert.h"
#include "client/kvctl/core/cluster_find.h"
#include "client/kvctl/core/endpoints.h"
#include "common/util/parse.h"

#define NEXT_KEY "ca-next.key"

/* What a step requires of each node. Each value includes the preceding ones. */
enum need {
    NEED_KNOWN,
    NEED_SIGNED,
    NEED_NOBODY_OLD,
};

/* ---- the files ---- */

static int key_promote(struct cert *c)
{
    int status;

    if (!file_exists(c->ctl, c->dir, NEXT_KEY)) {
        return CTL_OK;
    }
    status = cert_key_retire(c, TLS_CA_KEY);
    if (status != CTL_OK) {
        return status;
    }
    if (rename(cert_path(c, NEXT_KEY), cert_path(c, TLS_CA_KEY)) != 0) {
        return ctl_fail(CTL_DATA, "cannot rename %s: %s", cert_path(c, NEXT_KEY),
                        strerror(errno));
    }
    return CTL_OK;
}

static int ca_add(struct cert *c)
{
    char why[TLS_WHY_BYTES];
    int status = cert_key_retire(c, NEXT_KEY);

    if (status != CTL_OK) {
        return status;
    }
    return cert_status(
        tls_make_authority(c->dir, NEXT_KEY, c->cluster, ctl_clock_ms(), why), why);
}

/* Reads the hash of the CA that signs once the rotation is complete. */
static int newest_read(struct cert *c, uint8_t out[TLS_HASH_BYTES])
{
    const char *key = TLS_CA_KEY;
    char why[TLS_WHY_BYTES];
    struct tls_signers signers;
    int status;

    if (file_exists(c->ctl, c->dir, NEXT_KEY)) {
        key = NEXT_KEY;
    }
    status = cert_status(tls_signers_read(c->dir, key, &signers, why), why);
    for (uint32_t i = 0; i < signers.count; i++) {
        if (signers.all[i].signs_own) {
            memcpy(out, signers.all[i].hash, TLS_HASH_BYTES);
        }
    }
    return status;
}

static bool is_signed(struct cert *c, const char *name, const uint8_t *hash)
{
    char why[TLS_WHY_BYTES];
    struct tls_cert_params o;

    return tls_cert_params_read(cert_path(c, name), &o, why) == 0 &&
           memcmp(o.signer, hash, TLS_HASH_BYTES) == 0;
}

/* Copies ca.crt to every subdirectory and context. If `hash` is not NULL, also reissues
 * the certificates that this CA has not signed. */
static int dirs_refresh(struct cert *c, const uint8_t *hash)
{
    int status = CTL_OK;

    for (const char *const *name = cert_dirs(c); status == CTL_OK && *name != NULL;
         name++) {
        if (hash != NULL && !is_signed(c, *name, hash)) {
            status = cert_reissue(c, *name);
        } else {
            status = file_copy(c->ctl, c->dir, cert_path(c, *name), "ca.crt");
        }
    }
    if (status != CTL_OK) {
        return status;
    }
    return cert_contexts_refresh(c);
}

/* ---- the nodes ---- */

/* Returns why the step is not yet safe for a node, or NULL. */
static const char *obstacle(struct cert *c, const struct node_view *v,
                            const uint8_t *hash, enum need need)
{
    uint32_t id = v->node->id, by_old = 0;
    bool knows = false, is_signed_by = false;

    if (!v->has_auth) {
        return ctl_text(c->ctl, "node %u did not report its CAs (%s)", id,
                        v->error != NULL ? v->error : kv_strerror(v->code));
    }
    for (size_t i = 0; i < v->auth.authorities_count; i++) {
        const struct kv_authority *a = &v->auth.authorities[i];

        if (memcmp(a->hash, hash, TLS_HASH_BYTES) == 0) {
            knows = true;
            is_signed_by = is_signed_by || a->signs_node;
        } else {
            by_old += a->connections;
        }
    }
    if (!knows) {
        return ctl_text(c->ctl,
                        "node %u does not trust the new CA yet; copy %s/ca.crt to it",
                        id, c->dir);
    }
    if (need >= NEED_SIGNED && !is_signed_by) {
        /* Step 2 has reissued only the certificates that have a subdirectory. */
        if (file_exists(c->ctl, c->dir, ctl_text(c->ctl, "node%u", id))) {
            return ctl_text(
                c->ctl, "node %u still has its old certificate; copy %s/node%u/* to it",
                id, c->dir, id);
        }
        return ctl_text(c->ctl,
                        "node %u still has its old certificate; issue a new one: "
                        "kvctl cert node %s %u %s",
                        id, c->typed, id, ctl_quoted(c->ctl, v->node->host));
    }
    if (need == NEED_NOBODY_OLD && by_old > 0) {
        return ctl_text(c->ctl,
                        "node %u still has %u connections with certificates of the old "
                        "CA; restart those clients with their new certificates",
                        id, by_old);
    }
    return NULL;
}

static int nodes_check(struct cert *c, const uint8_t *hash, int step)
{
    struct ctl *ctl = c->ctl;
    const struct kv_result *map;
    const char *found = NULL;
    struct status s;
    enum need last_need = step == 2 ? NEED_KNOWN : NEED_NOBODY_OLD;
    int status;

    if (ctl_has(ctl, CTL_OPT_CONTEXT)) {
        status = ctl_endpoints(ctl);
    } else {
        status = ctl_endpoints_as(ctl, cert_path(c, USER_ROOT));
    }
    if (status != CTL_OK) {
        return status;
    }
    status = cluster_find(ctl, FIND_QUIET, NULL);
    if (status != CTL_OK) {
        return status;
    }
    status = view_auth(ctl, &s, &map);
    if (status != CTL_OK) {
        return status;
    }
    /* Report the most basic problem first: a node that lacks files also causes the
     * problems that other nodes show. */
    for (enum need need = NEED_KNOWN; need <= last_need; need++) {
        for (size_t i = 0; found == NULL && i < s.map->nodes_count; i++) {
            found = obstacle(c, &s.views[i], hash, need);
        }
    }
    kv_result_free(map);
    if (found != NULL) {
        return ctl_fail(CTL_REFUSED,
                        "not ready for step %d: %s. Then: kvctl cert rotate %s", step,
                        found, c->typed);
    }
    return CTL_OK;
}

/* Nodes cannot know which CAs a client trusts, so the operator must confirm. */
static int clients_ask(struct cert *c)
{
    char line[32] = "";
    struct kv_bytes answer;

    if (ctl_has(c->ctl, CTL_OPT_YES)) {
        return CTL_OK;
    }
    if (isatty(STDIN_FILENO)) {
        (void)fprintf(
            stderr,
            "All nodes trust the new CA. Have all clients been restarted with the new "
            "ca.crt? Type yes to confirm: ");
    }
    if (fgets(line, sizeof line, stdin) == NULL) {
        line[0] = '\0';
    }
    answer = parse_trim(kv_bytes_str(line));
    if (answer.len != 3 || strncasecmp((const char *)answer.data, "yes", 3) != 0) {
        return ctl_fail(CTL_REFUSED,
                        "not ready for step 2: clients without the new %s/ca.crt could "
                        "not connect. When all have it: kvctl cert rotate %s --yes",
                        c->dir, c->typed);
    }
    return CTL_OK;
}

/* ---- the steps ---- */

static const char *rotate_command(const struct cert *c)
{
    return ctl_text(c->ctl, "kvctl cert rotate %s", c->typed);
}

/* After the whole directory was lost, there is nothing to renew from. */
static void rebuild_print(struct cert *c)
{
    cert_print(
        c, "Next, copy %s/ca.crt into each node's --tls directory, and run:", c->dir);
    cert_print(c, "  kvctl cert root %s", c->typed);
    cert_print(c, "  echo kvds://HOST:PORT,... > %s/root/url", c->typed);
    cert_print(
        c,
        "Once all clients have ca.crt, issue and copy a certificate for each node and "
        "user:");
    cert_print(c, "  kvctl cert node %s NODE HOST", c->typed);
    cert_print(c, "  kvctl cert user %s USER", c->typed);
}

static int step_trust(struct cert *c)
{
    bool is_new = ctl_has(c->ctl, CTL_OPT_NEW);
    int status = ca_add(c);

    if (status != CTL_OK) {
        return status;
    }
    cert_print(c, "step 1 of 3: %s/ca.crt contains the old CA and a new one", c->dir);
    if (is_new) {
        status = key_promote(c);
        /* Root's certificate may have expired, and the next step needs it. */
        if (status == CTL_OK && file_exists(c->ctl, c->dir, USER_ROOT)) {
            status = cert_reissue(c, USER_ROOT);
        }
    }
    if (status != CTL_OK) {
        return status;
    }
    status = dirs_refresh(c, NULL);
    if (status != CTL_OK) {
        return status;
    }
    if (cert_dirs(c)[0] == NULL) {
        rebuild_print(c);
    } else {
        cert_copies_print(c, "ca.crt");
    }
    cert_print(c,
               "Also give %s/ca.crt to each client, as its ?ca=FILE or in its context.",
               c->dir);
    cert_print(c, "A client whose URL has ?ca=HASH must switch to ?ca=FILE.");
    cert_print(c, "%s: %s",
               is_new ? "Root can log in again once the nodes have ca.crt. Then"
                      : "Then",
               rotate_command(c));
    return CTL_OK;
}

static int step_sign(struct cert *c, const uint8_t *hash)
{
    int status = nodes_check(c, hash, 2);

    if (status != CTL_OK) {
        return status;
    }
    status = clients_ask(c);
    if (status != CTL_OK) {
        return status;
    }
    status = key_promote(c);
    if (status != CTL_OK) {
        return status;
    }
    cert_print(c, "step 2 of 3: %s/ca.key is the new signing key; keep a copy of it",
               c->dir);
    status = dirs_refresh(c, hash);
    if (status != CTL_OK) {
        return status;
    }
    cert_copies_print(c, "*");
    cert_print(c, "Give each user who has a certificate their updated directory.");
    cert_print(c, "Then: %s", rotate_command(c));
    return CTL_OK;
}

static int step_drop(struct cert *c, const uint8_t *hash)
{
    char why[TLS_WHY_BYTES];
    int status = nodes_check(c, hash, 3);

    if (status != CTL_OK) {
        return status;
    }
    status = cert_status(tls_drop_other_cas(c->dir, why), why);
    if (status != CTL_OK) {
        return status;
    }
    status = dirs_refresh(c, NULL);
    if (status != CTL_OK) {
        return status;
    }
    cert_print(c, "step 3 of 3: %s/ca.crt contains only the new CA", c->dir);
    cert_copies_print(c, "ca.crt");
    cert_print(c, "Also give ca.crt to each client. That completes the rotation.");
    return CTL_OK;
}

static int all_at_once(struct cert *c)
{
    uint8_t hash[TLS_HASH_BYTES] = {0};
    char why[TLS_WHY_BYTES];
    int status = ca_add(c);

    if (status != CTL_OK) {
        return status;
    }
    status = key_promote(c);
    if (status != CTL_OK) {
        return status;
    }
    status = cert_status(tls_drop_other_cas(c->dir, why), why);
    if (status != CTL_OK) {
        return status;
    }
    status = newest_read(c, hash);
    if (status != CTL_OK) {
        return status;
    }
    cert_print(c, "%s/ca.key is the key of the new and only CA; keep a copy of it",
               c->dir);
    status = dirs_refresh(c, hash);
    if (status != CTL_OK) {
        return status;
    }
    cert_copies_print(c, "*");
    cert_print(
        c,
        "Nodes with the new files cannot connect to nodes with the old ones. Each "
        "client needs %s/ca.crt. Then review the users: %s",
        c->dir, ctl_advice(c->ctl, "kvctl user list"));
    return CTL_OK;
}

static int step_next(struct cert *c)
{
    struct ctl *ctl = c->ctl;
    uint8_t hash[TLS_HASH_BYTES] = {0};
    bool has_next_key = file_exists(ctl, c->dir, NEXT_KEY);
    bool are_signed = !has_next_key;
    bool has_ca_key = file_exists(ctl, c->dir, TLS_CA_KEY);
    int status;

    if (ctl_has(ctl, CTL_OPT_NOW)) {
        return all_at_once(c);
    }
    if (ctl_has(ctl, CTL_OPT_NEW) && has_ca_key) {
        return ctl_fail(
            CTL_USAGE,
            "--new is only for a lost ca.key, but %s/ca.key exists. Continue with: "
            "kvctl cert rotate %s",
            c->dir, c->typed);
    }
    if (ctl_has(ctl, CTL_OPT_NEW)) {
        return step_trust(c);
    }
    if (!has_ca_key && !has_next_key) {
        return cert_keyless(c);
    }
    status = newest_read(c, hash);
    if (status != CTL_OK) {
        return status;
    }
    for (const char *const *name = cert_dirs(c); *name != NULL; name++) {
        if (are_signed && !is_signed(c, *name, hash)) {
            are_signed = false;
        }
    }
    /* A single CA in ca.crt means that no rotation is in progress. */
    if (c->signers.count == 1) {
        return step_trust(c);
    }
    if (!are_signed) {
        return step_sign(c, hash);
    }
    return step_drop(c, hash);
}

int cert_rotate(struct ctl *ctl)
{
    struct cert c;
    int status = cert_begin(ctl, NULL, &c);

    if (status == CTL_OK) {
        status = step_next(&c);
    }
    return cert_end(&c, status);
}
