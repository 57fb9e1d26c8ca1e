/* client/kvctl/cluster/ping.c - `kvctl ping`: reads through each endpoint and prints
 * libkv's view of its health.
 *
 * Each endpoint has its own client, because a shared client would avoid the failing
 * endpoints. All clients read concurrently. */
#include <stdio.h>
#include <uv.h>

#include "client/kvctl/cluster/commands.h"
#include "client/kvctl/core/call.h"
#include "client/kvctl/core/endpoints.h"
#include "client/kvctl/core/loop.h"
#include "client/kvctl/core/out.h"
#include "common/base/duration.h"
#include "common/io/monotonic.h"
#include "common/util/address.h"

enum {
    PING_READS = 5, /* Enough failures to open libkv's circuit breaker. */
    PING_READS_MAX = 1000 * 1000,
    PING_PAUSE_MS = 200, /* Between reads, with --follow. */
    PING_TEXT_BYTES = 1024,
};

struct pinger {
    struct kv_client *client;
    uint64_t left; /* Reads not yet started. */
    uint64_t next_ms;
    bool is_reading, follows;
    int error;                     /* Error code of the last read. */
    char text[PING_TEXT_BYTES];    /* Error text of the last read. */
    char printed[PING_TEXT_BYTES]; /* The last line of --follow, without digits. */
};

struct ping {
    struct ctl *ctl;
    bool follows;
    uint32_t count;
    struct pinger all[CTL_ENDPOINTS_MAX];
};

/* Fills in *out and returns the name of the endpoint's state. */
static const char *endpoint_state(const struct pinger *p, struct kv_endpoint *out)
{
    static const char *const words[] = {
        [KV_ENDPOINT_UNTRIED] = "failing", [KV_ENDPOINT_SERVING] = "serving",
        [KV_ENDPOINT_FAILING] = "failing", [KV_ENDPOINT_AVOIDED] = "avoided",
        [KV_ENDPOINT_PROBED] = "avoided",  [KV_ENDPOINT_DOWN] = "down",
    };

    (void)kv_endpoints(p->client, out, 1);
    if (p->error != 0 &&
        out->why[0] == '\0') { /* Not a fault of the node: BUSY, DENIED. */
        out->why = p->text;
        return "failing";
    }
    return words[out->state];
}

static json_t *pinger_json(const struct pinger *p)
{
    struct kv_endpoint e;
    const char *state = endpoint_state(p, &e);
    json_t *out = json_object();

    ctl_json_bytes(out, "endpoint", kv_str(e.name));
    ctl_json_set(out, "node", json_integer(e.node));
    ctl_json_set(out, "state", json_string(state));
    ctl_json_set(out, "since_ms", json_integer((json_int_t)e.since_ms));
    ctl_json_set(out, "calls", json_integer((json_int_t)e.calls));
    ctl_json_set(out, "failures", json_integer((json_int_t)e.failures));
    ctl_json_set(out, "p50_us", json_integer(e.p50_us));
    ctl_json_set(out, "p99_us", json_integer(e.p99_us));
    ctl_json_bytes(out, "why", kv_str(e.why));
    return out;
}

/* Remembers `state` and `why`; returns whether they differ from the previous ones.
 * Digits are ignored, since a reason may contain a count or a time. */
static bool change_record(struct pinger *p, const char *state, const char *why)
{
    char now[PING_TEXT_BYTES];
    size_t len = 0;

    (void)snprintf(now, sizeof now, "%s %.1000s", state, why);
    for (const char *at = now; *at != '\0'; at++) {
        if (*at < '0' || *at > '9') {
            now[len++] = *at;
        }
    }
    now[len] = '\0';
    if (strcmp(now, p->printed) == 0) {
        return false;
    }
    memcpy(p->printed, now, len + 1);
    return true;
}

/* Does not allocate from the arena, since --follow may run indefinitely. */
static int change_print(const struct ctl *ctl, struct pinger *p)
{
    struct kv_endpoint e;
    const char *state = endpoint_state(p, &e);

    if (!change_record(p, state, e.why)) {
        return CTL_OK;
    }
    if (ctl->format == CTL_JSON) {
        ctl_json_print(pinger_json(p));
    } else {
        printf("%s %s%s", e.name, state, e.why[0] == '\0' ? "" : ": ");
        ctl_print_escaped(kv_str(e.why));
        printf("\n");
    }
    return ctl_flush(CTL_OK);
}

static const char *ms_text(struct ctl *ctl, uint32_t us)
{
    return us == 0 ? "-" : ctl_text(ctl, "%.2f", (double)us / US_PER_MS);
}

static void all_print(const struct ping *ping)
{
    static const char *const heads[] = {"ENDPOINT", "NODE",   "STATE",  "CALLS",
                                        "FAILED",   "P50 MS", "P99 MS", "WHY"};
    struct ctl *ctl = ping->ctl;
    struct ctl_table t;

    if (ctl->format == CTL_JSON) {
        json_t *out = json_object(), *list = json_array();

        for (uint32_t i = 0; i < ping->count; i++) {
            (void)json_array_append_new(list, pinger_json(&ping->all[i]));
        }
        ctl_json_set(out, "endpoints", list);
        ctl_json_print(out);
        return;
    }
    ctl_table_begin(&t, ctl, ping->count, heads, (int)KV_ARRAY_COUNT(heads));
    for (uint32_t i = 0; i < ping->count; i++) {
        struct kv_endpoint e;
        const char *state = endpoint_state(&ping->all[i], &e);
        const char *node = "-", *why = "-";

        if (e.node != 0) {
            node = ctl_text(ctl, "%u", e.node);
        }
        if (e.why[0] != '\0') {
            why = ctl_escape(ctl, kv_str(e.why));
        }
        ctl_table_row(&t, (const char *const[]){
                              e.name, node, state,
                              ctl_text(ctl, "%llu", (unsigned long long)e.calls),
                              ctl_text(ctl, "%llu", (unsigned long long)e.failures),
                              ms_text(ctl, e.p50_us), ms_text(ctl, e.p99_us), why});
    }
    ctl_table_print(&t);
}

static int verdict(const struct ping *ping)
{
    uint32_t bad = 0, down = 0, denied = 0;

    for (uint32_t i = 0; i < ping->count; i++) {
        struct kv_endpoint e;

        (void)endpoint_state(&ping->all[i], &e);
        if (ping->all[i].error != 0) {
            bad++;
        }
        if (ping->all[i].error == KV_ERR_DENIED) {
            denied++;
        }
        if (e.state == KV_ENDPOINT_DOWN && e.calls == 0) {
            down++;
        }
    }
    if (denied > 0) {
        return ctl_fail(
            CTL_AUTH,
            "the login or the read was denied; name a key that this user may read: "
            "kvctl ping KEY");
    }
    if (down == ping->count) {
        return ctl_fail(CTL_CONNECT, "cannot reach any endpoint. %s",
                        ctl_hint_up(ping->ctl));
    }
    if (bad > 0) {
        return ctl_fail(CTL_REFUSED,
                        "%u of %u endpoints %s not serve reads. Try: kvctl status", bad,
                        ping->count, bad == 1 ? "does" : "do");
    }
    return CTL_OK;
}

static void on_read(struct kv_client *client, const struct kv_result *r, void *ctx)
{
    struct pinger *p = ctx;

    (void)client;
    p->is_reading = false;
    p->error = r->error;
    (void)snprintf(p->text, sizeof p->text, "%s", r->text);
    /* Another read would only wait for the next connection attempt. */
    if (!p->follows && r->error != 0 && r->sendings == 0) {
        p->left = 0;
    }
}

static void on_connected(struct kv_client *client, const struct kv_result *r, void *ctx)
{
    struct pinger *p = ctx;

    p->is_reading = false;
    if (r->error != 0 && r->sendings == 0) {
        on_read(client, r, p);
    }
}

/* Connecting takes several round trips, so it does not count toward the first read. */
static void connect_start(const struct ctl *ctl, struct pinger *p)
{
    struct kv_request request = kv_status();

    request.deadline_ms =
        KV_MIN(ctl->timeout_ms + ctl->timeout_ms / 10, KV_OPTION_MS_MAX);
    p->is_reading = kv_start(p->client, request, on_connected, p) == 0;
}

/* Starts the endpoint's next read if it is due. */
static int read_next(const struct ping *ping, struct pinger *p)
{
    struct ctl *ctl = ping->ctl;
    uint64_t now = monotonic_ms();
    const char *key = ctl->words_count > 0 ? ctl->words[0] : "ping";
    int status = CTL_OK;

    if (ping->follows && p->next_ms != 0) {
        status = change_print(ctl, p);
    }
    if (status != CTL_OK || p->left == 0 || now < p->next_ms) {
        return status;
    }
    if (kv_start(p->client, kv_get(kv_str(key)), on_read, p) != 0) {
        return ctl_fail(CTL_USAGE, "%s. See: kvctl help ping",
                        kv_last_error(p->client));
    }
    p->left--;
    p->is_reading = true;
    p->next_ms = ping->follows ? now + PING_PAUSE_MS : 0;
    return CTL_OK;
}

static int reads_run(struct ping *ping)
{
    for (;;) {
        bool is_active = false;

        for (uint32_t i = 0; i < ping->count; i++) {
            struct pinger *p = &ping->all[i];
            int status = CTL_OK;

            if (!p->is_reading) {
                status = read_next(ping, p);
            }
            if (status != CTL_OK) {
                return status;
            }
            is_active = is_active || p->is_reading || p->left > 0;
        }
        if (!is_active) {
            return CTL_OK;
        }
        ctl_loop_turn(ping->ctl, PING_PAUSE_MS / 4);
        ping->ctl->ended_by = ctl_loop_signal(ping->ctl);
        if (ping->ctl->ended_by != 0) {
            return CTL_UNKNOWN;
        }
    }
}

static int clients_open(struct ping *ping, uint64_t reads)
{
    struct ctl *ctl = ping->ctl;
    struct kv_bytes list = kv_bytes_str(ctl->endpoints), one;
    uint32_t read_ms = ctl->timeout_ms / PING_READS + 1;

    while (address_next(&list, &one)) {
        struct kv_options o;
        int rc = KV_ERR_INVALID;

        ctl_options(ctl, ctl_text(ctl, "%.*s", (int)one.len, (const char *)one.data),
                    &o);
        o.loop = ctl_loop_uv(ctl);
        o.routing = KV_ROUTE_ENDPOINTS;
        o.retries = 0;
        o.connect_ms = ctl_node_ms(ctl);
        o.deadline_ms = KV_MIN(read_ms + read_ms / 10, KV_OPTION_MS_MAX);
        if (ping->count < CTL_ENDPOINTS_MAX) {
            rc = kv_new(&o, &ping->all[ping->count].client);
        }
        if (rc == KV_ERR_INVALID) {
            return ctl_endpoints_wrong(ctl);
        }
        if (rc != 0) {
            return ctl_fail(CTL_DATA, "%s", kv_strerror(rc));
        }
        ping->all[ping->count].left = reads;
        ping->all[ping->count].follows = ping->follows;
        connect_start(ctl, &ping->all[ping->count++]);
    }
    if (ping->count == 0) {
        return ctl_endpoints_wrong(ctl);
    }
    return CTL_OK;
}

/* The caller frees the clients, also after a failure. */
static int ping_run(struct ping *ping, uint64_t reads)
{
    int status = ctl_endpoints(ping->ctl);

    if (status != CTL_OK) {
        return status;
    }
    status = ctl_loop_open(ping->ctl);
    if (status != CTL_OK) {
        return status;
    }
    status = clients_open(ping, reads);
    if (status != CTL_OK) {
        return status;
    }
    status = reads_run(ping);
    if (status != CTL_OK) {
        return status;
    }
    if (!ping->follows) {
        all_print(ping);
    }
    return verdict(ping);
}

int ctl_ping(struct ctl *ctl)
{
    struct ping *ping = arena_zalloc(&ctl->arena, sizeof *ping);
    uint64_t reads = ctl_has(ctl, CTL_OPT_FOLLOW) ? UINT64_MAX : PING_READS;
    int status;

    if (ping == NULL) {
        return ctl_fail(CTL_DATA, "out of memory");
    }
    if (ctl_has(ctl, CTL_OPT_COUNT) &&
        (!ctl_number_parse(ctl->values[CTL_OPT_COUNT], PING_READS_MAX, &reads) ||
         reads == 0)) {
        return ctl_fail(
            CTL_USAGE,
            "--count must be from 1 to 1000000; for example: kvctl ping --count 20");
    }
    ping->ctl = ctl;
    ping->follows = ctl_has(ctl, CTL_OPT_FOLLOW);
    status = ping_run(ping, reads);
    for (uint32_t i = 0; i < ping->count; i++) {
        kv_free(ping->all[i].client);
    }
    return status;
}
