#!/usr/bin/env bash
# Checks the Go code without running it: its linters, that the generated code is current, and that the client compiles for
# other systems.
set -uo pipefail
cd "$(dirname "$0")/../.." || exit 2
# shellcheck source=../lib/expect.sh
. tests/lib/expect.sh
trap 'rm -rf "$tmp"' EXIT
# shellcheck source=../lib/go-lib.sh
. tests/lib/go-lib.sh
needs_for_go go-staticcheck protoc
programs=(examples/go/*/main.go tests/conformance/drivers/go_driver.go bench/programs/go_{puts,waiters}.go)

case_of 'linters'
run 0 gofmt -l client/go "${programs[@]}"
is ''
for file in "${programs[@]}"; do install -D "$file" "$tmp/src/programs/${file%.go}/main.go"; done
GOPATH+=:$tmp
run 0 go vet "${go_packages[@]}" programs/...
run 0 env GOGC=400 go-staticcheck "${go_packages[@]}" programs/...

case_of 'the generated code is current (run client/go/internal/pb/generate.sh)'
mkdir "$tmp/pb"
run 0 client/go/internal/pb/generate.sh "$tmp/pb"
run 0 diff -rq -x doc.go -x generate.sh client/go/internal/pb "$tmp/pb"

case_of 'other systems, without cgo'
for system in darwin/arm64 windows/amd64; do # each needs its own standard library, which compiles faster without optimizing
    CGO_ENABLED=0 GOOS=${system%/*} GOARCH=${system#*/} run 0 go build -gcflags 'all=-N -l -dwarf=false' -o "$tmp/bank" examples/go/bank/main.go
    run 0 go version -m "$tmp/bank"
    says "GOOS=${system%/*}"
done
finish
