/* rpc/result.c - declares the fields of every result. rpc/tables.h links a method to
 * its result by the name given to RESULT(). */
#include "rpc/result.h"

#include <stddef.h>

/* clang-format off */

#define MEMBER(type, member)                                                           \
    {offsetof(type, member),                                                           \
     _Generic(((type *)0)->member, bool: RESULT_C_BOOL, uint32_t: RESULT_C_U32,        \
              uint64_t: RESULT_C_U64, int64_t: RESULT_C_I64,                           \
              struct kv_bytes: RESULT_C_BYTES, struct rpc_list: RESULT_C_LIST,         \
              default: RESULT_C_OTHER)}

#define RESULT(name, ...)                                                              \
    static const struct result_field name##_fields[] = {__VA_ARGS__};                  \
    const struct result_shape result_##name = {                                        \
        name##_fields, KV_ARRAY_COUNT(name##_fields), sizeof(SOURCE)}

/* FIELD(name, type, member of SOURCE, member of TARGET, presence, attributes...) */
#define FIELD(wire, of, source, target, ...)                                           \
    {.name = #wire, .name_len = sizeof #wire - 1, of, .from = MEMBER(SOURCE, source),  \
     .to = MEMBER(TARGET, target), __VA_ARGS__}
/* A field that the decoder skips. */
#define SKIPPED(wire, of, source, ...)                                                 \
    {.name = #wire, .name_len = sizeof #wire - 1, of, .from = MEMBER(SOURCE, source),  \
     __VA_ARGS__}
/* A field whose members have its name. */
#define SAME(wire, of, ...)                                                            \
    {.name = #wire, .name_len = sizeof #wire - 1, of, .from = MEMBER(SOURCE, wire),    \
     .to = MEMBER(TARGET, wire), __VA_ARGS__}

/* Types; see RESULT_TYPE_MAP. */
#define BOOL                .type = RESULT_BOOL
#define UINT                .type = RESULT_UINT
#define INT                 .type = RESULT_INT, .to_flag = MEMBER(TARGET, has_number)
#define BIN                 .type = RESULT_BIN
#define NULLABLE(flag)      .type = RESULT_NULLABLE, .extent = MEMBER(SOURCE, flag)
#define TOKEN               .type = RESULT_TOKEN
#define STR                 .type = RESULT_STR
#define TYPE(name)          .type = RESULT_##name
#define AT                  .type = RESULT_AT, .record = &result_at
#define ARRAY(name, member) TYPE(name), .bytes = sizeof(((SOURCE *)0)->member)
#define NUMBERS(member)                                                                \
    ARRAY(NUMBERS, member), .extent = MEMBER(SOURCE, member##_count)
#define LIST(element, count)                                                           \
    .is_list = true, .bytes = sizeof(element), .extent = MEMBER(SOURCE, count)
#define ATS       AT, LIST(struct rpc_at, ats_count)
#define ITEMS     TYPE(ITEM), .record = &result_item, LIST(struct rpc_item, items_count)
/* The struct that an element is decoded into must be in union result_element. */
#define RECORDS(shape, element, count)                                                 \
    TYPE(RECORD), .record = &result_##shape, LIST(struct element, count)

/* Presence; see enum result_presence. */
#define REQUIRED   .presence = RESULT_REQUIRED
#define ALWAYS     .presence = RESULT_ALWAYS
#define IF(member) .presence = RESULT_IF_SET, .condition = MEMBER(SOURCE, member)
#define IF_DIFFERS(member)                                                             \
    .presence = RESULT_IF_DIFFERS, .condition = MEMBER(SOURCE, member)
#define IF_VERB(bits)                                                                  \
    .presence = RESULT_IF_VERB, .condition = MEMBER(SOURCE, verb), .verbs = (bits)
#define VERB(name) (1u << RPC_TXN_##name)

/* Attributes. */
#define HAS_VALUE    .to_flag = MEMBER(TARGET, has_value)
#define WITH(option) .options = RPC_OPT(option)
#define INTERNAL     .is_internal = true
#define OF_TTL       .is_of_ttl = true

/* ---- records ---- */

#define TARGET SOURCE

/* These two are arrays on the wire. They are in almost every result, so the codecs have
 * functions for them, and the rows name their elements in JSON and in the manual. */
#define SOURCE struct rpc_at
RESULT(at,
    SAME(group, UINT, REQUIRED),
    SAME(rev, UINT, REQUIRED),
    SAME(term, UINT, REQUIRED),
    SAME(node, UINT, REQUIRED),
    SAME(level, STR, REQUIRED),
    SAME(age_ms, UINT, REQUIRED));
#undef SOURCE

#define SOURCE struct rpc_item
RESULT(item,
    SAME(key, BIN, REQUIRED),
    SAME(value, BIN, REQUIRED),
    SAME(rev, UINT, REQUIRED),
    SAME(ttl_ms, UINT, IF(ttl_ms)),
    SAME(leased, BOOL, IF(leased)));
#undef SOURCE

#define SOURCE struct rpc_lock_holder
RESULT(holder,
    SAME(token, UINT, ALWAYS),
    SAME(owner, BIN, ALWAYS),
    SAME(value, BIN, ALWAYS),
    SAME(left_ms, UINT, ALWAYS));
#undef SOURCE

#define SOURCE struct rpc_group_status
RESULT(group,
    SAME(id, UINT, ALWAYS),
    SAME(leader, UINT, ALWAYS),
    SAME(term, UINT, ALWAYS),
    SAME(commit, UINT, ALWAYS),
    SAME(applied, UINT, ALWAYS),
    SAME(w, UINT, ALWAYS),
    SAME(voters, NUMBERS(voters), ALWAYS));
#undef SOURCE

#define SOURCE struct rpc_quorum
RESULT(quorum,
    SAME(n, UINT, ALWAYS),
    SAME(w, UINT, ALWAYS),
    SAME(r, UINT, ALWAYS),
    SAME(replied, NUMBERS(replied), ALWAYS));
#undef SOURCE

#define SOURCE struct rpc_move
RESULT(move,
    SAME(group, UINT, ALWAYS),
    SAME(from, NUMBERS(from), ALWAYS),
    SAME(to, NUMBERS(to), ALWAYS),
    SAME(bytes, UINT, ALWAYS),
    SAME(copied, UINT, ALWAYS),
    SAME(age_ms, UINT, ALWAYS),
    SAME(still_ms, UINT, ALWAYS),
    SAME(state, STR, ALWAYS),
    SAME(why, STR, ALWAYS));
#undef SOURCE

#define SOURCE struct rpc_job
RESULT(job,
    SAME(moves_left, UINT, ALWAYS),
    SAME(slots_left, UINT, ALWAYS),
    SAME(bytes_left, UINT, ALWAYS),
    SAME(from, UINT, ALWAYS),
    SAME(to, UINT, ALWAYS),
    SAME(bytes, UINT, ALWAYS),
    SAME(copied, UINT, ALWAYS),
    SAME(age_ms, UINT, ALWAYS),
    SAME(still_ms, UINT, ALWAYS),
    SAME(canceled, UINT, ALWAYS),
    SAME(state, STR, ALWAYS),
    SAME(why, STR, ALWAYS));
#undef SOURCE

#define SOURCE struct rpc_authority
RESULT(authority,
    SAME(hash, ARRAY(HASH, hash), REQUIRED),
    FIELD(until, UINT, until_ms, until_ms, ALWAYS),
    SAME(connections, UINT, ALWAYS),
    SAME(signs_node, UINT, ALWAYS));
#undef SOURCE
#undef TARGET

#define SOURCE struct rpc_txn_result
#define TARGET struct rpc_reply_op
RESULT(operation,
    SAME(found, BOOL, IF_VERB(VERB(GET))),
    SAME(deleted, BOOL, IF_VERB(VERB(DEL))),
    FIELD(value, INT, number, number, IF_VERB(VERB(INCR))),
    FIELD(key, BIN, value, value, IF_VERB(VERB(ADD)), HAS_VALUE),
    SAME(rev, UINT,
         IF_VERB(VERB(GET) | VERB(PUT) | VERB(DEL) | VERB(INCR) | VERB(ADD))),
    SAME(value, NULLABLE(found), IF_VERB(VERB(GET)), HAS_VALUE),
    SAME(more, BOOL, IF_VERB(VERB(RANGE))),
    SAME(next, NULLABLE(more), IF_VERB(VERB(RANGE))),
    SAME(items, ITEMS, IF_VERB(VERB(RANGE))));
#undef SOURCE
#undef TARGET

/* ---- results that are encoded from a struct rpc_result ---- */

#define SOURCE struct rpc_result
#define TARGET struct rpc_reply

/* An optional field that is sent if its member of `at` is set, which it can only be for
 * methods that take `option`. */
#define EXTRA(wire, of, member, target, option)                                        \
    FIELD(wire, of, at.member, target, IF(at.member), WITH(option))
#define SESSION_TOKEN EXTRA(token, TOKEN, token, token, token)
#define GROUP_VERSION EXTRA(group_version, UINT, version, at.version, token)
#define TRACE                                                                          \
    FIELD(trace, TYPE(TRACE), at, trace, .presence = RESULT_APPENDED, WITH(trace))
/* The optional fields that any result can have. encode_at_extras() in reply.c
 * repeats them for get and put. */
#define AT_EXTRAS                                                                      \
    SESSION_TOKEN,                                                                     \
    FIELD(audit, BIN, at.audit, at.audit, IF(at.audit), INTERNAL),                     \
    FIELD(ttl_ms, UINT, at.ttl_ms, ttl_ms, IF(at.ttl_ms), OF_TTL),                     \
    FIELD(leased, BOOL, at.leased, leased, IF(at.leased), OF_TTL),                     \
    EXTRA(replicas, UINT, replicas, replicas, w),                                      \
    EXTRA(fill, UINT, fill, fill, fill_ms),                                            \
    GROUP_VERSION,                                                                     \
    FIELD(swapped, BOOL, at.swapped, swapped, IF(at.has_swapped), WITH(if_rev)),       \
    EXTRA(repeated, BOOL, repeated, repeated, session),                                \
    TRACE
/* The first fields of most results, and those of a read over several groups. */
#define HEAD SAME(at, AT, REQUIRED), AT_EXTRAS
#define PAGE                                                                           \
    FIELD(at, ATS, ats, ats, REQUIRED), GROUP_VERSION, SESSION_TOKEN, TRACE,           \
    SAME(more, BOOL, REQUIRED), SAME(next, NULLABLE(more), REQUIRED)
#define REV SAME(rev, UINT, REQUIRED)

RESULT(unknown, SAME(at, AT, ALWAYS));
/* It is the first row, because the decoder searches from the last one. */
#define QUORUMS                                                                        \
    FIELD(quorums, TYPE(RECORD), at, quorums, .record = &result_quorum,                \
          .is_list = true, .bytes = sizeof(struct rpc_quorum),                         \
          .presence = RESULT_APPENDED, WITH(trace))
RESULT(get, QUORUMS, HEAD,
    SAME(found, BOOL, REQUIRED),
    REV,
    SAME(value, NULLABLE(found), REQUIRED, HAS_VALUE));
RESULT(put, HEAD, REV);
RESULT(getset, HEAD,
    SAME(found, BOOL, REQUIRED),
    REV,
    SAME(value, NULLABLE(has_value), REQUIRED, HAS_VALUE));
RESULT(del, HEAD, SAME(deleted, BOOL, REQUIRED), REV);
RESULT(cas, HEAD,
    SAME(swapped, BOOL, REQUIRED),
    REV,
    SAME(value, NULLABLE(has_value), REQUIRED, HAS_VALUE));
RESULT(incr, HEAD, FIELD(value, INT, number, number, REQUIRED), REV);
RESULT(add, HEAD, FIELD(key, BIN, value, value, REQUIRED, HAS_VALUE), REV);

#define CHANGED SAME(changed, BIN, IF(changed), INTERNAL)
RESULT(range, PAGE, CHANGED, SAME(items, ITEMS, REQUIRED));
RESULT(count, PAGE, CHANGED, FIELD(count, UINT, number, count, REQUIRED));
RESULT(delrange,
    FIELD(at, ATS, ats, ats, REQUIRED),
    AT_EXTRAS,
    FIELD(deleted, UINT, number, deleted_count, REQUIRED),
    SAME(more, BOOL, REQUIRED),
    SAME(next, NULLABLE(more), REQUIRED));

#define TXN_GROUPS                                                                     \
    SAME(ats, ATS, IF(ats_count)),                                                     \
    SAME(tries, UINT, IF(ats_count)),                                                  \
    SAME(waited_ms, UINT, IF(ats_count))
#define TXN_OUTCOME                                                                    \
    SAME(succeeded, BOOL, REQUIRED),                                                   \
    REV,                                                                               \
    SAME(results, RECORDS(operation, rpc_txn_result, results_count), REQUIRED)
RESULT(txn, HEAD, TXN_GROUPS, TXN_OUTCOME);
RESULT(vote, HEAD, TXN_GROUPS, SAME(value, BIN, REQUIRED, HAS_VALUE), TXN_OUTCOME);

RESULT(acquire, HEAD,
    FIELD(acquired, BOOL, lock.acquired, acquired, REQUIRED),
    FIELD(token, UINT, lock.token, lock_token, REQUIRED),
    FIELD(ttl_ms, UINT, lock.ttl_ms, ttl_ms, REQUIRED),
    FIELD(place, UINT, lock.place, place, REQUIRED),
    FIELD(oldest, UINT, lock.oldest, oldest, IF_DIFFERS(lock.token)),
    FIELD(deadlock, STR, lock.deadlock, told, IF(lock.deadlock)));
RESULT(keepalive, HEAD,
    FIELD(ttl_ms, UINT, lock.ttl_ms, ttl_ms, REQUIRED),
    FIELD(renewed, UINT, number, count, IF(number)));
RESULT(release, HEAD, SAME(released, BOOL, REQUIRED));
RESULT(info, HEAD,
    FIELD(permits, UINT, info.permits, permits, REQUIRED),
    FIELD(last_token, UINT, info.last_token, last_token, REQUIRED),
    FIELD(waiting, UINT, info.waiting, waiting, REQUIRED),
    FIELD(holders, RECORDS(holder, rpc_lock_holder, info.holders_count), info.holders,
          holders, REQUIRED));

RESULT(run, HEAD,
    FIELD(count, UINT, number, count, REQUIRED),
    SAME(value, BIN, REQUIRED, HAS_VALUE));
RESULT(set_w, HEAD, SAME(w, UINT, REQUIRED), SKIPPED(done, TYPE(TRUE), at, ALWAYS));

#undef SOURCE

/* ---- results that are encoded from a struct result_details ---- */

#define SOURCE struct result_details

RESULT(bf_none, HEAD);
RESULT(bf_add, HEAD, SKIPPED(added, BOOL, bloom.answer, ALWAYS));
RESULT(bf_exists, HEAD, FIELD(found, BOOL, bloom.answer, found, ALWAYS));
#define BOOLS(count) BOOL, LIST(bool, count)
RESULT(bf_each, HEAD, SKIPPED(each, BOOLS(bloom.each_count), bloom.each, ALWAYS));
RESULT(bf_info, HEAD,
    SKIPPED(capacity, UINT, bloom.info[0], ALWAYS),
    FIELD(bytes, UINT, bloom.info[1], bytes, ALWAYS),
    SKIPPED(layers, UINT, bloom.info[2], ALWAYS),
    FIELD(count, UINT, bloom.info[3], count, ALWAYS),
    SKIPPED(expansion, UINT, bloom.info[4], ALWAYS));
RESULT(bf_dump, HEAD,
    FIELD(value, NULLABLE(bloom.has_parts), bloom.parts, value, ALWAYS, HAS_VALUE));

RESULT(change, HEAD,
    FIELD(epoch, UINT, change.epoch, epoch, REQUIRED),
    FIELD(level, UINT, change.level, cluster_level, REQUIRED),
    FIELD(replicas, UINT, change.replicas, replicas, REQUIRED),
    FIELD(bytes, UINT, change.bytes, bytes, ALWAYS),
    FIELD(told, STR, change.told, told, ALWAYS),
    FIELD(note, STR, change.note, value, IF(change.note), HAS_VALUE));

#define STRINGS(count) STR, LIST(struct kv_bytes, count)
RESULT(hello,
    SAME(at, AT, ALWAYS),
    AT_EXTRAS,
    FIELD(user, STR, hello.user, user, IF(hello.user)),
    FIELD(server, STR, hello.server, server, REQUIRED),
    FIELD(version, STR, hello.version, version, REQUIRED),
    FIELD(proto, UINT, hello.proto, proto, REQUIRED),
    FIELD(node, UINT, hello.node, node, REQUIRED),
    FIELD(cluster, TYPE(HEX64), hello.cluster, cluster, ALWAYS),
    SKIPPED(features, STRINGS(features_count), features, ALWAYS),
    FIELD(time, UINT, hello.time_ms, time_ms, ALWAYS),
    SKIPPED(clock, UINT, hello.clock_ms, ALWAYS),
    FIELD(level, UINT, hello.level, cluster_level, IF(hello.level)));

#define SESSION_TIMES                                                                  \
    FIELD(ttl_ms, UINT, session.ttl_ms, ttl_ms, REQUIRED),                             \
    FIELD(time, UINT, session.time_ms, time_ms, REQUIRED)
RESULT(open, HEAD,
    FIELD(session, UINT, session.session, session, REQUIRED),
    SESSION_TIMES);
RESULT(session, HEAD, SESSION_TIMES);
RESULT(close, HEAD, FIELD(closed, TYPE(TRUE), at, closed, REQUIRED));

RESULT(watch, HEAD,
    FIELD(watch, UINT, watch.id, watch, REQUIRED),
    FIELD(value, BIN, watch.events, value, IF(watch.is_poll), HAS_VALUE, INTERNAL),
    FIELD(pos, TOKEN, watch.pos, pos, REQUIRED),
    FIELD(more, BOOL, watch.more, more, IF(watch.is_poll), INTERNAL));
RESULT(unwatch, HEAD, FIELD(ended, BOOL, watch.ended, ended, REQUIRED));

#define IDS(list)   UINT, LIST(uint32_t, list.count)
#define NODES(list) FIELD(list, IDS(list), list.ids, list, ALWAYS)
#define DRAINED                                                                        \
    FIELD(drained, IDS(drained), drained.ids, drained, IF(drained.count))
RESULT(status, HEAD,
    FIELD(node, UINT, at.node, node, REQUIRED),
    FIELD(cluster, TYPE(HEX64), map.cluster, cluster, REQUIRED),
    FIELD(epoch, UINT, map.epoch, epoch, REQUIRED),
    FIELD(level, UINT, cluster.level, cluster_level, ALWAYS),
    FIELD(level_max, UINT, cluster.level_max, level_max, ALWAYS),
    FIELD(min_client, UINT, cluster.min_client, min_client, IF(cluster.min_client)),
    FIELD(differing, UINT, cluster.differing, differing, ALWAYS),
    FIELD(moving, UINT, cluster.moving, moving, ALWAYS),
    NODES(joining),
    NODES(leaving),
    NODES(away),
    NODES(readers),
    NODES(silent),
    NODES(silent_s),
    FIELD(heal_ms, UINT, map.heal_ms, heal_ms, ALWAYS),
    FIELD(cut_off, BOOL, cluster.is_cut_off, is_cut_off, IF(cluster.is_cut_off)),
    DRAINED,
    SKIPPED(nodes, TYPE(MAP_NODES), map.all, ALWAYS),
    SAME(groups, RECORDS(group, rpc_group_status, groups_count), REQUIRED));
/* Clients read the skipped fields with map_decode_reply(). */
RESULT(map, HEAD,
    FIELD(node, UINT, at.node, node, REQUIRED),
    SKIPPED(v, UINT, map.format, ALWAYS),
    FIELD(cluster, TYPE(HEX64), map.cluster, cluster, REQUIRED),
    FIELD(epoch, UINT, map.epoch, epoch, REQUIRED),
    SKIPPED(vnodes, UINT, map.vnodes, ALWAYS),
    SKIPPED(nodes, TYPE(MAP_NODES), map.all, ALWAYS),
    SKIPPED(groups, TYPE(MAP_GROUPS), map.all, REQUIRED),
    SKIPPED(sharding, TYPE(MAP_SHARDING), map.all, IF(map.last_group)),
    FIELD(cut_off, BOOL, cluster.is_cut_off, is_cut_off, IF(cluster.is_cut_off)),
    DRAINED,
    NODES(leaders));
RESULT(moves, HEAD,
    SAME(jobs, RECORDS(job, rpc_job, jobs_count), IF(jobs_count)),
    SAME(moves, RECORDS(move, rpc_move, moves_count), REQUIRED));
RESULT(door, HEAD,
    FIELD(door, UINT, auth.state, auth, REQUIRED),
    FIELD(rev, UINT, auth.users_rev, rev, REQUIRED),
    FIELD(until, UINT, auth.until_ms, until_ms, ALWAYS),
    FIELD(intermediate, BOOL, auth.is_intermediate_first, intermediate, ALWAYS),
    FIELD(warn_ms, UINT, auth.warn_ms, warn_ms, ALWAYS),
    FIELD(ca_warn_ms, UINT, auth.authority_warn_ms, authority_warn_ms, ALWAYS),
    SAME(strangers, STR, ALWAYS),
    SAME(authorities, RECORDS(authority, rpc_authority, auth.authorities_count),
         REQUIRED));

/* clang-format on */

bool result_field_is_public(const struct result_field *field, enum rpc_method method)
{
    return !field->is_internal && (!field->is_of_ttl || rpc_method_tells_ttl(method)) &&
           (field->options == 0 || rpc_method_takes(method, field->options));
}
