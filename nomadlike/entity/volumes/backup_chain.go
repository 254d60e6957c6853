package volumes

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/internal/uuids"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// The data of a backup is a qcow2 file with the whole volume, or an increment to the data of its parent. The
// host decides: an older one always sends the whole volume. A second image, the index, has hashes of the
// volume's chunks, so that the next increment needs no data of its parent. A backup may lack it.

// IncrementFormat is the disk format of an image that has an increment.
const IncrementFormat = "raw"

// indexOf is the property of an index that names its backup.
const indexOf = "index_of_backup"

// indexID returns the image that has the index of a backup.
func indexID(id structs.BackupID) structs.ImageID {
	return structs.ImageID(uuids.Derive(uuids.OID, string(id)+"/index"))
}

// BackupWork is what a host needs for the index and the increment of a backup.
type BackupWork struct {
	IndexID structs.ImageID `codec:"x"`
	// Parent has the data of the parent, and the id of that backup. Either image may be nil.
	Parent      *images.Image `codec:"p,omitempty"`
	ParentIndex *images.Image `codec:"px,omitempty"`
}

// chooseParent returns the parent of an incremental backup, or "": the available one with the newest data,
// which for the backup of a snapshot must be older than that.
func chooseParent(r state.Reader, b *Backup) structs.BackupID {
	var parent *Backup
	for other := range backupTable.Scan(r, "volume", string(b.VolumeID)) {
		switch {
		case other.Status != Available || other.ProjectID != b.ProjectID:
		case !settings.Reached(r, fsm.FormatGroups):
			return other.ID
		case b.SnapshotID != "" && other.DataAt >= b.DataAt:
		case parent == nil || other.DataAt > parent.DataAt:
			parent = other
		}
	}
	if parent == nil {
		return ""
	}
	return parent.ID
}

// withData returns an image if it has data, or nil.
func withData(r state.Reader, id structs.ImageID) *images.Image {
	if img := images.GetImage(r, id); img != nil && img.HasData() {
		return img
	}
	return nil
}

// backupWork returns nil for other jobs than that of a backup which may get an index.
func (j *Job) backupWork(r state.Reader) *BackupWork {
	if j.Kind != JobBackup || images.GetImage(r, indexID(j.BackupID)) == nil {
		return nil
	}
	w, parent := &BackupWork{IndexID: indexID(j.BackupID)}, GetBackup(r, j.BackupID).ParentID
	if w.Parent = withData(r, structs.ImageID(parent)); w.Parent != nil {
		w.ParentIndex = withData(r, indexID(parent))
	}
	return w
}

// chain returns the images that a job restores: a full backup, and its increments in their order. It
// returns nil for another job, and if one of them is gone.
func (j *Job) chain(r state.Reader) (chain []*images.Image) {
	for b := GetBackup(r, j.BackupID); b != nil && j.Writes(); b = GetBackup(r, b.ParentID) {
		img := withData(r, b.ImageID())
		if img == nil {
			break
		}
		if chain = append(chain, img); img.DiskFormat != IncrementFormat {
			slices.Reverse(chain)
			return chain
		}
	}
	return nil
}

// addImages gives an assignment the images of its job.
func (a *Assignment) addImages(r state.Reader) {
	a.Image, a.Backup = images.GetImage(r, a.Job.ImageID), a.Job.backupWork(r)
	if a.Job.BackupID == "" || a.Image == nil || a.Image.DiskFormat != IncrementFormat || !a.Job.Writes() {
		return
	}
	if a.Image = nil; a.Job.Kind == JobRestore {
		a.Job.Kind = JobRestoreChain
	} else {
		a.Job.Kind = JobCreateFromChain
	}
	if chain := a.Job.chain(r); chain != nil {
		a.Image, a.Increments = chain[0], chain[1:]
	}
}

// Reads reports whether a job needs the data of an image that match accepts.
func (j *Job) Reads(r state.Reader, match func(*images.Image) bool) bool {
	all := append(j.chain(r), images.GetImage(r, j.ImageID))
	if w := j.backupWork(r); w != nil {
		all = append(all, w.Parent, w.ParentIndex)
	}
	return slices.ContainsFunc(all, func(img *images.Image) bool { return img != nil && match(img) })
}

// Uploads reports whether a job gives an image its data.
func (j *Job) Uploads(id structs.ImageID) bool {
	return !j.Writes() && (id == j.ImageID || j.Kind == JobBackup && id == indexID(j.BackupID))
}
