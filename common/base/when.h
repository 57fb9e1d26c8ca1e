/* common/base/when.h - conditional expansion, for the columns of X macro tables. */
#ifndef KV_COMMON_BASE_WHEN_H
#define KV_COMMON_BASE_WHEN_H

/* Expands to its remaining arguments if `flag` is YES, and to nothing if it is NO. */
#define WHEN(flag, ...) WHEN_##flag(__VA_ARGS__)
#define WHEN_YES(...)   __VA_ARGS__
#define WHEN_NO(...)

#endif
