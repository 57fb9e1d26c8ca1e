/* client/kvctl/auth/login.c - the commands `login` and `context`. */
#include <errno.h>
#include <stdio.h>
#include <unistd.h>

#include "client/kvctl/auth/commands.h"
#include "client/kvctl/core/call.h"
#include "client/kvctl/core/cluster_find.h"
#include "client/kvctl/core/cluster_view.h"
#include "client/kvctl/core/context.h"
#include "client/kvctl/core/endpoints.h"
#include "client/kvctl/core/out.h"
#include "client/kvctl/core/secret.h"
#include "common/tls/make.h"
#include "common/util/address.h"

enum {
    USUAL_PORT = 7410,
};

/* ---- login ---- */

/* Returns the name of the new context, by default such as "shop@10.0.0.1". */
static const char *name_of(struct ctl *ctl)
{
    struct kv_bytes list = kv_bytes_str(ctl->endpoints), first = {0};
    char host[ADDRESS_HOST_BYTES] = "";
    uint16_t port = USUAL_PORT;

    if (ctl_has(ctl, CTL_OPT_CONTEXT)) {
        return ctl->values[CTL_OPT_CONTEXT];
    }
    if (!address_next(&list, &first) || address_parse(first, host, &port) != NULL) {
        return ctl->url.user;
    }
    if (port == USUAL_PORT) {
        return ctl_text(ctl, "%s@%.100s", ctl->url.user, host);
    }
    return ctl_text(ctl, "%s@%.100s:%u", ctl->url.user, host, port);
}

/* Returns the endpoints to save. If the given endpoint is a node's advertised address,
 * the other nodes' addresses should work too and are added. */
static const char *hosts_of(struct ctl *ctl, const struct kv_cluster *map)
{
    const char *hosts = ctl->endpoints;
    bool is_node = false;
    size_t count = 1;

    for (size_t i = 0; i < map->nodes_count; i++) {
        const char *address = view_address(ctl, &map->nodes[i]);

        if (strcmp(address, ctl->endpoints) == 0) {
            is_node = true;
        } else if (count < CTL_ENDPOINTS_MAX) {
            hosts = ctl_text(ctl, "%s,%s", hosts, address);
            count++;
        }
    }
    return is_node ? hosts : ctl->endpoints;
}

static int ca_save(struct ctl *ctl, const char *directory)
{
    const char *pem = "";

    if (ctl->url.ca_file[0] != '\0') {
        pem = context_file_text(ctl, ctl->url.ca_file, NULL);
    } else if (ctl->url.has_ca_hash) {
        pem = kv_authority_pem(ctl->client);
    }
    if (pem == NULL || (pem[0] == '\0' && ctl->url.has_ca_hash)) {
        return ctl_fail(CTL_DATA, "the CA certificate is not available; try again");
    }
    ctl->url.ca_file[0] = '\0';
    ctl->url.has_ca_hash = false;
    if (pem[0] == '\0') {
        (void)unlink(ctl_text(ctl, "%s/ca.crt", directory));
        return CTL_OK;
    }
    return file_put(ctl, directory, "ca.crt", pem);
}

static int login_keep(struct ctl *ctl, const char *name, const char *directory,
                      const char *hosts)
{
    int status = context_home_make(ctl);

    if (status != CTL_OK) {
        return status;
    }
    /* Delete the secret first, so that it is never paired with another cluster's
     * URL. */
    (void)unlink(ctl_text(ctl, "%s/secret", directory));
    status = ca_save(ctl, directory);
    if (status != CTL_OK) {
        return status;
    }
    status = file_put(ctl, directory, "url", ctl_url(ctl, hosts, false));
    if (status != CTL_OK) {
        return status;
    }
    status = file_put(ctl, directory, "secret", ctl->url.secret);
    if (status != CTL_OK) {
        return status;
    }
    return context_use(ctl, name);
}

static void current_print(struct ctl *ctl, const char *name, const char *user)
{
    if (ctl->format == CTL_JSON) {
        json_t *out = json_object();

        ctl_json_bytes(out, "context", name != NULL ? kv_str(name) : kv_nil());
        ctl_json_set(out, "user", json_string(user));
        ctl_json_print(out);
    } else if (name == NULL) {
        printf("kvctl now uses no context\n");
    } else {
        printf("kvctl now uses the context \"%s\"%s%s\n", ctl_escape(ctl, kv_str(name)),
               user[0] != '\0' ? ", as " : "", user);
    }
    if (name != NULL) {
        context_warn();
    }
}

int ctl_login(struct ctl *ctl)
{
    const char *url = ctl->words[0];
    const char *name, *directory = NULL;
    const struct kv_result *r = NULL;
    int status = ctl_secret_refuse(url);

    if (status != CTL_OK) {
        return status;
    }
    if (strchr(url, '@') == NULL) {
        return ctl_fail(
            CTL_USAGE,
            "the URL has no user; use: kvctl login kvds://USER@HOST:PORT. To use a "
            "certificate instead: kvctl context DIR/");
    }
    if (strstr(url, "://") == NULL) {
        url = ctl_text(ctl, "kvds://%s", url);
    }
    status = ctl_endpoints_typed(ctl, url, "login");
    if (status != CTL_OK) {
        return status;
    }
    name = name_of(ctl);
    status = context_dir(ctl, name, &directory);
    if (status != CTL_OK) {
        return status;
    }
    /* A login would overwrite the URL and the CA that belong to that key. */
    if (file_exists(ctl, directory, "tls.key")) {
        return ctl_fail(
            CTL_USAGE,
            "context %s already holds a certificate key; choose another name with "
            "--context NAME",
            name);
    }
    status = cluster_find(ctl, FIND_QUIET, &r);
    if (status == CTL_OK) {
        status = login_keep(ctl, name, directory, hosts_of(ctl, r->cluster));
    }
    if (status == CTL_OK) {
        current_print(ctl, name, ctl->url.user);
    }
    kv_result_free(r);
    return status;
}

/* ---- context ---- */

/* Reads a context's user and endpoints. Returns false if it has no valid url file. */
static bool context_read(struct ctl *ctl, const char *directory, const char **out_user,
                         const char **out_hosts)
{
    const char *text = context_file_text(ctl, ctl_text(ctl, "%s/url", directory), NULL);
    char why[TLS_WHY_BYTES];
    struct tls_cert_params o;
    struct url url;

    if (text == NULL || url_parse(kv_bytes_str(text), &url) != NULL) {
        return false;
    }
    *out_hosts = ctl_escape(ctl, kv_mem(url.hosts.data, url.hosts.len));
    *out_user = ctl_text(ctl, "%s", url.user);
    if (url.user[0] == '\0' && tls_cert_params_read(directory, &o, why) == 0) {
        if (o.name.kind == TLS_ROOT) {
            *out_user = USER_ROOT;
        } else {
            *out_user = ctl_text(ctl, "%s", o.name.user);
        }
    }
    url_wipe(&url);
    return true;
}

static void context_row(struct ctl_table *t, const char *name, const char *directory)
{
    struct ctl *ctl = t->ctl;
    const char *current = context_current(ctl);
    bool is_current = current != NULL && strcmp(current, name) == 0;
    const char *user = "", *hosts = "(cannot read its url file)";
    json_t *out;

    (void)context_read(ctl, directory, &user, &hosts);
    if (ctl->format != CTL_JSON) {
        ctl_table_row(t, (const char *[]){is_current ? "*" : "",
                                          ctl_escape(ctl, kv_str(name)), user, hosts});
        return;
    }
    out = json_object();
    ctl_json_bytes(out, "context", kv_str(name));
    ctl_json_set(out, "user", json_string(user));
    ctl_json_set(out, "endpoints", json_string(hosts));
    ctl_json_set(out, "current", json_boolean(is_current));
    ctl_json_print(out);
}

static int context_list(struct ctl *ctl)
{
    static const char *const headings[] = {"", "CONTEXT", "USER", "NODES"};
    const char *home = context_home(ctl), *current = context_current(ctl);
    const char *const *names = file_names(ctl, home);
    struct ctl_table t;
    uint32_t count = 0;

    while (names[count] != NULL) {
        count++;
    }
    if (count == 0 && current == NULL) {
        return ctl_fail(
            CTL_OK,
            "there are no contexts; create one with kvctl login or kvctl cert create");
    }
    ctl_table_begin(&t, ctl, count + 1, headings, 4);
    for (uint32_t i = 0; i < count; i++) {
        context_row(&t, names[i], ctl_text(ctl, "%s/%s", home, names[i]));
    }
    if (current != NULL && strchr(current, '/') != NULL) {
        context_row(&t, current, current);
    }
    if (ctl->format != CTL_JSON) {
        ctl_table_print(&t);
    }
    if (current != NULL) {
        context_warn();
    }
    return CTL_OK;
}

static int context_delete(struct ctl *ctl, const char *name)
{
    static const char *const files[] = {"secret", "tls.key", "tls.crt", "ca.crt",
                                        "url"};
    const char *current = context_current(ctl);
    const char *directory = NULL;
    int status;

    if (strchr(name, '/') != NULL) {
        return ctl_fail(
            CTL_USAGE,
            "%s is a path, and kvctl deletes only its own contexts; to stop "
            "using it: kvctl context none",
            name);
    }
    status = context_dir(ctl, name, &directory);
    if (status != CTL_OK) {
        return status;
    }
    for (size_t i = 0; i < KV_ARRAY_COUNT(files); i++) {
        (void)unlink(ctl_text(ctl, "%s/%s", directory, files[i]));
    }
    if (rmdir(directory) != 0) {
        if (errno == ENOENT) {
            return ctl_fail(CTL_NO, "there is no context %s; see: kvctl context", name);
        }
        return ctl_fail(CTL_DATA, "cannot delete %s: %s", directory, strerror(errno));
    }
    if (current != NULL && strcmp(current, name) == 0) {
        return context_use(ctl, CONTEXT_NONE);
    }
    return CTL_OK;
}

int ctl_context(struct ctl *ctl)
{
    const char *name = ctl->words[0];
    const char *directory = NULL, *user = "", *hosts;
    bool is_none = name != NULL && strcmp(name, CONTEXT_NONE) == 0;
    int status;

    if (name == NULL) {
        return context_list(ctl);
    }
    if (ctl->words_count == 2) {
        if (strcmp(name, "del") != 0) {
            return ctl_fail(CTL_USAGE, "too many arguments; usage: kvctl context %s",
                            ctl->command->words);
        }
        return context_delete(ctl, ctl->words[1]);
    }
    status = ctl_secret_refuse(name);
    if (status != CTL_OK) {
        return status;
    }
    if (!is_none) {
        status = context_dir(ctl, name, &directory);
        if (status != CTL_OK) {
            return status;
        }
        if (!context_read(ctl, directory, &user, &hosts)) {
            return ctl_fail(CTL_NO,
                            "there is no context %s (%s/url); see: kvctl context", name,
                            directory);
        }
    }
    status = context_use(ctl, name);
    if (status == CTL_OK) {
        current_print(ctl, is_none ? NULL : name, user);
    }
    return status;
}
