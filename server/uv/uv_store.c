/* server/uv/uv_store.c - the data directory, from suspicion to an open store. */
#include "server/uv/uv_store.h"

#include <stdio.h>
#include <string.h>

#include "common/base/err.h"
#include "server/admin/verdict.h"
#include "server/config/config.h"
#include "server/uv/uv_env.h"
#include "storage/store.h"
#include "storage/suspicion.h"

enum {
    EXIT_REPAIRABLE = 1, /* Of --verify. */
    /* A transaction that computes for so long has its file checked. */
    TRANSACTION_CPU_MS = 3000,
};

/* Returns the remedy for the store's error `text`, or "". The store puts its own
 * remedy, if it has one, after a semicolon. */
static const char *store_advice(int code, const char *text, uint32_t node,
                                char room[VERDICT_ADVICE_BYTES])
{
    switch (code) {
    case KV_EEXIST:
        return "stop that process, or give this node another --data-dir";
    case KV_EFORMAT:
        return "another version of kvd wrote it: run kvctl export with that version, "
               "then kvctl import into a new cluster";
    case KV_ELOST:
    case KV_EDAMAGED:
        return strchr(text, ';') != NULL ? ""
                                         : verdict_advice(VERDICT_LOST, node, room);
    default:
        return "";
    }
}

/* Checks what is suspected. Returns an exit status, or 0 to open the store, and sets
 * *out_is_damaged if its state is to be rebuilt. */
static int confirm(const struct uv_store *u, bool has_open_failed, bool *out_is_damaged)
{
    const char *dir = u->config->data_dir;
    const struct verify_finding *finding;
    char advice[VERDICT_ADVICE_BYTES];
    struct verify_report r;
    enum verdict v;

    if (!suspicion_confirm(dir, KV_GROUPS_MAX, has_open_failed, &r)) {
        return 0;
    }
    v = verdict_of(&r, &finding);
    if (v == VERDICT_REPLACE || (v == VERDICT_REBUILD && u->is_offline)) {
        fprintf(stderr, "%skvd: --data-dir: %s/%s; %s\n", u->prefix, dir, finding->text,
                verdict_advice(v, u->config->node.id, advice));
        return v == VERDICT_REPLACE ? UV_ENV_EXIT_REPLACE : UV_ENV_EXIT_DATA;
    }
    if (v == VERDICT_REBUILD) {
        uv_env_log(u->env, LOG_ERROR,
                   "damage=confirmed why=\"%s\" next=\"replace the disk\"",
                   finding->text);
        *out_is_damaged = true;
    } else if (v == VERDICT_UNKNOWN && !has_open_failed) {
        uv_env_log(u->env, LOG_WARN, "damage=not_checked why=\"%s\"", finding->text);
    } else if (v == VERDICT_SOUND && !has_open_failed) {
        uv_env_log(u->env, LOG_WARN,
                   "damage=not_confirmed why=\"the suspected file is sound\" "
                   "next=\"if this repeats, report it as a bug\"");
    }
    return 0;
}

/* Arguments and results as store_open(). */
static int store_try(struct store_options *o, bool state_is_damaged, struct store **out,
                     char *text, size_t text_bytes)
{
    if (state_is_damaged) {
        suspicion_tolerate_state(UV_ENV_EXIT_REPLACE,
                                 "replace the disk, and see docs/recovery.md");
    }
    return store_open(o, out, text, text_bytes);
}

int uv_store_open(const struct uv_store *u, struct store **out)
{
    struct store_options o = {
        .dir = u->config->data_dir,
        .map_bytes = u->config->map_bytes,
        .quota_bytes = u->config->quota_bytes,
        .journal_bytes = u->config->journal_bytes,
        .reserve_bytes = u->config->reserve_bytes,
        .groups_max = KV_GROUPS_MAX,
        .network_disk = u->config->network_disk,
        .discarded_dir = u->config->discarded_dir,
        .incarnation_seed = u->env->env.ops->random(&u->env->env),
    };
    char text[4 * CONFIG_ERROR_BYTES] = "cannot be opened"; /* Has the path in it. */
    char *rest = text;
    char *warning;
    char room[VERDICT_ADVICE_BYTES];
    bool is_damaged = false;
    /* The commands of a rescue take what they can read, also from a damaged file. */
    int status = u->is_offline ? 0 : confirm(u, false, &is_damaged);
    int rc;

    if (status != 0) {
        return status;
    }
    rc = store_try(&o, is_damaged, out, text, sizeof text);
    /* Damage also shows as an unknown format, or as a size that does not fit. */
    if (rc != 0 && rc != KV_EEXIST && rc != KV_EINVAL && rc != KV_ENOSPACE &&
        !is_damaged) {
        status = confirm(u, true, &is_damaged);
        if (status != 0) {
            return status;
        }
        if (is_damaged) {
            rc = store_try(&o, true, out, text, sizeof text);
        }
    }
    if (rc != 0) {
        const char *advice = store_advice(rc, text, u->config->node.id, room);

        fprintf(stderr, "%skvd: --data-dir: %s%s%s\n", u->prefix, text,
                advice[0] != 0 ? "; " : "", advice);
        return UV_ENV_EXIT_DATA;
    }
    while ((warning = strsep(&rest, "\n")) != NULL) {
        if (warning[0] != 0) {
            uv_env_log(u->env, LOG_WARN, "data_dir=odd why=\"%s\"", warning);
        }
    }
    return 0;
}

int uv_store_verify(const struct uv_store *u)
{
    static const int statuses[] = {
        [VERDICT_SOUND] = 0,
        [VERDICT_REPAIR] = EXIT_REPAIRABLE,
        [VERDICT_REBUILD] = EXIT_REPAIRABLE,
        [VERDICT_UNKNOWN] = UV_ENV_EXIT_DATA,
        [VERDICT_LOST] = UV_ENV_EXIT_DATA,
        [VERDICT_REPLACE] = UV_ENV_EXIT_REPLACE,
    };
    const struct verify_finding *finding;
    struct verify_report r;
    int rc = store_verify_all(u->config->data_dir, KV_GROUPS_MAX, &r);

    if (rc != 0) {
        fprintf(stderr, "kvd: --data-dir: %s %s\n", u->config->data_dir,
                rc == KV_EEXIST
                    ? "is in use by another process; stop the node first"
                    : "holds no data that this user can read; name the data "
                      "directory of a node");
        return UV_ENV_EXIT_DATA;
    }
    verdict_print(&r, r.node != 0 ? r.node : u->config->node.id, stdout);
    return statuses[verdict_of(&r, &finding)];
}

int uv_store_guard(const struct uv_store *u)
{
    const struct suspicion_guard guard = {
        .dir = u->config->data_dir,
        .prefix = u->prefix,
        .next = u->is_offline
                    ? "run kvd --verify on this --data-dir, and follow its advice"
                    : "restart this node: it checks the file, and rebuilds a "
                      "damaged state from other replicas",
        .exit_status = UV_ENV_EXIT_DATA,
    };

    suspicion_guard(&guard);
    return suspicion_watch_start(TRANSACTION_CPU_MS);
}
