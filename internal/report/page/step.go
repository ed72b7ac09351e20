// SPDX-License-Identifier: Apache-2.0

package page

import (
	_ "embed"
	"html/template"
	"net/http"
)

var (
	//go:embed step.js
	stepScript string
	stepPolicy = policy + "; script-src " + hashSource(stepScript)
)

// Step says what the script of a page does with its first link. Servers never see the fragment of an address, and a
// provider's form loses it. So the tab keeps it. Without scripts, all but the fragment works.
type Step string

// The steps of a browser's sign-in.
const (
	// StepLink adds the page's fragment to the link.
	StepLink Step = "link"
	// StepLeave keeps the page's address for StepReturn and StepRetry, and follows the link.
	StepLeave Step = "leave"
	// StepQueue is StepLeave, but a hidden tab waits while another tab of the browser signs in.
	StepQueue Step = "queue"
	// StepReturn wakes the tabs that wait, and follows the link with the fragment that was kept.
	StepReturn Step = "return"
	// StepRetry points the link to the address that was kept, if there is one.
	StepRetry Step = "retry"
)

// WriteStep answers a request with a page of a sign-in. See Write for message and hint.
func WriteStep(w http.ResponseWriter, status int, title, message, hint string, step Step, next Link) {
	w.Header().Set("Content-Security-Policy", stepPolicy)
	w.Header().Set("Referrer-Policy", "no-referrer")
	content := map[string]any{"Title": title, "Message": markCommands(message), "Hint": newHint(hint),
		"Links": []Link{next}, "Step": step, "Script": template.JS(stepScript)}
	if step != StepLink && step != StepRetry {
		content["Next"] = next.URL
	}
	render(w, status, content)
}
