package volumes

import (
	"iter"
	"slices"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Extra specs of types that have a meaning of their own. Keys without a scope, or with the scope
// "capabilities", must match the capabilities of a store.
const (
	SpecMultiattach = "multiattach"
	SpecZones       = "RESKEY:availability_zones" // separated by commas
	SpecMinSize     = "provisioning:min_vol_size"
	SpecMaxSize     = "provisioning:max_vol_size"
	// SpecCopies is the number of hosts that keep a volume, 1 to MaxCopies. It overrides the store's.
	SpecCopies = "kilonova:copies"
	// SpecDistinctZones puts each copy into another availability zone.
	SpecDistinctZones = "kilonova:distinct_zones"
	// SpecFollowGuest keeps the copies of volumes where they are, or lets also those follow their guests that are older
	// than fsm.FormatLocality. It may change while the type is in use.
	SpecFollowGuest = "kilonova:follow_guest"
	// SpecDirect lets a store lend the files of a volume to the hypervisor of its guest.
	SpecDirect = "kilonova:direct"

	specTrue  = "<is> True"
	specFalse = "<is> False"
)

// MaxCopies is the largest number of copies that a volume can be given.
const MaxCopies = 3

// DefaultTypeID is the type of volumes that ask for none, unless their project has a default. It
// always exists.
const DefaultTypeID structs.VolumeTypeID = "00000000-0000-4000-8000-000000000001"

var defaultType = &Type{ID: DefaultTypeID, Name: "__DEFAULT__", Description: new("Default Volume Type"), Public: true}

// DirectType returns the type with SpecDirect that a new cloud has.
func DirectType() TypeChanges {
	specs := map[string]string{SpecDirect: specTrue, SpecCopies: "1", "storage_protocol": "nbd"}
	return TypeChanges{Name: "direct", ExtraSpecs: MapEdit{Set: specs},
		Description: Text{Set: true, Value: new("One copy, at the speed of the disk of its instance's host")}}
}

// Type is a class of volumes.
type Type struct {
	structs.Meta
	ID          structs.VolumeTypeID `codec:"id"`
	Name        string               `codec:"n"`
	Description *string              `codec:"d,omitempty"`
	Public      bool                 `codec:"pub"`
	Projects    []structs.ProjectID  `codec:"p,omitempty"` // that may use a type that is not public
	ExtraSpecs  map[string]string    `codec:"x,omitempty"`
	Encryption  *Encryption          `codec:"enc,omitempty"`
	QoSID       string               `codec:"qos,omitempty"`
	CreatedAt   structs.Time         `codec:"created"`
	UpdatedAt   structs.Time         `codec:"updated"`
}

// Encryption says that the volumes of a type are encrypted. They always use LUKS with AES-256 in
// XTS mode.
type Encryption struct {
	ID              string       `codec:"id"`
	Provider        string       `codec:"p"`
	Cipher          *string      `codec:"c,omitempty"`
	KeySize         *int64       `codec:"k,omitempty"`
	ControlLocation string       `codec:"l"`
	CreatedAt       structs.Time `codec:"created"`
	UpdatedAt       structs.Time `codec:"updated"`
}

// Multiattach reports whether several instances may use a volume of the type at once.
func (t *Type) Multiattach() bool { return t.ExtraSpecs[SpecMultiattach] == specTrue }

// OpenTo reports whether a project may use the type.
func (t *Type) OpenTo(p structs.ProjectID) bool { return t.Public || slices.Contains(t.Projects, p) }

// Zones returns the availability zones to which the type is limited, or nil.
func (t *Type) Zones() []string {
	return strings.FieldsFunc(t.ExtraSpecs[SpecZones], func(c rune) bool { return c == ',' || c == ' ' })
}

// CheckSize returns KindInvalid for a size that the type does not allow.
func (t *Type) CheckSize(gib int64) error {
	if least, err := strconv.ParseInt(t.ExtraSpecs[SpecMinSize], 10, 64); err == nil && gib < least {
		return Invalid("input received", "Specified volume size of '%d' is less than the minimum required size of "+
			"'%d' for volume type '%s'.", gib, least, t.Name)
	}
	if most, err := strconv.ParseInt(t.ExtraSpecs[SpecMaxSize], 10, 64); err == nil && gib > most {
		return Invalid("input received", "Specified volume size of '%d' is greater than the maximum allowable size "+
			"of '%d' for volume type '%s'.", gib, most, t.Name)
	}
	return nil
}

// copies returns how many copies a volume of the type has in a store.
func (t *Type) copies(s *Store) int {
	if n, err := strconv.Atoi(t.ExtraSpecs[SpecCopies]); err == nil {
		return min(max(n, 1), MaxCopies)
	}
	return max(s.Copies, 1)
}

var typeTable = state.NewTable("volume_types", func(v *Type) []string { return []string{string(v.ID)} })

// GetType returns a type, or nil. A type cannot be deleted while a volume or snapshot has it.
func GetType(r state.Reader, id structs.VolumeTypeID) *Type {
	t := typeTable.Get(r, string(id))
	if t == nil && id == DefaultTypeID {
		return defaultType
	}
	return t
}

// Types iterates over all types.
func Types(r state.Reader) iter.Seq[*Type] {
	return func(yield func(*Type) bool) {
		if typeTable.Get(r, string(DefaultTypeID)) != nil || yield(defaultType) {
			typeTable.All(r)(yield)
		}
	}
}

// FindType returns the type with an id or name, or nil.
func FindType(r state.Reader, ref string) *Type {
	if t := GetType(r, structs.VolumeTypeID(ref)); t != nil {
		return t
	}
	for t := range Types(r) {
		if t.Name == ref {
			return t
		}
	}
	return nil
}
