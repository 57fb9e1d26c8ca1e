/* tests/common/test_dlist.c - the list against a plain array. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <string.h>

#include "common/base/prng.h"
#include "common/util/dlist.h"

enum {
    ITEMS = 6, /* So few that a list is often empty, and often full. */
    LISTS = 2,
    STEPS = 20000,
};

struct item {
    uint32_t number; /* No link is at offset 0. */
    struct dlist_link links[LISTS];
};

/* The items of one list, in its order. */
struct model {
    struct item *items[ITEMS];
    uint32_t count;
};

/* Returns the item's index, or m->count if the list lacks it. */
static uint32_t model_find(const struct model *m, const struct item *item)
{
    uint32_t at = 0;

    while (at < m->count && m->items[at] != item) {
        at++;
    }
    return at;
}

static void model_insert(struct model *m, uint32_t at, struct item *item)
{
    memmove(&m->items[at + 1], &m->items[at], (m->count - at) * sizeof *m->items);
    m->items[at] = item;
    m->count++;
}

static void model_remove(struct model *m, uint32_t at)
{
    m->count--;
    memmove(&m->items[at], &m->items[at + 1], (m->count - at) * sizeof *m->items);
}

static void assert_matches(const struct dlist *list, const struct model *m,
                           uint32_t which)
{
    const struct dlist_link *link = list->first, *prev = NULL;

    for (uint32_t at = 0; at < m->count; at++) {
        assert_ptr_equal(link, &m->items[at]->links[which]);
        assert_ptr_equal(link->prev, prev);
        prev = link;
        link = link->next;
    }
    assert_null(link);
    assert_ptr_equal(list->last, prev);
    assert_int_equal(dlist_is_empty(list), m->count == 0);
}

/* Removes the item if the list has it, and otherwise inserts it at a random place. */
static void item_toggle(struct prng *prng, struct dlist *list, struct model *m,
                        struct item *item, uint32_t which)
{
    struct dlist_link *link = &item->links[which];
    uint32_t at = model_find(m, item);

    if (at < m->count) {
        dlist_remove(list, link);
        model_remove(m, at);
        assert_null(link->prev);
        assert_null(link->next);
        return;
    }
    switch (prng_below(prng, 3)) {
    case 0:
        dlist_prepend(list, link);
        at = 0;
        break;
    case 1:
        dlist_append(list, link);
        at = m->count;
        break;
    default:
        at = (uint32_t)prng_below(prng, m->count + 1);
        dlist_insert_after(list, at == 0 ? NULL : &m->items[at - 1]->links[which],
                           link);
    }
    model_insert(m, at, item);
}

static void two_lists_of_the_same_items_match_their_arrays(void **state)
{
    struct item items[ITEMS] = {0};
    struct dlist lists[LISTS] = {0};
    struct model models[LISTS] = {0};
    struct prng prng;

    (void)state;
    prng_init(&prng, 1);
    for (uint32_t step = 0; step < STEPS; step++) {
        uint32_t which = (uint32_t)prng_below(&prng, LISTS);
        struct item *item = &items[prng_below(&prng, ITEMS)];
        struct dlist moved = lists[which]; /* A list may be moved by assignment. */

        lists[which] = (struct dlist){0};
        item_toggle(&prng, &moved, &models[which], item, which);
        lists[which] = moved;
        for (uint32_t i = 0; i < LISTS; i++) {
            assert_matches(&lists[i], &models[i], i);
        }
    }
}

static void a_link_leads_to_its_item_and_null_to_null(void **state)
{
    struct dlist list = {0};
    struct item item = {0};

    (void)state;
    assert_null(DLIST_ITEM(list.first, struct item, links[1]));
    dlist_append(&list, &item.links[1]);
    assert_ptr_equal(DLIST_ITEM(list.first, struct item, links[1]), &item);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(two_lists_of_the_same_items_match_their_arrays),
        cmocka_unit_test(a_link_leads_to_its_item_and_null_to_null),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("common/dlist", tests, NULL, NULL);
}
