# Makefile - builds, tests, starts and installs kvd. `make help` lists the targets.
#
# One file, no recursion over folders. Sources are found by wildcard: a new .c file
# needs no change here. Objects and programs of a mode lie together:
#   MODE=release -> $(BUILD)/        MODE=debug|asan|tsan|fuzz|mutants -> $(BUILD)/MODE/
# so `make BUILD=/tmp/x MODE=asan` works in /tmp/x/asan.
#
# unit, scenario and sim run in debug mode (raft_check after each step) unless MODE
# says otherwise. T= picks a folder or test (T=raft, T=raft/log), C= one case.

SHELL := /bin/bash
.SHELLFLAGS := -o pipefail -c
.DELETE_ON_ERROR:
.SUFFIXES:
MAKEFLAGS += --no-builtin-rules --no-print-directory
.DEFAULT_GOAL := all

# Not every shell opens the ~ of PREFIX=~/usr, and nobody wants a folder of that name.
define open_home
ifneq ($(filter ~ ~/%,$($(1))),)
  override $(1) := $(patsubst ~%,$(HOME)%,$($(1)))
else ifneq ($(filter ~%,$(firstword $($(1)))),)
  $$(error $(1)=$($(1)): write the whole path of that folder)
endif
endef
$(foreach v,BUILD PREFIX LIBDIR BINDIR INCDIR DATADIR MANDIR DESTDIR CLUSTER_DIR,$(eval $(call open_home,$(v))))

# ---- mode and folders -----------------------------------------------------------

BUILD ?= build
DEBUG_GOALS := unit scenario sim tests
ifeq ($(origin MODE),undefined)
  ifeq ($(and $(MAKECMDGOALS),$(if $(filter-out $(DEBUG_GOALS),$(MAKECMDGOALS)),,1)),1)
    MODE := debug
  else
    MODE := release
  endif
endif
MODES := release debug asan tsan fuzz mutants
ifeq ($(filter $(MODE),$(MODES)),)
  $(error MODE=$(MODE) is not one of $(MODES))
endif
O := $(if $(filter release,$(MODE)),$(BUILD),$(BUILD)/$(MODE))

PREFIX  ?= /usr/local
LIBDIR  ?= $(PREFIX)/lib
BINDIR  ?= $(PREFIX)/bin
INCDIR  ?= $(PREFIX)/include
DATADIR ?= $(PREFIX)/share
MANDIR  ?= $(DATADIR)/man
ZSHDIR  ?= $(DATADIR)/zsh/site-functions
UNITDIR ?= $(PREFIX)/lib/systemd/system
VERSION := 0.3.0
SOVERSION := 0
# libkv.pc names it, for compilers that run elsewhere.
ifneq ($(if $(DESTDIR),,$(filter-out /%,$(firstword $(PREFIX)))),)
  override PREFIX := $(CURDIR)/$(PREFIX)
endif

NODES     ?= 3
NGROUPS   ?= 8
PORT_BASE ?= 7400
CLUSTER_DIR ?= cluster
FUZZ_SECONDS ?= 10
SIM_LMDB_SEEDS ?= 40
HOURS ?= 1
SIM_SEEDS ?= 300
SIM_FIRST ?= 1
MUTANT_RUNS ?= 5
MUTANT_SEEDS ?= 1000
JOBS ?= $(shell nproc 2>/dev/null || echo 2)

Q := $(if $(V),,@)
comma := ,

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
CFLAGS_release := -O2 -g -D_FORTIFY_SOURCE=2 -fstack-protector-strong
CFLAGS_debug   := -O1 -g $(CHECKED) $(FAILPOINTS)
# Reports need only line tables (-g1), which compile faster.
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

# ---- sources --------------------------------------------------------------------

obj  = $(patsubst %.c,$(O)/%.o,$(1))
pic  = $(patsubst %.c,$(O)/pic/%.o,$(1))

BASE_SRC    := $(wildcard common/base/*.c)
RAFT_SRC    := $(wildcard raft/*.c)
RPC_SRC     := $(wildcard rpc/*.c)
NET_SRC     := $(wildcard net/*.c)
TLS_SRC     := $(wildcard tls/*.c)
STORAGE_SRC := $(wildcard storage/*.c)
SERVER_SRC  := $(filter-out server/main.c,$(wildcard server/*.c server/*/*.c))
KVCTL_SRC   := $(wildcard client/kvctl/*.c)
CLIENT_SRC  := $(wildcard client/*.c)
JEPSEN_SRC  := $(filter-out jepsen/main.c jepsen/layer/%,$(wildcard jepsen/*.c jepsen/*/*.c))
LAYER_SRC   := $(wildcard jepsen/layer/*.c)
TESTLIB_SRC := $(filter-out tests/lib/held.c tests/lib/probe.c,$(wildcard tests/lib/*.c))
SIM_SRC     := $(filter-out tests/sim/%main.c tests/sim/test_%,$(wildcard tests/sim/*.c)) \
  client/kvctl/cluster/rescue_decide.c $(wildcard client/kvctl/backup/backup_merge.c) \
  $(wildcard jepsen/verdict.c $(patsubst %,jepsen/checker/%.c,append cycles keys pairs))
LOAD_SRC    := $(wildcard tests/bench/load*.c)
PRESS_SRC   := $(wildcard tests/bench/press*.c)
# What libkv carries besides its own objects, so that it can be used alone.
# Peer frames are between servers only; they would pull in raft/.
KVBASE_SRC  := $(filter-out rpc/peer%,$(RPC_SRC)) $(NET_SRC) $(TLS_SRC) $(filter-out %/crc32c.c,$(BASE_SRC))
LLHTTP_OBJ  := $(patsubst $(LLHTTP_DIR)/%.c,$(O)/llhttp/%.o,$(LLHTTP_SRC))

LIBBASE    := $(O)/libbase.a
LIBRAFT    := $(O)/libraft.a
LIBRPC     := $(O)/librpc.a
LIBNET     := $(O)/libnet.a
LIBTLS     := $(O)/libtls.a
LIBSTORAGE := $(O)/libstorage.a
LIBSERVER  := $(O)/libserver.a
LIBSIM     := $(O)/libsim.a
LIBTEST    := $(O)/libtest.a
LIBJEPSEN  := $(O)/libjepsen.a
LIBLAYER   := $(O)/libkvlayer.so
LIBCLIENT  := $(O)/libclient.a
LIBKV      := $(O)/libkv.a
LIBKV_SO   := $(O)/libkv.so
HOUSE      := $(LIBSERVER) $(LIBSTORAGE) $(LIBNET) $(LIBTLS) $(LIBRPC) $(LIBRAFT) $(LIBBASE)
HOUSE_LIBS := $(LIBS_lmdb) $(LIBS_isal) $(LIBS_msgpack) $(LIBS_uv) $(LIBS_uring) \
  $(LIBS_llhttp) $(LIBS_lua) $(LIBS_tls) $(LIBS_jansson) -lpthread
JEPSEN_LIBS := $(LIBS_tls) $(LIBS_msgpack) $(LIBS_uv) $(LIBS_uring) $(LIBS_jansson) $(LIBS_hiredis) -lm -lpthread

PROGRAMS := $(if $(wildcard server/main.c),$(O)/kvd) \
  $(if $(KVCTL_SRC),$(O)/kvctl) \
  $(if $(wildcard tests/sim/main.c),$(O)/kvsim) \
  $(if $(wildcard jepsen/main.c),$(O)/kvjepsen) \
  $(if $(LOAD_SRC),$(O)/kvload) $(if $(PRESS_SRC),$(O)/kvpress) \
  $(if $(LAYER_SRC),$(LIBLAYER)) $(if $(filter mutants,$(MODE)),$(O)/kvmutants)
LIBRARIES := $(LIBBASE) $(LIBRAFT) $(LIBRPC) $(LIBNET) $(LIBTLS) $(LIBSTORAGE) $(LIBSERVER) \
  $(if $(CLIENT_SRC),$(LIBCLIENT) $(LIBKV) $(LIBKV_SO)) $(if $(JEPSEN_SRC),$(LIBJEPSEN))

# ---- what to build --------------------------------------------------------------

.PHONY: all server client
all: $(LIBRARIES) $(PROGRAMS) ## build everything of MODE (release by default)

server: $(filter %/kvd,$(PROGRAMS)) ## build kvd

client: $(filter %/kvctl %/libkv.a %/libkv.so,$(PROGRAMS) $(LIBRARIES)) ## build kvctl and libkv

# A list file changes only when its text does, so that a removed source or another
# flag rebuilds what depends on it, and nothing else does.
FORCE:
.PHONY: FORCE
define keep_text
	@mkdir -p $(@D); printf '%s\n' '$(subst ','\'',$(1))' | cmp -s - $@ || \
	  printf '%s\n' '$(subst ','\'',$(1))' > $@
endef

# -Werror does not change an object, so it is not among the flags that cause a rebuild.
$(O)/flags: FORCE | need-uv need-uring need-msgpack need-xxhash need-tls
	$(call keep_text,$(CC) $(ALL_CFLAGS) | $(ALL_LDFLAGS))
$(call obj,common/base/crc32c.c): | need-isal
$(call obj,$(STORAGE_SRC)): | need-lmdb
$(call obj,$(SERVER_SRC) server/main.c): | need-lmdb need-lua51 need-cjson need-md need-llhttp need-jansson
$(call obj,$(KVCTL_SRC) $(JEPSEN_SRC)): | need-jansson
$(O)/jepsen/redis.o: private ALL_CPPFLAGS += $(CFLAGS_hiredis)
$(O)/jepsen/redis.o: | need-hiredis

say = $(if $(V),,@printf '  %-5s %s\n' $(1) $(2))

# A dependency file names its object through $(O), so it holds however BUILD is spelled.
DEPFLAGS = -MMD -MP -MT '$$(O)/$(@:$(O:./%=%)/%=%)'

$(O)/%.o: %.c $(O)/flags
	$(call say,CC,$@)
	@mkdir -p $(@D)
	$(Q)$(CC) $(ALL_CFLAGS) $(STRICT) $(TEST_CFLAGS) $(DEPFLAGS) -c $< -o $@

$(O)/pic/%.o: %.c $(O)/flags
	$(call say,CC,$@)
	@mkdir -p $(@D)
	$(Q)$(CC) $(filter-out -fPIE,$(ALL_CFLAGS)) $(STRICT) -fPIC -fvisibility=hidden $(DEPFLAGS) -c $< -o $@

$(O)/llhttp/%.o: $(LLHTTP_DIR)/%.c $(O)/flags
	$(call say,CC,$@)
	@mkdir -p $(@D)
	$(Q)$(CC) $(filter-out $(WARN),$(ALL_CFLAGS)) -w $(DEPFLAGS) -c $< -o $@

# $(1) archive, $(2) its objects. The list omits $(O), so it holds however BUILD is spelled.
define archive
$(1).list: FORCE
	$$(call keep_text,$(2:$(O)/%=%))
$(1): $(2) $(1).list
	$$(call say,AR,$$@)
	$$(Q)rm -f $$@ && $$(AR) rcs $$@ $(2)
endef
$(eval $(call archive,$(LIBBASE),$(call obj,$(BASE_SRC))))
$(eval $(call archive,$(LIBRAFT),$(call obj,$(RAFT_SRC))))
$(eval $(call archive,$(LIBRPC),$(call obj,$(RPC_SRC))))
$(eval $(call archive,$(LIBNET),$(call obj,$(NET_SRC))))
$(eval $(call archive,$(LIBTLS),$(call obj,$(TLS_SRC))))
$(eval $(call archive,$(LIBSTORAGE),$(call obj,$(STORAGE_SRC))))
$(eval $(call archive,$(LIBSERVER),$(call obj,$(SERVER_SRC)) $(LLHTTP_OBJ)))
$(eval $(call archive,$(LIBSIM),$(call obj,$(SIM_SRC))))
$(eval $(call archive,$(LIBTEST),$(call obj,$(TESTLIB_SRC))))
$(eval $(call archive,$(LIBJEPSEN),$(call obj,$(JEPSEN_SRC))))
$(eval $(call archive,$(LIBCLIENT),$(call pic,$(CLIENT_SRC) $(KVBASE_SRC))))

# libkv.a is for others: one object in which only what kv.h declares has a name.
# Our own programs and tests link libclient.a, the same code with all its names.
LIBKV_OBJ := $(call pic,$(filter-out common/io/batch.c,$(CLIENT_SRC) $(KVBASE_SRC))) $(O)/pic/net/batch_plain.o
$(O)/pic/net/batch_plain.o: common/io/batch.c $(O)/flags
	$(call say,CC,$@)
	@mkdir -p $(@D)
	$(Q)$(CC) $(filter-out -fPIE,$(ALL_CFLAGS)) $(STRICT) -DKV_WITHOUT_URING -fPIC -fvisibility=hidden $(DEPFLAGS) -c $< -o $@
$(LIBKV): $(LIBKV_OBJ) $(LIBCLIENT).list
	$(call say,AR,$@)
	$(Q)$(LD) -r -o $(O)/libkv.o $(LIBKV_OBJ)
	$(Q)$(OBJCOPY) --localize-hidden $(O)/libkv.o
	$(Q)rm -f $@ && $(AR) rcs $@ $(O)/libkv.o

LIBKV_LINK := $(O)/libkv.so.$(SOVERSION)
$(LIBKV_LINK): $(call pic,$(CLIENT_SRC) $(KVBASE_SRC)) $(LIBCLIENT).list $(wildcard client/libkv.map)
	$(call say,LD,$@)
	$(Q)$(CC) -shared -Wl,-soname,libkv.so.$(SOVERSION) \
	  $(if $(filter release,$(MODE)),-Wl$(comma)-z$(comma)defs) \
	  $(patsubst %,-Wl$(comma)--version-script=%,$(wildcard client/libkv.map)) \
	  $(filter-out -pie,$(ALL_LDFLAGS)) -o $@ $(filter %.o,$^) $(LIBS_msgpack) $(LIBS_uv) $(LIBS_uring) $(LIBS_tls)

$(LIBKV_SO): $(LIBKV_LINK)
	$(Q)ln -sf $(<F) $@

# The commit, for failure reports of kvsim: its file changes only when the commit does.
# `make dist` leaves it in .commit.
COMMIT := $(shell cat .commit 2>/dev/null || git rev-parse --short HEAD 2>/dev/null || echo unknown)
$(O)/commit: FORCE
	$(call keep_text,$(COMMIT))
$(O)/tests/sim/report.o: ALL_CPPFLAGS += -DKV_COMMIT_STRING='"$(COMMIT)"'
$(O)/tests/sim/report.o: $(O)/commit
# A format that is no literal may be a user's text. Tests keep formats in tables.
ifeq ($(MODE),debug)
$(addprefix $(O)/,$(addsuffix /%.o,raft rpc net tls storage server client pic)): private WARN += -Wformat-nonliteral
endif
$(O)/server/admin/page.o: server/admin/page.html
# The examples include <kv.h>, as programs elsewhere do.
$(O)/tests/client/test_examples.o: ALL_CPPFLAGS += -Iclient

define link
	$(call say,LD,$@)
	@mkdir -p $(@D)
	$(Q)$(CC) $(ALL_LDFLAGS) -o $@ $(filter %.o,$^) $(filter %.a,$^) $(1)
endef

$(O)/kvd: $(call obj,server/main.c) $(HOUSE)
	$(call link,$(HOUSE_LIBS))

$(O)/kvctl: $(call obj,$(KVCTL_SRC)) $(LIBCLIENT)
	$(call link,$(LIBS_msgpack) $(LIBS_uv) $(LIBS_uring) $(LIBS_tls) $(LIBS_jansson) -lm)

$(O)/kvload: $(call obj,$(LOAD_SRC)) $(LIBCLIENT)
	$(call link,$(LIBS_msgpack) $(LIBS_uv) $(LIBS_uring) $(LIBS_tls))

$(O)/kvpress: $(call obj,$(PRESS_SRC)) $(LIBRPC) $(LIBRAFT) $(LIBBASE)
	$(call link,$(LIBS_msgpack))

$(O)/kvsim: $(call obj,$(wildcard tests/sim/main.c)) $(LIBSIM) $(LIBTEST) $(HOUSE)
	$(call link,$(HOUSE_LIBS))

$(O)/kvmutants: $(call obj,tests/sim/mutants_main.c) $(LIBSIM) $(LIBTEST) $(HOUSE)
	$(call link,$(HOUSE_LIBS))

$(O)/kvjepsen: $(call obj,$(wildcard jepsen/main.c)) $(LIBJEPSEN) $(LIBCLIENT)
	$(call link,$(JEPSEN_LIBS))

# The disk layer of jepsen is loaded before kvd; it links nothing of ours, and no
# sanitizer: the one in kvd is enough.
$(LIBLAYER): $(LAYER_SRC) $(wildcard jepsen/layer/*.h)
	$(call say,LD,$@)
	@mkdir -p $(@D)
	$(Q)$(CC) $(ALL_CPPFLAGS) $(WARN) $(STRICT) -O2 -g -fPIC -fvisibility=hidden -shared -o $@ \
	  $(LAYER_SRC) -ldl -lpthread

# ---- tests: tests/<folder>/test_*.c, linked with what that folder may know ------

TEST_SRC := $(wildcard tests/*/test_*.c tests/*/*/test_*.c)
TEST_BIN := $(patsubst %.c,$(O)/%,$(TEST_SRC))
$(call obj,$(TEST_SRC) $(TESTLIB_SRC)): | need-cmocka need-lmdb need-jansson
# Most tests take longer to optimize than to run. These spend their time in their own code.
TEST_OPTIMIZED := %/test_random.c %/test_cross_model.c %/test_journal.c %/test_linear_search.c \
  %/test_quorum_rule.c tests/sim/%
$(call obj,$(filter-out $(TEST_OPTIMIZED),$(TEST_SRC))): private TEST_CFLAGS := -O0 -g1 \
  -Wno-maybe-uninitialized -Wno-unknown-warning-option

TEST_DEPS_base    := $(LIBTEST) $(LIBBASE)
TEST_DEPS_raft    := $(LIBTEST) $(LIBRAFT) $(LIBBASE)
TEST_DEPS_rpc     := $(LIBTEST) $(LIBRPC) $(LIBRAFT) $(LIBBASE)
TEST_LIBS_rpc     := $(LIBS_msgpack)
TEST_DEPS_tls     := $(LIBTEST) $(LIBTLS) $(LIBRPC) $(LIBRAFT) $(LIBBASE)
TEST_LIBS_tls     := $(LIBS_tls) $(LIBS_msgpack)
TEST_DEPS_storage := $(LIBTEST) $(LIBSTORAGE) $(LIBRAFT) $(LIBBASE)
TEST_LIBS_storage := $(LIBS_lmdb) -lpthread
TEST_DEPS_client  := $(LIBTEST) $(LIBCLIENT) $(HOUSE)
TEST_LIBS_client  := $(HOUSE_LIBS) -lm
TEST_DEPS_jepsen  := $(LIBTEST) $(LIBJEPSEN) $(LIBCLIENT) $(HOUSE)
TEST_LIBS_jepsen  := $(HOUSE_LIBS) $(JEPSEN_LIBS)
# Tests of jepsen run real nodes.
$(filter $(O)/tests/jepsen/%,$(TEST_BIN)): | $(O)/kvd $(LIBLAYER)
TEST_DEPS_other   := $(LIBSIM) $(LIBTEST) $(HOUSE)
TEST_LIBS_other   := $(HOUSE_LIBS)

# $(1) a test's source; its folder is the word after tests/.
test_folder = $(word 2,$(subst /, ,$(1)))
test_kind = $(or $(filter base raft rpc tls storage client jepsen,$(call test_folder,$(1))),other)
# Tests of kvctl's parts need its objects, all but the one with main().
KVCTL_PARTS := $(call obj,$(filter-out client/kvctl/main.c,$(KVCTL_SRC)))
# Not for jepsen's tests: both it and tests/lib have a net_cut(), and lld takes the other.
QUICK_LINKER := $(if $(shell command -v ld.lld),-fuse-ld=lld)
# held.o comes first, and by name: nothing asks the archive for it.
define test_rule
$(O)/$(1:.c=): $(O)/$(1:.c=.o) $(call obj,tests/lib/held.c) $(if $(findstring kvctl,$(1)),$(KVCTL_PARTS)) \
  $(TEST_DEPS_$(call test_kind,$(1)))
	$$(call link,$(if $(filter tests/jepsen/%,$(1)),,$(QUICK_LINKER)) $(LIBS_cmocka) $(LIBS_isal) $(TEST_LIBS_$(call test_kind,$(1))))
endef
$(foreach t,$(TEST_SRC),$(eval $(call test_rule,$(t))))
# What these tests put something in front of.
$(O)/tests/client/test_time: private LDFLAGS += -Wl,--wrap=uv_hrtime,--wrap=uv_timer_start
$(O)/tests/client/test_fault: private LDFLAGS += $(patsubst %,-Wl$(comma)--wrap=%,kv_mem_zalloc kv_mem_realloc \
  arena_alloc arena_zalloc arena_copy rpc_decoder_init rpc_reply_decode \
  $(addprefix uv_,loop_init random tcp_init tcp_connect getaddrinfo) \
  $(addprefix stream_,open read_start try_write))
$(O)/tests/storage/test_fault: private LDFLAGS += $(patsubst %,-Wl$(comma)--wrap=%,kv_mem_zalloc kv_mem_realloc \
  arena_alloc model_record)

# T=raft: tests/raft/**; T=raft/log or T=log: test_log. Nothing found is an error.
T_SRC := $(if $(T),$(filter tests/$(T)/% $(foreach d,$(sort $(dir $(TEST_SRC))),\
  $(d)test_$(notdir $(T)).c $(d)$(notdir $(T)).c),$(TEST_SRC)),$(TEST_SRC))
T_SRC := $(if $(findstring /,$(T)),$(filter tests/$(T)/% tests/$(dir $(T))%,$(T_SRC)),$(T_SRC))
IS_SCENARIO := tests/scenarios/% %/test_scenario.c %/test_scenarios.c
UNIT_SRC := $(filter-out $(IS_SCENARIO),$(T_SRC))
# ThreadSanitizer looks for races; other tests have one thread.
ifeq ($(MODE)$(T),tsan)
  UNIT_SRC := $(shell grep -l pthread_create tests/storage/test_*.c) \
    $(filter tests/client/% tests/jepsen/% tests/server/test_uv_%, \
    $(filter-out %/test_linear_search.c %/test_append.c %_steps.c,$(UNIT_SRC)))
endif
# `make test` runs UNITS=quick. UNITS=slow adds what that lacks: the tests that start real
# nodes, and the storage sweeps in full.
UNIT_NODES  := $(addprefix tests/jepsen/test_,cluster.c keeper.c nemesis%.c plan.c power.c)
UNIT_SWEEPS := $(addprefix tests/storage/test_,crash.c damage.c fault.c)
ifeq ($(UNITS),quick)
  UNIT_SRC := $(filter-out $(UNIT_NODES),$(UNIT_SRC))
else ifeq ($(UNITS),slow)
  UNIT_SRC := $(filter $(UNIT_NODES) $(UNIT_SWEEPS),$(UNIT_SRC))
endif
# The longest ones come first, so that none of them runs alone at the end.
UNIT_LONG := $(filter %/test_nemesis.c %/test_nemesis_net.c %/test_damage.c %/test_crash.c,$(UNIT_SRC))
UNIT_BIN := $(patsubst %.c,$(O)/%,$(UNIT_LONG) $(filter-out $(UNIT_LONG),$(UNIT_SRC)))
SCENARIO_BIN := $(patsubst %.c,$(O)/%,$(filter $(IS_SCENARIO),$(T_SRC)))

# One more than there are processors: tests with real nodes wait for most of their time.
JOBS_WAITING := $(shell echo $$(($(JOBS) + 1)))
# Ten scripts have ports of their own (tests/e2e/lib.sh).
JOBS_E2E := $(shell echo $$(($(JOBS) < 10 ? $(JOBS) + 1 : 10)))
RUNG := LADDER='$(or $(LADDER),$(BUILD)/ladder.tsv)' JOBS='$(JOBS)' CASE='$(C)' scripts/rung.sh -o '$(O)'
# The name of a stage; scripts/ladder.sh passes its own as STAGE.
in_mode = $(or $(STAGE),$(if $(filter release debug,$(MODE)),$(1),$(1)-$(MODE)))

.PHONY: tests unit-programs unit scenario rewrite sim
tests: $(TEST_BIN) ## build the test programs without running them

unit-programs: $(UNIT_BIN)

unit: $(UNIT_BIN) ## run unit tests; T=folder or T=folder/file, C=case
	@$(RUNG) -j $(JOBS_WAITING) -n $(call in_mode,unit) $(UNIT_BIN)

scenario: $(SCENARIO_BIN) ## run the scenario files
	@$(RUNG) -n $(call in_mode,scenario) $(SCENARIO_BIN)

BOOK_BIN := $(filter %_book %/test_kvctl_care,$(TEST_BIN))
rewrite: $(SCENARIO_BIN) $(BOOK_BIN) ## rewrite the expected output in scenario files; explain each change
	@for t in $^; do KV_REWRITE=1 $$t || exit 1; done; git diff --stat -- tests

sim: $(O)/kvsim ## run the simulator over SIM_SEEDS seeds, and SIM_LMDB_SEEDS with real stores
	@KVSIM=$(O)/kvsim SIM_FIRST=$(SIM_FIRST) SIM_SEEDS=$(SIM_SEEDS) $(RUNG) -n $(call in_mode,sim) -t 3600 \
	  scripts/sim.sh $(if $(filter release debug,$(MODE)),'env SIM_ARGS=--store=lmdb SIM_TIME=20s SIM_SEEDS=$(SIM_LMDB_SEEDS) scripts/sim.sh')

SUB = $(MAKE) BUILD='$(BUILD)' V='$(V)' T='$(T)' C='$(C)' SIM_SEEDS='$(SIM_SEEDS)'
# For a sub-make that builds: all processors, unless the caller gave -j.
PARALLEL = $(if $(filter -j%,$(MAKEFLAGS)),,-j$(JOBS))
SANITIZED = unit $(if $(wildcard tests/scenarios/test_*.c tests/*/test_scenario*.c),scenario) \
  $(if $(wildcard tests/sim/main.c),sim)
.PHONY: asan tsan mutants mutants-quick mutants-unit mutate unreached
asan: ## unit, scenario and short sim with AddressSanitizer and UBSan
	+@rc=0; for g in $(SANITIZED); do $(SUB) MODE=asan $$g || rc=1; done; exit $$rc

tsan: ## unit tests that have threads, with ThreadSanitizer
	+@$(SUB) MODE=tsan unit

mutants-unit: ## bugs planted by sed, one at a time: each must fail its unit test
	@BUILD='$(BUILD)' $(RUNG) -n mutants-unit -j 1 scripts/mutants.sh

MUTATE = BUILD='$(BUILD)' scripts/mutate.py --jobs '$(JOBS_WAITING)' $(if $(QUICK),--quick) $(if $(T),'$(T)')
mutate: ## COUNT=40 small mistakes, one at a time: which ones do tests notice? (T= SEED= ONLY=number QUICK=1)
	@$(MUTATE) $(if $(COUNT),--count '$(COUNT)') $(if $(SEED),--seed '$(SEED)') $(if $(ONLY),--only '$(ONLY)')

unreached: ## the statements that no test reaches (T= QUICK=1)
	@$(MUTATE) --unreached

MUTANTS := $(O)/kvmutants
MUTANTS_FOR := tests/sim/mutants.tsv $(O)/tests/raft/test_random
MUTANTS_NEED := $(MUTANTS) $(O)/kvsim $(O)/tests/raft/test_random $(O)/tests/raft/test_paper
ifeq ($(MODE),mutants)
mutants: $(MUTANTS_NEED) ## real systems' bugs, built in: seeds until a simulator notices each
	@$(MUTANTS) --runs $(MUTANT_RUNS) --seeds $(MUTANT_SEEDS) $(if $(T),--bug $(T)) $(MUTANTS_FOR)
mutants-quick: $(MUTANTS_NEED) ## the same, each killed once; failures repeat and shrink
	@$(RUNG) -n mutants -t 3600 -j 1 '$(MUTANTS) --tap --runs 1 --seeds 1000 $(MUTANTS_FOR)' \
	  'tests/sim/failure.sh $(O)/kvsim B10 B43 K24'
else
mutants mutants-quick:
	+@$(SUB) MODE=mutants MUTANT_RUNS='$(MUTANT_RUNS)' MUTANT_SEEDS='$(MUTANT_SEEDS)' $@
endif

FUZZ_SRC := $(wildcard tests/fuzz/fuzz_*.c)
FUZZ_BIN := $(patsubst %.c,$(O)/%,$(FUZZ_SRC))
define fuzz_rule
$(O)/$(1:.c=): $(O)/$(1:.c=.o) $(if $(findstring kvctl,$(1)),$(KVCTL_PARTS) $(LIBCLIENT)) $(LIBTEST) $(LIBJEPSEN) $(HOUSE)
	$$(call link,-fsanitize=fuzzer $(HOUSE_LIBS) -lm)
endef
$(foreach f,$(FUZZ_SRC),$(eval $(call fuzz_rule,$(f))))
.PHONY: fuzz fuzzers
ifeq ($(MODE),fuzz)
fuzzers: $(FUZZ_BIN)
fuzz: $(FUZZ_BIN) ## run each fuzzer for FUZZ_SECONDS over its corpus (T=name picks one)
	@FUZZ_SECONDS='$(FUZZ_SECONDS)' FUZZ_WORK='$(BUILD)/fuzz/work' $(RUNG) -n fuzz \
	  -t $$(( $(FUZZ_SECONDS) + 600 )) \
	  $(foreach f,$(if $(T),$(filter %/fuzz_$(T),$(FUZZ_BIN)),$(FUZZ_BIN)),'scripts/fuzz.sh $(f)')
else
fuzz fuzzers:
	+@$(SUB) MODE=fuzz FUZZ_SECONDS='$(FUZZ_SECONDS)' $@
endif

BENCH_SRC := $(wildcard tests/bench/bench_*.c)
define bench_rule
$(O)/$(1:.c=): $(O)/$(1:.c=.o) $(call obj,client/kvctl/bench/hist.c) $(LIBTEST) $(LIBJEPSEN) $(HOUSE)
	$$(call link,$(HOUSE_LIBS) -lm)
endef
$(foreach b,$(BENCH_SRC),$(eval $(call bench_rule,$(b))))

E2E_SRC  := $(sort $(wildcard $(patsubst %,tests/e2e/%*.sh,$(or $(T),[0-9]))))
E2E_LONG := tests/e2e/010_% tests/e2e/150_%
.PHONY: e2e bench released canary-check
e2e: all ## real processes on loopback: tests/e2e/[0-9]*.sh (T='020 03' picks by number)
	@BUILD='$(BUILD)' BIN='$(O)' $(RUNG) -j $(JOBS_E2E) \
	  -n $(call in_mode,$(if $(filter 150,$(T)),failpoints,e2e)) \
	  $(filter $(E2E_LONG),$(E2E_SRC)) $(filter-out $(E2E_LONG),$(E2E_SRC))

released: ## build the released versions from the git history, for the mixed-version tests
	@for v in 0.1.0 0.2.0; do BUILD='$(BUILD)' tests/e2e/released.sh build $$v || [ $$? -eq 77 ] || exit 1; done

canary-check:
	@BUILD='$(BUILD)' $(RUNG) -n hermetic 'tests/e2e/canary.sh check'

.PHONY: partition-test
partition-test: ## build kvjepsen and run a one-minute partition test on five nodes
	@scripts/deps.sh build
	+@$(SUB) $(PARALLEL) $(O)/kvd $(O)/kvjepsen $(LIBLAYER)
	$(O)/kvjepsen --workload register --nemesis partition --time 60 --rate-min 20 --no-progress

.PHONY: jepsen jepsen-long jepsen-panic jepsen-bugs
jepsen: all ## partition tests on real processes: a matrix of short cells (T=name picks)
	@BIN='$(O)' $(RUNG) -n $(call in_mode,jepsen) \
	  $(foreach c,$(shell scripts/jepsen.sh names '$(T)'),'scripts/jepsen.sh cells ^$(c)$$')

jepsen-long: all ## the same as a swarm for HOURS=1, seeds printed
	@BIN='$(O)' scripts/jepsen.sh long '$(HOURS)'

jepsen-panic: all ## nodes of a debug build end at failpoints while clients work
	+@$(SUB) MODE=debug server
	@BIN='$(O)' KVD='$(BUILD)/debug/kvd' scripts/jepsen.sh panics '$(T)'

jepsen-bugs: all ## planted bugs that kvjepsen has to find; T=K03 picks
	+@$(SUB) MODE=mutants server
	@BIN='$(O)' KVD='$(BUILD)/mutants/kvd' scripts/jepsen-bugs.sh $(T)

bench: all $(patsubst %.c,$(O)/%,$(BENCH_SRC)) ## measure failover and throughput (tests/bench)
	@BUILD='$(BUILD)' BIN='$(O)' tests/bench/run.sh

# Load on etcd and redis; the only program that needs nghttp2, so `make all` leaves it out.
RIVAL_SRC := $(wildcard tests/bench/rival*.c)
$(call obj,$(RIVAL_SRC)): | need-nghttp2
$(O)/kvrival: $(call obj,$(RIVAL_SRC) client/kvctl/bench/hist.c) $(LIBNET) $(LIBRPC) $(LIBBASE)
	$(call link,$(LIBS_nghttp2) $(LIBS_uring))

.PHONY: bench-limits bench-versus bench-redis bench-profile bench-failover bench-hour bench-stalls bench-growth bench-replace bench-door bench-storm bench-backup
bench-limits: $(O)/tests/bench/bench_limits ## what the machine can do: sync, LMDB commits, loopback echo (SECONDS=1 ROUNDS=5)
	@$< '$(or $(SECONDS),1)' '$(or $(TMPDIR),/tmp)' '$(or $(ROUNDS),5)'

bench-versus: deps-bench all $(O)/kvrival ## kvd, etcd and redis in turn, same work (ROUNDS=5 SECONDS_EACH=5)
	@BUILD='$(BUILD)' BIN='$(O)' tests/bench/versus.sh

bench-redis: deps-bench all $(O)/kvrival ## kvd by RESP, kvd by MessagePack and redis in turn (ROUNDS=41 SECONDS_EACH=0.25)
	@BUILD='$(BUILD)' BIN='$(O)' tests/bench/redis.sh

$(O)/kvstorm: $(call obj,tests/bench/storm.c client/kvctl/bench/hist.c) $(LIBCLIENT)
	$(call link,$(LIBS_msgpack) $(LIBS_uv) $(LIBS_uring) $(LIBS_tls))

bench-door: all $(O)/kvstorm ## TLS and users on and off in turn; memory per idle connection (ROUNDS=15 SECONDS_EACH=1)
	@BUILD='$(BUILD)' BIN='$(O)' tests/bench/tls.sh

bench-storm: all $(O)/kvstorm ## 4,096 clients log in at once while 64 write (ROUNDS=5 CLIENTS=4096)
	@BUILD='$(BUILD)' BIN='$(O)' tests/bench/storm.sh

$(O)/kvcross: $(call obj,tests/bench/cross.c client/kvctl/bench/hist.c) $(LIBCLIENT)
	$(call link,$(LIBS_msgpack) $(LIBS_uv) $(LIBS_uring) $(LIBS_tls))

.PHONY: bench-cross
bench-cross: all $(O)/kvcross ## transactions over groups beside puts: latency, rate, a hot key (ROUNDS=5 MS_EACH=1000)
	@BUILD='$(BUILD)' BIN='$(O)' tests/bench/cross.sh

bench-failover: deps-bench all $(O)/kvrival ## longest time without a write when a leader goes, kvd and etcd (RUNS=10 HOW="kill pause stop")
	@BUILD='$(BUILD)' BIN='$(O)' SYSTEMS='kvd etcd' tests/bench/failover.sh '$(or $(RUNS),10)' $(or $(HOW),kill pause stop)

bench-hour: all ## three nodes under full load for SECONDS=3600; fails at a spurious election
	@BUILD='$(BUILD)' BIN='$(O)' tests/bench/hour.sh '$(or $(SECONDS),3600)'

bench-stalls: all ## what writers notice of checkpoints, snapshots and restarts (ROUNDS=5 SECONDS_EACH=6)
	@BUILD='$(BUILD)' BIN='$(O)' tests/bench/stalls.sh

bench-replace: all ## how long until a lost disk is mended, idle and under load (KEYS=100000)
	@BUILD='$(BUILD)' BIN='$(O)' tests/bench/replace.sh

bench-backup: all ## puts during a backup, beside those before it
	@BUILD='$(BUILD)' BIN='$(O)' tests/bench/backup.sh

bench-growth: all ## puts and bytes written with more keys, groups, nodes (KEYS="100000 1000000 10000000" SVG=file)
	@BUILD='$(BUILD)' BIN='$(O)' tests/bench/growth.sh

bench-profile: all ## where a request's microseconds go, over all nodes (SHAPES="put:64:1 ...")
	@BUILD='$(BUILD)' BIN='$(O)' tests/bench/profile.sh $(SHAPES)

# ---- the tree's own rules -------------------------------------------------------

C_FILES := $(shell find raft rpc net tls storage server client jepsen tests -name "*.[ch]" 2>/dev/null)

.PHONY: tidy tidy-source selftest fmt fmt-check lint check test test-long ci
tidy: $(LIBRAFT) $(LIBBASE) $(LIBRPC) $(LIBSTORAGE) $(LIBSERVER) $(LIBJEPSEN) ## includes, purity, banned calls, READMEs, sizes
	@JOBS=1 BIN='$(O)' $(RUNG) -n $(or $(STAGE),tidy) -t 3600 tests/tidy/tidy.sh

tidy-source: ## the rules of tidy that need no release build
	@$(RUNG) -n tidy 'tests/tidy/tidy.sh includes text size head readmes paths' \
	  'tests/tidy/tidy.sh memory banned mirror scripts'

selftest: $(LIBRAFT) ## plant one violation of each rule and demand that tidy finds it
	@BIN='$(O)' $(RUNG) -n selftest -t 3600 -j 1 tests/tidy/selftest.sh

fmt: ## format all C files in place
	@clang-format-14 -i $(C_FILES)

fmt-check: ## say which C files are not formatted
	@$(RUNG) -n format -t 3600 -j 1 tests/tidy/format.sh

lint: ## shellcheck over all scripts, clang-tidy over all C files
	@LINT_FLAGS='$(subst ','\'',-Itests/tidy/include $(ALL_CPPFLAGS) -Iclient -DKV_COMMIT_STRING='"lint"')' $(RUNG) -n lint -t 3600 -j 1 tests/tidy/lint.sh

check: ## before each commit: format, tidy, build, unit
	@BUILD='$(BUILD)' scripts/ladder.sh check

test: ## the quick tier: installs what is missing, 6 minutes on two cores
	@BUILD='$(BUILD)' scripts/ladder.sh test

test-long: ## before a release: what is too slow for CI
	@BUILD='$(BUILD)' scripts/ladder.sh long

ci: ## what .ci/run does: test, then the longer stages (tests/README.md)
	@BUILD='$(BUILD)' .ci/run

stats: ## lines, asserts, comments per folder
	@scripts/stats.sh

# ---- a cluster ------------------------------------------------------------------

CLUSTER = BIN='$(O)' NODES='$(NODES)' NODES_ORIGIN='$(origin NODES)' NGROUPS='$(NGROUPS)' \
  NGROUPS_ORIGIN='$(origin NGROUPS)' PORT_BASE='$(PORT_BASE)' PORT_BASE_ORIGIN='$(origin PORT_BASE)' \
  SECURE='$(SECURE)' LEAD='$(LEAD)' REPLICAS='$(REPLICAS)' CLUSTER_DIR='$(CLUSTER_DIR)' scripts/cluster.sh
.PHONY: deps deps-build deps-bench up down wipe
deps: ## install the Debian packages and tools for building and for all tests
	@BUILD='$(BUILD)' scripts/deps.sh ci tools

deps-build:
	@scripts/deps.sh build

deps-bench: ## what bench-versus compares with: etcd, redis, and nghttp2 to talk to etcd
	@BUILD='$(BUILD)' scripts/deps.sh test bench etcd

up: ## start a cluster: NODES=3 (1, or 3 to 64) NGROUPS=8 PORT_BASE=7400; REPLICAS=N (default 3; 5 from five nodes on); SECURE=1: TLS, logins; LEAD=N: node N leads
	@scripts/deps.sh up
	+@$(SUB) $(PARALLEL) server client
	@$(CLUSTER) up

down: ## stop the cluster, keep its data
	@$(CLUSTER) down

wipe: ## stop the cluster and delete its data
	@$(CLUSTER) wipe

# ---- installing -----------------------------------------------------------------

# Manual pages and completion: the programs print them from the tables of their --help.
MADE := $(addprefix $(O)/share/,kvd.8 kvd.conf.5 kvctl.1 kvctl.bash kvctl.zsh kvctl.fish)
$(O)/share/kvd.%: $(O)/kvd
	$(Q)mkdir -p $(@D) && $< $(if $(filter 8,$*),--man,--man-conf) > $@
$(O)/share/kvctl.%: $(O)/kvctl
	$(Q)mkdir -p $(@D) && $< $(if $(filter 1,$*),help --man,completion $*) > $@

# What is installed, each as MODE:FILE:FOLDER's variable:NAME there.
SHARED := 644:$(O)/share/kvd.8:MANDIR:man8/kvd.8 644:$(O)/share/kvd.conf.5:MANDIR:man5/kvd.conf.5 \
  644:$(O)/share/kvctl.1:MANDIR:man1/kvctl.1 644:$(O)/share/kvctl.zsh:ZSHDIR:_kvctl \
  644:$(O)/share/kvctl.bash:DATADIR:bash-completion/completions/kvctl \
  644:$(O)/share/kvctl.fish:DATADIR:fish/vendor_completions.d/kvctl.fish \
  $(foreach f,$(wildcard ops/alerts*.yml),644:$(f):DATADIR:kvd/$(notdir $(f))) \
  $(foreach f,$(wildcard ops/*.py),755:$(f):DATADIR:kvd/$(notdir $(f)))
SERVICE := $(foreach f,$(wildcard ops/*.service ops/*.timer),644:$(f):UNITDIR:$(notdir $(f))) \
  755:ops/restart.sh:PREFIX:lib/kvd/restart 644:ops/sysusers.conf:PREFIX:lib/sysusers.d/kvd.conf
part = $(word $(1),$(subst :, ,$(2)))
place = '$(DESTDIR)$($(call part,3,$(1)))/$(call part,4,$(1))'
put = $(foreach f,$(1),install -D -m $(call part,1,$(f)) $(call part,2,$(f)) $(call place,$(f)) &&) true

.PHONY: install install-service uninstall dist deb deb-test debian-test clean help
install: server client $(MADE) ## install programs, libkv, manual pages, completion (DESTDIR= PREFIX= LIBDIR= MANDIR=)
	$(Q)install -d '$(DESTDIR)$(BINDIR)' '$(DESTDIR)$(LIBDIR)/pkgconfig' '$(DESTDIR)$(INCDIR)'
	$(Q)install -m 755 $(O)/kvd $(O)/kvctl '$(DESTDIR)$(BINDIR)/'
	$(Q)install -m 644 $(LIBKV) '$(DESTDIR)$(LIBDIR)/'
	$(Q)install -m 755 $(LIBKV_LINK) '$(DESTDIR)$(LIBDIR)/libkv.so.$(VERSION)'
	$(Q)ln -sf libkv.so.$(VERSION) '$(DESTDIR)$(LIBDIR)/libkv.so.$(SOVERSION)'
	$(Q)ln -sf libkv.so.$(SOVERSION) '$(DESTDIR)$(LIBDIR)/libkv.so'
	$(Q)install -m 644 client/kv.h '$(DESTDIR)$(INCDIR)/kv.h'
	$(Q)sed -e 's|@PREFIX@|$(PREFIX)|' -e 's|@LIBDIR@|$(LIBDIR)|' -e 's|@INCDIR@|$(INCDIR)|' \
	  -e 's|@VERSION@|$(VERSION)|' scripts/libkv.pc.in > '$(DESTDIR)$(LIBDIR)/pkgconfig/libkv.pc'
	$(Q)$(call put,$(SHARED))
	$(Q)[ -n '$(DESTDIR)' ] || [ "$$(id -u)" -ne 0 ] || ldconfig

install-service: install ## the same, and systemd's units, the user kvd, /etc/kvd/kvd.conf
	$(Q)$(call put,$(SERVICE))
	$(Q)sed -i -e 's|=/usr/bin/|=$(BINDIR)/|' -e 's|=/usr/lib/kvd/|=$(PREFIX)/lib/kvd/|' \
	  -e 's|=PATH=/usr/bin:|=PATH=$(BINDIR):|' $(foreach f,$(SERVICE),$(call place,$(f)))
	$(Q)install -D -m 755 ops/needrestart.sh '$(DESTDIR)/etc/needrestart/restart.d/kvd.service'
	$(Q)[ -e '$(DESTDIR)/etc/kvd/kvd.conf' ] || install -D -m 644 ops/kvd.conf '$(DESTDIR)/etc/kvd/kvd.conf'
	$(Q)[ -n '$(DESTDIR)' ] || { systemd-sysusers '$(PREFIX)/lib/sysusers.d/kvd.conf' && \
	  { [ ! -d /run/systemd/system ] || systemctl daemon-reload; } && \
	  echo 'Start it: systemctl enable --now kvd    After a new version: systemctl start kvd-restart'; }

uninstall: ## remove what install and install-service put there, but for settings and data
	$(Q)[ ! -e '$(DESTDIR)$(PREFIX)/lib/kvd/restart' ] || rm -f '$(DESTDIR)/etc/needrestart/restart.d/kvd.service'
	$(Q)rm -f $(foreach f,$(SHARED) $(SERVICE),$(call place,$(f)))
	$(Q)rmdir '$(DESTDIR)$(DATADIR)/kvd' '$(DESTDIR)$(PREFIX)/lib/kvd' 2> /dev/null || true
	$(Q)rm -f '$(DESTDIR)$(BINDIR)/kvd' '$(DESTDIR)$(BINDIR)/kvctl' '$(DESTDIR)$(INCDIR)/kv.h' \
	  '$(DESTDIR)$(LIBDIR)'/libkv.a '$(DESTDIR)$(LIBDIR)'/libkv.so* \
	  '$(DESTDIR)$(LIBDIR)/pkgconfig/libkv.pc'

dist: ## pack the sources: $(BUILD)/kvd-VERSION.tar.gz
	@BUILD='$(BUILD)' scripts/package.sh dist '$(VERSION)'

# The package's own make is not to hear of this one's variables.
deb: ## Debian packages in $(BUILD)/deb: kvd, kvctl, libkv0, libkv-dev
	@scripts/deps.sh deb
	@env -i PATH="$$PATH" HOME="$$HOME" TMPDIR="$${TMPDIR:-/tmp}" BUILD='$(BUILD)' JOBS='$(JOBS)' \
	  scripts/package.sh deb '$(VERSION)'

deb-test: ## build them, then install, upgrade, remove and purge them in a fresh root
	@[ "$$(id -u)" -ne 0 ] || scripts/deps.sh deb deb-test
	@mkdir -p '$(BUILD)' && BUILD='$(BUILD)' BIN='$(BUILD)' $(RUNG) -n deb -t 1800 -j 1 tests/e2e/deb.sh

debian-test: ## README's commands in an empty Debian root (DEBIAN=13); FULL=1: also make test and make deb
	@[ "$$(id -u)" -ne 0 ] || scripts/deps.sh deb-test
	@mkdir -p '$(BUILD)' && BUILD='$(BUILD)' BIN='$(BUILD)' $(RUNG) -n debian-$(or $(DEBIAN),13) -t 3600 -j 1 \
	  $(foreach u,sudo $(if $(FULL),root),'tests/e2e/debian.sh $(or $(DEBIAN),13) $(u) $(if $(FULL),full,smoke)')

clean: ## delete $(BUILD)
	rm -rf '$(BUILD)'

help: ## list targets
	@awk -F ':.*## ' '/^[a-z0-9-]+:.*## /{printf "  %-10s %s\n",$$1,$$2}' $(MAKEFILE_LIST)

-include $(shell find $(O) -type f -name '*.d' -not -path '$(O)/debug/*' -not -path '$(O)/asan/*' \
  -not -path '$(O)/tsan/*' -not -path '$(O)/fuzz/*' -not -path '$(O)/mutants/*' \
  -not -path '$(O)/*/build/*' -not -path '$(O)/tools/*' 2>/dev/null)
