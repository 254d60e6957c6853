package scheduler

import "fmt"

// specTrust is the extra spec that names the verdict which a host must have.
const specTrust = "trust:trusted_host"

// trustedFilter is Nova's TrustedFilter. Unlike there, it runs whenever a flavor has the extra spec, so
// that no instance that needs a trusted host gets another one.
type trustedFilter struct{}

func (trustedFilter) name() string          { return "TrustedFilter" }
func (trustedFilter) applies(q *query) bool { return q.ExtraSpecs[specTrust] != "" }
func (trustedFilter) pass(q *query, h *candidate) bool {
	return string(h.host.Verdict()) == q.ExtraSpecs[specTrust]
}
func (trustedFilter) why(q *query, h *candidate) string {
	return fmt.Sprintf("its attestation is %s, and the flavor wants %q", h.host.Verdict(), q.ExtraSpecs[specTrust])
}
