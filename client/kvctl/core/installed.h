/* client/kvctl/core/installed.h - where the node of a kvd.conf takes clients.
 *
 * Reads the few settings that say so, as server/config/config_file.c does; what is
 * wrong with the others is for kvd to say.
 *
 * Threads:  any; pure. */
#ifndef KV_CLIENT_KVCTL_CORE_INSTALLED_H
#define KV_CLIENT_KVCTL_CORE_INSTALLED_H

#include "common/util/address.h"

struct installed {
    char address[ADDRESS_TEXT_BYTES]; /* "host:port", from this machine. */
    bool has_tls;
    bool is_insecure;
};

/* False: the text does not say which node it is, or where. */
KV_MUST_CHECK bool installed_parse(struct kv_bytes text, struct installed *out);

#endif
