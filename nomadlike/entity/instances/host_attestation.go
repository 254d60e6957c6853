package instances

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Verdict is what a verifier says of a host.
type Verdict string

// The verdicts are the values of Nova's extra spec trust:trusted_host.
const (
	Trusted   Verdict = "trusted"
	Untrusted Verdict = "untrusted"
	Unknown   Verdict = "unknown"
)

// TraitTrusted is the trait of hosts with the verdict Trusted. Neither a client nor an operator can set it.
const TraitTrusted = "CUSTOM_ATTESTED_HOST"

// Attestation is the result of the verifications of a host's present session. It is constant.
type Attestation struct {
	Verdict Verdict      `codec:"v"`
	Reason  string       `codec:"r,omitempty"`
	At      structs.Time `codec:"t,omitempty"` // of the verdict; 0 if there never was one
	Expires structs.Time `codec:"x,omitempty"` // 0 if the verdict has expired, or there never was one
	AskedAt structs.Time `codec:"a"`           // of the last attempt
	Error   string       `codec:"e,omitempty"` // why the last attempt gave no verdict
}

// Expired reports whether a verdict still counts although its time has passed. a may be nil.
func (a *Attestation) Expired(now structs.Time) bool {
	return a != nil && !a.Expires.IsZero() && a.Expires <= now
}

// Verdict returns the verdict on the host, which is Unknown without an attestation.
func (h *Host) Verdict() Verdict {
	if h.Attestation == nil {
		return Unknown
	}
	return h.Attestation.Verdict
}

// SetAttestation replaces the attestation, which may be nil, and adds or removes TraitTrusted. Call it
// after each other change of the traits, too.
func (h *Host) SetAttestation(a *Attestation) {
	h.Attestation = a
	switch i, has := slices.Index(h.Traits, TraitTrusted), h.Verdict() == Trusted; {
	case has && i < 0:
		h.Traits, h.Class = slices.Sorted(slices.Values(append(slices.Clip(h.Traits), TraitTrusted))), 0
	case !has && i >= 0:
		h.Traits = slices.DeleteFunc(slices.Clone(h.Traits), func(t string) bool { return t == TraitTrusted })
		h.Class = 0 // it covers the traits; the scheduler computes a missing one
	}
}

// HostAttestRequest records attempts to verify hosts. An attempt without a verdict leaves the earlier
// verdict. One for another epoch, or that is not newer than the stored one, is skipped.
type HostAttestRequest struct {
	Attempts []HostAttempt `codec:"a"`
}

// HostAttempt is one attempt to verify a host.
type HostAttempt struct {
	HostID      structs.HostID `codec:"h"`
	Epoch       uint64         `codec:"e"`
	Attestation Attestation    `codec:"a"`
}

// AttestationExpireRequest makes the verdicts Unknown that have expired at Now.
type AttestationExpireRequest struct {
	Now structs.Time `codec:"now"`
}
