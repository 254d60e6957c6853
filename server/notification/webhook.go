package notification

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"
)

// WebhookConfig configures a webhook.
type WebhookConfig struct {
	Name    string
	URL     string
	Secret  []byte        // key of the signature; if empty, requests are not signed
	Timeout time.Duration // limit for one request
}

// Webhook is a Sink that sends each notification as the JSON body of a POST request.
type Webhook struct {
	cfg    WebhookConfig
	client *http.Client
}

// Headers of a webhook's requests. The signature is "sha256=" followed by the hex HMAC-SHA256 of
// the body.
const (
	HeaderEvent     = "X-Kilonova-Event"
	HeaderDelivery  = "X-Kilonova-Delivery"
	HeaderSignature = "X-Kilonova-Signature"
)

// NewWebhook returns a sink that posts to cfg.URL. Check the URL with CheckWebhookURL first.
func NewWebhook(cfg WebhookConfig) *Webhook {
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.MaxIdleConnsPerHost, transport.MaxConnsPerHost = 1, 1
	return &Webhook{cfg: cfg, client: &http.Client{Transport: transport, Timeout: cfg.Timeout,
		// Do not follow redirects: they would send the signed body to an address that no operator
		// configured.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}}
}

// CheckWebhookURL returns an error if text is not an http or https URL. The error does not contain
// the URL, which may hold a password.
func CheckWebhookURL(text string) error {
	u, err := url.Parse(text)
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
		return errors.New("is no URL of a web server (want https://HOST/PATH)")
	}
	return nil
}

// Name implements Sink.
func (w *Webhook) Name() string { return "webhook." + w.cfg.Name }

// Close implements Sink.
func (w *Webhook) Close() { w.client.CloseIdleConnections() }

// Deliver implements Sink.
func (w *Webhook) Deliver(ctx context.Context, n *Notification) error {
	body, err := n.Bytes()
	if err != nil {
		return fmt.Errorf("%w: %w", ErrRefused, err)
	}
	return w.Post(ctx, n.EventType, n.MessageID, body)
}

// Post sends a JSON body. event and id are the values of HeaderEvent and HeaderDelivery.
func (w *Webhook) Post(ctx context.Context, event, id string, body []byte) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, w.cfg.URL, bytes.NewReader(body))
	if err != nil {
		return errors.New("invalid webhook URL") // err contains the URL and its secrets
	}
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("User-Agent", "kilonova")
	req.Header.Set(HeaderEvent, event)
	req.Header.Set(HeaderDelivery, id)
	if len(w.cfg.Secret) > 0 {
		req.Header.Set(HeaderSignature, "sha256="+Sign(w.cfg.Secret, body))
	}
	resp, err := w.client.Do(req)
	if err != nil {
		return withoutURL(err)
	}
	// an unread body would prevent reuse of the connection
	_, _ = io.Copy(io.Discard, io.LimitReader(resp.Body, 64<<10))
	_ = resp.Body.Close()
	return statusError(resp.StatusCode)
}

// Sign returns the hex HMAC-SHA256 of body with the key secret.
func Sign(secret, body []byte) string {
	mac := hmac.New(sha256.New, secret)
	mac.Write(body)
	return hex.EncodeToString(mac.Sum(nil))
}

// statusError converts the status of a response to an error. Client errors other than 408 and 429
// wrap ErrRefused: the endpoint will never accept this notification, and retrying forever would
// block those that follow.
func statusError(status int) error {
	switch {
	case status >= 200 && status < 300:
		return nil
	case status >= 400 && status < 500 && status != http.StatusRequestTimeout && status != http.StatusTooManyRequests:
		return fmt.Errorf("%w: the webhook answered %d %s", ErrRefused, status, http.StatusText(status))
	}
	return fmt.Errorf("the webhook answered %d %s", status, http.StatusText(status))
}

// withoutURL strips the URL from an HTTP client's error, because it may contain a password or
// token.
func withoutURL(err error) error {
	var with *url.Error
	if errors.As(err, &with) {
		return with.Err
	}
	return err
}
