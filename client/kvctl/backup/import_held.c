/* client/kvctl/backup/import_held.c - holds decoded records in a temporary file.
 *
 * Each record is a struct held_head, followed by its key and its value. Only the
 * process that has written the file reads it. */
#include <errno.h>
#include <unistd.h>

#include "client/kvctl/backup/import.h"
#include "client/kvctl/backup/restore.h"

struct held_head {
    uint64_t line, resume, ttl_ms, lost, key_len, value_len;
};

static int held_fail(void)
{
    return ctl_fail(
        CTL_DATA,
        "a dump is checked before it is imported, but its temporary copy in "
        "%s has failed: %s. Set TMPDIR to another directory",
        source_dir(), strerror(errno));
}

static int held_open(struct held *h)
{
    int fd = source_temporary_open();
    int status;

    if (fd < 0) {
        return held_fail();
    }
    h->file = fdopen(fd, "w+");
    if (h->file == NULL) {
        status = held_fail();
        (void)close(fd);
        return status;
    }
    return CTL_OK;
}

int held_add(struct held *h, const struct record *r)
{
    const struct held_head head = {.line = r->line,
                                   .resume = r->resume,
                                   .ttl_ms = r->ttl_ms,
                                   .lost = r->lost,
                                   .key_len = r->key.len,
                                   .value_len = r->value.len};
    int status = CTL_OK;

    if (h->file == NULL) {
        h->resume = r->resume;
        status = held_open(h);
    }
    if (status != CTL_OK) {
        return status;
    }
    (void)fwrite(&head, sizeof head, 1, h->file);
    (void)fwrite(r->key.data, 1, r->key.len, h->file);
    (void)fwrite(r->value.data, 1, r->value.len, h->file);
    if (ferror(h->file)) {
        return held_fail();
    }
    h->count++;
    return CTL_OK;
}

int held_take(struct held *h, struct record *out)
{
    struct held_head head;
    size_t len;

    KV_ASSERT(h->taken < h->count);
    if (h->taken == 0 && fseek(h->file, 0, SEEK_SET) != 0) {
        return held_fail();
    }
    if (fread(&head, sizeof head, 1, h->file) != 1) {
        return held_fail();
    }
    len = head.key_len + head.value_len;
    KV_ASSERT(len <= RECORD_BYTES);
    if (fread(out->bytes, 1, len, h->file) != len) {
        return held_fail();
    }
    *out = (struct record){.key = kv_mem(out->bytes, head.key_len),
                           .value = kv_mem(out->bytes + head.key_len, head.value_len),
                           .ttl_ms = head.ttl_ms,
                           .lost = (uint32_t)head.lost,
                           .line = head.line,
                           .resume = head.resume,
                           .bytes = out->bytes};
    h->taken++;
    h->resume = head.resume;
    return CTL_OK;
}

void held_close(struct held *h)
{
    if (h->file != NULL) {
        (void)fclose(h->file);
    }
    *h = (struct held){0};
}
