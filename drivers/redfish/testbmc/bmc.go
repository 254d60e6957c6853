// Package testbmc is a Redfish BMC for tests, with one system. It has the known habits of a maker
// (profile.go), and was compared with no real BMC.
package testbmc

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// The credentials of every BMC.
const (
	Username = "operator"
	Password = "bmc-s3cret-Pw"
)

// The hardware of a new machine.
const (
	CPUs       = 2
	MemoryMiB  = 512
	DiskGiB    = 1
	DiskSerial = "TESTDISK1"
)

var systems atomic.Int64 // numbers their UUIDs

// Machine is what a BMC switches. The BMC makes one call at a time.
type Machine interface {
	// Start switches it on. It boots from the file cd, or from its disk if that is "".
	Start(cd string) error
	// PressButton asks its system to shut down.
	PressButton() error
	// Cut switches it off.
	Cut()
	// Running reports whether it is on.
	Running() bool
}

// BMC is a running controller.
type BMC struct {
	Profile
	URL    string
	CAFile string

	mac string
	cd  string // path of the inserted medium's copy

	mu       sync.Mutex
	machine  Machine
	uuid     string
	image    string // URL of the inserted medium
	hardware Hardware
	boot     object
	refusing string
	changes  int  // for the ETag
	settling bool // see Profile.busy
	pending  *delayed

	taskFailure object
	drops       int
}

// certificate is that of all BMCs. Each request has a handshake, and httptest's RSA key makes those slow.
var certificate = sync.OnceValues(func() (tls.Certificate, error) {
	public, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		return tls.Certificate{}, err
	}
	template := &x509.Certificate{IPAddresses: []net.IP{{127, 0, 0, 1}}, NotAfter: time.Now().AddDate(1, 0, 0)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, key)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, err
})

// Start serves a machine with that MAC address on the loopback interface, until the test ends.
func Start(t testing.TB, p Profile, m Machine, mac string) *BMC {
	dir := t.TempDir()
	b := &BMC{Profile: p, machine: m, mac: mac, cd: filepath.Join(dir, "cd.iso"), CAFile: filepath.Join(dir, "ca.pem")}
	b.boot = object{target: "None", enabled: "Disabled", mode: "UEFI"}
	b.hardware = Hardware{CPUs: CPUs, MemoryMiB: MemoryMiB, Drives: []string{"Enabled"}}
	b.SetUUID(fmt.Sprintf("6b696c6f-6e6f-4661-8000-%012x", systems.Add(1)))
	server := httptest.NewUnstartedServer(b)
	server.Config.ErrorLog = log.New(io.Discard, "", 0) // cancelled calls break handshakes
	cert, err := certificate()
	require.NoError(t, err)
	server.TLS = &tls.Config{Certificates: []tls.Certificate{cert}, CurvePreferences: []tls.CurveID{tls.X25519}}
	server.StartTLS()
	t.Cleanup(func() { server.Close(); m.Cut() })
	b.URL = server.URL
	require.NoError(t, os.WriteFile(b.CAFile,
		pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600))
	return b
}

// Refuse makes the action or the type of reset with that name fail, such as VirtualMedia.InsertMedia;
// "" for none. The error quotes the request with its credentials.
func (b *BMC) Refuse(action string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.refusing = action
}

// FailTasks makes tasks end without effect, with that TaskState and TaskStatus.
func (b *BMC) FailTasks(state, status, message string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.taskFailure = object{"TaskState": state, "TaskStatus": status, "Messages": []object{{"Message": message}}}
}

// Drop closes the connections of the next n requests for a change, without an answer or an effect.
func (b *BMC) Drop(n int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.drops = n
}

// UUID returns that of the system, which no other BMC has at first.
func (b *BMC) UUID() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.uuid
}

// SetUUID changes it.
func (b *BMC) SetUUID(uuid string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.uuid = uuid
}

// Image returns the URL of the inserted medium, or "".
func (b *BMC) Image() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.image
}

// SetHardware changes what the BMC says of the machine.
func (b *BMC) SetHardware(h Hardware) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.hardware = h
}

// ServeHTTP implements http.Handler.
func (b *BMC) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	b.mu.Lock()
	defer b.mu.Unlock()
	answer := func(status int, body object) {
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(status)
		_ = json.NewEncoder(w).Encode(body)
	}
	fail := func(status int, why any) {
		answer(status, object{"error": object{"code": "Base.1.0.GeneralError", "message": fmt.Sprint(why)}})
	}
	resource := b.resources()[r.URL.Path]
	switch user, password, _ := r.BasicAuth(); {
	case r.URL.Path != "/redfish/v1/" && (user != Username || password != Password):
		fail(http.StatusUnauthorized, "wrong credentials "+user+":"+password)
	case r.Method != http.MethodGet && b.drops > 0:
		b.drops--
		panic(http.ErrAbortHandler)
	case r.Method != http.MethodGet:
		if err := b.change(r); err != nil {
			why := refusal{status: http.StatusBadRequest}
			errors.As(err, &why)
			fail(why.status, err)
			return
		}
		b.changes++
		if b.pending != nil && b.pending.path == task {
			w.Header().Set("Location", task)
			w.WriteHeader(http.StatusAccepted)
			return
		}
		w.WriteHeader(http.StatusNoContent)
	case resource == nil:
		fail(http.StatusNotFound, "no such resource")
	default:
		resource["@odata.id"] = r.URL.Path
		w.Header().Set("ETag", b.etag(r))
		answer(http.StatusOK, resource)
		b.noteRead(r.URL.Path)
	}
}

// RoundTrip implements http.RoundTripper without a connection, whose handshake costs more than the request.
func (b *BMC) RoundTrip(r *http.Request) (*http.Response, error) {
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	answer := httptest.NewRecorder()
	b.ServeHTTP(answer, r)
	return answer.Result(), nil
}

// Client is like the HTTP client of most BMCs: it does not verify certificates.
var Client = &http.Client{Transport: &http.Transport{DisableKeepAlives: true,
	TLSClientConfig: &tls.Config{InsecureSkipVerify: true, CurvePreferences: []tls.CurveID{tls.X25519}}}}
