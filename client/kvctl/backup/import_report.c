/* client/kvctl/backup/import_report.c - the summary of an import. */
#include <stdio.h>

#include "client/kvctl/backup/import_parts.h"
#include "client/kvctl/backup/restore.h"

static void left_print(const struct import *im, uint64_t count, const char *why)
{
    if (count > 0) {
        fprintf(stderr, "; %s %s", restore_count(im->ctl, count, NULL), why);
    }
}

static void skipped_print(const struct import *im, const struct import_skipped *skipped,
                          const char *why)
{
    if (skipped->count > 0) {
        fprintf(stderr, "; %s skipped, the first %s: %s",
                restore_count(im->ctl, skipped->count, NULL), skipped->first, why);
    }
}

static const char *written_text(const struct import *im)
{
    if (im->is_foreign) { /* One line may hold all its keys. */
        return restore_count(im->ctl, im->updates.written, "key");
    }
    return ctl_text(im->ctl, "%llu lines", (unsigned long long)im->updates.written);
}

void import_report(const struct import *im, uint64_t skip)
{
    static const char *const texts[] = {
#define LOSS_TEXT(name, text) text,
        RECORD_LOSS_MAP(LOSS_TEXT)
#undef LOSS_TEXT
    };

    if (im->is_refused) {
        return;
    }
    for (int i = 0; i < RECORD_LOSSES; i++) {
        if (im->lost[i].count > 0) {
            fprintf(stderr, "kvctl: keys with %s: %llu, the first in line %llu\n",
                    texts[i], (unsigned long long)im->lost[i].count,
                    (unsigned long long)im->lost[i].line);
        }
    }
    if (im->is_partial) {
        ctl_say("%s is marked as a partial dump; was it created with --limit?",
                im->name);
    }
    fprintf(stderr, "kvctl: %s", updates_text(&im->updates, written_text(im)));
    if (im->is_pipelined && im->status == CTL_OK && im->updates.written > 1) {
        (void)fputs("; not as one transaction", stderr);
    }
    left_print(im, im->left.elsewhere, "outside the prefix");
    skipped_print(im, &im->left.leased,
                  "they had a lease and would never expire (--leased imports them)");
    skipped_print(im, &im->left.too_long,
                  "the key exceeds 480 bytes or the value exceeds 1 MiB");
    skipped_print(im, &im->left.filters,
                  "only a backup has the bits of a Bloom filter");
    if (im->status != CTL_OK && !im->updates.is_dry_run) {
        fprintf(stderr, "; resume with: --skip %llu", (unsigned long long)skip);
    } else if (im->status == CTL_OK && im->bytes_read == 0) {
        fprintf(stderr, ": %s is empty", im->name);
    }
    (void)fputc('\n', stderr);
}
