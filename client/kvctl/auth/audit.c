/* client/kvctl/auth/audit.c - `audit check`: verifies a node's audit files against the
 * seals (chain hashes) that the node has stored in the cluster.
 *
 * The seals are fetched before the lines are read, so the files of a running node
 * contain every line that the fetched seals cover. */
#include <dirent.h>
#include <errno.h>
#include <stdio.h>
#include <sys/stat.h>

#include "client/kvctl/auth/commands.h"
#include "client/kvctl/core/call.h"
#include "client/kvctl/core/out.h"
#include "common/tls/secret.h"
#include "rpc/admin/audit_check.h"

enum {
    READ_BYTES = 64 * 1024,
};

struct directory {
    struct ctl *ctl;
    const char *path;
    uint64_t newest[AUDIT_CHAINS];
    struct audit_opening writer;
    struct buf file;
    int status; /* Set if a file exists but cannot be read. */
};

static bool file_read(void *ctx, const char *name, struct kv_bytes *out)
{
    struct directory *f = ctx;
    const char *path = ctl_text(f->ctl, "%s/%s", f->path, name);
    FILE *in = fopen(path, "re");
    int code = in == NULL ? errno : 0;
    uint8_t piece[READ_BYTES];

    buf_reset(&f->file);
    for (size_t len = 1; in != NULL && len > 0 && code == 0;) {
        len = fread(piece, 1, sizeof piece, in);
        buf_append(&f->file, piece, len);
        if (ferror(in) != 0) {
            code = errno;
        } else if (f->file.error != 0) {
            code = EFBIG;
        }
    }
    if (in != NULL) {
        (void)fclose(in);
    }
    if (code != 0 && code != ENOENT && f->status == CTL_OK) {
        f->status = ctl_fail(
            CTL_DATA, "cannot read %s: %s%s", path, strerror(code),
            code == EACCES ? "; run this command as the user that runs kvd" : "");
    }
    *out = buf_bytes(&f->file);
    return code == 0;
}

static int dir_list(struct directory *f, const char *given)
{
    const char *inner = ctl_text(f->ctl, "%s/" AUDIT_DIR, given);
    const struct dirent *entry;
    struct stat st;
    DIR *dir;

    f->path = given;
    if (stat(inner, &st) == 0) {
        f->path = inner;
    }
    dir = opendir(f->path);
    if (dir == NULL) {
        return ctl_fail(
            errno == ENOENT || errno == ENOTDIR ? CTL_USAGE : CTL_DATA,
            "cannot read %s: %s; name a node's --data-dir, and run this command as the "
            "user that runs kvd",
            f->path, strerror(errno));
    }
    while ((entry = readdir(dir)) != NULL) {
        for (int i = 0; i < AUDIT_CHAINS; i++) {
            uint64_t number = audit_file_number((enum audit_chain)i, entry->d_name);

            f->newest[i] = KV_MAX(f->newest[i], number);
        }
    }
    (void)closedir(dir);
    if (f->newest[AUDIT_USE] + f->newest[AUDIT_ADMIN] == 0) {
        return ctl_fail(
            CTL_NO,
            "%s has no audit files: they were removed, or it is not the data directory "
            "of a node that has run with --tls",
            f->path);
    }
    return CTL_OK;
}

/* Identifies the node and data directory from the newest intact first line of a
 * file. */
static int writer_find(struct directory *f)
{
    for (int i = 0; i < AUDIT_CHAINS; i++) {
        enum audit_chain chain = (enum audit_chain)i;
        uint64_t count = KV_MIN(f->newest[i], (uint64_t)audit_files_max(chain));

        for (uint64_t back = 0; back < count && f->status == CTL_OK; back++) {
            char name[AUDIT_NAME_BYTES];
            struct kv_bytes line;
            const uint8_t *end = NULL;

            audit_file_name(chain, f->newest[i] - back, name);
            if (file_read(f, name, &line) && line.len > 0) {
                end = memchr(line.data, '\n', line.len);
            }
            line.len = end == NULL ? 0 : (size_t)(end - line.data);
            if (audit_opening_parse(line, &f->writer) &&
                audit_line_follows(line, &f->writer.before, secret_hash)) {
                return CTL_OK;
            }
        }
    }
    if (f->status != CTL_OK) {
        return f->status;
    }
    return ctl_fail(CTL_NO,
                    "line 1 of every file in %s was changed or removed, so the node "
                    "that wrote them cannot be identified",
                    f->path);
}

static void verdict_print(const struct directory *f, enum audit_chain chain,
                          const struct audit_verdict *v)
{
    const char *files = ctl_text(f->ctl, "%sN" AUDIT_ENDING, audit_stem(chain));

    if (f->ctl->format == CTL_JSON) {
        json_t *out = json_object();

        ctl_json_set(out, "node", json_integer(f->writer.node));
        ctl_json_set(out, "files", json_string(files));
        ctl_json_set(out, "ok", json_boolean(v->finding[0] == '\0'));
        ctl_json_set(out, "first", json_integer((json_int_t)v->first_n));
        ctl_json_set(out, "last", json_integer((json_int_t)v->last_n));
        ctl_json_set(out, "sealed", json_integer((json_int_t)v->sealed_n));
        ctl_json_set(out, "finding", json_string(v->finding));
        ctl_json_print(out);
    } else if (v->finding[0] != '\0') {
        printf("%s/%s\n", f->path, v->finding);
    } else if (v->last_n == 0) {
        printf("node %u, %s: no lines\n", f->writer.node, files);
    } else {
        const char *sealed = "none is sealed yet";

        if (v->sealed_n >= v->first_n) {
            sealed = ctl_text(f->ctl, "sealed up to n=%llu",
                              (unsigned long long)v->sealed_n);
        }
        printf("node %u, %s: n=%llu to n=%llu are intact; %s%s\n", f->writer.node,
               files, (unsigned long long)v->first_n, (unsigned long long)v->last_n,
               sealed, v->is_torn ? "; an incomplete line follows" : "");
    }
}

/* Requires that the node's seals, if any, include this data directory. Otherwise an
 * attacker could rewrite all files under another directory ID, which has no seals. */
static int directory_id_check(const struct directory *f, struct kv_bytes seals)
{
    struct audit_seal seal;
    bool has_others = false;

    while (audit_seal_next(&seals, &seal)) {
        if (seal.directory == f->writer.directory) {
            return CTL_OK;
        }
        has_others = true;
    }
    if (has_others) {
        return ctl_fail(
            CTL_NO,
            "all seals of node %u belong to another data directory, so %s is "
            "forged or from another cluster. If the node was just replaced, "
            "check again in 10 minutes",
            f->writer.node, f->path);
    }
    return CTL_OK;
}

static int chains_check(struct directory *f, struct kv_bytes seals)
{
    int status = CTL_OK;

    for (int i = 0; i < AUDIT_CHAINS; i++) {
        struct audit_verdict v;

        audit_check(&(struct audit_check){.chain = (enum audit_chain)i,
                                          .node = f->writer.node,
                                          .directory = f->writer.directory,
                                          .seals = seals,
                                          .newest = f->newest[i],
                                          .sha256 = secret_hash,
                                          .read = file_read,
                                          .ctx = f},
                    &v);
        if (f->status != CTL_OK) {
            return f->status;
        }
        verdict_print(f, (enum audit_chain)i, &v);
        if (v.finding[0] != '\0') {
            status = CTL_NO;
        }
    }
    if (status != CTL_OK) {
        return status;
    }
    return directory_id_check(f, seals);
}

static struct kv_request seals_request(uint32_t node)
{
    struct kv_request request = kv_request_make(KV_OP_AUDIT_SEALS, kv_nil());

    request.node = node;
    return request;
}

static int check(struct ctl *ctl)
{
    struct directory f = {.ctl = ctl};
    const struct kv_result *r = NULL;
    int status = dir_list(&f, ctl->words[1]);

    buf_init(&f.file, 4 * (size_t)AUDIT_FILE_BYTES);
    if (status == CTL_OK) {
        status = writer_find(&f);
    }
    if (status == CTL_OK) {
        status = ctl_open(ctl);
    }
    if (status == CTL_OK) {
        status = ctl_call(ctl, seals_request(f.writer.node), &r);
    }
    if (status == CTL_OK) {
        status = dir_list(&f, ctl->words[1]); /* The node may have started a file. */
        if (status == CTL_OK) {
            status = chains_check(&f, kv_bytes(r->value.data, r->value.len));
        }
        kv_result_free(r);
    }
    buf_close(&f.file);
    return status;
}

int ctl_audit(struct ctl *ctl)
{
    static const struct ctl_word words[] = {{"check", "check DIR", 2, 2, 0, check}};

    return ctl_word_run(ctl, words, KV_ARRAY_COUNT(words));
}
