package guestdata

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"time"
)

// Token returns a token of the metadata service for the guest. It is valid on every host until the time end.
// A guest without options has no key: its tokens protect nothing, because it needs none.
func (g *Guest) Token(end time.Time) string {
	expiry := binary.BigEndian.AppendUint64(nil, uint64(end.UnixMilli()))
	mac := hmac.New(sha256.New, g.Options.Key)
	mac.Write([]byte(g.ID))
	mac.Write(expiry)
	return base64.RawURLEncoding.EncodeToString(mac.Sum(expiry))
}

// Accepts reports whether a token is the guest's, and valid at the time now.
func (g *Guest) Accepts(token string, now time.Time) bool {
	raw, _ := base64.RawURLEncoding.DecodeString(token) // compared as text below
	if len(raw) < 8 {
		return false
	}
	end := time.UnixMilli(int64(binary.BigEndian.Uint64(raw)))
	return now.Before(end) && hmac.Equal([]byte(token), []byte(g.Token(end)))
}
