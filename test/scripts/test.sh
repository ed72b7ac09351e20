#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Runs go test with the given arguments. A closing summary names each skipped or failed test, with its reason.
set -euo pipefail
cd "$(dirname "$0")/../.."
PATH=$("${GO:-go}" env GOROOT)/bin:$PATH # gotestsum runs "go"
CURFEW_TEST_MISSING=$(test/scripts/setup.sh missing) # see peers.Unavailable
export CURFEW_TEST_MISSING
exec go tool -modfile=test/internal/tools/go.mod gotestsum --format pkgname --format-icons text \
	--format-hide-empty-pkg -- "$@"
