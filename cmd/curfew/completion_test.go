// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"slices"
	"testing"

	"github.com/spf13/cobra"
)

func TestCompletionOffersNoNameThatAShellWouldEvaluate(t *testing.T) {
	names := []string{"alice@example.com", "zoë", "$(reboot)", "a`id`", "two words", "--all", "a\tb", "a*", ""}
	source := func(context.Context, *cobra.Command, string) ([]string, error) { return names, nil }

	c := &cobra.Command{}
	c.SetContext(t.Context())
	if got, _ := complete(source)(c, nil, ""); !slices.Equal(got, []string{"alice@example.com", "zoë"}) {
		t.Errorf("%q", got)
	}
}
