/* server/apply/apply_parts.h - what the files of the state machine share. Private to
 * them.
 *
 * Threads:  loop thread.
 */
#ifndef KV_SERVER_APPLY_APPLY_PARTS_H
#define KV_SERVER_APPLY_APPLY_PARTS_H

#include "server/apply/apply.h"

struct txn_eval;

/* ---- server/apply/apply.c ---- */

/* Stores the group's slots and its revision offset, and counts the group as founded at
 * `rev`. Errors as apply_entry() for rows. */
KV_MUST_CHECK int apply_slots_put(struct apply *a, uint64_t offset,
                                  const uint8_t *slots, uint64_t rev);

/* ---- server/apply/apply_move.c; all return as apply_entry() ---- */

/* Fills a->move from its rows, after the slots are loaded. */
KV_MUST_CHECK int apply_move_load(struct apply *a);
/* Carries out a MOVE_*. One that the rules do not allow changes nothing. */
KV_MUST_CHECK int apply_move(struct apply *a, const struct command *c,
                             struct apply_result *out);
/* Stores a->founded after a RESCUE. */
KV_MUST_CHECK int apply_move_rescued(struct apply *a, uint64_t rev);

/* ---- server/apply/apply_txn.c ---- */

/* Carries out a KV_TXN: all of its operations, or none. Returns and fills *out as
 * apply_entry(); out->rev is set. */
KV_MUST_CHECK int apply_txn(struct apply *a, const struct command *c,
                            struct arena *keep, struct apply_result *out);

/* Adds the stored results, if there are any, to the outcome from a receipt. */
KV_MUST_CHECK int apply_txn_repeat(struct apply *a, const struct command *c,
                                   struct arena *keep, struct apply_result *io);

/* Evaluates p->list and writes what it does, or sets out->code. Stores the results if
 * `p` has a label. */
KV_MUST_CHECK int apply_txn_list(struct txn_eval *e, const struct command *c,
                                 const struct part *p, struct apply_result *out);

/* ---- server/apply/apply_cross.c; all return as apply_entry() ---- */

/* Makes a->locks of the rows. */
KV_MUST_CHECK int apply_cross_load(struct apply *a);
/* Before a command of an entry of `term` is looked at: sets out->code or out->vote if
 * it must change nothing, and leave no receipt. */
KV_MUST_CHECK int apply_cross_admit(struct apply *a, const struct command *c,
                                    raft_term term, struct apply_result *out);
KV_MUST_CHECK int apply_prepare(struct apply *a, const struct command *c,
                                struct apply_result *out);
KV_MUST_CHECK int apply_decide(struct apply *a, const struct command *c,
                               struct arena *keep, struct apply_result *out);
KV_MUST_CHECK int apply_end(struct apply *a, const struct command *c,
                            struct arena *keep, struct apply_result *out);
/* Reads the rows that an END reads besides its keys (apply_preview.h). */
KV_MUST_CHECK int apply_prepared_preview(struct apply *a, const struct part *held);
KV_MUST_CHECK int apply_forget(struct apply *a, const struct command *c);
/* TXN_ASK: the vote is VOTE_VOID unless a decision names the participant. */
KV_MUST_CHECK int apply_ask(struct apply *a, const struct command *c,
                            struct apply_result *out);

/* ---- server/apply/apply_redis.c ---- */

/* Writes the effects of a RUN. Returns as apply_entry(). */
KV_MUST_CHECK int apply_run(struct apply *a, const struct command *c,
                            struct apply_result *out);

/* ---- server/apply/apply_user.c ---- */

/* Carries out a USER_SET: out->swapped, or KV_ETOOLARGE in out->code. Returns as
 * apply_entry(). */
KV_MUST_CHECK int apply_user_set(struct apply *a, const struct command *c,
                                 struct apply_result *out);

/* ---- server/apply/apply_seal.c ---- */

/* Carries out a KV_TOUCH. Returns as apply_entry(). */
KV_MUST_CHECK int apply_touch(struct apply *a, const struct command *c,
                              struct apply_result *out);

/* Carries out an AUDIT_SEAL. Returns as apply_entry(). */
KV_MUST_CHECK int apply_seal(struct apply *a, const struct command *c,
                             struct apply_result *out);

/* ---- server/apply/apply_delrange.c ---- */

/* Finds the keys that a KV_DELRANGE deletes, in a->scratch. */
KV_MUST_CHECK int apply_delrange_find(struct apply *a, const struct command *c,
                                      struct apply_range *out);

/* Carries out a KV_DELRANGE: deletes the first keys of the range that the group has.
 * out->number says how many, out->more that there are others, out->next (in `keep`)
 * where. Returns as apply_entry(). */
KV_MUST_CHECK int apply_delrange(struct apply *a, const struct command *c,
                                 struct arena *keep, struct apply_result *out);

/* A step that was done before comes again: sets out->more and out->next only, as they
 * are now; not may_look: as if nothing had been deleted. */
KV_MUST_CHECK int apply_delrange_next(struct apply *a, const struct command *c,
                                      bool may_look, struct arena *keep,
                                      struct apply_result *out);

/* ---- server/apply/apply_ttl.c ---- */

/* When a key that is written with this time to live (0: none) ends. */
struct ttl apply_ttl_of(const struct apply *a, uint64_t ttl_ms, uint64_t rev,
                        uint16_t ordinal);

/* Every change of a client's key goes through these: the time to live that it had no
 * longer counts, and it may get a new one. Errors as apply_entry() for rows. */
KV_MUST_CHECK int apply_key_put(struct apply *a, const struct row *row,
                                const struct ttl *t);
/* As apply_key_put(), but a key that has a TTL keeps its expiry time, and a leased key
 * its lease. */
KV_MUST_CHECK int apply_key_put_keep_ttl(struct apply *a, const struct row *row,
                                         const struct ttl *t);
KV_MUST_CHECK int apply_key_del(struct apply *a, struct kv_bytes key,
                                bool *out_existed);

/* Reads the rows beside a key that a change of the key reads (apply_preview.h). */
KV_MUST_CHECK int apply_ttl_preview(struct apply *a, struct kv_bytes key);

/* Replaces the TTL of the key in `kv`, whose slot and revision must be set. */
KV_MUST_CHECK int apply_ttl_replace(struct apply *a, const struct row *kv,
                                    const struct ttl *t);

/* Carries out an EXPIRE: deletes keys whose time ended at the entry's or before, those
 * that ended first, as many as it names or 1 MiB. */
KV_MUST_CHECK int apply_ttl_expire(struct apply *a, const struct command *c);

#endif
