# `make help` lists the targets. CI runs `make test`, so a local run checks the same things.
# Every step prints its name, its command, its duration and its processor time.

SHELL := /bin/bash
.DEFAULT_GOAL := help
MAKEFLAGS += --no-print-directory

STEP := scripts/step.sh
# Tests keep their data in memory, because a disk that they share can delay a sync by more than a lease allows.
IN_MEMORY := env TMPDIR=$(shell scripts/temp-dir.sh)
# Runs a suite of .config/nextest.toml. ONLY=failover:: selects tests by name.
SUITE := $(IN_MEMORY) cargo nextest run --workspace $(ONLY) --profile
# pytest-timeout raises one exception, which cannot end a deadlock or a cleanup that waits. After the longest timeout, this prints all
# stacks and ends the process.
END_HANGS := -o faulthandler_timeout=930 -o faulthandler_exit_on_timeout=true
# For soaks and benchmarks, which have no time limit and use the real disk.
TEST := cargo test --no-fail-fast --workspace
# Soaks look for new faults, so they draw a seed unless one is given.
NEW_SEED := LABKEEPER_SEED=$${LABKEEPER_SEED:-$$RANDOM}
# The simulation makes thousands of small, short-lived allocations. A larger cache than glibc's 7 chunks per size saves a fifth of its time.
ALLOCATE := GLIBC_TUNABLES=glibc.malloc.tcache_count=2000
# These test programs include every file in their folder with `automod`. Neither cargo nor rustfmt sees through that macro.
TEST_MAINS := $(shell grep -rl --include=main.rs automod:: drivers node proto raft tests/sim tests/tests)
TEST_MODULES := $(wildcard $(TEST_MAINS:main.rs=*.rs))
UI_SOURCES := $(shell find ui proto/labkeeper proto/rights.json -type f -not -path '*/node_modules/*' -not -path 'ui/dist/*' -not -path 'ui/src/gen/*' -not -name '*.rs')
# The manual's page has only a summary, so a request to write it goes to the file with the reports.
override WRITE := $(WRITE:docs/reference/benchmarks.md=benches/results.md)
# Published figures come from the packaged program. Other measurements save its slow link.
PROFILE = $(if $(WRITE),dist,release)
IS_PACKAGED = $(filter dist,$(PROFILE))
OPTIMISED = $(CURDIR)/target/$(if $(IS_PACKAGED),package-build/$(shell uname -m)-unknown-linux-gnu/)$(PROFILE)/labkeeper
# The targets that measure the node build it with one command, so that none of them replaces the binary of another.
RELEASE = $(if $(IS_PACKAGED),scripts/package/build.sh,cargo build --profile $(PROFILE) --features require-ui -p labkeeper)
BUILD_BENCHMARKS = $(if $(IS_PACKAGED),scripts/package/build.sh benches,cargo build --profile $(PROFILE) -p labkeeper-benches)

.PHONY: check test-long timing released lint-rust lint-ui lint-python doc-tests python-package browser-setup look-alike docs docs-tools
.PHONY: help demo clean-demo package package-test package-again ui ui-shots pictures test prepare setup-system setup lint build rules unit raft simulation system python python-airflow python-qcodes python-queues python-faults python-programs python-bench wheel wheel-test browser budgets fix deny advisories sim history-sim nights soak chaos chaos-liveness endurance bench

help: ## list the targets
	@grep -hE '^[a-z-]+:.*## ' $(MAKEFILE_LIST) | sed -E 's/^([a-z-]+):.*## (.*)/  make \1\t\2/' | expand -t 23

# The demo's procedure needs the Python package, which the tests' environment has.
DEMO_PYTHON = $(if $(LABKEEPER_PYTHON),,$(if $(wildcard python/.venv/bin/python),LABKEEPER_PYTHON=$(CURDIR)/python/.venv/bin/python))
demo: ui ## run a simulated lab and three nodes on this machine; DEMO="--nodes 5 --fresh" passes options
	@$(STEP) "build the node" cargo build --profile demo --features require-ui -p labkeeper
	$(DEMO_PYTHON) exec target/demo/labkeeper demo $(DEMO)

clean-demo: ## remove the demo's data
	rm -rf .demo

docs: docs-tools ## build the manual with its search and the Python API reference into target/manual, and fail on a broken link
	@$(STEP) "manual" env -C scripts/manual NO_MKDOCS_2_WARNING=1 ../../target/manual-tools/bin/mkdocs build
	@echo "Open target/manual/index.html in a browser."

docs-tools:
	@$(STEP) "manual: tools" scripts/setup-python.sh target/manual-tools scripts/manual/requirements.txt

package: ui docs ## build the .deb, tarball and container image into target/package; TARGET=x86-64 or TARGET=aarch64 selects the processor
	@$(STEP) "release build" scripts/package/build.sh
	@$(STEP) "build the packages" scripts/package/all.sh target/manual target/package

NATIVE_PACKAGE = target/package/*_$$(dpkg --print-architecture)
package-test: ## test the packages: the .deb on a clean Debian 12, the image with deploy/compose, the tarball and the alert rules (needs root)
	@$(STEP) "system packages" scripts/setup-server.sh ip iproute2 lintian lintian debootstrap debootstrap systemd-nspawn systemd-container umoci umoci promtool prometheus ansible-playbook ansible-core
	@$(STEP) "lintian" lintian --allow-root --fail-on error,warning target/package/*.deb
	@$(STEP) ".deb" tests/deploy/deb.sh $(NATIVE_PACKAGE).deb
	@$(STEP) "image" unshare --net --pid --fork --mount-proc /usr/bin/python3 tests/deploy/image.py $(NATIVE_PACKAGE).oci.tar
	@mkdir -p target/unpacked && tar -C target/unpacked --strip-components=1 -xf $(NATIVE_PACKAGE).tar.gz
	@$(STEP) "tarball" tests/deploy/demo.sh target/unpacked/bin
	@$(STEP) "manual in the tarball" tests/deploy/manual.sh target/unpacked/share/doc/labkeeper/html
	@$(STEP) "alerts" promtool test rules tests/deploy/alerts_test.yml
	@$(STEP) "Ansible" ansible-playbook --syntax-check deploy/ansible/site.yml

.PHONY: target-test
target-test: ui ## run the packaged programs for x86-64 and aarch64 on glibc 2.28, alone and in one site (needs micromamba)
	@$(STEP) "release build, x86-64" env TARGET=x86-64 scripts/package/build.sh
	@$(STEP) "release build, aarch64" env TARGET=aarch64 scripts/package/build.sh
	@$(STEP) "targets" tests/deploy/targets.sh $(TEST) --test system -- --ignored targets:: --test-threads 1

package-again: ## check that the packages are reproducible from another folder, and that `cargo install --git` works (needs root)
	@$(STEP) "reproducible build" tests/deploy/twice.sh
	@$(STEP) "install from source" tests/deploy/from-source.sh

ui: ui/dist/index.html ## build the web UI into ui/dist, if its sources have changed

ui/dist/index.html: $(UI_SOURCES)
	@$(STEP) "UI: packages" scripts/setup-ui.sh
	@$(STEP) "UI: build" npm --prefix ui run build
	@touch $@

ui-shots: ui ## take screenshots of every page at 360, 800 and 1280 px, light and dark, into target/ui-shots
	@$(STEP) "browser" tests/browser/setup.sh
	@$(STEP) "screenshots" npm --prefix tests/browser run shots

pictures: ui python-package ## retake the pictures of the README and the manual from the demo, into docs/images
	@$(STEP) "build the node" cargo build --profile demo --features require-ui -p labkeeper
	@$(STEP) "browser" tests/browser/setup.sh
	@$(STEP) "pictures" env LABKEEPER_PYTHON=$(CURDIR)/python/.venv/bin/python node tests/browser/pictures.mjs target/demo/labkeeper

check: ## check a change in minutes: format, lints, the tests of what differs from BASE=REVISION, and smoke tests
	@$(IN_MEMORY) scripts/check.sh $(BASE)

# A stage with a plus runs beside those that follow it. The browser must not overlap the system tests: they add network links to the host,
# and Chromium then aborts its requests. Three suites at a time would overload two slow cores.
test: ## run every check and test, as CI does, then list the failures and skipped tests
	@scripts/steps.sh setup-system prepare +simulation lint rules docs unit raft system conformance +python interop-quick browser

test-long: released ## run `make test` with the full numbers of seeds and rounds, and `make upgrade-test`; required before a release
	@LABKEEPER_FULL=1 $(MAKE) test upgrade-test

released: ## build the released versions from their commits into target/released, for the mixed-version tests
	@$(STEP) "released versions" scripts/build-released.sh

# The installations mostly wait for downloads, so they run during the build.
prepare:
	@$(MAKE) setup & $(MAKE) build; built=$$?; wait $$! && exit $$built

setup-system:
	@$(STEP) "system packages" scripts/setup-system.sh

setup: setup-system docs-tools ## install the missing test dependencies (Debian; apt needs root)
	@$(STEP) "Python packages" scripts/setup-python.sh
	@$(STEP) "Python: install the package" scripts/setup-package.sh
	@$(STEP) "EPICS, OPC UA and SECoP peers" scripts/setup-interop.sh
	@$(STEP) "browser" tests/browser/setup.sh

lint: lint-rust lint-ui ## check formatting, clippy and the web UI; changes no files

# The compiler is clippy's driver (scripts/compiler.sh), so cargo only has to repeat the warnings of the build.
lint-rust: build
	@$(STEP) "format" cargo fmt --all --check
	@rustfmt --edition 2024 --check $(TEST_MODULES)
	@$(STEP) "clippy" scripts/no-warnings.sh $(TEST) --no-run

lint-ui: ui
	@$(STEP) "UI: packages" scripts/setup-ui.sh
	@$(STEP) "UI: check" npm --prefix ui run check:built

build: ui $(TEST_MAINS) ## compile the node and all tests, once for all test targets
	@scripts/setup-rust.sh
	@$(STEP) "compile" $(TEST) --no-run

# Makes cargo notice a new file in the folder.
$(TEST_MAINS): %/main.rs: %
	@touch $@

rules: build ## check the repository rules: dependencies, text conventions, links, generated pages, stored texts
	@$(STEP) "rules" $(SUITE) rules

unit: build $(if $(ONLY),,doc-tests) ## run the tests of the individual crates
	@$(STEP) "unit tests" $(SUITE) unit

# nextest cannot run these.
doc-tests: build
	@$(STEP) "doc tests" $(TEST) --doc

raft: build ## test consensus: storage suite, kill -9, power cut, growth, simulation
	@$(STEP) "raft tests" $(SUITE) raft

# At idle priority, it uses only the processor time that the other stages leave.
simulation: build ## simulate ownership with a thousand seeds, and with each rule disabled in turn
	@$(STEP) "ownership simulation" env $(ALLOCATE) chrt --idle 0 $(SUITE) simulation

system: build ## run the system tests: real nodes, simulated devices, killed processes
	@$(STEP) "system tests" $(SUITE) system

IN_PYTHON := env -C python .venv/bin/python
python-package:
	@$(STEP) "Python packages" scripts/setup-python.sh
	@$(STEP) "Python: install the package" scripts/setup-package.sh

lint-python: python-package docs-tools
	@$(STEP) "Python: format" $(IN_PYTHON) -m ruff format --check
	@$(STEP) "Python: ruff" $(IN_PYTHON) -m ruff check
	@$(STEP) "Python: mypy" $(IN_PYTHON) -m mypy
	@$(STEP) "Python: ruff on the packaging scripts" $(IN_PYTHON) -m ruff check --config pyproject.toml ../scripts ../tests/deploy ../tests/interop ../tests/conformance ../benches/measure ../benches/interop
	@$(STEP) "Python: mypy on the packaging scripts" $(IN_PYTHON) -m mypy ../scripts/package/sbom.py ../scripts/package/node_wheel.py
	@$(STEP) "Python: mypy on the manual's scripts" $(IN_PYTHON) -m mypy --python-executable ../target/manual-tools/bin/python --cache-dir ../target/manual-tools/mypy ../scripts/manual

python: build python-package lint-python ## check the Python package: ruff, mypy, pytest against real nodes, the wheel, both Qt bindings, the examples in the docs
	@$(STEP) "Python: tests, with PySide6" $(IN_MEMORY) QT_API=pyside6 $(IN_PYTHON) -m pytest --numprocesses 2 --dist loadfile --durations 20 $(END_HANGS)
	@$(STEP) "Python: widgets with PyQt6" $(IN_MEMORY) QT_API=pyqt6 $(IN_PYTHON) -m pytest tests/test_qt.py $(END_HANGS)

.PHONY: interop-quick interop interop-bench fuzz
INTEROP := $(IN_MEMORY) scripts/interop.sh -m pytest -c tests/interop/pytest.ini
interop-quick: build python-package ## test the main cases of EPICS, OPC UA and SECoP against third-party peers
	@$(STEP) "peers" scripts/setup-interop.sh
	@$(STEP) "EPICS, OPC UA and SECoP" $(INTEROP) -m quick tests/interop $(END_HANGS)

interop: build python-package ## test all cases of EPICS, OPC UA, SECoP and TANGO against all third-party peers (needs micromamba)
	@$(STEP) "peers" scripts/setup-interop.sh full
	@$(STEP) "EPICS, OPC UA, SECoP and TANGO" $(INTEROP) tests/interop

.PHONY: conformance chaos-drivers
CONFORMANCE := $(IN_MEMORY) scripts/interop.sh -m pytest -c tests/conformance/pytest.ini tests/conformance
# The parts mostly wait for timeouts and alarm delays, so two run at a time, each in its own network namespace. A third would
# saturate two slow cores.
CONFORMANCE_PARTS := conformance-separate_owners conformance-one_node conformance-one_owner conformance-rest
conformance: build python-package ## test the same rules for every driver at its instrument, and one chaos scenario with every driver
	@$(STEP) "peers" scripts/setup-interop.sh
	@$(MAKE) --jobs 2 --keep-going --output-sync $(if $(ONLY),conformance-only,$(CONFORMANCE_PARTS))

conformance-rest: SELECTED = not test_rules
conformance-only: SELECTED = $(ONLY)
conformance-%:
	@$(STEP) "conformance: $*" $(CONFORMANCE) -k '$(or $(SELECTED),$*)' $(END_HANGS)

interop-bench: ui python-package ## compare the EPICS servers and the drivers with their peers: make interop-bench WRITE=benches/results.md [LABKEEPER_BIN=PATH]
	@$(STEP) "peers" scripts/setup-interop.sh full
	$(if $(LABKEEPER_BIN),,@$(STEP) "release build" $(RELEASE))
	@$(STEP) "benchmarks" env LABKEEPER_BIN=$(abspath $(or $(LABKEEPER_BIN),$(OPTIMISED))) scripts/interop.sh benches/interop/run.py $(if $(WRITE),--write $(abspath $(WRITE)))

fuzz: ## fuzz the codecs of EPICS and SECoP with libFuzzer: make fuzz MINUTES=10 (needs g++)
	@$(STEP) "fuzz" scripts/fuzz.sh $(MINUTES)

python-airflow: build python-package ## test the Airflow example, in its own virtual environment
	@$(STEP) "Airflow" scripts/setup-python.sh target/airflow python/tests/requirements-airflow.txt
	@$(STEP) "Airflow DAG" $(IN_PYTHON) -m pytest tests/airflow_example.py

python-qcodes: python-package ## test `driver wrap` with classes of QCoDeS, in its own virtual environment
	@$(STEP) "QCoDeS" scripts/setup-python.sh target/qcodes python/tests/requirements-qcodes.txt
	@$(STEP) "driver wrap" env -C python PYTHONPATH=$(CURDIR)/python/src ../target/qcodes/bin/python -m pytest tests/qcodes_example.py

python-queues: build ## test the Redis, RabbitMQ, Kafka, Ray and Dash examples, in their own virtual environment
	@$(STEP) "Redis and RabbitMQ" scripts/setup-server.sh redis-server redis-server rabbitmq-server rabbitmq-server
	@$(STEP) "Python: install the package" scripts/setup-package.sh
	@$(STEP) "Tansu, a Kafka-compatible broker" cargo install tansu@0.6.0 --debug --locked --features dynostore --root target/tansu
	@$(STEP) "clients" scripts/setup-python.sh target/queues python/tests/requirements-queues.txt
	@$(STEP) "examples" env -C python PYTHONPATH=$(CURDIR)/python/src ../target/queues/bin/python -m pytest tests/queue_examples.py

.PHONY: python-windows
python-windows: build python-package ## test driver hosts, login and deploy with CPython for Windows under wine (needs root and micromamba)
	@$(STEP) "wine and CPython for Windows" scripts/setup-windows.sh
	@$(STEP) "Windows" $(IN_MEMORY) LABKEEPER_WINDOWS=$(CURDIR)/target/windows $(IN_PYTHON) -m pytest --timeout 600 tests/test_driver_host.py tests/windows_only.py

python-programs: build python-package ## kill and freeze the node of a running program at each of its steps
	@$(STEP) "anneal" $(IN_PYTHON) -m pytest -s tests/anneal_faults.py

.PHONY: upgrade-test
upgrade-test: released build python-package ## upgrade three nodes from 0.3.0 one by one, under load and during a program's run
	@$(STEP) "rolling upgrade" $(IN_MEMORY) $(IN_PYTHON) -m pytest -s tests/rolling_upgrade.py $(END_HANGS)

python-faults python-bench: export LABKEEPER_BIN := $(OPTIMISED)
python-faults: ui python-package ## test the Python client while nodes are killed, frozen and partitioned: make python-faults MINUTES=10 WRITE=benches/results.md
	@$(STEP) "release build" $(RELEASE)
	@$(STEP) "faults" $(IN_PYTHON) tests/bench_client.py --faults $(MINUTES) $(if $(WRITE),--write $(abspath $(WRITE)))

.PHONY: measure-bench
measure-bench: ui python-package ## compare set-and-measure from Python with p4p and a softIOC: make measure-bench WRITE=benches/results.md [LABKEEPER_BIN=PATH]
	@$(STEP) "EPICS" scripts/setup-epics.sh
	$(if $(LABKEEPER_BIN),,@$(STEP) "release build" $(RELEASE))
	@$(STEP) "set and measure" env LABKEEPER_BIN=$(abspath $(or $(LABKEEPER_BIN),$(OPTIMISED))) PYTHONPATH=tests $(IN_PYTHON) ../benches/measure/run.py $(if $(WRITE),--write $(abspath $(WRITE)))

.PHONY: runs-bench
runs-bench: ui python-package ## record and load 100,000 rows beside QCoDeS, and list 10,000 runs: make runs-bench [LABKEEPER_BIN=PATH]
	$(if $(LABKEEPER_BIN),,@$(STEP) "release build" $(RELEASE))
	@$(STEP) "QCoDeS" scripts/setup-python.sh target/qcodes python/tests/requirements-qcodes.txt
	@$(STEP) "rows of runs" env -C python LABKEEPER_BIN=$(abspath $(or $(LABKEEPER_BIN),$(OPTIMISED))) PYTHONPATH=$(CURDIR)/python/src ../target/qcodes/bin/python tests/bench_runs.py

.PHONY: blocks-bench
blocks-bench: ui python-package ## record fifty tags at 1 kHz on three nodes, and fail on a lost sample or above one core: make blocks-bench [LABKEEPER_BIN=PATH]
	$(if $(LABKEEPER_BIN),,@$(STEP) "release build" $(RELEASE))
	@$(STEP) "blocks of samples" env LABKEEPER_BIN=$(abspath $(or $(LABKEEPER_BIN),$(OPTIMISED))) $(IN_PYTHON) tests/bench_blocks.py

.PHONY: computed-bench
computed-bench: ui python-package ## measure the processor time of 1,000 computed tags at 1 Hz, and fail above 2 % of a core: make computed-bench [LABKEEPER_BIN=PATH]
	$(if $(LABKEEPER_BIN),,@$(STEP) "release build" $(RELEASE))
	@$(STEP) "computed tags" env LABKEEPER_BIN=$(abspath $(or $(LABKEEPER_BIN),$(OPTIMISED))) $(IN_PYTHON) tests/bench_computed.py

python-bench: ui python-package ## benchmark the Python client against grpcio, and driver faults: make python-bench WRITE=benches/results.md
	@$(STEP) "release build" $(RELEASE)
	@$(STEP) "client" $(IN_PYTHON) tests/bench_client.py $(if $(WRITE),--write $(abspath $(WRITE)))
	@$(STEP) "drivers" $(IN_PYTHON) tests/bench_drivers.py $(if $(WRITE),--write $(abspath $(WRITE)))

wheel: ui docs ## build the Python package and the wheel with the program into python/dist; takes TARGET like `make package`
	@$(STEP) "release build" scripts/package/build.sh
	@rm -f python/dist/labkeeper*.whl
	@$(STEP) "wheel of the program" scripts/package/wheel.sh target/manual python/dist
	@$(STEP) "wheel" python3 -m pip wheel --no-deps --wheel-dir python/dist ./python

wheel-test: wheel python-package ## install both wheels in an empty virtual environment, and get a value from the demo
	@$(STEP) "wheels" env LABKEEPER_WHEELS=python/dist $(IN_PYTHON) -m pytest -s tests/test_node_wheel.py

browser-setup:
	@$(STEP) "browser" tests/browser/setup.sh

look-alike: ui browser-setup
	@$(STEP) "screenshot comparison" npm --prefix tests/browser run look-alike

browser: build python-package browser-setup $(if $(ONLY),,look-alike) ## test every page's appearance and all operator workflows in a browser, while nodes are killed and frozen
	@$(STEP) "browser tests" $(SUITE) browser

# The Rust modules and browser specs that have a bound on wall time.
TIMED_MODULES = $(shell grep -rl 'timing::' raft/tests tests/tests/system | sed -E 's,(/mod)?\.rs$$,,; s,.*/,,')
TIMED_SPECS = $(notdir $(basename $(basename $(shell grep -l timeBound tests/browser/*.spec.ts))))
timing: setup build ## check the tests' bounds on wall time, one test at a time, on an idle machine: make timing [LABKEEPER_BIN=PATH]
	$(if $(LABKEEPER_BIN),,@$(STEP) "release build" $(RELEASE))
	@$(STEP) "bounds on wall time" env LABKEEPER_TIMED=1 LABKEEPER_BIN=$(abspath $(or $(LABKEEPER_BIN),$(OPTIMISED))) $(SUITE) default --test-threads 1 \
		$(foreach module,$(TIMED_MODULES),-E 'kind(test) & test($(module)::)') $(foreach spec,$(TIMED_SPECS),-E 'test(=$(spec))')
	@$(STEP) "pulled field cables" env LABKEEPER_FULL=1 LABKEEPER_TIMED=1 LABKEEPER_BIN=$(abspath $(or $(LABKEEPER_BIN),$(OPTIMISED))) $(CONFORMANCE) -k pulled_cable

MINUTES ?= 10
budgets: build browser-setup ## check the web UI's resource and latency budgets with 10,000 tags: make budgets MINUTES=60 WRITE=benches/results.md
	@$(STEP) "release build" $(RELEASE)
	@$(STEP) "web UI budgets" env LABKEEPER_BIN=$(OPTIMISED) LABKEEPER_MINUTES=$(MINUTES) $(if $(WRITE),LABKEEPER_WRITE=$(abspath $(WRITE))) $(TEST) --test browser -- --ignored --nocapture

fix: ui $(TEST_MAINS) ## format Rust, Python and the web UI, apply clippy's suggestions, regenerate docs/reference and pin new messages and keywords
	cargo fmt --all
	@rustfmt --edition 2024 $(TEST_MODULES)
	npm --prefix ui run fix
	scripts/setup-package.sh && $(IN_PYTHON) -m ruff format
	cargo clippy --workspace --all-targets --fix --allow-dirty --allow-staged
	UPDATE=1 $(TEST) --tests -- reference_tests::
	scripts/setup-interop.sh && UPDATE=1 $(CONFORMANCE) -k manual_shows_the_table
	UPDATE=1 $(TEST) --test rules

deny: ## check the licences and sources of crates, and banned crates
	@cargo deny --version >/dev/null 2>&1 || $(STEP) "install cargo-deny" cargo install cargo-deny --locked
	@$(STEP) "deny" cargo deny check bans licenses sources

advisories: ## check for known vulnerabilities (downloads the advisory database from the internet)
	@cargo deny --version >/dev/null 2>&1 || $(STEP) "install cargo-deny" cargo install cargo-deny --locked
	@$(STEP) "advisories" cargo deny check advisories

SEEDS ?= 1..2000
sim: build ## run the consensus and ownership simulations with any seeds: make sim SEEDS=1..5000
	@$(STEP) "simulation, seeds $(SEEDS)" env LABKEEPER_SIM_SEEDS=$(SEEDS) LABKEEPER_SEEDS=$(SEEDS) $(TEST) --test sim --test it -- guarantees_hold_under_random_faults no_seed_breaks_an_invariant --nocapture

history-sim: nights ## simulate the history under hours of faults: make history-sim SEEDS=1..500, or SEEDS=1..2 RATE=20000

nights: ## same as history-sim
	@$(STEP) "history simulation, seeds $(SEEDS)" env LABKEEPER_SEEDS=$(SEEDS) $(if $(filter command line,$(origin RATE)),LABKEEPER_RATE=$(RATE)) cargo test --release -p labkeeper-recorder --lib -- simulation --nocapture

ROUNDS ?= 100
soak: build ## repeat the failover tests for hours: make soak ROUNDS=1000
	@$(STEP) "soak, $(ROUNDS) rounds" env $(NEW_SEED) LABKEEPER_ROUNDS=$(ROUNDS) $(TEST) --test system -- failover:: acked_writes:: --nocapture --test-threads=1

# Samples per second of the whole lab. The optimised binary must sustain this rate through all faults, sharing two cores with the tests.
RATE ?= 20000
chaos: build ## run random fault scenarios at 20,000 samples a second, then with every driver: make chaos ROUNDS=200 WRITE=benches/results.md
	@$(STEP) "release build" $(RELEASE)
	@$(STEP) "chaos, $(ROUNDS) scenarios" env $(NEW_SEED) LABKEEPER_BIN=$(OPTIMISED) LABKEEPER_RATE=$(RATE) LABKEEPER_ROUNDS=$(ROUNDS) $(if $(WRITE),LABKEEPER_WRITE=$(abspath $(WRITE))) $(TEST) --test system -- chaos::random_faults --nocapture
	@$(MAKE) chaos-drivers LABKEEPER_BIN=$(OPTIMISED)

chaos-drivers: ui python-package ## run random scenarios with every driver, pulled cables and edits: make chaos-drivers ROUNDS=50 [LABKEEPER_BIN=PATH]
	@$(STEP) "peers" scripts/setup-interop.sh
	$(if $(LABKEEPER_BIN),,@$(STEP) "release build" $(RELEASE))
	@$(STEP) "chaos with every driver, $(ROUNDS) scenarios" env $(NEW_SEED) LABKEEPER_TIMED=1 LABKEEPER_ROUNDS=$(ROUNDS) \
		LABKEEPER_BIN=$(abspath $(or $(LABKEEPER_BIN),$(OPTIMISED))) $(CONFORMANCE) --capture=no -k test_chaos

chaos-liveness: build ## check liveness in random scenarios with long faults: make chaos-liveness ROUNDS=50
	@$(STEP) "liveness, $(ROUNDS) scenarios" env $(NEW_SEED) LABKEEPER_ROUNDS=$(ROUNDS) $(TEST) --test system -- chaos::under_long_faults --nocapture

# One simulated clock device per segment, because five nodes, a browser and all clients share two cores.
endurance: RATE = 1800
endurance: MINUTES = 60
endurance: setup build ## run clients and every driver under faults, on three nodes and on five (needs root): make endurance MINUTES=60 WRITE=benches/results.md
	@$(STEP) "release build" $(RELEASE)
	@$(STEP) "endurance, $(MINUTES) minutes" env $(NEW_SEED) LABKEEPER_BIN=$(OPTIMISED) LABKEEPER_RATE=$(RATE) LABKEEPER_MINUTES=$(MINUTES) $(if $(WRITE),LABKEEPER_WRITE=$(abspath $(WRITE))) $(TEST) --test system -- --ignored endurance:: --nocapture

BENCH = env LABKEEPER_BIN=$(OPTIMISED) $(OPTIMISED)-bench
.PHONY: bench-build cost-bench false-takeovers
# These are two builds, because a single one would add the features of the benchmarks' dependencies to the node.
bench-build: ui
	@$(STEP) "release build" $(RELEASE)
	@$(STEP) "build the benchmarks" $(BUILD_BENCHMARKS)

false-takeovers: MINUTES = 60
false-takeovers: bench-build ## count false takeovers and elections with the fast timing preset: make false-takeovers MINUTES=60 WRITE=benches/results.md
	@$(STEP) "false takeovers, $(MINUTES) minutes" $(BENCH) false-takeovers --minutes $(MINUTES) $(if $(WRITE),--write $(WRITE))

# The arguments of each part of cost-bench. The sizing table has its own page.
COST_costs = $(if $(WRITE),--write $(WRITE))
COST_setpoints = --rounds 3 --seconds 1.5 $(COST_costs)
COST_growth = $(COST_costs)
COST_sizing = $(if $(WRITE),--write docs/guides/sizing.md)
cost-bench: ui ## measure commits, memory and scaling in a short run: make cost-bench [ONLY='costs setpoints growth sizing'] [LABKEEPER_BIN=PATH] [WRITE=benches/results.md]
	$(if $(LABKEEPER_BIN),,@$(STEP) "release build" $(RELEASE))
	@$(STEP) "build the benchmarks" $(BUILD_BENCHMARKS)
	@$(STEP) "etcd" scripts/setup-server.sh etcd etcd-server ss iproute2
	@set -e; $(foreach part,$(or $(ONLY),costs setpoints growth sizing),$(STEP) "$(part)" env LABKEEPER_BIN=$(abspath $(or $(LABKEEPER_BIN),$(OPTIMISED))) $(OPTIMISED)-bench $(part) $(COST_$(part));)

# Compares commits, reads, failover and size with etcd, writes with EPICS, fan-out with NATS, polling with libmodbus and pymodbus, and
# supervision with Erlang. Compares a day of history with VictoriaMetrics, InfluxDB and DuckDB, and a week with DuckDB. Also measures an
# alarm burst, and the cost of authentication and of recording. The chaos run at the end measures takeovers under load.
bench: PROFILE = dist
bench: bench-build ## run all benchmarks and rewrite the results in benches/results.md
	@$(STEP) "etcd" scripts/setup-server.sh etcd etcd-server
	@$(STEP) "VictoriaMetrics" scripts/setup-server.sh victoria-metrics victoria-metrics
	@$(STEP) "libmodbus" scripts/setup-libmodbus.sh
	@$(STEP) "InfluxDB" scripts/setup-server.sh influxd influxdb
	@$(STEP) "Erlang" scripts/setup-erlang.sh
	@$(STEP) "EPICS" scripts/setup-epics.sh
	@$(STEP) "NATS" scripts/setup-server.sh nats-server nats-server
	@$(STEP) "DuckDB" scripts/setup-python.sh
	@$(STEP) "size" $(BENCH) size --write benches/results.md
	@$(STEP) "setpoints" $(BENCH) setpoints --write benches/results.md
	@$(STEP) "failover" $(BENCH) failover --write benches/results.md
	@$(STEP) "authentication" $(BENCH) closed --write benches/results.md
	@$(STEP) "writes" $(BENCH) writes --write benches/results.md
	@$(STEP) "alarms" $(BENCH) alarms --write benches/results.md
	@$(STEP) "backup" $(BENCH) backup --write benches/results.md
	@$(STEP) "history" $(OPTIMISED)-bench history --write benches/results.md
	@$(STEP) "recording" $(BENCH) recording --write benches/results.md
	@$(STEP) "polling" $(BENCH) polling --write benches/results.md
	@$(MAKE) cost-bench ONLY='costs growth sizing' WRITE=benches/results.md LABKEEPER_BIN=$(OPTIMISED)
	@$(STEP) "supervision" $(OPTIMISED)-bench supervision --write benches/results.md
	@$(STEP) "one day of history" $(BENCH) day --write benches/results.md
	@$(MAKE) python-bench WRITE=benches/results.md
	@$(MAKE) measure-bench WRITE=benches/results.md LABKEEPER_BIN=$(OPTIMISED)
	@$(STEP) "fan-out" $(BENCH) fanout --write benches/results.md
	@$(MAKE) chaos WRITE=benches/results.md
