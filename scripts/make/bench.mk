# scripts/make/bench.mk - benchmarks (docs/benchmarks.md).

BENCH_SRC := $(wildcard tests/bench/bench_*.c)
define bench_rule
$(O)/$(1:.c=): $(O)/$(1:.c=.o) $(call obj,client/kvctl/bench/hist.c) $(LIBTEST) $(LIBJEPSEN) $(PRODUCT)
	$$(call link,$(PRODUCT_LIBS) -lm)
endef
$(foreach b,$(BENCH_SRC),$(eval $(call bench_rule,$(b))))

bench: all $(patsubst %.c,$(O)/%,$(BENCH_SRC)) ## measure failover time and throughput
	@BUILD='$(BUILD)' BIN='$(O)' tests/bench/run.sh

# Load on etcd and redis; the only program that needs nghttp2, so `make all` leaves it out.
RIVAL_SRC := $(wildcard tests/bench/rival*.c)
$(call obj,$(RIVAL_SRC)): | need-nghttp2 need-llhttp
$(O)/kvrival: $(call obj,$(RIVAL_SRC) client/kvctl/bench/hist.c client/kvctl/bench/keys.c) $(LLHTTP_OBJ) $(LIBCLIENT) $(LIBIO) $(LIBRPC) $(LIBUTIL) $(LIBBASE)
	$(call link,$(LIBS_nghttp2) $(LIBS_llhttp) $(LIBS_msgpack) $(LIBS_uv) $(LIBS_uring) $(LIBS_tls) -lm)

$(O)/kvdelay: $(call obj,tests/bench/delay.c) $(LIBBASE)
	$(call link,)

# kvd with a shorter retention of results, and without link-time optimization, which defeats --wrap.
BRIEF_WRAP := -Wl,--wrap=group_limits_init
$(O)/kvd-brief: $(call obj,server/main.c tests/bench/brief_retention.c) $(PRODUCT)
	$(call link,$(BRIEF_WRAP) $(PRODUCT_LIBS))

.PHONY: bench bench-tls bench-limits bench-versus bench-redis bench-profile bench-failover bench-hour bench-stalls bench-growth bench-replace bench-storm bench-backup
bench-limits: $(O)/tests/bench/bench_limits ## measure the machine's fsync, LMDB commit and loopback rates (SECONDS=1 ROUNDS=5)
	@$< '$(or $(SECONDS),1)' '$(or $(TMPDIR),/tmp)' '$(or $(ROUNDS),5)'

bench-versus: deps-bench all $(O)/kvrival $(O)/kvdelay $(O)/kvd-brief ## compare kvd with etcd and Redis (ROUNDS=5 SECONDS_EACH=5 ROWS=all WRITE=1)
	@BUILD='$(BUILD)' BIN='$(O)' tests/bench/versus.sh

$(O)/kvfeatures: $(call obj,tests/bench/features_libkv.c client/kvctl/bench/hist.c) $(LIBCLIENT)
	$(call link,$(LIBS_msgpack) $(LIBS_uv) $(LIBS_uring) $(LIBS_tls) -lm)

.PHONY: bench-features
bench-features: deps-bench server client $(O)/kvfeatures ## compare each feature through libkv, Go and Python with etcd's clients (ROWS=all CLIENTS="libkv go python asyncio" ROUNDS=3 SECONDS_EACH=2 LEAD=1)
	@BUILD='$(BUILD)' scripts/deps.sh etcd-clients
	@BUILD='$(BUILD)' BIN='$(O)' tests/bench/features.sh

$(O)/kvvolume: $(call obj,tests/bench/volume.c)
	$(call link,)

.PHONY: bench-tail
bench-tail: deps-bench all $(O)/kvrival $(O)/kvvolume ## compare the tail latency of kvd and etcd, on the local disk and on a simulated cloud volume (ROUNDS=3 ROWS="local:200 volume:1000 volume:max")
	@sync
	@BUILD='$(BUILD)' BIN='$(O)' tests/bench/tail.sh

all: $(O)/kvbank # For tests/e2e/171_bench_fleet.sh.
$(O)/kvbank: $(call obj,tests/bench/bank.c client/kvctl/bench/hist.c) $(LIBCLIENT)
	$(call link,$(LIBS_msgpack) $(LIBS_uv) $(LIBS_uring) $(LIBS_tls))

.PHONY: bench-fleet
bench-fleet: deps-bench all ## measure the cost of many caches, watchers and waiters, and check its targets (ROWS=all)
	@sync
	@BUILD='$(BUILD)' BIN='$(O)' tests/bench/fleet.sh

bench-redis: deps-bench all $(O)/kvrival ## compare kvd's Redis protocol with its native protocol and with Redis (ROUNDS=41 SECONDS_EACH=0.25)
	@BUILD='$(BUILD)' BIN='$(O)' tests/bench/redis.sh

$(O)/kvstorm: $(call obj,tests/bench/storm.c client/kvctl/bench/hist.c) $(LIBCLIENT)
	$(call link,$(LIBS_msgpack) $(LIBS_uv) $(LIBS_uring) $(LIBS_tls))

bench-tls: all $(O)/kvstorm ## measure the cost of TLS and authentication (ROUNDS=15 SECONDS_EACH=1)
	@BUILD='$(BUILD)' BIN='$(O)' tests/bench/tls.sh

bench-storm: all $(O)/kvstorm ## measure a reconnect storm while 64 clients write (ROUNDS=5 CLIENTS=4096)
	@BUILD='$(BUILD)' BIN='$(O)' tests/bench/storm.sh

$(O)/kvcross: $(call obj,tests/bench/cross.c client/kvctl/bench/hist.c) $(LIBCLIENT)
	$(call link,$(LIBS_msgpack) $(LIBS_uv) $(LIBS_uring) $(LIBS_tls))

.PHONY: bench-cross
bench-cross: all $(O)/kvcross ## measure cross-group transactions: latency, throughput and a hot key (ROUNDS=5 MS_EACH=1000)
	@BUILD='$(BUILD)' BIN='$(O)' tests/bench/cross.sh

bench-failover: deps-bench all $(O)/kvrival ## measure the write outage after a leader fails, for kvd and etcd (RUNS=10 HOW="kill pause stop")
	@BUILD='$(BUILD)' BIN='$(O)' SYSTEMS='kvd etcd' tests/bench/failover.sh '$(or $(RUNS),10)' $(or $(HOW),kill pause stop)

.PHONY: bench-links
bench-links: server client $(if $(filter etcd,$(SYSTEM)),deps-bench) ## measure service during slow and lossy links, and check its targets; needs root (ROWS=all CLUSTER_SIZE=3 TLS=0 SYSTEM=kvd)
	@BUILD='$(BUILD)' BIN='$(O)' tests/bench/links.sh

.PHONY: bench-overload
bench-overload: deps-bench server client $(O)/kvrival $(O)/kvvolume ## measure successful writes against the offered load, for kvd and etcd; needs root (ROWS="link uplink disk cpu" SYSTEMS="kvd etcd" LOADS="0.5 1 2 10")
	@BUILD='$(BUILD)' BIN='$(O)' tests/bench/overload.sh

bench-hour: all ## run three nodes at full load for SECONDS=3600; fails on a spurious election
	@BUILD='$(BUILD)' BIN='$(O)' tests/bench/hour.sh '$(or $(SECONDS),3600)'

bench-stalls: all ## measure write latency during checkpoints, snapshots and restarts (ROUNDS=5 SECONDS_EACH=6)
	@BUILD='$(BUILD)' BIN='$(O)' tests/bench/stalls.sh

.PHONY: bench-churn
bench-churn: all ## measure ranges over deleted keys, and the size of the log across restarts
	@BUILD='$(BUILD)' BIN='$(O)' tests/bench/churn.sh

.PHONY: bench-work
bench-work: all ## measure how long each costly operation delays other clients (CLIENTS=16 ROUNDS=3)
	@BUILD='$(BUILD)' BIN='$(O)' tests/bench/work.sh

bench-replace: all ## measure the time to replace a lost disk, idle and under load (KEYS=100000)
	@BUILD='$(BUILD)' BIN='$(O)' tests/bench/replace.sh

.PHONY: bench-reshard
bench-reshard: all ## measure adding and removing groups (MB=1000 PARTS="idle loaded empty cycle")
	@BUILD='$(BUILD)' BIN='$(O)' tests/bench/reshard.sh $(PARTS)

.PHONY: bench-cold
bench-cold: all ## measure three nodes with data larger than their memory (LIMIT_MB=256 KEYS=600000 PARTS="waits scan add")
	@BUILD='$(BUILD)' BIN='$(O)' tests/bench/cold.sh $(PARTS)

$(O)/kvbackupwrite: $(call obj,tests/bench/backup_write.c $(addprefix client/kvctl/backup/,backup_file.c backup_file_write.c backup_time.c)) $(LIBCLIENT)
	$(call link,$(LIBS_jansson) $(LIBS_tls))

bench-backup: all $(O)/kvbackupwrite ## measure the cost of single and continuous backups (ROWS="single writers idle memory restore hot bound undo")
	@BUILD='$(BUILD)' BIN='$(O)' tests/bench/backup.sh

bench-growth: all ## measure throughput and write amplification with more keys, groups and nodes (KEYS="100000 1000000 10000000" SVG=file)
	@BUILD='$(BUILD)' BIN='$(O)' tests/bench/growth.sh

.PHONY: bench-instructions
bench-instructions: server ## count instructions per request, and compare them with the budget (PROFILES=directory)
	@BUILD='$(BUILD)' BIN='$(O)' PROFILES='$(abspath $(PROFILES))' tests/e2e/175_instructions.sh

.PHONY: bench-ranges
bench-ranges: server ## count the instructions of three nodes per range (RANGE="64 20 256": groups, keys, bytes of a value)
	@rm -rf $(O)/ranges
	@PYTHONPATH=tests/e2e /usr/bin/python3 -B tests/bench/instructions.py $(O)/kvd 9800 \
	  $(O)/ranges $(or $(RANGE),64 20 256)

bench-profile: all ## profile the CPU time per request on all nodes (SHAPES="put:64:1 ...")
	@BUILD='$(BUILD)' BIN='$(O)' tests/bench/profile.sh $(SHAPES)
