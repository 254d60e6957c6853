package audit

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"slices"

	"github.com/kilonova-cloud/kilonova/server/notification"
)

type webhook struct{ *notification.Webhook }

// NewWebhook returns a sink that posts JSON arrays of records, signed like notifications if there is
// a secret.
func NewWebhook(url, secret string) Sink {
	return webhook{notification.NewWebhook(notification.WebhookConfig{URL: url, Secret: []byte(secret)})}
}

func (webhook) Name() string { return "webhook" }

func (w webhook) Send(ctx context.Context, records [][]byte) error {
	body := slices.Concat([]byte("["), bytes.Join(records, []byte(",")), []byte("]"))
	id := sha256.Sum256(body) // the same when the request is repeated
	return w.Post(ctx, "audit", hex.EncodeToString(id[:16]), body)
}
