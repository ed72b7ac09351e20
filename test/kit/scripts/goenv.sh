# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
#
# Gives the go command the settings of "make build". Programs, tests, tools and packages then share what they compile,
# also between checkouts. Read it with: . test/kit/scripts/goenv.sh
PATH=$("${GO:-go}" env GOROOT)/bin:$PATH # tests and tools run "go"
PATH=/opt/curfew-test-node/bin:$PATH     # see setup.sh
GOFLAGS=$(go env GOFLAGS)
[[ " $GOFLAGS " == *" -trimpath "* ]] || GOFLAGS="${GOFLAGS:+$GOFLAGS }-trimpath"

# git refuses another user's checkout, such as one that is mounted into a container. go build would then fail.
git rev-parse --git-dir >/dev/null 2>&1 || GOFLAGS+=" -buildvcs=false"
export GOFLAGS CGO_ENABLED=0
