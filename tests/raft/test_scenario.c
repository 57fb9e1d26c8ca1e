/* tests/raft/test_scenario.c - runs the golden files in tests/scenarios/raft.
 *
 * Each block of a file has commands, a line "----", the expected output and an empty
 * line.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include "tests/lib/golden.h"
#include "tests/lib/raft_script.h"

static char actual[512 * 1024];
static size_t actual_len;

static void append(const char *text)
{
    size_t len = strlen(text);

    assert_true(actual_len + len < sizeof actual);
    memcpy(actual + actual_len, text, len + 1);
    actual_len += len;
}

static void finish_block(struct golden *g, struct raft_script *script)
{
    const char *line;

    append(raft_script_take(script));
    /* Stop at the first difference: later commands may depend on this state. */
    assert_true(golden_check_prefix(g, kv_bytes(actual, actual_len)));
    append("\n");
    do {
        line = golden_next_line(g);
    } while (line != NULL && line[0] != '\0');
}

static void run_file(void **state)
{
    struct raft_script *script = raft_script_new();
    unsigned blocks = 0;
    struct golden g;

    golden_open(&g, *state);
    actual_len = 0;
    for (const char *line; (line = golden_next_line(&g)) != NULL;) {
        const char *command = actual + actual_len;

        append(line);
        append("\n");
        if (strcmp(line, "----") == 0) {
            finish_block(&g, script);
            blocks++;
        } else if (line[0] != '#' && line[0] != '\0') {
            raft_script_run(script, command);
        }
    }
    raft_script_free(script);
    assert_true(blocks > 0);
    while (actual[actual_len - 2] == '\n') {
        actual_len--; /* A file ends with a single newline. */
    }
    assert_true(golden_check(&g, kv_bytes(actual, actual_len)));
    golden_close(&g);
}

int main(int argc, char **argv)
{
    static struct golden_files files;

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return golden_run("raft/scenario", "tests/scenarios/raft/*.txt", run_file, &files);
}
