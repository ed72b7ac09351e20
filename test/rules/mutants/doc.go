// SPDX-License-Identifier: Apache-2.0

// Mutants shows that the tests find faults. It removes one promise at a time from the code and runs the test that must notice. If a mutant
// survives, the test is wrong.
//
//	go run ./test/rules/mutants              # all
//	go run ./test/rules/mutants -only merge  # mutants with a matching name
//	go run ./test/rules/mutants -tests       # only lists their tests, which .ci/run runs
//
// It does not change the source tree: the go command reads the changed file from a temporary directory (go help build, -overlay).
package main
