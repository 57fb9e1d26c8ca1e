/* server/config/config_keys.h - the table of settings, shared by flags, file and help.
 *
 * Threads:  any.
 */
#ifndef KV_SERVER_CONFIG_CONFIG_KEYS_H
#define KV_SERVER_CONFIG_CONFIG_KEYS_H

#include <stddef.h>
#include <stdint.h>

#include "common/base/check.h"
#include "server/config/config.h"

enum {
    CONFIG_NODE_ID_MAX = 999999999,
};

enum {
    CONFIG_KEYS_COUNT = 44,
    CONFIG_KEY_CLUSTER = 2, /* Position of initial-cluster. */
    CONFIG_NAME_BYTES = 64, /* More than any name of ours. */
};

enum config_key_type {
    CONFIG_U32,
    CONFIG_REV,   /* Digits into a uint64_t. */
    CONFIG_MS,    /* A time into a uint32_t; a number alone is in ms, */
    CONFIG_S,     /* in s. */
    CONFIG_U64,   /* Bytes; may end in K, M or G. */
    CONFIG_SIZE,  /* The same into a size_t. */
    CONFIG_TEXT,  /* min..max: bytes without the NUL. */
    CONFIG_NAME,  /* The same, of printable ASCII without blanks. */
    CONFIG_HOSTS, /* As CONFIG_TEXT; host names, separated by commas or spaces. */
    CONFIG_PATH,  /* The same, of a folder. */
    CONFIG_ADDRESS,
    CONFIG_SWITCH,
    CONFIG_LEVEL,
};

struct config_key {
    const char *name;
    enum config_key_type type;
    size_t offset; /* In struct config. */
    uint64_t min, max;
    const char *arg;  /* What stands for the value in --help. */
    const char *help; /* With the default. */
};

extern const struct config_key config_keys[CONFIG_KEYS_COUNT];

/* Writes an error line; control bytes are escaped. Returns KV_EINVAL. */
int config_fail(char *error, size_t error_bytes, const char *format, ...)
    KV_PRINTF(3, 4);

/* Finds a setting, written in capitals or with other marks between its words; NULL. */
const struct config_key *config_key_find(const char *name);

/* Sets one key from text, as people write it; quotes around it go. 0 or KV_EINVAL. */
KV_MUST_CHECK int config_key_set(struct config *c, const struct config_key *key,
                                 const char *value, char *error, size_t error_bytes);

/* Complains about a name that no key has, with the one that may have been meant.
 * what  goes in front of both: "--" or "". Returns KV_EINVAL. */
int config_key_unknown(const char *what, const char *name, char *error,
                       size_t error_bytes);

/* Settles which path `value` means. bare  [inout] holds it without quotes; a ~ becomes
 * the home folder. If a path exists that is `value` to the letter, quotes included,
 * that path is meant: it may hold data. 0 or KV_EINVAL. */
KV_MUST_CHECK int config_path_settle(const char *flag, const char *value, char *bare,
                                     size_t bare_bytes, char *error,
                                     size_t error_bytes);

/* Is the host an IPv4 or IPv6 address, not a name? */
bool config_host_is_number(const char *host);

/* Puts a node where its id belongs. False when the id is there already. */
KV_MUST_CHECK bool config_node_insert(struct node_config *c,
                                      const struct node_address *node);

/* Reads the file that --config names. 0 or KV_EINVAL. */
KV_MUST_CHECK int config_file_read(struct config *c, char *error, size_t error_bytes);

#endif
