/* tests/fuzz/replay.c - runs a fuzz target on stored inputs, without libFuzzer.
 *
 *   replay_NAME FILE...
 *
 * Prints one TAP result for all files. A target reports a fault by ending the process,
 * so the last file that is named is the one that caused it. */
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Returns false if the file cannot be read. */
static bool replay_file(const char *path)
{
    FILE *file = fopen(path, "rb");
    struct stat st;
    bool is_read = false;

    if (file == NULL) {
        return false;
    }
    if (fstat(fileno(file), &st) == 0) {
        size_t size = (size_t)st.st_size;
        /* Exactly the input's size, so that ASan reports a read past its end. */
        uint8_t *data = malloc(size);

        is_read = data != NULL && fread(data, 1, size, file) == size;
        if (is_read) {
            (void)LLVMFuzzerTestOneInput(data, size);
        }
        free(data);
    }
    (void)fclose(file);
    return is_read;
}

int main(int argc, char **argv)
{
    printf("1..1\n");
    if (argc < 2) {
        printf("not ok 1 - no input; add one to tests/fuzz/corpus/\n");
        return 1;
    }
    for (int i = 1; i < argc; i++) {
        printf("# %s\n", argv[i]);
        (void)fflush(stdout);
        if (!replay_file(argv[i])) {
            printf("not ok 1 - %s cannot be read\n", argv[i]);
            return 1;
        }
    }
    printf("ok 1 - %d stored inputs\n", argc - 1);
    return 0;
}
