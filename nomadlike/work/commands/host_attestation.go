package commands

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// HostAttest records what a verifier has said of hosts.
var HostAttest = fsm.Register(820, "host-attest",
	func(tx *state.Txn, r *instances.HostAttestRequest) (fsm.None, error) {
		for _, attempt := range r.Attempts {
			h, a := instances.GetHost(tx, attempt.HostID), attempt.Attestation
			if h == nil || h.Epoch != attempt.Epoch || h.Attestation != nil && h.Attestation.AskedAt >= a.AskedAt {
				continue
			}
			if old := h.Attestation; a.Verdict == "" && old != nil {
				a.Verdict, a.Reason, a.At, a.Expires = old.Verdict, old.Reason, old.At, old.Expires
			} else if a.Verdict == "" {
				a.Verdict = instances.Unknown
			}
			putAttestation(tx, h, a)
		}
		return fsm.None{}, nil
	})

// AttestationExpire ends the verdicts that have expired.
var AttestationExpire = fsm.Register(821, "attestation-expire",
	func(tx *state.Txn, r *instances.AttestationExpireRequest) (fsm.None, error) {
		for _, h := range slices.Collect(instances.Hosts(tx)) {
			if h.Attestation.Expired(r.Now) {
				a := *h.Attestation
				a.Verdict, a.Reason, a.Expires = instances.Unknown, "the verdict "+string(a.Verdict)+" has expired", 0
				putAttestation(tx, h, a)
			}
		}
		return fsm.None{}, nil
	})

func putAttestation(tx *state.Txn, old *instances.Host, a instances.Attestation) {
	h := old.Copy()
	h.SetAttestation(&a)
	instances.PutHost(tx, h)
	if !slices.Equal(h.Traits, old.Traits) {
		instances.RaiseProviderGeneration(tx, structs.ProviderID(h.ID))
	}
}
