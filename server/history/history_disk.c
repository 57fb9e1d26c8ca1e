/* server/history/history_disk.c - the index, budget and cache of the history files. */
#include "server/history/history_disk.h"

#include "common/base/err.h"
#include "common/base/step_size.h"
#include "server/node.h"

enum {
    FILES_MAX = 256, /* Each start begins a file. */
    FILE_PART = 16,  /* A file takes this part of the bytes and of the blocks. */
    BLOCKS_MAX = 128 * 1024, /* Bounds the index and the time to build it. */
    QUOTA_PART = 4,          /* History takes at most this part of the quota, */
    FREE_PART = 8,           /* and this part of the free space */
    FREE_BYTES_MIN = 128 * 1024 * 1024, /* above this amount. */
    QUEUE_PART = 4, /* Of the memory budget, for unwritten blocks. */
    CACHE_BLOCKS_MAX = 16,
    CACHE_BYTES_MAX = 8 * 1024 * 1024, /* Or one block. */
    CACHE_IDLE_MS = 1000,
    PAUSE_MS = 10 * 1000, /* After a failed write. */
    SCAN_BYTES = 4096,    /* Read at a time while the index is built. */
};

/* The history of one group. */
struct chain {
    struct history_block *blocks; /* Ascending and contiguous, up to open.begin. */
    uint32_t count, cap;
    struct history_block open;      /* Empty if it ends where it begins. */
    struct history_encoder encoder; /* Of `open`. */
};

struct history_file {
    uint64_t number;
    uint64_t bytes;
    uint32_t blocks;
};

struct history_disk {
    struct node *node;
    struct history_disk_stats stats;
    uint32_t blocks; /* In all files. */
    /* Files [first_file, end_file), by number modulo FILES_MAX. */
    struct history_file files[FILES_MAX];
    uint64_t first_file, end_file;
    bool is_appending; /* To the last file. Never to one from before the start. */
    bool is_failing;   /* The last write failed. */
    uint64_t pause_ms; /* Until then the budget is 0. */
    struct history_job *writes, *writes_tail; /* Submitted, oldest first. */
    size_t writes_bytes;
    struct history_job *reading;
    struct history_job *cache; /* Finished reads, newest first. */
    uint64_t cache_used_ms;
    struct chain chains[KV_GROUPS_MAX];
};

/* ---- chains ---- */

/* Removes the blocks after `at`, or all blocks if none ends there. */
static void chain_end_at(struct chain *c, struct history_point at)
{
    while (c->count > 0 && c->blocks[c->count - 1].end.rev > at.rev) {
        c->count--;
    }
    if (c->count > 0 && (c->blocks[c->count - 1].end.rev != at.rev ||
                         c->blocks[c->count - 1].end.hash != at.hash)) {
        c->count = 0;
    }
}

static void chain_push(struct chain *c, const struct history_block *b)
{
    chain_end_at(c, b->begin);
    if (c->count == c->cap) {
        uint32_t cap = KV_MAX(2 * c->cap, 16u);
        struct history_block *blocks = kv_mem_realloc(c->blocks, cap * sizeof *blocks);

        if (blocks == NULL) {
            c->count = 0;
            return;
        }
        c->blocks = blocks;
        c->cap = cap;
    }
    c->blocks[c->count++] = *b;
}

/* Removes the blocks in deleted files. */
static void chain_trim(struct chain *c, uint64_t first_file)
{
    uint32_t gone = 0;

    while (gone < c->count && c->blocks[gone].at.file < first_file) {
        gone++;
    }
    c->count -= gone;
    if (c->count == 0) {
        kv_mem_free(c->blocks);
        c->blocks = NULL;
        c->cap = 0;
    } else if (gone > 0) {
        memmove(c->blocks, c->blocks + gone, c->count * sizeof *c->blocks);
    }
}

/* Discards the open block and begins an empty one. */
static void chain_begin_at(struct chain *c, group_id group, struct history_point at)
{
    c->open = (struct history_block){.group = group, .begin = at, .end = at};
    history_encoder_close(&c->encoder);
}

/* Returns the index of the first block that ends after `rev`, or the count. */
static uint32_t chain_search(const struct chain *c, uint64_t rev)
{
    uint32_t low = 0;
    uint32_t high = c->count;

    while (low < high) {
        uint32_t middle = low + (high - low) / 2;

        if (c->blocks[middle].end.rev <= rev) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

/* The open block follows the written ones. */
static const struct history_block *chain_block(const struct chain *c, uint32_t index)
{
    return index < c->count ? &c->blocks[index] : &c->open;
}

/* ---- files ---- */

static struct history_file *file_of(struct history_disk *d, uint64_t number)
{
    return &d->files[number % FILES_MAX];
}

/* Forgets the oldest files until a block of `bytes` fits into every limit. Returns the
 * first file to keep, or 0 if there is nothing to delete. */
static uint64_t files_evict(struct history_disk *d, uint64_t bytes)
{
    uint64_t first_file = d->first_file;

    while (d->first_file < d->end_file &&
           (d->stats.bytes + bytes > d->stats.bytes_max || d->blocks >= BLOCKS_MAX ||
            d->end_file - d->first_file >= FILES_MAX)) {
        const struct history_file *f = file_of(d, d->first_file++);

        d->stats.bytes -= f->bytes;
        d->blocks -= f->blocks;
    }
    if (d->first_file == first_file) {
        return 0;
    }
    d->is_appending = d->is_appending && d->first_file < d->end_file;
    for (group_id id = 0; id < KV_GROUPS_MAX; id++) {
        chain_trim(&d->chains[id], d->first_file);
    }
    return d->first_file;
}

/* Assigns the place of a new block. */
static struct store_offset files_append(struct history_disk *d, uint64_t bytes)
{
    struct history_file *f = file_of(d, d->end_file - 1);

    if (!d->is_appending || f->bytes >= d->stats.bytes_max / FILE_PART ||
        f->blocks >= BLOCKS_MAX / FILE_PART) {
        f = file_of(d, d->end_file);
        *f = (struct history_file){.number = d->end_file++};
        d->is_appending = true;
    }
    f->bytes += bytes;
    f->blocks++;
    d->blocks++;
    d->stats.bytes += bytes;
    d->stats.added_bytes += bytes;
    return (struct store_offset){f->number, f->bytes - bytes};
}

static uint64_t budget_bytes(const struct history_disk *d)
{
    const struct node *n = d->node;
    uint64_t bytes = n->config.history_disk_bytes;
    struct store_stats store = {0};

    n->store->ops->stats(n->store, &store);
    if (store.log_full || store.state_full || n->now_ms < d->pause_ms) {
        return 0;
    }
    if (store.state_bytes_max != 0) {
        bytes = KV_MIN(bytes, store.state_bytes_max / QUOTA_PART);
    }
    if (store.state_room_bytes != 0) {
        uint64_t free_bytes = store.state_room_bytes + d->stats.bytes;

        free_bytes -= KV_MIN(free_bytes, (uint64_t)FREE_BYTES_MIN);
        bytes = KV_MIN(bytes, free_bytes / FREE_PART);
    }
    return bytes;
}

/* ---- jobs ---- */

static void jobs_free(struct history_job *j)
{
    while (j != NULL) {
        struct history_job *next = j->next;

        buf_close(&j->data);
        kv_mem_free(j);
        j = next;
    }
}

static void write_submit(struct history_disk *d, struct history_job *j)
{
    j->job.kind = DISK_HISTORY;
    if (d->writes == NULL) {
        d->writes = j;
    } else {
        d->writes_tail->next = j;
    }
    d->writes_tail = j;
    d->writes_bytes += sizeof *j + j->data.cap;
    disk_submit(d->node->disk, &j->job);
}

static void budget_apply(struct history_disk *d)
{
    struct history_job *j;

    d->stats.bytes_max = budget_bytes(d);
    if (d->stats.bytes <= d->stats.bytes_max) {
        return;
    }
    j = kv_mem_zalloc(sizeof *j);
    if (j != NULL) {
        buf_init(&j->data, HISTORY_BLOCK_BYTES_MAX);
        j->first_file = files_evict(d, 0);
        write_submit(d, j);
    }
}

static void write_done(struct history_disk *d, struct history_job *j)
{
    KV_ASSERT(j == d->writes);
    d->writes = j->next;
    d->writes_bytes -= sizeof *j + j->data.cap;
    j->next = NULL;
    if (j->result != 0 && !d->is_failing) {
        node_log(d->node, LOG_WARN, "watch_history=dropped error=\"%s\" retry_ms=%d",
                 kv_err_text(j->result), PAUSE_MS);
    }
    if (j->data.len > 0) { /* A job without data has only deleted files. */
        d->is_failing = j->result != 0;
    }
    if (j->result != 0) {
        d->pause_ms = d->node->now_ms + PAUSE_MS;
        budget_apply(d);
    }
    jobs_free(j);
}

static bool is_same_place(const struct history_block *a, const struct history_block *b)
{
    return a->at.file == b->at.file && a->at.offset == b->at.offset;
}

/* A block that cannot be read becomes a gap, unless it was evicted meanwhile. */
static void read_failed(struct history_disk *d, struct history_job *j)
{
    struct chain *c = &d->chains[j->block.group];
    uint32_t index = chain_search(c, j->block.begin.rev);

    if (index < c->count && is_same_place(&c->blocks[index], &j->block)) {
        c->blocks[index].is_gap = true;
        node_log(d->node, LOG_WARN,
                 "group=%u watch_history=unreadable rev=%llu error=\"%s\"",
                 j->block.group, (unsigned long long)j->block.begin.rev,
                 kv_err_text(j->result));
    }
    jobs_free(j);
}

static void cache_add(struct history_disk *d, struct history_job *j)
{
    size_t bytes = j->data.cap;

    j->next = d->cache;
    d->cache = j;
    d->cache_used_ms = d->node->now_ms;
    for (uint32_t count = 1; j->next != NULL && count < step_size(CACHE_BLOCKS_MAX) &&
                             bytes + j->next->data.cap <= CACHE_BYTES_MAX;
         count++) {
        j = j->next;
        bytes += j->data.cap;
    }
    jobs_free(j->next);
    j->next = NULL;
}

void history_disk_on_job(struct history_disk *d, struct disk_job *job)
{
    struct history_job *j = (struct history_job *)job;

    if (j != d->reading) {
        write_done(d, j);
        return;
    }
    d->reading = NULL;
    if (j->result != 0) {
        read_failed(d, j);
    } else {
        cache_add(d, j);
    }
}

void history_disk_tick(struct history_disk *d)
{
    if (d == NULL) {
        return;
    }
    budget_apply(d);
    if (d->node->now_ms >= d->cache_used_ms + CACHE_IDLE_MS) {
        jobs_free(d->cache);
        d->cache = NULL;
    }
}

/* ---- start and end ---- */

static void file_found(void *ctx, uint64_t number, uint64_t bytes)
{
    struct history_disk *d = ctx;

    if (number > file_of(d, number)->number) {
        *file_of(d, number) = (struct history_file){.number = number, .bytes = bytes};
        d->end_file = KV_MAX(d->end_file, number + 1);
    }
}

/* Adds the file's blocks to the index, up to the first torn or damaged header. */
static void file_scan(struct history_disk *d, struct history_file *f)
{
    struct store *s = d->node->store;
    struct store_offset at = {f->number, 0};
    uint64_t begin = 0, end = 0; /* The part of the file that is in `window`. */
    uint8_t window[SCAN_BYTES];
    struct history_block b;

    while (at.offset < f->bytes && f->blocks < BLOCKS_MAX / FILE_PART) {
        if (at.offset + HISTORY_BLOCK_HEADER_BYTES > end) {
            begin = at.offset;
            end = KV_MIN(begin + sizeof window, f->bytes);
            if (s->ops->history_read(s, at, window, (size_t)(end - begin)) != 0) {
                return;
            }
        }
        if (!history_block_decode(
                kv_bytes(window + (at.offset - begin), (size_t)(end - at.offset)),
                &b) ||
            at.offset + history_block_header_bytes(&b) + b.bytes > f->bytes) {
            return;
        }
        b.at = at;
        chain_push(&d->chains[b.group], &b);
        f->blocks++;
        at.offset += history_block_header_bytes(&b) + b.bytes;
    }
}

int history_disk_new(struct node *n, struct history_disk **out)
{
    struct store *s = n->store;
    struct history_disk *d;

    if (n->config.history_disk_bytes == 0) {
        s->ops->history_trim(s, UINT64_MAX);
        *out = NULL;
        return 0;
    }
    d = kv_mem_zalloc(sizeof *d);
    if (d == NULL) {
        return KV_ENOMEM;
    }
    d->node = n;
    d->end_file = 1;
    for (group_id id = 0; id < KV_GROUPS_MAX; id++) {
        history_encoder_init(&d->chains[id].encoder);
    }
    s->ops->history_list(s, file_found, d);
    d->first_file = d->end_file > FILES_MAX ? d->end_file - FILES_MAX : 1;
    for (uint64_t number = d->first_file; number < d->end_file; number++) {
        struct history_file *f = file_of(d, number);

        if (f->number != number) {
            *f = (struct history_file){.number = number};
        }
        file_scan(d, f);
        d->stats.bytes += f->bytes;
        d->blocks += f->blocks;
    }
    d->stats.bytes_max = budget_bytes(d);
    (void)files_evict(d, 0);
    s->ops->history_trim(s, d->first_file);
    *out = d;
    return 0;
}

void history_disk_free(struct history_disk *d)
{
    if (d == NULL) {
        return;
    }
    for (group_id id = 0; id < KV_GROUPS_MAX; id++) {
        kv_mem_free(d->chains[id].blocks);
        history_encoder_close(&d->chains[id].encoder);
    }
    jobs_free(d->writes);
    jobs_free(d->reading);
    jobs_free(d->cache);
    kv_mem_free(d);
}

/* ---- writing ---- */

static void open_block_lose(struct chain *c)
{
    c->open.is_gap = true;
    history_encoder_close(&c->encoder);
}

static bool is_queue_full(const struct history_disk *d)
{
    return d->writes_bytes >= d->node->config.memory_bytes_max / QUEUE_PART;
}

static void open_block_write(struct history_disk *d, struct chain *c)
{
    struct history_job *j = NULL;

    if (c->open.end.rev <= c->open.begin.rev) {
        return;
    }
    if (c->encoder.data.len + c->encoder.references.len > d->stats.bytes_max ||
        is_queue_full(d)) {
        open_block_lose(c);
    }
    if (d->stats.bytes_max >= HISTORY_BLOCK_HEADER_BYTES &&
        history_encoder_finish(&c->encoder) == 0) {
        j = kv_mem_zalloc(sizeof *j);
    }
    if (j == NULL) {
        /* Not even a gap can be written, so the older blocks no longer lead here. */
        c->count = 0;
    } else {
        j->data = c->encoder.data;
        buf_init(&c->encoder.data, HISTORY_BLOCK_BYTES_MAX);
        j->first_file = files_evict(d, j->data.len);
        j->block = c->open;
        j->block.has_references = c->encoder.references.len > 0;
        j->block.bytes = (uint32_t)(j->data.len - HISTORY_BLOCK_HEADER_BYTES);
        j->block.at = files_append(d, j->data.len);
        chain_push(c, &j->block);
        write_submit(d, j);
    }
    chain_begin_at(c, c->open.group, c->open.end);
}

/* The meta group has no keys of clients. */
static struct chain *chain_of(struct history_disk *d, group_id group)
{
    return d == NULL || group == NODE_META_GROUP ? NULL : &d->chains[group];
}

void history_disk_open(struct history_disk *d, group_id group, struct history_point at)
{
    struct chain *c = chain_of(d, group);

    if (c != NULL) {
        chain_end_at(c, at);
        chain_begin_at(c, group, at);
    }
}

void history_disk_reset(struct history_disk *d, group_id group, struct history_point at)
{
    struct chain *c = chain_of(d, group);

    if (c != NULL) {
        c->count = 0;
        chain_begin_at(c, group, at);
    }
}

void history_disk_add(struct history_disk *d, group_id group, struct history_point at,
                      const struct history *h)
{
    struct chain *c = chain_of(d, group);

    if (c == NULL || d->stats.bytes_max == 0) {
        history_disk_reset(d, group, at);
        return;
    }
    c->open.end = at;
    c->open.prev_floor = h->prev_floor;
    if (!c->open.is_gap && history_encoder_add(&c->encoder, h) != 0) {
        open_block_lose(c);
    }
    if (!c->open.is_gap && !history_encoder_is_full(&c->encoder, h->chunk_bytes) &&
        c->encoder.base_bytes <= d->stats.bytes_max / FILE_PART) {
        return;
    }
    if (is_queue_full(d)) {
        open_block_lose(c); /* The gap grows until the disk has caught up. */
    } else {
        open_block_write(d, c);
        history_encoder_reserve(&c->encoder, h->chunk_bytes);
    }
}

void history_disk_cut(struct history_disk *d, group_id group, struct history_point at)
{
    struct chain *c = chain_of(d, group);

    if (c != NULL) {
        c->open.end = at;
        open_block_write(d, c);
    }
}

void history_disk_skip(struct history_disk *d, group_id group, struct history_point at)
{
    struct chain *c = chain_of(d, group);

    if (c != NULL) {
        open_block_lose(c);
        history_disk_cut(d, group, at);
    }
}

/* ---- reading ---- */

static int block_check(const struct history_block *b, uint64_t after, bool wants_prev)
{
    if (after < b->begin.rev || after >= b->end.rev) {
        return KV_EOVERFLOW;
    }
    if (b->is_gap || (wants_prev && after < b->prev_floor)) {
        return KV_ECOMPACTED;
    }
    return 0;
}

int history_disk_find(const struct history_disk *d, struct history_query q)
{
    const struct chain *c;

    if (d == NULL) {
        return KV_EOVERFLOW;
    }
    c = &d->chains[q.group];
    return block_check(chain_block(c, chain_search(c, q.after)), q.after, q.wants_prev);
}

uint64_t history_disk_floor(const struct history_disk *d, struct history_query q)
{
    const struct chain *c;

    if (d == NULL || q.after == 0) {
        return q.after;
    }
    c = &d->chains[q.group];
    for (uint32_t end = chain_search(c, q.after - 1) + 1; end > 0; end--) {
        const struct history_block *b = chain_block(c, end - 1);

        if (block_check(b, q.after - 1, q.wants_prev) != 0) {
            break;
        }
        q.after = b->begin.rev;
        if (q.wants_prev) {
            q.after = KV_MAX(q.after, b->prev_floor);
        }
    }
    return q.after;
}

uint64_t history_disk_floor_ms(const struct history_disk *d, group_id group,
                               uint64_t floor)
{
    const struct chain *c = &d->chains[group];

    return chain_block(c, chain_search(c, floor))->begin.time_ms;
}

uint64_t history_disk_end_ms(const struct history_disk *d, group_id group)
{
    const struct chain *c = d != NULL ? &d->chains[group] : NULL;

    if (c == NULL || c->count == 0 || c->blocks[c->count - 1].is_gap) {
        return 0;
    }
    return c->blocks[c->count - 1].end.time_ms;
}

/* Writes finish in the order of their places. */
static bool is_written(const struct history_disk *d, const struct history_block *b)
{
    const struct history_job *j = d->writes;

    while (j != NULL && j->data.len == 0) {
        j = j->next;
    }
    return j == NULL || b->at.file < j->block.at.file ||
           (b->at.file == j->block.at.file && b->at.offset < j->block.at.offset);
}

static int read_submit(struct history_disk *d, const struct history_block *b)
{
    struct history_job *j = kv_mem_zalloc(sizeof *j);

    if (j == NULL) {
        return KV_EOVERFLOW;
    }
    buf_init(&j->data, HISTORY_BLOCK_HEADER_BYTES + b->bytes);
    if (buf_reserve(&j->data, HISTORY_BLOCK_HEADER_BYTES + b->bytes) == NULL) {
        jobs_free(j);
        return KV_EOVERFLOW;
    }
    j->job.kind = DISK_HISTORY_READ;
    j->block = *b;
    d->reading = j;
    disk_submit(d->node->disk, &j->job);
    return KV_EAGAIN;
}

int history_disk_read(struct history_disk *d, struct history_query q,
                      struct history_span *out)
{
    const struct history_block *b;
    struct chain *c;
    int rc = history_disk_find(d, q);

    if (rc != 0) {
        return rc;
    }
    c = &d->chains[q.group];
    if (q.after >= c->open.begin.rev) {
        /* Only written blocks are read. This one may become a gap instead. */
        open_block_write(d, c);
        rc = history_disk_find(d, q);
        return rc != 0 ? rc : KV_EAGAIN;
    }
    b = &c->blocks[chain_search(c, q.after)];
    if (b->bytes == 0) {
        *out = (struct history_span){.end_rev = b->end.rev};
        return 0;
    }
    for (const struct history_job *j = d->cache; j != NULL; j = j->next) {
        if (is_same_place(&j->block, b)) {
            d->cache_used_ms = d->node->now_ms;
            *out = (struct history_span){history_job_batches(j), b->end.rev};
            return 0;
        }
    }
    if (d->reading != NULL || !is_written(d, b)) {
        return KV_EAGAIN;
    }
    return read_submit(d, b);
}

struct history_disk_stats history_disk_stats(const struct history_disk *d)
{
    return d == NULL ? (struct history_disk_stats){0} : d->stats;
}

/* ---- memory ---- */

static void jobs_memory_add(const struct history_job *j, struct memory_usage *u)
{
    for (; j != NULL; j = j->next) {
        memory_add(u, MEMORY_HISTORY, j);
        memory_add_buf(u, MEMORY_HISTORY, &j->data);
    }
}

void history_disk_memory_add(const struct history_disk *d, struct memory_usage *u)
{
    if (d == NULL) {
        return;
    }
    memory_add(u, MEMORY_HISTORY, d);
    for (const struct chain *c = d->chains; c < d->chains + KV_GROUPS_MAX; c++) {
        memory_add(u, MEMORY_HISTORY, c->blocks);
        memory_add_buf(u, MEMORY_HISTORY, &c->encoder.data);
        memory_add_buf(u, MEMORY_HISTORY, &c->encoder.references);
        memory_add_buf(u, MEMORY_HISTORY, &c->encoder.bases);
    }
    /* The block that is being read is left out, because a disk thread changes it. */
    jobs_memory_add(d->writes, u);
    jobs_memory_add(d->cache, u);
}
