# `make help` lists the targets. Everything is installed in this folder; `make clean` removes it.

VENV ?= .venv
BIN := $(VENV)/bin
# INSTALLED: the environment has zkdash. READY: it also has the tools for development.
INSTALLED := $(VENV)/.installed
READY := $(VENV)/.ready
WARM := $(VENV)/.warm
SOURCES := zkdash tests bench docs hatch_build.py

# How many processes run the tests, each one file at a time; 0 runs one test after another.
WORKERS ?= 3
# Files start in the order that tests/support/suites.py gives them.
PYTEST = $(BIN)/pytest -n $(WORKERS) --dist loadfile --no-loadscope-reorder
# pytest's status is 4 if a path is missing, and 5 if it has none of the selected tests.
OR_NO_TESTS = $(if $(ARGS),|| test $$? = 5)
OR_SAY_WHY = $(if $(ARGS),|| { status=$$?; case $$status in \
	(4) echo "zkdash: check the paths and options in ARGS" >&2 ;; \
	(5) echo "zkdash: ARGS selects no test of make $@. Try another target: make help lists them" >&2 ;; \
	esac; exit $$status; })

# A supported Python that really runs: version managers leave commands on the PATH that don't.
# The system's comes first if it can create environments, because it's optimized; one that pyenv has built is much slower.
SYSTEM_PYTHON = $(shell /usr/bin/python3 -c 'import ensurepip' 2>/dev/null && echo /usr/bin/python3)
PYTHON ?= $(shell for name in $(SYSTEM_PYTHON) python3 python3.14 python3.13 python3.12 python3.11; do \
	$$name -c 'import sys; sys.exit(not (3, 11) <= sys.version_info < (3, 15))' 2>/dev/null && echo $$name && break; done)
export PYTHON
UV ?= $(shell command -v uv)

# Python keeps what it has compiled: the tests start zkdash hundreds of times.
export PYTHONDONTWRITEBYTECODE :=

# constraints.txt pins every package: in the environment, and in the one that pip builds zkdash in.
PIP_INSTALL_ALOUD = PIP_CONSTRAINT=constraints.txt PIP_BUILD_CONSTRAINT=constraints.txt \
	$(BIN)/python -m pip install --disable-pip-version-check
PIP_INSTALL = $(PIP_INSTALL_ALOUD) --quiet
UV_INSTALL = $(UV) pip install --python $(BIN)/python --constraint constraints.txt --build-constraint constraints.txt
# Of all that pip prints, one line for each step and package.
SHOW_PROGRESS = while read -r first second _; do case "$$first $$second" in \
	("Obtaining "*) echo "  building zkdash, with its files for browsers" ;; \
	("Collecting "*) echo "  fetching $$second" ;; \
	("Installing collected") echo "  unpacking all of them" ;; \
	esac; done

# uv fetches a Python if this machine has no supported one.
CREATE_VENV = if test -x $(BIN)/python; then :; \
	elif test -n "$(PYTHON)"; then .ci/ensure venv && $(PYTHON) -m venv $(VENV); \
	elif test -n "$(UV)"; then $(UV) venv --seed --python 3.13 $(VENV); \
	else echo "zkdash: please install Python 3.11 to 3.14 (Debian: apt-get install python3 python3-venv)," \
		"or uv, which fetches one: https://docs.astral.sh/uv/" >&2; exit 1; fi

.PHONY: help setup lock run demo test test-fast test-long test-all test-limits test-apps test-matrix releases lint fmt types bench bench-quick chaos fuzz pictures screenshots manual lighthouse clean
.DEFAULT_GOAL := help

help: ## this list
	@sed -n 's/^\([a-z-]*\):.*## /\1\t/p' $(firstword $(MAKEFILE_LIST)) | while IFS="$$(printf '\t')" read -r name what; do \
		printf '  make %-11s %s\n' "$$name" "$$what"; done

setup: $(READY) ## the virtual environment with zkdash and its tools, and the browser assets

# The assets may have been deleted, though nothing that they are made from has changed.
ifeq ($(wildcard static/vendor/.lock),)
.PHONY: $(INSTALLED) $(READY)
endif

$(INSTALLED) $(READY): constraints.txt pyproject.toml hatch_build.py package.json package-lock.json

# pip is also for where uv fails: only pip may know this machine's index or certificates.
$(INSTALLED):
	@$(CREATE_VENV)
	@echo "zkdash: installing zkdash and what it needs into $(VENV)"
	@rm -f $@
	@test -z "$(UV)" || { $(UV_INSTALL) --reinstall-package zkdash --editable . && touch $@; } || echo "zkdash: trying pip" >&2
	@test -f $@ || { $(PIP_INSTALL_ALOUD) --no-compile --editable . && touch $@; } | $(SHOW_PROGRESS)
	@test -f $@

$(READY):
	@$(CREATE_VENV)
	@echo "zkdash: installing zkdash and the tools for development into $(VENV), which takes a minute or two"
	@$(PIP_INSTALL) --no-compile --editable '.[dev]'
	@$(BIN)/python -W ignore -m compileall -qq -j 0 $(VENV)/lib || true # pip would use one processor
	@touch $(INSTALLED) $@

lock: setup ## update constraints.txt to the newest releases that pyproject.toml allows
	@$(BIN)/python -m pip install --quiet --disable-pip-version-check uv
	@$(BIN)/uv pip compile --quiet --upgrade --universal --python-version 3.11 --all-extras --no-annotate \
		--custom-compile-command 'make lock' --output-file constraints.txt pyproject.toml

run: setup ## zkdash with etc/zkdash.conf, or with ARGS="prod=zk1:2181,zk2:2181"
	@exec $(BIN)/zkdash $(or $(ARGS),-c etc/zkdash.conf)

demo: $(INSTALLED) ## real ZooKeeper servers with trouble, and zkdash on them: prints one URL
	@.ci/ensure zookeeper
	@exec $(BIN)/zkdash demo $(ARGS)

test: lint ## lint, types, the tests of pure code, and the main way through every feature, with real servers and a browser
	@.ci/ensure zookeeper chromium
	@$(MAKE) --silent --jobs=2 types $(WARM)
	@$(PYTEST) -m 'not long' $(ARGS) $(OR_SAY_WHY)

# Most of these tests wait for servers, so more of them fit on a processor. With even more, servers answer too late.
test-long: WORKERS = 4
test-long: setup ## all other tests that CI runs: PostgreSQL, proxies, Kerberos, Helm, long outages, every page at every width
	@.ci/ensure zookeeper chromium postgresql pgbouncer alertmanager prometheus nginx kerberos faketime
	@$(PIP_INSTALL) kerberos || echo "zkdash: its test is skipped, because kerberos can't be built here" >&2
	@.ci/ensure helm || echo "zkdash: the tests of the Helm chart are skipped" >&2
	@$(MAKE) --silent $(WARM)
	@$(if $(ARGS),$(BIN)/pytest --collect-only -qqq -m long $(ARGS) $(OR_SAY_WHY))
	@$(BIN)/pytest -m realtime $(ARGS) $(OR_NO_TESTS)
	@$(PYTEST) -m 'long and not realtime' $(ARGS) $(OR_NO_TESTS)

test-limits: WORKERS = 2
test-limits: setup ## real servers that are driven to their limits and slowed down, compared with forecasts and causes
	@.ci/ensure zookeeper gcc
	@$(MAKE) --silent $(WARM)
	@$(PYTEST) $(or $(ARGS),tests/limits)

# Two halves run side by side: with workers, each would load all tests, which takes as long as running them.
FAST = $(BIN)/pytest --quiet -p no:xdist -p no:rerunfailures -m 'not long and not (main_way or site or slow or asyncio)'
FIRST_HALF = tests/access tests/alerts tests/cli tests/common tests/config
test-fast: setup ## the tests of plain functions and classes, without an event loop, a server or a browser
ifdef ARGS
	@$(FAST) $(ARGS) $(OR_SAY_WHY)
else
	@$(FAST) $(FIRST_HALF) & second=$$($(FAST) $(FIRST_HALF:%=--ignore=%) 2>&1); status=$$?; \
		wait $$!; first_status=$$?; printf '%s\n' "$$second"; \
		test $$first_status = 0 || { echo "zkdash: tests of the first half failed: see the first report" >&2; exit 1; }; \
		test $$status = 0 || exit $$status; \
		echo "zkdash: both halves passed"
endif

# Fills the caches that every process of the tests would fill again: Java's classes, templates, compiled tests.
$(WARM): $(READY) tests/support/class_archive.py
	@$(BIN)/python -m tests.support.class_archive
	@$(BIN)/python -c 'from zkdash.web.core.rendering import compile_templates; compile_templates()'
	@$(BIN)/pytest --collect-only -m 'not long' >/dev/null || true # the run itself shows what is wrong
	@touch $@

test-all: PYTEST += --hypothesis-profile=release
test-all: test test-long test-limits ## also what takes long, before a release: 20 minutes of chaos, all ZooKeeper versions, fuzzing, Lighthouse
	@$(MAKE) --no-print-directory chaos ARGS="--minutes 20"
	@OUTAGES=14 SEED=$$(date +%s) $(BIN)/pytest tests/scenarios/test_replicas.py -k fails_during_an_outage
	@$(MAKE) --no-print-directory test-matrix ARGS=
	@$(MAKE) --no-print-directory fuzz
	@$(MAKE) --no-print-directory lighthouse ARGS=

test-apps: setup ## Kafka, Curator, Solr, Patroni, HBase, Hadoop, Flink, ClickHouse and Kubernetes themselves, watched by zkdash
	@.ci/ensure venv zookeeper postgresql
	@.ci/ensure clickhouse-server || echo "zkdash: its test is skipped" >&2
	@.ci/ensure helm etcd kube-apiserver || echo "zkdash: the test of Kubernetes is skipped" >&2
	@$(BIN)/pytest $(or $(ARGS),tests/apps_real)

test-matrix: setup ## the tests of protocol and states on ZooKeeper 3.4 to 3.10, which Maven fetches
	@$(BIN)/python -m tests.matrix $(ARGS)

releases: setup ## add new releases of Apache ZooKeeper to zkdash/features/versions/releases.json
	@$(BIN)/python -m tests.releases

lint: setup ## ruff, and which package may import which
	@$(BIN)/ruff check $(SOURCES)
	@$(BIN)/ruff format --check --quiet $(SOURCES) || { $(BIN)/ruff format --check $(SOURCES); echo "zkdash: run make fmt" >&2; exit 1; }
	@$(BIN)/lint-imports --no-logo

fmt: setup ## put the code into its form, and generate etc/zkdash.conf and the tables of docs/reference
	@$(BIN)/python -m docs.manual.reference
	@$(BIN)/python -m docs.manual.configuration > etc/zkdash.conf
	@$(BIN)/ruff check --fix --exit-zero --silent $(SOURCES) # what it can't fix must not keep the rest from being formatted
	@$(BIN)/ruff format $(SOURCES)

types: setup ## mypy --strict
	@$(BIN)/mypy

bench: setup ## measure what docs/how-it-works/performance.md promises, in about an hour, and update its table; or some of it (ARGS="viewers pages")
	@.ci/ensure zookeeper postgresql
	@exec $(BIN)/python -m bench $(ARGS)

bench-quick: setup ## a first picture of the same, in under 3 minutes
	@.ci/ensure zookeeper
	@exec $(BIN)/python -m bench --runs 1 viewers pages states start transitions

chaos: setup ## real servers and a real zkdash under random faults, by a seed (ARGS="--seed 7 --minutes 30")
	@.ci/ensure zookeeper
	@exec $(BIN)/python -m tests.chaos $(ARGS)

FUZZ_SECONDS ?= 60

fuzz: setup ## everything that reads what others send, with atheris, each for FUZZ_SECONDS
	@$(PIP_INSTALL) 'atheris>=3.0'
	@for target in znode words admin jute config path session address topic websocket snapshot transaction_log; do \
		$(BIN)/python -m tests.fuzz $$target $(FUZZ_SECONDS) || exit 1; done

pictures: setup ## make the pictures of README.md again
	@.ci/ensure zookeeper chromium
	@exec $(BIN)/python -m docs.pictures.make

screenshots: setup ## every page in both themes at three widths, into .screenshots
	@.ci/ensure zookeeper chromium
	@exec $(BIN)/python -m docs.pictures.screenshots $(ARGS)

manual: setup ## the man page and the completions of the shells, out of the command line
	@$(BIN)/python -m docs.manual.make

lighthouse: setup ## Lighthouse (from npm) on every page: 100 for accessibility and best practices, 95 for performance
	@.ci/ensure zookeeper chromium
	@exec $(BIN)/python -m tests.lighthouse $(ARGS)

clean: ## remove everything that the other targets made
	rm -rf $(VENV) .tools .screenshots .demo build dist static/vendor .pytest_cache .mypy_cache .ruff_cache .hypothesis .import_linter_cache
	find . -name __pycache__ -not -path './.git/*' -prune -exec rm -rf {} +
