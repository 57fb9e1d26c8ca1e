/* client/kvctl/backup/backup_time.h - the times of backups as text. All are in ms since
 * 1970. Only the name of a local time zone depends on the environment. */
#ifndef KV_CLIENT_KVCTL_BACKUP_BACKUP_TIME_H
#define KV_CLIENT_KVCTL_BACKUP_BACKUP_TIME_H

#include <stdbool.h>
#include <stdint.h>

enum {
    BACKUP_TIME_BYTES = 32,
};

/* The fnmatch() pattern of backup_time_name(). */
#define BACKUP_TIME_NAME "[0-9]???????T??????.???Z"

/* Format a time as "2026-12-20T03:00:41.207Z", or for a file name as
 * "20261220T030041.207Z". Both return `out`. */
const char *backup_time_text(uint64_t ms, char out[BACKUP_TIME_BYTES]);
const char *backup_time_name(uint64_t ms, char out[BACKUP_TIME_BYTES]);

/* Parses the time in a file name at the start of `text`. */
bool backup_time_of_name(const char *text, uint64_t *out_ms);

/* Parses a duration that has a unit, such as "7d". */
bool backup_duration_parse(const char *text, uint64_t *out_ms);

/* Parses a time that a person wrote: RFC 3339 with optional seconds and "T" or a space,
 * the English output of date(1), "@" and Unix seconds, the time in a file name, "now",
 * or a duration before now_ms. Returns NULL, or what is wrong with the text, such as
 * "has no time zone". */
const char *backup_time_parse(const char *text, uint64_t now_ms, uint64_t *out_ms);

#endif
