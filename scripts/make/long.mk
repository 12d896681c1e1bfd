# Runs tests without a time limit, on the real disk.
LONG_TEST = $(TEST) --profile $(BUILD)
# Soaks look for new faults, so they draw a seed unless one is given.
NEW_SEED := LABKEEPER_SEED=$${LABKEEPER_SEED:-$$RANDOM}
MINUTES ?= 10

##@ Tests with more third-party software

interop: build-node python-package ## test all cases of EPICS, OPC UA, SECoP and TANGO against all third-party peers (needs micromamba)
	@$(STEP) "peers" scripts/setup-interop.sh full
	@$(STEP) "EPICS, OPC UA, SECoP and TANGO" $(WITH_NODE) $(INTEROP) tests/interop

python-airflow: build-node python-package ## test the Airflow example, in its own virtual environment
	@$(STEP) "Airflow" scripts/setup-python.sh target/airflow python/tests/requirements-airflow.txt
	@$(STEP) "Airflow DAG" $(WITH_NODE) $(IN_PYTHON) -m pytest tests/airflow_example.py

python-queues: build-node ## test the Redis, RabbitMQ, Kafka, Ray and Dash examples, in their own virtual environment (needs root to install the servers)
	@$(STEP) "Redis and RabbitMQ" scripts/setup-server.sh redis-server redis-server rabbitmq-server rabbitmq-server
	@$(STEP) "Python: install the package" scripts/setup-package.sh
	@$(STEP) "Tansu, a Kafka-compatible broker" cargo install tansu@0.6.0 --debug --locked --features dynostore --root target/tansu
	@$(STEP) "clients" scripts/setup-python.sh target/queues python/tests/requirements-queues.txt
	@$(STEP) "examples" $(WITH_NODE) env -C python PYTHONPATH="$(CURDIR)/python/src" ../target/queues/bin/python -m pytest tests/queue_examples.py

python-windows: build-node python-package ## test driver hosts, login and deploy with CPython for Windows under wine (needs root and micromamba)
	@$(STEP) "wine and CPython for Windows" scripts/setup-windows.sh
	@$(STEP) "Windows" $(WITH_NODE) $(IN_MEMORY) LABKEEPER_WINDOWS="$(CURDIR)/target/windows" $(IN_PYTHON) -m pytest --timeout 600 tests/test_driver_host.py tests/windows_only.py

##@ Long runs

upgrade-test: released build-node python-package ## upgrade three nodes from each of 0.3.0 to 0.5.0 one by one, under load and during a program's run
	@$(STEP) "rolling upgrade" $(WITH_NODE) $(IN_MEMORY) $(IN_PYTHON) -m pytest -s tests/rolling_upgrade.py $(END_HANGS)

python-programs: build-node python-package ## kill and freeze the node of a running program at each of its steps
	@$(STEP) "anneal" $(WITH_NODE) $(IN_PYTHON) -m pytest -s tests/anneal_faults.py
	@$(STEP) "sweeps" $(WITH_NODE) $(IN_PYTHON) -m pytest -s tests/sweep_faults.py

python-faults python-bench: export LABKEEPER_BIN := $(MEASURED)
python-faults: ui python-package ## test the Python client while nodes are killed, frozen and partitioned: make python-faults MINUTES=10 WRITE=benches/results.md
	@$(STEP) "release build" $(RELEASE)
	@$(STEP) "faults" $(IN_PYTHON) tests/bench_client.py --faults $(MINUTES) $(if $(WRITE),--write $(abspath $(WRITE)))

SEEDS ?= 1..2000
sim: ## run the consensus and ownership simulations with any seeds: make sim SEEDS=1..5000
	@$(STEP) "simulation, seeds $(SEEDS)" env LABKEEPER_SIM_SEEDS=$(SEEDS) LABKEEPER_SEEDS=$(SEEDS) $(LONG_TEST) --test sim --test ownership -- guarantees_hold_under_random_faults no_seed_breaks_an_invariant --nocapture

history-sim: nights ## simulate the history under hours of faults: make history-sim SEEDS=1..500, or SEEDS=1..2 RATE=20000

nights: ## same as history-sim
	@$(STEP) "history simulation, seeds $(SEEDS)" env LABKEEPER_SEEDS=$(SEEDS) $(if $(filter command line,$(origin RATE)),LABKEEPER_RATE=$(RATE)) cargo test --release -p labkeeper-recorder --lib -- simulation --nocapture

# The default of SEEDS is for the simulations, and would take days here.
SCENARIO_SEEDS = $(if $(filter file,$(origin SEEDS)),--minutes $(MINUTES),--seeds $(SEEDS))
scenarios: $(if $(LABKEEPER_BIN),,build-node) python-package interop-peers ## run generated configurations and events on real nodes: make scenarios MINUTES=10 [SITES=2], SEEDS=1..5 or REPLAY=FOLDER
	@$(STEP) "scenarios" $(WITH_NODE) $(SCENARIOS) $(if $(REPLAY),--replay $(REPLAY),$(SCENARIO_SEEDS)) \
		$(if $(DEVICES),--devices $(DEVICES)) $(if $(SWEEPS),--runs $(SWEEPS)) $(if $(EQUIPMENT),--equipment $(EQUIPMENT)) $(if $(SITES),--sites $(SITES))

ROUNDS ?= 100
soak: build-node ## repeat the failover tests for hours: make soak ROUNDS=1000
	@$(STEP) "soak, $(ROUNDS) rounds" $(WITH_NODE) env $(NEW_SEED) LABKEEPER_ROUNDS=$(ROUNDS) $(LONG_TEST) --test system -- failover:: acked_writes:: --nocapture --test-threads=1

# Samples per second of the whole lab. The optimised binary must sustain this rate through all
# faults, sharing two cores with the tests.
RATE ?= 20000
chaos: ui ## run random fault scenarios at 20,000 samples a second, then with every driver: make chaos ROUNDS=200 WRITE=benches/results.md
	@$(STEP) "release build" $(RELEASE)
	@$(STEP) "chaos, $(ROUNDS) scenarios" env $(NEW_SEED) LABKEEPER_BIN=$(MEASURED) LABKEEPER_RATE=$(RATE) LABKEEPER_ROUNDS=$(ROUNDS) $(if $(WRITE),LABKEEPER_WRITE=$(abspath $(WRITE))) $(LONG_TEST) --test system -- chaos::random_faults --nocapture
	@$(MAKE) chaos-drivers LABKEEPER_BIN=$(MEASURED)

chaos-drivers: ui python-package ## run random scenarios with every driver, pulled cables and edits: make chaos-drivers ROUNDS=50 [LABKEEPER_BIN=PATH]
	@$(STEP) "peers" scripts/setup-interop.sh
	$(if $(LABKEEPER_BIN),,@$(STEP) "release build" $(RELEASE))
	@$(STEP) "chaos with every driver, $(ROUNDS) scenarios" env $(NEW_SEED) LABKEEPER_TIMED=1 LABKEEPER_ROUNDS=$(ROUNDS) \
		LABKEEPER_BIN=$(abspath $(or $(LABKEEPER_BIN),$(MEASURED))) $(CONFORMANCE) --capture=no -k test_chaos

chaos-liveness: build-node ## check liveness in random scenarios with long faults: make chaos-liveness ROUNDS=50
	@$(STEP) "liveness, $(ROUNDS) scenarios" $(WITH_NODE) env $(NEW_SEED) LABKEEPER_ROUNDS=$(ROUNDS) $(LONG_TEST) --test system -- chaos::under_long_faults --nocapture

# One simulated clock device per segment, because five nodes, a browser and all clients share two
# cores.
endurance: RATE = 1800
endurance: MINUTES = 60
endurance: setup ## run clients and every driver under faults, on three nodes and on five (needs root): make endurance MINUTES=60 WRITE=benches/results.md
	@$(STEP) "release build" $(RELEASE)
	@$(STEP) "endurance, $(MINUTES) minutes" env $(NEW_SEED) LABKEEPER_BIN=$(MEASURED) LABKEEPER_RATE=$(RATE) LABKEEPER_MINUTES=$(MINUTES) $(if $(WRITE),LABKEEPER_WRITE=$(abspath $(WRITE))) $(LONG_TEST) --test system -- --ignored endurance:: --nocapture

fuzz: ## fuzz the codecs of EPICS and SECoP with libFuzzer: make fuzz MINUTES=10 (needs g++)
	@$(STEP) "fuzz" scripts/fuzz.sh $(MINUTES)

rounding-test: ## check the rounding of 32-bit Modbus values for every number in its range
	@$(STEP) "rounding" cargo test --release -p labkeeper-drivers --lib -- --ignored widen::

.PHONY: interop python-airflow python-queues python-windows upgrade-test python-programs
.PHONY: python-faults sim history-sim nights soak chaos chaos-drivers chaos-liveness endurance fuzz
.PHONY: rounding-test scenarios
