/* tests/rpc/test_request_encode.c - what a client sends is what a server reads.
 *
 * Each parameter and option of each method is sent at its least and greatest size, and
 * one beyond; the tables of rpc/ say which there are (tests/rpc/request_sizes.h). */
#include "tests/rpc/request_sizes.h"
#include "tests/rpc/spoil.h"

#include "rpc/scan.h"

#define TEXT(text) kv_bytes((text), sizeof(text) - 1)

static void writes_the_bytes_of_the_specification(void **state)
{
    struct rpc_request q;
    struct buf b;

    (void)state;
    buf_init(&b, 1000);
    rpc_request_init(&q, RPC_KV_PUT, 0x1234);
    q.key = TEXT("k");
    q.value = TEXT("vv");
    rpc_request_encode(&b, &q);
    test_assert_bytes(buf_bytes(&b), TEXT("\x94\x00\xcd\x12\x34\xa6kv.put\x92\xc4\x01k"
                                          "\xc4\x02vv"));

    buf_reset(&b);
    rpc_request_init(&q, RPC_HELLO, 0);
    q.type = RPC_NOTIFICATION;
    rpc_request_encode(&b, &q);
    test_assert_bytes(buf_bytes(&b), TEXT("\x93\x02\xa5hello\x90"));
    buf_close(&b);
}

/* ---- messages ---- */

struct fixture {
    struct rpc_decoder decoder;
    struct rpc_request q;
    struct rpc_error error;
    struct buf b;
    struct buf again;
    struct buf txn;
};

static int set_up(void **state)
{
    struct fixture *f = calloc(1, sizeof *f);

    assert_non_null(f);
    assert_int_equal(rpc_decoder_init(&f->decoder), 0);
    buf_init(&f->b, 8 << 20);
    buf_init(&f->again, 8 << 20);
    buf_init(&f->txn, 8 << 20);
    *state = f;
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;

    rpc_decoder_close(&f->decoder);
    buf_close(&f->b);
    buf_close(&f->again);
    buf_close(&f->txn);
    free(f);
    return 0;
}

static void pack_head(struct buf *b, enum rpc_method method, uint32_t params)
{
    buf_reset(b);
    pack_array(b, 4);
    pack_uint(b, RPC_REQUEST);
    pack_uint(b, 9);
    pack_str(b, rpc_method_name(method));
    pack_array(b, params);
}

static int decode(struct fixture *f)
{
    assert_int_equal(f->b.error, 0);
    assert_int_equal(scan_whole(&scan_limits_request, f->b.data, f->b.len), 0);
    return rpc_request_decode(&f->decoder, buf_bytes(&f->b), &f->q, &f->error);
}

/* A client packs the lists of a txn by itself. */
static void txn_pack_again(struct fixture *f)
{
    struct rpc_txn_compare compares[KV_TXN_OPS_MAX];
    struct rpc_txn_op ops[2][KV_TXN_OPS_MAX];
    const struct rpc_txn_items *lists = f->q.txn;
    struct rpc_txn txn = {.compares = compares,
                          .compares_count = lists[0].count,
                          .ops = {ops[0], ops[1]},
                          .ops_count = {lists[1].count, lists[2].count}};

    for (uint32_t i = 0; i < lists[0].count; i++) {
        rpc_txn_compare_get(&lists[0], i, &compares[i]);
    }
    for (uint32_t l = 0; l < 2; l++) {
        for (uint32_t i = 0; i < lists[l + 1].count; i++) {
            rpc_txn_op_get(&lists[l + 1], i, &ops[l][i]);
        }
    }
    buf_reset(&f->txn);
    rpc_txn_encode(&f->txn, &txn);
    f->q.txn_packed = buf_bytes(&f->txn);
}

/* The server understands it, and from what it understood comes the same request. */
static void expect_taken(struct fixture *f, const struct field *field, uint64_t size)
{
    if (decode(f) != 0) {
        fail_msg("%s with %llu is refused: %s", field->name, (unsigned long long)size,
                 f->error.text);
    }
    if (f->q.method == RPC_KV_TXN) {
        txn_pack_again(f);
    }
    buf_reset(&f->again);
    rpc_request_encode(&f->again, &f->q);
    assert_int_equal(f->again.error, 0);
    if (!kv_bytes_equal(buf_bytes(&f->again), buf_bytes(&f->b))) {
        fail_msg("%s: %s with %llu comes back as something else",
                 rpc_method_name(f->q.method), field->name, (unsigned long long)size);
    }
}

/* Its sizes are numbers of words, which texts say instead. */
static bool is_word(const struct field *f)
{
    return f->as == AS_BOOL || f->as == AS_LEVEL || f->as == AS_ONLY ||
           f->as == AS_TEST;
}

static bool says_limit(const char *text, uint64_t limit)
{
    char number[32];

    (void)snprintf(number, sizeof number, "%llu", (unsigned long long)limit);
    return strstr(text, number) != NULL ||
           (limit == KV_TTL_MS_MAX && strstr(text, "30 days") != NULL);
}

/* The text begins with the method, names the field, and says the limit. */
static void expect_refused(struct fixture *f, const struct field *field, uint64_t size)
{
    const char *method;
    bool is_above = size > field->most;
    int code = is_above && field->above != 0 ? field->above : KV_EBADREQUEST;

    if (decode(f) != code) {
        fail_msg("%s: %s with %llu is not refused with %s, but: %s",
                 rpc_method_name(f->q.method), field->name, (unsigned long long)size,
                 kv_err_word(code), f->error.text);
    }
    method = rpc_method_name(f->q.method);
    if (strncmp(f->error.text, method, strlen(method)) != 0 ||
        strstr(f->error.text, field->name) == NULL ||
        ((is_above || strstr(f->error.text, " to ") != NULL) && !is_word(field) &&
         !says_limit(f->error.text, field->most))) {
        fail_msg("%s, %s, %llu: not said by: %s", method, field->name,
                 (unsigned long long)field->most, f->error.text);
    }
}

/* `make` writes the request with the field at a size. */
typedef void make_fn(struct fixture *f, const void *ctx, const struct field *field,
                     uint64_t size);

static void each_size(struct fixture *f, const struct field *field, make_fn *make,
                      const void *ctx)
{
    struct field minus = *field;

    make(f, ctx, field, field->least);
    expect_taken(f, field, field->least);
    make(f, ctx, field, field->most);
    expect_taken(f, field, field->most);
    if (field->least > 0) {
        make(f, ctx, field, field->least - 1);
        expect_refused(f, field, field->least - 1);
    } else if (field->as == AS_INT) {
        minus.as = AS_MINUS;
        make(f, ctx, &minus, 0);
        expect_refused(f, &minus, 0);
    }
    if (field->most < UINT64_MAX) {
        make(f, ctx, field, field->most + 1);
        expect_refused(f, field, field->most + 1);
    }
}

/* ---- parameters and options ---- */

/* Which field of a method's request has the size in question. */
struct place {
    enum rpc_method method;
    uint32_t param;  /* METHOD_PARAMS_MAX: none, */
    uint32_t option; /* but this option; RPC_OPTIONS_COUNT: none. */
};

/* A request with these options, and the field at its place with the size. */
static void pack_request(struct fixture *f, const struct place *at, uint64_t options,
                         const struct field *field, uint64_t size)
{
    uint32_t count = method_params_count(at->method);

    pack_head(&f->b, at->method, count + (options != 0 ? 1 : 0));
    for (uint32_t i = 0; i < count; i++) {
        struct field forms[FORMS_MAX];

        param_sizes(at->method, method_rows[at->method].params[i].kind, forms);
        pack_field(&f->b, i == at->param ? field : &forms[0],
                   i == at->param ? size : forms[0].least);
    }
    if (options != 0) {
        pack_map(&f->b, (uint32_t)__builtin_popcountll(options));
    }
    for (uint32_t i = 0; i < RPC_OPTIONS_COUNT; i++) {
        struct field other;

        if ((options & RPC_OPT_BIT(i)) != 0) {
            other = option_size(at->method, (enum rpc_option)i);
            pack_str(&f->b, other.name);
            pack_field(&f->b, i == at->option ? field : &other,
                       i == at->option ? size : other.most);
        }
    }
}

static void make_request(struct fixture *f, const void *ctx, const struct field *field,
                         uint64_t size)
{
    const struct place *at = ctx;
    uint64_t options =
        needs(at->method, at->option < RPC_OPTIONS_COUNT ? RPC_OPT_BIT(at->option) : 0);

    pack_request(f, at, options, field, size);
}

static void each_parameter_has_its_limits(void **state)
{
    struct fixture *f = *state;

    for (int m = RPC_UNKNOWN + 1; m < RPC_METHODS_COUNT; m++) {
        struct place at = {.method = (enum rpc_method)m, .option = RPC_OPTIONS_COUNT};

        for (; at.param < method_params_count(at.method); at.param++) {
            struct field forms[FORMS_MAX];

            param_sizes(at.method, method_rows[m].params[at.param].kind, forms);
            for (uint32_t i = 0; i < FORMS_MAX && forms[i].name != NULL; i++) {
                each_size(f, &forms[i], make_request, &at);
            }
        }
    }
}

static void each_option_has_its_limits(void **state)
{
    struct fixture *f = *state;

    for (int m = RPC_UNKNOWN + 1; m < RPC_METHODS_COUNT; m++) {
        for (uint32_t i = 0; i < RPC_OPTIONS_COUNT; i++) {
            struct place at = {(enum rpc_method)m, METHOD_PARAMS_MAX, i};

            if ((method_rows[m].options & RPC_OPT_BIT(i)) != 0) {
                struct field field = option_size(at.method, (enum rpc_option)i);

                each_size(f, &field, make_request, &at);
            }
        }
    }
}

/* The refusal names the option that is missing. */
static void expect_missed(struct fixture *f, const struct place *at, uint64_t options,
                          enum rpc_option missing)
{
    const char *name = option_size(at->method, missing).name;

    pack_request(f, at, options & ~RPC_OPT_BIT(missing), NULL, 0);
    if (decode(f) != KV_EBADREQUEST || strstr(f->error.text, name) == NULL) {
        fail_msg("%s without %s is not refused for it, but: %s",
                 rpc_method_name(at->method), name, f->error.text);
    }
}

static void an_option_without_one_that_it_needs_is_refused(void **state)
{
    struct fixture *f = *state;
    uint32_t missed = 0;

    for (int m = RPC_UNKNOWN + 1; m < RPC_METHODS_COUNT; m++) {
        struct place at = {(enum rpc_method)m, METHOD_PARAMS_MAX, RPC_OPTIONS_COUNT};

        for (uint32_t i = 0; i < RPC_OPTIONS_COUNT; i++) {
            uint64_t options = needs(at.method, RPC_OPT_BIT(i));

            for (uint32_t j = 0; j < RPC_OPTIONS_COUNT; j++) {
                if ((method_rows[m].options & RPC_OPT_BIT(i)) != 0 && j != i &&
                    (options & RPC_OPT_BIT(j)) != 0) {
                    expect_missed(f, &at, options, (enum rpc_option)j);
                    missed++;
                }
            }
        }
    }
    assert_true(missed > 50);
}

/* ---- the items of a txn ---- */

/* One item alone in its list. */
struct item {
    const char *name;
    enum rpc_txn_list list;
    const struct field *fields;
    uint32_t at; /* The field in question. */
};

static void make_item(struct fixture *f, const void *ctx, const struct field *field,
                      uint64_t size)
{
    const struct item *it = ctx;
    uint32_t count = 0;

    while (count < ITEM_FIELDS && it->fields[count].name != NULL) {
        count++;
    }
    pack_head(&f->b, RPC_KV_TXN, RPC_TXN_LISTS_COUNT);
    for (uint32_t l = 0; l < RPC_TXN_LISTS_COUNT; l++) {
        pack_array(&f->b, l == it->list ? 1 : 0);
        if (l != it->list) {
            continue;
        }
        pack_array(&f->b, 1 + count);
        pack_str(&f->b, it->name);
        for (uint32_t i = 0; i < count; i++) {
            pack_field(&f->b, i == it->at ? field : &it->fields[i],
                       i == it->at ? size : it->fields[i].least);
        }
    }
}

static void each_field(struct fixture *f, struct item it)
{
    for (; it.at < ITEM_FIELDS && it.fields[it.at].name != NULL; it.at++) {
        each_size(f, &it.fields[it.at], make_item, &it);
    }
}

static void each_item_of_a_txn_has_its_limits(void **state)
{
    struct fixture *f = *state;
    struct field fields[ITEM_FIELDS];

    for (int v = 0; v < RPC_TXN_VERBS_COUNT; v++) {
        op_sizes((enum rpc_txn_verb)v, fields);
        for (int l = RPC_TXN_THEN; l <= RPC_TXN_ELSE; l++) {
            each_field(f, (struct item){rpc_txn_verb_name((enum rpc_txn_verb)v),
                                        (enum rpc_txn_list)l, fields, 0});
        }
    }
    for (int w = 0; w < RPC_TXN_WHATS_COUNT; w++) {
        compare_sizes((enum rpc_txn_what)w, fields);
        each_field(f, (struct item){rpc_txn_what_name((enum rpc_txn_what)w),
                                    RPC_TXN_COMPARES, fields, 0});
    }
}

/* ---- any sizes ---- */

/* Any request that a server takes. */
static void make_random(struct prng *p, struct buf *b)
{
    enum rpc_method method = (enum rpc_method)prng_between(p, 1, RPC_METHODS_COUNT - 1);
    uint64_t options = prng_next(p) & prng_next(p) & method_rows[method].options;
    uint32_t count = method_params_count(method);

    /* These exclude other options. */
    options &= ~(RPC_OPT(lease) | RPC_OPT(snapshot) | RPC_OPT(group));
    if (prng_below(p, 2) == 0) { /* Exactly once by one of the two. */
        options &= ~needs(method, RPC_OPT_BIT(RPC_OPT_idem_ttl_ms));
    } else {
        options &= ~needs(method, RPC_OPT(ack) | RPC_OPT(ack_all));
    }
    options = needs(method, options);
    pack_head(b, method, count + (options != 0 ? 1 : 0));
    for (uint32_t i = 0; i < count; i++) {
        struct field forms[FORMS_MAX];

        param_sizes(method, method_rows[method].params[i].kind, forms);
        pack_field(b, &forms[0], random_size(p, &forms[0]));
    }
    if (options != 0) {
        pack_map(b, (uint32_t)__builtin_popcountll(options));
    }
    for (uint32_t i = 0; i < RPC_OPTIONS_COUNT; i++) {
        if ((options & RPC_OPT_BIT(i)) != 0) {
            struct field field = option_size(method, (enum rpc_option)i);

            pack_str(b, field.name);
            pack_field(b, &field,
                       i == RPC_OPT_seq ? field.most : random_size(p, &field));
        }
    }
}

static void every_random_request_comes_back_as_it_was(void **state)
{
    static const struct field any = {.name = "any"};
    struct fixture *f = *state;
    struct prng p;

    test_seed(&p, 5);
    for (int round = 0; round < 20000; round++) {
        make_random(&p, &f->b);
        expect_taken(f, &any, 0);
    }
}

static void a_request_with_one_wrong_type_is_refused(void **state)
{
    struct fixture *f = *state;
    char field[SPOIL_FIELD_BYTES];
    struct prng p;

    test_seed(&p, 7);
    for (int round = 0; round < 3000; round++) {
        make_random(&p, &f->txn);
        for (uint32_t n = 0;
             f->txn.len < 1000 && spoil(buf_bytes(&f->txn), n, &f->b, field); n++) {
            if (rpc_request_decode(&f->decoder, buf_bytes(&f->b), &f->q, &f->error) ==
                0) {
                fail_msg("taken: %s", test_print(&f->b));
            }
        }
    }
}

/* Mutations of valid requests: any verdict, but no crash and a text on refusal. */
static void every_mutated_request_gets_a_verdict(void **state)
{
    struct fixture *f = *state;
    uint32_t accepted = 0;
    uint32_t refused = 0;
    struct prng p;

    test_seed(&p, 6);
    for (int round = 0; round < 30000; round++) {
        uint8_t *copy;
        int rc;

        make_random(&p, &f->b);
        for (uint64_t n = prng_below(&p, 4); n > 0; n--) {
            f->b.data[prng_below(&p, f->b.len)] ^= (uint8_t)(1 << prng_below(&p, 8));
        }
        copy = test_copy(f->b.data, f->b.len);
        if (scan_whole(&scan_limits_request, copy, f->b.len) == 0) {
            rc = rpc_request_decode(&f->decoder, kv_bytes(copy, f->b.len), &f->q,
                                    &f->error);
            accepted += rc == 0;
            refused += rc != 0;
            if (rc != 0) {
                assert_int_equal(f->error.code, rc);
                assert_true(f->error.len > 0 && strlen(f->error.text) == f->error.len);
            }
        }
        free(copy);
    }
    assert_true(accepted > 100 && refused > 100);
}

static const struct CMUnitTest tests[] = {
#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
    cmocka_unit_test(writes_the_bytes_of_the_specification),
    TEST(each_parameter_has_its_limits),
    TEST(each_option_has_its_limits),
    TEST(an_option_without_one_that_it_needs_is_refused),
    TEST(each_item_of_a_txn_has_its_limits),
    TEST(every_random_request_comes_back_as_it_was),
    TEST(a_request_with_one_wrong_type_is_refused),
    TEST(every_mutated_request_gets_a_verdict),
};

TEST_MAIN("rpc/request_encode", tests)
