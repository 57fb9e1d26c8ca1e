/* common/base/duration.h - factors between units of time.
 *
 * They have 64 bits, so that a product with a 32-bit duration cannot overflow.
 *
 * Threads:  any. */
#ifndef KV_COMMON_BASE_DURATION_H
#define KV_COMMON_BASE_DURATION_H

#include <stdint.h>

#define NS_PER_US INT64_C(1000)
#define NS_PER_MS INT64_C(1000000)
#define NS_PER_S  INT64_C(1000000000)

#define US_PER_MS INT64_C(1000)
#define US_PER_S  INT64_C(1000000)

#define MS_PER_S      INT64_C(1000)
#define MS_PER_MINUTE INT64_C(60000)
#define MS_PER_HOUR   INT64_C(3600000)
#define MS_PER_DAY    INT64_C(86400000)

#define S_PER_MINUTE INT64_C(60)
#define S_PER_HOUR   INT64_C(3600)
#define S_PER_DAY    INT64_C(86400)

#endif
