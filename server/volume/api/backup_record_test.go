package api

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/gophercloud/gophercloud/v2/openstack/blockstorage/v3/backups"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/blob"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// recordCloud is a cloud whose backups have data in the servers' store.
type recordCloud struct {
	*cloud
	blobs *blob.Store
	owner string // the token that makes backups
	saved []byte // the state before the first volume
}

func newRecordCloud(t *testing.T) *recordCloud {
	blobs, err := blob.Open(t.TempDir(), nil)
	require.NoError(t, err)
	c := &recordCloud{cloud: newCloud(t), blobs: blobs, owner: "member"}
	c.core.BlobStore = blob.Single{Store: blobs}
	c.run(`type secret
admin POST /types/$secret/encryption {"encryption":{"provider":"luks","control_location":"front-end"}} -> 200`)
	var saved bytes.Buffer
	require.NoError(t, c.core.Stale().Persist(&saved))
	c.saved = saved.Bytes()
	return c
}

func (c *recordCloud) restoreState() {
	_, err := c.core.Restore(c.t.Context(), c.saved)
	require.NoError(c.t, err)
	for _, h := range [][2]string{{"host-a", "nova"}, {"host-b", "nova"}, {"host-c", "far"}} {
		require.NoError(c.t, c.hosts.AddHost(h[0], h[1]))
	}
}

// backUp makes a backup of $v with data and an index. Its id goes to $NAME, and its record to $NAME_record.
func (c *recordCloud) backUp(name string, incremental bool) {
	c.run(c.owner + fmt.Sprintf(` POST /backups {"backup":{"volume_id":"$v","name":%q,"incremental":%t,`+
		`"metadata":{"a":"b"}}} -> 202 backup.id>%[1]s`, name, incremental))
	v := volumes.GetVolume(c.core.Stale(), structs.VolumeID(c.vars["v"]))
	a, format := volumes.AssignmentOf(c.core.Stale(), v.Engine, v.ID), "qcow2"
	if incremental {
		format = volumes.IncrementFormat
	}
	for _, id := range []structs.ImageID{a.Image.ID, a.Backup.IndexID} {
		w, err := c.blobs.Create()
		require.NoError(c.t, err)
		_, err = w.Write([]byte(id))
		require.NoError(c.t, err)
		sums, err := w.Commit()
		require.NoError(c.t, err)
		_, err = images.ImageFinish.Propose(c.t.Context(), c.core, &images.ImageFinishRequest{ID: id,
			DiskFormat: format, Size: sums.Size, VirtualSize: 1 << 30, SHA512: sums.SHA512, MD5: sums.MD5})
		require.NoError(c.t, err)
	}
	require.NoError(c.t, c.hosts.Report(v.Engine, &volumes.ReportRequest{
		Outcomes: []volumes.Outcome{{VolumeID: v.ID, Job: a.Job.Number}}}))
	c.run(fmt.Sprintf("admin GET /backups/$%[1]s/export_record -> 200 backup-record.backup_url>%[1]s_record "+
		"backup-record.backup_service>service", name))
}

// load imports a record. want is a status with checks.
func (c *recordCloud) load(record, want string) {
	c.t.Helper()
	text, _ := json.Marshal(record)
	c.run(`admin POST /backups/import_record {"backup-record":{"backup_service":"$service","backup_url":` +
		string(text) + `}} -> ` + want)
}

// edited returns the record of a backup with another value for a key.
func (c *recordCloud) edited(name, key string, value any) string {
	fields := object{}
	require.NoError(c.t, json.Unmarshal(c.decoded(name), &fields))
	fields[key] = value
	text, _ := json.Marshal(fields)
	return base64.StdEncoding.EncodeToString(text)
}

func (c *recordCloud) decoded(name string) []byte {
	text, err := base64.StdEncoding.DecodeString(c.vars[name+"_record"])
	require.NoError(c.t, err)
	return text
}

// collect removes the data that may go, whatever its age, and returns the number of files that stay.
func (c *recordCloud) collect() int {
	_, err := blob.CollectUnneeded(c.core.Stale(), c.blobs, -time.Hour, nil)
	require.NoError(c.t, err)
	left, err := c.blobs.List()
	require.NoError(c.t, err)
	return len(left)
}

func (c *recordCloud) record(name string) *volumes.BackupRecord {
	rd := c.core.Stale()
	record, err := volumes.ExportBackup(rd, volumes.GetBackup(rd, structs.BackupID(c.vars[name])))
	require.NoError(c.t, err)
	record.Backup.UpdatedAt = 0
	return record
}

func TestEncryptedChainReturnsAfterARestore(t *testing.T) {
	t.Parallel()
	c := newRecordCloud(t)
	c.run(`volume v "volume_type":"secret","name":"data"`)
	names, before := []string{"full", "second", "third"}, map[string]*volumes.BackupRecord{}
	for _, name := range names {
		c.backUp(name, name != "full")
		before[name] = c.record(name)
	}
	key := before["full"].Passphrase
	require.NotEmpty(t, key)
	var outer backups.ImportBackup
	require.NoError(t, json.Unmarshal(c.decoded("full"), &outer))
	sealed, err := base64.StdEncoding.DecodeString(strings.Split(*outer.ServiceMetadata, ":")[1])
	require.NoError(t, err)
	require.False(t, bytes.Contains(append(sealed, c.decoded("full")...), key))

	c.restoreState()
	c.run("admin GET /backups/$full -> 404")
	require.Equal(t, 6, c.collect())
	c.load(c.vars["second_record"], "400 message~lacks.its.parent.$full")
	c.load(c.vars["full_record"][:76]+"\r\n "+c.vars["full_record"][76:], "201 backup.id=$full backup.name=full")
	c.load(c.vars["third_record"], "400 message~lacks.its.parent.$second")
	c.load(c.vars["second_record"], "201")
	c.load(c.vars["third_record"], "201")
	c.load(c.vars["third_record"], "400 message~exists.already")
	for _, name := range names {
		require.Equal(t, before[name], c.record(name))
	}
	c.run(`member GET /backups/$second -> 200 backup.is_incremental=true backup.has_dependent_backups=true
member DELETE /backups/$second -> 400
member POST /backups/$third/restore {"restore":{}} -> 202 restore.volume_id>new restore.volume_name=data`)
	v := volumes.GetVolume(c.core.Stale(), structs.VolumeID(c.vars["new"]))
	a := volumes.AssignmentOf(c.core.Stale(), v.Engine, v.ID)
	require.Equal(t, []string{before["full"].Data.SHA512, before["second"].Data.SHA512, before["third"].Data.SHA512},
		[]string{a.Image.SHA512, a.Increments[0].SHA512, a.Increments[1].SHA512})
	c.run("finish\nmember GET /volumes/$new -> 200 volume.status=available volume.encrypted=true")
	require.Equal(t, key, volumes.InstanceKey(c.core.Stale(), structs.InstanceID(v.ID)), "they share one table")
}

func TestBackupsShareImportedData(t *testing.T) {
	t.Parallel()
	c := newRecordCloud(t)
	c.run("volume v")
	c.backUp("full", false)
	c.backUp("second", true)
	c.run(`admin PUT /os-quota-sets/$project {"quota_set":{"backups":2}} -> 200`)
	c.load(c.edited("full", "id", unknownID), "413")
	c.run("member DELETE /backups/$second -> 202")
	c.load(c.edited("full", "id", unknownID), "201 backup.id=$unknown")
	c.run("member DELETE /backups/$full -> 202")
	c.load(c.edited("second", "display_name", "renamed"), "201 backup.name=renamed")
	require.EqualValues(t, unknownID, c.record("second").Backup.ParentID, "the parent under its new id")
	require.Equal(t, 4, c.collect())

	index := c.record("second").Index
	c.run("member DELETE /backups/$second -> 202")
	require.NoError(t, c.blobs.Delete(index.SHA512))
	c.load(c.vars["second_record"], "201")
	require.Nil(t, c.record("second").Index)

	c.run("member DELETE /backups/$second -> 202\nmember DELETE /backups/$unknown -> 202")
	require.Zero(t, c.collect())
	require.Zero(t, volumes.QuotaUsage(c.core.Stale(), project)[volumes.QuotaBackups])
	c.load(c.vars["full_record"], "400 message~data.of.the.backup.is.gone")
}

func TestRecordOfAnotherProject(t *testing.T) {
	t.Parallel()
	c := newRecordCloud(t)
	c.run(`other POST /volumes {"volume":{"size":1}} -> 202 volume.id>v` + "\nfinish")
	c.owner = "other"
	c.backUp("full", false)
	c.backUp("second", true)
	c.run("other GET /backups/$full/export_record -> 403\nother DELETE /backups/$second -> 202")
	c.load(c.vars["second_record"], "400 message~this.project.lacks")

	c.restoreState() // which has no trace of that project
	c.load(c.vars["full_record"], "201")
	c.run(`admin GET /backups/$full -> 200 backup.os-backup-project-attr:project_id=$project backup.user_id=$user
other GET /backups/$full -> 404`)
}

func TestInvalidRecords(t *testing.T) {
	t.Parallel()
	c := newRecordCloud(t)
	c.run(`volume v "volume_type":"secret"`)
	c.backUp("full", false)
	c.run(`member POST /backups {"backup":{"volume_id":"$v"}} -> 202 backup.id>unfinished
admin GET /backups/$unfinished/export_record -> 400 message~available
admin GET /backups/$unknown/export_record -> 404
finish
member DELETE /backups/$full -> 202
member POST /backups/import_record {"backup-record":{"backup_service":"$service","backup_url":"$full_record"}} -> 403
admin POST /backups/import_record {"backup-record":{"backup_service":"swift","backup_url":"$full_record"}} -> 400
admin POST /backups/import_record {"backup-record":{"backup_service":"$service"}} -> 400`)
	var outer backups.ImportBackup
	require.NoError(t, json.Unmarshal(c.decoded("full"), &outer))
	record, sealed := c.vars["full_record"], *outer.ServiceMetadata
	for cause, texts := range map[string][]string{
		"incomplete.or.damaged": {"", "%", record[:len(record)-8], "W10="},
		"service_metadata.is.damaged": {"e30=", "bnVsbA==",
			c.edited("full", "service_metadata", sealed[:len(sealed)-4]),
			c.edited("full", "service_metadata", sealed[:40]+"AAAAAAAA"+sealed[48:])},
		"was.changed": {c.edited("full", "size", 0), c.edited("full", "volume_id", unknownID),
			c.edited("full", "parent_id", unknownID)},
		"want.a.UUID":    {c.edited("full", "id", "../x"), c.edited("full", "id", strings.ToUpper(imageID))},
		"255.characters": {c.edited("full", "display_name", strings.Repeat("n", 256))},
		"another.resource": {c.edited("full", "id", imageID), c.edited("full", "id", instanceID),
			c.edited("full", "id", c.vars["v"])},
	} {
		for _, text := range texts {
			c.load(text, "400 message~"+cause)
		}
	}
	old := c.key
	c.key = old.Next()
	c.load(record, "400 message~rotation")
	c.key.Serial = 0
	c.load(record, "503")
	c.key = old
	c.load(record, "201")

	large := strings.Repeat("x", 250)
	pairs := make([]string, 300)
	for i := range pairs {
		pairs[i] = fmt.Sprintf(`"%d":%q`, i, large)
	}
	c.run(`member PUT /backups/$full {"backup":{"metadata":{` + strings.Join(pairs, ",") + `}}} -> 200
admin GET /backups/$full/export_record -> 400 message~an.import.takes.at.most`)
}
