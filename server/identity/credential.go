package identity

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// OfCredentialOwner is the check that the caller owns the target credential.
const OfCredentialOwner = "user_id:%(target.credential.user_id)s"

const ec2Manager = Admin + " or (role:member and " + OfCredentialOwner + ")"

// The rules for changes of credentials.
var (
	RuleCreateCredential    = policy.DefineForTarget("identity:create_credential", Admin+" or "+OfCredentialOwner)
	RuleUpdateCredential    = policy.DefineForTarget("identity:update_credential", Admin+" or "+OfCredentialOwner)
	RuleDeleteCredential    = policy.DefineForTarget("identity:delete_credential", Admin+" or "+OfCredentialOwner)
	RuleCreateEC2Credential = policy.DefineForTarget("identity:ec2_create_credential", ec2Manager)
	RuleDeleteEC2Credential = policy.DefineForTarget("identity:ec2_delete_credential", ec2Manager)
)

// EC2Type is the type of credentials that hold the keys for signed EC2 and S3 requests.
const EC2Type = "ec2"

// EC2Keys is the blob of an ec2 credential.
type EC2Keys struct {
	Access  string `json:"access"`
	Secret  string `json:"secret"`
	Trust   string `json:"trust_id,omitempty"`
	AppCred string `json:"app_cred_id,omitempty"`
}

// EC2KeysOf returns the keys of an ec2 credential. They are empty if a client stored a blob of
// another form.
func EC2KeysOf(c *identities.Credential) (k EC2Keys) {
	_ = json.Unmarshal([]byte(c.Blob), &k)
	return k
}

// IsEC2 reports whether a credential is an ec2 credential.
func IsEC2(c *identities.Credential) bool { return strings.EqualFold(c.Type, EC2Type) }

// EC2CredentialID returns the id of the credential with an access key.
func EC2CredentialID(access string) string {
	sum := sha256.Sum256([]byte(access))
	return hex.EncodeToString(sum[:])
}

// CredentialTarget returns the target of the rules for credentials; c may be nil.
func CredentialTarget(c *identities.Credential) policy.Target {
	if c == nil {
		return policy.Target{}
	}
	return NewTarget("target.credential.user_id", string(c.UserID))
}

var errOutOfScope = Forbidden("Credential project does not match the project scope of the delegated token")

// CheckDelegation returns an error if the caller uses a trust or an application credential and the
// credential was not created with the same one. Other credentials stand for more than was
// delegated.
func CheckDelegation(caller policy.Caller, c *identities.Credential) error {
	if caller.Delegated() && (c.ProjectID != caller.ProjectID || c.TrustID != caller.TrustID ||
		c.AppCredID != caller.ApplicationCredID) {
		return errOutOfScope
	}
	return nil
}

// checkManageEC2 returns an error if the caller uses a restricted application credential to manage
// the keys for signed requests.
func checkManageEC2(caller policy.Caller, c *identities.Credential) error {
	if caller.Restricted() && IsEC2(c) {
		return Forbidden("Using method 'application_credential' is not allowed for managing additional credentials.")
	}
	return nil
}

// FindCredential returns a credential if a rule allows the caller to act on it.
func FindCredential(st state.Reader, caller policy.Caller, rule *policy.Rule, id string) (*identities.Credential,
	error) {
	return authorizeCredential(caller, rule, identities.GetCredential(st, id), id)
}

// FindEC2Credential returns a user's credential with an access key if a rule allows the caller to
// act on it.
func FindEC2Credential(st state.Reader, caller policy.Caller, rule *policy.Rule, user structs.UserID,
	access string) (*identities.Credential, error) {
	id := EC2CredentialID(access)
	c := identities.GetCredential(st, id)
	if c != nil && (!IsEC2(c) || c.UserID != user) {
		c = nil
	}
	if c == nil { // users may learn which keys they do not have
		if err := caller.Authorize(rule, CredentialTarget(&identities.Credential{UserID: user})); err != nil {
			return nil, err
		}
		return nil, NotFound("credential", id)
	}
	return authorizeCredential(caller, rule, c, id)
}

func authorizeCredential(caller policy.Caller, rule *policy.Rule, c *identities.Credential,
	id string) (*identities.Credential, error) {
	if err := caller.Authorize(rule, CredentialTarget(c)); err != nil {
		return nil, err
	}
	if c == nil {
		return nil, NotFound("credential", id)
	}
	return c, CheckDelegation(caller, c)
}

// CreateCredential creates a credential for a user; apply sets the other values. A credential that
// is created with a trust or an application credential is bound to it.
func (s *Service) CreateCredential(ctx context.Context, caller policy.Caller, user structs.UserID,
	apply func(*identities.Credential) error) (*identities.Credential, error) {
	c := &identities.Credential{ID: nomadlike.NewHexID(), UserID: user, TrustID: caller.TrustID,
		AppCredID: caller.ApplicationCredID}
	if err := caller.Authorize(RuleCreateCredential, CredentialTarget(c)); err != nil {
		return nil, err
	}
	if err := apply(c); err != nil {
		return nil, err
	}
	if err := checkManageEC2(caller, c); err != nil {
		return nil, err
	}
	// a totp seed can log its user in without the limits of the delegation
	if caller.Delegated() && (c.UserID != caller.UserID || strings.EqualFold(c.Type, "totp")) {
		return nil, errOutOfScope
	}
	if err := CheckDelegation(caller, c); err != nil {
		return nil, err
	}
	if IsEC2(c) {
		if err := prepareEC2(c); err != nil {
			return nil, err
		}
	}
	_, err := identities.CredentialWrite.Propose(ctx, s.core, &identities.CredentialWriteRequest{Credential: *c})
	return c, err
}

// CreateEC2Credential creates keys with which a user signs requests for a project.
func (s *Service) CreateEC2Credential(ctx context.Context, caller policy.Caller, user structs.UserID,
	project structs.ProjectID) (*identities.Credential, error) {
	if err := caller.Authorize(RuleCreateEC2Credential,
		NewTarget("target.credential.user_id", string(user))); err != nil {
		return nil, err
	}
	if err := checkUnrestricted(caller); err != nil {
		return nil, err
	}
	st, err := s.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	if identities.GetUser(st, user) == nil {
		return nil, NotFound("user", user)
	}
	if identities.GetProject(st, project) == nil {
		return nil, NotFound("project", project)
	}
	if caller.Delegated() && (project != caller.ProjectID || user != caller.UserID) {
		return nil, Forbidden("EC2 credential project does not match the project scope of the delegated token")
	}
	keys := EC2Keys{Access: nomadlike.NewHexID(), Secret: nomadlike.NewHexID(), Trust: caller.TrustID,
		AppCred: caller.ApplicationCredID}
	blob, _ := json.Marshal(keys) // a struct of strings
	c := &identities.Credential{ID: EC2CredentialID(keys.Access), UserID: user, ProjectID: project, Type: EC2Type,
		Blob: string(blob), TrustID: keys.Trust, AppCredID: keys.AppCred}
	_, err = identities.CredentialWrite.Propose(ctx, s.core, &identities.CredentialWriteRequest{Credential: *c})
	return c, err
}

// delegationKeys are the keys of an ec2 credential's blob that name the delegation that it was
// created with. They are for clients: the service uses the fields of the credential.
var delegationKeys = []string{"trust_id", "app_cred_id", "access_token_id", "access_id"}

func parseEC2Blob(text string) (map[string]any, error) {
	var blob map[string]any
	if err := json.Unmarshal([]byte(text), &blob); err != nil {
		return nil, structs.Errorf(structs.KindInvalid, "Invalid blob in credential")
	}
	if len(blob) == 0 {
		return nil, Missing("blob", "credential")
	}
	if access, _ := blob["access"].(string); access == "" {
		return nil, Missing("access", "credential")
	}
	return blob, nil
}

// prepareEC2 sets the id of a new ec2 credential and adds its delegation to the blob.
func prepareEC2(c *identities.Credential) error {
	c.Type = EC2Type
	if c.ProjectID == "" {
		return Missing("project_id", "credential")
	}
	blob, err := parseEC2Blob(c.Blob)
	if err != nil {
		return err
	}
	c.ID = EC2CredentialID(blob["access"].(string))
	for _, k := range delegationKeys {
		if blob[k] != nil {
			return structs.Errorf(structs.KindInvalid, "%s can not be set for credential", k)
		}
	}
	if c.TrustID == "" && c.AppCredID == "" {
		return nil
	}
	if c.TrustID != "" {
		blob["trust_id"] = c.TrustID
	}
	if c.AppCredID != "" {
		blob["app_cred_id"] = c.AppCredID
	}
	text, _ := json.Marshal(blob) // it was decoded from JSON
	c.Blob = string(text)
	return nil
}

// UpdateCredential changes a credential; apply sets the new values.
func (s *Service) UpdateCredential(ctx context.Context, caller policy.Caller, id string,
	apply func(*identities.Credential) error) (*identities.Credential, error) {
	return fsm.Retry(ctx, s.core, func(st state.Reader) (*identities.Credential, error) {
		old, err := FindCredential(st, caller, RuleUpdateCredential, id)
		if err != nil {
			return nil, err
		}
		c := *old
		if err := apply(&c); err != nil {
			return nil, err
		}
		if err := checkEC2Update(old, &c); err != nil {
			return nil, err
		}
		// the caller must be allowed to act on the changed credential too, which may have another
		// owner
		if _, err := authorizeCredential(caller, RuleUpdateCredential, &c, id); err != nil {
			return nil, err
		}
		if caller.Delegated() && (c.UserID != old.UserID || c.Type != old.Type) {
			return nil, errOutOfScope
		}
		if err := checkManageEC2(caller, &c); err != nil {
			return nil, err
		}
		_, err = identities.CredentialWrite.Propose(ctx, s.core, &identities.CredentialWriteRequest{
			Credential: c, Index: old.ModifyIndex})
		return &c, err
	})
}

// checkEC2Update returns an error if an ec2 credential would become unusable, or if its blob would
// name another delegation.
func checkEC2Update(old, c *identities.Credential) error {
	if !IsEC2(c) && !IsEC2(old) {
		return nil
	}
	if IsEC2(c) {
		c.Type = EC2Type
		if c.ProjectID == "" {
			return Missing("project_id", "credential")
		}
	}
	if c.Blob == old.Blob && IsEC2(old) {
		return nil
	}
	blob, err := parseEC2Blob(c.Blob)
	if err != nil {
		return err
	}
	var previous map[string]any
	if IsEC2(old) {
		_ = json.Unmarshal([]byte(old.Blob), &previous) // it was checked when it was stored
	}
	for _, k := range delegationKeys {
		if blob[k] != previous[k] {
			return structs.Errorf(structs.KindInvalid, "%s can not be updated for credential", k)
		}
	}
	return nil
}

// DeleteCredential removes a credential.
func (s *Service) DeleteCredential(ctx context.Context, caller policy.Caller, id string) error {
	st, err := s.core.Read(ctx)
	if err != nil {
		return err
	}
	c, err := FindCredential(st, caller, RuleDeleteCredential, id)
	if err != nil {
		return err
	}
	return s.deleteCredential(ctx, caller, c)
}

// DeleteEC2Credential removes a user's credential with an access key.
func (s *Service) DeleteEC2Credential(ctx context.Context, caller policy.Caller, user structs.UserID,
	access string) error {
	st, err := s.core.Read(ctx)
	if err != nil {
		return err
	}
	c, err := FindEC2Credential(st, caller, RuleDeleteEC2Credential, user, access)
	if err != nil {
		return err
	}
	return s.deleteCredential(ctx, caller, c)
}

func (s *Service) deleteCredential(ctx context.Context, caller policy.Caller, c *identities.Credential) error {
	if err := checkManageEC2(caller, c); err != nil {
		return err
	}
	_, err := identities.CredentialDelete.Propose(ctx, s.core, &identities.CredentialDeleteRequest{ID: c.ID})
	return err
}
