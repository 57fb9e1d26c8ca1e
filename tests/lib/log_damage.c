/* tests/lib/log_damage.c - flips bits in the log of an open store. */
#include "tests/lib/log_damage.h"

#include <unistd.h>

#include "storage/lmdb_store.h"

/* Flips a bit in the journal file and in its cache. */
static void place_flip(struct journal_file *r, uint64_t place)
{
    off_t at = (off_t)(place % r->form.bytes);
    uint8_t byte;

    KV_ASSERT(pread(r->disk.fd, &byte, 1, at) == 1);
    byte ^= 1;
    KV_ASSERT(pwrite(r->disk.fd, &byte, 1, at) == 1);
    r->newest[place % r->newest_bytes] ^= 1;
}

/* Flips a bit at `offset` in a commit's contents. */
static void commit_flip(struct journal_file *r, uint64_t commit, uint64_t offset)
{
    place_flip(r, commit + journal_sector_of(offset) * JOURNAL_SECTOR_BYTES +
                      (JOURNAL_HEAD_BYTES + offset) % JOURNAL_BODY_BYTES);
}

void log_damage_place(struct store *s, uint64_t place)
{
    place_flip(&lmdb_store_of(s)->log.journal, place);
}

void log_damage_entry(struct store *s, group_id group, raft_index index)
{
    struct disklog *l = &lmdb_store_of(s)->log;
    struct log_place place;
    struct log_state head;

    (void)log_index_get(&l->index, group, index, index + 1, &head, &place);
    KV_ASSERT(place.commit != LOG_ROW && place.commit != LOG_LOST);
    commit_flip(&l->journal, place.commit, place.offset + place.bytes - 1);
}

void log_damage_directory(struct store *s, group_id group, raft_index index)
{
    struct disklog *l = &lmdb_store_of(s)->log;
    struct log_place place;
    struct log_state head;
    struct frame f;
    const uint8_t *at;

    (void)log_index_get(&l->index, group, index, index + 1, &head, &place);
    KV_ASSERT(log_reader_frame(l, &l->loop, place.commit, &at, &f) == 0);
    commit_flip(&l->journal, place.commit, frame_directory(&f) + 12);
}

void log_damage_newest(struct store *s, uint64_t offset)
{
    struct disklog *l = &lmdb_store_of(s)->log;
    uint64_t newest = 0;

    for (uint64_t at = l->journal.from.place; at != l->journal.end.place;) {
        newest = at;
        KV_ASSERT(journal_file_next(&l->journal, at, &at) == JOURNAL_COMMIT);
    }
    commit_flip(&l->journal, newest, offset);
}
