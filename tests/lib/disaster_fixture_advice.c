/* tests/lib/disaster_fixture_advice.c - reads messages as an operator does. */
#include <jansson.h>
#include <stdlib.h>

#include "server/admin/admin.h"
#include "server/recovery/rollback_detect.h"
#include "tests/lib/disaster_fixture.h"

static bool words_skip(const char **io_text, const char *words)
{
    bool begins = strncmp(*io_text, words, strlen(words)) == 0;

    *io_text += begins ? strlen(words) : 0;
    return begins;
}

/* Reads "node 3" or "nodes 1, 2 and 4". Returns 0 if the text begins otherwise. */
static uint32_t list_read(const char **io_text)
{
    const char *at = *io_text;
    bool has_more = words_skip(&at, "node ") || words_skip(&at, "nodes ");
    uint32_t nodes = 0;

    while (has_more && *at >= '1' && *at <= '9') {
        nodes |= 1u << (*at - '0');
        *io_text = ++at;
        has_more = words_skip(&at, ", ") || words_skip(&at, " and ");
    }
    return nodes;
}

/* Returns the first list of nodes that stands between these words, or 0. */
static uint32_t list_find(const char *text, const char *before, const char *after)
{
    for (; *text != '\0'; text++) {
        const char *at = text;
        uint32_t nodes = words_skip(&at, before) ? list_read(&at) : 0;

        if (nodes != 0 && words_skip(&at, after)) {
            return nodes;
        }
    }
    return 0;
}

/* Takes the command of a message, unless there is one already. */
static void message_read(const struct disaster *d, const char *text,
                         struct disaster_advice *io)
{
    uint32_t held = 0, running = 0, suspected = 0;

    for (uint32_t i = 1; i <= d->net->nodes_count; i++) {
        const struct node *n = d->net->nodes[i].node;

        running |= (uint32_t)(n != NULL && n->identity.cluster != 0) << i;
        held |= (uint32_t)(n != NULL && serving_waits_for(n, SERVING_GENERATION)) << i;
        suspected |= (uint32_t)(n != NULL && rollback_detect_is_suspected(n)) << i;
    }
    io->names_rescue |= strstr(text, "help rescue") != NULL ||
                        strstr(text, "rescue plan") != NULL ||
                        strstr(text, "help restore") != NULL;
    io->later |= list_find(text, "", " runs with later data") |
                 list_find(text, "", " run with later data");
    if (io->commands != 0) {
        return;
    }
    io->nodes = list_find(text, "stop ", ", run kvd --restored on ");
    if (io->nodes != 0) {
        io->commands = COMMAND_RESTORED;
    } else if (strstr(text, "stop each waiting node, run kvd --trusted") != NULL) {
        io->commands = COMMAND_TRUSTED;
        io->nodes = held;
    } else if (strstr(text, "each node with this finding, run kvd --trusted") != NULL) {
        io->commands = COMMAND_TRUSTED;
        io->nodes = suspected;
    } else if (strstr(text, "Then run kvd --restored on each node") != NULL) {
        io->commands = COMMAND_RESTORED;
        io->nodes = running;
    }
    if (io->commands != 0 || io->text[0] == '\0') {
        (void)snprintf(io->text, sizeof io->text, "%s", text);
    }
    if (io->commands != 0) {
        io->stay = list_find(text, "The writes of ", " stay");
        io->given_up = list_find(text, "The writes that only ", " has are given up") |
                       list_find(text, "The writes that only ", " have are given up");
        io->undetermined = list_find(text, "For ", " the result is not determined");
    }
    if (io->commands != 0 && strstr(text, "only absent nodes have are given up")) {
        io->given_up = ~running;
        io->undetermined = running;
    }
    if (io->commands != 0 && strstr(text, "may have the only copy of some writes")) {
        io->undetermined = running;
    }
}

/* Reads the findings that a node has collected; the first call starts a collection. */
static void findings_read(const struct disaster *d, struct node *n,
                          struct disaster_advice *io)
{
    json_t *report, *finding;
    const char *type;
    struct buf b;
    size_t i;

    buf_init(&b, 1 << 20);
    (void)admin_get(n, "/v1/cluster", "", &b, &type);
    report = json_loadb((const char *)b.data, b.len, 0, NULL);
    if (report == NULL) { /* A node without data answers with one line. */
        buf_append(&b, "", 1);
        message_read(d, (const char *)b.data, io);
    }
    json_array_foreach(json_object_get(report, "findings"), i, finding)
    {
        const char *command = json_string_value(json_object_get(finding, "command"));

        message_read(d, command != NULL ? command : "", io);
    }
    json_decref(report);
    buf_close(&b);
}

void disaster_advice_read(struct disaster *d, struct disaster_advice *out)
{
    struct disaster_advice outdated = {0};
    struct net *net = d->net;

    *out = (struct disaster_advice){0};
    for (uint32_t id = 1; id <= net->nodes_count; id++) {
        if (net->nodes[id].up &&
            serving_waits_for(net->nodes[id].node, SERVING_GENERATION)) {
            message_read(d, serving_text(net->nodes[id].node), out);
        }
    }
    for (uint32_t pass = 0; pass < 2 && out->commands == 0; pass++) {
        net_run_ms(net, pass * 1200);
        for (uint32_t id = 1; id <= net->nodes_count; id++) {
            if (net->nodes[id].up) {
                findings_read(d, net->nodes[id].node, pass == 0 ? &outdated : out);
            }
        }
    }
}

bool disaster_is_refused(const struct disaster *d, uint32_t id)
{
    return d->net->nodes[id].halt_code == KV_ELOST &&
           strstr(d->net->nodes[id].halt_text, "abandoned history") != NULL &&
           strstr(d->net->nodes[id].halt_text, "kvctl node ") != NULL;
}
