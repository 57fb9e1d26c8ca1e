/* server/config/config_address.c - addresses and nodes, from text; lines on errors. */
#include <arpa/inet.h>
#include <netdb.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "common/base/err.h"
#include "common/util/address.h"
#include "common/util/parse.h"
#include "server/config/config_keys.h"

int config_fail(char *error, size_t error_bytes, const char *format, ...)
{
    char text[CONFIG_ERROR_BYTES];
    va_list args;

    va_start(args, format);
    vsnprintf(text, sizeof text, format, args);
    va_end(args);
    parse_escape(text, error, error_bytes);
    return KV_EINVAL;
}

const char *config_address_parse(const char *text, struct config_address *out)
{
    struct config_address address = {.given = true};
    const char *wrong = address_parse(kv_bytes_str(text), address.host, &address.port);

    if (wrong == NULL) {
        *out = address;
    }
    return wrong;
}

bool config_host_is_loopback(const char *host)
{
    struct in_addr v4;
    struct in6_addr v6;

    if (strcasecmp(host, "localhost") == 0) {
        return true;
    }
    if (inet_pton(AF_INET, host, &v4) == 1) {
        return ntohl(v4.s_addr) >> 24 == 127;
    }
    if (inet_pton(AF_INET6, host, &v6) == 1) {
        return IN6_IS_ADDR_LOOPBACK(&v6);
    }
    return false;
}

bool config_host_is_number(const char *host)
{
    struct in6_addr address;

    return inet_pton(AF_INET, host, &address) == 1 ||
           inet_pton(AF_INET6, host, &address) == 1;
}

void config_name_explain(const struct config *c, char *error, size_t error_bytes)
{
    struct addrinfo *found = NULL;
    int rc = getaddrinfo(c->doubtful_name, NULL, NULL, &found);

    if (rc == 0) {
        freeaddrinfo(found);
        return;
    }
    (void)config_fail(error, error_bytes,
                      "%.253s: the name does not resolve: %s; was the host renamed? "
                      "Correct it in --initial-cluster on every node, and in --listen, "
                      "--peer and --http",
                      c->doubtful_name, gai_strerror(rc));
}

/* Digits only, up to 2^32 - 1 and never 0. */
static bool number_parse(struct kv_bytes text, uint32_t base, uint32_t *out)
{
    static const char digits[] = "0123456789abcdefABCDEF";
    uint64_t number = 0;

    for (size_t i = 0; i < text.len && number <= UINT32_MAX; i++) {
        const char *at = memchr(digits, text.data[i], sizeof digits - 1);
        uint32_t digit = at == NULL ? base : (uint32_t)(at - digits);

        digit = digit >= 16 ? digit - 6 : digit;
        if (digit >= base) {
            return false;
        }
        number = number * base + digit;
    }
    *out = (uint32_t)number;
    return text.len > 0 && number > 0 && number <= UINT32_MAX;
}

/* Reads one "ID=HOST:CLIENTPORT:PEERPORT". False when it is none. */
static bool node_parse(struct kv_bytes text, uint32_t *out_id,
                       struct config_address *out, uint16_t *out_peer_port)
{
    const uint8_t *equal = memchr(text.data, '=', text.len);
    const uint8_t *end = text.data + text.len;
    const uint8_t *peer =
        equal == NULL ? NULL : memrchr(equal, ':', (size_t)(end - equal));
    char peer_text[sizeof "h:65535"] = "h";
    struct config_address peer_port;

    if (peer == NULL || equal - text.data > 9 ||
        (size_t)(end - peer) >= sizeof peer_text - 1 ||
        !number_parse(kv_bytes(text.data, (size_t)(equal - text.data)), 10, out_id)) {
        return false;
    }
    memcpy(peer_text + 1, peer, (size_t)(end - peer));
    if (config_address_parse(peer_text, &peer_port) != NULL) {
        return false;
    }
    *out_peer_port = peer_port.port;
    return address_parse(kv_bytes(equal + 1, (size_t)(peer - equal - 1)), out->host,
                         &out->port) == NULL;
}

_Static_assert(ADDRESS_HOST_BYTES == KV_HOST_BYTES_MAX + 1, "each name fits a node");

/* Reads one "HOST:PEERPORT" or "ID=HOST:PEERPORT". */
static bool member_parse(struct kv_bytes text, struct node_address *out)
{
    const uint8_t *equal = memchr(text.data, '=', text.len);
    size_t head = equal == NULL ? 0 : (size_t)(equal - text.data) + 1;
    char host[ADDRESS_HOST_BYTES];

    if ((head > 0 && !number_parse(kv_bytes(text.data, head - 1), 10, &out->id)) ||
        address_parse(kv_bytes(text.data + head, text.len - head), host,
                      &out->peer_port) != NULL) {
        return false;
    }
    memcpy(out->host, host, strlen(host) + 1);
    return true;
}

bool config_node_insert(struct node_config *c, const struct node_address *node)
{
    uint32_t at = c->nodes_count;

    KV_ASSERT(c->nodes_count < STORE_NODES_MAX);
    while (at > 0 && c->nodes[at - 1].id > node->id) {
        at--;
    }
    if (at > 0 && c->nodes[at - 1].id == node->id) {
        return false;
    }
    memmove(&c->nodes[at + 1], &c->nodes[at],
            (c->nodes_count - at) * sizeof c->nodes[0]);
    c->nodes[at] = *node;
    c->nodes_count++;
    return true;
}

/* Two nodes must not share an address; returns the first of a pair that does. */
static const struct node_address *node_clash(const struct node_config *c,
                                             const struct node_address **out_other)
{
    for (uint32_t i = 0; i < c->nodes_count; i++) {
        for (uint32_t k = 0; k < i; k++) {
            const struct node_address *a = &c->nodes[k];
            const struct node_address *b = &c->nodes[i];

            if (strcmp(a->host, b->host) == 0 &&
                (a->peer_port == b->peer_port || a->client_port == b->client_port ||
                 a->peer_port == b->client_port || a->client_port == b->peer_port)) {
                *out_other = b;
                return a;
            }
        }
    }
    return NULL;
}

int config_cluster_parse(const char *text, struct node_config *out, char *error,
                         size_t error_bytes)
{
    const struct node_address *clash;
    const struct node_address *other = NULL;
    struct kv_bytes list = kv_bytes_str(text);
    struct kv_bytes item;

    out->nodes_count = 0;
    while (address_next(&list, &item)) {
        struct node_address node = {0};
        struct config_address client;

        if (!node_parse(item, &node.id, &client, &node.peer_port)) {
            return config_fail(
                error, error_bytes,
                "--initial-cluster: \"%.*s\" is not ID=HOST:CLIENTPORT:PEERPORT; "
                "write for example 1=127.0.0.1:7410:7411,2=127.0.0.1:7420:7421",
                (int)KV_MIN(item.len, (size_t)80), (const char *)item.data);
        }
        memcpy(node.host, client.host, strlen(client.host));
        node.client_port = client.port;
        if (out->nodes_count == STORE_NODES_MAX) {
            return config_fail(error, error_bytes,
                               "--initial-cluster: more than the maximum of %d nodes",
                               (int)STORE_NODES_MAX);
        }
        if (!config_node_insert(out, &node)) {
            return config_fail(
                error, error_bytes,
                "--initial-cluster: node %u is listed twice; give each node its own id",
                node.id);
        }
    }
    if (out->nodes_count == 0) {
        return config_fail(error, error_bytes,
                           "--initial-cluster: the list is empty; write for example "
                           "1=127.0.0.1:7410:7411,2=127.0.0.1:7420:7421");
    }
    clash = node_clash(out, &other);
    if (clash != NULL) {
        return config_fail(
            error, error_bytes,
            "--initial-cluster: nodes %u and %u share a port of %s; give each node "
            "two ports of its own",
            clash->id, other->id, clash->host);
    }
    return 0;
}

int config_join_parse(const char *text, struct node_config *out, char *error,
                      size_t error_bytes)
{
    const char *dot = strchr(text, '.');
    const char *at = strchr(text, '@');
    struct kv_bytes list = kv_bytes_str(at == NULL ? "" : at + 1);
    struct kv_bytes item;
    uint32_t secret = 0;
    bool ok = dot != NULL && at != NULL && dot < at &&
              number_parse(kv_bytes(text, (size_t)(dot - text)), 10, &out->id) &&
              number_parse(kv_bytes(dot + 1, (size_t)(at - dot - 1)), 16, &secret);

    out->join = secret;
    out->nodes_count = 0;
    out->contacts_count = 0;
    while (ok && address_next(&list, &item)) {
        struct node_address node = {0};

        ok = member_parse(item, &node) && node.id != out->id &&
             out->nodes_count + out->contacts_count < STORE_NODES_MAX - 1;
        if (ok && node.id == 0) {
            out->contacts[out->contacts_count++] = node;
        } else {
            ok = ok && config_node_insert(out, &node);
        }
    }
    if (ok && out->nodes_count + out->contacts_count > 0) {
        return 0;
    }
    return config_fail(
        error, error_bytes,
        "--join: expected ID.SECRET@HOST:PEERPORT,...; use the value printed by: kvctl "
        "node add --listen HOST:PORT");
}
