// SPDX-License-Identifier: Apache-2.0

package saml_test

import (
	"runtime"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit/fakesaml"
)

// The limits of scan.go must bound the work for an invalid response, even if it has a long namespace name.
func TestLongNamespaceIsCheap(t *testing.T) {
	idp := fakesaml.New(t)
	p := idp.Connect(t).ByName("fake")
	for _, c := range []struct {
		name, below    string
		size, children int
	}{
		{"ordinary", "//SignedInfo", 20, 1},
		{"no valid signature", "//SignedInfo", 30 << 10, 400},
		{"no valid signature", "//SignedInfo", 300 << 10, 400},
		{"changed copy of a signed answer", "//Assertion", 30 << 10, 4000},
	} {
		d := fakesaml.NewAnswer("id-nonce").Document(t)
		idp.SignAssertion(t, d)
		parent := d.FindElement(c.below)
		parent.CreateAttr("xmlns:n", "urn:"+strings.Repeat("a", c.size))
		for range c.children {
			parent.CreateElement("n:e")
		}
		document, _ := d.WriteToBytes()

		var before, after runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&before)
		_, err := p.SignIn(t.Context(), asked, fakesaml.FormOf(document))
		runtime.ReadMemStats(&after)

		allocated := (after.TotalAlloc - before.TotalAlloc) >> 20
		if allocated > 64 {
			t.Errorf("%s: %d MiB for a response of %d KiB", c.name, allocated, len(document)>>10)
		}
		if err == nil {
			t.Errorf("%s: the response is accepted", c.name)
		}
	}
}
