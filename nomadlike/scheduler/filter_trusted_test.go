package scheduler

import (
	"testing"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
)

func TestTrustedFilter(t *testing.T) {
	t.Parallel()
	is := func(v instances.Verdict) func(*instances.Host) {
		return func(h *instances.Host) { h.SetAttestation(&instances.Attestation{Verdict: v}) }
	}
	const name = "TrustedFilter"
	why := func(has, wants string) string {
		return "host-1: its attestation is " + has + `, and the flavor wants "` + wants + `"`
	}
	trusted := specs(specTrust, "trusted")
	runFilterCases(t, []filterCase{
		{name: "trusted", host: is(instances.Trusted), request: trusted},
		{name: "untrusted", host: is(instances.Untrusted), request: trusted, refused: name,
			why: why("untrusted", "trusted")},
		{name: "never verified", request: trusted, refused: name, why: why("unknown", "trusted")},
		{name: "listed", request: trusted, filters: []string{name}, refused: name, why: why("unknown", "trusted")},
		{name: "no extra spec", host: is(instances.Untrusted), filters: []string{name}},
		{name: "wants untrusted", host: is(instances.Untrusted), request: specs(specTrust, "untrusted")},
		{name: "too trusted", host: is(instances.Trusted), request: specs(specTrust, "untrusted"), refused: name,
			why: why("trusted", "untrusted")},
		{name: "by trait", host: is(instances.Trusted), request: specs("trait:"+instances.TraitTrusted, "required")},
	})
}
