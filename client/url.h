/* client/url.h - the cluster URL, with hosts, credentials and CA. libkv and kvctl use
 * it.
 *
 *   host:port,host:port            kvd://host:port,host:port
 *   kvds://[user[:secret]@]host:port[,host:port...][/?ca=FILE or HASH]
 *
 * The user, secret and FILE are percent-encoded. Error messages never contain the
 * secret.
 *
 * Threads: any. */
#ifndef KV_CLIENT_URL_H
#define KV_CLIENT_URL_H

#include "common/util/buf.h"
#include "rpc/user.h"
#include "common/tls/context.h"

enum {
    URL_FILE_BYTES = 4096,
};

enum url_scheme {
    URL_BARE,  /* No scheme. */
    URL_PLAIN, /* kvd:// */
    URL_TLS,   /* kvds://, the only scheme that allows a user, secret or `ca`. */
};

/* The strings are percent-decoded, and "" if absent. */
struct url {
    enum url_scheme scheme;
    char user[USER_NAME_BYTES_MAX + 1];
    char secret[USER_SECRET_BYTES_MAX + 1];
    /* Unvalidated; borrowed from the input. See address_next(). */
    struct kv_bytes hosts;
    char ca_file[URL_FILE_BYTES];
    bool has_ca_hash;
    uint8_t ca_hash[TLS_HASH_BYTES];
};

/* Returns NULL on success. Otherwise wipes *out and returns a static message that
 * continues "the URL ", such as "has no host". Do not print `text` with the message,
 * because it may contain a secret. */
KV_MUST_CHECK const char *url_parse(struct kv_bytes text, struct url *out);

/* Appends the URL without its secret, and a NUL. url_parse() accepts the output. */
void url_print(const struct url *url, struct buf *out);

/* Like url_print(), but includes the secret, for the environment of a child process.
 * The caller must wipe `out`. */
void url_print_whole(const struct url *url, struct buf *out);

void url_wipe(struct url *url);

#endif
