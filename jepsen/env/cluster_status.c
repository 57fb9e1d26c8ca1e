/* jepsen/env/cluster_status.c - asks nodes over HTTP: ready, groups, leaders. */
#include <jansson.h>
#include <llhttp.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "jepsen/env/cluster_parts.h"
#include "jepsen/env/patience.h"
#include "jepsen/env/socket.h"
#include "common/base/arena.h"
#include "common/base/err.h"

enum {
    STATUS_BYTES = 1 << 20,
    CHUNK_BYTES = 16384,
    STATUS_ASK_MS = 300,
    STATUS_STEP_MS = 20,
    HTTP_OK = 200,
};

/* The caller's buffer for a body, which is cut to fit. */
struct body {
    char *text;
    size_t len, room;
};

static int on_body(llhttp_t *parser, const char *data, size_t len)
{
    struct body *body = parser->data;

    len = KV_MIN(len, body->room - 1 - body->len);
    memcpy(body->text + body->len, data, len);
    body->len += len;
    body->text[body->len] = '\0';
    return 0;
}

static int on_complete(llhttp_t *parser)
{
    (void)parser;
    return HPE_PAUSED;
}

/* Returns the HTTP status, or an error. */
static int response_read(int fd, struct body *body, uint64_t end_ns)
{
    static const llhttp_settings_t settings = {.on_body = on_body,
                                               .on_message_complete = on_complete};
    llhttp_errno_t state = HPE_OK;
    char chunk[CHUNK_BYTES];
    llhttp_t parser;
    size_t got = 1;

    llhttp_init(&parser, HTTP_RESPONSE, &settings);
    parser.data = body;
    body->text[0] = '\0';
    while (state == HPE_OK && got > 0) {
        int rc = socket_read(fd, chunk, sizeof chunk, end_ns, &got);

        if (rc != 0) {
            return rc;
        }
        state = llhttp_execute(&parser, chunk, got);
    }
    return state == HPE_PAUSED ? parser.status_code : KV_EPROTO;
}

static int http_connect(struct cluster *c, uint32_t node, uint64_t end_ns, int *out_fd)
{
    const char *host = keeper_http_host(c->auth.is_required, c->host_own[node]);

    return c->auth.is_required ? socket_connect_by(cluster_socket(c, node), host,
                                                   NET_PORT_HTTP, end_ns, out_fd)
                               : socket_connect(host, NET_PORT_HTTP, end_ns, out_fd);
}

int cluster_http(struct cluster *c, uint32_t node, const char *path, char *out,
                 size_t room, uint32_t timeout_ms)
{
    uint64_t end_ns = net_now_ns() + timeout_ms * 1000000ull;
    char text[256];
    int fd = -1;
    int len;
    int rc = http_connect(c, node, end_ns, &fd);

    if (rc != 0) {
        return rc;
    }
    len = snprintf(
        text, sizeof text,
        "GET %.100s HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n", path);
    rc = socket_write(fd, text, (size_t)len, end_ns);
    if (rc == 0) {
        rc = response_read(fd, &(struct body){.text = out, .room = room}, end_ns);
    }
    (void)close(fd);
    return rc;
}

int cluster_wait_ready(struct cluster *c, uint32_t mask, uint32_t timeout_ms)
{
    struct patience patience = patience_begin(timeout_ms);
    char text[2048] = "";

    for (uint32_t i = 1; i <= c->nodes; i++) {
        while ((mask & CLUSTER_BIT(i)) != 0) {
            struct cluster_node_info info;
            int status =
                cluster_http(c, i, "/readyz?verbose", text, sizeof text, STATUS_ASK_MS);

            if (status == HTTP_OK) {
                break;
            }
            cluster_node(c, i, &info);
            if (info.state != CLUSTER_NODE_UP) {
                return cluster_fail(c, KV_EIO, "node %u is not up, see %s", i,
                                    info.log_path);
            }
            if (!patience_spend(&patience)) {
                return cluster_fail(c, KV_ETIMEOUT, "node %u is not ready: %.150s", i,
                                    status > 0 ? text : "no response");
            }
            cluster_sleep_ms(STATUS_STEP_MS);
        }
    }
    return 0;
}

/* Returns a node's /v1/status, which the caller frees, or NULL if the node does not
 * answer. */
static json_t *status_ask(struct cluster *c, uint32_t node)
{
    char *text = kv_mem_zalloc(STATUS_BYTES);
    json_t *status = NULL;
    int rc = KV_ECONNECT;

    if (text != NULL && !cluster_is_stopped(c, node)) {
        rc = cluster_http(c, node, "/v1/status", text, STATUS_BYTES, STATUS_ASK_MS);
    }
    if (rc == HTTP_OK) {
        status = json_loads(text, 0, NULL);
    }
    kv_mem_free(text);
    return status;
}

/* Returns 0 if the member is missing. */
static uint64_t number_of(const json_t *object, const char *name)
{
    return (uint64_t)json_integer_value(json_object_get(object, name));
}

/* Returns the group with this id, or NULL. */
static const json_t *group_find(const json_t *status, uint32_t id)
{
    const json_t *groups = json_object_get(status, "groups");

    if (id == 0) {
        return json_object_get(status, "meta");
    }
    for (size_t i = 0; i < json_array_size(groups); i++) {
        if (number_of(json_array_get(groups, i), "id") == id) {
            return json_array_get(groups, i);
        }
    }
    return NULL;
}

uint32_t cluster_leaders(struct cluster *c, uint32_t group)
{
    uint32_t mask = 0;

    for (uint32_t i = 1; i <= c->nodes; i++) {
        json_t *status = status_ask(c, i);

        if (number_of(group_find(status, group), "leader") == i) {
            mask |= CLUSTER_BIT(i);
        }
        json_decref(status);
    }
    return mask;
}

uint64_t cluster_applied(struct cluster *c, uint32_t node)
{
    json_t *status = status_ask(c, node);
    const json_t *groups = json_object_get(status, "groups");
    uint64_t sum = 0;

    for (size_t i = 0; i < json_array_size(groups); i++) {
        sum += number_of(json_array_get(groups, i), "state_index");
    }
    json_decref(status);
    return sum;
}

uint32_t cluster_groups(struct cluster *c)
{
    uint32_t count = 0;

    for (uint32_t i = 1; i <= c->nodes && count == 0; i++) {
        json_t *status = status_ask(c, i);

        count = (uint32_t)json_array_size(json_object_get(status, "groups"));
        json_decref(status);
    }
    return count;
}

uint32_t cluster_group_id(struct cluster *c, uint32_t at)
{
    uint32_t id = 0;

    for (uint32_t i = 1; at != 0 && i <= c->nodes && id == 0; i++) {
        json_t *status = status_ask(c, i);
        const json_t *groups = json_object_get(status, "groups");

        id = (uint32_t)number_of(json_array_get(groups, at - 1), "id");
        json_decref(status);
    }
    return id != 0 ? id : at;
}
