/* tests/apps/c/app.c - the main loop of the C applications. */
#include "tests/apps/c/app.h"

#include <err.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

static double now_s(void)
{
    struct timespec now;

    clock_gettime(CLOCK_MONOTONIC, &now);
    return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

void app_sleep_ms(long ms)
{
    const struct timespec pause = {ms / 1000, ms % 1000 * 1000000};

    nanosleep(&pause, NULL);
}

const struct kv_result *app_call(struct kv_client *client, struct kv_request request)
{
    const struct kv_result *result = kv_wait(client, request);

    if (result->error != 0) {
        warnx("%s", result->text);
    }
    return result;
}

static void run(struct kv_client *client, double seconds, bool has_bug)
{
    const double end_s = now_s() + seconds;
    char id[64];

    while (now_s() < end_s) {
        snprintf(id, sizeof id, "%d-%.3f", getpid(), now_s());
        app_step(client, id, has_bug);
        app_sleep_ms(200);
    }
}

int main(int argc, char **argv)
{
    const char *endpoints = getenv("KVCTL_ENDPOINTS");
    const char *seconds = getenv("KVJEPSEN_SECONDS");
    const char *directory = getenv("KVJEPSEN_DIR");
    const char *mode = argc == 2 ? argv[1] : "";
    struct kv_client *client;
    int error;

    if (endpoints == NULL || seconds == NULL || directory == NULL) {
        errx(2, "the variables of kvjepsen are not set; run it with tests/apps/run.py");
    }
    if (chdir(directory) != 0) {
        err(2, "%s", directory);
    }
    error = kv_open(endpoints, &client);
    if (error != 0) {
        errx(2, "%s: %s", endpoints, kv_strerror(error));
    }
    if (strcmp(mode, "bug") == 0 || strcmp(mode, "fixed") == 0) {
        run(client, strtod(seconds, NULL), strcmp(mode, "bug") == 0);
    } else if (strcmp(mode, "check") == 0) {
        app_check(client);
    } else {
        errx(2, "usage: %s bug|fixed|check", argv[0]);
    }
    kv_free(client);
    return 0;
}
