package native

import (
	"io"
	"net/http"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/backup"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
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
	if err := checkSameCluster(r, f); err != nil {
		return nil, err
	}
	if f.Running > 0 && !flag(r, "force") {
		return nil, httpapi.Statusf(http.StatusConflict, "The snapshot has running operations (%d). Most would "+
			"fail, and their instances may need repair: use another snapshot, or force the restore.",
			f.Running)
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

// checkSameCluster protects a cluster that is in use from a wrong file or address. A new cluster has no
// instances, and takes any snapshot.
func checkSameCluster(r *httpapi.Request, f *backup.File) error {
	st, err := r.Core.Read(r.Context())
	if err != nil {
		return err
	}
	own := settings.GetClusterSettings(st).ClusterID
	if own == f.ClusterID || flag(r, "force") {
		return nil
	}
	for range instances.AllInstances(st) {
		return httpapi.Statusf(http.StatusConflict, "The snapshot is of another cluster (%s). This one (%s) would "+
			"lose all its instances and users: check the file and the address, or force the restore.", f.ClusterID, own)
	}
	return nil
}
