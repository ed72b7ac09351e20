// SPDX-License-Identifier: Apache-2.0

package procmark

//go:generate go tool bpf2go -cc clang-14 -strip llvm-strip-14 -go-package procmark -target bpfel -tags linux -type process -type facts -type kind marks marks.c -- -O2 -Wall -Werror -idirafter /usr/include/x86_64-linux-gnu -idirafter /usr/include/aarch64-linux-gnu
