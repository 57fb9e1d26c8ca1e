/* server/watch/watch_index.c - a hash table of keys and a treap of ranges. */
#include "server/watch/watch_index.h"

#include "common/base/arena.h"
#include "common/base/err.h"
#include "common/base/hash.h"

enum {
    WATCH_BUCKETS_FIRST = 64,
};

int watch_index_init(struct watch_index *x)
{
    *x = (struct watch_index){.buckets_mask = WATCH_BUCKETS_FIRST - 1};
    x->buckets = kv_mem_zalloc(WATCH_BUCKETS_FIRST * sizeof *x->buckets);
    return x->buckets == NULL ? KV_ENOMEM : 0;
}

void watch_index_close(struct watch_index *x)
{
    kv_mem_free(x->buckets);
    *x = (struct watch_index){0};
}

/* ---- bounds ---- */

bool watch_node_holds(const struct watch_node *node, struct kv_bytes key)
{
    if (node->is_key) {
        return kv_bytes_equal(node->begin, key);
    }
    return kv_bytes_compare(node->begin, key) <= 0 &&
           (node->end.len == 0 || kv_bytes_compare(key, node->end) < 0);
}

/* True if the end `a` is at or after the end `b`. */
static bool end_covers(struct kv_bytes a, struct kv_bytes b)
{
    return a.len == 0 || (b.len > 0 && kv_bytes_compare(a, b) >= 0);
}

bool watch_node_covers(const struct watch_node *outer, const struct watch_node *inner)
{
    return watch_node_holds(outer, inner->begin) &&
           (inner->is_key || (!outer->is_key && end_covers(outer->end, inner->end)));
}

struct kv_bytes watch_prefix_end(struct kv_bytes prefix, uint8_t *room)
{
    size_t len = prefix.len;

    while (len > 0 && prefix.data[len - 1] == 0xff) {
        len--;
    }
    if (len == 0) {
        return kv_bytes(NULL, 0);
    }
    memcpy(room, prefix.data, len);
    room[len - 1]++;
    return kv_bytes(room, len);
}

void watch_nodes_merge_closest(const struct watch_node *const *nodes, uint32_t count,
                               uint8_t *room, struct watch_node *out)
{
    size_t best = 0;

    for (uint32_t i = 0; i < count; i++) {
        for (uint32_t k = 0; k < i; k++) {
            const struct watch_node *a = nodes[i], *b = nodes[k];
            struct kv_bytes begin =
                kv_bytes_compare(a->begin, b->begin) < 0 ? a->begin : b->begin;
            struct kv_bytes end = end_covers(a->end, b->end) ? a->end : b->end;
            size_t len = 0;

            while (len < KV_MIN(begin.len, end.len) &&
                   begin.data[len] == end.data[len]) {
                len++;
            }
            if (i == 1 || len > best) {
                best = len;
                *out = (struct watch_node){.begin = begin, .end = end};
            }
        }
    }
    if (best > 0) { /* Further ranges are likely to have the same prefix. */
        out->begin.len = best;
        out->end = watch_prefix_end(out->begin, room);
    }
}

/* ---- keys ---- */

static uint64_t hash_of(struct kv_bytes key)
{
    return kv_hash64(key.data, key.len);
}

static void bucket_push(struct watch_node **bucket, struct watch_node *node)
{
    node->next = *bucket;
    node->link = bucket;
    if (node->next != NULL) {
        node->next->link = &node->next;
    }
    *bucket = node;
}

static void table_grow(struct watch_index *x)
{
    uint32_t count = 2 * (x->buckets_mask + 1);
    struct watch_node **buckets = kv_mem_zalloc(count * sizeof *buckets);

    if (buckets == NULL) {
        return;
    }
    for (uint32_t i = 0; i <= x->buckets_mask; i++) {
        while (x->buckets[i] != NULL) {
            struct watch_node *node = x->buckets[i];

            x->buckets[i] = node->next;
            bucket_push(&buckets[node->weight & (count - 1)], node);
        }
    }
    kv_mem_free(x->buckets);
    x->buckets = buckets;
    x->buckets_mask = count - 1;
}

static void key_add(struct watch_index *x, struct watch_node *node)
{
    if (x->keys_count > x->buckets_mask) {
        table_grow(x);
    }
    node->weight = hash_of(node->begin);
    bucket_push(&x->buckets[node->weight & x->buckets_mask], node);
    x->keys_count++;
}

static void key_remove(struct watch_index *x, struct watch_node *node)
{
    KV_ASSERT(*node->link == node);
    *node->link = node->next;
    if (node->next != NULL) {
        node->next->link = node->link;
    }
    x->keys_count--;
}

/* ---- ranges ---- */

static bool is_less(const struct watch_node *a, const struct watch_node *b)
{
    int order = kv_bytes_compare(a->begin, b->begin);

    return order != 0 ? order < 0 : a->number < b->number;
}

/* Does `a` end behind `b`? */
static bool ends_later(const struct watch_node *a, const struct watch_node *b)
{
    if (a->end.len == 0 || b->end.len == 0) {
        return a->end.len == 0 && b->end.len != 0;
    }
    return kv_bytes_compare(a->end, b->end) > 0;
}

static bool ends_behind(const struct watch_node *node, struct kv_bytes key)
{
    return node->end.len == 0 || kv_bytes_compare(key, node->end) < 0;
}

static struct watch_node *node_update(struct watch_node *node)
{
    node->farthest = node;
    if (node->left != NULL && ends_later(node->left->farthest, node->farthest)) {
        node->farthest = node->left->farthest;
    }
    if (node->right != NULL && ends_later(node->right->farthest, node->farthest)) {
        node->farthest = node->right->farthest;
    }
    return node;
}

/* Splits a subtree into what is less than `at` and the rest. */
static void tree_split(struct watch_node *tree, const struct watch_node *at,
                       struct watch_node **out_less, struct watch_node **out_rest)
{
    if (tree == NULL) {
        *out_less = NULL;
        *out_rest = NULL;
    } else if (is_less(tree, at)) {
        tree_split(tree->right, at, &tree->right, out_rest);
        *out_less = node_update(tree);
    } else {
        tree_split(tree->left, at, out_less, &tree->left);
        *out_rest = node_update(tree);
    }
}

/* Joins two subtrees, all of `less` less than all of `rest`. */
static struct watch_node *tree_join(struct watch_node *less, struct watch_node *rest)
{
    if (less == NULL || rest == NULL) {
        return less == NULL ? rest : less;
    }
    if (less->weight > rest->weight) {
        less->right = tree_join(less->right, rest);
        return node_update(less);
    }
    rest->left = tree_join(less, rest->left);
    return node_update(rest);
}

static struct watch_node *tree_add(struct watch_node *tree, struct watch_node *node)
{
    if (tree == NULL || node->weight > tree->weight) {
        tree_split(tree, node, &node->left, &node->right);
        return node_update(node);
    }
    if (is_less(node, tree)) {
        tree->left = tree_add(tree->left, node);
    } else {
        tree->right = tree_add(tree->right, node);
    }
    return node_update(tree);
}

static struct watch_node *tree_remove(struct watch_node *tree, struct watch_node *node)
{
    KV_ASSERT(tree != NULL);
    if (tree == node) {
        return tree_join(node->left, node->right);
    }
    if (is_less(node, tree)) {
        tree->left = tree_remove(tree->left, node);
    } else {
        tree->right = tree_remove(tree->right, node);
    }
    return node_update(tree);
}

/* ---- both ---- */

void watch_index_add(struct watch_index *x, struct watch_node *node)
{
    node->left = NULL;
    node->right = NULL;
    if (node->is_key) {
        key_add(x, node);
    } else {
        node->weight = kv_hash64(&node->number, sizeof node->number);
        x->ranges = tree_add(x->ranges, node);
    }
}

void watch_index_remove(struct watch_index *x, struct watch_node *node)
{
    if (node->is_key) {
        key_remove(x, node);
    } else {
        x->ranges = tree_remove(x->ranges, node);
    }
}

/* What a walk looks for. */
struct match {
    struct kv_bytes key;
    void (*found)(struct watch_node *node, void *ctx);
    void *ctx;
};

static void match_ranges(struct watch_node *tree, const struct match *m)
{
    while (tree != NULL && ends_behind(tree->farthest, m->key)) {
        match_ranges(tree->left, m);
        if (kv_bytes_compare(tree->begin, m->key) > 0) {
            return;
        }
        if (ends_behind(tree, m->key)) {
            m->found(tree, m->ctx);
        }
        tree = tree->right;
    }
}

void watch_index_match(const struct watch_index *x, struct kv_bytes key,
                       void (*found)(struct watch_node *node, void *ctx), void *ctx)
{
    struct match m = {key, found, ctx};

    if (x->keys_count > 0) {
        uint64_t hash = hash_of(key);
        struct watch_node *node = x->buckets[hash & x->buckets_mask];

        for (; node != NULL; node = node->next) {
            if (node->weight == hash && kv_bytes_equal(node->begin, key)) {
                found(node, ctx);
            }
        }
    }
    match_ranges(x->ranges, &m);
}

void watch_node_copy(const struct watch_node *keys, uint8_t *room,
                     struct watch_node *out)
{
    if (keys->begin.len > 0) {
        memcpy(room, keys->begin.data, keys->begin.len);
    }
    if (keys->end.len > 0) {
        memcpy(room + keys->begin.len, keys->end.data, keys->end.len);
    }
    out->begin = kv_bytes(room, keys->begin.len);
    out->end = kv_bytes(room + keys->begin.len, keys->end.len);
    out->is_key = keys->is_key;
}
