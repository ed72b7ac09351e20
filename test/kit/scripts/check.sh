#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Checks the format, vet, staticcheck, generated files, module files and licence lines. Also builds the client for systems without
# an agent.
set -euo pipefail
cd "$(dirname "$0")/../../.."
. test/kit/scripts/goenv.sh
step() { printf '== %s\n' "$*"; }

step format
unformatted=$(gofmt -l $(git ls-files '*.go'))
[ -z "$unformatted" ] || { echo "gofmt would change: $unformatted" >&2; exit 1; }

step vet
go vet ./...
go vet -tags manuals ./cmd/curfew
go vet -tags wine ./test/hosts/wine

step "conventions"
go test -short ./test/rules/conventions ./test/rules/reference

step staticcheck
go tool staticcheck -tags wine,vm ./...

step "generated files are up to date"
test/kit/scripts/setup.sh generate
generated() { sha256sum bpf/*.o bpf/*_bpfel.go bpf/procmark/*_bpfel.* agent/cluster/replication/wire/*.pb.go; }
before=$(generated)
go generate ./bpf ./bpf/procmark ./agent/cluster/replication/wire
[ "$before" = "$(generated)" ] || { echo "generated files differ from the sources: run 'make generate' and commit" >&2; exit 1; }
go test ./agent/config -run TestSchemaIsCurrent

step "module files are tidy"
go mod tidy -diff
(cd test/kit/opa/server && go mod tidy -diff)
(cd packaging/nfpm && go mod tidy -diff)
(cd test/kit/tools && go mod tidy -diff)
(cd test/suites/programs/testdata/client && go mod tidy -diff)

step "programs of the tests"
pyflakes3 test/{suites/databases,oracles/tunnels}/programs/*.py
classes=$(mktemp -d)
trap 'rm -rf "$classes"' EXIT
javac -Xlint:all -Werror -d "$classes" test/{suites/databases,oracles/tunnels}/programs/*.java

step "shell scripts and JavaScript"
test/rules/lint/lint.sh

step "lockfiles name no registry"
! git grep -l '"resolved":' -- '*package-lock.json' ||
	{ echo "run there: npm install --omit-lockfile-registry-resolved" >&2; exit 1; }

step "alert rules"
promtool check rules --lint-fatal packaging/alerts.yaml
promtool test rules packaging/alerts_test.yaml

step "the GitHub workflow"
PATH=/opt/curfew-test-actionlint/bin:$PATH
if command -v actionlint >/dev/null; then
	actionlint
else
	echo "NOT CHECKED: install actionlint, or micromamba for setup.sh" >&2
	[ "${CI:-false}" = false ]
fi

step "the Ansible role"
(cd packaging/ansible && LC_ALL=C.UTF-8 ansible-lint --offline --profile production -q </dev/null 2>&1 | cat)

step "the Helm chart"
test/kit/scripts/chart.sh

step "the client builds for darwin and windows"
for os in darwin windows; do
	GOOS=$os go vet ./cmd/... ./internal/client/... ./agent/api/...
	GOOS=$os go build -o /dev/null ./cmd/curfew
done
GOOS=windows go vet -tags wine ./test/kit

step "every source file names its licence"
unlicensed=$(git ls-files '*.go' '*.c' '*.h' '*.sh' '*.mjs' | xargs grep -L 'SPDX-License-Identifier\|Code generated' || true)
[ -z "$unlicensed" ] || { echo "no SPDX line: $unlicensed" >&2; exit 1; }
