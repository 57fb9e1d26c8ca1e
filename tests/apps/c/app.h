/* tests/apps/c/app.h - what the C applications share: their argument, client and time.
 *
 * An application defines app_step() and app_check(), and app.c has its main(). */
#ifndef KV_TESTS_APPS_C_APP_H
#define KV_TESTS_APPS_C_APP_H

#include <kv.h>

/* Does one piece of work; main() calls it a few times per second until the faults end.
 * No other call of any process has the same `id`. */
void app_step(struct kv_client *client, const char *id, bool has_bug);

/* The final check. Exits with status 1 if it fails. */
void app_check(struct kv_client *client);

/* Executes a request, and prints its error if it fails. The caller frees the result. */
const struct kv_result *app_call(struct kv_client *client, struct kv_request request);

void app_sleep_ms(long ms);

#endif
