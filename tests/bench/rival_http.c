/* tests/bench/rival_http.c - puts and gets as JSON over HTTP, for kvd and for etcd.
 *
 * A connection has one request in flight. Values are random bytes, so both systems
 * receive and return them in base64. A reply is good if its status is 200 and its body
 * has a put's revision, or the whole value that a get expects. The body is searched
 * rather than parsed, to leave the CPU to the servers. */
#include <llhttp.h>
#include <stdio.h>
#include <string.h>

#include "common/base/arena.h"
#include "common/tls/base64.h"
#include "tests/bench/rival.h"

enum {
    VALUE_BYTES_MAX = 4096,
    BODY_BYTES = BASE64_LEN(VALUE_BYTES_MAX) + 1024,
};

struct http {
    llhttp_t parser;
    uint64_t begun_ns;
    char value[BASE64_LEN(VALUE_BYTES_MAX) + 3]; /* In base64, with quotes. */
    size_t body_len;
    char body[BODY_BYTES];
};

static bool is_etcd(const struct rival *r)
{
    return r->wire == &rival_etcd_http;
}

static int on_body(llhttp_t *parser, const char *data, size_t len)
{
    struct http *w = ((struct rival_client *)parser->data)->wire;

    if (len >= sizeof w->body - w->body_len) {
        return -1;
    }
    memcpy(w->body + w->body_len, data, len);
    w->body_len += len;
    return 0;
}

static int on_complete(llhttp_t *parser)
{
    struct rival_client *c = parser->data;
    const struct rival *r = c->rival;
    struct http *w = c->wire;
    const char *revision = is_etcd(r) ? "\"revision\":" : "\"rev\":";
    bool good;

    w->body[w->body_len] = '\0';
    w->body_len = 0;
    good = parser->status_code == 200 &&
           strstr(w->body, r->put ? revision : w->value) != NULL;
    if (!good && r->failed == 0) {
        fprintf(stderr, "kvrival: status %d: %s\n", parser->status_code, w->body);
    }
    rival_done(c, w->begun_ns, good);
    return 0;
}

static void http_open(struct rival_client *c)
{
    static const llhttp_settings_t settings = {.on_body = on_body,
                                               .on_message_complete = on_complete};
    const struct rival *r = c->rival;
    struct http *w = kv_mem_zalloc(sizeof *w);

    if (w == NULL) {
        rival_die("out of memory");
    }
    if (r->flight > 1 || r->value_bytes > VALUE_BYTES_MAX) {
        rival_die("HTTP needs -f 1 and -v of at most 4096, and has no -m fill");
    }
    llhttp_init(&w->parser, HTTP_RESPONSE, &settings);
    w->parser.data = c;
    base64_encode(kv_bytes(r->value, r->value_bytes), w->value + 1);
    w->value[0] = w->value[1 + BASE64_LEN(r->value_bytes)] = '"';
    c->wire = w;
}

static void http_request(struct rival_client *c, uint64_t begun_ns)
{
    struct rival *r = c->rival;
    struct http *w = c->wire;
    char key[RIVAL_KEY_BYTES], key64[BASE64_LEN(RIVAL_KEY_BYTES) + 1];
    char head[160], body[BODY_BYTES];
    size_t key_len = rival_key(r, key);
    const char *path;
    int head_len, body_len;

    if (is_etcd(r)) {
        base64_encode(kv_bytes(key, key_len), key64);
        path = r->put ? "/v3/kv/put" : "/v3/kv/range";
        body_len = snprintf(body, sizeof body, "{\"key\":\"%s\"%s%s}", key64,
                            r->put ? ",\"value\":" : "", r->put ? w->value : "");
    } else {
        path = r->put ? "/v1/kv.put" : "/v1/kv.get";
        body_len = snprintf(body, sizeof body, "{\"key\":\"%s\"%s%s%s}", key,
                            r->put ? ",\"value\":{\"b64\":" : "",
                            r->put ? w->value : "", r->put ? "}" : "");
    }
    head_len = snprintf(head, sizeof head,
                        "POST %s HTTP/1.1\r\nHost: 127.0.0.1\r\n"
                        "Content-Type: application/json\r\nContent-Length: %d\r\n\r\n",
                        path, body_len);
    memcpy(rival_out(c, (size_t)head_len), head, (size_t)head_len);
    memcpy(rival_out(c, (size_t)body_len), body, (size_t)body_len);
    w->begun_ns = begun_ns;
}

static void http_take(struct rival_client *c, const uint8_t *data, size_t len)
{
    struct http *w = c->wire;

    if (llhttp_execute(&w->parser, (const char *)data, len) != HPE_OK) {
        rival_die("a malformed or oversized response");
    }
}

static void http_close(struct rival_client *c)
{
    kv_mem_free(c->wire);
}

const struct rival_wire rival_kvd_http = {"kvd-http", http_open, http_request,
                                          http_take, http_close};
const struct rival_wire rival_etcd_http = {"etcd-http", http_open, http_request,
                                           http_take, http_close};
