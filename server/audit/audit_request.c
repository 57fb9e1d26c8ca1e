/* server/audit/audit_request.c - logs denied requests, admin requests and access to
 * audited keys.
 *
 * By the time a request completes, its principal and the lists of a transaction may
 * have been freed. The fields of its lines are therefore copied to a struct audit_note
 * when the request is authorized. The keys and outcomes of Redis commands come from the
 * report of their evaluation (server/redis/eval/eval_audit.c). */
#include "server/audit/audit_internal.h"

#include <stdio.h>

#include "server/redis/eval/eval.h"
#include "server/redis/eval/eval_table.h"
#include "server/request/request.h"

enum {
    REFUSED_KEY_BYTES = 128, /* A denied key is truncated to this length. */
    WHAT_BYTES = 128,
    GROUP_IDS_BYTES = 100, /* A longer set of group ids is truncated. */
};

/* A line that will be logged when the request completes. */
struct audit_item {
    struct audit_item *next;
    const char *did;
    const char *what;       /* Or NULL. */
    enum rpc_txn_list list; /* Logged only if this branch runs; COMPARES: always. */
    bool has_key, has_end;
    struct kv_bytes key, end;
};

struct audit_note {
    struct audit_who who;
    enum audit_chain chain;
    struct audit_item *items, **items_end;
};

struct note_builder {
    struct request *req;
    struct kv_bytes permissions;
    bool is_lost;
};

static struct audit *audit_of(const struct request *req)
{
    return req->node->auth->audit;
}

static bool is_audited(struct kv_bytes permissions, struct kv_bytes key)
{
    return (user_actions_on(permissions, key) & USER_AUDIT) != 0;
}

/* Returns true if any audited key can begin with `prefix`. */
static bool has_audited(struct kv_bytes permissions, struct kv_bytes prefix)
{
    struct user_permission permission;

    while (user_permission_next(&permissions, &permission)) {
        size_t len = KV_MIN(prefix.len, permission.prefix.len);

        if ((permission.actions & USER_AUDIT) != 0 &&
            (len == 0 || memcmp(prefix.data, permission.prefix.data, len) == 0)) {
            return true;
        }
    }
    return false;
}

/* Omits the keys of unauthenticated clients, which could invent any number of them. */
static void refusal_count(struct audit *a, const struct audit_who *who, const char *did,
                          struct kv_bytes key, int code)
{
    struct buf *b = audit_begin(a, who, did);

    if (who->name.len > 0 && key.len > 0 && code == KV_EDENIED) {
        audit_put_string(
            b, "key", kv_bytes(key.data, KV_MIN(key.len, (size_t)REFUSED_KEY_BYTES)));
    }
    audit_put_outcome(b, code);
    audit_count(a, TALLY_REFUSALS);
}

/* ---- when a request is authorized ---- */

static bool who_copy(struct arena *arena, const struct audit_who *who,
                     struct audit_who *out)
{
    if (arena_copy(arena, who->name, &out->name) != 0) {
        return false;
    }
    if (arena_copy(arena, who->person, &out->person) != 0) {
        return false;
    }
    return arena_copy(arena, who->from, &out->from) == 0;
}

static bool note_make(struct note_builder *x)
{
    struct request *req = x->req;
    struct audit_note *note;
    struct audit_who who;

    if (req->note != NULL) {
        return true;
    }
    who = audit_who_of(req->principal);
    note = arena_alloc(&req->arena, sizeof *note);
    if (note == NULL) {
        x->is_lost = true;
        return false;
    }
    *note = (struct audit_note){.chain = AUDIT_USE, .items_end = &note->items};
    if (!who_copy(&req->arena, &who, &note->who)) {
        x->is_lost = true;
        return false;
    }
    req->note = note;
    return true;
}

/* The bytes that `item` points to must live as long as the request's arena. */
static void item_add(struct note_builder *x, struct audit_item item)
{
    struct audit_item *kept;

    if (!note_make(x)) {
        return;
    }
    kept = arena_alloc(&x->req->arena, sizeof *kept);
    if (kept == NULL) {
        x->is_lost = true;
        return;
    }
    *kept = item;
    *x->req->note->items_end = kept;
    x->req->note->items_end = &kept->next;
}

static void item_consider(struct note_builder *x, struct audit_item item)
{
    uint32_t actions;

    item.has_key = true;
    if (item.has_end) {
        actions = user_actions_within(x->permissions, item.key, item.end);
    } else {
        actions = user_actions_on(x->permissions, item.key);
    }
    if ((actions & USER_AUDIT) != 0) {
        item_add(x, item);
    }
}

static void txn_consider(struct note_builder *x, const char *did)
{
    static const char *const verbs[RPC_TXN_VERBS_COUNT] = {
        [RPC_TXN_GET] = "get",   [RPC_TXN_PUT] = "put",     [RPC_TXN_DEL] = "del",
        [RPC_TXN_INCR] = "incr", [RPC_TXN_RANGE] = "range", [RPC_TXN_ADD] = "add",
    };
    const struct rpc_txn_items *lists = x->req->rpc.txn;
    /* The transaction stands for Redis commands (server/redis/redis_sets.c). */
    bool is_sets = x->req->run.count > 0;

    for (uint32_t i = 0; i < lists[RPC_TXN_COMPARES].count; i++) {
        struct rpc_txn_compare compare;

        rpc_txn_compare_get(&lists[RPC_TXN_COMPARES], i, &compare);
        item_consider(
            x, (struct audit_item){.did = did, .what = "compare", .key = compare.key});
    }
    for (int list = RPC_TXN_THEN; list < RPC_TXN_LISTS_COUNT; list++) {
        for (uint32_t i = 0; i < lists[list].count; i++) {
            struct rpc_txn_op op;

            rpc_txn_op_get(&lists[list], i, &op);
            item_consider(x,
                          (struct audit_item){.did = is_sets ? "set" : did,
                                              .what = is_sets ? NULL : verbs[op.verb],
                                              .list = (enum rpc_txn_list)list,
                                              .has_end = op.verb == RPC_TXN_RANGE,
                                              .key = op.key,
                                              .end = op.value});
        }
    }
}

static void keys_consider(struct note_builder *x)
{
    const struct rpc_request *q = &x->req->rpc;
    enum rpc_kind kind = rpc_method_kind(q->method);
    struct audit_item item = {.did = rpc_method_name(q->method), .key = q->key};

    if (kind == RPC_KIND_KEYS) {
        txn_consider(x, item.did);
    } else if (kind == RPC_KIND_RANGE || (kind == RPC_KIND_WATCH && q->is_range)) {
        item.key = q->begin;
        item.end = q->end;
        item.has_end = true;
        item_consider(x, item);
    } else if (kind == RPC_KIND_WATCH && q->options.prefix) {
        item.what = "prefix";
        item.has_key = true;
        if (has_audited(x->permissions, q->key)) {
            item_add(x, item);
        }
    } else if (kind != RPC_KIND_NODE && kind != RPC_KIND_GROUP) {
        item_consider(x, item);
    }
}

/* Returns the argument for "%.*s", which must not be NULL even if the length is 0. */
static const char *chars_of(struct kv_bytes text)
{
    return text.len > 0 ? (const char *)text.data : "";
}

/* Describes the parameters, except for user rows and join secrets. */
static void admin_describe(const struct request *req, char out[WHAT_BYTES])
{
    const struct rpc_request *q = &req->rpc;
    const char *dry = q->options.dry_run ? " --dry-run" : "";
    struct kv_bytes more =
        q->method == RPC_CLUSTER_REMOVE ? q->options.others : q->value;

    out[0] = '\0';
    if (q->method == RPC_USER_SET || q->method == RPC_USER_LIST) {
        /* Only the name of an existing user is logged, not any bytes that were sent. */
        if (users_find(&req->node->auth->users, q->key) != NULL) {
            (void)snprintf(out, WHAT_BYTES, "%.*s%s", (int)q->key.len,
                           (const char *)q->key.data,
                           q->options.hashes ? " with hashes" : "");
        } else if (q->options.hashes) {
            (void)snprintf(out, WHAT_BYTES, "with hashes");
        }
    } else if (q->method == RPC_CLUSTER_SET_W) {
        (void)snprintf(out, WHAT_BYTES, "group %u w %u", q->group, q->w);
    } else if (q->method == RPC_CLUSTER_CANCEL) {
        (void)snprintf(out, WHAT_BYTES, "group %u%s", q->group, dry);
    } else if (q->method == RPC_CLUSTER_SET_REPLICAS) {
        (void)snprintf(out, WHAT_BYTES, "replicas %u w %u%s", q->count, q->w, dry);
    } else if (q->method == RPC_CLUSTER_SET_GROUPS) {
        (void)snprintf(out, WHAT_BYTES, "groups %.*s%s%s",
                       (int)KV_MIN(more.len, (size_t)GROUP_IDS_BYTES), chars_of(more),
                       more.len > GROUP_IDS_BYTES ? "..." : "", dry);
    } else if (q->method == RPC_CLUSTER_CANCEL_GROUPS) {
        (void)snprintf(out, WHAT_BYTES, "resharding job%s", dry);
    } else if (q->method == RPC_CLUSTER_NOTE) {
        (void)snprintf(out, WHAT_BYTES, "%.*s %llu%s",
                       (int)KV_MIN(q->value.len, (size_t)16), chars_of(q->value),
                       (unsigned long long)q->token, dry);
    } else if (q->method == RPC_CLUSTER_CLOSE || q->method == RPC_CLUSTER_OPEN) {
        (void)snprintf(out, WHAT_BYTES, "restore %016llx%s",
                       (unsigned long long)q->token, dry);
    } else if (q->method == RPC_CLUSTER_POINT) {
        (void)snprintf(out, WHAT_BYTES, "end of monitoring");
    } else if (q->method == RPC_CLUSTER_CHECK_ROWS) {
        (void)snprintf(out, WHAT_BYTES, "node %u", q->node);
    } else if (q->method == RPC_BF_DUMP) {
        (void)snprintf(out, WHAT_BYTES, "a filter's bits");
    } else if (q->method == RPC_CLUSTER_SET_HEAL) {
        (void)snprintf(out, WHAT_BYTES, "%u ms%s", q->count, dry);
    } else {
        (void)snprintf(out, WHAT_BYTES, "node %u%s%s%.*s", q->node, dry,
                       more.len > 0 ? " " : "", (int)more.len, chars_of(more));
    }
}

/* With --insecure, anonymous clients can send admin requests; they must not be able to
 * flood the admin chain. */
static enum audit_chain admin_chain(const struct principal *g)
{
    return principal_name(g).len > 0 ? AUDIT_ADMIN : AUDIT_USE;
}

void audit_request(struct request *req, int code, struct kv_bytes denied)
{
    const struct rpc_request *q = &req->rpc;
    const char *did = rpc_method_name(q->method);
    enum audit_chain chain = AUDIT_USE;
    struct note_builder x = {.req = req};

    if (code != 0) {
        struct audit_who who = audit_who_of(req->principal);

        refusal_count(audit_of(req), &who, did, denied, code);
    } else if (q->method == RPC_CLUSTER_POINT && q->count != 0) {
        return; /* A continuous backup reports a point every few seconds. */
    } else if (q->method == RPC_CLUSTER_CHECK_ROWS && q->token != 0) {
        return; /* It polls for the result of a request that was recorded. */
    } else if (rpc_method_needs(q->method) == RPC_NEEDS_ADMIN) {
        char *what = arena_alloc(&req->arena, WHAT_BYTES);

        /* A continuous backup dumps filters for each point, which must not displace the
         * records of the admin chain. */
        if (q->method != RPC_BF_DUMP) {
            chain = admin_chain(req->principal);
        }
        if (what != NULL) {
            admin_describe(req, what);
        }
        item_add(&x, (struct audit_item){.did = did, .what = what});
    } else if (req->origin == REQ_FROM_REDIS) {
        if (q->options.by.len > 0) { /* Evaluation checks its permissions later. */
            (void)note_make(&x);
        }
    } else if (principal_permissions(req->principal, &x.permissions) &&
               has_audited(x.permissions, kv_bytes(NULL, 0))) {
        keys_consider(&x);
    }
    if (req->note != NULL) {
        req->note->chain = chain;
    }
    if (x.is_lost) {
        audit_lose(audit_of(req), chain);
    }
}

/* ---- Redis command batches ---- */

/* A completed unit of a batch: one command, or one MULTI block. */
struct unit {
    struct audit *audit;
    const struct audit_who *who;
    struct kv_bytes permissions;
    uint8_t db;
    int code;
    uint64_t rev;
};

static void unit_end(const struct unit *u, struct buf *b)
{
    audit_put_outcome(b, u->code);
    if (u->rev != 0) {
        audit_put_number(b, "rev", u->rev);
    }
    audit_queue(u->audit, AUDIT_USE, (struct audit_record){0});
}

static void walk_log(const struct unit *u, const char *command)
{
    char scratch[EVAL_PREFIX_BYTES];
    bool is_of_all = strcmp(command, "flushall") == 0;

    if (has_audited(u->permissions, eval_prefix(is_of_all ? 0 : u->db, scratch))) {
        struct buf *b = audit_begin(u->audit, u->who, command);

        audit_put_number(b, "db", u->db);
        unit_end(u, b);
    }
}

/* Returns the stored form of a Redis key, truncated to the maximum key length. */
static struct kv_bytes key_of(const struct unit *u, struct kv_bytes name,
                              char scratch[KV_KEY_BYTES_MAX])
{
    size_t prefix = eval_prefix(u->db, scratch).len;
    size_t len = KV_MIN(name.len, KV_KEY_BYTES_MAX - prefix);

    if (len > 0) {
        memcpy(scratch + prefix, name.data, len);
    }
    return kv_bytes(scratch, prefix + len);
}

static void key_log(const struct unit *u, const char *command, struct kv_bytes key)
{
    struct buf *b = audit_begin(u->audit, u->who, command);

    audit_put_string(b, "key", key);
    unit_end(u, b);
}

/* Logs the records of an evaluation's audit report. */
static void report_log(struct unit *u, struct kv_bytes report)
{
    uint32_t lost = eval_audit_read_header(&report);
    struct eval_audit_record record;

    while (eval_audit_read_record(&report, &record)) {
        char command[UINT8_MAX + 1];

        (void)snprintf(command, sizeof command, "%.*s", (int)record.command.len,
                       (const char *)record.command.data);
        u->code = record.outcome == EVAL_AUDIT_APPLIED  ? 0
                  : record.outcome == EVAL_AUDIT_FAILED ? KV_EBADREQUEST
                                                        : KV_EDENIED;
        if (record.outcome == EVAL_AUDIT_DENIED_KEY) {
            refusal_count(u->audit, u->who, command, record.key, u->code);
        } else if (record.is_walk) {
            walk_log(u, command);
        } else {
            key_log(u, command, record.key);
        }
    }
    audit_lose_lines(u->audit, AUDIT_USE, lost);
    if (report.len > 0) { /* The rest of the report could not be decoded. */
        audit_lose(u->audit, AUDIT_USE);
    }
}

/* Logs the keys that a command names. */
static void command_log(const struct unit *u, struct resp_args a)
{
    const struct eval_command *c = eval_command_unwrap(&a);
    char scratch[KV_KEY_BYTES_MAX];
    struct eval_keys keys;

    if (c == NULL || (c->flags & CMD_OURS) != 0) {
        return;
    }
    keys = eval_command_keys(c, a);
    if (u->code == KV_EDENIED) {
        struct kv_bytes first = {0};

        if (keys.first < keys.end) {
            first = key_of(u, a.v[keys.first], scratch);
        }
        refusal_count(u->audit, u->who, c->name, first, u->code);
        return;
    }
    if (eval_command_walks(c)) {
        walk_log(u, c->name);
    }
    for (uint32_t i = keys.first; i < keys.end; i = eval_keys_next(keys, i)) {
        struct kv_bytes key = key_of(u, a.v[i], scratch);

        if (is_audited(u->permissions, key)) {
            key_log(u, c->name, key);
        }
    }
}

static bool begins_with(struct kv_bytes text, const char *word)
{
    return text.len >= strlen(word) && memcmp(text.data, word, strlen(word)) == 0;
}

/* Removes the reply to the unit that begins with command `a` from `*io`, and returns
 * the outcome as far as the reply shows it. KV_EAGAIN means that the unit was not
 * executed: it is sent again, or is a MULTI whose watched keys changed. */
static int answer_code(struct kv_bytes *io, struct resp_args a, bool is_multi)
{
    const struct eval_command *c = eval_command_unwrap(&a);
    struct kv_bytes first = *io;
    struct resp_item item = {0};

    if (!resp_next(&first, &item)) {
        return KV_EAGAIN;
    }
    if (!resp_skip(io)) {
        return KV_EAGAIN;
    }
    if (item.type != '-') {
        return is_multi && item.type == '_' ? KV_EAGAIN : 0;
    }
    /* A script can write and then return any error text. */
    if ((c != NULL && (c->flags & CMD_SCRIPT) != 0) ||
        begins_with(item.text, "UNKNOWN ")) {
        return KV_EUNKNOWN;
    }
    return begins_with(item.text, EVAL_ELSEWHERE) ? KV_EAGAIN
           : begins_with(item.text, "NOPERM ")    ? KV_EDENIED
                                                  : KV_EBADREQUEST;
}

/* Logs a batch that has no audit report, because the request failed, was answered from
 * its receipt after a failover, or was evaluated by an older kvd. */
static void commands_log(struct unit *u, struct kv_bytes commands,
                         const struct rpc_reply *reply)
{
    struct kv_bytes answers = reply->value;
    bool in_multi = false;
    struct arena scratch;
    struct resp_args a;
    int rc = 0;

    arena_init(&scratch, 4096, 0);
    while (commands.len > 0) {
        rc = resp_split(&commands, &scratch, &a);
        if (rc != 0) {
            break;
        }
        if (!in_multi) { /* The commands after kvd.exec share its reply. */
            in_multi = a.count > 0 && resp_is(a.v[0], "kvd.exec");
            u->code = reply->error;
            if (u->code == 0) {
                u->code = answer_code(&answers, a, in_multi);
            }
        }
        if (u->code != KV_EAGAIN) {
            command_log(u, a);
        }
        arena_reset(&scratch);
    }
    arena_close(&scratch);
    if (rc != 0) {
        audit_lose(u->audit, AUDIT_USE);
    }
}

static void run_answered(const struct request *req, const struct rpc_reply *reply)
{
    struct unit u = {.audit = audit_of(req), .who = &req->note->who};
    struct kv_bytes body = req->rpc.value;
    struct eval_header head;

    if (!eval_header_decode(body, &head)) {
        return;
    }
    (void)user_by_name(req->rpc.options.by, &u.permissions);
    u.db = head.db;
    if (reply->error == 0) {
        u.rev = reply->at.rev;
    }
    if (reply->error == 0 && reply->at.audit.len > 0) {
        report_log(&u, reply->at.audit);
    } else {
        commands_log(
            &u, kv_bytes(body.data + EVAL_HEADER_BYTES, body.len - EVAL_HEADER_BYTES),
            reply);
    }
}

void audit_walk(const struct principal *g, const struct eval_command *command,
                uint8_t db)
{
    struct audit_who who;
    struct unit u = {.who = &who, .db = db};

    if (g != NULL && eval_command_walks(command) &&
        principal_permissions(g, &u.permissions)) {
        who = audit_who_of(g);
        u.audit = g->auth->audit;
        walk_log(&u, command->name);
    }
}

void audit_command_keys(const struct principal *g, struct resp_args a, uint8_t db,
                        int code)
{
    struct audit_who who;
    struct unit u = {.who = &who, .db = db, .code = code};

    if (g != NULL && principal_permissions(g, &u.permissions)) {
        who = audit_who_of(g);
        u.audit = g->auth->audit;
        command_log(&u, a);
    }
}

void audit_command(const struct principal *g, const struct eval_command *command,
                   uint32_t action, struct kv_bytes name, int code)
{
    const char *did = command != NULL ? command->name : "?";
    struct kv_bytes permissions;
    struct audit_who who;
    struct buf *b;

    if (g == NULL) {
        return;
    }
    who = audit_who_of(g);
    if (code != 0) {
        refusal_count(g->auth->audit, &who, did, name, code);
    } else if (action == USER_ADMIN) {
        b = audit_begin(g->auth->audit, &who, did);
        audit_put_string(b, "what", name);
        audit_put_outcome(b, 0);
        audit_queue(g->auth->audit, admin_chain(g), (struct audit_record){0});
    } else if (principal_permissions(g, &permissions) &&
               is_audited(permissions, name)) {
        key_log(&(struct unit){.audit = g->auth->audit, .who = &who}, did, name);
    }
}

void audit_subscription(const struct principal *g, const struct eval_command *command,
                        struct kv_bytes name, struct kv_bytes key, bool is_prefix)
{
    struct audit_who who;
    struct unit u = {.who = &who};
    bool is_logged;

    if (g == NULL || !principal_permissions(g, &u.permissions)) {
        return;
    }
    is_logged =
        is_prefix ? has_audited(u.permissions, key) : is_audited(u.permissions, key);
    if (is_logged) {
        who = audit_who_of(g);
        u.audit = g->auth->audit;
        key_log(&u, command->name, name);
    }
}

/* ---- when a request completes ---- */

static bool has_condition(const struct rpc_request *q)
{
    return q->method == RPC_KV_CAS || q->method == RPC_USER_SET ||
           (q->options.has & RPC_OPT_BIT(RPC_OPT_if_rev)) != 0;
}

static void item_log(const struct request *req, const struct audit_item *item,
                     const struct rpc_reply *reply)
{
    struct buf *b = audit_begin(audit_of(req), &req->note->who, item->did);
    uint64_t rev = reply->rev != 0 ? reply->rev : reply->at.rev;

    if (item->what != NULL && item->what[0] != '\0') {
        audit_put_string(b, "what", kv_bytes_str(item->what));
    }
    if (item->has_key) {
        audit_put_string(b, "key", item->key);
    }
    if (item->has_end) {
        audit_put_string(b, "end", item->end);
    }
    audit_put_outcome(b, reply->error);
    if (reply->error == 0 && has_condition(&req->rpc)) {
        audit_put_bool(b, "swapped", reply->swapped);
    }
    /* A range has one revision for each group. */
    if (reply->error == 0 && rev != 0 &&
        rpc_method_kind(req->rpc.method) != RPC_KIND_RANGE &&
        rpc_method_kind(req->rpc.method) != RPC_KIND_WATCH) {
        audit_put_number(b, "rev", rev);
    }
    audit_queue(audit_of(req), req->note->chain, (struct audit_record){0});
}

void audit_answered(const struct request *req, const struct rpc_reply *reply)
{
    enum rpc_txn_list passed = reply->succeeded ? RPC_TXN_ELSE : RPC_TXN_THEN;

    if (req->node->phase == NODE_HALTED) {
        return;
    }
    if (req->origin == REQ_FROM_REDIS) {
        run_answered(req, reply);
    }
    for (const struct audit_item *i = req->note->items; i != NULL; i = i->next) {
        if (reply->error != 0 || i->list != passed) {
            item_log(req, i, reply);
        }
    }
}

void audit_answered_tail(const struct request *req, struct kv_bytes tail)
{
    struct rpc_reply reply;

    if (req->node->phase == NODE_HALTED) {
        return;
    }
    if (rpc_reply_decode_tail(&audit_of(req)->decoder, tail, req->rpc.method, &reply) !=
        0) {
        reply = (struct rpc_reply){.error = KV_EUNKNOWN};
    }
    audit_answered(req, &reply);
}
