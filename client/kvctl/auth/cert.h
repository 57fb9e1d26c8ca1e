/* client/kvctl/auth/cert.h - the folder of a cluster's authority.
 *
 *   prod/ca.key, ca.crt, url         url: where the nodes were said to be
 *   prod/node1/, root/, user-shop/   what is copied to them; the last two are contexts
 *   prod/old/                        keys that were replaced
 *
 * Functions that return int give CTL_OK, or a status after a message.
 *
 * Threads:  one.
 */
#ifndef KV_CLIENT_KVCTL_AUTH_CERT_H
#define KV_CLIENT_KVCTL_AUTH_CERT_H

#include "client/kvctl/core/context.h"
#include "client/kvctl/core/out.h"
#include "common/tls/make.h"

#define NAME_RULE "1 to 64 characters of a-z 0-9 . _ @ -"

struct cert {
    struct ctl *ctl;
    const char *dir;
    const char *typed; /* `dir` for a shell. */
    char cluster[TLS_WORD_BYTES_MAX + 1];
    struct tls_signers signers;  /* As ca.crt was at the beginning. */
    json_t *directories, *lines; /* For -o json: what was made, and said. */
};

/* Of the command line's second word. key_file: as for tls_signers_read(). cert_end() is
 * owed after an error, too; it returns `status`. */
int cert_begin(struct ctl *ctl, const char *key_file, struct cert *out);
/* The same for a folder that has no authority yet. */
void cert_init(struct ctl *ctl, struct cert *out);
int cert_end(struct cert *c, int status);
/* Says what to do without ca.key; returns CTL_DATA. */
int cert_keyless(const struct cert *c);

void cert_say(struct cert *c, const char *format, ...) KV_PRINTF(2, 3);
/* The status of what a function of common/tls/make.h has returned. */
int cert_status(int rc, const char *why);
const char *cert_path(const struct cert *c, const char *name);
/* The folders with a certificate; a NULL ends them. */
const char *const *cert_dirs(const struct cert *c);

/* Writes one of them; says what is in one that was written. */
int cert_dir_make(struct cert *c, const char *name, struct tls_order *order);
int cert_dir_done(struct cert *c, const char *name);
/* Gives one of them a new key and certificate. */
int cert_again(struct cert *c, const char *name);
/* Moves the key in dir/name, if there is one, to old/. */
int cert_key_retire(const struct cert *c, const char *name);
/* Contexts of this cluster get ca.crt; those with a certificate from here the
 * newest. */
int cert_contexts_refresh(struct cert *c);
/* Says how files get to each node: "ca.crt", or "*". */
void cert_copies_say(struct cert *c, const char *files);
void cert_copy_say(struct cert *c, const char *name, const char *files);

bool cert_word_is_valid(const char *word); /* By NAME_RULE. */
bool cert_host_is_near(const char *host);
/* With brackets if it needs them. */
const char *cert_host_text(struct ctl *ctl, const char *host);

/* rotate.c */
int cert_rotate(struct ctl *ctl);

#endif
