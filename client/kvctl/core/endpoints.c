/* client/kvctl/core/endpoints.c - selects the nodes to connect to and the
 * credentials. */
#include "client/kvctl/core/endpoints.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "client/kvctl/core/context.h"
#include "client/kvctl/core/installed.h"
#include "client/kvctl/core/out.h"
#include "client/kvctl/core/secret.h"
#include "common/tls/make.h"
#include "common/tls/secret.h"
#include "common/util/address.h"
#include "common/util/parse.h"
#include "common/util/suggest.h"

enum {
    URL_BYTES_MAX = 256 * 1024,
};

static const char endpoints_path[] = "cluster/endpoints";
static const char local_context[] = "cluster/tls/root"; /* From make up SECURE=1. */
static const char installed_conf[] = "/etc/kvd/kvd.conf";

/* ---- a local cluster, next to kvctl or in the working directory ---- */

/* Returns the parent of the directory that contains kvctl, or "" if it is unknown. */
static const char *own_dir(struct ctl *ctl)
{
    char path[PATH_MAX];
    ssize_t len = readlink("/proc/self/exe", path, sizeof path - 1);
    char *slash;

    path[len > 0 ? len : 0] = '\0';
    for (int i = 0; i < 2; i++) {
        slash = strrchr(path, '/');
        if (slash == NULL) {
            return "";
        }
        *slash = '\0';
    }
    return ctl_text(ctl, "%s", path);
}

/* Reads `directory`/cluster/endpoints. Returns NULL if it is missing or empty. If it is
 * unreadable, also puts the error into ctl->endpoints_from. */
static const char *endpoints_read(struct ctl *ctl, const char *directory)
{
    const char *path = ctl_text(ctl, "%s/%s", directory, endpoints_path);
    const char *cause = NULL;
    const char *found = context_file_text(ctl, path, &cause);

    if (found == NULL) {
        if (errno != ENOENT && errno != ENOTDIR) {
            ctl->endpoints_from = ctl_text(ctl, "%s: %s", path, cause);
        }
        return NULL;
    }
    if (found[0] == '\0') {
        return NULL;
    }
    ctl->endpoints_from = path;
    ctl->cluster_dir = directory;
    return found;
}

/* Returns the command that runs `make up` in `directory`, or NULL if that is not a kvd
 * source tree. */
static const char *make_up(struct ctl *ctl, const char *directory)
{
    struct stat there;
    struct stat here;

    if (directory == NULL ||
        access(ctl_text(ctl, "%s/scripts/cluster.sh", directory), X_OK) != 0) {
        return NULL;
    }
    if (stat(directory, &there) != 0) {
        return NULL;
    }
    if (stat(".", &here) != 0) {
        return NULL;
    }
    if (there.st_ino == here.st_ino && there.st_dev == here.st_dev) {
        return "make up";
    }
    return ctl_text(ctl, "make -C %s up", ctl_quoted(ctl, directory));
}

const char *ctl_hint_up(struct ctl *ctl)
{
    const char *command = make_up(ctl, ctl->cluster_dir);

    if (ctl->endpoints_from == installed_conf) {
        return "Is kvd running on this machine? See: systemctl status kvd";
    }
    if (command == NULL) {
        return "Start kvd there, or specify running nodes with: --endpoints "
               "HOST:PORT,...";
    }
    return ctl_text(ctl, "Is the cluster up? Try: %s", command);
}

/* Returns the name of a variable that looks like a misspelled KVCTL_ENDPOINTS, or
 * NULL. */
static const char *variable_mistyped(struct ctl *ctl)
{
    for (char **at = environ; *at != NULL; at++) {
        int len = (int)strcspn(*at, "=");
        const char *name = ctl_text(ctl, "%.*s", KV_MIN(len, 32), *at);

        if (strncmp(name, "KVCTL_", 6) == 0 &&
            suggest_distance(name, "KVCTL_ENDPOINTS") == 1) {
            return name;
        }
    }
    return NULL;
}

/* ---- URLs and contexts ---- */

static const char *variable(const char *name)
{
    const char *value = getenv(name);

    return value != NULL && value[0] != '\0' ? value : NULL;
}

static int url_take(struct ctl *ctl, const char *text, const char *from)
{
    const char *wrong = url_parse(kv_bytes_str(text), &ctl->url);

    if (wrong != NULL) {
        return ctl_fail(CTL_USAGE, "%s: the URL %s", from, wrong);
    }
    if (ctl->url.ca_file[0] != '\0') {
        const char *path = file_path(ctl, ctl_text(ctl, "%s", ctl->url.ca_file));

        (void)snprintf(ctl->url.ca_file, sizeof ctl->url.ca_file, "%s", path);
    }
    ctl->endpoints = ctl_text(ctl, "%.*s", (int)ctl->url.hosts.len,
                              (const char *)ctl->url.hosts.data);
    ctl->endpoints_from = from;
    return CTL_OK;
}

static int context_take(struct ctl *ctl, const char *name)
{
    const char *directory = NULL, *path, *text, *why = NULL;
    int status = context_dir(ctl, name, &directory);

    if (status != CTL_OK) {
        return status;
    }
    path = ctl_text(ctl, "%s/url", directory);
    text = context_file_text(ctl, path, &why);
    if (text == NULL) {
        int cause = errno;

        if (cause == ENOENT && (file_exists(ctl, directory, "tls.crt") ||
                                file_exists(ctl, directory, "ca.crt"))) {
            return ctl_fail(
                CTL_USAGE,
                "context %s has no endpoints; add them with: echo kvds://HOST:PORT > "
                "%s",
                name, ctl_quoted(ctl, path));
        }
        if (cause == ENOENT) {
            return ctl_fail(CTL_USAGE,
                            "context %s does not exist (%s); see: kvctl context", name,
                            path);
        }
        return ctl_fail(CTL_DATA, "cannot read %s: %s", path, why);
    }
    status = url_take(ctl, text, path);
    ctl->context = name;
    ctl->tls_dir = ctl->url.scheme == URL_TLS ? directory : NULL;
    return status;
}

static bool list_has(const char *list, struct kv_bytes wanted)
{
    struct kv_bytes rest = kv_bytes_str(list), item;

    while (address_next(&rest, &item)) {
        if (kv_bytes_equal(item, wanted)) {
            return true;
        }
    }
    return false;
}

/* Handles endpoints that are given together with a context. They get the context's
 * credentials only if they all belong to that context. Otherwise they win over
 * KVCTL_CONTEXT, and conflict with --context. */
static int both_take(struct ctl *ctl, const char *context)
{
    const char *hosts = ctl->endpoints, *from = ctl->endpoints_from;
    struct kv_bytes rest = kv_bytes_str(hosts), item;
    bool is_own = ctl->url.scheme == URL_BARE;
    int status = CTL_OK;

    if (is_own) {
        status = context_take(ctl, context);
    }
    while (status == CTL_OK && is_own && address_next(&rest, &item)) {
        is_own = list_has(ctl->endpoints, item);
    }
    if (!is_own && ctl->context != NULL) {
        url_wipe(&ctl->url);
        ctl->context = ctl->tls_dir = NULL;
    }
    if (status == CTL_OK && !is_own && ctl_has(ctl, CTL_OPT_CONTEXT)) {
        status = ctl_fail(CTL_USAGE,
                          "--endpoints must be HOST:PORT items that context %s lists; "
                          "omit --context or --endpoints",
                          context);
    }
    ctl->endpoints = hosts;
    ctl->endpoints_from = from;
    return status;
}

static const char *renewal_of(struct ctl *ctl, const struct tls_name *name)
{
    const char *up = make_up(ctl, ctl->cluster_dir);

    if (up != NULL) {
        return up;
    }
    if (name->kind == TLS_ROOT) {
        return ctl_text(ctl, "kvctl cert root %s", name->cluster);
    }
    return ctl_text(ctl, "kvctl cert user %s %s", name->cluster, name->user);
}

/* Warns on stderr during the warning period of the certificate or of an intermediate
 * CA. */
static void certificate_warn(struct ctl *ctl, const struct tls_cert_params *own)
{
    const struct tls_name *name = &own->name;
    uint64_t until_ms = own->chain_until_ms, now_ms = ctl_clock_ms();

    if (now_ms + own->chain_warn_ms < until_ms) {
        return;
    }
    if (until_ms < name->until_ms) {
        ctl_say(
            "warning: an intermediate CA of context %s %s on %s; put the renewed CA "
            "certificate into tls.crt",
            ctl->context, until_ms < now_ms ? "expired" : "expires",
            ctl_date(ctl, until_ms));
    } else {
        ctl_say("warning: the certificate of context %s expires on %s; issue a new one "
                "with: %s",
                ctl->context, ctl_date(ctl, until_ms), renewal_of(ctl, name));
    }
}

/* Detects an expired certificate locally, because a node would report only that it
 * rejected the certificate. */
static int certificate_check(struct ctl *ctl)
{
    char why[TLS_WHY_BYTES];
    struct tls_cert_params o;

    if (ctl->tls_dir == NULL || !file_exists(ctl, ctl->tls_dir, "tls.crt") ||
        tls_cert_params_read(ctl->tls_dir, &o, why) != 0) {
        return CTL_OK;
    }
    if (o.name.until_ms >= ctl_clock_ms()) {
        certificate_warn(ctl, &o);
        return CTL_OK;
    }
    return ctl_fail(
        CTL_AUTH,
        "the certificate of context %s expired on %s; issue a new one with: %s",
        ctl->context, ctl_date(ctl, o.name.until_ms), renewal_of(ctl, &o.name));
}

static int secret_take(struct ctl *ctl)
{
    const char *file = ctl->values[CTL_OPT_SECRET_FILE];
    struct url *url = &ctl->url;
    int status = context_certificates_check(ctl);

    if (status != CTL_OK) {
        return status;
    }
    if (url->user[0] == '\0') {
        if (file != NULL) {
            return ctl_fail(CTL_USAGE,
                            "--secret-file needs a user name; specify it with: "
                            "--endpoints kvds://USER@HOST:PORT");
        }
        return certificate_check(ctl);
    }
    if (file == NULL && url->secret[0] != '\0') {
        return CTL_OK;
    }
    if (file == NULL && ctl->tls_dir != NULL &&
        file_exists(ctl, ctl->tls_dir, "secret")) {
        return ctl_secret_read(ctl, ctl_text(ctl, "%s/secret", ctl->tls_dir),
                               url->secret);
    }
    ctl->is_secret_typed = true;
    if (file != NULL) {
        return ctl_secret_read(ctl, file_path(ctl, file), url->secret);
    }
    if (!isatty(STDIN_FILENO)) {
        return ctl_fail(CTL_USAGE,
                        "cannot prompt for the secret of %s without a terminal; use "
                        "--secret-file FILE (- is stdin)",
                        url->user);
    }
    return ctl_secret_ask(ctl_text(ctl, "secret of %s: ", url->user), url->secret);
}

static const char *local_read(struct ctl *ctl)
{
    const char *text = endpoints_read(ctl, own_dir(ctl));

    if (text != NULL) {
        return text;
    }
    return endpoints_read(ctl, ".");
}

static int nothing_found(struct ctl *ctl)
{
    const char *command, *remedy = "specify them";

    if (ctl->endpoints_from != NULL) {
        return ctl_fail(
            CTL_CONNECT,
            "cannot read the endpoints from %s; specify them with: --endpoints "
            "HOST:PORT,...",
            ctl->endpoints_from);
    }
    command = make_up(ctl, own_dir(ctl));
    if (command == NULL) {
        command = make_up(ctl, ".");
    }
    if (command != NULL) {
        remedy =
            ctl_text(ctl, "start a cluster with: %s, or specify endpoints", command);
    }
    return ctl_fail(
        CTL_CONNECT,
        "no endpoints are configured; %s with: --endpoints HOST:PORT,... (or, "
        "for example: export KVCTL_ENDPOINTS=127.0.0.1:7410)",
        remedy);
}

/* Returns the configuration file of this machine's node, or NULL. Only an installed
 * kvctl uses the default path, so that a development build cannot write to a production
 * cluster by accident. */
static const char *installed_path(void)
{
    char path[PATH_MAX] = "";

    if (variable("KVD_CONF") != NULL) {
        return variable("KVD_CONF");
    }
    if (readlink("/proc/self/exe", path, sizeof path - 1) <= 0 ||
        strstr(path, "/bin/kvctl") == NULL) {
        return NULL;
    }
    if (access(installed_conf, F_OK) != 0) {
        return NULL;
    }
    return installed_conf;
}

/* Selects this machine's node. With TLS, uses the context `login` next to its
 * configuration file. */
static int installed_take(struct ctl *ctl, const char *path)
{
    const char *cause = "no node address is configured";
    const char *text = file_text(ctl, path, &cause);
    const char *slash = strrchr(path, '/');
    const char *login = "./login";
    struct installed node;

    if (slash != NULL) {
        login = ctl_text(ctl, "%.*s/login", (int)(slash - path), path);
    }
    if (text == NULL || !installed_parse(kv_bytes_str(text), &node)) {
        ctl->endpoints_from = ctl_text(ctl, "%s: %s", path, cause);
        return nothing_found(ctl);
    }
    if (node.has_tls && access(ctl_text(ctl, "%s/url", login), R_OK) == 0) {
        return context_take(ctl, login);
    }
    if (node.has_tls && !node.is_insecure) {
        return ctl_fail(
            CTL_AUTH,
            "the node configured in %s requires authentication, and you cannot read "
            "any credentials in %s/; log in with: kvctl login "
            "%s",
            path, login,
            ctl_quoted(ctl, ctl_text(ctl, "kvds://USER@%s/?ca=FILE", node.address)));
    }
    return url_take(ctl, ctl_text(ctl, "%s", node.address), path);
}

/* Selects the local cluster, whose file lists `hosts`. */
static int local_take(struct ctl *ctl, const char *hosts)
{
    const char *context = ctl_text(ctl, "%s/%s", ctl->cluster_dir, local_context);

    if (file_exists(ctl, context, "url")) {
        return context_take(ctl, context);
    }
    return url_take(ctl, hosts, ctl->endpoints_from);
}

/* Selects the current context beside a local cluster, if it is a login to that cluster.
 * Otherwise either choice could write to a cluster that the user does not mean. */
static int current_beside_local_take(struct ctl *ctl, const char *current,
                                     const char *local_hosts)
{
    const char *local_from = ctl->endpoints_from;
    struct kv_bytes rest, item;
    int status = context_take(ctl, current);

    if (status != CTL_OK) {
        return status;
    }
    rest = kv_bytes_str(ctl->endpoints);
    while (address_next(&rest, &item)) {
        if (!list_has(local_hosts, item)) {
            ctl->endpoints = NULL;
            return ctl_fail(
                CTL_USAGE,
                "the current context and %s name different clusters; add %s, or "
                "for the local cluster --context none, or run: kvctl context none",
                local_from, ctl_option_text(ctl, "context", current));
        }
    }
    return CTL_OK;
}

/* Selects the endpoints if no option or variable specifies them. */
static int default_take(struct ctl *ctl, bool takes_current)
{
    const char *mistyped = variable_mistyped(ctl);
    const char *current = takes_current ? context_current(ctl) : NULL;
    const char *local_hosts, *installed;

    if (mistyped != NULL) {
        return ctl_fail(
            CTL_USAGE, "unknown environment variable %s; did you mean KVCTL_ENDPOINTS?",
            mistyped);
    }
    if (takes_current && current == NULL) {
        /* The other sources may name another cluster than the user has chosen. */
        int status = context_current_check(ctl);

        if (status != CTL_OK) {
            return status;
        }
    }
    local_hosts = local_read(ctl);
    if (local_hosts != NULL && current != NULL) {
        return current_beside_local_take(ctl, current, local_hosts);
    }
    if (local_hosts != NULL) {
        return local_take(ctl, local_hosts);
    }
    /* If the local cluster's file is unreadable, do not fall back to another
     * cluster. */
    if (ctl->endpoints_from != NULL) {
        return nothing_found(ctl);
    }
    if (current != NULL) {
        return context_take(ctl, current);
    }
    installed = installed_path();
    if (installed != NULL) {
        return installed_take(ctl, installed);
    }
    return nothing_found(ctl);
}

/* ---- interface ---- */

static bool context_lists(struct ctl *ctl, const char *directory, const char *hosts)
{
    const char *text = context_file_text(ctl, ctl_text(ctl, "%s/url", directory), NULL);
    struct kv_bytes rest = kv_bytes_str(hosts), item;
    struct url url;
    bool lists = false;

    if (text != NULL && url_parse(kv_bytes_str(text), &url) == NULL) {
        lists = true;
        text = ctl_text(ctl, "%.*s", (int)url.hosts.len, (const char *)url.hosts.data);
    }
    while (lists && address_next(&rest, &item)) {
        lists = list_has(text, item);
    }
    url_wipe(&url);
    return lists;
}

static bool lacks_login(const struct ctl *ctl)
{
    return ctl->context == NULL && ctl->endpoints != NULL && ctl->url.user[0] == '\0';
}

/* Returns the current context if it lists the selected endpoints, or NULL. */
static const char *current_for_endpoints(struct ctl *ctl)
{
    const char *current = context_current(ctl), *directory = NULL;

    if (current == NULL || context_dir(ctl, current, &directory) != CTL_OK) {
        return NULL;
    }
    if (context_lists(ctl, directory, ctl->endpoints)) {
        return current;
    }
    return NULL;
}

/* Users cannot be managed without a login, and a suggested grant names only endpoints.
 * It thus runs with the login of the administrator who pastes it. */
static bool needs_login(const struct ctl *ctl)
{
    return ctl->command != NULL && strcmp(ctl->command->name, "user") == 0;
}

int ctl_endpoints(struct ctl *ctl)
{
    const char *given = ctl->values[CTL_OPT_ENDPOINTS];
    const char *context = ctl_has(ctl, CTL_OPT_CONTEXT) ? ctl->values[CTL_OPT_CONTEXT]
                                                        : variable("KVCTL_CONTEXT");
    bool is_named = context != NULL && strcmp(context, CONTEXT_NONE) != 0;
    bool is_explicit = given != NULL || (is_named && ctl_has(ctl, CTL_OPT_CONTEXT));
    const char *text = is_explicit ? given : variable("KVCTL_ENDPOINTS");
    int status;

    if (ctl->endpoints != NULL) {
        return CTL_OK;
    }
    if (text != NULL) {
        status = url_take(ctl, text, given != NULL ? "--endpoints" : "KVCTL_ENDPOINTS");
        if (status == CTL_OK && context == NULL && needs_login(ctl) &&
            lacks_login(ctl)) {
            context = current_for_endpoints(ctl);
            is_named = context != NULL;
        }
        if (status == CTL_OK && is_named) {
            status = both_take(ctl, context);
        }
    } else {
        if (is_named) {
            status = context_take(ctl, context);
        } else {
            status = default_take(ctl, context == NULL);
        }
    }
    if (status != CTL_OK) {
        return status;
    }
    return secret_take(ctl);
}

int ctl_endpoints_typed(struct ctl *ctl, const char *url, const char *from)
{
    int status = url_take(ctl, url, from);

    if (status != CTL_OK) {
        return status;
    }
    return secret_take(ctl);
}

int ctl_endpoints_as(struct ctl *ctl, const char *context)
{
    int status;

    if (ctl_has(ctl, CTL_OPT_ENDPOINTS)) {
        status = url_take(ctl, ctl->values[CTL_OPT_ENDPOINTS], "--endpoints");
        ctl->context = ctl->tls_dir = context;
    } else {
        status = context_take(ctl, context);
    }
    if (status != CTL_OK) {
        return status;
    }
    return secret_take(ctl);
}

const char *ctl_context_for_endpoints(struct ctl *ctl)
{
    const char *beside = ctl_text(ctl, "%s/%s", own_dir(ctl), local_context);

    if (!lacks_login(ctl)) {
        return NULL;
    }
    if (context_lists(ctl, local_context, ctl->endpoints)) {
        return local_context;
    }
    if (context_lists(ctl, beside, ctl->endpoints)) {
        return beside;
    }
    return current_for_endpoints(ctl);
}

const char *ctl_endpoints_first(void)
{
    if (variable("KVCTL_ENDPOINTS") != NULL) {
        return "KVCTL_ENDPOINTS";
    }
    if (variable("KVCTL_CONTEXT") != NULL) {
        return "KVCTL_CONTEXT";
    }
    return NULL;
}

const char *ctl_url(struct ctl *ctl, const char *hosts, bool with_secret)
{
    struct buf text;
    const char *out;

    ctl->url.hosts = kv_bytes_str(hosts);
    buf_init(&text, URL_BYTES_MAX);
    if (with_secret) {
        url_print_whole(&ctl->url, &text);
    } else {
        url_print(&ctl->url, &text);
    }
    out = ctl_text(ctl, "%s", text.error == 0 ? (const char *)text.data : "");
    secret_wipe(text.data, text.len);
    buf_close(&text);
    return out;
}

void ctl_options(struct ctl *ctl, const char *hosts, struct kv_options *out)
{
    kv_options_init(out);
    out->endpoints = ctl_url(ctl, hosts, false);
    out->secret = ctl->url.secret;
    out->tls_dir = ctl->tls_dir;
}

/* Returns an absolute path, because a child command may change its working
 * directory. */
static const char *path_absolute(struct ctl *ctl, const char *path)
{
    char whole[PATH_MAX];

    if (realpath(path, whole) == NULL) {
        return path;
    }
    return ctl_text(ctl, "%s", whole);
}

void ctl_variables(struct ctl *ctl, const char *out[2])
{
    const char *context = ctl->context;
    const char *ca;

    if (context != NULL && !ctl->is_secret_typed) {
        if (strchr(context, '/') != NULL) {
            context = path_absolute(ctl, file_path(ctl, context));
        }
        out[0] = ctl_text(ctl, "KVCTL_CONTEXT=%s", context);
        out[1] = "KVCTL_ENDPOINTS";
        return;
    }
    if (ctl->tls_dir != NULL && file_exists(ctl, ctl->tls_dir, "ca.crt")) {
        ca = ctl_text(ctl, "%s/ca.crt", ctl->tls_dir);
    } else {
        ca = ctl_text(ctl, "%s", ctl->url.ca_file);
    }
    if (ca[0] != '\0') {
        (void)snprintf(ctl->url.ca_file, sizeof ctl->url.ca_file, "%s",
                       path_absolute(ctl, ca));
    }
    out[0] = "KVCTL_CONTEXT";
    out[1] = ctl_text(ctl, "KVCTL_ENDPOINTS=%s", ctl_url(ctl, ctl->endpoints, true));
}

static void on_log(void *ctx, enum kv_log_level level, const char *line)
{
    struct ctl *ctl = ctx;

    (void)level;
    (void)snprintf(ctl->failures, sizeof ctl->failures, "%s", line);
}

/* Repeats kv_new() to obtain libkv's message about the invalid TLS files. */
static int certificates_wrong(struct ctl *ctl)
{
    struct kv_client *client = NULL;
    struct kv_options options;

    ctl_options(ctl, ctl->endpoints, &options);
    options.log = on_log;
    options.log_ctx = ctl;
    if (kv_new(&options, &client) == 0) {
        kv_free(client);
        return ctl_fail(
            CTL_USAGE,
            "the certificate files changed while they were being read; try again");
    }
    return ctl_fail(CTL_USAGE, "%s", ctl->failures);
}

int ctl_endpoints_wrong(struct ctl *ctl)
{
    struct kv_bytes list = kv_bytes_str(ctl->endpoints);
    struct kv_bytes item;
    char host[ADDRESS_HOST_BYTES];
    uint16_t port;

    while (address_next(&list, &item)) {
        const char *wrong = address_parse(item, host, &port);

        if (wrong != NULL && ctl->url.scheme == URL_TLS) {
            /* Do not print the item: in a URL that lacks its @HOST, it may be the
             * secret. */
            return ctl_fail(CTL_USAGE, "%s: a host of the URL %s", ctl->endpoints_from,
                            wrong);
        }
        if (wrong != NULL) {
            return ctl_fail(CTL_USAGE, "%s: \"%.*s\" %s", ctl->endpoints_from,
                            (int)KV_MIN(item.len, 300u), (const char *)item.data,
                            wrong);
        }
    }
    if (ctl->url.scheme == URL_TLS || ctl->tls_dir != NULL) {
        return certificates_wrong(ctl);
    }
    return ctl_fail(CTL_USAGE,
                    "%s has no endpoints or too many; for example: --endpoints "
                    "127.0.0.1:7410,127.0.0.1:7420",
                    ctl->endpoints_from);
}
