// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package addresses

import "errors"

// Apply works only on Linux.
func (sys System) Apply(uint32, Plan) error { return errors.ErrUnsupported }

func (thisComputer) routing() routing { return routing{} }
