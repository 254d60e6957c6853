package redfish

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/kilonova-cloud/kilonova/drivers/redfish/testbmc"
	"github.com/kilonova-cloud/kilonova/internal/testport"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const (
	testMAC      = "52:54:00:00:00:01"
	stubbornDisk = "a system that ignores the power button"
)

// fakeMachine does in Go what the medium does in a machine. Its disk is a string.
type fakeMachine struct {
	mu       sync.Mutex
	cut      context.CancelFunc // nil while it is off
	disk     string
	boots    int    // of the medium
	result   string // reported instead of doing a job, unless ""
	stalled  string // the request before which the medium waits
	disks    int    // that the medium sees
	gib      int    // of those together
	released bool   // the medium is that of a release, which does not report those numbers
	running  sync.WaitGroup
}

func (m *fakeMachine) with(f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f()
}

func (m *fakeMachine) Start(cd string) error {
	ctx, cut := context.WithCancel(context.Background())
	m.with(func() { m.cut = cut })
	if cd == "" {
		return nil
	}
	medium, err := os.ReadFile(cd)
	job := map[string]string{}
	for _, match := range regexp.MustCompile(`(\w+)=(.*)`).FindAllStringSubmatch(string(medium), -1) {
		job[match[1]] = match[2]
	}
	job["url"] = strings.Replace(job["url"], bootID, rand.Text(), 1)
	m.with(func() { m.boots++ })
	m.running.Go(func() { m.runMedium(ctx, job) })
	return err
}

func (m *fakeMachine) runMedium(ctx context.Context, job map[string]string) {
	request := func(method, name, body string) string {
		for tick := time.Tick(5 * time.Millisecond); ctx.Err() == nil; <-tick {
			var stalled bool
			if m.with(func() { stalled = m.stalled != "" && strings.HasPrefix(name, m.stalled) }); stalled {
				continue
			}
			if status, answer := send(ctx, method, job["url"]+"/"+name, body); status == http.StatusOK {
				return answer
			}
		}
		return ""
	}
	request(http.MethodPost, "begin", "")
	disk, result := "", resultOK
	if job["action"] == "deploy" {
		disk = request(http.MethodGet, "image", "") + request(http.MethodGet, "config-drive", "")
	}
	report := "result"
	want, _ := strconv.Atoi(job["disk_count"])
	m.with(func() {
		if !m.released {
			report += fmt.Sprint("?disks=", m.disks, "&bytes=", m.gib<<30)
		}
		if m.disks < want {
			result = fmt.Sprintf("the medium sees %d of %d disks", m.disks, want)
		} else if m.result != "" {
			result = m.result
		} else if ctx.Err() == nil {
			m.disk = disk
		}
	})
	request(http.MethodPost, report, result+"\n")
}

func send(ctx context.Context, method, url, body string) (status int, answer string) {
	req, _ := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	resp, err := testbmc.Client.Do(req)
	if err != nil {
		return 0, ""
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(resp.Body)
	if err != nil {
		return 0, ""
	}
	return resp.StatusCode, string(data)
}

func (m *fakeMachine) PressButton() error {
	if m.content() != stubbornDisk {
		m.Cut()
	}
	return nil
}

func (m *fakeMachine) Cut() {
	m.with(func() {
		if m.cut != nil {
			m.cut()
			m.cut = nil
		}
	})
	m.running.Wait()
}

func (m *fakeMachine) Running() (on bool) {
	m.with(func() { on = m.cut != nil })
	return on
}

func (m *fakeMachine) content() (disk string) {
	m.with(func() { disk = m.disk })
	return disk
}

// lab is a machine with its BMC, and the settings of a driver for it.
type lab struct {
	t        testing.TB
	machine  *fakeMachine
	bmc      *testbmc.BMC
	settings map[string]any
	dir      string
	d        *Driver
	https    bool         // the driver reaches the BMC by the network
	log      bytes.Buffer // may be read after stop
}

func newLab(t testing.TB) *lab { return newLabOf(t, testbmc.Profiles["standard"]) }

func newLabOf(t testing.TB, p testbmc.Profile) *lab {
	l := &lab{t: t, machine: &fakeMachine{disk: "old data", disks: 1, gib: testbmc.DiskGiB}, dir: t.TempDir()}
	l.bmc = testbmc.Start(t, p, l.machine, strings.ToUpper(testMAC))
	l.settings = map[string]any{"listen": testport.Reserve(t), "username": testbmc.Username,
		"password": testbmc.Password, "ca_file": l.bmc.CAFile, "poll_interval": "200ms",
		"medium":   l.file(fmt.Sprintf("%2200s%-3000s", "", jobMarker)),
		"machines": map[string]any{"m1": map[string]any{"url": l.bmc.URL}}}
	l.allowWipe(l.dir, "m1")
	return l
}

// allowWipe does what the operator does for a new machine.
func (l *lab) allowWipe(dataDir, host string) {
	dir := filepath.Join(dataDir, "machines", host)
	require.NoError(l.t, os.MkdirAll(dir, 0o700))
	require.NoError(l.t, os.WriteFile(filepath.Join(dir, "erase-"+l.bmc.UUID()), nil, 0o600))
}

// set changes a setting of the machine.
func (l *lab) set(key string, value any) {
	l.settings["machines"].(object)["m1"].(object)[key] = value
}

func (l *lab) file(content string) string {
	path := filepath.Join(l.t.TempDir(), "file")
	require.NoError(l.t, os.WriteFile(path, []byte(content), 0o600))
	return path
}

func (l *lab) json() []byte {
	raw, err := json.Marshal(l.settings)
	require.NoError(l.t, err)
	return raw
}

func (l *lab) configure() error {
	return l.d.Configure(l.t.Context(), &driver.Configuration{Settings: l.json(), DataDir: l.dir})
}

func (l *lab) newDriver(logger hclog.Logger) *Driver {
	d := new(Server).NewDriver(logger).(*Driver)
	d.pause = time.Millisecond
	if !l.https {
		d.transport = func(*config) http.RoundTripper { return l.bmc }
	}
	return d
}

// start starts a driver, in place of an earlier one. The servers have the instances on its host.
func (l *lab) start(instanceIDs ...string) *lab {
	require.NoError(l.t, l.startUnconfirmed().d.ConfirmInstances(l.t.Context(), instanceIDs))
	return l
}

func (l *lab) startUnconfirmed() *lab {
	l.stop()
	l.d = l.newDriver(hclog.New(&hclog.LoggerOptions{Output: &l.log, Level: hclog.Trace}))
	l.t.Cleanup(l.stop)
	require.NoError(l.t, l.configure())
	return l
}

func (l *lab) stop() {
	if l.d != nil {
		require.NoError(l.t, l.d.Close())
	}
}

func (l *lab) spec(image string) *driver.InstanceSpec {
	return &driver.InstanceSpec{InstanceRef: driver.InstanceRef{InstanceID: "i1", OperationID: "create", Generation: 1},
		ProjectID: "shop", VCPUs: 1, MemoryMiB: 256, RootGiB: 1, PowerOn: true,
		Image: &driver.Image{Path: l.file(image), Format: "raw"}}
}

// await returns the first fingerprint that has the text in its state, health or check.
func (l *lab) await(text string) *driver.Fingerprint {
	l.t.Helper()
	ctx, cancel := context.WithTimeout(l.t.Context(), time.Minute)
	defer cancel()
	prints, err := l.d.Fingerprint(ctx)
	require.NoError(l.t, err)
	var last string
	for f := range prints {
		last = fmt.Sprintln(f.Attributes[driver.AttributeProvisionState], f.HealthDescription, f.Checks[0].Text)
		if strings.Contains(last, text) {
			return f
		}
	}
	require.FailNow(l.t, "no fingerprint has "+text, last)
	return nil
}

func (l *lab) destroy(spec *driver.InstanceSpec) {
	require.NoError(l.t, l.d.Destroy(l.t.Context(),
		&driver.DestroyRequest{InstanceRef: spec.InstanceRef, DestroyDisks: true}))
}
