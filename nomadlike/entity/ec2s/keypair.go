package ec2s

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// KeyDigest is the fingerprint of an RSA key that EC2 has generated. It is that of the private key, which
// is not kept.
type KeyDigest struct {
	structs.Meta
	UserID      structs.UserID `codec:"u"`
	Name        string         `codec:"n"`
	Fingerprint string         `codec:"fp"`
}

var digestTable = state.NewTable("ec2_key_digests", func(d *KeyDigest) []string {
	return []string{string(d.UserID), d.Name}
})

func init() {
	state.AfterDelete("keypairs", func(tx *state.Txn, id []string) { digestTable.Delete(tx, id...) })
}

// GetKeyDigest returns the digest of a keypair, or nil.
func GetKeyDigest(r state.Reader, k *instances.Keypair) *KeyDigest {
	return digestTable.Get(r, string(k.UserID), k.Name)
}

// KeyDigestSet stores a digest. Without its keypair it is KindNotFound.
var KeyDigestSet = fsm.RegisterOnce(503, "ec2-key-digest", func(tx *state.Txn, d *KeyDigest) (fsm.None, error) {
	if instances.GetKeypair(tx, d.UserID, d.Name) == nil {
		return fsm.None{}, structs.Errorf(structs.KindNotFound, "The key pair '%s' does not exist", d.Name)
	}
	digestTable.Put(tx, d)
	return fsm.None{}, nil
})
