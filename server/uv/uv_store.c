/* server/uv/uv_store.c - the data directory, from suspicion to an open store. */
#include "server/uv/uv_store.h"

#include <stdio.h>
#include <string.h>

#include "common/base/err.h"
#include "server/admin/verdict.h"
#include "server/recovery/rebuild.h"
#include "server/config/config.h"
#include "server/uv/uv_env.h"
#include "storage/store.h"
#include "storage/suspicion.h"

enum {
    EXIT_REPAIRABLE = 1, /* Of --verify. */
    /* A transaction that computes for so long has its file checked. */
    TRANSACTION_CPU_MS = 3000,
    TEXT_BYTES = 4 * CONFIG_ERROR_BYTES, /* Has the path in it. */
};

/* Returns the remedy for the store's error `text`, or "". The store puts its own
 * remedy, if it has one, after a semicolon. */
static const char *store_advice(int code, const char *text, uint32_t node,
                                char scratch[VERDICT_ADVICE_BYTES])
{
    switch (code) {
    case KV_EEXIST:
        return "stop that process, or give this node another --data-dir";
    case KV_EFORMAT:
        return "another version of kvd wrote it: run kvctl export with that version, "
               "then kvctl import into a new cluster";
    case KV_ELOST:
    case KV_EDAMAGED:
        if (strchr(text, ';') != NULL) {
            return "";
        }
        return verdict_advice(VERDICT_LOST, node, scratch);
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
    /* A start decides that in damaged_open(). */
    r.has_only_copy = u->is_offline && rebuild_lacks_replica(dir, &r);
    v = verdict_of(&r, &finding);
    if (v == VERDICT_REPLACE || v == VERDICT_RESTORE || v == VERDICT_UNREADABLE ||
        (v == VERDICT_REBUILD && u->is_offline)) {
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

/* As store_open(), for a state whose damage is confirmed. Sets `out_advice` if a
 * restart cannot help after a failure. */
static int damaged_open(const struct uv_store *u, struct store_options o,
                        struct store **out, char text[TEXT_BYTES],
                        char out_advice[REBUILD_ADVICE_BYTES])
{
    enum rebuild_start start = REBUILD_START_KEEP;
    struct store *s = NULL;
    int rc;

    if (u->config->keep_damaged_state) {
        (void)snprintf(out_advice, REBUILD_ADVICE_BYTES,
                       "the file is unusable; remove --keep-damaged-state, and if no "
                       "other replica can supply the state, restore a backup");
    } else {
        o.state_is_damaged = true;
        rc = store_open(&o, &s, text, TEXT_BYTES);
        if (rc != 0) {
            return rc;
        }
        start =
            rebuild_start_check(s, u->env->env.ops->wall_ms(&u->env->env), out_advice);
        if (start == REBUILD_START_RUN) {
            *out = s;
            return 0;
        }
        s->ops->close(s);
    }
    if (start == REBUILD_START_STOP) {
        (void)snprintf(text, TEXT_BYTES, "%s", o.dir);
        return KV_EDAMAGED;
    }
    uv_env_log(u->env, LOG_ERROR, "state=damaged rebuild=no next=\"%s\"", out_advice);
    suspicion_tolerate_state(UV_ENV_EXIT_REPLACE,
                             "restore a backup on another disk (docs/recovery.md)");
    o.state_is_damaged = false;
    return store_open(&o, out, text, TEXT_BYTES);
}

/* Prints why the store cannot be opened, and returns the exit status. */
static int failure_print(const struct uv_store *u, int rc, const char *text,
                         const char *final_advice)
{
    char scratch[VERDICT_ADVICE_BYTES];
    const char *advice;

    if (final_advice[0] != 0 &&
        (rc == KV_EDAMAGED || rc == KV_ELOST || rc == KV_EFORMAT)) {
        fprintf(stderr, "%skvd: --data-dir: %s: %s\n", u->prefix, text, final_advice);
        return UV_ENV_EXIT_REPLACE;
    }
    advice = store_advice(rc, text, u->config->node.id, scratch);
    fprintf(stderr, "%skvd: --data-dir: %s%s%s\n", u->prefix, text,
            advice[0] != 0 ? "; " : "", advice);
    return UV_ENV_EXIT_DATA;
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
        .state_may_be_old = u->config->keep_damaged_state,
        .incarnation_seed = u->env->env.ops->random(&u->env->env),
    };
    char text[TEXT_BYTES] = "cannot be opened";
    char final_advice[REBUILD_ADVICE_BYTES] = "";
    char *rest = text;
    char *warning;
    bool is_damaged = false;
    int status;
    int rc = KV_EDAMAGED;

    /* The commands of a rescue take what they can read, also from a damaged file. */
    if (!u->is_offline) {
        status = confirm(u, false, &is_damaged);
        if (status != 0) {
            return status;
        }
    }
    if (!is_damaged) {
        rc = store_open(&o, out, text, sizeof text);
    }
    /* Damage also shows as an unknown format, or as a size that does not fit. */
    if (rc != 0 && rc != KV_EEXIST && rc != KV_EINVAL && rc != KV_ENOSPACE &&
        !is_damaged) {
        status = confirm(u, true, &is_damaged);
        if (status != 0) {
            return status;
        }
    }
    if (is_damaged) {
        rc = damaged_open(u, o, out, text, final_advice);
    }
    if (rc != 0) {
        return failure_print(u, rc, text, final_advice);
    }
    /* After a success, `text` holds the store's warnings, one per line. */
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
        [VERDICT_RESTORE] = UV_ENV_EXIT_REPLACE,
        [VERDICT_LOST] = UV_ENV_EXIT_DATA,
        [VERDICT_UNREADABLE] = UV_ENV_EXIT_DATA,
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
    r.has_only_copy = rebuild_lacks_replica(u->config->data_dir, &r);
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
