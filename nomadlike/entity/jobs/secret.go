package jobs

import (
	"bytes"
	"iter"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// The limits of secrets.
const (
	MaxSecrets     = 200 // in a project
	MaxSecretBytes = 64 << 10
	// MaxProjectSecretBytes limits all values of a project, including the old ones that versions of jobs name.
	MaxProjectSecretBytes = MaxSecrets * MaxSecretBytes
)

// Secret is one version of a project's secret. The newest one is kept, and those that versions of jobs name.
type Secret struct {
	structs.Meta
	ProjectID structs.ProjectID `codec:"p"`
	Name      string            `codec:"n"`
	Version   uint64            `codec:"v"`
	Value     []byte            `codec:"val"`
	UserID    structs.UserID    `codec:"u"`
	CreatedAt structs.Time      `codec:"created"`
	Replaced  bool              `codec:"old,omitempty"`
}

func (s *Secret) id() []string {
	return []string{string(s.ProjectID), s.Name, state.Ascending(int64(s.Version))}
}

var secretTable = state.NewTable("secrets", (*Secret).id,
	state.NewIndex("newest", func(v *Secret, keys *state.Keys) {
		if !v.Replaced {
			keys.Add(string(v.ProjectID), v.Name)
		}
	}))

// Secrets iterates over the newest versions of a project's secrets, by name.
func Secrets(r state.Reader, p structs.ProjectID) iter.Seq[*Secret] {
	return secretTable.Scan(r, "newest", string(p))
}

// FindSecret returns the newest version of a secret, or KindNotFound.
func FindSecret(r state.Reader, p structs.ProjectID, name string) (*Secret, error) {
	s := secretTable.First(r, "newest", string(p), name)
	if s == nil {
		return nil, structs.Errorf(structs.KindNotFound, "the project has no secret %.80q", name)
	}
	return s, nil
}

// Read returns the content of a file of a project's job. It is KindConflict if its secret was deleted.
func (f *File) Read(r state.Reader, p structs.ProjectID) ([]byte, error) {
	if f.Secret == "" {
		return []byte(f.Content), nil
	}
	s := secretTable.Get(r, string(p), f.Secret, state.Ascending(int64(f.SecretVersion)))
	if s == nil {
		return nil, structs.Errorf(structs.KindConflict,
			"version %d of secret %s is gone: put the secret, and run the job's file", f.SecretVersion, f.Secret)
	}
	return s.Value, nil
}

// SecretFiles returns the files of a version that have secrets. v may be nil.
func (v *Version) SecretFiles() (all []File) {
	for i := 0; v != nil && i < len(v.Groups); i++ {
		for _, f := range v.Groups[i].Files() {
			if f.Secret != "" {
				all = append(all, f)
			}
		}
	}
	return all
}

// namedSecrets returns the versions of each secret that the kept versions of a project's jobs name.
func namedSecrets(r state.Reader, p structs.ProjectID) map[string][]uint64 {
	named := map[string][]uint64{}
	for v := range versionTable.Scan(r, "id", string(p)) {
		for _, f := range v.SecretFiles() {
			named[f.Secret] = append(named[f.Secret], f.SecretVersion)
		}
	}
	return named
}

// pruneSecrets removes the replaced versions of a project's secrets that no job names.
func pruneSecrets(tx *state.Txn, p structs.ProjectID) {
	named := namedSecrets(tx, p)
	for s := range secretTable.Scan(tx, "id", string(p)) {
		if s.Replaced && !slices.Contains(named[s.Name], s.Version) {
			secretTable.Delete(tx, s.id()...)
		}
	}
}

// secretBytes returns the size of all versions of a project's secrets.
func secretBytes(r state.Reader, p structs.ProjectID) (n int) {
	for s := range secretTable.Scan(r, "id", string(p)) {
		n += len(s.Value)
	}
	return n
}

// SecretUsers returns the names of the jobs that need each secret of a project: for their own version, for that
// of a slot, or for that which a failed deployment would go back to.
func SecretUsers(r state.Reader, p structs.ProjectID) map[string][]string {
	users := map[string][]string{}
	for j := range OfProject(r, p) {
		needed := map[uint64]bool{j.Version: true}
		stable := StableVersion(r, j.Key)
		if stable != nil {
			needed[stable.Number] = true
		}
		for s := range Slots(r, j.Key) {
			needed[s.Version] = needed[s.Version] || !s.Ended()
			if s.Prior != nil {
				needed[s.Prior.Version] = true
			}
		}
		for v := range Versions(r, j.Key) {
			for _, f := range v.SecretFiles() {
				if needed[v.Number] && !slices.Contains(users[f.Secret], j.Job) {
					users[f.Secret] = append(users[f.Secret], j.Job)
				}
			}
		}
	}
	return users
}

// SecretPut gives a secret its next version, unless it has the value. Too many secrets are KindQuota.
var SecretPut = fsm.RegisterOnce(960, "secret-put", func(tx *state.Txn, s *Secret) (fsm.None, error) {
	// A deleted secret of the same name may be in the history of a job, whose revert must not get another value.
	last := slices.Max(append(namedSecrets(tx, s.ProjectID)[s.Name], 0))
	old, _ := FindSecret(tx, s.ProjectID, s.Name)
	before := secretBytes(tx, s.ProjectID)
	switch {
	case old == nil && len(slices.Collect(Secrets(tx, s.ProjectID))) >= MaxSecrets:
		return fsm.None{}, structs.Errorf(structs.KindQuota, "the project has %d secrets, which is the limit",
			MaxSecrets)
	case old == nil:
	case bytes.Equal(old.Value, s.Value):
		return fsm.None{}, nil
	default:
		replaced := *old
		replaced.Replaced, last = true, old.Version
		secretTable.Put(tx, &replaced)
	}
	s.Version = last + 1
	secretTable.Put(tx, s)
	pruneSecrets(tx, s.ProjectID)
	// A project that is over the limit since an upgrade may still replace values.
	after := secretBytes(tx, s.ProjectID)
	if after > max(MaxProjectSecretBytes, before) && settings.Reached(tx, fsm.FormatKeeping) {
		return fsm.None{}, structs.Errorf(structs.KindQuota, "the project's secrets would have %d KiB with the old "+
			"values that versions of its jobs name, and the limit is %d KiB: delete secrets, or remove old jobs "+
			"with `kilonova job stop -purge`", after>>10, MaxProjectSecretBytes>>10)
	}
	return fsm.None{}, nil
})

// SecretDelete removes all versions of the secret with a project and a name. One that a job needs is KindConflict.
var SecretDelete = fsm.RegisterOnce(961, "secret-delete", func(tx *state.Txn, s *Secret) (fsm.None, error) {
	if _, err := FindSecret(tx, s.ProjectID, s.Name); err != nil {
		return fsm.None{}, err
	}
	users := SecretUsers(tx, s.ProjectID)[s.Name]
	if len(users) > 0 {
		return fsm.None{}, structs.Errorf(structs.KindConflict, "secret %s is used by job %s: run a file without "+
			"it, or purge the job", s.Name, strings.Join(users, ", "))
	}
	deleteSecrets(tx, string(s.ProjectID), s.Name)
	return fsm.None{}, nil
})

func deleteSecrets(tx *state.Txn, prefix ...string) {
	for s := range secretTable.Scan(tx, "id", prefix...) {
		secretTable.Delete(tx, s.id()...)
	}
}
