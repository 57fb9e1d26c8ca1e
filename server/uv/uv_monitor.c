/* server/uv/uv_monitor.c - the thread that checks the data directory. */
#include "server/uv/uv_monitor.h"

#include "common/base/arena.h"
#include "common/base/duration.h"
#include "common/base/err.h"
#include "server/admin/preflight.h"
#include "server/uv/uv_env.h"
#include "server/uv/uv_machine.h"
#include "storage/store.h"

enum {
    CHECK_INTERVAL_NS = 200 * NS_PER_MS,
    TEXT_BYTES = 512,
};

struct uv_monitor {
    struct uv_env *env;
    struct store *store;
    uv_thread_t thread;
    uv_async_t async; /* Sent when `result` changes. */
    uv_mutex_t mutex; /* Guards the rest. Never held during a check. */
    uv_cond_t cond;   /* Signaled when `stop` is set. */
    bool stop;
    uint32_t level;
    int result;            /* From store_check_files(). KV_ELOST is final. */
    char text[TEXT_BYTES]; /* Constant once `result` is KV_ELOST. */
    struct diag disk;
};

static void monitor_main(void *arg)
{
    struct uv_monitor *m = arg;
    uint32_t level, recorded = preflight_level_read(m->env->data_dir);
    bool is_last = false;

    while (!is_last) {
        struct diag disk = {0};
        int result;

        uv_mutex_lock(&m->mutex);
        if (!m->stop) {
            (void)uv_cond_timedwait(&m->cond, &m->mutex, CHECK_INTERVAL_NS);
        }
        is_last = m->stop;
        level = m->level;
        uv_mutex_unlock(&m->mutex);

        result = store_check_files(m->store, m->env->data_dir, m->text, sizeof m->text);
        uv_machine_disk_diag(m->env->data_dir, &disk);

        uv_mutex_lock(&m->mutex);
        if (result != m->result) {
            uv_async_send(&m->async);
        }
        m->result = result;
        m->disk = disk;
        uv_mutex_unlock(&m->mutex);
        if (result == 0 && level != 0 && level != recorded) {
            preflight_level_write(m->env->data_dir, level);
            recorded = level;
        }
        is_last = is_last || result == KV_ELOST;
    }
}

static void halt(struct uv_monitor *m)
{
    uv_env_halt(
        m->env, KV_ELOST, m->text,
        "restore the original and restart this node; if its data is lost, replace the "
        "node: kvctl help node");
}

static void on_change(uv_async_t *async)
{
    struct uv_monitor *m = async->data;
    int result;

    uv_mutex_lock(&m->mutex);
    result = m->result;
    uv_mutex_unlock(&m->mutex);
    if (result == KV_ELOST) {
        halt(m);
    } else if (result == KV_ENOTFOUND) {
        uv_env_log(
            m->env, LOG_WARN,
            "data_dir=moved why=\"%s no longer exists; the node keeps using its "
            "files at their new path\" next=\"move the directory back, or change "
            "--data-dir before the next start\"",
            m->env->data_dir);
    }
}

static void on_closed(uv_handle_t *handle)
{
    struct uv_monitor *m = handle->data;

    uv_cond_destroy(&m->cond);
    uv_mutex_destroy(&m->mutex);
    kv_mem_free(m);
}

int uv_monitor_start(struct uv_env *e, struct store *store)
{
    struct uv_monitor *m = kv_mem_zalloc(sizeof *m);

    if (m == NULL) {
        return KV_ENOMEM;
    }
    if (uv_mutex_init(&m->mutex) != 0) {
        goto free_monitor;
    }
    if (uv_cond_init(&m->cond) != 0) {
        goto destroy_mutex;
    }
    if (uv_async_init(&e->loop, &m->async, on_change) != 0) {
        goto destroy_cond;
    }
    m->async.data = m;
    m->env = e;
    m->store = store;
    uv_machine_disk_diag(e->data_dir, &m->disk);
    if (uv_thread_create(&m->thread, monitor_main, m) != 0) {
        uv_close((uv_handle_t *)&m->async, on_closed);
        return KV_ENOMEM;
    }
    e->monitor = m;
    return 0;

destroy_cond:
    uv_cond_destroy(&m->cond);
destroy_mutex:
    uv_mutex_destroy(&m->mutex);
free_monitor:
    kv_mem_free(m);
    return KV_ENOMEM;
}

void uv_monitor_stop(struct uv_env *e)
{
    struct uv_monitor *m = e->monitor;

    uv_mutex_lock(&m->mutex);
    m->stop = true;
    uv_cond_signal(&m->cond);
    uv_mutex_unlock(&m->mutex);
    uv_thread_join(&m->thread);
    if (m->result == KV_ELOST) {
        halt(m);
    }
    e->monitor = NULL;
    uv_close((uv_handle_t *)&m->async, on_closed);
}

void uv_monitor_level_set(struct uv_monitor *m, uint32_t level)
{
    uv_mutex_lock(&m->mutex);
    m->level = level;
    uv_mutex_unlock(&m->mutex);
}

void uv_monitor_disk_diag(struct uv_monitor *m, struct diag *out)
{
    uv_mutex_lock(&m->mutex);
    out->data_dir = m->disk.data_dir;
    out->is_dir_moved = m->result == KV_ENOTFOUND;
    out->fs = m->disk.fs;
    out->is_cow = m->disk.is_cow;
    out->disk_bytes = m->disk.disk_bytes;
    out->disk_free_bytes = m->disk.disk_free_bytes;
    out->is_reserve_gone = m->disk.is_reserve_gone;
    uv_mutex_unlock(&m->mutex);
}
