/* server/config/config_names.c - finds settings by name and suggests corrections. */
#include <string.h>

#include "common/base/check.h"
#include "common/util/suggest.h"
#include "server/config/config_keys.h"

/* Names that other systems use for kvd's settings. */
static const struct {
    const char *names; /* Each with a space before and after it. */
    const char *ours;
} others[] = {
    {" name node node-id node-name server-id myid ", "id"},
    {" dir data datadir data-path path dbpath db-path storage wal-dir ", "data-dir"},
    {" port bind host address addr client client-port listen-client-urls "
     "advertise-client-urls ",
     "listen"},
    {" peer-port peer-addr listen-peer-urls initial-advertise-peer-urls ", "peer"},
    {" http-port http-addr metrics metrics-port health listen-metrics-urls ", "http"},
    {" host-whitelist ", "allowed-hosts"},
    {" peers nodes cluster members retry-join seeds endpoints ", "initial-cluster"},
    {" ssl certs certs-dir tls-dir cert-file key-file trusted-ca-file "
     "tls-cert-file tls-key-file tls-ca-cert-file requirepass ",
     "tls"},
    {" shards partitions ", "groups"},
    {" replication replication-factor ", "replicas"},
    {" rack region datacenter az availability-zone ", "zone"},
    {" verbose verbosity debug log loglevel ", "log-level"},
    {" memory maxmemory max-memory memory-limit ", "memory-bytes"},
    {" maxclients max-clients connections ", "max-connections"},
    {" quota quota-backend-bytes ", "quota-bytes"},
    {" heartbeat heartbeat-interval ", "heartbeat-ms"},
    {" timeout request-timeout ", "request-deadline-ms"},
    {" conf config-file settings ", "config"},
};

/* Normalizes a name: lowercase, hyphens between words, no leading hyphens. */
static void name_normalize(const char *name, char out[CONFIG_NAME_BYTES])
{
    size_t len = 0;

    name += strspn(name, "-");
    for (; *name != '\0' && len < CONFIG_NAME_BYTES - 1; name++) {
        char byte = *name;

        if (strchr("_. ", byte) != NULL) {
            byte = '-';
        } else if (byte >= 'A' && byte <= 'Z') {
            byte = (char)(byte | 0x20);
        }
        out[len++] = byte;
    }
    out[len] = '\0';
}

const struct config_key *config_key_find(const char *name)
{
    char normalized[CONFIG_NAME_BYTES];

    name_normalize(name, normalized);
    for (size_t i = 0; i < CONFIG_KEYS_COUNT; i++) {
        if (strcmp(normalized, config_keys[i].name) == 0) {
            return &config_keys[i];
        }
    }
    return NULL;
}

/* Returns the setting that `name` probably refers to, or NULL if none is close. */
static const char *key_nearest(const char *name)
{
    const char *best = NULL;
    int best_distance = (int)KV_MIN(strlen(name) / 2 + 1, (size_t)4);

    for (size_t i = 0; i < KV_ARRAY_COUNT(others); i++) {
        if (suggest_one_of(name, others[i].names)) {
            return others[i].ours;
        }
    }
    for (size_t i = 0; i < CONFIG_KEYS_COUNT; i++) {
        int d = suggest_distance(name, config_keys[i].name);

        if (d < best_distance) {
            best_distance = d;
            best = config_keys[i].name;
        }
    }
    return best;
}

int config_key_unknown(const char *what, const char *name, char *error,
                       size_t error_bytes)
{
    char normalized[CONFIG_NAME_BYTES];
    const char *near;

    name_normalize(name, normalized);
    near = key_nearest(normalized);
    if (near != NULL) {
        return config_fail(error, error_bytes,
                           "%s%.60s: no such setting; did you mean %s%s?", what, name,
                           what, near);
    }
    return config_fail(error, error_bytes, "%s%.60s: no such setting; see: kvd --help",
                       what, name);
}
