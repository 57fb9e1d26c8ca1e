/* common/util/dlist.h - an intrusive doubly linked list.
 *
 * An item embeds one `struct dlist_link` for each list that it can be in. The list
 * allocates nothing and does not own its items. A zeroed list is empty. No link points
 * to the list itself, so a list may be moved by assignment; an item may not.
 *
 * Threads:  one at a time per list. */
#ifndef KV_COMMON_UTIL_DLIST_H
#define KV_COMMON_UTIL_DLIST_H

#include <stdbool.h>
#include <stddef.h>

struct dlist_link {
    struct dlist_link *prev, *next; /* NULL at the ends, and while in no list. */
};

struct dlist {
    struct dlist_link *first, *last;
};

/* The item of type `type` whose `member` is `link`, or NULL if `link` is NULL. */
#define DLIST_ITEM(link, type, member) \
    ((type *)dlist_item_at((link), offsetof(type, member)))

static inline void *dlist_item_at(struct dlist_link *link, size_t offset)
{
    return link == NULL ? NULL : (char *)link - offset;
}

static inline bool dlist_is_empty(const struct dlist *list)
{
    return list->first == NULL;
}

/* Inserts `link`, which is in no list, after `prev`, or first if `prev` is NULL. */
static inline void dlist_insert_after(struct dlist *list, struct dlist_link *prev,
                                      struct dlist_link *link)
{
    link->prev = prev;
    if (prev == NULL) {
        link->next = list->first;
        list->first = link;
    } else {
        link->next = prev->next;
        prev->next = link;
    }
    if (link->next == NULL) {
        list->last = link;
    } else {
        link->next->prev = link;
    }
}

static inline void dlist_prepend(struct dlist *list, struct dlist_link *link)
{
    dlist_insert_after(list, NULL, link);
}

static inline void dlist_append(struct dlist *list, struct dlist_link *link)
{
    dlist_insert_after(list, list->last, link);
}

/* Removes `link`, which must be in `list`. This clears link->next, so a loop that
 * removes items reads it first. */
static inline void dlist_remove(struct dlist *list, struct dlist_link *link)
{
    if (link->prev == NULL) {
        list->first = link->next;
    } else {
        link->prev->next = link->next;
    }
    if (link->next == NULL) {
        list->last = link->prev;
    } else {
        link->next->prev = link->prev;
    }
    *link = (struct dlist_link){0};
}

#endif
