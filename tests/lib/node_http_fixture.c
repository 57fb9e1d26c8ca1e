/* tests/lib/node_http_fixture.c - HTTP clients of whole nodes. */
#include "tests/lib/node_http_fixture.h"

#include <stdlib.h>

enum {
    TEXT_BYTES = 64 * 1024,
    RESPONSE_BYTES = 2 * 1024 * 1024,
    WAIT_MS_MAX = 100 * 1000,
};

static void replace(char *text, char from, char to)
{
    while ((text = strchr(text, from)) != NULL) {
        *text = to;
    }
}

struct net_client *web_monitor(struct net *net, uint32_t node,
                               const struct env_from *from)
{
    struct env_from copy = {.address = "127.0.0.1", .is_loopback = true};

    copy = from != NULL ? *from : copy;
    copy.is_monitoring = true;
    return net_connect_from(net, node, &copy);
}

void web_send(struct net *net, struct net_client *c, const char *format, ...)
{
    static char text[TEXT_BYTES];
    va_list args;

    va_start(args, format);
    assert_in_range(vsnprintf(text, sizeof text, format, args), 1, sizeof text - 1);
    va_end(args);
    replace(text, '\'', '"');
    net_send(net, c, text, strlen(text));
}

void web_post(struct net *net, struct net_client *c, const char *method,
              const char *format, ...)
{
    static char body[TEXT_BYTES];
    va_list args;

    va_start(args, format);
    (void)vsnprintf(body, sizeof body, format, args);
    va_end(args);
    web_send(net, c, "POST /v1/%s" WEB_HOST WEB_JSON "Content-Length: %zu\r\n\r\n%s",
             method, strlen(body), body);
}

/* Returns the size of the next response, or 0 if it is incomplete. */
static size_t response_bytes(const struct net_client *c)
{
    static const char name[] = "Content-Length: ";
    size_t len = c->in.len - c->at;
    const char *text = len > 0 ? (const char *)c->in.data + c->at : NULL;
    const char *end = len > 0 ? memmem(text, len, "\r\n\r\n", 4) : NULL;
    const char *number;
    size_t bytes;

    if (end == NULL) {
        return 0;
    }
    bytes = (size_t)(end - text) + 4;
    number = memmem(text, bytes, name, strlen(name));
    bytes += number != NULL ? strtoul(number + strlen(name), NULL, 10) : 0;
    return bytes <= len ? bytes : 0;
}

bool web_has_response(struct net *net, void *ctx)
{
    (void)net;
    return response_bytes(ctx) > 0;
}

const char *web_hear(struct net *net, struct net_client *c)
{
    static char text[RESPONSE_BYTES];
    size_t len;

    assert_true(net_run_until(net, web_has_response, c, WAIT_MS_MAX));
    len = response_bytes(c);
    assert_true(len < sizeof text);
    memcpy(text, c->in.data + c->at, len);
    text[len] = '\0';
    c->at += len;
    replace(text, '"', '\'');
    assert_memory_equal(text, "HTTP/1.1 ", 9);
    return text + 9;
}

const char *web_ask(struct net *net, struct net_client *c, const char *request,
                    const char *headers, const char *body)
{
    web_send(net, c, "%s" WEB_HOST "%sContent-Length: %zu\r\n\r\n%s", request, headers,
             strlen(body), body);
    return web_hear(net, c);
}

const char *web_call(struct net *net, struct net_client *c, const char *method,
                     const char *body)
{
    web_post(net, c, method, "%s", body);
    return web_hear(net, c);
}

const char *web_body(const char *response)
{
    return strstr(response, "\r\n\r\n") + 4;
}

const char *web_field(const char *response, const char *name)
{
    static char value[1024];
    const char *at;

    (void)snprintf(value, sizeof value, "'%s':", name);
    at = strstr(response, value);
    if (at == NULL) {
        fail_msg("no field %s in: %s", name, response);
        return "";
    }
    at += strlen(value);
    at += *at == '\'';
    (void)snprintf(value, sizeof value, "%.*s", (int)strcspn(at, "',}"), at);
    return value;
}

void web_assert(const char *response, int status, const char *part, int line)
{
    if (strtol(response, NULL, 10) != status || strstr(response, part) == NULL) {
        fail_msg("line %d: not %d with \"%s\": %.1000s", line, status, part, response);
    }
}
