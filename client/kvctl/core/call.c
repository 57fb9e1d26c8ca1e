/* client/kvctl/core/call.c - the client, calls, errors as one line. */
#include "client/kvctl/core/call.h"

#include <stdio.h>
#include <stdlib.h>
#include <uv.h>

#include "client/kvctl/core/child.h"
#include "client/kvctl/core/endpoints.h"
#include "client/kvctl/core/fence.h"
#include "client/kvctl/core/level.h"
#include "client/kvctl/core/loop.h"
#include "client/kvctl/core/out.h"
#include "client/kvctl/core/page.h"
#include "client/kvctl/core/token.h"
#include "client/start.h"
#include "common/util/address.h"
#include "common/util/parse.h"
#include "rpc/error_detail.h"

enum {
    RENEW_MS = 250, /* Between the new key and the new certificate of a context. */
    CONNECT_MS = 1000,
    CONNECT_MS_MAX = 5000,
    CONNECT_PART = 20,  /* Of a long timeout, for a slow link or an overloaded node. */
    NODE_MS_MIN = 2000, /* A busy node on a fast network responds within this. */
    NODE_PART = 5,      /* Of a long timeout, for a node that is farther than others, */
    NODE_PART_MS_MAX = 5000, /* up to this; a paused node costs as much. */
    NODE_REACHES = 3,        /* Multiples of ctl->reach_ms. */
    RETRY_PAUSE_MS = 200,
    NS_PER_MS = 1000 * 1000,
};

static const char not_applied[] = "; it was not applied"; /* From libkv. */

/* ---- the client ---- */

/* Collects "h:p (cause)" of each endpoint that could not be reached. */
static void on_log(void *ctx, enum kv_log_level level, const char *line)
{
    struct ctl *ctl = ctx;
    size_t used = strlen(ctl->failures);
    const char *colon = strstr(line, ": ");
    char name[ADDRESS_TEXT_BYTES + 2];

    if (level != KV_LOG_WARN || colon == NULL) {
        return;
    }
    /* Whole, so that h:741 is not h:7410. */
    (void)snprintf(name, sizeof name, "%.*s (", (int)(colon - line), line);
    for (const char *at = ctl->failures; (at = strstr(at, name)) != NULL; at++) {
        if (at == ctl->failures || at[-1] == ' ') {
            return;
        }
    }
    (void)snprintf(ctl->failures + used, sizeof ctl->failures - used, "%s%s%s)",
                   used > 0 ? ", " : "", name, colon + 2);
}

bool ctl_is_long_running(const struct ctl *ctl)
{
    return ctl->is_long_running || ctl_has(ctl, CTL_OPT_WAIT);
}

int ctl_open(struct ctl *ctl)
{
    bool is_long_running = ctl_is_long_running(ctl);
    struct kv_options options;
    int rc = ctl_endpoints(ctl);

    if (rc != CTL_OK) {
        return rc;
    }
    ctl_deadline_renew(ctl);
    ctl_options(ctl, ctl->preferred != NULL ? ctl->preferred : ctl->endpoints,
                &options);
    /* A node that stands still takes connections and says nothing: on to the next. */
    options.connect_ms = KV_MIN((ctl->timeout_ms + 2) / 3, CONNECT_MS);
    options.connect_ms = KV_MAX(options.connect_ms,
                                KV_MIN(ctl->timeout_ms / CONNECT_PART, CONNECT_MS_MAX));
    options.connect_rounds = 1;
    options.routing = is_long_running ? KV_ROUTE_LEADER : KV_ROUTE_ENDPOINTS;
    options.log = on_log;
    options.log_ctx = ctl;
    rc = ctl_level_default(&options);
    if (rc != CTL_OK) {
        return rc;
    }
    options.loop = ctl->loop == NULL ? NULL : ctl_loop_uv(ctl);
    rc = kv_new(&options, &ctl->client);
    if (rc == KV_ERR_INVALID && ctl->tls_dir != NULL) {
        uv_sleep(RENEW_MS);
        rc = kv_new(&options, &ctl->client);
    }
    if (rc == KV_ERR_INVALID) {
        return ctl_endpoints_wrong(ctl);
    }
    if (rc != 0) {
        return ctl_fail(CTL_DATA, "%s", kv_strerror(rc));
    }
    kv_keep_slow_connections(ctl->client, ctl->timeout_ms);
    if (is_long_running) {
        kv_report_other_cluster(ctl->client);
    }
    return ctl_token_load(ctl);
}

/* ---- calls ---- */

bool ctl_error_is_final(int error)
{
    return error == KV_ERR_BAD_REQUEST || error == KV_ERR_INVALID ||
           error == KV_ERR_TOO_LARGE || error == KV_ERR_DENIED ||
           error == KV_ERR_CROSS_SLOT || error == KV_ERR_OVERFLOW ||
           error == KV_ERR_OTHER_CLUSTER;
}

int ctl_other_cluster_fail(void)
{
    return ctl_fail(
        CTL_CONNECT,
        "the endpoints now belong to another cluster, for example after a restore; "
        "restart this command to use that cluster");
}

/* Which exit status an error is. */
static int status_of(const struct kv_result *result)
{
    /* A lock that may be held is given back, or its lease ends: no command ran. */
    if (result->outcome == KV_UNKNOWN && result->op != KV_OP_LOCK) {
        return CTL_UNKNOWN;
    }
    switch (result->error) {
    case KV_ERR_CONNECT:
        return result->sendings == 0 ? CTL_CONNECT : CTL_REFUSED;
    case KV_ERR_INVALID:
        return CTL_USAGE;
    case KV_ERR_DENIED:
        return CTL_AUTH;
    case KV_ERR_DAMAGED:
    case KV_ERR_IO:
    case KV_ERR_PROTOCOL:
    case KV_ERR_NO_MEMORY:
        return CTL_DATA;
    default:
        return result->sendings == 0 && result->error == KV_ERR_TOO_LARGE ? CTL_USAGE
                                                                          : CTL_REFUSED;
    }
}

/* Returns the command that shows more, for an error whose text has no remedy. */
static const char *next_of(struct ctl *ctl, const struct kv_result *result, int status)
{
    bool is_mistake = result->error == KV_ERR_BAD_REQUEST ||
                      result->error == KV_ERR_OVERFLOW ||
                      result->error == KV_ERR_TOO_LARGE;

    if (status == CTL_REFUSED && is_mistake && result->op == KV_OP_INCR) {
        return ctl_text(ctl, ". Try: kvctl get %s", ctl_operand(ctl, ctl->words[0]));
    }
    if (status == CTL_USAGE || (status == CTL_REFUSED && is_mistake)) {
        return ". See: kvctl help";
    }
    if (status == CTL_REFUSED && result->error != KV_ERR_FENCED &&
        result->error != KV_ERR_CROSS_SLOT) {
        return ctl_text(ctl, ". Try: kvctl status");
    }
    return "";
}

/* Returns true for a method that changes the cluster itself, or backs it up. */
static bool is_administrative(enum rpc_method method)
{
    return rpc_method_needs(method) == RPC_NEEDS_ADMIN ||
           (rpc_method_is_write(method) && !rpc_method_takes(method, RPC_OPT(fence)) &&
            rpc_method_kind(method) != RPC_KIND_LOCK);
}

/* A node that refuses such a request says why, and what to do next. */
static bool is_refusal(const struct kv_result *result, int status)
{
    return is_administrative(start_method(result->op)) && status == CTL_REFUSED &&
           result->sendings > 0 && result->error != KV_ERR_CONNECT &&
           result->error != KV_ERR_CLOSED;
}

/* Returns `text` without the clause that begins with `words`, if it has one. */
static const char *clause_drop(struct ctl *ctl, const char *text, const char *words)
{
    const char *clause =
        strstr(text + rpc_error_condition_len(kv_bytes_str(text)), words);
    const char *next;

    if (clause == NULL) {
        return text;
    }
    next = strstr(clause + 1, "; ");
    return ctl_text(ctl, "%.*s%s", (int)(clause - text), text,
                    next != NULL ? next : "");
}

/* What the server said, out of "METHOD: CODE: CONDITION (HOST:PORT); REMEDY". */
static const char *said_of(struct ctl *ctl, const char *text, const char *endpoint)
{
    const char *address = ctl_text(ctl, " (%s)", endpoint);
    size_t len, kept_len;

    text = clause_drop(ctl, text, not_applied);
    for (int i = 0; i < 2; i++) {
        const char *colon = strstr(text, ": ");

        text = colon != NULL ? colon + 2 : text;
    }
    len = kept_len = rpc_error_condition_len(kv_bytes_str(text));
    if (len >= strlen(address) &&
        memcmp(text + len - strlen(address), address, strlen(address)) == 0) {
        kept_len -= strlen(address);
    }
    return ctl_text(ctl, "%.*s%s", (int)kept_len, text, text + len);
}

/* The process may not know of the lock, so it cannot follow the node's advice to
 * acquire it again. Returns NULL unless the refused token is from KVCTL_FENCE. */
static const char *inherited_fence_text(struct ctl *ctl, const struct kv_result *result)
{
    if (result->error != KV_ERR_FENCED || ctl->fences == NULL ||
        !ctl_takes_fence(result->op) || ctl_has(ctl, CTL_OPT_FENCE)) {
        return NULL;
    }
    return ctl_text(ctl,
                    "%.*s; KVCTL_FENCE binds this process to the lock %s; start a "
                    "process that must outlive the lock with: " CTL_CHILD_DETACH,
                    (int)rpc_error_condition_len(kv_bytes_str(result->text)),
                    result->text, ctl_fence_names(ctl));
}

const char *ctl_result_text(struct ctl *ctl, const struct kv_result *result)
{
    const char *text = inherited_fence_text(ctl, result);

    if (text != NULL) {
        return text;
    }
    text = result->text;
    if (ctl->has_effect) { /* These clauses would be taken for the whole command. */
        text = clause_drop(ctl, text, not_applied);
        text = clause_drop(ctl, text, "; nothing was changed");
        text = clause_drop(ctl, text, "; it may or may not have been applied");
    }
    return ctl_advice(ctl, text);
}

static void refusal_print(struct ctl *ctl, const struct kv_result *result)
{
    const char *said = said_of(ctl, result->text, result->endpoint);
    char shown[CTL_MESSAGE_BYTES];

    parse_escape(ctl_advice(ctl, said), shown, sizeof shown);
    (void)fflush(stdout);
    (void)fprintf(stderr, "refused: %s\n", shown);
}

static int denial_print(struct ctl *ctl, const struct kv_result *result)
{
    const char *said = said_of(ctl, result->text, result->endpoint);
    /* It has not come to a request, or to a login. */
    bool is_early = strncmp(said, "the certificate of ", 19) == 0 ||
                    strstr(said, " wants TLS; write ") != NULL;
    /* Nothing stands behind a command that is to be copied. */
    bool names = ctl->context != NULL && strstr(said, "kvctl ") == NULL;
    const char *context = ctl_context_for_endpoints(ctl);

    if (context != NULL) {
        const char *remedy = strstr(said, "; ");

        said = ctl_text(ctl, "%.*s; %suse: --context %s --endpoints %s",
                        (int)(remedy != NULL ? (size_t)(remedy - said) : strlen(said)),
                        said, remedy != NULL ? "" : "or ", ctl_quoted(ctl, context),
                        ctl_quoted(ctl, ctl->endpoints));
    }
    return ctl_fail(CTL_AUTH, "%s%s%s", is_early ? "" : "DENIED ",
                    ctl_advice(ctl, said),
                    names ? ctl_text(ctl, " (context %s)", ctl->context) : "");
}

int ctl_result_fail(struct ctl *ctl, const struct kv_result *result)
{
    int status = status_of(result);
    const char *next = "";
    size_t len;

    if (result->error == KV_ERR_OTHER_CLUSTER) {
        return ctl_other_cluster_fail();
    }
    /* libkv's text has the remedy, and the node is running. */
    if (status == CTL_CONNECT && strstr(ctl->failures, "runs a kvd before") != NULL) {
        return ctl_fail(status, "cannot use any endpoint: %s", ctl->failures);
    }
    if (status == CTL_CONNECT) {
        return ctl_fail(status, "cannot reach any endpoint%s%s: %s. %s",
                        ctl->context != NULL ? " of context " : "",
                        ctl->context != NULL ? ctl->context : "",
                        ctl->failures[0] != '\0' ? ctl->failures : ctl->endpoints,
                        ctl_hint_up(ctl));
    }
    if (status == CTL_AUTH) {
        return denial_print(ctl, result);
    }
    if (is_refusal(result, status)) {
        refusal_print(ctl, result);
        return status;
    }
    if (!rpc_error_has_remedy(kv_bytes_str(result->text))) {
        next = next_of(ctl, result, status);
    }
    len = strlen(result->text);
    if (next[0] == '.' && len > 0 && result->text[len - 1] == '?') {
        next++; /* One mark ends a sentence. */
    }
    return ctl_fail(status, "%s%s", ctl_result_text(ctl, result), next);
}

void ctl_deadline_renew(struct ctl *ctl)
{
    ctl->deadline_at = uv_hrtime() / NS_PER_MS + ctl->timeout_ms;
}

uint32_t ctl_left_ms(const struct ctl *ctl)
{
    uint64_t now = uv_hrtime() / NS_PER_MS;

    return now < ctl->deadline_at ? (uint32_t)(ctl->deadline_at - now) : 0;
}

uint32_t ctl_node_ms(const struct ctl *ctl)
{
    uint32_t ms = KV_MIN(ctl->timeout_ms / NODE_PART, (uint32_t)NODE_PART_MS_MAX);

    ms = KV_MAX(ms, (uint32_t)NODE_MS_MIN);
    ms = KV_MAX(ms, NODE_REACHES * ctl->reach_ms);
    return KV_MIN(ms, ctl->timeout_ms);
}

/* --idem and --idem-ttl, which only commands have that write. */
static int idem_take(const struct ctl *ctl, struct kv_request *out)
{
    if (ctl_has(ctl, CTL_OPT_IDEM)) {
        out->idem = kv_str(ctl->values[CTL_OPT_IDEM]);
        if (out->idem.len == 0) {
            return ctl_fail(CTL_USAGE,
                            "the idempotency key of --idem must not be empty");
        }
    }
    if (ctl_has(ctl, CTL_OPT_IDEM_TTL)) {
        out->idem_ttl_ms = ctl_time_parse(ctl->values[CTL_OPT_IDEM_TTL]);
        if (out->idem_ttl_ms == 0 || out->idem.len == 0) {
            return ctl_fail(
                CTL_USAGE,
                "--idem-ttl takes a duration and needs --idem; for example: --idem "
                "order-1 --idem-ttl 10m");
        }
    }
    return CTL_OK;
}

static int wait_once(struct ctl *ctl, struct kv_request request,
                     const struct kv_result **out_result)
{
    if (ctl->loop != NULL) {
        return ctl_loop_call(ctl, request, out_result);
    }
    *out_result = kv_wait(ctl->client, request);
    return CTL_OK;
}

int ctl_wait(struct ctl *ctl, struct kv_request request,
             const struct kv_result **out_result)
{
    uint32_t deadline_ms = request.deadline_ms;

    for (bool is_repeated = false;; is_repeated = true) {
        struct ctl_page page;
        int status;

        ctl_page_begin(ctl, request, &page);
        status = wait_once(ctl, page.request, out_result);
        if (status != CTL_OK) {
            return status;
        }
        if (ctl_page_end(ctl, &page, *out_result)) {
            ctl_deadline_renew(ctl);
            request.deadline_ms = deadline_ms;
        } else if (is_repeated && (*out_result)->error == KV_ERR_CONNECT &&
                   ctl_left_ms(ctl) > RETRY_PAUSE_MS) {
            /* The abandoned page can congest the link for a while. */
            uv_sleep(RETRY_PAUSE_MS);
            request.deadline_ms = KV_MAX(ctl_left_ms(ctl), 1u);
        } else {
            return CTL_OK;
        }
        kv_result_free(*out_result);
    }
}

/* Carries out a request. *out_result may be an error. */
static int call_wait(struct ctl *ctl, struct kv_request request,
                     const struct kv_result **out_result)
{
    request.deadline_ms = ctl_left_ms(ctl);
    if (request.deadline_ms == 0) {
        return ctl_fail(CTL_REFUSED, "timed out after %u ms; use a longer --timeout",
                        ctl->timeout_ms);
    }
    return ctl_wait(ctl, request, out_result);
}

static bool may_retry(const struct ctl *ctl, const struct kv_result *r)
{
    return ctl->has_answer && r->outcome == KV_NOT_DONE &&
           !ctl_error_is_final(r->error) && uv_hrtime() / NS_PER_MS < ctl->retry_until;
}

/* The same, but an error is said. */
static int call_done(struct ctl *ctl, struct kv_request request,
                     const struct kv_result **out_result)
{
    int status = call_wait(ctl, request, out_result);

    while (status == CTL_OK && may_retry(ctl, *out_result)) {
        kv_result_free(*out_result);
        uv_sleep(RETRY_PAUSE_MS);
        ctl_deadline_renew(ctl);
        status = call_wait(ctl, request, out_result);
    }
    if (status == CTL_OK && (*out_result)->error != 0) {
        status = ctl_result_fail(ctl, *out_result);
        kv_result_free(*out_result);
    }
    ctl->has_answer = ctl->has_answer || status == CTL_OK;
    return status;
}

/* --trace: connects and logs in first, since that is no part of a request's time. */
static int trace_prepare(struct ctl *ctl)
{
    const char *parent = getenv("TRACEPARENT");
    const struct kv_result *result;
    int status;

    if (parent != NULL && parent[0] != '\0' &&
        kv_trace_parent(ctl->client, parent) != 0) {
        ctl_say(
            "ignoring TRACEPARENT: it is not a W3C traceparent of the form 00-(32 hex "
            "digits)-(16)-(2)");
    }
    status = call_done(ctl, kv_status(), &result);
    if (status == CTL_OK) {
        kv_result_free(result);
    }
    return status;
}

static void trace_print(const struct kv_trace *t, uint64_t total_ns)
{
    (void)fprintf(
        stderr,
        "sent to node %u, %.1f ms total; node %u: queue %.2f  disk %.2f  peers %.2f  "
        "apply %.2f  answer %.2f ms\n",
        t->asked, (double)total_ns / (double)NS_PER_MS, t->node, t->queue_us / 1e3,
        t->disk_us / 1e3, t->peers_us / 1e3, t->apply_us / 1e3, t->answer_us / 1e3);
}

static bool has_effect(const struct kv_request *request, const struct kv_result *result)
{
    if (request->op == KV_OP_DELRANGE) {
        return result->number > 0;
    }
    return rpc_method_is_write(start_method(request->op)) && !request->dry_run;
}

int ctl_call(struct ctl *ctl, struct kv_request request,
             const struct kv_result **out_result)
{
    const struct kv_result *result = NULL;
    int status = ctl->client == NULL ? ctl_open(ctl) : CTL_OK;
    uint64_t begin_ns;

    if (status != CTL_OK) {
        return status;
    }
    if (ctl_takes_fence(request.op)) {
        status = ctl_fence(ctl, &request);
    }
    if (status != CTL_OK) {
        return status;
    }
    request.has_if_rev = ctl_has(ctl, CTL_OPT_IF_REV); /* So does --if-rev. */
    request.if_rev = ctl->if_rev;
    request.w = ctl->w != 0 ? ctl->w : request.w; /* Only writes have --w. */
    request.trace = ctl_has(ctl, CTL_OPT_TRACE) || ctl_explains_quorum(ctl, &request);
    status = idem_take(ctl, &request);
    if (status == CTL_OK && ctl_has(ctl, CTL_OPT_TRACE)) {
        status = trace_prepare(ctl);
    }
    begin_ns = uv_hrtime();
    status = status == CTL_OK ? call_done(ctl, request, &result) : status;
    if (status != CTL_OK) {
        return status;
    }
    ctl->has_effect = ctl->has_effect || has_effect(&request, result);
    if (result->trace != NULL && ctl_has(ctl, CTL_OPT_TRACE)) {
        trace_print(result->trace, uv_hrtime() - begin_ns);
    }
    ctl_explain(ctl, result);
    if (ctl->w != 0 && result->replicas < ctl->w) {
        ctl->is_short = true;
        (void)ctl_fail(
            CTL_UNKNOWN,
            "the write was applied, but --w requires %u replicas and only %u confirmed "
            "it; see: kvctl status",
            ctl->w, result->replicas);
    }
    *out_result = result;
    return CTL_OK;
}
