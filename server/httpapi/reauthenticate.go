package httpapi

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

var errTokenEnded = structs.Errorf(structs.KindUnauthorized, "the token has expired, was revoked or has lost a role")

// Reauthenticate returns an error if the caller has lost rights since the request began. Call it
// after a wait whose length the client controls, or a request that is held open outlasts a revocation.
func (r *Request) Reauthenticate() error {
	if err := r.call.syncIdentities(); err != nil {
		return err
	}
	r.CutOff = r.call.cutOff
	return r.VerifyToken()
}

// VerifyToken is Reauthenticate with the state that this server has. It suits streams.
func (r *Request) VerifyToken() error {
	if r.Token == nil {
		return nil
	}
	t, err := r.call.verify()
	if structs.IsKind(err, structs.KindUnavailable) {
		return err
	}
	lost := func(role string) bool { return !slices.Contains(t.Roles, role) }
	if err != nil || slices.ContainsFunc(r.Token.Roles, lost) {
		return errTokenEnded
	}
	return nil
}
