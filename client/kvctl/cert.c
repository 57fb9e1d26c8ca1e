/* client/kvctl/cert.c - `cert create`, `node`, `user`, `root` and `renew`. */
#include "client/kvctl/cert.h"

#include <errno.h>
#include <limits.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "raft/base/err.h"
#include "rpc/address.h"
#include "rpc/typed.h"
#include "rpc/user.h"

#define NAME_RULE "1 to 64 of a-z 0-9 . _ @ -"

enum {
    NODES_MAX = 64,
    CLIENT_PORT = 7410,
    PORT_STEP = 10, /* From one node to the next on one host. */
    LINE_BYTES = 32 * 1024,
};

/* A node as the command line gives it: 10.0.0.1:7410:7411+db1.example */
struct place {
    const char *hosts; /* Without ports. */
    const char *first;
    uint64_t client_port, peer_port; /* 0: not given. */
};

/* ---- the folder ---- */

void cert_say(struct cert *c, const char *format, ...)
{
    char line[LINE_BYTES];
    va_list args;

    va_start(args, format);
    (void)vsnprintf(line, sizeof line, format, args);
    va_end(args);
    (void)json_array_append_new(c->lines, json_string(line));
    if (c->ctl->format != CTL_JSON) {
        printf("%s\n", line);
    }
}

int cert_status(int rc, const char *why)
{
    return rc == 0 ? CTL_OK : ctl_fail(CTL_DATA, "%s", why);
}

const char *cert_path(const struct cert *c, const char *name)
{
    return ctl_text(c->ctl, "%s/%s", c->dir, name);
}

static bool word_is_valid(const char *word)
{
    return user_name_is_valid(kv_bytes_str(word)) || strcmp(word, USER_ROOT) == 0;
}

static void cert_init(struct ctl *ctl, struct cert *out)
{
    const char *dir = file_path(ctl, ctl->words[1]);
    size_t len = strlen(dir);
    const char *name;

    while (len > 1 && dir[len - 1] == '/') {
        len--;
    }
    *out = (struct cert){.ctl = ctl, .folders = json_array(), .lines = json_array()};
    out->dir = ctl_text(ctl, "%.*s", (int)len, dir);
    out->typed = ctl_quoted(ctl, out->dir);
    name = strrchr(out->dir, '/') != NULL ? strrchr(out->dir, '/') + 1 : out->dir;
    if (word_is_valid(name) && name[0] != '.') {
        (void)snprintf(out->cluster, sizeof out->cluster, "%s", name);
    }
}

int cert_keyless(const struct cert *c)
{
    return ctl_fail(
        CTL_DATA,
        "there is no %s/ca.key. Put your copy there; if it is gone for good: "
        "kvctl cert rotate %s --new",
        c->dir, c->typed);
}

int cert_begin(struct ctl *ctl, const char *key_file, struct cert *out)
{
    char why[TLS_WHY_BYTES];
    int status;

    cert_init(ctl, out);
    if (access(cert_path(out, "ca.crt"), F_OK) != 0 && errno != EACCES) {
        return ctl_fail(
            CTL_USAGE,
            "there is no %s/ca.crt. Name the folder that kvctl cert create has "
            "made, or make one: kvctl cert create %s HOST...",
            out->dir, out->typed);
    }
    if (key_file != NULL && access(cert_path(out, key_file), F_OK) != 0 &&
        errno == ENOENT) {
        return cert_keyless(out);
    }
    status = cert_status(tls_signers_read(out->dir, key_file, &out->signers, why), why);
    if (out->signers.cluster[0] != '\0') {
        memcpy(out->cluster, out->signers.cluster, sizeof out->cluster);
    }
    return status != CTL_OK || out->cluster[0] != '\0'
               ? status
               : ctl_fail(CTL_USAGE, "%s: name the folder as the cluster, " NAME_RULE,
                          out->dir);
}

int cert_end(struct cert *c, int status)
{
    json_t *out = json_object();

    ctl_json_set(out, "cluster", json_string(c->cluster));
    ctl_json_set(out, "folders", c->folders);
    ctl_json_set(out, "lines", c->lines);
    if (status == CTL_OK && c->ctl->format == CTL_JSON) {
        ctl_json_print(out);
    } else {
        json_decref(out);
    }
    return status;
}

const char *const *cert_folders(const struct cert *c)
{
    const char *const *names = file_names(c->ctl, c->dir);
    const char **kept = (const char **)(uintptr_t)names;
    size_t count = 0;

    for (size_t i = 0; names[i] != NULL; i++) {
        if (file_exists(c->ctl, cert_path(c, names[i]), "tls.crt")) {
            kept[count++] = names[i];
        }
    }
    if (names[0] != NULL) {
        kept[count] = NULL;
    }
    return names;
}

/* Says what is in a folder that was written; those of people get the nodes' URL. */
static int folder_done(struct cert *c, const char *name)
{
    struct ctl *ctl = c->ctl;
    const char *path = cert_path(c, name);
    char why[TLS_WHY_BYTES], uri[TLS_URI_BYTES];
    const char *whom, *until;
    struct tls_order o;
    json_t *one;

    if (tls_order_read(path, &o, why) != 0) {
        return ctl_fail(CTL_DATA, "%s", why);
    }
    until = ctl_date(ctl, o.name.until_ms);
    whom = o.name.kind == TLS_NODE  ? (o.hosts[0] != '\0' ? o.hosts : "this machine")
           : o.name.user[0] != '\0' ? o.name.user
                                    : "you";
    if (o.name.kind == TLS_ROOT) {
        cert_say(
            c, "%s/%-9s for %s: every right, until %s; again with: kvctl cert root %s",
            c->dir, ctl_text(ctl, "%s/", name), whom, until, c->typed);
    } else {
        cert_say(c, "%s/%-9s for %s, until %s", c->dir, ctl_text(ctl, "%s/", name),
                 whom, until);
    }
    tls_name_print(&o.name, uri);
    one = json_object();
    ctl_json_bytes(one, "path", kv_str(path));
    ctl_json_set(one, "uri", json_string(uri));
    ctl_json_set(one, "until_ms", json_integer((json_int_t)o.name.until_ms));
    (void)json_array_append_new(c->folders, one);
    return o.name.kind != TLS_NODE && file_exists(ctl, c->dir, "url") &&
                   !file_exists(ctl, path, "url")
               ? file_copy(ctl, c->dir, path, "url")
               : CTL_OK;
}

/* A folder in old/ that is new. */
static int old_make(const struct cert *c, const char *name, const char **out)
{
    (void)mkdir(cert_path(c, "old"), 0700);
    for (uint32_t n = 1;; n++) {
        *out = cert_path(c, ctl_text(c->ctl, "old/%s.%u", name, n));
        if (mkdir(*out, 0700) == 0) {
            return CTL_OK;
        }
        if (errno != EEXIST) {
            return ctl_fail(CTL_DATA, "cannot make the folder %s: %s", *out,
                            strerror(errno));
        }
    }
}

int cert_key_retire(const struct cert *c, const char *name)
{
    const char *old;
    int status;

    if (!file_exists(c->ctl, c->dir, name)) {
        return CTL_OK;
    }
    status = old_make(c, "ca", &old);
    if (status == CTL_OK &&
        rename(cert_path(c, name), ctl_text(c->ctl, "%s/ca.key", old)) != 0) {
        return ctl_fail(CTL_DATA, "cannot move %s to %s: %s", cert_path(c, name), old,
                        strerror(errno));
    }
    return status;
}

/* Always with a new key: whoever has stolen the old one could use a new certificate for
 * it, which a node shows to everybody. */
static int folder_make(struct cert *c, const char *name, struct tls_order *order)
{
    const char *path = cert_path(c, name);
    char why[TLS_WHY_BYTES];
    int status = CTL_OK;
    const char *old;

    order->wants_new_key = true;
    if (file_exists(c->ctl, path, "tls.key")) {
        status = old_make(c, name, &old);
        status = status != CTL_OK ? status : file_copy(c->ctl, path, old, "tls.key");
        if (status == CTL_OK && file_exists(c->ctl, path, "tls.crt")) {
            status = file_copy(c->ctl, path, old, "tls.crt");
        }
    }
    status = status != CTL_OK
                 ? status
                 : cert_status(tls_make_folder(c->dir, order, path, why), why);
    return status != CTL_OK ? status : folder_done(c, name);
}

int cert_again(struct cert *c, const char *name)
{
    char why[TLS_WHY_BYTES];
    struct tls_order o;
    uint64_t span_ms;

    if (tls_order_read(cert_path(c, name), &o, why) != 0) {
        return ctl_fail(CTL_DATA, "%s", why);
    }
    span_ms = o.name.until_ms - KV_MIN(o.name.from_ms, o.name.until_ms);
    o.name.from_ms = ctl_clock_ms();
    /* One that was made for a short time does not become one for years. */
    o.name.until_ms = o.name.kind == TLS_NODE ? 0 : o.name.from_ms + span_ms;
    return folder_make(c, name, &o);
}

static bool signers_meet(const struct tls_signers *a, const struct tls_signers *b)
{
    bool meet = false;

    for (uint32_t i = 0; i < a->count; i++) {
        for (uint32_t k = 0; k < b->count; k++) {
            meet = meet || memcmp(a->all[i].hash, b->all[k].hash, TLS_HASH_BYTES) == 0;
        }
    }
    return meet;
}

static int context_refresh(struct cert *c, const char *folder)
{
    char why[TLS_WHY_BYTES];
    struct tls_signers theirs;
    struct tls_order o;
    const char *from;
    int status;

    if (tls_signers_read(folder, NULL, &theirs, why) != 0 ||
        !signers_meet(&theirs, &c->signers)) {
        return CTL_OK;
    }
    status = file_copy(c->ctl, c->dir, folder, "ca.crt");
    if (status != CTL_OK || tls_order_read(folder, &o, why) != 0) {
        return status;
    }
    from = cert_path(c, o.name.kind == TLS_ROOT
                            ? USER_ROOT
                            : ctl_text(c->ctl, "user-%s", o.name.user));
    if (!file_exists(c->ctl, from, "tls.key")) {
        return CTL_OK;
    }
    status = file_copy(c->ctl, from, folder, "tls.key");
    return status != CTL_OK ? status : file_copy(c->ctl, from, folder, "tls.crt");
}

int cert_contexts_refresh(struct cert *c)
{
    const char *home = context_home(c->ctl);
    int status = CTL_OK;

    for (const char *const *name = file_names(c->ctl, home);
         status == CTL_OK && *name != NULL; name++) {
        status = context_refresh(c, ctl_text(c->ctl, "%s/%s", home, *name));
    }
    return status;
}

static bool host_is_near(const char *host)
{
    return host[0] == '\0' || strncmp(host, "127.", 4) == 0 ||
           strcmp(host, "localhost") == 0 || strcmp(host, "::1") == 0;
}

static const char *host_bracketed(struct ctl *ctl, const char *host)
{
    return strchr(host, ':') != NULL ? ctl_text(ctl, "[%s]", host) : host;
}

/* Of the node in one folder, if it is one. */
static void copy_say(struct cert *c, const char *name, const char *files)
{
    char why[TLS_WHY_BYTES];
    struct tls_order o;

    if (tls_order_read(cert_path(c, name), &o, why) != 0 || o.name.kind != TLS_NODE) {
        return;
    }
    o.hosts[strcspn(o.hosts, "+")] = '\0';
    if (host_is_near(o.hosts)) {
        cert_say(c, "  cp -p %s/%s/%s DIR/    unless it runs with --tls %s/%s",
                 c->typed, name, files, c->typed, name);
    } else {
        cert_say(c, "  scp -p %s/%s/%s %s:/etc/kvd/tls/", c->typed, name, files,
                 host_bracketed(c->ctl, o.hosts));
    }
}

void cert_copies_say(struct cert *c, const char *files)
{
    cert_say(c, "Next, for each node (kvd takes it after 10 s, or at SIGHUP):");
    for (const char *const *name = cert_folders(c); *name != NULL; name++) {
        copy_say(c, *name, files);
    }
}

/* ---- hosts ---- */

/* Cuts "[::1]:7410:7411" in two. An address of IPv6 without brackets has no ports. */
static const char *ports_cut(struct ctl *ctl, const char **io_host)
{
    const char *text = *io_host;
    const char *end = text[0] == '[' ? strchr(text, ']') : strchr(text, ':');
    int bracket = text[0] == '[';

    if (end == NULL || tls_host_is_valid(text)) {
        return "";
    }
    *io_host = ctl_text(ctl, "%.*s", (int)(end - text) - bracket, text + bracket);
    return end + bracket;
}

static bool ports_parse(struct ctl *ctl, const char *ports, struct place *p)
{
    size_t len = ports[0] == ':' ? strcspn(ports + 1, ":") : 0;

    return ports[0] == '\0' ||
           (ctl_number_parse(ctl_text(ctl, "%.*s", (int)len, ports + 1), UINT16_MAX - 1,
                             &p->client_port) &&
            p->client_port != 0 &&
            (ports[1 + len] == '\0' ||
             (ctl_number_parse(ports + 2 + len, UINT16_MAX, &p->peer_port) &&
              p->peer_port != 0)));
}

static int place_parse(struct ctl *ctl, const char *word, struct place *out)
{
    *out = (struct place){.hosts = ""};
    for (const char *rest = word; rest != NULL;) {
        size_t len = strcspn(rest, "+");
        const char *host = ctl_text(ctl, "%.*s", (int)len, rest);
        const char *ports = ports_cut(ctl, &host);

        if (!tls_host_is_valid(host) || !ports_parse(ctl, ports, out)) {
            return ctl_fail(
                CTL_USAGE,
                "\"%s\" is no host; write one word per node, like 10.0.0.1, "
                "10.0.0.1+db1.example or 10.0.0.1:7410:7411",
                word);
        }
        out->hosts =
            ctl_text(ctl, "%s%s%s", out->hosts, out->first != NULL ? "+" : "", host);
        out->first = out->first != NULL ? out->first : host;
        rest = rest[len] == '+' ? rest + len + 1 : NULL;
    }
    return strlen(out->hosts) < TLS_HOSTS_BYTES
               ? CTL_OK
               : ctl_fail(CTL_USAGE, "the names of %s have more than %d bytes",
                          out->first, TLS_HOSTS_BYTES - 1);
}

static int places_parse(struct ctl *ctl, struct place *out, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        struct place *p = &out[i];
        uint64_t port = CLIENT_PORT;
        int status = place_parse(ctl, ctl->words[2 + i], p);

        if (status != CTL_OK) {
            return status;
        }
        for (uint32_t k = 0; k < i; k++) {
            port += strcmp(out[k].first, p->first) == 0 ? PORT_STEP : 0;
        }
        p->client_port = p->client_port != 0 ? p->client_port : port;
        p->peer_port = p->peer_port != 0 ? p->peer_port : p->client_port + 1;
    }
    return CTL_OK;
}

/* ---- create ---- */

static void starts_say(struct cert *c, const struct place *places, uint32_t count)
{
    struct ctl *ctl = c->ctl;
    const char *members = "";

    for (uint32_t i = 0; i < count; i++) {
        members =
            ctl_text(ctl, "%s%s%u=%s:%u:%u", members, i > 0 ? "," : "", i + 1,
                     host_bracketed(ctl, places[i].first),
                     (unsigned)places[i].client_port, (unsigned)places[i].peer_port);
    }
    members = ctl_quoted(ctl, members);
    cert_say(c, "Next, for each node:");
    for (uint32_t id = 1; id <= count; id++) {
        if (host_is_near(places[id - 1].first)) {
            cert_say(
                c,
                "  kvd --id %u --data-dir data%u --tls %s/node%u --initial-cluster %s",
                id, id, c->typed, id, members);
            continue;
        }
        cert_say(c, "  scp -rp %s/node%u %s:/etc/kvd/tls", c->typed, id,
                 host_bracketed(ctl, places[id - 1].first));
        cert_say(c,
                 "  kvd --id %u --data-dir /var/lib/kvd --tls /etc/kvd/tls "
                 "--initial-cluster %s",
                 id, members);
    }
}

/* The context that root gets; *out_folder stays NULL if none is wanted. */
static int context_choose(struct cert *c, const char **out_name,
                          const char **out_folder)
{
    struct ctl *ctl = c->ctl;
    const char *given = ctl->values[CTL_OPT_CONTEXT];
    int status;

    if (given != NULL && strcmp(given, CONTEXT_NONE) == 0) {
        return CTL_OK;
    }
    *out_name = given != NULL ? given : context_free_name(ctl, c->cluster);
    status = context_folder(ctl, *out_name, out_folder);
    if (status == CTL_OK && access(*out_folder, F_OK) == 0) {
        return ctl_fail(CTL_USAGE,
                        "the context %s exists; name another, or: kvctl context del %s",
                        *out_name, ctl_quoted(ctl, *out_name));
    }
    return status != CTL_OK ? status : context_home_make(ctl);
}

static int context_write(struct cert *c, const char *name, const char *folder)
{
    static const char *const files[] = {"ca.crt", "tls.key", "tls.crt", "url"};
    int status = CTL_OK;

    for (size_t i = 0; status == CTL_OK && i < KV_ARRAY_COUNT(files); i++) {
        status = file_copy(c->ctl, cert_path(c, USER_ROOT), folder, files[i]);
    }
    status = status != CTL_OK ? status : context_use(c->ctl, name);
    if (status == CTL_OK) {
        cert_say(c, "kvctl uses the context \"%s\" from now on, as root", name);
        context_warn(c->ctl);
    }
    return status;
}

static int create_check(const struct cert *c, uint32_t count)
{
    if (c->cluster[0] == '\0') {
        return ctl_fail(CTL_USAGE,
                        "\"%s\": the folder's name is the cluster's, " NAME_RULE
                        "; for example: kvctl cert create prod HOST...",
                        c->dir);
    }
    if (file_exists(c->ctl, c->dir, "ca.crt") ||
        file_exists(c->ctl, c->dir, TLS_CA_KEY)) {
        return ctl_fail(
            CTL_USAGE,
            "%s/ has an authority, and no key is written over another. One more "
            "node: kvctl cert node %s NODE HOST. Another cluster: another folder",
            c->dir, c->typed);
    }
    if (file_names(c->ctl, c->dir)[0] != NULL) {
        return ctl_fail(CTL_USAGE,
                        "%s/ has other files; name a folder that is new or empty",
                        c->dir);
    }
    if (strspn(c->dir, "0123456789.") == strlen(c->dir) && tls_host_is_valid(c->dir)) {
        return ctl_fail(CTL_USAGE,
                        "the cluster's name comes first: kvctl cert create prod %s ...",
                        c->dir);
    }
    return count <= NODES_MAX
               ? CTL_OK
               : ctl_fail(CTL_USAGE, "a cluster has %d nodes at most", NODES_MAX);
}

static int create_write(struct cert *c, const struct place *places, uint32_t count)
{
    struct ctl *ctl = c->ctl;
    const char *hosts[NODES_MAX];
    const char *url = "kvds://";
    char why[TLS_WHY_BYTES];
    int status;

    for (uint32_t i = 0; i < count; i++) {
        hosts[i] = places[i].hosts;
        url = i >= CTL_ENDPOINTS_MAX ? url
                                     : ctl_text(ctl, "%s%s%s:%u", url, i > 0 ? "," : "",
                                                host_bracketed(ctl, places[i].first),
                                                (unsigned)places[i].client_port);
    }
    (void)chmod(c->dir, 0700); /* If it was there, empty. */
    status = cert_status(
        tls_make_cluster(c->dir, c->cluster, hosts, count, ctl_clock_ms(), why), why);
    status = status != CTL_OK ? status : file_write(ctl, c->dir, "url", url);
    if (status == CTL_OK) {
        cert_say(
            c, "%s/ca.key    signs everything: keep it off the nodes, and keep a copy",
            c->dir);
    }
    for (const char *const *name = cert_folders(c); status == CTL_OK && *name != NULL;
         name++) {
        status = folder_done(c, *name);
    }
    return status;
}

static int create(struct ctl *ctl)
{
    uint32_t count = (uint32_t)ctl->words_count - 2;
    const char *context = NULL, *folder = NULL;
    struct place places[NODES_MAX];
    struct cert c;
    int status;

    cert_init(ctl, &c);
    status = create_check(&c, count);
    status = status != CTL_OK ? status : places_parse(ctl, places, count);
    status = status != CTL_OK ? status : context_choose(&c, &context, &folder);
    status = status != CTL_OK ? status : create_write(&c, places, count);
    if (status == CTL_OK) {
        starts_say(&c, places, count);
        status = folder != NULL ? context_write(&c, context, folder) : CTL_OK;
    }
    return cert_end(&c, status);
}

/* ---- node, user, root, renew ---- */

static int issue(struct cert *c, const char *name, struct tls_order *o)
{
    const char *ttl = c->ctl->values[CTL_OPT_TTL];
    uint64_t days = o->name.kind == TLS_ROOT ? TLS_ROOT_DAYS_MAX : TLS_AUTHORITY_DAYS;
    uint64_t ms = 0;
    int status;

    if (ttl != NULL &&
        (!typed_time(ttl, 1000, &ms) || ms < 1000 || ms > days * TLS_DAY_MS)) {
        return ctl_fail(CTL_USAGE,
                        "\"%s\" is not a time from 1s to %ud; write it like: --ttl 24h",
                        ttl, (unsigned)days);
    }
    memcpy(o->name.cluster, c->cluster, sizeof c->cluster);
    o->name.from_ms = ctl_clock_ms();
    o->name.until_ms = ms != 0 ? o->name.from_ms + ms : 0;
    status = folder_make(c, name, o);
    return status != CTL_OK ? status : cert_contexts_refresh(c);
}

static int node_issue(struct cert *c)
{
    struct ctl *ctl = c->ctl;
    struct tls_order o = {0};
    struct place place = {0};
    char why[TLS_WHY_BYTES];
    const char *name;
    uint64_t id = 0;
    bool is_known;
    int status;

    if (!ctl_number_parse(ctl->words[2], UINT32_MAX, &id) || id == 0) {
        return ctl_fail(
            CTL_USAGE,
            "\"%s\" is not the number of a node; write it like: kvctl cert node "
            "%s 4 10.0.0.4",
            ctl->words[2], c->typed);
    }
    name = ctl_text(ctl, "node%u", (unsigned)id);
    is_known = tls_order_read(cert_path(c, name), &o, why) == 0;
    if (ctl->words_count < 4 && !is_known) {
        return ctl_fail(CTL_USAGE, "where is node %u? kvctl cert node %s %u HOST",
                        (unsigned)id, c->typed, (unsigned)id);
    }
    status = ctl->words_count < 4 ? CTL_OK : place_parse(ctl, ctl->words[3], &place);
    if (status == CTL_OK && place.hosts != NULL) {
        (void)snprintf(o.hosts, sizeof o.hosts, "%s", place.hosts);
    }
    o.name = (struct tls_name){.kind = TLS_NODE, .node = (uint32_t)id};
    status = status != CTL_OK ? status : issue(c, name, &o);
    if (status == CTL_OK && is_known) {
        cert_say(c, "Next (kvd takes it after 10 s, or at SIGHUP):");
        copy_say(c, name, "*");
    } else if (status == CTL_OK && !host_is_near(place.first)) {
        cert_say(c, "Next:");
        cert_say(c, "  scp -rp %s/%s %s:/etc/kvd/tls", c->typed, name,
                 host_bracketed(ctl, place.first));
    }
    return status;
}

static int user_issue(struct cert *c)
{
    const char *user = c->ctl->words[2];
    const char *name = ctl_text(c->ctl, "user-%s", user);
    struct tls_order o = {.name = {.kind = TLS_USER}};
    int status;

    if (strcmp(user, USER_ROOT) == 0) {
        return ctl_fail(CTL_USAGE, "root's is made by: kvctl cert root %s", c->typed);
    }
    if (!user_name_is_valid(kv_bytes_str(user))) {
        return ctl_fail(CTL_USAGE, "\"%s\" is no name of a user: " NAME_RULE, user);
    }
    (void)snprintf(o.name.user, sizeof o.name.user, "%s", user);
    status = issue(c, name, &o);
    if (status == CTL_OK) {
        cert_say(c,
                 "It counts if kvctl user add %s came before it. Try: kvctl --context "
                 "%s/%s status",
                 user, c->typed, name);
    }
    return status;
}

static int root_issue(struct cert *c)
{
    const char *person = c->ctl->values[CTL_OPT_FOR];
    struct tls_order o = {.name = {.kind = TLS_ROOT}};

    if (person != NULL && !word_is_valid(person)) {
        return ctl_fail(CTL_USAGE, "--for \"%s\" is no name of a person: " NAME_RULE,
                        person);
    }
    (void)snprintf(o.name.user, sizeof o.name.user, "%s", person != NULL ? person : "");
    return issue(c, USER_ROOT, &o);
}

static int renew_all(struct cert *c)
{
    struct ctl *ctl = c->ctl;
    const char *const *names = ctl->words_count > 2 ? ctl->words + 2 : cert_folders(c);
    bool has_nodes = false;
    int status = CTL_OK;

    for (const char *const *name = names; status == CTL_OK && *name != NULL; name++) {
        has_nodes = has_nodes || strncmp(*name, "node", 4) == 0;
        status = cert_again(c, *name);
    }
    status = status != CTL_OK ? status : cert_contexts_refresh(c);
    if (status == CTL_OK && has_nodes) {
        cert_copies_say(c, "*");
    }
    return status;
}

static int signing(struct ctl *ctl)
{
    const char *word = ctl->words[0];
    struct cert c;
    int status = cert_begin(ctl, TLS_CA_KEY, &c);

    return cert_end(&c, status != CTL_OK            ? status
                        : strcmp(word, "node") == 0 ? node_issue(&c)
                        : strcmp(word, "user") == 0 ? user_issue(&c)
                        : strcmp(word, "root") == 0 ? root_issue(&c)
                                                    : renew_all(&c));
}

int ctl_cert(struct ctl *ctl)
{
    static const struct ctl_word words[] = {
        {"create", "create DIR HOST...", 3, CTL_WORDS_MAX, 0, create},
        {"node", "node DIR NODE [HOST[+HOST...]]", 3, 4, CTL_BIT(TTL), signing},
        {"user", "user DIR USER", 3, 3, CTL_BIT(TTL), signing},
        {"root", "root DIR [--for PERSON]", 2, 2, CTL_BIT(TTL) | CTL_BIT(FOR), signing},
        {"renew", "renew DIR [FOLDER...]", 2, CTL_WORDS_MAX, 0, signing},
        {"rotate", "rotate DIR", 2, 2, CTL_BIT(NOW) | CTL_BIT(NEW) | CTL_BIT(YES),
         cert_rotate},
    };

    return ctl_word_run(ctl, words, KV_ARRAY_COUNT(words));
}
