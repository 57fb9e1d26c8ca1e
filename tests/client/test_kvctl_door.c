/* tests/client/test_kvctl_door.c - what `status` says of contexts, doors and
 * certificates. */
#include "tests/client/kvctl_desk.h"

#include "client/kvctl/look.h"

#define DAYS(count) (DESK_BEGIN_MS + (count)*TLS_DAY_MS)

static const struct kv_node nodes[] = {{.id = 3}, {.id = 5}, {.id = 8}, {.id = 9}};
static struct node_view views[KV_ARRAY_COUNT(nodes)];
static char door_dir[300];

static void views_reset(void)
{
    for (size_t i = 0; i < KV_ARRAY_COUNT(views); i++) {
        views[i] =
            (struct node_view){.node = &nodes[i],
                               .has_door = true,
                               .door = {.state = KV_DOOR_LOCKED, .strangers = ""}};
    }
}

static int lines(struct ctl *ctl)
{
    const struct kv_cluster map = {.nodes = nodes,
                                   .nodes_count = KV_ARRAY_COUNT(nodes)};

    ctl->tls_dir = ctl->values[CTL_OPT_CONTEXT];
    door_lines_print(ctl, &(struct status){.map = &map, .views = views});
    return CTL_OK;
}

static int objects(struct ctl *ctl)
{
    for (size_t i = 0; i < KV_ARRAY_COUNT(views); i++) {
        json_t *out = json_object();

        views[i].ctl = ctl;
        door_json_node_add(&views[i], out);
        ctl_json_print(out);
    }
    return CTL_OK;
}

static void open_doors_are_told_if_any_node_has_tls(void **state)
{
    struct box *box = *state;
    static const struct kv_authority two[] = {{{0xab, [31] = 1}, 700, 12, false},
                                              {{0xcd}, DAYS(900), 34, true}};

    views_reset();
    part_says(box, lines, "status", "");
    for (size_t i = 0; i < KV_ARRAY_COUNT(views); i++) {
        views[i].door.state = KV_DOOR_OPEN;
    }
    part_says(box, lines, "status", "");
    views[0].has_door = false;
    views[1].door = (struct kv_door_info){KV_DOOR_MOVING,     5, DAYS(800), two, 2,
                                          "10.0.0.7,10.0.0.8"};
    views[2].door.state = KV_DOOR_MOVING;
    part_says(box, lines, "status",
              "|\n"
              "| door open at node 5; without a login come: 10.0.0.7,10.0.0.8\n"
              "| door open at node 8; all that come log in\n"
              "| door open at node 9: it runs without --tls\n");
    views[2].door.state = KV_DOOR_LOCKED;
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

static void ends_are_told_from_60_days_before(void **state)
{
    struct box *box = *state;
    static const struct kv_authority first[] = {{{1}, DAYS(4), 0, false},
                                                {{2}, DAYS(50), 0, true}};
    static const struct kv_authority second[] = {{{3}, DAYS(30), 0, true}};
    static const struct kv_authority third[] = {{{4}, DAYS(40), 0, true}};

    views_reset();
    views[0].door =
        (struct kv_door_info){KV_DOOR_LOCKED, 5, DAYS(60) + 1, first, 2, ""};
    part_says(box, lines, "status",
              "|\n"
              "| the authority ends 2030-05-06: kvctl cert rotate DIR\n");
    views[1].door = (struct kv_door_info){KV_DOOR_LOCKED, 5, DAYS(60), second, 1, ""};
    views[2].door = (struct kv_door_info){KV_DOOR_LOCKED, 5, DAYS(0), third, 1, ""};
    views[3].door.until_ms = DAYS(0) - 1;
    does(box, "cert create prod a --context none");
    part_says(
        box, lines, "status --context prod/root",
        "|\n"
        "| the certificate of node 5 ends 2030-05-16: kvctl cert renew prod\n"
        "| the certificate of node 8 ends 2030-03-17 17:46 UTC: kvctl cert renew prod\n"
        "| the certificate of node 9 has ended, 2030-03-17 17:46 UTC: kvctl cert renew "
        "prod\n"
        "| the authority ends 2030-04-16: kvctl cert rotate prod\n");
}

static void a_node_that_half_of_all_do_not_hear_is_named(void **state)
{
    struct box *box = *state;
    static const uint32_t both[] = {5, 8}, one[] = {8};

    views_reset();
    views[0].silent = both;
    views[0].silent_count = 2;
    part_says(box, lines, "status", "");
    views[3].silent = one;
    views[3].silent_count = 1;
    part_says(
        box, lines, "status",
        "|\n"
        "| the others do not hear node 8: its certificate may be cut or of another "
        "authority; see their logs\n");
}

static int head(struct ctl *ctl)
{
    const struct kv_result *r = NULL;
    int status = ctl_call(ctl, kv_map(), &r);
    json_t *out = json_object();

    kv_result_free(r);
    if (status == CTL_OK) {
        door_head_print(ctl);
        door_json_add(ctl, out);
    }
    ctl_json_print(out);
    return status;
}

static void the_head_names_the_context_and_the_user(void **state)
{
    struct box *box = *state;
    const char *node = fake_server_endpoint(box->server);

    file_write("config/kvctl/plain/url", node);
    part_says(box, head, textf("status --endpoints %s", node), "| {}\n");
    part_says(box, head, "status --context plain",
              "| context plain\n"
              "|\n"
              "| {\"context\":\"plain\"}\n");
    does(box, textf("cert create prod %s", node));
    (void)snprintf(door_dir, sizeof door_dir, "%s/prod/node1", box->folder);
    fake_server_lock(box->server, (struct fake_lock){door_dir, "shop", "word"});
    part_says(box, head, "status",
              "| context prod, as root until 2030-03-24\n"
              "|\n"
              "| {\"context\":\"prod\",\"user\":\"root\"}\n");
    types(box, "word");
    part_says(box, head,
              textf("status --endpoints kvds://shop@%s/?ca=prod/ca.crt --secret-file -",
                    node),
              "| as shop\n"
              "|\n"
              "| {\"user\":\"shop\"}\n");
}

static const struct CMUnitTest tests[] = {
    AT_DESK(open_doors_are_told_if_any_node_has_tls),
    AT_DESK(ends_are_told_from_60_days_before),
    AT_DESK(a_node_that_half_of_all_do_not_hear_is_named),
    AT_DESK(the_head_names_the_context_and_the_user),
};

BOX_MAIN("client/kvctl_door", tests)
