# scripts/make/test.mk - tests.

# ---- tests: tests/<directory>/test_*.c, linked with what that directory may know ------

TEST_SRC := $(wildcard tests/*/test_*.c tests/*/*/test_*.c tests/*/*/*/test_*.c)
TEST_BIN := $(patsubst %.c,$(O)/%,$(TEST_SRC))
$(call obj,$(TEST_SRC) $(TESTLIB_SRC) $(FIXTURE_SRC)): | need-cmocka need-lmdb need-jansson
.PHONY: need-optional
$(call obj,$(TEST_SRC)): | need-optional
need-optional:
	$(if $(filter LUA URING,$(LACKS)),$(error the unit tests need Lua 5.1, lua-cjson and liburing; run them on Debian))
# Most tests take longer to optimize than to run. These spend their time in their own code.
TEST_OPTIMIZED := %/test_random.c %/test_coordinator_model.c %/test_journal.c %/test_linear_search.c \
  %/test_quorum_rule.c %/test_generation_voters_model.c tests/sim/%
$(call obj,$(filter-out $(TEST_OPTIMIZED),$(TEST_SRC) $(FIXTURE_SRC))): private TEST_CFLAGS := -O0 -g1 \
  -Wno-maybe-uninitialized -Wno-unknown-warning-option
# UBSan is for the product, and adds a third to the time to compile. Fuzzers include product sources.
ifeq ($(MODE),asan)
$(call obj,$(TEST_SRC) $(FIXTURE_SRC) $(TESTLIB_SRC) $(filter tests/%,$(SIM_SRC))): private TEST_CFLAGS += -fno-sanitize=undefined
endif

TEST_DEPS_common  := $(LIBTEST) $(LIBIO) $(LIBTLS) $(LIBRPC) $(LIBRAFT) $(LIBUTIL) $(LIBBASE)
TEST_LIBS_common  := $(LIBS_tls) $(LIBS_msgpack) $(LIBS_uv) $(LIBS_uring) -lpthread
TEST_DEPS_raft    := $(LIBTEST) $(LIBRAFT) $(LIBBASE)
TEST_DEPS_rpc     := $(LIBTEST) $(LIBRPC) $(LIBRAFT) $(LIBUTIL) $(LIBBASE)
TEST_LIBS_rpc     := $(LIBS_msgpack)
TEST_DEPS_storage := $(LIBTEST) $(LIBSTORAGE) $(LIBRAFT) $(LIBUTIL) $(LIBBASE)
TEST_LIBS_storage := $(LIBS_lmdb) -lpthread
TEST_DEPS_client  := $(LIBTEST) $(LIBCLIENT) $(PRODUCT)
TEST_LIBS_client  := $(PRODUCT_LIBS) -lm
TEST_DEPS_jepsen  := $(LIBTEST) $(LIBJEPSEN) $(LIBCLIENT) $(PRODUCT)
TEST_LIBS_jepsen  := $(PRODUCT_LIBS) $(JEPSEN_LIBS)
# Tests of jepsen run real nodes.
$(filter $(O)/tests/jepsen/%,$(TEST_BIN)): | $(O)/kvd $(LIBLAYER)
TEST_DEPS_other   := $(if $(filter sanitized-tsan,$(UNITS)-$(MODE)),,$(LIBSIM)) $(LIBTEST) $(PRODUCT)
TEST_LIBS_other   := $(PRODUCT_LIBS)

# $(1) a test's source; its directory is the word after tests/.
test_dir = $(word 2,$(subst /, ,$(1)))
test_kind = $(or $(filter common raft rpc storage client jepsen,$(call test_dir,$(1))),other)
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
# A test that includes tests/lib/NAME_fixture.h links all of tests/lib/NAME_fixture*.c.
# Every run of make reads the tests for this, so one grep finds all pairs TEST:FIXTURE.
FIXTURE_USES := $(shell LC_ALL=C grep -o 'include "tests/lib/[^"]*_fixture\.h' /dev/null $(TEST_SRC) | sed 's/include "//')
define fixture_rule
$(patsubst %.c:$(1).h,$(O)/%,$(filter %:$(1).h,$(FIXTURE_USES))): $(call obj,$(wildcard $(1)*.c))
endef
$(foreach f,$(basename $(wildcard tests/lib/*_fixture.h)),$(eval $(call fixture_rule,$(f))))
# What these tests put something in front of.
$(TEST_BIN): private LDFLAGS += $(if $(filter %/fake_server_fixture_clock.o,$^),-Wl$(comma)--wrap=lookup_start)
$(O)/tests/client/test_fault: private LDFLAGS += $(patsubst %,-Wl$(comma)--wrap=%,kv_mem_zalloc kv_mem_realloc \
  arena_alloc arena_zalloc arena_copy rpc_decoder_init rpc_reply_decode \
  $(addprefix uv_,loop_init random tcp_init tcp_connect async_init) \
  $(addprefix stream_,open read_start try_write))
$(O)/tests/storage/test_fault: private LDFLAGS += $(patsubst %,-Wl$(comma)--wrap=%,kv_mem_zalloc kv_mem_realloc \
  arena_alloc model_record)

# T=raft: tests/raft/**. T=raft/log or T=log: test_log.c, at any depth. T=server/lock is both
# a directory and a test; T=server/test_lock is only the test. Nothing found is an error.
T_SRC := $(if $(T),$(filter tests/$(T)/% $(foreach d,$(sort $(dir $(TEST_SRC))),\
  $(d)test_$(notdir $(T)).c $(d)$(notdir $(T)).c),$(TEST_SRC)),$(TEST_SRC))
T_SRC := $(if $(findstring /,$(T)),$(filter tests/$(T)/% tests/$(dir $(T))%,$(T_SRC)),$(T_SRC))
IS_SCENARIO := tests/scenarios/% %/test_scenario.c %/test_scenarios.c
UNIT_SRC := $(filter-out $(IS_SCENARIO),$(T_SRC))
# Tests state their tiers in a line "Tier: WORD, WORD" (tests/README.md, checked by tidy).
# tier_has gives those of the files $(2) whose line has a word that matches $(1).
tier_has = $(shell grep -lE '^.{1,2} Tier:.* ($(1))(,| |$$)' /dev/null $(2))
tier_lacks = $(filter-out $(call tier_has,$(1),$(2)),$(2))
# ThreadSanitizer looks for races, so it takes only tests with more than one thread.
ifeq ($(MODE)$(T),tsan)
  UNIT_SRC := $(shell grep -l pthread_create tests/storage/test_*.c) $(call tier_has,tsan-ci,$(UNIT_SRC)) \
    $(filter-out $(shell grep -l lib/client_fixture.h tests/client/test_*.c), \
      $(call tier_lacks,no-tsan|tsan-ci,$(filter tests/client/% tests/jepsen/% tests/server/uv/%,$(UNIT_SRC))))
  UNIT_SRC := $(sort $(UNIT_SRC))
endif
# UNITS selects a sample; make test-long runs everything.
#   quick      for `make test`: the default tier
#   slow       the tier ci, which CI adds
#   sanitized  for CI. ASan takes every third quick one, except those that it slows down most.
#              TSan takes only the code in which kvd starts threads.
ifeq ($(UNITS),quick)
  UNIT_SRC := $(call tier_lacks,ci|long,$(UNIT_SRC))
else ifeq ($(UNITS),slow)
  UNIT_SRC := $(call tier_has,ci,$(UNIT_SRC))
else ifeq ($(UNITS)-$(MODE),sanitized-asan)
  UNIT_SRC := $(shell printf '%s\n' $(sort $(call tier_lacks,ci|long|asan-long,$(UNIT_SRC))) | awk 'NR % 3 == 1')
else ifeq ($(UNITS)-$(MODE),sanitized-tsan)
  UNIT_SRC := $(sort $(call tier_has,tsan-ci,$(UNIT_SRC)) \
    $(call tier_lacks,long|tsan-long,$(filter tests/common/% tests/storage/% tests/server/uv/%,$(UNIT_SRC))))
endif
# The longest ones come first, so that none of them runs alone at the end.
UNIT_LONG := $(filter %/test_nemesis.c %/test_nemesis_net.c %/test_damage.c %/test_crash.c,$(UNIT_SRC))
UNIT_BIN := $(patsubst %.c,$(O)/%,$(UNIT_LONG) $(filter-out $(UNIT_LONG),$(UNIT_SRC)))
SCENARIO_BIN := $(patsubst %.c,$(O)/%,$(filter $(IS_SCENARIO),$(T_SRC)))

# One more than there are processors: tests with real nodes wait for most of their time.
JOBS_WAITING := $(shell echo $$(($(JOBS) + 1)))
# End-to-end scripts wait even more.
JOBS_E2E := $(shell echo $$(($(JOBS) < 8 ? 3 * $(JOBS) : 24)))
RUNG := LADDER='$(LADDER)' JOBS='$(JOBS)' CASE='$(C)' scripts/rung.sh -o '$(O)'
# The name of a stage; scripts/ladder.sh passes its own as STAGE.
in_mode = $(or $(STAGE),$(if $(filter release debug,$(MODE)),$(1),$(1)-$(MODE)))

.PHONY: tests unit-programs unit scenario rewrite sim
tests: $(TEST_BIN) ## build the test programs without running them

unit-programs: $(UNIT_BIN)

unit: $(UNIT_BIN) ## run unit tests; T=directory or T=directory/file, C=case
	@$(RUNG) -j $(JOBS_WAITING) -n $(call in_mode,unit) $(UNIT_BIN)

scenario: $(SCENARIO_BIN) ## run the Raft scenario files
	@$(RUNG) -n $(call in_mode,scenario) $(SCENARIO_BIN)

GOLDEN_BIN := $(filter %_golden %/test_kvctl_care,$(TEST_BIN))
rewrite: $(SCENARIO_BIN) $(GOLDEN_BIN) ## regenerate the expected output in the golden files
	@for t in $^; do KV_REWRITE=1 $$t || exit 1; done; git diff --stat -- tests

sim: $(O)/kvsim ## run the simulator over SIM_SEEDS seeds, and SIM_LMDB_SEEDS with real stores
	@KVSIM=$(O)/kvsim SIM_FIRST=$(SIM_FIRST) SIM_SEEDS=$(SIM_SEEDS) $(RUNG) -n $(call in_mode,sim) -t 3600 \
	  scripts/sim.sh 'env SIM_ARGS=--probes SIM_TIME=20s SIM_SEEDS=$(or $(SIM_PROBE_SEEDS),10) scripts/sim.sh' \
	  'env SIM_ARGS=--kinds=stale,backup SIM_TIME=20s SIM_SEEDS=10 scripts/sim.sh' \
	  $(if $(filter release debug,$(MODE)),'env SIM_ARGS=--store=lmdb SIM_TIME=20s SIM_SEEDS=$(SIM_LMDB_SEEDS) scripts/sim.sh')

.PHONY: asan tsan mutants mutants-quick mutants-unit mutate unreached
asan: ## run unit tests, scenarios and the simulator with AddressSanitizer and UBSan
	+@rc=0; for g in unit scenario sim; do $(SUB) MODE=asan $$g || rc=1; done; exit $$rc

tsan: ## run the multithreaded unit tests with ThreadSanitizer
	+@$(SUB) MODE=tsan unit

mutants-unit: ## plant each bug of tests/mutants.tsv and check that its unit test fails
	@BUILD='$(BUILD)' $(RUNG) -n mutants-unit -j 1 scripts/mutants.sh

MUTATE = BUILD='$(BUILD)' scripts/mutate.py --jobs '$(JOBS_WAITING)' $(if $(QUICK),--quick) $(if $(T),'$(T)')
mutate: ## run mutation testing with COUNT=40 random mutations (T= SEED= ONLY=number QUICK=1)
	@$(MUTATE) $(if $(COUNT),--count '$(COUNT)') $(if $(SEED),--seed '$(SEED)') $(if $(ONLY),--only '$(ONLY)')

unreached: ## list the statements that no test reaches (T= QUICK=1)
	@$(MUTATE) --unreached

MUTANTS := $(O)/kvmutants
MUTANTS_FOR := tests/sim/mutants.tsv $(O)/tests/raft/test_random
MUTANTS_NEED := $(MUTANTS) $(O)/kvsim $(O)/tests/raft/test_random $(O)/tests/raft/test_paper
ifeq ($(MODE),mutants)
mutants: $(MUTANTS_NEED) ## check that the simulators detect each planted bug (tests/sim/MUTANTS.md)
	@$(MUTANTS) --runs $(MUTANT_RUNS) --seeds $(MUTANT_SEEDS) $(if $(T),--bug $(T)) $(MUTANTS_FOR)
# With EVERY=4, only every fourth bug that a simulator detects.
MUTANTS_SAMPLE = $(if $(EVERY),--bug $(shell awk '$$2 ~ /^(kvsim|core|paper)$$/ && n++ % $(EVERY) == 0 \
  { print $$1 }' tests/sim/mutants.tsv | paste -sd ,))
mutants-quick: $(MUTANTS_NEED) ## detect each planted bug once, and check that failures reproduce and shrink
	@$(RUNG) -n mutants -t 3600 -j 1 '$(MUTANTS) --tap --runs 1 --seeds 1000 $(MUTANTS_SAMPLE) $(MUTANTS_FOR)' \
	  'tests/sim/failure.sh $(O)/kvsim CONFIG_SURVIVES_TRUNCATION LOG_RESET_UNFINISHED RECEIPT_NOT_KEPT'
else
mutants mutants-quick:
	+@$(SUB) MODE=mutants MUTANT_RUNS='$(MUTANT_RUNS)' MUTANT_SEEDS='$(MUTANT_SEEDS)' $@
endif

FUZZ_SRC := $(wildcard tests/fuzz/fuzz_*.c)
FUZZ_BIN := $(patsubst %.c,$(O)/%,$(FUZZ_SRC))
# tests/fuzz/replay_NAME is the target of fuzz_NAME without libFuzzer, for any mode.
REPLAY_BIN := $(patsubst tests/fuzz/fuzz_%.c,$(O)/tests/fuzz/replay_%,$(FUZZ_SRC))
fuzz_programs = $(O)/tests/fuzz/fuzz_$(1) $(O)/tests/fuzz/replay_$(1)
define fuzz_rule
$(call fuzz_programs,$(1)): $(O)/tests/fuzz/fuzz_$(1).o $(if $(findstring kvctl,$(1)),$(KVCTL_PARTS) $(LIBCLIENT)) \
  $(LIBTEST) $(LIBJEPSEN) $(PRODUCT)
	$$(call link,$$(if $$(filter fuzz_%,$$(@F)),-fsanitize=fuzzer) $(PRODUCT_LIBS) -lm)
endef
$(foreach f,$(FUZZ_SRC:tests/fuzz/fuzz_%.c=%),$(eval $(call fuzz_rule,$(f))))
$(REPLAY_BIN): $(call obj,tests/fuzz/replay.c)
$(call fuzz_programs,eval): $(call obj,tests/lib/eval_fixture.c)
.PHONY: fuzz fuzzers fuzz-replay fuzz-replays
fuzz-replays: $(REPLAY_BIN)
fuzz-replay: $(REPLAY_BIN) ## run each fuzz target on its stored corpus only; CI uses MODE=asan
	@$(RUNG) -n $(call in_mode,corpora) \
	  $(foreach f,$(REPLAY_BIN),'$(f) $(f:$(O)/tests/fuzz/replay_%=tests/fuzz/corpus/%)/*')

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

# Each word of T is the start of a test's name (030, 29, 200_w), or else of a word in it (lock).
# Only the numbered scripts are tests.
E2E_ALL := $(wildcard tests/e2e/[0-9]*.sh)
e2e_matching = $(filter $(E2E_ALL),$(wildcard tests/e2e/$(1)*.sh))
e2e_named = $(or $(call e2e_matching,$(1)),$(call e2e_matching,*_$(1)))
E2E_WORDS := $(patsubst %.sh,%,$(T:tests/e2e/%=%))
E2E_SRC := $(sort $(if $(E2E_WORDS),$(foreach t,$(E2E_WORDS),$(call e2e_named,$(t))),$(E2E_ALL)))
E2E_UNKNOWN := $(strip $(foreach t,$(E2E_WORDS),$(if $(call e2e_named,$(t)),,$(t))))
ifneq ($(and $(filter e2e,$(MAKECMDGOALS)),$(E2E_UNKNOWN)),)
  E2E_PROBLEM := T=$(E2E_UNKNOWN) matches no end-to-end test; use a number or a word from: ls tests/e2e/[0-9]*
  $(if $(E2E_SRC),$(warning $(E2E_PROBLEM)),$(error $(E2E_PROBLEM)))
endif
# E2E=WORD selects the scripts with that word in their line "Tier:". quick is an alias of ci.
ifneq ($(filter quick test ci long asan-%,$(E2E)),)
  E2E_SRC := $(call tier_has,$(E2E:quick=ci),$(E2E_SRC))
endif
.PHONY: e2e released canary-start canary-check
e2e: all ## run the end-to-end tests on loopback (T='020 03' selects by number, T=lock by word, E2E=ci by tier)
	@BUILD='$(BUILD)' BIN='$(O)' $(RUNG) -j $(JOBS_E2E) \
	  -n $(call in_mode,$(if $(filter 150,$(T)),failpoints,e2e)) $(E2E_SRC)

.PHONY: arm64-test
arm64-test: $(addprefix $(O)/,kvd kvctl kvload) ## cross-build for arm64, and run a mixed cluster under qemu-user
	@BUILD='$(BUILD)' BIN='$(O)' $(RUNG) -n arm64 -t 3600 -j 1 tests/system/arm64.sh

released: ## build the latest release, or those in KV_TEST_RELEASES, for the mixed-version tests
	@for v in $(or $(KV_TEST_RELEASES),$$(tests/e2e/released.sh list | tail -n 1)); do \
	  BUILD='$(BUILD)' tests/e2e/released.sh build $$v || [ $$? -eq 77 ] || exit 1; done

canary-start:
	@BUILD='$(BUILD)' tests/e2e/canary.sh start

canary-check:
	@BUILD='$(BUILD)' $(RUNG) -n hermetic 'tests/e2e/canary.sh check'

PARTITION_SECONDS ?= 60
SECURE_ON := 1 yes true on
SECURE_OFF := 0 no false off
SECURE_WORD = $(shell echo $(call quoted,$(strip $(SECURE))) | tr A-Z a-z)
cluster_option = $(if $(call given,$(1)),$(2) $(call quoted,$(call given,$(1))))
PARTITION_CLUSTER = $(call cluster_option,NODES,--nodes) $(call cluster_option,NGROUPS,--groups) \
  $(call cluster_option,REPLICAS,--replicas) $(call cluster_option,LEAD,--lead) \
  $(if $(filter $(SECURE_ON),$(SECURE_WORD)),--secure)
.PHONY: partition-test
partition-test: ## build kvjepsen and run a one-minute partition test on five nodes (PARTITION_SECONDS= PARTITION_SEED= PARTITION_ARGS=; NODES= NGROUPS= REPLICAS= LEAD= SECURE=1)
	$(if $(filter-out $(SECURE_ON) $(SECURE_OFF),$(SECURE_WORD)),$(error SECURE=$(SECURE): use SECURE=1 for TLS and authentication, or omit it))
	@scripts/deps.sh build
	+@$(SUB) $(PARALLEL) $(O)/kvd $(O)/kvjepsen $(LIBLAYER)
	@exec $(O)/kvjepsen --nemesis guarantees --time $(PARTITION_SECONDS) \
	  $(PARTITION_SEED:%=--seed %) --rate-min 1 --no-progress $(PARTITION_CLUSTER) $(PARTITION_ARGS)

.PHONY: apps
apps: all ## check that kvjepsen finds the bugs of small applications, and blames no corrected twin (T=name selects one)
	@BIN='$(O)' $(RUNG) -n apps -j 1 'tests/apps/run.py $(T)'

.PHONY: jepsen jepsen-long jepsen-panic jepsen-disks jepsen-bugs jepsen-guarantees
jepsen: all ## run the matrix of short fault tests on real processes (T=name selects one)
	@BIN='$(O)' $(RUNG) -n $(call in_mode,jepsen) \
	  $(foreach c,$(shell scripts/jepsen.sh names '$(T)'),'scripts/jepsen.sh cells ^$(c)$$')

jepsen-long: all ## run random combinations of faults for HOURS=1
	@BIN='$(O)' scripts/jepsen.sh long '$(HOURS)'

jepsen-panic: all ## crash the nodes of a debug build at failpoints while clients run
	+@$(SUB) MODE=debug server
	@BIN='$(O)' KVD='$(BUILD)/debug/kvd' scripts/jepsen.sh panics '$(T)'

jepsen-disks: all ## damage blocks of running clusters during transactions and resharding
	@BIN='$(O)' scripts/jepsen.sh disks '$(T)'

jepsen-bugs: all ## check that kvjepsen detects planted bugs (T=NAME selects one)
	+@$(SUB) MODE=mutants server
	@BIN='$(O)' KVD='$(BUILD)/mutants/kvd' scripts/jepsen-bugs.sh $(T)

jepsen-guarantees: all ## check that partition-test detects the planted bugs of each guarantee (T=NAME RUNS=5 JOBS=2)
	+@$(SUB) MODE=mutants server
	@BIN='$(O)' KVD='$(BUILD)/mutants/kvd' scripts/jepsen-bugs.sh --guarantees $(T)
