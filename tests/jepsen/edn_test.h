/* tests/jepsen/edn_test.h - runs a checker on a history that is given as EDN text. */
#ifndef KV_TESTS_JEPSEN_EDN_TEST_H
#define KV_TESTS_JEPSEN_EDN_TEST_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "jepsen/format/read.h"
#include "jepsen/verdict.h"

/* Rows of the bank workload. `more` holds the response's fields, such as ":group 1
 * :at-rev 5 :marks [...]". */
#define ROW(process, type, rest) "{:process " #process " :type :" #type " " rest "}\n"
#define MOVE(process, type, more) \
    ROW(process, type, ":f :transfer :value {:from 0 :to 1 :amount 1} " more)
#define BALANCES(process, type, more) ROW(process, type, ":f :read :value nil " more)

/* Complete operations: an invocation immediately followed by its completion. */
#define MOVED(more)         MOVE(0, invoke, "") MOVE(0, ok, more)
#define BALANCES_READ(more) BALANCES(0, invoke, "") BALANCES(0, ok, more)

/* Returns the checker's result: "valid", "unknown", or its first anomaly's kind. */
static inline const char *edn_verdict(void (*check)(const struct history *h,
                                                    struct verdict *out),
                                      enum history_workload workload, const char *rows)
{
    static struct verdict_anomaly first;
    struct read_error error;
    enum verdict_valid valid;
    struct history h;
    struct verdict v;

    if (read_history(kv_bytes_str(rows), workload, &h, &error) != 0) {
        fail_msg("line %u: %s", (unsigned)error.line, error.text);
    }
    check(&h, &v);
    valid = v.valid;
    if (valid == VERDICT_INVALID) {
        first = v.anomalies[0];
    }
    verdict_close(&v);
    history_close(&h);
    return valid == VERDICT_VALID     ? "valid"
           : valid == VERDICT_UNKNOWN ? "unknown"
                                      : first.kind;
}

#endif
