/* tests/sim/probes.c - probes nodes, also while a crowd exhausts their client port. */
#include "tests/sim/probes.h"

#include "server/admin/readiness.h"

enum {
    PROBES_EVERY_US = 200 * 1000,
    PROBES_CROWD_EVERY = 5,         /* Rounds. */
    PROBES_CROWD_BYTES = 64 * 1024, /* From each client; together above the limit. */
};

void probes_hear(struct sim *s, uint64_t conn, struct kv_bytes bytes)
{
    static const char line[] = "HTTP/1.1 ";
    char *statuses = s->probes.statuses;
    const uint8_t *at = bytes.data, *end = bytes.data + bytes.len;

    while (conn == s->probes.conn &&
           (at = memmem(at, (size_t)(end - at), line, strlen(line))) != NULL) {
        size_t len = strlen(statuses);

        at += strlen(line);
        snprintf(statuses + len, sizeof s->probes.statuses - len, "%.3s ",
                 (const char *)at);
    }
}

/* Connects clients until the node refuses one. Each sends a part of a large put. */
static void crowd_connect(struct sim *s, struct node *n)
{
    static const uint8_t put[PROBES_CROWD_BYTES] = {0x94, 0,    1,   0xa6, 'k',  'v',
                                                    '.',  'p',  'u', 't',  0x92, 0xa1,
                                                    'k',  0xc6, 0,   2,    0,    0};

    while (node_conn_open(n, ++s->next_id, NULL)) {
        node_conn_data(n, s->next_id, put, sizeof put);
    }
}

static void probe(struct sim *s, uint32_t id, bool has_crowd)
{
    static const char requests[] = "GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n"
                                   "GET /readyz HTTP/1.1\r\nHost: localhost\r\n\r\n"
                                   "GET /metrics HTTP/1.0\r\n\r\n";
    const struct env_from from = {
        .address = "127.0.0.1", .is_loopback = true, .is_monitoring = true};
    struct sim_node *n = &s->nodes[id];
    struct readiness readiness;
    uint64_t life = n->life, first = s->next_id + 1;
    const char *want;

    if (has_crowd) {
        crowd_connect(s, n->node);
    }
    s->probes.conn = ++s->next_id;
    s->probes.statuses[0] = '\0';
    if (node_conn_open(n->node, s->probes.conn, &from)) {
        node_conn_data(n->node, s->probes.conn, (const uint8_t *)requests,
                       strlen(requests));
    }
    want = readiness_get(n->node, &readiness) ? "200 200 200 " : "200 503 200 ";
    world_turn_end(s, id);
    if (n->life != life) {
        return; /* It crashed in this turn. */
    }
    if (strcmp(s->probes.statuses, want) != 0) {
        sim_fail(s, "node %u answers its probe with \"%s\", not \"%s\"%s", id,
                 s->probes.statuses, want,
                 has_crowd ? ", beside a crowd of clients" : "");
    }
    for (uint64_t conn = first; conn <= s->probes.conn; conn++) {
        node_conn_closed(n->node, conn);
    }
    world_turn_end(s, id);
}

void probes_step(struct sim *s)
{
    if (s->now_us < s->probes.due_us || s->healed) {
        return;
    }
    s->probes.due_us = s->now_us + PROBES_EVERY_US;
    s->probes.rounds++;
    for (uint32_t id = 1; id <= s->swarm.nodes && !sim_failed(s); id++) {
        if (world_is_up(s, id) && s->nodes[id].paused_until_us <= s->now_us &&
            s->nodes[id].busy_until_us <= s->now_us) {
            probe(s, id, s->probes.rounds % PROBES_CROWD_EVERY == 0);
        }
    }
}
