/* tests/sim/options.h - how to run a seed, as a command line says it and repeats it.
 *
 * Whatever narrows a run down can be said on the command line, so that a failure
 * prints the command that repeats it, and --shrink one that is smaller.
 *
 * Threads:  one.
 */
#ifndef KV_TESTS_SIM_OPTIONS_H
#define KV_TESTS_SIM_OPTIONS_H

#include <stdio.h>

#include "tests/sim/sim.h"

enum {
    OPTIONS_SKIP_MAX = 4096, /* Faults that can be left out by number. */
};

/* A bit for each fault: options_fault_bit(). */
__extension__ typedef unsigned __int128 options_faults;

/* How to run a seed. */
struct sim_options {
    uint32_t time_ms;       /* Of faults. */
    struct sim_swarm fixed; /* What is not 0 stands in for what the seed draws. */
    options_faults without; /* Those that are off. */
    uint8_t skip[OPTIONS_SKIP_MAX / 8]; /* Bits: faults by number, from 1. */
    bool reshards;                      /* Every seed has the fault `groups`. */
    bool wan;                           /* Every seed has the fault `wan`. */
    bool steady;                        /* Every seed is a steady seed (wan.h). */
    bool partitions;                    /* Every seed is one of partition.h. */
    bool degraded;                      /* Every seed is one of degraded.h. */
    bool overload;                      /* Every seed is one of overload.h. */
    bool aged;                          /* Every seed is one of age.h. */
    bool indirect;                      /* No seed disables indirect links. */
    bool trusts;                        /* Every seed has the fault of trust.h. */
    bool strains;                       /* Every seed has the faults of strain.h. */
    bool probes;                        /* Nodes get health checks (probes.h). */
    bool trace, heartbeats;
    bool silent;         /* No report of a failure. */
    const char *program; /* For the command that repeats it; NULL: build/kvsim. */
};

/* The whole command. */
struct sim_command {
    struct sim_options run;
    uint64_t first, last; /* Seeds. */
    uint32_t jobs;        /* Processes; 0: in this one. */
    bool quiet, shrink, twice, prints_digests;
    const char *coverage; /* File, or NULL. */
};

/* Returns 0; 1: all is said, exit with 0; 2: wrong usage, said on stderr. */
int options_parse(int argc, char **argv, struct sim_command *out);
/* Writes " --time 7s --without crash,loss": what differs from a plain run. */
void options_print(const struct sim_options *o, FILE *out);

/* Faults that can be switched off, numbered from 0; NULL behind the last. Several
 * strengths of a fault share its name: all of them are meant. */
const char *options_fault_name(uint32_t number);
/* Its bit in `without`. */
options_faults options_fault_bit(uint32_t number);
bool options_fault_is_on(const struct sim_swarm *w, uint32_t number);
/* Do the options switch off the fault with this name? */
bool options_is_without(const struct sim_options *o, const char *name);
/* Do the options select faults or clients, which a seed must then not replace? */
bool options_are_restricted(const struct sim_options *o);
/* Switches off what the options leave out. */
void options_apply(const struct sim_options *o, struct sim_swarm *w);

static inline bool options_skips(const struct sim_options *o, uint64_t fault)
{
    return fault < OPTIONS_SKIP_MAX && ((o->skip[fault / 8] >> (fault % 8)) & 1) != 0;
}
static inline void options_skip(struct sim_options *o, uint64_t fault, bool on)
{
    uint8_t bit = (uint8_t)(1u << (fault % 8));

    if (fault < OPTIONS_SKIP_MAX) {
        o->skip[fault / 8] =
            (uint8_t)(on ? o->skip[fault / 8] | bit : o->skip[fault / 8] & ~bit);
    }
}

#endif
