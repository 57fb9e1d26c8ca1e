/* server/redis/eval/script_image.c - snapshots of Lua states, so that a script is
 * compiled once and still starts each run in an unused state.
 *
 * Lua has no global variables: a state consists of the blocks that it got from its
 * allocator. An image records the blocks of a state that has compiled a script and
 * opened the libraries, but has run no Lua code and seen no user, key or argument.
 * Sealing the image copies their contents. From then on these blocks keep their
 * addresses even if Lua frees them, and all other blocks are freed by lua_close() at
 * the end of a run. Copying the contents back therefore yields exactly the sealed
 * state, including the garbage collector's. No bytecode is ever loaded.
 *
 * lua-cjson allocates memory of its own, so it must not be opened before sealing. */
#include "server/redis/eval/script.h"

#include "server/apply/fields.h"

/* Precedes the memory that Lua gets, which needs the alignment of a double. */
struct header {
    uint64_t position; /* In script_image.blocks, from 1; 0 if not part of an image. */
};

struct block {
    struct header *header;
    size_t bytes; /* Without the header. */
};

static struct block *blocks_of(const struct script_image *image, size_t *out_count)
{
    *out_count = image->blocks.len / sizeof(struct block);
    return (struct block *)(void *)image->blocks.data;
}

struct script_image *script_image_new(struct kv_bytes text)
{
    struct script_image *image = kv_mem_zalloc(sizeof *image + text.len);

    if (image != NULL) {
        (void)fields_put_bytes((uint8_t *)(image + 1), text);
        image->item.named.name = kv_bytes(image + 1, text.len);
        buf_init(&image->blocks, 2 * (size_t)EVAL_SCRIPT_MEMORY_MAX);
    }
    return image;
}

void script_image_free(void *item)
{
    struct script_image *image = item;
    size_t count;
    const struct block *blocks = blocks_of(image, &count);

    for (size_t i = 0; i < count; i++) {
        kv_mem_free(blocks[i].header);
    }
    buf_close(&image->blocks);
    kv_mem_free(image->contents);
    kv_mem_free(image);
}

/* Allocates, resizes or frees a block of an image that is not sealed yet. */
static struct header *recorded_realloc(struct script_image *image, struct header *old,
                                       size_t bytes)
{
    size_t count;
    struct block *blocks = blocks_of(image, &count);
    struct header *h;

    if (bytes == 0) {
        blocks[old->position - 1] = blocks[count - 1];
        blocks[count - 1].header->position = old->position;
        buf_rewind(&image->blocks, (count - 1) * sizeof *blocks);
        kv_mem_free(old);
        return NULL;
    }
    h = kv_mem_realloc(old, sizeof *h + bytes);
    if (h != NULL && old != NULL) {
        blocks[h->position - 1] = (struct block){h, bytes};
    } else if (h != NULL) {
        h->position = count + 1;
        buf_append(&image->blocks, &(struct block){h, bytes}, sizeof *blocks);
        if (image->blocks.error != 0) {
            kv_mem_free(h);
            return NULL;
        }
    }
    return h;
}

void *script_image_realloc(struct script_image *image, void *memory, size_t old_bytes,
                           size_t bytes)
{
    struct header *old = memory == NULL ? NULL : (struct header *)memory - 1, *h = NULL;
    bool is_pinned = old != NULL && old->position != 0;

    if (old == NULL && bytes == 0) {
        return NULL;
    }
    if (image->contents == NULL) {
        h = recorded_realloc(image, old, bytes);
    } else if (bytes > 0) {
        h = kv_mem_realloc(is_pinned ? NULL : old, sizeof *h + bytes);
        if (h != NULL) {
            h->position = 0;
        }
        if (h != NULL && is_pinned) {
            memcpy(h + 1, memory, KV_MIN(old_bytes, bytes));
        }
    } else if (!is_pinned) {
        kv_mem_free(old);
    }
    return h == NULL ? NULL : h + 1;
}

bool script_image_seal(struct script_image *image, lua_State *lua)
{
    size_t count;
    const struct block *blocks = blocks_of(image, &count);
    uint8_t *at;

    for (size_t i = 0; i < count; i++) {
        image->memory += blocks[i].bytes;
    }
    at = image->contents = kv_mem_realloc(NULL, image->memory);
    for (size_t i = 0; at != NULL && i < count; i++) {
        at = fields_put_bytes(at, kv_bytes(blocks[i].header + 1, blocks[i].bytes));
    }
    image->lua = lua;
    image->item.bytes = sizeof *image + image->item.named.name.len + 2 * image->memory +
                        image->blocks.cap + count * 3 * sizeof(struct header);
    return at != NULL;
}

lua_State *script_image_restore(const struct script_image *image)
{
    size_t count;
    const struct block *blocks = blocks_of(image, &count);
    const uint8_t *at = image->contents;

    for (size_t i = 0; i < count; i++) {
        memcpy(blocks[i].header + 1, at, blocks[i].bytes);
        at += blocks[i].bytes;
    }
    return image->lua;
}
