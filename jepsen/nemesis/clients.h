/* jepsen/nemesis/clients.h - what the faults of a user's program share.
 *
 * Most of them wait for a request or a lock of the program. Meanwhile they hold the
 * schedule, and nemesis_work() calls their f->work.
 *
 * Threads: the nemesis's owner. */
#ifndef KV_JEPSEN_NEMESIS_CLIENTS_H
#define KV_JEPSEN_NEMESIS_CLIENTS_H

#include "jepsen/nemesis/nemesis_parts.h"

enum {
    CLIENTS_ASK_MS = 500,
};

/* The trigger at one moment. */
struct clients_aim {
    struct trigger_shot shot;
    bool has_requests; /* The program has sent any. */
    bool has_target;
    bool has_looped;
    bool is_holding; /* A write is held, or its response is expected. */
    uint32_t held;   /* Writes so far. */
};

/* For nemesis_action.open. */
const char *clients_open(struct nemesis *n);
const char *clients_proxy_open(struct nemesis *n);

/* Call first in `begin`. Describes the fault, to which out->text may add. */
void clients_begin(struct nemesis_fault *f, struct nemesis_outcome *out,
                   const char *text);

/* Holds the schedule with this next step, or releases it if `work` is NULL. */
void clients_hold(struct nemesis *n, struct nemesis_fault *f,
                  void (*work)(struct nemesis *n, struct nemesis_fault *f));

/* Sets f->effect.copy to the next copy that runs. The copies take turns, so that a few
 * faults reach the one that leads an election. Returns false if none runs. */
bool clients_choose(struct nemesis *n, struct nemesis_fault *f, uint32_t *turn);

/* `number` counts from 1. */
struct copy *clients_copy(struct nemesis *n, uint32_t number);

/* Arms the trigger with f->order. */
void clients_arm(struct nemesis *n, struct nemesis_fault *f);
struct clients_aim clients_aim(struct nemesis *n);

/* Returns the shot, whose copy the caller must thaw if it is frozen. */
struct trigger_shot clients_disarm(struct nemesis *n, struct nemesis_fault *f);

/* Lets the traffic of a copy flow again. */
void clients_thaw(struct nemesis *n, uint32_t number);

/* Has the fault waited long enough for a request that suits it? */
bool clients_give_up(struct nemesis_fault *f, const struct clients_aim *aim);

/* Sets f->effect.text. */
void clients_tell(struct nemesis_fault *f, const char *format, ...) KV_PRINTF(2, 3);

#endif
