/* client/kvctl/backup/import_input.c - reads and decodes the file of an import, while
 * its puts proceed. */
#include <errno.h>
#include <poll.h>
#include <sys/stat.h>
#include <unistd.h>

#include "client/kvctl/backup/import_parts.h"
#include "client/kvctl/backup/restore.h"
#include "common/io/monotonic.h"
#include "common/util/parse.h"

/* Returns a timeout for poll(). */
static int input_wait_ms(const struct import *im)
{
    uint64_t now_ms = monotonic_ms();

    if (im->collect_end_ms == 0) {
        return uv_backend_timeout(im->loop);
    }
    /* Nothing has been sent yet, so the client needs no timer. */
    return (int)(KV_MAX(im->collect_end_ms, now_ms) - now_ms);
}

/* Waits for input while the puts in flight proceed. Returns false after a failure or a
 * signal. */
static bool input_wait(struct import *im)
{
    struct pollfd fds[] = {{.fd = im->file, .events = POLLIN},
                           {.fd = uv_backend_fd(im->loop), .events = POLLIN}};

    while (fds[0].revents == 0 && !im->is_ended) {
        (void)poll(fds, 2, input_wait_ms(im));
        (void)uv_run(im->loop, UV_RUN_NOWAIT);
        import_look(im);
        if (fds[0].revents == 0 && im->collect_end_ms != 0 &&
            monotonic_ms() >= im->collect_end_ms) {
            import_pipeline_begin(im);
        }
    }
    return !im->is_ended;
}

/* Appends input to im->raw. Returns false at the end of the input, or if the import has
 * ended. */
static bool raw_read(struct import *im)
{
    ssize_t len = -1;

    if (!input_wait(im)) {
        return false;
    }
    do {
        len = read(im->file, im->raw + im->raw_len, IO_BUFFER_BYTES - im->raw_len);
    } while (len < 0 && errno == EINTR);
    if (len < 0) {
        im->is_ended = true;
        im->status =
            ctl_fail(CTL_DATA, "cannot read %s: %s", im->name, strerror(errno));
        return false;
    }
    im->raw_len += (size_t)len;
    im->bytes_read += (size_t)len;
    return len > 0;
}

/* Detects the file's format and encoding. Returns false if it is a backup, or after an
 * error. */
static bool input_begin(struct import *im)
{
    const char *what;

    while (im->raw_len < UTF_DETECT_BYTES && raw_read(im)) {
    }
    if (!im->is_ended && backup_has_magic(kv_mem(im->raw, im->raw_len))) {
        im->is_backup = true;
        im->is_ended = true;
        return false;
    }
    what = utf_detect(im->ctl, kv_bytes(im->raw, im->raw_len), "import");
    if (what == NULL && parse_has_utf16_mark(kv_bytes(im->raw, im->raw_len))) {
        im->to_utf8 = iconv_open("UTF-8", "UTF-16");
        im->is_utf16 = (intptr_t)im->to_utf8 != -1;
        if (!im->is_utf16) { /* glibc loads the converter from a file. */
            what = "encoded as UTF-16, which this system's iconv cannot convert; save "
                   "it as UTF-8";
        }
    }
    if (what != NULL && im->status == CTL_OK) {
        im->is_refused = true;
        im->is_ended = true;
        im->status = ctl_fail(CTL_DATA, "%s is %s", im->name, what);
    }
    return !im->is_ended;
}

/* Moves the complete characters of im->raw to im->text. Returns false after an
 * error. */
static bool raw_decode(struct import *im)
{
    size_t room = IO_TEXT_BYTES;
    char *in = (char *)im->raw;
    char *out = im->text;
    size_t rc;

    if (!im->is_utf16) {
        memcpy(im->text, im->raw, im->raw_len);
        im->text_end = im->raw_len;
        im->raw_len = 0;
        return true;
    }
    rc = iconv(im->to_utf8, &in, &im->raw_len, &out, &room);
    if (rc == (size_t)-1 && errno == EILSEQ) {
        im->is_ended = true;
        im->status = ctl_fail(CTL_DATA, "%s: invalid UTF-16 at byte %llu", im->name,
                              (unsigned long long)(im->bytes_read - im->raw_len));
        return false;
    }
    memmove(im->raw, in, im->raw_len);
    im->text_end = (size_t)(out - im->text);
    return true;
}

/* Refills im->text once it is consumed. Returns false if there is no more input. */
static bool input_read(struct import *im)
{
    bool is_first = im->bytes_read == 0;
    bool has_input;

    im->text_at = 0;
    im->text_end = 0;
    if (is_first) {
        has_input = input_begin(im);
    } else {
        has_input = raw_read(im);
    }
    if (!has_input) {
        return false;
    }
    if (!raw_decode(im)) {
        return false;
    }
    if (is_first && memchr(im->text, '\n', im->text_end) == NULL &&
        memchr(im->text, '\r', im->text_end) != NULL) {
        im->objects.newline = '\r';
    }
    return im->bytes_read > 0;
}

enum objects_found import_object_find(struct import *im)
{
    enum objects_found found = OBJECTS_NONE;

    while (found == OBJECTS_NONE) {
        if (im->text_at == im->text_end && !input_read(im)) {
            if (im->is_ended) {
                return OBJECTS_NONE;
            }
            return objects_end(&im->objects);
        }
        im->text_at += objects_take(&im->objects, im->text + im->text_at,
                                    im->text_end - im->text_at, &found);
    }
    return found;
}

int import_input_open(struct import *im)
{
    const char *path = im->ctl->words[0];
    int status = source_file(im->ctl, path, &im->file);
    struct stat about = {0};

    if (strcmp(path, "-") == 0) {
        im->name = "stdin";
    } else {
        im->name = ctl_escape(im->ctl, kv_str(path));
    }
    if (status != CTL_OK) {
        return status;
    }
    if (fstat(im->file, &about) == 0 && S_ISREG(about.st_mode)) {
        im->file_bytes = (uint64_t)about.st_size;
    }
    im->is_backup = S_ISDIR(about.st_mode);
    return CTL_OK;
}
