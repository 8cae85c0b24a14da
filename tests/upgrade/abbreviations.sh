#!/usr/bin/env bash
# Tests that each option of each release, and each abbreviation that the release took, still has its meaning.
# After a release, `tests/upgrade/abbreviations.sh --record` writes cli/released_options.txt anew.
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
commits=()
for release in $(all_releases); do
    has_release "$release" || {
        echo "SKIP: release $release is not in this clone's history"
        exit 77
    }
    commits+=("$(commit_of "$release")")
done
FLOTILLA_ENDPOINT=unix:$tmp/no-node python3 tests/upgrade/abbreviations.py "${1:-$f}" "${commits[@]}"
