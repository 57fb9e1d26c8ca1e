# scripts/make/check.mk - formatting, static checks and the test tiers.

C_FILES := $(shell find common raft rpc storage server client jepsen tests -name "*.[ch]" 2>/dev/null)

.PHONY: tidy tidy-source selftest fmt fmt-check musl-check lint check test test-long ci
tidy: $(PRODUCT) $(LIBJEPSEN) ## check includes, layers, the purity of raft/, banned calls, READMEs and sizes
	@JOBS=1 BIN='$(O)' $(RUNG) -n $(or $(STAGE),tidy) -t 3600 tests/tidy/tidy.sh

tidy-source: ## run the checks of tidy that need no release build
	@$(RUNG) -n tidy 'tests/tidy/tidy.sh includes features path text size head readmes paths' \
	  'tests/tidy/tidy.sh memory banned mirror scripts guards tiers waits plain steps mutants'

selftest: $(LIBBASE) $(LIBRAFT) ## plant one violation of each rule and check that tidy finds it
	@BUILD='$(BUILD)' BIN='$(O)' $(RUNG) -n selftest -t 3600 -j 1 tests/tidy/selftest.sh

fmt: ## format all C files in place
	@clang-format-14 -i $(C_FILES)

fmt-check: ## list the C files that are not formatted
	@$(RUNG) -n format -t 3600 -j 1 tests/tidy/format.sh

MUSL_SRC = $(sort $(BASE_SRC) $(UTIL_SRC) $(IO_SRC) $(TLS_SRC) $(RAFT_SRC) $(RPC_SRC) $(STORAGE_SRC) $(SERVER_SRC) \
  $(CLIENT_SRC) $(KVCTL_SRC) $(JEPSEN_SRC) $(LAYER_SRC) $(SIM_SRC) $(TESTLIB_SRC) \
  server/main.c jepsen/main.c tests/bench/load.c tests/sim/main.c)
musl-check: ## compile all programs and libkv against musl's headers
	@MUSL_SRC='$(MUSL_SRC)' MUSL_FLAGS='$(subst ','\'',$(ALL_CPPFLAGS) $(CFLAGS_hiredis) -DKV_COMMIT_STRING='"musl"')' \
	  $(RUNG) -n musl -t 3600 -j 1 tests/tidy/musl.sh

lint: ## run the linters on all files; LINT=changed: on those changed since the latest release
	@BUILD='$(BUILD)' LINT_SINCE='$(if $(filter changed,$(LINT)),$(shell tests/e2e/released.sh commit))' \
	  LINT_FLAGS='$(subst ','\'',-Itests/tidy/include $(ALL_CPPFLAGS) -Iclient -DKV_COMMIT_STRING='"lint"')' $(RUNG) -n lint -t 3600 -j 1 tests/tidy/lint.sh

check: ## run the checks for each commit: format, source rules and the quick unit tests
	@BUILD='$(BUILD)' scripts/ladder.sh check

test: ## install missing packages and run the quick tests (about 6 minutes on two cores)
	@BUILD='$(BUILD)' scripts/ladder.sh test

test-long: ## run the tests that are too slow for CI; PART=name runs one part (tests/README.md)
	@BUILD='$(BUILD)' scripts/ladder.sh long $(PART)

ci: ## run .ci/run: lint, make test and the longer stages (tests/README.md)
	@BUILD='$(BUILD)' .ci/run

.PHONY: docs stats
docs: server client ## regenerate docs/configuration.md, docs/kvctl.md, docs/metrics.md and the tables of docs/protocol.md
	@scripts/reference.py '$(O)'

stats: ## count lines, comments and assertions per directory
	@scripts/stats.sh
