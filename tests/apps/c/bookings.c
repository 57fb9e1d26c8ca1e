/* tests/apps/c/bookings.c - stores bookings, and tells each customer the result.
 *
 * Bug: it takes an unknown outcome for a failure, and declines a stored booking. */
#include <err.h>
#include <stdio.h>

#include "tests/apps/c/app.h"

static void customer_tell(const char *booking, const char *answer)
{
    FILE *answers = fopen("answers", "a");

    if (answers == NULL) {
        err(2, "answers");
    }
    fprintf(answers, "%s %s\n", booking, answer);
    fclose(answers);
}

void app_step(struct kv_client *client, const char *id, bool has_bug)
{
    const struct kv_result *put =
        app_call(client, kv_put(kv_str(id), kv_str("a room")));

    if (put->error == 0) {
        customer_tell(id, "confirmed");
    } else if (put->outcome == KV_UNKNOWN && !has_bug) {
        customer_tell(id, "pending");
    } else {
        customer_tell(id, "declined");
    }
    kv_result_free(put);
}

void app_check(struct kv_client *client)
{
    FILE *answers = fopen("answers", "r");
    char booking[64], answer[16];

    if (answers == NULL) {
        err(2, "answers");
    }
    while (fscanf(answers, "%63s %15s", booking, answer) == 2) {
        const struct kv_result *get = app_call(client, kv_get(kv_str(booking)));

        if (get->error != 0) {
            errx(1, "cannot read booking %s", booking);
        }
        if (get->found && strcmp(answer, "declined") == 0) {
            errx(1, "booking %s was declined, but is stored", booking);
        }
        if (!get->found && strcmp(answer, "confirmed") == 0) {
            errx(1, "booking %s was confirmed, but is missing", booking);
        }
        kv_result_free(get);
    }
    fclose(answers);
}
