/* client/exports.c - external definitions of the inline functions of kv.h.
 *
 * They are weak, so that a program that defines one of these names itself still links
 * with libkv.a. */
#pragma GCC diagnostic ignored "-Wmissing-prototypes"
#pragma GCC diagnostic ignored "-Wmissing-declarations"

#define KV_INLINE KV_API __attribute__((weak))

#include "client/kv.h"
