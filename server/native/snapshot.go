package native

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/backup"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/regions"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

// snapshotUploadTimeout limits the time in which a client must send a snapshot.
const snapshotUploadTimeout = 10 * time.Minute

// passphraseHeader has the passphrase of a snapshot.
const passphraseHeader = "X-Kilonova-Passphrase"

// ruleRestoreState is the rule of all routes that replace the state.
var ruleRestoreState = httpapi.Admin("kilonova:operator:snapshot:restore")

var restoreQuery = flagsQuery("force", "allow_running", "allow_other_cluster", "allow_authority",
	"allow_no_return")

func (s *service) saveSnapshot(r *httpapi.Request) (any, error) {
	st, err := r.Core.Read(r.Context())
	if err != nil {
		return nil, err
	}
	keys, err := s.opts.Keys()
	if err != nil {
		return nil, err
	}
	file, err := backup.Create(st, keys, r.Header.Get(passphraseHeader), s.opts.Version, time.Now())
	if err != nil {
		return nil, err
	}
	r.Writer.Header().Set("Content-Type", "application/octet-stream")
	r.Writer.Header().Set("Cache-Control", "no-store")
	_, err = r.Writer.Write(file)
	if err == nil {
		backup.Record(r.Context(), r.Core, time.Now())
	}
	return httpapi.Written, err
}

func (s *service) restoreSnapshot(r *httpapi.Request) (any, error) {
	control := http.NewResponseController(r.Writer) // not every ResponseWriter supports deadlines
	_ = control.SetReadDeadline(time.Now().Add(snapshotUploadTimeout))
	data, err := io.ReadAll(io.LimitReader(r.Request.Body, backup.MaxBytes+1))
	if err != nil {
		return nil, httpapi.BadRequest("The snapshot did not arrive completely.")
	}
	_ = control.SetReadDeadline(time.Time{})
	return s.restoreFile(r, data, r.Header.Get(passphraseHeader))
}

func (s *service) restoreFile(r *httpapi.Request, data []byte, passphrase string) (any, error) {
	f, err := backup.Parse(data)
	if err != nil {
		return nil, err
	}
	content, err := f.Open(passphrase)
	if err != nil {
		return nil, err
	}
	if err := checkRestore(r, &f.Info, content.State); err != nil {
		return nil, err
	}
	kept, err := s.prepareRestore(r, &f.Info)
	if err != nil {
		return nil, err
	}
	index, err := r.Core.Restore(r.Context(), content.State)
	return api.StateRestore{Index: index, KeptState: kept}, err
}

// prepareRestore is the last step before a restore. It keeps the present state and returns the id of that copy. The
// id is "" if the copy has failed and the request allows a restore without a way back.
func (s *service) prepareRestore(r *httpapi.Request, f *backup.Info) (string, error) {
	if err := r.Reauthenticate(); err != nil {
		return "", err
	}
	id, err := backup.Keep(r.Context(), r.Core, s.opts.Version)
	if err != nil && !flag(r, "allow_no_return") && !flag(r, "force") {
		return "", httpapi.Statusf(http.StatusConflict, "The servers cannot keep the present state (%v), so the restore "+
			"could not be undone: save it with `kilonova operator snapshot save`, and give -allow-no-return.", err)
	}
	if f.ClusterID == settings.GetClusterSettings(r.Core.Stale()).ClusterID {
		return id, nil
	}
	// This server has not run since the backup was saved, so a wrong clock looks like an old backup.
	wall := r.Core.WallClock()
	wall.Resume(f.SavedAt)
	return id, wall.Record()
}

// checkRestore protects a cluster that is in use from a wrong file or address. The refusal names each risk with
// the flag that accepts it.
func checkRestore(r *httpapi.Request, f *backup.Info, saved []byte) error {
	st, err := r.Core.Read(r.Context())
	if err != nil {
		return err
	}
	federated := len(regions.Names(st)) > 1
	if federated && f.Region != regions.Own(st) {
		return httpapi.Statusf(http.StatusConflict, "The snapshot is of region %.64q, and this is region %s: check the "+
			"file and -region.", f.Region, regions.Own(st))
	}
	if flag(r, "force") {
		return nil
	}
	var risks []string
	if own := settings.GetClusterSettings(st).ClusterID; own != f.ClusterID && !flag(r, "allow_other_cluster") {
		for range instances.AllInstances(st) {
			risks = append(risks, fmt.Sprintf("The snapshot is of another cluster (%s). This one (%s) would lose all its "+
				"instances and users: check the file and the address, or give -allow-other-cluster.", f.ClusterID, own))
			break
		}
	}
	if f.Running > 0 && !flag(r, "allow_running") {
		risks = append(risks, fmt.Sprintf("The snapshot has running operations (%d). Most would fail, and their "+
			"instances may need repair: use another snapshot, or give -allow-running.", f.Running))
	}
	if !flag(r, "allow_authority") && restoresAuthority(st, saved) {
		risks = append(risks, "This region is authoritative, and would go back to the snapshot's users, projects and "+
			"regions. The other regions would stop following it: promote another region first, or give "+
			"-allow-authority. A new cluster needs that flag also after a promotion.")
	}
	if risks == nil {
		return nil
	}
	return httpapi.Statusf(http.StatusConflict, "%s", strings.Join(risks, " "))
}

// restoresAuthority reports whether other regions follow the one that is restored. A new cluster knows no regions, so
// the snapshot decides there.
func restoresAuthority(st state.Reader, snapshot []byte) bool {
	if len(regions.Names(st)) == 1 {
		saved := state.NewStore()
		if err := saved.Restore(bytes.NewReader(snapshot)); err != nil {
			return false // the restore refuses it, with the cause
		}
		st = saved.Snapshot()
	}
	return len(regions.Names(st)) > 1 && regions.Followed(st) == ""
}
