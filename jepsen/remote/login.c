/* jepsen/remote/login.c - selects endpoints and credentials with kvctl's code. */
#include "jepsen/remote/login.h"

#include <stdio.h>

#include "client/kvctl/core/endpoints.h"
#include "client/kvctl/core/out.h"
#include "client/kvctl/core/secret.h"
#include "common/util/address.h"

enum {
    LOGIN_ARENA_BYTES = 16 * 1024,
};

struct login {
    struct ctl ctl;
    const char *hosts[OPTIONS_NODES_MAX];
    uint32_t hosts_count;
};

const char *ctl_program(void)
{
    return "kvjepsen";
}

static void option_set(struct ctl *ctl, enum ctl_option option, const char *value)
{
    if (value != NULL) {
        ctl->given |= (ctl_bits)1 << option;
        ctl->values[option] = value;
    }
}

static int hosts_split(struct login *login)
{
    struct ctl *ctl = &login->ctl;
    struct kv_bytes rest = kv_bytes_str(ctl->endpoints), item;
    struct kv_client *client = NULL;
    struct kv_options options;

    ctl_options(ctl, ctl->endpoints, &options);
    if (kv_new(&options, &client) != 0) {
        return ctl_endpoints_wrong(ctl);
    }
    kv_free(client);
    while (address_next(&rest, &item)) {
        if (login->hosts_count == OPTIONS_NODES_MAX) {
            return ctl_fail(CTL_USAGE,
                            "%s has more than %d endpoints; select some of them with "
                            "--endpoints",
                            ctl->endpoints_from, OPTIONS_NODES_MAX);
        }
        login->hosts[login->hosts_count++] =
            ctl_text(ctl, "%.*s", (int)item.len, (const char *)item.data);
    }
    return CTL_OK;
}

static int login_read(struct login *login, const struct options *o)
{
    struct ctl *ctl = &login->ctl;
    int status;

    if (ctl_secret_is_in(o->endpoints) || ctl_secret_is_in(o->context)) {
        return ctl_fail(CTL_USAGE,
                        "a secret on the command line is visible to all users of this "
                        "machine; use --secret-file, or kvctl login and --context");
    }
    /* kvctl would fall back to a cluster that the command line does not name. */
    if (o->endpoints == NULL && strcmp(o->context, "none") == 0) {
        return ctl_fail(CTL_USAGE, "--context none names no cluster; add --endpoints");
    }
    option_set(ctl, CTL_OPT_ENDPOINTS, o->endpoints);
    option_set(ctl, CTL_OPT_CONTEXT, o->context);
    option_set(ctl, CTL_OPT_SECRET_FILE, o->secret_file);
    status = ctl_endpoints(ctl);
    if (status != CTL_OK) {
        return status;
    }
    return hosts_split(login);
}

struct login *login_new(const struct options *o)
{
    struct login *login = kv_mem_zalloc(sizeof *login);

    if (login == NULL) {
        ctl_say("out of memory");
        return NULL;
    }
    arena_init(&login->ctl.arena, LOGIN_ARENA_BYTES, 0);
    if (login_read(login, o) != CTL_OK) {
        login_free(login);
        return NULL;
    }
    return login;
}

void login_free(struct login *login)
{
    if (login != NULL) {
        url_wipe(&login->ctl.url);
        arena_close(&login->ctl.arena);
        kv_mem_free(login);
    }
}

const char *login_hosts(const struct login *login)
{
    return login->ctl.endpoints;
}

const char *login_host(const struct login *login, uint32_t at)
{
    return at < login->hosts_count ? login->hosts[at] : NULL;
}

const char *login_kvctl(struct login *login)
{
    static const struct {
        enum ctl_option option;
        const char *name;
    } options[] = {{CTL_OPT_ENDPOINTS, "endpoints"},
                   {CTL_OPT_CONTEXT, "context"},
                   {CTL_OPT_SECRET_FILE, "secret-file"}};
    struct ctl *ctl = &login->ctl;
    const char *text = "kvctl";

    for (size_t i = 0; i < KV_ARRAY_COUNT(options); i++) {
        if (ctl_has(ctl, options[i].option)) {
            text = ctl_text(ctl, "%s --%s %s", text, options[i].name,
                            ctl_quoted(ctl, ctl->values[options[i].option]));
        }
    }
    return text;
}

void login_apply(void *login, struct kv_options *options)
{
    struct kv_options selected;

    ctl_options(&((struct login *)login)->ctl, options->endpoints, &selected);
    options->endpoints = selected.endpoints;
    options->secret = selected.secret;
    options->tls_dir = selected.tls_dir;
}
