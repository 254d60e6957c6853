package volumes

import (
	"crypto/sha256"
	"fmt"
	"uuid"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// CauseRestore is the KeptRoot.Cause of a copy that its host has set aside: see Layout.Renewed.
const CauseRestore = "restore"

// AsideID returns the id under which a host sets aside its copy of a volume at a generation. Applied to that id, it
// returns the id of the volume again. So the host needs to store nothing else, which a full disk would refuse.
func AsideID(id structs.VolumeID, host structs.HostID, generation uint64) (structs.VolumeID, error) {
	other, err := uuid.Parse(string(id))
	if err != nil {
		return "", structs.Errorf(structs.KindInvalid, "invalid volume id %.40q: %w", id, err)
	}
	mask := sha256.Sum256(fmt.Append(nil, host, " ", generation))
	for i := range 6 { // the next byte has the version of the UUID
		other[i] ^= mask[i]
	}
	return structs.VolumeID(other.String()), nil
}

// asideKey names the key that a volume had when it was restored. The volume itself can get another one afterwards, from
// a backup of another volume.
func asideKey(id structs.VolumeID) string { return string(id) + "/aside" }

// keepAside makes a kept volume of an unknown copy, and reports whether it has. That needs the volume of which the
// copy was set aside, because only its record has the owner and the key. No quota applies: the data is there already.
func keepAside(tx *state.Txn, c *backups.UnknownCopy, now structs.Time) bool {
	id, err := AsideID(c.VolumeID, c.HostID, c.Generation)
	if err != nil || GetVolume(tx, c.VolumeID) != nil {
		return false
	}
	of := GetVolume(tx, id)
	if of == nil || c.Generation < of.Transferred { // the present owner must not read a former owner's data
		return false
	}
	name := string(of.ID)
	if of.Name != nil && *of.Name != "" {
		name = *of.Name
	}
	v := &Volume{ProjectID: of.ProjectID, UserID: of.UserID, TypeID: of.TypeID, Multiattach: of.Multiattach,
		Status: Available, Zone: GetStore(tx, c.HostID, c.Store).Zone, CreatedAt: now}
	v.Layout = Layout{ID: c.VolumeID, Store: c.Store, SizeGiB: c.SizeGiB, Generation: c.Generation,
		Engine: c.HostID, Copies: []Copy{{HostID: c.HostID}}, Encrypted: of.Encrypted}
	// The name differs, so that commands that name the restored volume go on working.
	name = fmt.Sprintf("%.240s-before-restore", name)
	v.Attributes = Attributes{Name: &name, Bootable: of.Bootable, ImageMetadata: of.ImageMetadata}
	if v.Encrypted {
		v.KeyID = derivedID(of.KeyID, v.ID)
		setPassphrase(tx, v.ID, passphrase(tx, asideKey(of.ID)))
	}
	v.overrule(tx)
	putVolume(tx, v, now)
	keptRootTable.Put(tx, &KeptRoot{VolumeID: v.ID, ProjectID: v.ProjectID, Slot: name, Cause: CauseRestore,
		SizeGiB: v.SizeGiB, At: now})
	return true
}
