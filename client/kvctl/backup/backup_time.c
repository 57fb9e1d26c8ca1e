/* client/kvctl/backup/backup_time.c - formats and parses the times of backups. */
#include "client/kvctl/backup/backup_time.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>
#include <time.h>

#include "common/util/parse.h"

#define DIGITS "0123456789"

enum {
    TIME_TEXT_BYTES = 64,
};

static const char *time_format(uint64_t ms, bool is_name, char out[BACKUP_TIME_BYTES])
{
    time_t s = (time_t)(ms / 1000);
    struct tm t = {0};
    size_t len;

    (void)gmtime_r(&s, &t);
    len = strftime(out, BACKUP_TIME_BYTES,
                   is_name ? "%Y%m%dT%H%M%S" : "%Y-%m-%dT%H:%M:%S", &t);
    (void)snprintf(out + len, BACKUP_TIME_BYTES - len, ".%03uZ", (unsigned)(ms % 1000));
    return out;
}

const char *backup_time_text(uint64_t ms, char out[BACKUP_TIME_BYTES])
{
    return time_format(ms, false, out);
}

const char *backup_time_name(uint64_t ms, char out[BACKUP_TIME_BYTES])
{
    return time_format(ms, true, out);
}

/* Consumes an optional fraction of a second. Returns false for a day that does not
 * exist or precedes 1970. */
static bool time_finish(struct tm *t, const char **io_text, int64_t *out_ms)
{
    const char *p = *io_text;
    int day = t->tm_mday;

    t->tm_sec -= t->tm_sec == 60; /* A leap second. */
    *out_ms = (int64_t)timegm(t) * 1000;
    if ((p[0] == '.' || p[0] == ',') && strspn(p + 1, DIGITS) > 0) {
        for (int64_t unit = 100; strspn(++p, DIGITS) > 0; unit /= 10) {
            *out_ms += (*p - '0') * unit;
        }
    }
    *io_text = p;
    return t->tm_mday == day && *out_ms >= 0;
}

bool backup_time_of_name(const char *text, uint64_t *out_ms)
{
    struct tm t = {0};
    const char *rest =
        strspn(text, DIGITS) == 8 ? strptime(text, "%Y%m%dT%H%M%S", &t) : NULL;
    int64_t ms;

    if (rest == NULL || !time_finish(&t, &rest, &ms) || rest[0] != 'Z') {
        return false;
    }
    *out_ms = (uint64_t)ms;
    return true;
}

bool backup_duration_parse(const char *text, uint64_t *out_ms)
{
    return text[strspn(text, " +-.eE" DIGITS)] != '\0' && parse_time(text, 0, out_ms);
}

static const char *date_parse(const char *text, uint64_t *out_ms)
{
    struct tm t = {0}, zone = {0};
    const char *rest =
        strspn(text, DIGITS) == 4 ? strptime(text, "%Y-%m-%d", &t) : NULL;
    int64_t ms;

    if (rest == NULL) {
        return strptime(text, "%H:%M", &t) != NULL ? "has no date"
               : text[0] != '\0' && text[strspn(text, DIGITS)] == '\0'
                   ? "has no unit"
                   : "is not a time";
    }
    if (rest[0] == '\0') {
        return "has no time of day";
    }
    rest = strchr("Tt ", rest[0]) != NULL ? strptime(rest + 1, "%H:%M", &t) : NULL;
    if (rest != NULL && (rest[0] == '.' || rest[0] == ',')) {
        return "is not a time"; /* It would be a fraction of a minute. */
    }
    rest = rest != NULL && rest[0] == ':' ? strptime(rest, ":%S", &t) : rest;
    if (rest == NULL || !time_finish(&t, &rest, &ms)) {
        return "is not a time";
    }
    rest += strspn(rest, " ");
    if (rest[0] == '\0') {
        return "has no time zone";
    }
    if (strcasecmp(rest, "Z") != 0 && strcasecmp(rest, "UTC") != 0 &&
        strcasecmp(rest, "GMT") != 0) {
        rest = strptime(rest, "%z", &zone);
        if (rest == NULL || rest[0] != '\0') {
            return "has a time zone that is neither Z nor an offset";
        }
    }
    ms -= (int64_t)zone.tm_gmtoff * 1000;
    *out_ms = ms < 0 ? 0 : (uint64_t)ms;
    return NULL;
}

const char *backup_time_parse(const char *text, uint64_t now_ms, uint64_t *out_ms)
{
    struct kv_bytes bare = parse_bare(kv_bytes_str(text));
    char copy[TIME_TEXT_BYTES];
    uint64_t ago_ms = 0;

    if (bare.len == 0 || bare.len >= sizeof copy) {
        return "is not a time";
    }
    (void)snprintf(copy, sizeof copy, "%.*s", (int)bare.len, (const char *)bare.data);
    if (backup_time_of_name(copy, out_ms)) {
        return NULL;
    }
    if (bare.len > 4 && strcasecmp(copy + bare.len - 4, " ago") == 0) {
        copy[bare.len - 4] = '\0';
    }
    if (strcasecmp(copy, "now") == 0 ||
        (copy[0] != '+' && backup_duration_parse(copy + (copy[0] == '-'), &ago_ms))) {
        *out_ms = now_ms - KV_MIN(now_ms, ago_ms);
        return NULL;
    }
    return date_parse(copy, out_ms);
}
