package compute

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// KeypairSpec describes a keypair to create.
type KeypairSpec struct {
	Name      string
	UserID    structs.UserID // owner; "" is the caller
	Type      string         // ssh or x509; "" is ssh
	PublicKey *string        // nil generates a pair
}

// Keypairs returns the keypairs of a user by name. Only administrators read those of other users.
func (s *Service) Keypairs(ctx context.Context, caller policy.Caller,
	user structs.UserID) ([]*instances.Keypair, error) {
	if err := authorizeKeypair(caller, RuleListKeypairs, user); err != nil {
		return nil, err
	}
	rd, err := s.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	return slices.Collect(instances.Keypairs(rd, user)), nil
}

// Keypair returns a keypair of a user.
func (s *Service) Keypair(ctx context.Context, caller policy.Caller, user structs.UserID,
	name string) (*instances.Keypair, error) {
	if err := authorizeKeypair(caller, RuleShowKeypair, user); err != nil {
		return nil, err
	}
	rd, err := s.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	k := instances.GetKeypair(rd, user, name)
	if k == nil {
		return nil, notFound("Keypair %s not found for user %s", name, user)
	}
	return k, nil
}

// maxPublicKey is five times the size of an RSA key of 16,384 bits.
const maxPublicKey = 16 << 10

// CreateKeypair stores a public key. If it generates the pair, it also returns the private key,
// which is not stored.
func (s *Service) CreateKeypair(ctx context.Context, caller policy.Caller,
	spec KeypairSpec) (k *instances.Keypair, private string, err error) {
	k = &instances.Keypair{UserID: cmp.Or(spec.UserID, caller.UserID), Name: spec.Name,
		Type: cmp.Or(spec.Type, keypairSSH), CreatedAt: s.Time()}
	if err := authorizeKeypair(caller, RuleCreateKeypair, k.UserID); err != nil {
		return nil, "", err
	}
	if spec.PublicKey != nil {
		k.PublicKey = *spec.PublicKey
	} else if private, k.PublicKey, err = generateKeypair(k); err != nil {
		return nil, "", err
	}
	if len(k.PublicKey) > maxPublicKey {
		return nil, "", invalidKeypair(fmt.Sprintf("the public key has more than %d bytes", maxPublicKey))
	}
	if k.Type == keypairSSH {
		k.PublicKey = bareSSHKey(k.PublicKey)
	}
	if k.Fingerprint, err = fingerprint(k.Type, k.PublicKey); err != nil {
		return nil, "", err
	}
	k, err = instances.KeypairCreate.Propose(ctx, s.core, &instances.KeypairCreateRequest{Keypair: *k,
		ProjectID: caller.ProjectID})
	return k, private, err
}

// DeleteKeypair deletes a keypair of a user. Instances keep the public key.
func (s *Service) DeleteKeypair(ctx context.Context, caller policy.Caller, user structs.UserID, name string) error {
	if err := authorizeKeypair(caller, RuleDeleteKeypair, user); err != nil {
		return err
	}
	_, err := instances.KeypairDelete.Propose(ctx, s.core, &instances.KeypairDeleteRequest{UserID: user, Name: name})
	return err
}

func authorizeKeypair(caller policy.Caller, rule *policy.Rule, user structs.UserID) error {
	return caller.Authorize(rule, policy.Target{UserID: user, ProjectID: caller.ProjectID})
}
