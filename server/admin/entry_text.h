/* server/admin/entry_text.h - describes a log entry in one line of text.
 *
 * The text is the entry's kind and fields of the form name=value. Keys and names are
 * quoted, with \xHH for each byte that a terminal could interpret. Values, users' rows
 * and cluster maps may hold secrets, so only their sizes appear.
 *
 * Threads: any. */
#ifndef KV_SERVER_ADMIN_ENTRY_TEXT_H
#define KV_SERVER_ADMIN_ENTRY_TEXT_H

#include "common/util/buf.h"
#include "raft/types.h"

enum {
    ENTRY_TEXT_ITEMS_MAX = 8, /* Keys of one list; the others are counted. */
    ENTRY_TEXT_BYTES_MAX = 256 * 1024,
};

/* Appends the text, without a newline. Returns false if this version cannot decode the
 * entry; the text then says so. */
bool entry_text_print(struct buf *b, const struct raft_entry *entry);

#endif
