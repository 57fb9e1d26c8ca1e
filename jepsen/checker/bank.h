/* jepsen/checker/bank.h - does each look at all accounts see the same total?
 *
 * Transfers move money between accounts in one transaction; a read of all balances
 * in another sees the sum that was there at first, and none below zero.
 *
 * Threads:  any; the history is only read.
 * Source:   jepsen.tests.bank.
 */
#ifndef KV_JEPSEN_CHECKER_BANK_H
#define KV_JEPSEN_CHECKER_BANK_H

#include "jepsen/history.h"
#include "jepsen/verdict.h"

#define BANK_TOTAL_UNKNOWN INT64_MIN

struct bank_rules {
    int64_t total; /* The sum at first; BANK_TOTAL_UNKNOWN: that of the first read. */
    bool allows_negative;
    bool allows_omissions; /* A read may omit accounts, which then count as empty. */
};

/* Judges the reads of a history. Facts: reads, accounts, total. Anomalies: wrong-total,
 * negative-balance, nil-balance, wrong-accounts. Unknown without a read. *out is
 * initialised here. */
void bank_check(const struct history *h, struct bank_rules rules, struct verdict *out);

#endif
