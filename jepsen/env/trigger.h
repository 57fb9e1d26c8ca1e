/* jepsen/env/trigger.h - chooses the request of a program at which a fault strikes.
 *
 * The nemesis arms the trigger, and the proxy shows it each request and response before
 * it passes them on. The program waits for that response, so the fault lands between
 * two of its steps, however close they are.
 *
 * A run has time for only a few long faults, so they should strike different lines of
 * the program. A *site* approximates a line. It is the *shape* of a request, which is
 * its method and the constant part of its key, together with the shape of the copy's
 * previous request.
 *
 * It performs no I/O. Threads: one at a time. */
#ifndef KV_JEPSEN_ENV_TRIGGER_H
#define KV_JEPSEN_ENV_TRIGGER_H

#include "jepsen/env/race.h"

enum {
    TRIGGER_SITES_MAX = 256,         /* The last one stands for all further ones. */
    TRIGGER_DEADLINE_MS_MAX = 31000, /* No fault outlasts a longer timeout. */
};

enum trigger_kind {
    TRIGGER_NONE,
    TRIGGER_CRASH,   /* Freezes a copy before a request, or after an applied write. */
    TRIGGER_LOSS,    /* Drops all responses to an applied write, until its deadline. */
    TRIGGER_REFUSAL, /* Refuses a read or write until its deadline. */
    TRIGGER_RACE,    /* Holds writes that follow a read, one after another. */
    TRIGGER_PAUSE,   /* Freezes a copy before a write under a lock. */
    TRIGGER_KINDS,
};

/* What the proxy must do with a message. */
enum trigger_action {
    TRIGGER_PASS,
    TRIGGER_FREEZE, /* Queue it, and hold all traffic of the copy. */
    TRIGGER_DELAY,  /* Queue it, and hold its connection until race.end_ms. */
    TRIGGER_REFUSE, /* Answer the request instead of the node. */
    TRIGGER_DROP,
    TRIGGER_RESET, /* Drop it, and reset the connection. */
};

struct trigger_site {
    uint64_t shape, previous_shape;
    uint64_t seen; /* The number of its latest request. */
    uint64_t seen_ms;
    enum wire_kind kind;
    bool is_locked;  /* At that request, the copy held a lock. */
    bool has_read;   /* And it had read something. */
    bool has_effect; /* Its latest write has changed a key. */
    uint32_t holds;  /* Since the trigger was armed. */
    uint32_t hits[TRIGGER_KINDS];
    uint32_t crashes_after;
};

struct trigger_order {
    enum trigger_kind kind;
    /* A crash strikes at the sites that have had fewer. With 0, it strikes only at a
     * shape that has had none, because threads and errors keep making new sites. */
    uint32_t crashes_max;
    bool prefers_writes; /* A refusal strikes a read only if no write is known. */
};

/* The request at which the trigger has fired. */
struct trigger_shot {
    uint32_t copy; /* From 1; 0: it has not fired. */
    struct wire_text request;
    bool is_after; /* A crash follows the write. */
    uint64_t shape, call;
    /* A loss or refusal: */
    bool is_hidden; /* The client's timeout is too long, so a retry will succeed. */
    uint64_t deadline_ms; /* When the client gives up, at the earliest. */
    uint64_t end_ms;
};

/* It starts zeroed. */
struct trigger {
    struct trigger_order order;
    struct trigger_shot shot;
    struct race race; /* It outlasts the order. */
    struct trigger_site sites[TRIGGER_SITES_MAX];
    uint32_t sites_count;
    uint64_t requests;       /* So far, without those of the kinds OTHER and RENEW. */
    uint64_t armed_requests; /* That number when it was armed. */
    uint64_t armed_ms;
    bool has_looped; /* Since then, a site has occurred twice. */
};

/* What a copy has sent so far. It starts zeroed with each process. */
struct trigger_past {
    uint64_t previous_shape;
    struct race_reads reads;
};

/* The copy that has sent a request. */
struct trigger_sender {
    uint32_t copy; /* From 1. */
    bool is_locked;
    struct trigger_past *past;
};

/* Replaces the order, and forgets the shot. */
void trigger_arm(struct trigger *t, struct trigger_order order, uint64_t now_ms);

/* Sets the request's site, number and is_chosen, which return with the response. */
enum trigger_action trigger_request(struct trigger *t, struct trigger_sender sender,
                                    struct wire_request *request, uint64_t now_ms);
enum trigger_action trigger_response(struct trigger *t, uint32_t copy,
                                     const struct wire_message *response,
                                     uint64_t now_ms);

/* Has the program sent a request of this kind? */
bool trigger_knows(const struct trigger *t, enum wire_kind kind);

/* Is a site known at which the order could fire? */
bool trigger_has_target(const struct trigger *t);

#endif
