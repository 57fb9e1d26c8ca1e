/* client/examples/transfer.c - moves money between any two keys, if there is enough.
 *
 *     transfer ENDPOINTS FROM TO AMOUNT
 */
#include <kv.h>
#include <stdio.h>
#include <stdlib.h>

struct transfer {
    const char *from, *to;
    long long amount;
};

/* Returns 0, or 1 if the account is no number or would go below 0. */
static int account_add(struct kv_draft *draft, const char *name, long long amount)
{
    struct kv_view old;
    long long balance = 0;
    char text[24], *rest = NULL;

    if (kv_atomic_get(draft, kv_str(name), &old) != 0) {
        return 1; /* kv_atomic() tells the error. */
    }
    if (old.data != NULL) {
        balance = strtoll(old.data, &rest, 10);
    }
    if ((rest != NULL && *rest != '\0') ||
        __builtin_add_overflow(balance, amount, &balance) || balance < 0) {
        return 1;
    }
    (void)snprintf(text, sizeof text, "%lld", balance);
    return kv_atomic_put(draft, kv_str(name), kv_str(text));
}

/* May run several times: it changes nothing but the draft. */
static int transfer_body(struct kv_draft *draft, void *ctx)
{
    const struct transfer *t = ctx;
    const struct kv_view accounts[] = {kv_str(t->from), kv_str(t->to)};

    /* Both balances come with one request. */
    if (kv_atomic_fetch(draft, accounts, 2) != 0 ||
        account_add(draft, t->from, -t->amount) != 0) {
        return 1;
    }
    return account_add(draft, t->to, t->amount) != 0;
}

int main(int argc, char **argv)
{
    struct kv_client *c = NULL;
    const struct kv_result *r;
    struct transfer t = {0};
    int status;

    if (argc == 5) {
        t.amount = strtoll(argv[4], NULL, 10);
    }
    if (t.amount <= 0 || kv_open(argv[1], &c) != 0) {
        fprintf(stderr, "usage: transfer HOST:PORT,... FROM TO AMOUNT\n");
        return 2;
    }
    t.from = argv[2];
    t.to = argv[3];
    r = kv_atomic(c, transfer_body, &t);
    if (r->error != 0) {
        fprintf(stderr, "%s\n", r->text);
        status = r->outcome == KV_UNKNOWN ? 5 : 4;
    } else {
        fprintf(stdout, "%s in run %u\n", r->succeeded ? "moved" : "refused", r->runs);
        status = r->succeeded ? 0 : 1;
    }
    kv_result_free(r);
    kv_free(c);
    return status;
}
