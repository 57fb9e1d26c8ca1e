/* server/http/http_head.c - parses a request's head, and decides whether to serve it.
 *
 * A web page can make a browser send requests to a node that has no authentication.
 * Three checks stop it:
 *
 *   - Browsers send Origin with every request that is not GET or HEAD, and with every
 *     cross-origin request whose response the page can read.
 *   - They send Sec-Fetch-Site with every request to loopback or over TLS.
 *   - With DNS rebinding a page has the node's origin, but Host is the page's name. TLS
 *     needs no such check, because the node's certificate lacks that name.
 *
 * What remains is a GET whose response the page cannot read. It has no side effects
 * (http_call.c). */
#include "server/http/http_internal.h"

#include <strings.h>

#include "common/util/text.h"
#include "server/audit/audit.h"
#include "server/http/http_basic.h"

static bool text_is(struct kv_bytes text, const char *word)
{
    return text.len == strlen(word) &&
           (text.len == 0 || strncasecmp((const char *)text.data, word, text.len) == 0);
}

/* Removes `prefix` from the text. Returns false if the text does not begin with it. */
static bool prefix_take(struct kv_bytes *io_text, const char *prefix)
{
    size_t len = strlen(prefix);

    if (io_text->len < len || memcmp(io_text->data, prefix, len) != 0) {
        return false;
    }
    *io_text = kv_bytes(io_text->data + len, io_text->len - len);
    return true;
}

/* Returns the text before the first `stop`, without trailing white space. */
static struct kv_bytes text_before(struct kv_bytes text, uint8_t stop)
{
    const uint8_t *at = text.len > 0 ? memchr(text.data, stop, text.len) : NULL;

    if (at != NULL) {
        text.len = (size_t)(at - text.data);
    }
    while (text.len > 0 &&
           (text.data[text.len - 1] == ' ' || text.data[text.len - 1] == '\t')) {
        text.len--;
    }
    return text;
}

/* ---- parsing ---- */

int http_detect(struct kv_bytes first)
{
    static const char *const verbs[] = {"GET ",    "PUT ",     "POST ",
                                        "DELETE ", "HEAD ",    "OPTIONS ",
                                        "PATCH ",  "CONNECT ", "TRACE "};
    static const char ending[] = " HTTP/1.";
    const uint8_t *end;
    size_t i = 0, len;

    while (i < KV_ARRAY_COUNT(verbs) &&
           memcmp(first.data, verbs[i], KV_MIN(first.len, strlen(verbs[i]))) != 0) {
        i++;
    }
    if (i == KV_ARRAY_COUNT(verbs)) {
        return KV_EPROTO;
    }
    end = memchr(first.data, '\n', KV_MIN(first.len, (size_t)HTTP_HEAD_BYTES_MAX));
    if (end == NULL) { /* No Redis key is as long as the limit. */
        return first.len < HTTP_HEAD_BYTES_MAX ? KV_EAGAIN : 0;
    }
    len = (size_t)(end - first.data);
    if (end[-1] == '\r') {
        len--;
    }
    if (len < sizeof ending ||
        memcmp(first.data + len - sizeof ending, ending, sizeof ending - 1) != 0) {
        return KV_EPROTO;
    }
    return 0;
}

struct head_parse {
    struct http_head *head;
    struct kv_bytes *value;  /* Of the current header; NULL if it is ignored. */
    const uint8_t *replaced; /* The byte for which head_execute() feeds another. */
    bool is_accept;          /* The current header is Accept. */
    bool is_complete;
};

static int on_url(llhttp_t *parser, const char *at, size_t len)
{
    struct head_parse *p = parser->data;

    if (p->head->path.data == NULL) {
        p->head->path.data = p->replaced != NULL ? p->replaced : (const uint8_t *)at;
    }
    p->head->path.len += len;
    return 0;
}

static bool text_begins(struct kv_bytes text, const char *word)
{
    return text_is(kv_bytes(text.data, KV_MIN(text.len, strlen(word))), word);
}

static bool name_is_from_proxy(struct kv_bytes name)
{
    return text_is(name, "forwarded") || text_is(name, "via") ||
           text_is(name, "x-real-ip") || text_begins(name, "x-forwarded-");
}

static int on_header_field(llhttp_t *parser, const char *at, size_t len)
{
    static const char *const names[HTTP_HEADERS_COUNT] = {
        [HTTP_HOST] = "host",
        [HTTP_AUTHORIZATION] = "authorization",
        [HTTP_CONTENT_TYPE] = "content-type",
        [HTTP_TRANSFER_ENCODING] = "transfer-encoding",
        [HTTP_EXPECT] = "expect",
        [HTTP_ORIGIN] = "origin",
        [HTTP_SEC_FETCH_SITE] = "sec-fetch-site",
        [HTTP_IF_MATCH] = "if-match",
        [HTTP_IF_NONE_MATCH] = "if-none-match",
        [HTTP_IF_UNMODIFIED_SINCE] = "if-unmodified-since",
        [HTTP_CONTENT_RANGE] = "content-range",
        [HTTP_CONTENT_ENCODING] = "content-encoding",
        [HTTP_METHOD_OVERRIDE] = "x-http-method-override",
        [HTTP_IDEMPOTENCY_KEY] = "idempotency-key",
    };
    struct head_parse *p = parser->data;

    if (text_is(kv_bytes(at, len), "x-idempotency-key")) { /* Go accepts both names. */
        at += 2;
        len -= 2;
    }
    p->is_accept = text_is(kv_bytes(at, len), "accept");
    p->head->is_proxied |= name_is_from_proxy(kv_bytes(at, len));
    p->value = NULL;
    for (size_t i = 0; i < HTTP_HEADERS_COUNT && p->value == NULL; i++) {
        if ((at[0] | 0x20) == names[i][0] && text_is(kv_bytes(at, len), names[i])) {
            p->value = &p->head->headers[i];
            if (p->value->data != NULL) {
                p->head->repeated |= 1u << i;
            }
            *p->value = kv_bytes(at, 0);
        }
    }
    return 0;
}

static int on_header_value(llhttp_t *parser, const char *at, size_t len)
{
    struct head_parse *p = parser->data;

    if (p->is_accept) {
        p->head->accepts_html |= memmem(at, len, "text/html", 9) != NULL;
        p->head->prefers_msgpack |=
            text_is(text_before(kv_bytes(at, len), ','), HTTP_MSGPACK);
    }
    if (p->value != NULL && len > 0) {
        /* A value that is already there is continued on this line. */
        if (p->value->len > 0) {
            p->head->repeated |= 1u << (p->value - p->head->headers);
        }
        *p->value = text_before(kv_bytes(at, len), '\r');
    }
    return 0;
}

/* Stops the parser, which would treat the body of an Upgrade request as another
 * protocol. */
static int on_headers_complete(llhttp_t *parser)
{
    struct head_parse *p = parser->data;

    p->head->verb = (llhttp_method_t)parser->method;
    p->head->body_bytes = parser->content_length;
    p->head->keeps_alive = llhttp_should_keep_alive(parser) != 0;
    p->head->is_1_0 = parser->http_minor == 0;
    p->is_complete = true;
    return -1;
}

/* llhttp 9 refuses bytes outside ASCII in the target, which clients such as curl send.
 * The parser sees an underscore for each; the path still refers to the original. */
static llhttp_errno_t head_execute(llhttp_t *parser, struct kv_bytes bytes)
{
    struct head_parse *p = parser->data;
    const char *text = (const char *)bytes.data;
    size_t from = 0;

    for (size_t i = 0; i < bytes.len && text[i] != '\r'; i++) {
        if (bytes.data[i] >= 0x80) {
            /* After an error, each later call returns that error again. */
            (void)llhttp_execute(parser, text + from, i - from);
            p->replaced = bytes.data + i;
            (void)llhttp_execute(parser, "_", 1);
            p->replaced = NULL;
            from = i + 1;
        }
    }
    return llhttp_execute(parser, text + from, bytes.len - from);
}

const char *http_head_scan(llhttp_t *parser, struct kv_bytes bytes,
                           struct http_head *out)
{
    static const llhttp_settings_t settings = {.on_url = on_url,
                                               .on_header_field = on_header_field,
                                               .on_header_value = on_header_value,
                                               .on_headers_complete =
                                                   on_headers_complete};
    struct head_parse p = {.head = out};
    llhttp_errno_t rc;

    *out = (struct http_head){0};
    llhttp_init(parser, HTTP_REQUEST, &settings);
    parser->data = &p;
    rc = head_execute(parser, bytes);
    parser->data = NULL;
    if (p.is_complete) {
        return NULL;
    }
    if (rc == HPE_OK) {
        return "the head is incomplete";
    }
    return llhttp_get_error_reason(parser);
}

bool http_head_split_target(struct http_head *h)
{
    size_t begin, end;

    if (text_begins(h->path, "http://")) {
        begin = strlen("http://");
    } else if (text_begins(h->path, "https://")) {
        begin = strlen("https://");
    } else {
        return false;
    }
    end = begin;
    while (end < h->path.len && h->path.data[end] != '/' && h->path.data[end] != '?') {
        end++;
    }
    h->headers[HTTP_HOST] = kv_bytes(h->path.data + begin, end - begin);
    h->path = kv_bytes(h->path.data + end, h->path.len - end);
    return true;
}

const char *http_head_parse(struct kv_bytes bytes, struct http_head *out)
{
    struct kv_bytes *headers = out->headers, *idem = &headers[HTTP_IDEMPOTENCY_KEY];
    llhttp_t parser;
    const char *why = http_head_scan(&parser, bytes, out);

    if (why != NULL) {
        return why;
    }
    if (parser.http_major != 1) {
        return "the version must be 1.0 or 1.1";
    }
    if (out->repeated != 0) {
        return "a header is repeated";
    }
    if (headers[HTTP_HOST].data == NULL && !out->is_1_0) {
        return "HTTP/1.1 requires a Host header";
    }
    out->is_chunked = headers[HTTP_TRANSFER_ENCODING].data != NULL;
    if (out->is_chunked && (!text_is(headers[HTTP_TRANSFER_ENCODING], "chunked") ||
                            (parser.flags & F_CONTENT_LENGTH) != 0 || out->is_1_0)) {
        return "Transfer-Encoding must be chunked, in HTTP/1.1 and without "
               "Content-Length";
    }
    /* The key is a structured field, which has quotes, but most clients omit them. */
    if (idem->len >= 2 && idem->data[0] == '"' && idem->data[idem->len - 1] == '"') {
        *idem = kv_bytes(idem->data + 1, idem->len - 2);
    }
    (void)http_head_split_target(out);
    return NULL;
}

/* ---- browsers ---- */

static bool host_is_listed(struct kv_bytes host, const char *list)
{
    while (*list != '\0') {
        size_t len = strcspn(list, ", ");

        if (len == host.len && strncasecmp((const char *)host.data, list, len) == 0) {
            return true;
        }
        list += len + strspn(list + len, ", ");
    }
    return false;
}

/* Returns true if the owner of a foreign domain cannot make `value`, a Host header,
 * resolve to this node. Any port is accepted, for tunnels and containers. */
static bool host_is_trusted(const struct node *n, struct kv_bytes value)
{
    static const char local[] = ".localhost"; /* RFC 6761 */
    struct kv_bytes host = text_before(value, ':');
    size_t digits = 0;

    while (digits < host.len &&
           (host.data[digits] == '.' ||
            (host.data[digits] >= '0' && host.data[digits] <= '9'))) {
        digits++;
    }
    if (digits == host.len || host.data[0] == '[' || text_is(host, local + 1) ||
        text_is(host, n->config.advertise) ||
        host_is_listed(host, n->config.allowed_hosts) ||
        (host.len >= sizeof local &&
         text_is(kv_bytes(host.data + host.len - strlen(local), strlen(local)),
                 local))) {
        return true;
    }
    for (uint32_t i = 0; i < n->nodes_end; i++) {
        if (n->nodes[i].id != 0 && text_is(host, n->nodes[i].host)) {
            return true;
        }
    }
    return false;
}

static int browser_check(struct http_session *s, const struct http_head *h)
{
    struct kv_bytes site = h->headers[HTTP_SEC_FETCH_SITE];
    char quoted[TEXT_QUOTE_BYTES];

    if (h->headers[HTTP_ORIGIN].data != NULL ||
        (site.data != NULL && !text_is(site, "none"))) {
        http_refuse(s, 403, KV_EDENIED,
                    "requests from web pages are refused; send the request from a "
                    "program, without Origin and Sec-Fetch-Site");
        return KV_EDENIED;
    }
    if (!principal_has_tls(s->principal) &&
        !host_is_trusted(s->frontend->node, h->headers[HTTP_HOST])) {
        http_refuse(
            s, 403, KV_EDENIED,
            "host %s is not a name of this cluster; add it to --allowed-hosts, use an "
            "IP address or localhost, or use TLS",
            text_quote(text_before(h->headers[HTTP_HOST], ':'), quoted));
        return KV_EDENIED;
    }
    return 0;
}

/* ---- authentication ---- */

/* Makes the principal the user of this request's Authorization header. A proxy sends
 * the requests of many users over one connection. A header that has been verified is
 * not verified again, because the connection is closed when its secret is revoked. */
static int login(struct http_session *s, struct kv_bytes value,
                 struct login_error *error)
{
    uint8_t hash[SECRET_HASH_BYTES], space[HTTP_LOGIN_BYTES];
    struct kv_bytes user, secret;
    int rc;

    if (value.data == NULL) {
        if (s->has_login) {
            principal_logout(s->principal);
        }
        s->has_login = false;
        return 0;
    }
    secret_hash(kv_bytes(&s->frontend->salt, sizeof(uint64_t)), value, hash);
    if (s->has_login && secret_equal(hash, s->login_hash)) {
        return 0;
    }
    if (http_basic_decode(value, space, &user, &secret)) {
        rc = principal_login(s->principal, user, secret, NULL, error);
    } else {
        rc = rpc_error_set(&error->rpc, KV_EDENIED,
                           "the Authorization header must have Basic credentials");
    }
    secret_wipe(space, sizeof space);
    memcpy(s->login_hash, hash, sizeof hash);
    s->has_login = rc == 0;
    return rc;
}

/* Every failure closes the connection, so no request runs as an earlier user. */
static int authenticate(struct http_session *s, const struct http_head *h)
{
    struct principal *principal = s->principal;
    struct login_error error;
    int rc;

    if (principal == NULL) {
        return 0; /* Authentication is off. */
    }
    rc = login(s, h->headers[HTTP_AUTHORIZATION], &error);
    if (rc == 0 && principal_must_log_in(principal)) {
        rc = principal_admit(principal, false, &error.rpc);
        audit_command(principal, NULL, 0, kv_bytes(NULL, 0), rc);
        if (principal_is_plain(principal)) {
            (void)rpc_error_set(&error.rpc, rc,
                                "this port requires TLS; use https://. The request was "
                                "sent unencrypted");
        } else if (!principal_has_certificate(principal)) {
            (void)rpc_error_set(&error.rpc, rc,
                                "authentication is required; send Basic credentials or "
                                "a client certificate");
        }
    }
    if (rc != 0 && rc != KV_EAGAIN) {
        s->request.keeps_alive = false;
        http_refuse(s, rc == KV_EDENIED && principal_has_tls(principal) ? 401 : 0, rc,
                    "%s", error.rpc.text);
    }
    return rc;
}

/* ---- routes ---- */

static int route(struct http_session *s, const struct http_head *h,
                 struct kv_bytes *out_target)
{
    struct http_request *r = &s->request;
    struct kv_bytes path = h->path;
    bool is_api = prefix_take(&path, "/v1/");
    bool is_allowed = h->verb == HTTP_GET || h->verb == HTTP_HEAD;
    char quoted[TEXT_QUOTE_BYTES];

    if (is_api && prefix_take(&path, "kv/")) {
        r->is_raw = true;
        r->method = h->verb == HTTP_PUT ? RPC_KV_PUT
                    : is_allowed        ? RPC_KV_GET
                                        : RPC_KV_DEL;
        is_allowed |= h->verb == HTTP_PUT || h->verb == HTTP_DELETE;
        *out_target = path;
    } else if (is_api && (r->method = http_json_method(path)) != RPC_UNKNOWN) {
        is_allowed = h->verb == HTTP_POST;
    } else if (is_api && kv_bytes_equal(path, kv_bytes_str("hello"))) {
        r->method = RPC_HELLO;
        is_allowed = h->verb == HTTP_POST;
    } else if (is_api && http_json_method(text_before(path, '?')) != RPC_UNKNOWN) {
        http_refuse(s, 0, KV_EBADREQUEST,
                    "%s has a query; POST the parameters and options as JSON instead",
                    text_quote(h->path, quoted));
        return KV_EBADREQUEST;
    } else if (!is_api || !kv_bytes_equal(path, kv_bytes_str("openapi.json"))) {
        http_refuse(s, 404, KV_EBADREQUEST,
                    "no path %s; this port serves /v1/kv/KEY and the methods in "
                    "/v1/openapi.json, and the --http port serves /metrics and the "
                    "status page",
                    text_quote(h->path, quoted));
        return KV_EBADREQUEST;
    }
    /* A path that matched no method is the OpenAPI document, which takes GET. */
    if (!is_allowed) {
        http_refuse(s, 405, KV_EBADREQUEST, "%s is not allowed for %s; use %s",
                    llhttp_method_name(h->verb), text_quote(h->path, quoted),
                    r->is_raw                  ? "GET, PUT or DELETE"
                    : r->method != RPC_UNKNOWN ? "POST"
                                               : "GET");
        return KV_EBADREQUEST;
    }
    return 0;
}

static int body_check(struct http_session *s, const struct http_head *h)
{
    uint32_t bytes_max = s->request.is_raw ? KV_VALUE_BYTES_MAX : HTTP_BODY_BYTES_MAX;

    if (h->verb == HTTP_POST &&
        !text_is(text_before(h->headers[HTTP_CONTENT_TYPE], ';'), "application/json")) {
        http_refuse(
            s, 415, KV_EBADREQUEST,
            "POST requires Content-Type: application/json; with curl, use --json");
        return KV_EBADREQUEST;
    }
    if (h->body_bytes > bytes_max) {
        http_refuse(s, 413, KV_ETOOLARGE, "the body has %llu bytes; the limit is %u",
                    (unsigned long long)h->body_bytes, bytes_max);
        return KV_ETOOLARGE;
    }
    return 0;
}

/* Refuses what would change the meaning of a write if it were ignored. */
static int meaning_check(struct http_session *s, const struct http_head *h)
{
    const struct kv_bytes *headers = h->headers;
    struct kv_bytes encoding = headers[HTTP_CONTENT_ENCODING];
    struct kv_bytes idem = headers[HTTP_IDEMPOTENCY_KEY];
    const char *why = NULL;
    int status = 400;

    if (h->verb == HTTP_GET || h->verb == HTTP_HEAD) {
        return 0;
    }
    if (h->verb == HTTP_DELETE && (h->is_chunked || h->body_bytes > 0)) {
        why = "DELETE takes no body; use the option if_rev, as in ?if_rev=7";
    } else if (headers[HTTP_IF_MATCH].data != NULL ||
               headers[HTTP_IF_NONE_MATCH].data != NULL ||
               headers[HTTP_IF_UNMODIFIED_SINCE].data != NULL) {
        why = "If-Match, If-None-Match and If-Unmodified-Since are not supported; use "
              "the option if_rev, as in ?if_rev=7";
    } else if (headers[HTTP_CONTENT_RANGE].data != NULL) {
        why = "Content-Range is not supported; send the whole value";
    } else if (encoding.len > 0 && !text_is(encoding, "identity")) {
        why = "Content-Encoding is not supported; send the body uncompressed, or "
              "without this header to store it as it is";
        status = 415;
    } else if (headers[HTTP_METHOD_OVERRIDE].data != NULL &&
               !text_is(headers[HTTP_METHOD_OVERRIDE], llhttp_method_name(h->verb))) {
        why = "X-HTTP-Method-Override is not supported; use that method itself";
    } else if (idem.data != NULL && idem.len == 0) {
        why = "Idempotency-Key is empty; send an idempotency key or remove the header";
    } else {
        return 0;
    }
    http_refuse(s, status, KV_EBADREQUEST, "%s", why);
    return KV_EBADREQUEST;
}

int http_head_admit(struct http_session *s, const struct http_head *h,
                    struct kv_bytes *out_target)
{
    struct http_request *r = &s->request;
    int rc;

    /* A refusal closes the connection if the request has a body, which is not read. */
    *r = (struct http_request){
        .omits_body = h->verb == HTTP_HEAD,
        .is_chunked = h->is_chunked,
        .is_1_0 = h->is_1_0,
        .keeps_alive = h->keeps_alive && !h->is_chunked && h->body_bytes == 0,
    };
    rc = browser_check(s, h);
    if (rc != 0) {
        return rc;
    }
    rc = authenticate(s, h);
    if (rc != 0) {
        return rc;
    }
    rc = route(s, h, out_target);
    if (rc != 0) {
        return rc;
    }
    rc = body_check(s, h);
    if (rc != 0) {
        return rc;
    }
    rc = meaning_check(s, h);
    if (rc != 0) {
        return rc;
    }
    r->keeps_alive = h->keeps_alive;
    r->prefers_msgpack = h->prefers_msgpack && !r->is_raw;
    r->body_bytes = (uint32_t)h->body_bytes;
    r->idem_bytes = (uint32_t)h->headers[HTTP_IDEMPOTENCY_KEY].len;
    return 0;
}
