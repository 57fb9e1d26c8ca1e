/* tests/fuzz/fuzz_kvctl_import.c - parses a `kvctl import` file, a backup, a change
 * file or the time of --at.
 *
 * Accepted keys and values must be within kvd's limits, and the result must not depend
 * on how the input is split into chunks. Skipping rows must not change which recovery
 * points are found. */
#include <fcntl.h>
#include <unistd.h>

#include "client/kvctl/backup/backup_file.h"
#include "client/kvctl/backup/import.h"
#include "common/base/hash.h"
#include "rpc/limits.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len);

#define YEAR_10000_MS UINT64_C(253402300800000)

enum {
    INPUT_MAX = 16 * 1024,
    ROOM = 2048, /* Per object; small, so that some objects do not fit. */
};

/* Adds the parse result to the hash. Returns false if parsing stops here. */
static bool take(struct ctl *ctl, const struct objects *o, enum objects_found found,
                 struct record *r, uint64_t *io_hash)
{
    const char *why = NULL;
    json_t *object = record_parse(ctl, o, found, &why);

    KV_ASSERT((object == NULL) == (why != NULL));
    if (object != NULL) {
        why = record_read(ctl, object, o, r);
    }
    if (why != NULL) {
        KV_ASSERT(why[0] != '\0' && strchr(why, '\n') == NULL);
        *io_hash = kv_hash64_seed(why, strlen(why), *io_hash);
    } else if (!r->is_frame && !r->is_long) {
        KV_ASSERT(r->key.len >= 1 && r->key.len <= KV_KEY_BYTES_MAX);
        KV_ASSERT(r->value.len <= KV_VALUE_BYTES_MAX &&
                  r->ttl_ms <= KV_LONG_TTL_MS_MAX);
        *io_hash = kv_hash64_seed(r->key.data, r->key.len, *io_hash);
        *io_hash = kv_hash64_seed(r->value.data, r->value.len, *io_hash);
    }
    json_decref(object);
    return why == NULL;
}

static uint64_t text_read(struct ctl *ctl, const char *text, size_t len, size_t step)
{
    static uint8_t decoded[RECORD_BYTES];
    static char room[ROOM];
    struct record r = {.bytes = decoded};
    enum objects_found found;
    bool goes_on = true;
    uint64_t hash = 0;
    struct objects o;

    objects_init(&o, room, sizeof room, 0);
    for (size_t at = 0; at < len && goes_on;) {
        at += objects_take(&o, text + at, KV_MIN(step, len - at), &found);
        goes_on = found == OBJECTS_NONE || take(ctl, &o, found, &r, &hash);
    }
    found = goes_on ? objects_end(&o) : OBJECTS_NONE;
    if (found != OBJECTS_NONE) {
        (void)take(ctl, &o, found, &r, &hash);
    }
    return hash;
}

/* What a reader has accepted. */
struct reading {
    uint64_t points; /* Including an end line. */
    uint64_t links;  /* Their hash, up to the number that was asked for. */
};

static struct reading backup_take(struct kv_view all, bool skips, uint64_t points_max)
{
    int nothing = open("/dev/null", O_RDONLY | O_CLOEXEC);
    struct backup_line l = {.kind = BACKUP_HEADER};
    struct reading out = {0};
    struct backup_reader r;
    bool is_open = backup_reader_open(&r, nothing, all);

    r.skips_keys = r.skips_filters = skips;
    while (is_open && l.kind != BACKUP_END && backup_read(&r, &l)) {
        if (l.kind == BACKUP_KEY || l.kind == BACKUP_FILTER ||
            l.kind == BACKUP_FILTER_RESET) {
            KV_ASSERT(l.key.len >= 1 && l.key.len <= KV_KEY_BYTES_MAX);
            KV_ASSERT(l.value.len <= KV_VALUE_BYTES_MAX);
        }
        if (l.kind == BACKUP_POINT || l.kind == BACKUP_END) {
            char time[BACKUP_TIME_BYTES];

            KV_ASSERT((l.kind == BACKUP_POINT) == (r.header.after != 0));
            KV_ASSERT(r.end.pos.len <= KV_TOKEN_BYTES_MAX);
            KV_ASSERT(r.end.pos.len > 0 || l.kind == BACKUP_END);
            backup_time_text(backup_point_ms(&r.end), time);
            if (out.points++ < points_max) {
                out.links = kv_hash64_seed(time, strlen(time), out.links ^ r.end.link);
            }
        }
    }
    if (is_open && r.header.after != 0 && backup_reader_is_torn(&r)) {
        KV_ASSERT(r.tally.bytes == all.len); /* Otherwise a point could follow. */
    }
    backup_reader_close(&r);
    (void)close(nothing);
    return out;
}

/* A reader that skips rows finds more points only if it has skipped an invalid row. */
static void backup_compare(struct kv_view all)
{
    struct reading parsed = backup_take(all, false, UINT64_MAX);
    struct reading skipped = backup_take(all, true, parsed.points);

    KV_ASSERT(skipped.points >= parsed.points);
    KV_ASSERT(skipped.links == parsed.links);
}

/* Parses the input as a string. An accepted time is the same after it is printed. */
static void time_take(struct kv_bytes in)
{
    const uint64_t now_ms = UINT64_C(1800000000000);
    char text[2 * BACKUP_TIME_BYTES + 16] = "";
    uint64_t ms = UINT64_MAX, again_ms = 0;
    const char *why;

    if (in.len > 0) {
        memcpy(text, in.data, KV_MIN(in.len, sizeof text - 1));
    }
    why = backup_time_parse(text, now_ms, &ms);
    KV_ASSERT((why == NULL) == (ms != UINT64_MAX));
    if (ms < YEAR_10000_MS) {
        why = backup_time_parse(backup_time_text(ms, text), now_ms, &again_ms);
        KV_ASSERT(why == NULL && again_ms == ms);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    struct kv_bytes in = kv_bytes(data, KV_MIN(len, (size_t)INPUT_MAX));
    struct ctl ctl = {.timeout_ms = 0};

    arena_init(&ctl.arena, INPUT_MAX, 0);
    time_take(in);
    if (backup_has_magic(kv_mem(in.data, in.len))) {
        backup_compare(kv_mem(in.data, in.len));
    } else if (len > 0 && utf_detect(&ctl, in, "import") == NULL) {
        const char *text = (const char *)in.data;
        uint64_t whole = text_read(&ctl, text, in.len, INPUT_MAX);
        uint64_t bytewise = text_read(&ctl, text, in.len, 1);

        KV_ASSERT(whole == bytewise);
    }
    arena_close(&ctl.arena);
    return 0;
}
