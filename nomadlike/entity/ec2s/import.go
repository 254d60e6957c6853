package ec2s

import (
	"iter"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// The kinds of Import. They are also the prefixes of its ids.
const (
	ImportImage    = "import-ami"
	ImportSnapshot = "import-snap"
	ImportBundle   = "import-bundle"
)

// Import takes a disk from a bucket into an image. For a snapshot it goes on: it makes a volume of the image and
// a snapshot of the volume, and deletes the other two.
type Import struct {
	structs.Meta
	ImageID     structs.ImageID     `codec:"id"`
	Kind        string              `codec:"k"`
	ProjectID   structs.ProjectID   `codec:"p"`
	Source      images.ObjectSource `codec:"src"`
	Description string              `codec:"d,omitempty"`
	Format      string              `codec:"f,omitempty"`
	Size        int64               `codec:"sz,omitempty"` // of the object in bytes
	VolumeID    structs.VolumeID    `codec:"v,omitempty"`
	SnapshotID  structs.SnapshotID  `codec:"s,omitempty"`
	// Failure is why the import is given up. It has ended when what it has made is removed.
	Failure string       `codec:"err,omitempty"`
	EndedAt structs.Time `codec:"end,omitempty"`
}

// ImportRequest stores an import, or removes it. If the stored one does not have the ModifyIndex Index,
// which is 0 for none, the error is structs.IsChanged.
type ImportRequest struct {
	Import Import `codec:"i"`
	Index  uint64 `codec:"x"`
	Remove bool   `codec:"rm,omitempty"`
}

var importTable = state.NewTable("ec2_imports", func(i *Import) []string { return []string{string(i.ImageID)} })

func init() { Taggable("ec2_imports") }

// GetImport returns the import into an image, or nil.
func GetImport(r state.Reader, id structs.ImageID) *Import { return importTable.Get(r, string(id)) }

// Imports iterates over the imports of all projects.
func Imports(r state.Reader) iter.Seq[*Import] { return importTable.All(r) }

// ImportWrite applies an ImportRequest.
var ImportWrite = fsm.RegisterOnce(570, "ec2-import", func(tx *state.Txn, r *ImportRequest) (fsm.None, error) {
	switch old := GetImport(tx, r.Import.ImageID); {
	case old == nil && r.Index != 0 || old != nil && old.ModifyIndex != r.Index:
		return fsm.None{}, structs.Changedf("The import has changed.")
	case r.Remove:
		importTable.Delete(tx, string(r.Import.ImageID))
	default:
		importTable.Put(tx, &r.Import)
	}
	return fsm.None{}, nil
})

// BundleKey decrypts the keys of bundles, and nothing else. A cluster has at most one.
type BundleKey struct {
	structs.Meta
	Private     []byte `codec:"key" json:"-"` // RSA, in PKCS #1
	Certificate string `codec:"cert"`         // in PEM
}

var bundleKeyTable = state.NewTable("ec2_bundle_keys", func(*BundleKey) []string { return []string{"key"} })

// GetBundleKey returns the key, or nil.
func GetBundleKey(r state.Reader) *BundleKey { return bundleKeyTable.Get(r, "key") }

// BundleKeyCreate stores the key unless there is one, and returns the certificate of the one that is stored.
var BundleKeyCreate = fsm.Register(571, "ec2-bundle-key", func(tx *state.Txn, k *BundleKey) (string, error) {
	if GetBundleKey(tx) == nil {
		bundleKeyTable.Put(tx, k)
	}
	return GetBundleKey(tx).Certificate, nil
})
