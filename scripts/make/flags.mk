# scripts/make/flags.mk - compiler flags and third-party libraries.

# ---- compiler -------------------------------------------------------------------

ifeq ($(MODE),fuzz)
  CC := clang
else ifeq ($(origin CC),default)
  CC := gcc
endif
AR := ar
LD := ld
OBJCOPY := objcopy
PKG_CONFIG ?= pkg-config

WARN := -Wall -Wextra -Wpedantic -Wshadow -Wconversion -Wstrict-prototypes \
  -Wmissing-prototypes -Wvla -Wundef
# A warning of a newer compiler must not stop a user's build. Warnings are errors in the
# development modes, in `make check` and in CI; `make test` sets WERROR=0 unless it is given.
WERROR_DEFAULT := $(if $(filter release,$(MODE)),0,1)
STRICT := $(if $(filter 1,$(or $(WERROR),$(WERROR_DEFAULT))),-Werror)
CHECKED := -DKV_DEBUG_CHECKS=1 -fno-omit-frame-pointer
FAILPOINTS := -DKV_FAILPOINTS=1
# CI sets -g1, which gives the same machine code in less time.
DEBUG_INFO ?= -g
CFLAGS_release := -O2 $(DEBUG_INFO) -D_FORTIFY_SOURCE=2 -fstack-protector-strong
# The request path of kvd's release build gets link-time optimization, if the compiler is GCC.
# On x86, GCC would also clear and copy structs with `rep` instructions, which are slower than
# memset() and memcpy() at these sizes. `make LTO=` turns both off.
if_accepted = $(shell $(CC) -Werror $(1) -E -x c /dev/null > /dev/null 2>&1 && echo $(1))
LTO :=
ifeq ($(MODE),release)
  LTO := $(call if_accepted,-flto=auto --param=max-inline-insns-auto=60 --param=inline-unit-growth=200)
  LTO += $(if $(LTO),$(call if_accepted,-mstringop-strategy=libcall))
endif
# Backtraces need only line tables (-g1), which compile faster. For gdb, add CFLAGS='-O0 -g'.
CFLAGS_debug   := -O1 -g1 $(CHECKED) $(FAILPOINTS)
CFLAGS_asan    := -O1 -g1 $(CHECKED) $(FAILPOINTS) -fsanitize=address,undefined -fno-sanitize-recover=all
CFLAGS_tsan    := -O1 -g1 $(CHECKED) -fsanitize=thread
CFLAGS_fuzz    := -O1 -g1 $(CHECKED) -fsanitize=fuzzer-no-link,address,undefined \
  -fno-sanitize-recover=all -Wno-gnu-zero-variadic-macro-arguments
CFLAGS_mutants := -O2 -g1 -DKV_MUTANTS=1 $(FAILPOINTS)
LDFLAGS_release := -pie -Wl,-z,relro,-z,now
LDFLAGS_asan   := -fsanitize=address,undefined
LDFLAGS_tsan   := -fsanitize=thread
LDFLAGS_fuzz   := -fsanitize=address,undefined
export TSAN_OPTIONS ?= suppressions='$(CURDIR)/tests/tsan.supp'

# ---- libraries ------------------------------------------------------------------

# $(1) our name, $(2) its pkg-config modules (the first that exists counts), $(3) its Debian
# package. Sets LIBS_name and CFLAGS_name; both can be given on the command line instead.
# What is compiled against a library has need-NAME as an order-only prerequisite.
define library
MODULE_$(1) := $$(shell for m in $(2); do $$(PKG_CONFIG) --exists $$$$m 2>/dev/null && echo $$$$m && break; done)
LIBS_$(1)   := $$(if $$(MODULE_$(1)),$$(shell $$(PKG_CONFIG) --libs $$(MODULE_$(1))))
CFLAGS_$(1) := $$(if $$(MODULE_$(1)),$$(patsubst -I%,-isystem%,$$(shell $$(PKG_CONFIG) --cflags $$(MODULE_$(1)))))
LIBRARY_CFLAGS += $$(CFLAGS_$(1))
.PHONY: need-$(1)
need-$(1):
	$$(if $$(LIBS_$(1))$$(CFLAGS_$(1)),,$$(error $$(PKG_CONFIG) does not find the library $(firstword $(2)); \
	  install its development files (Debian: $(3)) or set PKG_CONFIG_PATH))
endef
$(eval $(call library,uv,libuv,libuv1-dev))
$(eval $(call library,uring,liburing,liburing-dev))
$(eval $(call library,msgpack,msgpack-c msgpack,libmsgpack-dev))
$(eval $(call library,lmdb,lmdb,liblmdb-dev))
$(eval $(call library,xxhash,libxxhash,libxxhash-dev))
$(eval $(call library,isal,libisal,libisal-dev))
$(eval $(call library,jansson,jansson,libjansson-dev))
$(eval $(call library,tls,openssl,libssl-dev))
$(eval $(call library,lua51,lua5.1 lua-5.1 lua51,liblua5.1-0-dev))
$(eval $(call library,cjson,lua5.1-cjson,lua-cjson-dev))
$(eval $(call library,md,libmd,libmd-dev))
$(eval $(call library,llhttp,libllhttp,libllhttp-dev; on Debian 12 node-llhttp))
$(eval $(call library,cmocka,cmocka,libcmocka-dev))
$(eval $(call library,nghttp2,libnghttp2,libnghttp2-dev))
LIBS_lua := $(LIBS_cjson) $(LIBS_lua51) $(LIBS_md) -lm

# Debian 12 has llhttp only as C sources, in the package node-llhttp.
LLHTTP_DIR ?= /usr/share/llhttp
LLHTTP_SRC := $(if $(LIBS_llhttp),,$(wildcard $(addprefix $(LLHTTP_DIR)/,llhttp.c api.c http.c)))
ifneq ($(LLHTTP_SRC),)
  CFLAGS_llhttp := -isystem/usr/share/include/llhttp
endif

ALL_CPPFLAGS := -std=gnu11 -D_GNU_SOURCE -I. -DKV_VERSION_STRING='"$(VERSION)"' \
  $(sort $(LIBRARY_CFLAGS) $(CFLAGS_llhttp)) $(CPPFLAGS)
# Only kvjepsen uses hiredis, so its flags are not among those of every object.
$(eval $(call library,hiredis,hiredis,libhiredis-dev))
ALL_CFLAGS  = $(ALL_CPPFLAGS) $(WARN) $(CFLAGS_$(MODE)) -fPIE $(CFLAGS)
ALL_LDFLAGS = $(LDFLAGS_$(MODE)) $(LDFLAGS)
