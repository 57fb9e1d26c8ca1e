/* client/url.h - where a cluster is, and who comes.
 *
 *   host:port,host:port            kvd://host:port,host:port
 *   kvds://[user[:secret]@]host:port[,host:port...][/?ca=FILE or HASH]
 *
 * User, secret and FILE are percent-encoded. No text that is made here has the secret.
 *
 * Used by:  libkv, kvctl.
 * Threads:  any.
 */
#ifndef KV_CLIENT_URL_H
#define KV_CLIENT_URL_H

#include "common/util/buf.h"
#include "rpc/user.h"
#include "common/tls/context.h"

enum {
    URL_FILE_BYTES = 4096,
};

enum url_scheme {
    URL_BARE,  /* None is written. */
    URL_PLAIN, /* kvd:// */
    URL_TLS,   /* kvds://; only it has a user, a secret or `ca`. */
};

/* Texts are decoded; "": not given. */
struct url {
    enum url_scheme scheme;
    char user[USER_NAME_BYTES_MAX + 1];
    char secret[USER_SECRET_BYTES_MAX + 1];
    struct kv_bytes hosts; /* For address_next(); a view of the text, not checked. */
    char ca_file[URL_FILE_BYTES];
    bool has_ca_hash;
    uint8_t ca_hash[TLS_HASH_BYTES];
};

/* Returns NULL, or what is wrong, to be written behind "the URL": "has no host". Do not
 * print the text with it. After an error *out is wiped. */
KV_MUST_CHECK const char *url_parse(struct kv_bytes text, struct url *out);

/* Appends what url_parse() reads as the same but for the secret, and a NUL. */
void url_print(const struct url *url, struct buf *out);

/* The same with the secret, for the environment of a child: to be wiped. */
void url_print_whole(const struct url *url, struct buf *out);

void url_wipe(struct url *url);

#endif
