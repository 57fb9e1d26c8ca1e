/* tests/bench/backup_write.c - writes a large continuous backup without a cluster.
 *
 *   kvbackupwrite DIR MB VALUE_BYTES text|binary
 *
 * Two thirds of the size are a base with keys under bench/ and ten under user/. The
 * rest are changes of random keys under bench/. The last point deletes those under
 * user/. */
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/kvctl/backup/backup_file.h"
#include "common/base/prng.h"
#include "rpc/feature_level.h"

enum {
    USERS = 10,
    POINTS = 1000,
    EVERY_MS = 10 * 1000,
};

static struct backup_end end = {
    .moment_ms = 1798000000000, .rev = 1, .w = "1 of 1", .link = 1, .pos = {"p", 1}};
static struct backup_writer writer;
static struct buf text;
static struct prng prng;
static FILE *file;
static uint8_t values[2 * KV_VALUE_BYTES_MAX];
static size_t value_bytes;

static void must(bool is_done)
{
    if (!is_done) {
        perror("kvbackupwrite");
        exit(1);
    }
}

static void text_write(void)
{
    must(fwrite(text.data, 1, text.len, file) == text.len);
    buf_reset(&text);
}

static void file_begin(const char *dir, uint64_t after)
{
    char path[PATH_MAX], time[BACKUP_TIME_BYTES];

    (void)snprintf(path, sizeof path, "%s/%s-%s.jsonl", dir,
                   backup_time_name(end.moment_ms, time),
                   after == 0 ? "base" : "changes");
    file = fopen(path, "we");
    must(file != NULL);
    backup_write_header(&writer, &text,
                        &(struct backup_header){.level = LEVEL_PROGRESS,
                                                .id = 1,
                                                .cluster = 1,
                                                .every_ms = EVERY_MS,
                                                .after = after});
}

static void file_end(void)
{
    text_write();
    must(fclose(file) == 0);
}

static void key_write(enum backup_kind kind, const char *prefix, uint64_t number)
{
    const uint8_t *value = values + prng_below(&prng, KV_VALUE_BYTES_MAX);
    char key[32];

    (void)snprintf(key, sizeof key, "%s/%010llu", prefix, (unsigned long long)number);
    backup_write_line(&writer,
                      &(struct backup_line){.kind = kind,
                                            .key = kv_str(key),
                                            .value = kv_mem(value, value_bytes),
                                            .rev = ++end.rev});
    text_write();
}

int main(int argc, char **argv)
{
    uint64_t bytes = argc == 5 ? strtoull(argv[2], NULL, 10) * 1000 * 1000 : 0,
             keys = 0;

    value_bytes = argc == 5 ? strtoul(argv[3], NULL, 10) : 0;
    if (bytes == 0 || value_bytes > KV_VALUE_BYTES_MAX) {
        (void)fputs("usage: kvbackupwrite DIR MB VALUE_BYTES text|binary\n", stderr);
        return 2;
    }
    prng_init(&prng, 1);
    for (size_t i = 0; i < sizeof values; i++) {
        values[i] = (uint8_t)(argv[4][0] == 't' ? ' ' + prng_below(&prng, 95)
                                                : prng_below(&prng, 256));
    }
    buf_init(&text, 2 * (size_t)BACKUP_LINE_BYTES_MAX);
    file_begin(argv[1], 0);
    while (writer.tally.bytes < bytes * 2 / 3) {
        key_write(BACKUP_KEY, "bench", keys++);
    }
    for (uint64_t i = 0; i < USERS; i++) {
        key_write(BACKUP_KEY, "user", i);
    }
    backup_write_end(&writer, &end);
    file_end();
    end.moment_ms += EVERY_MS;
    file_begin(argv[1], end.link);
    for (uint64_t point = 1; point <= POINTS; point++, end.moment_ms += EVERY_MS) {
        while (writer.tally.bytes < bytes / 3 * point / POINTS) {
            key_write(BACKUP_KEY, "bench", prng_below(&prng, keys));
        }
        for (uint64_t i = 0; point == POINTS && i < USERS; i++) {
            key_write(BACKUP_GONE, "user", i);
        }
        (void)backup_write_point(&writer, &end);
    }
    file_end();
    buf_close(&text);
    return 0;
}
