/* tests/server/txn/cross_model.h - a state-space model of cross-group transactions.
 *
 * It mirrors server/txn/coordinator.c, server/txn/group_txn.c and
 * server/apply/apply_cross.c, and uses the real txn_locks.c and txn_rule.h.
 *
 * Each group has one key, whose value lists its writers in order. A message arrives at
 * any time after it is sent, or never. Only DECIDE, whose term matters, needs a log:
 * any other entry that is applied late is equivalent to a late message.
 *
 * The receipt of a transaction is in its first group. A delegated attempt is decided
 * elsewhere; its PREPARE in that group reserves the receipt, and its END fills it.
 *
 * Not modeled: bars, fences, the option w, limits, and failing compares.
 *
 * Threads: one. */
#ifndef KV_TESTS_SERVER_TXN_CROSS_MODEL_H
#define KV_TESTS_SERVER_TXN_CROSS_MODEL_H

#include "server/apply/txn_locks.h"
#include "server/apply/txn_rule.h"

enum {
    GROUPS = 3,
    TRIES = 3,
    READER = TRIES, /* The reader's index in `claims`. */
    NOOP = TRIES,   /* A log entry that is not an attempt's DECIDE. */
};

enum rule {
    RULES_ALL,
    RULE_CONFIRMED,     /* txn.ask is a linearizable read. */
    RULE_INHERITED,     /* It replies void only after applying older terms, */
    RULE_IN_DOUBT,      /* and each DECIDE whose coordinator gave up; */
    RULE_OPEN,          /* never for an attempt in progress, */
    RULE_NAMED,         /* nor for a part that a decision names. */
    RULE_ASKS,          /* A part that stays prepared sends txn.ask. */
    RULE_TERM,          /* A DECIDE is valid only in its attempt's term. */
    RULE_SILENT,        /* Giving up on a DECIDE aborts no part. */
    RULE_REV,           /* An END names the PREPARE that voted. */
    RULE_TOLD,          /* A decision is forgotten after its last END. */
    RULE_SCAN_TERM,     /* A new leader delivers the decisions that it finds, */
    RULE_SCAN_IN_DOUBT, /* as does a leader after an in-doubt DECIDE. */
    RULE_AGE,           /* A lock holder does not wait for an older attempt. */
    RULE_ADMIT,         /* Apply checks the locks again. */
    RULE_SHARED,        /* Keys that are only read are locked too. */
    RULE_RECEIPT,       /* DECIDE keeps a receipt. */
    RULE_RESERVES,      /* A delegated PREPARE is refused if there is a receipt, */
    RULE_ONE_PENDING,   /* or a reservation; */
    RULE_PENDING,       /* and so is a DECIDE if there is a reservation. */
    RULE_FILLS,         /* The first group gets an END even without operations. */
    RULE_ANSWER,        /* The client gets its reply after the last END, */
    RULE_COPY,          /* and a duplicate after its own votes. */
    RULE_CHANGED,       /* A read's second round checks for changes, */
    RULE_SECOND,        /* and waits for locks. */
    RULE_GET,           /* A get waits for locks. */
    RULES_COUNT,
};

enum harm {
    HARM_NONE,
    HARM_PART,  /* A part is lost, or applied without a decision. */
    HARM_TWICE, /* A transaction or a part is applied twice. */
    HARM_ORDER, /* A vote did not see the state at the commit point. */
    HARM_EARLY, /* Acknowledged before all groups applied it. */
    HARM_READ,  /* A reader saw an impossible state, or went back. */
    HARM_WAITS, /* A wait never ends. */
};

enum reads {
    READS_NONE,
    READS_ROUNDS, /* A read-only kv.txn on all groups. */
    READS_GETS,   /* Consecutive gets. */
};

/* One possible attempt. */
struct plan {
    uint8_t txn;   /* 1..3; equal for duplicates and retries. */
    uint8_t first; /* The group that decides it. */
    /* For each group: w puts, g gets, c compares, - nothing. A delegated attempt has W
     * or C for the group with the receipt. */
    const char *ops;
    uint8_t age;
    bool is_next; /* Starts when the preceding attempt has failed. */
};

struct scenario {
    const char *name;
    struct plan plans[TRIES];
    uint8_t elections, copies; /* Total budgets; `copies` are duplicate PREPAREs. */
    enum reads reads;
};

enum phase {
    UNBORN,
    VOTING,
    DECIDING,
    TELLING,
    TOLD, /* Its decision is about to be forgotten. */
    FAILED,
    GONE,
};

enum answer {
    UNASKED,
    ASKED,
    VOTED,
    REFUSED,
};

/* An attempt's state in one group. Each share counts its own revisions. */
struct share {
    uint8_t answer, rev, seen; /* At the coordinator; `seen` is the value read. */
    bool is_told;
    bool has_prepare, was_sent; /* In flight; a duplicate may arrive. */
    bool has_drop, has_end;     /* These may arrive any number of times. */
    uint8_t prepares, held;     /* In the group; `held` is a revision, or 0. */
    bool is_void;
};

struct
try {
    uint8_t phase, term;
    uint8_t alone;      /* 1 + the group prepared first; 0: all at once. */
    uint8_t failed_at;  /* 1 + the group. */
    bool has_decide;    /* In flight. */
    uint8_t entry_term; /* Of its DECIDE in the log; 0: none. */
    bool has_client, is_decided;
    struct share shares[GROUPS];
};

/* The state from which a leader answers txn.ask. */
struct leader {
    uint8_t term;                /* 0: there is none. */
    uint8_t decisions;           /* A bit for each try. */
    uint8_t inherited, in_doubt; /* Entries that remain to be applied. */
};

struct group {
    uint8_t value; /* Two bits for each writer. */
    uint8_t log[TRIES + 2], log_count;
    bool must_scan;
    struct leader leader, deposed;
};

/* Bytes only, without padding: equal states have equal bytes. */
struct world {
    struct try tries[TRIES];
    struct group groups[GROUPS];
    uint8_t commits[TRIES], commits_count; /* Committed attempts, in order. */
    uint8_t receipts;                      /* A bit for each transaction. */
    uint8_t elections, copies;
    uint8_t looked[2], seen[GROUPS], floor; /* The reader: a bit for each group. */
    uint8_t harm;
};

struct model {
    const struct scenario *scenario;
    enum rule without;
    int groups_count, tries_count;
    struct claims claims[GROUPS][TRIES + 1];
    struct txn_locks tables[GROUPS][1 << TRIES]; /* For each set of holders. */
};

/* The arguments of a step. A step that is not enabled returns false without effect. */
struct at {
    const struct model *m;
    struct world *w;
    int t, g;
};

/* ---- queries ---- */

static bool holds(const struct at *a, enum rule rule)
{
    return a->m->without != rule;
}

static const struct plan *plan_of(const struct at *a)
{
    return &a->m->scenario->plans[a->t];
}

static struct try *try_of(const struct at *a)
{
    return &a->w->tries[a->t];
}

static struct share *share_of(const struct at *a)
{
    return &try_of(a)->shares[a->g];
}

static struct group *first_of(const struct at *a)
{
    return &a->w->groups[plan_of(a)->first];
}

static bool is_member(const struct plan *p, int g)
{
    return g != p->first && p->ops[g] != '-';
}

static bool writes(const struct plan *p, int g)
{
    return p->ops[g] == 'w' || p->ops[g] == 'W';
}

static bool reserves(const struct plan *p, int g)
{
    return p->ops[g] == 'W' || p->ops[g] == 'C';
}

static bool is_delegated(const struct plan *p)
{
    return strpbrk(p->ops, "WC") != NULL;
}

static bool has_work(const struct at *a, int g)
{
    const struct plan *p = plan_of(a);
    bool is_idle = p->ops[g] == 'c' || (p->ops[g] == 'C' && !holds(a, RULE_FILLS));
    struct part_member m = {.lists = is_idle ? 0 : 1 << RPC_TXN_THEN};

    return is_member(p, g) && txn_rule_has_work(&m, RPC_TXN_THEN);
}

static const struct prepared *holder_of(const struct at *a, int who, int g)
{
    unsigned set = 0;

    for (int t = 0; t < TRIES; t++) {
        set |= (a->w->tries[t].shares[g].held != 0 ? 1u : 0u) << t;
    }
    return txn_locks_holder(&a->m->tables[g][set], &a->m->claims[g][who],
                            &(struct attempt_id){.number = (uint64_t)who});
}

static bool may_wait(const struct at *a, const struct prepared *holder, bool is_alone)
{
    struct part p = {.age = plan_of(a)->age, .flags = is_alone ? PART_ALONE : 0};

    return txn_rule_waits(&p, holder->part.age) || !holds(a, RULE_AGE);
}

static void harm(const struct at *a, bool is_so, enum harm what)
{
    if (is_so && a->w->harm == HARM_NONE) {
        a->w->harm = (uint8_t)what;
    }
}

/* Returns a group's value after the first `count` commits, applied serially. */
static uint8_t truth(const struct at *a, int g, int count)
{
    unsigned value = 0;

    for (int i = 0; i < count; i++) {
        const struct plan *p = &a->m->scenario->plans[a->w->commits[i]];

        value = writes(p, g) ? value << 2 | p->txn : value;
    }
    return (uint8_t)value;
}

static bool value_has(unsigned value, unsigned txn)
{
    while (value != 0 && (value & 3) != txn) {
        value >>= 2;
    }
    return value != 0;
}

static bool has_receipt(const struct at *a)
{
    return (a->w->receipts >> plan_of(a)->txn & 1) != 0;
}

static bool is_reserved(const struct at *a)
{
    bool found = false;

    for (int t = 0; t < a->m->tries_count; t++) {
        const struct plan *p = &a->m->scenario->plans[t];

        for (int g = 0; p->txn == plan_of(a)->txn && g < a->m->groups_count; g++) {
            found = found || (reserves(p, g) && a->w->tries[t].shares[g].held != 0);
        }
    }
    return found;
}

/* True if apply_receipt_reserve() refuses the PREPARE. */
static bool receipt_refuses(const struct at *a)
{
    return reserves(plan_of(a), a->g) && share_of(a)->held == 0 &&
           ((has_receipt(a) && holds(a, RULE_RESERVES)) ||
            (is_reserved(a) && holds(a, RULE_ONE_PENDING)));
}

static bool is_committed(const struct at *a)
{
    bool found = false;

    for (int i = 0; i < a->w->commits_count; i++) {
        found = found || a->m->scenario->plans[a->w->commits[i]].txn == plan_of(a)->txn;
    }
    return found;
}

static void key_write(const struct at *a, int g)
{
    uint8_t *value = &a->w->groups[g].value;

    if (writes(plan_of(a), g)) {
        harm(a, value_has(*value, plan_of(a)->txn), HARM_TWICE);
        *value = (uint8_t)(*value << 2 | plan_of(a)->txn);
    }
}

/* ---- the coordinator ---- */

static void acknowledge(const struct at *a)
{
    const struct plan *p = plan_of(a);

    for (int g = 0; g < a->m->groups_count; g++) {
        harm(a, writes(p, g) && !value_has(a->w->groups[g].value, p->txn), HARM_EARLY);
    }
    try_of(a)->has_client = false;
}

/* The coordinator forgets the attempt and, with `drops`, aborts its parts. */
static void try_end(const struct at *a, enum phase phase, bool drops)
{
    struct try *x = try_of(a);

    x->phase = (uint8_t)phase;
    x->has_client = false;
    for (int g = 0; g < GROUPS; g++) {
        struct share *s = &x->shares[g];

        s->has_drop |= drops && (s->answer == ASKED || s->answer == VOTED);
        s->answer = UNASKED;
        s->is_told = false;
    }
}

static void try_fail(const struct at *a, int g)
{
    bool has_next = a->t + 1 < TRIES && plan_of(a)[1].is_next;

    try_of(a)->has_decide = false;
    try_of(a)->failed_at = (uint8_t)(has_next ? 1 + g : 0);
    try_end(a, has_next ? FAILED : GONE, true);
}

/* Requests the missing votes, or the decision once all votes have arrived. */
static void votes_go_on(const struct at *a)
{
    struct try *x = try_of(a);
    int refused = -1;
    bool are_all = true;

    for (int g = 0; g < GROUPS; g++) {
        if (x->shares[g].answer == ASKED) {
            return;
        }
        refused = refused < 0 && x->shares[g].answer == REFUSED ? g : refused;
    }
    if (refused >= 0) {
        try_fail(a, refused);
        return;
    }
    for (int g = 0; g < a->m->groups_count; g++) {
        struct share *s = &x->shares[g];

        if (is_member(plan_of(a), g) && s->answer == UNASKED &&
            (x->alone == 0 || x->alone == 1 + g ||
             x->shares[x->alone - 1].answer == VOTED)) {
            s->answer = ASKED;
            s->has_prepare = s->was_sent = true;
            are_all = false;
        }
    }
    x->phase = are_all ? DECIDING : VOTING;
    x->has_decide = are_all;
}

static bool begin_in(const struct at *a, uint8_t term)
{
    const struct plan *p = plan_of(a);
    struct try *x = try_of(a);
    int members = 0, alone = 0;

    if (x->phase != UNBORN || term == 0 || (p->is_next && x[-1].phase != FAILED)) {
        return false;
    }
    for (int g = 0; g < a->m->groups_count; g++) {
        members += is_member(p, g);
        alone = is_member(p, g) ? 1 + g : alone;
    }
    if (members > 1) {
        alone = p->is_next && x[-1].failed_at != 1 + p->first ? x[-1].failed_at : 0;
    }
    x->term = term;
    x->alone = (uint8_t)alone;
    x->has_client = true;
    if (!holds(a, RULE_COPY) && has_receipt(a)) {
        acknowledge(a);
    }
    votes_go_on(a);
    return true;
}

static bool begin(const struct at *a)
{
    return begin_in(a, first_of(a)->leader.term);
}

static bool begin_deposed(const struct at *a)
{
    return begin_in(a, first_of(a)->deposed.term);
}

/* Aborts for any reason, while the DECIDE is certainly in no log. */
static bool give_up(const struct at *a)
{
    const struct try *x = try_of(a);
    bool is_queued = x->phase == DECIDING && x->has_decide;

    if (!(a->g == plan_of(a)->first ? is_queued : share_of(a)->answer == ASKED)) {
        return false;
    }
    try_fail(a, a->g);
    return true;
}

/* Gives up while the DECIDE is in a log or in flight to another leader. */
static bool give_up_in_doubt(const struct at *a)
{
    struct group *first = first_of(a);
    const struct try *x = try_of(a);

    if (x->phase != DECIDING || (x->has_decide && x->term == first->leader.term)) {
        return false;
    }
    if (x->term == first->leader.term) {
        first->leader.in_doubt = holds(a, RULE_IN_DOUBT) ? first->log_count : 0;
        first->must_scan |= holds(a, RULE_SCAN_IN_DOUBT);
    } else if (x->term == first->deposed.term) {
        first->deposed.in_doubt = 1; /* It applies nothing more. */
    }
    try_end(a, GONE, !holds(a, RULE_SILENT));
    return true;
}

static void tell_go_on(const struct at *a)
{
    struct try *x = try_of(a);
    bool are_all = true;

    x->phase = TELLING;
    for (int g = 0; g < a->m->groups_count; g++) {
        if (has_work(a, g) && !x->shares[g].is_told) {
            x->shares[g].has_end = true;
            are_all = false;
        }
    }
    if (x->has_client && (are_all || !holds(a, RULE_ANSWER))) {
        acknowledge(a);
    }
    if (are_all) {
        try_end(a, (first_of(a)->leader.decisions >> a->t & 1) != 0 ? TOLD : GONE,
                false);
    }
}

/* ---- parts ---- */

static void part_lock(const struct at *a)
{
    struct share *s = share_of(a);

    if (s->held == 0) {
        s->held = ++s->prepares;
    }
}

static bool prepare(const struct at *a)
{
    struct share *s = share_of(a);
    const struct prepared *holder;

    if (s->answer != ASKED) {
        return false;
    }
    holder = holder_of(a, a->t, a->g);
    if (holder != NULL && may_wait(a, holder, try_of(a)->alone == 1 + a->g)) {
        return false;
    }
    s->has_prepare = false;
    s->answer = holder == NULL && !receipt_refuses(a) ? VOTED : REFUSED;
    if (s->answer == VOTED) {
        part_lock(a);
        s->rev = s->held;
        s->seen = a->w->groups[a->g].value;
    }
    votes_go_on(a);
    return true;
}

/* Applies a late or duplicate PREPARE, whose vote is not received. */
static bool prepare_unheard(const struct at *a)
{
    struct share *s = share_of(a);
    bool is_late = s->has_prepare && s->answer != ASKED;

    if (!s->was_sent || s->held != 0 ||
        (!is_late && a->w->copies == a->m->scenario->copies) ||
        holder_of(a, a->t, a->g) != NULL || receipt_refuses(a)) {
        return false;
    }
    s->has_prepare &= !is_late;
    a->w->copies = (uint8_t)(a->w->copies + !is_late);
    part_lock(a);
    return true;
}

/* Returns false if the END does not match the prepared part. */
static bool part_end(const struct at *a, uint8_t rev, enum rpc_txn_list list)
{
    struct share *s = share_of(a);

    if (s->held == 0 ||
        (!txn_rule_ends(&(struct part){.rev = rev, .list = list}, s->held) &&
         holds(a, RULE_REV))) {
        return false;
    }
    if (list == RPC_TXN_THEN) {
        bool is_same = a->w->groups[a->g].value == s->seen;

        harm(a, !try_of(a)->is_decided, HARM_PART);
        key_write(a, a->g);
        harm(a, !is_same, HARM_ORDER);
        a->w->receipts |= (uint8_t)(reserves(plan_of(a), a->g) << plan_of(a)->txn);
    } else {
        harm(a, try_of(a)->is_decided && has_work(a, a->g) && s->held == s->rev,
             HARM_PART);
    }
    s->held = 0;
    s->is_void = false;
    return true;
}

static bool end(const struct at *a)
{
    struct share *s = share_of(a);

    if (try_of(a)->phase != TELLING || !s->has_end || s->is_told) {
        return false;
    }
    (void)part_end(a, s->rev, RPC_TXN_THEN);
    s->is_told = true;
    tell_go_on(a);
    return true;
}

static bool end_unheard(const struct at *a)
{
    return share_of(a)->has_end && part_end(a, share_of(a)->rev, RPC_TXN_THEN);
}

static bool drop(const struct at *a)
{
    return share_of(a)->has_drop && part_end(a, share_of(a)->rev, RPC_TXN_COMPARES);
}

static bool drop_void(const struct at *a)
{
    return share_of(a)->is_void && part_end(a, share_of(a)->held, RPC_TXN_COMPARES);
}

static bool ask_at(const struct at *a, const struct leader *l)
{
    const struct try *x = try_of(a);
    struct share *s = share_of(a);
    struct txn_asked asked;

    if (s->held == 0 || s->is_void || l->term == 0 || !holds(a, RULE_ASKS)) {
        return false;
    }
    /* A deposed leader may have been just confirmed, but not after a newer attempt. */
    asked = (struct txn_asked){
        .is_confirmed = x->term <= l->term || !holds(a, RULE_CONFIRMED),
        .is_settled =
            l->in_doubt == 0 && (l->inherited == 0 || !holds(a, RULE_INHERITED)),
        .is_open = txn_rule_is_open(&(struct attempt_id){.term = x->term}, 0, l->term,
                                    x->phase == VOTING || x->phase == DECIDING) &&
                   holds(a, RULE_OPEN),
        .is_named = (l->decisions >> a->t & 1) != 0 && s->rev == s->held &&
                    has_work(a, a->g) && holds(a, RULE_NAMED)};
    s->is_void = txn_rule_is_void(&asked);
    return s->is_void;
}

static bool ask(const struct at *a)
{
    return ask_at(a, &first_of(a)->leader);
}

static bool ask_deposed(const struct at *a)
{
    return ask_at(a, &first_of(a)->deposed);
}

/* ---- the first group ---- */

/* A coordinator that learns of a newer term's log knows that it is deposed. */
static void deposed_learns(const struct at *a)
{
    if (try_of(a)->phase == DECIDING && try_of(a)->term == first_of(a)->deposed.term) {
        first_of(a)->deposed = (struct leader){0};
    }
}

static bool decide(const struct at *a)
{
    struct group *first = first_of(a);
    struct try *x = try_of(a);
    const struct prepared *holder;

    if (!x->has_decide) {
        return false;
    }
    holder = holder_of(a, a->t, plan_of(a)->first);
    if (holder != NULL && (x->phase != DECIDING || may_wait(a, holder, false))) {
        return false;
    }
    deposed_learns(a);
    x->has_decide = false;
    if (holder != NULL) {
        try_fail(a, plan_of(a)->first);
    } else {
        x->entry_term = first->leader.term;
        first->log[first->log_count++] = (uint8_t)a->t;
    }
    return true;
}

/* The commit point: each group must still have the value that its vote saw. */
static void commit_point(const struct at *a)
{
    const struct plan *p = plan_of(a);
    struct try *x = try_of(a);
    struct world *w = a->w;

    harm(a, is_committed(a), HARM_TWICE);
    for (int g = 0; g < a->m->groups_count; g++) {
        const struct share *s = &x->shares[g];
        uint8_t seen = g == p->first ? w->groups[g].value : s->seen;

        harm(a, has_work(a, g) && s->held != s->rev, HARM_PART);
        harm(a, p->ops[g] != '-' && seen != truth(a, g, w->commits_count), HARM_ORDER);
        if (has_work(a, g)) {
            first_of(a)->leader.decisions |= (uint8_t)(1 << a->t);
        }
    }
    key_write(a, p->first);
    w->receipts |= (uint8_t)(!is_delegated(p) << p->txn);
    w->commits[w->commits_count++] = (uint8_t)a->t;
    x->is_decided = true;
}

static void decide_apply(const struct at *a)
{
    const struct plan *p = plan_of(a);
    struct try *x = try_of(a);
    bool is_awaited = x->phase == DECIDING;
    bool counts = txn_rule_decides(&(struct part){.id.term = x->term}, x->entry_term);

    deposed_learns(a);
    x->entry_term = 0;
    if (!counts && holds(a, RULE_TERM)) {
        if (is_awaited) {
            try_fail(a, p->first);
        }
    } else if (holder_of(a, a->t, p->first) != NULL && holds(a, RULE_ADMIT)) {
        x->has_decide = is_awaited;
    } else if (!is_delegated(p) && is_reserved(a) && holds(a, RULE_PENDING)) {
        if (is_awaited) {
            try_fail(a, p->first);
        }
    } else if (!is_delegated(p) && has_receipt(a) && holds(a, RULE_RECEIPT)) {
        if (is_awaited) {
            acknowledge(a);
            try_end(a, GONE, true);
        }
    } else {
        commit_point(a);
        for (int g = 0; is_awaited && g < a->m->groups_count; g++) {
            x->shares[g].has_drop = is_member(p, g) && !has_work(a, g);
        }
        if (is_awaited) {
            tell_go_on(a);
        }
    }
}

static bool apply(const struct at *a)
{
    struct group *g = &a->w->groups[a->g];
    int t = g->log[0];

    if (g->log_count == 0) {
        return false;
    }
    memmove(g->log, g->log + 1, --g->log_count);
    g->log[g->log_count] = 0;
    g->leader.inherited = (uint8_t)(g->leader.inherited - (g->leader.inherited > 0));
    g->leader.in_doubt = (uint8_t)(g->leader.in_doubt - (g->leader.in_doubt > 0));
    if (t != NOOP) {
        decide_apply(&(struct at){a->m, a->w, t, a->g});
    }
    return true;
}

static bool scan(const struct at *a)
{
    struct group *g = &a->w->groups[a->g];

    if (!g->must_scan || g->leader.inherited + g->leader.in_doubt > 0) {
        return false;
    }
    g->must_scan = false;
    for (int t = 0; t < TRIES; t++) {
        if ((g->leader.decisions >> t & 1) != 0 && a->w->tries[t].phase == GONE) {
            tell_go_on(&(struct at){a->m, a->w, t, a->g});
        }
    }
    return true;
}

static bool forget(const struct at *a)
{
    struct leader *l = &first_of(a)->leader;
    struct try *x = try_of(a);

    if ((l->decisions >> a->t & 1) == 0 || (x->phase != TOLD && holds(a, RULE_TOLD))) {
        return false;
    }
    l->decisions &= (uint8_t) ~(1 << a->t);
    x->phase = x->phase == TOLD ? GONE : x->phase;
    return true;
}

/* Elects a leader that lacks the last a->t entries. Delivery of decisions stops, but
 * sent messages still arrive. Other attempts continue, or end in give_up() or
 * give_up_in_doubt(). */
static bool elect(const struct at *a)
{
    struct group *g = &a->w->groups[a->g];
    bool is_first = false;

    for (int t = 0; t < a->m->tries_count; t++) {
        is_first = is_first || a->m->scenario->plans[t].first == a->g;
    }
    if (!is_first || a->w->elections == a->m->scenario->elections ||
        a->t > g->log_count) {
        return false;
    }
    a->w->elections++;
    for (int i = 0; i < a->t; i++) {
        int t = g->log[--g->log_count];

        g->log[g->log_count] = 0;
        if (t != NOOP) {
            a->w->tries[t].entry_term = 0;
            a->w->tries[t].has_decide = a->w->tries[t].phase == DECIDING;
        }
    }
    for (int t = 0; t < a->m->tries_count; t++) {
        uint8_t phase = a->w->tries[t].phase;

        if (a->m->scenario->plans[t].first == a->g &&
            (phase == TELLING || phase == TOLD)) {
            try_end(&(struct at){a->m, a->w, t, a->g}, GONE, false);
        }
    }
    g->log[g->log_count++] = NOOP;
    g->deposed = g->leader;
    g->leader = (struct leader){(uint8_t)(g->leader.term + 1), g->leader.decisions,
                                g->log_count, 0};
    g->must_scan = holds(a, RULE_SCAN_TERM);
    return true;
}

/* ---- the reader ---- */

/* Advances the floor to the first commit at which these groups match the reads. */
static void reader_check(const struct at *a, unsigned groups)
{
    for (struct world *w = a->w; w->floor <= w->commits_count; w->floor++) {
        bool fits = true;

        for (int g = 0; g < a->m->groups_count; g++) {
            fits =
                fits && ((groups >> g & 1) == 0 || w->seen[g] == truth(a, g, w->floor));
        }
        if (fits) {
            return;
        }
    }
    harm(a, true, HARM_READ);
}

static bool reader_read(const struct at *a)
{
    struct world *w = a->w;
    bool is_get = a->m->scenario->reads == READS_GETS;
    unsigned all = (1u << a->m->groups_count) - 1, bit = 1u << a->g;
    int round = !is_get && w->looked[0] == all;
    uint8_t value = w->groups[a->g].value;

    if (a->m->scenario->reads == READS_NONE || (w->looked[round] & bit) != 0 ||
        (holder_of(a, READER, a->g) != NULL &&
         (is_get ? holds(a, RULE_GET) : round == 0 || holds(a, RULE_SECOND)))) {
        return false;
    }
    w->looked[round] |= (uint8_t)bit;
    if (round == 1 && value != w->seen[a->g] && holds(a, RULE_CHANGED)) {
        w->looked[1] = (uint8_t)all; /* The read would restart. */
    } else {
        w->seen[a->g] = value;
        if (is_get || w->looked[1] == all) {
            reader_check(a, is_get ? bit : all);
        }
    }
    if (w->looked[!is_get] == all) {
        memset(w->seen, 0, sizeof w->seen);
        w->floor = 0;
    }
    return true;
}

/* ---- all steps ---- */

enum whom {
    OF_TRY,
    OF_GROUP,
    OF_BOTH,
};

static const struct step {
    const char *name;
    bool (*happen)(const struct at *a);
    enum whom whom;
    bool is_sure; /* Retried until it happens, without waiting for a timeout. */
} steps[] = {
    {"begins", begin, OF_TRY, false},
    {"PREPARE", prepare, OF_BOTH, true},
    {"DECIDE reaches the leader", decide, OF_TRY, true},
    {"an entry is applied", apply, OF_GROUP, true},
    {"END", end, OF_BOTH, true},
    {"FORGET", forget, OF_TRY, true},
    {"asks: void", ask, OF_BOTH, true},
    {"is dropped as void", drop_void, OF_BOTH, true},
    {"decisions are looked for", scan, OF_GROUP, true},
    {"is dropped by its coordinator", drop, OF_BOTH, false},
    {"PREPARE, unheard", prepare_unheard, OF_BOTH, false},
    {"END, unheard", end_unheard, OF_BOTH, false},
    {"gives up", give_up, OF_BOTH, false},
    {"gives up in doubt", give_up_in_doubt, OF_TRY, false},
    {"election (try: entries lost)", elect, OF_BOTH, false},
    {"begins at the deposed leader", begin_deposed, OF_TRY, false},
    {"asks the deposed leader: void", ask_deposed, OF_BOTH, false},
    {"the reader reads", reader_read, OF_GROUP, false},
};

/* When no `is_sure` step is enabled, nothing may remain, and all groups must reflect
 * one serial order. */
static void rest_check(const struct at *a)
{
    const struct world *w = a->w;

    for (int g = 0; g < a->m->groups_count; g++) {
        for (int t = 0; t < TRIES; t++) {
            harm(a, w->tries[t].shares[g].held != 0, HARM_WAITS);
            harm(a, w->tries[t].phase >= VOTING && w->tries[t].phase <= TOLD,
                 HARM_WAITS);
        }
        harm(a, w->groups[g].leader.decisions != 0, HARM_WAITS);
    }
    for (int g = 0; g < a->m->groups_count; g++) {
        harm(a, w->groups[g].value != truth(a, g, w->commits_count), HARM_PART);
    }
}

#endif
