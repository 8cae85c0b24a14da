#!/usr/bin/env bash
# What `policy check` finds in rules, without a node.
set -uo pipefail
cd "$(dirname "$0")/../.." || exit 2
# shellcheck source=../../scripts/lib.sh
. scripts/lib.sh
# shellcheck source=../lib/expect.sh
. tests/lib/expect.sh
need_program
trap 'rm -rf "$tmp"' EXIT
own=$tmp/own
mkdir -p "$own/rules" "$own/rule"

# check CODE FIELDS: checks the folder with a rule whose scope the made-up cluster lacks.
check() {
    echo "return { scope = { namespace = 'far', prefix = 'eu/' }, $2 }" >"$own/rules/eu.lua"
    run "$1" "$flotilla" policy check "$own"
}

case_of 'every hook is called'
check 1 'prefer_leader = function(s) return s.lables.zone end'
errs 'rules/eu.lua:1:'
errs 'did you mean store.labels?'
check 1 'prefer_replica = function(s) return s.labels.zone end'
errs 'must return a finite number'
errs $'end }\n(in the dry run' # not in the quoted line
check 1 "isolate = 'rack', may_learn = function() end, may_hold = function(s) return s.zone end"
errs 'did you mean store.labels.zone?'
check 1 'prefer_leader = function() while true do end end'
errs 'rules/eu.lua:1: a hook may use a quarter of policy.instructions'
check 1 'may_lead = function() return 0 end'
errs 'may_lead returns a number instead of true or false'
check 1 'may_hold = function(s) return s.labels.eu end'
errs 'may_hold returns a string instead of true or false'
check 1 "may_hold = function(s) return (s.labels.site or ''):match '^eu%-' end"
errs 'may_hold returns a string instead of true or false'
check 1 'split_key = function() return 1 end'
errs 'split_key must return a key'
check 1 "split_at = function() return { 'us/' } end"
errs 'outside of the scope'
check 0 'may_learn = function() return true end'
says 'may_learn has no effect'

case_of 'a rule outside of rules/'
check 0 'voters = 3'
run 0 "$flotilla" policy check "$own/rules"
says 'warning: eu.lua looks like a rule'
cp "$own/rules/eu.lua" "$own/rule"
check 0 'voters = 3'
says 'warning: rule/eu.lua looks like a rule'
check 0 "voters = require('rule.eu').voters"
[[ $out != *warning* ]] || failed "$out"

case_of "a pd.lua of one's own"
sed '/prefer/d' lua/pd.lua >"$own/pd.lua"
check 0 'voters = 3'
[[ $out != *note* ]] || failed "$out"
check 0 'prefer_leader = function() end'
says 'pd.lua must call round:preferences()'

case_of 'own files that have the names of newer shipped ones'
rm -r "$own" && mkdir -p "$own/lib/rules" "$own/passes" "$own/rules"
echo "return { voters = 3 }" >"$own/rules/all.lua"
for file in slow load prefer lib/rules lib/rules/counts lib/ranks passes/splits; do
    echo "require 'lib.round' return { mine = true, run = function() error 'mine has run' end }" >"$own/$file.lua"
    echo "assert(require('${file//\//.}').mine)"
done | cat - lua/pd.lua >"$own/pd.lua"
run 0 "$flotilla" policy check "$own"
says 'do not replace them: lib/ranks.lua lib/rules.lua lib/rules/counts.lua load.lua passes/splits.lua prefer.lua slow.lua'
says "begin yours with the line \`-- flotilla: NAME.lua\`"
sed -i "1s|.*|-- flotilla: passes/splits.lua\nreturn { mine = true, run = function() error 'mine has run' end }|" "$own/passes/splits.lua"
run 1 "$flotilla" policy check "$own"
errs 'passes/splits.lua:2: mine has run'

case_of 'a changed copy of any shipped file replaces it'
rm -r "$own" && cp -r lua "$own" && rm -r "$own"/{console.lua,eventual}
find "$own" -name '*.lua' -exec sed -i '$a -- changed' {} +
run 0 "$flotilla" policy check "$own"
[[ $out != *'do not replace'* ]] || failed "a shipped file lacks its mark (lua/README.md): $out"

case_of 'names that only stored policies may use'
for use in 'view:store(1).heard_ms' 'view:regions { unwell = true }' 'round:rests { id = 1 }' "require 'lib.border'"; do
    rm -r "$own" && mkdir -p "$own/passes"
    echo "return { after = 'splits', run = function(round) local view = round.view; local _ = $use end }" >"$own/passes/old.lua"
    run 1 "$flotilla" policy check "$own"
    errs 'old name'
done

if has_release 0.4; then
    case_of "each file of a release, among today's others"
    # These load only where they are stored.
    outdated='^(0.1/(admin|balance|lib/decisions)|0.[12]/(placement|repair|lib/answer)|0.[123]/lib/round).lua'
    for release in 0.1 0.2 0.3 0.4; do
        commit=$(commit_of $release)
        for file in $(git diff --name-only --diff-filter=M --relative=lua "$commit" -- lua ':!lua/types' ':!lua/redis' ':!*.md'); do
            rm -r "$own" && mkdir -p "$own/$(dirname "$file")"
            { git show "$commit:lua/$file" && echo '-- changed'; } >"$own/$file"
            if [[ $release/$file =~ $outdated ]]; then
                run 1 "$flotilla" policy check "$own"
                [[ $(<"$tmp/err") =~ 'early release'|'old name' ]] || failed "$file of $release: $(<"$tmp/err")"
                continue
            fi
            run 0 "$flotilla" policy check "$own"
            [[ $file == lib/args.lua && $release == 0.[12] ]] || says "differ from them: $file"
            [[ $out != *warning:* ]] || failed "$out"
        done
    done

    case_of 'a copy that would ignore a newer field of a rule'
    rm -r "$own" && mkdir -p "$own/lib/rules" "$own/rules"
    git show "$(commit_of 0.3)":lua/lib/rules/hard.lua >"$own/lib/rules/hard.lua"
    check 0 'voters = 3'
    check 1 'max_per = { zone = 1 }'
    errs 'rules/eu.lua:1: your lib/rules/hard.lua'
    git show "$(commit_of 0.3)":lua/lib/rules.lua >"$own/lib/rules.lua"
    check 0 'voters = 3'
    check 1 'max_per = { zone = 1 }'
    errs 'rules/eu.lua:1: your lib/rules/hard.lua'

    for file in lib/rules/hard lib/rules/relations lib/rules lib/ranks; do
        rm -r "${own:?}/lib" && mkdir -p "$own/lib/rules"
        git show "$(commit_of 0.4):lua/$file.lua" >"$own/$file.lua"
        check 0 'together = true, max_leaders = 2'
        check 1 'max_replicas = 2'
        errs "rules/eu.lua:1: your $file.lua"
    done

    case_of 'the advice for a full copy'
    for release in 0.2 0.3; do
        rm -r "$own" && mkdir "$own" && git archive "$(commit_of $release)":lua | tar -x -C "$own"
        run 0 "$flotilla" policy check "$own"
        [[ $out != *'so delete them'* ]] || failed "$out"
        says 'make a new folder with only the files that you have added, and pd.lua'
        find "$own" -type f ! -name pd.lua -delete
        run 0 "$flotilla" policy check "$own"
    done
fi
finish
