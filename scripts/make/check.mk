# scripts/make/check.mk - formatting, static checks and the test tiers.

C_FILES := $(shell find common raft rpc storage server client jepsen tests -name "*.[ch]" 2>/dev/null)

.PHONY: tidy tidy-source selftest fmt fmt-check lint check test test-long ci
tidy: $(PRODUCT) $(LIBJEPSEN) ## includes, purity, banned calls, READMEs, sizes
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
