# scripts/make/variables.mk - which targets take the variables of a cluster.
#
# A target refuses a variable that it would otherwise ignore, before any target runs.
# scripts/cluster_variables.sh then compares the values with the existing cluster.

VARIABLES_PLACE     := CLUSTER_DIR PORT_BASE
VARIABLES_SHAPE     := NODES NGROUPS REPLICAS LEAD SECURE
VARIABLES_PARTITION := PARTITION_SECONDS PARTITION_SEED PARTITION_ARGS
VARIABLES := NODE LINK $(VARIABLES_PLACE) $(VARIABLES_SHAPE) $(VARIABLES_PARTITION)

# For each target, `uses` has the variables that decide what it does. `allows` has those
# that cannot be meant for it, so that a script can pass one set to several targets.
uses.up               := $(VARIABLES_PLACE) $(VARIABLES_SHAPE) NODE
allows.up             := $(VARIABLES_PARTITION)
uses.down             := $(VARIABLES_PLACE) NODE
allows.down           := $(VARIABLES_SHAPE) $(VARIABLES_PARTITION)
uses.wipe             := $(VARIABLES_PLACE)
allows.wipe           := $(VARIABLES_SHAPE) $(VARIABLES_PARTITION)
uses.partition        := $(VARIABLES_PLACE) NODE LINK
allows.partition      := $(VARIABLES_SHAPE)
uses.heal             := $(VARIABLES_PLACE) NODE LINK
allows.heal           := $(VARIABLES_SHAPE) $(VARIABLES_PARTITION)
uses.partition-test   := $(VARIABLES_SHAPE) $(VARIABLES_PARTITION)
allows.partition-test := $(VARIABLES_PLACE)
allows.clean          := $(filter-out NODE LINK,$(VARIABLES))
# The other tests that run nodes, and the benchmarks, choose their own clusters.
allows.tests-run      := $(VARIABLES_PLACE)
TESTS_RUN := ci test test-long sim asan e2e apps jepsen% bench% %-test
# The remaining targets run no nodes.
allows.other          := $(VARIABLES)

remedy.wipe.NODE := it deletes the data of all nodes. To stop one node: make down NODE=N; to replace its disk, see docs/replace-machine.md
remedy.partition.PARTITION_SECONDS := the partition lasts until: make heal
remedy.partition-test.NODE := for the number of nodes, use NODES

# ---- values ----

on_command_line = $(filter command,$(origin $(1)))
# $(call without,WORDS,TEXT): TEXT without any occurrence of the WORDS.
without = $(if $(1),$(call without,$(wordlist 2,99,$(1)),$(subst $(firstword $(1)),,$(2))),$(2))
is_numbers = $(if $(strip $(call without,0 1 2 3 4 5 6 7 8 9 $(comma),$(1))),,$(strip $(1)))
# The value that the user gave. Other programs export these names too (npm sets NODE to a
# path), so from the environment only numbers count.
given = $(strip $(if $(call on_command_line,$(1)),$($(1)), \
  $(if $(filter environment,$(origin $(1))),$(call is_numbers,$(value $(1))))))
quoted = '$(subst ','\'',$(1))'

# ---- refusals ----

row_of = $(if $(allows.$(1)),$(1),$(if $(filter $(TESTS_RUN),$(1)),tests-run,other))
# With several targets, a setting needs only one that uses it: `make wipe up NODES=5`. NODE
# narrows an action, so each target must use it, unless it names the cut of a new cluster:
# `make wipe up partition NODE=1`.
VARIABLES_SHARED := $(filter-out $(if $(and $(filter up,$(MAKECMDGOALS)),$(filter partition,$(MAKECMDGOALS))),,NODE), \
  $(foreach g,$(MAKECMDGOALS),$(uses.$(g))))
# An exported variable is not meant for every target, so only the command line is refused.
VARIABLES_SET := $(foreach v,$(VARIABLES),$(and $(call on_command_line,$(v)),$(call given,$(v)),$(v)))
# But wipe cannot be undone. It also refuses `NODE=1 make wipe`, and NODE=$i with an unset i.
set.wipe := $(and $(call on_command_line,NODE)$(call given,NODE),NODE)

refused_by = $(filter-out $(uses.$(1)) $(allows.$(call row_of,$(1))) $(VARIABLES_SHARED),$(VARIABLES_SET) $(set.$(1)))
users_of = $(strip $(foreach t,up down partition heal partition-test,$(if $(filter $(1),$(uses.$(t))),$(t))))
remedy_for = $(or $(remedy.$(1).$(2)),omit it. These targets take it: $(call users_of,$(2)))
refuse = $(error make $(1) does not take $(2)$(if $(call on_command_line,$(2)),, (set in the environment)); $(call remedy_for,$(1),$(2)))

# A sub-make inherits variables that were meant for another target of its parent.
ifeq ($(call on_command_line,VARIABLES_CHECKED),)
  $(foreach g,$(MAKECMDGOALS),$(foreach v,$(call refused_by,$(g)),$(call refuse,$(g),$(v))))
endif

# make would act on the whole cluster first, and only then miss a target named 1.
ifneq ($(filter up down wipe partition heal,$(MAKECMDGOALS)),)
  $(foreach g,$(MAKECMDGOALS),$(if $(call is_numbers,$(g)), \
    $(error $(g) is not a target; name nodes as in NODE=1 or NODE="1 2")))
  $(foreach v,node nodes link,$(if $(call on_command_line,$(v)), \
    $(error $(v)=$($(v)) has no effect; write the name in upper case)))
endif
