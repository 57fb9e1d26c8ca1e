# scripts/make/cluster.mk - build dependencies and the local cluster.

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
