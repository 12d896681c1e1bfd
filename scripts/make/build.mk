##@ Set-up and build

TEST := cargo test --no-fail-fast --workspace
UI_SOURCES := $(shell find ui proto/labkeeper proto/rights.json -type f -not -path '*/node_modules/*' -not -path 'ui/dist/*' -not -path 'ui/src/gen/*' -not -name '*.rs')
PYTHON_PACKAGE_INPUTS := $(wildcard proto/labkeeper/v1/*.proto) deploy/demo/site.toml \
	$(addprefix python/,requirements.txt pyproject.toml hatch_build.py refusal.proto src/labkeeper/__init__.py)
# Each installation uses one core at most.
SIDE_BY_SIDE := --jobs 3 --output-sync

# The manual's page has only a summary, so a request to write it goes to the file with the reports.
override WRITE := $(WRITE:docs/reference/benchmarks.md=benches/results.md)
# Published figures come from the packaged program. Other measurements save its slow link.
PROFILE = $(if $(WRITE),dist,release)
IS_PACKAGED = $(filter dist,$(PROFILE))
MEASURED = $(CURDIR)/target/$(if $(IS_PACKAGED),package-build/$(shell uname -m)-unknown-linux-gnu/)$(PROFILE)/labkeeper
# The targets that measure the node build it with one command, so that none of them replaces the
# binary of another.
RELEASE = $(if $(IS_PACKAGED),scripts/package/build.sh,cargo build --profile $(PROFILE) --features require-ui -p labkeeper)

build-tools:
	@scripts/check-tools.sh build

test-tools:
	@scripts/check-tools.sh test
	@scripts/setup-rust.sh

# What `make test` needs. Without a system package, it skips that package's tests.
setup-quick: test-tools
	@$(STEP) "system packages" scripts/setup-system.sh quick
	@echo "Installing the Python and npm packages. The first time, this takes a few minutes."
	@$(MAKE) $(SIDE_BY_SIDE) python-package ui browser-setup

setup: test-tools setup-system ## install what `make test-all` needs; apt needs root
	@echo "Installing the Python and npm packages. The first time, this takes a few minutes."
	@$(MAKE) $(SIDE_BY_SIDE) python-package interop-peers ui docs-tools browser-setup

setup-system:
	@$(STEP) "system packages" scripts/setup-system.sh

docs-tools:
	@$(STEP) "manual: tools" scripts/setup-python.sh target/manual-tools scripts/manual/requirements.txt

browser-setup:
	@$(STEP) "browser" tests/browser/setup.sh

interop-peers:
	@$(STEP) "EPICS, OPC UA and SECoP peers" scripts/setup-interop.sh

python-peers:
	@$(STEP) "pymodbus and other peers" scripts/setup-python.sh

python-package: python/.venv/package.stamp python-peers

python/.venv/package.stamp: $(PYTHON_PACKAGE_INPUTS)
	@$(STEP) "Python: install the package" scripts/setup-package.sh
	@touch $@

prepare: setup build

ui: ui/dist/index.html ## build the web UI into ui/dist, if its sources have changed

ui/dist/index.html: $(UI_SOURCES)
	@$(STEP) "UI: packages" scripts/setup-ui.sh
	@$(STEP) "UI: build" npm --prefix ui run build
	@touch $@

build: ui ## compile the node and all tests, without optimization
	@scripts/setup-rust.sh
	@$(STEP) "compile" $(TEST) --no-run

build-optimized: ui ## compile the node and the test programs of the long suites, with optimization
	@$(STEP) "compile with optimization" cargo build --profile optimized --workspace --bin labkeeper \
		--test system --test browser --test ownership

build-node: ui
	@scripts/setup-rust.sh
	$(if $(LABKEEPER_BIN),,@$(STEP) "build the node" cargo build --profile $(BUILD))

released: ## build the released versions from their commits into target/released, for the mixed-version tests
	@$(STEP) "released versions" scripts/build-released.sh

clean-demo: ## remove the demo's data
	rm -rf .demo

.PHONY: build-tools test-tools setup-quick setup setup-system docs-tools browser-setup interop-peers
.PHONY: python-peers python-package prepare ui build build-optimized build-node released clean-demo
