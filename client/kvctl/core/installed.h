/* client/kvctl/core/installed.h - finds a node's client address in its kvd.conf.
 *
 * Reads only the relevant settings, with the syntax of server/config/config_file.c.
 * Errors in other settings are left for kvd to report.
 *
 * Threads:  any; pure. */
#ifndef KV_CLIENT_KVCTL_CORE_INSTALLED_H
#define KV_CLIENT_KVCTL_CORE_INSTALLED_H

#include "common/util/address.h"

struct installed {
    char address[ADDRESS_TEXT_BYTES]; /* "host:port", as seen from this machine. */
    bool has_tls;
    bool is_insecure;
};

/* Returns false if the text does not determine the node's address. */
KV_MUST_CHECK bool installed_parse(struct kv_bytes text, struct installed *out);

#endif
