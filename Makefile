# Everything a developer or CI runs. `make help` lists it.
PYTHON ?= python3.15
BIN := .venv/bin
PIP := $(BIN)/python -m pip
STAMP := .venv/.installed
PAGE_STAMP := build/page.installed
PAGE_CHECKED := build/page.checked
SEED ?= 1
N ?= 200
WORKLOAD ?= swarm
SECONDS_MAX ?= 600
# More workers than cores, because many tests wait for a disk, a timer or another process.
JOBS ?= $(shell cores=$$(nproc); echo $$((cores < 8 ? cores + 1 : 8)))
PYTEST := $(BIN)/python -m pytest -q
PARALLEL := -p tests.workers --workers=$(JOBS)
INTEGRATION := integration --ignore integration/kubernetes
# With this variable, each of the many processes that the tests start would compile all of its sources.
unexport PYTHONDONTWRITEBYTECODE

.DEFAULT_GOAL := help
.PHONY: help install lock run test test-long record kubernetes bounds check format lint types layers house sim mutants fuzz soak-memory bench proto proto-check \
	golden golden-log reference page page-check page-check-offline pictures smoke integration examples site release wheel image compose helm clean

help: ## show this list
	@grep -hE '^[a-z-]+:.*## ' $(MAKEFILE_LIST) | sed -E 's/:[^#]*## /\t/' | expand -t 14

install: $(STAMP) $(PAGE_STAMP) ## make .venv with Warren, its compiled parts, its page and the developers' tools

$(STAMP): requirements.lock pyproject.toml $(shell find node cluster -name '*.pyx' -o -name '*.pxi')
	@$(BIN)/python -c 'import sys; sys.exit(sys.version_info < (3, 15))' 2>/dev/null || $(PYTHON) -m venv --clear .venv || \
		{ echo "cannot make .venv with $(PYTHON): docs/operations/platforms.md says where to get Python 3.15" >&2; exit 1; }
	$(PIP) install --quiet --only-binary=:all: --require-hashes -r requirements.lock || { \
		echo "no wheel for this Python or machine: pip builds it, which needs a compiler and takes minutes" >&2; \
		$(PIP) install --require-hashes -r requirements.lock; }
	$(PIP) install --quiet --no-deps --no-build-isolation --editable .
	@touch $@

PAGE_SOURCES := page/package.json page/package-lock.json page/licences.js $(shell find page/src -type f)
PAGE_TOOLS := page/node_modules/.package-lock.json

# A node works without its page. So whoever lacks npm gets a line here, and another one from the node in place of the page.
$(PAGE_STAMP): $(PAGE_SOURCES)
	@command -v npm >/dev/null && $(MAKE) --no-print-directory page || \
		echo "The management page was not built, all else works. With npm installed, \"make page\" builds it." >&2
	@mkdir -p $(@D) && touch $@

$(PAGE_TOOLS): page/package.json page/package-lock.json
	@cd page && npm ci --ignore-scripts --no-audit --no-fund --fetch-retries=0 --loglevel=error

page: $(PAGE_TOOLS) ## build the management page, which needs npm
	@rm -rf node/management/http/page_files
	@cd page && npm run --silent build -- --log-level=warning

page-check: $(PAGE_CHECKED) ## check the types of the management page, and run its unit tests, if it has changed

$(PAGE_CHECKED): $(PAGE_TOOLS) $(shell find page -name node_modules -prune -o -type f -print)
	@cd page && npm run --silent check
	@mkdir -p $(@D) && touch $@

# Whoever has no npm, or no network to get other packages, can still check everything else.
page-check-offline: install
	@if $(MAKE) --no-print-directory --question $(PAGE_TOOLS) 2>/dev/null; then $(MAKE) --silent --no-print-directory page-check; \
	else echo "The management page was not checked, because its packages are missing or old: make page-check" >&2; fi

lock: install ## renew requirements.lock, the exact packages that all installations get, and show what changed
	@$(BIN)/python deploy/lock.py

run: install ## start a cluster of three nodes on this machine
	@$(BIN)/warren dev

test: install ## run the tests, on every core (JOBS=0: one at a time; TEST_SWEEPS=1: with all seeds)
	$(PYTEST) $(PARALLEL) -m "not long" $(ARGS)

test-long: install image ## every test, planted bug, seed and scene; takes hours, and goes on where it stopped (needs root)
	$(BIN)/python -m integration.record --trial $(ARGS)

record: install image ## all that a release needs, with its record in the manual; takes many hours, and resumes (needs root)
	$(BIN)/python -m integration.record $(ARGS)

bounds: install ## run the tests with the oldest and with the newest packages that pyproject.toml allows
	deploy/bounds.sh $(TESTS)

check: install format lint types layers house proto-check page-check-offline site ## format, lint, types, layers, house rules, page, site

format:
	$(BIN)/ruff format --check .

lint:
	$(BIN)/ruff check .

types:
	$(BIN)/mypy

layers:
	$(BIN)/lint-imports

house:
	$(PYTEST) tests/house

sim: install ## run N simulated clusters (N=200) from SEED (SEED=1) with WORKLOAD (swarm, queues, mqtt ... or all)
	$(BIN)/python -m tests.sim --workload $(WORKLOAD) --seeds $(SEED)-$$(($(SEED) + $(N) - 1)) --jobs $$(nproc)

mutants: install ## plant bugs in Raft and the queue machine; the simulator must find each
	$(BIN)/python -m tests.sim.hunt

fuzz: install ## feed codec, connections and nodes garbage, mostly coverage-guided, for SECONDS_MAX
	$(PIP) install --quiet '.[fuzz]'
	$(BIN)/python -m tests.fuzz --seconds $(SECONDS_MAX)

soak-memory: install ## an hour of random loads from SEED on three nodes of 512 MiB under cgroup v2; ARGS="--minutes 10"
	$(BIN)/python -m integration.soak --memory --seed $(SEED) $(ARGS)

bench: install ## the benchmark; ARGS="--quick --against rabbitmq" and more, see docs/performance.md
	$(BIN)/python -m bench $(ARGS)

PROTOC := $(BIN)/python -m grpc_tools.protoc -I proto proto/cluster/wire/peer.proto

proto: install ## generate the format between nodes (cluster/wire) from proto/
	$(PROTOC) --descriptor_set_out=cluster/wire/peer.binpb --pyi_out=.

proto-check: install
	@mkdir -p build/proto
	@$(PROTOC) --descriptor_set_out=build/proto/peer.binpb --pyi_out=build/proto
	@cmp build/proto/peer.binpb cluster/wire/peer.binpb && cmp build/proto/cluster/wire/peer_pb2.pyi cluster/wire/peer_pb2.pyi \
		|| { echo "cluster/wire is not what proto/ says: make proto" >&2; exit 1; }

golden: install ## rewrite the golden files; read the diff line by line
	$(PYTEST) --rewrite tests

reference: install ## regenerate the references for settings, commands, HTTP API and metrics in docs/reference
	$(PYTEST) --rewrite tests/docs/test_reference.py integration/docs/test_metrics_reference.py

golden-log: install ## make the logs of a new version of behaviour, see docs/internals/versioning.md
	$(BIN)/python -m tests.broker.golden_log

smoke: install ## the sample of the integration tests that CI runs (minutes)
	set -f; $(PYTEST) $(PARALLEL) -m "not long" $$(grep '^integration' integration/smoke.txt) $(ARGS)

integration: install ## real clients against real processes, all that are not long
	$(PYTEST) $(PARALLEL) -m "not long" $(INTEGRATION) $(ARGS)

kubernetes: install image ## the chart on a real Kubernetes of three machines, all scenes (needs root; minutes)
	$(PYTEST) -s integration/kubernetes $(ARGS)

pictures: install ## renew the pictures of the management page in docs/ (two minutes; needs Chromium)
	@mkdir -p $(CURDIR)/docs/operations/pictures
	GALLERY=$(CURDIR)/docs $(PYTEST) integration/page/test_page_gallery.py

examples: install ## run the examples against a cluster
	$(PYTEST) integration/examples integration/mqtt/test_mqtt_js.py integration/libraries/test_examples.py

site: install ## build the manual as a site with search, in build/site/html; a broken link fails it
	@$(BIN)/python deploy/build_site.py

release: install ## build wheels, source package, images, Debian package, chart, site, bills of materials and checksums in dist/
	$(BIN)/python -m integration.record --require
	$(BIN)/python deploy/release.py $(ARGS)

wheel: install ## build dist/warren_broker-*.whl and its constraints, which pip installs on a server
	@rm -rf build/lib* build/bdist* # a wheel would take over files that are gone
	$(PIP) wheel --quiet --no-deps --no-build-isolation --wheel-dir dist .
	@$(BIN)/python deploy/release.py constraints

image: $(PAGE_STAMP) ## build the image warren:dev, and warren:dev-root as a base for Dockerfiles
	docker build -f deploy/docker/Dockerfile -t warren:dev $(BUILD_ARGS) .
	docker build -f deploy/docker/Dockerfile --target root -t warren:dev-root $(BUILD_ARGS) .

compose: image ## start three containers
	docker compose -f deploy/compose/docker-compose.yml up -d || docker-compose -f deploy/compose/docker-compose.yml up -d

helm: install ## lint the chart and compare what it renders with tests/golden/helm
	$(PYTEST) tests/helm

clean: ## remove what was built, not the data
	rm -rf .venv build dist page/node_modules node/management/http/page_files *.egg-info .mypy_cache .ruff_cache .pytest_cache .hypothesis .import_linter_cache
