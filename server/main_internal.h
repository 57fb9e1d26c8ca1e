/* server/main_internal.h - the state and the exit statuses of the kvd process. Private
 * to main.c and offline.c.
 *
 * Threads:  the main thread. */
#ifndef KV_SERVER_MAIN_INTERNAL_H
#define KV_SERVER_MAIN_INTERNAL_H

#include "server/admin/banner.h"
#include "server/admin/log.h"
#include "server/admin/reach_log.h"
#include "server/admin/service.h"
#include "server/config/config.h"
#include "server/uv/uv_env.h"
#include "server/uv/uv_log.h"
#include "server/uv/uv_store.h"

enum {
    EXIT_PARTIAL = 1, /* Of --dump-log. */
    EXIT_USAGE = 2,
    EXIT_LISTEN = 3,
};

/* Everything that lives as long as the process. */
struct kvd {
    struct config config;
    struct log_sink log;
    struct uv_log log_writer;
    struct uv_env env;
    struct uv_store opener;
    struct store *store;
    struct node *node;
    uv_signal_t terminate, interrupt, hangup;
    uv_timer_t status;
    struct banner_state shown; /* What the last status line said. */
    bool shown_once;
    struct reach_log reach;
    struct service service;
    uint64_t damages_seen; /* Of node.damages_found. */
    uint64_t files_short;  /* The limit of open files, if it is too low; else 0. */
};

#endif
