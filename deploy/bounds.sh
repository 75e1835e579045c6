#!/bin/bash
# Runs the tests with the oldest and with the newest packages that pyproject.toml allows: `make bounds`.
# Each time in a copy of the project, because the codec is compiled in its place.
#
#   deploy/bounds.sh [TESTS...]        TESTS: for pytest (default: all but the house rules, which judge no package)
set -euo pipefail
uv=$PWD/.venv/bin/uv
python=$PWD/.venv/bin/python
for end in lowest-direct highest; do
  echo "== $end"
  copy=build/bounds/$end
  rm -rf "$copy"
  mkdir -p "$copy"
  git ls-files -z --cached --others --exclude-standard | xargs -0 cp --parents -t "$copy"
  (
    cd "$copy"
    "$uv" venv --quiet --python "$python"
    "$uv" pip install --quiet --no-config --resolution "$end" -r pyproject.toml --extra test
    "$uv" pip install --quiet --no-deps --no-build-isolation --editable .
    "$uv" pip list --quiet
    .venv/bin/python -m pytest -q --ignore=tests/house "$@"
  )
done
