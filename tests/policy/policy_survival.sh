#!/usr/bin/env bash
# `policy unset` and `policy rollback` notice if the config, the folder or an earlier revision lets keys survive less.
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
mkdir -p "$tmp/own/rules" "$tmp/new/rules"
echo "return { scope = { prefix = 'cache/' }, voters = 1 }" >"$tmp/own/rules/cache.lua"
echo "return { scope = { prefix = 'cache/' }, voters = 3 }" >"$tmp/new/rules/cache.lua"
cluster_new "$tmp" 3 "policy = { interval_ms = 200, lua_dir = '$tmp/own', params = { repair = { replicas = 1 } } },
  storage = { ballast_bytes = 0, segment_bytes = '4MiB' }," || die 'init failed'
for i in 1 2 3; do cluster_start $i || die "node $i did not start"; done
until_does "$f" policy set repair.replicas 3 --no-preview
run 0 "$f" policy push "$tmp/new" --no-preview
until_says '"survives": "store"' "$f" policy rules -o json
until_does "$f" region check

case_of 'with --strict nothing changes'
run 1 "$f" policy unset repair.replicas --strict
errs 'the keys from 1:cache0 on would survive no loss'
errs 'nothing was unset'
for option in '' --folders --to=1; do
    run 1 "$f" policy rollback $option --strict
    errs 'the keys from 1:cache/ to 1:cache0 would survive no loss'
    errs 'nothing was rolled back'
done
run 1 "$f" policy set rules.cash.zone a --strict
errs 'there is no such rule'
run 1 "$f" policy rollback --to 77 --strict
errs 'there is no revision 77'
mkdir "$tmp/new/guards"
echo "return { doc = 'anything', lasting_ms = 0, harm = function() return 'always' end }" >"$tmp/new/guards/any.lua"
run 1 "$f" policy push "$tmp/new" --strict
errs 'the preview finds harm, so nothing was pushed'
rm -r "$tmp/new/guards"
run 0 "$f" policy set split.max_ops 5000
says 'Revision 3 '
run 0 "$f" policy rollback --strict

case_of 'without a terminal they warn, and go on'
run 0 "$f" policy rollback
errs 'would survive no loss'
says 'rollback to 1'
finish
