/* server/apply/apply_binding.h - keys that are bound to a lease (binding_rule.h).
 *
 * All functions return 0, or an error from the state as apply_entry() does.
 *
 * Threads: loop thread. */
#ifndef KV_SERVER_APPLY_APPLY_BINDING_H
#define KV_SERVER_APPLY_APPLY_BINDING_H

#include "server/apply/apply.h"

/* A put with a lease. The key and the lock are in one slot. */
struct binding_put {
    struct kv_bytes key, lock;
    uint64_t token;
    uint32_t others; /* Keys that the same transaction adds to the lease before it. */
    /* The result: */
    int code;    /* 0; KV_EFENCED: the lease has ended; KV_ETOOLARGE: it is full. */
    bool is_new; /* The key does not have this lease yet. */
};

/* Decides whether the put may be applied, and changes nothing. Prepared puts count
 * toward the lease's limit, because they cannot fail later. */
KV_MUST_CHECK int apply_binding_admit(struct apply *a, struct binding_put *io,
                                      struct arena *arena);
/* Writes the key of an admitted put. It is due if the lease has ended since. `ordinal`
 * is as in struct ttl. */
KV_MUST_CHECK int apply_binding_write(struct apply *a, const struct row *row,
                                      struct kv_bytes lock, uint64_t token,
                                      uint16_t ordinal);
/* Applies a KV_PUT that has a lease. */
KV_MUST_CHECK int apply_binding_put(struct apply *a, const struct command *c,
                                    struct apply_result *out);

/* Makes the keys of a lease due. Call it in the entry that ends the lease. */
KV_MUST_CHECK int apply_binding_end(struct apply *a, struct kv_bytes lock,
                                    uint64_t token);
/* Only reads the rows that this would read (apply_preview.h). */
KV_MUST_CHECK int apply_binding_end_preview(struct apply *a, struct kv_bytes lock,
                                            uint64_t token);
/* Sets *out if a client could still see a key of a former lease of the lock, after a
 * reply of revision `reply_rev`. A put that is prepared later with such a lease is
 * refused, and does not count. *out can become false only when a->bindings_cleared
 * changes. */
KV_MUST_CHECK int apply_binding_lingers(struct apply *a, struct kv_bytes name,
                                        uint64_t reply_rev, struct arena *arena,
                                        bool *out);

/* ---- for apply_ttl.c, which keeps these rows together with the ROW_TTL ---- */

KV_MUST_CHECK int apply_binding_row_add(struct apply *a, const struct row *kv,
                                        const struct ttl *t);
KV_MUST_CHECK int apply_binding_row_drop(struct apply *a, struct kv_bytes key,
                                         const struct ttl *t);
KV_MUST_CHECK int apply_binding_row_preview(struct apply *a, struct kv_bytes key,
                                            const struct ttl *t);
/* Sets a->has_bindings. */
KV_MUST_CHECK int apply_binding_load(struct apply *a, struct arena *arena);

#endif
