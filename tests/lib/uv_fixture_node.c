/* tests/lib/uv_fixture_node.c - the stub node. */
#include "tests/lib/uv_fixture_node.h"

#include "common/base/check.h"
#include "server/node_memory.h"

struct stub stub;

static void stub_event(void)
{
    stub.told++;
}

void node_config_init(struct node_config *c)
{
    memset(c, 0, sizeof *c);
}

void node_link_open(struct node *n, uint64_t link, bool dialed,
                    const struct env_from *from)
{
    (void)n;
    stub.from = *from;
    stub_event();
    stub.links_open++;
    if (dialed) {
        stub.last_link = link;
    } else {
        stub.last_link_in = link;
    }
}

void node_link_data(struct node *n, uint64_t link, const uint8_t *data, size_t len)
{
    (void)n;
    (void)link;
    (void)data;
    stub_event();
    stub.link_bytes += len;
}

void node_partition_set(struct node *n, const struct node_partition *partition)
{
    (void)n;
    (void)partition;
    KV_UNREACHABLE(); /* There is no --partition-file. */
}

void node_link_denied(struct node *n, uint64_t link)
{
    (void)n;
    (void)link;
    stub.links_denied++;
}

void node_link_closed(struct node *n, uint64_t link, bool refused)
{
    (void)n;
    (void)link;
    stub_event();
    stub.links_closed++;
    stub.last_refused = refused;
}

bool node_conn_open(struct node *n, uint64_t conn, const struct env_from *from)
{
    (void)n;
    stub.from = *from;
    stub_event();
    stub.conns_open++;
    stub.last_conn = conn;
    return stub.accepts;
}

bool node_input_is_short(const struct node *n)
{
    (void)n;
    return stub.is_input_short;
}

void node_conn_data(struct node *n, uint64_t conn, const uint8_t *data, size_t len)
{
    (void)n;
    stub_event();
    stub.bytes += len;
    stub.data_events++;
    if (stub.at_data != NULL) {
        stub.at_data(&stub, conn);
    }
    if (stub.echoes) {
        stub.send_rc = stub.env->ops->conn_send(stub.env, conn, kv_bytes(data, len));
    }
}

void node_conn_closed(struct node *n, uint64_t conn)
{
    (void)n;
    (void)conn;
    stub_event();
    stub.conns_closed++;
}

void node_disk_done(struct node *n, struct disk_job *job)
{
    (void)n;
    stub_event();
    stub.jobs_done++;
    stub.last_job = job;
}

void node_tick(struct node *n)
{
    (void)n;
    stub_event();
    stub.ticks++;
    stub.deadline_ms = stub.env->ops->now_ms(stub.env) + 20;
}

uint64_t node_deadline_ms(const struct node *n)
{
    (void)n;
    return stub.deadline_ms;
}

void node_stalled(struct node *n, uint32_t ms)
{
    (void)n;
    (void)ms;
}

void node_turn_end(struct node *n)
{
    (void)n;
    stub.turns++;
    stub.empty_turns += stub.told == 0;
    stub.told = 0;
    if (stub.at_turn_end != NULL) {
        stub.at_turn_end(&stub);
    }
}

void node_stop(struct node *n)
{
    (void)n;
    stub_event();
    stub.stopped = true;
}

bool node_stopped(const struct node *n)
{
    (void)n;
    return stub.stopped && stub.stop_at_once;
}

void node_memory_add(struct node *n, struct memory_usage *u)
{
    (void)n;
    (void)u;
}

/* These two replace server/disk.c. */
enum disk_lane disk_job_lane(enum disk_kind kind)
{
    return kind == DISK_LOG ? DISK_LANE_LOG : DISK_LANE_STATE;
}

void disk_job_run(struct disk_job *job)
{
    job->result = 0;
}

static void stub_reset(struct uv_env *e)
{
    memset(&stub, 0, sizeof stub);
    stub.env = &e->env;
    stub.accepts = true;
    stub.echoes = true;
    stub.stop_at_once = true;
    stub.deadline_ms = e->env.ops->now_ms(&e->env) + 20;
}

void edge_open(struct edge *self, uint32_t max_connections, uint32_t slow_ms,
               int log_fd)
{
    struct config_address at = {.host = "127.0.0.1"};
    struct uv_env_options o = {.max_connections = max_connections,
                               .slow_ms = slow_ms,
                               .clients_out_max = 64 * 1024 * 1024,
                               .log = &self->log};
    char error[CONFIG_ERROR_BYTES];

    log_sink_init(&self->log, log_fd, LOG_DEBUG);
    KV_ASSERT(uv_env_init(&self->e, &o) == 0);
    stub_reset(&self->e);
    KV_ASSERT(uv_net_listen(&self->e.net, UV_SOCK_CLIENT, &at, &self->client_port,
                            error, sizeof error) == 0);
    KV_ASSERT(uv_net_listen(&self->e.net, UV_SOCK_LINK_IN, &at, &self->peer_port, error,
                            sizeof error) == 0);
    KV_ASSERT(uv_net_listen(&self->e.net, UV_SOCK_MONITORING, &at, &self->http_port,
                            error, sizeof error) == 0);
    uv_env_attach(&self->e, (struct node *)&stub);
}
