package identity

import (
	"context"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// OfTrustor is the check that the caller is the trustor of the target.
const OfTrustor = "user_id:%(target.trust.trustor_user_id)s"

// The rules for changes of trusts.
var (
	RuleCreateTrust = policy.DefineForTarget("identity:create_trust", OfTrustor)
	RuleDeleteTrust = policy.DefineForTarget("identity:delete_trust", Admin+" or "+OfTrustor)
)

// UsableTrust reports whether a trust exists, has not expired and has uses left.
func UsableTrust(t *identities.Trust, now structs.Time) bool {
	return t != nil && (t.ExpiresAt.IsZero() || t.ExpiresAt > now) && (t.RemainingUses == nil || *t.RemainingUses > 0)
}

// TrustTarget returns the target of the rules for trusts between two users.
func TrustTarget(trustor, trustee structs.UserID) policy.Target {
	return NewTarget("target.trust.trustor_user_id", string(trustor), "target.trust.trustee_user_id", string(trustee))
}

// CheckTrustAccess returns an error if the caller uses an application credential, which must not
// manage trusts even if it is unrestricted: a trust could reach beyond what the credential is for.
func CheckTrustAccess(caller policy.Caller) error {
	if caller.ApplicationCredID != "" ||
		caller.Claims != nil && slices.Contains(caller.Claims.Methods, "application_credential") {
		return Forbidden("Using method 'application_credential' is not allowed for managing trusts.")
	}
	return nil
}

// FindTrust returns a trust if a rule allows the caller to act on it. An unknown or unusable trust
// is KindNotFound for every caller, as in Keystone.
func (s *Service) FindTrust(st state.Reader, caller policy.Caller, rule *policy.Rule, id string) (*identities.Trust,
	error) {
	t := identities.GetTrust(st, id)
	if !UsableTrust(t, s.Time()) {
		return nil, NotFound("trust", id)
	}
	if err := caller.Authorize(rule, TrustTarget(t.TrustorID, t.TrusteeID)); err != nil {
		return nil, err
	}
	return t, CheckTrustAccess(caller)
}

// DeleteTrust removes a trust and all its redelegations. A caller who uses a trust can only remove
// redelegations of that trust.
func (s *Service) DeleteTrust(ctx context.Context, caller policy.Caller, id string) error {
	st, err := s.core.Read(ctx)
	if err != nil {
		return err
	}
	t, err := s.FindTrust(st, caller, RuleDeleteTrust, id)
	if err != nil {
		return err
	}
	if caller.TrustID != "" && !redelegatedFrom(st, t, caller.TrustID) {
		return ErrForbidden
	}
	_, err = identities.TrustDelete.Propose(ctx, s.core, &identities.TrustDeleteRequest{ID: t.ID})
	return err
}

// redelegatedFrom reports whether a trust is a direct or indirect redelegation of another one. The
// loop ends because each trust allows fewer redelegations than the one before it.
func redelegatedFrom(st state.Reader, t *identities.Trust, id string) bool {
	for ; t != nil && t.RedelegatedID != ""; t = identities.GetTrust(st, t.RedelegatedID) {
		if t.RedelegatedID == id {
			return true
		}
	}
	return false
}

// NewTrust has the values of a new trust.
type NewTrust struct {
	TrustorID     structs.UserID // has to be the caller
	TrusteeID     structs.UserID
	ProjectID     structs.ProjectID
	Roles         []RoleRef
	Impersonation bool
	RemainingUses *int         // nil for no limit
	ExpiresAt     structs.Time // 0 for never
	// AllowRedelegation lets the trustee delegate the roles further, Redelegations times in a row;
	// nil selects as often as possible.
	AllowRedelegation bool
	Redelegations     *int
	Extra             identities.Extra
}

// CreateTrust delegates roles of the caller on a project to another user. If the caller uses a
// trust, the new one is a redelegation of it.
func (s *Service) CreateTrust(ctx context.Context, caller policy.Caller, values *NewTrust) (*identities.Trust, error) {
	if err := caller.Authorize(RuleCreateTrust, TrustTarget(values.TrustorID, values.TrusteeID)); err != nil {
		return nil, err
	}
	if err := CheckTrustAccess(caller); err != nil {
		return nil, err
	}
	switch {
	case values.ProjectID != "" && len(values.Roles) == 0:
		return nil, Forbidden("At least one role should be specified")
	case caller.UserID != values.TrustorID:
		return nil, Forbidden("The authenticated user should match the trustor")
	}
	st, err := s.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	if identities.GetUser(st, values.TrusteeID) == nil {
		return nil, NotFound("user", values.TrusteeID)
	}
	t := identities.Trust{ID: nomadlike.NewHexID(), TrustorID: values.TrustorID, TrusteeID: values.TrusteeID,
		ProjectID: values.ProjectID, Impersonation: values.Impersonation, RemainingUses: values.RemainingUses,
		ExpiresAt: values.ExpiresAt, CreatedAt: s.Time(), Extra: values.Extra}
	if t.RoleIDs, err = trustedRoles(st, caller, values); err != nil {
		return nil, err
	}
	if err := s.checkExpiry(t.ExpiresAt); err != nil {
		return nil, err
	}
	if err := s.setRedelegations(&t, values); err != nil {
		return nil, err
	}
	if caller.TrustID != "" {
		if err := s.redelegate(st, caller.TrustID, &t, values); err != nil {
			return nil, err
		}
	}
	_, err = identities.TrustCreate.Propose(ctx, s.core, &identities.TrustCreateRequest{Trust: t})
	return &t, err
}

// checkExpiry returns an error if a time is set and not in the future.
func (s *Service) checkExpiry(at structs.Time) error {
	if !at.IsZero() && at <= s.Time() {
		return structs.Errorf(structs.KindInvalid, "The 'expires_at' must not be before now.%s", Malformed)
	}
	return nil
}

// redelegable reports whether the trustee of a new trust may delegate it further.
func (v *NewTrust) redelegable() bool {
	return v.AllowRedelegation && (v.Redelegations == nil || *v.Redelegations != 0)
}

// setRedelegations sets how often a trust may be redelegated.
func (s *Service) setRedelegations(t *identities.Trust, values *NewTrust) error {
	if !values.redelegable() {
		return nil
	}
	if values.Redelegations != nil && *values.Redelegations > *s.MaxRedelegations {
		return ErrForbidden
	}
	if t.RemainingUses != nil {
		return structs.Errorf(structs.KindInvalid, "remaining_uses must not be set if redelegation is allowed")
	}
	t.Redelegations = *s.MaxRedelegations
	if values.Redelegations != nil {
		t.Redelegations = *values.Redelegations
	}
	return nil
}

// redelegate makes a trust a redelegation of another one, within the limits of that one.
func (s *Service) redelegate(st state.Reader, from string, t *identities.Trust, values *NewTrust) error {
	source := identities.GetTrust(st, from)
	if source == nil {
		return ErrForbidden
	}
	t.RedelegatedID = source.ID
	if values.redelegable() {
		if values.Redelegations != nil && *values.Redelegations != source.Redelegations-1 {
			return ErrForbidden
		}
		t.Redelegations = max(0, source.Redelegations-1)
	}
	if t.ExpiresAt.IsZero() {
		t.ExpiresAt = source.ExpiresAt
	}
	if s.exceedsRedelegations(st, source) || !identities.HandsOn(source, t) {
		return ErrForbidden
	}
	return nil
}

// exceedsRedelegations reports whether a trust, or one that it was redelegated from, allows more
// redelegations than the configuration does now.
func (s *Service) exceedsRedelegations(st state.Reader, t *identities.Trust) bool {
	for ; t != nil; t = identities.GetTrust(st, t.RedelegatedID) {
		if t.Redelegations > *s.MaxRedelegations {
			return true
		}
	}
	return false
}

// trustedRoles returns the ids of the roles of a new trust. The original trustor has to have all of
// them on the project.
func trustedRoles(st state.Reader, caller policy.Caller, values *NewTrust) ([]structs.RoleID, error) {
	var ids []structs.RoleID
	for _, ref := range values.Roles {
		x, err := ref.find(st)
		if err != nil {
			return nil, err
		}
		ids = append(ids, x.ID)
	}
	slices.Sort(ids)
	ids = slices.Compact(ids)
	var has []*identities.Role
	if values.ProjectID != "" {
		p := identities.GetProject(st, values.ProjectID)
		if p == nil {
			return nil, NotFound("project", values.ProjectID)
		}
		has = OnProject(st, originalTrustor(st, caller), p)
	}
	for _, id := range ids {
		if !slices.ContainsFunc(has, func(x *identities.Role) bool { return x.ID == id }) {
			return nil, NotFound("role", id)
		}
	}
	return ids, nil
}

// originalTrustor returns the user whose roles the caller delegates: the caller, or the trustor of
// the first trust of the chain that the caller uses.
func originalTrustor(st state.Reader, caller policy.Caller) structs.UserID {
	original := caller.UserID
	for t := identities.GetTrust(st, caller.TrustID); t != nil; t = identities.GetTrust(st, t.RedelegatedID) {
		original = t.TrustorID
	}
	return original
}
