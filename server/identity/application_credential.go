package identity

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// secretBytes is the length of a generated secret.
const secretBytes = 64

// The rules for changes of application credentials.
var (
	RuleCreateApplicationCredential = policy.DefineForTarget("identity:create_application_credential",
		"user_id:%(user_id)s")
	RuleDeleteApplicationCredential = policy.DefineForTarget("identity:delete_application_credential",
		Admin+" or rule:owner")
)

// CheckNoTrust returns an error if the caller uses a trust, which must not manage application
// credentials: they would outlast the trust.
func CheckNoTrust(caller policy.Caller) error {
	if caller.TrustID != "" {
		return ErrForbidden
	}
	return nil
}

func checkUnrestricted(caller policy.Caller) error {
	if caller.Restricted() {
		return Forbidden("Using method 'application_credential' is not allowed for managing additional application " +
			"credentials.")
	}
	return nil
}

// FindApplicationCredential returns an application credential if a rule allows the caller to act on
// the credentials of its owner. user is the owner according to the request, which counts only if
// the credential does not exist.
func FindApplicationCredential(st state.Reader, caller policy.Caller, rule *policy.Rule, user structs.UserID,
	id string) (*identities.ApplicationCredential, error) {
	c := identities.GetApplicationCredential(st, id)
	if c != nil {
		user = c.UserID
	}
	if err := caller.Authorize(rule, policy.Target{UserID: user}); err != nil {
		return nil, err
	}
	if err := CheckNoTrust(caller); err != nil {
		return nil, err
	}
	if c == nil {
		return nil, NotFound("Application Credential", id)
	}
	return c, nil
}

// NewApplicationCredential has the values of a new application credential.
type NewApplicationCredential struct {
	Name, Description string
	Secret            string       // "" generates one
	Roles             []RoleRef    // none selects all roles of the caller's token
	ExpiresAt         structs.Time // 0 for never
	Unrestricted      bool
	AccessRules       []identities.AccessRule // with an id, or with the values of a new rule
}

// CreateApplicationCredential creates an application credential of the caller for the project of
// the caller's token. It returns the secret too, which is not stored.
func (s *Service) CreateApplicationCredential(ctx context.Context, caller policy.Caller, user structs.UserID,
	values *NewApplicationCredential) (c *identities.ApplicationCredential, secret string, err error) {
	if err := checkCreateApplicationCredential(caller, user); err != nil {
		return nil, "", err
	}
	st, err := s.core.Read(ctx)
	if err != nil {
		return nil, "", err
	}
	c = &identities.ApplicationCredential{ID: nomadlike.NewHexID(), UserID: user, ProjectID: caller.ProjectID,
		Name: values.Name, Description: values.Description, CreatedAt: s.Time(), ExpiresAt: values.ExpiresAt,
		Unrestricted: values.Unrestricted}
	if c.RoleIDs, err = rolesFromToken(st, caller.Claims, values.Roles); err != nil {
		return nil, "", err
	}
	if err := s.checkExpiry(c.ExpiresAt); err != nil {
		return nil, "", err
	}
	req := &identities.ApplicationCredentialCreateRequest{}
	if c.AccessRules, req.Rules, err = accessRules(st, caller, values.AccessRules); err != nil {
		return nil, "", err
	}
	secret = cmp.Or(values.Secret, newSecret())
	if c.SecretHash, err = s.Passwords.Hash(ctx, secret); err != nil {
		return nil, "", err
	}
	req.Credential = *c
	c, err = identities.ApplicationCredentialCreate.Propose(ctx, s.core, req)
	return c, secret, err
}

func checkCreateApplicationCredential(caller policy.Caller, user structs.UserID) error {
	if err := caller.Authorize(RuleCreateApplicationCredential, policy.Target{UserID: user}); err != nil {
		return err
	}
	if err := CheckNoTrust(caller); err != nil {
		return err
	}
	if err := checkUnrestricted(caller); err != nil {
		return err
	}
	if caller.UserID != user || caller.Claims == nil {
		return Forbidden("Cannot create an application credential for another user.")
	}
	if caller.ProjectID == "" {
		return invalidAppCred("it is made with a token on the project that it is for")
	}
	return nil
}

func invalidAppCred(detail string) error {
	return structs.Errorf(structs.KindInvalid, "Invalid application credential: %s", detail)
}

func newSecret() string {
	var b [secretBytes]byte
	_, _ = rand.Read(b[:]) // crypto/rand never fails
	return base64.RawURLEncoding.EncodeToString(b[:])
}

// rolesFromToken returns the ids of the requested roles and of the roles that they imply, or of all
// roles of the token. The token has to have each of them: its user may have further roles, which a
// delegated token must not obtain.
func rolesFromToken(st state.Reader, t *policy.Token, requested []RoleRef) ([]structs.RoleID, error) {
	ids := slices.Clone(t.RoleIDs)
	if len(requested) > 0 {
		ids = nil
		for _, ref := range requested {
			x, err := ref.find(st)
			if err != nil {
				return nil, err
			}
			ids = append(ids, x.ID)
		}
		ids = Implied(st, ids)
	}
	for _, id := range ids {
		if !slices.Contains(t.RoleIDs, id) {
			return nil, invalidAppCred("Cannot create an application credential with unassigned role")
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids), nil
}

// accessRules returns the ids of the requested access rules, and those of them that have to be
// created. The state machine reuses a rule of the user with the same values.
func accessRules(st state.Reader, caller policy.Caller, requested []identities.AccessRule) (ids []string,
	created []identities.AccessRule, err error) {
	var all []identities.AccessRule
	for _, a := range requested {
		if a.ID != "" {
			x := identities.GetAccessRule(st, a.ID)
			if x == nil || x.UserID != caller.UserID {
				return nil, nil, NotFound("Access Rule", a.ID)
			}
			ids, all = append(ids, a.ID), append(all, *x)
			continue
		}
		if a.Service == "" || a.Method == "" || a.Path == "" {
			return nil, nil, Missing("service, method and path", "access rule")
		}
		a.ID, a.UserID = nomadlike.NewOrderedHexID(), caller.UserID // rules are listed by id
		ids, all, created = append(ids, a.ID), append(all, a), append(created, a)
	}
	return ids, created, checkAccessRules(caller.Claims, all)
}

// checkAccessRules returns an error if the token has access rules and a new credential would allow
// requests that the token does not allow.
func checkAccessRules(t *policy.Token, rules []identities.AccessRule) error {
	if t.AccessRules == nil {
		return nil
	}
	notAllowed := func(x identities.AccessRule) bool {
		return !slices.Contains(t.AccessRules, policy.AccessRule{Service: x.Service, Method: x.Method, Path: x.Path})
	}
	if len(rules) == 0 || slices.ContainsFunc(rules, notAllowed) {
		return invalidAppCred("Cannot create an application credential with access rules that the token has not")
	}
	return nil
}

// DeleteApplicationCredential removes an application credential.
func (s *Service) DeleteApplicationCredential(ctx context.Context, caller policy.Caller, user structs.UserID,
	id string) error {
	st, err := s.core.Read(ctx)
	if err != nil {
		return err
	}
	if _, err := FindApplicationCredential(st, caller, RuleDeleteApplicationCredential, user, id); err != nil {
		return err
	}
	if err := checkUnrestricted(caller); err != nil {
		return err
	}
	_, err = identities.ApplicationCredentialDelete.Propose(ctx, s.core,
		&identities.ApplicationCredentialDeleteRequest{ID: id})
	return err
}
