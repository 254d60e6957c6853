package identities

import (
	"iter"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Credential is a secret of a user other than the password: an EC2 key pair, a TOTP seed, or any
// data that a client stores here. Only the Identity API returns Blob, to callers who may see it. It
// must not appear in logs or events.
type Credential struct {
	structs.Meta
	ID        string            `codec:"id"` // for type ec2 the SHA-256 of the access key, as in Keystone
	UserID    structs.UserID    `codec:"u"`
	ProjectID structs.ProjectID `codec:"p,omitempty"`
	Type      string            `codec:"type"` // ec2, totp, cert, ...
	Blob      string            `codec:"blob" json:"-"`
	// trust that it was created with; limits what its holder may do
	TrustID   string `codec:"trust,omitempty"`
	AppCredID string `codec:"appcred,omitempty"` // like TrustID, for application credentials
	Extra     Extra  `codec:"extra,omitempty"`
	LastStep  int64  `codec:"step,omitempty"` // for type totp the time step of the last accepted passcode
}

// CredentialWriteRequest creates a credential or replaces an existing one (see Index). It fails
// with KindConflict if the id is taken, and with ErrChanged if Index is out of date.
type CredentialWriteRequest struct {
	Credential Credential `codec:"c"`
	Index      uint64     `codec:"ix,omitempty"` // ModifyIndex of the version to replace; 0 creates a new record
}

// CredentialDeleteRequest removes a credential.
type CredentialDeleteRequest struct {
	ID string `codec:"id"`
}

// TOTPUseRequest uses up the passcode of a time step. It fails with KindUnauthorized if a passcode
// of this step or a later one was used before.
type TOTPUseRequest struct {
	ID   string `codec:"id"`
	Step int64  `codec:"step"`
}

var credentialTable = state.NewTable("credentials", func(v *Credential) []string { return []string{v.ID} },
	state.NewIndex("user", func(v *Credential, keys *state.Keys) { keys.Add(string(v.UserID)) }),
	state.NewIndex("project", func(v *Credential, keys *state.Keys) { keys.Add(string(v.ProjectID)) }))

// GetCredential returns a credential by id, or nil.
func GetCredential(r state.Reader, id string) *Credential { return credentialTable.Get(r, id) }

// Credentials iterates over all credentials by id.
func Credentials(r state.Reader) iter.Seq[*Credential] { return credentialTable.All(r) }

// CredentialsOfUser iterates over the credentials of a user, by id.
func CredentialsOfUser(r state.Reader, u structs.UserID) iter.Seq[*Credential] {
	return credentialTable.Scan(r, "user", string(u))
}

// CredentialsOnProject iterates over the credentials on a project, by id.
func CredentialsOnProject(r state.Reader, p structs.ProjectID) iter.Seq[*Credential] {
	return credentialTable.Scan(r, "project", string(p))
}

// PutCredential stores a credential.
func PutCredential(t *state.Txn, v *Credential) { credentialTable.Put(t, v) }

// DeleteCredential removes a credential and returns it, or nil.
func DeleteCredential(t *state.Txn, id string) *Credential { return credentialTable.Delete(t, id) }

// maxCredentials is the maximum number of credentials of one user, and of application credentials.
// It keeps users from filling the replicated state.
const maxCredentials = 1000

// CredentialWrite creates or updates a credential.
var CredentialWrite = fsm.RegisterOnce(88, "credential-write",
	func(tx *state.Txn, r *CredentialWriteRequest) (*Credential, error) {
		c := &r.Credential
		old := GetCredential(tx, c.ID)
		if r.Index == 0 && old != nil {
			return nil, structs.Errorf(structs.KindConflict,
				"Conflict occurred attempting to store credential - Duplicate entry found with ID %s.", c.ID)
		}
		if err := checkVersion(old, r.Index); err != nil {
			return nil, err
		}
		if GetUser(tx, c.UserID) == nil {
			return nil, notFound("user", c.UserID)
		}
		if c.ProjectID != "" && GetProject(tx, c.ProjectID) == nil {
			return nil, notFound("project", c.ProjectID)
		}
		if old == nil {
			n := 0
			for range CredentialsOfUser(tx, c.UserID) {
				n++
			}
			if n >= maxCredentials {
				return nil, structs.Errorf(structs.KindForbidden,
					"Unable to create additional credentials, maximum of %d already exceeded for user.", maxCredentials)
			}
		}
		PutCredential(tx, c)
		return c, nil
	})

// CredentialDelete removes a credential.
var CredentialDelete = fsm.RegisterOnce(89, "credential-delete",
	func(tx *state.Txn, r *CredentialDeleteRequest) (fsm.None, error) {
		if DeleteCredential(tx, r.ID) == nil {
			return fsm.None{}, notFound("credential", r.ID)
		}
		return fsm.None{}, nil
	})

// TOTPUse uses up a passcode, so that nobody who has observed it can log in with it again.
var TOTPUse = fsm.RegisterOnce(96, "totp-use", func(tx *state.Txn, r *TOTPUseRequest) (fsm.None, error) {
	old := GetCredential(tx, r.ID)
	if old == nil || old.LastStep >= r.Step {
		return fsm.None{}, structs.Errorf(structs.KindUnauthorized,
			"The request you have made requires authentication.")
	}
	c := *old
	c.LastStep = r.Step
	PutCredential(tx, &c)
	return fsm.None{}, nil
})
