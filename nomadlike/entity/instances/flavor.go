package instances

import (
	"iter"
	"maps"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Flavor is a size of instance. An instance keeps its own copy, so that deleting a flavor changes
// no instance.
type Flavor struct {
	structs.Meta
	ID           structs.FlavorID  `codec:"id"`
	Name         string            `codec:"name"`
	VCPUs        int               `codec:"vcpus"`
	MemoryMiB    int64             `codec:"mem"`
	RootGiB      int64             `codec:"disk"`
	EphemeralGiB int64             `codec:"eph"`
	SwapMiB      int64             `codec:"swap"`
	RxTxFactor   float64           `codec:"rxtx"`
	Public       bool              `codec:"pub"`
	Description  *string           `codec:"desc"` // nil: none was given
	ExtraSpecs   map[string]string `codec:"specs"`
	CreatedAt    structs.Time      `codec:"created"`
	UpdatedAt    structs.Time      `codec:"updated"`
	// Projects may use the flavor beside administrators when it is not public; sorted.
	Projects []structs.ProjectID `codec:"projs,omitempty"`
	// the integer by which migrations name it, assigned by the state
	Num int64 `codec:"num,omitempty"`
	// RootOnVolume is set in the copy of an instance that boots from a volume. RootGiB then has no
	// effect.
	RootOnVolume bool `codec:"rvol,omitempty"`
}

// Grants reports whether a project may use the flavor: everybody a public one.
func (f *Flavor) Grants(p structs.ProjectID) bool {
	if f.Public {
		return true
	}
	_, granted := slices.BinarySearch(f.Projects, p)
	return granted && p != ""
}

// Resources returns what an instance of this flavor claims of a host: DISK_GB counts root,
// ephemeral and swap rounded up, as Nova does.
func (f *Flavor) Resources() Resources {
	return Resources{VCPUs: int64(f.VCPUs), MemoryMiB: f.MemoryMiB, DiskGiB: f.LocalRootGiB() + f.EphemeralGiB +
		(f.SwapMiB+1023)/1024}
}

// LocalRootGiB returns the size of the root disk on the host.
func (f *Flavor) LocalRootGiB() int64 {
	if f.RootOnVolume {
		return 0
	}
	return f.RootGiB
}

// Copy returns a deep copy.
func (f *Flavor) Copy() *Flavor {
	c := *f
	c.ExtraSpecs = maps.Clone(f.ExtraSpecs)
	c.Projects = slices.Clone(f.Projects)
	return &c
}

// FlavorCreateRequest makes a flavor; a taken id or name is KindConflict. With Update the flavor
// must exist and its description is replaced.
type FlavorCreateRequest struct {
	Flavor Flavor `codec:"f"`
	Update bool   `codec:"u"`
}

// FlavorDeleteRequest removes a flavor; an unknown one is KindNotFound.
type FlavorDeleteRequest struct {
	ID structs.FlavorID `codec:"id"`
}

// FlavorAccessRequest lets a project use a flavor or no longer. KindNotFound when there is no such
// flavor, or nothing to take away; KindConflict when the project has access already, and with
// Private when the flavor is public.
type FlavorAccessRequest struct {
	ID        structs.FlavorID  `codec:"id"`
	ProjectID structs.ProjectID `codec:"proj"`
	Private   bool              `codec:"priv,omitempty"`
	Now       structs.Time      `codec:"now"`
}

// FlavorSpecsSetRequest writes extra specs beside those that the flavor has, which keep their
// values unless they are named.
type FlavorSpecsSetRequest struct {
	ID    structs.FlavorID  `codec:"id"`
	Specs map[string]string `codec:"specs"`
	Now   structs.Time      `codec:"now"`
}

// FlavorSpecDeleteRequest removes one extra spec; KindNotFound when the flavor has none of that
// key.
type FlavorSpecDeleteRequest struct {
	ID  structs.FlavorID `codec:"id"`
	Key string           `codec:"key"`
	Now structs.Time     `codec:"now"`
}

var flavorTable = state.NewTable("flavors", func(v *Flavor) []string { return []string{string(v.ID)} },
	state.NewIndex("name", func(v *Flavor, keys *state.Keys) { keys.Add(v.Name) }))

// GetFlavor returns a flavor by id, or nil.
func GetFlavor(r state.Reader, id structs.FlavorID) *Flavor { return flavorTable.Get(r, string(id)) }

// FlavorByName returns a flavor by name, or nil.
func FlavorByName(r state.Reader, name string) *Flavor {
	return flavorTable.First(r, "name", name)
}

// Flavors iterates over all flavors by id.
func Flavors(r state.Reader) iter.Seq[*Flavor] { return flavorTable.All(r) }

// PutFlavor writes a flavor. A new one gets its number.
func PutFlavor(t *state.Txn, v *Flavor) {
	if v.Num == 0 {
		v.Num = t.NextNum("flavors")
	}
	flavorTable.Put(t, v)
}

// DeleteFlavor removes a flavor and returns it, or nil.
func DeleteFlavor(t *state.Txn, id structs.FlavorID) *Flavor {
	return flavorTable.Delete(t, string(id))
}

// FlavorCreate makes a flavor, or with Update replaces one's description.
var FlavorCreate = fsm.RegisterOnce(5, "flavor-create", func(tx *state.Txn, r *FlavorCreateRequest) (fsm.None, error) {
	old := GetFlavor(tx, r.Flavor.ID)
	if r.Update {
		if old == nil {
			return fsm.None{}, structs.Errorf(structs.KindNotFound, "Flavor %s could not be found.", r.Flavor.ID)
		}
		f := old.Copy()
		f.Description, f.UpdatedAt = r.Flavor.Description, r.Flavor.UpdatedAt
		PutFlavor(tx, f)
		return fsm.None{}, nil
	}
	if old != nil {
		return fsm.None{}, structs.Errorf(structs.KindConflict, "Flavor with ID %s already exists.", r.Flavor.ID)
	}
	if FlavorByName(tx, r.Flavor.Name) != nil {
		return fsm.None{}, structs.Errorf(structs.KindConflict, "Flavor with name %s already exists.", r.Flavor.Name)
	}
	PutFlavor(tx, &r.Flavor)
	return fsm.None{}, nil
})

// FlavorDelete removes a flavor. Instances keep their copies.
var FlavorDelete = fsm.RegisterOnce(6, "flavor-delete", func(tx *state.Txn, r *FlavorDeleteRequest) (fsm.None, error) {
	if DeleteFlavor(tx, r.ID) == nil {
		return fsm.None{}, structs.Errorf(structs.KindNotFound, "Flavor %s could not be found.", r.ID)
	}
	return fsm.None{}, nil
})

func flavorNotFound(id structs.FlavorID) error {
	return structs.Errorf(structs.KindNotFound, "Flavor %s could not be found.", id)
}

// changeFlavor writes an edited copy of a flavor.
func changeFlavor(tx *state.Txn, id structs.FlavorID, now structs.Time, edit func(*Flavor) error) (*Flavor, error) {
	old := GetFlavor(tx, id)
	if old == nil {
		return nil, flavorNotFound(id)
	}
	f := old.Copy()
	if err := edit(f); err != nil {
		return nil, err
	}
	f.UpdatedAt = now
	PutFlavor(tx, f)
	return f, nil
}

// FlavorAccessAdd lets a project use a flavor. A public one keeps such a list without effect.
var FlavorAccessAdd = fsm.RegisterOnce(50, "flavor-access-add",
	func(tx *state.Txn, r *FlavorAccessRequest) (*Flavor, error) {
		return changeFlavor(tx, r.ID, r.Now, func(f *Flavor) error {
			if r.Private && f.Public {
				return structs.Errorf(structs.KindConflict, "Can not add access to a public flavor.")
			}
			i, granted := slices.BinarySearch(f.Projects, r.ProjectID)
			if granted {
				return structs.Errorf(structs.KindConflict,
					"Flavor access already exists for flavor %s and project %s combination.", r.ID, r.ProjectID)
			}
			f.Projects = slices.Insert(f.Projects, i, r.ProjectID)
			return nil
		})
	})

// FlavorAccessRemove takes from a project what FlavorAccessAdd gave it.
var FlavorAccessRemove = fsm.RegisterOnce(51, "flavor-access-remove",
	func(tx *state.Txn, r *FlavorAccessRequest) (*Flavor, error) {
		return changeFlavor(tx, r.ID, r.Now, func(f *Flavor) error {
			i, granted := slices.BinarySearch(f.Projects, r.ProjectID)
			if !granted {
				return structs.Errorf(structs.KindNotFound, "Flavor access not found for %s / %s combination.", r.ID,
					r.ProjectID)
			}
			f.Projects = slices.Delete(f.Projects, i, i+1)
			return nil
		})
	})

// FlavorSpecsSet writes extra specs beside the others. Instances keep those of their copies.
var FlavorSpecsSet = fsm.RegisterOnce(52, "flavor-specs-set",
	func(tx *state.Txn, r *FlavorSpecsSetRequest) (fsm.None, error) {
		_, err := changeFlavor(tx, r.ID, r.Now, func(f *Flavor) error {
			if f.ExtraSpecs == nil {
				f.ExtraSpecs = map[string]string{}
			}
			maps.Copy(f.ExtraSpecs, r.Specs)
			return nil
		})
		return fsm.None{}, err
	})

// FlavorSpecDelete removes an extra spec.
var FlavorSpecDelete = fsm.RegisterOnce(53, "flavor-spec-delete",
	func(tx *state.Txn, r *FlavorSpecDeleteRequest) (fsm.None, error) {
		_, err := changeFlavor(tx, r.ID, r.Now, func(f *Flavor) error {
			if _, ok := f.ExtraSpecs[r.Key]; !ok {
				return structs.Errorf(structs.KindNotFound, "Flavor %s has no extra specs with key %s.", r.ID, r.Key)
			}
			delete(f.ExtraSpecs, r.Key)
			return nil
		})
		return fsm.None{}, err
	})
