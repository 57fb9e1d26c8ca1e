/* server/request/delrange.h - a range deleted in all groups: one bounded step in each
 * of them.
 *
 * Each group gets a part of its own (FROM_INTERNAL), which is one entry there and
 * deletes at most so many keys. The parts are not one moment, and some may be done
 * while others are not: the answer says what is certain.
 *
 *   all parts done                     result: sum, and the lowest `next`
 *   one unknown                        UNKNOWN
 *   some refused, others deleted       result: `more`, `next` is where it began
 *   some refused, nothing deleted      the first refusal: certainly nothing was done
 *   slots changed their group          result: `more`, `next` is where it began
 *
 * The third is no error: every error but UNKNOWN says that nothing was done.
 *
 * A group without slots in the map gets no part. If it has acquired slots since, their
 * source has either done its step before RELEASE or replies at another version.
 *
 * Threads:  loop thread.
 */
#ifndef KV_SERVER_REQUEST_DELRANGE_H
#define KV_SERVER_REQUEST_DELRANGE_H

#include "server/node.h"

/* Takes a decoded kv.delrange of a client. */
void delrange_submit(struct node *n, struct request *req);

#endif
