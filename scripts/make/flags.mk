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

# $(1) our name, $(2) its pkg-config modules (the first that fits counts), $(3) its lowest
# version, $(4) the first version that is too new. Sets LIBS_name and CFLAGS_name; both can be
# given on the command line instead. What is compiled against a required library has need-NAME
# as an order-only prerequisite.
define library
ABOUT_$(1)  := $(1):$(lastword $(2)):$(3)
MODULE_$(1) := $$(shell for m in $(if $(filter $(1),$(WITHOUT:lua=cjson)),,$(2)); do $$(PKG_CONFIG) --exists $$$$m \
  $(if $(3),'>=' $(3)) $(if $(4),$$$$m '<' $(4)) 2>/dev/null && echo $$$$m && break; done)
LIBS_$(1)   := $$(if $$(MODULE_$(1)),$$(call libs_of,$$(MODULE_$(1))))
CFLAGS_$(1) := $$(if $$(MODULE_$(1)),$$(patsubst -I%,-isystem%,$$(shell $$(PKG_CONFIG) --cflags $$(MODULE_$(1)))))
LIBRARY_CFLAGS += $$(CFLAGS_$(1))
.PHONY: need-$(1)
need-$(1):
	$$(if $$(call lacking,$(1))$$(TOOLS_MISSING),$$(call missing_report,$(1)))
endef
lacking = $(strip $(foreach l,$(1),$(if $(LIBS_$(l))$(CFLAGS_$(l)),,$(l))))
REQUIRED := uv msgpack lmdb xxhash jansson tls llhttp $(if $(filter all,$(or $(MAKECMDGOALS),all)),hiredis cmocka)
TOOLS_MISSING := $(if $(shell command -v $(firstword $(CC))),,cc:$(firstword $(CC)))
missing_report = $(shell PKG_CONFIG='$(PKG_CONFIG)' scripts/missing.sh $(TOOLS_MISSING) \
  $(if $(shell command -v $(firstword $(PKG_CONFIG))),,pkgconf:pkg-config) \
  $(foreach l,$(call lacking,$(sort $(REQUIRED) $(1))),$(ABOUT_$(l))) >&2)$(error install what is named above, and try again)

# For `make static`: all libraries but glibc come from their archives.
ifdef KV_STATIC
  libs_of = $(foreach w,$(shell $(PKG_CONFIG) --static --libs $(1)),\
    $(or $(filter -lm -ldl -lrt -lpthread -l:%,$(w)),$(w:-l%=-l:lib%.a)))
else
  libs_of = $(shell $(PKG_CONFIG) --libs $(1))
endif

$(eval $(call library,uv,$(if $(KV_STATIC),libuv-static) libuv,1.34))
$(eval $(call library,uring,liburing,2.2))
$(eval $(call library,msgpack,msgpack-c msgpack,3.0))
$(eval $(call library,lmdb,lmdb,0.9,1.0))
$(eval $(call library,xxhash,libxxhash,0.8))
$(eval $(call library,isal,libisal))
$(eval $(call library,jansson,jansson,2.14))
$(eval $(call library,tls,openssl,3.0))
$(eval $(call library,lua51,lua5.1 lua-5.1 lua51))
$(eval $(call library,cjson,lua5.1-cjson))
$(eval $(call library,llhttp,libllhttp,8.0))
$(eval $(call library,cmocka,cmocka))
$(eval $(call library,nghttp2,libnghttp2))

# LMDB itself installs no pkg-config file.
ifneq ($(call lacking,lmdb),)
  LIBS_lmdb := $(shell $(CC) $(CPPFLAGS) $(CFLAGS) $(LIBRARY_CFLAGS) -include lmdb.h -fsyntax-only -x c - \
    <<< '_Static_assert(MDB_VERSION_MAJOR == 0, "");' 2> /dev/null && echo -llmdb)
endif

# llhttp can be compiled from its sources: those of a release, or of Debian 12's node-llhttp.
LLHTTP_DIR ?= $(or $(wildcard llhttp),/usr/share/llhttp)
LLHTTP_SRC := $(if $(LIBS_llhttp),,$(wildcard $(foreach d,/ /src/,$(addprefix $(LLHTTP_DIR)$(d),llhttp.c api.c http.c))))
ifneq ($(LLHTTP_SRC),)
  CFLAGS_llhttp := -isystem$(or $(wildcard $(LLHTTP_DIR)/include),/usr/share/include/llhttp)
endif

# The optional libraries that are missing, or named as in WITHOUT='lua uring isal'.
LACKS := $(strip $(if $(call lacking,lua51 cjson),LUA) $(if $(call lacking,uring),URING) $(if $(call lacking,isal),ISAL))
LACKS_LUA   := Lua 5.1 and lua-cjson: Redis scripts are refused
LACKS_URING := liburing: many connections take more system calls
LACKS_ISAL  := ISA-L: checksums of large values take longer
LIBS_lua := $(if $(filter LUA,$(LACKS)),,$(LIBS_cjson) $(LIBS_lua51)) -lm

ALL_CPPFLAGS := -std=gnu11 -D_GNU_SOURCE -I. -DKV_VERSION_STRING='"$(VERSION)"' \
  $(sort $(LIBRARY_CFLAGS) $(CFLAGS_llhttp) $(LACKS:%=-DKV_WITHOUT_%)) $(CPPFLAGS)
# Only kvjepsen uses hiredis, so its flags are not among those of every object.
$(eval $(call library,hiredis,hiredis))
ALL_CFLAGS  = $(ALL_CPPFLAGS) $(WARN) $(CFLAGS_$(MODE)) -fPIE $(CFLAGS)
ALL_LDFLAGS = $(LDFLAGS_$(MODE)) $(LDFLAGS)
