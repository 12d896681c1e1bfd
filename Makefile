# `make help` lists the targets. CI runs `make test`, so a local run checks the same things.
# Every step prints its name, its command and its duration.

SHELL := /bin/bash
.DEFAULT_GOAL := help
MAKEFLAGS += --no-print-directory

STEP := scripts/step.sh
# All test steps use the same compiler, packages and features, so that nothing is compiled twice. The compiler is clippy's driver, so
# building the tests also produces the warnings for `make lint`. Releases are compiled by plain rustc.
# Unoptimised code has large stack frames: the property tests need a little more than a thread's default 2 MiB.
TEST := env RUST_MIN_STACK=4194304 RUSTC_WORKSPACE_WRAPPER=$(CURDIR)/scripts/compiler.sh cargo test --no-fail-fast --workspace --features labkeeper/require-ui
# Runs CPU-bound tests at idle priority, so that they do not delay timing-sensitive tests.
IDLE := --config 'target."cfg(unix)".runner = ["chrt", "--idle", "0"]'
# The simulation makes thousands of small, short-lived allocations. A larger cache than glibc's 7 chunks per size saves a fifth of its time.
ALLOCATE := GLIBC_TUNABLES=glibc.malloc.tcache_count=2000
# Returns the names of the integration tests in the given directories.
tests_of = $(foreach dir,$(1),$(basename $(notdir $(wildcard $(dir)/tests/*.rs))) $(notdir $(patsubst %/main.rs,%,$(wildcard $(dir)/tests/*/main.rs))))
UI_SOURCES := $(shell find ui proto/labkeeper proto/rights.json -type f -not -path '*/node_modules/*' -not -path 'ui/dist/*' -not -path 'ui/src/gen/*' -not -name '*.rs')
# The targets that measure the node build it with one command, so that none of them replaces the binary of another.
RELEASE := cargo build --release --features require-ui -p labkeeper
RULES := architecture tidy
RAFT := $(call tests_of,raft)
UNIT := $(sort $(call tests_of,proto/model proto proto/expression raft/alarm raft/keys raft/machine drivers drivers/epics drivers/supervision ui node node/config node/ownership node/detect))
SIMULATION := $(call tests_of,tests/sim)
SYSTEM := $(filter-out $(RULES) browser,$(call tests_of,tests))
# A test runs up to five processes and waits for half of its time. Three tests at a time keep two cores busy without starving heartbeats.
SYSTEM_THREADS := 3
# This test applies a configuration near the limit that the lease allows. That limit holds only on a machine that is not overloaded.
SYSTEM_ALONE := expensive::many_expensive_requests_at_once

.PHONY: help demo clean-demo package package-test package-again ui ui-shots pictures test prepare setup-system setup lint build rules unit raft simulation system python python-airflow python-qcodes python-queues python-faults python-programs python-bench wheel wheel-test browser budgets fix deny advisories sim history-sim nights soak chaos chaos-liveness endurance bench

help: ## list the targets
	@grep -hE '^[a-z-]+:.*## ' $(MAKEFILE_LIST) | sed -E 's/^([a-z-]+):.*## (.*)/  make \1\t\2/' | expand -t 23

demo: ui ## run a simulated lab and three nodes on this machine; DEMO="--nodes 5 --fresh" passes options
	@$(STEP) "build the node" cargo build --profile demo --features require-ui -p labkeeper
	exec target/demo/labkeeper demo $(DEMO)

clean-demo: ## remove the demo's data
	rm -rf .demo

package: ui ## build the .deb, tarball and container image into target/package
	@$(STEP) "release build" scripts/package/build.sh
	@$(STEP) "build the packages" scripts/package/all.sh target/package-build/release/labkeeper target/package

package-test: ## test the packages: the .deb on a clean Debian 12, the image with deploy/compose, the tarball and the alert rules (needs root)
	@$(STEP) "system packages" scripts/setup-server.sh ip iproute2 lintian lintian debootstrap debootstrap systemd-nspawn systemd-container umoci umoci promtool prometheus ansible-playbook ansible-core
	@$(STEP) "lintian" lintian --allow-root --fail-on error,warning target/package/*.deb
	@$(STEP) ".deb" tests/deploy/deb.sh target/package/*.deb
	@$(STEP) "image" unshare --net --pid --fork --mount-proc /usr/bin/python3 tests/deploy/image.py target/package/*.oci.tar
	@mkdir -p target/unpacked && tar -C target/unpacked --strip-components=1 -xf target/package/*.tar.gz
	@$(STEP) "tarball" tests/deploy/demo.sh target/unpacked/bin
	@$(STEP) "alerts" promtool test rules tests/deploy/alerts_test.yml
	@$(STEP) "Ansible" ansible-playbook --syntax-check deploy/ansible/site.yml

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

pictures: ui ## retake the README's pictures from the demo, into docs/images
	@$(STEP) "build the node" cargo build --profile demo --features require-ui -p labkeeper
	@$(STEP) "browser" tests/browser/setup.sh
	@$(STEP) "pictures" node tests/browser/pictures.mjs target/demo/labkeeper

# The storage tests of `raft` saturate the disk, so nodes that ran beside them would lose their leases.
test: ## run all checks of CI, then list the failures and skipped tests
	@scripts/steps.sh setup-system +simulation prepare lint rules unit raft system python interop-quick browser

# The installations mostly wait for downloads, so they run during the build.
prepare:
	@$(MAKE) setup & $(MAKE) build; built=$$?; wait $$! && exit $$built

setup-system:
	@$(STEP) "system packages" scripts/setup-system.sh

setup: setup-system ## install the missing test dependencies (Debian; apt needs root)
	@$(STEP) "Python packages" scripts/setup-python.sh
	@$(STEP) "Python: install the package" scripts/setup-package.sh
	@$(STEP) "EPICS, OPC UA and SECoP peers" scripts/setup-interop.sh
	@$(STEP) "browser" tests/browser/setup.sh

lint: build ## check formatting, clippy and the web UI; changes no files
	@$(STEP) "format" cargo fmt --all --check
	@$(STEP) "clippy" scripts/no-warnings.sh $(TEST) --no-run
	@$(STEP) "UI: packages" scripts/setup-ui.sh
	@$(STEP) "UI: check" npm --prefix ui run check:built

build: ui ## compile the node and all tests, once for all test targets
	@$(STEP) "compile" $(TEST) --no-run

rules: build ## check the repository rules: dependencies, text conventions, links, generated pages, stored texts
	@$(STEP) "rules" $(TEST) $(addprefix --test ,$(RULES))

# Without the exclusion, `--lib` would recompile the generated code of `proto`, which has no unit tests.
unit: build ## run the tests of the individual crates
	@$(STEP) "unit tests" $(TEST) --exclude labkeeper-proto --lib --bins
	@$(STEP) "integration tests" $(TEST) $(addprefix --test ,$(UNIT))
	@$(STEP) "doc tests" $(TEST) --doc

raft: build ## test consensus: storage suite, kill -9, power cut, growth, simulation
	@$(STEP) "raft tests" $(TEST) $(addprefix --test ,$(RAFT)) -- --nocapture

# Does not depend on `build`. Its own tests compile in a minute, and then run on the CPU time that the rest of the build leaves idle.
simulation: ## simulate ownership with thousands of seeds, and with each rule disabled in turn
	@$(STEP) "ownership simulation" env $(ALLOCATE) $(TEST) $(IDLE) $(addprefix --test ,$(SIMULATION)) -- --nocapture

system: build ## run the system tests: real nodes, simulated devices, killed processes
	@$(STEP) "system tests" $(TEST) $(addprefix --test ,$(SYSTEM)) -- --test-threads=$(SYSTEM_THREADS) --skip $(SYSTEM_ALONE)
	@$(STEP) "system test that runs alone" $(TEST) --test system -- $(SYSTEM_ALONE)

IN_PYTHON := env -C python .venv/bin/python
python: build ## check the Python package: ruff, mypy, pytest against real nodes, the wheel, both Qt bindings, the examples in the docs
	@$(STEP) "Python: install the package" scripts/setup-package.sh
	@$(STEP) "Python: format" $(IN_PYTHON) -m ruff format --check
	@$(STEP) "Python: ruff" $(IN_PYTHON) -m ruff check
	@$(STEP) "Python: mypy" $(IN_PYTHON) -m mypy
	@$(STEP) "Python: ruff on the packaging scripts" $(IN_PYTHON) -m ruff check --config pyproject.toml ../scripts ../tests/deploy ../tests/interop ../benches/measure ../benches/interop
	@$(STEP) "Python: mypy on the packaging scripts" $(IN_PYTHON) -m mypy ../scripts/package/sbom.py ../scripts/package/node_wheel.py
	@$(STEP) "Python: tests, with PySide6" env QT_API=pyside6 $(IN_PYTHON) -m pytest
	@$(STEP) "Python: widgets with PyQt6" env QT_API=pyqt6 $(IN_PYTHON) -m pytest tests/test_qt.py

.PHONY: interop-quick interop interop-bench fuzz
INTEROP := scripts/interop.sh -m pytest -c tests/interop/pytest.ini
interop-quick: build ## test the main cases of EPICS, OPC UA and SECoP against third-party peers
	@$(STEP) "Python: install the package" scripts/setup-package.sh
	@$(STEP) "peers" scripts/setup-interop.sh
	@$(STEP) "EPICS, OPC UA and SECoP" $(INTEROP) -m quick tests/interop

interop: build ## test all cases of EPICS, OPC UA, SECoP and TANGO against all third-party peers (needs micromamba)
	@$(STEP) "Python: install the package" scripts/setup-package.sh
	@$(STEP) "peers" scripts/setup-interop.sh full
	@$(STEP) "EPICS, OPC UA, SECoP and TANGO" $(INTEROP) tests/interop

interop-bench: ui ## compare the EPICS servers and the drivers with their peers: make interop-bench WRITE=docs/reference/benchmarks.md [LABKEEPER_BIN=PATH]
	@$(STEP) "Python: install the package" scripts/setup-package.sh
	@$(STEP) "peers" scripts/setup-interop.sh full
	$(if $(LABKEEPER_BIN),,@$(STEP) "release build" $(RELEASE))
	@$(STEP) "benchmarks" env LABKEEPER_BIN=$(abspath $(or $(LABKEEPER_BIN),target/release/labkeeper)) scripts/interop.sh benches/interop/run.py $(if $(WRITE),--write $(abspath $(WRITE)))

fuzz: ## fuzz the codecs of EPICS and SECoP with libFuzzer: make fuzz MINUTES=10 (needs g++)
	@$(STEP) "fuzz" scripts/fuzz.sh $(MINUTES)

python-airflow: build ## test the Airflow example, in its own virtual environment
	@$(STEP) "Python: install the package" scripts/setup-package.sh
	@$(STEP) "Airflow" scripts/setup-python.sh target/airflow python/tests/requirements-airflow.txt
	@$(STEP) "Airflow DAG" $(IN_PYTHON) -m pytest tests/airflow_example.py

python-qcodes: ## test `driver wrap` with classes of QCoDeS, in its own virtual environment
	@$(STEP) "Python: install the package" scripts/setup-package.sh
	@$(STEP) "QCoDeS" scripts/setup-python.sh target/qcodes python/tests/requirements-qcodes.txt
	@$(STEP) "driver wrap" env -C python PYTHONPATH=$(CURDIR)/python/src ../target/qcodes/bin/python -m pytest tests/qcodes_example.py

python-queues: build ## test the Redis, RabbitMQ, Kafka, Ray and Dash examples, in their own virtual environment
	@$(STEP) "Redis and RabbitMQ" scripts/setup-server.sh redis-server redis-server rabbitmq-server rabbitmq-server
	@$(STEP) "Python: install the package" scripts/setup-package.sh
	@$(STEP) "Tansu, a Kafka-compatible broker" cargo install tansu@0.6.0 --debug --locked --features dynostore --root target/tansu
	@$(STEP) "clients" scripts/setup-python.sh target/queues python/tests/requirements-queues.txt
	@$(STEP) "examples" env -C python PYTHONPATH=$(CURDIR)/python/src ../target/queues/bin/python -m pytest tests/queue_examples.py

python-programs: build ## kill and freeze the node of a running program at each of its steps
	@$(STEP) "Python: install the package" scripts/setup-package.sh
	@$(STEP) "anneal" $(IN_PYTHON) -m pytest -s tests/anneal_faults.py

python-faults python-bench: export LABKEEPER_BIN := $(CURDIR)/target/release/labkeeper
python-faults: ui ## test the Python client while nodes are killed, frozen and partitioned: make python-faults MINUTES=10 WRITE=docs/reference/benchmarks.md
	@$(STEP) "Python: install the package" scripts/setup-package.sh
	@$(STEP) "release build" $(RELEASE)
	@$(STEP) "faults" $(IN_PYTHON) tests/bench_client.py --faults $(MINUTES) $(if $(WRITE),--write $(abspath $(WRITE)))

.PHONY: measure-bench
measure-bench: ui ## compare set-and-measure from Python with p4p and a softIOC: make measure-bench WRITE=docs/reference/benchmarks.md [LABKEEPER_BIN=PATH]
	@$(STEP) "Python: install the package" scripts/setup-package.sh
	@$(STEP) "EPICS" scripts/setup-epics.sh
	$(if $(LABKEEPER_BIN),,@$(STEP) "release build" $(RELEASE))
	@$(STEP) "set and measure" env LABKEEPER_BIN=$(abspath $(or $(LABKEEPER_BIN),target/release/labkeeper)) PYTHONPATH=tests $(IN_PYTHON) ../benches/measure/run.py $(if $(WRITE),--write $(abspath $(WRITE)))

.PHONY: computed-bench
computed-bench: ui ## measure the processor time of 1,000 computed tags at 1 Hz, and fail above 2 % of a core: make computed-bench [LABKEEPER_BIN=PATH]
	@$(STEP) "Python: install the package" scripts/setup-package.sh
	$(if $(LABKEEPER_BIN),,@$(STEP) "release build" $(RELEASE))
	@$(STEP) "computed tags" env LABKEEPER_BIN=$(abspath $(or $(LABKEEPER_BIN),target/release/labkeeper)) $(IN_PYTHON) tests/bench_computed.py

python-bench: ui ## benchmark the Python client against grpcio, and driver faults: make python-bench WRITE=docs/reference/benchmarks.md
	@$(STEP) "Python: install the package" scripts/setup-package.sh
	@$(STEP) "release build" $(RELEASE)
	@$(STEP) "client" $(IN_PYTHON) tests/bench_client.py $(if $(WRITE),--write $(abspath $(WRITE)))
	@$(STEP) "drivers" $(IN_PYTHON) tests/bench_drivers.py $(if $(WRITE),--write $(abspath $(WRITE)))

wheel: ui ## build the Python package and the wheel with the program into python/dist
	@$(STEP) "release build" $(RELEASE)
	@rm -f python/dist/labkeeper*.whl
	@python3 scripts/package/sbom.py $$(target/release/labkeeper --version | cut -d' ' -f2) >target/labkeeper.cdx.json
	@$(STEP) "wheel of the program" python3 scripts/package/node_wheel.py target/release/labkeeper target/labkeeper.cdx.json python/dist
	@$(STEP) "wheel" python3 -m pip wheel --no-deps --wheel-dir python/dist ./python

wheel-test: wheel ## install both wheels in an empty virtual environment, and get a value from the demo
	@$(STEP) "Python: install the package" scripts/setup-package.sh
	@$(STEP) "wheels" env LABKEEPER_WHEELS=python/dist $(IN_PYTHON) -m pytest -s tests/test_node_wheel.py

browser: build ## test every page's appearance and all operator workflows in a browser, while nodes are killed and frozen
	@$(STEP) "screenshot comparison" npm --prefix tests/browser run look-alike
	@$(STEP) "browser tests" $(TEST) --test browser -- --nocapture --test-threads=1

MINUTES ?= 10
budgets: build ## check the web UI's resource and latency budgets with 10,000 tags: make budgets MINUTES=60 WRITE=docs/reference/benchmarks.md
	@$(STEP) "release build" $(RELEASE)
	@$(STEP) "web UI budgets" env LABKEEPER_BIN=$(CURDIR)/target/release/labkeeper LABKEEPER_MINUTES=$(MINUTES) $(if $(WRITE),LABKEEPER_WRITE=$(abspath $(WRITE))) $(TEST) --test browser -- --ignored --nocapture

fix: ## format Rust, Python and the web UI, apply clippy's suggestions, regenerate docs/reference and pin new stored texts
	cargo fmt --all
	npm --prefix ui run fix
	scripts/setup-package.sh && $(IN_PYTHON) -m ruff format
	cargo clippy --workspace --all-targets --fix --allow-dirty --allow-staged
	UPDATE=1 $(TEST) --exclude labkeeper-proto --lib --bins -- reference_tests::
	UPDATE=1 $(TEST) --test tidy

deny: ## check the licences and sources of crates, and banned crates
	@cargo deny --version >/dev/null 2>&1 || $(STEP) "install cargo-deny" cargo install cargo-deny --locked
	@$(STEP) "deny" cargo deny check bans licenses sources

advisories: ## check for known vulnerabilities (downloads the advisory database from the internet)
	@cargo deny --version >/dev/null 2>&1 || $(STEP) "install cargo-deny" cargo install cargo-deny --locked
	@$(STEP) "advisories" cargo deny check advisories

SEEDS ?= 1..2000
sim: build ## run the consensus and ownership simulations with any seeds: make sim SEEDS=1..5000
	@$(STEP) "simulation, seeds $(SEEDS)" env LABKEEPER_SIM_SEEDS=$(SEEDS) LABKEEPER_SEEDS=$(SEEDS) $(TEST) --test sim --test seeds -- --nocapture

history-sim: nights ## simulate the history under hours of faults: make history-sim SEEDS=1..500, or SEEDS=1..2 RATE=20000

nights: ## same as history-sim
	@$(STEP) "history simulation, seeds $(SEEDS)" env LABKEEPER_SEEDS=$(SEEDS) $(if $(filter command line,$(origin RATE)),LABKEEPER_RATE=$(RATE)) cargo test --release -p labkeeper-recorder --lib -- simulation --nocapture

ROUNDS ?= 100
soak: build ## repeat the failover tests for hours: make soak ROUNDS=1000
	@$(STEP) "soak, $(ROUNDS) rounds" env LABKEEPER_ROUNDS=$(ROUNDS) $(TEST) --test system -- failover:: acked_writes:: --nocapture --test-threads=1

# Samples per second of the whole lab. The optimised binary must sustain this rate through all faults, sharing two cores with the tests.
RATE ?= 20000
chaos: build ## run random fault scenarios at 20,000 samples a second: make chaos ROUNDS=200 WRITE=docs/reference/benchmarks.md
	@$(STEP) "release build" $(RELEASE)
	@$(STEP) "chaos, $(ROUNDS) scenarios" env LABKEEPER_BIN=$(CURDIR)/target/release/labkeeper LABKEEPER_RATE=$(RATE) LABKEEPER_ROUNDS=$(ROUNDS) $(if $(WRITE),LABKEEPER_WRITE=$(abspath $(WRITE))) $(TEST) --test system -- chaos::random_faults --nocapture

chaos-liveness: build ## check liveness in random scenarios with long faults: make chaos-liveness ROUNDS=50
	@$(STEP) "liveness, $(ROUNDS) scenarios" env LABKEEPER_SEED=$${LABKEEPER_SEED:-$$RANDOM} LABKEEPER_ROUNDS=$(ROUNDS) $(TEST) --test system -- chaos::under_long_faults --nocapture

# One simulated clock device per segment, because five nodes, a browser and all clients share two cores.
endurance: RATE = 1800
endurance: MINUTES = 60
endurance: setup build ## run every driver, client and fault, on three nodes and on five (needs root): make endurance MINUTES=60 WRITE=docs/reference/benchmarks.md
	@$(STEP) "release build" $(RELEASE)
	@$(STEP) "endurance, $(MINUTES) minutes" env LABKEEPER_BIN=$(CURDIR)/target/release/labkeeper LABKEEPER_RATE=$(RATE) LABKEEPER_MINUTES=$(MINUTES) $(if $(WRITE),LABKEEPER_WRITE=$(abspath $(WRITE))) $(TEST) --test system -- --ignored endurance:: --nocapture

BENCH := env LABKEEPER_BIN=$(CURDIR)/target/release/labkeeper target/release/labkeeper-bench
.PHONY: bench-build false-takeovers
# These are two builds, because a single one would add the features of the benchmarks' dependencies to the node.
bench-build: ui
	@$(STEP) "release build" $(RELEASE)
	@$(STEP) "build the benchmarks" cargo build --release -p labkeeper-benches

false-takeovers: MINUTES = 60
false-takeovers: bench-build ## count false takeovers and elections with the fast timing preset: make false-takeovers MINUTES=60 WRITE=docs/reference/benchmarks.md
	@$(STEP) "false takeovers, $(MINUTES) minutes" $(BENCH) false-takeovers --minutes $(MINUTES) $(if $(WRITE),--write $(WRITE))

# Compares commits, reads, failover and size with etcd, writes with EPICS, fan-out with NATS, polling with libmodbus and pymodbus, and
# supervision with Erlang. Compares a day of history with VictoriaMetrics, InfluxDB and DuckDB, and a week with DuckDB. Also measures an
# alarm burst, and the cost of authentication and of recording. The chaos run at the end measures takeovers under load.
bench: bench-build ## run all benchmarks and rewrite the results in docs/reference/benchmarks.md
	@$(STEP) "etcd" scripts/setup-server.sh etcd etcd-server
	@$(STEP) "VictoriaMetrics" scripts/setup-server.sh victoria-metrics victoria-metrics
	@$(STEP) "libmodbus" scripts/setup-libmodbus.sh
	@$(STEP) "InfluxDB" scripts/setup-server.sh influxd influxdb
	@$(STEP) "Erlang" scripts/setup-erlang.sh
	@$(STEP) "EPICS" scripts/setup-epics.sh
	@$(STEP) "NATS" scripts/setup-server.sh nats-server nats-server
	@$(STEP) "DuckDB" scripts/setup-python.sh
	@$(STEP) "size" $(BENCH) size --write docs/reference/benchmarks.md
	@$(STEP) "setpoints" $(BENCH) setpoints --write docs/reference/benchmarks.md
	@$(STEP) "failover" $(BENCH) failover --write docs/reference/benchmarks.md
	@$(STEP) "authentication" $(BENCH) closed --write docs/reference/benchmarks.md
	@$(STEP) "writes" $(BENCH) writes --write docs/reference/benchmarks.md
	@$(STEP) "alarms" $(BENCH) alarms --write docs/reference/benchmarks.md
	@$(STEP) "backup" $(BENCH) backup --write docs/reference/benchmarks.md
	@$(STEP) "history" target/release/labkeeper-bench history --write docs/reference/benchmarks.md
	@$(STEP) "recording" $(BENCH) recording --write docs/reference/benchmarks.md
	@$(STEP) "polling" $(BENCH) polling --write docs/reference/benchmarks.md
	@$(STEP) "growth" $(BENCH) growth --write docs/reference/benchmarks.md
	@$(STEP) "supervision" target/release/labkeeper-bench supervision --write docs/reference/benchmarks.md
	@$(STEP) "one day of history" $(BENCH) day --write docs/reference/benchmarks.md
	@$(MAKE) python-bench WRITE=docs/reference/benchmarks.md
	@$(MAKE) measure-bench WRITE=docs/reference/benchmarks.md LABKEEPER_BIN=target/release/labkeeper
	@$(STEP) "fan-out" $(BENCH) fanout --write docs/reference/benchmarks.md
	@$(MAKE) chaos WRITE=docs/reference/benchmarks.md
