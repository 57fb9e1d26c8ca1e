/* client/kvctl/backup/import_parts.h - the state of one import, shared by its files.
 *
 * Threads:  one. */
#ifndef KV_CLIENT_KVCTL_BACKUP_IMPORT_PARTS_H
#define KV_CLIENT_KVCTL_BACKUP_IMPORT_PARTS_H

#include <iconv.h>
#include <uv.h>

#include "client/kvctl/backup/flight.h"
#include "client/kvctl/backup/import_unit.h"
#include "client/kvctl/core/scan.h"

enum {
    IO_BUFFER_BYTES = 64 * 1024,
    IO_TEXT_BYTES = IO_BUFFER_BYTES * 3 / 2, /* The buffer's UTF-16 as UTF-8. */
    IO_BUCKETS = 4096,
};

struct import;

struct import_slot {
    struct import *im;
    uint64_t line;   /* First line of the put's object; 0 if the slot is free. */
    uint64_t resume; /* Line from which to read that object again. */
    uint64_t hash;   /* Hash of the key. */
    struct import_slot *next; /* In its bucket, or in the free list. */
    struct window_ticket ticket;
};

/* The keys that are skipped for one reason, which makes the import fail. */
struct import_skipped {
    uint64_t count;
    const char *first; /* Names the first key and its line. */
};

struct import {
    struct ctl *ctl;
    uv_loop_t *loop;
    struct kv_request put; /* Options common to all puts, such as a fence. */
    const char *name;      /* The file's name, for messages. */
    int file;
    uint64_t file_bytes; /* 0: unknown. */
    uint8_t *raw;        /* Input that is not decoded yet. */
    size_t raw_len;
    bool is_utf16;
    iconv_t to_utf8; /* Open if is_utf16. */
    char *text;      /* Decoded input, parsed up to text_at. */
    size_t text_at;
    size_t text_end;
    uint64_t bytes_read;
    struct objects objects;
    struct record record;
    struct held held;
    /* Line from which to read the current object again; 0 once its put has started. */
    uint64_t current_resume;
    struct kv_bytes prefix;
    struct unit unit;
    bool is_pipelined;       /* The input is no unit. */
    uint32_t unit_started;   /* The collected records whose puts have started. */
    uint64_t collect_end_ms; /* 0: no limit. */
    struct updates updates;
    struct {
        uint64_t elsewhere; /* Keys outside the prefix. */
        struct import_skipped leased, too_long, filters;
    } left;
    bool is_foreign; /* The input is a dump of another store. */
    bool is_partial; /* The dump is marked as incomplete. */
    bool is_backup;
    struct flight flight;
    bool is_ended;   /* No more objects are read. */
    bool is_dropped; /* Puts in flight are abandoned. */
    bool is_refused; /* The whole file was rejected. */
    int status;      /* Exit status of the first failure. */
    struct ctl_progress progress;
    struct import_lost {
        uint64_t count;
        uint64_t line; /* First line with this loss. */
    } lost[RECORD_LOSSES];
    struct import_slot slots[FLIGHT_PUTS_MAX];
    uint32_t slots_count; /* Of those that have been used. */
    struct import_slot *free;
    struct import_slot *buckets[IO_BUCKETS]; /* The occupied slots, by hash. */
};

/* ---- import_put.c ---- */

/* Returns the number of leading lines that are certainly imported. */
uint64_t import_lines_done(const struct import *im);
/* Stops reading, and reports the failure if it is the first. */
void import_line_wrong(struct import *im, int status, uint64_t line, const char *why);
/* Checks for signals. The first stops reading and waits for the puts in flight; the
 * second abandons them. */
void import_look(struct import *im);
/* Gives up on one transaction, and starts the puts of the collected records. */
void import_pipeline_begin(struct import *im);
void import_record_put(struct import *im);
void import_unit_end(struct import *im);

/* ---- import_input.c ---- */

/* Opens the file or stdin. Returns CTL_OK, or prints an error and returns an exit
 * status. */
int import_input_open(struct import *im);
enum objects_found import_object_find(struct import *im);

/* ---- import_report.c ---- */

void import_report(const struct import *im, uint64_t skip);

#endif
