/* client/kvctl/auth/cert.h - the local directory of a cluster's CA, which the `cert`
 * subcommands share.
 *
 *   prod/ca.key, ca.crt
 *   prod/node1/, root/, user-shop/  certificates; the last two are also contexts
 *   prod/root/url                   the nodes; copied into each new user's context
 *   prod/old/                       replaced keys
 *
 * Functions that return int return CTL_OK, or a status after a message.
 * Single-threaded. */
#ifndef KV_CLIENT_KVCTL_AUTH_CERT_H
#define KV_CLIENT_KVCTL_AUTH_CERT_H

#include "client/kvctl/core/context.h"
#include "client/kvctl/core/out.h"
#include "common/tls/make.h"

#define NAME_RULE "1 to 64 characters of a-z 0-9 . _ @ -"

struct cert {
    struct ctl *ctl;
    const char *dir;
    const char *typed; /* `dir` as a word of a suggested command. */
    char cluster[TLS_WORD_BYTES_MAX + 1];
    struct tls_signers signers;  /* From ca.crt when the command started. */
    json_t *directories, *lines; /* For -o json: directories written, lines printed. */
};

/* Opens the CA directory named by the second argument; tls_signers_read() describes
 * key_file. Call cert_end() even after an error; it returns `status`. */
int cert_begin(struct ctl *ctl, const char *key_file, struct cert *out);
/* Like cert_begin(), for a directory that has no CA yet. */
void cert_init(struct ctl *ctl, struct cert *out);
int cert_end(struct cert *c, int status);
/* Reports that ca.key is missing and returns CTL_DATA. */
int cert_keyless(const struct cert *c);

void cert_print(struct cert *c, const char *format, ...) KV_PRINTF(2, 3);
/* Converts the result of a function of common/tls/make.h to an exit status. */
int cert_status(int rc, const char *why);
const char *cert_path(const struct cert *c, const char *name);
/* Returns the NULL-terminated names of the subdirectories that hold a certificate. */
const char *const *cert_dirs(const struct cert *c);

/* cert_dir_make() issues a new key and certificate into a subdirectory, then calls
 * cert_dir_done(). That prints a summary and adds root's URL to a user's
 * subdirectory that has none. */
int cert_dir_make(struct cert *c, const char *name, struct tls_cert_params *order);
int cert_dir_done(struct cert *c, const char *name);
/* Replaces the key and certificate in an existing subdirectory. */
int cert_reissue(struct cert *c, const char *name);
/* Moves the key file dir/name to old/, if it exists. */
int cert_key_retire(const struct cert *c, const char *name);
/* Copies ca.crt to the saved contexts of this cluster, and the newest key and
 * certificate to those whose certificate was issued here. */
int cert_contexts_refresh(struct cert *c);
/* Prints the commands that copy `files` ("ca.crt" or "*") to all nodes, or to the node
 * of one subdirectory. */
void cert_copies_print(struct cert *c, const char *files);
void cert_copy_print(struct cert *c, const char *name, const char *files);

bool cert_word_is_valid(const char *word); /* See NAME_RULE. */
bool cert_host_is_local(const char *host);
/* Puts brackets around an IPv6 address. */
const char *cert_host_text(struct ctl *ctl, const char *host);

/* rotate.c */
int cert_rotate(struct ctl *ctl);

/* Returns true if the ca.crt in `directory` has one of the CAs of c->dir. */
bool cert_is_trusted_by(const struct cert *c, const char *directory);

#endif
