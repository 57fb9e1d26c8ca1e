/* jepsen/program/recorder.c - watches all keys on all nodes; see recorder.h. */
#include "jepsen/program/recorder.h"

#include <errno.h>
#include <string.h>

#include "common/base/arena.h"
#include "common/util/buf.h"
#include "jepsen/program/change_log.h"
#include "jepsen/program/dedupe.h"
#include "jepsen/program/holders.h"
#include "jepsen/text.h"

enum {
    RESTART_MS = 500,   /* From the failure of a watch to its next start. */
    PATIENCE_MS = 3000, /* For another node that may have what one has discarded. */
    SILENCE_MS = 10000, /* For the cluster, at the start and the end of the run. */
    POSITION_BYTES_MAX = 1 << 20,
    ENDPOINTS_BYTES = OPTIONS_NODES_MAX * 128,
};

struct stream {
    struct recorder *recorder;
    struct kv_client *client;
    struct kv_watch *watch; /* NULL: it does not run. */
    bool is_served;
    int64_t restart_ns;
};

struct recorder {
    struct run_loop *l;
    struct change_log log;
    struct holders *holders;
    struct stream nodes[OPTIONS_NODES_MAX];
    /* A consistent watch on any node, which runs until its first mark. That mark gives
     * a position if there is none, and at the end it shows that nothing is missing. */
    struct stream sync;
    struct buf position;    /* Everything up to it is recorded. Empty: there is none. */
    int64_t position_ns;    /* When it last advanced. */
    int64_t compacted_ns;   /* When a node first lacked what follows it; 0: none has. */
    const char *gap_reason; /* Of the gap since position_ns; NULL: there is none. */
    int64_t drain_ns;       /* When the drain began; 0: it has not. */
    bool is_drained;
    struct dedupe dedupe;
};

static int64_t now_ns(const struct recorder *rec)
{
    return rec->l->phase == RUN_CONNECT ? 0 : run_now_ns(rec->l);
}

static void failure_report(struct recorder *rec)
{
    struct run *r = rec->l->r;

    if (r->error[0] == '\0') {
        snprintf(r->error, sizeof r->error, "%.400s/" CHANGE_LOG_NAME ": %s", r->dir,
                 strerror(errno));
    }
}

/* ---- watches ---- */

static void event_record(struct stream *s, const struct kv_event *event,
                         int64_t time_ns)
{
    static const enum change_kind kinds[] = {
        [KV_EVENT_PUT] = CHANGE_PUT,
        [KV_EVENT_DEL] = CHANGE_DEL,
        [KV_EVENT_EXPIRE] = CHANGE_EXPIRE,
        [KV_EVENT_DELRANGE] = CHANGE_DEL,
    };
    const struct change_input change = {
        .time_ns = time_ns,
        .kind = kinds[event->type],
        .number = event->rev,
        .name = kv_bytes(event->key.data, event->key.len),
        .text = kv_bytes(event->value.data, event->value.len),
    };

    if (dedupe_admit(&s->recorder->dedupe, change.name, event->rev)) {
        change_log_add(&s->recorder->log, &change);
    }
}

static void gap_end(struct recorder *rec)
{
    if (rec->gap_reason != NULL) {
        change_log_gap(&rec->log, CHANGE_GAP_KEYS, rec->position_ns, now_ns(rec),
                       rec->gap_reason);
        rec->gap_reason = NULL;
    }
}

static void position_note(struct recorder *rec, struct kv_view pos)
{
    const struct kv_bytes known = kv_bytes(rec->position.data, rec->position.len);

    if (pos.len == 0 || kv_bytes_equal(known, kv_bytes(pos.data, pos.len))) {
        return;
    }
    gap_end(rec);
    buf_reset(&rec->position);
    buf_append(&rec->position, pos.data, pos.len);
    rec->position_ns = now_ns(rec);
    rec->compacted_ns = 0;
}

static void stream_stop(struct stream *s)
{
    if (s->watch != NULL) {
        kv_watch_stop(s->watch);
    }
    s->watch = NULL;
    s->is_served = false;
}

static void on_batch(struct kv_client *client, struct kv_watch *watch,
                     const struct kv_watch_batch *batch, void *ctx)
{
    struct stream *s = ctx;
    struct recorder *rec = s->recorder;
    const int64_t time_ns = now_ns(rec);

    (void)client, (void)watch;
    s->is_served = batch->error == 0 && batch->text[0] == '\0';
    if (batch->error != 0) {
        s->watch = NULL;
        s->restart_ns = time_ns + RESTART_MS * NS_PER_MS;
        if (batch->error == KV_ERR_COMPACTED && rec->compacted_ns == 0) {
            rec->compacted_ns = time_ns;
        }
        return;
    }
    for (size_t i = 0; i < batch->events_count; i++) {
        event_record(s, &batch->events[i], time_ns);
    }
    if (s->is_served) {
        position_note(rec, batch->pos);
    }
    if (batch->marked) {
        stream_stop(s);
        rec->is_drained = rec->drain_ns != 0;
    }
}

/* Starts the watch unless it runs or has just failed. A failure is retried later. */
static void stream_keep(struct stream *s)
{
    struct recorder *rec = s->recorder;
    struct kv_watch_options options;
    int rc;

    if (s->watch != NULL || now_ns(rec) < s->restart_ns) {
        return;
    }
    kv_watch_options_init(&options);
    options.what = KV_WATCH_PREFIX;
    options.key = kv_str("");
    options.pos = kv_mem(rec->position.data, rec->position.len);
    options.callback = on_batch;
    options.ctx = s;
    if (s == &rec->sync) {
        rc = kv_watch_start_consistent(s->client, &options, true, 0, &s->watch);
    } else {
        rc = kv_watch_start(s->client, &options, &s->watch);
    }
    if (rc != 0) {
        s->watch = NULL;
        s->restart_ns = now_ns(rec) + RESTART_MS * NS_PER_MS;
    }
}

static void streams_stop(struct recorder *rec)
{
    stream_stop(&rec->sync);
    for (uint32_t i = 0; i < OPTIONS_NODES_MAX; i++) {
        stream_stop(&rec->nodes[i]);
    }
}

/* Have the nodes discarded changes that no watch has delivered? */
static bool is_position_lost(const struct recorder *rec)
{
    for (uint32_t i = 0; i < OPTIONS_NODES_MAX; i++) {
        if (rec->nodes[i].is_served) {
            return false;
        }
    }
    return rec->compacted_ns != 0 &&
           now_ns(rec) - rec->compacted_ns >= PATIENCE_MS * NS_PER_MS;
}

static void streams_keep(struct recorder *rec)
{
    if (is_position_lost(rec)) {
        streams_stop(rec);
        buf_reset(&rec->position);
        rec->compacted_ns = 0;
        rec->gap_reason = "the nodes discarded changes before kvjepsen had them";
    }
    if (rec->position.len == 0 || rec->drain_ns != 0) {
        stream_keep(&rec->sync);
    }
    for (uint32_t i = 0; rec->position.len > 0 && i < rec->l->r->o->nodes; i++) {
        stream_keep(&rec->nodes[i]);
    }
}

/* ---- life ---- */

static bool stream_open(struct recorder *rec, struct stream *s, const char *endpoints,
                        enum kv_routing routing)
{
    const struct workers_options *access = &rec->l->workers_options;
    struct kv_options options;

    kv_options_init(&options);
    options.endpoints = endpoints;
    options.loop = &rec->l->loop;
    options.routing = routing;
    access->login(access->login_ctx, &options);
    s->recorder = rec;
    return kv_new(&options, &s->client) == 0;
}

static bool clients_open(struct recorder *rec)
{
    const char *const *endpoints = rec->l->workers_options.endpoints;
    char all[ENDPOINTS_BYTES] = "";

    for (uint32_t i = 0; i < rec->l->r->o->nodes; i++) {
        text_add(all, sizeof all, "%s%s", i > 0 ? "," : "", endpoints[i]);
        if (!stream_open(rec, &rec->nodes[i], endpoints[i], KV_ROUTE_ENDPOINTS)) {
            return false;
        }
    }
    if (!stream_open(rec, &rec->sync, all, KV_ROUTE_LEADER)) {
        return false;
    }
    rec->holders = holders_new(rec->l, rec->sync.client, &rec->log);
    return rec->holders != NULL;
}

static bool are_all_served(const struct recorder *rec)
{
    for (uint32_t i = 0; i < rec->l->r->o->nodes; i++) {
        if (!rec->nodes[i].is_served) {
            return false;
        }
    }
    return true;
}

struct recorder *recorder_open(struct run_loop *l)
{
    struct recorder *rec = kv_mem_zalloc(sizeof *rec);
    const int64_t end_ns = run_now_ns(l) + SILENCE_MS * NS_PER_MS;

    if (rec == NULL) {
        snprintf(l->r->error, sizeof l->r->error, "out of memory");
        return NULL;
    }
    rec->l = l;
    buf_init(&rec->position, POSITION_BYTES_MAX);
    if (change_log_create(&rec->log, l->r->dir, CHANGE_LOG_BYTES_MAX) != 0) {
        failure_report(rec);
        kv_mem_free(rec);
        return NULL;
    }
    if (!clients_open(rec)) {
        snprintf(l->r->error, sizeof l->r->error, "cannot create the clients");
        recorder_close(rec);
        return NULL;
    }
    while (!are_all_served(rec) && run_now_ns(l) < end_ns && l->signal_ns == 0) {
        streams_keep(rec);
        uv_run(&l->loop, UV_RUN_ONCE);
    }
    if (rec->position.len == 0) {
        rec->gap_reason = "the cluster did not answer at the start";
    }
    return rec;
}

void recorder_tick(struct recorder *rec)
{
    if (rec == NULL || rec->is_drained) {
        return;
    }
    streams_keep(rec);
    holders_poll(rec->holders);
    if (fflush(rec->log.file) != 0) {
        failure_report(rec);
    }
}

bool recorder_drain(struct recorder *rec)
{
    int64_t waited_ns;

    if (rec == NULL) {
        return true;
    }
    if (rec->drain_ns == 0) {
        rec->drain_ns = now_ns(rec);
        stream_stop(&rec->sync); /* Its mark might precede the last write. */
    }
    waited_ns = now_ns(rec) - rec->drain_ns;
    return rec->is_drained || waited_ns >= SILENCE_MS * NS_PER_MS;
}

void recorder_close(struct recorder *rec)
{
    if (rec == NULL) {
        return;
    }
    streams_stop(rec);
    if (!rec->is_drained && rec->gap_reason == NULL) {
        rec->gap_reason =
            "the run ended before the cluster had confirmed the last ones";
    }
    gap_end(rec);
    kv_free(rec->sync.client);
    holders_free(rec->holders);
    for (uint32_t i = 0; i < OPTIONS_NODES_MAX; i++) {
        kv_free(rec->nodes[i].client);
    }
    if (change_log_close(&rec->log, now_ns(rec)) != 0) {
        failure_report(rec);
    }
    dedupe_close(&rec->dedupe);
    buf_close(&rec->position);
    kv_mem_free(rec);
}
