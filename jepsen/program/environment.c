/* jepsen/program/environment.c - sets a program's variables; see environment.h. */
#include "jepsen/program/environment.h"

#include <ctype.h>
#include <inttypes.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/util/buf.h"
#include "jepsen/env/preload.h"

enum {
    VALUE_BYTES_MAX = 256 * 1024,
};

/* Sets a variable to the text in `value`, which it closes. */
static void text_export(const char *name, struct buf *value)
{
    buf_append(value, "", 1);
    if (value->error == 0) {
        (void)setenv(name, (const char *)value->data, 1);
    }
    buf_close(value);
}

static void number_export(const char *name, uint64_t number)
{
    char text[24];

    snprintf(text, sizeof text, "%" PRIu64, number);
    (void)setenv(name, text, 1);
}

/* A context or a fence of the caller belongs to another cluster, perhaps a real one. */
static void other_cluster_forget(void)
{
    static const char *const names[] = {
        "KVCTL_CONTEXT",
        "KVCTL_FENCE",
        "KVCTL_OUTER_FENCES",
        "KVCTL_UNDER",
    };

    for (size_t i = 0; i < KV_ARRAY_COUNT(names); i++) {
        (void)unsetenv(names[i]);
    }
}

static void percent_encode(struct buf *out, const char *text)
{
    for (const unsigned char *p = (const unsigned char *)text; *p != '\0'; p++) {
        if (isalnum(*p) || strchr("/._-", *p) != NULL) {
            buf_append(out, p, 1);
        } else {
            buf_printf(out, "%%%02x", *p);
        }
    }
}

/* A URL with the login is the one form that kvctl, libkv and both packages accept. */
static void endpoints_export(const struct workers_options *access)
{
    struct kv_options login;
    struct buf url;

    kv_options_init(&login);
    access->login(access->login_ctx, &login);
    buf_init(&url, VALUE_BYTES_MAX);
    if (login.tls_dir != NULL) {
        buf_printf(&url, "kvds://%s:%s@", login.user, login.secret);
    }
    for (uint32_t i = 0; i < access->setup.nodes; i++) {
        buf_printf(&url, "%s%s", i > 0 ? "," : "", access->endpoints[i]);
    }
    if (login.tls_dir != NULL) {
        buf_printf(&url, "/?ca=");
        percent_encode(&url, login.tls_dir);
        buf_printf(&url, "/ca.crt");
    }
    text_export("KVCTL_ENDPOINTS", &url);
}

/* The directory comes last: at the front, /usr/bin would hide a virtual environment. */
static void kvctl_directory_export(void)
{
    const char *inherited = getenv("PATH");
    char kvctl[PATH_MAX];
    struct buf path;

    if (inherited == NULL || !preload_beside("kvctl", kvctl, sizeof kvctl)) {
        return;
    }
    buf_init(&path, VALUE_BYTES_MAX);
    buf_printf(&path, "%s:%.*s", inherited, (int)(strrchr(kvctl, '/') - kvctl), kvctl);
    text_export("PATH", &path);
}

void environment_set(const struct run_loop *l, uint32_t copy)
{
    const struct options *o = l->r->o;
    char dir[CLUSTER_PATH_BYTES + sizeof ENVIRONMENT_DIR_NAME];

    other_cluster_forget();
    endpoints_export(&l->workers_options);
    kvctl_directory_export();
    number_export("KVJEPSEN_COPY", copy);
    number_export("KVJEPSEN_COPIES", o->copies);
    number_export("KVJEPSEN_SEED", o->seed);
    snprintf(dir, sizeof dir, "%s/" ENVIRONMENT_DIR_NAME, l->r->dir);
    (void)setenv("KVJEPSEN_DIR", dir, 1);
    /* The output is a terminal, but one that shows escape sequences as text. */
    if (!options_is_temporary(o)) {
        (void)setenv("TERM", "dumb", 1);
        (void)setenv("NO_COLOR", "1", 1);
    }
}

void environment_seconds_set(const struct options *o, int64_t elapsed_ns)
{
    const int64_t left_s = (int64_t)o->time_s - elapsed_ns / NS_PER_S;

    number_export("KVJEPSEN_SECONDS", (uint64_t)KV_MAX(left_s, 1));
}
