# The everyday targets. scripts/make has the others, and `make help` lists all of them.
# Every step prints its name, its command, its duration and its processor time.

SHELL := /bin/bash
.DEFAULT_GOAL := help
MAKEFLAGS += --no-print-directory

STEP := scripts/step.sh
# Tests keep their data in memory, because a disk that they share can delay a sync by more than a
# lease allows.
IN_MEMORY := env TMPDIR=$(shell scripts/temp-dir.sh)
IN_PYTHON := env -C python .venv/bin/python
# The tests start hundreds of Python processes. Without cached bytecode, each takes twice as long to
# start.
unexport PYTHONDONTWRITEBYTECODE

# The cargo profile of the tests' nodes. A whole suite repays the time for an optimized build. A few
# tests, which ONLY selects by name, do not.
BUILD = $(if $(ONLY),dev,optimized)

# The stages of `make test-all`. A stage with a plus runs beside those that follow it. The browser
# must not overlap the system tests: they add network links to the host, and Chromium then aborts
# its requests. Three suites at a time would overload two slow cores.
ALL_STAGES := setup build build-optimized +simulation lint rules docs unit raft system conformance \
	+python interop-quick browser python-qcodes scenario-checks scenarios-quick quiet-day

##@ Every day

# The demo's procedure needs the Python package, which the tests' environment has.
DEMO_PYTHON = $(if $(LABKEEPER_PYTHON),,$(if $(wildcard python/.venv/bin/python),LABKEEPER_PYTHON="$(CURDIR)/python/.venv/bin/python"))
demo: build-tools ui ## run a simulated lab and three nodes on this machine; DEMO="--nodes 5 --fresh" passes options
	@$(STEP) "build the node" cargo build
	@# Scripts for versions up to 0.4 look for the program in target/demo.
	@mkdir -p target/demo && ln -sf ../debug/labkeeper target/demo/labkeeper
	$(DEMO_PYTHON) exec target/debug/labkeeper demo $(DEMO)

check: ## check a change in minutes: format, lints, the tests of what differs from BASE=REVISION, and smoke tests
	@$(IN_MEMORY) scripts/check.sh $(BASE)

# ALSO names more stages for the same summary.
test: ## test the crates, and control and failover with real nodes
	@scripts/steps.sh setup-quick build crates main-job $(ALSO)

test-all: ## run every lint and every suite, with optimized nodes
	@scripts/steps.sh $(ALL_STAGES)

test-long: released ## run `make test-all` with all seeds and rounds, and `make upgrade-test`; required before a release
	@LABKEEPER_FULL=1 $(MAKE) test-all upgrade-test

fix: ui python-package interop-peers ## format the code, apply clippy's suggestions, regenerate docs/reference, and pin new messages
	cargo fmt --all
	npm --prefix ui run fix
	$(IN_PYTHON) -m ruff format --config pyproject.toml . $(OTHER_PYTHON)
	cargo clippy --workspace --all-targets --fix --allow-dirty --allow-staged
	UPDATE=1 $(TEST) --tests -- reference_tests::
	UPDATE=1 $(CONFORMANCE) -k manual_shows_the_table
	UPDATE=1 $(TEST) --test rules

docs: docs-tools ## build the manual with its search and the Python API reference into target/manual, and fail on a broken link
	@$(STEP) "manual" env -C scripts/manual NO_MKDOCS_2_WARNING=1 ../../target/manual-tools/bin/mkdocs build
	@echo "Open target/manual/index.html in a browser."

help: ## list the targets
	@sed -nE 's/^##@ (.*)/\n\1/p; s/^([a-z-]+):.*## (.*)/  make \1\t\2/p' $(MAKEFILE_LIST) | expand -t 24

include $(addprefix scripts/make/,build.mk lints.mk suites.mk long.mk benchmarks.mk packages.mk)

.PHONY: demo check test test-all test-long fix docs help
