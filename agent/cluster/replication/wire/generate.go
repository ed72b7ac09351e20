// SPDX-License-Identifier: Apache-2.0

package wire

//go:generate sh -c "cd ../../../.. && protoc --plugin=$DOLLAR(go tool -n protoc-gen-go) --go_out=. --go_opt=paths=source_relative agent/cluster/replication/wire/wire.proto"
