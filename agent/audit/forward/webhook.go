// SPDX-License-Identifier: Apache-2.0

package forward

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/trust/jose"
)

// Webhook is an HTTP endpoint that gets records with POST, as a JSON array. Any status from 200 to 299 means that it has them.
type Webhook struct {
	URL   string
	Token string // a bearer token; may be empty
	CA    []byte // PEM; nil: the authorities of the system
}

type webhook struct {
	Webhook
	origin  string // the URL without the parts that can hold a token, for messages
	client  *http.Client
	refused int       // the size of the last batch that was too large, in bytes
	until   time.Time // when that size is tried again
}

func newWebhook(c Webhook) (*webhook, error) {
	client, err := jose.NewHTTPClient(c.CA)
	if err != nil {
		return nil, fmt.Errorf("audit webhook: %w", err)
	}

	address, err := url.Parse(c.URL)
	if err != nil {
		return nil, fmt.Errorf("audit webhook URL: %w", withoutURL(err))
	}
	return &webhook{Webhook: c, origin: address.Scheme + "://" + address.Host, client: client}, nil
}

func (w *webhook) settings() settings {
	return settings{kind: "webhook", address: w.URL, token: w.Token, ca: string(w.CA)}
}

func (w *webhook) String() string { return w.origin }

// withoutURL returns the cause of an error that quotes a URL.
func withoutURL(err error) error {
	if quoting, ok := errors.AsType[*url.Error](err); ok {
		return quoting.Err
	}
	return err
}

func (w *webhook) close() { w.client.CloseIdleConnections() }

var errTooLarge = errors.New("it responded with 413 Content Too Large")

// send sends a batch that is too large for the endpoint in halves. In the place of a single record that is too large,
// it sends a gap.
func (w *webhook) send(ctx context.Context, records []api.AuditRecord) error {
	body, err := json.Marshal(records)
	if err != nil {
		panic(err) // all types have a JSON form
	}
	if len(body) < w.refused || len(records) == 1 || time.Now().After(w.until) {
		if err = w.post(ctx, body); !errors.Is(err, errTooLarge) {
			return err
		}
		w.refused, w.until = len(body), time.Now().Add(time.Hour)
	}
	if half := len(records) / 2; half > 0 {
		if err := w.send(ctx, records[:half]); err != nil {
			return err
		}
		return w.send(ctx, records[half:])
	}
	r := records[0]
	if r.Action == api.AuditGap {
		return err
	}
	return w.send(ctx, []api.AuditRecord{{Time: r.Time, Node: r.Node, Action: api.AuditGap, Message: fmt.Sprintf(
		"this webhook rejected a record (%s) of %d bytes as too large; curfew audit shows it", r.Action, len(body))}})
}

func (w *webhook) post(ctx context.Context, body []byte) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, w.URL, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	if w.Token != "" {
		req.Header.Set("Authorization", "Bearer "+w.Token)
	}
	resp, err := w.client.Do(req)
	if err != nil {
		return withoutURL(err)
	}
	defer resp.Body.Close()
	_, _ = io.Copy(io.Discard, io.LimitReader(resp.Body, 4096)) // so that the connection can be used again
	if resp.StatusCode == http.StatusRequestEntityTooLarge {
		return errTooLarge
	}
	if resp.StatusCode < 200 || resp.StatusCode > 299 {
		return fmt.Errorf("it responded with %s", resp.Status)
	}
	return nil
}
