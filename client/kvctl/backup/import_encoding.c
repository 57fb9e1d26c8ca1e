/* client/kvctl/backup/import_encoding.c - names unsupported file types. */
#include "client/kvctl/backup/import.h"

#define CONSUL_HOW                                                                \
    "start `consul agent -dev`, then: consul snapshot restore FILE && consul kv " \
    "export"
#define REDIS_HOW                                                                     \
    "start redis-server --port 6390 in a directory with a copy of it, then: python3 " \
    "/usr/share/kvd/from-redis.py 127.0.0.1:6390"

/* The first matching row applies. */
static const struct magic_row {
    size_t at;
    const char *bytes;
    size_t len;
    const char *what;
    const char *filter; /* The command that decodes the file, or NULL. */
    const char *export; /* The steps that print its keys for an import, or NULL. */
} magic_rows[] = {
    {0, "\x1f\x8b", 2, "compressed by gzip", "zcat", NULL},
    {0, "\x28\xb5\x2f\xfd", 4, "compressed by zstd", "zstdcat", NULL},
    {0, "\xfd\x37zXZ", 5, "compressed by xz", "xzcat", NULL},
    {0, "BZh", 3, "compressed by bzip2", "bzcat", NULL},
    {0, "\x04\x22\x4d\x18", 4, "compressed by lz4", "lz4cat", NULL},
    {0, "age-encryption.org/", 19, "encrypted by age", "age -d -i KEY", NULL},
    {0, "-----BEGIN AGE ", 15, "encrypted by age", "age -d -i KEY", NULL},
    {0, "-----BEGIN PGP MESS", 19, "encrypted by gpg", "gpg -d", NULL},
    {0, "PK\x03\x04", 4, "a ZIP archive or a spreadsheet; import takes JSON lines",
     NULL, NULL},
    {0, "\xff\xfe\0\0", 4, "encoded as UTF-32; save it as UTF-8", NULL, NULL},
    {0, "\0\0\xfe\xff", 4, "encoded as UTF-32; save it as UTF-8", NULL, NULL},
    /* A Consul snapshot is a gzipped tar file; this matches it after zcat. */
    {0, "meta.json\0", 10, "a Consul snapshot, which only Consul can read", NULL,
     CONSUL_HOW},
    {16, "\xed\xda\x0c\xed", 4, "an etcd snapshot, which only etcd can read", NULL,
     "etcdctl snapshot restore FILE --data-dir old; start etcd --data-dir old; then: "
     "etcdctl get '' --prefix -w json"},
    {0, "REDIS0", 6, "a dump.rdb, which only Redis can read", NULL, REDIS_HOW},
    {0, "VALKEY0", 7, "a dump.rdb, which only Valkey can read", NULL, REDIS_HOW},
    {16, "\xde\xc0\xef\xbe", 4,
     "an LMDB file, as in a node's data directory: start kvd on a copy of that "
     "directory, and export that node's keys with --level stale",
     NULL, NULL},
};

const char *import_selection(struct ctl *ctl)
{
    const char *words = "";

    if (ctl_has(ctl, CTL_OPT_MISSING)) {
        words = " --missing";
    }
    if (ctl_has(ctl, CTL_OPT_LEASED)) {
        words = ctl_text(ctl, "%s --leased", words);
    }
    if (ctl->words_count < 2 || strcmp(ctl->command->name, "import") != 0) {
        return words;
    }
    return ctl_text(ctl, "%s %s%s", words, ctl->words[1][0] == '-' ? "-- " : "",
                    ctl_quoted(ctl, ctl->words[1]));
}

const char *utf_detect(struct ctl *ctl, struct kv_bytes start, const char *command)
{
    for (size_t i = 0; i < KV_ARRAY_COUNT(magic_rows); i++) {
        const struct magic_row *row = &magic_rows[i];

        if (start.len >= row->at + row->len &&
            memcmp(start.data + row->at, row->bytes, row->len) == 0) {
            if (row->export != NULL) {
                return ctl_text(ctl, "%s: %s | kvctl import -%s", row->what,
                                row->export, import_selection(ctl));
            }
            if (row->filter == NULL) {
                return row->what;
            }
            return ctl_advice(ctl, ctl_text(ctl, "%s; try: %s FILE | kvctl %s -%s",
                                            row->what, row->filter, command,
                                            import_selection(ctl)));
        }
    }
    return NULL;
}
