#!/usr/bin/env bash
# Runs the lints and tests for the files that differ from a revision, the repository rules, and a few smoke tests.
# The default revision is the last commit that the upstream branch also has, or else HEAD.
# Usage: scripts/check.sh [REVISION]
set -euo pipefail
cd "$(dirname "$0")/.."

base=${1:-$(git merge-base HEAD '@{upstream}' 2>/dev/null || echo HEAD)}
if ! changed=$(git diff --name-only --no-renames "$base" -- && git ls-files --others --exclude-standard); then
    echo "cannot compare the files with '$base'; set BASE to a revision of this git clone, or run 'make test'" >&2
    exit 2
fi

system='binary_id(labkeeper-tests::system)'
browser='binary_id(labkeeper-tests::browser)'
simulation='binary_id(labkeeper-sim::ownership)'
# Sets of make targets, of nextest filters and of pytest files. The smoke tests cover a setpoint, a takeover, an interlock and an alarm.
declare -A targets=([build]= [lint-rust]=) python_tests=() filters=(
    ['binary_id(labkeeper-tests::rules)']=
    ['test(=any_node::setpoint_via_follower_is_committed_written_and_verified)']=
    ['test(=takeover::successor_reads_first_and_writes_only_changed_values)']=
    ['test(=interlocks::tripped_interlock_rejects_commands_forces_safe_value_and_resets)']=
    ['test(=live_alarms::alarm_is_raised_and_its_acknowledgement_survives_the_leader)']=
)

select_crate_of() { # FILE
    local dir=$1
    until [ -f "$dir/Cargo.toml" ]; do dir=$(dirname "$dir"); done
    [ "$dir" != . ] || return 0
    filters["package($(sed -n '/^name = /{s/.*"\(.*\)"/\1/p;q}' "$dir/Cargo.toml")) - $system - $browser - $simulation"]=
}

select_spec() { # NAME
    targets[browser-setup]=
    filters["$browser & test(=$1)"]=
}

while IFS= read -r file; do
    case $file in
    '' | tests/fuzz/*) ;;
    *.md | docs/*) targets[docs]= ;;
    scripts/manual/*) targets+=([docs]= [lint-python]=) ;;
    .config/* | Makefile | scripts/make/*) targets[lint-suites]= ;;
    Cargo.*) filters['kind(lib)']= ;;
    tests/tests/system/*)
        targets[setup]=
        module=${file#tests/tests/system/}
        filters["$system & test(/^${module%%[./]*}::/)"]=
        ;;
    tests/procedures/*) filters["$system & test(/^host_maintenance::/)"]= ;;
    tests/sim/*)
        targets[simulation]=
        select_crate_of tests/sim
        ;;
    deploy/*) select_crate_of node/config ;;
    tests/browser/look-alike*) targets[look-alike]= ;;
    tests/browser/*.spec.ts) select_spec "$(basename "$file" .spec.ts)" ;;
    tests/browser/* | tests/tests/browser/*) select_spec page ;;
    tests/interop/*) targets+=([lint-python]= [interop-quick]=) ;;
    tests/conformance/*) targets+=([lint-python]= [conformance]=) ;;
    tests/scenarios/*) targets+=([lint-python]= [scenario-checks]=) ;;
    python/tests/test_*.py)
        targets[lint-python]=
        [ ! -e "$file" ] || python_tests[${file#python/}]=
        ;;
    python/*) targets+=([python]= [docs]=) ;;
    *.py) targets[lint-python]= ;;
    ui/*)
        targets[lint-ui]=
        select_crate_of ui
        select_spec page
        ;;
    *) select_crate_of "$file" ;;
    esac
done <<<"$changed"

echo "Checking $(grep -c . <<<"$changed") files that differ from $base."
make "${!targets[@]}"
selected=("${!filters[@]}")
scripts/step.sh "tests" cargo nextest run --workspace --test-threads 3 --status-level slow "${selected[@]/#/--filterset=}"
if [ ${#python_tests[@]} -gt 0 ] && [ ! -v 'targets[python]' ]; then
    scripts/step.sh "Python tests" env -C python QT_API=pyside6 .venv/bin/python -m pytest "${!python_tests[@]}"
fi
printf '\nAll checks passed in %d s.\n' "$SECONDS"
