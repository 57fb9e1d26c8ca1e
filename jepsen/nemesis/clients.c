/* jepsen/nemesis/clients.c - see clients.h. */
#include "jepsen/nemesis/clients.h"

#include <stdarg.h>
#include <stdio.h>

#include "common/io/monotonic.h"

enum {
    TARGET_WAIT_MS = 12000, /* The program may first have to wait for a lease. */
    NO_TARGET_WAIT_MS = 2000,
};

const char *clients_open(struct nemesis *n)
{
    cluster_copies(n->c)->reads_requests = n->reads_requests;
    return n->copies > 0 ? NULL : "a program to test; add: -- PROGRAM";
}

const char *clients_proxy_open(struct nemesis *n)
{
    if (n->copies > 0 && cluster_env(n->c) != CLUSTER_PROXY) {
        return "--env proxy";
    }
    return clients_open(n);
}

void clients_begin(struct nemesis_fault *f, struct nemesis_outcome *out,
                   const char *text)
{
    f->begin_ms = monotonic_ms();
    snprintf(out->text, sizeof out->text, "%s%s", f->action->kind.name, text);
}

void clients_hold(struct nemesis *n, struct nemesis_fault *f,
                  void (*work)(struct nemesis *n, struct nemesis_fault *f))
{
    f->work = work;
    if (work != NULL) {
        n->holding = f;
    } else if (n->holding == f) {
        n->holding = NULL;
    }
}

struct copy *clients_copy(struct nemesis *n, uint32_t number)
{
    return &cluster_copies(n->c)->list[number - 1];
}

bool clients_choose(struct nemesis *n, struct nemesis_fault *f, uint32_t *turn)
{
    for (uint32_t i = 0; i < n->copies; i++) {
        const uint32_t number = (*turn)++ % n->copies + 1;

        if (clients_copy(n, number)->root != 0) {
            f->effect.copy = number;
            return true;
        }
    }
    clients_tell(f, "no copy of the program was running");
    return false;
}

/* ---- the trigger ---- */

void clients_arm(struct nemesis *n, struct nemesis_fault *f)
{
    struct copies *copies = cluster_copies(n->c);

    copies_lock(copies);
    trigger_arm(&copies->trigger, f->order, monotonic_ms());
    copies_unlock(copies);
}

struct clients_aim clients_aim(struct nemesis *n)
{
    struct copies *copies = cluster_copies(n->c);
    struct clients_aim aim;

    copies_lock(copies);
    aim = (struct clients_aim){
        .shot = copies->trigger.shot,
        .has_requests = copies->trigger.requests > 0,
        .has_target = trigger_has_target(&copies->trigger),
        .has_looped = copies->trigger.has_looped,
        .is_holding = race_is_active(&copies->trigger.race, monotonic_ms()),
        .held = copies->trigger.race.record.held,
    };
    copies_unlock(copies);
    return aim;
}

struct trigger_shot clients_disarm(struct nemesis *n, struct nemesis_fault *f)
{
    struct copies *copies = cluster_copies(n->c);
    struct trigger_shot shot = {0};

    if (f->order.kind == TRIGGER_NONE) {
        return shot; /* The trigger may belong to another fault by now. */
    }
    f->order.kind = TRIGGER_NONE;
    copies_lock(copies);
    shot = copies->trigger.shot;
    trigger_arm(&copies->trigger, f->order, monotonic_ms());
    copies_unlock(copies);
    return shot;
}

void clients_thaw(struct nemesis *n, uint32_t number)
{
    clients_copy(n, number)->is_frozen = false;
    cluster_copies_changed(n->c);
}

bool clients_give_up(struct nemesis_fault *f, const struct clients_aim *aim)
{
    const uint64_t now_ms = monotonic_ms();

    /* The time counts from the first request, however slowly the program starts. */
    if (!aim->has_requests || f->progress_ms == 0) {
        f->progress_ms = now_ms;
    }
    return now_ms - f->progress_ms >=
           (aim->has_target ? TARGET_WAIT_MS : NO_TARGET_WAIT_MS);
}

void clients_tell(struct nemesis_fault *f, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    vsnprintf(f->effect.text, sizeof f->effect.text, format, args);
    va_end(args);
}
