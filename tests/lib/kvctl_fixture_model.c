/* tests/lib/kvctl_fixture_model.c - a stateful cluster model. */
#include "tests/lib/kvctl_fixture_model.h"

#include "client/kvctl/auth/permissions.h"
#include "rpc/admin/diagnostics.h"
#include "rpc/token.h"
#include "tests/lib/replies.h"

#define BLOOM_MAGIC           \
    "\xff\xfekvd\x00\x01\xfd" \
    "b"

enum {
    MODEL_GROUPS = 2,
    BLOOM_ID_AT = sizeof BLOOM_MAGIC - 1,
    BLOOM_ID_END = BLOOM_ID_AT + 10,
    BLOOM_ITEMS_AT = BLOOM_ID_END + 20,
    BLOOM_HEAD_BYTES = BLOOM_ITEMS_AT + 8,
    BLOOM_PART_BYTES = 4096,
};

struct model model;
pthread_mutex_t model_lock = PTHREAD_MUTEX_INITIALIZER;

/* ---- text ---- */

void emit_bytes(struct buf *out, struct kv_bytes bytes, size_t most)
{
    for (size_t i = 0; i < bytes.len; i++) {
        uint8_t c = bytes.data[i];

        if (bytes.len > most && i == most / 8) {
            emit(out, "(%zu bytes)", bytes.len - 2 * i);
            i = bytes.len - i - 1;
        } else if (c < ' ' || c > '~') {
            emit(out, "\\x%02x", c);
        } else {
            buf_append(out, &c, 1);
        }
    }
}

bool is_word(const char *word, const char *wanted)
{
    return word != NULL && strcmp(word, wanted) == 0;
}

uint64_t number_of(const char *word)
{
    return word == NULL ? 0 : (uint64_t)strtoll(word, NULL, 0);
}

void *model_alloc(size_t len)
{
    void *room = arena_zalloc(&model.ctl.arena, len + 1);

    KV_ASSERT(room != NULL);
    return room;
}

static struct kv_bytes model_copy(struct kv_bytes bytes)
{
    void *room = model_alloc(bytes.len);

    KV_ASSERT(bytes.len == 0 || bytes.data != NULL);
    return kv_bytes(bytes.len > 0 ? memcpy(room, bytes.data, bytes.len) : room,
                    bytes.len);
}

char *model_text(const char *text)
{
    return memcpy(model_alloc(strlen(text)), text, strlen(text));
}

struct kv_bytes bytes_of(const char *text)
{
    struct kv_bytes out;
    struct buf b;

    if (strncmp(text, "BLOOM", 5) == 0) {
        uint8_t *head = memset(model_alloc(BLOOM_HEAD_BYTES), 'h', BLOOM_HEAD_BYTES);

        memcpy(head, BLOOM_MAGIC, BLOOM_ID_AT);
        kv_put_u64le(head + BLOOM_ITEMS_AT, number_of(text + 5));
        return kv_bytes(head, BLOOM_HEAD_BYTES);
    }
    buf_init(&b, MODEL_BYTES);
    for (const char *p = text; *p != '\0'; p++) {
        size_t count = 1;
        char c = *p, *end;

        if (c == '\\' && p[1] == 'n') {
            c = '\n';
            p++;
        } else if (c == '\\' && p[1] == 'x') {
            c = (char)strtoul((char[]){p[2], p[3], '\0'}, NULL, 16);
            p += 3;
        } else if (c == '<') {
            count = strtoul(p + 1, &end, 10);
            c = end[1] == '$' ? '\n' : end[1];
            p = end + 2;
        }
        memset(buf_reserve(&b, count), c, count);
    }
    out = model_copy(buf_bytes(&b));
    buf_close(&b);
    return out;
}

static bool is_bloom(struct kv_bytes value)
{
    return value.len == BLOOM_HEAD_BYTES &&
           memcmp(value.data, BLOOM_MAGIC, BLOOM_ID_AT) == 0;
}

static void emit_value(struct buf *out, struct kv_bytes value)
{
    if (is_bloom(value)) {
        emit(out, " BLOOM%" PRIu64, kv_get_u64le(value.data + BLOOM_ITEMS_AT));
        return;
    }
    emit(out, " '");
    emit_bytes(out, value, 64);
    emit(out, "'");
}

static bool has_hash(const struct user_secret *s)
{
    return memcmp(s->hash, (uint8_t[USER_HASH_BYTES]){0}, USER_HASH_BYTES) != 0;
}

/* Times are relative to the start of the command. */
static void emit_row(struct buf *out, struct kv_bytes row)
{
    struct user u;

    if (!user_decode(row, &u)) {
        emit_value(out, row);
        return;
    }
    emit(out, " {%s;", permissions_text(&model.ctl, &u));
    emit(out, u.certificates_from_ms == USER_NEVER ? " role" : " certs:%" PRId64,
         (int64_t)(u.certificates_from_ms - MODEL_DATE_MS));
    for (uint32_t i = 0; i < u.secrets_count; i++) {
        const struct user_secret *s = &u.secrets[i];

        emit(out, " %s%s", has_hash(s) ? "" : "kept-",
             s->kind == USER_SECRET_GENERATED ? "secret" : "password");
        EMIT_IF(s->until_ms != 0, out, ":%" PRId64,
                (int64_t)(s->until_ms - MODEL_DATE_MS));
    }
    EMIT_IF(u.per_s_max != 0, out, " limit:%u", u.per_s_max);
    EMIT_IF(u.connections_max != 0, out, " connections:%u", u.connections_max);
    emit(out, "}");
}

/* ---- keys ---- */

static struct kv_bytes model_token(uint64_t cluster, bool has_grown)
{
    const struct token_at ats[] = {{1, model.rev1}, {2, model.rev2}, {3, 7}};
    uint32_t count = MODEL_GROUPS + has_grown;
    uint8_t bytes[KV_TOKEN_BYTES_MAX];

    return model_copy(kv_bytes(bytes, token_build(cluster, ats, count, bytes)));
}

static void model_notify(const struct rpc_event *event)
{
    struct rpc_event_writer w;

    if (model.watch != 0) {
        rpc_event_begin(&w, &model.events, model.watch);
        rpc_event_add(&w, event);
        rpc_event_end(&w, model_token(model.map->cluster, false));
    }
}

static uint32_t item_place(struct kv_bytes key)
{
    uint32_t i = 0;

    while (i < model.items_count && kv_bytes_compare(model.items[i].key, key) < 0) {
        i++;
    }
    return i;
}

static struct rpc_item *item_find(struct kv_bytes key)
{
    struct rpc_item *item = &model.items[item_place(key)];

    return item < model.items + model.items_count && kv_bytes_equal(item->key, key)
               ? item
               : NULL;
}

/* Writes a key, or deletes it if `value` is NULL. Returns the revision. */
static uint64_t item_set(struct kv_bytes key, const struct kv_bytes *value,
                         uint64_t ttl_ms)
{
    uint64_t rev = map_group_for_key(model.map, key) == 1 ? ++model.rev1 : ++model.rev2;
    uint32_t at = item_place(key), had = item_find(key) != NULL, has = value != NULL;
    struct rpc_event event = {
        .type = RPC_EVENT_DEL, .key = model_copy(key), .rev = rev};

    KV_ASSERT(model.items_count + 1 < MODEL_ITEMS);
    memmove(model.items + at + has, model.items + at + had,
            (model.items_count - at - had) * sizeof *model.items);
    model.items_count += has - had;
    if (value != NULL) {
        model.items[at] =
            (struct rpc_item){event.key, model_copy(*value), rev, ttl_ms, false};
        event.type = RPC_EVENT_PUT;
        event.has_value = true;
        event.value = model.items[at].value;
        event.ttl_ms = ttl_ms;
    }
    if (model.history_count < MODEL_ITEMS) {
        model.history[model.history_count++] = event;
    }
    model_notify(&event);
    return rev;
}

/* A consistent watch gets the changes after its position, and with `mark_now` a mark,
 * together with the reply. */
static void answer_watch(struct buf *b, const struct rpc_request *q,
                         const struct rpc_at *at)
{
    struct kv_bytes now = model_token(model.map->cluster, false);
    struct kv_bytes pos =
        q->options.consistent && q->options.pos.len > 0 ? q->options.pos : now;
    struct rpc_event_writer w;

    buf_reset(&model.events);
    model.watch = model.requests[RPC_KV_WATCH];
    rpc_reply_watch(b, q->msgid, at, model.watch, pos);
    rpc_event_begin(&w, b, model.watch);
    for (uint32_t i = 0; i < model.history_count; i++) {
        const struct rpc_event *e = &model.history[i];
        uint32_t group = map_group_for_key(model.map, e->key);

        if (e->rev > token_rev(pos, group) && e->rev <= token_rev(now, group)) {
            rpc_event_add(&w, e);
        }
    }
    rpc_event_end(&w, now);
    if (q->options.mark_now) {
        rpc_event_begin(&w, b, model.watch);
        rpc_event_add(&w, &(struct rpc_event){.type = RPC_EVENT_MARK});
        rpc_event_end(&w, now);
    }
}

static void answer_range(struct buf *b, const struct rpc_request *q)
{
    const struct rpc_at ats[] = {{.group = 1, .node = 1, .rev = model.rev1, .term = 3},
                                 {.group = 2, .node = 1, .rev = model.rev2, .term = 3}};
    uint32_t first = item_place(q->begin);
    uint32_t count = (q->end.len == 0 ? model.items_count : item_place(q->end)) - first;
    uint32_t most = KV_MIN(q->options.limit - 1, (uint32_t)model.page - 1) + 1;
    struct rpc_range_result r = {ats, MODEL_GROUPS, model.items + first,
                                 KV_MIN(count, most), .more = count > most};

    if (r.more) {
        r.next = model_copy(model.items[first + most - 1].key);
        r.next.len++;
    }
    rpc_reply_range(b, q->msgid, &r);
}

/* A filter has model.bits parts, numbered 0, 3, 6, ... Each reply carries two. */
static void answer_dump(struct buf *b, const struct rpc_request *q,
                        const struct rpc_at *at)
{
    const struct rpc_item *item = item_find(q->key);
    struct rpc_item parts = {.value = {model_alloc(2 * (4 + BLOOM_PART_BYTES)), 0}};
    uint32_t first = (kv_get_u32be(q->value.data) + 2) / 3;
    bool has =
        model.bits > 0 && item != NULL &&
        kv_bytes_equal(item->value, kv_bytes(q->value.data + 4, q->value.len - 4));

    for (uint32_t i = first; i < model.bits && i < first + 2; i++) {
        uint8_t *to = (uint8_t *)(uintptr_t)parts.value.data + parts.value.len;

        kv_put_u32be(to, 3 * i);
        memset(to + 4, 'a' + (int)i, BLOOM_PART_BYTES);
        parts.value.len += 4 + BLOOM_PART_BYTES;
    }
    rpc_reply_get(b, q->msgid, at, has ? &parts : NULL);
}

/* ---- users ---- */

struct user_item *model_user_find(struct kv_bytes name)
{
    for (uint32_t i = 0; i < model.users_count; i++) {
        if (kv_bytes_equal(model.users[i].name, name)) {
            return &model.users[i];
        }
    }
    return NULL;
}

/* An empty row deletes the user. */
static void user_store(struct kv_bytes name, struct kv_bytes row)
{
    uint32_t at = 0, had = model_user_find(name) != NULL, has = row.len > 0;

    while (at < model.users_count && kv_bytes_compare(model.users[at].name, name) < 0) {
        at++;
    }
    KV_ASSERT(model.users_count + 1 < MODEL_USERS);
    memmove(model.users + at + has, model.users + at + had,
            (model.users_count - at - had) * sizeof *model.users);
    model.users_count += has - had;
    model.users_rev = KV_MAX(model.users_rev, (uint64_t)40) + 1;
    if (has) {
        model.users[at] =
            (struct user_item){model_copy(name), model_copy(row), model.users_rev};
    }
}

static struct kv_bytes row_of(const struct user *u)
{
    struct kv_bytes row;
    struct buf b;

    buf_init(&b, MODEL_BYTES);
    user_encode(&b, u);
    row = model_copy(buf_bytes(&b));
    buf_close(&b);
    return row;
}

struct kv_bytes row_parse(char *rest)
{
    struct user u = {.certificates_from_ms = MODEL_DATE_MS - 1000 * 1000 * 1000};

    for (char *w = word_next(&rest); w != NULL; w = word_next(&rest)) {
        const char *colon = strchr(w, ':');
        uint64_t number = number_of(colon == NULL ? NULL : colon + 1);
        struct user_permission right;

        if (is_word(w, "junk")) {
            return kv_bytes_str("junk");
        }
        if (is_word(w, "role") || strncmp(w, "certs:", 6) == 0) {
            u.certificates_from_ms = w[0] == 'r' ? USER_NEVER : MODEL_DATE_MS + number;
        } else if (strncmp(w, "secret", 6) == 0 || strncmp(w, "password", 8) == 0) {
            struct user_secret *s = &u.secrets[u.secrets_count++];

            s->kind = w[0] == 's' ? USER_SECRET_GENERATED : USER_SECRET_PASSWORD;
            s->until_ms = colon == NULL ? 0 : MODEL_DATE_MS + number;
            memset(s->salt, (int)u.secrets_count, sizeof s->salt);
            memset(s->hash, 7, sizeof s->hash);
        } else if (strncmp(w, "limit:", 6) == 0) {
            u.per_s_max = (uint32_t)number;
        } else if (strncmp(w, "connections:", 12) == 0) {
            u.connections_max = (uint32_t)number;
        } else {
            int status =
                permissions_parse(&model.ctl, (const char *)bytes_of(w).data, &right);

            status =
                status != CTL_OK ? status : permissions_allow(&model.ctl, &u, right);
            KV_ASSERT(status == CTL_OK);
        }
    }
    return row_of(&u);
}

static void answer_users(struct buf *b, const struct rpc_request *q,
                         const struct rpc_at *at)
{
    struct buf table;

    buf_init(&table, MODEL_BYTES);
    for (uint32_t i = 0; i < model.users_count; i++) {
        struct user_item item = model.users[i];
        struct user u;

        if (!q->options.hashes && user_decode(item.row, &u)) {
            for (uint32_t k = 0; k < u.secrets_count; k++) {
                memset(u.secrets[k].hash, 0, USER_HASH_BYTES);
            }
            item.row = row_of(&u);
        }
        if (q->key.len == 0 || kv_bytes_equal(q->key, item.name)) {
            user_item_append(&table, &item);
        }
    }
    buf_append(&table, "\7odd", KV_MIN(model.foreign, (uint64_t)4));
    rpc_reply_get(b, q->msgid, at,
                  &(struct rpc_item){.value = model_copy(buf_bytes(&table)),
                                     .rev = model.users_rev});
    buf_close(&table);
}

static void answer_user_set(struct buf *b, const struct rpc_request *q,
                            const struct rpc_at *at)
{
    const struct user_item *had = model_user_find(q->key);
    struct rpc_cas_result r = {.rev = had == NULL ? 0 : had->rev};

    r.swapped = q->options.if_rev == r.rev;
    if (r.swapped) {
        user_store(q->key, q->replacement);
        r.rev = model.users_rev;
    }
    rpc_reply_cas(b, q->msgid, at, &r);
}

/* ---- the cluster ---- */

/* The meta group has seven voters, group 1 three and group 2 four. */
static void answer_status(struct buf *b, const struct rpc_request *q,
                          const struct rpc_at *at)
{
    struct rpc_group_status groups[] = {
        {.id = 0, .voters_count = 7, .voters = {1, 2, 3, 4, 5, 6, 7}},
        {.id = 1, .voters_count = 3, .voters = {1, 2, 3}, .w = (uint32_t)model.w},
        {.id = 2, .voters_count = 4, .voters = {1, 2, 3, 4}}};
    uint64_t cluster = model.map->cluster;

    for (uint32_t i = 0; i < KV_ARRAY_COUNT(groups); i++) {
        groups[i].leader = (model.leaderless >> i & 1) == 0;
    }
    model.map->cluster = model.cluster;
    model.map->epoch = model.epoch - model.behind;
    rpc_reply_status(b, q->msgid, at, model.map,
                     &(struct rpc_cluster){.level = (uint32_t)model.level,
                                           .min_client = (uint32_t)model.min_client},
                     groups, KV_ARRAY_COUNT(groups));
    model.map->cluster = cluster;
}

static void answer_auth(struct buf *b, const struct rpc_request *q,
                        const struct rpc_at *at, uint64_t users_rev)
{
    struct rpc_auth auth = {.users_rev = users_rev, .authorities_count = 3};

    for (uint32_t i = 0; i < auth.authorities_count; i++) {
        memset(auth.authorities[i].hash, 0xa0 + (int)i, 32);
        auth.authorities[i].signs_node = i == 1;
    }
    rpc_reply_auth(b, q->msgid, at, &auth);
}

static void answer_error(struct buf *b, const struct rpc_request *q, const char *text)
{
    struct rpc_error error = {0};
    struct kv_bytes rest;
    int code = rpc_error_read(kv_bytes_str(text), &rest);

    rpc_error_set(&error, code, "%.*s", (int)rest.len, (const char *)rest.data);
    rpc_reply_error(b, q->msgid, &error);
}

static void answer_closed(struct buf *b, const struct rpc_request *q,
                          const struct rpc_at *at)
{
    uint64_t closed = q->method == RPC_CLUSTER_CLOSE ? q->token : 0;
    const char *told = closed == model.closed ? "it is so already" : "done";

    if (model.closed != 0 && model.closed != q->token) {
        answer_error(b, q,
                     ctl_text(&model.ctl,
                              "BAD_REQUEST another restore has begun (id %016" PRIx64
                              ")",
                              model.closed));
        return;
    }
    model.epoch += closed != model.closed;
    model.closed = closed;
    rpc_reply_change(b, q->msgid, at,
                     &(struct rpc_change){model.epoch, .told = kv_bytes_str(told)});
}

static void answer_keys(struct buf *b, const struct rpc_request *q, struct rpc_at *at)
{
    struct rpc_item *item = item_find(q->key);

    if (model.closed != q->options.restore) {
        answer_error(b, q, "TIMEOUT the cluster is being restored");
    } else if (q->method == RPC_KV_RANGE) {
        answer_range(b, q);
    } else if (q->method == RPC_KV_GET) {
        at->ttl_ms = item != NULL ? item->ttl_ms : 0;
        rpc_reply_get(b, q->msgid, at, item);
    } else if (q->method == RPC_KV_PUT) {
        at->has_swapped = (q->options.has & RPC_OPT_BIT(RPC_OPT_if_rev)) != 0;
        at->swapped = !at->has_swapped || item == NULL;
        rpc_reply_put(b, q->msgid, at,
                      at->swapped ? item_set(q->key, &q->value,
                                             q->options.ttl_ms + q->options.long_ttl_ms)
                                  : item->rev);
    } else if (q->method == RPC_BF_DUMP) {
        answer_dump(b, q, at);
    } else if (q->method == RPC_BF_LOAD && item != NULL && is_bloom(item->value)) {
        memset((uint8_t *)(uintptr_t)item->value.data + BLOOM_ID_AT, 'i',
               BLOOM_ID_END - BLOOM_ID_AT);
        rpc_reply_bloom(b, q->msgid, at, q->method, kv_bytes_str(""));
    } else {
        answer_error(b, q, "BAD_REQUEST no such filter");
    }
}

static void answer_map(struct buf *b, const struct rpc_request *q,
                       const struct rpc_at *at)
{
    static const uint32_t leaders[KV_GROUPS_MAX] = {1, 1};
    struct map *m = model.map;

    m->epoch = model.epoch;
    m->layout = m->groups[0].version = model.layout;
    m->job = model.job != 0 ? MAP_JOB_RUNNING : MAP_JOB_NONE;
    m->last_group =
        model.layout != 0 || model.job != 0 ? m->groups[m->groups_count - 1].id : 0;
    rpc_reply_map(b, q->msgid, at, m, leaders, false);
}

static void answer_moves(struct buf *b, const struct rpc_request *q,
                         const struct rpc_at *at)
{
    const struct rpc_job job = {
        .moves_left = 1,
        .state = kv_bytes_str(model.job == 2 ? "stuck" : "copying"),
        .why = kv_bytes_str(model.job == 2 ? "node 3 is down" : "")};

    rpc_reply_moves(b, q->msgid, at, NULL, 0, model.job != 0 ? &job : NULL);
}

/* The clock of the answering node is a year ahead of the other two. */
static void answer_facts(struct buf *b, const struct rpc_request *q,
                         const struct rpc_at *at)
{
    const int64_t year_ms = INT64_C(365) * 24 * 3600 * 1000;
    struct diag_node nodes[] = {
        {.id = 1, .answer = DIAG_RECEIVED},
        {.id = 2, .answer = DIAG_RECEIVED, .clock_ms = -year_ms},
        {.id = 3, .answer = DIAG_RECEIVED, .clock_ms = -year_ms},
        {.id = 4}};
    struct diag_report report = {.wall_at_ms = MODEL_DATE_MS + fake_clock.elapsed_ms +
                                               model.clock + (uint64_t)year_ms,
                                 .nodes = nodes,
                                 .nodes_count = KV_ARRAY_COUNT(nodes)};
    struct buf value;

    buf_init(&value, MODEL_BYTES);
    diag_encode(&value, &report);
    rpc_reply_get(b, q->msgid, at, &(struct rpc_item){.value = buf_bytes(&value)});
    buf_close(&value);
}

static void model_answer(struct buf *b, const struct rpc_request *q)
{
    struct rpc_at at = {.group = 2, .node = 1, .rev = model.rev2, .term = 3};
    struct rpc_item found = {0};

    switch (q->method) {
    case RPC_CLUSTER_MAP:
        answer_map(b, q, &at);
        break;
    case RPC_CLUSTER_MOVES:
        answer_moves(b, q, &at);
        break;
    case RPC_CLUSTER_STATUS:
        answer_status(b, q, &at);
        break;
    case RPC_CLUSTER_FACTS:
        answer_facts(b, q, &at);
        break;
    case RPC_CLUSTER_DOOR:
        answer_auth(b, q, &at, model.users_rev);
        break;
    case RPC_CLUSTER_NOTE:
    case RPC_CLUSTER_POINT:
        rpc_reply_change(b, q->msgid, &at,
                         &(struct rpc_change){model.epoch, .told = kv_bytes_str("ok")});
        break;
    case RPC_CLUSTER_CLOSE:
    case RPC_CLUSTER_OPEN:
        answer_closed(b, q, &at);
        break;
    case RPC_CLUSTER_MOMENT:
        if (q->options.layout != model.layout) {
            answer_error(b, q, "COMPACTED the layout has changed");
            break;
        }
        found.value = model_token(model.cluster, model.grown != 0);
        rpc_reply_get(b, q->msgid, &at, model.moving != 0 ? NULL : &found);
        break;
    case RPC_CLUSTER_CHECK_ROWS: /* They have passed, and were kept for years. */
        found.value = kv_bytes("\0\0\0\0\0\1\0\0", 8);
        rpc_reply_get(b, q->msgid, &at, &found);
        break;
    case RPC_AUDIT_SEALS:
        found.value = model_copy(buf_bytes(&model.seals));
        rpc_reply_get(b, q->msgid, &at, &found);
        break;
    case RPC_USER_LIST:
        answer_users(b, q, &at);
        break;
    case RPC_USER_SET:
        answer_user_set(b, q, &at);
        break;
    case RPC_KV_WATCH:
        answer_watch(b, q, &at);
        break;
    case RPC_KV_UNWATCH:
        model.watch = model.watch == q->watch ? 0 : model.watch;
        rpc_reply_unwatch(b, q->msgid, &at, true);
        break;
    default:
        answer_keys(b, q, &at);
    }
}

/* ---- directives ---- */

static void model_set(const char *name, uint64_t number)
{
#define MODEL_SET(field)         \
    if (is_word(name, #field)) { \
        model.field = number;    \
        return;                  \
    }
    MODEL_NUMBERS(MODEL_SET)
    KV_UNREACHABLE();
}

/* Writes one byte at an offset, and creates the file if necessary. */
static void file_poke(const char *path, char *rest)
{
    off_t at = (off_t)number_of(word_next(&rest));
    int fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    ssize_t wrote = pwrite(fd, "#", 1, at);

    KV_ASSERT(wrote == 1);
    (void)close(fd);
}

bool model_change(const char *line)
{
    char *rest = model_text(line);
    const char *verb = word_next(&rest);
    const char *first = word_next(&rest);

    if (is_word(verb, "put")) {
        struct kv_bytes value = bytes_of(word_next(&rest));

        (void)item_set(bytes_of(first), &value, number_of(word_next(&rest)));
    } else if (is_word(verb, "del")) {
        (void)item_set(bytes_of(first), NULL, 0);
    } else if (is_word(verb, "user")) {
        user_store(kv_bytes_str(first), row_parse(rest));
    } else if (is_word(verb, "deluser")) {
        user_store(kv_bytes_str(first), kv_bytes_str(""));
    } else if (is_word(verb, "poke")) {
        file_poke(first, rest);
    } else if (is_word(verb, "clock")) {
        fake_clock.date_ms = MODEL_DATE_MS + number_of(first);
    } else if (is_word(verb, "rm") || is_word(verb, "mv")) {
        int rc = verb[0] == 'r' ? remove(first) : rename(first, rest);

        KV_ASSERT(rc == 0);
    } else if (is_word(verb, "set")) {
        model_set(first, number_of(word_next(&rest)));
    } else if (is_word(verb, "pass")) {
        fake_clock.elapsed_ms += number_of(first);
    } else if (is_word(verb, "wipe")) {
        model.items_count = model.users_count = 0;
        model.closed = model.users_rev = 0;
        buf_reset(&model.seals);
    } else {
        return false;
    }
    return true;
}

static void emit_parts(struct buf *out, struct kv_bytes parts)
{
    for (size_t at = 0; at < parts.len; at += 4 + BLOOM_PART_BYTES) {
        KV_ASSERT(at + 4 + BLOOM_PART_BYTES <= parts.len);
        emit(out, " %u%c", kv_get_u32be(parts.data + at), parts.data[at + 4]);
    }
}

static void emit_options(struct buf *out, const struct rpc_options *o)
{
    if (o->level != RPC_LINEARIZABLE) {
        emit(out, " level=%s", rpc_level_name(o->level));
    }
    if (o->token.len > 0) {
        emit(out, " token=%" PRIu64 ",%" PRIu64, token_rev(o->token, 1),
             token_rev(o->token, 2));
    }
    if (o->consistent && o->pos.len > 0) {
        emit(out, " pos=%" PRIu64 ",%" PRIu64, token_rev(o->pos, 1),
             token_rev(o->pos, 2));
    }
    emit(out, "%s%s", o->consistent ? " consistent" : "",
         o->mark_now ? " mark_now" : "");
    EMIT_IF(o->limit != 0, out, " limit=%u", o->limit);
    emit(out, "%s%s%s", o->prefix ? " prefix" : "", o->ttl ? " ttl" : "",
         o->hashes ? " hashes" : "");
    emit(out, "%s", o->long_ttl ? " long_ttl" : "");
    EMIT_IF(o->ttl_ms != 0, out, " ttl_ms=%u", o->ttl_ms);
    EMIT_IF(o->long_ttl_ms != 0, out, " long_ttl_ms=%" PRIu64, o->long_ttl_ms);
    EMIT_IF((o->has & RPC_OPT_BIT(RPC_OPT_if_rev)) != 0, out, " if_rev=%" PRIu64,
            o->if_rev);
    EMIT_IF(o->fence_token != 0, out, " fence=%" PRIu64, o->fence_token);
    EMIT_IF(o->restore != 0, out, " restore=%" PRIx64, o->restore);
    EMIT_IF(o->layout != 0, out, " layout=%" PRIu64, o->layout);
    emit(out, " in %u", o->deadline_ms);
}

static void emit_request(struct buf *out, const struct rpc_request *q)
{
    struct stat st;

    if (q->method == RPC_CLUSTER_POINT && q->token == DIAG_POINT_NONE_MS) {
        emit(out, "> unprotected, every %u\n", q->count);
        return;
    }
    emit(out, "> %s", rpc_method_name(q->method));
    if (q->key.len > 0) {
        emit_value(out, q->key);
    }
    if (q->method == RPC_KV_RANGE) {
        emit_value(out, q->begin);
        emit_value(out, q->end);
    } else if (q->method == RPC_KV_PUT) {
        emit_value(out, q->value);
    } else if (q->method == RPC_USER_SET && q->has_replacement) {
        emit_row(out, q->replacement);
    } else if (q->method == RPC_BF_DUMP) {
        emit(out, " %u", kv_get_u32be(q->value.data));
        emit_value(out, kv_bytes(q->value.data + 4, q->value.len - 4));
    } else if (q->method == RPC_BF_LOAD) {
        emit_parts(out, q->value);
    } else if (q->method == RPC_CLUSTER_NOTE) {
        emit_value(out, q->value);
        emit(out, " %" PRId64, (int64_t)(q->token - MODEL_DATE_MS));
    } else if (q->method == RPC_CLUSTER_POINT) {
        emit(out, " %" PRId64 " %u", (int64_t)(q->token - MODEL_DATE_MS), q->count);
    } else if (q->method == RPC_CLUSTER_CLOSE || q->method == RPC_CLUSTER_OPEN) {
        emit(out, " %" PRIx64, q->token);
    } else if (q->method == RPC_CLUSTER_MOMENT || q->method == RPC_AUDIT_SEALS) {
        emit(out, " %u", q->method == RPC_AUDIT_SEALS ? q->node : q->count);
    }
    emit_options(out, &q->options);
    emit(out, stat("out", &st) == 0 && st.st_size > 0 ? ", behind output\n" : "\n");
}

/* Runs the `on` directives that match this request. Returns the action to take, or ""
 * for a normal reply. */
static const char *hooks_run(const struct rpc_request *q)
{
    uint32_t number = ++model.requests[q->method];
    const char *action = "";

    for (uint32_t i = 0; i < model.hooks_count; i++) {
        const struct model_hook *h = &model.hooks[i];

        if (h->method == q->method && number >= h->first && number <= h->last &&
            !model_change(h->line)) {
            action = h->line;
        }
    }
    return action;
}

void model_says(struct buf *b, const struct rpc_request *q)
{
    const char *action;
    bool is_interrupted;
    size_t mark;

    (void)pthread_mutex_lock(&model_lock);
    is_interrupted = model.is_interrupted && q->method == RPC_CLUSTER_STATUS;
    if (q->method != RPC_CLUSTER_MAP && q->method != RPC_KV_UNWATCH &&
        q->method != RPC_CLUSTER_FACTS && !is_interrupted) {
        emit_request(&model.log, q);
    }
    action = is_interrupted ? "signal" : hooks_run(q);
    model.is_interrupted |= fake_os.is_following && is_word(action, "signal");
    if (!fake_os.is_following &&
        (q->method == RPC_CLUSTER_MAP || q->method == RPC_KV_RANGE)) {
        /* Between these two requests a backup waits for its watch to start. */
        fake_clock.timers =
            q->method == RPC_KV_RANGE || model.hurry != 0 ? TIMERS_SKIP : TIMERS_HOLD;
    }
    if (model.muted == 0 && model.events.len > 0 && !is_word(action, "hold")) {
        buf_append_bytes(b, buf_bytes(&model.events));
        buf_reset(&model.events);
    }
    mark = b->len;
    if (strncmp(action, "error ", 6) == 0) {
        answer_error(b, q, action + 6);
    } else if (is_word(action, "signal") || is_word(action, "silence")) {
        (void)pthread_kill(pthread_self(), is_word(action, "signal") ? SIGINT : 0);
    } else if (is_word(action, "term")) {
        /* NOLINTNEXTLINE(bugprone-bad-signal-to-kill-thread): kvctl handles it. */
        (void)pthread_kill(pthread_self(), SIGTERM);
        model_answer(b, q);
    } else if (is_word(action, "hold")) {
        model_answer(&model.events, q);
    } else {
        model_answer(b, q);
    }
    if (is_word(action, "lose")) {
        buf_rewind(b, mark);
        answer_error(b, q, "UNKNOWN the answer is lost");
    }
    if (b->len == 0) {
        /* A notification that clients ignore. */
        buf_append(b, "\x93\x02\xa3nop\x90", 7);
    }
    (void)pthread_mutex_unlock(&model_lock);
}

void model_second_says(struct buf *b, const struct rpc_request *q)
{
    const struct rpc_at at = {.node = 2, .term = 3};

    (void)pthread_mutex_lock(&model_lock);
    if (q->method == RPC_CLUSTER_DOOR) {
        answer_auth(b, q, &at, model.users_rev - (model.lag > 0));
        model.lag -= model.lag > 0;
    } else {
        answer_status(b, q, &at);
    }
    (void)pthread_mutex_unlock(&model_lock);
}

/* ---- setup ---- */

void model_start(struct fake_server *server)
{
    static const uint32_t leaders[MODEL_GROUPS] = {1, 1};

    (void)pthread_mutex_lock(&model_lock);
    model = (struct model){.level = LEVEL_AGE,
                           .epoch = 6,
                           .page = 1000,
                           .rev1 = 100,
                           .rev2 = 200,
                           .map = fake_server_map(&server, 1, MODEL_GROUPS, 6)};
    model.cluster = model.map->cluster;
    arena_init(&model.ctl.arena, 1024 * 1024, 0);
    buf_init(&model.events, MODEL_BYTES);
    buf_init(&model.seals, MODEL_BYTES);
    buf_init(&model.log, MODEL_BYTES);
    (void)pthread_mutex_unlock(&model_lock);
    fake_server_set_map(server, model.map, leaders);
    fake_server_script(server, (struct fake_step){.action = FAKE_SAYS,
                                                  .says = model_says,
                                                  .times = FAKE_FOREVER});
}

void model_stop(void)
{
    buf_close(&model.events);
    buf_close(&model.seals);
    buf_close(&model.log);
    arena_close(&model.ctl.arena);
    kv_mem_free(model.map);
}
