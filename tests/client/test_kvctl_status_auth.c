/* tests/client/test_kvctl_status_auth.c - contexts, authentication state and
 * certificates in `kvctl status`. */
#include "tests/lib/kvctl_fixture.h"
#include "tests/lib/kvctl_fixture_transcript.h"

#include "client/kvctl/cluster/status_auth.h"
#include "client/kvctl/core/call.h"
#include "client/kvctl/core/cluster_view.h"
#include "rpc/pack.h"

#define DAYS(count) (TRANSCRIPT_DATE_MS + (count)*TLS_DAY_MS)

static const struct kv_node nodes[] = {{.id = 3}, {.id = 5}, {.id = 8}, {.id = 9}};
static struct node_view views[KV_ARRAY_COUNT(nodes)];
static char auth_dir[300];

static void views_reset(void)
{
    for (size_t i = 0; i < KV_ARRAY_COUNT(views); i++) {
        views[i] =
            (struct node_view){.node = &nodes[i],
                               .has_auth = true,
                               .auth = {.state = KV_DOOR_LOCKED, .strangers = ""}};
    }
}

static int lines(struct ctl *ctl)
{
    const struct kv_cluster map = {.nodes = nodes,
                                   .nodes_count = KV_ARRAY_COUNT(nodes)};

    ctl->tls_dir = ctl->values[CTL_OPT_CONTEXT];
    auth_lines_print(ctl, &(struct status){.map = &map, .views = views});
    return CTL_OK;
}

static int objects(struct ctl *ctl)
{
    for (size_t i = 0; i < KV_ARRAY_COUNT(views); i++) {
        json_t *out = json_object();

        views[i].ctl = ctl;
        auth_json_node_add(&views[i], out);
        ctl_json_print(out);
    }
    return CTL_OK;
}

static void shows_disabled_authentication_if_any_node_has_tls(void **state)
{
    struct box *box = *state;
    static const struct kv_authority two[] = {{{0xab, [31] = 1}, 700, 12, false},
                                              {{0xcd}, DAYS(900), 34, true}};

    views_reset();
    part_says(box, lines, "status", "");
    for (size_t i = 0; i < KV_ARRAY_COUNT(views); i++) {
        views[i].auth.state = KV_DOOR_OPEN;
    }
    part_says(box, lines, "status", "");
    views[0].has_auth = false;
    views[1].auth = (struct kv_door_info){
        KV_DOOR_MOVING, 5, DAYS(800), two, 2, .strangers = "10.0.0.7,10.0.0.8"};
    views[2].auth.state = KV_DOOR_MOVING;
    part_says(box, lines, "status",
              "|\n"
              "| authentication is not required at node 5; unauthenticated clients: "
              "10.0.0.7,10.0.0.8\n"
              "| authentication is not required at node 8; all clients log in\n"
              "| authentication is not required at node 9: it runs without --tls\n");
    views[2].auth.state = KV_DOOR_LOCKED;
    part_says(
        box, objects, "status",
        "| {}\n"
        "| {\"door\":\"moving\",\"strangers\":\"10.0.0.7,10.0.0.8\","
        "\"certificate_until_ms\":1969120000000,"
        "\"authorities\":[{\"hash\":\"ab00000000000000000000000000000000000000000000000"
        "000000000000001\",\"until_ms\":700,\"connections\":12,\"signs_node\":false},"
        "{\"hash\":\"cd00000000000000000000000000000000000000000000000000000000000000\""
        ",\"until_ms\":1977760000000,\"connections\":34,\"signs_node\":true}]}\n"
        "| {\"door\":\"locked\",\"strangers\":\"\",\"certificate_until_ms\":0,"
        "\"authorities\":[]}\n"
        "| {\"door\":\"open\"}\n");
}

static void periods_set(uint64_t ms)
{
    for (size_t i = 0; i < 4; i++) {
        views[i].auth.warn_ms = views[i].auth.authority_warn_ms = ms;
    }
}

static void warns_of_expiry_within_each_nodes_period(void **state)
{
    struct box *box = *state;
    static const struct kv_authority first[] = {{{1}, DAYS(4), 0, false},
                                                {{2}, DAYS(50), 0, true}};
    static const struct kv_authority second[] = {{{3}, DAYS(30), 0, true}};
    static const struct kv_authority third[] = {{{4}, DAYS(40), 0, true}};

    views_reset();
    views[0].auth = (struct kv_door_info){KV_DOOR_LOCKED, 5, DAYS(60) + 1,
                                          first,          2, .strangers = ""};
    periods_set(DAYS(60) - DAYS(0));
    part_says(box, lines, "status",
              "|\n"
              "| the CA certificate expires 2030-05-06: kvctl cert rotate DIR\n");
    views[1].auth =
        (struct kv_door_info){KV_DOOR_LOCKED, 5, DAYS(60), second, 1, .strangers = ""};
    views[2].auth =
        (struct kv_door_info){KV_DOOR_LOCKED, 5, DAYS(0), third, 1, .strangers = ""};
    views[3].auth.until_ms = DAYS(0) - 1;
    periods_set(DAYS(60) - DAYS(0));
    run_ok(box, "cert create prod a --context none");
    part_says(
        box, lines, "status --context prod/root",
        "|\n"
        "| the certificate of node 5 expires 2030-05-16: kvctl cert renew prod\n"
        "| the certificate of node 8 expires 2030-03-17 17:46 UTC: kvctl cert renew "
        "prod\n"
        "| the certificate of node 9 expired 2030-03-17 17:46 UTC: kvctl cert renew "
        "prod\n"
        "| the CA certificate expires 2030-04-16: kvctl cert rotate prod\n");

    periods_set(1000);
    views[2].auth.until_ms = DAYS(1);
    views[3].auth.is_intermediate_first = true;
    part_says(
        box, lines, "status",
        "|\n"
        "| an intermediate CA certificate of node 9 expired 2030-03-17 17:46 UTC: put "
        "the renewed CA certificate into tls.crt\n");
}

static int head(struct ctl *ctl)
{
    const struct kv_result *r = NULL;
    int status = ctl_call(ctl, kv_map(), &r);
    json_t *out = json_object();

    kv_result_free(r);
    if (status == CTL_OK) {
        auth_head_print(ctl);
        auth_json_add(ctl, out);
    }
    ctl_json_print(out);
    return status;
}

static void the_head_names_the_context_and_the_user(void **state)
{
    struct box *box = *state;
    const char *node = fake_server_endpoint(box->server);

    file_create("config/kvctl/plain/url", node);
    part_says(box, head, textf("status --endpoints %s", node), "| {}\n");
    part_says(box, head, "status --context plain",
              "| context plain\n"
              "|\n"
              "| {\"context\":\"plain\"}\n");
    run_ok(box, textf("cert create prod %s", node));
    (void)snprintf(auth_dir, sizeof auth_dir, "%s/prod/node1", box->directory);
    fake_server_lock(box->server, (struct fake_lock){auth_dir, "shop", "word"});
    part_says(box, head, "status",
              "| context prod, as root until 2030-03-24\n"
              "|\n"
              "| {\"context\":\"prod\",\"user\":\"root\"}\n");
    stdin_set(box, "word");
    part_says(box, head,
              textf("status --endpoints kvds://shop@%s/?ca=prod/ca.crt --secret-file -",
                    node),
              "| as shop\n"
              "|\n"
              "| {\"user\":\"shop\"}\n");
}

enum {
    IDS_COUNT = 40,
    LISTS_COUNT = 6
};

/* A status whose lists are 100, 101 ..., 200, 201 ..., and so on. */
static void lists_script(struct box *box)
{
    static const char *const names[LISTS_COUNT] = {"joining", "leaving", "away",
                                                   "readers", "silent",  "silent_s"};
    struct buf b;

    buf_init(&b, 4096);
    pack_nil(&b);
    pack_map(&b, LISTS_COUNT + 6);
    pack_str(&b, "at");
    pack_array(&b, 6);
    for (int i = 0; i < 4; i++) {
        pack_uint(&b, 1);
    }
    pack_str(&b, "linearizable");
    pack_uint(&b, 0);
    pack_str(&b, "node");
    pack_uint(&b, 1);
    pack_str(&b, "cluster");
    pack_str(&b, "00000000000000c1");
    pack_str(&b, "epoch");
    pack_uint(&b, 6);
    pack_str(&b, "nodes");
    pack_array(&b, 0);
    pack_str(&b, "groups");
    pack_array(&b, 0);
    for (uint32_t i = 0; i < LISTS_COUNT; i++) {
        pack_str(&b, names[i]);
        pack_array(&b, IDS_COUNT);
        for (uint32_t k = 0; k < IDS_COUNT; k++) {
            pack_uint(&b, 100 * (i + 1) + k);
        }
    }
    fake_server_script(box->server, (struct fake_step){.method = RPC_CLUSTER_STATUS,
                                                       .action = FAKE_TAIL,
                                                       .tail = buf_bytes(&b),
                                                       .times = FAKE_FOREVER});
    buf_close(&b);
}

/* 1: the list is whole, 0: it is empty; 100: neither. */
static int list_mark(const uint32_t *ids, size_t count, uint32_t first)
{
    for (uint32_t i = 0; i < count; i++) {
        if (count != IDS_COUNT || ids == NULL || ids[i] != first + i) {
            return 100;
        }
    }
    return count > 0;
}

/* Asks with ever more memory, until all lists are there. */
static int lists_sweep(struct ctl *ctl)
{
    const struct kv_result *r = NULL;
    struct status s;
    int status = view_all(ctl, &s, &r);
    const struct arena own = ctl->arena;
    int least = LISTS_COUNT;
    int marks = 0;

    if (status != CTL_OK) {
        return status;
    }
    /* The first 128 bytes hold the addresses. */
    for (size_t room = 128; marks < LISTS_COUNT && room < 8192; room += 64) {
        const struct node_view *v = &s.views[0];

        arena_init(&ctl->arena, 64, room);
        (void)view_auth_again(ctl, &s);
        marks = list_mark(v->joining, v->joining_count, 100) +
                list_mark(v->leaving, v->leaving_count, 200) +
                list_mark(v->away, v->away_count, 300) +
                list_mark(v->readers, v->readers_count, 400) +
                list_mark(v->silent, v->silent_count, 500) +
                list_mark(v->silent_s, v->silent_count, 600);
        least = KV_MIN(least, marks);
        arena_close(&ctl->arena);
    }
    ctl->arena = own;
    kv_result_free(r);
    printf("from %d to %d lists\n", least, marks);
    return CTL_OK;
}

static void without_memory_a_list_of_nodes_is_whole_or_empty(void **state)
{
    struct box *box = *state;

    lists_script(box);
    part_says(box, lists_sweep,
              textf("status --endpoints %s", fake_server_endpoint(box->server)),
              "| from 0 to 6 lists\n");
}

static const struct CMUnitTest tests[] = {
    WITH_TRANSCRIPT(shows_disabled_authentication_if_any_node_has_tls),
    WITH_TRANSCRIPT(warns_of_expiry_within_each_nodes_period),
    WITH_TRANSCRIPT(the_head_names_the_context_and_the_user),
    WITH_TRANSCRIPT(without_memory_a_list_of_nodes_is_whole_or_empty),
};

BOX_MAIN("client/kvctl_status_auth", tests)
