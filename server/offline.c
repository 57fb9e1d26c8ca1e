/* server/offline.c - kvd's commands for the data directory of a stopped node. */
#include "server/offline.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/base/arena.h"
#include "common/base/err.h"
#include "common/util/parse.h"
#include "server/admin/log_dump.h"
#include "server/cluster/bootstrap.h"
#include "server/recovery/rescue.h"
#include "server/recovery/rescue_report.h"
#include "server/recovery/rollback_detect.h"
#include "server/recovery/standalone.h"
#include "server/main_internal.h"
#include "storage/store.h"

/* Opens the data directory of a stopped node. 0 or an exit status. */
static int kvd_store_open_old(struct kvd *k)
{
    char log[sizeof k->config.data_dir + sizeof "/log"];

    snprintf(log, sizeof log, "%s/log", k->config.data_dir);
    if (access(log, F_OK) != 0) { /* Opening the store would make a new one. */
        fprintf(stderr, "kvd: --data-dir: %s: %s; name the data directory of a node\n",
                log, strerror(errno));
        return UV_ENV_EXIT_DATA;
    }
    return uv_store_open(&k->opener, &k->store);
}

int offline_report(struct kvd *k)
{
    int status = kvd_store_open_old(k);
    struct buf b;
    int rc;

    if (status != 0) {
        return status;
    }
    buf_init(&b, REPORT_BYTES_MAX);
    rc = rescue_report_print(k->store, &b);
    if (rc != 0) {
        fprintf(stderr, "kvd: %s: %s\n", k->config.data_dir,
                rc == KV_ENOTFOUND ? "this node has never been part of a cluster"
                                   : kv_err_text(rc));
        status = UV_ENV_EXIT_DATA;
    } else if (fwrite(b.data, 1, b.len, stdout) != b.len || fflush(stdout) != 0) {
        fprintf(stderr, "kvd: the report cannot be written: %s\n", strerror(errno));
        status = UV_ENV_EXIT_DATA;
    }
    buf_close(&b);
    return status;
}

/* Reads a plan's file. False: it was said why not. */
static bool plan_read(const char *path, struct rescue_order *out)
{
    FILE *file = fopen(path, "re");
    uint8_t block[4096];
    struct buf b;
    size_t len;
    const char *fault;
    int rc;

    if (file == NULL) {
        fprintf(stderr, "kvd: --rescue %s: %s\n", path, strerror(errno));
        return false;
    }
    buf_init(&b, 2 * REPORT_BYTES_MAX);
    while ((len = fread(block, 1, sizeof block, file)) > 0) {
        buf_append(&b, block, len);
    }
    (void)fclose(file);
    rc = b.error != 0 ? b.error : rescue_order_read(buf_bytes(&b), out);
    fault = rc == 0 ? NULL : parse_text_fault(buf_bytes(&b));
    buf_close(&b);
    if (fault != NULL) {
        fprintf(stderr, "kvd: --rescue %s: %s\n", path, fault);
    } else if (rc != 0) {
        fprintf(
            stderr,
            "kvd: --rescue %s: %s; create the plan with this version's kvctl rescue "
            "plan\n",
            path,
            rc == KV_EPROTO ? "the plan is incomplete or invalid" : kv_err_text(rc));
    }
    return rc == 0;
}

int offline_rescue(struct kvd *k)
{
    struct rescue_order *plan = kv_mem_zalloc(sizeof *plan);
    char text[RESCUE_TEXT_BYTES];
    int status = UV_ENV_EXIT_DATA;
    int rc;

    if (plan == NULL) {
        fprintf(stderr, "%skvd: out of memory\n", k->opener.prefix);
    } else if (!plan_read(k->config.plan, plan)) {
        status = EXIT_USAGE;
    } else {
        status = kvd_store_open_old(k);
    }
    if (status == 0) {
        rc = rescue_apply(k->store, plan, k->env.env.ops->wall_ms(&k->env.env), text);
        fprintf(stderr, "kvd: %s%s\n", rc == KV_EINVAL ? "refused: " : "",
                rc == 0 || rc == KV_EINVAL ? text : kv_err_text(rc));
        status = rc == 0 ? 0 : UV_ENV_EXIT_DATA;
    }
    kv_mem_free(plan);
    return status;
}

int offline_declare(struct kvd *k, enum config_action action)
{
    const char *dir = k->config.data_dir;
    struct store_identity before = {0};
    uint64_t id = 0, ticket = k->env.env.ops->random(&k->env.env);
    int rc = kvd_store_open_old(k);

    if (rc != 0) {
        return rc;
    }
    (void)k->store->ops->identity_load(k->store, &before);
    rc = action == CONFIG_CLONE
             ? bootstrap_clone(k->store, k->config.clone, ticket, &id)
         : action == CONFIG_TRUSTED ? rollback_detect_trust(k->store)
                                    : rollback_detect_declare(k->store, ticket);
    if (rc != 0) {
        fprintf(stderr, "kvd: %s: %s\n", dir,
                rc == KV_ENOTFOUND ? "this node has never been part of a cluster"
                                   : kv_err_text(rc));
        return UV_ENV_EXIT_DATA;
    }
    if (action == CONFIG_TRUSTED) {
        fprintf(
            stderr,
            "kvd: %s is trusted in its present state; start the node with its usual "
            "flags\n",
            dir);
        return 0;
    }
    if (action == CONFIG_CLONE && before.cluster == id) {
        fprintf(
            stderr,
            "kvd: %s already belongs to the clone %s; a further clone needs another "
            "name\n",
            dir, k->config.clone);
    } else if (action == CONFIG_CLONE) {
        fprintf(stderr,
                "kvd: %s now belongs to cluster %016llx; run --clone %s on all other "
                "copies before you start any\n",
                dir, (unsigned long long)id, k->config.clone);
    } else {
        fprintf(stderr,
                "kvd: %s is declared restored; do the same on all other restored nodes "
                "before you start any\n",
                dir);
    }
    return 0;
}

int offline_standalone(struct kvd *k)
{
    int rc = kvd_store_open_old(k);

    if (rc != 0) {
        return rc;
    }
    rc = standalone_confirm(k->store);
    if (rc != 0) {
        fprintf(stderr, "kvd: %s: %s\n", k->config.data_dir, kv_err_text(rc));
        return UV_ENV_EXIT_DATA;
    }
    fprintf(stderr,
            "kvd: %s is confirmed as a separate cluster; keep the other cluster's "
            "clients away from its address\n",
            k->config.data_dir);
    return 0;
}

int offline_dump_log(const struct config *c)
{
    static const int statuses[] = {
        [LOG_DUMP_DONE] = 0,
        [LOG_DUMP_PARTIAL] = EXIT_PARTIAL,
        [LOG_DUMP_NO_GROUP] = EXIT_USAGE,
        [LOG_DUMP_FAILED] = UV_ENV_EXIT_DATA,
    };
    enum log_dump_result result;

    result = log_dump(c->data_dir, c->dump_group, stdout);
    return statuses[result];
}
