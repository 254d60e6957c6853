package token

import (
	"crypto/hmac"
	"crypto/sha1" //nolint:gosec // RFC 6238's default, and what every authenticator has
	"crypto/subtle"
	"encoding/base32"
	"encoding/binary"
	"fmt"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/identity"
)

const (
	totpPeriod = 30 // length of a step in seconds
	totpDigits = 6
	// totpBefore is how many steps before the current one are accepted too, Keystone's
	// included_previous_windows.
	totpBefore = 1
)

// totp returns the passcode of a step (RFC 6238, RFC 4226).
func totp(seed []byte, step int64) string {
	mac := hmac.New(sha1.New, seed)
	_ = binary.Write(mac, binary.BigEndian, step) // writing to a hash never fails
	sum := mac.Sum(nil)
	at := sum[len(sum)-1] & 15
	n := binary.BigEndian.Uint32(sum[at:]) & 0x7fffffff
	return fmt.Sprintf("%0*d", totpDigits, n%1000000)
}

// Passcode returns the passcode that an authenticator shows at a time.
func Passcode(seed []byte, at time.Time) string { return totp(seed, at.Unix()/totpPeriod) }

// totpSeed decodes a credential's blob: base32 with or without padding. It returns nil if the blob
// is invalid.
func totpSeed(blob string) []byte {
	seed, err := base32.StdEncoding.WithPadding(base32.NoPadding).DecodeString(strings.TrimRight(blob, "="))
	if err != nil {
		return nil
	}
	return seed
}

// totpStep returns the step that a passcode belongs to, or 0 if the credential has no such passcode
// that may still be used.
func totpStep(c *identities.Credential, passcode string, now structs.Time) int64 {
	seed := totpSeed(c.Blob)
	if len(seed) == 0 {
		return 0
	}
	var found int64
	last := now.Time().Unix() / totpPeriod
	for step := last - totpBefore; step <= last; step++ {
		if subtle.ConstantTimeCompare([]byte(totp(seed, step)), []byte(passcode)) == 1 && step > c.LastStep {
			found = step
		}
	}
	return found
}

// checkTOTP authenticates by a passcode of one of the user's totp credentials. The state machine
// lets only one login use a passcode.
func (a *attempt) checkTOTP(p *TOTP) error {
	u := p.User.findUser(a.st)
	// A passcode has few digits. Hashing it makes guessing as slow as guessing a password.
	if a.req.Password == nil {
		if _, err := a.compare(p.User.ID+p.User.Name, nil, p.Passcode); err != nil {
			return err
		}
	}
	// Users create their own seeds. One must not be a password that outlasts every reset.
	alone := a.user == "" && a.req.ApplicationCredential == nil
	if !a.users.CanLogIn(a.st, u, a.now) || alone && identity.MultiFactorRules(u) == nil {
		return a.refuse(u)
	}
	for c := range identities.CredentialsOfUser(a.st, u.ID) {
		if c.Type != "totp" || c.TrustID != "" || c.AppCredID != "" {
			continue
		}
		if c.ID == a.totp { // the first attempt has used the passcode
			return a.authenticated(u.ID, "totp")
		}
		if step := totpStep(c, p.Passcode, a.now); step > 0 {
			if _, err := identities.TOTPUse.Propose(a.ctx, a.auth.core, &identities.TOTPUseRequest{
				ID: c.ID, Step: step}); err != nil {
				return err
			}
			a.totp = c.ID
			return a.authenticated(u.ID, "totp")
		}
	}
	return a.refuse(u)
}
