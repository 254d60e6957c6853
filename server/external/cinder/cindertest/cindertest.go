// Package cindertest has a small Cinder for tests, with the rules of the real one for attachments and
// migrations. The e2e tests use a real Cinder.
package cindertest

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
	"uuid"

	"github.com/kilonova-cloud/kilonova/server/external/cinder"
	"github.com/kilonova-cloud/kilonova/server/external/serviceuser"
)

// Password is that of every iSCSI connection.
const Password = "chap-s3cret"

// ServiceToken is the token of the service user. Any other token is the name of a project.
const ServiceToken = "of-the-service"

// Volume is a volume, with the names of the API.
type Volume struct {
	ID            string            `json:"id"`
	Project       string            `json:"os-vol-tenant-attr:tenant_id"`
	Status        string            `json:"status"`
	Size          int64             `json:"size"`
	Migration     string            `json:"migration_status"`
	Bootable      bool              `json:"bootable,string"`
	Multiattach   bool              `json:"multiattach"`
	Encrypted     bool              `json:"encrypted"`
	Metadata      map[string]string `json:"metadata"`
	ImageMetadata map[string]string `json:"volume_image_metadata"`
	Protocol      string            `json:"-"` // "" is iscsi
	Info          map[string]any    `json:"-"` // more keys of its connection_info
	Connector     Connector         `json:"-"` // of its last connection
}

// Connector is how a host has described itself.
type Connector struct {
	Host, Initiator, Platform string
	OSType                    string `json:"os_type"`
	Multipath                 bool
	NQN                       string
	NVMeHostID                string `json:"nvme_hostid"`
	NVMeMultipath             bool   `json:"nvme_native_multipath"`
}

type snapshot struct {
	ID      string `json:"id"`
	Project string `json:"os-extended-snapshot-attributes:project_id"`
	Volume  string `json:"volume_id"`
	Size    int64  `json:"size"`
}

// Fault says what goes wrong with a request.
type Fault int

// Faults.
const (
	None        Fault = iota
	LostRequest       // the request has no effect
	LostAnswer        // the request has its effect, but fails
)

// Server is a Cinder with an Identity service that accepts every password.
type Server struct {
	*httptest.Server

	mu          sync.Mutex
	fail        func() Fault
	volumes     map[string]*Volume
	snapshots   map[string]*snapshot
	attachments []*attachment
	log         []string
}

// New starts a server until the test ends.
func New(t *testing.T) *Server {
	s := &Server{volumes: map[string]*Volume{}, snapshots: map[string]*snapshot{}}
	s.Server = httptest.NewServer(s)
	t.Cleanup(s.Close)
	return s
}

// Client returns a client of the server.
func (s *Server) Client(now func() time.Time) *cinder.Client {
	return cinder.New(cinder.Config{Endpoint: s.URL, Now: now, Transport: s.Server.Client().Transport,
		Account: serviceuser.Account{AuthURL: s.URL + "/v3", Username: "kilonova", Password: "secret", Project: "service"}})
}

// Fail sets the function that is asked for each request to Cinder, or none.
func (s *Server) Fail(fail func() Fault) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.fail = fail
}

// Add stores an available volume and returns its id.
func (s *Server) Add(v Volume) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.add(v).ID
}

func (s *Server) add(v Volume) *Volume {
	v.ID, v.Status, v.Size = uuid.NewV4().String(), "available", max(v.Size, 1)
	s.volumes[v.ID] = &v
	return &v
}

// Change calls change with a volume.
func (s *Server) Change(id string, change func(*Volume)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change(s.volumes[id])
}

// Summary describes all volumes, sorted: each with its status, and the hosts of its attachments.
func (s *Server) Summary() (all []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, v := range s.volumes {
		words := []string{v.Status, v.Migration}
		for _, a := range s.attachmentsOf(id) {
			words = append(words, "@"+a.host)
		}
		all = append(all, strings.Join(strings.Fields(strings.Join(words, " ")), " "))
	}
	slices.Sort(all)
	return all
}

// Log returns and forgets the lines "connect HOST" and "disconnect HOST".
func (s *Server) Log() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	log := s.log
	s.log = nil
	return log
}

// request has the fields of all requests.
type request struct {
	Volume struct {
		Size       int64
		Metadata   map[string]string
		ImageRef   string
		SnapshotID string `json:"snapshot_id"`
	}
	Snapshot   snapshot
	Attachment struct {
		Instance  string `json:"instance_uuid"`
		Volume    string `json:"volume_uuid"`
		Connector *Connector
	}
	Extend struct {
		Size int64 `json:"new_size"`
	} `json:"os-extend"`
	Completion struct {
		NewVolume string `json:"new_volume"`
		Error     bool
	} `json:"os-migrate_volume_completion"`

	*http.Request `json:"-"`
	id, token     string
}

// serveTypes lists the only volume type, "fast".
func serveTypes(*request) (int, any) {
	return http.StatusOK, map[string]any{"volume_types": []any{map[string]string{"id": "1", "name": "fast"}}}
}

// ServeHTTP implements http.Handler.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	if strings.HasPrefix(r.URL.Path, "/v3/") {
		w.Header().Set("X-Subject-Token", ServiceToken)
		w.WriteHeader(http.StatusCreated)
		_, _ = w.Write([]byte(`{"token": {"expires_at": "2999-01-01T00:00:00.000000Z", "catalog": []}}`))
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	path := strings.Split(r.URL.Path+"/", "/")
	req := &request{Request: r, id: path[2], token: r.Header.Get("X-Auth-Token")}
	_ = json.NewDecoder(r.Body).Decode(req) // most requests have no body
	fault := None
	if s.fail != nil {
		fault = s.fail()
	}
	status, answer := 0, any(nil)
	if fault != LostRequest {
		status, answer = map[string]func(*request) (int, any){"volumes": s.serveVolume, "snapshots": s.serveSnapshot,
			"attachments": s.serveAttachment, "types": serveTypes}[path[1]](req)
	}
	if fault != None {
		status = http.StatusBadGateway
	}
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(answer)
}

func ok(key string, value any) (int, any) { return http.StatusOK, map[string]any{key: value} }

func refuse(status int, format string, args ...any) (int, any) {
	return status, map[string]any{"fault": map[string]any{"code": status, "message": fmt.Sprintf(format, args...)}}
}

// visible returns a volume if the request may see it, or nil.
func (s *Server) visible(r *request, id string) *Volume {
	if v := s.volumes[id]; v != nil && (r.token == ServiceToken || r.token == v.Project) {
		return v
	}
	return nil
}

func (s *Server) serveVolume(r *request) (int, any) {
	switch v := s.visible(r, r.id); {
	case r.id == "":
		in := r.Volume
		return ok("volume", s.add(Volume{Project: r.token, Size: in.Size, Metadata: in.Metadata,
			Bootable: in.ImageRef+in.SnapshotID != "", ImageMetadata: map[string]string{"image_id": in.ImageRef}}))
	case r.id == "detail": // without filters, which the client applies too
		all := []*Volume{}
		for id, v := range s.volumes {
			if s.visible(r, id) != nil {
				all = append(all, v)
			}
		}
		return ok("volumes", all)
	case v == nil:
		return refuse(http.StatusNotFound, "Volume %s could not be found.", r.id)
	case r.Method == http.MethodGet:
		return ok("volume", v)
	case r.Extend.Size > v.Size:
		v.Size = r.Extend.Size
		return http.StatusAccepted, nil
	case r.Method == http.MethodPost:
		return s.completeMigration(v, r)
	case v.Status != "available":
		return refuse(http.StatusBadRequest, "Invalid volume: Volume status must be available.")
	}
	delete(s.volumes, r.id)
	return http.StatusAccepted, nil
}

func (s *Server) serveSnapshot(r *request) (int, any) {
	if v := s.visible(r, r.Snapshot.Volume); v != nil {
		r.id = uuid.NewV4().String()
		s.snapshots[r.id] = &snapshot{ID: r.id, Project: v.Project, Volume: v.ID, Size: v.Size}
	}
	if found := s.snapshots[r.id]; found != nil && s.visible(r, found.Volume) != nil {
		return ok("snapshot", found)
	}
	return refuse(http.StatusNotFound, "Snapshot %s could not be found.", r.id)
}

// Retype begins the migration of a volume in use, and returns the id of its target.
func (s *Server) Retype(id string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	v := s.volumes[id]
	v.Status, v.Migration = "retyping", "migrating"
	return s.add(Volume{Project: v.Project, Size: v.Size, Migration: "target:" + id}).ID
}

func (s *Server) completeMigration(v *Volume, r *request) (int, any) {
	target := s.volumes[r.Completion.NewVolume]
	if target == nil || v.Migration != "migrating" {
		return refuse(http.StatusBadRequest, "Source volume not mid-migration.")
	}
	if v.Status, v.Migration = "in-use", "success"; r.Completion.Error {
		v.Migration = "error"
	}
	for _, a := range s.attachmentsOf(target.ID) {
		a.Volume = v.ID
	}
	delete(s.volumes, target.ID)
	return ok("save_volume_id", v.ID)
}
