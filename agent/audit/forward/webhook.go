// SPDX-License-Identifier: Apache-2.0

package forward

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/jose"
)

// Webhook is an HTTP endpoint that gets records with POST, as a JSON array. Any status from 200 to 299 means that it has them.
type Webhook struct {
	URL   string
	Token string // a bearer token; may be empty
	CA    []byte // PEM; nil: the authorities of the system
}

type webhook struct {
	Webhook
	client *http.Client
}

func newWebhook(c Webhook) (*webhook, error) {
	client, err := jose.NewHTTPClient(c.CA)
	if err != nil {
		return nil, fmt.Errorf("webhook for audit records: %w", err)
	}
	return &webhook{c, client}, nil
}

func (w *webhook) String() string { return w.URL }

func (w *webhook) close() { w.client.CloseIdleConnections() }

func (w *webhook) send(ctx context.Context, records []api.AuditRecord) error {
	body, err := json.Marshal(records)
	if err != nil {
		panic(err) // all types have a JSON form
	}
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
		return err
	}
	defer resp.Body.Close()
	_, _ = io.Copy(io.Discard, io.LimitReader(resp.Body, 4096)) // so that the connection can be used again
	if resp.StatusCode < 200 || resp.StatusCode > 299 {
		return fmt.Errorf("it answered %s", resp.Status)
	}
	return nil
}
