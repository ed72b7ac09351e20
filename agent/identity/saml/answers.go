// SPDX-License-Identifier: Apache-2.0

package saml

import (
	"crypto/rand"
	"crypto/subtle"
	"errors"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/identity/openid"
)

const (
	answerTimeout  = time.Minute // for the browser to follow the redirect after its POST
	maxAnswers     = 4096
	maxUserAnswers = 16 // so that one user cannot keep all others from signing in
)

// answers are the verified answers whose browser has not come to the callback yet, by the ID of their request. It is safe for concurrent use.
type answers struct {
	mu        sync.Mutex
	byRequest map[string]answer
}

type answer struct {
	openid.SignIn
	code    string
	expires time.Time
}

// put keeps an answer, and returns a secret code for the browser that posted it. The ID of the request cannot serve as the code: an attacker
// who begins a sign-in knows that ID, and can send a victim to the provider with the request.
func (a *answers) put(request string, s openid.SignIn) (code string, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	now, ofUser := time.Now(), 0
	for id, old := range a.byRequest {
		if now.After(old.expires) {
			delete(a.byRequest, id)
		} else if old.Identity.Subject == s.Identity.Subject {
			ofUser++
		}
	}
	if len(a.byRequest) >= maxAnswers || ofUser >= maxUserAnswers {
		return "", errors.New("too many responses are waiting for their browsers")
	}
	if a.byRequest == nil {
		a.byRequest = map[string]answer{}
	}
	code = rand.Text()
	a.byRequest[request] = answer{s, code, now.Add(answerTimeout)}
	return code, nil
}

// take removes the answer to a request. It returns the answer only for the code that put returned.
func (a *answers) take(request, code string) (openid.SignIn, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	found, ok := a.byRequest[request]
	delete(a.byRequest, request)
	if !ok || time.Now().After(found.expires) {
		return openid.SignIn{}, errors.New("there is no response to this request")
	}
	if subtle.ConstantTimeCompare([]byte(code), []byte(found.code)) != 1 {
		return openid.SignIn{}, errors.New("another browser posted the response")
	}
	return found.SignIn, nil
}

// WaitingAnswer is a verified answer whose browser has not come to the callback yet.
type WaitingAnswer struct {
	Provider      openid.Registration
	Request, Code string
	SignIn        openid.SignIn
	Expires       time.Time
}

// TakeAnswers removes the answers that wait, and returns them for the ResumeAnswers of another process.
func (ps *Providers) TakeAnswers() (list []WaitingAnswer) {
	for _, p := range ps.All() {
		p.answers.mu.Lock()
		for request, a := range p.answers.byRequest {
			list = append(list, WaitingAnswer{p.Registration(), request, a.code, a.SignIn, a.expires})
		}
		p.answers.byRequest = nil
		p.answers.mu.Unlock()
	}
	return list
}

// ResumeAnswers adds the result of TakeAnswers, except for providers that are no longer configured.
func (ps *Providers) ResumeAnswers(list []WaitingAnswer) {
	for _, w := range list {
		if p := ps.ByName(w.Provider.Provider); p != nil && p.Registration() == w.Provider {
			p.answers.mu.Lock()
			if p.answers.byRequest == nil {
				p.answers.byRequest = map[string]answer{}
			}
			p.answers.byRequest[w.Request] = answer{w.SignIn, w.Code, w.Expires}
			p.answers.mu.Unlock()
		}
	}
}
