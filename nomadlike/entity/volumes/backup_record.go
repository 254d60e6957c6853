package volumes

import (
	"bytes"
	"crypto/sha256"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// BackupRecord is all that the state knows of a backup. Operators keep exported records outside of the
// cluster, so every later release must decode them.
type BackupRecord struct {
	Backup     Backup      `codec:"b"`
	Data       BackupData  `codec:"d"`
	Index      *BackupData `codec:"x,omitempty"`
	Passphrase []byte      `codec:"k,omitempty"`
	// Base is the chainSum of the parent. It identifies the parent under any id that an import gave it.
	Base []byte `codec:"base,omitempty"`
}

// BackupData says where the data or the index of a backup is stored.
type BackupData struct {
	Format      string   `codec:"f"`
	Size        int64    `codec:"n"`
	VirtualSize int64    `codec:"v"`
	SHA512      string   `codec:"l"`
	MD5         string   `codec:"m"`
	Stores      []string `codec:"st,omitempty"`
}

func backupData(i *images.Image) *BackupData {
	if i == nil {
		return nil
	}
	return &BackupData{Format: i.DiskFormat, Size: i.Size, VirtualSize: i.VirtualSize, SHA512: i.SHA512, MD5: i.MD5,
		Stores: i.Stores}
}

// Fill gives an image the data.
func (d *BackupData) Fill(i *images.Image) *images.Image {
	i.Status, i.DiskFormat = images.ImageActive, d.Format
	i.Size, i.VirtualSize = d.Size, d.VirtualSize
	i.SHA512, i.MD5 = d.SHA512, d.MD5
	i.Stores = d.Stores
	return i
}

// ExportBackup returns the record of an available backup. It has the key of an encrypted one.
func ExportBackup(r state.Reader, b *Backup) (*BackupRecord, error) {
	if err := b.Require("export its record", Available); err != nil {
		return nil, err
	}
	data := backupData(withData(r, b.ImageID()))
	if data == nil || b.Staged != nil {
		return nil, Invalid("backup", "Backup %s has no data of its own.", b.ID)
	}
	record := &BackupRecord{Backup: *b, Data: *data, Index: backupData(withData(r, indexID(b.ID))),
		Passphrase: passphrase(r, b.ID), Base: chainSum(r, GetBackup(r, b.ParentID))}
	record.Backup.Meta = structs.Meta{}
	return record, nil
}

// chainSum returns a hash of the hashes of all data that the restore of a backup reads. It returns nil
// for no backup, and if a part of that data is gone.
func chainSum(r state.Reader, b *Backup) []byte {
	var hashes []byte
	for ; b != nil; b = GetBackup(r, b.ParentID) {
		img := withData(r, b.ImageID())
		if img == nil {
			break
		}
		hashes = append(hashes, img.SHA512...)
		if img.DiskFormat != IncrementFormat {
			sum := sha256.Sum256(hashes)
			return sum[:]
		}
	}
	return nil
}

// BackupImportRequest adds the backup of a record. The proposer has authenticated the record, has found
// its data, and has set the backup's id, owner and UpdatedAt.
type BackupImportRequest struct {
	Record BackupRecord `codec:"r"`
}

// BackupImport adds an available backup within its project's quota. Several backups may share their
// data, which stays until the last of them is deleted.
var BackupImport = fsm.RegisterOnce(995, "volume-backup-import", importBackup)

func importBackup(tx *state.Txn, r *BackupImportRequest) (fsm.None, error) {
	record := &r.Record
	b := &record.Backup
	if GetBackup(tx, b.ID) != nil {
		return fsm.None{}, Invalid("backup", "Backup %s exists already.", b.ID)
	}
	if isTaken(tx, b.ID) {
		return fsm.None{}, Invalid("backup", "The id %s belongs to another resource.", b.ID)
	}
	parent := record.findParent(tx)
	if parent == "" && record.Data.Format == IncrementFormat {
		return fsm.None{}, Invalid("backup", "The backup is incremental, and this project lacks its parent %s. "+
			"Import the record of that backup first.", b.ParentID)
	}
	if err := checkQuota(tx, b.ProjectID, b.charge()); err != nil {
		return fsm.None{}, err
	}
	b.ParentID, b.Status = parent, Available
	addUsage(tx, b.ProjectID, b.charge(), 1)
	backupTable.Put(tx, b)
	setPassphrase(tx, b.ID, record.Passphrase)
	images.PutImage(tx, record.Data.Fill(b.newImage(b.ImageID(), "", nil)))
	if record.Index != nil {
		images.PutImage(tx, record.Index.Fill(b.newImage(indexID(b.ID), "", map[string]string{indexOf: string(b.ID)})))
	}
	return fsm.None{}, nil
}

// isTaken reports whether a backup with an id would replace the image or the key of another resource.
func isTaken(r state.Reader, id structs.BackupID) bool {
	return images.GetImage(r, structs.ImageID(id)) != nil || images.GetImage(r, indexID(id)) != nil ||
		GetVolume(r, structs.VolumeID(id)) != nil || passphrase(r, id) != nil
}

// findParent returns a backup with the data of the record's parent, or "". It is of the same project,
// because another one could no longer delete its backup.
func (record *BackupRecord) findParent(r state.Reader) (found structs.BackupID) {
	b := &record.Backup
	if record.Base == nil {
		return ""
	}
	for other := range backupTable.Scan(r, "volume", string(b.VolumeID)) {
		if other.ProjectID != b.ProjectID || other.Staged != nil || !bytes.Equal(chainSum(r, other), record.Base) {
			continue
		}
		if found == "" || other.ID == b.ParentID {
			found = other.ID
		}
	}
	return found
}
