##@ Benchmarks

BUILD_BENCHMARKS = $(if $(IS_PACKAGED),scripts/package/build.sh benches,cargo build --profile $(PROFILE) -p labkeeper-benches)
BENCH = env LABKEEPER_BIN=$(MEASURED) $(MEASURED)-bench
# These are two builds, because a single one would add the features of the benchmarks' dependencies
# to the node.
bench-build: ui
	@$(STEP) "release build" $(RELEASE)
	@$(STEP) "build the benchmarks" $(BUILD_BENCHMARKS)

# Compares commits, reads, failover and size with etcd, writes with EPICS, fan-out with NATS,
# polling with libmodbus and pymodbus, and supervision with Erlang. Compares a day of history with
# VictoriaMetrics, InfluxDB and DuckDB, and a week with DuckDB. Also measures an alarm burst, and
# the cost of authentication and of recording. The chaos run at the end measures takeovers under
# load.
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
	@$(STEP) "interlock" $(BENCH) interlock --write benches/results.md
	@$(STEP) "alarms" $(BENCH) alarms --write benches/results.md
	@$(STEP) "backup" $(BENCH) backup --write benches/results.md
	@$(STEP) "history" $(MEASURED)-bench history --write benches/results.md
	@$(STEP) "recording" $(BENCH) recording --write benches/results.md
	@$(STEP) "polling" $(BENCH) polling --write benches/results.md
	@$(MAKE) cost-bench ONLY='costs growth sizing' WRITE=benches/results.md LABKEEPER_BIN=$(MEASURED)
	@$(STEP) "supervision" $(MEASURED)-bench supervision --write benches/results.md
	@$(STEP) "one day of history" $(BENCH) day --write benches/results.md
	@$(MAKE) python-bench WRITE=benches/results.md
	@$(MAKE) measure-bench WRITE=benches/results.md LABKEEPER_BIN=$(MEASURED)
	@$(MAKE) age-bench WRITE=benches/results.md LABKEEPER_BIN=$(MEASURED)
	@$(STEP) "fan-out" $(BENCH) fanout --write benches/results.md
	@$(MAKE) chaos WRITE=benches/results.md

# The arguments of each part of cost-bench. The sizing table has its own page.
COST_costs = $(if $(WRITE),--write $(WRITE))
COST_setpoints = --rounds 3 --seconds 1.5 $(COST_costs)
# This part runs only if ONLY names it, because it needs EPICS.
COST_interlock = --rounds 5 $(COST_costs)
COST_growth = $(COST_costs)
COST_sizing = $(if $(WRITE),--write docs/guides/sizing.md)
cost-bench: ui ## measure commits, memory and scaling in a short run: make cost-bench [ONLY='costs setpoints growth sizing interlock'] [LABKEEPER_BIN=PATH] [WRITE=benches/results.md]
	$(if $(LABKEEPER_BIN),,@$(STEP) "release build" $(RELEASE))
	@$(STEP) "build the benchmarks" $(BUILD_BENCHMARKS)
	@$(STEP) "etcd" scripts/setup-server.sh etcd etcd-server ss iproute2
	$(if $(filter interlock,$(ONLY)),@$(STEP) "EPICS" scripts/setup-epics.sh)
	@set -e; $(foreach part,$(or $(ONLY),costs setpoints growth sizing),$(STEP) "$(part)" env LABKEEPER_BIN=$(abspath $(or $(LABKEEPER_BIN),$(MEASURED))) $(MEASURED)-bench $(part) $(COST_$(part));)

false-takeovers: MINUTES = 60
false-takeovers: bench-build ## count false takeovers and elections with the fast timing preset: make false-takeovers MINUTES=60 WRITE=benches/results.md
	@$(STEP) "false takeovers, $(MINUTES) minutes" $(BENCH) false-takeovers --minutes $(MINUTES) $(if $(WRITE),--write $(WRITE))

measure-bench: ui python-package ## compare set-and-measure from Python with p4p and a softIOC: make measure-bench WRITE=benches/results.md [LABKEEPER_BIN=PATH]
	@$(STEP) "EPICS" scripts/setup-epics.sh
	$(if $(LABKEEPER_BIN),,@$(STEP) "release build" $(RELEASE))
	@$(STEP) "set and measure" env LABKEEPER_BIN=$(abspath $(or $(LABKEEPER_BIN),$(MEASURED))) PYTHONPATH=tests $(IN_PYTHON) ../benches/measure/run.py $(if $(WRITE),--write $(abspath $(WRITE)))

age-bench: ui python-package ## compare the costs of a site with one year of records and with ten: make age-bench [WRITE=benches/results.md] [LABKEEPER_BIN=PATH]
	$(if $(LABKEEPER_BIN),,@$(STEP) "release build" $(RELEASE))
	@$(STEP) "an old site" env LABKEEPER_BIN=$(abspath $(or $(LABKEEPER_BIN),$(MEASURED))) PYTHONPATH=tests $(IN_PYTHON) ../benches/measure/age.py $(if $(WRITE),--write $(abspath $(WRITE)))

devices-bench: ui python-package ## compare the takeover, memory and processor time of 100 Python devices with 0.5.0: make devices-bench [WRITE=benches/results.md] [LABKEEPER_BIN=PATH]
	$(if $(LABKEEPER_BIN),,@$(STEP) "release build" $(RELEASE))
	@$(STEP) "Python devices" env LABKEEPER_BIN=$(abspath $(or $(LABKEEPER_BIN),$(MEASURED))) PYTHONPATH=tests $(IN_PYTHON) ../benches/measure/python_devices.py $(if $(WRITE),--write $(abspath $(WRITE)))

point-bench: ui python-package ## compare one point of a procedure with 0.5.0 and QCoDeS: make point-bench [WRITE=benches/results.md] [LABKEEPER_BIN=PATH]
	$(if $(LABKEEPER_BIN),,@$(STEP) "release build" $(RELEASE))
	@$(STEP) "QCoDeS" scripts/setup-python.sh target/qcodes python/tests/requirements-qcodes.txt
	@$(STEP) "a procedure's point" env -C python LABKEEPER_BIN=$(abspath $(or $(LABKEEPER_BIN),$(MEASURED))) PYTHONPATH="$(CURDIR)/python/src:tests" ../target/qcodes/bin/python ../benches/measure/procedure_point.py $(if $(WRITE),--write $(abspath $(WRITE)))

runs-bench: ui python-package ## record and load 100,000 rows beside QCoDeS, and list 10,000 runs: make runs-bench [LABKEEPER_BIN=PATH]
	$(if $(LABKEEPER_BIN),,@$(STEP) "release build" $(RELEASE))
	@$(STEP) "QCoDeS" scripts/setup-python.sh target/qcodes python/tests/requirements-qcodes.txt
	@$(STEP) "rows of runs" env -C python LABKEEPER_BIN=$(abspath $(or $(LABKEEPER_BIN),$(MEASURED))) PYTHONPATH="$(CURDIR)/python/src" ../target/qcodes/bin/python tests/bench_runs.py

blocks-bench: ui python-package ## record fifty tags at 1 kHz on three nodes, and fail on a lost sample or above one core: make blocks-bench [LABKEEPER_BIN=PATH]
	$(if $(LABKEEPER_BIN),,@$(STEP) "release build" $(RELEASE))
	@$(STEP) "blocks of samples" env LABKEEPER_BIN=$(abspath $(or $(LABKEEPER_BIN),$(MEASURED))) $(IN_PYTHON) tests/bench_blocks.py

computed-bench: ui python-package ## measure the processor time of 1,000 computed tags at 1 Hz, and fail above 2 % of a core: make computed-bench [LABKEEPER_BIN=PATH]
	$(if $(LABKEEPER_BIN),,@$(STEP) "release build" $(RELEASE))
	@$(STEP) "computed tags" env LABKEEPER_BIN=$(abspath $(or $(LABKEEPER_BIN),$(MEASURED))) $(IN_PYTHON) tests/bench_computed.py

python-bench: ui python-package ## benchmark the Python client against grpcio, and driver faults: make python-bench WRITE=benches/results.md
	@$(STEP) "release build" $(RELEASE)
	@$(STEP) "client" $(IN_PYTHON) tests/bench_client.py $(if $(WRITE),--write $(abspath $(WRITE)))
	@$(STEP) "drivers" $(IN_PYTHON) tests/bench_drivers.py $(if $(WRITE),--write $(abspath $(WRITE)))

interop-bench: ui python-package ## compare the EPICS servers and the drivers with their peers: make interop-bench WRITE=benches/results.md [LABKEEPER_BIN=PATH]
	@$(STEP) "peers" scripts/setup-interop.sh full
	$(if $(LABKEEPER_BIN),,@$(STEP) "release build" $(RELEASE))
	@$(STEP) "benchmarks" env LABKEEPER_BIN=$(abspath $(or $(LABKEEPER_BIN),$(MEASURED))) scripts/interop.sh benches/interop/run.py $(if $(WRITE),--write $(abspath $(WRITE)))

# The Rust modules and browser specs that have a bound on wall time.
TIMED_MODULES = $(shell grep -rl 'timing::' raft/tests tests/tests/system | sed -E 's,(/mod)?\.rs$$,,; s,.*/,,')
TIMED_SPECS = $(notdir $(basename $(basename $(shell grep -l timeBound tests/browser/*.spec.ts))))
timing: setup ## check the tests' bounds on wall time, one test at a time, on an idle machine: make timing [LABKEEPER_BIN=PATH]
	$(if $(LABKEEPER_BIN),,@$(STEP) "release build" $(RELEASE))
	@$(STEP) "bounds on wall time" env LABKEEPER_TIMED=1 LABKEEPER_BIN=$(abspath $(or $(LABKEEPER_BIN),$(MEASURED))) $(SUITE) default --test-threads 1 \
		--cargo-profile optimized --test cluster --test system --test browser \
		$(foreach module,$(TIMED_MODULES),-E 'kind(test) & test($(module)::)') $(foreach spec,$(TIMED_SPECS),-E 'test(=$(spec))')
	@$(STEP) "pulled field cables" env LABKEEPER_FULL=1 LABKEEPER_TIMED=1 LABKEEPER_BIN=$(abspath $(or $(LABKEEPER_BIN),$(MEASURED))) $(CONFORMANCE) -k pulled_cable

budgets: ui browser-setup ## check the web UI's resource and latency budgets with 10,000 tags: make budgets MINUTES=60 WRITE=benches/results.md
	@$(STEP) "release build" $(RELEASE)
	@$(STEP) "web UI budgets" env LABKEEPER_BIN=$(MEASURED) LABKEEPER_MINUTES=$(MINUTES) $(if $(WRITE),LABKEEPER_WRITE=$(abspath $(WRITE))) $(LONG_TEST) --test browser -- --ignored --nocapture

.PHONY: bench-build bench cost-bench false-takeovers measure-bench age-bench runs-bench blocks-bench
.PHONY: computed-bench devices-bench point-bench python-bench interop-bench timing budgets
