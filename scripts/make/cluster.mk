# scripts/make/cluster.mk - build dependencies and the local cluster.

CLUSTER = BIN='$(O)' NODES='$(NODES)' NODES_ORIGIN='$(origin NODES)' NGROUPS='$(NGROUPS)' \
  NGROUPS_ORIGIN='$(origin NGROUPS)' PORT_BASE='$(PORT_BASE)' PORT_BASE_ORIGIN='$(origin PORT_BASE)' \
  SECURE='$(SECURE)' LEAD='$(LEAD)' REPLICAS='$(REPLICAS)' CLUSTER_DIR='$(CLUSTER_DIR)' scripts/cluster.sh
.PHONY: deps deps-ci deps-build deps-bench up down wipe partition heal
deps: ## install the Debian packages and tools for building and for all tests
	@BUILD='$(BUILD)' scripts/deps.sh ci old deb deb-test tools

deps-ci:
	@BUILD='$(BUILD)' scripts/deps.sh ci tools

deps-build:
	@scripts/deps.sh build

deps-bench: ## install etcd, Redis and nghttp2 for the comparisons
	@BUILD='$(BUILD)' scripts/deps.sh test bench etcd

up: ## start or grow a local cluster: NODES=3 (1, or 3 to 64) NGROUPS=8 (reshards an existing cluster) PORT_BASE=7400; REPLICAS=N (default 3; 5 with five or more nodes); SECURE=1 enables TLS and authentication; LEAD=N puts all leaders on node N
	@scripts/deps.sh up
	+@$(SUB) $(PARALLEL) server client
	@$(CLUSTER) up

# NODE and LINK reach the script through its environment.
partition: ## partition the local cluster: NODE=1 or NODE="1 2" cuts nodes off from the others; LINK="1 2" cuts one link
	@$(CLUSTER) partition

heal: ## end the partition of the local cluster
	@$(CLUSTER) heal

down: ## stop the local cluster and keep its data
	@$(CLUSTER) down

wipe: ## stop the local cluster and delete its data
	@$(CLUSTER) wipe
