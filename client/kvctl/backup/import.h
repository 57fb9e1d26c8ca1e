/* client/kvctl/backup/import.h - the stages in which `import` parses a file.
 *
 * Bytes are decoded to UTF-8 (utf_), split into JSON objects with line numbers
 * (objects_), and converted to keys and values (record_). These stages perform no I/O
 * and hold at most one object, however long the file is. The records of another store's
 * dump then wait in a temporary file (held_). Each state belongs to one thread at a
 * time. */
#ifndef KV_CLIENT_KVCTL_BACKUP_IMPORT_H
#define KV_CLIENT_KVCTL_BACKUP_IMPORT_H

#include <stdio.h>

#include "client/kvctl/core/out.h"

/* ---- import_encoding.c ---- */

enum {
    UTF_DETECT_BYTES = 20, /* Bytes needed to detect a file's type. */
};

/* Returns the typed words that select the keys of an import, each after a space. A
 * suggested import without them would overwrite other keys. */
const char *import_selection(struct ctl *ctl);

/* Detects unsupported file types from the first UTF_DETECT_BYTES bytes, or from all of
 * a shorter file. Returns NULL, or a description and remedy that complete "FILE is
 * ...". `command` is the kvctl command to suggest, such as "import". */
const char *utf_detect(struct ctl *ctl, struct kv_bytes start, const char *command);

/* ---- import_json.c ---- */

enum objects_found {
    OBJECTS_NONE,     /* More input is needed. */
    OBJECTS_ONE,      /* An object, complete or cut off at a syntax error. */
    OBJECTS_LONG,     /* The start of an object that exceeds the buffer. */
    OBJECTS_TEXT,     /* The start of a line that is not an object. */
    OBJECTS_UNCLOSED, /* The input ended inside an array. */
};

enum objects_list {
    OBJECTS_LINES, /* Not in an array. */
    OBJECTS_ARRAY, /* [ {...}, {...} ] */
    OBJECTS_KVS,   /* {"header":{...}, "kvs":[ {...} ], ...}, as etcd writes it. */
    OBJECTS_ITEMS, /* {"items":[ {...} ], ...}, as `kvctl range -o json` does. */
};

/* Splits the input into objects, which may span lines or be elements of an array. While
 * the array of an enclosing object (the frame) is read, `text` keeps the frame's first
 * frame_len bytes. The frame is returned after its elements, with null in place of the
 * array. */
struct objects {
    /* The caller's buffer of `capacity` bytes. The object starts at frame_len. */
    char *text;
    size_t capacity;
    size_t len;
    size_t frame_len;
    enum objects_list list;
    char newline;    /* '\n', or '\r' if the file has no '\n'. */
    char before;     /* The last character outside strings. */
    uint32_t bom_at; /* BOM bytes matched; concatenated files have several BOMs. */
    uint32_t depth;
    bool in_string;
    bool in_escape;
    bool in_text;
    size_t name;      /* Offset of the object's last top-level string. */
    uint64_t skip;    /* Number of leading lines to ignore. */
    uint64_t line;    /* The current line. Lines count from 1. */
    uint64_t begin;   /* First line of the current object. */
    uint64_t resume;  /* Line from which to read that object again. */
    uint64_t end;     /* Last line of the previous object. */
    uint64_t listing; /* First line of the array. */
};

void objects_init(struct objects *o, char *text, size_t capacity, uint64_t skip);
/* Consumes input until something is found. Returns the number of bytes consumed. */
size_t objects_take(struct objects *o, const char *in, size_t len,
                    enum objects_found *out);
/* Call at the end of the input. Returns what remains. */
enum objects_found objects_end(struct objects *o);
/* Returns the number of leading lines that are fully consumed. */
uint64_t objects_lines(const struct objects *o);

static inline struct kv_view objects_text(const struct objects *o)
{
    return kv_mem(o->text + o->frame_len, o->len - o->frame_len);
}

/* ---- import_record.c ---- */

enum {
    RECORD_KEY_MAX = 480,
    RECORD_VALUE_MAX = 1024 * 1024,
    RECORD_BYTES = RECORD_KEY_MAX + RECORD_VALUE_MAX + 4, /* base64 has 3-byte units. */
};

/* Attributes that an import loses. X(name, text that completes "keys with ...") */
#define RECORD_LOSS_MAP(X)                                                    \
    X(FLAGS, "flags (kvd does not store them)")                               \
    X(LEASE, "a lease (its TTL is not in the file, so they will not expire)") \
    X(SESSION, "a Consul session (they are not locked in kvd)")               \
    X(PLACE, "a namespace or partition (it is not added to the key)")

enum record_loss {
#define RECORD_LOSS_ENUM(name, text) RECORD_LOST_##name,
    RECORD_LOSS_MAP(RECORD_LOSS_ENUM)
#undef RECORD_LOSS_ENUM
    RECORD_LOSSES,
};

#define RECORD_LOSS(name) (1u << RECORD_LOST_##name)

struct record {
    struct kv_view key; /* Points into the object or into `bytes`. */
    struct kv_view value;
    uint64_t ttl_ms; /* 0: no TTL. */
    uint32_t lost;   /* RECORD_LOSS() bits. */
    uint64_t line;   /* The object's first line. */
    uint64_t resume; /* Line from which to read the object again. */
    bool is_frame;   /* The object has no key: it enclosed an array, or is a mark. */
    bool is_partial; /* The frame says that the dump is partial. */
    bool is_foreign; /* The object is from another store's dump. */
    bool is_long;    /* The key or value is too long for kvd, and is cut off. */
    /* Counted over the records of etcd since the last frame: */
    uint64_t etcd_keys, etcd_values;
    uint8_t *bytes; /* The caller's buffer of RECORD_BYTES. */
};

/* Parses what objects_take() found. Returns an object that the caller must release, or
 * NULL with an error text in *out_why. Error texts live in ctl->arena. */
json_t *record_parse(struct ctl *ctl, const struct objects *o, enum objects_found found,
                     const char **out_why);
/* Reads a key and value in the format of kvctl, Consul or etcd. Returns NULL or an
 * error text. `o` has found the object. Pass the same *out for a whole file. */
const char *record_read(struct ctl *ctl, const json_t *object, const struct objects *o,
                        struct record *out);

/* ---- import_held.c ---- */

/* A queue of records, which is filled first and then emptied. A zeroed struct is empty.
 * Functions that return int return CTL_OK, or a status after a message. */
struct held {
    FILE *file;
    uint64_t count, taken;
    uint64_t resume; /* Of the record taken last, or else of the first; 0: none. */
};

int held_add(struct held *h, const struct record *r);
/* Requires taken < count. The key and value are copied to out->bytes. */
int held_take(struct held *h, struct record *out);
void held_close(struct held *h);

#endif
