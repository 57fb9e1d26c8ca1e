# Makefile - builds, tests, starts and installs kvd. `make help` lists the targets.
#
# The rules are in scripts/make/. Sources are found by wildcard, so a new .c file needs
# no change there. Each build mode has its own output directory:
#   MODE=release -> $(BUILD)/        MODE=debug|asan|tsan|fuzz|mutants -> $(BUILD)/MODE/
# For example, `make BUILD=/tmp/x MODE=asan` builds in /tmp/x/asan.
#
# unit, scenario, sim and docs use debug mode (raft_check after each step) unless MODE is
# set. T= selects a directory or test (T=raft, T=raft/log), and C= selects one case.

SHELL := /bin/bash
.SHELLFLAGS := -o pipefail -c
.DELETE_ON_ERROR:
.SUFFIXES:
MAKEFLAGS += --no-builtin-rules --no-print-directory
.DEFAULT_GOAL := all

# Not every shell expands the ~ of PREFIX=~/usr, and nobody wants a directory of that name.
define open_home
ifneq ($(filter ~ ~/%,$($(1))),)
  override $(1) := $(patsubst ~%,$(HOME)%,$($(1)))
else ifneq ($(filter ~%,$(firstword $($(1)))),)
  $$(error $(1)=$($(1)): ~USER is not supported; give the full path of the directory)
endif
endef
$(foreach v,BUILD PREFIX LIBDIR BINDIR INCDIR DATADIR MANDIR DESTDIR CLUSTER_DIR,$(eval $(call open_home,$(v))))

# ---- mode and directories -------------------------------------------------------

BUILD ?= build
DEBUG_GOALS := unit scenario sim tests rewrite docs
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
VERSION := 0.9.0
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

SUB = $(MAKE) BUILD='$(BUILD)' V='$(V)' T='$(T)' C='$(C)' SIM_SEEDS='$(SIM_SEEDS)' VARIABLES_CHECKED=1
# For a sub-make that builds: all processors, unless the caller gave -j.
PARALLEL = $(if $(filter -j%,$(MAKEFLAGS)),,-j$(JOBS))
# A single test goal builds on all processors too. A -j on the command line takes precedence.
ifeq ($(MAKELEVEL)/$(words $(MAKECMDGOALS))/$(filter-out $(DEBUG_GOALS) e2e,$(MAKECMDGOALS)),0/1/)
  MAKEFLAGS += -j$(JOBS)
endif

include $(patsubst %,scripts/make/%.mk,variables flags build cluster install check test bench)

.PHONY: clean help
# BUILD may come from the environment, where it can mean something else.
is_in_build = $(and $(realpath $(BUILD)),$(realpath $(1)),$(findstring :$(subst //,/,$(realpath $(BUILD))/),:$(realpath $(1))/))
clean: ## delete $(BUILD)
	$(if $(call is_in_build,.)$(call is_in_build,$(HOME)),$(error BUILD=$(BUILD) contains the sources or your home directory; name a build directory))
	rm -rf '$(BUILD)'

help: ## list the targets
	@awk -v build='$(BUILD)' -F ':.*## ' 'FNR == 1 { title = FILENAME == "Makefile" ? "general" : $$0; sub(/.* - /, "", title); sub(/\.$$/, "", title) } \
	  /^[a-z0-9-]+:.*## / { if (title != "") printf "\n%s%s:\n", toupper(substr(title, 1, 1)), substr(title, 2); \
	    title = ""; gsub(/[$$][(]BUILD[)]/, build, $$2); printf "  %-16s %s\n", $$1, $$2 }' Makefile $(filter scripts/make/%,$(MAKEFILE_LIST))

-include $(shell find $(O) -type f -name '*.d' -not -path '$(O)/debug/*' -not -path '$(O)/asan/*' \
  -not -path '$(O)/tsan/*' -not -path '$(O)/fuzz/*' -not -path '$(O)/mutants/*' \
  -not -path '$(O)/*/build/*' -not -path '$(O)/tools/*' 2>/dev/null)
