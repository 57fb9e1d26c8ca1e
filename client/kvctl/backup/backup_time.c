/* client/kvctl/backup/backup_time.c - formats and parses the times of backups. */
#include "client/kvctl/backup/backup_time.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <time.h>

#include "common/base/duration.h"
#include "common/util/parse.h"
#include "common/util/text.h"

#define DIGITS "0123456789"

enum {
    TIME_TEXT_BYTES = 64,
    EPOCH_DIGITS_MAX = 11,
};

const char *backup_time_text(uint64_t ms, char out[BACKUP_TIME_BYTES])
{
    return text_utc(ms, out);
}

const char *backup_time_name(uint64_t ms, char out[BACKUP_TIME_BYTES])
{
    char *to = out;

    for (const char *from = text_utc(ms, out); *from != '\0'; from++) {
        if (*from != '-' && *from != ':') {
            *to++ = *from;
        }
    }
    *to = '\0';
    return out;
}

/* Consumes an optional fraction of a second. Returns false for a day that does not
 * exist or precedes 1970. */
static bool time_finish(struct tm *t, const char **io_text, int64_t *out_ms)
{
    const char *p = *io_text;
    int day = t->tm_mday;

    if (t->tm_sec == 60) {
        t->tm_sec = 59; /* A leap second. */
    }
    *out_ms = (int64_t)timegm(t) * MS_PER_S;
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
    const char *rest;
    int64_t ms;

    if (strspn(text, DIGITS) != 8) {
        return false;
    }
    rest = strptime(text, "%Y%m%dT%H%M%S", &t);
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

/* Parses +HH, +HHMM or +HH:MM. musl's strptime() has no %z. */
static bool offset_parse(const char *text, long *out_s)
{
    const char *minutes;

    if ((text[0] != '+' && text[0] != '-') || strspn(text + 1, DIGITS) < 2) {
        return false;
    }
    minutes = text + 3;
    if (minutes[0] == ':') {
        minutes++;
    }
    if (minutes[0] != '\0' &&
        (strspn(minutes, DIGITS) != 2 || minutes[0] > '5' || minutes[2] != '\0')) {
        return false;
    }
    *out_s =
        (((text[1] - '0') * 10L + text[2] - '0') * 60 + strtol(minutes, NULL, 10)) *
        (text[0] == '-' ? -60 : 60);
    return true;
}

/* Finds a zone's offset from UTC. Names such as CST are ambiguous, so only the name
 * that the local zone has at the time `t` is accepted. */
static bool zone_parse(const char *text, const struct tm *t, long *out_s)
{
    if (strcasecmp(text, "Z") == 0 || strcasecmp(text, "UTC") == 0 ||
        strcasecmp(text, "GMT") == 0) {
        *out_s = 0;
        return true;
    }
    if (offset_parse(text, out_s)) {
        return true;
    }
    for (int is_dst = 0; is_dst <= 1; is_dst++) {
        struct tm local = *t;

        local.tm_isdst = is_dst;
        if (mktime(&local) != -1 && local.tm_isdst == is_dst &&
            strcasecmp(text, local.tm_zone) == 0) {
            *out_s = local.tm_gmtoff;
            return true;
        }
    }
    return false;
}

/* Rewrites the output of date(1) for date_parse(), and leaves other text unchanged. */
static void date_output_rewrite(char text[TIME_TEXT_BYTES])
{
    /* The formats before and after the zone. */
    static const char *const forms[][2] = {
        {"%a %b %d %I:%M:%S %p ", " %Y"}, {"%a %b %d %T ", " %Y"},
        {"%a %d %b %T ", " %Y"},          {"%a %d %b %Y %I:%M:%S %p ", ""},
        {"%a %d %b %Y %T ", ""},          {"%a, %d %b %Y %T ", ""},
    };

    for (size_t i = 0; i < KV_ARRAY_COUNT(forms); i++) {
        struct tm t = {0};
        const char *zone = strptime(text, forms[i][0], &t);
        size_t zone_len;
        const char *rest;

        if (zone == NULL) {
            continue;
        }
        zone_len = strcspn(zone, " ");
        rest = strptime(zone + zone_len, forms[i][1], &t);
        if (rest != NULL && rest[0] == '\0') {
            char iso[TIME_TEXT_BYTES] = "";
            size_t len = strftime(iso, sizeof iso, "%Y-%m-%d %T ", &t);

            (void)snprintf(iso + len, sizeof iso - len, "%.*s", (int)zone_len, zone);
            memcpy(text, iso, sizeof iso);
            return;
        }
    }
}

static const char *epoch_parse(const char *text, uint64_t *out_ms)
{
    size_t digits = strspn(text, DIGITS);
    const char *rest = text + digits;
    time_t s = (time_t)strtoll(text, NULL, 10);
    struct tm t;
    int64_t ms;

    if (digits == 0 || digits > EPOCH_DIGITS_MAX || gmtime_r(&s, &t) == NULL ||
        !time_finish(&t, &rest, &ms) || rest[0] != '\0') {
        return "is not a time in seconds since 1970";
    }
    *out_ms = (uint64_t)ms;
    return NULL;
}

/* Says what is wrong with a text that does not begin with a date. */
static const char *undated_problem(const char *text)
{
    struct tm t = {0};

    if (strptime(text, "%H:%M", &t) != NULL) {
        return "has no date";
    }
    if (text[0] != '\0' && text[strspn(text, DIGITS)] == '\0') {
        return "has no unit";
    }
    return "is not a time";
}

static const char *date_parse(const char *text, uint64_t *out_ms)
{
    struct tm t = {0};
    long offset_s;
    const char *rest = NULL;
    int64_t ms;

    if (strspn(text, DIGITS) == 4) {
        rest = strptime(text, "%Y-%m-%d", &t);
    }
    if (rest == NULL) {
        return undated_problem(text);
    }
    if (rest[0] == '\0') {
        return "has no time of day";
    }
    if (strchr("Tt ", rest[0]) == NULL) {
        return "is not a time";
    }
    rest = strptime(rest + 1, "%H:%M", &t);
    if (rest != NULL && (rest[0] == '.' || rest[0] == ',')) {
        return "is not a time"; /* It would be a fraction of a minute. */
    }
    if (rest != NULL && rest[0] == ':') {
        rest = strptime(rest, ":%S", &t);
    }
    if (rest == NULL || !time_finish(&t, &rest, &ms)) {
        return "is not a time";
    }
    rest += strspn(rest, " ");
    if (rest[0] == '\0') {
        return "has no time zone";
    }
    if (!zone_parse(rest, &t, &offset_s)) {
        return "has a time zone that is neither Z, an offset, nor this machine's zone "
               "on that date";
    }
    ms -= (int64_t)offset_s * MS_PER_S;
    *out_ms = ms < 0 ? 0 : (uint64_t)ms;
    return NULL;
}

const char *backup_time_parse(const char *text, uint64_t now_ms, uint64_t *out_ms)
{
    struct kv_bytes bare = parse_bare(kv_bytes_str(text));
    char copy[TIME_TEXT_BYTES];
    const char *duration;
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
    duration = copy[0] == '-' ? copy + 1 : copy;
    if (strcasecmp(copy, "now") == 0 ||
        (copy[0] != '+' && backup_duration_parse(duration, &ago_ms))) {
        *out_ms = now_ms - KV_MIN(now_ms, ago_ms);
        return NULL;
    }
    date_output_rewrite(copy);
    if (copy[0] == '@') {
        return epoch_parse(copy + 1, out_ms);
    }
    return date_parse(copy, out_ms);
}
