/* server/http/http_response.c - encodes HTTP responses. */
#include "server/http/http_response.h"

#include <stdio.h>
#include <time.h>

#include "common/base/duration.h"

static void append_text(struct buf *b, const char *text)
{
    buf_append_bytes(b, kv_bytes_str(text));
}

const char *http_response_reason(int status)
{
    static const struct {
        int status;
        const char *reason;
    } reasons[] = {
        {400, "Bad Request"},
        {401, "Unauthorized"},
        {403, "Forbidden"},
        {404, "Not Found"},
        {405, "Method Not Allowed"},
        {408, "Request Timeout"},
        {409, "Conflict"},
        {410, "Gone"},
        {412, "Precondition Failed"},
        {413, "Content Too Large"},
        {414, "URI Too Long"},
        {415, "Unsupported Media Type"},
        {421, "Misdirected Request"},
        {422, "Unprocessable Content"},
        {429, "Too Many Requests"},
        {431, "Request Header Fields Too Large"},
        {503, "Service Unavailable"},
        {507, "Insufficient Storage"},
    };

    for (size_t i = 0; i < KV_ARRAY_COUNT(reasons); i++) {
        if (reasons[i].status == status) {
            return reasons[i].reason;
        }
    }
    return "Internal Server Error";
}

static void append_status(struct buf *b, int status)
{
    char line[64];

    if (status == 200) {
        append_text(b, "HTTP/1.1 200 OK\r\n");
        return;
    }
    (void)snprintf(line, sizeof line, "HTTP/1.1 %d %s\r\n", status,
                   http_response_reason(status));
    append_text(b, line);
}

static void append_number(struct buf *b, size_t number)
{
    char digits[20];
    size_t at = sizeof digits;

    do {
        digits[--at] = (char)('0' + number % 10);
        number /= 10;
    } while (number > 0);
    buf_append(b, digits + at, sizeof digits - at);
}

void http_response_append(struct buf *out, const struct http_response *r)
{
    append_status(out, r->status);
    append_text(out, r->headers);
    if (r->names_leader) {
        append_text(out, "Kvd-Leader: ");
        append_number(out, r->leader);
        append_text(out, "\r\n");
    }
    if (!r->keeps_alive) {
        append_text(out, "Connection: close\r\n");
    } else if (r->is_1_0) {
        append_text(out, "Connection: keep-alive\r\n");
    }
    append_text(out, "Cache-Control: no-store\r\nX-Content-Type-Options: nosniff\r\n"
                     "Content-Length: ");
    append_number(out, r->body.len);
    append_text(out, "\r\n\r\n");
    if (!r->omits_body) {
        buf_append_bytes(out, r->body);
    }
}

/* kvd runs in the C locale, so the names are English. */
void http_response_date(uint64_t wall_ms, char out[HTTP_DATE_BYTES])
{
    time_t now = (time_t)(wall_ms / MS_PER_S);
    struct tm utc = {0};

    (void)gmtime_r(&now, &utc);
    (void)strftime(out, HTTP_DATE_BYTES, "Date: %a, %d %b %Y %H:%M:%S GMT\r\n", &utc);
}

void http_response_halted(struct buf *out, uint64_t wall_ms, bool omits_body)
{
    char date[HTTP_DATE_BYTES], headers[HTTP_DATE_BYTES + sizeof HTTP_TEXT_HEADERS];
    const struct http_response response = {
        .status = 503,
        .headers = headers,
        .body = kv_bytes_str("503 Service Unavailable: the node is not running\n"),
        .omits_body = omits_body};

    http_response_date(wall_ms, date);
    (void)snprintf(headers, sizeof headers, "%s" HTTP_TEXT_HEADERS, date);
    http_response_append(out, &response);
}
