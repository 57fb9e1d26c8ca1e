/* tests/lib/golden.c - reads, compares and rewrites golden files. */
#include "tests/lib/golden.h"

#include <glob.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include <cmocka.h>

#include "common/base/arena.h"

static bool is_rewriting(void)
{
    const char *text = getenv("KV_REWRITE");

    return text != NULL && text[0] == '1';
}

void golden_open(struct golden *g, const char *path)
{
    FILE *file = fopen(path, "re");
    struct stat st = {0};
    size_t len;

    assert_true(file != NULL && fstat(fileno(file), &st) == 0 && st.st_size > 0);
    len = (size_t)st.st_size;
    *g = (struct golden){.path = path,
                         .expected = kv_mem_zalloc(len + 1),
                         .expected_len = len,
                         .lines = kv_mem_zalloc(len + 1)};
    KV_ASSERT(g->expected != NULL && g->lines != NULL);
    assert_int_equal(fread(g->expected, 1, len, file), len);
    (void)fclose(file);
    g->next = memcpy(g->lines, g->expected, len);
}

void golden_close(struct golden *g)
{
    kv_mem_free(g->expected);
    kv_mem_free(g->lines);
}

char *golden_next_line(struct golden *g)
{
    if (g->next == NULL || g->next[0] == '\0') {
        return NULL;
    }
    g->line_number++;
    return strsep(&g->next, "\n");
}

static bool compare(const struct golden *g, struct kv_bytes actual, bool is_whole)
{
    const char *got = actual.len > 0 ? (const char *)actual.data : "";
    size_t at = 0, begin = 0, end;
    unsigned line = 1;

    while (at < g->expected_len && at < actual.len && g->expected[at] == got[at]) {
        if (got[at++] == '\n') {
            begin = at;
            line++;
        }
    }
    if (at == actual.len && (!is_whole || at == g->expected_len)) {
        return true;
    }
    for (end = at; end < actual.len && got[end] != '\n';) {
        end++;
    }
    print_message("%s:%u\nexpected: %.*s\nactual:   %.*s\n", g->path, line,
                  (int)strcspn(g->expected + begin, "\n"), g->expected + begin,
                  (int)(end - begin), got + begin);
    print_message("if the change is intended, run: make rewrite\n");
    return false;
}

bool golden_check_prefix(const struct golden *g, struct kv_bytes actual)
{
    return is_rewriting() || compare(g, actual, false);
}

bool golden_check(const struct golden *g, struct kv_bytes actual)
{
    FILE *file;

    if (!is_rewriting()) {
        return compare(g, actual, true);
    }
    file = fopen(g->path, "we");
    assert_non_null(file);
    assert_int_equal(fwrite(actual.data, 1, actual.len, file), actual.len);
    assert_int_equal(fclose(file), 0);
    return true;
}

int golden_run(const char *group, const char *pattern, void (*test)(void **state),
               struct golden_files *files)
{
    struct CMUnitTest tests[GOLDEN_FILES_MAX];
    glob_t found = {0};

    if (glob(pattern, 0, NULL, &found) != 0) {
        (void)fprintf(stderr, "no file matches %s; run from the repository root\n",
                      pattern);
        return 1;
    }
    KV_ASSERT(found.gl_pathc <= GOLDEN_FILES_MAX);
    files->count = found.gl_pathc;
    for (size_t i = 0; i < files->count; i++) {
        char *path = realpath(found.gl_pathv[i], files->paths[i]);

        KV_ASSERT(path != NULL);
        tests[i] = (struct CMUnitTest){
            .name = strrchr(path, '/') + 1, .test_func = test, .initial_state = path};
    }
    globfree(&found);
    return _cmocka_run_group_tests(group, tests, files->count, NULL, NULL);
}
