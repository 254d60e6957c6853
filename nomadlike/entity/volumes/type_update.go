package volumes

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// TypeChanges are new attributes of a type. The zero value of each field keeps the old one.
type TypeChanges struct {
	Name        string  `codec:"n,omitempty"`
	Description Text    `codec:"d"`
	Public      *bool   `codec:"p"`
	ExtraSpecs  MapEdit `codec:"x"`
}

// TypeRequest creates or changes a type. A name that is taken is KindConflict. Invalid extra specs
// are KindInvalid, and so is every change of them but of SpecFollowGuest while a volume has the type.
type TypeRequest struct {
	ID      structs.VolumeTypeID `codec:"id"`
	Changes TypeChanges          `codec:"c"`
	Now     structs.Time         `codec:"now"`
}

// TypeCreate creates a type, by default a public one, and returns it.
var TypeCreate = register(333, "volume-type-create", func(tx *state.Txn, r *TypeRequest) (*Type, error) {
	if GetType(tx, r.ID) != nil {
		return nil, structs.Errorf(structs.KindConflict, "Volume Type %s already exists.", r.ID)
	}
	t := &Type{ID: r.ID, Public: true, CreatedAt: r.Now, UpdatedAt: r.Now}
	if err := r.Changes.apply(tx, t); err != nil {
		return nil, err
	}
	typeTable.Put(tx, t)
	return t, nil
})

// TypeUpdate changes a type and returns it.
var TypeUpdate = register(334, "volume-type-update", func(tx *state.Txn, r *TypeRequest) (*Type, error) {
	return changeType(tx, r.ID, r.Now, func(t *Type) error { return r.Changes.apply(tx, t) })
})

// changeType calls change with a shallow copy of a type, and writes it.
func changeType(tx *state.Txn, id structs.VolumeTypeID, now structs.Time, change func(*Type) error) (*Type, error) {
	old := GetType(tx, id)
	if old == nil {
		return nil, NotFound("Volume type", id)
	}
	t := *old
	if err := change(&t); err != nil {
		return nil, err
	}
	t.UpdatedAt = now
	typeTable.Put(tx, &t)
	return &t, nil
}

var errTypeInUse = structs.Errorf(structs.KindInvalid, "Volume Type is currently in use.")

func (c *TypeChanges) apply(r state.Reader, t *Type) error {
	if other := FindType(r, c.Name); other != nil && other.ID != t.ID {
		return structs.Errorf(structs.KindConflict, "Volume Type %s already exists.", c.Name)
	}
	current := settings.Reached(r, fsm.FormatLocality)
	if !c.ExtraSpecs.IsZero() && typeUsed(r, t.ID, QuotaVolumes) && !(current && c.ExtraSpecs.only(SpecFollowGuest)) {
		return errTypeInUse
	}
	t.Name, t.Public = cmp.Or(c.Name, t.Name), *cmp.Or(c.Public, &t.Public)
	c.Description.apply(&t.Description)
	if err := c.ExtraSpecs.apply(&t.ExtraSpecs, "Extra spec"); err != nil {
		return err
	}
	if !current {
		return t.checkSpecs()
	}
	return cmp.Or(t.checkSpecs(), t.CheckSpeedSpecs())
}

// checkSpecs refuses values of Kilonova's extra specs that would be ignored.
func (t *Type) checkSpecs() error {
	if text, set := t.ExtraSpecs[SpecCopies]; set {
		if n, err := strconv.Atoi(text); err != nil || n < 1 || n > MaxCopies {
			return Invalid("input received", "Invalid extra spec %s=%s (want 1 to %d).", SpecCopies, text, MaxCopies)
		}
	}
	return t.checkBoolean(SpecDistinctZones)
}

// CheckSpeedSpecs refuses values of SpecDirect and SpecFollowGuest that would be ignored.
func (t *Type) CheckSpeedSpecs() error {
	if t.direct() && (t.Multiattach() || t.copies(&Store{}) > 1) {
		return Invalid("input received", "The extra spec %s needs one copy, and no multiattach.", SpecDirect)
	}
	return cmp.Or(t.checkBoolean(SpecDirect), t.checkBoolean(SpecFollowGuest))
}

func (t *Type) checkBoolean(key string) error {
	if text, set := t.ExtraSpecs[key]; set && text != specTrue && text != specFalse {
		return Invalid("input received", "Invalid extra spec %s=%s (want %q or %q).", key, text, specTrue, specFalse)
	}
	return nil
}

// TypeAccessRequest lets a project use a type that is not public, or with Remove ends that. A
// project that has access already is KindConflict; removing one without access is KindNotFound.
type TypeAccessRequest struct {
	ID        structs.VolumeTypeID `codec:"id"`
	ProjectID structs.ProjectID    `codec:"p"`
	Remove    bool                 `codec:"r,omitempty"`
	Now       structs.Time         `codec:"now"`
}

// TypeAccess changes the projects of a type and returns it.
var TypeAccess = register(335, "volume-type-access", func(tx *state.Txn, r *TypeAccessRequest) (*Type, error) {
	return changeType(tx, r.ID, r.Now, func(t *Type) error {
		switch i := slices.Index(t.Projects, r.ProjectID); {
		case t.Public:
			return Invalid("volume type", "Type access modification is not applicable to public volume type.")
		case r.Remove && i < 0:
			return structs.Errorf(structs.KindNotFound, "Volume type access not found for %s / %s combination.", t.ID,
				r.ProjectID)
		case r.Remove:
			t.Projects = slices.Concat(t.Projects[:i], t.Projects[i+1:])
		case i >= 0:
			return structs.Errorf(structs.KindConflict, "Volume type access for %s / %s combination already exists.",
				t.ID, r.ProjectID)
		default:
			t.Projects = append(slices.Clip(t.Projects), r.ProjectID)
		}
		return nil
	})
})

// EncryptionRequest changes the encryption of a type that no volume or snapshot has. An Encryption
// with an ID is new, one without has the fields to change, and nil removes it.
type EncryptionRequest struct {
	ID         structs.VolumeTypeID `codec:"id"`
	Encryption *Encryption          `codec:"e"`
	Now        structs.Time         `codec:"now"`
}

// TypeEncrypt changes the encryption of a type and returns the type.
var TypeEncrypt = register(336, "volume-type-encrypt", func(tx *state.Txn, r *EncryptionRequest) (*Type, error) {
	return changeType(tx, r.ID, r.Now, func(t *Type) error {
		e, old := r.Encryption, t.Encryption
		switch isNew := e != nil && e.ID != ""; {
		case typeUsed(tx, t.ID, QuotaGigabytes):
			return errTypeInUse
		case isNew && old != nil:
			return Invalid("volume type", "Volume type encryption for type %s already exists.", t.ID)
		case isNew:
			e.CreatedAt, e.UpdatedAt = r.Now, r.Now
		case old == nil:
			return NotFound("Volume type encryption for type", t.ID)
		case e != nil:
			e = &Encryption{ID: old.ID, Provider: cmp.Or(e.Provider, old.Provider),
				Cipher:  cmp.Or(e.Cipher, old.Cipher),
				KeySize: cmp.Or(e.KeySize, old.KeySize), ControlLocation: cmp.Or(e.ControlLocation,
					old.ControlLocation),
				CreatedAt: old.CreatedAt, UpdatedAt: r.Now}
		}
		t.Encryption = e
		return nil
	})
})

// TypeDeleteRequest deletes a type with its quotas. A default type, and one that a volume,
// snapshot or group has, are KindInvalid.
type TypeDeleteRequest struct {
	ID structs.VolumeTypeID `codec:"id"`
}

// TypeDelete deletes a type.
var TypeDelete = register(337, "volume-type-delete", func(tx *state.Txn, r *TypeDeleteRequest) (fsm.None, error) {
	switch {
	case r.ID == DefaultTypeID, defaultTable.First(tx, "type", string(r.ID)) != nil:
		return fsm.None{}, Invalid("volume type", "The volume type %s is a default, and cannot be deleted.", r.ID)
	case typeUsed(tx, r.ID, QuotaGigabytes), groupTable.First(tx, "volume_type", string(r.ID)) != nil:
		return fsm.None{}, errTypeInUse
	case typeTable.Delete(tx, string(r.ID)) == nil:
		return fsm.None{}, NotFound("Volume type", r.ID)
	}
	dropTypeQuotas(tx, r.ID)
	return fsm.None{}, nil
})
