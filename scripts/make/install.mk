# scripts/make/install.mk - installation and packages.

# Manual pages and completion: the programs print them from the tables of their --help.
MADE := $(addprefix $(O)/share/,kvd.8 kvd.conf.5 kvctl.1 kvctl.bash kvctl.zsh kvctl.fish)
$(O)/share/kvd.%: $(O)/kvd
	$(Q)mkdir -p $(@D) && $< $(if $(filter 8,$*),--man,--man-conf) > $@
$(O)/share/kvctl.%: $(O)/kvctl
	$(Q)mkdir -p $(@D) && $< $(if $(filter 1,$*),help --man,completion $*) > $@
$(O)/share/kvjepsen.1: $(O)/kvjepsen scripts/kvjepsen_man.sh
	$(Q)mkdir -p $(@D) && scripts/kvjepsen_man.sh $< '$(VERSION)' > $@

# What is installed, each as MODE:FILE:DIRECTORY-VARIABLE:NAME.
SHARED := 644:$(O)/share/kvd.8:MANDIR:man8/kvd.8 644:$(O)/share/kvd.conf.5:MANDIR:man5/kvd.conf.5 \
  644:$(O)/share/kvctl.1:MANDIR:man1/kvctl.1 644:$(O)/share/kvctl.zsh:ZSHDIR:_kvctl \
  644:$(O)/share/kvctl.bash:DATADIR:bash-completion/completions/kvctl \
  644:$(O)/share/kvctl.fish:DATADIR:fish/vendor_completions.d/kvctl.fish \
  $(foreach f,$(wildcard ops/alerts*.yml),644:$(f):DATADIR:kvd/$(notdir $(f))) \
  $(foreach f,$(wildcard ops/kubernetes/*.yaml ops/kubernetes/*/*.yaml),644:$(f):DATADIR:$(f:ops/%=kvd/%)) \
  755:ops/kubernetes/rollout.sh:DATADIR:kvd/kubernetes/rollout.sh \
  $(foreach f,$(wildcard ops/*.py),755:$(f):DATADIR:kvd/$(notdir $(f)))
SERVICE := $(foreach f,$(wildcard ops/*.service ops/*.timer),644:$(f):UNITDIR:$(notdir $(f))) \
  755:ops/restart.sh:PREFIX:lib/kvd/restart 644:ops/sysusers.conf:PREFIX:lib/sysusers.d/kvd.conf
# kvjepsen finds its layer relative to itself, so an installation can be moved.
JEPSEN := 755:$(O)/kvjepsen:BINDIR:kvjepsen 644:$(LIBLAYER):BINDIR:../lib/kvjepsen/libkvlayer.so \
  644:$(O)/share/kvjepsen.1:MANDIR:man1/kvjepsen.1
part = $(word $(1),$(subst :, ,$(2)))
place = '$(DESTDIR)$($(call part,3,$(1)))/$(call part,4,$(1))'
put = $(foreach f,$(1),install -D -m $(call part,1,$(f)) $(call part,2,$(f)) $(call place,$(f)) &&) true

.PHONY: install install-jepsen install-service uninstall dist static static-pack wheel deb deb-test debian-test conda-test container-test kubernetes-test python-test
install: server client $(MADE) ## install programs, libkv, manual pages, completion (DESTDIR= PREFIX= LIBDIR= MANDIR=)
	$(Q)install -d '$(DESTDIR)$(BINDIR)' '$(DESTDIR)$(LIBDIR)/pkgconfig' '$(DESTDIR)$(INCDIR)'
	$(Q)install -m 755 $(O)/kvd $(O)/kvctl '$(DESTDIR)$(BINDIR)/'
	$(Q)install -m 644 $(LIBKV) '$(DESTDIR)$(LIBDIR)/'
	$(Q)install -m 755 $(LIBKV_LINK) '$(DESTDIR)$(LIBDIR)/libkv.so.$(VERSION)'
	$(Q)ln -sf libkv.so.$(VERSION) '$(DESTDIR)$(LIBDIR)/libkv.so.$(SOVERSION)'
	$(Q)ln -sf libkv.so.$(SOVERSION) '$(DESTDIR)$(LIBDIR)/libkv.so'
	$(Q)install -m 644 client/kv.h '$(DESTDIR)$(INCDIR)/kv.h'
	$(Q)sed -e 's|@PREFIX@|$(PREFIX)|' -e 's|@LIBDIR@|$(LIBDIR)|' -e 's|@INCDIR@|$(INCDIR)|' \
	  -e 's|@VERSION@|$(VERSION)|' scripts/libkv.pc.in > '$(DESTDIR)$(LIBDIR)/pkgconfig/libkv.pc'
	$(Q)$(call put,$(SHARED))
	$(Q)[ -n '$(DESTDIR)' ] || [ "$$(id -u)" -ne 0 ] || ldconfig

install-jepsen: install $(O)/kvjepsen $(LIBLAYER) $(O)/share/kvjepsen.1 ## install, and add kvjepsen, which needs hiredis
	$(Q)$(call put,$(JEPSEN))

install-service: install ## install, and add the systemd units, the user kvd and /etc/kvd/kvd.conf
	$(Q)$(call put,$(SERVICE))
	$(Q)sed -i -e 's|=/usr/bin/|=$(BINDIR)/|' -e 's|=/usr/lib/kvd/|=$(PREFIX)/lib/kvd/|' \
	  -e 's|=PATH=/usr/bin:|=PATH=$(BINDIR):|' $(foreach f,$(SERVICE),$(call place,$(f)))
	$(Q)install -D -m 755 ops/needrestart.sh '$(DESTDIR)/etc/needrestart/restart.d/kvd.service'
	$(Q)[ -e '$(DESTDIR)/etc/kvd/kvd.conf' ] || install -D -m 644 ops/kvd.conf '$(DESTDIR)/etc/kvd/kvd.conf'
	$(Q)[ -n '$(DESTDIR)' ] || { systemd-sysusers '$(PREFIX)/lib/sysusers.d/kvd.conf' && \
	  { [ ! -d /run/systemd/system ] || systemctl daemon-reload; } && \
	  echo 'Start it: systemctl enable --now kvd    After a new version: systemctl start kvd-restart'; }

uninstall: ## remove the installed files, except the configuration and the data
	$(Q)[ ! -e '$(DESTDIR)$(PREFIX)/lib/kvd/restart' ] || rm -f '$(DESTDIR)/etc/needrestart/restart.d/kvd.service'
	$(Q)rm -f $(foreach f,$(SHARED) $(SERVICE) $(JEPSEN),$(call place,$(f)))
	$(Q)rmdir $(foreach d,$(addprefix kvd/kubernetes/,base follow one-host restore tls) kvd/kubernetes kvd,'$(DESTDIR)$(DATADIR)/$(d)') \
	  '$(DESTDIR)$(PREFIX)/lib/kvd' '$(DESTDIR)$(BINDIR)/../lib/kvjepsen' 2> /dev/null || true
	$(Q)rm -f '$(DESTDIR)$(BINDIR)/kvd' '$(DESTDIR)$(BINDIR)/kvctl' '$(DESTDIR)$(INCDIR)/kv.h' \
	  '$(DESTDIR)$(LIBDIR)'/libkv.a '$(DESTDIR)$(LIBDIR)'/libkv.so* \
	  '$(DESTDIR)$(LIBDIR)/pkgconfig/libkv.pc'

# Only the source archive is named on standard output, and it needs no packages.
dist: ## create the source archive $(BUILD)/kvd-VERSION.tar.gz and, on Debian, the archive of `make static`
	@BUILD='$(BUILD)' scripts/package.sh dist '$(VERSION)'
	@if scripts/deps.sh static; then $(SUB) static; else echo 'Only the source archive was created.'; fi >&2

# Debian has no static ISA-L.
static: ## create $(BUILD)/kvd-VERSION-linux-ARCH.tar.gz, whose programs need only glibc
	@scripts/deps.sh static
	+@$(MAKE) $(PARALLEL) MODE=release BUILD='$(BUILD)/static/build' KV_STATIC=1 WITHOUT=isal static-pack

static-pack: $(O)/kvd $(O)/kvctl $(O)/kvjepsen $(LIBLAYER)
	@BUILD='$(O)/../..' scripts/package.sh static '$(VERSION)' /usr/include/xxhash.h $(firstword $(LLHTTP_SRC)) \
	  $(foreach l,$(sort $(filter -l:%,$(PRODUCT_LIBS) $(JEPSEN_LIBS))),$(shell $(CC) -print-file-name=$(l:-l:%=%)))

wheel: ## build the Python client's wheel in $(BUILD)/wheel
	@scripts/deps.sh wheel
	@BUILD='$(BUILD)' scripts/package.sh wheel '$(VERSION)'

# The package's own make is not to hear of this one's variables.
deb: ## build the Debian packages kvd, kvctl, kvjepsen, libkv0, libkv-dev and python3-kvd in $(BUILD)/deb
	@scripts/deps.sh deb
	@env -i PATH="$$PATH" HOME="$$HOME" TMPDIR="$${TMPDIR:-/tmp}" BUILD='$(BUILD)' JOBS='$(JOBS)' \
	  scripts/package.sh deb '$(VERSION)'

deb-test: ## install, upgrade, remove and purge the Debian packages in an empty root; upgrade a cluster and roll it back
	@[ "$$(id -u)" -ne 0 ] || scripts/deps.sh deb deb-test
	@mkdir -p '$(BUILD)' && BUILD='$(BUILD)' BIN='$(BUILD)' $(RUNG) -n deb -t 1800 -j 1 tests/system/deb.sh tests/system/deb_upgrade.sh

kubernetes-test: server client ## apply ops/kubernetes to a real API server and controller manager, upgrade and roll back; needs micromamba
	@BUILD='$(BUILD)' scripts/deps.sh kubernetes
	@BUILD='$(BUILD)' BIN='$(O)' $(RUNG) -n kubernetes -j 1 tests/system/kubernetes.sh

conda-test: all ## build as an ordinary user with only conda-forge's packages, and test a mixed cluster; needs micromamba
	@BUILD='$(BUILD)' BIN='$(O)' $(RUNG) -n conda -t 3600 -j 1 tests/system/conda.sh

container-test: server client static ## test the archive of `make static`, the image and the Compose files, without a container engine
	@[ "$$(id -u)" -ne 0 ] || scripts/deps.sh container-test
	@BUILD='$(BUILD)' scripts/deps.sh compose
	@BUILD='$(BUILD)' BIN='$(O)' $(RUNG) -n container -t 3600 tests/system/archive.sh tests/system/compose.sh

python-test: server client ## test the Python client on Python 3.10 to 3.14; needs micromamba
	@BUILD='$(BUILD)' scripts/deps.sh python
	@BUILD='$(BUILD)' BIN='$(O)' $(RUNG) -n python -j 1 tests/system/python_versions.sh

debian-test: ## run README's commands in an empty Debian root (DEBIAN=13); FULL=1 adds make test and make deb; README_USER=root
	@[ "$$(id -u)" -ne 0 ] || scripts/deps.sh deb-test
	@mkdir -p '$(BUILD)' && BUILD='$(BUILD)' BIN='$(BUILD)' $(RUNG) -n debian-$(or $(DEBIAN),13) -t 3600 -j 1 \
	  'tests/system/debian.sh $(or $(DEBIAN),13) $(or $(README_USER),sudo) $(if $(FULL),full,smoke)'
