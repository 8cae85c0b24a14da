# shellcheck shell=bash
# Builds the TypeScript client outside of the source tree, for tests and benchmarks. Source it in the project's root.
#
#   typescript_build   sets $typescript to a copy of client/typescript that has node_modules, dist/ and the compiled
#                      tests in build/test. The examples and the benchmark's program are in its test/programs.

unset FLOTILLA_{CERTS,USER,PASSWORD,NODE_NAMES} # the client would use them

typescript_missing() {
    [ "${FLOTILLA_STRICT:-}" != 1 ] || { echo "FAILED: $*" && exit 1; }
    echo "SKIP: $*"
    exit 77
}

typescript_build() {
    local program stamp lock root=$PWD/build/typescript
    local sources=(proto/*.proto client/typescript/{.npmrc,*.json,*.mjs,*.sh,*.md,src/*.ts,test/*.ts,test/*.json})
    local programs=(examples/typescript/*.mts bench/programs/*.mts)
    typescript=$root/client/typescript
    for program in node npm protoc; do
        command -v $program >/dev/null || typescript_missing "there is no $program (install Node.js 26, and run make deps-test)"
    done
    mkdir -p "$typescript"
    exec {lock}>"$root/lock" && flock "$lock" # tests run in parallel
    stamp=$(sha256sum "${sources[@]}" "${programs[@]}")
    if [ "$(cat "$root/built" 2>/dev/null)" != "$stamp" ]; then
        rm -rf "$root/built" "$root/proto" "$typescript"/{src,test,dist,build}
        cp --parents -t "$root" "${sources[@]}"
        cp LICENSE "$typescript"
        install -D -m 644 -t "$typescript/test/programs" "${programs[@]}"
        if ! cmp -s "$typescript"/{,node_modules/}package-lock.json; then
            timeout -s KILL 180 npm ci --prefix "$typescript" --ignore-scripts --no-audit --no-fund --loglevel error >&2 ||
                typescript_missing 'npm could not install the packages of the TypeScript client'
            cp "$typescript"/{,node_modules/}package-lock.json
        fi
        (cd "$typescript" && npm run --silent build && node_modules/.bin/tsc -p test) >&2 || exit 1
        echo "$stamp" >"$root/built"
    fi
    exec {lock}>&-
}
