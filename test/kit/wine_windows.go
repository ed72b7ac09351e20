// SPDX-License-Identifier: Apache-2.0

//go:build wine

package kit

import _ "unsafe" // for go:linkname

// Wine 8 lacks the call with which os.RemoveAll deletes a file, so each test with a TempDir would fail in its clean-up.
// This switch of Go's own tests chooses the call for older versions of Windows. The linker needs -checklinkname=0.
//
//go:linkname deleteAsOnOldWindows internal/syscall/windows.TestDeleteatFallback
var deleteAsOnOldWindows bool

func init() { deleteAsOnOldWindows = true }
