/* client/kvctl/auth/cert_make.c - `cert create`, `node`, `user`, `root` and `renew`. */
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "client/kvctl/auth/cert.h"
#include "client/kvctl/auth/commands.h"
#include "common/base/duration.h"
#include "common/util/parse.h"

/* Exists while `cert create` runs, so that it can be repeated after a crash. */
#define UNFINISHED ".unfinished"

enum {
    NODES_MAX = 64,
    CLIENT_PORT = 7410,
    PORT_STEP = 10, /* Between the default ports of nodes on one host. */
};

/* A node's HOST argument, such as 10.0.0.1:7410:7411+db1.example. */
struct place {
    const char *hosts; /* Without ports. */
    const char *first;
    uint64_t client_port, peer_port; /* 0: not given. */
};

/* ---- hosts ---- */

/* Splits "[::1]:7410:7411": leaves the host in *io_host and returns the ports. An IPv6
 * address without brackets has no ports. */
static const char *ports_split(struct ctl *ctl, const char **io_host)
{
    const char *text = *io_host;
    bool has_brackets = text[0] == '[';
    const char *end = strchr(text, has_brackets ? ']' : ':');

    if (end == NULL || tls_host_is_valid(text)) {
        return "";
    }
    if (has_brackets) {
        *io_host = ctl_text(ctl, "%.*s", (int)(end - text) - 1, text + 1);
        return end + 1;
    }
    *io_host = ctl_text(ctl, "%.*s", (int)(end - text), text);
    return end;
}

static bool ports_parse(struct ctl *ctl, const char *ports, struct place *p)
{
    size_t len = ports[0] == ':' ? strcspn(ports + 1, ":") : 0;
    const char *client;

    if (ports[0] == '\0') {
        return true;
    }
    client = ctl_text(ctl, "%.*s", (int)len, ports + 1);
    if (!ctl_number_parse(client, UINT16_MAX - 1, &p->client_port) ||
        p->client_port == 0) {
        return false;
    }
    if (ports[1 + len] == '\0') {
        return true;
    }
    return ctl_number_parse(ports + 2 + len, UINT16_MAX, &p->peer_port) &&
           p->peer_port != 0;
}

static int place_parse(struct ctl *ctl, const char *word, struct place *out)
{
    *out = (struct place){.hosts = "", .first = ""};
    for (const char *rest = word; rest != NULL;) {
        size_t len = strcspn(rest, "+");
        const char *host = ctl_text(ctl, "%.*s", (int)len, rest);
        const char *ports = ports_split(ctl, &host);

        if (!tls_host_is_valid(host) || !ports_parse(ctl, ports, out)) {
            return ctl_fail(
                CTL_USAGE,
                "\"%s\" is not a valid host; give one argument per node, such as "
                "10.0.0.1, 10.0.0.1+db1.example or 10.0.0.1:7410:7411",
                word);
        }
        out->hosts =
            ctl_text(ctl, "%s%s%s", out->hosts, out->first[0] != '\0' ? "+" : "", host);
        if (out->first[0] == '\0') {
            out->first = host;
        }
        rest = rest[len] == '+' ? rest + len + 1 : NULL;
    }
    if (strlen(out->hosts) >= TLS_HOSTS_BYTES) {
        return ctl_fail(CTL_USAGE, "the host names of %s exceed %d bytes in total",
                        out->first, TLS_HOSTS_BYTES - 1);
    }
    return CTL_OK;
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
            if (strcmp(out[k].first, p->first) == 0) {
                port += PORT_STEP;
            }
        }
        if (p->client_port == 0) {
            p->client_port = port;
        }
        if (p->peer_port == 0) {
            p->peer_port = p->client_port + 1;
        }
    }
    return CTL_OK;
}

/* ---- create ---- */

static void starts_print(struct cert *c, const struct place *places, uint32_t count)
{
    struct ctl *ctl = c->ctl;
    const char *members = "";

    for (uint32_t i = 0; i < count; i++) {
        members =
            ctl_text(ctl, "%s%s%u=%s:%u:%u", members, i > 0 ? "," : "", i + 1,
                     cert_host_text(ctl, places[i].first),
                     (unsigned)places[i].client_port, (unsigned)places[i].peer_port);
    }
    members = ctl_quoted(ctl, members);
    cert_print(c, "Next, for each node:");
    for (uint32_t id = 1; id <= count; id++) {
        if (cert_host_is_local(places[id - 1].first)) {
            cert_print(
                c,
                "  kvd --id %u --data-dir data%u --tls %s/node%u --initial-cluster %s",
                id, id, c->typed, id, members);
            continue;
        }
        cert_print(c, "  scp -rp %s/node%u %s:/etc/kvd/tls", c->typed, id,
                   ctl_quoted(ctl, cert_host_text(ctl, places[id - 1].first)));
        cert_print(c,
                   "  kvd --id %u --data-dir /var/lib/kvd --tls /etc/kvd/tls "
                   "--initial-cluster %s",
                   id, members);
    }
}

/* Returns true if an earlier `cert create` has not finished the directory. Its CA must
 * have its key, or have signed nothing. */
static bool is_unfinished(const struct cert *c)
{
    return file_exists(c->ctl, c->dir, UNFINISHED) &&
           (file_exists(c->ctl, c->dir, TLS_CA_KEY) || cert_dirs(c)[0] == NULL);
}

/* Returns true if that command has begun to write the context `name`. */
static bool context_is_unfinished(const struct cert *c, const char *name)
{
    const char *home = context_home(c->ctl);
    const char *directory;

    if (!is_unfinished(c) || home == NULL) {
        return false;
    }
    if (strchr(name, '/') != NULL) {
        directory = file_path(c->ctl, name);
    } else {
        directory = ctl_text(c->ctl, "%s/%s", home, name);
    }
    return file_names(c->ctl, directory)[0] == NULL || cert_is_trusted_by(c, directory);
}

/* Chooses root's context. *out_dir stays NULL with --context none. */
static int context_choose(struct cert *c, const char **out_name, const char **out_dir)
{
    struct ctl *ctl = c->ctl;
    const char *given = ctl->values[CTL_OPT_CONTEXT];
    int status;

    if (given != NULL && strcmp(given, CONTEXT_NONE) == 0) {
        return CTL_OK;
    }
    *out_name = given != NULL ? given : c->cluster;
    if (given == NULL && (strcmp(c->cluster, CONTEXT_NONE) == 0 ||
                          !context_is_unfinished(c, c->cluster))) {
        *out_name = context_free_name(ctl, c->cluster);
    }
    status = context_dir(ctl, *out_name, out_dir);
    if (status == CTL_OK && access(*out_dir, F_OK) == 0 &&
        !context_is_unfinished(c, *out_name)) {
        return ctl_fail(
            CTL_USAGE,
            "context %s already exists; choose another name, or delete it: kvctl "
            "context del %s",
            *out_name, ctl_operand(ctl, *out_name));
    }
    if (status != CTL_OK) {
        return status;
    }
    return context_home_make(ctl);
}

static int context_write(struct cert *c, const char *name, const char *directory)
{
    static const char *const files[] = {"ca.crt", "tls.key", "tls.crt", "url"};
    int status = CTL_OK;

    for (size_t i = 0; status == CTL_OK && i < KV_ARRAY_COUNT(files); i++) {
        status = file_copy(c->ctl, cert_path(c, USER_ROOT), directory, files[i]);
    }
    if (status != CTL_OK) {
        return status;
    }
    status = context_use(c->ctl, name);
    if (status != CTL_OK) {
        return status;
    }
    cert_print(c, "kvctl now uses the context \"%s\", as root", name);
    context_warn();
    return CTL_OK;
}

static int create_check(const struct cert *c, uint32_t count)
{
    bool resumes = is_unfinished(c);

    if (c->cluster[0] == '\0') {
        return ctl_fail(CTL_USAGE,
                        "\"%s\": the directory's name becomes the cluster's name and "
                        "must have " NAME_RULE
                        "; for example: kvctl cert create prod HOST...",
                        c->dir);
    }
    if (!resumes && (file_exists(c->ctl, c->dir, "ca.crt") ||
                     file_exists(c->ctl, c->dir, TLS_CA_KEY))) {
        return ctl_fail(
            CTL_USAGE,
            "%s/ already has a CA, and kvctl does not overwrite its key. To add a "
            "node: kvctl cert node %s NODE HOST. For another cluster, use another "
            "directory",
            c->dir, c->typed);
    }
    if (!resumes && file_names(c->ctl, c->dir)[0] != NULL) {
        return ctl_fail(CTL_USAGE, "%s/ is not empty; name a new or empty directory",
                        c->dir);
    }
    if (strspn(c->dir, "0123456789.") == strlen(c->dir) && tls_host_is_valid(c->dir)) {
        return ctl_fail(
            CTL_USAGE,
            "the cluster's name must come before the hosts: kvctl cert create prod %s "
            "...",
            c->dir);
    }
    if (count > NODES_MAX) {
        return ctl_fail(CTL_USAGE, "a cluster can have at most %d nodes", NODES_MAX);
    }
    return CTL_OK;
}

/* Writes the CA, unless an interrupted run has done so, and all certificates. */
static int certificates_write(struct cert *c, const char *const *hosts, uint32_t count)
{
    char why[TLS_WHY_BYTES];
    int rc = tls_make_file(c->dir, UNFINISHED, kv_bytes_str(""), false, why);

    if (rc != 0) {
        return cert_status(rc, why);
    }
    if (file_exists(c->ctl, c->dir, TLS_CA_KEY)) {
        rc = tls_make_members(c->dir, hosts, count, ctl_clock_ms(), why);
    } else {
        (void)unlink(cert_path(c, "ca.crt")); /* Its key was never written. */
        rc = tls_make_cluster(c->dir, c->cluster, hosts, count, ctl_clock_ms(), why);
    }
    return cert_status(rc, why);
}

static int create_write(struct cert *c, const struct place *places, uint32_t count)
{
    struct ctl *ctl = c->ctl;
    const char *hosts[NODES_MAX];
    const char *url = "kvds://";
    int status;

    for (uint32_t i = 0; i < count; i++) {
        hosts[i] = places[i].hosts;
        if (i < CTL_ENDPOINTS_MAX) {
            url = ctl_text(ctl, "%s%s%s:%u", url, i > 0 ? "," : "",
                           cert_host_text(ctl, places[i].first),
                           (unsigned)places[i].client_port);
        }
    }
    (void)chmod(cert_path(c, "."), 0700); /* The directory may already exist. */
    status = certificates_write(c, hosts, count);
    if (status == CTL_OK) {
        status = file_put(ctl, cert_path(c, USER_ROOT), "url", url);
    }
    if (status == CTL_OK) {
        cert_print(
            c,
            "%s/ca.key    signs all certificates: keep it off the nodes, and keep a "
            "copy",
            c->dir);
    }
    for (const char *const *name = cert_dirs(c); status == CTL_OK && *name != NULL;
         name++) {
        status = cert_dir_done(c, *name);
    }
    return status;
}

static int create(struct ctl *ctl)
{
    uint32_t count = (uint32_t)ctl->words_count - 2;
    const char *context = NULL, *directory = NULL;
    struct place places[NODES_MAX];
    struct cert c;
    int status;

    cert_init(ctl, &c);
    status = create_check(&c, count);
    if (status == CTL_OK) {
        status = places_parse(ctl, places, count);
    }
    if (status == CTL_OK) {
        status = context_choose(&c, &context, &directory);
    }
    if (status == CTL_OK) {
        status = create_write(&c, places, count);
    }
    if (status == CTL_OK) {
        starts_print(&c, places, count);
        if (directory != NULL) {
            status = context_write(&c, context, directory);
        }
    }
    if (status == CTL_OK) {
        (void)unlink(cert_path(&c, UNFINISHED));
    }
    return cert_end(&c, status);
}

/* ---- node, user, root, renew ---- */

static int issue(struct cert *c, const char *name, struct tls_cert_params *o)
{
    const char *ttl = c->ctl->values[CTL_OPT_TTL];
    uint64_t days = o->name.kind == TLS_ROOT ? TLS_ROOT_DAYS_MAX : TLS_AUTHORITY_DAYS;
    uint64_t ms = 0;
    int status;

    if (ttl != NULL &&
        (!parse_time(ttl, MS_PER_S, &ms) || ms < MS_PER_S || ms > days * TLS_DAY_MS)) {
        return ctl_fail(
            CTL_USAGE,
            "\"%s\" is not a duration from 1s to %ud; for example: --ttl 24h", ttl,
            (unsigned)days);
    }
    memcpy(o->name.cluster, c->cluster, sizeof c->cluster);
    o->name.from_ms = ctl_clock_ms();
    o->name.until_ms = ms != 0 ? o->name.from_ms + ms : 0;
    status = cert_dir_make(c, name, o);
    if (status != CTL_OK) {
        return status;
    }
    return cert_contexts_refresh(c);
}

static int node_issue(struct cert *c)
{
    struct ctl *ctl = c->ctl;
    struct tls_cert_params o = {0};
    struct place place = {0};
    char why[TLS_WHY_BYTES];
    const char *name;
    uint64_t id = 0;
    bool is_known;
    int status = CTL_OK;

    if (!ctl_number_parse(ctl->words[2], UINT32_MAX, &id) || id == 0) {
        return ctl_fail(
            CTL_USAGE,
            "\"%s\" is not a node ID; for example: kvctl cert node %s 4 10.0.0.4",
            ctl->words[2], c->typed);
    }
    name = ctl_text(ctl, "node%u", (unsigned)id);
    is_known = tls_cert_params_read(cert_path(c, name), &o, why) == 0;
    if (ctl->words_count < 4 && !is_known) {
        return ctl_fail(
            CTL_USAGE,
            "the host of node %u is missing; use: kvctl cert node %s %u HOST",
            (unsigned)id, c->typed, (unsigned)id);
    }
    if (ctl->words_count >= 4) {
        status = place_parse(ctl, ctl->words[3], &place);
        if (status != CTL_OK) {
            return status;
        }
        (void)snprintf(o.hosts, sizeof o.hosts, "%s", place.hosts);
    }
    o.name = (struct tls_name){.kind = TLS_NODE, .node = (uint32_t)id};
    status = issue(c, name, &o);
    if (status != CTL_OK) {
        return status;
    }
    /* A node that had a certificate needs only the new files. A new node needs the
     * whole directory. */
    if (is_known) {
        cert_print(c, "Next (kvd reloads the files after 10 s, or on SIGHUP):");
        cert_copy_print(c, name, "*");
    } else if (!cert_host_is_local(place.first)) {
        cert_print(c, "Next:");
        cert_print(c, "  scp -rp %s/%s %s:/etc/kvd/tls", c->typed, name,
                   ctl_quoted(ctl, cert_host_text(ctl, place.first)));
    }
    return CTL_OK;
}

static int user_issue(struct cert *c)
{
    const char *user = c->ctl->words[2];
    const char *name = ctl_text(c->ctl, "user-%s", user);
    struct tls_cert_params o = {.name = {.kind = TLS_USER}};
    int status;

    if (strcmp(user, USER_ROOT) == 0) {
        return ctl_fail(
            CTL_USAGE,
            "root is not a user; issue its certificate with: kvctl cert root %s",
            c->typed);
    }
    if (!user_name_is_valid(kv_bytes_str(user))) {
        return ctl_fail(CTL_USAGE, "\"%s\" is not a valid user name; use " NAME_RULE,
                        user);
    }
    (void)snprintf(o.name.user, sizeof o.name.user, "%s", user);
    status = issue(c, name, &o);
    if (status == CTL_OK) {
        cert_print(c,
                   "The certificate is valid only if %s was run first. Try: "
                   "kvctl --context %s/%s status",
                   ctl_text(c->ctl, "kvctl user add %s", ctl_operand(c->ctl, user)),
                   c->typed, name);
    }
    return status;
}

static int root_issue(struct cert *c)
{
    const char *person = c->ctl->values[CTL_OPT_FOR];
    struct tls_cert_params o = {.name = {.kind = TLS_ROOT}};
    int status;

    if (person != NULL && !cert_word_is_valid(person)) {
        return ctl_fail(CTL_USAGE, "--for \"%s\" is not a valid name; use " NAME_RULE,
                        person);
    }
    (void)snprintf(o.name.user, sizeof o.name.user, "%s", person != NULL ? person : "");
    status = issue(c, USER_ROOT, &o);
    if (status == CTL_OK && context_current(c->ctl) == NULL) {
        cert_print(
            c,
            "Use it with --context %s/root, or make it the default: kvctl context "
            "%s/root",
            c->typed, c->typed);
    }
    return status;
}

static int renew_all(struct cert *c)
{
    struct ctl *ctl = c->ctl;
    const char *const *names = ctl->words + 2;
    bool has_nodes = false;
    int status = CTL_OK;

    if (ctl->words_count <= 2) {
        names = cert_dirs(c);
    }
    for (const char *const *name = names; status == CTL_OK && *name != NULL; name++) {
        has_nodes = has_nodes || strncmp(*name, "node", 4) == 0;
        status = cert_reissue(c, *name);
    }
    if (status == CTL_OK) {
        status = cert_contexts_refresh(c);
    }
    if (status == CTL_OK && has_nodes && ctl->words_count == 2) {
        cert_copies_print(c, "*");
    } else if (status == CTL_OK && has_nodes) {
        cert_print(c, "Next (kvd reloads the files after 10 s, or on SIGHUP):");
        for (const char *const *name = names; *name != NULL; name++) {
            cert_copy_print(c, *name, "*");
        }
    }
    return status;
}

static int signing(struct ctl *ctl)
{
    const char *word = ctl->words[0];
    struct cert c;
    int status = cert_begin(ctl, TLS_CA_KEY, &c);

    if (status != CTL_OK) {
        return cert_end(&c, status);
    }
    if (strcmp(word, "node") == 0) {
        status = node_issue(&c);
    } else if (strcmp(word, "user") == 0) {
        status = user_issue(&c);
    } else if (strcmp(word, "root") == 0) {
        status = root_issue(&c);
    } else {
        status = renew_all(&c);
    }
    return cert_end(&c, status);
}

int ctl_cert(struct ctl *ctl)
{
    static const struct ctl_word words[] = {
        {"create", "create DIR HOST...", 3, CTL_WORDS_MAX, 0, create},
        {"node", "node DIR NODE [HOST[+HOST...]]", 3, 4, CTL_BIT(TTL), signing},
        {"user", "user DIR USER", 3, 3, CTL_BIT(TTL), signing},
        {"root", "root DIR [--for PERSON]", 2, 2, CTL_BIT(TTL) | CTL_BIT(FOR), signing},
        {"renew", "renew DIR [SUBDIR...]", 2, CTL_WORDS_MAX, 0, signing},
        {"rotate", "rotate DIR", 2, 2, CTL_BIT(NOW) | CTL_BIT(NEW) | CTL_BIT(YES),
         cert_rotate},
    };

    return ctl_word_run(ctl, words, KV_ARRAY_COUNT(words));
}
