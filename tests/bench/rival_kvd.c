/* tests/bench/rival_kvd.c - a minimal MessagePack-RPC client that behaves like a Redis
 * client: it sends to the connected node, leader or not, and uses no sessions. */
#include <string.h>

#include "common/base/arena.h"
#include "common/base/err.h"
#include "rpc/scan.h"
#include "tests/bench/rival.h"

_Static_assert(RIVAL_FLIGHT_MAX <= 64, "a msgid is one byte, and a bit of `used`");

/* Responses arrive in any order. */
struct kvd {
    uint64_t begun[RIVAL_FLIGHT_MAX]; /* By msgid. */
    uint64_t used;                    /* A bit per msgid. */
    struct scan scan;
    size_t seen;     /* Bytes received of the current response. */
    uint8_t head[4]; /* Its first bytes: array of 4, 1, msgid, nil or an error. */
};

static void kvd_open(struct rival_client *c)
{
    struct kvd *w = kv_mem_zalloc(sizeof *w);

    if (w == NULL) {
        rival_die("out of memory");
    }
    scan_init(&w->scan, &scan_limits_response);
    c->wire = w;
}

static void bin_write(struct rival_client *c, const void *data, size_t len)
{
    uint8_t *at = rival_out(c, 5 + len);

    *at++ = 0xc6;
    for (int shift = 24; shift >= 0; shift -= 8) {
        *at++ = (uint8_t)(len >> shift);
    }
    memcpy(at, data, len);
}

static void kvd_request(struct rival_client *c, uint64_t begun_ns)
{
    struct rival *r = c->rival;
    struct kvd *w = c->wire;
    uint8_t id = (uint8_t)__builtin_ctzll(~w->used);
    uint8_t *at = rival_out(c, 11);
    char key[RIVAL_KEY_BYTES];
    size_t len = rival_key(r, key);

    memcpy(at, r->put ? "\x94\x00?\xa6kv.put\x92" : "\x94\x00?\xa6kv.get\x91", 11);
    at[2] = id;
    bin_write(c, key, len);
    if (r->put) {
        bin_write(c, r->value, r->value_bytes);
    }
    w->used |= UINT64_C(1) << id;
    w->begun[id] = begun_ns;
}

static void kvd_answer(struct rival_client *c)
{
    struct kvd *w = c->wire;
    uint8_t id = w->head[2];

    if (w->head[0] != 0x94 || w->head[1] != 1 || id >= RIVAL_FLIGHT_MAX ||
        (w->used >> id & 1) == 0) {
        rival_die("a response without a request");
    }
    w->used &= ~(UINT64_C(1) << id);
    rival_done(c, w->begun[id], w->head[3] == 0xc0);
}

static void kvd_take(struct rival_client *c, const uint8_t *data, size_t len)
{
    struct kvd *w = c->wire;

    while (len > 0) {
        size_t whole;
        int rc = scan_feed(&w->scan, data, len, &whole);

        if (w->seen < sizeof w->head) {
            memcpy(w->head + w->seen, data, KV_MIN(sizeof w->head - w->seen, len));
        }
        if (rc == KV_EAGAIN) {
            w->seen += len;
            return;
        }
        if (rc != 0) {
            rival_die("a malformed response");
        }
        data += whole - w->seen;
        len -= whole - w->seen;
        w->seen = 0;
        kvd_answer(c);
    }
}

static void kvd_close(struct rival_client *c)
{
    kv_mem_free(c->wire);
}

const struct rival_wire rival_kvd = {"kvd", kvd_open, kvd_request, kvd_take, kvd_close};
