/* tests/lib/fake_server_fixture_tls.c - a client of three servers with TLS. */
#include "tests/lib/fake_server_fixture_tls.h"

#include <ftw.h>
#include <time.h>

const char *locked_path(struct locked *l, const char *name)
{
    char path[LOCKED_PATH_BYTES];

    assert_true(l->paths_count < KV_ARRAY_COUNT(l->paths));
    (void)snprintf(path, sizeof path, "%s/%s", l->dir, name);
    return memcpy(l->paths[l->paths_count++], path, sizeof path);
}

void locked_lock(struct locked *l, uint32_t i, const char *cluster, const char *secret)
{
    char name[32];

    (void)snprintf(name, sizeof name, "%s/node%u", cluster, i + 1);
    fake_server_lock(l->servers[i],
                     (struct fake_lock){locked_path(l, name), "shop", secret});
}

static void locked_on_log(void *ctx, enum kv_log_level level, const char *line)
{
    struct locked *l = ctx;
    size_t used = strlen(l->log);

    (void)level;
    assert_null(strstr(line, "hush"));
    (void)snprintf(l->log + used, sizeof l->log - used, "%s\n", line);
}

struct kv_options locked_options(struct locked *l, const char *login, uint32_t count,
                                 const char *ca)
{
    struct kv_options options = rig_options(&l->rig);
    int used = snprintf(l->url, sizeof l->url, "kvds://%s", login);

    for (uint32_t i = 0; i < count; i++) {
        used += snprintf(l->url + used, sizeof l->url - (size_t)used, "%s%s",
                         i > 0 ? "," : "", fake_server_endpoint(l->servers[i]));
    }
    (void)snprintf(l->url + used, sizeof l->url - (size_t)used, "/?ca=%s%s",
                   ca != NULL ? ca : l->dir, ca != NULL ? "" : "/prod/ca.crt");
    options.endpoints = l->url;
    options.deadline_ms = PROBE_WAIT_MS * 2; /* Waiting this long fails the test. */
    options.connect_ms = PROBE_WAIT_MS;
    options.log = locked_on_log;
    options.log_ctx = l;
    return options;
}

void locked_client(struct locked *l, const char *login, uint32_t count)
{
    struct kv_options options = locked_options(l, login, count, NULL);

    rig_client(&l->rig, &options);
}

int locked_setup(void **state)
{
    static const struct sigaction ignore = {.sa_handler = SIG_IGN};
    static const char *const clusters[] = {"prod", "other"};
    static struct locked all[1];
    struct locked *l = &all[0];
    char why[TLS_WHY_BYTES];
    struct timespec now;

    (void)clock_gettime(CLOCK_REALTIME, &now);
    (void)sigaction(SIGPIPE, &ignore, NULL);
    *l = (struct locked){.dir = "/tmp/kv-locked-XXXXXX"};
    assert_non_null(mkdtemp(l->dir));
    assert_int_equal(uv_loop_init(&l->rig.loop), 0);
    for (size_t i = 0; i < KV_ARRAY_COUNT(clusters); i++) {
        assert_int_equal(tls_make_cluster(locked_path(l, clusters[i]), clusters[i],
                                          NULL, LOCKED_NODES,
                                          (uint64_t)now.tv_sec * 1000, why),
                         0);
    }
    for (uint32_t i = 0; i < LOCKED_NODES; i++) {
        l->servers[i] = fake_server_start(i + 1, 0);
        locked_lock(l, i, "prod", LOCKED_SECRET);
    }
    l->rig.server = l->servers[0];
    *state = l;
    return 0;
}

static int locked_remove(const char *path, const struct stat *st, int flag,
                         struct FTW *at)
{
    (void)st;
    (void)flag;
    (void)at;
    return remove(path);
}

int locked_teardown(void **state)
{
    struct locked *l = *state;

    kv_free(l->rig.client);
    kv_free(l->rig.neighbour);
    rig_finish(&l->rig);
    for (uint32_t i = 0; i < LOCKED_NODES; i++) {
        fake_server_stop(l->servers[i]);
    }
    return nftw(l->dir, locked_remove, 8, FTW_DEPTH | FTW_PHYS);
}

void locked_assert_fails(struct locked *l, int error, const char *words)
{
    struct probe p = rig_call(&l->rig, put_request());

    if (p.error != error || strstr(p.text, words) == NULL) {
        fail_msg("not %s with \"%s\": %s", kv_errname(error), words, p.text);
    }
    assert_int_equal(p.outcome, KV_NOT_DONE);
    assert_int_equal(p.sendings, 0);
    assert_null(strstr(p.text, "hush"));
}
