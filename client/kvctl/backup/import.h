/* client/kvctl/backup/import.h - how `import` reads a file: text, objects, records.
 *
 * The parts are pure: bytes go in, and come out as UTF-8 (utf), as JSON objects with
 * their lines (objects), as a key and its value (record). None of them holds more than
 * one object, however long the file is.
 *
 * Threads:  one owner at a time.
 */
#ifndef KV_CLIENT_KVCTL_BACKUP_IMPORT_H
#define KV_CLIENT_KVCTL_BACKUP_IMPORT_H

#include "client/kvctl/core/out.h"

/* ---- import_encoding.c ---- */

enum {
    UTF_HEAD = 20, /* Bytes that tell what a file is. */
};

/* What the first bytes of a file say, UTF_HEAD of them or all that there are: NULL, or
 * that it is no text, as in "it is ...", and what to do. `command` is kvctl's that was
 * given the file: "import". */
const char *utf_detect(struct ctl *ctl, struct kv_bytes head, const char *command);

/* Writes the bytes as UTF-8, at most 3 for each 2; returns how many of them it took:
 * half a character stays. `high` is parse_utf16_high() of the file. */
size_t utf_decode(int high, struct kv_bytes in, char *out, size_t *out_len);

/* ---- import_json.c ---- */

enum objects_found {
    OBJECTS_NONE, /* Not yet. */
    OBJECTS_ONE,  /* An object, or one that breaks off where JSON cannot go on. */
    OBJECTS_LONG, /* The beginning of one that has no room. */
    OBJECTS_TEXT, /* The beginning of a line that is something else. */
    OBJECTS_CUT,  /* The end, in the middle of a list. */
};

enum objects_list {
    OBJECTS_LINES, /* In no list. */
    OBJECTS_ARRAY, /* [ {...}, {...} ] */
    OBJECTS_KVS,   /* {"header":{...}, "kvs":[ {...} ], ...}, as etcd writes it. */
    OBJECTS_ITEMS, /* {"items":[ {...} ], ...}, as `kvctl range -o json` does. */
};

/* Objects one behind the other: a line each, over several lines, or in a list. Of an
 * object that has a list, `text` keeps frame_len bytes while its members are read; the
 * object itself comes behind them, with null instead of the list. */
struct objects {
    char *text; /* room bytes, the caller's; the object is behind frame_len. */
    size_t room;
    size_t len;
    size_t frame_len;
    enum objects_list list;
    char newline;  /* '\n', or '\r' where there is no other. */
    char before;   /* The last character outside of strings. */
    uint32_t mark; /* Bytes of a byte-order mark, which files have that were joined. */
    uint32_t depth;
    bool in_string;
    bool in_escape;
    bool in_text;
    size_t name;      /* Where the last string of the object itself begins. */
    uint64_t skip;    /* Lines that are not looked at. */
    uint64_t line;    /* Where reading is; counted from 1, as the others. */
    uint64_t begin;   /* Where the object begins. */
    uint64_t resume;  /* From which line on it can be read again: often the same. */
    uint64_t end;     /* Where the last one ended. */
    uint64_t listing; /* Where the list begins. */
};

void objects_init(struct objects *o, char *text, size_t room, uint64_t skip);
/* Reads until something is found; returns how many bytes that took. */
size_t objects_take(struct objects *o, const char *in, size_t len,
                    enum objects_found *out);
/* There are no more bytes: what is left. */
enum objects_found objects_end(struct objects *o);
/* Lines of which nothing is needed any more. */
uint64_t objects_lines(const struct objects *o);

static inline struct kv_view objects_text(const struct objects *o)
{
    return kv_mem(o->text + o->frame_len, o->len - o->frame_len);
}

/* ---- import_record.c ---- */

enum {
    RECORD_KEY_MAX = 480,
    RECORD_VALUE_MAX = 1024 * 1024,
    RECORD_BYTES = RECORD_KEY_MAX + RECORD_VALUE_MAX + 4, /* Decoded by threes. */
};

/* X(name, what keys had that is not in kvd behind an import) */
#define RECORD_LOSS_MAP(X)                                                    \
    X(FLAGS, "flags (kvd does not store them)")                               \
    X(LEASE, "a lease (its TTL is not in the file, so they will not expire)") \
    X(SESSION, "a Consul session (they are not locked in kvd)")               \
    X(PLACE, "a namespace or partition (it is not added to the key)")         \
    X(VALUE, "no value in the file (imported as empty; was --keys-only used?)")

enum record_loss {
#define RECORD_LOSS_ENUM(name, text) RECORD_LOST_##name,
    RECORD_LOSS_MAP(RECORD_LOSS_ENUM)
#undef RECORD_LOSS_ENUM
    RECORD_LOSSES,
};

#define RECORD_LOSS(name) (1u << RECORD_LOST_##name)

/* The strings of another store's dump. */
enum record_coding {
    RECORD_UNKNOWN,
    RECORD_BASE64,
    RECORD_TEXT, /* They were decoded on the way. */
};

struct record {
    struct kv_view key; /* Borrowed from the object, or in `bytes`. */
    struct kv_view value;
    uint64_t ttl_ms;           /* 0: it does not end. */
    uint32_t lost;             /* RECORD_LOSS() of what it had. */
    bool is_frame;             /* It only held a list, */
    bool is_partial;           /* which says that there is more. */
    bool is_foreign;           /* Of another store's dump, */
    bool is_long;              /* and too long for kvd; key or value are empty then. */
    bool is_enveloped;         /* In the list "kvs" of etcdctl's output. */
    enum record_coding coding; /* Of all records of a file; unknown before the first. */
    uint8_t *bytes;            /* RECORD_BYTES, the caller's. */
};

/* Parses what was found. Returns the object, the caller's to drop, or NULL and what is
 * wrong. Such texts are in ctl's arena. */
json_t *record_parse(struct ctl *ctl, const struct objects *o, enum objects_found found,
                     const char **out_why);
/* Reads a key and its value as kvctl, Consul or etcd write them. NULL, or what is
 * wrong. */
const char *record_read(struct ctl *ctl, const json_t *object, enum objects_list list,
                        struct record *out);

#endif
