/* jepsen/format/read.c - reads the rows of a history; see read.h. */
#include "jepsen/format/read_internal.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <unistd.h>

#include "common/base/arena.h"
#include "common/base/err.h"
#include "common/util/parse.h"

enum {
    READ_CHUNK_BYTES = 1 << 16,
};

/* A first :time above a day does not count from the start of the test. */
#define FIRST_TIME_NS_MAX (INT64_C(86400) * 1000000000)

int read_fail(struct reading *r, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    vsnprintf(r->error->text, sizeof r->error->text, format, args);
    va_end(args);
    r->error->line = r->line;
    return KV_EFORMAT;
}

/* ---- fields ---- */

/* Returns a field that is an integer from 0 to `max`, or else 0. Other tests use names
 * such as :term and :group for their own purposes. */
static int64_t number_read(const struct edn_node *row, const char *name, int64_t max)
{
    const struct edn_node *n = edn_get(row, name);

    return n != NULL && n->kind == EDN_INT && n->integer >= 0 && n->integer <= max
               ? n->integer
               : 0;
}

static int64_t time_read(struct reading *r, const struct edn_node *row)
{
    const struct edn_node *n = edn_get(row, "time");
    int64_t before = r->h->count == 0 ? 0 : r->h->ops[r->h->count - 1].time_ns;
    int64_t ns = number_read(row, "time", INT64_MAX);

    if (n == NULL) {
        return before + (r->h->count > 0 && before < INT64_MAX);
    }
    if (r->h->count == 0 && ns > FIRST_TIME_NS_MAX) {
        r->epoch_ns = ns;
    }
    return KV_MAX(ns - r->epoch_ns, before);
}

/* Only kvjepsen writes :at-rev, so the other fields are kvd's if that one is there. */
static void position_read(const struct edn_node *row, struct history_op *op)
{
    if (edn_get(row, "at-rev") != NULL) {
        op->group = (uint32_t)number_read(row, "group", UINT32_MAX);
        op->rev = (uint64_t)number_read(row, "rev", INT64_MAX);
        op->at_rev = (uint64_t)number_read(row, "at-rev", INT64_MAX);
        op->term = (uint64_t)number_read(row, "term", INT64_MAX);
    }
}

static int type_read(struct reading *r, const struct edn_node *n,
                     enum history_type *out)
{
    for (enum history_type t = HISTORY_INVOKE; t <= HISTORY_INFO; t++) {
        if (edn_is(n, history_type_name(t))) {
            *out = t;
            return 0;
        }
    }
    return read_fail(r, ":type must be :invoke, :ok, :fail or :info");
}

static bool has_transactions(const struct reading *r)
{
    return r->workload == HISTORY_APPEND || r->workload == HISTORY_MIXED;
}

/* Returns the operation that :f names in any workload, or HISTORY_FAULT. */
static enum history_f f_find(const struct reading *r, const struct edn_node *row)
{
    const struct edn_node *value = edn_get(row, "value");
    enum history_f f = HISTORY_READ;

    if (has_transactions(r) && value != NULL && value->first != NULL &&
        value->kind == EDN_LIST && value->first->kind == EDN_LIST) {
        return HISTORY_TXN; /* Elle ignores :f. */
    }
    while (f < HISTORY_FAULT && !edn_is(edn_get(row, "f"), history_f_name(f))) {
        f++;
    }
    return f;
}

static bool workload_has(enum history_workload workload, enum history_f f)
{
    static const unsigned fs[] = {
        [HISTORY_REGISTER] =
            1u << HISTORY_READ | 1u << HISTORY_WRITE | 1u << HISTORY_CAS,
        [HISTORY_SET] = 1u << HISTORY_READ | 1u << HISTORY_ADD,
        [HISTORY_COUNTER] = 1u << HISTORY_READ | 1u << HISTORY_ADD,
        [HISTORY_APPEND] = 1u << HISTORY_TXN,
        [HISTORY_UNIQUE] = 1u << HISTORY_GENERATE,
        [HISTORY_BANK] = 1u << HISTORY_READ | 1u << HISTORY_TRANSFER,
        [HISTORY_WATCHES] = 1u << HISTORY_WRITE | 1u << HISTORY_WATCH,
        [HISTORY_LOCKS] = 1u << HISTORY_ACQUIRE | 1u << HISTORY_RELEASE,
        [HISTORY_MIXED] = (1u << HISTORY_FAULT) - 1,
    };

    return (fs[workload] >> f & 1) != 0;
}

/* "n3" or 3. */
static uint32_t node_read(const struct edn_node *row)
{
    const struct edn_node *n = edn_get(row, "node");
    uint32_t sum = 0;

    if (n == NULL || (n->kind == EDN_INT && (n->integer < 0 || n->integer > 9999))) {
        return 0;
    }
    if (n->kind == EDN_INT) {
        return (uint32_t)n->integer;
    }
    if (n->kind != EDN_STRING || n->text.len < 2 || n->text.len > 5) {
        return 0;
    }
    for (size_t i = 1; i < n->text.len; i++) {
        if (n->text.data[i] < '0' || n->text.data[i] > '9') {
            return 0;
        }
        sum = sum * 10 + n->text.data[i] - '0';
    }
    return sum;
}

/* Copies a form's text; of a string's escapes those of one letter are resolved. */
static size_t text_copy(const struct edn_node *n, char *out, size_t cap)
{
    size_t len = 0;

    for (size_t i = 0; i < n->text.len && len + 1 < cap; i++) {
        char c = (char)n->text.data[i];

        if (c == '\\' && n->kind == EDN_STRING && i + 1 < n->text.len) {
            c = (char)n->text.data[++i];
            c = c == 'n' ? '\n' : c == 't' ? '\t' : c == 'r' ? '\r' : c;
        }
        out[len++] = c == '\0' ? ' ' : c;
    }
    out[len] = '\0';
    return len;
}

/* ---- processes ---- */

/* Rows without one are those of a client that is new after each completion. */
static const struct edn_node *process_of(const struct edn_node *row)
{
    static const struct edn_node anonymous = {.kind = EDN_NIL};
    const struct edn_node *process = edn_get(row, "process");

    return process != NULL ? process : &anonymous;
}

/* Returns the number that a :process has in the history, or NULL without memory.
 * It is PAIRS_NONE - 1 until process_assign() sets it. */
static uint64_t *process_find(struct reading *r, const struct edn_node *process)
{
    return pairs_at(&r->processes, names_hash(process, 1), names_hash(process, 2),
                    PAIRS_NONE - 1);
}

/* A process keeps its own number if that is valid and unused. */
static int process_assign(struct reading *r, const struct edn_node *process,
                          uint64_t *out_number)
{
    uint64_t number =
        process->kind == EDN_INT ? (uint64_t)process->integer : PAIRS_NONE;

    while (number >= HISTORY_PROCESSES_MAX ||
           pairs_find(&r->numbers_taken, number, 0) != PAIRS_NONE) {
        if (r->number_next == HISTORY_PROCESSES_MAX) {
            return read_fail(r, "the history has too many processes");
        }
        number = r->number_next++;
    }
    *out_number = number;
    return pairs_put(&r->numbers_taken, number, 0, 0);
}

/* Returns the invocation that a process has not completed, or NULL. */
static const struct history_op *open_find(const struct history *h, uint64_t process)
{
    uint64_t row = process < h->open_cap ? h->open[process] : HISTORY_NO_MATE;

    return row < h->count ? &h->ops[row] : NULL;
}

/* ---- rows ---- */

static int row_append(struct reading *r, const struct history_op *op,
                      enum history_kind kind)
{
    int rc = r->count > HISTORY_INTS_MAX
                 ? read_fail(r, "the value is too long")
                 : history_append(r->h, op, kind, r->ints, (uint32_t)r->count);

    if (rc == KV_EINVAL) {
        return read_fail(r, "this row is inconsistent with the previous row of its "
                            "process; each :invoke needs a completion with the same :f "
                            "and key before the next");
    }
    if (rc == 0) {
        buf_append(&r->source->lines, &r->line, sizeof r->line);
    }
    return rc == 0 && r->source->lines.error != 0 ? KV_ENOMEM : rc;
}

static int nemesis_read(struct reading *r, const struct edn_node *row,
                        struct history_op *op)
{
    const struct edn_node *f = edn_get(row, "f");
    const struct edn_node *value = edn_get(row, "value");
    size_t len =
        text_copy(f != NULL ? f : &(struct edn_node){0}, r->text, sizeof r->text / 2);

    if (value != NULL && value->kind != EDN_NIL) {
        r->text[len++] = ' ';
        (void)text_copy(value, r->text + len, sizeof r->text - len);
    }
    op->process = HISTORY_NEMESIS;
    op->type = HISTORY_INFO;
    op->f = HISTORY_FAULT;
    op->text = r->text;
    r->count = 0;
    return row_append(r, op, HISTORY_TEXT);
}

/* [:at group rev] or [:retry group rev], of the row that was just added. */
static int mark_read(struct reading *r, const struct edn_node *n)
{
    const struct edn_node *id = n->first == NULL ? NULL : n->first->next;
    const struct edn_node *rev = id == NULL ? NULL : id->next;

    for (enum history_mark_kind k = 0; rev != NULL && k < HISTORY_MARK_KINDS; k++) {
        if (n->kind == EDN_LIST && n->count == 3 &&
            edn_is(n->first, history_mark_name(k)) && id->kind == EDN_INT &&
            id->integer >= 0 && id->integer <= UINT32_MAX && rev->kind == EDN_INT &&
            rev->integer >= 0) {
            struct history_mark m = {k, (uint32_t)id->integer, (uint64_t)rev->integer};

            return history_mark_add(r->h, m);
        }
    }
    return read_fail(r, ":marks entries must be [:at group rev] or [:retry group rev]");
}

static int marks_read(struct reading *r, const struct edn_node *marks)
{
    int rc = marks->kind == EDN_LIST ? 0 : read_fail(r, ":marks is not a list");

    for (const struct edn_node *n = marks->first; n != NULL && rc == 0; n = n->next) {
        rc = mark_read(r, n);
    }
    return rc;
}

static void row_skip(struct reading *r)
{
    if (r->source->skipped++ == 0) {
        r->source->skipped_line = r->line;
    }
}

/* `number` is that of process_find(). */
static int client_read(struct reading *r, const struct edn_node *row,
                       struct history_op *op, uint64_t *number)
{
    const struct history_op *open = open_find(r->h, *number);
    const struct edn_node *error = edn_get(row, "error");
    const struct edn_node *marks = edn_get(row, "marks");
    const struct edn_node *steps = edn_get(row, "steps");
    bool is_implied =
        open == NULL && op->type != HISTORY_INVOKE && op->f == HISTORY_TXN;
    enum history_kind kind = HISTORY_NIL;
    int rc = 0;

    if (open == NULL && op->type == HISTORY_INFO && !is_implied) {
        row_skip(r); /* A remark of the test, not a completion. */
        return 0;
    }
    if (*number >= HISTORY_PROCESSES_MAX) {
        rc = process_assign(r, process_of(row), number);
    }
    op->process = (int32_t)(rc == 0 ? *number : 0);
    op->key = open == NULL ? 0 : open->key;
    if (steps != NULL) {
        op->key = (uint32_t)number_read(row, "key", UINT32_MAX);
    }
    rc = rc != 0
             ? rc
             : read_value(r, op, steps != NULL ? steps : edn_get(row, "value"), &kind);
    if (rc == 0 && is_implied && kind != HISTORY_NIL) {
        rc = row_append(r,
                        &(struct history_op){.time_ns = op->time_ns,
                                             .process = op->process,
                                             .f = op->f,
                                             .text = HISTORY_IMPLIED},
                        kind);
    }
    if (error != NULL && error->kind != EDN_NIL) {
        (void)text_copy(error, r->text, sizeof r->text);
        op->text = r->text;
    }
    position_read(row, op);
    rc = rc != 0 ? rc : row_append(r, op, kind);
    if (op->type == HISTORY_INFO ||
        (op->type != HISTORY_INVOKE && edn_get(row, "process") == NULL)) {
        *number = PAIRS_NONE - 1; /* If it continues, then as a new process. */
    }
    return rc != 0 || marks == NULL ? rc : marks_read(r, marks);
}

static int row_read(struct reading *r, const struct edn_node *row)
{
    const struct edn_node *process = process_of(row);
    struct history_op op = {0};
    uint64_t *number;

    if (row->kind != EDN_MAP ||
        (process->kind == EDN_NIL && edn_get(row, "type") == NULL)) {
        return read_fail(r, "a row is not a map with :process, :type, :f and :value");
    }
    if (edn_get(row, "steps") != NULL && r->numbers_taken.count == 0) {
        r->workload = HISTORY_MIXED; /* Only kvjepsen writes this field. */
        r->source->has_steps = true;
    }
    op.time_ns = time_read(r, row);
    op.node = node_read(row);
    op.f = f_find(r, row);
    if (edn_is(process, "nemesis") ||
        (op.f == HISTORY_FAULT && process->kind != EDN_NIL &&
         (process->kind != EDN_INT || process->integer < 0))) {
        return nemesis_read(r, row, &op);
    }
    if (type_read(r, edn_get(row, "type"), &op.type) != 0) {
        return KV_EFORMAT;
    }
    /* As in Jepsen, only the checkers of registers and transactions need every
     * operation. An operation of another workload shows that --workload is wrong. */
    if (op.f == HISTORY_FAULT && r->workload != HISTORY_REGISTER &&
        !has_transactions(r)) {
        row_skip(r);
        return 0;
    }
    if (!workload_has(r->workload, op.f)) {
        return read_fail(r, ":f is not an operation of the workload %s; %s",
                         history_workload_name(r->workload),
                         op.f == HISTORY_TXN
                             ? "give --workload list-append or rw-register"
                             : "check --workload");
    }
    number = process_find(r, process);
    return number == NULL ? KV_ENOMEM : client_read(r, row, &op, number);
}

/* ---- files ---- */

static void source_init(struct read_source *source)
{
    *source = (struct read_source){0};
    names_init(&source->names);
    buf_init(&source->lines, SIZE_MAX / 2);
}

void read_source_close(struct read_source *source)
{
    names_close(&source->names);
    buf_close(&source->lines);
}

uint64_t read_source_line(const struct read_source *source, uint64_t row)
{
    uint64_t line;

    KV_ASSERT(row < source->lines.len / sizeof line);
    memcpy(&line, source->lines.data + row * sizeof line, sizeof line);
    return line;
}

static int rows_read(struct kv_bytes input, struct reading *r)
{
    struct edn_reader edn;
    struct arena arena;
    int rc = 0;

    pairs_init(&r->processes);
    pairs_init(&r->numbers_taken);
    edn_init(&edn, input);
    arena_init(&arena, 1 << 16, READ_FORM_BYTES_MAX);
    while (rc == 0) {
        struct edn_node *row = NULL;

        arena_reset(&arena);
        rc = edn_next(&edn, &arena, &row);
        r->line = edn.line;
        if (rc == 0) {
            rc = row_read(r, row);
        } else if (rc == KV_EFORMAT) {
            rc = read_fail(r, "%s", edn.why);
        }
    }
    if (rc == KV_ENOMEM) {
        (void)read_fail(r, "out of memory");
    }
    kv_mem_free(r->ints);
    pairs_close(&r->processes);
    pairs_close(&r->numbers_taken);
    arena_close(&arena);
    return rc == KV_ENOTFOUND ? 0 : rc;
}

int read_history(struct kv_bytes input, enum history_workload workload,
                 struct history *h, struct read_error *out_error)
{
    struct read_source source;
    struct reading r = {
        .workload = workload, .h = h, .source = &source, .error = out_error};
    int rc;

    *out_error = (struct read_error){0};
    history_init(h);
    source_init(&source);
    rc = rows_read(input, &r);
    read_source_close(&source);
    return rc;
}

/* Appends the file to `out`. Returns NULL, or the reason of a failure. */
static const char *file_load(const char *path, struct buf *out)
{
    int fd =
        strcmp(path, "-") == 0 ? dup(STDIN_FILENO) : open(path, O_RDONLY | O_CLOEXEC);
    uint8_t chunk[READ_CHUNK_BYTES];
    const char *why = NULL;
    ssize_t got = 1;

    if (fd < 0) {
        return strerror(errno);
    }
    while (got > 0 && why == NULL) {
        got = read(fd, chunk, sizeof chunk);
        if (got < 0) {
            why = strerror(errno);
            break;
        }
        buf_append(out, chunk, (size_t)got);
        if (out->error != 0) {
            why = "out of memory";
        } else if (parse_has_utf16_mark(buf_bytes(out))) {
            why = parse_text_fault(buf_bytes(out));
        } else if (memchr(chunk, '\0', (size_t)got) != NULL) {
            why = "not UTF-8 text; decompress it, or use the test's history.edn";
        }
    }
    close(fd);
    return why;
}

int read_history_file(const char *path, enum history_workload workload,
                      struct history *h, struct read_source *source,
                      struct read_error *out_error)
{
    struct reading r = {
        .workload = workload, .h = h, .source = source, .error = out_error};
    struct buf file, text;
    const char *why;
    int rc = KV_EIO;

    *out_error = (struct read_error){0};
    history_init(h);
    source_init(source);
    buf_init(&file, SIZE_MAX / 2);
    buf_init(&text, SIZE_MAX / 2);
    why = file_load(path, &file);
    if (why == NULL && (!parse_decode(buf_bytes(&file), &text) || text.error != 0)) {
        why = "out of memory"; /* file_load() has refused what is not text. */
    }
    buf_close(&file);
    if (why == NULL) {
        rc = rows_read(buf_bytes(&text), &r);
    } else {
        snprintf(out_error->text, sizeof out_error->text, "%s", why);
    }
    buf_close(&text);
    return rc;
}
