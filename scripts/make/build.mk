# scripts/make/build.mk - libraries and programs.

# ---- sources --------------------------------------------------------------------

obj  = $(patsubst %.c,$(O)/%.o,$(1))
pic  = $(patsubst %.c,$(O)/pic/%.o,$(1))

BASE_SRC    := $(wildcard common/base/*.c) $(if $(filter mutants,$(MODE)),tests/lib/bug.c)
UTIL_SRC    := $(wildcard common/util/*.c)
IO_SRC      := $(wildcard common/io/*.c)
TLS_SRC     := $(wildcard common/tls/*.c)
RAFT_SRC    := $(wildcard raft/*.c)
RPC_SRC     := $(wildcard rpc/*.c rpc/*/*.c)
STORAGE_SRC := $(wildcard storage/*.c storage/*/*.c)
UNUSED_SRC  := server/redis/eval/$(if $(filter LUA,$(LACKS)),script%,without_lua.c)
SERVER_SRC  := $(filter-out server/main.c $(UNUSED_SRC),$(wildcard server/*.c server/*/*.c server/*/*/*.c))
KVCTL_SRC   := $(wildcard client/kvctl/*.c client/kvctl/*/*.c)
CLIENT_SRC  := $(wildcard client/*.c)
JEPSEN_SRC  := $(filter-out jepsen/main.c jepsen/layer/%,$(wildcard jepsen/*.c jepsen/*/*.c))
LAYER_SRC   := $(wildcard jepsen/layer/*.c)
# Fixtures may replace product symbols, so they are linked by name (test.mk), not archived.
FIXTURE_SRC := $(wildcard tests/lib/*_fixture*.c)
TESTLIB_SRC := $(filter-out tests/lib/held.c tests/lib/probe.c $(FIXTURE_SRC),$(wildcard tests/lib/*.c))
SIM_SRC     := $(filter-out tests/sim/%main.c tests/sim/test_%,$(wildcard tests/sim/*.c)) \
  client/kvctl/cluster/rescue_decide.c client/kvctl/backup/backup_merge.c \
  $(patsubst %,client/%.c,breaker budget failover jitter) \
  jepsen/text.c jepsen/verdict.c $(patsubst %,jepsen/checker/%.c,append cycles keys pairs words)
# What libkv contains besides its own objects, so that it can be used alone.
KVBASE_SRC  := $(wildcard rpc/*.c) $(IO_SRC) \
  $(filter-out %/crc32c.c %/heap.c %/memory_usage.c,$(TLS_SRC) $(UTIL_SRC) $(BASE_SRC))
LLHTTP_OBJ  := $(patsubst $(LLHTTP_DIR)/%.c,$(O)/llhttp/%.o,$(LLHTTP_SRC))

LIBBASE    := $(O)/libbase.a
LIBRAFT    := $(O)/libraft.a
LIBRPC     := $(O)/librpc.a
LIBUTIL    := $(O)/libutil.a
LIBIO      := $(O)/libio.a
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
PRODUCT      := $(LIBSERVER) $(LIBSTORAGE) $(LIBIO) $(LIBTLS) $(LIBRPC) $(LIBRAFT) $(LIBUTIL) $(LIBBASE)
PRODUCT_LIBS := $(LIBS_lmdb) $(LIBS_isal) $(LIBS_msgpack) $(LIBS_uv) $(LIBS_uring) \
  $(LIBS_llhttp) $(LIBS_lua) $(LIBS_tls) $(LIBS_jansson) -lpthread
JEPSEN_LIBS := $(LIBS_tls) $(LIBS_msgpack) $(LIBS_uv) $(LIBS_uring) $(LIBS_jansson) $(LIBS_hiredis) \
  $(LIBS_llhttp) -lm -lpthread

PROGRAMS := $(addprefix $(O)/,kvd kvctl kvsim kvjepsen kvload) $(LIBLAYER) \
  $(if $(filter mutants,$(MODE)),$(O)/kvmutants)
LIBRARIES := $(PRODUCT) $(LIBCLIENT) $(LIBKV) $(LIBKV_SO) $(LIBJEPSEN)

# ---- what to build --------------------------------------------------------------

.PHONY: all server client
all: $(LIBRARIES) $(PROGRAMS) ## build all programs and libraries (MODE=release by default)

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
$(O)/flags: FORCE | need-uv need-msgpack need-xxhash need-tls
	$(call keep_text,$(CC) $(ALL_CFLAGS) | $(ALL_LDFLAGS))
$(call obj,$(STORAGE_SRC)): | need-lmdb
$(call obj,$(SERVER_SRC) server/main.c): | need-lmdb need-llhttp need-jansson
$(call obj,$(KVCTL_SRC) $(JEPSEN_SRC)): | need-jansson
$(O)/jepsen/redis.o: private ALL_CPPFLAGS += $(CFLAGS_hiredis)
$(O)/jepsen/redis.o: | need-hiredis
$(O)/jepsen/http.o $(O)/jepsen/env/cluster_status.o: | need-llhttp

say = $(if $(V),,@printf '  %-5s %s\n' $(1) $(2))

# A dependency file names its object through $(O), so it holds however BUILD is spelled.
DEPFLAGS = -MMD -MP -MT '$$(O)/$(@:$(O:./%=%)/%=%)'

$(O)/%.o: %.c $(O)/flags
	$(call say,CC,$@)
	@mkdir -p $(@D)
	$(Q)$(CC) $(ALL_CFLAGS) $(STRICT) $(TEST_CFLAGS) $(DEPFLAGS) -c $< -o $@

# A source that has edits in tests/bugs/ is compiled from a copy with these planted bugs.
ifeq ($(MODE),mutants)
PLANTED_SRC := $(patsubst tests/bugs/%.edits,%,$(shell find tests/bugs -name '*.edits'))
$(PLANTED_SRC:%=$(O)/planted/%): $(O)/planted/%: % tests/bugs/%.edits tests/bugs/plant.py
	$(call say,PLANT,$@)
	@mkdir -p $(@D)
	$(Q)tests/bugs/plant.py $< > $@

$(call obj,$(PLANTED_SRC)): $(O)/%.o: $(O)/planted/%.c $(O)/flags
	$(call say,CC,$@)
	@mkdir -p $(@D)
	$(Q)$(CC) $(ALL_CFLAGS) $(STRICT) -fmacro-prefix-map=$(O)/planted/= $(DEPFLAGS) -c $< -o $@
endif

$(O)/lto/%.o: %.c $(O)/flags $(O)/lto/flags
	$(call say,CC,$@)
	@mkdir -p $(@D)
	$(Q)$(CC) $(ALL_CFLAGS) $(LTO) $(STRICT) $(DEPFLAGS) -c $< -o $@

$(O)/pic/%.o: %.c $(O)/flags
	$(call say,CC,$@)
	@mkdir -p $(@D)
	$(Q)$(CC) $(filter-out -fPIE,$(ALL_CFLAGS)) $(STRICT) -fPIC -fvisibility=hidden $(DEPFLAGS) -c $< -o $@

# Without strict mode, llhttp 8 does not check the line ends of a chunked body.
$(O)/llhttp/%.o: $(LLHTTP_DIR)/%.c $(O)/flags scripts/make/build.mk
	$(call say,CC,$@)
	@mkdir -p $(@D)
	$(Q)$(CC) $(filter-out $(WARN),$(ALL_CFLAGS)) -w -DLLHTTP_STRICT_MODE=1 $(DEPFLAGS) -c $< -o $@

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
$(eval $(call archive,$(LIBUTIL),$(call obj,$(UTIL_SRC))))
$(eval $(call archive,$(LIBIO),$(call obj,$(IO_SRC))))
$(eval $(call archive,$(LIBTLS),$(call obj,$(TLS_SRC))))
$(eval $(call archive,$(LIBSTORAGE),$(call obj,$(STORAGE_SRC))))
$(eval $(call archive,$(LIBSERVER),$(call obj,$(SERVER_SRC)) $(LLHTTP_OBJ)))
$(eval $(call archive,$(LIBSIM),$(call obj,$(SIM_SRC))))
$(eval $(call archive,$(LIBTEST),$(call obj,$(TESTLIB_SRC))))
# kvjepsen selects endpoints and credentials with kvctl's code.
LOGIN_SRC := $(patsubst %,client/kvctl/core/%.c,advice context endpoints installed memory out secret)
$(eval $(call archive,$(LIBJEPSEN),$(call obj,$(JEPSEN_SRC) $(LOGIN_SRC))))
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

# nodelete: a thread of common/io/lookup.c may still run after dlclose().
LIBKV_LINK := $(O)/libkv.so.$(SOVERSION)
$(LIBKV_LINK): $(call pic,$(CLIENT_SRC) $(KVBASE_SRC)) $(LIBCLIENT).list $(wildcard client/libkv.map)
	$(call say,LD,$@)
	$(Q)$(CC) -shared -Wl,-soname,libkv.so.$(SOVERSION) -Wl,-z,nodelete \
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
$(addprefix $(O)/,$(addsuffix /%.o,common raft rpc storage server client pic)): private WARN += -Wformat-nonliteral
endif
$(O)/server/admin/page.o: server/admin/page.html
# The examples include <kv.h>, as programs elsewhere do.
$(O)/tests/client/test_examples.o: ALL_CPPFLAGS += -Iclient

define link
	$(call say,LD,$@)
	@mkdir -p $(@D)
	$(Q)$(CC) $(ALL_LDFLAGS) -o $@ $(filter %.o,$^) $(filter %.a,$^) $(1)
endef

# Objects for link-time optimization are kvd's alone, so libraries and tests link as usual.
# Only the code that a get, a put or a transaction runs is compiled that way, and so twice for `make all`.
KVD_SRC := server/main.c $(SERVER_SRC) $(STORAGE_SRC) $(IO_SRC) $(TLS_SRC) $(RPC_SRC) $(RAFT_SRC) $(UTIL_SRC) $(BASE_SRC)
LTO_SRC := $(if $(strip $(LTO)),$(filter $(KVD_SRC),$(wildcard $(addsuffix .c,common/base/* \
  $(addprefix common/util/,buf idmap timers) \
  $(addprefix raft/,log progress quorum raft read record replication update) \
  $(addprefix rpc/,method msg option reply request request_level scan slot token unpack) \
  $(addprefix rpc/peer/,peer peer_raft) \
  $(addprefix server/peer/,peers peers_raft) \
  $(addprefix storage/,delta disklog_[mprw]* frame hash_index journal journal_file lmdb_state* log_rows row state state_range) \
  $(addprefix server/,handlers node node_group node_request serving stages warm history/*) \
  $(addprefix server/apply/,apply apply_cross apply_preview apply_receipt apply_t[tx]* command history txn*) \
  server/auth/group_user server/backup/group_barrier server/reshard/group_move \
  $(addprefix server/feature/,fill group_eval group_pace group_preview group_replica_wait group_retry group_time group_witness witness_reads) \
  $(addprefix server/group/,group group_[abcfhmnpw]* group_re[ap][dl]* group_s[pu]* group_store log_tail pending write_*) \
  $(addprefix server/lock/,group_fence* group_lock group_lock_serve) \
  $(addprefix server/txn/,coordinator coordinator_[pst]* group_txn group_txn_wait) \
  $(addprefix server/request/,admission conn* level_gate priority range reply request* resolve router* subrequest)))))
LTO_OBJ := $(LTO_SRC:%.c=$(O)/lto/%.o)
$(O)/lto/flags: FORCE | need-lmdb need-llhttp need-jansson
	$(call keep_text,$(LTO))
$(eval $(call archive,$(O)/libkvd.a,$(call obj,$(filter-out server/main.c $(LTO_SRC),$(KVD_SRC))) $(LLHTTP_OBJ)))

$(O)/kvd: $(call obj,server/main.c) $(if $(LTO_OBJ),$(LTO_OBJ) $(O)/libkvd.a,$(PRODUCT))
	$(call link,$(if $(LTO_OBJ),$(CFLAGS_release) -fPIE $(CFLAGS) $(LTO)) $(PRODUCT_LIBS))
	$(if $(LACKS),@printf 'kvd is built without %s.\n' $(foreach l,$(LACKS),'$(LACKS_$(l))'))

$(O)/kvctl: $(call obj,$(KVCTL_SRC) $(wildcard rpc/admin/*.c)) $(LIBCLIENT)
	$(call link,$(LIBS_msgpack) $(LIBS_uv) $(LIBS_uring) $(LIBS_tls) $(LIBS_jansson) -lm)

$(O)/kvload: $(call obj,tests/bench/load.c) $(LIBCLIENT)
	$(call link,$(LIBS_msgpack) $(LIBS_uv) $(LIBS_uring) $(LIBS_tls))

$(O)/kvsim: $(call obj,tests/sim/main.c) $(LIBSIM) $(LIBTEST) $(PRODUCT)
	$(call link,$(PRODUCT_LIBS))

$(O)/kvmutants: $(call obj,tests/sim/mutants_main.c) $(LIBSIM) $(LIBTEST) $(PRODUCT)
	$(call link,$(PRODUCT_LIBS))

$(O)/kvjepsen: $(call obj,jepsen/main.c) $(LLHTTP_OBJ) $(LIBJEPSEN) $(LIBCLIENT) $(LIBRPC)
	$(call link,$(JEPSEN_LIBS))

# The disk layer of jepsen is loaded before kvd; it links nothing of ours, and no
# sanitizer: the one in kvd is enough.
$(LIBLAYER): $(LAYER_SRC) $(wildcard jepsen/layer/*.h) common/base/duration.h
	$(call say,LD,$@)
	@mkdir -p $(@D)
	$(Q)$(CC) $(ALL_CPPFLAGS) $(WARN) $(STRICT) -O2 -g -fPIC -fvisibility=hidden -shared $(LDFLAGS) -o $@ \
	  $(LAYER_SRC) -ldl -lpthread
