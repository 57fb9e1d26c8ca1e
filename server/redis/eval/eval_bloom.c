/* server/redis/eval/eval_bloom.c - scalable split-block Bloom filters.
 *
 * An item's hash selects one row (block) of a layer. The row has k sections, and the
 * item has one bit in each. An add therefore changes one row regardless of the filter's
 * size, and a lookup reads one row per layer. A missing row is all zeroes. A full layer
 * is followed by a larger one with half its false positive rate. The first layer has
 * half the requested rate, so the total stays below that rate.
 *
 *   the key's value    the header of object.h, id, f64 rate, u32 expansion (0: none),
 *                      and per layer u64 capacity, u64 items, u32 rows, u8 k
 *   ROW_BLOOM 'o' id   owner row: the filter's key; empty during deletion of the rows
 *   ROW_BLOOM 'r' id, u8 layer, u32be number      4 KiB of bits
 *
 * The id, u64be revision and u16 count, is unique in the group. The key expires or is
 * overwritten like any other key, and its rows are deleted later (group_bloom.c).
 *
 * Ids of different groups can be equal, so a move of slots imports the rows under the
 * keys 'O' u16be slot, id and 'R' u16be slot, id, layer, number. A filter uses these
 * keys if it has an 'O' row. An id is unique within its slot, because a slot's
 * revisions only grow. The `get` callback hides the owner row of a filter whose slot
 * the group does not own, and the other rows are reached only through the owner row.
 *
 * Source: Putze, Sanders, Singler: Cache-, Hash- and Space-Efficient Bloom Filters;
 * Almeida et al.: Scalable Bloom Filters. */
#include <math.h>

#include "common/base/hash.h"
#include "common/base/step_size.h"
#include "rpc/slot.h"
#include "server/apply/fields.h"
#include "server/redis/eval/eval_internal.h"

enum {
    BLOOM_ROW_BYTES = 4096,
    BLOOM_ROW_BITS = 8 * BLOOM_ROW_BYTES,
    BLOOM_ROWS_MAX = 65536, /* Per layer. */
    BLOOM_LAYERS_MAX = 32,
    BLOOM_EXPANSION_MAX = 32768,
    BLOOM_ID_BYTES = 10,
    BLOOM_HEADER_BYTES = OBJECT_HEADER_BYTES + BLOOM_ID_BYTES + 8 + 4,
    BLOOM_LAYER_BYTES = 8 + 8 + 4 + 1,
    BLOOM_OWNER_BYTES = 1 + BLOOM_ID_BYTES,
    BLOOM_IMPORTED_BYTES = 1 + 2 + BLOOM_ID_BYTES,
    BLOOM_PLACE_BYTES = 1 + 4, /* Layer and number. */
    BLOOM_KEY_BYTES = BLOOM_IMPORTED_BYTES + BLOOM_PLACE_BYTES,
    BLOOM_SWEEP_ROWS = 256,
    BLOOM_DUMP_ROWS = 64,
    BLOOM_PART_BYTES = 4 + BLOOM_ROW_BYTES,
    BLOOM_CAPACITY_DEFAULT = 100,
    BLOOM_EXPANSION_DEFAULT = 2,
};

#define BLOOM_RATE_DEFAULT 0.01
#define BLOOM_RATE_MIN     1e-12
/* Compensates for the uneven distribution of items over rows. */
#define BLOOM_SLACK 1.03

struct layer {
    uint64_t capacity, items;
    uint32_t rows;
    uint8_t k;
};

struct filter {
    uint8_t id[BLOOM_ID_BYTES];
    struct kv_bytes owner_key; /* Set by owner_find() and filter_make(). */
    double rate;
    uint32_t expansion;
    uint32_t count;
    struct layer layers[BLOOM_LAYERS_MAX];
};

/* ---- the header ---- */

static bool filter_decode(struct kv_bytes value, struct filter *out)
{
    struct fields f = fields_of(value);
    struct kv_bytes id;
    uint64_t bits;

    (void)fields_bytes(&f, OBJECT_HEADER_BYTES, 0, SIZE_MAX);
    id = fields_bytes(&f, BLOOM_ID_BYTES, 0, SIZE_MAX);
    (void)fields_put_bytes(out->id, id);
    bits = fields_u64(&f);
    memcpy(&out->rate, &bits, sizeof bits);
    out->expansion = fields_u32(&f);
    for (out->count = 0; f.left > 0 && !f.bad && out->count < BLOOM_LAYERS_MAX;) {
        struct layer *l = &out->layers[out->count++];

        l->capacity = fields_u64(&f);
        l->items = fields_u64(&f);
        l->rows = fields_u32(&f);
        l->k = fields_u8(&f);
        f.bad |= l->rows == 0 || l->k == 0 || l->capacity > UINT32_MAX ||
                 l->items > l->capacity;
    }
    return !f.bad && f.left == 0 && out->count > 0 && out->rate >= BLOOM_RATE_MIN &&
           out->rate < 1 && object_type_of(value) == OBJECT_BLOOM;
}

static void filter_store(struct eval *r, struct eval_key *k, const struct filter *f)
{
    uint8_t *p =
        eval_key_resize(r, k, BLOOM_HEADER_BYTES + f->count * BLOOM_LAYER_BYTES);
    uint64_t bits;

    if (p == NULL) {
        return;
    }
    memcpy(&bits, &f->rate, sizeof bits);
    p = fields_put_bytes(object_header(p, OBJECT_BLOOM), kv_bytes(f->id, sizeof f->id));
    p = fields_put_u32(fields_put_u64(p, bits), f->expansion);
    for (uint32_t i = 0; i < f->count; i++) {
        p = fields_put_u64(fields_put_u64(p, f->layers[i].capacity),
                           f->layers[i].items);
        p = fields_put_u8(fields_put_u32(p, f->layers[i].rows), f->layers[i].k);
    }
}

/* ---- row keys ---- */

static bool is_imported(struct kv_bytes owner_key)
{
    return owner_key.len == BLOOM_IMPORTED_BYTES &&
           owner_key.data[0] == EVAL_BLOOM_IMPORTED[0];
}

static bool is_owner_key(struct kv_bytes key)
{
    return is_imported(key) ||
           (key.len == BLOOM_OWNER_BYTES && key.data[0] == EVAL_BLOOM_OWNER[0]);
}

/* Returns the key of a row of bits, as a view into `space`. */
static struct kv_bytes bits_key(struct kv_bytes owner_key, uint32_t layer,
                                uint32_t number, uint8_t space[BLOOM_KEY_BYTES])
{
    uint8_t *p = fields_put_bytes(space, owner_key);

    space[0] = is_imported(owner_key) ? 'R' : 'r';
    kv_put_u32be(fields_put_u8(p, (uint8_t)layer), number);
    return kv_bytes(space, owner_key.len + BLOOM_PLACE_BYTES);
}

static struct eval_key *owner_row(struct eval *r, const uint8_t *id)
{
    uint8_t key[BLOOM_OWNER_BYTES] = EVAL_BLOOM_OWNER;

    memcpy(key + 1, id, BLOOM_ID_BYTES);
    return eval_row(r, ROW_BLOOM, kv_bytes(key, sizeof key));
}

/* Returns the owner row of the filter with the key `name`, which need not exist. */
static struct eval_key *owner_find(struct eval *r, struct kv_bytes name,
                                   struct filter *io)
{
    struct eval_key *owner = NULL;

    if (r->world->has_moves) {
        uint16_t slot = slot_of(name);
        uint8_t key[BLOOM_IMPORTED_BYTES] = {(uint8_t)EVAL_BLOOM_IMPORTED[0],
                                             (uint8_t)(slot >> 8), (uint8_t)slot};

        memcpy(key + 3, io->id, BLOOM_ID_BYTES);
        owner = eval_row(r, ROW_BLOOM, kv_bytes(key, sizeof key));
    }
    if (owner == NULL || !owner->exists) {
        owner = owner_row(r, io->id);
    }
    if (owner != NULL) {
        io->owner_key = owner->named.name;
    }
    return owner;
}

bool eval_bloom_slot(struct kv_bytes owner_key, struct kv_bytes value, uint16_t *out)
{
    if (is_imported(owner_key)) {
        *out = (uint16_t)((owner_key.data[1] << 8 | owner_key.data[2]) % KV_SLOTS);
    } else if (is_owner_key(owner_key) && value.len > 0) {
        *out = slot_of(value);
    } else {
        return false;
    }
    return true;
}

bool eval_bloom_is_header(struct kv_bytes owner_key, struct kv_bytes value)
{
    struct filter f;

    return filter_decode(value, &f) && is_owner_key(owner_key) &&
           memcmp(owner_key.data + owner_key.len - BLOOM_ID_BYTES, f.id,
                  BLOOM_ID_BYTES) == 0;
}

/* ---- filters ---- */

/* Returns the owner row if the key is a filter that has its rows, otherwise NULL. */
static struct eval_key *filter_find(struct eval *r, const struct eval_key *k,
                                    struct filter *out)
{
    struct eval_key *owner;

    if (k->object != NULL || !filter_decode(k->row.value, out)) {
        return NULL;
    }
    owner = owner_find(r, k->named.name, out);
    if (owner == NULL || !kv_bytes_equal(owner->row.value, k->named.name)) {
        return NULL;
    }
    return owner;
}

static bool filter_read(struct eval *r, const struct eval_key *k, struct filter *out)
{
    if (filter_find(r, k, out) == NULL) {
        eval_refuse(
            r, "ERR the key holds a Bloom filter header without its bits, as after an "
               "import; delete the key and add the items again");
        return false;
    }
    return true;
}

void eval_bloom_renamed(struct eval *r, const struct eval_key *from,
                        const struct eval_key *to)
{
    struct filter f;
    struct eval_key *owner = filter_find(r, from, &f);

    if (owner != NULL) {
        eval_key_put(r, owner, to->named.name);
    }
}

/* Adds a layer for `capacity` items, capped at the maximum layer size. */
static void layer_add(struct filter *f, uint64_t capacity)
{
    double k = -log2(f->rate) + f->count + 1;
    double bits = BLOOM_SLACK * k / M_LN2; /* Per item. */

    capacity = KV_MIN(
        capacity, (uint64_t)((double)BLOOM_ROWS_MAX * (double)BLOOM_ROW_BITS / bits));
    f->layers[f->count++] = (struct layer){
        .capacity = capacity,
        .rows = (uint32_t)ceil((double)capacity * bits / (double)BLOOM_ROW_BITS),
        .k = (uint8_t)lround(k)};
}

/* Assigns an id to a new filter and stores the filter in `k`. */
static bool filter_make(struct eval *r, struct eval_key *k, struct filter *f)
{
    struct eval_key *owner;

    kv_put_u64be(f->id, r->world->rev);
    kv_put_u16le(f->id + 8, r->filters++);
    owner = owner_row(r, f->id);
    if (owner != NULL) {
        f->owner_key = owner->named.name;
        eval_key_put(r, owner, k->named.name);
        filter_store(r, k, f);
    }
    return !eval_has_failed(r);
}

/* ---- bits ---- */

/* Returns the next number of a sequence seeded with an item's hash. Stored filters
 * depend on this function, so it must not change. */
static uint32_t draw(uint64_t *io_state, uint32_t below)
{
    uint64_t x = *io_state += 0x9e3779b97f4a7c15;

    x = (x ^ x >> 30) * 0xbf58476d1ce4e5b9;
    x = (x ^ x >> 27) * 0x94d049bb133111eb;
    return (uint32_t)((x >> 32) * below >> 32);
}

/* Returns true if the item's bits are set in this layer. With `sets`, sets them. */
static bool layer_has(struct eval *r, const struct filter *f, uint32_t layer,
                      struct kv_bytes item, bool sets)
{
    const struct layer *l = &f->layers[layer];
    uint64_t state = kv_hash64_seed(item.data, item.len, layer);
    uint32_t section = BLOOM_ROW_BITS / l->k;
    uint32_t number = draw(&state, l->rows);
    uint8_t key[BLOOM_KEY_BYTES];
    struct eval_key *row;
    uint8_t *space = NULL;
    bool has = true;

    if (!eval_spend(r, 5 * EVAL_WORK_MEMBER + item.len / 8)) {
        return false;
    }
    row = eval_row(r, ROW_BLOOM, bits_key(f->owner_key, layer, number, key));
    if (row != NULL && sets) {
        space = eval_key_resize(r, row, BLOOM_ROW_BYTES);
    }
    if (row == NULL || row->row.value.len != BLOOM_ROW_BYTES) {
        return false;
    }
    for (uint32_t i = 0; i < l->k && (has || sets); i++) {
        uint32_t bit = i * section + draw(&state, section);

        has &= (row->row.value.data[bit / 8] >> bit % 8 & 1) != 0;
        if (space != NULL) {
            space[bit / 8] |= (uint8_t)(1u << bit % 8);
        }
    }
    return has;
}

static bool filter_has(struct eval *r, const struct filter *f, struct kv_bytes item)
{
    for (uint32_t layer = f->count; layer > 0; layer--) {
        if (layer_has(r, f, layer - 1, item, false)) {
            return true;
        }
    }
    return false;
}

static void filter_add(struct eval *r, struct eval_key *k, struct filter *f,
                       struct kv_bytes item)
{
    const struct layer *last = &f->layers[f->count - 1];

    if (filter_has(r, f, item)) {
        resp_bool(r->out, false);
        return;
    }
    if (last->items == last->capacity) {
        if (f->expansion == 0) {
            eval_refuse(r, "ERR non scaling filter is full");
            return;
        }
        if (f->count == BLOOM_LAYERS_MAX) {
            eval_refuse(r, "ERR the filter is full: it has the maximum of 32 layers");
            return;
        }
        layer_add(f, KV_MAX(last->capacity * f->expansion, (uint64_t)1));
    }
    (void)layer_has(r, f, f->count - 1, item, true);
    f->layers[f->count - 1].items++;
    filter_store(r, k, f);
    resp_bool(r->out, true);
}

/* ---- commands ---- */

static const char *reserve_read(struct resp_args a, struct filter *f, int64_t *capacity)
{
    int64_t expansion = 0;
    bool scales = true;

    if (!resp_parse_double(a.v[2], &f->rate) || f->rate < BLOOM_RATE_MIN ||
        f->rate >= 1) {
        return "ERR the error rate must be at least 0.000000000001 and less than 1";
    }
    if (!resp_parse_int(a.v[3], capacity) || *capacity < 1) {
        return "ERR (capacity should be larger than 0)";
    }
    for (uint32_t i = 4; i < a.count; i++) {
        if (resp_is(a.v[i], "nonscaling")) {
            scales = false;
            continue;
        }
        if (!resp_is(a.v[i], "expansion") || i + 1 == a.count) {
            return EVAL_SYNTAX_ERROR;
        }
        i++;
        if (!resp_parse_int(a.v[i], &expansion) || expansion < 1 ||
            expansion > BLOOM_EXPANSION_MAX) {
            return "ERR the expansion must be from 1 to 32768";
        }
    }
    if (!scales && expansion > 0) {
        return "ERR Nonscaling filters cannot expand";
    }
    if (scales && expansion == 0) {
        expansion = BLOOM_EXPANSION_DEFAULT;
    }
    f->expansion = (uint32_t)expansion;
    return NULL;
}

void eval_cmd_bf_reserve(struct eval *r, struct resp_args a)
{
    struct filter f = {0};
    int64_t capacity = 0;
    const char *error = reserve_read(a, &f, &capacity);
    struct eval_key *k;

    if (error != NULL) {
        eval_refuse(r, error);
        return;
    }
    k = eval_key_of(r, a.v[1], OBJECT_BLOOM);
    if (k == NULL) {
        return;
    }
    if (k->exists) {
        eval_refuse(r, "ERR item exists");
        return;
    }
    layer_add(&f, (uint64_t)capacity);
    if (f.layers[0].capacity < (uint64_t)capacity) {
        resp_error(r->out, "ERR at this error rate the capacity must be at most %llu",
                   (unsigned long long)f.layers[0].capacity);
    } else if (filter_make(r, k, &f)) {
        eval_event(r, k, "bf.reserve");
        resp_simple(r->out, "OK");
    }
}

/* BF.ADD, BF.MADD, BF.EXISTS, BF.MEXISTS */
void eval_cmd_bf_items(struct eval *r, struct resp_args a)
{
    struct filter f = {.rate = BLOOM_RATE_DEFAULT,
                       .expansion = BLOOM_EXPANSION_DEFAULT};
    bool adds = (a.v[0].data[a.v[0].len - 1] | 0x20) == 'd';
    struct eval_key *k = eval_key_of(r, a.v[1], OBJECT_BLOOM);
    uint32_t changes = r->changes;

    if (k == NULL) {
        return;
    }
    if (k->exists && !filter_read(r, k, &f)) {
        return;
    }
    if (!k->exists && adds) {
        layer_add(&f, BLOOM_CAPACITY_DEFAULT);
        (void)filter_make(r, k, &f);
    }
    if ((a.v[0].data[3] | 0x20) == 'm') {
        resp_list(r->out, RESP_ARRAY, a.count - 2);
    }
    for (uint32_t i = 2; i < a.count && !eval_has_failed(r); i++) {
        if (adds) {
            filter_add(r, k, &f, a.v[i]);
        } else {
            resp_bool(r->out, filter_has(r, &f, a.v[i]));
        }
    }
    if (r->changes != changes) {
        eval_event(r, k, "bf.add");
    }
}

void eval_cmd_bf_info(struct eval *r, struct resp_args a)
{
    static const char *const words[] = {"capacity", "size", "filters", "items",
                                        "expansion"};
    static const char *const names[] = {"Capacity", "Size", "Number of filters",
                                        "Number of items inserted", "Expansion rate"};
    const struct eval_key *k = eval_key_of(r, a.v[1], OBJECT_BLOOM);
    uint32_t first = 0, end = KV_ARRAY_COUNT(words);
    uint64_t values[KV_ARRAY_COUNT(words)] = {0};
    struct filter f;

    if (k == NULL) {
        return;
    }
    /* An argument selects one value. Several arguments match none. */
    while (a.count > 2 && first < end &&
           (a.count > 3 || !resp_is(a.v[2], words[first]))) {
        first++;
    }
    if (!k->exists) {
        eval_refuse(r, "ERR not found");
        return;
    }
    if (first == end) {
        eval_refuse(r, "ERR Invalid information value");
        return;
    }
    if (!filter_read(r, k, &f)) {
        return;
    }
    for (uint32_t i = 0; i < f.count; i++) {
        values[0] += f.layers[i].capacity;
        values[1] += (uint64_t)f.layers[i].rows * BLOOM_ROW_BYTES;
        values[3] += f.layers[i].items;
    }
    values[2] = f.count;
    values[4] = f.expansion;
    if (a.count > 2) {
        end = first + 1;
    }
    /* In RESP2, a selected value comes without its name. */
    resp_list(r->out, a.count > 2 && !r->out.is_3 ? RESP_ARRAY : RESP_MAP, end - first);
    for (uint32_t i = first; i < end; i++) {
        if (a.count == 2 || r->out.is_3) {
            resp_simple(r->out, names[i]);
        }
        if (i == 4 && f.expansion == 0) {
            resp_nil(r->out);
        } else {
            resp_int(r->out, (int64_t)values[i]);
        }
    }
}

/* kvd.sweep OWNER: deletes some rows of a filter whose key is gone. The owner row is
 * deleted last. */
void eval_cmd_bf_sweep(struct eval *r, struct resp_args a)
{
    uint8_t begin[BLOOM_KEY_BYTES], end[BLOOM_KEY_BYTES];
    struct eval_range range = {.kind = ROW_BLOOM,
                               .rows_max = step_size(BLOOM_SWEEP_ROWS)};
    struct eval_key *owner = NULL;
    const struct eval_key *header = NULL;

    if (is_owner_key(a.v[1])) {
        owner = eval_row(r, ROW_BLOOM, a.v[1]);
    }
    resp_simple(r->out, "OK");
    if (owner != NULL && owner->row.value.len > 0) {
        header = eval_row(r, ROW_KV, owner->row.value);
    }
    if (owner == NULL || !owner->exists || eval_has_failed(r) ||
        (header != NULL && eval_bloom_is_header(a.v[1], header->row.value))) {
        return;
    }
    range.begin = bits_key(a.v[1], 0, 0, begin);
    range.end = bits_key(a.v[1], UINT8_MAX, 0, end);
    r->error = r->world->range(r->world->ctx, &range, &r->arena);
    for (uint32_t i = 0; r->error == 0 && i < range.count; i++) {
        struct eval_key *row = eval_row(r, ROW_BLOOM, range.rows[i].key);

        if (row != NULL) {
            eval_key_del(r, row);
        }
    }
    if (range.more) {
        eval_key_put(r, owner, kv_bytes(NULL, 0));
    } else {
        eval_key_del(r, owner);
    }
}

/* ---- backups: rows as (u32be part, 4 KiB)...; part = layer << 16 | number ---- */

static struct kv_bytes part_key(const struct filter *f, uint32_t part,
                                uint8_t out[BLOOM_KEY_BYTES])
{
    return bits_key(f->owner_key, part >> 16, part & 0xffff, out);
}

/* bf.dump KEY FROM+HEADER: returns some rows from part FROM on, or nil if they are
 * being deleted. The header identifies the rows, because the key may have been
 * renamed. */
void eval_cmd_bf_dump(struct eval *r, struct resp_args a)
{
    uint8_t begin[BLOOM_KEY_BYTES], end[BLOOM_KEY_BYTES], *parts, *p;
    struct eval_range range = {.kind = ROW_BLOOM,
                               .rows_max = step_size(BLOOM_DUMP_ROWS)};
    const struct eval_key *owner;
    struct filter f;

    if (a.v[2].len < 4 || kv_get_u32be(a.v[2].data) > BLOOM_LAYERS_MAX << 16 ||
        !filter_decode(kv_bytes(a.v[2].data + 4, a.v[2].len - 4), &f)) {
        resp_nil(r->out);
        return;
    }
    owner = owner_find(r, a.v[1], &f);
    /* After a move, the id may be that of an unrelated filter in another slot. */
    if (owner == NULL || owner->row.value.len == 0 ||
        (r->world->has_moves && slot_of(owner->row.value) != slot_of(a.v[1]))) {
        resp_nil(r->out);
        return;
    }
    range.begin = part_key(&f, KV_MIN(kv_get_u32be(a.v[2].data), f.count << 16), begin);
    range.end = part_key(&f, f.count << 16, end);
    r->error = r->world->range(r->world->ctx, &range, &r->arena);
    if (r->error != 0) {
        return;
    }
    parts = eval_alloc(r, (size_t)range.count * BLOOM_PART_BYTES + 1);
    if (parts == NULL) {
        return;
    }
    p = parts;
    for (uint32_t i = 0; i < range.count; i++) {
        const struct row *row = &range.rows[i];

        if (row->key.len == range.begin.len && row->value.len == BLOOM_ROW_BYTES) {
            const uint8_t *place = row->key.data + f.owner_key.len;

            kv_put_u32be(p, (uint32_t)place[0] << 16 | kv_get_u32be(place + 1));
            p = fields_put_bytes(p + 4, row->value);
        }
    }
    resp_bulk(r->out, kv_bytes(parts, (size_t)(p - parts)));
}

static bool parts_fit(const struct filter *f, struct kv_bytes parts)
{
    bool fit = parts.len % BLOOM_PART_BYTES == 0;

    for (size_t at = 0; fit && at < parts.len; at += BLOOM_PART_BYTES) {
        uint32_t part = kv_get_u32be(parts.data + at);

        fit = part >> 16 < f->count && (part & 0xffff) < f->layers[part >> 16].rows;
    }
    return fit;
}

/* bf.load KEY PARTS: ORs the bits into the filter. A header without rows becomes a
 * filter of this group, with a new id. Any other header is written again, because
 * watches report only keys, and a continuous backup must learn of the new bits. */
void eval_cmd_bf_load(struct eval *r, struct resp_args a)
{
    struct eval_key *k = eval_key_of(r, a.v[1], OBJECT_BLOOM);
    struct kv_bytes parts = a.v[2];
    struct filter f;

    if (k == NULL) {
        return;
    }
    if (!k->exists || !filter_decode(k->row.value, &f) || !parts_fit(&f, parts)) {
        eval_refuse(r,
                    "ERR the key does not hold a Bloom filter that matches these rows");
        return;
    }
    if (filter_find(r, k, &f) != NULL) {
        filter_store(r, k, &f);
    } else if (!filter_make(r, k, &f)) {
        return;
    }
    for (size_t at = 0; at < parts.len && !eval_has_failed(r); at += BLOOM_PART_BYTES) {
        uint8_t key[BLOOM_KEY_BYTES];
        struct eval_key *row =
            eval_row(r, ROW_BLOOM, part_key(&f, kv_get_u32be(parts.data + at), key));
        uint8_t *space = NULL;

        if (row != NULL) {
            space = eval_key_resize(r, row, BLOOM_ROW_BYTES);
        }
        for (size_t i = 0; space != NULL && i < BLOOM_ROW_BYTES; i++) {
            space[i] |= parts.data[at + 4 + i];
        }
    }
    resp_simple(r->out, "OK");
}
