# scripts/make/cluster.mk - build dependencies and the local cluster.

# variables.mk lists the variables that each target takes.
CLUSTER = BIN='$(O)' $(foreach v,$(VARIABLES_PLACE) $(VARIABLES_SHAPE),$(v)=$(call quoted,$($(v)))) \
  $(foreach v,NODE LINK,$(v)=$(call quoted,$(if $(filter $(v),$(cluster_ignores)),,$(call given,$(v))))) \
  $(foreach v,NODE LINK NODES NGROUPS PORT_BASE,$(v)_ORIGIN='$(if $(filter $(v),$(cluster_ignores)),file,$(origin $(v)))') \
  scripts/cluster.sh
# In `make up partition NODE=1`, NODE names the cut. In `make wipe up NODES=1`, NODES and
# PORT_BASE describe the next cluster.
up: private cluster_ignores := $(if $(filter partition,$(MAKECMDGOALS)),NODE)
down wipe: private cluster_ignores := $(if $(filter up partition-test,$(MAKECMDGOALS)),NODES PORT_BASE)

.PHONY: deps deps-ci deps-build deps-bench up down wipe partition heal
deps: ## install the Debian packages and tools for building and for all tests
	@BUILD='$(BUILD)' scripts/deps.sh ci old deb deb-test tools

deps-ci:
	@BUILD='$(BUILD)' scripts/deps.sh ci tools

deps-build:
	@scripts/deps.sh build

deps-bench: ## install etcd, Redis and nghttp2 for the comparisons
	@BUILD='$(BUILD)' scripts/deps.sh test bench etcd

up: ## start or grow a local cluster: NODES=3 (1, or 3 to 64) NGROUPS=8 (reshards an existing cluster) PORT_BASE=7400; REPLICAS=N (default 3; 5 with five or more nodes); SECURE=1 enables TLS and authentication; LEAD=N puts all leaders on node N; NODE=2 restarts only that node
	@scripts/deps.sh up
	+@$(SUB) $(PARALLEL) server client
	@$(CLUSTER) up

partition: ## partition the local cluster: NODE=1 or NODE="1 2" cuts nodes off from the others; LINK="1 2" cuts one link
	@$(CLUSTER) partition

heal: ## end the partition of the local cluster; with NODE or LINK, only that cut
	@$(CLUSTER) heal

down: ## stop the local cluster and keep its data; NODE=2 or NODE="1 2" stops only these nodes
	@$(CLUSTER) down

wipe: ## stop the local cluster and delete the data of all its nodes
	@$(CLUSTER) wipe
