/* jepsen/env/race.h - holds a write of a program, so that others overtake it.
 *
 * A write that depends on a read is wrong if the keys change between the two. So the
 * proxy holds the write until another one has changed what the copy has read. Only the
 * connections of that call wait, which lets the copy's own threads overtake it too. If
 * the node still applies the write, that is a *finding*. It proves no bug, because the
 * write may not depend on the read, so it only explains a failure of the program.
 *
 * It performs no I/O. Threads: one at a time. */
#ifndef KV_JEPSEN_ENV_RACE_H
#define KV_JEPSEN_ENV_RACE_H

#include "jepsen/wire/wire.h"

enum {
    RACE_READS_MAX = 32,
    RACE_HOLD_MS_MAX = 2500,
    RACE_ANSWER_MS = 1000, /* For so long, the response to a released write may take. */
    RACE_TEXT_BYTES = 2 * WIRE_TEXT_BYTES + 240,
};

/* The latest keys that a copy has read. It starts zeroed with each process. */
struct race_reads {
    struct wire_span ring[RACE_READS_MAX];
    uint64_t count;
    /* The copy's latest step, which is some reads and then some writes, begins here. */
    uint64_t step_begin;
    bool has_written; /* In that step. */
};

/* Why an applied write is suspect, in rising order. */
enum race_hazard {
    RACE_SKEW,        /* The copy had read another key, which has changed. */
    RACE_LOST_UPDATE, /* A changed read includes a key that it writes. */
    RACE_UNFENCED,    /* Its lease has expired, and the write has no fencing token. */
    RACE_HAZARDS,
};

/* The sum of a run's races. */
struct race_record {
    uint32_t held, overtaken;
    struct race_finding {
        uint64_t ms;
        char text[RACE_TEXT_BYTES]; /* Sentences for people; "": there is none. */
    } findings[RACE_HAZARDS];       /* The latest of each kind. */
    struct race_finding hold;       /* The latest hold; it may outlast a timeout. */
};

/* The latest race. It starts zeroed. */
struct race {
    struct wire_request write;
    uint32_t copy;
    uint64_t end_ms; /* The write waits until then. */
    bool is_open;    /* Its response has not arrived. */
    bool has_rival;  /* Any other write was applied meanwhile. */
    /* The reads on which it may depend. */
    struct wire_span reads[RACE_READS_MAX];
    uint32_t reads_count;
    uint32_t changes_left; /* Of those keys, until it is released. */
    struct race_finding if_applied;
    enum race_hazard hazard;
    struct race_record record;
};

void race_reads_note(struct race_reads *reads, const struct wire_request *request);

/* Holds a write until later writes have changed the copy's reads so many times, but at
 * most for RACE_HOLD_MS_MAX and for half of its deadline. With 0 `changes`, it only
 * follows the write, which the caller holds. */
void race_begin(struct race *r, uint32_t copy, const struct race_reads *reads,
                const struct wire_request *write, uint32_t changes, uint64_t now_ms);

/* Is the write still held, or its response expected? */
bool race_is_active(const struct race *r, uint64_t now_ms);

/* Is this request another attempt of the held write? */
bool race_is_retry(const struct race *r, const struct wire_request *request,
                   uint64_t now_ms);

/* Takes the response to any write of any copy. */
void race_response(struct race *r, uint32_t copy, const struct wire_message *response,
                   uint64_t now_ms);

/* Notes that the caller now passes on the write that it has held. */
void race_release(struct race *r, bool has_lost_lock, uint64_t now_ms);

#endif
