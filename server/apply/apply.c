/* server/apply/apply.c - what each command does to the state. */
#include "server/apply/apply.h"

#include "common/base/err.h"
#include "common/base/hash.h"
#include "raft/record.h"
#include "server/apply/apply_binding.h"
#include "server/apply/apply_parts.h"
#include "server/apply/apply_receipt.h"
#include "server/apply/initial_rev.h"
#include "server/apply/history.h"
#include "server/apply/number.h"
#include "server/apply/txn_record.h"

enum {
    APPLY_SCRATCH_BLOCK_BYTES = 4096,
};

static const char apply_slots_key[] = "slots"; /* ROW_OWNED: offset u64, bitmap. */
static const char apply_epoch_key[] = "epoch"; /* ROW_META: u64, epoch of the map. */

/* ---- life ---- */

/* What the slots' row says: `rev` is its own. Only a group that was refounded had
 * revisions above its offset when it was written. */
static void founded_set(struct apply *a, uint64_t offset, uint64_t rev)
{
    a->rev_offset = offset;
    a->founded = offset == 0 ? 0 : KV_MAX(offset, rev);
    a->created_ms = offset == 0 || rev > offset ? 0 : initial_rev_ms(offset);
}

static int load_slots(struct apply *a)
{
    struct row row;
    int rc;

    rc = state_get(a->st, ROW_OWNED, kv_bytes_str(apply_slots_key), &a->scratch, &row);
    if (rc == KV_ENOTFOUND) {
        return 0;
    }
    if (rc != 0) {
        return rc;
    }
    if (row.value.len != 8 + COMMAND_SLOTS_BYTES) {
        return KV_EFORMAT;
    }
    a->has_slots = true;
    founded_set(a, kv_get_u64le(row.value.data), row.rev);
    memcpy(a->slots, row.value.data + 8, COMMAND_SLOTS_BYTES);
    return 0;
}

static int read_epoch(struct state *st, struct arena *arena, uint64_t *out_epoch)
{
    struct row row;
    int rc = state_get(st, ROW_META, kv_bytes_str(apply_epoch_key), arena, &row);

    if (rc != 0) {
        return rc;
    }
    if (row.value.len != 8) {
        return KV_EFORMAT;
    }
    *out_epoch = kv_get_u64le(row.value.data);
    return 0;
}

static int load(struct apply *a)
{
    int rc;

    a->has_slots = false;
    a->is_just_loaded = true;
    founded_set(a, 0, 0);
    a->map_epoch = 0;
    a->has_receipts = true;
    a->is_idem_known = false;
    a->has_blooms = true;
    a->has_bindings = true;
    a->due_ms = 0;
    a->marks_count = 0;
    memset(a->slots, 0, sizeof a->slots);
    arena_reset(&a->scratch);
    a->move = (struct apply_move){0};
    rc = load_slots(a);
    if (rc == 0) {
        rc = apply_move_load(a);
    }
    if (rc == 0) {
        rc = apply_fence_load(a);
    }
    if (rc == 0) {
        rc = apply_ttl_load(a, &a->scratch);
    }
    if (rc == 0) {
        rc = apply_cross_load(a);
    }
    if (rc != 0) {
        return rc;
    }
    rc = read_epoch(a->st, &a->scratch, &a->map_epoch);
    return rc == KV_ENOTFOUND ? 0 : rc;
}

int apply_reload(struct apply *a)
{
    bool waited = state_wait(a->st, true);
    int rc = load(a);

    (void)state_wait(a->st, waited);
    return rc;
}

int apply_open(struct apply *a, struct state *st)
{
    *a = (struct apply){.st = st,
                        .retention_ms = KV_RETENTION_MS,
                        .results_max = RECEIPT_RESULTS_MAX,
                        .marks_max = APPLY_MARKS_MAX};
    arena_init(&a->scratch, APPLY_SCRATCH_BLOCK_BYTES, 0);
    return apply_reload(a);
}

void apply_close(struct apply *a)
{
    txn_locks_clear(&a->locks);
    txn_locks_clear(&a->read_claims);
    arena_close(&a->scratch);
}

int apply_map_read(struct state *st, struct arena *arena, struct kv_bytes *out_map,
                   uint64_t *out_epoch)
{
    struct row row;
    uint64_t epoch = 0;
    int rc = read_epoch(st, arena, &epoch);

    if (rc == 0) {
        rc = state_get(st, ROW_META, kv_bytes_str(APPLY_MAP_KEY), arena, &row);
    }
    if (rc == 0) {
        *out_map = row.value;
        *out_epoch = epoch;
    }
    return rc;
}

/* ---- commands ---- */

static int put_row(struct apply *a, const struct command *c, struct kv_bytes value,
                   uint64_t rev)
{
    struct row row = {
        .kind = ROW_KV, .slot = c->slot, .rev = rev, .key = c->key, .value = value};
    struct ttl ttl = apply_ttl_of(a, c->ttl_ms, rev, 0);

    return command_keeps_ttl(c) ? apply_key_put_keep_ttl(a, &row, &ttl)
                                : apply_key_put(a, &row, &ttl);
}

/* Finds the key's row. *out_found false: there is none. */
static int find_row(struct apply *a, const struct command *c, struct row *out,
                    bool *out_found)
{
    int rc = state_get(a->st, ROW_KV, c->key, &a->scratch, out);

    *out_found = rc == 0;
    return rc == KV_ENOTFOUND ? 0 : rc;
}

static int do_cas(struct apply *a, const struct command *c, struct arena *keep,
                  struct apply_result *out)
{
    struct row row;
    bool found;
    bool existed;
    int rc = find_row(a, c, &row, &found);

    if (rc != 0) {
        return rc;
    }
    if (found != c->has_expected ||
        (found && !kv_bytes_equal(row.value, c->expected))) {
        out->has_value = found;
        out->rev = found ? row.rev : 0;
        if (found && keep != NULL && arena_copy(keep, row.value, &out->value) != 0) {
            out->code = KV_ENOMEM;
        }
        return found ? txn_record_value_put(a, c, out->rev, row.value) : 0;
    }
    out->swapped = true;
    if (c->has_replacement) {
        return put_row(a, c, c->replacement, out->rev);
    }
    return apply_key_del(a, c->key, &existed);
}

static int do_incr(struct apply *a, const struct command *c, struct apply_result *out)
{
    uint8_t text[NUMBER_BYTES_MAX];
    struct row row;
    int64_t number = 0;
    bool found;
    int rc = find_row(a, c, &row, &found);

    if (rc != 0) {
        return rc;
    }
    if (found && !number_parse(row.value, &number)) {
        out->code = KV_EBADREQUEST;
        return 0;
    }
    if (__builtin_add_overflow(number, c->delta, &number)) {
        out->code = KV_EOVERFLOW;
        return 0;
    }
    out->number = number;
    return put_row(a, c, kv_bytes(text, number_print(number, text)), out->rev);
}

static int do_map_set(struct apply *a, const struct command *c,
                      struct apply_result *out)
{
    uint8_t epoch[8];
    struct row row = {.kind = ROW_META, .rev = out->rev};
    int rc;

    if (c->epoch_replaced != a->map_epoch) {
        out->code = KV_EEXIST;
        return 0;
    }
    row.key = kv_bytes_str(APPLY_MAP_KEY);
    row.value = c->map;
    rc = state_put(a->st, &row);
    if (rc == 0) {
        kv_put_u64le(epoch, c->epoch);
        row.key = kv_bytes_str(apply_epoch_key);
        row.value = kv_bytes(epoch, sizeof epoch);
        rc = state_put(a->st, &row);
    }
    if (rc == 0) {
        a->map_epoch = c->epoch;
        out->is_map = true;
        out->map = c->map;
    }
    return rc;
}

int apply_slots_put(struct apply *a, uint64_t offset, const uint8_t *slots,
                    uint64_t rev)
{
    uint8_t value[8 + COMMAND_SLOTS_BYTES];
    struct row row = {.kind = ROW_OWNED, .rev = rev};
    int rc;

    kv_put_u64le(value, offset);
    memcpy(value + 8, slots, COMMAND_SLOTS_BYTES);
    row.key = kv_bytes_str(apply_slots_key);
    row.value = kv_bytes(value, sizeof value);
    rc = state_put(a->st, &row);
    if (rc == 0) {
        founded_set(a, offset, rev);
    }
    return rc;
}

static int do_own_slots(struct apply *a, const struct command *c,
                        struct apply_result *out)
{
    int rc;

    if (a->has_slots) {
        out->code = KV_EEXIST; /* An earlier leader was quicker. */
        return 0;
    }
    rc = apply_slots_put(a, c->rev_offset, c->slots.data, out->rev);
    if (rc == 0) {
        a->has_slots = true;
        memcpy(a->slots, c->slots.data, COMMAND_SLOTS_BYTES);
        out->is_slots = true;
        out->is_founded = c->rev_offset != 0;
    }
    return rc;
}

/* The replicas that are lost may have given revisions that nobody here knows of: those
 * that come are above them by the time, or by a step where a clock is behind. */
static int do_rescue(struct apply *a, const struct command *c, struct apply_result *out)
{
    uint64_t index = out->rev - a->rev_offset;
    uint64_t rev = KV_MAX(c->rev_least, out->rev + ((uint64_t)1 << INITIAL_REV_SHIFT));
    int rc;

    if (!a->has_slots) {
        return 0; /* It never gave one: OWN_SLOTS is still to come. */
    }
    rc = apply_slots_put(a, rev - index, a->slots, rev);
    rc = rc != 0 ? rc : apply_move_rescued(a, rev);
    if (rc == 0) {
        out->rev = rev;
        out->entry_rev = rev;
        out->is_founded = true;
    }
    return rc;
}

/* Has the key the revision that the command wants? If not, *out says which. */
static int if_rev_holds(struct apply *a, const struct command *c,
                        struct apply_result *out, bool *out_holds)
{
    struct row row;
    bool found;
    int rc = find_row(a, c, &row, &found);
    uint64_t rev = rc == 0 && found ? row.rev : 0;

    *out_holds = rc == 0 && rev == c->if_rev;
    out->swapped = *out_holds;
    if (rc == 0 && !*out_holds) {
        out->rev = rev;
    }
    return rc;
}

static int do_getset(struct apply *a, const struct command *c, struct arena *keep,
                     struct apply_result *out)
{
    struct row row;
    int rc = find_row(a, c, &row, &out->has_value);

    if (rc != 0) {
        return rc;
    }
    /* Before the write: the row may be a view into what it changes. */
    if (out->has_value && keep != NULL &&
        arena_copy(keep, row.value, &out->value) != 0) {
        out->results_lost = true;
    }
    if (out->has_value) {
        rc = txn_record_value_put(a, c, out->rev, row.value);
    }
    if (rc != 0) {
        return rc;
    }
    return put_row(a, c, c->value, out->rev);
}

static int do_fence_mark(struct apply *a, const struct command *c,
                         struct apply_result *out)
{
    struct command_fence fence = c->fence;

    fence.lock = c->key;
    fence.token = c->token;
    return apply_fence(a, &fence, out);
}

static int do_kind(struct apply *a, const struct command *c, struct arena *keep,
                   struct apply_result *out)
{
    switch (c->kind) {
    case COMMAND_KV_PUT:
        return c->lease_lock.len > 0 ? apply_binding_put(a, c, out)
                                     : put_row(a, c, c->value, out->rev);
    case COMMAND_KV_GETSET:
        return do_getset(a, c, keep, out);
    case COMMAND_KV_DEL:
        return apply_key_del(a, c->key, &out->deleted);
    case COMMAND_KV_TOUCH:
        return apply_touch(a, c, out);
    case COMMAND_KV_CAS:
    case COMMAND_KV_CAS_TTL:
        return do_cas(a, c, keep, out);
    case COMMAND_KV_INCR:
    case COMMAND_KV_INCR_TTL:
        return do_incr(a, c, out);
    case COMMAND_KV_TXN:
    case COMMAND_TXN_WIDE:
        return apply_txn(a, c, keep, out);
    case COMMAND_TXN_PREPARE:
        return apply_prepare(a, c, out);
    case COMMAND_TXN_DECIDE:
        return apply_decide(a, c, keep, out);
    case COMMAND_TXN_END:
        return apply_end(a, c, keep, out);
    case COMMAND_TXN_FORGET:
        return apply_forget(a, c);
    case COMMAND_TXN_ASK:
        return apply_ask(a, c, out);
    case COMMAND_RUN:
    case COMMAND_RUN_FREES:
        return apply_run(a, c, out);
    case COMMAND_KV_DELRANGE:
        return apply_delrange(a, c, keep, out);
    case COMMAND_LOCK_ACQUIRE:
    case COMMAND_LOCK_RELEASE:
    case COMMAND_LOCK_EXPIRE:
    case COMMAND_LOCK_REMAINDER:
    case COMMAND_LOCK_CANCEL:
        return apply_lock(a, c, out);
    case COMMAND_FENCE_MARK:
        return do_fence_mark(a, c, out);
    case COMMAND_RECEIPT_SWEEP:
        return apply_receipt_sweep(a, c, a->time_ms);
    case COMMAND_EXPIRE:
        return apply_ttl_expire(a, c);
    case COMMAND_MAP_SET:
        return do_map_set(a, c, out);
    case COMMAND_OWN_SLOTS:
        return do_own_slots(a, c, out);
    case COMMAND_RESCUE:
        return do_rescue(a, c, out);
    case COMMAND_MOVES:
        return apply_move(a, c, out);
    case COMMAND_USER_SET:
        return apply_user_set(a, c, out);
    case COMMAND_AUDIT_SEAL:
        return apply_seal(a, c, out);
    }
    return KV_EFORMAT;
}

/* A write that is carried out, or refused for what it says. */
static int do_write(struct apply *a, const struct command *c, struct arena *keep,
                    struct apply_result *out)
{
    if (c->fence.lock.len > 0) {
        int rc = apply_fence(a, &c->fence, out);

        if (rc != 0 || out->code != 0) {
            return rc;
        }
    }
    if (c->has_if_rev) {
        bool holds;
        int rc = if_rev_holds(a, c, out, &holds);

        if (rc != 0 || !holds) {
            return rc;
        }
    }
    return do_kind(a, c, keep, out);
}

/* From the first BEGIN on, a range delete needs no slot for its receipt. A part with a
 * wide range goes to groups that may own none. */
static bool needs_slot(const struct apply *a, const struct command *c)
{
    return c->kind == COMMAND_KV_DELRANGE
               ? !a->move.has_begun
               : c->part.len == 0 || txn_wide_bytes(c->txn) == 0;
}

/* What has a slot: owned, not locked, not done before, then done and kept. */
static int do_in_slot(struct apply *a, const struct command *c, raft_term term,
                      struct arena *keep, struct apply_result *out)
{
    struct apply_receipt receipt;
    int rc;

    if (!apply_owns(a, c->slot) && needs_slot(a, c)) {
        out->code = KV_ENOTFOUND;
        return 0;
    }
    if (c->fence.is_exact) {
        enum fence_verdict verdict;

        rc = apply_fence_verdict(a, &c->fence, &verdict);
        if (rc != 0) {
            return rc;
        }
        if (verdict == FENCE_FORGOTTEN) {
            /* No receipt is stored: the leader asks the lock, and proposes it again. */
            out->code = KV_ENOTFOUND;
            return 0;
        }
    }
    if (a->locks.count > 0 || (c->txn.len > 0 && c->kind != COMMAND_KV_TXN)) {
        rc = apply_cross_admit(a, c, term, out);
        if (rc != 0 || out->code != 0 || out->vote.word != VOTE_DONE) {
            return rc;
        }
    }
    if (c->part.len > 0 && (part_of(c->part).flags &
                            (c->kind == COMMAND_TXN_PREPARE ? PART_FIRST | PART_GUARD
                                                            : PART_GUARD)) != 0) {
        return do_write(a, c, keep, out); /* At most, it reserves a receipt. */
    }
    rc = apply_receipt_begin(a, c, a->time_ms, keep, &receipt, out);
    if (rc != 0 || receipt.is_answered) {
        return rc;
    }
    rc = do_write(a, c, keep, out);
    return rc != 0 ? rc : apply_receipt_end(a, c, &receipt, out);
}

/* ---- entries ---- */

/* What a key that this command deletes is said to have ended by. */
static enum history_cause cause_of(enum command_kind kind)
{
    return kind == COMMAND_KV_DELRANGE ? HISTORY_DELRANGE
           : kind == COMMAND_EXPIRE    ? HISTORY_EXPIRE
           : kind == COMMAND_KV_TOUCH  ? HISTORY_TOUCH
                                       : HISTORY_DEL;
}

/* The command is through: its changes count, or never happened. */
static void history_settle(struct apply *a, int rc, struct apply_result *out)
{
    if (rc != 0 || out->code != 0) {
        history_abort(a->history);
        return;
    }
    rc = history_commit(a->history);
    out->is_change = rc > 0;
    out->is_change_lost = rc < 0;
}

static void entry_begin(struct apply *a, const struct raft_entry *entry,
                        struct apply_result *out)
{
    arena_reset(&a->scratch);
    a->looked_bytes = 0;
    a->time_ms = entry->time_ms;
    a->entry_rev = out->entry_rev = out->rev = apply_rev(a, entry->pos.index);
    a->entry_term = entry->pos.term;
}

/* The entries of a move change only hidden rows. */
static bool has_history(const struct apply *a, const struct command *c)
{
    return a->history != NULL && c->step.len == 0;
}

static void observer_prepare(struct apply *a, const struct command *c)
{
    /* A txn may put and delete the same key: was there one before it? */
    state_observe_before(a->st, c->txn.len + c->part.len > 0 ||
                                    history_keeps_prev(a->history));
}

static int do_command(struct apply *a, const struct command *c, struct arena *keep,
                      struct apply_result *out)
{
    return command_is(c->kind, COMMAND_SLOT)
               ? do_in_slot(a, c, a->entry_term, keep, out)
               : do_kind(a, c, keep, out);
}

/* The command runs on a copy that has no history. The copy shares the prepared parts,
 * so the code that adds or removes one tests state_is_gathering(). */
static int rehearse(struct apply *a, const struct raft_entry *entry, struct arena *keep,
                    struct apply_result *out)
{
    struct command command;
    struct apply copy;
    int rc;

    *out = (struct apply_result){0};
    if (entry->type != RAFT_ENTRY_COMMAND ||
        command_decode(entry->payload, &command) != 0) {
        return 0;
    }
    if (has_history(a, &command)) {
        observer_prepare(a, &command);
    }
    memcpy(&copy, a, offsetof(struct apply, changed));
    copy.history = NULL;
    copy.locks.is_shared = true;
    entry_begin(&copy, entry, out);
    rc = do_command(&copy, &command, keep, out);
    a->scratch = copy.scratch;
    return rc;
}

bool apply_repeat(struct apply *a, struct kv_bytes payload, struct arena *keep,
                  struct apply_result *out)
{
    uint64_t rev = apply_rev(a, state_meta_get(a->st)->applied.pos.index);
    struct apply_result result = {
        .entry_rev = rev, .rev = rev, .version = a->move.rule.version};
    struct apply_receipt receipt;
    struct command command;
    bool waited;
    int rc;

    if (command_decode(payload, &command) != 0 || !apply_owns(a, command.slot)) {
        return false;
    }
    arena_reset(&a->scratch);
    waited = state_wait(a->st, true);
    rc = apply_receipt_begin(a, &command, a->time_ms, keep, &receipt, &result);
    (void)state_wait(a->st, waited);
    /* A copy that is too old for its result stays too old. */
    if (rc != 0 || (!result.is_repeated && result.code != KV_ESESSION)) {
        return false;
    }
    result.is_conditional = command_is_conditional(payload);
    *out = result;
    return true;
}

int apply_rehearse(struct apply *a, const struct raft_entry *entry, struct arena *keep,
                   struct apply_result *out)
{
    state_gather_begin(a->st);
    return state_gather_end(a->st, rehearse(a, entry, keep, out));
}

/* Applies a command, and sets out->digest to the sum of the rows that a conditional one
 * has read. */
static int command_apply(struct apply *a, const struct raft_entry *entry,
                         struct arena *keep, struct apply_result *out)
{
    struct state_reads reads = {.fingerprints = a->fingerprints};
    struct command command;
    bool is_observed, waited;
    int rc = command_decode(entry->payload, &command);

    if (rc != 0) {
        return rc;
    }
    out->is_conditional = command_is_conditional(entry->payload);
    /* Some rows are read only for a result, and all replicas must read the same. */
    if (out->is_conditional && keep == NULL) {
        keep = &a->scratch;
    }
    is_observed = has_history(a, &command);
    if (is_observed) {
        history_begin(a->history, out->rev, cause_of(command.kind));
        observer_prepare(a, &command);
    }
    waited = state_wait(a->st, true);
    (void)state_reads_set(a->st, &reads);
    rc = do_command(a, &command, keep, out);
    (void)state_reads_set(a->st, NULL);
    (void)state_wait(a->st, waited);
    if (is_observed) {
        history_settle(a, rc, out);
    }
    out->has_unlisted_reads = reads.has_unlisted;
    if (out->is_conditional) {
        /* Only the replica that keeps the result can lack the memory for it. */
        out->digest =
            reads.digest + (uint64_t)(out->code == KV_ENOMEM ? 0 : -out->code);
    }
    return rc;
}

/* Adds the state after the entry to io->digest. That includes the counters that `a` has
 * loaded from rows, because no entry reads those again. */
static void digest_finish(const struct apply *a, const struct raft_entry *entry,
                          struct apply_result *io)
{
    uint8_t bytes[16];

    kv_put_u64le(bytes, io->digest + entry->hash + a->rev_offset + a->map_epoch);
    kv_put_u32le(bytes + 8, a->locks.count);
    kv_put_u32le(bytes + 12, (uint32_t)a->move.rule.version);
    io->digest =
        kv_hash64_seed(bytes, sizeof bytes, state_meta_get(a->st)->changes_hash);
}

int apply_entry(struct apply *a, const struct raft_entry *entry, struct arena *keep,
                struct apply_result *out)
{
    struct raft_base base = {entry->pos, entry->hash, entry->time_ms};
    struct apply_result result = {0};
    struct raft_config config;
    const struct raft_config *new_config = NULL;
    int rc = 0;

    KV_ASSERT(entry->pos.index == state_meta_get(a->st)->applied.pos.index + 1);
    entry_begin(a, entry, &result);
    switch (entry->type) {
    case RAFT_ENTRY_NOOP:
        break;
    case RAFT_ENTRY_CONFIG:
        rc = raft_config_decode(entry->payload, &config);
        new_config = &config;
        break;
    case RAFT_ENTRY_COMMAND:
        rc = command_apply(a, entry, keep, &result);
        break;
    default:
        rc = KV_EFORMAT;
        break;
    }
    if (rc != 0) {
        return rc;
    }
    state_applied(a->st, &base, new_config, entry->pos.index);
    result.version = a->move.rule.version;
    result.has_unlisted_reads = result.has_unlisted_reads || a->is_just_loaded;
    a->is_just_loaded = false;
    digest_finish(a, entry, &result);
    *out = result;
    return 0;
}
