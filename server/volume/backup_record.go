package volume

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"strings"
	"unicode/utf8"
	"uuid"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/rootkey"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/image/store"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// The rules of backup records.
var (
	RuleExportBackup = Policy.DefineForTarget("backup:export-import", admin)
	RuleImportBackup = Policy.Define("backup:backup-import", admin)
)

// BackupService names the format of records. Clients expect the name of one of Cinder's drivers.
const BackupService = "cinder.backup.drivers.kilonova"

const (
	// maxRecordBytes leaves room for the rest of an import in the largest body of the API.
	maxRecordBytes = 110 << 10
	maxLabelRunes  = 255
)

// recordLabel keeps other data that the root key encrypts from passing for a record.
var recordLabel = []byte("record of a volume backup")

// exportedRecord is the JSON in a record's base64, with the names of Cinder. Tools read it, and change
// the id to import a backup a second time.
type exportedRecord struct {
	ID          structs.BackupID  `json:"id"`
	Name        *string           `json:"display_name"`
	Description *string           `json:"display_description"`
	ProjectID   structs.ProjectID `json:"project_id"` // at the export; an import is for the caller's project
	VolumeID    structs.VolumeID  `json:"volume_id"`
	ParentID    structs.BackupID  `json:"parent_id,omitempty"`
	SizeGiB     int64             `json:"size"`
	// Sealed is the name of the root key, a colon, and the base64 of the encrypted volumes.BackupRecord.
	// The state cannot hold the key for this, because a restore replaces the state. The encryption hides
	// the volume's key. It also keeps a forged record from naming another project's data, or an upload
	// that hosts would open as a backup.
	Sealed string `json:"service_metadata"`
}

func invalidRecord(format string, args ...any) error {
	return volumes.Invalid("backup record", format, args...)
}

// rootKey returns the key that seals records.
func (s *Service) rootKey() (key rootkey.Key, _ error) {
	if s.opts.RootKey != nil {
		key = s.opts.RootKey()
	}
	if key.Serial == 0 {
		return key, structs.Errorf(structs.KindUnavailable, "This server lacks the cluster's root key, which "+
			"encrypts backup records.")
	}
	return key, nil
}

// ExportBackup returns the record of an available backup, which only this cluster can import.
func (s *Service) ExportBackup(ctx context.Context, caller policy.Caller, id structs.BackupID) (string, error) {
	rd, b, err := backupKind.find(ctx, s, caller, id, RuleShowBackup, RuleExportBackup)
	if err != nil {
		return "", err
	}
	record, err := volumes.ExportBackup(rd, b)
	if err != nil {
		return "", err
	}
	key, err := s.rootKey()
	if err != nil {
		return "", err
	}
	plain, err := structs.Encode(record)
	if err != nil {
		return "", err
	}
	sealed := base64.StdEncoding.EncodeToString(rootkey.Encrypt(nil, key.Secret, plain, recordLabel))
	outer, _ := json.Marshal(exportedRecord{ID: b.ID, Name: b.Name, Description: b.Description, // of texts and a number
		ProjectID: b.ProjectID, VolumeID: b.VolumeID, ParentID: b.ParentID, SizeGiB: b.SizeGiB,
		Sealed: key.String() + ":" + sealed})
	text := base64.StdEncoding.EncodeToString(outer)
	if len(text) > maxRecordBytes {
		return "", volumes.Invalid("backup", "With its metadata, the record of backup %s has %d bytes, and an import "+
			"takes at most %d.", id, len(text), maxRecordBytes)
	}
	return text, nil
}

// ImportBackup adds the backup of an exported record to the caller's project. A record that was
// changed, and one whose data is gone, are KindInvalid.
func (s *Service) ImportBackup(ctx context.Context, caller policy.Caller,
	service, text string) (*volumes.Backup, error) {
	rd, err := s.read(ctx, caller, RuleImportBackup)
	switch {
	case err != nil:
		return nil, err
	case caller.ProjectID == "":
		return nil, errNoProject
	case service != BackupService:
		return nil, invalidRecord("The backup service %q is unknown (want %s).", service, BackupService)
	}
	record, err := s.openRecord(text)
	if err != nil {
		return nil, err
	}
	b := &record.Backup
	if instances.GetInstance(rd, structs.InstanceID(b.ID)) != nil { // it would get the backup's key
		return nil, volumes.Invalid("backup", "The id %s belongs to another resource.", b.ID)
	}
	if err := s.findRecordData(ctx, record); err != nil {
		return nil, err
	}
	b.ProjectID, b.UserID = caller.ProjectID, caller.UserID
	b.UpdatedAt = now()
	return b, propose(ctx, s, volumes.BackupImport, &volumes.BackupImportRequest{Record: *record})
}

// openRecord authenticates and decodes a record, and applies the changes that its holder may make.
func (s *Service) openRecord(text string) (*volumes.BackupRecord, error) {
	var outer exportedRecord
	data, err := base64.StdEncoding.DecodeString(strings.Join(strings.Fields(text), "")) // clients wrap long lines
	if err != nil || json.Unmarshal(data, &outer) != nil {
		return nil, invalidRecord("backup_url is incomplete or damaged (want the whole text of an export).")
	}
	record, err := s.unseal(outer.Sealed)
	if err != nil {
		return nil, err
	}
	b := &record.Backup
	if outer.VolumeID != b.VolumeID || outer.ParentID != b.ParentID || outer.SizeGiB != b.SizeGiB {
		return nil, invalidRecord("Its volume_id, parent_id or size was changed.")
	}
	if id, err := uuid.Parse(string(outer.ID)); err != nil || id.String() != string(outer.ID) {
		return nil, invalidRecord("Its id is %q (want a UUID in lower case).", outer.ID)
	}
	for _, label := range []*string{outer.Name, outer.Description} {
		if label != nil && utf8.RuneCountInString(*label) > maxLabelRunes {
			return nil, invalidRecord("Its name or description has more than %d characters.", maxLabelRunes)
		}
	}
	b.ID = outer.ID
	b.Name, b.Description = outer.Name, outer.Description
	return record, nil
}

// unseal decodes exportedRecord.Sealed.
func (s *Service) unseal(text string) (*volumes.BackupRecord, error) {
	key, err := s.rootKey()
	if err != nil {
		return nil, err
	}
	keyName, encoded, found := strings.Cut(text, ":")
	if found && keyName != key.String() {
		return nil, invalidRecord("It needs the root key %.40q, and this cluster has %q. A record of another "+
			"cluster, or from before a rotation of the key, cannot be imported.", keyName, key)
	}
	sealed, _ := base64.StdEncoding.DecodeString(encoded) // Decrypt refuses what is left of a damaged text
	plain, err := rootkey.Decrypt(key.Secret, sealed, recordLabel)
	if err != nil {
		return nil, invalidRecord("Its service_metadata is damaged, or was not exported by this cluster.")
	}
	record := new(volumes.BackupRecord)
	return record, structs.Decode(plain, record)
}

// findRecordData returns an error unless a store has the data of a record. It removes an index that
// is gone from the record, because a backup restores without one.
func (s *Service) findRecordData(ctx context.Context, record *volumes.BackupRecord) error {
	err := s.findData(ctx, record.Backup.ImageID(), &record.Data)
	if structs.IsKind(err, structs.KindNotFound) {
		return invalidRecord("The data of the backup is gone, or only on servers that do not answer.")
	}
	if err != nil || record.Index == nil {
		return err
	}
	err = s.findData(ctx, record.Backup.ImageID(), record.Index)
	if structs.IsKind(err, structs.KindNotFound) {
		record.Index = nil
		return nil
	}
	return err
}

// findData does not read the data, which may take hours. A restore verifies its hash.
func (s *Service) findData(ctx context.Context, id structs.ImageID, data *volumes.BackupData) error {
	stores := s.opts.Stores
	if stores == nil {
		stores, _ = store.NewSet("") // fails only for other stores
	}
	r, size, err := stores.Open(ctx, s.core, data.Fill(&images.Image{ID: id}))
	if err != nil {
		return err
	}
	_ = r.Close()
	if size != data.Size {
		return invalidRecord("The stored data of the backup has %d bytes instead of %d.", size, data.Size)
	}
	return nil
}
