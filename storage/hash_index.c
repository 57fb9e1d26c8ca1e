/* storage/hash_index.c - a table of places; a key has eight side by side to lie in. */
#include "storage/hash_index.h"

#include <string.h>

#include "common/base/arena.h"
#include "common/base/err.h"
#include "common/base/hash.h"

enum {
    PLACES_BITS = 17, /* 1 MiB. */
    PLACES_COUNT = 1 << PLACES_BITS,
    PLACES_OF_KEY = 8,
    PLACE_BITS = 40, /* In units of two bytes, as rows lie: 2 TiB. */
};

#define PLACE_MASK ((1ULL << PLACE_BITS) - 1)

int hash_index_open(struct hash_index *x, const uint8_t *map, struct lmdb_pages pages)
{
    *x = (struct hash_index){.map = map, .pages = pages};
    if (map == NULL) {
        return 0;
    }
    x->places = kv_mem_zalloc((PLACES_COUNT + PLACES_OF_KEY) * sizeof *x->places);
    return x->places == NULL ? KV_ENOMEM : 0;
}

void hash_index_close(struct hash_index *x)
{
    kv_mem_free(x->places);
    x->places = NULL;
    x->map = NULL;
}

void hash_index_see(struct hash_index *x, uint64_t txn_id)
{
    if (x->map != NULL && x->txn_id != txn_id) {
        memset(x->places, 0, (PLACES_COUNT + PLACES_OF_KEY) * sizeof *x->places);
        x->txn_id = txn_id;
    }
}

bool hash_index_find(const struct hash_index *x, struct kv_bytes key,
                     struct kv_bytes *out_value)
{
    uint64_t hash = kv_hash64(key.data, key.len);

    if (x->map == NULL) {
        return false;
    }
    for (int i = 0; i < PLACES_OF_KEY; i++) {
        uint64_t place = x->places[hash % PLACES_COUNT + (uint64_t)i];
        struct kv_bytes there;

        if (place != 0 && place >> PLACE_BITS == hash >> PLACE_BITS &&
            lmdb_page_row(&x->pages, x->map + 2 * (place & PLACE_MASK), &there,
                          out_value) &&
            kv_bytes_equal(there, key)) {
            return true;
        }
    }
    return false;
}

void hash_index_keep(struct hash_index *x, struct kv_bytes key, const uint8_t *value)
{
    uint64_t hash = kv_hash64(key.data, key.len);
    uint64_t *places;
    uint64_t place;
    int at = 0;

    if (x->map == NULL) {
        return;
    }
    place = (uint64_t)(lmdb_page_row_of(value, key.len) - x->map) / 2;
    if (place > PLACE_MASK) {
        return;
    }
    places = x->places + hash % PLACES_COUNT;
    while (at < PLACES_OF_KEY && places[at] != 0) {
        at++;
    }
    if (at == PLACES_OF_KEY) {
        at = (int)(hash >> PLACES_BITS & (PLACES_OF_KEY - 1)); /* An old one goes. */
    }
    places[at] = hash >> PLACE_BITS << PLACE_BITS | place;
}
