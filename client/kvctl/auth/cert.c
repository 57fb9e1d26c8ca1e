/* client/kvctl/auth/cert.c - reads and writes the CA directory. */
#include "client/kvctl/auth/cert.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "rpc/user.h"

enum {
    LINE_BYTES = 32 * 1024,
};

void cert_print(struct cert *c, const char *format, ...)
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
    if (rc != 0) {
        return ctl_fail(CTL_DATA, "%s", why);
    }
    return CTL_OK;
}

const char *cert_path(const struct cert *c, const char *name)
{
    return ctl_text(c->ctl, "%s/%s", c->dir, name);
}

bool cert_word_is_valid(const char *word)
{
    return user_name_is_valid(kv_bytes_str(word)) || strcmp(word, USER_ROOT) == 0;
}

void cert_init(struct ctl *ctl, struct cert *out)
{
    const char *dir = file_path(ctl, ctl->words[1]);
    size_t len = strlen(dir);
    const char *name;

    while (len > 1 && dir[len - 1] == '/') {
        len--;
    }
    *out =
        (struct cert){.ctl = ctl, .directories = json_array(), .lines = json_array()};
    out->dir = ctl_text(ctl, "%.*s", (int)len, dir);
    out->typed =
        ctl_quoted(ctl, ctl_text(ctl, "%s%s", dir[0] == '-' ? "./" : "", out->dir));
    name = strrchr(out->dir, '/') != NULL ? strrchr(out->dir, '/') + 1 : out->dir;
    if (cert_word_is_valid(name) && name[0] != '.') {
        (void)snprintf(out->cluster, sizeof out->cluster, "%s", name);
    }
}

int cert_keyless(const struct cert *c)
{
    return ctl_fail(
        CTL_DATA,
        "%s/ca.key does not exist. Restore it from your copy; if it is permanently "
        "lost: kvctl cert rotate %s --new",
        c->dir, c->typed);
}

int cert_begin(struct ctl *ctl, const char *key_file, struct cert *out)
{
    char why[TLS_WHY_BYTES];
    int status;

    cert_init(ctl, out);
    if (access(cert_path(out, "ca.crt"), F_OK) != 0 && errno != EACCES) {
        if (strcmp(ctl->words[0], "rotate") == 0) {
            return ctl_fail(
                CTL_USAGE,
                "%s/ca.crt does not exist. If the directory is lost, create it, copy a "
                "node's ca.crt into it, and run: kvctl cert rotate %s --new",
                out->dir, out->typed);
        }
        return ctl_fail(
            CTL_USAGE,
            "%s/ca.crt does not exist. Name the directory that kvctl cert create "
            "wrote, or create one: kvctl cert create %s HOST...",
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
    if (status == CTL_OK && out->cluster[0] == '\0') {
        return ctl_fail(CTL_USAGE,
                        "%s: name the directory after the cluster, using " NAME_RULE,
                        out->dir);
    }
    return status;
}

int cert_end(struct cert *c, int status)
{
    json_t *out = json_object();

    ctl_json_set(out, "cluster", json_string(c->cluster));
    ctl_json_set(out, "folders", c->directories);
    ctl_json_set(out, "lines", c->lines);
    if (status == CTL_OK && c->ctl->format == CTL_JSON) {
        ctl_json_print(out);
    } else {
        json_decref(out);
    }
    return status;
}

const char *const *cert_dirs(const struct cert *c)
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

int cert_dir_done(struct cert *c, const char *name)
{
    struct ctl *ctl = c->ctl;
    const char *path = cert_path(c, name), *root = cert_path(c, USER_ROOT);
    char why[TLS_WHY_BYTES], uri[TLS_URI_BYTES];
    const char *whom, *until;
    struct tls_cert_params o;
    json_t *one;

    if (tls_cert_params_read(path, &o, why) != 0) {
        return ctl_fail(CTL_DATA, "%s", why);
    }
    until = ctl_date(ctl, o.name.until_ms);
    if (o.name.kind == TLS_NODE) {
        whom = o.hosts[0] != '\0' ? o.hosts : "this machine";
    } else {
        whom = o.name.user[0] != '\0' ? o.name.user : "you";
    }
    if (o.name.kind == TLS_ROOT) {
        cert_print(
            c,
            "%s/%-9s for %s: all permissions, until %s; reissue with: kvctl cert root "
            "%s",
            c->dir, ctl_text(ctl, "%s/", name), whom, until, c->typed);
    } else {
        cert_print(c, "%s/%-9s for %s, until %s", c->dir, ctl_text(ctl, "%s/", name),
                   whom, until);
    }
    tls_name_print(&o.name, uri);
    one = json_object();
    ctl_json_bytes(one, "path", kv_str(path));
    ctl_json_set(one, "uri", json_string(uri));
    ctl_json_set(one, "until_ms", json_integer((json_int_t)o.name.until_ms));
    (void)json_array_append_new(c->directories, one);
    /* With the nodes' URL, a client's subdirectory can serve as a context. */
    if (o.name.kind != TLS_NODE && file_exists(ctl, root, "url") &&
        !file_exists(ctl, path, "url")) {
        return file_copy(ctl, root, path, "url");
    }
    return CTL_OK;
}

/* Creates a new numbered directory in old/. */
static int old_make(const struct cert *c, const char *name, const char **out)
{
    (void)mkdir(cert_path(c, "old"), 0700);
    for (uint32_t n = 1;; n++) {
        *out = cert_path(c, ctl_text(c->ctl, "old/%s.%u", name, n));
        if (mkdir(*out, 0700) == 0) {
            return CTL_OK;
        }
        if (errno != EEXIST) {
            return ctl_fail(CTL_DATA, "cannot create the directory %s: %s", *out,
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

/* Always generates a new key. A node shows its certificate to every client, so a thief
 * of the old key could use any new certificate for that key. */
int cert_dir_make(struct cert *c, const char *name, struct tls_cert_params *order)
{
    const char *path = cert_path(c, name);
    char why[TLS_WHY_BYTES];
    int status = CTL_OK;
    const char *old;

    order->wants_new_key = true;
    if (file_exists(c->ctl, path, "tls.key")) {
        status = old_make(c, name, &old);
        if (status == CTL_OK) {
            status = file_copy(c->ctl, path, old, "tls.key");
        }
        if (status == CTL_OK && file_exists(c->ctl, path, "tls.crt")) {
            status = file_copy(c->ctl, path, old, "tls.crt");
        }
    }
    if (status != CTL_OK) {
        return status;
    }
    status = cert_status(tls_make_dir(c->dir, order, path, why), why);
    if (status != CTL_OK) {
        return status;
    }
    return cert_dir_done(c, name);
}

int cert_reissue(struct cert *c, const char *name)
{
    char why[TLS_WHY_BYTES];
    struct tls_cert_params o;
    uint64_t span_ms;

    if (tls_cert_params_read(cert_path(c, name), &o, why) != 0) {
        return ctl_fail(CTL_DATA, "%s", why);
    }
    span_ms = o.name.until_ms - KV_MIN(o.name.from_ms, o.name.until_ms);
    o.name.from_ms = ctl_clock_ms();
    /* A short-lived client certificate must stay short-lived. */
    o.name.until_ms = o.name.kind == TLS_NODE ? 0 : o.name.from_ms + span_ms;
    return cert_dir_make(c, name, &o);
}

static bool signers_meet(const struct tls_signers *a, const struct tls_signers *b)
{
    for (uint32_t i = 0; i < a->count; i++) {
        for (uint32_t k = 0; k < b->count; k++) {
            if (memcmp(a->all[i].hash, b->all[k].hash, TLS_HASH_BYTES) == 0) {
                return true;
            }
        }
    }
    return false;
}

bool cert_is_trusted_by(const struct cert *c, const char *directory)
{
    char why[TLS_WHY_BYTES];
    struct tls_signers ours, theirs;

    if (tls_signers_read(c->dir, NULL, &ours, why) != 0) {
        return false;
    }
    if (tls_signers_read(directory, NULL, &theirs, why) != 0) {
        return false;
    }
    return signers_meet(&ours, &theirs);
}

static int context_refresh(struct cert *c, const char *directory)
{
    char why[TLS_WHY_BYTES];
    struct tls_signers theirs;
    struct tls_cert_params o;
    const char *from;
    int status;

    if (tls_signers_read(directory, NULL, &theirs, why) != 0 ||
        !signers_meet(&theirs, &c->signers)) {
        return CTL_OK;
    }
    status = file_copy(c->ctl, c->dir, directory, "ca.crt");
    if (status != CTL_OK || tls_cert_params_read(directory, &o, why) != 0) {
        return status;
    }
    if (o.name.kind == TLS_ROOT) {
        from = cert_path(c, USER_ROOT);
    } else {
        from = cert_path(c, ctl_text(c->ctl, "user-%s", o.name.user));
    }
    if (!file_exists(c->ctl, from, "tls.key")) {
        return CTL_OK;
    }
    status = file_copy(c->ctl, from, directory, "tls.key");
    if (status != CTL_OK) {
        return status;
    }
    return file_copy(c->ctl, from, directory, "tls.crt");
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

bool cert_host_is_local(const char *host)
{
    return host[0] == '\0' || strncmp(host, "127.", 4) == 0 ||
           strcmp(host, "localhost") == 0 || strcmp(host, "::1") == 0;
}

const char *cert_host_text(struct ctl *ctl, const char *host)
{
    if (strchr(host, ':') == NULL) {
        return host;
    }
    return ctl_text(ctl, "[%s]", host);
}

void cert_copy_print(struct cert *c, const char *name, const char *files)
{
    char why[TLS_WHY_BYTES];
    struct tls_cert_params o;

    if (tls_cert_params_read(cert_path(c, name), &o, why) != 0 ||
        o.name.kind != TLS_NODE) {
        return;
    }
    o.hosts[strcspn(o.hosts, "+")] = '\0';
    name = ctl_quoted(c->ctl, name);
    if (cert_host_is_local(o.hosts)) {
        cert_print(c, "  cp -p %s/%s/%s DIR/    unless the node runs with --tls %s/%s",
                   c->typed, name, files, c->typed, name);
    } else {
        cert_print(c, "  scp -p %s/%s/%s %s:/etc/kvd/tls/", c->typed, name, files,
                   ctl_quoted(c->ctl, cert_host_text(c->ctl, o.hosts)));
    }
}

void cert_copies_print(struct cert *c, const char *files)
{
    cert_print(c,
               "Next, for each node (kvd reloads the files after 10 s, or on SIGHUP):");
    for (const char *const *name = cert_dirs(c); *name != NULL; name++) {
        cert_copy_print(c, *name, files);
    }
}
