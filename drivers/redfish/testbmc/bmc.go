// Package testbmc is a Redfish BMC for tests, with one system. It follows the published schemas, and was
// compared with no vendor's BMC.
package testbmc

import (
	"crypto/tls"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
)

// The credentials of every BMC.
const (
	Username = "operator"
	Password = "bmc-s3cret-Pw"
)

// The hardware of every machine.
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
	URL    string
	CAFile string

	mac string
	cd  string // path of the inserted medium's copy

	mu       sync.Mutex
	machine  Machine
	uuid     string
	image    string // URL of the inserted medium
	target   string // of the boot override
	refusing string
}

const (
	system  = "/redfish/v1/Systems/1"
	manager = "/redfish/v1/Managers/1"
	drive   = manager + "/VirtualMedia/CD"
)

// Start serves a machine with that MAC address on the loopback interface, until the test ends.
func Start(t testing.TB, m Machine, mac string) *BMC {
	dir := t.TempDir()
	b := &BMC{machine: m, mac: mac, cd: filepath.Join(dir, "cd.iso"), CAFile: filepath.Join(dir, "ca.pem")}
	b.SetUUID(fmt.Sprintf("6b696c6f-6e6f-4661-8000-%012x", systems.Add(1)))
	server := httptest.NewUnstartedServer(b)
	server.Config.ErrorLog = log.New(io.Discard, "", 0) // cancelled calls break handshakes
	server.StartTLS()
	t.Cleanup(func() { server.Close(); m.Cut() })
	b.URL = server.URL
	require.NoError(t, os.WriteFile(b.CAFile,
		pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600))
	return b
}

// Refuse makes the action with that name fail, such as VirtualMedia.InsertMedia; "" for none. The error
// quotes the request with its credentials.
func (b *BMC) Refuse(action string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.refusing = action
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

type object = map[string]any

func link(path string) object { return object{"@odata.id": path} }

func collection(member string) object {
	return object{"Members": []object{link(member)}, "Members@odata.count": 1}
}

func (b *BMC) resources() map[string]object {
	power := "Off"
	if b.machine.Running() {
		power = "On"
	}
	action := func(path, name string) object { return object{"target": path + "/Actions/" + name} }
	return map[string]object{
		"/redfish/v1/":        {"RedfishVersion": "1.15.0", "Systems": link("/redfish/v1/Systems")},
		"/redfish/v1/Systems": collection(system),
		system: {"Id": "1", "UUID": b.uuid, "Manufacturer": "Test", "Model": "Machine", "PowerState": power,
			"ProcessorSummary":   object{"Count": 1, "LogicalProcessorCount": CPUs, "Model": "qemu64"},
			"MemorySummary":      object{"TotalSystemMemoryGiB": MemoryMiB / 1024.0},
			"EthernetInterfaces": link(system + "/EthernetInterfaces"), "Storage": link(system + "/Storage"),
			"Links":   object{"ManagedBy": []object{link(manager)}},
			"Actions": object{"#ComputerSystem.Reset": action(system, "ComputerSystem.Reset")}},
		system + "/EthernetInterfaces":   collection(system + "/EthernetInterfaces/1"),
		system + "/EthernetInterfaces/1": {"MACAddress": b.mac},
		system + "/Storage":              collection(system + "/Storage/1"),
		system + "/Storage/1":            {"Drives": []object{link(system + "/Storage/1/Drives/1")}},
		system + "/Storage/1/Drives/1":   {"CapacityBytes": DiskGiB << 30, "SerialNumber": DiskSerial},
		manager:                          {"VirtualMedia": link(manager + "/VirtualMedia")},
		manager + "/VirtualMedia":        collection(drive),
		drive: {"MediaTypes": []string{"CD", "DVD"}, "Inserted": b.image != "", "Image": b.image, "Actions": object{
			"#VirtualMedia.InsertMedia": action(drive, "VirtualMedia.InsertMedia"),
			"#VirtualMedia.EjectMedia":  action(drive, "VirtualMedia.EjectMedia")}},
	}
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
	case r.Method != http.MethodGet:
		if err := b.change(r); err != nil {
			fail(http.StatusBadRequest, err)
		} else {
			w.WriteHeader(http.StatusNoContent)
		}
	case resource == nil:
		fail(http.StatusNotFound, "no such resource")
	default:
		resource["@odata.id"] = r.URL.Path
		answer(http.StatusOK, resource)
	}
}

func (b *BMC) change(r *http.Request) error {
	var body struct {
		ResetType, Image string
		Boot             struct{ BootSourceOverrideTarget string }
	}
	if err := json.NewDecoder(r.Body).Decode(&body); err != nil {
		return err
	}
	if filepath.Base(r.URL.Path) == b.refusing {
		return fmt.Errorf("refused %+v of %s:%s", body, Username, Password)
	}
	switch r.Method + " " + r.URL.Path {
	case "PATCH " + system:
		b.target = body.Boot.BootSourceOverrideTarget
		return nil
	case "POST " + system + "/Actions/ComputerSystem.Reset":
		return b.reset(body.ResetType)
	case "POST " + drive + "/Actions/VirtualMedia.InsertMedia":
		return b.insert(body.Image)
	case "POST " + drive + "/Actions/VirtualMedia.EjectMedia":
		b.image = ""
		return os.Remove(b.cd)
	}
	return fmt.Errorf("cannot %s %s", r.Method, r.URL.Path)
}

// reset refuses a change to the present state, as some BMCs do.
func (b *BMC) reset(how string) error {
	switch on := b.machine.Running(); {
	case how == "On" && !on && b.target == "Cd" && b.image != "":
		return b.machine.Start(b.cd)
	case how == "On" && !on:
		return b.machine.Start("")
	case how == "GracefulShutdown" && on:
		return b.machine.PressButton()
	case how == "ForceOff" && on:
		b.machine.Cut()
		return nil
	}
	return fmt.Errorf("cannot do %s in this power state", how)
}

// Client is like the HTTP client of most BMCs: it does not verify certificates.
var Client = &http.Client{Transport: &http.Transport{DisableKeepAlives: true,
	TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}

func (b *BMC) insert(url string) error {
	if b.image != "" {
		return fmt.Errorf("the drive has %s", b.image)
	}
	resp, err := Client.Get(url)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		return fmt.Errorf("fetch %s: %s, %v", url, resp.Status, err)
	}
	b.image = url
	return os.WriteFile(b.cd, data, 0o600)
}
