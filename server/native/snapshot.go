package native

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/backup"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/regions"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

// snapshotUploadTimeout limits the time in which a client must send a snapshot.
const snapshotUploadTimeout = 10 * time.Minute

// passphraseHeader has the passphrase of a snapshot.
const passphraseHeader = "X-Kilonova-Passphrase"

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

func restoreSnapshot(r *httpapi.Request) (any, error) {
	control := http.NewResponseController(r.Writer) // not every ResponseWriter supports deadlines
	_ = control.SetReadDeadline(time.Now().Add(snapshotUploadTimeout))
	data, err := io.ReadAll(io.LimitReader(r.Request.Body, backup.MaxBytes+1))
	if err != nil {
		return nil, httpapi.BadRequest("The snapshot did not arrive completely.")
	}
	_ = control.SetReadDeadline(time.Time{})
	f, err := backup.Parse(data)
	if err != nil {
		return nil, err
	}
	if err := checkRestore(r, f); err != nil {
		return nil, err
	}
	content, err := f.Open(r.Header.Get(passphraseHeader))
	if err != nil {
		return nil, err
	}
	if err := r.Reauthenticate(); err != nil {
		return nil, err
	}
	index, err := r.Core.Restore(r.Context(), content.State)
	return map[string]uint64{"index": index}, err
}

// checkRestore protects a cluster that is in use from a wrong file or address. A new cluster has no instances, and
// takes any snapshot. The refusal names all that force would accept.
func checkRestore(r *httpapi.Request, f *backup.File) error {
	st, err := r.Core.Read(r.Context())
	if err != nil {
		return err
	}
	federated := len(regions.Names(st)) > 1
	if federated && f.Region != regions.Own(st) {
		return httpapi.Statusf(http.StatusConflict, "The snapshot is of region %.64q, and this is region %s: check the "+
			"file and -region.", f.Region, regions.Own(st))
	}
	var risks []string
	if own := settings.GetClusterSettings(st).ClusterID; own != f.ClusterID {
		for range instances.AllInstances(st) {
			risks = append(risks, fmt.Sprintf("The snapshot is of another cluster (%s). This one (%s) would lose all its "+
				"instances and users: check the file and the address, or force the restore.", f.ClusterID, own))
			break
		}
	}
	if f.Running > 0 {
		risks = append(risks, fmt.Sprintf("The snapshot has running operations (%d). Most would fail, and their "+
			"instances may need repair: use another snapshot, or force the restore.", f.Running))
	}
	if federated && regions.Followed(st) == "" {
		risks = append(risks, "This region is authoritative. All regions would go back to the snapshot's users and "+
			"projects, and trust regions that were removed since: promote another region first, or force the restore.")
	}
	if risks == nil || flag(r, "force") {
		return nil
	}
	return httpapi.Statusf(http.StatusConflict, "%s", strings.Join(risks, " "))
}
