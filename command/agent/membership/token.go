package membership

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"errors"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/admission"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Token is the content of a join token. Servers check the role and the host against their own
// record, so changing them gains nothing.
type Token struct {
	ID      string         `json:"i"`
	Secret  string         `json:"s"`
	Pin     string         `json:"ca"` // fingerprint of the CA's certificate
	Servers []string       `json:"a"`  // RPC addresses
	Server  bool           `json:"srv,omitempty"`
	HostID  structs.HostID `json:"h,omitempty"`
}

const tokenPrefix = "knjoin1."

// ParseToken decodes a join token. Its error does not contain the text.
func ParseToken(text string) (*Token, error) {
	encoded, ok := strings.CutPrefix(strings.TrimSpace(text), tokenPrefix)
	data, err := base64.RawURLEncoding.DecodeString(encoded)
	t := &Token{}
	if !ok || err != nil || json.Unmarshal(data, t) != nil || len(t.Servers) == 0 {
		return nil, errors.New("invalid join token (want the whole line that `kilonova join-token create` prints)")
	}
	return t, nil
}

// CreateToken stores a new token, and returns its record and its text. host is "" for new machines.
func (m *Member) CreateToken(ctx context.Context, server bool, host structs.HostID,
	ttl time.Duration) (*admission.Token, string, error) {
	if m.authority == nil {
		return nil, "", structs.Errorf(structs.KindConflict,
			"this server has no CA of its own, so agents join without tokens (want tls.auto)")
	}
	t := Token{ID: strings.ToLower(rand.Text()[:10]), Secret: rand.Text(), Server: server, HostID: host,
		Pin: rpc.Fingerprint(m.authority.Certificate().Raw), Servers: m.peers()}
	data, err := json.Marshal(t)
	if err != nil {
		return nil, "", err
	}
	now := structs.TimeOf(time.Now())
	record := &admission.Token{ID: t.ID, Hash: rpc.Fingerprint([]byte(t.Secret)), Server: server, HostID: host,
		CreatedAt: now, ExpiresAt: now.Add(ttl)}
	if _, err := admission.TokenCreate.Propose(ctx, m.server, record); err != nil {
		return nil, "", err
	}
	return record, tokenPrefix + base64.RawURLEncoding.EncodeToString(data), nil
}
