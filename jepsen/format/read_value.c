/* jepsen/format/read_value.c - decodes the :value of a row for each workload. */
#include "jepsen/format/read_internal.h"

#include "common/base/arena.h"
#include "common/base/err.h"

enum {
    ACCOUNTS_NUMBERED_MAX = 1024, /* Lower account numbers may have gaps. */
};

static int push(struct reading *r, int64_t value)
{
    if (r->count == r->cap) {
        size_t cap = r->cap == 0 ? 64 : r->cap * 2;
        int64_t *bigger = kv_mem_realloc(r->ints, cap * sizeof *bigger);

        if (bigger == NULL) {
            return KV_ENOMEM;
        }
        r->ints = bigger;
        r->cap = cap;
    }
    r->ints[r->count++] = value;
    return 0;
}

static int number_of(struct reading *r, enum names_use use, const struct edn_node *n,
                     int64_t *out)
{
    int rc = names_number(&r->source->names, use, n, out);

    if (rc == KV_EINVAL) {
        return read_fail(r, "keys from 4000000000 and values from 9000000000000000000 "
                            "cannot be mixed with non-integers; renumber them");
    }
    return rc;
}

static int push_form(struct reading *r, const struct edn_node *n)
{
    int64_t number = 0;
    int rc = number_of(r, NAMES_VALUE, n, &number);

    if (rc != 0) {
        return rc;
    }
    return push(r, number);
}

static int push_all(struct reading *r, const struct edn_node *list)
{
    int rc = 0;

    for (const struct edn_node *n = list->first; n != NULL && rc == 0; n = n->next) {
        rc = push_form(r, n);
    }
    return rc;
}

/* [expected new]. Either may be nil. */
static int pair_read(struct reading *r, const struct edn_node *pair)
{
    int rc = 0;

    for (const struct edn_node *n = pair->first; n != NULL && rc == 0; n = n->next) {
        if (n->kind == EDN_NIL) {
            rc = push(r, HISTORY_NIL_INT);
        } else {
            rc = push_form(r, n);
        }
    }
    return rc;
}

/* ---- transactions ---- */

/* [:append key element], [:r key list], [:r key nil] or [:r key]. */
static int micro_read(struct reading *r, const struct edn_node *n)
{
    const struct edn_node *key = n->first == NULL ? NULL : n->first->next;
    const struct edn_node *value = key == NULL ? NULL : key->next;
    struct history_micro m = {.is_append = edn_is(n->first, "append")};
    size_t begin = r->count;
    int64_t number = 0;
    uint32_t header_ints;
    bool is_valid;
    int rc;

    m.is_nil = !m.is_append && (value == NULL || value->kind == EDN_NIL);
    if (m.is_append) {
        is_valid = value != NULL;
    } else {
        is_valid = edn_is(n->first, "r") && (m.is_nil || value->kind == EDN_LIST);
    }
    if (n->kind != EDN_LIST || n->count > 3 || key == NULL || !is_valid) {
        return read_fail(r, "a transaction's operations must be [:append key element] "
                            "or [:r key list]");
    }
    rc = number_of(r, NAMES_KEY, key, &number);
    m.key = (uint32_t)number;
    if (rc == 0 && m.is_append) {
        rc = number_of(r, NAMES_VALUE, value, &m.element);
    }
    header_ints = history_micro_pack(&m, 1, NULL, 0);
    for (uint32_t i = 0; i < header_ints && rc == 0; i++) {
        rc = push(r, 0);
    }
    if (rc == 0 && !m.is_append && !m.is_nil) {
        rc = push_all(r, value);
        m.ids = r->ints + begin + header_ints; /* They are packed in place. */
        m.ids_count = value->count;
    }
    if (rc == 0) {
        (void)history_micro_pack(&m, 1, r->ints + begin, header_ints);
    }
    return rc;
}

/* [:r key value] or [:w key value] as in Elle, or any step of kvjepsen with its
 * revision. */
static int step_read(struct reading *r, const struct edn_node *n)
{
    const struct edn_node *key = n->first == NULL ? NULL : n->first->next;
    const struct edn_node *value = key == NULL ? NULL : key->next;
    const struct edn_node *rev = value == NULL ? NULL : value->next;
    const enum history_step_kind kinds =
        r->source->has_steps ? STEP_KINDS : STEP_WRITE + 1;
    struct history_step s = {.value = HISTORY_NIL_INT};
    int rc;

    while (s.kind < kinds &&
           !edn_is(n->first, history_step_name((enum history_step_kind)s.kind))) {
        s.kind++;
    }
    if (rev != NULL) {
        s.rev = rev->kind == EDN_INT && r->source->has_steps ? rev->integer : -1;
    }
    if (n->kind != EDN_LIST || s.kind == kinds || key == NULL || s.rev < 0 ||
        n->count > 4 || (value == NULL && s.kind != STEP_READ)) {
        return read_fail(
            r, "a transaction's operations must be [:w key value] or [:r key value]; "
               "check --workload");
    }
    rc = number_of(r, NAMES_KEY, key, &s.key);
    if (rc == 0 && value != NULL && value->kind != EDN_NIL) {
        rc = number_of(r, NAMES_VALUE, value, &s.value);
    }
    if ((s.kind == STEP_COUNT &&
         (s.rev < 1 || s.rev > HISTORY_COUNT_KEYS_MAX || s.key + s.rev > UINT32_MAX)) ||
        ((s.kind == STEP_TTL || s.kind == STEP_EXPIRE) &&
         (s.value < 0 || s.value > INT32_MAX))) {
        return read_fail(r, "the numbers of this :%s are out of range",
                         history_step_name((enum history_step_kind)s.kind));
    }
    for (uint32_t i = 0; i < HISTORY_STEP_INTS && rc == 0; i++) {
        rc = push(r, (const int64_t[]){s.kind, s.key, s.value, s.rev}[i]);
    }
    return rc;
}

static int micros_read(struct reading *r, const struct edn_node *list)
{
    int rc = 0;

    for (const struct edn_node *n = list->first; n != NULL && rc == 0; n = n->next) {
        if (r->workload == HISTORY_MIXED) {
            rc = step_read(r, n);
        } else {
            rc = micro_read(r, n);
        }
    }
    return rc;
}

/* ---- banks ---- */

static bool accounts_are_numbered(const struct edn_node *map)
{
    int64_t end = KV_MAX(map->count / 2, (uint32_t)ACCOUNTS_NUMBERED_MAX);

    for (const struct edn_node *n = map->first; n != NULL; n = n->next->next) {
        if (n->kind != EDN_INT || n->integer < 0 || n->integer >= end) {
            return false;
        }
    }
    return true;
}

/* {0 10, 1 20} or [10 20]. A numbered account is stored at its number, and a missing
 * one as 0. Other accounts are stored in the order of the file. */
static int balances_read(struct reading *r, const struct edn_node *all)
{
    bool is_numbered = all->kind == EDN_MAP && accounts_are_numbered(all);

    for (const struct edn_node *n = all->first; n != NULL; n = n->next) {
        size_t at = is_numbered ? (size_t)n->integer : r->count;

        if (all->kind == EDN_MAP) {
            n = n->next;
        }
        if (n->kind != EDN_INT && n->kind != EDN_NIL) {
            return read_fail(r, "a balance must be an integer or nil");
        }
        while (r->count <= at) {
            if (push(r, 0) != 0) {
                return KV_ENOMEM;
            }
        }
        r->ints[at] = n->kind == EDN_NIL ? HISTORY_NIL_INT : n->integer;
    }
    return 0;
}

static int transfer_read(struct reading *r, const struct edn_node *map)
{
    static const char *const names[] = {"from", "to", "amount"};
    int rc = 0;

    for (size_t i = 0; i < KV_ARRAY_COUNT(names) && rc == 0; i++) {
        const struct edn_node *n = edn_get(map, names[i]);

        if (n == NULL) {
            return read_fail(r, "a transfer without :from, :to or :amount");
        }
        rc = push_form(r, n);
    }
    return rc;
}

/* ---- all workloads ---- */

/* Is it [key value], as jepsen.independent writes it? */
static bool is_tuple(const struct reading *r, const struct history_op *op,
                     const struct edn_node *n)
{
    enum edn_kind second;

    if (n->kind != EDN_LIST || n->count != 2 || edn_is_set(n) ||
        r->workload == HISTORY_APPEND || r->workload == HISTORY_MIXED ||
        r->workload == HISTORY_UNIQUE) {
        return false;
    }
    second = n->first->next->kind;
    if (r->workload == HISTORY_BANK) {
        return second == EDN_MAP || second == EDN_NIL;
    }
    if (op->f == HISTORY_CAS) {
        return second == EDN_LIST || (second == EDN_NIL && op->type != HISTORY_INVOKE &&
                                      op->type != HISTORY_OK);
    }
    if (op->f == HISTORY_READ && r->workload == HISTORY_SET) {
        return second == EDN_LIST || second == EDN_NIL;
    }
    return true;
}

static int nil_read(struct reading *r, const struct history_op *op, bool is_missing,
                    enum history_kind *out_kind)
{
    if (op->type == HISTORY_OK && op->f == HISTORY_READ && r->workload == HISTORY_SET) {
        *out_kind = HISTORY_LIST; /* nil is the empty set. */
        return 0;
    }
    if (op->f == HISTORY_READ || op->f == HISTORY_GENERATE ||
        (op->f == HISTORY_WRITE && r->workload == HISTORY_REGISTER && !is_missing) ||
        (op->type == HISTORY_OK && op->f != HISTORY_TXN && op->f != HISTORY_WATCH &&
         (r->workload != HISTORY_WATCHES && r->workload != HISTORY_LOCKS))) {
        return 0; /* The checkers take a write's value from its invocation. */
    }
    return read_fail(r, "%s without a value", history_f_name(op->f));
}

/* Returns KV_EINVAL, without a message, if the form has the wrong type for the
 * operation. */
static int form_read(struct reading *r, const struct history_op *op,
                     const struct edn_node *n, enum history_kind *out_kind)
{
    bool is_list = n->kind == EDN_LIST;

    *out_kind = HISTORY_LIST;
    if (op->f == HISTORY_TXN || r->workload == HISTORY_MIXED) {
        *out_kind = r->workload == HISTORY_MIXED ? HISTORY_STEPS : HISTORY_MICRO;
        if (!is_list) {
            return KV_EINVAL;
        }
        return micros_read(r, n);
    }
    if (op->f == HISTORY_CAS) {
        *out_kind = HISTORY_PAIR;
        if (!is_list || n->count != 2) {
            return KV_EINVAL;
        }
        return pair_read(r, n);
    }
    if (op->f == HISTORY_TRANSFER) {
        if (n->kind != EDN_MAP) {
            return KV_EINVAL;
        }
        return transfer_read(r, n);
    }
    if (r->workload == HISTORY_BANK) {
        if (!is_list && n->kind != EDN_MAP) {
            return KV_EINVAL;
        }
        return balances_read(r, n);
    }
    if (r->workload == HISTORY_WATCHES ||
        (r->workload == HISTORY_SET && op->f == HISTORY_READ)) {
        if (!is_list) {
            return KV_EINVAL;
        }
        return push_all(r, n);
    }
    /* In the remaining cases, the value is a single element. */
    *out_kind = HISTORY_INT;
    if (r->workload == HISTORY_COUNTER) {
        if (n->kind != EDN_INT) {
            return KV_EINVAL;
        }
        return push(r, n->integer);
    }
    return push_form(r, n);
}

int read_value(struct reading *r, struct history_op *op, const struct edn_node *value,
               enum history_kind *out_kind)
{
    bool is_result = op->f == HISTORY_READ || op->f == HISTORY_GENERATE;
    bool is_unsuccessful = op->type == HISTORY_FAIL || op->type == HISTORY_INFO;
    int64_t key = op->key;
    int rc = 0;

    r->count = 0;
    *out_kind = HISTORY_NIL;
    if (value != NULL && is_tuple(r, op, value)) {
        if (!is_unsuccessful && r->workload != HISTORY_BANK) {
            rc = number_of(r, NAMES_KEY, value->first, &key);
        }
        op->key = (uint32_t)key;
        value = value->first->next;
    }
    if (rc != 0) {
        return rc;
    }
    if (value == NULL || value->kind == EDN_NIL) {
        rc = nil_read(r, op, value == NULL, out_kind);
    } else {
        rc = form_read(r, op, value, out_kind);
    }
    if (rc != 0 && rc != KV_ENOMEM &&
        (is_unsuccessful || (is_result && op->type == HISTORY_INVOKE))) {
        /* No checker needs this value, and tests put anything there. */
        *r->error = (struct read_error){0};
        *out_kind = HISTORY_NIL;
        r->count = 0;
        return 0;
    }
    if (rc == KV_EINVAL) {
        return read_fail(r,
                         "the value of this %s has the wrong type for the "
                         "workload %s; check --workload",
                         history_f_name(op->f), history_workload_name(r->workload));
    }
    return rc;
}
